//! Carries out registrations, elections and switchovers step by step. Begin with [`Leader::elect`].
//!
//! ```text
//! decoded request ──▶ Leader ──▶ LeaderEnvironment: Raft, the monitor, requests to a master, time
//! ```
//! A process (`leader/process.rs`) and the simulation (`tests/sim/controller/leader.rs`) run the same steps. Only their
//! [`LeaderEnvironment`] differs. Reads and proposals fail with [`RaftError::NotLeader`] unless this controller leads.

mod declaration;
mod election;
pub mod planned_change;
pub(crate) mod process;
mod registration;
mod switchover;
mod version;

pub use election::ElectError;
pub use registration::Registration;
pub use switchover::Switched;
pub use version::Participant;

use crate::liveness::Input;
use crate::monitor::{AlterRequest, Monitor, ReportOutcome};
use crate::raft::{Leadership, RaftError};
use crate::replicas::{BrokerSet, Clean, CleanLiving, Outcome, RaftCommand, Replicas, SetSummary};
use node::clock::wall_ms;
use proto::{BrokerId, Millis, Offset};
use std::collections::BTreeSet;
use tokio::sync::oneshot;
use tracing::warn;

/// Pause between two attempts to learn whether an earlier proposal is decided.
const DECISION_RETRY_MS: Millis = 500;

/// What a [`Leader`] needs from its process.
pub trait LeaderEnvironment: Clone + Send + Sync + 'static {
    /// Which controller leads, as far as this one knows.
    fn leadership(&self) -> Leadership;

    /// The members of the group, this controller included.
    fn controllers(&self) -> Vec<Participant>;

    /// Asks a question about the replicated state. The answer is linearizable.
    fn read<T: Send + 'static>(
        &self,
        question: impl FnOnce(&Replicas) -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, RaftError>> + Send;

    /// Waits until a command is applied. After [`RaftError::Timeout`] it may still be.
    fn propose(&self, change: RaftCommand) -> impl Future<Output = Result<Outcome, RaftError>> + Send;

    /// Asks the monitor a question. It has taken all earlier inputs by then.
    fn query<T: Send + 'static>(
        &self,
        question: impl FnOnce(Millis, &Monitor) -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, RaftError>> + Send;

    /// Hands an input to the monitor.
    fn tell(&self, input: Input) -> impl Future<Output = ()> + Send;

    /// Makes the set's master hold its appends, and returns the end of its log once `target` has all of it. Fails if
    /// the master cannot drain, or does not answer within [`planned_change::HOLD_ANSWER_MS`].
    fn hold_writes(&self, set: &BrokerSet, target: BrokerId) -> impl Future<Output = Result<Offset, String>> + Send;

    /// Tells the set's master that it takes writes again.
    fn release_writes(&self, set: &BrokerSet) -> impl Future<Output = ()> + Send;

    /// Ends when a declaration has changed since this call, or after `longest`. It may end earlier.
    fn next_declaration(&self, longest: Millis) -> impl Future<Output = ()> + Send;

    fn sleep(&self, time: Millis) -> impl Future<Output = ()> + Send;

    /// Runs a task until it ends, or until the process does.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);
}

/// Serves the requests that only the leader answers.
#[derive(Clone)]
pub struct Leader<E> {
    env: E,
}

impl<E: LeaderEnvironment> Leader<E> {
    pub fn new(env: E) -> Leader<E> {
        Leader { env }
    }

    /// The term in which this controller leads.
    pub fn term(&self) -> Result<u64, RaftError> {
        let now = self.env.leadership();
        if now.leading { Ok(now.term) } else { Err(RaftError::NotLeader) }
    }

    /// Proposes a command that needs nothing from the monitor.
    pub async fn propose(&self, change: RaftCommand) -> Result<Outcome, RaftError> {
        self.term()?;
        self.env.propose(change).await
    }

    /// A set's master and SyncStateSet. `None` if the set is not registered.
    pub async fn summary(&self, broker_set: String) -> Result<Option<SetSummary>, RaftError> {
        self.term()?;
        self.env.read(move |it| it.get(&broker_set).map(SetSummary::from)).await
    }

    /// All that the controllers keep of a set. `None` if it is not registered.
    pub async fn set(&self, broker_set: String) -> Result<Option<BrokerSet>, RaftError> {
        self.term()?;
        self.env.read(move |it| it.get(&broker_set).cloned()).await
    }

    /// Changes a SyncStateSet as its master asks (S3).
    pub async fn alter(&self, asked: AlterRequest) -> Result<Outcome, RaftError> {
        let change = self.env.query(move |now, it| it.alteration(now, asked)).await?;
        self.propose(change).await
    }

    /// Forgets these replicas of a set, or without `ids` the whole set.
    pub async fn clean(
        &self,
        broker_set: String,
        ids: Option<BTreeSet<BrokerId>>,
        living: CleanLiving,
    ) -> Result<Outcome, RaftError> {
        let alive = self.heard(&broker_set).await?;
        self.propose(RaftCommand::Clean(Clean { broker_set, ids, living, alive, at_ms: wall_ms() })).await
    }

    /// The replicas of a set whose heartbeats arrive.
    pub async fn heard(&self, broker_set: &str) -> Result<BTreeSet<BrokerId>, RaftError> {
        let broker_set = broker_set.to_owned();
        self.env.query(move |now, it| it.liveness.heard(now, &broker_set)).await
    }

    /// Proposes a change that the monitor has decided on, in a task of its own.
    pub fn propose_own(&self, change: RaftCommand, report: ReportOutcome) {
        let leader = self.clone();
        self.env.spawn(async move {
            let broker_set = change.broker_set().to_owned();
            let outcome = leader.env.propose(change).await;
            if let Err(why) = &outcome {
                warn!(broker_set, %why, "a change of this controller's own has no outcome");
            }
            if report == ReportOutcome::Yes {
                leader.resume_leases(broker_set, outcome.err());
            }
        });
    }

    /// When this returns, the set's master gets no more leases until [`Leader::resume_leases`] (S5, S10).
    async fn stop_leases(&self, broker_set: &str) -> Result<(), RaftError> {
        self.env.tell(Input::SwitchoverBegan { broker_set: broker_set.to_owned() }).await;
        let overlap = self.env.query(|now, it| it.liveness.leads_alone_from(now).saturating_sub(now)).await?;
        if overlap > 0 {
            self.env.sleep(overlap).await;
        }
        Ok(())
    }

    /// Tells the monitor that a change is decided, as soon as it is. `error` is why it has no outcome.
    ///
    /// A proposal without an answer may still be committed. The log is ordered, so a later entry that is decided
    /// decides that one, too. A controller that has lost its leadership decides nothing any more. The next leader has
    /// applied the whole log before it grants a lease.
    fn resume_leases(&self, broker_set: String, error: Option<RaftError>) {
        let env = self.env.clone();
        self.env.spawn(async move {
            if error == Some(RaftError::Timeout) {
                let barrier = RaftCommand::Barrier { broker_set: broker_set.clone() };
                while let Err(RaftError::Timeout | RaftError::Busy) = env.propose(barrier.clone()).await {
                    env.sleep(DECISION_RETRY_MS).await;
                }
            }
            env.tell(Input::ProposalDecided { broker_set }).await;
        });
    }

    /// Does work that must not stop half way, even if the caller stops waiting for it.
    async fn to_completion<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, RaftError> {
        let (done, result) = oneshot::channel();
        self.env.spawn(async move { drop(done.send(work.await)) });
        result.await.map_err(|_| RaftError::Stopped)
    }
}
