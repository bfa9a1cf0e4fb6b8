//! Appends the messages of a producer. Begin with [`send`].
//!
//! The operation itself appends, so that the log has the messages in the order of the connection's requests. Then the
//! answer waits for disk and replicas ([`Sent::durability`]).

mod given;
mod message;
mod pipeline;
mod pop_retry;
mod stored;

use super::deduplication::{self, Evidence};
use crate::append::Flushed;
use crate::broker::Broker;
use crate::config::Config;
use crate::error::{OperationError, group_missing, topic_missing};
use crate::operation::{Eventual, Outcome};
use crate::quotas::creations::CreationKind;
use crate::settings::on_demand::may_create;
use bytes::Bytes;
use catalog::{Change, groups, topics};
use ha::{Ack, Refusal, WritePermit};
use node::clock::monotonic_ms;
use proto::body::TopicConfig;
use proto::topic::{self, perm};
use proto::{Epoch, Offset, properties};
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use store::PutError;
use stored::Stored;

pub use pipeline::PipelinedSends;
pub use stored::Accepted;

#[derive(Clone, Default)]
pub struct SendRequest {
    pub topic: String,
    /// If negative, the broker chooses the queue.
    pub queue_id: i32,
    pub flag: i32,
    pub sys_flag: i32,
    pub born_timestamp: i64,
    pub properties: String,
    pub body: Bytes,
    pub is_batch: bool,
    /// See [`proto::forward::UNIQUE_IDS`].
    pub has_unique_ids: bool,
    /// How often consumers have failed at the message.
    pub attempts: i32,
    /// In place of the limit of their group.
    pub max_attempts: Option<i32>,
    /// The sender's group, or empty. It matters in the retry topic of a pop, and in a message that is sent on.
    pub group: String,
    /// The set that the sender means, or empty.
    pub broker_set: String,
    /// Without one the send creates no topic.
    pub template: Option<TopicTemplate>,
}

/// The topic whose settings a missing one inherits.
#[derive(Clone)]
pub struct TopicTemplate {
    pub name: String,
    pub queues: i32,
    pub is_unit: bool,
}

/// How a send has reached this replica.
pub struct SendOrigin {
    /// The address of the client that sent the message, even if another replica has forwarded it.
    pub born_host: SocketAddr,
    /// Whose quota the topics count for that this send creates.
    pub from: IpAddr,
    /// A forwarded send is appended only at the master epoch that it names.
    pub epoch: Option<Epoch>,
    /// Whether later sends of its connection wait for this one's append.
    pub may_wait: bool,
}

/// A send that has passed its first checks.
struct Send {
    request: SendRequest,
    origin: SendOrigin,
    /// The topic that the message goes to: the request's, or a dead-letter topic.
    topic: String,
    dead_letter: bool,
    /// See [`pop_retry`].
    is_pop_retry: bool,
}

/// A send that is appended, and not confirmed yet.
pub struct Sent {
    pub response: Accepted,
    /// The epoch that has appended it, and its bytes in the log.
    pub position: (Epoch, Range<Offset>),
    permit: WritePermit,
    is_retry: bool,
    announcement: Option<Announcement>,
}

/// Tells slaves and disk of an append when it is dropped. A send keeps it until it begins to wait, which is after its
/// connection has handled all requests at hand. So these share one wake-up, and one packet to each slave.
struct Announcement(Arc<Broker>);

impl Drop for Announcement {
    fn drop(&mut self) {
        self.0.store.announce();
    }
}

/// What is known of a message when its producer has waited long enough.
#[derive(Clone, Copy)]
pub enum Durability {
    Confirmed,
    FlushTimeout,
    /// Whether the required replicas have the message is unknown.
    CopyTimeout,
    /// The set has become too small. It confirms the message if a slave returns.
    TooFewCopies(ha::TooFewInSync),
    /// Too few slaves keep up to copy it.
    NoSlave,
    /// The mastership has ended. Only the successor's log tells whether the message survives.
    Deposed,
}

/// What has to exist before the message can be appended.
enum Prerequisite {
    Nothing,
    Create(Vec<Change>),
    /// The topic exists, but maybe not on every slave yet (S13).
    Replicate,
    /// See [`deduplication::awaited_mastership`].
    OpenTransactions(Arc<crate::mastership::Mastership>),
}

