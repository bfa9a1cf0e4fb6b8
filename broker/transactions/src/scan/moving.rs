//! Replaces half messages by copies at the end of their queue: to free the log, and to give a transaction up.
//!
//! A copy replaces its half message when the scan reads it from the queue. By then it is confirmed.

use super::{Batch, ERRORS, Scan, ScanError, read_open};
use crate::message::{given_up, moved, read_half};
use crate::open::{Claim, ClaimedFor, Due, Move};
use catalog::Change;
use node::clock::wall_ms;
use node::log_limiter::LogLimiter;
use proto::message::Record;
use proto::topic::TRANS_CHECK_MAX_TIME_TOPIC;
use queues::{AppendError, LogOffset, Replica, Writer};
use timers::marked_copy;

static GIVEN_UP: LogLimiter = LogLimiter::new();

/// Whether a copy also appears in the topic of the transactions that are given up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listing {
    Listed,
    Unlisted,
}

/// Moves the half message at this offset of its queue and position of the log.
pub(super) async fn move_half(
    scan: &Scan<'_>,
    half_at: (i64, LogOffset),
    why: Move,
    batch: &mut Batch,
) -> Result<(), ScanError> {
    let Some(record) = read_open(scan, half_at, batch)? else { return Ok(()) };
    // The entry in the list expires with its file, so an old one is renewed.
    let is_given_up = Record::decode(&record).is_ok_and(|half| read_half(&half).listed.is_some());
    let listing = if is_given_up && why == Move::Old { Listing::Listed } else { Listing::Unlisted };
    replace(scan, half_at.0, &record, listing).await.map(drop)
}

/// Ends the checks of a transaction, until RESUME_CHECK_HALF_MESSAGE.
pub(super) async fn give_up(scan: &Scan<'_>, due: &Due, batch: &mut Batch) -> Result<(), ScanError> {
    let Due { half_offset, checks, .. } = *due;
    let Some(record) = read_open(scan, (half_offset, due.position), batch)? else { return Ok(()) };
    if replace(scan, half_offset, &record, Listing::Listed).await? {
        let group = &*due.producer_group;
        let advice = "look why its producers answer neither commit nor rollback; TRANS_CHECK_MAX_TIME_TOPIC lists it";
        GIVEN_UP.log(|suppressed| {
            tracing::warn!(group, half_offset, checks, suppressed, advice, "a transaction was given up");
        });
    }
    Ok(())
}

/// Returns whether a copy was appended.
async fn replace(scan: &Scan<'_>, half_offset: i64, record: &[u8], listing: Listing) -> Result<bool, ScanError> {
    let Scan { transactions, claims, policy, .. } = *scan;
    if listing == Listing::Listed
        && transactions.replica.catalog.settings().topics.get(TRANS_CHECK_MAX_TIME_TOPIC).is_none()
    {
        let topic = catalog::topics::derived(TRANS_CHECK_MAX_TIME_TOPIC.to_owned(), 1);
        transactions.topics.change(vec![Change::CreateTopic(topic)]).await?;
    }
    let claim = claims.claim(half_offset, ClaimedFor::Move);
    let Some(Claim::Granted { half_offsets, checks }) = claim else { return Ok(false) };
    let original = half_offsets.first().copied().unwrap_or(half_offset);
    let Err(error) = append_copy(&transactions.replica, scan.writer, record, original, checks, listing) else {
        return Ok(true);
    };
    claims.release(half_offset);
    let AppendError::Illegal(why) = error else { return Err(error.into()) };
    // Its properties may have no room for the old offset, if RocketMQ has accepted it. So the checks go on.
    let mut open = claims.open.lock();
    open.keep_in_place(half_offset);
    open.forget_checks(half_offset);
    open.checked(half_offset, policy, wall_ms());
    ERRORS.log(|_| tracing::warn!(half_offset, why, "this transaction keeps its file of the log until it ends"));
    Ok(false)
}

fn append_copy(
    replica: &Replica,
    writer: &Writer,
    record: &[u8],
    original: i64,
    checks: i32,
    listing: Listing,
) -> Result<(), AppendError> {
    let half = Record::decode(record).map_err(|error| AppendError::Illegal(error.to_string()))?;
    let copy = marked_copy(replica, &half, moved(&half, original, checks))?;
    match listing {
        Listing::Listed => writer.append(&given_up(copy, wall_ms())).map(drop),
        Listing::Unlisted => writer.append(&[copy]).map(drop),
    }
}
