//! Routes, sends and transactions.

use super::*;
use proto::message::{Record, sys_flag};
use std::io::Read;

#[tokio::test]
async fn a_route_has_the_form_that_its_client_can_use() {
    let (broker, client) = start(|_| {}).await;
    let (host, port) = broker.address.rsplit_once(':').unwrap();
    let first = async |client: &Client, host: &str| {
        let addresses = vec![v2::Address { host: host.into(), port: port.parse().unwrap() }];
        let request =
            v2::QueryRouteRequest { topic: named("T"), endpoints: Some(v2::Endpoints { scheme: 3, addresses }) };
        let mut queues = client.unary::<v2::QueryRouteResponse>("QueryRoute", &request).await.unwrap().message_queues;
        assert_eq!((queues.len(), queues[0].accept_message_types.len()), (4, 6));
        let v2::Broker { name, endpoints, .. } = queues.remove(0).broker.unwrap();
        format!("{name} {}", endpoints.unwrap().addresses[0].host)
    };
    assert_eq!(first(&client, host).await, format!("broker-a {host}"));
    assert_eq!(first(&client, "balancer.example").await, "broker-a balancer.example");
    let mut client = connect(&broker, "of Node.js").await;
    client.headers.insert(proto::grpc::LANGUAGE, "HTTP".parse().unwrap());
    assert_eq!(first(&client, host).await, format!("broker-a@1 {host}"));
    broker.stop().await;
}

#[tokio::test]
async fn remoting_receives_a_batch_of_one_group_in_order_and_unpacked() {
    let (broker, client) = start(|_| {}).await;
    let group = (0..).map(|it| format!("order-{it}")).find(|it| proto::grpc::incoming::shard(it, 4) == 0).unwrap();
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
    succeed(&broker, Command::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(body)).await;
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

#[tokio::test]
async fn a_repeated_send_is_stored_once() {
    let (broker, first) = start(|it| it.deduplicate_sends = true).await;
    // An SDK chooses connection, queue and time anew for each attempt.
    let attempt = |body, number: i32| {
        message(body, |it| {
            it.message_id = "one-id".into();
            (it.queue_id, it.born_timestamp) = (number, Some(v2::Timestamp::from_ms(number.into())));
        })
    };
    let stored = send(&first, [attempt("paid", 1)]).await;
    let second = connect(&broker, "one").await;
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
