//! Where a new consumer group begins that wants to read from the last offset.
//!
//! RocketMQ lets every group without an offset begin at the first message, as long as that is still in memory.
//! Otherwise consumers would miss what arrives before they find a new topic, or a new broker set of it. So a new group
//! reads the whole history of a young topic. Here it begins shortly before its first consumer came, unless it has
//! progress on another broker set.
//!
//! The broker is certain only about consumers that are still connected. All else counts only for young queues, of which
//! RocketMQ would deliver everything.

use super::page_cache::warm_beginning;
use crate::broker::Broker;
use crate::limit::Limit;
use crate::quotas::LongWork;
use node::clock::{monotonic_ms, wall_ms};
use proto::Millis;
use proto::topic::group_of;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long before its first heartbeat a consumer may have missed a new topic or a new broker set of it. Clients look
/// for them every 30 s, and send heartbeats every 30 s.
const DISCOVERY: Limit<Millis> = Limit { usual: 120_000, small: 50 };
/// How long running consumers may take to find a new or restarted master.
const RECONNECTION: Millis = 120_000;
/// Offsets that the log names. A topic may have thousands of queues.
const LOGGED: usize = 16;

/// When a new group has subscribed to a topic: wall clock in ms.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SubscribedAt {
    /// By its first consumer. That may have left, and an operator may have deleted the group since.
    first: i64,
    /// By the consumers that are still connected.
    connected: i64,
}

/// `None` unless this group has no offset in the topic, and all its consumers want the last one.
pub(crate) fn subscribed_at(broker: &Broker, group: &str, topic: &str) -> Option<SubscribedAt> {
    let (connected, departed) = {
        let clients = broker.clients.lock();
        let consumers = clients.consumers(group).filter(|it| it.wants_last_offset())?;
        (consumers.subscribed_since(topic)?, clients.departed_since(group, topic))
    };
    let first = departed.unwrap_or(connected).min(connected);
    let is_new = group_of(topic).is_none() && !broker.catalog.has_offsets(group, topic);
    let wall = |since| wall_ms() - monotonic_ms().saturating_sub(since) as i64;
    is_new.then(|| SubscribedAt { first: wall(first), connected: wall(connected) })
}

/// Commits where the group begins in each queue of the topic. So it misses nothing if its consumers end before they
/// have committed anything. A group with progress on another broker set begins at the first message of young queues.
pub(crate) async fn begin(broker: &Arc<Broker>, group: &str, topic: &str, subscribed: SubscribedAt) {
    let queues = broker.catalog.settings().topics.config(topic).map_or(0, |it| it.read_queue_nums);
    let (reader, name) = (broker.clone(), topic.to_owned());
    // This and the search below read old messages of each queue.
    let look_back = move || {
        let at = wanted_from(&reader, &name, queues, subscribed.first);
        let first = |queue_id| reader.store.queue_bounds(&name, queue_id).filter(|(min, max)| min < max);
        let stored = |queue_id| reader.store.store_time(&name, queue_id, first(queue_id)?.0);
        (at, (0..queues).filter_map(stored).any(|it| it < at))
    };
    let Ok((at, has_older)) = broker.quotas.computed(LongWork::Offsets, None, look_back).await else { return };
    let at = if has_older && may_be_known_elsewhere(broker, group, topic).await { 0 } else { at };
    let (reader, name, lately) = (broker.clone(), topic.to_owned(), subscribed.connected - DISCOVERY.get() as i64);
    let first = move |queue_id| {
        let is_young = warm_beginning(&reader.store, &name, queue_id).is_some();
        reader.store.offset_by_time(&name, queue_id, if is_young { at } else { lately })
    };
    let offsets = move || -> Vec<i64> { (0..queues).map(first).collect() };
    let Ok(offsets) = broker.quotas.computed(LongWork::Offsets, None, offsets).await else { return };
    // Another consumer of the group may have been quicker.
    let mut new_groups = broker.new_groups.lock();
    if broker.catalog.has_offsets(group, topic) {
        return;
    }
    for (queue_id, offset) in (0..).zip(&offsets) {
        // Without room for it, the group begins anew after each restart, as with RocketMQ.
        let _has_room = broker.commit_first(group, topic, queue_id, *offset);
    }
    // The offsets have a limit, and thereby so have this list and the log. A client may name any topic.
    if broker.catalog.has_offsets(group, topic) {
        new_groups.begins(monotonic_ms(), topic, group);
        let first = &offsets[..offsets.len().min(LOGGED)];
        tracing::info!(group, topic, queues, ?first, "a new group begins to read at these offsets");
    }
}

/// From when on a group reads whose first consumer has connected at this time. Both are wall clock in ms.
///
/// A consumer that comes right after an outage may have subscribed before it, however long it has lasted.
fn wanted_from(broker: &Broker, topic: &str, queues: i32, connected: i64) -> i64 {
    let promoted = broker.promoted_ms().filter(|it| connected < it + RECONNECTION as i64);
    let last_before = |queue_id| {
        let next = broker.store.offset_by_time(topic, queue_id, promoted?);
        broker.store.store_time(topic, queue_id, (next > 0).then(|| next - 1)?)
    };
    let outage = (0..queues).filter_map(last_before).max();
    outage.unwrap_or(connected).min(connected) - DISCOVERY.get() as i64
}

/// Asks the other broker sets with this topic.
pub(super) async fn may_be_known_elsewhere(broker: &Broker, group: &str, topic: &str) -> bool {
    let config = broker.live().clone();
    broker.peers.may_know(&config, group, topic).await
}

/// How long a group counts as new for other broker sets, which its consumers ask at about the same time. If this were
/// longer than the time for which a new group looks back, the group could skip there what was sent after it began here.
const NEW_FOR: Millis = 120_000;

/// Groups that have begun here, by `topic@group`, and when, on the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct NewGroups(BTreeMap<(String, String), Millis>);

impl NewGroups {
    pub(crate) fn begins(&mut self, now: Millis, topic: &str, group: &str) {
        self.0.retain(|_, begun| *begun + NEW_FOR > now);
        self.0.insert((topic.to_owned(), group.to_owned()), now);
    }

    pub(crate) fn is_new(&self, now: Millis, topic: &str, group: &str) -> bool {
        self.0.get(&(topic.to_owned(), group.to_owned())).is_some_and(|begun| *begun + NEW_FOR > now)
    }
}

impl Broker {
    /// Whether the group has only just begun to read the topic here.
    pub fn is_new_group(&self, topic: &str, group: &str) -> bool {
        self.new_groups.lock().is_new(monotonic_ms(), topic, group)
    }
}
