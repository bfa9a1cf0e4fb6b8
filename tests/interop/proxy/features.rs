//! All that remoting applications do, through a proxy before two broker sets.

use crate::grpc::two_sets::{SETS, Site, TwoSets};
use baton_tests::cluster::{CLUSTER_NAME, free_broker_port};
use baton_tests::cpp::Cpp;
use baton_tests::go::Go;
use baton_tests::process::Process;
use baton_tests::proxy::Mqproxy;
use baton_tests::sdk::{Client, Driver, Fields, Remoting};
use baton_tests::{TIMEOUT, queries, wait_until, wire};
use proto::remoting::Frame;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Twice round the queues of both sets.
const MESSAGES: usize = 16;
/// No send fails because the machine is busy, and the brokers soon know a producer.
const PRODUCER: Fields = &[("timeout", "30"), ("heartbeat", "1")];

#[test]
fn the_newest_java_client_does_everything_with_two_sets() {
    run_java(Remoting::Java, &[push, orderly, transactions, lite_pull, pop, request_reply]);
}

#[test]
fn the_oldest_java_client_does_everything_with_two_sets() {
    run_java(Remoting::OldestJava, &[push, orderly, transactions]);
}

#[test]
fn the_go_client_does_everything_with_two_sets_although_a_master_dies() {
    let Some(go) = Go::find() else { return };
    let cases = ["sync", "async", "one-way", "batch", "ordered", "sql", "delay", "transaction", "retry", "request"];
    run_in_halves(&cases, |nameserver, case| go.start_told(nameserver, case, case));
}

#[test]
fn the_cpp_client_does_everything_with_two_sets_although_a_master_dies() {
    let Some(cpp) = Cpp::find() else { return };
    // The Python package's pull consumer mixes up the offsets of two sets, because it keeps them by topic and queue id.
    let cases = ["sync", "async", "one-way", "batch", "ordered", "tag", "delay", "retry"];
    run_in_halves(&cases, |nameserver, case| cpp.start_told(nameserver, case, case));
}

/// Gives each set a free port, because their default ports may be taken.
pub fn set_ports() -> String {
    format!("brokerSetPorts={}", SETS.map(|set| format!("{set}={}", free_broker_port())).join(";"))
}

/// Runs cases of the programs that `crate::features` runs, each on a topic of its name.
fn run_in_halves(cases: &[&str], start: impl Fn(&str, &str) -> Process) {
    let mut sets = TwoSets::start(&["messageDelayLevel=1s 2s 3s 1s 1s 1s", "transactionCheckMax=10000"]);
    let proxy = Mqproxy::start(&sets.cluster, &[&set_ports()]);
    cases.iter().for_each(|case| sets.site.create_topic_with(case, ""));
    let mut programs: Vec<_> = cases.iter().map(|case| start(&proxy.remoting, case)).collect();
    programs.iter_mut().for_each(|program| program.wait_for_output("HALF", 3 * TIMEOUT));
    let before = sets.cluster.wait_whole();
    let master = sets.cluster.wait_master();
    sets.cluster.brokers[master].kill();
    sets.cluster.wait_master_after(before.master_epoch);
    programs.iter_mut().for_each(|program| program.send_line("go on"));
    programs.iter_mut().for_each(|program| program.wait_for_output("DONE", 3 * TIMEOUT));
}

/// Runs the cases side by side, in one JVM.
fn run_java(client: Remoting, cases: &[fn(&Case)]) {
    let Some(driver) = client.driver() else { return };
    let sets = TwoSets::start(&["transactionTimeOut=1000", "transactionCheckMax=10000"]);
    let proxy = Mqproxy::start(&sets.cluster, &[&set_ports()]);
    std::thread::scope(|scope| {
        for (number, run) in cases.iter().enumerate() {
            let case =
                Case { site: &sets.site, driver: &driver, proxy: &proxy.remoting, name: format!("case-{number}") };
            sets.site.create_topic_with(&case.name, "");
            scope.spawn(move || run(&case));
        }
    });
}

struct Case<'a> {
    site: &'a Site,
    driver: &'a Arc<Driver>,
    proxy: &'a str,
    /// Of its topic and its groups.
    name: String,
}

