//! Handles GET_BROKER_RUNTIME_INFO (28), which `clusterList`, `brokerStatus`, and RocketMQ's Dashboard and exporter
//! read. They expect RocketMQ's keys, and all values as text.

use crate::wire::{HandledNow, json};
use catalog::deleted_topics::DeletedTopics;
use catalog::sync::{DELETED_TOPICS, UNDELETED_TOPICS};
use config::counters::{Rates, Totals};
use config::disk_space;
use messaging::Broker;
use node::clock::{monotonic_ms, wall_ms};
use proto::body::{KvTable, LAGGING_GROUPS_KEY, SKIPS_KEY};
use proto::remoting::Frame;
use proto::topic::{SCHEDULE_TOPIC, TIMER_TOPIC};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use store::Store;

pub(super) fn info(broker: &Broker, command: &Frame) -> HandledNow {
    let mut table = BTreeMap::new();
    if command.ext.contains_key(DELETED_TOPICS) {
        let deleted: BTreeMap<_, _> = broker.store.deleted_topics().into_iter().collect();
        put(&mut table, DELETED_TOPICS, String::from_utf8_lossy(&proto::json::to_vec(&deleted)));
        let undeleted = broker.catalog.settings().topics.deleted().undeleted.clone();
        let undeleted = DeletedTopics { undeleted, ..DeletedTopics::default() };
        put(&mut table, UNDELETED_TOPICS, String::from_utf8_lossy(&proto::json::to_vec(&undeleted)));
    }
    put_store(broker, &mut table);
    put_broker(broker, &mut table);
    put_timers(broker, &mut table);
    put_idle(&mut table);
    Ok(json(&KvTable { table }))
}

fn put(table: &mut BTreeMap<String, String>, key: &str, value: impl ToString) {
    table.insert(key.to_owned(), value.to_string());
}

fn put_list(table: &mut BTreeMap<String, String>, key: &str, list: &[impl serde::Serialize]) {
    if !list.is_empty() {
        put(table, key, String::from_utf8_lossy(&proto::json::to_vec(&list)));
    }
}

fn put_store(broker: &Broker, table: &mut BTreeMap<String, String>) {
    let statistics = &broker.replica.statistics;
    let read = |it: &AtomicU64| it.load(Ordering::Relaxed);
    let now = monotonic_ms();
    let rates: Rates = statistics.rates(now);
    let total = std::array::from_fn(|i| rates.found[i] + rates.missed[i]);
    let (messages, bytes) = (statistics.all_sent.messages(), statistics.all_sent.bytes());
    put(table, "bootTimestamp", statistics.boot_timestamp);
    put(table, "runtime", runtime(now.saturating_sub(statistics.started_ms)));
    put(table, "putMessageTimesTotal", messages.max(1));
    put(table, "putMessageFailedTimes", read(&statistics.put_failed));
    put(table, "putMessageSizeTotal", bytes);
    put(table, "putMessageAverageSize", bytes as f64 / messages.max(1) as f64);
    put(table, "putMessageEntireTimeMax", read(&statistics.longest_put));
    put(table, "putMessageDistributeTime", statistics.put_times());
    put(table, "putLatency99", format!("{:.2}", statistics.put_latency_ms(0.99)));
    put(table, "putLatency999", format!("{:.2}", statistics.put_latency_ms(0.999)));
    put(table, "getMessageEntireTimeMax", read(&statistics.longest_get));
    put(table, "putTps", three(rates.put));
    put(table, "getFoundTps", three(rates.found));
    put(table, "getMissTps", three(rates.missed));
    put(table, "getTotalTps", three(total));
    put(table, "getTransferredTps", three(rates.got));
    // The tools of RocketMQ 4 read this spelling.
    put(table, "getTransferedTps", three(rates.got));
    let space = disk_space::space(&broker.config.store().commit_log);
    put(table, "commitLogDiskRatio", space.used_ratio());
    put(table, "batonDiskFree", space.free);
    put(table, &format!("commitLogDiskRatio_{}", broker.config.store().commit_log.display()), space.used_ratio());
    put(table, "consumeQueueDiskRatio", disk_space::space(&disk_space::queue_folder(&broker.config)).used_ratio());
    put(
        table,
        "commitLogDirCapacity",
        format!("Total : {}, Free : {}.", disk_space::human(space.total), disk_space::human(space.free)),
    );
    put(table, "commitLogMinOffset", broker.store.min_offset());
    put(table, "commitLogMaxOffset", broker.store.max_offset());
    if broker.config.has_controllers() {
        put(table, "batonConfirmOffset", broker.store.confirm_offset());
    }
    let unflushed = broker.store.max_offset() - broker.store.flushed_offset();
    put(table, "remainHowManyDataToFlush", disk_space::human(unflushed.max(0) as u64));
    put(table, "dispatchBehindBytes", broker.store.dispatch_behind());
    put(table, "earliestMessageTimeStamp", earliest(&broker.store));
    put_delays(broker, table);
}

