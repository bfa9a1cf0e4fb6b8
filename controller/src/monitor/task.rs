//! Runs the [`Monitor`] in a process. One task owns it, and feeds it heartbeats, closed connections, probes and
//! committed views. `environment` carries out its outputs.

mod environment;

use crate::config::Config;
use crate::leader::Leader;
use crate::leader::process::Process;
use crate::liveness::lag::Lag;
use crate::liveness::{Heartbeat, Input, ReplicaStatus, Settings};
use crate::metrics::Metrics;
use crate::monitor::{Monitor, MonitorEnvironment, ReportOutcome};
use crate::raft::{Raft, RaftEvent};
use crate::replicas::{BrokerSet, PromotionTimes, RaftCommand, ReportSlowness, RoleChange, UncleanElection};
use arc_swap::ArcSwap;
use environment::ProcessEnvironment;
use node::clock::{monotonic_ms, wall_ms};
use node::remoting::Client;
use proto::body::Slowness;
use proto::header::BrokerHeartbeatResponse;
use proto::{BrokerId, Epoch, Millis};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tracing::{info, warn};

/// Messages that may wait: two seconds of heartbeats from 10,000 sets of three. A further heartbeat would be stale by
/// its turn.
const QUEUE: usize = 65_536;
/// How many addresses of live replicas are checked at a time. After a start each replica has two, and each check takes
/// a file descriptor.
const REACHING: usize = 256;
/// The task looks at the clock at least this often.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// A longer standstill of the controller could look like the silence of Baton's brokers, whose timeout is 2 s.
const LONGEST_UNNOTICED_MS: Millis = 1_500;

enum Message {
    Heartbeat(Heartbeat, Option<oneshot::Sender<BrokerHeartbeatResponse>>),
    Input(Input),
    Query(Query),
}

/// A question about the table.
type Query = Box<dyn FnOnce(Millis, &Table) + Send>;

/// What the task owns. Other tasks can query it.
pub(crate) struct Table {
    pub(crate) monitor: Monitor,
}

impl Table {
    /// How far a replica lags. If it is no longer heard, its lag grows until now.
    pub(crate) fn lag(
        &self,
        now: Millis,
        broker_set: &str,
        id: BrokerId,
        status: Option<&ReplicaStatus>,
    ) -> Option<Lag> {
        let status = status.filter(|it| it.max_offset >= 0)?;
        let alive = self.monitor.liveness.is_alive(now, broker_set, id);
        let at = status.heard.filter(|_| alive).unwrap_or(now);
        self.monitor.liveness.lags.of(broker_set, id, at, status.max_offset)
    }
}

/// Handle to the task.
#[derive(Clone)]
pub(crate) struct MonitorHandle {
    queue: mpsc::Sender<Message>,
    /// Permits for [`MonitorHandle::query_all`].
    copies: Arc<Semaphore>,
}

impl MonitorHandle {
    /// Hands a heartbeat to the task and returns the answer. If the queue is full or the process is ending, the answer
    /// has no lease. Waiting for room would keep the requests of all connections in memory, and the next heartbeat
    /// comes soon.
    pub(crate) fn heartbeat(&self, heartbeat: Heartbeat) -> impl Future<Output = BrokerHeartbeatResponse> + use<> {
        let (done, answer) = oneshot::channel();
        // At once, so that the task has it before the end of its connection.
        let _ = self.queue.try_send(Message::Heartbeat(heartbeat, Some(done)));
        async { answer.await.unwrap_or_default() }
    }

    /// Hands over a one-way heartbeat. It is dropped if the queue is full, because the next one comes soon.
    pub(crate) fn send_heartbeat(&self, heartbeat: Heartbeat) {
        let _ = self.queue.try_send(Message::Heartbeat(heartbeat, None));
    }

    /// Sends an input to the task. If the task is gone, the process is ending.
    pub(crate) async fn send_input(&self, input: Input) {
        let _ = self.queue.send(Message::Input(input)).await;
    }

    pub(crate) fn closed(&self, connection: u64) {
        if let Err(mpsc::error::TrySendError::Full(ask)) =
            self.queue.try_send(Message::Input(Input::Closed { connection }))
        {
            let queue = self.queue.clone();
            tokio::spawn(async move { queue.send(ask).await });
        }
    }

