//! Groups that begin to read a topic: at its first message, or where their consumers want to.

use super::*;
use node::listener::{Limits, Listener};
use node::remoting::{Connection, Handler, Reply};
use parking_lot::Mutex;
use proto::BrokerId;
use std::sync::Arc;

/// Longer than the time before a consumer's first heartbeat from which it still wants messages.
const LONG_AGO: Duration = Duration::from_millis(150);

const LAST: &str = "CONSUME_FROM_LAST_OFFSET";

fn heartbeat(group: &str, from: &str) -> Frame {
    let subscription = SubscriptionData { topic: "T".into(), sub_string: "*".into(), ..Default::default() };
    let consumer = ConsumerData {
        group_name: group.into(),
        message_model: "CLUSTERING".into(),
        consume_type: "CONSUME_PASSIVELY".into(),
        consume_from_where: from.into(),
        subscription_data_set: vec![subscription],
        ..Default::default()
    };
    let data = HeartbeatData { client_id: group.into(), consumer_data_set: vec![consumer], ..Default::default() };
    Frame::request(request::HEART_BEAT).with_body(proto::json::to_vec(&data))
}

/// The offset at which a connected group begins.
async fn first_offset(broker: &Fixture, group: &str) -> i64 {
    let query = QueryConsumerOffsetRequest { consumer_group: group.into(), topic: "T".into(), ..Default::default() };
    broker.ask(request::QUERY_CONSUMER_OFFSET, &query).await.header::<OffsetResponse>().expect("an offset").offset
}

/// A broker with a message from long before these consumers connect, and one from after that.
async fn with_history(consumers: &[Frame], change: impl FnOnce(&mut Config)) -> Fixture {
    let broker = Fixture::start_with(change).await;
    assert_eq!(broker.send("T", 0, "old").await.code, response::SUCCESS);
    tokio::time::sleep(LONG_AGO).await;
    for heartbeat in consumers {
        assert_eq!(broker.call(heartbeat.clone()).await.code, response::SUCCESS);
    }
    assert_eq!(broker.send("T", 0, "new").await.code, response::SUCCESS);
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    broker
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_group_skips_the_history_of_a_young_topic_only_if_it_wants_to() {
    let consumers = [heartbeat("first", "CONSUME_FROM_FIRST_OFFSET"), heartbeat("last", LAST)];
    let broker = with_history(&consumers, |_| {}).await;
    assert_eq!([first_offset(&broker, "first").await, first_offset(&broker, "last").await], [0, 1]);
    tokio::time::sleep(LONG_AGO).await;
    assert_eq!(broker.send("T", 0, "later").await.code, response::SUCCESS);
    let broker = Fixture::start_on(broker.stop().await, |_| {}).await;
    assert_eq!(broker.call(heartbeat("last", LAST)).await.code, response::SUCCESS);
    assert_eq!(first_offset(&broker, "last").await, 1, "its consumers may end before they commit anything");
    broker.stop().await;
}

/// A broker with one message from before an operator has created the group `ahead`, and one from long after that. The
/// queue has lost its first message, so it is not young.
async fn with_group_created_ahead() -> Fixture {
    let broker = Fixture::start_with(|it| {
        (it.file_reserved_time, it.flush_disk_type) = (0, config::FlushDiskType::SyncFlush);
    })
    .await;
    assert!(!broker.keeps_first_file().await);
    let pause_after = async |command| {
        assert_eq!(broker.call(command).await.code, response::SUCCESS);
        tokio::time::sleep(LONG_AGO).await;
    };
    let group = SubscriptionGroupConfig { group_name: "ahead".into(), ..Default::default() };
    let create = Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP).with_body(proto::json::to_vec(&group));
    for command in [send("T", 0, "before", ""), create.clone(), send("T", 0, "after", ""), create] {
        pause_after(command).await;
    }
    // Another mastership must know it too. Its first consumers also get what came just before it.
    assert_eq!(broker.send("T", 0, "last").await.code, response::SUCCESS);
    Fixture::start_on(broker.stop().await, |_| {}).await
}

