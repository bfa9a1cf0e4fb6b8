//! Failures that the controllers notice before any timeout, with the default heartbeats (S5, S6).
//!
//! A controller that gets no processor leaves a failure to the timeout. So these tests need the machine for themselves.

use baton_tests::cluster::BROKER_SET;
use baton_tests::http::metric;
use baton_tests::{Cluster, ClusterSpec, Load, SECOND, TIMEOUT, queries, wait_for, wait_until, wire};
use std::time::Duration;

fn has_logged(cluster: &Cluster, is_wanted: impl Fn(&str) -> bool) -> bool {
    cluster.controllers.iter().any(|it| it.output().lines().any(&is_wanted))
}

/// Whether the line tells of an election whose cause is a silence below the heartbeat timeout.
fn is_early_election(line: &str) -> bool {
    let silent_ms = line.split_once("silent_ms: ").and_then(|it| it.1.split(' ').next()?.parse::<u64>().ok());
    line.contains("master changed") && silent_ms.is_some_and(|it| it < 2_000)
}

/// Returns the master and its epoch, when the controller would suspect that master early.
fn watched_master(cluster: &Cluster) -> (usize, i32) {
    let whole = wait_for("the controller watches a master closely", TIMEOUT, || {
        let before = cluster.wait_whole();
        // The first leases of a master have the full length.
        std::thread::sleep(2 * SECOND);
        let suspect_after = metric(&cluster.controllers[0].address, "baton_master_suspicion_timeout_seconds")?;
        Some(cluster.wait_whole()).filter(|now| now.master_epoch == before.master_epoch && suspect_after < 0.5)
    });
    (cluster.broker_at(&whole.master_address).expect("one of the brokers"), whole.master_epoch)
}

#[test]
fn a_master_is_replaced_before_its_timeout_when_its_slaves_do_not_hear_it_either() {
    let spec = ClusterSpec { adaptive_heartbeats: true, ..ClusterSpec::one_controller() };
    let Some(spec) = spec.on_a_network() else { return };
    let mut cluster = Cluster::start(spec);
    let network = cluster.network().expect("it was asked for");
    cluster.create_topic("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);

    let (master, epoch) = watched_master(&cluster);
    cluster.brokers[master].pause();
    cluster.wait_master_after(epoch);
    cluster.brokers[master].resume();
    load.wait_progress(5);
    assert!(has_logged(&cluster, is_early_election), "the stopped master was left to its timeout");

    let (master, epoch) = watched_master(&cluster);
    network.silence(&cluster.brokers[master].name, &[&cluster.controllers[0].name]);
    let is_heard = || has_logged(&cluster, |it| it.contains("result=Heard"));
    let is_replaced = || cluster.wait_replicas().master_epoch > epoch;
    wait_until("the master is heard, or replaced", TIMEOUT, || is_heard() || is_replaced());
    network.heal();
    assert!(is_heard(), "the slaves have not spoken for a master that only the controller does not hear");

    cluster.wait_whole();
    load.stop().check(cluster.nameserver());
    cluster.assert_one_log();
}

#[test]
fn the_followers_prove_the_death_of_their_leader() {
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 0, nameservers: 0, ..ClusterSpec::default() });
    cluster.launch_all();
    // A follower probes only the controller that it knows as its leader.
    let leader = wait_for("all controllers name the same leader", TIMEOUT, || {
        let leader = cluster.leader()?;
        let address = Some(cluster.controllers[leader].address.clone());
        cluster.controllers.iter().all(|it| queries::leader_according_to(&it.address) == address).then_some(leader)
    });
    cluster.controllers[leader].kill();
    cluster.wait_leader();
    let deaths = |address| metric(address, "baton_raft_leader_deaths_total");
    assert!(cluster.controllers.iter().any(|it| deaths(&it.address) >= Some(1.0)), "no follower has the proof");
}

#[test]
fn a_silent_slave_leaves_the_set_early_and_the_routes_with_it() {
    let spec = ClusterSpec { adaptive_heartbeats: true, ..ClusterSpec::one_controller() };
    let mut cluster = Cluster::start(spec.broker_key("haMaxTimeSlaveNotCatchup=3000"));
    cluster.create_topic("orders", 2);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(50);
    let master = cluster.wait_master();
    let slave = (master + 1) % 3;
    let is_routed = |cluster: &Cluster| {
        let route = queries::route(cluster.nameserver(), "orders", BROKER_SET).unwrap_or_default();
        route.values().any(|address| *address == cluster.brokers[slave].address)
    };
    cluster.brokers[slave].pause();
    wait_until("the slave is in no route", TIMEOUT, || !is_routed(&cluster));
    assert!(cluster.brokers[master].output().contains("a slave neither acknowledges nor answers"));
    assert!(cluster.nameservers[0].output().contains("it does not answer"), "the slave was left to its timeout");

    cluster.brokers[slave].resume();
    wait_until("the slave is back", TIMEOUT, || is_routed(&cluster));
    cluster.wait_whole();
    load.stop().check(cluster.nameserver());
}

/// A new controller leader does not wait for the leases of the old one, so this master may have a successor already.
#[test]
fn a_master_moves_no_consumer_back_on_a_lease_that_is_older_than_the_pull() {
    const OFFSET_MOVED: i32 = 21;
    let mut cluster = Cluster::start(ClusterSpec::one_controller().broker_key("controllerHeartBeatTimeoutMills=60000"));
    cluster.create_topic("orders", 1);
    cluster.create_group("billing");
    let master = cluster.brokers[cluster.wait_master()].address.clone();
    assert_eq!(wire::call(&master, queries::send_request("orders", 0, "tea"), TIMEOUT).unwrap().code, queries::OK);
    let pull =
        || wire::call(&master, queries::pull_request("billing", "orders", 0, 9, Duration::ZERO), TIMEOUT).unwrap();
    wait_until("the master corrects the offset", TIMEOUT, || pull().code == OFFSET_MOVED);
    cluster.controllers[0].pause();
    assert_ne!(pull().code, OFFSET_MOVED);
}