    /// Asks a question about the table. `None` if the process is ending.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        question: impl FnOnce(Millis, &Table) -> T + Send + 'static,
    ) -> Option<T> {
        let (done, answer) = oneshot::channel();
        // The caller may have given up meanwhile. Its answer could be a copy of all broker sets.
        let look: Query = Box::new(move |now: Millis, table: &Table| {
            if !done.is_closed() {
                drop(done.send(question(now, table)));
            }
        });
        self.queue.send(Message::Query(look)).await.ok()?;
        answer.await.ok()
    }

    /// Asks a question whose answer copies all broker sets. Further ones wait for their turn. Anybody may ask for the
    /// status pages, and heartbeats must not wait for many copies.
    pub(crate) async fn query_all<T: Send + 'static>(
        &self,
        question: impl FnOnce(Millis, &Table) -> T + Send + 'static,
    ) -> Option<T> {
        let _turn = self.copies.acquire().await.ok()?;
        self.query(question).await
    }
}

/// Starts the task. It ends together with the Raft thread, and returns the reason if that thread had to give up.
pub(crate) fn start(
    config: Arc<ArcSwap<Config>>,
    raft: Raft,
    events: mpsc::Receiver<RaftEvent>,
    notifier: Client,
    metrics: Arc<Metrics>,
) -> (MonitorHandle, tokio::task::JoinHandle<Option<String>>) {
    let (queue, messages) = mpsc::channel(QUEUE);
    let table = Table { monitor: Monitor::new(settings(&config.load())) };
    let monitor = MonitorHandle { queue, copies: Arc::new(Semaphore::new(1)) };
    let reaching = Arc::new(Semaphore::new(REACHING));
    let client = notifier.clone();
    let leader = Leader::new(Process {
        raft: raft.clone(),
        monitor: monitor.clone(),
        client,
        metrics: metrics.clone(),
        declared: Default::default(),
    });
    let env = ProcessEnvironment { config, raft, monitor: monitor.clone(), leader, notifier, metrics, reaching };
    let task = Task { env, unheard: BTreeMap::new(), table, looked: monotonic_ms() };
    (monitor, tokio::spawn(task.run(events, messages)))
}

pub fn settings(config: &Config) -> Settings {
    Settings {
        unclean: unclean(config),
        proof_of_death: config.elect_on_refused_connection,
        disk_stall: config.disk_stall_timeout(),
        default_timeout: config.default_heartbeat_timeout_mills,
        review_interval: config.scan_not_active_broker_interval.max(1),
        // A leader's own lease lasts five ninths of this timeout. The rest covers drift.
        leader_overlap: config.election_timeout_mills * 2 / 3,
        wall_ahead: wall_ms() - monotonic_ms() as i64,
        indirect_check_wait: config.witness_wait_mills,
        dledger_brokers: config.dledger_brokers,
        flap_changes: config.max_automatic_master_changes,
        flap_window: config.automatic_master_changes_window_mills,
        preferred_delay: config.enable_preferred_master.then_some(config.preferred_master_delay_mills),
    }
}

pub(crate) fn unclean(config: &Config) -> UncleanElection {
    if config.enable_elect_unclean_master { UncleanElection::Allowed } else { UncleanElection::Forbidden }
}

struct Task {
    env: ProcessEnvironment,
    /// New masters that have not sent a heartbeat at their epoch yet: the epoch, and when it was committed.
    unheard: BTreeMap<String, (Epoch, Millis)>,
    table: Table,
    /// When the task last looked at the clock.
    looked: Millis,
}

