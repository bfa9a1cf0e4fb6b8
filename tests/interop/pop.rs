//! Pop consumption: RocketMQ's push consumer with our brokers, and with its own as a control. A new master knows what
//! the old one has handed out.

use baton_tests::cluster::{BROKER_SET, Node};
use baton_tests::java::{JAVA_KEYS, JAVA_TIMEOUT, Java};
use baton_tests::process::binary;
use baton_tests::record::{self, Record};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_until, wire};
use proto::header::{AckMessageRequest, PopMessageRequest, PopMessageResponse};
use proto::pop::ReceiptHandle;
use std::collections::BTreeSet;
use std::process::Command;

/// The number of messages of each kind.
const COUNT: &str = "5";
const GROUP: &str = "popping";
/// Messages that are not acknowledged come again after this time in ms.
const INVISIBLE: i64 = 2_000;
const NEVER: i64 = 600_000;

/// Runs the Java program, which checks the messages that it gets.
fn consume(java: &Java, cluster: &mut Cluster, fault: impl FnOnce(&mut Cluster)) {
    let mut application = java.start_told("Pop.java", &[&cluster.nameserver_list(), "orders", COUNT]);
    application.wait_for_output("FAILED 10", JAVA_TIMEOUT);
    fault(cluster);
    application.send_line("go on");
    application.wait_for_output("CONSUMED 30", JAVA_TIMEOUT);
    let status = application.wait_for_end(JAVA_TIMEOUT);
    assert!(status.success(), "{status}:\n{}", application.output());
}

fn find_java() -> Option<Java> {
    let mut java = Java::find()?;
    java.set("rocketmq.client.rebalance.waitInterval=1000");
    Some(java)
}

#[test]
fn a_java_consumer_pops_every_message_although_the_master_dies() {
    let Some(java) = find_java() else { return };
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 2);
    let before = cluster.wait_whole();
    queries::create_group(&before.master_address, GROUP).expect("an answer");
    let set = format!("setConsumeMode -b {} -t orders -g {GROUP} -m POP -q 0", before.master_address);
    let printed = java.mqadmin(&cluster.nameserver_list(), &set.split(' ').collect::<Vec<_>>());
    assert!(printed.contains(&format!("set consume mode to {} success.", before.master_address)), "{printed}");
    consume(&java, &mut cluster, |cluster| {
        let master = cluster.wait_master();
        cluster.brokers[master].kill();
        cluster.wait_master_after(before.master_epoch);
    });
}

/// A broker of its own, without controllers, whose store RocketMQ's broker can use, too.
fn alone(takes_over: impl FnOnce(&mut Cluster)) -> Cluster {
    let alone = ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() };
    let mut cluster = Cluster::prepare(&JAVA_KEYS.iter().fold(alone, |spec, key| spec.broker_key(key)));
    takes_over(&mut cluster);
    cluster.nameservers[0].start();
    start(&mut cluster.brokers[0]);
    let address = &cluster.brokers[0].address;
    wait_until("the broker creates a topic", JAVA_TIMEOUT, || {
        queries::create_topic(address, "orders", 2).is_ok_and(|it| it.code == queries::OK)
    });
    assert_eq!(queries::create_group(address, GROUP).expect("an answer").code, queries::OK);
    cluster
}

/// Starts a broker that may be RocketMQ's.
fn start(broker: &mut Node) {
    broker.launch();
    broker.process().wait_for_output("The broker[", JAVA_TIMEOUT);
}

/// The control: what the Java program checks is what RocketMQ does.
#[test]
#[ignore = "the same with RocketMQ's servers, for comparison: make interop-long"]
fn a_java_consumer_pops_the_same_from_rocketmqs_servers() {
    let Some(java) = find_java() else { return };
    let mut cluster = alone(|cluster| java.takes_over_all(cluster));
    let set = queries::let_pop(&cluster.brokers[0].address, "orders", GROUP);
    assert_eq!(set.expect("an answer").code, queries::OK);
    consume(&java, &mut cluster, |_| {});
}

