//! What the process has around its [`Broker`]: the connections of clients and slaves, forwarding, and what nameservers
//! and operators know of it.

use crate::access_control::AccessControl;
use crate::backup::topic::LastRestore;
use crate::disk::scrubber::Scrubber;
use crate::forward::held::Forward;
use crate::observe::metrics::ServerMetrics;
use crate::observe::trends::record::Trends;
use crate::packs::Shelves;
use crate::peers::copies::OtherCopies;
use crate::peers::long_answers::LongAnswers;
use crate::peers::other_brokers::OtherBrokers;
use crate::peers::topology::Topology;
use crate::wire::BROKER_SET;
use auth::Principal;
use catalog::Settings;
use config::counters::Metrics;
use groups::clients::{self, ConnectionId, Consumers, Rebalances};
use messaging::Broker;
use node::clock::monotonic_ms;
use node::remoting::{Client, Connection};
use parking_lot::Mutex;
use pop::LiteClient;
use proto::BrokerId;
use proto::code::request;
use proto::header::{CheckTransactionStateRequest, NotifyConsumerIdsChangedRequest, NotifyUnsubscribeLiteRequest};
use proto::remoting::Frame;
use proto::topic::TRANS_HALF_TOPIC;
use queues::Parts;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::{Semaphore, watch};
use transactions::CheckRequest;

/// Slaves that copy the settings at a time. Without a secret anybody can claim to be one, and each gets replies.
pub const MOST_SLAVES: usize = 32;
/// So many topics are deleted at a time. They share the writes of the table.
const DELETION_TASKS: usize = 256;

pub struct Server {
    pub broker: Arc<Broker>,
    pub access_control: Arc<AccessControl>,
    /// For requests to nameservers and other brokers.
    pub client: Client,
    pub forward: Arc<Forward>,
    pub topology: Arc<Topology>,
    pub links: Arc<Links>,
    rebalances: Mutex<Rebalances>,
    /// The connections over which slaves copy this master's settings.
    slaves: Mutex<BTreeMap<BrokerId, Arc<Connection>>>,
    pub long_answers: Mutex<LongAnswers>,
    pub copies: OtherCopies,
    pub scrubber: Scrubber,
    pub(crate) shelves: Arc<Shelves>,
    pub(crate) last_restore: LastRestore,
    pub metrics: ServerMetrics,
    pub trends: Trends,
    pub presence: Presence,
    /// Held while an operator changes the configuration.
    pub configuring: tokio::sync::Mutex<()>,
    /// Limits the changes of the configuration that go on without their clients.
    pub configuration_tasks: Arc<Semaphore>,
    /// The same for deletions of topics.
    pub deletion_tasks: Arc<Semaphore>,
    /// `namesrvAddr`, which an operator may change while the broker runs.
    pub namesrv_addr: watch::Sender<Option<String>>,
    /// Why this process cannot go on; `None` while it can.
    pub failed: watch::Sender<Option<&'static str>>,
}

/// Whether clients find this process.
#[derive(Default)]
pub struct Presence {
    /// Whether a nameserver has registered this process. Until then no client finds it.
    pub announced: AtomicBool,
    /// Whether another broker answers at this replica's address.
    pub is_address_taken: AtomicBool,
    /// The nameservers that have answered the last registration.
    pub reached_nameservers: Mutex<BTreeSet<String>>,
    /// Set as soon as the process is told to end, so that load balancers look elsewhere. It still serves.
    pub leaving: AtomicBool,
}

/// The connections that have sent a heartbeat, so that the broker can send requests to their clients.
pub struct Links {
    open: Mutex<BTreeMap<ConnectionId, Arc<Connection>>>,
    access_control: Arc<AccessControl>,
}

impl Links {
    pub fn track(&self, connection: &Arc<Connection>) {
        self.open.lock().entry(connection.id).or_insert_with(|| connection.clone());
    }
}

impl transactions::Producers for Links {
    fn may_write(&self, settings: &Settings, connection: ConnectionId, producer: &Principal, topic: &str) -> bool {
        let Some(connection) = self.open.lock().get(&connection).cloned() else { return false };
        // A replica that announces a gRPC client checks that one's user itself.
        connection.is_trusted() || self.access_control.may_write(settings, producer, topic, connection.source.ip())
    }

