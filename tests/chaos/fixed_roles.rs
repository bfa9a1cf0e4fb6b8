//! A master and its slave without controllers (`conf/2m-2s-sync`).

use crate::consumer_state::client::{COMMITTING_GROUP, Client, INVISIBLE_MS, POPPING_GROUP, QUEUES, TOPIC};
use crate::damaged_log::{change, change_before_body, wait_places};
use crate::left_behind::expiring_at_once;
use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::http::metric;
use baton_tests::interposed::Disk;
use baton_tests::recovery::Rest;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, logs, queries, wait_until, wire};
use proto::remoting::Frame;
use std::time::Duration;

const SLAVE_NOT_AVAILABLE: i32 = 11;
/// GET_ALL_CONSUMER_OFFSET, which every replica answers from its own table.
const ALL_OFFSETS: i32 = 43;
const QUERY_OFFSET: i32 = 14;
const RESET_OFFSET: i32 = 222;

/// Returns a broker of the set with these keys.
fn broker(cluster: &Cluster, name: &str, keys: &[&str]) -> Node {
    cluster.prepare_broker(name, BROKER_SET, keys)
}

/// Sends a message, and returns the code of the answer.
fn send(master: &str, body: &str) -> Option<i32> {
    wire::call(master, queries::send_request("orders", 0, body.to_owned()), TIMEOUT).ok().map(|it| it.code)
}

#[test]
fn a_slave_has_each_acknowledged_message_and_serves_readers_while_its_master_is_down() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    cluster.brokers.push(broker(&cluster, "master", &["brokerRole=SYNC_MASTER", "brokerId=0", "inSyncReplicas=2"]));
    cluster.brokers.push(broker(&cluster, "slave", &["brokerRole=SLAVE", "brokerId=1"]));
    let [master, slave] = [0, 1].map(|it: usize| cluster.brokers[it].address.clone());
    cluster.brokers[0].start();
    assert_eq!(queries::create_topic(&master, "orders", 1).expect("an answer").code, queries::OK);
    assert_eq!(queries::create_group(&master, "readers").expect("an answer").code, queries::OK);
    assert_eq!(send(&master, "0"), Some(SLAVE_NOT_AVAILABLE), "stored, and nobody else has it");

    cluster.brokers[1].start();
    wait_until("the slave counts", TIMEOUT, || send(&master, "probe") == Some(queries::OK));
    for i in 0..50 {
        assert_eq!(send(&master, &format!("message {i}")), Some(queries::OK));
    }
    let sent = queries::queue_end(&master, "orders", 0).expect("an answer");
    let committed = queries::commit_offset(&master, "readers", "orders", 0, 30).expect("an answer");
    assert_eq!(committed.code, queries::OK);
    wait_until("the slave has topics and offsets", TIMEOUT, || {
        let table = wire::call(&slave, Frame::request(ALL_OFFSETS), TIMEOUT).expect("an answer");
        queries::knows_topic(&slave, "orders") && String::from_utf8_lossy(&table.body).contains("orders@readers")
    });

    assert_eq!(metric(&slave, "baton_slave_copies_nothing"), Some(0.0));
    cluster.brokers[0].kill();
    wait_until("monitoring sees it", TIMEOUT, || metric(&slave, "baton_slave_copies_nothing") == Some(1.0));
    wait_until("the slave serves all messages to a new group", TIMEOUT, || {
        queries::read_queue(&slave, "orders", 0).is_some_and(|it| it.len() as i64 == sent)
    });
    wait_until("it knows where the group was", TIMEOUT, || {
        queries::committed_offset(&slave, "readers", "orders", 0) == Some(30)
    });
    let committed = queries::commit_offset(&slave, "readers", "orders", 0, 40).expect("an answer");
    assert_eq!(committed.code, queries::OK, "{:?}", committed.remark);
    assert_eq!(queries::committed_offset(&slave, "readers", "orders", 0), Some(40));

    cluster.brokers[0].start();
    wait_until("the slave follows again", TIMEOUT, || send(&master, "after the restart") == Some(queries::OK));
    assert!(cluster.brokers[1].stop().success());
    wait_until("the slave is missed", TIMEOUT, || send(&master, "alone") == Some(SLAVE_NOT_AVAILABLE));
}

