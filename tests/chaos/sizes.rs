//! Failover in broker sets of different sizes, in one with a learner, and across zones.

use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME};
use baton_tests::{Cluster, ClusterSpec, Load, SECOND, TIMEOUT, holds_within, http, queries, wait_until, wire};
use proto::code::request;
use proto::header::PopMessageRequest;
use proto::remoting::Frame;

#[test]
fn a_set_of_any_size_fails_over_until_one_replica_is_left() {
    for replicas in [1, 2, 3, 5] {
        println!("a set of {replicas}");
        let spec = ClusterSpec { brokers: replicas, ..ClusterSpec::default() };
        // The last replica of a pair needs no key to go on.
        let mut cluster = Cluster::start(if replicas > 2 { spec.broker_key("minInSyncReplicas=1") } else { spec });
        cluster.create_topic("orders", 2);
        let load = Load::start(cluster.nameserver(), "orders", 2);
        load.wait_progress(20);
        let mut dead = Vec::new();
        while dead.len() + 1 < replicas {
            let before = cluster.wait_whole();
            let master = cluster.wait_master();
            cluster.brokers[master].kill();
            dead.push(master);
            cluster.wait_master_after(before.master_epoch);
            load.wait_progress(20);
        }
        // Nobody can replace the last one, so it has to come back.
        cluster.wait_whole();
        let last = cluster.wait_master();
        cluster.brokers[last].kill();
        cluster.brokers[last].start();
        load.wait_progress(20);
        dead.into_iter().for_each(|it| cluster.brokers[it].start());
        cluster.wait_whole();
        load.stop().check(cluster.nameserver());
    }
}

#[test]
fn a_set_of_three_never_acknowledges_alone_until_it_is_a_pair() {
    const SERVICE_NOT_AVAILABLE: i32 = 14;
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 1);
    let (before, master) = (cluster.wait_whole(), cluster.wait_master());
    let slaves = [1, 2].map(|step| (master + step) % 3);
    let send = |to: &str| wire::call(to, queries::send_request("orders", 0, "order"), TIMEOUT).ok();
    let is_refused = |to: &str| {
        let Some(answer) = send(to) else { return false };
        assert_eq!(answer.code, SERVICE_NOT_AVAILABLE, "{answer:?}");
        answer.remark.is_some_and(|it| it.contains("in-sync replicas not enough: 1 of 2"))
    };

    queries::create_group(&before.master_address, queries::TEST_GROUP).expect("an answer");
    // With each message the slaves learn that the one before is confirmed.
    (0..2).for_each(|_| assert_eq!(send(&before.master_address).map(|it| it.code), Some(queries::OK)));
    slaves.iter().for_each(|it| cluster.brokers[*it].pause());
    assert!(is_refused(&before.master_address), "the send under way");
    assert!(is_refused(&before.master_address), "a later send");

    // The slaves lack nothing that was acknowledged, so they can do without the master's disk.
    cluster.brokers[master].kill();
    cluster.brokers[slaves[0]].kill();
    cluster.brokers[slaves[1]].resume();
    let successor = cluster.wait_master_after(before.master_epoch).master_address;
    wait_until("the next master has the same minimum", TIMEOUT, || is_refused(&successor));
    wait_until("its consumers go on", TIMEOUT, || {
        let (consumer_group, topic) = (queries::TEST_GROUP.into(), "orders".into());
        let pop =
            PopMessageRequest { consumer_group, topic, max_msg_nums: 1, invisible_time: 60_000, ..Default::default() };
        let answer = wire::call(&successor, Frame::request(request::POP_MESSAGE).with_header(&pop), TIMEOUT);
        answer.is_ok_and(|it| !it.body.is_empty())
    });

    cluster.mqadmin_says(&["removeBroker", "-b", BROKER_SET, "-i", &before.master_id.to_string()]);
    wait_until("a pair goes on with one", TIMEOUT, || send(&successor).is_some_and(|it| it.code == queries::OK));
}

/// The learner starts first, and is the only replica that always lives.
#[test]
fn a_learner_never_counts_and_never_becomes_master() {
    let mut cluster = Cluster::prepare(&ClusterSpec::default());
    let config = std::fs::read_to_string(cluster.brokers[0].config()).expect("its configuration");
    std::fs::write(cluster.brokers[0].config(), format!("{config}asyncLearner=true\n")).expect("its configuration");
    cluster.launch_all();
    let learner = cluster.brokers[0].address.clone();
    let members = |cluster: &Cluster| {
        let found = cluster.replicas()?;
        let id = found.addresses.iter().find(|it| *it.1 == learner)?.0;
        assert!(!found.in_sync.contains(id) && found.master_id != *id, "{found:?}");
        Some(found.in_sync.len())
    };
    wait_until("the two others are in the set", TIMEOUT, || members(&cluster) == Some(2));
    cluster.create_topic("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(20);

    let first = cluster.wait_master();
    let before = cluster.wait_replicas().master_epoch;
    cluster.brokers[first].kill();
    cluster.wait_master_after(before);
    load.wait_progress(20);
    wait_until("the dead replica is out of the set", TIMEOUT, || members(&cluster) == Some(1));
    let second = cluster.wait_master();
    let id = *cluster.wait_replicas().addresses.iter().find(|it| *it.1 == learner).expect("it is registered").0;
    cluster.brokers[second].kill();
    let leader = &cluster.controllers[cluster.wait_leader()].address;
    let told = queries::elect(leader, CLUSTER_NAME, BROKER_SET, id).expect("an answer");
    assert_ne!(told.code, queries::OK, "an operator cannot make it master either");
    assert!(!holds_within(5 * SECOND, || cluster.master().is_some()), "{:?}", cluster.replicas());

    cluster.brokers[second].start();
    load.wait_progress(20);
    cluster.brokers[first].start();
    wait_until("both are in the set again", TIMEOUT, || members(&cluster) == Some(2));
    load.stop().check(cluster.nameserver());
    let ends = cluster.wait_equal_logs();
    assert_eq!(ends.len(), 3, "the learner has every message, too");
}

/// Otherwise the smaller id would win.
#[test]
fn a_replica_in_another_zone_succeeds_the_master() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 1, ..ClusterSpec::default() });
    for (broker, zone) in cluster.brokers.iter().zip(["brokerZone=east", "brokerZone=east", "brokerZone=west"]) {
        broker.set_keys(&[zone]);
    }
    cluster.start_in_order();
    let before = cluster.wait_whole();
    cluster.create_topic("orders", 1);
    wire::call(&before.master_address, queries::send_request("orders", 0, "order"), TIMEOUT).expect("an answer");
    let end = queries::log_end(&before.master_address).expect("an answer");
    wait_until("heartbeats have told the controller that the logs are equal", TIMEOUT, || {
        let status = http::get(&cluster.controllers[0].address, "/status.json");
        status.is_some_and(|it| it.1.matches(&format!("\"maxOffset\":{end}")).count() == 3)
    });
    cluster.brokers[0].kill();
    assert_eq!(cluster.wait_master_after(before.master_epoch).master_address, cluster.brokers[2].address);
}
