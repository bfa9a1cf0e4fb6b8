//! A group reads what has left the log for packs, while masters die, disks are replaced and the bucket is away
//! (docs/RETENTION.md).

use super::archive::site::{history_folder, in_folder, now_ms, restored, spec, wait_archived};
use super::left_behind::expiring_at_once;
use baton_tests::cluster::CLUSTER_NAME;
use baton_tests::process::binary;
use baton_tests::s3::S3Server;
use baton_tests::wire::Connection;
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT, holds_within, logs, queries, wait_for, wait_until};
use proto::body::MessageTrace;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

/// They fill some ten files of the log.
const COUNT: i64 = 200;

fn with_archive(archive: ClusterSpec) -> ClusterSpec {
    let keys = expiring_at_once().broker_keys.into_iter().filter(|it| !it.starts_with("mappedFileSizeCommitLog"));
    // Replicas keep their copies of unread packs only while the disk has room.
    keys.fold(archive.broker_key("diskMaxUsedSpaceRatio=95"), |spec, key| spec.broker_key(&key))
}

fn master(cluster: &Cluster) -> &str {
    &cluster.brokers[cluster.wait_master()].address
}

fn send(cluster: &Cluster, topic: &str, numbers: Range<i64>) {
    let mut connection = Connection::open(master(cluster), TIMEOUT).expect("the master listens");
    numbers.for_each(|number| send_one(&mut connection, topic, number));
}

fn send_one(connection: &mut Connection, topic: &str, number: i64) {
    let request = queries::send_request(topic, 0, format!("{number:<12000}"));
    assert_eq!(connection.call(request, TIMEOUT).expect("an answer").code, queries::OK);
}

/// A cluster with the topics `orders` and `clicks`. The group `billing` stands at the beginning of the first.
fn with_unread_topic(spec: ClusterSpec) -> Cluster {
    let cluster = Cluster::start(spec);
    ["orders", "clicks"].iter().for_each(|it| cluster.create_topic(it, 1));
    cluster.create_group("billing");
    assert_eq!(
        queries::commit_offset(master(&cluster), "billing", "orders", 0, 0).expect("an answer").code,
        queries::OK
    );
    cluster
}

/// A cluster in which only packs have the messages of `orders`, which the group `billing` has not read.
fn with_backlog(spec: ClusterSpec) -> Cluster {
    let cluster = with_unread_topic(spec);
    send(&cluster, "orders", 0..COUNT);
    push_out_of_the_log(&cluster);
    cluster
}

/// A cluster in which only the archive has the messages of `orders`, which no group is known to read.
fn with_reserved_topic(spec: ClusterSpec) -> Cluster {
    let cluster = Cluster::start(spec);
    ["orders", "clicks"].iter().for_each(|it| cluster.create_topic(it, 1));
    cluster.create_group("billing");
    cluster.mqadmin_line(&format!("updateTopic -c {CLUSTER_NAME} -t orders -r 1 -w 1 -a +reserve.time=8760")).unwrap();
    send(&cluster, "orders", 0..COUNT);
    push_out_of_the_log(&cluster);
    wait_until("no replica has a pack", TIMEOUT, || cluster.brokers.iter().all(|it| blocks(&it.store()).is_empty()));
    cluster
}

/// The files with messages in the folder `packs` of a store or a history, in order.
fn blocks(root: &Path) -> Vec<PathBuf> {
    let entries = |folder: &Path| std::fs::read_dir(folder).into_iter().flatten().flatten();
    let parts = entries(&root.join("packs")).flat_map(|pack| entries(&pack.path()));
    let is_block = |name: &str| name.strip_prefix("0-").is_some_and(|offset| offset.parse::<i64>().is_ok());
    let mut blocks: Vec<_> =
        parts.filter(|it| is_block(&it.file_name().to_string_lossy())).map(|it| it.path()).collect();
    blocks.sort();
    blocks
}

fn flip_a_bit(file: &Path) {
    let mut bytes = std::fs::read(file).expect("a part of a pack");
    bytes[20] ^= 1;
    std::fs::write(file, bytes).expect("the file is ours");
}

