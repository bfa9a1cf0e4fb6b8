//! One remoting frame (`RemotingCommand`): request or response, JSON or binary header, opaque body.
//!
//! ```text
//! offset  0        4                              8             8+header
//!         length   serialize_type<<24 | header    header …      body …
//!         i32      u8         u24
//! ```
//! `length` counts everything after itself. The header is JSON text (type 0) or the compact ROCKETMQ form (type 1).
//! Baton reads both forms. It writes JSON, as a Java process does by default.

mod binary_header;
mod json_header;
mod packed_fields;

pub use packed_fields::PackedFields;

use crate::VERSION;
use crate::code::request::{PUT_KV_CONFIG, REGISTER_BROKER};
use bytes::{Buf, BufMut, Bytes, BytesMut};
use std::fmt::{Display, Write};

/// Largest frame a Java decoder accepts, including the 4-byte length field (`NettyDecoder.FRAME_MAX_LENGTH`).
pub const MAX_FRAME: usize = 16 * 1024 * 1024;

/// Largest header of most requests, in bytes. The longest field, the properties of a message, takes at most 32 KiB.
pub const MAX_HEADER: usize = 64 * 1024;
/// Largest header of a response, a registration and a key-value setting, in bytes.
pub const MAX_LONG_HEADER: usize = 1024 * 1024;

/// Most custom fields of a header. No frame has more than some dozens.
pub const MAX_FIELDS: usize = 256;

/// Serialize types: the top byte of the header's length.
const JSON: u32 = 0;
const BINARY: u32 = 1;

/// The least that a buffer grows by while it waits for the rest of a frame, in bytes.
const RESERVE: usize = 64 * 1024;

pub(crate) const FLAG_RESPONSE: i32 = 1;
pub(crate) const FLAG_ONE_WAY: i32 = 2;

/// A request or response, as connections carry it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Frame {
    /// Request code, or response code when [`Frame::is_response`].
    pub code: i32,
    /// Correlation id, echoed by the responder; may be negative.
    pub opaque: i32,
    /// Bit 0 response, bit 1 one-way.
    pub flag: i32,
    /// The sender's MQVersion ordinal.
    pub version: i32,
    pub language: Language,
    pub remark: Option<String>,
    pub ext: PackedFields,
    /// Empty means "no body".
    pub body: Bytes,
}

/// Sender's language (`LanguageCode`); unknown ones are kept as OTHER.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Language(pub u8);

impl Language {
    pub const JAVA: Language = Language(0);
    pub const OTHER: Language = Language(7);
    pub const RUST: Language = Language(12);
    const NAMES: [&str; 14] = [
        "JAVA", "CPP", "DOTNET", "PYTHON", "DELPHI", "ERLANG", "RUBY", "OTHER", "HTTP", "GO", "PHP", "OMS", "RUST",
        "NODE_JS",
    ];

    pub fn name(self) -> &'static str {
        Self::NAMES.get(self.0 as usize).copied().unwrap_or("OTHER")
    }

    /// Reads a name or a number.
    fn parse(text: &str) -> Language {
        // Convert the number through its name, so that an unknown one becomes OTHER.
        Language::from_name(text.parse().map_or(text, |code| Language(code).name()))
    }

    pub fn from_name(name: &str) -> Language {
        Self::NAMES.iter().position(|it| *it == name).map_or(Self::OTHER, |it| Language(it as u8))
    }
}

/// The outcome of decoding a buffer that may not have all bytes yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decoded<T> {
    /// The item and how many bytes it took.
    Complete(T, usize),
    /// Nothing was consumed; decode again once the buffer holds at least this many bytes.
    NeedMore(usize),
}

