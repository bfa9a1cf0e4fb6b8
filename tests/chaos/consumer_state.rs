//! The next master of a strict set knows all that consumers were told: commits, pops, acknowledgements and locks.

pub mod client;
mod load;

use baton_tests::cluster::Node;
use baton_tests::interposed::Disk;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until};
use client::{COMMITTING_GROUP, Client, INVISIBLE_MS, POPPING_GROUP, QUEUES, TOPIC};
use load::{Consumers, Told};
use std::collections::BTreeSet;
use std::time::Duration;

/// So many messages wait in the tests without a load.
const MESSAGES: i64 = 40;

#[derive(Debug, Default, PartialEq, Eq)]
struct Forgotten {
    messages_behind_commits: i64,
    acknowledgements: usize,
    invisible_messages: usize,
    queue_locks: usize,
}

fn start(spec: &ClusterSpec) -> Cluster {
    let mut cluster = Cluster::prepare(spec);
    cluster.brokers.iter_mut().for_each(Node::interpose);
    cluster.launch_all();
    cluster.wait_whole();
    cluster.create_topic(TOPIC, QUEUES);
    cluster.create_group(POPPING_GROUP);
    cluster.create_group(COMMITTING_GROUP);
    cluster
}

/// Sends [`MESSAGES`], and returns a client of the master.
fn fill(cluster: &Cluster) -> Client {
    let mut client = Client::of(&cluster.wait_whole().master_address);
    (0..MESSAGES).try_for_each(|number| client.send(number)).expect("the master takes sends");
    client
}

fn slaves(cluster: &mut Cluster) -> impl Iterator<Item = &mut Node> {
    let master = cluster.wait_replicas().master_address;
    cluster.brokers.iter_mut().filter(move |broker| broker.address != master)
}

/// Without its controllers the master cannot take the silent slaves out of its set.
fn freeze_all_but_the_master(cluster: &mut Cluster) {
    let master = cluster.wait_replicas().master_address;
    let nodes = cluster.controllers.iter_mut().chain(&mut cluster.brokers);
    nodes.filter(|node| node.address != master).for_each(Node::pause);
}

fn pop_numbers(client: &mut Client) -> BTreeSet<i64> {
    client.pop_all().iter().map(|message| message.number).collect()
}

fn assert_that_the_master_knows(cluster: &Cluster, told: &Told) {
    let master = cluster.wait_whole().master_address;
    let mut client = Client::of(&master);
    // These are popped last, so they are the last of their queues to come again.
    let markers: BTreeSet<i64> = (1..=QUEUES).map(|step| told.sent + i64::from(step)).collect();
    for marker in &markers {
        wait_until("the master takes a send", TIMEOUT, || client.send(*marker).is_ok());
    }
    let queue_locks = client.lock("rival").expect("an answer");
    let behind = |(queue_id, offset): (&i32, &i64)| {
        (offset - queries::committed_offset(&master, COMMITTING_GROUP, TOPIC, *queue_id).unwrap_or(0)).max(0)
    };
    let messages_behind_commits = told.committed.iter().map(behind).sum();

    let visible = pop_until_all_have_come(&mut client, &markers);
    cluster.brokers.iter().for_each(|broker| broker.interposed().set_clock(2 * INVISIBLE_MS));
    let unacknowledged = pop_until_all_have_come(&mut client, &(&visible | &told.kept));
    let forgotten = Forgotten {
        messages_behind_commits,
        acknowledgements: unacknowledged.intersection(&told.acknowledged).count(),
        invisible_messages: visible.intersection(&told.popped).count() + told.popped_twice,
        queue_locks,
    };
    println!(
        "{forgotten:?} of {} committed, {} acknowledged and {} popped messages, and of {} locks",
        told.committed.values().sum::<i64>(),
        told.acknowledged.len(),
        told.popped.len(),
        told.locked,
    );
    assert_eq!(forgotten, Forgotten::default());
}

#[track_caller]
fn pop_until_all_have_come(client: &mut Client, awaited: &BTreeSet<i64>) -> BTreeSet<i64> {
    let mut popped = BTreeSet::new();
    wait_until("the messages are delivered", TIMEOUT, || {
        popped.extend(pop_numbers(client));
        popped.is_superset(awaited)
    });
    popped
}

