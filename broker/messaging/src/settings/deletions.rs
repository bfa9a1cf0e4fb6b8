//! Deletes topics on the master. Its slaves follow in `catalog/follower`.
//!
//! ```text
//! removed from the table, marked ──required replicas know──▶ messages deleted ──▶ mark removed ──▶ slaves delete, too
//! ```
//! No replica deletes a message before all required replicas have the mark (S13). So a successor without the mark still
//! has the whole topic, as all others have. One with the mark finishes the deletion.
//!
//! A mark may be out of date: masters in between may have had the topic, and acknowledged messages to it. So a mark
//! names its epoch, and messages of later epochs stay. A light queue needs no table, so its producers go on. Its mark
//! also names where the log ended, and the messages behind that stay.
//!
//! Messages that wait for the topic stay in their system topics. When they are due ([`is_orphan`]) they are
//! dropped, or [parked](crate::waiting::parked) while the deletion can be undone.

use super::Declaring;
use super::undeletions::{self, Deletion};
use crate::append::InternalAppendError;
use crate::broker::Broker;
use crate::error::ChangeError;
use catalog::declaration::deletion;
use catalog::declaration::propose::Reach;
use catalog::{Catalog, Change, Settings};
use node::clock::wall_ms;
use node::task::{self, TaskError};
use proto::message::{Message, Record};
use proto::pop::{RetryVersion, retry_topic};
use proto::topic::RETRY_PREFIX;
use proto::{Epoch, Offset, light_queue, properties};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use store::StoreError;

