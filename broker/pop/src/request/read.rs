//! Takes messages for a pop from the queues of its topic and of the group's retry topics.

use super::{Pop, end_slice, is_end_of_slice, lite};
use crate::Pops;
use crate::check::PoppedTopic;
use crate::message::with_handle;
use crate::queue::{PopOrder, ReadMessages};
use crate::receipts::PoppedMessage;
use crate::state::{HeldPops, PopState};
use crate::table::Read;
use bytes::BytesMut;
use config::counters::statistics::QueueRead;
use groups::{
    Begun, GroupQueue, OtherMembers, OwnRetries, PullDecision, PullOutcome, Reader, YoungQueues, decide,
    master_authority,
};
use node::clock::wall_ms;
use proto::light_queue;
use proto::message::{QUEUE_ID, QUEUE_OFFSET, Record};
use proto::pop::OffsetInfo;
use proto::topic::RETRY_PREFIX;
use queues::{GetResult, MessageFilter, PopPermit, Queues, ReadLimit, Replica};
use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use tokio::time::Instant;

/// Reads of one pop that may find only unwanted messages. Then other requests get their turn.
const MAX_FILTERED_READS: usize = 16;
/// They also get their turn when the pop's filter has examined this many bytes.
const MAX_EXAMINED: usize = 4 << 20;

/// What a pop has taken.
#[derive(Default)]
pub(super) struct Popped {
    pub(super) pop_time: i64,
    pub(super) body: BytesMut,
    messages: usize,
    /// Reads that have found only unwanted messages.
    filtered_reads: usize,
    /// Bytes that the filter has examined.
    examined: usize,
    pub(super) info: OffsetInfo,
    /// Messages that are left in the queues.
    pub(super) rest: i64,
    /// The queues in which they are.
    left: Vec<GroupQueue>,
    /// Whether a queue was not read to its end, although nothing was found.
    pub(super) is_unfinished: bool,
    /// Whether there are messages, but no memory for the response.
    pub(super) lacks_memory: bool,
    /// Whether a queue was not read, because the response would fail or the order of a message group would break.
    pub(super) is_held_up: bool,
    /// Whether the topic's queues were not read, because the group has yet to begin there.
    is_new_group: bool,
    /// Whether the group has got its first offset in a queue.
    pub(super) has_begun: bool,
    pub(super) other_members: OtherMembers,
    /// Taken, and not in the response. See [`super::exhausted`].
    pub(super) exhausted: Vec<PoppedMessage>,
    /// Only while there are messages to respond with.
    _permit: Option<PopPermit>,
}

impl Popped {
    pub(super) fn has_messages(&self) -> bool {
        self.messages > 0
    }

    /// Leaves the other messages to waiting pops. Pops that have found nothing would wake each other without end.
    pub(super) fn wake_others(&mut self, held_pops: &HeldPops) {
        let left = std::mem::take(&mut self.left);
        if self.has_messages() {
            left.iter().for_each(|queue| held_pops.wake(queue));
        }
    }

    fn leave(&mut self, queue: &GroupQueue, messages: i64) {
        if messages > 0 {
            self.rest += messages;
            self.left.push(queue.clone());
        }
    }
}

/// Adds up the bytes that a filter examines.
struct MeteredFilter<'a> {
    filter: &'a dyn MessageFilter,
    examined: &'a Cell<usize>,
}

impl MessageFilter for MeteredFilter<'_> {
    fn wants_tags(&self, tags_code: i64) -> bool {
        self.filter.wants_tags(tags_code)
    }

    fn wants_record(&self, record: &[u8], examined: &mut usize) -> bool {
        let before = *examined;
        let is_wanted = self.filter.wants_record(record, examined);
        self.examined.set(self.examined.get() + *examined - before);
        is_wanted
    }
}

/// A queue that only this pop reads at present.
struct Claim<'a> {
    state: Arc<PopState>,
    queue: &'a GroupQueue,
    from: i64,
}

/// What to do with a queue after a read.
#[derive(PartialEq, Eq)]
enum Next {
    ReadAgain,
    Leave,
}

