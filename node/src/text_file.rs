//! Reads files that people may have saved with any editor. All programs do so through this module, whatever the format.

use encoding_rs::{Encoding, UTF_8};
use std::io::{self, ErrorKind};
use std::path::Path;

const NO_TEXT: &str = "not a text file: save it as UTF-8";

/// Reads UTF-8, or UTF-16 with a byte order mark. Other encodings (GBK, Latin-1) leave replacement characters. They do
/// no harm in a comment, and are a mistake in a value. The caller adds the path to an error.
pub fn read(path: &Path) -> io::Result<String> {
    let bytes = read_bytes(path)?;
    if bytes.contains(&0) {
        return Err(no_text());
    }
    // Files that were joined have a mark where each of them began.
    Ok(String::from_utf8_lossy(&bytes).replace("\n\u{feff}", "\n"))
}

/// Like [`read`], but what is not UTF-8 stays as it is. This is for stored tables, whose parser has to notice damage.
pub fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let bytes = std::fs::read(path)?;
    match Encoding::for_bom(&bytes) {
        None => Ok(bytes),
        Some((encoding, mark)) if encoding == UTF_8 => Ok(bytes[mark..].to_vec()),
        Some((utf_16, mark)) => {
            let text = utf_16.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
            Ok(text.ok_or_else(no_text)?.into_owned().into_bytes())
        }
    }
}

fn no_text() -> io::Error {
    io::Error::new(ErrorKind::InvalidData, NO_TEXT)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(bytes: &[u8]) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, bytes).unwrap();
        file
    }

    #[test]
    fn each_encoding_with_a_mark_gives_the_same_text() {
        let marked = "\u{feff}a: 中\n\u{feff}b: 2\n";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(bytes).collect::<Vec<_>>();
        for bytes in [marked.into(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(read(file(&bytes).path()).unwrap(), "a: 中\nb: 2\n");
        }
    }

    #[test]
    fn what_is_no_text_is_refused() {
        for bytes in [&b"a\0:\0"[..], b"\xFF\xFEa\0:", b"\xFF\xFE\0\0a\0\0\0"] {
            assert_eq!(read(file(bytes).path()).unwrap_err().to_string(), NO_TEXT);
        }
    }

    #[test]
    fn damage_in_a_table_is_not_hidden() {
        let file = file(b"\xEF\xBB\xBF\"\xD6\"");
        assert_eq!(read_bytes(file.path()).unwrap(), b"\"\xD6\"");
        assert_eq!(read(file.path()).unwrap(), "\"\u{fffd}\"");
    }
}
