//! What each group must still get, and each topic must still hold, by the manual. It shares no code with the broker.
//!
//! A message has to stay while it is young, or has a reason: a group is owed it, its topic is reserved, or a command
//! has freed it lately. The model never says that a message has to go.

use super::step::{GROUPS, Group, Kind, Retention, Set, Step, TOPICS, Topic};
use std::collections::{BTreeMap, BTreeSet};

pub type Id = u32;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    pub is_reserved: bool,
    pub expires_unread: bool,
    pub is_limited: bool,
}

impl Attributes {
    pub fn of(retention: Retention) -> Attributes {
        Attributes {
            is_reserved: retention == Retention::Reserved,
            expires_unread: retention == Retention::ExpireUnread,
            is_limited: retention == Retention::Limited,
        }
    }

    /// Whether a change to `wanted` can cost messages.
    pub fn loses_with(self, wanted: Attributes) -> bool {
        (self.is_reserved && !wanted.is_reserved) || (!self.expires_unread && wanted.expires_unread)
    }
}

#[derive(Clone, Debug)]
pub struct Message {
    pub set: Set,
    pub kind: Kind,
    /// Its transaction has not ended.
    pub is_open: bool,
    pub owed_to: BTreeSet<Group>,
    /// These have failed it, so it waits among their retries.
    retried_by: BTreeSet<Group>,
    /// It may have expired in its topic.
    pub is_only_retry: bool,
    is_old: bool,
    /// A command has freed it lately.
    is_held: bool,
    /// It had a reason to stay when its topic was deleted.
    is_in_trash: bool,
}

/// A topic from its creation until its deletion.
#[derive(Clone, Debug, Default)]
pub struct Life {
    pub attributes: Attributes,
    /// Those that have to stay.
    pub messages: BTreeMap<Id, Message>,
    /// The groups that have offsets.
    pub readers: BTreeSet<Group>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecondSet {
    Absent,
    Running,
    Stopped,
    Retired,
}

pub struct Model {
    pub topics: BTreeMap<Topic, Life>,
    /// The last deletion of each name, until it is undone.
    pub deleted: BTreeMap<Topic, Life>,
    pub groups: BTreeSet<Group>,
    pub second_set: SecondSet,
    pub has_archive: bool,
    pub dead_letters: BTreeSet<Id>,
    /// Refused or rolled back, so nobody may get them.
    pub withdrawn: BTreeSet<Id>,
    is_watching: bool,
    /// The names that were deleted at some time.
    ever_deleted: BTreeSet<Topic>,
    /// By steps, whatever the servers have answered.
    has_dead_letter_step: bool,
    has_transaction_step: bool,
    has_begun: bool,
}

impl Model {
    pub fn new() -> Model {
        Model {
            topics: TOPICS.map(|topic| (topic, Life::default())).into(),
            deleted: BTreeMap::new(),
            groups: GROUPS.into(),
            second_set: SecondSet::Absent,
            has_archive: false,
            dead_letters: BTreeSet::new(),
            withdrawn: BTreeSet::new(),
            is_watching: false,
            ever_deleted: BTreeSet::new(),
            has_dead_letter_step: false,
            has_transaction_step: false,
            has_begun: false,
        }
    }

    /// The sets that serve now.
    pub fn sets(&self) -> Vec<Set> {
        [Set::A].into_iter().chain((self.second_set == SecondSet::Running).then_some(Set::B)).collect()
    }

    /// Whether the manual lets an operator do this now. While a set is down there is no further fault.
    pub fn allows(&self, step: Step) -> bool {
        let (has, is_whole) = (|topic| self.topics.contains_key(&topic), self.second_set != SecondSet::Stopped);
        let exists = |group| self.groups.contains(&group);
        match step {
            Step::Archive => !self.has_begun,
            Step::Send(topic, kind, set) => {
                has(topic) && self.sets().contains(&set) && (topic == Topic::Payments || kind == Kind::Plain)
            }
            Step::Delete(topic) => has(topic),
            Step::Undelete(topic) => self.deleted.contains_key(&topic),
            Step::Expire => true,
            Step::StartSet => !is_whole,
            _ if !is_whole => false,
            Step::Consume | Step::Declare(..) | Step::KillMaster | Step::Damage(_) => true,
            Step::End(_) => self.has_transaction_step,
            Step::Read(group, topic) | Step::Fail(group, topic) => exists(group) && has(topic),
            Step::Skip(group, topic) | Step::Rewind(group, topic) => exists(group) && has(topic),
            Step::DeadLetter(topic) => exists(Group::Billing) && has(topic),
            Step::WatchDeadLetters => self.has_dead_letter_step && !self.is_watching,
            Step::ForgetDeadLetters => self.is_watching,
            Step::DeclareGroup(group) => !exists(group),
            Step::PruneGroup(group) | Step::DeleteGroup(group) => exists(group),
            Step::Prune(topic) | Step::Update(topic, _) => has(topic),
            Step::RestoreTopic(topic) => self.has_archive && !self.ever_deleted.contains(&topic),
            Step::AddSet => self.second_set == SecondSet::Absent,
            Step::StopSet => self.second_set == SecondSet::Running,
            Step::RetireSet => self.second_set == SecondSet::Running && !self.is_watching,
        }
    }

