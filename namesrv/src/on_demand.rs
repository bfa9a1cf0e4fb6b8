//! Creates a topic when a client asks for its route. RocketMQ creates one only for a send by remoting, so consumers
//! that start first and the gRPC SDKs fail or wait.

use crate::registry::Registry;
use node::remoting::{Client, Connection, Handler, Reply};
use proto::MASTER_ID;
use proto::body::CREATES_TOPIC;
use proto::code::{request, response};
use proto::header::CreateTopicRequest;
use proto::remoting::Frame;
use proto::topic::{self, perm};
use std::sync::Arc;
use std::time::Duration;

/// As many as a producer's first send creates.
const QUEUES: i32 = 4;
/// Clients wait 3 s for a route.
const LONGEST: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_millis(2);

pub(crate) fn route(registry: &Registry, client: &Client, from: &Arc<Connection>, question: Frame) -> Reply {
    let (unknown, creation) = match (registry.handle(from, question.clone()), creation(&question)) {
        (Reply::Now(answer), Some(creation)) if answer.code == response::TOPIC_NOT_EXIST => (answer, creation),
        (reply, _) => return reply,
    };
    let (registry, client, from) = (registry.clone(), client.clone(), from.clone());
    let created = async move {
        let master = registry.replicas().into_values().find_map(|mut it| it.remove(&MASTER_ID))?;
        client.call(&master, creation, LONGEST).await.ok().filter(|it| it.code == response::SUCCESS)?;
        loop {
            match registry.handle(&from, question.clone()) {
                Reply::Now(answer) if answer.code != response::TOPIC_NOT_EXIST => return Some(answer),
                _ => tokio::time::sleep(INTERVAL).await,
            }
        }
    };
    Reply::Later(Box::pin(
        async move { tokio::time::timeout(LONGEST, created).await.ok().flatten().unwrap_or(unknown) },
    ))
}

/// `None` for the brokers' own topics, and for Baton's tools, which only look.
fn creation(question: &Frame) -> Option<Frame> {
    let name = question.ext.get("topic").filter(|it| !it.starts_with('%') && !topic::is_system_topic(it))?;
    let header = CreateTopicRequest {
        topic: name.to_owned(),
        read_queue_nums: QUEUES,
        write_queue_nums: QUEUES,
        perm: perm::READ | perm::WRITE,
        topic_filter_type: Some("SINGLE_TAG".to_owned()),
        ..Default::default()
    };
    let is_of_tool = question.ext.contains_key(CREATES_TOPIC);
    (!is_of_tool).then(|| Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&header))
}
