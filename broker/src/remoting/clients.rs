//! Handles heartbeats and requests about connected clients: HEART_BEAT (34), UNREGISTER_CLIENT (35),
//! CHECK_CLIENT_CONFIG (46), GET_CONSUMER_LIST_BY_GROUP (38), GET_CONSUMER_RUNNING_INFO (307).

mod conflicts;

use crate::connection_state::ConnectionState;
use crate::server::Server;
use crate::wire::{Handled, HandledNow, body, header, json, later, refusal, refuse, success};
use auth::Principal;
use catalog::Change;
use catalog::groups::GroupFact;
use groups::check_expression_type;
use groups::clients::{Client, HeartbeatForm, MAX_GROUPS, MAX_ID_BYTES, beginning};
use groups::filter::{SqlFilter, is_tag};
use messaging::Broker;
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use node::remoting::{CallError, Connection, Reply};
use proto::body::{ConsumerData, GetConsumerListByGroupResponseBody, HeartbeatData, SubscriptionData};
use proto::code::response;
use proto::forward::ForwardHeader;
use proto::header::{
    GetConsumerListByGroupRequest, GetConsumerRunningInfoRequest, HeartbeatResponse, UnregisterClientRequest,
};
use proto::remoting::Frame;
use proto::topic::{retry_topic, validate_group};
use serde::Deserialize;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use topics::{CreationKind, check_group_name};

/// How long a consumer may take for its answer, as in RocketMQ. It needs time to dump its threads or to consume a
/// message.
const CONSUMER_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the answer to a heartbeat waits for what it creates. Java's clients close their connection after 3 s, and
/// then the broker forgets them.
const CREATION_WAIT: Duration = Duration::from_secs(2);

/// The `consumeType` of a consumer that only pops, as gRPC's do.
const POPS: &str = "CONSUME_POP";

/// Limits the warnings about refused heartbeats. Each client repeats its heartbeat every 30 s.
static REFUSED: LogLimiter = LogLimiter::new();

/// Registers the client at once, because GET_CONSUMER_LIST_BY_GROUP may be its next request. Missing groups and retry
/// topics are created before the answer, unless that takes longer than [`CREATION_WAIT`].
pub(super) fn heartbeat(
    server: &Arc<Server>,
    connection: &Arc<Connection>,
    principal: &Principal,
    command: Frame,
) -> Handled {
    let broker = &server.broker;
    let data = body(&command).and_then(|it: HeartbeatData| check_client_id(&it.client_id).map(|()| it));
    let data = data.inspect_err(|it| log_refused(connection, &command, it.remark.as_deref().unwrap_or_default()))?;
    let client = Client {
        id: data.client_id.as_str().into(),
        address: asker(connection, &command).into(),
        language: command.language.name(),
        version: command.version,
        // A name that nobody has checked may have any length.
        principal: match principal.name().is_some_and(|name| name.len() > MAX_ID_BYTES) {
            true => Arc::default(),
            false => Arc::new(principal.clone()),
        },
        seen: monotonic_ms(),
    };
    server.links.track(connection);
    let mut resend = data.heartbeat_fingerprint == 0;
    let form = match (data.without_sub, data.heartbeat_fingerprint) {
        (true, fingerprint) => HeartbeatForm::Short { fingerprint },
        (false, fingerprint) => HeartbeatForm::Full { fingerprint },
    };
    let (mut changed, mut missing, mut conflicts) = (Vec::new(), Vec::new(), Vec::new());
    {
        let mut clients = broker.groups.clients();
        for consumer in consumers(&data) {
            let Some(creates) = creates(broker, connection, consumer) else {
                log_unknown_group(broker, connection, &data.client_id, &consumer.group_name);
                continue;
            };
            // A gRPC consumer names its group before it has subscribed to anything.
            let is_early = consumer.consume_type == POPS && consumer.subscription_data_set.is_empty();
            if !is_early || broker.catalog.settings().groups.get(&consumer.group_name).is_some() {
                missing.extend(creates);
            }
            let registered = clients.register_consumer(consumer, connection.id, client.clone(), form);
            resend |= registered.lacks_subscriptions;
            changed.extend(registered.rebalance);
            if registered.difference.is_some() {
                missing.push(Change::NoteGroup(consumer.group_name.clone(), GroupFact::FiltersDiffer));
            }
            if registered.same_id.is_some() || registered.difference.is_some() {
                conflicts.push((&consumer.group_name, registered.same_id, registered.difference));
            }
        }
        for producer in data.producer_data_set.iter().take(MAX_GROUPS) {
            clients.register_producer(&producer.group_name, connection.id, client.clone());
        }
    }
    for (group, same_id, difference) in conflicts {
        conflicts::log(group, &data.client_id, same_id, difference);
    }
    // Only a group whose members or topics have changed can have a new subscription.
    let resubscribed: BTreeSet<&String> = changed.iter().collect();
    consumers(&data)
        .filter(|it| resubscribed.contains(&it.group_name))
        .for_each(|it| broker.groups.begin_in_missing_topics(it));
    ConnectionState::of(connection).heartbeat_received.notify_waiters();
    server.tell_to_rebalance(changed);
    let answer =
        success().with_header(&HeartbeatResponse { is_support_heart_beat_v2: Some(true), is_sub_change: Some(resend) });
    // A slave creates no groups, because it copies its master's settings.
    if missing.is_empty() || !broker.replica.is_master() {
        return Ok(Reply::Now(answer));
    }
    let created = create(broker.clone(), missing, answer.clone());
    later(async move {
        // The task goes on if the client gives up.
        let creating = node::task::spawn(created);
        match tokio::time::timeout(CREATION_WAIT, creating).await {
            Ok(Ok(answer)) => Ok(answer),
            // The client is registered. Its next heartbeat creates what is missing then.
            _ => Ok(answer),
        }
    })
}

