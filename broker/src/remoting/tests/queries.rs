//! Looking for one message: by its keys, and by its id.

use super::settings::heartbeat;
use super::*;
use std::sync::Arc;

fn query(key: &str, unique: bool) -> QueryMessageRequest {
    QueryMessageRequest {
        topic: "T".into(),
        key: key.into(),
        max_num: 2,
        begin_timestamp: 0,
        end_timestamp: i64::MAX,
        unique_key_query: unique.then_some(true),
    }
}

impl Fixture {
    async fn find(&self, request: &QueryMessageRequest) -> Frame {
        self.succeed(Frame::request(request::QUERY_MESSAGE).with_header(request)).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_are_found_by_their_keys() {
    let broker = Fixture::start().await;
    for i in 0..3 {
        let properties = format!("KEYS\u{1}order-{i} all\u{2}UNIQ_KEY\u{1}id-{i}\u{2}");
        assert_eq!(broker.call(send("T", 0, &format!("m{i}"), &properties)).await.code, response::SUCCESS);
    }
    let last = broker.find(&query("id-2", true)).await;
    assert_eq!(bodies(&last), ["m2"]);
    last.header::<QueryMessageResponse>().expect("both fields, without which Java's client fails");
    assert_eq!(bodies(&broker.find(&query("order-0", false)).await), ["m0"]);
    assert_eq!(bodies(&broker.find(&query("all", false)).await), ["m1", "m2"], "the newest, in their order");
    assert_eq!(bodies(&broker.find(&query("all", true)).await).len(), 3, "maxNum does not count");

    for request in [
        query("order", false),
        QueryMessageRequest { topic: "U".into(), ..query("all", false) },
        QueryMessageRequest { end_timestamp: 1, ..query("all", false) },
        QueryMessageRequest { begin_timestamp: 2, end_timestamp: 1, ..query("all", false) },
        QueryMessageRequest { max_num: -1, ..query("all", false) },
    ] {
        let answer = broker.ask(request::QUERY_MESSAGE, &request).await;
        assert_eq!(answer.code, response::QUERY_NOT_FOUND, "{request:?}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_without_an_index_says_so() {
    let broker = Fixture::start_with(|it| it.message_index_enable = false).await;
    let answer = broker.ask(request::QUERY_MESSAGE, &query("k", false)).await;
    assert_eq!(answer.code, response::SYSTEM_ERROR, "a message with this key may be here");
    assert!(answer.remark.is_some_and(|it| it.contains("messageIndexEnable=false")));
    let root = broker.stop().await;
    assert!(!root.path().join("index").exists());
}

/// The Dashboard asks the store host to have a message consumed again. After a failover that host may be gone.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_names_the_replica_that_has_found_it() {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("T", 0, "m").await.code, response::SUCCESS);
    // It has another port from now on.
    let broker = Fixture::start_on(broker.stop().await, |_| {}).await;
    let found = broker.find(&query("k", true)).await;
    let record = Record::decode(&found.body).expect("a record");
    assert_eq!(record.store_host.to_string(), broker.address);
    let by_id = ViewMessageRequest { topic: None, offset: record.physical_offset };
    assert_eq!(broker.ask(request::VIEW_MESSAGE_BY_ID, &by_id).await.body, found.body);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_has_a_consumer_consume_one_message() {
    let broker = Fixture::start().await;
    let sent: SendMessageResponse = broker.send("T", 0, "again").await.header().expect("a send answer");
    let consumer = Client::new(ClientOptions::default()).with_handler(Arc::new(|_, asked: Frame| {
        let fields = ["brokerName", "topicSysFlag", "groupSysFlag"].map(|it| asked.ext.get(it).map(str::to_owned));
        let is_it = asked.code == request::CONSUME_MESSAGE_DIRECTLY
            && bodies(&asked) == ["again"]
            && fields == [Some("broker-a".into()), Some("0".into()), Some("0".into())];
        is_it.then(|| Frame::response(response::SUCCESS).with_body(r#"{"consumeResult":"CR_SUCCESS"}"#))
    }));
    consumer.call(&broker.address, heartbeat("c1", &["T"]), DEADLINE).await.expect("an answer");
    let ask = |client: &str, id: &str| ConsumeMessageDirectlyRequest {
        consumer_group: "CG".into(),
        client_id: Some(client.into()),
        msg_id: Some(id.into()),
        topic: Some("T".into()),
        ..Default::default()
    };
    let answer = broker.ask(request::CONSUME_MESSAGE_DIRECTLY, &ask("c1", &sent.msg_id)).await;
    assert_eq!((answer.code, &answer.body[..]), (response::SUCCESS, &br#"{"consumeResult":"CR_SUCCESS"}"#[..]));
    for (client, id, why) in [
        ("c2", sent.msg_id.as_str(), "not online"),
        ("c1", "no id", "names no place"),
        ("c1", "0A00000100002A9F0000000000FFFFFF", "can not find message by offset: 16777215"),
    ] {
        let refused = broker.ask(request::CONSUME_MESSAGE_DIRECTLY, &ask(client, id)).await;
        assert_eq!(refused.code, response::SYSTEM_ERROR);
        assert!(refused.remark.as_deref().is_some_and(|it| it.contains(why)), "{:?}", refused.remark);
    }
    broker.stop().await;
}

/// Such a record could have the sender's own topic, and cover the messages of others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_looks_like_a_record_inside_a_body_is_no_message() {
    let broker = Fixture::start().await;
    broker.call(send("T", 0, "m", "UNIQ_KEY\u{1}k\u{2}")).await;
    let mut inner = broker.find(&query("k", true)).await.body.to_vec();
    let first = Record::decode(&inner).expect("a record");
    let outer = first.physical_offset + first.size as i64;
    // The body begins 88 bytes into its record.
    proto::message::patch(&mut inner, 0, outer + 88, 0);
    assert_eq!(broker.call(send("T", 0, "", "").with_body(inner)).await.code, response::SUCCESS);
    for (offset, code) in [(outer, response::SUCCESS), (outer + 88, response::SYSTEM_ERROR)] {
        let view = ViewMessageRequest { topic: None, offset };
        assert_eq!(broker.ask(request::VIEW_MESSAGE_BY_ID, &view).await.code, code, "at {offset}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn peers_that_read_no_answers_keep_no_query_of_others_waiting() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let broker = Fixture::start().await;
    broker.call(send("T", 0, &"x".repeat(900_000), "UNIQ_KEY\u{1}k\u{2}")).await;
    broker.find(&query("k", true)).await;
    let ask = Frame::request(request::QUERY_MESSAGE).with_header(&query("k", true));
    let (mut requests, mut peers) = (bytes::BytesMut::new(), Vec::new());
    (0..20).for_each(|_| ask.encode(&mut requests));
    for _ in 0..4 {
        let mut peer = tokio::net::TcpStream::connect(&broker.address).await.expect("connects");
        peer.write_all(&requests).await.expect("writes");
        peer.read_u8().await.expect("the first answer begins");
        peers.push(peer);
    }
    // The permits are given in order, so this one comes after all those above.
    assert_eq!(broker.call(ask).await.code, response::SUCCESS);
    broker.stop().await;
}
