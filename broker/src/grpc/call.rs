//! Admits a call: its names, its client, and the rights of its user. Only that gives a handler the client's session.

use super::cluster::Cluster;
use super::sdk::{Abilities, Sdk};
use super::session::{Caller, Session};
use super::sessions::Sessions;
use crate::wire::no_namespaces;
use auth::{Check, Principal};
use axum::http::HeaderMap;
use forwarding::remoting::new_pop_id;
use groups::clients::MAX_ID_BYTES;
use node::grpc::Peer;
use proto::forward::PopId;
use proto::grpc::v2::{Code, Resource, Status};
use proto::grpc::{
    AUTHORIZATION, CLIENT_ID, CLIENT_VERSION, DATE_TIME, LANGUAGE, MASTER_EPOCH, POP_ID, REPEAT_AGE, Signature,
    TIMEOUT, parse_timeout,
};
use proto::remoting::Language;
use proto::{Epoch, Millis, light_queue, printable, topic};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// No call with one request takes longer, whatever its client allows.
const LONGEST: Duration = Duration::from_secs(60);
/// The answer leaves so much before the client's deadline, or a tenth of its time.
const MARGIN: Duration = Duration::from_millis(200);

pub struct Arrival {
    sessions: Arc<Sessions>,
    peer: Arc<Peer>,
    has_tls: bool,
    headers: HeaderMap,
    /// When the call has to be answered.
    pub deadline: Instant,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Relayed {
    /// This replica appends the call's messages at this epoch, or leaves them to the proxy.
    pub epoch: Option<Epoch>,
    /// The time since the first attempt, if the proxy repeats the call.
    pub repeat_age: Option<Millis>,
}

impl Arrival {
    pub fn new(sessions: Arc<Sessions>, peer: Arc<Peer>, has_tls: bool, headers: HeaderMap) -> Arrival {
        let timeout = parse_timeout(text(&headers, TIMEOUT)).map_or(LONGEST, |it| it.min(LONGEST));
        Arrival { sessions, peer, has_tls, headers, deadline: Instant::now() + timeout - MARGIN.min(timeout / 10) }
    }

    pub fn cluster(&self) -> &Cluster {
        &self.sessions.cluster
    }

    pub fn peer(&self) -> &Peer {
        &self.peer
    }

    /// What `mqproxy` says about the call.
    pub fn relayed(&self) -> Relayed {
        let epoch = text(&self.headers, MASTER_EPOCH).parse().ok();
        Relayed { epoch, repeat_age: epoch.and(text(&self.headers, REPEAT_AGE).parse().ok()) }
    }

    /// The id of a receive's pops. The attempts of a call that `mqproxy` repeats share it.
    pub fn pop_id(&self) -> PopId {
        text(&self.headers, POP_ID).parse().unwrap_or_else(|_| new_pop_id())
    }

    /// What the client's SDK takes.
    pub fn abilities(&self) -> Abilities {
        Abilities::of(Sdk {
            language: language(text(&self.headers, LANGUAGE)).name(),
            version: text(&self.headers, CLIENT_VERSION),
            has_tls: self.has_tls,
        })
    }

    /// `code` is that of the remoting request that does the same.
    pub async fn admit(&self, code: i32, checks: &[Check<'_>]) -> Result<Arc<Session>, Status> {
        let (server, header) = (self.cluster().server(), |name| text(&self.headers, name));
        let (broker, id) = (&server.broker, header(CLIENT_ID));
        if !(1..=MAX_ID_BYTES).contains(&id.len()) {
            return Err(
                Code::ClientIdRequired.because(format!("the header {CLIENT_ID} needs 1 to {MAX_ID_BYTES} bytes"))
            );
        }
        // Older tables may lack a user, or the order of a group. A slave without its master gets no newer ones.
        if !broker.catalog.is_current() {
            let needs_no_tables = broker.config.is_fixed_slave() && !broker.config.has_users();
            tokio::select! {
                biased;
                () = broker.catalog.current() => {}
                () = server.forward.until_master_is_unreachable(), if needs_no_tables => {}
            }
        }
        let mut principal = Principal::default();
        if server.access_control.is_on() {
            let signature = Signature::parse(header(AUTHORIZATION), header(DATE_TIME));
            let call = auth::Call { code, signature: &signature, from: self.peer().source.ip(), checks };
            let admitted = server.access_control.admit_call(&broker.catalog, &call);
            principal = admitted.map_err(|why| Code::Unauthorized.because(why))?;
        }
        self.sessions.called(&Caller {
            id,
            principal: &principal,
            language: &|| language(header(LANGUAGE)),
            peer: &self.peer,
        })
    }

    pub async fn admit_consumer(&self, code: i32, topic: &str, group: &str) -> Result<Arc<Session>, Status> {
        self.admit(code, &[Check::subscribe(topic), Check::join(group)]).await
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|it| str::from_utf8(it.as_bytes()).ok()).unwrap_or_default()
}

fn language(header: &str) -> Language {
    Language::from_name(match &*header.to_ascii_uppercase() {
        "HTTP" | "NODEJS" => "NODE_JS",
        "DOT_NET" => "DOTNET",
        "GOLANG" => "GO",
        other => other,
    })
}

/// The name of a topic that clients may use. Rights on retry topics and light queues follow other rules, and no SDK
/// needs them.
pub fn topic_name(resource: &Option<Resource>) -> Result<&str, Status> {
    let name = name(resource)?;
    let illegal = |why: &str| Code::IllegalTopic.because(format!("topic `{}`: {why}", printable(name)));
    topic::validate_topic(name).map_err(|why| illegal(&why.to_string()))?;
    let is_brokers =
        topic::is_system_topic(name) || name.starts_with(topic::RETRY_PREFIX) || light_queue::is_light(name);
    if is_brokers { Err(illegal("it belongs to the broker")) } else { Ok(name) }
}

pub fn group_name(resource: &Option<Resource>) -> Result<&str, Status> {
    let name = name(resource)?;
    let illegal = |why: &str| Code::IllegalConsumerGroup.because(format!("group `{}`: {why}", printable(name)));
    topic::validate_group(name).map_err(|why| illegal(&why.to_string()))?;
    if topic::is_system_group(name) { Err(illegal("it belongs to the broker")) } else { Ok(name) }
}

fn name(resource: &Option<Resource>) -> Result<&str, Status> {
    match resource {
        Some(it) if !it.resource_namespace.is_empty() => {
            Err(Code::BadRequest.because(no_namespaces("resource_namespace", &it.resource_namespace)))
        }
        _ => Ok(resource.as_ref().map_or("", |it| &it.name)),
    }
}
