//! How often a replica sends heartbeats, and how long a silence is unusual for it.
//!
//! The detector is phi accrual (Hayashibara et al., 2004) with an acceptable pause, as in Akka: the gaps between
//! heartbeats count as normally distributed around the announced interval. It is solved for the time at which phi
//! reaches its threshold, because leases and timers need that in advance.

use proto::Millis;

/// The interval of masters in a small cluster.
const FASTEST: Millis = 50;
/// The heartbeats per second at which a controller begins to slow its masters down.
const MASTER_RATE: u64 = 5_000;
/// The same for all replicas, at three in a set.
const TOTAL_RATE: u64 = 18_000;
/// Tenths of a standard deviation at which phi is 8: one gap in 10^8 is longer.
const THRESHOLD_TENTHS: u64 = 56;
/// Tenths of an interval that are allowed besides. Schedulers cause rare pauses that no recent gap foretells.
const PAUSE_TENTHS: u64 = 25;
/// In intervals. A longer delay is an outage, which would blunt the detector for minutes.
const LONGEST_JITTER: u64 = 6;
/// The number of recent gaps that the estimate mostly depends on.
const WINDOW: u64 = 256;

/// What a heartbeat says if its sender leaves the pace to the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// The next heartbeat is sent within this time.
    pub interval: Millis,
    pub round_trip: Millis,
}

impl Pace {
    /// The shortest timeout that suits this interval. Below half its timeout a live replica never counts as quiet.
    pub(super) fn least_timeout(self) -> Millis {
        self.interval * 5 / 2
    }
}

/// The interval for a master with this timeout. It never outgrows the timeout, on which leases depend (S5).
pub(super) fn of_master(sets: usize, timeout: Millis) -> Millis {
    (sets as u64 * 1_000 / MASTER_RATE).max(FASTEST).min(timeout * 2 / 5)
}

/// A master without a successor is not worth watching closely.
pub(super) fn of_lone_master(sets: usize, timeout: Millis) -> Millis {
    of_master(sets, timeout).max(timeout / 4)
}

/// Slaves share the rate that the masters leave. They have no lease, so their timeouts may grow with their intervals.
pub(super) fn of_slave(sets: usize, timeout: Millis) -> Millis {
    let master_rate = sets as u64 * 1_000 / of_master(sets, timeout).max(1);
    (2 * sets as u64 * 1_000 / TOTAL_RATE.saturating_sub(master_rate).max(1)).clamp(timeout / 4, 2 * timeout)
}

/// The jitter on the path from one master to this controller.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Detector {
    expected: Option<Millis>,
    gaps: u64,
    /// A moving average, in square milliseconds.
    variance: f64,
}

impl Detector {
    /// Learns from a heartbeat, and returns after how long a silence its sender is suspect.
    pub(super) fn on_heartbeat(&mut self, now: Millis, pace: Pace) -> Millis {
        if let Some(expected) = self.expected.replace(now + pace.interval) {
            // A heartbeat may be early on purpose. So the late half of the distribution stands for both.
            let late = now.saturating_sub(expected).min(LONGEST_JITTER * pace.interval) as f64;
            self.gaps = (self.gaps + 1).min(WINDOW);
            self.variance += (2.0 * late * late - self.variance) / self.gaps as f64;
        }
        let jitter = (self.variance.sqrt() * THRESHOLD_TENTHS as f64) as Millis;
        // The lease counts from the sending, and has to outlast the round trip.
        pace.interval + (pace.interval * PAUSE_TENTHS + jitter) / 10 + pace.round_trip
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeats_slow_down_as_the_cluster_grows() {
        let intervals =
            [1, 250, 1_000, 4_000, 10_000, 20_000].map(|sets| (of_master(sets, 2_000), of_slave(sets, 2_000)));
        assert_eq!(intervals, [(50, 500), (50, 500), (200, 500), (800, 615), (800, 3_636), (800, 4_000)]);
        assert_eq!([1, 10_000].map(|sets| of_lone_master(sets, 2_000)), [500, 800]);
    }

    #[test]
    fn jitter_is_learned_and_forgotten() {
        let (mut detector, mut now) = (Detector::default(), 0);
        let timeouts = [[50, 50], [90, 10], [50, 50]].map(|gaps| {
            gaps.iter().cycle().take(6_000).fold(0, |_, gap| {
                now += gap;
                detector.on_heartbeat(now, Pace { interval: 50, round_trip: 0 })
            })
        });
        assert_eq!(timeouts, [175, 398, 175]);
    }
}
