//! Tells a client where its queues are. SDKs ask only every 30 s, and never because of a failure. So the [`Form`] of
//! the route decides what they survive.

use super::address_list::{self, Syntax};
use super::call::{Arrival, group_name, topic_name};
use super::cluster::Target;
use super::sdk::Replicas;
use super::session::Session;
use crate::peers::topology::{BrokerSet, Sets};
use auth::Check;
use catalog::attributes::BOUND_TO;
use proto::body::SubscriptionGroupConfig;
use proto::code::request;
use proto::grpc::v2::{self, Code, Endpoints, MessageType, Permission, Resource, Status};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;

/// Each queue of a route repeats its addresses. The server chooses the queue of a send or a pop, so a client misses
/// nothing if it sees only so many of each set.
const MOST_QUEUES: i32 = 64;
/// Addresses of an access point, and bytes of each host.
const MOST_ADDRESSES: usize = 64;
const LONGEST_HOST: usize = 255;

pub enum Form {
    /// One broker for each set, with the addresses of all replicas. The client moves on when its connection breaks.
    List(Syntax),
    /// One broker for each live replica, for SDKs that cannot use a list. A failed send goes to the next one.
    Names,
    /// Every set at the address by which the client came. That is a proxy, a load balancer or a forwarded port, so the
    /// client may reach no other.
    Entrance(Endpoints),
}

pub async fn query(arrival: Arrival, request: v2::QueryRouteRequest) -> Result<v2::QueryRouteResponse, Status> {
    let topic = topic_name(&request.topic)?;
    let session = arrival.admit(request::GET_ROUTEINFO_BY_TOPIC, &[Check::look_up(topic)]).await?;
    let sets = session.cluster.newest_sets(topic).await?;
    let topic_type = session.cluster.topic_type(topic, &sets).await?;
    let known = arrival.abilities().message_types.iter().copied();
    let types: Vec<_> = known.filter(|kind| topic_type.announces(*kind)).collect();
    let mut message_queues = Vec::new();
    for (set, brokers) in brokers(&arrival, &session, topic, &sets, request.endpoints).await? {
        for id in 0..set.read_queues.max(set.write_queues).clamp(1, MOST_QUEUES) {
            message_queues.extend(brokers.iter().map(|it| queue(&request.topic, set, it, id, &types)));
        }
    }
    // Python's SDK repeats a failed send at the next queue, which should be another broker's.
    message_queues.sort_by_key(|it| it.id);
    Ok(v2::QueryRouteResponse { status: Some(Status::ok()), message_queues })
}

/// A push consumer keeps one receive open for each assignment. All members of a group get the same.
pub async fn assign(
    arrival: Arrival,
    request: v2::QueryAssignmentRequest,
) -> Result<v2::QueryAssignmentResponse, Status> {
    let (topic, group) = (topic_name(&request.topic)?, group_name(&request.group)?);
    let session = arrival.admit_consumer(request::QUERY_ASSIGNMENT, topic, group).await?;
    let sets = session.cluster.sets(topic).await?;
    let group = session.cluster.group(Target { set: &session.cluster.nearest(&sets).name, topic }, group).await?;
    // The SDK consumes the messages of such a receive one by one, so only more receives give it more threads.
    let has_many = is_ordered_by_queue(&group);
    let mut assignments = Vec::new();
    for (set, brokers) in brokers(&arrival, &session, topic, &sets, request.endpoints).await? {
        let ids = if has_many || set.read_queues == 0 { 0..set.read_queues.min(MOST_QUEUES) } else { -1..0 };
        for id in ids {
            let queues = brokers.iter().map(|it| queue(&request.topic, set, it, id, &[]));
            assignments.extend(queues.map(|it| v2::Assignment { message_queue: Some(it) }));
        }
    }
    if assignments.is_empty() {
        return Err(Code::Forbidden.because(format!("no broker set lets consumers read topic {topic}")));
    }
    Ok(v2::QueryAssignmentResponse { status: Some(Status::ok()), assignments })
}

fn is_ordered_by_queue(group: &SubscriptionGroupConfig) -> bool {
    group.consume_message_orderly && !group.attributes.contains_key(BOUND_TO)
}

/// Whether the assignments of a push consumer name all queues of a set, so that each receive may read only its own.
pub fn has_assignment_for_each_queue(set: &BrokerSet, group: &SubscriptionGroupConfig) -> bool {
    is_ordered_by_queue(group) && set.read_queues <= MOST_QUEUES
}

/// The set that a broker of a route stands for. [`each_replica`] names brokers `SET@NUMBER`.
pub fn set_named<'a>(sets: &'a Sets, broker: &str) -> Option<&'a BrokerSet> {
    let named = |name| sets.iter().find(|it| it.name == name);
    named(broker).or_else(|| named(broker.rsplit_once('@')?.0))
}

