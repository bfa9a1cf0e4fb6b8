//! The task that owns the socket of one client connection.

use super::PeerHandler;
use super::connection::Shared;
use super::window::Window;
use crate::remoting::frames::{CloseReason, Frames};
use crate::remoting::idle::Idle;
use crate::socket::Socket;
use bytes::BytesMut;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use proto::code::response;
use proto::remoting::{Frame, FrameError, MAX_FRAME};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tracing::{debug, info};

/// Bytes of requests that may wait to be written. Above it further requests fail at once, because the peer does not
/// read.
const OUTGOING_CAPACITY: usize = 64 * 1024 * 1024;
/// An idle connection is closed after this time. A server closes it after 120 s, and a request could then be on its
/// way.
const IDLE: Duration = Duration::from_secs(100);
/// Reads in one turn. Then the worker thread serves other connections.
const READS_PER_TURN: usize = 8;

/// Encoded requests for the task. Callers encode them, and the task takes all of them at once.
#[derive(Default)]
pub(super) struct Outgoing {
    bytes: Mutex<BytesMut>,
    task: AtomicWaker,
}

/// The queue of requests is full: this many bytes wait.
pub(super) struct Full {
    pub(super) waiting: usize,
}

impl Outgoing {
    pub(super) fn push(&self, request: &Frame) -> Result<(), Full> {
        let mut bytes = self.bytes.lock();
        if bytes.len() >= OUTGOING_CAPACITY {
            return Err(Full { waiting: bytes.len() });
        }
        let was_empty = bytes.is_empty();
        request.encode(&mut bytes);
        drop(bytes);
        if was_empty {
            self.task.wake();
        }
        Ok(())
    }

    /// Moves everything into `output` if that is empty.
    pub(super) fn take(&self, output: &mut BytesMut) {
        if output.is_empty() {
            std::mem::swap(output, &mut self.bytes.lock());
        }
    }
}

/// Runs until either side closes.
pub(super) async fn run(stream: Socket, shared: Arc<Shared>, handler: Option<PeerHandler>, window: Option<Window>) {
    let _closing = Closing(Arc::clone(&shared));
    let mut task = Task {
        frames: Frames::new(stream, BytesMut::new(), MAX_FRAME),
        stop: Box::pin(shared.stop.clone().cancelled_owned()),
        idle: Idle::new(IDLE),
        shared,
        handler,
        window,
    };
    let ended = poll_fn(|cx| task.poll(cx)).await;
    let address = &task.shared.address;
    match ended {
        CloseReason::Frame(why) => info!(%address, %why, "connection closed: not a remoting frame"),
        why => debug!(%address, %why, "connection closed"),
    }
}

/// Ends all waiting requests when it is dropped, also if a handler panics.
struct Closing(Arc<Shared>);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.stop.cancel();
        self.0.pending.close();
        self.0.ended.cancel();
    }
}

struct Task {
    frames: Frames,
    shared: Arc<Shared>,
    handler: Option<PeerHandler>,
    window: Option<Window>,
    idle: Idle,
    stop: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl Task {
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<CloseReason> {
        match self.turn(cx) {
            Ok(()) => Poll::Pending,
            Err(ended) => Poll::Ready(ended),
        }
    }

    /// Reads before it writes: an answer that arrived before the connection broke still counts.
    fn turn(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        if self.stop.as_mut().poll(cx).is_ready() {
            return Err(CloseReason::Closed);
        }
        self.receive(cx)?;
        self.send(cx)?;
        self.frames.shrink();
        self.frames.shrink_spare(&mut self.shared.outgoing.bytes.lock());
        while let Poll::Ready(limit) = self.idle.poll(cx) {
            if self.shared.pending.is_empty() {
                return Err(CloseReason::Idle(limit));
            }
        }
        Ok(())
    }

    fn send(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        self.shared.outgoing.task.register(cx.waker());
        loop {
            self.shared.outgoing.take(&mut self.frames.output.buffer);
            if self.frames.output.is_empty() {
                self.frames.poll_write(cx)?; // bytes that TLS may still hold
                return Ok(());
            }
            self.idle.touch();
            if !self.frames.poll_write(cx)? {
                return Ok(());
            }
        }
    }

    fn receive(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        for _ in 0..READS_PER_TURN {
            if self.window.as_mut().is_some_and(|window| !window.is_open(cx, self.frames.incomplete())) {
                return Ok(());
            }
            match self.frames.poll_read(cx) {
                Poll::Ready(read) => read?,
                Poll::Pending => return Ok(()),
            }
            self.idle.touch();
            loop {
                match self.frames.next() {
                    Ok(Some(command)) => self.arrived(command),
                    Ok(None) => break,
                    // A master passes its clients' replies on to its slaves, so any client can cause this.
                    Err(CloseReason::Frame(why @ FrameError::LongHeader { opaque, flag, .. })) => {
                        if !(Frame { flag, ..Frame::default() }).is_one_way() {
                            self.answer(opaque, Frame::error(response::MESSAGE_ILLEGAL, why.to_string()));
                        }
                    }
                    Err(why) => return Err(why),
                }
            }
        }
        cx.waker().wake_by_ref();
        Ok(())
    }

    fn arrived(&mut self, mut command: Frame) {
        if let Some(window) = &mut self.window {
            command.body = window.arrived(command.body);
        }
        if command.is_response() {
            return self.shared.pending.answer(command);
        }
        let (opaque, one_way) = (command.opaque, command.is_one_way());
        let answer = match &self.handler {
            Some(handler) => handler(&self.shared.address, command),
            // RocketMQ's client gives the same answer. It shows a nameserver that the broker is alive.
            None => {
                let remark = format!(" request type {} not supported", command.code);
                Some(Frame::error(response::REQUEST_CODE_NOT_SUPPORTED, remark))
            }
        };
        if let (Some(answer), false) = (answer, one_way) {
            self.answer(opaque, answer);
        }
    }

    /// Drops the answer if the server asks without reading.
    fn answer(&mut self, opaque: i32, answer: Frame) {
        if self.frames.output.len() < MAX_FRAME {
            answer.answering(opaque).encode(&mut self.frames.output.buffer);
        }
    }
}
