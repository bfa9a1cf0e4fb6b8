//! Tests that an operator can replace a live master (1002), and waits only for one that may acknowledge by itself.

use super::planned::master_that_drains;
use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operators_choice_waits_for_the_lease_of_a_master_that_counts_copies_and_for_no_other() {
    // The lease lasts nine minutes. An election that waits for it gets no answer in time.
    let rig = Rig::with(|it| it.default_heartbeat_timeout_mills = 600_000).await;
    let choose_the_other = async |set: &str| {
        let ext = [("clusterName", "c"), ("brokerName", set), ("brokerId", "2"), ("designateElect", "true")];
        rig.told(1002, &ext, "").await
    };
    rig.in_sync("strict", ["10.0.0.1:1", "10.0.0.2:1"]).await;
    let timeout = ("heartbeatTimeoutMills", "600000");
    let beaten = rig.on_heartbeat("strict", "1", &[timeout, ("allAckInSyncStateSet", "true")]).await;
    assert!(beaten.contains("leaseMills=540000"), "{beaten}");
    let chosen = choose_the_other("strict").await;
    assert!(chosen.contains("masterBrokerId=2 masterEpoch=2"), "{chosen}");

    // An election that is refused does not wait either.
    rig.in_sync("dead", ["10.0.0.1:1", "10.0.0.2:1"]).await;
    rig.on_heartbeat("dead", "1", &[timeout]).await;
    rig.on_heartbeat("dead", "2", &[("heartbeatTimeoutMills", "1"), ("diskProbeAgeMills", "600000")]).await;
    let refused = choose_the_other("dead").await;
    assert!(refused.starts_with("2012 | "), "{refused}");

    // A master that answers drains and holds its writes, so the election does not wait for its lease.
    let master = master_that_drains(&rig).await;
    rig.in_sync("drains", [&master, "10.0.0.2:1"]).await;
    rig.on_heartbeat("drains", "1", &[timeout]).await;
    let chosen = choose_the_other("drains").await;
    assert!(chosen.contains("masterBrokerId=2 masterEpoch=2"), "{chosen}");

    rig.in_sync("relaxed", ["10.0.0.1:1", "10.0.0.2:1"]).await;
    let granted = Instant::now();
    let beaten = rig.on_heartbeat("relaxed", "1", &[("heartbeatTimeoutMills", "1000")]).await;
    assert!(beaten.contains("leaseMills=900"), "{beaten}");
    let chosen = choose_the_other("relaxed").await;
    assert!(chosen.contains("masterBrokerId=2 masterEpoch=2"), "{chosen}");
    assert!(granted.elapsed() >= Duration::from_millis(900), "elected after {:?}", granted.elapsed());
    rig.stop().await;
}

