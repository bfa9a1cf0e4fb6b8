//! RocketMQ's `TransactionMQProducer`: what it commits, rolls back, and decides when it is asked.

use baton_tests::java::{JAVA_KEYS, JAVA_TIMEOUT, Java};
use baton_tests::process::{Process, binary};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_for, wait_until, wire};
use proto::topic::TRANS_OP_HALF_TOPIC;
use std::collections::BTreeSet;
use std::process::Command;

/// The number of messages of each kind.
const COUNT: &str = "20";
/// `commitOrRollback` of END_TRANSACTION (37).
const COMMIT: i32 = 8;

/// Producers are asked each second, and not after 6 and 30 s. A new master may need many checks on a slow machine.
fn spec(spec: ClusterSpec) -> ClusterSpec {
    let keys = ["transactionTimeOut=1000", "transactionCheckInterval=1000", "transactionCheckMax=60"];
    keys.iter().fold(spec, |spec, key| spec.broker_key(key))
}

fn start(java: &Java, cluster: &Cluster, mode: &str) -> Process {
    java.start_told("Transactions.java", &[&cluster.nameserver_list(), "orders", mode, COUNT])
}

#[track_caller]
fn wait_seen(mut application: Process, count: usize) {
    application.wait_for_output(&format!("SEEN {count}"), JAVA_TIMEOUT);
    let status = application.wait_for_end(JAVA_TIMEOUT);
    assert!(status.success(), "{status}:\n{}", application.output());
}

#[test]
fn a_java_producer_commits_rolls_back_and_is_asked() {
    let Some(java) = Java::find() else { return };
    let cluster = Cluster::start(spec(ClusterSpec::one_controller()));
    cluster.create_topic("orders", 2);
    wait_seen(start(&java, &cluster, "decide"), 40);
}

/// The producer's commits go to a dead master. Its successor asks, and each message is committed once.
#[test]
fn a_transaction_outlives_a_master_that_dies_between_prepare_and_commit() {
    let Some(java) = Java::find() else { return };
    let mut cluster = Cluster::start(spec(ClusterSpec::one_controller()));
    cluster.create_topic("orders", 2);
    let before = cluster.wait_whole();
    let mut application = start(&java, &cluster, "outlive");
    application.wait_for_output("PREPARED 20", JAVA_TIMEOUT);
    let master = cluster.wait_master();
    cluster.brokers[master].kill();
    application.send_line("commit");
    cluster.wait_master_after(before.master_epoch);
    wait_seen(application, 20);
}

/// A slave passes the end of a transaction on to the master, as it passes on sends.
#[test]
fn a_slave_passes_a_commit_on() {
    let cluster = Cluster::start(spec(ClusterSpec::one_controller()));
    cluster.create_topic("orders", 1);
    cluster.wait_whole();
    let master = cluster.wait_master();
    let slave = (master + 1) % cluster.brokers.len();
    let prepared = prepare(&cluster.brokers[slave].address, "through a slave");
    let answer = wire::call(&cluster.brokers[slave].address, prepared.end(COMMIT), TIMEOUT).expect("an answer");
    assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
    wait_committed(&cluster.brokers[master].address, &["through a slave"]);
}

