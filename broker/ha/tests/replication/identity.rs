//! RocketMQ's scenarios D2 to D9 of how a broker gets its id (tests/SCENARIOS.md). Each test looks at the files after a
//! failed step, and at what the next start does with them.

use crate::cluster::*;
use proto::BrokerId;
use proto::code::request;
use std::path::{Path, PathBuf};

const IDENTITY: &str = "brokerIdentity";
const TEMPORARY: &str = "brokerIdentity-temp";

fn read(root: &Path, name: &str) -> Option<String> {
    std::fs::read_to_string(root.join(name)).ok()
}

fn root(controller: &FakeController) -> PathBuf {
    controller.folder.path().join("a")
}

/// Checks that the broker has id 1, is registered and is the master.
async fn runs(controller: &FakeController, broker: &Broker) {
    assert_eq!(broker.id().await, BrokerId(1));
    wait("it is registered and leads", || broker.is_master()).await;
    assert_eq!(controller.registered(BrokerId(1)).as_deref(), Some("a:10911"));
    assert_eq!(read(&root(controller), IDENTITY).as_deref(), Some("c#broker-a#1"));
    assert_eq!(read(&root(controller), TEMPORARY), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d3_a_new_broker_gets_an_id_and_registers() {
    let controller = FakeController::start().await;
    let broker = Broker::start(&controller, "a").await;
    runs(&controller, &broker).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d4_a_restart_under_another_name_is_refused_by_name() {
    let controller = FakeController::start().await;
    let broker = Broker::start(&controller, "a").await;
    runs(&controller, &broker).await;
    broker.stop().await;
    for (identity, name) in [("c#broker-b#1", "c/broker-b"), ("other#broker-a#1", "other/broker-a")] {
        std::fs::write(root(&controller).join(IDENTITY), identity).unwrap();
        let refused = Broker::try_start(&controller.address, &root(&controller)).await.err().unwrap().to_string();
        assert!(refused.contains(&format!("replica 1 of {name}")), "{refused}");
        assert_eq!(read(&root(&controller), IDENTITY).as_deref(), Some(identity), "and nothing is changed");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d5_without_a_next_id_there_are_no_files() {
    let controller = FakeController::start().await;
    controller.fail(Some(request::CONTROLLER_GET_NEXT_BROKER_ID));
    let broker = Broker::start(&controller, "a").await;
    wait("it has asked more than once", || controller.failed() > 1).await;
    assert_eq!(broker.replication.state().borrow().broker_id, BrokerId(0));
    assert_eq!((read(&root(&controller), IDENTITY), read(&root(&controller), TEMPORARY)), (None, None));
    controller.fail(None);
    runs(&controller, &broker).await;
    broker.stop().await;
}

/// If the broker applied for an id that it cannot write down, the controllers would grant the id and the broker would
/// forget it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d6_without_a_temporary_file_no_id_is_applied_for() {
    let controller = FakeController::start().await;
    // A folder in place of the file makes the write fail, even for root.
    std::fs::create_dir_all(root(&controller).join(TEMPORARY)).unwrap();
    let started = Broker::try_start(&controller.address, &root(&controller)).await;
    let refused = started.err().expect("it does not start").to_string();
    assert!(refused.contains(TEMPORARY), "{refused}");
    assert_eq!(controller.registered(BrokerId(1)), None);
    assert_eq!(read(&root(&controller), IDENTITY), None);
    std::fs::remove_dir(root(&controller).join(TEMPORARY)).unwrap();
    let broker = Broker::start(&controller, "a").await;
    runs(&controller, &broker).await;
    broker.stop().await;
}

/// After an error the broker goes on applying for the same id. After "taken" it asks for another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d7_an_application_that_fails_leaves_no_identity() {
    let controller = FakeController::start().await;
    controller.fail(Some(request::CONTROLLER_APPLY_BROKER_ID));
    let broker = Broker::start(&controller, "a").await;
    wait("it has applied more than once", || controller.failed() > 1).await;
    assert_eq!(read(&root(&controller), IDENTITY), None);
    assert!(read(&root(&controller), TEMPORARY).is_some_and(|it| it.starts_with("c#broker-a#1#a:10911;")));
    controller.fail(None);
    runs(&controller, &broker).await;
    broker.stop().await;

    // Another broker has been given the id of the temporary file meanwhile.
    let second = controller.folder.path().join("b");
    std::fs::create_dir_all(&second).unwrap();
    std::fs::write(second.join(TEMPORARY), "c#broker-a#1#b:10911;1").unwrap();
    let broker = Broker::start(&controller, "b").await;
    assert_eq!(broker.id().await, BrokerId(2), "the taken id is given up, another asked for");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d8_an_identity_that_cannot_be_written_is_completed_by_the_next_start() {
    let controller = FakeController::start().await;
    controller.fail(Some(request::CONTROLLER_APPLY_BROKER_ID));
    let broker = Broker::start(&controller, "a").await;
    wait("it applies", || controller.failed() > 0).await;
    let applied_for = read(&root(&controller), TEMPORARY);
    assert!(applied_for.is_some());
    // With a folder in place of the file the granted id cannot be written. The temporary file keeps the id.
    std::fs::create_dir(root(&controller).join(IDENTITY)).unwrap();
    controller.fail(None);
    wait("the id is granted", || controller.knows(BrokerId(1))).await;
    broker.stop().await;
    assert_eq!(read(&root(&controller), TEMPORARY), applied_for);
    std::fs::remove_dir(root(&controller).join(IDENTITY)).unwrap();
    let broker = Broker::start(&controller, "a").await;
    runs(&controller, &broker).await;
    broker.stop().await;
}

/// A broker whose disk refused a write once takes part again without a restart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_identity_that_cannot_be_written_is_completed_as_soon_as_it_can_be() {
    let controller = FakeController::start().await;
    controller.fail(Some(request::CONTROLLER_APPLY_BROKER_ID));
    let broker = Broker::start(&controller, "a").await;
    wait("it applies", || controller.failed() > 0).await;
    std::fs::create_dir(root(&controller).join(IDENTITY)).unwrap();
    controller.fail(None);
    wait("the id is granted", || controller.knows(BrokerId(1))).await;
    // The failed write leaves no trace. It is over when another broker has done the same, and everything before it.
    let others = FakeController::start().await;
    let other = Broker::start(&others, "a").await;
    runs(&others, &other).await;
    other.stop().await;
    std::fs::remove_dir(root(&controller).join(IDENTITY)).unwrap();
    runs(&controller, &broker).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d9_a_registration_that_fails_keeps_the_id() {
    let controller = FakeController::start().await;
    controller.fail(Some(request::CONTROLLER_REGISTER_BROKER));
    let broker = Broker::start(&controller, "a").await;
    wait("it has tried to register", || controller.failed() > 0).await;
    assert_eq!(read(&root(&controller), IDENTITY).as_deref(), Some("c#broker-a#1"));
    assert_eq!(read(&root(&controller), TEMPORARY), None);
    broker.stop().await;
    controller.fail(None);
    let broker = Broker::start(&controller, "a").await;
    runs(&controller, &broker).await;
    broker.stop().await;
}

/// Baton looks up the name at each connection, so it has no list that an empty answer could replace.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d2_a_controller_is_found_by_its_name() {
    let controller = FakeController::start().await;
    let named = controller.address.replace("127.0.0.1", "localhost");
    let broker = Broker::try_start(&named, &root(&controller)).await.unwrap();
    runs(&controller, &broker).await;
    broker.stop().await;
}
