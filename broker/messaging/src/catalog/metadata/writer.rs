//! The thread that owns topics and groups. It applies changes, writes the files, and publishes the result.

use super::journal::{JournaledFile, Replay};
use super::lost::{LostTables, OnDamage};
use super::sync_protocol::{SyncBody, SyncVersion};
use super::{Applied, Job, MetadataError, QUEUE, Replaced, Shared, UnsavedOffsets, missing_tables, timer_checkpoint};
use crate::catalog::delays::DelayTable;
use crate::catalog::delta::Delta;
use crate::catalog::offsets::OffsetFile;
use crate::catalog::settings::Touched;
use crate::catalog::topics::{TopicFile, TopicTable};
use crate::catalog::{Change, GroupTable, OffsetTable, OwnedSettings, Settings, owner};
use crate::json_file::{FileError, JsonFile};
use auth::Directory;
use node::clock::wall_ms;
use proto::Epoch;
use proto::body::{DelayOffsetTable, MessageRequestModeTable, SubscriptionGroupWrapper};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;

/// How long several new groups wait for further ones. A client that starts names all its groups within milliseconds.
const LINGER: Duration = Duration::from_millis(30);

pub struct MetadataWriter {
    folder: PathBuf,
    topics_file: JournaledFile,
    groups_file: JournaledFile,
    modes_file: JsonFile,
    directory_file: JsonFile,
    offsets_file: JsonFile,
    delays_file: JsonFile,
    lost: LostTables,
    pub(super) shared: Arc<Shared>,
    queue: mpsc::Receiver<Job>,
    system: Vec<Change>,
    owned: OwnedSettings,
    /// The tables whose `.bak` files lack the last change.
    stale_backups: Touched,
    /// Sequence of the offsets that the file has.
    saved_offsets: u64,
    /// Sequence at which the DataVersion of the offsets was last raised.
    versioned_offsets: u64,
    /// The same two for the delay levels, counted in changes of their table.
    saved_delays: u64,
    versioned_delays: u64,
}

impl MetadataWriter {
    /// Carries out jobs until the last [`super::Metadata`] is dropped. Blocks its thread.
    pub fn run(mut self) {
        while let Some(job) = self.queue.blocking_recv() {
            if creates_group(&job) && !self.queue.is_empty() {
                std::thread::sleep(LINGER);
            }
            self.perform_batch(job);
        }
    }

    /// Like [`MetadataWriter::run`], for a simulation without threads.
    pub async fn run_as_task(mut self) {
        while let Some(job) = self.queue.recv().await {
            self.perform_batch(job);
        }
    }

    /// Gives small tables a journal too, so that a simulation runs that code.
    pub fn always_journaling(mut self) -> MetadataWriter {
        (self.topics_file.large, self.groups_file.large) = (0, 0);
        self
    }

    /// Carries out a job. New groups that follow each other in the queue are written together, because every
    /// replica waits for its disk for each version.
    fn perform_batch(&mut self, job: Job) {
        let (mut next, mut groups, mut waiting) = (Some(job), Vec::new(), Vec::new());
        while let Some(Job::Change { changes, done }) = next.take_if(|it| creates_group(it)) {
            groups.extend(changes);
            waiting.push(done);
            next = if waiting.len() < QUEUE { self.queue.try_recv().ok() } else { None };
        }
        if !groups.is_empty() {
            let applied = self.change(groups);
            waiting.into_iter().for_each(|done| drop(done.send(applied.clone())));
        }
        if let Some(job) = next {
            self.perform(job);
        }
    }