/// S5: the election does not wait for a lease that is granted after it began.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_gets_no_lease_while_a_requested_election_is_under_way() {
    let rig = Rig::with(|it| it.default_heartbeat_timeout_mills = 600_000).await;
    rig.in_sync("a", ["10.0.0.1:1", "10.0.0.2:1"]).await;
    let timeout = [("heartbeatTimeoutMills", "3000")];
    let beaten = rig.on_heartbeat("a", "1", &timeout).await;
    assert!(beaten.contains("leaseMills=2700"), "{beaten}");

    // The election waits for the end of that lease. The master goes on sending heartbeats.
    let ext = of(&[("brokerId", "2"), ("designateElect", "true")]);
    let request = ext.iter().fold(Frame::request(1002), |it, (key, value)| it.with_ext(key, value));
    let operator = Client::new(ClientOptions::default());
    let first_without_lease = async {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let beaten = rig.on_heartbeat("a", "1", &timeout).await;
            if beaten.contains("leaseMills=0") || Instant::now() > deadline {
                break beaten;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let (chosen, beaten) = tokio::join!(operator.call(&rig.address, request, TIMEOUT), first_without_lease);
    assert_eq!(chosen.expect("answers").code, 0);
    assert!(beaten.contains("leaseMills=0 masterEpoch=1 "), "{beaten}");
    rig.stop().await;
}

/// The earlier process does not know the later one. So it looks like a backup, for which the whole set would wait.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_late_registration_of_an_earlier_process_leaves_a_live_one_in_its_place() {
    let rig = Rig::start().await;
    rig.in_sync("a", ["1", "2"]).await;
    rig.on_heartbeat("a", "1", &[("heartbeatTimeoutMills", "60000")]).await;
    let replica = [("clusterName", "c"), ("brokerName", "a"), ("brokerId", "1"), ("brokerAddress", "1")];
    let told = rig.told(1003, &[&replica[..], &[("bootId", "0"), ("earlierBootIds", "first")]].concat(), "").await;
    assert!(told.contains("is in use by the live broker"), "{told}");
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_that_was_refused_beside_a_live_replica_does_not_inherit_its_id() {
    let rig = Rig::start().await;
    rig.in_sync("a", ["1", "2"]).await;
    let register = async |refused_for| {
        let copy = [("brokerId", "2"), ("brokerAddress", "copy"), ("bootId", "copy"), ("refusedForMills", refused_for)];
        rig.told(1003, &of(&copy), "").await
    };
    // The replica counts as dead a millisecond after this heartbeat.
    rig.on_heartbeat("a", "2", &[("heartbeatTimeoutMills", "1")]).await;
    let deadline = Instant::now() + Duration::from_millis(500);
    while Instant::now() < deadline {
        let told = register("600000").await;
        assert!(told.contains("is in use by"), "{told}");
    }
    rig.until("accepted", || async { format!("accepted={}", register("0").await.starts_with("0 |")) }).await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_process_does_not_take_the_id_of_a_replica_that_is_not_heard_yet() {
    let rig = Rig::start().await;
    rig.told(1013, &of(&[("appliedBrokerId", "1"), ("registerCheckCode", "own;1")]), "").await;
    for (process, refused_for, answer) in [("own", "0", "0 |"), ("copy", "5000", "is in use by")] {
        let it = [("brokerId", "1"), ("brokerAddress", process), ("bootId", process), ("refusedForMills", refused_for)];
        let told = rig.told(1003, &of(&it), "").await;
        assert!(told.contains(answer), "{told}");
    }
    rig.stop().await;
}

/// New controllers have heard a replica without an id before the old master, and have given it that master's id.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_store_takes_its_id_back_from_a_shorter_log_while_the_logs_are_compared() {
    let rig = Rig::start().await;
    let register = async |address, end| {
        let process = [("brokerId", "1"), ("brokerAddress", address), ("bootId", address), ("hasNewId", "true")];
        rig.told(1003, &of(&[&process[..], &[("epoch", "3"), ("maxOffset", end)]].concat()), "").await
    };
    rig.told(1013, &of(&[("appliedBrokerId", "1"), ("registerCheckCode", "1;1")]), "").await;
    register("1", "500").await;
    rig.told(1013, &of(&[("appliedBrokerId", "2"), ("registerCheckCode", "2;1"), ("promisedEpoch", "3")]), "").await;
    rig.on_heartbeat("a", "1", &[("heartbeatTimeoutMills", "60000"), ("epoch", "3"), ("maxOffset", "500")]).await;
    let (shorter, old) = (register("shorter", "400").await, register("old", "900").await);
    assert!(shorter.contains("is in use by the live broker") && old.starts_with("0 |"), "{shorter}\n{old}");
    rig.stop().await;
}

/// Otherwise it would ask for elections for ever, and never be able to succeed that master.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_slave_learns_of_a_master_with_damage() {
    let rig = Rig::start().await;
    rig.in_sync("a", ["1", "2"]).await;
    let replica = [("clusterName", "c"), ("brokerName", "a"), ("brokerId", "2"), ("brokerAddress", "2")];
    let restarted = [&replica[..], &[("bootId", "new"), ("uncleanShutdown", "true")]].concat();
    let failed = [("diskProbeAgeMills", "9223372036854775807"), ("heartbeatTimeoutMills", "500")];
    let names_master = async |more: &[(&str, &str)]| {
        rig.on_heartbeat("a", "1", &[&failed[..], more].concat()).await;
        rig.told(1003, &restarted, "").await.contains("masterBrokerId=1")
    };
    rig.told(1003, &restarted, "").await;
    let is_so = async |it: bool| format!("so={it}");
    rig.until("so", async || is_so(!names_master(&[]).await).await).await;
    rig.until("so", async || is_so(names_master(&[("hasDamage", "true")]).await).await).await;
    rig.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_election_without_an_id_leaves_a_master_with_damage_in_its_place() {
    let rig = Rig::start().await;
    rig.in_sync("a", ["1", "2"]).await;
    let damaged = [("diskProbeAgeMills", "9223372036854775807"), ("hasDamage", "true")];
    rig.on_heartbeat("a", "1", &damaged).await;
    let told = rig.told(1002, &of(&[]), "").await;
    assert!(told.contains("has damage on its disk"), "{told}");
    rig.stop().await;
}
