//! What holds for a whole cluster: its sets, topics, groups, users and policies. Pure. Begin with [`Declaration`].
//!
//! The controllers keep the declaration, and each set has a copy among its settings. The set's own tables still serve
//! all requests, and its master keeps the two in step:
//!
//! ```text
//! operator ──propose──▶ controllers ──entries──▶ copy ──follow──▶ own tables
//!                            ▲                                        │
//!                            └────────────────record──────────────────┘
//! ```
//! Each fact has one owner, so the two directions never fight. Attributes, groups, users and policies are the
//! cluster's, and a set *follows* them. Its queues of a topic, and what its groups have read, are the set's, and it
//! *records* them. A set deletes something only when an entry says so, never because one is missing.

mod agreement;
pub mod deletion;
pub mod follow;
pub mod layout;
pub mod propose;
pub mod record;
mod users;

pub use agreement::Agreement;
pub use deletion::Deletion;
pub use users::OwnUsers;

use crate::settings::Stamp;
use crate::settings::attributes::{Attributes, is_fifo_type};
use crate::settings::delta::Puts;
use layout::Layout;
use proto::body::{
    AclInfo, DataVersion, DeclarationSummary, DeclaredSets, SetState, SubscriptionGroupConfig, TopicConfig, UserInfo,
};
use proto::topic::{group_of, perm};
use rpds::RedBlackTreeMapSync;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    Set,
    Topic,
    Group,
    User,
    Policy,
    /// One entry without a value. Who writes what depends on the list of sets writes it too, and so fails if a set has
    /// joined meanwhile.
    Turn,
}

const KINDS: [(Kind, &str); 6] = [
    (Kind::Set, "set"),
    (Kind::Topic, "topic"),
    (Kind::Group, "group"),
    (Kind::User, "user"),
    (Kind::Policy, "policy"),
    (Kind::Turn, "turn"),
];

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Key {
    pub kind: Kind,
    pub name: Arc<str>,
}

impl Key {
    pub fn new(kind: Kind, name: &str) -> Key {
        Key { kind, name: name.into() }
    }

    /// Reads what [`Key::to_string`] has written.
    pub fn parse(text: &str) -> Option<Key> {
        let (word, name) = text.split_once('/')?;
        KINDS.iter().find(|it| it.1 == word).map(|it| Key::new(it.0, name))
    }
}

impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", KINDS[self.kind as usize].1, self.name)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    #[serde(flatten)]
    pub key: Key,
    /// Each change raises it by one.
    pub version: u64,
    /// `None` for a group or topic that is deleted for good. The entry stays, so that no older copy brings
    /// that back.
    pub value: Option<Value>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Value {
    Set(SetState),
    Topic(Topic),
    Group(Box<Group>),
    User(Agreement<Option<UserInfo>>),
    Policy(Agreement<Option<AclInfo>>),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Topic {
    pub attributes: Agreement<Attributes>,
    /// By set.
    pub placements: BTreeMap<String, Placement>,
    /// What a set without the topic gives itself.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_every_set: Option<Placement>,
    /// Of a FIFO topic, the oldest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub layouts: Vec<Layout>,
    /// The last deletion, until it is undone. From [`proto::release::DELETED_ENTRY_FORMAT`] on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deletion: Option<Box<Deletion>>,
}

/// A set's part of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Placement {
    pub read: i32,
    pub write: i32,
    pub perm: i32,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub order: bool,
    /// An operator has deleted the topic, and the set has yet to confirm that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_deleted: bool,
    /// An operator has undone the deletion with this id, and the set has yet to confirm that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undoes: Option<u64>,
}

impl Placement {
    pub fn of(config: &TopicConfig) -> Placement {
        let TopicConfig { read_queue_nums: read, write_queue_nums: write, perm, order, .. } = *config;
        Placement { read, write, perm, order, is_deleted: false, undoes: None }
    }

    pub fn readable(&self) -> i32 {
        if perm::is_readable(self.perm) { self.read.max(0) } else { 0 }
    }

    pub fn writable(&self) -> i32 {
        if perm::is_writeable(self.perm) { self.write.max(0) } else { 0 }
    }
}

