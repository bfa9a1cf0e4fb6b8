//! Registers the set's failover alias ([`alias`]) with one nameserver, while this replica should carry it.
//!
//! The alias is an ordinary registration, so it works with RocketMQ's nameservers. These remove one broker for each
//! connection that ends, so the alias has a connection of its own. It also has a short lifetime, because a producer
//! loses seconds if it is sent to the alias of a dead host.
//!
//! Every replica regularly asks who carries the alias. If two take it at once, the later registration counts, and the
//! other replica withdraws. The nameserver may also have restarted, and RocketMQ's may unregister an alias later than
//! it answers, even after the next registration.

use super::requests::{LARGEST, requests};
use super::triggers::Triggers;
use super::{RETRY, UNREGISTER_TIMEOUT, with_addresses};
use crate::peers::alias;
use crate::server::Server;
use ha::Role;
use node::clock::monotonic_ms;
use node::remoting::{CallError, Client};
use proto::alias::ALIAS_OF;
use proto::body::{DataVersion, GetBrokerMemberGroupResponseBody, TopicConfig};
use proto::code::{request, response};
use proto::header::{
    GetBrokerMemberGroupRequest, QueryDataVersionRequest, QueryDataVersionResponse, RegisterBrokerRequest,
    UnregisterBrokerRequest,
};
use proto::remoting::Frame;
use proto::topic::SELF_TEST_TOPIC;
use proto::{MASTER_ID, Millis};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const CHECK_PERIOD: Duration = Duration::from_secs(1);
const CHECK_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a nameserver keeps the alias without a check.
const LIFETIME_MS: i64 = 10_000;

/// Runs until the broker stops, and then withdraws the alias.
pub(super) async fn keep_announced(server: Arc<Server>, client: Client, nameserver: String, stop: CancellationToken) {
    let mut triggers = Triggers::of(&server.broker);
    let name = proto::alias::of(&server.broker.config.broker_name);
    let mut nameserver = Nameserver { server, client, name, address: nameserver, announced: None, cut_off_since: None };
    loop {
        triggers.clear();
        let Some(outcome) = stop.run_until_cancelled(nameserver.reconcile()).await else { break };
        let pause = match outcome {
            Ok(pause) => pause,
            // The replica's own registration logs a warning.
            Err(why) => {
                tracing::debug!(nameserver = nameserver.address, why, "alias");
                RETRY
            }
        };
        let topics = nameserver.server.broker.catalog.settings().topics.count();
        tokio::select! {
            () = triggers.next(topics) => {}
            () = tokio::time::sleep(pause) => {}
            () = stop.cancelled() => break,
        }
    }
    if let Err(why) = nameserver.withdraw().await {
        tracing::info!(nameserver = nameserver.address, why, "alias not withdrawn; it ends with its connection");
    }
}

/// An alias as it was registered with a nameserver.
struct Announced {
    version: DataVersion,
    /// `brokerPermission` at that time.
    permission: i32,
    topics: BTreeSet<String>,
}

struct Nameserver {
    server: Arc<Server>,
    client: Client,
    /// The name of the alias.
    name: String,
    address: String,
    /// What this replica has registered there.
    announced: Option<Announced>,
    /// Since when each check has found this slave without a connection to its master.
    cut_off_since: Option<Millis>,
}

impl Nameserver {
    fn should_carry(&mut self, carrier: Option<&str>) -> bool {
        let (now, role) = (monotonic_ms(), self.server.broker.role.borrow());
        let is_slave = matches!(role.role, Role::Slave { .. });
        let is_cut_off = is_slave && !self.server.forward.reaches_master();
        self.cut_off_since = is_cut_off.then(|| self.cut_off_since.unwrap_or(now));
        let server = &self.server;
        // A slave that has never reached its master may not know the topics.
        let is_unfit = !server.broker.catalog.is_current()
            || server.presence.is_address_taken.load(Ordering::Relaxed)
            || server.presence.leaving.load(Ordering::Acquire);
        let cut_off_ms = self.cut_off_since.map_or(0, |it| now - it);
        !is_unfit && alias::should_carry(&self.server.broker.address, &role.role, cut_off_ms, carrier)
    }

    /// The address at which the nameserver has the alias.
    async fn carrier(&self) -> Result<Option<String>, String> {
        let cluster_name = Some(proto::alias::cluster(&self.server.broker.config.broker_cluster_name));
        let header = GetBrokerMemberGroupRequest { cluster_name, broker_name: self.name.clone() };
        let question = Frame::request(request::GET_BROKER_MEMBER_GROUP).with_header(&header);
        let answer = self.call(question, CHECK_TIMEOUT).await?;
        let body: GetBrokerMemberGroupResponseBody =
            proto::json::from_slice(&answer.body).map_err(|error| format!("code {}: {error}", answer.code))?;
        Ok(body.broker_member_group.and_then(|mut it| it.broker_addrs.remove(&MASTER_ID)))
    }

