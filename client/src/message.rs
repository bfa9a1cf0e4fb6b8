//! A message to send, and a message read from a broker.

use bytes::Bytes;
use proto::compression;
use proto::message::{Record, offset_message_id};
use proto::properties;
use std::net::SocketAddr;

/// A message to send.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    pub topic: String,
    pub body: Bytes,
    /// A number of the sender's choice, which is stored with the message.
    pub flag: i32,
    /// Names and values. None may be empty or contain the bytes 1 and 2, which separate them on the wire.
    pub properties: Vec<(String, String)>,
}

impl Message {
    pub fn new(topic: impl Into<String>, body: impl Into<Bytes>) -> Message {
        Message { topic: topic.into(), body: body.into(), ..Message::default() }
    }

    pub fn with_property(mut self, name: &str, value: impl Into<String>) -> Message {
        self.properties.push((name.to_owned(), value.into()));
        self
    }

    /// Adds the tag by which consumers filter.
    pub fn with_tags(self, tags: &str) -> Message {
        self.with_property(properties::TAGS, tags)
    }

    /// Adds keys by which the message can be found, separated by spaces.
    pub fn with_keys(self, keys: &str) -> Message {
        self.with_property(properties::KEYS, keys)
    }

    /// Returns the name of the first property that cannot be sent.
    pub(crate) fn bad_property(&self) -> Option<&str> {
        let bad = |it: &str| it.is_empty() || it.contains([properties::NAME_END, properties::VALUE_END]);
        self.properties.iter().find(|(name, value)| bad(name) || bad(value)).map(|(name, _)| name.as_str())
    }
}

/// A message that a consumer received. Its body is decompressed. It may share its memory with the other bodies of
/// its pull, so copy one that you keep for long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MessageView {
    pub topic: String,
    pub broker_name: String,
    pub queue_id: i32,
    pub queue_offset: i64,
    /// Offset in bytes in the commit log of the broker set.
    pub physical_offset: i64,
    /// Size of the stored record in bytes.
    pub store_size: usize,
    pub flag: i32,
    pub sys_flag: i32,
    pub body_crc: i32,
    pub born_timestamp: i64,
    pub born_host: SocketAddr,
    pub store_timestamp: i64,
    pub store_host: SocketAddr,
    pub reconsume_times: i32,
    pub prepared_transaction_offset: i64,
    pub body: Bytes,
    properties: String,
}

/// A record that cannot be read. The records before it can be pulled with a smaller batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record {at} of the answer: {why}")]
pub struct CorruptMessage {
    /// The record's position in the answer, from 0.
    pub at: usize,
    pub why: String,
}

impl MessageView {
    /// Decodes every record in the answer to a pull. Fails at the first one that cannot be read.
    pub fn decode_all(buf: &[u8], broker_name: &str) -> Result<Vec<MessageView>, CorruptMessage> {
        MessageView::decode_each(buf, broker_name).collect()
    }

    /// Like [`MessageView::decode_all`], but goes on behind a message whose body cannot be read.
    pub fn decode_each(buf: &[u8], broker_name: &str) -> impl Iterator<Item = Result<MessageView, CorruptMessage>> {
        MessageView::decode_with(buf, broker_name, Bytes::copy_from_slice)
    }

    /// Like [`MessageView::decode_all`]. Bodies that were not compressed share the memory of the answer.
    pub(crate) fn decode_shared(answer: &Bytes, broker_name: &str) -> Result<Vec<MessageView>, CorruptMessage> {
        MessageView::decode_with(answer, broker_name, |body| answer.slice_ref(body)).collect()
    }

    fn decode_with(
        buf: &[u8],
        broker_name: &str,
        keep: impl Fn(&[u8]) -> Bytes,
    ) -> impl Iterator<Item = Result<MessageView, CorruptMessage>> {
        let decode = move |(at, record): (usize, Result<Record, proto::message::RecordError>)| {
            let view = record.map_err(|e| e.to_string()).and_then(|it| MessageView::of(&it, broker_name, &keep));
            view.map_err(|why| CorruptMessage { at, why })
        };
        proto::message::records(buf).enumerate().map(decode)
    }

    fn of(record: &Record<'_>, broker_name: &str, keep: impl Fn(&[u8]) -> Bytes) -> Result<MessageView, String> {
        if proto::message::body_crc(record.body) != record.body_crc {
            return Err(format!(
                "body of {} bytes at offset {} does not match its checksum",
                record.body.len(),
                record.queue_offset
            ));
        }
        if record.sys_flag & proto::message::sys_flag::COMPRESSED == 0 {
            return Ok(MessageView::with_body(record, broker_name, keep(record.body)));
        }
        let body = compression::decompress(record.body, record.sys_flag)
            .map_err(|why| format!("body of {} bytes at offset {}: {why}", record.body.len(), record.queue_offset))?;
        Ok(MessageView::with_body(record, broker_name, body))
    }

    /// Decodes every record. Compressed bodies share `budget` bytes. One that needs more or is damaged stays empty.
    pub(crate) fn decode_within(
        buf: &[u8],
        broker_name: &str,
        budget: u64,
    ) -> Result<Vec<MessageView>, CorruptMessage> {
        let limit = budget / proto::message::records(buf).count().max(1) as u64;
        let views = proto::message::records(buf).enumerate().map(|(at, record)| {
            let record = record.map_err(|why| CorruptMessage { at, why: why.to_string() })?;
            let body = Some(record.body).filter(|it| proto::message::body_crc(it) == record.body_crc);
            let body = body.and_then(|it| compression::decompress_within(it, record.sys_flag, limit).ok());
            Ok(MessageView::with_body(&record, broker_name, body.unwrap_or_default()))
        });
        views.collect()
    }

    fn with_body(record: &Record<'_>, broker_name: &str, body: Bytes) -> MessageView {
        MessageView {
            topic: record.topic.to_owned(),
            broker_name: broker_name.to_owned(),
            queue_id: record.queue_id,
            queue_offset: record.queue_offset,
            physical_offset: record.physical_offset,
            store_size: record.size,
            flag: record.flag,
            sys_flag: record.sys_flag,
            body_crc: record.body_crc,
            born_timestamp: record.born_timestamp,
            born_host: record.born_host,
            store_timestamp: record.store_timestamp,
            store_host: record.store_host,
            reconsume_times: record.reconsume_times,
            prepared_transaction_offset: record.prepared_transaction_offset,
            body,
            properties: record.properties.to_owned(),
        }
    }

    pub fn property(&self, name: &str) -> Option<&str> {
        properties::get(&self.properties, name)
    }

    pub fn properties(&self) -> impl Iterator<Item = (&str, &str)> {
        properties::pairs(&self.properties)
    }

    /// Returns the id that the producer has given to the message. All copies have the same one.
    pub fn msg_id(&self) -> String {
        self.property(properties::UNIQ_KEY).map_or_else(|| self.offset_msg_id(), str::to_owned)
    }

    /// Returns an id made of the store host and the physical offset.
    pub fn offset_msg_id(&self) -> String {
        offset_message_id(&self.store_host, self.physical_offset)
    }

    pub fn tags(&self) -> Option<&str> {
        self.property(properties::TAGS)
    }

    pub fn keys(&self) -> Option<&str> {
        self.property(properties::KEYS)
    }
}

#[cfg(test)]
mod tests;
