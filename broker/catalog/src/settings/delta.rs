//! Describes created and changed topics and groups without the rest of their tables, so that one more costs the same
//! in a table of any size. Pure. Other changes have no delta: they write and send whole tables.

use super::{Change, Settings};
use crate::declaration::Entry;
use proto::body::{DataVersion, SubscriptionGroupConfig, TopicConfig};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;

/// Entries that a master keeps for its slaves. A slave that lacks more gets whole tables.
const MOST_RECENT: usize = 1024;

/// The entries that turn the version `from` of a table into the version `to`. They fit no other table.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Puts<T> {
    pub from: DataVersion,
    pub to: DataVersion,
    pub entries: Vec<Arc<T>>,
}

impl<T> Default for Puts<T> {
    fn default() -> Self {
        Puts::between(DataVersion::default(), DataVersion::default())
    }
}

impl<T> Puts<T> {
    fn between(from: DataVersion, to: DataVersion) -> Puts<T> {
        Puts { from, to, entries: Vec::new() }
    }

    pub fn changes_table(&self) -> bool {
        self.from != self.to
    }

    fn extend(&mut self, next: &Puts<T>) {
        self.to = next.to;
        self.entries.extend_from_slice(&next.entries);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delta {
    pub topics: Puts<TopicConfig>,
    pub groups: Puts<SubscriptionGroupConfig>,
    #[serde(default)]
    pub declaration: Puts<Entry>,
}

impl Delta {
    /// What `changes` have made of `before`. `None` unless all of them are puts.
    pub(crate) fn of(changes: &[Change], before: &Settings, after: &Settings) -> Option<Delta> {
        let mut topics = Puts::between(before.topics.version, after.topics.version);
        let mut groups = Puts::between(before.groups.version, after.groups.version);
        let mut declaration = Puts::between(before.declaration.version, after.declaration.version);
        for change in changes {
            match change {
                Change::PutTopic(it) | Change::CreateTopic(it) => {
                    topics.entries.extend(after.topics.get(&it.topic_name).map(|it| it.config.clone()));
                }
                Change::SetAttributes(name, _) => {
                    topics.entries.extend(after.topics.get(name).map(|it| it.config.clone()));
                }
                Change::Declare(entries) => declaration.entries.extend_from_slice(entries),
                Change::PutGroup(it) | Change::CreateGroup(it) => {
                    groups.entries.extend(after.groups.get(&it.group_name).cloned());
                }
                Change::NoteGroup(name, _) => groups.entries.extend(after.groups.get(name).cloned()),
                _ => return None,
            }
        }
        Some(Delta { topics, groups, declaration })
    }

    fn entries(&self) -> usize {
        self.topics.entries.len() + self.groups.entries.len() + self.declaration.entries.len()
    }
}

/// A master's last deltas, each with the settings version that it has led to.
#[derive(Debug, Default)]
pub(crate) struct RecentDeltas {
    deltas: VecDeque<(u64, Delta)>,
    entries: usize,
}

impl RecentDeltas {
    pub(crate) fn push(&mut self, version: u64, delta: Delta) {
        self.entries += delta.entries();
        self.deltas.push_back((version, delta));
        while self.entries > MOST_RECENT
            && let Some((_, oldest)) = self.deltas.pop_front()
        {
            self.entries -= oldest.entries();
        }
    }

    /// One delta from the version `has` to `wanted`. `None` unless each version on the way has a delta here.
    pub(crate) fn between(&self, has: u64, wanted: u64) -> Option<Delta> {
        let of = |version| self.deltas.binary_search_by_key(&version, |it| it.0).ok().map(|at| &self.deltas[at].1);
        let mut steps = (has..wanted).map(|before| of(before + 1));
        let mut all = steps.next()??.clone();
        for step in steps {
            let Delta { topics, groups, declaration } = step?;
            all.topics.extend(topics);
            all.groups.extend(groups);
            all.declaration.extend(declaration);
        }
        Some(all)
    }
}
