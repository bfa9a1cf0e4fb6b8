//! Records refused requests and changes of the SyncStateSet in a set's event log. The functions that change a set
//! record the other events.

use super::broker_set::BrokerSet;
use super::command::RaftCommand;
use super::event_log::{EventKind, Operation, SetChangeCause};
use super::outcome::{Outcome, Refusal};
use proto::BrokerId;
use std::collections::BTreeSet;

/// What the events of a command need from it.
pub(super) struct Request {
    operation: Operation,
    by: Option<BrokerId>,
    /// Why the command changes the SyncStateSet, if it does.
    trigger: SetChangeCause,
    at_ms: i64,
}

impl Request {
    pub(super) fn of(command: &RaftCommand) -> Request {
        let of_master = |id, at_ms| (Operation::SyncStateSet, Some(id), SetChangeCause::Master { id }, at_ms);
        let other = |at_ms| (Operation::Other, None, SetChangeCause::Other, at_ms);
        let (operation, by, trigger, at_ms) = match command {
            RaftCommand::ApplyBrokerId(it) => (Operation::BrokerId, Some(it.id), SetChangeCause::Other, it.at_ms),
            RaftCommand::Register(it) => {
                let trigger = match it.withdrawn {
                    Some(_) => SetChangeCause::Withdrawn { id: it.id },
                    None => SetChangeCause::UncleanRestart { id: it.id },
                };
                (Operation::Registration, Some(it.id), trigger, it.at_ms)
            }
            RaftCommand::Elect(it) => (Operation::Election, it.broker_id, SetChangeCause::Election, it.at_ms),
            RaftCommand::AlterSyncStateSet(it) => match it.spare {
                Some(id) => {
                    (Operation::SyncStateSet, Some(it.master), SetChangeCause::Slow { id, slowness: None }, it.at_ms)
                }
                None => of_master(it.master, it.at_ms),
            },
            RaftCommand::Fence(it) => of_master(it.master, it.at_ms),
            RaftCommand::RemoveDead(it) => (Operation::SyncStateSet, None, SetChangeCause::ProofOfDeath, it.at_ms),
            RaftCommand::Clean(it) => (Operation::Cleaning, None, SetChangeCause::Cleaned, it.at_ms),
            RaftCommand::Drain(it) => (Operation::Draining, Some(it.id), SetChangeCause::Other, it.at_ms),
            RaftCommand::Retire(it) => (Operation::Removal, Some(it.id), SetChangeCause::Cleaned, it.at_ms),
            RaftCommand::Freeze(it) => other(it.at_ms),
            RaftCommand::Pause(it) => other(it.at_ms),
            RaftCommand::ReportEpoch(it) => other(it.at_ms),
            RaftCommand::RecordRefusal(it) => (it.operation, None, SetChangeCause::Other, it.at_ms),
            RaftCommand::Promoted(it) => other(it.promoted_ms),
            RaftCommand::ReportSlowness(_)
            | RaftCommand::Declare(_)
            | RaftCommand::Barrier { .. }
            | RaftCommand::RaiseVersion { .. } => other(0),
        };
        Request { operation, by, trigger, at_ms }
    }
}

impl BrokerSet {
    /// `before` is the SyncStateSet before the command.
    pub(super) fn record_outcome(
        &mut self,
        index: u64,
        request: Request,
        before: BTreeSet<BrokerId>,
        outcome: &Outcome,
    ) {
        let Request { operation, by, trigger, at_ms } = request;
        // An election records its refusal and its SyncStateSet itself.
        if operation == Operation::Election {
            return;
        }
        if let Outcome::Refused(why) = outcome
            && !is_expected(why)
        {
            let refused = EventKind::refused(operation, by, why.to_string(), at_ms, Vec::new());
            self.events.record(index, at_ms, refused);
        }
        if self.sync_state_set != before {
            let (after, epoch) = (self.sync_state_set.clone(), self.sync_state_set_epoch);
            self.events.record(index, at_ms, EventKind::SyncStateSet { before, after, epoch, trigger });
        }
    }
}

/// Whether a refusal is normal, so that no operator has to see it. Two replicas that start together apply for the same
/// id. An operator may remove a replica that is still ending. The controllers may have removed a dead slave from the
/// SyncStateSet before its master asks for that.
fn is_expected(why: &Refusal) -> bool {
    matches!(why, Refusal::IdTaken { .. } | Refusal::RetireLiving { .. } | Refusal::AlterEqual)
}
