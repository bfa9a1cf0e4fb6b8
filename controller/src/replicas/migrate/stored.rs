//! Reads the replicated state from the JSON of a snapshot or backup, whichever release has written it.

use super::UNMARKED_VERSION;
use crate::replicas::event_log::{EventKind, EventLog};
use crate::replicas::lost_metadata::Erased;
use crate::replicas::{BrokerSet, Declaration, Replicas};
use proto::release::FormatVersion;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Deserialize)]
pub(in crate::replicas) struct Stored {
    version: Option<FormatVersion>,
    sets: BTreeMap<String, BrokerSet>,
    #[serde(default)]
    erased: BTreeMap<String, Erased>,
    #[serde(default)]
    declarations: BTreeMap<String, Declaration>,
    /// Only format 1 has this field, with the events of each set.
    memories: Option<BTreeMap<String, EventLog>>,
}

impl From<Stored> for Replicas {
    fn from(stored: Stored) -> Replicas {
        let Stored { version, mut sets, erased, declarations, memories } = stored;
        let version = version.unwrap_or(if memories.is_some() { 1 } else { UNMARKED_VERSION });
        for (name, events) in memories.into_iter().flatten() {
            if let Some(set) = sets.get_mut(&name) {
                set.events = completed(events);
            }
        }
        Replicas { version, sets, erased, declarations }
    }
}

/// Completes the events of format 1, whose role changes do not repeat the time of their proposal.
fn completed(mut log: EventLog) -> EventLog {
    for event in log.events.iter_mut().map(Arc::make_mut) {
        if let EventKind::Role(change) = &mut event.what {
            change.proposed_ms = event.at_ms;
        }
    }
    EventLog::of(log.events)
}
