//! What consumers say about the messages that they have received: done, later, or never.

use super::call::{Arrival, group_name, topic_name};
use super::deliveries::Held;
use super::operation::Settlement;
use super::session::Session;
use super::status;
use config::Config;
use node::clock::{monotonic_ms, wall_ms};
use node::task::join_all;
use pop::TimeChange;
use proto::code::request;
use proto::grpc::v2::{self, Code, Status};
use proto::grpc::{MOST_MESSAGES, Receipt};

/// The invisible time that a client asks for, if it is at least `least` and at most `maxInvisibleTimeMills`.
pub fn invisible_ms(config: &Config, duration: Option<v2::Duration>, least: u64) -> Result<i64, Status> {
    let ms = duration.unwrap_or_default().ms();
    let most = config.max_invisible_time_mills;
    let wanted = match u64::try_from(ms) {
        Ok(ms) if most > 0 && ms > most => format!("at most {most} ms (`maxInvisibleTimeMills`)"),
        Ok(asked) if asked >= least => return Ok(ms),
        _ => format!("at least {least} ms"),
    };
    Err(Code::IllegalInvisibleTime.because(format!("invisible for {ms} ms: want {wanted}")))
}

pub async fn ack(arrival: Arrival, request: v2::AckMessageRequest) -> Result<v2::AckMessageResponse, Status> {
    let (topic, group) = (topic_name(&request.topic)?, group_name(&request.group)?);
    let session = &*arrival.admit_consumer(request::ACK_MESSAGE, topic, group).await?;
    if !(1..=MOST_MESSAGES).contains(&request.entries.len()) {
        return Err(Code::BadRequest.because(format!("{} entries: want 1 to {MOST_MESSAGES}", request.entries.len())));
    }
    let ack = |v2::AckMessageEntry { message_id, receipt_handle }| async move {
        let status =
            settle(session, topic, group, &receipt_handle, Settlement::Ack).await.err().unwrap_or_else(Status::ok);
        v2::AckMessageResultEntry { message_id, receipt_handle, status: Some(status) }
    };
    let entries = join_all(request.entries.into_iter().map(ack)).await;
    Ok(v2::AckMessageResponse { status: Some(status::of_entries(entries.iter().flat_map(|it| &it.status))), entries })
}

pub async fn change(
    arrival: Arrival,
    request: v2::ChangeInvisibleDurationRequest,
) -> Result<v2::ChangeInvisibleDurationResponse, Status> {
    let (topic, group) = (topic_name(&request.topic)?, group_name(&request.group)?);
    let session = arrival.admit_consumer(request::CHANGE_MESSAGE_INVISIBLETIME, topic, group).await?;
    let invisible_ms = invisible_ms(&session.cluster.broker().replica.live(), request.invisible_duration, 0)?;
    let is_suspended = request.suspend == Some(true);
    let change = Settlement::Change(TimeChange { invisible_ms, is_suspended, needs_issuer: false });
    let (status, receipt_handle) = match settle(&session, topic, group, &request.receipt_handle, change).await {
        Ok(receipt) => (Status::ok(), Receipt { is_renewed: false, ..receipt }.to_string()),
        // Java's SDK takes the handle of a refusal, too.
        Err(status) => (status, request.receipt_handle),
    };
    Ok(v2::ChangeInvisibleDurationResponse { status: Some(status), receipt_handle })
}

pub async fn dead_letter(arrival: Arrival, request: v2::ForwardMessageToDeadLetterQueueRequest) -> Result<(), Status> {
    let (topic, group) = (topic_name(&request.topic)?, group_name(&request.group)?);
    let session = arrival.admit_consumer(request::CONSUMER_SEND_MSG_BACK, topic, group).await?;
    settle(&session, topic, group, &request.receipt_handle, Settlement::DeadLetter).await.map(drop)
}

/// Ends the renewal of a message, and settles it. Returns the receipt that counts from now on.
async fn settle(
    session: &Session,
    topic: &str,
    group: &str,
    handle: &str,
    settlement: Settlement,
) -> Result<Receipt, Status> {
    let invalid = |why: &str| Code::InvalidReceiptHandle.because(why);
    let receipt =
        Receipt::parse(handle).ok_or_else(|| invalid("pass on the receipt handle that came with the message"))?;
    let deliveries = &session.renewals.deliveries;
    let held = || Held { handle: handle.to_owned(), topic: topic.to_owned(), group: group.to_owned() };
    let renewed = receipt.is_renewed.then(held);
    if let Some(message) = &renewed {
        deliveries.lock().begin_settling(monotonic_ms(), message);
    }
    // The master is told all the same, because its clock decides.
    let has_expired = receipt.has_expired(wall_ms());
    let outcome = session.settle(group, topic, &receipt, settlement).await;
    if let Some(message) = renewed.filter(|_| outcome.is_ok()) {
        deliveries.lock().end_settling(&message);
    }
    match outcome {
        Ok(_) if has_expired => Err(invalid("the message's invisible time was over, so it may be delivered again")),
        Ok(changed) => Ok(Receipt { handle: changed.unwrap_or(receipt.handle), ..receipt }),
        // A push consumer repeats the call for ever unless it gets this code.
        Err(status) if matches!(status.code(), Code::BadRequest | Code::TopicNotFound) => Err(invalid(status.why())),
        Err(status) => Err(status),
    }
}
