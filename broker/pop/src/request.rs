//! Hands messages to a consumer, and waits while there are none. Begin with [`Pops::pop`]. `read` takes the
//! messages from the queues, [`peek`] has the operations that take nothing, and [`lite`] has lite topics.

mod exhausted;
mod lite;
mod peek;
mod read;

use crate::check::{PoppedTopic, check, filter, is_light_queue};
use crate::lite_topics::LiteClient;
use crate::queue::PopOrder;
use crate::state::{HeldPops, PopState};
use crate::waiting_pops::{ANY_QUEUE, WaitingLimits};
use crate::{Master, Pops};
use bytes::Bytes;
use config::Config;
use config::error::OperationError;
use groups::{Caller, GroupQueue, ReadFilter, retry_topics};
use node::clock::wall_ms;
use proto::forward::PopId;
use proto::pop::{MOST_MESSAGES, ORDER_REVIVE_QUEUE, OffsetInfo, ReceiptHandle};
use queues::{DISPATCH_TIMEOUT, Eventual, Outcome, Replica};
use read::Popped;
use std::sync::{Arc, Once};
use std::time::Duration;
use tokio::time::Instant;

/// A waiting pop reads the queues again this often, even if it is not woken.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Time between two checks whether there is memory for the response, whether the slaves confirm pops again, or whether
/// another member has left a message.
const ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Clients wait so much longer for a response than they let the broker wait. A request that seems to be even later
/// comes from a client with another time.
const CLIENTS_MARGIN_MS: i64 = 10_000;
/// How long a request waits that seems to be late. Its client still waits, and its clock may only be slow.
const MIN_WAIT_MS: i64 = 1_000;
/// The response leaves the broker so much before the client's time is up.
const RESPONSE_MARGIN_MS: i64 = 50;
/// Queues that a request looks at before others get their turn. A topic may have 65,536.
const QUEUES_PER_SLICE: usize = 64;

#[derive(Clone, Default)]
pub struct PopRequest {
    pub group: String,
    pub topic: String,
    /// If negative, all queues.
    pub queue_id: i32,
    /// The id of the client whose lite topics are read, in place of the topic's queues.
    pub lite_client: Option<String>,
    pub max_messages: i32,
    pub invisible_ms: i64,
    /// How long the pop may wait for a message, in ms from `born_time` on the client's clock.
    pub poll_time: i64,
    pub born_time: Option<i64>,
    /// Whether a group without an offset begins with the newest message.
    pub begins_at_end: bool,
    pub expression_type: Option<String>,
    pub expression: Option<String>,
    pub in_order: bool,
    /// Tells a retried request for the same ordered messages from a new one.
    pub attempt_id: Option<String>,
    /// Whether this pop goes on where a pop of the same call has found nothing, so that it retries no attempt.
    pub is_continued: bool,
    /// Stays the same when a relay repeats the pop.
    pub id: Option<PopId>,
    /// Whether the response to an earlier pop with this id was lost.
    pub is_repeat: bool,
    /// Whether the consumer acknowledges an old message that has failed for the last time, and makes no dead letter.
    pub drops_exhausted: bool,
}

