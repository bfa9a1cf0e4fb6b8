//! Limits the checks that a producer has not answered yet. Pure.
//!
//! A Java producer queues 2,000 checks (`checkRequestHoldMax`), and drops the rest. The same transactions would be
//! dropped in each round, and never be decided.

use crate::clients::ConnectionId;
use crate::limit::Limit;
use proto::Millis;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const WINDOW: Limit<usize> = Limit { usual: 1_000, small: 2 };

#[derive(Debug)]
struct Check {
    half_offset: i64,
    /// On the monotonic clock.
    sent: Millis,
}

/// The unanswered checks, by producer group and connection.
#[derive(Debug, Default)]
pub(super) struct CheckWindow(BTreeMap<Arc<str>, BTreeMap<ConnectionId, VecDeque<Check>>>);

impl CheckWindow {
    /// Notes a check that is about to be sent. Returns false if the producer has too many.
    pub(super) fn admit(&mut self, group: &Arc<str>, producer: ConnectionId, half_offset: i64, now: Millis) -> bool {
        let checks = self.0.entry(group.clone()).or_default().entry(producer).or_default();
        let has_room = checks.len() < WINDOW.get();
        checks.extend(has_room.then_some(Check { half_offset, sent: now }));
        has_room
    }

    /// Ends a check. Its answer may come on another connection, such as that of a slave. Returns whether there was
    /// such a check.
    pub(super) fn end(&mut self, group: &str, half_offset: i64) -> bool {
        let mut producers = self.0.get_mut(group).into_iter().flat_map(BTreeMap::values_mut);
        producers.find_map(|checks| checks.remove(checks.iter().position(|it| it.half_offset == half_offset)?)).is_some()
    }

    /// Forgets the checks that were sent before `time`. Their producer may have ended, and some never answer "unknown".
    pub(super) fn expire(&mut self, time: Millis) {
        self.0.retain(|_, producers| {
            producers.retain(|_, checks| {
                checks.drain(..checks.partition_point(|it| it.sent < time));
                !checks.is_empty()
            });
            !producers.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_producer_gets_more_checks_after_an_answer_or_after_a_while() {
        let (mut window, group, slow, other) = (CheckWindow::default(), "g".into(), 1, 2);
        assert_eq!([10, 11, 12].map(|it| window.admit(&group, slow, it, 5)), [true, true, false]);
        assert!(window.admit(&group, other, 12, 5));
        window.end(&group, 11);
        window.end(&group, 12);
        window.expire(5);
        assert_eq!([13, 14].map(|it| window.admit(&group, slow, it, 6)), [true, false]);
        window.expire(6);
        assert_eq!([14, 15].map(|it| window.admit(&group, slow, it, 7)), [true, false]);
    }
}
