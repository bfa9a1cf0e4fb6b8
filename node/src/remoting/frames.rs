//! Reads and writes remoting frames on a socket, many at a time and without blocking.

use super::output::Output;
use crate::socket::Socket;
use bytes::{Buf, BytesMut};
use proto::remoting::Frame;
use proto::{Decoded, FrameError};
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncWrite;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::io::poll_read_buf;

/// Bytes that a read asks for at first: a few usual requests. Thousands of quiet connections must not take much memory
/// each.
const READ_FIRST: usize = 4 * 1024;
/// Bytes that a read asks for at most, after full reads: some hundred requests.
const READ_MOST: usize = 64 * 1024;
/// A buffer of more bytes than this is freed after its use, so that one large frame does not keep its memory.
const KEEP: usize = 256 * 1024;
/// Bytes that each buffer of any connection may keep between its turns.
const KEEP_ALWAYS: usize = 4 * READ_FIRST;

/// So many connections of a process keep up to [`KEEP`] bytes. The others allocate in each busy turn.
static LARGE_BUFFERS: Semaphore = Semaphore::const_new(128);

pub(super) struct Frames {
    stream: Socket,
    input: BytesMut,
    /// The largest capacity that `input` has had. Its own does not count what has been decoded.
    input_size: usize,
    large_buffers: Option<SemaphorePermit<'static>>,
    /// Bytes that the next read asks for.
    read: usize,
    /// Frames of more bytes are refused.
    largest: usize,
    /// TLS may still hold bytes that the socket did not take.
    unflushed: bool,
    pub(super) output: Output,
}

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CloseReason {
    #[error("the peer closed it")]
    Eof,
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("no traffic for {0:?}")]
    Idle(std::time::Duration),
    #[error("a frame was begun and not completed in time")]
    Slow,
    #[error("its answers were not read for {0:?}, and others need the memory")]
    Unread(std::time::Duration),
    #[error("frame of {0} bytes: want at most {1} here")]
    Large(usize, usize),
    #[error("closed here")]
    Closed,
}

impl Frames {
    /// `input` has already been read from the stream.
    pub(super) fn new(stream: Socket, input: BytesMut, largest: usize) -> Frames {
        Frames {
            stream,
            input_size: input.capacity(),
            large_buffers: None,
            input,
            read: READ_FIRST,
            largest,
            output: Output::default(),
            unflushed: false,
        }
    }

    /// Whether the peer has sent bytes that are not read yet.
    pub(super) fn has_unread(&self) -> bool {
        self.stream.has_unread()
    }

    /// The next complete frame, if there is one. Fails if a frame is too large or cannot be decoded.
    pub(super) fn next(&mut self) -> Result<Option<Frame>, CloseReason> {
        match Frame::frame_size(&self.input)? {
            Decoded::NeedMore(size) | Decoded::Complete((), size) if size > self.largest => {
                Err(CloseReason::Large(size, self.largest))
            }
            _ => {
                let before = self.input.len();
                let next = Frame::decode(&mut self.input);
                let left = self.input.len();
                if before > KEEP && (left <= KEEP || before - left > KEEP) {
                    self.input = BytesMut::from(&self.input[..]);
                }
                Ok(next?)
            }
        }
    }

    /// The size in bytes of the frame that has arrived in part, or 4 while its size is unknown.
    pub(super) fn incomplete(&self) -> Option<usize> {
        match Frame::frame_size(&self.input) {
            Ok(Decoded::NeedMore(size)) if !self.input.is_empty() => Some(size),
            _ => None,
        }
    }

    /// Bytes that have arrived and are not decoded yet.
    pub(super) fn arrived(&self) -> usize {
        self.input.len()
    }