    /// Registers or withdraws the alias, so that the nameserver has what it should have. Returns the pause before the
    /// next check.
    async fn reconcile(&mut self) -> Result<Duration, String> {
        // Between two roles the alias stays as it is.
        if self.server.broker.role.borrow().role == Role::Unassigned {
            return Ok(CHECK_PERIOD);
        }
        let carrier = self.carrier().await?;
        if !self.should_carry(carrier.as_deref()) {
            self.withdraw().await?;
            return Ok(CHECK_PERIOD);
        }
        let settings = self.server.broker.catalog.settings().clone();
        let (config, version) = (self.server.broker.live().clone(), settings.topics.version);
        let permission = config.broker_permission;
        if let Some(it) = &self.announced
            && (carrier.as_ref(), it.version, it.permission) == (Some(&self.server.broker.address), version, permission)
            && self.knows(it).await?
        {
            return Ok(CHECK_PERIOD);
        }
        let configs = alias::topics(&config, &settings.topics);
        // A registration adds topics and removes none. SELF_TEST_TOPIC may stay, because no client may write to it.
        let goes = |it: &&String| *it != SELF_TEST_TOPIC && !configs.contains_key(*it);
        let obsolete = self.announced.as_ref().is_some_and(|it| it.topics.iter().any(|it| goes(&it)));
        if obsolete {
            self.withdraw().await?;
        }
        let announced = Announced { version, permission, topics: configs.keys().cloned().collect() };
        self.register(&announced, configs).await?;
        if self.announced.is_none() {
            tracing::info!(nameserver = self.address, alias = self.name, "alias announced");
        }
        self.announced = Some(announced);
        Ok(if obsolete { RETRY } else { CHECK_PERIOD })
    }

    async fn call(&self, command: Frame, timeout: Duration) -> Result<Frame, String> {
        let why = |error: CallError| error.to_string();
        self.client.call(&self.address, command, timeout).await.map_err(why)
    }

    /// Whether the nameserver has this version of the alias. The question also prolongs the alias.
    async fn knows(&self, alias: &Announced) -> Result<bool, String> {
        let config = &self.server.broker.config;
        let header = QueryDataVersionRequest {
            cluster_name: proto::alias::cluster(&config.broker_cluster_name),
            broker_name: self.name.clone(),
            broker_addr: self.server.broker.address.clone(),
            broker_id: Some(MASTER_ID),
        };
        let query = Frame::request(request::QUERY_DATA_VERSION).with_header(&header);
        let answer = self.call(query.with_body(proto::json::to_vec(&alias.version)), CHECK_TIMEOUT).await?;
        let header: QueryDataVersionResponse = answer.header().map_err(|error| error.to_string())?;
        Ok(!header.changed)
    }

    async fn register(&self, alias: &Announced, topics: BTreeMap<String, TopicConfig>) -> Result<(), String> {
        let server = &self.server;
        let config = &server.broker.config;
        let header = RegisterBrokerRequest {
            cluster_name: proto::alias::cluster(&config.broker_cluster_name),
            broker_name: self.name.clone(),
            broker_addr: server.broker.address.clone(),
            broker_id: MASTER_ID,
            ha_server_addr: Some(server.broker.replication.ha_address().to_owned()),
            heartbeat_timeout_millis: Some(LIFETIME_MS),
            enable_acting_master: Some(false),
            compressed: Some(false),
            body_crc32: Some(0),
            zone_name: config.broker_zone.clone(),
        };
        let timeout = Duration::from_millis(config.register_broker_timeout_mills);
        for command in requests(&header, alias.version, topics, LARGEST).commands {
            let command = with_addresses(&server.broker, command).with_ext(ALIAS_OF, &config.broker_name);
            let answer = self.call(command, timeout).await?;
            if answer.code != response::SUCCESS {
                return Err(format!("code {}: {}", answer.code, answer.remark.unwrap_or_default()));
            }
        }
        Ok(())
    }

    async fn withdraw(&mut self) -> Result<(), String> {
        if self.announced.is_none() {
            return Ok(());
        }
        let header = UnregisterBrokerRequest {
            cluster_name: proto::alias::cluster(&self.server.broker.config.broker_cluster_name),
            broker_name: self.name.clone(),
            broker_addr: self.server.broker.address.clone(),
            broker_id: MASTER_ID,
        };
        let command = Frame::request(request::UNREGISTER_BROKER).with_header(&header);
        self.call(command, UNREGISTER_TIMEOUT).await?;
        tracing::info!(nameserver = self.address, alias = self.name, "alias withdrawn");
        self.announced = None;
        Ok(())
    }
}
