//! The JSON form of a frame's header.
//!
//! ```text
//! {"code":105,"extFields":{"topic":"T"},"flag":0,"language":"RUST","opaque":7,"remark":"…",
//!  "serializeTypeCurrentRPC":"JSON","version":513}
//! ```
//! Reading follows fastjson: it accepts numbers as text and text as numbers, and skips unknown keys and nulls. Every
//! field is optional.

mod compact;
mod value;

use super::{Frame, FrameError, Language};
use bytes::BytesMut;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};
use std::fmt;
use value::{Extension, Integer, LanguageName, Text};

/// Room for everything but extension fields and remark.
const FIXED_ESTIMATE: usize = 160;
/// A header of more bytes has to be strict JSON, because fastjson's dialect takes many times longer to read.
const LONGEST_LENIENT: usize = 8 * 1024;

pub(super) fn encode(command: &Frame, out: &mut BytesMut) {
    let fields = command.ext.text_size() + 6 * command.ext.len();
    out.reserve(FIXED_ESTIMATE + fields + command.remark.as_ref().map_or(0, String::len) + command.body.len());
    out.extend_from_slice(b"{\"code\":");
    put_integer(out, command.code);
    // RocketMQ's clients read the fields of a response without checking that there are any.
    if !command.ext.is_empty() || command.is_response() {
        out.extend_from_slice(b",\"extFields\":{");
        for (at, (key, value)) in command.ext.iter().enumerate() {
            if at > 0 {
                out.extend_from_slice(b",");
            }
            put_text(out, key);
            out.extend_from_slice(b":");
            put_text(out, value);
        }
        out.extend_from_slice(b"}");
    }
    out.extend_from_slice(b",\"flag\":");
    put_integer(out, command.flag);
    out.extend_from_slice(b",\"language\":\"");
    out.extend_from_slice(command.language.name().as_bytes());
    out.extend_from_slice(b"\",\"opaque\":");
    put_integer(out, command.opaque);
    if let Some(remark) = &command.remark {
        out.extend_from_slice(b",\"remark\":");
        put_text(out, remark);
    }
    out.extend_from_slice(b",\"serializeTypeCurrentRPC\":\"JSON\",\"version\":");
    put_integer(out, command.version);
    out.extend_from_slice(b"}");
}

fn put_integer(out: &mut BytesMut, value: i32) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// How many bytes come before the first one that JSON escapes.
fn plain_length(text: &[u8]) -> usize {
    // Eight bytes at a time: a subtraction sets the top bit of the first byte that is below the subtrahend.
    const ONES: u64 = u64::MAX / 0xFF;
    let below = |word: u64, byte: u8| word.wrapping_sub(ONES * u64::from(byte)) & !word & (ONES << 7);
    let equal = |word: u64, byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
    let (words, rest) = text.as_chunks();
    for (index, word) in words.iter().map(|it| u64::from_le_bytes(*it)).enumerate() {
        let found = below(word, b' ') | equal(word, b'"') | equal(word, b'\\');
        if found != 0 {
            return 8 * index + found.trailing_zeros() as usize / 8;
        }
    }
    8 * words.len() + rest.iter().take_while(|it| !matches!(it, ..b' ' | b'"' | b'\\')).count()
}

fn put_text(out: &mut BytesMut, text: &str) {
    out.extend_from_slice(b"\"");
    let mut rest = text.as_bytes();
    while let (plain, [special, after @ ..]) = rest.split_at(plain_length(rest)) {
        out.extend_from_slice(plain);
        match *special {
            b'"' => out.extend_from_slice(b"\\\""),
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            // The properties of a message have many, because these separate them.
            control => {
                const DIGITS: &[u8; 16] = b"0123456789abcdef";
                out.extend_from_slice(b"\\u00");
                out.extend_from_slice(&[control >> 4, control & 15].map(|it| DIGITS[usize::from(it)]));
            }
        }
        rest = after;
    }
    out.extend_from_slice(rest);
    out.extend_from_slice(b"\"");
}

pub(super) fn decode(header: &[u8]) -> Result<Frame, FrameError> {
    if let Some(command) = compact::decode(header) {
        return Ok(command);
    }
    let strict = match read(header, Fields::All) {
        Ok(command) => return Ok(command),
        Err(e) if e.is_data() || header.len() > LONGEST_LENIENT => return Err(FrameError::Json(e.to_string())),
        Err(e) => FrameError::Json(e.to_string()),
    };
    let Some(text) = std::str::from_utf8(header).ok().and_then(crate::json::normalise) else { return Err(strict) };
    read(text.as_bytes(), Fields::All).map_err(|e| FrameError::Json(e.to_string()))
}

/// Decodes only code, flag, opaque and version, from strict JSON. This takes no memory, however long the header is.
pub(super) fn decode_fixed(header: &[u8]) -> Result<Frame, FrameError> {
    read(header, Fields::Fixed).map_err(|e| FrameError::Json(e.to_string()))
}

fn read(header: &[u8], fields: Fields) -> Result<Frame, serde_json::Error> {
    let mut input = serde_json::Deserializer::from_slice(header);
    let command = input.deserialize_any(HeaderVisitor(fields))?;
    input.end()?;
    Ok(command)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fields {
    All,
    Fixed,
}

struct HeaderVisitor(Fields);

/// A header has eight keys. One that repeats `extFields` must not multiply the limit of fields.
const MOST_KEYS: usize = 32;

impl<'de> Visitor<'de> for HeaderVisitor {
    type Value = Frame;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_str<E: serde::de::Error>(self, _text: &str) -> Result<Frame, E> {
        Err(value::unexpected_text(&self))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Frame, A::Error> {
        let mut command = Frame { language: Language::JAVA, ..Default::default() };
        let mut keys = 0..MOST_KEYS;
        while let Some(key) = map.next_key::<Text>()? {
            keys.next().ok_or_else(|| serde::de::Error::custom(format!("more than {MOST_KEYS} keys")))?;
            match key.0.as_deref() {
                Some("code") => command.code = map.next_value::<Integer>()?.0,
                Some("flag") => command.flag = map.next_value::<Integer>()?.0,
                Some("opaque") => command.opaque = map.next_value::<Integer>()?.0,
                Some("version") => command.version = map.next_value::<Integer>()?.0,
                Some("language" | "remark" | "extFields") if self.0 == Fields::Fixed => {
                    map.next_value::<IgnoredAny>()?;
                }
                Some("language") => command.language = map.next_value::<LanguageName>()?.0,
                Some("remark") => command.remark = map.next_value::<Text>()?.0.map(|it| it.into_owned()),
                Some("extFields") => command.ext = map.next_value::<Extension>()?.0,
                _ => map.next_value::<IgnoredAny>().map(|_| ())?,
            }
        }
        Ok(command)
    }
}
