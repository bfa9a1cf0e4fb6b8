//! Handles operators' questions about traffic and progress: VIEW_BROKER_STATS_DATA (315), GET_BROKER_CONSUME_STATS
//! (317), QUERY_CONSUME_TIME_SPAN (303).

use super::groups::{check_asked_name, count_rows, leave_out_unsubscribed, stats_of};
use super::topics::{queue, settings_of};
use crate::wire::{HandledNow, header, json, refusal, refuse};
use config::counters::{Traffic, Unit};
use config::error::topic_missing;
use messaging::Broker;
use node::clock::wall_ms;
use proto::body::{BrokerStatsData, ConsumeStats, ConsumeStatsList, QueryConsumeTimeSpanBody, QueueTimeSpan};
use proto::code::response;
use proto::header::{GetConsumeStatsInBrokerRequest, QueryConsumeTimeSpanRequest, ViewBrokerStatsDataRequest};
use proto::remoting::Frame;
use std::collections::BTreeMap;

/// Answers the figures of one counter. A counter without traffic does not exist, as in RocketMQ.
pub(super) fn view(broker: &Broker, command: &Frame) -> HandledNow {
    let ViewBrokerStatsDataRequest { stats_name: name, stats_key: key } = header(command)?;
    let missing = || refuse(response::SYSTEM_ERROR, format!("The stats <{name}> <{key}> not exist"));
    figures(broker, &name, &key).map(|it| json(&it)).ok_or_else(missing)
}

fn figures(broker: &Broker, name: &str, key: &str) -> Option<BrokerStatsData> {
    let all = &broker.replica.statistics;
    let of = |traffic: &Traffic, unit| {
        let (topic, group) = proto::topic::split_key(key).unwrap_or((key, ""));
        traffic.get(topic, group).map(|it| it.figures(unit))
    };
    let is_own = key == broker.config.broker_cluster_name;
    match name {
        "TOPIC_PUT_NUMS" => of(&all.sent, Unit::Messages),
        "TOPIC_PUT_SIZE" => of(&all.sent, Unit::Bytes),
        "GROUP_GET_NUMS" => of(&all.fetched, Unit::Messages),
        "GROUP_GET_SIZE" => of(&all.fetched, Unit::Bytes),
        "SNDBCK_PUT_NUMS" => of(&all.sent_back, Unit::Messages),
        "BROKER_PUT_NUMS" => is_own.then(|| all.all_sent.figures(Unit::Messages)),
        "BROKER_GET_NUMS" => is_own.then(|| all.all_fetched.figures(Unit::Messages)),
        _ => None,
    }
}

/// Answers the progress of all groups.
pub(super) fn consumption(broker: &Broker, command: &Frame) -> HandledNow {
    let request: GetConsumeStatsInBrokerRequest = header(command)?;
    let groups: Vec<String> = broker.catalog.settings().groups.names().map(ToString::to_string).collect();
    let (mut wanted, mut bytes) = (Vec::new(), 0);
    for group in groups {
        let mut topics = broker.catalog.topics_of(&group);
        leave_out_unsubscribed(broker, &group, &mut topics);
        super::lite_topics::resolve_parent(broker, &group, &mut topics);
        if request.is_order == Some(true) {
            let settings = broker.catalog.settings();
            topics.retain(|it| settings.topics.config(it).is_some_and(|it| it.order));
        }
        bytes = count_rows(broker, &topics, bytes)?;
        wanted.push((group, topics));
    }
    let mut all = ConsumeStatsList { broker_addr: Some(broker.replica.address.clone()), ..Default::default() };
    for (group, topics) in wanted {
        let stats: Vec<ConsumeStats> = topics.iter().filter_map(|it| stats_of(broker, &group, it)).collect();
        for (_, it) in stats.iter().flat_map(|it| &it.offset_table) {
            all.total_diff = all.total_diff.saturating_add(it.lag());
            all.total_inflight_diff = all.total_inflight_diff.saturating_add(it.in_flight());
        }
        all.consume_stats_list.push(BTreeMap::from([(group, stats)]));
    }
    Ok(json(&all))
}

/// Answers for each queue of a topic from when to when its messages are, and how old the group's next one is.
pub(super) fn time_span(broker: &Broker, command: &Frame) -> HandledNow {
    let QueryConsumeTimeSpanRequest { topic, group } = header(command)?;
    check_asked_name(&group)?;
    let queues = settings_of(broker, &topic).map(|it| it.write_queue_nums);
    let span = |queue_id| {
        let (min, max) = broker.queues.get(&topic, queue_id).bounds().unwrap_or((0, 0));
        let time = |offset| broker.queues.get(&topic, queue_id).time_not_after(offset);
        let next = broker.catalog.offset(&group, &topic, queue_id).unwrap_or(0).max(min);
        let first = time(min).unwrap_or(-1);
        QueueTimeSpan {
            consume_time_stamp: if next > min { time(next - 1).unwrap_or(-1) } else { first },
            delay_time: if next < max { time(next).map_or(0, |it| wall_ms() - it) } else { 0 },
            max_time_stamp: time(max - 1).unwrap_or(-1),
            message_queue: queue(broker, &topic, queue_id),
            min_time_stamp: first,
        }
    };
    let queues = queues.ok_or_else(|| refusal(topic_missing(&topic)))?;
    Ok(json(&QueryConsumeTimeSpanBody { consume_time_span_set: (0..queues).map(span).collect() }))
}
