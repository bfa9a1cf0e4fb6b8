//! What tools need to know about groups that pop, as the gRPC SDKs do.

use proto::body::{ConsumerConnection, SubscriptionGroupConfig, TopicConfig};

/// Whether the members have told the broker that they pop. They have no queues of their own, and their order is that of
/// the group's settings, or of a FIFO topic.
pub(super) fn all_pop(connection: &ConsumerConnection) -> bool {
    connection.consume_type.as_deref() == Some("CONSUME_POP")
}

pub(super) fn is_fifo(topic: &TopicConfig) -> bool {
    topic.attributes.get("message.type").is_some_and(|it| it == "FIFO")
}

/// Whether the group reads the lite topics of this topic, in place of its queues.
pub(super) fn reads_lite_topics(group: &SubscriptionGroupConfig, topic: &str) -> bool {
    group.attributes.get("lite.bind.topic").is_some_and(|it| it == topic)
}
