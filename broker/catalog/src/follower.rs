//! What a slave does with its master's answers, and in which order (S13). Pure.
//!
//! A poll acknowledges the version that it names, so it follows everything that a successor would need:
//!
//! ```text
//! answer ─▶ wait a moment for the log ─▶ delete topics ─▶ apply ─▶ save ─▶ delete the other topics ─▶ poll
//! ```
//! Updates and deletions each name a position in the log, and wait until the log is there. Settings need no log,
//! because a new replica has none, and sends to new queues wait for them.
//!
//! The caller carries out the outputs of a step in their order. If one fails, it begins again with a new follower.

mod pending;

pub use pending::PendingUpdates;

use crate::progress::update::Update;
use crate::sync::{QueueOffsets, SyncBody, SyncVersion};
use proto::{Millis, Offset};
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;

/// How long an answer waits for the log that its updates need. After that only the updates wait.
const UPDATES_TIMEOUT_MS: Millis = 100;
/// How long settings wait for the deletions before them. A slave whose log is further behind is in no SyncStateSet.
const SETTINGS_TIMEOUT_MS: Millis = 3_000;
/// How long the next poll waits for deletions. After that it acknowledges nothing, and gets newer tables.
const DELETIONS_TIMEOUT_MS: Millis = 30_000;

/// This replica's commit log.
#[derive(Clone, Copy, Debug, Default)]
pub struct Log {
    pub begin: Offset,
    pub end: Offset,
    /// Until the log has the master's epoch, its end may be bytes of an older master, which are yet to be cut (S9).
    pub has_masters_epoch: bool,
}

#[derive(Debug)]
pub enum Input {
    /// The answer to the last poll, from the master that this replica follows.
    Answer(SyncVersion, Box<SyncBody>),
    /// The wait for the log has ended.
    Woken,
}

#[derive(Debug)]
pub enum Output {
    /// Delete each topic's messages below its offset in the log.
    DeleteTopics(BTreeMap<String, Offset>),
    /// Store and apply both, so that no promotion comes between them.
    Apply {
        settings: Option<Box<SyncBody>>,
        updates: Vec<Arc<Update>>,
    },
    /// Let all queues go on at the master's numbers.
    RaiseQueueEnds(QueueOffsets),
    /// The same for topics that were deleted and created again.
    KeepQueueEnds(QueueOffsets),
    /// Bring the progress to the disk. A successor that lacks a group would let it begin at the queues' ends.
    SaveProgress,
    KeepQueueBegins(QueueOffsets),
}

/// What to do after the outputs of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Ask for what is newer than `has`. The master must not hold the poll while updates wait here for the log.
    Poll { has: SyncVersion, applied: u64, may_be_held: bool },
    /// Wait until the log grows to `end`, or without one until it has the master's epoch.
    AwaitLog { end: Option<Offset>, until: Millis },
}

/// What this replica has from one mastership.
#[derive(Debug, Default)]
pub struct Follower {
    /// `None` asks for everything.
    has: Option<SyncVersion>,
    answer: Option<Received>,
    pending: PendingUpdates,
    /// The queue ends that the master has sent cover its log up to here. A log that begins later needs newer ones.
    covered_to: Offset,
    /// Deleted topics, each with the end of the master's log at its deletion.
    deletions: BTreeMap<String, Offset>,
    /// The deletions up to here are carried out.
    deleted_to: Offset,
}

/// An answer that is not acknowledged yet.
#[derive(Debug)]
struct Received {
    version: SyncVersion,
    at: Millis,
    /// `None` once it is applied.
    body: Option<Box<SyncBody>>,
    queue_begins: QueueOffsets,
}

