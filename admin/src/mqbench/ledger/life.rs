//! Takes one topic and its groups from their creation to their deletion.

use super::Run;
use super::book::{Book, Kind, Path};
use super::consumers::Consumer;
use super::entrance::{Entrance, TIMEOUT};
use crate::mqbench::body::MessageId;
use anyhow::Context;
use client::{Admin, AdminOptions};
use futures_util::future::join_all;
use parking_lot::Mutex;
use proto::body::{SubscriptionGroupConfig, TopicConfig};
use proto::code::request;
use proto::header::{DeleteSubscriptionGroupRequest, SendMessageRequest, SendMessageResponse};
use proto::properties;
use proto::remoting::Frame;
use std::net::Ipv4Addr;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

/// How many queues a topic has at first, and in the end.
const FIRST_QUEUES: i32 = 2;
pub const LAST_QUEUES: i32 = 4;
/// Rounds of sends to a short-lived topic before it grows, and again afterwards.
const ROUNDS: usize = 2;
const BETWEEN_ROUNDS: Duration = Duration::from_millis(250);
pub const PAUSE: Duration = Duration::from_millis(50);
/// How long a step may take. That covers a fault, its repair, and the invisible time of a message that was under way.
const STEP_TIMEOUT: Duration = Duration::from_secs(90);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Span {
    Short,
    WholeRun,
}

pub struct Life<'a> {
    pub run: &'a Run,
    pub topic: String,
    /// Its series of topics, and its number there. An earlier topic may have had the same name.
    id: (u32, u32),
    pub queues: watch::Sender<i32>,
    book: Mutex<Book>,
    admin: Admin,
}

