//! Light message queues: messages appear in the queues that their producers name.

mod lite_attributes;
mod lite_groups;
mod mqtt;

use super::*;
use crate::peers::sync::ask_master;
use catalog::sync::{SyncBody, SyncRequest, SyncVersion};
use catalog::topics::TopicFile;
use node::clock::wall_ms;
use proto::{BrokerId, Epoch, light_queue, properties};

const NAMED: &str = "INNER_MULTI_DISPATCH\u{1}%LMQ%a,%LMQ%b\u{2}";

/// RocketMQ does the same unless `enableLmq` and `enableMultiDispatch` are set.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_the_settings_a_message_for_light_queues_is_an_ordinary_one() {
    let broker = Fixture::start().await;
    assert_eq!(broker.call(send("T", 0, "light", NAMED)).await.code, response::SUCCESS);
    let (answer, _) = broker.pull("T", 0, "*", DEADLINE).await;
    assert_eq!(bodies(&answer), ["light"]);
    assert_eq!(broker.call(pull("%LMQ%a", 0, "*", DEADLINE)).await.code, response::TOPIC_NOT_EXIST);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_is_pulled_from_each_light_queue_also_after_a_restart() {
    let serve = |config: &mut Config| {
        config.enable_lmq = true;
        config.enable_multi_dispatch = true;
        config.max_lmq_consume_queue_num = 2;
    };
    let broker = Fixture::start_with(serve).await;
    let three = broker.call(send("T", 0, "x", "INNER_MULTI_DISPATCH\u{1}%LMQ%a,%LMQ%b,%LMQ%c\u{2}")).await;
    assert_eq!(three.code, response::LMQ_QUOTA_EXCEEDED);
    // This pull waits until the first message arrives.
    let waiting = broker.call(pull("%LMQ%a", 0, "*", DEADLINE));
    let sent = async {
        let only_b = "INNER_MULTI_DISPATCH\u{1}%LMQ%b\u{2}";
        let twice = "INNER_MULTI_DISPATCH\u{1}%LMQ%b,%LMQ%a,%LMQ%b\u{2}";
        for (body, named) in [("0", only_b), ("1", NAMED), ("2", twice)] {
            assert_eq!(broker.call(send("T", 0, body, named)).await.code, response::SUCCESS);
        }
    };
    let (first, ()) = tokio::join!(waiting, sent);
    assert!(bodies(&first).starts_with(&["1".to_owned()]));
    let wrong = broker.call(send("T", 0, "x", "INNER_MULTI_DISPATCH\u{1}%LMQ%a,orders\u{2}")).await;
    assert_eq!(wrong.code, response::MESSAGE_ILLEGAL);
    let third = broker.call(send("T", 0, "x", "INNER_MULTI_DISPATCH\u{1}%LMQ%c\u{2}")).await;
    assert_eq!(third.code, response::LMQ_QUOTA_EXCEEDED);

    let broker = Fixture::start_on(broker.stop().await, serve).await;
    assert_eq!(broker.call(send("T", 1, "3", NAMED)).await.code, response::SUCCESS);
    for (queue, wanted) in [("%LMQ%a", ["1", "2", "3"].as_slice()), ("%LMQ%b", &["0", "1", "2", "3"])] {
        let mut found = Vec::new();
        while found.len() < wanted.len() {
            found.extend(bodies(&broker.call(pull(queue, found.len() as i64, "*", DEADLINE)).await));
        }
        assert_eq!(found, wanted, "{queue}");
    }
    broker.stop().await;
}

