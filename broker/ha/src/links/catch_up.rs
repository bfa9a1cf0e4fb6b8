//! A replica that lacks much of the log: how far it is, and how fast it gets the rest. Pure.
//!
//! Messages of producers go first. The master's loop is in `master`.

use node::token_bucket::TokenBucket;
use proto::ha::MAX_TRANSFER_BODY;
use proto::{Millis, Offset};
use std::collections::VecDeque;
use std::time::Duration;

/// A replica that lacks more than this is far behind. It gets less than this at once, in a fraction of a second.
pub const FAR_BEHIND: Offset = 16 << 20;
/// Bytes in one packet for a replica that is behind: a quarter of RocketMQ's receive buffer. At this size the cost of
/// the system call does not matter.
const PACKET: u64 = (MAX_TRANSFER_BODY / 4) as u64;
/// Bytes in a packet if the limit is very low.
const SMALLEST_PACKET: u64 = 4096;
/// Bytes in a packet while producers send, however busy the machine is.
const SMALLEST_WINDOW: usize = 64 << 10;
/// How much the window grows with each packet.
const WINDOW_STEP: usize = 4 << 10;
/// If a request waits longer than this for a thread, the processors are busy, or appends wait for the disk. On an idle
/// machine it waits for some 0.1 ms.
const LONG_WAIT: Duration = Duration::from_millis(1);
/// A late timer makes a pause too long. The next pauses are shorter by as much, but at most by this.
const CREDIT_MS: Millis = 20;

/// The time over which a speed is measured.
const WINDOW_MS: Millis = 5000;
const SAMPLE_MS: Millis = 500;
/// How often this process logs the progress of a replica that is far behind.
const REPORT_MS: Millis = 10_000;

/// How many bytes the next packet may have. `limit` is in bytes per second.
pub fn packet_size(limit: u64) -> usize {
    (limit / 10).clamp(SMALLEST_PACKET, PACKET) as usize
}

/// Keeps one connection below a limit.
#[derive(Debug, Default)]
pub struct RateLimiter(TokenBucket);

impl RateLimiter {
    /// Returns how long to pause after a packet of this many bytes. `limit` is in bytes per second.
    pub fn pause_after(&mut self, now: Millis, bytes: usize, limit: u64) -> Millis {
        let limit = limit.max(1);
        self.0.refill(now, limit);
        // A packet costs one second at most, because the connection must not seem dead.
        self.0.take(limit.min(bytes as u64));
        self.0.time_until_full(limit).saturating_sub(CREDIT_MS)
    }
}

/// How many old bytes the next packet may have while producers send. As in TCP, this window grows slowly, and is halved
/// when clients have to wait.
///
/// The copy costs the master little. But another replica may run on the same machine, or use the same disk.
#[derive(Debug)]
pub struct CongestionWindow {
    bytes: usize,
    /// The end of the master's log after the last packet.
    log_end: Offset,
    /// So many bytes have to follow before producers go first again.
    owed: usize,
}

impl CongestionWindow {
    pub fn new(log_end: Offset) -> CongestionWindow {
        CongestionWindow { bytes: PACKET as usize, log_end, owed: 0 }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns how many bytes producers have sent since the last call.
    pub fn produced(&mut self, log_end: Offset) -> usize {
        (log_end - std::mem::replace(&mut self.log_end, log_end)).max(0) as usize
    }

    /// Notes a packet of so many bytes. Returns whether producers go first now.
    pub fn yields_after(&mut self, bytes: usize) -> bool {
        self.owed = self.owed.saturating_sub(bytes);
        self.owed == 0
    }

    /// Call this whenever producers go first. `waited` is how long a request has just waited for a thread.
    pub fn adapt(&mut self, waited: Duration, produced: usize) {
        let bytes = if waited > LONG_WAIT { self.bytes / 2 } else { self.bytes + WINDOW_STEP };
        // Copy twice as much as producers send. Otherwise the replica would never catch up with them.
        self.bytes = bytes.max(2 * produced).clamp(SMALLEST_WINDOW, PACKET as usize);
        self.owed = (2 * produced).min(FAR_BEHIND as usize);
    }
}

/// How a replica catches up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CatchUpProgress {
    /// Of the log, over the last seconds.
    pub bytes_per_second: i64,
    /// Until it has everything, if it goes on like this. `None` unless it is far behind and gains on the master.
    pub seconds_left: Option<i64>,
}

/// What to log about a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProgressReport {
    FarBehind,
    CaughtUp,
}

/// Measures the progress of one replica.
#[derive(Debug, Default)]
pub struct ProgressMeter {
    samples: VecDeque<Sample>,
    /// When it was last logged that the replica is far behind.
    reported_at: Option<Millis>,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Millis,
    /// The replica has the log up to here.
    has: Offset,
    lacks: Offset,
}

impl ProgressMeter {
    /// Takes note that the replica has the log up to `has`, while the master's log ends at `end`.
    pub fn measure(&mut self, now: Millis, has: Offset, end: Offset) -> CatchUpProgress {
        let lacks = (end - has).max(0);
        // An empty replica begins at the master's oldest byte, and a replica whose log was cut copies a part again.
        if self.samples.back().is_some_and(|it| it.has <= 0 || it.has > has) {
            self.samples.clear();
        }
        if self.samples.back().is_none_or(|it| now >= it.at + SAMPLE_MS) {
            self.samples.push_back(Sample { at: now, has, lacks });
        }
        while self.samples.get(1).is_some_and(|it| it.at + WINDOW_MS <= now) {
            self.samples.pop_front();
        }
        let Some(first) = self.samples.front().filter(|it| now >= it.at + SAMPLE_MS) else {
            return CatchUpProgress::default();
        };
        let (ms, gained) = ((now - first.at) as i64, first.lacks - lacks);
        let seconds_left = (lacks > FAR_BEHIND && gained > 0).then(|| lacks.saturating_mul(ms) / gained / 1000);
        CatchUpProgress { bytes_per_second: (has - first.has) * 1000 / ms, seconds_left }
    }

