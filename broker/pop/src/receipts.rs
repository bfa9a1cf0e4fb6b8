//! What consumers say about the messages that they have popped: they acknowledge them, ask for more time, or give
//! them up.

use crate::check::{check_set, is_light_queue};
use crate::queue::receipts::{Issuer, Receipt, ReceiptOutcome};
use crate::state::{HeldPops, PopState};
use crate::{Master, Pops};
use catalog::{Catalog, InFlight, NotReplicated};
use config::error::{OperationError, topic_missing};
use config::quotas::LongWork;
use groups::GroupQueue;
use node::clock::wall_ms;
use proto::body::{BatchAck, BatchAckRequest};
use proto::light_queue;
use proto::pop::{ORDER_REVIVE_QUEUE, ReceiptHandle, marked_topic};
use proto::topic::{is_brokers_group, validate_group};
use queues::{Eventual, Outcome, Queues, Replica};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// Messages that one request may acknowledge.
const MAX_IN_BATCH: usize = 100_000;
/// Messages that are acknowledged under one lock. All other pops wait meanwhile.
const MAX_AT_ONCE: usize = 256;
/// Bytes up to which a batch may be served at once. The acknowledgements of one pop have some hundred.
const SMALL_BATCH: usize = 4 * 1024;
/// How long a message stays invisible for its copy to become a dead letter, in ms.
const DEAD_LETTER_MS: i64 = 5_000;
/// How long a receipt waits until a new master knows what is in flight.
const LOADING_TIMEOUT: Duration = Duration::from_secs(3);

/// A message as the consumer names it that has popped it.
#[derive(Clone)]
pub struct PoppedMessage {
    pub group: String,
    /// This may be a retry topic.
    pub topic: String,
    pub lite_topic: Option<String>,
    pub queue_id: i32,
    pub offset: i64,
    /// The text of its [`ReceiptHandle`].
    pub handle: String,
}

#[derive(Clone, Copy, Default)]
pub struct TimeChange {
    pub invisible_ms: i64,
    /// Whether the next delivery does not count as an attempt.
    pub is_suspended: bool,
    /// Whether only the master that has issued the handle may renew it.
    pub needs_issuer: bool,
}

impl Pops {
    pub fn ack(self: &Arc<Self>, message: PoppedMessage) -> Outcome<()> {
        self.when_loaded(move |pops, state| ack_one(pops, state, &message))
    }

    /// Responds to a usual batch at once. Others go to a blocking thread: they may name messages of many old queues,
    /// whose store times are on the disk.
    /// `read` decodes the request of `size` bytes, which takes long, too.
    pub fn ack_batch(
        self: &Arc<Self>,
        from: IpAddr,
        size: usize,
        read: impl Fn() -> Result<BatchAckRequest, OperationError> + Send + 'static,
    ) -> Outcome<()> {
        let master = self.as_master()?;
        if size <= SMALL_BATCH
            && let Some(state) = &master.state.load_full()
        {
            let acks = check_batch(&self.replica, read()?)?;
            if is_quick(state, &acks) {
                ack_some(self, state, &acks);
                return Ok(Eventual::confirmed(&state.tables, ()));
            }
        }
        let pops = self.clone();
        Eventual::later(async move {
            let state = master.until_loaded().await?;
            let tables = state.tables.clone();
            let working = pops.clone();
            let ack = move || check_batch(&working.replica, read()?).map(|acks| ack_some(&working, &state, &acks));
            pops.replica.quotas.computed(LongWork::Offsets, Some(from), ack).await??;
            Eventual::confirmed(&tables, ()).wait().await
        })
    }

    /// The handle stays valid, so a change may be retried, and its response be lost. The result has the new time.
    pub fn change_invisible_time(self: &Arc<Self>, message: PoppedMessage, time: TimeChange) -> Outcome<ReceiptHandle> {
        self.when_loaded(move |pops, state| {
            // As in RocketMQ, a change that comes too late is no error.
            Ok(change(&pops.replica, state, &message, time, Changer::Consumer)?.1)
        })
    }