/// The checks that come before all others, also before the request is decoded.
pub fn admit(broker: &Broker, body_bytes: usize) -> Result<(), OperationError> {
    // Also on a slave: with the fields of a forwarded request its frame could become too long for the master, which
    // would close the connection of all other sends.
    check_size(&broker.live(), body_bytes)?;
    broker.check_master()
}

pub fn check_size(config: &Config, bytes: usize) -> Result<(), OperationError> {
    let limit = config.max_message_size;
    let why = || format!("the message is illegal: body of {bytes} bytes, at most {limit}");
    if bytes > limit { Err(OperationError::IllegalMessage(why())) } else { Ok(()) }
}

/// Appends a send that [`admit`] has let in. After [`OperationError::NotMaster`] nothing is appended, so another
/// replica may do it.
pub fn send(broker: &Arc<Broker>, request: SendRequest, origin: SendOrigin) -> Outcome<Sent> {
    let send = Send::new(broker, request, origin)?;
    let changes = match send.needs(broker)? {
        Prerequisite::Nothing => return send.append(broker).map(Eventual::Ready),
        // The connection's next send must not overtake it.
        _ if !send.origin.may_wait => return Err(OperationError::MustWait),
        Prerequisite::Create(changes) => {
            let allowed = may_create(broker, send.origin.from, CreationKind::Topic, &send.topic);
            allowed.map_err(|error| OperationError::TopicNotCreated(error.to_string()))?;
            changes
        }
        // An empty change waits for every settings version before it.
        Prerequisite::Replicate => Vec::new(),
        Prerequisite::OpenTransactions(mastership) => {
            let broker = broker.clone();
            return Eventual::later(async move {
                mastership.transactions.until_read().await;
                send.append(&broker)
            });
        }
    };
    let broker = broker.clone();
    Eventual::later(async move {
        broker.change(changes).await?;
        if let Ok(Prerequisite::OpenTransactions(mastership)) = send.needs(&broker) {
            mastership.transactions.until_read().await;
        }
        send.append(&broker)
    })
}

impl Send {
    /// Makes the first checks, and decides which topic the message goes to.
    fn new(broker: &Broker, request: SendRequest, origin: SendOrigin) -> Result<Send, OperationError> {
        let send = &request;
        let is_order = |it: &Broker| it.catalog.settings().topics.config(&send.topic).is_some_and(|it| it.order);
        let live = broker.live();
        if live.retired || (!perm::is_writeable(live.broker_permission) && is_order(broker)) {
            let address = &broker.address;
            return Err(OperationError::Forbidden(format!("the broker[{address}] sending message is forbidden")));
        }
        let is_pop_retry = pop_retry::is_pop_retry(broker, send)?;
        // With `enableRetryTopicV2` the retry topic of a pop has a `+` in its name.
        if let Err(error) = topic::validate_topic(&send.topic)
            && !is_pop_retry
        {
            return Err(OperationError::InvalidArgument(error.to_string()));
        }
        if !topic::is_send_allowed(&send.topic) {
            return Err(OperationError::Forbidden(format!("Sending message to topic[{}] is forbidden.", send.topic)));
        }
        let topic = send.topic.clone();
        Send { request, origin, topic, dead_letter: false, is_pop_retry }.routed(broker)
    }

