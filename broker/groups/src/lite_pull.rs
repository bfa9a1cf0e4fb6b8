//! Completes the offsets of Java's lite pull consumer, which commits only behind a message that it has polled.

pub(crate) mod tables;

use crate::filter::subscription::{TagFilter, is_tag};
use crate::{GroupQueue, Groups};
use queues::Commit;

/// Entries that one commit looks at. The client commits every 5 s.
const MAX_ENTRIES: i64 = 65_536;

/// Gives a group its offset in a queue in which it has not got a message yet. Otherwise its next consumer would begin
/// at the queue's end. A group without any offset in the topic may keep its progress elsewhere.
pub(crate) fn note_beginning(groups: &Groups, pulled_from: Commit<'_>) {
    let Commit { group, topic, queue_id, offset } = pulled_from;
    if groups.first_pulls.lock().is_empty() || !groups.replica.is_master() {
        return;
    }
    let queue = GroupQueue { topic: topic.into(), group: group.into(), queue_id };
    let first = groups.first_pulls.lock().on_pull(&queue, offset);
    if let Some(first) = first
        && groups.replica.catalog.has_offsets(group, topic)
    {
        let _has_room = groups.commit_first(group, topic, queue_id, first.max(0));
        groups.first_pulls.lock().forget(&queue);
    }
}

/// Moves a commit past the messages that the group's tags do not want. A rare tag would otherwise keep the whole log.
pub(crate) fn behind_unwanted(groups: &Groups, commit: Commit<'_>) -> i64 {
    let replica = &groups.replica;
    let Commit { group, topic, queue_id, offset } = commit;
    if groups.clients.lock().consumers(group).is_none_or(|it| !it.pulls_actively()) {
        return offset;
    }
    let (min, _) = replica.queues.get(topic, queue_id).bounds().unwrap_or_default();
    // What has expired since an earlier commit has passed it.
    let passed = replica.catalog.offset(group, topic, queue_id).map_or(0, |stored| stored.min(min));
    let Some(tags) = common_tags(groups, group, topic) else { return offset.max(passed) };
    let queue = GroupQueue { topic: topic.into(), group: group.into(), queue_id };
    let known = groups.unwanted.lock().end(&queue, &tags, offset);
    let mut next = known.unwrap_or(offset).max(passed);
    let until = next.saturating_add(MAX_ENTRIES);
    let in_log = replica.queues.get(topic, queue_id).local_bounds().map_or(0, |it| it.0);
    while (in_log..until).contains(&next) {
        let entries = replica.queues.get(topic, queue_id).local_entries(next, until - next).unwrap_or_default();
        let unwanted = entries.iter().take_while(|entry| !entry.is_pre_blank() && !tags.wants(entry.tags_code)).count();
        next += unwanted as i64;
        if unwanted == 0 || unwanted < entries.len() {
            break;
        }
    }
    groups.unwanted.lock().note(queue, tags, offset..next);
    next
}

/// The tags of a group whose members all want the same.
fn common_tags(groups: &Groups, group: &str, topic: &str) -> Option<TagFilter> {
    let clients = groups.clients.lock();
    let consumers = clients.consumers(group)?;
    let did_differ = groups.replica.catalog.settings().groups.get(group).is_some_and(|it| it.filters_differ);
    let agree = !did_differ && !clients.has_seen_difference(group);
    let subscription = consumers
        .newest_subscription(topic)
        .filter(|subscription| agree && is_tag(Some(&subscription.expression_type)))?;
    TagFilter::parse(&subscription.sub_string).filter(|tags| *tags != TagFilter::All)
}
