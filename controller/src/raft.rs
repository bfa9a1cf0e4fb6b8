//! Replicates commands with raft-rs, and applies the committed ones to [`Replicas`]. Begin with [`Raft::propose`].
//!
//! One thread owns the RawNode, the log and the state machine ([`thread`]). All other code sends it messages through a
//! [`Raft`] handle. Each round of work is one synced disk write, so concurrent proposals share an fsync.
//!
//! Reads are linearizable. The leader answers them after a ReadIndex round trip, which concurrent ones share. A deposed
//! leader answers none.

mod data_directory;
pub mod disk;
mod leader_probe;
mod log;
pub mod members;
pub mod metrics;
pub mod offline;
mod peer_check;
mod peer_connector;
mod reads;
mod refusals;
mod second_group;
mod thread;
pub mod transport;
mod versions;

pub use data_directory::{DataDirectory, Identity};
pub use disk::{Batch, Disk, MemoryDisk, Stored};
pub use members::{Member, MemberRefusal, Members, MembershipRequest};
pub(crate) use peer_check::is_founded;
pub use peer_connector::PeerConnector;
pub(crate) use second_group::SecondGroupCheck;
pub use thread::{AssignedId, LogLoss, Options, Outbox, RaftEvent, Stepped, start};
pub use versions::Versions;

use crate::replicas::{Outcome, RaftCommand, Replicas};
use ::raft::eraftpb::Message;
use node::clock::{SharedLease, monotonic_ms};
use proto::Millis;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{SyncSender, TrySendError};
use std::time::{Duration, Instant};
use tokio::sync::{oneshot, watch};

/// Messages that may wait for the Raft thread, enough for a thousand masters that die at once. When the queue is full,
/// callers are refused, and Raft messages are dropped. Raft repeats those.
const QUEUE: usize = 16_384;
/// How long a caller waits for the outcome of a request, as RocketMQ's processor does.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause before an input is offered again that has found the queue full.
const BUSY_RETRY: Duration = Duration::from_millis(500);

/// Messages to the Raft thread.
enum Input {
    Propose(RaftCommand, oneshot::Sender<Result<Outcome, RaftError>>),
    Read(AppliedQuery),
    Message(Box<Message>),
    Ask(MembershipRequest, thread::Asker),
    Hello(Hello, oneshot::Sender<Result<(), String>>),
    Recognize {
        from: u64,
        directory: u64,
        done: oneshot::Sender<thread::Recognition>,
    },
    /// End, because the other controllers have confirmed this reason.
    Fail(String),
    /// The controller with this Raft id refuses this one for good.
    Refused {
        by: u64,
        why: String,
    },
    /// The leader of this term is proven dead (S6).
    LeaderDied {
        term: u64,
    },
    Stop,
}

/// After this time without a round the thread counts as hanging. Its callers have given up by then.
const LONGEST_ROUND_MS: Millis = PROPOSAL_TIMEOUT.as_millis() as Millis;

/// A controller that opens a stream to this one.
#[derive(Clone, Debug)]
pub struct Hello {
    pub from: u64,
    /// A random number from when its data directory was made.
    pub directory: u64,
    pub name: String,
    pub address: String,
}

/// A question about the applied state. It gets an error if this controller does not lead.
type AppliedQuery = Box<dyn FnOnce(Result<Applied<'_>, RaftError>) + Send>;

/// The state that the leader has applied, and the controllers that it has heard.
struct Applied<'a> {
    replicas: &'a Replicas,
    members: &'a Members,
    /// The data directory with which each other controller was first heard, by Raft id.
    directories: &'a BTreeMap<u64, u64>,
}

impl Applied<'_> {
    fn newcomer(&self, name: &str) -> Result<u64, MemberRefusal> {
        self.members.newcomer(name, |id| self.directories.contains_key(&id))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RaftError {
    #[error("The controller is not in leader state")]
    NotLeader,
    #[error("the controller has more requests under way than it can queue; try again")]
    Busy,
    #[error("no majority of controllers answered within 5 s; the request may still be carried out")]
    Timeout,
    #[error("the controller is shutting down")]
    Stopped,
}

/// Which controller leads, as far as this one knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// Raft id of the leader, if it is known.
    pub leader: Option<u64>,
    /// Whether this controller leads and has applied everything committed before its term. Only then may it serve.
    pub leading: bool,
    pub term: u64,
}

