//! The metrics of messages. Those that RocketMQ also has keep its names; all others begin with `baton_`.

mod appended;

use appended::Appended;
use node::metrics::{Counters, Labels, Latencies, Registry, as_micros, micros};
use parking_lot::RwLock;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use proto::body::SkipReason;
use proto::light_queue;
use proto::message::Message;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Series with a topic and a group. Clients choose both, and series stay until the process ends.
const MOST_PAIRS: usize = 50_000;

/// Counters and histograms that operations update.
#[derive(Debug)]
pub struct Metrics {
    appended: Appended,
    messages_out: Counters,
    throughput_out: Counters,
    /// The series of both by topic and group, so that a read builds no labels.
    out: RwLock<BTreeMap<String, BTreeMap<String, [Counter; 2]>>>,
    /// How many pairs of a topic and a group have asked for a series.
    pairs: AtomicUsize,
    delivered: Counter,
    pub repeats: Counter,
    lookups: Counters,
    timer_lateness: Histogram,
    dead_letters: Counters,
    skips: Counters,
    limited: Counters,
    pub pack_read_bytes: Counter,
    pub pack_written_bytes: Counter,
    commits: Counters,
    rollbacks: Counters,
    commit_latency: Latencies,
    get_latency: Histogram,
}

/// A histogram with RocketMQ's buckets, from 1 ms to 10 s.
pub fn millis() -> Histogram {
    Histogram::new([1.0, 3.0, 5.0, 7.0, 10.0, 100.0, 1_000.0, 2_000.0, 3_000.0, 5_000.0, 10_000.0])
}

/// A histogram with RocketMQ's buckets for transactions, from 5 s to a day.
fn ages() -> Histogram {
    Histogram::new([5.0, 60.0, 600.0, 3_600.0, 43_200.0, 86_400.0])
}

fn lookup_label(is_found: bool) -> Vec<(&'static str, String)> {
    vec![("outcome", if is_found { "found" } else { "absent" }.to_owned())]
}

impl Metrics {
    pub fn new(registry: &mut Registry) -> Metrics {
        let it = Metrics {
            appended: Appended::new(registry),
            messages_out: Counters::default(),
            throughput_out: Counters::default(),
            out: RwLock::default(),
            pairs: AtomicUsize::new(0),
            delivered: Counter::default(),
            repeats: Counter::default(),
            lookups: Counters::default(),
            timer_lateness: millis(),
            dead_letters: Counters::default(),
            skips: Counters::default(),
            limited: Counters::default(),
            pack_read_bytes: Counter::default(),
            pack_written_bytes: Counter::default(),
            commits: Counters::default(),
            rollbacks: Counters::default(),
            commit_latency: Latencies::new_with_constructor(ages),
            get_latency: micros(),
        };
        registry.register("rocketmq_messages_out", "Messages handed to consumers", it.messages_out.clone());
        registry.register("rocketmq_throughput_out", "Bytes handed to consumers", it.throughput_out.clone());
        let help = "Messages that a client has repeated, and that were not stored again";
        registry.register("baton_deduplicated_messages", help, it.repeats.clone());
        let help = "Sends that a slave or a proxy has repeated, by whether this master's log had them";
        registry.register("baton_forward_resolved", help, it.lookups.clone());
        // Otherwise Prometheus would not see the first event as a rise.
        [true, false].into_iter().for_each(|is_found| drop(it.lookups.get_or_create(&lookup_label(is_found))));
        let help = "Delayed messages that were delivered to their topics";
        registry.register("baton_delayed_messages_delivered", help, it.delivered.clone());
        let help = "From the time that a producer has chosen for a message until it is appended to its topic";
        registry.register("baton_timer_lateness_milliseconds", help, it.timer_lateness.clone());
        let help = "Messages that a group failed to consume too often";
        registry.register("rocketmq_send_to_dlq_messages", help, it.dead_letters.clone());
        let help = "Messages that a group was moved past without a delivery";
        registry.register("baton_skipped_messages", help, it.skips.clone());
        // Prometheus' `increase` does not see the first event of a counter that begins with it.
        SkipReason::ALL.into_iter().for_each(|reason| drop(it.skipped(reason)));
        registry.register("baton_limited_sends", "Sends that a limit has refused", it.limited.clone());
        registry.register("baton_pack_read_bytes", "Bytes read from packs, unpacked", it.pack_read_bytes.clone());
        registry.register("baton_pack_written_bytes", "Bytes of new packs, as stored", it.pack_written_bytes.clone());
        registry.register("rocketmq_commit_messages", "Transactions committed", it.commits.clone());
        registry.register("rocketmq_rollback_messages", "Transactions rolled back", it.rollbacks.clone());
        let help = "Seconds from the birth of a transactional message to its commit";
        registry.register("rocketmq_finish_message_latency", help, it.commit_latency.clone());
        let help = "Time to read messages for one pull";
        registry.register("baton_get_latency_microseconds", help, it.get_latency.clone());
        it
    }

