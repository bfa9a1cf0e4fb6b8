//! What each feature knows of the replica that it runs in: its settings, its role, and what it may read.

use crate::{Log, Mastership, Peers, Queues, WhileMaster};
use arc_swap::ArcSwap;
use catalog::{Catalog, Settings};
use config::Config;
use config::counters::metrics::Metrics;
use config::counters::statistics::Statistics;
use config::disk_space::DiskUse;
use config::error::OperationError;
use config::quotas::Quotas;
use ha::{Replication, Role, RoleState, TooFewInSync};
use node::clock::{monotonic_ms, wall_ms};
use proto::release::{DELETED_ENTRY_FORMAT, LOWEST_VERSION};
use proto::{BrokerId, MASTER_ID, Offset, light_queue};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use store::{DelayLevels, Store};
use tokio::sync::{RwLock, watch};

/// One replica of a broker set. It has no feature's state, and appends nothing: that takes the [`crate::Writer`] of a
/// [`Mastership`].
pub struct Replica {
    /// The configuration with which the broker was started. [`Replica::live`] has what operators have changed since.
    pub config: Arc<Config>,
    /// The address that clients are told, `brokerIP1:port`.
    pub address: String,
    /// The address that records and message ids contain.
    pub store_host: SocketAddr,
    pub role: watch::Receiver<RoleState>,
    pub catalog: Arc<Catalog>,
    pub queues: Arc<Queues>,
    pub log: Log,
    pub delay_levels: DelayLevels,
    pub disk_use: DiskUse,
    pub quotas: Quotas,
    pub statistics: Arc<Statistics>,
    pub metrics: Arc<Metrics>,
    pub peers: Box<dyn Peers>,
    pub(crate) store: Arc<Store>,
    pub(crate) replication: Arc<Replication>,
    pub(crate) mastership: WhileMaster<Mastership>,
    /// Where the log ended when this process began.
    pub(crate) opened_at: Offset,
    /// Shared by the deliveries that may have appended messages and have not recorded that yet, and by the pops that
    /// have taken messages and cannot respond yet.
    pub(crate) deliveries: Arc<RwLock<()>>,
    live: ArcSwap<Config>,
    is_stopping: AtomicBool,
}

/// What the process has opened.
pub struct Parts {
    pub config: Config,
    pub address: String,
    pub store_host: SocketAddr,
    pub store: Arc<Store>,
    pub replication: Arc<Replication>,
    pub catalog: Catalog,
}

impl Replica {
    pub fn new(parts: Parts, metrics: Metrics, peers: Box<dyn Peers>) -> Replica {
        let Parts { config, address, store_host, store, replication, catalog } = parts;
        replication.limit_copying(config.copy_limit());
        if config.enabled_append_prop_crc.unwrap_or(catalog.has_journal()) {
            store.append_checksums();
        }
        let catalog = Arc::new(catalog);
        Replica {
            address,
            store_host,
            role: replication.state(),
            queues: Arc::new(Queues::new(store.clone(), catalog.clone(), metrics.pack_read_bytes.clone())),
            catalog,
            log: Log::new(store.clone()),
            delay_levels: config.delay_levels(),
            disk_use: DiskUse::default(),
            quotas: Quotas::default(),
            statistics: Arc::new(Statistics::new(monotonic_ms(), wall_ms())),
            metrics: Arc::new(metrics),
            peers,
            opened_at: store.max_offset(),
            store,
            replication,
            mastership: WhileMaster::default(),
            deliveries: Arc::default(),
            live: ArcSwap::from_pointee(config.clone()),
            config: Arc::new(config),
            is_stopping: AtomicBool::new(false),
        }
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
        self.should_act_for_master() && self.mastership().is_some()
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

    /// Bytes of messages after which a response to a consumer ends. It has to fit a frame.
    pub fn largest_read(&self) -> usize {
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

    /// Refuses to read a topic while it is being brought back. A consumer would be moved past the old messages.
    pub fn check_undeleted(&self, settings: &Settings, topic: &str) -> Result<(), OperationError> {
        let Some(mark) = settings.topics.deleted().undeleted.get(topic) else { return Ok(()) };
        match mark.pending.is_some() || self.queues.lacks_undeleted(settings, topic) {
            true => Err(OperationError::Unavailable(format!("topic {topic} is being undeleted; ask again"))),
            false => Ok(()),
        }
    }

    pub fn check_size_of_set(&self) -> Result<(), TooFewInSync> {
        self.replication.required_replicas().borrow().as_ref().map_or(Ok(()), |set| set.committed.admit())
    }

    /// Whether this set's controllers keep a declaration.
    pub fn has_declaration(&self) -> bool {
        self.format_version() >= LOWEST_VERSION
    }

    /// Whether a set that is away undoes a deletion by itself.
    pub fn declares_deletions(&self) -> bool {
        self.format_version() >= DELETED_ENTRY_FORMAT
    }
}
