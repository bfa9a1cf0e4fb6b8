//! Groups and topics that clients create by naming them.

use super::{Change, Settings, groups};
use crate::broker::Broker;
use crate::error::OperationError;
use crate::quotas::creations::{Kind, TooMany};
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use proto::body::SubscriptionGroupConfig;
use proto::topic::validate_group;
use std::net::IpAddr;
use std::sync::Arc;

/// Limits the warnings about topics and groups that were not created. A client may name any number of them.
static NOT_CREATED: LogLimiter = LogLimiter::new();

/// The change that creates a group on its first use, or `None` if the group exists or must be created by hand.
pub fn group_to_create(broker: &Broker, from: IpAddr, group: &str) -> Result<Option<Change>, OperationError> {
    let is_known = broker.metadata.settings().groups.get(group).is_some();
    if is_known || !broker.is_master() || !broker.live().auto_create_subscription_group {
        return Ok(None);
    }
    validate_group(group).map_err(|error| OperationError::GroupNotCreated(error.to_string()))?;
    may_create(broker, from, Kind::Group, group).map_err(|error| OperationError::GroupNotCreated(error.to_string()))?;
    Ok(Some(Change::CreateGroup(groups::auto_created(group))))
}

/// The settings of a consumer's group. `None` if consumers may not use it.
///
/// A slave creates no groups. While its master is down it serves new ones as if the master had created them.
pub fn group_settings(broker: &Broker, settings: &Settings, name: &str) -> Option<Arc<SubscriptionGroupConfig>> {
    settings.groups.get(name).cloned().or_else(|| {
        let may_be_new = broker.live().auto_create_subscription_group && broker.is_slave_without_master();
        (may_be_new && validate_group(name).is_ok()).then(|| Arc::new(groups::auto_created(name)))
    })
}

/// Whether this client may create one more topic or group by naming it.
pub fn may_create(broker: &Broker, from: IpAddr, kind: Kind, name: &str) -> Result<(), TooMany> {
    if !broker.is_master() {
        return Ok(());
    }
    let settings = broker.metadata.settings();
    let has = if kind == Kind::Group { settings.groups.count() } else { settings.topics.count() };
    let counted = broker.quotas.creations.lock().count(monotonic_ms(), from, kind, name, has);
    counted.inspect_err(|error| {
        NOT_CREATED.log(|suppressed| tracing::warn!(?kind, name, %error, suppressed, "not created"));
    })
}
