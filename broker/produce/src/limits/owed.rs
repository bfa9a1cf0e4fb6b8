//! Follows what a topic with a `limit.storage` owes between two measurements, which read its queues. Pure.

use proto::Millis;
use std::collections::BTreeMap;

/// Age of a measurement at which the next send takes a new one.
const MAX_AGE: Millis = 1_000;
/// The same at the limit, where consumers may have made room.
const MAX_AGE_AT_LIMIT: Millis = 50;

#[derive(Default)]
pub(crate) struct OwedBytes {
    measured_at: Option<Millis>,
    measured: u64,
    /// Since that measurement began.
    appended: u64,
    /// Bytes with a delay level, by the second in which they are due. No measurement finds them, because all topics
    /// share their queues.
    delayed: BTreeMap<Millis, u64>,
    all_delayed: u64,
}

impl OwedBytes {
    pub(crate) fn bytes(&mut self, now: Millis) -> u64 {
        while let Some(due) = self.delayed.first_entry().filter(|due| *due.key() <= now / 1_000) {
            self.all_delayed -= due.remove();
        }
        self.measured + self.appended + self.all_delayed
    }

    /// Whether the caller is to measure now. If so, the caller passes the result on to [`OwedBytes::measured`].
    pub(crate) fn begins_measurement(&mut self, now: Millis, limit: u64) -> bool {
        let max_age = if self.bytes(now) >= limit { MAX_AGE_AT_LIMIT } else { MAX_AGE };
        let is_due = self.measured_at.is_none_or(|at| now >= at + max_age);
        if is_due {
            (self.measured_at, self.measured) = (Some(now), self.measured + std::mem::take(&mut self.appended));
        }
        is_due
    }

    pub(crate) fn measured(&mut self, bytes: u64) {
        self.measured = bytes;
    }

    pub(crate) fn append(&mut self, now: Millis, bytes: u64, delay_ms: Option<Millis>) {
        let Some(delay_ms) = delay_ms else { return self.appended += bytes };
        *self.delayed.entry((now + delay_ms).div_ceil(1_000)).or_default() += bytes;
        self.all_delayed += bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn appends_count_until_a_measurement_has_them_and_delayed_ones_until_they_are_due() {
        let mut owed = OwedBytes::default();
        assert!(owed.begins_measurement(0, 100));
        owed.append(0, 60, None);
        owed.append(0, 40, Some(5_000));
        assert_eq!((owed.bytes(10), owed.begins_measurement(10, 100)), (100, false));
        assert!(owed.begins_measurement(MAX_AGE_AT_LIMIT, 100));
        owed.measured(7);
        assert_eq!([owed.bytes(4_999), owed.bytes(5_000)], [47, 7]);
    }
}
