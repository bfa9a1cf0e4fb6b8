//! What RocketMQ's MQTT gateway asks for. It takes the names of its queues and groups from its devices.

use super::*;

fn serve(config: &mut Config) {
    (config.enable_lmq, config.enable_multi_dispatch) = (true, true);
}

async fn publish(broker: &Fixture, queues: &str, body: &str) -> i32 {
    broker.call(send("iot", 0, body, &format!("INNER_MULTI_DISPATCH\u{1}{queues}\u{2}"))).await.code
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_may_have_any_name_that_is_safe_for_a_folder() {
    let longest = format!("%LMQ%{}", "x".repeat(250));
    let names = ["%LMQ%iot%+%", "%LMQ%iot%#%", "%LMQ%iot%v1.2: 温度%", "%LMQ%%p2p%GID@@@7%", "%LMQ%..", &longest];
    let broker = Fixture::start_with(serve).await;
    assert_eq!(publish(&broker, &names.join(","), "21").await, response::SUCCESS);
    for wrong in ["%LMQ%/../../a", "%LMQ%a\nb", "%LMQ%a@%LMQ%b", "%LMQ%$other$a", &format!("{longest}x")] {
        assert_eq!(publish(&broker, wrong, "x").await, response::MESSAGE_ILLEGAL, "{wrong}");
    }
    let broker = Fixture::start_on(broker.stop().await, serve).await;
    for name in names {
        assert_eq!(bodies(&broker.call(pull(name, 0, "*", DEADLINE)).await), ["21"], "{name}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_device_has_offsets_without_a_stored_group() {
    const QUEUE: &str = r#"%LMQ%%p2p%GID@@@"7"%"#;
    const DEVICE: &str = r#"%LMQ%GID@@@"7""#;
    let broker = Fixture::start_with(serve).await;
    assert_eq!(publish(&broker, QUEUE, "21").await, response::SUCCESS);
    for group in [DEVICE, "%LMQ%plain", "CG"] {
        let pulled = broker.call(pull(QUEUE, 0, "*", DEADLINE).with_ext("consumerGroup", group)).await;
        assert_eq!(bodies(&pulled), ["21"], "{group}");
        let commit = UpdateConsumerOffsetRequest {
            consumer_group: group.into(),
            topic: QUEUE.into(),
            queue_id: 0,
            commit_offset: 1,
        };
        assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &commit).await.code, response::SUCCESS);
    }
    let page = crate::remoting::tests::consumers::metrics(&broker).await;
    assert!(page.contains(r#"topic="%LMQ%%p2p%GID@@@\"7\"%""#) && !page.contains(r#"@"7"#), "{page}");

    let broker = Fixture::start_on(broker.stop().await, serve).await;
    let query = QueryConsumerOffsetRequest { consumer_group: DEVICE.into(), topic: QUEUE.into(), ..Default::default() };
    let answer: OffsetResponse = broker.ask(request::QUERY_CONSUMER_OFFSET, &query).await.header().expect("an offset");
    assert_eq!(answer.offset, 1);
    let topics = broker.call(Frame::request(request::QUERY_TOPICS_BY_CONSUMER).with_ext("group", DEVICE)).await;
    assert_eq!(proto::json::from_slice::<TopicList>(&topics.body).expect("a list").topic_list, [QUEUE]);
    let groups = broker.call(Frame::request(request::GET_ALL_SUBSCRIPTIONGROUP_CONFIG)).await;
    assert!(!String::from_utf8_lossy(&groups.body).contains("%LMQ%"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_device_keeps_its_place_before_the_first_message_of_a_queue() {
    const QUEUE: &str = "%LMQ%iot%a%";
    const DEVICE: &str = "%LMQ%device";
    let broker = Fixture::start_with(serve).await;
    for (commit_offset, code) in [(0, response::SUCCESS), (1, response::SYSTEM_ERROR)] {
        let commit = UpdateConsumerOffsetRequest {
            consumer_group: DEVICE.into(),
            topic: QUEUE.into(),
            queue_id: 0,
            commit_offset,
        };
        assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &commit).await.code, code);
    }
    let broker = Fixture::start_on(broker.stop().await, serve).await;
    let query = QueryConsumerOffsetRequest {
        consumer_group: DEVICE.into(),
        topic: QUEUE.into(),
        set_zero_if_not_found: Some(false),
        ..Default::default()
    };
    let answer: OffsetResponse = broker.ask(request::QUERY_CONSUMER_OFFSET, &query).await.header().expect("an offset");
    assert_eq!(answer.offset, 0);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_subscription_gets_a_message_until_it_acknowledges_it() {
    const QUEUE: &str = "%LMQ%iot%+%";
    let broker = Fixture::start_with(serve).await;
    let pop = async |invisible_time| {
        let header = PopMessageRequest {
            consumer_group: "g".into(),
            topic: QUEUE.into(),
            max_msg_nums: 32,
            invisible_time,
            poll_time: DEADLINE.as_millis() as i64 / 2,
            init_mode: proto::pop::INIT_MODE_MAX,
            order: Some(false),
            ..Default::default()
        };
        broker.ask(request::POP_MESSAGE, &header).await
    };
    let (first, _) = tokio::join!(pop(1), publish(&broker, QUEUE, "0"));
    assert_eq!(bodies(&first), ["0"]);
    let again = pop(600_000).await;
    assert_eq!((bodies(&again), &again.ext["msgOffsetInfo"]), (vec!["0".to_owned()], "0 0 0"));
    let PopMessageResponse { pop_time, invisible_time, revive_queue_id, .. } = again.header().expect("all fields");
    let extra_info = format!("0 {pop_time} {invisible_time} {revive_queue_id} 0 broker-a 0 0");
    let ack = AckMessageRequest { consumer_group: "g".into(), topic: QUEUE.into(), queue_id: 0, extra_info, offset: 0 };
    assert_eq!(broker.ask(request::ACK_MESSAGE, &ack).await.code, response::SUCCESS);
    assert_eq!(publish(&broker, QUEUE, "1").await, response::SUCCESS);
    assert_eq!(bodies(&pop(600_000).await), ["1"]);
    broker.stop().await;
}