async fn create(broker: Arc<Broker>, missing: Vec<Change>, answer: Frame) -> Frame {
    broker.topics.change(missing).await.map_or_else(refusal, |_| answer)
}

/// What a heartbeat says of consumer groups, once for each. All other clients wait while these are registered.
fn consumers(heartbeat: &HeartbeatData) -> impl Iterator<Item = &ConsumerData> {
    let mut seen = BTreeSet::new();
    heartbeat.consumer_data_set.iter().filter(move |it| seen.insert(&*it.group_name)).take(MAX_GROUPS)
}

/// Refuses a client id of more than [`MAX_ID_BYTES`] bytes.
pub(super) fn check_client_id(id: &str) -> Result<(), Frame> {
    match id.len() {
        0..=MAX_ID_BYTES => Ok(()),
        len => Err(refuse(response::SYSTEM_ERROR, format!("a clientID of {len} bytes: want at most {MAX_ID_BYTES}"))),
    }
}

/// Logs a refused heartbeat. Its client does not report the refusal, and gets no messages.
fn log_refused(connection: &Connection, command: &Frame, why: &str) {
    let peer = connection.peer;
    REFUSED.log(|suppressed| {
        let ((client, groups), why) = (sender(&command.body), beginning(why));
        tracing::warn!(%peer, client, groups, why, suppressed, "a heartbeat was refused");
    });
}

/// Client id and groups of a refused heartbeat, as far as its text can be read.
fn sender(heartbeat: &[u8]) -> (String, String) {
    /// Longer heartbeats are not decoded, because they may be made to fill the memory or the log.
    const LONGEST: usize = 16 << 10;
    let told: serde_json::Value = match heartbeat.len() {
        0..=LONGEST => proto::json::from_slice(heartbeat).unwrap_or_default(),
        _ => serde_json::Value::Null,
    };
    let text = |it: &serde_json::Value, key: &str| it.get(key).and_then(|it| it.as_str()).map(str::to_owned);
    let members = ["consumerDataSet", "producerDataSet"].iter().filter_map(|it| told.get(it)?.as_array()).flatten();
    let groups = members.filter_map(|it| text(it, "groupName")).collect::<Vec<_>>().join(", ");
    (text(&told, "clientID").unwrap_or_default(), groups)
}

fn log_unknown_group(broker: &Broker, connection: &Connection, client: &str, group: &str) {
    let advice = "create the group with `mqadmin updateSubGroup`, or set `autoCreateSubscriptionGroup=true`";
    let advice = validate_group(group).map_or("rename it: 120 letters, digits or `%|_-` at most", |_| advice);
    let is_taken = check_group_name(&broker.replica, group).is_err();
    let advice = if is_taken { "rename it: its retry topic belongs to another group's pops" } else { advice };
    let (peer, group) = (connection.peer, beginning(group));
    REFUSED.log(|suppressed| {
        tracing::warn!(
            %peer, client, group, advice, suppressed, "a consumer was refused: its group does not exist"
        );
    });
}

