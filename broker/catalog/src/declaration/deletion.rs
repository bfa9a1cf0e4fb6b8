//! The deletion of a topic as a state of its entry, so that one write undoes it for all sets.
//!
//! ```text
//! Placement ──delete──▶ is_deleted ──the set confirms──▶ only in Deletion ──undelete──▶ undoes ──confirms──▶ Placement
//! ```
//! Each set keeps its own messages and offsets ([`crate::deleted_topics`]) under the deletion's id.

use super::layout::Layout;
use super::propose::Reach;
use super::{Agreement, Entry, Kind, Placement, Topic};
use crate::deleted_topics::DeletedTopic;
use crate::settings::Settings;
use crate::settings::attributes::{self, Attributes};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What an entry had before the topic was deleted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Deletion {
    /// The version of the entry that it has replaced.
    pub id: u64,
    /// Until when it can be undone: wall clock in ms.
    until: i64,
    attributes: Attributes,
    /// Of the sets that it has reached.
    placements: BTreeMap<String, Placement>,
    on_every_set: Option<Placement>,
    layouts: Vec<Layout>,
}

/// This set deletes its own part itself, and records that. Tools ask one set after another, and these share a deletion.
/// Without `until` the entry keeps nothing.
pub fn delete(settings: &Settings, set: &str, name: &str, reach: Reach, until: Option<i64>) -> Option<Entry> {
    let declaration = &settings.declaration;
    let mut topic = declaration.topic(name)?.clone();
    let mut reached = topic.placements.clone();
    reached.retain(|other, placement| other != set && reach == Reach::AllSets && !placement.is_deleted);
    for other in reached.keys() {
        topic.placements.entry(other.clone()).and_modify(|it| (it.is_deleted, it.undoes) = (true, None));
    }
    reached.extend(settings.topics.config(name).map(|own| (set.to_owned(), Placement::of(own))));
    if let Some(until) = until.filter(|_| !reached.is_empty()) {
        // A set that deletes the topic a second time has created it again.
        let shared = topic.deletion.take().filter(|it| !(reached.contains_key(set) && it.has_reached(set, &topic)));
        let id = declaration.entry(Kind::Topic, name).map_or(0, |entry| entry.version);
        let mut deletion =
            shared.unwrap_or_else(|| Box::new(Deletion { id, layouts: topic.layouts.clone(), ..Deletion::default() }));
        deletion.until = until;
        deletion.attributes = topic.attributes.values().first().copied().cloned().unwrap_or_default();
        deletion.on_every_set = topic.on_every_set.or(deletion.on_every_set);
        deletion.placements.append(&mut reached);
        topic.deletion = Some(deletion);
    }
    topic.on_every_set = None;
    declaration.revised_topic(name, topic)
}

/// Gives the entry back what the deletion has taken. With `earlier` no other set follows by itself, because it would
/// then undo two deletions when the tool asks it.
pub fn undelete(settings: &Settings, name: &str, earlier: bool, now_ms: i64) -> Option<Entry> {
    let (declaration, own) = (&settings.declaration, settings.topics.deleted().to_undo(name, earlier));
    let mut topic = declaration.topic_or_deleted(name)?.clone();
    let deletion = topic.deletion.take_if(|it| now_ms < it.until || own.is_some_and(|own| own.declared == Some(it.id)));
    let deleted = own.map(|own| &own.config.attributes).or(deletion.as_ref().map(|it| &it.attributes))?;
    let is_gone = declaration.placements(&topic).next().is_none();
    if is_gone || topic.attributes.agreed().is_some() {
        topic.attributes = Agreement::Agreed(attributes::undeleted(deleted, declaration.attributes(name)));
    }
    topic.placements.values_mut().for_each(|placement| placement.is_deleted = false);
    if let Some(Deletion { id, placements, on_every_set, layouts, .. }) = deletion.map(|it| *it) {
        for (set, placement) in placements.into_iter().filter(|(set, _)| !declaration.is_retired(set)) {
            // A set that has yet to follow an earlier undeletion has never seen this deletion.
            topic.placements.entry(set).or_insert(placement).undoes =
                placement.undoes.or(Some(id)).filter(|_| !earlier);
        }
        topic.on_every_set = topic.on_every_set.or(on_every_set);
        topic.layouts = if is_gone { layouts } else { topic.layouts };
    }
    declaration.revised_topic(name, topic)
}

/// The id under which a set keeps its part of a topic that it deletes now.
pub fn id(topic: &Topic, set: &str) -> Option<u64> {
    topic.deletion.as_ref().filter(|deletion| deletion.placements.contains_key(set)).map(|deletion| deletion.id)
}

/// The set's own deletion that the declaration tells it to undo.
pub fn to_undo<'a>(settings: &'a Settings, set: &str, name: &str) -> Option<&'a Arc<DeletedTopic>> {
    let id = settings.declaration.topic(name)?.placements.get(set)?.undoes?;
    settings.topics.deleted().to_undo(name, false).filter(|own| own.declared == Some(id))
}

/// Whether the set has yet to get its part of the topic back. Its tables say nothing about the topic until then.
pub(super) fn is_being_undone(settings: &Settings, set: &str, name: &str) -> bool {
    settings.topics.deleted().is_pending(name) || to_undo(settings, set, name).is_some()
}

/// Takes a set out of the deletion once it has neither the topic nor anything to bring back.
pub(super) fn forget_expired(topic: &mut Topic, settings: &Settings, set: &str, name: &str) {
    if settings.topics.get(name).is_none() && settings.topics.deleted().of(name).next().is_none() {
        topic.deletion.take_if(|deletion| {
            deletion.placements.remove(set);
            deletion.placements.is_empty()
        });
    }
}

impl Deletion {
    /// Whether the set has deleted its part.
    fn has_reached(&self, set: &str, topic: &Topic) -> bool {
        self.placements.contains_key(set) && topic.placements.get(set).is_none_or(|placement| !placement.is_deleted)
    }
}
