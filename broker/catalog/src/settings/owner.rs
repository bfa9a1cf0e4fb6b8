//! Decides which master owns this replica's topics and groups, and what may change them (S2, S13).
//!
//! Pure. A change returns [`StagedSettings`], which count once they are on disk and accepted.

use super::delta::Delta;
use super::topics::TopicTable;
use super::{Change, GroupTable, Settings, Stamp, Touched, exceeds_limit};
use crate::declaration::{Declaration, DeclarationFile};
use crate::error::CatalogError;
use crate::sync::SyncBody;
use proto::Epoch;

/// Topics and groups of this replica.
#[derive(Clone, Debug, Default)]
pub struct OwnedSettings {
    settings: Settings,
    owner: Owner,
    /// Number of the last change, over all masterships of this process.
    version: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Owner {
    #[default]
    Nobody,
    Local(Epoch),
    /// This replica takes no tables of an older master (S2).
    Master(Epoch),
}

/// Changed tables that do not count until [`OwnedSettings::accept`].
#[derive(Clone, Debug)]
pub struct StagedSettings {
    pub settings: Settings,
    pub touched: Touched,
    /// The whole difference from the present settings, if it is only puts.
    pub delta: Option<Delta>,
    version: u64,
}

impl OwnedSettings {
    pub fn new(settings: Settings) -> OwnedSettings {
        OwnedSettings { settings, ..Default::default() }
    }

    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    pub fn version(&self) -> u64 {
        self.version
    }

    /// Epoch of the mastership that owns the tables; 0 if there is none.
    pub fn epoch(&self) -> Epoch {
        match self.owner {
            Owner::Local(epoch) | Owner::Master(epoch) => epoch,
            Owner::Nobody => Epoch::ZERO,
        }
    }

    /// The epoch in which this replica may change the tables; `None` unless it owns them.
    pub fn own_epoch(&self) -> Option<Epoch> {
        match self.owner {
            Owner::Local(epoch) => Some(epoch),
            _ => None,
        }
    }

    pub fn stamp(&self, epoch: Epoch, now_ms: i64) -> Stamp {
        Stamp { epoch, settings: self.version, now_ms }
    }

    /// A report may arrive late: this replica never returns to the master of an older epoch (S2).
    pub fn follow(&mut self, epoch: Epoch) {
        match self.owner {
            Owner::Local(own) if epoch <= own => {}
            Owner::Master(known) if epoch < known => {}
            _ => self.owner = Owner::Master(epoch),
        }
    }

    /// Makes this replica the owner of `settings`. They count as newer than any older master's. They count before they
    /// are on disk: only their version is new, so a failover does not wait for the file.
    ///
    /// Does nothing if this replica follows a newer master. The role may change while a task acts on the last one.
    pub fn become_master(&mut self, epoch: Epoch, settings: Settings, now_ms: i64) -> Touched {
        if epoch < self.epoch() {
            return Touched::default();
        }
        self.owner = Owner::Local(epoch);
        self.version += 1;
        self.settings = settings;
        self.settings.apply(Change::Adopt, self.stamp(epoch, now_ms))
    }

    /// Applies several changes under one number. `None` if they change nothing. Fails unless this replica owns the
    /// tables.
    pub fn change(&self, changes: &[Change], now_ms: i64) -> Result<Option<StagedSettings>, CatalogError> {
        let epoch = self.own_epoch().ok_or(CatalogError::NotMaster)?;
        let at = Stamp { settings: self.version + 1, ..self.stamp(epoch, now_ms) };
        let (mut settings, mut touched) = (self.settings.clone(), Touched::default());
        for change in changes {
            if !exceeds_limit(&settings, change, changes) {
                touched = touched.and(settings.apply(change.clone(), at));
            }
        }
        let delta = Delta::of(changes, &self.settings, &settings);
        Ok(touched.any().then_some(StagedSettings { settings, touched, delta, version: at.settings }))
    }

    /// Applies a master's answer. `None` if it has nothing new but offsets. Fails if this replica follows another
    /// master by now.
    pub fn replace(&self, epoch: Epoch, body: &SyncBody) -> Result<Option<StagedSettings>, CatalogError> {
        if self.owner != Owner::Master(epoch) {
            return Err(CatalogError::NotMaster);
        }
        if let Some(delta) = &body.delta {
            return self.replay(delta).map(Some);
        }
        let modes = body.request_modes.clone().filter(|it| *it != self.settings.modes);
        let directory = body.directory.clone().filter(|it| *it != self.settings.directory);
        let own = &self.settings.declaration;
        let is_from_master = body.topics.is_some() || body.groups.is_some() || directory.is_some();
        let is_other =
            |file: &&DeclarationFile| (file.data_version, file.is_detached) != (own.version, own.is_detached);
        let declaration = match &body.declaration {
            Some(file) => Some(file).filter(is_other).map(Declaration::from_file),
            None if body.has_same_declaration => None,
            // These are the tables of a master that does not follow the declaration.
            None => (own.count() > 0 && !own.is_detached && is_from_master).then(|| own.detached()),
        };
        let touched = Touched {
            topics: body.topics.is_some(),
            groups: body.groups.is_some(),
            modes: modes.is_some(),
            directory: directory.is_some(),
            declaration: declaration.is_some(),
        };
        if !touched.any() {
            return Ok(None);
        }
        let mut settings = self.settings.clone();
        if let Some(file) = body.topics.clone() {
            settings.topics = TopicTable::from_file(file);
        }
        if let Some(file) = body.groups.clone() {
            settings.groups = GroupTable::from_file(file);
        }
        if let Some(modes) = modes {
            settings.modes = modes;
        }
        if let Some(directory) = directory {
            settings.directory = directory;
        }
        if let Some(declaration) = declaration {
            settings.declaration = declaration;
        }
        Ok(Some(StagedSettings { settings, touched, delta: None, version: self.version }))
    }

    fn replay(&self, delta: &Delta) -> Result<StagedSettings, CatalogError> {
        let mut settings = self.settings.clone();
        let declaration = delta.declaration.changes_table();
        let follows = !declaration || settings.declaration.replay(&delta.declaration);
        if !(follows && settings.topics.replay(&delta.topics) && settings.groups.replay(&delta.groups)) {
            return Err(CatalogError::OtherVersion);
        }
        let (topics, groups) = (delta.topics.changes_table(), delta.groups.changes_table());
        let touched = Touched { topics, groups, declaration, ..Touched::default() };
        Ok(StagedSettings { settings, touched, delta: Some(delta.clone()), version: self.version })
    }

    /// Makes staged tables count, once they are on disk.
    pub fn accept(&mut self, next: StagedSettings) {
        self.settings = next.settings;
        self.version = next.version;
    }
}
