//! The state that all request handlers share: the store, replication, the tables, and the connections of clients.

use crate::access_control::AccessControl;
use crate::acting::OtherMasters;
use crate::config::Config;
use crate::consume::long_polling::LongPolling;
use crate::forward::inbox::Forward;
use crate::hand_over::Deliveries;
use crate::lite_topics::LiteSubscriptions;
use crate::long_answers::LongAnswers;
use crate::metadata::replication::{MetadataReplication, NotReplicated};
use crate::metadata::{Applied, Metadata, MetadataError};
use crate::metrics::Metrics;
use crate::new_groups::NewGroups;
use crate::pop::Pops;
use crate::repair::Members;
use crate::routes::Routes;
use crate::statistics::Statistics;
use crate::tables::clients::{self, ConnectionId, Consumers};
use crate::tables::coming_queues::ComingQueues;
use crate::tables::{Change, ClientTable, CopyBudget, Creations, QueueLocks, Rebalances};
use crate::timers::Timers;
use crate::transactions::claims::Transactions;
use arc_swap::ArcSwap;
use ha::{FixedRole, Replication, Role, RoleState, TooFewInSync};
use node::clock::{monotonic_ms, wall_ms};
use node::fair_semaphore::FairSemaphore;
use node::log_limiter::LogLimiter;
use node::remoting::{Client, Connection};
use parking_lot::Mutex;
use proto::code::{request, response};
use proto::header::NotifyConsumerIdsChangedRequest;
use proto::message::MIN_SIZE;
use proto::{BrokerId, Command, Epoch, MASTER_ID, Millis, Offset};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use store::{DelayLevels, LogSlice, Store, StoreError};
use tokio::sync::{Semaphore, watch};

/// How long a change waits until a new master owns its tables. This takes a millisecond; longer means that the broker
/// is stopping.
const TAKEOVER: Duration = Duration::from_secs(1);
/// How long a request to create a topic waits while the topic is being deleted. Slaves take up to 3 s to confirm a
/// deletion.
const DELETION: Duration = Duration::from_secs(5);
/// How long a replica that has left the SyncStateSet may take to start again and to catch up, in ms.
pub const LONGEST_ABSENCE_MS: Millis = 600_000;
/// How often a slave checks whether it has to act for its master.
const ACTING_PERIOD: Duration = Duration::from_secs(1);
/// Long answers of each kind that are computed at a time. Sends have the rest of the machine.
const LONG_WORK: usize = 2;
/// Slaves that copy the settings at a time. Without a secret anybody can claim to be one, and each gets replies.
pub const MOST_SLAVES: usize = 32;
/// So many topics are deleted at a time. They share the writes of the table.
const DELETION_TASKS: usize = 256;

/// Time between two looks whether the queues have a message.
const DISPATCH_INTERVAL: Duration = Duration::from_millis(1);

static TABLE_IS_FULL: LogLimiter = LogLimiter::new();
static BEYOND_THE_END: LogLimiter = LogLimiter::new();