/// The offset of the message `after`.
const AFTER: i64 = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_gets_all_since_its_creation_however_late_its_first_consumer_comes() {
    let broker = with_group_created_ahead().await;
    assert_eq!(broker.call(heartbeat("ahead", LAST)).await.code, response::SUCCESS);
    assert_eq!(first_offset(&broker, "ahead").await, AFTER);
    broker.stop().await;

    let broker = with_group_created_ahead().await;
    broker.until(|_| broker.broker().pops.is_loaded()).await;
    assert_eq!(pop(&broker, "ahead").await, ["after", "last"]);
    broker.stop().await;
}

/// Java's lite pull consumer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn so_does_a_consumer_that_asks_for_the_end_to_begin_there() {
    let broker = with_group_created_ahead().await;
    let query = QueryConsumerOffsetRequest { consumer_group: "ahead".into(), topic: "T".into(), ..Default::default() };
    assert_eq!(broker.ask(request::QUERY_CONSUMER_OFFSET, &query).await.code, response::QUERY_NOT_FOUND);
    let end = async || {
        let question = GetMaxOffsetRequest { topic: "T".into(), ..Default::default() };
        broker.ask(request::GET_MAX_OFFSET, &question).await.header::<OffsetResponse>().expect("an offset").offset
    };
    assert_eq!([end().await, end().await], [AFTER, AFTER + 2]);
    broker.stop().await;
}

/// Lets a group without consumers begin to read another topic, so that the time of its creation no longer counts.
async fn make_old(broker: &Fixture, group: &str) {
    assert_eq!(broker.send("U", 0, "read").await.code, response::SUCCESS);
    let commit =
        UpdateConsumerOffsetRequest { consumer_group: group.into(), topic: "U".into(), queue_id: 0, commit_offset: 0 };
    assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &commit).await.code, response::SUCCESS);
    let mut facts = topics::GroupFacts::default();
    for _ in 0..2 {
        facts.poll(&broker.broker().topics).await;
    }
}

