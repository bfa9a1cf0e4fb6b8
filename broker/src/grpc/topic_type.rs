//! Which messages a topic takes, by its attribute `message.type`. Pure.

use catalog::attributes::Attributes;
use proto::grpc::v2::{Code, MessageType, Status};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicType {
    Only(MessageType),
    /// It takes all. Its operator knows that only ordered groups get message groups in order.
    Mixed,
    /// It takes all but message groups, because its consumers would get them in any order.
    Unspecified,
}

impl TopicType {
    pub fn of(attributes: &Attributes) -> TopicType {
        match attributes.get("message.type").map_or("", String::as_str) {
            "MIXED" => TopicType::Mixed,
            name => MessageType::ALL.into_iter().find(|it| it.name() == name).map_or(Self::Unspecified, Self::Only),
        }
    }

    /// Whether a route names this type. An SDK refuses other types itself, and cannot name the cure.
    pub fn announces(self, kind: MessageType) -> bool {
        !matches!(self, TopicType::Only(only) if only != kind)
    }

    pub fn check(self, topic: &str, kind: MessageType) -> Result<(), Status> {
        let why = match self {
            TopicType::Only(only) if only != kind => {
                format!("topic {topic} has message.type={}, and the message is {}", only.name(), kind.name())
            }
            TopicType::Unspecified if kind == MessageType::Fifo => format!(
                "topic {topic} has no type, so consumers would get this message group in any order: run `mqadmin \
                 updateTopic -c CLUSTER -t {topic} -a +message.type=FIFO`"
            ),
            _ => return Ok(()),
        };
        Err(Code::MessagePropertyConflictWithType.because(why))
    }
}
