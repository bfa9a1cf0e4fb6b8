//! The Raft thread without a thread, for the simulation, which brings time and messages itself.
//!
//! The same driver runs here, one round at a time, on the caller's thread. raft-rs draws its election timeouts at
//! random. Here they come from a seed, so that a run can be repeated.

use super::{Driver, ELECTION_TICKS, Options, Outbox, RaftEvent};
use crate::raft::disk::Disk;
use crate::raft::{Hello, Input, Leadership, MemberRefusal, Members, MembershipRequest, RaftError};
use crate::replicas::{Outcome, RaftCommand, Replicas};
use ::raft::eraftpb::Message;
use proto::Millis;
use std::ops::Deref;
use tokio::sync::{mpsc, oneshot, watch};

/// A Raft id, or why there is none. The outer error says that this controller does not know.
pub type AssignedId = Result<Result<u64, MemberRefusal>, RaftError>;

/// The Raft node of one simulated controller. Each [`Stepped::round`] moves it on.
pub struct Stepped<D: Disk>(Driver<D>);

impl<D: Disk> Stepped<D> {
    /// Loads the disk. The time comes from `node::clock`. The controller makes progress only in [`Stepped::round`].
    pub fn new(
        options: Options,
        disk: D,
        outbox: Outbox,
        events: mpsc::Sender<RaftEvent>,
        election_seed: u64,
    ) -> anyhow::Result<Stepped<D>> {
        let members = watch::Sender::new(options.founders.clone());
        let mut driver = Driver::new(options, disk, outbox, events, members)?;
        driver.election_seed = Some(election_seed);
        driver.announce_all()?;
        Ok(Stepped(driver))
    }

    pub fn propose(&mut self, command: &RaftCommand) -> oneshot::Receiver<Result<Outcome, RaftError>> {
        let (done, outcome) = oneshot::channel();
        self.0.propose(command, done);
        outcome
    }

    /// Asks a question about the applied state. The answer is linearizable.
    pub fn read<T: Send + 'static>(
        &mut self,
        question: impl FnOnce(&Replicas) -> T + Send + 'static,
    ) -> anyhow::Result<oneshot::Receiver<Result<T, RaftError>>> {
        let (done, result) = oneshot::channel();
        // The caller may have given up meanwhile.
        self.0.on_input(Input::Read(Box::new(move |it| drop(done.send(it.map(|it| question(it.replicas)))))))?;
        Ok(result)
    }

    /// The Raft id of the controller with this name and an empty disk.
    pub fn newcomer(&mut self, name: &str) -> anyhow::Result<oneshot::Receiver<AssignedId>> {
        let (done, result) = oneshot::channel();
        let name = name.to_owned();
        // As above.
        self.0.on_input(Input::Read(Box::new(move |it| drop(done.send(it.map(|it| it.newcomer(&name)))))))?;
        Ok(result)
    }

    pub fn deliver(&mut self, message: Message) -> anyhow::Result<()> {
        self.0.on_input(Input::Message(Box::new(message)))?;
        // Simulated controllers report nothing wrong, so no other one has to confirm this.
        match &*self.0.log_loss.borrow() {
            Some(loss) => anyhow::bail!("{}", loss.why),
            None => Ok(()),
        }
    }

    /// The leader of this term is proven dead (S6).
    pub fn leader_died(&mut self, term: u64) {
        self.0.on_leader_died(term);
    }

    /// Changes the members, or transfers the leadership.
    pub fn ask(&mut self, ask: &MembershipRequest) -> oneshot::Receiver<Result<Result<(), MemberRefusal>, RaftError>> {
        let (done, answered) = oneshot::channel();
        self.0.on_ask(ask, done);
        answered
    }

    /// Whether this controller may talk to us, or why not.
    pub fn accept_peer(&mut self, hello: &Hello) -> anyhow::Result<Result<(), String>> {
        self.0.on_hello(hello)
    }

    /// The members to which this controller sends messages.
    pub fn members(&self) -> impl Deref<Target = Members> {
        self.0.publish_to.borrow()
    }

    /// Does what the time and the inputs since the last round require. An error ends this controller.
    pub fn round(&mut self) -> anyhow::Result<()> {
        self.0.round()
    }

    /// When a round is needed even without an input.
    pub fn next_tick(&self) -> Millis {
        self.0.next_round()
    }

    pub fn leadership(&self) -> Leadership {
        *self.0.publish.borrow()
    }

    /// Whether this controller may grant leases at this moment (S5).
    pub fn lease_holds(&self) -> bool {
        self.leadership().leading && self.0.lease.left_ms() > 0
    }

    /// The state that this controller has applied, for the simulation's checks.
    pub fn applied(&self) -> &Replicas {
        &self.0.replicas
    }
}

impl<D: Disk> Driver<D> {
    /// Sets a timeout of one to two election timeouts, different for each controller and term.
    pub(super) fn choose_election_timeout(&mut self) {
        let Some(seed) = self.election_seed else { return };
        let raft = &self.node.raft;
        let mixed = [raft.id, raft.term, raft.state as u64].iter().fold(seed, |mixed, it| {
            let mixed = (mixed ^ it).wrapping_mul(0x9E37_79B9_7F4A_7C15);
            mixed ^ (mixed >> 29)
        });
        self.node.raft.set_randomized_election_timeout(ELECTION_TICKS + mixed as usize % ELECTION_TICKS);
    }
}
