//! Brings deleted topics back, with their settings, their messages and their groups' offsets.
//!
//! ```text
//! marked ──required replicas know──▶ master's queues built ──▶ offsets set, replicated ──▶ settings back
//!    └──▶ each other replica builds its queues
//! ```
//! Building the queues reads the log, which may take minutes. So no replica waits for another one. Instead each refuses
//! to read the topic until it has finished ([`Broker::check_undeleted`]), and a successor goes on from the mark.

use super::Declaring;
use super::deletions::{DeletionError, finish_deletions};
use super::holds;
use super::unread::unread;
use crate::broker::Broker;
use crate::error::{ChangeError, OperationError};
use crate::waiting::GroupQueue;
use crate::waiting::parked::first_parked_position;
use catalog::deleted_topics::DeletedTopic;
use catalog::holds::lower;
use catalog::{Change, NotReplicated, Settings};
use node::clock::wall_ms;
use proto::Offset;
use proto::release::UNDELETE_FORMAT;
use std::convert::Infallible;
use std::sync::Arc;

/// What an operator is told about a deletion.
#[derive(Clone, Copy, Debug)]
pub struct Deletion {
    /// Messages that some group had not read, with the retries.
    pub unread: i64,
    /// Until when it can be undone: wall clock in ms. `None` while replicas may run a release that cannot undo it.
    pub kept_until: Option<i64>,
}

/// The changes that keep a topic and its retry topics, which are about to be deleted. `declared` is the id of that
/// deletion in the cluster. `None` if there is no such topic.
pub(super) fn keep(
    broker: &Broker,
    topic: &str,
    retry_topics: &[String],
    declared: Option<u64>,
) -> Option<(Deletion, Vec<Change>)> {
    let kept_until = broker.undoable_until();
    let (main, mut unread) = as_it_is(broker, topic, kept_until)?;
    let mut kept = vec![DeletedTopic { retry_topics: retry_topics.to_vec(), declared, ..main }];
    for (retry_topic, retries) in retry_topics.iter().filter_map(|it| as_it_is(broker, it, kept_until)) {
        kept[0].keeps_messages |= retry_topic.keeps_messages;
        kept.push(retry_topic);
        unread += retries;
    }
    if broker.config.has_controllers() && *broker.replication.format_version().borrow() < UNDELETE_FORMAT {
        return Some((Deletion { unread, kept_until: None }, Vec::new()));
    }
    let changes = kept.into_iter().map(Arc::new).map(Change::KeepDeletedTopic).collect();
    Some((Deletion { unread, kept_until: Some(kept_until) }, changes))
}

/// With the number of its unread messages.
fn as_it_is(broker: &Broker, topic: &str, kept_until: i64) -> Option<(DeletedTopic, i64)> {
    let Broker { catalog, store, queues, .. } = broker;
    let settings = catalog.settings();
    let config = settings.topics.config(topic)?.clone();
    let unread = unread(broker, topic);
    let mut kept = holds::reserved(broker, &config);
    lower(&mut kept, &unread.iter().map(|it| (it.queue_id, it.offsets.start)).collect());
    lower(&mut kept, &settings.topics.holds().of(topic, wall_ms()));
    let owed = crate::consume::owed(broker, &settings);
    owed.iter().filter(|((of, _), _)| of == topic).for_each(|(_, offsets)| lower(&mut kept, offsets));
    if queues.has_packs(topic) {
        // The packs come back, and must have no hole behind them.
        kept.extend(queues.ids(topic).into_iter().map(|id| (id, 0)));
    }
    let positions = kept.iter().filter_map(|(id, offset)| queues.get(topic, *id).local_position_from(*offset));
    let end = |queue_id| Some((queue_id, queues.get(topic, queue_id).bounds()?.1));
    let modes = settings.modes.message_request_mode_map.get(topic);
    let deleted = DeletedTopic {
        config,
        modes: modes.into_iter().flat_map(|it| it.values().cloned()).collect(),
        offsets: catalog.groups_of(topic).into_iter().map(|it| (it.clone(), catalog.offsets_of(&it, topic))).collect(),
        ends: broker.queues.ids(topic).into_iter().filter_map(end).collect(),
        retry_topics: Vec::new(),
        from: store.deleted_below(topic),
        first_unread: positions.fold(store.dispatched_offset(), Offset::min),
        kept_until,
        keeps_messages: !kept.is_empty() || catalog.timers(|timers| timers.waiting.contains_key(topic)),
        declared: None,
    };
    Some((deleted, unread.iter().map(|it| it.offsets.end - it.offsets.start).sum()))
}

/// From where on the log has messages that come back if the deletion of their topic is undone.
pub fn kept_for_undeletion(broker: &Broker, now_ms: i64) -> Offset {
    let settings = broker.catalog.settings();
    let deleted = settings.topics.deleted();
    let stays = |it: &DeletedTopic| now_ms < it.kept_until || deleted.is_pending(&it.config.topic_name);
    let kept = deleted.all().filter(|it| stays(it) && !it.ends.is_empty());
    // Until this replica has the queues back, neither offsets nor `reserve.time` keep anything.
    let lacking = deleted.undeleted.iter().filter(|(topic, _)| broker.lacks_undeleted(&settings, topic));
    kept.map(|it| it.first_unread)
        .chain(lacking.map(|(_, mark)| mark.from))
        .fold(first_parked_position(broker), Offset::min)
}

