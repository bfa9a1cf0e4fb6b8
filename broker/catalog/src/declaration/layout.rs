//! Keeps the order of message groups while a FIFO topic's queues or sets change.
//!
//! A *layout* is the list of queues over which message groups are spread. A change adds one, and then:
//!
//! 1. Each set refuses sends by the old layout, and *closes* it: it records where its queues end.
//! 2. A message group moves to its new queue once its old set has closed. So none of its later messages can reach the
//!    old queue.
//! 3. A pull or an ordered pop stops at these ends until all sets have recorded that its group has *finished* theirs.
//!    So the new queue delivers nothing while an earlier message waits elsewhere.
//!
//! The sets record that in the group's entry, so the topic's entry does not grow with its groups.

use super::{Declaration, Kind, Topic};
use proto::body::SetState;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// By queue.
pub type QueueEnds = BTreeMap<i32, i64>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Layout {
    /// No two layouts of a topic have the same, also if the topic was deleted in between.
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
    /// The groups that have consumed these, and whose entries cannot say so.
    pub finished: BTreeSet<String>,
}

/// What a set knows of its own queues.
pub trait Queues {
    /// Where a topic's queues end, now that no send by an old layout can reach them. `None` while that is not known.
    fn ends(&self, topic: &str) -> Option<QueueEnds>;
    /// The offset of a queue's oldest message.
    fn first(&self, topic: &str, queue_id: i32) -> i64;
    /// The groups that have offsets in a topic, and whose entries cannot say what they have finished.
    fn groups_without_entry(&self, topic: &str) -> BTreeSet<String>;
    /// Whether a group has consumed a topic up to these ends.
    fn has_reached(&self, group: &str, topic: &str, ends: &QueueEnds) -> bool;
}

impl Closed {
    fn is_finished_by(&self, group: &str) -> bool {
        self.ends.is_empty() || self.finished.contains(group)
    }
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

    /// The offset at which a group has to stop for now to keep the order, if there is one.
    pub fn barrier(&self, name: &str, set: &str, queue_id: i32, group: &str) -> Option<i64> {
        let topic = self.topic(name)?;
        let is_finished = |layout: &&Layout| {
            self.holds_in_all(topic, layout, |set, closed| {
                closed.is_finished_by(group) || self.finished_layout(group, set, name) >= layout.number
            })
        };
        let unfinished = topic.old_layouts().iter().find(|layout| !is_finished(layout))?;
        Some(unfinished.closed.get(set)?.ends.get(&queue_id).copied().unwrap_or(0))
    }

    /// The old layouts that a set has closed, and has yet to record as finished by a group. Each with its number.
    pub fn unfinished<'a>(
        &'a self,
        name: &str,
        set: &'a str,
        group: &'a str,
    ) -> impl Iterator<Item = (u64, &'a QueueEnds)> + use<'a> {
        let (layouts, finished) =
            (self.topic(name).map_or(&[][..], Topic::old_layouts), self.finished_layout(group, set, name));
        let later = layouts.iter().filter(move |layout| layout.number > finished);
        let closed = later.map_while(move |layout| Some((layout.number, layout.closed.get(set)?)));
        closed.filter(move |(_, closed)| !closed.is_finished_by(group)).map(|(number, closed)| (number, &closed.ends))
    }

    fn finished_layout(&self, group: &str, set: &str, topic: &str) -> u64 {
        self.group(group).and_then(|group| group.finished.get(set)?.get(topic).copied()).unwrap_or(0)
    }

    /// What a set records as the last layout of a topic that a group has finished. `None` if no old layout needs that.
    pub(super) fn next_finished(&self, name: &str, set: &str, group: &str, own: &dyn Queues) -> Option<u64> {
        let oldest = self.topic(name)?.old_layouts().first()?.number;
        let reached = self.unfinished(name, set, group).take_while(|(_, ends)| own.has_reached(group, name, ends));
        let last = reached.last().map_or_else(|| self.finished_layout(group, set, name), |(number, _)| number);
        Some(last).filter(|last| *last >= oldest)
    }

    fn has_topic(&self, set: &str, topic: &Topic) -> bool {
        topic.placements.get(set).is_some_and(|placement| !placement.is_deleted) && !self.is_retired(set)
    }

    /// Whether all sets of a layout have closed it in this way. Those that have lost the topic do not count.
    fn holds_in_all(&self, topic: &Topic, layout: &Layout, holds: impl Fn(&str, &Closed) -> bool) -> bool {
        let mut sets = layout.queues.keys().filter(|set| self.has_topic(set, topic));
        sets.all(|set| layout.closed.get(set).is_some_and(|closed| holds(set, closed)))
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
            let mut finished = if closed.ends.is_empty() { BTreeSet::new() } else { own.groups_without_entry(name) };
            finished.retain(|group| closed.finished.contains(group) || own.has_reached(group, name, &closed.ends));
            closed.finished = finished;
            layout.closed.insert(set.to_owned(), closed);
        }
        let is_written = |set: &str| self.state(set) != Some(SetState::Retiring);
        let written = self.placements(topic).filter(|(set, placement)| is_written(set) && placement.writable() > 0);
        let queues: BTreeMap<_, _> = written.map(|(set, placement)| (set.to_owned(), placement.writable())).collect();
        if layouts.last().is_none_or(|last| last.queues != queues) {
            // Each layout has raised the entry's version.
            let version = self.entry(Kind::Topic, name).map_or(0, |entry| entry.version);
            let number = layouts.last().map_or(version, |last| last.number) + 1;
            layouts.push(Layout { number, queues, closed: BTreeMap::new() });
        }
        let is_over = |layout: &&Layout| self.holds_in_all(topic, layout, |_, closed| closed.ends.is_empty());
        layouts.split_off(layouts[..layouts.len() - 1].iter().take_while(is_over).count())
    }
}
