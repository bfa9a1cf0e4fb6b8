//! Keeps the set's archive up to date while this replica is the master. The crate `archive` has the format and its
//! rules.
//!
//! No send waits for any of this. A bucket that is down only keeps expired files on the master's disk
//! (`disk/retention`).

pub mod restore;
mod tables;
mod target;
pub(crate) mod topic;

use crate::packs::integrity::verify_archived;
use crate::server::Server;
use anyhow::{Context, ensure};
use archive::{Bucket, History, Location, Marker, Records, S3Bucket, Secrets, Uploader};
use catalog::attributes::HOUR_MS;
use catalog::sync::SyncVersion;
use config::Config;
use ha::replica::epochs::EpochHistory;
use messaging::{Archiving, Broker};
use node::clock::wall_ms;
use node::log_limiter::LogLimiter;
use proto::Offset;
use proto::body::{ArchiveStatus, ArchiveVerification};
use proto::ha::EpochEntry;
use queues::Mastership;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tables::Versions;
use tokio::sync::SetOnce;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// A set in which nothing changes still writes a point at this interval, which shows whether the bucket works.
const IDLE_PERIOD: Duration = Duration::from_secs(60);
/// How often the master deletes what has expired, and looks whether the bucket still has all else.
const EXPIRY_PERIOD: Duration = Duration::from_secs(600);
/// A change of the settings begins the next round early, but not before this time, nor before ten times as long as the
/// last round took. So a topic can be restored although it is deleted within seconds.
const SHORTEST_PERIOD: Duration = Duration::from_millis(200);

/// Opens the bucket. It is tried again after a failure, because a folder may be mounted later.
pub type OpenBucket = Arc<dyn Fn() -> Result<Arc<dyn Bucket>, archive::ArchiveError> + Send + Sync>;

/// [`Config::check_archive_location`] has refused keys that name none.
pub fn location(config: &Config) -> Location {
    if !config.tiered_store_file_path.is_empty() {
        return Location::Folder(config.tiered_store_file_path.clone().into());
    }
    Location::S3(S3Bucket {
        endpoint: config.object_store_endpoint.trim_end_matches('/').to_owned(),
        bucket: config.object_store_bucket.clone(),
        region: config.object_store_region.clone(),
        access_key: config.object_store_access_key.clone(),
        secret_key: config.object_store_secret_key.clone(),
        is_virtual_hosted: config.object_store_virtual_hosted,
        trust_path: config.object_store_trust_cert_path.clone(),
    })
}

/// The only place where the archive gets the shared secret. Call it at each use, because the secret may change.
fn secrets(config: &Config) -> anyhow::Result<Option<Secrets>> {
    Ok(config.secret()?.map(|secret| secret.keys()).map(|keys| {
        let others = keys.other().map(str::to_owned).into_iter().chain(keys.former.clone());
        Secrets { current: keys.current.clone(), others: others.collect() }
    }))
}

pub(crate) fn with_secrets(history: History, config: &Config) -> History {
    let config = config.clone();
    history.with_secrets(move || secrets(&config).map_err(|error| format!("{error:#}")))
}

/// `None` unless this replica is the master of a set with an archive.
pub fn status(broker: &Broker) -> Option<ArchiveStatus> {
    let archiving = broker.archiving.get().filter(|_| broker.config.has_archive())?;
    let known = archiving.status.borrow().clone();
    Some(ArchiveStatus {
        location: location(&broker.config).to_string(),
        behind_bytes: (broker.store.confirm_offset() - known.archived_to.max(broker.store.min_offset())).max(0),
        behind_ms: (wall_ms() - known.newest_ms.or(broker.replica.promoted_ms())?).max(0),
        ..known
    })
}

/// From where on the archive needs this replica's log.
pub fn needed_from(broker: &Broker) -> Offset {
    status(broker).map_or(Offset::MAX, |status| status.archived_to)
}

/// Does nothing while a verification is under way.
pub fn begin_verification(archiving: &Archiving) {
    archiving.status.send_modify(|status| {
        status.verification.take_if(|last| last.is_complete);
        status.verification.get_or_insert_default();
    });
}

pub async fn run(server: Arc<Server>, open: OpenBucket, stop: CancellationToken) {
    let Server { broker, shelves, .. } = &*server;
    let mut role = broker.role.clone();
    let serve = async {
        loop {
            role.mark_unchanged();
            match broker.archiving.get() {
                Some(archiving) => {
                    let master = Master { broker: broker.clone(), mastership: archiving.mastership.clone(), archiving };
                    master.mastership.while_it_lasts(master.serve(&open, &server)).await;
                    shelves.write_to(None);
                }
                None if role.changed().await.is_err() => return,
                None => {}
            }
        }
    };
    stop.run_until_cancelled(serve).await;
}

#[derive(Clone)]
struct Master {
    broker: Arc<Broker>,
    mastership: Arc<Mastership>,
    archiving: Arc<Archiving>,
}

/// What the last successful round has uploaded.
struct Uploaded {
    versions: Versions,
    at: Instant,
}