    fn check(&self, producer: ConnectionId, request: CheckRequest, broker_set: &str) -> bool {
        let header = CheckTransactionStateRequest {
            topic: Some(TRANS_HALF_TOPIC.to_owned()),
            tran_state_table_offset: request.half_offset,
            commit_log_offset: request.position.get(),
            msg_id: request.unique_key.clone(),
            transaction_id: request.unique_key,
            offset_msg_id: Some(request.offset_id),
        };
        let frame = Frame::request(request::CHECK_TRANSACTION_STATE).with_header(&header);
        let connection = self.open.lock().get(&producer).cloned();
        connection.is_some_and(|producer| producer.push(frame.with_ext(BROKER_SET, broker_set).with_body(request.body)))
    }
}

impl pop::LiteConsumers for Links {
    fn unsubscribe(&self, consumer: ConnectionId, client: &LiteClient, lite_topic: &str) {
        let notice = NotifyUnsubscribeLiteRequest {
            lite_topic: lite_topic.to_owned(),
            consumer_group: client.group.to_string(),
            client_id: client.id.to_string(),
        };
        let Some(connection) = self.open.lock().get(&consumer).cloned() else { return };
        let _has_room = connection.push(Frame::request(request::NOTIFY_UNSUBSCRIBE_LITE).with_header(&notice));
    }
}

impl Server {
    pub fn new(parts: Parts, access_control: AccessControl, client: Client) -> Arc<Server> {
        let mut metrics = ServerMetrics::new(&parts.config);
        let to_master = parts.replication.for_replicas(client_for_forwarding(&access_control, &client));
        let role = parts.replication.state();
        let forward = Arc::new(Forward::new(&parts.config, parts.store_host, role, to_master, metrics.forward.clone()));
        let access_control = Arc::new(access_control);
        let topology = Topology::new(client.clone());
        let links = Arc::new(Links { open: Mutex::default(), access_control: access_control.clone() });
        let peers = OtherBrokers::new(client.clone(), topology.clone(), forward.clone());
        let broker = Broker::new(parts, Metrics::new(&mut metrics.registry), links.clone(), Box::new(peers));
        let shelves = Arc::new(Shelves::new(&broker.config));
        broker.queues.set_pack_source(shelves.clone());
        Arc::new(Server {
            shelves,
            last_restore: LastRestore::default(),
            copies: OtherCopies::new(&broker.config),
            scrubber: Scrubber::new(),
            trends: Trends::default(),
            namesrv_addr: watch::Sender::new(broker.config.namesrv_addr.clone()),
            broker,
            access_control,
            client,
            forward,
            topology,
            links,
            rebalances: Mutex::default(),
            slaves: Mutex::default(),
            long_answers: Mutex::default(),
            metrics,
            presence: Presence::default(),
            configuring: tokio::sync::Mutex::default(),
            configuration_tasks: Arc::new(Semaphore::new(1)),
            deletion_tasks: Arc::new(Semaphore::new(DELETION_TASKS)),
            failed: watch::Sender::new(None),
        })
    }

    pub fn client_for_forwarding(&self) -> Client {
        client_for_forwarding(&self.access_control, &self.client)
    }

    pub fn for_replicas(&self, client: Client) -> Client {
        self.broker.replication.for_replicas(client)
    }

    pub fn send_answered(&self, took: std::time::Duration) {
        self.metrics.send_answered(took);
        self.trends.send_latencies.record(took);
        self.broker.replica.statistics.put_took(took);
    }

    /// The connection of one member of a group.
    pub fn consumer(&self, group: &str, client_id: &str) -> Option<Arc<Connection>> {
        let id = self.broker.groups.clients().consumers(group)?.connection_of(client_id)?;
        self.links.open.lock().get(&id).cloned()
    }

