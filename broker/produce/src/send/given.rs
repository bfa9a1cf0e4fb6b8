//! The properties that a producer has meant its message to have. Pure.

use proto::grpc::reserved::is_reserved;
use proto::light_queue;
use proto::properties::{self, Pairs};
use std::borrow::Cow;

/// The properties of a received message that an application sends on to `topic`, as those of a new message. `None` if
/// they have no trace of an earlier way. `producer_group` is the sender's.
pub(super) fn as_new(given: &str, pairs: &Pairs<'_>, topic: &str, producer_group: &str) -> Option<String> {
    let is_trace =
        |name: &str| properties::is_history(name) || [properties::TRANSACTION_ID, light_queue::OFFSETS].contains(&name);
    if !pairs.names().any(is_trace) {
        return None;
    }
    // RocketMQ leaves the mark of a prepared message in the committed one. A client that begins a transaction writes
    // its own group beside it. A broker that passes an open transaction on does not, but no consumer has had that one.
    let was_consumed = [properties::MIN_OFFSET, properties::POP_CK].iter().any(|name| pairs.get(name).is_some());
    let begins_transaction = pairs.get(properties::TRANSACTION_PREPARED).is_some()
        && (!was_consumed || pairs.get(properties::PRODUCER_GROUP) == Some(producer_group));
    let is_of_other_parent = |name: &str| light_queue::parent(name).is_some_and(|parent| parent != topic);
    let has_waited = pairs.get(properties::TIMER_OUT_MS);
    let is_old = |name: &str| match name {
        properties::TRANSACTION_PREPARED
        | properties::PRODUCER_GROUP
        | properties::TRANSACTION_ID
        | properties::CHECK_IMMUNITY_TIME => !begins_transaction,
        properties::TIMER_DELIVER_MS => pairs.get(name) == has_waited,
        light_queue::NAMES => pairs.get(name).is_some_and(is_of_other_parent),
        _ => is_trace(name),
    };
    Some(properties::retain(given, |name| !is_old(name)).into_owned())
}

/// The application's own properties of a batch, which hooks set. Each of its messages gets them.
pub(super) fn of_batch(header: &str) -> Vec<(&str, &str)> {
    properties::pairs(header).filter(|(name, _)| !is_reserved(name) || *name == properties::TRACE_CONTEXT).collect()
}

/// The properties of a message in a batch. Its own count more.
pub(super) fn in_batch<'a>(own: &'a str, of_batch: &[(&str, &str)]) -> Cow<'a, str> {
    let mut all = Cow::Borrowed(own);
    for (name, value) in of_batch.iter().filter(|(name, _)| properties::get(own, name).is_none()) {
        properties::push(all.to_mut(), name, value);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent_on(received: &str) -> Option<String> {
        let given = received.replace('=', "\u{1}").replace('|', "\u{2}");
        let new = as_new(&given, &Pairs::of(&given), "B", "PG")?;
        Some(new.replace('\u{1}', "=").replace('\u{2}', "|"))
    }

    #[test]
    fn a_message_that_is_sent_on_keeps_only_what_its_sender_has_set() {
        assert_eq!(sent_on("TAGS=a|DELAY=3|TRAN_MSG=true|PGROUP=other|"), None);
        for (received, new) in [
            ("a=b|RETRY_TOPIC=A|ORIGIN_GROUP=G|REAL_TOPIC=%RETRY%G|1ST_POP_TIME=5|", "a=b|"),
            ("TRAN_MSG=true|PGROUP=other|__transactionId__=1|CHECK_IMMUNITY_TIME_IN_SECONDS=9|MIN_OFFSET=0|", ""),
            ("TRAN_MSG=true|PGROUP=other|REAL_TOPIC=B|", "TRAN_MSG=true|PGROUP=other|"),
            ("TRAN_MSG=true|PGROUP=PG|TRANSACTION_CHECK_TIMES=2|MIN_OFFSET=0|", "TRAN_MSG=true|PGROUP=PG|"),
            ("TIMER_DELIVER_MS=5|TIMER_OUT_MS=5|", ""),
            ("TIMER_DELIVER_MS=9|TIMER_OUT_MS=5|", "TIMER_DELIVER_MS=9|"),
            ("INNER_MULTI_DISPATCH=%LMQ%$A$x|INNER_MULTI_QUEUE_OFFSET=4|", ""),
        ] {
            assert_eq!(sent_on(received).as_deref(), Some(new), "{received}");
        }
    }
}
