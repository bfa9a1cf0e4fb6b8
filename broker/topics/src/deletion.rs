//! The changes of the settings that delete a topic so that an operator can undo it, and those that undo it. The crate
//! `messaging` carries them out in log, packs and all features.

use crate::unread::unread;
use crate::{Topics, holds};
use catalog::deleted_topics::DeletedTopic;
use catalog::holds::lower;
use catalog::{Change, Settings};
use node::clock::wall_ms;
use proto::pop::{RetryVersion, retry_topic};
use proto::release::LOWEST_VERSION;
use proto::topic::RETRY_PREFIX;
use queues::{LogOffset, Replica};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The changes that begin the deletion of a topic.
pub(crate) fn removal(topics: &Topics, topic: &str, id: Option<u64>) -> Vec<Change> {
    let retry_topics = retries_to_delete(&topics.replica, topic);
    let kept = keep_for_undeletion(topics, topic, &retry_topics, id).map(|(_, kept)| kept).unwrap_or_default();
    kept.into_iter().chain(retry_topics.into_iter().chain([topic.to_owned()]).map(Change::RemoveTopic)).collect()
}

/// The topics in which messages of this one wait that groups have popped.
pub fn retries_to_delete(replica: &Replica, topic: &str) -> Vec<String> {
    let clears = replica.live().clear_retry_topic_when_delete_topic;
    if clears { pop_retry_topics(&replica.catalog.settings(), topic) } else { Vec::new() }
}

/// The retry topics of a topic that belong to no other one. The groups `a` and `a_b` have the same retry topic for the
/// topics `b_c` and `c`. It is also where a group `a_b_c` that pulls gets its messages again.
fn pop_retry_topics(settings: &Settings, topic: &str) -> Vec<String> {
    let names = |group| [RetryVersion::V1, RetryVersion::V2].map(|version| retry_topic(group, topic, version));
    let has_another = |name: &str| {
        let name = name.strip_prefix(RETRY_PREFIX).unwrap_or_default();
        let pairs = name.match_indices('_').map(|(at, _)| (&name[..at], &name[at + 1..]));
        let mut others = pairs.filter(|pair| pair.1 != topic);
        settings.groups.get(name).is_some()
            || others.any(|(group, topic)| settings.groups.get(group).is_some() && settings.topics.get(topic).is_some())
    };
    let names = settings.groups.names().flat_map(names);
    names.filter(|name| settings.topics.get(name).is_some() && !has_another(name)).collect()
}

/// What an operator is told about a deletion.
#[derive(Clone, Copy, Debug)]
pub struct Deletion {
    /// Messages that some group had not read, with the retries.
    pub unread: i64,
    /// Until when the deletion can be undone: wall clock in ms. `None` while replicas may run a release that cannot
    /// undo it.
    pub kept_until: Option<i64>,
}

/// The changes that keep a topic and its retry topics, which are about to be deleted. `declared` is the id of that
/// deletion in the cluster. `None` if there is no such topic.
pub fn keep_for_undeletion(
    topics: &Topics,
    topic: &str,
    retry_topics: &[String],
    declared: Option<u64>,
) -> Option<(Deletion, Vec<Change>)> {
    let replica = &topics.replica;
    let kept_until = holds::undoable_until(replica);
    let (main, mut unread) = snapshot(topics, topic, kept_until)?;
    let mut kept = vec![DeletedTopic { retry_topics: retry_topics.to_vec(), declared, ..main }];
    for (retry_topic, retries) in
        retry_topics.iter().filter_map(|retry_topic| snapshot(topics, retry_topic, kept_until))
    {
        kept[0].keeps_messages |= retry_topic.keeps_messages;
        kept.push(retry_topic);
        unread += retries;
    }
    if replica.config.has_controllers() && replica.format_version() < LOWEST_VERSION {
        return Some((Deletion { unread, kept_until: None }, Vec::new()));
    }
    let changes = kept.into_iter().map(Arc::new).map(Change::KeepDeletedTopic).collect();
    Some((Deletion { unread, kept_until: Some(kept_until) }, changes))
}