    /// All of `messages` count as the type of the first.
    pub fn put(&self, topic: &str, messages: &[Message]) {
        self.appended.count(topic, messages, || labels(topic));
    }

    /// Removes the series of a deleted topic. `groups` are those that may have read it.
    pub fn forget<'a>(&self, topic: &str, groups: impl Iterator<Item = &'a str>) {
        let mut labels = labels(topic);
        self.appended.forget(topic);
        let mut out = self.out.write();
        out.remove(topic);
        for counters in [&self.commits, &self.rollbacks] {
            counters.remove(&labels);
        }
        self.commit_latency.remove(&labels);
        for group in groups {
            labels.push(("consumer_group", group.to_owned()));
            for counters in [&self.messages_out, &self.throughput_out, &self.dead_letters] {
                counters.remove(&labels);
            }
            labels.pop();
        }
    }

    pub fn looked_up(&self, is_found: bool) {
        self.lookups.get_or_create(&lookup_label(is_found)).inc();
    }

    pub fn delivered(&self, messages: usize) {
        self.delivered.inc_by(messages as u64);
    }

    pub fn timer_delivered(&self, late_ms: i64) {
        self.timer_lateness.observe(late_ms.max(0) as f64);
    }

    /// A message was committed at this age in ms.
    pub fn committed(&self, topic: &str, age_ms: i64) {
        let labels = labels(topic);
        self.commits.get_or_create(&labels).inc();
        self.commit_latency.get_or_create(&labels).observe(age_ms.max(0) as f64 / 1000.0);
    }

    pub fn rolled_back(&self, topic: &str) {
        self.rollbacks.get_or_create(&labels(topic)).inc();
    }

    pub fn skipped(&self, reason: SkipReason) -> Counter {
        self.skips.get_or_create_owned(&vec![("reason", reason.name().to_owned())])
    }

    /// `kind` says whether `name` is that of a topic or of a user.
    pub fn limited(&self, kind: &'static str, name: &str, limit: &str) {
        self.limited.get_or_create(&vec![(kind, name.to_owned()), ("limit", limit.to_owned())]).inc();
    }

    pub fn dead_letter(&self, topic: &str, group: &str) {
        self.dead_letters_of(topic, group).inc();
    }

    /// The counter of a group's dead letters. Creates it at 0 if there is none yet.
    pub fn dead_letters_of(&self, topic: &str, group: &str) -> Counter {
        self.dead_letters.get_or_create(&self.pair_labels(&self.dead_letters, topic, group)).clone()
    }

    /// The labels of a topic and a group. Once there are [`MOST_PAIRS`], all further pairs share one series.
    fn pair_labels(&self, counters: &Counters, topic: &str, group: &str) -> Labels {
        let of = |topic, group: &str| labels(topic).into_iter().chain([("consumer_group", group.to_owned())]).collect();
        let own = of(topic, group);
        let is_known = counters.get(&own).is_some();
        if is_known || self.pairs.fetch_add(1, Ordering::Relaxed) < MOST_PAIRS { own } else { of("%OTHER%", "%OTHER%") }
    }

    /// All light queues share a label, as do the groups with their prefix. Each client may have its own, and metrics
    /// stay until the process ends.
    pub fn got(&self, topic: &str, group: &str, messages: usize, bytes: usize, took: Duration) {
        self.get_latency.observe(as_micros(took));
        let [topic, group] = [topic, group].map(|it| if light_queue::is_light(it) { light_queue::PREFIX } else { it });
        if messages == 0 {
            return;
        }
        let count = |series: &[Counter; 2]| _ = (series[0].inc_by(messages as u64), series[1].inc_by(bytes as u64));
        if let Some(series) = self.out.read().get(topic).and_then(|it| it.get(group)) {
            return count(series);
        }
        let (mut out, labels) = (self.out.write(), self.pair_labels(&self.messages_out, topic, group));
        let series = [&self.messages_out, &self.throughput_out].map(|it| it.get_or_create_owned(&labels));
        count(&series);
        if self.pairs.load(Ordering::Relaxed) < MOST_PAIRS {
            out.entry(topic.to_owned()).or_default().insert(group.to_owned(), series);
        }
    }
}

pub fn labels(topic: &str) -> Labels {
    vec![("topic", topic.to_owned()), ("is_system", proto::topic::is_system_topic(topic).to_string())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_cannot_make_series_without_end() {
        let metrics = Metrics::new(&mut Registry::default());
        (0..MOST_PAIRS + 10).for_each(|group| metrics.got("T", &group.to_string(), 1, 1, Duration::ZERO));
        let further = metrics.pair_labels(&metrics.messages_out, "T", "one more");
        assert_eq!(metrics.messages_out.get_or_create(&further).get(), 10);
    }
}
