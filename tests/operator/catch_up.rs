//! What operators see of a replica that is far behind, and how they limit its rate.

use crate::console::browser::Browser;
use baton_tests::cluster::CLUSTER_NAME;
use baton_tests::java::text;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, http, queries, wait_for, wait_until, wire};

/// Bytes per second. The replica is far behind for minutes at this rate.
const LIMIT: f64 = 100_000.0;

#[test]
fn a_new_replica_keeps_to_the_limit_and_its_time_left_is_shown_everywhere() {
    // Fetching it may take longer than the copy.
    let browser = Browser::start();
    let spec = ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() };
    let spec = spec.broker_key("haFlowControlEnable=true").broker_key(&format!("maxHaTransferByteInSecond={LIMIT}"));
    let mut cluster = Cluster::prepare(&spec);
    cluster.controllers[0].start();
    cluster.nameservers[0].start();
    cluster.brokers[0].start();
    cluster.create_topic("orders", 1);
    let master = cluster.brokers[0].address.clone();
    for _ in 0..40 {
        let sent = wire::call(&master, queries::send_request("orders", 0, vec![b'x'; 1 << 20]), TIMEOUT);
        assert_eq!(sent.expect("an answer").code, queries::OK);
    }

    cluster.brokers[1].start();
    let left =
        wait_for("the metric of the time left", TIMEOUT, || http::metric(&master, "baton_slave_catch_up_seconds"));
    let rate = http::metric(&master, "baton_slave_copied_bytes_per_second").expect("the metric of the rate");
    assert!(left > 60.0 && rate < 2.0 * LIMIT, "{left} s left at {rate} bytes per second");
    wait_until("mqadmin shows the time left", TIMEOUT, || {
        text(&cluster.mqadmin_by_nameserver(&["haStatus", "-c", CLUSTER_NAME])).contains(" s left")
    });
    cluster.brokers[0].process().wait_for_output("seconds_left=", TIMEOUT);
    if let Some(mut browser) = browser {
        browser.open(&cluster.controllers[0].address, "");
        browser.sees(".notice", "Replica 2 catches up: ");
    }

    let lift = ["updateBrokerConfig", "-b", &master, "-k", "haFlowControlEnable", "-v", "false"];
    assert!(cluster.mqadmin_by_nameserver(&lift).status.success());
    cluster.wait_whole();
    cluster.brokers[0].process().wait_for_output("the slave has caught up", TIMEOUT);
    // The oldest of these bytes came by `sendfile`.
    cluster.assert_one_log();
}
