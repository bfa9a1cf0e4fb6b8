//! The election that a broker or an operator asks for.

use super::{Leader, LeaderEnvironment};
use crate::monitor::ElectionRequest;
use crate::raft::RaftError;
use crate::replicas::{BrokerSet, Outcome, RaftCommand};
use node::clock::monotonic_ms;
use proto::Millis;
use tracing::info;

/// Why a requested election has no outcome.
#[derive(Debug, thiserror::Error)]
pub enum ElectError {
    #[error(transparent)]
    Raft(#[from] RaftError),
    /// The election has to wait, for this reason.
    #[error("{0}")]
    NotYet(String),
}

impl<E: LeaderEnvironment> Leader<E> {
    /// Holds an election, which relies on the replicas that are alive now. If a silent master speaks again meanwhile,
    /// it gets no lease while the election may still be committed (S5).
    pub async fn elect(&self, asked: ElectionRequest) -> Result<Outcome, ElectError> {
        let (term, leader) = (self.term()?, self.clone());
        let election = async move {
            leader.stop_leases(&asked.broker_set).await?;
            let outcome = leader.elect_after_lease(&asked, term).await;
            let error = if let Err(ElectError::Raft(it)) = outcome { Some(it) } else { None };
            leader.resume_leases(asked.broker_set, error);
            outcome
        };
        self.to_completion(election).await?
    }

    async fn elect_after_lease(&self, asked: &ElectionRequest, term: u64) -> Result<Outcome, ElectError> {
        let (change, lease_until) = self.election(asked).await?;
        let Some(until) = lease_until.map_err(ElectError::NotYet)? else { return self.propose_in(term, change).await };
        let held = self.wait_for_lease_end(asked, until).await?;
        let (change, _) = self.election(asked).await?;
        let outcome = self.propose_in(term, change).await;
        // An election without an answer may still be committed. The master's own time limit ends its wait.
        let stays = !matches!(outcome, Ok(Outcome::Elected(..)) | Err(ElectError::Raft(RaftError::Timeout)));
        if let Some(set) = held.filter(|_| stays) {
            self.env.release_writes(&set).await;
        }
        outcome
    }

    /// The command for the election, and what [`crate::monitor::Monitor::lease_of_replaced`] says about it.
    async fn election(
        &self,
        asked: &ElectionRequest,
    ) -> Result<(RaftCommand, Result<Option<Millis>, String>), ElectError> {
        let asked = asked.clone();
        let election = self.env.query(move |now, it| {
            let change = it.election(now, asked)?;
            let lease_until = it.lease_of_replaced(now, &change);
            Ok((change, lease_until))
        });
        election.await?.map_err(ElectError::NotYet)
    }

    /// Waits until the master that an operator replaces acknowledges nothing more by itself (S4). Usually it drains and
    /// holds its writes, and its set is returned. Otherwise this waits for the end of its lease.
    async fn wait_for_lease_end(&self, asked: &ElectionRequest, until: Millis) -> Result<Option<BrokerSet>, RaftError> {
        let set = self.set(asked.broker_set.clone()).await?.filter(|it| it.master.is_some());
        if let Some((set, to)) = set.zip(asked.id) {
            match self.env.hold_writes(&set, to).await {
                Ok(_) => return Ok(Some(set)),
                Err(why) => info!(broker_set = set.name, %why, "electMaster waits until the master's lease is over"),
            }
        }
        self.env.sleep(until.saturating_sub(monotonic_ms())).await;
        Ok(None)
    }

    async fn propose_in(&self, term: u64, change: RaftCommand) -> Result<Outcome, ElectError> {
        // Another leader may have granted the old master a lease meanwhile.
        if self.term()? != term {
            return Err(RaftError::NotLeader.into());
        }
        Ok(self.env.propose(change).await?)
    }
}
