//! Writes of clients that talk to a slave (S10). The slave forwards each of them once, in order, and answers it.

use baton_tests::cluster::Node;
use baton_tests::queries::{self, OK};
use baton_tests::record::Record;
use baton_tests::wire::Connection;
use baton_tests::{Cluster, ClusterSpec, Load, SECOND, TIMEOUT, skipped, wait_until, wire};
use proto::batch::{self, BatchMessage};
use proto::code::request::{POP_MESSAGE, QUERY_CONSUMER_OFFSET};
use proto::code::response::POLLING_TIMEOUT;
use proto::header::PopMessageRequest;
use proto::remoting::{Frame, Language, MAX_FRAME};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;

const SERVICE_NOT_AVAILABLE: i32 = 14;

fn a_slave(cluster: &Cluster) -> usize {
    let master = cluster.wait_master();
    (0..cluster.brokers.len()).find(|it| *it != master).expect("a slave")
}

fn open(node: &Node) -> Connection {
    Connection::open(&node.address, TIMEOUT).expect("it listens")
}

/// Returns a send as a Java client makes it: with a key by which the message is recognized.
fn keyed(topic: &str, queue: i32, key: &str) -> Frame {
    queries::send_request(topic, queue, key.to_owned()).with_ext("i", format!("UNIQ_KEY\u{1}{key}\u{2}"))
}

/// Returns all records of a queue, as the master serves them.
fn read_all(cluster: &Cluster, topic: &str, queue: i32) -> Vec<Record> {
    let master = &cluster.brokers[cluster.wait_master()].address;
    queries::read_queue(master, topic, queue).expect("the master serves the queue")
}

#[test]
fn a_send_to_a_slave_is_stored_once_as_the_clients() {
    let cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 2);
    let mut connection = open(&cluster.brokers[a_slave(&cluster)]);
    let answer = connection.call(queries::send_request("orders", 1, "hello"), TIMEOUT).expect("an answer");
    assert_eq!((answer.code, answer.ext.get("queueOffset")), (OK, Some("0")), "{answer:?}");
    assert!(!answer.ext.keys().any(|it| it.starts_with("baton")), "what replicas tell each other: {answer:?}");
    let stored = read_all(&cluster, "orders", 1);
    assert_eq!(stored.len(), 1);
    assert_eq!(stored[0].body, b"hello");
    assert_eq!(stored[0].born_host, connection.local().expect("an address"));
}

/// The master would close the connection at such a frame, and with it end the sends of all the slave's clients.
#[test]
fn a_slave_refuses_what_would_not_fit_a_frame_when_it_is_passed_on() {
    let cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 1);
    let large = queries::send_request("orders", 0, vec![0; MAX_FRAME - 1_000]);
    let answer = open(&cluster.brokers[a_slave(&cluster)]).call(large, TIMEOUT).expect("an answer");
    assert!(answer.remark.as_ref().is_some_and(|it| it.contains("too large to pass on")), "{answer:?}");
}

/// Java's client would wait for the whole time-out of a pop that has no answer.
#[test]
fn a_stopping_slave_answers_the_pops_that_wait_on_its_master() {
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 1);
    cluster.create_group(queries::TEST_GROUP);
    let slave = a_slave(&cluster);
    let mut connection = open(&cluster.brokers[slave]);
    let pop = |poll_time| {
        let (consumer_group, topic) = (queries::TEST_GROUP.into(), "orders".into());
        let header = PopMessageRequest { consumer_group, topic, poll_time, ..Default::default() };
        Frame::request(POP_MESSAGE).with_header(&PopMessageRequest { max_msg_nums: 1, invisible_time: 5000, ..header })
    };
    connection.send(pop(15_000)).expect("sent");
    // The slave reads requests in order, so any answer shows that it has the waiting pop.
    connection.send(pop(0)).expect("sent");
    assert_eq!(connection.receive(TIMEOUT).expect("an answer").code, POLLING_TIMEOUT);
    cluster.brokers[slave].stop();
    assert_eq!(connection.receive(TIMEOUT).expect("an answer to the waiting pop").code, POLLING_TIMEOUT);
}

