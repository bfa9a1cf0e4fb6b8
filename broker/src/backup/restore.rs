//! `mqbroker restore`: makes a replica's store from the archive, as a slave makes it from its master. So offsets and
//! message ids stay the same. It only reads the archive, and talks to no server of the cluster.

pub(crate) use super::target::take_over;

use super::target::{EmptyTarget, Mark};
use super::{location, tables};
use crate::background::{flushed, stopped};
use crate::disk::store_format;
use crate::peers::queue_tables::from_table;
use crate::peers::sync::delete_topics;
use anyhow::{Context, bail, ensure};
use archive::{ArchiveError, History, Piece, Point, PointName};
use catalog::sync::SyncBody;
use catalog::{Catalog, Update};
use futures_util::{StreamExt, stream};
use ha::replica::epochs::EpochHistory;
use jiff::Timestamp;
use messaging::config::Config;
use messaging::disk_space::human;
use proto::Offset;
use proto::message::records;
use proto::release::JOURNAL_FORMAT;
use std::mem::take;
use std::sync::Arc;
use std::time::{Duration, Instant};
use store::{AgeOf, Store, StoreConfig, StoreThreads};
use tokio_util::sync::CancellationToken;

/// A quiet set has many small chunks.
const PARALLEL_DOWNLOADS: usize = 8;
const PROGRESS_PERIOD: Duration = Duration::from_secs(2);
/// How often a standby looks for a newer point, and how often it says where it is.
const FOLLOW_PERIOD: Duration = Duration::from_secs(1);
const STANDBY_PROGRESS_PERIOD: Duration = Duration::from_secs(60);
/// How long the queues may stand still before the restore fails.
const DISPATCH_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// Needed if the archive has several.
    pub history: Option<String>,
    /// In milliseconds since 1970.
    pub until_ms: Option<i64>,
    /// Whether to go on as a standby until `stop`.
    pub follows: bool,
    pub without_users: bool,
}

/// Takes the lines for the operator.
pub type Say<'a> = &'a (dyn Fn(&str) + Sync);

/// A line for each history of the set, with the time that it can restore.
pub async fn list(config: &Config) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    for history in histories(config).await? {
        lines.push(format!("{}  {}", history.id(), span(&history.points().await?)));
    }
    Ok(lines)
}

pub async fn restore(config: &Config, options: &Options, say: Say<'_>, stop: &CancellationToken) -> anyhow::Result<()> {
    ensure!(config.has_controllers(), "a restored set needs controllers: give the file of one of its brokers");
    let mark = Mark::read(&config.root()).filter(|mark| mark.until_ms == options.until_ms);
    let empty = mark.is_none().then(|| EmptyTarget::check(config)).transpose()?;
    let history = choose_history(config, options, mark.as_ref()).await?;
    let source = Source { config, options, history, say };
    let reading = async { source.tables(choose_point(&source.history, options.until_ms).await?).await };
    let tables = stop.run_until_cancelled(reading).await.context("interrupted")??;
    let mut replica = Replica::open(&source, &tables.point, mark.is_none()).await?;
    let mut time_ms = match stop.run_until_cancelled(replica.advance(&source, tables)).await {
        Some(Ok(time_ms)) => time_ms,
        None => bail!("interrupted: run it again to go on"),
        Some(Err(error)) if matches!(error.downcast_ref(), Some(ArchiveError::Unavailable(_))) => {
            return Err(error.context("the archive has stopped answering: run this again to go on"));
        }
        Some(Err(error)) => {
            drop(replica);
            empty.iter().for_each(EmptyTarget::clear);
            return Err(error);
        }
    };
    Mark { is_complete: true, ..source.mark() }.write(&config.root())?;
    if options.follows {
        say(&format!("standby at {}: stop it, and start the broker to take over", time(time_ms)));
        time_ms = replica.follow(&source, time_ms, stop).await;
    }
    replica.catalog.renew_backups().await;
    let bytes = human((replica.store.max_offset() - tables::log_begin(&replica.store)) as u64);
    node::task::blocking(move || replica.store.shutdown()).await??;
    say(&format!(
        "restored {} up to {}, with {bytes} of log, in {}",
        config.broker_name,
        time(time_ms),
        config.root().display()
    ));
    Ok(())
}

async fn histories(config: &Config) -> anyhow::Result<Vec<History>> {
    config.check_archive_location()?;
    let (cluster, set) = (&config.broker_cluster_name, &config.broker_name);
    let location = location(config);
    let all =
        async { History::all(&location.open()?, cluster, set).await }.await.with_context(|| location.to_string())?;
    ensure!(
        !all.is_empty(),
        "{location} has no archive of {cluster}/{set}: check `brokerClusterName` and `brokerName`"
    );
    Ok(all)
}

