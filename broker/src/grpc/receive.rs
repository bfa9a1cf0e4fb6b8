//! ReceiveMessage: pops until there is a message or the time is over, across changes of the master.

use super::batch::{Batch, Source};
use super::call::{Arrival, group_name, topic_name};
use super::cluster::Target;
use super::codec::EncodedResponse;
use super::deliveries::{Assignment, Attempt, Held};
use super::operation::Settlement;
use super::receipts::invisible_ms;
use super::route::{has_assignment_for_each_queue, set_named};
use super::session::{Session, expression_type, tags};
use super::settings::{LONGEST_POLL_MS, max_attempts};
use super::status::internal;
use super::{lite, renewal};
use crate::peers::topology::BrokerSet;
use catalog::attributes::BOUND_TO;
use futures_util::{StreamExt, stream};
use node::clock::{monotonic_ms, wall_ms};
use node::log_limiter::LogLimiter;
use node::task::join_all;
use pop::{PollResult, PopRequest};
use prost::Message;
use proto::body::SubscriptionGroupConfig;
use proto::code::request;
use proto::forward::PopId;
use proto::grpc::outgoing::{BodyDigest, Delivery};
use proto::grpc::v2::receive_message_response::Content;
use proto::grpc::v2::{self, Code, Encoding, Status};
use proto::pop::MOST_MESSAGES;
use proto::remoting::MAX_FRAME;
use proto::topic::DLQ_PREFIX;
use proto::{printable, properties};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A pop in another process goes on when its client has left. So each one waits briefly.
const LONGEST_POP: Duration = Duration::from_secs(3);
/// A receive that reads several broker sets waits so long at each in turn.
const LONGEST_TURN: Duration = Duration::from_millis(250);
/// No pop begins with less time than this.
const SHORTEST_POP: Duration = Duration::from_millis(100);
/// Messages whose pop ends so much later than it should have lost too much of their invisible time.
const MAX_POP_DELAY: Duration = Duration::from_secs(1);
/// The wait ends so much before the deadline. Messages that come too late for their client stay invisible.
const MARGIN: Duration = Duration::from_millis(500);
/// Time between two pops. A replica whose role is changing answers at once.
const PAUSE: Duration = Duration::from_millis(5);
/// The same while the master lets no more pops wait. An SDK would repeat a refused receive after 20 ms.
const PAUSE_WHEN_FULL: Duration = Duration::from_secs(1);
/// How long a stopping replica waits for a pop's answer, which may be under way with messages.
const STOP_GRACE: Duration = Duration::from_millis(200);
/// Bytes of an expression or an attempt's id, which have to fit the header of a forwarded pop.
const LONGEST_TEXT: usize = 32 * 1024;
const ANY_QUEUE: i32 = -1;

static NOT_ENDED: LogLimiter = LogLimiter::new();

struct Receive<'a> {
    session: &'a Arc<Session>,
    request: &'a v2::ReceiveMessageRequest,
    resource: v2::Resource,
    settings: Arc<SubscriptionGroupConfig>,
    filter: v2::FilterExpression,
    queue_id: i32,
    invisible_time: i64,
    digest: BodyDigest,
    pop_id: PopId,
    /// Whether `mqproxy` has not got the answer to an earlier attempt of this call.
    is_repeat: bool,
}

