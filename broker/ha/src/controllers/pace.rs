//! The pace of the heartbeats to one controller. Pure.

use crate::HaConfig;
use proto::Millis;

/// No controller gets heartbeats more often, whatever it asks for.
const SHORTEST_INTERVAL: Millis = 10;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Pace {
    pub interval: Millis,
    /// How long the last answer has taken.
    pub round_trip: Millis,
}

impl Pace {
    /// `wanted` is the interval in the last answer. A controller that names none, or is silent, gets the file's.
    pub(crate) fn new(config: &HaConfig, wanted: Option<i64>, round_trip: Millis) -> Pace {
        let wanted = wanted.filter(|_| config.adaptive_heartbeats).and_then(|it| Millis::try_from(it).ok());
        // A controller that asks a slave for a long interval lengthens its timeout too.
        let wanted = wanted.map(|it| it.min(2 * config.heartbeat_timeout_ms).max(SHORTEST_INTERVAL));
        Pace { interval: wanted.unwrap_or(config.heartbeat_interval_ms.max(1)), round_trip }
    }
}
