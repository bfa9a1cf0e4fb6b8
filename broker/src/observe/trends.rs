//! Keeps the last hour of rates, latencies and lags for the console's graphs, and serves it as `/trends.json`.
//!
//! Slaves keep theirs too, because a master that dies takes its own along.

mod hour;
mod latencies;
pub(crate) mod record;

use super::lag;
use crate::server::Server;
use config::disk_space;
use node::clock::wall_ms;
use proto::body::{TREND_PERIOD_MS, TrendSample};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// A look at all groups is followed by a pause that is so many times as long.
const REST: u32 = 100;

/// The counters of a broker at one time.
struct Reading {
    at: Instant,
    stored: u64,
    fetched: u64,
}

impl Reading {
    fn of(Server { broker, .. }: &Server) -> Reading {
        let (stored, fetched) = (broker.store.dispatched_records(), broker.replica.statistics.all_fetched.messages());
        Reading { at: Instant::now(), stored, fetched }
    }
}

pub async fn run(server: Arc<Server>, stop: CancellationToken) {
    stop.run_until_cancelled(sample(server)).await;
}

async fn sample(server: Arc<Server>) {
    let (mut last, mut next_lags) = (Reading::of(&server), Instant::now());
    loop {
        let at_ms = (wall_ms() + TREND_PERIOD_MS / 10) / TREND_PERIOD_MS * TREND_PERIOD_MS + TREND_PERIOD_MS;
        tokio::time::sleep(Duration::from_millis((at_ms - wall_ms()).clamp(0, 2 * TREND_PERIOD_MS) as u64)).await;
        let reading = Reading::of(&server);
        let per_second = |count: u64| (count as f32 / (reading.at - last.at).as_secs_f32() * 10.0).round() / 10.0;
        let mut sample = TrendSample {
            at_ms,
            is_master: server.broker.replica.is_master(),
            stored_per_second: per_second(reading.stored - last.stored),
            fetched_per_second: per_second(reading.fetched - last.fetched),
            send_p99_ms: server.trends.send_latencies.take_p99().map(|p99| p99.as_micros() as f32 / 1000.0),
            ..TrendSample::default()
        };
        let (broker, wants_lags) = (server.broker.clone(), reading.at >= next_lags);
        let look = move || {
            let lags = wants_lags.then(|| lag::sample(&broker, at_ms));
            (disk_space::fullest(&broker.config).0.used_ratio(), lags)
        };
        let Ok((disk_used_ratio, lags)) = node::task::computing(look).await else { return };
        if wants_lags {
            next_lags = reading.at + reading.at.elapsed() * REST;
        }
        sample.disk_used_ratio = disk_used_ratio as f32;
        server.trends.hour.lock().add(sample, lags);
        last = reading;
    }
}
