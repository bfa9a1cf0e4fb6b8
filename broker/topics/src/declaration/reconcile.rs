//! Reads the declaration, follows it, and records the set's own facts in it.

use super::link::Link;
use super::old_layouts::OldLayouts;
use super::own_queues::OwnQueues;
use super::{FAILED, Reconciler, is_declarable};
use crate::Topics;
use crate::deletion::{begin_undeletion, removal};
use catalog::declaration::record::Recorder;
use catalog::declaration::{Entry, Key, Kind, OwnUsers, Value, deletion, follow, propose};
use catalog::{Change, Settings};
use config::error::ChangeError;
use node::clock::{monotonic_ms, wall_ms};
use proto::Millis;
use proto::body::{OpaqueEntry, SetState};
use proto::topic::is_system_group;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Keys that one step reconciles.
const AT_A_TIME: usize = 1_000;
/// Time between two polls of all groups, while offsets come and go.
const GROUPS_INTERVAL: Millis = 1_000;

/// Stands for all users and policies.
pub(super) fn all_users() -> Key {
    Key::new(Kind::User, "")
}

/// How far a mastership has come.
#[derive(Default)]
pub(super) struct Progress {
    /// Whether the set has begun without a copy, and has yet to read to the end. `None` before the first page.
    is_first_reading: Option<bool>,
    has_joined: bool,
    old_layouts: OldLayouts,
    /// [`catalog::Progress::readers_revision`] at the last poll of all groups, and when that was.
    groups_seen: (u64, Millis),
}

/// A master's reconciler while it holds the link to the controllers.
pub(super) struct Master<'a> {
    pub(super) topics: &'a Arc<Topics>,
    pub(super) reconciler: &'a Reconciler,
    pub(super) link: &'a mut Link,
}

