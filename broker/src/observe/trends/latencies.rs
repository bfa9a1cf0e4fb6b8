//! Counts latencies without a lock, in four ranges for each doubling.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const RANGES_PER_DOUBLING: f32 = 4.0;
/// From a microsecond to a minute.
const RANGES: usize = 104;

pub struct Latencies([AtomicU32; RANGES]);

impl Default for Latencies {
    fn default() -> Latencies {
        Latencies([const { AtomicU32::new(0) }; RANGES])
    }
}

impl Latencies {
    pub fn record(&self, latency: Duration) {
        let range = ((latency.as_secs_f32() * 1e6).log2() * RANGES_PER_DOUBLING).round() as usize;
        self.0[range.min(RANGES - 1)].fetch_add(1, Ordering::Relaxed);
    }

    /// The 99th percentile since the last call, to a tenth of its value. `None` if nothing was recorded.
    pub(super) fn take_p99(&self) -> Option<Duration> {
        let counts = self.0.each_ref().map(|count| u64::from(count.swap(0, Ordering::Relaxed)));
        let (tail, mut seen) = (counts.iter().sum::<u64>() / 100, 0);
        let range = counts.iter().rposition(|count| {
            seen += count;
            seen > tail
        })?;
        Some(Duration::from_secs_f32((range as f32 / RANGES_PER_DOUBLING).exp2() / 1e6))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_hundredth_does_not_count() {
        let latencies = Latencies::default();
        for (count, micros) in [(10, 0), (900, 500), (80, 7_000), (10, u64::MAX)] {
            (0..count).for_each(|_| latencies.record(Duration::from_micros(micros)));
        }
        assert!((6_300..7_700).contains(&latencies.take_p99().unwrap().as_micros()));
        assert_eq!(latencies.take_p99(), None);
    }
}