/// What is kept of a topic, with the number of its unread messages.
fn snapshot(topics: &Topics, topic: &str, kept_until: i64) -> Option<(DeletedTopic, i64)> {
    let replica = &topics.replica;
    let Replica { catalog, log, queues, .. } = &**replica;
    let settings = catalog.settings();
    let config = settings.topics.config(topic)?.clone();
    let unread = unread(replica, topic);
    let mut kept = holds::reserved(replica, &config);
    lower(&mut kept, &unread.iter().map(|queue| (queue.queue_id, queue.offsets.start)).collect());
    lower(&mut kept, &settings.topics.holds().of(topic, wall_ms()));
    let owed = groups::owed(&topics.groups, &settings);
    owed.iter().filter(|((of, _), _)| of == topic).for_each(|(_, offsets)| lower(&mut kept, offsets));
    if queues.has_packs(topic) {
        // The packs come back, and must have no hole behind them.
        kept.extend(queues.ids(topic).into_iter().map(|id| (id, 0)));
    }
    let positions = kept.iter().filter_map(|(id, offset)| queues.get(topic, *id).local_position_from(*offset));
    let end = |queue_id| Some((queue_id, queues.get(topic, queue_id).bounds()?.1));
    let mut ends: BTreeMap<i32, i64> = queues.ids(topic).into_iter().filter_map(end).collect();
    // A set that follows the deletion as it starts has acknowledged messages that are in no queue yet.
    let mut undispatched = queues.local_appended_ends(topic);
    undispatched.retain(|queue_id, end| ends.get(queue_id) < Some(end));
    ends.extend(&undispatched);
    // This replica may have yet to undo the last deletion. The next undeletion has to undo both then.
    let undeletion = settings.topics.deleted().undeleted.get(topic);
    let lacking_from = if queues.lacks_undeleted(&settings, topic) { undeletion.map(|mark| mark.from) } else { None };
    let has_timers = catalog.timers(|timers| timers.waiting.contains_key(topic));
    let modes = settings.modes.message_request_mode_map.get(topic);
    let deleted = DeletedTopic {
        config,
        modes: modes.into_iter().flat_map(|by_group| by_group.values().cloned()).collect(),
        offsets: catalog
            .groups_of(topic)
            .into_iter()
            .map(|group| (group.clone(), catalog.offsets_of(&group, topic)))
            .collect(),
        ends,
        retry_topics: Vec::new(),
        from: lacking_from.unwrap_or(log.deleted_below(topic).get()),
        first_unread: lacking_from.unwrap_or(positions.fold(log.dispatched_to(), LogOffset::min).get()),
        kept_until,
        keeps_messages: !kept.is_empty() || !undispatched.is_empty() || has_timers || lacking_from.is_some(),
        declared: None,
    };
    Some((deleted, unread.iter().map(|queue| queue.offsets.end - queue.offsets.start).sum()))
}

/// The changes that have each replica undo a deletion.
pub fn begin_undeletion(replica: &Replica, deleted: &DeletedTopic) -> Vec<Change> {
    let (names, log_end) = (deleted.retry_topics.iter().chain([&deleted.config.topic_name]), replica.log.end());
    names.map(|name| Change::BeginUndeletion(name.clone(), log_end.get())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::Stamp;
    use proto::Epoch;

    #[test]
    fn a_retry_topic_goes_with_its_topic_unless_others_use_it() {
        let mut settings = Settings::default();
        let at = Stamp { epoch: Epoch(1), settings: 1, now_ms: 1 };
        for topic in ["payment", "%RETRY%order_payment", "%RETRY%billing_payment"] {
            settings.apply(Change::PutTopic(catalog::topics::derived(topic.into(), 1)), at);
        }
        for group in ["order", "billing"] {
            settings.apply(Change::PutGroup(catalog::groups::auto_created(group)), at);
        }
        assert_eq!(pop_retry_topics(&settings, "payment"), ["%RETRY%billing_payment", "%RETRY%order_payment"]);
        settings.apply(Change::PutGroup(catalog::groups::auto_created("order_payment")), at);
        assert_eq!(pop_retry_topics(&settings, "payment"), ["%RETRY%billing_payment"], "the other is a group's own");
    }
}
