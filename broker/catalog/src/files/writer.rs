//! The thread that owns topics and groups. It applies changes, writes the files, and publishes the result.

use super::journal_line::Replay;
use super::json_file::{FileError, JsonFile};
use super::lost::{LostTables, OnDamage};
use super::missing_tables;
use super::progress_files::{ProgressFiles, UnsavedOffsets};
use super::settings_journal::JournaledFile;
use crate::declaration::{Declaration, DeclarationFile};
use crate::error::CatalogError;
use crate::progress::Progress;
use crate::progress::delays::DelayTable;
use crate::progress::update::Update;
use crate::settings::delta::Delta;
use crate::settings::groups::GroupTable;
use crate::settings::owner::OwnedSettings;
use crate::settings::topics::{TopicFile, TopicTable};
use crate::settings::{Change, Settings, Stamp, Touched};
use crate::shared::Shared;
use crate::sync::{SyncBody, SyncVersion};
use auth::Directory;
use node::clock::wall_ms;
use proto::body::{MessageRequestModeTable, SubscriptionGroupWrapper};
use proto::{Epoch, Offset};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};

/// How long several new groups wait for further ones. A client that starts names all its groups within milliseconds.
const LINGER: Duration = Duration::from_millis(30);

/// Jobs that may wait for the writer. Each costs a file write, so a full queue means that the disk hangs. Callers
/// then wait.
pub(crate) const QUEUE: usize = 1024;

#[derive(Clone, Debug, Default)]
pub struct CatalogOptions {
    pub folder: PathBuf,
    /// Creates the topics, groups and users that a broker always has.
    pub system: Vec<Change>,
    /// Whether a master may replace tables that are damaged here.
    pub may_be_slave: bool,
    /// Whether an update counts as stored only when it is on disk.
    pub sync_flush: bool,
    /// Whether the progress has a journal from the start. Otherwise [`crate::Catalog::begin_journal`] begins one.
    pub begins_journal: bool,
    /// Where the recovered commit log ends.
    pub log_end: Offset,
}

/// The tables that a change has touched, and the version that contains it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Applied {
    pub touched: Touched,
    pub version: SyncVersion,
}

type Done<T> = oneshot::Sender<Result<T, CatalogError>>;

/// The methods of [`crate::Catalog`] explain these.
pub(crate) enum Job {
    Change { changes: Vec<Change>, done: Done<Applied> },
    BecomeMaster { epoch: Epoch, done: oneshot::Sender<SyncVersion> },
    Follow { epoch: Epoch },
    Apply { epoch: Epoch, settings: Box<SyncBody>, updates: Vec<Arc<Update>>, done: Done<Vec<String>> },
    RenewBackups { done: oneshot::Sender<()> },
    BeginJournal { done: oneshot::Sender<()> },
    TakeOffsets { done: oneshot::Sender<Option<Box<UnsavedOffsets>>> },
    SaveOffsets { offsets: Box<UnsavedOffsets>, done: oneshot::Sender<bool> },
    SaveDelays { delays: Box<DelayTable>, done: oneshot::Sender<bool> },
}

pub struct CatalogWriter {
    folder: PathBuf,
    topics_file: JournaledFile,
    groups_file: JournaledFile,
    modes_file: JsonFile,
    directory_file: JsonFile,
    declaration_file: JournaledFile,
    progress_files: ProgressFiles,
    lost: LostTables,
    pub(crate) shared: Arc<Shared>,
    queue: mpsc::Receiver<Job>,
    system: Vec<Change>,
    owned: OwnedSettings,
    /// The tables whose `.bak` files lack the last change.
    stale_backups: Touched,
}

impl CatalogWriter {
    /// Carries out jobs until the last [`crate::Catalog`] is dropped. Blocks its thread.
    pub fn run(mut self) {
        while let Some(job) = self.queue.blocking_recv() {
            if creates_group(&job) && !self.queue.is_empty() {
                std::thread::sleep(LINGER);
            }
            self.perform_batch(job);
        }
    }

    /// Like [`CatalogWriter::run`], for a simulation without threads.
    pub async fn run_as_task(mut self) {
        while let Some(job) = self.queue.recv().await {
            self.perform_batch(job);
        }
    }

