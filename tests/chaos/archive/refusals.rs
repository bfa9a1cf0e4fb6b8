//! What keeps a restore from working is named, and the store stays as it was.

use super::site::{history_folder, in_folder, restore, self_signed, spec, status, wait_archived};
use super::start;
use baton_tests::cluster::{CLUSTER_NAME, Node};
use baton_tests::s3::S3Server;
use baton_tests::{Cluster, Load, TIMEOUT, wait_until};
use std::path::{Path, PathBuf};

#[track_caller]
pub(super) fn assert_refused(broker: &Node, arguments: &[&str], words: &str) {
    let refusal = restore(broker, arguments).unwrap_err();
    assert!(refusal.contains(words), "{refusal}");
    assert!(!broker.store().exists(), "the restore has left files");
}

/// The first entry of a folder, by name.
fn first_in(folder: &Path) -> PathBuf {
    std::fs::read_dir(folder).expect("a folder").flatten().map(|entry| entry.path()).min().expect("an entry")
}

#[test]
fn wrong_credentials_stop_no_send_and_are_named_everywhere() {
    let Some(server) = S3Server::start() else { return };
    let right = spec(server.broker_keys());
    let cluster = start(&right.clone().broker_key("objectStoreSecretKey=mistyped"));
    let load = Load::start(cluster.nameserver(), "orders", 1);
    let refused = "the bucket refuses these credentials";
    wait_until("the master says why", TIMEOUT, || status(&cluster)["error"].to_string().contains(refused));
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
    for command in [format!("archiveStatus -c {CLUSTER_NAME}"), "doctor".to_owned()] {
        let said = cluster.mqadmin_line(&command).unwrap_err();
        assert!(said.contains(refused) && !said.contains("mistyped"), "{said}");
    }
    let other_site = Cluster::prepare(&right);
    let broker = &other_site.brokers[0];
    assert_refused(broker, &["objectStoreSecretKey=mistyped"], refused);
    assert_refused(broker, &["objectStoreBucket=other"], "there is no such bucket");
    assert_refused(broker, &[], "has no archive of test-cluster/broker-a");
}

#[test]
fn a_certificate_that_is_not_accepted_is_named_with_its_cure() {
    let of_authority = self_signed(rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained));
    let Some(server) = S3Server::start_with(Some(of_authority)) else { return };
    let site = Cluster::prepare(&spec(server.tls_keys()));
    assert_refused(&site.brokers[0], &[], "give the service one with `basicConstraints=CA:FALSE`");
}

#[test]
fn a_store_with_files_and_an_object_that_is_damaged_or_missing_are_named() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let spec = in_folder(folder.path());
    let cluster = start(&spec);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    for _ in 0..2 {
        load.wait_progress(50);
        wait_archived(&cluster);
    }
    let history = load.stop();
    let refusal = restore(&cluster.brokers[0], &[]).unwrap_err();
    assert!(refusal.contains("the store is not empty"), "{refusal}");
    history.check(cluster.nameserver());

    let other_site = Cluster::prepare(&spec);
    let broker = &other_site.brokers[0];
    assert_refused(broker, &["--until", "2020-01-01T00:00:00Z"], "is before the archive, which restores from");
    let assert_named = |words: &str| {
        assert_refused(broker, &[], words);
        let said = cluster.mqadmin_line(&format!("archiveStatus -c {CLUSTER_NAME} -v")).unwrap_err();
        assert!(said.contains(words), "{said}");
    };
    let chunk = first_in(&history_folder(folder.path()).join("log"));
    let mut bytes = std::fs::read(&chunk).expect("a chunk");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&chunk, bytes).expect("the folder is ours");
    assert_named(&format!("{} is damaged", chunk.file_name().expect("a name").display()));
    std::fs::remove_file(&chunk).expect("the folder is ours");
    assert_named("none has the log from offset 0 on");
}

#[test]
fn an_empty_replica_that_comes_before_the_restored_one_begins_no_new_set() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let spec = in_folder(folder.path());
    let original = start(&spec);
    let load = Load::start(original.nameserver(), "orders", 1);
    load.wait_progress(50);
    let history = load.stop();
    wait_archived(&original);
    drop(original);

    let mut site = Cluster::prepare(&spec);
    site.nameservers.iter_mut().chain(&mut site.controllers).for_each(Node::start);
    site.brokers[1].launch();
    site.brokers[1].process().wait_for_output("the archive has that set's messages", TIMEOUT);
    restore(&site.brokers[0], &[]).unwrap();
    site.brokers[0].start();
    site.wait_whole();
    history.check(site.nameserver());
}
