//! Measures for how long the leading controller hears nothing from a master.

use admin::mqbench::http;
use admin::mqbench::quick_start::BROKER_SET;
use serde_json::Value;
use std::time::{Duration, Instant};

const PERIOD: Duration = Duration::from_millis(50);

/// Asks the controller for `length`. Returns the longest silence in ms, or `None` without an answer.
pub(super) async fn longest(controller: String, length: Duration) -> Option<u64> {
    let end = Instant::now() + length;
    let mut longest = None;
    loop {
        let page = http::get(&controller, "/status.json").await;
        longest = longest.max(page.and_then(|it| silent_ms(&serde_json::from_slice(&it).ok()?)));
        if Instant::now() >= end {
            return longest;
        }
        tokio::time::sleep(PERIOD).await;
    }
}

fn silent_ms(status: &Value) -> Option<u64> {
    let sets = status.get("brokerSets")?.as_array()?;
    let set = sets.iter().find(|it| it["brokerName"] == BROKER_SET)?;
    let master = set["replicas"].as_array()?.iter().find(|it| it["brokerId"] == set["masterBrokerId"])?;
    master["heardMsAgo"].as_u64()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_masters_silence_counts() {
        let replica = |id, ago| serde_json::json!({ "brokerId": id, "heardMsAgo": ago });
        let set = |name, master| serde_json::json!({ "brokerName": name, "masterBrokerId": master, "replicas": [replica(1, 90), replica(2, 7)] });
        let of = |sets: Value| silent_ms(&serde_json::json!({ "brokerSets": sets }));
        assert_eq!(of(serde_json::json!([set("other", 1), set(BROKER_SET, 2)])), Some(7));
        assert_eq!(of(serde_json::json!([set("other", 1)])), None);
    }
}
