//! Where a group begins in a topic in which it has no offset. Begin with [`Groups::begin_in_topic`].
//!
//! A group that wants only new messages gets all since its creation, however late its first consumer comes. Once it has
//! begun to read, it is an old group, and gets of a further topic what has come since shortly before it subscribed.
//! A group that is declared for a topic, or reads it in another set, gets all since then ([`owed_since`]).
//!
//! A group begins in all queues of a topic at once. So a queue without an offset was added later, and the group gets
//! all its messages. The same holds for a further set, because the declaration says since when the group reads.

use crate::clients::consumers::wants_last_offset;
use crate::owed::{owed_since, reads_elsewhere_since};
use crate::page_cache::warm_beginning;
use crate::{GroupQueue, Groups, Limit};
use catalog::Settings;
use catalog::declaration::Kind;
use config::error::OperationError;
use config::quotas::LongWork;
use node::clock::{monotonic_ms, wall_ms};
use proto::body::{ConsumerData, SkipReason};
use proto::topic::{group_of, validate_topic};
use proto::{Millis, light_queue};
use queues::{LogOffset, Replica};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How long before its first heartbeat a consumer may have missed a new topic or a new broker set of it. Clients look
/// for them every 30 s, and send heartbeats every 30 s.
pub(crate) const DISCOVERY: Limit<Millis> = Limit { usual: 120_000, small: 50 };
/// How long running consumers may take to find a new or restarted master.
const RECONNECTION: Millis = 120_000;
/// Topics of a heartbeat that are looked up. Other clients wait meanwhile.
const MAX_SUBSCRIPTIONS: usize = 1_000;

/// What a group that wants only new messages gets of a queue whose first message is still there, and likely in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum YoungQueues {
    /// As from RocketMQ's brokers. The gRPC SDKs have no other way to ask for earlier messages.
    Whole,
    OnlyNewMessages,
}

impl Groups {
    /// Stores where a group that wants only new messages begins in each queue of a topic. So it misses nothing if its
    /// consumers end before they have committed anything.
    pub async fn begin_in_topic(
        self: &Arc<Self>,
        group: &Arc<str>,
        topic: &Arc<str>,
        young: YoungQueues,
    ) -> Result<(), OperationError> {
        let mastership = self.replica.as_master()?;
        let (reader, group_name, topic_name) = (self.clone(), group.clone(), topic.clone());
        // This reads old messages of each queue.
        let find = move || beginnings(&reader, &group_name, &topic_name);
        let beginnings = self.replica.quotas.computed(LongWork::Offsets, None, find).await?;
        let has_young_history =
            beginnings.iter().any(|beginning| beginning.is_young && beginning.first < beginning.wanted);
        // A topic that has just come to this set is young, and the group may have read it in an undeclared set.
        let reads_young_queues = young == YoungQueues::Whole
            || (has_young_history && self.replica.peers.has_undeclared_sets(&self.replica, topic).await);
        {
            // Another consumer of the group may have been quicker, and must not see only some of these offsets.
            let _beginning = self.new_groups.lock();
            if !mastership.lasts() {
                return Err(self.replica.not_master());
            }
            if !self.replica.catalog.has_offsets(group, topic) {
                for (queue_id, Beginning { first, wanted, is_young }) in (0..).zip(beginnings) {
                    let offset = if is_young && reads_young_queues { first } else { wanted };
                    let queue = GroupQueue { topic: topic.clone(), group: group.clone(), queue_id };
                    self.skip(&queue, first..offset, SkipReason::History);
                    // Without room for the offset, the group begins anew after each restart, as with RocketMQ.
                    let _has_room = self.commit_first(group, topic, queue_id, offset);
                }
            }
        }
        // A successor without these offsets would let an old group begin later (S13).
        if let Some(confirmation) = mastership.tables.confirmation() {
            confirmation.await?;
        }
        Ok(())
    }

    /// Lets a group that pops begin at a queue's first message. `own_queues` is the number of queues if the pop has
    /// asked for this topic, and `None` for a retry topic.
    pub fn begin_in_queue(&self, queue: &GroupQueue, wants_only_new: bool, own_queues: Option<i32>) -> Begun {
        let GroupQueue { topic, group, queue_id } = queue;
        // Another pop may be half way through the queues.
        let _beginning = self.new_groups.lock();
        let is_new = !self.replica.catalog.has_offsets(group, topic);
        if is_new && wants_only_new && group_of(topic).is_none() {
            return Begun::NeedsWholeTopic;
        }
        if is_new && let Some(queues) = own_queues {
            begin_behind_hidden(self, group, topic, queues);
        }
        match self.commit_first(group, topic, *queue_id, self.replica.queues.get(topic, *queue_id).first()) {
            true => Begun::Yes,
            false => Begun::NoRoom,
        }
    }

    /// Lets a consumer's group have all messages of the topics that it subscribes to before they exist. It may be away
    /// when they come. One offset is enough for that, because a queue without one counts as added later.
    pub fn begin_in_missing_topics(&self, consumer: &ConsumerData) {
        let replica = &self.replica;
        let (settings, group) = (replica.catalog.settings(), &consumer.group_name);
        if !replica.is_master() || !wants_last_offset(consumer) {
            return;
        }
        let topics = consumer.subscription_data_set.iter().take(MAX_SUBSCRIPTIONS).map(|it| &it.topic);
        let is_missing = |topic: &&String| settings.topics.get(topic).is_none() && validate_topic(topic).is_ok();
        for topic in topics.filter(is_missing).filter(|topic| group_of(topic).is_none()) {
            let _has_room = self.commit_first(group, topic, 0, replica.queues.get(topic, 0).first());
        }
    }