#[test]
fn a_master_that_waits_for_no_slave_waits_for_a_hanging_disk_only_as_long_as_its_file_says() {
    const FLUSH_DISK_TIMEOUT: i32 = 10;
    let cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    let keys = ["brokerRole=ASYNC_MASTER", "brokerId=0", "flushDiskType=SYNC_FLUSH", "syncFlushTimeout=100"];
    let mut master = broker(&cluster, "master", &keys);
    master.set_keys(&["namesrvAddr="]);
    master.interpose();
    master.start();
    assert_eq!(queries::create_topic(&master.address, "orders", 1).expect("an answer").code, queries::OK);
    wait_until("the disk keeps up", TIMEOUT, || send(&master.address, "flushed") == Some(queries::OK));
    master.interposed().set_disk(Disk::Slow(2 * TIMEOUT));
    assert_eq!(send(&master.address, "not flushed"), Some(FLUSH_DISK_TIMEOUT));
}

/// rocketmq-spring up to 2.2.1 sets `waitStoreMsgOK=false` unless it is told otherwise.
#[test]
fn a_send_that_asks_for_no_wait_is_not_acknowledged_without_the_slave() {
    let mut cluster = pair(&[]);
    cluster.brokers[1].kill();
    let master = &cluster.brokers[0].address;
    wait_until("the slave is missed", TIMEOUT, || send(master, "alone") == Some(SLAVE_NOT_AVAILABLE));
    let request = queries::send_request("orders", 0, "spring").with_ext("i", "WAIT\u{1}false\u{2}");
    let answer = wire::call(master, request, TIMEOUT);
    assert_eq!(answer.expect("an answer").code, SLAVE_NOT_AVAILABLE);
}

/// A slave with a message that its master has lost would copy nothing more, until an operator chooses a log.
#[test]
fn a_message_that_the_masters_disk_lacks_reaches_neither_consumer_nor_slave() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    let keys = ["brokerRole=SYNC_MASTER", "brokerId=0", "inSyncReplicas=2", "slaveTimeout=500", "syncFlushTimeout=500"];
    cluster.brokers.push(broker(&cluster, "master", &keys));
    cluster.brokers.push(broker(&cluster, "slave", &["brokerRole=SLAVE", "brokerId=1"]));
    let Some(()) = cluster.brokers[0].use_volatile_disk() else { return };
    cluster.brokers[0].interpose();
    cluster.launch_all();
    let [master, slave] = [0, 1].map(|it: usize| cluster.brokers[it].address.clone());
    assert_eq!(queries::create_topic(&master, "orders", 1).expect("an answer").code, queries::OK);
    assert_eq!(queries::create_group(&master, queries::TEST_GROUP).expect("an answer").code, queries::OK);
    wait_until("the slave counts", TIMEOUT, || send(&master, "probe") == Some(queries::OK));
    let seen = || (queries::read_queue(&master, "orders", 0).map(|it| it.len()), queries::log_end(&slave));
    let before = seen();

    cluster.brokers[0].interposed().set_disk(Disk::Slow(2 * TIMEOUT));
    assert_ne!(send(&master, "not on disk"), Some(queries::OK));
    assert_eq!(seen(), before);
    cluster.brokers[0].cut_power();
    cluster.brokers[0].interposed().set_disk(Disk::Works);
    cluster.brokers[0].start();
    wait_until("the slave follows again", TIMEOUT, || send(&master, "after the cut") == Some(queries::OK));
}

