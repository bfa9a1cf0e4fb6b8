//! Checks that the addresses which this replica publishes lead to this process, and not to another broker.
//!
//! A copied configuration file may still name the host that it came from. The controllers cannot notice that, because
//! the other broker accepts their connections. So the replica asks at its own addresses, and reports in its heartbeats.

use crate::server::Server;
use messaging::Broker;
use node::remoting::{CallError, Client};
use node::task::join_all;
use parking_lot::Mutex;
use proto::acl::is_refusal;
use proto::body::KvTable;
use proto::code::request;
use proto::remoting::Frame;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tracing::{error, info};

/// Pause between two questions at one address. The other broker may start later, and a name may get a new address.
const INTERVAL: Duration = Duration::from_secs(2);
/// Each refusal doubles the pause up to this one, because the refusing broker logs a warning.
const LONGEST_INTERVAL: Duration = Duration::from_secs(3_600);
const TIMEOUT: Duration = Duration::from_secs(3);
/// The key of the address that nameservers and clients are told.
const CLIENTS_KEY: Key = "brokerIP1";

/// The configuration key that an address comes from.
type Key = &'static str;

/// Who answers at an address.
enum Responder {
    ThisProcess,
    OtherBroker,
    /// TLS or access control refuses the question.
    Refusing,
    /// The name has no address. An earlier answer may have come from its former one, and Kubernetes publishes the new
    /// one only when this replica is ready.
    Unresolved,
    /// There is no usable answer. That proves nothing: a host behind NAT may not reach its own public address.
    Unknown,
}

pub(crate) async fn run(server: Arc<Server>, client: Client, stop: CancellationToken) {
    let broker = &server.broker;
    if !broker.config.has_controllers() {
        return;
    }
    let second =
        broker.config.address_on_ha_host(broker.replica.store_host.port()).filter(|it| *it != broker.replica.address);
    let addresses =
        [(CLIENTS_KEY, broker.replica.address.clone())].into_iter().chain(second.map(|it| ("brokerIP2", it)));
    let wrong = Mutex::default();
    let checks = addresses.map(|(key, address)| check(&server, &client, key, address, &wrong));
    stop.run_until_cancelled(join_all(checks)).await;
}

/// Asks at one address until this process answers there. Its key stays in `wrong` while the other broker is down.
async fn check(server: &Server, client: &Client, key: Key, address: String, wrong: &Mutex<BTreeSet<Key>>) {
    let clear = || {
        if wrong.lock().remove(key) {
            info!(key, address, "this replica's address no longer leads to another broker");
            report(server, &wrong.lock());
        }
    };
    let mut pause = INTERVAL;
    loop {
        match responder(&server.broker, client, &address).await {
            Responder::ThisProcess => return clear(),
            Responder::Unresolved => clear(),
            Responder::OtherBroker => {
                if wrong.lock().insert(key) {
                    let advice = format!("set `{key}` to an address of this host, and restart this broker");
                    error!(address, advice, "another broker answers at this replica's address");
                    report(server, &wrong.lock());
                }
                pause = INTERVAL;
            }
            Responder::Refusing => pause = (pause * 2).min(LONGEST_INTERVAL),
            Responder::Unknown => {}
        }
        tokio::time::sleep(pause).await;
    }
}

/// Tells the heartbeats and the registration which keys are `wrong`.
fn report(server: &Server, wrong: &BTreeSet<Key>) {
    server.broker.replication.report_wrong_address(!wrong.is_empty());
    let is_taken = wrong.contains(CLIENTS_KEY);
    if server.presence.is_address_taken.swap(is_taken, Ordering::Relaxed) != is_taken {
        server.broker.topics.register_soon();
    }
}

/// Tells processes apart by `bootTimestamp` of GET_BROKER_RUNTIME_INFO (28), which RocketMQ's brokers answer, too.
async fn responder(broker: &Broker, client: &Client, address: &str) -> Responder {
    if node::resolver::resolve(address).await.is_err() {
        return Responder::Unresolved;
    }
    // Without this, a host that is down would look like a failed handshake.
    if !matches!(tokio::time::timeout(TIMEOUT, node::resolver::connect(address)).await, Ok(Ok(_))) {
        return Responder::Unknown;
    }
    // An open connection would keep leading to a name's former address.
    let client = client.with_own_connections();
    let answer = match client.call(address, Frame::request(request::GET_BROKER_RUNTIME_INFO), TIMEOUT).await {
        Ok(answer) => answer,
        Err(CallError::Connect { .. }) => return Responder::Refusing,
        Err(_) => return Responder::Unknown,
    };
    let figures: KvTable = proto::json::from_slice(&answer.body).unwrap_or_default();
    match figures.table.get("bootTimestamp") {
        Some(started) if *started == broker.replica.statistics.boot_timestamp.to_string() => Responder::ThisProcess,
        Some(_) => Responder::OtherBroker,
        None if is_refusal(answer.code, answer.remark.as_deref().unwrap_or_default()) => Responder::Refusing,
        None => Responder::Unknown,
    }
}
