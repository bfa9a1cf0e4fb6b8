//! The tasks that ask for this replica's id and role, propose its SyncStateSet, and send its heartbeats. Their results
//! reach the replica as events. A broker and the simulation run the same tasks.
//!
//! If the role is fixed, the answers come from the broker's file ([`RoleSource::Fixed`]).

use crate::controllers::{Controllers, Heartbeat, Pace};
use crate::replica::enrolment::Input;
use crate::replica::role::{ControllerAnswer, ControllerRequest};
use crate::replica::sync_state_set::{CommittedSet, ProposalOutcome};
use crate::replica::{ProposalPurpose, ReplicaEvent};
use crate::role_source::RoleSource;
use crate::shared::Shared;
use crate::{Role, RoleState, neighbours};
use node::clock::monotonic_ms;
use node::properties::with_origins;
use node::task;
use node::task::join_all;
use parking_lot::Mutex;
use proto::{BrokerId, Epoch, Millis};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use store::Store;
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

const IDENTIFY_AGAIN: Duration = Duration::from_secs(1);
const NOTE_SERVICE: Duration = Duration::from_secs(1);
/// Pause before a heartbeat without an answer is repeated. It is short, because a controller that starts must hear of
/// this set before it takes the set for a new one.
const UNANSWERED_AGAIN: Duration = Duration::from_millis(100);
/// A broker that has served nobody for this long is to be replaced, although its heartbeats have a thread of their own.
/// Clients can keep a healthy one busy for 3 s.
const STUCK_MS: Millis = 15_000;
/// A damaged disk that has taken no write for this long counts as failed. The controllers keep a master with damage.
const STALLED_MS: Millis = 3_000;

/// Starts the requests of one replica. No method waits for an answer.
#[derive(Clone)]
pub struct RoleRequests {
    shared: Arc<Shared>,
    pub(crate) roles: RoleSource,
    /// Runs everything that asks the controllers or the nameservers. The tasks end with it.
    pub(crate) runtime: Handle,
    pub(crate) events: mpsc::Sender<ReplicaEvent>,
    heartbeat_now: Arc<Notify>,
}

impl RoleRequests {
    /// With controllers, begins to ask for the id and to send heartbeats. `promised` is the epoch on this replica's
    /// disk. Call this on the runtime that serves clients: until `end`, the heartbeats tell whether that one is stuck.
    pub(crate) fn start(
        shared: Arc<Shared>,
        roles: RoleSource,
        promised: Epoch,
        runtime: Handle,
        events: mpsc::Sender<ReplicaEvent>,
        end: CancellationToken,
    ) -> RoleRequests {
        let it = RoleRequests { shared, roles, runtime, events, heartbeat_now: Arc::default() };
        if let Some(controllers) = it.roles.controllers() {
            task::spawn(end.clone().run_until_cancelled_owned(note_service(it.shared.clone())));
            it.spawn(it.clone().identify(controllers.clone(), promised));
            it.spawn(end.clone().run_until_cancelled_owned(controllers.clone().look_up()));
            it.spawn(end.clone().run_until_cancelled_owned(controllers.clone().watch_groups()));
            let measuring = neighbours::measure(it.shared.clone(), controllers.clone());
            it.spawn(end.clone().run_until_cancelled_owned(measuring));
            it.spawn(end.run_until_cancelled_owned(it.clone().heartbeat_loops(controllers.clone())));
        }
        it
    }

    /// Asks a question. The answer is a [`ReplicaEvent::Answered`].
    pub fn ask(&self, ask: ControllerRequest) {
        let (it, heartbeat) = (self.clone(), current_heartbeat(&self.shared));
        self.spawn(async move {
            let answer = match &it.roles {
                RoleSource::Controllers(to) => ask_controllers(to, ask, heartbeat, it.shared.store.clone()).await,
                RoleSource::Fixed(fixed) => ControllerAnswer::View(fixed.view().await),
            };
            let _stopping = it.events.send(ReplicaEvent::Answered(ask, answer)).await;
        });
    }

    /// Proposes a SyncStateSet over its version `set_epoch`. The outcome is a [`ReplicaEvent::Proposed`].
    pub fn propose(&self, epoch: Epoch, set: BTreeSet<BrokerId>, set_epoch: i32, purpose: ProposalPurpose) {
        self.note_role(epoch);
        let (it, me) = (self.clone(), self.shared.published.heartbeats.id());
        self.spawn(async move {
            let outcome = match &it.roles {
                RoleSource::Controllers(to) => to.alter(me, epoch, set, set_epoch, purpose).await,
                // No other replica ever becomes the master, so the set is what this one says.
                RoleSource::Fixed(_) => ProposalOutcome::Accepted(CommittedSet::new(set, set_epoch + 1)),
            };
            let _stopping = it.events.send(ReplicaEvent::Proposed { epoch, outcome }).await;
        });
    }

