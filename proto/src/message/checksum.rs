//! The checksum over a whole record, as RocketMQ writes it with `enabledAppendPropCRC`.
//!
//! ```text
//! … properties \x02  __CRC32#  \x01  ten digits, the lowest first  \x02
//! ```
//! It is the last property, and has the CRC-32 of all bytes before its name, without the top bit. These include the
//! record's own offset, so a record in the wrong place fails too.

use super::body_crc;
use crate::properties::{MAX_BYTES, VALUE_END};

/// Bytes of the property.
pub const SIZE: usize = NAME.len() + DIGITS + 1;
/// Most bytes by which a record grows: its last property may lack the separator.
pub const MOST_ADDED: usize = SIZE + 1;
const NAME: &[u8] = b"__CRC32#\x01";
const DIGITS: usize = 10;
const END: u8 = VALUE_END as u8;

/// What the end of a record says about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksum {
    Right,
    /// The record was changed. Or it is the copy of another message, whose checksum its writer has kept as a property.
    Wrong,
    Absent,
}

impl Checksum {
    pub fn of(record: &[u8]) -> Checksum {
        let Some((covered, property)) = record.split_last_chunk::<SIZE>() else { return Checksum::Absent };
        let has_name = property.starts_with(NAME) && property.ends_with(&[END]);
        let has_value = value_in(property).is_some_and(|value| value == i64::from(body_crc(covered)));
        match (has_name, has_value) {
            (true, true) => Checksum::Right,
            (false, false) => Checksum::Absent,
            _ => Checksum::Wrong,
        }
    }
}

/// Whether a record with these properties can take a checksum.
pub fn has_room(properties: &str) -> bool {
    properties.len() + MOST_ADDED <= MAX_BYTES
}

/// Adds a checksum of zeroes to the record that begins at `begin` and ends the buffer. `properties` are that record's,
/// and must [have room](has_room). Call [`write`] when the rest of the record is final.
pub fn reserve(buffer: &mut Vec<u8>, begin: usize, properties: &str) {
    let properties_at = buffer.len() - properties.len();
    if !properties.is_empty() && !properties.ends_with(VALUE_END) {
        buffer.push(END);
    }
    buffer.extend_from_slice(NAME);
    buffer.extend_from_slice(&[b'0'; DIGITS]);
    buffer.push(END);
    let properties_length = (buffer.len() - properties_at) as i16;
    let size = (buffer.len() - begin) as i32;
    buffer[properties_at - 2..properties_at].copy_from_slice(&properties_length.to_be_bytes());
    buffer[begin..begin + 4].copy_from_slice(&size.to_be_bytes());
}

/// Fills in the value that [`reserve`] has left open.
pub fn write(record: &mut [u8]) {
    let (covered, property) = record.split_at_mut(record.len() - SIZE);
    let mut value = body_crc(covered);
    for digit in &mut property[NAME.len()..][..DIGITS] {
        *digit = b'0' + (value % 10) as u8;
        value /= 10;
    }
}

/// The properties without a checksum at their end.
pub(super) fn strip(properties: &[u8]) -> &[u8] {
    match properties.split_last_chunk::<SIZE>() {
        Some((others @ ([] | [.., END]), last)) if last.starts_with(NAME) && value_in(last).is_some() => others,
        _ => properties,
    }
}

fn value_in(property: &[u8; SIZE]) -> Option<i64> {
    let mut digits = property[NAME.len()..][..DIGITS].iter().rev();
    digits.try_fold(0, |value, digit| digit.is_ascii_digit().then(|| value * 10 + i64::from(digit - b'0')))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::{Message, Record};

    fn record(properties: &str) -> Vec<u8> {
        let message = Message {
            topic: "T".into(),
            queue_id: 3,
            flag: 0,
            sys_flag: 0,
            born_timestamp: 1,
            born_host: "10.0.0.1:4000".parse().unwrap(),
            store_host: "10.0.0.2:10911".parse().unwrap(),
            reconsume_times: 0,
            prepared_transaction_offset: 0,
            body: "body".into(),
            properties: properties.into(),
        };
        let mut bytes = Vec::new();
        message.encode_into(&mut bytes, 7, 4096, 2).unwrap();
        assert_eq!(Checksum::of(&bytes), Checksum::Absent);
        reserve(&mut bytes, 0, properties);
        write(&mut bytes);
        bytes
    }

    #[test]
    fn the_checksum_is_the_last_property_and_no_part_of_the_message() {
        for (given, kept) in [("", ""), ("a\u{1}b", "a\u{1}b\u{2}"), ("a\u{1}b\u{2}", "a\u{1}b\u{2}")] {
            let bytes = record(given);
            let lowest_first: String = format!("{:010}", body_crc(&bytes[..bytes.len() - 20])).chars().rev().collect();
            assert!(bytes.ends_with(format!("{kept}__CRC32#\u{1}{lowest_first}\u{2}").as_bytes()));
            assert_eq!(Checksum::of(&bytes), Checksum::Right);
            let decoded = Record::decode(&bytes).unwrap();
            assert_eq!((decoded.size, decoded.properties), (bytes.len(), kept));
        }
    }

    #[test]
    fn each_changed_bit_makes_it_wrong() {
        let bytes = record("TAGS\u{1}a\u{2}");
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Checksum::of(&changed), Checksum::Wrong, "bit {bit}");
        }
    }

    #[test]
    fn a_property_whose_name_only_ends_alike_stays() {
        let properties = b"my__CRC32#\x010123456789\x02";
        assert_eq!(strip(properties), properties);
    }
}
