//! Handles SEND_MESSAGE (10, 310) and SEND_BATCH_MESSAGE (320). Begin with [`send`].
//!
//! The handler itself appends, so that the log has the messages in the order of the connection's requests. Then the
//! answer waits for disk and replicas. A send that has to wait before its append goes through [`forward`], where later
//! sends of its connection wait too.

mod message;
mod pop_retry;

use super::clients::may_create;
use super::{check_set, header, not_master, refuse, topic_missing, with_send_fields};
use crate::broker::Broker;
use crate::forward::{self, ClientRequest, Idempotency, OrderGuard};
use crate::internal_append::Flushed;
use crate::tables::creations::Kind;
use crate::tables::{Change, groups, topics};
use ::ha::{Ack, Refusal, WritePermit};
use message::Encoded;
pub(super) use message::too_long;
use node::clock::monotonic_ms;
use node::remoting::{Connection, Reply};
use proto::body::TopicConfig;
use proto::code::{request, response};
use proto::header::{SendMessageRequest, SendMessageResponse};
use proto::message::offset_message_id;
use proto::topic::{self, perm};
use proto::{Command, properties};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use store::{Appended, PutError};

/// A send that has passed its first checks.
struct Send {
    /// The request as it came. It is forwarded if this replica is no longer the master.
    request: ClientRequest,
    header: SendMessageRequest,
    /// The topic that the message goes to: the header's, or a dead-letter topic.
    topic: String,
    dead_letter: bool,
    /// See [`pop_retry`].
    is_pop_retry: bool,
}

/// What has to exist before the message can be appended.
enum Prerequisite {
    Nothing,
    Create(Vec<Change>),
    /// The topic exists, but maybe not on every slave yet (S13).
    Replicate,
}

pub(super) fn send(
    broker: &Arc<Broker>,
    connection: &Arc<Connection>,
    command: Command,
    order_guard: Option<OrderGuard>,
) -> Reply {
    let request = match ClientRequest::new(broker, connection, command, order_guard) {
        Ok(request) => request,
        Err(refused) => return Reply::Now(with_send_fields(broker, refused)),
    };
    if request.command.body.len() > broker.live().max_message_size {
        // Not forwarded: with the fields of a forwarded request its frame could become too long for the master, which
        // would close the connection of all other sends.
        return Reply::Now(with_send_fields(broker, too_long(broker, request.command.body.len())));
    }
    if !broker.is_master() || broker.stopping.load(Ordering::Acquire) {
        return forward::forward_or_refuse(broker, request, with_send_fields(broker, not_master(broker)));
    }
    let send = match Send::read(broker, request) {
        Ok(send) => send,
        Err(refused) => return Reply::Now(with_send_fields(broker, refused)),
    };
    match send.needs(broker) {
        Err(refused) => Reply::Now(with_send_fields(broker, refused)),
        Ok(Prerequisite::Nothing) => send.append(broker),
        Ok(need) if send.request.has_order_guard() => {
            if matches!(need, Prerequisite::Create(_))
                && let Err(error) = may_create(broker, connection, Kind::Topic, &send.topic)
            {
                return Reply::Now(with_send_fields(broker, refuse(response::TOPIC_NOT_EXIST, error.to_string())));
            }
            let broker = broker.clone();
            Reply::Later(Box::pin(async move { send.append_after(&broker, need).await }))
        }
        // The connection's next send must not overtake it. `forward` makes that one wait, and this one comes back here
        // with an order guard.
        Ok(_) => forward::forward(broker, send.request, Idempotency::Send),
    }
}

impl Send {
    /// Reads a send, makes the first checks, and decides which topic the message goes to.
    fn read(broker: &Broker, request: ClientRequest) -> Result<Send, Command> {
        let command = &request.command;
        let mut send: SendMessageRequest = match command.code {
            request::SEND_MESSAGE => SendMessageRequest::read_v1(&command.ext)
                .map_err(|error| refuse(response::SYSTEM_ERROR, error.to_string()))?,
            _ => header(command)?,
        };
        crate::alias::resolve(broker, &mut send);
        let is_order = |it: &Broker| it.metadata.settings().topics.config(&send.topic).is_some_and(|it| it.order);
        if !perm::is_writeable(broker.live().broker_permission) && is_order(broker) {
            let address = &broker.address;
            return Err(refuse(response::NO_PERMISSION, format!("the broker[{address}] sending message is forbidden")));
        }
        let is_pop_retry = pop_retry::is_pop_retry(broker, &send)?;
        // With `enableRetryTopicV2` the retry topic of a pop has a `+` in its name.
        if let Err(error) = topic::validate_topic(&send.topic)
            && !is_pop_retry
        {
            return Err(refuse(response::INVALID_PARAMETER, error.to_string()));
        }
        if !topic::is_send_allowed(&send.topic) {
            let remark = format!("Sending message to topic[{}] is forbidden.", send.topic);
            return Err(refuse(response::NO_PERMISSION, remark));
        }
        let topic = send.topic.clone();
        Send { request, header: send, topic, dead_letter: false, is_pop_retry }.routed(broker)
    }

