//! Checks that the addresses which this replica publishes lead to this process, and not to another broker.
//!
//! A copied configuration file may still name the host that it came from. The controllers cannot notice that, because
//! the other broker accepts their connections. So the replica asks at its own addresses, and reports in its heartbeats.

use crate::broker::Broker;
use node::remoting::Client;
use proto::Command;
use proto::acl::is_refusal;
use proto::body::KvTable;
use proto::code::request;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

/// Pause between two questions at one address. The other broker may start later, and a name may get a new address.
const INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(3);
/// The key of the address that nameservers and clients are told.
const CLIENTS_KEY: &str = "brokerIP1";

/// Who answers at an address.
enum Responder {
    ThisProcess,
    OtherBroker,
    /// Access control refuses the question, and would log each further one.
    Refusing,
    /// There is no usable answer. That proves nothing: a host behind NAT may not reach its own public address.
    Unknown,
}

pub(crate) async fn run(broker: Arc<Broker>, client: Client, stop: CancellationToken) {
    if broker.config.has_controllers() {
        stop.run_until_cancelled(check(&broker, &client)).await;
    }
}

/// Asks at each address until this process answers there. A wrong address stays wrong while the other broker is down.
async fn check(broker: &Broker, client: &Client) {
    let second = broker.config.address_on_ha_host(broker.store_host.port()).filter(|it| *it != broker.address);
    let mut unconfirmed = vec![(CLIENTS_KEY, broker.address.clone())];
    unconfirmed.extend(second.map(|it| ("brokerIP2", it)));
    let mut wrong = BTreeSet::new();
    while !unconfirmed.is_empty() {
        for (key, address) in std::mem::take(&mut unconfirmed) {
            match responder(broker, client, &address).await {
                Responder::ThisProcess => {
                    if wrong.remove(key) {
                        info!(key, address, "this replica's address leads to it now");
                    }
                }
                Responder::OtherBroker => {
                    if wrong.insert(key) {
                        let advice = format!("set `{key}` to an address of this host, and restart this broker");
                        error!(address, advice, "another broker answers at this replica's address");
                    }
                    unconfirmed.push((key, address));
                }
                Responder::Refusing if !wrong.contains(key) => {
                    info!(key, address, "this replica cannot check its address: access control there refuses it");
                }
                Responder::Refusing | Responder::Unknown => unconfirmed.push((key, address)),
            }
            broker.replication.report_wrong_address(!wrong.is_empty());
            broker.is_address_taken.store(wrong.contains(CLIENTS_KEY), Ordering::Relaxed);
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Tells processes apart by `bootTimestamp` of GET_BROKER_RUNTIME_INFO (28), which RocketMQ's brokers answer, too.
async fn responder(broker: &Broker, client: &Client, address: &str) -> Responder {
    // An open connection would keep leading to a name's former address.
    let client = client.with_own_connections();
    let Ok(answer) = client.call(address, Command::request(request::GET_BROKER_RUNTIME_INFO), TIMEOUT).await else {
        return Responder::Unknown;
    };
    let figures: KvTable = proto::json::from_slice(&answer.body).unwrap_or_default();
    match figures.table.get("bootTimestamp") {
        Some(started) if *started == broker.statistics.boot_timestamp.to_string() => Responder::ThisProcess,
        Some(_) => Responder::OtherBroker,
        None if is_refusal(answer.code, answer.remark.as_deref().unwrap_or_default()) => Responder::Refusing,
        None => Responder::Unknown,
    }
}
