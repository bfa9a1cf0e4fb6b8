//! Keeps the dead letters that no group reads, until an operator deletes them or lets them expire.
//!
//! One dead letter must not keep the whole log. So before its file expires the master appends it again, and notes in an
//! offset of its own how far it has come. A group that reads the dead letters keeps them as it keeps any message.

use crate::append::{Appends, InternalAppendError};
use crate::broker::Broker;
use crate::consume::unread::{expires_unread, is_reader, position_from};
use proto::Offset;
use proto::message::Record;
use proto::topic::{DEAD_LETTER_GROUP, DLQ_PREFIX};
use std::sync::Arc;

/// A queue of dead letters, and the first one in it that has no copy.
struct Unmoved {
    topic: Arc<str>,
    queue_id: i32,
    offset: i64,
}

impl Unmoved {
    fn position(&self, broker: &Broker) -> Offset {
        position_from(&broker.store, &self.topic, self.queue_id, self.offset).unwrap_or(Offset::MAX)
    }
}

fn unmoved(broker: &Broker) -> Vec<Unmoved> {
    let settings = broker.catalog.settings().clone();
    let is_read = |topic: &str| broker.catalog.groups_of(topic).iter().any(|it| is_reader(broker, &settings, it));
    let mut all = Vec::new();
    for topic in broker.store.topics_with_messages(DLQ_PREFIX) {
        if settings.topics.get(&topic).is_none() || expires_unread(&settings, &topic) || is_read(&topic) {
            continue;
        }
        for queue_id in broker.store.queues_with_messages(&topic) {
            let (min, _) = broker.store.queue_bounds(&topic, queue_id).unwrap_or_default();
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
        let _is_replaced = mastership.tables.edit(|progress| {
            moved.iter().for_each(|it| _ = progress.commit(DEAD_LETTER_GROUP, &it.topic, it.queue_id, it.offset));
        });
    }
}

/// Returns the queues that have got copies.
fn append_all(broker: &Broker, below: Offset) -> (Vec<Unmoved>, Appends) {
    let (mut queues, mut copies) = (unmoved(broker), Appends::default());
    queues.retain_mut(|queue| {
        let first = queue.offset;
        while queue.position(broker) < below {
            if let Err(error) = append_next(broker, queue, &mut copies) {
                let topic = &queue.topic;
                tracing::warn!(%topic, %error, "dead letters cannot be appended again, and keep their files");
                break;
            }
        }
        queue.offset > first
    });
    (queues, copies)
}

fn append_next(broker: &Broker, queue: &mut Unmoved, copies: &mut Appends) -> Result<(), InternalAppendError> {
    let found = broker.store.get(&queue.topic, queue.queue_id, queue.offset, 1, usize::MAX, &|_| true);
    if found.next_begin_offset <= queue.offset {
        return Err(InternalAppendError::NotNow(format!("offset {} cannot be read", queue.offset)));
    }
    for record in found.messages.iter().filter_map(|it| Record::decode(it).ok()) {
        copies.add(broker.put(record.to_message())?);
    }
    queue.offset = found.next_begin_offset;
    Ok(())
}
