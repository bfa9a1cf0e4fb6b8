//! Joins the brokers' last hour into that of the cluster, for the graphs.

use super::Options;
use super::topology::{Server, Topology};
use axum::body::Bytes;
use futures_util::{StreamExt, stream};
use node::clock::wall_ms;
use proto::body::{TREND_PERIOD_MS, TrendSample};
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

/// All browsers share the cluster's trends for this time.
const FRESH_FOR: Duration = Duration::from_secs(2);
/// For one broker, and for all.
const TIMEOUT: Duration = Duration::from_millis(1500);
const DEADLINE: Duration = Duration::from_secs(5);
const CONNECTIONS: usize = 8;
/// Of one broker's answer. Anybody may have registered it.
const MOST_BYTES: u64 = 256 << 10;
const MOST_POINTS: usize = 720;
/// Periods by which the clocks of a broker and of the console may differ.
const CLOCK_TOLERANCE: i64 = 60;

/// The cluster in one period.
#[derive(Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Point {
    at_ms: i64,
    sent: f32,
    fetched: f32,
    send_p99_ms: Option<f32>,
    lag_seconds: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    slowest_group: Option<String>,
    disk: f32,
}

/// The last answer, and when it expires.
#[derive(Default)]
pub(super) struct Cache(Mutex<Option<(Bytes, Instant)>>);

impl Cache {
    pub async fn get(&self, topology: &Topology, options: &Options) -> Bytes {
        let mut last = self.0.lock().await;
        if let Some((json, _)) = last.as_ref().filter(|(_, expires)| *expires > Instant::now()) {
            return json.clone();
        }
        let json = Bytes::from(proto::json::to_vec(&of_cluster(topology, options, None).await));
        last.insert((json, Instant::now() + FRESH_FOR)).0.clone()
    }
}

/// With a `group`, whose name has to be valid, the lag is that group's. Brokers that do not answer are left out.
pub(super) async fn of_cluster(topology: &Topology, options: &Options, group: Option<&str>) -> Vec<Point> {
    let path = &group.map_or("/trends.json".to_owned(), |group| format!("/trends.json?group={group}"));
    let ask = async |broker: &Server| {
        let body = timeout(TIMEOUT, options.fetch(&broker.address, path, MOST_BYTES)).await.ok()?.ok()??;
        Some((
            broker.status["brokerName"].to_string(),
            of_last_hour(&serde_json::from_slice::<Vec<_>>(&body).ok()?, wall_ms()),
        ))
    };
    let answers = stream::iter(topology.brokers().map(ask)).buffer_unordered(CONNECTIONS);
    joined(answers.take_until(tokio::time::sleep(DEADLINE)).filter_map(std::future::ready).collect().await)
}

/// Samples at other times would displace those of the other brokers, and each such time takes memory of its own.
fn of_last_hour(samples: &[TrendSample], now_ms: i64) -> Vec<TrendSample> {
    let ages = -CLOCK_TOLERANCE..=MOST_POINTS as i64 + CLOCK_TOLERANCE;
    let age = |sample: &TrendSample| now_ms / TREND_PERIOD_MS - sample.at_ms / TREND_PERIOD_MS;
    let belongs = |sample: &&TrendSample| sample.at_ms % TREND_PERIOD_MS == 0 && ages.contains(&age(sample));
    samples.iter().filter(belongs).take(MOST_POINTS).cloned().collect()
}

/// Takes the samples of each replica, with the name of its set.
fn joined(replicas: Vec<(String, Vec<TrendSample>)>) -> Vec<Point> {
    let mut periods = BTreeMap::<i64, BTreeMap<&str, Vec<&TrendSample>>>::new();
    for (set, samples) in &replicas {
        for sample in samples {
            periods.entry(sample.at_ms).or_default().entry(set).or_default().push(sample);
        }
    }
    let point = |(at_ms, sets): (&i64, &BTreeMap<_, Vec<&TrendSample>>)| {
        let all = || sets.values().flatten();
        let of_sets = || sets.values().filter_map(|replicas| representative(replicas));
        Point {
            at_ms: *at_ms,
            sent: of_sets().map(|sample| sample.stored_per_second).sum(),
            fetched: all().map(|sample| sample.fetched_per_second).sum(),
            send_p99_ms: all().filter_map(|sample| sample.send_p99_ms).reduce(f32::max),
            lag_seconds: of_sets().map(|sample| sample.lag_seconds).try_fold(0, |most, lag| Some(lag?.max(most))),
            slowest_group: of_sets().max_by_key(|sample| sample.lag_seconds).and_then(|it| it.slowest_group.clone()),
            disk: all().map(|sample| sample.disk_used_ratio).fold(0.0, f32::max),
        }
    };
    periods.iter().skip(periods.len().saturating_sub(MOST_POINTS)).map(point).collect()
}

/// The master, if it has lived to tell. Otherwise the slave that has stored least, because one that catches up stores
/// more than was sent.
fn representative<'a>(replicas: &[&'a TrendSample]) -> Option<&'a TrendSample> {
    let masters = replicas.iter().filter(|sample| sample.is_master);
    let by_rate =
        |one: &&&TrendSample, other: &&&TrendSample| one.stored_per_second.total_cmp(&other.stored_per_second);
    masters.max_by(by_rate).or_else(|| replicas.iter().min_by(by_rate)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_adds_only_the_periods_of_the_last_hour() {
        const HOUR: i64 = 3_600_000;
        let now = 1000 * HOUR;
        let kept = |times: &[i64]| -> Vec<i64> {
            let samples: Vec<_> = times.iter().map(|&at_ms| TrendSample { at_ms, ..TrendSample::default() }).collect();
            of_last_hour(&samples, now + 1).iter().map(|sample| sample.at_ms).collect()
        };
        let times = [i64::MIN, now - 2 * HOUR, now - HOUR, now - 1, now, now + TREND_PERIOD_MS, now + HOUR, i64::MAX];
        assert_eq!(kept(&times), [now - HOUR, now, now + TREND_PERIOD_MS]);
        assert_eq!(kept(&[now; 10_000]).len(), MOST_POINTS);
    }

    #[test]
    fn a_message_counts_once_also_where_its_master_has_died_since() {
        let sample = |at_ms, is_master, stored_per_second| TrendSample {
            at_ms,
            is_master,
            stored_per_second,
            fetched_per_second: 1.0,
            lag_seconds: Some(stored_per_second as u32),
            ..TrendSample::default()
        };
        let points = joined(vec![
            ("a".into(), vec![sample(5, false, 10.0), sample(10, true, 20.0)]),
            ("a".into(), vec![sample(5, false, 900.0), sample(10, false, 19.0)]),
            ("b".into(), vec![sample(10, true, 3.0)]),
        ]);
        let point =
            |at_ms, sent, fetched, lag| Point { at_ms, sent, fetched, lag_seconds: Some(lag), ..Point::default() };
        assert_eq!(points, [point(5, 10.0, 2.0, 10), point(10, 23.0, 3.0, 20)]);
    }
}
