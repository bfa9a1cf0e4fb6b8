//! Producers that send all the time, and what they see in single periods.

use admin::mqbench::load::{self, Load};
use admin::mqbench::meter::Meter;
use admin::mqbench::report::millis;
use admin::mqbench::topic;
use anyhow::ensure;
use client::Admin;
use client::routing::Aliases;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio_util::sync::{CancellationToken, DropGuard};

const SIZE: usize = 1024;
pub const PRODUCERS: u32 = 4;
const INFLIGHT: usize = 64;
pub const SEND_TIMEOUT: Duration = Duration::from_secs(3);
/// The load runs for so long before each measurement, until caches and connections are warm.
const WARM_UP: Duration = Duration::from_secs(1);
/// The length of a measurement that waits for nothing else.
pub const MEASURED: Duration = Duration::from_secs(3);

/// What the producers have seen in a period.
#[derive(Clone, Copy, Debug)]
pub struct Seen {
    /// Acknowledged messages per second.
    pub per_second: f64,
    pub p99_ms: f64,
    pub longest_ms: f64,
    /// Sends that have failed since the load began.
    pub failed: u64,
}

/// Sends until it is dropped.
pub struct SteadyLoad {
    meter: Arc<Meter>,
    sending: JoinHandle<anyhow::Result<()>>,
    stop: DropGuard,
}

impl SteadyLoad {
    /// Returns when the load is warm. `rate` is in messages per second over all producers. `None`: as fast as they are
    /// acknowledged.
    pub async fn start(namesrv: &[String], topic: &str, rate: Option<f64>, aliases: Aliases) -> SteadyLoad {
        let load = Load {
            namesrv: namesrv.to_vec(),
            topic: topic.to_owned(),
            run: rand::random(),
            size: SIZE,
            producers: PRODUCERS,
            inflight: INFLIGHT,
            rate,
            send_timeout: SEND_TIMEOUT,
            queues: Vec::new(),
            aliases,
        };
        let (meter, stop) = (Arc::new(Meter::start()), CancellationToken::new());
        let (shared, stopped) = (meter.clone(), stop.clone());
        let sending = tokio::spawn(async move { load::run(load, shared, stopped).await.map(drop) });
        let load = SteadyLoad { meter, sending, stop: stop.drop_guard() };
        tokio::time::sleep(WARM_UP).await;
        load
    }

    /// Sends half as many messages as the cluster accepts, to a topic of its own.
    pub async fn at_half_speed(admin: &Admin, namesrv: &[String]) -> anyhow::Result<SteadyLoad> {
        const TOPIC: &str = "half-load";
        topic::ensure(admin, TOPIC, PRODUCERS).await?;
        let full = full_speed(namesrv, TOPIC, Aliases::Ignored).await?;
        Ok(SteadyLoad::start(namesrv, TOPIC, Some(full.per_second / 2.0), Aliases::Ignored).await)
    }

    /// Measures while `work` lasts. Fails if no message is acknowledged meanwhile.
    pub async fn during<T>(&self, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<(T, Seen)> {
        self.meter.second(); // what came before does not count
        let began = Instant::now();
        let done = work.await?;
        let (took, seen) = (began.elapsed(), self.meter.second());
        let error = seen.last_error.unwrap_or_default();
        ensure!(seen.acked > 0, "no message was acknowledged: {error}");
        let per_second = (seen.acked as f64 / took.as_secs_f64()).round();
        let [p99_ms, longest_ms] = [seen.p99_us, seen.max_us].map(|it| millis(Duration::from_micros(it)));
        Ok((done, Seen { per_second, p99_ms, longest_ms, failed: seen.errors }))
    }

    /// Measures for some seconds.
    pub async fn measure(&self) -> anyhow::Result<Seen> {
        let waiting = async {
            tokio::time::sleep(MEASURED).await;
            anyhow::Ok(())
        };
        Ok(self.during(waiting).await?.1)
    }

    /// Stops the producers, and waits for the sends under way.
    pub async fn end(self) -> anyhow::Result<()> {
        drop(self.stop);
        self.sending.await?
    }
}

/// Sends as fast as possible for some seconds.
pub async fn full_speed(namesrv: &[String], topic: &str, aliases: Aliases) -> anyhow::Result<Seen> {
    let load = SteadyLoad::start(namesrv, topic, None, aliases).await;
    let seen = load.measure().await?;
    load.end().await?;
    Ok(seen)
}
