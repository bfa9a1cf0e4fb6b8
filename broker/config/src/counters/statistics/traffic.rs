//! Counts messages and bytes for each topic and group (VIEW_BROKER_STATS_DATA, 315).
//!
//! RocketMQ reads each counter every 10 s, every 10 min and every hour, and keeps the last readings of each period. The
//! figures of a window are the difference between its first and its last reading.

use parking_lot::{Mutex, RwLock};
use proto::Millis;
use proto::body::{BrokerStatsData, BrokerStatsItem};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// Time between two readings in ms, and how many are kept: for the last minute, hour and day.
const WINDOWS: [(Millis, usize); 3] = [(10_000, 7), (600_000, 7), (3_600_000, 25)];

/// Most counters of one kind. Clients may name any topic and group that exist, and each pair takes up to a kilobyte.
const MOST: usize = 50_000;

/// What a counter counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Messages,
    Bytes,
}

/// From so many queues on, a counter notes only those in which its group has found messages.
const MOST_EMPTY_QUEUES: usize = 256;

/// Counters by topic and group. Those of a topic alone have the group "".
#[derive(Debug, Default)]
pub struct Traffic {
    all: RwLock<BTreeMap<Box<str>, OfGroups>>,
    /// How many there are, so that nobody counts them while all sends and reads wait.
    count: AtomicUsize,
}

type OfGroups = BTreeMap<Box<str>, Arc<Counter>>;

#[derive(Debug, Default)]
pub struct Counter {
    messages: AtomicU64,
    bytes: AtomicU64,
    calls: AtomicU64,
    /// The offsets of each queue's last read.
    fetched: Mutex<BTreeMap<i32, Range<i64>>>,
    windows: Mutex<[VecDeque<Reading>; 3]>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Reading {
    at: Millis,
    messages: u64,
    bytes: u64,
    calls: u64,
}

/// The windows that need a reading at this moment.
#[derive(Debug, Default)]
pub struct Due([Millis; 3]);

impl Due {
    pub fn next(&mut self, now: Millis) -> [bool; 3] {
        std::array::from_fn(|i| {
            let is_due = now >= self.0[i];
            if is_due {
                self.0[i] = now + WINDOWS[i].0;
            }
            is_due
        })
    }
}

impl Traffic {
    pub fn get(&self, topic: &str, group: &str) -> Option<Arc<Counter>> {
        self.all.read().get(topic)?.get(group).cloned()
    }

    /// The counter of a topic and group, which is created if there is room.
    fn counter(&self, topic: &str, group: &str) -> Option<Arc<Counter>> {
        if let Some(known) = self.get(topic, group) {
            return Some(known);
        }
        if self.count.load(Ordering::Relaxed) >= MOST {
            return None;
        }
        let mut all = self.all.write();
        let new = || {
            self.count.fetch_add(1, Ordering::Relaxed);
            Arc::default()
        };
        Some(all.entry(topic.into()).or_default().entry(group.into()).or_insert_with(new).clone())
    }

    pub fn add(&self, topic: &str, group: &str, messages: usize, bytes: usize) {
        if let Some(counter) = self.counter(topic, group) {
            counter.add(messages, bytes);
        }
    }

    /// Like [`Traffic::add`], for a read of these offsets.
    pub fn fetched(
        &self,
        topic: &str,
        group: &str,
        (queue_id, offsets): (i32, Range<i64>),
        messages: usize,
        bytes: usize,
    ) {
        if let Some(counter) = self.counter(topic, group) {
            let mut fetched = counter.fetched.lock();
            if messages > 0 || fetched.len() < MOST_EMPTY_QUEUES || fetched.contains_key(&queue_id) {
                fetched.insert(queue_id, offsets);
            }
            drop(fetched);
            if messages > 0 {
                counter.add(messages, bytes);
            }
        }
    }

    pub fn forget(&self, topic: &str) {
        let mut all = self.all.write();
        self.count.fetch_sub(all.remove(topic).map_or(0, |it| it.len()), Ordering::Relaxed);
    }

    /// Messages in each second of the last minute.
    pub fn tps(&self, topic: &str, group: &str) -> f64 {
        self.get(topic, group).map_or(0.0, |it| it.figures(Unit::Messages).stats_minute.tps)
    }

    /// The offsets of a group's last read of a queue, if it has read it here. It has fetched all before their end.
    pub fn last_read(&self, topic: &str, group: &str, queue_id: i32) -> Option<Range<i64>> {
        self.get(topic, group)?.fetched.lock().get(&queue_id).cloned()
    }

