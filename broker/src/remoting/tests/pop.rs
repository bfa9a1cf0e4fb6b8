//! Pop consumption: what a consumer gets, acknowledges, and gets again.

use super::*;
use crate::tests::message;
use node::clock::wall_ms;
use proto::message::Message;
use proto::pop::{INIT_MODE_MAX, ORDER_REVIVE_QUEUE};
use proto::properties;

/// Messages come again after this time, if the test does not say otherwise: never.
const LONG: i64 = 600_000;

pub(super) fn request(invisible_time: i64, poll: Duration) -> PopMessageRequest {
    PopMessageRequest {
        consumer_group: "CG".into(),
        topic: "T".into(),
        queue_id: -1,
        max_msg_nums: 32,
        invisible_time,
        poll_time: poll.as_millis() as i64,
        born_time: Some(wall_ms()),
        ..Default::default()
    }
}

/// A popped message with what its consumer needs to acknowledge it.
#[derive(Debug)]
pub(super) struct PoppedMessage {
    body: String,
    attempts: i32,
    topic: String,
    queue_id: i32,
    offset: i64,
    handle: String,
}

/// Reads an answer as RocketMQ's client does.
fn messages(answer: &Frame) -> Vec<PoppedMessage> {
    let header: PopMessageResponse = answer.header().expect("a pop answer has all its fields");
    let starts: BTreeMap<String, String> = entries(header.start_offset_info.as_deref());
    let of = |record: Record<'_>| {
        let own = properties::get(record.properties, properties::POP_CK).map(str::to_owned);
        let handle = own.unwrap_or_else(|| {
            let start = &starts[&format!("0 {}", record.queue_id)];
            let PopMessageResponse { pop_time, invisible_time, revive_queue_id, .. } = &header;
            let (queue_id, offset) = (record.queue_id, record.queue_offset);
            format!("{start} {pop_time} {invisible_time} {revive_queue_id} 0 broker-a {queue_id} {offset}")
        });
        let mark = handle.split(' ').nth(4).expect("a mark").to_owned();
        PoppedMessage {
            body: String::from_utf8_lossy(record.body).into_owned(),
            attempts: record.reconsume_times,
            topic: proto::pop::marked_topic("CG", record.topic, &mark).expect("a known mark"),
            queue_id: record.queue_id,
            offset: record.queue_offset,
            handle,
        }
    };
    records(&answer.body).map(|it| of(it.expect("a whole record"))).collect()
}

