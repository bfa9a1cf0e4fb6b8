//! Measures what waiting timers cost: memory, lateness and the time of a start.
//!
//! ```text
//! WAITING=1000000 cargo test -p baton-tests --test chaos timer_figures -- --ignored --nocapture
//! ```

use super::{now_ms, timer};
use baton_tests::cluster::Node;
use baton_tests::wire::Connection;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until};
use proto::Epoch;
use proto::message::Message;
use proto::properties::{self, REAL_QUEUE_ID, REAL_TOPIC, TIMER_DELIVER_MS, TIMER_OUT_MS, UNIQ_KEY};
use proto::topic::TIMER_TOPIC;
use std::time::{Duration, Instant};
use store::Store;

const HOUR_MS: i64 = 3_600_000;
/// The timers whose lateness is measured. One is due each millisecond.
const MEASURED: i64 = 10_000;
/// Messages that are written together.
const BATCH: i64 = 1_000;
/// Generous: the machine may be busy.
const LONG: Duration = Duration::from_secs(300);

#[test]
#[ignore = "minutes: a measurement"]
fn timer_figures() {
    let waiting = std::env::var("WAITING").ok().and_then(|it| it.parse().ok()).unwrap_or(1_000_000);
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() });
    cluster.nameservers[0].start();
    let broker = &mut cluster.brokers[0];
    let address = broker.address.clone();
    broker.start();
    wait_until("the broker creates a topic", TIMEOUT, || {
        queries::create_topic(&address, "measured", 1).is_ok_and(|it| it.code == queries::OK)
    });
    let before = broker.process().anonymous_kib();
    broker.stop();

    fill(broker, waiting);
    let started = Instant::now();
    broker.launch();
    // The last of them is overdue, so it is delivered when all have been read.
    wait_until("an overdue timer is delivered", LONG, || queries::queue_end(&address, "measured", 0) == Some(1));
    let (took, cpu) = (started.elapsed().as_millis(), broker.process().cpu_ms());
    println!("with {waiting} waiting timers a broker delivers {took} ms after its start, {cpu} ms of them computing");
    let after = broker.process().anonymous_kib();
    println!("they take {} MiB of memory", after.saturating_sub(before) / 1024);

    let begin = now_ms() + 30_000;
    let mut connection = Connection::open(&address, TIMEOUT).expect("the broker listens");
    for first in (0..MEASURED).step_by(BATCH as usize / 2) {
        let batch = first..first + BATCH / 2;
        batch.clone().for_each(|at| _ = connection.send(timer("measured", &at.to_string(), begin + at)).expect("sent"));
        batch.for_each(|_| assert_eq!(connection.receive(LONG).expect("an answer").code, queries::OK));
    }
    assert!(now_ms() < begin, "the machine is too busy: sent after the first was due");
    let before = broker.process().cpu_ms();
    wait_until("all are delivered", LONG, || queries::queue_end(&address, "measured", 0) == Some(MEASURED + 1));
    let cpu = broker.process().cpu_ms() - before;
    let found = queries::read_queue(&address, "measured", 0).expect("the messages");
    let due =
        |text: &str| properties::get(text, TIMER_DELIVER_MS).and_then(|it| it.parse::<i64>().ok()).expect("a time");
    let mut late: Vec<_> = found[1..].iter().map(|it| it.store_timestamp - due(&it.properties)).collect();
    late.sort_unstable();
    let at = |share: usize| late[(late.len() - 1) * share / 1000];
    println!("{MEASURED} timers came late by ms: p50 {}, p99 {}, most {}", at(500), at(990), at(1000));
    println!("for them the broker computed {cpu} ms");
}

/// Writes timers into the store of a broker that does not run. They are due in an hour, except the last one.
fn fill(broker: &Node, count: i64) {
    let config = broker::Config {
        store_path_root_dir: Some(broker.store().display().to_string()),
        mapped_file_size_commit_log: 16 << 20,
        ..broker::Config::default()
    };
    let (store, _) = Store::open(config.store()).expect("a store");
    store.seal_tail().expect("sealed");
    store.open_writes(Epoch(0));
    let (host, now) = ("127.0.0.1:1".parse().expect("an address"), now_ms());
    let waiting = |at: i64| {
        let due = if at == count - 1 { now } else { now + HOUR_MS + at * 7919 % HOUR_MS };
        Message {
            topic: TIMER_TOPIC.into(),
            queue_id: 0,
            flag: 0,
            sys_flag: 0,
            born_timestamp: now,
            born_host: host,
            store_host: host,
            reconsume_times: 0,
            prepared_transaction_offset: 0,
            body: "x".into(),
            properties: properties::build([
                (UNIQ_KEY, at.to_string().as_str()),
                (TIMER_OUT_MS, &due.to_string()),
                (REAL_TOPIC, "measured"),
                (REAL_QUEUE_ID, "0"),
            ]),
        }
    };
    for first in (0..count).step_by(BATCH as usize) {
        let batch: Vec<_> = (first..count.min(first + BATCH)).map(waiting).collect();
        store.append(&batch).expect("appended");
    }
    wait_until("the queue has them", LONG, || store.dispatch_behind() == 0);
    store.shutdown().expect("a clean end");
    // The broker has read and counted them when they came.
    let progress = serde_json::json!({ "timers": { "readTo": count, "waiting": { "measured": count } } });
    std::fs::write(broker.store().join("config/delayOffset.json"), progress.to_string()).expect("written");
}
