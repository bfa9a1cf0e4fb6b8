//! `mqbroker restore`: makes a replica's store from the archive, as a slave makes it from its master. So offsets and
//! message ids stay the same. It only reads the archive, and talks to no server of the cluster.

pub(crate) use super::target::take_over;

use super::target::{EmptyTarget, Mark};
use super::{location, secrets, tables, with_secrets};
use crate::background::flushed;
use crate::disk::store_format;
use crate::peers::queue_tables::from_table;
use crate::peers::sync::delete_topics;
use crate::stop::stopped;
use anyhow::{Context, bail, ensure};
use archive::{ArchiveError, Follower, History, Piece, Point, PointName};
use catalog::sync::SyncBody;
use catalog::{Catalog, Update};
use config::Config;
use config::disk_space::human;
use futures_util::{StreamExt, stream};
use ha::replica::epochs::EpochHistory;
use jiff::Timestamp;
use proto::Offset;
use proto::ha::EpochEntry;
use proto::message::records;
use proto::release::LOWEST_VERSION;
use std::collections::BTreeMap;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;
use store::{AgeOf, Store, StoreConfig, StoreThreads};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// A quiet set has many small chunks.
const PARALLEL_DOWNLOADS: usize = 8;
const PROGRESS_PERIOD: Duration = Duration::from_secs(2);
/// How often a standby looks for a newer point, and how often it says where it is.
const FOLLOW_PERIOD: Duration = Duration::from_secs(1);
const STANDBY_PROGRESS_PERIOD: Duration = Duration::from_secs(60);
/// How long the queues may stand still before the restore fails.
const DISPATCH_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the start of a new replica waits for the archive. A bucket that is down must not keep a set from growing.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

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
    let reading = async {
        let (point, whole_at) = choose_point(&source.history, options.until_ms).await?;
        anyhow::Ok((source.tables(point).await?, whole_at))
    };
    let (tables, whole_at) = stop.run_until_cancelled(reading).await.context("interrupted")??;
    let point = tables.point.name;
    // A standby stays ready to take over, because its archive may fail with the site.
    let mut replica = Replica::open(&source, &tables.point, mark.is_none() || !options.follows).await?;
    let mut time_ms = match stop.run_until_cancelled(replica.advance(&source, tables, None)).await {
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
    if let Some(until_ms) = options.until_ms {
        if whole_at.is_some_and(|end| replica.store.max_offset() >= end) {
            time_ms = time_ms.max(until_ms);
        }
        say(&format!("topics, groups and offsets are those of {}", time(point.time_ms)));
    }
    if source.history.has_read_plain() && secrets(config)?.is_some() {
        say("some objects were not encrypted, so the secret does not prove that the set has written them");
    }
    Mark { is_complete: true, ..source.mark() }.write(&config.root())?;
    if options.follows {
        say(&format!("standby at {}: stop it, and start the broker to take over", time(time_ms)));
        time_ms = replica.follow(&source, point, time_ms, stop).await;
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
    if let Some(until_ms) = options.until_ms.filter(|until_ms| time_ms < *until_ms) {
        bail!(
            "the archive does not reach {}: the store lacks whatever was sent after {}. If that will do, start the \
             broker. If `mqadmin archiveStatus` shows that the archive is behind, run this again when it has caught up",
            time(until_ms),
            time(time_ms)
        );
    }
    Ok(())
}

/// See [`ha::HaConfig::archived_histories`]. An archive that does not answer counts as empty.
pub(crate) async fn histories_for_empty_replica(config: &Config, store: &Store) -> Vec<String> {
    if !config.has_archive() || !config.has_controllers() || store.max_offset() > 0 || config.identity_file().exists() {
        return Vec::new();
    }
    let found = tokio::time::timeout(LOOKUP_TIMEOUT, histories(config)).await;
    found.ok().and_then(Result::ok).unwrap_or_default().iter().map(|it| it.id().to_owned()).collect()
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
        return Ok(with_secrets(only.clone(), config));
    }
    // The newest one may be that of a drill.
    bail!("choose one of the set's histories with --history: {}", list(config).await?.join("; "))
}

/// The last point before `until_ms`, and an offset below which the log has all messages up to that time, if the archive
/// tells one. After an outage the next point may be hours and several masters later.
pub(super) async fn choose_point(history: &History, until_ms: Option<i64>) -> anyhow::Result<(Point, Option<Offset>)> {
    let Some(until_ms) = until_ms else {
        let newest = history.newest_point().await?.context("the history has no point")?;
        return Ok((history.point(newest).await?, None));
    };
    let points = history.points().await?;
    let before = points.iter().rposition(|point| point.time_ms <= until_ms);
    let before = before
        .with_context(|| format!("{} is before the archive, which restores {}", time(until_ms), span(&points)))?;
    let mut point = history.point(points[before]).await?;
    for name in &points[before + 1..] {
        let later = match history.point(*name).await {
            Err(ArchiveError::Damaged { .. }) => continue,
            read => read?,
        };
        let whole_at = history.continue_to(&mut point, &later).await?.then_some(later.log_end);
        return Ok((point, whole_at));
    }
    Ok((point, None))
}