/// A broker that has answered 20 sends, pops, acknowledgements of the even numbers, a commit and locks.
fn lone_broker_with_consumers() -> Cluster {
    let spec = ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&spec.broker_key("flushConsumerOffsetInterval=600000"));
    cluster.brokers[0].interpose();
    cluster.launch_all();
    let broker = &cluster.brokers[0].address;
    assert_eq!(queries::create_topic(broker, TOPIC, QUEUES).expect("an answer").code, queries::OK);
    for group in [POPPING_GROUP, COMMITTING_GROUP] {
        assert_eq!(queries::create_group(broker, group).expect("an answer").code, queries::OK);
    }
    let (mut client, mut popped) = (Client::of(broker), Vec::new());
    (0..20).try_for_each(|number| client.send(number)).expect("the broker takes sends");
    wait_until("all messages are delivered", TIMEOUT, || {
        popped.extend(client.pop_all());
        popped.len() == 20
    });
    popped.iter().filter(|it| it.number % 2 == 0).try_for_each(|it| client.ack(it)).expect("acknowledged");
    assert_eq!(client.commit(0, 3), Ok(()));
    assert_eq!(client.lock("owner"), Ok(QUEUES as usize));
    cluster
}

fn assert_that_its_next_process_knows_the_answers(broker: &mut Node) {
    broker.start();
    let (mut client, mut again) = (Client::of(&broker.address), Vec::new());
    assert_eq!(client.committed(0), Ok(Some(3)));
    assert_eq!(client.lock("rival"), Ok(0));
    assert_eq!(client.pop_all().len(), 0, "all are acknowledged or invisible");
    broker.interposed().set_clock(2 * INVISIBLE_MS);
    wait_until("the others come again", TIMEOUT, || {
        again.extend(client.pop_all().iter().map(|it| it.number));
        again.len() >= 10
    });
    again.sort_unstable();
    assert_eq!(again, Vec::from_iter((1..20).step_by(2)));
}

#[test]
fn a_killed_lone_broker_forgets_no_answer_to_a_consumer() {
    let mut cluster = lone_broker_with_consumers();
    cluster.brokers[0].kill();
    assert_that_its_next_process_knows_the_answers(&mut cluster.brokers[0]);
}

/// RocketMQ and earlier releases read only the table.
#[test]
fn a_clean_stop_folds_the_journal_into_the_table() {
    let mut cluster = lone_broker_with_consumers();
    let broker = &mut cluster.brokers[0];
    let journal = broker.store().join("config/consumerOffset.json.journal");
    assert_ne!(std::fs::read(&journal).expect("a journal"), b"");
    assert!(broker.stop().success());
    assert_eq!(std::fs::read(&journal).expect("a journal"), b"");
    assert!(!journal.with_extension("journal.old").exists());
    let mark = std::fs::read_to_string(broker.store().join("format")).expect("a mark");
    assert_eq!(mark, format!("{}\n", proto::release::LOWEST_VERSION));
    assert_that_its_next_process_knows_the_answers(broker);
}

#[test]
fn a_changed_byte_outside_the_body_is_found_and_comes_from_the_slave() {
    /// From the last byte of a record's `flag`, which consumers get, to its body.
    const FLAG: usize = 69;
    let (mut cluster, _) = pair_with_stopped_master();
    change_before_body(&cluster.brokers[0], &[5], FLAG);
    cluster.brokers[0].start();
    let master = &cluster.brokers[0];
    wait_until("the master serves", TIMEOUT, || queries::read_queue(&master.address, "orders", 0).is_some());
    wait_places(master, "repaired", 1.0);
}

#[test]
fn slaves_of_one_host_that_connect_at_the_same_moment_get_different_ids() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    let mut master = broker(&cluster, "master", &["brokerRole=SYNC_MASTER", "brokerId=0", "haTrustedAddresses=*"]);
    master.start();
    let _slaves = [0; 5].map(|_| {
        let mut slave = std::net::TcpStream::connect(master.replication_address()).expect("a connection");
        std::io::Write::write_all(&mut slave, &0i64.to_be_bytes()).expect("the first offset is sent");
        slave
    });
    wait_until("five ids are taken", TIMEOUT, || master.output().contains("slave=5"));
}