/// A Java client behaves like this between two updates of its route: it uses one replica while the masters change.
#[test]
fn a_client_that_stays_with_one_replica_sees_no_failed_send_in_switchovers() {
    let cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 3);
    let address = cluster.brokers[cluster.wait_master()].address.clone();
    let load = Load::faithful(&address, "orders", 3);
    for _ in 0..6 {
        let before = cluster.wait_whole();
        load.wait_progress(20);
        let target = *before.in_sync.iter().find(|it| **it != before.master_id).expect("a slave");
        let target = cluster.broker_at(&before.addresses[&target]).expect("one of ours");
        cluster.switch_to(target);
        load.wait_progress(20);
    }
    assert_eq!(load.failed.load(Relaxed), 0, "sends that were not acknowledged");
    let history = load.stop();
    let account = history.check(cluster.nameserver());
    println!("switchovers: {account:?}, longest gap {:?}", history.longest_gap());
    assert_eq!(account.duplicated, 0, "stored twice");
}

/// Sends without waiting for answers, and never repeats a message. So if a message is stored twice or out of order, the
/// servers have done it.
struct Pipeline {
    answered: Arc<AtomicU64>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<BTreeMap<u64, Frame>>,
}

const WINDOW: u64 = 64;

impl Pipeline {
    fn start(node: &Node, topic: &str, queue: i32) -> Pipeline {
        let (answered, stop) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicBool::new(false)));
        let (counter, ending, topic) = (answered.clone(), stop.clone(), topic.to_owned());
        let mut connection = open(node);
        let thread = std::thread::spawn(move || {
            let (mut answers, mut waiting, mut next) = (BTreeMap::new(), BTreeMap::new(), 1);
            while !ending.load(Relaxed) || !waiting.is_empty() {
                while !ending.load(Relaxed) && (waiting.len() as u64) < WINDOW {
                    let request = keyed(&topic, queue, &format!("{queue}-{next}"));
                    waiting.insert(connection.send(request).expect("a replica that lives"), next);
                    next += 1;
                }
                let answer = connection.receive(TIMEOUT).expect("every request is answered");
                let number = waiting.remove(&answer.opaque).expect("a request of ours");
                answers.insert(number, answer);
                counter.fetch_add(1, Relaxed);
            }
            answers
        });
        Pipeline { answered, stop, thread }
    }

    #[track_caller]
    fn wait_progress(&self, count: u64) {
        let before = self.answered.load(Relaxed);
        wait_until("requests are answered", TIMEOUT, || self.answered.load(Relaxed) >= before + count);
    }

    fn stop(self) -> BTreeMap<u64, Frame> {
        self.stop.store(true, Relaxed);
        self.thread.join().expect("the producer has not failed")
    }
}

/// Checks that acknowledged messages are stored once, that messages refused for certain are not, and that the order is
/// that of the sends.
fn verify(cluster: &Cluster, topic: &str, queue: i32, answers: &BTreeMap<u64, Frame>) {
    let number = |it: &Record| -> u64 {
        String::from_utf8_lossy(&it.body).split_once('-').expect("a body").1.parse().expect("a number")
    };
    let records = read_all(cluster, topic, queue);
    let stored: Vec<u64> = records.iter().map(number).collect();
    if let Some(at) = stored.windows(2).position(|it| it[0] >= it[1]) {
        let epochs = queries::epochs(&cluster.brokers[cluster.wait_master()].address);
        let twice: Vec<_> = records.iter().filter(|it| number(it) == stored[at + 1]).collect();
        panic!(
            "queue {queue}: {} follows {}: stored twice, or out of order; {twice:?}, {:?}, {epochs:?}",
            stored[at + 1],
            stored[at],
            answers.get(&stored[at + 1])
        );
    }
    for (number, answer) in answers {
        let there = stored.binary_search(number).is_ok();
        let remark = answer.remark.as_deref().unwrap_or_default();
        match answer.code {
            OK => assert!(there, "queue {queue}: {number} was acknowledged and is lost"),
            _ if remark.contains("may have been stored") => {}
            code => assert!(!there, "queue {queue}: {number} was refused ({code}, {remark}) and is stored"),
        }
    }
}

