//! JSON as RocketMQ's peers read and write it.
//!
//! [`from_slice`] first reads strict JSON, because nearly all texts are. If that fails, [`normalise`] rewrites the
//! text: bare keys, single quotes, objects as keys, nulls. Then [`lenient`] reads it as fastjson does, which accepts
//! text for numbers and numbers for text.
//!
//! [`to_vec`] writes strict JSON. There is one exception: in a table keyed by a message queue clients want an object as
//! the key.

mod comments;
mod lenient;
mod normalise;

use crate::remoting::MAX_FRAME;
use bytes::BufMut;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::ser::{CharEscape, CompactFormatter, Formatter};
use std::cell::Cell;
use std::io::{self, Write};

pub use comments::without_comments;
pub(crate) use normalise::normalise;

/// The text is neither JSON nor fastjson's dialect, or does not have the structure of the wanted type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{why}")]
pub struct JsonError {
    pub why: String,
}

/// Most bytes of JSON in a client's request. Decoded, it may take much more memory: an empty object of a list has three
/// bytes, and takes some hundred.
pub const LARGEST_REQUEST: usize = 4 << 20;
/// Most objects and lists in a client's request. Each may take 700 bytes of memory.
const MOST_CONTAINERS: usize = 100_000;
/// Most fields and elements in a client's request. Real ones have more than 16 bytes on average.
const MOST_VALUES: usize = 250_000;

/// Reads the body of a client's request. Fails if it has more than [`LARGEST_REQUEST`] bytes, or cannot be read.
pub fn from_request<T: DeserializeOwned>(body: &[u8]) -> Result<T, JsonError> {
    check_size(body)?;
    from_slice(body)
}

/// Like [`from_request`], for an administrative change. The audit log must see what the broker sees. So each type is
/// read from the same tree of values, and a list never counts as an object.
pub fn from_change<T: DeserializeOwned>(body: &[u8]) -> Result<T, JsonError> {
    check_size(body)?;
    let text = std::str::from_utf8(body).ok().and_then(normalise);
    let text = text.ok_or_else(|| JsonError { why: "it is no JSON".to_owned() })?;
    let read = serde_json::from_str(&text).map(lenient::Lenient).and_then(T::deserialize);
    read.map_err(|error| JsonError { why: error.to_string() })
}

fn check_size(body: &[u8]) -> Result<(), JsonError> {
    if body.len() > LARGEST_REQUEST {
        let why = format!("a body of {} bytes: want at most {LARGEST_REQUEST}; name less at once", body.len());
        return Err(JsonError { why });
    }
    check_counts(body, LARGEST_REQUEST)
}

/// Fails if a text of up to `largest` bytes has more objects, lists or values than any real one. Check this before
/// [`from_slice`] reads a stranger's text.
pub fn check_counts(text: &[u8], largest: usize) -> Result<(), JsonError> {
    let [containers, values] = [MOST_CONTAINERS, MOST_VALUES].map(|it| it * largest.div_ceil(LARGEST_REQUEST));
    if memchr::memchr2_iter(b'{', b'[', text).nth(containers).is_some() {
        return Err(JsonError { why: format!("more than {containers} objects and lists: name less at once") });
    }
    if memchr::memchr_iter(b',', text).nth(values).is_some() {
        return Err(JsonError { why: format!("more than {values} values: name less at once") });
    }
    Ok(())
}

/// Reads a body, in strict JSON or in fastjson's dialect. The error says what is wrong.
pub fn from_slice<T: DeserializeOwned>(text: &[u8]) -> Result<T, JsonError> {
    let strict = match serde_json::from_slice(text) {
        Ok(value) => return Ok(value),
        Err(error) => error,
    };
    let value = std::str::from_utf8(text).ok().and_then(normalise).map(|text| serde_json::from_str(&text));
    match value.map(|value| value.map(lenient::Lenient).and_then(T::deserialize)) {
        Some(Ok(value)) => Ok(value),
        // This is valid JSON of another structure. Only the strict reader's error names the place.
        Some(Err(error)) if !strict.is_data() => Err(shortened(&error)),
        _ => Err(shortened(&strict)),
    }
}

/// Serde quotes a text of the wrong type in full, and errors go into answers and logs.
fn shortened(error: &impl ToString) -> JsonError {
    JsonError { why: crate::printable(&error.to_string()) }
}

/// Writes a body. This never fails, because the keys of all bodies are text or integers.
pub fn to_vec<T: Serialize + ?Sized>(value: &T) -> Vec<u8> {
    let mut out = Vec::with_capacity(128);
    let mut serializer = serde_json::Serializer::with_formatter(&mut out, Fastjson);
    value.serialize(&mut serializer).expect("a body of ours has only text and integers as keys");
    out
}

/// Like [`to_vec`], but fails as soon as the body is longer than a frame.
pub fn to_answer<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, JsonError> {
    let mut out = Vec::with_capacity(128).limit(MAX_FRAME).writer();
    match value.serialize(&mut serde_json::Serializer::with_formatter(&mut out, Fastjson)) {
        Ok(()) => Ok(out.into_inner().into_inner()),
        Err(_) => Err(JsonError { why: format!("a frame has at most {MAX_FRAME} bytes; ask for less at once") }),
    }
}

/// A map key that is the JSON text of an object. [`to_vec`] writes it without quotes, other serializers as a string.
pub(crate) struct ObjectKey(pub String);

thread_local! {
    /// Whether an [`ObjectKey`] is being written. Serde passes only the text to the formatter, and a mark in the text
    /// could also come from a name that a client has chosen.
    static IS_OBJECT_KEY: Cell<bool> = const { Cell::new(false) };
}

impl Serialize for ObjectKey {
    fn serialize<S: serde::Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        IS_OBJECT_KEY.set(true);
        let written = out.serialize_str(&self.0);
        IS_OBJECT_KEY.set(false);
        written
    }
}

/// Compact JSON, but an [`ObjectKey`] is written as the object that it contains.
struct Fastjson;

impl Formatter for Fastjson {
    fn begin_string<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        if IS_OBJECT_KEY.get() { Ok(()) } else { CompactFormatter.begin_string(out) }
    }

    fn end_string<W: ?Sized + Write>(&mut self, out: &mut W) -> io::Result<()> {
        if IS_OBJECT_KEY.get() { Ok(()) } else { CompactFormatter.end_string(out) }
    }

    fn write_char_escape<W: ?Sized + Write>(&mut self, out: &mut W, escape: CharEscape) -> io::Result<()> {
        match (IS_OBJECT_KEY.get(), escape) {
            // The key is JSON text already, so remove the escapes that would make it a string.
            (true, CharEscape::Quote) => out.write_all(b"\""),
            (true, CharEscape::ReverseSolidus) => out.write_all(b"\\"),
            (_, escape) => CompactFormatter.write_char_escape(out, escape),
        }
    }
}

#[cfg(test)]
mod tests;
