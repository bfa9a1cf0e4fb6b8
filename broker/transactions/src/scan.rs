//! Reads the queues of transactions, and checks with producers those that stay open. Begin with [`Reading`].

mod moving;

use crate::claims::Claims;
use crate::message::{check_request, named_by, prepared, read_half, still_open_at};
use crate::open::{CheckPolicy, Claim, ClaimedFor, Due, HalfRead, Step};
use crate::{Limit, Master, Transactions};
use config::Config;
use groups::clients::ConnectionId;
use moving::{give_up, move_half};
use node::clock::{monotonic_ms, wall_ms};
use node::log_limiter::LogLimiter;
use proto::message::{Message, Record};
use proto::queue_entry::QueueEntry;
use proto::topic::{TRANS_CHECK_MAX_TIME_TOPIC, TRANS_HALF_TOPIC, TRANS_OP_HALF_TOPIC, TRANSACTION_GROUP};
use queues::{AppendError, Delivery, LogOffset, LogSlice, Queue, RETRY, Replica, StoreError, Writer};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use timers::{can_return, is_orphan, send_to_other_master};

/// Time between two scans, unless a scan leaves something to do.
const SCAN_INTERVAL: Duration = Duration::from_millis(100);
/// Time between two scans when more than a batch is due.
const BUSY_INTERVAL: Duration = Duration::from_millis(10);
/// Entries of a queue, and due transactions, that are processed at a time.
const BATCH: i64 = 256;
/// Bytes of half messages after which a batch ends. The thread serves clients, too. One message of the default
/// `maxMessageSize` does not fill it, so a producer that does not read costs one copy for all its checks.
const BATCH_BYTES: usize = 6 << 20;
/// A half message is not moved for its age before this, in ms, however short `fileReservedTime` is.
const MIN_STAY_MS: Limit<i64> = Limit { usual: 30 * 60_000, small: 1_000 };

static ERRORS: LogLimiter = LogLimiter::new();

/// The op entry that ends a transaction. `half_offsets` are all queue offsets that the half message has had, from its
/// [`Claim`].
pub(crate) fn op_entry(store_host: SocketAddr, half_offsets: &[i64]) -> Message {
    crate::message::op_entry(half_offsets, store_host, wall_ms())
}

/// Whether a commit or rollback comes too late, because the message's immunity time is over
/// (`CHECK_IMMUNITY_TIME_IN_SECONDS`). From then on only the response to a check ends the transaction.
///
/// Here the time is at least `transactionTimeOut` (`EndTransactionProcessor#rejectCommitOrRollback`). For the first
/// check it is not (`TransactionalMessageServiceImpl#getImmunityTime`).
pub(crate) fn is_late(config: &Config, half: &Record<'_>, now: i64) -> bool {
    let age_ms = now.saturating_sub(half.store_timestamp);
    crate::message::immunity_ms(half.properties)
        .is_some_and(|immunity_ms| age_ms > immunity_ms.max(policy(config).timeout_ms))
}

/// Whether a master may have closed a transaction when it gave it up, as RocketMQ does. `position` is where the log has
/// its half message.
pub(crate) fn may_be_given_up(replica: &Replica, position: LogOffset) -> bool {
    let (log, given_up) = (&replica.log, replica.queues.get(TRANS_CHECK_MAX_TIME_TOPIC, 0));
    let bounds = given_up.bounds().filter(|(min, end)| min < end);
    let last = bounds.and_then(|(_, end)| given_up.local_entries(end - 1, 1).ok()?.pop());
    let listed = last
        .filter(|entry| LogOffset::of_entry(entry) > position)
        .and_then(|entry| log.message_at(LogOffset::of_entry(&entry)).ok()?);
    listed.is_some_and(|bytes| Record::decode(&bytes).is_ok_and(|bytes| still_open_at(&bytes).is_none()))
}

/// The position in the log of the first half message that may be open. Each replica keeps the log from there on.
pub fn first_half_position(replica: &Replica) -> LogOffset {
    let Some((min, _)) = replica.queues.get(TRANS_HALF_TOPIC, 0).bounds() else {
        return LogOffset::MAX;
    };
    let first_open = replica.catalog.offset(TRANSACTION_GROUP, TRANS_HALF_TOPIC, 0).unwrap_or(min);
    queues::log_position(replica.queues.get(TRANS_HALF_TOPIC, 0).local_entries(first_open.max(min), BATCH))
}

