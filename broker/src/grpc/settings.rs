//! The settings that the server dictates to a client. Pure.

use super::sdk::{Abilities, Pauses};
use config::Config;
use proto::body::SubscriptionGroupConfig;
use proto::grpc::v2::retry_policy::Strategy;
use proto::grpc::v2::{self, Duration, RetryPolicy};
use proto::light_queue::LONGEST_LITE_TOPIC;
use proto::pop::MOST_MESSAGES;
use serde_json::Value;

pub const LONGEST_POLL_MS: i64 = 20_000;
/// RocketMQ's proxy says 3. A connection that breaks uses up attempts at once, and Go's and Python's SDKs obey this.
const SEND_ATTEMPTS: i32 = 8;
/// RocketMQ's pauses before the next delivery of a message that a push consumer has failed, in seconds.
const BACKOFF_S: [i64; 18] = [1, 5, 10, 30, 60, 120, 180, 240, 300, 360, 420, 480, 540, 600, 1200, 1800, 3600, 7200];
pub const LITE_QUOTA: i32 = 2_000;

/// How often a group gets a message before that becomes a dead letter.
pub fn max_attempts(group: &SubscriptionGroupConfig) -> i32 {
    retries::max_retries(Some(group), None).max(0).saturating_add(1)
}

pub fn complete_publishing(publishing: &mut v2::Publishing, config: &Config) -> RetryPolicy {
    publishing.max_body_size = i32::try_from(config.max_message_size).unwrap_or(i32::MAX);
    publishing.validate_message_type = config.enable_topic_message_type_check;
    RetryPolicy { max_attempts: SEND_ATTEMPTS, strategy: Some(exponential(10, 1_000, 2)) }
}

pub fn complete_subscription(
    subscription: &mut v2::Subscription,
    group: &SubscriptionGroupConfig,
    sdk: Abilities,
) -> RetryPolicy {
    let quota = group.attributes.get("lite.sub.client.quota").and_then(|it| it.parse().ok());
    subscription.fifo = Some(group.consume_message_orderly);
    let would_overtake = group.consume_message_orderly && !sdk.keeps_batch_in_order;
    subscription.receive_batch_size = Some(if would_overtake { 1 } else { MOST_MESSAGES });
    subscription.long_polling_timeout = Some(Duration::from_ms(LONGEST_POLL_MS));
    subscription.lite_subscription_quota = Some(quota.unwrap_or(LITE_QUOTA));
    subscription.max_lite_topic_size = Some(LONGEST_LITE_TOPIC as i32);
    let strategy = match sdk.pauses {
        Pauses::AsTheGroupHasThem => backoff(group),
        Pauses::Exponential => doubling(backoff(group), |pause| pause),
        Pauses::ExponentialInMilliseconds => {
            doubling(backoff(group), |pause| Duration { seconds: pause.ms(), nanos: 0 })
        }
    };
    RetryPolicy { max_attempts: max_attempts(group), strategy: Some(strategy) }
}

/// Turns a list into pauses that double from its first to its last.
fn doubling(strategy: Strategy, as_read: fn(Duration) -> Duration) -> Strategy {
    let (initial, max, multiplier) = match strategy {
        Strategy::ExponentialBackoff(it) => (it.initial, it.max, it.multiplier),
        Strategy::CustomizedBackoff(it) => (it.next.first().copied(), it.next.last().copied(), 2.0),
    };
    Strategy::ExponentialBackoff(v2::ExponentialBackoff {
        initial: initial.map(as_read),
        max: max.map(as_read),
        multiplier,
    })
}

/// What the group's `groupRetryPolicy` leaves out has RocketMQ's default.
fn backoff(group: &SubscriptionGroupConfig) -> Strategy {
    let policy = &group.group_retry_policy;
    if policy.r#type == "EXPONENTIAL" {
        let given = |name: &str| policy.exponential_retry_policy.as_ref()?.get(name)?.as_i64();
        let (initial, max) = (given("initial").unwrap_or(5_000), given("max").unwrap_or(7_200_000));
        return exponential(initial, max, given("multiplier").unwrap_or(2));
    }
    let given = policy.customized_retry_policy.as_ref().and_then(|it| it.get("next")?.as_array());
    let mut next: Vec<_> = given.into_iter().flatten().filter_map(Value::as_i64).map(Duration::from_ms).collect();
    if next.is_empty() {
        next.extend(BACKOFF_S.map(|seconds| Duration { seconds, nanos: 0 }));
    }
    Strategy::CustomizedBackoff(v2::CustomizedBackoff { next })
}

fn exponential(initial_ms: i64, max_ms: i64, multiplier: i64) -> Strategy {
    let (initial, max) = (Some(Duration::from_ms(initial_ms)), Some(Duration::from_ms(max_ms)));
    Strategy::ExponentialBackoff(v2::ExponentialBackoff { initial, max, multiplier: multiplier as f32 })
}
