//! A client keeps its messages over any connections, and loses those that it has not got.

use super::*;

const INVISIBLE_MS: i64 = 2_000;

/// A broker whose group `G` is ordered, and has one message in queue 0.
async fn with_ordered_message() -> (Fixture, Client) {
    let (broker, client) = start_mixed(|config| config.default_invisible_time_mills = INVISIBLE_MS as u64).await;
    create_ordered_group(&broker).await;
    send(&client, [in_queue(0, "first")]).await;
    (broker, client)
}

/// As an SDK does after each answer, which shows that it has the messages.
async fn ask_for_more(client: &Client) {
    assert_eq!(receive(client, &briefly(pushed(0, "more"), 0)).await, []);
}

#[tokio::test]
async fn a_client_keeps_its_ordered_batch_across_connections_until_it_terminates() {
    let (broker, client) = with_ordered_message().await;
    receive_one(&client, &pushed(0, "first")).await;
    ask_for_more(&client).await;
    drop(client);
    let client = connect(&broker, "one").await;
    assert_eq!(status(&client, "Heartbeat", &()).await, Status::ok());
    let other = connect(&broker, "other").await;
    assert_eq!(receive(&other, &briefly(pushed(0, "other"), 2 * INVISIBLE_MS)).await, []);
    assert_eq!(status(&client, "NotifyClientTermination", &()).await, Status::ok());
    assert_eq!(receive_one(&other, &pushed(0, "other")).await.body, "first");
    broker.stop().await;
}

/// That is how nginx passes calls on.
#[tokio::test]
async fn a_client_that_has_a_connection_for_each_call_keeps_its_messages() {
    let (broker, telemetry) = with_ordered_message().await;
    let mut stream = open_telemetry(&telemetry, consumer_of("T")).await;
    next_command(&mut stream).await;
    receive_one(&connect(&broker, "one").await, &pushed(0, "first")).await;
    let other = connect(&broker, "other").await;
    assert_eq!(receive(&other, &briefly(pushed(0, "other"), 2 * INVISIBLE_MS)).await, []);
    drop(stream);
    assert_eq!(receive_one(&other, &pushed(0, "other")).await.body, "first", "the client has crashed");
    broker.stop().await;
}

#[tokio::test]
async fn a_client_that_has_terminated_closes_its_stream_itself() {
    let (broker, client) = with_ordered_message().await;
    let mut stream = open_telemetry(&client, consumer_of("T")).await;
    next_command(&mut stream).await;
    broker.until(|status| status.contains("\"consumers\":1")).await;
    assert_eq!(status(&client, "NotifyClientTermination", &()).await, Status::ok());
    broker.until(|status| status.contains("\"consumers\":0")).await;
    let settings = v2::Settings { pub_sub: Some(consumer_of("T")), ..Default::default() };
    stream.write(&v2::TelemetryCommand { status: None, command: Some(Telemetry::Settings(settings.into())) }).unwrap();
    assert!(matches!(next_command(&mut stream).await, Telemetry::Settings(_)), "the stream is still served");
    broker.stop().await;
}

#[tokio::test]
async fn a_shared_connection_brings_as_many_clients_as_its_address_may_have() {
    let (broker, mut shared) = start_mixed(|_| {}).await;
    let mut codes = Vec::new();
    for number in 0..=100 {
        shared.headers.insert(proto::grpc::CLIENT_ID, number.into());
        codes.push(status(&shared, "Heartbeat", &()).await.code());
    }
    assert_eq!(codes, [vec![Code::Ok; 100], vec![Code::TooManyRequests]].concat());
    broker.stop().await;
}

#[tokio::test]
async fn what_a_client_has_acknowledged_elsewhere_does_not_count_as_held() {
    let (broker, client) = start_mixed(|_| {}).await;
    // This session sees neither these acknowledgements nor those at another replica.
    let elsewhere = connect(&broker, "other").await;
    let request = v2::ReceiveMessageRequest { auto_renew: true, ..from("T") };
    for number in 0..50 {
        send(&client, [message(&number.to_string(), |_| {})]).await;
        let received = receive_one(&client, &request).await;
        assert_eq!(status(&elsewhere, "AckMessage", &ack(system(&received).receipt_handle())).await, Status::ok());
    }
    broker.stop().await;
}