impl Master<'_> {
    pub(super) fn settings(&self) -> Arc<Settings> {
        self.topics.replica.catalog.settings().clone()
    }

    fn set(&self) -> &str {
        &self.topics.replica.config.broker_name
    }

    pub(super) fn own_users(&self) -> OwnUsers {
        let named =
            self.topics.replica.config.init_users().unwrap_or_default().into_iter().filter_map(|user| user.username);
        OwnUsers { secret: self.topics.secret.as_ref().map(|secret| secret.credentials()), named: named.collect() }
    }

    /// Brings the copy up to date, and gives the controllers what they lack of it.
    pub(super) async fn catch_up(&mut self) -> Result<(), ChangeError> {
        self.exchange(Vec::new()).await?;
        self.link.progress.is_first_reading = Some(false);
        loop {
            let owed = self.link.batch(self.link.owed(&self.settings().declaration))?;
            if owed.is_empty() {
                break;
            }
            self.exchange(owed.into_iter().map(|it| it.1).collect()).await?;
        }
        if !self.link.progress.has_joined {
            self.join().await?;
            self.link.progress.has_joined = true;
        }
        Ok(())
    }

    async fn exchange(&mut self, mut offered: Vec<OpaqueEntry>) -> Result<(), ChangeError> {
        loop {
            let page = self.link.exchange(self.topics, std::mem::take(&mut offered)).await?;
            let settings = self.settings();
            let is_first = *self.link.progress.is_first_reading.get_or_insert(settings.declaration.count() == 0);
            let keys: Vec<Key> = page.entries.iter().map(|entry| entry.key.clone()).collect();
            let follow::Arrival { mut changes, deleted_topics } =
                follow::arrival(&settings, self.set(), is_first, page.entries);
            changes.splice(..0, deleted_topics.iter().flat_map(|(topic, id)| removal(self.topics, topic, *id)));
            self.apply(changes).await?;
            if self.settings().declaration.state(self.set()) != settings.declaration.state(self.set()) {
                // A nameserver takes the queues' new permissions only with a new version.
                self.apply(vec![Change::Adopt]).await?;
            }
            self.link.advance(page.cursor);
            if self.settings().declaration.sets() != settings.declaration.sets() {
                self.mark_dirty(self.all_keys());
                self.topics.register_soon();
            }
            let is_user = |key: &Key| matches!(key.kind, Kind::User | Kind::Policy);
            self.mark_dirty(keys.into_iter().map(|key| if is_user(&key) { all_users() } else { key }));
            if !page.has_more {
                return Ok(());
            }
        }
    }

    /// Does not wait for the slaves: a set that is too small for changes must still lose a deleted user.
    async fn apply(&self, changes: Vec<Change>) -> Result<(), ChangeError> {
        Ok(self.topics.change_locally(changes).await?)
    }

    /// False if another set has changed one of these entries first. Some of the others may be written.
    pub(super) async fn write(&mut self, mut entries: &[Entry], takes_turn: bool) -> Result<bool, ChangeError> {
        while !entries.is_empty() {
            let turn = takes_turn.then(|| self.settings().declaration.next_turn());
            let batch = self.link.batch(turn.into_iter().chain(entries.iter().cloned()))?;
            let (written, opaque): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            let count = written.len() - usize::from(takes_turn);
            if count == 0 {
                return Err(ChangeError::TooLarge(entries[0].key.to_string()));
            }
            self.exchange(opaque).await?;
            let declaration = &self.settings().declaration;
            if written
                .iter()
                .any(|entry| declaration.entry(entry.key.kind, &entry.key.name).is_none_or(|own| **own != *entry))
            {
                return Ok(false);
            }
            entries = &entries[count..];
        }
        Ok(true)
    }

    /// Adds the tables that the set brings along, and takes the cluster's. Only then does a set serve that has been
    /// down, because an operator may have removed a user meanwhile.
    async fn join(&mut self) -> Result<(), ChangeError> {
        while self.settings().declaration.state(self.set()).is_none() {
            self.write(&propose::set_state(&self.settings().declaration, self.set(), SetState::Joining), false).await?;
        }
        let settings = self.settings();
        let has_followed = settings.declaration.has_joined(self.set());
        if !has_followed && settings.topics.names().any(|topic| is_declarable(&self.topics.replica.config, topic)) {
            for keys in self.all_keys().chunks(AT_A_TIME) {
                while !self.record(keys, true).await? {}
            }
        }
        self.apply(vec![Change::Attach]).await?;
        while !self.settings().declaration.has_joined(self.set()) {
            self.write(&propose::set_state(&self.settings().declaration, self.set(), SetState::Serving), false).await?;
        }
        if settings.declaration.is_retired(self.set()) {
            let advice = "to use it, or a new set of its name, run `mqadmin retireSet --keep`";
            tracing::warn!(advice, "this broker set is retired, and takes no sends");
        }
        let all = self.all_keys();
        if !self.topics.replica.catalog.is_current() {
            self.follow(&all).await?;
            self.topics.replica.catalog.make_current();
            self.topics.register_soon();
        }
        self.mark_dirty(all);
        Ok(())
    }

    fn all_keys(&self) -> Vec<Key> {
        let Settings { topics, declaration, .. } = &*self.settings();
        let topics = topics.names().chain(declaration.names(Kind::Topic));
        let topics = topics.map(|name| Key { kind: Kind::Topic, name: name.clone() });
        Vec::from_iter(topics.chain(self.all_groups()).chain([all_users()]).collect::<BTreeSet<_>>())
    }

    fn all_groups(&self) -> Vec<Key> {
        let Settings { groups, declaration, .. } = &*self.settings();
        let names = groups.names().chain(declaration.names(Kind::Group).map(|name| &**name));
        names.map(|name| Key::new(Kind::Group, name)).collect()
    }

    fn mark_dirty(&self, keys: impl IntoIterator<Item = Key>) {
        self.reconciler.dirty.lock().extend(keys);
    }

    /// Finds what has changed without a change of the settings.
    pub(super) fn poll(&mut self) {
        let (revision, now) = (self.topics.replica.catalog.read(catalog::Progress::readers_revision), monotonic_ms());
        let (seen, seen_at) = self.link.progress.groups_seen;
        if revision != seen && now >= seen_at + GROUPS_INTERVAL {
            self.link.progress.groups_seen = (revision, now);
            self.mark_dirty(self.all_groups());
        }
        if self.reconciler.dirty.lock().is_empty() {
            let settings = self.settings();
            let due = self.link.progress.old_layouts.due(&self.topics.replica, &settings, now);
            self.mark_dirty(due);
        }
    }

    pub(super) async fn reconcile_some(&mut self) -> Result<(), ChangeError> {
        let keys: Vec<Key> = {
            let mut dirty = self.reconciler.dirty.lock();
            std::iter::from_fn(|| dirty.pop_last()).take(AT_A_TIME).collect()
        };
        self.reconcile(&keys).await.inspect_err(|_| self.mark_dirty(keys))
    }

    pub(super) async fn reconcile(&mut self, keys: &[Key]) -> Result<(), ChangeError> {
        loop {
            self.follow(keys).await?;
            if self.record(keys, false).await? {
                break;
            }
        }
        let settings = self.settings();
        for key in self.of_kind(keys, Kind::Topic).chain(self.of_kind(keys, Kind::Group)) {
            self.link.progress.old_layouts.watch(&self.topics.replica, &settings, key);
        }
        Ok(())
    }

    fn of_kind<'k>(&self, keys: &'k [Key], kind: Kind) -> std::vec::IntoIter<&'k Key> {
        let is_shared = |key: &Key| match kind {
            Kind::Topic => is_declarable(&self.topics.replica.config, &key.name),
            Kind::Group => !is_system_group(&key.name),
            _ => true,
        };
        Vec::from_iter(keys.iter().filter(|key| key.kind == kind && is_shared(key))).into_iter()
    }

    pub(super) async fn follow(&self, keys: &[Key]) -> Result<(), ChangeError> {
        let (settings, mut changes) = (self.settings(), Vec::new());
        changes
            .extend(self.of_kind(keys, Kind::Topic).filter_map(|key| follow::topic(&settings, self.set(), &key.name)));
        // The end of the deletion marks the topic dirty again.
        let deleted = self.of_kind(keys, Kind::Topic).filter(|key| !settings.topics.is_being_deleted(&key.name));
        let undone = deleted.filter_map(|key| deletion::to_undo(&settings, self.set(), &key.name));
        changes.extend(undone.flat_map(|topic| begin_undeletion(&self.topics.replica, topic)));
        changes.extend(self.of_kind(keys, Kind::Group).flat_map(|key| follow::group(&settings, &key.name)));
        changes.extend(self.of_kind(keys, Kind::User).filter_map(|_| follow::users(&settings, &self.own_users())));
        self.apply(changes).await
    }

    /// False if another set has changed one of the entries first.
    async fn record(&mut self, keys: &[Key], insists: bool) -> Result<bool, ChangeError> {
        let (replica, settings) = (&self.topics.replica, self.settings());
        let set = replica.config.broker_name.as_str();
        if settings.declaration.is_retired(set) {
            return Ok(true);
        }
        let recorder = Recorder { set, settings: &settings, insists };
        let topics: Vec<&str> = self.of_kind(keys, Kind::Topic).map(|key| &*key.name).collect();
        let queues = OwnQueues::closed(self.topics, &settings, &topics).await;
        let mut entries: Vec<Entry> = topics.iter().filter_map(|topic| recorder.topic(topic, &queues)).collect();
        if !insists {
            self.topics.groups.begin_as_elsewhere(&settings, &topics);
        }
        let mut tells_of_queues = !entries.is_empty();
        for Key { name, .. } in self.of_kind(keys, Kind::Group) {
            let mut read = replica.catalog.topics_of(name);
            read.retain(|topic| settings.topics.get(topic).is_some());
            // After an undeletion the other sets still have to know since when the group reads.
            let deleted = settings.topics.deleted().all().filter(|topic| topic.offsets.contains_key(&**name));
            read.extend(deleted.map(|topic| topic.config.topic_name.clone()));
            read.retain(|topic| is_declarable(&replica.config, topic));
            let entry = recorder.group(name, read, queues.records_in_groups.then_some(&queues), wall_ms());
            if let Some(Value::Group(group)) = entry.as_ref().and_then(|entry| entry.value.as_ref()) {
                tells_of_queues |= group.finished.contains_key(set);
            }
            entries.extend(entry);
        }
        let has_users = self.of_kind(keys, Kind::User).len() > 0;
        entries.splice(..0, if has_users { recorder.users(&self.own_users()) } else { Vec::new() });
        entries.retain(|entry| !self.link.unreadable.contains(&entry.key) && self.fits(entry));
        if tells_of_queues && replica.catalog.is_current() {
            // Other sets rely on queues and their ends, so no successor may lack what these entries say.
            let tables = &self.reconciler.mastership.tables;
            tables.replicated(tables.publish()).await?;
        }
        self.write(&entries, has_users).await
    }

    /// One entry that is too large must not hold up the others.
    fn fits(&self, entry: &Entry) -> bool {
        let batch = self.link.batch([entry.clone(), self.settings().declaration.next_turn()].into_iter());
        let fits = batch.is_ok_and(|batch| batch.len() == 2);
        if !fits {
            FAILED.log(|suppressed| tracing::warn!(key = %entry.key, suppressed, "too large to be declared"));
        }
        fits
    }
}
