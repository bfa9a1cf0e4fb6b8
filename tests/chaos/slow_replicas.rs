//! A replica's disk is slow, or its zone is far: the two faster replicas of three set the pace.

mod figures;

use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::interposed::Disk;
use baton_tests::queries::Replicas;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, http, queries, wait_for, wait_until, wire};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

const SLOW: Disk = Disk::Slow(Duration::from_millis(100));

/// Starts three replicas in these zones, or in none, under load. The first one is master.
fn loaded(spec: &ClusterSpec, zones: &[&str]) -> (Cluster, Load, Replicas) {
    let mut cluster = Cluster::prepare(spec);
    cluster.brokers.iter_mut().for_each(Node::interpose);
    cluster.brokers.iter().zip(zones).for_each(|(broker, zone)| broker.set_keys(&[&format!("brokerZone={zone}")]));
    cluster.start_in_order();
    let before = cluster.wait_whole();
    assert_eq!(before.master_address, cluster.brokers[0].address);
    cluster.create_topic("orders", 2);
    let load = Load::with_our_client(cluster.nameserver(), "orders", 2);
    load.wait_progress(50);
    (cluster, load, before)
}

/// Waits until exactly these brokers are in sync.
#[track_caller]
fn wait_members(cluster: &Cluster, brokers: &[usize]) -> Replicas {
    wait_for(&format!("the brokers {brokers:?} are the members"), TIMEOUT, || {
        let set = cluster.replicas()?;
        let is_member =
            |broker: &usize| set.in_sync.iter().any(|id| set.addresses[id] == cluster.brokers[*broker].address);
        (set.in_sync.len() == brokers.len() && brokers.iter().all(is_member)).then_some(set)
    })
}

#[track_caller]
fn wait_told(cluster: &Cluster, command: &str, text: &str) {
    let said = || cluster.mqadmin_says(&[command, "-b", BROKER_SET]);
    wait_until(&format!("{command} says `{text}`"), TIMEOUT, || said().contains(text));
}

#[track_caller]
fn check_that_no_send_has_failed(cluster: &Cluster, load: Load) {
    load.wait_progress(50);
    assert_eq!(load.failed.load(Relaxed), 0, "sends reported as failed; see the producers' output");
    load.stop().check(cluster.nameserver());
}

#[test]
fn a_slow_slave_is_a_spare_and_joins_when_another_replica_dies() {
    let (mut cluster, load, before) = loaded(&ClusterSpec::one_controller(), &[]);
    // Under a new master it writes all its tables before it joins, which has to fit into the time of a send.
    cluster.brokers[2].interposed().set_disk(Disk::Slow(Duration::from_millis(30)));
    wait_members(&cluster, &[0, 1]);
    wait_told(&cluster, "history", "ms for its disk), and goes on copying as a spare");
    let blames_disk = |said: String| said.contains("it is a spare") && said.contains("ms for its disk");
    wait_until("the doctor blames its disk", TIMEOUT, || cluster.mqadmin_line("doctor").is_err_and(blames_disk));
    let page = http::get(&cluster.controllers[0].address, "/metrics").expect("a page").1;
    assert!(page.lines().any(|line| line.starts_with("baton_replica_spare{") && line.contains(r#"cause="disk""#)));

    cluster.brokers[1].kill();
    wait_members(&cluster, &[0, 2]);
    load.wait_progress(5);
    cluster.brokers[1].start();
    assert_eq!(wait_members(&cluster, &[0, 1]).master_epoch, before.master_epoch);

    cluster.brokers[0].kill();
    wait_members(&cluster, &[1, 2]);
    cluster.brokers[2].interposed().set_disk(Disk::Works);
    check_that_no_send_has_failed(&cluster, load);
}

/// Java's client takes the other possible answer, FLUSH_SLAVE_TIMEOUT, for a success.
#[test]
fn a_send_is_refused_if_the_spare_that_it_needs_does_not_copy_it() {
    // Otherwise the master would give the spare up within a second.
    let spec = ClusterSpec::one_controller().broker_key("haMaxTimeSlaveNotCatchup=60000");
    let (mut cluster, load, before) = loaded(&spec, &[]);
    cluster.brokers[2].interposed().set_disk(SLOW);
    wait_members(&cluster, &[0, 1]);
    cluster.brokers[2].interposed().set_disk(Disk::Slow(TIMEOUT));
    load.wait_progress(50);
    load.stop();
    cluster.brokers[1].kill();
    wait_members(&cluster, &[0]);

    let end = queries::log_end(&before.master_address);
    let answer =
        wire::call(&before.master_address, queries::send_request("orders", 0, "one"), TIMEOUT).expect("an answer");
    assert!(queries::log_end(&before.master_address) > end, "the send has waited for the spare");
    assert!(answer.remark.as_ref().is_some_and(|it| it.contains("replicas not enough: 1 of 2")), "{answer:?}");
}

#[test]
fn a_slow_master_hands_over_and_becomes_a_spare() {
    let (cluster, load, before) = loaded(&ClusterSpec::one_controller(), &[]);
    cluster.brokers[0].interposed().set_disk(SLOW);
    assert_eq!(wait_members(&cluster, &[1, 2]).master_epoch, before.master_epoch + 1);
    wait_told(&cluster, "history", "ms for its disk), and its successor had the whole log");
    check_that_no_send_has_failed(&cluster, load);
}

#[test]
fn a_spare_joins_when_it_is_fast_again() {
    let (cluster, load, before) = loaded(&ClusterSpec::one_controller(), &[]);
    cluster.brokers[2].interposed().set_disk(SLOW);
    wait_members(&cluster, &[0, 1]);
    cluster.brokers[2].interposed().set_disk(Disk::Works);
    assert_eq!(wait_members(&cluster, &[0, 1, 2]).master_epoch, before.master_epoch);
    check_that_no_send_has_failed(&cluster, load);
}

#[test]
fn mastership_leaves_a_far_zone_and_no_send_waits_for_that_zone() {
    let Some(spec) = ClusterSpec::one_controller().on_a_network() else { return };
    let (cluster, load, before) = loaded(&spec, &["far", "east", "west"]);
    let network = cluster.network().expect("it is on one");
    network.move_away(&cluster.brokers[0].name).expect("a TAP device");
    assert_eq!(wait_members(&cluster, &[1, 2]).master_epoch, before.master_epoch + 1);
    wait_told(&cluster, "explain", "a spare because a round trip to the nearest");
    wait_told(&cluster, "history", "round trip");
    check_that_no_send_has_failed(&cluster, load);
}

#[test]
fn the_only_replica_in_a_second_zone_stays_a_member_however_slow() {
    let (cluster, load, before) = loaded(&ClusterSpec::one_controller(), &["east", "east", "west"]);
    cluster.brokers[2].interposed().set_disk(SLOW);
    // Without zones a tenth of these sends would make it a spare.
    load.wait_progress(100);
    assert_eq!(cluster.wait_whole().sync_state_set_epoch, before.sync_state_set_epoch);
    cluster.brokers[2].interposed().set_disk(Disk::Works);
    check_that_no_send_has_failed(&cluster, load);
}
