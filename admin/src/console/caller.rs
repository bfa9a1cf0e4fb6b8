//! For whom a call of the page is executed.

use super::topology::{Server, Topology};
use super::{Failure, Options, TIMEOUT};
use crate::mqadmin::commands::any_address;
use axum::http::StatusCode;
use client::{Admin, AdminOptions, Signing};
use proto::code::request;
use proto::remoting::Frame;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A nameserver that hangs must not delay an answer that is complete.
const SETS_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) type Answer<T = Value> = Result<T, Failure>;

#[derive(Clone, Deserialize)]
pub(super) struct Credentials {
    pub name: String,
    pub password: String,
}

/// A browser's user, with the connections for one call.
pub(super) struct Caller {
    pub admin: Admin,
    pub topology: Arc<Topology>,
    pub options: Options,
    pub peer: SocketAddr,
    /// `None` also if no broker would check the name.
    pub user: Option<String>,
}

impl Caller {
    pub fn new(
        topology: Arc<Topology>,
        options: &Options,
        peer: SocketAddr,
        user: Option<Credentials>,
    ) -> Answer<Caller> {
        if let Some(open) = topology.open_registry().filter(|_| user.is_some() && !options.signs_for_any_broker) {
            return Err(Failure::forbidden(format!(
                "Anybody can register a broker at {}, and use the signatures that it gets. Give the servers a shared \
                 secret, or if you trust the network start this one with BATON_CONSOLE_SIGN_FOR_BROKERS=true.",
                proto::printable(&open.address)
            )));
        }
        let tls = options.tls.clone();
        let credentials = user.clone().map(|it| (it.name, it.password));
        let admin = Admin::new(AdminOptions {
            namesrv: topology.nameservers(tls.as_ref()),
            broker_credentials: credentials.clone(),
            credentials,
            signing: Signing::RocketMq,
            tls,
            ..AdminOptions::default()
        });
        let admin = admin.on_behalf_of(peer.ip(), topology.brokers().map(|it| it.address.clone()).collect());
        let user = user.map(|it| it.name).filter(|_| topology.brokers().any(Server::checks_users));
        Ok(Caller { admin, topology, options: options.clone(), peer, user })
    }

    /// Tries the password with a request that needs no right. Each set has its own users, and one is enough.
    pub async fn sign_in(&self) -> Answer {
        let mut failure = Failure::not_found("No running broker checks users.");
        for broker in self.topology.sets().into_values().filter(|it| it.checks_users()) {
            let check = Frame::request(request::CHECK_CLIENT_CONFIG).with_body("{}".to_owned());
            failure = match self.admin.succeed(&broker.address, check).await.map_err(Failure::from) {
                Ok(_) => return Ok(json!({})),
                Err(it) if it.status == StatusCode::FORBIDDEN => {
                    Failure::forbidden("The brokers refuse this name or password.")
                }
                Err(other) => other,
            };
        }
        Err(failure)
    }

    /// The name of each broker set with this topic, and the address of its master, or else of a slave.
    pub async fn sets_of(&self, topic: &str) -> Answer<Vec<(String, String)>> {
        let sets = self.admin.topic_route(topic).await?.broker_datas;
        Ok(sets.iter().filter_map(|it| Some((it.broker_name.clone(), any_address(it)?.to_owned()))).collect())
    }

    /// The broker sets of which no replica answers, with their clusters.
    pub async fn unreached_sets(&self) -> BTreeMap<String, String> {
        let (mut known, reached) = (self.topology.known_sets(), self.topology.sets());
        known.retain(|set, _| !reached.contains_key(set.as_str()));
        let Ok(registered) = self.admin.with_timeout(SETS_TIMEOUT).cluster_info().await else { return known };
        let absent = self.admin.absent_sets(&registered).await;
        known.extend(absent.into_iter().filter(|(set, _)| !reached.contains_key(set.as_str())));
        known
    }

    pub fn address_of(&self, set: &str) -> Answer<&str> {
        let found = self.topology.sets().get(set).map(|it| it.address.as_str());
        found.ok_or_else(|| Failure::not_found(format!("No replica of {} answers.", proto::printable(set))))
    }
}

pub(super) async fn in_time(work: impl Future<Output = Answer>) -> Answer {
    let late =
        |_| Failure::new(StatusCode::GATEWAY_TIMEOUT, format!("The cluster has not answered within {TIMEOUT:?}"));
    tokio::time::timeout(TIMEOUT, Box::pin(work)).await.map_err(late)?
}
