//! Two broker sets behind one endpoint, with a nameserver that says what the test tells it.

use super::*;
use node::listener::{Limits, Listener};
use node::remoting::{Connection, Handler, Reply};
use parking_lot::Mutex;
use proto::BrokerId;
use proto::body::{BrokerData, DeclareSetRequest, QueueData, SetState, TopicRouteData};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Routes the topic `T`, and the one that each set of the cluster has.
#[derive(Default)]
struct Nameserver {
    route: Mutex<TopicRouteData>,
    of_cluster: Mutex<TopicRouteData>,
}

impl Handler for Nameserver {
    fn handle(&self, _: &Arc<Connection>, request: Frame) -> Reply {
        let route = match request.ext.get("topic") {
            Some("T") => self.route.lock().clone(),
            Some("DefaultCluster") => self.of_cluster.lock().clone(),
            _ => TopicRouteData::default(),
        };
        Reply::Now(match request.code {
            request::GET_ROUTEINFO_BY_TOPIC if !route.queue_datas.is_empty() => {
                Frame::response(response::SUCCESS).with_body(proto::json::to_vec(&route))
            }
            request::GET_ROUTEINFO_BY_TOPIC => Frame::response(response::TOPIC_NOT_EXIST),
            _ => Frame::response(response::SUCCESS),
        })
    }

    fn closed(&self, _: &Arc<Connection>) {}
}

struct Site {
    nameserver: Arc<Nameserver>,
    address: String,
}

impl Site {
    /// Returns the sets `broker-a` and `broker-b`, each with four queues of `T`.
    async fn start(attributes: &str, change: impl Fn(&mut Config)) -> (Site, Fixture, Fixture) {
        let listener = Listener::bind("127.0.0.1:0").await.unwrap();
        let site = Site { nameserver: Arc::default(), address: listener.local.to_string() };
        tokio::spawn(listener.serve(site.nameserver.clone(), None, Limits::default(), CancellationToken::new()));
        let a = site.broker("broker-a", &change).await;
        let b = site.broker("broker-b", &change).await;
        site.register(&[("broker-a", &a), ("broker-b", &b)]);
        for broker in [&a, &b] {
            create_topic(broker, "T", attributes).await;
        }
        (site, a, b)
    }

    async fn broker(&self, name: &str, change: impl Fn(&mut Config)) -> Fixture {
        Fixture::start_with(|config| {
            config.broker_name = name.into();
            config.namesrv_addr = Some(self.address.clone());
            change(config);
        })
        .await
    }

    fn route(&self, sets: &[(&str, &Fixture)], queues: i32) {
        let mut route = TopicRouteData::default();
        for (name, broker) in sets {
            let broker_name = (*name).to_owned();
            let broker_addrs = [(BrokerId(0), broker.address.clone())].into();
            route.broker_datas.push(BrokerData {
                broker_name: broker_name.clone(),
                broker_addrs,
                ..Default::default()
            });
            let queues = QueueData { read_queue_nums: queues, write_queue_nums: queues, perm: 6, ..Default::default() };
            route.queue_datas.push(QueueData { broker_name, ..queues });
        }
        *self.nameserver.route.lock() = route;
    }

    /// Only these sets are registered, and have the topic.
    fn register(&self, sets: &[(&str, &Fixture)]) {
        self.route(sets, 4);
        *self.nameserver.of_cluster.lock() = self.nameserver.route.lock().clone();
    }
}

fn at(set: &str, mut request: v2::ReceiveMessageRequest) -> v2::ReceiveMessageRequest {
    request.message_queue.as_mut().unwrap().broker = Some(v2::Broker { name: set.into(), ..Default::default() });
    request
}

async fn stored_in(broker: &Fixture) -> i64 {
    let mut count = 0;
    for queue_id in 0..4 {
        let question = Frame::request(request::GET_MAX_OFFSET).with_ext("topic", "T").with_ext("queueId", queue_id);
        count += succeed(broker, question).await.ext["offset"].parse::<i64>().unwrap();
    }
    count
}

async fn send_each(client: &Client, count: usize) {
    for number in 0..count {
        send(client, [message(&format!("message-{number}"), |_| {})]).await;
    }
}

async fn try_send(client: &Client, message: v2::Message) -> Code {
    status(client, "SendMessage", &v2::SendMessageRequest { messages: vec![message] }).await.code()
}

/// A message of a group that belongs to this one of eight queues.
fn in_queue_of_eight(queue: usize) -> v2::Message {
    message("grouped", |system| system.message_group = Some(group_of_queue(queue, 8)))
}