/// Clients that use one replica while others fail. Requests wait longer for a master than any loaded machine needs, so
/// every message has to be acknowledged.
struct ForwardingClients {
    cluster: Cluster,
    /// The replica that the clients use. It never fails.
    through: usize,
    load: Vec<Pipeline>,
}

impl ForwardingClients {
    fn start() -> ForwardingClients {
        ForwardingClients::start_with(ClusterSpec::default())
    }

    fn start_with(spec: ClusterSpec) -> ForwardingClients {
        let cluster = Cluster::start(spec.broker_key("forwardHoldMillis=60000"));
        cluster.create_topic("orders", 3);
        let through = a_slave(&cluster);
        let load = (0..3).map(|it| Pipeline::start(&cluster.brokers[through], "orders", it)).collect();
        ForwardingClients { cluster, through, load }
    }

    fn wait_progress(&self) {
        self.load.iter().for_each(|it| it.wait_progress(200));
    }

    /// Makes sure that another replica is master of a whole set. Returns that broker and its epoch.
    fn another_master(&self) -> (usize, i32) {
        let before = self.cluster.wait_whole();
        self.wait_progress();
        let master = self.cluster.wait_master();
        if master != self.through {
            return (master, before.master_epoch);
        }
        let other = *before.in_sync.iter().find(|it| **it != before.master_id).expect("a slave");
        let after = self.cluster.switch_to(self.cluster.broker_at(&before.addresses[&other]).expect("one of ours"));
        self.wait_progress();
        (self.cluster.wait_master(), after.master_epoch)
    }

    fn verify(self) {
        let answers: Vec<_> = self.load.into_iter().map(Pipeline::stop).collect();
        for (queue, answers) in answers.iter().enumerate() {
            verify(&self.cluster, "orders", queue as i32, answers);
            let refused: Vec<_> = answers.iter().filter(|it| it.1.code != OK).collect();
            assert!(refused.is_empty(), "{} of {} refused: {:?}", refused.len(), answers.len(), refused.first());
        }
    }
}

#[test]
fn sends_in_flight_through_a_slave_survive_their_master_exactly_once() {
    let mut passing = ForwardingClients::start();
    for _ in 0..8 {
        let (master, epoch) = passing.another_master();
        passing.cluster.brokers[master].kill();
        passing.cluster.wait_master_after(epoch);
        passing.wait_progress();
        passing.cluster.brokers[master].start();
    }
    passing.verify();
}

/// When the master resumes, it finds the earlier requests in its sockets and still believes to be master.
#[test]
fn a_master_that_hangs_with_sends_in_flight_stores_none_of_them_a_second_time() {
    let mut passing = ForwardingClients::start();
    for _ in 0..3 {
        let (master, epoch) = passing.another_master();
        passing.cluster.brokers[master].pause();
        passing.cluster.wait_master_after(epoch);
        passing.wait_progress();
        passing.cluster.brokers[master].resume();
    }
    passing.cluster.wait_whole();
    passing.wait_progress();
    passing.verify();
}

/// The sends of one read share their wait. The new master may have kept all of them, some, or none.
#[test]
fn pipelined_sends_to_a_master_that_is_replaced_are_stored_once_and_in_order() {
    let mut cluster = Cluster::start(ClusterSpec::default().broker_key("forwardHoldMillis=60000"));
    cluster.create_topic("orders", 3);
    let asked = cluster.wait_master();
    let load: Vec<_> = (0..3).map(|queue| Pipeline::start(&cluster.brokers[asked], "orders", queue)).collect();
    let wait_progress = || load.iter().for_each(|producer| producer.wait_progress(200));
    for _ in 0..3 {
        let epoch = cluster.wait_whole().master_epoch;
        wait_progress();
        cluster.brokers[asked].pause();
        cluster.wait_master_after(epoch);
        cluster.brokers[asked].resume();
        cluster.wait_whole();
        wait_progress();
        cluster.switch_to(asked);
    }
    let answers: Vec<_> = load.into_iter().map(Pipeline::stop).collect();
    for (answers, queue) in answers.iter().zip(0..) {
        verify(&cluster, "orders", queue, answers);
    }
}

