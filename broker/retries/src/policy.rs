//! A group's retry policy: how often a failed message comes again, and after which delay. Pure.

use crate::FailedMessage;
use proto::body::SubscriptionGroupConfig;

/// Delay level of the first redelivery. Each later one waits one level longer.
const FIRST_LEVEL: i32 = 3;
/// For a group that does not exist yet, as in RocketMQ.
const DEFAULT_MAX_RETRIES: i32 = 16;
/// Twice the longest delay of Java's remoting consumer, in ms.
const DROPPED_AFTER_MS: i64 = 4 * 3_600_000;

/// A message that is about to be popped again.
#[derive(Clone, Copy, Debug)]
pub struct PoppedRetry {
    /// How many retries it has had, this one included.
    pub attempts: i32,
    /// How old it is when its invisible time ends.
    pub age_ms: i64,
    /// Whether the consumer is Java's remoting client, which makes no dead letters when it pops.
    pub consumer_drops: bool,
}

/// Whether the broker makes a dead letter of a retry, instead of handing it to a consumer that pops.
///
/// Consumers that pop decide that themselves. But Java's acknowledges a failed message that has used up its retries and
/// is four hours old, which a broker cannot tell from a success.
pub fn is_exhausted(group: &SubscriptionGroupConfig, retry: PoppedRetry) -> bool {
    retry.consumer_drops && retry.attempts >= max_retries(Some(group), None) && retry.age_ms > DROPPED_AFTER_MS
}

/// After so many retries a message becomes a dead letter, whether it is pulled, popped or sent again by its consumer.
/// `chosen` is the consumer's own limit.
pub fn max_retries(group: Option<&SubscriptionGroupConfig>, chosen: Option<i32>) -> i32 {
    chosen.unwrap_or(group.map_or(DEFAULT_MAX_RETRIES, |group| group.retry_max_times))
}

/// The delay level of a message's next delivery, after `attempts` retries. `None` if it is a dead letter.
pub(crate) fn delay_level(attempts: i32, group: &SubscriptionGroupConfig, request: &FailedMessage) -> Option<i32> {
    let limit = max_retries(Some(group), request.max_attempts);
    match request.delay_level {
        level if level < 0 || attempts >= limit => None,
        0 => Some(attempts.saturating_add(FIRST_LEVEL)),
        level => Some(level),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn level(attempts: i32, chosen: i32, max_attempts: Option<i32>) -> Option<i32> {
        let request = FailedMessage { delay_level: chosen, max_attempts, ..Default::default() };
        delay_level(attempts, &SubscriptionGroupConfig::default(), &request)
    }

    #[test]
    fn each_retry_waits_a_level_longer_unless_the_consumer_chooses() {
        assert_eq!([0, 1, 15].map(|attempts| level(attempts, 0, None)), [Some(3), Some(4), Some(18)]);
        assert_eq!(level(1, 7, None), Some(7));
    }

    #[test]
    fn a_popped_retry_is_withheld_only_from_a_consumer_that_would_drop_it() {
        let last = PoppedRetry { attempts: 16, age_ms: DROPPED_AFTER_MS + 1, consumer_drops: true };
        let retries = [
            last,
            PoppedRetry { attempts: 15, ..last },
            PoppedRetry { age_ms: DROPPED_AFTER_MS, ..last },
            PoppedRetry { consumer_drops: false, ..last },
        ];
        let group = SubscriptionGroupConfig::default();
        assert_eq!(retries.map(|retry| is_exhausted(&group, retry)), [true, false, false, false]);
    }

    #[test]
    fn a_message_that_came_too_often_is_a_dead_letter() {
        assert_eq!(level(16, 0, None), None, "the group's limit");
        assert_eq!(level(2, 0, Some(2)), None, "the consumer's limit");
        assert_eq!(level(16, 0, Some(20)), Some(19), "which may be higher");
        assert_eq!(level(0, -1, None), None, "the consumer's choice");
    }
}
