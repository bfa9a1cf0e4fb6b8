//! ReceiveMessage: pops until there is a message or the time is over, across changes of the master.

use super::call::{Arrival, group_name, topic_name};
use super::cluster::Target;
use super::codec::Answer;
use super::operation::{Ack, DeadLetter};
use super::receipts::invisible_ms;
use super::renewal::Held;
use super::route::set_named;
use super::session::{Session, expression_type, tags};
use super::settings::{LONGEST_POLL_MS, max_attempts};
use super::status::internal;
use crate::access_control::group_with_same_retries;
use auth::Check;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use messaging::consume::lite_topics::BOUND_TO;
use messaging::consume::pop::{PollResult, Polled};
use node::clock::wall_ms;
use node::log_limiter::LogLimiter;
use prost::Message;
use proto::body::SubscriptionGroupConfig;
use proto::code::request;
use proto::grpc::outgoing::{Delivery, Popped};
use proto::grpc::v2::receive_message_response::Content;
use proto::grpc::v2::{self, Code, Status};
use proto::header::{PopLiteMessageRequest, PopMessageRequest};
use proto::pop::{INIT_MODE_MAX, MOST_MESSAGES};
use proto::remoting::MAX_FRAME;
use proto::topic::DLQ_PREFIX;
use proto::{printable, properties};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A pop in another process goes on when its client has left, and would hide a message. So each one waits briefly.
const LONGEST_POP: Duration = Duration::from_secs(3);
/// No pop begins with less time than this.
const SHORTEST_POP: Duration = Duration::from_millis(100);
/// The wait ends so much before the deadline. Messages that come too late for their client stay invisible.
const MARGIN: Duration = Duration::from_millis(500);
/// Time between two pops. A replica whose role is changing answers at once.
const PAUSE: Duration = Duration::from_millis(5);
/// How long a stopping replica waits for a pop's answer, which may be under way with messages.
const STOP_GRACE: Duration = Duration::from_millis(200);
/// Bytes of an expression or an attempt's id, which have to fit the header of a forwarded pop.
const LONGEST_TEXT: usize = 32 * 1024;

static NOT_ENDED: LogLimiter = LogLimiter::new();

struct Receive<'a> {
    session: &'a Session,
    request: &'a v2::ReceiveMessageRequest,
    target: Target<'a>,
    resource: v2::Resource,
    group: &'a str,
    settings: Arc<SubscriptionGroupConfig>,
    filter: v2::FilterExpression,
    invisible_time: i64,
}

pub async fn receive(arrival: Arrival, mut request: v2::ReceiveMessageRequest) -> Result<Answer, Status> {
    let queue = request.message_queue.take().unwrap_or_default();
    let filter = request.filter_expression.take().unwrap_or_default();
    let (topic, group) = (topic_name(&queue.topic)?, group_name(&request.group)?);
    let (cluster, mut checks) = (arrival.cluster(), vec![Check::subscribe(topic), Check::join(group)]);
    let other_group = group_with_same_retries(cluster.broker(), group, topic);
    checks.extend(other_group.as_deref().map(Check::join));
    let session = &arrival.admit(request::POP_MESSAGE, &checks).await?;
    if filter.expression.len() + request.attempt_id().len() > LONGEST_TEXT {
        return Err(Code::IllegalFilterExpression.because(format!("want at most {LONGEST_TEXT} bytes")));
    }
    let invisible_time = match request.auto_renew {
        true => cluster.broker().config.default_invisible_time_mills as i64,
        false => invisible_ms(request.invisible_duration, 1)?,
    };

    let (sets, broker) = (cluster.sets(topic).await?, queue.broker.as_ref().map_or("", |it| &it.name));
    let unknown = || internal(format!("the route of {topic} has no broker `{}` at present", printable(broker)));
    let target = Target { set: &set_named(&sets, broker).ok_or_else(unknown)?.name, topic };
    session.joins(group);
    session.subscribes(topic, &filter);
    session.reaches(target);
    let (settings, resource) = (cluster.group(target, group).await?, queue.topic.clone().unwrap_or_default());
    let receive = Receive { session, request: &request, target, resource, group, settings, filter, invisible_time };

    let poll_ms = request.long_polling_timeout.map_or(LONGEST_POLL_MS, |it| it.ms().clamp(0, LONGEST_POLL_MS));
    let until = (Instant::now() + Duration::from_millis(poll_ms as u64)).min(arrival.deadline - MARGIN);
    let stop = &arrival.peer().graceful_stop;
    let stopped = async {
        stop.cancelled().await;
        tokio::time::sleep(STOP_GRACE).await;
    };
    let time_left = || if stop.is_cancelled() { Duration::ZERO } else { until - Instant::now() };
    let messages = tokio::select! {
        messages = receive.wait(time_left) => messages?,
        () = stopped => Vec::new(),
    };
    let renewed = messages.iter().filter(|_| request.auto_renew).flat_map(|it| &it.system_properties);
    let held = renewed
        .map(|it| Held { handle: it.receipt_handle().into(), topic: topic.into(), group: group.into() })
        .collect();
    Ok(answer(session.clone(), messages, held))
}