    pub(super) fn load(
        folder: &Path,
        system: Vec<Change>,
        damage: OnDamage,
        queue: mpsc::Receiver<Job>,
    ) -> Result<MetadataWriter, FileError> {
        let shared = Arc::<Shared>::default();
        let lost = LostTables::open(folder, damage, shared.clone());
        let topics_file = JournaledFile::new(folder, "topics.json");
        let groups_file = JournaledFile::new(folder, "subscriptionGroup.json");
        let modes_file = JsonFile::new(folder, "messageRequestMode.json");
        let directory_file = JsonFile::secret(folder, "users.json");
        let offsets_file = JsonFile::new(folder, "consumerOffset.json");
        let delays_file = JsonFile::new(folder, "delayOffset.json");
        let mut topics = TopicTable::from_file(lost.load::<TopicFile>(&topics_file.file)?);
        let mut groups = GroupTable::from_file(lost.load::<SubscriptionGroupWrapper>(&groups_file.file)?);
        let replays = [topics_file.replay(|it| topics.replay(it))?, groups_file.replay(|it| groups.replay(it))?];
        shared.is_from_backup.fetch_or(replays.contains(&Replay::Damaged), Ordering::AcqRel);
        let modes = lost.load::<MessageRequestModeTable>(&modes_file)?;
        let directory = Arc::new(lost.load::<Directory>(&directory_file)?);
        let mut delays = lost.load::<DelayOffsetTable>(&delays_file)?;
        delays.timers = delays.timers.or_else(|| timer_checkpoint::load(folder));
        let offsets = OffsetTable::from_file(lost.load::<OffsetFile>(&offsets_file)?).with_delays(delays);
        let mut writer = MetadataWriter {
            folder: folder.to_owned(),
            topics_file,
            groups_file,
            modes_file,
            directory_file,
            offsets_file,
            delays_file,
            lost,
            shared,
            queue,
            system,
            owned: OwnedSettings::new(Settings { topics, groups, modes, directory }),
            stale_backups: Touched::default(),
            saved_offsets: offsets.sequence(),
            versioned_offsets: offsets.sequence(),
            saved_delays: offsets.delays().changes(),
            versioned_delays: offsets.delays().changes(),
        };
        let (settings, touched) = writer.with_system_settings(0);
        writer.save(&settings, touched, None)?;
        // From now on a start can tell a missing file from one that was never written.
        let is_new = |name: &str| !folder.join(name).exists() && !folder.join(format!("{name}.bak")).exists();
        if is_new("consumerOffset.json") {
            writer.offsets_file.save(&offsets.to_file())?;
        }
        if is_new("delayOffset.json") {
            writer.delays_file.save(&DelayOffsetTable::default())?;
        }
        writer.owned = OwnedSettings::new(settings.clone());
        writer.shared.settings.store(Arc::new(settings));
        *writer.shared.offsets.lock() = offsets;
        Ok(writer)
    }

    fn perform(&mut self, job: Job) {
        match job {
            Job::Change { changes, done } => _ = done.send(self.change(changes)),
            Job::BecomeMaster { epoch, done } => {
                let version = self.become_master(epoch);
                self.shared.is_current.store(true, Ordering::Release);
                let _ = done.send(version);
            }
            Job::Follow { epoch } => self.owned.follow(epoch),
            Job::Replace { version, body, done } => {
                let replaced = self.replace(version, *body);
                self.shared.is_current.fetch_or(replaced.is_ok(), Ordering::Release);
                let _ = done.send(replaced);
            }
            Job::RenewBackups { done } => {
                self.renew_backups();
                let _ = done.send(());
            }
            Job::TakeOffsets { done } => _ = done.send(self.take_offsets()),
            Job::SaveOffsets { offsets, done } => _ = done.send(self.save_offsets(&offsets)),
            Job::SaveDelays { delays, done } => {
                self.save_delays(*delays);
                let _ = done.send(());
            }
        }
    }

    /// Persists a change before it publishes it, so that no reader sees what a crash could undo.
    fn change(&mut self, changes: Vec<Change>) -> Result<Applied, MetadataError> {
        if let Some(topic) = changes.iter().find_map(|it| self.is_deleting(it)) {
            return Err(MetadataError::BeingDeleted(topic));
        }
        let next = self.owned.change(&changes, wall_ms())?;
        let touched = next.as_ref().map(|it| it.touched).unwrap_or_default();
        if let Some(mut next) = next {
            let delta = next.delta.take();
            self.save(&next.settings, touched, delta.as_ref())
                .map_err(|it| MetadataError::NotWritten(it.to_string()))?;
            self.owned.accept(next);
            if let Some(delta) = delta {
                self.shared.deltas.lock().push(self.owned.version(), delta);
            }
            forget_offsets(&changes, &mut self.shared.offsets.lock());
            self.publish();
        }
        // The change does not wait for offsets, which are committed all the time.
        Ok(Applied { touched, version: SyncVersion { offsets: 0, ..*self.shared.versions.borrow() } })
    }