    /// Changes the invisible time on a consumer's behalf. Fails if the message is not in flight, or if the consumer has
    /// changed its time.
    pub fn renew(self: &Arc<Self>, message: PoppedMessage, time: TimeChange) -> Outcome<()> {
        self.when_loaded(move |pops, state| {
            let pop_time = handle(&pops.replica, &message.handle)?.pop_time;
            let is_inherited = || state.with_table(|table| table.is_inherited(pop_time));
            // An earlier master may have had an acknowledgement that this one lacks, unless responses wait for slaves.
            let needs_issuer = time.needs_issuer && !state.tables.confirms_updates();
            if needs_issuer && (state.issuer(pop_time, || None) != Issuer::ThisMaster || is_inherited()) {
                return Err(OperationError::MessageMissing("an earlier master has issued this handle".into()));
            }
            match change(&pops.replica, state, &message, time, Changer::Renewal)? {
                (ReceiptOutcome::Done, _) => Ok(()),
                _ => Err(OperationError::MessageMissing("the message is not in flight under this handle".into())),
            }
        })
    }

    /// Copies a message to its group's dead-letter topic, and acknowledges it once the copy is confirmed (S3). A
    /// message that is not in flight stays as it is, so a retried request makes no second copy.
    pub fn dead_letter(self: &Arc<Self>, message: PoppedMessage) -> Outcome<()> {
        let (pops, master) = (self.clone(), self.as_master()?);
        Eventual::later(async move {
            let state = master.until_loaded().await?;
            let queue = popped_from(&pops.replica, &message)?;
            let hold = TimeChange { invisible_ms: DEAD_LETTER_MS, ..TimeChange::default() };
            if change(&pops.replica, &state, &message, hold, Changer::Consumer)?.0 != ReceiptOutcome::Done {
                return Eventual::confirmed(&state.tables, ()).wait().await;
            }
            let offset = pops.replica.queues.get(&queue.topic, queue.queue_id).position(message.offset).await?;
            let offset = offset.ok_or_else(|| OperationError::MessageMissing("the message has expired".into()))?;
            let is_popped = |queue: &GroupQueue| pops.in_flight_in(&queue.group, &queue.topic, queue.queue_id) > 0;
            pops.retries.copy_to_dead_letters(message.group.clone(), offset, &is_popped).await?;
            ack_one(&pops, &state, &message)?;
            Eventual::confirmed(&state.tables, ()).wait().await
        })
    }

    /// Acts at once, or when a new master knows what is in flight. Responds when the slaves have the result.
    fn when_loaded<T: Send + 'static>(
        self: &Arc<Self>,
        operation: impl FnOnce(&Pops, &PopState) -> Result<T, OperationError> + Send + 'static,
    ) -> Outcome<T> {
        let master = self.as_master()?;
        if let Some(state) = master.state.load_full() {
            return Ok(Eventual::confirmed(&state.tables, operation(self, &state)?));
        }
        let pops = self.clone();
        Eventual::later(async move {
            let state = master.until_loaded().await?;
            Eventual::confirmed(&state.tables, operation(&pops, &state)?).wait().await
        })
    }
}

impl Master {
    async fn until_loaded(&self) -> Result<Arc<PopState>, OperationError> {
        let loaded = self.loaded.notified();
        if self.state.load().is_none() {
            let _or_late = tokio::time::timeout(LOADING_TIMEOUT, self.mastership.while_it_lasts(loaded)).await;
        }
        if !self.mastership.lasts() {
            return Err(NotReplicated::Deposed.into());
        }
        let why = "this replica does not know yet what is in flight";
        self.state.load_full().ok_or_else(|| OperationError::Unavailable(why.into()))
    }
}

fn ack_one(pops: &Pops, state: &PopState, message: &PoppedMessage) -> Result<(), OperationError> {
    let replica = &pops.replica;
    let handle = handle(replica, &message.handle)?;
    let queue = popped_from(replica, message)?;
    let (min, max) = replica.queues.get(&queue.topic, queue.queue_id).bounds().unwrap_or((0, 0));
    if !(min..=max).contains(&message.offset) {
        return Err(OperationError::MessageMissing(illegal_offset(&queue, message.offset, min, max)));
    }
    let outcomes = acknowledge(
        &replica.catalog,
        &pops.held,
        state,
        &queue,
        &[receipt(&replica.queues, state, &queue, message.offset, &handle)],
        &handle,
    );
    if outcomes.contains(&ReceiptOutcome::Unknown) && handle.revive_queue_id == ORDER_REVIVE_QUEUE {
        return Err(OperationError::IllegalMessage(illegal_offset(&queue, message.offset, min, max)));
    }
    // As in RocketMQ, an acknowledgement that comes too late is no error.
    Ok(())
}

