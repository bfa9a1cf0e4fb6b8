//! Partitions of the network: between hosts, between pairs, or in one direction. Packets vanish without an error.
//!
//! The test itself reaches every process all the time. So its producers also talk to a master that the other processes
//! do not hear. Whatever that master acknowledges must be there in the end.

use baton_tests::cluster::{BROKER_SET, Cluster, ClusterSpec};
use baton_tests::netns::Network;
use baton_tests::wire::Connection;
use baton_tests::{Load, SECOND, TIMEOUT, queries, skipped, wait_for, wait_until};
use std::sync::Arc;

/// A cluster on a network. Producers of the topic `orders` ask where the master is, and producers of `faithful` do not.
struct PartitionedCluster {
    cluster: Cluster,
    network: Arc<Network>,
}

impl PartitionedCluster {
    fn start(spec: ClusterSpec) -> Option<PartitionedCluster> {
        let spec = spec.on_a_network()?;
        let network = spec.network.clone()?;
        let cluster = Cluster::start(spec);
        cluster.create_topic("orders", 2);
        cluster.create_topic("faithful", 2);
        Some(PartitionedCluster { cluster, network })
    }

    fn load(&self) -> Load {
        let load = Load::start(self.cluster.nameserver(), "orders", 2);
        load.wait_progress(20);
        load
    }

    /// Starts producers that keep using the present master.
    fn faithful_load(&self) -> Load {
        let master = self.cluster.wait_master();
        let load = Load::faithful(&self.cluster.brokers[master].address, "faithful", 2);
        load.wait_progress(20);
        load
    }

    fn broker(&self, index: usize) -> &str {
        &self.cluster.brokers[index].name
    }

    fn controller(&self, index: usize) -> &str {
        &self.cluster.controllers[index].name
    }

    /// Waits until another controller leads. Isolated controllers may name the old leader for a while.
    #[track_caller]
    fn wait_leader_other_than(&self, old: usize) -> usize {
        wait_until("another controller leads", TIMEOUT, || self.cluster.leader().is_some_and(|it| it != old));
        self.cluster.wait_leader()
    }

    /// Ends all cuts. Then the set must be whole, with one history and every acknowledged message.
    #[track_caller]
    fn heal_and_check(&self, loads: impl IntoIterator<Item = Load>) {
        self.network.heal();
        self.cluster.wait_whole();
        for load in loads {
            load.stop().check(self.cluster.nameserver());
        }
        self.cluster.assert_one_history();
    }
}

/// If the controller leader does not hear the master, the master cannot change its set. So another controller takes
/// over the leadership.
#[test]
fn a_controller_that_hears_the_master_leads_instead_of_one_that_does_not() {
    let spec = ClusterSpec::default().controller_key("witnessWaitMills=1000");
    let Some(apart) = PartitionedCluster::start(spec) else { return };
    let before = apart.cluster.wait_whole();
    let (load, faithful) = (apart.load(), apart.faithful_load());
    let (leader, master) = (apart.cluster.wait_leader(), apart.cluster.wait_master());
    apart.network.part(&[apart.controller(leader)], &[apart.broker(master)]);
    apart.wait_leader_other_than(leader);
    load.wait_progress(20);
    let after = apart.cluster.wait_whole();
    assert_eq!((after.master_id, after.master_epoch), (before.master_id, before.master_epoch));
    apart.heal_and_check([load, faithful]);
}

/// The master is cut off from all others. Producers still reach it, and nothing that it acknowledges is lost (S3).
#[test]
fn an_isolated_master_acknowledges_nothing_that_is_lost() {
    // An isolated master soon closes its slaves' connections. The slaves count all the same.
    let spec = ClusterSpec::default().broker_key("haHousekeepingInterval=1000");
    let Some(apart) = PartitionedCluster::start(spec) else { return };
    let before = apart.cluster.wait_whole();
    let (load, faithful) = (apart.load(), apart.faithful_load());
    let master = apart.cluster.wait_master();
    apart.network.isolate(&[apart.broker(master)]);
    let after = apart.cluster.wait_master_after(before.master_epoch);
    assert_ne!(after.master_id, before.master_id);
    assert!(after.in_sync.len() >= 2, "the successor began with {:?} in its set (S7)", after.in_sync);
    let acknowledged = faithful.history.acknowledged_total();
    load.wait_progress(200);
    assert_eq!(faithful.history.acknowledged_total(), acknowledged, "acknowledged by the isolated master");
    apart.heal_and_check([load, faithful]);
}

