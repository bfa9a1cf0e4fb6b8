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
//! Messages that wait for the topic stay in their system topics. When they are due ([`timers::is_orphan`]) they are
//! dropped, or [parked](timers::parked) while the deletion can be undone.

use crate::Broker;
use catalog::declaration::deletion;
use catalog::declaration::propose::Reach;
use catalog::{Catalog, Change};
use config::error::ChangeError;
use node::task::{self, TaskError};
use proto::{Epoch, Offset, light_queue};
use queues::StoreError;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use topics::{Declaring, Deletion, keep_for_undeletion, retries_to_delete};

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
    let Ok(()) = broker.topics.declare(|_| Ok::<_, Infallible>(Declaring::TopicDeletion(topic.clone(), reach))).await?;
    broker.replica.until_queues_are_complete().await;
    let retry_topics = retries_to_delete(&broker.replica, &topic);
    let id =
        broker.catalog.settings().declaration.topic(&topic).and_then(|it| deletion::id(it, &broker.config.broker_name));
    let (deletion, kept) = keep_for_undeletion(&broker.topics, &topic, &retry_topics, id).unzip();
    let topics = retry_topics.into_iter().chain([topic.clone()]).collect();
    delete(broker, kept.unwrap_or_default(), topics, broker.store.max_offset()).await?;
    broker.topics.record_deletion(&topic).await;
    Ok(deletion)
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
    broker.topics.change(kept.into_iter().chain(removals).chain(limits).collect()).await?;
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
    let epoch = broker.topics.change(Vec::new()).await?.version.master_epoch;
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
    broker.topics.change(ended).await?;
    Ok(())
}

/// Forgets what only this process knows of a deleted topic. Queue locks run out by themselves: their holders rely on
/// them until then.
pub fn forget_deleted(broker: &Broker, topic: &str) {
    broker.pops.forget_topic(topic);
    broker.sends.forget_topic(topic);
    broker.replica.statistics.forget(topic);
    broker.replica.metrics.forget(topic, broker.catalog.settings().groups.names());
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
    Some(broker.replica.end_of_epoch(epoch)?.get().max(broker.store.min_offset()))
}
