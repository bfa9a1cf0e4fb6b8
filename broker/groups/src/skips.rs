//! The one place at which a group goes on behind messages that it has not got. Begin with [`Groups::skip`].
//!
//! A message that no member's filter wants is not skipped, because the group has not subscribed to it.

pub(crate) mod recent;

use crate::reads::Reader;
use crate::{GroupQueue, Groups};
use node::clock::wall_ms;
use node::log_limiter::LogLimiter;
use proto::body::{SkipReason, Skipped};
use proto::release::SKIPS_FORMAT;
use proto::topic::is_system_group;
use queues::{Gap, GapCause, expires_unread};
use std::ops::Range;

/// A topic may have thousands of queues. The two limits are apart, so that no ordinary line hides a warning.
static ASKED_FOR: LogLimiter = LogLimiter::new();
static UNASKED: LogLimiter = LogLimiter::new();

impl Groups {
    /// Accounts for the messages at `offsets`, which the group will never get. Call this before its offset moves: what
    /// it has committed is consumed, and does not count.
    pub fn skip(&self, queue: &GroupQueue, offsets: Range<i64>, reason: SkipReason) {
        let replica = &self.replica;
        let GroupQueue { topic, group, queue_id } = queue;
        let from = replica
            .catalog
            .offset(group, topic, *queue_id)
            .map_or(offsets.start, |committed| committed.max(offsets.start));
        let count = offsets.end - from;
        if count <= 0 || is_system_group(group) {
            return;
        }
        self.reads.skipped(Reader { group, topic, queue_id: *queue_id }, from..offsets.end, reason);
        if self.keeps_skips() {
            replica.catalog.edit(|progress| {
                if progress.offsets().has_room(group, topic, *queue_id) {
                    progress.skip(group, topic, *queue_id, from..offsets.end, reason);
                }
            });
        }
        replica.statistics.flows.lock().forget(group, topic);
        replica.metrics.skipped(reason).inc_by(count as u64);
        let (group, topic, why) = (&**group, &**topic, reason.name());
        if reason.is_asked_for() {
            return ASKED_FOR.log(|suppressed| {
                tracing::info!(
                    group,
                    topic,
                    queue_id,
                    from,
                    count,
                    why,
                    suppressed,
                    "a group skips messages, as asked"
                );
            });
        }
        UNASKED.log(|suppressed| {
            let what = "a group is moved past messages that it has not read";
            tracing::warn!(group, topic, queue_id, from, count, why, suppressed, "{what}");
        });
        let (group, topic) = (group.to_owned(), topic.to_owned());
        self.skips.lock().add(Skipped { group, topic, reason, messages: count, at_ms: wall_ms() });
    }

    /// Slaves with fixed roles get whole tables, and leave out what they do not know.
    fn keeps_skips(&self) -> bool {
        let replica = &self.replica;
        replica.is_master() && (!replica.config.has_controllers() || replica.format_version() >= SKIPS_FORMAT)
    }

    /// [`Groups::skip`] for messages that the store does not have.
    pub fn skip_gaps<'a>(&self, queue: &GroupQueue, gaps: impl IntoIterator<Item = &'a Gap>) {
        for Gap { offsets, cause } in gaps {
            let reason = match cause {
                GapCause::Deleted => SkipReason::TopicDeleted,
                GapCause::Expired if expires_unread(&self.replica.catalog.settings(), &queue.topic) => {
                    SkipReason::ExpireUnread
                }
                GapCause::Expired => SkipReason::Expired,
                GapCause::Lost => SkipReason::Lost,
            };
            self.skip(queue, offsets.clone(), reason);
        }
    }

    /// The skips of the last day that nobody has asked for.
    pub fn recent_skips(&self) -> Vec<Skipped> {
        self.skips.lock().shown_at(wall_ms())
    }
}
