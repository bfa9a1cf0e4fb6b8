//! Planned changes of master under load (S10). Nothing is lost, and no send of the project's own client fails.

use baton_tests::{Cluster, ClusterSpec, Load, SECOND, TIMEOUT, queries, wait_until, wire};
use std::sync::atomic::Ordering::Relaxed;

#[track_caller]
fn is_refused(cluster: &Cluster, args: &[&str], why: &str) {
    let output = cluster.mqadmin(args);
    let failed = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && failed.contains(why), "mqadmin {args:?}: {failed}");
}

fn twenty_switchovers(spec: ClusterSpec) {
    let cluster = Cluster::start(spec);
    cluster.create_topic("orders", 3);
    let load = Load::with_our_client(cluster.nameserver(), "orders", 3);
    for round in 1..=20 {
        let before = cluster.wait_whole();
        load.wait_progress(10);
        let said = cluster.mqadmin_says(&["switchover", "-b", "broker-a"]);
        let after = cluster.wait_master_after(before.master_epoch);
        assert_eq!(after.master_epoch, before.master_epoch + 1, "round {round}: one change, one epoch: {said}");
        assert_ne!(after.master_id, before.master_id, "round {round}: {said}");
        load.wait_progress(10);
    }
    assert_eq!(load.failed.load(Relaxed), 0, "sends reported as failed; see the producers' output");
    let history = load.stop();
    let account = history.check(cluster.nameserver());
    println!("20 switchovers: {account:?}, longest gap between two acknowledgements {:?}", history.longest_gap());
}

#[test]
fn twenty_switchovers_lose_nothing_and_fail_no_send() {
    twenty_switchovers(ClusterSpec::default());
}

/// The relaxed profile needs one of three copies, so only the drain keeps messages.
#[test]
fn twenty_switchovers_lose_nothing_that_a_single_copy_acknowledged() {
    twenty_switchovers(ClusterSpec::default().broker_key("allAckInSyncStateSet=false").broker_key("inSyncReplicas=1"));
}

/// A graceful stop and start of each broker in turn.
#[test]
fn a_rolling_restart_loses_nothing_and_fails_no_send() {
    let mut cluster = Cluster::start(ClusterSpec::default());
    cluster.create_topic("orders", 3);
    let load = Load::with_our_client(cluster.nameserver(), "orders", 3);
    for broker in 0..cluster.brokers.len() {
        let before = cluster.wait_whole();
        load.wait_progress(10);
        let was_master = cluster.wait_master() == broker;
        assert!(cluster.brokers[broker].stop().success());
        let after = cluster.wait_replicas();
        let changes = i32::from(was_master);
        assert_eq!(after.master_epoch, before.master_epoch + changes, "a planned change is one epoch");
        load.wait_progress(10);
        cluster.brokers[broker].start();
    }
    cluster.wait_whole();
    assert_eq!(load.failed.load(Relaxed), 0, "sends reported as failed; see the producers' output");
    let history = load.stop();
    let account = history.check(cluster.nameserver());
    println!("rolling restart: {account:?}, longest gap between two acknowledgements {:?}", history.longest_gap());
}

#[test]
fn a_drained_replica_is_kept_away_from_mastership_and_a_pause_from_elections() {
    let mut cluster = Cluster::start(ClusterSpec::default().broker_key("minInSyncReplicas=2"));
    cluster.create_topic("orders", 1);
    let first = cluster.wait_whole();
    let id = first.master_id.to_string();

    let plan = cluster.mqadmin_says(&["switchover", "-b", "broker-a", "--dry-run"]);
    assert!(plan.contains("dry run: nothing was changed"), "{plan}");
    assert_eq!(cluster.wait_whole().master_epoch, first.master_epoch);
    is_refused(&cluster, &["switchover", "-b", "broker-a", "-i", &id], "is its master already");
    is_refused(&cluster, &["switchover", "-b", "no-such-set"], "no broker set no-such-set");

    // The master of three replicas is drained, and another one takes over. A second drain would leave only one member
    // that can lead.
    let said = cluster.mqadmin_says(&["drain", "--host", &first.master_address]);
    assert!(said.contains("drained;"), "{said}");
    let second = cluster.wait_whole();
    assert_ne!(second.master_id, first.master_id);
    let other = second.master_id.to_string();
    is_refused(&cluster, &["drain", "-b", "broker-a", "--broker", &other], "minInSyncReplicas is 2");
    is_refused(&cluster, &["switchover", "-b", "broker-a", "-i", &id], "is drained");
    cluster.mqadmin_says(&["undrain", "-b", "broker-a", "--broker", &id]);

    cluster.mqadmin_says(&["pause", "-b", "broker-a", "--for", "10m"]);
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    // This is long enough for any election that the pause did not prevent. The test shows that there is none.
    std::thread::sleep(2 * SECOND);
    let paused = cluster.wait_replicas();
    assert_eq!((paused.master_id, paused.master_epoch), (second.master_id, second.master_epoch));
    cluster.mqadmin_says(&["resume", "-b", "broker-a"]);
    wait_until("elected as soon as elections go on", TIMEOUT, || {
        cluster.replicas().is_some_and(|it| it.master_epoch > second.master_epoch)
    });
    let history = cluster.mqadmin_says(&["history", "-b", "broker-a", "-m", "100"]);
    for ordered in [
        format!("replica {id} drained: an operator keeps mastership away from it"),
        format!("switchover refused: replica {id} of broker-a is drained"),
        format!("replica {id} not drained any more"),
        "an operator paused automatic elections until".to_owned(),
        "an operator ended the pause of automatic elections".to_owned(),
    ] {
        assert!(history.contains(&ordered), "{ordered}: {history}");
    }
}

