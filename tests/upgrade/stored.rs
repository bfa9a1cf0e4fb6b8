//! Today's programs open what each release has stored. [`crate::record`] tells the story of that data.

use crate::record::{ARCHIVE, ORDERS, spec};
use crate::version::version;
use crate::{Programs, fixtures, released_formats, shell};
use baton_tests::{Cluster, TIMEOUT, queries, wait_for};
use proto::release::LOWEST_VERSION;
use serde_json::Value;
use std::path::Path;

fn unpack(format: u32, folder: &Path) {
    shell(folder, &format!("mkdir fixture; tar -C fixture -xzf '{}'", fixtures(format).join(ARCHIVE).display()));
}

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&std::fs::read(path).expect("a file")).expect("JSON")
}

/// The replicated state that today's programs read in a directory.
fn state_in(directory: &Path) -> Value {
    let file = directory.with_extension("today");
    Programs::today().run(&format!("mqcontroller backup --dir {} --to {}", directory.display(), file.display()));
    read_json(&file)["replicas"].take()
}

/// Panics unless `today` has all that `released` has.
#[track_caller]
fn assert_contains(today: &Value, released: &Value, path: &str) {
    match released {
        Value::Object(fields) => {
            fields.iter().for_each(|(key, it)| assert_contains(&today[key], it, &format!("{path}.{key}")))
        }
        _ => assert_eq!(today, released, "{path}"),
    }
}

/// The indexes of a set's events in the Raft log, without those of refusals, which format 1 recorded more often.
fn events(state: &Value, set: &str) -> Vec<Value> {
    let log = state["memories"].get(set).unwrap_or(&state["sets"][set]["events"]);
    let all = log["events"].as_array().expect("events").iter();
    all.filter(|it| it["what"].get("refused").is_none()).map(|it| it["index"].clone()).collect()
}

#[test]
fn a_log_and_a_snapshot_give_the_state_that_their_release_has_read_in_them() {
    for format in released_formats() {
        let folder = tempfile::tempdir().expect("a folder");
        unpack(format, folder.path());
        for name in ["log", "snapshot"] {
            let directory = folder.path().join("fixture").join(name);
            let (today, mut released) =
                (state_in(&directory), read_json(&directory.with_extension("json"))["replicas"].take());
            for set in ["broker-a", "broker-b"] {
                assert_eq!(events(&today, set), events(&released, set), "format {format}, {name}, {set}");
                if format == 1 {
                    // The events have the history, and they move the revision too.
                    released["sets"][set]
                        .as_object_mut()
                        .expect("a set")
                        .retain(|it, _| it != "history" && it != "revision");
                }
            }
            released.as_object_mut().expect("a state").remove("memories");
            assert_contains(&today, &released, &format!("format {format}, {name}: replicas"));
        }
    }
}

#[test]
fn a_backup_is_restored_with_its_history() {
    for format in released_formats() {
        let folder = tempfile::tempdir().expect("a folder");
        unpack(format, folder.path());
        let (file, directory) = (folder.path().join("fixture/log.json"), folder.path().join("restored"));
        let mut restore = std::process::Command::new(baton_tests::process::binary("mqcontroller"));
        restore.args(["restore", "--id", "n0", "--address", "h:1", "--confirm", "the other controllers are gone"]);
        let restored = restore.arg("--from").arg(&file).arg("--dir").arg(&directory).output().expect("it runs");
        assert!(restored.status.success(), "{restored:?}");
        let (today, released) = (state_in(&directory), read_json(&file)["replicas"].take());
        assert_eq!(events(&today, "broker-a"), events(&released, "broker-a"), "format {format}");
        assert_contains(&today["sets"]["broker-a"]["replicas"], &released["sets"]["broker-a"]["replicas"], "replicas");
    }
}

#[test]
fn a_cluster_goes_on_with_every_acknowledged_message_and_no_deleted_one() {
    for format in released_formats() {
        let mut cluster = Cluster::prepare(&spec());
        unpack(format, cluster.folder());
        shell(
            cluster.folder(),
            "mv fixture/log controller-n0/store; for it in broker-n?; do mv fixture/$it $it/store; done",
        );
        let master = std::fs::read_to_string(cluster.folder().join("fixture/master")).expect("a file");
        let master: usize = master.parse().expect("a number");
        cluster.nameservers[0].start();
        cluster.controllers[0].start();
        cluster.brokers[master].start();
        assert_eq!(cluster.wait_master(), master, "format {format}");
        assert!(!cluster.brokers[master].output().contains("rebuilding"), "format {format}: the queues were sound");
        cluster.brokers.iter_mut().filter(|it| !it.runs()).for_each(|it| it.start());
        cluster.wait_whole();
        assert_eq!(version(&cluster), format.max(LOWEST_VERSION), "format {format}");
        cluster.create_topic("deleted", 1);
        check_messages(&cluster, format);

        let released = std::fs::read_to_string(cluster.folder().join("fixture/history")).expect("a file");
        let today = cluster.mqadmin_says(&["history", "-b", "broker-a", "-m", "100"]);
        let times = released.lines().filter(|it| it.contains("master ") && !it.contains("refused")).map(|it| &it[..23]);
        assert!(times.clone().count() > 4 && times.clone().all(|it| today.contains(it)), "{released}\n{today}");

        // The queues are built anew from the log, which still has the deleted messages.
        cluster.brokers[master].stop();
        std::fs::remove_dir_all(cluster.brokers[master].store().join("consumequeue")).expect("the queues");
        cluster.brokers[master].start();
        cluster.switch_to(master);
        check_messages(&cluster, format);
    }
}

#[track_caller]
fn check_messages(cluster: &Cluster, format: u32) {
    let master = &cluster.brokers[cluster.wait_master()].address;
    let bodies = |topic| {
        let records = wait_for("the master serves the queue", TIMEOUT, || queries::read_queue(master, topic, 0));
        records.iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()).collect::<Vec<_>>()
    };
    // A master serves while it builds its queues, in the order of the log. This topic has the last message.
    wait_for("the queues are built", TIMEOUT, || bodies("again").pop());
    assert_eq!(bodies("orders"), (0..ORDERS).map(|it| it.to_string()).collect::<Vec<_>>(), "format {format}");
    assert_eq!((bodies("deleted"), bodies("again")), (vec![], vec!["new".to_owned()]), "format {format}");
    assert_eq!(queries::committed_offset(master, "readers", "orders", 0), Some(7), "format {format}");
}
