//! Delivers messages that have waited in a system topic: those with a delay level, and timers.

use crate::delay::message::delivered;
use crate::escape::append_or_send;
use crate::orphans::{can_return, is_orphan};
use crate::parked::parked;
use catalog::Catalog;
use proto::message::{Message, Record};
use proto::queue_entry::QueueEntry;
use queues::{Append, AppendError, Queue, Replica, Writer};

/// Calls `then` with the scheduled message of the entry at `offset`. Skips a message that no replica has any more, and
/// returns `None`.
pub(crate) fn with_scheduled<T>(
    queue: Queue<'_>,
    offset: i64,
    entry: &QueueEntry,
    then: impl FnOnce(&Record<'_>) -> Result<T, AppendError>,
) -> Result<Option<T>, AppendError> {
    // Another replica may have what this disk cannot read. If none has it, a filler soon takes its place (`repair`).
    let found = queue.local_record(offset, entry);
    let (found, at) = (found.map_err(|error| AppendError::NotNow(error.to_string()))?, entry.offset);
    let Some(record) = found else {
        tracing::warn!(at, "a delayed message is not in the log any more");
        return Ok(None);
    };
    match Record::decode(&record) {
        Ok(record) => then(&record).map(Some),
        Err(error) => {
            tracing::error!(at, %error, "a delayed message cannot be delivered; it is skipped");
            Ok(None)
        }
    }
}

/// Appends a message that has waited to its real topic. A slave that acts for its master passes it on, and returns
/// `None`. A message whose topic was deleted is parked while that can be undone. After that it is skipped, as is a
/// message that can never be delivered, which returns `None` too.
pub(crate) fn deliver(
    replica: &Replica,
    writer: &Writer,
    scheduled: &Record<'_>,
) -> Result<Option<Append>, AppendError> {
    let skip = |why: String| {
        let Record { topic, queue_id, queue_offset: offset, physical_offset: at, .. } = scheduled;
        tracing::error!(topic, queue_id, offset, at, why, "a delayed message cannot be delivered; it is skipped");
        Ok(None)
    };
    let is_orphan = is_orphan(replica, scheduled)?;
    if is_orphan && !(replica.is_master() && can_return(replica, scheduled)) {
        return Ok(None);
    }
    let message = match delivered(scheduled) {
        Ok(message) => message,
        Err(error) => return skip(error.to_string()),
    };
    let append = match is_orphan {
        true => writer.append(&[parked(message, scheduled)]).map(Some),
        false => append_or_send(replica, writer, in_present_queue(&replica.catalog, message), None),
    };
    match append {
        Ok(append) => Ok(append),
        Err(AppendError::Illegal(why)) => skip(why),
        Err(not_now) => Err(not_now),
    }
}

/// The message for a queue that its topic still has. A queue that only producers have counts: it keeps the message
/// with the others of its key until consumers get it, too.
pub fn in_present_queue(catalog: &Catalog, message: Message) -> Message {
    let settings = catalog.settings();
    let queues = settings.topics.config(&message.topic).map(|config| (config.read_queue_nums, config.write_queue_nums));
    let queue_id = match queues {
        Some((read, write)) if message.queue_id >= read.max(write) => message.queue_id % read.max(1),
        _ => message.queue_id,
    };
    Message { queue_id, ..message }
}