#[test]
fn two_elections_in_a_row_lose_and_repeat_nothing_that_waits() {
    let mut passing = ForwardingClients::start_with(ClusterSpec::default().broker_key("minInSyncReplicas=1"));
    for _ in 0..3 {
        let (first, epoch) = passing.another_master();
        passing.cluster.brokers[first].kill();
        let after = passing.cluster.wait_master_after(epoch);
        let second = passing.cluster.wait_master();
        if second != passing.through {
            passing.cluster.brokers[second].kill();
            passing.cluster.wait_master_after(after.master_epoch);
        }
        passing.wait_progress();
        let dead = passing.cluster.brokers.iter_mut().filter(|it| !it.runs());
        dead.for_each(Node::start);
    }
    passing.verify();
}

/// The master must get every form of request as the client sent it.
#[test]
fn batches_old_names_and_one_way_sends_are_passed_on_as_they_are() {
    let cluster = Cluster::start(ClusterSpec::default());
    cluster.create_topic("orders", 3);
    let mut connection = open(&cluster.brokers[a_slave(&cluster)]);
    let inner = |key: &str| BatchMessage {
        body: key.to_owned().into(),
        properties: format!("UNIQ_KEY\u{1}{key}\u{2}"),
        ..BatchMessage::default()
    };
    let body = batch::encode(&[inner("b1"), inner("b2"), inner("b3")]).expect("a batch");
    let batched = Frame { code: 320, ..queries::send_request("orders", 0, body) }.with_ext("m", true);
    let answer = connection.call(batched, TIMEOUT).expect("an answer");
    assert_eq!((answer.code, answer.ext["msgId"].split(',').count()), (OK, 3), "{answer:?}");
    assert_eq!(bodies(&cluster, 0), ["b1", "b2", "b3"]);
    // Code 10 has long names and no key.
    let (long, short) = (
        [
            "producerGroup",
            "topic",
            "defaultTopic",
            "defaultTopicQueueNums",
            "queueId",
            "sysFlag",
            "bornTimestamp",
            "flag",
        ],
        ["a", "b", "c", "d", "e", "f", "g", "h"],
    );
    let new = queries::send_request("orders", 1, "old names");
    let ext = long.iter().zip(short).map(|(long, short)| ((*long).to_owned(), new.ext[short].to_owned())).collect();
    let answer = connection.call(Frame { code: 10, ext, ..new }, TIMEOUT).expect("an answer");
    assert_eq!(answer.code, OK, "{answer:?}");
    assert_eq!(bodies(&cluster, 1), ["old names"]);
    // A one-way send has no answer. The next send of the connection shows that it is done, because a connection keeps
    // its order.
    connection.send(keyed("orders", 2, "one way").one_way()).expect("the slave listens");
    let answer = connection.call(keyed("orders", 2, "after it"), TIMEOUT).expect("an answer");
    assert_eq!(answer.code, OK, "{answer:?}");
    assert_eq!(bodies(&cluster, 2), ["one way", "after it"]);
}

fn bodies(cluster: &Cluster, queue: i32) -> Vec<String> {
    let all = read_all(cluster, "orders", queue);
    all.into_iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()).collect()
}

/// Checks that the request was refused for this reason.
#[track_caller]
fn is_refused(answer: &Frame, why: &str) {
    let remark = answer.remark.as_deref().unwrap_or_default();
    assert!(answer.code == SERVICE_NOT_AVAILABLE && remark.contains(why), "{answer:?}");
}