impl Master {
    /// Never ends.
    async fn serve(&self, open: &OpenBucket, server: &Server) {
        let with_point = SetOnce::new();
        let has_history = self.history_id().is_some();
        let keeping_up = async {
            let (history, uploader) = loop {
                match self.resume(open, has_history).await {
                    Ok(resumed) => break resumed,
                    Err(error) => self.note_failure(&error),
                }
                sleep(self.period()).await;
            };
            self.upload_rounds(uploader, &history, &with_point).await;
        };
        // By the first point the history has its keys.
        let offering = async { server.shelves.write_to(Some(with_point.wait().await.clone())) };
        tokio::join!(biased; keeping_up, offering, self.look_after(server, &with_point));
    }

    fn period(&self) -> Duration {
        Duration::from_millis(self.broker.config.tiered_store_group_commit_timeout)
    }

    async fn resume(&self, open: &OpenBucket, has_history: bool) -> anyhow::Result<(History, Uploader)> {
        let Broker { config, store, catalog, replication, .. } = &*self.broker;
        // The tables of earlier masters may need all the log that this one has begun with.
        let inherited = replication.epochs().last().map_or(0, |epoch| epoch.start);
        let caught_up = tokio::time::timeout(self.period(), store.until_dispatched(inherited)).await;
        caught_up.ok().context("this master's log is not confirmed yet")?;
        let version = *replication.format_version().borrow();
        let has_journal = catalog.has_journal() || version != proto::release::NO_VERSION;
        ensure!(has_journal, "the archive needs Baton's controllers, of this release");
        let open = open.clone();
        let bucket = node::task::blocking(move || open()).await??;
        if !has_history {
            Marker::new(bucket.clone(), &config.broker_cluster_name, &config.broker_name).write().await?;
            self.begin_history().await?;
        }
        let id = self.history_id().context("the tables name no history")?;
        self.archiving.status.send_modify(|status| status.history.clone_from(&id));
        let history = with_secrets(History::new(bucket, &config.broker_cluster_name, &config.broker_name, &id), config);
        let epochs = replication.epochs().into_iter().map(|span| EpochEntry { epoch: span.epoch, start: span.start });
        let epochs = EpochHistory::from_entries(epochs)?;
        let confirmed = tables::log_begin(store)..store.confirmed_records_end();
        self.check_lasts()?;
        let uploader = Uploader::resume(history.clone(), Arc::new(self.clone()), epochs, confirmed).await?;
        Ok((history, uploader))
    }

    fn history_id(&self) -> Option<String> {
        self.broker.catalog.read(|progress| progress.archive_history().map(str::to_owned))
    }

    /// The first master with an archive does this.
    async fn begin_history(&self) -> anyhow::Result<()> {
        if self.history_id().is_none() {
            let time = jiff::Timestamp::from_millisecond(wall_ms())?.strftime("%Y%m%d-%H%M%S");
            let id = History::new_id(&time.to_string());
            self.mastership.tables.edit(|progress| progress.begin_archive_history(id))?;
        }
        // A mastership owns the tables a moment after it has begun.
        let epoch = self.broker.role.borrow().master_epoch;
        let is_owned = |version: &SyncVersion| version.master_epoch == epoch;
        self.broker.catalog.versions().wait_for(is_owned).await.map(drop)?;
        // A successor without the id would begin a second history.
        self.broker.replication.required_replicas().wait_for(Option::is_some).await.map(drop)?;
        Ok(self.mastership.tables.replicated(self.broker.publish(&self.mastership)).await?)
    }

    /// Call this after reading from the store or the catalog. A replaced master may have read its successor's state.
    fn check_lasts(&self) -> anyhow::Result<()> {
        ensure!(self.mastership.lasts(), "this replica is not the master any more");
        Ok(())
    }

    async fn upload_rounds(&self, mut uploader: Uploader, history: &History, with_point: &SetOnce<History>) {
        let mut versions = self.broker.catalog.versions();
        let mut uploaded = None;
        let mut trusted_until = Instant::now();
        let mut expires_at = Instant::now();
        loop {
            let began = Instant::now();
            // A bucket that has failed may be back empty, and a failed round may have replaced the settings.
            if uploaded.is_none() || began >= trusted_until {
                uploader.doubt_bucket();
                uploaded = None;
                trusted_until = began + EXPIRY_PERIOD;
            }
            let settings = versions.borrow().settings;
            match self.round(&mut uploader, uploaded.take()).await {
                Ok(now) => {
                    uploaded = Some(now);
                    _ = with_point.set(history.clone());
                }
                Err(error) => {
                    self.note_failure(&error);
                    // The archive may be full. Until a point names the log that this master needs, expiry may delete
                    // some of it, so it runs only before a round that doubts the bucket.
                    if with_point.get().is_none() && began >= expires_at {
                        self.expire(history).await;
                        expires_at = began + EXPIRY_PERIOD;
                    }
                }
            }
            let earliest = began + (10 * began.elapsed()).max(SHORTEST_PERIOD);
            // The version changes with each answer to a consumer, so this does not wait for that.
            let has_new_settings = async {
                sleep_until(earliest).await;
                while uploaded.is_none() || versions.borrow_and_update().settings == settings {
                    sleep(SHORTEST_PERIOD).await;
                }
            };
            let _is_due = tokio::time::timeout_at(began + self.period(), has_new_settings).await;
        }
    }

