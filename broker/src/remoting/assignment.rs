//! Handles requests of clients that do not share the queues among themselves (`clientRebalance=false`).
//! QUERY_ASSIGNMENT (400) tells a client its queues. SET_MESSAGE_REQUEST_MODE (401) says whether a group pulls or pops.

use super::clients::asker;
use super::topics::only_on_master;
use super::work::{after, long_work};
use crate::peers::topology::Sets;
use crate::server::Server;
use crate::wire::{Handled, body, json, later, refuse, success};
use catalog::{Catalog, Change};
use config::quotas::LongWork;
use groups::{Strategy, to_pop, to_pull};
use messaging::Broker;
use node::remoting::Connection;
use proto::body::{
    MessageQueue, MessageQueueAssignment, MessageRequestMode, QueryAssignmentRequest, QueryAssignmentResponse,
    RequestMode,
};
use proto::code::response;
use proto::remoting::Frame;
use proto::topic::RETRY_PREFIX;
use std::collections::BTreeSet;
use std::sync::Arc;

const BROADCASTING: &str = "BROADCASTING";
/// Bytes of a list of queues that is assigned at once. A longer one takes milliseconds, so a blocking thread does it.
const SHORT_LIST: usize = 80 << 10;
/// Bytes of the longest list. Without a secret anybody can register any number of queues.
const LONGEST_LIST: usize = 32 << 20;

/// Answers without assignments if the topic or the group is not known. The client then keeps its queues.
pub(super) fn query(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let request: QueryAssignmentRequest = body(&command)?;
    let (broker, topology, asker) = (server.broker.clone(), server.topology.clone(), asker(connection, &command));
    later(async move {
        let Ok(all) = topology.sets(&broker.replica, &request.topic).await else {
            return Ok(json(&QueryAssignmentResponse { message_queue_assignments: None }));
        };
        let (working, bytes) = (broker.clone(), list_bytes(&all, &request.topic));
        if bytes > LONGEST_LIST {
            let why = "the topic has too many queues to assign: see `mqadmin topicRoute`";
            return Err(refuse(response::SYSTEM_ERROR, why));
        }
        let answer = move || {
            let message_queue_assignments = assigned(&working, &asker, &request, &list(&all, &request.topic));
            Ok(json(&QueryAssignmentResponse { message_queue_assignments }))
        };
        if bytes <= SHORT_LIST { answer() } else { long_work(&broker, LongWork::Statistics, answer).await }
    })
}

/// About how many bytes [`list`] takes.
fn list_bytes(sets: &Sets, topic: &str) -> usize {
    let each = size_of::<MessageQueue>() + topic.len();
    sets.iter().map(|set| set.read_queues as usize * (each + set.name.len())).fold(0, usize::saturating_add)
}

/// A set that is away keeps its queues, but no client could read them.
fn list(sets: &Sets, topic: &str) -> BTreeSet<MessageQueue> {
    let queue = |set: &str, queue_id| MessageQueue { broker_name: set.to_owned(), queue_id, topic: topic.to_owned() };
    let present = sets.iter().filter(|set| set.is_routed);
    present.flat_map(|set| (0..set.read_queues).map(move |id| queue(&set.name, id))).collect()
}

/// `asker` is the address of the client.
fn assigned(
    broker: &Broker,
    asker: &str,
    request: &QueryAssignmentRequest,
    all: &BTreeSet<MessageQueue>,
) -> Option<Vec<MessageQueueAssignment>> {
    let QueryAssignmentRequest { client_id, consumer_group: group, message_model, strategy_name, topic } = request;
    let mode = mode(broker, topic, group);
    let queues = match message_model == BROADCASTING || !broker.replica.live().server_load_balancer_enable {
        true => all.iter().cloned().collect(),
        false => {
            let clients = broker.groups.clients().consumers(group).map(|it| it.ids(asker)).unwrap_or_default();
            let strategy = Strategy::named(strategy_name).filter(|_| !clients.is_empty())?;
            match mode.mode {
                RequestMode::Pull => to_pull(strategy, all, &clients, client_id),
                RequestMode::Pop => to_pop(strategy, all, &clients, client_id, mode.pop_share_queue_num),
            }
        }
    };
    let assignment = |message_queue| MessageQueueAssignment { message_queue, mode: mode.mode };
    Some(queues.into_iter().map(assignment).collect())
}

/// The mode that an operator has set, or the configured one. Retry topics are always pulled.
fn mode(broker: &Broker, topic: &str, group: &str) -> MessageRequestMode {
    if let Some(mode) = broker.catalog.settings().mode(topic, group) {
        return mode.clone();
    }
    let (mode, pop_share_queue_num) = match topic.starts_with(RETRY_PREFIX) {
        true => (RequestMode::Pull, 0),
        false => {
            let config = broker.replica.live();
            (config.default_message_request_mode, config.default_pop_share_queue_num)
        }
    };
    MessageRequestMode { mode, pop_share_queue_num, ..Default::default() }
}

pub(super) fn set_mode(broker: &Arc<Broker>, command: &Frame) -> Handled {
    only_on_master(broker)?;
    let mode: MessageRequestMode = body(command)?;
    check(&broker.catalog, &mode)?;
    let create = super::groups::created_on_demand(broker, &mode.consumer_group)?;
    after(broker, create.into_iter().chain([Change::SetRequestMode(mode)]).collect(), success())
}

fn check(catalog: &Catalog, mode: &MessageRequestMode) -> Result<(), Frame> {
    let topic = &mode.topic;
    let settings = catalog.settings();
    if topic.starts_with(RETRY_PREFIX) {
        return Err(refuse(response::NO_PERMISSION, "retry topic is not allowed to set mode"));
    }
    if settings.topics.get(topic).is_none() {
        return Err(refuse(response::TOPIC_NOT_EXIST, format!("topic[{topic}] not exist")));
    }
    Ok(())
}