fn queue(
    topic: &Option<Resource>,
    set: &BrokerSet,
    broker: &v2::Broker,
    id: i32,
    types: &[MessageType],
) -> v2::MessageQueue {
    let permission = match (id < set.read_queues, id < set.write_queues) {
        (true, true) => Permission::ReadWrite,
        (true, false) => Permission::Read,
        (false, true) => Permission::Write,
        (false, false) => Permission::None,
    };
    let accept_message_types = types.iter().map(|it| i32::from(*it)).collect();
    v2::MessageQueue {
        topic: topic.clone(),
        id,
        permission: permission.into(),
        broker: Some(broker.clone()),
        accept_message_types,
    }
}

async fn brokers<'a>(
    arrival: &Arrival,
    session: &Session,
    topic: &str,
    sets: &'a Sets,
    access_point: Option<Endpoints>,
) -> Result<Vec<(&'a BrokerSet, Vec<v2::Broker>)>, Status> {
    let form = form(arrival, session, access_point.unwrap_or_default()).await?;
    // Java's SDK does not start if one broker of the route is silent.
    let has_master = sets.iter().any(|it| it.master.is_some());
    let mut all = Vec::new();
    for set in sets.iter() {
        let brokers = match &form {
            _ if has_master && set.master.is_none() => continue,
            Form::Entrance(entrance) => {
                session.reaches(Target { set: &set.name, topic });
                vec![broker(set.name.clone(), entrance.clone())]
            }
            Form::List(syntax) => {
                match syntax.endpoints(&resolved(session.cluster.server().topology.addresses(set)).await) {
                    Some(list) => vec![broker(set.name.clone(), list)],
                    None => each_replica(set),
                }
            }
            Form::Names => each_replica(set),
        };
        all.push((set, brokers));
    }
    Ok(all)
}

/// A name belongs to one address for good, because C++'s SDK tells brokers apart by their names alone.
fn each_replica(set: &BrokerSet) -> Vec<v2::Broker> {
    let named = |address: &String| {
        let number = i64::from(proto::properties::java_hash(address) as u32) + 1;
        Some(broker(format!("{}@{number}", set.name), address_list::single(address)?))
    };
    set.replicas.iter().collect::<BTreeSet<_>>().into_iter().filter_map(named).collect()
}

fn broker(name: String, endpoints: Endpoints) -> v2::Broker {
    v2::Broker { name, id: 0, endpoints: Some(endpoints) }
}

/// The form of a client's routes. Its session remembers whether they lead it to each set.
pub async fn form(arrival: &Arrival, session: &Session, access_point: Endpoints) -> Result<Form, Status> {
    let named = &access_point.addresses;
    if named.len() > MOST_ADDRESSES || named.iter().any(|it| it.host.len() > LONGEST_HOST) {
        let why = format!("want at most {MOST_ADDRESSES} addresses, with hosts of at most {LONGEST_HOST} bytes");
        return Err(Code::IllegalAccessPoint.because(why));
    }
    let form = match arrival.abilities().replicas {
        Replicas::Hidden if named.is_empty() => Form::Names,
        Replicas::Hidden => Form::Entrance(access_point),
        _ if !named.is_empty() && !names_a_broker(session, named).await => Form::Entrance(access_point),
        Replicas::List(syntax) => Form::List(syntax),
        Replicas::Names => Form::Names,
    };
    session.chooses_sets.store(!matches!(form, Form::Entrance(_)), Ordering::Relaxed);
    Ok(form)
}

/// Whether the client knows a broker by its own address, and so can be expected to reach the others. That need not be
/// this one: SDKs name their access point in the questions to every broker. Who comes by `grpcServerPort` may reach no
/// other port.
async fn names_a_broker(session: &Session, named: &[v2::Address]) -> bool {
    let broker = session.cluster.broker();
    let mut known = session.cluster.server().topology.all_addresses();
    known.insert(broker.replica.address.clone());
    let has = |known: &BTreeSet<String>| {
        let parts = known.iter().filter_map(|it| it.rsplit_once(':'));
        parts.map(|(host, port)| (host.trim_matches(['[', ']']), port.parse().ok())).any(|(host, port)| {
            named.iter().any(|it| it.host.trim_matches(['[', ']']) == host && port == Some(it.port))
        })
    };
    has(&known) || has(&resolved(known).await.iter().map(ToString::to_string).collect())
}

/// SDKs refuse a list of host names. Sorted, because another order would be another channel.
async fn resolved(addresses: BTreeSet<String>) -> Vec<SocketAddr> {
    let mut found = BTreeSet::new();
    for address in addresses {
        found.extend(node::resolver::resolve(&address).await.unwrap_or_default().into_iter().min());
    }
    found.into_iter().collect()
}
