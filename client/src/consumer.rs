//! Reads messages from one queue at a time, and follows changes of master.
//!
//! The caller keeps its own position: each pull names an offset and returns the next one. The consumer never commits an
//! offset by itself. If a pull fails, it looks for the new master and asks again until its timeout.

use crate::RETRY_SAME_ADDRESS_AFTER;
use crate::message::{CorruptMessage, MessageView};
use crate::routes::{RouteError, Routes, Urgency};
use node::remoting::{CallError, Client, ClientOptions, Signing};
use node::tls::ClientTls;
use proto::body::MessageQueue;
use proto::code::{request, response};
use proto::header::{
    HeaderError, OffsetResponse, PackedHeader, PullMessageRequest, PullMessageResponse, QueryConsumerOffsetRequest,
    UpdateConsumerOffsetRequest, pull_sys_flag,
};
use proto::remoting::Frame;
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout};

/// The settings of a consumer.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    /// `host:port` of each nameserver.
    pub namesrv: Vec<String>,
    pub group: String,
    /// The longest time for one call, in addition to the time for which it may wait for messages.
    pub timeout: Duration,
    /// How long to wait before an address that has failed is tried again, if the route still names it.
    pub retry_same_address_after: Duration,
    /// If a broker does not answer for this time, the consumer checks the route for a new master.
    pub silence: Duration,
    /// Access key and secret. `None`: requests are not signed.
    pub credentials: Option<(String, String)>,
    pub signing: Signing,
    /// `None`: connections are not encrypted.
    pub tls: Option<ClientTls>,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        ConsumerOptions {
            namesrv: Vec::new(),
            group: "baton_consumer".into(),
            timeout: Duration::from_secs(5),
            retry_same_address_after: RETRY_SAME_ADDRESS_AFTER,
            silence: Duration::from_millis(200),
            credentials: None,
            signing: Signing::RocketMq,
            tls: None,
        }
    }
}

/// The result of a pull. `next` is the offset for the next pull.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PullOutcome {
    Found {
        messages: Vec<MessageView>,
        next: i64,
        max_offset: i64,
    },
    /// The queue has no message at this offset or later.
    NoNewMessage {
        next: i64,
        max_offset: i64,
    },
    /// There are messages, but none matches the subscription.
    NoMatch {
        next: i64,
    },
    /// The offset is outside the queue, because messages have expired or were cut. `next` is inside.
    OffsetMoved {
        next: i64,
    },
}

impl PullOutcome {
    pub fn next(&self) -> i64 {
        match *self {
            PullOutcome::Found { next, .. }
            | PullOutcome::NoNewMessage { next, .. }
            | PullOutcome::NoMatch { next }
            | PullOutcome::OffsetMoved { next } => next,
        }
    }

