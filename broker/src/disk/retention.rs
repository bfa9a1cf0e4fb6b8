//! Deletes the oldest files of the commit log, and refuses sends while a disk is too full. Begin with [`clean_up`].
//!
//! | the fullest disk | a file is deleted | unless |
//! |---|---|---|
//! | has room | when it has expired, at `deleteWhen` | a replica or the archive needs it, or a message in it waits |
//! | is nearly full | when it has expired | the same |
//! | is almost full | when it has expired, or with `cleanFileForciblyEnable` | a message in it waits |
//! | has refused a file | the same | a message in it waits, and `cleanFileForciblyEnable` is off |
//!
//! A message also waits while a group has not read it, or for its topic's `reserve.time`, until it is in a pack
//! ([`crate::packs`]) or its file is deleted forcibly.
//! A master never deletes what a connected member of the SyncStateSet lacks.
//! An open transaction keeps no file that is deleted forcibly.
//! Only the disk of the log counts for `cleanFileForciblyEnable`.

use super::dledger_store;
use crate::stop::stopped;
use catalog::attributes::BOUND_TO;
use config::Config;
use config::disk_space::{self, Space};
use ha::HaStatus;
use messaging::packs::usage;
use messaging::{Broker, UnreadMessages, kept_for_undeletion};
use node::clock::{monotonic_ms, wall_ms};
use node::log_limiter::LogLimiter;
use proto::{Offset, light_queue};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use store::{AgeOf, NewestTail, Store, StoreError};
use tokio_util::sync::CancellationToken;

/// A clock that was set ahead by more than this may be wrong, in ms.
const LEAP_MS: i64 = 3_600_000;
/// How long an operator has to correct such a clock before files expire by it, in ms.
const CORRECTED_WITHIN_MS: i64 = 3_600_000;

/// Notices a wall clock that was set ahead. By a wrong one all files may have expired.
#[derive(Default)]
pub(crate) struct ClockLeaps {
    /// Wall clock minus monotonic clock at the last look.
    ahead: Option<i64>,
    /// On the monotonic clock.
    doubtful_until: i64,
}

impl ClockLeaps {
    /// Whether the wall clock may be wrong. Both times are in ms.
    pub(crate) fn is_doubtful(&mut self, monotonic: i64, wall: i64) -> bool {
        let ahead = wall - monotonic;
        let leap = self.ahead.replace(ahead).map_or(0, |before| ahead - before);
        if leap.abs() > LEAP_MS {
            self.doubtful_until = if leap > 0 { monotonic + CORRECTED_WITHIN_MS } else { 0 };
        }
        monotonic < self.doubtful_until
    }
}

/// Looks at the disks every `cleanResourceInterval`, and deletes files. None expires soon after the clock was set
/// ahead.
pub async fn clean_up(broker: Arc<Broker>, stop: CancellationToken) {
    let period = || Duration::from_millis(broker.replica.live().clean_resource_interval);
    let folder = broker.config.store().commit_log;
    let (mut clock, mut was_doubtful) = (ClockLeaps::default(), false);
    limit_sends(&broker);
    while !stopped(&stop, period()).await {
        let is_doubtful = clock.is_doubtful(monotonic_ms() as i64, wall_ms());
        if is_doubtful && !was_doubtful {
            let advice = "correct it within an hour if it is wrong";
            tracing::warn!(advice, "the clock was set ahead: no message expires in the next hour");
        }
        was_doubtful = is_doubtful;
        // Before the disk is measured, because an operator may delete that folder at any moment.
        let old_log = dledger_store::kept_folder(&broker.config);
        name_lagging_groups(&broker).await;
        measure_topics(&broker).await;
        let (mut space, mut fullest) = (disk_space::space(&folder), limit_sends(&broker));
        // A small disk or a quota may have no room for a whole file although it is far below all thresholds.
        if broker.store.lacks_room() {
            space.free = 0;
            fullest = space;
        }
        if limit_truncated(&broker, space).await {
            continue; // the disk may have enough room now
        }
        let hour = jiff::ZonedDateTime::now().hour();
        let Some((free, age)) = cleaning(&broker.replica.live(), Disks { log: space, fullest }, hour, is_doubtful)
        else {
            continue;
        };
        let free = old_log.map_or(free, |folder| beside_old_log(free, &folder));
        let needed_from = needed_by_others(&broker).await;
        let cleaning = Cleaning { now_ms: wall_ms(), free, age, needed_from };
        match stop.run_until_cancelled(expire(&broker, cleaning)).await {
            None | Some(Ok(0)) => {}
            Some(Ok(files)) if free == FreeSpace::Forced => {
                tracing::warn!(files, "the disk is almost full: deleted the oldest messages (cleanFileForciblyEnable)");
            }
            Some(Ok(files)) => tracing::info!(files, "deleted expired commit log files"),
            Some(Err(error)) => tracing::warn!(%error, "expired files are not deleted"),
        }
    }
}

