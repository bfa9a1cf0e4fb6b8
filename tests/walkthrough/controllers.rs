//! Types the commands that give a master and its slave controllers, while producers send.

use crate::terminal::Terminal;
use crate::{MIGRATION, blocks, is_in_sync};
use baton_tests::cluster::{BROKER_SET, broker_config, free_broker_port};
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, queries, wait_until, wire};
use client::ProducerOptions;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const HEADING: &str = "From fixed roles to controllers";
/// The controllers of the page.
const CONTROLLERS: &str = "10.0.0.1:9878;10.0.0.2:9878;10.0.0.3:9878";

/// A machine with one broker.
struct Machine {
    terminal: Terminal,
    address: String,
}

/// Writes the broker's file and types its start.
fn machine(cluster: &Cluster, name: &str, role: &str, start: &str) -> Machine {
    let (port, nameservers) = (free_broker_port(), [cluster.nameserver().to_owned()]);
    let config = broker_config(cluster.folder(), name, BROKER_SET, port, &nameservers, &[role.to_owned()]);
    let mut terminal = Terminal::open(cluster.folder(), name);
    std::fs::write(cluster.folder().join(name).join("broker.conf"), config).expect("its file");
    terminal.types(start);
    Machine { terminal, address: format!("127.0.0.1:{port}") }
}

#[test]
fn a_master_and_its_slave_get_controllers_and_lose_no_message() {
    give_a_pair_controllers();
}

/// `cargo test -p baton-tests --test walkthrough -- --ignored new_controllers_figures --nocapture`
#[test]
#[ignore = "a measurement, for an idle machine"]
fn new_controllers_figures() {
    let gap = give_a_pair_controllers();
    println!("from fixed roles to controllers: longest gap between two acknowledgements {gap:?}");
    assert!(gap < ProducerOptions::default().send_timeout, "sends have waited for {gap:?}");
}

/// Returns the longest gap between two acknowledgements during the change.
fn give_a_pair_controllers() -> Duration {
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 0, ..ClusterSpec::default() });
    cluster.launch_all();
    cluster.wait_leader();
    let of_page = blocks(MIGRATION).into_iter().filter(|it| it.0 == HEADING);
    let steps: Vec<String> = of_page.map(|it| it.1.replace(CONTROLLERS, &cluster.controller_list())).collect();
    let [start, change, look] = &steps[..] else { panic!("the page has other commands: {steps:?}") };
    // RocketMQ writes the last key into the files that it rewrites.
    let role = "brokerRole=SYNC_MASTER\nbrokerId=0\ninSyncReplicas=2\nallAckInSyncStateSet=false";
    let mut master = machine(&cluster, "master", role, start);
    let mut slave = machine(&cluster, "slave", "brokerRole=SLAVE\nbrokerId=1", start);
    for topic in ["orders", "probes"] {
        wait_until("the master creates a topic", TIMEOUT, || {
            queries::create_topic(&master.address, topic, 2).is_ok_and(|it| it.code == queries::OK)
        });
    }
    // With `inSyncReplicas=2` this succeeds only if the slave has the message.
    wait_until("the slave keeps up", TIMEOUT, || {
        let sent = wire::call(&master.address, queries::send_request("probes", 0, "probe"), TIMEOUT);
        sent.is_ok_and(|it| it.code == queries::OK)
    });
    wait_until("the nameserver routes the topic", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).is_some()
    });

    let load = Load::with_our_client(cluster.nameserver(), "orders", 2);
    load.wait_progress(50);
    for (id, machine) in (1..).zip([&mut master, &mut slave]) {
        machine.terminal.types(change);
        machine.terminal.until(look.trim(), |said| is_in_sync(said, id));
        load.wait_progress(50);
    }
    let gap = load.history.longest_gap();
    // On a slow machine a restart may outlast a send's timeout. No send may fail for another reason.
    let has_timed_out = gap >= ProducerOptions::default().send_timeout;
    assert!(has_timed_out || load.failed.load(Relaxed) == 0, "sends reported as failed; see the producers' output");
    let said = slave.terminal.types("cat broker.log");
    assert!(!said.contains("cut the log to where"), "the slave has begun its copy anew: {said}");

    // What the two have got for it.
    assert!(master.terminal.types("mqbroker -c broker.conf -p").contains("allAckInSyncStateSet=true"));
    master.terminal.types("kill -9 $(cat broker.pid)");
    wait_until("the slave has taken over", TIMEOUT, || {
        cluster.replicas().is_some_and(|it| it.master_address == slave.address)
    });
    load.wait_progress(50);
    load.stop().check(cluster.nameserver());
    gap
}
