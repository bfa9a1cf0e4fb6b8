//! Makes dead letters for Java's remoting consumer, which makes none when it pops. It acknowledges a failed message
//! that has used up its retries and is four hours old. A broker cannot tell that from a success, so it withholds it.

use super::Pop;
use super::read::Popped;
use crate::Pops;
use crate::queue::PopOrder;
use crate::receipts::PoppedMessage;
use groups::GroupQueue;
use node::log_limiter::LogLimiter;
use proto::message::Record;
use proto::topic::RETRY_PREFIX;
use queues::{GetResult, Replica};
use std::sync::Arc;

/// Twice the consumer's longest delay, in ms.
const DROPPED_AFTER_MS: i64 = 4 * 3_600_000;

static FAILURES: LogLimiter = LogLimiter::new();

impl Pop {
    /// Takes the messages that the consumer would drop out of `handed_out`. They stay in flight until
    /// [`Pop::bury_exhausted`] has made their dead letters.
    pub(super) fn withhold_exhausted(
        &self,
        replica: &Replica,
        queue: &GroupQueue,
        found: &GetResult,
        popped: &mut Popped,
        handed_out: &mut Vec<(i64, i32)>,
    ) {
        if !self.request.drops_exhausted || self.order != PopOrder::Any || !queue.topic.starts_with(RETRY_PREFIX) {
            return;
        }
        let Some(max_retries) =
            replica.catalog.settings().groups.get(&queue.group).map(|group| retries::max_retries(Some(group), None))
        else {
            return;
        };
        let fails_by = popped.pop_time.saturating_add(self.request.invisible_ms);
        let is_exhausted = |record: Record<'_>| {
            record.reconsume_times >= max_retries && fails_by.saturating_sub(record.born_timestamp) > DROPPED_AFTER_MS
        };
        for (message, &offset) in found.messages.iter().zip(&found.offsets) {
            if let Ok(at) = handed_out.binary_search_by_key(&offset, |it| it.0)
                && Record::decode(message).is_ok_and(is_exhausted)
            {
                handed_out.remove(at);
                let GroupQueue { topic, group, queue_id } = queue;
                let handle =
                    self.handle(popped.pop_time).text(offset, topic, &replica.config.broker_name, *queue_id, offset);
                let (group, topic) = (group.to_string(), topic.to_string());
                popped.exhausted.push(PoppedMessage {
                    group,
                    topic,
                    lite_topic: None,
                    queue_id: *queue_id,
                    offset,
                    handle,
                });
            }
        }
    }

    /// After a failure the message comes here again when its invisible time is over.
    pub(super) fn bury_exhausted(&self, pops: &Arc<Pops>, exhausted: Vec<PoppedMessage>) {
        if exhausted.is_empty() {
            return;
        }
        let pops = pops.clone();
        node::task::spawn(async move {
            for message in exhausted {
                let buried = async { pops.dead_letter(message)?.wait().await };
                if let Err(error) = buried.await {
                    FAILURES.log(|suppressed| tracing::warn!(?error, suppressed, "a dead letter cannot be made yet"));
                }
            }
        });
    }
}
