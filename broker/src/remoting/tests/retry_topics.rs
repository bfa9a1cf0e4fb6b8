//! Each retry reaches its own group, however that reads, and in the end its dead-letter topic.

use super::transactions::consumed;
use super::*;
use proto::properties;
use proto::remoting::Language;

const NEVER: i64 = 600_000;

/// Waits for messages. They come again after `invisible_time`.
fn pop(group: &str, topic: &str, invisible_time: i64) -> Frame {
    Frame::request(request::POP_MESSAGE).with_header(&PopMessageRequest {
        consumer_group: group.into(),
        topic: topic.into(),
        queue_id: -1,
        max_msg_nums: 32,
        invisible_time,
        poll_time: DEADLINE.as_millis() as i64,
        ..Default::default()
    })
}

/// Waits until the topic exists, and has a message for the group.
async fn pulled(broker: &Fixture, group: &str, topic: &str) -> Frame {
    let header = pull(topic, 0, "*", DEADLINE).header().expect("a pull");
    let header = PullMessageRequest { consumer_group: group.into(), ..header };
    let found = async {
        loop {
            match broker.ask(request::PULL_MESSAGE, &header).await {
                missing if missing.code == response::TOPIC_NOT_EXIST => {
                    tokio::time::sleep(Duration::from_millis(5)).await
                }
                answer => return answer,
            }
        }
    };
    tokio::time::timeout(DEADLINE, found).await.expect("a message")
}

/// Sends a message, and has the group fail at it as a consumer does that pulls.
async fn fail(broker: &Fixture, group: &str, body: &str) {
    broker.create_group(group, 16).await;
    let sent: SendMessageResponse = broker.send("T", 0, body).await.header().expect("a send answer");
    let (_, offset) = proto::message::parse_offset_message_id(&sent.msg_id).expect("an id");
    let failed = ConsumerSendMsgBackRequest { offset, group: group.into(), ..Default::default() };
    broker.succeed(Frame::request(request::CONSUMER_SEND_MSG_BACK).with_header(&failed)).await;
}

