//! The replica's environment in the broker: its thread and loop, and the effects on store, files, connections and
//! controllers.
//!
//! The replication thread runs the replica and all HA connections. An fsync or a cut in the middle of a role change
//! therefore delays replication, but nothing else in the broker. Heartbeats and questions to the controllers have a
//! thread of their own ([`RoleRequests`]).

use crate::files::promise_file::PromiseFile;
use crate::links::catch_up::{ProgressMeter, ProgressReport};
use crate::links::master::Listener;
use crate::links::slave;
use crate::replica::master::{LinkId, Master};
use crate::replica::role::{ControllerRequest, Promise};
use crate::replica::{Failure, ProposalPurpose, Replica, ReplicaEnvironment, ReplicaEvent};
use crate::role_requests::RoleRequests;
use crate::role_source::RoleSource;
use crate::shared::Shared;
use crate::{CatchUpProgress, HaStatus, RoleState, SlaveStatus};
use node::clock::{PauseDetector, monotonic_ms};
use proto::ha::MAX_EPOCH_ENTRIES;
use proto::{BrokerId, Epoch, Millis, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info};

/// How many events may wait. If the queue is full, the connections wait. That loses nothing, because a later
/// acknowledgement covers the earlier ones.
pub(crate) const EVENT_QUEUE: usize = 4096;
/// How many events are handled together before the confirm offset moves.
const EVENT_BATCH: usize = 256;
/// How often the replica checks its deadlines.
const TICK: Duration = Duration::from_millis(20);

pub(crate) struct Server {
    pub shared: Arc<Shared>,
    pub requests: RoleRequests,
    pub listener: Arc<Listener>,
    /// `None` if the role is fixed: there are no epochs to promise.
    pub promise_file: Option<PromiseFile>,
    /// On a slave, the task that copies from the master.
    pub following: Option<JoinHandle<()>>,
    /// How fast each connected slave copies, and this replica itself.
    pub meters: BTreeMap<LinkId, ProgressMeter>,
    pub own_meter: ProgressMeter,
}

impl Server {
    pub(crate) async fn run(
        mut self,
        mut replica: Replica,
        mut inbox: mpsc::Receiver<ReplicaEvent>,
        stop: CancellationToken,
    ) {
        let store = &self.shared.store;
        let mut own_end = if self.shared.config.sync_flush { store.watch_flushed() } else { store.watch_max() };
        let waits_for_slaves = self.shared.config.waits_for_slaves();
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut batch = Vec::with_capacity(EVENT_BATCH);
        let mut pause_detector = PauseDetector::default();
        loop {
            // A master that waits for no slave acknowledges at once. A look at its log in each tick is enough.
            let core = replica.mastership().map(|it| it.1).filter(|_| waits_for_slaves);
            let awaits_own_copy = core.is_some_and(Master::awaits_own_copy);
            tokio::select! {
                count = inbox.recv_many(&mut batch, EVENT_BATCH) => if count == 0 { break },
                _ = own_end.changed(), if awaits_own_copy => {}
                _ = tick.tick() => {
                    // Only after a look whether the machine stood still: a tick may confirm messages.
                    batch.push(ReplicaEvent::Tick);
                    self.requests.on_tick();
                    self.publish_status(replica.mastership().map(|it| it.1));
                }
                () = stop.cancelled() => break,
            }
            if pause_detector.happened() {
                replica.on_event(&mut self, ReplicaEvent::HostPaused).await;
            }
            for event in batch.drain(..) {
                replica.on_event(&mut self, event).await;
            }
            own_end.mark_unchanged();
            replica.advance(&mut self).await;
        }
        replica.end(&mut self).await;
    }

    fn publish_status(&mut self, core: Option<&Master>) {
        let (now, end) = (monotonic_ms(), self.shared.store.max_offset());
        let copying_from = self.shared.copying_from.load().as_deref().cloned();
        let own = self.own_meter.measure(now, end, end);
        let copied_per_second = if copying_from.is_some() { own.bytes_per_second } else { 0 };
        let mut status = HaStatus { master_max_offset: end, copying_from, copied_per_second, ..HaStatus::default() };
        // The meters of ended connections are dropped.
        let mut meters = std::mem::take(&mut self.meters);
        if let Some(core) = core {
            let set = core.in_sync().committed();
            status.in_sync_slaves = set.len() - 1;
            for (id, link, ack_offset) in core.acks() {
                let Some(handle) = self.listener.link(link) else { continue };
                let (address, transfer_offset) = (handle.peer, handle.transfer_offset.load(Ordering::Relaxed));
                let mut meter = meters.remove(&link).unwrap_or_default();
                let progress = meter.measure(now, transfer_offset, end);
                log_progress(id, end - transfer_offset, progress, meter.due_report(now));
                self.meters.insert(link, meter);
                let in_sync = set.contains(&id);
                status.slaves.push(SlaveStatus { id, address, ack_offset, in_sync, transfer_offset, progress });
            }
        }
        self.shared.status.store(Arc::new(status));
    }
}

