//! Recognizes a popped message that an acting slave passes on (`acting::other_masters`).
//!
//! Its retry topic is named after a group and a topic, not after a group alone. The send names that group as its
//! producer's.

use crate::broker::Broker;
use crate::pop::retry_topics;
use crate::rpc::{group_missing, refuse, topic_missing};
use proto::Command;
use proto::code::response;
use proto::header::SendMessageRequest;
use proto::pop::popped_topic;
use proto::topic::{MAX_RETRY_TOPIC, RETRY_PREFIX, group_of, validate_group};

/// Whether this send has such a message. Fails if its group could not pop it here.
pub(super) fn is_pop_retry(broker: &Broker, send: &SendMessageRequest) -> Result<bool, Command> {
    let (group, retry) = (&send.producer_group, &send.topic);
    // With retry topics of retry topics a consumer could create topics without end.
    let Some(popped) = popped_topic(group, retry).filter(|it| !it.starts_with(RETRY_PREFIX)) else { return Ok(false) };
    let settings = broker.metadata.settings();
    let is_group = |name: &str| settings.groups.get(name).is_some();
    let is_valid = validate_group(group).is_ok() && retry.len() <= MAX_RETRY_TOPIC;
    // Another group may have just the name of this topic.
    if !is_valid || group_of(retry).is_some_and(is_group) {
        return Ok(false);
    }
    if settings.topics.get(popped).is_none() {
        return Err(topic_missing(popped));
    }
    if !is_group(group) && !broker.live().auto_create_subscription_group {
        return Err(group_missing(group));
    }
    if !retry_topics(broker, group, popped).contains(retry) {
        let why = format!("nobody pops {retry} here: set `enableRetryTopicV2` alike on all broker sets");
        return Err(refuse(response::TOPIC_NOT_EXIST, why));
    }
    Ok(true)
}