/// Sends to `clicks`, and waits until all earlier messages have left each replica's log.
fn push_out_of_the_log(cluster: &Cluster) {
    let end = cluster.wait_equal_logs()[0].max_offset;
    send(cluster, "clicks", 0..50);
    wait_until("no replica's log has them", TIMEOUT, || {
        cluster.brokers.iter().all(|it| logs::files(&it.commit_log()).first().is_some_and(|first| first.0 >= end))
    });
}

/// One pull, which must not move the group. Returns the next offset.
#[track_caller]
fn pull(broker: &str, topic: &str, offset: i64) -> Option<i64> {
    let request = queries::pull_request("billing", topic, 0, offset, SECOND);
    let (records, next) = queries::pulled(&baton_tests::wire::call(broker, request, 5 * SECOND).ok()?).ok()?;
    let numbers = records.iter().map(|it| String::from_utf8_lossy(&it.body).trim().parse::<i64>().expect("a number"));
    assert_eq!(Vec::from_iter(numbers), Vec::from_iter(offset..next), "from {offset} at {broker}");
    (next > offset).then_some(next)
}

#[track_caller]
fn read(cluster: &Cluster, topic: &str, offsets: Range<i64>) -> i64 {
    let mut next = offsets.start;
    while next < offsets.end {
        next = wait_for("the next messages", TIMEOUT, || pull(master(cluster), topic, next));
    }
    next
}

fn kill_master(cluster: &mut Cluster) {
    let (before, master) = (cluster.wait_whole(), cluster.wait_master());
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    cluster.brokers[master].start();
}

fn replace_each_disk(cluster: &mut Cluster) {
    for replica in 0..cluster.brokers.len() {
        cluster.brokers[replica].kill();
        cluster.wait_whole();
        cluster.brokers[replica].wipe();
        cluster.brokers[replica].start();
        cluster.wait_whole();
    }
}

#[test]
fn without_an_archive_they_survive_the_replacement_of_each_disk() {
    let mut cluster = with_backlog(expiring_at_once());
    replace_each_disk(&mut cluster);
    let next = read(&cluster, "orders", 0..COUNT / 2);
    kill_master(&mut cluster);
    read(&cluster, "orders", next..COUNT);
    cluster.wait_whole();
    queries::commit_offset(master(&cluster), "billing", "orders", 0, COUNT).expect("an answer");
    wait_until("each replica has deleted its packs", TIMEOUT, || {
        cluster.brokers.iter().all(|it| std::fs::read_dir(it.store().join("packs")).expect("a folder").count() == 0)
    });
}

#[test]
fn a_consumer_waits_while_the_bucket_hangs_and_masters_die() {
    let Some(mut server) = S3Server::start() else { return };
    let mut cluster = with_reserved_topic(with_archive(spec(server.broker_keys())));
    let next = read(&cluster, "orders", 0..COUNT / 4);
    server.process.pause();
    kill_master(&mut cluster);
    assert!(!holds_within(3 * SECOND, || pull(master(&cluster), "orders", next).is_some()));
    send(&cluster, "orders", COUNT..COUNT + 50);
    server.process.resume();
    let next = read(&cluster, "orders", next..COUNT / 2);
    kill_master(&mut cluster);
    read(&cluster, "orders", next..COUNT + 50);
}

#[test]
fn a_trace_searches_the_packs_of_all_sets_or_says_that_it_has_not() {
    let cluster = with_unread_topic(expiring_at_once());
    let mut other = cluster.prepare_replica("other", "broker-b", &[]);
    other.start();
    wait_until("the second set has the topic", TIMEOUT, || {
        queries::create_topic(&other.address, "orders", 1).is_ok_and(|it| it.code == queries::OK)
            && queries::route(cluster.nameserver(), "orders", "broker-b").is_some()
    });
    let order = |broker: &str, id: &str| {
        let properties = format!("UNIQ_KEY\u{1}{id}\u{2}KEYS\u{1}order-17\u{2}");
        let request = queries::send_request("orders", 0, "one tea").with_ext("i", properties);
        assert_eq!(baton_tests::wire::call(broker, request, TIMEOUT).expect("an answer").code, queries::OK);
    };
    // The ids that it prints, and whether it warns of older messages.
    let trace = |name: &str| {
        let arguments = ["trace", "--json", "-n", cluster.nameserver(), "-t", "orders", name];
        let ended = Command::new(binary("baton")).args(arguments).output().expect("baton runs");
        assert!(ended.status.success(), "{ended:?}");
        let traces = serde_json::Deserializer::from_slice(&ended.stdout).into_iter::<MessageTrace>();
        let ids = Vec::from_iter(traces.map(|it| it.expect("a trace").id));
        (ids.join(" "), String::from_utf8_lossy(&ended.stderr).contains("older messages may have this key too"))
    };
    order(master(&cluster), "packed");
    push_out_of_the_log(&cluster);
    assert_eq!(trace("order-17"), ("packed".to_owned(), false));

    order(&other.address, "logged");
    assert_eq!(trace("order-17"), ("logged".to_owned(), true));
    for id in ["packed", "logged"] {
        assert_eq!(trace(id), (id.to_owned(), false));
    }
}

