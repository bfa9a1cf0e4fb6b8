//! Sends messages, and follows changes of master.
//!
//! Each send has one deadline. An attempt fails if the connection closes or is refused, or if the answer has a code
//! that another attempt may cure. Then the producer looks for the new master at once and tries again. If an attempt has
//! no answer, the producer waits and checks the route meanwhile. It gives up the attempt as soon as there is a new
//! master, because a master that hangs keeps its connections open.
//!
//! Duplicates: if the outcome of an attempt is unknown, the retry has the same UNIQ_KEY. One of Baton's broker sets
//! stores the message once. A RocketMQ broker or another set stores it a second time.
//!
//! Order: a caller that awaits each send has its messages in order. Concurrent sends to one queue reach the wire in the
//! order in which their futures are first polled. If a master fails with several sends under way, their retries may
//! overtake each other.

mod attempt;
mod request;

use crate::RETRY_SAME_ADDRESS_AFTER;
use crate::message::Message;
use crate::routes::{RouteError, Routes, Snapshot, Topic, Urgency};
use crate::routing::{Successor, pick};
use attempt::Attempt;
use node::remoting::{Client, ClientOptions, Signing};
use node::tls::ClientTls;
use proto::acl::is_refusal;
use proto::body::MessageQueue;
use proto::code::response;
use proto::topic::AUTO_CREATE_TOPIC_KEY_TOPIC;
pub(crate) use request::Prepared;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// The settings of a producer. The defaults suit a strict broker set: the total time is that of Java's client, and the
/// route is checked after 200 ms without an answer.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// `host:port` of each nameserver.
    pub namesrv: Vec<String>,
    pub group: String,
    /// The longest time for one send, including all its attempts.
    pub send_timeout: Duration,
    /// If a request has no answer for this time, the producer checks the route for a new master.
    pub silence: Duration,
    /// How long to wait before an address that has failed is tried again, if the route still names it.
    pub retry_same_address_after: Duration,
    /// Bodies of at least so many bytes are compressed with zlib. The default is 4096, as in Java. 0 turns compression
    /// off.
    pub compress_over: usize,
    /// Bodies with more bytes are refused before they are sent.
    pub max_message_size: usize,
    /// Access key and secret. `None`: requests are not signed.
    pub credentials: Option<(String, String)>,
    pub signing: Signing,
    /// `None`: connections are not encrypted.
    pub tls: Option<ClientTls>,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        ProducerOptions {
            namesrv: Vec::new(),
            group: "baton_producer".into(),
            send_timeout: Duration::from_secs(3),
            silence: Duration::from_millis(200),
            retry_same_address_after: RETRY_SAME_ADDRESS_AFTER,
            compress_over: 4096,
            max_message_size: 4 * 1024 * 1024,
            credentials: None,
            signing: Signing::RocketMq,
            tls: None,
        }
    }
}

/// The broker's answer about a stored message. Only `SendOk` is an acknowledgement. With the others the message is
/// stored, but not as safely as configured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendStatus {
    SendOk,
    FlushDiskTimeout,
    FlushSlaveTimeout,
    SlaveNotAvailable,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendResult {
    pub status: SendStatus,
    /// The UNIQ_KEY, which users call the message id. For a batch, the keys of all messages, separated by commas.
    pub msg_id: String,
    /// An id made of the store host and the physical offset.
    pub offset_msg_id: String,
    pub queue: MessageQueue,
    /// For a batch, the offset of its first message.
    pub queue_offset: i64,
    /// The UNIQ_KEY as the broker returns it.
    pub transaction_id: Option<String>,
    /// The address of the broker that has stored the message.
    pub address: String,
    /// The number of attempts. With more than one, RocketMQ's brokers or several sets may have stored it twice.
    pub attempts: u32,
}