pub async fn receive(arrival: Arrival, mut request: v2::ReceiveMessageRequest) -> Result<EncodedResponse, Status> {
    let queue = request.message_queue.take().unwrap_or_default();
    let filter = request.filter_expression.take().unwrap_or_default();
    let topic = topic_name(&queue.topic)?;
    let group = group_name(&request.group)?;
    let cluster = arrival.cluster();
    let session = &arrival.admit_consumer(request::POP_MESSAGE, topic, group).await?;
    if filter.expression.len() + request.attempt_id().len() > LONGEST_TEXT {
        return Err(Code::IllegalFilterExpression.because(format!("want at most {LONGEST_TEXT} bytes")));
    }
    let invisible_time = match request.auto_renew {
        true => session.renewals.invisible_time as i64,
        false => {
            let config = cluster.broker().replica.live();
            invisible_ms(&config, request.invisible_duration, config.min_invisible_time_mills_for_recv.max(1))?
        }
    };
    let broker = queue.broker.as_ref().map_or("", |broker| &broker.name);
    let abilities = arrival.abilities();
    let attempt = Attempt {
        assignment: Assignment { topic: topic.to_owned(), broker: printable(broker), queue_id: queue.id },
        id: request.attempt_id.clone().filter(|id| !id.is_empty()),
        line: session.line(arrival.peer()),
        repeated_after: abilities.repeats_receive_after,
    };
    let lost = session.renewals.deliveries.lock().asked_again(monotonic_ms(), &attempt);

    let sets = cluster.sets(topic).await?;
    let named = set_named(&sets, broker);
    let settings = cluster.group(Target { set: &named.unwrap_or(cluster.nearest(&sets)).name, topic }, group).await?;
    let is_lite = settings.attributes.get(BOUND_TO).is_some_and(|bound| bound == topic);
    session.joins(group);
    session.subscribes(topic, &filter);
    let sets_to_read: Vec<&BrokerSet> = match named {
        Some(set) if request.auto_renew => vec![set],
        // A simple consumer asks one broker at a time, and must not wait there while another set has messages.
        _ if is_lite || named.is_some() => sets
            .iter()
            .filter(|set| Some(*set) == named || (set.read_queues > 0 && !cluster.is_in_trouble(set)))
            .collect(),
        _ => return Err(internal(format!("the route of {topic} has no broker `{}` at present", printable(broker)))),
    };
    if let Some(set) = named {
        session.reaches(Target { set: &set.name, topic });
    }
    // The pop of an ordered group takes its lost messages over.
    if !is_lite && !settings.consume_message_orderly {
        Box::pin(renewal::give_back(session, lost)).await;
    }
    // A simple consumer goes round the queues, and would wait at an empty one while others have messages.
    let is_assigned = |set: &BrokerSet| has_assignment_for_each_queue(set, &settings) && queue.id < set.read_queues;
    let waits_at_each = request.auto_renew && abilities.receives_side_by_side;
    let queue_id = if waits_at_each && named.is_some_and(is_assigned) { queue.id } else { ANY_QUEUE };
    let source = |set: &BrokerSet| Source {
        session: session.clone(),
        set: set.name.clone(),
        topic: topic.to_owned(),
        group: group.to_owned(),
        is_lite,
        is_renewed: request.auto_renew,
    };
    let sources = sets_to_read.into_iter().map(source).map(Arc::new).collect();
    let resource = queue.topic.clone().unwrap_or_default();
    let receive = Receive {
        session,
        request: &request,
        resource,
        settings,
        filter,
        queue_id,
        invisible_time,
        digest: abilities.digest,
        pop_id: arrival.pop_id(),
        is_repeat: arrival.relayed().repeat_age.is_some(),
    };
    let messages = receive.until_the_end(&arrival, sources).await?;

    let renewed = messages.iter().filter(|_| request.auto_renew).flat_map(|message| &message.system_properties);
    let held = |system: &v2::SystemProperties| Held {
        handle: system.receipt_handle().into(),
        topic: topic.into(),
        group: group.into(),
    };
    let held = renewed.map(held).collect();
    Ok(answer(session.clone(), attempt, messages, held))
}