impl Topic {
    pub fn is_fifo(&self) -> bool {
        self.attributes.agreed().is_some_and(is_fifo_type)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Group {
    /// Without what a master has seen of the group.
    pub settings: Agreement<SubscriptionGroupConfig>,
    /// When it was created, in ms since 1970. `None` once it has begun to read.
    pub begins_at: Option<i64>,
    /// Set → topic → since when the group has had offsets there.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub reads: BTreeMap<String, BTreeMap<String, i64>>,
    /// Set → topic → the number of the last old [`Layout`] whose messages the group has consumed there.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub finished: BTreeMap<String, BTreeMap<String, u64>>,
}

impl Group {
    /// Since when the group has read a topic in other sets than this one.
    pub fn reads_elsewhere_since(&self, set: &str, topic: &str) -> Option<i64> {
        self.reads.iter().filter(|(other, _)| *other != set).filter_map(|(_, topics)| topics.get(topic).copied()).min()
    }
}

fn without_facts(group: &SubscriptionGroupConfig) -> SubscriptionGroupConfig {
    SubscriptionGroupConfig { begins_at: None, filters_differ: false, ..group.clone() }
}

/// A set's copy of its cluster's declaration. It is empty without Baton's controllers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Declaration {
    pub version: DataVersion,
    /// A master of RocketMQ's has had the set's tables since they last followed this copy.
    pub is_detached: bool,
    /// By [`Kind`]. Clones share their nodes, because each change clones the settings.
    entries: [RedBlackTreeMapSync<Arc<str>, Arc<Entry>>; KINDS.len()],
}

/// The content of `declaration.json`. Baton's slaves get it in the same form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct DeclarationFile {
    pub data_version: DataVersion,
    pub is_detached: bool,
    pub entries: Vec<Arc<Entry>>,
}

impl Declaration {
    pub fn from_file(file: &DeclarationFile) -> Declaration {
        let mut declaration =
            Declaration { version: file.data_version, is_detached: file.is_detached, ..Default::default() };
        file.entries.iter().for_each(|entry| declaration.insert(entry));
        declaration
    }

    pub fn to_file(&self) -> DeclarationFile {
        let entries = self.entries().cloned().collect();
        DeclarationFile { data_version: self.version, is_detached: self.is_detached, entries }
    }

    /// The version, if it alone stands for this copy.
    pub fn attached_version(&self) -> Option<DataVersion> {
        (!self.is_detached).then_some(self.version)
    }

    pub fn count(&self) -> usize {
        self.entries.iter().map(RedBlackTreeMapSync::size).sum()
    }

    pub fn entries(&self) -> impl Iterator<Item = &Arc<Entry>> {
        self.entries.iter().flat_map(RedBlackTreeMapSync::values)
    }

    pub fn names(&self, kind: Kind) -> impl Iterator<Item = &Arc<str>> {
        self.entries[kind as usize].keys()
    }

    pub fn entry(&self, kind: Kind, name: &str) -> Option<&Arc<Entry>> {
        self.entries[kind as usize].get(name)
    }

    fn value(&self, kind: Kind, name: &str) -> Option<&Value> {
        self.entry(kind, name)?.value.as_ref()
    }

    pub fn state(&self, set: &str) -> Option<SetState> {
        if let Value::Set(state) = self.value(Kind::Set, set)? { Some(*state) } else { None }
    }

