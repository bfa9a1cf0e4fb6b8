//! Opens the places where packs lie, and knows which packs this replica's store has.

use crate::backup;
use archive::{ArchiveError, Bucket, History, Shelf};
use catalog::Pack;
use config::Config;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use queues::PackSource;
use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

/// What this replica knows of a pack's copy in its store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Copy {
    Whole,
    /// A part has turned out to be damaged or missing.
    Damaged,
    /// No member of the set has it either.
    Nowhere,
    /// The archive has the pack, and this replica needs no copy.
    Released,
}

pub(crate) struct Shelves {
    config: Config,
    /// Takes the place of the one that `config` names.
    pub(crate) bucket: OnceLock<Arc<dyn Bucket>>,
    /// By history. `None` stands for this replica's store.
    opened: Mutex<BTreeMap<Option<String>, Shelf>>,
    /// The history to which this master writes. Only that has the key for new objects.
    writing: Mutex<Option<History>>,
    /// By the pack's name.
    pub(super) copies: Mutex<BTreeMap<String, Copy>>,
    /// How many damaged copies this process has replaced.
    pub(super) repaired: AtomicU64,
    /// Of the last round.
    pub(super) failure: Mutex<Option<String>>,
}

impl Shelves {
    pub(crate) fn new(config: &Config) -> Shelves {
        let (bucket, opened, writing, copies, repaired, failure) = Default::default();
        Shelves { config: config.clone(), bucket, opened, writing, copies, repaired, failure }
    }

    /// A simulation brings its own bucket, and has no disk for packs.
    pub(super) fn is_simulated(&self) -> bool {
        self.bucket.get().is_some()
    }

    pub(crate) fn write_to(&self, history: Option<History>) {
        *self.writing.lock() = history;
    }

    pub(crate) fn own_history(&self) -> Option<History> {
        self.writing.lock().clone()
    }

    /// Where a master puts packs.
    pub(super) async fn for_new_packs(&self) -> Result<Shelf, ArchiveError> {
        if !self.config.has_archive() {
            return self.open(None).await;
        }
        let why = "this master has not written to the archive yet: see `mqadmin archiveStatus`";
        self.own_history().map(|it| it.shelf()).ok_or_else(|| ArchiveError::Unavailable(why.into()))
    }

    pub(crate) async fn open(&self, history: Option<String>) -> Result<Shelf, ArchiveError> {
        if let Some(shelf) = self.opened.lock().get(&history) {
            return Ok(shelf.clone());
        }
        let (config, id, bucket) = (self.config.clone(), history.clone(), self.bucket.get().cloned());
        let open = move || match id {
            None => Shelf::in_store(&config.root()),
            Some(id) => {
                let bucket = bucket.map_or_else(|| configured_bucket(&config), Ok)?;
                let history = History::new(bucket, &config.broker_cluster_name, &config.broker_name, &id);
                Ok(backup::with_secrets(history, &config).shelf())
            }
        };
        let shelf = node::task::blocking(open).await.map_err(|it| ArchiveError::Unavailable(it.to_string()))??;
        self.opened.lock().insert(history, shelf.clone());
        Ok(shelf)
    }

    /// Whether the pack belongs into this replica's store, and is not known to be whole there.
    pub(super) fn lacks(&self, pack: &Pack) -> bool {
        self.belongs_here(pack) && self.copy_of(pack) != Some(Copy::Whole)
    }

    /// An archived pack does until `backlog` has released it, so that its file of the log stays for the copy.
    pub(super) fn belongs_here(&self, pack: &Pack) -> bool {
        !pack.is_dropped() && (pack.history.is_none() || self.copy_of(pack) != Some(Copy::Released))
    }

    pub(super) fn is_nowhere(&self, pack: &Pack) -> bool {
        self.copy_of(pack) == Some(Copy::Nowhere)
    }

    pub(super) fn copy_of(&self, pack: &Pack) -> Option<Copy> {
        self.copies.lock().get(&pack.name()).copied()
    }

    /// Reads a part in this replica's store. If it is damaged, the next round replaces the pack.
    pub(super) async fn own_part(&self, pack: &str, part: &str) -> Result<Vec<u8>, ArchiveError> {
        let read = self.open(None).await?.get(pack, part).await;
        if let Err(ArchiveError::Damaged { .. } | ArchiveError::Missing(_)) = read
            && let Some(copy @ Copy::Whole) = self.copies.lock().get_mut(pack)
        {
            *copy = Copy::Damaged;
        }
        read
    }
}

fn configured_bucket(config: &Config) -> Result<Arc<dyn Bucket>, ArchiveError> {
    config.check_archive_location().map_err(|why| ArchiveError::Unavailable(why.to_string()))?;
    backup::location(config).open()
}

impl PackSource for Shelves {
    fn get<'a>(&'a self, pack: &'a Pack, part: &'a str) -> BoxFuture<'a, Result<Vec<u8>, String>> {
        let read = async move {
            if pack.history.is_none() {
                return self.own_part(&pack.name(), part).await;
            }
            if self.copy_of(pack) == Some(Copy::Whole)
                && let Ok(content) = self.own_part(&pack.name(), part).await
            {
                return Ok(content);
            }
            self.open(pack.history.clone()).await?.get(&pack.name(), part).await
        };
        read.map(|read| read.map_err(|error| error.to_string())).boxed()
    }
}
