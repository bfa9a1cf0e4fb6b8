//! The thread that owns RawNode, log and state machine.
//!
//! ```text
//! queue ─▶ propose / step / read / tick ─▶ Ready ─▶ send ─▶ one disk write ─▶ send what needed it ─▶ apply ─▶ answer
//! ```
//! The thread ends if the disk cannot be written or an entry cannot be read, because a controller that went on would be
//! wrong. Begin with `Driver::round`.

use super::disk::Disk;
use super::log::Log;
use super::members::{Member, Members, MembershipChange};
use super::metrics::RaftMetrics;
use super::reads::Reads;
use super::refusals::Refusals;
use super::{Input, Leadership, QUEUE, Raft, RaftError, Versions};
use crate::replicas::migrate::Replay;
use crate::replicas::{BrokerSet, Outcome, RaftCommand, Replicas};
use ::raft::eraftpb::{Entry, Message, MessageType};
use ::raft::{RawNode, StateRole};
use anyhow::{Context, bail};
use node::clock::{PauseDetector, SharedLease, monotonic_ms};
use node::log_limiter::LogLimiter;
use proto::Millis;
use proto::release::Release;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::{error, warn};

mod incoming;
mod leadership;
mod membership;
mod observer;
mod ready;
mod snapshots;
mod stepped;
mod succession;

pub use incoming::LogLoss;
pub(super) use membership::{Asker, Recognition};
pub(super) use snapshots::{State, decode, encode};
pub use stepped::{AssignedId, Stepped};

use snapshots::Snapshots;
use succession::Succession;

/// How many inputs one round takes at most. Their proposals share one disk write.
const ROUND: usize = 4_096;
/// The ticks in one election timeout, and between two heartbeats of the leader.
const ELECTION_TICKS: usize = 6;
const HEARTBEAT_TICKS: usize = 2;
/// Bytes per append message.
const MESSAGE_BYTES: u64 = 1024 * 1024;

#[derive(Clone, Debug)]
pub struct Options {
    pub id: u64,
    /// In milliseconds. A follower that hears nothing for once to twice this time calls an election.
    pub election_timeout: Millis,
    /// A snapshot is taken after this many entries or bytes.
    pub snapshot_entries: u64,
    pub snapshot_bytes: usize,
    /// The first members, with their present addresses from the configuration.
    pub founders: Members,
    /// The address at which the others reach this controller.
    pub address: String,
}

/// What the Raft thread reports to the rest of the controller, in the order of the log.
#[derive(Clone, Debug)]
pub enum RaftEvent {
    /// The new state of a set.
    View(Arc<BrokerSet>),
    Removed {
        broker_set: String,
    },
    Leading,
    Following,
    /// The thread has ended. The text says why, if it had to give up.
    Stopped(Option<String>),
}

/// Hands a message to the transport. False if the message was dropped.
pub type Outbox = Box<dyn Fn(Message) -> bool + Send>;

/// Loads the disk and starts the thread. Before this controller votes, it has sent the views of all sets on disk. Fails
/// if the disk cannot be read.
pub fn start(
    options: Options,
    disk: impl Disk,
    outbox: Outbox,
    events: mpsc::Sender<RaftEvent>,
    members: watch::Sender<Members>,
) -> anyhow::Result<Raft> {
    let (queue, inputs) = sync_channel(QUEUE);
    let mut driver = Driver::new(options, disk, outbox, events, members)?;
    let lease = driver.lease.clone();
    let (leadership, members) = (driver.publish.subscribe(), driver.publish_to.subscribe());
    let (metrics, log_loss) = (driver.metrics.clone(), driver.log_loss.subscribe());
    let (refused_without_log, versions) = (driver.refused_without_log.clone(), driver.versions.clone());
    let (running, ended) = watch::channel(());
    let last_round = Arc::new(AtomicU64::new(monotonic_ms()));
    let rounds = last_round.clone();
    let life = move || {
        let events = driver.events.clone();
        let why = driver.run(&inputs, &rounds);
        // Close the disk before reporting the end, because the process may then exit or open it again.
        drop(driver);
        drop(running);
        // The receiver may be gone if the whole process is ending.
        let _ = events.blocking_send(RaftEvent::Stopped(why));
    };
    std::thread::Builder::new().name("raft".into()).spawn(life).context("cannot start the raft thread")?;
    Ok(Raft { queue, leadership, members, lease, last_round, metrics, versions, log_loss, refused_without_log, ended })
}

