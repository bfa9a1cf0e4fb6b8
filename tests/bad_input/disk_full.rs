//! A disk that becomes full during appends. Sends fail with RocketMQ's code, reads still work, and appends work again
//! when there is room.

use baton_tests::cluster::{broker_config, free_port};
use baton_tests::process::{Process, binary};
use baton_tests::small_disk::on_small_disk;
use baton_tests::wire::Connection;
use baton_tests::{SECOND, TIMEOUT, holds_within, queries, wait_for, wait_until};
use std::path::{Path, PathBuf};
use std::process::Command;

const DISK: &str = "40m";
const BODY: usize = 64 * 1024;

#[test]
fn a_full_disk_fails_sends_keeps_reads_and_heals() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let Some((mut broker, address)) = start_on_small_disk(folder.path(), &[]) else { return };
    // The broker's store in that namespace, as other processes reach it.
    let inside = PathBuf::from(format!("/proc/{}/root{}/broker/store", broker.id(), folder.path().display()));
    let mut connection = Connection::open(&address, SECOND).expect("connects");
    let mut stored = 0;
    for _ in 0..16 {
        assert_eq!(send(&mut connection).0, queries::OK);
        stored += 1;
    }
    // Foreign data fills the disk.
    std::fs::write(inside.join("ballast"), vec![0; 18 * 1024 * 1024]).expect("ballast fits");
    let refused = wait_for("the disk is full", TIMEOUT, || {
        let (code, remark) = send(&mut connection);
        if code == queries::OK {
            stored += 1;
            assert!(stored < 2000, "a disk of {DISK} cannot hold {stored} messages");
            return None;
        }
        Some((code, remark))
    });
    assert!([1, 14].contains(&refused.0), "RocketMQ's codes for this are 14 and 1: {refused:?}");
    assert!(refused.1.contains("disk") || refused.1.contains("space"), "the remark must say why: {refused:?}");
    assert!(broker.has_ended().is_none(), "the broker must live on:\n{}", broker.output());
    assert_readable(&address, stored);

    std::fs::remove_file(inside.join("ballast")).expect("room again");
    wait_for("appending resumes", TIMEOUT, || (send(&mut connection).0 == queries::OK).then_some(()));
    stored += 1;
    assert_readable(&address, stored);
    assert_eq!(broker.terminate(TIMEOUT).code(), Some(0));
}

#[test]
fn a_broker_that_may_clean_forcibly_takes_more_than_its_disk_holds() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let keys = ["cleanFileForciblyEnable=true", "diskSpaceCleanForciblyRatio=50", "cleanResourceInterval=20"];
    let Some((broker, address)) = start_on_small_disk(folder.path(), &keys) else { return };
    let mut connection = Connection::open(&address, SECOND).expect("connects");
    for _ in 0..1000 {
        wait_for("there is room", TIMEOUT, || (send(&mut connection).0 == queries::OK).then_some(()));
    }
    assert!(broker.output().contains("deleted the oldest messages"), "{}", broker.output());
}

#[test]
fn no_message_is_deleted_forcibly_for_the_room_that_old_logs_take() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let keys = ["cleanFileForciblyEnable=true", "diskSpaceCleanForciblyRatio=60", "cleanResourceInterval=20"];
    let Some((mut broker, address)) = start_on_small_disk(folder.path(), &keys) else { return };
    let inside = PathBuf::from(format!("/proc/{}/root{}/broker/store", broker.id(), folder.path().display()));
    let mut connection = Connection::open(&address, SECOND).expect("connects");
    (0..80).for_each(|_| assert_eq!(send(&mut connection).0, queries::OK));
    assert_readable(&address, 80);

    const OLD_LOG: usize = 20 << 20;
    let (of_dledger, set_aside) =
        (inside.join("carried-over-dledger-n0"), inside.join(format!("truncated/1-0-{OLD_LOG}")));
    for it in [&of_dledger, &inside.join("truncated")] {
        std::fs::create_dir_all(it).expect("the store is ours");
    }
    std::fs::write(of_dledger.join(format!("{:020}", 0)), vec![1; OLD_LOG]).expect("it fits");
    broker.wait_for_output("still has the files of DLedger", TIMEOUT);
    let has_deleted = || !inside.join(format!("commitlog/{:020}", 0)).exists();
    assert!(!holds_within(SECOND, has_deleted));

    std::fs::remove_dir_all(&of_dledger).expect("the store is ours");
    assert!(!holds_within(SECOND, has_deleted));

    // A log is set aside in one step, so the broker must not see this one grow.
    broker.pause();
    std::fs::create_dir(&set_aside).expect("the store is ours");
    std::fs::write(set_aside.join(format!("{:020}", 0)), vec![1; OLD_LOG]).expect("it fits");
    broker.resume();
    wait_until("the old log makes room", TIMEOUT, || !set_aside.exists());
    assert!(!holds_within(SECOND, has_deleted));
}

