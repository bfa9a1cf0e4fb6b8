//! Decides which slaves are slow, by their late acknowledgements of the last ten seconds. Pure.
//!
//! A slave is slow only in comparison with another one. So none is if the load is high, or if all disks are alike.

use proto::{BrokerId, Millis};
use std::collections::{BTreeMap, VecDeque};

const WINDOW_SECONDS: u64 = 10;
/// One acknowledgement counts for no more, so that one or two stalls make no slave slow.
const MAX_COUNTED_LAG_MS: Millis = 200;

/// From where on a slave is slow.
struct Threshold {
    /// It has kept responses waiting for so long.
    waited_ms: Millis,
    /// Or, where sends are rare, acknowledgements of so many seconds were late, and this share of all.
    late_seconds: u64,
    late_percent: u64,
    /// And it has kept them waiting so many times as long as the best other slave.
    factor: u64,
}

const BECOMES_SLOW: Threshold = Threshold { waited_ms: 600, late_seconds: 5, late_percent: 90, factor: 4 };
/// Lower, so that a slave which stalls again and again stays slow between its stalls.
const STAYS_SLOW: Threshold = Threshold { waited_ms: 200, late_seconds: 3, late_percent: 50, factor: 2 };

#[derive(Debug, Default)]
pub(super) struct SlowSlaves(BTreeMap<BrokerId, Record>);

#[derive(Debug, Default)]
struct Record {
    /// By the second on the monotonic clock, the oldest first.
    seconds: VecDeque<(u64, Tally)>,
    is_slow: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    acks: u64,
    late: u64,
    late_seconds: u64,
    waited_ms: Millis,
}

impl SlowSlaves {
    /// Compares these slaves from now on, and forgets all others.
    pub(super) fn compare(&mut self, ids: &[BrokerId]) {
        self.0.retain(|id, _| ids.contains(id));
        for id in ids {
            self.0.entry(*id).or_default();
        }
    }

    /// Counts an acknowledgement, with its lag if it was late.
    pub(super) fn on_ack(&mut self, now: Millis, id: BrokerId, late_by: Option<Millis>) {
        let Some(Record { seconds, .. }) = self.0.get_mut(&id) else { return };
        let second = now / 1_000;
        let mut tally = seconds.pop_back_if(|last| last.0 == second).map(|last| last.1).unwrap_or_default();
        tally.acks += 1;
        tally.late += u64::from(late_by.is_some());
        tally.late_seconds = tally.late.min(1);
        tally.waited_ms += late_by.unwrap_or(0).min(MAX_COUNTED_LAG_MS);
        seconds.push_back((second, tally));
    }

    pub(super) fn review(&mut self, now: Millis) {
        let tallies: Vec<_> = self.0.iter_mut().map(|(id, record)| (*id, record.tally(now))).collect();
        for ((id, own), record) in tallies.iter().zip(self.0.values_mut()) {
            let best_other = tallies.iter().filter(|other| other.0 != *id).map(|other| other.1.waited_ms).min();
            let threshold = if record.is_slow { STAYS_SLOW } else { BECOMES_SLOW };
            let is_slow = threshold.is_reached(own, best_other.unwrap_or(0));
            if record.is_slow && !is_slow {
                // If another slave has become slower still, this one's past must not excuse it.
                record.seconds.clear();
            }
            record.is_slow = is_slow;
        }
    }

    pub(super) fn is_slow(&self, id: BrokerId) -> bool {
        self.0.get(&id).is_some_and(|record| record.is_slow)
    }
}

impl Record {
    fn tally(&mut self, now: Millis) -> Tally {
        self.seconds.retain(|(second, _)| second + WINDOW_SECONDS >= now / 1_000);
        self.seconds.iter().fold(Tally::default(), |sum, (_, more)| Tally {
            acks: sum.acks + more.acks,
            late: sum.late + more.late,
            late_seconds: sum.late_seconds + more.late_seconds,
            waited_ms: sum.waited_ms + more.waited_ms,
        })
    }
}

impl Threshold {
    fn is_reached(&self, own: &Tally, best_other_ms: Millis) -> bool {
        let is_mostly_late = own.late_seconds >= self.late_seconds && 100 * own.late >= self.late_percent * own.acks;
        (own.waited_ms >= self.waited_ms || is_mostly_late) && own.waited_ms >= self.factor * best_other_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SLAVES: [BrokerId; 2] = [BrokerId(2), BrokerId(3)];

    /// Both slaves acknowledge at each `interval` for 40 s, late by what `lags` says. Returns each change of who is
    /// slow, with its time.
    fn changes(interval: Millis, lags: impl Fn(Millis) -> [Millis; 2]) -> Vec<(Millis, [bool; 2])> {
        let mut slaves = SlowSlaves::default();
        slaves.compare(&SLAVES);
        let mut changes = vec![(0, [false; 2])];
        for now in (1..=40_000 / interval).map(|step| step * interval) {
            for (id, lag) in SLAVES.into_iter().zip(lags(now)) {
                slaves.on_ack(now, id, (lag > 0).then_some(lag));
            }
            slaves.review(now);
            changes.push((now, SLAVES.map(|id| slaves.is_slow(id))));
        }
        changes.dedup_by_key(|change| change.1);
        changes.split_off(1)
    }

    #[test]
    fn a_slave_is_slow_within_a_second_and_until_it_has_been_fast_for_ten() {
        let lags = |now| [0, if (5_000..15_000).contains(&now) { 20 } else { 0 }];
        assert_eq!(changes(20, lags), [(5_580, [false, true]), (25_000, [false, false])]);
    }

    #[test]
    fn a_slave_that_stalls_every_other_second_stays_slow_between_its_stalls() {
        assert_eq!(changes(20, |now| [0, if now % 2_000 == 0 { 200 } else { 0 }]), [(6_000, [false, true])]);
    }

    #[test]
    fn two_long_stalls_make_no_slave_slow() {
        assert_eq!(changes(20, |now| [0, if [5_000, 6_000].contains(&now) { 900 } else { 0 }]), []);
    }

    #[test]
    fn slaves_that_are_late_in_turn_are_not_slow() {
        assert_eq!(changes(50, |now| if now % 150 == 0 { [50, 0] } else { [0, 50] }), []);
    }

    #[test]
    fn a_far_slave_is_slow_also_with_one_send_a_second() {
        assert_eq!(changes(1_000, |_| [0, 28]), [(5_000, [false, true])]);
    }

    #[test]
    fn a_slow_slave_changes_places_with_one_that_becomes_slower_still() {
        let changes = changes(100, |now| if now < 20_000 { [0, 100] } else { [100, 0] });
        assert_eq!(changes, [(600, [false, true]), (23_500, [false, false]), (23_600, [true, false])]);
    }
}