impl Task {
    async fn run(
        mut self,
        mut events: mpsc::Receiver<RaftEvent>,
        mut messages: mpsc::Receiver<Message>,
    ) -> Option<String> {
        let mut look = tokio::time::interval(LOOK_EVERY);
        look.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            self.table.monitor.liveness.settings = settings(&self.env.config.load());
            // Do this before reading messages: under load there is always one.
            if self.table.monitor.liveness.next_due().is_some_and(|it| it <= monotonic_ms()) {
                self.step(Input::Tick);
            }
            let due = self.table.monitor.liveness.next_due();
            tokio::select! {
                // Committed changes come first, because their authors may already be asking again.
                biased;
                event = events.recv() => match event {
                    Some(RaftEvent::Stopped(why)) => return why,
                    Some(event) => self.on_event(event),
                    None => return Some("the raft thread ended".into()),
                },
                message = messages.recv() => match message {
                    Some(message) => self.on_message(message),
                    None => return None,
                },
                () = sleep_until(due), if due.is_some() => drop(self.step(Input::Tick)),
                _ = look.tick() => self.notice_pause(),
            }
        }
    }

    fn on_event(&mut self, event: RaftEvent) {
        match event {
            RaftEvent::View(view) => {
                self.remember(&view);
                self.step(Input::View(view));
            }
            RaftEvent::Removed { broker_set } => {
                self.unheard.remove(&broker_set);
                self.step(Input::Removed { broker_set });
            }
            RaftEvent::Leading => drop(self.step(Input::Leading)),
            RaftEvent::Following => drop(self.step(Input::Following)),
            // `run` handles this event.
            RaftEvent::Stopped(_) => {}
        }
    }

    fn on_message(&mut self, message: Message) {
        match message {
            Message::Heartbeat(it, asker) => {
                self.promoted(&it);
                self.record_slowness(&it);
                let answer = self.step(Input::Heartbeat(it));
                // The broker may have closed the connection meanwhile.
                asker.zip(answer).map(|(asker, answer)| asker.send(answer));
            }
            Message::Input(it) => drop(self.step(it)),
            Message::Query(question) => question(monotonic_ms(), &self.table),
        }
    }

    /// Tells the monitor if this process has stood still. The heartbeats of that time are still in the sockets, and
    /// come in any order.
    fn notice_pause(&mut self) {
        let now = monotonic_ms();
        let stood_still = now.saturating_sub(std::mem::replace(&mut self.looked, now));
        if stood_still > (self.table.monitor.liveness.settings.default_timeout / 2).min(LONGEST_UNNOTICED_MS) {
            warn!(ms = stood_still, "this controller stood still: silent masters get their full timeout from now on");
            self.table.monitor.step(now, Input::StoodStill, &mut self.env);
        }
    }

    fn step(&mut self, input: Input) -> Option<BrokerHeartbeatResponse> {
        self.notice_pause();
        self.table.monitor.step(monotonic_ms(), input, &mut self.env)
    }

    /// Reports a change of master if this view has a new one. A set that the table did not have comes from the log or a
    /// snapshot, so nothing about it is new.
    fn remember(&mut self, view: &BrokerSet) {
        let newest = |set: &BrokerSet| set.events.role_changes().next_back().map(|it| (it.epoch, it.to));
        let before = self.table.monitor.liveness.view(&view.name).map(|it| newest(it));
        let change = view.events.role_changes().next_back().filter(|_| before.is_some_and(|it| it != newest(view)));
        if let Some(change) = change {
            self.master_changed(view, change);
        }
    }

    fn master_changed(&mut self, view: &BrokerSet, change: &RoleChange) {
        let (broker_set, epoch, set) = (&view.name, view.master_epoch, &view.sync_state_set);
        info!(broker_set, master = ?change.to, epoch = epoch.get(), cause = ?change.cause, ?set, "master changed");
        if change.is_unclean() {
            warn!(broker_set, master = ?change.to, "unclean election: acknowledged messages may be lost");
        }
        if self.env.raft.is_leading() {
            self.env.metrics.changed(broker_set, change, wall_ms());
            if change.from.is_some() && change.to.is_some() {
                self.unheard.insert(broker_set.clone(), (epoch, monotonic_ms()));
            }
        }
    }

    /// Tells the history what is slow about a spare, once its disk or its distance explains that.
    fn record_slowness(&mut self, heartbeat: &Heartbeat) {
        let (id, slowness) = (heartbeat.id, heartbeat.latencies.slowness());
        let lacks_it = |set: &BrokerSet| set.spares.contains(&id) && set.events.unexplained_spare(id).is_some();
        if slowness != Slowness::Other
            && self.table.monitor.liveness.view(&heartbeat.broker_set).is_some_and(|set| lacks_it(set))
            && self.env.raft.is_leading()
        {
            let report = ReportSlowness { broker_set: heartbeat.broker_set.clone(), id, slowness };
            self.env.propose(RaftCommand::ReportSlowness(report), ReportOutcome::No);
        }
    }

    /// Measures the last phase of a change: the new master sends a heartbeat at its epoch.
    fn promoted(&mut self, heartbeat: &Heartbeat) {
        let Some((epoch, committed)) = self.unheard.get(&heartbeat.broker_set).copied() else { return };
        let master = self.table.monitor.liveness.view(&heartbeat.broker_set).and_then(|view| view.master);
        if master == Some(heartbeat.id) && heartbeat.epoch >= epoch {
            self.unheard.remove(&heartbeat.broker_set);
            let took = monotonic_ms().saturating_sub(committed) as i64;
            self.env.metrics.phase("committed_to_heard", took);
            if self.env.raft.is_leading() {
                let (broker_set, promoted_ms) = (heartbeat.broker_set.clone(), wall_ms());
                let committed_ms = promoted_ms - took;
                let promoted = PromotionTimes { broker_set, epoch, committed_ms, promoted_ms };
                self.env.propose(RaftCommand::Promoted(promoted), ReportOutcome::No);
            }
        }
    }
}

