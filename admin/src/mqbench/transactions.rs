//! `mqbench send --transaction`: half messages and their commits, at the masters that the topic has at the start.
//!
//! A commit is a one-way request, as that of Java's producers. So only the ends of the queues show that it is done.

use super::access::Access;
use super::load::{Load, Sender};
use super::meter::Meter;
use super::topic;
use anyhow::{Context, ensure};
use client::{Admin, MessageQueue};
use futures_util::future::try_join_all;
use node::clock::wall_ms;
use node::remoting::Client;
use proto::body::TopicRouteData;
use proto::code::{request, response};
use proto::header::{EndTransactionRequest, SendMessageRequest, SendMessageResponse};
use proto::message::{parse_offset_message_id, sys_flag};
use proto::properties;
use proto::remoting::Frame;
use proto::topic::AUTO_CREATE_TOPIC_KEY_TOPIC;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const GROUP: &str = "mqbench";
/// The pause between two looks at the queues, after the run.
const PAUSE: Duration = Duration::from_millis(20);

pub(super) struct Transactions {
    admin: Admin,
    /// Each queue with the address of its master.
    queues: Vec<(MessageQueue, String)>,
    /// One for each producer. They outlive the producers, because commits may still wait to be written.
    clients: Vec<Client>,
    /// The sum of the queues' ends before the run.
    before: i64,
    timeout: Duration,
}

impl Transactions {
    pub async fn start(admin: Admin, route: &TopicRouteData, load: &Load, access: &Access) -> anyhow::Result<Self> {
        let mut queues = Vec::new();
        for set in route.queue_datas.iter().map(|data| &data.broker_name) {
            let master = topic::master_of(route, set).with_context(|| format!("broker set {set} has no master now"))?;
            queues.extend(topic::queues_of(route, &load.topic, set).into_iter().map(|queue| (queue, master.clone())));
        }
        ensure!(!queues.is_empty(), "topic {} has no queue that can be written", load.topic);
        let clients = (0..load.producers).map(|_| Client::new(access.remoting())).collect();
        let transactions = Transactions { admin, queues, clients, before: 0, timeout: load.send_timeout };
        Ok(Transactions { before: transactions.ends().await?, ..transactions })
    }

    pub fn producers(self: &Arc<Self>) -> Vec<Producer> {
        let producer = |number| Producer { shared: self.clone(), number, turn: AtomicUsize::new(number) };
        (0..self.clients.len()).map(producer).collect()
    }

    /// Returns how many messages consumers can see that they could not see before the run.
    pub async fn committed(&self) -> anyhow::Result<u64> {
        Ok((self.ends().await? - self.before).max(0) as u64)
    }

    /// Waits until so many are committed, and counts an error for each that is not.
    pub async fn await_commits(&self, prepared: u64, meter: &Meter) -> anyhow::Result<()> {
        let deadline = Instant::now() + self.timeout;
        loop {
            let open = prepared.saturating_sub(self.committed().await?);
            if open == 0 || Instant::now() > deadline {
                (0..open).for_each(|_| meter.failed(format!("not committed {:?} after the run", self.timeout)));
                return Ok(());
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn ends(&self) -> anyhow::Result<i64> {
        let ends =
            self.queues.iter().map(|(queue, master)| self.admin.max_offset(master, &queue.topic, queue.queue_id));
        Ok(try_join_all(ends).await?.into_iter().sum())
    }
}

pub(super) struct Producer {
    shared: Arc<Transactions>,
    number: usize,
    turn: AtomicUsize,
}

impl Sender for Producer {
    async fn send(&self, mut bodies: impl Iterator<Item = Vec<u8>> + Send) -> anyhow::Result<String> {
        let Transactions { queues, clients, timeout, .. } = &*self.shared;
        let (queue, master) = &queues[self.turn.fetch_add(1, Ordering::Relaxed) % queues.len()];
        let (client, id) = (&clients[self.number], node::unique_key::next(Ipv4Addr::LOCALHOST.into()));
        let request = half_message(queue, &id).with_body(bodies.next().context("a transaction has no message")?);
        let answer = client.call(master, request, *timeout).await?;
        ensure!(answer.code == response::SUCCESS, "code {}: {}", answer.code, answer.remark.unwrap_or_default());
        client.notify(master, commit(queue, id, answer.header()?)?).await?;
        Ok(master.clone())
    }
}

fn half_message(queue: &MessageQueue, id: &str) -> Frame {
    Frame::request(request::SEND_MESSAGE_V2).with_header(&SendMessageRequest {
        producer_group: GROUP.into(),
        topic: queue.topic.clone(),
        default_topic: AUTO_CREATE_TOPIC_KEY_TOPIC.into(),
        queue_id: queue.queue_id,
        broker_name: Some(queue.broker_name.clone()),
        sys_flag: sys_flag::TRANSACTION_PREPARED,
        born_timestamp: wall_ms(),
        properties: Some(properties::build([
            (properties::UNIQ_KEY, id),
            (properties::WAIT, "true"),
            (properties::TRANSACTION_PREPARED, "true"),
            (properties::PRODUCER_GROUP, GROUP),
        ])),
        ..SendMessageRequest::default()
    })
}

fn commit(queue: &MessageQueue, id: String, stored: SendMessageResponse) -> anyhow::Result<Frame> {
    let (_, position) = parse_offset_message_id(&stored.msg_id).context("the answer has no offset id")?;
    let header = EndTransactionRequest {
        topic: Some(queue.topic.clone()),
        producer_group: GROUP.into(),
        tran_state_table_offset: stored.queue_offset,
        commit_log_offset: position,
        commit_or_rollback: sys_flag::TRANSACTION_COMMIT,
        from_transaction_check: Some(false),
        msg_id: id,
        transaction_id: stored.transaction_id,
    };
    Ok(Frame::request(request::END_TRANSACTION).with_header(&header).one_way())
}
