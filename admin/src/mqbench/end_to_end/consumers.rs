//! The consumers of a run. Each group has one, with a connection to each broker set, and begins at the topic's end.

use super::{BrokerSet, Run};
use crate::mqbench::args::Consumer;
use crate::mqbench::grpc::{self, INVISIBLE_MS};
use anyhow::{Context, bail, ensure};
use client::{Admin, MessageQueue};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use node::clock::wall_ms;
use node::remoting::{Client, ClientOptions};
use proto::body::SubscriptionGroupConfig;
use proto::code::{request, response};
use proto::grpc::v2::AckMessageEntry;
use proto::header::*;
use proto::message::{Record, records};
use proto::pop::ReceiptHandle;
use proto::remoting::Frame;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

const LOOPBACK_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 3);
/// Messages that one request asks for.
const BATCH: i32 = 32;
/// Pops or receives that a consumer keeps open.
const RECEIVES: usize = 4;
/// With so many acknowledgements under way it asks for no more messages.
const MOST_UNACKNOWLEDGED: usize = 512;
/// How long a broker holds a request that finds no message.
const HOLD: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(20);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(100);

pub(super) async fn start(run: &Arc<Run>, admin: &Admin, tasks: &mut JoinSet<()>) -> anyhow::Result<()> {
    let options = if run.args.consumer == Consumer::Grpc { run.access.grpc()? } else { run.access.remoting() };
    let options = ClientOptions { source: run.source(run.args.consumer_address, LOOPBACK_ADDRESS), ..options };
    let topic = &run.args.common.topic;
    for (number, group) in groups(run).enumerate() {
        for (set_index, set) in run.sets.iter().enumerate() {
            let ends = move_to_end(admin, set, topic, &group).await?;
            let client = Client::new(options.clone());
            let member = Member { run: run.clone(), set_index, group: group.clone(), client };
            match run.args.consumer {
                Consumer::Pull => tasks.spawn(member.pull_all(ends)),
                Consumer::Pop => tasks.spawn(consume(run.clone(), member)),
                Consumer::Grpc => {
                    let endpoint =
                        grpc::Endpoint::connect(&set.name, &set.source, topic, number, TIMEOUT, &options).await?;
                    tasks.spawn(consume(run.clone(), GrpcMember { run: run.clone(), group: group.clone(), endpoint }))
                }
            };
        }
    }
    Ok(())
}

fn groups(run: &Run) -> impl Iterator<Item = String> {
    (0..run.args.groups).map(|number| format!("mqbench-{:?}-{number}", run.args.consumer).to_lowercase())
}

/// A group that stays would count as ever further behind, and set off the cluster's alert.
pub(super) async fn delete_groups(run: &Run, admin: &Admin) -> anyhow::Result<()> {
    for group in groups(run) {
        let header = DeleteSubscriptionGroupRequest { group_name: group.clone(), clean_offset: Some(true) };
        let request = Frame::request(request::DELETE_SUBSCRIPTIONGROUP).with_header(&header);
        for set in &run.sets {
            let advice = || format!("{} keeps groups such as {group}: run `mqadmin deleteSubGroup -r true`", set.name);
            admin.succeed(&set.master, request.clone()).await.with_context(advice)?;
        }
    }
    Ok(())
}

/// Creates the group, and returns the offsets at which it begins.
async fn move_to_end(admin: &Admin, set: &BrokerSet, topic: &str, group: &str) -> anyhow::Result<Vec<i64>> {
    let config = SubscriptionGroupConfig { group_name: group.to_owned(), ..SubscriptionGroupConfig::default() };
    admin.create_group(&set.master, &config).await?;
    let mut ends = Vec::new();
    for queue_id in 0..set.queues {
        let end = admin.max_offset(&set.master, topic, queue_id).await?;
        let queue = MessageQueue { broker_name: set.name.clone(), queue_id, topic: topic.to_owned() };
        admin.commit_offset(&set.master, group, &queue, end).await?;
        ends.push(end);
    }
    Ok(ends)
}

/// A consumer that acknowledges each message by a request of its own.
trait Acknowledging {
    type Ack;

    /// Counts the messages of one request.
    async fn receive(&self) -> anyhow::Result<Vec<Self::Ack>>;
    async fn ack(&self, ack: Self::Ack) -> anyhow::Result<()>;
}

async fn consume(run: Arc<Run>, consumer: impl Acknowledging) {
    let mut receives = FuturesUnordered::new();
    let mut acks = FuturesUnordered::new();
    loop {
        while receives.len() < RECEIVES && acks.len() < MOST_UNACKNOWLEDGED {
            receives.push(or_pause(&run, consumer.receive()));
        }
        tokio::select! {
            // As in the SDKs, the next request for messages goes out before the acknowledgements of the last one.
            biased;
            Some(received) = receives.next() => {
                acks.extend(received.into_iter().flatten().map(|ack| or_pause(&run, consumer.ack(ack))));
            }
            Some(_) = acks.next() => {}
        }
    }
}

/// Counts an error, and keeps its request from being repeated at once.
async fn or_pause<T>(run: &Run, request: impl Future<Output = anyhow::Result<T>>) -> Option<T> {
    match request.await {
        Ok(value) => return Some(value),
        Err(error) => run.received.failed(error.to_string()),
    }
    Box::pin(tokio::time::sleep(PAUSE_AFTER_ERROR)).await;
    None
}

