//! A message that a consumer could not consume is delivered to its group again after a while. After too many
//! attempts it goes to the group's dead-letter topic.
//!
//! The consumer moves on when it gets the response. So the copy is confirmed before that, like any producer's message
//! (S3).

use crate::Retries;
use crate::policy::delay_level;
use bytes::Bytes;
use catalog::Catalog;
use config::error::{OperationError, group_missing};
use groups::GroupQueue;
use proto::body::TopicConfig;
use proto::message::{Message, Record, RecordCheck, check, offset_message_id};
use proto::properties;
use proto::topic::{dlq_topic, perm, retry_topic};
use queues::{Ack, AppendError, LogOffset, MessageBytes, Replica, Writer};
use std::net::SocketAddr;
use topics::check_group_name;

/// `topicSysFlag` of a retry topic in unit mode.
const UNIT_SUBSCRIPTION: i32 = 1 << 1;

type IsPopped<'a> = &'a (dyn Fn(&GroupQueue) -> bool + Sync);

#[derive(Default)]
pub struct FailedMessage {
    pub offset: LogOffset,
    /// The id by which the consumer knows the message.
    pub id: Option<String>,
    pub group: String,
    /// If negative, the message becomes a dead letter. With 0 the level follows from the number of attempts.
    pub delay_level: i32,
    /// In place of the group's limit.
    pub max_attempts: Option<i32>,
    pub is_unit: bool,
}

impl Retries {
    /// Stores the message again. A consumer that is refused sends a copy itself, so this is not left to the next
    /// master. `is_popped` says whether the group has messages of a queue in flight.
    pub async fn send_back(&self, request: &FailedMessage, is_popped: IsPopped<'_>) -> Result<(), OperationError> {
        // As in RocketMQ, a group without retry queues wants no copy at all.
        store_again(self, request, 0, is_popped).await
    }

    /// Copies the message at `offset` to the group's dead-letter topic.
    pub async fn copy_to_dead_letters(
        &self,
        group: String,
        offset: LogOffset,
        is_popped: IsPopped<'_>,
    ) -> Result<(), OperationError> {
        store_again(self, &FailedMessage { offset, group, delay_level: -1, ..Default::default() }, 1, is_popped).await
    }
}

async fn store_again(
    retries: &Retries,
    request: &FailedMessage,
    least_queues: i32,
    is_popped: IsPopped<'_>,
) -> Result<(), OperationError> {
    let replica = &retries.replica;
    replica.check_master()?;
    let group = replica.catalog.settings().groups.get(&request.group).cloned();
    let group = group.ok_or_else(|| group_missing(&request.group))?;
    if !perm::is_writeable(replica.live().broker_permission) {
        return Err(OperationError::Forbidden(format!("the broker[{}] sending message is forbidden", replica.address)));
    }
    let retry_queues = group.retry_queue_nums.max(least_queues);
    if retry_queues == 0 {
        return Ok(());
    }
    let sys_flag = if request.is_unit { UNIT_SUBSCRIPTION } else { 0 };
    let retry = derived(retry_topic(&group.group_name), retry_queues, sys_flag);
    // Another set may have created the group. A dead letter needs no retry topic.
    if request.delay_level >= 0 {
        check_group_name(replica, &group.group_name)?;
    }
    retries.topics.ensure_topic(retry.clone()).await?;
    let packed = packed(replica, request).await?;
    let stored = || match &packed {
        Some(record) => Ok(Some(MessageBytes::InMemory(record.clone()))),
        None => Ok(replica.log.message_at(request.offset)?.map(MessageBytes::InLog)),
    };
    let record = replica.copying(request.offset, stored)?;
    if record.as_deref().is_some_and(|record| is_replaced(replica, record, request)) {
        return Err(missing(request.offset));
    }
    let attempts = attempts(record, request.offset)?;
    let delay = delay_level(attempts, &group, request);
    let topic = if delay.is_some() { retry } else { derived(dlq_topic(&group.group_name), 1, 0) };
    if delay.is_none() {
        retries.topics.ensure_topic(topic.clone()).await?;
    }
    let mastership = replica.when_released().await?;
    // Copy the message only now, so that no copies wait in memory.
    let mut message = copy(stored()?, replica.store_host, request.offset, delay)?;
    // Another group's retry topic may have the same name. And if an operator sends a dead letter again, it has to go
    // where the group pops.
    let source = GroupQueue {
        topic: message.topic.clone(),
        group: group.group_name.as_str().into(),
        queue_id: message.queue_id,
    };
    let names_group = delay.is_some() || is_popped(&source);
    message.properties = match names_group {
        true => properties::set(&message.properties, properties::ORIGIN_GROUP, &group.group_name),
        false => properties::remove(&message.properties, properties::ORIGIN_GROUP).into_owned(),
    };
    let origin = origin(&replica.catalog, &message).unwrap_or_default();
    if delay.is_none() {
        replica.metrics.dead_letter(&origin, &group.group_name);
    }
    replica.statistics.sent_back.add(&origin, &group.group_name, 1, message.body.len());
    // The topic may be older than the group's number of queues.
    let queues = replica.catalog.settings().topics.config(&topic.topic_name).map_or(1, |it| it.read_queue_nums);
    let queue_id = fastrand::i32(0..queues.max(1));
    let message = Message { topic: topic.topic_name.into(), queue_id, ..message };
    append(&mastership.writer, timers::at_delay_level(message, &replica.delay_levels)).await
}

