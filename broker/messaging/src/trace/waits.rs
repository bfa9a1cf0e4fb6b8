//! The steps of a message from its send to its queue. Pure.

use super::stored::Stored;
use proto::body::{TraceEvent, TraceStep};
use proto::properties;
use proto::topic::TRANS_HALF_TOPIC;
use queues::DelayLevels;
use transactions::LISTED;

#[derive(Clone, Copy, Debug)]
pub(super) enum Transaction {
    Open,
    Ended { at_ms: Option<i64> },
    NotKnown,
}

/// `waited` has its records in system topics, each topic's in their order. `transaction` is the state of one that is
/// not `queued`.
pub(super) fn steps(
    waited: &[Stored],
    transaction: Option<Transaction>,
    queued: Option<&Stored>,
    levels: &DelayLevels,
) -> Vec<TraceStep> {
    let step = |record: &Stored, event| TraceStep { at_ms: Some(record.stored_ms), event };
    let Some(first) = waited.iter().find(|it| !it.is_recall()).or(queued) else { return Vec::new() };
    let host = first.property(properties::BORN_HOST).map(str::to_owned);
    let mut steps = vec![step(first, TraceEvent::Stored { producer: first.born_host.to_string(), host })];
    steps.extend(first.due_ms(levels).map(|until_ms| step(first, TraceEvent::Delayed { until_ms })));
    let is_transaction = first.topic == TRANS_HALF_TOPIC;
    if is_transaction {
        let producer_group = first.property(properties::PRODUCER_GROUP).unwrap_or_default().to_owned();
        steps.push(step(first, TraceEvent::Prepared { producer_group }));
        steps.extend(waited.last().filter(|it| it.property(LISTED).is_some()).map(|it| step(it, TraceEvent::GivenUp)));
    }
    if let Some(queued) = queued {
        steps.extend(is_transaction.then(|| step(queued, TraceEvent::Committed)));
        steps.push(step(queued, TraceEvent::Queued { queue_id: queued.queue_id, offset: queued.offset }));
        return steps;
    }
    let recall = waited.iter().find(|it| it.is_recall() && it.due_ms(levels) == first.due_ms(levels));
    steps.extend(recall.map(|it| step(it, TraceEvent::Recalled { by: it.born_host.to_string() })));
    steps.extend(match transaction {
        Some(Transaction::Ended { at_ms }) => Some(TraceStep { at_ms, event: TraceEvent::RolledBack }),
        Some(Transaction::NotKnown) => Some(TraceStep { at_ms: None, event: TraceEvent::EndNotKnown }),
        Some(Transaction::Open) | None => None,
    });
    steps
}
