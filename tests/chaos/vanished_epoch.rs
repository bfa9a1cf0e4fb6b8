//! A mastership that leaves no trace in the log, because its master was cut off from the next one. Its messages are
//! cut, and no client may be told that they are stored (S3, S9).

use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME, Cluster, ClusterSpec, Node};
use baton_tests::wire::Connection;
use baton_tests::{TIMEOUT, http, queries, wait_for, wait_until};

const BODY: &str = "sent in between";

fn log_end(broker: &Node) -> i64 {
    wait_for("the broker tells its log's end", TIMEOUT, || queries::epochs(&broker.address)).max_offset
}

/// Sends `count` messages without waiting for answers, until they are in the log.
#[track_caller]
fn send(broker: &Node, body: &[u8], count: i64) -> Connection {
    let before = log_end(broker);
    let mut connection = Connection::open(&broker.address, TIMEOUT).expect("it listens");
    for _ in 0..count {
        connection.send(queries::send_request("orders", 0, body.to_vec())).expect("it reads");
    }
    wait_until("the log has all of it", TIMEOUT, || log_end(broker) > before + body.len() as i64 * count);
    connection
}

/// Elects `broker` with an operator's command while the old master lives. Returns the new epoch, or `None` if the
/// broker has left the SyncStateSet.
#[track_caller]
fn elect(cluster: &Cluster, broker: &Node) -> Option<i32> {
    wait_for("the one that was named is master", TIMEOUT, || {
        let set = cluster.replicas()?;
        let id = *set.addresses.iter().find(|it| *it.1 == broker.address)?.0;
        if set.master_id == id || !set.in_sync.contains(&id) {
            return Some((set.master_id == id).then_some(set.master_epoch));
        }
        let leader = &cluster.controllers[cluster.leader()?].address;
        let _refused_for_a_while = queries::elect(leader, CLUSTER_NAME, BROKER_SET, id);
        None
    })
}

#[test]
fn a_send_to_a_master_whose_epoch_vanished_is_acknowledged_only_if_it_is_stored() {
    // The master in between removes the first one after 500 ms without a connection, which no key changes. If the
    // second election comes later, no epoch vanishes, and there is nothing to check.
    assert!((0..5).any(|_| check_send_in_vanished_epoch().is_some()), "the second election always came too late");
}

/// `None` if no epoch has vanished.
fn check_send_in_vanished_epoch() -> Option<()> {
    // With these keys no connected replica leaves the set, and the send to the master in between waits until the end.
    let keys = [
        "haMaxTimeSlaveNotCatchup=120000",
        "haHousekeepingInterval=120000",
        "slaveTimeout=60000",
        "forwardHoldMillis=60000",
    ];
    let spec = keys.into_iter().fold(ClusterSpec::default(), ClusterSpec::broker_key);
    let Some(spec) = spec.on_a_network() else { return Some(()) };
    let cluster = Cluster::start(spec);
    let network = cluster.network().expect("hosts of their own");
    cluster.create_topic("orders", 1);
    cluster.wait_whole();
    let first = cluster.wait_master();
    let others: Vec<&Node> = (1..3).map(|it| &cluster.brokers[(first + it) % 3]).collect();
    let (first, between) = (&cluster.brokers[first], others[0]);
    // A new master fills an empty queue only when all members have its topics.
    let earlier = send(first, b"earlier", 1).receive(TIMEOUT).expect("an answer");
    assert_eq!(earlier.code, queries::OK);
    wait_until("the slave's queue has the message", TIMEOUT, || {
        let lags = ["baton_confirm_behind_bytes", "rocketmq_storage_dispatch_behind_bytes"];
        lags.iter().all(|name| http::metric(&between.address, name) == Some(0.0))
    });

    network.part(&[&first.name], &[&others[0].name, &others[1].name]);
    // The first master's log has to be longer than that of the master in between.
    let _unanswered = send(first, &[b'x'; 10_000], 10);
    let vanishes = elect(&cluster, between)?;
    let mut producer = send(between, BODY.as_bytes(), 1);
    elect(&cluster, first)?;
    network.heal();

    let answer = producer.receive(TIMEOUT).expect("an answer");
    cluster.wait_whole();
    let history = queries::epochs(&first.address).expect("the master answers");
    assert!(history.entries.iter().all(|it| it.0 != vanishes), "{vanishes} has left a trace: {history:?}");
    let stored = queries::read_queue(&first.address, "orders", 0).expect("the master serves the queue");
    let copies = stored.iter().filter(|it| it.body == BODY.as_bytes()).count();
    match answer.code {
        queries::OK => assert_eq!(copies, 1, "acknowledged: {answer:?}"),
        _ => assert!(copies <= 1, "{copies} copies; {answer:?}"),
    }
    cluster.assert_one_history();
    Some(())
}