/// The task that scans. Its progress is in the [`Claims`] of the mastership.
#[derive(Default)]
pub(crate) struct Reading;

impl Delivery for Reading {
    type Feature = Transactions;
    type Master = Master;
    const NEEDS_COMPLETE_QUEUES: bool = true;
    const IS_HANDED_OVER: bool = false;

    fn resume(transactions: &Transactions, master: &Master) -> Reading {
        let topics = [TRANS_HALF_TOPIC, TRANS_OP_HALF_TOPIC];
        // Read both at once. With an older half offset, ended transactions would seem open.
        let known = transactions
            .replica
            .catalog
            .read(|progress| topics.map(|topic| (topic, progress.offsets().get(TRANSACTION_GROUP, topic, 0))));
        let [half, op] = known.map(|(topic, known)| transactions.replica.resume_at(topic, 0, known));
        master.claims.begin(half, op);
        Reading
    }

    async fn round(&mut self, transactions: &Arc<Transactions>, master: &Arc<Master>) -> Duration {
        let scan = Scan {
            transactions,
            writer: &master.mastership.writer,
            claims: &master.claims,
            policy: &policy(&transactions.replica.live()),
        };
        follow(&scan).await.unwrap_or_else(|error| {
            ERRORS.log(|_| tracing::warn!(%error, "transactions wait until the broker can go on with them"));
            RETRY
        })
    }
}

fn policy(config: &Config) -> CheckPolicy {
    let ms = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    CheckPolicy {
        timeout_ms: ms(config.transaction_time_out),
        interval_ms: ms(config.transaction_check_interval),
        max_checks: i32::try_from(config.transaction_check_max).unwrap_or(i32::MAX),
        max_stay_ms: (ms(config.file_reserved_time.saturating_mul(3_600_000)) / 2).max(MIN_STAY_MS.get()),
    }
}

/// What one scan works with.
struct Scan<'a> {
    transactions: &'a Transactions,
    writer: &'a Writer,
    claims: &'a Claims,
    policy: &'a CheckPolicy,
}

/// Reads both queues to their ends, and stores from where a successor has to read. Then moves half messages, and checks
/// transactions that are due.
async fn follow(scan: &Scan<'_>) -> Result<Duration, ScanError> {
    let Scan { transactions, claims, policy, .. } = *scan;
    let replica = &transactions.replica;
    while !read_on(scan)? {
        tokio::task::yield_now().await;
    }
    let (half_offset, op_offset) = claims.caught_up();
    replica.catalog.edit(|progress| {
        progress.commit(TRANSACTION_GROUP, TRANS_HALF_TOPIC, 0, half_offset);
        progress.commit(TRANSACTION_GROUP, TRANS_OP_HALF_TOPIC, 0, op_offset);
    });
    let appends = replica.is_master();
    if !appends && !replica.is_acting_master() {
        // The mastership has ended during the scan. The successor has the same transactions open.
        return Ok(SCAN_INTERVAL);
    }
    let to_move = if appends { claims.open.lock().to_move(policy, wall_ms(), BATCH as usize) } else { Vec::new() };
    let (mut moves, mut batch) = (Batch::default(), Batch::default());
    for (half_offset, position, why) in to_move {
        move_half(scan, (half_offset, position), why, &mut moves).await?;
        if moves.is_full() {
            break;
        }
    }
    let sent_before = monotonic_ms().saturating_sub(policy.interval_ms.unsigned_abs());
    claims.outstanding.lock().expire(sent_before);
    let due = claims.open.lock().due(policy, wall_ms(), BATCH as usize);
    for transaction in &due {
        match transaction.step {
            _ if !appends => pass_on(scan, transaction, &mut batch)?,
            Step::Check => check(scan, transaction, &mut batch)?,
            Step::GiveUp => give_up(scan, transaction, &mut batch).await?,
        }
        if batch.is_full() {
            return Ok(BUSY_INTERVAL);
        }
    }
    Ok(if due.len() as i64 == BATCH { BUSY_INTERVAL } else { SCAN_INTERVAL })
}