    /// Gives small tables a journal too, so that a simulation runs that code.
    pub fn always_journaling(mut self) -> CatalogWriter {
        (self.topics_file.large, self.groups_file.large, self.declaration_file.large) = (0, 0, 0);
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

    pub(crate) fn load(options: CatalogOptions, queue: mpsc::Receiver<Job>) -> Result<CatalogWriter, FileError> {
        let folder = &options.folder;
        let damage = if options.may_be_slave { OnDamage::IsPutAside } else { OnDamage::StopsTheStart };
        let shared = Arc::new(Shared::new(folder));
        let lost = LostTables::open(folder, damage, shared.clone());
        let topics_file = JournaledFile::new(JsonFile::new(folder, "topics.json"));
        let groups_file = JournaledFile::new(JsonFile::new(folder, "subscriptionGroup.json"));
        let modes_file = JsonFile::new(folder, "messageRequestMode.json");
        let directory_file = JsonFile::secret(folder, "users.json");
        let mut topics = TopicTable::from_file(lost.load::<TopicFile>(&topics_file.file)?);
        let mut groups = GroupTable::from_file(lost.load::<SubscriptionGroupWrapper>(&groups_file.file)?);
        let replays = [topics_file.replay(|it| topics.replay(it))?, groups_file.replay(|it| groups.replay(it))?];
        shared.is_from_backup.fetch_or(replays.contains(&Replay::Damaged), Ordering::AcqRel);
        let modes = lost.load::<MessageRequestModeTable>(&modes_file)?;
        let directory = Arc::new(lost.load::<Directory>(&directory_file)?);
        let declaration_file = JournaledFile::new(JsonFile::secret(folder, "declaration.json"));
        let declaration = load_declaration(&declaration_file)?;
        let progress_files = ProgressFiles::load(folder, &lost, options.log_end, shared.clone())?;
        let mut writer = CatalogWriter {
            folder: folder.to_owned(),
            topics_file,
            groups_file,
            modes_file,
            directory_file,
            declaration_file,
            progress_files,
            lost,
            shared,
            queue,
            system: options.system,
            owned: OwnedSettings::new(Settings { topics, groups, modes, directory, declaration }),
            stale_backups: Touched::default(),
        };
        let (settings, touched) = writer.with_system_settings(Epoch::ZERO);
        writer.save(&settings, touched, None)?;
        writer.owned = OwnedSettings::new(settings.clone());
        writer.shared.settings.store(Arc::new(settings));
        if options.begins_journal && !writer.shared.has_journal.load(Ordering::Acquire) {
            writer.progress_files.begin_journal();
            // A start replays only a journal that the file names. On a full disk a later save names it.
            let _is_named = writer.save_offsets();
        }
        Ok(writer)
    }

    /// Returns whether the file has the offsets. It does not wait for the log.
    fn save_offsets(&mut self) -> bool {
        let offsets = self.progress_files.take_offsets(self.stamp());
        offsets.is_none_or(|offsets| self.progress_files.save_offsets(&offsets))
    }

    fn perform(&mut self, job: Job) {
        match job {
            Job::Change { changes, done } => _ = done.send(self.change(changes)),
            Job::BecomeMaster { epoch, done } => _ = done.send(self.become_master(epoch)),
            Job::Follow { epoch } => self.owned.follow(epoch),
            Job::Apply { epoch, settings, updates, done } => {
                let applied = self.apply(epoch, &settings, &updates);
                // Here, because a snapshot takes long to encode.
                self.shared.write_journal();
                let _ = done.send(applied.inspect(|_| _ = self.shared.is_current.set(())));
            }
            Job::RenewBackups { done } => {
                self.renew_backups();
                let _ = done.send(());
            }
            Job::BeginJournal { done } => {
                self.progress_files.begin_journal();
                let _ = done.send(());
            }
            Job::TakeOffsets { done } => _ = done.send(self.progress_files.take_offsets(self.stamp())),
            Job::SaveOffsets { offsets, done } => _ = done.send(self.progress_files.save_offsets(&offsets)),
            Job::SaveDelays { delays, done } => {
                // A slave keeps its master's version.
                let stamp = self.owned.own_epoch().map(|_| self.stamp());
                let _ = done.send(self.progress_files.save_delays(*delays, stamp));
            }
        }
    }

    /// Persists a change before it publishes it, so that no reader sees what a crash could undo.
    fn change(&mut self, changes: Vec<Change>) -> Result<Applied, CatalogError> {
        if let Some(topic) = changes.iter().find_map(|it| self.is_deleting(it)) {
            return Err(CatalogError::BeingDeleted(topic));
        }
        let next = self.owned.change(&changes, wall_ms())?;
        let touched = next.as_ref().map(|it| it.touched).unwrap_or_default();
        if let Some(mut next) = next {
            let delta = next.delta.take();
            self.save(&next.settings, touched, delta.as_ref())
                .map_err(|it| CatalogError::NotWritten(it.to_string()))?;
            self.owned.accept(next);
            if let Some(delta) = delta {
                self.shared.deltas.lock().push(self.owned.version(), delta);
            }
            forget_offsets(&changes, &mut self.shared.ledger.lock().progress);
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
            tracing::error!(
                %error,
                epoch = epoch.get(),
                "topics and groups are not written; the next change writes them again"
            );
        }
        version
    }

    /// Replaces the tables of this slave with those that its master has sent. Saves topics and groups before it
    /// publishes them. Returns the topics that are gone.
    fn apply(&mut self, epoch: Epoch, body: &SyncBody, updates: &[Arc<Update>]) -> Result<Vec<String>, CatalogError> {
        let Some(next) = self.owned.replace(epoch, body)? else {
            return self.shared.apply(epoch, updates).map(|()| Vec::new());
        };
        self.save(&next.settings, next.touched, next.delta.as_ref())
            .map_err(|error| CatalogError::NotWritten(error.to_string()))?;
        let is_whole = body.topics.is_some() && body.groups.is_some();
        let gone = |name: &&Arc<str>| next.settings.topics.get(name).is_none();
        let before = &self.owned.settings().topics;
        let removed_topics = match body.topics {
            Some(_) => before.names().filter(gone).map(|it| it.to_string()).collect(),
            None => Vec::new(),
        };
        self.shared.apply(epoch, updates)?;
        self.owned.accept(next);
        self.shared.settings.store(Arc::new(self.owned.settings().clone()));
        if is_whole && self.shared.is_lost.load(Ordering::Acquire) {
            self.replace_lost_files();
        }
        Ok(removed_topics)
    }

    /// Writes the offsets and delays that replace lost ones. At other times they wait until the log is flushed
    /// ([`crate::Catalog::save_offsets`]).
    fn replace_lost_files(&mut self) {
        let delays = self.shared.ledger.lock().progress.delays().clone();
        if self.save_offsets() && self.progress_files.save_delays(delays, None) {
            self.lost.is_made_good();
        }
    }

    fn publish(&self) {
        self.shared.settings.store(Arc::new(self.owned.settings().clone()));
        self.shared.versions.send_modify(|version| {
            version.master_epoch = self.owned.epoch();
            version.settings = self.owned.version();
        });
    }

    fn stamp(&self) -> Stamp {
        self.owned.stamp(self.owned.epoch(), wall_ms())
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
        let declaration = self.declaration_file.has_journal();
        let folded = self.save(&settings, Touched { topics, groups, declaration, ..Touched::default() }, None);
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
        // Late, so that a failure of another file leaves no deletion on disk.
        if touched.topics && !delta.is_some_and(|it| self.topics_file.append(&it.topics, settings.topics.count())) {
            self.topics_file.save(&settings.topics.to_file(), settings.topics.version)?;
        }
        // Behind the tables: a deletion that it has brought is done again after a crash, and never left out.
        let Settings { declaration, .. } = settings;
        if touched.declaration
            && !delta.is_some_and(|it| self.declaration_file.append(&it.declaration, declaration.count()))
        {
            self.declaration_file.save(&declaration.to_file(), declaration.version)?;
        }
        Ok(())
    }
}

/// A damaged copy counts as empty, because the controllers and the other replicas have it too.
fn load_declaration(file: &JournaledFile) -> Result<Declaration, FileError> {
    let stored = match file.file.load::<DeclarationFile>() {
        Err(FileError::Unreadable { .. }) => file.file.put_aside().map(|_| None)?,
        loaded => loaded?,
    };
    let mut declaration = Declaration::from_file(&stored.unwrap_or_default().0);
    file.replay(|puts| declaration.replay(puts))?;
    Ok(declaration)
}

fn forget_offsets(changes: &[Change], progress: &mut Progress) {
    for change in changes {
        // A removed group keeps its offsets here. The front end removes them if the request asks for it.
        if let Change::RemoveTopic(topic) = change {
            progress.remove_topic(topic);
        }
    }
}

fn creates_group(job: &Job) -> bool {
    matches!(job, Job::Change { changes, .. } if matches!(changes[..], [Change::CreateGroup(_)]))
}