    /// What a command changes. What applications send and get comes through the methods below.
    pub fn apply(&mut self, step: Step) {
        self.has_begun = true;
        match step {
            Step::Archive => self.has_archive = true,
            Step::Send(_, kind, _) => self.has_transaction_step |= kind == Kind::Transactional,
            Step::DeadLetter(_) => self.has_dead_letter_step = true,
            Step::WatchDeadLetters | Step::ForgetDeadLetters => self.is_watching = step == Step::WatchDeadLetters,
            Step::Declare(topic, retention) | Step::Update(topic, retention) => {
                self.free(|model| model.topics.entry(topic).or_default().attributes = Attributes::of(retention));
            }
            Step::DeclareGroup(group) => _ = self.groups.insert(group),
            Step::PruneGroup(group) | Step::DeleteGroup(group) => {
                self.free(|model| _ = model.groups.remove(&group));
                // `deleteSubGroup` deletes the group's retries, which need an undeletion of their own.
                let retried = self.messages().filter(|message| message.retried_by.contains(&group));
                retried.for_each(|message| _ = message.owed_to.remove(&group));
            }
            Step::Prune(topic) | Step::Delete(topic) => self.delete(topic),
            Step::Undelete(topic) => self.undelete(topic),
            Step::Skip(group, topic) => self.free(|model| {
                let messages = model.topics.entry(topic).or_default().messages.values_mut();
                messages.filter(|message| !message.is_open).for_each(|message| _ = message.owed_to.remove(&group));
            }),
            Step::Rewind(group, topic) => {
                let messages = self.topics.entry(topic).or_default().messages.values_mut();
                messages.filter(|message| !message.is_only_retry).for_each(|message| {
                    message.owed_to.insert(group);
                    message.retried_by.remove(&group);
                });
            }
            Step::AddSet | Step::StartSet => self.second_set = SecondSet::Running,
            Step::StopSet => self.second_set = SecondSet::Stopped,
            Step::RetireSet => {
                self.second_set = SecondSet::Retired;
                self.lives().for_each(|life| life.messages.retain(|_, message| message.set != Set::B));
            }
            Step::Expire => self.messages().for_each(|message| message.is_old = true),
            Step::End(_) | Step::Consume | Step::Read(..) | Step::Fail(..) => {}
            Step::RestoreTopic(_) | Step::KillMaster | Step::Damage(_) => {}
        }
        self.expire();
    }

    pub fn sent(&mut self, id: Id, topic: Topic, kind: Kind, set: Set) {
        let life = self.topics.get_mut(&topic).expect("a topic that takes sends");
        let (owed_to, is_open) = (&life.readers & &self.groups, kind == Kind::Transactional);
        let (retried_by, is_only_retry, is_old, is_held, is_in_trash) = Default::default();
        life.messages.insert(
            id,
            Message { set, kind, is_open, owed_to, retried_by, is_only_retry, is_old, is_held, is_in_trash },
        );
    }

    pub fn committed(&mut self, id: Id) {
        self.message(id).into_iter().for_each(|message| message.is_open = false);
    }

    pub fn withdraw(&mut self, id: Id) {
        self.lives().for_each(|life| _ = life.messages.remove(&id));
        self.withdrawn.insert(id);
    }

    pub fn consumed(&mut self, group: Group, id: Id) {
        if let Some(message) = self.message(id) {
            message.owed_to.remove(&group);
            message.retried_by.remove(&group);
        }
    }

    pub fn failed(&mut self, group: Group, id: Id) {
        if let Some(message) = self.message(id) {
            message.retried_by.insert(group);
        }
    }

