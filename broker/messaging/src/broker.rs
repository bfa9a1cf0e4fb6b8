//! The state that all operations share, and what this replica may do in its role.

use crate::clients::ClientTable;
use crate::config::Config;
use crate::consume::lite_pull::tables::{FirstPulls, UnwantedMessages};
use crate::consume::lite_topics::LiteSubscriptions;
use crate::consume::long_polling::LongPolling;
use crate::consume::reused_offsets::Forks;
use crate::consume::skips::recent::RecentSkips;
use crate::counters::metrics::Metrics;
use crate::counters::statistics::Statistics;
use crate::error::OperationError;
use crate::links::{ClientLinks, Peers};
use crate::mastership::Mastership;
use crate::packs::Packs;
use crate::produce::deduplication::answered::AnsweredRepeats;
use crate::quotas::Quotas;
use crate::quotas::copy_budget::LogLoad;
use crate::trace::reads::RecentReads;
use crate::waiting::pop::pops::HeldPops;
use crate::waiting::state::Waiting;
use arc_swap::{ArcSwap, ArcSwapOption};
use catalog::Catalog;
use ha::{Replication, Role, RoleState};
use node::clock::{monotonic_ms, wall_ms};
use node::log_limiter::LogLimiter;
use parking_lot::{Mutex, RwLock};
use proto::body::LaggingGroup;
use proto::{BrokerId, MASTER_ID, Offset, light_queue};
use queues::Queues;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use store::{DelayLevels, LogSlice, Store, StoreError};
use tokio::sync::watch;

/// How often a slave checks whether it has to act for its master.
const ACTING_PERIOD: Duration = Duration::from_secs(1);
/// How long a reader waits until the queues have what was acknowledged before its request. Usually that takes less than
/// a millisecond. While the disk is busy, the first message of a queue may take much longer.
pub const LONGEST_DISPATCH: Duration = Duration::from_millis(400);

static NOT_COPIED: LogLimiter = LogLimiter::new();

pub struct Broker {
    /// The configuration with which the broker was started. [`Broker::live`] has what operators have changed since.
    pub config: Config,
    live: ArcSwap<Config>,
    pub(crate) secret: Option<node::access::Secret>,
    /// The address that clients are told, `brokerIP1:port`.
    pub address: String,
    /// The address that records and message ids contain.
    pub store_host: SocketAddr,
    pub store: Arc<Store>,
    pub queues: Queues,
    pub replication: Arc<Replication>,
    pub role: watch::Receiver<RoleState>,
    pub(crate) mastership: ArcSwapOption<Mastership>,
    pub(crate) mastership_changed: tokio::sync::Notify,
    /// Where the log ended when this process began.
    pub(crate) opened_at: Offset,
    is_stopping: AtomicBool,
    registration: watch::Sender<()>,
    topic_changes: watch::Sender<()>,
    pub catalog: Arc<Catalog>,
    /// Held while the messages of removed topics are deleted.
    pub(crate) deleting: tokio::sync::Mutex<()>,
    /// Held while deleted topics are brought back.
    pub(crate) undeleting: tokio::sync::Mutex<()>,
    pub clients: Arc<Mutex<ClientTable>>,
    /// Held while a group gets its first offsets in a topic.
    pub(crate) new_groups: Mutex<()>,
    /// Shared by sends from the check of their layout until they are in the log.
    pub(crate) placing: RwLock<()>,
    pub(crate) first_pulls: Mutex<FirstPulls>,
    pub(crate) unwanted: Mutex<UnwantedMessages>,
    /// Notified when a read meets members that differ, and the group's settings do not say so yet.
    pub(crate) filters_differ: tokio::sync::Notify,
    pub(crate) answered_repeats: Mutex<AnsweredRepeats>,
    pub(crate) forks: Mutex<Forks>,
    pub(crate) skips: Mutex<RecentSkips>,
    pub(crate) reads: RecentReads,
    /// As of the last look at the disks, the one that keeps most first.
    pub lagging_groups: ArcSwap<Vec<LaggingGroup>>,
    pub packs: Packs,
    pub(crate) lite_topics: Mutex<LiteSubscriptions>,
    pub long_polling: LongPolling,
    pub held_pops: Arc<HeldPops>,
    pub delay_levels: DelayLevels,
    pub waiting: Waiting,
    pub quotas: Quotas,
    pub statistics: Statistics,
    pub metrics: Metrics,
    pub(crate) links: Arc<dyn ClientLinks>,
    pub(crate) peers: Box<dyn Peers>,
}

pub struct Parts {
    pub config: Config,
    pub address: String,
    pub store_host: SocketAddr,
    pub store: Arc<Store>,
    pub replication: Arc<Replication>,
    pub catalog: Catalog,
}