/// Each client of a broker may have a light queue of its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pull_stores_no_offset_for_a_light_queue_that_does_not_exist() {
    let broker = Fixture::start_with(|it| (it.enable_lmq, it.enable_multi_dispatch) = (true, true)).await;
    let flags = pull_sys_flag::SUBSCRIPTION | pull_sys_flag::COMMIT_OFFSET;
    let commit = |name: &str| pull(name, 0, "*", Duration::ZERO).with_ext("sysFlag", flags);
    assert_eq!(broker.call(commit("%LMQ%none")).await.code, response::PULL_NOT_FOUND);
    assert_eq!(broker.call(commit(&format!("%LMQ%{}", "x".repeat(300)))).await.code, response::TOPIC_NOT_EXIST);
    let offsets = broker.call(Frame::request(request::GET_ALL_CONSUMER_OFFSET)).await;
    assert!(!String::from_utf8_lossy(&offsets.body).contains("%LMQ%"), "{offsets:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_light_queue_leaves_behind_can_be_deleted_and_is_no_metric() {
    let broker = Fixture::start_with(|it| (it.enable_lmq, it.enable_multi_dispatch) = (true, true)).await;
    assert_eq!(broker.call(send("T", 0, "light", NAMED)).await.code, response::SUCCESS);
    assert_eq!(bodies(&broker.call(pull("%LMQ%a", 0, "*", DEADLINE)).await), ["light"]);
    let page = super::consumers::metrics(&broker).await;
    assert!(page.contains("rocketmq_messages_out_total{") && !page.contains("topic=\"%LMQ%a\""), "{page}");
    let (consumer_group, topic) = ("CG".to_owned(), "%LMQ%a".to_owned());
    let read = UpdateConsumerOffsetRequest { consumer_group, topic: topic.clone(), queue_id: 0, commit_offset: 1 };
    assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &read).await.code, response::SUCCESS);
    let sync = async |has| {
        let ask = SyncRequest { broker_id: BrokerId(2), has, wait: 0, ..SyncRequest::default() };
        let (header, body) = ask_master(&broker.client, &broker.as_master(), "broker-a", ask).await.expect("an answer");
        (header.version, proto::json::from_slice::<SyncBody>(&body).expect("readable"))
    };
    let (before, _) = sync(SyncVersion { master_epoch: Epoch(-1), settings: 0, offsets: 0 }).await;
    let delete = DeleteTopicRequest { topic };
    assert_eq!(broker.ask(request::DELETE_TOPIC_IN_BROKER, &delete).await.code, response::SUCCESS);
    let offsets = broker.call(Frame::request(request::GET_ALL_CONSUMER_OFFSET)).await;
    assert!(!String::from_utf8_lossy(&offsets.body).contains("%LMQ%a"));
    let deleted = sync(before).await.1.deleted_topics;
    assert!(deleted.contains_key("%LMQ%a"), "slaves delete it, too: {deleted:?}");
    broker.stop().await;
}

/// The last process has marked the queue, and has gone on taking its messages. The mark names no record's first byte,
/// as if it came from a log with another end.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deletion_that_is_finished_late_leaves_what_a_light_queue_has_got_since() {
    let serve = |it: &mut Config| (it.enable_lmq, it.enable_multi_dispatch) = (true, true);
    let broker = Fixture::start_with(serve).await;
    assert_eq!(broker.call(send("T", 0, "old", NAMED)).await.code, response::SUCCESS);
    let later: SendMessageResponse = broker.call(send("T", 0, "later", NAMED)).await.header().expect("stored");
    let (_, end) = proto::message::parse_offset_message_id(&later.msg_id).expect("an id");
    let root = broker.stop().await;
    let path = root.path().join("config/topics.json");
    let read = || proto::json::from_slice::<TopicFile>(&std::fs::read(&path).expect("written")).expect("readable");
    let (being_deleted, deleted_below) = ([("%LMQ%a".into(), Epoch(0))].into(), [("%LMQ%a".into(), end - 1)].into());
    std::fs::write(&path, proto::json::to_vec(&TopicFile { being_deleted, deleted_below, ..read() })).expect("written");

    let broker = Fixture::start_on(root, serve).await;
    broker.until(|it| it.contains("\"dispatchBehind\":0") && read().deleted_below.is_empty()).await;
    let (_, moved) = broker.pull("%LMQ%a", 0, "*", DEADLINE).await;
    let (answer, _) = broker.pull("%LMQ%a", moved.min_offset, "*", Duration::ZERO).await;
    assert_eq!(bodies(&answer), ["later"]);
    broker.stop().await;
}

