//! Brings deleted topics back, with their settings, their messages and their groups' offsets.
//!
//! ```text
//! marked ──required replicas know──▶ master's queues built ──▶ offsets set, replicated ──▶ settings back
//!    └──▶ each other replica builds its queues
//! ```
//! Building the queues reads the log, which may take minutes. So no replica waits for another one. Instead each refuses
//! to read the topic until it has finished ([`queues::Replica::check_undeleted`]), and a successor goes on from the
//! mark.

use crate::Broker;
use crate::deletions::{DeletionError, finish_deletions};
use catalog::deleted_topics::DeletedTopic;
use catalog::{Change, NotReplicated};
use config::error::ChangeError;
use groups::GroupQueue;
use node::clock::wall_ms;
use proto::Offset;
use proto::topic::RETRY_PREFIX;
use std::convert::Infallible;
use std::sync::Arc;
use timers::first_parked_position;
use topics::{Declaring, begin_undeletion};

/// From where on the log has messages that come back if the deletion of their topic is undone.
pub fn kept_for_undeletion(broker: &Broker, now_ms: i64) -> Offset {
    let settings = broker.catalog.settings();
    let deleted = settings.topics.deleted();
    let stays = |it: &DeletedTopic| now_ms < it.kept_until || deleted.is_pending(&it.config.topic_name);
    let kept = deleted.all().filter(|it| stays(it) && !it.ends.is_empty());
    // Until this replica has the queues back, neither offsets nor `reserve.time` keep anything.
    let lacking = deleted.undeleted.iter().filter(|(topic, _)| broker.queues.lacks_undeleted(&settings, topic));
    kept.map(|it| it.first_unread)
        .chain(lacking.map(|(_, mark)| mark.from))
        .fold(first_parked_position(&broker.replica).get(), Offset::min)
}

/// Undoes the last deletion of a topic. If that is undone already, it changes nothing unless the caller wants the
/// `earlier` one undone, too. Returns false if this set knows no such deletion.
pub async fn undelete_topic(broker: &Arc<Broker>, topic: &str, earlier: bool) -> Result<bool, DeletionError> {
    finish_deletions(broker).await?;
    let wanted = || Declaring::TopicUndeletion { topic: topic.to_owned(), earlier };
    let Ok(()) = broker.topics.declare(|_| Ok::<_, Infallible>(wanted())).await?;
    // The entries that have come with that change may have begun a deletion.
    finish_deletions(broker).await?;
    let last = broker.catalog.settings().topics.deleted().to_undo(topic, earlier).cloned();
    if let Some(last) = last {
        broker.topics.change(begin_undeletion(&broker.replica, &last)).await?;
    }
    finish_undeletions(broker).await?;
    Ok(broker.catalog.settings().topics.deleted().undeleted.contains_key(topic))
}

/// Does this replica's part of every undeletion. A master also forgets the deleted topics and holds that have expired.
pub async fn finish_undeletions(broker: &Arc<Broker>) -> Result<(), DeletionError> {
    let unfinished = || {
        let settings = broker.catalog.settings();
        let marks = settings.topics.deleted().undeleted.iter();
        let is_own = |topic: &str, is_pending: bool| {
            (is_pending && broker.replica.is_master()) || broker.queues.lacks_undeleted(&settings, topic)
        };
        marks
            .filter(|(topic, mark)| is_own(topic, mark.pending.is_some()))
            // Retries come last, because they are kept only for the groups that have offsets in their topic.
            .min_by_key(|(topic, _)| topic.starts_with(RETRY_PREFIX))
            .map(|(topic, mark)| (topic.clone(), mark.clone()))
    };
    // The store undeletes one topic at a time.
    let _undeleting = broker.undeleting.lock().await;
    while let Some((topic, mark)) = unfinished() {
        if broker.replica.is_master() {
            // A successor without the mark would have the messages, and neither settings nor offsets.
            broker.topics.change(Vec::new()).await?;
        }
        if mark.undoes(broker.store.deleted_below(&topic)) {
            let (store, name) = (broker.store.clone(), topic.clone());
            node::task::blocking(move || store.undelete_topic(&name, mark.from)).await??;
            tracing::info!(topic, "this replica has the messages of the deleted topic again");
        }
        if let Some(deleted) = mark.pending.filter(|_| broker.replica.is_master()) {
            restore_offsets(broker, &deleted).await?;
            broker.topics.change(vec![Change::EndUndeletion(topic)]).await?;
        }
        broker.wake_consumers();
        broker.timers.wake_parked();
    }
    let (now, log_min) = (wall_ms(), broker.store.min_offset());
    let has_expired = broker.catalog.settings().topics.deleted().kept.iter().any(|it| it.has_expired(now, log_min));
    if has_expired && broker.replica.is_master() {
        broker.topics.change(vec![Change::ExpireDeletedTopics(log_min)]).await?;
    }
    if broker.catalog.settings().topics.holds().has_expired(now) && broker.replica.is_master() {
        broker.topics.change(vec![Change::ExpireHolds]).await?;
    }
    Ok(())
}

/// A group that has read a new topic of this name goes back only in the queues in which it had old messages left.
async fn restore_offsets(broker: &Broker, deleted: &DeletedTopic) -> Result<(), ChangeError> {
    let mastership = broker.replica.own_mastership().ok_or(NotReplicated::Deposed)?;
    let topic = deleted.config.topic_name.as_str();
    crate::packs::listing::show(&mastership, topic, deleted.from)?;
    // A group without offsets here may have read the deleted topic in another set.
    let settings = broker.catalog.settings().clone();
    let mut all = deleted.offsets.clone();
    for group in broker.catalog.groups_of(topic) {
        if let Some(since) = groups::owed_since(&broker.replica, &settings, &group, topic) {
            let first_owed = |id: &i32| (*id, broker.queues.get(topic, *id).offset_not_after(since));
            all.entry(group).or_insert_with(|| deleted.ends.keys().map(first_owed).collect());
        }
    }
    for (group, offsets) in &all {
        let present = broker.catalog.offsets_of(group, topic);
        // In a queue without an offset it had read nothing.
        let unbegun = deleted.ends.keys().filter(|it| !offsets.contains_key(it) && present.contains_key(it));
        let unbegun = unbegun.filter_map(|it| Some((*it, broker.queues.get(topic, *it).bounds()?.0)));
        for (queue_id, offset) in offsets.iter().map(|(id, offset)| (*id, *offset)).chain(unbegun) {
            if !present.contains_key(&queue_id) || deleted.ends.get(&queue_id).is_some_and(|end| offset < *end) {
                broker
                    .pops
                    .reset_offset(&GroupQueue { topic: topic.into(), group: group.as_str().into(), queue_id }, offset);
            }
        }
    }
    let version = broker.publish(&mastership);
    // A broker without slaves would lose them if it died.
    let flushed = async { broker.store.wait_flushed(broker.store.max_offset()).await.is_ok() };
    if !broker.catalog.save_offsets(flushed).await {
        return Err(catalog::CatalogError::NotWritten("the disk has not taken the consumers' offsets".into()).into());
    }
    Ok(mastership.tables.replicated(version).await?)
}
