//! Decides how long dispatch pauses after a round. Pure.
//!
//! A round costs a wake-up and a write for each queue, however few messages it has. So dispatch hurries only where a
//! consumer may wait for it.

use proto::Millis;

/// Consumers of a slave get messages this much later. Otherwise the thread would wake for each message, and delay the
/// acknowledgement for which a producer waits.
const OF_SLAVE: Millis = 2;
/// Under steady load on a replica that nobody reads, as most slaves are.
const WITHOUT_CONSUMERS: Millis = 10;
/// Longer than a consumer waits between two reads.
const CONSUMER_SILENCE: Millis = 60_000;
/// Load is steady after so long without a [`LULL`] between two rounds.
const STEADY: Millis = 500;
const LULL: Millis = 100;

#[derive(Default)]
pub(super) struct Pace {
    busy_since: Millis,
    last_round: Millis,
    has_consumers_until: Millis,
}

impl Pace {
    /// `is_read` says whether a consumer has read any queue since the last call.
    pub fn pause_after_round(&mut self, now: Millis, is_slave: bool, is_read: bool) -> Millis {
        if now >= std::mem::replace(&mut self.last_round, now) + LULL {
            self.busy_since = now;
        }
        if is_read {
            self.has_consumers_until = now + CONSUMER_SILENCE;
        }
        match now >= self.has_consumers_until.max(self.busy_since + STEADY) {
            true => WITHOUT_CONSUMERS,
            false if is_slave => OF_SLAVE,
            false => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_pauses_only_under_steady_load_without_consumers() {
        let mut pace = Pace::default();
        let mut first_pause = |from: Millis, is_read: bool| {
            (from..).step_by(10).find(|now| pace.pause_after_round(*now, false, is_read && *now == from) > 0)
        };
        assert_eq!(first_pause(1000, false), Some(1500));
        assert_eq!(first_pause(1600, false), Some(2100), "after a lull");
        assert_eq!(first_pause(2110, true), Some(62_110));
        assert_eq!(pace.pause_after_round(62_120, true, true), 2, "a slave with consumers");
    }
}
