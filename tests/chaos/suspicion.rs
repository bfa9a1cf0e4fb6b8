//! Failures that the controllers notice before any timeout, with the default heartbeats (S5, S6).
//!
//! A busy machine may leave any one failure to the timeout. So each test repeats its fault until that has not happened.

use baton_tests::http::metric;
use baton_tests::{Cluster, ClusterSpec, Load, SECOND, TIMEOUT, wait_until};

fn has_logged(cluster: &Cluster, is_wanted: impl Fn(&str) -> bool) -> bool {
    cluster.controllers.iter().any(|it| it.output().lines().any(&is_wanted))
}

fn is_early_election(line: &str) -> bool {
    let silent_ms = line.split_once("silent_ms: ").and_then(|it| it.1.split(' ').next()?.parse::<u64>().ok());
    line.contains("master changed") && silent_ms.is_some_and(|it| it < 2_000)
}

/// Returns the master and its epoch, when its first leases of the full length have ended.
fn settled_master(cluster: &Cluster) -> (usize, i32) {
    cluster.wait_whole();
    std::thread::sleep(2 * SECOND);
    let whole = cluster.wait_whole();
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
    wait_until("a stopped master is replaced early", 3 * TIMEOUT, || {
        let (master, epoch) = settled_master(&cluster);
        cluster.brokers[master].pause();
        cluster.wait_master_after(epoch);
        cluster.brokers[master].resume();
        load.wait_progress(5);
        has_logged(&cluster, is_early_election)
    });
    wait_until("the slaves speak for a master that only the controller does not hear", 3 * TIMEOUT, || {
        let (master, epoch) = settled_master(&cluster);
        network.silence(&cluster.brokers[master].name, &[&cluster.controllers[0].name]);
        let is_heard = || has_logged(&cluster, |it| it.contains("result=Heard"));
        wait_until("it is heard, or replaced", TIMEOUT, || is_heard() || cluster.wait_replicas().master_epoch > epoch);
        network.heal();
        is_heard()
    });
    cluster.wait_whole();
    load.stop().check(cluster.nameserver());
    cluster.assert_one_log();
}

#[test]
fn the_followers_prove_the_death_of_their_leader() {
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 0, nameservers: 0, ..ClusterSpec::default() });
    cluster.launch_all();
    wait_until("a follower has the proof", TIMEOUT, || {
        let leader = cluster.wait_leader();
        cluster.controllers[leader].kill();
        cluster.wait_leader();
        cluster.controllers[leader].start();
        cluster.controllers.iter().any(|it| metric(&it.address, "baton_raft_leader_deaths_total") >= Some(1.0))
    });
}