/// The store changes between RocketMQ's and Baton's broker. The next broker asks about what the one before has left
/// open, and commits nothing a second time.
#[test]
#[ignore = "minutes: make interop-long"]
fn transactions_change_hands_with_the_store() {
    let Some(java) = Java::find() else { return };
    let alone = ClusterSpec { controllers: 0, brokers: 1, ..ClusterSpec::default() };
    // RocketMQ's broker copies a half message at each check, and writes the end of a transaction 3 s late. A check
    // within these seconds leaves a copy that nothing ends, so a broker of either kind would commit the message again.
    let keys = ["transactionTimeOut=1000", "transactionCheckInterval=10000"];
    let mut cluster = Cluster::prepare(&JAVA_KEYS.iter().chain(&keys).fold(alone, |spec, key| spec.broker_key(key)));
    cluster.nameservers[0].start();
    cluster.brokers[0].start();
    wait_until("the broker creates a topic", TIMEOUT, || {
        queries::create_topic(&cluster.brokers[0].address, "orders", 1).is_ok_and(|it| it.code == queries::OK)
    });
    let mut wanted = Vec::new();
    for round in ["ours", "java's"] {
        let address = cluster.brokers[0].address.clone();
        let (done, open) = (format!("{round}, done"), format!("{round}, open"));
        let ended = prepare(&address, &done);
        prepare(&address, &open);
        wire::call(&address, ended.end(COMMIT), TIMEOUT).expect("an answer");
        wanted.push(done);
        wait_committed(&address, &wanted);
        // RocketMQ's broker writes only after 3 s which transactions have ended.
        wait_until("the log says that it has ended", JAVA_TIMEOUT, || has_ended(&address, ended.half_offset));
        cluster.brokers[0].stop();
        match round {
            "ours" => java.takes_over(&mut cluster.brokers[0]),
            _ => cluster.brokers[0].run_with(|| Command::new(binary("mqbroker"))),
        }
        cluster.brokers[0].start();
        let mut producer = start(&java, &cluster, "answer");
        producer.wait_for_output("ANSWERING", JAVA_TIMEOUT);
        wanted.push(open);
        wait_committed(&address, &wanted);
        producer.kill();
    }
}

/// Whether the broker has written that the transaction of this half message has ended.
fn has_ended(address: &str, half_offset: i64) -> bool {
    let Ok(mut connection) = wire::Connection::open(address, TIMEOUT) else { return false };
    let pulled = queries::pull(&mut connection, TRANS_OP_HALF_TOPIC, 0, 0);
    let names = |body: &[u8]| String::from_utf8_lossy(body).split(',').any(|it| it.parse() == Ok(half_offset));
    pulled.is_ok_and(|(entries, _)| entries.iter().any(|it| names(&it.body)))
}

/// A half message that waits for the end of its transaction.
struct Prepared {
    half_offset: i64,
    position: i64,
}

impl Prepared {
    fn end(&self, how: i32) -> proto::remoting::Frame {
        proto::remoting::Frame::request(37)
            .with_ext("producerGroup", "transactions")
            .with_ext("tranStateTableOffset", self.half_offset)
            .with_ext("commitLogOffset", self.position)
            .with_ext("commitOrRollback", how)
            .with_ext("fromTransactionCheck", false)
            .with_ext("msgId", "")
    }
}

fn prepare(address: &str, body: &str) -> Prepared {
    let properties = format!("TRAN_MSG\u{1}true\u{2}PGROUP\u{1}transactions\u{2}UNIQ_KEY\u{1}{body}\u{2}");
    let answer = wait_for("a message is prepared", JAVA_TIMEOUT, || {
        let request = queries::send_request("orders", 0, body.to_owned()).with_ext("i", &properties);
        wire::call(address, request, TIMEOUT).ok().filter(|it| it.code == queries::OK)
    });
    let stored: proto::header::SendMessageResponse = answer.header().expect("a send answer");
    let (_, position) = proto::message::parse_offset_message_id(&stored.msg_id).expect("an id");
    Prepared { half_offset: stored.queue_offset, position }
}

/// Waits until these messages are in the topic. Nothing else may be there, and nothing twice.
#[track_caller]
fn wait_committed(address: &str, wanted: &[impl AsRef<str>]) {
    let found = wait_for("the messages are committed", JAVA_TIMEOUT, || {
        let mut connection = wire::Connection::open(address, TIMEOUT).ok()?;
        let (found, _) = queries::pull(&mut connection, "orders", 0, 0).ok()?;
        (found.len() >= wanted.len()).then_some(found)
    });
    let found: Vec<_> = found.into_iter().map(|it| String::from_utf8_lossy(&it.body).into_owned()).collect();
    let all: BTreeSet<&str> = found.iter().map(String::as_str).collect();
    assert_eq!(all, wanted.iter().map(AsRef::as_ref).collect(), "{found:?}");
    assert_eq!(all.len(), found.len(), "committed twice: {found:?}");
}
