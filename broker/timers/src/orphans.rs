//! Recognizes *orphans*: scheduled and pending messages whose topic was deleted after they were sent.

use node::clock::wall_ms;
use proto::message::{Message, Record};
use proto::properties;
use queues::{AppendError, LogOffset, Replica};

/// Whether the topic for which a message waits was deleted after the message was sent. Fails during a deletion, which
/// a change of the master may still undo.
pub fn is_orphan(replica: &Replica, record: &Record<'_>) -> Result<bool, AppendError> {
    let topic = properties::get(record.properties, properties::REAL_TOPIC).unwrap_or_default();
    let settings = replica.catalog.settings();
    if settings.topics.is_being_deleted(topic) || replica.check_undeleted(&settings, topic).is_err() {
        return Err(AppendError::NotNow(format!("topic {topic} is being deleted or undeleted")));
    }
    let undeleted = settings.topics.deleted().undeleted.get(topic);
    let is_undone = |original: &str| undeleted.zip(original.parse().ok()).is_some_and(|(it, at)| it.from <= at);
    let is_marked =
        properties::get(record.properties, properties::TOPIC_DELETED).is_some_and(|original| !is_undone(original));
    Ok(is_marked || LogOffset::of(record) < replica.log.deleted_below(topic))
}

/// Whether an operator can still bring back the topic for which an orphan has waited.
pub fn can_return(replica: &Replica, orphan: &Record<'_>) -> bool {
    let topic = properties::get(orphan.properties, properties::REAL_TOPIC).unwrap_or_default();
    let (settings, now_ms, original) = (replica.catalog.settings(), wall_ms(), original_position(orphan));
    let mut deletions = settings.topics.deleted().all().filter(|deleted| deleted.config.topic_name == topic);
    deletions.any(|deleted| deleted.from <= original.get() && now_ms < deleted.kept_until)
}

/// Where the log had an orphan when its topic was deleted.
pub(crate) fn original_position(orphan: &Record<'_>) -> LogOffset {
    let marked = properties::get(orphan.properties, properties::TOPIC_DELETED);
    marked.and_then(|position| position.parse().ok()).map_or(LogOffset::of(orphan), LogOffset::new)
}

/// Marks the copy of an orphan, because its new offset is behind the deletion.
pub fn marked_copy(replica: &Replica, record: &Record<'_>, copy: Message) -> Result<Message, AppendError> {
    if !is_orphan(replica, record)? {
        return Ok(copy);
    }
    let original = original_position(record).to_string();
    Ok(Message { properties: properties::set(&copy.properties, properties::TOPIC_DELETED, &original), ..copy })
}