/// Java's consumers take FLUSH_SLAVE_TIMEOUT for success when they send a failed message to their retry topic.
#[test]
fn a_retry_that_no_slave_confirms_fails() {
    const SYSTEM_ERROR: i32 = 1;
    const FLUSH_SLAVE_TIMEOUT: i32 = 12;
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    let keys = ["brokerRole=SYNC_MASTER", "brokerId=0", "inSyncReplicas=2", "slaveTimeout=200"];
    cluster.brokers.push(broker(&cluster, "master", &keys));
    cluster.brokers.push(broker(&cluster, "slave", &["brokerRole=SLAVE", "brokerId=1"]));
    cluster.brokers.iter_mut().for_each(Node::start);
    let master = cluster.brokers[0].address.clone();
    assert_eq!(queries::create_group(&master, "readers").expect("an answer").code, queries::OK);
    for topic in ["orders", "%RETRY%readers"] {
        assert_eq!(queries::create_topic(&master, topic, 1).expect("an answer").code, queries::OK);
    }
    let retry = || wire::call(&master, queries::send_request("%RETRY%readers", 0, "x".to_owned()), TIMEOUT).ok();
    wait_until("the slave counts", TIMEOUT, || retry().is_some_and(|it| it.code == queries::OK));
    cluster.brokers[1].pause();
    wait_until("the slave confirms nothing", TIMEOUT, || send(&master, "x") == Some(FLUSH_SLAVE_TIMEOUT));
    let answer = retry().expect("an answer");
    assert_eq!((answer.code, answer.remark.as_deref()), (SYSTEM_ERROR, Some("FLUSH_SLAVE_TIMEOUT")));
    cluster.brokers[1].resume();
}

#[test]
fn a_slave_that_was_away_while_a_topic_was_deleted_and_created_again_has_only_its_new_messages() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    cluster.brokers.push(broker(&cluster, "master", &["brokerRole=ASYNC_MASTER", "brokerId=0"]));
    cluster.brokers.push(broker(&cluster, "slave", &["brokerRole=SLAVE", "brokerId=1"]));
    let [master, slave] = [0, 1].map(|it: usize| cluster.brokers[it].address.clone());
    let create_with = |body| {
        assert_eq!(queries::create_topic(&master, "orders", 1).expect("an answer").code, queries::OK);
        assert_eq!(send(&master, body), Some(queries::OK));
    };
    let on_slave = |offset| {
        let mut connection = wire::Connection::open(&slave, TIMEOUT).expect("it runs");
        let (found, _) = queries::pull(&mut connection, "orders", 0, offset).ok()?;
        Some(found.iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()).collect::<String>())
    };
    cluster.brokers[0].start();
    assert_eq!(queries::create_group(&master, queries::TEST_GROUP).expect("an answer").code, queries::OK);
    create_with("old");
    cluster.brokers[1].start();
    wait_until("the slave has the message", TIMEOUT, || on_slave(0).as_deref() == Some("old"));

    assert!(cluster.brokers[1].stop().success());
    assert_eq!(queries::delete_topic(&master, "orders").expect("an answer").code, queries::OK);
    create_with("new");
    cluster.brokers[1].start();
    wait_until("the slave has the new message", TIMEOUT, || on_slave(1).as_deref() == Some("new"));
    wait_until("the old one is gone", TIMEOUT, || on_slave(0).is_none_or(|it| it.is_empty()));

    let undelete =
        proto::remoting::Frame::request(proto::code::request::BATON_UNDELETE_TOPIC).with_ext("topic", "orders");
    assert_eq!(wire::call(&master, undelete, TIMEOUT).expect("an answer").code, queries::OK);
    wait_until("the old one is back", TIMEOUT, || on_slave(0).as_deref() == Some("oldnew"));
}

