//! Another process holds the brokers' listening sockets. They accept connections even while the broker is dead (S6).

use baton_tests::relay::relay;
use baton_tests::{Cluster, ClusterSpec, SECOND, queries, wait_until};
use std::net::{TcpListener, TcpStream};

/// The address of the sockets that this test holds. The brokers themselves use 127.0.0.1.
const HELD: &str = "127.0.0.2";

/// The timeout is longer than the test. So only the HA address, which refuses connections, proves that the process is
/// dead.
#[test]
fn a_killed_master_whose_socket_is_held_is_replaced_and_a_killed_slave_leaves_the_set() {
    let mut spec = ClusterSpec::default();
    spec.broker_keys.extend([format!("brokerIP1={HELD}"), "controllerHeartBeatTimeoutMills=600000".to_owned()]);
    let mut cluster = Cluster::prepare(&spec);
    for broker in &mut cluster.brokers {
        let inside = broker.address.parse().expect("an address");
        broker.address = broker.address.replace("127.0.0.1", HELD);
        relay(TcpListener::bind(&broker.address).expect("a loopback address of our own"), inside);
    }
    cluster.launch_all();
    let before = cluster.wait_whole();
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    let held = TcpStream::connect(&cluster.brokers[master].address);
    assert!(held.is_ok(), "the address of a killed broker has to accept: {held:?}");
    let after = cluster.wait_master_after(before.master_epoch);
    assert_ne!(after.master_id, before.master_id);

    // The broker starts again at once, as under a supervisor. It returns as a slave, and is killed once more.
    cluster.brokers[master].start();
    cluster.wait_whole();
    cluster.brokers[master].kill();
    wait_until("the dead slave is out of the set", 60 * SECOND, || {
        let leader = &cluster.controllers[cluster.wait_leader()].address;
        queries::replicas(leader, "broker-a").is_some_and(|it| it.in_sync.len() == 2)
    });
    let last = cluster.wait_whole();
    assert_eq!((last.master_id, last.master_epoch), (after.master_id, after.master_epoch), "S14");
}
