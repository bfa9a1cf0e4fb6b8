//! Messages whose producers have chosen the time of their delivery.

use super::*;
use futures_util::future::join_all;
use node::clock::wall_ms;
use proto::BrokerId;
use proto::timer::{RecallHandle, TimerCheckpoint, TimerKind, TimerRank};
use proto::topic::TIMER_TOPIC;
use std::os::unix::fs::FileExt;

/// Longer than any test.
const NEVER_MS: i64 = 1_000_000;

async fn start() -> Fixture {
    start_on(tempfile::tempdir().expect("temp dir")).await
}

async fn start_on(root: tempfile::TempDir) -> Fixture {
    Fixture::start_on(root, |it| {
        it.recall_message_enable = true;
        it.flush_delay_offset_interval = 10;
    })
    .await
}

fn timer(body: &str, time: &str) -> Frame {
    let time = time.replace('=', "\u{1}").replace('|', "\u{2}");
    send("T", 0, body, &format!("UNIQ_KEY\u{1}{body}\u{2}{time}"))
}

async fn accepted(broker: &Fixture, timer: Frame) -> SendMessageResponse {
    let answer = broker.call(timer).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    answer.header().expect("a send answer")
}

async fn send_after(broker: &Fixture, body: &str, after_ms: i64) -> SendMessageResponse {
    accepted(broker, timer(body, &format!("TIMER_DELAY_MS={after_ms}|"))).await
}

/// Waits until the topic has `count` messages. Returns all that it has, with the times at which they came.
async fn delivered(broker: &Fixture, count: usize) -> Vec<(String, i64)> {
    let mut all = Vec::new();
    while all.len() < count {
        let answer = broker.call(pull("T", all.len() as i64, "*", DEADLINE)).await;
        let seen = |it: Record<'_>| (String::from_utf8_lossy(it.body).into_owned(), it.store_timestamp);
        all.extend(records(&answer.body).map(|it| seen(it.expect("a whole record"))));
    }
    all
}

async fn bodies_of(broker: &Fixture, count: usize) -> Vec<String> {
    delivered(broker, count).await.into_iter().map(|it| it.0).collect()
}

async fn progress(broker: &Fixture) -> TimerProgress {
    let answer = broker.call(Frame::request(request::GET_ALL_DELAY_OFFSET)).await;
    let table: DelayOffsetTable = proto::json::from_slice(&answer.body).expect("a table");
    table.timers.unwrap_or_default()
}