async fn choose_history(config: &Config, options: &Options, mark: Option<&Mark>) -> anyhow::Result<History> {
    let begun = mark.map(|mark| &mark.history);
    let wanted = options.history.as_ref().or(begun);
    ensure!(begun.is_none() || begun == wanted, "the store is not empty: it has a restore of another history");
    let mut fitting = histories(config).await?;
    fitting.retain(|history| wanted.is_none_or(|id| id == history.id()));
    if let [only] = &fitting[..] {
        return Ok(only.clone());
    }
    // The newest one may be that of a drill.
    bail!("choose one of the set's histories with --history: {}", list(config).await?.join("; "))
}

async fn choose_point(history: &History, until_ms: Option<i64>) -> anyhow::Result<PointName> {
    let Some(until_ms) = until_ms else { return history.newest_point().await?.context("the history has no point") };
    let points = history.points().await?;
    let before = points.iter().rev().find(|point| point.time_ms <= until_ms);
    before
        .copied()
        .with_context(|| format!("{} is before the archive, which restores {}", time(until_ms), span(&points)))
}

fn time(millis: i64) -> String {
    Timestamp::from_millisecond(millis).map_or_else(|_| millis.to_string(), |time| format!("{time:.3}"))
}

fn span(points: &[PointName]) -> String {
    let time_of = |point: Option<&PointName>| time(point.map_or(0, |point| point.time_ms));
    format!("from {} to {}", time_of(points.first()), time_of(points.last()))
}

/// What is restored, and how.
struct Source<'a> {
    config: &'a Config,
    options: &'a Options,
    history: History,
    say: Say<'a>,
}

struct Tables {
    point: Point,
    settings: SyncBody,
    progress: Update,
}

impl Source<'_> {
    fn mark(&self) -> Mark {
        Mark { history: self.history.id().to_owned(), until_ms: self.options.until_ms, is_complete: false }
    }

    async fn tables(&self, name: PointName) -> anyhow::Result<Tables> {
        let point = self.history.point(name).await?;
        let stored = self.history.settings(&point.settings).await?;
        let settings = tables::decode_settings(self.config, &stored, !self.options.without_users)?;
        Ok(Tables { progress: tables::decode_progress(&point)?, point, settings })
    }
}

struct Replica {
    store: StoreThreads,
    catalog: Catalog,
    /// The point whose tables it has.
    point: Option<PointName>,
    /// The name of that point's settings.
    settings: String,
}

impl Replica {
    async fn open(source: &Source<'_>, point: &Point, is_new: bool) -> anyhow::Result<Replica> {
        let config = source.config.clone();
        let mark = is_new.then(|| source.mark());
        let files = StoreConfig { commit_log_file_size: point.log_file_size, ..config.store() };
        node::task::blocking(move || {
            store_format::check(&files.root)?;
            let (store, _) = Store::open(messaging::config::keep_file_sizes(files))?;
            // Not before the store is locked: another process may have come first.
            mark.iter().try_for_each(|mark| mark.write(&config.root()))?;
            store_format::raise(&config.root(), JOURNAL_FORMAT)?;
            let catalog = Catalog::open(config.catalog(store.max_offset())?)?;
            Ok(Replica { store, catalog, point: None, settings: String::new() })
        })
        .await?
    }

    /// Brings the store to a point, and takes the messages behind it too. Returns the time that it has then reached.
    async fn advance(&mut self, source: &Source<'_>, tables: Tables) -> anyhow::Result<i64> {
        let Tables { point, mut settings, progress } = tables;
        self.take_epochs(source.config, &point).await?;
        let pieces = source.history.log_of(&point, self.store.max_offset()).await?;
        let last_stored_ms = self.copy_log(source, &point, pieces).await?;
        self.wait_for_queues().await?;
        let is_new = self.settings != point.settings;
        if is_new {
            delete_topics(&self.store, &take(&mut settings.deleted_topics)).await?;
            let store = self.store.clone();
            let ends = from_table(take(&mut settings.queue_ends));
            let begins = from_table(take(&mut settings.queue_begins));
            node::task::blocking(move || store.raise_queue_ends(&ends).and_then(|()| store.keep_queue_begins(begins)))
                .await??;
        }
        self.catalog.follow(point.name.epoch).await?;
        self.catalog.apply(point.name.epoch, is_new.then(|| Box::new(settings)), vec![Arc::new(progress)]).await?;
        self.catalog.begin_journal().await;
        ensure!(
            self.catalog.save_offsets(flushed(&self.store)).await,
            "the offsets cannot be written: is the disk full?"
        );
        self.catalog.save_delays(flushed(&self.store)).await;
        let store = self.store.clone();
        node::task::blocking(move || store.clean_expired_before(i64::MAX, point.name.log_begin, AgeOf::Messages))
            .await??;
        (self.point, self.settings) = (Some(point.name), point.settings);
        Ok(last_stored_ms.max(point.name.time_ms))
    }

