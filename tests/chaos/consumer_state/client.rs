//! The requests of consumers and of a producer over one connection. Each is sent once.

use baton_tests::cluster::BROKER_SET;
use baton_tests::record::{self, Record};
use baton_tests::wire::Connection;
use baton_tests::{TIMEOUT, queries};
use proto::body::{LockBatchRequestBody, LockBatchResponseBody, MessageQueue};
use proto::code::{request, response};
use proto::header::{AckMessageRequest, PopMessageRequest, PopMessageResponse};
use proto::pop::ReceiptHandle;
use proto::remoting::Frame;
use std::time::Duration;

pub const TOPIC: &str = "orders";
pub const QUEUES: i32 = 4;
pub const POPPING_GROUP: &str = "shipping";
pub const COMMITTING_GROUP: &str = "billing";
/// Longer than any test.
pub const INVISIBLE_MS: i64 = 600_000;

/// The error says what was answered instead.
pub type Answered<T> = Result<T, String>;

#[derive(Debug)]
pub struct Popped {
    pub number: i64,
    ack: AckMessageRequest,
}

pub struct Client(Connection);

impl Client {
    pub fn of(broker: &str) -> Client {
        Client::try_of(broker).expect("the broker listens")
    }

    pub fn try_of(broker: &str) -> Option<Client> {
        Connection::open(broker, TIMEOUT).ok().map(Client)
    }

    fn call(&mut self, request: Frame, expected: &[i32]) -> Answered<Frame> {
        let code = request.code;
        let answer = self.0.call(request, TIMEOUT).map_err(|error| format!("request {code}: {error}"))?;
        match expected.contains(&answer.code) {
            true => Ok(answer),
            false => Err(format!("request {code} is answered {}: {:?}", answer.code, answer.remark)),
        }
    }

    /// The messages go to the queues in turn.
    pub fn send(&mut self, number: i64) -> Answered<()> {
        let send = queries::send_request(TOPIC, number as i32 % QUEUES, number.to_string());
        self.call(send, &[response::SUCCESS]).map(drop)
    }

    pub fn pop(&mut self, most: i32) -> Answered<Vec<Popped>> {
        let pop = Frame::request(request::POP_MESSAGE).with_header(&PopMessageRequest {
            consumer_group: POPPING_GROUP.to_owned(),
            topic: TOPIC.to_owned(),
            queue_id: -1,
            max_msg_nums: most,
            invisible_time: INVISIBLE_MS,
            ..PopMessageRequest::default()
        });
        let answer = self.call(pop, &[response::SUCCESS, response::POLLING_TIMEOUT, response::PULL_NOT_FOUND])?;
        let PopMessageResponse { pop_time, revive_queue_id, .. } = answer.header().unwrap_or_default();
        let handle = ReceiptHandle { pop_time, invisible_ms: INVISIBLE_MS, revive_queue_id };
        let popped = |Record { body, queue_id, queue_offset: offset, .. }| Popped {
            number: number(&body),
            ack: AckMessageRequest {
                consumer_group: POPPING_GROUP.to_owned(),
                topic: TOPIC.to_owned(),
                queue_id,
                extra_info: handle.text(offset, TOPIC, BROKER_SET, queue_id, offset),
                offset,
            },
        };
        Ok(record::decode_all(&answer.body)?.into_iter().map(popped).collect())
    }

    /// Pops until nothing is visible.
    pub fn pop_all(&mut self) -> Vec<Popped> {
        let batches = std::iter::repeat_with(|| self.pop(32).expect("the master serves"));
        batches.take_while(|batch| !batch.is_empty()).flatten().collect()
    }

    /// Only for a message's first delivery.
    pub fn ack(&mut self, message: &Popped) -> Answered<()> {
        self.call(Frame::request(request::ACK_MESSAGE).with_header(&message.ack), &[response::SUCCESS]).map(drop)
    }

    pub fn commit(&mut self, queue_id: i32, offset: i64) -> Answered<()> {
        let commit = queries::offset_request(request::UPDATE_CONSUMER_OFFSET, COMMITTING_GROUP, TOPIC, queue_id);
        self.call(commit.with_ext("commitOffset", offset), &[response::SUCCESS]).map(drop)
    }

    pub fn committed(&mut self, queue_id: i32) -> Answered<Option<i64>> {
        let question = queries::offset_request(request::QUERY_CONSUMER_OFFSET, COMMITTING_GROUP, TOPIC, queue_id);
        let answer = self.call(question, &[response::SUCCESS, response::QUERY_NOT_FOUND])?;
        Ok(answer.ext.get("offset").and_then(|it| it.parse().ok()))
    }

    /// Returns the numbers of some messages from `offset` on, and the next offset.
    pub fn pull(&mut self, queue_id: i32, offset: i64) -> Answered<(Vec<i64>, i64)> {
        let pull = queries::pull_request(COMMITTING_GROUP, TOPIC, queue_id, offset, Duration::ZERO);
        let (records, next) = queries::pulled(&self.0.call(pull, TIMEOUT).map_err(|error| format!("pull: {error}"))?)?;
        Ok((records.iter().map(|record| number(&record.body)).collect(), next))
    }

    pub fn pull_all(&mut self, queue_id: i32) -> Vec<i64> {
        let (mut all, mut offset) = (Vec::new(), 0);
        loop {
            let (numbers, next) = self.pull(queue_id, offset).expect("the master serves");
            if next <= offset {
                return all;
            }
            all.extend(numbers);
            offset = next;
        }
    }

    /// Asks for all queues, and returns how many it has got.
    pub fn lock(&mut self, client_id: &str) -> Answered<usize> {
        let queue = |queue_id| MessageQueue { broker_name: BROKER_SET.to_owned(), queue_id, topic: TOPIC.to_owned() };
        let body = LockBatchRequestBody {
            client_id: client_id.to_owned(),
            consumer_group: COMMITTING_GROUP.to_owned(),
            mq_set: (0..QUEUES).map(queue).collect(),
            only_this_broker: false,
        };
        let lock = Frame::request(request::LOCK_BATCH_MQ).with_body(proto::json::to_vec(&body));
        let answer = self.call(lock, &[response::SUCCESS])?;
        let granted: LockBatchResponseBody = proto::json::from_slice(&answer.body).expect("a list of queues");
        Ok(granted.lock_ok_mq_set.len())
    }
}

fn number(body: &[u8]) -> i64 {
    String::from_utf8_lossy(body).parse().expect("a number")
}
