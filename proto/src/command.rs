//! The command that tools give to `client::Admin`. It is part of that crate's API, so its fields stay a plain map.
//!
//! A map allocates for each name and value. So servers and connections use [`Frame`], which also explains
//! the members and methods.

use crate::header::{Header, HeaderError};
pub use crate::remoting::{Decoded, FrameError, Language, MAX_FIELDS, MAX_FRAME, MAX_HEADER, MAX_LONG_HEADER};
use crate::remoting::{FLAG_ONE_WAY, FLAG_RESPONSE, Frame};
use bytes::{Bytes, BytesMut};
use std::collections::BTreeMap;

pub type ExtFields = BTreeMap<String, String>;

/// A request or response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Command {
    pub code: i32,
    pub opaque: i32,
    pub flag: i32,
    pub version: i32,
    pub language: Language,
    pub remark: Option<String>,
    pub ext: ExtFields,
    pub body: Bytes,
}

impl From<Frame> for Command {
    fn from(command: Frame) -> Command {
        let Frame { code, opaque, flag, version, language, remark, ext, body } = command;
        Command { code, opaque, flag, version, language, remark, ext: ext.to_map(), body }
    }
}

impl Command {
    pub fn request(code: i32) -> Command {
        Frame::request(code).into()
    }

    pub fn response(code: i32) -> Command {
        Frame::response(code).into()
    }

    pub fn error(code: i32, remark: impl Into<String>) -> Command {
        Frame::error(code, remark).into()
    }

    pub fn with_header(mut self, header: &impl Header) -> Command {
        header.write(&mut self.ext);
        self
    }

    pub fn with_body(self, body: impl Into<Bytes>) -> Command {
        Command { body: body.into(), ..self }
    }

    pub fn with_ext(mut self, key: &str, value: impl ToString) -> Command {
        self.ext.insert(key.to_owned(), value.to_string());
        self
    }

    pub fn one_way(self) -> Command {
        Command { flag: self.flag | FLAG_ONE_WAY, ..self }
    }

    pub fn answering(self, opaque: i32) -> Command {
        Command { flag: FLAG_RESPONSE, opaque, ..self }
    }

    pub fn is_response(&self) -> bool {
        self.flag & FLAG_RESPONSE != 0
    }

    pub fn is_one_way(&self) -> bool {
        self.flag & FLAG_ONE_WAY != 0
    }

    pub fn header<H: Header>(&self) -> Result<H, HeaderError> {
        H::read(&self.ext)
    }

    /// The same command for a connection.
    pub fn packed(&self) -> Frame {
        let Command { code, opaque, flag, version, language, .. } = *self;
        let (remark, ext, body) = (self.remark.clone(), self.ext.iter().collect(), self.body.clone());
        Frame { code, opaque, flag, version, language, remark, ext, body }
    }

    pub fn header_memory(&self) -> usize {
        self.packed().header_memory()
    }

    pub fn encode(&self, out: &mut BytesMut) {
        self.packed().encode(out);
    }

    pub fn encode_head(&self, out: &mut BytesMut) -> usize {
        self.packed().encode_head(out)
    }

    pub fn encode_binary(&self, out: &mut BytesMut) {
        self.packed().encode_binary(out);
    }

    pub fn decode(buf: &mut BytesMut) -> Result<Option<Command>, FrameError> {
        Ok(Frame::decode(buf)?.map(Command::from))
    }

    pub fn frame_size(buf: &[u8]) -> Result<Decoded<()>, FrameError> {
        Frame::frame_size(buf)
    }
}
