//! Measures what the proxy takes: processor time for a send, and memory for idle clients.

use super::tables::outcome;
use baton_tests::proxy::Mqproxy;
use baton_tests::wire::Connection;
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT, queries};
use client::{Message, Producer, ProducerOptions, SendStatus};
use proto::remoting::Frame;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

const TOPIC: &str = "cost";
const PRODUCERS: usize = 4;
const IN_FLIGHT: usize = 16;
const IDLE_CLIENTS: usize = 1000;

pub fn measure() -> String {
    let files = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: files.maximum, ..files }).expect("the limit can be raised");
    let mut cluster = Cluster::start(ClusterSpec::default());
    cluster.create_topic(TOPIC, 8);
    let mebibytes = idle_kib(&cluster) as f64 / 1024.0;

    let proxy = Mqproxy::start(&cluster, &[]);
    let master = cluster.wait_master();
    let master = cluster.brokers[master].process();
    send(&proxy.remoting, SECOND);
    let before = [proxy.process.cpu_ms(), master.cpu_ms()];
    let sends = send(&proxy.remoting, 5 * SECOND);
    let micros = |now: u64, before: u64| (now - before) as f64 * 1000.0 / sends as f64;
    let of_proxy = micros(proxy.process.cpu_ms(), before[0]);
    let of_master = micros(master.cpu_ms(), before[1]);
    let ratio = of_proxy / of_master;
    format!(
        "\n| the proxy's cost | measured | target |\n|---|---|---|\n\
         | processor time for a send of 1 KiB at {PRODUCERS} × {IN_FLIGHT}, of {sends} sends | \
         {of_proxy:.1} µs, {ratio:.2} of the master's {of_master:.1} µs | at most 0.5: {} |\n\
         | resident memory with {IDLE_CLIENTS} idle clients | {mebibytes:.1} MiB | at most 80 MiB: {} |",
        outcome(ratio <= 0.5),
        outcome(mebibytes <= 80.0)
    )
}

/// Each client has asked for a route, has registered as a producer, and has sent a message.
fn idle_kib(cluster: &Cluster) -> u64 {
    let proxy = Mqproxy::start(cluster, &[]);
    let connect = |number| {
        let mut connection = Connection::open(&proxy.remoting, TIMEOUT).expect("the proxy takes a client");
        let client =
            serde_json::json!({ "clientID": format!("idle@{number}"), "producerDataSet": [{ "groupName": "idle" }] });
        let route = Frame::request(105).with_ext("topic", TOPIC);
        let heartbeat = Frame::request(34).with_body(client.to_string());
        for request in [route, heartbeat, queries::send_request(TOPIC, 0, vec![b'.'; 1024])] {
            let answer = connection.call(request, TIMEOUT).expect("an answer");
            assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
        }
        connection
    };
    let _clients: Vec<_> = (0..IDLE_CLIENTS).map(connect).collect();
    proxy.process.resident_kib()
}

/// Returns how many sends were acknowledged.
#[tokio::main(flavor = "current_thread")]
async fn send(nameserver: &str, time: Duration) -> u64 {
    let end = Instant::now() + time;
    let mut senders = JoinSet::new();
    for _ in 0..PRODUCERS {
        let options = ProducerOptions { namesrv: vec![nameserver.to_owned()], ..Default::default() };
        for producer in std::iter::repeat_n(Arc::new(Producer::start(options)), IN_FLIGHT) {
            senders.spawn(async move {
                let message = Message::new(TOPIC, vec![b'.'; 1024]);
                let mut sends = 0;
                while Instant::now() < end {
                    assert_eq!(producer.send(&message).await.expect("a send succeeds").status, SendStatus::SendOk);
                    sends += 1;
                }
                sends
            });
        }
    }
    senders.join_all().await.into_iter().sum()
}