/// Kills two of three controllers, so that no master can be elected, and then the master. Returns a slave.
fn without_master(cluster: &mut Cluster) -> usize {
    let (master, slave) = (cluster.wait_master(), a_slave(cluster));
    let leader = cluster.wait_leader();
    let others: Vec<_> = (0..cluster.controllers.len()).filter(|it| *it != leader).collect();
    assert!(!others.is_empty(), "a single controller would elect another master");
    others.iter().for_each(|it| cluster.controllers[*it].kill());
    cluster.brokers[master].kill();
    slave
}

#[test]
fn a_request_that_finds_no_master_waits_and_is_refused_and_memory_is_bounded() {
    let spec = ClusterSpec::default().broker_key("forwardHoldMillis=1500").broker_key("forwardHoldCount=13");
    let mut cluster = Cluster::start(spec);
    cluster.create_topic("orders", 1);
    let slave = without_master(&mut cluster);
    let mut connection = open(&cluster.brokers[slave]);
    for number in 0..12 {
        connection.send(keyed("orders", 0, &format!("0-{number}"))).expect("the slave listens");
    }
    let answers: Vec<_> = (0..12).map(|_| connection.receive(TIMEOUT).expect("an answer")).collect();
    // One address gets ten of these places. The two requests above that are answered at once, before those that wait.
    answers[..2].iter().for_each(|it| is_refused(it, "too many requests wait"));
    // The reason depends on when the slave learned of its master's death.
    let late = |it: &str| it.contains("no master was found in time") || it.contains("may have been stored");
    assert!(answers[2..].iter().all(|it| it.remark.as_deref().is_some_and(late)), "{answers:?}");
    answers[2..].iter().for_each(|it| is_refused(it, "service not available now"));
    let (status, page) = baton_tests::http::get(&cluster.brokers[slave].address, "/metrics").expect("a page");
    assert_eq!(status, 200);
    assert!(page.contains("baton_forward_refused_total{") && page.contains("reason=\"full\"} 2"), "{page}");
}

/// Clients still reach the slave, but it reaches no other process and gets no error.
#[test]
fn a_slave_that_is_cut_off_says_that_it_does_not_know() {
    let Some(spec) = ClusterSpec::default().on_a_network() else {
        return skipped("no network namespaces here: a slave that is cut off is not tried");
    };
    let network = spec.network.clone().expect("a network");
    let cluster = Cluster::start(spec);
    cluster.create_topic("orders", 1);
    let slave = &cluster.brokers[a_slave(&cluster)];
    let mut connection = open(slave);
    assert_eq!(connection.call(keyed("orders", 0, "0-1"), TIMEOUT).expect("an answer").code, OK);
    network.isolate(&[&slave.name]);
    let sent: Vec<_> = (2..12).map(|it| connection.send(keyed("orders", 0, &format!("0-{it}")))).collect();
    assert!(sent.iter().all(Result::is_ok));
    let cut_off: Vec<_> = (0..10).map(|_| connection.receive(TIMEOUT).expect("an answer")).collect();
    cut_off.iter().for_each(|it| is_refused(it, "may have been stored"));
    network.heal();
    cluster.wait_whole();
    let mut answers = BTreeMap::new();
    wait_until("the slave passes on again", TIMEOUT, || {
        let number = 12 + answers.len() as u64;
        let answer = connection.call(keyed("orders", 0, &format!("0-{number}")), TIMEOUT).expect("an answer");
        let passed_on = answer.code == OK;
        answers.insert(number, answer);
        passed_on
    });
    verify(&cluster, "orders", 0, &answers);
}

