//! `topicLimits`: what the log no longer tells about topics. The file has the lowest queue offset for the next message
//! of each queue. For each deleted topic it has the log offset below which the topic's records do not count.
//!
//! Retention deletes the beginning of the log, and a new replica never had it. Without this file a queue whose records
//! are gone would begin with 0 again, below what its consumers have read.

use crate::disk::{At, Disk};
use crate::sync::{ArcSwap, Mutex};
use crate::{QueueEnd, StoreError};
use proto::Offset;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// RocketMQ ignores this file, as all unknown files in the store's folder.
const FILE: &str = "topicLimits";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct TopicLimits {
    /// The lowest queue offset for new messages, by topic and queue id.
    queue_ends: BTreeMap<String, BTreeMap<i32, i64>>,
    /// The queue offset with which a queue has continued since its topic was deleted, by topic and queue id.
    queue_begins: BTreeMap<String, BTreeMap<i32, i64>>,
    /// The queue offset with which a queue has gone on although it had reached more on a replica that is lost, by topic
    /// and queue id.
    queue_resumed: BTreeMap<String, BTreeMap<i32, i64>>,
    /// The log's end at the deletion of a topic, by topic.
    deleted_below: BTreeMap<String, Offset>,
}

impl TopicLimits {
    pub fn queue_end(&self, topic: &str, queue_id: i32) -> i64 {
        self.queue_ends.get(topic).and_then(|queues| queues.get(&queue_id)).copied().unwrap_or(0)
    }

    pub fn queue_ends(&self) -> impl Iterator<Item = (&str, i32, i64)> {
        self.queue_ends.iter().flat_map(|(topic, queues)| queues.iter().map(|(id, end)| (topic.as_str(), *id, *end)))
    }

    /// The queue offset that a queue had reached when its topic was deleted, and with which it begins anew. 0 if the
    /// topic was never deleted. A RocketMQ master begins the queue with 0 in any case.
    pub fn queue_begin(&self, topic: &str, queue_id: i32) -> i64 {
        self.queue_begins.get(topic).and_then(|queues| queues.get(&queue_id)).copied().unwrap_or(0)
    }

    /// Whether a queue that goes on with `next` has begun with 0 again, and has not passed its earlier end.
    pub fn is_renumbered(&self, topic: &str, queue_id: i32, next: i64) -> bool {
        next > 0 && next <= self.queue_begin(topic, queue_id)
    }

    pub fn queue_begins(&self) -> impl Iterator<Item = QueueEnd> {
        self.queue_begins.iter().flat_map(|(topic, queues)| {
            queues.iter().map(|(id, begin)| QueueEnd { topic: topic.clone(), queue_id: *id, end: *begin })
        })
    }

    /// Notes that a queue has begun anew where its earlier messages had ended.
    pub fn raise_begin(&mut self, earlier: &QueueEnd) {
        let begin = self.queue_begins.entry(earlier.topic.clone()).or_default().entry(earlier.queue_id).or_default();
        *begin = earlier.end.max(*begin);
    }

    /// The queue offset with which a queue has gone on without the messages of a lost replica, if it has.
    pub fn queue_resumed(&self, topic: &str, queue_id: i32) -> Option<i64> {
        self.queue_resumed.get(topic)?.get(&queue_id).copied()
    }

    /// Where the log ended when the topic was deleted; 0 if it never was.
    pub fn deleted_below(&self, topic: &str) -> Offset {
        if self.deleted_below.is_empty() { 0 } else { self.deleted_below.get(topic).copied().unwrap_or(0) }
    }

    pub fn deleted(&self) -> impl Iterator<Item = (String, Offset)> {
        self.deleted_below.iter().map(|(topic, below)| (topic.clone(), *below))
    }

    pub fn raise(&mut self, ends: &[QueueEnd]) {
        for it in ends {
            if it.end > self.queue_end(&it.topic, it.queue_id) {
                self.queue_ends.entry(it.topic.clone()).or_default().insert(it.queue_id, it.end);
            }
        }
    }

    /// Notes the ends of queues that become empty. A queue that has begun again with lower numbers goes on with these.
    /// Its old end would otherwise move consumers beyond its next messages.
    pub fn note_emptied(&mut self, ends: &[QueueEnd]) {
        for it in ends.iter().filter(|it| it.end > 0) {
            if it.end < self.queue_begin(&it.topic, it.queue_id) {
                self.queue_ends.entry(it.topic.clone()).or_default().insert(it.queue_id, it.end);
            }
        }
        self.raise(ends);
    }