    /// Sends a heartbeat to each controller now.
    pub fn send_heartbeats(&self) {
        self.heartbeat_now.notify_waiters();
    }

    /// Takes a role that the replica has published.
    pub fn on_role(&self, state: &RoleState) {
        if state.role != Role::Unassigned {
            self.note_role(state.master_epoch);
        }
    }

    /// Notes that the replica still handles events. Without this the heartbeats soon say that it cannot lead.
    pub fn on_tick(&self) {
        self.shared.replicated_at.store(monotonic_ms(), Ordering::Relaxed);
    }

    /// Notes this replica's role at `epoch` for later registrations. The role may be over by then.
    fn note_role(&self, epoch: Epoch) {
        if let Some(controllers) = self.roles.controllers() {
            controllers.step(Input::TookRole(self.shared.published.role_at(epoch)));
        }
    }

    fn spawn<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) {
        let _runtime = self.runtime.enter();
        task::spawn(work);
    }

    /// Gets the id of this replica. After a disk error it tries again, because the disk may recover.
    async fn identify(self, controllers: Arc<Controllers>, promised: Epoch) {
        let mut said = String::new();
        let id = loop {
            let why = match controllers.identify(&self.shared, promised).await {
                Ok(id) => break id,
                Err(e) => with_origins(&e.to_string(), &self.shared.config.origins),
            };
            if why != said {
                error!(%why, "this replica has no id and takes no part in its set; it tries again each second");
                said = why;
            }
            tokio::time::sleep(IDENTIFY_AGAIN).await;
        };
        info!(id = id.get(), "this replica's id");
        let _stopping = self.events.send(ReplicaEvent::Identified(id)).await;
    }

    /// Sends heartbeats to all controllers, also when their addresses change.
    async fn heartbeat_loops(self, controllers: Arc<Controllers>) {
        let mut addresses = controllers.addresses();
        loop {
            let each = addresses.borrow_and_update().clone().into_iter().map(Some).chain([None]);
            let loops = join_all(each.map(|it| self.clone().heartbeat_loop(controllers.clone(), it)));
            tokio::select! {
                biased;
                // `controllers` has the sender, so this does not fail.
                _ = addresses.changed() => {}
                _ = loops => {}
            }
        }
    }

    /// Sends heartbeats to one controller. A slow answer delays neither the next one nor those to other controllers.
    ///
    /// Without an address they go to a leader that the file does not name. It would take this replica for dead.
    async fn heartbeat_loop(self, controllers: Arc<Controllers>, address: Option<String>) {
        let RoleRequests { shared, events, heartbeat_now, .. } = self;
        let pace = Arc::new(Mutex::new(Pace::new(&shared.config, None, 0)));
        let mut next = Instant::now();
        let (again, is_waiting) = (Arc::new(Notify::new()), Arc::new(AtomicBool::new(false)));
        loop {
            tokio::select! {
                biased;
                () = tokio::time::sleep_until(next) => {}
                () = heartbeat_now.notified() => {}
                () = again.notified() => {}
            }
            let announced = *pace.lock();
            let (now, interval) = (Instant::now(), Duration::from_millis(announced.interval));
            // A late timer does not delay the next heartbeat too, which the controller would take for jitter.
            next = if next + interval > now { next.min(now) } else { now } + interval;
            if !shared.published.heartbeats.are_due(monotonic_ms()) {
                continue;
            }
            let Some(address) = address.clone().or_else(|| controllers.unlisted_leader()) else { continue };
            let heartbeat = Heartbeat {
                pace: shared.config.adaptive_heartbeats.then_some(announced),
                ..current_heartbeat(&shared)
            };
            let (controllers, events, shared, pace) =
                (controllers.clone(), events.clone(), shared.clone(), pace.clone());
            let (again, is_waiting) = (again.clone(), is_waiting.clone());
            task::spawn(async move {
                let sent = monotonic_ms();
                let answer = controllers.heartbeat(&address, &heartbeat).await;
                let wanted = answer.as_ref().and_then(|it| it.interval_mills);
                let new = Pace::new(&shared.config, wanted, monotonic_ms().saturating_sub(sent));
                // A new master does not wait out the interval that it had as a slave.
                if new.interval < std::mem::replace(&mut *pace.lock(), new).interval / 2 {
                    again.notify_one();
                }
                match answer {
                    // While the disk hangs, the queue is full. Its answers would be too old later.
                    Some(answer) => drop(events.try_send(ReplicaEvent::Heartbeat { sent, answer })),
                    None if is_waiting.swap(true, Ordering::Relaxed) => {}
                    None => {
                        tokio::time::sleep(UNANSWERED_AGAIN).await;
                        is_waiting.store(false, Ordering::Relaxed);
                        again.notify_one();
                    }
                }
            });
        }
    }
}

