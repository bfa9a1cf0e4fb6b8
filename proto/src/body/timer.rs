//! How far the timers of a broker set are delivered, and how many wait.

use crate::data_version::DataVersion;
use crate::timer::TimerRank;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// How far the timers of a broker set are delivered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TimerProgress {
    /// The last timer that was delivered: its rank, and its offset in the queue of the timer topic. All timers before
    /// it are delivered too, as far as their offsets are below `read_to`.
    pub delivered: (TimerRank, i64),
    pub read_to: i64,
    /// `delivered` and `read_to` as they were when the clock was set back. What they cover stays delivered. `None` once
    /// later timers are delivered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ahead: Option<((TimerRank, i64), i64)>,
    /// No timer below this queue offset waits any more. `None` if a RocketMQ master has delivered them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_open: Option<i64>,
    /// The number of waiting timers for each topic.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub waiting: BTreeMap<String, u64>,
    /// Their bytes, as far as a master has counted them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub waiting_bytes: BTreeMap<String, u64>,
}

impl TimerProgress {
    /// Whether a timer that is due at this time may have been delivered. While the clock was ahead, some were that are
    /// not due yet. A clock that was further ahead than timers wait does not count: it would forbid recalls for years.
    /// `latest` is when the last timer can be due that is sent now. Both times are in milliseconds since 1970.
    pub fn may_have_delivered(&self, due: i64, latest: i64) -> bool {
        let ahead = self.ahead.map(|(delivered, _)| delivered);
        ahead.into_iter().chain([self.delivered]).any(|(last, _)| (due..=latest).contains(&last.due()))
    }
}

/// Answer to GET_TIMER_METRICS (61).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TimerMetrics {
    pub data_version: DataVersion,
    /// The number of waiting timers for each topic.
    pub timing_count: BTreeMap<String, TimingCount>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TimingCount {
    pub count: u64,
    /// Wall clock in ms.
    pub time_stamp: i64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::timer::TimerKind;

    #[test]
    fn what_was_delivered_while_the_clock_was_ahead_counts_until_it_is_due() {
        let ranked = |due| (TimerRank::new(due, TimerKind::Timer), 7);
        let even = TimerProgress { delivered: ranked(1_000), ..TimerProgress::default() };
        let set_back = TimerProgress { ahead: Some((ranked(5_000), 8)), ..even.clone() };
        let may =
            |it: &TimerProgress, latest| [1_000, 1_001, 5_000, 5_001].map(|due| it.may_have_delivered(due, latest));
        assert_eq!(may(&even, 9_000), [true, false, false, false]);
        assert_eq!(may(&set_back, 9_000), [true, true, true, false]);
        assert_eq!(may(&set_back, 4_999), [true, false, false, false], "no timer waits for so long");
    }
}