fn derived(name: String, queues: i32, topic_sys_flag: i32) -> TopicConfig {
    TopicConfig { topic_sys_flag, ..catalog::topics::derived(name, queues) }
}

/// The failed message, if it has left the log for a pack. The request names only its position in the log.
async fn packed(replica: &Replica, request: &FailedMessage) -> Result<Option<Bytes>, OperationError> {
    if request.offset >= replica.log.start() {
        return Ok(None);
    }
    let topics: Vec<String> = replica.catalog.topics_of(&request.group).into_iter().collect();
    replica.queues.packed_message_at(request.offset, &topics).await
}

/// Whether an election has lost the failed message, and the log has another message at its position.
fn is_replaced(replica: &Replica, record: &[u8], request: &FailedMessage) -> bool {
    let Some(id) = request.id.as_deref().filter(|id| !id.is_empty()) else { return false };
    let key = Record::decode(record).ok().and_then(|record| properties::get(record.properties, properties::UNIQ_KEY));
    // An offset id names only the position.
    let is_offset_id = proto::message::parse_offset_message_id(id).is_some_and(|(_, at)| at == request.offset.get());
    replica.fork_position().is_some_and(|fork| fork <= request.offset)
        && !is_offset_id
        && key.is_some_and(|key| key != id)
}

/// How often the message at `offset` was delivered again. If this is refused, the consumer sends the message itself.
fn attempts(record: Option<MessageBytes>, offset: LogOffset) -> Result<i32, OperationError> {
    let record = record.ok_or_else(|| missing(offset))?;
    Record::decode(&record).map(|it| it.reconsume_times).map_err(|_| missing(offset))
}

fn copy(
    record: Option<MessageBytes>,
    store_host: SocketAddr,
    offset: LogOffset,
    delay: Option<i32>,
) -> Result<Message, OperationError> {
    // A damaged body would get a new, valid checksum. The consumer sends its own copy instead.
    let intact = record.as_deref().filter(|bytes| matches!(check(bytes), RecordCheck::Valid { .. }));
    let record = intact.and_then(|bytes| Record::decode(bytes).ok()).ok_or_else(|| missing(offset))?;
    Ok(redelivery(store_host, &record, delay))
}

fn missing(offset: LogOffset) -> OperationError {
    OperationError::Failed(format!("look message by offset failed, {offset}"))
}

