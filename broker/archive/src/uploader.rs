//! Adds to a history what a master has confirmed, in *rounds*: first the log that the tables need, then the settings if
//! they have changed, then the point.
//!
//! Nothing is queued. The log waits on the master's disk, and each round has whole tables. So an uploader that is days
//! behind takes no more memory than one that keeps up.

use crate::bucket::ArchiveError;
use crate::history::{History, LOG, Point, Settings, computing};
use crate::key_keeper::KeyKeeper;
use crate::names::{ChunkName, News, PointName};
use crate::plan;
use crate::secrets::Secrets;
use futures_util::future::try_join_all;
use ha::replica::epochs::EpochHistory;
use proto::Offset;
use std::ops::Range;
use std::sync::Arc;

/// A chunk ends with the record that reaches this size.
const CHUNK_BYTES: Offset = 4 << 20;
/// Chunks that are under way at a time. One connection to a distant bucket is slower than a busy set.
const PARALLEL_CHUNKS: usize = 4;
/// Chunks that the news name. A standby that lacks more lists them.
const CHUNKS_IN_NEWS: usize = 64;

/// The master's commit log.
pub trait Log: Send + Sync {
    /// The verified records that begin in `part`, as far as they are in one file. A record begins at its start. Fails
    /// if there is none, or if this replica is not the master any more. It may wait for the disk.
    fn records(&self, part: Range<Offset>) -> Result<Records, String>;
}

pub struct Records {
    /// Without the unused rest of a file.
    pub bytes: Vec<u8>,
    pub end: Offset,
}

/// A master's state at one moment.
pub struct Snapshot {
    pub time_ms: i64,
    /// The confirmed records. The tables need no more.
    pub log: Range<Offset>,
    pub log_file_size: u64,
    /// `None` if those of the last successful round still hold.
    pub settings: Option<Settings>,
    pub progress: Vec<u8>,
}

/// Serves one mastership.
pub struct Uploader {
    history: History,
    log: Arc<dyn Log>,
    /// The last one is this master's.
    epochs: EpochHistory,
    /// The part of this master's log that the history has without a gap.
    archived: Range<Offset>,
    /// Whether the next round first asks the bucket which part that is.
    is_in_doubt: bool,
    last_number: i64,
    settings: String,
    news: News,
    /// A folder that a master of format 4 has written has no marker yet.
    has_seen_marker: bool,
    keys: KeyKeeper,
}

impl Uploader {
    /// Finds out what earlier masters have uploaded of `confirmed`. Only the bucket is believed, because it may be a
    /// new one.
    pub async fn resume(
        history: History,
        log: Arc<dyn Log>,
        epochs: EpochHistory,
        confirmed: Range<Offset>,
    ) -> Result<Uploader, ArchiveError> {
        if let Err(error) = history.marker.demand().await
            && !history.is_written().await?
        {
            return Err(error);
        }
        let newest = history.newest_point().await?;
        let point = match newest {
            Some(name) if name.epoch > epochs.last_epoch() => return Err(ArchiveError::later_master(name.epoch)),
            Some(name) => match history.point(name).await {
                Err(ArchiveError::Damaged { .. }) => None,
                read => Some(read?),
            },
            None => None,
        };
        let shared = point.and_then(|point| {
            Some(point.name.log_begin..epochs.common_point(confirmed.end, &point.epochs, point.log_end)?.at)
        });
        let archived = plan::continued(shared.unwrap_or(confirmed.start..confirmed.start), confirmed);
        let last_number = newest.map_or(0, |name| name.number);
        let news = News { points: newest.into_iter().collect(), chunks: Vec::new() };
        let settings = String::new();
        Ok(Uploader {
            keys: KeyKeeper::new(history.clone(), epochs.last_epoch()),
            history,
            log,
            epochs,
            archived,
            is_in_doubt: true,
            last_number,
            settings,
            news,
            has_seen_marker: false,
        })
    }

    /// Fails if the archive is a folder without its disk. Begin each round with this, also one that uploads nothing.
    pub async fn check_place(&mut self) -> Result<(), ArchiveError> {
        match self.history.marker.demand().await {
            Err(_) if !self.has_seen_marker && self.history.is_written().await? => self.history.marker.write().await?,
            found => found?,
        }
        self.has_seen_marker = true;
        Ok(())
    }