impl Receive<'_> {
    /// Ends early if the broker stops, or the client terminates.
    async fn until_the_end(
        &self,
        arrival: &Arrival,
        sources: VecDeque<Arc<Source>>,
    ) -> Result<Vec<v2::Message>, Status> {
        let asked_ms = self.request.long_polling_timeout.map_or(LONGEST_POLL_MS, v2::Duration::ms);
        let poll_time = Duration::from_millis(asked_ms.clamp(0, LONGEST_POLL_MS) as u64);
        let until = (Instant::now() + poll_time).min(arrival.deadline - MARGIN);
        let stop = &arrival.peer().graceful_stop;
        let ended = async {
            self.session.ended.cancelled().await;
            if stop.is_cancelled() {
                tokio::time::sleep(STOP_GRACE).await;
            }
        };
        let time_left = || if stop.is_cancelled() { Duration::ZERO } else { until - Instant::now() };
        tokio::select! {
            biased;
            () = ended => Ok(Vec::new()),
            messages = self.wait(sources, time_left) => messages,
        }
    }

    async fn wait(
        &self,
        mut sources: VecDeque<Arc<Source>>,
        time_left: impl Fn() -> Duration,
    ) -> Result<Vec<v2::Message>, Status> {
        let busy = |why| Err(Code::TooManyRequests.because(why));
        // No set is always the last. Each is read once before the receive waits at any.
        sources.rotate_left(monotonic_ms() as usize % sources.len().max(1));
        let mut unread = sources.len();
        while let Some(source) = sources.pop_front() {
            if self.session.connection.output.is_exhausted() || !renewal::has_room(self.session).await {
                return busy("too many received messages are not read or not acknowledged yet");
            }
            let is_continued = unread == 0;
            unread = unread.saturating_sub(1);
            let longest = match (unread, sources.is_empty()) {
                (1.., _) => Duration::ZERO,
                (0, true) => LONGEST_POP,
                (0, false) => LONGEST_TURN,
            };
            let batch = match self.pop(&source, time_left().min(longest).as_millis() as i64, is_continued).await {
                Ok(batch) => batch,
                Err(refusal) if sources.is_empty() => return Err(refusal),
                Err(_) => continue,
            };
            let is_full = batch.polled.result == PollResult::Full;
            let messages = self.deliver(batch).await;
            if !messages.is_empty() {
                return Ok(messages);
            }
            tokio::time::sleep(if is_full { PAUSE_WHEN_FULL.min(time_left()) } else { PAUSE }).await;
            if unread == 0 && time_left() < SHORTEST_POP {
                if is_full {
                    return busy("too many receives wait for this topic (`popPollingSize`, `maxPopPollingSize`)");
                }
                break;
            }
            sources.push_back(source);
        }
        Ok(Vec::new())
    }

    async fn pop(&self, source: &Arc<Source>, poll_time: i64, is_continued: bool) -> Result<Batch, Status> {
        if source.is_lite {
            Box::pin(lite::tell_new_master(self.session, source.target())).await;
        }
        let is_concurrent = self.request.auto_renew && self.session.began_in_order.get() == Some(&false);
        let most = if is_concurrent && self.settings.consume_message_orderly { 1 } else { MOST_MESSAGES };
        let pop = PopRequest {
            group: source.group.clone(),
            topic: source.topic.clone(),
            queue_id: self.queue_id.max(ANY_QUEUE),
            lite_client: source.is_lite.then(|| self.session.id.clone()),
            max_messages: self.request.batch_size.clamp(1, most),
            invisible_ms: self.invisible_time,
            poll_time,
            born_time: Some(wall_ms()),
            begins_at_end: true,
            expression_type: Some(expression_type(&self.filter).to_owned()),
            expression: Some(self.filter.expression.clone()),
            in_order: self.settings.consume_message_orderly,
            attempt_id: self.request.attempt_id.clone().filter(|id| !id.is_empty()),
            is_continued,
            id: Some(self.pop_id),
            is_repeat: self.is_repeat,
            drops_exhausted: false,
        };
        let due_at = Instant::now() + Duration::from_millis(poll_time as u64);
        let batch = source.pop(pop).await;
        let delay = due_at.elapsed();
        // This process may have stood still. If the client has given up meanwhile, its call ends here, and the messages
        // are given back. Its next receive would otherwise look like a confirmation.
        if delay > SHORTEST_POP {
            tokio::time::sleep(PAUSE).await;
        }
        let batch = batch?;
        if delay > MAX_POP_DELAY {
            Box::pin(batch.renew(self.invisible_time)).await?;
        }
        Ok(batch)
    }

    /// The SDKs neither compare tags, which the queues know only by their hashes, nor count attempts. So such messages
    /// are ended here.
    async fn deliver(&self, batch: Batch) -> Vec<v2::Message> {
        let source = &*batch.source;
        let tags = tags(&self.filter);
        // A dead letter has used up its attempts already.
        let most = if source.topic.starts_with(DLQ_PREFIX) { i32::MAX } else { max_attempts(&self.settings) };
        let mut wanted = Vec::new();
        let mut ending = Vec::new();
        for delivery in batch.deliveries() {
            let tag = || properties::get(delivery.record.properties, properties::TAGS).unwrap_or_default();
            let matches = tags.is_empty() || tags.contains(tag());
            match matches && delivery.attempt <= most {
                true => wanted.push(delivery),
                false => ending.push(end(source, delivery, matches)),
            }
        }
        join_all(ending).await;
        let messages = node::task::copying(batch.polled.messages.len(), || self.those_that_fit(&wanted));
        source.give_back(wanted[messages.len()..].iter().map(|delivery| source.held(&delivery.receipt)).collect());
        batch.hand_over();
        messages
    }

    /// The first messages, as many as can be unpacked into one answer.
    fn those_that_fit(&self, deliveries: &[Delivery<'_>]) -> Vec<v2::Message> {
        let mut messages = Vec::with_capacity(deliveries.len());
        let mut room = MAX_FRAME;
        for delivery in deliveries {
            let message = delivery.message(&self.resource, self.digest, room);
            let is_packed = message.system_properties.iter().any(|system| system.body_encoding() == Encoding::Gzip);
            if is_packed && !messages.is_empty() {
                break;
            }
            room = room.saturating_sub(message.body.len());
            messages.push(message);
        }
        messages
    }
}