/// Fills the log's first file, and lets it expire.
async fn expire_first_file(broker: &Fixture) {
    for _ in 0..2 {
        assert_eq!(broker.send("T", 1, &"x".repeat(600_000)).await.code, response::SUCCESS);
    }
    let first = broker.root.path().join("commitlog").join(format!("{:020}", 0));
    let expired = async {
        while let Ok(file) = std::fs::File::open(&first) {
            file.set_modified(std::time::UNIX_EPOCH).expect("its owner");
            assert_eq!(broker.call(Frame::request(request::DELETE_EXPIRED_COMMITLOG)).await.code, response::SUCCESS);
        }
    };
    tokio::time::timeout(DEADLINE, expired).await.expect("the first file is deleted");
}

/// A consumer that keeps its offset itself would otherwise skip the next messages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_light_queue_goes_on_with_its_numbers() {
    let serve = |it: &mut Config| (it.enable_lmq, it.enable_multi_dispatch, it.file_reserved_time) = (true, true, 1);
    let broker = Fixture::start_with(serve).await;
    assert_eq!(broker.call(send("T", 0, "old", NAMED)).await.code, response::SUCCESS);
    expire_first_file(&broker).await;
    assert_eq!(broker.call(send("T", 0, "new", NAMED)).await.code, response::SUCCESS);
    assert_eq!(bodies(&broker.call(pull("%LMQ%a", 1, "*", DEADLINE)).await), ["new"]);
    broker.stop().await;
}

/// What RocketMQ's proxy sends for a client that reads lite topics.
struct LiteReader<'a> {
    broker: &'a Fixture,
    id: &'a str,
}

impl LiteReader<'_> {
    async fn subscribe(&self, action: LiteAction, names: &[&str]) -> i32 {
        self.subscribe_at(action, names, None).await
    }

    async fn subscribe_at(&self, action: LiteAction, names: &[&str], offset_option: Option<LiteOffset>) -> i32 {
        let subscription = LiteSubscription {
            action,
            client_id: self.id.into(),
            group: "LG".into(),
            topic: "L".into(),
            lite_topic_set: names.iter().map(|it| (*it).to_owned()).collect(),
            offset_option,
        };
        let body = proto::json::to_vec(&LiteSubscriptionRequest { subscription_set: vec![subscription] });
        self.broker.call(Frame::request(request::LITE_SUBSCRIPTION_CTL).with_body(body)).await.code
    }

    async fn pop(&self, invisible_time: i64) -> Frame {
        let header = PopLiteMessageRequest {
            client_id: self.id.into(),
            consumer_group: "LG".into(),
            topic: "L".into(),
            max_msg_num: 32,
            invisible_time,
            poll_time: DEADLINE.as_millis() as i64 / 2,
            born_time: wall_ms(),
            ..Default::default()
        };
        self.broker.ask(request::POP_LITE_MESSAGE, &header).await
    }

    /// Acknowledges all messages of an answer, and returns their lite topics and bodies.
    async fn finish(&self, popped: &Frame) -> Vec<(String, String)> {
        let PopMessageResponse { pop_time, invisible_time, revive_queue_id, .. } = popped.header().expect("all fields");
        let mut found = Vec::new();
        for record in records(&popped.body) {
            let record = record.expect("a whole record");
            let name = light_queue::lite_topic(record.properties).expect("a lite topic");
            let offset = properties::get(record.properties, "INNER_MULTI_QUEUE_OFFSET").expect("its place");
            let offset: i64 = offset.parse().expect("a number");
            let ack = AckMessageRequest {
                consumer_group: "LG".into(),
                topic: "L".into(),
                queue_id: 0,
                extra_info: format!("{offset} {pop_time} {invisible_time} {revive_queue_id} 0 broker-a 0 {offset}"),
                offset,
            };
            let ack = Frame::request(request::ACK_MESSAGE).with_header(&ack).with_ext("liteTopic", name);
            assert_eq!(self.broker.call(ack).await.code, response::SUCCESS);
            found.push((name.to_owned(), String::from_utf8_lossy(record.body).into_owned()));
        }
        found
    }
}

async fn create_parent(broker: &Fixture) {
    let parent = CreateTopicRequest {
        topic: "L".into(),
        read_queue_nums: 1,
        write_queue_nums: 1,
        perm: 6,
        attributes: Some("+message.type=LITE".into()),
        ..Default::default()
    };
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &parent).await.code, response::SUCCESS);
}

