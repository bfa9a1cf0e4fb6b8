//! Topics: names, queues, permissions, attributes, and the rules by which one is created or changed.

use super::Stamp;
use super::deleted_topics::DeletedTopics;
use super::delta::Puts;
use super::holds::Holds;
use proto::body::{DataVersion, DeclaredSets, SetState, TopicConfig};
use proto::topic::{self, perm};
use proto::{Epoch, Offset};
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicTable {
    pub version: DataVersion,
    /// Clones share their nodes, because each change clones the table.
    topics: RedBlackTreeMapSync<Arc<str>, Topic>,
    /// Removed topics whose messages are still to be deleted, each with the epoch of its removal.
    being_deleted: BTreeMap<String, Epoch>,
    /// For the light queues among them: where the log ended at their removal.
    deleted_below: BTreeMap<String, Offset>,
    deleted: Arc<DeletedTopics>,
    holds: Arc<Holds>,
    other_sets: Arc<DeclaredSets>,
}

/// A topic with the settings version that created it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    pub config: Arc<TopicConfig>,
    /// 0 if the topic came from a file or from another master. Otherwise the broker holds messages of the topic until
    /// the slaves have this version, because a successor has to know the topic (S13). This also holds in later
    /// masterships.
    pub created: u64,
}

/// The content of `topics.json`. Baton's slaves get the table in the same form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TopicFile {
    pub data_version: DataVersion,
    pub topic_config_table: BTreeMap<String, TopicConfig>,
    /// Removed topics whose messages are still to be deleted, each with the epoch of its removal. RocketMQ ignores this
    /// field.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub being_deleted: BTreeMap<String, Epoch>,
    /// For the light queues among them: where the log ended at their removal. RocketMQ ignores this field, too.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub deleted_below: BTreeMap<String, Offset>,
    #[serde(skip_serializing_if = "DeletedTopics::is_empty")]
    pub deleted: Arc<DeletedTopics>,
    #[serde(skip_serializing_if = "Holds::is_empty")]
    pub holds: Arc<Holds>,
    /// See [`TopicTable::other_sets`].
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub other_sets: Arc<DeclaredSets>,
}

impl TopicTable {
    pub fn from_file(file: TopicFile) -> TopicTable {
        let entry = |(name, mut config): (String, TopicConfig)| {
            config.topic_name.clone_from(&name);
            (Arc::from(name), Topic { config: Arc::new(config), created: 0 })
        };
        let TopicFile {
            data_version: version,
            topic_config_table,
            being_deleted,
            deleted_below,
            deleted,
            holds,
            other_sets,
        } = file;
        let topics = topic_config_table.into_iter().map(entry).collect();
        TopicTable { version, topics, being_deleted, deleted_below, deleted, holds, other_sets }
    }

    pub fn to_file(&self) -> TopicFile {
        TopicFile {
            data_version: self.version,
            topic_config_table: self.configs(),
            being_deleted: self.being_deleted.clone(),
            deleted_below: self.deleted_below.clone(),
            deleted: self.deleted.clone(),
            holds: self.holds.clone(),
            other_sets: self.other_sets.clone(),
        }
    }

    pub fn configs(&self) -> BTreeMap<String, TopicConfig> {
        self.page(0..self.topics.size())
    }

    /// The topics at these places of the table.
    pub fn page(&self, range: std::ops::Range<usize>) -> BTreeMap<String, TopicConfig> {
        let topics = self.topics.iter().skip(range.start).take(range.len());
        topics.map(|(name, topic)| (name.to_string(), (*topic.config).clone())).collect()
    }

    pub fn get(&self, name: &str) -> Option<&Topic> {
        self.topics.get(name)
    }

    /// A topic with its shared name, which messages refer to.
    pub fn entry(&self, name: &str) -> Option<(&Arc<str>, &Topic)> {
        self.topics.get_key_value(name)
    }

    pub fn config(&self, name: &str) -> Option<&TopicConfig> {
        self.topics.get(name).map(|it| &*it.config)
    }

