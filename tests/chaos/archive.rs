//! A site is lost with all its disks, and its broker set comes back from the archive (docs/BACKUP.md).

mod encryption;
mod outages;
mod refusals;
pub(super) mod site;

use baton_tests::cluster::CLUSTER_NAME;
use baton_tests::process::Process;
use baton_tests::queries::{self, OK};
use baton_tests::s3::S3Server;
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, wait_for, wait_until};
use site::{
    history_folder, in_folder, now_ms, restore, restore_command, restored, self_signed, spec, status, wait_archived,
};
use std::process::Command;
use std::sync::atomic::Ordering::Relaxed;

fn master_address(cluster: &Cluster) -> &str {
    &cluster.brokers[cluster.wait_master()].address
}

fn commit(cluster: &Cluster, offset: i64) {
    wait_until("the group commits", TIMEOUT, || {
        queries::commit_offset(master_address(cluster), "billing", "orders", 0, offset).is_ok_and(|it| it.code == OK)
    });
}

fn start(spec: &ClusterSpec) -> Cluster {
    let cluster = Cluster::start(spec.clone());
    cluster.create_topic("orders", 1);
    cluster.create_group("billing");
    cluster
}

/// Destroys the site under load, after `faults`. All that was acknowledged when the archive last caught up is restored.
fn lose_the_site(spec: &ClusterSpec, faults: impl FnOnce(&mut Cluster, &Load)) {
    let mut cluster = start(spec);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(300);
    faults(&mut cluster, &load);
    commit(&cluster, 100);
    let acknowledged = load.history.acknowledged_total();
    wait_archived(&cluster);
    let verified = cluster.mqadmin_line(&format!("archiveStatus -c {CLUSTER_NAME} -v")).unwrap();
    assert!(verified.contains("verified"), "{verified}");
    load.wait_progress(20);
    drop(cluster);
    let history = load.stop();

    let cluster = restored(spec, &[]);
    let queue = wait_for("the queue is served", TIMEOUT, || history.read(cluster.nameserver(), 0));
    let mut numbers = queue.numbers.clone();
    numbers.dedup();
    assert!(queue.wrong.is_empty(), "{:?}", queue.wrong);
    assert!(numbers.len() as u64 >= acknowledged, "{} of {acknowledged} messages", numbers.len());
    assert!(numbers.iter().copied().eq(1..=numbers.len() as u64), "the queue has a gap");
    assert_eq!(queries::committed_offset(master_address(&cluster), "billing", "orders", 0), Some(100));
    cluster.create_topic("afterwards", 1);
    let load = Load::start(cluster.nameserver(), "afterwards", 1);
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
    cluster.assert_one_log();
}

fn kill_masters(cluster: &mut Cluster, load: &Load, times: usize) {
    for _ in 0..times {
        let before = cluster.wait_whole();
        let master = cluster.wait_master();
        cluster.brokers[master].kill();
        cluster.wait_master_after(before.master_epoch);
        cluster.brokers[master].start();
        load.wait_progress(50);
    }
    cluster.wait_whole();
}

#[test]
fn a_lost_site_comes_back_from_a_bucket_that_has_hung_meanwhile() {
    let Some(mut server) = S3Server::start_with(Some(self_signed(rcgen::IsCa::NoCa))) else { return };
    lose_the_site(&spec(server.tls_keys()), |cluster, load| {
        kill_masters(cluster, load, 2);
        wait_archived(cluster);
        let failed = load.failed.load(Relaxed);
        server.process.pause();
        load.wait_progress(600);
        assert!(status(cluster)["behindBytes"].as_i64() > Some(500_000));
        assert_eq!(load.failed.load(Relaxed), failed, "sends have failed while the bucket hung");
        server.process.resume();
    });
}

#[test]
fn fifty_killed_masters_leave_no_gap() {
    let folder = tempfile::tempdir().expect("temporary folder");
    lose_the_site(&in_folder(folder.path()), |cluster, load| kill_masters(cluster, load, 50));
}

#[test]
fn a_restore_to_the_moment_before_a_deletion_has_the_topic_and_leaves_the_original_alone() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let spec = in_folder(folder.path());
    let original = start(&spec);
    let load = Load::start(original.nameserver(), "orders", 1);
    load.wait_progress(50);
    let history = load.stop();
    commit(&original, 7);
    wait_archived(&original);
    let before_deletion = now_ms();
    original.mqadmin_line(&format!("deleteTopic -c {CLUSTER_NAME} -t orders")).unwrap();
    wait_archived(&original);

    let copy = restored(&spec, &["--until", &before_deletion.to_string()]);
    history.check(copy.nameserver());
    assert_eq!(queries::committed_offset(master_address(&copy), "billing", "orders", 0), Some(7));

    // The copy writes to the same folder, as a drill with the production's file would.
    wait_archived(&copy);
    let own_history = status(&original)["history"].as_str().expect("a history").to_owned();
    assert_ne!(status(&copy)["history"], own_history.as_str());
    original.mqadmin_line(&format!("archiveStatus -c {CLUSTER_NAME} -v")).unwrap();
    let refusal = restore(&Cluster::prepare(&spec).brokers[0], &[]).unwrap_err();
    assert!(refusal.contains("choose one of the set's histories") && refusal.contains(&own_history), "{refusal}");
    let newest = restored(&spec, &["--history", &own_history]);
    assert!(!queries::knows_topic(master_address(&newest), "orders"));
    newest.create_topic("orders", 1);
    assert_eq!(queries::read_queue(master_address(&newest), "orders", 0), Some(Vec::new()));
}