/// Finds the groups that keep files of the log, or soon will.
pub async fn name_lagging_groups(broker: &Arc<Broker>) {
    let reader = broker.clone();
    let find = move || match reader.store.max_offset() >= second_file(&reader.store) {
        true => UnreadMessages::find(&reader).lagging_groups(&reader, wall_ms()),
        false => Vec::new(),
    };
    let Ok(lagging) = node::task::blocking(find).await else { return };
    let before = broker.replica.disk_use.lagging_groups.swap(Arc::new(lagging.clone()));
    for new in lagging.iter().filter(|it| !before.iter().any(|old| (&old.group, &old.topic) == (&it.group, &it.topic)))
    {
        tracing::warn!(advice = new.cure(), "{new}; no file expires before it has read on");
    }
}

/// The size of the disk with the packs, if it is so full that the topics which fill it get no sends.
pub fn full_disk(broker: &Broker) -> Option<u64> {
    let (config, space) = (broker.replica.live(), disk_space::space(&broker.config.root()));
    let refuses = config.disk_space_warning_level_ratio < 100 && !config.clean_file_forcibly_enable;
    (refuses && space.is_almost_full(&config)).then_some(space.total)
}

/// Finds the topics that are beyond their `limit.storage`, or fill the disk.
async fn measure_topics(broker: &Arc<Broker>) {
    let reader = broker.clone();
    let measure = move || usage::measure(&reader, &usage::watched(&reader), full_disk(&reader));
    let Ok(topics) = node::task::blocking(measure).await else { return };
    let before = broker.replica.disk_use.topics.load_full();
    for new in topics.iter().filter(|it| it.fills_disk && !before.get(&it.topic).is_some_and(|old| old.fills_disk)) {
        let (topic, kept_for, advice) = (&new.topic, new.kept_for(), new.cure());
        tracing::warn!(topic, kept_for, advice, "the disk is almost full: sends to a topic that fills it are refused");
    }
    broker.replica.disk_use.topics.store(Arc::new(topics.into_iter().map(|it| (it.topic.clone(), it)).collect()));
}

/// Applies `diskSpaceWarningLevelRatio` to the store's fullest disk, and returns its space.
fn limit_sends(broker: &Broker) -> Space {
    let (space, folder) = disk_space::fullest(&broker.config);
    let has_refused = broker.replication.has_full_disk();
    let refuses = space.refuses_sends(&broker.replica.live(), has_refused);
    broker.replication.report_full_disk(refuses);
    if refuses && !has_refused {
        let used = format!("{:.0} %", space.used_ratio() * 100.0);
        let lagging = broker.replica.disk_use.lagging_groups.load().first().map(|it| format!("{it}: {}", it.cure()));
        let advice = lagging.unwrap_or_else(|| "free room, or lower fileReservedTime".to_owned());
        let folder = folder.display();
        tracing::warn!(%folder, used, advice, "the disk has reached diskSpaceWarningLevelRatio: sends are refused");
    } else if has_refused && !refuses {
        tracing::info!("the disk has room for sends again");
    }
    space
}

/// The disks of a store. Log files take their queues and their index with them, which may be on another disk.
#[derive(Clone, Copy)]
struct Disks {
    log: Space,
    fullest: Space,
}