impl Pop {
    /// Takes the messages that are in flight under this pop's attempt id. Its client has not got the response with
    /// them.
    pub(super) fn read_again(&self, pops: &Pops) -> Popped {
        let mut popped = Popped { pop_time: wall_ms(), ..Popped::default() };
        let (PopOrder::InOrder { attempt_id: Some(_) }, Some(state)) = (&self.order, self.state()) else {
            return popped;
        };
        let topics = self.topics(pops);
        let batches = state.with_table(|table| table.batches_of_attempt(&topics, &self.from.group, &self.order));
        popped.other_members = self.other_members(pops);
        // The handles of the lost response must not work any more.
        popped.pop_time = batches.iter().map(|batch| batch.pop_time + 1).fold(popped.pop_time, i64::max);
        for batch in batches {
            self.read_up_to(pops, batch.queue, batch.messages, &self.order, &mut popped);
        }
        self.filter.shrink();
        popped
    }

    /// Lets the messages come again that an earlier attempt of this pop has taken.
    fn give_back_lost(&self, pops: &Pops, state: &PopState) {
        let Some(id) = self.request.id.filter(|_| self.request.is_repeat) else { return };
        self.gives_back.call_once(|| {
            let topics = self.topics(pops);
            state.with_table(|table| table.give_back(&topics, &self.from.group, id, wall_ms()));
        });
    }

    /// All topics whose messages this pop may take.
    fn topics(&self, pops: &Pops) -> Vec<Arc<str>> {
        match &self.lite {
            Some(client) => lite::readable_queues(pops, client),
            None => self
                .from
                .retry_topics(&pops.replica)
                .into_iter()
                .map(Arc::from)
                .chain([self.from.topic.clone()])
                .collect(),
        }
    }

    /// Takes up to the wanted number of messages.
    pub(super) async fn read(&self, pops: &Arc<Pops>) -> Popped {
        let mut may_begin = true;
        loop {
            let popped = self.read_queues(pops).await;
            if !popped.is_new_group || popped.has_messages() || !std::mem::take(&mut may_begin) {
                return popped;
            }
            let young = match pops.replica.live().init_pop_offset_by_check_msg_in_mem {
                true => YoungQueues::Whole,
                false => YoungQueues::OnlyNewMessages,
            };
            // The box keeps the future of every other pop small.
            if Box::pin(pops.groups.begin_in_topic(&self.from.group, &self.from.topic, young)).await.is_err() {
                return Popped { is_held_up: true, ..Popped::default() };
            }
        }
    }

    fn other_members(&self, pops: &Pops) -> OtherMembers {
        OtherMembers::of(&pops.groups, self.caller.id(), &self.from.group, &self.from.topic, &self.filter)
    }

    /// Messages whose response fails stay invisible, and lose an attempt. So none is taken while that is likely.
    async fn read_queues(&self, pops: &Arc<Pops>) -> Popped {
        if let Some(state) = self.state()
            && !state.tables.slaves_respond().await
        {
            return Popped { is_held_up: true, ..Popped::default() };
        }
        let Some(permit) = pops.replica.begin_pop().await else {
            return Popped { is_held_up: true, ..Popped::default() };
        };
        let popped = self.take_from_queues(pops).await;
        Popped { _permit: popped.has_messages().then_some(permit), ..popped }
    }

    /// A share of the pops begins with the retry topics (`popFromRetryProbability`), so that neither kind of message
    /// waits for the end of the other.
    async fn take_from_queues(&self, pops: &Arc<Pops>) -> Popped {
        let replica = &pops.replica;
        let mut popped = Popped { pop_time: wall_ms(), other_members: self.other_members(pops), ..Popped::default() };
        let Some(state) = self.state() else { return popped };
        self.give_back_lost(pops, &state);
        if let Some(client) = &self.lite {
            self.read_lite_topics(pops, client, &mut popped).await;
            return popped;
        }
        // A pop in order makes no retries, but an operator may have sent a dead letter again.
        let retries = self.from.retry_topics(replica);
        pops.groups.retry_readers().pops(&self.from.group, &self.from.topic);
        let by_priority = self.order == PopOrder::Any && self.from.priority_factor.is_some_and(by_chance);
        let retries_first = by_chance(match by_priority {
            true => replica.live().pop_from_retry_probability_for_priority,
            false => replica.live().pop_from_retry_probability,
        });
        if retries_first {
            self.read_retries(pops, &retries, &mut popped).await;
        }
        match self.request.queue_id {
            any if any < 0 && by_priority => self.read_by_priority(pops, &mut popped).await,
            any if any < 0 => self.read_all(pops, &self.from.topic, self.from.queues, &mut popped).await,
            queue_id => self.read_queue(pops, &self.from.topic, queue_id, &mut popped),
        }
        if !retries_first {
            self.read_retries(pops, &retries, &mut popped).await;
        }
        self.bury_exhausted(pops, std::mem::take(&mut popped.exhausted));
        self.filter.shrink();
        popped
    }

