//! The parts of a broker.

use crate::packs::Packs;
use catalog::Catalog;
use catalog::sync::SyncVersion;
use config::Config;
use config::counters::metrics::Metrics;
use config::error::OperationError;
use groups::{GroupQueue, Groups};
use ha::{Replication, RoleState};
use pop::{LiteConsumers, Pops};
use produce::Sends;
use proto::body::ArchiveStatus;
use queues::{Mastership, Parts, Peers, Queues, Replica, WhileMaster};
use retries::{FailedMessage, Retries};
use std::sync::Arc;
use store::Store;
use timers::Timers;
use tokio::sync::{Mutex, watch};
use topics::Topics;
use transactions::{Producers, Transactions};

/// No feature can name this type, so each reaches only the parts that it is built from.
pub struct Broker {
    pub replica: Arc<Replica>,
    pub timers: Arc<Timers>,
    pub groups: Arc<Groups>,
    pub topics: Arc<Topics>,
    pub retries: Arc<Retries>,
    pub pops: Arc<Pops>,
    pub transactions: Arc<Transactions>,
    pub sends: Arc<Sends>,

    // The replica's own, which nearly every handler needs.
    pub config: Arc<Config>,
    pub catalog: Arc<Catalog>,
    pub queues: Arc<Queues>,
    pub role: watch::Receiver<RoleState>,

    // For recovery, retention, repair and backup. The features get neither.
    pub store: Arc<Store>,
    pub replication: Arc<Replication>,

    pub packs: Packs,
    /// Set while this replica is the master. An acting slave archives nothing.
    pub archiving: WhileMaster<Archiving>,
    /// Held while the messages of removed topics are deleted.
    pub(crate) deleting: Mutex<()>,
    /// Held while deleted topics are brought back.
    pub(crate) undeleting: Mutex<()>,
}

/// What a master knows of its set's archive.
pub struct Archiving {
    pub mastership: Arc<Mastership>,
    pub status: watch::Sender<ArchiveStatus>,
}

impl Broker {
    /// `links` reaches the connected clients, and `peers` other brokers.
    pub fn new(
        parts: Parts,
        metrics: Metrics,
        links: Arc<impl Producers + LiteConsumers + 'static>,
        peers: Box<dyn Peers>,
    ) -> Arc<Broker> {
        let (store, replication) = (parts.store.clone(), parts.replication.clone());
        let replica = Arc::new(Replica::new(parts, metrics, peers));
        let groups = Groups::new(replica.clone());
        let topics = Topics::new(replica.clone(), groups.clone());
        let retries = Retries::new(replica.clone(), topics.clone());
        let transactions = Transactions::new(replica.clone(), groups.clone(), topics.clone(), links.clone());
        let broker = Arc::new(Broker {
            timers: Timers::new(replica.clone()),
            pops: Pops::new(replica.clone(), groups.clone(), topics.clone(), retries.clone(), links),
            sends: Sends::new(replica.clone(), groups.clone(), topics.clone(), transactions.clone()),
            groups,
            topics,
            retries,
            transactions,
            config: replica.config.clone(),
            catalog: replica.catalog.clone(),
            queues: replica.queues.clone(),
            role: replica.role.clone(),
            replica,
            store,
            replication,
            packs: Packs::default(),
            archiving: WhileMaster::default(),
            deleting: Mutex::default(),
            undeleting: Mutex::default(),
        });
        broker.follow_roles();
        broker
    }

    /// Lets the slaves have all progress so far, also that of pops, and returns its version.
    pub fn publish(&self, mastership: &Mastership) -> SyncVersion {
        self.pops.record();
        mastership.tables.publish()
    }

    /// Lets the successor have all progress in a planned change (S10). Call this while appends are held.
    pub async fn pass_on_progress(&self) {
        if let Some(mastership) = self.replica.mastership() {
            self.replica.drain(&mastership, || self.publish(&mastership)).await;
        }
    }

    /// See [`Retries::send_back`]. The consumer may have pulled the message, or popped it.
    pub async fn send_back(&self, request: &FailedMessage) -> Result<(), OperationError> {
        let is_popped = |queue: &GroupQueue| self.pops.in_flight_in(&queue.group, &queue.topic, queue.queue_id) > 0;
        self.retries.send_back(request, &is_popped).await
    }
}
