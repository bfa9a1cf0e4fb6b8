//! Messages for which RocketMQ's producer has chosen a time, and that it recalls.

use crate::java_brokers;
use baton_tests::java::{JAVA_KEYS, JAVA_TIMEOUT, Java};
use baton_tests::process::binary;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_for, wait_until, wire};
use std::collections::BTreeSet;
use std::process::Command;

const RECALLS: &str = "recallMessageEnable=true";
/// RocketMQ's broker records this often how far its timers are delivered. Other tests spare it that work.
const USUAL_FLUSH: &str = "timerFlushIntervalMs=1000";
/// The index of RocketMQ's broker in a mixed set.
const JAVA: usize = 1;

/// The master is killed while `count` messages of each kind wait. They are due after `after_s`, and may come `early_ms`
/// earlier. Returns how many came twice.
fn outlive(java: &Java, cluster: &mut Cluster, count: usize, after_s: &str, early_ms: &str) -> usize {
    cluster.create_topic_everywhere("orders", 2);
    let before = cluster.wait_whole();
    let arguments = [&cluster.nameserver_list(), "orders", &count.to_string(), after_s, early_ms];
    let mut application = java.start("Timers.java", &arguments);
    application.wait_for_output(&format!("WAITING {}", 3 * count), 2 * JAVA_TIMEOUT);
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    application.wait_for_output(&format!("SEEN {}", 3 * count), 4 * JAVA_TIMEOUT);
    let status = application.wait_for_end(JAVA_TIMEOUT);
    let told = application.output();
    assert!(status.success(), "{status}:\n{told}");
    let again = told.split("AGAIN ").nth(1).and_then(|it| it.split_whitespace().next()?.parse().ok());
    again.unwrap_or_else(|| panic!("no number of repeats:\n{told}"))
}

#[test]
fn timers_outlive_their_master_and_come_at_their_time() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::start(ClusterSpec::one_controller().broker_key(RECALLS));
    let again = outlive(&java, &mut cluster, 20, "15", "0");
    println!("{again} of 60 timers were delivered twice");
}

/// What RocketMQ's own brokers do with the same producer.
#[test]
#[ignore = "minutes: make interop-long"]
fn timers_outlive_a_master_of_rocketmq_too() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::prepare(&java_brokers::spec(3).broker_key(RECALLS).broker_key(USUAL_FLUSH));
    cluster.brokers.iter_mut().for_each(|it| java.takes_over(it));
    cluster.nameservers.iter_mut().for_each(|it| it.start());
    cluster.controllers.iter_mut().for_each(|it| it.launch());
    cluster.controllers.iter_mut().for_each(|it| it.wait_booted());
    cluster.brokers.iter_mut().for_each(|it| it.launch());
    cluster.brokers.iter_mut().for_each(|it| it.process().wait_for_output("The broker[", 2 * JAVA_TIMEOUT));
    let again = outlive(&java, &mut cluster, 5, "120", "2000");
    println!("RocketMQ's brokers delivered {again} of 15 timers twice");
}

/// A set with masters of both kinds. Each delivers what the one before has left, and nothing a second time.
#[test]
#[ignore = "minutes: make interop-long"]
fn timers_change_hands_within_a_mixed_set() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::prepare(&java_brokers::spec(3).broker_key(USUAL_FLUSH));
    java.takes_over(&mut cluster.brokers[JAVA]);
    cluster.nameservers.iter_mut().for_each(|it| it.start());
    cluster.controllers.iter_mut().for_each(|it| it.start());
    cluster.brokers[0].start();
    cluster.brokers[JAVA].launch();
    cluster.brokers[2].start();
    cluster.brokers[JAVA].wait_booted();
    cluster.wait_whole();
    cluster.create_topic_everywhere("orders", 1);
    let mut wanted = Vec::new();
    for next in [JAVA, 2] {
        let master = cluster.brokers[cluster.wait_master()].address.clone();
        let (quick, slow) = (format!("{next}, quick"), format!("{next}, slow"));
        send(&master, &slow, 60);
        send(&master, &quick, 3);
        wanted.push(quick);
        wait_delivered(&master, &wanted);
        // Slaves of the other kind ask each 3 s how far the timers are delivered.
        std::thread::sleep(2 * JAVA_POLL);
        cluster.switch_to(next);
        wanted.push(slow);
        wait_delivered(&cluster.brokers[next].address, &wanted);
    }
}

const JAVA_POLL: std::time::Duration = std::time::Duration::from_secs(4);

/// The store changes between RocketMQ's and Baton's broker. No timer is lost.
#[test]
#[ignore = "minutes: make interop-long"]
fn timers_change_hands_with_the_store() {
    let Some(java) = Java::find() else { return };
    let spec = ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() };
    let mut cluster =
        Cluster::prepare(&JAVA_KEYS.iter().fold(spec, |spec, key| spec.broker_key(key)).broker_key(USUAL_FLUSH));
    cluster.nameservers[0].start();
    cluster.brokers[0].start();
    let address = cluster.brokers[0].address.clone();
    wait_until("the broker creates a topic", TIMEOUT, || {
        queries::create_topic(&address, "orders", 1).is_ok_and(|it| it.code == queries::OK)
    });
    let mut wanted = Vec::new();
    for round in ["ours", "java's"] {
        let (quick, slow) = (format!("{round}, quick"), format!("{round}, slow"));
        send(&address, &quick, 3);
        send(&address, &slow, 40);
        wanted.push(quick);
        wait_delivered(&address, &wanted);
        cluster.brokers[0].stop();
        match round {
            "ours" => java.takes_over(&mut cluster.brokers[0]),
            _ => cluster.brokers[0].run_with(|| Command::new(binary("mqbroker"))),
        }
        cluster.brokers[0].start();
        wanted.push(slow);
        wait_delivered(&address, &wanted);
    }
}

fn send(address: &str, body: &str, after_s: u32) {
    wait_until("a timer is acknowledged", JAVA_TIMEOUT, || {
        let request = queries::send_request("orders", 0, body.to_owned());
        let request = request.with_ext("i", format!("TIMER_DELAY_SEC\u{1}{after_s}\u{2}UNIQ_KEY\u{1}{body}\u{2}"));
        wire::call(address, request, TIMEOUT).is_ok_and(|it| it.code == queries::OK)
    });
}

/// Waits until these messages are delivered, each once.
#[track_caller]
fn wait_delivered(address: &str, wanted: &[String]) {
    let found = wait_for("the timers are delivered", JAVA_TIMEOUT, || {
        let found = queries::read_queue(address, "orders", 0)?;
        (found.len() >= wanted.len()).then_some(found)
    });
    let found: Vec<_> = found.into_iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()).collect();
    let all: BTreeSet<&str> = found.iter().map(String::as_str).collect();
    assert_eq!(all, wanted.iter().map(String::as_str).collect(), "{found:?}");
    assert_eq!(all.len(), found.len(), "delivered twice: {found:?}");
}
