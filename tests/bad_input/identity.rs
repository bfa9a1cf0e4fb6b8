//! Processes that use the identity or the files of another one.

use crate::{assert_lines, assert_names, refusal_of};
use baton_tests::cluster::{Node, broker_config, controller_config, free_port};
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, queries};

fn single_controller() -> Cluster {
    Cluster::start(ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() })
}

#[test]
fn a_controllers_data_directory_of_another_node_is_refused() {
    let folder = tempfile::tempdir().expect("temporary folder");
    let (a, b) = (free_port(), free_port());
    let peers = format!("n0-127.0.0.1:{a};n1-127.0.0.1:{b}");
    let config = controller_config(folder.path(), "shared", &peers, 0, &[]);
    let mut first = Node::new(folder.path(), "first", "mqcontroller", &format!("127.0.0.1:{a}"), &config);
    first.start();
    // Two controllers at the same time on one directory. Each has a port and an id of its own.
    let config = controller_config(folder.path(), "shared", &peers, 1, &[]);
    let second = Node::new(folder.path(), "second", "mqcontroller", &format!("127.0.0.1:{b}"), &config);
    let store = folder.path().join("shared/store").display().to_string();
    assert_names(&refusal_of(&second, "mqcontroller"), &[&store]);
    // Then one after the other: n1 must not take over the promises of n0.
    assert_eq!(first.stop().code(), Some(0));
    assert_names(&refusal_of(&second, "mqcontroller"), &[&store, "n0", "n1"]);
}

#[test]
fn a_second_controller_with_a_taken_id_does_not_start() {
    let cluster = single_controller();
    let config = std::fs::read_to_string(cluster.controllers[0].config()).expect("its configuration");
    let other_store = config.replace("controller-n0/store", "twin/store");
    let twin = Node::new(cluster.folder(), "twin", "mqcontroller", "", &other_store);
    assert_names(&refusal_of(&twin, "mqcontroller"), &[&cluster.controllers[0].address]);
    assert_eq!(cluster.leader(), Some(0), "the first one goes on");
}

fn stopped_with_messages() -> Cluster {
    let mut cluster = single_controller();
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(1);
    load.stop();
    assert!(cluster.brokers[0].stop().success());
    cluster
}

/// RocketMQ's users pass on the advice to delete this file.
#[test]
fn a_log_whose_epoch_file_was_deleted_is_refused() {
    let mut cluster = stopped_with_messages();
    let broker = &mut cluster.brokers[0];
    std::fs::remove_file(broker.store().join("epochFileCheckpoint")).expect("the file");
    assert_names(&refusal_of(broker, "mqbroker"), &["epochFileCheckpoint", "is missing"]);
    // A wrong `storePathEpochFile` hides this file too.
    std::fs::remove_file(broker.store().join("epochPromise")).expect("the file");
    assert_names(&refusal_of(broker, "mqbroker"), &["storePathEpochFile", "Choose the log that stays"]);
    std::fs::write(broker.store().join("epochFileCheckpoint"), "0\n0\n").expect("room for a file");
    broker.start();
    cluster.wait_whole();
}

#[test]
fn a_master_names_the_topics_that_the_backup_of_its_table_lacks() {
    let mut cluster = stopped_with_messages();
    let broker = &mut cluster.brokers[0];
    for (file, text) in [("config/topics.json", ""), ("config/topics.json.bak", "{}")] {
        std::fs::write(broker.store().join(file), text).expect("room for a file");
    }
    broker.launch();
    broker.process().wait_for_output(r#"a table's backup topics={"orders"}"#, TIMEOUT);
}

#[test]
fn a_log_without_tables_and_queues_is_refused() {
    let mut cluster = stopped_with_messages();
    let broker = &mut cluster.brokers[0];
    for folder in ["config", "consumequeue"] {
        std::fs::remove_dir_all(broker.store().join(folder)).expect("the folder");
    }
    broker.launch();
    broker.process().wait_for_output("topics.json is missing", TIMEOUT);
}

/// The start would cut the history to the empty log. The real log would then count as the oldest.
#[test]
fn an_epoch_file_without_its_store_is_refused() {
    let mut cluster = single_controller();
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(1);
    load.stop();
    let epoch = cluster.wait_whole().master_epoch;
    cluster.brokers[0].kill();
    cluster.brokers[0].start();
    cluster.wait_master_after(epoch);
    let broker = &mut cluster.brokers[0];
    broker.process().wait_for_output("this replica is master", TIMEOUT);
    broker.kill();
    let file = broker.store().join("epochFileCheckpoint");
    let epochs = std::fs::read(&file).expect("the file");
    std::fs::remove_dir_all(broker.store()).and_then(|()| std::fs::create_dir(broker.store())).expect("the store");
    std::fs::write(&file, &epochs).expect("room for a file");
    assert_names(&refusal_of(broker, "mqbroker"), &["epochFileCheckpoint", "the store is new"]);
    assert_eq!(std::fs::read(&file).expect("the file"), epochs);
}

#[test]
fn a_store_directory_in_use_is_refused() {
    let cluster = single_controller();
    let config = std::fs::read_to_string(cluster.brokers[0].config()).expect("its configuration");
    let config = format!("{config}\nlistenPort={}\nhaListenPort={}\n", free_port(), free_port());
    let thief = Node::new(cluster.folder(), "thief", "mqbroker", "", &config);
    let store = cluster.brokers[0].store().display().to_string();
    let refusal = refusal_of(&thief, "mqbroker");
    assert_names(&refusal, &[&store]);
    assert_lines(&refusal, &thief, &["storePathRootDir"]);
    let own_root = format!("{config}storePathRootDir={}\n", cluster.folder().join("own").display());
    let thief = Node::new(cluster.folder(), "log-thief", "mqbroker", "", &own_root);
    assert_lines(&refusal_of(&thief, "mqbroker"), &thief, &["storePathCommitLog"]);
    assert!(queries::epochs(&cluster.brokers[0].address).is_some(), "the first one goes on");
}

/// An identity file that was copied from a live replica, with the same name and id. The controllers recognize the real
/// replica by its check code.
#[test]
fn a_second_broker_with_a_taken_name_and_id_never_joins() {
    let cluster = single_controller();
    let real = cluster.wait_whole();
    let lines: Vec<String> = [
        "brokerId=-1".to_owned(),
        "brokerRole=SLAVE".to_owned(),
        "enableControllerMode=true".to_owned(),
        format!("controllerAddr={}", cluster.controller_list()),
    ]
    .into();
    let port = free_port();
    let nameservers = [cluster.nameserver().to_owned()];
    let config = broker_config(cluster.folder(), "impostor", "broker-a", port, &nameservers, &lines);
    let mut impostor = Node::new(cluster.folder(), "impostor", "mqbroker", &format!("127.0.0.1:{port}"), &config);
    std::fs::create_dir_all(impostor.store()).expect("store folder");
    let identity = cluster.brokers[0].store().join("brokerIdentity");
    std::fs::copy(identity, impostor.store().join("brokerIdentity")).expect("the real one's identity file");
    std::fs::write(impostor.store().join("acceptCommitLog"), "").expect("room for a file");
    impostor.launch();
    let real_address = &cluster.brokers[0].address;
    let message = format!("is in use by the live broker at {real_address}. Either this store is a copy");
    impostor.process().wait_for_output(&message, TIMEOUT);
    let now = cluster.wait_whole();
    assert_eq!(
        (now.master_id, now.master_address),
        (real.master_id, real.master_address),
        "the real one is still served"
    );
}
