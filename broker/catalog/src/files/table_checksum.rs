//! The checksum of a table's file: a first field, which RocketMQ ignores and does not write back. Pure.
//!
//! ```text
//! {"batonChecksum":"1f3a21c0","offsetTable":{…}}
//!                            └ the CRC-32 of the bytes from here on
//! ```
//! A file that does not begin like this has no checksum. Another program has written it, or an operator has edited it.

const PREFIX: &[u8] = br#"{"batonChecksum":""#;
/// Eight hex digits and the closing quote.
const VALUE_SIZE: usize = 9;

pub(super) const WRONG: &str =
    "the file does not match its checksum (if you have edited it, remove its field `batonChecksum`)";

/// Adds the field to the text of a JSON object.
pub(super) fn add(object: &[u8]) -> Vec<u8> {
    let fields = object.strip_prefix(b"{").expect("each table is a JSON object");
    let separator: &[u8] = if fields == b"}" { b"" } else { b"," };
    [PREFIX, value(&[separator, fields]).as_bytes(), separator, fields].concat()
}

pub(super) fn is_wrong(file: &[u8]) -> bool {
    // An editor may have added a line feed.
    let Some(rest) = file.trim_ascii_end().strip_prefix(PREFIX) else { return false };
    rest.split_at_checked(VALUE_SIZE).is_none_or(|(stored, covered)| stored != value(&[covered]).as_bytes())
}

fn value(covered: &[&[u8]]) -> String {
    let mut hasher = crc32fast::Hasher::new();
    covered.iter().for_each(|bytes| hasher.update(bytes));
    format!("{:08x}\"", hasher.finalize())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::de::IgnoredAny;
    use std::collections::BTreeMap;

    #[test]
    fn the_checksum_is_a_field_of_the_object() {
        for (object, fields) in [("{}", 1), (r#"{"a":1}"#, 2)] {
            let file = add(object.as_bytes());
            let read: BTreeMap<String, IgnoredAny> = proto::json::from_slice(&file).expect("JSON");
            assert_eq!(read.len(), fields);
            assert!(!is_wrong(&file) && !is_wrong(&[&file[..], b"\n"].concat()) && !is_wrong(object.as_bytes()));
            assert!(is_wrong(&file[..PREFIX.len() + 3]));
        }
    }
}
