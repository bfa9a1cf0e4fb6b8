//! Recognizes sends for the retry topic of a pop: a message that an acting slave passes on
//! ([`timers::append_or_send`]), and a dead letter that an operator sends again.
//!
//! Such a topic is named after a group and a topic, not after a group alone. The send names that group as its
//! producer's.

use super::request::SendRequest;
use crate::Sends;
use config::error::{OperationError, group_missing, topic_missing};
use groups::clients::Consumers;
use groups::{check_bound, retry_topics};
use proto::pop::popped_topic;
use proto::topic::{MAX_RETRY_TOPIC, RETRY_PREFIX, group_of, retry_topic, validate_group};
use proto::{light_queue, properties};
use queues::Replica;

/// Whether this send has such a message. Fails if its group could not pop it here.
pub(super) fn is_pop_retry(replica: &Replica, send: &SendRequest) -> Result<bool, OperationError> {
    let (group, retry) = (&send.group, &send.topic);
    // With retry topics of retry topics a consumer could create topics without end.
    let Some(popped) = popped_topic(group, retry).filter(|topic| !topic.starts_with(RETRY_PREFIX)) else {
        return Ok(false);
    };
    let settings = replica.catalog.settings();
    let is_group = |name: &str| settings.groups.get(name).is_some();
    let is_valid = validate_group(group).is_ok() && retry.len() <= MAX_RETRY_TOPIC;
    // Another group may have just the name of this topic.
    if !is_valid || group_of(retry).is_some_and(is_group) {
        return Ok(false);
    }
    if settings.topics.get(popped).is_none() {
        return Err(topic_missing(popped));
    }
    if !is_group(group) && !replica.live().auto_create_subscription_group {
        return Err(group_missing(group));
    }
    if !retry_topics(replica, group, popped).contains(retry) {
        let why = format!("nobody pops {retry} here: set `enableRetryTopicV2` alike on all broker sets");
        return Err(OperationError::TopicNotCreated(why));
    }
    Ok(true)
}

/// The retry topic in which a group finds a dead letter, if it had popped the message or pops now. `None` if it finds
/// the message in its own retry topic. Fails if it would find it nowhere.
pub(super) fn for_dead_letter(sends: &Sends, group: &str, given: &str) -> Result<Option<String>, OperationError> {
    let replica = &sends.replica;
    let Some(origin) = properties::get(given, properties::RETRY_TOPIC) else { return Ok(None) };
    let topic = popped_topic(group, origin).unwrap_or(origin);
    let is_connected_as = |test: &dyn Fn(&Consumers) -> bool| sends.groups.clients().consumers(group).is_some_and(test);
    if is_connected_as(&|consumers| consumers.topics().contains(&*retry_topic(group))) {
        return Ok(None);
    }
    if check_bound(&replica.catalog, topic, group).is_ok() {
        let name = light_queue::lite_topic(given).and_then(|name| light_queue::of_lite_topic(topic, name));
        return Err(OperationError::IllegalMessage(format!(
            "group {group} reads lite topics, which have no retry topic: send the message to topic {topic} anew, or \
             move the group back with `mqadmin resetOffsetByTime -g {group} -c {topic} -t '{}' -s TIME`",
            name.as_deref().unwrap_or(topic)
        )));
    }
    let had_popped = properties::get(given, properties::ORIGIN_GROUP) == Some(group);
    let has_topic = replica.catalog.settings().topics.get(topic).is_some() && !topic.starts_with(RETRY_PREFIX);
    let is_popped = has_topic && (had_popped || is_connected_as(&Consumers::only_pop));
    Ok(retry_topics(replica, group, topic)
        .into_iter()
        .next()
        .filter(|retry| is_popped && retry.len() <= MAX_RETRY_TOPIC))
}
