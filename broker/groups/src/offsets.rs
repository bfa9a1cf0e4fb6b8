//! Tells consumers their offsets, and takes new ones.

use crate::new_groups::YoungQueues;
use crate::page_cache::warm_beginning;
use crate::settings::{group_settings, is_light_group};
use crate::{GroupQueue, Groups, lite_pull};
use config::error::{OperationError, group_missing, topic_missing};
use config::quotas::LongWork;
use proto::light_queue;
use proto::topic::{group_of, is_brokers_group};
use queues::{Commit, Eventual, Outcome, Replica};
use std::net::IpAddr;
use std::sync::Arc;

/// How an offset has come to the master. Only an offset that came with a pull ends a reset.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CommittedBy {
    Pull,
    OneWayRequest,
    /// The consumer waits for the response, so the response waits for the slaves.
    Request,
}

impl Groups {
    /// With `may_begin` a group without an offset may be told where to start.
    pub fn query_offset(self: &Arc<Self>, from: IpAddr, request: GroupQueue, may_begin: bool) -> Outcome<i64> {
        let known = self.replica.catalog.offset(&request.group, &request.topic, request.queue_id);
        if let Some(offset) = known {
            return Ok(Eventual::Ready(offset));
        }
        let groups = self.clone();
        Eventual::later(async move { begin(&groups, from, request, may_begin).await })
    }

    pub fn update_offset(&self, request: Commit<'_>, by: CommittedBy) -> Outcome<()> {
        let replica = &self.replica;
        let Commit { group, topic, queue_id, offset } = request;
        let mastership = replica.mastership();
        if mastership.is_none() && !replica.is_slave_without_master() {
            // A slave copies the master's table, so an offset that is written here would be lost silently.
            return Err(replica.not_master());
        }
        let settings = replica.catalog.settings();
        if group_settings(replica, &settings, group).is_none() {
            return Err(group_missing(group));
        }
        if settings.topics.get(topic).is_none() && !light_queue::is_light(topic) {
            return Err(topic_missing(topic));
        }
        // Accept only queues that exist, because each offset takes memory, here and on every slave.
        let has_queue = replica.has_queue(topic, queue_id) || awaits_first_message(replica, request);
        if !has_queue || offset < 0 {
            let remark = format!("topic {topic}, queue {queue_id}, offset {offset}: there is none such");
            return Err(OperationError::Failed(remark));
        }
        // Only a pull shows that the group has followed a reset. It may have stood at this offset before, and read
        // ahead.
        let is_ignored = by != CommittedBy::Pull && replica.catalog.is_reset(group, topic, queue_id);
        // The slave that has had the pull has lowered its commit.
        let offset = if by == CommittedBy::Pull { offset } else { self.commit_before_fork(request) };
        let request = Commit { offset, ..request };
        if !is_ignored && !self.commit_for_consumer(group, topic, queue_id, lite_pull::behind_unwanted(self, request)) {
            return Err(OperationError::Failed("the broker has no room for more consumer offsets".into()));
        }
        Ok(match mastership {
            Some(mastership) if by == CommittedBy::Request => Eventual::confirmed(&mastership.tables, ()),
            _ => Eventual::Ready(()),
        })
    }

    /// Stores a consumer's offset. False if the table has no room for it.
    pub(crate) fn commit_for_consumer(&self, group: &str, topic: &str, queue_id: i32, offset: i64) -> bool {
        let replica = &self.replica;
        // A client that looks into a system topic must not move the broker's own progress.
        if is_brokers_group(group) {
            return true;
        }
        // Nobody counts light groups, or the new groups of a slave without its master. They may take half of the table.
        let is_known = replica.catalog.settings().groups.get(group).is_some();
        let has_room = || {
            !replica.catalog.read(|progress| progress.offsets().is_half_full())
                || replica.catalog.offset(group, topic, queue_id).is_some()
        };
        (is_known || has_room()) && self.commit(group, topic, queue_id, offset)
    }
}

/// Tells a group without an offset where to start. The broker decides for consumers that want only new messages
/// ([`crate::new_groups`]). Others start at the first message, if that is still there and likely in memory, or if the
/// queue was added while the group was away. Otherwise their client decides.
async fn begin(
    groups: &Arc<Groups>,
    from: IpAddr,
    request: GroupQueue,
    may_begin: bool,
) -> Result<i64, OperationError> {
    groups.replica.check_tables()?;
    groups.replica.check_log()?;
    if !may_begin {
        return Err(OperationError::OffsetMissing);
    }
    let GroupQueue { group, topic, queue_id } = &request;
    let wants_last = groups.clients.lock().consumers(group).is_some_and(|consumers| consumers.wants_last_offset(topic));
    let first = if wants_last && groups.replica.is_master() {
        if group_of(topic).is_none() && !groups.replica.catalog.has_offsets(group, topic) {
            groups.begin_in_topic(group, topic, YoungQueues::OnlyNewMessages).await?;
        }
        Some(groups.replica.queues.get(topic, *queue_id).first())
    } else {
        if groups.replica.is_master() && !is_brokers_group(group) && !light_queue::is_light(topic) {
            groups.first_pulls.lock().expect(&request);
        }
        let (reader, asked) = (groups.replica.clone(), request.clone());
        // This may read old messages from the disk.
        let first = move || first_offset(&reader, &asked);
        groups.replica.quotas.computed(LongWork::Offsets, Some(from), first).await?
    };
    // Another consumer of the group may have committed meanwhile, or be half way through the queues.
    let _beginning = groups.new_groups.lock();
    groups.replica.catalog.offset(group, topic, *queue_id).or(first).ok_or(OperationError::OffsetMissing)
}

/// Where a group without an offset starts in this queue. `None` if the client decides.
fn first_offset(replica: &Replica, request: &GroupQueue) -> Option<i64> {
    let (group, topic, queue_id) = (&request.group, &request.topic, request.queue_id);
    warm_beginning(&replica.log, replica.queues.get(topic, queue_id))
        .or_else(|| missed(replica, group, topic, queue_id))
}

/// The offset of a queue's first message, if the group has read other queues of the topic, and nothing since that
/// message came. The client would begin at the queue's end, and skip what has arrived while the group was away.
fn missed(replica: &Replica, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
    let Replica { catalog, queues, .. } = replica;
    let time = |queue_id, offset| queues.get(topic, queue_id).local_time(offset);
    let mut others = catalog.offsets_of(group, topic);
    others.retain(|queue_id, offset| *offset > queues.get(topic, *queue_id).origin());
    // What has expired is older than all that is there.
    let last_read = others.iter().map(|(queue_id, offset)| time(*queue_id, offset - 1).unwrap_or(i64::MIN)).max()?;
    let (min, _) = queues.get(topic, queue_id).bounds()?;
    // A pack tells no exact time without being read.
    let is_packed = queues.get(topic, queue_id).local_bounds().is_none_or(|in_log| min < in_log.0);
    (is_packed || time(queue_id, min).is_some_and(|first| last_read < first)).then_some(min)
}

/// An MQTT device may subscribe before a light queue's first message. Without an offset it may later begin at the end.
fn awaits_first_message(replica: &Replica, Commit { group, topic, queue_id, offset }: Commit<'_>) -> bool {
    let is_at_beginning = queue_id == 0 && offset == 0;
    is_at_beginning && light_queue::is_light(topic) && is_light_group(&replica.config, group)
}