pub(super) fn time(millis: i64) -> String {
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

    async fn tables(&self, point: Point) -> anyhow::Result<Tables> {
        let stored = self.history.settings(&point.settings).await?;
        let settings = tables::decode_settings(self.config, &stored, !self.options.without_users)?;
        Ok(Tables { progress: tables::decode_progress(&point)?, point, settings })
    }
}

struct Replica {
    store: StoreThreads,
    catalog: Catalog,
    /// The name of the settings that it has.
    settings: String,
}

impl Replica {
    async fn open(source: &Source<'_>, point: &Point, marks_incomplete: bool) -> anyhow::Result<Replica> {
        let config = source.config.clone();
        let mark = marks_incomplete.then(|| source.mark());
        let files = StoreConfig { commit_log_file_size: point.log_file_size, ..config.store() };
        node::task::blocking(move || {
            store_format::check(&files.root)?;
            let (store, _) = Store::open(config::keep_file_sizes(files))?;
            // Not before the store is locked: another process may have come first.
            mark.iter().try_for_each(|mark| mark.write(&config.root()))?;
            store_format::raise(&config.root(), LOWEST_VERSION)?;
            let catalog = Catalog::open(config.catalog(store.max_offset())?)?;
            Ok(Replica { store, catalog, settings: String::new() })
        })
        .await?
    }

    /// Brings the store to a point, and takes the messages behind it too. Returns the time that it has then reached.
    async fn advance(
        &mut self,
        source: &Source<'_>,
        tables: Tables,
        follower: Option<&mut Follower>,
    ) -> anyhow::Result<i64> {
        let Tables { point, mut settings, progress } = tables;
        self.take_epochs(source.config, &point).await?;
        let pieces = match follower {
            Some(follower) => follower.log_of(&point, self.store.max_offset()).await?,
            None => source.history.log_of(&point, self.store.max_offset()).await?,
        };
        let last_stored_ms = self.copy_log(source, &point, pieces, &settings.deleted_topics).await?;
        self.wait_for_queues().await?;
        self.drop_unreached_epochs(source.config, &point).await?;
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
        self.settings = point.settings;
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

    /// `--until` may end the log before a failover whose epoch [`choose_point`] has added.
    async fn drop_unreached_epochs(&self, config: &Config, point: &Point) -> anyhow::Result<()> {
        let is_reached = |entry: &EpochEntry| entry.epoch <= point.name.epoch || entry.start < self.store.max_offset();
        let reached = EpochHistory::from_entries(point.epochs.entries().iter().copied().filter(is_reached))?;
        if reached != point.epochs {
            let replica = config.ha(config.listen_port)?;
            node::task::blocking(move || ha::files::save_epochs(&replica, &reached)).await??;
        }
        Ok(())
    }

    /// Returns when the last message behind the point was stored, or 0.
    async fn copy_log(
        &self,
        source: &Source<'_>,
        point: &Point,
        pieces: Vec<Piece>,
        deleted: &BTreeMap<String, Offset>,
    ) -> anyhow::Result<i64> {
        let until_ms = source.options.until_ms.unwrap_or(i64::MAX);
        let begin = self.store.max_offset();
        let mut said_at = Instant::now();
        let mut last_stored_ms = 0;
        let mut deletions: Vec<_> = deleted.clone().into_iter().filter(|(_, below)| *below > begin).collect();
        deletions.sort_by_key(|(_, below)| *below);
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
            let due = deletions.drain(..deletions.partition_point(|(_, below)| *below <= end)).collect();
            self.append(piece.from, bytes, due).await?;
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

    /// Appends a piece, and deletes the topics that were deleted within it. A deletion reads the log between its place
    /// and the end of the queues, so later it would cost as much as the whole restore.
    async fn append(&self, at: Offset, bytes: Vec<u8>, deleted: BTreeMap<String, Offset>) -> anyhow::Result<()> {
        if !deleted.is_empty() {
            self.wait_for_queues().await?;
        }
        let store = self.store.clone();
        let end = node::task::blocking(move || store.append_replicated(at, &bytes)).await??;
        delete_topics(&self.store, &deleted).await?;
        self.store.set_confirm_offset(end);
        Ok(())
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
    async fn follow(
        &mut self,
        source: &Source<'_>,
        mut known: PointName,
        mut time_ms: i64,
        stop: &CancellationToken,
    ) -> i64 {
        let mut said_at = Instant::now();
        let mut said_error = String::new();
        let mut follower = Follower::new(source.history.clone());
        while !stopped(stop, FOLLOW_PERIOD).await {
            let newer = async {
                let Some(point) = follower.point_after(known).await? else { return anyhow::Ok(None) };
                source.tables(point).await.map(Some)
            };
            // Once the store changes, the point is finished, so that a broker can start on it.
            let advanced = match stop.run_until_cancelled(newer).await {
                None | Some(Ok(None)) => continue,
                Some(Ok(Some(tables))) => {
                    let name = tables.point.name;
                    self.advance(source, tables, Some(&mut follower)).await.inspect(|_| known = name)
                }
                Some(Err(error)) => Err(error),
            };
            if advanced.is_err() {
                follower = Follower::new(source.history.clone());
            }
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