/// Handle to the raft thread.
#[derive(Clone)]
pub struct Raft {
    queue: SyncSender<Input>,
    leadership: watch::Receiver<Leadership>,
    members: watch::Receiver<Members>,
    /// Monotonic milliseconds until which this controller may grant leases.
    lease: Arc<SharedLease>,
    /// When the thread has last finished a round, on the monotonic clock in ms.
    last_round: Arc<AtomicU64>,
    pub metrics: Arc<metrics::RaftMetrics>,
    pub versions: Arc<Versions>,
    log_loss: watch::Receiver<Option<LogLoss>>,
    refused_without_log: Arc<AtomicBool>,
    /// Closes when the thread has ended and its disk is closed. Nothing is ever sent on it.
    ended: watch::Receiver<()>,
}

impl Raft {
    /// Whether this leader does not hear the controller with this Raft id.
    pub(crate) fn is_silent(&self, id: u64) -> bool {
        self.metrics.followers.lock().iter().any(|follower| follower.id == id && !follower.is_heard())
    }

    /// Commits and applies a command. `NotLeader` may also mean that the leadership was lost meanwhile, and after
    /// `Timeout` the command may still be applied. Every command checks what it changes, so repeating one is safe.
    #[expect(clippy::disallowed_methods, reason = "only for a metric")]
    pub async fn propose(&self, command: RaftCommand) -> Result<Outcome, RaftError> {
        let began = Instant::now();
        let outcome = self.call(|done| Input::Propose(command, done)).await.and_then(|it| it);
        self.metrics.proposed(began.elapsed(), &outcome);
        outcome
    }

