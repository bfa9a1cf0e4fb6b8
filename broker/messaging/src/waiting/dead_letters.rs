//! Keeps the dead letters that no group reads, until an operator deletes them or lets them expire.
//!
//! One dead letter must not keep the whole log. So before its file expires the master appends it again, and notes in an
//! offset of its own how far it has come. A group that reads the dead letters keeps them as it keeps any message, so
//! their topic may have packs. It then goes on getting packs, and no copies.

use super::escape::send_to_other_master;
use crate::append::{Appends, InternalAppendError};
use crate::broker::Broker;
use crate::consume::unread::is_reader;
use crate::mastership::Mastership;
use node::clock::monotonic_ms;
use proto::message::{Message, Record};
use proto::topic::{DEAD_LETTER_GROUP, DLQ_PREFIX};
use proto::{Millis, Offset};
use queues::{Queue, ReadLimit, expires_unread};
use std::sync::Arc;
use store::ByTags;

/// A queue of dead letters, and the first one in it that has no copy.
struct Unmoved {
    topic: Arc<str>,
    queue_id: i32,
    offset: i64,
}

impl Unmoved {
    fn in_broker<'a>(&'a self, broker: &'a Broker) -> Queue<'a> {
        broker.queues.get(&self.topic, self.queue_id)
    }

    /// From where on the log has to stay until the letters have copies.
    fn position(&self, broker: &Broker) -> Offset {
        if broker.queues.has_packs(&self.topic) {
            return Offset::MAX;
        }
        self.in_broker(broker).local_position_from(self.offset).unwrap_or(Offset::MAX)
    }
}

fn unmoved(broker: &Broker) -> Vec<Unmoved> {
    let settings = broker.catalog.settings().clone();
    let is_read = |topic: &str| broker.catalog.groups_of(topic).iter().any(|it| is_reader(broker, &settings, it));
    let mut all = Vec::new();
    for topic in broker.queues.topics(DLQ_PREFIX) {
        if settings.topics.get(&topic).is_none() || expires_unread(&settings, &topic) || is_read(&topic) {
            continue;
        }
        for queue_id in broker.queues.ids(&topic) {
            let min = broker.queues.get(&topic, queue_id).first();
            let offset = broker.catalog.offset(DEAD_LETTER_GROUP, &topic, queue_id).map_or(min, |it| it.max(min));
            all.push(Unmoved { topic: topic.clone(), queue_id, offset });
        }
    }
    all
}

/// The log has to be kept from here on, on slaves too, until the master has moved the dead letters.
pub fn first_dead_letter_position(broker: &Broker) -> Offset {
    unmoved(broker).iter().map(|queue| queue.position(broker)).min().unwrap_or(Offset::MAX)
}

/// On a master, appends the dead letters again that the log has below `below`. After a failure they stay where they
/// are, and keep their files.
pub async fn move_dead_letters(broker: &Arc<Broker>, below: Offset) {
    let _alone = broker.waiting.moving_dead_letters.lock().await;
    let Some(mastership) = broker.own_mastership().filter(|_| broker.has_caught_up()) else { return };
    let appending = broker.clone();
    let Ok((moved, copies)) = node::task::blocking(move || append_all(&appending, below)).await else { return };
    if broker.all_confirmed(&copies).await {
        note_moved(&mastership, &moved);
    }
}

/// For a set that retires: sends dead letters to other sets, for about a second. The error says why one was not taken.
pub async fn send_dead_letters_away(broker: &Arc<Broker>) -> Result<(), String> {
    const LONGEST_MS: Millis = 1_000;
    let _alone = broker.waiting.moving_dead_letters.lock().await;
    let mastership = broker.own_mastership().filter(|_| broker.has_caught_up()).ok_or("no master, or a new one")?;
    let (sending, until) = (broker.clone(), monotonic_ms() + LONGEST_MS);
    let send_some = move || {
        let mut queues = unmoved(&sending);
        let sent = queues.iter_mut().try_for_each(|queue| {
            while queue.offset < queue.in_broker(&sending).end() && monotonic_ms() < until {
                match move_next(&sending, queue, |letter| send_to_other_master(&sending, letter, None)) {
                    // The caller comes again while letters are left, and the block is in memory by then.
                    Err(_) if queue.in_broker(&sending).awaits_block(queue.offset) => break,
                    moved => moved?,
                }
            }
            Ok(())
        });
        (queues, sent.map_err(|error: InternalAppendError| error.to_string()))
    };
    let (moved, sent) = node::task::blocking(send_some).await.map_err(|error| error.to_string())?;
    note_moved(&mastership, &moved);
    sent
}

fn note_moved(mastership: &Mastership, moved: &[Unmoved]) {
    let _is_replaced = mastership.tables.edit(|progress| {
        moved.iter().for_each(|it| _ = progress.commit(DEAD_LETTER_GROUP, &it.topic, it.queue_id, it.offset));
    });
}

/// Returns the queues that have got copies.
fn append_all(broker: &Broker, below: Offset) -> (Vec<Unmoved>, Appends) {
    let (mut queues, mut copies) = (unmoved(broker), Appends::default());
    queues.retain_mut(|queue| {
        let first = queue.offset;
        while queue.position(broker) < below {
            if let Err(error) = move_next(broker, queue, |letter| broker.put(letter).map(|copy| copies.add(copy))) {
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
    broker: &Broker,
    queue: &mut Unmoved,
    mut copy: impl FnMut(Message) -> Result<(), InternalAppendError>,
) -> Result<(), InternalAppendError> {
    let one = ReadLimit { messages: 1, bytes: usize::MAX };
    let found = queue.in_broker(broker).read_stored(queue.offset, one, &ByTags(&|_| true));
    if found.next_begin_offset <= queue.offset {
        return Err(InternalAppendError::NotNow(format!("offset {} cannot be read", queue.offset)));
    }
    for record in found.messages.iter().filter_map(|it| Record::decode(it).ok()) {
        copy(record.to_message())?;
    }
    queue.offset = found.next_begin_offset;
    Ok(())
}
