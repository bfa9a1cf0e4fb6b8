//! The background tasks of a broker. They follow its role, remove silent clients, notify consumers, publish and save
//! consumer offsets, and finish deletions. [`crate::disk::retention`] deletes old files.

use crate::disk::store_format;
use crate::server::Server;
use crate::stop::stopped;
use catalog::table_sizes::Watched;
use ha::{Role, RoleState};
use messaging::{Broker, LiteExpiry};
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use proto::light_queue::is_light;
use proto::release::{FormatVersion, NO_VERSION};
use proto::topic::{TRACE_TOPIC, group_of, is_system_topic};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use store::Store;
use tokio_util::sync::CancellationToken;

/// As often as the commit log is flushed with `ASYNC_FLUSH`.
const JOURNAL_FLUSH_PERIOD: Duration = Duration::from_millis(450);
/// How often the broker looks for consumer groups whose members wait for a notification.
const REBALANCE_PERIOD: Duration = Duration::from_millis(50);
const SECOND: Duration = Duration::from_secs(1);
/// Seconds between two searches for silent clients.
const EXPIRY_PERIOD: u64 = 10;

/// Seconds after which a set with only one member is worth a warning. Before that, other replicas may be starting or
/// being replaced.
const UNREPLICATED_WARNING: u64 = 180;

static DELETIONS: LogLimiter = LogLimiter::new();

/// Seconds for which this master has been the only member of its SyncStateSet.
#[derive(Default)]
struct UnreplicatedTime(u64);

impl UnreplicatedTime {
    /// Call this once a second. True when the warning is due, which is once.
    fn is_worth_a_warning(&mut self, state: &RoleState) -> bool {
        let alone = state.role == Role::Master && state.sync_state_set.len() <= 1;
        self.0 = if alone { self.0.saturating_add(1) } else { 0 };
        self.0 == UNREPLICATED_WARNING
    }
}

pub async fn follow_role(server: Arc<Server>, stop: CancellationToken) {
    let mut role = server.broker.role.clone();
    let mut acted_on = None;
    loop {
        let state = role.borrow_and_update().clone();
        server.copies.members_changed(&state);
        // A mastership may have ended, and another one begun at the same epoch, since the last look.
        let began = server.broker.replica.promoted_ms().filter(|_| state.role == Role::Master);
        let mastership = (state.role.clone(), state.master_epoch, state.broker_id, began);
        if acted_on.as_ref() != Some(&mastership) {
            acted_on = Some(mastership);
            apply_role(&server, &state, &stop).await;
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            changed = role.changed() => if changed.is_err() { return },
        }
    }
}

/// A table's backup lacks the last change, and the slaves now take this replica's tables.
fn log_forgotten_topics(broker: &Broker) {
    let settings = broker.catalog.settings();
    let is_forgotten = |it: &Arc<str>| settings.topics.get(it).is_none() && !is_system_topic(it) && !is_light(it);
    let topics: BTreeSet<_> = broker.queues.local_queues().into_iter().map(|it| it.0).filter(is_forgotten).collect();
    if !topics.is_empty() {
        let advice = "create them again with `mqadmin updateTopic`, and check groups and offsets";
        tracing::error!(?topics, advice, "topics with messages are missing: this master has read a table's backup");
    }
}

async fn apply_role(server: &Server, state: &RoleState, stop: &CancellationToken) {
    let (broker, epoch) = (&server.broker, state.master_epoch);
    tracing::info!(role = ?state.role, epoch = epoch.get(), broker_id = state.broker_id.get(), "serving in this role");
    if state.role == Role::Master && broker.catalog.is_lost() {
        let why = "elected without topics, groups or offsets: they were damaged here, and no other replica could be \
                   master. Follow `A table is damaged or missing` in docs/RECOVERY.md";
        server.failed.send_replace(Some(why));
        return;
    }
    if state.role == Role::Master && broker.catalog.is_from_backup() {
        log_forgotten_topics(broker);
    }
    if state.role == Role::Master {
        crate::disk::deleted_waiting::warn(broker);
        broker.promote(epoch, stop).await;
    }
    broker.topics.register_soon();
    // The waiting pulls read again, because another role may answer them differently.
    broker.wake_consumers();
}

