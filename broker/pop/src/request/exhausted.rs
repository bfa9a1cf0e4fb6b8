//! Makes dead letters of popped retries that [`retries::is_exhausted`] keeps from their consumer.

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
use retries::PoppedRetry;
use std::sync::Arc;

static FAILURES: LogLimiter = LogLimiter::new();

impl Pop {
    /// Takes the exhausted messages out of `handed_out`. They stay in flight until
    /// [`Pop::bury_exhausted`] has made their dead letters.
    pub(super) fn withhold_exhausted(
        &self,
        replica: &Replica,
        queue: &GroupQueue,
        found: &GetResult,
        popped: &mut Popped,
        handed_out: &mut Vec<(i64, i32)>,
    ) {
        if self.order != PopOrder::Any || !queue.topic.starts_with(RETRY_PREFIX) {
            return;
        }
        let settings = replica.catalog.settings();
        let Some(group) = settings.groups.get(&queue.group) else { return };
        let fails_by = popped.pop_time.saturating_add(self.request.invisible_ms);
        let is_exhausted = |record: Record<'_>| {
            let (attempts, age_ms) = (record.reconsume_times, fails_by.saturating_sub(record.born_timestamp));
            retries::is_exhausted(group, PoppedRetry { attempts, age_ms, consumer_drops: self.request.drops_exhausted })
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