#[tokio::test]
async fn each_assignment_of_an_ordered_group_reads_its_own_queue() {
    let (broker, client) = with_ordered_message().await;
    send(&client, [in_queue(1, "second"), in_queue(2, "third")]).await;
    broker.until(|status| status.contains("\"dispatchBehind\":0")).await;
    assert_eq!(bodies(&receive(&client, &pushed(1, "a")).await), ["second"]);
    assert_eq!(receive(&client, &briefly(pushed(3, "b"), 0)).await, []);
    let simple = v2::ReceiveMessageRequest { auto_renew: false, ..pushed(3, "c") };
    assert_eq!(receive(&client, &simple).await.len(), 2, "a simple consumer reads all queues");
    broker.stop().await;
}

#[tokio::test]
async fn an_sdk_with_few_threads_for_its_assignments_reads_any_queue() {
    let (broker, _) = with_ordered_message().await;
    let client = connect_as(&broker, "PYTHON", "5.1.1").await;
    assert_eq!(receive_one(&client, &pushed(3, "a")).await.body, "first");
    broker.stop().await;
}

#[tokio::test]
async fn a_repeated_receive_gets_the_lost_batch_whatever_else_is_waiting() {
    let (broker, client) = with_ordered_message().await;
    let any_queue = pushed(-1, "lost");
    let lost = receive_one(&client, &any_queue).await;
    for queue_id in 0..4 {
        send(&client, (0..32).map(|number| in_queue(queue_id, &format!("{queue_id}-{number}"))).collect::<Vec<_>>())
            .await;
    }
    broker.until(|status| status.contains("\"dispatchBehind\":0")).await;
    let again = receive(&client, &any_queue).await;
    assert_eq!((bodies(&again), system(&again[0]).delivery_attempt()), (vec!["first"], 1));
    assert_ne!(system(&again[0]).receipt_handle, system(&lost).receipt_handle);
    broker.stop().await;
}

#[tokio::test]
async fn an_unordered_message_whose_answer_was_lost_comes_again_as_the_first_attempt() {
    let (broker, client) = start_mixed(|config| config.default_invisible_time_mills = 600_000).await;
    send(&client, [message("a", |_| {})]).await;
    for _ in 0..2 {
        assert_eq!(system(&receive_one(&client, &pushed(-1, "lost")).await).delivery_attempt(), 1);
    }
    broker.stop().await;
}

/// One of the two waiting receives stands for one that the client has given up.
#[tokio::test]
async fn a_waiting_receive_does_not_take_over_the_batch_of_one_with_the_same_attempt_id() {
    let (broker, client) = start_mixed(|_| {}).await;
    create_ordered_group(&broker).await;
    // So long that each receive needs a second pop.
    let request = briefly(pushed(0, "same"), 4_000);
    let sending = async {
        let waiting = Frame::request(request::POLLING_INFO).with_ext("topic", "T").with_ext("consumerGroup", "G");
        let waiting = waiting.with_ext("queueId", 0);
        while succeed(&broker, waiting.clone()).await.ext.get("pollingNum") != Some("2") {
            tokio::task::yield_now().await;
        }
        send(&client, [in_queue(0, "only")]).await;
    };
    let (one, other, ()) = tokio::join!(receive(&client, &request), receive(&client, &request), sending);
    assert_eq!(one.len() + other.len(), 1);
    broker.stop().await;
}

#[tokio::test]
async fn operators_see_how_many_messages_a_push_consumer_holds() {
    let (broker, client) = with_ordered_message().await;
    receive_one(&client, &pushed(0, "first")).await;
    broker.until(|status| status.contains("\"consumers\":1")).await;
    let question = Frame::request(request::GET_CONSUMER_RUNNING_INFO).with_ext("consumerGroup", "G");
    let answer = succeed(&broker, question.with_ext("clientId", "one").with_ext("jstackEnable", false)).await;
    let info: proto::body::ConsumerRunningInfo = proto::json::from_slice(&answer.body).unwrap();
    assert_eq!(info.properties["BATON_HELD_MESSAGES"], "1");
    broker.stop().await;
}