impl Case<'_> {
    fn client(&self, kind: &str, more: Fields) -> Client {
        let fields = [&[("group", self.name.as_str())], more].concat();
        self.driver.client(kind, self.proxy, &self.name, &fields).expect(kind)
    }

    /// Sends to every queue, and checks that a consumer of this kind gets it all.
    fn consume_all(&self, kind: &str) {
        let consumer = self.client(kind, &[]);
        let producer = self.client("producer", PRODUCER);
        let bodies: BTreeSet<_> = (0..2 * MESSAGES).map(|number| format!("{number:02}")).collect();
        for (number, body) in bodies.iter().enumerate() {
            producer.send(body, if number < MESSAGES { &[] } else { &[("async", "true")] });
        }
        assert_eq!(BTreeSet::from_iter(receive(&consumer, bodies.len())), bodies, "{kind}");
        assert_eq!(self.site.bodies(&self.name), Vec::from_iter(bodies));
        self.assert_both_sets_are_used();
    }

    #[track_caller]
    fn assert_both_sets_are_used(&self) {
        let queues = self.site.queues(&self.name);
        let (first, second) = queues.split_at(queues.len() / 2);
        assert!([first, second].iter().all(|set| set.iter().any(|queue| !queue.is_empty())), "{}", self.name);
    }
}

/// The bodies of the next `count` different messages, in the order of their first delivery.
#[track_caller]
fn receive(consumer: &Client, count: usize) -> Vec<String> {
    let mut bodies = Vec::new();
    while bodies.len() < count {
        let Some(delivery) = consumer.delivery(TIMEOUT) else { panic!("of {count} only these came: {bodies:?}") };
        if !bodies.contains(&delivery.body) {
            bodies.push(delivery.body);
        }
    }
    bodies
}

fn push(case: &Case) {
    case.consume_all("push");
}

fn lite_pull(case: &Case) {
    case.consume_all("lite-pull");
}

fn pop(case: &Case) {
    case.site.mqadmin(&format!("updateSubGroup -c {CLUSTER_NAME} -g {}", case.name));
    for master in &case.site.masters {
        assert_eq!(queries::let_pop(master, &case.name, &case.name).expect("an answer").code, queries::OK);
    }
    case.consume_all("pop");
}

fn orderly(case: &Case) {
    let consumer = case.client("orderly", &[]);
    let producer = case.client("producer", PRODUCER);
    let groups = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let bodies = |group: &str| [1, 2, 3, 4].map(|number| format!("{group}{number}"));
    for group in groups {
        bodies(group).iter().for_each(|body| _ = producer.send(body, &[("group", group)]));
    }
    let mut received = receive(&consumer, 4 * groups.len());
    // The sort is stable, so each group keeps the order in which it came.
    received.sort_by_key(|body| body.chars().next());
    assert_eq!(received, groups.map(bodies).concat());
    case.assert_both_sets_are_used();
}

/// Both sets ask the producer about the transactions that it leaves open.
fn transactions(case: &Case) {
    let consumer = case.client("push", &[]);
    let producer = case.client("transactional", PRODUCER);
    let mut wanted = BTreeSet::new();
    for (kind, end) in [("bad", "open"), ("undone", "rollback"), ("good", "open"), ("good and done", "commit")] {
        for body in (0..MESSAGES / 2).map(|number| format!("{kind} {number}")) {
            producer.send(&body, &[("transaction", end)]);
            wanted.extend(kind.starts_with("good").then_some(body));
        }
    }
    assert_eq!(BTreeSet::from_iter(receive(&consumer, wanted.len())), wanted);
    assert_eq!(BTreeSet::from_iter(case.site.bodies(&case.name)), wanted);
}

fn request_reply(case: &Case) {
    let _replier = case.client("replier", PRODUCER);
    let requester = case.client("producer", PRODUCER);
    // A producer sends heartbeats to the sets whose route it has, and a set gives replies only to producers it knows.
    requester.send("no request", &[]);
    wait_until("both masters know the requester", TIMEOUT, || {
        let connections = Frame::request(204).with_ext("producerGroup", &case.name);
        let knows =
            |master| wire::call(master, connections.clone(), TIMEOUT).is_ok_and(|list| list.code == queries::OK);
        case.site.masters.iter().all(|master| knows(master))
    });
    for question in (0..MESSAGES).map(|number| format!("question {number}")) {
        assert_eq!(requester.run("request", &[("body", &question), ("timeout", "30")]), format!("{question}, yes"));
    }
    case.assert_both_sets_are_used();
}
