//! Subscriptions with SQL92 expressions, and subscriptions that change.

use super::*;

fn subscription(topic: &str, expression_type: &str, expression: &str, version: i64) -> SubscriptionData {
    SubscriptionData {
        topic: topic.into(),
        expression_type: expression_type.into(),
        sub_string: expression.into(),
        sub_version: version,
        ..Default::default()
    }
}

fn heartbeat(subscriptions: Vec<SubscriptionData>) -> Frame {
    let consumer = ConsumerData {
        group_name: "CG".into(),
        message_model: "CLUSTERING".into(),
        subscription_data_set: subscriptions,
        ..Default::default()
    };
    let data = HeartbeatData { client_id: "c".into(), consumer_data_set: vec![consumer], ..Default::default() };
    Frame::request(request::HEART_BEAT).with_body(proto::json::to_vec(&data))
}

/// A pull whose subscription is in the group's heartbeats, as push consumers send it.
fn pull(topic: &str, offset: i64, version: i64, sys_flag: i32) -> Frame {
    let header = PullMessageRequest {
        consumer_group: "CG".into(),
        topic: topic.into(),
        queue_offset: offset,
        max_msg_nums: 32,
        sys_flag,
        suspend_timeout_millis: DEADLINE.as_millis() as i64,
        sub_version: version,
        ..Default::default()
    };
    Frame::request(request::PULL_MESSAGE).with_header(&header)
}

fn next_offset(answer: &Frame) -> i64 {
    answer.header::<PullMessageResponse>().expect("a pull answer has all its fields").next_begin_offset
}