/// The half messages that one scan reads.
#[derive(Default)]
struct Batch {
    bytes: usize,
    /// Producers that have had no room for a check. A further copy for them would be wasted.
    not_reading: BTreeSet<ConnectionId>,
}

impl Batch {
    fn read(&mut self, replica: &Replica, position: LogOffset) -> Result<Option<LogSlice>, StoreError> {
        Ok(replica.log.intact_record_at(position)?.inspect(|record| self.bytes += record.len()))
    }

    fn is_full(&self) -> bool {
        self.bytes > BATCH_BYTES
    }
}

#[derive(Debug, thiserror::Error)]
enum ScanError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error("the topic {TRANS_CHECK_MAX_TIME_TOPIC} cannot be created: {0}")]
    Topic(#[from] config::error::ChangeError),
}

/// Reads a part of both queues. Returns true at their ends. The op queue comes first: what it names is in the half
/// queue already, and half messages that it names need not be read.
fn read_on(scan: &Scan<'_>) -> Result<bool, ScanError> {
    let Scan { transactions, claims, policy, .. } = *scan;
    let replica = &transactions.replica;
    let from = claims.open.lock().next_op();
    let (ops, has_more) = entries(replica.queues.get(TRANS_OP_HALF_TOPIC, 0), from)?;
    for (op_offset, entry) in (from..).zip(&ops) {
        let record = replica.queues.get(TRANS_OP_HALF_TOPIC, 0).local_record(op_offset, entry)?;
        let record = record.as_deref().and_then(|bytes| Record::decode(bytes).ok());
        let named = record.as_ref().map(|message| named_by(message.body)).unwrap_or_default();
        claims.open.lock().on_op(op_offset, &named);
    }
    if has_more {
        return Ok(false);
    }
    let from = claims.open.lock().next_half();
    let (halves, has_more) = entries(replica.queues.get(TRANS_HALF_TOPIC, 0), from)?;
    let mut batch = Batch::default();
    for (half_offset, entry) in (from..).zip(&halves) {
        if batch.is_full() {
            return Ok(false);
        }
        if !claims.open.lock().wants_next_half() {
            continue;
        }
        let record = replica.queues.get(TRANS_HALF_TOPIC, 0).local_record(half_offset, entry)?;
        batch.bytes += record.as_ref().map_or(0, |it| it.len());
        let half = record.as_deref().and_then(|bytes| Record::decode(bytes).ok()).map(|half| read_half(&half));
        let Some(half) = half else {
            claims.open.lock().skip_half();
            continue;
        };
        let read = claims.open.lock().on_half(half, policy, wall_ms());
        if read == HalfRead::EndedBefore {
            end_copy(scan, half_offset);
        }
    }
    Ok(!has_more)
}

/// At most [`BATCH`] entries of a queue from `from` on, and whether it has more. There are fewer where one of its files
/// ends.
fn entries(queue: Queue<'_>, from: i64) -> Result<(Vec<QueueEntry>, bool), StoreError> {
    let end = queue.end();
    let entries = queue.local_entries(from, BATCH)?;
    let has_more = !entries.is_empty() && from + (entries.len() as i64) < end;
    Ok((entries, has_more))
}

/// The half message at this offset of its queue and position of the log. `None` if it has left the log, or its topic
/// was deleted for good after it began. The transaction ends then.
fn read_open(
    scan: &Scan<'_>,
    (half_offset, position): (i64, LogOffset),
    batch: &mut Batch,
) -> Result<Option<LogSlice>, StoreError> {
    let Scan { transactions, claims, .. } = *scan;
    let replica = &transactions.replica;
    let Some(record) = batch.read(replica, position)? else {
        claims.open.lock().close(half_offset);
        ERRORS.log(|_| {
            tracing::warn!(half_offset, "the message of an open transaction is not in the log any more");
        });
        return Ok(None);
    };
    let is_gone = |half| matches!(is_orphan(replica, &half), Ok(true)) && !can_return(replica, &half);
    if Record::decode(&record).is_ok_and(is_gone) {
        end_copy(scan, half_offset);
        return Ok(None);
    }
    Ok(Some(record))
}

