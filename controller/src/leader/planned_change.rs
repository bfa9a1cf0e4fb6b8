//! Decides the steps of a planned change of master (S10). `leader/switchover.rs` carries them out.
//!
//! ```text
//! stop the master's leases ──▶ hold_request ──▶ on_held ──▶ Monitor::planned_election ──▶ on_decided ──▶ End
//!                                                  └──────────────────────────────────────────────────▶ End
//! ```
//! If a step before the election fails, the master stays. If this leader dies in between, the master goes on after its
//! own time limit. Until then it acknowledges nothing that the target does not have.

use crate::raft::RaftError;
use crate::replicas::{BrokerSet, Cause, MovedBy, NoSuccessor, Outcome, Refusal, SetSummary, Successor};
use proto::body::Slowness;
use proto::header::HoldWritesRequest;
use proto::{BrokerId, Millis, Offset};

/// How long a target may take to copy what it lacks. Clients' sends wait meanwhile.
const DRAIN_MS: Millis = 1_000;
/// How long the master then waits for the election. A commit takes milliseconds.
pub const HOLD_MS: Millis = 1_000;
/// How long a request to the master and its answer may be under way.
pub const ROUND_TRIP_MS: Millis = 500;
/// How long the controller waits for the answer to [`hold_request`].
pub const HOLD_ANSWER_MS: Millis = DRAIN_MS + ROUND_TRIP_MS;

/// Why mastership moves. The event log shows this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    Operator,
    /// An operator drains the master.
    Drain,
    /// The master is about to stop.
    Stopping,
    /// The target is the preferred replica (`enablePreferredMaster`).
    Preferred,
    /// The master is much slower than the target.
    Slow(Slowness),
}

/// Why a switchover failed. After a [`RaftError`] mastership may have moved all the same.
#[derive(Debug, thiserror::Error)]
pub enum SwitchError {
    #[error(transparent)]
    NoSuccessor(#[from] NoSuccessor),
    #[error(transparent)]
    Raft(#[from] RaftError),
    #[error("nothing was changed: {0}")]
    Refused(Refusal),
    #[error("{0}")]
    Failed(String),
}

/// A planned change that is under way. The leader grants the master no lease meanwhile, because the election does not
/// wait for one to end. The master itself ignores the leases that it was granted before.
pub struct PlannedChange {
    /// The set as it was when the change began.
    pub set: BrokerSet,
    pub plan: Successor,
    pub reason: Reason,
    /// The Raft term in which this leader has stopped the leases.
    pub term: u64,
}

/// How a planned change ends.
#[derive(Debug)]
pub struct End {
    pub result: Result<SetSummary, SwitchError>,
    /// Whether to tell the old master that it takes writes again.
    pub releases_writes: bool,
}

/// The request that makes the master hold its appends until `target` has the whole log, and for [`HOLD_MS`] more.
pub fn hold_request(set: &BrokerSet, target: BrokerId) -> HoldWritesRequest {
    HoldWritesRequest {
        broker_name: set.name.clone(),
        master_epoch: set.master_epoch,
        target_broker_id: target,
        drain_mills: DRAIN_MS as i64,
        hold_mills: HOLD_MS as i64,
    }
}

impl PlannedChange {
    /// Takes the end of the master's log, or why the master has not drained. `term` is the present Raft term. Returns
    /// the cause of the election that follows.
    pub fn on_held(&self, held: Result<Offset, String>, term: u64) -> Result<Cause, Box<End>> {
        let unchanged = |why: &str, releases_writes| {
            Box::new(End { result: Err(SwitchError::Failed(format!("nothing was changed: {why}"))), releases_writes })
        };
        let drained_to = held.map_err(|why| unchanged(&why, false))?;
        if term != self.term {
            // Another leader may have granted leases meanwhile.
            return Err(unchanged("this controller lost its leadership", true));
        }
        Ok(match self.reason {
            Reason::Operator => Cause::Switchover { drained_to, by: MovedBy::Operator },
            Reason::Drain => Cause::Switchover { drained_to, by: MovedBy::Drain },
            Reason::Stopping => Cause::Switchover { drained_to, by: MovedBy::Stop },
            Reason::Preferred => Cause::Preferred { drained_to },
            Reason::Slow(slowness) => Cause::Slow { drained_to, slowness },
        })
    }

    /// Takes what has become of the election.
    pub fn on_decided(&self, decision: Result<Outcome, RaftError>) -> End {
        let why = match decision {
            Ok(Outcome::Elected(summary, _)) => return End { result: Ok(summary), releases_writes: false },
            // An election without an answer may still be committed, so the master must not go on yet. Its own time
            // limit ends the wait.
            Err(error) => return End { result: Err(error.into()), releases_writes: false },
            Ok(Outcome::Refused(why)) => SwitchError::Refused(why),
            Ok(Outcome::Unchanged | Outcome::MasterStillAlive(_)) => SwitchError::Failed(format!(
                "the master of {} has changed meanwhile; look and try again",
                self.set.name
            )),
            Ok(other) => SwitchError::Failed(format!("unexpected outcome {other:?}")),
        };
        End { result: Err(why), releases_writes: true }
    }
}
