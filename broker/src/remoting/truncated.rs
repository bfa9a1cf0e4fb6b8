//! Handles BATON_TRUNCATED_MESSAGES (31021): shows an operator what was cut from the log of this replica.

use crate::wire::{HandledNow, header, json, refusal, refuse, success};
use messaging::Broker;
use proto::body::{TruncatedPart, TruncatedParts};
use proto::code::response;
use proto::header::{TruncatedMessagesRequest, TruncatedMessagesResponse};
use proto::remoting::Frame;
use std::time::UNIX_EPOCH;
use store::TruncatedTail;

/// Bytes of messages in one answer.
const PART: usize = 4 << 20;

pub(super) fn messages(broker: &Broker, command: &Frame) -> HandledNow {
    let request: TruncatedMessagesRequest = header(command)?;
    let tails = broker.store.truncated_tails();
    let Some(wanted) = request.part else {
        return Ok(json(&TruncatedParts { parts: tails.iter().map(described).collect() }));
    };
    let Some(tail) = tails.iter().find(|it| name(it) == wanted) else {
        let remark = format!("nothing named {wanted} was cut from the log here, or it has expired");
        return Err(refuse(response::QUERY_NOT_FOUND, remark));
    };
    let from = request.from_offset.unwrap_or(tail.from);
    let (messages, next) = broker.store.truncated_records(tail, from, PART).map_err(refusal)?;
    let next_offset = (next < tail.to).then_some(next);
    Ok(success().with_body(messages).with_header(&TruncatedMessagesResponse { next_offset }))
}

fn name(tail: &TruncatedTail) -> String {
    format!("{}-{}-{}", tail.epoch, tail.from, tail.to)
}

fn described(tail: &TruncatedTail) -> TruncatedPart {
    let modified = std::fs::metadata(&tail.path).and_then(|it| it.modified()).ok();
    let cut = modified.and_then(|it| it.duration_since(UNIX_EPOCH).ok()).map_or(0, |it| it.as_millis() as i64);
    TruncatedPart { name: name(tail), bytes: tail.bytes(), cut_timestamp: cut }
}