#[test]
fn a_standby_follows_through_a_failover_and_takes_over() {
    let folder = tempfile::tempdir().expect("temporary folder");
    follow_through_a_failover(&in_folder(folder.path()));
}

#[test]
fn a_standby_follows_a_bucket() {
    let Some(server) = S3Server::start() else { return };
    follow_through_a_failover(&spec(server.broker_keys()));
}

fn follow_through_a_failover(spec: &ClusterSpec) {
    let mut original = start(spec);
    let load = Load::start(original.nameserver(), "orders", 1);
    load.wait_progress(50);
    wait_archived(&original);
    let mut copy = Cluster::prepare(spec);
    let command = restore_command(&copy.brokers[0], &["--follow"]);
    let mut standby = Process::start("standby", command, &copy.folder().join("standby.log"));
    standby.wait_for_output("standby at", TIMEOUT);
    kill_masters(&mut original, &load, 1);
    load.wait_progress(300);
    let history = load.stop();
    commit(&original, 333);
    wait_archived(&original);
    drop(original);

    let offsets = copy.brokers[0].store().join("config/consumerOffset.json");
    wait_until("the standby has the last commit", TIMEOUT, || {
        std::fs::read_to_string(&offsets).is_ok_and(|text| text.contains(":333"))
    });
    assert!(standby.terminate(TIMEOUT).success(), "{}", standby.output());
    copy.start_in_order();
    history.check(copy.nameserver());
}

/// A deletion reads the log from its place to the end of the queues, so it must not wait until all is copied.
#[test]
fn a_restore_deletes_a_topic_as_it_passes_the_deletion() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let spec = in_folder(folder.path());
    let original = start(&spec);
    let send = |topic, count| {
        original.create_topic(topic, 1);
        let load = Load::start(original.nameserver(), topic, 1);
        load.wait_progress(count);
        load.stop()
    };
    send("scratch", 20);
    original.mqadmin_line(&format!("deleteTopic -c {CLUSTER_NAME} -t scratch")).unwrap();
    wait_archived(&original);
    let history = send("orders", 50);
    wait_archived(&original);
    drop(original);

    // A pipe without a writer stops the restore at the last chunk.
    let chunks = std::fs::read_dir(history_folder(folder.path()).join("log")).expect("the archive");
    let last = chunks.flatten().map(|entry| entry.path()).max().expect("a chunk");
    let kept = folder.path().join("kept");
    std::fs::rename(&last, &kept).expect("the folder is ours");
    assert!(Command::new("mkfifo").arg(&last).status().expect("mkfifo runs").success());
    let mut copy = Cluster::prepare(&spec);
    let command = restore_command(&copy.brokers[0], &[]);
    let mut restoring = Process::start("restore", command, &copy.folder().join("restore.log"));
    wait_until("the restore has deleted the topic", TIMEOUT, || {
        let limits = std::fs::read(copy.brokers[0].store().join("topicLimits")).unwrap_or_default();
        String::from_utf8_lossy(&limits).contains("scratch")
    });
    restoring.kill();
    std::fs::rename(&kept, &last).expect("the folder is ours");
    restore(&copy.brokers[0], &[]).unwrap();
    copy.start_in_order();
    history.check(copy.nameserver());
    copy.create_topic("scratch", 1);
    assert_eq!(queries::read_queue(master_address(&copy), "scratch", 0), Some(Vec::new()));
}

#[test]
fn a_restored_topic_can_be_read_in_the_queues_that_the_old_one_has_given_up() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let cluster = Cluster::start(in_folder(folder.path()));
    cluster.create_topic("orders", 4);
    let master = master_address(&cluster);
    let sent = baton_tests::wire::call(master, queries::send_request("orders", 3, "paid"), TIMEOUT);
    assert_eq!(sent.expect("an answer").code, OK);
    cluster.create_group("billing");
    queries::commit_offset(master, "billing", "orders", 3, 1).expect("an answer");
    for queues in ["-r 4 -w 2", "-r 2 -w 2"] {
        let update = format!("updateTopic -c {CLUSTER_NAME} -t orders {queues}");
        wait_until("the topic has fewer queues", TIMEOUT, || cluster.mqadmin_line(&update).is_ok());
    }
    wait_archived(&cluster);
    cluster.mqadmin_line(&format!("restoreTopic -c {CLUSTER_NAME} -t orders --to again")).unwrap();
    let read = wait_for("the queue is served", TIMEOUT, || queries::read_queue(master, "again", 3));
    assert_eq!(Vec::from_iter(read.iter().map(|it| &it.body[..])), [b"paid"]);
}