    async fn round(&self, uploader: &mut Uploader, last: Option<Uploaded>) -> anyhow::Result<Uploaded> {
        uploader.check_place().await?;
        let time_ms = wall_ms();
        let was_encrypting = uploader.encrypts();
        self.keep_keys(uploader).await?;
        // The newest point must not stay plain once there is a secret.
        let last = last.filter(|_| uploader.encrypts() == was_encrypting);
        let versions = Versions::of(&self.broker);
        let has_settings = last.as_ref().is_some_and(|last| last.versions.has_settings_of(&versions));
        let still_true = last.filter(|last| last.versions == versions && last.at.elapsed() < IDLE_PERIOD);
        if still_true.is_none() {
            let broker = self.broker.clone();
            let snapshot = move || tables::snapshot(&broker, !has_settings);
            let snapshot = node::task::computing(snapshot).await?;
            self.check_lasts()?;
            let archive = &self.archiving.status;
            uploader.upload(snapshot, |end| archive.send_modify(|status| status.archived_to = end)).await?;
        }
        self.archiving.status.send_modify(|status| {
            if status.error.take().is_some() || status.newest_ms.is_none() {
                tracing::info!(history = status.history, "the archive is up to date");
            }
            status.newest_ms = Some(time_ms);
        });
        Ok(still_true.unwrap_or(Uploaded { versions, at: Instant::now() }))
    }

    async fn keep_keys(&self, uploader: &mut Uploader) -> anyhow::Result<()> {
        let secrets = secrets(&self.broker.config)?;
        uploader.keep_keys(secrets.as_ref()).await?;
        if let Err(error) = uploader.delete_replaced_keys().await {
            tracing::warn!(%error, "old keys of the archive are not deleted, so a former secret may still open it");
        }
        let is_encrypted = uploader.encrypts();
        self.archiving.status.send_modify(|status| status.is_encrypted = is_encrypted);
        Ok(())
    }

    fn note_failure(&self, error: &anyhow::Error) {
        static WARNINGS: LogLimiter = LogLimiter::new();
        let why = format!("{error:#}");
        let archive = location(&self.broker.config);
        WARNINGS
            .log(|suppressed| tracing::warn!(%archive, why, suppressed, "the archive is not written; trying again"));
        self.archiving.status.send_modify(|status| status.error = Some(why));
    }

    /// Expires and verifies the history, never both at once.
    async fn look_after(&self, server: &Server, with_point: &SetOnce<History>) {
        let archive = &self.archiving.status;
        let mut status = archive.subscribe();
        let mut expires_at = Instant::now();
        loop {
            let is_asked = |status: &ArchiveStatus| status.verification.as_ref().is_some_and(|last| !last.is_complete);
            let is_due = async {
                let history = with_point.wait().await;
                sleep_until(expires_at).await;
                history
            };
            tokio::select! {
                biased;
                () = async { _ = status.wait_for(is_asked).await } => self.verify(server, with_point.get()).await,
                history = is_due => {
                    self.expire(history).await;
                    expires_at = Instant::now() + EXPIRY_PERIOD;
                }
            }
        }
    }

    async fn expire(&self, history: &History) {
        let config = &self.broker.config;
        let kept_ms = (config.tiered_store_file_reserved_time as i64).saturating_mul(HOUR_MS);
        let cutoff_ms = if config.tiered_store_delete_file_enable { wall_ms().saturating_sub(kept_ms) } else { 0 };
        match history.expire(cutoff_ms).await {
            Ok(oldest_ms) => self.archiving.status.send_modify(|status| status.oldest_ms = oldest_ms),
            Err(error) => tracing::warn!(%error, "expired objects of the archive are not deleted"),
        }
    }

    async fn verify(&self, server: &Server, history: Option<&History>) {
        let report = |verification: &ArchiveVerification| {
            self.archiving.status.send_modify(|status| status.verification = Some(verification.clone()));
        };
        match history {
            Some(history) => {
                let packs = verify_archived(server, history, report).await;
                let with_packs = |others: &ArchiveVerification| ArchiveVerification {
                    total_objects: packs.total_objects + others.total_objects,
                    read_objects: packs.read_objects + others.read_objects,
                    is_complete: others.is_complete,
                    problems: [&packs.problems[..], &others.problems].concat(),
                };
                history.verify(|others| report(&with_packs(others))).await;
            }
            None => {
                let problems = vec!["this master has not completed an upload yet".to_owned()];
                report(&ArchiveVerification { is_complete: true, problems, ..ArchiveVerification::default() });
            }
        }
    }
}

impl archive::Log for Master {
    fn records(&self, part: Range<Offset>) -> Result<Records, String> {
        let (slice, end) = self.broker.store.verified_records(part).map_err(|error| error.to_string())?;
        let bytes = slice.to_vec();
        self.check_lasts().map_err(|error| error.to_string())?;
        Ok(Records { bytes, end })
    }
}
