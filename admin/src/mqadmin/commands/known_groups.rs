//! Tells consumer groups from names that only look like one.
//!
//! What group `shop` has popped from topic `pay` and not acknowledged waits in `%RETRY%shop_pay`. A group `shop_pay`
//! would have the same retry topic.

use client::Admin;
use std::collections::{BTreeMap, BTreeSet};

/// The groups of the brokers that were asked.
#[derive(Default)]
pub(super) struct KnownGroups {
    names: BTreeSet<String>,
    /// Whether each broker has told its groups.
    told: BTreeMap<String, bool>,
}

impl KnownGroups {
    /// Asks each broker once. It asks for all groups, because RocketMQ's brokers create a group that is asked for.
    pub async fn ask(&mut self, admin: &Admin, brokers: &[impl AsRef<str>]) {
        for address in brokers.iter().map(AsRef::as_ref) {
            if !self.told.contains_key(address) {
                let all = admin.all_group_config(address).await.ok();
                self.told.insert(address.to_owned(), all.is_some());
                self.names.extend(all.into_iter().flat_map(|it| it.subscription_group_table.into_keys()));
            }
        }
    }

    pub fn has(&self, group: &str) -> bool {
        self.names.contains(group)
    }

    /// Whether all brokers have told their groups, and none has this one.
    pub fn lacks(&self, group: &str) -> bool {
        !self.has(group) && self.told.values().all(|it| *it)
    }

    /// Returns the group and the topic whose pops wait in the retry topic of `name`.
    pub fn popped_as<'a>(&self, name: &'a str, topics: &[String]) -> Option<(&'a str, &'a str)> {
        let mut pairs = name.match_indices(['_', '+']).map(|(at, _)| (&name[..at], &name[at + 1..]));
        pairs.find(|(group, topic)| self.has(group) && topics.iter().any(|it| it == topic))
    }
}