/// The controller leader dies between the drain and the election. The master resumes by its own clock.
#[test]
fn a_drain_without_an_election_ends_by_itself() {
    let cluster = Cluster::start(ClusterSpec::default());
    cluster.create_topic("orders", 2);
    let load = Load::with_our_client(cluster.nameserver(), "orders", 2);
    load.wait_progress(10);
    let before = cluster.wait_whole();
    let target = before.in_sync.iter().find(|it| **it != before.master_id).expect("a slave in the set");
    let hold = |epoch: i32, target: i64| {
        let request = proto::remoting::Frame::request(31002)
            .with_ext("brokerName", "broker-a")
            .with_ext("masterEpoch", epoch)
            .with_ext("targetBrokerId", target)
            .with_ext("drainMills", 1_000)
            .with_ext("holdMills", 500);
        wire::call(&before.master_address, request, 5 * SECOND).expect("the master answers")
    };
    assert_ne!(hold(before.master_epoch - 1, *target).code, queries::OK, "of another epoch");
    assert_ne!(hold(before.master_epoch, 77).code, queries::OK, "for a replica that is not in the set");
    let held = hold(before.master_epoch, *target);
    assert_eq!(held.code, queries::OK, "{:?}", held.remark);
    let end = held.ext.get("endOffset").and_then(|it| it.parse::<i64>().ok()).expect("the log's end");
    let again = hold(before.master_epoch, *target);
    assert!(again.remark.is_some_and(|it| it.contains("another planned change is under way")));
    assert_eq!(queries::epochs(&before.master_address).map(|it| it.max_offset), Some(end), "nothing is appended");
    load.wait_progress(10);
    assert_eq!(cluster.wait_whole().master_epoch, before.master_epoch, "nobody was elected");
    assert_eq!(load.failed.load(Relaxed), 0, "sends reported as failed; see the producers' output");
    load.stop().check(cluster.nameserver());
}

/// Java's producers do not read the answer to a commit. After a refusal their message would wait for a check.
#[test]
fn commits_that_meet_a_switchover_go_to_the_new_master() {
    let cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 2, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    let address = cluster.wait_whole().master_address;
    let (switching, has_switched) = std::sync::mpsc::channel::<()>();
    let producer = std::thread::spawn(move || {
        let goes_on = || has_switched.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty);
        std::iter::from_fn(|| goes_on().then(|| transact(&address))).flatten().collect::<Vec<_>>()
    });
    for _ in 0..20 {
        cluster.wait_whole();
        let _may_be_too_slow = cluster.mqadmin(&["switchover", "-b", "broker-a"]);
    }
    drop(switching);
    let answers = producer.join().expect("it has ended");
    assert!(answers.iter().any(|it| it.code == queries::OK));
    let remarks: Vec<_> = answers.into_iter().filter_map(|it| it.remark).collect();
    assert!(!remarks.iter().any(|it| it.contains("not the master: another replica")), "{remarks:?}");
}

/// Prepares a message, and returns the answer to its commit (END_TRANSACTION, 37).
fn transact(broker: &str) -> Option<proto::remoting::Frame> {
    let half = queries::send_request("orders", 0, "paid").with_ext("i", "TRAN_MSG\u{1}true\u{2}PGROUP\u{1}shop\u{2}");
    let prepared = wire::call(broker, half, TIMEOUT).ok().filter(|it| it.code == queries::OK)?.ext;
    let commit = proto::remoting::Frame::request(37)
        .with_ext("producerGroup", "shop")
        .with_ext("msgId", &prepared["msgId"])
        .with_ext("tranStateTableOffset", &prepared["queueOffset"])
        .with_ext("commitLogOffset", proto::message::parse_offset_message_id(&prepared["msgId"])?.1)
        .with_ext("commitOrRollback", 8);
    wire::call(broker, commit, TIMEOUT).ok()
}