/// What is acknowledged does not come again because an older message is open. What is open comes again, in its time.
#[test]
fn a_new_master_knows_what_is_popped_and_takes_the_old_handles() {
    const ORDERED: &str = "ordered";
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 1);
    let before = cluster.wait_whole();
    let old = &before.master_address;
    send(old, 0..20);
    let mut popped = wait_popped(old, GROUP, NEVER, 20);
    let open = popped.remove(3);
    popped.iter().rev().for_each(|it| ack(old, GROUP, it));
    let in_order = pop(old, &PopMessageRequest { order: Some(true), max_msg_nums: 5, ..request(ORDERED, NEVER) });
    assert_eq!(in_order.len(), 5);
    ack(old, ORDERED, &in_order[0]);
    for broker in &cluster.brokers {
        wait_known(&broker.address, "orders@popping:{0:3}");
        wait_known(&broker.address, "orders@ordered:{0:1}");
    }
    send(old, 20..25);
    wait_popped(old, GROUP, INVISIBLE, 5);
    let master = cluster.wait_master();
    cluster.brokers[master].kill();

    let new = cluster.wait_master_after(before.master_epoch).master_address;
    ack(&new, GROUP, &open);
    let again = wait_popped(&new, GROUP, NEVER, 5);
    assert_eq!(bodies(&again), (20..25).collect::<BTreeSet<_>>(), "only what nobody has acknowledged");
    again.iter().for_each(|it| ack(&new, GROUP, it));
    wait_until("everything is done", TIMEOUT, || queries::committed_offset(&new, GROUP, "orders", 0) == Some(25));

    let next = PopMessageRequest { order: Some(true), ..request(ORDERED, NEVER) };
    assert!(pop(&new, &next).is_empty(), "four messages are still in flight");
    in_order[1..].iter().for_each(|it| ack(&new, ORDERED, it));
    assert_eq!(bodies(&pop(&new, &next)), (5..25).collect::<BTreeSet<_>>());
}

/// RocketMQ's master says only in its store what it has handed out. Its Baton slave copies that.
#[test]
fn what_a_java_master_has_popped_comes_again_after_its_death() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::prepare(&crate::java_brokers::spec(2));
    java.takes_over(&mut cluster.brokers[0]);
    cluster.nameservers.iter_mut().chain(&mut cluster.controllers).for_each(Node::start);
    start(&mut cluster.brokers[0]);
    assert_eq!(cluster.wait_master(), 0);
    cluster.brokers[1].start();
    let before = cluster.wait_whole();
    cluster.create_topic_everywhere("orders", 1);
    cluster.create_group(GROUP);
    let old = &before.master_address;
    send(old, 0..10);
    let popped = wait_popped(old, GROUP, 15_000, 10);
    let (done, open) = popped.split_at(5);
    done.iter().for_each(|it| ack(old, GROUP, it));
    cluster.wait_equal_logs();
    wait_known(&cluster.brokers[1].address, "orders@popping:{0:10}");
    cluster.brokers[0].kill();
    let new = cluster.wait_master_after(before.master_epoch).master_address;
    assert_eq!(bodies(&wait_popped(&new, GROUP, NEVER, 5)), bodies(open));
}

/// The store changes between RocketMQ's and Baton's broker. RocketMQ's says in the store, too, what it has handed out.
#[test]
#[ignore = "minutes: make interop-long"]
fn popped_messages_change_hands_with_the_store() {
    let Some(java) = Java::find() else { return };
    let mut cluster = alone(|cluster| java.takes_over(&mut cluster.brokers[0]));
    let address = cluster.brokers[0].address.clone();
    for (round, first) in [("java's", 0), ("ours", 20)] {
        send(&address, first..first + 20);
        let popped = wait_popped(&address, GROUP, 30_000, 20);
        let (done, open): (Vec<_>, Vec<_>) = popped.into_iter().partition(|it| it.number() % 5 != 2);
        done.iter().for_each(|it| ack(&address, GROUP, it));
        cluster.brokers[0].stop();
        match round {
            "java's" => cluster.brokers[0].run_with(|| Command::new(binary("mqbroker"))),
            _ => java.takes_over(&mut cluster.brokers[0]),
        }
        start(&mut cluster.brokers[0]);
        let mut again = Vec::new();
        let wanted = bodies(&open);
        wait_until("what was not acknowledged comes again", JAVA_TIMEOUT, || {
            again.extend(pop(&address, &request(GROUP, NEVER)));
            bodies(&again).is_superset(&wanted)
        });
        again.iter().for_each(|it| ack(&address, GROUP, it));
        if round == "java's" {
            assert_eq!(bodies(&again), wanted, "nothing else");
            assert!(again.iter().all(|it| it.record.reconsume_times == 1), "each as its second attempt");
        }
    }
}

