//! `mqbench consume`: reads every queue of a topic from its beginning.

use super::access::Access;
use super::args::{Common, ConsumeArgs};
use super::meter::Meter;
use super::{grpc, send};
use anyhow::{Context, bail};
use client::{Admin, ConsumerOptions, MessageQueue, PullConsumer, PullOutcome};
use futures_util::future::try_join_all;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// How long a reader waits at the end of a queue before it checks whether it is done.
const WAIT: Duration = Duration::from_millis(500);
/// The pause before a queue that cannot be read is tried again.
const PAUSE: Duration = Duration::from_millis(100);

pub async fn run(args: ConsumeArgs) -> anyhow::Result<ExitCode> {
    let common = &args.common;
    let (meter, stop) = (Arc::new(Meter::start()), node::shutdown::on_signals());
    let tasks = if args.grpc { receive(common, &meter, &stop).await? } else { pull(&args, &meter, &stop).await? };
    let done = CancellationToken::new();
    let finished = done.clone();
    let reading = tokio::spawn(async move { try_join_all(tasks).await.map(|_| finished.cancel()) });
    send::live(&meter, "read", common.duration.unwrap_or(Duration::MAX / 4), &done).await;
    let took = meter.elapsed();
    stop.cancel();
    reading.await?.context("a reader failed")?;
    let summary = meter.summary(took);
    common.format.print(&summary, &summary.text("read"))?;
    Ok(ExitCode::SUCCESS)
}

async fn pull(args: &ConsumeArgs, meter: &Arc<Meter>, stop: &CancellationToken) -> anyhow::Result<Vec<JoinHandle<()>>> {
    let common = &args.common;
    let readers = common.producers.unwrap_or(4) as usize;
    let options = Access::read(&common.access)?.consumer(common.nameservers()?);
    let options = ConsumerOptions { group: "mqbench".into(), ..options };
    let mut queues = PullConsumer::start(options.clone()).queues(&common.topic).await?;
    queues.truncate(args.queues.map_or(usize::MAX, |most| most as usize));
    if queues.is_empty() {
        bail!("topic {} has no readable queue", common.topic);
    }
    let tasks: Vec<_> = (0..readers.min(queues.len()))
        .map(|number| {
            let reader = Reader {
                consumer: PullConsumer::start(options.clone()),
                queues: queues.iter().skip(number).step_by(readers).cloned().collect(),
                batch: common.inflight.unwrap_or(32) as i32,
                size: common.size,
                to_the_end: common.duration.is_none(),
                meter: meter.clone(),
            };
            tokio::spawn(reader.run(stop.clone()))
        })
        .collect();
    Ok(tasks)
}

async fn receive(common: &Common, meter: &Arc<Meter>, stop: &CancellationToken) -> anyhow::Result<Vec<JoinHandle<()>>> {
    let access = Access::read(&common.access)?;
    let options = access.admin(common.nameservers()?);
    let (timeout, route) = (options.timeout + WAIT, Admin::new(options).topic_route(&common.topic).await?);
    let readers = route.broker_datas.len().max(common.producers.unwrap_or(4) as usize);
    let (batch, size, to_the_end) = (common.inflight.unwrap_or(32) as i32, common.size, common.duration.is_none());
    let start = |endpoint: grpc::Endpoint| {
        let (meter, stop, wait) = (meter.clone(), stop.clone(), if to_the_end { Duration::ZERO } else { WAIT });
        tokio::spawn(async move {
            while let Some(received) = stop.run_until_cancelled(endpoint.consume(batch, wait, size, &meter)).await {
                match received {
                    Ok(has_read) if has_read || !to_the_end => {}
                    Ok(_) => return,
                    Err(error) => return meter.failed(error.to_string()),
                }
            }
        })
    };
    Ok(grpc::connect(&route, &common.topic, readers, timeout, &access).await?.into_iter().map(start).collect())
}

struct Reader {
    consumer: PullConsumer,
    queues: Vec<MessageQueue>,
    batch: i32,
    /// The size in bytes that all bodies should have.
    size: Option<usize>,
    /// Whether to stop at the end that each queue has when it is first reached.
    to_the_end: bool,
    meter: Arc<Meter>,
}

impl Reader {
    async fn run(self, stop: CancellationToken) {
        let mut positions: Vec<(MessageQueue, i64)> = self.queues.iter().map(|it| (it.clone(), 0)).collect();
        while !positions.is_empty() && !stop.is_cancelled() {
            let mut open = Vec::with_capacity(positions.len());
            for (queue, offset) in positions {
                tokio::select! {
                    () = stop.cancelled() => return,
                    next = self.pull(&queue, offset) => open.extend(next.map(|next| (queue, next))),
                }
            }
            positions = open;
        }
    }

    /// Pulls once. Returns the next offset, or `None` when the queue is done.
    async fn pull(&self, queue: &MessageQueue, offset: i64) -> Option<i64> {
        // A reader that waits at one queue cannot read its others.
        let wait = if self.to_the_end || self.queues.len() > 1 { Duration::ZERO } else { WAIT };
        let since = Instant::now();
        match self.consumer.pull(queue, offset, self.batch, wait).await {
            Ok(PullOutcome::Found { messages, next, .. }) => {
                let sizes = messages.iter().map(|it| it.body.len());
                self.meter.read(since.elapsed(), sizes, self.size, &queue.broker_name);
                Some(next)
            }
            Ok(PullOutcome::NoNewMessage { .. }) if self.to_the_end => None,
            Ok(outcome) => {
                tokio::time::sleep(Duration::from_millis(5)).await;
                Some(outcome.next())
            }
            Err(error) => {
                self.meter.failed(error.to_string());
                tokio::time::sleep(PAUSE).await;
                Some(offset)
            }
        }
    }
}
