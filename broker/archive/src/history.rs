//! Reads and writes the objects of one history.

use crate::bucket::{ArchiveError, Bucket};
use crate::envelope;
use crate::keyring::Keyring;
use crate::marker::Marker;
use crate::names::{self, ChunkName, News, PointName};
use crate::plan::{self, LONGEST_CHUNK, Piece};
use crate::secrets::Secrets;
use crate::shelf::PACKS;
use crate::users::StoredUsers;
use bytes::Bytes;
use ha::replica::epochs::EpochHistory;
use proto::ha::EpochEntry;
use proto::{Epoch, Offset};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

pub(crate) const KEYS: &str = "keys";
pub(crate) const LOG: &str = "log";
pub(crate) const POINTS: &str = "points";
pub(crate) const SETTINGS: &str = "settings";
const NEWS: &str = "news";

type ReadSecrets = dyn Fn() -> Result<Option<Secrets>, String> + Send + Sync;

/// Cheap to clone. Clones share their keys.
#[derive(Clone)]
pub struct History {
    pub(crate) bucket: Arc<dyn Bucket>,
    /// `<cluster>/<set>/<history>`
    folder: Arc<str>,
    pub(crate) marker: Marker,
    secrets: Arc<ReadSecrets>,
    keyring: Arc<Mutex<Keyring>>,
}

/// A moment to which a set can be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Point {
    pub name: PointName,
    /// The tables need the log up to here.
    pub log_end: Offset,
    pub log_file_size: u64,
    pub epochs: EpochHistory,
    /// For [`History::settings`].
    pub settings: String,
    pub progress: Vec<u8>,
}

/// The first line of a point. The progress follows it.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PointHead {
    log_end: Offset,
    log_file_size: u64,
    /// Each with the offset at which it begins.
    epochs: Vec<(Epoch, Offset)>,
    settings: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// One line.
    pub tables: Vec<u8>,
    pub users: StoredUsers,
}

impl History {
    pub fn new(bucket: Arc<dyn Bucket>, cluster: &str, broker_set: &str, id: &str) -> History {
        let marker = Marker::new(bucket.clone(), cluster, broker_set);
        let folder = format!("{cluster}/{broker_set}/{id}").into();
        History { bucket, folder, marker, secrets: Arc::new(|| Ok(None)), keyring: Arc::default() }
    }

    /// `read` is called whenever an object has a key that is not known yet, because the secret may have changed.
    pub fn with_secrets(self, read: impl Fn() -> Result<Option<Secrets>, String> + Send + Sync + 'static) -> History {
        History { secrets: Arc::new(read), ..self }
    }

    /// An id that begins with `time`, so that operators can tell their histories apart.
    pub fn new_id(time: &str) -> String {
        format!("{time}-{:08x}", node::random::id() as u32)
    }

    /// The histories of a set that have a point.
    pub async fn all(bucket: &Arc<dyn Bucket>, cluster: &str, broker_set: &str) -> Result<Vec<History>, ArchiveError> {
        let mut all = Vec::new();
        for id in bucket.folders(&format!("{cluster}/{broker_set}")).await? {
            let history = History::new(bucket.clone(), cluster, broker_set, &id);
            if history.newest_point().await?.is_some() {
                all.push(history);
            }
        }
        Ok(all)
    }

    pub fn id(&self) -> &str {
        self.folder.rsplit('/').next().unwrap_or_default()
    }

    pub async fn newest_point(&self) -> Result<Option<PointName>, ArchiveError> {
        /// Other programs leave files such as `.DS_Store`.
        const FIRST_FEW: usize = 16;
        Ok(self.list(POINTS, "", FIRST_FEW).await?.iter().find_map(|name| PointName::parse(name)))
    }

    /// Oldest first.
    pub async fn points(&self) -> Result<Vec<PointName>, ArchiveError> {
        Ok(self.list(POINTS, "", usize::MAX).await?.iter().rev().filter_map(|name| PointName::parse(name)).collect())
    }

    pub async fn point(&self, name: PointName) -> Result<Point, ArchiveError> {
        let object = format!("{POINTS}/{name}");
        let content = self.get(&object).await?;
        let (head, progress) = first_line(&content);
        let head: PointHead = serde_json::from_slice(head).map_err(|error| self.damaged(&object, error))?;
        let entries = head.epochs.into_iter().map(|(epoch, start)| EpochEntry { epoch, start });
        Ok(Point {
            name,
            log_end: head.log_end,
            log_file_size: head.log_file_size,
            epochs: EpochHistory::from_entries(entries).map_err(|error| self.damaged(&object, error))?,
            settings: head.settings,
            progress: progress.to_vec(),
        })
    }

