//! The names of properties that mean something to brokers. A gRPC client neither sets them nor sees them as its own.

use crate::light_queue;
use crate::properties::*;

const BESIDE_DELIVERY: [&str; 31] = [
    KEYS,
    TAGS,
    WAIT,
    RETRY_TOPIC,
    ORIGIN_MESSAGE_ID,
    DLQ_ORIGIN_TOPIC,
    DLQ_ORIGIN_MESSAGE_ID,
    PRODUCER_GROUP,
    TRANSACTION_ID,
    UNIQ_KEY,
    MSG_REGION,
    TRACE_ON,
    INSTANCE_ID,
    CLUSTER,
    INNER_NUM,
    INNER_BASE,
    SHARDING_KEY,
    BORN_HOST,
    BORN_TIMESTAMP,
    TRACE_CONTEXT,
    PRIORITY,
    ORIGIN_GROUP,
    REPLY_TO_CLIENT,
    PUSH_REPLY_TIME,
    TIMER_DELETE_UNIQUE_KEY,
    TIMER_ENQUEUE_MS,
    TIMER_DEQUEUE_MS,
    CONSUME_START_TIME,
    light_queue::NAMES,
    light_queue::OFFSETS,
    light_queue::LITE_TOPIC,
];

/// Whether only a received message has this property, so that an application which names it has copied it.
pub(super) fn is_stamp(name: &str) -> bool {
    is_history(name) || [CRC32, POP_CK, MSG_REGION, TRACE_ON, TRANSACTION_ID, BORN_HOST].contains(&name)
}

pub fn is_reserved(name: &str) -> bool {
    let has_prefix = [TRANSIENT_PREFIX, "BATON_"].iter().any(|it| name.starts_with(it));
    has_prefix || BESIDE_DELIVERY.contains(&name) || OF_DELIVERY.contains(&name)
}