    /// Returns what to log now. Call it after [`ProgressMeter::measure`].
    pub fn due_report(&mut self, now: Millis) -> Option<ProgressReport> {
        let last = self.samples.back()?;
        // The first report waits for a speed.
        let is_measured = self.samples.len() > 1;
        match self.reported_at {
            None if last.lacks > FAR_BEHIND && is_measured => {}
            Some(at) if last.lacks > FAR_BEHIND / 2 && now >= at + REPORT_MS => {}
            Some(_) if last.lacks <= FAR_BEHIND / 2 => {
                self.reported_at = None;
                return Some(ProgressReport::CaughtUp);
            }
            _ => return None,
        }
        self.reported_at = Some(now);
        Some(ProgressReport::FarBehind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_gains_on_producers_that_send_more_than_a_packet_between_two_pauses() {
        let packets = |produced: u64| {
            let mut window = CongestionWindow::new(0);
            window.adapt(2 * LONG_WAIT, produced as usize);
            (1..100).find(|_| window.yields_after(window.bytes()))
        };
        assert_eq!([0, PACKET / 2, 3 * PACKET].map(packets), [1, 1, 6].map(Some));
    }

    const MB: i64 = 1_000_000;

    #[test]
    fn speed_and_time_left_follow_the_last_seconds() {
        let mut meter = ProgressMeter::default();
        assert_eq!(meter.measure(0, 1000 * MB, 2000 * MB), CatchUpProgress::default(), "one look shows no speed");
        for second in 1..=10 {
            // The replica copies 50 MB/s, while the log grows by 10 MB/s.
            let (has, end) = (1000 + 50 * second, 2000 + 10 * second);
            let progress = meter.measure(second as Millis * 1000, has * MB, end * MB);
            assert_eq!(progress, CatchUpProgress { bytes_per_second: 50 * MB, seconds_left: Some(25 - second) });
        }
        assert_eq!(meter.measure(11_000, 2100 * MB, 2101 * MB).seconds_left, None, "not far behind");
    }

    #[test]
    fn a_replica_that_falls_back_has_no_time_left_and_an_empty_one_no_sudden_speed() {
        let mut meter = ProgressMeter::default();
        meter.measure(0, 1000 * MB, 2000 * MB);
        let falls_back = CatchUpProgress { bytes_per_second: MB, seconds_left: None };
        assert_eq!(meter.measure(1000, 1001 * MB, 2010 * MB), falls_back);
        let mut empty = ProgressMeter::default();
        for has in [-1, 0, 5000 * MB] {
            assert_eq!(empty.measure(1000, has, 6000 * MB), CatchUpProgress::default());
        }
        assert_eq!(empty.measure(2000, 5010 * MB, 6000 * MB).bytes_per_second, 10 * MB);
        assert_eq!(empty.measure(3000, 100 * MB, 6000 * MB), CatchUpProgress::default(), "it was cut");
    }

    #[test]
    fn the_log_tells_every_ten_seconds_and_at_the_end() {
        use ProgressReport::{CaughtUp, FarBehind};
        let (mut meter, mut reports) = (ProgressMeter::default(), Vec::new());
        for second in 0..=25 {
            meter.measure(second * 1000, (100 + 40 * second as i64) * MB, 1100 * MB);
            reports.extend(meter.due_report(second * 1000).map(|it| (second, it)));
        }
        assert_eq!(reports, [(1, FarBehind), (11, FarBehind), (21, FarBehind), (25, CaughtUp)]);
    }

    #[test]
    fn packets_are_smaller_while_clients_wait_and_larger_than_what_producers_send() {
        let mut window = CongestionWindow::new(1000);
        assert_eq!((window.produced(1500), window.produced(1500), window.produced(1400)), (500, 0, 0));
        let whole = window.bytes();
        window.adapt(2 * LONG_WAIT, 0);
        assert_eq!(window.bytes(), whole / 2);
        (0..10).for_each(|_| window.adapt(2 * LONG_WAIT, 0));
        assert_eq!(window.bytes(), SMALLEST_WINDOW);
        window.adapt(2 * LONG_WAIT, 150_000);
        assert_eq!(window.bytes(), 300_000);
        (0..200).for_each(|_| window.adapt(Duration::ZERO, 0));
        assert_eq!(window.bytes(), whole);
    }

    #[test]
    fn a_limit_holds_over_time_and_pauses_stay_short() {
        for limit in [100_000, 10_000_000, 104_857_600] {
            let (mut limiter, mut now, mut sent) = (RateLimiter::default(), 1_000_000, 0);
            while now < 1_010_000 {
                let size = packet_size(limit);
                sent += size as u64;
                // Each timer is late by a millisecond.
                now += limiter.pause_after(now, size, limit) + 1;
            }
            assert!((limit * 9..=limit * 11).contains(&sent), "{limit}: {sent} bytes in 10 s");
        }
        let mut limiter = RateLimiter::default();
        assert_eq!(limiter.pause_after(5000, packet_size(u64::MAX), u64::MAX), 0, "no limit");
        assert!(RateLimiter::default().pause_after(5000, packet_size(0), 0) <= 1000);
    }
}
