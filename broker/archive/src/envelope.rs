//! How every object is stored. Pure.
//!
//! ```text
//! "BATON"  4  one zstd frame                                CRC-32 u32
//! "BATON"  5  one zstd frame as `data_key` encrypts it      CRC-32 u32
//! ```
//! The checksum is that of the object's name within its history, and of all bytes before. So an object under another
//! name counts as damaged too, and damage is never taken for a wrong key.

use crate::bucket::ArchiveError;
use crate::data_key::{DataKey, KeyId};
use bytes::Bytes;

const MAGIC: &[u8] = b"BATON";
const PLAIN: u8 = 4;
const ENCRYPTED: u8 = 5;
/// No envelope adds more bytes to its frame.
const MOST_ADDED: usize = 64;
/// The master compresses all that it stores, beside its other work.
const LEVEL: i32 = 1;

pub(crate) fn wrap(name: &str, content: &[u8], key: Option<DataKey>) -> Result<Bytes, ArchiveError> {
    let frame =
        zstd::bulk::compress(content, LEVEL).map_err(|error| ArchiveError::Unavailable(format!("zstd: {error}")))?;
    let mut object = Vec::with_capacity(frame.len() + MOST_ADDED);
    object.extend_from_slice(MAGIC);
    object.push(if key.is_some() { ENCRYPTED } else { PLAIN });
    match key {
        Some(key) => key.encrypt(name, &frame, &mut object),
        None => object.extend_from_slice(&frame),
    }
    object.extend_from_slice(&checksum(name, &object));
    Ok(object.into())
}

/// The key that [`unwrap`] needs, unless the object is plain or damaged.
pub(crate) fn key_of(object: &[u8]) -> Option<KeyId> {
    DataKey::id_in(object.strip_prefix(MAGIC)?.strip_prefix(&[ENCRYPTED])?)
}

/// Errors name the object as `full_name`.
pub(crate) fn unwrap(
    name: &str,
    full_name: &str,
    object: &[u8],
    key: Option<DataKey>,
) -> Result<Vec<u8>, ArchiveError> {
    let damaged = |why: String| ArchiveError::Damaged { name: full_name.to_owned(), why };
    let unpack = |frame: &[u8]| decompress(frame).map_err(|error| damaged(format!("zstd: {error}")));
    let checked = object.split_last_chunk().filter(|(bytes, stored)| checksum(name, bytes) == **stored);
    match checked.and_then(|(bytes, _)| bytes.strip_prefix(MAGIC)) {
        Some([PLAIN, frame @ ..]) => unpack(frame),
        Some([ENCRYPTED, encrypted @ ..]) => {
            let frame = key.ok_or_else(|| ArchiveError::NoKey(full_name.to_owned()))?.decrypt(name, encrypted);
            unpack(&frame.ok_or_else(|| damaged("it was changed or renamed, and given a new checksum".to_owned()))?)
        }
        Some([format, ..]) => Err(ArchiveError::NewerFormat { name: full_name.to_owned(), format: *format }),
        _ => Err(damaged(format!("its {} bytes do not match their checksum", object.len()))),
    }
}

/// In one allocation. A stream would also need a window, and leave both with each thread that has read an object.
fn decompress(frame: &[u8]) -> std::io::Result<Vec<u8>> {
    let size = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten().and_then(|it| u32::try_from(it).ok());
    zstd::bulk::decompress(frame, size.unwrap_or(0) as usize)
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
        for key in [None, Some(DataKey::random())] {
            let object = wrap("log/1", b"content", key).unwrap().to_vec();
            assert_eq!(unwrap("log/1", "", &object, key).unwrap(), b"content");
            let is_damaged =
                |name, object: &[u8]| matches!(unwrap(name, "", object, key), Err(ArchiveError::Damaged { .. }));
            assert!(is_damaged("log/2", &object));
            for at in 0..object.len() {
                let mut changed = object.clone();
                changed[at] ^= 1;
                assert!(is_damaged("log/1", &changed) && is_damaged("log/1", &object[..at]), "byte {at}");
            }
        }
    }

    #[test]
    fn a_new_checksum_hides_no_change_of_an_encrypted_object() {
        let key = Some(DataKey::random());
        let object = wrap("log/1", b"content", key).unwrap();
        let bytes = &object[..object.len() - 4];
        let read = |name, bytes: &[u8]| unwrap(name, "", &[bytes, &checksum(name, bytes)].concat(), key);
        assert_eq!(read("log/1", bytes).unwrap(), b"content");
        assert!(read("log/2", bytes).unwrap_err().to_string().contains("changed or renamed"));
        for at in 0..bytes.len() {
            let mut changed = bytes.to_vec();
            changed[at] ^= 1;
            assert!(read("log/1", &changed).is_err() && read("log/1", &bytes[..at]).is_err(), "byte {at}");
        }
    }
}