    pub fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.topics.keys()
    }

    pub fn iter(&self) -> impl Iterator<Item = &TopicConfig> {
        self.topics.values().map(|it| &*it.config)
    }

    pub fn count(&self) -> usize {
        self.topics.size()
    }

    /// Applies puts from the journal or the master. False if they continue another version.
    pub(crate) fn replay(&mut self, puts: &Puts<TopicConfig>) -> bool {
        if puts.from != self.version {
            return false;
        }
        for config in &puts.entries {
            self.topics.insert_mut(config.topic_name.as_str().into(), Topic { config: config.clone(), created: 0 });
        }
        self.version = puts.to;
        true
    }

    /// False if the topic exists with exactly this configuration.
    pub(super) fn put(&mut self, config: TopicConfig, at: Stamp) -> bool {
        if self.config(&config.topic_name) == Some(&config) {
            return false;
        }
        // A successor without the new queues would hide their messages, so sends wait as for a new topic (S13).
        let queues = |it: &TopicConfig| it.read_queue_nums.max(it.write_queue_nums);
        let known = self.get(&config.topic_name).filter(|it| queues(&it.config) >= queues(&config));
        let created = known.map_or(at.settings, |it| it.created);
        let name = Arc::from(config.topic_name.as_str());
        self.topics.insert_mut(name, Topic { config: Arc::new(config), created });
        self.version = at.after(&self.version);
        true
    }

    /// Removed topics whose messages are still to be deleted, each with the epoch of its removal.
    pub fn being_deleted(&self) -> &BTreeMap<String, Epoch> {
        &self.being_deleted
    }

    /// For the light queues among [`TopicTable::being_deleted`]: where the log ended at their removal.
    pub fn deleted_below(&self) -> &BTreeMap<String, Offset> {
        &self.deleted_below
    }

    pub fn deleted(&self) -> &DeletedTopics {
        &self.deleted
    }

    /// False if `change` changes nothing.
    pub(super) fn change_deleted(&mut self, at: Stamp, change: impl FnOnce(&mut DeletedTopics)) -> bool {
        change_part(&mut self.deleted, &mut self.version, at, change)
    }

    pub fn holds(&self) -> &Holds {
        &self.holds
    }

    /// False if `change` changes nothing.
    pub(super) fn change_holds(&mut self, at: Stamp, change: impl FnOnce(&mut Holds)) -> bool {
        change_part(&mut self.holds, &mut self.version, at, change)
    }

    /// With fixed roles: the other sets that the cluster has had. The nameservers forget a set that is down.
    pub fn other_sets(&self) -> &Arc<DeclaredSets> {
        &self.other_sets
    }

    pub(super) fn put_other_set(&mut self, set: String, state: SetState, at: Stamp) -> bool {
        let has_changed = Arc::make_mut(&mut self.other_sets).insert(set, state) != Some(state);
        if has_changed {
            self.version = at.after(&self.version);
        }
        has_changed
    }

    pub fn is_being_deleted(&self, name: &str) -> bool {
        self.being_deleted.contains_key(name)
    }

    /// False if the topic was removed before in this epoch, and its messages are still to be deleted.
    pub(super) fn remove(&mut self, name: &str, at: Stamp) -> bool {
        self.topics.remove_mut(name);
        let is_new = self.being_deleted.insert(name.to_owned(), at.epoch) != Some(at.epoch);
        if is_new {
            self.version = at.after(&self.version);
        }
        is_new
    }

    /// False if the deletion has this limit already.
    pub(super) fn limit_deletion(&mut self, name: String, below: Offset, at: Stamp) -> bool {
        let is_new = self.deleted_below.insert(name, below) != Some(below);
        if is_new {
            self.version = at.after(&self.version);
        }
        is_new
    }

    pub(super) fn end_deletion(&mut self, name: &str, removed_in: Epoch, below: Option<Offset>, at: Stamp) -> bool {
        let was_marked =
            self.being_deleted.get(name) == Some(&removed_in) && self.deleted_below.get(name).copied() == below;
        if was_marked {
            self.being_deleted.remove(name);
            self.deleted_below.remove(name);
            self.version = at.after(&self.version);
        }
        was_marked
    }

    /// The topic that a send to an unknown one creates; `None` if `template` does not allow it.
    pub fn auto_created(&self, name: &str, template: &str, wanted_queues: i32) -> Option<TopicConfig> {
        let template = self.config(template).filter(|it| perm::is_inherited(it.perm))?;
        let queues = wanted_queues.min(template.write_queue_nums);
        if queues <= 0 {
            return None;
        }
        Some(TopicConfig {
            topic_name: name.to_owned(),
            read_queue_nums: queues,
            write_queue_nums: queues,
            perm: template.perm & !perm::INHERIT,
            topic_filter_type: template.topic_filter_type.clone(),
            ..Default::default()
        })
    }
}

