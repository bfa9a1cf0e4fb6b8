//! Records what happened to a broker set: role changes, changes of the SyncStateSet, refusals and operators' orders. A
//! role change lists all candidates, and why each of them lost. The log is replicated. So any later leader can answer
//! "why did the master change at 12:03?".
//!
//! `mqadmin history`, `mqadmin explain` and the console show this log. No decision depends on it, because the
//! number of events and their size are bounded. A refusal that repeats is counted, and not recorded again.

use super::candidate::{CandidateReport, Eligibility};
use super::cause::Cause;
use proto::body::Slowness;
use proto::{BrokerId, Epoch};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// Most events of one set.
const MOST_EVENTS: usize = 1_000;
/// Most bytes of one set's events as JSON, however few sets there are.
const MOST_BYTES: usize = 128 * 1024;
/// Most bytes of all sets' events, so that a snapshot of 10,000 sets stays small.
const ALL_BYTES: usize = 16 * 1024 * 1024;
/// A refusal repeats if it is among this many last events. Several brokers may be refused in turn.
const REPEATS_WITHIN: usize = 8;

/// The events of one set, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventLog {
    /// Shared, because each reader of the set has a copy of it.
    pub events: VecDeque<Arc<Event>>,
    bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    /// The command's index in the Raft log.
    pub index: u64,
    /// When the leader proposed the command, by its wall clock.
    pub at_ms: i64,
    pub what: EventKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum EventKind {
    Role(RoleChange),
    SyncStateSet {
        before: BTreeSet<BrokerId>,
        after: BTreeSet<BrokerId>,
        epoch: i32,
        trigger: SetChangeCause,
    },
    /// An operator keeps mastership away from a replica, or allows it again (S10).
    Drain {
        id: BrokerId,
    },
    Undrain {
        id: BrokerId,
    },
    /// An operator keeps mastership from moving to a replica until `until_ms`, or ends that early.
    Freeze {
        id: BrokerId,
        until_ms: i64,
    },
    Thaw {
        id: BrokerId,
    },
    /// An operator removes a replica for good, or lets it join again.
    Retire {
        id: BrokerId,
    },
    Unretire {
        id: BrokerId,
    },
    /// An operator stops automatic elections until `until_ms`, or allows them again.
    Pause {
        until_ms: i64,
    },
    Resume {},
    Refused {
        #[serde(rename = "asked")]
        operation: Operation,
        by: Option<BrokerId>,
        why: String,
        /// How often this was refused, and when last.
        times: u32,
        last_ms: i64,
        /// The candidates of a refused election.
        #[serde(rename = "considered")]
        candidates: Vec<CandidateReport>,
    },
}

/// One change of master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RoleChange {
    pub from: Option<BrokerId>,
    pub to: Option<BrokerId>,
    pub epoch: Epoch,
    pub sync_state_set: BTreeSet<BrokerId>,
    pub cause: Cause,
    /// Why the new master was allowed to become one.
    #[serde(rename = "standing")]
    pub eligibility: Option<Eligibility>,
    /// When the leader saw the cause, and when it proposed the change, by its wall clock.
    pub detected_ms: i64,
    #[serde(default)]
    pub proposed_ms: i64,
    /// When the change was committed, and when the new master's heartbeat showed its epoch. Both are filled in later.
    pub committed_ms: Option<i64>,
    pub promoted_ms: Option<i64>,
    /// All replicas of the set, the winner among them. Empty if there was no election.
    #[serde(rename = "considered")]
    pub candidates: Vec<CandidateReport>,
}

/// Why the SyncStateSet changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SetChangeCause {
    /// CONTROLLER_ALTER_SYNC_STATE_SET (1001).
    Master {
        id: BrokerId,
    },
    /// The master has made a slow member a spare. Since format 6.
    Slow {
        id: BrokerId,
        /// Filled in later, because the spare takes some seconds to measure it.
        slowness: Option<Slowness>,
    },
    /// The controller removed members that are proven dead (S6).
    ProofOfDeath,
    /// A member restarted, and may have lost acknowledged messages (S7).
    UncleanRestart {
        id: BrokerId,
    },
    /// The new master could not begin its epoch. So the members from before its election count again (S7).
    Withdrawn {
        id: BrokerId,
    },
    /// An operator erased a replica.
    Cleaned,
    Election,
    #[default]
    Other,
}

/// The kind of request that was refused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Operation {
    BrokerId,
    Registration,
    Election,
    SyncStateSet,
    Cleaning,
    Draining,
    Switchover,
    Removal,
    #[default]
    Other,
}

/// When a new master was committed, and when it reported its epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PromotionTimes {
    pub broker_set: String,
    pub epoch: Epoch,
    pub committed_ms: i64,
    pub promoted_ms: i64,
}

/// What a spare has found slow about itself. Since format 6.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportSlowness {
    pub broker_set: String,
    pub id: BrokerId,
    pub slowness: Slowness,
}

impl EventKind {
    pub(super) fn refused(
        operation: Operation,
        by: Option<BrokerId>,
        why: String,
        at_ms: i64,
        candidates: Vec<CandidateReport>,
    ) -> EventKind {
        EventKind::Refused { operation, by, why, times: 1, last_ms: at_ms, candidates }
    }
}