/// The master and one controller are cut off from the others. That controller still hears the master, but the other
/// controllers do not hear it.
#[test]
fn a_master_isolated_with_one_controller_acknowledges_nothing_that_is_lost() {
    isolated_together(|leader| (leader + 1) % 3);
}

/// The same if that controller was the leader.
#[test]
fn a_master_isolated_with_the_controller_leader_acknowledges_nothing_that_is_lost() {
    isolated_together(|leader| leader);
}

fn isolated_together(with: fn(usize) -> usize) {
    let Some(apart) = PartitionedCluster::start(ClusterSpec::default()) else { return };
    let before = apart.cluster.wait_whole();
    let (load, faithful) = (apart.load(), apart.faithful_load());
    let (controller, master) = (with(apart.cluster.wait_leader()), apart.cluster.wait_master());
    apart.network.isolate(&[apart.controller(controller), apart.broker(master)]);
    apart.wait_leader_other_than(controller);
    wait_until("the majority elects a master of its own", TIMEOUT, || {
        apart.cluster.replicas().is_some_and(|it| it.master_epoch > before.master_epoch)
    });
    let acknowledged = faithful.history.acknowledged_total();
    load.wait_progress(200);
    assert_eq!(faithful.history.acknowledged_total(), acknowledged, "acknowledged by the isolated master");
    apart.heal_and_check([load, faithful]);
}

/// The controller leader is cut off from all others. It answers nothing from memory, and no master changes.
#[test]
fn an_isolated_controller_leader_answers_nothing_and_changes_no_master() {
    let Some(mut apart) = PartitionedCluster::start(ClusterSpec::default()) else { return };
    let before = apart.cluster.wait_whole();
    let load = apart.load();
    let leader = apart.cluster.wait_leader();
    apart.network.isolate(&[apart.controller(leader)]);
    apart.wait_leader_other_than(leader);
    let old = apart.cluster.controllers[leader].address.clone();
    assert_eq!(queries::replicas(&old, BROKER_SET), None, "answered by a leader without a majority");
    load.wait_progress(20);
    // The brokers have found the new leader, so the set can change.
    let slave = (apart.cluster.wait_master() + 1) % 3;
    apart.cluster.brokers[slave].kill();
    let without = apart.cluster.wait_whole();
    assert_eq!((without.master_id, without.master_epoch), (before.master_id, before.master_epoch));
    load.wait_progress(20);
    apart.cluster.brokers[slave].start();
    apart.cluster.wait_whole();
    apart.heal_and_check([load]);
    let after = apart.cluster.wait_whole();
    assert_eq!((after.master_id, after.master_epoch), (before.master_id, before.master_epoch));
}

/// The relaxed profile needs one copy only. So only the lease prevents two masters from acknowledging at once (S4, S5).
#[test]
fn an_isolated_relaxed_master_stops_acknowledging_before_its_successor_begins() {
    let spec = ClusterSpec::default().broker_key("allAckInSyncStateSet=false").broker_key("inSyncReplicas=1");
    let Some(apart) = PartitionedCluster::start(spec) else { return };
    let before = apart.cluster.wait_whole();
    let (load, faithful) = (apart.load(), apart.faithful_load());
    let master = apart.cluster.wait_master();
    apart.network.isolate(&[apart.broker(master)]);
    apart.cluster.wait_master_after(before.master_epoch);
    load.wait_progress(5);
    let acknowledged = faithful.history.acknowledged_total();
    load.wait_progress(200);
    assert_eq!(faithful.history.acknowledged_total(), acknowledged, "acknowledged after its lease");
    // This profile may lose what the isolated master acknowledged alone. The set becomes whole all the same.
    drop((load, faithful));
    apart.heal_and_check([]);
}

