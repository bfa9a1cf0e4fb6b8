//! The consumer of one group. Like RocketMQ's clients with their defaults, it lets the broker say where it begins, and
//! goes wherever the broker sends it.

use super::book::{Kind, Path, Way};
use super::entrance::{Entrance, TIMEOUT};
use super::life::{LAST_QUEUES, Life, PAUSE};
use crate::mqbench::grpc::{Endpoint, ack_entry};
use futures_util::future::{join_all, try_join_all};
use node::clock::wall_ms;
use node::remoting::ClientOptions;
use parking_lot::Mutex;
use proto::code::{request, response};
use proto::header::*;
use proto::message::{Record, records};
use proto::pop::{INIT_MODE_MAX, MOST_MESSAGES, ReceiptHandle, marked_topic};
use proto::properties;
use proto::remoting::Frame;
use std::convert::Infallible;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long a broker holds a request that finds no message.
const HOLD: Duration = Duration::from_secs(2);

pub struct Consumer<'a> {
    life: &'a Life<'a>,
    pub kind: Kind,
    group: String,
    entrance: Entrance,
    last_error: Mutex<Option<String>>,
}

impl<'a> Consumer<'a> {
    pub fn new(life: &'a Life<'a>, kind: Kind) -> Consumer<'a> {
        let entrance = Entrance::new(&life.run.setup, kind.1, &life.topic);
        Consumer { life, kind, group: life.group(kind), entrance, last_error: Mutex::default() }
    }

    pub fn last_error(&self) -> String {
        self.last_error.lock().clone().unwrap_or_else(|| "none".to_owned())
    }

    /// Never returns.
    pub async fn run(&self) {
        match self.kind.0 {
            Way::Pull => drop(join_all((0..LAST_QUEUES).map(|queue_id| self.pull_queue(queue_id))).await),
            Way::Pop => loop {
                self.or_pause(self.pop().await).await;
            },
            Way::Grpc => loop {
                self.or_pause(self.receive_until_failure().await).await;
            },
        }
    }

    async fn or_pause<T>(&self, outcome: anyhow::Result<T>) -> Option<T> {
        match outcome {
            Ok(value) => return Some(value),
            Err(error) => *self.last_error.lock() = Some(format!("{error:#}")),
        }
        sleep(PAUSE).await;
        None
    }

    async fn pull_queue(&self, queue_id: i32) {
        let _life_has_the_sender = self.life.queues.subscribe().wait_for(|count| queue_id < *count).await.is_ok();
        let mut offset = None;
        loop {
            let next = match offset {
                None => self.beginning(queue_id).await,
                Some(offset) => self.pull(queue_id, offset).await,
            };
            offset = self.or_pause(next).await.or(offset);
        }
    }

    async fn beginning(&self, queue_id: i32) -> anyhow::Result<i64> {
        let about_queue = |code| Frame::request(code).with_ext("topic", &self.life.topic).with_ext("queueId", queue_id);
        let question = about_queue(request::QUERY_CONSUMER_OFFSET).with_ext("consumerGroup", &self.group);
        let mut answer = self.entrance.call(question, &[response::QUERY_NOT_FOUND]).await?;
        if answer.code == response::QUERY_NOT_FOUND {
            answer = self.entrance.call(about_queue(request::GET_MAX_OFFSET), &[]).await?;
        }
        Ok(answer.header::<OffsetResponse>()?.offset)
    }

    /// Commits what it has read before, and returns the next offset.
    async fn pull(&self, queue_id: i32, offset: i64) -> anyhow::Result<i64> {
        let header = PullMessageRequest {
            consumer_group: self.group.clone(),
            topic: self.life.topic.clone(),
            queue_id,
            queue_offset: offset,
            commit_offset: offset,
            max_msg_nums: MOST_MESSAGES,
            sys_flag: pull_sys_flag::SUBSCRIPTION | pull_sys_flag::SUSPEND | pull_sys_flag::COMMIT_OFFSET,
            suspend_timeout_millis: HOLD.as_millis() as i64,
            subscription: Some("*".into()),
            ..Default::default()
        };
        let without_messages =
            [response::PULL_NOT_FOUND, response::PULL_RETRY_IMMEDIATELY, response::PULL_OFFSET_MOVED];
        let answer =
            self.entrance.call(Frame::request(request::PULL_MESSAGE).with_header(&header), &without_messages).await?;
        for record in records(&answer.body) {
            self.life.received(self.kind, record?.body);
        }
        Ok(answer.header::<PullMessageResponse>()?.next_begin_offset)
    }

    async fn pop(&self) -> anyhow::Result<()> {
        let header = PopMessageRequest {
            consumer_group: self.group.clone(),
            topic: self.life.topic.clone(),
            queue_id: -1,
            max_msg_nums: MOST_MESSAGES,
            invisible_time: self.life.run.setup.invisible_ms,
            poll_time: HOLD.as_millis() as i64,
            born_time: Some(wall_ms()),
            init_mode: INIT_MODE_MAX,
            ..Default::default()
        };
        let pop = Frame::request(request::POP_MESSAGE).with_header(&header);
        let answer = self.entrance.call(pop, &[response::POLLING_TIMEOUT, response::PULL_NOT_FOUND]).await?;
        let PopMessageResponse { pop_time, invisible_time: invisible_ms, revive_queue_id, .. } = answer.header()?;
        let mut acks = Vec::new();
        for record in records(&answer.body) {
            let record = record?;
            self.life.received(self.kind, record.body);
            let ack = self.ack(&record, ReceiptHandle { pop_time, invisible_ms, revive_queue_id });
            acks.push(self.entrance.call(ack, &[]));
        }
        try_join_all(acks).await.map(drop)
    }

    /// A message from the retry topic brings its own handle.
    fn ack(
        &self,
        &Record { topic, queue_id, queue_offset: offset, properties, .. }: &Record<'_>,
        handle: ReceiptHandle,
    ) -> Frame {
        let own = || handle.text(offset, topic, &self.life.run.setup.broker_set, queue_id, offset);
        let extra_info = properties::get(properties, properties::POP_CK).map_or_else(own, str::to_owned);
        let popped_from = extra_info.split(' ').nth(4).and_then(|mark| marked_topic(&self.group, topic, mark));
        let (consumer_group, topic) = (self.group.clone(), popped_from.unwrap_or_default());
        Frame::request(request::ACK_MESSAGE).with_header(&AckMessageRequest {
            consumer_group,
            topic,
            queue_id,
            extra_info,
            offset,
        })
    }

    async fn receive_until_failure(&self) -> anyhow::Result<Infallible> {
        static CONNECTIONS: AtomicUsize = AtomicUsize::new(0);
        let setup = &self.life.run.setup;
        let address = match self.kind.1 {
            Path::Direct => self.entrance.master_in_route().await?,
            Path::Proxied => setup.proxy_grpc.clone(),
        };
        let (number, options) = (CONNECTIONS.fetch_add(1, Ordering::Relaxed), ClientOptions::default());
        let connecting = Endpoint::connect(&setup.broker_set, &address, &self.life.topic, number, TIMEOUT, &options);
        let mut endpoint = timeout(TIMEOUT, connecting).await??;
        endpoint.invisible_ms = setup.invisible_ms;
        loop {
            let messages = timeout(TIMEOUT, endpoint.receive(&self.group, MOST_MESSAGES, HOLD)).await??;
            messages.iter().for_each(|message| self.life.received(self.kind, &message.body));
            if !messages.is_empty() {
                timeout(TIMEOUT, endpoint.ack(&self.group, messages.into_iter().map(ack_entry).collect())).await??;
            }
        }
    }
}
