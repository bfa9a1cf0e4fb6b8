//! The route table: which broker serves which topic at which address. Pure. It decides no mastership, and brokers
//! register their entries again and again. Begin with [`RouteTable`].
//!
//! ```text
//! topics    topic → broker set → queues and permission        what producers and consumers may use
//! sets      broker set → {cluster, id → address}               id 0 is the master
//! live      (cluster, address) → {set, end of lease, version, source}
//! ```
//! The table promises:
//! - An address has at most one id in its set.
//! - An address is removed when its connection closes or its timeout is over, except for [`preservation`].
//! - If two masters claim one set, the one with the greater state version (its epoch, S1) has id 0. If the versions are
//!   equal or the clusters differ, the first one keeps it as long as it is alive.
//! - It does not grow beyond [`size::LARGEST`].
//! - Clients get the address that the broker has for their network, if it has several. Brokers, tables and lists for
//!   other servers have the registered one.
//! - A set whose write permission is wiped is writable in no route until it is added again, whatever registers.

mod copy;
mod lookup;
mod preservation;
mod queues;
mod register;
pub(crate) mod size;

use proto::body::{DataVersion, QueueData, TopicConfig, TopicQueueMappingInfo};
use proto::network::AddressByNetwork;
use proto::{BrokerId, MASTER_ID, Millis};
use queues::Queues;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

pub(crate) use lookup::{UnitTopics, Zone};
pub(crate) use preservation::{Known, Report, Round};

/// The number of a connection, unique in the process.
pub(crate) type ConnectionId = u64;

const PERM_WRITE: i32 = 2;
const PERM_READ_WRITE: i32 = 6;

/// The content of a REGISTER_BROKER request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Registration {
    pub(crate) member: Member,
    pub(crate) broker_id: BrokerId,
    /// What the clients of some networks get in place of the member's address.
    pub(crate) address_by_network: AddressByNetwork,
    pub(crate) ha_address: String,
    pub(crate) zone: Option<String>,
    pub(crate) timeout: Millis,
    /// `None` if the broker does not know acting masters. Its slaves then never add topics.
    pub(crate) enable_acting_master: Option<bool>,
    pub(crate) version: DataVersion,
    pub(crate) topics: BTreeMap<String, TopicConfig>,
    /// Static topic mappings, which the nameserver stores and returns unchanged.
    pub(crate) mappings: BTreeMap<String, TopicQueueMappingInfo>,
    pub(crate) filter_servers: Vec<String>,
    /// Whether the request lists all topics of the broker.
    pub(crate) extent: Extent,
    pub(crate) connection: ConnectionId,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Extent {
    /// As far as the nameserver can tell. RocketMQ's brokers do not mark a part.
    #[default]
    Whole,
    /// The broker says that it has no other topics.
    Exact,
    /// One of several requests. The others list the remaining topics.
    Part,
}

/// A replica, as it names itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Member {
    pub(crate) cluster: String,
    pub(crate) address: String,
    pub(crate) broker_set: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Registered {
    /// The replica is in the table. The answer tells a slave the address of its master, if there is one.
    Accepted { master: Option<MasterAddress> },
    /// A newer master holds the id. Java answers success with an empty header. We add a remark.
    Fenced { holder: String },
    /// An unknown replica has sent only one topic. It must send a full registration first.
    Incomplete,
    /// The table has no room for what is new in the registration, and has not changed.
    Full,
    /// Another address holds the id with the same version or for another cluster, and its connection is open. The table
    /// has not changed. The caller checks whether that broker answers. If not, it closes the connection and retries.
    Contested { holder: String, connection: ConnectionId },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MasterAddress {
    pub(crate) address: String,
    pub(crate) ha_address: String,
}

/// The peer that asks for the address of a broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Asker {
    /// Canonical: an IPv4 address from an IPv6 socket has its own form.
    pub(crate) ip: IpAddr,
    /// The address of this host that it has connected to.
    pub(crate) reached: IpAddr,
    pub(crate) connection: ConnectionId,
}

/// Settings of the operator, from `Config`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules {
    pub(crate) delete_topic_with_registration: bool,
    pub(crate) support_acting_master: bool,
}

