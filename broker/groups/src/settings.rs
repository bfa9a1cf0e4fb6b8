//! Which groups exist, and which of them count as readers.

use catalog::attributes::BOUND_TO;
use catalog::{Catalog, Settings};
use config::Config;
use config::error::OperationError;
use proto::body::SubscriptionGroupConfig;
use proto::light_queue;
use proto::topic::{is_system_group, validate_group};
use queues::Replica;
use std::sync::Arc;

/// Whether a group may pull and commit without being created. An MQTT gateway has one for each device.
pub fn is_light_group(config: &Config, name: &str) -> bool {
    config.serves_light_queues() && light_queue::is_name(name)
}

/// The settings of a group that was created, or that need not be.
pub fn existing_group(config: &Config, settings: &Settings, name: &str) -> Option<Arc<SubscriptionGroupConfig>> {
    let stored = settings.groups.get(name).cloned();
    stored.or_else(|| is_light_group(config, name).then(|| Arc::new(catalog::groups::auto_created(name))))
}

/// The settings of a consumer's group. `None` if consumers may not use it.
///
/// A slave creates no groups. While its master is down it serves new ones as if the master had created them.
pub(crate) fn group_settings(
    replica: &Replica,
    settings: &Settings,
    name: &str,
) -> Option<Arc<SubscriptionGroupConfig>> {
    existing_group(&replica.config, settings, name).or_else(|| {
        let may_be_new = replica.live().auto_create_subscription_group && replica.is_slave_without_master();
        (may_be_new && validate_group(name).is_ok()).then(|| Arc::new(catalog::groups::auto_created(name)))
    })
}

/// Whether messages are kept for a group that has offsets.
pub fn is_reader(replica: &Replica, settings: &Settings, group: &str) -> bool {
    !is_system_group(group) && existing_group(&replica.config, settings, group).is_some()
}

/// Refuses a topic that has no lite topics, and a group that does not read them.
pub fn check_bound(catalog: &Catalog, topic: &str, group: &str) -> Result<(), OperationError> {
    let settings = catalog.settings();
    if !settings.topics.config(topic).is_some_and(light_queue::is_parent) {
        let remark = format!("the topic [{topic}] message type not match: it has no lite topics");
        return Err(OperationError::InvalidArgument(remark));
    }
    let bound_to = settings.groups.get(group).and_then(|group| group.attributes.get(BOUND_TO));
    if bound_to.is_none_or(|bound_to| bound_to != topic) {
        let remark = format!("subscription bind topic not match, {group}: set its attribute {BOUND_TO}={topic}");
        return Err(OperationError::InvalidArgument(remark));
    }
    Ok(())
}
