//! A master dies with bytes that no slave has. When it returns, they are cut at the right byte and kept (S9).

use baton_tests::wire::Connection;
use baton_tests::{Cluster, ClusterSpec, Load, SECOND, TIMEOUT, logs, queries, wait_for, wait_until};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// More bytes than the socket buffers to two stopped slaves hold, so neither slave can receive the end of the tail.
const TAIL: i64 = 48 * 1024 * 1024;
const BODY: usize = 256 * 1024;

#[test]
fn an_old_masters_diverged_tail_is_cut_at_the_right_byte_and_kept() {
    // The master must not remove the stopped slaves from the set. Alone in the set it could acknowledge the tail.
    let spec = ClusterSpec::one_controller()
        .broker_key("haMaxTimeSlaveNotCatchup=120000")
        .broker_key("haHousekeepingInterval=120000");
    let mut cluster = Cluster::start(spec);
    cluster.create_topic("orders", 3);
    let load = Load::start(cluster.nameserver(), "orders", 2);
    load.wait_progress(50);
    let history = load.stop();
    cluster.wait_equal_logs();
    let before = cluster.wait_whole();

    let old = cluster.wait_master();
    let slaves = [(old + 1) % 3, (old + 2) % 3];
    slaves.iter().for_each(|it| cluster.brokers[*it].pause());
    let end = append_unacknowledged_tail(&cluster.brokers[old].address);
    cluster.brokers[old].kill();
    slaves.iter().for_each(|it| cluster.brokers[*it].resume());
    let after = cluster.wait_master_after(before.master_epoch);

    // The new master's epoch begins where its log ended: after the last byte that both logs have.
    let new = cluster.broker_at(&after.master_address).expect("one of ours");
    let cut = wait_for("the new master's epochs", TIMEOUT, || {
        let entries = queries::epochs(&cluster.brokers[new].address)?.entries;
        entries.iter().find(|it| it.0 == after.master_epoch).map(|it| it.1)
    });
    assert!(cut < end, "no divergence: the slaves got all of the tail ({cut} of {end})");
    let lost = logs::read(&cluster.brokers[old].commit_log(), cut, end);
    let shared = logs::read(&cluster.brokers[old].commit_log(), 0, cut);

    cluster.create_topic("orders-after", 1);
    let load = Load::start(cluster.nameserver(), "orders-after", 1);
    load.wait_progress(20);
    cluster.brokers[old].start();
    cluster.wait_whole();
    load.wait_progress(20);
    load.stop().check(cluster.nameserver());
    history.check(cluster.nameserver());

    cluster.assert_one_log();
    let now = logs::read(&cluster.brokers[old].commit_log(), 0, cut);
    assert!(now == shared, "bytes before the cut at {cut} were changed");
    let kept = kept_tail(&cluster.brokers[old].store());
    let name = kept.file_name().expect("a file").to_string_lossy().into_owned();
    assert!(name.ends_with(&format!("-{cut}-{end}")), "{name}: want <epoch>-{cut}-{end}");
    // There is one kept file for each file of the log, from the cut on. The last one may be longer than the tail.
    let mut files: Vec<_> = std::fs::read_dir(&kept).expect("a folder").map(|it| it.expect("a file").path()).collect();
    files.sort();
    let bytes: Vec<u8> = files.iter().flat_map(|it| std::fs::read(it).expect("readable")).collect();
    assert!(bytes.starts_with(&lost), "{name} must hold the bytes that were cut");
}

/// Sends until the master's log has grown by [`TAIL`]. None of the sends may be acknowledged. Returns the log's end.
fn append_unacknowledged_tail(master: &str) -> i64 {
    let start = queries::epochs(master).expect("the master tells its log end").max_offset;
    let mut connection = Connection::open(master, SECOND).expect("the master accepts connections");
    for _ in 0..TAIL / BODY as i64 + 1 {
        connection.send(queries::send_request("orders", 2, vec![b'x'; BODY])).expect("the master reads");
    }
    wait_until("the tail is in the master's log", TIMEOUT, || {
        queries::epochs(master).is_some_and(|it| it.max_offset - start > TAIL)
    });
    let end = wait_for("the master's log has come to rest", TIMEOUT, || {
        let first = queries::epochs(master)?.max_offset;
        std::thread::sleep(Duration::from_millis(100));
        (queries::epochs(master)?.max_offset == first).then_some(first)
    });
    // Sends that have timed out may have answers by now, but none may be SEND_OK.
    loop {
        match connection.receive(Duration::from_millis(100)) {
            Ok(answer) => assert_ne!(answer.code, queries::OK, "acknowledged without its slaves (S3)"),
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::TimedOut, "{error}");
                return end;
            }
        }
    }
}

/// Returns the folder below `truncated/` with the one tail that was kept.
fn kept_tail(store: &Path) -> PathBuf {
    let folder = store.join("truncated");
    let entries = std::fs::read_dir(&folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    let kept: Vec<_> = entries.map(|it| it.expect("entry").path()).collect();
    assert_eq!(kept.len(), 1, "{kept:?}");
    kept[0].clone()
}
