//! Handles what consumers say about the messages that they have popped: ACK_MESSAGE (200051), BATCH_ACK_MESSAGE
//! (200151) and CHANGE_MESSAGE_INVISIBLETIME (200053).

use super::check::check_set;
use crate::broker::Broker;
use crate::pop::progress::InFlight;
use crate::pop::queue::{Issuer, Receipt, ReceiptOutcome};
use crate::pop::table::GroupQueue;
use crate::rpc::topics::has_queue;
use crate::rpc::{Answer, LongWork, body, computed, header, refuse, success, topic_missing};
use node::clock::wall_ms;
use node::remoting::Reply;
use proto::body::{BatchAck, BatchAckRequest};
use proto::code::response;
use proto::header::{AckMessageRequest, ChangeInvisibleTimeRequest, ChangeInvisibleTimeResponse};
use proto::pop::{ORDER_REVIVE_QUEUE, ReceiptHandle, marked_topic};
use proto::topic::is_brokers_group;
use proto::{Command, light_queue};
use std::net::IpAddr;
use std::sync::Arc;

/// Messages that one request may acknowledge.
const MOST_IN_BATCH: usize = 100_000;
/// Messages that are acknowledged under one lock. All other pops wait meanwhile.
const MOST_AT_ONCE: usize = 256;
/// Most bytes of a batch that may be answered at once. The acknowledgements of one pop have some hundred.
const SMALL_BATCH: usize = 4 * 1024;

pub(in crate::rpc) fn ack(broker: &Arc<Broker>, command: Command) -> Reply {
    when_loaded(broker, command, ack_one)
}

/// Answers a usual batch at once. Others go to a blocking thread: they may name messages of many old queues, whose
/// store times are on the disk.
pub(in crate::rpc) fn ack_batch(broker: &Arc<Broker>, from: IpAddr, command: Command) -> Reply {
    if command.body.len() <= SMALL_BATCH && broker.pops.is_loaded(broker) {
        match read_batch(broker, &command) {
            Ok(acks) if is_quick(broker, &acks) => return Reply::Now(ack_some(broker, &acks)),
            Ok(_) => {}
            Err(refused) => return Reply::Now(refused),
        }
    }
    let broker = broker.clone();
    Reply::Later(Box::pin(async move {
        if !broker.pops.wait_loaded(&broker).await {
            return not_loaded();
        }
        let working = broker.clone();
        let ack = move || read_batch(&working, &command).map(|acks| ack_some(&working, &acks));
        computed(&broker, LongWork::Offsets, Some(from), ack).await.flatten().unwrap_or_else(|refused| refused)
    }))
}

pub(in crate::rpc) fn change_invisible_time(broker: &Arc<Broker>, command: Command) -> Reply {
    when_loaded(broker, command, change)
}

/// Answers at once, or when a new master knows what is in flight.
fn when_loaded(broker: &Arc<Broker>, command: Command, answer: fn(&Broker, &Command) -> Answer) -> Reply {
    if broker.pops.is_loaded(broker) {
        return Reply::Now(answer(broker, &command).unwrap_or_else(|refused| refused));
    }
    let broker = broker.clone();
    Reply::Later(Box::pin(async move {
        match broker.pops.wait_loaded(&broker).await {
            true => answer(&broker, &command).unwrap_or_else(|refused| refused),
            false => not_loaded(),
        }
    }))
}

fn not_loaded() -> Command {
    refuse(response::SERVICE_NOT_AVAILABLE, "this replica does not know yet what is in flight")
}

fn ack_one(broker: &Broker, command: &Command) -> Answer {
    let request: AckMessageRequest = header(command)?;
    let handle = handle(broker, &request.extra_info)?;
    let queue = popped_from(broker, command, &request.topic, &request.consumer_group, request.queue_id)?;
    let (min, max) = broker.store.queue_bounds(&queue.topic, queue.queue_id).unwrap_or((0, 0));
    if !(min..=max).contains(&request.offset) {
        return Err(refuse(response::NO_MESSAGE, illegal_offset(&queue, request.offset, min, max)));
    }
    let outcomes = acknowledge(broker, &queue, &[receipt(broker, &queue, request.offset, &handle)], &handle);
    if outcomes.contains(&ReceiptOutcome::Unknown) && handle.revive_queue_id == ORDER_REVIVE_QUEUE {
        return Err(refuse(response::MESSAGE_ILLEGAL, illegal_offset(&queue, request.offset, min, max)));
    }
    // As in RocketMQ, an acknowledgement that comes too late is no error.
    Ok(success())
}