/// A popped message with its receipt handle.
struct Popped {
    record: Record,
    handle: String,
}

impl Popped {
    fn number(&self) -> i32 {
        String::from_utf8_lossy(&self.record.body).parse().expect("a number")
    }
}

fn bodies(popped: &[Popped]) -> BTreeSet<i32> {
    popped.iter().map(Popped::number).collect()
}

fn send(address: &str, numbers: std::ops::Range<i32>) {
    for number in numbers {
        wait_until("a message is acknowledged", JAVA_TIMEOUT, || {
            let request = queries::send_request("orders", 0, number.to_string());
            wire::call(address, request, TIMEOUT).is_ok_and(|it| it.code == queries::OK)
        });
    }
}

/// Asks for messages of queue 0, and does not wait for them.
fn request(group: &str, invisible_time: i64) -> PopMessageRequest {
    PopMessageRequest {
        consumer_group: group.into(),
        topic: "orders".into(),
        queue_id: 0,
        max_msg_nums: 32,
        invisible_time,
        born_time: Some(node::clock::wall_ms()),
        ..Default::default()
    }
}

/// Returns nothing if the broker refuses.
fn pop(address: &str, request: &PopMessageRequest) -> Vec<Popped> {
    let request = proto::remoting::Frame::request(200050).with_header(request);
    let Ok(answer) = wire::call(address, request, TIMEOUT) else { return Vec::new() };
    if answer.code != queries::OK {
        return Vec::new();
    }
    let header: PopMessageResponse = answer.header().expect("a pop answer");
    let handle = ReceiptHandle {
        pop_time: header.pop_time,
        invisible_ms: header.invisible_time,
        revive_queue_id: header.revive_queue_id,
    };
    let start = header.start_offset_info.as_deref().and_then(|it| it.rsplit(' ').next()?.parse().ok());
    let popped = |record: Record| {
        let own = proto::properties::get(&record.properties, "POP_CK").map(str::to_owned);
        let of_this_answer = || {
            let start = start.expect("where the pop began");
            handle.text(start, &record.topic, BROKER_SET, record.queue_id, record.queue_offset)
        };
        let handle = own.unwrap_or_else(of_this_answer);
        Popped { record, handle }
    };
    record::decode_all(&answer.body).expect("whole records").into_iter().map(popped).collect()
}

/// Waits until a replica has this offset of a group. RocketMQ's master passes them on every 10 s.
#[track_caller]
fn wait_known(address: &str, offset: &str) {
    wait_until("the replica knows what is done", TIMEOUT, || {
        let answer = wire::call(address, proto::remoting::Frame::request(43), TIMEOUT);
        answer.is_ok_and(|it| String::from_utf8_lossy(&it.body).replace('"', "").contains(offset))
    });
}

/// Pops until there are `count` messages.
#[track_caller]
fn wait_popped(address: &str, group: &str, invisible_time: i64, count: usize) -> Vec<Popped> {
    let mut all = Vec::new();
    wait_until("the messages are popped", JAVA_TIMEOUT, || {
        all.extend(pop(address, &request(group, invisible_time)));
        all.len() >= count
    });
    all
}

#[track_caller]
fn ack(address: &str, group: &str, popped: &Popped) {
    let mark = popped.handle.split(' ').nth(4).expect("a mark");
    let request = AckMessageRequest {
        consumer_group: group.into(),
        topic: proto::pop::marked_topic(group, &popped.record.topic, mark).expect("a known mark"),
        queue_id: popped.record.queue_id,
        extra_info: popped.handle.clone(),
        offset: popped.record.queue_offset,
    };
    let answer = wire::call(address, proto::remoting::Frame::request(200051).with_header(&request), TIMEOUT);
    let answer = answer.expect("an answer");
    assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
}
