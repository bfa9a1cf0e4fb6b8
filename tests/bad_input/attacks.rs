//! Clients that try to exhaust a server with few bytes. The server's memory stays within bounds, and it still serves
//! others.

use baton_tests::cluster::{Node, broker_config, free_port};
use baton_tests::supervised::send_signal;
use baton_tests::wire::{self, Connection};
use baton_tests::{SECOND, TIMEOUT, http, queries, wait_until};
use proto::remoting::Frame;
use rustix::process::Signal;
use std::time::Duration;
use tempfile::TempDir;

const MIB: u64 = 1024;
/// Bytes that a broker needs for its own work and the few requests of a test, including sockets and logs.
const USUAL: u64 = 150 * MIB;
/// The number of bytes for answers that peers have not read (`UNREAD` in node/src/listener.rs).
const UNREAD: u64 = 256 * MIB;
const LARGE: usize = 4 * 1024 * 1024 - 1024;

fn broker(folder: &TempDir) -> Node {
    let port = free_port();
    let keys = ["brokerRole=ASYNC_MASTER".to_owned(), "autoCreateSubscriptionGroup=true".to_owned()];
    let config = broker_config(folder.path(), "broker", "broker-a", port, &[], &keys);
    let mut broker = Node::new(folder.path(), "broker", "mqbroker", &format!("127.0.0.1:{port}"), &config);
    broker.start();
    assert_eq!(queries::create_topic(&broker.address, "orders", 4).expect("an answer").code, queries::OK);
    broker
}

fn nameserver(folder: &TempDir) -> Node {
    let address = format!("127.0.0.1:{}", free_port());
    let (host, port) = address.split_once(':').expect("host:port");
    let config = format!("listenPort={port}\nbindAddress={host}\nrocketmqHome={}\n", folder.path().display());
    let mut nameserver = Node::new(folder.path(), "namesrv", "mqnamesrv", &address, &config);
    nameserver.start();
    nameserver
}

#[track_caller]
fn send(address: &str, queue: i32, size: usize) {
    let answer = wire::call(address, queries::send_request("orders", queue, vec![b'x'; size]), TIMEOUT);
    let answer = answer.expect("others are served");
    assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
}

/// Each pull would get the message: 500 times 4 MiB.
#[test]
fn pulls_held_for_a_peer_that_does_not_read_take_no_memory() {
    const PULLS: usize = 500;
    let folder = tempfile::tempdir().expect("temp dir");
    let mut broker = broker(&folder);
    // Create the groups first. Otherwise each pull creates its own, which takes so long on a busy machine that the
    // first pull ends before the last one begins.
    let group = |n: usize| serde_json::json!({"groupName": format!("greedy-{n}")});
    let groups = serde_json::json!({"groupConfigList": (0..PULLS).map(group).collect::<Vec<_>>()});
    let create = Frame::request(225).with_body(serde_json::to_vec(&groups).expect("JSON"));
    assert_eq!(wire::call(&broker.address, create, TIMEOUT).expect("an answer").code, queries::OK);
    let mut greedy = Connection::open(&broker.address, SECOND).expect("connects");
    for group in 0..PULLS {
        let pull = queries::pull_request(&format!("greedy-{group}"), "orders", 0, 0, 30 * SECOND);
        greedy.send(pull).expect("sends");
    }
    let address = broker.address.clone();
    wait_until("all pulls are held", TIMEOUT, || {
        let metrics = http::get(&address, "/metrics").map(|it| it.1).unwrap_or_default();
        let held = metrics.lines().find(|it| it.starts_with("baton_held_pulls"));
        held.is_some_and(|it| it.ends_with(&format!(" {PULLS}.0")))
    });
    let before = broker.process().resident_kib();
    send(&address, 0, LARGE);
    greedy.peek(TIMEOUT).expect("the first answers come");
    for _ in 0..200 {
        send(&address, 1, 10);
    }
    let peak = broker.process().peak_kib();
    assert!(peak < before + USUAL, "{before} KiB before, {peak} KiB at most");
    // A client that reads gets all answers.
    for _ in 0..PULLS {
        assert_eq!(greedy.receive(TIMEOUT).expect("an answer").body.len() / LARGE, 1);
    }
}