    pub fn into_messages(self) -> Vec<MessageView> {
        match self {
            PullOutcome::Found { messages, .. } => messages,
            _ => Vec::new(),
        }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PullError {
    #[error(transparent)]
    Route(#[from] RouteError),
    #[error("{address}: code {code}: {remark}")]
    Refused { address: String, code: i32, remark: String },
    #[error("{address}: {source}; pull the {} messages before it, and go on behind it", source.at)]
    Corrupt { address: String, source: CorruptMessage },
    #[error("{address}: {source}")]
    Header { address: String, source: HeaderError },
    #[error("{broker_name}: no answer within {timeout_ms} ms; last: {last}")]
    Deadline { broker_name: String, timeout_ms: u64, last: String },
}

/// Cheap to clone. Clones share their connections and routes.
#[derive(Clone)]
pub struct PullConsumer {
    options: ConsumerOptions,
    client: Client,
    routes: Routes,
}

impl PullConsumer {
    /// Needs a tokio runtime. Connects only when there is a request.
    pub fn start(options: ConsumerOptions) -> PullConsumer {
        let client = Client::new(ClientOptions {
            credentials: options.credentials.clone(),
            signing: options.signing,
            tls: options.tls.clone(),
            ..ClientOptions::default()
        });
        let routes = Routes::new(client.clone(), options.namesrv.clone(), None);
        PullConsumer { options, client, routes }
    }

    /// Returns the queues of a topic that may be read. A pull needs the master of their set.
    pub async fn queues(&self, topic: &str) -> Result<Vec<MessageQueue>, PullError> {
        let entry = self.routes.topic(topic);
        let found = entry.wait(Urgency::Hunt, Instant::now() + self.options.timeout, |it| match it.final_error() {
            Some(e) => Some(Err(e.clone())),
            None => it.route.as_ref().map(|_| Ok(it.subscribe.to_vec())),
        });
        Ok(found.await.unwrap_or_else(|| Err(entry.missing()))?)
    }

    /// Returns up to `max` messages from `offset` on. If there are none, the broker holds the request for up to `wait`.
    pub async fn pull(
        &self,
        queue: &MessageQueue,
        offset: i64,
        max: i32,
        wait: Duration,
    ) -> Result<PullOutcome, PullError> {
        let suspend = if wait.is_zero() { 0 } else { pull_sys_flag::SUSPEND };
        let header = PullMessageRequest {
            consumer_group: self.options.group.clone(),
            topic: queue.topic.clone(),
            queue_id: queue.queue_id,
            queue_offset: offset,
            max_msg_nums: max,
            sys_flag: suspend | pull_sys_flag::SUBSCRIPTION,
            suspend_timeout_millis: wait.as_millis() as i64,
            subscription: Some("*".into()),
            expression_type: Some("TAG".into()),
            broker_name: Some(queue.broker_name.clone()),
            ..PullMessageRequest::default()
        };
        let (answer, address) = self.call(queue, request::PULL_MESSAGE, &header, wait).await?;
        let header: PullMessageResponse = read(&answer, &address)?;
        let (next, max_offset) = (header.next_begin_offset, header.max_offset);
        Ok(match answer.code {
            response::SUCCESS => {
                let messages = MessageView::decode_shared(&answer.body, &queue.broker_name);
                PullOutcome::Found {
                    messages: messages.map_err(|source| PullError::Corrupt { address, source })?,
                    next,
                    max_offset,
                }
            }
            response::PULL_NOT_FOUND => PullOutcome::NoNewMessage { next, max_offset },
            response::PULL_RETRY_IMMEDIATELY => PullOutcome::NoMatch { next },
            _ => PullOutcome::OffsetMoved { next },
        })
    }

    /// Returns the group's committed offset in a queue, or `None` if it has never committed one.
    pub async fn committed(&self, queue: &MessageQueue) -> Result<Option<i64>, PullError> {
        let header = QueryConsumerOffsetRequest {
            consumer_group: self.options.group.clone(),
            topic: queue.topic.clone(),
            queue_id: queue.queue_id,
            set_zero_if_not_found: Some(false),
        };
        match self.call(queue, request::QUERY_CONSUMER_OFFSET, &header, Duration::ZERO).await {
            Ok((answer, address)) => Ok(Some(read::<OffsetResponse>(&answer, &address)?.offset)),
            Err(PullError::Refused { code: response::QUERY_NOT_FOUND, .. }) => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Commits the group's offset, which is that of the next message to read.
    pub async fn commit(&self, queue: &MessageQueue, offset: i64) -> Result<(), PullError> {
        let header = UpdateConsumerOffsetRequest {
            consumer_group: self.options.group.clone(),
            topic: queue.topic.clone(),
            queue_id: queue.queue_id,
            commit_offset: offset,
        };
        self.call(queue, request::UPDATE_CONSUMER_OFFSET, &header, Duration::ZERO).await.map(|_| ())
    }

    /// Asks the queue's broker set, and if necessary its next master. Codes that are results for the caller are
    /// returned as answers.
    async fn call(
        &self,
        queue: &MessageQueue,
        code: i32,
        header: &impl PackedHeader,
        wait: Duration,
    ) -> Result<(Frame, String), PullError> {
        let deadline = Instant::now() + self.options.timeout + wait;
        let mut failed: Option<(String, Instant, String)> = None;
        loop {
            let address = match (self.address(queue, failed.as_ref(), deadline).await, &failed) {
                (Ok(address), _) => address,
                (Err(e), None) => return Err(e.into()),
                (Err(_), Some((_, _, last))) => return Err(self.too_late(queue, wait, last.clone())),
            };
            let request = Frame::request(code).with_header(header).with_ext("bname", &queue.broker_name);
            let why = match self.attempt(queue, &address, request, wait, deadline).await {
                Ok(answer) if is_result(answer.code) => return Ok((answer, address)),
                Ok(answer) if is_retriable(answer.code) => {
                    format!("{address}: code {}: {}", answer.code, answer.remark.unwrap_or_default())
                }
                Ok(answer) => {
                    return Err(PullError::Refused {
                        address,
                        code: answer.code,
                        remark: answer.remark.unwrap_or_default(),
                    });
                }
                Err(why) => why,
            };
            if Instant::now() >= deadline {
                return Err(self.too_late(queue, wait, why));
            }
            failed = Some((address, Instant::now(), why));
        }
    }

    /// Sends one request. Gives up early if the broker is silent for too long and another one has become master.
    async fn attempt(
        &self,
        queue: &MessageQueue,
        address: &str,
        request: Frame,
        wait: Duration,
        deadline: Instant,
    ) -> Result<Frame, String> {
        let left = deadline.saturating_duration_since(Instant::now());
        let mut call = std::pin::pin!(self.client.call(address, request, left));
        let called = |it: Result<Frame, CallError>| it.map_err(|e| e.to_string());
        // A long poll has no answer for a while. So has a master that hangs, so the route is checked in both cases.
        if let Ok(answer) = timeout(self.options.silence.min(left), &mut call).await {
            return called(answer);
        }
        let entry = self.routes.topic(&queue.topic);
        let moved = entry.wait(Urgency::Watch, deadline, |it| {
            it.route.as_deref()?.master(&queue.broker_name).filter(|it| *it != address).map(|_| ())
        });
        // While the route is checked there is a look-up every 100 ms, so a long poll begins that only after a second.
        let watch_from = Instant::now() + wait.min(Duration::from_secs(1));
        tokio::select! {
            biased;
            answer = &mut call => called(answer),
            _ = async { sleep_until(watch_from).await; moved.await } => {
                Err(format!("{address}: no answer, looking for another master"))
            }
        }
    }

    async fn address(
        &self,
        queue: &MessageQueue,
        failed: Option<&(String, Instant, String)>,
        deadline: Instant,
    ) -> Result<String, RouteError> {
        let entry = self.routes.topic(&queue.topic);
        let found = entry.wait(Urgency::Hunt, deadline, |it| match it.final_error() {
            Some(e) => Some(Err(e.clone())),
            None => {
                let address = it.route.as_deref()?.master(&queue.broker_name)?;
                let fresh = failed
                    .is_none_or(|(old, at, _)| old != address || at.elapsed() >= self.options.retry_same_address_after);
                fresh.then(|| Ok(address.to_owned()))
            }
        });
        found.await.unwrap_or_else(|| Err(entry.missing()))
    }

    fn too_late(&self, queue: &MessageQueue, wait: Duration, last: String) -> PullError {
        let timeout_ms = (self.options.timeout + wait).as_millis() as u64;
        PullError::Deadline { broker_name: queue.broker_name.clone(), timeout_ms, last }
    }
}

fn read<H: PackedHeader>(answer: &Frame, address: &str) -> Result<H, PullError> {
    answer.header().map_err(|source| PullError::Header { address: address.to_owned(), source })
}

fn is_result(code: i32) -> bool {
    use response::{PULL_NOT_FOUND, PULL_OFFSET_MOVED, PULL_RETRY_IMMEDIATELY, SUCCESS};
    matches!(code, SUCCESS | PULL_NOT_FOUND | PULL_RETRY_IMMEDIATELY | PULL_OFFSET_MOVED)
}

/// Whether another master, or the same one a little later, may answer without an error.
fn is_retriable(code: i32) -> bool {
    matches!(code, response::SYSTEM_ERROR | response::SYSTEM_BUSY | response::SERVICE_NOT_AVAILABLE | response::GO_AWAY)
}

#[cfg(test)]
mod tests;