    /// A message that its group failed to consume too often goes to the group's dead-letter topic.
    fn routed(mut self, broker: &Broker) -> Result<Send, OperationError> {
        let Some(group) = self.request.topic.strip_prefix(topic::RETRY_PREFIX) else { return Ok(self) };
        if self.request.is_batch {
            return Err(OperationError::IllegalMessage("batch request does not support retry group".into()));
        }
        if self.is_pop_retry {
            return Ok(self);
        }
        let settings = broker.catalog.settings();
        let known = settings.groups.get(group);
        if known.is_none() && !broker.live().auto_create_subscription_group {
            return Err(group_missing(group));
        }
        // A consumer asks for a delay, or counts an attempt. An operator who sends a dead letter again does neither.
        let given = &self.request.properties;
        if self.request.attempts == 0 && properties::get(given, properties::DELAY).is_none() {
            if let Some(retry) = pop_retry::for_dead_letter(broker, group, given)? {
                (self.request.group, self.request.queue_id) = (group.to_owned(), 0);
                (self.topic, self.is_pop_retry) = (retry, true);
            }
            return Ok(self);
        }
        let own_limit = self.request.max_attempts;
        let limit = own_limit.unwrap_or_else(|| known.map_or(16, |it| it.retry_max_times));
        // A group that locks queues consumes in order. It sends a message back only after its last try.
        let ordered = broker.catalog.read(|progress| progress.locks().is_group_locked(monotonic_ms(), group));
        if self.request.attempts > limit || ordered {
            self.topic = topic::dlq_topic(group);
            self.dead_letter = true;
        }
        Ok(self)
    }

    fn needs(&self, broker: &Broker) -> Result<Prerequisite, OperationError> {
        let settings = broker.catalog.settings();
        if let Some(topic) = settings.topics.get(&self.topic) {
            return Ok(if broker.is_queue_replicated(&self.topic, self.request.queue_id, topic.created) {
                let awaited = deduplication::awaited_mastership(broker, &topic.config, &self.request);
                awaited.map_or(Prerequisite::Nothing, Prerequisite::OpenTransactions)
            } else {
                Prerequisite::Replicate
            });
        }
        let mut changes = Vec::new();
        // With an old route a producer of another cluster may come here, and its consumers never do. Where the topic
        // exists, the name does not count: Java's asynchronous retry keeps that of the set which it has tried first.
        broker.check_set(&self.request.broker_set).map_err(OperationError::Unavailable)?;
        let group = if self.is_pop_retry { Some(&*self.request.group) } else { topic::group_of(&self.topic) };
        match group {
            Some(group) => {
                let may_be_new = broker.live().auto_create_subscription_group && topic::validate_group(group).is_ok();
                if may_be_new && settings.groups.get(group).is_none() {
                    changes.push(Change::CreateGroup(groups::auto_created(group)));
                }
                changes.push(Change::CreateTopic(topics::derived(self.topic.clone(), 1)));
            }
            None => {
                // The usual template may still exist from a start with another setting.
                let is_allowed =
                    |name| name != topic::AUTO_CREATE_TOPIC_KEY_TOPIC || broker.live().auto_create_topic_enable;
                let missing = || topic_missing(&self.topic);
                let template =
                    self.request.template.as_ref().filter(|template| is_allowed(&template.name)).ok_or_else(missing)?;
                let created =
                    settings.topics.auto_created(&self.topic, &template.name, template.queues).ok_or_else(missing)?;
                let topic_sys_flag = i32::from(template.is_unit);
                changes.push(Change::CreateTopic(TopicConfig { topic_sys_flag, ..created }));
            }
        }
        Ok(Prerequisite::Create(changes))
    }

    fn append(self, broker: &Arc<Broker>) -> Result<Sent, OperationError> {
        let (Stored { response, position }, permit) = self.try_append(broker).inspect_err(|error| {
            if !matches!(error, OperationError::NotMaster(_)) {
                broker.statistics.put_failed.fetch_add(1, Ordering::Relaxed);
            }
        })?;
        let announcement = Some(Announcement(broker.clone()));
        Ok(Sent { response, position, permit, is_retry: self.is_retry(), announcement })
    }

    fn is_retry(&self) -> bool {
        self.request.topic.starts_with(topic::RETRY_PREFIX)
    }

    /// Makes the remaining checks and appends.
    fn try_append(&self, broker: &Broker) -> Result<(Stored, WritePermit), OperationError> {
        let (encoded, evidence) = {
            let settings = broker.catalog.settings();
            let (name, topic) = settings.topics.entry(&self.topic).ok_or_else(|| topic_missing(&self.topic))?;
            if deduplication::awaited_mastership(broker, &topic.config, &self.request).is_some() {
                return Err(OperationError::Busy("this master still reads its open transactions; send again".into()));
            }
            (
                self.encode(broker, name.clone(), &topic.config)?,
                Evidence::of(&broker.live(), &topic.config, self.request.has_unique_ids),
            )
        };
        let permit = write_permit(broker)?;
        let stored = match evidence {
            Some(evidence) => self.store_once(broker, encoded, evidence),
            None => self.store(broker, encoded, self.origin.epoch),
        };
        Ok((stored.map_err(|error| not_stored(broker, error))?, permit))
    }
}