#[tokio::test]
async fn a_producer_behind_one_endpoint_uses_both_sets_and_one_with_its_own_routes_the_set_that_it_calls() {
    let (_site, a, b) = Site::start("", |_| {}).await;
    send_each(&connect(&a, "behind a proxy").await, 64).await;
    let spread = [stored_in(&a).await, stored_in(&b).await];
    assert!(spread.iter().all(|count| *count >= 16), "{spread:?}");

    let direct = connect_as(&a, "JAVA", "5.2.2").await;
    route(&direct, &a.address).await;
    send_each(&direct, 10).await;
    assert_eq!([stored_in(&a).await, stored_in(&b).await], [spread[0] + 10, spread[1]]);
}

#[tokio::test]
async fn a_message_without_a_group_goes_to_a_set_that_takes_it() {
    let (_site, a, b) = Site::start("", |_| {}).await;
    // The log of `a` gets no further file.
    let log = a.root.path().join("commitlog");
    std::fs::rename(&log, log.with_extension("moved")).unwrap();
    std::fs::write(&log, "").unwrap();
    let client = connect(&a, "one").await;
    // By remoting, so that the front end does not know of the trouble beforehand.
    for size in [100_000, 1_000, 1] {
        while a.send("T", 0, &"x".repeat(size)).await.code == response::SUCCESS {}
    }
    send_each(&client, 16).await;
    assert_eq!(stored_in(&b).await, 16);
}

#[tokio::test]
async fn a_repeat_at_another_set_finds_its_first_copy() {
    let (_site, a, b) = Site::start("", |config| config.deduplicate_sends = true).await;
    for broker in [&a, &b] {
        let direct = connect_as(broker, "JAVA", "5.2.2").await;
        route(&direct, &broker.address).await;
        send_each(&direct, 16).await;
    }
    let in_a = stored_in(&a).await;
    assert_eq!(in_a + stored_in(&b).await, 16);
    b.stop().await;
    let client = connect_as(&a, "JAVA", "5.2.2").await;
    for number in 0..16 {
        try_send(&client, message(&format!("message-{number}"), |_| {})).await;
    }
    assert_eq!(stored_in(&a).await, in_a, "a repeat does not leave a set that has only just failed");
}