/// Returns a master and its slave, which has acknowledged a message. Both have these keys.
fn pair(keys: &[String]) -> Cluster {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    cluster.brokers.push(broker(&cluster, "master", &["brokerRole=SYNC_MASTER", "brokerId=0", "inSyncReplicas=2"]));
    cluster.brokers.push(broker(&cluster, "slave", &["brokerRole=SLAVE", "brokerId=1"]));
    let master = cluster.brokers[0].address.clone();
    for it in &mut cluster.brokers {
        it.set_keys(&keys.iter().map(String::as_str).collect::<Vec<_>>());
        it.start();
    }
    assert_eq!(queries::create_topic(&master, "orders", 1).expect("an answer").code, queries::OK);
    assert_eq!(queries::create_group(&master, queries::TEST_GROUP).expect("an answer").code, queries::OK);
    wait_until("the slave counts", TIMEOUT, || send(&master, "probe") == Some(queries::OK));
    cluster
}

/// A stopped master and its running slave. Both have the returned number of messages, which is above 50.
fn pair_with_stopped_master() -> (Cluster, i64) {
    let mut cluster = pair(&[]);
    let master = cluster.brokers[0].address.clone();
    for i in 0..50 {
        assert_eq!(send(&master, &format!("message {i}")), Some(queries::OK));
    }
    let sent = queries::queue_end(&master, "orders", 0).expect("an answer");
    wait_until("the slave has the topic", TIMEOUT, || queries::knows_topic(&cluster.brokers[1].address, "orders"));

    assert!(cluster.brokers[0].stop().success());
    (cluster, sent)
}

#[test]
fn a_message_that_the_masters_disk_has_changed_comes_from_its_slave() {
    /// From a record's magic number to its body.
    const MAGIC: usize = 84;
    let (mut cluster, sent) = pair_with_stopped_master();
    let master = cluster.brokers[0].address.clone();
    change(&cluster.brokers[0], &[20, sent as usize - 3]);
    change_before_body(&cluster.brokers[0], &[sent as usize - 5], MAGIC);
    cluster.brokers[0].start();
    // The slave compares its last bytes first. Two of the messages are among them.
    wait_places(&cluster.brokers[0], "repaired", 2.0);
    wait_until("the master serves all messages", TIMEOUT, || {
        queries::read_queue(&master, "orders", 0).is_some_and(|it| it.len() as i64 == sent)
    });
    wait_places(&cluster.brokers[0], "repaired", 3.0);
}

/// The slave cannot copy past the damage.
#[test]
fn a_master_does_not_wait_for_a_repair_by_an_empty_slave() {
    let (mut cluster, _) = pair_with_stopped_master();
    cluster.brokers[1].kill();
    std::fs::remove_dir_all(cluster.brokers[1].store()).expect("the store");
    change(&cluster.brokers[0], &[20]);
    cluster.brokers.iter_mut().for_each(Node::start);
    wait_places(&cluster.brokers[0], "lost", 1.0);
    wait_until("the slave counts", TIMEOUT, || send(&cluster.brokers[0].address, "probe") == Some(queries::OK));
}

