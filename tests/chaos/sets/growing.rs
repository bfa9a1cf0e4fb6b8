//! A cluster grows from one set to three, and shrinks to another one, under load and while masters are killed.

use super::applications::{Application, bodies};
use super::name;
use baton_tests::cluster::{CLUSTER_NAME, Node};
use baton_tests::proxy::Mqproxy;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

const MESSAGE_GROUPS: usize = 12;
/// Each with a group of its name.
const TOPICS: [(&str, &str); 2] = [("ordered", "FIFO"), ("plain", "NORMAL")];

#[derive(Default)]
struct Ledger {
    sent: AtomicUsize,
    failures: Mutex<Vec<String>>,
    /// In the order of their first deliveries.
    received: Mutex<Vec<usize>>,
}

fn produce(proxy: &str, topic: &str, ledger: &Ledger, stops: &AtomicBool) {
    let application = Application::connect(proxy, topic);
    while !stops.load(Relaxed) {
        let number = ledger.sent.load(Relaxed);
        let group = (topic == "ordered").then(|| format!("order-{}", number % MESSAGE_GROUPS));
        match application.send(group.as_deref(), &number.to_string()) {
            Ok(()) => ledger.sent.store(number + 1, Relaxed),
            Err(why) => ledger.failures.lock().unwrap().push(format!("{topic} {number}: {why}")),
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

fn consume(proxy: &str, topic: &str, ledger: &Ledger, stops: &AtomicBool) {
    let (application, mut seen) = (Application::connect(proxy, topic), BTreeSet::new());
    while !stops.load(Relaxed) {
        let Some(set) = application.route().unwrap_or_default().pop() else { continue };
        let messages = application.receive(topic, &set, 300).unwrap_or_default();
        let numbers = bodies(&messages).into_iter().map(|body| body.parse::<usize>().expect("a number"));
        ledger.received.lock().unwrap().extend(numbers.filter(|number| seen.insert(*number)));
        // A backlog is what lets a later message overtake.
        std::thread::sleep(Duration::from_millis(100));
        if !messages.is_empty() {
            let _or_they_come_again = application.ack(topic, messages);
        }
    }
}

struct StopsOnDrop<'a>(&'a [AtomicBool; 2]);

impl Drop for StopsOnDrop<'_> {
    fn drop(&mut self) {
        self.0.iter().for_each(|stops| stops.store(true, Relaxed));
    }
}

fn wait_in_sync(cluster: &Cluster, set: &str) -> String {
    let whole = || queries::replicas(&cluster.controllers[0].address, set).filter(|it| it.in_sync.len() == 3);
    wait_until("the set is whole", TIMEOUT, || whole().is_some());
    whole().expect("a whole set").master_address
}

#[test]
fn a_cluster_grows_and_shrinks_without_a_failed_send_or_a_message_out_of_order() {
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    let mut sets: Vec<Vec<Node>> = vec![std::mem::take(&mut cluster.brokers)];
    let admin = |line: &str| cluster.mqadmin_line(line).unwrap_or_else(|said| panic!("{line}: {said}"));
    for (topic, kind) in TOPICS {
        admin(&format!("updateTopic -c {CLUSTER_NAME} -t {topic} -r 2 -w 2 -a +message.type={kind}"));
        admin(&format!("updateSubGroup -c {CLUSTER_NAME} -g {topic}"));
    }
    let proxy = Mqproxy::start(&cluster, &[]);
    let (ledgers, stops) = (<[Ledger; 2]>::default(), <[AtomicBool; 2]>::default());
    let sends_go_on = || {
        let before = ledgers.each_ref().map(|ledger| ledger.sent.load(Relaxed));
        let has_gone_on = |(ledger, before): (&Ledger, usize)| ledger.sent.load(Relaxed) > before + 50;
        wait_until("sends go on", TIMEOUT, || ledgers.iter().zip(before).all(has_gone_on));
    };
    let kill_master = |set: usize, replicas: &mut Vec<Node>| {
        let master = wait_in_sync(&cluster, &name(set));
        let master = replicas.iter_mut().find(|replica| replica.address == master).expect("the master");
        master.kill();
        sends_go_on();
        master.start();
    };
    std::thread::scope(|scope| {
        let _stops = StopsOnDrop(&stops);
        for ((topic, _), ledger) in TOPICS.into_iter().zip(&ledgers) {
            let (proxy, [producers_stop, consumers_stop]) = (&proxy.grpc, &stops);
            scope.spawn(move || produce(proxy, topic, ledger, producers_stop));
            scope.spawn(move || consume(proxy, topic, ledger, consumers_stop));
        }
        for set in 1..3 {
            let replica = |number| cluster.prepare_replica(&format!("{}-{number}", name(set)), &name(set), &[]);
            sets.push((0..3).map(replica).collect());
            sets[set].iter_mut().for_each(Node::start);
            let master = wait_in_sync(&cluster, &name(set));
            for (topic, _) in TOPICS {
                admin(&format!("updateTopic -b {master} -t {topic} -r 2 -w 2"));
            }
            kill_master(set - 1, &mut sets[set - 1]);
        }
        for set in 0..2 {
            kill_master(2, &mut sets[2]);
            admin(&format!("retireSet -b {} -r 6s -w 60s", name(set)));
            sets[set].iter_mut().for_each(|replica| _ = replica.stop());
            sends_go_on();
        }
        stops[0].store(true, Relaxed);
        let has_all = |ledger: &Ledger| ledger.received.lock().unwrap().len() >= ledger.sent.load(Relaxed);
        wait_until("all messages are received", TIMEOUT, || ledgers.iter().all(has_all));
    });
    for ledger in &ledgers {
        assert_eq!(*ledger.failures.lock().unwrap(), [""; 0]);
    }
    let mut last = BTreeMap::new();
    for number in ledgers[0].received.lock().unwrap().iter() {
        let before = last.insert(number % MESSAGE_GROUPS, *number);
        assert_eq!(before, number.checked_sub(MESSAGE_GROUPS), "{number} is out of order");
    }
}
