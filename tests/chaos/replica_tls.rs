//! `haTlsMode`: what somebody on the wire between replicas sees, and who may still connect.

use super::signed::with_the_secret;
use baton_tests::cluster::Node;
use baton_tests::relay::Capture;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, queries, wait_until, wire};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};

/// Brokers announce this address, where relays listen.
const RELAYS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const CARD: &str = "card 4111-1111-1111-1111";

fn two_replicas() -> ClusterSpec {
    ClusterSpec { controllers: 1, brokers: 2, ..with_the_secret() }
}

fn put_behind_relays(broker: &mut Node, capture: &Capture) {
    let served: SocketAddr = broker.address.parse().expect("an address");
    for inside in [served, broker.replication_address()] {
        capture.relay(TcpListener::bind((RELAYS, inside.port())).expect("a free port"), inside);
    }
    broker.set_keys(&[&format!("brokerIP1={RELAYS}"), &format!("brokerIP2={RELAYS}")]);
    broker.address = format!("{RELAYS}:{}", served.port());
}

/// Sends a card to the slave, past its relay. So it goes to the master and back. Returns how often the wire shows it.
fn cards_on_the_wire(cluster: &Cluster, capture: &Capture) -> usize {
    cluster.wait_whole();
    let slave = cluster.brokers[1 - cluster.wait_master()].address.replace(&RELAYS.to_string(), "127.0.0.1");
    wait_until("the card is acknowledged", TIMEOUT, || {
        capture.take();
        wire::call(&slave, queries::send_request("cards", 0, CARD), TIMEOUT).is_ok_and(|sent| sent.code == queries::OK)
    });
    capture.take().windows(CARD.len()).filter(|bytes| *bytes == CARD.as_bytes()).count()
}

fn restart_with(cluster: &mut Cluster, broker: usize, mode: &str) {
    assert!(cluster.brokers[broker].stop().success());
    cluster.brokers[broker].set_keys(&[&format!("haTlsMode={mode}"), "tls.server.mode=permissive"]);
    cluster.brokers[broker].start();
}

#[test]
fn a_running_set_turns_tls_on_and_then_the_wire_shows_no_body() {
    let without_tls = two_replicas().broker_key("haTlsMode=disabled").broker_key("tls.server.mode=disabled");
    let mut cluster = Cluster::prepare(&without_tls);
    let capture = Capture::default();
    cluster.brokers.iter_mut().for_each(|broker| put_behind_relays(broker, &capture));
    cluster.launch_all();
    cluster.wait_whole();
    cluster.create_topic("orders", 1);
    cluster.create_topic("cards", 1);
    assert_eq!(cards_on_the_wire(&cluster, &capture), 2, "forwarded and replicated");
    let load = Load::start(cluster.nameserver(), "orders", 1);
    for (mode, visible) in [("permissive", 0), ("enforcing", 0)] {
        for broker in 0..2 {
            restart_with(&mut cluster, broker, mode);
            cluster.wait_whole();
            load.wait_progress(20);
        }
        assert_eq!(cards_on_the_wire(&cluster, &capture), visible, "{mode}");
    }
    load.stop().check(cluster.nameserver());
    cluster.assert_one_log();
}

#[test]
fn a_master_that_enforces_tls_tells_why_it_refuses_a_plain_slave() {
    let mut cluster = Cluster::start(two_replicas().broker_key("haTlsMode=enforcing"));
    let master = cluster.wait_master();
    restart_with(&mut cluster, 1 - master, "disabled");
    cluster.brokers[master].process().wait_for_output("it speaks plain text, and this master has", TIMEOUT);
    wait_until("the master is alone in its set", TIMEOUT, || cluster.wait_replicas().in_sync.len() == 1);
}
