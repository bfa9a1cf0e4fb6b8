//! Reads the replicated state from the JSON of a snapshot or backup, whichever release has written it.

use super::event_log::EventLog;
use super::lost_metadata::Erased;
use super::{BrokerSet, Replicas};
use proto::release::{FormatVersion, LAST_UNMARKED_FORMAT};
use serde::Deserialize;
use std::collections::BTreeMap;

#[derive(Deserialize)]
pub(super) struct Stored {
    version: Option<FormatVersion>,
    wanted_version: Option<FormatVersion>,
    sets: BTreeMap<String, BrokerSet>,
    #[serde(default)]
    erased: BTreeMap<String, Erased>,
    /// Only format 1 has this field, with the events of each set.
    memories: Option<BTreeMap<String, EventLog>>,
}

impl From<Stored> for Replicas {
    fn from(stored: Stored) -> Replicas {
        let Stored { version, wanted_version, mut sets, erased, memories } = stored;
        let version = version.unwrap_or(if memories.is_some() { 1 } else { LAST_UNMARKED_FORMAT });
        for (name, events) in memories.into_iter().flatten() {
            if let Some(set) = sets.get_mut(&name) {
                set.events = events.completed();
            }
        }
        Replicas { version, wanted_version, sets, erased }
    }
}