/// One direction only: all processes hear the master, but it hears none. The master may propose a smaller set and never
/// gets the answer, so the removed members still count (S3).
#[test]
fn a_master_that_is_heard_and_hears_nobody_acknowledges_nothing_that_is_lost() {
    let Some(apart) = PartitionedCluster::start(ClusterSpec::default()) else { return };
    let before = apart.cluster.wait_whole();
    let (load, faithful) = (apart.load(), apart.faithful_load());
    let master = apart.broker(apart.cluster.wait_master()).to_owned();
    let rest: Vec<_> = apart.network.names().filter(|it| *it != master).collect();
    rest.iter().for_each(|it| apart.network.silence(it, &[&master]));
    wait_until("the controllers see the change", TIMEOUT, || {
        let now = apart.cluster.replicas();
        now.is_some_and(|it| it.sync_state_set_epoch > before.sync_state_set_epoch)
    });
    apart.heal_and_check([load, faithful]);
}

/// One direction only: the slave hears its master, but the master does not hear the slave. The slave leaves the set and
/// returns.
#[test]
fn a_slave_whose_acknowledgements_vanish_leaves_the_set_and_comes_back() {
    let Some(apart) = PartitionedCluster::start(ClusterSpec::default()) else { return };
    let before = apart.cluster.wait_whole();
    let load = apart.load();
    let master = apart.cluster.wait_master();
    let slave = (master + 1) % 3;
    apart.network.silence(apart.broker(slave), &[apart.broker(master)]);
    wait_until("the slave is out of the set", TIMEOUT, || {
        apart.cluster.replicas().is_some_and(|it| it.in_sync.len() == 2)
    });
    load.wait_progress(50);
    let during = apart.cluster.wait_replicas();
    assert_eq!((during.master_id, during.master_epoch), (before.master_id, before.master_epoch), "S14");
    apart.heal_and_check([load]);
}

#[test]
fn a_master_that_no_slave_reaches_is_replaced_as_explain_advises() {
    let Some(apart) = PartitionedCluster::start(ClusterSpec::default().broker_key("minInSyncReplicas=2")) else {
        return;
    };
    apart.cluster.wait_whole();
    let (load, master) = (apart.load(), apart.cluster.wait_master());
    [1, 2].iter().for_each(|it| apart.network.silence(apart.broker((master + it) % 3), &[apart.broker(master)]));
    wait_for("the command that explain names succeeds", TIMEOUT, || {
        let said = apart.cluster.mqadmin_says(&["explain", "-b", BROKER_SET]);
        let options = said.split_once("electMaster -a CONTROLLERS ")?.1.split_once('`')?.0;
        let command: Vec<_> = ["electMaster"].into_iter().chain(options.split(' ')).collect();
        apart.cluster.mqadmin(&command).status.success().then_some(())
    });
    load.wait_progress(50);
    apart.heal_and_check([load]);
}

/// Packets of the master are late or lost. It is slow, but nothing else happens.
#[test]
fn a_master_behind_a_bad_cable_loses_nothing_acknowledged() {
    let Some(apart) = PartitionedCluster::start(ClusterSpec::default()) else { return };
    let (load, faithful) = (apart.load(), apart.faithful_load());
    let master = apart.cluster.wait_master();
    if !apart.network.impair(apart.broker(master)) {
        skipped("this kernel has neither netem nor tbf, so no packets come late");
        return;
    }
    load.wait_progress(50);
    apart.heal_and_check([load, faithful]);
}

/// The isolated broker still believes to be master, and its queues are shorter than those of the new master.
#[test]
fn an_isolated_master_moves_no_consumer_back() {
    let Some(apart) = PartitionedCluster::start(ClusterSpec::default()) else { return };
    let (load, old) = (apart.load(), apart.cluster.wait_master());
    let before = apart.cluster.wait_whole();
    let nameserver = apart.cluster.nameserver();
    let read = || wait_for("the queue is readable", TIMEOUT, || load.history.read(nameserver, 0));
    let end_of_queue = || read().numbers.len();
    // This read makes the consumer group known.
    end_of_queue();
    apart.network.isolate(&[apart.broker(old)]);
    apart.cluster.wait_master_after(before.master_epoch);
    load.wait_progress(20);
    // The position of a consumer that has read everything.
    let end = end_of_queue() as i64;
    let mut connection = Connection::open(&apart.cluster.brokers[old].address, SECOND).expect("the test reaches it");
    for _ in 0..20 {
        let (records, next) = queries::pull(&mut connection, "orders", 0, end).expect("it answers");
        assert_eq!((records.len(), next), (0, end), "its queue ends before {end}");
    }
    apart.heal_and_check([load]);
}