fn check_batch(replica: &Replica, request: BatchAckRequest) -> Result<Vec<BatchAck>, OperationError> {
    if request.acks.is_empty() {
        return Err(OperationError::MessageMissing("the request names no message".into()));
    }
    check_set(replica, &request.broker_name)?;
    // A small request may name millions of messages.
    let messages: usize = request.acks.iter().map(BatchAck::count).sum();
    if messages > MAX_IN_BATCH {
        let remark = format!("a batch of {messages} acknowledgements: want at most {MAX_IN_BATCH}");
        return Err(OperationError::InvalidArgument(remark));
    }
    Ok(request.acks)
}

/// Whether a batch names few messages, and this master has handed out all of them. It then needs no read of the disk.
fn is_quick(state: &PopState, acks: &[BatchAck]) -> bool {
    let is_own = |ack: &BatchAck| state.issuer(ack.pop_time, || None) == Issuer::ThisMaster;
    acks.iter().all(is_own) && acks.iter().map(BatchAck::count).sum::<usize>() <= MAX_AT_ONCE
}

/// Skips what cannot be acknowledged, as RocketMQ does.
fn ack_some(pops: &Pops, state: &PopState, acks: &[BatchAck]) {
    let replica = &pops.replica;
    for ack in acks {
        let Some(offsets) = ack.offsets() else { continue };
        let topic = marked_topic(&ack.consumer_group, &ack.topic, &ack.mark);
        let queue = topic.and_then(|topic| queue(replica, &topic, &ack.consumer_group, ack.queue_id).ok());
        let Some(queue) = queue else { continue };
        let handle = ReceiptHandle {
            pop_time: ack.pop_time,
            invisible_ms: ack.invisible_time,
            revive_queue_id: ack.revive_queue_id,
        };
        let (min, max) = replica.queues.get(&queue.topic, queue.queue_id).bounds().unwrap_or((0, 0));
        let offsets: Vec<i64> = offsets.into_iter().filter(|offset| (min..=max).contains(offset)).collect();
        // All were stored before they were popped together, so one read of the log tells who has issued the handle.
        let Some(last) = offsets.last().map(|offset| receipt(&replica.queues, state, &queue, *offset, &handle)) else {
            continue;
        };
        for some in offsets.chunks(MAX_AT_ONCE) {
            let receipts: Vec<Receipt> = some.iter().map(|offset| Receipt { offset: *offset, ..last }).collect();
            acknowledge(&replica.catalog, &pops.held, state, &queue, &receipts, &handle);
        }
    }
}

/// Acknowledges messages of one queue. Returns what became of each, or nothing if the group has no offset there.
fn acknowledge(
    catalog: &Catalog,
    held_pops: &HeldPops,
    state: &PopState,
    queue: &GroupQueue,
    receipts: &[Receipt],
    handle: &ReceiptHandle,
) -> Vec<ReceiptOutcome> {
    let outcomes = state.with_offset(catalog, queue, |table, committed| match committed {
        Some(committed) => table.ack(queue, committed, receipts),
        None => Vec::new(),
    });
    if outcomes.contains(&ReceiptOutcome::Done) && handle.revive_queue_id == ORDER_REVIVE_QUEUE {
        // The next messages of the queue may be free now.
        held_pops.wake(queue);
    }
    outcomes
}

#[derive(PartialEq)]
enum Changer {
    Consumer,
    Renewal,
}