    /// Cuts what the point's log does not have, as a slave does (S9), and then takes its epochs.
    async fn take_epochs(&self, config: &Config, point: &Point) -> anyhow::Result<()> {
        let replica = config.ha(config.listen_port)?;
        let store = self.store.clone();
        let (begin, epochs) = (point.name.log_begin, point.epochs.clone());
        node::task::blocking(move || {
            let own = std::fs::read_to_string(&replica.epoch_file).ok().and_then(|text| ha::files::epochs(&text).ok());
            let own: EpochHistory = own.unwrap_or_default();
            if tables::log_begin(&store) == store.max_offset() {
                store.start_at(begin)?;
            } else {
                let common = own.common_point(store.max_offset(), &epochs, Offset::MAX).map_or(0, |common| common.at);
                ensure!(common >= begin, "the archive has gone on without this store: restore into an empty one");
                store.truncate(common, epochs.last_epoch())?;
            }
            Ok(ha::files::save_epochs(&replica, &epochs)?)
        })
        .await?
    }

    /// Returns when the last message behind the point was stored, or 0.
    async fn copy_log(&self, source: &Source<'_>, point: &Point, pieces: Vec<Piece>) -> anyhow::Result<i64> {
        let until_ms = source.options.until_ms.unwrap_or(i64::MAX);
        let begin = self.store.max_offset();
        let mut said_at = Instant::now();
        let mut last_stored_ms = 0;
        let download = async |piece: Piece| source.history.read(piece).await.map(|bytes| (piece, bytes));
        let mut downloads = stream::iter(pieces).map(download).buffered(PARALLEL_DOWNLOADS);
        while let Some(download) = downloads.next().await {
            // A damaged chunk behind the point ends the log, as a missing one does.
            let is_needed = self.store.max_offset() < point.log_end;
            let (piece, mut bytes) = match download {
                Err(error @ ArchiveError::Damaged { .. }) if !is_needed => {
                    (source.say)(&format!("the newest messages are left out: {error}"));
                    break;
                }
                download => download?,
            };
            let behind_point = ((point.log_end - piece.from).max(0) as usize).min(bytes.len());
            let too_late = records(&bytes[behind_point..]).map_while(Result::ok).find(|record| {
                last_stored_ms = last_stored_ms.max(record.store_timestamp.min(until_ms));
                record.store_timestamp > until_ms
            });
            let end = too_late.map_or(piece.to, |record| record.physical_offset);
            bytes.truncate((end - piece.from) as usize);
            let store = self.store.clone();
            node::task::blocking(move || {
                store.append_replicated(piece.from, &bytes).map(|end| store.set_confirm_offset(end))
            })
            .await??;
            if end < piece.to {
                break;
            }
            if said_at.elapsed() >= PROGRESS_PERIOD {
                let [done, total] = [end, point.log_end.max(end)].map(|offset| human((offset - begin) as u64));
                (source.say)(&format!("copied {done} of {total}"));
                said_at = Instant::now();
            }
        }
        Ok(last_stored_ms)
    }

    async fn wait_for_queues(&self) -> anyhow::Result<()> {
        let end = self.store.max_offset();
        self.store.set_confirm_offset(end);
        loop {
            let before = self.store.dispatched_offset();
            if tokio::time::timeout(DISPATCH_TIMEOUT, self.store.until_dispatched(end)).await.is_ok() {
                return Ok(());
            }
            ensure!(self.store.dispatched_offset() > before, "the queues cannot be written: is the disk full?");
        }
    }

    /// Takes each new point until `stop`. Returns the time that it has reached.
    async fn follow(&mut self, source: &Source<'_>, mut time_ms: i64, stop: &CancellationToken) -> i64 {
        let mut said_at = Instant::now();
        let mut said_error = String::new();
        while !stopped(stop, FOLLOW_PERIOD).await {
            let known = self.point;
            let newer = async {
                let name = source.history.newest_point().await?.filter(|name| Some(*name) > known);
                let Some(name) = name else { return anyhow::Ok(None) };
                source.tables(name).await.map(Some)
            };
            // Once the store changes, the point is finished, so that a broker can start on it.
            let advanced = match stop.run_until_cancelled(newer).await {
                None | Some(Ok(None)) => continue,
                Some(Ok(Some(tables))) => self.advance(source, tables).await,
                Some(Err(error)) => Err(error),
            };
            match advanced.map_err(|error| format!("{error:#}")) {
                Ok(reached_ms) => {
                    time_ms = reached_ms;
                    if !take(&mut said_error).is_empty() || said_at.elapsed() >= STANDBY_PROGRESS_PERIOD {
                        (source.say)(&format!("standby at {}", time(time_ms)));
                        said_at = Instant::now();
                    }
                }
                Err(error) if said_error.is_empty() || said_at.elapsed() >= STANDBY_PROGRESS_PERIOD => {
                    (source.say)(&format!("standby stays at {}, and tries again: {error}", time(time_ms)));
                    (said_at, said_error) = (Instant::now(), error);
                }
                Err(_) => {}
            }
        }
        time_ms
    }
}