    /// The topic that `change` would create while its old messages are still to be deleted. The new ones would go with
    /// them.
    fn is_deleting(&self, change: &Change) -> Option<String> {
        let (Change::PutTopic(config) | Change::CreateTopic(config)) = change else { return None };
        let name = &config.topic_name;
        self.owned.settings().topics.is_being_deleted(name).then(|| name.clone())
    }

    /// Publishes the settings before it writes them. Only their version is new, so the slaves need not wait for the
    /// file.
    fn become_master(&mut self, epoch: Epoch) -> SyncVersion {
        let (next, created) = self.with_system_settings(epoch);
        let touched = self.owned.become_master(epoch, next, wall_ms()).and(created);
        self.publish();
        let version = *self.shared.versions.borrow();
        if let Err(error) = self.save(&self.shared.settings.load_full(), touched, None) {
            tracing::error!(%error, epoch, "topics and groups are not written; the next change writes them again");
        }
        version
    }

    /// Replaces the tables of this slave with those that its master has sent. Saves topics and groups before it
    /// publishes them.
    fn replace(&mut self, version: SyncVersion, body: SyncBody) -> Result<Replaced, MetadataError> {
        let Some(next) = self.owned.replace(version, &body)? else {
            // A slave gets offsets up to 20 times a second, and there may be thousands of topics and groups.
            owner::take_offsets(&mut self.shared.offsets.lock(), body);
            return Ok(Replaced::default());
        };
        self.save(&next.settings, next.touched, next.delta.as_ref())
            .map_err(|error| MetadataError::NotWritten(error.to_string()))?;
        let is_whole = body.topics.is_some() && body.groups.is_some();
        let gone = |name: &&Arc<str>| next.settings.topics.get(name).is_none();
        let before = &self.owned.settings().topics;
        let removed_topics = match body.topics {
            Some(_) => before.names().filter(gone).map(|it| it.to_string()).collect(),
            None => Vec::new(),
        };
        owner::take_offsets(&mut self.shared.offsets.lock(), body);
        self.owned.accept(next);
        self.shared.settings.store(Arc::new(self.owned.settings().clone()));
        if is_whole && self.shared.is_lost.load(Ordering::Acquire) {
            self.replace_lost_files();
        }
        Ok(Replaced { removed_topics })
    }

    /// Writes the offsets and delays that replace lost ones. At other times they wait until the log is flushed
    /// ([`super::Metadata::save_offsets`]).
    fn replace_lost_files(&mut self) {
        let delays = self.shared.offsets.lock().delays().clone();
        if self.take_offsets().is_none_or(|it| self.save_offsets(&it)) && self.save_delays(delays) {
            self.lost.is_made_good();
        }
    }

    fn publish(&self) {
        self.shared.settings.store(Arc::new(self.owned.settings().clone()));
        let (master_epoch, settings) = (self.owned.epoch(), self.owned.version());
        self.shared.versions.send_replace(SyncVersion {
            master_epoch,
            settings,
            offsets: self.shared.offsets.lock().sequence(),
        });
    }

    /// The settings with every topic, group and user that a broker always has.
    fn with_system_settings(&self, epoch: Epoch) -> (Settings, Touched) {
        let at = self.owned.stamp(epoch, wall_ms());
        let mut next = self.owned.settings().clone();
        let mut touched = Touched::default();
        for change in &self.system {
            touched = touched.and(next.apply(change.clone(), at));
        }
        (next, touched)
    }

    fn save(&mut self, settings: &Settings, touched: Touched, delta: Option<&Delta>) -> Result<(), FileError> {
        self.stale_backups = self.stale_backups.and(touched);
        self.write(settings, touched, delta)
    }

