//! Decodes records. [`Record`] borrows everything from the buffer. [`check`] tells whether bytes are an intact record.

use super::{
    AT_BORN_HOST, BLANK_MAGIC, BLANK_SIZE, MAGIC_V1, MAGIC_V2, MIN_SIZE, Message, QUEUE_OFFSET, body_crc, checksum,
    sys_flag,
};
use crate::Offset;
use bytes::Bytes;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;

/// One stored message; borrows from the log or from a pull answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// The size of the whole record in bytes.
    pub size: usize,
    pub body_crc: i32,
    pub queue_id: i32,
    pub flag: i32,
    pub queue_offset: i64,
    pub physical_offset: Offset,
    pub sys_flag: i32,
    pub born_timestamp: i64,
    pub born_host: SocketAddr,
    pub store_timestamp: i64,
    pub store_host: SocketAddr,
    pub reconsume_times: i32,
    pub prepared_transaction_offset: i64,
    pub body: &'a [u8],
    pub topic: &'a str,
    /// The properties, up to the first byte that is not UTF-8. One wrong byte must not make the message unreadable.
    /// The [`checksum`] is not among them, because it belongs to this record and not to copies of the message.
    pub properties: &'a str,
}

/// The ranges of the topic and of the properties in a record.
pub type TextRanges = [Range<usize>; 2];

/// Why bytes are no record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    #[error("record needs {need} bytes, have {have}")]
    NeedMore { need: usize, have: usize },
    #[error("magic {0:08x} is no record's")]
    Magic(i32),
    #[error("record size {0}, at least {MIN_SIZE}")]
    Size(i32),
    #[error("{field} of length {len} at byte {at} passes the record's end at {size}")]
    Length { field: &'static str, len: i64, at: usize, size: usize },
    #[error("fields end at byte {end}, the record at {size}")]
    Rest { end: usize, size: usize },
    #[error("topic is not UTF-8")]
    Topic,
    #[error("port {0}")]
    Port(i32),
}

/// What bytes of the log are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordCheck {
    /// A whole record, layout and body checksum right.
    Valid {
        size: usize,
    },
    /// The rest of this file is unused: `size` bytes.
    Blank {
        size: usize,
    },
    /// Begins like a record, but the buffer ends before it does.
    NeedMore,
    Invalid {
        why: String,
    },
}

/// Examines the bytes at the start of `buf`. This does not check the physical offset: the caller compares it with the
/// place of the bytes.
pub fn check(buf: &[u8]) -> RecordCheck {
    if let (Some(size), Some(BLANK_MAGIC)) = (int(buf, 0), int(buf, 4)) {
        return match usize::try_from(size) {
            Ok(size) if size >= BLANK_SIZE => RecordCheck::Blank { size },
            _ => RecordCheck::Invalid { why: format!("blank of size {size}, at least {BLANK_SIZE}") },
        };
    }
    match Record::decode(buf) {
        Ok(record) if body_crc(record.body) == record.body_crc => RecordCheck::Valid { size: record.size },
        Ok(record) => RecordCheck::Invalid {
            why: format!(
                "record of {} bytes, crc {:08x}, stored {:08x}",
                record.size,
                body_crc(record.body),
                record.body_crc
            ),
        },
        Err(RecordError::NeedMore { .. }) => RecordCheck::NeedMore,
        Err(error) => RecordCheck::Invalid { why: error.to_string() },
    }
}

/// The size that the lengths of a record's body, topic and properties add up to. In an intact record it equals the size
/// field. `number(at, width)` reads the unsigned number of `width` bytes at this place of the record, if it is there.
///
/// If the record's end is missing and reads as zeroes, the result is still more than the bytes that are there.
pub fn size_by_lengths(mut number: impl FnMut(usize, usize) -> Option<usize>) -> Option<usize> {
    let topic_width = if number(4, 4)? == MAGIC_V2 as u32 as usize { 2 } else { 1 };
    let topic = end_of_body(&mut number)?;
    [topic_width, 2].into_iter().try_fold(topic, |at, width| Some(at + width + number(at, width)?))
}