/// Whether and how to delete files at this hour of the day. `is_doubtful`: the clock may be ahead.
fn cleaning(config: &Config, disks: Disks, hour: i8, is_doubtful: bool) -> Option<(FreeSpace, AgeOf)> {
    // Other files may fill another disk, and the whole log would go in vain.
    if config.clean_file_forcibly_enable && disks.log.is_almost_full(config) {
        Some((FreeSpace::Forced, AgeOf::Messages))
    } else if is_doubtful && !disks.log.is_almost_full(config) {
        None
    } else if disks.fullest.is_almost_full(config) {
        Some((FreeSpace::Scarce, AgeOf::Messages))
    } else if disks.fullest.is_nearly_full(config) {
        Some((FreeSpace::Enough, AgeOf::Messages))
    } else {
        config.delete_hours().contains(&hour).then_some((FreeSpace::Enough, AgeOf::File))
    }
}

/// Forbids forced deletions while `folder` has the files of RocketMQ's DLedger, which double the store's size.
fn beside_old_log(free: FreeSpace, folder: &Path) -> FreeSpace {
    static WARNINGS: LogLimiter = LogLimiter::new();
    if free == FreeSpace::Enough {
        return free;
    }
    let (folder, advice) = (
        folder.display(),
        "delete this folder if the group serves all messages: until then none \
                                               goes before its time",
    );
    WARNINGS.log(|_| tracing::warn!(%folder, advice, "the disk is almost full, and still has the files of DLedger"));
    FreeSpace::Scarce
}

/// Deletes the oldest parts that were cut from the log if there is more than `maxTruncatedBytes` of them. Returns
/// whether any went.
async fn limit_truncated(broker: &Arc<Broker>, space: Space) -> bool {
    if is_catching_up(broker) && !space.is_almost_full(&broker.replica.live()) {
        return false;
    }
    let (store, (most, newest)) = (broker.store.clone(), truncated_limit(&broker.replica.live(), space));
    let deleted = node::task::blocking(move || store.limit_truncated(most, newest)).await;
    if let Ok(Err(error)) = &deleted {
        tracing::warn!(%error, "what was cut from the commit log is not deleted");
    }
    matches!(deleted, Ok(Ok(1..)))
}

/// Whether this slave has yet to join the SyncStateSet. Until then what it has cut or set aside is kept, while there is
/// room: its master may die before the copy is complete.
fn is_catching_up(broker: &Broker) -> bool {
    let may_join = broker.config.has_controllers() && !broker.config.async_learner;
    let role = broker.replication.state().borrow().clone();
    may_join && !role.is_member_or_spare()
}

/// How many bytes of cut parts may stay. On an almost full disk it is 1 % of the disk at most, because a log that was
/// set aside may leave no room for the master's.
fn truncated_limit(config: &Config, space: Space) -> (u64, NewestTail) {
    match space.is_almost_full(config) {
        true => (config.max_truncated_bytes.min(space.total / 100), NewestTail::Goes),
        false => (config.max_truncated_bytes, NewestTail::Stays),
    }
}

/// What the disk still has room for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FreeSpace {
    Enough,
    /// Expired files are deleted even if a replica outside the SyncStateSet needs them.
    Scarce,
    /// The oldest files are deleted even if they have not expired (`cleanFileForciblyEnable`).
    Forced,
}

/// From where on the set needs this replica's log.
///
/// A master keeps what the archive lacks, and what its connected slaves have to copy. A new slave could otherwise not
/// finish its copy. A replica that may succeed the master keeps what the master has, whatever its own clock and
/// `fileReservedTime` say. Otherwise consumers would skip their backlog after a failover.
pub async fn needed_by_others(broker: &Broker) -> Offset {
    if broker.replica.is_master() || !broker.config.has_controllers() || broker.config.async_learner {
        return copied_to(&broker.replication.status()).min(crate::backup::needed_from(broker));
    }
    static WARNINGS: LogLimiter = LogLimiter::new();
    let min_offset = broker.replication.min_offset_of_master().await;
    if min_offset.is_none() {
        WARNINGS.log(|_| tracing::warn!("no master says where its log begins: no file expires while there is room"));
    }
    min_offset.unwrap_or(0)
}