struct Driver<D> {
    node: RawNode<Log>,
    disk: D,
    replicas: Replicas,
    replay: Replay,
    versions: Arc<Versions>,
    members: Members,
    /// Controllers that were added later than the last entry applied here.
    newer_members: BTreeMap<u64, Member>,
    /// The data directory with which each other controller was first heard.
    directories: BTreeMap<u64, u64>,
    publish_to: watch::Sender<Members>,
    /// The change whose outcome a caller waits for.
    changing: Option<(MembershipChange, Asker)>,
    snapshots: Snapshots,
    was_member: bool,
    applied: u64,
    pending: Pending,
    reads: Reads,
    /// When this observer asked for the leader's commit index, and the answer, until that is applied.
    read_index: Option<(Millis, u64)>,
    /// The term in which this leader has begun to transfer its leadership. The successor's election waits for no lease,
    /// so this leader has none any more.
    handed_over: Option<u64>,
    outbox: Outbox,
    reports: Vec<Report>,
    events: mpsc::Sender<RaftEvent>,
    publish: watch::Sender<Leadership>,
    /// `Some` while the log seems to have lost entries.
    log_loss: watch::Sender<Option<LogLoss>>,
    refusals: Refusals,
    /// See [`Raft::was_refused_without_log`].
    refused_without_log: Arc<AtomicBool>,
    lease: Arc<SharedLease>,
    metrics: Arc<RaftMetrics>,
    options: Options,
    tick: Millis,
    ticks: usize,
    /// Requests for a vote are ignored until this time, see [`Driver::may_vote`].
    votes_from: Millis,
    next_tick: Millis,
    succession: Option<Succession>,
    pause_detector: PauseDetector,
    /// The seed of the election timeouts, in a simulation.
    election_seed: Option<u64>,
}

/// Whether a message was sent. raft-rs needs to know.
struct Report {
    to: u64,
    is_snapshot: bool,
    sent: bool,
}

/// Proposals of this process whose entry is not applied yet.
#[derive(Default)]
struct Pending {
    /// Tells the entries of this process from those that this controller proposed before a restart.
    nonce: u64,
    next: u64,
    /// Proposals of this round that raft-rs does not have yet. They have the last numbers.
    proposed: Vec<Entry>,
    waiting: BTreeMap<u64, oneshot::Sender<Result<Outcome, RaftError>>>,
}

impl<D: Disk> Driver<D> {
    fn new(
        options: Options,
        mut disk: D,
        outbox: Outbox,
        events: mpsc::Sender<RaftEvent>,
        publish_to: watch::Sender<Members>,
    ) -> anyhow::Result<Driver<D>> {
        let mut log = Log::load(disk.load()?)?;
        let State { replicas, mut members } = decode(&log.snapshot, &options.founders)?;
        members.readdress(&options.founders, options.id, &options.address);
        let directories = std::mem::take(&mut log.directories);
        let (applied, restarted) = (log.snapshot_index(), log.hard_state.term > 0);
        let config = ::raft::Config {
            id: options.id,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            applied,
            max_size_per_msg: MESSAGE_BYTES,
            check_quorum: true,
            pre_vote: true,
            ..Default::default()
        };
        let alone = log.conf_state.voters == [options.id];
        // raft-rs reports every vote at INFO.
        let drain = slog::LevelFilter::new(tracing_slog::TracingSlogDrain, slog::Level::Warning);
        let logger = slog::Logger::root(slog::Fuse(drain), slog::o!());
        let mut node = RawNode::new(&config, log, &logger)?;
        if alone {
            node.campaign()?;
        }
        let now = monotonic_ms();
        let mut driver = Driver {
            node,
            disk,
            replicas,
            replay: Replay::default(),
            versions: Arc::default(),
            members,
            newer_members: BTreeMap::new(),
            directories,
            publish_to,
            changing: None,
            snapshots: Snapshots::default(),
            was_member: false,
            applied,
            pending: Pending { nonce: node::clock::wall_ms() as u64, ..Default::default() },
            reads: Reads::default(),
            read_index: None,
            handed_over: None,
            outbox,
            reports: Vec::new(),
            events,
            publish: watch::Sender::default(),
            log_loss: watch::Sender::new(None),
            refusals: Refusals::default(),
            refused_without_log: Arc::default(),
            lease: Arc::default(),
            metrics: Arc::default(),
            tick: (options.election_timeout / ELECTION_TICKS as Millis).max(1),
            ticks: 0,
            // Only a new controller that is alone votes at once, because no other one can be the leader. See
            // `may_vote`.
            votes_from: if restarted || !alone { now + options.election_timeout } else { now },
            next_tick: now,
            succession: None,
            pause_detector: PauseDetector::default(),
            election_seed: None,
            options,
        };
        driver.next_tick = now + driver.tick;
        driver.versions.note(driver.options.id, Release::own());
        driver.versions.set_current(driver.replicas.version());
        driver.publish_members();
        Ok(driver)
    }