    /// `None` if no set has the topic.
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.topic_or_deleted(name).filter(|topic| !topic.placements.is_empty())
    }

    fn topic_or_deleted(&self, name: &str) -> Option<&Topic> {
        if let Value::Topic(topic) = self.value(Kind::Topic, name)? { Some(topic) } else { None }
    }

    pub fn group(&self, name: &str) -> Option<&Group> {
        if let Value::Group(group) = self.value(Kind::Group, name)? { Some(group) } else { None }
    }

    pub fn sets(&self) -> DeclaredSets {
        self.names(Kind::Set).filter_map(|name| Some((name.to_string(), self.state(name)?))).collect()
    }

    /// Whether the declaration has all that this set has brought along, as far as this copy can tell.
    pub fn has_joined(&self, set: &str) -> bool {
        !self.is_detached && self.state(set).is_some_and(|state| state != SetState::Joining)
    }

    pub fn is_retired(&self, set: &str) -> bool {
        self.state(set) == Some(SetState::Retired)
    }

    /// A topic that only this set and retiring ones take, with one of those. Both cannot retire.
    pub fn topic_shared_with_retiring(&self, set: &str) -> Option<(&str, &str)> {
        self.names(Kind::Topic).filter(|name| group_of(name).is_none()).find_map(|name| {
            let writers = self.placements(self.topic(name)?).filter(|(_, placement)| placement.writable() > 0);
            let (own, others): (Vec<&str>, Vec<&str>) = writers.map(|(set, _)| set).partition(|it| *it == set);
            let are_retiring = others.iter().all(|other| self.state(other) == Some(SetState::Retiring));
            (!own.is_empty() && are_retiring).then_some((&**name, *others.first()?))
        })
    }

    /// The sets that are not retired.
    fn members(&self) -> Vec<&str> {
        self.names(Kind::Set).map(|name| &**name).filter(|name| !self.is_retired(name)).collect()
    }

    /// The placements of a topic that count.
    pub fn placements<'a>(&'a self, topic: &'a Topic) -> impl Iterator<Item = (&'a str, &'a Placement)> {
        let all = topic.placements.iter().map(|(set, placement)| (set.as_str(), placement));
        all.filter(|(set, placement)| !placement.is_deleted && !self.is_retired(set))
    }

    /// The attributes of a topic that exists, unless its sets disagree about them.
    pub fn attributes(&self, name: &str) -> Option<&Attributes> {
        self.topic(name).filter(|topic| self.placements(topic).next().is_some())?.attributes.agreed()
    }

    pub fn summary(&self) -> DeclarationSummary {
        let parties = |entry: &Arc<Entry>| {
            let parties = match entry.value.as_ref()? {
                Value::Set(_) => Vec::new(),
                Value::Topic(topic) => topic.attributes.parties(),
                Value::Group(group) => group.settings.parties(),
                Value::User(user) => user.parties(),
                Value::Policy(policy) => policy.parties(),
            };
            (parties.len() > 1).then(|| (entry.key.to_string(), parties))
        };
        let is_on_every_set = |name: &&Arc<str>| self.topic(name).is_some_and(|topic| topic.on_every_set.is_some());
        DeclarationSummary {
            sets: self.sets(),
            on_every_set: self.names(Kind::Topic).filter(is_on_every_set).map(ToString::to_string).collect(),
            own_users: Default::default(),
            differences: self.entries().filter_map(parties).collect(),
        }
    }

    /// The next version of an entry. `None` if it has this value already.
    fn revised(&self, kind: Kind, name: &str, value: Option<Value>) -> Option<Entry> {
        (self.value(kind, name) != value.as_ref()).then(|| self.next(kind, name, value))
    }

    /// Like [`Declaration::revised`]. Of a topic that no set has, only the deletion stays.
    fn revised_topic(&self, name: &str, topic: Topic) -> Option<Entry> {
        let topic = match topic.placements.is_empty() {
            true => topic.deletion.map(|deletion| Topic { deletion: Some(deletion), ..Topic::default() }),
            false => Some(topic),
        };
        self.revised(Kind::Topic, name, topic.map(Value::Topic))
    }

    fn next(&self, kind: Kind, name: &str, value: Option<Value>) -> Entry {
        Entry { key: Key::new(kind, name), version: self.entry(kind, name).map_or(0, |it| it.version) + 1, value }
    }

    /// See [`Kind::Turn`].
    pub fn next_turn(&self) -> Entry {
        self.next(Kind::Turn, "", None)
    }

    fn insert(&mut self, entry: &Arc<Entry>) {
        self.entries[entry.key.kind as usize].insert_mut(entry.key.name.clone(), entry.clone());
    }

    pub(crate) fn put(&mut self, entries: &[Arc<Entry>], at: Stamp) -> bool {
        entries.iter().for_each(|entry| self.insert(entry));
        if !entries.is_empty() {
            self.version = at.after(&self.version);
        }
        !entries.is_empty()
    }

    pub(crate) fn forget(&mut self, at: Stamp) -> bool {
        let has_entries = self.count() > 0;
        if has_entries {
            *self = Declaration { version: at.after(&self.version), ..Declaration::default() };
        }
        has_entries
    }

    pub(crate) fn detached(&self) -> Declaration {
        Declaration { is_detached: true, ..self.clone() }
    }

    pub(crate) fn attach(&mut self, at: Stamp) -> bool {
        if self.is_detached {
            self.version = at.after(&self.version);
        }
        std::mem::take(&mut self.is_detached)
    }

    /// Applies puts from the journal or the master. False if they continue another version.
    pub(crate) fn replay(&mut self, puts: &Puts<Entry>) -> bool {
        if puts.from != self.version {
            return false;
        }
        puts.entries.iter().for_each(|entry| self.insert(entry));
        self.version = puts.to;
        true
    }
}

#[cfg(test)]
mod tests;
