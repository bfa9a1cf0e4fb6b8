//! [`Replication`], the broker's handle to its replica: it starts and stops the replica, and admits and acknowledges
//! writes.

use crate::MetadataState;
use crate::controllers::{self, Controllers};
use crate::files::boot_ids::log_is_newer;
use crate::files::durable_file;
use crate::files::epoch_file::EpochFile;
use crate::files::identity::{Identity, IdentityFile};
use crate::files::promise_file::PromiseFile;
use crate::files::provenance::{Misfit, Provenance};
use crate::links::catch_up::ProgressMeter;
use crate::links::master::Listener;
use crate::pending_acks::AckState;
use crate::registered_replicas::check_master;
use crate::replica::epochs::EpochHistory;
use crate::replica::maximal_set::MaximalSet;
use crate::replica::published::Published;
use crate::replica::role::{Promise, RoleConfig};
use crate::replica::slave_probes::SlaveProbes;
use crate::replica::{Replica, ReplicaConfig, ReplicaEvent};
use crate::replica_addresses::OtherReplicas;
use crate::role_requests::RoleRequests;
use crate::role_source::{FixedRoles, RoleSource};
use crate::server::{EVENT_QUEUE, Server};
use crate::shared::Shared;
use crate::slave_access::KnownReplicas;
use crate::{
    Ack, Acknowledgement, EpochSpan, FixedRole, HaConfig, HaError, HaStatus, Refusal, Role, RoleState, TooFewInSync,
    WritePermit,
};
use node::clock::monotonic_ms;
use node::listener::BindError;
use node::remoting::Client;
use parking_lot::Mutex;
use proto::body::SyncStateSet;
use proto::body::{DeclarationCursor, DeclarationPage, DeclareAction, DeclareRequest};
use proto::header::{HoldWritesRequest, NotifyBrokerRoleChangedRequest};
use proto::release::FormatVersion;
use proto::remoting::Frame;
use proto::{BrokerId, Epoch, MASTER_ID, Millis, Offset};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use store::Store;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;
use tracing::warn;

/// How long a shutdown waits for writes under way to be acknowledged.
const DRAIN: Duration = Duration::from_millis(500);
/// Any epoch is newer than this one, also that of the fixed roles, which is 0.
const BEFORE_FIXED_ROLES: Promise = Promise { epoch: Epoch::NONE, master: None };

/// The broker's handle to its replica. Replication ends when the last handle is dropped.
pub struct Replication {
    shared: Arc<Shared>,
    events: mpsc::Sender<ReplicaEvent>,
    /// `None` without controllers.
    controllers: Option<Arc<Controllers>>,
    /// Kept here so that the channel stays open without controllers, too.
    format_version: watch::Sender<FormatVersion>,
    /// Runs the requests of `controllers`.
    runtime: tokio::runtime::Handle,
    /// The replicas of this set. `None` in a simulation.
    known_replicas: Option<Arc<KnownReplicas>>,
    /// Ends the thread and the background tasks. Cancelled by [`Replication::shutdown`] or with the last handle.
    end: CancellationToken,
    threads: Mutex<Vec<std::thread::JoinHandle<()>>>,
}

/// A replica that a simulation runs.
pub struct DetachedReplica {
    pub published: Arc<Published>,
    /// Takes what the replica has to react to.
    pub events: mpsc::Sender<ReplicaEvent>,
    /// Differs in each process.
    pub boot_id: String,
    /// The epoch of the promise on its disk.
    pub promised: Epoch,
}