/// The changes that create what a consumer needs. `None` if its group does not exist and may not be created. The
/// consumer is then not registered.
fn creates(broker: &Broker, connection: &Connection, consumer: &ConsumerData) -> Option<Vec<Change>> {
    let settings = broker.catalog.settings();
    let name = &consumer.group_name;
    let mut changes = Vec::new();
    let retry_queues = match settings.groups.get(name) {
        Some(group) => group.retry_queue_nums,
        None if broker.replica.live().auto_create_subscription_group && validate_group(name).is_ok() => {
            check_group_name(&broker.replica, name).ok()?;
            broker.topics.may_create(connection.source.ip(), CreationKind::Group, name).ok()?;
            let group = catalog::groups::auto_created(name);
            let queues = group.retry_queue_nums;
            changes.push(Change::CreateGroup(group));
            queues
        }
        None => return None,
    };
    let retry = retry_topic(name);
    if retry_queues > 0 && settings.topics.get(&retry).is_none() {
        let order = consumer
            .subscription_data_set
            .iter()
            .any(|it| settings.topics.config(&it.topic).is_some_and(|topic| topic.order));
        changes.push(Change::CreateTopic(proto::body::TopicConfig {
            order,
            ..catalog::topics::derived(retry, retry_queues)
        }));
    }
    Some(changes)
}

pub(super) fn unregister(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let request: UnregisterClientRequest = header(&command)?;
    let (producer, consumer) = (request.producer_group.as_deref(), request.consumer_group.as_deref());
    let changed = server.broker.groups.clients().unregister(connection.id, producer, consumer);
    server.tell_to_rebalance(changed);
    Ok(Reply::Now(success()))
}

/// Body of CHECK_CLIENT_CONFIG (46).
#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct CheckClientRequest {
    subscription_data: Option<SubscriptionData>,
}

/// Checks a consumer's expression. A consumer whose expression is refused does not start, and reports the remark.
pub(super) fn check_config(broker: &Broker, command: &Frame) -> HandledNow {
    let request: CheckClientRequest = body(command)?;
    if let Some(it) = request.subscription_data.filter(|it| !is_tag(Some(&it.expression_type))) {
        check_expression_type(&broker.replica.live(), &it.expression_type).map_err(refusal)?;
        SqlFilter::compile(&it.sub_string)
            .map_err(|error| refuse(response::SUBSCRIPTION_PARSE_FAILED, error.to_string()))?;
    }
    Ok(success())
}

/// The address of the client that has sent a request, also if another replica has forwarded it.
pub(super) fn asker(connection: &Connection, command: &Frame) -> String {
    let forwarded = ForwardHeader::read(&command.ext).ok().flatten();
    forwarded.map_or(connection.peer, |it| it.born_host).to_string()
}

pub(super) fn consumer_list(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let request: GetConsumerListByGroupRequest = header(&command)?;
    let asker = asker(connection, &command);
    let ids =
        server.broker.groups.clients().consumers(&request.consumer_group).map(|it| it.ids(&asker)).unwrap_or_default();
    if ids.is_empty() {
        return Err(refuse(response::SYSTEM_ERROR, format!("no consumer for this group, {}", request.consumer_group)));
    }
    Ok(Reply::Now(json(&GetConsumerListByGroupResponseBody { consumer_id_list: ids.into_iter().collect() })))
}

/// Asks the consumer and passes on its answer, because only the consumer knows which queues it has.
pub(super) fn running_info(server: &Arc<Server>, _: &Arc<Connection>, command: Frame) -> Handled {
    let request: GetConsumerRunningInfoRequest = header(&command)?;
    let question = Frame::request(command.code).with_header(&request);
    ask_consumer(server, &request.consumer_group, &request.client_id, question)
}

/// Passes a question of an operator on to a consumer, and its answer back.
pub(super) fn ask_consumer(server: &Server, group: &str, client: &str, question: Frame) -> Handled {
    let name = format!("<{group}> <{client}>");
    let Some(connection) = server.consumer(group, client) else {
        return Err(refuse(response::SYSTEM_ERROR, format!("The Consumer {name} not online")));
    };
    later(async move {
        Ok(match connection.call(question, CONSUMER_TIMEOUT).await {
            // Go's client reports success also when it could not write its answer, and says why in the remark.
            Ok(answer) if answer.code == response::SUCCESS => {
                Frame { remark: answer.remark, ..success().with_body(answer.body) }
            }
            Ok(answer) => refuse(answer.code, answer.remark.unwrap_or_default()),
            Err(error @ CallError::Timeout { .. }) => {
                refuse(response::CONSUME_MSG_TIMEOUT, format!("consumer {name}: {error}"))
            }
            Err(error) => refuse(response::SYSTEM_ERROR, format!("consumer {name}: {error}")),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decoded, a heartbeat may take a hundred times the size of its text.
    #[test]
    fn a_refused_heartbeat_is_read_again_only_if_it_is_short() {
        let heartbeat =
            |name: &str| format!("{{\"clientID\":\"c\",\"consumerDataSet\":[{{\"groupName\":\"{name}\"}}]}}");
        assert_eq!(sender(heartbeat("g").as_bytes()), ("c".to_owned(), "g".to_owned()));
        assert_eq!(sender(heartbeat(&"g".repeat(1 << 20)).as_bytes()), (String::new(), String::new()));
    }
}
