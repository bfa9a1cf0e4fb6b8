//! The metrics of appended messages. Each send counts, so their series are found without building labels.

use node::metrics::{Counters, Labels, Latencies, Registry};
use parking_lot::RwLock;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use proto::message::Message;
use proto::{light_queue, properties};
use std::collections::BTreeMap;

#[derive(Debug)]
pub(super) struct Appended {
    messages: Counters,
    bytes: Counters,
    sizes: Latencies,
    /// By topic and type of message.
    series: RwLock<BTreeMap<String, Vec<(&'static str, Series)>>>,
}

#[derive(Debug)]
struct Series {
    labels: Labels,
    messages: Counter,
    bytes: Counter,
    sizes: Histogram,
}

impl Appended {
    pub(super) fn new(registry: &mut Registry) -> Appended {
        // RocketMQ's buckets, in KiB.
        let buckets = || Histogram::new([1.0, 4.0, 512.0, 1024.0, 2048.0, 4096.0].map(|it| it * 1024.0));
        let (messages, bytes, sizes) =
            (Counters::default(), Counters::default(), Latencies::new_with_constructor(buckets));
        registry.register("rocketmq_messages_in", "Messages appended", messages.clone());
        registry.register("rocketmq_throughput_in", "Bytes appended", bytes.clone());
        registry.register("rocketmq_message_size", "Bytes of an appended message's body", sizes.clone());
        Appended { messages, bytes, sizes, series: RwLock::default() }
    }

    pub(super) fn count(&self, topic: &str, messages: &[Message], labels_of_topic: impl FnOnce() -> Labels) {
        let Some(kind) = messages.first().map(|it| message_type(&it.properties)) else { return };
        if let Some((_, known)) = self.series.read().get(topic).and_then(|it| it.iter().find(|it| it.0 == kind)) {
            return known.count(messages);
        }
        let (mut all, mut labels) = (self.series.write(), labels_of_topic());
        labels.push(("message_type", kind.to_owned()));
        let new = Series {
            messages: self.messages.get_or_create_owned(&labels),
            bytes: self.bytes.get_or_create_owned(&labels),
            sizes: self.sizes.get_or_create_owned(&labels),
            labels,
        };
        new.count(messages);
        all.entry(topic.to_owned()).or_default().push((kind, new));
    }

    pub(super) fn forget(&self, topic: &str) {
        let mut all = self.series.write();
        for (_, Series { labels, .. }) in all.remove(topic).unwrap_or_default() {
            self.messages.remove(&labels);
            self.bytes.remove(&labels);
            self.sizes.remove(&labels);
        }
    }
}

impl Series {
    fn count(&self, messages: &[Message]) {
        self.messages.inc_by(messages.len() as u64);
        for size in messages.iter().map(|it| it.body.len()) {
            self.bytes.inc_by(size as u64);
            self.sizes.observe(size as f64);
        }
    }
}

fn message_type(text: &str) -> &'static str {
    use properties::*;
    let kind = pairs(text).find_map(|property| match property {
        (TRANSACTION_PREPARED, "true") | (TRANSACTION_ID, _) => Some("transaction"),
        (DELAY | TIMER_DELAY_SEC | TIMER_DELAY_MS | TIMER_DELIVER_MS, value) if value != "0" => Some("delay"),
        // It has waited, and lost its delay.
        (REAL_TOPIC, _) => Some("delay"),
        (SHARDING_KEY, _) => Some("fifo"),
        (PRIORITY, _) => Some("priority"),
        (light_queue::LITE_TOPIC, _) => Some("lite"),
        _ => None,
    });
    kind.unwrap_or("normal")
}