/// The request that gives the reader's group an attribute.
fn group(attribute: &str, value: &str) -> Frame {
    let attributes = [(format!("+{attribute}"), value.to_owned())].into();
    let group = SubscriptionGroupConfig { group_name: "LG".into(), attributes, ..Default::default() };
    Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP).with_body(proto::json::to_vec(&group))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_offset_of_a_lite_topic_goes_with_its_last_message_and_reader() {
    let serve = |it: &mut Config| (it.enable_lmq, it.enable_multi_dispatch, it.file_reserved_time) = (true, true, 1);
    let broker = Fixture::start_with(serve).await;
    create_parent(&broker).await;
    assert_eq!(broker.call(group("lite.bind.topic", "L")).await.code, response::SUCCESS);
    let reader = LiteReader { broker: &broker, id: "client" };
    let pass_one_message = async |name: &str| {
        assert_eq!(reader.subscribe(LiteAction::PartialAdd, &[name]).await, response::SUCCESS);
        let named = format!("__LITE_TOPIC\u{1}{name}\u{2}");
        assert_eq!(broker.call(send("L", 0, "message", &named)).await.code, response::SUCCESS);
        assert_eq!(reader.finish(&reader.pop(600_000).await).await, [(name.to_owned(), "message".to_owned())]);
    };
    pass_one_message("ended").await;
    pass_one_message("read").await;
    assert_eq!(reader.subscribe(LiteAction::PartialRemove, &["ended"]).await, response::SUCCESS);
    expire_first_file(&broker).await;
    let offsets = broker.call(Frame::request(request::GET_ALL_CONSUMER_OFFSET)).await;
    let has_offset = |name: &str| String::from_utf8_lossy(&offsets.body).contains(&format!("$L${name}@LG"));
    assert_eq!(["ended", "read"].map(has_offset), [false, true]);
    pass_one_message("ended").await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_gets_the_messages_of_its_lite_topics_in_order() {
    const LONG: i64 = 600_000;
    let broker = Fixture::start_with(|it| {
        (it.enable_lmq, it.enable_multi_dispatch, it.init_pop_offset_by_check_msg_in_mem) = (true, true, false);
    })
    .await;
    create_parent(&broker).await;
    let reader = LiteReader { broker: &broker, id: "client" };
    assert_eq!(reader.subscribe(LiteAction::PartialAdd, &["a"]).await, response::SUBSCRIPTION_GROUP_NOT_EXIST);
    assert_eq!(broker.call(group("lite.bind.topic", "L")).await.code, response::SUCCESS);
    assert_eq!(reader.subscribe(LiteAction::CompleteAdd, &["a", "b"]).await, response::SUCCESS);
    let send = async |name: &str, body: &str| {
        let sent = broker.call(send("L", 0, body, &format!("__LITE_TOPIC\u{1}{name}\u{2}"))).await;
        assert_eq!(sent.code, response::SUCCESS, "{:?}", sent.remark);
    };
    // This pop waits until the first message arrives.
    let (first, ()) = tokio::join!(reader.pop(LONG), send("a", "0"));
    assert_eq!(reader.finish(&first).await, [("a".to_owned(), "0".to_owned())]);

    for (name, body) in [("a", "1"), ("c", "not for it"), ("b", "x"), ("a", "2"), ("b", "y")] {
        send(name, body).await;
    }
    // So the first pop of `b` finds both of its messages.
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let mut found = Vec::new();
    while !found.iter().any(|it: &(String, String)| it.1 == "y") || !found.iter().any(|it| it.1 == "2") {
        found.extend(reader.finish(&reader.pop(LONG).await).await);
    }
    let of = |name: &str| found.iter().filter(|it| it.0 == name).map(|it| it.1.as_str()).collect::<Vec<_>>();
    assert_eq!((of("a"), of("b"), of("c")), (vec!["1", "2"], vec!["x", "y"], vec![]));

    // A message that is not acknowledged in time comes again.
    send("b", "again").await;
    for count in ["0", "1"] {
        let popped = reader.pop(1).await;
        assert_eq!((bodies(&popped), &popped.ext["orderCountInfo"]), (vec!["again".to_owned()], count));
    }
    assert_eq!(reader.subscribe(LiteAction::CompleteRemove, &[]).await, response::SUCCESS);
    broker.stop().await;
}
