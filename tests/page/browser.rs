//! The controllers' status page in a real browser.

use baton_tests::{Cluster, ClusterSpec, TIMEOUT, debian, one_at_a_time, wait_for};
use std::process::Stdio;

/// Returns the document at this address after its scripts have run for a while. It contains the scripts, so a search
/// must not match their text.
fn dump(address: &str) -> String {
    let profile = tempfile::tempdir().expect("temporary folder");
    let mut chromium = debian::chromium().expect("`is_available` has found it");
    chromium.env("HOME", profile.path());
    // Chromium has no sandbox when it runs as root. The other options prevent requests to the internet.
    chromium.args(["--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run"]);
    chromium.args(["--disable-background-networking", "--disable-component-update", "--disable-sync"]);
    chromium.arg(format!("--user-data-dir={}", profile.path().display()));
    chromium.args(["--virtual-time-budget=3000", "--dump-dom"]).arg(format!("http://{address}/"));
    let run = chromium.stderr(Stdio::null()).output().expect("chromium runs");
    String::from_utf8_lossy(&run.stdout).into_owned()
}

/// Returns the page as soon as it contains all of these texts.
#[track_caller]
pub fn page_with(address: &str, wanted: &[String]) -> String {
    let mut last = String::new();
    wait_for(&format!("the page at {address} shows {wanted:?}"), TIMEOUT, || {
        last = dump(address);
        wanted.iter().all(|it| last.contains(it.as_str())).then(|| last.clone())
    })
}

/// Whether the machine has a browser, or can fetch one. Warns if not.
pub fn is_available() -> bool {
    debian::chromium().is_some()
}

#[test]
fn the_page_shows_master_epoch_and_set_and_follows_a_kill() {
    if !is_available() {
        return;
    }
    let _turn = one_at_a_time();
    let mut cluster = Cluster::start(ClusterSpec::default());
    let leader = cluster.controllers[cluster.wait_leader()].address.clone();
    let before = cluster.wait_whole();
    let shown = |master: i64, epoch: i32| format!(r#"data-set="broker-a" data-master="{master}" data-epoch="{epoch}""#);
    let page = page_with(&leader, &[shown(before.master_id, before.master_epoch), r#"data-sss="1,2,3""#.to_owned()]);
    assert!(page.contains(r#"<div class="dim">the set had none before"#), "the timeline names the cause");
    assert!(page.contains(r#"data-state="leader""#) && !page.contains(">go to the leader"), "{leader} leads");

    let follower = cluster.controllers.iter().find(|it| it.address != leader).expect("a follower");
    page_with(&follower.address, &[format!(r#"href="http://{leader}/">go to the leader"#)]);

    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    let after = cluster.wait_master_after(before.master_epoch);
    let moved = format!("master {} -&gt; {}, epoch {}", before.master_id, after.master_id, after.master_epoch);
    let dead = format!(r#"data-replica="{}" data-state="down""#, before.master_id);
    let page = page_with(&leader, &[shown(after.master_id, after.master_epoch), moved, dead]);
    assert!(page.contains("its address refused another"), "the timeline says why");
}
