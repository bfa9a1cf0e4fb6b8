//! Decides when the log warns of a failure that repeats several times a second.

use std::time::Duration;
use tokio::time::Instant;

/// When something began to fail, and when the log last warned of it. A new value stands for no failure.
#[derive(Debug)]
pub(crate) struct FailureWarning {
    /// A failure that is over sooner is no problem, for example because controllers elect a leader.
    tolerated: Duration,
    /// How long until the same warning is logged again.
    interval: Duration,
    since: Option<Instant>,
    last: Option<Instant>,
    warned: Option<Instant>,
}

impl FailureWarning {
    pub(crate) fn new(tolerated: Duration, interval: Duration) -> FailureWarning {
        FailureWarning { tolerated, interval, since: None, last: None, warned: None }
    }

    /// Call this for each failure. Returns whether to log a warning now. After a whole interval without a failure, the
    /// next one counts as the first.
    pub(crate) fn should_warn(&mut self, now: Instant) -> bool {
        if self.last.replace(now).is_some_and(|last| now > last + self.interval) {
            (self.since, self.warned) = (None, None);
        }
        let since = *self.since.get_or_insert(now);
        let should_warn = now >= since + self.tolerated && self.warned.is_none_or(|it| now >= it + self.interval);
        if should_warn {
            self.warned = Some(now);
        }
        should_warn
    }

    /// Call this when the same thing has succeeded.
    pub(crate) fn reset(&mut self) {
        (self.since, self.last, self.warned) = (None, None, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_that_takes_long_is_named_once_a_minute() {
        let mut failure = FailureWarning::new(Duration::from_secs(3), Duration::from_secs(60));
        let start = Instant::now();
        let mut warns = |after| failure.should_warn(start + Duration::from_secs(after));
        assert_eq!([0, 2, 3, 4, 62, 63, 64].map(&mut warns), [false, false, true, false, false, true, false]);
        failure.reset();
        let mut warns = |after| failure.should_warn(start + Duration::from_secs(after));
        assert_eq!([65, 67, 68].map(&mut warns), [false, false, true]);
        assert_eq!([200, 202, 203].map(&mut warns), [false, false, true], "another failure, much later");
    }
}
