//! Messages with a chosen time of delivery when their master dies.

mod figures;

use baton_tests::process::binary;
use baton_tests::small_disk::on_small_disk;
use baton_tests::wire::call;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_for, wait_until};
use proto::properties::{self, TIMER_DELAY_MS, TIMER_DELIVER_MS, UNIQ_KEY};
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const PROMPT: Duration = Duration::from_secs(5);

fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as i64
}

fn cluster() -> Cluster {
    let cluster = Cluster::start(ClusterSpec::one_controller().broker_key("recallMessageEnable=true"));
    cluster.create_topic("orders", 1);
    cluster
}

/// A message that is due at `due`.
fn timer(topic: &str, body: &str, due: i64) -> Frame {
    let properties = properties::build([(UNIQ_KEY, body), (TIMER_DELIVER_MS, &due.to_string())]);
    queries::send_request(topic, 0, body.to_owned()).with_ext("i", properties)
}

/// A message that is due after this delay. It waits in any case, whereas a time may have passed when it arrives.
fn delayed_timer(body: &str, delay_ms: i64) -> Frame {
    let properties = properties::build([(UNIQ_KEY, body), (TIMER_DELAY_MS, &delay_ms.to_string())]);
    queries::send_request("orders", 0, body.to_owned()).with_ext("i", properties)
}

/// Sends a timer to this replica. Returns the handle to recall it.
fn send(cluster: &Cluster, replica: usize, timer: &Frame) -> String {
    wait_for("a timer is acknowledged", TIMEOUT, || {
        let answer = call(&cluster.brokers[replica].address, timer.clone(), PROMPT).ok()?;
        answer.ext.get("recallHandle").filter(|_| answer.code == queries::OK).map(str::to_owned)
    })
}

/// Waits until all these messages are delivered. Returns how often each one was. None may come before its time.
#[track_caller]
fn wait_delivered(cluster: &Cluster, wanted: &BTreeMap<String, i64>) -> BTreeMap<String, usize> {
    wait_for("every timer is delivered", TIMEOUT, || {
        let all = queries::read_queue(&cluster.brokers[cluster.master()?].address, "orders", 0)?;
        let mut found = BTreeMap::new();
        for record in all {
            let body = String::from_utf8_lossy(&record.body).into_owned();
            let due = wanted.get(&body).unwrap_or_else(|| panic!("`{body}` was recalled, and came"));
            assert!(record.store_timestamp >= *due, "`{body}` came {} ms early", due - record.store_timestamp);
            *found.entry(body).or_default() += 1;
        }
        wanted.keys().all(|it| found.contains_key(it)).then_some(found)
    })
}

/// Both replicas that stay take the sends and recalls of a client that does not know the master.
#[test]
fn timers_and_recalls_outlive_their_master() {
    let mut cluster = cluster();
    let before = cluster.wait_whole();
    let master = cluster.wait_master();
    let slave = (master + 1) % cluster.brokers.len();
    let due = now_ms() + 8000;
    let mut wanted: BTreeMap<_, _> = (0..100).map(|at| (format!("message {at}"), due + at)).collect();
    let handles: Vec<_> =
        wanted.iter().map(|(body, due)| send(&cluster, slave, &timer("orders", body, *due))).collect();
    for handle in &handles[..10] {
        let recall = Frame::request(370).with_ext("topic", "orders").with_ext("recallHandle", handle);
        let answer = call(&cluster.brokers[slave].address, recall, PROMPT).expect("an answer");
        assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
    }
    wanted = wanted.into_iter().skip(10).collect();
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    wait_delivered(&cluster, &wanted);
}

/// What the slaves know to be delivered is not delivered again. What was not delivered is not lost.
#[test]
fn a_failover_among_timers_goes_on_where_the_old_master_was() {
    let mut cluster = cluster();
    let before = cluster.wait_whole();
    let master = cluster.wait_master();
    let mut wanted = BTreeMap::new();
    let mut send_some = |cluster: &Cluster, from: usize, after_ms: i64| {
        for at in from..from + 200 {
            let (body, due) = (format!("message {at}"), now_ms() + after_ms);
            send(cluster, master, &delayed_timer(&body, after_ms));
            wanted.insert(body, due);
        }
        wanted.clone()
    };
    let first = send_some(&cluster, 0, 100);
    wait_delivered(&cluster, &first);
    wait_until("every replica knows that all timers are delivered", TIMEOUT, || {
        cluster.brokers.iter().all(|it| first_open(&it.address) == Some(200))
    });
    // When the master dies, some of these are delivered and some are not.
    let all = send_some(&cluster, 200, 1000);
    cluster.brokers[master].kill();
    cluster.wait_master_after(before.master_epoch);
    let found = wait_delivered(&cluster, &all);
    let repeated: Vec<_> = first.keys().filter(|it| found[*it] > 1).collect();
    assert!(repeated.is_empty(), "delivered again: {repeated:?}");
    cluster.brokers[master].start();
    cluster.wait_whole();
    assert_eq!(wait_delivered(&cluster, &all), found, "the old master delivers nothing");
}

/// Returns the first place in the timers' queue whose timer waits, as `broker` knows it.
fn first_open(broker: &str) -> Option<i64> {
    let answer = call(broker, Frame::request(45), PROMPT).ok()?;
    let table: serde_json::Value = serde_json::from_slice(&answer.body).ok()?;
    table["timers"]["firstOpen"].as_i64()
}

/// A delivery needs room for a copy, and the timers that wait keep the log's first file.
#[test]
fn timers_that_have_filled_a_disk_give_way_only_if_the_operator_accepts_their_loss() {
    let spec = ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() };
    let keys = ["mappedFileSizeCommitLog=1048576", "mappedFileSizeConsumeQueue=6000", "cleanResourceInterval=50"];
    let spec = keys.into_iter().fold(spec, ClusterSpec::broker_key);
    let mut cluster = Cluster::prepare(&spec.broker_key("messageIndexEnable=false"));
    let Some(on_disk) = on_small_disk("16m", &cluster.brokers[0].store()) else { return };
    cluster.brokers[0].run_with(move || on_disk(&binary("mqbroker")));
    cluster.launch_all();
    let broker = &cluster.brokers[0];
    let is_stored = |it: Frame| call(&broker.address, it, TIMEOUT).is_ok_and(|it| it.code == queries::OK);
    wait_until("it has the topic", TIMEOUT, || queries::create_topic(&broker.address, "orders", 1).is_ok());
    assert!(is_stored(queries::send_request("orders", 0, "creates the queue")));
    // Timers that are due within a minute stay in their places.
    let due = now_ms() + 30_000;
    let large = |at: i64| timer("orders", &at.to_string(), due).with_body(vec![b't'; 200_000]);
    assert!((0..1_000).take_while(|at| is_stored(large(*at))).count() < 1_000, "the disk is full");
    wait_until("it names the cure", TIMEOUT, || broker.output().contains("cleanFileForciblyEnable=true"));
    assert!(!is_stored(large(0)));

    let change = ["updateBrokerConfig", "-b", &broker.address, "-k", "cleanFileForciblyEnable", "-v", "true"];
    assert!(cluster.mqadmin_by_nameserver(&change).status.success());
    wait_until("it has room again", TIMEOUT, || is_stored(queries::send_request("orders", 0, vec![b'm'; 200_000])));
    wait_until("it reports the loss", TIMEOUT, || broker.output().contains("deleted messages that still waited"));
}
