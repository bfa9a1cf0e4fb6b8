//! Keeps the order of message groups while a FIFO topic's queues or sets change.
//!
//! A *layout* is the list of queues over which message groups are spread. A change adds one, and then:
//!
//! 1. Each set refuses sends by the old layout, and *closes* it: it records where its queues end.
//! 2. A message group moves to its new queue once its old set has closed. So none of its later messages can reach the
//!    old queue.
//! 3. An ordered pop stops at these ends until all sets have recorded that its group has *finished* theirs. So the new
//!    queue delivers nothing while an earlier message waits elsewhere.

use super::{Declaration, Topic};
use proto::body::SetState;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// By queue.
pub type QueueEnds = BTreeMap<i32, i64>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Layout {
    pub number: u64,
    /// How many each set has.
    pub queues: BTreeMap<String, i32>,
    /// By set.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub closed: BTreeMap<String, Closed>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Closed {
    /// Of the queues that still have messages from before.
    pub ends: QueueEnds,
    /// The groups that have consumed these.
    pub finished: BTreeSet<String>,
}

/// What a set knows of its own queues.
pub trait Queues {
    /// Where a topic's queues end, now that no send by an old layout can reach them. `None` while that is not known.
    fn ends(&self, topic: &str) -> Option<QueueEnds>;
    /// The offset of a queue's oldest message.
    fn first(&self, topic: &str, queue_id: i32) -> i64;
    /// The groups that have consumed a topic up to these ends.
    fn finished(&self, topic: &str, ends: &QueueEnds) -> BTreeSet<String>;
}

impl Layout {
    /// The set and the queue of a message group. `None` if there is no queue.
    pub fn place(&self, key: &str) -> Option<(&str, i32)> {
        place(self.queues.iter().map(|(set, queues)| (set.as_str(), *queues)), key)
    }
}

/// Spreads keys over the queues of sets. The SDKs hash in different ways, so the server does it for all.
pub fn place<'a>(sets: impl Iterator<Item = (&'a str, i32)> + Clone, key: &str) -> Option<(&'a str, i32)> {
    let mut queue = proto::grpc::incoming::shard(key, sets.clone().map(|(_, queues)| queues as usize).sum());
    for (set, queues) in sets {
        match queue.checked_sub(queues as usize) {
            Some(behind) => queue = behind,
            None => return Some((set, queue as i32)),
        }
    }
    None
}

impl Topic {
    fn old_layouts(&self) -> &[Layout] {
        self.layouts.split_last().map_or(&[], |(_, old)| old)
    }

    pub fn has_old_layouts(&self) -> bool {
        !self.old_layouts().is_empty()
    }

    pub fn has_to_close(&self, set: &str) -> bool {
        self.old_layouts().iter().any(|layout| !layout.closed.contains_key(set))
    }

    /// Whether a set takes a send that this layout has led to it.
    pub fn takes(&self, set: &str, layout: u64) -> bool {
        self.layouts.last().is_some_and(|last| last.number == layout) && !self.has_to_close(set)
    }
}

impl Declaration {
    /// The layout by which the next message of a message group is sent. `None` if the topic has none.
    pub fn layout_for<'a>(&self, topic: &'a Topic, key: &str) -> Option<&'a Layout> {
        let is_open = |layout: &&Layout| {
            layout.place(key).is_some_and(|(set, _)| self.has_topic(set, topic) && !layout.closed.contains_key(set))
        };
        topic.old_layouts().iter().find(is_open).or(topic.layouts.last())
    }

    /// The offset at which an ordered pop of a group has to stop for now, if there is one.
    pub fn barrier(&self, topic: &Topic, set: &str, queue_id: i32, group: &str) -> Option<i64> {
        let has_finished = |closed: &Closed| closed.ends.is_empty() || closed.finished.contains(group);
        let unfinished = topic.old_layouts().iter().find(|layout| !self.holds_in_all(topic, layout, has_finished))?;
        Some(unfinished.closed.get(set)?.ends.get(&queue_id).copied().unwrap_or(0))
    }

    fn has_topic(&self, set: &str, topic: &Topic) -> bool {
        topic.placements.get(set).is_some_and(|placement| !placement.is_deleted) && !self.is_retired(set)
    }

    /// Whether all sets of a layout have closed it in this way. Those that have lost the topic do not count.
    fn holds_in_all(&self, topic: &Topic, layout: &Layout, holds: impl Fn(&Closed) -> bool) -> bool {
        let mut sets = layout.queues.keys().filter(|set| self.has_topic(set, topic));
        sets.all(|set| layout.closed.get(set).is_some_and(&holds))
    }

    /// The layouts of a topic with these placements, after `set` has done its part.
    pub(super) fn next_layouts(&self, name: &str, topic: &Topic, set: &str, own: &dyn Queues) -> Vec<Layout> {
        if !topic.is_fifo() {
            return Vec::new();
        }
        let mut layouts = topic.layouts.clone();
        // Only a layout whose successor this set has known of: until then it has taken sends.
        for layout in layouts.iter_mut().take(topic.old_layouts().len()).filter(|_| self.has_topic(set, topic)) {
            let known = layout.closed.remove(set);
            let Some(mut closed) = known.or_else(|| Some(Closed { ends: own.ends(name)?, ..Closed::default() })) else {
                break;
            };
            // No group could ever finish a queue that is closed to readers.
            let readable = topic.placements.get(set).map_or(0, |placement| placement.read);
            closed.ends.retain(|queue_id, end| *queue_id < readable && own.first(name, *queue_id) < *end);
            match closed.ends.is_empty() {
                true => closed.finished.clear(),
                false => closed.finished.extend(own.finished(name, &closed.ends)),
            }
            layout.closed.insert(set.to_owned(), closed);
        }
        let is_written = |set: &str| self.state(set) != Some(SetState::Retiring);
        let written = self.placements(topic).filter(|(set, placement)| is_written(set) && placement.writable() > 0);
        let queues: BTreeMap<_, _> = written.map(|(set, placement)| (set.to_owned(), placement.writable())).collect();
        if layouts.last().is_none_or(|last| last.queues != queues) {
            let number = layouts.last().map_or(0, |last| last.number) + 1;
            layouts.push(Layout { number, queues, closed: BTreeMap::new() });
        }
        let is_over = |layout: &&Layout| self.holds_in_all(topic, layout, |closed| closed.ends.is_empty());
        layouts.split_off(layouts[..layouts.len() - 1].iter().take_while(is_over).count())
    }
}
