//! Receives, and what the server does in the SDKs' place.

use super::*;

async fn hand_back(client: &Client, message: &v2::Message, suspend: bool) {
    let receipt_handle = system(message).receipt_handle().to_owned();
    let request = v2::ChangeInvisibleDurationRequest {
        group: named("G"),
        topic: named("T"),
        receipt_handle,
        suspend: Some(suspend),
        ..Default::default()
    };
    assert_eq!(status(client, "ChangeInvisibleDuration", &request).await, Status::ok());
}

#[tokio::test]
async fn a_push_consumer_keeps_its_messages_until_it_leaves() {
    let (broker, client) = start(|it| it.default_invisible_time_mills = 4_000).await;
    send(&client, [message("a", |_| {}), message("b", |_| {})]).await;
    let pushed = v2::ReceiveMessageRequest { auto_renew: true, ..from("T") };
    let (first, _second) = (receive_one(&client, &pushed).await, receive_one(&client, &pushed).await);
    let other = connect(&broker, "other").await;
    assert_eq!(receive(&other, &briefly(from("T"), 5_500)).await, []);
    // The first handle works after renewals, and on another connection.
    assert_eq!(status(&other, "AckMessage", &ack(system(&first).receipt_handle())).await, Status::ok());
    drop(client);
    assert_eq!(receive_one(&other, &from("T")).await.body, "b");
    assert_eq!(receive(&other, &briefly(from("T"), 300)).await, []);
    broker.stop().await;
}

#[tokio::test]
async fn a_message_that_has_used_up_its_attempts_becomes_a_dead_letter() {
    for consume_message_orderly in [false, true] {
        let (broker, client) = start(|_| {}).await;
        create_topic(&broker, "%DLQ%G", "").await;
        create_group(
            &broker,
            SubscriptionGroupConfig { retry_max_times: 1, consume_message_orderly, ..Default::default() },
        )
        .await;
        send(&client, [message("a", |_| {})]).await;
        for (attempt, suspend) in [(1, true), (1, false), (2, false)] {
            let got = receive_one(&client, &from("T")).await;
            assert_eq!((system(&got).delivery_attempt(), &got.topic), (attempt, &named("T")));
            hand_back(&client, &got, suspend).await;
        }
        let (live, dead) = (from("T"), from("%DLQ%G"));
        let dead = tokio::select! {
            again = receive(&client, &live) => panic!("{again:?}"),
            dead = receive_one(&client, &dead) => dead,
        };
        let origin = v2::DeadLetterQueue { topic: "T".into(), message_id: "a".into() };
        assert_eq!(system(&dead).dead_letter_queue, Some(origin));
        broker.stop().await;
    }
}

#[tokio::test]
async fn a_repeated_call_makes_one_dead_letter_and_frees_the_queue() {
    let (broker, client) = start(|_| {}).await;
    create_group(
        &broker,
        SubscriptionGroupConfig { consume_message_orderly: true, retry_queue_nums: 0, ..Default::default() },
    )
    .await;
    send(&client, [message("a", |_| {}), message("b", |_| {})]).await;
    let receipt_handle = system(&receive_one(&client, &from("T")).await).receipt_handle().to_owned();
    assert_eq!(receive(&client, &briefly(from("T"), 0)).await, []);
    let request = v2::ForwardMessageToDeadLetterQueueRequest { group: named("G"), topic: named("T"), receipt_handle };
    for _ in 0..2 {
        assert_eq!(status(&client, "ForwardMessageToDeadLetterQueue", &request).await, Status::ok());
    }
    assert_eq!(receive_one(&client, &from("T")).await.body, "b");
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    assert_eq!(receive(&client, &from("%DLQ%G")).await.len(), 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bodies_that_cannot_be_unpacked_into_one_answer_come_with_the_next() {
    let (broker, client) = start(|_| {}).await;
    create_ordered_group(&broker).await;
    let mut header = crate::remoting::tests::send_header("T", 0, "");
    header.sys_flag = proto::message::sys_flag::COMPRESSED;
    let body = proto::compression::compress(&vec![0; 6 << 20]).unwrap();
    for _ in 0..3 {
        succeed(&broker, Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(body.clone())).await;
    }
    broker.until(|status| status.contains("\"dispatchBehind\":0")).await;
    for count in [2, 1] {
        let messages = receive(&client, &from("T")).await;
        assert_eq!(messages.len(), count);
        for message in &messages {
            assert_eq!((message.body.len(), system(message).delivery_attempt()), (6 << 20, 1));
            assert_eq!(status(&client, "AckMessage", &ack(system(message).receipt_handle())).await, Status::ok());
        }
    }
    broker.stop().await;
}

#[tokio::test]
async fn a_tag_that_only_shares_its_hash_is_not_delivered() {
    let (broker, client) = start(|_| {}).await;
    send(&client, ["Aa", "BB"].map(|tag| message(tag, |it| it.tag = Some(tag.into())))).await;
    let filter_expression = Some(v2::FilterExpression { r#type: 1, expression: "X || BB".into() });
    assert_eq!(receive_one(&client, &v2::ReceiveMessageRequest { filter_expression, ..from("T") }).await.body, "BB");
    broker.stop().await;
}

#[tokio::test]
async fn operators_see_a_consumer_and_reach_it_until_it_leaves() {
    let (broker, client) = start(|_| {}).await;
    let mut stream = open_telemetry(&client, consumer_of("T")).await;
    let Telemetry::Settings(settings) = next_command(&mut stream).await else { panic!("no settings") };
    assert_eq!(settings.backoff_policy.unwrap().max_attempts, 17);
    broker.until(|it| it.contains("\"consumers\":1")).await;
    let question = Frame::request(request::GET_CONSUMER_RUNNING_INFO).with_ext("consumerGroup", "G");
    let asking = succeed(&broker, question.with_ext("clientId", "one").with_ext("jstackEnable", true));
    let (answer, ()) = tokio::join!(asking, async {
        let Telemetry::PrintThreadStackTrace(it) = next_command(&mut stream).await else { panic!("no question") };
        let trace = v2::ThreadStackTrace { nonce: it.nonce, text: Some("main".into()) };
        stream
            .write(&v2::TelemetryCommand { status: None, command: Some(Telemetry::ThreadStackTrace(trace)) })
            .unwrap();
    });
    let info: proto::body::ConsumerRunningInfo = proto::json::from_slice(&answer.body).unwrap();
    assert_eq!((info.jstack.as_deref(), &*info.subscription_set[0].topic), (Some("main"), "T"));
    assert_eq!(status(&client, "NotifyClientTermination", &()).await, Status::ok());
    broker.until(|it| it.contains("\"consumers\":0")).await;
    broker.stop().await;
}

/// An SDK that computes another text hands each message back unread.
#[tokio::test]
async fn java_gets_a_crc_without_leading_zeroes_and_python_an_md5() {
    for (language, checksum) in [("JAVA", "6B9DF6F"), ("PYTHON", "4A8A08F09D37B73795649038408B5F33")] {
        let (broker, _) = start(|_| {}).await;
        let client = connect_as(&broker, language, "5.1.2").await;
        send(&client, [message("c", |_| {})]).await;
        let received = receive_one(&client, &from("T")).await;
        assert_eq!(system(&received).body_digest.as_ref().unwrap().checksum, checksum);
    }
}
