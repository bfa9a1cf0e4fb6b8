//! What a set changes in its own tables, because the declaration says so.

use super::users::policy;
use super::{Agreement, Entry, Kind, OwnUsers, Placement, Topic, Value, deletion, without_facts};
use crate::groups::GroupFact;
use crate::settings::{Change, Settings};
use proto::body::{SetState, SubscriptionGroupConfig, TopicConfig};
use std::sync::Arc;

/// What comes of entries that the controllers have sent. All of it has to be one change, so that a deletion is never
/// done twice: the topic may have been created again.
#[derive(Debug, Default)]
pub struct Arrival {
    pub changes: Vec<Change>,
    /// Each with the id of its deletion.
    pub deleted_topics: Vec<(String, Option<u64>)>,
}

/// A set that has no copy of the declaration, `is_first_reading`, has lost its disks or is restored. It gets the topics
/// again that it has had.
pub fn arrival(settings: &Settings, set: &str, is_first_reading: bool, mut entries: Vec<Arc<Entry>>) -> Arrival {
    let (known, mut arrival) = (&settings.declaration, Arrival::default());
    // Of two entries with one version, the controllers' counts.
    let is_news = |entry: &Arc<Entry>, own: &Arc<Entry>| entry.version >= own.version && entry != own;
    entries.retain(|entry| known.entry(entry.key.kind, &entry.key.name).is_none_or(|own| is_news(entry, own)));
    for Entry { key, value, .. } in entries.iter().map(Arc::as_ref) {
        let name = &*key.name;
        match (key.kind, value) {
            (Kind::Group, None) if known.group(name).is_some() => {
                arrival.changes.push(Change::RemoveGroup(name.to_owned()));
            }
            (_, Some(Value::Topic(topic))) => {
                let Some(placement) = topic.placements.get(set) else { continue };
                let was_deleted =
                    known.topic(name).and_then(|it| it.placements.get(set)).is_some_and(|it| it.is_deleted);
                if placement.is_deleted && !was_deleted && settings.topics.get(name).is_some() {
                    arrival.deleted_topics.push((name.to_owned(), deletion::id(topic, set)));
                } else if !placement.is_deleted && is_first_reading {
                    arrival.changes.extend(creation(settings, name, topic, placement));
                }
            }
            _ => {}
        }
    }
    arrival.changes.extend((!entries.is_empty()).then_some(Change::Declare(entries)));
    arrival
}

fn creation(settings: &Settings, name: &str, topic: &Topic, placement: &Placement) -> Option<Change> {
    let is_missing = settings.topics.get(name).is_none() && !settings.topics.is_being_deleted(name);
    let attributes = topic.attributes.values().first().copied().cloned().unwrap_or_default();
    let Placement { read: read_queue_nums, write: write_queue_nums, perm, order, .. } = *placement;
    let topic_name = name.to_owned();
    let config =
        TopicConfig { topic_name, attributes, read_queue_nums, write_queue_nums, perm, order, ..Default::default() };
    is_missing.then_some(Change::CreateTopic(config))
}

pub fn topic(settings: &Settings, set: &str, name: &str) -> Option<Change> {
    let declaration = &settings.declaration;
    let topic = declaration.topic(name).filter(|_| !deletion::is_being_undone(settings, set, name))?;
    let Some(own) = settings.topics.config(name) else {
        let placement = topic.on_every_set.filter(|_| declaration.state(set) == Some(SetState::Serving))?;
        return creation(settings, name, topic, &placement);
    };
    let attributes = declaration.attributes(name).filter(|attributes| **attributes != own.attributes)?;
    Some(Change::SetAttributes(name.to_owned(), attributes.clone()))
}

pub fn group(settings: &Settings, name: &str) -> Vec<Change> {
    let Some(group) = settings.declaration.group(name) else { return Vec::new() };
    let own = settings.groups.get(name);
    let wanted = match own {
        Some(own) => group.settings.agreed().filter(|agreed| **agreed != without_facts(own)),
        // An ordered group must not lose its order in a further set.
        None => group.settings.values().into_iter().min_by_key(|it| !it.consume_message_orderly),
    };
    let put = wanted.map(|it| Change::PutGroup(SubscriptionGroupConfig { begins_at: group.begins_at, ..it.clone() }));
    let has_begun = group.begins_at.is_none() && own.is_none_or(|own| own.begins_at.is_some());
    put.into_iter().chain(has_begun.then(|| Change::NoteGroup(name.to_owned(), GroupFact::HasBegun))).collect()
}

pub fn users(settings: &Settings, own: &OwnUsers) -> Option<Change> {
    let Settings { directory, declaration, .. } = settings;
    let (mut users, mut acls) = (Vec::new(), Vec::new());
    for name in own.names(directory, declaration) {
        let mut exists = directory.user(name).is_some();
        if let Agreement::Agreed(user) = declaration.user(name) {
            let user = user.and_then(|user| own.local(user));
            if user != directory.user(name).map(|it| it.info()) && (user.is_some() || !own.named.contains(name)) {
                exists = user.is_some();
                users.push((name.to_owned(), user));
            }
        }
        match declaration.policy(name) {
            Agreement::Agreed(acl) if exists && acl != policy(directory, name) => acls.push((name.to_owned(), acl)),
            _ => {}
        }
    }
    (users.len() + acls.len() > 0).then_some(Change::Directory(auth::Change::Replace { users, acls }))
}