pub async fn every_second(server: Arc<Server>, stop: CancellationToken) {
    let broker = &server.broker;
    let (mut second, mut alone) = (0, UnreplicatedTime::default());
    let mut tables = Watched::new(broker.config.root());
    while !stopped(&stop, SECOND).await {
        second += 1;
        let name = &broker.config.broker_name;
        if broker.config.has_controllers() && alone.is_worth_a_warning(&broker.role.borrow()) {
            let advice = "start the other replicas with the same `brokerName`, or ask `mqadmin explain` about them";
            tracing::warn!(name, advice, "this broker set has had one in-sync replica for minutes: nothing is copied");
        }
        broker.replica.statistics.sample(monotonic_ms(), jiff::ZonedDateTime::now().date());
        if second % EXPIRY_PERIOD == 0 {
            server.expire_clients();
            broker.expire_consumers();
            server.long_answers.lock().expire(monotonic_ms());
            tables.look();
            crate::disk::deleted_waiting::warn(broker);
        }
    }
}

pub async fn replicate_progress(broker: Arc<Broker>, stop: CancellationToken) {
    stop.run_until_cancelled(broker.replicate_progress()).await;
}

/// Begins the journal of the progress as soon as the controllers name a format version, which RocketMQ's never do, and
/// flushes it.
pub async fn keep_journal(broker: Arc<Broker>, stop: CancellationToken) {
    let mut format = broker.replication.format_version();
    let mut marked = NO_VERSION;
    loop {
        let version = *format.borrow_and_update();
        if version > marked && adopt_format(&broker, version).await {
            marked = version;
        }
        if !broker.replica.serves_groups() {
            broker.catalog.seal_locally(broker.store.confirmed_records_end());
        }
        broker.catalog.flush_journal().await;
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            () = tokio::time::sleep(JOURNAL_FLUSH_PERIOD) => {}
            Ok(()) = format.changed() => {}
        }
    }
}

/// Returns whether the store has the mark of `version`. That comes first, because an older release would misread what
/// is written in this format.
async fn adopt_format(broker: &Broker, version: FormatVersion) -> bool {
    // Before any wait, because a message without a checksum ends the check of all older ones.
    if broker.config.enabled_append_prop_crc.is_none() {
        broker.store.append_checksums();
    }
    let root = broker.config.root();
    let is_marked = matches!(node::task::blocking(move || store_format::raise(&root, version)).await, Ok(Ok(())));
    if is_marked && !broker.catalog.has_journal() {
        broker.catalog.begin_journal().await;
        save_offsets_now(broker).await;
    }
    is_marked
}

pub async fn notify_consumers(server: Arc<Server>, stop: CancellationToken) {
    while !stopped(&stop, REBALANCE_PERIOD).await {
        server.tell_what_waits();
    }
}

pub async fn save_offsets(broker: Arc<Broker>, stop: CancellationToken) {
    let period = || Duration::from_millis(broker.replica.live().flush_consumer_offset_interval.max(1));
    while !stopped(&stop, period()).await {
        save_offsets_now(&broker).await;
        broker.catalog.renew_backups().await;
    }
}

/// Returns whether the file has the offsets.
pub async fn save_offsets_now(broker: &Broker) -> bool {
    broker.catalog.save_offsets(keeps_copies(&broker.store)).await
}

pub async fn save_delays(broker: Arc<Broker>, stop: CancellationToken) {
    let period = || Duration::from_millis(broker.replica.live().flush_delay_offset_interval.max(1));
    while !stopped(&stop, period()).await {
        save_delays_now(&broker).await;
    }
}

pub async fn save_delays_now(broker: &Broker) {
    broker.catalog.save_delays(flushed(&broker.store)).await;
}

/// Finishes the deletions of topics that a request, or the last master, has left. Deletes idle lite topics.
pub async fn finish_deletions(broker: Arc<Broker>, stop: CancellationToken) {
    let mut expiry = LiteExpiry::default();
    while !stopped(&stop, SECOND).await {
        if broker.replica.is_master()
            && let Some(Err(error)) = stop.run_until_cancelled(messaging::finish_deletions(&broker)).await
        {
            DELETIONS.log(|_| tracing::warn!(%error, "the messages of a deleted topic are still there; trying again"));
        }
        if let Some(Err(error)) = stop.run_until_cancelled(expiry.delete_idle(&broker)).await {
            DELETIONS.log(|_| tracing::warn!(%error, "idle lite topics are still there; trying again"));
        }
    }
}

