//! A disk changes what lies outside a message's body: its header, its properties or its queue entry. The store's own
//! tests change each byte in turn.

use super::damaged_log::{change_before_body, wait_places};
use baton_tests::cluster::{CLUSTER_NAME, Node};
use baton_tests::{Cluster, ClusterSpec, Load, TIMEOUT, http, logs, queries, wait_for};
use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;

const ENTRY_SIZE: u64 = 20;
/// How far some fields lie before the body.
const RECONSUME_TIMES: usize = 13;
const BORN_TIMESTAMP: usize = 42;
const QUEUE_OFFSET: usize = 61;

/// Returns the cluster and a slave of it, which is stopped.
fn with_a_stopped_slave() -> (Cluster, usize) {
    let mut cluster = Cluster::start(ClusterSpec { brokers: 2, ..ClusterSpec::one_controller() });
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(200);
    load.stop();
    cluster.wait_equal_logs();
    let slave = 1 - cluster.wait_master();
    assert!(cluster.brokers[slave].stop().success());
    (cluster, slave)
}

fn damage(node: &Node) {
    change_before_body(node, &[20], RECONSUME_TIMES);
    change_before_body(node, &[40], BORN_TIMESTAMP);
    change_before_body(node, &[60], QUEUE_OFFSET);
    let (_, path) = &logs::files(&node.store().join("consumequeue/orders/0"))[0];
    let queue = OpenOptions::new().read(true).write(true).open(path).expect("the queue's first file");
    let mut entry = [0; ENTRY_SIZE as usize];
    queue.read_exact_at(&mut entry, 81 * ENTRY_SIZE).expect("an entry");
    queue.write_all_at(&entry, 80 * ENTRY_SIZE).expect("the file is ours");
}

#[test]
fn a_consumer_gets_the_original_of_a_changed_header_and_of_a_changed_queue_entry() {
    let (mut cluster, damaged) = with_a_stopped_slave();
    let originals = queries::read_queue(&cluster.brokers[1 - damaged].address, "orders", 0).expect("the master serves");
    damage(&cluster.brokers[damaged]);
    cluster.brokers[damaged].start();
    cluster.switch_to(damaged);
    let address = &cluster.brokers[damaged].address;
    let read = wait_for("the whole queue is read", TIMEOUT, || {
        queries::read_queue(address, "orders", 0).filter(|read| read.len() >= originals.len())
    });
    assert!(read == originals, "a consumer got a changed message");
    wait_places(&cluster.brokers[damaged], "repaired", 3.0);
    assert_eq!(http::metric(address, "baton_corrected_queue_entries"), Some(1.0));
    cluster.assert_one_log();
}

#[test]
fn the_scrubber_repairs_what_nobody_reads() {
    let (mut cluster, damaged) = with_a_stopped_slave();
    damage(&cluster.brokers[damaged]);
    cluster.brokers[damaged].start();
    cluster.wait_whole();
    let address = &cluster.brokers[damaged].address;
    let row = wait_for("both replicas are scrubbed", TIMEOUT, || {
        let table = cluster.mqadmin_line(&format!("scrub -c {CLUSTER_NAME}")).ok()?;
        table.lines().find(|row| row.starts_with(address.as_str())).map(str::to_owned)
    });
    let [_, verified, total, rest @ ..] = &row.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{row}") };
    assert_eq!(verified, total);
    assert_eq!(rest, ["0", "3", "1", "0", "0"], "without checksums, repaired, corrected, open, lost");
    cluster.assert_one_log();
}

#[test]
fn slaves_keep_their_logs_under_a_new_master_whose_newest_message_is_damaged() {
    let cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 1);
    let load = Load::start(cluster.nameserver(), "orders", 1);
    load.wait_progress(100);
    load.stop();
    cluster.wait_equal_logs();
    let master = cluster.wait_master();
    let originals = queries::read_queue(&cluster.brokers[master].address, "orders", 0).expect("the master serves");
    let damaged = (master + 1) % 3;
    change_before_body(&cluster.brokers[damaged], &[originals.len() - 1], BORN_TIMESTAMP);
    cluster.switch_to(damaged);
    cluster.wait_whole();
    let read = wait_for("the whole queue is read", TIMEOUT, || {
        queries::read_queue(&cluster.brokers[damaged].address, "orders", 0).filter(|it| it.len() >= originals.len())
    });
    assert!(read == originals, "a consumer got a changed message");
    assert!(cluster.brokers.iter().all(|it| !it.output().contains("cut the log")));
    cluster.assert_one_log();
}
