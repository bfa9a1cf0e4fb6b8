//! What the writer shares with [`crate::Catalog`], whose methods explain the flags.

use crate::error::CatalogError;
use crate::files::progress_journal::ProgressJournal;
use crate::ledger::Ledger;
use crate::progress::update::Update;
use crate::settings::Settings;
use crate::settings::delta::RecentDeltas;
use crate::sync::SyncVersion;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use proto::Epoch;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tokio::sync::watch;

pub(crate) struct Shared {
    pub(crate) settings: ArcSwap<Settings>,
    pub(crate) deltas: Mutex<RecentDeltas>,
    pub(crate) ledger: Mutex<Ledger>,
    pub(crate) journal: ProgressJournal,
    /// The newest version that a slave can get.
    pub(crate) versions: watch::Sender<SyncVersion>,
    pub(crate) has_journal: AtomicBool,
    pub(crate) is_lost: AtomicBool,
    pub(crate) is_from_backup: AtomicBool,
    pub(crate) is_current: tokio::sync::SetOnce<()>,
}

impl Shared {
    pub(crate) fn new(folder: &Path) -> Shared {
        Shared {
            settings: ArcSwap::default(),
            deltas: Mutex::default(),
            ledger: Mutex::default(),
            journal: ProgressJournal::new(folder),
            versions: watch::Sender::default(),
            has_journal: AtomicBool::default(),
            is_lost: AtomicBool::default(),
            is_from_backup: AtomicBool::default(),
            is_current: tokio::sync::SetOnce::new(),
        }
    }

    /// Applies updates of the master of `epoch`, unless that is replaced.
    pub(crate) fn apply(&self, epoch: Epoch, updates: &[Arc<Update>]) -> Result<(), CatalogError> {
        let mut ledger = self.ledger.lock();
        if !ledger.admits(epoch) {
            return Err(CatalogError::NotMaster);
        }
        updates.iter().for_each(|update| ledger.apply(update));
        Ok(())
    }

    pub(crate) fn write_journal(&self) {
        self.journal.append(|| self.ledger.lock().take_unwritten());
    }
}
