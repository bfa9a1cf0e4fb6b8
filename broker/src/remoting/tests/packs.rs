//! Messages that outlive their file of the log are read from packs.

use super::unread::{change_topic, expiring};
use super::*;
use catalog::declaration::propose::Reach;
use node::clock::wall_ms;
use std::path::PathBuf;

/// Some 3 MiB: several files of the log, each with two blocks.
const COUNT: usize = 30;

fn packing(config: &mut Config) {
    expiring(config);
    (config.pack_enable, config.clean_resource_interval) = (Some(true), 20);
}

pub(super) async fn eventually(what: &str, holds: impl AsyncFn() -> bool) {
    let wait = async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(DEADLINE, wait).await.expect(what);
}

fn numbers(answer: &Frame) -> Vec<usize> {
    bodies(answer).iter().map(|it| it.trim().parse().expect("a number")).collect()
}

/// Each fifth message has the tag Rare.
async fn send_orders(broker: &Fixture, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let tag = if number % 5 == 0 { "Rare" } else { "Usual" };
        let properties = format!("TAGS\u{1}{tag}\u{2}KEYS\u{1}order-{number}\u{2}");
        broker.succeed(send("Orders", 0, &format!("{number}{}", " ".repeat(100_000)), &properties)).await;
    }
}

/// Waits until the log has no message of Orders.
async fn expire_log(broker: &Fixture) {
    broker.keeps_first_file().await;
    eventually("the files expire", async || {
        broker.begins_at_0_after_cleaning().await;
        broker.broker().queues.local_ids("Orders").is_empty()
    })
    .await;
}

/// A broker whose packs have all messages of Orders, for the group CG or for these attributes.
async fn with_packs(attributes: &[(&str, &str)]) -> Fixture {
    let broker = Fixture::start_with(packing).await;
    change_topic(&broker, "Orders", attributes).await;
    if attributes.is_empty() {
        broker.commit("Orders", 0, 0).await;
    }
    send_orders(&broker, 0..COUNT).await;
    expire_log(&broker).await;
    broker
}

async fn read_all(broker: &Fixture, tags: &str, hold: Duration) -> Vec<usize> {
    let (mut offset, mut all) = (0, Vec::new());
    let end = broker.broker().queues.get("Orders", 0).end();
    while offset < end {
        let (answer, header) = broker.pull("Orders", offset, tags, hold).await;
        assert!(header.next_begin_offset > offset && header.min_offset == 0, "{answer:?}");
        all.extend(numbers(&answer));
        offset = header.next_begin_offset;
    }
    all
}

fn folders(root: &std::path::Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(root.join("packs")).into_iter().flatten();
    entries.map(|it| it.expect("an entry").path()).collect()
}

async fn storage(broker: &Fixture) -> Storage {
    proto::json::from_slice(&broker.succeed(Frame::request(request::BATON_TOPIC_STORAGE)).await.body).expect("JSON")
}

