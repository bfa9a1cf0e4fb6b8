//! Stored messages as gRPC clients get them.

use super::handles::{Receipt, known_mark};
use super::reserved::is_reserved;
use super::v2::{self, DigestType, Encoding, MessageType, Timestamp};
use crate::message::{Record, records, sys_flag};
use crate::pop::{self, ReceiptHandle};
use crate::properties::{self, Pairs};
use crate::{compression, light_queue, topic, upper_hex};
use bytes::Bytes;
use md5::{Digest, Md5};

/// The answer to a pop, and what was asked.
pub struct Popped<'a> {
    pub broker_set: &'a str,
    pub is_lite: bool,
    pub is_renewed: bool,
    pub handle: ReceiptHandle,
    /// See [`pop::OffsetInfo`].
    pub counts: &'a str,
    pub records: &'a [u8],
}

pub struct Delivery<'a> {
    pub record: Record<'a>,
    pub receipt: Receipt,
    /// 1 when the group gets the message for the first time.
    pub attempt: i32,
}

/// By what a client checks a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyDigest {
    Md5,
    /// In upper-case hex, without leading zeroes. It costs far less, but not all SDKs write it in that way.
    Crc32,
}

impl BodyDigest {
    fn of(self, body: &[u8]) -> v2::Digest {
        let (kind, checksum) = match self {
            BodyDigest::Md5 => (DigestType::Md5, upper_hex(&Md5::digest(body))),
            BodyDigest::Crc32 => (DigestType::Crc32, format!("{:X}", crc32fast::hash(body))),
        };
        v2::Digest { r#type: kind.into(), checksum }
    }
}

impl<'a> Popped<'a> {
    pub fn deliveries(&self) -> Vec<Delivery<'a>> {
        let delivery = |(index, record): (usize, Record<'a>)| {
            let receipt = self.receipt(&record);
            let attempt = record.reconsume_times.saturating_add(self.repetitions(index, &receipt)).saturating_add(1);
            Delivery { record, receipt, attempt }
        };
        records(self.records).map_while(Result::ok).enumerate().map(delivery).collect()
    }

    fn receipt(&self, record: &Record<'_>) -> Receipt {
        // A message from a retry topic may carry the name of the topic that was asked for, and a handle that says so.
        let retry = properties::get(record.properties, properties::POP_CK).and_then(|it| it.split(' ').nth(4));
        let light = if self.is_lite { light_queue::appearances(record) } else { Vec::new() };
        let lite = light.iter().find(|it| light_queue::is_of_parent(it.topic, record.topic));
        Receipt {
            handle: self.handle,
            mark: retry.and_then(known_mark).unwrap_or(pop::mark(record.topic)),
            queue_id: lite.unwrap_or(record).queue_id,
            offset: lite.unwrap_or(record).queue_offset,
            is_renewed: self.is_renewed,
            lite_topic: lite.and_then(|it| it.topic.rsplit('$').next()).map(str::to_owned),
            broker_set: self.broker_set.to_owned(),
        }
    }

    /// How often a message was handed out that is popped in order. See [`pop::OffsetInfo`].
    fn repetitions(&self, index: usize, Receipt { mark, queue_id, offset, .. }: &Receipt) -> i32 {
        let mut counts = if self.counts.is_empty() { return 0 } else { self.counts.split(';') };
        let name = format!("{mark} qo{queue_id}%{offset} ");
        let count = if self.is_lite { counts.nth(index) } else { counts.find_map(|it| it.strip_prefix(&name)) };
        count.and_then(|it| it.parse().ok()).unwrap_or(0)
    }
}

impl Delivery<'_> {
    /// See [`message`].
    pub fn message(&self, topic: &v2::Resource, digest: BodyDigest, room: usize) -> v2::Message {
        let mut message = message(&self.record, topic, digest, room);
        let system = message.system_properties.get_or_insert_default();
        system.receipt_handle = Some(self.receipt.to_string());
        system.invisible_duration = Some(v2::Duration::from_ms(self.receipt.handle.invisible_ms));
        (system.delivery_attempt, system.queue_offset) = (Some(self.attempt), Some(self.receipt.offset));
        message
    }
}