    fn body(&self) -> &bytes::Bytes {
        &self.request.command.body
    }

    /// A message that its group failed to consume too often goes to the group's dead-letter topic.
    fn routed(mut self, broker: &Broker) -> Result<Send, Command> {
        let Some(group) = self.header.topic.strip_prefix(topic::RETRY_PREFIX) else { return Ok(self) };
        if self.header.batch == Some(true) {
            return Err(refuse(response::MESSAGE_ILLEGAL, "batch request does not support retry group"));
        }
        if self.is_pop_retry {
            return Ok(self);
        }
        let settings = broker.metadata.settings();
        let known = settings.groups.get(group);
        if known.is_none() && !broker.live().auto_create_subscription_group {
            return Err(super::group_missing(group));
        }
        // A consumer asks for a delay, or counts an attempt. An operator who sends a dead letter again does neither.
        let given = self.header.properties.as_deref().unwrap_or_default();
        if self.header.reconsume_times.unwrap_or(0) == 0 && properties::get(given, properties::DELAY).is_none() {
            if let Some(retry) = pop_retry::for_dead_letter(broker, group, given) {
                (self.header.producer_group, self.header.queue_id) = (group.to_owned(), 0);
                (self.topic, self.is_pop_retry) = (retry, true);
            }
            return Ok(self);
        }
        /// From this version on a client may set its own limit.
        const V3_4_9: i32 = 121;
        let own_limit = self.header.max_reconsume_times.filter(|_| self.request.command.version >= V3_4_9);
        let limit = own_limit.unwrap_or_else(|| known.map_or(16, |it| it.retry_max_times));
        // A group that locks queues consumes in order. It sends a message back only after its last try.
        let ordered = broker.locks.lock().is_group_locked(monotonic_ms(), group);
        if self.header.reconsume_times.unwrap_or(0) > limit || ordered {
            self.topic = topic::dlq_topic(group);
            self.dead_letter = true;
        }
        Ok(self)
    }

    fn needs(&self, broker: &Broker) -> Result<Prerequisite, Command> {
        let settings = broker.metadata.settings();
        if let Some(topic) = settings.topics.get(&self.topic) {
            return Ok(if broker.metadata.is_replicated(topic.created) {
                Prerequisite::Nothing
            } else {
                Prerequisite::Replicate
            });
        }
        let mut changes = Vec::new();
        let header = &self.header;
        // With an old route a producer of another cluster may come here, and its consumers never do. Where the topic
        // exists, the name does not count: Java's asynchronous retry keeps that of the set which it has tried first.
        check_set(broker, header.broker_name.as_deref().unwrap_or_default(), response::SERVICE_NOT_AVAILABLE)?;
        let group = if self.is_pop_retry { Some(&*header.producer_group) } else { topic::group_of(&self.topic) };
        match group {
            Some(group) => {
                let may_be_new = broker.live().auto_create_subscription_group && topic::validate_group(group).is_ok();
                if may_be_new && settings.groups.get(group).is_none() {
                    changes.push(Change::CreateGroup(groups::auto_created(group)));
                }
                changes.push(Change::CreateTopic(topics::derived(self.topic.clone(), 1)));
            }
            // The template topic may still exist from a start with another setting.
            None if header.default_topic == topic::AUTO_CREATE_TOPIC_KEY_TOPIC
                && !broker.live().auto_create_topic_enable =>
            {
                return Err(topic_missing(&self.topic));
            }
            None => {
                let created = settings
                    .topics
                    .auto_created(&self.topic, &header.default_topic, header.default_topic_queue_nums)
                    .ok_or_else(|| topic_missing(&self.topic))?;
                let topic_sys_flag = i32::from(header.unit_mode == Some(true));
                changes.push(Change::CreateTopic(TopicConfig { topic_sys_flag, ..created }));
            }
        }
        Ok(Prerequisite::Create(changes))
    }

