//! Compares the settings that broker sets have for one consumer group. Pure.

use proto::body::SubscriptionGroupConfig;
use serde_json::json;
use std::collections::BTreeMap;

/// Consumers notice which set a message comes from if these differ.
const EQUAL_IN_ALL_SETS: [&str; 6] = [
    "consumeMessageOrderly",
    "consumeEnable",
    "consumeBroadcastEnable",
    "retryMaxTimes",
    "groupRetryPolicy",
    "attributes",
];

/// A text such as ``"`retryMaxTimes` is 16 on a, b; 3 on c"`` for each setting that differs. `of_sets` has the names of
/// the sets that know the group.
pub(super) fn differences(of_sets: &BTreeMap<&str, &SubscriptionGroupConfig>) -> Vec<String> {
    let of_sets: Vec<_> = of_sets.iter().map(|(set, settings)| (*set, json!(settings))).collect();
    let difference = |key: &str| {
        let mut sets_by_value = BTreeMap::<String, Vec<&str>>::new();
        for (set, settings) in &of_sets {
            sets_by_value.entry(settings[key].to_string()).or_default().push(set);
        }
        let each: Vec<_> =
            sets_by_value.iter().map(|(value, sets)| format!("{value} on {}", sets.join(", "))).collect();
        (each.len() > 1).then(|| format!("`{key}` is {}", each.join("; ")))
    };
    EQUAL_IN_ALL_SETS.into_iter().filter_map(difference).collect()
}

/// What makes all sets equal again.
pub(super) fn cure(group: &str) -> String {
    format!("`mqadmin updateSubGroup -c CLUSTER -g {group}`, with the options that you want, changes all sets")
}
