//! Groups pop and pull new queues while these get their first messages. No fault strikes: the threads of the master
//! are enough to hide a message from a reader that looks at the wrong moment.

use baton_tests::wire::Connection;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, record, wait_until};
use proto::code::{request, response};
use proto::header::PopMessageRequest;
use proto::remoting::Frame;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

const QUEUES: i32 = 500;
/// The consumers keep asking, because the moment that matters lies within a read.
const NO_WAIT: Duration = Duration::ZERO;

#[test]
fn no_first_message_of_a_queue_is_skipped() {
    pop_and_pull(3, 5_000);
}

/// On several brokers in turn, because each keeps the offsets of all its deleted topics.
#[test]
#[ignore = "needs optimized programs: make large"]
fn none_of_a_million_is_skipped() {
    (0..20).for_each(|_| pop_and_pull(1, 50_000));
}

fn pop_and_pull(replicas: usize, messages: i32) {
    let cluster = Cluster::start(ClusterSpec { brokers: replicas, ..ClusterSpec::one_controller() });
    let master = &*cluster.brokers[cluster.wait_master()].address;
    for round in 0..messages / QUEUES {
        let topic = &*format!("new-{round}");
        // The controller names a master a moment before that broker serves.
        wait_until("the topic is created", TIMEOUT, || {
            queries::create_topic(master, topic, QUEUES).is_ok_and(|answer| answer.code == response::SUCCESS)
        });
        std::thread::scope(|scope| {
            scope.spawn(|| pop_all(master, topic));
            scope.spawn(|| pull_all(master, topic));
            let mut producer = open(master);
            for queue_id in 0..QUEUES {
                let sent = producer.call(queries::send_request(topic, queue_id, "first"), TIMEOUT).expect("an answer");
                assert_eq!(sent.code, response::SUCCESS, "{:?}", sent.remark);
            }
        });
        wait_until("the topic is deleted", TIMEOUT, || {
            queries::delete_topic(master, topic).is_ok_and(|answer| answer.code == response::SUCCESS)
        });
    }
}

fn open(broker: &str) -> Connection {
    Connection::open(broker, TIMEOUT).expect("the broker listens")
}

/// Each consumer reads the queue that gets its message next.
fn pop_all(broker: &str, topic: &str) {
    let (mut consumer, deadline, mut got) = (open(broker), Instant::now() + TIMEOUT, BTreeSet::new());
    while got.len() < QUEUES as usize {
        assert!(Instant::now() < deadline, "pops have not got the message of queue {} of {topic}", got.len());
        let pop = Frame::request(request::POP_MESSAGE).with_header(&PopMessageRequest {
            consumer_group: "pops".into(),
            topic: topic.into(),
            queue_id: got.len() as i32,
            max_msg_nums: 32,
            invisible_time: 600_000,
            ..PopMessageRequest::default()
        });
        let answer = consumer.call(pop, TIMEOUT).expect("an answer");
        got.extend(record::decode_all(&answer.body).expect("records").iter().map(|it| it.queue_id));
    }
}

fn pull_all(broker: &str, topic: &str) {
    let (mut consumer, deadline, mut queue_id) = (open(broker), Instant::now() + TIMEOUT, 0);
    while queue_id < QUEUES {
        assert!(Instant::now() < deadline, "pulls have not got the message of queue {queue_id} of {topic}");
        let pull = queries::pull_request("pulls", topic, queue_id, 0, NO_WAIT);
        let answer = consumer.call(pull, TIMEOUT).expect("an answer");
        match answer.code {
            response::SUCCESS => queue_id += 1,
            code => assert_eq!(code, response::PULL_NOT_FOUND, "queue {queue_id} of {topic}: {:?}", answer.remark),
        }
    }
}