    /// Runs until it is stopped. Returns the reason if it had to give up.
    fn run(&mut self, inputs: &Receiver<Input>, last_round: &AtomicU64) -> Option<String> {
        let ended = self.announce_all().and_then(|()| self.serve(inputs, last_round));
        // A refused controller without a log joins the others as a new member, which is no error.
        if let Err(why) = &ended
            && !self.refused_without_log.load(Ordering::Acquire)
        {
            error!("the raft thread ended: {why:#}");
        }
        // If the receiver is gone, it grants no leases either.
        let _ = self.send_event(RaftEvent::Following);
        self.lose_leadership();
        self.publish.send_replace(Leadership::default());
        ended.err().map(|it| format!("{it:#}"))
    }

    #[expect(clippy::disallowed_methods, reason = "the simulation takes these steps itself, without threads")]
    fn serve(&mut self, inputs: &Receiver<Input>, last_round: &AtomicU64) -> anyhow::Result<()> {
        self.next_tick = monotonic_ms() + self.tick;
        loop {
            let wait = Duration::from_millis(self.next_round().saturating_sub(monotonic_ms()));
            match inputs.recv_timeout(wait) {
                Ok(Input::Stop) | Err(RecvTimeoutError::Disconnected) => return Ok(()),
                Ok(input) => self.on_input(input)?,
                Err(RecvTimeoutError::Timeout) => {}
            }
            let began = Instant::now();
            for input in inputs.try_iter().take(ROUND) {
                if matches!(input, Input::Stop) {
                    return Ok(());
                }
                self.on_input(input)?;
            }
            self.round()?;
            last_round.store(monotonic_ms(), Ordering::Release);
            self.warn_if_slow(began.elapsed());
        }
    }

    /// Warns if a round took long. The others take a leader for dead that is silent for one election timeout.
    fn warn_if_slow(&self, took: Duration) {
        static WARNINGS: LogLimiter = LogLimiter::new();
        if took.as_millis() as u64 > self.options.election_timeout / 2 {
            let (took_ms, election_timeout_ms) = (took.as_millis() as u64, self.options.election_timeout);
            WARNINGS.log(|suppressed| {
                warn!(
                    took_ms,
                    election_timeout_ms,
                    suppressed,
                    "a round of the raft thread took long: a slow disk, or too little processor time; see \
                     electionTimeoutMills"
                )
            });
        }
    }

    /// Does what the inputs of this round and the time require.
    fn round(&mut self) -> anyhow::Result<()> {
        if self.pause_detector.happened() {
            self.reads.invalidate_lease();
            self.lease.end();
        }
        self.propose_batch();
        let now = monotonic_ms();
        if now >= self.next_tick {
            // Two ticks are never closer than one period, even after a stall. Leases rely on that.
            self.next_tick = now + self.tick;
            self.on_tick(now);
        }
        self.campaign_in_turn(now)?;
        self.start_reads();
        while self.node.has_ready() {
            self.on_ready()?;
            self.raise_to_lowest_version();
        }
        self.observe();
        self.after_round()?;
        if self.is_removed() {
            bail!("this controller was removed from the group; its data directory is of no more use");
        }
        Ok(())
    }

