//! A group's retry policy: how often a failed message comes again, and after which delay. Pure.

use crate::FailedMessage;
use proto::body::SubscriptionGroupConfig;

/// Delay level of the first redelivery. Each later one waits one level longer.
const FIRST_LEVEL: i32 = 3;
/// For a group that does not exist yet, as in RocketMQ.
const DEFAULT_MAX_RETRIES: i32 = 16;

/// After so many retries a message becomes a dead letter, whether it is pulled, popped or sent again by its consumer.
/// `chosen` is the consumer's own limit.
pub fn max_retries(group: Option<&SubscriptionGroupConfig>, chosen: Option<i32>) -> i32 {
    chosen.unwrap_or(group.map_or(DEFAULT_MAX_RETRIES, |group| group.retry_max_times))
}

/// The delay level of a message's next delivery, after `attempts` repetitions. `None` if it is a dead letter.
pub(crate) fn delay_level(attempts: i32, group: &SubscriptionGroupConfig, request: &FailedMessage) -> Option<i32> {
    let limit = max_retries(Some(group), request.max_attempts);
    match request.delay_level {
        level if level < 0 || attempts >= limit => None,
        0 => Some(attempts.saturating_add(FIRST_LEVEL)),
        level => Some(level),
    }
}
