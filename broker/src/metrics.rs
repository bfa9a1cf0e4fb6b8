//! Serves `/metrics` of a broker. Metrics that RocketMQ also has keep its names; all others begin with `baton_`.

mod lag;
pub(crate) mod page;

use crate::forward::metrics::ForwardMetrics;
use node::metrics::{Counters, Labels, Latencies, Registry, as_micros, micros};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use proto::code::{request, response};
use proto::light_queue;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Series with a topic and a group. Clients choose both, and series stay until the process ends.
const MOST_PAIRS: usize = 50_000;

/// Counters and histograms that requests update. [`page`] reads all other values when it is asked.
#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
    constant: [(&'static str, String); 3],
    messages_in: Counters,
    throughput_in: Counters,
    messages_out: Counters,
    throughput_out: Counters,
    /// How many pairs of a topic and a group have asked for a series.
    pairs: AtomicUsize,
    alias_sends: Counter,
    delivered: Counter,
    timer_lateness: Histogram,
    dead_letters: Counters,
    commits: Counters,
    rollbacks: Counters,
    commit_latency: Latencies,
    rpc_latency: Latencies,
    put_latency: Histogram,
    get_latency: Histogram,
    pub forward: ForwardMetrics,
    /// Uncompressed size of the last registration with a nameserver.
    pub registration_bytes: AtomicUsize,
}

/// A histogram with RocketMQ's buckets, from 1 ms to 10 s.
fn millis() -> Histogram {
    Histogram::new([1.0, 3.0, 5.0, 7.0, 10.0, 100.0, 1_000.0, 2_000.0, 3_000.0, 5_000.0, 10_000.0])
}

/// A histogram with RocketMQ's buckets for transactions, from 5 s to a day.
fn ages() -> Histogram {
    Histogram::new([5.0, 60.0, 600.0, 3_600.0, 43_200.0, 86_400.0])
}

impl Metrics {
    /// RocketMQ's common labels are on every sample.
    pub fn new(cluster: &str, broker_set: &str) -> Metrics {
        let constant =
            [("cluster", cluster.to_owned()), ("node_type", "broker".to_owned()), ("node_id", broker_set.to_owned())];
        let mut registry = Registry::with_labels(constant.iter().map(|(k, v)| ((*k).into(), v.clone().into())));
        let forward = ForwardMetrics::new(&mut registry);
        let mut it = Metrics {
            registry,
            forward,
            constant,
            messages_in: Counters::default(),
            throughput_in: Counters::default(),
            messages_out: Counters::default(),
            throughput_out: Counters::default(),
            pairs: AtomicUsize::new(0),
            alias_sends: Counter::default(),
            delivered: Counter::default(),
            timer_lateness: millis(),
            dead_letters: Counters::default(),
            commits: Counters::default(),
            rollbacks: Counters::default(),
            commit_latency: Latencies::new_with_constructor(ages),
            rpc_latency: Latencies::new_with_constructor(millis),
            put_latency: micros(),
            get_latency: micros(),
            registration_bytes: AtomicUsize::new(0),
        };
        let registry = &mut it.registry;
        registry.register("rocketmq_messages_in", "Messages appended", it.messages_in.clone());
        registry.register("rocketmq_throughput_in", "Bytes appended", it.throughput_in.clone());
        registry.register("rocketmq_messages_out", "Messages handed to consumers", it.messages_out.clone());
        registry.register("rocketmq_throughput_out", "Bytes handed to consumers", it.throughput_out.clone());
        let help = "Sends that came through a failover alias";
        registry.register("baton_alias_sends", help, it.alias_sends.clone());
        let help = "Delayed messages that were delivered to their topics";
        registry.register("baton_delayed_messages_delivered", help, it.delivered.clone());
        let help = "From the time that a producer has chosen for a message until it is appended to its topic";
        registry.register("baton_timer_lateness_milliseconds", help, it.timer_lateness.clone());
        let help = "Messages that a group failed to consume too often";
        registry.register("rocketmq_send_to_dlq_messages", help, it.dead_letters.clone());
        registry.register("rocketmq_commit_messages", "Transactions committed", it.commits.clone());
        registry.register("rocketmq_rollback_messages", "Transactions rolled back", it.rollbacks.clone());
        let help = "Seconds from the birth of a transactional message to its commit";
        registry.register("rocketmq_finish_message_latency", help, it.commit_latency.clone());
        let help = "Time to answer a request; pulls and pops, which may be held, are left out";
        registry.register("rocketmq_rpc_latency_milliseconds", help, it.rpc_latency.clone());
        let help = "From a send's arrival to its answer, the wait for disks and replicas included";
        registry.register("baton_put_latency_microseconds", help, it.put_latency.clone());
        let help = "Time to read messages for one pull";
        registry.register("baton_get_latency_microseconds", help, it.get_latency.clone());
        it
    }

    pub fn put(&self, topic: &str, messages: usize, bytes: usize) {
        let labels = labels(topic);
        self.messages_in.get_or_create(&labels).inc_by(messages as u64);
        self.throughput_in.get_or_create(&labels).inc_by(bytes as u64);
    }

    /// Removes the series of a deleted topic. `groups` are those that may have read it.
    pub fn forget<'a>(&self, topic: &str, groups: impl Iterator<Item = &'a str>) {
        let mut labels = labels(topic);
        for counters in [&self.messages_in, &self.throughput_in, &self.commits, &self.rollbacks] {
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

    pub fn sent_through_alias(&self) {
        self.alias_sends.inc();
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

    pub fn dead_letter(&self, topic: &str, group: &str) {
        self.dead_letters_of(topic, group).inc();
    }

    /// The counter of a group's dead letters. Creates it at 0 if there is none yet.
    fn dead_letters_of(&self, topic: &str, group: &str) -> Counter {
        self.dead_letters.get_or_create(&self.pair_labels(&self.dead_letters, topic, group)).clone()
    }

    /// The labels of a topic and a group. Once there are [`MOST_PAIRS`], all further pairs share one series.
    fn pair_labels(&self, counters: &Counters, topic: &str, group: &str) -> Labels {
        let of = |topic, group: &str| labels(topic).into_iter().chain([("consumer_group", group.to_owned())]).collect();
        let own = of(topic, group);
        let is_known = counters.get(&own).is_some();
        if is_known || self.pairs.fetch_add(1, Ordering::Relaxed) < MOST_PAIRS { own } else { of("%OTHER%", "%OTHER%") }
    }

    /// All light queues share a label, because each client may have its own, and metrics stay until the process ends.
    pub fn got(&self, topic: &str, group: &str, messages: usize, bytes: usize, took: Duration) {
        self.get_latency.observe(as_micros(took));
        let topic = if light_queue::is_light(topic) { light_queue::PREFIX } else { topic };
        if messages > 0 {
            let labels = self.pair_labels(&self.messages_out, topic, group);
            self.messages_out.get_or_create(&labels).inc_by(messages as u64);
            self.throughput_out.get_or_create(&labels).inc_by(bytes as u64);
        }
    }

    pub fn answered(&self, code: i32, answer: i32, took: Duration) {
        let name = match code {
            request::SEND_MESSAGE => "send_message",
            request::SEND_MESSAGE_V2 => "send_message_v2",
            request::SEND_BATCH_MESSAGE => "send_batch_message",
            request::QUERY_CONSUMER_OFFSET => "query_consumer_offset",
            request::UPDATE_CONSUMER_OFFSET => "update_consumer_offset",
            request::UPDATE_AND_CREATE_TOPIC => "update_and_create_topic",
            request::HEART_BEAT => "heart_beat",
            request::LOCK_BATCH_MQ => "lock_batch_mq",
            request::CONSUMER_SEND_MSG_BACK => "consumer_send_msg_back",
            request::PULL_MESSAGE
            | request::LITE_PULL_MESSAGE
            | request::POP_MESSAGE
            | request::POP_LITE_MESSAGE
            | request::NOTIFICATION => return,
            // All other codes share a label, so that peers cannot create metrics.
            _ => "other",
        };
        if matches!(code, request::SEND_MESSAGE | request::SEND_MESSAGE_V2 | request::SEND_BATCH_MESSAGE) {
            self.put_latency.observe(as_micros(took));
        }
        let answer = match answer {
            response::SUCCESS => "success".to_owned(),
            // RocketMQ's codes. A client that answers for another may send any number.
            1..=30 | 200..=215 | 604 | 1500 => answer.to_string(),
            _ => "other".to_owned(),
        };
        let labels = [("protocol_type", "remoting".to_owned()), ("request_code", name.to_owned())];
        let labels = labels.into_iter().chain([("response_code", answer)]).collect();
        self.rpc_latency.get_or_create(&labels).observe(took.as_secs_f64() * 1000.0);
    }
}

fn labels(topic: &str) -> Labels {
    vec![("topic", topic.to_owned()), ("is_system", proto::topic::is_system_topic(topic).to_string())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_cannot_make_series_without_end() {
        let metrics = Metrics::new("c", "a");
        (0..MOST_PAIRS + 10).for_each(|group| metrics.got("T", &group.to_string(), 1, 1, Duration::ZERO));
        let further = metrics.pair_labels(&metrics.messages_out, "T", "one more");
        assert_eq!(metrics.messages_out.get_or_create(&further).get(), 10);
    }
}
