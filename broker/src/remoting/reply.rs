//! Handles SEND_REPLY_MESSAGE (324, 325): gives a reply to the client that waits for it, and stores it.
//!
//! Java's producers connect to masters only, and read their routes every 30 s. So after a change of the master a
//! requester may still be connected to the old one. The new master then asks its slaves to pass the reply on.

use crate::forward::forward_header;
use crate::server::Server;
use crate::wire::{Handled, answered, header, later, refusal, refuse, send, success, with_send_fields};
use config::error::topic_missing;
use futures_util::future::{BoxFuture, select_ok};
use node::clock::wall_ms;
use node::remoting::{Connection, Reply};
use produce::check_size;
use proto::code::{request, response};
use proto::header::{PushReplyMessageRequest, SendMessageRequest, SendMessageResponse};
use proto::remoting::Frame;
use proto::{properties, topic};
use queues::Mastership;
use std::sync::Arc;
use std::time::Duration;

/// How long a requester may take to confirm a reply. A replier waits as long by default.
const PUSH_TIMEOUT: Duration = Duration::from_secs(3);
/// Slaves and proxies have connected to a new master by then. A reply may reach it earlier, and waits for them.
const SETTLING_MS: i64 = 1_000;
const RETRY_PAUSE: Duration = Duration::from_millis(10);
/// Marks a reply that another set could not deliver.
const PASSED_ON: &str = "batonPassedOn";

pub(super) fn reply(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let push = push_request(server, connection, &command);
    let (queue_id, push) = push.map_err(|refused| with_send_fields(&server.broker, refused))?;
    let (server, connection) = (server.clone(), connection.clone());
    later(async move {
        let (broker, pushed) = (&server.broker, push_when_connected(&server, push).await);
        if pushed.is_err()
            && !command.ext.contains_key(PASSED_ON)
            && let Some(answer) = ask_other_sets(&server, &command).await
        {
            return Ok(answer);
        }
        // Every user may reply, also one that may write nothing.
        let has_policies = broker.config.authorization_enabled || broker.config.acl_enable;
        let is_stored = broker.replica.live().store_reply_message_enable && !has_policies;
        let stored = match is_stored {
            true => Some(store(&server, &connection, command).await),
            false => None,
        };
        let answer = match (pushed, stored) {
            (Err(why), _) => refuse(response::SYSTEM_ERROR, why),
            (Ok(()), Some(stored)) if stored.code == response::SUCCESS => return Ok(stored),
            // The requester has its reply. Clients cannot read an answer without these fields.
            (Ok(()), _) => {
                success().with_header(&SendMessageResponse { msg_id: "0".into(), queue_id, ..Default::default() })
            }
        };
        Ok(with_send_fields(broker, answer))
    })
}

