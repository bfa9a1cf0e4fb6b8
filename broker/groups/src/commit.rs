//! Stores the offsets of consumer groups, within the bounds of their queues and of the table.

use crate::Groups;
use catalog::Progress;
use node::log_limiter::LogLimiter;
use proto::message::MIN_SIZE;
use queues::LogOffset;

static TABLE_IS_FULL: LogLimiter = LogLimiter::new();
static BEYOND_THE_END: LogLimiter = LogLimiter::new();

impl Groups {
    /// Stores where a group begins in a queue. A queue without messages gets an offset only while half of the table is
    /// free, because one request names all queues of a topic, and any group. False if there is none.
    pub(crate) fn commit_first(&self, group: &str, topic: &str, queue_id: i32, offset: i64) -> bool {
        let is_empty = self.replica.queues.get(topic, queue_id).bounds().is_none_or(|(min, end)| min == end);
        self.replica.catalog.edit(|progress| {
            // Another consumer of the group may have begun meanwhile. A later offset would skip its messages.
            let has_begun = progress.offsets().get(group, topic, queue_id).is_some();
            let may_begin = !is_empty || !progress.offsets().is_half_full();
            has_begun || (may_begin && commit_if_room(progress, group, topic, queue_id, offset))
        })
    }

    /// Stores how far a group has consumed a queue. An offset beyond the queue's end is lowered, because the group
    /// would skip the next messages. False if the table is full.
    pub(crate) fn commit(&self, group: &str, topic: &str, queue_id: i32, offset: i64) -> bool {
        let replica = &self.replica;
        // The consumer may have read messages elsewhere that are not dispatched here yet. A new master does not even
        // know how much of its log the last one has confirmed.
        let inherited = replica.own_mastership().map_or(LogOffset::ZERO, |mastership| mastership.log_end);
        let undispatched = replica.log.dispatch_behind().max(inherited.bytes_since(replica.log.dispatched_to()));
        let coming = undispatched / MIN_SIZE as i64;
        let (min, end) = replica.queues.get(topic, queue_id).local_known_bounds();
        let kept = match replica.queues.get(topic, queue_id).corrected((min, end)) {
            // The queue has been numbered from 0 again since.
            first if first < end && offset > end + coming => first,
            _ => offset.min(end + coming),
        };
        if kept < offset {
            let advice =
                "the end is kept instead; its consumers were moved by hand, or have read another cluster's queue";
            BEYOND_THE_END.log(|suppressed| {
                let what = "a group has committed beyond a queue's end";
                tracing::warn!(group, topic, queue_id, offset, end, suppressed, advice, "{what}");
            });
        }
        replica.catalog.edit(|progress| commit_if_room(progress, group, topic, queue_id, kept))
    }
}

fn commit_if_room(progress: &mut Progress, group: &str, topic: &str, queue_id: i32, offset: i64) -> bool {
    if progress.offsets().has_room(group, topic, queue_id) {
        progress.commit(group, topic, queue_id, offset);
        return true;
    }
    let advice = "delete topics and groups that nobody uses, with their offsets";
    TABLE_IS_FULL.log(|suppressed| {
        tracing::error!(group, topic, queue_id, suppressed, advice, "no room for more consumer offsets");
    });
    false
}
