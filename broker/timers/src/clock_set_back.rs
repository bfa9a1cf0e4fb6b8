//! Notices that the wall clock was set back. Times that were computed by it before would come too late. Pure.

/// A clock that is set back by less does not count, in ms. Times that are late by so little do no harm.
const TOLERANCE_MS: i64 = 1_000;

/// A table that keeps times of the wall clock asks this before it adds a time. If the clock was set back, the table
/// moves the times that it has.
#[derive(Clone, Copy, Debug, Default)]
pub struct SetBackDetector {
    /// What the clock has shown last, in ms since 1970.
    last: i64,
}

impl SetBackDetector {
    /// For times that come from another process, whose clock has shown `last`.
    pub fn since(last: i64) -> SetBackDetector {
        SetBackDetector { last }
    }

    /// By how many ms the clock was set back since the last call. `None` if it was not.
    pub fn set_back_by(&mut self, now: i64) -> Option<i64> {
        let set_back = std::mem::replace(&mut self.last, now).saturating_sub(now);
        (set_back > TOLERANCE_MS).then_some(set_back)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_counts_as_set_back_once_and_only_if_it_matters() {
        let mut clock = SetBackDetector::since(5_000);
        let checks = [9_000, 8_000, 6_999, 7_500, 90_000, 0].map(|now| clock.set_back_by(now));
        assert_eq!(checks, [None, None, Some(1_001), None, None, Some(90_000)]);
        assert_eq!(SetBackDetector::since(5_000).set_back_by(1_000), Some(4_000), "the other process's clock is ahead");
    }
}