/// So many of these messages have 20 GB.
const LARGE: (i64, usize) = (20_000, 1_000_000);

/// Sends 20 GB through a log of a few files. `billing` has not read the messages of `orders` between them.
fn with_20_gb_sent(spec: ClusterSpec) -> Cluster {
    let spec = spec.broker_key("mappedFileSizeCommitLog=67108864").broker_key("cleanResourceInterval=200");
    let cluster = with_unread_topic(spec);
    let mut connection = Connection::open(master(&cluster), TIMEOUT).expect("the master listens");
    let files = || cluster.brokers.iter().map(|it| std::fs::read_dir(it.commit_log()).map_or(0, Iterator::count)).max();
    let body = bytes::Bytes::from(vec![b'.'; LARGE.1]);
    for number in 0..LARGE.0 {
        let answer = connection.call(queries::send_request("clicks", 0, body.clone()), TIMEOUT).expect("an answer");
        assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
        send_one(&mut connection, "orders", number);
        wait_until("the logs have few files", TIMEOUT, || files() <= Some(8));
    }
    cluster
}

#[test]
#[ignore = "needs optimized programs: make large"]
fn after_20_gb_a_group_reads_all_although_masters_die_and_the_bucket_is_away_for_a_minute() {
    let Some(mut server) = S3Server::start() else { return };
    // The replicas keep no copies, as on disks that are nearly full.
    let mut cluster = with_20_gb_sent(with_archive(spec(server.broker_keys())).broker_key("diskMaxUsedSpaceRatio=10"));
    let next = read(&cluster, "orders", 0..LARGE.0 / 4);
    server.process.pause();
    kill_master(&mut cluster);
    assert!(!holds_within(60 * SECOND, || pull(master(&cluster), "orders", next).is_some()));
    server.process.resume();
    let next = read(&cluster, "orders", next..LARGE.0 / 2);
    kill_master(&mut cluster);
    read(&cluster, "orders", next..LARGE.0);
}

#[test]
#[ignore = "needs optimized programs: make large"]
fn after_20_gb_a_group_reads_all_although_each_disk_was_replaced() {
    let mut cluster = with_20_gb_sent(expiring_at_once());
    replace_each_disk(&mut cluster);
    let next = read(&cluster, "orders", 0..LARGE.0 / 2);
    kill_master(&mut cluster);
    read(&cluster, "orders", next..LARGE.0);
}

#[test]
fn a_restored_set_takes_the_packs_into_its_own_history() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let spec = with_archive(in_folder(folder.path()));
    let original = with_backlog(spec.clone());
    wait_archived(&original);
    drop(original);
    let first = history_folder(folder.path());
    let packs = |history: &std::path::Path| {
        let folders = std::fs::read_dir(history.join("packs")).into_iter().flatten().flatten();
        folders.filter(|it| it.path().join("index").exists()).count()
    };
    let mut cluster = restored(&spec, &[]);
    wait_until("the new history has all packs", TIMEOUT, || {
        let histories = std::fs::read_dir(first.parent().expect("the set's folder")).expect("a folder").flatten();
        histories.map(|it| it.path()).any(|it| it != first && packs(&it) == packs(&first))
    });
    wait_archived(&cluster);
    std::fs::remove_dir_all(&first).expect("the folder is ours");
    kill_master(&mut cluster);
    read(&cluster, "orders", 0..COUNT);
}

