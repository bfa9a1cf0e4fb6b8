//! Metrics of how far consumer groups are behind, with a sample for each group and topic. Only the master has them,
//! because its slaves would repeat the same samples.

use config::counters::labels;
use messaging::Broker;
use node::clock::wall_ms;
use node::metrics::{Gauges, Labels};
use proto::body::FlowSample;
use proto::light_queue;
use proto::topic::{RETRY_PREFIX, is_brokers_group, is_system_group, split_key};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Most pairs of group and topic that get a sample. Clients may create many pairs, so only those furthest behind are
/// shown.
const MOST: usize = 1_000;

/// The lag of a group in a topic in which it has an offset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Lag {
    topic: String,
    group: String,
    messages: i64,
    /// Age of the oldest message that the group has not read; 0 if it has read all.
    age_ms: i64,
    /// The same for the messages that no consumer has got yet.
    ready: i64,
    ready_age_ms: i64,
    /// The sum of the queues' ends.
    written: i64,
}

impl Lag {
    fn labels(&self) -> Labels {
        let is_retry = self.topic.starts_with(RETRY_PREFIX).to_string();
        let own = [("consumer_group", self.group.clone()), ("is_retry", is_retry)];
        labels(&self.topic).into_iter().chain(own).collect()
    }
}

pub(super) fn write_gauges(gauges: &mut Gauges, broker: &Broker) {
    let (told, left_out) =
        if broker.replica.is_master() { furthest_behind(all(broker), MOST) } else { (Vec::new(), 0) };
    // Dead letters count for the topic that they come from, which is no retry topic and no light queue.
    for it in told.iter().filter(|it| !it.topic.starts_with(RETRY_PREFIX) && !light_queue::is_light(&it.topic)) {
        // Create the counter at 0. Prometheus' `increase` does not see the first event of a counter that begins with
        // it.
        broker.replica.metrics.dead_letters_of(&it.topic, &it.group);
    }
    let each = |value: fn(&Lag) -> i64| told.iter().map(move |it| (it.labels(), value(it) as f64));
    gauges.many("rocketmq_consumer_lag_messages", "Messages that a group has not consumed", each(|it| it.messages));
    let help = "Age of the oldest message that a group has not consumed";
    gauges.many("rocketmq_consumer_lag_latency_milliseconds", help, each(|it| it.age_ms));
    let help = "Messages that no consumer of a group has got";
    gauges.many("rocketmq_consumer_ready_messages", help, each(|it| it.ready));
    let help = "Age of the oldest message that no consumer of a group has got";
    gauges.many("rocketmq_consumer_queueing_latency_milliseconds", help, each(|it| it.ready_age_ms));
    let help = "Pairs of group and topic without a sample of their lag: there are too many, and these are less behind";
    gauges.one("baton_consumer_lag_left_out", help, left_out as f64);
}

/// Notes how far each group and topic has come. Returns for each group that is at least a second behind the age of the
/// oldest message that it has not consumed.
pub(super) fn sample(broker: &Broker, at_ms: i64) -> BTreeMap<String, u32> {
    let all: Vec<Lag> = all(broker).into_iter().filter(|lag| !is_system_group(&lag.group)).collect();
    let flow = |Lag { group, topic, messages, written, .. }: &Lag| {
        let is_offline = broker.groups.clients().count_members(group) == 0;
        let sample = FlowSample { at_ms, written: *written, consumed: written - messages, is_offline };
        ((group.clone(), topic.clone()), sample)
    };
    let of_topic = |topic: Arc<str>| {
        let written = broker.queues.ids(&topic).into_iter().map(|id| broker.queues.get(&topic, id).end()).sum();
        ((String::new(), topic.to_string()), FlowSample { at_ms, written, consumed: written, is_offline: false })
    };
    let topics = broker.queues.local_topics("").into_iter().filter(|it| !light_queue::is_light(it));
    let flows = all.iter().map(flow).chain(topics.take(MOST).map(of_topic)).collect();
    broker.replica.statistics.flows.lock().add(flows);
    let mut groups = BTreeMap::new();
    for lag in all.into_iter().filter(|lag| lag.age_ms >= 1000) {
        let seconds: &mut u32 = groups.entry(lag.group).or_default();
        *seconds = u32::try_from(lag.age_ms / 1000).unwrap_or(u32::MAX).max(*seconds);
    }
    groups
}

fn all(broker: &Broker) -> Vec<Lag> {
    // Copy the table, so that commits do not wait while the queues are read.
    let table = broker.catalog.read(|progress| progress.offsets().all());
    let now = wall_ms();
    let mut all = Vec::with_capacity(table.len());
    for key in table.keys() {
        // The broker's own offsets are no consumer's. `rocketmq_half_messages` has the open transactions.
        let Some((topic, group)) = split_key(key).filter(|it| !is_brokers_group(it.1)) else { continue };
        // Each device of an MQTT gateway has such a group, and is behind whenever it is off.
        if light_queue::is_light(group) {
            continue;
        }
        all.push(of(broker, group, topic, now));
    }
    all
}

/// Of the oldest message that a group has not consumed in a topic.
pub(crate) fn age_ms(broker: &Broker, group: &str, topic: &str) -> i64 {
    of(broker, group, topic, wall_ms()).age_ms
}

fn of(broker: &Broker, group: &str, topic: &str, now: i64) -> Lag {
    let mut lag = Lag { topic: topic.to_owned(), group: group.to_owned(), ..Lag::default() };
    for (queue_id, at) in crate::remoting::groups::progress(broker, group, topic).into_iter().flatten() {
        let age_ms = |offset| now - broker.queues.get(topic, queue_id).time_not_after(offset).unwrap_or(now);
        lag.written += at.broker_offset;
        if at.lag() > 0 {
            lag.messages += at.lag();
            lag.age_ms = lag.age_ms.max(age_ms(at.consumer_offset));
        }
        if at.lag() > at.in_flight() {
            lag.ready += at.lag() - at.in_flight();
            lag.ready_age_ms = lag.ready_age_ms.max(age_ms(at.pull_offset));
        }
    }
    lag
}

/// The `most` groups that are furthest behind, and how many are left out.
fn furthest_behind(mut all: Vec<Lag>, most: usize) -> (Vec<Lag>, usize) {
    let left_out = all.len().saturating_sub(most);
    if left_out > 0 {
        all.sort_by_key(|it| Reverse(it.messages));
        all.truncate(most);
    }
    (all, left_out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_furthest_behind_are_told_when_there_are_too_many() {
        let lag = |messages| Lag { messages, ..Lag::default() };
        let all = || [3, 9, 1].map(lag).to_vec();
        assert_eq!(furthest_behind(all(), 2), ([9, 3].map(lag).to_vec(), 1));
        assert_eq!(furthest_behind(all(), 3), (all(), 0));
    }

    #[test]
    fn samples_have_rocketmqs_labels() {
        let lag = Lag { topic: "%RETRY%g".into(), group: "g".into(), ..Lag::default() };
        let names: Vec<&str> = lag.labels().iter().map(|(name, _)| *name).collect();
        assert_eq!(names, ["topic", "is_system", "consumer_group", "is_retry"]);
    }
}
