//! Replicas whose files expire at different times.

use baton_tests::cluster::BROKER_SET;
use baton_tests::java::text;
use baton_tests::wire::{Connection, call};
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT};
use baton_tests::{holds_within, logs, queries, wait_for, wait_until};

/// Brokers with log files of 64 KiB, which expire as soon as they are full.
pub fn expiring_at_once() -> ClusterSpec {
    let hours = (0..24).map(|it| format!("{it:02}")).collect::<Vec<_>>().join(";");
    ["mappedFileSizeCommitLog=65536", "fileReservedTime=0", "cleanResourceInterval=50", &format!("deleteWhen={hours}")]
        .into_iter()
        .fold(ClusterSpec::one_controller(), ClusterSpec::broker_key)
}

/// Sends a message until it is acknowledged, and returns its queue offset.
fn send(address: &str, topic: &str, body: Vec<u8>) -> i64 {
    wait_for("a message is acknowledged", TIMEOUT, || {
        let answer = call(address, queries::send_request(topic, 0, body.clone()), 5 * SECOND).ok()?;
        answer.ext.get("queueOffset").filter(|_| answer.code == queries::OK)?.parse().ok()
    })
}

#[track_caller]
fn change(cluster: &Cluster, broker: &str, key: &str, value: &str) {
    let changed = cluster.mqadmin_by_nameserver(&["updateBrokerConfig", "-b", broker, "-k", key, "-v", value]);
    assert!(changed.status.success(), "{changed:?}");
}

/// Its master has deleted the bytes that follow its log (S9).
#[test]
fn a_replica_that_was_away_for_too_long_begins_anew_and_keeps_its_old_log() {
    let mut cluster = Cluster::start(expiring_at_once().broker_key("maxHaTransferByteInSecond=1000"));
    ["orders", "idle", "long"].iter().for_each(|it| cluster.create_topic(it, 1));
    let master = cluster.wait_master();
    let (address, away) = (cluster.brokers[master].address.clone(), (master + 1) % 3);
    send(&address, "idle", b"before".to_vec());
    let end = cluster.wait_equal_logs()[away].max_offset;

    cluster.brokers[away].kill();
    let commit_log = cluster.brokers[master].commit_log();
    wait_until("the master has deleted what follows the absent replica's log", TIMEOUT, || {
        send(&address, "orders", vec![b'x'; 20_000]);
        logs::files(&commit_log).first().is_some_and(|it| it.0 > end)
    });
    let last = send(&address, "orders", b"last".to_vec());

    // A long log and a low rate keep the replica outside the set.
    change(&cluster, &address, "fileReservedTime", "72");
    (0..500).for_each(|_| _ = send(&address, "long", vec![b'x'; 50_000]));
    change(&cluster, &address, "haFlowControlEnable", "true");
    cluster.brokers[away].start();
    cluster.brokers[away].process().wait_for_output("this replica begins anew", TIMEOUT);
    let old_log = cluster.brokers[away].store().join(format!("truncated/1-0-{end}"));
    wait_until("the old log is set aside", TIMEOUT, || old_log.exists());
    assert!(!holds_within(2 * SECOND, || !old_log.exists()), "it looks for expired files every 50 ms");
    assert!(logs::read(&old_log, 0, end).windows(6).any(|it| it == b"before"), "the old log is kept");

    change(&cluster, &cluster.brokers[away].address, "fileReservedTime", "72");
    change(&cluster, &address, "haFlowControlEnable", "false");
    cluster.wait_whole();
    cluster.switch_to(away);
    let returned = &cluster.brokers[away];
    assert!(send(&returned.address, "idle", b"after".to_vec()) > 0, "the idle queue goes on with its numbers");
    let mut connection = Connection::open(&returned.address, 5 * SECOND).expect("it listens");
    let found = wait_for("its messages", TIMEOUT, || queries::pull(&mut connection, "orders", 0, last).ok());
    assert_eq!(found.0.first().map(|it| &it.body[..]), Some(&b"last"[..]));
    let send_again = |expired: &str| {
        let line = format!("truncatedMessages -b {} -p 1-0-{end} -s true -e {expired}", returned.address);
        text(&cluster.mqadmin_by_nameserver(&line.split(' ').collect::<Vec<_>>()))
    };
    wait_until("mqadmin holds the old message back", TIMEOUT, || send_again("false").contains("older than the log"));
    assert!(send_again("true").contains(" sent "));
    change(&cluster, &returned.address, "fileReservedTime", "0");
    wait_until("the old log expires", TIMEOUT, || !old_log.exists());
}

