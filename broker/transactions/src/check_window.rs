//! Limits the checks to which a producer has not responded yet. Pure.
//!
//! A Java producer queues 2,000 checks (`checkRequestHoldMax`), and drops the rest. The same transactions would be
//! dropped in each round, and never be decided. For the same reason those go first that were asked about least.

use crate::Limit;
use crate::open::Due;
use groups::clients::ConnectionId;
use proto::Millis;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const WINDOW: Limit<usize> = Limit { usual: 1_000, small: 2 };
/// A transaction's claim to go first outlasts the checks that were in its way by this, in which it tries again.
const CLAIM_LASTS: Millis = 1_500;

#[derive(Debug)]
struct Check {
    half_offset: i64,
    /// On the monotonic clock.
    sent: Millis,
}

/// The outstanding checks, by producer group and connection.
#[derive(Debug, Default)]
pub(crate) struct CheckWindow(BTreeMap<Arc<str>, BTreeMap<ConnectionId, Producer>>);

#[derive(Debug, Default)]
struct Producer {
    checks: VecDeque<Check>,
    /// Of the transactions that lately found no room: the fewest checks about one, and when it found none.
    waiting: Option<(u32, Millis)>,
}

impl CheckWindow {
    /// Notes a check that is about to be sent. Returns false if the producer has too many, or others go first.
    pub(crate) fn admit(&mut self, due: &Due, producer: ConnectionId, now: Millis) -> bool {
        let Producer { checks, waiting } =
            self.0.entry(due.producer_group.clone()).or_default().entry(producer).or_default();
        if waiting.is_some_and(|(fewest, _)| due.checks_sent > fewest) {
            return false;
        }
        let has_room = checks.len() < WINDOW.get();
        match has_room {
            true => checks.push_back(Check { half_offset: due.half_offset, sent: now }),
            false => *waiting = Some((due.checks_sent, now)),
        }
        has_room
    }

    /// Ends a check. Its response may come on another connection, such as that of a slave. Returns whether there was
    /// such a check.
    pub(crate) fn end(&mut self, group: &str, half_offset: i64) -> bool {
        let mut producers =
            self.0.get_mut(group).into_iter().flat_map(BTreeMap::values_mut).map(|transaction| &mut transaction.checks);
        producers
            .find_map(|checks| checks.remove(checks.iter().position(|check| check.half_offset == half_offset)?))
            .is_some()
    }

    /// Forgets the checks that were sent before `time`. Their producer may have ended, and some never respond with
    /// "unknown".
    pub(crate) fn expire(&mut self, time: Millis) {
        self.0.retain(|_, producers| {
            producers.retain(|_, Producer { checks, waiting }| {
                checks.drain(..checks.partition_point(|check| check.sent < time));
                waiting.take_if(|(_, since)| *since + CLAIM_LASTS < time);
                !checks.is_empty() || waiting.is_some()
            });
            !producers.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::open::Step;

    fn due(half_offset: i64, checks_sent: u32) -> Due {
        let (topic, producer_group) = ("T".into(), "g".into());
        Due {
            half_offset,
            position: queues::LogOffset::ZERO,
            topic,
            producer_group,
            checks: 0,
            checks_sent,
            step: Step::Check,
        }
    }

    #[test]
    fn a_producer_gets_more_checks_after_a_response_or_after_a_while() {
        let (mut window, slow, other) = (CheckWindow::default(), 1, 2);
        assert_eq!([10, 11, 12].map(|it| window.admit(&due(it, 0), slow, 5)), [true, true, false]);
        assert!(window.admit(&due(12, 0), other, 5));
        assert_eq!([11, 12, 12].map(|it| window.end("g", it)), [true, true, false]);
        window.expire(5);
        assert_eq!([13, 14].map(|it| window.admit(&due(it, 0), slow, 6)), [true, false]);
        window.expire(6);
        assert_eq!([14, 15].map(|it| window.admit(&due(it, 0), slow, 7)), [true, false]);
    }

    #[test]
    fn checks_without_a_response_keep_no_other_transaction_waiting() {
        let mut window = CheckWindow::default();
        assert_eq!([(1, 5), (2, 5), (3, 9)].map(|(it, now)| window.admit(&due(it, 0), 1, now)), [true, true, false]);
        window.expire(10);
        assert_eq!([due(1, 1), due(2, 1), due(3, 0)].map(|it| window.admit(&it, 1, 10)), [false, false, true]);
        window.expire(10 + CLAIM_LASTS);
        assert!(window.admit(&due(1, 1), 1, 14 + CLAIM_LASTS));
    }
}
