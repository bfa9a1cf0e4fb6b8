//! Carries out a [`PlannedChange`]: moves mastership from a live master to another member, after the master has
//! drained (S10).
//!
//! ```text
//! leader ──hold writes──▶ master: appends wait, the target gets the whole log ──▶ its end
//!        ──Elect(Designated, expect this master at this epoch)──▶ Raft ──▶ notifications as after any election
//! ```

use super::planned_change::{PlannedChange, Reason, SwitchError};
use super::{Leader, LeaderEnvironment};
use crate::raft::RaftError;
use crate::replicas::{BrokerSet, Cause, Operation, Outcome, RaftCommand, RecordRefusal, SetSummary, Successor};
use node::clock::{monotonic_ms, wall_ms};
use proto::{BrokerId, Millis, Offset};
use tracing::info;

/// The result of a switchover.
pub struct Switched {
    pub plan: Successor,
    pub summary: SetSummary,
    /// Where the old master's log has ended.
    pub end: Offset,
    pub drained_in_ms: Millis,
    pub elected_in_ms: Millis,
}

impl<E: LeaderEnvironment> Leader<E> {
    /// The member that would take over: `wanted`, or else the best one.
    pub async fn successor(&self, set: &BrokerSet, wanted: Option<BrokerId>) -> Result<Successor, SwitchError> {
        let set = set.clone();
        Ok(self.env.query(move |now, it| it.successor(now, &set, wanted)).await??)
    }

    /// Makes the [`Leader::successor`] master. The set's history records why that has failed.
    pub async fn switch_over(
        &self,
        set: &BrokerSet,
        wanted: Option<BrokerId>,
        reason: Reason,
    ) -> Result<Switched, SwitchError> {
        let mut plan = self.successor(set, wanted).await;
        // A frozen master is better than none, and than one that clients do not find.
        if plan.is_err() && !set.frozen.is_empty() && matches!(reason, Reason::Stopping | Reason::Preferred) {
            plan = self.successor(&BrokerSet { frozen: Default::default(), ..set.clone() }, wanted).await;
        }
        let plan = match plan {
            Ok(plan) => plan,
            Err(why) => {
                self.record_refusal(&set.name, why.to_string()).await;
                return Err(why);
            }
        };
        let (leader, set) = (self.clone(), set.clone());
        self.to_completion(async move { leader.drain_and_elect(set, plan, reason).await }).await?
    }

    async fn drain_and_elect(&self, set: BrokerSet, plan: Successor, reason: Reason) -> Result<Switched, SwitchError> {
        self.stop_leases(&set.name).await?;
        let (begun, term) = (monotonic_ms(), || self.env.leadership().term);
        let change = PlannedChange { set, plan, reason, term: term() };
        let (set, from, to) = (&change.set, change.plan.from, change.plan.to);
        let held = self.env.hold_writes(set, to).await;
        let (end, drained) = (held.clone().unwrap_or_default(), monotonic_ms());
        let ended = match change.on_held(held, term()) {
            Ok(cause) => change.on_decided(self.elect_target(&change, cause).await),
            Err(ended) => *ended,
        };
        let (drained_in_ms, elected_in_ms) = (drained - begun, monotonic_ms() - drained);
        if ended.releases_writes {
            self.env.release_writes(set).await;
        }
        if let Err(SwitchError::Failed(why)) = &ended.result {
            self.record_refusal(&set.name, why.clone()).await;
        }
        let error = if let Err(SwitchError::Raft(it)) = ended.result { Some(it) } else { None };
        self.resume_leases(set.name.clone(), error);
        let summary = ended.result?;
        let (broker_set, epoch) = (&set.name, summary.master_epoch);
        info!(
            broker_set,
            from = from.get(),
            to = to.get(),
            epoch = epoch.get(),
            end,
            ?reason,
            drained_in_ms,
            elected_in_ms,
            "switched over"
        );
        Ok(Switched { plan: change.plan, summary, end, drained_in_ms, elected_in_ms })
    }

    async fn elect_target(&self, change: &PlannedChange, cause: Cause) -> Result<Outcome, RaftError> {
        let (set, plan) = (change.set.clone(), change.plan.clone());
        let elect = self.env.query(move |now, it| it.planned_election(now, &set, &plan, cause)).await?;
        self.env.propose(elect).await
    }

    /// Records why the switchover failed, for operators who ask later.
    async fn record_refusal(&self, broker_set: &str, why: String) {
        let note = RecordRefusal {
            broker_set: broker_set.to_owned(),
            operation: Operation::Switchover,
            why,
            at_ms: wall_ms(),
        };
        if let Err(e) = self.env.propose(RaftCommand::RecordRefusal(note)).await {
            info!(broker_set, %e, "a refused switchover is not in the history");
        }
    }
}
