//! Consumer groups and their settings.

use super::Stamp;
use super::delta::Puts;
use proto::body::{DataVersion, SubscriptionGroupConfig, SubscriptionGroupWrapper};
use proto::topic::is_system_group;
use rpds::RedBlackTreeMapSync;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupTable {
    pub version: DataVersion,
    /// Clones share their nodes, because each change clones the table.
    groups: RedBlackTreeMapSync<String, Arc<SubscriptionGroupConfig>>,
    /// Group → topic → bits. Baton only preserves them, because RocketMQ keeps them in the same file.
    forbidden: BTreeMap<String, BTreeMap<String, i32>>,
}

/// What a master has seen of a group's consumers, and its successor has to know before it hears from them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupFact {
    /// It has begun to read all its topics. In a further one it does not begin at its creation.
    HasBegun,
    FiltersDiffer,
    FiltersAgree,
}

impl GroupTable {
    pub fn from_file(file: SubscriptionGroupWrapper) -> GroupTable {
        let entry = |(name, mut config): (String, SubscriptionGroupConfig)| {
            config.group_name.clone_from(&name);
            (name, Arc::new(config))
        };
        let groups = file.subscription_group_table.into_iter().map(entry).collect();
        GroupTable { version: file.data_version, groups, forbidden: file.forbidden_table }
    }

    pub fn to_file(&self) -> SubscriptionGroupWrapper {
        self.page(0..self.groups.size())
    }

    /// The table with the groups at these places only.
    pub fn page(&self, range: std::ops::Range<usize>) -> SubscriptionGroupWrapper {
        let groups = self.groups.iter().skip(range.start).take(range.len());
        SubscriptionGroupWrapper {
            data_version: self.version,
            forbidden_table: self.forbidden.clone(),
            subscription_group_table: groups.map(|(name, it)| (name.clone(), (**it).clone())).collect(),
        }
    }

    pub fn get(&self, name: &str) -> Option<&Arc<SubscriptionGroupConfig>> {
        self.groups.get(name)
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.groups.keys().map(String::as_str)
    }

    pub fn iter(&self) -> impl Iterator<Item = &SubscriptionGroupConfig> {
        self.groups.values().map(|it| &**it)
    }

    pub fn count(&self) -> usize {
        self.groups.size()
    }

    /// Applies puts from the journal or the master. False if they continue another version.
    pub(crate) fn replay(&mut self, puts: &Puts<SubscriptionGroupConfig>) -> bool {
        if puts.from != self.version {
            return false;
        }
        for config in &puts.entries {
            self.groups.insert_mut(config.group_name.clone(), config.clone());
        }
        self.version = puts.to;
        true
    }

    /// Keeps the [`GroupFact`]s. A new group begins now, unless it comes from a broker set that knows an earlier time.
    pub(super) fn put(&mut self, config: SubscriptionGroupConfig, at: Stamp) -> bool {
        let (begins_at, filters_differ) = match self.groups.get(&config.group_name) {
            Some(known) => (known.begins_at, known.filters_differ),
            None if is_system_group(&config.group_name) => (None, false),
            None => (Some(config.begins_at.map_or(at.now_ms, |earlier| earlier.min(at.now_ms))), false),
        };
        self.replace(SubscriptionGroupConfig { begins_at, filters_differ, ..config }, at)
    }

    pub(super) fn note(&mut self, name: &str, fact: GroupFact, at: Stamp) -> bool {
        let Some(mut config) = self.groups.get(name).map(|it| (**it).clone()) else { return false };
        match fact {
            GroupFact::HasBegun => config.begins_at = None,
            GroupFact::FiltersDiffer => config.filters_differ = true,
            GroupFact::FiltersAgree => config.filters_differ = false,
        }
        self.replace(config, at)
    }

    fn replace(&mut self, config: SubscriptionGroupConfig, at: Stamp) -> bool {
        if self.groups.get(&config.group_name).is_some_and(|it| **it == config) {
            return false;
        }
        self.groups.insert_mut(config.group_name.clone(), Arc::new(config));
        self.version = at.after(&self.version);
        true
    }

    /// False if no group was forbidden this topic.
    pub(super) fn forget_topic(&mut self, topic: &str, at: Stamp) -> bool {
        let there = self.forbidden.values_mut().filter_map(|it| it.remove(topic)).count() > 0;
        if there {
            self.forbidden.retain(|_, it| !it.is_empty());
            self.version = at.after(&self.version);
        }
        there
    }

    pub(super) fn remove(&mut self, name: &str, at: Stamp) -> bool {
        let there = self.groups.remove_mut(name);
        if there {
            self.forbidden.remove(name);
            self.version = at.after(&self.version);
        }
        there
    }
}

/// The settings that a group gets if its first use creates it.
pub fn auto_created(name: &str) -> SubscriptionGroupConfig {
    SubscriptionGroupConfig { group_name: name.to_owned(), ..Default::default() }
}

/// The topics that a group is declared for after a request that names `wanted`. Those that it has keep their time.
pub fn declared_topics(
    present: Option<&SubscriptionGroupConfig>,
    wanted: Option<BTreeMap<String, i64>>,
    now_ms: i64,
) -> Option<BTreeMap<String, i64>> {
    let Some(mut wanted) = wanted else { return present?.topics.clone() };
    for (topic, since) in &mut wanted {
        *since = present.and_then(|group| declared_since(group, topic)).unwrap_or(now_ms);
    }
    Some(wanted).filter(|topics| !topics.is_empty())
}

/// Since when a group is declared for a topic, in ms since 1970.
pub fn declared_since(group: &SubscriptionGroupConfig, topic: &str) -> Option<i64> {
    group.topics.as_ref()?.get(topic).copied()
}
