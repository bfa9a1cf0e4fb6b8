//! The master's side of a planned change (S10). Decides when the target has everything, and when the master goes on
//! instead.
//!
//! ```text
//! hold ──target has the end, all of it confirmed──▶ drained ──newer epoch──▶ (the mastership is over)
//!   └──────────drain limit──────────▶ over              └──hold limit──▶ over
//! ```
//! After [`DrainProgress::Drained`] three things hold: nothing has been appended after the reported end, every
//! acknowledged message is below it, and the target has the log up to it.

use crate::replica::master::IN_DOUBT_MS;
use proto::header::HoldWritesRequest;
use proto::{BrokerId, Millis, Offset};

/// Longest drain and longest hold in milliseconds. A mistaken request must not stop writes for long.
const LONGEST_HOLD_MS: i64 = 10_000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrainProgress {
    Waits,
    /// The target has the whole log, which ends here. [`Drain::step`] says so once.
    Drained(Offset),
    /// The planned change is cancelled, and appends go on.
    Cancelled(String),
}

#[derive(Clone, Debug)]
pub struct Drain {
    pub target: BrokerId,
    /// The end of the log. Nothing is appended during the drain.
    end: Offset,
    drain_until: Millis,
    hold: Millis,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// The target lacks a part of the log, or a part is not confirmed.
    Draining,
    /// The target has everything, and the master waits for the election.
    Drained { since: Millis },
}

impl Drain {
    pub fn new(now: Millis, request: &HoldWritesRequest, end: Offset) -> Drain {
        let bounded = |ms: i64| ms.clamp(0, LONGEST_HOLD_MS) as Millis;
        Drain {
            target: request.target_broker_id,
            end,
            drain_until: now + bounded(request.drain_mills),
            hold: bounded(request.hold_mills),
            stage: Stage::Draining,
        }
    }

    /// Until when the master must not rely on its lease, because the election of the target may still be committed.
    /// Until then the master acknowledges only what its whole set has, in the relaxed profile too. The target belongs
    /// to that set.
    ///
    /// A controller that was paused might commit the election even later. That controller grants no lease before it
    /// knows the outcome.
    pub fn lease_suspended_until(&self) -> Millis {
        self.drain_until + self.hold + IN_DOUBT_MS
    }

    /// `acked` is what the target has acknowledged, or `None` if it is not connected.
    pub fn step(&mut self, now: Millis, acked: Option<Offset>, confirmed: Offset) -> DrainProgress {
        match self.stage {
            Stage::Draining if acked >= Some(self.end) && confirmed >= self.end => {
                self.stage = Stage::Drained { since: now };
                DrainProgress::Drained(self.end)
            }
            Stage::Draining if now >= self.drain_until => DrainProgress::Cancelled(format!(
                "replica {} did not get the whole log in time: the log ends at {}, it has {}, confirmed is {confirmed}",
                self.target,
                self.end,
                acked.map_or("no connection".to_owned(), |offset| offset.to_string()),
            )),
            Stage::Drained { since } if now >= since + self.hold => {
                DrainProgress::Cancelled("no other master was elected in time".to_owned())
            }
            Stage::Draining | Stage::Drained { .. } => DrainProgress::Waits,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::Epoch;

    fn drain() -> Drain {
        let request = HoldWritesRequest {
            broker_name: "a".into(),
            master_epoch: Epoch(3),
            target_broker_id: BrokerId(2),
            drain_mills: 1_000,
            hold_mills: 500,
        };
        Drain::new(100, &request, 9_000)
    }

    #[test]
    fn drained_needs_both_the_targets_copy_and_the_confirmation_of_all() {
        let mut it = drain();
        assert_eq!(it.step(101, None, 9_000), DrainProgress::Waits);
        assert_eq!(it.step(102, Some(8_999), 9_000), DrainProgress::Waits);
        assert_eq!(it.step(103, Some(9_000), 8_999), DrainProgress::Waits);
        assert_eq!(it.step(104, Some(9_000), 9_000), DrainProgress::Drained(9_000));
        assert_eq!(it.step(105, Some(9_000), 9_000), DrainProgress::Waits, "told once");
    }

    #[test]
    fn a_target_that_is_too_slow_changes_nothing() {
        let mut it = drain();
        assert_eq!(it.step(1_099, Some(8_000), 8_000), DrainProgress::Waits);
        let DrainProgress::Cancelled(why) = it.step(1_100, Some(8_000), 8_000) else { panic!("still waits") };
        assert!(why.contains("ends at 9000, it has 8000"), "{why}");
    }

    #[test]
    fn a_controller_that_dies_after_the_drain_lets_the_master_go_on_by_its_own_clock() {
        let mut it = drain();
        assert_eq!(it.step(600, Some(9_000), 9_000), DrainProgress::Drained(9_000));
        assert_eq!(it.step(1_099, None, 9_000), DrainProgress::Waits);
        assert!(matches!(it.step(1_100, None, 9_000), DrainProgress::Cancelled(_)));
        assert!(
            it.lease_suspended_until() >= 1_100 + IN_DOUBT_MS,
            "its lease proves nothing while the election may be under way"
        );
    }

    #[test]
    fn no_request_stops_writes_for_longer_than_the_limit() {
        let request = HoldWritesRequest { drain_mills: i64::MAX, hold_mills: -1, ..HoldWritesRequest::default() };
        let mut it = Drain::new(0, &request, 1);
        assert!(matches!(it.step(10_000, None, 0), DrainProgress::Cancelled(_)));
    }
}
