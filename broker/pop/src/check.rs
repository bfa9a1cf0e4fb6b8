//! Checks whether a group may pop a topic, and determines the filter.

use catalog::Catalog;
use catalog::attributes::{has_priorities, priority_factor};
use config::Config;
use config::error::{OperationError, group_missing, topic_missing};
use groups::ReadFilter;
use groups::filter::{SQL92, TagFilter, is_tag};
use proto::light_queue;
use proto::topic::{is_brokers_group, perm};
use queues::Replica;
use std::sync::Arc;

/// A topic that a group may pop.
pub(crate) struct PoppedTopic {
    pub(crate) topic: Arc<str>,
    pub(crate) group: Arc<str>,
    pub(crate) queues: i32,
    /// The percentage of pops that keep to priorities. `None` if the topic has none.
    pub(crate) priority_factor: Option<i32>,
}

/// Whether a pop or a receipt names a light queue. Such a queue is popped in order, so that a message comes again from
/// its own offset. The MQTT gateway would acknowledge a copy in a retry topic under the queue's name, and end another
/// message.
pub(crate) fn is_light_queue(catalog: &Catalog, config: &Config, topic: &str) -> bool {
    config.serves_light_queues() && light_queue::is_name(topic) && catalog.settings().topics.get(topic).is_none()
}

/// Makes the checks that all requests about pops have in common.
pub(crate) fn check(replica: &Replica, topic: &str, group: &str, queue_id: i32) -> Result<PoppedTopic, OperationError> {
    let forbidden = |remark: String| OperationError::Forbidden(remark);
    if !perm::is_readable(replica.live().broker_permission) {
        return Err(forbidden(format!("the broker[{}] pop message is forbidden", replica.address)));
    }
    let light = is_light_queue(&replica.catalog, &replica.config, topic)
        .then(|| (Arc::from(topic), catalog::topics::derived(topic.to_owned(), 1)));
    let settings = replica.catalog.settings();
    let (name, config) = match &light {
        Some((name, config)) => (name, config),
        None => {
            settings.topics.entry(topic).map(|(name, it)| (name, &*it.config)).ok_or_else(|| topic_missing(topic))?
        }
    };
    replica.check_undeleted(&settings, topic)?;
    let queues = config.read_queue_nums;
    if !perm::is_readable(config.perm) {
        return Err(forbidden(format!("the topic[{topic}] peeking message is forbidden")));
    }
    if queue_id >= queues {
        let remark = format!("queueId[{queue_id}] is illegal, topic:[{topic}] topicConfig.readQueueNums:[{queues}]");
        return Err(OperationError::InvalidArgument(remark));
    }
    let settings_of_group = settings.groups.get(group).ok_or_else(|| group_missing(group))?;
    if !settings_of_group.consume_enable || is_brokers_group(group) {
        return Err(forbidden(format!("subscription group no permission, {group}")));
    }
    let priority_factor = has_priorities(config).then(|| priority_factor(settings_of_group));
    Ok(PoppedTopic { topic: name.clone(), group: group.into(), queues, priority_factor })
}

/// Refuses a pop or a receipt that is meant for another broker set, because the client's route is old. A receipt would
/// end a message of the wrong set that has the same offset, and that nobody has popped.
pub fn check_set(replica: &Replica, named: &str) -> Result<(), OperationError> {
    replica.check_set(named).map_err(OperationError::IllegalMessage)
}

/// The filter of a pop, which contains its expression. As in RocketMQ, SQL92 needs no `enablePropertyFilter` here.
pub(crate) fn filter(expression_type: Option<&str>, expression: Option<&str>) -> Result<ReadFilter, OperationError> {
    let failed =
        |why: String| OperationError::BadExpression(format!("parse the consumer's subscription failed: {why}"));
    let expression = expression.unwrap_or_default();
    match expression_type {
        _ if expression.is_empty() => Ok(ReadFilter::Tags(TagFilter::All)),
        it if is_tag(it) => {
            TagFilter::parse(expression).map(ReadFilter::Tags).ok_or_else(|| failed(format!("`{expression}`")))
        }
        Some(SQL92) => ReadFilter::own(expression).map_err(|error| failed(error.to_string())),
        _ => Err(failed("the expression's type is neither TAG nor SQL92".to_owned())),
    }
}