    fn on_input(&mut self, input: Input) -> anyhow::Result<()> {
        match input {
            Input::Propose(command, done) => self.propose(&command, done),
            Input::Read(read) if self.node.raft.state == StateRole::Leader => self.reads.wait(read),
            Input::Read(read) => read(Err(RaftError::NotLeader)),
            Input::Message(message) => self.on_message(*message),
            Input::Ask(ask, asker) => self.on_ask(&ask, asker),
            Input::Hello(hello, done) => {
                let answer = self.on_hello(&hello)?;
                // The stream may be gone already.
                let _ = done.send(answer);
            }
            Input::Recognize { from, directory, done } => {
                // As above.
                let _ = done.send(self.recognize(from, directory));
            }
            Input::Fail(why) => return self.give_up(&why),
            Input::Refused { by, why } => return self.on_refused(by, &why),
            Input::LeaderDied { term } => self.on_leader_died(term),
            Input::Stop => {}
        }
        Ok(())
    }

    fn propose(&mut self, command: &RaftCommand, done: oneshot::Sender<Result<Outcome, RaftError>>) {
        let data = serde_json::to_vec(command).unwrap_or_default();
        let context = self.pending.context();
        self.pending.proposed.push(Entry { data: data.into(), context: context.into(), ..Default::default() });
        self.pending.waiting.insert(self.pending.next, done);
    }

    /// Proposes all entries of this round at once, so each follower gets one message. raft-rs would send one for each
    /// proposal.
    fn propose_batch(&mut self) {
        let entries = std::mem::take(&mut self.pending.proposed);
        let first = self.pending.next + 1 - entries.len() as u64;
        if entries.is_empty() {
            return;
        }
        let mut message = Message { from: self.node.raft.id, entries: entries.into(), ..Default::default() };
        message.set_msg_type(MessageType::MsgPropose);
        if self.node.raft.state == StateRole::Leader && self.node.raft.step(message).is_ok() {
            return;
        }
        for done in self.pending.waiting.split_off(&first).into_values() {
            // The caller may have given up meanwhile.
            let _ = done.send(Err(RaftError::NotLeader));
        }
    }

    fn on_tick(&mut self, now: Millis) {
        self.choose_election_timeout();
        let is_leader = self.node.raft.state == StateRole::Leader;
        // A follower that may have lost what it acknowledged calls no election.
        if is_leader || !self.may_have_lost_log() {
            self.node.tick();
        }
        self.ticks += 1;
        self.end_failed_transfer();
        // Renews the lease as often as heartbeats go out.
        if self.ticks.is_multiple_of(HEARTBEAT_TICKS) {
            self.begin_round(now);
            self.publish_followers();
            self.promote_learners();
            self.ask_for_read_index(now);
        }
    }
}

impl Pending {
    fn context(&mut self) -> Vec<u8> {
        self.next += 1;
        [self.nonce.to_be_bytes(), self.next.to_be_bytes()].concat()
    }

    fn take(&mut self, context: &[u8]) -> Option<oneshot::Sender<Result<Outcome, RaftError>>> {
        let both = u128::from_be_bytes(context.try_into().ok()?);
        // An entry of another process may have the number of a proposal that waits here.
        if (both >> 64) as u64 == self.nonce { self.waiting.remove(&(both as u64)) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_of_another_process_answers_no_proposal_of_this_one() {
        let mut pending = Pending { nonce: 7, next: 0, proposed: Vec::new(), waiting: BTreeMap::new() };
        let own = pending.context();
        pending.waiting.insert(pending.next, oneshot::channel().0);
        let foreign = [8, pending.next].map(u64::to_be_bytes).concat();
        assert_eq!([pending.take(&foreign).is_some(), pending.take(&own).is_some()], [false, true]);
    }
}
