//! With default settings all hosts lose power under sends, pops and pulls, or all disks sync slowly.

mod load;

use crate::consumer_state::client::{COMMITTING_GROUP, Client, INVISIBLE_MS, POPPING_GROUP, QUEUES, TOPIC};
use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::interposed::Disk;
use baton_tests::process::expect_skips;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, holds_within, queries, wait_for, wait_until, wire};
use load::{Clients, Told};
use std::collections::BTreeSet;
use std::time::Duration;

/// The lists name messages by their numbers.
#[derive(Debug, Default, PartialEq, Eq)]
struct Harm {
    lost: Vec<i64>,
    skipped_by_pulls: Vec<i64>,
    skipped_by_pops: Vec<i64>,
    /// These came again while they were invisible, or after their acknowledgement.
    popped_again: Vec<i64>,
    forgotten_commits: usize,
}

fn one_broker() -> Cluster {
    Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() })
}

/// As in `conf/2m-2s-sync`.
fn fixed_pair() -> Cluster {
    let cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 2, ..ClusterSpec::default() });
    cluster.brokers[0].set_keys(&["brokerRole=SYNC_MASTER", "brokerId=0", "inSyncReplicas=2"]);
    cluster.brokers[1].set_keys(&["brokerRole=SLAVE", "brokerId=1"]);
    cluster
}

fn three_replicas() -> Cluster {
    Cluster::prepare(&ClusterSpec { adaptive_heartbeats: true, ..ClusterSpec::default() })
}

fn wait_master(cluster: &Cluster) -> String {
    if !cluster.controllers.is_empty() {
        return cluster.wait_whole().master_address;
    }
    wait_for("the broker is registered", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), BROKER_SET, BROKER_SET)
    })
}

fn launch_with_clients(cluster: &mut Cluster) -> Clients {
    cluster.nodes_mut().for_each(Node::interpose);
    cluster.launch_all();
    let master = wait_master(cluster);
    let is_done = |answer: std::io::Result<proto::remoting::Frame>| answer.is_ok_and(|it| it.code == queries::OK);
    wait_until("the master has the topic and the groups", TIMEOUT, || {
        is_done(queries::create_topic(&master, TOPIC, QUEUES))
            && [POPPING_GROUP, COMMITTING_GROUP].iter().all(|group| is_done(queries::create_group(&master, group)))
    });
    Clients::start(cluster.nameserver())
}

fn set_disks(cluster: &mut Cluster, disk: Disk) {
    cluster.nodes_mut().for_each(|node| node.interposed().set_disk(disk));
}

/// `None` if this machine has no disks whose power can be cut.
fn harm_of_cuts(mut cluster: Cluster, cuts: usize) -> Option<Harm> {
    cluster.use_volatile_disks()?;
    let clients = launch_with_clients(&mut cluster);
    for cut in 0..cuts {
        // Some cuts come right after the recovery from the last one.
        clients.wait_progress([100, 1, 30][cut % 3]);
        if cut % 2 == 0 {
            // The kill waits for a sync that the kernel has begun, but not for one that is held back.
            set_disks(&mut cluster, Disk::Slow(Duration::from_millis(20)));
            clients.wait_progress(5);
        }
        cluster.cut_power();
        set_disks(&mut cluster, Disk::Works);
        cluster.launch_all();
    }
    clients.wait_progress(30);
    let master = wait_master(&cluster);
    let told = clients.finish(&master);
    println!("{cuts} cuts, {} sends and {} acknowledgements answered", told.sent.len(), told.acknowledged.len());
    Some(harm(&cluster, &master, &told))
}

