//! How every object is stored. Pure.
//!
//! ```text
//! "BATON"  format u8  one zstd frame  CRC-32 u32 of the object's name within its history, and of all bytes before
//! ```
//! So an object under another name counts as damaged too.

use crate::bucket::ArchiveError;
use bytes::Bytes;

const MAGIC: &[u8] = b"BATON";
const FORMAT: u8 = 4;
/// The master compresses all that it stores, beside its other work.
const LEVEL: i32 = 1;

pub(crate) fn wrap(name: &str, content: &[u8]) -> Result<Bytes, ArchiveError> {
    let frame =
        zstd::bulk::compress(content, LEVEL).map_err(|error| ArchiveError::Unavailable(format!("zstd: {error}")))?;
    let mut object = Vec::with_capacity(MAGIC.len() + 1 + frame.len() + 4);
    object.extend_from_slice(MAGIC);
    object.push(FORMAT);
    object.extend_from_slice(&frame);
    object.extend_from_slice(&checksum(name, &object));
    Ok(object.into())
}

/// Errors name the object as `full_name`.
pub(crate) fn unwrap(name: &str, full_name: &str, object: &[u8]) -> Result<Vec<u8>, ArchiveError> {
    let damaged = |why: String| ArchiveError::Damaged { name: full_name.to_owned(), why };
    let checked = object.split_last_chunk().filter(|(bytes, stored)| checksum(name, bytes) == **stored);
    match checked.and_then(|(bytes, _)| bytes.strip_prefix(MAGIC)) {
        Some([FORMAT, frame @ ..]) => {
            zstd::stream::decode_all(frame).map_err(|error| damaged(format!("zstd: {error}")))
        }
        Some([format, ..]) => Err(ArchiveError::NewerFormat { name: full_name.to_owned(), format: *format }),
        _ => Err(damaged(format!("its {} bytes do not match their checksum", object.len()))),
    }
}

fn checksum(name: &str, bytes: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(name.as_bytes());
    hasher.update(bytes);
    hasher.finalize().to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_change_of_an_object_or_its_name_is_noticed() {
        let object = wrap("log/1", b"content").unwrap().to_vec();
        assert_eq!(unwrap("log/1", "", &object).unwrap(), b"content");
        let is_damaged = |name, object: &[u8]| matches!(unwrap(name, "", object), Err(ArchiveError::Damaged { .. }));
        assert!(is_damaged("log/2", &object));
        for at in 0..object.len() {
            let mut changed = object.clone();
            changed[at] ^= 1;
            assert!(is_damaged("log/1", &changed) && is_damaged("log/1", &object[..at]), "byte {at}");
        }
    }
}
