//! Transactional messages: what their producers and consumers see, and what an operator can do.

use super::*;
use node::clock::wall_ms;
use proto::body::{HeartbeatData, ProducerData};
use proto::message::sys_flag::{TRANSACTION_COMMIT, TRANSACTION_ROLLBACK};
use proto::topic::{TRANS_CHECK_MAX_TIME_TOPIC, TRANS_HALF_TOPIC, TRANSACTION_GROUP};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

const UNKNOWN: i32 = 0;

async fn start() -> Fixture {
    start_on(tempfile::tempdir().expect("temp dir")).await
}

/// Producers are first asked after half a second, and then ten times a second.
async fn start_on(root: tempfile::TempDir) -> Fixture {
    Fixture::start_on(root, |it| {
        it.transaction_time_out = 500;
        it.transaction_check_interval = 100;
        it.transaction_check_max = 3;
    })
    .await
}

pub(super) fn prepared(body: &str, more: &str) -> Frame {
    let properties = format!("TRAN_MSG\u{1}true\u{2}PGROUP\u{1}PG\u{2}UNIQ_KEY\u{1}{body}\u{2}{more}");
    // RocketMQ's brokers and ours compute the age of a moved message from its birth.
    let header = SendMessageRequest { born_timestamp: wall_ms(), ..send_header("T", 1, &properties) };
    Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(body.to_owned())
}

/// Prepares a message. Returns what its producer sends to end the transaction.
pub(super) async fn prepare(broker: &Fixture, body: &str, more: &str) -> EndTransactionRequest {
    let answer = broker.call(prepared(body, more)).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    let stored: SendMessageResponse = answer.header().expect("a send answer");
    assert_eq!((stored.queue_id, stored.transaction_id.as_deref()), (1, Some(body)));
    let (_, position) = proto::message::parse_offset_message_id(&stored.msg_id).expect("an id");
    EndTransactionRequest {
        topic: Some("T".into()),
        producer_group: "PG".into(),
        tran_state_table_offset: stored.queue_offset,
        commit_log_offset: position,
        msg_id: body.into(),
        ..Default::default()
    }
}

pub(super) async fn end(broker: &Fixture, transaction: &EndTransactionRequest, how: i32) -> Frame {
    let request = EndTransactionRequest { commit_or_rollback: how, ..transaction.clone() };
    broker.ask(request::END_TRANSACTION, &request).await
}

/// Waits until the queue has `count` messages, and returns all that it has.
pub(super) async fn consumed(broker: &Fixture, topic: &str, queue_id: i32, count: usize) -> Vec<String> {
    let mut offset = 0;
    let mut all = Vec::new();
    while all.len() < count {
        let mut header: PullMessageRequest = pull(topic, offset, "*", DEADLINE).header().expect("a pull");
        header.queue_id = queue_id;
        let answer = broker.ask(request::PULL_MESSAGE, &header).await;
        all.extend(bodies(&answer));
        offset = all.len() as i64;
    }
    all
}

/// Waits until the next process would begin to read the half messages here.
async fn wait_progress(broker: &Fixture, is_right: fn(i64) -> bool) {
    let next = QueryConsumerOffsetRequest {
        consumer_group: TRANSACTION_GROUP.into(),
        topic: TRANS_HALF_TOPIC.into(),
        queue_id: 0,
        ..Default::default()
    };
    let offset = async || broker.ask(request::QUERY_CONSUMER_OFFSET, &next).await.header::<OffsetResponse>();
    let passed = async {
        while !offset().await.is_ok_and(|it| is_right(it.offset)) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, passed).await.expect("the offset moves on");
}

/// A connected producer, and the checks that it gets.
async fn producer(broker: &Fixture) -> (Client, mpsc::UnboundedReceiver<Frame>) {
    let (told, checks) = mpsc::unbounded_channel();
    let client = Client::new(ClientOptions::default()).with_handler(Arc::new(move |_, command| {
        let _ = told.send(command);
        None
    }));
    let group = ProducerData { group_name: "PG".into() };
    let data = HeartbeatData { client_id: "p1".into(), producer_data_set: vec![group], ..Default::default() };
    let heartbeat = Frame::request(request::HEART_BEAT).with_body(proto::json::to_vec(&data));
    client.call(&broker.address, heartbeat, DEADLINE).await.expect("an answer");
    (client, checks)
}