impl Broker {
    pub fn new(parts: Parts, metrics: Metrics, links: Arc<dyn ClientLinks>, peers: Box<dyn Peers>) -> Arc<Broker> {
        let Parts { config, address, store_host, store, replication, catalog } = parts;
        replication.limit_copying(config.copy_limit());
        if config.enabled_append_prop_crc.unwrap_or(catalog.has_journal()) {
            store.append_checksums();
        }
        let catalog = Arc::new(catalog);
        let broker = Arc::new(Broker {
            queues: Queues::new(store.clone(), catalog.clone(), metrics.pack_read_bytes.clone()),
            role: replication.state(),
            mastership: ArcSwapOption::empty(),
            mastership_changed: Default::default(),
            opened_at: store.max_offset(),
            is_stopping: AtomicBool::new(false),
            registration: watch::Sender::new(()),
            topic_changes: watch::Sender::new(()),
            statistics: Statistics::new(monotonic_ms(), wall_ms()),
            delay_levels: config.delay_levels(),
            waiting: Waiting::default(),
            live: ArcSwap::from_pointee(config.clone()),
            secret: config.secret().unwrap_or_default(),
            config,
            address,
            store_host,
            store,
            replication,
            catalog,
            deleting: tokio::sync::Mutex::default(),
            undeleting: tokio::sync::Mutex::default(),
            clients: Arc::default(),
            new_groups: Mutex::default(),
            placing: RwLock::default(),
            first_pulls: Mutex::default(),
            unwanted: Mutex::default(),
            filters_differ: Default::default(),
            answered_repeats: Mutex::default(),
            forks: Mutex::default(),
            skips: Mutex::default(),
            reads: RecentReads::default(),
            lagging_groups: ArcSwap::default(),
            packs: Packs::default(),
            lite_topics: Mutex::default(),
            long_polling: LongPolling::default(),
            held_pops: Arc::default(),
            quotas: Quotas::default(),
            metrics,
            links,
            peers,
        });
        broker.follow_roles();
        broker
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

    /// Whether this set takes no sends any more.
    pub fn is_retired(&self) -> bool {
        self.live().retired || self.catalog.settings().declaration.is_retired(&self.config.broker_name)
    }

    pub fn is_master(&self) -> bool {
        self.role.borrow().role == Role::Master
    }

    /// Another replica has taken over, or none could. The process begins no new work.
    pub fn begin_stopping(&self) {
        self.is_stopping.store(true, Ordering::Release);
    }

    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Acquire)
    }

    /// Refuses a client's append unless this replica is the master, and its process goes on.
    pub(crate) fn check_master(&self) -> Result<(), OperationError> {
        if !self.is_master() || self.is_stopping() { Err(self.not_master()) } else { Ok(()) }
    }

    pub fn not_master(&self) -> OperationError {
        let master = match &self.role.borrow().role {
            Role::Slave { master } => format!("; the master is {} at {}", master.id, master.address),
            _ => String::new(),
        };
        OperationError::NotMaster(format!("service not available now: this replica is not the master{master}"))
    }

    /// Fails unless `named` is this broker set, or empty.
    pub fn check_set(&self, named: &str) -> Result<(), String> {
        let own = &self.config.broker_name;
        if named.is_empty() || named == own {
            return Ok(());
        }
        Err(format!("the request is for {}, and this is {own}: look up the route again", proto::printable(named)))
    }

    /// Whether this slave has a fixed role, and cannot reach its master. No other replica serves consumers then.
    pub fn is_slave_without_master(&self) -> bool {
        self.config.is_fixed_slave() && !self.peers.reaches_master()
    }

    pub fn is_acting_master(&self) -> bool {
        self.should_act_for_master() && self.mastership.load().is_some()
    }

    /// Whether this slave is to act for its master, which no nameserver knows any more (`enableSlaveActingMaster`). Of
    /// several slaves it is the one with the smallest id.
    pub fn should_act_for_master(&self) -> bool {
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
    pub(crate) fn delivers_due_messages(&self) -> bool {
        let is_in_charge = self.is_master() || (self.config.enable_remote_escape && self.is_acting_master());
        is_in_charge && self.check_tables().is_ok()
    }

    /// How long a replica that delivers nothing waits before it checks that again. A change of its role ends the wait.
    pub(crate) fn idle_pause(&self) -> Duration {
        if self.config.acting_master_enabled() { ACTING_PERIOD } else { Duration::MAX }
    }

    /// Deliveries begin when the queues have the log up to here. The log of a slave may end within a record, so what
    /// its queues have is enough.
    pub(crate) fn log_end_for_deliveries(&self) -> Offset {
        if self.is_master() { self.store.max_offset() } else { self.store.dispatched_offset() }
    }

    /// Bytes of messages after which an answer to a consumer ends. It has to fit a frame.
    pub(crate) fn largest_read(&self) -> usize {
        self.live().max_transfer_bytes_on_message_in_memory.min(proto::MAX_FRAME / 2)
    }

    /// Fails if a consumer that reads here would skip messages of the master.
    pub fn check_log(&self) -> Result<(), OperationError> {
        let why = "this slave's log is no copy of its master's; to read it, delete its file `otherLog`, and \
                   restart it while the master is down";
        if self.replication.has_other_log() && !self.is_master() {
            Err(OperationError::Unavailable(why.into()))
        } else {
            Ok(())
        }
    }

    /// Fails while this replica has lost its tables, and no master has replaced them.
    pub fn check_tables(&self) -> Result<(), OperationError> {
        let why = "this replica has lost its topics, groups or offsets, and waits for those of a master";
        if self.catalog.is_lost() { Err(OperationError::Unavailable(why.into())) } else { Ok(()) }
    }

    /// The record at a position of the log, for what waits there. `None` if there is none, or if no replica has it any
    /// more. Fails while the disk cannot read it or has changed it: `repair` asks the other replicas first.
    pub fn record_at(&self, position: Offset) -> Result<Option<LogSlice>, StoreError> {
        self.store.intact_record_at(position)
    }

    pub(crate) fn log_load(&self) -> LogLoad {
        // A slave that acts for its master copies to another set, which may be busy.
        let sent_at = if self.is_master() { self.quotas.sent_at.load(Ordering::Relaxed) } else { monotonic_ms() };
        LogLoad { sent_at, unconfirmed: (self.store.max_offset() - self.store.confirm_offset()).max(0) as usize }
    }

    /// The record at `offset`, for a request that copies it. Refuses the request if such copies take too much at
    /// present.
    pub(crate) fn record_to_copy(&self, offset: Offset) -> Result<Option<LogSlice>, OperationError> {
        self.copying(offset, || Ok(self.store.message_at(offset)?))
    }

    /// [`Broker::record_to_copy`] for a record that `read` gives.
    pub(crate) fn copying<R: AsRef<[u8]>>(
        &self,
        offset: Offset,
        read: impl FnOnce() -> Result<Option<R>, OperationError>,
    ) -> Result<Option<R>, OperationError> {
        let load = self.log_load();
        if !self.quotas.copies.lock().has_room(monotonic_ms(), load) {
            let why = "too many bytes of stored messages are copied at present; ask again, or send the message itself";
            NOT_COPIED.log(|suppressed| tracing::warn!(offset, suppressed, "refused to copy a message: {why}"));
            return Err(OperationError::Busy(why.into()));
        }
        let record = read()?;
        self.quotas.copies.lock().spend(record.as_ref().map_or(0, |it| it.as_ref().len()));
        Ok(record)
    }

    /// Whether a topic has this queue, or had it before its number of queues was reduced. A light queue is there once
    /// it has had a message.
    pub fn has_queue(&self, topic: &str, queue_id: i32) -> bool {
        if light_queue::is_light(topic) && self.config.serves_light_queues() {
            return self.queues.get(topic, queue_id).bounds().is_some();
        }
        let settings = self.catalog.settings();
        let Some(config) = settings.topics.config(topic) else { return false };
        let queues = 0..config.read_queue_nums.max(config.write_queue_nums);
        queues.contains(&queue_id) || self.queues.get(topic, queue_id).bounds().is_some()
    }

    /// The id under which clients and nameservers know this replica: 0 while it is the master.
    pub fn public_id(&self) -> BrokerId {
        let role = self.role.borrow();
        if role.role == Role::Master { MASTER_ID } else { role.broker_id }
    }

    pub fn register_soon(&self) {
        self.registration.send_replace(());
    }

    /// Like [`Broker::register_soon`], if only topics have changed.
    pub fn register_topics(&self) {
        self.topic_changes.send_replace(());
    }

    pub fn urgent_registrations(&self) -> watch::Receiver<()> {
        self.registration.subscribe()
    }

    pub fn topic_registrations(&self) -> watch::Receiver<()> {
        self.topic_changes.subscribe()
    }

    /// The lite topics that each client reads. Their pops wait while the caller keeps the result.
    pub fn lite_subscriptions(&self) -> impl Deref<Target = LiteSubscriptions> {
        self.lite_topics.lock()
    }

    pub fn subscribed_light_queues(&self) -> BTreeSet<Arc<str>> {
        self.lite_topics.lock().all_queues(monotonic_ms())
    }

    /// The log offset up to which this master's queues still lack acknowledged messages. `None` if they have all, and
    /// on a slave. A queue gets a message moments after the producer's answer.
    pub fn undispatched(&self) -> Option<Offset> {
        let end = self.store.confirm_offset();
        (self.is_master() && self.store.dispatched_offset() < end).then_some(end)
    }

    /// Waits a moment for the messages that [`Broker::undispatched`] tells of.
    pub async fn until_queues_are_complete(&self) {
        if let Some(end) = self.undispatched() {
            self.wait_dispatched(end, LONGEST_DISPATCH).await;
        }
    }

    /// Waits until the queues have the log up to `end`. Returns false if that takes longer than `limit`.
    pub async fn wait_dispatched(&self, end: Offset, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.store.until_dispatched(end)).await.is_ok()
    }
}
