//! Producers. Each keeps a number of sends under way until it is told to stop.

use super::access::Access;
use super::account::Sent;
use super::body::{MARK_SIZE, MessageId};
use super::meter::Meter;
use client::{Message, MessageQueue, Producer, ProducerOptions, SendStatus};
use futures_util::StreamExt;
use futures_util::future::try_join_all;
use futures_util::stream::FuturesUnordered;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// What to send, and how.
#[derive(Clone, Debug)]
pub struct Load {
    pub namesrv: Vec<String>,
    pub topic: String,
    /// The number of this run, which marks its messages.
    pub run: u32,
    pub size: usize,
    pub producers: u32,
    /// The number of sends under way, for each producer.
    pub inflight: usize,
    /// Messages per second over all producers. `None`: as fast as they are acknowledged.
    pub rate: Option<f64>,
    pub send_timeout: Duration,
    /// The queue of each producer, by its number modulo their count. If empty, each message goes to the next queue in
    /// turn.
    pub queues: Vec<MessageQueue>,
}

/// One producer, with connections of its own.
pub(super) trait Sender: Send + Sync + 'static {
    /// Sends the messages in one request. Returns the address that has acknowledged them.
    fn send(&self, bodies: impl Iterator<Item = Vec<u8>> + Send)
    -> impl Future<Output = anyhow::Result<String>> + Send;
}

pub(super) struct Remoting {
    producer: Producer,
    topic: String,
    queue: Option<MessageQueue>,
}

impl Sender for Remoting {
    async fn send(&self, bodies: impl Iterator<Item = Vec<u8>> + Send) -> anyhow::Result<String> {
        let messages: Vec<_> = bodies.map(|body| Message::new(&*self.topic, body)).collect();
        let result = match (messages.as_slice(), self.queue.as_ref()) {
            ([message], Some(queue)) => self.producer.send_to(message, queue).await?,
            ([message], None) => self.producer.send(message).await?,
            (batch, queue) => self.producer.send_batch(batch, queue).await?,
        };
        // Otherwise the message is stored, but not as safely as configured. That is no acknowledgement.
        anyhow::ensure!(result.status == SendStatus::SendOk, "{} answered {:?}", result.address, result.status);
        Ok(result.address)
    }
}

/// Runs all producers until `stop`, and then waits for the sends under way. The result is ordered by producer.
pub async fn run(load: Load, meter: Arc<Meter>, stop: CancellationToken) -> anyhow::Result<Vec<Sent>> {
    run_with(producers(&load, &Access::default()), load, 1, meter, stop).await
}

pub(super) fn producers(load: &Load, access: &Access) -> Vec<Remoting> {
    let options = ProducerOptions {
        group: "mqbench".into(),
        send_timeout: load.send_timeout,
        compress_over: 0, // compression would shrink the filling to almost nothing
        ..access.producer(load.namesrv.clone())
    };
    let sender = |number: usize| Remoting {
        producer: Producer::start(options.clone()),
        topic: load.topic.clone(),
        queue: load.queues.get(number % load.queues.len().max(1)).cloned(),
    };
    (0..load.producers as usize).map(sender).collect()
}

/// Does what [`run`] does, with these producers and `batch` messages in each send.
pub(super) async fn run_with(
    senders: Vec<impl Sender>,
    load: Load,
    batch: u32,
    meter: Arc<Meter>,
    stop: CancellationToken,
) -> anyhow::Result<Vec<Sent>> {
    let load = Arc::new(load);
    let start =
        |(sender, number)| tokio::spawn(produce(sender, load.clone(), batch, number, meter.clone(), stop.clone()));
    let tasks: Vec<_> = senders.into_iter().zip(0..).map(start).collect();
    Ok(try_join_all(tasks).await?)
}

async fn produce(
    sender: impl Sender,
    load: Arc<Load>,
    batch: u32,
    number: u32,
    meter: Arc<Meter>,
    stop: CancellationToken,
) -> Sent {
    let mut pace = Pace::new(load.rate.map(|it| it / f64::from(load.producers) / f64::from(batch)));
    let (run, size) = (load.run, load.size.max(MARK_SIZE));
    let mut sent = Sent::default();
    let mut under_way = FuturesUnordered::new();
    let mut stopped = std::pin::pin!(stop.cancelled());
    loop {
        let full = under_way.len() >= load.inflight;
        tokio::select! {
            biased;
            Some(outcome) = under_way.next() => record_outcome(&mut sent, &meter, size, outcome),
            () = &mut stopped => break,
            since = pace.turn(), if !full => {
                pace.taken();
                let sequences = sent.next_sequence..sent.next_sequence + u64::from(batch);
                sent.next_sequence = sequences.end;
                let body = move |sequence| MessageId { run, producer: number, sequence }.body(size);
                under_way.push(send(&sender, sequences, body, since));
            }
        }
    }
    while let Some(outcome) = under_way.next().await {
        record_outcome(&mut sent, &meter, size, outcome);
    }
    sent
}

/// What became of the messages of one send.
struct Outcome {
    sequences: Range<u64>,
    acknowledged_by: anyhow::Result<String>,
    latency: Duration,
}

async fn send(
    sender: &impl Sender,
    sequences: Range<u64>,
    body: impl Fn(u64) -> Vec<u8> + Send,
    since: Instant,
) -> Outcome {
    let acknowledged_by = sender.send(sequences.clone().map(body)).await;
    Outcome { sequences, acknowledged_by, latency: since.elapsed() }
}

fn record_outcome(sent: &mut Sent, meter: &Meter, size: usize, outcome: Outcome) {
    match outcome.acknowledged_by {
        Ok(address) => {
            let messages = outcome.sequences.end - outcome.sequences.start;
            meter.count(messages, outcome.latency, messages as usize * size, &address);
            outcome.sequences.for_each(|it| sent.acknowledged.push(it));
        }
        Err(error) => outcome.sequences.for_each(|_| meter.failed(error.to_string())),
    }
}

/// Decides when the next message is due. The latency counts from that time, so it includes the time in which a slow
/// server delays further sends.
struct Pace {
    period: Option<Duration>,
    due: Instant,
}

impl Pace {
    fn new(rate: Option<f64>) -> Pace {
        Pace { period: rate.map(|it| Duration::from_secs_f64(1.0 / it.max(1e-3))), due: Instant::now() }
    }

    /// Waits until the next message is due. Call [`Pace::taken`] when it is sent.
    async fn turn(&self) -> Instant {
        if self.period.is_none() {
            return Instant::now();
        }
        tokio::time::sleep_until(self.due).await;
        self.due
    }

    fn taken(&mut self) {
        self.due += self.period.unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_pace_makes_up_for_a_stall() {
        let mut pace = Pace::new(Some(1000.0));
        let start = pace.due;
        tokio::time::sleep(Duration::from_millis(20)).await;
        for turn in 0..20 {
            let due = pace.turn().await;
            assert_eq!(
                due - start,
                Duration::from_millis(turn),
                "latency counts from when it was due, not from when the stall ended"
            );
            pace.taken();
        }
    }

    #[tokio::test]
    async fn without_a_rate_it_is_always_our_turn() {
        let before = Instant::now();
        let pace = Pace::new(None);
        assert!(pace.turn().await >= before);
    }
}