impl Receive<'_> {
    async fn wait(&self, time_left: impl Fn() -> Duration) -> Result<Vec<v2::Message>, Status> {
        let busy = |why| Err(Code::TooManyRequests.because(why));
        loop {
            if self.session.connection.output.is_exhausted() || self.session.renewals.is_full() {
                return busy("too many received messages are not read or not acknowledged yet");
            }
            let polled = self.pop(time_left().min(LONGEST_POP).as_millis() as i64).await?;
            if polled.result == PollResult::Full {
                return busy("too many receives wait for this topic (`popPollingSize`, `maxPopPollingSize`)");
            }
            let messages = self.deliver(&polled).await;
            if !messages.is_empty() || time_left() < SHORTEST_POP {
                return Ok(messages);
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn is_lite(&self) -> bool {
        self.settings.attributes.get(BOUND_TO).is_some_and(|it| it == self.target.topic)
    }

    async fn pop(&self, poll_time: i64) -> Result<Polled, Status> {
        let (consumer_group, topic) = (self.group.to_owned(), self.target.topic.to_owned());
        let (count, invisible_time) = (self.request.batch_size.clamp(1, MOST_MESSAGES), self.invisible_time);
        let (attempt_id, born_time) = (self.request.attempt_id.clone().filter(|it| !it.is_empty()), wall_ms());
        if self.is_lite() {
            if self.target.set == self.session.cluster.own_set() {
                Box::pin(super::lite::tell_new_master(self.session)).await;
            }
            let (client_id, max_msg_num) = (self.session.id.clone(), count);
            let pop = PopLiteMessageRequest {
                client_id,
                consumer_group,
                topic,
                max_msg_num,
                invisible_time,
                poll_time,
                born_time,
                attempt_id,
            };
            return self.session.perform(self.target, &pop).await;
        }
        let pop = PopMessageRequest {
            consumer_group,
            topic,
            queue_id: -1,
            max_msg_nums: count,
            invisible_time,
            poll_time,
            born_time: Some(born_time),
            init_mode: INIT_MODE_MAX,
            expression_type: Some(expression_type(&self.filter).to_owned()),
            expression: Some(self.filter.expression.clone()),
            order: Some(self.settings.consume_message_orderly),
            attempt_id,
        };
        self.session.perform(self.target, &pop).await
    }

    /// The SDKs neither compare tags, which the queues know only by their hashes, nor count attempts. So such messages
    /// are ended here.
    async fn deliver(&self, Polled { header, messages: records, .. }: &Polled) -> Vec<v2::Message> {
        let (is_lite, is_renewed, tags) = (self.is_lite(), self.request.auto_renew, tags(&self.filter));
        // A dead letter has used up its attempts already.
        let most = if self.target.topic.starts_with(DLQ_PREFIX) { i32::MAX } else { max_attempts(&self.settings) };
        let (mut wanted, mut ending) = (Vec::new(), Vec::new());
        for delivery in (Popped { broker_set: self.target.set, is_lite, is_renewed, header, records }).deliveries() {
            let tag = || properties::get(delivery.record.properties, properties::TAGS).unwrap_or_default();
            let matches = tags.is_empty() || tags.contains(tag());
            match matches && delivery.attempt <= most {
                true => wanted.push(delivery),
                false => ending.push(self.end(delivery, matches)),
            }
        }
        join_all(ending).await;
        let mut room = MAX_FRAME;
        let message = |delivery: &Delivery<'_>| {
            let message = delivery.message(&self.resource, room);
            room = room.saturating_sub(message.body.len());
            message
        };
        node::task::copying(records.len(), || wanted.iter().map(message).collect())
    }

    /// After a failure the message comes again, and gets here once more.
    async fn end(&self, Delivery { receipt, .. }: Delivery<'_>, is_dead_letter: bool) {
        let (group, topic) = (self.group, self.target.topic);
        let (request, lite_topic) = (receipt.ack(group, topic), receipt.lite_topic);
        let ended = match is_dead_letter {
            true => self.session.perform(self.target, &DeadLetter(request, lite_topic)).await,
            false => self.session.perform(self.target, &Ack(request, lite_topic)).await,
        };
        if let Err(Status { message: why, .. }) = ended {
            NOT_ENDED.log(|suppressed| tracing::warn!(group, topic, why, suppressed, "a message cannot be ended yet"));
        }
    }
}

/// A status, the messages, and the present time.
fn answer(session: Arc<Session>, messages: Vec<v2::Message>, held: Vec<Held>) -> Answer {
    let status = if messages.is_empty() { Code::MessageNotFound.because("no new message") } else { Status::ok() };
    let (code, now) = (status.code(), Content::DeliveryTimestamp(v2::Timestamp::from_ms(wall_ms())));
    let contents =
        [Content::Status(status)].into_iter().chain(messages.into_iter().map(|it| Content::Message(it.into())));
    let encoded: Vec<_> =
        contents.chain([now]).map(|it| v2::ReceiveMessageResponse { content: Some(it) }.encode_to_vec()).collect();
    let unread = session.connection.output.reserve(encoded.iter().map(Vec::len).sum());
    // Nobody would acknowledge the messages of a call that is cancelled before it has all of them.
    let written = stream::once(async move {
        held.into_iter().for_each(|it| session.renewals.begin(it));
        drop(unread);
        stream::empty()
    });
    let messages = stream::iter(encoded).map(Ok).chain(written.flatten());
    Answer { code, messages: messages.boxed() }
}
