//! The archive's folder goes away, or takes nothing, and nobody is told that it has what it lacks.

use super::site::{history_folder, in_folder, now_ms, restore, restored, status, wait_archived};
use super::{kill_masters, start};
use baton_tests::cluster::CLUSTER_NAME;
use baton_tests::{Cluster, Load, TIMEOUT, wait_until};
use std::path::{Path, PathBuf};

/// A folder that behaves like a mount point.
struct Share(tempfile::TempDir);

impl Share {
    fn new() -> Share {
        let share = Share(tempfile::tempdir().expect("temporary folder"));
        std::fs::create_dir(share.path()).expect("the folder is ours");
        share
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("mount-point")
    }

    fn disk(&self) -> PathBuf {
        self.0.path().join("disk")
    }

    fn unmount(&self) {
        std::fs::rename(self.path(), self.disk()).expect("the folder is ours");
        std::fs::create_dir_all(self.path()).expect("the folder is ours");
    }

    fn mount(&self) {
        // A put that was under way may have left something.
        std::fs::remove_dir_all(self.path()).expect("the folder is ours");
        std::fs::rename(self.disk(), self.path()).expect("the folder is ours");
    }
}

#[track_caller]
fn wait_for_error(cluster: &Cluster, words: &str) {
    wait_until("the master says why", TIMEOUT, || status(cluster)["error"].to_string().contains(words));
}

#[test]
fn an_unmounted_folder_is_named_and_a_moment_of_that_outage_is_restored() {
    let share = Share::new();
    let spec = in_folder(&share.path());
    let mut cluster = start(&spec);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(20);
    wait_archived(&cluster);
    share.unmount();
    wait_for_error(&cluster, "mount its disk");
    kill_masters(&mut cluster, &load, 1);
    wait_for_error(&cluster, "mount its disk");
    let history = load.stop();
    cluster.create_topic("new", 1);
    let load = Load::start(cluster.nameserver(), "new", 1);
    load.wait_progress(5);
    let of_new_topic = load.stop();
    let moment = (now_ms() + 1).to_string();
    let until = ["--until", moment.as_str()];

    let early = Cluster::prepare(&in_folder(&share.disk()));
    let said = restore(&early.brokers[0], &until).unwrap_err();
    assert!(said.contains("the archive does not reach"), "{said}");

    // The next point has an epoch that begins after the moment.
    cluster.create_topic("later", 1);
    let load = Load::start(cluster.nameserver(), "later", 1);
    load.wait_progress(5);
    kill_masters(&mut cluster, &load, 1);
    load.stop();
    cluster.mqadmin_line(&format!("deleteTopic -c {CLUSTER_NAME} -t orders")).unwrap();
    share.mount();
    wait_archived(&cluster);
    cluster.mqadmin_line(&format!("archiveStatus -c {CLUSTER_NAME} -v")).unwrap();
    drop(cluster);
    let copy = restored(&spec, &until);
    history.check(copy.nameserver());
    copy.create_topic("new", 1);
    of_new_topic.check(copy.nameserver());
    copy.assert_one_log();

    restore(&early.brokers[0], &[&until[..], &[&format!("tieredStoreFilePath={}", share.path().display())]].concat())
        .expect("the first restore goes on");
}

#[test]
fn a_master_that_cannot_write_the_archive_still_deletes_what_has_expired() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let mut cluster = start(&in_folder(folder.path()));
    wait_archived(&cluster);
    cluster.brokers.iter_mut().for_each(|broker| broker.kill());
    let history = history_folder(folder.path());
    // Points of 1970, and of an epoch before all others.
    let old = |number: i64| history.join(format!("points/9999999999-{:012}-{number:013}-{:020}", 9 - number, 0));
    (1..=3).for_each(|number| std::fs::write(old(number), "").expect("the folder is ours"));
    block(&history.join("news"));
    cluster.brokers.iter_mut().for_each(|broker| broker.start());
    wait_for_error(&cluster, "news");
    wait_until("the oldest points are deleted", TIMEOUT, || !old(1).exists() && !old(2).exists());
}

/// No file can replace a folder, so each round fails as on a full disk.
fn block(file: &Path) {
    std::fs::remove_file(file).and_then(|()| std::fs::create_dir(file)).expect("the folder is ours");
}