    async fn append_after(self, broker: &Arc<Broker>, need: Prerequisite) -> Command {
        let changes = match need {
            Prerequisite::Create(changes) => changes,
            // An empty change waits for every settings version before it.
            Prerequisite::Replicate | Prerequisite::Nothing => Vec::new(),
        };
        match broker.change(changes).await {
            Ok(_) => {}
            // Nothing has been appended yet, so the send can be forwarded.
            Err(error) if error.is_deposition() => {
                let reply = forward::forward_or_refuse(broker, self.request, with_send_fields(broker, error.into()));
                return answered(broker, reply).await;
            }
            Err(error) => return with_send_fields(broker, error.into()),
        }
        let reply = self.append(broker);
        answered(broker, reply).await
    }

    fn append(mut self, broker: &Arc<Broker>) -> Reply {
        let (appended, encoded, permit) = match self.try_append(broker) {
            Ok(appended) => appended,
            Err(NotAppended::NotMaster(refused)) => {
                return forward::forward_or_refuse(broker, self.request, with_send_fields(broker, refused));
            }
            Err(NotAppended::Refused(refused)) => {
                broker.statistics.put_failed.fetch_add(1, Ordering::Relaxed);
                return Reply::Now(with_send_fields(broker, refused));
            }
        };
        if let ([half], [position]) = (&*encoded.messages, &*appended.offsets)
            && *half.topic == *topic::TRANS_HALF_TOPIC
        {
            broker.transactions.appended(appended.epoch, appended.queue_offset, *position);
        }
        let unacked = self.request.appended();
        let (topic, messages, bytes) = (encoded.counted_for(&self.topic), encoded.messages.len(), encoded.bytes());
        // A message that waits in a system topic counts for its own topic when it is delivered, as in RocketMQ.
        broker.statistics.put(encoded.messages.first().map_or(topic, |it| &it.topic), messages, bytes);
        broker.metrics.put(topic, messages, bytes);
        let answer = success_answer(broker, &encoded, &appended);
        // With controllers a successor might cut this message (S9). And many producers set `waitStoreMsgOK=false`
        // without knowing it: rocketmq-spring does so by default up to version 2.2.1.
        if !encoded.waits && !broker.config.has_controllers() {
            return Reply::Now(answer);
        }
        drop(encoded);
        let acknowledged = broker.replication.acknowledged(permit, appended.end);
        let broker = broker.clone();
        Reply::Later(Box::pin(async move {
            match outcome(broker.flushed(appended.end), acknowledged).await {
                // Java's consumers send a failed message to their retry topic if the broker has not taken it back. They
                // take this status for success, although a successor may cut the message.
                Some((_, Copied::Timeout)) if self.header.topic.starts_with(topic::RETRY_PREFIX) => {
                    with_send_fields(&broker, refuse(response::SYSTEM_ERROR, "FLUSH_SLAVE_TIMEOUT"))
                }
                Some((flushed, copied)) => send_answer(&broker, answer, flushed, copied),
                None => {
                    let log_position = (appended.epoch, appended.offsets[0]..appended.end);
                    forward::deposed(&broker, self.request, unacked, answer, log_position).await
                }
            }
        }))
    }

    /// Makes the remaining checks and appends. A set that is too small takes no writes (S3).
    fn try_append(&self, broker: &Arc<Broker>) -> Result<(Appended, Encoded, WritePermit), NotAppended> {
        let encoded = {
            let settings = broker.metadata.settings();
            let (name, topic) = settings.topics.entry(&self.topic).ok_or_else(|| topic_missing(&self.topic))?;
            self.encode(broker, name.clone(), &topic.config)?
        };
        let permit = broker.replication.admit()?;
        // The broker's own appends go on: messages that wait have to move before their file can be deleted.
        if broker.replication.has_full_disk() {
            let why = "the disk has reached diskSpaceWarningLevelRatio; free some room, sends resume by themselves";
            return Err(PutError::DiskFull(why.to_owned()).into());
        }
        let appended = match self.request.forward_header {
            // A forwarded send is appended only at the master epoch that it names.
            Some(forward_header) => broker.store.append_at(forward_header.epoch, &encoded.messages)?,
            None => broker.store.append(&encoded.messages)?,
        };
        Ok((appended, encoded, permit))
    }
}