/// After a failure the message comes again, and gets here once more.
async fn end(source: &Source, Delivery { receipt, .. }: Delivery<'_>, is_dead_letter: bool) {
    let Source { session, group, topic, .. } = source;
    let settlement = if is_dead_letter { Settlement::DeadLetter } else { Settlement::Ack };
    let ended = session.settle(group, topic, &receipt, settlement).await;
    if let Err(Status { message: why, .. }) = ended {
        NOT_ENDED.log(|suppressed| tracing::warn!(group, topic, why, suppressed, "a message cannot be ended yet"));
    }
}

/// A status, the messages, and the present time.
fn answer(session: Arc<Session>, attempt: Attempt, messages: Vec<v2::Message>, held: Vec<Held>) -> EncodedResponse {
    let status = if messages.is_empty() { Code::MessageNotFound.because("no new message") } else { Status::ok() };
    let code = status.code();
    let now = Content::DeliveryTimestamp(v2::Timestamp::from_ms(wall_ms()));
    let messages = messages.into_iter().map(|message| Content::Message(message.into()));
    let contents = [Content::Status(status)].into_iter().chain(messages).chain([now]);
    let encode = |content| v2::ReceiveMessageResponse { content: Some(content) }.encode_to_vec();
    let encoded: Vec<_> = contents.map(encode).collect();
    let unread = session.connection.output.reserve(encoded.iter().map(Vec::len).sum());
    // Nobody would acknowledge the messages of a call that is cancelled before it has all of them.
    let written = stream::once(async move {
        session.renewals.deliveries.lock().delivered(monotonic_ms(), attempt, held);
        drop(unread);
        stream::empty()
    });
    let messages = stream::iter(encoded).map(Ok).chain(written.flatten());
    EncodedResponse { code, messages: messages.boxed() }
}
