//! Decides which slaves are slow, by their late acknowledgements of the last ten seconds. Pure.
//!
//! A slave is slow only in comparison with another one, over the same seconds. So none is if the load is high, or if
//! all disks are alike.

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
    /// And it has kept them waiting so many times as long as another slave.
    factor: u64,
}

const BECOMES_SLOW: Threshold = Threshold { waited_ms: 600, late_seconds: 5, late_percent: 90, factor: 4 };
/// Lower, so that a slave which stalls again and again stays slow between its stalls.
const STAYS_SLOW: Threshold = Threshold { waited_ms: 200, late_seconds: 3, late_percent: 50, factor: 2 };

#[derive(Debug, Default)]
pub(super) struct SlowSlaves(BTreeMap<BrokerId, Record>);

#[derive(Debug, Default)]
struct Record {
    /// The first second that is whole. Beside a newcomer's empty past, any other slave would look slow.
    first_second: u64,
    /// By the second on the monotonic clock, the oldest first.
    seconds: VecDeque<(u64, Tally)>,
    verdict: Verdict,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Verdict {
    #[default]
    Fast,
    Slow,
    /// It was slow, and has had too little to acknowledge since.
    Untested,
    /// It stays slow while the set is idle. Otherwise it would join and leave with each burst of sends.
    SlowAgain,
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
    pub(super) fn compare(&mut self, now: Millis, ids: &[BrokerId]) {
        self.0.retain(|id, _| ids.contains(id));
        for id in ids {
            self.0.entry(*id).or_insert_with(|| Record { first_second: now.div_ceil(1_000), ..Record::default() });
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
        for record in self.0.values_mut() {
            record.seconds.retain(|(second, _)| second + WINDOW_SECONDS >= now / 1_000);
        }
        let judge = |(id, own): (&BrokerId, &Record)| {
            own.next_verdict(self.0.iter().any(|(other_id, other)| other_id != id && own.is_slow_beside(other)))
        };
        let verdicts: Vec<Verdict> = self.0.iter().map(judge).collect();
        for (record, verdict) in self.0.values_mut().zip(verdicts) {
            record.verdict = verdict;
        }
    }

    pub(super) fn is_slow(&self, id: BrokerId) -> bool {
        self.0.get(&id).is_some_and(Record::is_slow)
    }
}

impl Record {
    fn is_slow(&self) -> bool {
        matches!(self.verdict, Verdict::Slow | Verdict::SlowAgain)
    }

    fn next_verdict(&self, is_found_slow: bool) -> Verdict {
        let Tally { acks, late, .. } = self.tally(0);
        let is_mostly_timely = 2 * late < acks;
        match self.verdict {
            Verdict::Fast | Verdict::Slow if is_found_slow => Verdict::Slow,
            Verdict::Untested | Verdict::SlowAgain if is_found_slow => Verdict::SlowAgain,
            _ if is_mostly_timely => Verdict::Fast,
            Verdict::Slow => Verdict::Untested,
            unchanged => unchanged,
        }
    }

    fn is_slow_beside(&self, other: &Record) -> bool {
        let first_second = self.first_second.max(other.first_second);
        let threshold = if self.is_slow() { STAYS_SLOW } else { BECOMES_SLOW };
        threshold.is_reached(&self.tally(first_second), other.tally(first_second).waited_ms)
    }

    fn tally(&self, first_second: u64) -> Tally {
        let seconds = self.seconds.iter().filter(|(second, _)| *second >= first_second);
        seconds.fold(Tally::default(), |sum, (_, more)| Tally {
            acks: sum.acks + more.acks,
            late: sum.late + more.late,
            late_seconds: sum.late_seconds + more.late_seconds,
            waited_ms: sum.waited_ms + more.waited_ms,
        })
    }
}

impl Threshold {
    fn is_reached(&self, own: &Tally, other_ms: Millis) -> bool {
        let is_mostly_late = own.late_seconds >= self.late_seconds && 100 * own.late >= self.late_percent * own.acks;
        (own.waited_ms >= self.waited_ms || is_mostly_late) && own.waited_ms >= self.factor * other_ms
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
        slaves.compare(0, &SLAVES);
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
        assert_eq!(changes, [(600, [false, true]), (23_500, [false, false]), (28_000, [true, false])]);
    }

    #[test]
    fn slaves_that_are_often_late_alike_do_not_change_places_after_one_was_slow() {
        let lags = |now| match now % 100 {
            _ if now < 2_000 => [0, 50],
            0 => [50, 0],
            _ => [0, 50],
        };
        let slow: Vec<_> = changes(50, lags).into_iter().map(|(_, slow)| slow).collect();
        assert_eq!(slow, [[false, true], [false, false]]);
    }

    #[test]
    fn a_slave_that_is_slow_in_two_bursts_stays_slow_until_it_is_timely_in_one() {
        let mut slaves = SlowSlaves::default();
        slaves.compare(0, &SLAVES);
        let bursts = (0..).zip([Some(30), Some(30), Some(30), None]);
        let is_slow_after_each = bursts.map(|(minute, late_by)| {
            for step in 0..2_000 {
                let now = minute * 60_000 + step * 30;
                if step < 100 {
                    slaves.on_ack(now, SLAVES[0], None);
                    slaves.on_ack(now, SLAVES[1], late_by);
                }
                slaves.review(now);
            }
            slaves.is_slow(SLAVES[1])
        });
        assert_eq!(Vec::from_iter(is_slow_after_each), [false, true, true, false]);
    }

    #[test]
    fn a_newcomer_makes_no_slave_slow_that_is_late_as_often() {
        let mut slaves = SlowSlaves::default();
        for step in 1..=600 {
            let (now, ids) = (step * 50, if step < 300 { &[2, 3][..] } else { &[2, 3, 4] });
            slaves.compare(now, &Vec::from_iter(ids.iter().copied().map(BrokerId)));
            slaves.on_ack(now, BrokerId(ids[step as usize % ids.len()]), Some(50));
            slaves.review(now);
            assert!(ids.iter().all(|id| !slaves.is_slow(BrokerId(*id))), "at {now} ms: {slaves:?}");
        }
    }
}