async fn sleep_until(due: Option<Millis>) {
    let wait = due.map_or(0, |it| it.saturating_sub(monotonic_ms()));
    tokio::time::sleep(Duration::from_millis(wait)).await;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::liveness::{Profile, RaftLease};
    use crate::raft;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    #[test]
    fn a_heartbeat_that_finds_the_queue_full_is_answered_at_once_without_a_lease() {
        // No task reads this queue.
        let (queue, asks) = mpsc::channel(1);
        let monitor = MonitorHandle { queue, copies: Arc::new(Semaphore::new(1)) };
        let (mut waiting, mut refused) = (pin!(monitor.heartbeat(heartbeat())), pin!(monitor.heartbeat(heartbeat())));
        let cx = &mut Context::from_waker(Waker::noop());
        assert_eq!(waiting.as_mut().poll(cx), Poll::Pending);
        assert_eq!(refused.as_mut().poll(cx), Poll::Ready(BrokerHeartbeatResponse::default()));
        // A heartbeat does not wait for a task that has ended either.
        drop(asks);
        assert_eq!(waiting.as_mut().poll(cx), Poll::Ready(BrokerHeartbeatResponse::default()));
    }

    /// Keeps the queue from becoming empty: each query sends the next one.
    fn flood(queue: mpsc::Sender<Message>) {
        let again = queue.clone();
        // If the queue is full, it has enough queries.
        let _ = queue.try_send(Message::Query(Box::new(move |_, _| flood(again))));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn what_is_due_is_done_however_much_there_is_to_answer() {
        let dir = tempfile::tempdir().expect("temp dir");
        let identity = raft::Identity::new("g", "n0", &["n0".to_owned()]);
        let disk = raft::DataDirectory::open(&baton_rocksdb::RocksDb, dir.path(), &identity).expect("opens");
        let founders = raft::Members::founders([("n0".to_owned(), "h0:1".to_owned())]);
        let options = raft::Options {
            id: 1,
            election_timeout: 150,
            snapshot_entries: 100,
            snapshot_bytes: 1 << 20,
            founders: founders.clone(),
            address: String::new(),
        };
        let (own, _unheard) = mpsc::channel(1_024);
        let members = tokio::sync::watch::channel(founders).0;
        let raft = raft::start(options, disk, Box::new(|_| false), own, members).expect("starts");
        let config = Config { scan_not_active_broker_interval: 1, ..Config::default() };
        let (events, listening) = mpsc::channel(8);
        let (notifier, metrics) = (Client::new(Default::default()), Arc::new(Metrics::new(&[], &raft.metrics)));
        let (monitor, _) = start(Arc::new(ArcSwap::from_pointee(config)), raft.clone(), listening, notifier, metrics);
        let set = BrokerSet { name: "a".into(), ..Default::default() };
        events.send(RaftEvent::Leading).await.expect("listens");
        events.send(RaftEvent::View(Arc::new(set))).await.expect("listens");
        let due = || monitor.query(|_, table| table.monitor.liveness.next_due());
        let first = due().await.flatten().expect("the set is looked at again");
        (0..2).for_each(|_| flood(monitor.queue.clone()));
        let deadline = monotonic_ms() + 2_000;
        while due().await.flatten() == Some(first) {
            assert!(monotonic_ms() < deadline, "what was due at {first} waits for ever");
        }
        raft.stop().await;
    }

    fn heartbeat() -> Heartbeat {
        Heartbeat {
            broker_set: "a".into(),
            id: BrokerId(1),
            connection: 1,
            address: "10.0.0.1:1".into(),
            timeout: 10_000,
            pace: None,
            epoch: Epoch(1),
            promised: None,
            max_offset: 0,
            confirm_offset: 0,
            priority: 0,
            boot_id: None,
            min_in_sync: None,
            disk_probe_age: None,
            impairments: Default::default(),
            release: None,
            remembered_version: 0,
            min_offset: None,
            zone: None,
            latencies: Default::default(),
            is_learner: false,
            profile: Profile::Strict,
            raft_lease: RaftLease::Held,
        }
    }
}