#[derive(Debug, thiserror::Error)]
pub enum DeletionError {
    #[error(transparent)]
    Change(#[from] ChangeError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Task(#[from] TaskError),
}

/// Deletes a topic and its retry topics with their messages, so that an operator can undo it. `None` if there was no
/// such topic. After [`ChangeError::NotReplicated`] the deletion may go on ([`finish_deletions`]).
pub async fn delete_topic(
    broker: &Arc<Broker>,
    topic: String,
    reach: Reach,
) -> Result<Option<Deletion>, DeletionError> {
    let Ok(()) = broker.declare(|_| Ok::<_, Infallible>(Declaring::TopicDeletion(topic.clone(), reach))).await?;
    broker.until_queues_are_complete().await;
    let retry_topics = retries_to_delete(broker, &topic);
    let id =
        broker.catalog.settings().declaration.topic(&topic).and_then(|it| deletion::id(it, &broker.config.broker_name));
    let (deletion, kept) = undeletions::keep(broker, &topic, &retry_topics, id).unzip();
    let topics = retry_topics.into_iter().chain([topic.clone()]).collect();
    delete(broker, kept.unwrap_or_default(), topics, broker.store.max_offset()).await?;
    broker.record_deletion(&topic).await;
    Ok(deletion)
}

/// The changes that begin the deletion of a topic. [`finish_deletions`] does the rest.
pub(super) fn removal(broker: &Broker, topic: &str, id: Option<u64>) -> Vec<Change> {
    let retry_topics = retries_to_delete(broker, topic);
    let kept = undeletions::keep(broker, topic, &retry_topics, id).map(|(_, kept)| kept).unwrap_or_default();
    kept.into_iter().chain(retry_topics.into_iter().chain([topic.to_owned()]).map(Change::RemoveTopic)).collect()
}

/// The topics in which messages of this one wait that groups have popped.
fn retries_to_delete(broker: &Broker, topic: &str) -> Vec<String> {
    let clears = broker.live().clear_retry_topic_when_delete_topic;
    if clears { pop_retry_topics(&broker.catalog.settings(), topic) } else { Vec::new() }
}

/// The retry topics of a topic that belong to no other one. The groups `a` and `a_b` have the same retry topic for the
/// topics `b_c` and `c`. It is also where a group `a_b_c` that pulls gets its messages again.
fn pop_retry_topics(settings: &Settings, topic: &str) -> Vec<String> {
    let names = |group| [RetryVersion::V1, RetryVersion::V2].map(|version| retry_topic(group, topic, version));
    let has_another = |name: &str| {
        let name = name.strip_prefix(RETRY_PREFIX).unwrap_or_default();
        let pairs = name.match_indices('_').map(|(at, _)| (&name[..at], &name[at + 1..]));
        let mut others = pairs.filter(|it| it.1 != topic);
        settings.groups.get(name).is_some()
            || others.any(|(group, topic)| settings.groups.get(group).is_some() && settings.topics.get(topic).is_some())
    };
    let names = settings.groups.names().flat_map(names);
    names.filter(|it| settings.topics.get(it).is_some() && !has_another(it)).collect()
}

/// Deletes light queues for good. They keep their messages from the log offset `end` on.
pub(super) async fn delete_below(broker: &Arc<Broker>, topics: Vec<String>, end: Offset) -> Result<(), DeletionError> {
    delete(broker, Vec::new(), topics, end).await
}

async fn delete(
    broker: &Arc<Broker>,
    kept: Vec<Change>,
    topics: Vec<String>,
    end: Offset,
) -> Result<(), DeletionError> {
    if topics.iter().any(|it| light_queue::is_light(it)) {
        // After a power failure the mark would otherwise name a place among new messages.
        broker.store.wait_flushed(end).await?;
    }
    let limits = topics.iter().filter(|it| light_queue::is_light(it)).map(|it| Change::LimitDeletion(it.clone(), end));
    let removals = topics.iter().cloned().map(Change::RemoveTopic);
    broker.change(kept.into_iter().chain(removals).chain(limits).collect()).await?;
    finish(broker, topics).await
}

/// Finishes every deletion that a request, or an earlier master, has begun. Only a master may call this.
pub async fn finish_deletions(broker: &Arc<Broker>) -> Result<(), DeletionError> {
    let marked: Vec<String> = broker.catalog.settings().topics.being_deleted().keys().cloned().collect();
    if marked.is_empty() { Ok(()) } else { finish(broker, marked).await }
}

async fn finish(broker: &Arc<Broker>, topics: Vec<String>) -> Result<(), DeletionError> {
    // A topic can be created again as soon as its mark is gone. So no other task may be deleting its messages then.
    let _deleting = broker.deleting.lock().await;
    // Look before the wait: the replicas may lack a mark that is set later.
    let marked = marked(&broker.catalog, topics);
    // Waits until all required replicas have the marks. Fails if this replica is not the master any more.
    let epoch = broker.change(Vec::new()).await?.version.master_epoch;
    let mut ended = Vec::new();
    for (topic, (removed_in, at_removal)) in marked {
        let below = end_of_epoch(broker, removed_in).into_iter().chain(at_removal).min();
        let (store, name) = (broker.store.clone(), topic.clone());
        // The store may be busy for seconds. Another master may have created the topic again by then.
        task::blocking(move || store.delete_topic_at(epoch, &name, below)).await??;
        crate::packs::listing::hide(broker, &topic, below.unwrap_or(Offset::MAX)).await?;
        forget_deleted(broker, &topic);
        ended.push(Change::EndDeletion(topic, removed_in, at_removal));
    }
    broker.change(ended).await?;
    Ok(())
}

/// Forgets what only this process knows of a deleted topic. Queue locks run out by themselves: their holders rely on
/// them until then.
pub fn forget_deleted(broker: &Broker, topic: &str) {
    if let Some(pops) = broker.pops() {
        pops.with_table(|it| it.topic_was_deleted(topic));
    }
    broker.statistics.forget(topic);
    broker.quotas.topic_rates.lock().forget(topic);
    broker.quotas.owed.lock().remove(topic);
    broker.metrics.forget(topic, broker.catalog.settings().groups.names());
}

/// Whether the topic for which a message waits was deleted after the message was sent. Fails during a deletion, which
/// a change of the master may still undo.
pub(crate) fn is_orphan(broker: &Broker, waiting: &Record<'_>) -> Result<bool, InternalAppendError> {
    let topic = properties::get(waiting.properties, properties::REAL_TOPIC).unwrap_or_default();
    let settings = broker.catalog.settings();
    if settings.topics.is_being_deleted(topic) || broker.check_undeleted(&settings, topic).is_err() {
        return Err(InternalAppendError::NotNow(format!("topic {topic} is being deleted or undeleted")));
    }
    let undeleted = settings.topics.deleted().undeleted.get(topic);
    let is_undone = |original: &str| undeleted.zip(original.parse().ok()).is_some_and(|(it, at)| it.from <= at);
    let is_marked = properties::get(waiting.properties, properties::TOPIC_DELETED).is_some_and(|it| !is_undone(it));
    Ok(is_marked || waiting.physical_offset < broker.store.deleted_below(topic))
}

/// Whether an operator can still bring back the topic for which an orphan has waited.
pub(crate) fn can_return(broker: &Broker, orphan: &Record<'_>) -> bool {
    let topic = properties::get(orphan.properties, properties::REAL_TOPIC).unwrap_or_default();
    let (settings, now_ms, original) = (broker.catalog.settings(), wall_ms(), original_position(orphan));
    let mut deletions = settings.topics.deleted().all().filter(|deleted| deleted.config.topic_name == topic);
    deletions.any(|deleted| deleted.from <= original && now_ms < deleted.kept_until)
}

/// Where the log had an orphan when its topic was deleted.
pub(crate) fn original_position(orphan: &Record<'_>) -> Offset {
    let marked = properties::get(orphan.properties, properties::TOPIC_DELETED);
    marked.and_then(|position| position.parse().ok()).unwrap_or(orphan.physical_offset)
}

/// Marks the copy of an orphan, because its new place is behind the deletion.
pub(crate) fn marked_copy(
    broker: &Broker,
    waiting: &Record<'_>,
    copy: Message,
) -> Result<Message, InternalAppendError> {
    if !is_orphan(broker, waiting)? {
        return Ok(copy);
    }
    let original = original_position(waiting).to_string();
    Ok(Message { properties: properties::set(&copy.properties, properties::TOPIC_DELETED, &original), ..copy })
}

/// Those of the topics that are marked, each with the epoch of its mark. A light queue's mark also has the log's end.
fn marked(catalog: &Catalog, topics: Vec<String>) -> BTreeMap<String, (Epoch, Option<Offset>)> {
    let settings = catalog.settings();
    let (epochs, ends) = (settings.topics.being_deleted(), settings.topics.deleted_below());
    let mark = |topic: &String| Some((*epochs.get(topic)?, ends.get(topic).copied()));
    topics.into_iter().filter_map(|it| mark(&it).map(|mark| (it, mark))).collect()
}

/// Where the log's later epochs begin, or the log itself if that is later. `None` if there is no later epoch.
fn end_of_epoch(broker: &Broker, epoch: Epoch) -> Option<Offset> {
    let next = broker.replication.epochs().into_iter().find(|it| it.epoch > epoch)?;
    Some(next.start.max(broker.store.min_offset()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Stamp, groups, topics};
    use proto::Epoch;

    #[test]
    fn a_retry_topic_goes_with_its_topic_unless_others_use_it() {
        let mut settings = Settings::default();
        let at = Stamp { epoch: Epoch(1), settings: 1, now_ms: 1 };
        for topic in ["payment", "%RETRY%order_payment", "%RETRY%billing_payment"] {
            settings.apply(Change::PutTopic(topics::derived(topic.into(), 1)), at);
        }
        for group in ["order", "billing"] {
            settings.apply(Change::PutGroup(groups::auto_created(group)), at);
        }
        assert_eq!(pop_retry_topics(&settings, "payment"), ["%RETRY%billing_payment", "%RETRY%order_payment"]);
        settings.apply(Change::PutGroup(groups::auto_created("order_payment")), at);
        assert_eq!(pop_retry_topics(&settings, "payment"), ["%RETRY%billing_payment"], "the other is a group's own");
    }
}
