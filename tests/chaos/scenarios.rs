//! RocketMQ's scenarios F1 to F8 of a group of controllers (tests/SCENARIOS.md). The brokers consist only of their
//! requests. Each scenario runs with separate controllers and with controllers inside the nameservers.

use crate::stub::{Stub, elect, get_id, register};
use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME, Cluster, ClusterSpec, ControllerForm};
use baton_tests::queries::{self, Replicas};
use baton_tests::{SECOND, TIMEOUT, wait_for, wait_until, wire};
use proto::remoting::Frame;
use std::collections::BTreeSet;

/// Response codes.
const OK: i32 = 0;
const NO_PERMISSION: i32 = 16;
const MASTER_STILL_EXIST: i32 = 2011;
const ELECT_MASTER_FAILED: i32 = 2012;

macro_rules! in_both_forms {
    ($($scenario:ident),* $(,)?) => {
        mod independent {
            $(#[test] fn $scenario() { super::$scenario(baton_tests::ControllerForm::Independent); })*
        }
        mod in_nameservers {
            $(#[test] fn $scenario() { super::$scenario(baton_tests::ControllerForm::InNameservers); })*
        }
    };
}

in_both_forms!(
    f1_three_controllers_have_one_leader_and_elect_through_it,
    f2_two_of_three_controllers_down_decide_nothing_and_nothing_is_remembered,
    f3_without_unclean_election_nobody_follows_until_the_member_returns,
    f4_with_unclean_election_another_is_elected_alone,
    f5_another_leader_knows_master_epoch_and_set,
    f6_a_master_whose_heartbeats_stop_is_replaced,
    f7_a_broker_without_a_second_heartbeat_is_reported_inactive,
    f8_configuration_is_changed_but_not_what_is_black_listed,
);

/// Starts a cluster without brokers.
fn group(form: ControllerForm, keys: &[&str]) -> Cluster {
    let spec = keys.iter().fold(ClusterSpec::of(form), |spec, key| spec.controller_key(key));
    let mut cluster = Cluster::prepare(&ClusterSpec { brokers: 0, ..spec });
    cluster.launch_all();
    cluster.wait_leader();
    cluster
}

/// Returns the replicas 1, 2 … They have registered and send heartbeats. None of them is master.
fn replicas(cluster: &Cluster, count: i64) -> Vec<Stub> {
    (1..=count)
        .map(|id| {
            let stub = Stub::new(id, &cluster.controllers.iter().map(|it| it.address.clone()).collect::<Vec<_>>());
            assert_eq!(get_id(cluster, &stub), id);
            register(cluster, &stub);
            stub
        })
        .collect()
}

/// Makes the first replica master, and `members` its SyncStateSet.
fn first_leads(cluster: &Cluster, stubs: &[Stub], members: &[i64]) -> Replicas {
    let answer = elect(cluster, &stubs[0], &[OK]);
    assert_eq!(&answer.ext["masterEpoch"], "1");
    // A heartbeat from before the registration does not count, and a replica that is not heard is not elected.
    wait_until("all are heard", TIMEOUT, || stubs.iter().all(|it| alive(cluster, it.id) == Some(true)));
    if members != [1] {
        let set = serde_json::json!({ "syncStateSet": members, "syncStateSetEpoch": 1 });
        wait_for("the set is altered", TIMEOUT, || {
            let request = stubs[0].request(1001).with_ext("masterBrokerId", 1).with_ext("masterEpoch", 1);
            let request = request.with_body(serde_json::to_vec(&set).expect("JSON"));
            at_leader(cluster, request).filter(|it| it.code == OK)
        });
    }
    let now = cluster.wait_replicas();
    assert_eq!(now.in_sync, members.iter().copied().collect::<BTreeSet<_>>());
    now
}

fn at_leader(cluster: &Cluster, request: Frame) -> Option<Frame> {
    wire::call(&cluster.controllers[cluster.leader()?].address, request, 2 * SECOND).ok()
}

/// The scenarios E1 to E3 with a group of controllers.
fn f1_three_controllers_have_one_leader_and_elect_through_it(form: ControllerForm) {
    let cluster = group(form, &[]);
    let leader = &cluster.controllers[cluster.wait_leader()].address;
    wait_until("all name the same leader", TIMEOUT, || {
        cluster.controllers.iter().all(|it| queries::leader_according_to(&it.address).as_ref() == Some(leader))
    });
    let mut stubs = replicas(&cluster, 3);
    let before = first_leads(&cluster, &stubs, &[1, 2, 3]);
    assert_eq!((before.master_epoch, before.sync_state_set_epoch), (1, 2));
    let refused = elect(&cluster, &stubs[1], &[MASTER_STILL_EXIST]);
    assert_eq!((&refused.ext["masterBrokerId"], &refused.ext["masterEpoch"]), ("1", "1"));
    assert_eq!(&refused.ext["masterAddress"], stubs[0].address);
    stubs.remove(0).die();
    let after = wait_for("another master", TIMEOUT, || cluster.replicas().filter(|it| it.master_epoch == 2));
    assert!(after.master_id == 2 || after.master_id == 3, "{after:?}");
}

fn f2_two_of_three_controllers_down_decide_nothing_and_nothing_is_remembered(form: ControllerForm) {
    let mut cluster = group(form, &[]);
    let stubs = replicas(&cluster, 2);
    first_leads(&cluster, &stubs, &[1, 2]);
    let alone = cluster.wait_leader();
    let others = [(alone + 1) % 3, (alone + 2) % 3];
    others.iter().for_each(|it| cluster.controllers[*it].kill());
    // An operator elects replica 2, but no majority receives the command.
    let lost = stubs[1].request(1002).with_ext("designateElect", true);
    let answer = wire::call(&cluster.controllers[alone].address, lost, 5 * SECOND);
    assert!(answer.as_ref().map_or(true, |it| it.code != OK), "decided without a majority: {answer:?}");
    cluster.controllers[alone].kill();
    others.iter().for_each(|it| cluster.controllers[*it].launch());
    others.iter().for_each(|it| cluster.controllers[*it].wait_booted());
    let now = wait_for("the other two answer", TIMEOUT, || cluster.replicas());
    assert_eq!((now.master_id, now.master_epoch), (1, 1), "what no majority had is gone");
    // The new leader notices by itself that the master is inactive.
    stubs[0].fall_silent();
    let after = wait_for("another master", TIMEOUT, || cluster.replicas().filter(|it| it.master_epoch == 2));
    assert_eq!(after.master_id, 2);
}

fn f3_without_unclean_election_nobody_follows_until_the_member_returns(form: ControllerForm) {
    let cluster = group(form, &[]);
    let mut stubs = replicas(&cluster, 2);
    first_leads(&cluster, &stubs, &[1]);
    stubs.remove(0).die();
    wait_until("there is no master", TIMEOUT, || info(&cluster).is_some_and(|it| it["masterEpoch"] == 2));
    let now = info(&cluster).expect("the leader answers");
    assert!(now["masterBrokerId"].is_null(), "{now}");
    assert_eq!(now["inSyncReplicas"][0]["brokerId"], 1, "the set stays as it was: {now}");
    elect(&cluster, &stubs[0], &[ELECT_MASTER_FAILED]);
    let back = Stub::new(1, &cluster.controllers.iter().map(|it| it.address.clone()).collect::<Vec<_>>());
    register(&cluster, &back);
    // The replica asks for an election itself, unless the controllers were faster: they elect a master for such a set
    // by themselves.
    let answer = elect(&cluster, &back, &[OK, MASTER_STILL_EXIST]);
    assert_eq!((&answer.ext["masterBrokerId"], &answer.ext["masterEpoch"]), ("1", "3"));
}

fn f4_with_unclean_election_another_is_elected_alone(form: ControllerForm) {
    let cluster = group(form, &["enableElectUncleanMaster=true"]);
    let mut stubs = replicas(&cluster, 2);
    first_leads(&cluster, &stubs, &[1]);
    stubs.remove(0).die();
    let after = wait_for("another master", TIMEOUT, || cluster.replicas().filter(|it| it.master_id == 2));
    assert_eq!((after.master_epoch, after.in_sync), (2, BTreeSet::from([2])));
}

fn f5_another_leader_knows_master_epoch_and_set(form: ControllerForm) {
    let mut cluster = group(form, &[]);
    let stubs = replicas(&cluster, 3);
    let before = first_leads(&cluster, &stubs, &[1, 2, 3]);
    let leader = cluster.wait_leader();
    cluster.controllers[leader].kill();
    let after = wait_for("another leader answers", TIMEOUT, || cluster.replicas());
    assert_eq!(after, before);
}

fn f6_a_master_whose_heartbeats_stop_is_replaced(form: ControllerForm) {
    let cluster = group(form, &[]);
    let stubs = replicas(&cluster, 2);
    first_leads(&cluster, &stubs, &[1, 2]);
    let answer = elect(&cluster, &stubs[1], &[MASTER_STILL_EXIST]);
    assert_eq!(&answer.ext["masterBrokerId"], "1");
    stubs[0].fall_silent();
    let after = wait_for("another master", TIMEOUT, || cluster.replicas().filter(|it| it.master_id == 2));
    assert_eq!(after.master_epoch, 2);
}

fn f7_a_broker_without_a_second_heartbeat_is_reported_inactive(form: ControllerForm) {
    let mut cluster = group(form, &[]);
    let stubs = replicas(&cluster, 2);
    first_leads(&cluster, &stubs, &[1]);
    stubs[1].fall_silent();
    wait_until("the silent one is not", TIMEOUT, || alive(&cluster, 2) == Some(false));
    assert_eq!(alive(&cluster, 1), Some(true));
    // Each controller counts heartbeats itself, so the next leader gives the same answer.
    let leader = cluster.wait_leader();
    cluster.controllers[leader].kill();
    wait_until("the next leader says the same", TIMEOUT, || {
        alive(&cluster, 1) == Some(true) && alive(&cluster, 2) == Some(false)
    });
}

fn f8_configuration_is_changed_but_not_what_is_black_listed(form: ControllerForm) {
    let cluster = group(form, &[]);
    let controller = &cluster.controllers[0].address;
    let update = |line: &str| {
        let request = Frame::request(1009).with_body(line.as_bytes().to_vec());
        wire::call(controller, request, 5 * SECOND).expect("any controller answers")
    };
    assert_eq!(update("notifyBrokerRoleChanged=true").code, OK);
    for key in ["configStorePath", "rocketmqHome", "configBlackList"] {
        let refused = update(&format!("{key}=test"));
        assert_eq!(refused.code, NO_PERMISSION, "{key}: {refused:?}");
        assert_eq!(refused.remark.as_deref(), Some("Can not update config in black list."));
    }
}

/// Returns what the controller leader answers to 1006 about the set.
fn info(cluster: &Cluster) -> Option<serde_json::Value> {
    let request = Frame::request(1006).with_body(format!("[\"{BROKER_SET}\"]").into_bytes());
    let answer = at_leader(cluster, request).filter(|it| it.code == OK)?;
    let all: serde_json::Value = serde_json::from_slice(&answer.body).ok()?;
    let info = all["replicasInfoTable"][BROKER_SET].clone();
    assert!(!info.is_null(), "{CLUSTER_NAME}/{BROKER_SET} is not known: {all}");
    Some(info)
}

fn alive(cluster: &Cluster, id: i64) -> Option<bool> {
    let now = info(cluster)?;
    let all = ["inSyncReplicas", "notInSyncReplicas"].map(|it| now[it].as_array().cloned().unwrap_or_default());
    all.concat().iter().find(|it| it["brokerId"] == id)?["alive"].as_bool()
}
