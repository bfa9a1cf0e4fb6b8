//! Keeps the messages that become due while their topic is deleted, for as long as that can be undone.
//!
//! ```text
//! delay, timer or commit ──topic deleted──▶ PARKED_TOPIC ──undeleted──▶ the real topic
//!                                                └──too late──▶ dropped
//! ```
//! One offset says how far the queue is done. So to deliver a message, the master appends those before it again that
//! have to stay. That happens only after an undeletion.

use crate::due::{deliver, with_scheduled};
use crate::orphans::{can_return, is_orphan, original_position};
use crate::{Master, Timers};
use catalog::deleted_topics::Undeletion;
use node::log_limiter::LogLimiter;
use proto::message::{Message, Record};
use proto::properties;
use proto::topic::{PARKED_GROUP, PARKED_TOPIC};
use queues::{AppendError, Appends, Delivery, LogOffset, Queue, RETRY, Replica, Writer, log_position};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

/// Time between two rounds while messages are parked.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Entries and bytes after which a round ends.
const BATCH: i64 = 256;
const BATCH_BYTES: usize = 4 << 20;

/// The form in which `message` is parked. `orphan` is the record in which it has waited.
pub fn parked(message: Message, orphan: &Record<'_>) -> Message {
    let own = [
        (properties::REAL_TOPIC, message.topic.to_string()),
        (properties::REAL_QUEUE_ID, message.queue_id.to_string()),
        (properties::TOPIC_DELETED, original_position(orphan).to_string()),
    ];
    let properties = own.iter().fold(message.properties, |all, (name, value)| properties::set(&all, name, value));
    Message { topic: PARKED_TOPIC.into(), queue_id: 0, properties, ..message }
}

/// The log has to stay from here on.
pub fn first_parked_position(replica: &Replica) -> LogOffset {
    let done = replica.catalog.offset(PARKED_GROUP, PARKED_TOPIC, 0).unwrap_or(0);
    log_position(queue(replica).local_entries(done.max(queue(replica).first()), BATCH))
}

fn queue(replica: &Replica) -> Queue<'_> {
    replica.queues.get(PARKED_TOPIC, 0)
}

/// Offsets in the queue of parked messages.
#[derive(Clone, Default)]
pub(crate) struct Parked {
    /// All below this are delivered, dropped, or appended again.
    done: i64,
    /// The messages below this have been compared with `undeleted`.
    scanned: i64,
    /// Behind the last message whose topic is back.
    deliverable: i64,
    undeleted: BTreeMap<String, Undeletion>,
}

enum State {
    Deliverable,
    Stays,
    Expired,
}

impl Delivery for Parked {
    type Feature = Timers;
    type Master = Master;
    const NEEDS_COMPLETE_QUEUES: bool = true;
    const IS_HANDED_OVER: bool = true;

    fn resume(timers: &Timers, _: &Master) -> Parked {
        let replica = &timers.replica;
        let done = replica.resume_at(PARKED_TOPIC, 0, replica.catalog.offset(PARKED_GROUP, PARKED_TOPIC, 0));
        Parked { done, ..Parked::default() }
    }

    async fn round(&mut self, timers: &Arc<Timers>, master: &Arc<Master>) -> Duration {
        static FAILURES: LogLimiter = LogLimiter::new();
        let (replica, mastership) = (&timers.replica, &master.mastership);
        if self.done >= queue(replica).end() || !replica.is_master() {
            return Duration::MAX;
        }
        let (reader, held, mut next) = (timers.replica.clone(), mastership.clone(), self.clone());
        // Old messages come from the disk.
        let work = node::task::blocking(move || {
            let mut appends = Appends::default();
            let result = next.scan(&reader).and_then(|()| next.pass(&reader, &held.writer, &mut appends));
            (next, appends, result)
        });
        let Ok((next, appends, result)) = work.await else { return RETRY };
        if !mastership.writer.all_confirmed(&appends).await {
            return RETRY;
        }
        let has_moved = (next.done, next.scanned) != (self.done, self.scanned);
        *self = next;
        let _is_replaced = mastership.tables.edit(|progress| progress.commit(PARKED_GROUP, PARKED_TOPIC, 0, self.done));
        match result {
            Ok(()) if has_moved => Duration::ZERO,
            Ok(()) => POLL_INTERVAL,
            Err(error) => {
                FAILURES.log(|_| tracing::info!(%error, "messages of deleted topics stay parked for now"));
                RETRY
            }
        }
    }

    async fn woken(timers: &Timers) {
        timers.has_parked.notified().await;
    }
}

impl Parked {
    /// Looks for messages whose topic is back. Each undeletion begins the search anew.
    fn scan(&mut self, replica: &Replica) -> Result<(), AppendError> {
        let undeleted = replica.catalog.settings().topics.deleted().undeleted.clone();
        if undeleted != self.undeleted {
            (self.undeleted, self.scanned) = (undeleted, 0);
        }
        self.done = self.done.max(queue(replica).first());
        self.scanned = self.scanned.max(self.done);
        for_each(replica, self.scanned..queue(replica).end(), |offset, record| {
            if matches!(state(replica, record)?, State::Deliverable) {
                self.deliverable = self.deliverable.max(offset + 1);
            }
            self.scanned = offset + 1;
            Ok(true)
        })
    }

    /// Moves `done` past the messages that have expired, and past all up to `deliverable`.
    fn pass(&mut self, replica: &Replica, writer: &Writer, appends: &mut Appends) -> Result<(), AppendError> {
        for_each(replica, self.done..self.scanned, |offset, record| {
            if offset >= self.deliverable && matches!(state(replica, record)?, State::Stays) {
                return Ok(false);
            }
            // A message that has to stay is parked again.
            if let Some(append) = record.map(|record| deliver(replica, writer, record)).transpose()?.flatten() {
                appends.add(append);
            }
            self.done = offset + 1;
            Ok(true)
        })
    }
}

fn state(replica: &Replica, record: Option<&Record<'_>>) -> Result<State, AppendError> {
    Ok(match record {
        Some(record) if !is_orphan(replica, record)? => State::Deliverable,
        Some(record) if can_return(replica, record) => State::Stays,
        _ => State::Expired,
    })
}

/// Calls `visit` for one batch of these offsets, until it returns false. A message that is lost has no record.
fn for_each(
    replica: &Replica,
    offsets: Range<i64>,
    mut visit: impl FnMut(i64, Option<&Record<'_>>) -> Result<bool, AppendError>,
) -> Result<(), AppendError> {
    let entries = queue(replica).local_entries(offsets.start, BATCH);
    let (entries, mut bytes) = (entries.map_err(|error| AppendError::NotNow(error.to_string()))?, 0);
    for (offset, entry) in offsets.zip(entries) {
        let visited = with_scheduled(queue(replica), offset, &entry, |record| visit(offset, Some(record)))?;
        bytes += entry.size.max(0) as usize;
        if !visited.map_or_else(|| visit(offset, None), Ok)? || bytes >= BATCH_BYTES {
            break;
        }
    }
    Ok(())
}