/// `mark queue value` entries of an info text: from the first two parts to the last.
fn entries(info: Option<&str>) -> BTreeMap<String, String> {
    let entries = info.unwrap_or_default().split(';').filter(|it| !it.is_empty());
    entries.filter_map(|it| it.rsplit_once(' ')).map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

pub(super) async fn pop(broker: &Fixture, request: &PopMessageRequest) -> Vec<PoppedMessage> {
    let answer = broker.ask(request::POP_MESSAGE, request).await;
    match answer.code {
        response::SUCCESS => messages(&answer),
        response::POLLING_TIMEOUT => {
            let _all_there: PopMessageResponse = answer.header().expect("clients read the header of this answer, too");
            Vec::new()
        }
        code => panic!("{code}: {:?}", answer.remark),
    }
}

fn bodies_of(popped: &[PoppedMessage]) -> Vec<&str> {
    let mut bodies: Vec<_> = popped.iter().map(|it| it.body.as_str()).collect();
    bodies.sort_unstable();
    bodies
}

pub(super) async fn ack(broker: &Fixture, message: &PoppedMessage) -> i32 {
    let request = AckMessageRequest {
        consumer_group: "CG".into(),
        topic: message.topic.clone(),
        queue_id: message.queue_id,
        extra_info: message.handle.clone(),
        offset: message.offset,
    };
    broker.ask(request::ACK_MESSAGE, &request).await.code
}

fn change_request(message: &PoppedMessage, invisible_time: i64) -> ChangeInvisibleTimeRequest {
    ChangeInvisibleTimeRequest {
        consumer_group: "CG".into(),
        topic: message.topic.clone(),
        queue_id: message.queue_id,
        extra_info: message.handle.clone(),
        offset: message.offset,
        invisible_time,
        ..Default::default()
    }
}

async fn change(broker: &Fixture, message: &PoppedMessage, invisible_time: i64) -> ChangeInvisibleTimeResponse {
    let answer = broker.ask(request::CHANGE_MESSAGE_INVISIBLETIME, &change_request(message, invisible_time)).await;
    assert_eq!(answer.code, response::SUCCESS, "{:?}", answer.remark);
    answer.header().expect("all fields")
}

/// Waits until the group's committed offset of a queue is `offset`.
async fn wait_committed(broker: &Fixture, topic: &str, queue_id: i32, offset: i64) {
    let request = QueryConsumerOffsetRequest {
        consumer_group: "CG".into(),
        topic: topic.into(),
        queue_id,
        set_zero_if_not_found: Some(false),
    };
    let committed = async {
        loop {
            let answer = broker.ask(request::QUERY_CONSUMER_OFFSET, &request).await;
            if answer.header::<OffsetResponse>().is_ok_and(|it| it.offset == offset) {
                return;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(DEADLINE, committed).await.expect("the offset is committed");
}

async fn send_all(broker: &Fixture, bodies: &[&str]) {
    for (at, body) in bodies.iter().enumerate() {
        assert_eq!(broker.send("T", at as i32 % 2, body).await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
}

/// Behind a load balancer the consumer's change may pass another replica than the one that renews.
#[tokio::test]
async fn no_renewal_replaces_the_time_that_a_consumer_has_chosen() {
    let broker = Fixture::start().await;
    send_all(&broker, &["a"]).await;
    let popped = pop(&broker, &request(LONG, Duration::ZERO)).await;
    let renewal = change_request(&popped[0], LONG);
    assert_eq!(broker.ask(request::BATON_RENEW_MESSAGE, &renewal).await.code, response::SUCCESS);
    change(&broker, &popped[0], LONG).await;
    assert_eq!(broker.ask(request::BATON_RENEW_MESSAGE, &renewal).await.code, response::NO_MESSAGE);
    let broker = Fixture::start_on(broker.stop().await, |_| {}).await;
    assert_eq!(broker.ask(request::BATON_RENEW_MESSAGE, &renewal).await.code, response::NO_MESSAGE);
    broker.stop().await;
}

#[tokio::test]
async fn a_successor_does_not_renew_what_may_have_been_acknowledged_at_the_old_master() {
    let broker = Fixture::start().await;
    send_all(&broker, &["a"]).await;
    let popped = pop(&broker, &request(LONG, Duration::ZERO)).await;
    let plain = change_request(&popped[0], LONG);
    let by_issuer = ChangeInvisibleTimeRequest { needs_issuer: Some(true), ..plain.clone() };
    assert_eq!(broker.ask(request::BATON_RENEW_MESSAGE, &by_issuer).await.code, response::SUCCESS);
    let broker = Fixture::start_on(broker.stop().await, |_| {}).await;
    assert_eq!(broker.ask(request::BATON_RENEW_MESSAGE, &by_issuer).await.code, response::NO_MESSAGE);
    assert_eq!(broker.ask(request::BATON_RENEW_MESSAGE, &plain).await.code, response::SUCCESS);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_message_goes_to_one_consumer_and_is_done_when_it_is_acknowledged() {
    let broker = Fixture::start().await;
    send_all(&broker, &["a", "b", "c", "d"]).await;
    let first = pop(&broker, &PopMessageRequest { max_msg_nums: 3, ..request(LONG, Duration::ZERO) }).await;
    let second = pop(&broker, &request(LONG, Duration::ZERO)).await;
    assert_eq!((first.len(), second.len()), (3, 1), "{first:?}, {second:?}");
    let all: Vec<_> = first.into_iter().chain(second).collect();
    assert_eq!(bodies_of(&all), ["a", "b", "c", "d"]);
    assert_eq!(pop(&broker, &request(LONG, Duration::ZERO)).await.len(), 0);

    // The lowest message of queue 0 is still open, so the group's offset stays there.
    let (open, done): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| it.body == "a");
    for message in &done {
        assert_eq!(ack(&broker, message).await, response::SUCCESS);
    }
    wait_committed(&broker, "T", 1, 2).await;
    wait_committed(&broker, "T", 0, 0).await;
    // The next process knows the same.
    let broker = Fixture::start_on(broker.stop().await, |_| {}).await;
    assert_eq!(pop(&broker, &request(LONG, Duration::ZERO)).await.len(), 0);
    assert_eq!(ack(&broker, &open[0]).await, response::SUCCESS, "the handle is valid there, too");
    wait_committed(&broker, "T", 0, 2).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_is_not_acknowledged_comes_again_in_time() {
    let broker = Fixture::start().await;
    send_all(&broker, &["a", "b"]).await;
    let began = wall_ms();
    let first = pop(&broker, &request(300, Duration::ZERO)).await;
    let (failed, good): (Vec<_>, Vec<_>) = first.into_iter().partition(|it| it.body == "a");
    assert_eq!(ack(&broker, &good[0]).await, response::SUCCESS);
    // A waiting pop gets it as soon as it is there.
    let again = pop(&broker, &request(300, DEADLINE)).await;
    let took = wall_ms() - began;
    assert!(took >= 300, "after {took} ms");
    let [again] = &again[..] else { panic!("{again:?}") };
    assert_eq!((again.body.as_str(), again.attempts, again.topic.as_str()), ("a", 1, "%RETRY%CG_T"));
    wait_committed(&broker, "T", 0, 1).await;
    assert_eq!(ack(&broker, &failed[0]).await, response::SUCCESS, "too late, and no error");

    // The consumer wants it sooner.
    let changed = change(&broker, again, 0).await;
    assert!((began..=wall_ms()).contains(&(changed.pop_time + changed.invisible_time)), "{changed:?}");
    assert_eq!(changed.revive_queue_id, 0);
    let third = pop(&broker, &request(LONG, DEADLINE)).await;
    assert_eq!((third.len(), third[0].attempts), (1, 2));
    assert_eq!(ack(&broker, &third[0]).await, response::SUCCESS);
    wait_committed(&broker, "%RETRY%CG_T", 0, 2).await;
    broker.stop().await;
}

/// A proxy or a slave repeats a change whose answer was lost, and a consumer whose change fails gets no handle.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_is_acknowledged_with_any_handle_that_it_has_had_since_its_pop() {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("T", 0, "repeated").await.code, response::SUCCESS);
    assert_eq!(broker.send("T", 0, "failed").await.code, response::SUCCESS);
    let mut popped = Vec::new();
    while popped.len() < 2 {
        popped.extend(pop(&broker, &request(LONG, DEADLINE)).await);
    }
    let popped_by = wall_ms();
    while wall_ms() == popped_by {
        tokio::task::yield_now().await;
    }
    change(&broker, &popped[0], LONG).await;
    let ChangeInvisibleTimeResponse { pop_time, invisible_time, .. } = change(&broker, &popped[0], LONG).await;
    popped[0].handle = format!("0 {pop_time} {invisible_time} 0 0 broker-a 0 0");
    change(&broker, &popped[1], LONG).await;
    for message in &popped {
        assert_eq!(ack(&broker, message).await, response::SUCCESS);
    }
    wait_committed(&broker, "T", 0, 2).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_pop_gets_a_message_at_once_and_others_wait_on() {
    let broker = Fixture::start_with(|it| it.pop_polling_size = 2).await;
    send_all(&broker, &["old", "older"]).await;
    assert_eq!(pop(&broker, &request(LONG, Duration::ZERO)).await.len(), 2);
    let info = PollingInfoRequest { consumer_group: "CG".into(), topic: "T".into(), queue_id: -1 };
    let waiting = async |count| {
        while broker.ask(request::POLLING_INFO, &info).await.header::<PollingInfoResponse>()
            != Ok(PollingInfoResponse { polling_num: count })
        {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    let long = request(LONG, Duration::from_secs(30));
    let feed = async {
        waiting(2).await;
        assert_eq!(broker.ask(request::POP_MESSAGE, &long).await.code, response::POLLING_FULL);
        broker.send("T", 1, "x").await;
        waiting(1).await;
        broker.send("T", 0, "y").await;
    };
    let (one, other, ()) = tokio::join!(pop(&broker, &long), pop(&broker, &long), feed);
    let both: Vec<_> = one.into_iter().chain(other).collect();
    assert_eq!(bodies_of(&both), ["x", "y"]);
    let short = pop(&broker, &request(LONG, Duration::from_millis(100))).await;
    assert_eq!(short.len(), 0, "the time is up");
    let late = PopMessageRequest { born_time: Some(wall_ms() - 20_000), ..request(LONG, Duration::from_secs(15)) };
    assert_eq!(broker.ask(request::POP_MESSAGE, &late).await.code, response::POLLING_TIMEOUT);
    broker.send("T", 0, "z").await;
    assert_eq!(bodies_of(&pop(&broker, &late).await), ["z"], "the clock of its client is slow");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_group_gets_all_that_follows_its_first_pop_also_in_queues_that_it_had_no_room_for() {
    let broker = Fixture::start_with(|it| it.init_pop_offset_by_check_msg_in_mem = false).await;
    broker.create_group(&request(LONG, Duration::ZERO).consumer_group, 16).await;
    send_all(&broker, &["old", "old"]).await;
    let newest = PopMessageRequest { init_mode: INIT_MODE_MAX, ..request(LONG, Duration::ZERO) };
    assert_eq!(bodies_of(&pop(&broker, &PopMessageRequest { max_msg_nums: 1, ..newest.clone() }).await), ["old"]);
    send_all(&broker, &["1", "2", "3", "4"]).await;
    assert_eq!(bodies_of(&pop(&broker, &newest).await), ["1", "2", "3", "4", "old"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_gets_all_of_a_queue_that_was_added_while_it_was_away() {
    let broker = Fixture::start_with(|it| it.init_pop_offset_by_check_msg_in_mem = false).await;
    broker.create_group(&request(LONG, Duration::ZERO).consumer_group, 16).await;
    send_all(&broker, &["old"]).await;
    let newest = PopMessageRequest { init_mode: INIT_MODE_MAX, ..request(LONG, Duration::ZERO) };
    assert_eq!(bodies_of(&pop(&broker, &newest).await), ["old"]);
    let topic = super::settings::topic("T", 20, "");
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &topic).await.code, response::SUCCESS);
    for body in ["1", "2", "3"] {
        assert_eq!(broker.send("T", 19, body).await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    assert_eq!(bodies_of(&pop(&broker, &newest).await), ["1", "2", "3"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_queue_does_not_keep_the_others_from_being_popped() {
    let broker = Fixture::start().await;
    let topic = super::settings::topic("T", 150, "");
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &topic).await.code, response::SUCCESS);
    for queue_id in 0..100 {
        for body in ["1", "2", "3"] {
            assert_eq!(broker.send("T", queue_id, body).await.code, response::SUCCESS);
        }
    }
    assert_eq!(broker.send("T", 149, "behind").await.code, response::SUCCESS);
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let mut popped = 0;
    while pop(&broker, &PopMessageRequest { max_msg_nums: 1, ..request(LONG, Duration::ZERO) }).await[0].body
        != "behind"
    {
        popped += 1;
    }
    // A third of all pops begins behind the hundred queues that have more.
    assert!(popped < 100, "after {popped}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_that_are_popped_in_order_come_again_in_order() {
    let broker = Fixture::start().await;
    for body in ["a", "b", "c"] {
        assert_eq!(broker.send("T", 0, body).await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let ordered =
        |invisible, poll| PopMessageRequest { order: Some(true), max_msg_nums: 2, ..request(invisible, poll) };
    let answer = broker.ask(request::POP_MESSAGE, &ordered(300, Duration::ZERO)).await;
    let header: PopMessageResponse = answer.header().expect("all fields");
    assert_eq!((header.revive_queue_id, header.order_count_info.as_deref()), (ORDER_REVIVE_QUEUE, Some("0 0 0")));
    let first = messages(&answer);
    assert_eq!(bodies_of(&first), ["a", "b"]);
    assert_eq!(pop(&broker, &ordered(LONG, Duration::ZERO)).await.len(), 0, "c has to wait");
    assert_eq!(ack(&broker, &first[0]).await, response::SUCCESS);
    let answer = broker.ask(request::POP_MESSAGE, &ordered(LONG, DEADLINE)).await;
    let header: PopMessageResponse = answer.header().expect("all fields");
    assert_eq!(header.order_count_info.as_deref(), Some("0 qo0%1 1;0 0 0"));
    let second = messages(&answer);
    assert_eq!(bodies_of(&second), ["b", "c"]);
    let changed = change(&broker, &second[0], LONG).await;
    assert!(second[0].handle.contains(&changed.pop_time.to_string()), "its handle stays valid");
    for message in second.iter().rev() {
        assert_eq!(ack(&broker, message).await, response::SUCCESS);
    }
    wait_committed(&broker, "T", 0, 3).await;
    let beyond = PoppedMessage { offset: 3, ..messages(&answer).remove(0) };
    assert_eq!(ack(&broker, &beyond).await, response::MESSAGE_ILLEGAL);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pop_gets_only_what_its_expression_wants() {
    let broker = Fixture::start().await;
    for (size, tag) in [(1, "TagA"), (2, "TagB"), (3, "TagA")] {
        let properties = format!("size\u{1}{size}\u{2}TAGS\u{1}{tag}\u{2}");
        assert_eq!(broker.call(send("T", 0, &size.to_string(), &properties)).await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let with = |group: &str, kind: &str, expression: &str| PopMessageRequest {
        consumer_group: group.into(),
        expression_type: Some(kind.into()),
        expression: Some(expression.into()),
        ..request(LONG, Duration::ZERO)
    };
    let answer = broker.ask(request::POP_MESSAGE, &with("G1", "TAG", "TagA")).await;
    assert_eq!(bodies(&answer), ["1", "3"]);
    let answer = broker.ask(request::POP_MESSAGE, &with("G2", "SQL92", "size > 1 AND TAGS = 'TagB'")).await;
    assert_eq!(bodies(&answer), ["2"], "{:?}", answer.remark);
    let answer = broker.ask(request::POP_MESSAGE, &with("G3", "SQL92", "size >")).await;
    assert_eq!(answer.code, response::SUBSCRIPTION_PARSE_FAILED);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_of_acknowledgements_and_wrong_requests_get_rocketmqs_codes() {
    let broker = Fixture::start().await;
    send_all(&broker, &["a", "b", "c", "d"]).await;
    let peek =
        PeekMessageRequest { consumer_group: "TOOLS_CONSUMER".into(), topic: "T".into(), queue_id: 0, max_msg_nums: 9 };
    assert_eq!(bodies(&broker.ask(request::PEEK_MESSAGE, &peek).await), ["a", "c"]);
    let popped = pop(&broker, &PopMessageRequest { queue_id: 0, ..request(LONG, Duration::ZERO) }).await;
    assert_eq!(bodies_of(&popped), ["a", "c"]);
    let others = pop(&broker, &PopMessageRequest { queue_id: 1, ..request(LONG, Duration::ZERO) }).await;
    assert_eq!(bodies_of(&others), ["b", "d"]);
    let batch = |body: String| Frame::request(request::BATCH_ACK_MESSAGE).with_body(body);
    // An entry that nobody can read is skipped. It has no time, so it may be one of an earlier master.
    for (queue_id, popped, more) in [(0, &popped, ""), (1, &others, r#",{"r":"x"}"#)] {
        let pop_time: i64 = popped[0].handle.split(' ').nth(1).and_then(|it| it.parse().ok()).expect("a time");
        let bits = "Aw=="; // bits 0 and 1
        let body = format!(
            r#"{{"brokerName":"broker-a","acks":[{{"c":"CG","t":"T","r":"0","so":0,"q":{queue_id},"rq":0,"pt":{pop_time},"b":"{bits}"}}{more}]}}"#
        );
        assert_eq!(broker.call(batch(body)).await.code, response::SUCCESS);
        wait_committed(&broker, "T", queue_id, 2).await;
    }
    assert_eq!(broker.call(batch(r#"{"acks":[]}"#.into())).await.code, response::NO_MESSAGE);
    let too_many = format!(r#"{{"acks":[{{"c":"CG","t":"T","r":"0","b":"{}"}}]}}"#, "/".repeat(20_000));
    assert_eq!(broker.call(batch(too_many)).await.code, response::INVALID_PARAMETER);

    let wrong = |change: fn(&mut AckMessageRequest)| {
        let mut request = AckMessageRequest {
            consumer_group: "CG".into(),
            topic: "T".into(),
            queue_id: 0,
            extra_info: popped[0].handle.clone(),
            offset: 0,
        };
        change(&mut request);
        request
    };
    for (code, request) in [
        (response::TOPIC_NOT_EXIST, wrong(|it| it.topic = "none".into())),
        (response::MESSAGE_ILLEGAL, wrong(|it| it.queue_id = 99)),
        (response::NO_MESSAGE, wrong(|it| it.offset = 99)),
        (response::NO_PERMISSION, wrong(|it| it.consumer_group = proto::topic::TRANSACTION_GROUP.into())),
        (response::SYSTEM_ERROR, wrong(|it| it.extra_info = "x".into())),
        (response::MESSAGE_ILLEGAL, wrong(|it| it.extra_info = it.extra_info.replace("broker-a", "broker-b"))),
    ] {
        assert_eq!(broker.ask(request::ACK_MESSAGE, &request).await.code, code, "{request:?}");
    }
    let many = PopMessageRequest { max_msg_nums: 33, ..request(LONG, Duration::ZERO) };
    assert_eq!(broker.ask(request::POP_MESSAGE, &many).await.code, response::INVALID_PARAMETER);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_progress_of_a_connected_group_shows_what_it_has_not_acknowledged() {
    let broker = Fixture::start().await;
    send_all(&broker, &["a"]).await;
    assert_eq!(broker.call(super::settings::heartbeat("c1", &["T"])).await.code, response::SUCCESS);
    assert_eq!(pop(&broker, &request(1, Duration::ZERO)).await.len(), 1);
    assert_eq!(pop(&broker, &request(LONG, DEADLINE)).await[0].attempts, 1);
    let stats = broker.call(Frame::request(request::GET_CONSUME_STATS).with_ext("consumerGroup", "CG")).await;
    assert!(String::from_utf8_lossy(&stats.body).contains("%RETRY%CG_T"), "{stats:?}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_receipt_of_another_broker_set_is_named_so_whatever_its_topic_and_offset() {
    let broker = Fixture::start().await;
    send_all(&broker, &["a"]).await;
    for (code, topic) in
        [request::ACK_MESSAGE, request::CHANGE_MESSAGE_INVISIBLETIME].map(|it| [(it, "T"), (it, "none")]).concat()
    {
        let receipt = Frame::request(code).with_ext("consumerGroup", "CG").with_ext("topic", topic);
        let receipt = receipt.with_ext("queueId", 0).with_ext("offset", 99).with_ext("invisibleTime", 1);
        let remark = broker.call(receipt.with_ext("extraInfo", "99 1 1 0 0 broker-b 0 99")).await.remark;
        assert!(remark.as_ref().is_some_and(|it| it.contains("is for broker-b")), "{code} {topic}: {remark:?}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_that_is_sent_again_goes_where_its_group_pops() {
    for order in [Some(false), Some(true)] {
        let broker = Fixture::start().await;
        let request = PopMessageRequest { order, ..request(LONG, DEADLINE) };
        send_all(&broker, &["a"]).await;
        let answer = broker.ask(request::POP_MESSAGE, &request).await;
        let progress = Frame::request(request::GET_CONSUME_STATS).with_ext("consumerGroup", "CG");
        let stats: ConsumeStats = super::settings::parsed(&broker.call(progress.with_ext("topic", "T")).await);
        assert_eq!(stats.offset_table.iter().map(|it| it.1.in_flight()).sum::<i64>(), 1, "as the metric counts it");
        let offset = records(&answer.body).next().expect("a message").expect("a whole record").physical_offset;
        let back = ConsumerSendMsgBackRequest { offset, group: "CG".into(), delay_level: -1, ..Default::default() };
        assert_eq!(broker.ask(request::CONSUMER_SEND_MSG_BACK, &back).await.code, response::SUCCESS);
        assert_eq!(ack(&broker, &messages(&answer)[0]).await, response::SUCCESS);

        let (dead, _) = broker.pull("%DLQ%CG", 0, "*", DEADLINE).await;
        let dead = records(&dead.body).next().expect("a message").expect("a whole record").properties;
        let own = properties::retain(dead, |name| !properties::OF_DELIVERY.contains(&name));
        assert_eq!(broker.call(send("%RETRY%CG", 0, "again", &own)).await.code, response::SUCCESS);
        let again = pop(&broker, &request).await;
        assert_eq!(bodies_of(&again), ["again"]);
        assert_eq!(ack(&broker, &again[0]).await, response::SUCCESS);
        wait_committed(&broker, "%RETRY%CG_T", 0, 1).await;
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_may_name_a_group_before_its_first_consumer() {
    for (auto_create, code) in [(true, response::SUCCESS), (false, response::SUBSCRIPTION_GROUP_NOT_EXIST)] {
        let broker = Fixture::start_with(|it| it.auto_create_subscription_group = auto_create).await;
        send_all(&broker, &["a"]).await;
        let mode = r#"{"consumerGroup":"new","mode":"POP","topic":"T"}"#;
        assert_eq!(broker.call(Frame::request(request::SET_MESSAGE_REQUEST_MODE).with_body(mode)).await.code, code);
        let clone = Frame::request(request::CLONE_GROUP_OFFSET).with_ext("srcGroup", "new");
        assert_eq!(broker.call(clone.with_ext("destGroup", "newer")).await.code, code);
        broker.stop().await;
    }
}

/// RocketMQ's proxy sends the message back after the last attempt. The broker itself sets no limit.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_popped_message_is_a_dead_letter_only_when_it_is_sent_back() {
    let broker = Fixture::start().await;
    let group = Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP);
    assert_eq!(broker.call(group.with_body(r#"{"groupName":"CG","retryMaxTimes":1}"#)).await.code, response::SUCCESS);
    send_all(&broker, &["a"]).await;
    for attempts in 0..3 {
        assert_eq!(pop(&broker, &request(1, DEADLINE)).await[0].attempts, attempts);
    }
    let answer = broker.ask(request::POP_MESSAGE, &request(LONG, DEADLINE)).await;
    let offset = records(&answer.body).next().expect("a message").expect("a whole record").physical_offset;
    let back = ConsumerSendMsgBackRequest { offset, group: "CG".into(), delay_level: -1, ..Default::default() };
    assert_eq!(broker.ask(request::CONSUMER_SEND_MSG_BACK, &back).await.code, response::SUCCESS);
    assert_eq!(ack(&broker, &messages(&answer)[0]).await, response::SUCCESS);
    let (dead, _) = broker.pull("%DLQ%CG", 0, "*", DEADLINE).await;
    assert_eq!(bodies(&dead), ["a"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_with_a_list_in_place_of_an_object_is_refused() {
    let broker = Fixture::start().await;
    let mode = Frame::request(request::SET_MESSAGE_REQUEST_MODE).with_body(r#"["CG","POP",0,"T"]"#);
    let remark = broker.call(mode).await.remark;
    assert!(remark.as_ref().is_some_and(|it| it.contains("invalid type: sequence")), "{remark:?}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pop_for_another_broker_set_takes_nothing() {
    let broker = Fixture::start().await;
    send_all(&broker, &["a"]).await;
    for (set, code) in [("broker-b", response::MESSAGE_ILLEGAL), ("broker-a", response::SUCCESS)] {
        let pop = Frame::request(request::POP_MESSAGE).with_header(&request(LONG, Duration::ZERO));
        assert_eq!(broker.call(pop.with_ext("bname", set)).await.code, code, "{set}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_notification_tells_of_a_message_and_takes_none() {
    let broker = Fixture::start().await;
    send_all(&broker, &["a", "b"]).await;
    assert_eq!(pop(&broker, &request(LONG, Duration::ZERO)).await.len(), 2);
    let ask = NotificationRequest {
        consumer_group: "CG".into(),
        topic: "T".into(),
        queue_id: -1,
        poll_time: DEADLINE.as_millis() as i64,
        born_time: None,
        order: None,
        attempt_id: None,
    };
    let none = NotificationRequest { poll_time: 0, ..ask.clone() };
    let has_message =
        async |it| broker.ask(request::NOTIFICATION, it).await.header::<NotificationResponse>().map(|it| it.has_msg);
    assert_eq!(has_message(&none).await, Ok(false));
    let (notified, _) = tokio::join!(has_message(&ask), async {
        tokio::task::yield_now().await;
        broker.send("T", 0, "c").await
    });
    assert_eq!(notified, Ok(true));
    assert_eq!(bodies_of(&pop(&broker, &request(LONG, Duration::ZERO)).await), ["c"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_is_told_which_queues_it_pops_and_the_mode_outlives_a_restart() {
    let broker = Fixture::start().await;
    broker.send("T", 0, "a").await;
    assert_eq!(broker.call(super::settings::heartbeat("c1", &["T"])).await.code, response::SUCCESS);
    let assigned = async |broker: &Fixture| {
        let question = QueryAssignmentRequest {
            client_id: "c1".into(),
            consumer_group: "CG".into(),
            message_model: "CLUSTERING".into(),
            strategy_name: "AVG".into(),
            topic: "T".into(),
        };
        let question = Frame::request(request::QUERY_ASSIGNMENT).with_body(proto::json::to_vec(&question));
        let answer: QueryAssignmentResponse = proto::json::from_slice(&broker.call(question).await.body).expect("JSON");
        let queues = answer.message_queue_assignments.unwrap_or_default().into_iter();
        queues.map(|it| (it.message_queue.queue_id, it.mode)).collect::<Vec<_>>()
    };
    let pulled: Vec<_> = (0..4).map(|it| (it, RequestMode::Pull)).collect();
    assert_eq!(assigned(&broker).await, pulled);
    let set = |topic: &str| {
        let mode = MessageRequestMode {
            consumer_group: "CG".into(),
            mode: RequestMode::Pop,
            pop_share_queue_num: 0,
            topic: topic.into(),
        };
        Frame::request(request::SET_MESSAGE_REQUEST_MODE).with_body(proto::json::to_vec(&mode))
    };
    assert_eq!(broker.call(set("none")).await.code, response::TOPIC_NOT_EXIST);
    assert_eq!(broker.call(set("%RETRY%CG")).await.code, response::NO_PERMISSION);
    assert_eq!(broker.call(set("T")).await.code, response::SUCCESS);
    assert_eq!(assigned(&broker).await, [(-1, RequestMode::Pop)]);
    let all = broker.call(Frame::request(request::GET_ALL_MESSAGE_REQUEST_MODE)).await;
    let want = r#"{"messageRequestModeMap":{"T":{"CG":{"consumerGroup":"CG","mode":"POP","popShareQueueNum":0,"topic":"T"}}}}"#;
    assert_eq!(String::from_utf8_lossy(&all.body), want);
    let broker = Fixture::start_on(broker.stop().await, |_| {}).await;
    assert_eq!(broker.call(super::settings::heartbeat("c1", &["T"])).await.code, response::SUCCESS);
    assert_eq!(assigned(&broker).await, [(-1, RequestMode::Pop)]);
    broker.stop().await;
}

/// A RocketMQ master has handed out three messages, has moved the group's offset behind them, and was told that one is
/// done. Its records are in the revive topic.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_rocketmq_master_has_popped_comes_again_unless_it_is_acknowledged() {
    let broker = Fixture::start().await;
    for body in ["a", "b", "c"] {
        assert_eq!(broker.send("T", 0, body).await.code, response::SUCCESS);
    }
    assert_eq!(broker.call(super::settings::heartbeat("c1", &["T"])).await.code, response::SUCCESS);
    let offset =
        UpdateConsumerOffsetRequest { consumer_group: "CG".into(), topic: "T".into(), queue_id: 0, commit_offset: 3 };
    assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &offset).await.code, response::SUCCESS);
    let now = wall_ms();
    let check_point = format!(
        r#"{{"bm":0,"bn":"broker-a","c":"CG","d":[0,1,2],"it":1000,"n":3,"pt":{now},"q":0,"rc":0,"so":0,"t":"T"}}"#
    );
    let done = format!(r#"{{"ao":1,"bn":"broker-a","c":"CG","pt":{now},"q":0,"so":0,"t":"T"}}"#);
    let revive_topic = "rmq_sys_REVIVE_LOG_DefaultCluster";
    let forged = broker.call(send(revive_topic, 0, &check_point, "TAGS\u{1}ck\u{2}")).await;
    assert_eq!(forged.code, response::NO_PERMISSION, "a client could move any group");
    let root = broker.stop().await;
    let record = |(tag, body): (&str, String)| Message {
        body: body.into(),
        ..message(revive_topic, &format!("TAGS\u{1}{tag}\u{2}"))
    };
    append_offline(root.path(), &[("ck", check_point), ("ack", done)].map(record));
    let broker = Fixture::start_on(root, |_| {}).await;
    let mut again = Vec::new();
    while again.len() < 2 {
        again.extend(pop(&broker, &request(LONG, DEADLINE)).await);
    }
    assert_eq!(bodies_of(&again), ["a", "c"]);
    assert!(again.iter().all(|it| it.attempts == 1), "{again:?}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pop_takes_no_more_than_fits_a_frame() {
    let broker = Fixture::start_with(|it| it.max_transfer_bytes_on_message_in_memory = 32 << 20).await;
    for _ in 0..20 {
        assert_eq!(broker.send("T", 0, &"x".repeat(900_000)).await.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    assert_eq!(pop(&broker, &request(LONG, DEADLINE)).await.len(), 9);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_waiting_pop_of_a_deleted_group_gets_nothing() {
    let broker = Fixture::start().await;
    broker.send("T", 0, "old").await;
    let waiting = request(LONG, DEADLINE);
    assert_eq!(pop(&broker, &waiting).await.len(), 1);
    let deletion = async {
        let polling = PollingInfoRequest { consumer_group: "CG".into(), topic: "T".into(), queue_id: -1 };
        while broker.ask(request::POLLING_INFO, &polling).await.ext.get("pollingNum") == Some("0") {}
        let group = DeleteSubscriptionGroupRequest { group_name: "CG".into(), clean_offset: Some(true) };
        assert_eq!(broker.ask(request::DELETE_SUBSCRIPTIONGROUP, &group).await.code, response::SUCCESS);
        broker.send("T", 0, "wakes it").await;
    };
    let both = tokio::time::timeout(2 * DEADLINE, async { tokio::join!(pop(&broker, &waiting), deletion) });
    assert_eq!(both.await.expect("the pop has waited").0.len(), 0);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_popped_message_of_another_set_is_taken_only_where_its_group_will_find_it() {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("T", 0, "creates the topic").await.code, response::SUCCESS);
    for (topic, code) in [
        ("%RETRY%CG_T", response::SUCCESS),
        ("%RETRY%CG_deleted", response::TOPIC_NOT_EXIST),
        ("%RETRY%CG+T", response::TOPIC_NOT_EXIST),
        ("%RETRY%CG+%RETRY%CG_T", response::INVALID_PARAMETER),
    ] {
        let header = SendMessageRequest { producer_group: "CG".into(), topic: topic.into(), ..Default::default() };
        let send = Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body("again");
        assert_eq!(broker.call(send).await.code, code, "{topic}");
    }
    broker.stop().await;
}

/// Connects a consumer of `T` that only pops, as a gRPC client does.
async fn join_to_pop(broker: &Fixture) {
    let subscription = SubscriptionData { topic: "T".into(), sub_string: "*".into(), ..Default::default() };
    let consumer = ConsumerData {
        group_name: "CG".into(),
        consume_type: "CONSUME_POP".into(),
        message_model: "CLUSTERING".into(),
        subscription_data_set: vec![subscription],
        ..Default::default()
    };
    let data = HeartbeatData { client_id: "sdk".into(), consumer_data_set: vec![consumer], ..Default::default() };
    let heartbeat = Frame::request(request::HEART_BEAT).with_body(proto::json::to_vec(&data));
    assert_eq!(broker.call(heartbeat).await.code, response::SUCCESS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pulled_dead_letter_that_is_sent_again_reaches_a_group_that_pops_now() {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("T", 0, "new").await.code, response::SUCCESS);
    join_to_pop(&broker).await;
    assert_eq!(bodies_of(&pop(&broker, &request(LONG, DEADLINE / 2)).await), ["new"]);
    assert_eq!(broker.call(send("%RETRY%CG", 0, "dead", "RETRY_TOPIC\u{1}T\u{2}")).await.code, response::SUCCESS);
    assert_eq!(bodies_of(&pop(&broker, &request(LONG, DEADLINE / 2)).await), ["dead"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_that_pops_is_moved_even_by_a_broker_that_leaves_resets_to_consumers() {
    let broker = Fixture::start_with(|it| it.use_server_side_reset_offset = false).await;
    assert_eq!(broker.send("T", 0, "twice").await.code, response::SUCCESS);
    join_to_pop(&broker).await;
    assert_eq!(bodies_of(&pop(&broker, &request(LONG, DEADLINE / 2)).await), ["twice"]);
    let reset = ResetOffsetRequest { topic: "T".into(), group: "CG".into(), ..Default::default() };
    assert_eq!(broker.ask(request::INVOKE_BROKER_TO_RESET_OFFSET, &reset).await.code, response::SUCCESS);
    assert_eq!(bodies_of(&pop(&broker, &request(LONG, DEADLINE / 2)).await), ["twice"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pop_that_does_not_wait_finds_the_message_that_was_just_acknowledged() {
    let broker = Fixture::start().await;
    for number in 0..500 {
        let body = number.to_string();
        assert_eq!(broker.send("T", 0, &body).await.code, response::SUCCESS);
        let popped = pop(&broker, &request(LONG, Duration::ZERO)).await;
        assert_eq!(bodies_of(&popped), [body]);
        assert_eq!(ack(&broker, &popped[0]).await, response::SUCCESS);
    }
    broker.stop().await;
}
