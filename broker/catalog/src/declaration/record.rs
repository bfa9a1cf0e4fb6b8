//! What a set writes into the declaration, because its own tables say so.

use super::layout::Queues;
use super::users::policy;
use super::{Agreement, Entry, Group, Kind, OwnUsers, Placement, Value, deletion, without_facts};
use crate::settings::Settings;
use std::collections::BTreeSet;

/// The topics of one group that a set records. The entry has to fit into a Raft entry.
const MOST_READ: usize = 100;

pub struct Recorder<'a> {
    pub set: &'a str,
    pub settings: &'a Settings,
    /// Whether the set brings tables along that have not followed the declaration. It then keeps the values in which
    /// they differ, because the other ones might widen a right.
    pub insists: bool,
}

impl Recorder<'_> {
    pub fn topic(&self, name: &str, queues: &dyn Queues) -> Option<Entry> {
        let Recorder { set, settings: Settings { declaration, topics, .. }, insists } = *self;
        if deletion::is_being_undone(self.settings, set, name) {
            return None;
        }
        let mut topic = declaration.topic_or_deleted(name).cloned().unwrap_or_default();
        deletion::forget_expired(&mut topic, self.settings, set, name);
        let is_known = declaration.placements(&topic).next().is_some();
        let own = topics.config(name);
        let was_placed = match own {
            Some(own) => topic.placements.insert(set.to_owned(), Placement::of(own)),
            None => topic.placements.remove(set),
        };
        topic.placements.retain(|set, _| !declaration.is_retired(set));
        if let Some(own) = own {
            let sets: Vec<&str> = declaration.placements(&topic).map(|(set, _)| set).collect();
            let attributes = if is_known { &topic.attributes } else { &Agreement::UNKNOWN };
            topic.attributes = attributes.with(set, own.attributes.clone(), insists, &sets);
            // Its queues have had their message groups all along, so nothing moves.
            if insists && was_placed.is_none() && !topic.has_old_layouts() {
                topic.layouts.iter_mut().for_each(|layout| layout.queues.clear());
            }
        }
        topic.layouts = declaration.next_layouts(name, &topic, set, queues);
        declaration.revised_topic(name, topic)
    }

    /// `read` are the topics in which the group has offsets. Without `queues` it records no finished layouts.
    pub fn group(&self, name: &str, read: BTreeSet<String>, queues: Option<&dyn Queues>, now_ms: i64) -> Option<Entry> {
        let Recorder { set, settings: Settings { declaration, groups, .. }, insists } = *self;
        let own = groups.get(name)?;
        let new = || Group {
            settings: Agreement::Agreed(without_facts(own)),
            begins_at: own.begins_at,
            ..Default::default()
        };
        let mut group = declaration.group(name).cloned().unwrap_or_else(new);
        group.settings = group.settings.with(set, without_facts(own), insists, &declaration.members());
        group.begins_at = group.begins_at.min(own.begins_at);
        if let Some(queues) = queues {
            let finished = |topic: &String| Some((topic.clone(), declaration.next_finished(topic, set, name, queues)?));
            group.finished.insert(set.to_owned(), read.iter().filter_map(finished).collect());
            group.finished.retain(|set, topics| !topics.is_empty() && !declaration.is_retired(set));
        }
        let known = group.reads.remove(set).unwrap_or_default();
        // A new group has begun at its creation, and so it does in a set that is down now.
        let since = |topic: String| (known.get(&topic).copied().or(own.begins_at).unwrap_or(now_ms), topic);
        let read = read.into_iter().take(MOST_READ).map(since).map(|(since, topic)| (topic, since));
        group.reads.insert(set.to_owned(), read.collect());
        group.reads.retain(|set, topics| !topics.is_empty() && !declaration.is_retired(set));
        declaration.revised(Kind::Group, name, Some(Value::Group(Box::new(group))))
    }

    /// Write each batch of these with [`super::Declaration::next_turn`].
    pub fn users(&self, own: &OwnUsers) -> Vec<Entry> {
        let Recorder { set, settings: Settings { declaration, directory, .. }, insists } = *self;
        let (sets, mut entries) = (declaration.members(), Vec::new());
        for name in own.names(directory, declaration) {
            // A user that an operator has deleted does not come back.
            let insists = insists && declaration.user(name) != Agreement::Agreed(None);
            let user = declaration.user(name).with(set, own.declared(directory, name), insists, &sets);
            let acl = declaration.policy(name).with(set, policy(directory, name), insists, &sets);
            entries.extend(declaration.revised(Kind::User, name, Some(Value::User(user))));
            entries.extend(declaration.revised(Kind::Policy, name, Some(Value::Policy(acl))));
        }
        entries
    }
}