impl Follower {
    pub fn step(&mut self, now: Millis, log: Log, input: Input, out: &mut Vec<Output>) -> Next {
        if let Input::Answer(version, body) = input {
            self.receive(now, version, body);
        }
        let next_deletion = self.delete_reached(log, out);
        let Some(mut answer) = self.answer.take() else { return self.poll(log) };
        let wait_for = |end: Option<Offset>, timeout: Millis| {
            let until = answer.at + timeout;
            end.filter(|_| now < until).map(|end| Next::AwaitLog { end: (end > log.end).then_some(end), until })
        };
        // The old settings mark the topics that are being deleted, and the new ones do not. A successor with the new
        // ones would not know that it has to finish these deletions.
        let before_applying = wait_for(next_deletion, SETTINGS_TIMEOUT_MS)
            .or(wait_for(self.pending.needs().filter(|needs| *needs > log.shared_end()), UPDATES_TIMEOUT_MS));
        let wait = before_applying.or(wait_for(next_deletion, DELETIONS_TIMEOUT_MS));
        if let Some(body) = answer.body.take_if(|_| before_applying.is_none()) {
            self.apply(log, body, out);
        }
        if let Some(wait) = wait {
            self.answer = Some(answer);
            return wait;
        }
        self.has = next_deletion.is_none().then_some(answer.version);
        if self.has.is_some() && !answer.queue_begins.is_empty() {
            out.push(Output::KeepQueueBegins(answer.queue_begins));
        }
        self.poll(log)
    }

    fn receive(&mut self, now: Millis, version: SyncVersion, mut body: Box<SyncBody>) {
        let is_idle = self.has == Some(version);
        // A cut of the log may have undone a deletion, so all are checked now and then.
        if is_idle || body.has_settings() {
            self.deleted_to = 0;
        }
        // A topic that the settings lack proves no deletion: the master may have lost it, or has yet to delete it.
        for (topic, below) in take(&mut body.deleted_topics) {
            let known = self.deletions.entry(topic).or_default();
            *known = below.max(*known);
        }
        if !is_idle {
            self.pending.push(version.offsets, body.updates.take().unwrap_or_default());
        }
        let queue_begins = take(&mut body.queue_begins);
        self.answer = Some(Received { version, at: now, body: Some(body), queue_begins });
    }

    /// Returns the position of the next deletion that the log has yet to reach.
    fn delete_reached(&mut self, log: Log, out: &mut Vec<Output>) -> Option<Offset> {
        // Nothing of the others is left in the log.
        self.deletions.retain(|_, below| *below > log.begin);
        let reached = self.deletions.iter().filter(|(_, below)| (self.deleted_to + 1..=log.end).contains(below));
        let reached: BTreeMap<String, Offset> = reached.map(|(topic, below)| (topic.clone(), *below)).collect();
        if !reached.is_empty() {
            out.push(Output::DeleteTopics(reached));
        }
        self.deleted_to = log.shared_end();
        self.deletions.values().copied().filter(|below| *below > log.end).min()
    }

    fn apply(&mut self, log: Log, mut body: Box<SyncBody>, out: &mut Vec<Output>) {
        let is_first = self.has.is_none();
        let queue_ends = take(&mut body.queue_ends);
        let masters_end = body.log_end;
        let updates = self.pending.take_reached(log.shared_end());
        let must_save = is_first || updates.iter().any(|update| update.must_be_saved());
        // Also without anything to apply, because this fails once the master is replaced.
        out.push(Output::Apply { settings: Some(body).filter(|body| body.has_settings()), updates });
        if is_first {
            out.push(Output::RaiseQueueEnds(queue_ends));
            // A log that begins after the master's end is yet to be cut. It must not ask again and again.
            self.covered_to = masters_end.unwrap_or(log.end).max(log.begin);
        } else if !queue_ends.is_empty() {
            out.push(Output::KeepQueueEnds(queue_ends));
        }
        if must_save {
            out.push(Output::SaveProgress);
        }
    }

    fn poll(&mut self, log: Log) -> Next {
        self.has.take_if(|_| log.begin > self.covered_to);
        // A snapshot replaces the updates that have piled up.
        if let Some(has) = self.has.as_mut().filter(|_| self.pending.is_full()) {
            has.offsets = 0;
        }
        let has = self.has.unwrap_or(SyncVersion::NOTHING);
        Next::Poll { has, applied: self.pending.applied(), may_be_held: self.pending.needs().is_none() }
    }
}

impl Next {
    /// How a new follower begins.
    pub const FIRST: Next = Next::Poll { has: SyncVersion::NOTHING, applied: 0, may_be_held: true };
}

impl Log {
    /// How far this log is known to equal the master's.
    fn shared_end(self) -> Offset {
        if self.has_masters_epoch { self.end } else { 0 }
    }
}

#[cfg(test)]
mod tests;