async fn start() -> Fixture {
    Fixture::start_with(|it| it.message_delay_level = "1s".into()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_whose_retry_topics_have_one_name_get_only_their_own_retries() {
    let broker = start().await;
    let popping = [("order", "eu_paid", "%RETRY%order_eu_paid"), ("order_eu", "paid", "%RETRY%order_eu+paid")];
    for (group, topic, retry) in popping {
        broker.succeed(send(topic, 0, group, "")).await;
        broker.succeed(pop(group, topic, 1)).await;
        assert_eq!(bodies(&pulled(&broker, "CG", retry).await), [group]);
    }
    for (group, topic, _) in popping {
        assert_eq!(bodies(&broker.call(pop(group, topic, NEVER)).await), [group]);
    }
    let refusal = broker.call(pop("order_eu_paid", "paid", NEVER)).await.remark.unwrap_or_default();
    assert!(refusal.contains("belongs to group order:"), "{refusal}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_topic_that_an_older_release_has_shared_gives_each_group_its_own() {
    const SHARED: &str = "%RETRY%order_eu_paid";
    let broker = start().await;
    let popping = [("order", "eu_paid"), ("order_eu", "paid")];
    for topic in [SHARED, "eu_paid", "paid"] {
        super::unread::change_topic(&broker, topic, &[]).await;
    }
    for (group, _) in popping {
        broker.create_group(group, 16).await;
        let retry = crate::tests::message(SHARED, &properties::build([(properties::ORIGIN_GROUP, group)]));
        broker.append(proto::message::Message { body: group.into(), ..retry });
    }
    consumed(&broker, SHARED, 0, 2).await;
    for (group, topic) in popping {
        assert_eq!(
            bodies(&broker.call(Frame { code: request::PEEK_MESSAGE, ..pop(group, topic, NEVER) }).await),
            [group]
        );
        assert_eq!(bodies(&broker.call(pop(group, topic, NEVER)).await), [group]);
    }
    broker.stop().await;
}

/// The clients of `shop`, which may read `orders` as `billing`, and of `other`, which may read `invoices` as
/// `billing_orders`.
async fn with_two_tenants() -> (Fixture, [Client; 2]) {
    let broker = Fixture::start_with(super::access_control::with_users).await;
    for (user, topic, group) in [("shop", "orders", "billing"), ("other", "invoices", "billing_orders")] {
        broker.succeed(super::access_control::user(request::AUTH_CREATE_USER, user, r#"{"password":"pw"}"#)).await;
        for resource in [format!("Topic:{topic}"), format!("Group:{group}")] {
            let allow = super::access_control::policies(&format!("User:{user}"), &resource);
            let body = String::from_utf8_lossy(&allow.body).replace("Pub", "Sub");
            broker.succeed(allow.with_body(body)).await;
        }
        broker.succeed(send(topic, 0, topic, "KEYS\u{1}key\u{2}")).await;
    }
    let client = |user: &str| {
        Client::new(ClientOptions { credentials: Some((user.to_owned(), "pw".to_owned())), ..Default::default() })
    };
    (broker, ["shop", "other"].map(client))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_user_of_a_group_with_its_name_cannot_read_a_retry_topic() {
    const RETRY: &str = "%RETRY%billing_orders";
    let (broker, [shop, other]) = with_two_tenants().await;
    let code = async |by: &Client, request| by.call(&broker.address, request, DEADLINE).await.expect("an answer").code;
    assert_eq!(code(&shop, pop("billing", "orders", 1)).await, response::SUCCESS);
    pulled(&broker, "CG", RETRY).await;
    let query = Frame::request(request::QUERY_MESSAGE).with_ext("topic", RETRY).with_ext("key", "key");
    let query = query.with_ext("maxNum", 32).with_ext("beginTimestamp", 0).with_ext("endTimestamp", i64::MAX);
    assert_eq!(code(&other, query.clone()).await, response::NO_PERMISSION);
    assert_eq!(code(&shop, query).await, response::SUCCESS);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_with_the_name_of_its_retry_topic_locks_no_group_out() {
    let (broker, [shop, other]) = with_two_tenants().await;
    let popped = async |by: &Client, pop| bodies(&by.call(&broker.address, pop, DEADLINE).await.expect("an answer"));
    assert_eq!(popped(&other, pop("billing_orders", "invoices", NEVER)).await, ["invoices"]);
    for invisible_time in [1, NEVER] {
        assert_eq!(popped(&shop, pop("billing", "orders", invisible_time)).await, ["orders"]);
    }
    assert_eq!(broker.broker().catalog.settings().topics.get("%RETRY%billing_orders"), None);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_begins_to_pop_gets_what_it_has_failed_at_while_it_pulled() {
    let broker = start().await;
    fail(&broker, "CG", "failed").await;
    broker.commit("T", 0, 1).await;
    let answer = broker.call(pop("CG", "T", NEVER)).await;
    let retry = Record::decode(&answer.body).expect("a message");
    assert_eq!((retry.body, retry.topic, retry.reconsume_times), (&b"failed"[..], "T", 1));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_begins_to_pull_gets_what_it_has_failed_at_while_it_popped() {
    let broker = start().await;
    broker.succeed(send("T", 0, "failed", "")).await;
    broker.succeed(pop("CG", "T", 1)).await;
    pulled(&broker, "CG", "%RETRY%CG_T").await;
    // The next process has seen no pop.
    let broker = Fixture::start_on(broker.stop().await, |_| {}).await;
    let create = super::settings::topic("%RETRY%CG", 1, "");
    broker.succeed(Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&create)).await;
    let answer = pulled(&broker, "CG", "%RETRY%CG").await;
    let retry = Record::decode(&answer.body).expect("a message");
    let origin = properties::get(retry.properties, properties::RETRY_TOPIC);
    assert_eq!((retry.body, origin, retry.reconsume_times), (&b"failed"[..], Some("T"), 1));
    broker.stop().await;
}

/// The tests' messages were born in 1970.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_javas_consumer_would_drop_becomes_a_dead_letter() {
    let broker = start().await;
    broker.create_group("CG", 2).await;
    broker.succeed(send("T", 0, "hard", "")).await;
    let of_java = |invisible_time| Frame { language: Language::JAVA, ..pop("CG", "T", invisible_time) };
    for attempts in 0..2 {
        let answer = broker.succeed(of_java(1)).await;
        assert_eq!(Record::decode(&answer.body).expect("a message").reconsume_times, attempts);
    }
    tokio::select! {
        biased;
        answer = broker.call(of_java(NEVER)) => panic!("the consumer got {:?}", bodies(&answer)),
        dead = pulled(&broker, "tool", "%DLQ%CG") => assert_eq!(bodies(&dead), ["hard"]),
    }
    broker.stop().await;
}
