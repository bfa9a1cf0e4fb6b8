//! The subscription to lite topics that a session keeps.

use proto::Epoch;
use proto::body::LiteSubscription;
use std::collections::BTreeMap;

/// All lite topics that a client has named at this replica.
pub struct KnownSubscription {
    pub(super) whole: LiteSubscription,
    /// By broker set, the master that has been told of them.
    pub(super) told: BTreeMap<String, Master>,
}

/// What changes when a set gets another master, as far as this replica sees that.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Master {
    OfOwnSet(Epoch),
    OfOtherSet(Option<String>),
}

impl KnownSubscription {
    pub fn forget(&mut self, lite_topic: &str) {
        self.whole.lite_topic_set.remove(lite_topic);
    }
}