impl Replication {
    /// Loads identity, epoch history and promise, binds the HA port, and starts the replication thread. Registration
    /// with the controllers follows in the background. A master with a fixed role is the master when this returns.
    ///
    /// Fails if a file cannot be used or belongs to another broker, or if another live broker has the same fixed role.
    /// In controller mode it also fails if the port is taken, or if the set has a live master without controllers.
    pub async fn start(
        mut config: HaConfig,
        store: Arc<Store>,
        client: Client,
        stop: CancellationToken,
    ) -> Result<Arc<Replication>, HaError> {
        let epochs = EpochFile::open(config.epoch_file.clone())?;
        let fixed_role = config.fixed_role;
        let (promise_file, promise) = match fixed_role {
            Some(role) => {
                if role.is_master() && (config.identity_file.exists() || epochs.current().last().is_some()) {
                    let effect = "if controllers elect another replica of this set, what it takes now will be cut";
                    let advice = "if the set has left its controllers, see `To go back` in docs/MIGRATION.md";
                    warn!(effect, advice, "this master has a fixed role, but its store has run with controllers");
                }
                if role.is_master() {
                    seal_log(&config, &store)?;
                }
                (None, BEFORE_FIXED_ROLES)
            }
            None => {
                let identity =
                    IdentityFile::new(config.identity_file.clone(), &config.cluster_name, &config.broker_name)
                        .load()?;
                if identity == Identity::Unknown {
                    check_master(&config, &client, store.max_offset()).await?;
                }
                let (file, promise) = load_promise(&config, identity, &store, &epochs)?;
                (Some(file), promise)
            }
        };
        let socket = match fixed_role {
            Some(_) => bind_or_choose(&mut config)?,
            None => bind(&config.ha_bind)?,
        };
        config.ha_address = advertised(&config.ha_address, &socket)?;
        let own_client = client.with_own_connections();
        let format_version = watch::Sender::new(0);
        let roles = match fixed_role {
            Some(role) => RoleSource::Fixed(Arc::new(FixedRoles::new(config.clone(), role, own_client))),
            None => {
                let boot_id = format!("{:016x}", node::random::id());
                let controllers = Controllers::new(config.clone(), own_client, boot_id, format_version.clone());
                RoleSource::Controllers(Arc::new(controllers))
            }
        };
        let replica_config = ReplicaConfig {
            role: RoleConfig {
                address: config.broker_address.clone(),
                poll_ms: config.sync_broker_metadata_period_ms.max(1),
                heartbeat_timeout_ms: config.heartbeat_timeout_ms,
                is_learner: config.async_learner && fixed_role.is_none(),
            },
            acknowledgement: config.acknowledgement,
            min_in_sync_replicas: config.min_in_sync_replicas,
            max_time_not_catchup_ms: config.ha_max_time_slave_not_catchup_ms,
            suspects_slaves: config.adaptive_heartbeats && fixed_role.is_none(),
        };
        let published = Arc::new(Published::default());
        let shared = Arc::new(Shared::new(config, store, epochs, published));
        let end = CancellationToken::new();
        close_gate_on(stop, end.clone(), shared.clone());
        complete_writes(&shared, end.clone());

        let (events, inbox) = mpsc::channel(EVENT_QUEUE);
        let (runtime, asking) = controllers::thread::start(end.clone()).map_err(no_thread)?;
        let known_replicas = Arc::new(KnownReplicas::new(shared.clone(), roles.clone(), runtime.clone()));
        match &roles {
            RoleSource::Controllers(_) => drop(runtime.spawn(known_replicas.clone().keep_fresh())),
            RoleSource::Fixed(fixed) => {
                let fixed = fixed.clone();
                let id = fixed_role.map_or(MASTER_ID, FixedRole::id);
                // The task fails only if it panics.
                let checked = runtime.spawn(async move { fixed.check_name().await }).await.unwrap_or(Ok(()));
                checked.inspect_err(|_| end.cancel())?;
                let _room = events.try_send(ReplicaEvent::Identified(id));
            }
        }
        let clients = tokio::runtime::Handle::current();
        let listener = Arc::new(Listener::new(shared.clone(), events.clone(), known_replicas.clone(), clients));
        let replica = Replica::new(replica_config, shared.published.clone(), promise);
        let controllers = roles.controllers().cloned();
        let requests =
            RoleRequests::start(shared.clone(), roles, promise.epoch, runtime.clone(), events.clone(), end.clone());
        let server = Server {
            shared: shared.clone(),
            requests,
            listener: listener.clone(),
            promise_file,
            following: None,
            meters: BTreeMap::new(),
            own_meter: ProgressMeter::default(),
        };
        let replicating = spawn(server, replica, inbox, listener, socket, end.clone())?;
        let (known_replicas, threads) = (Some(known_replicas), Mutex::new(vec![replicating, asking]));
        if fixed_role.is_some_and(FixedRole::is_master) {
            let mut state = shared.published.state.subscribe();
            let _published = state.wait_for(|it| it.role == Role::Master).await.map(drop);
        }
        Ok(Arc::new(Replication { shared, events, controllers, format_version, runtime, known_replicas, end, threads }))
    }