#[test]
fn a_slave_with_another_log_than_its_master_serves_no_consumer() {
    let (mut cluster, _) = pair_with_stopped_master();
    std::fs::remove_dir_all(cluster.brokers[0].store()).expect("the store");
    cluster.brokers[0].start();
    cluster.brokers[1].process().wait_for_output("this slave copies nothing", TIMEOUT);
    assert!(cluster.brokers[1].output().contains("follow `Choose the log that stays`"));
    cluster.brokers[0].kill();
    let slave = &mut cluster.brokers[1];
    for _ in ["before its restart", "after it"] {
        let mut connection = wire::Connection::open(&slave.address, TIMEOUT).expect("it runs");
        let refused = queries::pull(&mut connection, "orders", 0, 0).err();
        assert!(format!("{refused:?}").contains("no copy of its master's"), "{refused:?}");
        wait_until("it refuses a commit", TIMEOUT, || {
            let answer = queries::commit_offset(&slave.address, queries::TEST_GROUP, "orders", 0, 1);
            answer.is_ok_and(|it| it.remark.unwrap_or_default().contains("no copy of its master's"))
        });
        assert!(slave.stop().success());
        slave.start();
    }
    slave.kill();
    std::fs::remove_file(slave.store().join("otherLog")).expect("the note");
    slave.start();
    wait_until("it serves its messages", TIMEOUT, || {
        queries::read_queue(&slave.address, "orders", 0).is_some_and(|it| !it.is_empty())
    });
}

/// Follows "Let one log lead" in docs/RECOVERY.md.
#[test]
fn an_exchange_of_roles_keeps_the_messages_and_the_progress_that_the_master_has_lost() {
    let mut cluster = pair(&[]);
    let [master, slave] = [0, 1].map(|it: usize| cluster.brokers[it].address.clone());
    let fill = |count: i64, read: i64| {
        (0..count).for_each(|_| _ = send(&master, "message"));
        wait_until("the master has the progress", TIMEOUT, || {
            let commit = queries::commit_offset(&master, queries::TEST_GROUP, "orders", 0, read);
            commit.is_ok() && progress(&master) == Some(read)
        });
    };
    fill(50, 3);
    wait_until("the slave has it on disk", TIMEOUT, || {
        let file = std::fs::read_to_string(cluster.brokers[1].store().join("config/consumerOffset.json"));
        file.is_ok_and(|it| it.contains("orders@"))
    });
    cluster.brokers[0].kill();
    std::fs::remove_dir_all(cluster.brokers[0].store()).expect("the store");
    cluster.brokers[0].start();
    cluster.brokers[1].process().wait_for_output("follow `Choose the log that stays`", TIMEOUT);
    assert_eq!(queries::create_topic(&master, "orders", 1).expect("an answer").code, queries::OK);
    assert_eq!(queries::create_group(&master, queries::TEST_GROUP).expect("an answer").code, queries::OK);
    fill(10, 10);

    cluster.brokers.iter_mut().for_each(|it| assert!(it.stop().success()));
    cluster.brokers[0].set_keys(&["brokerRole=SLAVE", "brokerId=1"]);
    cluster.brokers[1].set_keys(&["brokerRole=SYNC_MASTER", "brokerId=0", "inSyncReplicas=2"]);
    cluster.keep_only_log_of(1, Rest::Stays);
    cluster.brokers.iter_mut().rev().for_each(Node::start);
    assert_eq!(progress(&slave), Some(3));
    let mut consumer = wire::Connection::open(&slave, TIMEOUT).expect("connected");
    assert!(queries::pull(&mut consumer, "orders", 0, 50).is_ok_and(|it| !it.0.is_empty()));
    wait_until("messages have two copies again", TIMEOUT, || send(&slave, "probe") == Some(queries::OK));
}

fn progress(broker: &str) -> Option<i64> {
    queries::committed_offset(broker, queries::TEST_GROUP, "orders", 0)
}

#[test]
fn a_slave_below_its_masters_first_byte_says_what_to_do() {
    let mut cluster = pair(&expiring_at_once().broker_keys);
    let end = queries::log_end(&cluster.brokers[1].address).expect("an answer");
    cluster.brokers[1].kill();
    let (master, log) = (cluster.brokers[0].address.clone(), cluster.brokers[0].commit_log());
    wait_until("the master has deleted what follows the slave's log", TIMEOUT, || {
        send(&master, &"x".repeat(20_000));
        logs::files(&log).first().is_some_and(|it| it.0 > end)
    });
    cluster.brokers[1].start();
    cluster.brokers[1].process().wait_for_output("follow `Copy a replica anew`", TIMEOUT);

    cluster.brokers[1].kill();
    std::fs::remove_dir_all(cluster.brokers[1].store()).expect("the store");
    cluster.brokers[1].start();
    wait_until("the slave counts again", TIMEOUT, || send(&master, "probe") == Some(queries::OK));
}