impl<'a> Life<'a> {
    pub fn new(run: &'a Run, topic: String, id: (u32, u32)) -> Life<'a> {
        let options = AdminOptions { namesrv: vec![run.setup.namesrv.clone()], timeout: TIMEOUT, ..Default::default() };
        Life { run, topic, id, queues: watch::Sender::new(0), book: Mutex::default(), admin: Admin::new(options) }
    }

    pub fn group(&self, kind: Kind) -> String {
        format!("ledger-{}-{}-{kind}", self.id.0, self.id.1)
    }

    pub fn received(&self, kind: Kind, body: &[u8]) {
        if let Some(message) = MessageId::read(body).filter(|message| (message.run, message.producer) == self.id) {
            self.book.lock().received(kind, message.sequence);
        }
    }

    /// Enters the outcome in the run's report. Returns whether the topic was deleted at the first attempt.
    pub async fn live(&self, span: Span) -> bool {
        let lived = async {
            self.create().await?;
            self.exchange(span).await?;
            self.delete().await
        };
        let complain = |error| self.run.report.lock().complaints.push(format!("{}: {error:#}", self.topic));
        lived.await.map_err(complain) == Ok(1)
    }

    async fn create(&self) -> anyhow::Result<()> {
        for kind in Kind::all() {
            let config = &SubscriptionGroupConfig { group_name: self.group(kind), ..Default::default() };
            self.at_master(|master| async move { self.admin.create_group(&master, config).await }).await?;
        }
        self.set_queues(FIRST_QUEUES).await
    }

    async fn set_queues(&self, count: i32) -> anyhow::Result<()> {
        let topic_name = self.topic.clone();
        let config = &TopicConfig { topic_name, read_queue_nums: count, write_queue_nums: count, ..Default::default() };
        self.at_master(|master| async move { self.admin.create_topic(&master, config).await }).await?;
        self.queues.send_replace(count);
        Ok(())
    }

    async fn exchange(&self, span: Span) -> anyhow::Result<()> {
        let consumers: Vec<_> = Kind::all().map(|kind| Consumer::new(self, kind)).collect();
        let consume = async {
            // The consumers of every other topic come only after its first messages, and after its growth.
            if self.id.1 % 2 == 1 {
                let _self_has_the_sender =
                    self.queues.subscribe().wait_for(|count| *count == LAST_QUEUES).await.is_ok();
            }
            join_all(consumers.iter().map(Consumer::run)).await
        };
        let produce = async {
            self.produce(span).await?;
            let deadline = Instant::now() + STEP_TIMEOUT;
            while !self.book.lock().is_balanced() && Instant::now() < deadline {
                sleep(PAUSE).await;
            }
            anyhow::Ok(())
        };
        let produced = tokio::select! {
            produced = produce => produced,
            _ = consume => unreachable!("consumers go on until they are dropped"),
        };
        let last_error = |kind| consumers.iter().filter(|it| it.kind == kind).map(Consumer::last_error).collect();
        self.run.report.lock().add(&format!("{}, life {}", self.topic, self.id.1), &self.book.lock(), last_error);
        produced
    }

    /// In each round each queue gets a message by each path. A send that fails is not repeated.
    async fn produce(&self, span: Span) -> anyhow::Result<()> {
        let entrances = [Path::Direct, Path::Proxied].map(|path| Entrance::new(&self.run.setup, path, &self.topic));
        let mut numbers = 0..;
        for round in 0.. {
            if round == ROUNDS {
                self.set_queues(LAST_QUEUES).await?;
            }
            let queues = *self.queues.borrow();
            let targets = (0..queues).flat_map(|queue_id| entrances.iter().map(move |entrance| (entrance, queue_id)));
            let sends: Vec<_> =
                targets.zip(&mut numbers).map(|((by, queue_id), it)| self.send(by, queue_id, it)).collect();
            join_all(sends).await;
            if round + 1 >= 2 * ROUNDS && (span == Span::Short || self.run.stop.is_cancelled()) {
                break;
            }
            self.run.stop.run_until_cancelled(sleep(BETWEEN_ROUNDS)).await;
        }
        Ok(())
    }

    async fn send(&self, entrance: &Entrance, queue_id: i32, number: u64) {
        let key = node::unique_key::next(Ipv4Addr::LOCALHOST.into());
        let header = SendMessageRequest {
            producer_group: "ledger".to_owned(),
            topic: self.topic.clone(),
            queue_id,
            born_timestamp: node::clock::wall_ms(),
            properties: Some(properties::build([(properties::UNIQ_KEY, key.as_str())])),
            ..Default::default()
        };
        let body = MessageId { run: self.id.0, producer: self.id.1, sequence: number }.body(0);
        let answer = entrance.call(Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(body), &[]);
        if let Some(stored) = answer.await.ok().and_then(|answer| answer.header::<SendMessageResponse>().ok()) {
            self.book.lock().acknowledged(number, stored.queue_id, stored.queue_offset);
        }
    }

    /// Returns how many attempts the topic has taken.
    async fn delete(&self) -> anyhow::Result<usize> {
        for kind in Kind::all() {
            let header = DeleteSubscriptionGroupRequest { group_name: self.group(kind), clean_offset: Some(true) };
            let deletion = &Frame::request(request::DELETE_SUBSCRIPTIONGROUP).with_header(&header);
            self.at_master(|master| async move { self.admin.succeed(&master, deletion.clone()).await.map(drop) })
                .await?;
        }
        self.at_master(|master| async move { self.admin.delete_topic(&master, &self.topic).await }).await
    }

    /// Repeats an operator's request until it succeeds. Returns the number of attempts.
    async fn at_master<F>(&self, request: impl Fn(String) -> F) -> anyhow::Result<usize>
    where
        F: Future<Output = Result<(), client::AdminError>>,
    {
        let (mut attempts, mut last_error) = (0, "the nameserver names no master".to_owned());
        let repeat = async {
            loop {
                if let Ok(Some(master)) = self.admin.master_address(&self.run.setup.broker_set).await {
                    attempts += 1;
                    match request(master).await {
                        Ok(()) => return attempts,
                        Err(error) => last_error = error.to_string(),
                    }
                }
                sleep(PAUSE).await;
            }
        };
        timeout(STEP_TIMEOUT, repeat).await.context(last_error)
    }
}
