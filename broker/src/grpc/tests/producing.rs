//! Sends and transactions.

use super::*;
use proto::message::{Record, sys_flag};
use std::io::Read;

#[tokio::test]
async fn remoting_receives_a_batch_of_one_group_in_order_and_unpacked() {
    let (broker, client) = start_mixed(|_| {}).await;
    let group = group_of_queue(0, 4);
    let mut batch = ["a", "b"].map(|body| message(body, |it| it.message_group = Some(group.clone())));
    let mut packed = Vec::new();
    flate2::read::GzEncoder::new(&b"a"[..], Default::default()).read_to_end(&mut packed).unwrap();
    batch[0].system_properties.as_mut().unwrap().set_body_encoding(v2::Encoding::Gzip);
    (batch[0].body, batch[0].user_properties) = (packed.into(), [("colour".into(), "rød".into())].into());
    assert_eq!(send(&client, batch).await.iter().map(|it| it.offset).collect::<Vec<_>>(), [0, 1]);
    for (offset, body, colour) in [(0, "a", Some("rød")), (1, "b", None)] {
        let (answer, _) = broker.pull("T", offset, "*", DEADLINE).await;
        let record = Record::decode(&answer.body).unwrap();
        let properties =
            ["UNIQ_KEY", "__SHARDINGKEY", "colour"].map(|it| proto::properties::get(record.properties, it));
        assert_eq!((record.body, properties), (body.as_bytes(), [Some(body), Some(&*group), colour]));
    }
    broker.stop().await;
}

#[tokio::test]
async fn a_compressed_message_of_remoting_comes_with_all_its_properties() {
    let (broker, client) = start(|_| {}).await;
    let properties =
        proto::properties::build([("TAGS", "A"), ("KEYS", "k1 k2"), ("UNIQ_KEY", "id"), ("colour", "red")]);
    let mut header = crate::remoting::tests::send_header("T", 2, &properties);
    header.sys_flag = sys_flag::COMPRESSED;
    let body = proto::compression::compress(b"hello").unwrap();
    succeed(&broker, Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(body)).await;
    let got = receive_one(&client, &from("T")).await;
    assert_eq!((&*got.body, &got.user_properties), (&b"hello"[..], &[("colour".into(), "red".into())].into()));
    let it = system(&got);
    assert_eq!((it.tag(), &*it.keys.join(","), &*it.message_id, it.delivery_attempt()), ("A", "k1,k2", "id", 1));
    assert_eq!(it.body_digest.as_ref().unwrap().checksum, "5D41402ABC4B2A76B9719D911017C592");
    broker.stop().await;
}

#[tokio::test]
async fn any_producer_of_the_topic_is_asked_about_a_transaction() {
    let (broker, client) = start(|it| (it.transaction_time_out, it.transaction_check_interval) = (100, 1_000)).await;
    send(&client, [message("a", |it| it.set_message_type(v2::MessageType::Transaction))]).await;
    assert_eq!(receive(&client, &briefly(from("T"), 300)).await, []);
    let other = connect(&broker, "other").await;
    let mut stream = open_telemetry(&other, producer_of("T")).await;
    assert!(matches!(next_command(&mut stream).await, Telemetry::Settings(_)));
    let Telemetry::RecoverTransaction(check) = next_command(&mut stream).await else { panic!("no check") };
    assert_eq!(check.message.map(|it| (it.topic, it.body)), Some((named("T"), "a".into())));
    for (id, code) in [("b", Code::InternalServerError), ("a", Code::Ok)] {
        let transaction_id = check.transaction_id.clone();
        let commit =
            v2::EndTransactionRequest { topic: named("T"), message_id: id.into(), transaction_id, resolution: 1 };
        assert_eq!(status(&other, "EndTransaction", &commit).await.code(), code);
    }
    assert_eq!(system(&receive_one(&client, &from("T")).await).message_type(), v2::MessageType::Transaction);
    broker.stop().await;
    assert_eq!(stream.read::<v2::TelemetryCommand>().await.map(drop).ok(), Some(()), "a stop breaks no stream");
}

/// The caller's rights are checked for the topic that it names.
#[tokio::test]
async fn a_transaction_is_ended_only_in_its_own_topic() {
    let (broker, client) = start(|_| {}).await;
    create_topic(&broker, "payments", "").await;
    let properties = proto::properties::build([("TRAN_MSG", "true"), ("PGROUP", "T"), ("UNIQ_KEY", "id")]);
    let header = crate::remoting::tests::send_header("payments", 0, &properties);
    let prepared = succeed(&broker, Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body("x")).await;
    let (_, position) = proto::message::parse_offset_message_id(&prepared.ext["msgId"]).unwrap();
    let transaction_id = format!("0 {position} false broker-a");
    let commit =
        v2::EndTransactionRequest { topic: named("T"), message_id: "id".into(), transaction_id, resolution: 1 };
    assert_eq!(status(&client, "EndTransaction", &commit).await.code(), Code::Forbidden);
    broker.stop().await;
}