/// What one round of deletions goes by.
#[derive(Clone, Copy)]
pub struct Cleaning {
    /// In milliseconds since 1970.
    pub now_ms: i64,
    pub free: FreeSpace,
    pub age: AgeOf,
    /// See [`needed_by_others`].
    pub needed_from: Offset,
}

/// From where on the log stays in a round, and why.
struct KeptFrom {
    members: Offset,
    /// Delayed messages, timers and open transactions.
    waiting: Offset,
    /// For any reason but dead letters, which can be moved.
    all: Offset,
}

impl KeptFrom {
    fn find(broker: &Broker, Cleaning { now_ms, free, needed_from, .. }: Cleaning) -> KeptFrom {
        let members = acknowledged_by_members(&broker.replication.status());
        let others =
            if free == FreeSpace::Enough { needed_from.min(kept_for_undeletion(broker, now_ms)) } else { Offset::MAX };
        // Read first, because only messages in the queues are known to wait.
        let dispatched = broker.store.dispatched_offset();
        let open_from = if free == FreeSpace::Forced {
            Offset::MAX
        } else {
            transactions::first_half_position(&broker.replica).get()
        };
        let waiting = broker
            .timers
            .first_timer_position()
            .get()
            .min(timers::first_delayed_position(&broker.replica).get())
            .min(open_from);
        let unread = match free {
            FreeSpace::Forced => Offset::MAX,
            // Any message may be unread, until a master's tables say otherwise.
            _ if broker.replica.check_tables().is_err() => 0,
            _ => {
                let unread = UnreadMessages::with_packs_below(broker, packs_count_below(broker, needed_from));
                let held = if free == FreeSpace::Enough { unread.first_held_position() } else { Offset::MAX };
                unread.first_position().min(held)
            }
        };
        KeptFrom { members, waiting, all: members.min(others).min(dispatched).min(waiting).min(unread) }
    }
}

/// Only the master knows that each of its successors has a pack listed. It then deletes its own file.
fn packs_count_below(broker: &Broker, needed_from: Offset) -> Offset {
    match broker.replica.promoted_ms() {
        None if broker.replica.is_master() => 0,
        None => needed_from,
        promoted if promoted == *broker.packs.safe_under.lock() => Offset::MAX,
        Some(_) => 0,
    }
}

/// Moves the dead letters out of the files that have expired, and deletes these. Returns how many files went.
pub async fn expire(broker: &Arc<Broker>, cleaning: Cleaning) -> anyhow::Result<usize> {
    move_dead_letters(broker.clone(), cleaning).await;
    let broker = broker.clone();
    Ok(node::task::blocking(move || clean(&broker, cleaning)).await??)
}

/// Only those whose files would go but for them, so that no dead letter is there twice for long.
pub async fn move_dead_letters(broker: Arc<Broker>, cleaning: Cleaning) {
    let reader = broker.clone();
    let in_the_way = move || {
        let first = retries::first_dead_letter_position(&reader.replica).get();
        let expired =
            || reader.store.expired_below(cleaning.now_ms, KeptFrom::find(&reader, cleaning).all, cleaning.age);
        (first < Offset::MAX).then(expired).filter(|expired| first < *expired)
    };
    if let Ok(Some(expired)) = node::task::blocking(in_the_way).await {
        broker.retries.move_dead_letters(queues::LogOffset::new(expired)).await;
    }
}