    /// Frees large buffers that are mostly empty. No budget counts them, and a peer may have thousands of connections.
    pub(super) fn shrink(&mut self) {
        if self.large_buffers.is_some() {
            return;
        }
        let has_large_input = self.input_size > KEEP_ALWAYS.max(4 * self.input.len());
        let has_large_output = self.output.is_empty() && self.output.buffer.try_reclaim(KEEP_ALWAYS + 1);
        if has_large_input {
            (self.input, self.input_size) = (BytesMut::from(&self.input[..]), 0);
        }
        if has_large_output {
            self.output = Output::default();
        }
        if has_large_input || has_large_output {
            self.large_buffers = LARGE_BUFFERS.try_acquire().ok();
        }
    }

    /// The same for a buffer that takes turns with the output's.
    pub(super) fn shrink_spare(&self, spare: &mut BytesMut) {
        if self.large_buffers.is_none() && spare.is_empty() && spare.try_reclaim(KEEP_ALWAYS + 1) {
            *spare = BytesMut::new();
        }
    }

    /// Reads once.
    pub(super) fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), CloseReason>> {
        if self.input.capacity() - self.input.len() < self.read / 4 {
            // Each growth copies the frame. Reserved pages take no memory before their bytes arrive.
            let large = self.incomplete().filter(|size| self.input.len() >= KEEP && *size <= self.largest);
            self.input.reserve(self.read + large.map_or(0, |size| size - self.input.len()));
        }
        self.input_size = self.input_size.max(self.input.capacity());
        let room = self.input.capacity() - self.input.len();
        match ready!(poll_read_buf(Pin::new(&mut self.stream), cx, &mut self.input))? {
            0 => Poll::Ready(Err(CloseReason::Eof)),
            read => {
                if read == room && read >= self.read / 4 {
                    self.read = (self.read * 2).min(READ_MOST);
                }
                Poll::Ready(Ok(()))
            }
        }
    }

    /// Writes the output. True when nothing is left, false if the socket takes no more at present.
    pub(super) fn poll_write(&mut self, cx: &mut Context<'_>) -> Result<bool, CloseReason> {
        while !self.output.is_empty() {
            match Pin::new(&mut self.stream).poll_write(cx, self.output.chunk())? {
                Poll::Ready(0) => return Err(io::Error::from(io::ErrorKind::WriteZero).into()),
                Poll::Ready(written) => self.output.advance(written),
                Poll::Pending => return Ok(false),
            }
            self.unflushed = true;
        }
        if self.unflushed {
            match Pin::new(&mut self.stream).poll_flush(cx)? {
                Poll::Ready(()) => self.unflushed = false,
                Poll::Pending => return Ok(false),
            }
        }
        // `capacity` does not count what has been written.
        if self.output.buffer.try_reclaim(KEEP + 1) {
            self.output = Output::default();
        }
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_quiet_connection_frees_its_buffers_and_keeps_the_beginning_of_a_frame() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut input = BytesMut::new();
        Frame::request(1).with_body(vec![0; KEEP / 2]).encode(&mut input);
        input.extend_from_slice(&[0]);
        let mut frames = Frames::new(stream.into(), input, usize::MAX);
        drop(frames.next().unwrap().unwrap());
        frames.output.buffer.reserve(KEEP / 2);
        frames.shrink();
        assert!(!frames.input.try_reclaim(KEEP_ALWAYS) && !frames.output.buffer.try_reclaim(KEEP_ALWAYS));
        assert_eq!(frames.arrived(), 1);
    }

    #[tokio::test]
    async fn a_large_request_does_not_keep_its_memory() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut input = BytesMut::new();
        Frame::request(1).with_body(vec![0; 8 << 20]).encode(&mut input);
        let mut frames = Frames::new(stream.into(), input, usize::MAX);
        drop(frames.next().unwrap().unwrap());
        assert!(!frames.input.try_reclaim(2 * KEEP));

        frames.output.buffer.resize(8 << 20, 0);
        frames.output.advance(8 << 20);
        assert!(frames.poll_write(&mut Context::from_waker(std::task::Waker::noop())).unwrap());
        assert!(!frames.output.buffer.try_reclaim(2 * KEEP), "nor does its answer");
    }
}