#[test]
fn peers_that_do_not_read_share_a_budget_and_give_it_back() {
    const PEERS: usize = 250;
    let folder = tempfile::tempdir().expect("temp dir");
    let mut broker = broker(&folder);
    let address = broker.address.clone();
    send(&address, 0, LARGE);
    send(&address, 1, 10);
    let before = broker.process().resident_kib();
    let ask = || {
        let mut peer = Connection::open(&address, SECOND).expect("connects");
        let pull = queries::pull_request(queries::TEST_GROUP, "orders", 0, 0, Duration::ZERO);
        peer.send(pull).expect("sends");
        peer
    };
    let peers: Vec<_> = (0..PEERS).map(|_| ask()).collect();
    for peer in &peers {
        peer.peek(TIMEOUT).expect("each is answered something");
    }
    let mut modest = Connection::open(&address, SECOND).expect("connects");
    for _ in 0..100 {
        let (records, _) = queries::pull(&mut modest, "orders", 1, 0).expect("small messages are delivered");
        assert_eq!(records.len(), 1);
    }
    let peak = broker.process().peak_kib();
    assert!(peak < before + UNREAD + USUAL, "{before} KiB before, {peak} KiB at most");
    drop(peers);
    let process = broker.process();
    wait_until("the idle broker gives the memory back", TIMEOUT, || process.resident_kib() < before + USUAL);
}

/// The requests have 200 kB. The broker copies all topics for each answer.
#[test]
fn strangers_who_ask_for_all_tables_as_slaves_do_take_no_memory() {
    const ASKS: usize = 2000;
    let folder = tempfile::tempdir().expect("temp dir");
    let mut broker = broker(&folder);
    let topic = |n: usize| {
        let name = format!("topic-{n}");
        serde_json::json!({"topicName": name, "perm": 6, "readQueueNums": 8, "writeQueueNums": 8})
    };
    let topics = serde_json::json!({"topicConfigList": (0..10_000).map(topic).collect::<Vec<_>>()});
    let create = Frame::request(18).with_body(serde_json::to_vec(&topics).expect("JSON"));
    assert_eq!(wire::call(&broker.address, create, TIMEOUT).expect("an answer").code, queries::OK);
    let before = broker.process().resident_kib();
    let mut flood = bytes::BytesMut::new();
    for _ in 0..ASKS {
        let has = [("masterEpoch", -1), ("settingsVersion", 0), ("offsetsVersion", 0)];
        let ask = Frame::request(31001).with_ext("brokerId", 2).with_ext("waitMills", 0).with_ext("appliedUpdate", 0);
        has.into_iter().fold(ask, |ask, (name, value)| ask.with_ext(name, value)).encode(&mut flood);
    }
    let mut greedy = Connection::open(&broker.address, SECOND).expect("connects");
    greedy.send_bytes(&flood).expect("sends");
    for _ in 0..100 {
        assert_eq!(greedy.receive(TIMEOUT).expect("an answer").code, queries::OK);
        send(&broker.address, 0, 10);
    }
    let peak = broker.process().peak_kib();
    assert!(peak < before + UNREAD + USUAL, "{before} KiB before, {peak} KiB at most");
}

