//! Recognizes sends for the retry topic of a pop: a message that an acting slave passes on (`waiting::escape`),
//! and a dead letter that an operator sends again.
//!
//! Its retry topic is named after a group and a topic, not after a group alone. The send names that group as its
//! producer's.

use crate::broker::Broker;
use crate::error::{OperationError, group_missing, topic_missing};
use crate::waiting::pop::retry_topics;
use proto::header::SendMessageRequest;
use proto::pop::popped_topic;
use proto::properties;
use proto::topic::{MAX_RETRY_TOPIC, RETRY_PREFIX, group_of, retry_topic, validate_group};

/// Whether this send has such a message. Fails if its group could not pop it here.
pub(super) fn is_pop_retry(broker: &Broker, send: &SendMessageRequest) -> Result<bool, OperationError> {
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
        return Err(OperationError::TopicNotCreated(why));
    }
    Ok(true)
}

/// The retry topic in which a group finds a dead letter that it had popped. `None` if it had pulled the message, or
/// pulls its own retry topic now.
pub(super) fn for_dead_letter(broker: &Broker, group: &str, given: &str) -> Option<String> {
    properties::get(given, properties::ORIGIN_GROUP).filter(|it| *it == group)?;
    let origin = properties::get(given, properties::RETRY_TOPIC)?;
    let topic = popped_topic(group, origin).unwrap_or(origin);
    broker.metadata.settings().topics.get(topic).filter(|_| !topic.starts_with(RETRY_PREFIX))?;
    let pulls = broker.clients.lock().consumers(group).is_some_and(|it| it.topics().contains(&*retry_topic(group)));
    retry_topics(broker, group, topic).into_iter().next().filter(|it| !pulls && it.len() <= MAX_RETRY_TOPIC)
}