async fn wait_progress(broker: &Fixture, is_right: impl Fn(&TimerProgress) -> bool) {
    let right = async {
        while !is_right(&progress(broker).await) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, right).await.expect("the progress moves on");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_comes_when_its_producer_wants_it() {
    let broker = Fixture::start_with(|it| it.message_delay_level = "1s 1h".into()).await;
    let begin = wall_ms();
    for (body, time) in [
        ("in 2 s", "TIMER_DELAY_SEC=2|"),
        ("in 300 ms", "TIMER_DELAY_MS=300|"),
        ("at a time", &format!("TIMER_DELIVER_MS={}|", begin + 700)),
        ("past", "TIMER_DELIVER_MS=1000|"),
        ("never: the level counts", "TIMER_DELAY_MS=1|DELAY=2|"),
    ] {
        accepted(&broker, timer(body, time)).await;
    }
    let found = delivered(&broker, 4).await;
    let wanted = [("past", 0), ("in 300 ms", 300), ("at a time", 700), ("in 2 s", 2000)];
    for ((body, came), (wanted, after)) in found.iter().zip(wanted) {
        assert_eq!(body, wanted);
        assert!(*came >= begin + after, "{body} came after {} ms", came - begin);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_time_that_is_not_possible_gets_its_code() {
    let broker = Fixture::start_with(|it| it.timer_max_delay_sec = 10).await;
    let header = SendMessageRequest { batch: Some(true), ..send_header("T", 0, "") };
    let inner = |properties: &str| batch::BatchMessage { flag: 0, body: "x".into(), properties: properties.into() };
    let body = batch::encode(&[inner("TIMER_DELAY_MS\u{1}5\u{2}")]).expect("encoded");
    let batch = Frame::request(request::SEND_BATCH_MESSAGE).with_header(&header).with_body(body);
    for (what, command, code) in [
        ("too late", timer("x", "TIMER_DELAY_SEC=11|"), response::MESSAGE_ILLEGAL),
        ("no number", timer("x", "TIMER_DELAY_SEC=soon|"), response::MESSAGE_ILLEGAL),
        ("a recall that is too late", timer("x", "TIMER_DELAY_MS=-1|TIMER_DEL_UNIQKEY=K|"), response::MESSAGE_ILLEGAL),
        ("a batch", batch, response::MESSAGE_ILLEGAL),
        ("the timers' own topic", send(TIMER_TOPIC, 0, "x", ""), response::NO_PERMISSION),
    ] {
        let answer = broker.call(command).await;
        assert_eq!(answer.code, code, "{what}: {:?}", answer.remark);
        assert!(answer.remark.is_some_and(|it| !it.is_empty()), "{what}: no remark");
    }
    let broker = Fixture::start_on(broker.stop().await, |it| it.timer_wheel_enable = false).await;
    assert_eq!(broker.call(timer("x", "TIMER_DELAY_MS=5|")).await.code, response::SYSTEM_ERROR);
    assert_eq!(broker.send("T", 0, "ordinary").await.code, response::SUCCESS);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recalled_message_does_not_come() {
    let broker = start().await;
    let handle = send_after(&broker, "recalled", 1500).await.recall_handle.expect("a handle");
    let old = send_after(&broker, "recalled in the old form", 1500).await.recall_handle.expect("a handle");
    let sent_at_once = accepted(&broker, timer("ordinary", "")).await;
    assert_eq!(sent_at_once.recall_handle, None);
    let recall = |topic: &str, handle: &str| RecallMessageRequest {
        producer_group: Some("PG".into()),
        topic: topic.into(),
        recall_handle: handle.into(),
    };
    let changed = |change: fn(&mut RecallHandle)| {
        let mut handle = RecallHandle::decode(&handle).expect("a handle");
        change(&mut handle);
        handle.encode()
    };
    for (what, request, code) in [
        ("unknown topic", recall("Missing", &handle), response::TOPIC_NOT_EXIST),
        ("another topic", recall("TBW102", &handle), response::ILLEGAL_OPERATION),
        ("nonsense", recall("T", "nonsense"), response::ILLEGAL_OPERATION),
        ("another broker", recall("T", &changed(|it| it.broker_name = "b".into())), response::ILLEGAL_OPERATION),
        ("past", recall("T", &changed(|it| it.due = 5)), response::ILLEGAL_OPERATION),
        ("far future", recall("T", &changed(|it| it.due *= 2)), response::ILLEGAL_OPERATION),
    ] {
        let answer = broker.ask(request::RECALL_MESSAGE, &request).await;
        assert_eq!(answer.code, code, "{what}: {:?}", answer.remark);
    }
    let answer = broker.ask(request::RECALL_MESSAGE, &recall("T", &handle)).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    assert_eq!(answer.header::<RecallMessageResponse>().map(|it| it.msg_id).as_deref(), Ok("recalled"));
    // RocketMQ's broker has written such messages before 5.5.
    let due = RecallHandle::decode(&old).expect("a handle").due;
    let recalls = format!("TIMER_DELIVER_MS={due}|TIMER_DEL_UNIQKEY=T+recalled in the old form|");
    accepted(&broker, timer("recalls", &recalls)).await;
    send_after(&broker, "last", 1800).await;

    // The next process has the recalls from the log.
    let broker = start_on(broker.stop().await).await;
    assert_eq!(bodies_of(&broker, 2).await, ["ordinary", "last"]);
    let refused = Fixture::start_with(|_| {}).await;
    assert_eq!(refused.ask(request::RECALL_MESSAGE, &recall("T", &handle)).await.code, response::NO_PERMISSION);
    refused.stop().await;
    broker.stop().await;
}

/// An earlier master's clock was ahead. Its successor knows that from the progress, and not which timers it delivered.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_may_have_been_delivered_too_early_cannot_be_recalled() {
    let broker = start().await;
    let early = send_after(&broker, "early", NEVER_MS).await.recall_handle.expect("a handle");
    let later = send_after(&broker, "later", 2 * NEVER_MS).await.recall_handle.expect("a handle");
    let due = RecallHandle::decode(&early).expect("a handle").due;
    let mut known = DelayOffsetTable { timers: Some(progress(&broker).await), ..DelayOffsetTable::default() };
    let last = (TimerRank::new(due, TimerKind::Timer), 0);
    known.timers.as_mut().expect("there are timers").ahead = Some((last, 1));
    let root = broker.stop().await;
    std::fs::write(root.path().join("config/delayOffset.json"), proto::json::to_vec(&known)).expect("written");

    let broker = start_on(root).await;
    let recall = async |handle: String| {
        let recall = RecallMessageRequest { topic: "T".into(), recall_handle: handle, ..Default::default() };
        broker.ask(request::RECALL_MESSAGE, &recall).await
    };
    let refused = recall(early).await;
    assert_eq!(refused.code, response::ILLEGAL_OPERATION);
    assert!(refused.remark.as_deref().is_some_and(|it| it.contains("the clock was ahead")), "{:?}", refused.remark);
    assert_eq!(recall(later).await.code, response::SUCCESS);
    broker.stop().await;
}

/// The broker keeps these recalls in memory until the messages are due.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recall_for_which_there_is_no_room_is_refused() {
    let broker = start().await;
    let handle = send_after(&broker, "soon", 50_000).await.recall_handle.expect("a handle");
    let soon = RecallHandle::decode(&handle).expect("a handle");
    let codes = join_all((0..600).map(|at| {
        let handle = RecallHandle { unique_key: format!("k{at}"), ..soon.clone() }.encode();
        let recall = RecallMessageRequest { topic: "T".into(), recall_handle: handle, ..Default::default() };
        let broker = &broker;
        async move { broker.ask(request::RECALL_MESSAGE, &recall).await.code }
    }));
    let codes = codes.await;
    let count = |code| codes.iter().filter(|it| **it == code).count();
    assert_eq!((count(response::SUCCESS), count(response::SYSTEM_BUSY)), (512, 88));
    broker.stop().await;
}

/// The next process then need not read what was delivered since.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_waits_for_long_is_moved_and_comes_once() {
    let broker = start().await;
    // It is moved when the queue has eight others behind it.
    send_after(&broker, "never", NEVER_MS).await;
    for at in 0..12 {
        send_after(&broker, &format!("quick {at}"), 1).await;
    }
    wait_progress(&broker, |it| it.first_open >= Some(9)).await;
    let broker = start_on(broker.stop().await).await;
    let answer = broker.call(Frame::request(request::GET_TIMER_METRICS)).await;
    let metrics: TimerMetrics = proto::json::from_slice(&answer.body).expect("numbers");
    assert_eq!(metrics.timing_count.get("T").map(|it| it.count), Some(1));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timer_of_a_deleted_topic_does_not_come_although_it_was_moved_behind_the_deletion() {
    let broker = start().await;
    send_after(&broker, "old", 3_000).await;
    let delete = Frame::request(request::DELETE_TOPIC_IN_BROKER).with_ext("topic", "T");
    assert_eq!(broker.call(delete).await.code, response::SUCCESS);
    for _ in 0..12 {
        accepted(&broker, send("U", 0, "quick", "TIMER_DELAY_MS\u{1}1\u{2}")).await;
    }
    wait_progress(&broker, |it| it.first_open != Some(0) && it.read_to > 12).await;
    send_after(&broker, "new", 3_000).await;
    assert_eq!(bodies_of(&broker, 1).await, ["new"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timer_that_the_disk_has_lost_does_not_keep_the_log() {
    let broker = start().await;
    send_after(&broker, "never", NEVER_MS).await;
    wait_progress(&broker, |it| it.read_to == 1).await;
    let path = broker.root.path().join("commitlog/00000000000000000000");
    let body = std::fs::read(&path).expect("the log").windows(5).position(|it| it == b"never").expect("the timer");
    let log = std::fs::OpenOptions::new().write(true).open(path).expect("the log");
    log.write_all_at(b"lost!", body as u64).expect("written");
    for at in 0..12 {
        send_after(&broker, &format!("quick {at}"), 1).await;
    }
    wait_progress(&broker, |it| it.first_open == Some(13)).await;
    broker.stop().await;
}

/// The store comes from a RocketMQ broker: its checkpoint is there, and no progress of ours.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_rocketmqs_broker_has_delivered_is_not_delivered_again() {
    let broker = start().await;
    send_after(&broker, "delivered", 10).await;
    send_after(&broker, "waits", 4000).await;
    let came = delivered(&broker, 1).await[0].1;
    let checkpoint = async |broker: &Fixture| {
        let answer = broker.call(Frame::request(request::GET_TIMER_CHECK_POINT)).await;
        TimerCheckpoint::decode(&answer.body).expect("a checkpoint")
    };
    wait_progress(&broker, |it| it.read_to == 2).await;
    let (now, told) = (wall_ms(), checkpoint(&broker).await);
    assert!(told.last_read_ms >= now - 1000 && told.last_read_ms % 1000 == 0, "{told:?} at {now}");
    assert_eq!(told.master_queue_offset, 2);

    let root = broker.stop().await;
    let config = root.path().join("config");
    for name in ["delayOffset.json", "delayOffset.json.bak"] {
        std::fs::write(config.join(name), r#"{"offsetTable":{}}"#).expect("written");
    }
    let theirs = TimerCheckpoint { last_read_ms: came - came % 1000 + 1000, ..told };
    std::fs::write(config.join("timercheck"), [&theirs.encode()[..], &[0; 4040]].concat()).expect("written");
    let wheel = root.path().join("timerwheel");
    std::fs::write(&wheel, "theirs").expect("written");
    let broker = start_on(root).await;
    assert_eq!(bodies_of(&broker, 2).await, ["delivered", "waits"]);
    wait_progress(&broker, |it| it.first_open == Some(2)).await;
    let removed = async {
        while wheel.exists() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, removed).await.expect("it is out of date");
    broker.stop().await;
}

/// A new slave gets the progress of the timers only when it has copied the log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slave_keeps_timers_of_whose_progress_it_knows_nothing() {
    let master = start().await;
    send_after(&master, "waits", NEVER_MS).await;
    assert!(master.keeps_first_file().await);
    let root = master.stop().await;
    for progress in ["delayOffset.json", "delayOffset.json.bak", "timercheck"] {
        let _may_be_missing = std::fs::remove_file(root.path().join("config").join(progress));
    }
    std::fs::write(root.path().join("config/delayOffset.json"), "{}").expect("written");
    let as_slave = |it: &mut Config| {
        (it.broker_role, it.broker_id, it.file_reserved_time) = (config::BrokerRole::Slave, BrokerId(1), 0);
    };
    let slave = Fixture::start_on(root, as_slave).await;
    assert!(slave.begins_at_0_after_cleaning().await);
    slave.stop().await;
}