    pub fn has_failed(&mut self, group: Group, id: Id) -> bool {
        self.message(id).is_some_and(|message| message.retried_by.contains(&group))
    }

    /// The messages that a group has yet to get from the sets that serve.
    pub fn owed(&self, group: Group, topic: Topic) -> Vec<Id> {
        self.visible(topic).filter(|(_, message)| message.owed_to.contains(&group)).map(|(id, _)| *id).collect()
    }

    pub fn visible(&self, topic: Topic) -> impl Iterator<Item = (&Id, &Message)> {
        let (messages, sets) = (self.topics.get(&topic).into_iter().flat_map(|life| &life.messages), self.sets());
        messages.filter(move |(_, message)| !message.is_open && sets.contains(&message.set))
    }

    fn lives(&mut self) -> impl Iterator<Item = &mut Life> {
        self.topics.values_mut().chain(self.deleted.values_mut())
    }

    fn messages(&mut self) -> impl Iterator<Item = &mut Message> {
        self.lives().flat_map(|life| life.messages.values_mut())
    }

    fn message(&mut self, id: Id) -> Option<&mut Message> {
        self.lives().find_map(|life| life.messages.get_mut(&id))
    }

    /// The messages of living topics that have a reason to stay.
    fn with_reason(&self) -> BTreeSet<Id> {
        let of_life = |life: &Life| {
            let Attributes { is_reserved, expires_unread, .. } = life.attributes;
            // A message that waits among the retries is read as far as its topic can tell.
            let is_unread = |message: &Message| !(&message.owed_to - &message.retried_by).is_disjoint(&self.groups);
            let stays = |message: &Message| message.is_held || is_reserved || (!expires_unread && is_unread(message));
            Vec::from_iter(life.messages.iter().filter(|(_, message)| stays(message)).map(|(id, _)| *id))
        };
        self.topics.values().flat_map(of_life).collect()
    }

    /// Holds what loses its last reason by a command. A message that waits may not have been in its queue yet.
    fn free(&mut self, command: impl FnOnce(&mut Model)) {
        let before = self.with_reason();
        command(self);
        for id in &before - &self.with_reason() {
            self.message(id).into_iter().for_each(|message| message.is_held = message.kind == Kind::Plain);
        }
    }

    fn delete(&mut self, topic: Topic) {
        let staying = self.with_reason();
        let mut life = self.topics.remove(&topic).expect("a topic to delete");
        life.messages.iter_mut().for_each(|(id, message)| message.is_in_trash = staying.contains(id));
        self.deleted.insert(topic, life);
        self.ever_deleted.insert(topic);
    }

    fn undelete(&mut self, topic: Topic) {
        let mut old = self.deleted.remove(&topic).expect("a deleted topic");
        let mut new = self.topics.remove(&topic).unwrap_or_default();
        old.messages.values_mut().for_each(|message| message.is_in_trash = false);
        old.attributes.is_reserved |= new.attributes.is_reserved;
        old.attributes.is_limited |= new.attributes.is_limited;
        old.messages.append(&mut new.messages);
        old.readers.append(&mut new.readers);
        self.topics.insert(topic, old);
    }

    /// Forgets the old messages that have no reason to stay. Of one that is retried, only that retry has to stay.
    pub fn expire(&mut self) {
        let staying = self.with_reason();
        for life in self.lives() {
            let keeps_retries = !life.attributes.expires_unread;
            life.messages.retain(|id, message| {
                message.is_only_retry |= message.is_old && !message.is_in_trash && !staying.contains(id);
                if message.is_only_retry {
                    message.owed_to.retain(|group| keeps_retries && message.retried_by.contains(group));
                }
                !message.is_only_retry || !message.owed_to.is_empty()
            });
        }
    }
}

#[test]
fn an_old_message_stays_for_a_group_and_after_the_command_that_frees_it() {
    let mut model = Model::new();
    model.topics.values_mut().for_each(|life| life.readers = [Group::Billing].into());
    [1, 2].into_iter().for_each(|id| model.sent(id, Topic::Orders, Kind::Plain, Set::A));
    model.consumed(Group::Billing, 1);
    [Step::Expire, Step::Skip(Group::Billing, Topic::Orders)].into_iter().for_each(|step| model.apply(step));
    assert_eq!(model.owed(Group::Billing, Topic::Orders), [0; 0]);
    model.apply(Step::Rewind(Group::Billing, Topic::Orders));
    assert_eq!(model.owed(Group::Billing, Topic::Orders), [2]);
}