/// Undoes the last deletion of a topic. If that is undone already, it changes nothing unless the caller wants the
/// `earlier` one undone, too. Returns false if this set knows no such deletion.
pub async fn undelete_topic(broker: &Arc<Broker>, topic: &str, earlier: bool) -> Result<bool, DeletionError> {
    finish_deletions(broker).await?;
    let wanted = || Declaring::TopicUndeletion { topic: topic.to_owned(), earlier };
    let Ok(()) = broker.declare(|_| Ok::<_, Infallible>(wanted())).await?;
    // The entries that have come with that change may have begun a deletion.
    finish_deletions(broker).await?;
    let last = broker.catalog.settings().topics.deleted().to_undo(topic, earlier).cloned();
    if let Some(last) = last {
        broker.change(begin(broker, &last)).await?;
    }
    finish_undeletions(broker).await?;
    Ok(broker.catalog.settings().topics.deleted().undeleted.contains_key(topic))
}

/// The changes that have each replica undo a deletion. [`finish_undeletions`] does the rest.
pub(super) fn begin(broker: &Broker, deleted: &DeletedTopic) -> Vec<Change> {
    let (names, log_end) = (deleted.retry_topics.iter().chain([&deleted.config.topic_name]), broker.store.max_offset());
    names.map(|name| Change::BeginUndeletion(name.clone(), log_end)).collect()
}

/// Does this replica's part of every undeletion. A master also forgets the deleted topics and holds that have expired.
pub async fn finish_undeletions(broker: &Arc<Broker>) -> Result<(), DeletionError> {
    let unfinished = || {
        let settings = broker.catalog.settings();
        let mut marks = settings.topics.deleted().undeleted.iter();
        let is_own = |topic: &str, is_pending: bool| {
            (is_pending && broker.is_master()) || broker.lacks_undeleted(&settings, topic)
        };
        marks
            .find(|(topic, mark)| is_own(topic, mark.pending.is_some()))
            .map(|(topic, mark)| (topic.clone(), mark.clone()))
    };
    // The store undeletes one topic at a time.
    let _undeleting = broker.undeleting.lock().await;
    while let Some((topic, mark)) = unfinished() {
        if broker.is_master() {
            // A successor without the mark would have the messages, and neither settings nor offsets.
            broker.change(Vec::new()).await?;
        }
        if mark.undoes(broker.store.deleted_below(&topic)) {
            let (store, name) = (broker.store.clone(), topic.clone());
            node::task::blocking(move || store.undelete_topic(&name, mark.from)).await??;
            tracing::info!(topic, "this replica has the messages of the deleted topic again");
        }
        if let Some(deleted) = mark.pending.filter(|_| broker.is_master()) {
            restore_offsets(broker, &deleted).await?;
            broker.change(vec![Change::EndUndeletion(topic)]).await?;
        }
        broker.wake_consumers();
        broker.waiting.has_parked.notify_one();
    }
    let (now, log_min) = (wall_ms(), broker.store.min_offset());
    let has_expired = broker.catalog.settings().topics.deleted().kept.iter().any(|it| it.has_expired(now, log_min));
    if has_expired && broker.is_master() {
        broker.change(vec![Change::ExpireDeletedTopics(log_min)]).await?;
    }
    if broker.catalog.settings().topics.holds().has_expired(now) && broker.is_master() {
        broker.change(vec![Change::ExpireHolds]).await?;
    }
    Ok(())
}

/// A group that has read a new topic of this name goes back only in the queues in which it had old messages left.
async fn restore_offsets(broker: &Broker, deleted: &DeletedTopic) -> Result<(), ChangeError> {
    let mastership = broker.own_mastership().ok_or(NotReplicated::Deposed)?;
    let topic = deleted.config.topic_name.as_str();
    crate::packs::listing::show(&mastership, topic, deleted.from)?;
    for (group, offsets) in &deleted.offsets {
        let present = broker.catalog.offsets_of(group, topic);
        // In a queue without an offset it had read nothing.
        let unbegun = deleted.ends.keys().filter(|it| !offsets.contains_key(it) && present.contains_key(it));
        let unbegun = unbegun.filter_map(|it| Some((*it, broker.queues.get(topic, *it).bounds()?.0)));
        for (queue_id, offset) in offsets.iter().map(|(id, offset)| (*id, *offset)).chain(unbegun) {
            if !present.contains_key(&queue_id) || deleted.ends.get(&queue_id).is_some_and(|end| offset < *end) {
                broker
                    .reset_offset(&GroupQueue { topic: topic.into(), group: group.as_str().into(), queue_id }, offset);
            }
        }
    }
    let version = mastership.publish();
    // A broker without slaves would lose them if it died.
    let flushed = async { broker.store.wait_flushed(broker.store.max_offset()).await.is_ok() };
    if !broker.catalog.save_offsets(flushed).await {
        return Err(catalog::CatalogError::NotWritten("the disk has not taken the consumers' offsets".into()).into());
    }
    Ok(mastership.tables.replicated(version).await?)
}

impl Broker {
    /// Refuses to read a topic while it is being brought back. A consumer would be moved past the old messages.
    pub(crate) fn check_undeleted(&self, settings: &Settings, topic: &str) -> Result<(), OperationError> {
        let Some(mark) = settings.topics.deleted().undeleted.get(topic) else { return Ok(()) };
        match mark.pending.is_some() || self.lacks_undeleted(settings, topic) {
            true => Err(OperationError::Unavailable(format!("topic {topic} is being undeleted; ask again"))),
            false => Ok(()),
        }
    }

    /// Whether this store has yet to undo a deletion of the topic.
    fn lacks_undeleted(&self, settings: &Settings, topic: &str) -> bool {
        settings.topics.deleted().undeleted.get(topic).is_some_and(|it| it.undoes(self.store.deleted_below(topic)))
    }
}
