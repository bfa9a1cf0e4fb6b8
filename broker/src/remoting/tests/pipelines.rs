//! Sends that arrive in one read.

use super::*;
use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Every broker has this topic.
const TOPIC: &str = "BenchmarkTest";

/// Writes all requests at once. Returns their answers in the same order.
pub(super) async fn in_one_write(broker: &Fixture, requests: Vec<Frame>) -> Vec<Frame> {
    let count = requests.len();
    let mut bytes = BytesMut::new();
    for (request, opaque) in requests.into_iter().zip(0..) {
        Frame { opaque, ..request }.encode(&mut bytes);
    }
    let mut socket = TcpStream::connect(&broker.address).await.expect("connected");
    socket.write_all(&bytes.split()).await.expect("sent");
    let mut answers = Vec::new();
    while answers.len() < count {
        let read = tokio::time::timeout(DEADLINE, socket.read_buf(&mut bytes)).await.expect("an answer");
        assert_ne!(read.expect("an open connection"), 0);
        answers.extend(std::iter::from_fn(|| Frame::decode(&mut bytes).expect("a frame")));
    }
    answers.sort_by_key(|answer| answer.opaque);
    answers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_answer_names_the_place_of_its_own_message() {
    let broker = Fixture::start().await;
    let numbered = |number: i32| send(TOPIC, number % 3, &number.to_string(), &format!("UNIQ_KEY\u{1}k{number}\u{2}"));
    let answers = in_one_write(&broker, (0..90).map(numbered).collect()).await;
    broker.broker().replica.until_queues_are_complete().await;
    let (pulled, _) = broker.pull(TOPIC, 0, "*", Duration::ZERO).await;
    let of_first_queue: Vec<_> = records(&pulled.body).map(|record| record.expect("a whole record")).collect();
    assert_eq!(of_first_queue.len(), 30);
    for (number, answer) in answers.iter().enumerate() {
        let header: SendMessageResponse = answer.header().expect("a stored message");
        assert_eq!((header.queue_id, header.queue_offset), (number as i32 % 3, number as i64 / 3));
        assert_eq!(header.transaction_id, Some(format!("k{number}")));
        if header.queue_id == 0 {
            let record = &of_first_queue[number / 3];
            assert_eq!((record.offset_message_id(), record.body), (header.msg_id, number.to_string().as_bytes()));
        }
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_send_that_goes_alone_keeps_its_place_and_fails_no_other() {
    let broker = Fixture::start().await;
    let ordinary = |body| send(TOPIC, 0, body, "");
    let cases = [
        (send(TOPIC, 100_000, "no such queue", ""), response::INVALID_PARAMETER, vec![]),
        (send(TOPIC, 0, "the store refuses it", "a\u{1}\0\u{2}"), response::MESSAGE_ILLEGAL, vec![]),
        (send(TOPIC, 0, "delayed", "DELAY\u{1}18\u{2}"), response::SUCCESS, vec![]),
        (send("New", 0, "creates its topic", ""), response::SUCCESS, vec![]),
        (send(TOPIC, 0, "would not wait", "WAIT\u{1}false\u{2}"), response::SUCCESS, vec!["would not wait"]),
    ];
    let mut offset = 0;
    for (unusual, code, between) in cases {
        let requests = vec![ordinary("1"), ordinary("2"), unusual, ordinary("3"), ordinary("4")];
        let codes: Vec<_> = in_one_write(&broker, requests).await.iter().map(|answer| answer.code).collect();
        assert_eq!(codes, [response::SUCCESS, response::SUCCESS, code, response::SUCCESS, response::SUCCESS]);
        broker.until(|status| status.contains("\"dispatchBehind\":0")).await;
        let (pulled, header) = broker.pull(TOPIC, offset, "*", Duration::ZERO).await;
        assert_eq!(bodies(&pulled), [vec!["1", "2"], between, vec!["3", "4"]].concat());
        offset = header.next_begin_offset;
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_right_of_one_send_lets_no_other_in() {
    let broker = Fixture::start_with(access_control::with_users).await;
    assert_eq!(broker.send("Forbidden", 0, "by the inner user").await.code, response::SUCCESS);
    let user = access_control::user(request::AUTH_CREATE_USER, "u", r#"{"password":"pw"}"#);
    for request in [user, access_control::policies("User:u", &format!("Topic:{TOPIC}"))] {
        assert_eq!(broker.call(request).await.code, response::SUCCESS);
    }
    let signed = |topic| {
        let mut request = send(topic, 0, "by u", "");
        proto::acl::sign(&mut request, "u", "pw");
        request
    };
    let answers = in_one_write(&broker, [TOPIC, TOPIC, "Forbidden", TOPIC].map(signed).into()).await;
    let codes: Vec<_> = answers.iter().map(|answer| answer.code).collect();
    assert_eq!(codes, [response::SUCCESS, response::SUCCESS, response::NO_PERMISSION, response::SUCCESS]);
    broker.until(|status| status.contains("\"dispatchBehind\":0")).await;
    assert_eq!(bodies(&broker.pull("Forbidden", 0, "*", Duration::ZERO).await.0), ["by the inner user"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copy_of_the_first_message_acknowledges_no_later_one() {
    let broker = Fixture::start_with(|config| {
        config.broker_role = config::BrokerRole::SyncMaster;
        config.in_sync_replicas = Some(2);
        config.ha_trusted_addresses = "127.0.0.1".to_owned();
    })
    .await;
    let asked = broker.call(Frame::request(request::EXCHANGE_BROKER_HA_INFO)).await;
    let info: ExchangeHaInfo = asked.header().expect("the master's addresses");
    let mut slave = TcpStream::connect(info.master_ha_address.expect("one for slaves")).await.expect("connected");
    slave.write_i64(0).await.expect("its log's end");
    broker.until(|status| !status.contains("\"slaves\":[]")).await;
    let copy_first = async {
        // A packet has an offset and a size, which is 0 in a heartbeat. A record begins with its own size.
        while slave.read_i64().await.and(slave.read_i32().await).expect("a packet") == 0 {}
        let end_of_first = slave.read_i32().await.expect("a record");
        slave.write_i64(end_of_first.into()).await.expect("acknowledged");
    };
    let (answers, ()) = tokio::join!(in_one_write(&broker, vec![send(TOPIC, 0, "body", ""); 3]), copy_first);
    assert_eq!([answers[1].code, answers[2].code], [response::FLUSH_SLAVE_TIMEOUT; 2]);
    broker.stop().await;
}
