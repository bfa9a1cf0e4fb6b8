//! An operator's changes. The controllers have them first, so each set gets them, also one that is away.

use super::is_declarable;
use super::reconcile::Master;
use crate::Topics;
use crate::holds::undoable_until;
use catalog::declaration::propose::{self, Reach};
use catalog::declaration::{Entry, Key, Kind, deletion};
use catalog::{Change, Settings};
use config::error::ChangeError;
use node::clock::wall_ms;
use proto::body::SetState;
use proto::topic::is_system_group;
use std::sync::Arc;

/// What an operator wants.
pub enum Declaring {
    /// Without a [`Reach`] a topic stays for the sets for which it is.
    Changes(Vec<Change>, Option<Reach>),
    /// The caller then deletes this set's part.
    TopicDeletion(String, Reach),
    /// The caller then brings this set's part back.
    TopicUndeletion {
        topic: String,
        earlier: bool,
    },
    State(String, SetState),
}

impl From<Change> for Declaring {
    fn from(change: Change) -> Declaring {
        Declaring::Changes(vec![change], None)
    }
}

impl Topics {
    /// Makes a change for the whole cluster, or for this set if there is no declaration. `decide` sees the newest
    /// settings, and is asked again if another set has been quicker.
    pub async fn declare<E>(
        self: &Arc<Self>,
        decide: impl Fn(&Settings) -> Result<Declaring, E>,
    ) -> Result<Result<(), E>, ChangeError> {
        let replica = &self.replica;
        let reconciler = self.reconciler.get().ok_or(catalog::CatalogError::NotMaster)?;
        // Also before there is a declaration: the set must not join it in the middle of a change.
        let mut link = match replica.config.has_controllers() {
            true => Some(reconciler.link.lock().await),
            false => None,
        };
        let (Some(link), true) = (link.as_deref_mut(), replica.has_declaration()) else {
            let decided = decide(&replica.catalog.settings());
            return match decided {
                Ok(Declaring::Changes(changes, _)) => self.change(changes).await.map(|_| Ok(())),
                Ok(Declaring::TopicDeletion(..) | Declaring::TopicUndeletion { .. }) => Ok(Ok(())),
                Ok(Declaring::State(..)) => Err(ChangeError::NoDeclaration),
                Err(refusal) => Ok(Err(refusal)),
            };
        };
        replica.check_size_of_set()?;
        self.until_tables_are_adopted(&reconciler.mastership).await;
        let mut master = Master { topics: self, reconciler: &reconciler, link };
        master.catch_up().await?;
        let wanted = loop {
            master.follow_shared().await?;
            let settings = master.settings();
            let wanted = match decide(&settings) {
                Ok(wanted) => wanted,
                Err(refusal) => return Ok(Err(refusal)),
            };
            let entries = entries(&master, &settings, &wanted);
            if let Some(entry) = entries.iter().find(|entry| master.link.unreadable.contains(&entry.key)) {
                return Err(ChangeError::OtherSecret(entry.key.to_string()));
            }
            if master.write(&entries, false).await? {
                break wanted;
            }
        };
        let Declaring::Changes(changes, _) = wanted else { return Ok(Ok(())) };
        let placed: Vec<Key> = changes.iter().filter_map(placed_topic).collect();
        self.change(changes).await?;
        // The other sets know the queues when the operator has the response. After a failure they soon do.
        let _is_recorded = master.reconcile(&placed).await;
        Ok(Ok(()))
    }

    /// Records that this set has deleted a topic. Until then a new topic of that name would inherit its attributes.
    /// The other sets also need to know its groups before it can be undeleted, even those that have just begun.
    pub async fn record_deletion(self: &Arc<Self>, topic: &str) {
        let (Some(reconciler), true) = (self.reconciler.get(), self.replica.has_declaration()) else { return };
        let link = &mut *reconciler.link.lock().await;
        let mut master = Master { topics: self, reconciler: &reconciler, link };
        let settings = master.settings();
        let groups = settings.topics.deleted().of(topic).take(1).flat_map(|deleted| deleted.offsets.keys());
        let keys = groups.map(|group| Key::new(Kind::Group, group)).chain([Key::new(Kind::Topic, topic)]);
        let _or_soon = master.reconcile(&Vec::from_iter(keys)).await;
    }
}

impl Master<'_> {
    /// A change may build on one that another master has just made, as a policy does on its user.
    async fn follow_shared(&self) -> Result<(), ChangeError> {
        let dirty: Vec<Key> = self.reconciler.dirty.lock().range(Key::new(Kind::Group, "")..).cloned().collect();
        self.follow(&dirty).await
    }
}

fn placed_topic(change: &Change) -> Option<Key> {
    if let Change::PutTopic(topic) = change { Some(Key::new(Kind::Topic, &topic.topic_name)) } else { None }
}

fn entries(master: &Master<'_>, settings: &Settings, wanted: &Declaring) -> Vec<Entry> {
    let (replica, declaration) = (&master.topics.replica, &settings.declaration);
    let set = &replica.config.broker_name;
    let of_change = |change: &Change, reach| match change {
        Change::PutTopic(topic) if is_declarable(&replica.config, &topic.topic_name) => {
            Vec::from_iter(propose::put_topic(declaration, set, topic, reach))
        }
        Change::PutGroup(group) if !is_system_group(&group.group_name) => {
            Vec::from_iter(propose::put_group(settings, group, wall_ms()))
        }
        Change::RemoveGroup(name) => Vec::from_iter(propose::delete_group(declaration, name)),
        Change::Directory(change) => propose::change_user(settings, &master.own_users(), change),
        _ => Vec::new(),
    };
    match wanted {
        Declaring::Changes(changes, reach) => changes.iter().flat_map(|change| of_change(change, *reach)).collect(),
        Declaring::TopicDeletion(name, reach) => {
            let until = replica.declares_deletions().then(|| undoable_until(replica));
            Vec::from_iter(deletion::delete(settings, set, name, *reach, until))
        }
        Declaring::TopicUndeletion { topic, earlier } => {
            Vec::from_iter(deletion::undelete(settings, topic, *earlier, wall_ms()))
        }
        Declaring::State(set, state) => propose::set_state(declaration, set, *state),
    }
}