fn read_batch(broker: &Broker, command: &Command) -> Result<Vec<BatchAck>, Command> {
    let request: BatchAckRequest = if command.body.is_empty() { Default::default() } else { body(command)? };
    if request.acks.is_empty() {
        return Err(refuse(response::NO_MESSAGE, "the request names no message"));
    }
    check_set(broker, &request.broker_name)?;
    // A small request may name millions of messages.
    let messages: usize = request.acks.iter().map(BatchAck::count).sum();
    if messages > MOST_IN_BATCH {
        let remark = format!("a batch of {messages} acknowledgements: want at most {MOST_IN_BATCH}");
        return Err(refuse(response::INVALID_PARAMETER, remark));
    }
    Ok(request.acks)
}

/// Whether a batch names few messages, and this master has handed out all of them. It then needs no look at the disk.
fn is_quick(broker: &Broker, acks: &[BatchAck]) -> bool {
    let is_own = |it: &BatchAck| broker.pops.issuer(it.pop_time, || None) == Issuer::ThisMaster;
    acks.iter().all(is_own) && acks.iter().map(BatchAck::count).sum::<usize>() <= MOST_AT_ONCE
}

/// Skips what cannot be acknowledged, as RocketMQ does.
fn ack_some(broker: &Broker, acks: &[BatchAck]) -> Command {
    for ack in acks {
        let Some(offsets) = ack.offsets() else { continue };
        let topic = marked_topic(&ack.consumer_group, &ack.topic, &ack.mark);
        let queue = topic.and_then(|it| queue(broker, &it, &ack.consumer_group, ack.queue_id).ok());
        let Some(queue) = queue else { continue };
        let handle = ReceiptHandle {
            pop_time: ack.pop_time,
            invisible_ms: ack.invisible_time,
            revive_queue_id: ack.revive_queue_id,
        };
        let (min, max) = broker.store.queue_bounds(&queue.topic, queue.queue_id).unwrap_or((0, 0));
        let offsets: Vec<i64> = offsets.into_iter().filter(|it| (min..=max).contains(it)).collect();
        // All were stored before they were popped together, so one look at the log tells who has issued the handle.
        let Some(last) = offsets.last().map(|it| receipt(broker, &queue, *it, &handle)) else { continue };
        for some in offsets.chunks(MOST_AT_ONCE) {
            let receipts: Vec<Receipt> = some.iter().map(|offset| Receipt { offset: *offset, ..last }).collect();
            acknowledge(broker, &queue, &receipts, &handle);
        }
    }
    success()
}

/// Acknowledges messages of one queue. Returns what became of each, or nothing if the group has no offset there.
fn acknowledge(
    broker: &Broker,
    queue: &GroupQueue,
    receipts: &[Receipt],
    handle: &ReceiptHandle,
) -> Vec<ReceiptOutcome> {
    let outcomes = broker.pops.with_offset(&broker.metadata, queue, |table, committed| match committed {
        Some(committed) => table.ack(queue, committed, receipts),
        None => Vec::new(),
    });
    if outcomes.contains(&ReceiptOutcome::Done) && handle.revive_queue_id == ORDER_REVIVE_QUEUE {
        // The next messages of the queue may be free now.
        broker.pops.wake(queue);
    }
    outcomes
}