/// A set that is too small takes no sends (S3), and neither does one whose disk is full.
fn write_permit(broker: &Broker) -> Result<WritePermit, OperationError> {
    let permit = broker.replication.admit().map_err(not_admitted)?;
    // The broker's own appends go on: messages that wait have to move before their file can be deleted.
    if broker.replication.has_full_disk() {
        let why = "the disk has reached diskSpaceWarningLevelRatio; free some room, sends resume by themselves";
        return Err(not_stored(broker, PutError::DiskFull(why.to_owned())));
    }
    Ok(permit)
}

fn not_admitted(refusal: Refusal) -> OperationError {
    match refusal {
        Refusal::NotMaster(_) => OperationError::NotMaster(format!("service not available now: {refusal}")),
        Refusal::TooFewInSync(why) => OperationError::Unavailable(format!("service not available now: {why}")),
    }
}

fn not_stored(broker: &Broker, error: PutError) -> OperationError {
    match error {
        PutError::Closed(_) => OperationError::NotMaster(format!("service not available now: {error}")),
        PutError::NotWritable(_) => OperationError::Unavailable(format!("service not available now: {error}")),
        // Clients try another broker after this. Appends work again as soon as the disk has room.
        PutError::DiskFull(_) => {
            let lagging = broker.lagging_groups.load().first().map(|it| format!("; {it}: {}", it.cure()));
            let why = format!("It may be caused by disk full: {error}{}", lagging.unwrap_or_default());
            OperationError::Unavailable(format!("service not available now. {why}"))
        }
        PutError::Illegal(why) => OperationError::IllegalMessage(format!("the message is illegal: {why}")),
    }
}

impl Sent {
    /// Waits for disk and replicas. Call it once, right after the append. `None` if a later send of its pipeline waits.
    ///
    /// `waitStoreMsgOK=false` changes nothing, because rocketmq-spring up to 2.2.1 sets it without being asked.
    pub fn durability(&mut self) -> Option<impl Future<Output = Result<Durability, OperationError>> + use<>> {
        let (end, is_retry, announcement) = (self.position.1.end, self.is_retry, self.announcement.take()?);
        let acknowledged = announcement.0.replication.acknowledged(self.permit, end);
        Some(async move {
            let broker = announcement.0.clone();
            drop(announcement);
            let (mut flushed, mut acknowledged) = (pin!(broker.flushed(end)), pin!(acknowledged));
            let (early, ack) = tokio::select! {
                biased;
                ack = &mut acknowledged => (None, ack),
                early = &mut flushed => (Some(early), acknowledged.await),
            };
            let copied = match ack {
                Ack::Acknowledged => Durability::Confirmed,
                // Java's client returns a timeout to its caller like a success, and throws only at a refusal.
                Ack::Timeout => match broker.replication.admit() {
                    Err(Refusal::TooFewInSync(why)) => return Ok(Durability::TooFewCopies(why)),
                    _ => Durability::CopyTimeout,
                },
                Ack::SlaveNotAvailable => Durability::NoSlave,
                // The flush does not matter then, because what this disk has may still be cut.
                Ack::Deposed => return Ok(Durability::Deposed),
            };
            match (copied, if let Some(early) = early { early } else { flushed.await }) {
                // Java's consumers send a failed message to their retry topic if the broker has not taken it back. They
                // take a timeout for success, although a successor may cut the message.
                (Durability::CopyTimeout, _) if is_retry => Err(OperationError::Failed("FLUSH_SLAVE_TIMEOUT".into())),
                (_, Flushed::Failed(why)) => Err(OperationError::Failed(format!("flush failed: {why}"))),
                (Durability::Confirmed, Flushed::Timeout) => Ok(Durability::FlushTimeout),
                (copied, _) => Ok(copied),
            }
        })
    }
}