fn harm(cluster: &Cluster, master: &str, told: &Told) -> Harm {
    let mut client = Client::of(master);
    let stored: BTreeSet<i64> = (0..QUEUES).flat_map(|queue_id| client.pull_all(queue_id)).collect();
    let mut pop_all = || client.pop_all().iter().map(|message| message.number).collect::<BTreeSet<_>>();
    let visible = pop_all();
    // An answer to an acknowledgement may have been cut off, so only those that were never sent have to come again.
    let unseen = &(&stored - &told.popped) - &visible;
    let kept = stored.iter().copied().filter(|number| number % 5 == 0);
    let awaited: BTreeSet<i64> = kept.chain(unseen).chain(visible.iter().copied()).collect();
    cluster.brokers.iter().for_each(|broker| broker.interposed().set_clock(2 * INVISIBLE_MS));
    let mut unacknowledged = BTreeSet::new();
    holds_within(TIMEOUT, || {
        unacknowledged.extend(pop_all());
        unacknowledged.is_superset(&awaited)
    });
    let popped_again = &(&visible & &told.popped) | &(&unacknowledged & &told.acknowledged);
    Harm {
        lost: (&(&told.sent | &told.pulled) - &stored).into_iter().collect(),
        skipped_by_pulls: (&stored - &told.pulled).into_iter().collect(),
        skipped_by_pops: (&awaited - &unacknowledged).into_iter().collect(),
        popped_again: (&popped_again | &told.popped_again).into_iter().collect(),
        forgotten_commits: told.forgotten_commits,
    }
}

#[track_caller]
fn assert_harmless(cluster: Cluster, cuts: usize) {
    let Some(harm) = harm_of_cuts(cluster, cuts) else { return };
    assert_eq!(harm, Harm::default());
}

#[test]
fn a_few_cuts_take_nothing_from_one_broker() {
    assert_harmless(one_broker(), 3);
}

#[test]
fn a_few_cuts_take_nothing_from_three_replicas() {
    assert_harmless(three_replicas(), 3);
}

/// Shows that the cuts lose data, and that the check notices it.
#[test]
fn a_few_cuts_take_messages_with_asynchronous_flush() {
    expect_skips();
    let cluster = one_broker();
    cluster.brokers[0].set_keys(&["flushDiskType=ASYNC_FLUSH"]);
    let Some(harm) = harm_of_cuts(cluster, 3) else { return };
    assert!(!harm.lost.is_empty(), "{harm:?}");
}

#[test]
fn twenty_cuts_take_nothing_from_one_broker() {
    assert_harmless(one_broker(), 20);
}

#[test]
fn twenty_cuts_take_nothing_from_three_replicas() {
    assert_harmless(three_replicas(), 20);
}

#[test]
fn twenty_cuts_take_nothing_from_a_pair_with_fixed_roles() {
    assert_harmless(fixed_pair(), 20);
}

#[test]
fn syncs_of_200_ms_cause_no_election_and_drop_no_slave() {
    // With fixed heartbeats a busy machine is no second fault.
    let mut cluster = Cluster::prepare(&ClusterSpec::default());
    let clients = launch_with_clients(&mut cluster);
    clients.wait_progress(30);
    let before = cluster.wait_whole();
    let master = &before.master_address;
    set_disks(&mut cluster, Disk::Slow(Duration::from_millis(200)));
    // New tables, new queues and new files of the log each take several syncs in a row.
    assert_eq!(queries::create_topic(master, "large", 4).expect("an answer").code, queries::OK);
    for queue_id in (0..4).cycle().take(12) {
        let answer = wire::call(master, queries::send_request("large", queue_id, vec![b'm'; 3 << 20]), TIMEOUT);
        assert_eq!(answer.map(|it| (it.code, it.remark)).expect("an answer"), (queries::OK, None));
    }
    clients.wait_progress(30);
    assert_eq!(cluster.wait_replicas(), before, "the same master and members, at the same epochs");
    set_disks(&mut cluster, Disk::Works);
    let told = clients.finish(master);
    assert_eq!(told.errors, Vec::<String>::new());
    assert_eq!(harm(&cluster, master, &told), Harm::default());
}