/// Notes again and again that the runtime of this task still runs.
async fn note_service(shared: Arc<Shared>) {
    loop {
        shared.served_at.store(monotonic_ms(), Ordering::Relaxed);
        tokio::time::sleep(NOTE_SERVICE).await;
    }
}

async fn ask_controllers(
    controllers: &Controllers,
    ask: ControllerRequest,
    current_heartbeat: Heartbeat,
    store: Arc<Store>,
) -> ControllerAnswer {
    match ask {
        ControllerRequest::Register | ControllerRequest::Withdraw(_) => {
            let answer = controllers.register(&current_heartbeat, ask.withdrawn()).await;
            if matches!(answer, ControllerAnswer::View(_)) {
                // Heartbeats do not wait for the disk.
                let reported = task::blocking(move || store.losses_reported()).await;
                if let Ok(Err(e)) = reported {
                    warn!(%e, "the next start will report again what was lost");
                }
            }
            answer
        }
        ControllerRequest::Elect => controllers.elect(current_heartbeat).await,
        ControllerRequest::Poll => controllers.poll().await,
    }
}

fn current_heartbeat(shared: &Shared) -> Heartbeat {
    let heartbeats = &shared.published.heartbeats;
    let signs_of_life = [&shared.served_at, &shared.replicated_at, &shared.writes_since];
    let signs_of_life = signs_of_life.map(|it| it.load(Ordering::Relaxed));
    let cannot_lead = heartbeats.cannot_lead() || is_stuck(&signs_of_life, &shared.store);
    // Consumers wait for a message that this disk has lost, and another master may have it. But if this replica is the
    // only one left, it is a better master than none.
    let is_master = shared.published.state.borrow().role == Role::Master;
    let store = &shared.store;
    Heartbeat {
        id: heartbeats.id(),
        epoch: shared.epochs.current().last_epoch(),
        promised: heartbeats.promised(),
        max_offset: store.max_offset(),
        confirm_offset: store.confirm_offset(),
        // The controllers do not elect a replica whose last disk probe is too old.
        disk_probe_age_ms: match is_master {
            _ if cannot_lead => u64::MAX,
            true => store.disk_probe_age_ms(),
            false => store.disk_write_age_ms(),
        },
        has_damage: store.has_lasting_damage() && !cannot_lead && store.disk_write_age_ms() <= STALLED_MS,
        min_offset: store.min_offset().max(0),
        lacks_nameserver: shared.lacks_nameserver.load(Ordering::Relaxed),
        has_wrong_address: shared.has_wrong_address.load(Ordering::Relaxed),
        is_full: shared.is_full.load(Ordering::Relaxed),
        latencies: *shared.latencies.lock(),
        pace: None,
    }
}

/// Whether one of these times is too long ago. A new master that reads its log's tail is slow, but not stuck. Its
/// successor may have to read as much, so that none would ever begin.
fn is_stuck(signs_of_life: &[Millis], store: &Store) -> bool {
    let is_old = |at: &Millis| monotonic_ms().saturating_sub(*at) > STUCK_MS;
    signs_of_life.iter().any(is_old) && is_old(&store.tail_read_at())
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::clock::{Virtual, simulate};
    use store::StoreConfig;

    #[test]
    fn a_replica_that_reads_a_long_tail_is_not_stuck() {
        let root = tempfile::tempdir().unwrap();
        let config = StoreConfig {
            root: root.path().into(),
            commit_log: root.path().join("commitlog"),
            commit_log_file_size: 4096,
            consume_queue_file_size: 200,
            flush: store::FlushDiskType::AsyncFlush,
            file_reserved_hours: 72,
            delay_levels: Default::default(),
            index: None,
            light_queues: false,
            replicated: true,
            has_master: true,
            has_id: false,
        };
        let (store, _) = Store::open(config).unwrap();
        store.append_replicated(0, &[0, 0, 1]).unwrap();
        let is_stuck_at = |monotonic_ms| {
            simulate(Virtual { monotonic_ms, wall_ms: 1 });
            is_stuck(&[0], &store)
        };
        assert!(is_stuck_at(2 * STUCK_MS));
        store.seal_tail().unwrap();
        assert!(!is_stuck_at(3 * STUCK_MS) && is_stuck_at(4 * STUCK_MS));
    }
}
