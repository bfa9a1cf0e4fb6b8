//! What is kept of deleted topics, so that an operator can bring them back. Pure.
//!
//! ```text
//! DeletedTopic ──BeginUndeletion──▶ Undeletion, pending ──EndUndeletion──▶ Undeletion, until the next deletion
//! ```
//! An [`Undeletion`] tells each replica which deletion its store has to undo, however late it hears of it.

use proto::Offset;
use proto::body::{MessageRequestMode, TopicConfig};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Beyond so many deletions the oldest is forgotten. Each slave gets them all with the topics.
const MOST: usize = 1_000;

/// A topic as it was when it was deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DeletedTopic {
    pub config: TopicConfig,
    pub modes: Vec<MessageRequestMode>,
    /// Group → queue → offset.
    pub offsets: BTreeMap<String, BTreeMap<i32, i64>>,
    /// The end of each queue that had messages.
    pub ends: BTreeMap<i32, i64>,
    /// The retry topics that were deleted with it.
    pub retry_topics: Vec<String>,
    /// Records below this place of the log belong to an earlier topic of the same name.
    pub from: Offset,
    /// Where the log had the first message that some group had not read, or else ended.
    pub first_unread: Offset,
    /// Until when the log is kept from there on: wall clock in ms.
    pub kept_until: i64,
}

/// The deletions of a topic between two places of the log do not count.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Undeletion {
    pub from: Offset,
    pub to: Offset,
    /// Until its settings and offsets are back. Nobody reads the topic meanwhile.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pending: Option<Arc<DeletedTopic>>,
}

impl Undeletion {
    /// Whether this undoes the deletion of the records below `below`.
    pub fn undoes(&self, below: Offset) -> bool {
        self.from < below && below <= self.to
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DeletedTopics {
    /// Oldest first. A name may have been deleted several times.
    pub kept: Vec<Arc<DeletedTopic>>,
    pub undeleted: BTreeMap<String, Undeletion>,
}

impl DeletedTopics {
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty() && self.undeleted.is_empty()
    }

    /// The deletions of a name that can be undone, the last one first.
    pub fn of(&self, name: &str) -> impl Iterator<Item = &Arc<DeletedTopic>> {
        self.kept.iter().rev().filter(move |it| it.config.topic_name == name)
    }

    /// All that may still be brought back.
    pub fn all(&self) -> impl Iterator<Item = &Arc<DeletedTopic>> {
        self.kept.iter().chain(self.undeleted.values().flat_map(|it| &it.pending))
    }

    pub(super) fn keep(&mut self, topic: Arc<DeletedTopic>) {
        self.interrupt(&topic.config.topic_name);
        self.kept.push(topic);
        self.kept.drain(..self.kept.len().saturating_sub(MOST));
    }

    /// The topic is deleted again.
    pub(super) fn interrupt(&mut self, name: &str) {
        self.kept.extend(self.undeleted.remove(name).and_then(|it| it.pending));
    }

    /// Begins to undo the last deletion of a name, unless one is being undone. The log ends at `to`.
    pub(super) fn begin(&mut self, name: String, to: Offset) {
        let is_pending = self.undeleted.get(&name).is_some_and(|it| it.pending.is_some());
        if let Some(at) = self.kept.iter().rposition(|it| it.config.topic_name == name).filter(|_| !is_pending) {
            let topic = self.kept.remove(at);
            self.undeleted.insert(name, Undeletion { from: topic.from, to, pending: Some(topic) });
        }
    }

    pub(super) fn end(&mut self, name: &str) -> Option<Arc<DeletedTopic>> {
        self.undeleted.get_mut(name)?.pending.take()
    }

    /// Forgets the topics whose time is over and whose unread messages have begun to leave the log.
    pub(super) fn expire(&mut self, now_ms: i64, log_min: Offset) {
        self.kept.retain(|it| !it.has_expired(now_ms, log_min));
    }
}

impl DeletedTopic {
    pub fn has_expired(&self, now_ms: i64, log_min: Offset) -> bool {
        self.kept_until < now_ms && self.first_unread < log_min
    }
}