impl ReplicaEnvironment for Server {
    fn now(&self) -> Millis {
        monotonic_ms()
    }

    fn log_end(&self) -> Offset {
        self.shared.store.max_offset()
    }

    fn own_end(&self) -> Offset {
        self.shared.own_end()
    }

    fn lacks_lost_bytes(&self) -> bool {
        self.shared.store.lacks_lost_bytes()
    }

    fn confirm_offset(&self) -> Offset {
        self.shared.store.confirm_offset()
    }

    fn confirm(&mut self, offset: Offset) {
        self.shared.store.set_confirm_offset(offset);
        self.shared.confirm_moved.notify_waiters();
    }

    fn open_writes(&mut self, epoch: Epoch) {
        self.shared.store.open_writes(epoch);
    }

    fn close_writes(&mut self, why: &str) {
        self.shared.store.close_writes(why);
    }

    fn save_promise(&mut self, promise: Promise) -> Result<(), Failure> {
        let saved = self.promise_file.as_mut().map_or(Ok(()), |it| self.shared.write_epochs(|| it.save(promise)));
        saved.map_err(|e| Failure::Disk(e.to_string()))
    }

    fn begin_epoch(&mut self, epoch: Epoch) -> Result<Offset, Failure> {
        if let RoleSource::Fixed(_) = self.requests.roles {
            // The start has sealed the log, and nothing has come since. This step cannot fail: no later epoch would
            // repeat it.
            return Ok(self.shared.store.max_offset());
        }
        let end = self.shared.store.seal_tail()?;
        let history = self.shared.epochs.current().begin(epoch, end).map_err(|e| Failure::Log(e.to_string()))?;
        let start = history.last().map_or(0, |it| it.start);
        self.shared.write_epochs(|| self.shared.epochs.save(history)).map_err(|e| Failure::Disk(e.to_string()))?;
        Ok(start)
    }

    fn check_disk(&mut self) -> Result<(), Failure> {
        self.shared.write_epochs(|| self.shared.epochs.check_disk()).map_err(|e| Failure::Disk(e.to_string()))
    }

    async fn close_links(&mut self) {
        self.listener.close().await;
        if let Some(link) = self.following.take() {
            link.abort();
            let _aborted = link.await;
        }
        self.shared.copying_from.store(None);
        self.shared.store.set_far_behind(false);
        self.shared.trouble.store(None);
    }

    fn accept_slaves(&mut self, epoch: Epoch) {
        let history = self.shared.epochs.current().newest(MAX_EPOCH_ENTRIES);
        self.listener.open(epoch, Arc::new(history));
        self.shared.fits_set.store(true, Ordering::Release);
    }

    fn close_link(&mut self, link: LinkId, why: &str) {
        self.listener.close_link(link, why);
    }

    #[expect(clippy::disallowed_methods, reason = "the simulation does not run this")]
    fn follow(&mut self, epoch: Epoch, master: crate::MasterAddress) {
        if master.address.is_empty() {
            // No nameserver has named the master yet. The search for it has a warning of its own.
            return;
        }
        // The published state is still that of the former master. Its members have fitted it, as this replica has.
        let was_member = self.shared.published.state.borrow().sync_state_set.contains(&master.id);
        let link = slave::MasterLink {
            is_known_to_fit: was_member && self.shared.fits_set.load(Ordering::Acquire),
            has_refused_tls: false,
            master_signs: false,
            shared: self.shared.clone(),
            roles: self.requests.roles.clone(),
            runtime: self.requests.runtime.clone(),
            events: self.requests.events.clone(),
            me: self.shared.published.heartbeats.id(),
            epoch,
            master,
        };
        self.following = Some(tokio::spawn(link.run()));
    }

    fn ask(&mut self, ask: ControllerRequest) {
        self.requests.ask(ask);
    }

    fn propose(&mut self, epoch: Epoch, set: BTreeSet<BrokerId>, set_epoch: i32, purpose: ProposalPurpose) {
        self.requests.propose(epoch, set, set_epoch, purpose);
    }

    fn send_heartbeats(&mut self) {
        self.requests.send_heartbeats();
    }

    fn role_published(&mut self, state: &RoleState) {
        debug!(?state, "role state");
        self.requests.on_role(state);
    }

    fn alarm(&mut self, text: &str) {
        error!("{text}");
    }
}

/// Logs how a slave that is far behind catches up.
fn log_progress(slave: BrokerId, bytes: Offset, progress: CatchUpProgress, due: Option<ProgressReport>) {
    let CatchUpProgress { bytes_per_second, seconds_left } = progress;
    match due {
        Some(ProgressReport::FarBehind) => {
            info!(slave = slave.get(), bytes, bytes_per_second, seconds_left, "a slave is far behind")
        }
        Some(ProgressReport::CaughtUp) => info!(slave = slave.get(), "the slave has caught up"),
        None => {}
    }
}