/// The place in a record where its body ends, by the header alone. `number` is that of [`size_by_lengths`].
pub fn end_of_body(mut number: impl FnMut(usize, usize) -> Option<usize>) -> Option<usize> {
    let flags = number(AT_BORN_HOST - 12, 4)?;
    let host = |v6: i32| if flags & v6 as usize != 0 { 20 } else { 8 };
    // Behind the born host stand storeTimestamp, storeHost, reconsumeTimes and preparedTransactionOffset.
    let body = AT_BORN_HOST + host(sys_flag::BORN_HOST_V6) + 8 + host(sys_flag::STORE_HOST_V6) + 4 + 8;
    Some(body + 4 + number(body, 4)?)
}

/// Every record of a pull answer, in order. Ends after the first error.
pub fn records(mut buf: &[u8]) -> impl Iterator<Item = Result<Record<'_>, RecordError>> {
    std::iter::from_fn(move || {
        if buf.is_empty() {
            return None;
        }
        let record = Record::decode(buf);
        buf = record.as_ref().map_or(&[], |record| &buf[record.size..]);
        Some(record)
    })
}

impl<'a> Record<'a> {
    /// Decodes the record at the start of `buf`. Does not check the body's checksum; [`check`] does.
    pub fn decode(buf: &'a [u8]) -> Result<Record<'a>, RecordError> {
        Record::decode_with_text(buf).map(|(record, _)| record)
    }

    /// The message, to be stored again. It belongs to no open transaction.
    pub fn to_message(&self) -> Message {
        Message {
            topic: self.topic.into(),
            queue_id: self.queue_id,
            flag: self.flag,
            sys_flag: self.sys_flag,
            born_timestamp: self.born_timestamp,
            born_host: self.born_host,
            store_host: self.store_host,
            reconsume_times: self.reconsume_times,
            prepared_transaction_offset: 0,
            body: Bytes::copy_from_slice(self.body),
            properties: self.properties.to_owned(),
        }
    }

    /// Like [`Record::decode`], and also returns the ranges of the text. That of the properties contains all their
    /// bytes, also those that are not UTF-8.
    pub fn decode_with_text(buf: &'a [u8]) -> Result<(Record<'a>, TextRanges), RecordError> {
        let short = || RecordError::NeedMore { need: BLANK_SIZE, have: buf.len() };
        let size = int(buf, 0).ok_or_else(short)?;
        let magic = int(buf, 4).ok_or_else(short)?;
        if magic != MAGIC_V1 && magic != MAGIC_V2 {
            return Err(RecordError::Magic(magic));
        }
        let size = usize::try_from(size).ok().filter(|size| *size >= MIN_SIZE).ok_or(RecordError::Size(size))?;
        let buf = buf.get(..size).ok_or(RecordError::NeedMore { need: size, have: buf.len() })?;
        let mut fields = Fields { buf, at: 8 };
        let body_crc = fields.i32("bodyCRC")?;
        let queue_id = fields.i32("queueId")?;
        let flag = fields.i32("flag")?;
        debug_assert_eq!(fields.at, QUEUE_OFFSET.start);
        let queue_offset = fields.i64("queueOffset")?;
        let physical_offset = fields.i64("physicalOffset")?;
        let sys_flag = fields.i32("sysFlag")?;
        let born_timestamp = fields.i64("bornTimestamp")?;
        debug_assert_eq!(fields.at, AT_BORN_HOST);
        let born_host = fields.host("bornHost", sys_flag, sys_flag::BORN_HOST_V6)?;
        let store_timestamp = fields.i64("storeTimestamp")?;
        let store_host = fields.host("storeHost", sys_flag, sys_flag::STORE_HOST_V6)?;
        let reconsume_times = fields.i32("reconsumeTimes")?;
        let prepared_transaction_offset = fields.i64("preparedTransactionOffset")?;
        let body_len = fields.i32("bodyLength")?;
        let body = fields.take("body", i64::from(body_len))?;
        let topic_len = match magic {
            MAGIC_V1 => i64::from(fields.take("topicLength", 1)?[0] as i8),
            _ => i64::from(fields.i16("topicLength")?),
        };
        let (topic, topic_range) = fields.take_ranged("topic", topic_len)?;
        let topic = std::str::from_utf8(topic).map_err(|_| RecordError::Topic)?;
        let properties_len = fields.i16("propertiesLength")?;
        let (properties, properties_range) = fields.take_ranged("properties", i64::from(properties_len))?;
        if fields.at != size {
            return Err(RecordError::Rest { end: fields.at, size });
        }
        let record = Record {
            size,
            body_crc,
            queue_id,
            flag,
            queue_offset,
            physical_offset,
            sys_flag,
            born_timestamp,
            born_host,
            store_timestamp,
            store_host,
            reconsume_times,
            prepared_transaction_offset,
            body,
            topic,
            properties: valid_prefix(checksum::strip(properties)),
        };
        Ok((record, [topic_range, properties_range]))
    }

    /// The id that brokers give this message.
    pub fn offset_message_id(&self) -> String {
        super::offset_message_id(&self.store_host, self.physical_offset)
    }
}

fn valid_prefix(bytes: &[u8]) -> &str {
    match std::str::from_utf8(bytes) {
        Ok(text) => text,
        Err(error) => std::str::from_utf8(&bytes[..error.valid_up_to()]).unwrap_or_default(),
    }
}

fn int(buf: &[u8], at: usize) -> Option<i32> {
    buf.get(at..at + 4)?.first_chunk().map(|bytes| i32::from_be_bytes(*bytes))
}

/// A cursor over one record's bytes.
struct Fields<'a> {
    buf: &'a [u8],
    at: usize,
}

