//! Searches handmade logs for sends.

use super::*;
use bytes::Bytes;
use proto::batch::BatchMessage;
use proto::message::Message;
use std::net::SocketAddr;
use std::sync::Arc;

const BORN: i64 = 1_700_000_000_000;

fn host() -> SocketAddr {
    SocketAddr::from(([10, 0, 0, 1], 10_911))
}

fn properties_of(key: &str) -> String {
    properties::build([("UNIQ_KEY", key), ("TAGS", "a")])
}

fn request(key: &str) -> Frame {
    let header = SendMessageRequest {
        topic: "orders".into(),
        queue_id: 3,
        born_timestamp: BORN,
        properties: Some(properties_of(key)),
        ..SendMessageRequest::default()
    };
    Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body("x")
}

fn batch_of(keys: &[&str]) -> [Frame; 1] {
    let messages: Vec<_> = keys
        .iter()
        .map(|it| BatchMessage { flag: 0, body: Bytes::from_static(b"x"), properties: properties_of(it) })
        .collect();
    let header = SendMessageRequest {
        topic: "orders".into(),
        queue_id: 3,
        born_timestamp: BORN,
        batch: Some(true),
        ..SendMessageRequest::default()
    };
    let body = batch::encode(&messages).unwrap();
    [Frame::request(request::SEND_BATCH_MESSAGE).with_header(&header).with_body(body)]
}

/// A log of these (key, born timestamp, topic, properties beside the key).
fn log(records: &[(&str, i64, &str, &str)]) -> (Vec<u8>, Vec<Offset>) {
    let (mut bytes, mut offsets) = (Vec::new(), Vec::new());
    for (at, (key, born_timestamp, topic, more)) in records.iter().enumerate() {
        let message = Message {
            topic: Arc::from(*topic),
            queue_id: 3,
            flag: 0,
            sys_flag: 0,
            born_timestamp: *born_timestamp,
            born_host: host(),
            store_host: host(),
            reconsume_times: 0,
            prepared_transaction_offset: 0,
            body: Bytes::from_static(b"x"),
            properties: properties_of(key) + more,
        };
        offsets.push(bytes.len() as Offset);
        let offset = bytes.len() as Offset;
        message.encode_into(&mut bytes, 70 + at as i64, offset, BORN + 1).unwrap();
    }
    (bytes, offsets)
}

/// Searches a log of `records` for these sends, from end to end.
fn results(records: &[(&str, i64, &str, &str)], sends: &[Frame]) -> Vec<SearchResult> {
    results_from(Origin::default(), records, sends)
}

fn results_from(origin: Origin, records: &[(&str, i64, &str, &str)], sends: &[Frame]) -> Vec<SearchResult> {
    let (bytes, _) = log(records);
    let mut search = LogSearch::default();
    for (id, send) in sends.iter().enumerate() {
        search.add(id as u64, 0, bytes.len() as Offset, identity(send, origin).unwrap());
    }
    for record in proto::message::records(&bytes) {
        search.on_record(&record.unwrap());
    }
    let mut results = search.results();
    results.sort_by_key(|it| it.0);
    results.into_iter().map(|it| it.1).collect()
}

