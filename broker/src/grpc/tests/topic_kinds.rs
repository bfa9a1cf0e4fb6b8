//! FIFO topics, priority topics and lite topics.

use super::*;

#[tokio::test]
async fn any_group_receives_a_fifo_topic_in_order() {
    for is_created_ahead in [false, true] {
        let (broker, client) = start(|_| {}).await;
        create_topic(&broker, "T", "+message.type=FIFO").await;
        if is_created_ahead {
            create_group(&broker, SubscriptionGroupConfig::default()).await;
        }
        let told = next_command(&mut open_telemetry(&client, consumer_of("T")).await).await;
        let is_fifo = |it: &Option<PubSub>| matches!(it, Some(PubSub::Subscription(it)) if it.fifo());
        assert!(matches!(&told, Telemetry::Settings(it) if is_fifo(&it.pub_sub)), "{told:?}");
        assert_eq!(receive(&client, &briefly(from("T"), 0)).await, []);
        send(&client, [in_queue(0, "created"), in_queue(0, "paid")]).await;
        let created = receive_one(&client, &from("T")).await;
        assert_eq!(receive(&client, &briefly(from("T"), 300)).await, [], "`created` is in flight");
        assert_eq!(status(&client, "AckMessage", &ack(system(&created).receipt_handle())).await, Status::ok());
        assert_eq!(receive_one(&client, &from("T")).await.body, "paid");
        broker.stop().await;
    }
}

#[tokio::test]
async fn the_highest_priority_is_received_first() {
    let (broker, client) = start(|_| {}).await;
    create_topic(&broker, "T", "+message.type=PRIORITY").await;
    send(&client, [1, 9, 0, 2].map(|level| message(&level.to_string(), |it| it.priority = Some(level)))).await;
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    for body in ["9", "2", "1", "0"] {
        assert_eq!(receive_one(&client, &from("T")).await.body, body);
    }
    broker.stop().await;
}

#[tokio::test]
async fn a_client_hears_that_another_has_taken_its_lite_topic() {
    let (broker, loser) = start(|it| (it.enable_lmq, it.enable_multi_dispatch) = (true, true)).await;
    create_topic(&broker, "T", "+message.type=LITE").await;
    let attributes = [("+lite.bind.topic".into(), "T".into()), ("+lite.sub.model".into(), "Exclusive".into())].into();
    create_group(&broker, SubscriptionGroupConfig { attributes, ..Default::default() }).await;
    let consumer = PubSub::Subscription(v2::Subscription { group: named("G"), ..Default::default() });
    let mut stream = open_telemetry(&loser, consumer).await;
    assert!(matches!(next_command(&mut stream).await, Telemetry::Settings(_)));
    let members = Frame::request(request::GET_CONSUMER_CONNECTION_LIST).with_ext("consumerGroup", "G");
    let joined = async {
        while broker.call(members.clone()).await.code != response::SUCCESS {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(DEADLINE, joined).await.expect("the broker knows the client");

    let add = v2::SyncLiteSubscriptionRequest {
        action: v2::LiteSubscriptionAction::PartialAdd.into(),
        topic: named("T"),
        group: named("G"),
        lite_topic_set: vec!["a".into()],
        ..Default::default()
    };
    let winner = connect(&broker, "other").await;
    for client in [&loser, &winner] {
        assert_eq!(status(client, "SyncLiteSubscription", &add).await, Status::ok());
    }
    assert!(matches!(next_command(&mut stream).await, Telemetry::UnsubscribeLite(it) if it.lite_topic == "a"));
    send(&winner, [message("0", |it| it.lite_topic = Some("a".into()))]).await;
    assert_eq!(receive(&loser, &briefly(from("T"), 300)).await, []);
    assert_eq!(receive_one(&winner, &from("T")).await.body, "0");
    broker.stop().await;
}

#[tokio::test]
async fn a_push_consumer_that_began_without_order_gets_one_ordered_message_at_a_time() {
    let (broker, client) = start_mixed(|_| {}).await;
    let mut stream = open_telemetry(&client, consumer_of("T")).await;
    next_command(&mut stream).await;
    create_group(&broker, SubscriptionGroupConfig { consume_message_orderly: true, ..Default::default() }).await;
    let push = v2::ReceiveMessageRequest { auto_renew: true, batch_size: 32, ..from("T") };
    assert_eq!(receive(&client, &briefly(push.clone(), 0)).await, []);
    send(&client, [in_queue(0, "created"), in_queue(0, "paid")]).await;
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    assert_eq!(bodies(&receive(&client, &push).await), ["created"]);
    broker.stop().await;
}
