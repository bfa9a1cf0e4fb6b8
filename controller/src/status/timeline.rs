//! The parts of `/status.json` that tell what has happened: `events`, `memberChanges`, and each set's `history`.

use crate::replicas::event_log::{Event, EventKind};
use crate::replicas::{BrokerSet, RoleChange, explain};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// How many events and changes of members are shown, over all sets.
const EVENTS_SHOWN: usize = 200;
/// How many changes of master are shown with each set. With more, a thousand sets would take megabytes.
const CHANGES_SHOWN: usize = 3;

/// The newest events of all sets, oldest first.
pub(super) fn events(sets: &[&BrokerSet]) -> Value {
    let all = sets.iter().flat_map(|set| set.events.newest(EVENTS_SHOWN).map(|it| (it.at_ms, (&set.name, &**it))));
    let json = |(broker_name, event): (&String, &Event)| {
        let (at_ms, text) = (event.at_ms, explain::describe(&event.what));
        let mut json = json!({ "brokerName": broker_name, "atMs": at_ms, "text": text, "event": event.what });
        if let EventKind::Role(change) = &event.what {
            add_change(&mut json, change);
            json["master"] = json!(change.to);
            json["masterEpoch"] = json!(change.epoch);
            json["committedMs"] = change.committed_ms.unwrap_or(change.proposed_ms).into();
        }
        json
    };
    newest(all.collect()).map(json).collect()
}

/// The newest changes of SyncStateSets, also by elections, oldest first.
pub(super) fn member_changes(sets: &[&BrokerSet]) -> Value {
    let mut all = Vec::new();
    for set in sets {
        let mut last = None;
        for event in set.events.newest(EVENTS_SHOWN) {
            let (before, after) = match &event.what {
                EventKind::SyncStateSet { before, after, .. } => (Some(before), after),
                EventKind::Role(change) => (last, &change.sync_state_set),
                _ => continue,
            };
            last = Some(after);
            all.extend(before.filter(|it| *it != after).map(|it| (event.at_ms, (&set.name, event.at_ms, it, after))));
        }
    }
    let json = |(name, at_ms, before, after): (_, _, &BTreeSet<_>, &BTreeSet<_>)| {
        let (joined, left) = (after - before, before - after);
        json!({ "brokerName": name, "joined": joined, "left": left, "syncStateSet": after, "atMs": at_ms })
    };
    newest(all).map(json).collect()
}

/// The newest changes of a set's master, oldest first.
pub(super) fn history(set: &BrokerSet) -> Value {
    let newest: Vec<_> = set.events.role_changes().rev().take(CHANGES_SHOWN).collect();
    let json = |change: &RoleChange| {
        let mut json = json!({ "to": change.to, "epoch": change.epoch });
        add_change(&mut json, change);
        json
    };
    newest.into_iter().rev().map(json).collect()
}

fn add_change(json: &mut Value, change: &RoleChange) {
    json["from"] = json!(change.from);
    json["syncStateSet"] = json!(change.sync_state_set);
    json["cause"] = json!(change.cause);
    json["unclean"] = change.is_unclean().into();
    json["detectedMs"] = change.detected_ms.into();
    json["proposedMs"] = change.proposed_ms.into();
}

/// The last [`EVENTS_SHOWN`] items by their times.
fn newest<T>(mut timed: Vec<(i64, T)>) -> impl Iterator<Item = T> {
    timed.sort_by_key(|it| it.0);
    let older = timed.len().saturating_sub(EVENTS_SHOWN);
    timed.into_iter().skip(older).map(|it| it.1)
}
