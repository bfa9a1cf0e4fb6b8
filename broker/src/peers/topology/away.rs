//! Tells whether a set that a topic's route lacks is down, or does not have the topic. Pure.

use super::BrokerSet;
use std::collections::{BTreeMap, BTreeSet};

/// Sets that are down, each with the queues to which producers wrote. `None` if this process has never seen these.
pub type AwaySets = BTreeMap<String, Option<i32>>;

/// What the routes of one topic have said about sets.
#[derive(Default)]
pub(super) struct Presence {
    /// Those that were registered at the last route.
    present: BTreeSet<String>,
    /// As they were when each set was last registered. `None` if it lacked the topic.
    write_queues: BTreeMap<String, Option<i32>>,
}

impl Presence {
    /// `registered` was asked for before the route.
    pub(super) fn note(&mut self, routed: &[BrokerSet], registered: &BTreeSet<String>) {
        let mut present: BTreeMap<_, _> = registered.iter().map(|set| (set.clone(), None)).collect();
        present.extend(routed.iter().map(|set| (set.name.clone(), Some(set.write_queues))));
        self.present = present.keys().cloned().collect();
        self.write_queues.extend(present);
    }

    /// Those of the `known` sets that are down, unless they lacked the topic.
    pub(super) fn away(&self, known: &BTreeSet<String>) -> AwaySets {
        let with_queues = |set: &String| match self.write_queues.get(set) {
            Some(queues) => Some((set.clone(), Some((*queues)?))),
            None => Some((set.clone(), None)),
        };
        known.difference(&self.present).filter_map(with_queues).collect()
    }
}