#[tokio::test]
async fn a_repeated_send_is_stored_once() {
    let (broker, _) = start(|_| {}).await;
    let first = connect_as(&broker, "JAVA", "5.2.2").await;
    // An SDK chooses connection, queue and time anew for each attempt.
    let attempt = |body, number: i32| {
        message(body, |it| {
            it.message_id = "one-id".into();
            (it.queue_id, it.born_timestamp) = (number, Some(v2::Timestamp::from_ms(number.into())));
        })
    };
    let stored = send(&first, [attempt("paid", 1)]).await;
    let second = connect_as(&broker, "JAVA", "5.2.2").await;
    assert_eq!(send(&second, [attempt("paid", 2)]).await, stored);
    send(&second, [attempt("shipped", 3)]).await;
    let mut bodies = Vec::new();
    while !bodies.iter().any(|it| it == "shipped") {
        bodies.push(receive_one(&first, &from("T")).await.body);
    }
    bodies.extend(receive(&first, &briefly(from("T"), 300)).await.into_iter().map(|it| it.body));
    bodies.sort();
    assert_eq!(bodies, ["paid", "shipped"]);
    broker.stop().await;
}

#[tokio::test]
async fn a_bridge_may_copy_the_properties_of_a_received_message() {
    let (broker, client) = start(|_| {}).await;
    let copied = [("__CRC32#", "1"), ("TIMER_DELAY_SEC", "3600"), ("CLUSTER", "old"), ("tenant", "acme")];
    let user_properties = copied.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    send(&client, [v2::Message { user_properties, ..message("a", |_| {}) }]).await;
    assert_eq!(receive_one(&client, &from("T")).await.user_properties, [("tenant".into(), "acme".into())].into());
    broker.stop().await;
}

#[tokio::test]
async fn the_repeat_of_an_sdk_that_makes_new_ids_for_each_call_is_stored_once_without_a_setting() {
    let (broker, _) = start(|_| {}).await;
    let is_stored = async |client: &Client, id: &str| {
        let before = broker.broker().store.max_offset();
        send(client, [message(id, |_| {})]).await;
        broker.broker().store.max_offset() > before
    };
    for (language, is_proven) in [("JAVA", true), ("GO", true), ("PYTHON", false), ("CPP", false), ("PHP", false)] {
        let client = connect_as(&broker, language, "5.1.2").await;
        assert_eq!([is_stored(&client, language).await, is_stored(&client, language).await], [true, !is_proven]);
    }
    let other = connect_as(&broker, "JAVA", "5.2.2").await;
    assert!(is_stored(&other, "JAVA").await, "another producer has made the same id");
    broker.stop().await;
}

#[tokio::test]
async fn equal_messages_of_nodes_worker_threads_are_all_stored() {
    let (broker, _) = start(|_| {}).await;
    for (language, version, copies) in [("NODE_JS", "1.0.8", 2), ("JAVA", "5.2.2", 1)] {
        for _ in 0..2 {
            let worker = connect_as(&broker, language, version).await;
            send(&worker, [message(language, |_| {})]).await;
        }
        broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
        let found = broker.broker().queues.local_by_key("T", language, 8, usize::MAX, 0..=i64::MAX).unwrap();
        assert_eq!(found.messages.len(), copies, "{language}");
    }
    broker.stop().await;
}

#[tokio::test]
async fn a_message_group_is_refused_where_consumers_would_get_it_in_any_order() {
    let (broker, client) = start(|_| {}).await;
    let request = v2::SendMessageRequest { messages: vec![in_queue(0, "created")] };
    for attributes in ["", "+message.type=UNSPECIFIED"] {
        create_topic(&broker, "T", attributes).await;
        let refusal = status(&client, "SendMessage", &request).await;
        assert_eq!(refusal.code(), Code::MessagePropertyConflictWithType);
        assert!(refusal.message.contains("-t T -a +message.type=FIFO"), "{}", refusal.message);
    }
    create_topic(&broker, "T", "+message.type=FIFO").await;
    assert_eq!(status(&client, "SendMessage", &request).await, Status::ok());
    broker.stop().await;
}