impl<'a> Fields<'a> {
    fn take(&mut self, field: &'static str, len: i64) -> Result<&'a [u8], RecordError> {
        let (at, size) = (self.at, self.buf.len());
        let end = usize::try_from(len).ok().and_then(|len| at.checked_add(len));
        let bytes = end.and_then(|end| self.buf.get(at..end)).ok_or(RecordError::Length { field, len, at, size })?;
        self.at += bytes.len();
        Ok(bytes)
    }

    fn take_ranged(&mut self, field: &'static str, len: i64) -> Result<(&'a [u8], Range<usize>), RecordError> {
        let from = self.at;
        Ok((self.take(field, len)?, from..self.at))
    }

    fn array<const N: usize>(&mut self, field: &'static str) -> Result<[u8; N], RecordError> {
        let (at, size) = (self.at, self.buf.len());
        let bytes = self.take(field, N as i64)?;
        bytes.first_chunk().copied().ok_or(RecordError::Length { field, len: N as i64, at, size })
    }

    fn i16(&mut self, field: &'static str) -> Result<i16, RecordError> {
        self.array(field).map(i16::from_be_bytes)
    }

    fn i32(&mut self, field: &'static str) -> Result<i32, RecordError> {
        self.array(field).map(i32::from_be_bytes)
    }

    fn i64(&mut self, field: &'static str) -> Result<i64, RecordError> {
        self.array(field).map(i64::from_be_bytes)
    }

    /// Reads an address, which is an IPv6 one if `sys_flag` has the bit `v6`.
    fn host(&mut self, field: &'static str, sys_flag: i32, v6: i32) -> Result<SocketAddr, RecordError> {
        let ip: IpAddr = match sys_flag & v6 {
            0 => self.array::<4>(field)?.into(),
            _ => self.array::<16>(field)?.into(),
        };
        let port = self.i32(field)?;
        Ok(SocketAddr::new(ip, u16::try_from(port).map_err(|_| RecordError::Port(port))?))
    }
}
