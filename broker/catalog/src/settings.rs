//! Topics, groups, and users with their policies. An acknowledged change of them survives a change of the master (S13).
//!
//! The master applies the changes in one order and numbers them, so that a slave can name the version that it has.

pub mod attributes;
pub mod deleted_topics;
pub(crate) mod delta;
pub mod groups;
pub mod holds;
pub(crate) mod owner;
pub mod retry_topics;
pub mod topics;

use crate::declaration::{Declaration, Entry};
use attributes::Attributes;
use auth::Directory;
use deleted_topics::DeletedTopic;
use groups::{GroupFact, GroupTable};
use holds::Hold;
use proto::body::{
    DataVersion, MessageRequestMode, MessageRequestModeTable, SetState, SubscriptionGroupConfig, TopicConfig,
};
use proto::topic::{group_of, is_system_topic};
use proto::{Epoch, Offset};
use std::sync::Arc;
use topics::TopicTable;

/// From these numbers on only operators create more. Each group has a retry topic, so there may be more topics.
pub const MOST_GROUPS: usize = 50_000;
pub const MOST_TOPICS: usize = 100_000;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    pub topics: TopicTable,
    pub groups: GroupTable,
    /// How groups get the messages of a topic, where an operator has set it.
    pub modes: MessageRequestModeTable,
    /// Users and what they may do.
    pub directory: Arc<Directory>,
    pub declaration: Declaration,
}

/// When a change happens: the master's epoch, the number of the change, and the wall clock in ms for Java's
/// DataVersion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    pub epoch: Epoch,
    pub settings: u64,
    pub now_ms: i64,
}

impl Stamp {
    pub(crate) fn after(&self, version: &DataVersion) -> DataVersion {
        DataVersion { counter: version.counter + 1, state_version: self.epoch.get().into(), timestamp: self.now_ms }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Creates or replaces.
    PutTopic(TopicConfig),
    /// Creates the topic unless it exists. Several producers may find it missing at the same time.
    CreateTopic(TopicConfig),
    /// Changes nothing if there is no such topic.
    SetAttributes(String, Attributes),
    /// Also marks the topic, because its messages are still to be deleted. A light queue is only marked.
    RemoveTopic(String),
    /// Follows the removal of a light queue. It keeps its messages from this offset of the log on.
    LimitDeletion(String, Offset),
    /// The messages of a topic that was removed in this epoch, and with this limit, are deleted. So it may be created
    /// again. The mark of a later removal stays.
    EndDeletion(String, Epoch, Option<Offset>),
    /// Comes before the removal of a topic that an operator may bring back.
    KeepDeletedTopic(Arc<DeletedTopic>),
    /// Has each replica undo the last deletion of a topic. The master's log ends at this offset.
    BeginUndeletion(String, Offset),
    /// The master has the topic's messages and offsets again, so the topic gets its settings.
    EndUndeletion(String),
    /// Forgets the deleted topics that have expired in a log that begins at this offset.
    ExpireDeletedTopics(Offset),
    /// Comes with a change that would let these messages expire.
    Hold(Vec<Hold>),
    ExpireHolds,
    PutGroup(SubscriptionGroupConfig),
    CreateGroup(SubscriptionGroupConfig),
    /// Notes what the master has seen of a group.
    NoteGroup(String, GroupFact),
    RemoveGroup(String),
    SetRequestMode(MessageRequestMode),
    /// Changes users or policies. A change that is refused has no effect, so check it before.
    Directory(auth::Change),
    /// See [`TopicTable::other_sets`].
    PutOtherSet(String, SetState),
    /// Puts entries into the copy of the declaration.
    Declare(Vec<Arc<Entry>>),
    /// Ends [`Declaration::is_detached`].
    Attach,
    /// Empties the copy of the declaration, which no longer holds for this set.
    ForgetDeclaration,
    /// Raises the DataVersions, so that a new master's tables count as newer than any older master's.
    Adopt,
}

/// Which tables changed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Touched {
    pub topics: bool,
    pub groups: bool,
    /// The modes in which groups get their messages.
    pub modes: bool,
    /// Users and policies.
    pub directory: bool,
    pub declaration: bool,
}

impl Touched {
    pub fn any(self) -> bool {
        self.topics || self.groups || self.modes || self.directory || self.declaration
    }

    pub(crate) fn and(self, other: Touched) -> Touched {
        Touched {
            topics: self.topics || other.topics,
            groups: self.groups || other.groups,
            modes: self.modes || other.modes,
            directory: self.directory || other.directory,
            declaration: self.declaration || other.declaration,
        }
    }
}

