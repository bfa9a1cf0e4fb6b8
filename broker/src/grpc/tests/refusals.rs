//! Bad input gets the protocol's code and its cause, and the connection goes on.

use super::*;

#[tokio::test]
async fn each_refusal_names_its_cause() {
    let (broker, mut client) = start(|it| it.max_message_size = 1024).await;
    create_topic(&broker, "F", "+message.type=FIFO").await;
    let plain = || message("a", |_| {});
    let to = |topic| v2::Message { topic: named(topic), ..plain() };
    let with =
        |name: &str, value: &str| v2::Message { user_properties: [(name.into(), value.into())].into(), ..plain() };
    let of_size = |bytes| v2::Message { body: vec![1; bytes].into(), ..plain() };
    let alone = [
        to("a b"),
        to("%RETRY%G"),
        to("missing"),
        v2::Message { topic: Some(Resource { resource_namespace: "staging".into(), name: "T".into() }), ..plain() },
        to("F"),
        of_size(0),
        of_size(1025),
        with("INNER_MULTI_DISPATCH", "%LMQ%a"),
        with("a", "b\u{2}DELAY\u{1}3"),
        with("a", &"x".repeat(20_000)),
        message("a", |it| it.message_id.clear()),
        message("a", |it| it.tag = Some("a|b".into())),
        message("a", |it| it.keys = vec![" ".into()]),
        message("a", |it| it.message_group = Some("\n".into())),
        message("a", |it| it.lite_topic = Some("a$b".into())),
        message("a", |it| it.delivery_timestamp = Some(v2::Timestamp { seconds: i64::MAX, nanos: 0 })),
        message("a", |it| (it.priority, it.message_group) = (Some(1), Some("g".into()))),
    ];
    let mut all = Vec::new();
    for messages in [vec![], vec![plain(), to("F")]].into_iter().chain(alone.map(|it| vec![it])) {
        all.push(status(&client, "SendMessage", &v2::SendMessageRequest { messages }).await);
    }
    let filter_expression = Some(v2::FilterExpression { r#type: 2, expression: "a >".into() });
    for request in [
        v2::ReceiveMessageRequest { group: None, ..from("T") },
        v2::ReceiveMessageRequest { invisible_duration: None, ..from("T") },
        v2::ReceiveMessageRequest { filter_expression, ..from("T") },
    ] {
        all.push(status(&client, "ReceiveMessage", &request).await);
    }
    for handle in ["x", "1 1 0 0 0 7 false  broker-a", "1 1 0 0 0 0 false  broker-a", "1 1 0 0 0 0 true  broker-z"] {
        all.push(status(&client, "AckMessage", &ack(handle)).await);
    }
    for name in ["EndTransaction", "RecallMessage"] {
        all.push(status(&client, name, &v2::QueryRouteRequest { topic: named("T"), endpoints: None }).await);
    }
    all.push(status(&client, "QueryRoute", &7u32).await);
    all.push(status(&client, "QueryRoute", &"x".repeat(600_000)).await);
    send(&client, [plain()]).await;
    client.headers.remove(proto::grpc::CLIENT_ID);
    all.push(status(&client, "Heartbeat", &()).await);
    let mut lines: Vec<_> = all.iter().map(|it| format!("{} {}\n", it.code, it.message)).collect();
    lines.push(format!("{}\n", client.unary::<()>("PullMessage", &()).await.unwrap_err()));
    expect_test::expect_file!["refusals.txt"].assert_eq(&lines.concat());
    broker.stop().await;
}

#[tokio::test]
async fn a_call_whose_request_never_comes_is_answered_at_its_deadline() {
    let (broker, mut client) = start(|_| {}).await;
    client.headers.insert(proto::grpc::TIMEOUT, "50m".parse().unwrap());
    let answer = client.open("SendMessage").await.unwrap().read::<v2::StatusResponse>().await.unwrap();
    assert_eq!(answer.and_then(|it| it.status).map(|it| it.code()), Some(Code::ProxyTimeout));
    broker.stop().await;
}

#[tokio::test]
async fn the_limits_of_a_proxys_file_hold() {
    let (broker, client) = start(|config| {
        config.min_invisible_time_mills_for_recv = 10_000;
        config.max_invisible_time_mills = 60_000;
        config.max_delay_time_mills = 60_000;
    })
    .await;
    for (ms, code) in
        [(9_999, Code::IllegalInvisibleTime), (60_000, Code::MessageNotFound), (60_001, Code::IllegalInvisibleTime)]
    {
        let invisible_duration = Some(v2::Duration::from_ms(ms));
        let request = briefly(v2::ReceiveMessageRequest { invisible_duration, ..from("T") }, 0);
        assert_eq!(status(&client, "ReceiveMessage", &request).await.code(), code, "{ms}");
    }
    for (delay, code) in [(50_000, Code::Ok), (120_000, Code::IllegalDeliveryTime)] {
        let due = Some(v2::Timestamp::from_ms(node::clock::wall_ms() + delay));
        let messages = vec![message("a", |system| system.delivery_timestamp = due)];
        assert_eq!(status(&client, "SendMessage", &v2::SendMessageRequest { messages }).await.code(), code);
    }
    broker.stop().await;
}
