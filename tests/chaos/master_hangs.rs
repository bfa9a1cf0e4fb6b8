//! The master is stopped (SIGSTOP): its sockets stay open, but it does not answer. Later it resumes as if nothing had
//! happened.

use baton_tests::wire::Connection;
use baton_tests::{Cluster, ClusterSpec, Load, SECOND, TIMEOUT, queries};
use std::io::ErrorKind;
use std::time::{Duration, Instant};

const REQUESTS: usize = 50;

/// Requests wait in the old master's sockets while it is stopped. When it resumes, it acknowledges none of them by
/// itself (S2, S3). It forwards them, and acknowledges what its successor stores, once and in order (S10).
#[test]
fn a_resumed_master_acknowledges_only_what_its_successor_stores() {
    let mut cluster = Cluster::start(ClusterSpec::default().broker_key("forwardHoldMillis=60000"));
    cluster.create_topic("orders", 3);
    let before = cluster.wait_whole();
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);
    let old = cluster.wait_master();
    // This producer keeps using the old master and ignores the route. No other producer uses queue 2.
    let mut faithful = Connection::open(&cluster.brokers[old].address, SECOND).expect("the master accepts connections");
    let greeting = faithful.call(queries::send_request("orders", 2, "before"), 5 * SECOND).expect("the master answers");
    assert_eq!(greeting.code, queries::OK, "{greeting:?}");

    cluster.brokers[old].pause();
    for i in 0..REQUESTS {
        // Old versions of rocketmq-spring ask for no wait by mistake.
        let properties = format!("WAIT\u{1}{}\u{2}", i % 2 == 1);
        let request = queries::send_request("orders", 2, format!("late {i}")).with_ext("i", properties);
        faithful.send(request).expect("the kernel takes it");
    }
    let after = cluster.wait_master_after(before.master_epoch);
    assert_ne!(after.master_id, before.master_id);
    load.wait_progress(5);

    cluster.brokers[old].resume();
    let mut late = Vec::new();
    let deadline = Instant::now() + TIMEOUT;
    while late.len() < REQUESTS && Instant::now() < deadline {
        match faithful.receive(Duration::from_millis(200)) {
            Ok(answer) => late.push(answer),
            Err(error) if error.kind() == ErrorKind::TimedOut => {}
            Err(_) => break,
        }
    }
    late.sort_by_key(|it| it.opaque);
    let acknowledged: Vec<_> = late.iter().filter(|it| it.code == queries::OK).collect();
    // The first request of the connection was the one before the stop.
    let body = |it: &&proto::remoting::Frame| format!("late {}", it.opaque - 2).into_bytes();
    let expected: Vec<_> = std::iter::once(b"before".to_vec()).chain(acknowledged.iter().map(body)).collect();
    let whole = cluster.wait_whole();
    assert_eq!((whole.master_id, whole.master_epoch), (after.master_id, after.master_epoch), "it rejoins as a slave");
    load.wait_progress(5);
    load.stop().check(cluster.nameserver());
    cluster.assert_one_log();
    assert_eq!(bodies_of_queue_2(&cluster), expected, "what was acknowledged, and nothing else, of {late:?}");
}

/// Returns the messages in this producer's queue, in order.
fn bodies_of_queue_2(cluster: &Cluster) -> Vec<Vec<u8>> {
    let master = &cluster.brokers[cluster.wait_master()].address;
    let all = queries::read_queue(master, "orders", 2).expect("the master serves the queue");
    all.into_iter().map(|it| it.body).collect()
}

/// A stopped slave delays a strict set only until the controllers have removed the slave.
#[test]
fn a_stopped_slave_leaves_the_set_and_returns_when_it_goes_on() {
    let mut cluster = Cluster::start(ClusterSpec::default());
    cluster.create_topic("orders", 2);
    let before = cluster.wait_whole();
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);
    let slave = (cluster.wait_master() + 1) % 3;
    cluster.brokers[slave].pause();
    load.wait_progress(20);
    let without = cluster.wait_replicas();
    assert_eq!(without.in_sync.len(), 2, "acknowledged while a stopped member counts: {without:?} (S3)");
    assert_eq!((without.master_id, without.master_epoch), (before.master_id, before.master_epoch));
    cluster.brokers[slave].resume();
    cluster.wait_whole();
    load.stop().check(cluster.nameserver());
    cluster.assert_one_log();
}
