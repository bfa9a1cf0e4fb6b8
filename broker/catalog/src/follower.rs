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
//! The caller carries out the outputs of a step in their order. After a failure it begins with a new follower.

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
    /// Store and apply settings and updates together, so that no promotion comes between them.
    Apply { settings: Option<Box<SyncBody>>, updates: Vec<Arc<Update>> },
    /// Let all queues go on at the master's numbers.
    RaiseQueueEnds(QueueOffsets),
    /// Let the queues of topics that were deleted and created again go on at the master's numbers.
    KeepQueueEnds(QueueOffsets),
    /// Bring the progress to the disk. A successor that lacks a group would let it begin at the queues' ends.
    SaveProgress,
    /// Note where queues have begun anew. A group without an offset begins there.
    KeepQueueBegins(QueueOffsets),
}

/// What to do after the outputs of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Ask for what is newer than `has`. The master must not hold the poll while updates wait here for the log.
    Poll { has: SyncVersion, applied: u64, may_be_held: bool },
    /// Wait until the log grows to `end`. Without an `end`, wait until the log has the master's epoch.
    AwaitLog { end: Option<Offset>, until: Millis },
}

/// What this replica has from one mastership.
#[derive(Debug, Default)]
pub struct Follower {
    acknowledged: Acknowledged,
    phase: Phase,
    pending: PendingUpdates,
    /// The queue ends that the master has sent fit a log that begins here or before. Another log needs newer ends.
    queue_ends_valid_to: Offset,
    /// Deleted topics, each with the end of the master's log at its deletion.
    deletions: BTreeMap<String, Offset>,
    /// The deletions up to here are carried out.
    deleted_to: Offset,
}

/// What the next poll names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Acknowledged {
    /// The poll asks for everything, and its answer counts as the first.
    #[default]
    Nothing,
    Version(SyncVersion),
}

/// How far the master's last answer is dealt with.
#[derive(Debug, Default)]
enum Phase {
    /// The last answer is done, and the next poll is due or under way.
    #[default]
    Polling,
    /// The body waits for the log.
    Received(Answer, Box<SyncBody>),
    /// The body is applied. The acknowledgement waits for deletions that the log has yet to reach.
    Applied(Answer),
}

/// An answer that is not acknowledged yet.
#[derive(Debug)]
struct Answer {
    version: SyncVersion,
    received_at: Millis,
    queue_begins: QueueOffsets,
}

impl Answer {
    /// The wait until the log has the master's bytes up to `end`. `None` once `timeout` has passed since the answer.
    fn await_log(&self, now: Millis, log: Log, end: Offset, timeout: Millis) -> Option<Next> {
        let until = self.received_at + timeout;
        (now < until).then_some(Next::AwaitLog { end: (end > log.end).then_some(end), until })
    }
}

impl Follower {
    pub fn step(&mut self, now: Millis, log: Log, input: Input, out: &mut Vec<Output>) -> Next {
        if let Input::Answer(version, body) = input {
            self.receive(now, version, body);
        }
        let next_deletion = self.delete_reached(log, out);
        let answer = match take(&mut self.phase) {
            Phase::Polling => return self.poll(log),
            Phase::Received(answer, body) => {
                if let Some(wait) = self.wait_before_applying(now, log, &answer, next_deletion) {
                    self.phase = Phase::Received(answer, body);
                    return wait;
                }
                self.apply(log, body, out);
                answer
            }
            Phase::Applied(answer) => answer,
        };
        match next_deletion {
            Some(deletion) => {
                if let Some(wait) = answer.await_log(now, log, deletion, DELETIONS_TIMEOUT_MS) {
                    self.phase = Phase::Applied(answer);
                    return wait;
                }
                self.acknowledged = Acknowledged::Nothing;
            }
            None => self.acknowledge(log, answer, out),
        }
        self.poll(log)
    }

    fn wait_before_applying(&self, now: Millis, log: Log, answer: &Answer, deletion: Option<Offset>) -> Option<Next> {
        // The old settings mark the topics that are being deleted, and the new settings do not. A successor with the
        // new settings would not know that it has to finish these deletions.
        let for_deletion = deletion.and_then(|end| answer.await_log(now, log, end, SETTINGS_TIMEOUT_MS));
        let missing_end = self.pending.needs().filter(|needs| *needs > log.shared_end());
        for_deletion.or(missing_end.and_then(|end| answer.await_log(now, log, end, UPDATES_TIMEOUT_MS)))
    }

    fn acknowledge(&mut self, log: Log, answer: Answer, out: &mut Vec<Output>) {
        let has_reached_deletions = self.deletions.values().all(|below| *below <= log.end);
        assert!(has_reached_deletions, "S13: {:?} is acknowledged before its deletions", answer.version);
        self.acknowledged = Acknowledged::Version(answer.version);
        if !answer.queue_begins.is_empty() {
            out.push(Output::KeepQueueBegins(answer.queue_begins));
        }
    }

    fn receive(&mut self, now: Millis, version: SyncVersion, mut body: Box<SyncBody>) {
        assert!(matches!(self.phase, Phase::Polling), "{version:?} answers no poll");
        let is_idle = self.acknowledged == Acknowledged::Version(version);
        // A cut of the log may have undone a deletion, so all deletions are checked now and then.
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
        self.phase = Phase::Received(Answer { version, received_at: now, queue_begins }, body);
    }

    /// Returns the position of the next deletion that the log has yet to reach.
    fn delete_reached(&mut self, log: Log, out: &mut Vec<Output>) -> Option<Offset> {
        // A deletion below the beginning of the log has nothing left to delete.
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
        let is_first = self.acknowledged == Acknowledged::Nothing;
        let queue_ends = take(&mut body.queue_ends);
        let masters_end = body.log_end;
        let updates = self.pending.take_reached(log.shared_end());
        let must_save = is_first || updates.iter().any(|update| update.must_be_saved());
        // The output comes also without anything to apply, because it fails once the master is replaced.
        out.push(Output::Apply { settings: Some(body).filter(|body| body.has_settings()), updates });
        if is_first {
            out.push(Output::RaiseQueueEnds(queue_ends));
            // A log that begins after the master's end is yet to be cut, and must not cause poll after poll.
            self.queue_ends_valid_to = masters_end.unwrap_or(log.end).max(log.begin);
        } else if !queue_ends.is_empty() {
            out.push(Output::KeepQueueEnds(queue_ends));
        }
        if must_save {
            out.push(Output::SaveProgress);
        }
    }

    fn poll(&mut self, log: Log) -> Next {
        if log.begin > self.queue_ends_valid_to {
            // The queue ends are too old for this log, and only a first answer has all of them.
            self.acknowledged = Acknowledged::Nothing;
        }
        let has = match &mut self.acknowledged {
            Acknowledged::Nothing => SyncVersion::NOTHING,
            Acknowledged::Version(version) => {
                if self.pending.is_full() {
                    // Update 0 asks for a snapshot, which replaces the updates that have piled up.
                    version.offsets = 0;
                }
                *version
            }
        };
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