/// Two files take two thirds of the disk, which is below `diskSpaceCleanForciblyRatio`.
#[test]
fn a_disk_without_room_for_another_log_file_counts_as_full() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let keys = ["cleanFileForciblyEnable=true", "mappedFileSizeCommitLog=14100000", "cleanResourceInterval=3000"];
    let Some((mut broker, address)) = start_on_small_disk(folder.path(), &keys) else { return };
    let mut connection = Connection::open(&address, SECOND).expect("connects");
    // Each refused send fills a tmpfs for a moment. A broker that looked just then would find it full anyway.
    (0..500).take_while(|_| send(&mut connection).0 == queries::OK).for_each(drop);
    broker.wait_for_output("deleted the oldest messages", TIMEOUT);
    wait_for("there is room", TIMEOUT, || (send(&mut connection).0 == queries::OK).then_some(()));
}

#[test]
fn a_disk_at_the_warning_level_refuses_sends_until_there_is_room() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let keys = ["diskSpaceWarningLevelRatio=60", "cleanResourceInterval=20"];
    let Some((mut broker, address)) = start_on_small_disk(folder.path(), &keys) else { return };
    let ballast = format!("/proc/{}/root{}/broker/store/ballast", broker.id(), folder.path().display());
    let mut connection = Connection::open(&address, SECOND).expect("connects");
    assert_eq!(send(&mut connection).0, queries::OK);
    std::fs::write(&ballast, vec![0; 24 * 1024 * 1024]).expect("ballast fits");
    broker.wait_for_output("sends are refused", TIMEOUT);
    let (code, remark) = send(&mut connection);
    assert!(code == 14 && remark.contains("diskSpaceWarningLevelRatio"), "{code}: {remark}");
    assert_readable(&address, 1);
    std::fs::remove_file(ballast).expect("room again");
    wait_for("sends resume", TIMEOUT, || (send(&mut connection).0 == queries::OK).then_some(()));
    assert_readable(&address, 2);
}

/// Starts a broker with the topic `orders`, and returns it with its address. `None` where no small disk can be made.
fn start_on_small_disk(folder: &Path, more: &[&str]) -> Option<(Process, String)> {
    let port = free_port();
    let address = format!("127.0.0.1:{port}");
    let keys = ["brokerRole=ASYNC_MASTER", "mappedFileSizeCommitLog=4194304", "mappedFileSizeConsumeQueue=60000"];
    let keys: Vec<_> = keys.iter().chain(more).map(|it| it.to_string()).collect();
    let config = broker_config(folder, "broker", "broker-a", port, &[], &keys);
    let store = folder.join("broker/store");
    let on_disk = on_small_disk(DISK, &store)?;
    let file = folder.join("broker.conf");
    std::fs::write(&file, config).expect("configuration");
    let broker = start(on_disk(&binary("mqbroker")), folder, &file);
    let topic = wait_for("the broker creates a topic", TIMEOUT, || queries::create_topic(&address, "orders", 1).ok());
    assert_eq!(topic.code, queries::OK, "{:?}", topic.remark);
    Some((broker, address))
}

fn start(mut command: Command, folder: &Path, config: &Path) -> Process {
    command
        .arg("-c")
        .arg(config)
        .current_dir(folder)
        .env_remove("NAMESRV_ADDR")
        .env_remove("ROCKETMQ_HOME")
        .env("HOME", folder);
    let mut broker = Process::start("broker", command, &folder.join("output.log"));
    broker.wait_for_output("The broker[", TIMEOUT);
    broker
}

/// Sends a message, and returns the code and the remark of the answer.
fn send(connection: &mut Connection) -> (i32, String) {
    let request = queries::send_request("orders", 0, vec![b'm'; BODY]);
    let answer = connection.call(request, 10 * SECOND).expect("the broker answers");
    (answer.code, answer.remark.unwrap_or_default())
}

/// Reads until `count` messages have come. The last ones may have to be dispatched first. There must be no more.
fn assert_readable(address: &str, count: i64) {
    let mut connection = Connection::open(address, SECOND).expect("connects");
    let mut offset = 0;
    wait_for("all stored messages are readable", TIMEOUT, || {
        let (records, next) = queries::pull(&mut connection, "orders", 0, offset).expect("reads go on");
        assert_eq!(next - offset, records.len() as i64, "queue offsets without gaps");
        offset = next;
        (offset >= count).then_some(())
    });
    let (more, _) = queries::pull(&mut connection, "orders", 0, offset).expect("reads go on");
    assert_eq!((offset, more.len()), (count, 0), "every acknowledged message and no other");
}