/// Deletes what has expired, and returns how many files went.
pub fn clean(broker: &Broker, cleaning: Cleaning) -> Result<usize, StoreError> {
    let Cleaning { now_ms, free, age, .. } = cleaning;
    // The log's files go even if a cut part cannot be deleted. Otherwise the log would fill the disk.
    let keeps_truncated = free == FreeSpace::Enough && is_catching_up(broker);
    let truncated = if keeps_truncated { Ok(()) } else { broker.store.expire_truncated(now_ms) };
    // At the end of time every file has expired.
    let now_ms = if free == FreeSpace::Forced { i64::MAX } else { now_ms };
    let kept = KeptFrom::find(broker, cleaning);
    let dead_letters = if free == FreeSpace::Forced {
        Offset::MAX
    } else {
        retries::first_dead_letter_position(&broker.replica).get()
    };
    let mut removed = broker.store.clean_expired_before(now_ms, kept.all.min(dead_letters), age)?;
    let waits_from = kept.waiting.min(dead_letters);
    if removed == 0 && broker.store.lacks_room() && kept.members >= second_file(&broker.store) {
        removed = release_first_file(broker, free, waits_from)?;
    } else if removed == 0 && broker.replication.has_full_disk() && waits_from < second_file(&broker.store) {
        static WARNINGS: LogLimiter = LogLimiter::new();
        let advice = "a lower fileReservedTime frees nothing until it is delivered: see `The disk is full now` in \
                      docs/DISKS.md";
        WARNINGS.log(|_| {
            tracing::warn!(advice, "a delayed message, open transaction or dead letter keeps the oldest log file")
        });
    }
    if removed > 0 {
        forget_expired_lite_topics(broker);
    }
    let mut used = broker.catalog.read(|progress| progress.offsets().topics());
    used.append(&mut broker.groups.clients().subscribed_topics());
    // A topic that comes back goes on with its offsets, also if only its packs have messages.
    let is_used = |topic: &str| {
        let topics = &broker.catalog.settings().topics;
        let can_return = || topics.deleted().all().any(|deleted| deleted.config.topic_name == topic);
        used.contains(topic) || topics.get(topic).is_some() || can_return()
    };
    // A replica that is still copying cannot tell its master's live light queues from the expired ones.
    let light_queues =
        broker.config.max_lmq_consume_queue_num.saturating_mul(if broker.replica.is_master() { 1 } else { 4 });
    broker.store.forget_topics(&is_used, light_queues)?;
    truncated.map(|()| removed)
}

/// Removes the offsets of lite topics that have neither messages nor readers. Applications have one for each session,
/// so the table would fill up. A group without an offset begins with a lite topic's oldest message, and misses none.
fn forget_expired_lite_topics(broker: &Broker) {
    // A new master's queues may look empty until it has caught up.
    if !broker.replica.has_caught_up() {
        return;
    }
    let settings = broker.catalog.settings().clone();
    let read = broker.pops.subscribed_light_queues();
    let is_empty = |queue: &str| broker.queues.get(queue, light_queue::QUEUE_ID).bounds().is_none_or(|it| it.0 >= it.1);
    let mut expired = broker.catalog.read(|progress| progress.offsets().topics());
    expired.retain(|it| light_queue::is_light(it) && !read.contains(it.as_str()) && is_empty(it));
    if !expired.is_empty() {
        let parent = |group: &str| settings.groups.get(group)?.attributes.get(BOUND_TO);
        let pops = |queue: &str, group: &str| parent(group).is_some_and(|it| light_queue::is_of_parent(queue, it));
        broker.catalog.edit(|progress| progress.remove(|queue, group| expired.contains(queue) && pops(queue, group)));
    }
}

/// Where the log's second file begins.
fn second_file(store: &Store) -> Offset {
    store.min_offset().saturating_add_unsigned(store.log_file_size())
}

/// Ends a deadlock on a full disk, if the operator accepts a loss. Messages that wait keep the log's first file, and
/// their delivery needs room for a copy. Returns how many files went.
fn release_first_file(broker: &Broker, free: FreeSpace, waits_from: Offset) -> Result<usize, StoreError> {
    static WARNINGS: LogLimiter = LogLimiter::new();
    let store = &broker.store;
    let second_file = second_file(&broker.store);
    if waits_from >= second_file {
        return Ok(0);
    }
    if free != FreeSpace::Forced {
        let advice = match dledger_store::kept_folder(&broker.config) {
            Some(_) => "delete the folder `carried-over-dledger-*` if the group serves all messages",
            None => "add disk space, or accept the loss of the oldest ones with cleanFileForciblyEnable=true",
        };
        WARNINGS.log(|_| tracing::error!(advice, "the disk is full, and messages that wait keep the log"));
        return Ok(0);
    }
    let removed = store.clean_expired_before(i64::MAX, second_file, AgeOf::Messages)?;
    if removed > 0 {
        let below = store.min_offset();
        tracing::error!(below, "the disk is full: deleted messages that still waited (cleanFileForciblyEnable)");
    }
    Ok(removed)
}

