//! Measures how late timers are delivered while a million others wait, and how long the broker then needs to restart.

use super::Scenario;
use super::broker::{Broker, Clients};
use super::requests::{deliver_at, pull, send};
use super::sending::{PRODUCERS_AT_WORK, QUEUES};
use crate::rate::{self, Work};
use crate::rounds::Place;
use crate::table::Figures;
use admin::mqbench::report::{latencies, millis, record};
use anyhow::Context;
use hdrhistogram::Histogram;
use node::clock::wall_ms;
use node::remoting::ClientOptions;
use proto::code::response;
use proto::header::PullMessageResponse;
use proto::message::records;
use std::sync::Arc;
use std::time::Duration;

const PENDING: u64 = 1_000_000;
/// The waiting timers are due within the hour after this time.
const FAR_MS: i64 = 24 * 3_600_000;
const HOUR_MS: u64 = 3_600_000;
/// Timers whose lateness is measured, and the pause between two of them.
const MEASURED: u64 = 1_000;
const PAUSE: Duration = Duration::from_millis(10);
const SOON_MS: i64 = 2_000;
const TOPIC: &str = "features-timers";
const FAR_TOPIC: &str = "features-timers-far";
const GROUP: &str = "features-timers";
const HOLD: Duration = Duration::from_secs(5);

struct Waiting {
    clients: Clients,
    from: i64,
}

impl Work for Waiting {
    async fn once(&self, worker: usize, number: u64) -> anyhow::Result<u64> {
        let due = self.from + (number * 7_919 % HOUR_MS) as i64;
        let queue_id = (number % QUEUES as u64) as i32;
        self.clients.succeed(worker, send(FAR_TOPIC, queue_id, &deliver_at(due), "timer")).await?;
        Ok(1)
    }
}

pub(super) async fn measure(place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let mut broker = Broker::start(place, "broker", &[], ClientOptions::default()).await?;
    let clients = broker.clients.clone();
    let waiting = Waiting { clients: clients.clone(), from: wall_ms() + FAR_MS };
    rate::repeat(Arc::new(waiting), PRODUCERS_AT_WORK, PENDING).await?;
    // This message creates the topic.
    clients.succeed(0, send(TOPIC, 0, "", wall_ms().to_string())).await?;
    let ((), late) = tokio::try_join!(send_timers(&clients), receive(&clients))?;
    let ms = |quantile| millis(Duration::from_micros(late.value_at_quantile(quantile)));
    let restart = broker.restart().await?;
    let mut add = |name, unit, value| figures.add(Scenario::Timers, name, unit, value);
    add("p50 of the lateness", "ms", ms(0.5));
    add("p99 of the lateness", "ms", ms(0.99));
    add("restart → accepts a send", "ms", millis(restart));
    add("idle RSS of the broker", "MiB", broker.idle_mib().await?);
    Ok(())
}

/// The body of each message is the time at which it is due.
async fn send_timers(clients: &Clients) -> anyhow::Result<()> {
    for _ in 0..MEASURED {
        let due = wall_ms() + SOON_MS;
        clients.succeed(0, send(TOPIC, 0, &deliver_at(due), due.to_string())).await?;
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

async fn receive(clients: &Clients) -> anyhow::Result<Histogram<u64>> {
    // The first message was none.
    let (mut late, mut offset) = (latencies(), 1);
    while late.len() < MEASURED {
        // A client of its own: a pull that waits holds up no sends.
        let answer = clients.call(1, pull(GROUP, TOPIC, 0, offset, HOLD)).await?;
        if answer.code != response::SUCCESS {
            continue;
        }
        let now = wall_ms();
        for message in records(&answer.body) {
            let due: i64 = std::str::from_utf8(message?.body)?.parse().context("a message that was not sent here")?;
            record(&mut late, Duration::from_millis((now - due).max(0) as u64));
        }
        offset = answer.header::<PullMessageResponse>()?.next_begin_offset;
    }
    Ok(late)
}
