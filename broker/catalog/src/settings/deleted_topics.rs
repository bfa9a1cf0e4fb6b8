//! What is kept of deleted topics, so that an operator can bring them back. Pure.
//!
//! ```text
//! DeletedTopic ──BeginUndeletion──▶ Undeletion, pending ──EndUndeletion──▶ Undeletion, until the next deletion
//! ```
//! An [`Undeletion`] tells each replica which deletion its store has to undo, however late it hears of it.

use proto::Offset;
use proto::body::{MessageRequestMode, TopicConfig};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Beyond so many deletions the oldest one that keeps no message is forgotten, because each slave gets them all with
/// the topics. The retry topics that were deleted with a topic do not count.
const MAX_DELETIONS: usize = 1_000;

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
    /// Where the log had the first message that had to stay, or else ended.
    pub first_unread: Offset,
    /// Until when the log is kept from there on: wall clock in ms.
    pub kept_until: i64,
    /// Whether it or one of its retry topics had messages that were unread, reserved, or waited for their delivery.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_messages: bool,
    /// Its [`crate::declaration::Deletion::id`] in the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub declared: Option<u64>,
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

    /// The deletion that an operator's command undoes. Once one is undone, only `earlier` reaches the one before.
    pub fn to_undo(&self, name: &str, earlier: bool) -> Option<&Arc<DeletedTopic>> {
        self.of(name).next().filter(|_| earlier || !self.undeleted.contains_key(name))
    }

    pub fn is_pending(&self, name: &str) -> bool {
        self.undeleted.get(name).is_some_and(|undeletion| undeletion.pending.is_some())
    }

    pub(super) fn keep(&mut self, topic: Arc<DeletedTopic>, now_ms: i64) {
        self.interrupt(&topic.config.topic_name);
        self.kept.push(topic);
        if self.kept.len() <= MAX_DELETIONS {
            return;
        }
        // A topic and its retry topics have the same time.
        let key = |name: &String, of: &DeletedTopic| (name.clone(), of.kept_until);
        let with_retries = |topic: &DeletedTopic| Vec::from_iter(topic.retry_topics.iter().map(|it| key(it, topic)));
        let retries: BTreeSet<_> = self.kept.iter().flat_map(|topic| with_retries(topic)).collect();
        let topics = Vec::from_iter(self.kept.iter().filter(|it| !retries.contains(&key(&it.config.topic_name, it))));
        let is_dispensable = |topic: &&&Arc<DeletedTopic>| !topic.keeps_messages || topic.kept_until < now_ms;
        let oldest = topics.iter().filter(is_dispensable).take(topics.len().saturating_sub(MAX_DELETIONS));
        let forgotten: BTreeSet<_> =
            oldest.flat_map(|it| with_retries(it).into_iter().chain([key(&it.config.topic_name, it)])).collect();
        self.kept.retain(|topic| !forgotten.contains(&key(&topic.config.topic_name, topic)));
    }

    /// The topic is deleted again.
    pub(super) fn interrupt(&mut self, name: &str) {
        self.kept.extend(self.undeleted.remove(name).and_then(|it| it.pending));
    }

    /// Begins to undo the last deletion of a name, unless one is being undone. The log ends at `to`.
    pub(super) fn begin(&mut self, name: String, to: Offset) {
        let is_pending = self.is_pending(&name);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_deletions_without_messages_are_forgotten_and_retry_topics_do_not_count() {
        let mut all = DeletedTopics::default();
        let mut delete = |name: String, retries: usize, keeps_messages| {
            let retry_topics = Vec::from_iter((0..retries).map(|group| format!("%RETRY%{group}_{name}")));
            let named = |topic_name| DeletedTopic {
                config: TopicConfig { topic_name, ..Default::default() },
                kept_until: 2,
                ..Default::default()
            };
            all.keep(Arc::new(DeletedTopic { retry_topics: retry_topics.clone(), keeps_messages, ..named(name) }), 1);
            retry_topics.into_iter().for_each(|name| all.keep(Arc::new(named(name)), 1));
        };
        delete("unread".into(), 1, true);
        delete("read".into(), 1, false);
        delete("wide".into(), 40, false);
        (2..MAX_DELETIONS).for_each(|number| delete(number.to_string(), 0, false));
        let names = ["unread", "%RETRY%0_unread", "read", "%RETRY%0_read", "wide", "%RETRY%39_wide"];
        assert_eq!(names.map(|name| all.of(name).count()), [1, 1, 0, 0, 1, 1]);
    }
}
