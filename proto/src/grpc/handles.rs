//! The texts by which clients name a received message and a transaction. SDKs do not look into them. Each has all that
//! a master needs, so it works at any replica and after any failover. The broker set comes last, because its name may
//! have blanks.

use crate::pop::ReceiptHandle;
use crate::{Offset, light_queue};
use std::fmt;

/// `popTime invisibleTime reviveQid mark queueId queueOffset isRenewed liteTopic brokerName`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    pub handle: ReceiptHandle,
    /// See [`crate::pop::mark`].
    pub mark: &'static str,
    pub queue_id: i32,
    pub offset: i64,
    /// Whether the server keeps the message invisible, so that the handle does not expire.
    pub is_renewed: bool,
    pub lite_topic: Option<String>,
    pub broker_set: String,
}

impl Receipt {
    pub fn parse(text: &str) -> Option<Receipt> {
        let mut parts = text.splitn(9, ' ');
        Some(Receipt {
            handle: ReceiptHandle {
                pop_time: parts.next()?.parse().ok()?,
                invisible_ms: parts.next()?.parse().ok()?,
                revive_queue_id: parts.next()?.parse().ok()?,
            },
            mark: known_mark(parts.next()?)?,
            queue_id: parts.next()?.parse().ok()?,
            offset: parts.next()?.parse().ok()?,
            is_renewed: parts.next()?.parse().ok()?,
            lite_topic: match parts.next()? {
                "" => None,
                name => Some(light_queue::of_lite_topic("", name).map(|_| name.to_owned())?),
            },
            broker_set: parts.next()?.to_owned(),
        })
    }

    pub fn has_expired(&self, now_ms: i64) -> bool {
        !self.is_renewed && self.handle.pop_time.saturating_add(self.handle.invisible_ms) <= now_ms
    }
}

pub(super) fn known_mark(text: &str) -> Option<&'static str> {
    ["0", "1", "2"].into_iter().find(|it| *it == text)
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Receipt { handle, mark, queue_id, offset, is_renewed, lite_topic, broker_set } = self;
        let lite_topic = lite_topic.as_deref().unwrap_or_default();
        write!(f, "{} {} {} ", handle.pop_time, handle.invisible_ms, handle.revive_queue_id)?;
        write!(f, "{mark} {queue_id} {offset} {is_renewed} {lite_topic} {broker_set}")
    }
}

/// `queueOffset commitLogOffset isCheck brokerName`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionId {
    /// Where the half message is in its queue.
    pub half_offset: i64,
    /// Where it is in the log.
    pub position: Offset,
    /// Whether the id came with a check. Go's SDK does not say so in its answer.
    pub is_check: bool,
    pub broker_set: String,
}

impl TransactionId {
    pub fn parse(text: &str) -> Option<TransactionId> {
        let mut parts = text.splitn(4, ' ');
        Some(TransactionId {
            half_offset: parts.next()?.parse().ok()?,
            position: parts.next()?.parse().ok()?,
            is_check: parts.next()?.parse().ok()?,
            broker_set: parts.next()?.to_owned(),
        })
    }
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {}", self.half_offset, self.position, self.is_check, self.broker_set)
    }
}
