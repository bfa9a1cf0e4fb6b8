//! Counters of one broker process, and the rates that `clusterList` shows. [`traffic`] counts by topic and group.

pub mod traffic;

use jiff::civil::Date;
use parking_lot::Mutex;
use proto::Millis;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use traffic::{Counter, Due, Traffic};

/// RocketMQ shows rates over 10 s, 1 min and 10 min, sampled once a second.
const WINDOWS: [usize; 3] = [10, 60, 600];

/// The ranges in which RocketMQ counts how long sends take, with their ends in ms.
const PUT_TIMES: [(u128, &str); 13] = [
    (1, "<=0ms"),
    (10, "0~10ms"),
    (50, "10~50ms"),
    (100, "50~100ms"),
    (200, "100~200ms"),
    (500, "200~500ms"),
    (1_000, "500ms~1s"),
    (2_000, "1~2s"),
    (3_000, "2~3s"),
    (4_000, "3~4s"),
    (5_000, "4~5s"),
    (10_000, "5~10s"),
    (u128::MAX, "10s~"),
];

#[derive(Debug, Default)]
pub struct Statistics {
    /// When this process started, on the monotonic clock.
    pub started_ms: Millis,
    /// When this process started: wall clock in ms.
    pub boot_timestamp: i64,
    pub put_failed: AtomicU64,
    /// Pulls that found messages.
    pub pull_found: AtomicU64,
    /// Pulls that found none.
    pub pull_missed: AtomicU64,
    /// The longest send and the longest read, in ms.
    pub longest_put: AtomicU64,
    pub longest_get: AtomicU64,
    put_times: [AtomicU64; 13],
    samples: Mutex<VecDeque<Sample>>,
    midnights: Mutex<Midnights>,
    due: Mutex<Due>,
    /// What producers have sent, by topic.
    pub sent: Traffic,
    /// What consumers have fetched, by topic and group.
    pub fetched: Traffic,
    /// What consumers have sent back, by topic and group.
    pub sent_back: Traffic,
    pub flows: Mutex<super::flows::Flows>,
    /// All that was sent and fetched.
    pub all_sent: Counter,
    pub all_fetched: Counter,
}

/// The counters at the last two midnights, by which tools tell today's messages from yesterday's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Midnights {
    day: Option<Date>,
    pub today: Totals,
    pub yesterday: Totals,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub put: u64,
    pub got: u64,
}

/// A read of one queue for a group.
#[derive(Clone, Copy, Debug)]
pub struct QueueRead<'a> {
    pub topic: &'a str,
    pub group: &'a str,
    pub queue_id: i32,
    /// Where the read began.
    pub offset: i64,
    /// Where the next one would begin.
    pub next: i64,
    pub messages: usize,
    pub bytes: usize,
    pub took: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Millis,
    put: u64,
    got: u64,
    found: u64,
    missed: u64,
    put_times: [u64; 13],
}

/// Rates per second, over the last 10 s, 1 min and 10 min.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    pub put: [f64; 3],
    pub got: [f64; 3],
    pub found: [f64; 3],
    pub missed: [f64; 3],
}

impl Statistics {
    pub fn new(now: Millis, wall_ms: i64) -> Statistics {
        Statistics { started_ms: now, boot_timestamp: wall_ms, ..Statistics::default() }
    }

    pub fn put(&self, topic: &str, messages: usize, bytes: usize) {
        self.sent.add(topic, "", messages, bytes);
        self.all_sent.add(messages, bytes);
    }

    /// A new topic of this name begins with no traffic.
    pub fn forget(&self, topic: &str) {
        [&self.sent, &self.fetched, &self.sent_back].iter().for_each(|it| it.forget(topic));
    }

    /// Counts a send by the time that its answer took.
    pub fn put_took(&self, took: Duration) {
        let ms = took.as_millis();
        self.longest_put.fetch_max(ms as u64, Ordering::Relaxed);
        let range = PUT_TIMES.iter().position(|it| ms < it.0).unwrap_or(PUT_TIMES.len() - 1);
        self.put_times[range].fetch_add(1, Ordering::Relaxed);
    }

    /// How many sends took how long, as RocketMQ writes it: `[<=0ms]:7 [0~10ms]:2 …`.
    pub fn put_times(&self) -> String {
        let counts = self.put_times.iter().map(|it| it.load(Ordering::Relaxed));
        PUT_TIMES.iter().zip(counts).map(|((_, range), count)| format!("[{range}]:{count} ")).collect()
    }

    /// The time within which this share of the last minute's sends was answered, or 0 without sends. As in RocketMQ it
    /// is an estimate, which takes the sends of a range as evenly spread.
    pub fn put_latency_ms(&self, share: f64) -> f64 {
        let before = {
            let samples = self.samples.lock();
            samples.len().checked_sub(WINDOWS[1]).map_or([0; 13], |at| samples[at].put_times)
        };
        let counts: [u64; 13] = std::array::from_fn(|i| self.put_times[i].load(Ordering::Relaxed) - before[i]);
        let (mut rank, mut begin) = (share * counts.iter().sum::<u64>() as f64, 0.0);
        let longest = u128::from(self.longest_put.load(Ordering::Relaxed)) + 1;
        for ((end, _), count) in PUT_TIMES.into_iter().zip(counts) {
            let (end, count) = (end.min(longest) as f64, count as f64);
            if count > 0.0 && rank <= count {
                return begin + (end - begin) * rank / count;
            }
            (rank, begin) = (rank - count, end);
        }
        0.0
    }

