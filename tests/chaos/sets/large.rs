//! Measures what a large declaration costs. BENCHMARKS has the command.

use super::Sets;
use baton_tests::queries::{self, OK};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_until, wire};
use proto::code::request;
use proto::remoting::Frame;
use serde_json::json;
use std::time::{Duration, Instant};

const SETS: usize = 10;
const TOPICS: usize = 100_000;
const LIST: usize = 1_000;
const ROUNDS: usize = 15;

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort();
    times[times.len() / 2]
}

fn print_failovers(cluster: &mut Cluster, topics: usize) {
    let rounds = Vec::from_iter((0..ROUNDS).map(|_| failover(cluster)));
    let [ended, elected, sent] = [0, 1, 2].map(|step| median(rounds.iter().map(|it| it[step]).collect()));
    println!("with {topics} topics: ended after {ended:?}, elected after {elected:?}, a send after {sent:?}");
}

fn time_until(holds: impl Fn() -> bool, since: Instant) -> Duration {
    while !holds() {
        assert!(since.elapsed() < TIMEOUT, "waited in vain");
        std::thread::sleep(Duration::from_micros(500));
    }
    since.elapsed()
}

/// From the signal that kills the first set's master until its process has ended, until the controller names another,
/// and until a send to one of its slaves is acknowledged.
fn failover(cluster: &mut Cluster) -> [Duration; 3] {
    cluster.wait_whole();
    let master = cluster.wait_master();
    let slave = cluster.brokers[(master + 1) % 3].address.clone();
    let sends =
        || wire::call(&slave, queries::send_request("orders", 0, "order"), TIMEOUT).is_ok_and(|it| it.code == OK);
    wait_until("a send is acknowledged", TIMEOUT, sends);
    // What the last round has stirred up comes to rest.
    std::thread::sleep(Duration::from_secs(3));
    let killed = Instant::now();
    cluster.brokers[master].kill();
    let took = [killed.elapsed(), time_until(|| cluster.master().is_some(), killed), time_until(sends, killed)];
    cluster.brokers[master].start();
    took
}

#[test]
#[ignore = "a measurement of some minutes"]
fn what_100_000_topics_cost() {
    let mut sets = Sets { others: Vec::new(), cluster: Cluster::start(ClusterSpec::one_controller()) };
    (1..SETS).for_each(|_| sets.add());
    sets.admin("updateTopic -c C -t orders -r 1 -w 1");
    print_failovers(&mut sets.cluster, 1);

    let began = Instant::now();
    for first in (0..TOPICS).step_by(LIST) {
        let topic = |number| json!({ "topicName": format!("topic-{number}"), "readQueueNums": 1, "writeQueueNums": 1 });
        let body = json!({ "topicConfigList": Vec::from_iter((first..first + LIST).map(topic)) }).to_string();
        let request = Frame::request(request::UPDATE_AND_CREATE_TOPIC_LIST).with_body(body);
        let answer = wire::call(sets.address(1 + first / LIST % (SETS - 1)), request, TIMEOUT).expect("an answer");
        assert_eq!(answer.code, OK, "{:?}", answer.remark);
    }
    println!("{TOPICS} topics declared in {:?}", began.elapsed());
    print_failovers(&mut sets.cluster, TOPICS);

    let change = |round: usize| {
        std::thread::sleep(Duration::from_secs(1));
        let (began, value) = (Instant::now(), round.is_multiple_of(2).to_string());
        sets.admin(&format!("updateTopic -b B -t orders -a +expireUnread={value}"));
        let has_it =
            |set| sets.topic(set, "orders").is_some_and(|it| it.attributes.get("expireUnread") == Some(&value));
        time_until(|| (0..SETS).all(has_it), began)
    };
    println!("a change reaches {SETS} sets in {:?}", median((0..ROUNDS).map(change).collect()));
}
