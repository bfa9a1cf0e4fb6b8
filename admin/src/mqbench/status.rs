//! Reads those phases of a failover that only the servers see from their `/status.json`.
//!
//! It searches the pages for objects about the broker set, so it depends only on the names of the instants. Servers
//! report milliseconds since 1970. RocketMQ's servers have no such page, and add nothing.

use super::failover::Fault;
use super::http;
use super::timeline::{Phase, Timeline};
use node::tls::ClientTls;
use serde_json::Value;

/// The names of instants in snake case. The pages may have them in camel case.
const INSTANTS: [(&str, Phase); 5] = [
    ("detected_ms", Phase::Detected),
    ("proposed_ms", Phase::Proposed),
    ("committed_ms", Phase::Committed),
    ("applied_ms", Phase::Committed),
    ("promoted_ms", Phase::Promoted),
];
/// An instant may be so many milliseconds before the fault, because the pages have whole milliseconds.
const ROUNDING_MS: f64 = 1.5;

/// Adds the instants that the servers report about the change of master after the fault.
pub async fn add_phases(
    timeline: &mut Timeline,
    fault: &Fault,
    servers: &[String],
    broker_set: &str,
    tls: Option<&ClientTls>,
) {
    for address in servers {
        let Some(page) = http::get_with(address, "/status.json", tls).await else { continue };
        let Ok(page) = serde_json::from_slice::<Value>(&page) else { continue };
        let mut found = Vec::new();
        collect(&page, None, broker_set, &mut found);
        found.sort_by(|left, right| left.1.total_cmp(&right.1));
        for (phase, wall_ms) in found {
            let at = wall_ms - fault.wall_ms;
            if at > -ROUNDING_MS {
                timeline.add(phase, at.max(0.0), format!("by {address}"));
            }
        }
    }
}

/// Collects the instants in all objects, except those of other broker sets.
fn collect(value: &Value, set: Option<&str>, broker_set: &str, out: &mut Vec<(Phase, f64)>) {
    match value {
        Value::Array(items) => items.iter().for_each(|it| collect(it, set, broker_set, out)),
        Value::Object(fields) => {
            let own = ["name", "brokerName", "broker_name", "broker_set", "brokerSet"]
                .iter()
                .find_map(|it| fields.get(*it)?.as_str());
            let set = own.or(set);
            if set.is_some_and(|it| it != broker_set) {
                return;
            }
            for (key, item) in fields {
                match (INSTANTS.iter().find(|(name, _)| *name == snake_case(key)), item.as_f64()) {
                    (Some((_, phase)), Some(wall_ms)) => out.push((*phase, wall_ms)),
                    _ => collect(item, set, broker_set, out),
                }
            }
        }
        _ => {}
    }
}

fn snake_case(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 4);
    for letter in text.chars() {
        if letter.is_ascii_uppercase() {
            out.push('_');
        }
        out.push(letter.to_ascii_lowercase());
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn instants_of_the_set_are_found() {
        let page = json!({"sets": [
            {"name": "broker-a", "changes": [{"epoch": 2, "detectedMs": 1000, "proposedMs": 1001.5, "cause": {"first": null}}]},
            {"name": "broker-b", "changes": [{"detected_ms": 1}]}
        ], "uptimeMs": 5});
        let mut found = Vec::new();
        collect(&page, None, "broker-a", &mut found);
        assert_eq!(found, [(Phase::Detected, 1000.0), (Phase::Proposed, 1001.5)]);
    }
}