fn change(
    replica: &Replica,
    state: &PopState,
    message: &PoppedMessage,
    time: TimeChange,
    changer: Changer,
) -> Result<(ReceiptOutcome, ReceiptHandle), OperationError> {
    let handle = handle(replica, &message.handle)?;
    let queue = popped_from(replica, message)?;
    let (min, max) = replica.queues.get(&queue.topic, queue.queue_id).bounds().unwrap_or((0, 0));
    if !(min..max).contains(&message.offset) {
        return Err(OperationError::MessageMissing(illegal_offset(&queue, message.offset, min, max)));
    }
    let now = wall_ms();
    let visible_at = now.saturating_add(time.invisible_ms.max(0));
    let in_order = handle.revive_queue_id == ORDER_REVIVE_QUEUE;
    let (is_suspended, is_timed_by_consumer) = (time.is_suspended, changer == Changer::Consumer);
    let changed = InFlight { pop_time: now, visible_at, is_suspended, is_timed_by_consumer, ..InFlight::default() };
    let receipt = receipt(&replica.queues, state, &queue, message.offset, &handle);
    let outcome = state.with_offset(&replica.catalog, &queue, |table, committed| {
        let committed = committed?;
        if in_order {
            table.keep_order(&queue, committed);
        }
        Some(table.change(&queue, committed, receipt, changed))
    });
    let invisible_ms = visible_at.saturating_sub(handle.pop_time);
    Ok((outcome.unwrap_or(ReceiptOutcome::Unknown), ReceiptHandle { invisible_ms, ..handle }))
}

fn receipt(queues: &Queues, state: &PopState, queue: &GroupQueue, offset: i64, handle: &ReceiptHandle) -> Receipt {
    let stored = || queues.get(&queue.topic, queue.queue_id).local_time(offset);
    Receipt { offset, pop_time: handle.pop_time, issuer: state.issuer(handle.pop_time, stored) }
}

/// The queue from which a message was popped.
fn popped_from(replica: &Replica, message: &PoppedMessage) -> Result<GroupQueue, OperationError> {
    let PoppedMessage { group, topic, lite_topic, queue_id, .. } = message;
    let Some(name) = lite_topic else { return queue(replica, topic, group, *queue_id) };
    let light = light_queue::of_lite_topic(topic, name).filter(|name| replica.has_queue(name, light_queue::QUEUE_ID));
    let light = light.ok_or_else(|| topic_missing(name))?;
    Ok(GroupQueue { topic: light.into(), group: group.as_str().into(), queue_id: light_queue::QUEUE_ID })
}

/// The queue may be one that its topic had when the message was popped.
fn queue(replica: &Replica, topic: &str, group: &str, queue_id: i32) -> Result<GroupQueue, OperationError> {
    if group.len() > proto::topic::MAX_RETRY_TOPIC {
        return Err(OperationError::InvalidArgument(format!("no group has a name of {} bytes", group.len())));
    }
    if is_brokers_group(group) {
        return Err(OperationError::Forbidden(format!("the offsets of {group} are the broker's own progress")));
    }
    if is_light_queue(&replica.catalog, &replica.config, topic) && replica.has_queue(topic, queue_id) {
        // With an `@` the group would name the offset of another queue.
        validate_group(group).map_err(|why| OperationError::InvalidArgument(why.to_string()))?;
        return Ok(GroupQueue { topic: topic.into(), group: group.into(), queue_id });
    }
    let settings = replica.catalog.settings();
    let (name, config) = settings.topics.entry(topic).ok_or_else(|| topic_missing(topic))?;
    let queues = config.config.read_queue_nums;
    if !replica.has_queue(topic, queue_id) {
        let remark = format!("queueId[{queue_id}] is illegal, topic:[{topic}] topicConfig.readQueueNums:[{queues}]");
        return Err(OperationError::IllegalMessage(remark));
    }
    Ok(GroupQueue { topic: name.clone(), group: group.into(), queue_id })
}

/// Call this before other checks: topic and offset of another broker set mean nothing here.
fn handle(replica: &Replica, text: &str) -> Result<ReceiptHandle, OperationError> {
    check_set(replica, ReceiptHandle::broker_set(text).unwrap_or_default())?;
    let unreadable = || OperationError::Failed("extraInfo is no receipt handle: pass on the property POP_CK".into());
    ReceiptHandle::parse(text).ok_or_else(unreadable)
}

fn illegal_offset(queue: &GroupQueue, offset: i64, min: i64, max: i64) -> String {
    format!("offset is illegal, key:{}@{}, commit:{offset}, store:{min}~{max}", queue.topic, queue.queue_id)
}