/// The master of a relaxed set confirms messages that a member lacks.
#[test]
fn a_master_keeps_what_a_member_of_its_set_lacks() {
    let keys = [
        "allAckInSyncStateSet=false",
        "inSyncReplicas=1",
        "haMaxTimeSlaveNotCatchup=600000",
        "haHousekeepingInterval=600000",
    ];
    let spec = ClusterSpec { controllers: 1, brokers: 2, ..expiring_at_once() };
    let mut cluster = Cluster::prepare(&keys.into_iter().fold(spec, ClusterSpec::broker_key));
    cluster.start_in_order();
    cluster.create_topic("orders", 1);
    cluster.wait_whole();
    cluster.brokers[1].pause();
    (0..10).for_each(|_| _ = send(&cluster.brokers[0].address, "orders", vec![b'x'; 20_000]));
    let log = cluster.brokers[0].commit_log();
    let has_deleted = || logs::files(&log).first().is_some_and(|it| it.0 > 0);
    assert!(!holds_within(SECOND, has_deleted), "it looks for expired files every 50 ms");
    cluster.brokers[1].resume();
    wait_until("the master deletes its first file", TIMEOUT, has_deleted);
}

/// Otherwise consumers would skip their backlog once this slave is the master.
#[test]
fn a_slave_with_a_shorter_retention_keeps_what_its_master_has() {
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 2, ..expiring_at_once() });
    cluster.brokers[0].extend_program("fileReservedTime=72");
    cluster.start_in_order();
    cluster.create_topic("orders", 1);
    for _ in 0..10 {
        send(&cluster.brokers[0].address, "orders", vec![b'x'; 20_000]);
    }
    let first_file = |broker: usize| logs::files(&cluster.brokers[broker].commit_log()).first().map(|it| it.0);
    assert!(!holds_within(2 * SECOND, || first_file(1) != Some(0)), "it looks for expired files every 50 ms");

    change(&cluster, &cluster.brokers[0].address, "fileReservedTime", "0");
    wait_until("both delete their first file", TIMEOUT, || first_file(0).min(first_file(1)) > Some(0));
}

/// A learner does not wait until its master deletes a file. Neither does a slave with an almost full disk.
#[test]
fn a_slave_keeps_an_expired_file_while_a_transaction_in_it_is_open() {
    let mut cluster = Cluster::start(ClusterSpec { brokers: 1, ..expiring_at_once() });
    cluster.create_topic("orders", 1);
    let master = cluster.brokers[0].address.clone();
    let half = queries::send_request("orders", 0, "open").with_ext("i", "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}shop\u{2}");
    assert_eq!(call(&master, half, TIMEOUT).expect("an answer").code, queries::OK);
    (0..10).for_each(|_| _ = send(&master, "orders", vec![b'x'; 20_000]));
    let controllers = format!("controllerAddr={}", cluster.controller_list());
    let keys = ["enableControllerMode=true", &controllers, "asyncLearner=true"];
    cluster.brokers.push(cluster.prepare_broker("learner", BROKER_SET, &keys));
    let learner = &mut cluster.brokers[1];
    learner.set_keys(&expiring_at_once().broker_keys.iter().map(String::as_str).collect::<Vec<_>>());
    learner.start();
    wait_until("it has the log", TIMEOUT, || queries::log_end(&learner.address) > Some(200_000));
    let first_file = || logs::files(&learner.commit_log()).first().map(|it| it.0);
    assert!(!holds_within(2 * SECOND, || first_file() != Some(0)), "it looks for expired files every 50 ms");
}

#[test]
fn a_slave_says_that_it_lacks_a_message_that_still_waits() {
    let spec = ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() };
    let mut cluster = Cluster::start(spec.broker_key("mappedFileSizeCommitLog=65536"));
    cluster.create_topic("orders", 1);
    let master = cluster.wait_whole().master_address;
    let delayed = queries::send_request("orders", 0, "waits").with_ext("i", "DELAY\u{1}18\u{2}");
    wait_until("it is stored", TIMEOUT, || {
        call(&master, delayed.clone(), TIMEOUT).is_ok_and(|it| it.code == queries::OK)
    });
    (0..10).for_each(|_| _ = send(&master, "orders", vec![b'x'; 20_000]));
    cluster.wait_whole();
    let slave = 1 - cluster.wait_master();
    let slave = &mut cluster.brokers[slave];
    assert!(slave.stop().success());
    std::fs::remove_file(slave.commit_log().join("0".repeat(20))).expect("the first file");
    slave.set_keys(&["syncFromLastFile=true"]);
    slave.start();
    slave.process().wait_for_output("lacks the log files of delayed messages", TIMEOUT);
}