#[test]
fn what_a_client_asked_before_it_went_away_is_not_appended_when_a_master_comes() {
    let mut cluster = Cluster::start(ClusterSpec::default().broker_key("forwardHoldMillis=60000"));
    cluster.create_topic("orders", 1);
    let slave = without_master(&mut cluster);
    let waiting = |count: &str| {
        let line = format!(
            "baton_forward_waiting{{cluster=\"test-cluster\",node_type=\"broker\",node_id=\"broker-a\"}} {count}"
        );
        baton_tests::http::get(&cluster.brokers[slave].address, "/metrics").is_some_and(|it| it.1.contains(&line))
    };
    let mut leaves = open(&cluster.brokers[slave]);
    leaves.send(keyed("orders", 0, "0-1")).expect("the slave listens");
    wait_until("the request waits", TIMEOUT, || waiting("1.0"));
    drop(leaves);
    wait_until("it is forgotten", TIMEOUT, || waiting("0.0"));
    let mut stays = open(&cluster.brokers[slave]);
    stays.send(keyed("orders", 0, "0-2")).expect("the slave listens");
    wait_until("the request waits", TIMEOUT, || waiting("1.0"));
    cluster.controllers.iter_mut().filter(|it| !it.runs()).for_each(Node::start);
    let answer = stays.receive(TIMEOUT).expect("an answer");
    assert_eq!(answer.code, OK, "{answer:?}");
    let stored: Vec<_> = read_all(&cluster, "orders", 0).into_iter().map(|it| it.body).collect();
    assert_eq!(stored, [b"0-2"]);
}

#[test]
fn what_was_passed_on_once_is_not_passed_on_again() {
    let cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 1);
    let epoch = cluster.wait_whole().master_epoch;
    let forwarded = |epoch: i32| {
        keyed("orders", 0, "0-1")
            .with_ext("batonForwardedBy", 9)
            .with_ext("batonBornHost", "10.1.2.3:4567")
            .with_ext("batonMasterEpoch", epoch)
    };
    let not_appended = |answer: &Frame| answer.ext.get("batonNotAppended") == Some("true");
    let mut slave = open(&cluster.brokers[a_slave(&cluster)]);
    let answer = slave.call(forwarded(epoch), TIMEOUT).expect("an answer");
    is_refused(&answer, "not the master");
    assert!(not_appended(&answer), "{answer:?}");
    // A master also refuses requests for an earlier epoch, and requests without a valid client address.
    let mut master = open(&cluster.brokers[cluster.wait_master()]);
    let answer = master.call(forwarded(epoch - 1), TIMEOUT).expect("an answer");
    assert!(answer.code == SERVICE_NOT_AVAILABLE && not_appended(&answer), "{answer:?}");
    let garbled = keyed("orders", 0, "0-1").with_ext("batonForwardedBy", 9).with_ext("batonBornHost", "nowhere");
    assert_eq!(master.call(garbled, TIMEOUT).expect("an answer").code, 1);
    assert!(read_all(&cluster, "orders", 0).is_empty());
    assert_eq!(master.call(forwarded(epoch), TIMEOUT).expect("an answer").code, OK);
    let stored = read_all(&cluster, "orders", 0);
    assert_eq!(stored.len(), 1);
    assert_eq!(stored[0].born_host.to_string(), "10.1.2.3:4567");
}

/// After a refusal such a client would begin at offset 0.
#[test]
fn without_a_master_an_old_client_gets_the_slaves_copy_of_its_offset() {
    let mut cluster = Cluster::start(ClusterSpec::default().broker_key("flushConsumerOffsetInterval=100"));
    cluster.create_topic("orders", 1);
    cluster.create_group("readers");
    let (master, slave) = (&cluster.brokers[cluster.wait_master()].address, a_slave(&cluster));
    assert_eq!(wire::call(master, queries::send_request("orders", 0, "m"), TIMEOUT).expect("an answer").code, OK);
    assert_eq!(queries::commit_offset(master, "readers", "orders", 0, 1).expect("an answer").code, OK);
    let file = cluster.brokers[slave].store().join("config/consumerOffset.json");
    wait_until("the slave has the offset", TIMEOUT, || {
        std::fs::read_to_string(&file).is_ok_and(|it| it.contains("orders@readers"))
    });
    // A slave learns of a new SyncStateSet only with its next heartbeat.
    wait_until("the slave knows that it is in sync", TIMEOUT, || {
        baton_tests::http::metric(&cluster.brokers[slave].address, "baton_sync_state_set_size") == Some(3.0)
    });
    assert_eq!(without_master(&mut cluster), slave);
    let query = queries::offset_request(QUERY_CONSUMER_OFFSET, "readers", "orders", 0);
    for language in ["CPP", "JAVA"] {
        // The ordinal of a version before 5.0.
        let query = Frame { language: Language::from_name(language), version: 401, ..query.clone() };
        let answer = wire::call(&cluster.brokers[slave].address, query, TIMEOUT).expect("an answer");
        assert_eq!(answer.ext.get("offset"), Some("1"), "{language}: {:?}", answer.remark);
    }
}

