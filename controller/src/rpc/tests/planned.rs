//! Tests planned changes (31004–31006) that are wrong or impossible. Each is refused with a reason, and changes
//! nothing.

use super::*;
use node::listener::{Limits, Listener};
use node::remoting::{Connection, Handler, Reply};
use std::sync::Arc;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_planned_change_that_cannot_be_says_why() {
    let rig = Rig::start().await;
    rig.told(1013, &of(&[("appliedBrokerId", "1"), ("registerCheckCode", "10.0.0.1:1;1")]), "").await;
    let set = [("brokerName", "a")];
    let mut told = vec![rig.told(31004, &[], "").await];
    told.push(rig.told(31004, &[("brokerName", "unknown")], "").await);
    told.push(rig.told(31004, &[("brokerName", "a"), ("brokerId", "x")], "").await);
    told.push(rig.told(31004, &set, "").await);
    rig.heartbeat("1", "-1").await;
    rig.told(1002, &of(&[("brokerId", "1")]), "").await;
    told.push(rig.told(31004, &set, "").await);
    told.push(rig.told(31004, &[("brokerName", "a"), ("masterBrokerId", "7")], "").await);
    told.push(rig.told(31005, &[("drain", "true")], "").await);
    told.push(rig.told(31005, &[("drain", "true"), ("host", "10.0.0.9")], "").await);
    told.push(rig.told(31005, &[("drain", "true"), ("host", "10.0.0.1")], "").await);
    told.push(rig.told(31005, &[("drain", "true"), ("brokerName", "a"), ("brokerId", "9")], "").await);
    told.push(rig.told(31005, &[("drain", "false"), ("host", "10.0.0.1:1")], "").await);
    told.push(rig.told(31006, &set, "").await);
    told.push(rig.told(31006, &[("brokerName", "a"), ("forMills", "-1")], "").await);
    told.push(rig.told(31006, &[("brokerName", "a"), ("forMills", "9223372036854775807")], "").await);
    told.push(rig.told(31006, &[("brokerName", "a"), ("forMills", "60000")], "").await);
    told.push(rig.told(31006, &[("forMills", "0")], "").await);
    told.push(rig.told(1004, &set, "").await);
    expect_test::expect![[r#"
        1 | SwitchoverRequest: field `brokerName` is missing
        2008 | no broker set unknown is registered in this controller group
        1 | SwitchoverRequest: field `brokerId` is `x`: want an integer of 64 bits
        2004 | a has no master to take over from; `mqadmin electMaster` chooses one
        2012 | no replica of a can take over: it has no other replica
        2012 | replica 7 of a is not its master, 1 is
        2005 | drain: want a host, or a broker set and the id of one of its replicas
        2005 | no replica is registered at 10.0.0.9
        1 | replica 1 of a cannot be drained: 0 of its SyncStateSet would be left, minInSyncReplicas is 1; bring another replica into the set first
        2004 | a has no replica 9; see `mqadmin getSyncStateSet`
        0 | replica 1 of a: not drained already

        1 | PauseRequest: field `forMills` is missing
        2005 | pause: forMills is -1: want 0 to 2592000000 (30 days)
        2005 | pause: forMills is 9223372036854775807: want 0 to 2592000000 (30 days)
        0 | a: no automatic election for 60 s

        0 | a: elections go on

        0 | masterAddress=10.0.0.1:1 masterBrokerId=1 masterEpoch=1 | {"syncStateSet":[1],"syncStateSetEpoch":1}"#]].assert_eq(&told.join("\n"));
    rig.stop().await;
}

/// One host has both replicas. Neither is drained, and the master stays.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_with_all_replicas_of_a_set_is_not_drained_in_part() {
    let rig = Rig::start().await;
    rig.in_sync("a", ["10.0.0.1:1", "10.0.0.1:2"]).await;
    let state = async || rig.running.raft.read(|it| it.get("a").cloned()).await.expect("it leads");
    let before = state().await;
    let refused = rig.told(31005, &[("drain", "true"), ("host", "10.0.0.1")], "").await;
    assert!(
        refused.starts_with("1 | replica 2 of a cannot be drained: 0 of its SyncStateSet would be left"),
        "{refused}"
    );
    assert_eq!(state().await, before);
    rig.stop().await;
}

/// A master that drains whenever it is asked.
struct Drains;

impl Handler for Drains {
    fn handle(&self, _: &Arc<Connection>, request: Frame) -> Reply {
        match request.code {
            31002 => Reply::Now(Frame::response(0).with_ext("endOffset", 100)),
            _ => Reply::None,
        }
    }
    fn closed(&self, _: &Arc<Connection>) {}
}

/// Starts such a master, which listens for as long as the controller runs. Returns its address.
pub async fn master_that_drains(rig: &Rig) -> String {
    let listener = Listener::bind("127.0.0.1:0").await.expect("binds");
    let address = listener.local.to_string();
    tokio::spawn(listener.serve(Arc::new(Drains), None, Limits::default(), rig.stop.child_token()));
    address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_history_says_who_asked_for_a_planned_change() {
    let rig = Rig::start().await;
    let address = master_that_drains(&rig).await;
    rig.in_sync("a", [&address, &address]).await;
    for (code, order) in [
        (31004, &[("brokerName", "a")][..]),
        (31004, &[("brokerName", "a"), ("masterBrokerId", "2")]),
        (31005, &[("brokerName", "a"), ("brokerId", "1"), ("drain", "true")]),
    ] {
        let done = rig.told(code, order, "").await;
        assert!(done.starts_with("0 |"), "{done}");
    }
    let history = rig.told(31010, &[("brokerName", "a")], "").await;
    let lines: Vec<proto::body::HistoryLine> = serde_json::from_str(&history["0 | ".len()..]).expect("lines");
    let causes = ["an operator moved it (switchover)", "broker 2 was told to stop", "an operator drained broker 1"];
    for (epoch, cause) in (2..).zip(causes) {
        let is_so = |text: &str| text.contains(&format!("epoch {epoch}, ")) && text.contains(cause);
        assert!(lines.iter().any(|it| is_so(&it.text)), "epoch {epoch}, {cause}: {history}");
    }
    rig.stop().await;
}
