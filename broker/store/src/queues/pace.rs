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
/// That pause grows by a millisecond for so many queues of a round, so that a write has several entries.
const QUEUES_PER_MS: usize = 8;
const LONGEST: Millis = 90;
/// Longer than a consumer waits between two reads.
const CONSUMER_SILENCE: Millis = 60_000;
/// Load is steady after so long without a [`LULL`] between two rounds.
const STEADY: Millis = 500;
const LULL: Millis = 100;

#[derive(Default)]
pub(super) struct Pace {
    busy_since: Millis,
    pause_end: Millis,
    has_consumers_until: Millis,
}

impl Pace {
    /// `is_read` says whether a consumer has read any queue since the last call. The round has written `queues`.
    pub fn pause_after_round(&mut self, now: Millis, is_slave: bool, is_read: bool, queues: usize) -> Millis {
        if now >= self.pause_end + LULL {
            self.busy_since = now;
        }
        if is_read {
            self.has_consumers_until = now + CONSUMER_SILENCE;
        }
        let pause = match now >= self.has_consumers_until.max(self.busy_since + STEADY) {
            true => ((queues / QUEUES_PER_MS) as Millis).clamp(WITHOUT_CONSUMERS, LONGEST),
            false if is_slave => OF_SLAVE,
            false => 0,
        };
        self.pause_end = now + pause;
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_pauses_only_under_steady_load_without_consumers() {
        let mut pace = Pace::default();
        let mut first_pause = |from: Millis, is_read: bool| {
            (from..).step_by(10).find(|now| pace.pause_after_round(*now, false, is_read && *now == from, 8) > 0)
        };
        assert_eq!(first_pause(1000, false), Some(1500));
        assert_eq!(first_pause(1610, false), Some(2110), "after a lull");
        assert_eq!(first_pause(2120, true), Some(62_120));
        assert_eq!([8, 400, 1024].map(|queues| pace.pause_after_round(62_130, true, false, queues)), [10, 50, 90]);
        assert_eq!(pace.pause_after_round(62_220, true, true, 1024), 2, "a slave with consumers");
    }
}
