//! Groups and topics that clients create by naming them.

use crate::broker::Broker;
use crate::config::Config;
use crate::error::OperationError;
use crate::quotas::creations::{CreationKind, TooMany};
use catalog::{Change, Settings, groups, retry_topics};
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use proto::body::SubscriptionGroupConfig;
use proto::light_queue;
use proto::topic::{retry_topic, validate_group};
use std::net::IpAddr;
use std::sync::Arc;

/// Limits the warnings about topics and groups that were not created. A client may name any number of them.
static NOT_CREATED: LogLimiter = LogLimiter::new();

/// The change that creates a group on its first use, or `None` if the group exists or must be created by hand.
pub(crate) fn group_to_create(broker: &Broker, from: IpAddr, group: &str) -> Result<Option<Change>, OperationError> {
    let is_known = broker.catalog.settings().groups.get(group).is_some();
    if is_known || !broker.is_master() || !broker.live().auto_create_subscription_group {
        return Ok(None);
    }
    validate_group(group).map_err(|error| OperationError::GroupNotCreated(error.to_string()))?;
    check_group_name(broker, group)?;
    may_create(broker, from, CreationKind::Group, group)
        .map_err(|error| OperationError::GroupNotCreated(error.to_string()))?;
    Ok(Some(Change::CreateGroup(groups::auto_created(group))))
}

/// Refuses a group whose retry topic is for the pops of another group here. See [`retry_topics`].
pub fn check_group_name(broker: &Broker, group: &str) -> Result<(), OperationError> {
    let (settings, retry) = (broker.catalog.settings(), retry_topic(group));
    // A group that was deleted by mistake still has its offsets.
    let is_new = || settings.groups.get(group).is_none() && !broker.catalog.has_offsets(group, &retry);
    let has_popped = |other: &&str| is_new() && broker.catalog.has_offsets(other, &retry);
    let unrecorded = || retry_topics::popping_groups(&settings, &retry).find(has_popped);
    let Some(owner) = retry_topics::recorded_owner(&settings, &retry).or_else(unrecorded) else { return Ok(()) };
    Err(OperationError::GroupNotCreated(format!(
        "the retry topic {retry} belongs to group {owner}: give group {group} another name"
    )))
}

/// Whether a group may pull and commit without being created. An MQTT gateway has one for each device.
pub(crate) fn is_light_group(config: &Config, name: &str) -> bool {
    config.serves_light_queues() && light_queue::is_name(name)
}

/// The settings of a group that was created, or that need not be.
pub fn existing_group(config: &Config, settings: &Settings, name: &str) -> Option<Arc<SubscriptionGroupConfig>> {
    let stored = settings.groups.get(name).cloned();
    stored.or_else(|| is_light_group(config, name).then(|| Arc::new(groups::auto_created(name))))
}

/// The settings of a consumer's group. `None` if consumers may not use it.
///
/// A slave creates no groups. While its master is down it serves new ones as if the master had created them.
pub(crate) fn group_settings(broker: &Broker, settings: &Settings, name: &str) -> Option<Arc<SubscriptionGroupConfig>> {
    existing_group(&broker.config, settings, name).or_else(|| {
        let may_be_new = broker.live().auto_create_subscription_group && broker.is_slave_without_master();
        (may_be_new && validate_group(name).is_ok()).then(|| Arc::new(groups::auto_created(name)))
    })
}

/// Whether this client may create one more topic or group by naming it.
pub fn may_create(broker: &Broker, from: IpAddr, kind: CreationKind, name: &str) -> Result<(), TooMany> {
    if !broker.is_master() {
        return Ok(());
    }
    let settings = broker.catalog.settings();
    let has = if kind == CreationKind::Group { settings.groups.count() } else { settings.topics.count() };
    let counted = broker.quotas.creations.lock().count(monotonic_ms(), from, kind, name, has);
    counted.inspect_err(|error| {
        NOT_CREATED.log(|suppressed| tracing::warn!(?kind, name, %error, suppressed, "not created"));
    })
}