fn assert_that_consumers_are_served(client: &mut Client) {
    assert_eq!(client.lock("owner"), Ok(QUEUES as usize));
    let mut acknowledged = BTreeSet::new();
    wait_until("all messages are delivered", TIMEOUT, || {
        for message in client.pop_all() {
            assert_eq!(client.ack(&message), Ok(()));
            acknowledged.insert(message.number);
        }
        (0..MESSAGES).all(|number| acknowledged.contains(&number))
    });
    assert_eq!(client.commit(0, MESSAGES / i64::from(QUEUES)), Ok(()));
}

#[test]
fn a_killed_master_takes_no_answer_to_a_consumer_with_it() {
    let mut cluster = start(&ClusterSpec::one_controller());
    let master = cluster.wait_master();
    let consumers = Consumers::start(&cluster.brokers[master].address);
    consumers.wait_progress();
    cluster.brokers[master].kill();
    assert_that_the_master_knows(&cluster, &consumers.stop());
}

#[test]
fn the_kill_of_all_replicas_loses_no_answer_to_a_consumer() {
    let mut cluster = start(&ClusterSpec::one_controller());
    let before = cluster.wait_whole();
    let consumers = Consumers::start(&before.master_address);
    consumers.wait_progress();
    // None of them gets the time to notice the end of another one.
    cluster.brokers.iter_mut().for_each(Node::pause);
    cluster.brokers.iter_mut().for_each(Node::kill);
    let told = consumers.stop();
    cluster.brokers.iter_mut().for_each(Node::start);
    cluster.wait_master_after(before.master_epoch);
    assert_that_the_master_knows(&cluster, &told);
}

#[test]
fn switchovers_fail_no_request_of_a_consumer_and_leave_no_message_invisible() {
    let cluster = start(&ClusterSpec::one_controller());
    let consumers = Consumers::start(&cluster.wait_whole().master_address);
    consumers.wait_progress();
    for _ in 0..3 {
        let epoch = cluster.wait_whole().master_epoch;
        // The slaves then have a pop long before the master can answer it.
        let disk = cluster.brokers[cluster.wait_master()].interposed();
        disk.set_disk(Disk::Slow(Duration::from_millis(40)));
        cluster.mqadmin_says(&["switchover", "-b", "broker-a"]);
        cluster.wait_master_after(epoch);
        disk.set_disk(Disk::Works);
        consumers.wait_progress();
    }
    let told = consumers.stop();
    assert!(told.errors.is_empty(), "{:?}", told.errors);
    let unseen = (0..told.sent).filter(|number| !told.popped.contains(number)).collect();
    assert_eq!(pop_until_all_have_come(&mut Client::of(&cluster.wait_whole().master_address), &unseen), unseen);
    assert_that_the_master_knows(&cluster, &told);
}

#[test]
fn a_master_that_is_cut_off_hands_out_neither_message_nor_lock() {
    let mut cluster = start(&ClusterSpec::one_controller());
    let mut popper = fill(&cluster);
    let master = cluster.wait_replicas().master_address;
    freeze_all_but_the_master(&mut cluster);
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(popper.pop(1).map_or(0, |messages| messages.len()), 0, "popped messages"));
        scope.spawn(|| assert!(Client::of(&master).commit(0, 1).is_err(), "a commit is answered"));
        // The second request finds the locks taken by its own client, and changes nothing.
        for _ in 0..2 {
            scope.spawn(|| assert_eq!(Client::of(&master).lock("owner").unwrap_or(0), 0, "locks"));
        }
    });
}

#[test]
fn with_the_key_off_no_answer_waits_for_a_frozen_slave() {
    let mut cluster = start(&ClusterSpec::one_controller().broker_key("waitForConsumerState=false"));
    let mut client = fill(&cluster);
    freeze_all_but_the_master(&mut cluster);
    assert_that_consumers_are_served(&mut client);
}

#[test]
fn consumers_drain_a_set_with_too_few_replicas() {
    let mut cluster = start(&ClusterSpec::one_controller().broker_key("minInSyncReplicas=2"));
    let mut client = fill(&cluster);
    slaves(&mut cluster).for_each(Node::kill);
    wait_until("the master refuses sends", TIMEOUT, || {
        client.send(MESSAGES).is_err_and(|why| why.contains("in-sync replicas not enough"))
    });
    assert_that_consumers_are_served(&mut client);
}

#[test]
fn consumers_drain_a_set_whose_disks_are_full() {
    let cluster = start(&ClusterSpec::one_controller());
    let mut client = fill(&cluster);
    cluster.brokers.iter().for_each(|broker| broker.interposed().set_disk(Disk::Full));
    assert_that_consumers_are_served(&mut client);
}