async fn leave(broker: &Fixture, group: &str) {
    let leave = Frame::request(request::UNREGISTER_CLIENT).with_ext("clientID", group);
    assert_eq!(broker.call(leave.with_ext("consumerGroup", group)).await.code, response::SUCCESS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_group_that_adds_a_topic_does_not_get_its_history() {
    let broker = with_group_created_ahead().await;
    make_old(&broker, "ahead").await;
    assert_eq!(broker.call(heartbeat("ahead", LAST)).await.code, response::SUCCESS);
    assert_eq!(first_offset(&broker, "ahead").await, AFTER + 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_gets_all_of_a_topic_that_it_has_subscribed_to_before_it_existed() {
    let broker = Fixture::start().await;
    assert_eq!(broker.call(heartbeat("early", LAST)).await.code, response::SUCCESS);
    broker
        .broker()
        .topics
        .change(vec![catalog::Change::NoteGroup("early".into(), catalog::groups::GroupFact::HasBegun)])
        .await
        .expect("changed");
    for body in ["first", "second"] {
        assert_eq!(broker.send("T", 0, body).await.code, response::SUCCESS);
        tokio::time::sleep(LONG_AGO).await;
    }
    let broker = Fixture::start_on(broker.stop().await, |_| {}).await;
    assert_eq!(broker.call(heartbeat("early", LAST)).await.code, response::SUCCESS);
    assert_eq!(first_offset(&broker, "early").await, 0);
    broker.stop().await;
}

/// A nameserver that registers everybody, and routes every topic to the same brokers.
#[derive(Default)]
struct Nameserver(Mutex<TopicRouteData>);

impl Handler for Nameserver {
    fn handle(&self, _: &Arc<Connection>, request: Frame) -> Reply {
        let answer = Frame::response(response::SUCCESS);
        Reply::Now(match request.code {
            request::GET_ROUTEINFO_BY_TOPIC => answer.with_body(proto::json::to_vec(&*self.0.lock())),
            _ => answer,
        })
    }

    fn closed(&self, _: &Arc<Connection>) {}
}

/// RocketMQ's clients give up after 3 s.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_silent_nameserver_keeps_no_consumer_from_its_queues() {
    let (silent, stop) = (std::net::TcpListener::bind("127.0.0.1:0").expect("a port"), CancellationToken::new());
    let listener = Listener::bind("127.0.0.1:0").await.expect("a port");
    let addresses = format!("{};{}", silent.local_addr().expect("bound"), listener.local);
    tokio::spawn(listener.serve(Arc::new(Nameserver::default()), None, Limits::default(), stop.clone()));
    let broker = Fixture::start_with(|it| it.namesrv_addr = Some(addresses)).await;
    let question = QueryAssignmentRequest { topic: "T".into(), ..Default::default() };
    let question = Frame::request(request::QUERY_ASSIGNMENT).with_body(proto::json::to_vec(&question));
    let answer = tokio::time::timeout(Duration::from_millis(2_900), broker.call(question)).await;
    assert_eq!(answer.expect("in time").code, response::SUCCESS);
    drop(silent);
    broker.stop().await;
    stop.cancel();
}

/// The question would go over the connection that holds the broker's registration.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_nameserver_is_not_asked_for_a_topic_that_cannot_exist() {
    let (a, b) = two_sets(&[]).await;
    let has_queues = async |topic: String| {
        let question = QueryAssignmentRequest { topic, message_model: "BROADCASTING".into(), ..Default::default() };
        let answer = a.call(Frame::request(request::QUERY_ASSIGNMENT).with_body(proto::json::to_vec(&question))).await;
        String::from_utf8_lossy(&answer.body).contains("queueId")
    };
    // This nameserver has a route for every name.
    assert_eq!([has_queues("T".repeat(255)).await, has_queues("T".repeat(256)).await], [true, false]);
    a.stop().await;
    b.stop().await;
}

/// The broker sets `a` and `b`, both [`with_history`], and a nameserver that runs as long as the test's runtime.
async fn two_sets(consumers: &[Frame]) -> (Fixture, Fixture) {
    let nameserver = Arc::new(Nameserver::default());
    let listener = Listener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local.to_string();
    tokio::spawn(listener.serve(nameserver.clone(), None, Limits::default(), CancellationToken::new()));
    let named = |name: &'static str| {
        let address = address.clone();
        move |it: &mut Config| {
            (it.broker_name, it.namesrv_addr) = (name.into(), Some(address));
            it.init_pop_offset_by_check_msg_in_mem = false;
            (it.file_reserved_time, it.flush_disk_type) = (0, config::FlushDiskType::SyncFlush);
        }
    };
    let (a, b) = tokio::join!(with_history(consumers, named("a")), with_history(consumers, named("b")));
    let set = |name: &str, it: &Fixture| BrokerData {
        broker_name: name.into(),
        broker_addrs: [(BrokerId(0), it.address.clone())].into(),
        ..Default::default()
    };
    let queues = QueueData { broker_name: "a".into(), read_queue_nums: 1, perm: 6, ..Default::default() };
    let broker_datas = vec![set("a", &a), set("b", &b)];
    *nameserver.0.lock() = TopicRouteData { broker_datas, queue_datas: vec![queues], ..Default::default() };
    (a, b)
}

/// The bodies that a group pops which wants the last offset.
async fn pop(broker: &Fixture, group: &str) -> Vec<String> {
    pop_with(broker, group, proto::pop::INIT_MODE_MAX).await
}

async fn pop_with(broker: &Fixture, group: &str, init_mode: i32) -> Vec<String> {
    let (consumer_group, topic) = (group.into(), "T".into());
    let pop = PopMessageRequest { consumer_group, topic, init_mode, max_msg_nums: 32, ..Default::default() };
    bodies(&broker.ask(request::POP_MESSAGE, &PopMessageRequest { invisible_time: 600_000, ..pop }).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn beside_an_undeclared_set_a_new_group_reads_a_young_history_and_no_other() {
    let (a, b) = two_sets(&[heartbeat("pulls", LAST)]).await;
    a.stop().await;
    assert_eq!(first_offset(&b, "pulls").await, 0);
    b.broker().groups.delete_offsets("pulls", "T");
    assert!(!b.keeps_first_file().await);
    assert_eq!(b.send("T", 0, "history").await.code, response::SUCCESS);
    tokio::time::sleep(LONG_AGO).await;
    assert_eq!(b.call(heartbeat("pops", LAST)).await.code, response::SUCCESS);
    assert_eq!(b.send("T", 0, "last").await.code, response::SUCCESS);
    b.until(|it| it.contains("\"dispatchBehind\":0")).await;
    assert_eq!(pop(&b, "pops").await, ["last"]);
    b.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_returns_after_an_outage_gets_what_came_just_before_it() {
    let broker = with_history(&[heartbeat("last", LAST)], |_| {}).await;
    leave(&broker, "last").await;
    make_old(&broker, "last").await;
    let root = broker.stop().await;
    tokio::time::sleep(LONG_AGO).await;
    let broker = Fixture::start_on(root, |_| {}).await;
    assert_eq!(broker.call(heartbeat("last", LAST)).await.code, response::SUCCESS);
    assert_eq!(first_offset(&broker, "last").await, 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_that_connects_again_gets_what_came_since_its_first_connection() {
    let broker = with_history(&[heartbeat("last", LAST)], |_| {}).await;
    leave(&broker, "last").await;
    tokio::time::sleep(LONG_AGO).await;
    assert_eq!(broker.call(heartbeat("last", LAST)).await.code, response::SUCCESS);
    assert_eq!(first_offset(&broker, "last").await, 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pop_with_an_unknown_init_mode_replays_no_history() {
    let broker = Fixture::start_with(|it| it.init_pop_offset_by_check_msg_in_mem = false).await;
    assert_eq!(broker.send("T", 0, "history").await.code, response::SUCCESS);
    tokio::time::sleep(LONG_AGO).await;
    assert_eq!(pop_with(&broker, "first", proto::pop::INIT_MODE_MIN).await, ["history"]);
    assert_eq!(pop_with(&broker, "unknown", 2).await, [""; 0]);
    broker.stop().await;
}

async fn declare(broker: &Fixture, group: &str, topic: &str) {
    let topics = Some([(topic.to_owned(), 0)].into());
    let group = SubscriptionGroupConfig { group_name: group.into(), topics, ..Default::default() };
    let put = Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP).with_body(proto::json::to_vec(&group));
    broker.succeed(put).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_group_gets_all_since_it_was_declared_for_a_topic() {
    let broker = Fixture::start().await;
    broker.create_group("old", 16).await;
    make_old(&broker, "old").await;
    broker.succeed(send("T", 0, "history", "")).await;
    tokio::time::sleep(LONG_AGO).await;
    for group in ["old", "first"] {
        declare(&broker, group, "T").await;
    }
    broker.succeed(send("T", 0, "owed", "")).await;
    tokio::time::sleep(LONG_AGO).await;
    // Neither a later declaration nor a tool that knows nothing of it moves the beginning.
    declare(&broker, "old", "T").await;
    broker.create_group("old", 3).await;
    broker.succeed(send("T", 0, "last", "")).await;
    broker.succeed(heartbeat("old", LAST)).await;
    broker.succeed(heartbeat("first", "CONSUME_FROM_FIRST_OFFSET")).await;
    assert_eq!([first_offset(&broker, "old").await, first_offset(&broker, "first").await], [1, 0]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_stay_for_a_declared_group_until_an_operator_gives_them_up() {
    let broker = Fixture::start_with(super::unread::expiring).await;
    declare(&broker, "billing", "Orders").await;
    broker.succeed(send("Orders", 0, "owed", "")).await;
    assert!(broker.keeps_first_file().await);
    let give_up = DeleteOffsetsRequest { group: "billing".into(), topic: "Orders".into() };
    broker.succeed(Frame::request(request::BATON_DELETE_OFFSETS).with_header(&give_up)).await;
    assert!(!broker.begins_at_0_after_cleaning().await);
    broker.stop().await;
}