/// A group's consumer in one broker set, over remoting.
struct Member {
    run: Arc<Run>,
    set_index: usize,
    group: String,
    client: Client,
}

impl Member {
    fn set(&self) -> &BrokerSet {
        &self.run.sets[self.set_index]
    }

    async fn call(&self, request: Frame) -> anyhow::Result<Frame> {
        Ok(self.client.call(&self.set().source, request, TIMEOUT).await?)
    }

    /// Keeps one pull open for each queue.
    async fn pull_all(self, offsets: Vec<i64>) {
        let pull_queue = async |(queue_id, mut offset)| loop {
            offset = or_pause(&self.run, self.pull(queue_id, offset)).await.unwrap_or(offset);
        };
        join_all((0..).zip(offsets).map(pull_queue)).await;
    }

    /// Commits what it has read before, and returns the next offset.
    async fn pull(&self, queue_id: i32, offset: i64) -> anyhow::Result<i64> {
        let header = PullMessageRequest {
            consumer_group: self.group.clone(),
            topic: self.run.args.common.topic.clone(),
            queue_id,
            queue_offset: offset,
            commit_offset: offset,
            max_msg_nums: BATCH,
            sys_flag: pull_sys_flag::SUBSCRIPTION | pull_sys_flag::SUSPEND | pull_sys_flag::COMMIT_OFFSET,
            suspend_timeout_millis: HOLD.as_millis() as i64,
            subscription: Some("*".into()),
            ..PullMessageRequest::default()
        };
        let answer = self.call(Frame::request(request::PULL_MESSAGE).with_header(&header)).await?;
        match answer.code {
            response::SUCCESS | response::PULL_NOT_FOUND | response::PULL_RETRY_IMMEDIATELY => {}
            code => bail!("a pull was answered {code}: {}", answer.remark.unwrap_or_default()),
        }
        for record in records(&answer.body) {
            self.run.count_receipt(record?.body);
        }
        Ok(answer.header::<PullMessageResponse>()?.next_begin_offset)
    }

    /// The acknowledgements of messages that one pop has taken from one queue.
    fn acks_of(&self, handle: ReceiptHandle, messages: &[Record<'_>]) -> impl Iterator<Item = Frame> {
        messages.iter().map(move |&Record { topic, queue_id, queue_offset: offset, .. }| {
            Frame::request(request::ACK_MESSAGE).with_header(&AckMessageRequest {
                consumer_group: self.group.clone(),
                topic: topic.to_owned(),
                queue_id,
                extra_info: handle.text(messages[0].queue_offset, topic, &self.set().name, queue_id, offset),
                offset,
            })
        })
    }
}

impl Acknowledging for Member {
    type Ack = Frame;

    async fn receive(&self) -> anyhow::Result<Vec<Frame>> {
        let header = PopMessageRequest {
            consumer_group: self.group.clone(),
            topic: self.run.args.common.topic.clone(),
            queue_id: -1,
            max_msg_nums: BATCH,
            invisible_time: INVISIBLE_MS,
            poll_time: HOLD.as_millis() as i64,
            born_time: Some(wall_ms()),
            ..PopMessageRequest::default()
        };
        let answer = self.call(Frame::request(request::POP_MESSAGE).with_header(&header)).await?;
        match answer.code {
            response::SUCCESS => {}
            response::POLLING_TIMEOUT | response::PULL_NOT_FOUND => return Ok(Vec::new()),
            code => bail!("a pop was answered {code}: {}", answer.remark.unwrap_or_default()),
        }
        let messages = records(&answer.body).collect::<Result<Vec<_>, _>>()?;
        messages.iter().for_each(|message| self.run.count_receipt(message.body));
        let PopMessageResponse { pop_time, invisible_time: invisible_ms, revive_queue_id, .. } = answer.header()?;
        let handle = ReceiptHandle { pop_time, invisible_ms, revive_queue_id };
        let by_queue = messages.chunk_by(|one, next| one.queue_id == next.queue_id);
        Ok(by_queue.flat_map(|messages| self.acks_of(handle, messages)).collect())
    }

    async fn ack(&self, ack: Frame) -> anyhow::Result<()> {
        let Frame { code, remark, .. } = self.call(ack).await?;
        ensure!(code == response::SUCCESS, "an acknowledgement was answered {code}: {}", remark.unwrap_or_default());
        Ok(())
    }
}

struct GrpcMember {
    run: Arc<Run>,
    group: String,
    endpoint: grpc::Endpoint,
}

impl Acknowledging for GrpcMember {
    type Ack = AckMessageEntry;

    async fn receive(&self) -> anyhow::Result<Vec<AckMessageEntry>> {
        let messages = self.endpoint.receive(&self.group, BATCH, HOLD).await?;
        messages.iter().for_each(|message| self.run.count_receipt(&message.body));
        Ok(messages.into_iter().map(grpc::ack_entry).collect())
    }

    async fn ack(&self, ack: AckMessageEntry) -> anyhow::Result<()> {
        self.endpoint.ack(&self.group, vec![ack]).await
    }
}