/// The offset up to which all connected slaves have been sent the log. It is -1 if one of them has not asked for bytes
/// yet, or if a member of the SyncStateSet is not connected: that one may need the oldest bytes.
pub fn copied_to(status: &HaStatus) -> Offset {
    if status.slaves.iter().filter(|it| it.in_sync).count() < status.in_sync_slaves {
        return -1;
    }
    status.slaves.iter().map(|it| it.transfer_offset).min().unwrap_or(Offset::MAX)
}

/// The offset up to which the connected members of the SyncStateSet have the log.
///
/// A member without a connection does not count here. Only the controllers can remove it, and their disk may be the
/// full one.
fn acknowledged_by_members(status: &HaStatus) -> Offset {
    status.slaves.iter().filter(|it| it.in_sync).map(|it| it.ack_offset).min().unwrap_or(Offset::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::BrokerId;

    #[test]
    fn a_master_keeps_everything_for_a_member_that_is_not_connected_while_it_has_room() {
        let slave = |in_sync, ack_offset| ha::SlaveStatus {
            id: BrokerId(2),
            address: String::new(),
            ack_offset,
            in_sync,
            transfer_offset: ack_offset + 5,
            progress: Default::default(),
        };
        let kept = |in_sync_slaves| {
            let status =
                HaStatus { slaves: vec![slave(true, 70), slave(false, 20)], in_sync_slaves, ..Default::default() };
            (copied_to(&status), acknowledged_by_members(&status))
        };
        assert_eq!([kept(1), kept(2)], [(25, 70), (-1, 70)]);
    }

    #[test]
    fn a_log_that_was_set_aside_makes_room_on_an_almost_full_disk() {
        let limit =
            |free_gib: u64| truncated_limit(&Config::default(), Space { total: 100 << 30, free: free_gib << 30 });
        assert_eq!([limit(50), limit(10)], [(10 << 30, NewestTail::Stays), (1 << 30, NewestTail::Goes)]);
    }

    #[test]
    fn files_that_have_not_expired_are_deleted_only_if_the_configuration_asks_for_it() {
        let free = |forcibly, used: u64, hour, is_doubtful| {
            let config = Config { clean_file_forcibly_enable: forcibly, ..Config::default() };
            let space = Space { total: 100, free: 100 - used };
            cleaning(&config, Disks { log: space, fullest: space }, hour, is_doubtful).map(|it| it.0)
        };
        let enough = Some(FreeSpace::Enough);
        assert_eq!([free(true, 50, 3, false), free(true, 50, 4, false), free(true, 50, 4, true)], [None, enough, None]);
        assert_eq!([free(true, 80, 3, false), free(true, 80, 3, true)], [enough, None]);
        assert_eq!(free(false, 90, 3, true), Some(FreeSpace::Scarce));
        assert_eq!(free(true, 90, 3, false), Some(FreeSpace::Forced));
    }

    /// Otherwise the slaves of a set without a master would keep everything, and none could ever lead.
    #[test]
    fn a_full_disk_of_the_queues_lets_expired_files_go_and_no_others() {
        let config = Config { clean_file_forcibly_enable: true, ..Config::default() };
        let disks = Disks { log: Space { total: 100, free: 90 }, fullest: Space { total: 100, free: 0 } };
        assert_eq!(cleaning(&config, disks, 3, false).map(|it| it.0), Some(FreeSpace::Scarce));
        assert!(cleaning(&config, disks, 3, true).is_none(), "by a wrong clock all files have expired");
    }

    #[test]
    fn nothing_expires_for_an_hour_after_the_clock_was_set_ahead() {
        const HOUR: i64 = 3_600_000;
        let mut clock = ClockLeaps::default();
        let looks =
            [(0, 0), (10, 10), (20, 90 * HOUR), (30, 90 * HOUR + 10), (40, 50), (50, 90 * HOUR), (2 * HOUR, 92 * HOUR)];
        let doubtful = looks.map(|(monotonic, wall)| clock.is_doubtful(monotonic, wall));
        assert_eq!(doubtful, [false, false, true, true, false, true, false]);
    }
}