    /// Decides whether the next objects are encrypted, and sees to it that the current secret opens all that are. Call
    /// this after [`Uploader::check_place`], also in a round that uploads nothing.
    pub async fn keep_keys(&mut self, secrets: Option<&Secrets>) -> Result<(), ArchiveError> {
        let has_keys = !self.history.keyring().keys.is_empty();
        match secrets {
            None if has_keys => Err(ArchiveError::NoSecret(self.history.folder().to_owned())),
            Some(secrets) => {
                let is_kept = !self.is_in_doubt && self.keys.has_own_list(secrets).await?;
                if is_kept { Ok(()) } else { self.keys.renew(secrets).await }
            }
            None => Ok(()),
        }
    }

    /// Deletes the key lists that a former secret may open. The round can go on after an error.
    pub async fn delete_replaced_keys(&mut self) -> Result<(), ArchiveError> {
        self.keys.delete_replaced().await
    }

    pub fn encrypts(&self) -> bool {
        self.history.keyring().writing.is_some()
    }

    /// Lets the next round upload again what the bucket has lost of the log. Give that round the settings.
    pub fn doubt_bucket(&mut self) {
        self.is_in_doubt = true;
    }

    /// Makes a point of the snapshot. Calls `has_log_to` whenever the history has more of the log. After an error the
    /// next round goes on from there.
    pub async fn upload(&mut self, snapshot: Snapshot, has_log_to: impl Fn(Offset)) -> Result<(), ArchiveError> {
        let Snapshot { time_ms, log, log_file_size, settings, progress } = snapshot;
        self.archived = plan::continued(self.archived.clone(), log.clone());
        let mut present = Vec::new();
        if self.is_in_doubt {
            // It may also have more: the last master may have died before it wrote the point for its chunks.
            present = self.history.chunks_from(self.archived.start).await?;
            self.archived.end = self.archived.start;
            self.news.chunks.clear();
            self.is_in_doubt = false;
        }
        loop {
            let further = plan::pieces(&present, &self.epochs, self.archived.end..log.end);
            self.archived.end = further.last().map_or(self.archived.end, |piece| piece.to);
            has_log_to(self.archived.end);
            if self.archived.end >= log.end {
                break;
            }
            self.archived.end = self.upload_chunks(self.archived.end..log.end).await?;
        }
        // A put that has failed may still arrive, so its number is used up.
        self.last_number += 1;
        let epoch = self.epochs.last_epoch();
        let name = PointName { epoch, number: self.last_number, time_ms, log_begin: self.archived.start };
        if let Some(settings) = settings {
            self.history.put_settings(&name.of_settings(), settings).await?;
            self.settings = name.of_settings();
        }
        let (epochs, settings) = (self.epochs.clone(), self.settings.clone());
        let points = self.news.points.iter().copied().chain([name]).collect();
        self.history.put_news(&News { points, chunks: self.news.chunks.clone() }).await?;
        self.history.put_point(Point { name, log_end: log.end, log_file_size, epochs, settings, progress }).await?;
        self.news.points = vec![name];
        Ok(())
    }

    /// Uploads the first few chunks of `lacking`, and returns where they end.
    async fn upload_chunks(&mut self, lacking: Range<Offset>) -> Result<Offset, ArchiveError> {
        let (mut uploads, mut names) = (Vec::new(), Vec::new());
        let mut from = lacking.start;
        while from < lacking.end && uploads.len() < PARALLEL_CHUNKS {
            let (epoch, epoch_end) = plan::epoch_at(&self.epochs, from);
            let part = from..lacking.end.min(epoch_end).min(from + CHUNK_BYTES);
            let log = self.log.clone();
            let records = computing(move || log.records(part).map_err(ArchiveError::Unavailable)).await?;
            let name = ChunkName { from, to: records.end, epoch };
            uploads.push(self.history.put(format!("{LOG}/{name}"), records.bytes));
            names.push(name);
            from = name.to;
        }
        try_join_all(uploads).await?;
        self.news.chunks.extend(names);
        self.news.chunks.drain(..self.news.chunks.len().saturating_sub(CHUNKS_IN_NEWS));
        Ok(from)
    }
}