    /// Folds the journals. Then writes the changed tables a second time, because each write turns the present file into
    /// the backup.
    fn renew_backups(&mut self) {
        let settings = self.owned.settings().clone();
        let (topics, groups) = (self.topics_file.has_journal(), self.groups_file.has_journal());
        let folded = self.save(&settings, Touched { topics, groups, ..Touched::default() }, None);
        // The disk probe reports a disk that fails. The next call tries again.
        if folded.is_ok() && self.write(&settings, self.stale_backups, None).is_ok() {
            self.stale_backups = Touched::default();
        }
    }

    fn write(&mut self, settings: &Settings, touched: Touched, delta: Option<&Delta>) -> Result<(), FileError> {
        if touched.groups && !delta.is_some_and(|it| self.groups_file.append(&it.groups, settings.groups.count())) {
            self.groups_file.save(&settings.groups.to_file(), settings.groups.version)?;
        }
        if touched.modes {
            self.modes_file.save(&settings.modes)?;
        }
        if touched.directory {
            self.directory_file.save(&settings.directory)?;
        }
        missing_tables::note_users(&self.folder);
        // Last, so that a failure of another file leaves no deletion on disk.
        if touched.topics && !delta.is_some_and(|it| self.topics_file.append(&it.topics, settings.topics.count())) {
            self.topics_file.save(&settings.topics.to_file(), settings.topics.version)?;
        }
        Ok(())
    }

    /// The newest offsets, unless the file has them.
    fn take_offsets(&mut self) -> Option<UnsavedOffsets> {
        let mut offsets = self.shared.offsets.lock();
        if offsets.sequence() == self.saved_offsets {
            return None;
        }
        if offsets.due_for_version(self.versioned_offsets) {
            self.versioned_offsets = offsets.sequence();
            offsets.version = self.owned.stamp(self.owned.epoch(), wall_ms()).after(&offsets.version);
        }
        Some(Box::new((offsets.to_file(), offsets.sequence())))
    }

    /// Returns whether the file has these offsets, or later ones.
    fn save_offsets(&mut self, (file, sequence): &(OffsetFile, u64)) -> bool {
        if *sequence <= self.saved_offsets {
            return true;
        }
        let saved = self.offsets_file.save(file);
        match &saved {
            Ok(()) => self.saved_offsets = *sequence,
            Err(error) => tracing::error!(%error, "consumer offsets are not written; tried again in some seconds"),
        }
        saved.is_ok()
    }

    /// Returns whether the file has this progress, or a later one.
    fn save_delays(&mut self, mut delays: DelayTable) -> bool {
        let changes = delays.changes();
        if changes <= self.saved_delays {
            return true;
        }
        // A slave keeps its master's version.
        let own = self.owned.own_epoch().is_some();
        if own && delays.due_for_version(self.versioned_delays) {
            self.versioned_delays = changes;
            delays.version = self.owned.stamp(self.owned.epoch(), wall_ms()).after(&delays.version);
            *self.shared.offsets.lock().delays_version() = delays.version;
        }
        let file = delays.to_file();
        let saved = self.delays_file.save(&file).and_then(|()| match file.timers {
            Some(_) => timer_checkpoint::save(&self.folder, &timer_checkpoint::of(&delays)),
            None => Ok(()),
        });
        match &saved {
            Ok(()) => self.saved_delays = changes,
            Err(error) => tracing::error!(%error, "delivered delays are not written; tried again soon"),
        }
        saved.is_ok()
    }
}

fn forget_offsets(changes: &[Change], offsets: &mut OffsetTable) {
    for change in changes {
        // A removed group keeps its offsets here. The front end removes them if the request asks for it.
        if let Change::RemoveTopic(topic) = change {
            offsets.remove_topic(topic);
        }
    }
}

fn creates_group(job: &Job) -> bool {
    matches!(job, Job::Change { changes, .. } if matches!(changes[..], [Change::CreateGroup(_)]))
}