/// Sends messages to queue 0 of topic T. Each is its size, which is also a property.
async fn send_sizes(broker: &Fixture, sizes: std::ops::Range<i32>) {
    for size in sizes {
        let message = send("T", 0, &size.to_string(), &format!("size\u{1}{size}\u{2}"));
        assert_eq!(broker.call(message).await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
}

async fn with_filters() -> Fixture {
    Fixture::start_with(|it| it.enable_property_filter = true).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_consumer_gets_the_messages_that_match_its_expression() {
    let broker = with_filters().await;
    send_sizes(&broker, 0..10).await;
    let subscribe = heartbeat(vec![subscription("T", "SQL92", "size BETWEEN 3 AND 4 OR size = 7", 1)]);
    assert_eq!(broker.call(subscribe).await.code, response::SUCCESS);
    let answer = broker.call(pull("T", 0, 1, 0)).await;
    assert_eq!((answer.code, bodies(&answer)), (response::SUCCESS, vec!["3".into(), "4".into(), "7".into()]));
    assert_eq!(next_offset(&answer), 10);
    let nothing = broker.call(pull("T", 8, 1, 0)).await;
    assert_eq!((nothing.code, next_offset(&nothing)), (response::PULL_RETRY_IMMEDIATELY, 10));

    // A pull consumer sends its expression with each pull.
    let mut header: PullMessageRequest = pull("T", 0, 0, pull_sys_flag::SUBSCRIPTION).header().expect("a pull");
    (header.expression_type, header.subscription) = (Some("SQL92".into()), Some("size > 8".into()));
    let answer = broker.ask(request::PULL_MESSAGE, &header).await;
    assert_eq!((answer.code, bodies(&answer)), (response::SUCCESS, vec!["9".to_owned()]), "{:?}", answer.remark);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_pull_passes_over_messages_that_do_not_match() {
    let broker = with_filters().await;
    send_sizes(&broker, 0..1).await;
    let subscribe = heartbeat(vec![subscription("T", "SQL92", "size = 5", 1)]);
    assert_eq!(broker.call(subscribe).await.code, response::SUCCESS);
    let feed = async {
        broker.until(|it| it.contains("\"heldPulls\":1")).await;
        send_sizes(&broker, 1..6).await;
    };
    let (answer, ()) = tokio::join!(broker.call(pull("T", 1, 1, pull_sys_flag::SUSPEND)), feed);
    assert_eq!((answer.code, bodies(&answer), next_offset(&answer)), (response::SUCCESS, vec!["5".to_owned()], 6));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_pull_does_not_pass_what_a_new_subscription_wants() {
    let broker = with_filters().await;
    send_sizes(&broker, 0..1).await;
    let subscribe = |expression, version| heartbeat(vec![subscription("T", "SQL92", expression, version)]);
    assert_eq!(broker.call(subscribe("size = 2", 1)).await.code, response::SUCCESS);
    let feed = async {
        broker.until(|it| it.contains("\"heldPulls\":1")).await;
        assert_eq!(broker.call(subscribe("size > 0", 2)).await.code, response::SUCCESS);
        send_sizes(&broker, 1..3).await;
    };
    let (answer, ()) = tokio::join!(broker.call(pull("T", 1, 1, pull_sys_flag::SUSPEND)), feed);
    assert_eq!((answer.code, next_offset(&answer)), (response::PULL_NOT_FOUND, 1));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expression_is_refused_with_the_place_or_the_key_that_allows_it() {
    let (allowing, refusing) = (with_filters().await, Fixture::start().await);
    let check = |expression_type: &str, expression: &str| {
        let data = subscription("T", expression_type, expression, 1);
        let body = serde_json::json!({ "clientId": "c", "group": "CG", "subscriptionData": data });
        Frame::request(request::CHECK_CLIENT_CONFIG).with_body(body.to_string())
    };
    for (broker, command, code, remark) in [
        (&allowing, check("SQL92", "size > 5"), response::SUCCESS, ""),
        (&allowing, check("SQL92", "size >"), response::SUBSCRIPTION_PARSE_FAILED, "character 7, at the end"),
        (&allowing, check("XPATH", "size"), response::SYSTEM_ERROR, "want TAG or SQL92"),
        (&refusing, check("TAG", "TagA"), response::SUCCESS, ""),
        (&refusing, check("SQL92", "size > 5"), response::SYSTEM_ERROR, "enablePropertyFilter=true"),
    ] {
        let answer = broker.call(command.clone()).await;
        assert_eq!(answer.code, code, "{command:?}: {answer:?}");
        assert!(answer.remark.unwrap_or_default().contains(remark), "{remark}");
    }
    for (broker, expression, code, remark) in [
        (&allowing, "size >", response::FILTER_DATA_NOT_EXIST, "character 7"),
        (&refusing, "size > 5", response::SYSTEM_ERROR, "enablePropertyFilter=true"),
    ] {
        send_sizes(broker, 0..1).await;
        let subscribe = heartbeat(vec![subscription("T", "SQL92", expression, 1)]);
        assert_eq!(broker.call(subscribe).await.code, response::SUCCESS);
        let answer = broker.call(pull("T", 0, 1, pull_sys_flag::SUSPEND)).await;
        assert_eq!(answer.code, code, "{answer:?}");
        assert!(answer.remark.unwrap_or_default().contains(remark), "{remark}");
    }
    allowing.stop().await;
    refusing.stop().await;
}

/// A consumer raises the version of its subscription when it gets other queues, and may pull before its heartbeat.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pull_with_a_newer_subscription_waits_for_its_heartbeat() {
    let broker = with_filters().await;
    send_sizes(&broker, 0..5).await;
    assert_eq!(broker.call(heartbeat(vec![subscription("T", "TAG", "*", 1)])).await.code, response::SUCCESS);
    assert_eq!(broker.call(pull("T", 0, 2, 0)).await.code, response::SUBSCRIPTION_NOT_LATEST, "this one does not wait");
    let (answer, introduced) = tokio::join!(broker.call(pull("T", 0, 2, pull_sys_flag::SUSPEND)), async {
        tokio::task::yield_now().await;
        broker.call(heartbeat(vec![subscription("T", "SQL92", "size = 3", 2)])).await
    });
    assert_eq!(introduced.code, response::SUCCESS);
    assert_eq!((answer.code, bodies(&answer)), (response::SUCCESS, vec!["3".to_owned()]), "{:?}", answer.remark);
    let late = broker.call(pull("T", 0, 3, pull_sys_flag::SUSPEND)).await;
    assert_eq!(late.code, response::SUBSCRIPTION_NOT_LATEST, "no heartbeat has come");
    let mut header: PullMessageRequest = pull("T", 0, 3, pull_sys_flag::SUSPEND).header().expect("a pull");
    header.expression_type = Some("TAG".into());
    let answer = broker.ask(request::PULL_MESSAGE, &header).await;
    assert_eq!((answer.code, bodies(&answer).len()), (response::SUCCESS, 5), "the consumer looks at the tags itself");
    broker.stop().await;
}

/// The messages in a retry topic name the topic from which they come.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_topic_may_be_filtered_by_the_expression_of_the_original_topic() {
    for (supported, wanted) in [(false, vec!["1", "2", "3"]), (true, vec!["2", "3"])] {
        let broker = Fixture::start_with(|it| {
            (it.enable_property_filter, it.filter_support_retry) = (true, supported);
        })
        .await;
        let subscriptions =
            vec![subscription("T", "SQL92", "size > 1", 1), subscription("%RETRY%CG", "SQL92", "size > 0", 1)];
        assert_eq!(broker.call(heartbeat(subscriptions)).await.code, response::SUCCESS);
        for (size, topic) in [(1, "T"), (2, "T"), (3, "other")] {
            let properties = format!("size\u{1}{size}\u{2}RETRY_TOPIC\u{1}{topic}\u{2}");
            let failed = send("%RETRY%CG", 0, &size.to_string(), &properties);
            assert_eq!(broker.call(failed).await.code, response::SUCCESS);
        }
        broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
        let answer = broker.call(pull("%RETRY%CG", 0, 1, 0)).await;
        assert_eq!(
            (answer.code, bodies(&answer)),
            (response::SUCCESS, wanted.into_iter().map(str::to_owned).collect())
        );
        broker.stop().await;
    }
}

/// Two members in the middle of a deployment that adds the tag B. The queue has A, C, B and A.
async fn during_a_deployment() -> (Fixture, [Client; 2]) {
    let broker = Fixture::start().await;
    for tag in ["A", "C", "B", "A"] {
        assert_eq!(broker.call(send("T", 0, tag, &format!("TAGS\u{1}{tag}\u{2}"))).await.code, response::SUCCESS);
    }
    let members = [(); 2].map(|()| Client::new(ClientOptions::default()));
    for (member, tags) in members.iter().zip(["A", "A||B"]) {
        let heartbeat = heartbeat(vec![subscription("T", "TAG", tags, 1)]);
        assert_eq!(member.call(&broker.address, heartbeat, DEADLINE).await.expect("an answer").code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"differentSubscriptions\":[\"CG\"]") && it.contains("\"dispatchBehind\":0")).await;
    (broker, members)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pull_stops_at_a_message_that_only_another_member_wants() {
    let (broker, [old, new]) = during_a_deployment().await;
    let read = async |member: &Client, offset| {
        let answer = member.call(&broker.address, pull("T", offset, 1, 0), DEADLINE).await.expect("an answer");
        (answer.code, bodies(&answer).concat(), next_offset(&answer))
    };
    assert_eq!(read(&old, 0).await, (response::SUCCESS, "A".into(), 2), "nobody wants C");
    assert_eq!(read(&old, 2).await, (response::PULL_NOT_FOUND, String::new(), 2));
    assert_eq!(read(&new, 2).await, (response::SUCCESS, "BA".into(), 4));

    let leave = Frame::request(request::UNREGISTER_CLIENT).with_ext("clientID", "c").with_ext("consumerGroup", "CG");
    new.call(&broker.address, leave, DEADLINE).await.expect("an answer");
    assert_eq!(read(&old, 2).await, (response::PULL_NOT_FOUND, String::new(), 2), "the other may be restarting");
    let connection = broker.broker().groups.clients().consumer_connection("CG").expect("a member");
    assert_eq!(connection.departed_filters["T"], ["A||B"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pop_leaves_a_message_to_the_member_that_wants_it() {
    let (broker, [old, new]) = during_a_deployment().await;
    let pop = async |member: &Client, tags: &str, poll_time| {
        let (consumer_group, topic, expression) = ("CG".into(), "T".into(), Some(tags.into()));
        let pop = PopMessageRequest { consumer_group, topic, expression, poll_time, ..Default::default() };
        let pop = PopMessageRequest { max_msg_nums: 32, invisible_time: 600_000, ..pop };
        let pop = Frame::request(request::POP_MESSAGE).with_header(&pop);
        bodies(&member.call(&broker.address, pop, DEADLINE).await.expect("an answer")).concat()
    };
    assert_eq!([pop(&old, "A", 0).await, pop(&old, "A", 0).await], ["A", ""]);
    assert_eq!(pop(&new, "A||B", 10_000).await, "BA");
    broker.stop().await;
}

/// Its tags are outdated, so it would get all messages, and drop those that it does not want.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_whose_tags_are_not_known_gets_nothing_while_the_group_differs() {
    let (broker, [old, _new]) = during_a_deployment().await;
    let mut header: PullMessageRequest = pull("T", 0, 2, pull_sys_flag::SUSPEND).header().expect("a pull");
    header.expression_type = Some("TAG".into());
    let answer = old.call(&broker.address, Frame::request(request::PULL_MESSAGE).with_header(&header), DEADLINE).await;
    assert_eq!(answer.expect("an answer").code, response::SUBSCRIPTION_NOT_LATEST);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_master_passes_nothing_of_a_group_that_differed_until_it_has_heard_the_other_members() {
    let broker = Fixture::start_on(during_a_deployment().await.0.stop().await, |_| {}).await;
    assert_eq!(broker.call(heartbeat(vec![subscription("T", "TAG", "A", 1)])).await.code, response::SUCCESS);
    assert_eq!(next_offset(&broker.call(pull("T", 0, 1, 0)).await), 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_difference_is_written_down_as_soon_as_a_read_meets_it() {
    let (broker, [old, _new]) = during_a_deployment().await;
    let noted = async {
        while !broker.broker().catalog.settings().groups.get("CG").is_some_and(|it| it.filters_differ) {
            old.call(&broker.address, pull("T", 2, 1, 0), DEADLINE).await.expect("an answer");
        }
    };
    tokio::time::timeout(DEADLINE, noted).await.expect("before the first periodic look");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lite_pull_consumers_commit_passes_what_its_tags_do_not_want() {
    let broker = Fixture::start().await;
    let send_all = async |tags: &[&str]| {
        for tag in tags {
            broker.succeed(send("T", 0, tag, &format!("TAGS\u{1}{tag}\u{2}"))).await;
        }
        broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    };
    send_all(&["refund", "paid", "paid"]).await;
    let consumer = ConsumerData {
        group_name: "CG".into(),
        consume_type: "CONSUME_ACTIVELY".into(),
        subscription_data_set: vec![subscription("T", "TAG", "refund", 1)],
        ..Default::default()
    };
    let data = HeartbeatData { client_id: "c".into(), consumer_data_set: vec![consumer], ..Default::default() };
    broker.succeed(Frame::request(request::HEART_BEAT).with_body(proto::json::to_vec(&data))).await;
    let stored_after = async |offset| {
        broker.commit("T", 0, offset).await;
        broker.broker().catalog.offset("CG", "T", 0)
    };
    assert_eq!([stored_after(0).await, stored_after(1).await], [Some(0), Some(3)]);
    send_all(&["paid", "refund", "paid"]).await;
    assert_eq!([stored_after(1).await, stored_after(5).await], [Some(4), Some(6)]);
    broker.stop().await;
}