    /// The members of a group with their connections.
    pub fn consumers(&self, group: &str) -> Vec<(clients::Client, Arc<Connection>)> {
        let members = self.broker.groups.clients().consumers(group).map(Consumers::members).unwrap_or_default();
        let connections = self.links.open.lock();
        members.into_iter().filter_map(|(id, client)| Some((client, connections.get(&id)?.clone()))).collect()
    }

    /// The connections of a client. There are several if it has connected again, or if another client has the same id.
    pub fn client_connections(&self, client_id: &str) -> Vec<Arc<Connection>> {
        let ids = self.broker.groups.clients().connections_of(client_id);
        let connections = self.links.open.lock();
        ids.iter().filter_map(|it| connections.get(it).cloned()).collect()
    }

    /// Remembers the connection of a slave, so that the broker can send requests to it. False if there are
    /// [`MOST_SLAVES`], and this one is not in the SyncStateSet.
    pub fn track_slave(&self, id: BrokerId, connection: &Arc<Connection>) -> bool {
        let is_member =
            self.broker.replication.required_replicas().borrow().as_ref().is_some_and(|it| it.others.contains_key(&id));
        let mut slaves = self.slaves.lock();
        let has_room = is_member || slaves.len() < MOST_SLAVES || slaves.contains_key(&id);
        if has_room {
            slaves.insert(id, connection.clone());
        }
        has_room
    }

    pub fn slave_connection(&self, id: BrokerId) -> Option<Arc<Connection>> {
        self.slaves.lock().get(&id).cloned()
    }

    pub fn slave_connections(&self) -> Vec<Arc<Connection>> {
        self.slaves.lock().values().filter(|it| !it.is_closed()).cloned().collect()
    }

    pub fn connection_closed(&self, id: ConnectionId) {
        let slaves: Vec<_> = self.slaves.lock().extract_if(.., |_, it| it.id == id).collect();
        for (slave, _) in slaves {
            self.broker.replica.mastership().inspect(|mastership| mastership.tables.on_disconnected(slave));
        }
        if self.links.open.lock().remove(&id).is_some() {
            let changed = self.broker.groups.clients().connection_closed(id);
            self.tell_to_rebalance(changed);
        }
    }

    pub fn expire_clients(&self) {
        let before = monotonic_ms().saturating_sub(self.broker.replica.live().channel_expired_timeout);
        let changed = self.broker.groups.clients().expire(before);
        self.tell_to_rebalance(changed);
    }

    /// Notifies the consumers of these groups, at once or with the next changes of their group.
    pub fn tell_to_rebalance(&self, changed: impl IntoIterator<Item = String>) {
        for group in changed {
            let members = self.broker.groups.clients().count_members(&group);
            if self.rebalances.lock().changed(monotonic_ms(), &group, members) {
                self.notify_consumers(&group);
            }
        }
    }

    /// Notifies the consumers of groups whose changes had to wait.
    pub fn tell_what_waits(&self) {
        let due = {
            let clients = self.broker.groups.clients();
            self.rebalances.lock().due(monotonic_ms(), |group| clients.count_members(group))
        };
        due.iter().for_each(|group| self.notify_consumers(group));
    }

    /// Sends NOTIFY_CONSUMER_IDS_CHANGED (40) to the consumers of a group, unless the group does not want it. A
    /// consumer whose push queue is full gets none, and looks again by itself every 20 s.
    fn notify_consumers(&self, group: &str) {
        if self.broker.catalog.settings().groups.get(group).is_some_and(|it| !it.notify_consumer_ids_changed_enable) {
            return;
        }
        let members = self.broker.groups.clients().members(group);
        let connections = self.links.open.lock();
        let header = NotifyConsumerIdsChangedRequest { consumer_group: group.to_owned() };
        let notification = Frame::request(request::NOTIFY_CONSUMER_IDS_CHANGED).with_header(&header).one_way();
        for connection in members.iter().filter_map(|it| connections.get(it)) {
            connection.push(notification.clone());
        }
    }
}

/// For the requests of clients. A replica that has checked a client's rights vouches for its request.
fn client_for_forwarding(access_control: &AccessControl, client: &Client) -> Client {
    if access_control.is_on() { client.with_own_connections() } else { client.unsigned() }
}