/// A compressed body is unpacked, because only Java's SDK knows all of remoting's formats. One that would have more
/// than `room` bytes, or is damaged, is left to the SDK.
pub fn message(record: &Record<'_>, topic: &v2::Resource, digest: BodyDigest, room: usize) -> v2::Message {
    let (body, encoding) = match compression::decompress_within(record.body, record.sys_flag, room as u64) {
        Ok(body) => (body, Encoding::Identity),
        Err(_) => (Bytes::copy_from_slice(record.body), Encoding::Gzip),
    };
    let pairs = Pairs::of(record.properties);
    let text = |name| pairs.get(name).map(str::to_owned);
    let time = |name| pairs.get(name)?.parse().ok().map(Timestamp::from_ms);
    let keys = pairs.get(properties::KEYS).unwrap_or_default().split(properties::KEY_SEPARATOR);
    let message_id = text(properties::UNIQ_KEY).unwrap_or_else(|| record.offset_message_id());
    let system = v2::SystemProperties {
        tag: text(properties::TAGS),
        keys: keys.filter(|it| !it.is_empty()).map(str::to_owned).collect(),
        body_digest: Some(digest.of(&body)),
        body_encoding: encoding.into(),
        message_type: kind(record, &pairs).into(),
        born_timestamp: time(properties::BORN_TIMESTAMP).or(Some(Timestamp::from_ms(record.born_timestamp))),
        born_host: text(properties::BORN_HOST).unwrap_or_else(|| record.born_host.ip().to_string()),
        store_timestamp: Some(Timestamp::from_ms(record.store_timestamp)),
        store_host: record.store_host.to_string(),
        delivery_timestamp: time(properties::TIMER_DELIVER_MS).or(time(properties::TIMER_OUT_MS)),
        queue_id: record.queue_id,
        queue_offset: Some(record.queue_offset),
        delivery_attempt: Some(record.reconsume_times.saturating_add(1)),
        message_group: text(properties::SHARDING_KEY),
        trace_context: text(properties::TRACE_CONTEXT),
        dead_letter_queue: origin(record, &pairs)
            .map(|topic| v2::DeadLetterQueue { topic, message_id: message_id.clone() }),
        lite_topic: text(light_queue::LITE_TOPIC),
        priority: pairs.get(properties::PRIORITY).and_then(|it| it.parse().ok()),
        message_id,
        ..Default::default()
    };
    let own = properties::pairs(record.properties).filter(|it| !is_reserved(it.0));
    let user_properties = own.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    v2::Message { topic: Some(topic.clone()), user_properties, system_properties: Some(system), body }
}

fn kind(record: &Record<'_>, pairs: &Pairs<'_>) -> MessageType {
    let has = |name| pairs.get(name).is_some();
    let has_waited = pairs.get(properties::REAL_TOPIC).is_some_and(|it| !it.starts_with(topic::RETRY_PREFIX));
    let was_prepared = record.sys_flag & sys_flag::TRANSACTION_MASK != 0 || has(properties::TRANSACTION_ID);
    let signs = [
        (MessageType::Transaction, was_prepared),
        (MessageType::Delay, has_waited || has(properties::TIMER_DELIVER_MS)),
        (MessageType::Fifo, has(properties::SHARDING_KEY)),
        (MessageType::Lite, has(light_queue::LITE_TOPIC)),
        (MessageType::Priority, has(properties::PRIORITY)),
    ];
    signs.into_iter().find(|it| it.1).map_or(MessageType::Normal, |it| it.0)
}

/// The topic from which a dead letter came.
fn origin(record: &Record<'_>, pairs: &Pairs<'_>) -> Option<String> {
    let (group, from) = (record.topic.strip_prefix(topic::DLQ_PREFIX)?, pairs.get(properties::RETRY_TOPIC)?);
    Some(pop::popped_topic(group, from).unwrap_or(from).to_owned())
}