#[test]
fn a_second_master_of_one_name_is_refused() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    for name in ["first", "second"] {
        cluster.brokers.push(broker(&cluster, name, &["brokerRole=ASYNC_MASTER"]));
    }
    cluster.brokers[0].start();
    let first = cluster.brokers[0].address.clone();
    wait_until("clients find the first one", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), BROKER_SET, BROKER_SET).as_ref() == Some(&first)
    });
    cluster.brokers[1].launch();
    let why = format!("`brokerName={BROKER_SET}` with `brokerId=0` is the live broker at {first} already");
    cluster.brokers[1].process().wait_for_output(&why, TIMEOUT);
}

/// The new controllers know no master, so they would make the slave a second one.
#[test]
fn a_slave_gets_controllers_only_after_its_master() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    cluster.brokers.push(broker(&cluster, "master", &["brokerRole=ASYNC_MASTER"]));
    cluster.brokers[0].start();
    let master = cluster.brokers[0].address.clone();
    wait_until("clients find the master", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), BROKER_SET, BROKER_SET).as_ref() == Some(&master)
    });
    cluster.brokers.push(broker(&cluster, "slave", &["enableControllerMode=true", "controllerAddr=127.0.0.1:1"]));
    cluster.brokers[1].launch();
    let why = format!("the master of `brokerName={BROKER_SET}` at {master} has no controllers yet");
    cluster.brokers[1].process().wait_for_output(&why, TIMEOUT);
}

/// Such a broker would copy nothing, and let consumers read old messages.
#[test]
fn a_broker_without_controllers_does_not_join_a_set_that_has_them() {
    let mut cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() });
    let master = cluster.brokers[0].address.clone();
    let why = format!("the master of `brokerName={BROKER_SET}` at {master} has controllers");
    wait_until("clients find the master", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), BROKER_SET, BROKER_SET).as_ref() == Some(&master)
    });
    let roles = [("master", ["brokerRole=ASYNC_MASTER", "brokerId=0"]), ("slave", ["brokerRole=SLAVE", "brokerId=9"])];
    for (name, keys) in roles {
        let mut old = broker(&cluster, name, &keys);
        old.launch();
        old.process().wait_for_output(&why, TIMEOUT);
        cluster.brokers.push(old);
    }
}

/// Starts a master with 10 messages, of which a group has read 8, and a slave that knows this.
fn pair_with_a_reader() -> Cluster {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    cluster.brokers.push(broker(&cluster, "master", &["brokerRole=ASYNC_MASTER", "brokerId=0"]));
    cluster.brokers.push(broker(&cluster, "slave", &["brokerRole=SLAVE", "brokerId=1", "slaveReadEnable=true"]));
    let [master, slave] = [0, 1].map(|it: usize| cluster.brokers[it].address.clone());
    cluster.brokers[0].start();
    assert_eq!(queries::create_topic(&master, "orders", 1).expect("an answer").code, queries::OK);
    assert_eq!(queries::create_group(&master, "readers").expect("an answer").code, queries::OK);
    (0..10).for_each(|_| assert_eq!(send(&master, "order"), Some(queries::OK)));
    assert_eq!(queries::commit_offset(&master, "readers", "orders", 0, 8).expect("an answer").code, queries::OK);
    cluster.brokers[1].start();
    wait_until("the slave has the offset", TIMEOUT, || {
        let table = wire::call(&slave, Frame::request(ALL_OFFSETS), TIMEOUT).expect("an answer");
        String::from_utf8_lossy(&table.body).contains("orders@readers")
    });
    cluster
}