/// Why a frame cannot be decoded. The connection must then be closed, except after [`FrameError::LongHeader`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("frame length {length}: want 4 to {max}", max = MAX_FRAME - 4)]
    Length { length: i32 },
    #[error("frame of {length} bytes: header of {header} bytes does not fit")]
    HeaderLength { length: usize, header: usize },
    #[error("header of {header} bytes: want at most {max}", max = MAX_LONG_HEADER)]
    HeaderSize { header: usize },
    /// The frame was complete and has been removed from the buffer. So the receiver can answer with an error, and read
    /// the next frame.
    #[error("header of {header} bytes: want at most {max} in request {code}", max = MAX_HEADER)]
    LongHeader { header: usize, code: i32, opaque: i32, flag: i32 },
    #[error("header with more than {MAX_FIELDS} fields")]
    Fields,
    #[error("serialize type {0}: want 0 (JSON) or 1 (ROCKETMQ)")]
    SerializeType(u8),
    #[error("JSON header: {0}")]
    Json(String),
    #[error("binary header: {what} needs {need} bytes, {have} left")]
    Binary { what: &'static str, need: i64, have: usize },
}

impl Frame {
    pub fn request(code: i32) -> Frame {
        Frame { code, version: VERSION, language: Language::RUST, ..Default::default() }
    }

    pub fn response(code: i32) -> Frame {
        Frame { flag: FLAG_RESPONSE, ..Frame::request(code) }
    }

    pub fn error(code: i32, remark: impl Into<String>) -> Frame {
        Frame { remark: Some(remark.into()), ..Frame::response(code) }
    }

    pub fn with_header(mut self, header: &impl crate::header::PackedHeader) -> Frame {
        header.pack(&mut self.ext);
        self
    }

    pub fn with_body(mut self, body: impl Into<Bytes>) -> Frame {
        self.body = body.into();
        self
    }

    /// Adds one custom field.
    pub fn with_ext(mut self, key: &str, value: impl Display) -> Frame {
        self.ext.insert_with(key, |text| write!(text, "{value}")).expect("a String grows");
        self
    }

    pub fn one_way(mut self) -> Frame {
        self.flag |= FLAG_ONE_WAY;
        self
    }

    /// Makes this frame the response to the request with this `opaque`.
    pub fn answering(mut self, opaque: i32) -> Frame {
        self.flag = FLAG_RESPONSE;
        self.opaque = opaque;
        self
    }

    pub fn is_response(&self) -> bool {
        self.flag & FLAG_RESPONSE != 0
    }

    pub fn is_one_way(&self) -> bool {
        self.flag & FLAG_ONE_WAY != 0
    }

    /// About how many bytes of memory the header's fields and remark take.
    pub fn header_memory(&self) -> usize {
        /// What a field takes beyond its text, once a handler has made strings of it.
        const FIELD: usize = 96;
        self.ext.text_size() + self.ext.len() * FIELD + self.remark.as_ref().map_or(0, String::len)
    }

    /// Decodes the custom header. Fails if a field is missing or has the wrong type ([`crate::header::HeaderError`]).
    pub fn header<H: crate::header::PackedHeader>(&self) -> Result<H, crate::header::HeaderError> {
        H::unpack(&self.ext)
    }

    /// Appends this frame with a JSON header. If a response is larger than [`MAX_FRAME`], an error takes
    /// its place.
    pub fn encode(&self, out: &mut BytesMut) {
        let at = out.len();
        let size = self.encode_head(out);
        if size > MAX_FRAME && self.is_response() {
            out.truncate(at);
            return self.too_large(size).encode(out);
        }
        out.extend_from_slice(&self.body);
    }

    /// Appends the frame up to its body, which has to follow. Returns the whole frame's size in bytes, which the caller
    /// compares with [`MAX_FRAME`].
    pub fn encode_head(&self, out: &mut BytesMut) -> usize {
        let at = out.len();
        out.put_u64(0);
        json_header::encode(self, out);
        let header = out.len() - at - 8;
        let size = 8 + header + self.body.len();
        out[at..at + 4].copy_from_slice(&(size as u32 - 4).to_be_bytes());
        out[at + 4..at + 8].copy_from_slice(&(header as u32).to_be_bytes());
        size
    }

    /// The error in place of a response that is too large. A peer would close the connection at such a response, and
    /// ask again.
    fn too_large(&self, size: usize) -> Frame {
        let remark = format!("an answer of {size} bytes: a frame has at most {MAX_FRAME}; ask for less at once");
        Frame::error(crate::code::response::SYSTEM_ERROR, remark).answering(self.opaque)
    }

