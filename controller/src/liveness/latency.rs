//! Compares how long sends would wait under each replica as master, by what the replicas have measured.

use proto::Millis;
use proto::body::Slowness;

/// A replica is much slower than another one if it takes so many times as long, and so much longer.
const FACTOR: Millis = 3;
const MARGIN_MS: Millis = 10;
/// A shorter time does not explain why a replica is a spare.
const NOTABLE_MS: Millis = 5;

/// How long something has taken in the last seconds: in half of them, and in the worst one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Latency {
    pub usual: Millis,
    pub worst: Millis,
}

/// Each is `None` until the replica has measured it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latencies {
    /// The wait for its own disk.
    pub sync: Option<Latency>,
    /// The round trip to the nearest replica that could have the second copy.
    pub neighbour: Option<Latency>,
}

impl Latencies {
    /// What a send under this replica would usually wait for longest, and how long. Disk and network work side by side.
    fn bottleneck(self) -> (Millis, Slowness) {
        let [sync_ms, round_trip_ms] = [self.sync, self.neighbour].map(|latency| latency.map_or(0, |it| it.usual));
        match sync_ms >= round_trip_ms {
            true => (sync_ms, Slowness::Disk { sync_ms }),
            false => (round_trip_ms, Slowness::Distance { round_trip_ms }),
        }
    }

    /// What is slow about a replica that its master has found slow.
    pub fn slowness(self) -> Slowness {
        let (ms, slowness) = self.bottleneck();
        if ms >= NOTABLE_MS { slowness } else { Slowness::Other }
    }

    /// Why this replica is usually much slower than `other` is at its worst. `None` if it is not, or if `other` has not
    /// measured as much.
    pub(super) fn much_slower_than(self, other: Latencies) -> Option<Slowness> {
        let worst = |own: Option<Latency>, other: Option<Latency>| match (own, other) {
            (_, Some(other)) => Some(other.worst),
            (own, None) => own.is_none().then_some(0),
        };
        let other_ms = worst(self.sync, other.sync)?.max(worst(self.neighbour, other.neighbour)?);
        let (own_ms, slowness) = self.bottleneck();
        (own_ms >= (FACTOR * other_ms).max(other_ms + MARGIN_MS)).then_some(slowness)
    }
}