    pub async fn settings(&self, name: &str) -> Result<Settings, ArchiveError> {
        let content = self.get(&format!("{SETTINGS}/{name}")).await?;
        let (tables, users) = first_line(&content);
        Ok(Settings { tables: tables.to_vec(), users: StoredUsers(users.to_vec()) })
    }

    /// The log of a point from `from` on, and all that its master has uploaded behind it. Fails if a part is missing
    /// that the point needs.
    pub async fn log_of(&self, point: &Point, from: Offset) -> Result<Vec<Piece>, ArchiveError> {
        let pieces = plan::pieces(&self.chunks_from(from).await?, &point.epochs, from..Offset::MAX);
        self.check_whole(&pieces, from..point.log_end).map(|()| pieces)
    }

    /// Gives `point` the epochs that `later` has after its own, so that its log goes on through the failovers between
    /// them. Returns false instead if an unclean election has cut that log.
    pub async fn continue_to(&self, point: &mut Point, later: &Point) -> Result<bool, ArchiveError> {
        let behind = plan::pieces(&self.chunks_from(point.log_end).await?, &point.epochs, point.log_end..Offset::MAX);
        let end = behind.last().map_or(point.log_end, |piece| piece.to);
        Ok(plan::joined(&point.epochs, end, &later.epochs).map(|epochs| point.epochs = epochs).is_some())
    }

    pub async fn read(&self, piece: Piece) -> Result<Vec<u8>, ArchiveError> {
        let mut bytes = self.get(&format!("{LOG}/{}", piece.chunk)).await?;
        // The unused rest of a log file is not stored.
        bytes.resize((piece.to - piece.chunk.from) as usize, 0);
        bytes.drain(..(piece.from - piece.chunk.from) as usize);
        Ok(bytes)
    }

    pub(crate) fn check_whole(&self, pieces: &[Piece], wanted: Range<Offset>) -> Result<(), ArchiveError> {
        let end = pieces.last().map_or(wanted.start, |piece| piece.to);
        if end < wanted.end { Err(ArchiveError::Gap { folder: self.full_name(LOG), from: end }) } else { Ok(()) }
    }

    /// The chunks that may have bytes at `from` or later, in order.
    pub(crate) async fn chunks_from(&self, from: Offset) -> Result<Vec<ChunkName>, ArchiveError> {
        self.chunks_beginning_from((from - LONGEST_CHUNK).max(0)).await
    }

    pub(crate) async fn chunks_beginning_from(&self, from: Offset) -> Result<Vec<ChunkName>, ArchiveError> {
        let after = ChunkName { from, to: 0, epoch: Epoch::ZERO };
        Ok(self
            .list(LOG, &after.to_string(), usize::MAX)
            .await?
            .iter()
            .filter_map(|name| ChunkName::parse(name))
            .collect())
    }

    /// Oldest first.
    pub(crate) async fn all_settings(&self) -> Result<Vec<String>, ArchiveError> {
        Ok(self.list(SETTINGS, "", usize::MAX).await?.into_iter().filter(|name| names::is_settings(name)).collect())
    }

    /// The names of all chunks, settings, points and packs within this history.
    pub(crate) async fn all_names(&self) -> Result<Vec<String>, ArchiveError> {
        let mut names: Vec<_> = self.shelf().packs().await?.iter().map(|pack| format!("{PACKS}/{pack}")).collect();
        for kind in [LOG, SETTINGS, POINTS] {
            names.extend(self.list(kind, "", usize::MAX).await?.iter().map(|name| format!("{kind}/{name}")));
        }
        Ok(names)
    }

    /// Whether a master has completed a round here. One put that an unmount has overtaken does not look like that.
    pub(crate) async fn is_written(&self) -> Result<bool, ArchiveError> {
        Ok(self.newest_point().await?.is_some() && !self.all_settings().await?.is_empty())
    }

    /// `None` if there are none that can be read.
    pub(crate) async fn news(&self) -> Result<Option<News>, ArchiveError> {
        if self.bucket.path().is_none() {
            return Ok(None);
        }
        match self.get(NEWS).await {
            Err(ArchiveError::Missing(_) | ArchiveError::Damaged { .. }) => Ok(None),
            read => Ok(Some(News::parse(&String::from_utf8_lossy(&read?)))),
        }
    }