/// Raises the table's `version` if `change` changes this part of it.
fn change_part<T: Clone + PartialEq>(
    part: &mut Arc<T>,
    version: &mut DataVersion,
    at: Stamp,
    change: impl FnOnce(&mut T),
) -> bool {
    let mut next = T::clone(part);
    change(&mut next);
    let has_changed = next != **part;
    if has_changed {
        (*part, *version) = (Arc::new(next), at.after(version));
    }
    has_changed
}

/// The configuration of a retry or dead-letter topic.
pub fn derived(name: String, queues: i32) -> TopicConfig {
    TopicConfig {
        topic_name: name,
        read_queue_nums: queues,
        write_queue_nums: queues,
        perm: perm::READ | perm::WRITE,
        ..Default::default()
    }
}

/// The topic whose settings an automatically created topic gets.
pub fn auto_create_template(queues: i32) -> TopicConfig {
    let perm = perm::READ | perm::WRITE | perm::INHERIT;
    TopicConfig { perm, ..derived(topic::AUTO_CREATE_TOPIC_KEY_TOPIC.to_owned(), queues) }
}

/// Whether a change may have been made already, so that the attribute that it removes is gone.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Repeats {
    Expected,
    Refused,
}

/// Applies changes whose signs are in the keys (`+k`, `-k`), as lists of topics and groups have them. A key without a
/// sign is set, because an exported list has none.
pub fn apply_signed(
    current: &BTreeMap<String, String>,
    changes: &BTreeMap<String, String>,
    repeats: Repeats,
) -> Result<BTreeMap<String, String>, String> {
    let change = |(key, value): (&String, &String)| match key.strip_prefix('+').unwrap_or(key) {
        removed if removed.starts_with('-') => removed.to_owned(),
        set => format!("+{set}={value}"),
    };
    apply_attributes(current, &changes.iter().map(change).collect::<Vec<_>>().join(","), repeats)
}

/// Applies changes such as `+k=v,+k2=v2,-k3` to a topic's attributes. Any key and value is accepted. Fails if a change
/// is malformed, or removes an attribute that the topic does not have.
pub fn apply_attributes(
    current: &BTreeMap<String, String>,
    changes: &str,
    repeats: Repeats,
) -> Result<BTreeMap<String, String>, String> {
    let mut next = current.clone();
    for change in changes.split(',').map(str::trim).filter(|it| !it.is_empty()) {
        if let Some(pair) = change.strip_prefix('+') {
            let (key, value) = pair.split_once('=').ok_or(format!("attribute `{change}`: want +key=value"))?;
            next.insert(key.to_owned(), value.to_owned());
        } else if let Some(key) = change.strip_prefix('-') {
            if next.remove(key).is_none() && repeats == Repeats::Refused {
                return Err(format!("attribute `{change}`: the topic has no attribute `{key}`"));
            }
        } else {
            return Err(format!("attribute `{change}`: want +key=value or -key"));
        }
    }
    Ok(next)
}

#[cfg(test)]
mod tests;