pub struct Broker {
    /// The configuration with which the broker was started. [`Broker::live`] has what operators have changed since.
    pub config: Config,
    live: ArcSwap<Config>,
    /// Held while an operator changes the configuration.
    pub configuring: tokio::sync::Mutex<()>,
    /// Held while the messages of removed topics are deleted.
    pub deleting: tokio::sync::Mutex<()>,
    /// The address that clients are told, `brokerIP1:port`.
    pub address: String,
    /// The address that records and message ids contain.
    pub store_host: SocketAddr,
    pub ha_address: String,
    pub store: Arc<Store>,
    pub replication: Arc<Replication>,
    pub role: watch::Receiver<RoleState>,
    pub metadata: Metadata,
    pub metadata_replication: MetadataReplication,
    pub access_control: AccessControl,
    /// For questions to nameservers and other broker sets.
    pub peers: Client,
    /// Consumer groups that have just begun to read a topic here.
    pub new_groups: Mutex<NewGroups>,
    pub coming_light_queues: Mutex<ComingQueues>,
    pub clients: Arc<Mutex<ClientTable>>,
    rebalances: Mutex<Rebalances>,
    pub locks: Mutex<QueueLocks>,
    /// Consumer groups that clients have just created.
    pub creations: Mutex<Creations>,
    /// Limits the copies of stored messages that small requests cause.
    pub copies: Mutex<CopyBudget>,
    pub deliveries: Deliveries,
    pub long_answers: Mutex<LongAnswers>,
    /// Limits how many long answers of each kind are computed at a time.
    pub long_work: [FairSemaphore; 8],
    /// Limits the changes of the configuration that go on without their clients.
    pub configuration_tasks: Arc<Semaphore>,
    /// The same for deletions of topics.
    pub deletion_tasks: Arc<Semaphore>,
    pub long_polling: LongPolling,
    pub forward: Forward,
    pub delay_levels: DelayLevels,
    pub transactions: Transactions,
    pub pops: Pops,
    /// The lite topics that each client reads.
    pub lite_topics: Mutex<LiteSubscriptions>,
    /// The routes of topics in the whole cluster.
    pub routes: Routes,
    /// Where messages go that this replica cannot append while it acts for its master.
    pub other_masters: OtherMasters,
    pub timers: Timers,
    pub statistics: Statistics,
    pub metrics: Metrics,
    /// Whether a nameserver has registered this process. Until then no client finds it.
    pub announced: AtomicBool,
    /// Whether another broker answers at [`Broker::address`].
    pub is_address_taken: AtomicBool,
    /// The nameservers that have answered the last registration.
    pub reached_nameservers: Mutex<BTreeSet<String>>,
    /// Changes when the broker should register before the next period.
    pub registration: watch::Sender<u64>,
    /// Has a receiver for each open connection that has sent through the failover alias at this slave.
    pub alias_users: watch::Sender<()>,
    connections: Mutex<BTreeMap<ConnectionId, Arc<Connection>>>,
    /// The connections over which slaves copy this master's settings.
    slaves: Mutex<BTreeMap<BrokerId, Arc<Connection>>>,
    /// The log's end when this replica became master. Until the queues reach it, an offset beyond a queue's end may
    /// still be right.
    promoted_at: AtomicI64,
    /// The epoch of that promotion.
    promoted_epoch: AtomicI32,
    /// Wall clock in ms when this replica became master.
    promoted_ms: AtomicI64,
    /// Sequence number of the newest consumer offset when this replica became master.
    promoted_sequence: AtomicU64,
    /// Until when a replica that was in sync may come back, on the monotonic clock in ms. The largest number while
    /// others are in sync.
    copies_until: AtomicU64,
    members: Mutex<Members>,
    /// Where the log ended when this process began.
    opened_at: Offset,
    /// `namesrvAddr`, which an operator may change while the broker runs.
    pub namesrv_addr: watch::Sender<Option<String>>,
    /// Why this process cannot go on; `None` while it can.
    pub failed: watch::Sender<Option<&'static str>>,
    /// Set as soon as the process is told to end, so that load balancers look elsewhere. It still serves.
    pub leaving: AtomicBool,
    /// Set when another replica has taken over, or none could. The process begins no new work.
    pub stopping: AtomicBool,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    #[error(transparent)]
    NotReplicated(#[from] NotReplicated),
    /// Nothing was changed.
    #[error(transparent)]
    TooFew(#[from] TooFewInSync),
}

impl ChangeError {
    /// Whether another replica is, or is about to be, the master.
    pub fn is_deposition(&self) -> bool {
        matches!(
            self,
            ChangeError::Metadata(MetadataError::NotMaster) | ChangeError::NotReplicated(NotReplicated::Deposed)
        )
    }
}

pub struct Parts {
    pub config: Config,
    pub address: String,
    pub store_host: SocketAddr,
    pub ha_address: String,
    pub store: Arc<Store>,
    pub replication: Arc<Replication>,
    pub metadata: Metadata,
    pub access_control: AccessControl,
    /// For requests to nameservers and other brokers.
    pub client: Client,
}

impl Broker {
    pub fn new(parts: Parts) -> Arc<Broker> {
        let Parts { config, address, store_host, ha_address, store, replication, metadata, access_control, client } =
            parts;
        let opened_at = store.max_offset();
        // A master with a fixed role knows only the slaves that have connected. The slaves of a SYNC_MASTER may still
        // be starting.
        let copies_until = AtomicU64::new(match config.fixed_role() {
            None => Millis::MAX,
            Some(FixedRole::SyncMaster) => monotonic_ms() + LONGEST_ABSENCE_MS,
            Some(FixedRole::AsyncMaster | FixedRole::Slave(_)) => 0,
        });
        replication.limit_copying(config.copy_limit());
        Arc::new(Broker {
            role: replication.state(),
            statistics: Statistics::new(monotonic_ms(), wall_ms()),
            metrics: Metrics::new(&config.broker_cluster_name, &config.broker_name),
            delay_levels: config.delay_levels(),
            live: ArcSwap::from_pointee(config.clone()),
            namesrv_addr: watch::Sender::new(config.namesrv_addr.clone()),
            configuring: tokio::sync::Mutex::default(),
            deleting: tokio::sync::Mutex::default(),
            config,
            address,
            store_host,
            ha_address,
            store,
            replication,
            metadata,
            metadata_replication: MetadataReplication::default(),
            access_control,
            peers: client.clone(),
            new_groups: Mutex::default(),
            coming_light_queues: Mutex::default(),
            clients: Arc::default(),
            rebalances: Mutex::default(),
            locks: Mutex::default(),
            creations: Mutex::default(),
            copies: Mutex::default(),
            deliveries: Deliveries::default(),
            long_answers: Mutex::default(),
            long_work: std::array::from_fn(|_| FairSemaphore::new(LONG_WORK)),
            configuration_tasks: Arc::new(Semaphore::new(1)),
            deletion_tasks: Arc::new(Semaphore::new(DELETION_TASKS)),
            long_polling: LongPolling::default(),
            forward: Forward::default(),
            transactions: Transactions::default(),
            pops: Pops::default(),
            lite_topics: Mutex::default(),
            routes: Routes::new(client),
            other_masters: OtherMasters::default(),
            timers: Timers::default(),
            announced: AtomicBool::new(false),
            is_address_taken: AtomicBool::new(false),
            reached_nameservers: Mutex::default(),
            registration: watch::Sender::new(0),
            alias_users: watch::Sender::new(()),
            connections: Mutex::default(),
            slaves: Mutex::default(),
            promoted_at: AtomicI64::new(0),
            promoted_epoch: AtomicI32::new(-1),
            promoted_ms: AtomicI64::new(0),
            promoted_sequence: AtomicU64::new(0),
            copies_until,
            members: Mutex::default(),
            opened_at,
            failed: watch::Sender::new(None),
            leaving: AtomicBool::new(false),
            stopping: AtomicBool::new(false),
        })
    }

    /// The configuration as it is now. Only `namesrvAddr` and the keys of [`Config::is_read_anew`] ever change.
    pub fn live(&self) -> arc_swap::Guard<Arc<Config>> {
        self.live.load()
    }

    pub fn set_live(&self, config: Config) {
        self.store.set_reserved_hours(config.file_reserved_time);
        self.replication.limit_copying(config.copy_limit());
        self.live.store(Arc::new(config));
    }

    pub fn is_master(&self) -> bool {
        self.role.borrow().role == Role::Master
    }

    /// Whether this slave has a fixed role, and cannot reach its master. No other replica serves consumers then.
    pub fn is_slave_without_master(&self) -> bool {
        self.config.is_fixed_slave() && !self.forward.reaches_master()
    }

    /// Whether this slave acts for its master, which no nameserver knows any more (`enableSlaveActingMaster`). Of
    /// several slaves it is the one with the smallest id.
    pub fn is_acting_master(&self) -> bool {
        if !self.config.acting_master_enabled() || !self.is_slave_without_master() || self.replication.has_other_log() {
            return false;
        }
        let role = self.role.borrow();
        role.sync_state_set.first() == Some(&role.broker_id)
    }

    /// Whether consumers find the state of their groups here.
    pub fn serves_groups(&self) -> bool {
        self.is_master() || self.is_acting_master()
    }

    /// Whether this replica delivers the messages that are due. One that has lost its progress would repeat them.
    pub fn delivers_due_messages(&self) -> bool {
        let is_in_charge = self.is_master() || (self.config.enable_remote_escape && self.is_acting_master());
        is_in_charge && self.check_tables().is_ok()
    }

    /// How long a replica that delivers nothing waits before it checks that again. A change of its role ends the wait.
    pub fn idle_pause(&self) -> Duration {
        if self.config.acting_master_enabled() { ACTING_PERIOD } else { Duration::MAX }
    }

    /// Deliveries begin when the queues have the log up to here. The log of a slave may end within a record, so what
    /// its queues have is enough.
    pub fn log_end_for_deliveries(&self) -> Offset {
        if self.is_master() { self.store.max_offset() } else { self.store.dispatched_offset() }
    }

    /// Whether another replica may have what this disk cannot read: one that is in sync, or that was lately. It may be
    /// starting again.
    pub fn has_copies(&self) -> bool {
        let is_left = || monotonic_ms() < self.copies_until.load(Ordering::Acquire);
        self.config.is_fixed_slave() || self.role.borrow().sync_state_set.len() > 1 || is_left()
    }

    /// Whether a replica has left the SyncStateSet lately, and is not back. It may be starting again.
    pub fn misses_member(&self) -> bool {
        self.members.lock().is_one_missed(monotonic_ms())
    }

    /// Bytes of messages after which an answer to a consumer ends. It has to fit a frame.
    pub fn largest_read(&self) -> usize {
        self.live().max_transfer_bytes_on_message_in_memory.min(proto::command::MAX_FRAME / 2)
    }

    /// Fails if a consumer that reads here would skip messages of the master. The error is for the client.
    pub fn check_log(&self) -> Result<(), Command> {
        let why = "this slave's log is no copy of its master's; to read it, delete its file `otherLog`, and \
                   restart it while the master is down";
        if self.replication.has_other_log() && !self.is_master() {
            Err(Command::error(response::SERVICE_NOT_AVAILABLE, why))
        } else {
            Ok(())
        }
    }

    /// Fails while this replica has lost its tables, and no master has replaced them. The error is for the client.
    pub fn check_tables(&self) -> Result<(), Command> {
        let why = "this replica has lost its topics, groups or offsets, and waits for those of a master";
        if self.metadata.is_lost() { Err(Command::error(response::SERVICE_NOT_AVAILABLE, why)) } else { Ok(()) }
    }

    /// Call this after each change of the SyncStateSet.
    pub fn members_changed(&self, state: &RoleState) {
        let others = state.sync_state_set.iter().copied().filter(|id| *id != state.broker_id).collect();
        self.members.lock().replace(monotonic_ms(), &others);
        let until = match self.copies_until.load(Ordering::Acquire) {
            _ if state.sync_state_set.len() > 1 => Millis::MAX,
            Millis::MAX => monotonic_ms() + LONGEST_ABSENCE_MS,
            known => known,
        };
        self.copies_until.store(until, Ordering::Release);
    }

    /// The record at a position of the log, for what waits there. `None` if there is none, or if no replica has it any
    /// more. Fails while the disk cannot read it or has changed it: `repair` asks the other replicas first.
    pub fn record_at(&self, position: Offset) -> Result<Option<LogSlice>, StoreError> {
        self.store.intact_record_at(position)
    }

    /// The id under which clients and nameservers know this replica: 0 while it is the master.
    pub fn public_id(&self) -> BrokerId {
        let role = self.role.borrow();
        if role.role == Role::Master { MASTER_ID } else { role.broker_id }
    }

    /// Applies changes of topics and groups, and waits until all required replicas have them (S13). A set that is too
    /// small to acknowledge a message refuses changes too. After [`ChangeError::NotReplicated`] the change is applied
    /// here, but may not survive a change of the master.
    pub async fn change(&self, changes: Vec<Change>) -> Result<Applied, ChangeError> {
        if let Some(set) = &*self.replication.required_replicas().borrow()
            && !changes.is_empty()
        {
            self.replication.enough(set)?;
        }
        let mut versions = self.metadata.versions();
        let deleted_by = tokio::time::Instant::now() + DELETION;
        let applied = loop {
            let known = versions.borrow_and_update().settings;
            match self.metadata.change(changes.clone()).await {
                // The role is published a moment before this mastership owns the tables.
                Err(MetadataError::NotMaster) if self.is_master() => {
                    let adopted = tokio::time::timeout(TAKEOVER, versions.changed()).await;
                    adopted.map_err(|_| MetadataError::NotMaster)?.map_err(|_| MetadataError::Stopped)?;
                }
                Err(MetadataError::BeingDeleted(topic)) => {
                    // Offsets change all the time, and end no deletion.
                    let changed = async { versions.wait_for(|it| it.settings != known).await.map(drop) };
                    let changed = tokio::time::timeout_at(deleted_by, changed).await;
                    changed.map_err(|_| MetadataError::BeingDeleted(topic))?.map_err(|_| MetadataError::Stopped)?;
                }
                applied => break applied?,
            }
        };
        self.metadata_replication.settings_changed(&self.replication, applied.version);
        if applied.touched.topics {
            self.register_soon();
        }
        // A change without effect waits too. An earlier attempt may have made it, and its replication may still be
        // under way.
        if !self.metadata.is_replicated(applied.version.settings) || applied.touched.any() {
            self.metadata_replication.wait_replicated(&self.replication, applied.version).await?;
            self.metadata.set_replicated(applied.version.settings);
        }
        Ok(applied)
    }

    pub fn register_soon(&self) {
        self.registration.send_modify(|it| *it += 1);
    }

    // ---- connections

    /// Remembers a connection that has sent a heartbeat, so that the broker can send requests to its client.
    pub fn track_connection(&self, connection: &Arc<Connection>) {
        self.connections.lock().entry(connection.id).or_insert_with(|| connection.clone());
    }

    /// The connection of one member of a group.
    pub fn consumer(&self, group: &str, client_id: &str) -> Option<Arc<Connection>> {
        let id = self.clients.lock().consumers(group)?.connection_of(client_id)?;
        self.connections.lock().get(&id).cloned()
    }

    /// The members of a group with their connections.
    pub fn consumers(&self, group: &str) -> Vec<(clients::Client, Arc<Connection>)> {
        let members = self.clients.lock().consumers(group).map(Consumers::members).unwrap_or_default();
        let connections = self.connections.lock();
        members.into_iter().filter_map(|(id, client)| Some((client, connections.get(&id)?.clone()))).collect()
    }

    /// The connections of a client. There are several if it has connected again, or if another client has the same id.
    pub fn client_connections(&self, client_id: &str) -> Vec<Arc<Connection>> {
        let ids = self.clients.lock().connections_of(client_id);
        let connections = self.connections.lock();
        ids.iter().filter_map(|it| connections.get(it).cloned()).collect()
    }

    /// Remembers the connection of a slave, so that the broker can send requests to it. False if there are
    /// [`MOST_SLAVES`], and this one is not in the SyncStateSet.
    pub fn track_slave(&self, id: BrokerId, connection: &Arc<Connection>) -> bool {
        let is_member =
            self.replication.required_replicas().borrow().as_ref().is_some_and(|it| it.others.contains_key(&id));
        let mut slaves = self.slaves.lock();
        let has_room = is_member || slaves.len() < MOST_SLAVES || slaves.contains_key(&id);
        if has_room {
            slaves.insert(id, connection.clone());
        }
        has_room
    }

    pub fn slave_connections(&self) -> Vec<Arc<Connection>> {
        self.slaves.lock().values().filter(|it| !it.is_closed()).cloned().collect()
    }

    /// The connection of any one producer of a group that may write to the topic. It will see a message of that topic,
    /// and every user may say that he is a producer of the group.
    pub fn producer(&self, group: &str, topic: &str) -> Option<Arc<Connection>> {
        /// Producers to look at, so that a large group of strangers takes no time.
        const TRIES: usize = 16;
        let some = self.clients.lock().some_producers(group, TRIES, rand::random_range(0..usize::MAX));
        // One user's thousands of connections must not hide the real producers.
        let others = std::iter::once_with(|| self.clients.lock().producer_of_each_user(group)).flatten();
        some.into_iter().chain(others).find_map(|(id, user)| {
            let connection = self.connections.lock().get(&id).cloned()?;
            let from = connection.source.ip();
            self.access_control.may_write(self, &user, topic, from).then_some(connection)
        })
    }

    pub fn connection_closed(&self, id: ConnectionId) {
        let slaves: Vec<_> = self.slaves.lock().extract_if(.., |_, it| it.id == id).collect();
        for (slave, _) in slaves {
            self.metadata_replication.forget(&self.replication, slave, *self.metadata.versions().borrow());
        }
        if self.connections.lock().remove(&id).is_some() {
            let changed = self.clients.lock().connection_closed(id);
            self.tell_to_rebalance(changed);
        }
    }

    pub fn expire_clients(&self) {
        let before = monotonic_ms().saturating_sub(self.live().channel_expired_timeout);
        let changed = self.clients.lock().expire(before);
        self.tell_to_rebalance(changed);
    }

    /// Notifies the consumers of these groups, at once or with the next changes of their group.
    pub fn tell_to_rebalance(&self, changed: impl IntoIterator<Item = String>) {
        for group in changed {
            let members = self.clients.lock().count_members(&group);
            if self.rebalances.lock().changed(monotonic_ms(), &group, members) {
                self.notify_consumers(&group);
            }
        }
    }

    /// Notifies the consumers of groups whose changes had to wait.
    pub fn tell_what_waits(&self) {
        let due = {
            let clients = self.clients.lock();
            self.rebalances.lock().due(monotonic_ms(), |group| clients.count_members(group))
        };
        due.iter().for_each(|group| self.notify_consumers(group));
    }

    /// Sends NOTIFY_CONSUMER_IDS_CHANGED (40) to the consumers of a group, unless the group does not want it. A
    /// consumer whose push queue is full gets none, and looks again by itself every 20 s.
    fn notify_consumers(&self, group: &str) {
        if self.metadata.settings().groups.get(group).is_some_and(|it| !it.notify_consumer_ids_changed_enable) {
            return;
        }
        let members = self.clients.lock().members(group);
        let connections = self.connections.lock();
        let header = NotifyConsumerIdsChangedRequest { consumer_group: group.to_owned() };
        let notification = Command::request(request::NOTIFY_CONSUMER_IDS_CHANGED).with_header(&header).one_way();
        for connection in members.iter().filter_map(|it| connections.get(it)) {
            connection.push(notification.clone());
        }
    }

    // ---- promotion

    pub fn promoted(&self, epoch: Epoch, log_end: Offset) {
        self.promoted_at.store(log_end, Ordering::Release);
        self.promoted_epoch.store(epoch, Ordering::Release);
        self.promoted_sequence.store(self.metadata.offsets().sequence(), Ordering::Release);
        self.promoted_ms.store(wall_ms(), Ordering::Release);
    }

    /// When this master began to accept writes: wall clock in ms. `None` unless this replica is the master.
    pub fn promoted_ms(&self) -> Option<i64> {
        let promoted = self.promoted_ms.load(Ordering::Acquire);
        (self.is_master() && promoted > 0).then_some(promoted)
    }

    /// Whether every message that the log had when this replica became master is confirmed and in its queue.
    pub fn has_caught_up(&self) -> bool {
        // The role changes a moment before this epoch's log end is noted.
        let is_noted = self.promoted_epoch.load(Ordering::Acquire) == self.role.borrow().master_epoch;
        // Later messages do not count. Under load there are always some that are in no queue yet.
        is_noted && self.store.dispatched_offset() >= self.promoted_at.load(Ordering::Acquire)
    }

    /// The log offset up to which this master's queues still lack acknowledged messages. `None` if they have all, and
    /// on a slave. A queue gets a message moments after the producer's answer.
    pub fn undispatched(&self) -> Option<Offset> {
        let end = self.store.confirm_offset();
        (self.is_master() && self.store.dispatched_offset() < end).then_some(end)
    }

    /// Waits until the queues have the log up to `end`. Returns false if that takes longer than `limit`.
    pub async fn wait_dispatched(&self, end: Offset, limit: Duration) -> bool {
        let dispatched = async {
            while self.store.dispatched_offset() < end {
                tokio::time::sleep(DISPATCH_INTERVAL).await;
            }
        };
        tokio::time::timeout(limit, dispatched).await.is_ok()
    }

    /// S13: moves consumer offsets back that are beyond what their queue had at the promotion. [`Broker::commit`]
    /// checks those that were committed since.
    pub fn clamp_offsets(&self) {
        let until = self.promoted_sequence.load(Ordering::Acquire);
        let limit = |topic: &str, queue_id, offset: i64| {
            let (_, end) = self.store.queue_bounds(topic, queue_id).unwrap_or((0, 0));
            let own = self.first_appended(topic, queue_id, offset).unwrap_or(end);
            if offset > end { own.min(self.store.corrected(topic, queue_id)) } else { own }
        };
        // The limits come from the queues' files. Read these for a copy, because all pulls wait for the table's lock.
        let (mut copy, lowered) = (self.metadata.offsets().clone(), RefCell::new(BTreeMap::new()));
        copy.clamp(until, |topic, queue_id, offset| {
            let to = limit(topic, queue_id, offset);
            if to < offset {
                lowered.borrow_mut().insert((topic.to_owned(), queue_id, offset), to);
            }
            to
        });
        let lowered = lowered.into_inner();
        if lowered.is_empty() {
            return;
        }
        let limit = |topic: &str, queue_id: i32, offset: i64| {
            lowered.get(&(topic.to_owned(), queue_id, offset)).copied().unwrap_or(offset)
        };
        let clamped = self.metadata.offsets().clamp(until, limit);
        for (queue, id, from, to) in clamped {
            tracing::warn!(queue, id, from, to, "a consumer offset was beyond its queue's end and was moved back");
        }
    }

    /// The offset of the first message in a queue that this mastership has appended, if it is below `offset`. A
    /// consumer offset from before the mastership was then beyond the queue's end. So its group has not read the
    /// messages between the two.
    pub fn first_appended(&self, topic: &str, queue_id: i32, offset: i64) -> Option<i64> {
        let epoch = self.role.borrow().master_epoch;
        let start = match self.config.has_controllers() {
            true => self.replication.epochs().iter().find(|it| it.epoch == epoch)?.start,
            // A slave has appended none.
            false if !self.is_master() => return None,
            false => self.opened_at,
        };
        let (min, max) = self.store.queue_bounds(topic, queue_id)?;
        let is_new = |at: i64| {
            let entries = self.store.entries(topic, queue_id, at, 1).unwrap_or_default();
            entries.first().is_some_and(|it| it.is_pre_blank() || it.offset >= start)
        };
        let mut first = offset.min(max);
        while first > min && is_new(first - 1) {
            first -= 1;
        }
        (first < offset.min(max)).then_some(first)
    }

    /// Where this mastership goes on with a queue that an earlier one has read up to `known`. That may be beyond the
    /// queue's end at the promotion.
    pub fn resume_at(&self, topic: &str, queue_id: i32, known: Option<i64>) -> i64 {
        let (min, end) = self.store.queue_bounds(topic, queue_id).unwrap_or((0, 0));
        let own = known.and_then(|it| self.first_appended(topic, queue_id, it));
        own.or(known).map_or(min, |it| it.min(end).max(min))
    }

    /// Stores where a group begins in a queue. A queue without messages gets an offset only while half of the table is
    /// free, because one request names all queues of a topic, and any group. False if there is none.
    pub fn commit_first(&self, group: &str, topic: &str, queue_id: i32, offset: i64) -> bool {
        let is_empty = self.store.queue_bounds(topic, queue_id).is_none_or(|(min, end)| min == end);
        let mut offsets = self.metadata.offsets();
        // Another consumer of the group may have begun meanwhile. A later offset would skip its messages.
        if offsets.get(group, topic, queue_id).is_some() {
            return true;
        }
        if is_empty && offsets.is_half_full() {
            return false;
        }
        let has_room = offsets.has_room(group, topic, queue_id);
        if has_room {
            offsets.commit(group, topic, queue_id, offset);
        } else {
            log_full_table(group, topic, queue_id);
        }
        has_room
    }

    /// Stores how far a group has consumed a queue. An offset beyond the queue's end is lowered, because the group
    /// would skip the next messages. False if the table is full.
    pub fn commit(&self, group: &str, topic: &str, queue_id: i32, offset: i64) -> bool {
        // The consumer may have read from a replica whose queues have messages that are not dispatched here yet.
        let coming = self.store.dispatch_behind() / MIN_SIZE as i64;
        let (_, end) = self.store.queue_bounds(topic, queue_id).unwrap_or((0, 0));
        let kept = match self.store.corrected(topic, queue_id) {
            // The queue has been numbered from 0 again since.
            first if first < end && offset > end + coming => first,
            _ => offset.min(end + coming),
        };
        if kept < offset {
            let advice =
                "the end is kept instead; its consumers were moved by hand, or have read another cluster's queue";
            BEYOND_THE_END.log(|suppressed| {
                let what = "a group has committed beyond a queue's end";
                tracing::warn!(group, topic, queue_id, offset, end, suppressed, advice, "{what}");
            });
        }
        let mut offsets = self.metadata.offsets();
        if !offsets.has_room(group, topic, queue_id) {
            drop(offsets);
            log_full_table(group, topic, queue_id);
            return false;
        }
        offsets.commit(group, topic, queue_id, kept);
        true
    }
}

fn log_full_table(group: &str, topic: &str, queue_id: i32) {
    let advice = "delete topics and groups that nobody uses, with their offsets";
    TABLE_IS_FULL.log(|suppressed| {
        tracing::error!(group, topic, queue_id, suppressed, advice, "no room for more consumer offsets");
    });
}