/// Ends the transaction of a copy whose original has ended. If that fails, its producer is asked.
fn end_copy(scan: &Scan<'_>, half_offset: i64) {
    let Scan { transactions, claims, .. } = *scan;
    if !transactions.replica.is_master() {
        claims.open.lock().close(half_offset);
        return;
    }
    let claim = claims.open.lock().claim(half_offset, ClaimedFor::End);
    if let Claim::Granted { half_offsets, .. } = claim
        && scan.writer.append(&[op_entry(transactions.replica.store_host, &half_offsets)]).is_err()
    {
        claims.release(half_offset);
    }
}

/// The connection of any one producer of a group that may write to the topic. It will see a message of that topic, and
/// every user may claim to be a producer of the group.
fn producer(transactions: &Transactions, group: &str, topic: &str) -> Option<ConnectionId> {
    /// Producers to look at, so that a large group of unauthenticated peers takes no time.
    const TRIES: usize = 16;
    let some = transactions.groups.clients().some_producers(group, TRIES, fastrand::usize(..usize::MAX));
    // One user's thousands of connections must not hide the real producers.
    let others = std::iter::once_with(|| transactions.groups.clients().producer_of_each_user(group)).flatten();
    let settings = transactions.replica.catalog.settings();
    some.into_iter()
        .chain(others)
        .find(|(id, user)| transactions.producers.may_write(&settings, *id, user, topic))
        .map(|it| it.0)
}

/// Asks one of the group's producers. The producer responds with END_TRANSACTION.
fn check(scan: &Scan<'_>, due: &Due, batch: &mut Batch) -> Result<(), StoreError> {
    let Scan { transactions, claims, policy, .. } = *scan;
    let producer = producer(transactions, &due.producer_group, &due.topic);
    let Some(producer) = producer.filter(|producer| !batch.not_reading.contains(producer)) else {
        claims.open.lock().postpone(due.half_offset, policy, wall_ms());
        return Ok(());
    };
    if !claims.outstanding.lock().admit(due, producer, monotonic_ms()) {
        claims.open.lock().postpone(due.half_offset, policy, wall_ms());
        return Ok(());
    }
    let Some(record) = read_open(scan, (due.half_offset, due.position), batch)? else { return Ok(()) };
    let checks = due.checks.saturating_add(1);
    let checked = Record::decode(&record)
        .map_err(|error| error.to_string())
        .and_then(|half| check_request(&half, checks).map_err(|error| error.to_string()))
        .map(|check_request| {
            transactions.producers.check(producer, check_request, &transactions.replica.config.broker_name)
        });
    if checked != Ok(true) {
        claims.outstanding.lock().end(&due.producer_group, due.half_offset);
    }
    let mut open = claims.open.lock();
    match checked {
        Ok(true) => open.checked(due.half_offset, policy, wall_ms()),
        Ok(false) => {
            batch.not_reading.insert(producer);
            open.postpone(due.half_offset, policy, wall_ms());
        }
        Err(why) => {
            open.checked(due.half_offset, policy, wall_ms());
            ERRORS.log(|_| tracing::warn!(half_offset = due.half_offset, why, "no producer can be asked about this"));
        }
    }
    Ok(())
}

/// Passes a prepared message on to another master, and forgets its transaction here.
fn pass_on(scan: &Scan<'_>, due: &Due, batch: &mut Batch) -> Result<(), ScanError> {
    let Scan { transactions, claims, policy, .. } = *scan;
    let Some(record) = read_open(scan, (due.half_offset, due.position), batch)? else { return Ok(()) };
    let message = Record::decode(&record).map_err(|error| error.to_string());
    let message = message.and_then(|half| prepared(&half).map_err(|error| error.to_string()));
    let passed = message
        .map_err(AppendError::Illegal)
        .and_then(|message| send_to_other_master(&transactions.replica, message, None));
    let mut open = claims.open.lock();
    match passed {
        Ok(()) => _ = open.close(due.half_offset),
        Err(AppendError::Illegal(why)) => {
            open.close(due.half_offset);
            let half_offset = due.half_offset;
            ERRORS.log(|_| tracing::error!(half_offset, why, "no other master takes this message; it is skipped"));
        }
        Err(error) => {
            open.postpone(due.half_offset, policy, wall_ms());
            return Err(error.into());
        }
    }
    Ok(())
}