fn answered(result: &SearchResult) -> SendMessageResponse {
    match result {
        SearchResult::Found { answer, .. } => answer.header().unwrap(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_send_is_known_by_its_key_and_when_it_was_made() {
    let there = [("k1", BORN, "orders", ""), ("k2", BORN, "orders", "")];
    let found = results(&there, &[request("k2"), request("k3")]);
    let answer = answered(&found[0]);
    assert_eq!((answer.queue_id, answer.queue_offset, answer.transaction_id.as_deref()), (3, 71, Some("k2")));
    assert_eq!(proto::message::parse_offset_message_id(&answer.msg_id), Some((host(), log(&there).1[1])));
    assert_eq!(found[1], SearchResult::Absent);
    // An earlier attempt of the client itself has the same key and another time.
    assert_eq!(results(&[("k1", BORN - 1, "orders", "")], &[request("k1")]), [SearchResult::Absent]);
    assert_eq!(results(&[("k1", BORN, "others", "")], &[request("k1")]), [SearchResult::Absent]);
}

#[test]
fn the_record_of_an_earlier_send_with_the_same_key_does_not_acknowledge_another_body() {
    assert_eq!(results(&[("k1", BORN, "orders", "")], &[request("k1").with_body("y")]), [SearchResult::Absent]);
}

#[test]
fn two_sends_alike_need_two_records() {
    let one = [("k1", BORN, "orders", "")];
    let found = results(&one, &[request("k1"), request("k1")]);
    assert!(matches!(found[..], [SearchResult::Found { .. }, SearchResult::Absent]), "{found:?}");
    let two = [one[0], one[0]];
    let found = results(&two, &[request("k1"), request("k1")]);
    assert_eq!((answered(&found[0]).queue_offset, answered(&found[1]).queue_offset), (70, 71));
}

#[test]
fn the_record_of_an_earlier_twin_acknowledges_no_send() {
    let (second, record) = (Origin { earlier_twins: 1 }, ("k1", BORN, "orders", ""));
    assert_eq!(results_from(second, &[record], &[request("k1")]), [SearchResult::Absent]);
    assert_eq!(answered(&results_from(second, &[record; 2], &[request("k1")])[0]).queue_offset, 71);
    assert_eq!(results_from(second, &[record; 2], &batch_of(&["k1", "k1"])), [SearchResult::Absent]);
    assert_eq!(answered(&results_from(second, &[record; 4], &batch_of(&["k1", "k1"]))[0]).queue_offset, 72);
}

#[test]
fn a_message_that_waits_under_another_topic_is_found_there() {
    let delayed = ("k1", BORN, "SCHEDULE_TOPIC_XXXX", "REAL_TOPIC\u{1}orders\u{2}REAL_QID\u{1}3\u{2}");
    assert!(matches!(results(&[delayed], &[request("k1")])[..], [SearchResult::Found { .. }]));
}

#[test]
fn a_batch_is_there_whole_in_part_or_not_at_all() {
    let record = |key| (key, BORN, "orders", "");
    let batch = batch_of(&["b1", "b2", "b3"]);
    let (bytes, offsets) = log(&[record("x"), record("b1"), record("b2"), record("b3"), record("y")]);
    let whole = results(&[record("x"), record("b1"), record("b2"), record("b3"), record("y")], &batch);
    let answer = answered(&whole[0]);
    let ids: Vec<_> =
        answer.msg_id.split(',').map(|it| proto::message::parse_offset_message_id(it).unwrap().1).collect();
    assert_eq!((ids, answer.queue_offset), (offsets[1..4].to_vec(), 71));
    assert!(matches!(whole[0], SearchResult::Found { end, .. } if end == offsets[4] && end < bytes.len() as Offset));
    assert_eq!(results(&[record("x"), record("b1"), record("b2")], &batch), [SearchResult::Part]);
    assert_eq!(results(&[record("x")], &batch), [SearchResult::Absent]);
}

#[test]
fn a_record_outside_of_what_may_have_it_is_another_one() {
    let (bytes, offsets) = log(&[("k1", BORN, "orders", ""), ("k1", BORN, "orders", "")]);
    let within = |from, to| {
        let mut search = LogSearch::default();
        search.add(1, from, to, identity(&request("k1"), Origin::default()).unwrap());
        proto::message::records(&bytes).for_each(|it| search.on_record(&it.unwrap()));
        search.results().remove(0).1
    };
    assert_eq!(answered(&within(offsets[1], bytes.len() as Offset)).queue_offset, 71);
    assert_eq!(within(bytes.len() as Offset, bytes.len() as Offset), SearchResult::Absent);
    assert_eq!(answered(&within(0, offsets[1])).queue_offset, 70);
}

/// The history of a master that never heard of the missing epochs.
fn history(entries: &[(Epoch, Offset)]) -> Vec<EpochSpan> {
    let ends = entries.iter().skip(1).map(|it| it.1).chain([Offset::MAX]);
    entries.iter().zip(ends).map(|((epoch, start), end)| EpochSpan { epoch: *epoch, start: *start, end }).collect()
}

#[test]
fn an_append_survives_only_if_the_history_names_its_epoch() {
    let spans = history(&[(3, 0), (4, 500), (7, 900)]);
    let fate = |epoch, end| search_history(&spans, &[(epoch, end)], None);
    assert_eq!(fate(4, 900), HistoryResult::Survives(0));
    assert_eq!(fate(4, 901), HistoryResult::Absent, "the next epoch begins below its end");
    assert_eq!(fate(5, 800), HistoryResult::Absent, "the bytes at 800 are those of epoch 4");
    assert_eq!(fate(5, 400), HistoryResult::Absent);
    assert_eq!(fate(2, 400), HistoryResult::Absent);
    // Two masters have appended the send, and one of the appends survives.
    assert_eq!(search_history(&spans, &[(6, 800), (4, 700)], None), HistoryResult::Survives(1));
    // An epoch without a successor may still be cut.
    assert_eq!(fate(7, 1000), HistoryResult::Unclear);
}

#[test]
fn a_send_is_searched_for_in_all_epochs_at_which_it_was_sent() {
    let spans = history(&[(3, 0), (4, 500), (7, 900), (8, 1200)]);
    let between =
        |from, first_epoch, last_epoch| search_history(&spans, &[], Some(Scan { from, first_epoch, last_epoch }));
    assert_eq!(between(None, 3, 3), HistoryResult::Between(0, 500));
    assert_eq!(between(Some(200), 3, 4), HistoryResult::Between(200, 900));
    assert_eq!(between(None, 5, 6), HistoryResult::Absent, "nothing is left of these epochs");
    assert_eq!(between(None, 5, 7), HistoryResult::Between(900, 1200));
    assert_eq!(between(None, 7, 8), HistoryResult::Unclear, "the last epoch goes on");
    // The next master had a shorter log than the first one, so its append begins earlier.
    assert_eq!(between(Some(950), 4, 7), HistoryResult::Between(900, 1200));
}

#[test]
fn what_carries_no_key_cannot_be_known_again() {
    let bare = SendMessageRequest { topic: "orders".into(), ..SendMessageRequest::default() };
    assert_eq!(identity(&Frame::request(request::SEND_MESSAGE_V2).with_header(&bare), Origin::default()), None);
    assert_eq!(identity(&Frame::request(request::SEND_MESSAGE_V2), Origin::default()), None);
    let [batch] = batch_of(&["b1"]);
    let garbled = batch.with_body(Bytes::from_static(b"garbage"));
    assert_eq!(identity(&garbled, Origin::default()), None);
}

#[test]
fn an_answer_that_came_too_late_becomes_an_acknowledgement() {
    let header = SendMessageResponse { msg_id: "id".into(), ..SendMessageResponse::default() };
    let answer = Frame::error(response::SERVICE_NOT_AVAILABLE, "deposed").with_header(&header);
    let kept = acknowledged(ForwardOutcome::Unknown { epoch: 3, end: 9 }.write(answer));
    assert_eq!(kept, Frame::response(response::SUCCESS).with_header(&header));
}

/// An application sends one message to each queue, or with each tag. The first copy is stored and answered already.
#[test]
fn the_same_message_for_another_queue_or_tag_is_another_send() {
    let with = |change: fn(&mut SendMessageRequest)| {
        let mut header = send_header(&request("K")).unwrap();
        change(&mut header);
        let send = Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body("x");
        results(&[("K", BORN, "orders", "")], &[send]) != [SearchResult::Absent]
    };
    assert!(with(|_| {}) && with(|it| it.queue_id = -1));
    assert!(!with(|it| it.queue_id = 2));
    assert!(!with(|it| it.properties = Some(properties::build([("UNIQ_KEY", "K"), ("TAGS", "b")]))));
}