    /// Reads all counters. Forgets those that have not changed for a day.
    pub fn read(&self, now: Millis, due: [bool; 3]) {
        let all: Vec<Arc<Counter>> = self.all.read().values().flat_map(|it| it.values().cloned()).collect();
        all.iter().for_each(|it| it.read(now, due));
        if all.iter().any(|it| it.is_idle()) {
            let mut all = self.all.write();
            all.values_mut().for_each(|it| it.retain(|_, counter| !counter.is_idle()));
            all.retain(|_, it| !it.is_empty());
            self.count.store(all.values().map(BTreeMap::len).sum(), Ordering::Relaxed);
        }
    }
}

impl Counter {
    pub fn add(&self, messages: usize, bytes: usize) {
        self.messages.fetch_add(messages as u64, Ordering::Relaxed);
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        self.calls.fetch_add(1, Ordering::Relaxed);
    }

    pub fn messages(&self) -> u64 {
        self.messages.load(Ordering::Relaxed)
    }

    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Adds a reading to the windows that are due.
    pub fn read(&self, now: Millis, due: [bool; 3]) {
        let calls = self.calls.load(Ordering::Relaxed);
        let reading = Reading { at: now, messages: self.messages(), bytes: self.bytes(), calls };
        let mut windows = self.windows.lock();
        for ((window, (period, most)), _) in windows.iter_mut().zip(WINDOWS).zip(due).filter(|it| it.1) {
            if window.is_empty() {
                // What was counted before the first reading belongs to the period before it.
                window.push_back(Reading { at: now.saturating_sub(period), ..Reading::default() });
            }
            window.push_back(reading);
            if window.len() > most {
                window.pop_front();
            }
        }
    }

    /// Whether nothing was counted for a day.
    fn is_idle(&self) -> bool {
        let windows = self.windows.lock();
        let day = &windows[2];
        day.len() >= WINDOWS[2].1 && day.front().is_some_and(|first| first.calls == self.calls.load(Ordering::Relaxed))
    }

    pub fn figures(&self, unit: Unit) -> BrokerStatsData {
        let windows = self.windows.lock();
        let [stats_minute, stats_hour, stats_day] = std::array::from_fn(|i| figures(&windows[i], unit));
        BrokerStatsData { stats_day, stats_hour, stats_minute }
    }
}

fn figures(window: &VecDeque<Reading>, unit: Unit) -> BrokerStatsItem {
    let (Some(first), Some(last)) = (window.front(), window.back()) else { return BrokerStatsItem::default() };
    let value = |it: &Reading| if unit == Unit::Messages { it.messages } else { it.bytes };
    let (sum, calls) = (value(last) - value(first), last.calls - first.calls);
    let per = |sum: u64, count: u64| if count == 0 { 0.0 } else { sum as f64 / count as f64 };
    BrokerStatsItem { avgpt: per(sum, calls), sum: sum as i64, tps: per(sum * 1000, last.at - first.at) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_windows_are_rocketmqs() {
        let (traffic, mut due) = (Traffic::default(), Due::default());
        let start = 100 * 3_600_000;
        // Two messages of 5 bytes each second, for a minute. Then none for an hour.
        for second in 0..=3_660 {
            let now = start + second * 1000;
            traffic.read(now, due.next(now));
            if second < 60 {
                traffic.add("T", "G", 2, 10);
            }
            let figures = traffic.get("T", "G").map(|it| it.figures(Unit::Messages)).unwrap_or_default();
            match second {
                0..10 => assert_eq!(figures, BrokerStatsData::default(), "no reading yet"),
                10 => assert_eq!((figures.stats_minute.sum, figures.stats_minute.tps), (20, 2.0)),
                60 => assert_eq!((figures.stats_minute.sum, figures.stats_minute.tps), (120, 2.0)),
                120 => assert_eq!((figures.stats_minute.sum, figures.stats_minute.avgpt), (0, 0.0)),
                600 => assert_eq!((figures.stats_hour.sum, figures.stats_hour.tps), (120, 0.2)),
                3_600 => assert_eq!((figures.stats_day.sum, figures.stats_day.avgpt), (120, 2.0)),
                _ => {}
            }
        }
        assert_eq!(traffic.get("T", "G").map(|it| it.figures(Unit::Bytes).stats_day.sum), Some(600));
    }

    #[test]
    fn a_counter_without_traffic_is_forgotten_after_a_day() {
        let (traffic, mut due) = (Traffic::default(), Due::default());
        traffic.fetched("T", "G", (3, 7..8), 1, 10);
        assert_eq!((traffic.last_read("T", "G", 3), traffic.last_read("T", "G", 4)), (Some(7..8), None));
        for hour in 1..=23 {
            traffic.read(hour * 3_600_000, due.next(hour * 3_600_000));
        }
        assert!(traffic.get("T", "G").is_some());
        for hour in 24..=26 {
            traffic.read(hour * 3_600_000, due.next(hour * 3_600_000));
        }
        assert!(traffic.get("T", "G").is_none());
    }
}