    /// Asks a question about the applied state. Only the leader answers.
    pub async fn read<T: Send + 'static>(
        &self,
        question: impl FnOnce(&Replicas) -> T + Send + 'static,
    ) -> Result<T, RaftError> {
        self.read_applied(|it| question(it.replicas)).await
    }

    /// The Raft id of the controller with this name, which has an empty disk. If it was heard with another disk before,
    /// it first gets a new id. Only the leader does that.
    pub async fn admit(&self, name: &str) -> Result<Result<u64, MemberRefusal>, RaftError> {
        match self.newcomer(name).await? {
            Err(MemberRefusal::DiskLost { .. }) => {}
            known => return Ok(known),
        }
        match self.ask(MembershipRequest::Replace { name: name.to_owned() }).await? {
            Ok(()) => self.newcomer(name).await,
            Err(why) => Ok(Err(why)),
        }
    }

    /// The Raft id of the controller with this name and an empty disk. Only the leader knows it: others may not have
    /// heard yet that an id was removed.
    pub async fn newcomer(&self, name: &str) -> Result<Result<u64, MemberRefusal>, RaftError> {
        let name = name.to_owned();
        self.read_applied(move |it| it.newcomer(&name)).await
    }

    async fn read_applied<T: Send + 'static>(
        &self,
        question: impl FnOnce(Applied<'_>) -> T + Send + 'static,
    ) -> Result<T, RaftError> {
        // The caller may have given up meanwhile.
        let read = |done: oneshot::Sender<_>| Input::Read(Box::new(move |it| drop(done.send(it.map(question)))));
        self.call(read).await?
    }

    /// Hands over a message from another controller. Fails if the queue is full, and Raft repeats what matters.
    pub fn deliver(&self, message: Message) -> Result<(), RaftError> {
        self.enqueue(Input::Message(Box::new(message)))
    }

    /// Changes the members, or transfers the leadership. Returns when an addition or removal is committed, or when a
    /// transfer has begun. A new controller is first a learner.
    pub async fn ask(&self, ask: MembershipRequest) -> Result<Result<(), MemberRefusal>, RaftError> {
        self.call(|done| Input::Ask(ask, done)).await?
    }

    /// Whether a controller that opens a stream must first prove who it is.
    async fn recognize(&self, from: u64, directory: u64) -> Result<thread::Recognition, RaftError> {
        self.call(|done| Input::Recognize { from, directory, done }).await
    }

    /// Whether the controller that sends this hello may talk to this one, or why not. The caller has checked its
    /// identity.
    pub async fn accept_peer(&self, hello: Hello) -> Result<Result<(), String>, RaftError> {
        self.call(|done| Input::Hello(hello, done)).await
    }

    /// `Some` while another controller reports that this one's log has lost entries. This controller neither votes nor
    /// calls elections meanwhile.
    pub fn suspected_log_loss(&self) -> watch::Receiver<Option<LogLoss>> {
        self.log_loss.clone()
    }

    /// Reports that the controller with Raft id `by` refuses this one for good. The thread ends if its log is empty, or
    /// if too few controllers are left for a majority.
    pub fn refused(&self, by: u64, why: String) {
        // If the queue is full, the next attempt to connect brings the same refusal.
        let _ = self.enqueue(Input::Refused { by, why });
    }

    /// Ends the thread with an error, because the other controllers have confirmed that this one's log has lost
    /// entries.
    pub async fn fail(&self, why: String) {
        while let Err(RaftError::Busy) = self.enqueue(Input::Fail(why.clone())) {
            tokio::time::sleep(BUSY_RETRY).await;
        }
    }

    /// Whether the thread has ended because the others refuse it, and its log was empty. The controller may then join
    /// them as a new member: it has nothing that they lack.
    pub fn was_refused_without_log(&self) -> bool {
        self.refused_without_log.load(Ordering::Acquire)
    }

    /// The members of the group, as far as this controller knows.
    pub fn members(&self) -> Members {
        self.members.borrow().clone()
    }

    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.clone()
    }

    /// Which controller leads. None is known while the thread stands still, for example because its disk hangs. The
    /// others may have elected a new leader meanwhile.
    pub fn known_leadership(&self) -> Leadership {
        let hangs = monotonic_ms().saturating_sub(self.last_round.load(Ordering::Acquire)) > LONGEST_ROUND_MS;
        let published = *self.leadership.borrow();
        if hangs { Leadership { term: published.term, ..Leadership::default() } } else { published }
    }

    /// How old this observer's state is at most. `None` on other controllers, and until it has caught up once.
    pub fn staleness_ms(&self) -> Option<Millis> {
        self.metrics.current_at.lock().map(|it| monotonic_ms().saturating_sub(it))
    }

    pub fn is_leading(&self) -> bool {
        self.leadership.borrow().leading
    }

    /// Whether this controller may grant leases at this moment: any successor will allow for them (S5).
    pub fn lease_holds(&self) -> bool {
        self.lease_left_ms() > 0
    }

    /// For how many milliseconds that stays so. 0 without a lease (S5).
    pub fn lease_left_ms(&self) -> Millis {
        if self.is_leading() { self.lease.left_ms() } else { 0 }
    }

    /// Ends the thread. When this returns, the disk is closed and the process may exit. RocksDB does not survive an
    /// exit while it is in use.
    pub async fn stop(&self) {
        while let Err(RaftError::Busy) = self.enqueue(Input::Stop) {
            tokio::time::sleep(BUSY_RETRY).await;
        }
        // This returns an error when the thread has ended.
        let _ = self.ended.clone().changed().await;
    }

    /// Sends the thread an input, and waits for the answer.
    async fn call<T>(&self, input: impl FnOnce(oneshot::Sender<T>) -> Input) -> Result<T, RaftError> {
        let (done, answer) = oneshot::channel();
        self.enqueue(input(done))?;
        let answer = tokio::time::timeout(PROPOSAL_TIMEOUT, answer).await.map_err(|_| RaftError::Timeout)?;
        answer.map_err(|_| RaftError::Stopped)
    }

    fn enqueue(&self, input: Input) -> Result<(), RaftError> {
        self.queue.try_send(input).map_err(|it| match it {
            TrySendError::Full(_) => RaftError::Busy,
            TrySendError::Disconnected(_) => RaftError::Stopped,
        })
    }
}

#[cfg(test)]
mod tests;