    async fn read_retries(&self, pops: &Pops, retry_topics: &[String], popped: &mut Popped) {
        for retry_topic in retry_topics {
            let known = {
                let settings = pops.replica.catalog.settings();
                settings.topics.entry(retry_topic).map(|(name, it)| (name.clone(), it.config.read_queue_nums))
            };
            if let Some((topic, queues)) = known {
                self.read_all(pops, &topic, queues, popped).await;
            }
        }
    }

    /// Begins with a random queue, so that no queue is always the last.
    async fn read_all(&self, pops: &Pops, topic: &Arc<str>, queues: i32, popped: &mut Popped) {
        let first = fastrand::i32(0..queues.max(1));
        self.read_each(pops, topic, (first..queues).chain(0..first), popped).await;
    }

    async fn read_by_priority(&self, pops: &Pops, popped: &mut Popped) {
        let (PoppedTopic { topic, queues, .. }, last_is_highest) = (&self.from, pops.replica.live().priority_order_asc);
        match last_is_highest {
            true => self.read_each(pops, topic, (0..*queues).rev(), popped).await,
            false => self.read_each(pops, topic, 0..*queues, popped).await,
        }
    }

    async fn read_each(&self, pops: &Pops, topic: &Arc<str>, ids: impl Iterator<Item = i32>, popped: &mut Popped) {
        for (at, queue_id) in ids.enumerate() {
            // Another replica may have become the master in the last pause.
            if self.state().is_none() {
                return;
            }
            self.read_queue(pops, topic, queue_id, popped);
            if !self.goes_on(&pops.held, at, popped).await {
                return;
            }
        }
    }

    /// Call this in a loop over queues, after the one at index `queue`. It lets other requests have their turn. False
    /// if the pop has to respond with what it has, because there is no memory to keep that meanwhile.
    pub(super) async fn goes_on(&self, held_pops: &HeldPops, queue: usize, popped: &mut Popped) -> bool {
        if !is_end_of_slice(queue) {
            return true;
        }
        if popped.has_messages() && self.caller.lacks_memory() {
            return false;
        }
        self.filter.shrink();
        popped.wake_others(held_pops);
        let _counted = self.caller.reserve(popped.body.capacity());
        end_slice().await;
        true
    }

    pub(super) fn read_queue(&self, pops: &Pops, topic: &Arc<str>, queue_id: i32, popped: &mut Popped) {
        let queue = GroupQueue { topic: topic.clone(), group: self.from.group.clone(), queue_id };
        self.read_up_to(pops, queue, usize::MAX, &self.order.as_new_attempt(), popped);
    }