/// As JSON values the header's numbers would take 30 times its size.
#[test]
fn a_long_header_takes_neither_memory_nor_time() {
    let folder = tempfile::tempdir().expect("temp dir");
    let mut broker = broker(&folder);
    let before = broker.process().resident_kib();
    let header = format!("{{\"code\":105,\"extFields\":{{\"a\":[0{}]}}}}", ",0".repeat(8_000_000));
    let mut frame = (4 + header.len() as u32).to_be_bytes().to_vec();
    frame.extend((header.len() as u32).to_be_bytes());
    frame.extend(header.as_bytes());
    for _ in 0..4 {
        let mut greedy = Connection::open(&broker.address, SECOND).expect("connects");
        // The broker may close the connection before everything is written.
        let _closed = greedy.send_bytes(&frame);
        greedy.receive(TIMEOUT).expect_err("its connection is closed");
        send(&broker.address, 0, 10);
    }
    let peak = broker.process().peak_kib();
    assert!(peak < before + USUAL, "{before} KiB before, {peak} KiB at most");
}

/// Registers a broker with many topics, or another master of the same set.
fn register(connection: &mut Connection, address: &str, state_version: i64, topics: usize) {
    let topic = |n: usize| {
        let name = format!("topic-{n}");
        (name.clone(), serde_json::json!({"topicName": name, "perm": 6, "readQueueNums": 8, "writeQueueNums": 8}))
    };
    let topics: serde_json::Map<_, _> = (0..topics).map(topic).collect();
    let version = serde_json::json!({"stateVersion": state_version, "timestamp": 0, "counter": 0});
    let body = serde_json::json!({"topicConfigSerializeWrapper": {"dataVersion": version, "topicConfigTable": topics}});
    let request = Frame::request(103)
        .with_ext("clusterName", "c")
        .with_ext("brokerName", "broker-a")
        .with_ext("brokerAddr", address)
        .with_ext("brokerId", 0)
        .with_body(serde_json::to_vec(&body).expect("JSON"));
    let answer = connection.call(request, TIMEOUT).expect("an answer");
    assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
}

/// The requests have 1.2 MB, the answers would have 2 GB.
#[test]
fn a_flood_of_lists_delays_neither_routes_nor_a_new_master() {
    let folder = tempfile::tempdir().expect("temp dir");
    let nameserver = nameserver(&folder);
    let open = || Connection::open(&nameserver.address, SECOND).expect("connects");
    let (mut old, mut new) = (open(), open());
    register(&mut old, "10.0.0.1:10911", 1, 10_000);
    let mut flood = bytes::BytesMut::new();
    (0..9_000).for_each(|_| Frame::request(206).encode(&mut flood));
    // Some clients close the connection at once, others stay and do not read.
    let staying: Vec<_> = (0..20)
        .filter_map(|n| {
            let mut greedy = open();
            // The nameserver stops reading from a client that does not read its answers.
            greedy.send_bytes(&flood[..flood.len() / 10]).expect("sends");
            (n % 2 == 0).then_some(greedy)
        })
        .collect();
    let master = || queries::master_address(&nameserver.address, "topic-7", "broker-a");
    for _ in 0..200 {
        assert_eq!(master().as_deref(), Some("10.0.0.1:10911"));
    }
    register(&mut new, "10.0.0.2:10911", 2, 10_000);
    assert_eq!(master().as_deref(), Some("10.0.0.2:10911"));
    // The lists are the only requests here that have no label of their own.
    let lists = http::metric(&nameserver.address, r#"baton_namesrv_requests_total{request_code="other""#);
    let lists = lists.expect("lists were answered");
    assert!(lists < 4_500.0, "look-ups and a change of master came behind {lists} of 18,000 lists");
    drop(staying);
}

/// SIGHUP ends a process by default. Other servers read their configuration again.
#[test]
fn a_hangup_signal_ends_no_server() {
    let folder = tempfile::tempdir().expect("temp dir");
    let mut nameserver = nameserver(&folder);
    send_signal(nameserver.process().id() as i32, Signal::HUP);
    nameserver.process().wait_for_output("SIGHUP changes only", TIMEOUT);
    assert_eq!(wire::call(&nameserver.address, Frame::request(206), TIMEOUT).expect("it serves").code, queries::OK);
}