/// The route table. Clones share the topics, so a snapshot for readers costs little.
#[derive(Clone, Debug, Default)]
pub(crate) struct RouteTable {
    /// Grows whenever an answer to a question may have changed.
    pub(crate) revision: u64,
    /// Every topic has queues.
    topics: BTreeMap<Arc<str>, Arc<Queues>>,
    /// Every set has an address.
    sets: BTreeMap<String, BrokerSet>,
    live: BTreeMap<Key, Live>,
    /// Reverse of `live[..].source`, so that a closing client connection costs one look-up.
    connections: BTreeMap<ConnectionId, BTreeSet<Key>>,
    filter_servers: BTreeMap<Key, Vec<String>>,
    mappings: Arc<BTreeMap<String, BTreeMap<String, TopicQueueMappingInfo>>>,
    /// The sets whose write permission an operator has wiped. They need not be registered.
    wiped: Arc<BTreeSet<String>>,
    /// `None` on a nameserver without peers.
    losses: Option<preservation::Losses>,
}

/// (cluster, address)
type Key = (String, String);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct BrokerSet {
    cluster: String,
    addresses: BTreeMap<BrokerId, String>,
    zone: Option<String>,
    enable_acting_master: bool,
    /// Always false. A peer of format 5 reads no copy without this field.
    #[serde(default)]
    has_alias: bool,
}

#[derive(Clone, Debug)]
struct Live {
    broker_set: String,
    /// The end of its lease: `timeout` after a nameserver has last heard it.
    expires: Millis,
    /// The end of its self-preservation, if a copy has brought it after the end of its lease.
    preserved_until: Option<Millis>,
    timeout: Millis,
    version: DataVersion,
    source: Source,
    address_by_network: AddressByNetwork,
    ha_address: String,
    /// [`Registration::replica_size`] of its last registration.
    size: usize,
}

/// Why a replica is in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// It has registered here.
    Connection(ConnectionId),
    /// It is connected to a peer.
    Peer,
    /// No nameserver is known to have a connection from it.
    Preserved,
}

impl Live {
    fn connection(&self) -> Option<ConnectionId> {
        if let Source::Connection(it) = self.source { Some(it) } else { None }
    }

    fn renew(&mut self, now: Millis) {
        self.expires = now.saturating_add(self.timeout);
        self.preserved_until = None;
    }

    /// From then on not even self-preservation keeps it.
    fn kept_until(&self) -> Millis {
        self.preserved_until.unwrap_or(self.expires.saturating_add(preservation::LONGEST))
    }

    /// Brokers renew their leases several times within a timeout.
    fn is_overdue(&self, now: Millis) -> bool {
        self.expires.saturating_sub(now) < self.timeout / 2
    }

    fn is_heard(&self, now: Millis) -> bool {
        self.connection().is_some() && !self.is_overdue(now)
    }
}

impl Member {
    fn key(&self) -> Key {
        (self.cluster.clone(), self.address.clone())
    }
}

impl RouteTable {
    /// BROKER_HEARTBEAT: keeps a known replica from expiring, and ignores an unknown one.
    pub(crate) fn heartbeat(&mut self, now: Millis, cluster: &str, address: &str) {
        if let Some(live) = self.live.get_mut(&(cluster.to_owned(), address.to_owned())) {
            live.renew(now);
        }
    }

    /// QUERY_DATA_VERSION: the stored version of this replica. Counts as a heartbeat.
    pub(crate) fn data_version(&mut self, now: Millis, cluster: &str, address: &str) -> Option<DataVersion> {
        let live = self.live.get_mut(&(cluster.to_owned(), address.to_owned()))?;
        live.renew(now);
        // A broker that is known only from peers has to register.
        live.connection().map(|_| live.version)
    }

    /// UNREGISTER_BROKER.
    pub(crate) fn unregister(&mut self, now: Millis, member: &Member) {
        self.declare_gone(now, member);
        self.unregister_all([member]);
    }