    /// A handle to a replica that a simulation runs. The simulation takes its events, and tells it of the epoch history
    /// ([`Replication::set_epochs`]) and of the slaves ([`Replication::set_status`]).
    pub fn detached(
        config: HaConfig,
        store: Arc<Store>,
        client: &Client,
        replica: DetachedReplica,
    ) -> (Arc<Replication>, RoleRequests) {
        let DetachedReplica { published, events, boot_id, promised } = replica;
        let format_version = watch::Sender::new(0);
        let own_client = client.with_own_connections();
        let controllers = Arc::new(Controllers::new(config.clone(), own_client, boot_id, format_version.clone()));
        let shared = Arc::new(Shared::new(config, store, EpochFile::detached(), published));
        let (end, threads) = (CancellationToken::new(), Mutex::default());
        complete_writes(&shared, end.clone());
        let (roles, runtime) = (RoleSource::Controllers(controllers.clone()), tokio::runtime::Handle::current());
        let requests =
            RoleRequests::start(shared.clone(), roles, promised, runtime.clone(), events.clone(), end.clone());
        let (controllers, known_replicas) = (Some(controllers), None);
        let replication =
            Replication { shared, events, controllers, format_version, runtime, known_replicas, end, threads };
        (Arc::new(replication), requests)
    }

    pub fn set_epochs(&self, history: EpochHistory) {
        self.shared.epochs.set(history);
    }

    pub fn set_status(&self, status: HaStatus) {
        self.shared.status.store(Arc::new(status));
    }

    pub fn state(&self) -> watch::Receiver<RoleState> {
        self.shared.published.state.subscribe()
    }

    /// Calls `observe` with the present role, and then on the replica's task with each one before anybody else sees it.
    /// It must not wait.
    pub fn observe_roles(&self, observe: impl Fn(&RoleState) + Send + 'static) {
        self.shared.published.observe_roles(Box::new(observe));
    }

    /// The cluster's format version, which never decreases. Baton's controllers tell it before they give a role. It is
    /// 0 until then, with fixed roles, and with RocketMQ's controllers.
    pub fn format_version(&self) -> watch::Receiver<FormatVersion> {
        self.format_version.subscribe()
    }

    /// The HA address that slaves connect to. If `haListenPort` is 0, it contains the port that the system chose.
    pub fn ha_address(&self) -> &str {
        &self.shared.config.ha_address
    }

    /// Whether a replica of this set may connect from this address, as far as the controllers have reported, or the
    /// nameservers if the roles are fixed.
    pub fn is_replica(&self, address: IpAddr) -> bool {
        self.known_replicas.as_ref().is_some_and(|it| it.admits(address))
    }

    /// The other replicas of the set. `None` if no controller answers.
    pub async fn other_replicas(&self) -> Option<OtherReplicas> {
        // A slave that has not compared its log may have another one than its master.
        if matches!(self.shared.config.fixed_role, Some(FixedRole::Slave(_))) && !self.log_matched_master() {
            return None;
        }
        match &self.known_replicas {
            Some(known_replicas) => known_replicas.other_replicas().await,
            None => self.controllers.as_ref()?.other_replicas(self.shared.published.heartbeats.id()).await,
        }
    }

    /// Asks this slave's master for the offset of its oldest byte. `None` without controllers, without a master, or if
    /// the master does not answer.
    pub async fn min_offset_of_master(&self) -> Option<Offset> {
        let Role::Slave { master } = self.shared.published.state.borrow().role.clone() else { return None };
        let controllers = self.controllers.clone()?;
        // The client's connections belong to the runtime that sends the heartbeats.
        self.runtime.spawn(async move { controllers.oldest_offset(&master).await }).await.ok()?
    }

    /// Reads or changes the cluster's declaration. The error says why the controllers have not confirmed that.
    pub async fn declare(&self, after: DeclarationCursor, action: DeclareAction) -> Result<DeclarationPage, String> {
        let controllers = self.controllers.clone().ok_or("this broker has no controllers")?;
        let (broker_name, boot_id) = (self.shared.config.broker_name.clone(), controllers.boot_id().to_owned());
        // Not on the thread of the heartbeats, because a page takes milliseconds.
        let body = proto::json::to_vec(&DeclareRequest { broker_name, boot_id, after, action });
        let request = Frame::request(proto::code::request::BATON_DECLARE).with_body(body);
        let call = {
            let _runtime = self.runtime.enter();
            node::task::spawn(async move { controllers.call_leader(request).await })
        };
        serde_json::from_slice(&call.await.map_err(|error| error.to_string())??.body).map_err(|error| error.to_string())
    }

