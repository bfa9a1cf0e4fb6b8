//! Keeps consumers from skipping new messages after an election or a restore that has lost some.
//!
//! The offsets of the lost messages are given again. A running consumer that has read those messages would go on behind
//! as many new ones. So each queue has a *fork*: the offset of its first message since that election. A consumer that
//! comes with an offset beyond the fork is moved back to it, until it has pulled at or below the fork.
//!
//! A stored offset beyond the fork shows that for good. So this needs no table, and holds under later masters too.

use crate::Groups;
use crate::clients::ConnectionId;
use node::clock::wall_ms;
use proto::topic::is_system_group;
use queues::{Commit, LogOffset};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

/// For so long after a fork's first message, the rule also holds for consumers that may keep their own offsets.
/// A running consumer is back by then, and a later one has chosen its offset on purpose.
const RECONNECT_TIMEOUT_MS: i64 = 600_000;

/// What a replica knows about the queues since the log's position `start`.
#[derive(Default)]
pub(crate) struct Forks {
    start: LogOffset,
    /// By topic and queue.
    queues: BTreeMap<(String, i32), Fork>,
}

struct Fork {
    offset: i64,
    /// The groups that have pulled at or below the fork. Each member of a broadcasting group counts alone.
    rejoined: BTreeSet<(String, Option<ConnectionId>)>,
}

impl Groups {
    /// Where a consumer has to go on that wants to pull at `at.offset`. `None` if it may.
    pub(crate) fn fork_before_pull(&self, at: Commit<'_>, connection: ConnectionId) -> Option<i64> {
        let start = self.replica.fork_position()?;
        let broadcasts = self.clients.lock().consumers(at.group).is_some_and(|group| group.is_broadcasting());
        self.with_fork(start, at, broadcasts, |fork| {
            let reader = (at.group.to_owned(), broadcasts.then_some(connection));
            if at.offset <= fork.offset {
                fork.rejoined.insert(reader);
                return None;
            }
            (!fork.rejoined.contains(&reader)).then_some(fork.offset)
        })
    }

    /// The offset that a group may commit. What it has read beyond the fork may be lost messages.
    pub(crate) fn commit_before_fork(&self, at: Commit<'_>) -> i64 {
        let limit = |fork: &mut Fork| (!fork.rejoined.contains(&(at.group.to_owned(), None))).then_some(fork.offset);
        let limit = self.replica.fork_position().and_then(|start| self.with_fork(start, at, false, limit));
        limit.map_or(at.offset, |limit| at.offset.min(limit))
    }

    /// Calls `decide` unless the group is known to be on this side of the queue's fork.
    fn with_fork(
        &self,
        start: LogOffset,
        Commit { group, topic, queue_id, offset }: Commit<'_>,
        broadcasts: bool,
        decide: impl FnOnce(&mut Fork) -> Option<i64>,
    ) -> Option<i64> {
        // The queues lack messages from before the fork. A pull beyond them waits, and the promotion lowers commits.
        if is_system_group(group)
            || self.replica.log.dispatched_to() < start
            || !self.replica.has_queue(topic, queue_id)
        {
            return None;
        }
        let (queue, stored) =
            (self.replica.queues.get(topic, queue_id), self.replica.catalog.offset(group, topic, queue_id));
        let stored = if broadcasts { None } else { stored };
        let seeks = self.clients.lock().consumers(group).is_some_and(|it| it.pulls_actively());
        let mut forks = self.forks.lock();
        if forks.start != start {
            *forks = Forks { start, queues: BTreeMap::new() };
        }
        let fork = match forks.queues.entry((topic.to_owned(), queue_id)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                new.insert(Fork { offset: queue.local_offset_from(start).ok()?, rejoined: BTreeSet::new() })
            }
        };
        let is_recent = || queue.local_time(fork.offset).is_none_or(|first| wall_ms() < first + RECONNECT_TIMEOUT_MS);
        let is_in_doubt = stored.map_or_else(is_recent, |stored| stored <= fork.offset && (!seeks || is_recent()));
        let limit = is_in_doubt.then(|| decide(fork))??;
        // An earlier election may have a lower fork, which the stored offset is not beyond.
        Some(match stored {
            Some(stored) if offset > limit => stored.min(limit),
            _ => limit,
        })
    }
}
