//! Decides where the delivery of a delay level goes on, and how long a message still waits. Pure.

use proto::Millis;
use queues::QueueState;

/// How far the clock of the last master may have been ahead of this one's, in ms.
const CLOCK_SKEW_MS: i64 = 5_000;

/// What to do with a level's queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// Deliver from this offset on.
    From(i64),
    /// The table's offset is too high: nothing from this offset on has been delivered. The queue ends here, or has
    /// begun again.
    Clamp(i64),
    /// There is nothing to deliver, or a new master's queue may still grow to the table's offset.
    Nothing,
}

/// `bounds` are the first and the next offset of the queue. `queues` says whether it has everything that the log had at
/// the promotion. `unread` is the first message before `delivered` that this mastership has appended and not delivered.
pub(super) fn next(delivered: i64, bounds: Option<(i64, i64)>, queues: QueueState, unread: Option<i64>) -> Next {
    let Some((min, max)) = bounds else { return Next::Nothing };
    if let Some(first) = unread {
        Next::Clamp(first)
    } else if delivered < max {
        Next::From(delivered.max(min))
    } else if delivered > max && queues == QueueState::Complete {
        Next::Clamp(max)
    } else {
        Next::Nothing
    }
}

/// How long a message still waits, in ms; 0 if it is to be delivered now. It is due at `due`, and its level delays by
/// `delay` at present.
///
/// A message that is due much later than `now + delay` has one of two reasons. Its level was longer when it was sent,
/// and it keeps its time. Or the clock was set back, so that it was `stored` in the future. If that was by more than
/// its delay, it does not wait. So no message comes earlier or later than by the difference of the clocks.
pub(super) fn wait(now: i64, due: i64, delay: i64, stored: impl FnOnce() -> Option<i64>) -> Millis {
    let skew = CLOCK_SKEW_MS.max(delay);
    let latest = now.saturating_add(skew);
    let is_clock_set_back = due > latest.saturating_add(delay) && stored().is_none_or(|stored| stored > latest);
    if is_clock_set_back { 0 } else { due.saturating_sub(now).max(0) as Millis }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delivery_goes_on_where_it_was_within_what_the_queue_has() {
        use QueueState::{Complete, Growing};
        assert_eq!(next(0, None, Complete, None), Next::Nothing);
        assert_eq!(next(3, Some((0, 5)), Growing, None), Next::From(3));
        assert_eq!(next(3, Some((4, 5)), Complete, None), Next::From(4), "what was deleted is gone");
        assert_eq!(next(5, Some((0, 5)), Complete, None), Next::Nothing);
        assert_eq!(next(7, Some((0, 5)), Growing, None), Next::Nothing, "the queue may still grow there");
        assert_eq!(next(7, Some((0, 5)), Complete, None), Next::Clamp(5));
    }

    #[test]
    fn what_a_queue_that_began_anew_got_meanwhile_is_not_skipped() {
        assert_eq!(next(5000, Some((0, 1)), QueueState::Complete, Some(0)), Next::Clamp(0));
        assert_eq!(
            next(3, Some((0, 9)), QueueState::Growing, Some(2)),
            Next::Clamp(2),
            "it has grown past the old position"
        );
    }

    #[test]
    fn a_message_is_due_at_its_time_or_when_its_time_makes_no_sense() {
        assert_eq!(wait(1000, 60_000, 500, || Some(900)), 59_000, "the level was longer");
        let wait = |now, due: i64, delay| wait(now, due, delay, || Some(due.saturating_sub(delay)));
        assert_eq!(wait(1000, 900, 500), 0);
        assert_eq!(wait(1000, 1000, 500), 0);
        assert_eq!(wait(1000, 1001, 500), 1);
        assert_eq!(wait(1000, 1500, 500), 500);
        assert_eq!(wait(1000, 1700, 500), 700, "the last master's clock was a little ahead");
        assert_eq!(wait(1000, 1501 + CLOCK_SKEW_MS, 500), 0, "the clock was set back");
        assert_eq!(wait(0, 3_630_000, 3_600_000), 3_630_000, "half a minute does not cancel an hour");
        assert_eq!(wait(i64::MAX, i64::MIN, 500), 0);
    }
}