#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    #[error("message for topic `{topic}` cannot be sent: {why}")]
    Illegal { topic: String, why: String },
    #[error(transparent)]
    Route(#[from] RouteError),
    /// The broker has refused the message, and a retry would not help. An earlier attempt with an unknown outcome may
    /// have stored it.
    #[error("{address} refused a message for topic {topic}: code {code}: {remark}")]
    Refused { topic: String, address: String, attempts: u32, code: i32, remark: String },
    #[error(
        "topic {topic}: no acknowledgement within {timeout_ms} ms and {attempts} attempts, {}; last: {last}",
        if *.maybe_stored { "the message may be stored all the same" } else { "the message is not stored" }
    )]
    Deadline { topic: String, timeout_ms: u64, attempts: u32, maybe_stored: bool, last: String },
}

/// Cheap to clone. Clones share their connections and routes.
#[derive(Clone)]
pub struct Producer {
    shared: Arc<Shared>,
}

struct Shared {
    options: ProducerOptions,
    client: Client,
    routes: Routes,
    turn: AtomicUsize,
}

type Delivery<'a> = std::pin::Pin<Box<dyn Future<Output = Result<SendResult, SendError>> + Send + 'a>>;

/// The queue that the caller wants, if any.
#[derive(Clone, Copy)]
enum Target<'a> {
    Any,
    Queue(&'a MessageQueue),
}

/// The attempt before this one, which has failed.
struct Failed {
    broker_name: String,
    address: String,
    at: Instant,
    why: String,
    /// If the broker works, but refuses this message: all broker sets that have refused it. Only another one can help.
    refusing: Vec<String>,
}

impl Producer {
    /// Needs a tokio runtime. Connects only when there is a message to send.
    pub fn start(options: ProducerOptions) -> Producer {
        let client = Client::new(ClientOptions {
            credentials: options.credentials.clone(),
            signing: options.signing,
            tls: options.tls.clone(),
            ..ClientOptions::default()
        });
        let default_topic = Some(AUTO_CREATE_TOPIC_KEY_TOPIC.into());
        let routes = Routes::new(client.clone(), options.namesrv.clone(), default_topic);
        Producer {
            shared: Arc::new(Shared {
                options,
                client,
                routes,
                turn: AtomicUsize::new(rand::random_range(0..1 << 16)),
            }),
        }
    }

    /// Returns the queues of a topic that take messages at present. Waits for a master within the send timeout.
    pub async fn queues(&self, topic: &str) -> Result<Vec<MessageQueue>, SendError> {
        let deadline = self.deadline();
        let entry = self.shared.routes.topic(topic);
        let found =
            entry.wait(Urgency::Hunt, deadline, |it| (!it.publish.is_empty()).then(|| it.publish.to_vec())).await;
        found.ok_or_else(|| entry.missing().into())
    }

    /// Sends a message to the next queue in turn.
    pub async fn send(&self, message: &Message) -> Result<SendResult, SendError> {
        self.deliver(self.prepare(std::slice::from_ref(message))?, Target::Any).await
    }

    /// Sends a message to this queue only, whichever broker is its master.
    pub async fn send_to(&self, message: &Message, queue: &MessageQueue) -> Result<SendResult, SendError> {
        self.deliver(self.prepare(std::slice::from_ref(message))?, Target::Queue(queue)).await
    }

    /// Sends messages of one topic in one request. With success all are stored, in order and in one queue. After a
    /// failure the first ones may be stored, if the master was replaced meanwhile.
    pub async fn send_batch(
        &self,
        messages: &[Message],
        queue: Option<&MessageQueue>,
    ) -> Result<SendResult, SendError> {
        self.deliver(self.prepare_batch(messages)?, queue.map_or(Target::Any, Target::Queue)).await
    }

    /// Sends a message without asking for an answer. It is never repeated, and a loss is not noticed.
    pub async fn send_one_way(&self, message: &Message) -> Result<(), SendError> {
        let mut prepared = self.prepare(std::slice::from_ref(message))?;
        let (entry, turn) = (self.shared.routes.topic(prepared.topic()), self.next_turn());
        let (queue, address) = self.select_queue(&entry, Target::Any, turn, None, self.deadline()).await?;
        let sent = self.shared.client.notify(&address, prepared.command(&queue).one_way()).await;
        sent.map_err(|e| SendError::Deadline {
            topic: prepared.topic().to_owned(),
            timeout_ms: self.shared.options.send_timeout.as_millis() as u64,
            attempts: 1,
            maybe_stored: true,
            last: e.to_string(),
        })
    }