impl RoleChange {
    /// Whether the new master was neither in the SyncStateSet nor eligible. Acknowledged messages may then be lost.
    pub fn is_unclean(&self) -> bool {
        self.eligibility == Some(Eligibility::Unclean)
    }
}

impl EventLog {
    /// The newest epoch whose master may have lacked acknowledged messages. A first master that brings messages along
    /// may have a restored backup.
    pub(super) fn lossy_epoch(&self, began_with_messages: bool) -> Option<Epoch> {
        self.events.iter().rev().find_map(|event| match &event.what {
            EventKind::Role(RoleChange { eligibility: Some(eligibility), epoch, .. }) => match eligibility {
                Eligibility::First => began_with_messages.then_some(*epoch),
                Eligibility::NewestLog | Eligibility::Unclean => Some(*epoch),
                Eligibility::InSync | Eligibility::FormerMember => None,
            },
            _ => None,
        })
    }

    /// The newest events, at most `most`, oldest first.
    pub fn newest(&self, most: usize) -> impl Iterator<Item = &Arc<Event>> {
        self.events.range(self.events.len().saturating_sub(most)..)
    }

    /// The changes of master, oldest first.
    pub fn role_changes(&self) -> impl DoubleEndedIterator<Item = &RoleChange> {
        self.events.iter().filter_map(|it| match &it.what {
            EventKind::Role(change) => Some(change),
            _ => None,
        })
    }

    pub(super) fn of(events: VecDeque<Arc<Event>>) -> EventLog {
        EventLog { bytes: events.iter().map(|event| size(&event.what)).sum(), events }
    }

    pub(super) fn record(&mut self, index: u64, at_ms: i64, what: EventKind) {
        if !self.repeats(at_ms, &what) {
            self.bytes += size(&what);
            self.events.push_back(Arc::new(Event { index, at_ms, what }));
        }
    }

    /// Drops the oldest events if there are too many. `sets` is how many sets share the bytes.
    pub(super) fn trim(&mut self, sets: usize) {
        let most = (ALL_BYTES / sets.max(1)).min(MOST_BYTES);
        // The newest event stays, however large it is.
        while self.events.len() > 1 && (self.events.len() > MOST_EVENTS || self.bytes > most) {
            let gone = self.events.pop_front();
            self.bytes = self.bytes.saturating_sub(gone.map_or(0, |it| size(&it.what)));
        }
    }

    /// Counts a refusal that repeats a recent one. A broker that is refused asks several times a second.
    fn repeats(&mut self, at_ms: i64, new: &EventKind) -> bool {
        let EventKind::Refused { operation, by, why, .. } = new else { return false };
        let is_same = |it: &&mut Arc<Event>| match &it.what {
            EventKind::Refused { operation: o, by: b, why: w, .. } => (o, b, w) == (operation, by, why),
            _ => false,
        };
        let same = self.events.iter_mut().rev().take(REPEATS_WITHIN).find(is_same);
        if let Some(EventKind::Refused { times, last_ms, .. }) = same.map(|it| &mut Arc::make_mut(it).what) {
            (*times, *last_ms) = (times.saturating_add(1), at_ms);
            return true;
        }
        false
    }

    /// Where this replica has last become a spare, unless that event says already what was slow.
    pub(crate) fn unexplained_spare(&self, replica: BrokerId) -> Option<usize> {
        let (position, slowness) = self.events.iter().enumerate().rev().find_map(|(at, event)| match event.what {
            EventKind::SyncStateSet { trigger: SetChangeCause::Slow { id, slowness }, .. } if id == replica => {
                Some((at, slowness))
            }
            _ => None,
        })?;
        slowness.is_none().then_some(position)
    }

    /// False if no event lacks what the report says.
    pub(super) fn explain_spare(&mut self, report: &ReportSlowness) -> bool {
        let event = self.unexplained_spare(report.id).map(|at| &mut Arc::make_mut(&mut self.events[at]).what);
        let Some(EventKind::SyncStateSet { trigger, .. }) = event else { return false };
        *trigger = SetChangeCause::Slow { id: report.id, slowness: Some(report.slowness) };
        true
    }

    /// Fills in the later phases of a role change. False if it is not recorded any more, or has them already.
    pub(super) fn promoted(&mut self, times: &PromotionTimes) -> bool {
        let is_it = |it: &RoleChange| it.to.is_some() && it.epoch == times.epoch && it.promoted_ms.is_none();
        let event = self.events.iter_mut().rev().find(|it| matches!(&it.what, EventKind::Role(it) if is_it(it)));
        let Some(EventKind::Role(change)) = event.map(|it| &mut Arc::make_mut(it).what) else { return false };
        (change.committed_ms, change.promoted_ms) = (Some(times.committed_ms), Some(times.promoted_ms));
        true
    }
}

/// The approximate size of an event as JSON, in bytes. It does not depend on fields that are filled in later, so that
/// adding and dropping an event count the same.
fn size(event: &EventKind) -> usize {
    match event {
        EventKind::Role(it) => 300 + 4 * it.sync_state_set.len() + 110 * it.candidates.len(),
        EventKind::SyncStateSet { before, after, .. } => 120 + 4 * (before.len() + after.len()),
        EventKind::Refused { why, candidates, .. } => 180 + why.len() + 110 * candidates.len(),
        _ => 100,
    }
}