    pub fn pulled(&self, read: QueueRead<'_>) {
        let QueueRead { topic, group, queue_id, offset, next, messages, bytes, took } = read;
        if messages > 0 {
            self.pull_found.fetch_add(1, Ordering::Relaxed);
            self.all_fetched.add(messages, bytes);
        } else {
            self.pull_missed.fetch_add(1, Ordering::Relaxed);
        }
        self.longest_get.fetch_max(took.as_millis() as u64, Ordering::Relaxed);
        // A read without messages may have moved its consumer.
        let end = if messages > 0 { next } else { offset };
        self.fetched.fetched(topic, group, (queue_id, offset..end), messages, bytes);
    }

    fn now(&self, at: Millis) -> Sample {
        let read = |it: &AtomicU64| it.load(Ordering::Relaxed);
        Sample {
            at,
            put: self.all_sent.messages(),
            got: self.all_fetched.messages(),
            found: read(&self.pull_found),
            missed: read(&self.pull_missed),
            put_times: self.put_times.each_ref().map(read),
        }
    }

    /// Call this once a second, with the local date.
    pub fn sample(&self, now: Millis, day: Date) {
        let sample = self.now(now);
        {
            let mut samples = self.samples.lock();
            samples.push_back(sample);
            if samples.len() > WINDOWS[2] {
                samples.pop_front();
            }
        }
        self.midnights.lock().on(day, Totals { put: sample.put, got: sample.got });
        let due = self.due.lock().next(now);
        if due.contains(&true) {
            [&self.sent, &self.fetched, &self.sent_back].iter().for_each(|it| it.read(now, due));
            [&self.all_sent, &self.all_fetched].iter().for_each(|it| it.read(now, due));
        }
    }

    pub fn midnights(&self) -> Midnights {
        *self.midnights.lock()
    }

    pub fn rates(&self, now: Millis) -> Rates {
        let samples = self.samples.lock();
        let newest = self.now(now);
        let mut rates = Rates::default();
        for (i, window) in WINDOWS.iter().enumerate() {
            let Some(oldest) = samples.get(samples.len().saturating_sub(*window)) else { continue };
            let seconds = (newest.at.saturating_sub(oldest.at)) as f64 / 1000.0;
            if seconds <= 0.0 {
                continue;
            }
            rates.put[i] = (newest.put - oldest.put) as f64 / seconds;
            rates.got[i] = (newest.got - oldest.got) as f64 / seconds;
            rates.found[i] = (newest.found - oldest.found) as f64 / seconds;
            rates.missed[i] = (newest.missed - oldest.missed) as f64 / seconds;
        }
        rates
    }
}

impl Midnights {
    fn on(&mut self, day: Date, now: Totals) {
        // All that a process has counted on its first day counts as that day's.
        if self.day.is_some_and(|it| it != day) {
            (self.yesterday, self.today) = (self.today, now);
        }
        self.day = Some(day);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_begins_at_midnight() {
        let (mut midnights, total) = (Midnights::default(), |put| Totals { put, got: 0 });
        let day = |day| Date::constant(2026, 12, day);
        for (date, put) in [(30, 0), (30, 5), (31, 8), (31, 9)] {
            midnights.on(day(date), total(put));
        }
        assert_eq!((midnights.yesterday.put, midnights.today.put), (0, 8));
        midnights.on(Date::constant(2027, 1, 1), total(20));
        assert_eq!((midnights.yesterday.put, midnights.today.put), (8, 20));
    }

    #[test]
    fn sends_are_counted_by_their_time() {
        let statistics = Statistics::new(0, 0);
        for us in [999, 1_000, 9_999, 10_000, 20_000_000] {
            statistics.put_took(Duration::from_micros(us));
        }
        let told = statistics.put_times();
        assert!(told.starts_with("[<=0ms]:1 [0~10ms]:2 [10~50ms]:1 [50~100ms]:0 "), "{told}");
        assert!(told.ends_with("[5~10s]:0 [10s~]:1 "), "{told}");
        assert_eq!(statistics.longest_put.load(Ordering::Relaxed), 20_000);
    }

    #[test]
    fn the_latency_of_sends_is_that_of_the_last_minute() {
        let statistics = Statistics::new(0, 0);
        for ms in [0; 98].into_iter().chain([20, 49]) {
            statistics.put_took(Duration::from_millis(ms));
        }
        assert_eq!([0.99, 0.999].map(|it| statistics.put_latency_ms(it).round()), [30.0, 48.0]);
        (0..60).for_each(|second| statistics.sample(second * 1000, Date::constant(2026, 12, 31)));
        assert_eq!(statistics.put_latency_ms(0.99), 0.0);
    }

    #[test]
    fn rates_are_per_second_over_their_windows() {
        let statistics = Statistics::new(0, 0);
        for second in 0..20 {
            statistics.sample(second * 1000, Date::constant(2026, 12, 31));
            statistics.put("T", if second < 10 { 0 } else { 100 }, 1);
        }
        let rates = statistics.rates(20_000);
        assert_eq!(rates.put[0], 100.0);
        assert_eq!(rates.put[1], 50.0);
        assert_eq!(rates.missed[0], 0.0);
    }
}