    fn prepare(&self, message: &[Message]) -> Result<Prepared, SendError> {
        Prepared::single(&message[0], &self.shared.options)
    }

    fn prepare_batch(&self, messages: &[Message]) -> Result<Prepared, SendError> {
        Prepared::batch(messages, &self.shared.options)
    }

    /// The box keeps the caller's future small, and has this code compiled with this crate's optimizations.
    #[inline(never)]
    fn deliver<'a>(&'a self, prepared: Prepared, target: Target<'a>) -> Delivery<'a> {
        Box::pin(self.attempts(prepared, target))
    }

    async fn attempts(&self, mut prepared: Prepared, target: Target<'_>) -> Result<SendResult, SendError> {
        let deadline = self.deadline();
        let timeout_ms = self.shared.options.send_timeout.as_millis() as u64;
        let (entry, turn) = (self.shared.routes.topic(prepared.topic()), self.next_turn());
        let mut failed: Option<Failed> = None;
        let (mut attempts, mut maybe_stored) = (0, false);
        let mut refusing = Vec::new();
        loop {
            let selected = self.select_queue(&entry, target, turn + attempts as usize, failed.as_ref(), deadline).await;
            let (queue, address) = match (selected, failed) {
                (Ok(selected), _) => selected,
                (Err(e), None) => return Err(e.into()),
                (Err(e), Some(failed)) => {
                    let last = match e {
                        RouteError::NoMaster { .. } => format!("{}; since then {e}", failed.why),
                        _ => failed.why,
                    };
                    return Err(SendError::Deadline {
                        topic: prepared.topic().to_owned(),
                        timeout_ms,
                        attempts,
                        maybe_stored,
                        last,
                    });
                }
            };
            attempts += 1;
            // The first attempt too: a master that has hung passes it on after the retry is stored.
            let command = prepared.command(&queue).with_ext(proto::forward::UNIQUE_IDS, true);
            let attempt = attempt::run(&self.shared, &entry, command, &queue, &address, deadline).await;
            let (why, refusing) = match attempt {
                Attempt::Stored(answer) => {
                    return answer.result(
                        std::mem::take(&mut prepared.msg_id),
                        prepared.topic(),
                        queue,
                        address,
                        attempts,
                    );
                }
                Attempt::Answered { code, remark } if is_retriable(code) && !is_refusal(code, &remark) => {
                    // A slave also answers so if it has passed the message on and then lost the master. A master whose
                    // flush fails answers SYSTEM_ERROR.
                    maybe_stored |= matches!(code, response::SERVICE_NOT_AVAILABLE | response::SYSTEM_ERROR);
                    (format!("{address}: code {code}: {remark}"), Vec::new())
                }
                Attempt::Answered { code, remark } => {
                    let may_pass_elsewhere = is_retriable_elsewhere(code) || is_refusal(code, &remark);
                    let (topic, address) = (prepared.topic().to_owned(), address.clone());
                    let refused = SendError::Refused { topic, address, attempts, code, remark };
                    refusing.push(queue.broker_name.clone());
                    if !may_pass_elsewhere || !self.has_other_set(&entry, target, &refusing) {
                        return Err(refused);
                    }
                    (refused.to_string(), refusing.clone())
                }
                Attempt::NotSent(e) => (e, Vec::new()),
                Attempt::Unknown(e) => {
                    maybe_stored = true;
                    (e, Vec::new())
                }
            };
            if Instant::now() >= deadline {
                let topic = prepared.topic().to_owned();
                return Err(SendError::Deadline { topic, timeout_ms, attempts, maybe_stored, last: why });
            }
            tracing::debug!(topic = prepared.topic(), why, attempts, "send failed, looking for the master");
            failed = Some(Failed { broker_name: queue.broker_name, address, at: Instant::now(), why, refusing });
            if attempts > 1 && matches!(target, Target::Any) {
                self.wait_for_lookup(&entry, deadline).await;
            }
        }
    }