/// A replier chooses any set of the cluster, and a requester is connected only to those that have its topic.
async fn ask_other_sets(server: &Server, reply: &Frame) -> Option<Frame> {
    let config = &server.broker.config;
    let sets =
        server.topology.sets(&server.broker.replica, &topic::reply_topic(&config.broker_cluster_name)).await.ok()?;
    let (client, mut calls) = (server.client_for_forwarding(), Vec::<BoxFuture<'_, Result<Frame, ()>>>::new());
    let request = Frame::request(request::SEND_REPLY_MESSAGE_V2).with_header(&read_header(reply).ok()?);
    let request = request.with_ext(PASSED_ON, true).with_body(reply.body.clone());
    for master in sets.iter().filter(|set| set.name != config.broker_name).filter_map(|set| set.master.as_ref()) {
        let call = client.call(master, request.clone(), PUSH_TIMEOUT);
        calls.push(Box::pin(async { call.await.ok().filter(|answer| answer.code == response::SUCCESS).ok_or(()) }));
    }
    if calls.is_empty() { None } else { select_ok(calls).await.ok().map(|(answer, _)| answer) }
}

fn read_header(command: &Frame) -> Result<SendMessageRequest, Frame> {
    match command.code {
        request::SEND_REPLY_MESSAGE => {
            SendMessageRequest::read_v1(&command.ext).map_err(|error| refuse(response::SYSTEM_ERROR, error.to_string()))
        }
        _ => header(command),
    }
}

/// Checks a reply. Returns its queue, and the request that gives it to the requester.
fn push_request(server: &Server, connection: &Arc<Connection>, command: &Frame) -> Result<(i32, Frame), Frame> {
    let broker = &server.broker;
    let born_host = forward_header(connection, command)?.map_or(connection.peer, |it| it.born_host);
    let reply = read_header(command)?;
    topic::validate_topic(&reply.topic).map_err(|error| refuse(response::INVALID_PARAMETER, error.to_string()))?;
    if broker.catalog.settings().topics.get(&reply.topic).is_none() {
        return Err(refusal(topic_missing(&reply.topic)));
    }
    check_size(&broker.replica.live(), command.body.len()).map_err(refusal)?;
    let now = wall_ms();
    let given = reply.properties.unwrap_or_default();
    let push = PushReplyMessageRequest {
        producer_group: reply.producer_group,
        topic: reply.topic,
        default_topic: reply.default_topic,
        default_topic_queue_nums: reply.default_topic_queue_nums,
        queue_id: reply.queue_id,
        sys_flag: reply.sys_flag,
        born_timestamp: reply.born_timestamp,
        flag: reply.flag,
        properties: Some(properties::set(&given, properties::PUSH_REPLY_TIME, &now.to_string())),
        reconsume_times: reply.reconsume_times,
        unit_mode: reply.unit_mode,
        born_host: born_host.to_string(),
        store_host: broker.replica.store_host.to_string(),
        store_timestamp: now,
    };
    let push = Frame::request(request::PUSH_REPLY_MESSAGE_TO_CLIENT).with_header(&push);
    Ok((reply.queue_id.max(0), push.with_body(command.body.clone())))
}

/// The id of the client that waits for a reply.
fn requester(push: &Frame) -> Result<String, String> {
    let header: PushReplyMessageRequest = push.header().map_err(|error| error.to_string())?;
    let id = header.properties.as_deref().and_then(|it| properties::get(it, properties::REPLY_TO_CLIENT));
    id.map(str::to_owned).ok_or_else(|| format!("reply message properties[{}] is null", properties::REPLY_TO_CLIENT))
}

async fn push_when_connected(server: &Server, push: Frame) -> Result<(), String> {
    let is_new = |it: Arc<Mastership>| (0..SETTLING_MS).contains(&(wall_ms() - it.began_ms));
    loop {
        match push_to_requester(server, push.clone()).await {
            Err(_) if server.broker.replica.mastership().is_some_and(is_new) => tokio::time::sleep(RETRY_PAUSE).await,
            pushed => return pushed,
        }
    }
}

async fn push_to_requester(server: &Server, push: Frame) -> Result<(), String> {
    let client = requester(&push)?;
    let own = server.client_connections(&client);
    let connections = if own.is_empty() { server.slave_connections() } else { own };
    if connections.is_empty() {
        return Err(not_found(&client));
    }
    // Two clients may have chosen the same id. The one without such a request ignores the reply.
    let calls = connections.into_iter().map(|connection| -> BoxFuture<'_, Result<(), String>> {
        let push = push.clone();
        Box::pin(async move {
            let answer = connection.call(push, PUSH_TIMEOUT).await.map_err(|error| error.to_string())?;
            match answer.code {
                response::SUCCESS => Ok(()),
                code => Err(answer.remark.unwrap_or_else(|| format!("it answered {code}"))),
            }
        })
    });
    select_ok(calls).await.map(|_| ()).map_err(|why| format!("push reply message to {client} fail: {why}"))
}

fn not_found(client: &str) -> String {
    format!(
        "push reply message fail, channel of <{client}> not found: the requester has ended, or has not connected to \
         this broker set yet"
    )
}

/// Appends the reply to its topic, as if it had been sent there.
async fn store(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Frame {
    let code = match command.code {
        request::SEND_REPLY_MESSAGE => request::SEND_MESSAGE,
        _ => request::SEND_MESSAGE_V2,
    };
    let request = send::request(connection, Frame { code, ..command });
    answered(request.map_or_else(Reply::Now, |request| send::alone(server, request))).await
}

/// Answers a master's PUSH_REPLY_MESSAGE_TO_CLIENT (326) on a slave. The slave does not wait for its client's answer.
pub(crate) fn pass_on(server: &Server, push: &Frame) -> Frame {
    if push.code != request::PUSH_REPLY_MESSAGE_TO_CLIENT {
        let remark = format!(" request type {} not supported", push.code);
        return refuse(response::REQUEST_CODE_NOT_SUPPORTED, remark);
    }
    let client = match requester(push) {
        Ok(client) => client,
        Err(why) => return refuse(response::SYSTEM_ERROR, why),
    };
    let pushed = server.client_connections(&client).iter().filter(|it| it.push(push.clone())).count();
    if pushed > 0 { success() } else { refuse(response::SYSTEM_ERROR, not_found(&client)) }
}
