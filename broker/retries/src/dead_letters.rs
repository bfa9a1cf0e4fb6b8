//! Keeps the dead letters that no group reads, until an operator deletes them or lets them expire.
//!
//! One dead letter must not keep the whole log. So before its file expires the master appends it again, and notes in an
//! offset of its own how far it has come. A group that reads the dead letters keeps them as it keeps any message, so
//! their topic may have packs. It then goes on getting packs, and no copies.

use crate::Retries;
use groups::is_reader;
use node::clock::monotonic_ms;
use proto::Millis;
use proto::message::{Message, Record};
use proto::topic::{DEAD_LETTER_GROUP, DLQ_PREFIX};
use queues::{AppendError, Appends, ByTags, LogOffset, Mastership, Queue, ReadLimit, Replica, Writer, expires_unread};
use std::sync::Arc;
use timers::send_to_other_master;

/// A queue of dead letters, and its first letter that has no copy.
struct Unmoved {
    topic: Arc<str>,
    queue_id: i32,
    offset: i64,
}

impl Unmoved {
    fn in_replica<'a>(&'a self, replica: &'a Replica) -> Queue<'a> {
        replica.queues.get(&self.topic, self.queue_id)
    }

    /// From where on the log has to stay until the letters have copies.
    fn position(&self, replica: &Replica) -> LogOffset {
        if replica.queues.has_packs(&self.topic) {
            return LogOffset::MAX;
        }
        self.in_replica(replica).local_position_from(self.offset).unwrap_or(LogOffset::MAX)
    }
}

impl Retries {
    /// On a master, appends the dead letters again that the log has below `below`. After a failure they stay where they
    /// are, and keep their files.
    pub async fn move_dead_letters(self: &Arc<Self>, below: LogOffset) {
        let _alone = self.moving_dead_letters.lock().await;
        let Some(mastership) = caught_up(&self.replica) else { return };
        let (appending, held) = (self.replica.clone(), mastership.clone());
        let Ok((moved, copies)) = node::task::blocking(move || append_all(&appending, &held.writer, below)).await
        else {
            return;
        };
        if mastership.writer.all_confirmed(&copies).await {
            note_moved(&mastership, &moved);
        }
    }

    /// For a set that retires: sends dead letters to other sets, for about a second. The error says why a letter was
    /// not taken.
    pub async fn send_dead_letters_away(self: &Arc<Self>) -> Result<(), String> {
        const TIME_SLICE_MS: Millis = 1_000;
        let _alone = self.moving_dead_letters.lock().await;
        let mastership = caught_up(&self.replica).ok_or("no master, or a new one")?;
        let (sending, until) = (self.replica.clone(), monotonic_ms() + TIME_SLICE_MS);
        let send_some = move || {
            let mut queues = unmoved(&sending);
            let sent = queues.iter_mut().try_for_each(|queue| {
                while queue.offset < queue.in_replica(&sending).end() && monotonic_ms() < until {
                    match move_next(&sending, queue, |letter| send_to_other_master(&sending, letter, None)) {
                        // The caller comes again while letters are left, and the block is in memory by then.
                        Err(_) if queue.in_replica(&sending).awaits_block(queue.offset) => break,
                        moved => moved?,
                    }
                }
                Ok(())
            });
            (queues, sent.map_err(|error: AppendError| error.to_string()))
        };
        let (moved, sent) = node::task::blocking(send_some).await.map_err(|error| error.to_string())?;
        note_moved(&mastership, &moved);
        sent
    }
}

fn unmoved(replica: &Replica) -> Vec<Unmoved> {
    let settings = replica.catalog.settings().clone();
    let is_read =
        |topic: &str| replica.catalog.groups_of(topic).iter().any(|group| is_reader(replica, &settings, group));
    let mut all = Vec::new();
    for topic in replica.queues.topics(DLQ_PREFIX) {
        if settings.topics.get(&topic).is_none() || expires_unread(&settings, &topic) || is_read(&topic) {
            continue;
        }
        for queue_id in replica.queues.ids(&topic) {
            let min = replica.queues.get(&topic, queue_id).first();
            let offset =
                replica.catalog.offset(DEAD_LETTER_GROUP, &topic, queue_id).map_or(min, |moved| moved.max(min));
            all.push(Unmoved { topic: topic.clone(), queue_id, offset });
        }
    }
    all
}

/// The log has to be kept from here on, on slaves too, until the master has moved the dead letters.
pub fn first_dead_letter_position(replica: &Replica) -> LogOffset {
    unmoved(replica).iter().map(|queue| queue.position(replica)).min().unwrap_or(LogOffset::MAX)
}

/// The mastership of a master whose queues are complete.
fn caught_up(replica: &Replica) -> Option<Arc<Mastership>> {
    let mastership = replica.own_mastership()?;
    replica.has_caught_up().then_some(mastership)
}

fn note_moved(mastership: &Mastership, moved: &[Unmoved]) {
    let _is_replaced = mastership.tables.edit(|progress| {
        moved
            .iter()
            .for_each(|queue| _ = progress.commit(DEAD_LETTER_GROUP, &queue.topic, queue.queue_id, queue.offset));
    });
}

/// Returns the queues that have got copies.
fn append_all(replica: &Replica, writer: &Writer, below: LogOffset) -> (Vec<Unmoved>, Appends) {
    let (mut queues, mut copies) = (unmoved(replica), Appends::default());
    queues.retain_mut(|queue| {
        let first = queue.offset;
        while queue.position(replica) < below {
            if let Err(error) =
                move_next(replica, queue, |letter| writer.append(&[letter]).map(|copy| copies.add(copy)))
            {
                let topic = &queue.topic;
                tracing::warn!(%topic, %error, "dead letters cannot be appended again, and keep their files");
                break;
            }
        }
        queue.offset > first
    });
    (queues, copies)
}

fn move_next(
    replica: &Replica,
    queue: &mut Unmoved,
    mut copy: impl FnMut(Message) -> Result<(), AppendError>,
) -> Result<(), AppendError> {
    let one = ReadLimit { messages: 1, bytes: usize::MAX };
    let found = queue.in_replica(replica).read_stored(queue.offset, one, &ByTags(&|_| true));
    if found.next_begin_offset <= queue.offset {
        return Err(AppendError::NotNow(format!("offset {} cannot be read", queue.offset)));
    }
    for record in found.messages.iter().filter_map(|bytes| Record::decode(bytes).ok()) {
        copy(record.to_message())?;
    }
    queue.offset = found.next_begin_offset;
    Ok(())
}