/// Waits for the next check. Returns the message's text, how often it was asked for, and the answer to be sent.
async fn next_check(checks: &mut mpsc::UnboundedReceiver<Frame>) -> (String, String, EndTransactionRequest) {
    let asked = tokio::time::timeout(DEADLINE, checks.recv()).await.expect("a check").expect("a connection");
    assert_eq!(asked.code, request::CHECK_TRANSACTION_STATE);
    let header: CheckTransactionStateRequest = asked.header().expect("a check's header");
    let message = Record::decode(&asked.body).expect("a message");
    assert_eq!((message.topic, message.queue_id), ("T", 1));
    let times = proto::properties::get(message.properties, "TRANSACTION_CHECK_TIMES").unwrap_or_default();
    let answer = EndTransactionRequest {
        producer_group: "PG".into(),
        tran_state_table_offset: header.tran_state_table_offset,
        commit_log_offset: header.commit_log_offset,
        from_transaction_check: Some(true),
        ..Default::default()
    };
    (String::from_utf8_lossy(message.body).into_owned(), times.to_owned(), answer)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prepared_message_is_seen_when_it_is_committed_and_only_once() {
    let broker = start().await;
    let (first, second) = (prepare(&broker, "first", "").await, prepare(&broker, "second", "DELAY\u{1}3\u{2}").await);
    assert_eq!(end(&broker, &first, TRANSACTION_ROLLBACK).await.code, response::SUCCESS);
    for how in [TRANSACTION_COMMIT, TRANSACTION_COMMIT] {
        assert_eq!(end(&broker, &second, how).await.code, response::SUCCESS);
    }
    let plain = send("T", 1, "plain", "");
    assert_eq!(broker.call(plain).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 1, 2).await, ["second", "plain"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_end_that_contradicts_the_recorded_one_is_refused_also_after_a_restart() {
    let mut broker = start().await;
    let (undone, done) = (prepare(&broker, "undone", "").await, prepare(&broker, "done", "").await);
    for _ in 0..2 {
        for (transaction, first, other, said) in [
            (&undone, TRANSACTION_ROLLBACK, TRANSACTION_COMMIT, "was rolled back"),
            (&done, TRANSACTION_COMMIT, TRANSACTION_ROLLBACK, "was committed"),
        ] {
            assert_eq!(end(&broker, transaction, first).await.code, response::SUCCESS);
            let refusal = end(&broker, transaction, other).await;
            assert_eq!(refusal.code, response::ILLEGAL_OPERATION);
            assert!(refusal.remark.is_some_and(|it| it.contains(said)));
        }
        broker = start_on(broker.stop().await).await;
    }
    assert_eq!(broker.call(send("T", 1, "plain", "")).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 1, 2).await, ["done", "plain"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_is_committed_to_a_queue_that_its_topic_still_has() {
    let broker = start().await;
    let prepared = prepare(&broker, "x", "").await;
    let fewer = super::settings::topic("T", 1, "");
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &fewer).await.code, response::SUCCESS);
    assert_eq!(end(&broker, &prepared, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 0, 1).await, ["x"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_wrong_end_of_a_transaction_gets_its_code() {
    let broker = start().await;
    let real = prepare(&broker, "x", "").await;
    let changed = |change: fn(&mut EndTransactionRequest)| {
        let mut request = EndTransactionRequest { commit_or_rollback: TRANSACTION_COMMIT, ..real.clone() };
        change(&mut request);
        request
    };
    for (what, request) in [
        ("group", changed(|it| it.producer_group = "Other".into())),
        ("place", changed(|it| it.tran_state_table_offset += 1)),
        ("position", changed(|it| it.commit_log_offset += 1)),
        ("no position", changed(|it| it.commit_log_offset = -1)),
        ("result", changed(|it| it.commit_or_rollback = 3)),
    ] {
        let answer = broker.ask(request::END_TRANSACTION, &request).await;
        assert_eq!(answer.code, response::SYSTEM_ERROR, "{what}");
        assert!(answer.remark.is_some_and(|it| !it.is_empty()), "{what}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_is_late_when_its_immunity_time_and_the_timeout_are_over() {
    for (timeout_ms, wanted) in [(1, response::ILLEGAL_OPERATION), (600_000, response::SUCCESS)] {
        let broker = Fixture::start_with(|it| it.transaction_time_out = timeout_ms).await;
        let immune = prepare(&broker, "y", "CHECK_IMMUNITY_TIME_IN_SECONDS\u{1}0\u{2}").await;
        tokio::time::sleep(Duration::from_millis(3)).await; // older than 1 ms
        assert_eq!(end(&broker, &immune, TRANSACTION_COMMIT).await.code, wanted);
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_that_did_not_know_is_asked_until_it_does() {
    let broker = start().await;
    let (_client, mut checks) = producer(&broker).await;
    let transaction = prepare(&broker, "x", "").await;
    assert_eq!(end(&broker, &transaction, UNKNOWN).await.code, response::SUCCESS);
    let (body, times, answer) = next_check(&mut checks).await;
    assert_eq!((body.as_str(), times.as_str()), ("x", "1"));
    assert_eq!(end(&broker, &answer, UNKNOWN).await.code, response::SUCCESS);
    let (_, times, answer) = next_check(&mut checks).await;
    assert_eq!(times, "2");
    assert_eq!(end(&broker, &answer, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 1, 1).await, ["x"]);
    broker.stop().await;
}

/// Answers "unknown" until a transaction is given up. Returns the request that resumes it.
async fn given_up(broker: &Fixture) -> ResumeCheckHalfMessageRequest {
    let (_client, mut checks) = producer(broker).await;
    let undecided = async {
        loop {
            end(broker, &next_check(&mut checks).await.2, UNKNOWN).await;
        }
    };
    tokio::select! {
        _ = consumed(broker, TRANS_CHECK_MAX_TIME_TOPIC, 0, 1) => listed(broker, 0).await,
        never = undecided => never,
    }
}

/// Waits for this entry of the list of transactions that were given up. Returns the request that resumes it.
async fn listed(broker: &Fixture, offset: i64) -> ResumeCheckHalfMessageRequest {
    let (answer, _) = broker.pull(TRANS_CHECK_MAX_TIME_TOPIC, offset, "*", DEADLINE).await;
    let record = records(&answer.body).next().expect("a message").expect("a whole record");
    let id = proto::message::offset_message_id(&record.store_host, record.physical_offset);
    ResumeCheckHalfMessageRequest { topic: None, msg_id: Some(id) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_was_given_up_outlives_its_file_and_can_be_resumed() {
    let broker = Fixture::start_with(|it| {
        (it.transaction_time_out, it.transaction_check_interval, it.transaction_check_max) = (1, 100, 1);
        (it.file_reserved_time, it.flush_disk_type) = (0, config::FlushDiskType::SyncFlush);
    })
    .await;
    prepare(&broker, "x", "").await;
    given_up(&broker).await;
    until_first_file_is_deleted(&broker).await;
    let (_, listing) = broker.pull(TRANS_CHECK_MAX_TIME_TOPIC, 0, "*", Duration::ZERO).await;
    let resume = listed(&broker, listing.min_offset).await;
    let (_client, mut checks) = producer(&broker).await;
    let nonsense = ResumeCheckHalfMessageRequest { topic: None, msg_id: Some("nonsense".into()) };
    let answer = broker.ask(request::RESUME_CHECK_HALF_MESSAGE, &nonsense).await;
    assert_eq!(answer.code, response::SYSTEM_ERROR);
    let answer = broker.ask(request::RESUME_CHECK_HALF_MESSAGE, &resume).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    let (body, times, answer) = next_check(&mut checks).await;
    assert_eq!((body.as_str(), times.as_str()), ("x", "1"));
    assert_eq!(end(&broker, &answer, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    assert_eq!(broker.call(send("T", 1, "plain", "")).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 1, 2).await, ["x", "plain"]);
    broker.stop().await;
}

/// Changes the first byte of a half message's body in the log's first file.
fn change_on_disk(root: &Path, half: &EndTransactionRequest) {
    /// Bytes before the body, if both hosts have IPv4 addresses.
    const HEAD: u64 = 88;
    let log = root.join("commitlog").join(format!("{:020}", 0));
    let log = std::fs::OpenOptions::new().write(true).open(log).expect("the log's first file");
    log.write_all_at(b"?", half.commit_log_offset as u64 + HEAD).expect("a byte is written");
}

/// The message behind it shows where it ends, so that the log goes on there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prepared_message_that_the_disk_has_changed_is_not_committed_as_it_is() {
    let broker = start().await;
    let (first, half) = (prepare(&broker, "first", "").await, prepare(&broker, "prepared", "").await);
    assert_eq!(end(&broker, &first, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    // Now the master has read both half messages, so only the commit can find the damage.
    wait_progress(&broker, |it| it == 1).await;
    change_on_disk(broker.root.path(), &half);
    assert_eq!(end(&broker, &half, TRANSACTION_COMMIT).await.code, response::SYSTEM_ERROR);
    assert_eq!(broker.call(send("T", 1, "later", "")).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 1, 2).await, ["first", "later"]);
    broker.stop().await;
}

/// The commit arrives while the new process reads what is open, and finds the damage.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commit_of_a_prepared_message_that_a_start_finds_changed_fails() {
    let broker = start().await;
    let half = prepare(&broker, "prepared", "").await;
    assert_eq!(broker.call(send("T", 1, "plain", "")).await.code, response::SUCCESS);
    let root = broker.stop().await;
    change_on_disk(root.path(), &half);
    let broker = start_on(root).await;
    assert_ne!(end(&broker, &half, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    assert_eq!(broker.call(send("T", 1, "later", "")).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 1, 2).await, ["plain", "later"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_can_refuse_transactions() {
    let broker = Fixture::start_with(|it| it.reject_transaction_message = true).await;
    assert_eq!(broker.call(prepared("x", "")).await.code, response::NO_PERMISSION);
    assert_eq!(broker.send("T", 1, "ordinary").await.code, response::SUCCESS);
    broker.stop().await;
}

/// A producer writes a half message into the body of an ordinary one. With its place it could end the transactions of
/// others, and write to their topics.
#[tokio::test]
async fn what_looks_like_a_half_message_in_a_body_ends_nothing() {
    /// Bytes before the body, if both hosts have IPv4 addresses.
    const HEAD: i64 = 88;
    let broker = Fixture::start_with(|_| {}).await;
    let real = prepare(&broker, "real", "").await;
    let view = Frame::request(request::VIEW_MESSAGE_BY_ID).with_ext("offset", real.commit_log_offset);
    let half = broker.call(view).await.body;
    let send = |body: Vec<u8>| {
        let header = send_header("T", 0, "UNIQ_KEY\u{1}K\u{2}");
        Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(body)
    };
    let log_offset = |answer: Frame| {
        let stored: SendMessageResponse = answer.header().expect("a send answer");
        proto::message::parse_offset_message_id(&stored.msg_id).expect("an id").1
    };
    // The log is quiet, so two messages of the same size tell where the next one begins.
    let first = log_offset(broker.call(send(half.to_vec())).await);
    let second = log_offset(broker.call(send(half.to_vec())).await);
    let forged_at = second + (second - first) + HEAD;
    let mut forged = half.to_vec();
    forged[28..36].copy_from_slice(&forged_at.to_be_bytes()); // the record's own place
    broker.call(send(forged)).await;
    let request = EndTransactionRequest { commit_log_offset: forged_at, ..real.clone() };
    let refused = end(&broker, &request, TRANSACTION_ROLLBACK).await.remark.unwrap_or_default();
    assert!(refused.contains("its queue has none at"), "{refused}");
    assert_eq!(end(&broker, &real, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 1, 1).await, ["real"]);
    broker.stop().await;
}

/// The old master had "lost" where this one has "kept", and its producer rolls back after `FLUSH_SLAVE_TIMEOUT`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_end_of_a_transaction_that_an_old_master_has_lost_ends_no_other() {
    let broker = start().await;
    let kept = prepare(&broker, "kept", "").await;
    let lost = EndTransactionRequest { msg_id: "lost".into(), transaction_id: Some("lost".into()), ..kept.clone() };
    let refused = end(&broker, &lost, TRANSACTION_ROLLBACK).await;
    assert!(refused.remark.as_ref().is_some_and(|it| it.ends_with("is not lost")), "{refused:?}");
    assert_eq!(end(&broker, &kept, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 1, 1).await, ["kept"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_the_broker_cannot_store_uses_up_no_check() {
    let broker = start().await;
    let (_client, mut checks) = producer(&broker).await;
    // The committed message needs the log's second file. A folder in its place refuses it, even to root.
    std::fs::create_dir_all(broker.root.path().join(format!("commitlog/{:020}", 1 << 20))).expect("a folder");
    assert_eq!(broker.call(prepared("x", "").with_body(vec![b'x'; 600_000])).await.code, response::SUCCESS);
    // Twice as many as `transactionCheckMax`.
    for _ in 0..6 {
        // Checks that have queued up say nothing about the last refusal.
        while checks.try_recv().is_ok() {}
        let (_, times, answer) = next_check(&mut checks).await;
        // A check that leaves between an answer and its refusal has that answer counted.
        assert!(times == "1" || times == "2", "check {times}");
        assert_eq!(end(&broker, &answer, TRANSACTION_COMMIT).await.code, response::SERVICE_NOT_AVAILABLE);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_transaction_outlives_its_file() {
    let sync = config::FlushDiskType::SyncFlush;
    let broker = Fixture::start_with(|it| {
        (it.file_reserved_time, it.flush_disk_type) = (0, sync);
        (it.transaction_time_out, it.transaction_check_interval, it.transaction_check_max) = (1, 10, 1);
    })
    .await;
    prepare(&broker, "open", "").await;
    until_first_file_is_deleted(&broker).await;
    let (_client, mut checks) = producer(&broker).await;
    let (_, times, answer) = next_check(&mut checks).await;
    assert_eq!(times, "1", "nothing has counted while no producer was there");
    assert_eq!(end(&broker, &answer, TRANSACTION_COMMIT).await.code, response::SUCCESS);
    assert_eq!(consumed(&broker, "T", 1, 1).await, ["open"]);
    broker.stop().await;
}

/// In tests a half message is moved after a second.
async fn until_first_file_is_deleted(broker: &Fixture) {
    let deleted = async {
        let mut is_kept = broker.keeps_first_file().await;
        while is_kept {
            tokio::time::sleep(Duration::from_millis(50)).await;
            is_kept = broker.begins_at_0_after_cleaning().await;
        }
    };
    tokio::time::timeout(DEADLINE, deleted).await.expect("the half message is moved");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_succeeds_only_when_the_slave_has_it() {
    let broker = Fixture::start_with(|it| {
        (it.slave_timeout, it.broker_role) = (200, config::BrokerRole::SyncMaster);
        it.ha_trusted_addresses = "127.0.0.1".to_owned();
    })
    .await;
    let transaction = prepare(&broker, "paid", "").await;
    let asked = broker.call(Frame::request(request::EXCHANGE_BROKER_HA_INFO)).await;
    let info: ExchangeHaInfo = asked.header().expect("the master's addresses");
    let mut slave = TcpStream::connect(info.master_ha_address.expect("one for slaves")).await.expect("connected");
    slave.write_i64(0).await.expect("its log's end");
    acknowledge_packet(&mut slave).await;
    broker.until(|it| it.contains("\"inSync\":true")).await;
    for _repeated in 0..2 {
        let remark = end(&broker, &transaction, TRANSACTION_COMMIT).await.remark.unwrap_or_default();
        assert!(remark.contains("a failover may still undo that"), "{remark}");
    }
    acknowledge_packet(&mut slave).await;
    assert_eq!(consumed(&broker, "T", 1, 1).await, ["paid"]);
    drop(slave);
    broker.stop().await;
}

/// Reads the master's next packet that has bytes, as a slave with a fixed role does.
async fn acknowledge_packet(slave: &mut TcpStream) {
    loop {
        let (offset, size) = (slave.read_i64().await.expect("a packet"), slave.read_u32().await.expect("its size"));
        if size > 0 {
            slave.read_exact(&mut vec![0; size as usize]).await.expect("its bytes");
            return slave.write_i64(offset + i64::from(size)).await.expect("acknowledged");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_that_would_leave_no_room_to_move_its_half_message_is_refused() {
    let broker = start().await;
    prepare(&broker, &"k".repeat(15_000), "").await;
    assert_eq!(broker.call(prepared(&"k".repeat(16_200), "")).await.code, response::MESSAGE_ILLEGAL);
}