    /// `claimed_as` decides whether messages in flight hold this pop up.
    fn read_up_to(&self, pops: &Pops, queue: GroupQueue, max: usize, claimed_as: &PopOrder, popped: &mut Popped) {
        let replica = &pops.replica;
        let GroupQueue { ref topic, queue_id, .. } = queue;
        let max_messages = (self.request.max_messages.max(1) as usize).saturating_sub(popped.messages).min(max);
        let max_bytes = replica.largest_read().saturating_sub(popped.body.len());
        if max_messages == 0 || max_bytes == 0 || popped.lacks_memory {
            // Without an offset, the queue's messages would not count as unread.
            if replica.catalog.offset(&queue.group, topic, queue_id).is_none() {
                self.begin(pops, &queue, popped);
            }
            return popped.leave(&queue, pops.unpopped(&queue, &self.order));
        }
        while popped.filtered_reads < MAX_FILTERED_READS && popped.examined < MAX_EXAMINED {
            let Some(claim) = self.claim(pops, &queue, claimed_as, popped) else { return };
            let (from, authority, began) = (claim.from, master_authority(replica), Instant::now());
            let barrier = self.barrier(replica, &queue).unwrap_or(i64::MAX);
            if from >= barrier {
                claim.state.with_table(|table| table.release(&queue));
                popped.is_held_up = true;
                return;
            }
            let examined = Cell::from_mut(&mut popped.examined);
            let mut found = popped.other_members.read(&self.filter, from, |filter| {
                let filter = MeteredFilter { filter: &OwnRetries { filter, topic, group: &queue.group }, examined };
                let limit = ReadLimit { messages: max_messages, bytes: max_bytes };
                replica.queues.get(topic, queue_id).read(&queue.group, from, limit, &filter)
            });
            if found.next_begin_offset > barrier && from >= found.min_offset {
                found.end_at(from, barrier);
            }
            let (messages, took) = (found.messages.len(), began.elapsed());
            let bytes = found.messages.iter().map(|it| it.len()).sum();
            let read = QueueRead {
                topic,
                group: &queue.group,
                queue_id,
                offset: from,
                next: found.next_begin_offset,
                messages,
                bytes,
                took,
            };
            replica.statistics.pulled(read);
            replica.metrics.got(topic, &queue.group, messages, bytes, took);
            let decision = decide(authority, found.status, from, found.next_begin_offset);
            if self.take(pops, &claim, &found, decision, popped) == Next::Leave {
                return;
            }
            popped.filtered_reads += 1;
        }
        popped.is_unfinished = true;
        popped.leave(&queue, pops.unpopped(&queue, &self.order));
    }

    /// Where the messages of a queue begin that have to wait for earlier ones in other queues.
    fn barrier(&self, replica: &Replica, queue: &GroupQueue) -> Option<i64> {
        if self.order == PopOrder::Any {
            return None;
        }
        replica.catalog.settings().declaration.barrier(
            &queue.topic,
            &replica.config.broker_name,
            queue.queue_id,
            &queue.group,
        )
    }