/// A pop that passed its checks.
struct Pop {
    master: Arc<Master>,
    caller: Arc<dyn Caller>,
    request: PopRequest,
    from: PoppedTopic,
    filter: ReadFilter,
    order: PopOrder,
    deadline: Instant,
    /// The client whose lite topics are read, in place of the queues of `from`.
    lite: Option<LiteClient>,
    /// A repeat may reach a new master before that knows what is in flight.
    gives_back: Once,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum PollResult {
    HasMessages,
    #[default]
    Nothing,
    /// Too many requests wait already.
    Full,
}

/// The response to a pop.
#[derive(Default)]
pub struct Polled {
    pub result: PollResult,
    pub handle: ReceiptHandle,
    pub info: OffsetInfo,
    /// Messages that are left in the queues.
    pub rest: i64,
    /// The records, one after another.
    pub messages: Bytes,
    /// Whether an earlier pop with the same attempt id has had these messages.
    pub is_retry: bool,
}

impl Pops {
    pub fn pop(self: &Arc<Self>, caller: Arc<dyn Caller>, request: PopRequest) -> Outcome<Polled> {
        let master = self.as_master()?;
        if request.lite_client.is_some() {
            return Pop::of_lite_topics(master, self, caller, request)?.start(self);
        }
        let Some(create) = self.topics.group_to_create(caller.address(), &request.group)? else {
            return Pop::new(master, &self.replica, caller, request)?.start(self);
        };
        let pops = self.clone();
        Eventual::later(async move {
            pops.topics.change(vec![create]).await?;
            Pop::new(master, &pops.replica, caller, request)?.respond(&pops).await
        })
    }
}

/// Whether a loop over queues lets other requests go on after the one at index `queue`.
fn is_end_of_slice(queue: usize) -> bool {
    queue % QUEUES_PER_SLICE == QUEUES_PER_SLICE - 1
}

/// Lets other requests go on. The runtime's budget keeps a connection from resuming thousands of requests in one turn.
async fn end_slice() {
    tokio::task::yield_now().await;
    tokio::task::coop::consume_budget().await;
}

/// How long ago the client has sent a request that may wait, in ms. Negative if the client's clock is fast.
pub fn age(born_time: Option<i64>, poll_time: i64) -> i64 {
    let age = born_time.filter(|born| *born > 0).map_or(0, |born| wall_ms().saturating_sub(born));
    if age > poll_time.saturating_add(CLIENTS_MARGIN_MS) { 0 } else { age }
}

/// When a request that may wait needs its response.
fn deadline(born_time: Option<i64>, poll_time: i64) -> Instant {
    // The client's clock may be fast. It does not wait longer for that.
    let left = poll_time.saturating_sub(age(born_time, poll_time)).max(MIN_WAIT_MS).min(poll_time);
    Instant::now() + groups::max_wait(left.saturating_sub(RESPONSE_MARGIN_MS))
}

impl Pop {
    fn new(
        master: Arc<Master>,
        replica: &Replica,
        caller: Arc<dyn Caller>,
        request: PopRequest,
    ) -> Result<Pop, OperationError> {
        let deadline = deadline(request.born_time, request.poll_time);
        if request.max_messages > MOST_MESSAGES {
            let remark = format!("the broker[{}] pop message's num is greater than {MOST_MESSAGES}", replica.address);
            return Err(OperationError::InvalidArgument(remark));
        }
        let from = check(replica, &request.topic, &request.group, request.queue_id)?;
        let filter = filter(request.expression_type.as_deref(), request.expression.as_deref())?;
        let in_order = is_light_queue(&replica.catalog, &replica.config, &request.topic) || request.in_order;
        let order = order(in_order, request.attempt_id.clone());
        Ok(Pop { master, caller, request, from, filter, order, deadline, lite: None, gives_back: Once::new() })
    }

    /// The messages in flight. `None` until the mastership has loaded them, and once it is over.
    fn state(&self) -> Option<Arc<PopState>> {
        if self.master.mastership.lasts() { self.master.state.load_full() } else { None }
    }

    fn start(self, pops: &Arc<Pops>) -> Outcome<Polled> {
        let pops = pops.clone();
        Eventual::later(async move { self.respond(&pops).await })
    }

    async fn respond(self, pops: &Arc<Pops>) -> Result<Polled, OperationError> {
        // Only as a call begins: its client may give it up, and it would then take over its successor's batch.
        let retried = (!self.request.is_continued).then(|| self.read_again(pops));
        if let Some(retried) = retried
            && retried.has_messages()
        {
            return Ok(Polled { is_retry: true, ..self.found(&pops.held, retried).await? });
        }
        // A producer may have its response before the queue has the message. Ask before the read, as a pull does.
        let mut undispatched = pops.replica.undispatched();
        loop {
            let popped = self.read(pops).await;
            if popped.has_messages() {
                return self.found(&pops.held, popped).await;
            }
            // A successor without the group's first offsets would not keep the next messages for it (S13).
            if popped.has_begun
                && let Some(confirmation) = self.master.mastership.tables.confirmation()
            {
                confirmation.await?;
            }
            if Instant::now() < self.deadline && self.request.poll_time > 0 {
                break;
            }
            let Some(end) = undispatched.take() else { return Ok(self.nothing(PollResult::Nothing)) };
            Box::pin(pops.replica.wait_dispatched(end, DISPATCH_TIMEOUT)).await;
        }
        let Some(_permit) = pops.groups.long_polling().permit(self.caller.id()) else {
            return Ok(self.nothing(PollResult::Full));
        };
        self.wait(pops).await
    }