async fn pop(broker: &Fixture, invisible_time: i64) -> Frame {
    let (consumer_group, topic) = ("CG".into(), "Orders".into());
    let (born_time, poll_time) = (wall_ms(), 10_000);
    let pop = PopMessageRequest {
        consumer_group,
        topic,
        max_msg_nums: 1,
        invisible_time,
        born_time: Some(born_time),
        poll_time,
        ..Default::default()
    };
    broker.ask(request::POP_MESSAGE, &pop).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forgotten_group_keeps_only_its_topic_and_reads_it_later_in_order() {
    let broker = with_packs(&[]).await;
    let broker = Fixture::start_on(broker.stop().await, packing).await;
    send_orders(&broker, COUNT..COUNT + 2).await;
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    assert_eq!(read_all(&broker, "*", DEADLINE / 2).await, Vec::from_iter(0..COUNT + 2));
    let fetched = broker.broker().replica.metrics.pack_read_bytes.get();
    assert!(fetched < COUNT as u64 * 110_000, "{fetched} bytes");
    assert_eq!(read_all(&broker, "Rare", Duration::ZERO).await, [0, 5, 10, 15, 20, 25, 30]);
    let topics = storage(&broker).await.topics;
    let packed: Vec<_> = topics.iter().filter(|it| it.pack_bytes() > 0).map(|it| (&*it.topic, it.kept_for())).collect();
    assert_eq!(packed, [("Orders", "group CG".to_owned())]);

    let before = folders(broker.root.path()).len();
    broker.commit("Orders", 0, 15).await;
    eventually("the first pack goes", async || folders(broker.root.path()).len() < before).await;
    assert_eq!(numbers(&broker.pull("Orders", 15, "*", DEADLINE / 2).await.0)[0], 15);
    broker.commit("Orders", 0, COUNT as i64 + 2).await;
    expire_log(&broker).await;
    eventually("all packs go", async || folders(broker.root.path()).is_empty()).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_waits_at_a_damaged_pack_and_goes_on_when_it_is_back() {
    let broker = with_packs(&[]).await;
    let block = folders(broker.root.path()).into_iter().min().expect("a pack").join("0-0");
    let intact = std::fs::read(&block).expect("the first block");
    std::fs::write(&block, &intact[1..]).expect("written");
    let (answer, header) = broker.pull("Orders", 0, "*", Duration::from_millis(200)).await;
    assert_eq!((answer.code, header.next_begin_offset), (response::PULL_NOT_FOUND, 0));
    assert_eq!(broker.call(pull("Orders", 0, "*", Duration::ZERO)).await.code, response::SERVICE_NOT_AVAILABLE);
    assert!(storage(&broker).await.problems.iter().any(|it| it.contains("is damaged")));
    std::fs::write(&block, intact).expect("written");
    assert_eq!(read_all(&broker, "*", DEADLINE / 2).await, Vec::from_iter(0..COUNT));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_stays_while_its_pack_cannot_be_written() {
    let broker = Fixture::start_with(packing).await;
    change_topic(&broker, "Orders", &[("reserve.time", "1")]).await;
    let obstacle = broker.root.path().join("packs");
    std::fs::write(&obstacle, "no folder").expect("written");
    send_orders(&broker, 0..COUNT).await;
    eventually("it is reported", async || !storage(&broker).await.problems.is_empty()).await;
    assert!(broker.keeps_first_file().await);
    std::fs::remove_file(obstacle).expect("removed");
    expire_log(&broker).await;
    assert_eq!(read_all(&broker, "*", DEADLINE / 2).await, Vec::from_iter(0..COUNT));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_popped_message_of_a_pack_comes_again_until_it_is_acknowledged() {
    let broker = with_packs(&[]).await;
    broker
        .broker()
        .pops
        .reset_offset(&groups::GroupQueue { topic: "Orders".into(), group: "CG".into(), queue_id: 0 }, 28);
    let answer = pop(&broker, 60_000).await;
    assert_eq!(numbers(&answer), [28]);
    let PopMessageResponse { pop_time, invisible_time, revive_queue_id, .. } = answer.header().expect("a header");
    let ack = AckMessageRequest {
        consumer_group: "CG".into(),
        topic: "Orders".into(),
        offset: 28,
        extra_info: format!("28 {pop_time} {invisible_time} {revive_queue_id} 0 broker-a 0 28"),
        ..Default::default()
    };
    broker.succeed(Frame::request(request::ACK_MESSAGE).with_header(&ack)).await;
    eventually("it is done", async || broker.broker().catalog.offset("CG", "Orders", 0) == Some(29)).await;
    assert_eq!(numbers(&pop(&broker, 50).await), [29]);
    assert_eq!(numbers(&pop(&broker, 60_000).await), [29], "from the retry topic");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_of_a_pack_is_sent_back_by_its_place_in_the_log() {
    let broker = with_packs(&[]).await;
    let answer = broker.pull("Orders", 12, "*", DEADLINE / 2).await.0;
    let offset = Record::decode(&answer.body).expect("a record").physical_offset;
    let broker = Fixture::start_on(broker.stop().await, packing).await;
    let back = ConsumerSendMsgBackRequest { offset, group: "CG".into(), delay_level: -1, ..Default::default() };
    broker.succeed(Frame::request(request::CONSUMER_SEND_MSG_BACK).with_header(&back)).await;
    assert_eq!(numbers(&broker.pull("%DLQ%CG", 0, "*", DEADLINE / 2).await.0), [12]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_reserve_time_keeps_messages_for_searches_and_resets_until_it_is_shortened() {
    let broker = with_packs(&[("reserve.time", "8760")]).await;
    let answer = broker.pull("Orders", 17, "*", DEADLINE / 2).await.0;
    let Record { store_timestamp: timestamp, physical_offset: offset, .. } = Record::decode(&answer.body).expect("one");
    let broker = Fixture::start_on(broker.stop().await, packing).await;
    let view = Frame::request(request::VIEW_MESSAGE_BY_ID);
    assert_eq!(
        numbers(&broker.succeed(view.with_header(&ViewMessageRequest { topic: Some("Orders".into()), offset })).await),
        [17]
    );
    let by_key = async |key: &str| {
        let (topic, key) = ("Orders".into(), key.into());
        let query = QueryMessageRequest { topic, key, max_num: 8, end_timestamp: i64::MAX, ..Default::default() };
        numbers(&broker.ask(request::QUERY_MESSAGE, &query).await)
    };
    assert_eq!((by_key("order-3").await, by_key("order-99").await), (vec![3], vec![]));

    // Several messages may have been stored in that millisecond.
    let search = SearchOffsetRequest { topic: "Orders".into(), timestamp, ..Default::default() };
    let OffsetResponse { offset } =
        broker.ask(request::SEARCH_OFFSET_BY_TIMESTAMP, &search).await.header().expect("one");
    let time_at = async |at| {
        Record::decode(&broker.pull("Orders", at, "*", DEADLINE / 2).await.0.body).expect("one").store_timestamp
    };
    assert!(time_at(offset).await == timestamp && time_at(offset - 1).await < timestamp, "{offset}");
    let reset = ResetOffsetRequest { topic: "Orders".into(), group: "CG".into(), timestamp, ..Default::default() };
    broker.succeed(Frame::request(request::INVOKE_BROKER_TO_RESET_OFFSET).with_header(&reset)).await;
    assert_eq!(broker.broker().catalog.offset("CG", "Orders", 0), Some(offset));

    broker.broker().groups.delete_offsets("CG", "Orders");
    change_topic(&broker, "Orders", &[("reserve.time", "0")]).await;
    eventually("the packs go", async || folders(broker.root.path()).is_empty()).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_short_reserve_time_hides_messages_except_from_a_group_that_has_yet_to_read_them() {
    let broker = Fixture::start().await;
    change_topic(&broker, "Orders", &[("reserve.time", "0")]).await;
    send_orders(&broker, 0..2).await;
    eventually("they are hidden", async || broker.broker().queues.get("Orders", 0).first_shown() == 2).await;
    let (answer, header) = broker.pull("Orders", 0, "*", Duration::ZERO).await;
    assert_eq!((answer.code, header.next_begin_offset), (response::PULL_OFFSET_MOVED, 2));
    broker.commit("Orders", 0, 0).await;
    assert_eq!(read_all(&broker, "*", Duration::ZERO).await, [0, 1]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_packs_a_long_reserve_time_keeps_the_log() {
    let broker = Fixture::start_with(expiring).await;
    change_topic(&broker, "Orders", &[("reserve.time", "1")]).await;
    send_orders(&broker, 0..1).await;
    assert!(broker.keeps_first_file().await);
    change_topic(&broker, "Orders", &[]).await;
    assert!(!broker.begins_at_0_after_cleaning().await);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_packs_of_a_deleted_topic_are_not_read_until_it_is_undeleted() {
    let broker = with_packs(&[]).await;
    let running = broker.broker();
    running.replica.set_live(Config { file_reserved_time: 72, ..Config::clone(&running.replica.live()) });
    messaging::delete_topic(&running, "Orders".into(), Reach::ThisSet).await.expect("deleted");
    change_topic(&broker, "Orders", &[]).await;
    let (answer, header) = broker.pull("Orders", 0, "*", Duration::ZERO).await;
    assert_eq!((answer.code, header.next_begin_offset), (response::PULL_OFFSET_MOVED, COUNT as i64));
    assert!(messaging::undelete_topic(&running, "Orders", false).await.expect("undeleted"));
    assert_eq!(read_all(&broker, "*", DEADLINE / 2).await, Vec::from_iter(0..COUNT));
    drop(running);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_disk_refuses_only_the_topic_that_fills_it_and_names_its_group() {
    let root = with_packs(&[]).await.stop().await;
    // The test says when the disk is full.
    let broker = Fixture::start_on(root, |config| config.clean_resource_interval = 3_600_000).await;
    let running = broker.broker();
    let topics = messaging::packs::usage::measure(&running, &running.queues.topics(""), Some(10_000));
    running
        .replica
        .disk_use
        .topics
        .store(std::sync::Arc::new(topics.into_iter().map(|it| (it.topic.clone(), it)).collect()));
    drop(running);
    let refusal = broker.send("Orders", 0, "refused").await.remark.expect("a remark");
    assert!(refusal.contains("kept for group CG") && refusal.contains("-g CG -t Orders"), "{refusal}");
    assert_eq!(broker.send("T", 0, "stored").await.code, response::SUCCESS);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_beyond_a_limit_gets_flow_control_until_the_limit_is_raised() {
    for limit in ["limit.messages", "limit.bytes", "limit.storage"] {
        let broker = Fixture::start_with(packing).await;
        change_topic(&broker, "Orders", &[(limit, "2")]).await;
        broker.commit("Orders", 0, 0).await;
        eventually(limit, async || broker.send("Orders", 0, "four").await.code == response::FLOW_CONTROL).await;
        assert_eq!(broker.send("T", 0, "other").await.code, response::SUCCESS);
        change_topic(&broker, "Orders", &[]).await;
        assert_eq!(broker.send("Orders", 0, "free").await.code, response::SUCCESS);
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_finds_a_message_in_a_pack_and_claims_no_more_than_it_knows() {
    let broker = with_packs(&[("reserve.time", "8760")]).await;
    let fate = async |key| {
        let [trace] = super::traces::traces(&broker, "Orders", key).await.messages.try_into().expect("one message");
        (trace.position, trace.groups[0].fate.clone())
    };
    broker.commit("Orders", 0, 5).await;
    assert_eq!(fate("order-7").await.1, Fate::Waiting { attempt: 1, behind: 2, held_up_by: None });
    assert_eq!(fate("order-3").await.1, Fate::Passed);
    super::traces::send_back(&broker, fate("order-4").await.0, -1).await;
    assert_eq!(fate("order-4").await.1, Fate::DeadLetter);
    assert_eq!(super::traces::traces(&broker, "Orders", "order-99").await.messages, []);
    let (topic, key) = ("Orders".into(), Some("order-7".into()));
    let header = proto::header::TraceRequest { topic, key, position: None, without_packs: Some(true) };
    let answer = broker.succeed(Frame::request(request::BATON_TRACE).with_header(&header)).await;
    assert_eq!(proto::json::from_slice::<proto::body::Traces>(&answer.body).expect("traces").messages, []);
    broker.stop().await;
}

/// Gives a command with the default `fileReservedTime`, and then lets all files expire.
async fn slip(broker: &Fixture, command: Frame) {
    let reserve = |hours| Frame::request(request::UPDATE_BROKER_CONFIG).with_body(format!("fileReservedTime={hours}"));
    for request in [reserve(72), command, reserve(0)] {
        broker.succeed(request).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_command_frees_stays_in_packs_and_leaves_the_log_for_packs() {
    let change = |attributes| {
        Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&super::settings::topic("Orders", 4, attributes))
    };
    let of_group = |code| Frame::request(code).with_ext("group", "CG").with_ext("topic", "Orders");
    let slips: [(&[_], _); 5] = [
        (&[("reserve.time", "8760")], change("-reserve.time")),
        (&[], change("+expireUnread=true")),
        (
            &[],
            Frame::request(request::DELETE_SUBSCRIPTIONGROUP).with_ext("groupName", "CG").with_ext("cleanOffset", true),
        ),
        (&[], of_group(request::INVOKE_BROKER_TO_RESET_OFFSET).with_ext("timestamp", -1).with_ext("isForce", true)),
        (&[], of_group(request::BATON_DELETE_OFFSETS)),
    ];
    for (attributes, command) in slips {
        let (broker, code) = (with_packs(attributes).await, command.code);
        send_orders(&broker, COUNT..COUNT + 2).await;
        slip(&broker, command).await;
        expire_log(&broker).await;
        assert_eq!(messaging::packs::listing::unneeded(&broker.broker(), wall_ms()), [], "request {code}");
        assert_eq!(broker.broker().queues.get("Orders", 0).bounds(), Some((0, COUNT as i64 + 2)), "request {code}");
        let in_four_days = wall_ms() + 96 * catalog::attributes::HOUR_MS;
        assert_ne!(messaging::packs::listing::unneeded(&broker.broker(), in_four_days), [], "request {code}");
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_topic_keeps_the_reserved_messages_that_its_group_has_read() {
    let broker = with_packs(&[("reserve.time", "8760")]).await;
    broker.succeed(Frame::request(request::UPDATE_BROKER_CONFIG).with_body("fileReservedTime=72")).await;
    send_orders(&broker, COUNT..2 * COUNT).await;
    broker.commit("Orders", 0, 2 * COUNT as i64).await;
    slip(&broker, Frame::request(request::DELETE_TOPIC_IN_BROKER).with_ext("topic", "Orders")).await;
    broker.keeps_first_file().await;
    broker.succeed(Frame::request(request::BATON_UNDELETE_TOPIC).with_ext("topic", "Orders")).await;
    // The group goes on where it was, and then reads everything again.
    broker.pull("Orders", 2 * COUNT as i64, "*", Duration::ZERO).await;
    assert_eq!(read_all(&broker, "*", DEADLINE / 2).await, Vec::from_iter(0..2 * COUNT));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_undeleted_topic_goes_on_behind_its_packs_although_the_log_has_nothing_of_it() {
    let broker = with_packs(&[]).await;
    slip(&broker, Frame::request(request::DELETE_TOPIC_IN_BROKER).with_ext("topic", "Orders")).await;
    // As in the middle of the undeletion, when the store counts the topic again and the settings lack it.
    broker.broker().store.undelete_topic("Orders", 0).expect("undeleted");
    broker.begins_at_0_after_cleaning().await;
    broker.succeed(Frame::request(request::BATON_UNDELETE_TOPIC).with_ext("topic", "Orders")).await;
    send_orders(&broker, COUNT..COUNT + 1).await;
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    assert_eq!(read_all(&broker, "*", DEADLINE / 2).await, Vec::from_iter(0..=COUNT));
    broker.stop().await;
}