/// Consumers' requests are forwarded, too: committed offsets, locks, and the ends of queues.
#[test]
fn a_slave_asks_the_master_about_progress_locks_and_ends() {
    let cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 1);
    let (master, slave) = (cluster.wait_master(), a_slave(&cluster));
    let (master, slave) = (&cluster.brokers[master].address, &cluster.brokers[slave].address);
    cluster.create_group("readers");
    for i in 0..9 {
        let sent = wire::call(master, queries::send_request("orders", 0, format!("message {i}")), 5 * SECOND);
        assert_eq!(sent.expect("an answer").code, OK);
    }
    assert_eq!(queries::commit_offset(slave, "readers", "orders", 0, 7).expect("an answer").code, OK);
    assert_eq!(queries::committed_offset(master, "readers", "orders", 0), Some(7));
    assert_eq!(queries::commit_offset(master, "readers", "orders", 0, 9).expect("an answer").code, OK);
    assert_eq!(queries::committed_offset(slave, "readers", "orders", 0), Some(9), "what the slave has may be older");
    let lock = |broker: &str, client: &str| {
        let queue = r#"{"topic":"orders","brokerName":"broker-a","queueId":0}"#;
        let body = format!(r#"{{"consumerGroup":"readers","clientId":"{client}","mqSet":[{queue}]}}"#);
        let answer = wire::call(broker, Frame::request(41).with_body(body), 5 * SECOND).expect("an answer");
        assert_eq!(answer.code, OK, "{answer:?}");
        String::from_utf8_lossy(&answer.body).contains("orders")
    };
    assert!(lock(slave, "one"));
    assert!(!lock(master, "two"), "a lock that was taken through a slave holds");
    assert!(lock(master, "one"));
}

/// The producer has given the first send up, and its later one is stored.
#[test]
fn a_replica_that_has_hung_does_not_pass_on_what_has_waited_in_its_sockets() {
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic_everywhere("orders", 1);
    // It hangs first as the master, and then as a slave.
    let hanging = cluster.wait_master();
    for cancelled in ["cancelled-1", "cancelled-2"] {
        let epoch = cluster.wait_whole().master_epoch;
        let was_master = cluster.wait_master() == hanging;
        let mut waiting = open(&cluster.brokers[hanging]);
        cluster.brokers[hanging].pause();
        waiting.send(keyed("orders", 0, "paid")).expect("the kernel takes it");
        assert!(waiting.peek(3 * SECOND).is_err(), "the producer gives up");
        if was_master {
            cluster.wait_master_after(epoch);
        }
        wait_until("the master takes the later send", TIMEOUT, || {
            let master = &cluster.brokers[cluster.wait_master()].address;
            wire::call(master, keyed("orders", 0, cancelled), TIMEOUT).is_ok_and(|answer| answer.code == OK)
        });
        cluster.brokers[hanging].resume();
        assert_ne!(waiting.receive(TIMEOUT).expect("an answer").code, OK);
    }
    cluster.wait_whole();
    assert!(read_all(&cluster, "orders", 0).iter().all(|record| record.body.starts_with(b"cancelled")));
}