#[tokio::test]
async fn a_set_from_which_the_topic_was_deleted_keeps_no_groups() {
    let (site, a, b) = Site::start("+message.type=FIFO", |_| {}).await;
    succeed(&b, Frame::request(request::DELETE_TOPIC_IN_BROKER).with_ext("topic", "T")).await;
    site.route(&[("broker-a", &a)], 4);
    let client = connect(&a, "one").await;
    let is_taken = async {
        while try_send(&client, in_queue_of_eight(5)).await != Code::Ok {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(DEADLINE, is_taken).await.expect("the group has moved");
}

async fn until_it_knows_the_other_set(broker: &Fixture) {
    broker.until(|_| !broker.broker().catalog.settings().topics.other_sets().is_empty()).await;
}

#[tokio::test]
async fn the_message_groups_of_a_set_that_restarts_wait_for_it() {
    let (site, a, b) = Site::start("+message.type=FIFO", |_| {}).await;
    until_it_knows_the_other_set(&a).await;
    let client = connect(&a, "one").await;
    send(&client, [in_queue_of_eight(5)]).await;
    b.stop().await;
    site.register(&[("broker-a", &a)]);
    route(&client, &a.address).await;
    send(&client, [in_queue_of_eight(1)]).await;
    assert_ne!(try_send(&client, in_queue_of_eight(5)).await, Code::Ok);

    // The next process has seen no route with both sets.
    let a = Fixture::start_on(a.stop().await, |config| config.namesrv_addr = Some(site.address.clone())).await;
    site.register(&[("broker-a", &a)]);
    let (client, messages) = (connect(&a, "one").await, vec![in_queue_of_eight(5)]);
    let refusal = status(&client, "SendMessage", &v2::SendMessageRequest { messages }).await.message;
    assert!(refusal.contains("retireSet -b broker-b --lost"), "{refusal}");
    let lost = DeclareSetRequest { broker_name: "broker-b".into(), state: SetState::Retired };
    succeed(&a, Frame::request(request::BATON_DECLARE_SET).with_body(proto::json::to_vec(&lost))).await;
    send(&client, [in_queue_of_eight(5)]).await;
}

#[tokio::test]
async fn a_group_that_was_away_gets_all_of_a_new_set_while_the_old_one_is_down() {
    let (site, a, b) = Site::start("", |config| config.init_pop_offset_by_check_msg_in_mem = false).await;
    until_it_knows_the_other_set(&b).await;
    a.stop().await;
    site.register(&[("broker-b", &b)]);
    assert_eq!(b.send("T", 0, "missed").await.code, response::SUCCESS);
    // Longer than the time before its first call from which a group wants messages.
    tokio::time::sleep(Duration::from_millis(150)).await;
    let received = receive(&connect(&b, "one").await, &briefly(at("broker-b", from("T")), 2_000)).await;
    assert_eq!(bodies(&received), ["missed"]);
}

#[tokio::test]
async fn a_pop_that_outlives_its_receive_gives_its_message_back_uncounted() {
    let (_site, a, b) = Site::start(MIXED, |_| {}).await;
    let settings = SubscriptionGroupConfig { consume_message_orderly: true, retry_max_times: 0, ..Default::default() };
    create_group(&b, settings).await;
    let leaving = connect(&a, "leaving").await;
    let waiting = Frame::request(request::POLLING_INFO).with_ext("topic", "T").with_ext("consumerGroup", "G");
    let request = at("broker-b", from("T"));
    tokio::select! {
        messages = receive(&leaving, &request) => panic!("{messages:?}"),
        () = async {
            while succeed(&b, waiting.clone().with_ext("queueId", -1)).await.ext.get("pollingNum") != Some("1") {}
        } => {}
    }
    // The broker has seen the end of the receive when it answers this.
    assert_eq!(status(&leaving, "Heartbeat", &()).await, Status::ok());
    let staying = connect(&b, "staying").await;
    send(&staying, [in_queue_of_eight(5)]).await;
    // Otherwise the new receive might take the message before the old pop does.
    while succeed(&b, waiting.clone().with_ext("queueId", -1)).await.ext.get("pollingNum") == Some("1") {}
    assert_eq!(system(&receive_one(&staying, &request).await).delivery_attempt(), 1);
}

#[tokio::test]
async fn a_client_that_moves_to_another_broker_keeps_its_messages() {
    let (_site, a, b) = Site::start(MIXED, |config| config.default_invisible_time_mills = 2_000).await;
    create_ordered_group(&a).await;
    let before = connect(&a, "one").await;
    send(&before, [in_queue_of_eight(0)]).await;
    receive_one(&before, &pushed(0, "first")).await;
    assert_eq!(receive(&before, &briefly(pushed(0, "more"), 0)).await, []);
    let after = connect(&b, "one").await;
    assert_eq!(receive(&after, &briefly(pushed(0, "moved"), 0)).await, []);
    drop(before);
    let other = connect(&a, "other").await;
    assert_eq!(receive(&other, &briefly(pushed(0, "other"), 5_000)).await, []);
    drop(after);
    assert_eq!(receive_one(&other, &pushed(0, "other")).await.body, "grouped");
}

/// A balancer has led its sends to one broker, and its stream to the other.
#[tokio::test]
async fn a_producer_is_asked_about_its_transactions_in_all_sets_wherever_its_stream_is() {
    let check_soon = |config: &mut Config| {
        config.transaction_time_out = 100;
        config.transaction_check_interval = 1_000;
    };
    let (_site, a, b) = Site::start("", check_soon).await;
    let sending = connect(&a, "one").await;
    let listening = connect(&b, "one").await;
    let mut stream = open_telemetry(&listening, producer_of("T")).await;
    // One for each queue, and one at a time, because these brokers allow only three open transactions.
    for body in (0..8).map(|number| format!("open-{number}")) {
        send(&sending, [message(&body, |system| system.set_message_type(v2::MessageType::Transaction))]).await;
        let transaction_id = loop {
            let Telemetry::RecoverTransaction(check) = next_command(&mut stream).await else { continue };
            if system(&check.message.expect("a message")).message_id == body {
                break check.transaction_id;
            }
        };
        let commit = v2::EndTransactionRequest { topic: named("T"), message_id: body, transaction_id, resolution: 1 };
        assert_eq!(status(&sending, "EndTransaction", &commit).await, Status::ok());
    }
}

#[tokio::test]
async fn a_simple_consumer_of_lite_topics_gets_those_of_both_sets_from_the_first() {
    let light_queues = |config: &mut Config| (config.enable_lmq, config.enable_multi_dispatch) = (true, true);
    let (_site, a, b) = Site::start("+message.type=LITE", light_queues).await;
    for broker in [&a, &b] {
        let attributes = [("+lite.bind.topic".into(), "T".into())].into();
        create_group(broker, SubscriptionGroupConfig { attributes, ..Default::default() }).await;
    }
    let client = connect(&a, "one").await;
    let names = [1, 6].map(|queue| group_of_queue(queue, 8));
    let subscription = v2::SyncLiteSubscriptionRequest {
        action: v2::LiteSubscriptionAction::PartialAdd.into(),
        topic: named("T"),
        group: named("G"),
        lite_topic_set: names.to_vec(),
        ..Default::default()
    };
    assert_eq!(status(&client, "SyncLiteSubscription", &subscription).await, Status::ok());
    for name in &names {
        send(&client, [message(name, |system| system.lite_topic = Some(name.clone()))]).await;
        assert_eq!(receive_one(&client, &from("T")).await.body, name);
    }
}