    /// Handles BATON_LAST_HEARTBEAT (31012): whether the master answers this slave within `wait`, or sends it bytes.
    /// `None` unless this replica follows that master.
    pub async fn hears_master(&self, id: BrokerId, wait: Duration) -> Option<bool> {
        let Role::Slave { master } = self.shared.published.state.borrow().role.clone() else { return None };
        let (controllers, end) =
            (self.controllers.clone().filter(|_| master.id == id)?, self.shared.store.max_offset());
        let call = {
            let _runtime = self.runtime.enter();
            node::task::spawn(async move { controllers.reaches(&master.address, wait).await })
        };
        Some(call.await.ok()? || self.shared.store.max_offset() > end)
    }

    /// Admits a write if this replica is the master and its set has its minimum of members.
    pub fn admit(&self) -> Result<WritePermit, Refusal> {
        self.shared.published.admit()
    }

    /// Fails while this master's set is below its minimum, even if a spare may join soon.
    pub fn check_minimum(&self) -> Result<(), TooFewInSync> {
        self.shared.published.check_minimum()
    }

    pub fn gate(&self) -> crate::Gate {
        self.shared.published.gate()
    }

    /// Ends when [`Replication::gate`] may answer differently than it does after this call.
    pub fn gate_changed(&self) -> tokio::sync::futures::Notified<'_> {
        self.shared.published.gate_changed.notified()
    }

    /// Returns a future that ends when no planned change holds appends any more (S10), at the latest after `limit`.
    /// `None` if appends are not held.
    pub fn held(&self, limit: Duration) -> Option<impl Future<Output = ()> + Send + 'static + use<>> {
        if !self.shared.published.is_held() {
            return None;
        }
        let shared = self.shared.clone();
        Some(async move {
            let released = async {
                loop {
                    // Register for the notification before the check. A change between the two would otherwise be
                    // missed.
                    let mut moved = std::pin::pin!(shared.published.gate_changed.notified());
                    moved.as_mut().enable();
                    if !shared.published.is_held() {
                        return;
                    }
                    moved.await;
                }
            };
            let _still_held = tokio::time::timeout(limit, released).await;
        })
    }

    /// Handles BATON_HOLD_WRITES (31002), the first step of a planned change of master (S10). Holds appends, and
    /// returns the log's end once the target has the whole log and all of it is confirmed. An error says why that
    /// failed. Appends then go on if this replica is still the master.
    pub async fn hold_writes(&self, request: HoldWritesRequest) -> Result<Offset, String> {
        if self.shared.config.fixed_role.is_some() {
            return Err("this broker is not in controller mode".to_owned());
        }
        let (done, answer) = oneshot::channel();
        self.events.send(ReplicaEvent::Hold { request, done }).await.map_err(|_| "the broker is stopping")?;
        answer.await.map_err(|_| "this replica has stopped being the master".to_owned())?
    }

    /// Handles BATON_RELEASE_WRITES (31003): the planned change is cancelled, and appends go on.
    pub async fn release_writes(&self, epoch: Epoch) {
        let _stopping = self.events.send(ReplicaEvent::Release { epoch }).await;
    }

    /// Gives mastership to another member before a shutdown (S10). Returns when this replica is no longer the master.
    /// An error says why it still is.
    pub async fn hand_over(&self, limit: Duration) -> Result<(), String> {
        let Some(controllers) = self.controllers.as_ref() else { return Ok(()) };
        let mut state = self.state();
        if state.borrow().role != Role::Master {
            return Ok(());
        }
        let id = state.borrow().broker_id;
        let handed = async {
            controllers.switch_away(id).await?;
            state.wait_for(|it| it.role != Role::Master).await.map_err(|e| e.to_string()).map(drop)
        };
        tokio::time::timeout(limit, handed).await.unwrap_or_else(|_| Err(format!("no answer within {limit:?}")))
    }

    /// Waits until everything below `end` may be acknowledged, until `slaveTimeout` has passed, or until the mastership
    /// ends. A master with a fixed role may wait for no slave, and then not for its own disk either (S11).
    pub fn acknowledged(&self, permit: WritePermit, end: Offset) -> impl Future<Output = Ack> + Send + 'static + use<> {
        let config = &self.shared.config;
        let at_once = match (config.fixed_role, config.acknowledgement) {
            (Some(FixedRole::AsyncMaster), _) => Some(Ack::Acknowledged),
            (Some(FixedRole::SyncMaster), Acknowledgement::InSyncReplicas(copies))
                if self.shared.published.in_sync_count() < copies =>
            {
                Some(Ack::SlaveNotAvailable)
            }
            _ => None,
        };
        let standing = match at_once {
            Some(ack) => AckState::Known(ack),
            None => self.shared.published.pending_acks.add(permit.mastership_id, end),
        };
        async move {
            match standing {
                AckState::Known(ack) => ack,
                AckState::Waits(receiver) => receiver.await.unwrap_or(Ack::Deposed),
            }
        }
    }

    /// Takes a controller's notification (1008), unless it is for another broker set or process, or this role is fixed.
    /// If the event queue is full, the notification is dropped, and the next poll brings the same news.
    pub fn on_role_notification(&self, header: NotifyBrokerRoleChangedRequest, body: SyncStateSet) {
        if self.controllers.as_ref().is_some_and(|it| it.enrolment.lock().checks_next_role()) {
            return self.ask_controllers();
        }
        let ours = header.broker_name.as_ref().is_none_or(|it| *it == self.shared.config.broker_name)
            && header.boot_id.as_deref().is_none_or(|it| Some(it) == self.boot_id());
        let view = controllers::notified(header, body);
        if ours
            && self.shared.config.fixed_role.is_none()
            && !self.controllers.as_ref().is_some_and(|it| it.names_other_process(&view))
            && let Err(e) = self.events.try_send(ReplicaEvent::Notified(view))
        {
            warn!(%e, "a role change notification was dropped");
        }
    }

    /// Asks the controllers now who is master, because somebody who cannot prove to be one of them says that it has
    /// changed.
    pub fn ask_controllers(&self) {
        // If the event queue is full, the next poll brings the news.
        let _full = self.events.try_send(ReplicaEvent::PollNow);
    }

    /// Milliseconds until this master's lease ends (S5). 0 without a lease, and on a slave.
    pub fn lease_left_ms(&self) -> Millis {
        let is_master = self.shared.published.state.borrow().role == Role::Master;
        let until = if is_master { self.shared.published.lease.lock().until() } else { 0 };
        until.saturating_sub(monotonic_ms())
    }

    /// Whether another replica may already be the master. That is so when this replica's lease has run out (S5), or
    /// when a planned change may have been committed (S10). Controllers that grant no leases count only for the latter.
    pub fn may_be_deposed(&self) -> bool {
        self.shared.published.lease.lock().may_be_deposed(monotonic_ms())
    }

    /// Whether no successor had been elected at `time`: a heartbeat that was sent later has got a lease. An older lease
    /// does not prove that for a strict master, because a new leader of the controllers does not wait for it (S5). True
    /// under controllers that grant no leases.
    pub fn was_master_at(&self, time: Millis) -> bool {
        let asked_at = *self.shared.published.lease_asked_at.borrow();
        asked_at == 0 || asked_at > time
    }

    /// Returns when [`Replication::was_master_at`] has become true.
    pub async fn until_confirmed_for(&self, time: Millis) {
        let mut asked_at = self.shared.published.lease_asked_at.subscribe();
        let _never_closed = asked_at.wait_for(|asked_at| *asked_at == 0 || *asked_at > time).await.map(drop);
    }

    pub fn slave_probes(&self) -> &SlaveProbes {
        &self.shared.published.slave_probes
    }

    /// The epoch history of the log, oldest epoch first. With a fixed role the whole log is of epoch 0.
    pub fn epochs(&self) -> Vec<EpochSpan> {
        if self.shared.config.fixed_role.is_some() {
            return vec![EpochSpan { epoch: Epoch::ZERO, start: 0, end: i64::MAX }];
        }
        let history = self.shared.epochs.current();
        let entries = history.entries();
        let ends = entries.iter().skip(1).map(|it| it.start).chain(std::iter::once(i64::MAX));
        entries.iter().zip(ends).map(|(it, end)| EpochSpan { epoch: it.epoch, start: it.start, end }).collect()
    }

    /// See [`HaConfig::for_replicas`].
    pub fn for_replicas(&self, client: Client) -> Client {
        self.shared.config.for_replicas(client)
    }

    /// The last epoch in this replica's log. If it equals the epoch of the role, this log is the same as the master's
    /// below the start of that epoch.
    pub fn log_epoch(&self) -> Epoch {
        self.shared.epochs.current().last_epoch()
    }

    /// Waits until [`Replication::log_epoch`] is at least `epoch`.
    pub async fn log_epoch_reached(&self, epoch: Epoch) {
        self.shared.epochs.reached(epoch).await;
    }

    pub fn status(&self) -> HaStatus {
        let status = (**self.shared.status.load()).clone();
        HaStatus { master_max_offset: self.shared.store.max_offset(), ..status }
    }

    /// Says why this replica copies nothing from its master, and what an operator can do.
    pub fn trouble(&self) -> Option<String> {
        self.shared.trouble.load().as_deref().cloned()
    }

    /// The id by which the controllers know this process. `None` without controllers.
    pub fn boot_id(&self) -> Option<&str> {
        self.controllers.as_ref().map(|it| it.boot_id())
    }

    /// How many writes wait for replicas.
    pub fn unconfirmed_writes(&self) -> usize {
        self.shared.published.pending_acks.sweep()
    }

    /// Whether this slave copies its master's log at present, and both logs have the same messages so far.
    pub fn copies_master(&self) -> bool {
        self.shared.copying_from.load().is_some() && self.log_matched_master()
    }

    /// Whether this slave's log was a copy of the master's when the two were last compared. The master may be away.
    pub fn log_matched_master(&self) -> bool {
        self.shared.matches_master.load(Ordering::Acquire)
    }

    /// Whether this slave keeps messages that its master lacks. Their queue offsets stand for other messages there.
    pub fn has_other_log(&self) -> bool {
        self.shared.other_log.is_set()
    }

    /// Whether all of this slave's messages are from the time of fixed roles, and have not matched its master's yet.
    /// Such a log stays if it differs, and an operator decides (S9).
    pub fn may_keep_other_log(&self) -> bool {
        let (store, history) = (&self.shared.store, self.shared.epochs.current());
        let is_before_epochs = history.entries().first().is_none_or(|it| store.max_offset() <= it.start);
        is_before_epochs && store.max_offset() > store.min_offset().max(0) && !self.log_matched_master()
    }

    /// Tells the controllers whether this replica would refuse sends for lack of room. They then prefer another master.
    pub fn report_full_disk(&self, is_full: bool) {
        self.shared.is_full.store(is_full, Ordering::Relaxed);
    }

    /// Tells the controllers whether no nameserver registers this replica. They then prefer another master.
    pub fn report_no_nameserver(&self, lacks_nameserver: bool) {
        self.shared.lacks_nameserver.store(lacks_nameserver, Ordering::Relaxed);
    }

    /// Tells the controllers whether another broker answers at this replica's address. They then prefer another master.
    pub fn report_wrong_address(&self, is_wrong: bool) {
        self.shared.has_wrong_address.store(is_wrong, Ordering::Relaxed);
    }

    /// Keeps RocketMQ's brokers out of the SyncStateSet while the set has packs. With fixed roles nobody is elected.
    pub fn report_packs(&self, has_packs: bool) {
        self.shared.published.has_packs.store(has_packs && self.shared.config.fixed_role.is_none(), Ordering::Relaxed);
    }

    /// What [`Self::report_full_disk`] has last reported.
    pub fn has_full_disk(&self) -> bool {
        self.shared.is_full.load(Ordering::Relaxed)
    }

    /// Limits how many bytes per second each replica copies that is far behind. `None` is no limit.
    pub fn limit_copying(&self, bytes_per_second: Option<u64>) {
        self.shared.copy_limit.store(bytes_per_second.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Reports which topics, groups and settings of the mastership at `epoch` a slave has (S13). A Baton slave joins
    /// the SyncStateSet only when it has all of them, and leaves it when it makes no progress. RocketMQ's slaves join
    /// without them.
    pub fn report_metadata(&self, epoch: Epoch, slave: BrokerId, state: MetadataState) {
        self.shared.published.metadata_reports.lock().add(epoch, slave, state);
    }

    /// Reports how much later than the fastest slave this one has stored an update of the tables.
    pub fn report_update_lag(&self, epoch: Epoch, slave: BrokerId, lag: Millis) {
        self.shared.published.metadata_reports.lock().lags.push((epoch, slave, lag));
    }

    /// The replicas that must have a change of topics or groups before it is acknowledged (S13). A proposed member
    /// counts from the moment of the proposal. `None` if this replica is not the master; that is published before the
    /// new role.
    pub fn required_replicas(&self) -> watch::Receiver<Option<MaximalSet>> {
        self.shared.published.required_replicas.subscribe()
    }

    /// Stops writes, waits at most 500 ms for acknowledgements under way, disconnects from the controllers, and closes
    /// the replication connections.
    pub async fn shutdown(&self) {
        self.shared.published.close_gate("shutting down");
        self.shared.store.close_writes("shutting down");
        let drained = async {
            while self.shared.published.pending_acks.sweep() > 0 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        if tokio::time::timeout(DRAIN, drained).await.is_err() {
            warn!("shutting down with writes that not all of the SyncStateSet has confirmed");
        }
        self.end.cancel();
        // The controllers see the closed connection. They find that the HA address refuses connections too, and elect
        // another master at once (S6).
        if let Some(it) = &self.controllers {
            it.disconnect();
        }
        let threads = std::mem::take(&mut *self.threads.lock());
        let ended = move || threads.into_iter().for_each(|it| drop(it.join()));
        let _panicked = node::task::blocking(ended).await;
    }
}

impl Drop for Replication {
    fn drop(&mut self) {
        self.end.cancel();
    }
}

/// Loads the promise, and removes epochs that begin beyond the log's end from the history. The promise file is written
/// first, because a removed epoch may be the promised one.
fn load_promise(
    config: &HaConfig,
    identity: Identity,
    store: &Store,
    epochs: &EpochFile,
) -> Result<(PromiseFile, Promise), HaError> {
    let owner_file = config.promise_file.with_added_extension("owner");
    let own = format!("{}/{}", config.cluster_name, config.broker_name);
    let mut history: EpochHistory = (*epochs.current()).clone();
    let found = Provenance {
        log_end: store.max_offset(),
        identity,
        is_log_newer: log_is_newer(&config.boot_ids_files, history.last().is_some()),
        has_epoch_file: durable_file::read_text(&config.epoch_file) != Ok(None),
        has_promise_file: config.promise_file.exists(),
        has_epochs: history.last_epoch() > Epoch::ZERO,
        has_epochs_beyond_log: history.trim_to(store.max_offset()),
        owner: durable_file::read_text(&owner_file).unwrap_or_default(),
    };
    let misfit = found.misfit(&own);
    match &misfit {
        Some(it @ Misfit::LogIsNewer) => return Err(durable_file::failed(&config.boot_ids_files[1], it)),
        Some(it @ Misfit::EpochsAreMissing) => return Err(durable_file::failed(&config.epoch_file, it)),
        // Before the promise file, which from then on shows that this one has existed.
        _ if !found.has_epoch_file => epochs.check_disk()?,
        _ => {}
    }
    let (mut file, kept) = PromiseFile::open(config.promise_file.clone())?;
    // Only now: the promise file is locked, so no running broker uses it.
    if let Some(it @ Misfit::OtherSet { .. }) = &misfit {
        return Err(durable_file::failed(&owner_file, it));
    }
    if found.owner.as_ref() != Some(&own) {
        // A replica with a full disk has to start. Its next start tries again.
        let _noted = durable_file::replace(&owner_file, own.as_bytes());
    }
    misfit.map_or(Ok(()), |it| Err(durable_file::failed(&config.epoch_file, &it)))?;
    let promise = Promise::found(kept, epochs.current().last_epoch());
    if found.has_epochs_beyond_log {
        warn!(log_end = store.max_offset(), "the log has lost its tail: forgetting the epochs that began in it");
        file.save(promise)?;
        epochs.save(history)?;
    }
    Ok((file, promise))
}

/// Seals the log of a master with a fixed role, so that it can append. If that fails, the start fails, because no other
/// replica can take over.
fn seal_log(config: &HaConfig, store: &Store) -> Result<(), HaError> {
    let path = config.epoch_file.parent().unwrap_or(&config.epoch_file).display().to_string();
    store.seal_tail().map(drop).map_err(|e| HaError::File { path, why: e.to_string() })
}

fn bind(address: &str) -> Result<std::net::TcpListener, HaError> {
    let bound = address.parse().map_err(std::io::Error::other).and_then(node::listener::bind_socket);
    let cure = "free the port or set haListenPort";
    Ok(bound.map_err(|e| BindError { address: address.to_owned(), why: format!("{e}; {cure}") })?)
}

/// Binds the HA port, or one that the system chooses if another process has it. Clients need this broker, even if no
/// slave ever comes. Slaves ask for the address, so they find any port.
fn bind_or_choose(config: &mut HaConfig) -> Result<std::net::TcpListener, HaError> {
    let taken = match bind(&config.ha_bind) {
        Ok(socket) => return Ok(socket),
        Err(e) => e,
    };
    for address in [&mut config.ha_bind, &mut config.ha_address] {
        if let Some((host, _)) = address.rsplit_once(':') {
            *address = format!("{host}:0");
        }
    }
    let socket = bind(&config.ha_bind)?;
    warn!(%taken, "slaves connect to a port that the system has chosen");
    Ok(socket)
}

/// The HA address as other processes see it. If `haListenPort` is 0, it gets the port that the system chose, as in
/// RocketMQ.
fn advertised(configured: &str, socket: &std::net::TcpListener) -> Result<String, HaError> {
    let local = socket.local_addr().map_err(|e| BindError { address: configured.to_owned(), why: e.to_string() })?;
    Ok(configured.strip_suffix(":0").map_or_else(|| configured.to_owned(), |host| format!("{host}:{}", local.port())))
}

/// Starts the task that answers waiting writes. Call this on the runtime that serves clients.
fn complete_writes(shared: &Shared, end: CancellationToken) {
    let (published, timeout) = (shared.published.clone(), Duration::from_millis(shared.config.slave_timeout_ms));
    node::task::spawn(async move { end.run_until_cancelled(published.pending_acks.run(timeout)).await });
}

/// Refuses writes as soon as the process is asked to stop. Connections stay open until [`Replication::shutdown`].
#[expect(clippy::disallowed_methods, reason = "the simulation does not run this")]
fn close_gate_on(stop: CancellationToken, end: CancellationToken, shared: Arc<Shared>) {
    tokio::spawn(async move {
        tokio::select! {
            () = stop.cancelled() => {
                shared.published.close_gate("shutting down");
                shared.store.close_writes("shutting down");
            }
            () = end.cancelled() => {}
        }
    });
}

/// Starts the replication thread, which runs the replica and all HA connections. The listener ends with it.
#[expect(clippy::disallowed_methods, reason = "the simulation does not run this")]
fn spawn(
    server: Server,
    replica: Replica,
    inbox: mpsc::Receiver<ReplicaEvent>,
    listener: Arc<Listener>,
    socket: std::net::TcpListener,
    end: CancellationToken,
) -> Result<std::thread::JoinHandle<()>, HaError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(no_thread)?;
    let stop_listening = CancellationToken::new();
    let listening = listen(listener, socket, runtime.handle().clone(), stop_listening.clone()).map_err(no_thread)?;
    let stop_listening = stop_listening.drop_guard();
    let work = move || {
        runtime.block_on(server.run(replica, inbox, end));
        drop(stop_listening);
        let _port_is_free = listening.join();
        // As in `controllers::thread`.
        runtime.shutdown_background();
    };
    std::thread::Builder::new().name("replication".to_owned()).spawn(work).map_err(no_thread)
}

/// Starts the listener's thread. The threads that serve messages interrupt it.
#[expect(clippy::disallowed_methods, reason = "the simulation does not run this")]
fn listen(
    listener: Arc<Listener>,
    socket: std::net::TcpListener,
    replication: tokio::runtime::Handle,
    stop: CancellationToken,
) -> std::io::Result<std::thread::JoinHandle<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let socket = {
        let _runtime = runtime.enter();
        tokio::net::TcpListener::from_std(socket)?
    };
    let work = move || {
        node::time_slice::preemptible(|| runtime.block_on(stop.run_until_cancelled(listener.run(socket, replication))));
        runtime.shutdown_background();
    };
    std::thread::Builder::new().name("ha-listener".to_owned()).spawn(work)
}

fn no_thread(error: std::io::Error) -> HaError {
    HaError::Bind(BindError { address: "HA listener".to_owned(), why: error.to_string() })
}