    /// Returns the queue and the address for the next attempt. If there is no master, waits for one until the deadline.
    async fn select_queue(
        &self,
        entry: &Topic,
        target: Target<'_>,
        turn: usize,
        failed: Option<&Failed>,
        deadline: Instant,
    ) -> Result<(MessageQueue, String), RouteError> {
        let retry_same_address_after = self.shared.options.retry_same_address_after;
        let mut missing = None;
        let found = entry.wait(Urgency::Hunt, deadline, |it| {
            if let Some(error) = it.final_error() {
                missing = Some(error.clone());
                return Some(None);
            }
            select_from(it, target, turn, failed, retry_same_address_after).map(Some)
        });
        match found.await.flatten() {
            Some(selected) => Ok(selected),
            None => Err(missing.unwrap_or_else(|| entry.missing())),
        }
    }

    /// Lets the nameservers be asked before the next attempt. `select_queue` does not wait while the route names
    /// another set. If that one has lost its master too, the attempts would alternate between old addresses.
    async fn wait_for_lookup(&self, entry: &Topic, deadline: Instant) {
        let known = entry.snapshot().lookups;
        let until = deadline.min(Instant::now() + self.shared.options.retry_same_address_after);
        entry.wait(Urgency::Hunt, until, |it| (it.lookups > known).then_some(())).await;
    }

    fn has_other_set(&self, entry: &Topic, target: Target<'_>, refusing: &[String]) -> bool {
        let other = |it: &MessageQueue| !refusing.contains(&it.broker_name);
        matches!(target, Target::Any) && entry.snapshot().publish.iter().any(other)
    }

    fn deadline(&self) -> Instant {
        Instant::now() + self.shared.options.send_timeout
    }

    fn next_turn(&self) -> usize {
        self.shared.turn.fetch_add(1, Ordering::Relaxed)
    }
}

/// Returns the queue and the address that this route offers for the next attempt, if any.
fn select_from(
    snapshot: &Snapshot,
    target: Target<'_>,
    turn: usize,
    failed: Option<&Failed>,
    retry_same_address_after: Duration,
) -> Option<(MessageQueue, String)> {
    let route = snapshot.route.as_deref()?;
    let refusing = failed.map_or(&[][..], |it| &it.refusing);
    let queue = match target {
        Target::Queue(queue) => queue,
        Target::Any if !refusing.is_empty() => {
            let others: Vec<_> = snapshot.publish.iter().filter(|it| !refusing.contains(&it.broker_name)).collect();
            others[turn.checked_rem(others.len())?]
        }
        Target::Any => pick(&snapshot.publish, turn, failed.map(|it| it.broker_name.as_str()))?,
    };
    let address = match failed.filter(|it| it.broker_name == queue.broker_name) {
        None => route.master(&queue.broker_name)?,
        Some(failed) => match route.successor(&queue.broker_name, &failed.address) {
            Successor::At(address) => address,
            Successor::None => return None,
            // The master may be back, or elected again at the same address. So try it, but only after a pause.
            Successor::Unchanged if failed.at.elapsed() >= retry_same_address_after && refusing.is_empty() => {
                &failed.address
            }
            Successor::Unchanged => return None,
        },
    };
    Some((queue.clone(), address.to_owned()))
}

/// Whether the set has no master at this address or is busy. Then its next master, or the same one a little later, may
/// accept the message.
fn is_retriable(code: i32) -> bool {
    matches!(code, response::SYSTEM_ERROR | response::SYSTEM_BUSY | response::SERVICE_NOT_AVAILABLE | response::GO_AWAY)
}

/// Whether this broker set refuses the message, but another one may accept it.
fn is_retriable_elsewhere(code: i32) -> bool {
    matches!(
        code,
        response::TOPIC_NOT_EXIST | response::NO_PERMISSION | response::NO_BUYER_ID | response::NOT_IN_CURRENT_UNIT
    )
}

#[cfg(test)]
mod tests;