/// A failed message as it is stored again. Its topic and queue are still the old ones. Pure.
fn redelivery(store_host: SocketAddr, record: &Record<'_>, delay: Option<i32>) -> Message {
    let mut properties = record.properties.to_owned();
    if properties::get(&properties, properties::RETRY_TOPIC).is_none() {
        properties::push(&mut properties, properties::RETRY_TOPIC, record.topic);
    }
    if properties::get(&properties, properties::ORIGIN_MESSAGE_ID).is_none_or(|id| id.trim().is_empty()) {
        let id = offset_message_id(&record.store_host, record.physical_offset);
        properties = properties::set(&properties, properties::ORIGIN_MESSAGE_ID, &id);
    }
    Message {
        store_host,
        reconsume_times: record.reconsume_times.saturating_add(1),
        properties: properties::set(&properties, properties::DELAY, &delay.unwrap_or(0).to_string()),
        ..record.to_message()
    }
}

/// The topic from which the message first came. `None` if no topic has that name: producers could otherwise invent
/// metrics.
fn origin(catalog: &Catalog, message: &Message) -> Option<String> {
    let name = properties::get(&message.properties, properties::RETRY_TOPIC)?;
    catalog.settings().topics.get(name).map(|_| name.to_owned())
}

async fn append(writer: &Writer, message: Message) -> Result<(), OperationError> {
    let append = writer.append(&[message]).map_err(|error| match error {
        AppendError::NotNow(why) => OperationError::Failed(format!("SERVICE_NOT_AVAILABLE: {why}")),
        AppendError::Illegal(why) => OperationError::Failed(format!("MESSAGE_ILLEGAL: {why}")),
    })?;
    match writer.confirmed(append).await {
        Ack::Acknowledged | Ack::SlaveNotAvailable => Ok(()),
        // The consumer then sends a copy itself. The message may come twice, but it is not lost.
        Ack::Timeout => Err(OperationError::Failed("FLUSH_SLAVE_TIMEOUT".into())),
        Ack::Deposed => Err(OperationError::Failed(
            "SERVICE_NOT_AVAILABLE: this replica stopped being the master before the copy was confirmed".into(),
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address() -> SocketAddr {
        "10.0.0.2:10911".parse().expect("an address")
    }

    /// (delay level, attempts, properties) of a message with these properties that was consumed `times` times again.
    fn check(times: i32, properties: &str) -> (Option<i32>, i32, String) {
        let original = Message {
            topic: "T".into(),
            queue_id: 3,
            flag: 7,
            sys_flag: 0,
            born_timestamp: 11,
            born_host: "10.0.0.1:4000".parse().expect("an address"),
            store_host: address(),
            reconsume_times: times,
            prepared_transaction_offset: 0,
            body: "body".into(),
            properties: properties.to_owned(),
        };
        let mut bytes = Vec::new();
        original.encode_into(&mut bytes, 0, 4096, 5).expect("fits");
        let record = Record::decode(&bytes).expect("a record");
        let group = proto::body::SubscriptionGroupConfig { group_name: "G".into(), ..Default::default() };
        let request = FailedMessage::default();
        let delay = delay_level(record.reconsume_times, &group, &request);
        let again = redelivery(address(), &record, delay);
        let properties = again.properties.replace('\u{1}', "=").replace('\u{2}', "|");
        (delay, again.reconsume_times, properties)
    }

    #[test]
    fn a_failed_message_comes_again_a_level_later_each_time() {
        let (delay, times, properties) = check(0, "TAGS\u{1}A\u{2}");
        assert_eq!((delay, times), (Some(3), 1));
        expect_test::expect!["TAGS=A|RETRY_TOPIC=T|ORIGIN_MESSAGE_ID=0A00000200002A9F0000000000001000|DELAY=3|"]
            .assert_eq(&properties);
        let second = "RETRY_TOPIC\u{1}T0\u{2}ORIGIN_MESSAGE_ID\u{1}X\u{2}DELAY\u{1}3\u{2}";
        let (delay, times, properties) = check(1, second);
        assert_eq!((delay, times), (Some(4), 2));
        expect_test::expect!["RETRY_TOPIC=T0|ORIGIN_MESSAGE_ID=X|DELAY=4|"].assert_eq(&properties);
        let (delay, times, properties) = check(16, "");
        assert_eq!((delay, times), (None, 17));
        assert!(properties.ends_with("DELAY=0|"), "a dead letter: {properties}");
    }
}