impl Settings {
    pub fn apply(&mut self, change: Change, at: Stamp) -> Touched {
        let mut touched = Touched::default();
        match change {
            Change::CreateTopic(config) if self.topics.get(&config.topic_name).is_some() => {}
            Change::CreateTopic(config) | Change::PutTopic(config) => touched.topics = self.topics.put(config, at),
            Change::SetAttributes(name, attributes) => {
                let config = self.topics.config(&name).map(|it| TopicConfig { attributes, ..it.clone() });
                touched.topics = config.is_some_and(|config| self.topics.put(config, at));
            }
            Change::RemoveTopic(name) => {
                touched.modes = self.modes.message_request_mode_map.remove(&name).is_some();
                touched.groups = self.groups.forget_topic(&name, at);
                touched.topics =
                    self.topics.change_deleted(at, |it| it.interrupt(&name)) | self.topics.remove(&name, at);
            }
            Change::LimitDeletion(name, below) => touched.topics = self.topics.limit_deletion(name, below, at),
            Change::EndDeletion(name, epoch, end) => touched.topics = self.topics.end_deletion(&name, epoch, end, at),
            Change::KeepDeletedTopic(topic) => {
                touched.topics = self.topics.change_deleted(at, |it| it.keep(topic, at.now_ms))
            }
            Change::BeginUndeletion(name, to) => {
                touched.topics = self.topics.change_deleted(at, |it| it.begin(name, to))
            }
            Change::EndUndeletion(name) => touched = self.end_undeletion(&name, at),
            Change::ExpireDeletedTopics(log_min) => {
                touched.topics = self.topics.change_deleted(at, |it| it.expire(at.now_ms, log_min));
            }
            Change::Hold(added) => {
                touched.topics = self.topics.change_holds(at, |holds| added.into_iter().for_each(|it| holds.add(it)));
            }
            Change::ExpireHolds => touched.topics = self.topics.change_holds(at, |holds| holds.expire(at.now_ms)),
            Change::CreateGroup(config) if self.groups.get(&config.group_name).is_some() => {}
            Change::CreateGroup(config) | Change::PutGroup(config) => touched.groups = self.groups.put(config, at),
            Change::NoteGroup(name, fact) => touched.groups = self.groups.note(&name, fact, at),
            Change::RemoveGroup(name) => {
                touched.modes = self.remove_modes(&name);
                touched.groups = self.groups.remove(&name, at);
            }
            Change::SetRequestMode(mode) => touched.modes = self.set_mode(mode),
            Change::Directory(change) => touched.directory = self.change_directory(&change),
            Change::PutOtherSet(set, state) => touched.topics = self.topics.put_other_set(set, state, at),
            Change::Declare(entries) => touched.declaration = self.declaration.put(&entries, at),
            Change::Attach => touched.declaration = self.declaration.attach(at),
            Change::ForgetDeclaration => touched.declaration = self.declaration.forget(at),
            Change::Adopt => {
                self.topics.version = at.after(&self.topics.version);
                self.groups.version = at.after(&self.groups.version);
                (touched.topics, touched.groups) = (true, true);
            }
        }
        touched
    }

    /// The cluster's attributes of a topic, or else this set's.
    pub fn attributes(&self, topic: &str) -> Option<&Attributes> {
        let declaration = Some(&self.declaration).filter(|it| !it.is_detached);
        declaration.and_then(|it| it.attributes(topic)).or_else(|| Some(&self.topics.config(topic)?.attributes))
    }

    /// What a change of a topic starts from. While sets disagree, one that lacks the topic takes another set's.
    pub fn attributes_to_change(&self, topic: &str) -> Option<&Attributes> {
        let declaration = Some(&self.declaration).filter(|it| !it.is_detached);
        self.attributes(topic).or_else(|| declaration?.topic(topic)?.attributes.disputed().next())
    }

    /// The mode that an operator has set for a group and a topic.
    pub fn mode(&self, topic: &str, group: &str) -> Option<&MessageRequestMode> {
        self.modes.message_request_mode_map.get(topic)?.get(group)
    }

    /// A topic that was created again meanwhile keeps its queues, because they may have messages.
    fn end_undeletion(&mut self, name: &str, at: Stamp) -> Touched {
        let mut ended = None;
        self.topics.change_deleted(at, |it| ended = it.end(name));
        let Some(topic) = ended else { return Touched::default() };
        let present = self.topics.config(name).map_or(0, |it| it.read_queue_nums.max(it.write_queue_nums));
        let read_queue_nums = topic.config.read_queue_nums.max(present);
        let attributes =
            attributes::undeleted(&topic.config.attributes, self.topics.config(name).map(|it| &it.attributes));
        self.topics.put(TopicConfig { read_queue_nums, attributes, ..topic.config.clone() }, at);
        topic.modes.iter().for_each(|mode| _ = self.set_mode(mode.clone()));
        Touched { topics: true, modes: !topic.modes.is_empty(), ..Touched::default() }
    }

    fn set_mode(&mut self, mode: MessageRequestMode) -> bool {
        let of_topic = self.modes.message_request_mode_map.entry(mode.topic.clone()).or_default();
        of_topic.insert(mode.consumer_group.clone(), mode.clone()) != Some(mode)
    }

    fn change_directory(&mut self, change: &auth::Change) -> bool {
        let mut next = (*self.directory).clone();
        let has_changed = next.apply(change).is_ok() && next != *self.directory;
        if has_changed {
            self.directory = Arc::new(next);
        }
        has_changed
    }

    fn remove_modes(&mut self, group: &str) -> bool {
        let modes = &mut self.modes.message_request_mode_map;
        let removed = modes.values_mut().filter_map(|it| it.remove(group)).count() > 0;
        modes.retain(|_, it| !it.is_empty());
        removed
    }
}

/// Whether a change that a client has caused exceeds the limits. Many of them may have been counted against the same
/// tables before the first one was applied. A retry or dead-letter topic is left out only with its group, if
/// `all` would create that.
fn exceeds_limit(settings: &Settings, change: &Change, all: &[Change]) -> bool {
    let has_all_groups = || settings.groups.count() >= MOST_GROUPS;
    match change {
        Change::CreateGroup(_) => has_all_groups(),
        Change::CreateTopic(topic) => match group_of(&topic.topic_name) {
            Some(group) => {
                let creates_group = |it: &Change| matches!(it, Change::CreateGroup(it) if it.group_name == group);
                has_all_groups() && settings.groups.get(group).is_none() && all.iter().any(creates_group)
            }
            None => settings.topics.count() >= MOST_TOPICS && !is_system_topic(&topic.topic_name),
        },
        _ => false,
    }
}

#[cfg(test)]
mod tests;