    pub(crate) async fn put_news(&self, news: &News) -> Result<(), ArchiveError> {
        if self.bucket.path().is_some() { self.put(NEWS.to_owned(), news.to_string().into()).await } else { Ok(()) }
    }

    pub(crate) async fn put_point(&self, point: Point) -> Result<(), ArchiveError> {
        let Point { name, log_end, log_file_size, epochs, settings, progress } = point;
        let epochs = epochs.entries().iter().map(|entry| (entry.epoch, entry.start)).collect();
        let head = proto::json::to_vec(&PointHead { log_end, log_file_size, epochs, settings });
        self.put(format!("{POINTS}/{name}"), [head, progress].join(&b'\n')).await
    }

    pub(crate) async fn put_settings(&self, name: &str, settings: Settings) -> Result<(), ArchiveError> {
        self.put(format!("{SETTINGS}/{name}"), [settings.tables, settings.users.0].join(&b'\n')).await
    }

    pub(crate) async fn put(&self, name: String, content: Vec<u8>) -> Result<(), ArchiveError> {
        let key = self.keyring().writing;
        self.put_object(name, move |name| envelope::wrap(name, &content, key)).await
    }

    pub(crate) async fn put_object(
        &self,
        name: String,
        wrap: impl FnOnce(&str) -> Result<Bytes, ArchiveError> + Send + 'static,
    ) -> Result<(), ArchiveError> {
        let full_name = self.full_name(&name);
        let object = computing(move || wrap(&name)).await?;
        self.marker.demand().await?;
        self.bucket.put(&full_name, object).await?;
        // If the disk has gone meanwhile, the object may be below its mount point.
        self.marker.demand().await
    }

    pub(crate) async fn get(&self, name: &str) -> Result<Vec<u8>, ArchiveError> {
        let object = self.get_object(name).await?;
        // The checksum comes first, so a damaged object costs no look at the key lists.
        let lists = match self.unwrap(name, object.clone()).await {
            Err(ArchiveError::NoKey(_)) => self.open_key_lists(self.secrets()?.as_ref()).await?,
            read => return read,
        };
        match self.unwrap(name, object).await {
            Err(error @ ArchiveError::NoKey(_)) => {
                Err(lists.into_iter().rev().find_map(|it| it.1.err()).unwrap_or(error))
            }
            read => read,
        }
    }

    pub(crate) async fn get_object(&self, name: &str) -> Result<Bytes, ArchiveError> {
        self.bucket.get(&self.full_name(name)).await
    }

    async fn unwrap(&self, name: &str, object: Bytes) -> Result<Vec<u8>, ArchiveError> {
        let key = envelope::key_of(&object).and_then(|id| self.keyring().keys.get(&id).copied());
        let (owned, full_name) = (name.to_owned(), self.full_name(name));
        let content = computing(move || envelope::unwrap(&owned, &full_name, &object, key)).await?;
        if key.is_none() {
            self.admit_plain(name).await?;
        }
        Ok(content)
    }

    pub(crate) fn secrets(&self) -> Result<Option<Secrets>, ArchiveError> {
        (self.secrets)().map_err(ArchiveError::Unavailable)
    }

    pub(crate) fn keyring(&self) -> MutexGuard<'_, Keyring> {
        self.keyring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) async fn delete(&self, name: String) -> Result<(), ArchiveError> {
        self.bucket.delete(&self.full_name(&name)).await
    }

    pub(crate) async fn list(&self, kind: &str, after: &str, most: usize) -> Result<Vec<String>, ArchiveError> {
        self.bucket.list(&self.full_name(kind), after, most).await
    }

    pub(crate) fn folder(&self) -> &str {
        &self.folder
    }

    pub(crate) fn full_name(&self, name: &str) -> String {
        format!("{}/{name}", self.folder)
    }

    fn damaged(&self, name: &str, why: impl ToString) -> ArchiveError {
        ArchiveError::Damaged { name: self.full_name(name), why: why.to_string() }
    }
}

/// Runs on a thread that gives way to those of clients.
pub(crate) async fn computing<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, ArchiveError> + Send + 'static,
) -> Result<T, ArchiveError> {
    node::task::computing(work).await.map_err(|error| ArchiveError::Unavailable(error.to_string()))?
}

/// The bytes before the first line feed, and those after it.
fn first_line(content: &[u8]) -> (&[u8], &[u8]) {
    let end = content.iter().position(|byte| *byte == b'\n').unwrap_or(content.len());
    (&content[..end], content.get(end + 1..).unwrap_or_default())
}