/// Why nothing was appended.
enum NotAppended {
    /// Another replica may append it.
    NotMaster(Command),
    Refused(Command),
}

impl From<Command> for NotAppended {
    fn from(refused: Command) -> NotAppended {
        NotAppended::Refused(refused)
    }
}

impl From<Refusal> for NotAppended {
    fn from(refusal: Refusal) -> NotAppended {
        match refusal {
            Refusal::NotMaster(_) => NotAppended::NotMaster(refuse(
                response::SERVICE_NOT_AVAILABLE,
                format!("service not available now: {refusal}"),
            )),
            Refusal::TooFewInSync(why) => NotAppended::Refused(refuse(response::SYSTEM_ERROR, why.to_string())),
        }
    }
}

impl From<PutError> for NotAppended {
    fn from(error: PutError) -> NotAppended {
        match error {
            PutError::Closed(_) => NotAppended::NotMaster(refuse(
                response::SERVICE_NOT_AVAILABLE,
                format!("service not available now: {error}"),
            )),
            PutError::NotWritable(_) => NotAppended::Refused(refuse(
                response::SERVICE_NOT_AVAILABLE,
                format!("service not available now: {error}"),
            )),
            // Clients try another broker after this code. Appends work again as soon as the disk has room.
            PutError::DiskFull(_) => NotAppended::Refused(refuse(
                response::SERVICE_NOT_AVAILABLE,
                format!("service not available now. It may be caused by disk full: {error}"),
            )),
            PutError::Illegal(why) => {
                NotAppended::Refused(refuse(response::MESSAGE_ILLEGAL, format!("the message is illegal: {why}")))
            }
        }
    }
}

/// The answer to a send, once there is one.
pub(super) async fn answered(broker: &Broker, reply: Reply) -> Command {
    match reply {
        Reply::Now(answer) => answer,
        Reply::Later(answer) => answer.await,
        Reply::None => with_send_fields(broker, refuse(response::SYSTEM_ERROR, "the send was not answered")),
    }
}

fn success_answer(broker: &Broker, encoded: &Encoded, appended: &Appended) -> Command {
    let ids: Vec<String> = appended.offsets.iter().map(|it| offset_message_id(&broker.store_host, *it)).collect();
    let header = SendMessageResponse {
        msg_id: ids.join(","),
        queue_id: encoded.queue_id,
        queue_offset: appended.queue_offset,
        transaction_id: encoded.unique_key.clone(),
        batch_uniq_id: None,
        recall_handle: encoded.recall_handle.clone(),
    };
    with_send_fields(broker, Command::response(response::SUCCESS).with_header(&header))
}

/// Whether the required replicas have the message. After a timeout that is unknown.
enum Copied {
    Yes,
    Timeout,
    /// Too few slaves keep up to copy it.
    NoSlave,
}

/// Waits for disk and replicas. `None` if the mastership has ended. The flush then does not matter, because what this
/// disk has may still be cut.
async fn outcome(
    flushed: impl Future<Output = Flushed>,
    acknowledged: impl Future<Output = Ack>,
) -> Option<(Flushed, Copied)> {
    let (mut flushed, mut acknowledged) = (pin!(flushed), pin!(acknowledged));
    let (early, ack) = tokio::select! {
        biased;
        ack = &mut acknowledged => (None, ack),
        early = &mut flushed => (Some(early), acknowledged.await),
    };
    let copied = match ack {
        Ack::Acknowledged => Copied::Yes,
        Ack::Timeout => Copied::Timeout,
        Ack::SlaveNotAvailable => Copied::NoSlave,
        Ack::Deposed => return None,
    };
    Some((
        match early {
            Some(flushed) => flushed,
            None => flushed.await,
        },
        copied,
    ))
}

fn send_answer(broker: &Broker, answer: Command, flushed: Flushed, copied: Copied) -> Command {
    match (copied, flushed) {
        (_, Flushed::Failed(why)) => {
            with_send_fields(broker, refuse(response::SYSTEM_ERROR, format!("flush failed: {why}")))
        }
        (Copied::Timeout, _) => Command { code: response::FLUSH_SLAVE_TIMEOUT, ..answer },
        (Copied::NoSlave, _) => Command { code: response::SLAVE_NOT_AVAILABLE, ..answer },
        (Copied::Yes, Flushed::Timeout) => Command { code: response::FLUSH_DISK_TIMEOUT, ..answer },
        (Copied::Yes, Flushed::Yes) => answer,
    }
}
