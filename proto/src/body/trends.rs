//! What a broker has gone through in the last hour, as its `/trends.json` has it.

use serde::{Deserialize, Serialize};

/// Time between two samples. Brokers take them at its multiples, so that those of a cluster belong together.
pub const TREND_PERIOD_MS: i64 = 5_000;

/// One period. What a replica cannot know is `None`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TrendSample {
    /// The period's end, in milliseconds since 1970.
    pub at_ms: i64,
    pub is_master: bool,
    /// Messages that this replica has added to its queues.
    pub stored_per_second: f32,
    pub fetched_per_second: f32,
    pub send_p99_ms: Option<f32>,
    /// The age of the oldest message that a group has not consumed: the group that was asked for, or else any.
    pub lag_seconds: Option<u32>,
    /// The group with that lag. Only the newest sample of all groups has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slowest_group: Option<String>,
    pub disk_used_ratio: f32,
}