    /// Where to read. `None` if the queue has nothing for this pop now.
    fn claim<'a>(
        &self,
        pops: &Pops,
        queue: &'a GroupQueue,
        order: &PopOrder,
        popped: &mut Popped,
    ) -> Option<Claim<'a>> {
        let state = self.state()?;
        for _ in 0..2 {
            match pops.claim(&state, queue, order) {
                Read::From(from) => return Some(Claim { state, queue, from }),
                Read::Busy | Read::Blocked | Read::Full => return None,
                Read::NoOffset if self.begin(pops, queue, popped) => {}
                Read::NoOffset => return None,
            }
        }
        None
    }

    /// Lets the group begin at a queue's first message. False if it has to begin in the whole topic first,
    /// or if the table has no room.
    fn begin(&self, pops: &Pops, queue: &GroupQueue, popped: &mut Popped) -> bool {
        let own_queues = (queue.topic == self.from.topic).then_some(self.from.queues);
        let begun = pops.groups.begin_in_queue(queue, self.request.begins_at_end, own_queues);
        popped.is_new_group |= begun == Begun::NeedsWholeTopic;
        popped.has_begun |= begun == Begun::Yes;
        begun == Begun::Yes
    }

    /// Hands out what was found, or passes what is not wanted.
    fn take(
        &self,
        pops: &Pops,
        claim: &Claim<'_>,
        found: &GetResult,
        decision: PullDecision,
        popped: &mut Popped,
    ) -> Next {
        let Claim { ref state, queue, from } = *claim;
        let next = decision.next;
        if decision.outcome == PullOutcome::Found {
            let size: usize = found.messages.iter().map(|it| it.len()).sum();
            if self.caller.admits(popped.body.len() + size) {
                pops.groups.skip_gaps(queue, &found.gaps);
                return self.hand_out(pops, claim, found, popped);
            }
            popped.lacks_memory = true;
            state.with_table(|table| table.release(queue));
            popped.leave(queue, found.max_offset - from);
            return Next::Leave;
        }
        let is_moved = decision.outcome == PullOutcome::Moved;
        pops.groups.skip_gaps(queue, &found.gaps);
        self.note(pops, queue, from..if is_moved { from } else { next }, &[]);
        state.with_table(|table| {
            if is_moved && next != from {
                table.move_into_bounds(queue, from, next);
            }
            match next > from && !is_moved {
                true => {
                    drop(table.hand_out(queue, &self.order, ReadMessages { from, wanted: &[], next, by: None }, 0, 0))
                }
                false => table.release(queue),
            }
        });
        let has_grown = found.max_offset <= from && end(&pops.replica.queues, queue, found) > from;
        if next == from && !has_grown { Next::Leave } else { Next::ReadAgain }
    }

    fn hand_out(&self, pops: &Pops, claim: &Claim<'_>, found: &GetResult, popped: &mut Popped) -> Next {
        let replica = &pops.replica;
        let Claim { ref state, queue, from } = *claim;
        let read = ReadMessages { from, wanted: &found.offsets, next: found.next_begin_offset, by: self.request.id };
        let visible_at = popped.pop_time.saturating_add(self.request.invisible_ms.max(0));
        let mut counts =
            state.with_table(|table| table.hand_out(queue, &self.order, read, popped.pop_time, visible_at));
        self.withhold_exhausted(replica, queue, found, popped, &mut counts);
        if counts.is_empty() {
            return Next::ReadAgain;
        }
        let offsets: Vec<i64> = counts.iter().map(|it| it.0).collect();
        self.note(pops, queue, from..found.next_begin_offset, &counts);
        popped.body.reserve(found.messages.iter().map(|it| it.len()).sum());
        let messages =
            found.messages.iter().zip(&found.offsets).filter(|message| offsets.binary_search(message.1).is_ok());
        messages.for_each(|(message, offset)| self.add(replica, claim, message, *offset, popped));
        popped.messages += offsets.len();
        if self.lite.is_some() {
            popped.info.add_lite_counts(&counts);
        } else {
            popped.info.add(&queue.topic, queue.queue_id, from, &offsets);
            if self.order != PopOrder::Any {
                popped.info.add_counts(&queue.topic, queue.queue_id, &counts);
            }
        }
        popped.leave(queue, end(&replica.queues, queue, found) - found.next_begin_offset);
        Next::Leave
    }

    fn note(&self, pops: &Pops, queue: &GroupQueue, offsets: Range<i64>, delivered: &[(i64, i32)]) {
        let reader = Reader { group: &queue.group, topic: &queue.topic, queue_id: queue.queue_id };
        pops.groups.reads().popped(reader, offsets, delivered, self.caller.client());
    }

    /// Adds a message to the response. One from a retry topic gets the name of the topic that was asked for.
    fn add(&self, replica: &Replica, claim: &Claim<'_>, message: &[u8], offset: i64, popped: &mut Popped) {
        let Claim { queue, from, .. } = *claim;
        let is_retry = *queue.topic != *self.from.topic && queue.topic.starts_with(RETRY_PREFIX);
        if is_retry
            && !replica.live().pop_response_return_actual_retry_topic
            && let Ok(record) = Record::decode(message)
        {
            let handle = self.handle(popped.pop_time);
            let handle = handle.text(from, &queue.topic, &replica.config.broker_name, queue.queue_id, offset);
            let record = Record { queue_id: queue.queue_id, queue_offset: offset, ..record };
            if let Ok(message) = with_handle(&record, &self.from.topic, &handle) {
                return popped.body.extend_from_slice(&message);
            }
        }
        let begin = popped.body.len();
        popped.body.extend_from_slice(message);
        // Receipt handles are made of these fields. With a changed one, a consumer would acknowledge another message.
        if !light_queue::is_light(&queue.topic) {
            let record = &mut popped.body[begin..];
            record[QUEUE_ID].copy_from_slice(&queue.queue_id.to_be_bytes());
            record[QUEUE_OFFSET].copy_from_slice(&offset.to_be_bytes());
        }
    }
}

fn by_chance(percent: i32) -> bool {
    fastrand::i32(0..100) < percent
}

/// The end of a queue after a read of it. A message that came during the read has woken another pop, which could not
/// claim the queue.
fn end(queues: &Queues, queue: &GroupQueue, found: &GetResult) -> i64 {
    queues.get(&queue.topic, queue.queue_id).local_bounds().map_or(found.max_offset, |(_, end)| end)
}
