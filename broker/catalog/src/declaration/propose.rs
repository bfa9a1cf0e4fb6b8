//! What an operator's change writes into the declaration.

use super::users::policy;
use super::{Agreement, Declaration, Entry, Group, Kind, OwnUsers, Placement, Value, without_facts};
use crate::settings::Settings;
use auth::Directory;
use proto::body::{SetState, SubscriptionGroupConfig, TopicConfig};

/// Which sets a change of a topic is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    ThisSet,
    AllSets,
}

/// The set records its queues once it has them, so that nobody sends to them earlier.
pub fn put_topic(declaration: &Declaration, set: &str, config: &TopicConfig, reach: Option<Reach>) -> Option<Entry> {
    let mut topic = declaration.topic_or_deleted(&config.topic_name).cloned().unwrap_or_default();
    let is_new = declaration.placements(&topic).next().is_none();
    // In a dispute this set's attributes would erase those of others. It ends when the sets record equal ones.
    if is_new || topic.attributes.agreed().is_some() {
        topic.attributes = Agreement::Agreed(config.attributes.clone());
    }
    if is_new {
        topic.placements.insert(set.to_owned(), Placement::of(config));
    }
    topic.on_every_set = match reach {
        Some(Reach::ThisSet) => None,
        Some(Reach::AllSets) => Some(Placement::of(config)),
        None => topic.on_every_set,
    };
    declaration.revised(Kind::Topic, &config.topic_name, Some(Value::Topic(topic)))
}

pub fn put_group(settings: &Settings, config: &SubscriptionGroupConfig, now_ms: i64) -> Option<Entry> {
    let (declaration, name) = (&settings.declaration, &config.group_name);
    let begins_at = settings.groups.get(name).map_or(Some(config.begins_at.unwrap_or(now_ms)), |own| own.begins_at);
    let group = declaration.group(name).cloned().unwrap_or_else(|| Group { begins_at, ..Group::default() });
    let group = Group { settings: Agreement::Agreed(without_facts(config)), ..group };
    declaration.revised(Kind::Group, name, Some(Value::Group(Box::new(group))))
}

pub fn delete_group(declaration: &Declaration, name: &str) -> Option<Entry> {
    declaration.revised(Kind::Group, name, None)
}

/// A change of an account leaves its policies as they are in each set, and the other way round.
pub fn change_user(settings: &Settings, own: &OwnUsers, change: &auth::Change) -> Vec<Entry> {
    use auth::Change::{CreateUser, DeleteUser, UpdateUser};
    let (declaration, mut next) = (&settings.declaration, Directory::clone(&settings.directory));
    let Some(name) = change.user().filter(|name| own.is_shared(name) && next.apply(change).is_ok()) else {
        return Vec::new();
    };
    let user = Value::User(Agreement::Agreed(own.declared(&next, name)));
    let user = declaration.revised(Kind::User, name, Some(user));
    let acl = declaration.revised(Kind::Policy, name, Some(Value::Policy(Agreement::Agreed(policy(&next, name)))));
    let entries = match change {
        CreateUser(_) if declaration.policy(name).values().iter().all(|it| it.is_none()) => [user, acl],
        DeleteUser(_) => [user, acl],
        CreateUser(_) | UpdateUser(_) => [user, None],
        _ => [None, acl],
    };
    entries.into_iter().flatten().collect()
}

pub fn set_state(declaration: &Declaration, set: &str, state: SetState) -> Vec<Entry> {
    let entry = declaration.revised(Kind::Set, set, Some(Value::Set(state)));
    entry.into_iter().flat_map(|entry| [entry, declaration.next_turn()]).collect()
}
