//! The requests of producers and consumers to one master. A message's body is its id.

use super::model::Id;
use super::site::{Answered, Site};
use super::step::{End, Group, Kind, Set};
use crate::queries::{self, OK};
use crate::record::{self, Record};
use proto::code::{request, response};
use proto::header::{
    AckMessageRequest, ChangeInvisibleTimeRequest, ConsumerSendMsgBackRequest, EndTransactionRequest,
    PopMessageRequest, PopMessageResponse, SendMessageResponse,
};
use proto::message::{parse_offset_message_id, sys_flag};
use proto::pop::ReceiptHandle;
use proto::remoting::Frame;
use std::time::Duration;

pub const QUEUES: i32 = 2;
/// After so long a timer is due, and a message that a popping group has failed comes again.
const DELAY_MS: i64 = 500;
/// Longer than any run, so that a lost acknowledgement shows.
const INVISIBLE_MS: i64 = 3_600_000;

/// What a consumer does with a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    Consumed,
    Retry,
    DeadLetter,
}

pub enum Sent {
    /// With the request that ends it, if it is a transaction.
    Stored(EndTransactionRequest),
    OverLimit,
}

pub struct Client<'a, S> {
    pub site: &'a mut S,
    pub set: Set,
}

pub fn id_of(record: &Record) -> Id {
    String::from_utf8_lossy(&record.body).parse().expect("a message of this run")
}