    /// Whether a group has offsets in all topics to which its consumers subscribe.
    pub fn has_begun(&self, group: &str) -> bool {
        let (settings, read) = (self.replica.catalog.settings(), self.replica.catalog.topics_of(group));
        let is_there = |topic: &str| group_of(topic).is_none() && settings.topics.get(topic).is_some();
        let clients = self.clients.lock();
        let mut subscribed = clients.consumers(group).into_iter().flat_map(|it| it.topics());
        read.iter().any(|topic| is_there(topic)) && subscribed.all(|topic| read.contains(topic) || !is_there(topic))
    }

    /// Commits what groups are owed of the topics that have just come to this set. These have no history here from
    /// which a consumer could choose, and the offsets outlast the sets in which the groups have begun.
    pub fn begin_as_elsewhere(&self, settings: &Settings, topics: &[&str]) {
        let replica = &self.replica;
        let (declaration, set) = (&settings.declaration, &replica.config.broker_name);
        let is_new_here =
            |name: &&str| declaration.topic(name).is_some_and(|topic| !topic.placements.contains_key(set));
        let new: BTreeSet<&str> =
            topics.iter().copied().filter(|topic| settings.topics.get(topic).is_some()).filter(is_new_here).collect();
        for group in declaration.names(Kind::Group).take_while(|_| !new.is_empty()) {
            let read = declaration.group(group).into_iter().flat_map(|it| it.reads.values()).flat_map(|it| it.keys());
            for topic in read.filter(|topic| new.contains(topic.as_str())) {
                let Some(since) = reads_elsewhere_since(replica, settings, group, topic) else { continue };
                let _beginning = self.new_groups.lock();
                for queue_id in 0..settings.topics.config(topic).map_or(0, |it| it.read_queue_nums) {
                    let queue = replica.queues.get(topic, queue_id);
                    let wanted = queue.offset_not_after(since - DISCOVERY.get() as i64);
                    let _has_room = self.commit_first(group, topic, queue_id, wanted.max(queue.first()));
                }
            }
        }
    }
}

/// Whether a group has an offset in a queue now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Begun {
    Yes,
    /// The group wants only new messages, so it has to begin in all queues of the topic first.
    NeedsWholeTopic,
    /// The table of offsets is full.
    NoRoom,
}

/// Offsets in one queue.
struct Beginning {
    first: i64,
    /// The offset of the first message that is new to the group.
    wanted: i64,
    is_young: bool,
}

fn beginnings(groups: &Groups, group: &str, topic: &str) -> Vec<Beginning> {
    let replica = &groups.replica;
    let of_light_queue = i32::from(light_queue::is_light(topic));
    let queues = replica.catalog.settings().topics.config(topic).map_or(of_light_queue, |it| it.read_queue_nums);
    let since = wanted_since(groups, group, topic, queues);
    let of_queue = |queue_id| {
        let queue = replica.queues.get(topic, queue_id);
        let first = queue.first_shown();
        let wanted = queue.offset_not_after(since).max(first);
        Beginning { first, wanted, is_young: warm_beginning(&replica.log, queue).is_some() }
    };
    (0..queues).map(of_queue).collect()
}

/// Lets a new group begin behind what `reserve.time` hides. With its first offset it would get all messages.
fn begin_behind_hidden(groups: &Groups, group: &str, topic: &str, queues: i32) {
    if groups.replica.catalog.settings().topics.config(topic).and_then(catalog::attributes::reserved_ms).is_some() {
        (0..queues).for_each(|id| {
            _ = groups.commit_first(group, topic, id, groups.replica.queues.get(topic, id).first_shown())
        });
    }
}

/// From when on messages are new to a group: wall clock in ms.
fn wanted_since(groups: &Groups, group: &str, topic: &str, queues: i32) -> i64 {
    let replica = &groups.replica;
    let subscribed = groups.clients.lock().consumers(group).and_then(|consumers| consumers.subscribed_since(topic));
    let subscribed = wall_ms() - subscribed.map_or(0, |since| monotonic_ms().saturating_sub(since) as i64);
    // A consumer that comes right after an outage may have subscribed before it, however long it has lasted.
    let promoted = replica.promoted_ms().filter(|promoted| subscribed < promoted + RECONNECTION as i64);
    let last_before = |queue_id| {
        let next = replica.queues.get(topic, queue_id).local_offset_by_time(promoted?);
        replica.queues.get(topic, queue_id).local_time((next > 0).then(|| next - 1)?)
    };
    let outage = (0..queues).filter_map(last_before).max();
    let lately = outage.map_or(subscribed, |outage| outage.min(subscribed)) - DISCOVERY.get() as i64;
    let lately = owed_since(replica, &replica.catalog.settings(), group, topic).map_or(lately, |owed| owed.min(lately));
    match created(replica, group) {
        Some(created) => created.min(lately),
        // The topic was deleted and created again. The group may have read it, and has lost its offsets with it.
        None if replica.log.deleted_below(topic) > LogOffset::ZERO => 0,
        None => lately,
    }
}

/// When a group was created, unless it is old.
fn created(replica: &Replica, group: &str) -> Option<i64> {
    replica.catalog.settings().groups.get(group)?.begins_at
}

/// For a consumer that chooses its beginning itself: the first message of a queue since its group was created, or that
/// the group is owed. `None` for another old group.
pub fn first_since_creation(replica: &Replica, queue: &GroupQueue) -> Option<i64> {
    let owed = owed_since(replica, &replica.catalog.settings(), &queue.group, &queue.topic);
    let since = created(replica, &queue.group).into_iter().chain(owed).min()?;
    Some(replica.queues.get(&queue.topic, queue.queue_id).offset_not_after(since))
}