    /// As [`Frame::encode`], with a binary header where that can carry the frame (codes up to 32767), else with a
    /// JSON one.
    pub fn encode_binary(&self, out: &mut BytesMut) {
        let at = out.len();
        out.put_u64(0);
        if !binary_header::encode(self, out) {
            out.truncate(at);
            return self.encode(out);
        }
        let header = out.len() - at - 8;
        out.extend_from_slice(&self.body);
        let length = (out.len() - at - 4) as u32;
        out[at..at + 4].copy_from_slice(&length.to_be_bytes());
        out[at + 4..at + 8].copy_from_slice(&(header as u32 | BINARY << 24).to_be_bytes());
    }

    /// Removes the frame at the front of `buf` and decodes it. `None` if the frame is not complete yet.
    pub fn decode(buf: &mut BytesMut) -> Result<Option<Frame>, FrameError> {
        match Self::frame_size(buf)? {
            Decoded::NeedMore(need) => {
                // Refuse a header that is too long before the rest of the frame arrives.
                if let Some(mark) = buf.get(4..8) {
                    check_header_size((&*mark).get_u32() as usize & 0xFF_FFFF)?;
                }
                // Grow the buffer in steps. A peer must not make this process reserve memory for bytes that it never
                // sends.
                buf.reserve(need.saturating_sub(buf.len()).min(buf.len().max(RESERVE)));
                Ok(None)
            }
            Decoded::Complete((), size) => {
                let head = Self::decode_head(&buf[4..size]);
                let body = head.as_ref().map_or(0, |it| it.1);
                buf.advance(size - body);
                let mut command = head?.0;
                if body > 0 && (command.is_response() || body >= RESERVE) {
                    command.body = buf.split_to(body).freeze();
                } else {
                    // While a request waits, its small body would keep the whole buffer, and count for far less.
                    command.body = Bytes::copy_from_slice(&buf[..body]);
                    buf.advance(body);
                }
                Ok(Some(command))
            }
        }
    }

    /// Reads only the length field, so that a frame that is too large is refused before any of it is buffered.
    pub fn frame_size(buf: &[u8]) -> Result<Decoded<()>, FrameError> {
        let Some(head) = buf.first_chunk::<4>() else { return Ok(Decoded::NeedMore(4)) };
        let length = i32::from_be_bytes(*head);
        if !(4..=(MAX_FRAME - 4) as i32).contains(&length) {
            return Err(FrameError::Length { length });
        }
        let size = 4 + length as usize;
        Ok(if buf.len() < size { Decoded::NeedMore(size) } else { Decoded::Complete((), size) })
    }

    /// `frame` starts after the length field. Returns the frame without its body, and the body's size.
    fn decode_head(mut frame: &[u8]) -> Result<(Frame, usize), FrameError> {
        let length = frame.len();
        let mark = frame.get_u32();
        let header = (mark & 0xFF_FFFF) as usize;
        if header > frame.len() {
            return Err(FrameError::HeaderLength { length, header });
        }
        let (head, body) = frame.split_at(header);
        if header > MAX_HEADER {
            Self::allow_long(head, mark >> 24)?;
        }
        let command = match mark >> 24 {
            JSON => json_header::decode(head)?,
            BINARY => binary_header::decode(head)?,
            other => return Err(FrameError::SerializeType(other as u8)),
        };
        Ok((command, body.len()))
    }

    /// Refuses a long header, unless its command may have one. This happens before the fields are decoded, because
    /// decoded fields take many times the memory of their text.
    fn allow_long(head: &[u8], serialize_type: u32) -> Result<(), FrameError> {
        let header = head.len();
        check_header_size(header)?;
        let Frame { code, opaque, flag, .. } = match serialize_type {
            JSON => json_header::decode_fixed(head)?,
            BINARY => binary_header::decode_fixed(head)?,
            other => return Err(FrameError::SerializeType(other as u8)),
        };
        let may_be_long = flag & FLAG_RESPONSE != 0 || matches!(code, REGISTER_BROKER | PUT_KV_CONFIG);
        if may_be_long { Ok(()) } else { Err(FrameError::LongHeader { header, code, opaque, flag }) }
    }
}

fn check_header_size(header: usize) -> Result<(), FrameError> {
    if header > MAX_LONG_HEADER { Err(FrameError::HeaderSize { header }) } else { Ok(()) }
}

#[cfg(test)]
mod tests;