    /// Goes through the topics only twice, also if thousands of sets leave.
    fn unregister_all<'a>(&mut self, members: impl IntoIterator<Item = &'a Member>) {
        let (mut acting_only, mut gone) = (BTreeSet::new(), BTreeSet::new());
        for member in members {
            self.revision += 1;
            self.forget(&member.key());
            let Some(set) = self.sets.get_mut(&member.broker_set) else { continue };
            set.addresses.retain(|_, it| *it != member.address);
            if set.addresses.is_empty() {
                self.sets.remove(&member.broker_set);
                gone.insert(member.broker_set.as_str());
            } else if set.enable_acting_master && !set.addresses.contains_key(&MASTER_ID) {
                acting_only.insert(member.broker_set.clone());
            }
        }
        self.each_queue_of(&acting_only, |it| it.perm &= !PERM_WRITE);
        if !gone.is_empty() {
            self.retain_queues(|_, set| !gone.contains(set));
        }
    }

    /// Removes the replicas that registered over a closed connection. A dead master must lose id 0 at once.
    pub(crate) fn closed(&mut self, now: Millis, connection: ConnectionId) -> Vec<Member> {
        let keys = self.connections.remove(&connection).unwrap_or_default();
        let members: Vec<_> = keys.iter().filter_map(|key| self.member(key)).collect();
        self.lose(now, &members);
        members
    }

    /// Removes the replicas that have been silent for longer than their timeouts. The caller closes the returned
    /// connections.
    pub(crate) fn expire(&mut self, now: Millis) -> Vec<(Member, ConnectionId)> {
        let expired = self.live.iter().filter(|(_, it)| it.expires < now);
        let expired: Vec<_> = expired.filter_map(|(key, it)| Some((self.member(key)?, it.connection()?))).collect();
        self.lose(now, &expired.iter().map(|it| it.0.clone()).collect::<Vec<_>>());
        expired
    }

    /// The connection over which a replica has registered here.
    pub(crate) fn connection_of(&self, broker_set: &str, id: BrokerId) -> Option<ConnectionId> {
        let set = self.sets.get(broker_set)?;
        self.live_in(broker_set, &set.cluster, set.addresses.get(&id)?)?.connection()
    }

    /// The number of replicas that have registered here.
    pub(crate) fn live_replicas(&self) -> usize {
        self.live.values().filter(|it| it.connection().is_some()).count()
    }

    pub(crate) fn count_replicas(&self, source: Source) -> usize {
        self.live.values().filter(|it| it.source == source).count()
    }

    fn member(&self, key: &Key) -> Option<Member> {
        let (cluster, address) = key.clone();
        Some(Member { cluster, address, broker_set: self.live.get(key)?.broker_set.clone() })
    }

    fn put_queues(&mut self, topic: &str, queues: QueueData) {
        self.revision += 1;
        match self.topics.get_mut(topic) {
            Some(known) => Arc::make_mut(known).put(queues),
            None => {
                let mut all = Queues::default();
                all.put(queues);
                self.topics.insert(topic.into(), Arc::new(all));
            }
        }
    }

    /// Removes the data of a replica, but not its address in the set.
    fn forget(&mut self, key: &Key) {
        self.filter_servers.remove(key);
        let Some(connection) = self.live.remove(key).and_then(|it| it.connection()) else { return };
        if let Some(keys) = self.connections.get_mut(&connection) {
            keys.remove(key);
            if keys.is_empty() {
                self.connections.remove(&connection);
            }
        }
    }

    fn retain_queues(&mut self, keep: impl Fn(&str, &str) -> bool) {
        let mut dropped = 0;
        self.topics.retain(|topic, queues| {
            if !queues.sets().all(|set| keep(topic, set)) {
                Arc::make_mut(queues).retain(|set| keep(topic, set));
                dropped += 1;
            }
            !queues.is_empty()
        });
        self.revision += dropped;
    }

    /// Changes the queues of these sets. Topics that stay equal are not copied, because readers may share them.
    fn each_queue_of(&mut self, sets: &BTreeSet<String>, change: impl Fn(&mut QueueData)) {
        // Each connection that ends comes here.
        if sets.is_empty() {
            return;
        }
        for queues in self.topics.values_mut() {
            let of_sets: Vec<_> = queues.iter().filter(|it| sets.contains(&it.broker_name)).cloned().collect();
            for mut it in of_sets {
                change(&mut it);
                if queues.get(&it.broker_name) != Some(&it) {
                    Arc::make_mut(queues).put(it);
                    self.revision += 1;
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
