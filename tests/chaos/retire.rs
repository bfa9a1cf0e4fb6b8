//! `mqadmin retireSet` on one of two broker sets.

use baton_tests::cluster::BROKER_SET;
use baton_tests::queries::{self, OK};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_until, wire};

const RETIRE: &str = "retireSet -b broker-a -r 1s -w 2s";

#[test]
fn a_set_retires_only_when_all_is_consumed_and_its_topics_live_on() {
    let cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() });
    cluster.create_topic("orders", 1);
    cluster.create_group("billing");
    let master = &cluster.brokers[cluster.wait_master()].address;
    let send = || wire::call(master, queries::send_request("orders", 0, "order"), TIMEOUT).expect("an answer").code;
    let commit = |offset| queries::commit_offset(master, "billing", "orders", 0, offset).expect("an answer").code;
    assert_eq!([send(), send(), send()], [OK; 3]);

    let refusal = cluster.mqadmin_line(RETIRE).unwrap_err();
    assert!(refusal.contains("no other set takes messages of orders"), "{refusal}");
    let mut other = cluster.prepare_broker("other", "broker-b", &[]);
    other.start();
    wait_until("the other set has the topic", TIMEOUT, || {
        queries::create_topic(&other.address, "orders", 1).is_ok()
            && queries::master_address(cluster.nameserver(), "orders", "broker-b").is_some()
    });

    let held = |row: &str| {
        let refusal = cluster.mqadmin_line(RETIRE).unwrap_err();
        assert!(refusal.split_whitespace().collect::<Vec<_>>().join(" ").contains(row), "{refusal}");
    };
    held("no group orders 3");
    assert_eq!(commit(1), OK);
    held("a group's lag orders billing 2");
    assert_eq!(send(), OK, "a producer with an old route");
    assert_eq!(commit(4), OK);
    let said = cluster.mqadmin_line(&format!("retireSet -b {BROKER_SET} -r 1s")).unwrap();
    assert!(said.contains("broker set broker-a is retired"), "{said}");
    assert_ne!(send(), OK);
}
