//! A disk changes messages of a broker's log while the broker is stopped.

use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::process::expect_skips;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, http, logs, queries, wait_until, wire};
use proto::message::{Record, records};
use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;

/// Changes one byte in the body of each of these messages, counted from the log's beginning.
pub(super) fn change(node: &Node, numbers: &[usize]) {
    change_before_body(node, numbers, 0);
}

/// Like [`change`], for the byte that is this far before the body.
pub(super) fn change_before_body(node: &Node, numbers: &[usize], distance: usize) {
    let log = logs::read(&node.commit_log(), 0, 1 << 20);
    let first = node.commit_log().join(format!("{:020}", 0));
    let file = OpenOptions::new().write(true).open(first).expect("the log's first file");
    let records: Vec<Record<'_>> = records(&log).map_while(Result::ok).collect();
    for record in numbers.iter().map(|it| &records[*it]) {
        let at = record.body.as_ptr() as usize - log.as_ptr() as usize - distance;
        file.write_all_at(&[log[at] ^ 1], at as u64).expect("a byte is written");
    }
}

/// Waits until the broker has repaired so many places, or given them up.
#[track_caller]
pub(super) fn wait_places(node: &Node, state: &str, places: f64) {
    let label = format!("state=\"{state}\"");
    wait_until("the damage is found and treated", TIMEOUT, || {
        let page = http::get(&node.address, "/metrics").map(|it| it.1).unwrap_or_default();
        let sample = page.lines().find(|it| it.starts_with("baton_damaged_places{") && it.contains(&label));
        sample.and_then(|it| it.rsplit(' ').next()?.parse().ok()) == Some(places)
    });
}

/// The master finds the damage when a consumer reads the messages, and takes the bytes of a slave.
#[test]
fn a_changed_message_is_read_as_it_was_sent_and_the_log_is_repaired() {
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(200);
    let history = load.stop();
    cluster.wait_whole();
    let damaged = (cluster.wait_master() + 1) % 3;
    assert!(cluster.brokers[damaged].stop().success());
    change(&cluster.brokers[damaged], &[50, 51, 150]);
    cluster.brokers[damaged].start();
    cluster.wait_whole();
    let before = cluster.switch_to(damaged);
    history.check(cluster.nameserver());
    wait_places(&cluster.brokers[damaged], "repaired", 3.0);
    cluster.assert_one_log();
    assert_eq!(cluster.wait_whole().master_epoch, before.master_epoch, "three bad messages change no master");
}

/// The end of a file that was made shorter looks like sectors that the disk cannot read.
#[test]
fn sectors_that_the_disk_cannot_read_come_from_another_replica() {
    const FILE_SIZE: u64 = 65_536;
    let spec = ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() };
    let mut cluster = Cluster::start(spec.broker_key(&format!("mappedFileSizeCommitLog={FILE_SIZE}")));
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(200);
    let history = load.stop();
    // Only a new process asks the disk for these messages.
    let damaged = 1 - cluster.wait_master();
    assert!(cluster.brokers[damaged].stop().success());
    cluster.brokers[damaged].start();
    cluster.wait_whole();
    cluster.switch_to(damaged);
    let first = cluster.brokers[damaged].commit_log().join(format!("{:020}", 0));
    let file = OpenOptions::new().write(true).open(first).expect("the log's first file");
    file.set_len(FILE_SIZE - 8_192).expect("the file is ours");
    history.check(cluster.nameserver());
    wait_until("the file is whole again", TIMEOUT, || file.metadata().is_ok_and(|it| it.len() == FILE_SIZE));
    cluster.assert_one_log();
}

/// The slave cannot copy past the damage, so it never learns the master's new epoch.
#[test]
fn a_slave_that_was_away_for_an_epoch_repairs_a_message_near_its_end() {
    let mut cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() });
    cluster.create_topic("orders", 1);
    cluster.wait_whole();
    let master = cluster.wait_master();
    let send = |cluster: &Cluster, count| {
        for _ in 0..count {
            wait_until("a message is acknowledged", TIMEOUT, || {
                let request = queries::send_request("orders", 0, "body");
                wire::call(&cluster.brokers[master].address, request, TIMEOUT).is_ok_and(|it| it.code == queries::OK)
            });
        }
    };
    send(&cluster, 5);
    assert!(cluster.brokers[1 - master].stop().success());
    send(&cluster, 5);
    assert!(cluster.brokers[master].stop().success());
    cluster.brokers[master].start();
    send(&cluster, 1);
    change(&cluster.brokers[master], &[3]);
    cluster.brokers[1 - master].start();
    wait_places(&cluster.brokers[master], "repaired", 1.0);
    cluster.wait_whole();
    cluster.assert_one_log();
}

/// There is nobody to ask. Consumers get all other messages.
#[test]
fn a_broker_alone_goes_on_behind_a_changed_message() {
    expect_skips();
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    cluster.brokers[0].start();
    wait_until("the broker creates a topic", TIMEOUT, || {
        queries::create_topic(&cluster.brokers[0].address, "orders", 1).is_ok_and(|it| it.code == queries::OK)
    });
    wait_until("the nameserver routes it", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).is_some()
    });
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(200);
    let history = load.stop();
    assert!(cluster.brokers[0].stop().success());
    change(&cluster.brokers[0], &[50]);
    cluster.brokers[0].start();
    wait_until("all others are read", TIMEOUT, || {
        let read = history.read(cluster.nameserver(), 0).map_or(0, |it| it.numbers.len() as u64);
        read + 1 >= history.acknowledged_total()
    });
    wait_places(&cluster.brokers[0], "lost", 1.0);
    assert!(cluster.brokers[0].output().contains("messages are lost: the commit log is damaged"));
}
