//! With a shared secret the archive shows nothing, and only the newest secret restores it.

use super::refusals::assert_refused;
use super::site::{history_folder, in_folder, restore, restored, status, wait_archived};
use super::start;
use baton_tests::cluster::{CLUSTER_NAME, Node};
use baton_tests::{Cluster, ClusterSpec, Load};
use std::path::Path;

/// The brokers have the secret, and demand it of nobody.
fn with_secret(folder: &Path, secret: &str) -> ClusterSpec {
    in_folder(folder).broker_key("controllerAccessKey=baton").broker_key(&format!("controllerSecretKey={secret}"))
}

fn assert_encrypted(history: &Path, kinds: &[&str]) {
    for kind in kinds {
        for file in std::fs::read_dir(history.join(kind)).expect("the archive").flatten() {
            let object = std::fs::read(file.path()).expect("an object");
            // The kill may have interrupted a put.
            let is_encrypted = object.starts_with(b"BATON\x05") || object.is_empty();
            assert!(is_encrypted && !String::from_utf8_lossy(&object).contains("orders"), "{file:?}");
        }
    }
}

#[test]
fn the_archive_names_no_topic_and_the_newest_secret_restores_its_oldest_moments() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let mut cluster =
        start(&with_secret(folder.path(), "old-secret").broker_key("controllerOtherSecretKey=new-secret"));
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(50);
    let history = load.stop();
    wait_archived(&cluster);
    // A restore has the tables of the last point before its moment.
    let before_change = wait_archived(&cluster).to_string();
    assert_eq!(status(&cluster)["isEncrypted"], true);

    for i in 0..cluster.brokers.len() {
        assert!(cluster.brokers[i].stop().success());
        cluster.brokers[i].set_keys(&["controllerSecretKey=new-secret", "controllerOtherSecretKey=old-secret"]);
        cluster.brokers[i].start();
        cluster.wait_whole();
    }
    wait_archived(&cluster);
    drop(cluster);

    assert_encrypted(&history_folder(folder.path()), &["log", "settings", "points"]);
    for (spec, words) in [
        (in_folder(folder.path()), "this broker has no shared secret"),
        (with_secret(folder.path(), "old-secret"), "is encrypted with another shared secret"),
    ] {
        assert_refused(&Cluster::prepare(&spec).brokers[0], &[], words);
    }
    let copy = restored(&with_secret(folder.path(), "new-secret"), &["--until", &before_change]);
    history.check(copy.nameserver());
}

#[test]
fn a_new_cluster_and_a_restored_one_encrypt_from_the_first_byte_with_two_of_three_controllers() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let spec = ClusterSpec { controllers: 3, ..with_secret(folder.path(), "secret") };
    for is_restored in [false, true] {
        let mut site = Cluster::prepare(&spec);
        if is_restored {
            restore(&site.brokers[0], &[]).unwrap();
        }
        site.nameservers.iter_mut().chain(&mut site.controllers[..2]).chain(&mut site.brokers).for_each(Node::start);
        site.wait_whole();
        wait_archived(&site);
        assert_eq!(status(&site)["isEncrypted"], true);
    }
    let histories = std::fs::read_dir(folder.path().join(CLUSTER_NAME).join("broker-a")).expect("the archive");
    let histories: Vec<_> = histories.flatten().map(|it| it.path()).collect();
    assert_eq!(histories.len(), 2);
    histories.iter().for_each(|it| assert_encrypted(it, &["settings", "points"]));
}