fn change(broker: &Broker, command: &Command) -> Answer {
    let request: ChangeInvisibleTimeRequest = header(command)?;
    let handle = handle(broker, &request.extra_info)?;
    let queue = popped_from(broker, command, &request.topic, &request.consumer_group, request.queue_id)?;
    let (min, max) = broker.store.queue_bounds(&queue.topic, queue.queue_id).unwrap_or((0, 0));
    if !(min..max).contains(&request.offset) {
        return Err(refuse(response::NO_MESSAGE, illegal_offset(&queue, request.offset, min, max)));
    }
    let now = wall_ms();
    let visible_at = now.saturating_add(request.invisible_time.max(0));
    // A message that is popped in order keeps its handle.
    let in_order = handle.revive_queue_id == ORDER_REVIVE_QUEUE;
    let pop_time = if in_order { handle.pop_time } else { now };
    let changed = InFlight { pop_time, visible_at, attempts: 0, is_suspended: request.suspend == Some(true) };
    let receipt = receipt(broker, &queue, request.offset, &handle);
    broker.pops.with_offset(&broker.metadata, &queue, |table, committed| {
        let committed = committed?;
        if in_order {
            table.keep_order(&queue, committed);
        }
        Some(table.change(&queue, committed, receipt, changed))
    });
    let revive_queue_id = handle.revive_queue_id;
    let invisible_time = visible_at.saturating_sub(pop_time);
    let answer = ChangeInvisibleTimeResponse { pop_time, invisible_time, revive_queue_id };
    Ok(success().with_header(&answer))
}

fn receipt(broker: &Broker, queue: &GroupQueue, offset: i64, handle: &ReceiptHandle) -> Receipt {
    let stored = || broker.store.store_time(&queue.topic, queue.queue_id, offset);
    Receipt { offset, pop_time: handle.pop_time, issuer: broker.pops.issuer(handle.pop_time, stored) }
}

/// The queue from which a message was popped. A field of its own names a lite topic.
fn popped_from(
    broker: &Broker,
    command: &Command,
    topic: &str,
    group: &str,
    queue_id: i32,
) -> Result<GroupQueue, Command> {
    let lite_topic = command.ext.get(light_queue::LITE_TOPIC_FIELD).filter(|it| !it.is_empty());
    let Some(name) = lite_topic else { return queue(broker, topic, group, queue_id) };
    let light = light_queue::of_lite_topic(topic, name).filter(|it| has_queue(broker, it, light_queue::QUEUE_ID));
    let light = light.ok_or_else(|| topic_missing(name))?;
    Ok(GroupQueue { topic: light.into(), group: group.into(), queue_id: light_queue::QUEUE_ID })
}

/// The queue may be one that its topic had when the message was popped.
fn queue(broker: &Broker, topic: &str, group: &str, queue_id: i32) -> Result<GroupQueue, Command> {
    if group.len() > proto::topic::MAX_RETRY_TOPIC {
        return Err(refuse(response::INVALID_PARAMETER, format!("no group has a name of {} bytes", group.len())));
    }
    if is_brokers_group(group) {
        return Err(refuse(response::NO_PERMISSION, format!("the offsets of {group} are the broker's own progress")));
    }
    let settings = broker.metadata.settings();
    let (name, config) = settings.topics.entry(topic).ok_or_else(|| topic_missing(topic))?;
    let queues = config.config.read_queue_nums;
    if !has_queue(broker, topic, queue_id) {
        let remark = format!("queueId[{queue_id}] is illegal, topic:[{topic}] topicConfig.readQueueNums:[{queues}]");
        return Err(refuse(response::MESSAGE_ILLEGAL, remark));
    }
    Ok(GroupQueue { topic: name.clone(), group: group.into(), queue_id })
}

/// Call it before other checks: topic and offset of another broker set mean nothing here.
fn handle(broker: &Broker, text: &str) -> Result<ReceiptHandle, Command> {
    check_set(broker, ReceiptHandle::broker_set(text).unwrap_or_default())?;
    let unreadable = || refuse(response::SYSTEM_ERROR, "extraInfo is no receipt handle: pass on the property POP_CK");
    ReceiptHandle::parse(text).ok_or_else(unreadable)
}

fn illegal_offset(queue: &GroupQueue, offset: i64, min: i64, max: i64) -> String {
    format!("offset is illegal, key:{}@{}, commit:{offset}, store:{min}~{max}", queue.topic, queue.queue_id)
}
