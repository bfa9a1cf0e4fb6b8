//! Translates between remoting frames and the operations of [`messaging`]. [`refusal`] has the code of each error.

pub(crate) mod consume;
pub(crate) mod headers;
pub(crate) mod produce;
pub(crate) mod send;

use config::error::OperationError;
use futures_util::TryFutureExt;
use messaging::Broker;
use node::remoting::Reply;
use proto::code::response;
use proto::header::{MSG_REGION, Member, PackedHeader, PullMessageResponse, TRACE_ON};
use proto::remoting::Frame;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The field in which a request names the broker set that it is meant for.
pub(crate) const BROKER_SET: &str = "bname";
/// The field that marks a consumer offset that came with a pull. No other offset ends a reset.
pub const FROM_PULL: &str = "batonFromPull";
/// The field that marks the answer to a pop whose messages an earlier pop with the same attempt id has had.
pub(crate) const REPEATED: &str = "batonRepeated";

/// The answer of a handler. A refusal is an answer too; as an `Err` it lets `?` end the handler early.
pub(crate) type HandledNow = Result<Frame, Frame>;
/// The same for a handler that may answer later.
pub(crate) type Handled = Result<Reply, Frame>;

/// The answer to a request that another one had to precede.
pub(crate) async fn answered(reply: Reply) -> Frame {
    match reply {
        Reply::Now(answer) => answer,
        Reply::Later(answer) => answer.await,
        Reply::None => refuse(response::SYSTEM_ERROR, "the request was not answered"),
    }
}

pub(crate) fn refuse(code: i32, remark: impl Into<String>) -> Frame {
    Frame::error(code, remark)
}

/// Reads the header of a request. The error is Java's answer to a header that it cannot read.
pub(crate) fn header<H: PackedHeader>(command: &Frame) -> Result<H, Frame> {
    command.header().map_err(|error| refuse(response::SYSTEM_ERROR, error.to_string()))
}

pub(crate) fn body<T: DeserializeOwned>(command: &Frame) -> Result<T, Frame> {
    let read =
        if proto::audit::action(command).is_some() { proto::json::from_change } else { proto::json::from_request };
    read(&command.body).map_err(unreadable).map_err(refusal)
}

fn unreadable(error: impl std::fmt::Display) -> OperationError {
    OperationError::Failed(format!("the request's body cannot be read: {error}"))
}

/// Adds the two fields that clients read of every answer to a send. Clients fail without them.
pub(crate) fn with_send_fields(broker: &Broker, mut answer: Frame) -> Frame {
    broker.config.region_id.put(&mut answer.ext, MSG_REGION);
    broker.replica.live().trace_on.put(&mut answer.ext, TRACE_ON);
    answer
}

pub(crate) fn success() -> Frame {
    Frame::response(response::SUCCESS)
}

pub(crate) fn json(value: &impl Serialize) -> Frame {
    match proto::json::to_answer(value) {
        Ok(body) => success().with_body(body),
        Err(error) => refuse(response::SYSTEM_ERROR, error.why),
    }
}

/// The answer to a refused operation.
pub(crate) fn refusal(error: impl Into<OperationError>) -> Frame {
    use OperationError as Error;
    const FAQ: &str = "See https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details.";
    let (code, remark) = match error.into() {
        Error::NotMaster(why) | Error::Unavailable(why) => (response::SERVICE_NOT_AVAILABLE, why),
        Error::Busy(why) => (response::SYSTEM_BUSY, why),
        Error::OverLimit(why) => (response::FLOW_CONTROL, why),
        Error::Failed(why) => (response::SYSTEM_ERROR, why),
        Error::Forbidden(why) => (response::NO_PERMISSION, why),
        Error::PullForbidden(by, why) => {
            let header = PullMessageResponse { forbidden_type: Some(by as i32), ..Default::default() };
            return refuse(response::NO_PERMISSION, why).with_header(&header);
        }
        Error::InvalidArgument(why) => (response::INVALID_PARAMETER, why),
        Error::IllegalMessage(why) => (response::MESSAGE_ILLEGAL, why),
        Error::IllegalOperation(why) => (response::ILLEGAL_OPERATION, why),
        Error::TopicMissing(topic) => {
            (response::TOPIC_NOT_EXIST, format!("topic[{topic}] not exist, apply first please!\n{FAQ}"))
        }
        Error::TopicNotCreated(why) => (response::TOPIC_NOT_EXIST, why),
        Error::GroupMissing(group) => {
            let why = format!("subscription group [{group}] does not exist: create it with `mqadmin updateSubGroup`");
            (response::SUBSCRIPTION_GROUP_NOT_EXIST, why)
        }
        Error::GroupNotCreated(why) => (response::SUBSCRIPTION_GROUP_NOT_EXIST, why),
        Error::OffsetMissing => (response::QUERY_NOT_FOUND, "Not found, maybe this group consumer boot first".into()),
        Error::MessageMissing(why) => (response::NO_MESSAGE, why),
        Error::SubscriptionMissing(why) => (response::SUBSCRIPTION_NOT_EXIST, why),
        Error::SubscriptionOutdated(why) => (response::SUBSCRIPTION_NOT_LATEST, why),
        Error::BadExpression(why) => (response::SUBSCRIPTION_PARSE_FAILED, why),
        Error::FilterMissing(why) => (response::FILTER_DATA_NOT_EXIST, why),
        Error::TooManyLightQueues(why) => (response::LMQ_QUOTA_EXCEEDED, why),
        Error::OtherLayout => (response::NOT_LEADER_FOR_QUEUE, "the topic's queues are changing: send again".into()),
        Error::TooManyLiteTopics(why) => (response::LITE_SUBSCRIPTION_QUOTA_EXCEEDED, why),
    };
    refuse(code, remark)
}

pub(crate) fn later(answer: impl Future<Output = HandledNow> + Send + 'static) -> Handled {
    // An `async` block would have room for `answer` twice.
    Ok(Reply::Later(Box::pin(answer.unwrap_or_else(|refused| refused))))
}

/// Why a client with this setting is refused. It would share topics and groups with all other namespaces unawares.
pub(crate) fn no_namespaces(setting: &str, namespace: &str) -> String {
    let namespace = proto::printable(namespace);
    format!(
        "{setting} is `{namespace}`, and this broker has no namespaces: make it a part of each topic's and group's name"
    )
}
