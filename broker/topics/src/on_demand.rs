//! Groups and topics that clients create by naming them.

use crate::Topics;
use crate::creations::{CreationKind, TooMany};
use catalog::{Change, retry_topics};
use config::error::OperationError;
use groups::{Caller, PullRequest, Pulled, is_light_group};
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use proto::body::TopicConfig;
use proto::topic::{perm, retry_topic, validate_group};
use queues::{Eventual, Outcome, Replica};
use std::net::IpAddr;
use std::sync::Arc;

/// Limits the warnings about topics and groups that were not created. A client may name any number of them.
static NOT_CREATED: LogLimiter = LogLimiter::new();

impl Topics {
    /// The change that creates a group on its first use, or `None` if the group exists or must be created by hand.
    pub fn group_to_create(&self, from: IpAddr, group: &str) -> Result<Option<Change>, OperationError> {
        let replica = &self.replica;
        let is_known = replica.catalog.settings().groups.get(group).is_some();
        if is_known || !replica.is_master() || !replica.live().auto_create_subscription_group {
            return Ok(None);
        }
        validate_group(group).map_err(|error| OperationError::GroupNotCreated(error.to_string()))?;
        check_group_name(replica, group)?;
        self.may_create(from, CreationKind::Group, group)
            .map_err(|error| OperationError::GroupNotCreated(error.to_string()))?;
        Ok(Some(Change::CreateGroup(catalog::groups::auto_created(group))))
    }

    /// Whether this client may create one more topic or group by naming it.
    pub fn may_create(&self, from: IpAddr, kind: CreationKind, name: &str) -> Result<(), TooMany> {
        if !self.replica.is_master() {
            return Ok(());
        }
        let settings = self.replica.catalog.settings();
        let has = if kind == CreationKind::Group { settings.groups.count() } else { settings.topics.count() };
        let counted = self.creations.lock().count(monotonic_ms(), from, kind, name, has);
        counted.inspect_err(|error| {
            NOT_CREATED.log(|suppressed| tracing::warn!(?kind, name, %error, suppressed, "not created"));
        })
    }

    /// Serves a pull, and creates its group first if that is new.
    pub fn pull_on_demand(self: &Arc<Self>, caller: &Arc<dyn Caller>, request: PullRequest) -> Outcome<Pulled> {
        if is_light_group(&self.replica.config, &request.group) {
            return self.groups.pull(caller, request);
        }
        let Some(create) = self.group_to_create(caller.address(), &request.group)? else {
            return self.groups.pull(caller, request);
        };
        let (topics, caller) = (self.clone(), caller.clone());
        Eventual::later(async move {
            topics.change(vec![create]).await?;
            // The group's first pull may come before the consumer's first heartbeat, too.
            topics.groups.pull(&caller, request)?.wait().await
        })
    }

    /// Creates the topic if it is missing. All required replicas have it when this returns (S13).
    pub async fn ensure_topic(&self, topic: TopicConfig) -> Result<(), OperationError> {
        let name = topic.topic_name.clone();
        let known = {
            let settings = self.replica.catalog.settings();
            settings
                .topics
                .get(&name)
                .map(|topic| (topic.config.perm, self.is_queue_replicated(&name, 0, topic.created)))
        };
        if known.is_some_and(|(perm, _)| !perm::is_writeable(perm)) {
            return Err(OperationError::Forbidden(format!("the topic[{name}] sending message is forbidden")));
        }
        if known.is_some_and(|(_, is_replicated)| is_replicated) {
            return Ok(());
        }
        self.change(vec![Change::CreateTopic(topic)]).await.map(drop).map_err(OperationError::from)
    }
}

/// Refuses a group whose retry topic is for the pops of another group here. See [`retry_topics`].
pub fn check_group_name(replica: &Replica, group: &str) -> Result<(), OperationError> {
    let (settings, retry) = (replica.catalog.settings(), retry_topic(group));
    // A group that was deleted by mistake still has its offsets.
    let is_new = || settings.groups.get(group).is_none() && !replica.catalog.has_offsets(group, &retry);
    let has_popped = |other: &&str| is_new() && replica.catalog.has_offsets(other, &retry);
    let unrecorded = || retry_topics::popping_groups(&settings, &retry).find(has_popped);
    let Some(owner) = retry_topics::recorded_owner(&settings, &retry).or_else(unrecorded) else { return Ok(()) };
    Err(OperationError::GroupNotCreated(format!(
        "the retry topic {retry} belongs to group {owner}: give group {group} another name"
    )))
}