impl<S: Site> Client<'_, S> {
    pub fn call(&mut self, request: Frame, expected: &[i32]) -> Answered<Frame> {
        let code = request.code;
        let answer = self.site.call(self.set, request).map_err(|error| format!("request {code}: {error}"))?;
        match expected.contains(&answer.code) {
            true => Ok(answer),
            false => Err(format!("request {code} is answered {}: {:?}", answer.code, answer.remark)),
        }
    }

    /// The messages go to the queues in turn.
    pub fn send(&mut self, topic: &str, id: Id, kind: Kind) -> Answered<Sent> {
        let key = format!("{id:032X}");
        let waits = match kind {
            Kind::Plain => String::new(),
            Kind::Timed => format!("TIMER_DELAY_MS={DELAY_MS};"),
            Kind::Delayed => "DELAY=1;".to_owned(),
            Kind::Transactional => "TRAN_MSG=true;PGROUP=shop;".to_owned(),
        };
        let properties = format!("UNIQ_KEY={key};{waits}").replace('=', "\u{1}").replace(';', "\u{2}");
        let send = queries::send_request(topic, id as i32 % QUEUES, id.to_string()).with_ext("i", properties);
        let send = send.with_ext("g", self.site.now_ms());
        let answer = self.call(send, &[OK, response::FLOW_CONTROL])?;
        let Ok(stored) = answer.header::<SendMessageResponse>() else { return Ok(Sent::OverLimit) };
        Ok(Sent::Stored(EndTransactionRequest {
            producer_group: "shop".to_owned(),
            tran_state_table_offset: stored.queue_offset,
            commit_log_offset: parse_offset_message_id(&stored.msg_id).ok_or("an answer without an id")?.1,
            msg_id: key,
            ..Default::default()
        }))
    }

    pub fn end(&mut self, transaction: &EndTransactionRequest, end: End) -> Answered<()> {
        let commit_or_rollback =
            if end == End::Commit { sys_flag::TRANSACTION_COMMIT } else { sys_flag::TRANSACTION_ROLLBACK };
        let header = EndTransactionRequest { commit_or_rollback, ..transaction.clone() };
        self.call(Frame::request(request::END_TRANSACTION).with_header(&header), &[OK]).map(drop)
    }

    /// Reads what the group gets of a topic now, with its retries.
    pub fn consume(&mut self, group: Group, topic: &str, judge: &mut dyn FnMut(&Record) -> Verdict) -> Answered<()> {
        if group == Group::Shipping {
            return self.pop(group.name(), topic, judge);
        }
        (0..QUEUES).try_for_each(|queue_id| self.pull(group.name(), topic, queue_id, judge))?;
        let retries = format!("%RETRY%{}", group.name());
        if self.has_topic(&retries)? { self.pull(group.name(), &retries, 0, judge) } else { Ok(()) }
    }

    pub fn has_topic(&mut self, topic: &str) -> Answered<bool> {
        Ok(self.topic(topic)?.is_some())
    }

    /// A topic's settings.
    pub fn topic(&mut self, topic: &str) -> Answered<Option<serde_json::Value>> {
        let question = Frame::request(request::GET_TOPIC_CONFIG).with_ext("topic", topic);
        let answer = self.call(question, &[OK, response::TOPIC_NOT_EXIST])?;
        Ok(serde_json::from_slice(&answer.body).ok().filter(|_| answer.code == OK))
    }

    /// The ids that a queue has, as a tool reads them.
    pub fn stored(&mut self, topic: &str, queue_id: i32) -> Answered<Vec<Id>> {
        let mut ids = Vec::new();
        self.read_from("TOOLS_CONSUMER", (topic, queue_id), 0, &mut |_, record| {
            ids.push(id_of(record));
            Ok(())
        })?;
        Ok(ids)
    }

    pub fn commit(&mut self, group: &str, topic: &str, queue_id: i32, offset: i64) -> Answered<()> {
        let commit = queries::offset_request(request::UPDATE_CONSUMER_OFFSET, group, topic, queue_id);
        self.call(commit.with_ext("commitOffset", offset), &[OK]).map(drop)
    }

    fn pull(&mut self, group: &str, topic: &str, id: i32, judge: &mut dyn FnMut(&Record) -> Verdict) -> Answered<()> {
        let question = queries::offset_request(request::QUERY_CONSUMER_OFFSET, group, topic, id);
        let answer = self.call(question, &[OK, response::QUERY_NOT_FOUND])?;
        let committed = answer.ext.get("offset").and_then(|offset| offset.parse().ok()).unwrap_or(0);
        let end = self.read_from(group, (topic, id), committed, &mut |client, record| {
            let delay_level = match judge(record) {
                Verdict::Consumed => return Ok(()),
                Verdict::Retry => 1,
                Verdict::DeadLetter => -1,
            };
            let (offset, group) = (record.physical_offset, group.to_owned());
            let header = ConsumerSendMsgBackRequest { offset, group, delay_level, ..Default::default() };
            client.call(Frame::request(request::CONSUMER_SEND_MSG_BACK).with_header(&header), &[OK]).map(drop)
        })?;
        self.commit(group, topic, id, end)
    }

    /// Follows the broker's next offsets to the queue's end, and returns that.
    fn read_from(
        &mut self,
        group: &str,
        (topic, queue_id): (&str, i32),
        mut offset: i64,
        each: &mut dyn FnMut(&mut Self, &Record) -> Answered<()>,
    ) -> Answered<i64> {
        loop {
            let pull = queries::pull_request(group, topic, queue_id, offset, Duration::ZERO);
            let answer = self.site.call(self.set, pull)?;
            let (records, next) = queries::pulled(&answer)?;
            records.iter().try_for_each(|record| each(self, record))?;
            if std::mem::replace(&mut offset, next) == next {
                return Ok(next);
            }
        }
    }

    fn pop(&mut self, group: &str, topic: &str, judge: &mut dyn FnMut(&Record) -> Verdict) -> Answered<()> {
        let (consumer_group, topic) = (group.to_owned(), topic.to_owned());
        let pop = Frame::request(request::POP_MESSAGE).with_header(&PopMessageRequest {
            consumer_group: consumer_group.clone(),
            topic: topic.clone(),
            queue_id: -1,
            max_msg_nums: 32,
            invisible_time: INVISIBLE_MS,
            ..Default::default()
        });
        let answer = self.call(pop, &[OK, response::POLLING_TIMEOUT, response::PULL_NOT_FOUND])?;
        let PopMessageResponse { pop_time, revive_queue_id, .. } = answer.header().unwrap_or_default();
        for record in record::decode_all(&answer.body)? {
            let Record { queue_id, queue_offset: offset, .. } = record;
            // A retry brings its own handle.
            let own = record.properties.split('\u{2}').find_map(|pair| pair.strip_prefix("POP_CK\u{1}"));
            let handle = ReceiptHandle { pop_time, invisible_ms: INVISIBLE_MS, revive_queue_id };
            let extra_info =
                own.map_or_else(|| handle.text(offset, &topic, S::name(self.set), queue_id, offset), str::to_owned);
            let is_retry = extra_info.split(' ').nth(4) != Some("0");
            let version = if extra_info.split(' ').nth(4) == Some("2") { '+' } else { '_' };
            let topic = if is_retry { format!("%RETRY%{group}{version}{topic}") } else { topic.clone() };
            let consumer_group = consumer_group.clone();
            let receipt = match judge(&record) {
                Verdict::Consumed => Frame::request(request::ACK_MESSAGE).with_header(&AckMessageRequest {
                    consumer_group,
                    topic,
                    queue_id,
                    extra_info,
                    offset,
                }),
                _ => Frame::request(request::CHANGE_MESSAGE_INVISIBLETIME).with_header(&ChangeInvisibleTimeRequest {
                    consumer_group,
                    topic,
                    queue_id,
                    extra_info,
                    offset,
                    invisible_time: DELAY_MS,
                    ..Default::default()
                }),
            };
            self.call(receipt, &[OK])?;
        }
        Ok(())
    }
}