/// Brings back the topics whose deletion an operator has undone. Each replica does that itself.
pub async fn finish_undeletions(broker: Arc<Broker>, stop: CancellationToken) {
    while !stopped(&stop, SECOND).await {
        if let Some(Err(error)) = stop.run_until_cancelled(messaging::finish_undeletions(&broker)).await {
            DELETIONS.log(|_| tracing::warn!(%error, "a deleted topic is not back yet; trying again"));
        }
    }
}

/// Whether the disk has the log as it is when this is first polled.
pub async fn flushed(store: &Store) -> bool {
    store.wait_flushed(store.max_offset()).await.is_ok()
}

/// Whether the disk has every copy of a message that a group may have moved on for. After a failed flush the disk may
/// lack the log's end until a restart. Offsets are written all the same if there is no copy in it. Otherwise the groups
/// would get everything again that they consume from then on.
async fn keeps_copies(store: &Arc<Store>) -> bool {
    if flushed(store).await {
        return true;
    }
    let store = store.clone();
    // What was not flushed may be much.
    let has_none = move || {
        let (end, mut has_copy) = (store.max_offset(), false);
        let read_to = store.walk(store.flushed_offset(), end, &mut |it| has_copy |= may_be_copy(it.topic));
        store.has_failed() && read_to == end && !has_copy
    };
    node::task::blocking(has_none).await.unwrap_or(false)
}

/// Whether consumers or the broker store messages again in this topic.
fn may_be_copy(topic: &str) -> bool {
    group_of(topic).is_some() || (is_system_topic(topic) && topic != TRACE_TOPIC)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::message;
    use config::Config;
    use proto::{BrokerId, Epoch};
    use std::sync::atomic::{AtomicBool, Ordering};
    use store::{BackgroundTask, DiskAccess, DiskObserver};

    /// A disk that flushes no commit log once this is true.
    #[derive(Default)]
    struct NoFlush(AtomicBool);

    impl DiskObserver for NoFlush {
        fn before(&self, access: DiskAccess, path: &std::path::Path) -> std::io::Result<()> {
            let of_log = path.parent().is_some_and(|it| it.ends_with("commitlog"));
            if self.0.load(Ordering::SeqCst) && access == DiskAccess::Sync && of_log {
                Err(std::io::Error::other("no flush"))
            } else {
                Ok(())
            }
        }
    }

    #[tokio::test]
    async fn after_a_failed_flush_offsets_are_written_unless_a_copy_may_be_lost() {
        for (topic, wanted) in [("T", true), ("%RETRY%g", false), ("SCHEDULE_TOPIC_XXXX", false)] {
            let root = tempfile::tempdir().expect("temp dir");
            let config = Config { store_path_root_dir: Some(root.path().display().to_string()), ..Config::default() };
            let config = Config { mapped_file_size_commit_log: 1 << 20, ..config };
            let disk = Arc::new(NoFlush::default());
            let (store, _) = Store::open_without_threads(config.store(), disk.clone()).expect("opened");
            store.seal_tail().expect("a new log");
            store.open_writes(Epoch(1));
            crate::tests::append(&store, &[message(topic, "")]);
            disk.0.store(true, Ordering::SeqCst);
            store.run_task(BackgroundTask::Flush);
            assert!(store.has_failed() && !flushed(&store).await);
            assert_eq!(keeps_copies(&store).await, wanted, "{topic}");
        }
    }

    #[test]
    fn a_master_that_stays_alone_is_warned_of_once() {
        let state = |members: &[i64]| RoleState {
            broker_id: BrokerId(1),
            role: Role::Master,
            master_epoch: Epoch(1),
            sync_state_set: members.iter().copied().map(BrokerId).collect(),
            sync_state_set_epoch: 1,
            lossy_epoch: None,
            is_spare: false,
        };
        let mut alone = UnreplicatedTime::default();
        let mut warnings =
            |seconds, members: &[i64]| (0..seconds).filter(|_| alone.is_worth_a_warning(&state(members))).count();
        assert_eq!(warnings(UNREPLICATED_WARNING - 1, &[1]), 0);
        assert_eq!(warnings(1, &[1, 2]), 0);
        assert_eq!(warnings(UNREPLICATED_WARNING - 1, &[1]), 0, "counted anew");
        assert_eq!(warnings(10 * UNREPLICATED_WARNING, &[1]), 1);
    }
}
