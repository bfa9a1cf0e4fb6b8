//! The leader's environment in a process: the Raft thread, the monitor's task, and connections to brokers.

use super::planned_change::{HOLD_ANSWER_MS, HOLD_MS, ROUND_TRIP_MS, hold_request};
use super::{LeaderEnvironment, Participant};
use crate::liveness::Input;
use crate::metrics::Metrics;
use crate::monitor::Monitor;
use crate::monitor::task::MonitorHandle;
use crate::raft::{Leadership, Member, Raft, RaftError};
use crate::replicas::{BrokerSet, Outcome, RaftCommand, Replicas};
use node::remoting::Client;
use proto::code::{request, response};
use proto::header::{HoldWritesResponse, ReleaseWritesRequest};
use proto::remoting::Frame;
use proto::{BrokerId, Millis, Offset};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tracing::warn;

#[derive(Clone)]
pub(crate) struct Process {
    pub(crate) raft: Raft,
    pub(crate) monitor: MonitorHandle,
    /// For requests to brokers.
    pub(crate) client: Client,
    pub(crate) metrics: Arc<Metrics>,
    /// Only the leader changes declarations, so its own proposals tell of all changes.
    pub(crate) declared: watch::Sender<()>,
}

impl LeaderEnvironment for Process {
    fn leadership(&self) -> Leadership {
        self.raft.known_leadership()
    }

    fn controllers(&self) -> Vec<Participant> {
        let participant = |(id, member): (u64, Member)| Participant {
            name: format!("controller {} ({})", member.name, member.address),
            release: self.raft.versions.release_of(id).filter(|_| !self.raft.is_silent(id)),
        };
        self.raft.members().members.into_iter().map(participant).collect()
    }

    async fn read<T: Send + 'static>(
        &self,
        question: impl FnOnce(&Replicas) -> T + Send + 'static,
    ) -> Result<T, RaftError> {
        self.raft.read(question).await
    }

    async fn propose(&self, change: RaftCommand) -> Result<Outcome, RaftError> {
        let elects = matches!(change, RaftCommand::Elect(_)).then(|| change.broker_set().to_owned());
        let declares = matches!(change, RaftCommand::Declare(_));
        let outcome = self.raft.propose(change).await?;
        if declares && outcome == Outcome::Changed {
            self.declared.send_replace(());
        }
        if let Some(broker_set) = elects {
            self.metrics.elected(&broker_set, &outcome);
        }
        Ok(outcome)
    }

    async fn query<T: Send + 'static>(
        &self,
        question: impl FnOnce(Millis, &Monitor) -> T + Send + 'static,
    ) -> Result<T, RaftError> {
        self.monitor.query(move |now, it| question(now, &it.monitor)).await.ok_or(RaftError::Stopped)
    }

    async fn tell(&self, input: Input) {
        self.monitor.send_input(input).await;
    }

    async fn hold_writes(&self, set: &BrokerSet, target: BrokerId) -> Result<Offset, String> {
        let address = master_address(set);
        let request = Frame::request(request::BATON_HOLD_WRITES).with_header(&hold_request(set, target));
        let answer = self.client.call(address, request, Duration::from_millis(HOLD_ANSWER_MS)).await;
        let answer = answer.map_err(|e| format!("the master did not answer: {e}"))?;
        if answer.code != response::SUCCESS {
            return Err(format!("the master at {address} did not drain: {}", answer.remark.unwrap_or_default()));
        }
        let drained = answer.header::<HoldWritesResponse>();
        Ok(drained.map_err(|e| format!("the master at {address} answered: {e}"))?.end_offset)
    }

    async fn release_writes(&self, set: &BrokerSet) {
        let header = ReleaseWritesRequest { broker_name: set.name.clone(), master_epoch: set.master_epoch };
        let request = Frame::request(request::BATON_RELEASE_WRITES).with_header(&header);
        if let Err(e) = self.client.call(master_address(set), request, Duration::from_millis(ROUND_TRIP_MS)).await {
            warn!(broker_set = set.name, %e, "the master was not told to go on; it does by itself within {HOLD_MS} ms");
        }
    }

    fn next_declaration(&self, longest: Millis) -> impl Future<Output = ()> + Send {
        let mut declared = self.declared.subscribe();
        async move { _ = tokio::time::timeout(Duration::from_millis(longest), declared.changed()).await }
    }

    async fn sleep(&self, time: Millis) {
        tokio::time::sleep(Duration::from_millis(time)).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(task);
    }
}

fn master_address(set: &BrokerSet) -> &str {
    set.master.and_then(|it| set.replicas.get(&it)).map(|it| it.address.as_str()).unwrap_or_default()
}