    /// Waits until there is a message or the time is up.
    async fn wait(self, pops: &Arc<Pops>) -> Result<Polled, OperationError> {
        let id = pops.held.waiting.next_id();
        loop {
            let (awaited, others) = self.awaits(pops);
            // Register before the read, so that no message in between is missed.
            let Some(mut waiting) = pops.held.waiting.wait(&awaited, &others, id, limits(&pops.replica.live())) else {
                return Ok(self.nothing(PollResult::Full));
            };
            drop(others);
            // A deleted group would begin anew. The client's next pop gets the refusal.
            if check(&pops.replica, &self.from.topic, &self.from.group, self.request.queue_id).is_err() {
                return Ok(self.nothing(PollResult::Nothing));
            }
            let popped = self.read(pops).await;
            if popped.has_messages() {
                return self.found(&pops.held, popped).await;
            }
            // The queues were read at the deadline once more.
            if Instant::now() >= self.deadline
                || pops.groups.long_polling().is_closed()
                || !self.master.mastership.lasts()
            {
                return Ok(self.nothing(PollResult::Nothing));
            }
            if popped.is_unfinished {
                end_slice().await;
                continue;
            }
            // A message wakes one pop, whose member may leave it to another.
            let may_not_be_woken = popped.lacks_memory || popped.is_held_up || popped.other_members.differ();
            let pause = if may_not_be_woken { ROOM_CHECK_INTERVAL } else { RECHECK_INTERVAL };
            tokio::select! {
                biased;
                () = waiting.woken() => {}
                () = tokio::time::sleep_until(self.deadline.min(Instant::now() + pause)) => {}
            }
        }
    }

    /// What wakes this pop: messages of its topic, and of these others.
    fn awaits(&self, pops: &Pops) -> (GroupQueue, Vec<String>) {
        match &self.lite {
            Some(client) => (client.awaited(), lite::queues(pops, client).iter().map(ToString::to_string).collect()),
            None => (awaited(&self.from, self.request.queue_id), self.from.retry_topics(&pops.replica)),
        }
    }

    /// Responds when the slaves know that the messages are in flight. After an error they come again when their
    /// invisible time is over.
    async fn found(&self, held_pops: &HeldPops, mut popped: Popped) -> Result<Polled, OperationError> {
        popped.wake_others(held_pops);
        if let Some(confirmation) = self.master.mastership.tables.confirmation() {
            let _counted = self.caller.reserve(popped.body.capacity());
            confirmation.await?;
        }
        let Popped { pop_time, info, rest, body, .. } = popped;
        let handle = self.handle(pop_time);
        Ok(Polled { result: PollResult::HasMessages, handle, info, rest, messages: body.freeze(), is_retry: false })
    }

    fn nothing(&self, result: PollResult) -> Polled {
        Polled { result, handle: self.handle(wall_ms()), ..Polled::default() }
    }

    fn handle(&self, pop_time: i64) -> ReceiptHandle {
        let revive_queue_id = if self.order == PopOrder::Any { 0 } else { ORDER_REVIVE_QUEUE };
        ReceiptHandle { pop_time, invisible_ms: self.request.invisible_ms, revive_queue_id }
    }
}

fn order(in_order: bool, attempt_id: Option<String>) -> PopOrder {
    if in_order { PopOrder::InOrder { attempt_id } } else { PopOrder::Any }
}

fn awaited(from: &PoppedTopic, queue_id: i32) -> GroupQueue {
    GroupQueue { topic: from.topic.clone(), group: from.group.clone(), queue_id: queue_id.max(ANY_QUEUE) }
}

fn limits(config: &Config) -> WaitingLimits {
    WaitingLimits { of_queue: config.pop_polling_size, all: config.max_pop_polling_size }
}

impl PoppedTopic {
    /// The retry topics of the group that exist.
    fn retry_topics(&self, replica: &Replica) -> Vec<String> {
        retry_topics(replica, &self.group, &self.topic)
    }
}