#[test]
fn a_deleted_topic_is_restored_up_to_a_time_from_packs_and_log() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let cluster = with_backlog(with_archive(in_folder(folder.path())));
    send(&cluster, "orders", COUNT..COUNT + 3);
    wait_archived(&cluster);
    let until = now_ms();
    wait_archived(&cluster);
    send(&cluster, "orders", COUNT + 3..COUNT + 6);
    cluster.mqadmin_line(&format!("deleteTopic -c {CLUSTER_NAME} -t orders")).unwrap();
    wait_archived(&cluster);
    // Nothing of the new topic expires before it is read.
    for broker in &cluster.brokers {
        cluster.mqadmin_line(&format!("updateBrokerConfig -b {} -k fileReservedTime -v 72", broker.address)).unwrap();
    }
    let restore = format!("restoreTopic -c {CLUSTER_NAME} -t orders --to again");
    assert!(cluster.mqadmin_line(&restore).unwrap_err().contains("before its deletion"));
    let said = cluster.mqadmin_line(&format!("{restore} --until {until}")).unwrap();
    assert!(said.contains(&format!("restored {} messages", COUNT + 3)), "{said}");
    assert_eq!(read(&cluster, "again", 0..COUNT + 3), COUNT + 3);
    assert!(cluster.mqadmin_line(&format!("{restore} --until {until}")).unwrap_err().contains("has messages"));
    let shown = cluster.mqadmin_line(&format!("topicStorage -c {CLUSTER_NAME}")).unwrap();
    assert!(shown.contains("again"), "{shown}");
}

#[test]
fn the_scrubber_replaces_a_damaged_pack_and_fails_if_no_replica_has_it() {
    let cluster = with_backlog(expiring_at_once());
    let scrub = || cluster.mqadmin_line(&format!("scrub -c {CLUSTER_NAME}"));
    let block = blocks(&cluster.brokers[1].store()).remove(0);
    let intact = std::fs::read(&block).expect("a block");
    flip_a_bit(&block);
    let table = scrub().unwrap();
    let row = table.lines().find(|row| row.starts_with(&cluster.brokers[1].address)).expect("a row");
    assert_eq!(Vec::from_iter(row.split_whitespace().skip(4)), ["1", "0", "0", "0"], "repaired, corrected, open, lost");
    assert!(std::fs::read(&block).expect("a block") == intact);

    cluster.brokers.iter().for_each(|it| flip_a_bit(&blocks(&it.store())[0]));
    assert!(scrub().unwrap_err().contains("no replica has repaired"));
}

#[test]
fn an_archive_that_loses_unread_packs_gets_them_again_from_the_replicas() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let mut cluster = with_backlog(with_archive(in_folder(folder.path())));
    let archived = blocks(&history_folder(folder.path()));
    replace_each_disk(&mut cluster);
    assert!(cluster.brokers.iter().all(|it| blocks(&it.store()).len() == archived.len()));
    std::fs::remove_file(&archived[0]).expect("the folder is ours");
    flip_a_bit(&archived[1]);
    let damaged = std::fs::read(&archived[1]).expect("a block");
    read(&cluster, "orders", 0..COUNT);
    wait_until("the missing part is uploaded again", TIMEOUT, || archived[0].exists());
    cluster.mqadmin_line(&format!("archiveStatus -c {CLUSTER_NAME} -v")).unwrap();
    assert!(std::fs::read(&archived[1]).expect("a block") != damaged);

    cluster.mqadmin_line(&format!("updateTopic -c {CLUSTER_NAME} -t orders -r 1 -w 1 -a +reserve.time=8760")).unwrap();
    queries::commit_offset(master(&cluster), "billing", "orders", 0, COUNT).expect("an answer");
    wait_until("the copies are gone", TIMEOUT, || cluster.brokers.iter().all(|it| blocks(&it.store()).is_empty()));
    kill_master(&mut cluster);
    read(&cluster, "orders", 0..COUNT);
}

#[test]
fn the_verification_names_a_lost_pack_that_no_replica_has() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let cluster = with_reserved_topic(with_archive(in_folder(folder.path())));
    let verify = || cluster.mqadmin_line(&format!("archiveStatus -c {CLUSTER_NAME} -v"));
    verify().unwrap();
    std::fs::remove_file(&blocks(&history_folder(folder.path()))[0]).expect("the folder is ours");
    let said = verify().unwrap_err();
    assert!(said.contains("a pack of orders"), "{said}");
}