#[test]
fn a_reset_reaches_a_consumer_that_reads_from_the_slave() {
    let cluster = pair_with_a_reader();
    let fields = [("topic", "orders"), ("group", "readers"), ("timestamp", "0"), ("isForce", "true")];
    let reset = fields.into_iter().fold(Frame::request(RESET_OFFSET), |it, (key, value)| it.with_ext(key, value));
    assert_eq!(wire::call(&cluster.brokers[0].address, reset, TIMEOUT).expect("an answer").code, queries::OK);
    wait_until("the slave moves the consumer", TIMEOUT, || {
        let pull = queries::pull_request("readers", "orders", 0, 8, Duration::ZERO);
        let answer = wire::call(&cluster.brokers[1].address, pull, TIMEOUT).expect("an answer");
        answer.remark.as_deref() == Some("OFFSET_RESET")
    });
}

/// The client would take the group for a new one, and begin at the queue's end.
#[test]
fn a_slave_that_has_lost_its_offsets_tells_no_group_where_to_begin() {
    let mut cluster = pair_with_a_reader();
    assert!(cluster.brokers[1].stop().success());
    cluster.brokers[0].kill();
    for file in ["consumerOffset.json", "consumerOffset.json.bak"] {
        std::fs::write(cluster.brokers[1].store().join("config").join(file), "{ damaged").expect("room for a file");
    }
    cluster.brokers[1].start();
    let fields = [("topic", "orders"), ("consumerGroup", "readers"), ("queueId", "0")];
    for code in [QUERY_OFFSET, ALL_OFFSETS] {
        wait_until("the slave says why it does not answer", TIMEOUT, || {
            let question = fields.into_iter().fold(Frame::request(code), |it, (key, value)| it.with_ext(key, value));
            let answer = wire::call(&cluster.brokers[1].address, question, TIMEOUT);
            answer.is_ok_and(|it| it.remark.unwrap_or_default().contains("has lost its topics, groups or offsets"))
        });
    }
}

#[test]
fn monitoring_sees_a_refused_slave_during_its_attempts_too() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    cluster.brokers.push(broker(&cluster, "master", &["brokerRole=SYNC_MASTER", "brokerId=0"]));
    // It connects from another address than the nameservers know.
    cluster.brokers.push(broker(&cluster, "slave", &["brokerRole=SLAVE", "brokerId=1", "brokerIP1=192.0.2.1"]));
    cluster.brokers[0].start();
    cluster.brokers[1].start();
    let slave = &cluster.brokers[1].address;
    wait_until("the slave is refused", TIMEOUT, || {
        let status = cluster.mqadmin_by_nameserver(&["haStatus", "-b", slave]);
        String::from_utf8_lossy(&status.stdout).contains("see the master's log")
    });
    let began = std::time::Instant::now();
    wait_until("it has had time for more attempts", TIMEOUT, || {
        assert_eq!(metric(slave, "baton_slave_copies_nothing"), Some(1.0));
        began.elapsed() > Duration::from_secs(3)
    });
}

#[test]
fn clients_in_zone_mode_find_only_the_brokers_of_their_zone() {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 0, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    let mut master = broker(&cluster, "master", &["brokerRole=ASYNC_MASTER", "brokerId=0", "brokerZone=north"]);
    master.start();
    assert_eq!(queries::create_topic(&master.address, "orders", 1).expect("an answer").code, queries::OK);
    let finds = |zone: &str| {
        let route = Frame::request(proto::code::request::GET_ROUTEINFO_BY_TOPIC).with_ext("topic", "orders");
        let route = route.with_ext("__ZONE_MODE", true).with_ext("__ZONE_NAME", zone);
        let answer = wire::call(&cluster.nameservers[0].address, route, TIMEOUT).expect("an answer");
        String::from_utf8_lossy(&answer.body).contains(&master.address)
    };
    wait_until("a client of its zone finds the master", TIMEOUT, || finds("north"));
    assert!(!finds("south"));
}
