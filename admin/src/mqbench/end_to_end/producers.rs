//! The producers of a run. Each sends to all queues in turn.

use super::{BrokerSet, PRODUCERS, Run};
use crate::mqbench::args::Keys;
use anyhow::ensure;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use node::clock::wall_ms;
use node::remoting::{Client, ClientOptions};
use proto::code::{request, response};
use proto::header::SendMessageRequest;
use proto::properties;
use proto::remoting::Frame;
use proto::topic::AUTO_CREATE_TOPIC_KEY_TOPIC;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

const LOOPBACK_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const IN_FLIGHT: u32 = 16;
/// At a fixed rate, producers should not have to wait for answers.
const IN_FLIGHT_AT_RATE: u32 = 4096;

pub(super) async fn start(run: &Arc<Run>, tasks: &mut JoinSet<()>) -> anyhow::Result<()> {
    let source = run.source(run.args.producer_address, LOOPBACK_ADDRESS);
    let options = ClientOptions { source, ..run.access.remoting() };
    let mut clocks = Vec::new();
    for number in 0..run.args.common.producers.unwrap_or(PRODUCERS) {
        let client = Client::new(options.clone());
        for set in &run.sets {
            client.connection(&set.master).await?;
        }
        let (clock, ticks) = mpsc::channel(1);
        clocks.push(clock);
        tasks.spawn(Producer { run: run.clone(), client, number }.produce(run.args.sending.rate.map(|_| ticks)));
    }
    if let Some(rate) = run.args.sending.rate {
        std::thread::Builder::new().name("clock".into()).spawn(move || tick(&clocks, rate))?;
    }
    Ok(())
}

/// Tells the producers in turn when a message is due, until they end. Tokio's timers would be up to a millisecond late,
/// which is more than a message takes. Latencies count from these times, so they include each wait of this thread.
fn tick(clocks: &[mpsc::Sender<Instant>], rate: f64) {
    let began = Instant::now();
    for (clock, number) in clocks.iter().cycle().zip(0_u64..) {
        let due = began + Duration::from_secs_f64(number as f64 / rate);
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        if clock.blocking_send(due).is_err() {
            return;
        }
    }
}

struct Producer {
    run: Arc<Run>,
    client: Client,
    number: u32,
}

impl Producer {
    /// Without `ticks` a message is due as soon as there is room for it.
    async fn produce(self, mut ticks: Option<mpsc::Receiver<Instant>>) {
        let usual = if ticks.is_some() { IN_FLIGHT_AT_RATE } else { IN_FLIGHT };
        let in_flight = self.run.args.common.inflight.unwrap_or(usual) as usize;
        let queues: Vec<_> = self.run.sets.iter().flat_map(|set| (0..set.queues).map(move |id| (set, id))).collect();
        let first_queue = rand::random_range(0..queues.len());
        let mut under_way = FuturesUnordered::new();
        for (sequence, (set, queue_id)) in queues.iter().cycle().skip(first_queue).enumerate() {
            let due = loop {
                let next = async {
                    match &mut ticks {
                        Some(ticks) => ticks.recv().await,
                        None => Some(Instant::now()),
                    }
                };
                let has_room = under_way.len() < in_flight;
                tokio::select! {
                    biased;
                    Some(()) = under_way.next() => {}
                    due = next, if has_room => break due,
                }
            };
            let Some(due) = due.filter(|_| self.run.outstanding.begin_send()) else { break };
            under_way.push(self.send(set, self.request(*queue_id, sequence, due), due));
        }
        under_way.count().await;
    }

    async fn send(&self, set: &BrokerSet, request: Frame, due: Instant) {
        let bytes = request.body.len();
        let acknowledged = async {
            let answer = self.client.call(&set.master, request, self.run.args.sending.send_timeout).await?;
            ensure!(answer.code == response::SUCCESS, "code {}: {}", answer.code, answer.remark.unwrap_or_default());
            Ok(())
        };
        let outcome = acknowledged.await;
        match &outcome {
            Ok(()) => self.run.sent.acknowledged(due.elapsed(), bytes, ""),
            Err(error) => self.run.sent.failed(error.to_string()),
        }
        self.run.outstanding.answered(if outcome.is_ok() { self.run.args.groups } else { 0 });
    }

    fn request(&self, queue_id: i32, sequence: usize, due: Instant) -> Frame {
        let id = node::unique_key::next(LOOPBACK_ADDRESS.into());
        let key = match self.run.args.keys {
            Keys::Random => Some(format!("{:032x}", rand::random::<u128>())),
            Keys::Counting => Some(format!("{:016}{sequence:016}", self.number)),
            Keys::None => None,
        };
        let keys = key.as_deref().map(|key| (properties::KEYS, key));
        let own = [(properties::UNIQ_KEY, id.as_str()), (properties::WAIT, "true")];
        let header = SendMessageRequest {
            producer_group: "mqbench".into(),
            topic: self.run.args.common.topic.clone(),
            default_topic: AUTO_CREATE_TOPIC_KEY_TOPIC.into(),
            queue_id,
            born_timestamp: wall_ms(),
            properties: Some(properties::build(keys.into_iter().chain(own))),
            ..SendMessageRequest::default()
        };
        Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(self.run.stamps.body(due))
    }
}