    /// Notes the deletion of a topic. No new message gets an old queue offset, because consumers that continue with a
    /// new topic of that name know only the old ones.
    pub fn delete_topic(&mut self, topic: &str, below: Offset, ends: &[QueueEnd]) {
        self.begin_topic_anew(topic, ends);
        let known = self.deleted_below.entry(topic.to_owned()).or_default();
        *known = below.max(*known);
    }

    /// Notes that a topic's records count from `from` on again. `begins` has the first of them in each queue.
    pub fn undelete_topic(&mut self, topic: &str, from: Offset, begins: &BTreeMap<i32, i64>) {
        match from {
            0 => self.deleted_below.remove(topic),
            _ => self.deleted_below.insert(topic.to_owned(), from),
        };
        if let Some(known) = self.queue_begins.get_mut(topic) {
            known.extend(begins);
        }
    }

    /// Notes that the queues of a topic are removed, and go on with these ends.
    pub fn begin_topic_anew(&mut self, topic: &str, ends: &[QueueEnd]) {
        self.note_emptied(ends);
        if let Some(ends) = self.queue_ends.get(topic) {
            self.queue_begins.insert(topic.to_owned(), ends.clone());
        }
    }

    /// Notes that a master has begun a queue with 0 again, after the queue had reached `end`.
    pub fn restart_at_zero(&mut self, topic: &str, queue_id: i32, end: i64) {
        self.queue_begins.entry(topic.to_owned()).or_default().insert(queue_id, end);
    }

    /// Notes that a queue goes on with `next`, although it had reached `end` on a replica that is lost.
    pub fn resume(&mut self, topic: &str, queue_id: i32, next: i64, end: i64) {
        self.restart_at_zero(topic, queue_id, end);
        self.queue_resumed.entry(topic.to_owned()).or_default().insert(queue_id, next);
    }

    /// Topics that are not used, and have no deleted records in the log any more.
    pub fn unused(&self, is_used: impl Fn(&str) -> bool) -> BTreeSet<String> {
        let topics = self.queue_ends.keys().chain(self.queue_begins.keys());
        topics.filter(|it| !self.deleted_below.contains_key(*it) && !is_used(it)).cloned().collect()
    }

    pub fn forget(&mut self, topics: &BTreeSet<String>) {
        self.queue_ends.retain(|it, _| !topics.contains(it));
        self.queue_begins.retain(|it, _| !topics.contains(it));
        self.queue_resumed.retain(|it, _| !topics.contains(it));
    }

    /// Adapts the deletions to a log that is cut at `end`: records that it gets from then on are new.
    pub fn cut(&mut self, end: Offset) {
        self.deleted_below.values_mut().for_each(|below| *below = end.min(*below));
    }

    /// Removes the deletions whose records have left the log, which begins at `log_min`.
    pub fn expire(&mut self, log_min: Offset) {
        self.deleted_below.retain(|_, below| *below > log_min);
    }
}

/// The current limits, and their file.
pub(crate) struct TopicLimitsFile {
    path: PathBuf,
    disk: Disk,
    current: ArcSwap<TopicLimits>,
    /// Held by a change. No other lock is taken meanwhile.
    changing: Mutex<()>,
}

impl TopicLimitsFile {
    pub fn open(root: &Path, disk: Disk) -> Result<TopicLimitsFile, StoreError> {
        let path = root.join(FILE);
        let limits: TopicLimits = match std::fs::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => TopicLimits::default(),
            bytes => serde_json::from_slice(&bytes.at(&path, "read")?).map_err(|error| {
                StoreError::Unusable(format!(
                    "{}: {error}; it tells where the numbers of queues go on whose messages are deleted. Follow \
                     `Choose the log that stays` in docs/RECOVERY.md",
                    path.display()
                ))
            })?,
        };
        Ok(TopicLimitsFile { path, disk, current: ArcSwap::from_pointee(limits), changing: Mutex::default() })
    }

    pub fn get(&self) -> arc_swap::Guard<Arc<TopicLimits>> {
        self.current.load()
    }

    /// Changes the limits. The change is durable when this returns. After an error nothing has changed.
    pub fn change(&self, change: impl FnOnce(&mut TopicLimits)) -> Result<(), StoreError> {
        let _changing = self.changing.lock();
        let current = self.current.load_full();
        let mut next = TopicLimits::clone(&current);
        change(&mut next);
        if next != *current {
            let bytes = serde_json::to_vec(&next).map_err(std::io::Error::from).at(&self.path, "encode")?;
            self.disk.replace(&self.path, &bytes).at(&self.path, "write")?;
            self.current.store(Arc::new(next));
        }
        Ok(())
    }
}