/// For each delay level that has a queue: the offset up to which it is delivered, and the end of the queue.
fn put_delays(broker: &Broker, table: &mut BTreeMap<String, String>) {
    for level in 1..=broker.replica.delay_levels.max() {
        let Some((_, end)) = broker.queues.get(SCHEDULE_TOPIC, level - 1).bounds() else { continue };
        let delivered = broker.catalog.delay_offset(level);
        put(table, &format!("scheduleMessageOffset_{level}"), format!("{delivered},{end}"));
    }
}

/// How far the delivery of timers is behind its time, in seconds, and how many timers wait.
fn put_timers(broker: &Broker, table: &mut BTreeMap<String, String>) {
    let now = wall_ms();
    let behind = broker.timers.delivered_before(now).map_or(0, |it| now - it);
    let read_to = broker.catalog.timers(|timers| timers.read_to);
    let waiting: u64 = broker.catalog.timers(|timers| timers.waiting.values().sum());
    let end = broker.queues.get(TIMER_TOPIC, 0).bounds().map_or(0, |it| it.1);
    put(table, "timerReadBehind", behind / 1000);
    put(table, "timerOffsetBehind", (end - read_to).max(0));
    put(table, "timerCongestNum", waiting);
}

/// Store time of the log's first record; -1 without one.
pub(crate) fn earliest(store: &Store) -> i64 {
    let first = store.record_at(store.min_offset());
    first.ok().flatten().and_then(|it| proto::message::store_timestamp(&it)).unwrap_or(-1)
}

fn put_broker(broker: &Broker, table: &mut BTreeMap<String, String>) {
    let statistics = &broker.replica.statistics;
    put(table, "brokerActive", broker.replica.serves_groups());
    put(table, "brokerVersionDesc", proto::VERSION_NAME);
    put(table, "brokerVersion", proto::VERSION);
    put(table, "batonBuild", proto::release::Release::own().build);
    put(table, "batonNewestFormat", proto::release::NEWEST_FORMAT);
    put(table, "batonFormatVersion", *broker.replication.format_version().borrow());
    put(table, "batonClock", wall_ms());
    if let Some(archive) = crate::backup::status(broker) {
        put(table, "batonArchiveBehindMs", archive.behind_ms);
        archive.error.into_iter().for_each(|error| put(table, "batonArchiveError", error));
    }
    put_list(table, LAGGING_GROUPS_KEY, &broker.replica.disk_use.lagging_groups.load());
    put_list(table, SKIPS_KEY, &broker.groups.recent_skips());
    node::tls::first_expiry().into_iter().for_each(|time| put(table, node::tls::EXPIRY_KEY, time));
    put(table, "batonFileLimit", node::listener::file_limit());
    put(table, "startAcceptSendRequestTimeStamp", 0);
    let midnights = statistics.midnights();
    let now = Totals { put: statistics.all_sent.messages(), got: statistics.all_fetched.messages() };
    for (when, totals) in
        [("YesterdayMorning", midnights.yesterday), ("TodayMorning", midnights.today), ("TodayNow", now)]
    {
        put(table, &format!("msgPutTotal{when}"), totals.put);
        put(table, &format!("msgGetTotal{when}"), totals.got);
    }
    put(table, "durability", broker.config.durability_in_words());
    if let Err(ha::Refusal::TooFewInSync(too_few)) = broker.replication.admit() {
        put(table, proto::body::MINIMUM_KEY, too_few.want);
    }
}

/// Adds zeros for thread pools and services that this broker does not have, because tools expect numbers there.
fn put_idle(table: &mut BTreeMap<String, String>) {
    for pool in ["send", "pull", "litePull", "query", "ack"] {
        put(table, &format!("{pool}ThreadPoolQueueSize"), 0);
        put(table, &format!("{pool}ThreadPoolQueueCapacity"), 0);
        put(table, &format!("{pool}ThreadPoolQueueHeadWaitTimeMills"), 0);
    }
    for key in [
        "EndTransactionQueueSize",
        "EndTransactionThreadPoolQueueCapacity",
        "dispatchMaxBuffer",
        "pageCacheLockTimeMills",
        "remainTransientStoreBufferNumbs",
    ] {
        put(table, key, 0);
    }
    for key in ["timerEnqueueTps", "timerDequeueTps"] {
        put(table, key, "0.0");
    }
}

fn three(rates: [f64; 3]) -> String {
    // `{:?}` writes 0.0, as Java does, and not 0.
    format!("{:?} {:?} {:?}", rates[0], rates[1], rates[2])
}

/// `[ 1 days, 2 hours, 3 minutes, 4 seconds ]`
fn runtime(ms: u64) -> String {
    let seconds = ms / 1000;
    let (minutes, hours, days) = (seconds / 60, seconds / 3600, seconds / 86_400);
    format!("[ {days} days, {} hours, {} minutes, {} seconds ]", hours % 24, minutes % 60, seconds % 60)
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_running_time_is_told_as_java_tells_it() {
        assert_eq!(super::runtime(93_784_000), "[ 1 days, 2 hours, 3 minutes, 4 seconds ]");
    }
}
