//! The task that owns one accepted connection.

use super::pipeline::Pipeline;
use super::turn::{AddressShare, Turn};
use super::unanswered::{Later, RequestInfo, Unanswered};
use super::{Connection, Handler, PipelineReply, Reply};
use crate::log_limiter::LogLimiter;
use crate::remoting::Limits;
use crate::remoting::frame_timeout::FrameTimeout;
use crate::remoting::frames::{CloseReason, Frames};
use crate::remoting::graceful_close::GracefulClose;
use crate::remoting::idle::Idle;
use crate::remoting::output_budget::ConnectionBudget;
use crate::socket::Socket;
use crate::tls::transport::LONGEST_READ;
use bytes::BytesMut;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use proto::FrameError;
use proto::code::response;
use proto::remoting::{Frame, MAX_FRAME, MAX_LONG_HEADER};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tracing::{debug, info, warn};

/// When this many bytes of answers are unwritten, the server reads no further request until the peer reads.
const OUTPUT_HIGH: usize = 1024 * 1024;
/// When this many are unwritten, the requests that were read before get no large answers any more.
const OUTPUT_MOST: usize = 2 * MAX_FRAME;
/// When the unanswered requests had bodies of this many bytes, the server reads no further request.
const BODIES_HIGH: usize = 2 * MAX_FRAME;
/// So much of a header's memory does not count, in bytes. Each unanswered request counts as so much for its address.
const USUAL_HEADER: usize = 4096;
/// A remark is cut after so many bytes.
const LONGEST_REMARK: usize = 16 * 1024;
/// Bytes that JSON needs for one control character.
const LONGEST_ESCAPE: usize = 6;

/// The memory that a request may keep until its answer, in bytes.
pub fn counted_size(request: &Frame) -> usize {
    request.body.len() + request.header_memory().saturating_sub(USUAL_HEADER)
}

/// How long a connection collects answers of pulls and pops, before others have their turn.
const LONGEST_COLLECTING: Duration = Duration::from_millis(2);
/// A peer that has read nothing for this time loses its connection, if other connections need the memory.
const UNREAD_FOR: Duration = Duration::from_secs(10);
/// A peer that has completed no request for this time loses its connection, if others need the memory that it takes.
const INCOMPLETE_FOR: Duration = Duration::from_secs(3);
/// Bytes of an incomplete request that each connection may always have. There may be tens of thousands of connections.
const SMALL_REQUEST: usize = 4 * 1024;
/// From so many bytes on, an incomplete request ends its connection at once if memory is short.
const LARGE_REQUEST: usize = 128 * 1024;
/// How often a connection without room for requests looks again.
const RETRY_READING: Duration = Duration::from_millis(500);
/// How long requests may go on after the end of their connection. A broker holds a request for 2.5 s in a failover.
const LINGER: Duration = Duration::from_secs(5);
/// Reads in one turn. Then the worker thread serves other connections.
const READS_PER_TURN: usize = 8;

/// Peers can cause these log lines as often as they like.
static BAD_FRAMES: LogLimiter = LogLimiter::new();
/// Each refused answer causes such a log line.
static BUSY: LogLimiter = LogLimiter::new();

/// Serves until either side closes. `input` has already been read from the stream.
pub(crate) async fn serve(
    stream: Socket,
    input: BytesMut,
    connection: Arc<Connection>,
    outbound: mpsc::Receiver<Frame>,
    handler: Arc<dyn Handler>,
    limits: Limits,
    share: AddressShare,
) {
    let closing = Closing { connection: Arc::clone(&connection), handler: Arc::clone(&handler) };
    let mut task = Task {
        frames: Frames::new(stream, input, limits.frame),
        stop: Box::pin(connection.stop.clone().cancelled_owned()),
        idle: Idle::new(limits.idle),
        frame_timeout: FrameTimeout::new(limits.opening),
        later: Unanswered::default(),
        when_read: Unanswered::default(),
        pipeline: Pipeline::default(),
        bodies: 0,
        in_flight: limits.in_flight,
        graceful_close: GracefulClose::new(connection.graceful_stop.clone()),
        share: ConnectionBudget::new(connection.output.clone()),
        of_address: ConnectionBudget::new(share.memory()),
        waiting: ConnectionBudget::new(share.unanswered(&limits.waiting)),
        requests: Turn::new(share),
        unread: None,
        arriving: ConnectionBudget::new(limits.arriving),
        incomplete_for: limits.opening.min(INCOMPLETE_FOR),
        incomplete: None,
        retry: None,
        connection,
        outbound,
        handler,
    };
    let ended = poll_fn(|cx| task.poll(cx)).await;
    let peer = task.connection.source;
    match ended {
        CloseReason::Frame(why) => {
            BAD_FRAMES.log(|suppressed| info!(%peer, %why, suppressed, "connection closed: not a remoting frame"));
        }
        why @ (CloseReason::Slow | CloseReason::Large(..) | CloseReason::Unread(_)) => {
            BAD_FRAMES.log(|suppressed| info!(%peer, %why, suppressed, "connection closed"));
        }
        why => debug!(%peer, %why, "connection closed"),
    }
    drop(closing);
    task.linger().await;
}

/// Reports the end of the connection when it is dropped, also if a handler panics.
struct Closing {
    connection: Arc<Connection>,
    handler: Arc<dyn Handler>,
}

impl Drop for Closing {
    fn drop(&mut self) {
        self.connection.pending.close();
        // Cancel this first, so that the handler finds the connection closed when it is told of the end.
        self.connection.ended.cancel();
        self.handler.closed(&self.connection);
    }
}

struct Task {
    connection: Arc<Connection>,
    handler: Arc<dyn Handler>,
    frames: Frames,
    outbound: mpsc::Receiver<Frame>,
    later: Unanswered,
    /// See [`Handler::waits_for_reader`].
    when_read: Unanswered,
    /// Empty between two reads.
    pipeline: Pipeline,
    /// Bytes of the unanswered requests, by [`counted_size`].
    bodies: usize,
    /// The same bytes, in the budget of all connections.
    waiting: ConnectionBudget,
    /// See [`Limits::address_memory`].
    of_address: ConnectionBudget,
    in_flight: usize,
    requests: Turn,
    idle: Idle,
    frame_timeout: FrameTimeout,
    graceful_close: GracefulClose,
    /// What this connection holds of the budget for unread answers.
    share: ConnectionBudget,
    /// Runs while answers wait for the peer to read them.
    unread: Option<Idle>,
    /// What this connection holds of the budget for requests that have arrived in part.
    arriving: ConnectionBudget,
    incomplete_for: Duration,
    /// Runs while a large request is incomplete.
    incomplete: Option<Idle>,
    /// Runs while there is no room for requests.
    retry: Option<Idle>,
    stop: Pin<Box<WaitForCancellationFutureOwned>>,
}

/// Why reading stopped for this turn.
#[derive(PartialEq, Eq)]
enum Reading {
    /// The socket has no more bytes, or the turn's reads are used up. The task wakes again in both cases.
    NoMoreInput,
    /// There are too many unanswered requests or unwritten answers, or the turn's time is used up.
    Full,
}

impl Task {
    /// Takes one turn: reads and handles requests, collects answers, and writes all of them at once.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<CloseReason> {
        let turn = self.turn(cx);
        match turn {
            Ok(()) => Poll::Pending,
            Err(ended) => {
                // Some answers may still be unwritten, and the peer may still read them.
                let _ = self.frames.poll_write(cx);
                Poll::Ready(ended)
            }
        }
    }

    /// See [`Handler::outlives_connection`]. The budgets stay held meanwhile.
    async fn linger(self) {
        drop((self.frames, self.when_read, self.share, self.arriving, self.requests));
        let outlives = |request: &RequestInfo| self.handler.outlives_connection(request.code, request.one_way);
        let goes_on = |later: &Later| later.requests().iter().any(outlives);
        let rest: FuturesUnordered<_> = self.later.into_requests().filter(goes_on).collect();
        self.connection.stop.run_until_cancelled(tokio::time::timeout(LINGER, rest.count())).await;
    }

    fn turn(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        if self.stop.as_mut().poll(cx).is_ready() {
            return Err(CloseReason::Closed);
        }
        if self.connection.is_trusted() {
            self.requests.begin_at_once();
        } else if self.requests.poll_begin(cx).is_pending() {
            self.collect_later(cx);
            // The socket takes a large answer in dozens of pieces. Each would otherwise wait for the quota.
            return if self.unread.is_some() { self.send(cx) } else { Ok(()) };
        }
        let turn = self.take_turn(cx);
        self.frames.shrink();
        self.count_requests();
        self.requests.end();
        turn
    }

    /// Tells the budgets what the requests of this connection take now.
    fn count_requests(&mut self) {
        let arrived = self.frames.arrived();
        self.of_address.hold(self.unanswered() * USUAL_HEADER + self.bodies + arrived);
        // What one address has beyond its own limit must not close the connections of others.
        self.arriving.hold(if arrived < SMALL_REQUEST || self.address_is_full() { 0 } else { arrived });
    }

    fn take_turn(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        // Check this before handling requests: those that arrive after the stop has begun get GO_AWAY.
        self.graceful_close.listen(cx);
        // Collect answers first, because they make room for requests.
        self.collect(cx);
        let full = self.receive(cx)? == Reading::Full;
        match self.frames.incomplete().filter(|_| !full) {
            Some(size) => self.frame_timeout.begun(size),
            None => self.frame_timeout.rest(),
        }
        if self.frame_timeout.poll(cx).is_ready() || !full && !self.may_arrive(cx) {
            return Err(CloseReason::Slow);
        }
        let held_back = self.collect(cx) || !self.may_write();
        self.send(cx)?;
        if (held_back && self.may_write()) || (full && self.has_room()) {
            self.requests.repeat(cx); // no other event would continue the answers or the reading
        } else if full {
            // Nothing wakes this task when other connections make room in a shared budget.
            let retry = self.retry.get_or_insert_with(|| Idle::new(RETRY_READING));
            while retry.poll(cx).is_ready() {}
        }
        let is_all_answered = self.unanswered() == 0 && self.frames.output.is_empty();
        while is_all_answered && self.graceful_close.poll_quiet(cx, &self.connection, self.idle.since()).is_ready() {
            // The silence may have been this process's own: without a processor it notices no request.
            if !self.frames.has_unread() {
                return Err(CloseReason::Closed);
            }
        }
        while let Poll::Ready(limit) = self.idle.poll(cx) {
            // The pulls of a peer that reads nothing never end.
            if self.unanswered() == 0 || !self.frames.output.is_empty() {
                return Err(CloseReason::Idle(limit));
            }
        }
        Ok(())
    }

    fn receive(&mut self, cx: &mut Context<'_>) -> Result<Reading, CloseReason> {
        for _ in 0..READS_PER_TURN {
            if self.handle_arrived()? == Reading::Full {
                return Ok(Reading::Full);
            }
            let began = std::time::Instant::now();
            let has_read = self.frames.poll_read(cx)?.is_ready();
            if has_read {
                self.idle.touch();
            }
            if began.elapsed() > LONGEST_READ {
                break;
            }
            if !has_read {
                return Ok(Reading::NoMoreInput);
            }
        }
        self.handle_arrived()?;
        self.requests.repeat(cx);
        Ok(Reading::NoMoreInput)
    }

    fn send(&mut self, cx: &mut Context<'_>) -> Result<(), CloseReason> {
        let before = self.frames.output.len();
        self.frames.poll_write(cx)?;
        let left = self.frames.output.len();
        self.requests.count_output(before - left, left);
        if left < before {
            self.idle.touch();
            self.unread.iter_mut().for_each(Idle::touch);
        }
        if left == 0 {
            self.unread = None;
            self.share.hold(0);
            return Ok(());
        }
        let unread = self.unread.get_or_insert_with(|| Idle::new(UNREAD_FOR));
        while let Poll::Ready(limit) = unread.poll(cx) {
            if self.share.is_exhausted() {
                return Err(CloseReason::Unread(limit));
            }
        }
        Ok(())
    }

    /// Whether the memory suffices for what has arrived of an incomplete request.
    fn may_arrive(&mut self, cx: &mut Context<'_>) -> bool {
        let arrived = self.frames.arrived();
        if arrived < SMALL_REQUEST || self.connection.is_trusted() {
            self.incomplete = None;
            return true;
        }
        self.count_requests();
        if arrived >= LARGE_REQUEST && (self.address_is_full() || self.arriving.is_far_exceeded()) {
            return false;
        }
        let incomplete = self.incomplete.get_or_insert_with(|| Idle::new(self.incomplete_for));
        while incomplete.poll(cx).is_ready() {
            if self.arriving.is_exhausted() || self.of_address.is_exhausted() {
                return false;
            }
        }
        true
    }

    fn unanswered(&self) -> usize {
        self.later.len() + self.when_read.len() + self.pipeline.requests.len()
    }

    fn address_is_full(&self) -> bool {
        self.of_address.is_exhausted() && !self.connection.is_trusted()
    }

    fn has_room(&self) -> bool {
        self.unanswered() < if self.address_is_full() { 1 } else { self.in_flight }
            && self.bodies < BODIES_HIGH
            && self.waiting.admits(self.bodies)
            && self.may_write()
    }

    /// Whether one more answer may wait for the peer to read it.
    fn may_write(&self) -> bool {
        let waiting = self.frames.output.len();
        waiting < OUTPUT_HIGH && self.share.admits(waiting)
    }

    /// Handles what has arrived. `Full` if something may be left. Another look at the room for answers does not tell,
    /// because other connections make room at any time.
    fn handle_arrived(&mut self) -> Result<Reading, CloseReason> {
        let reading = self.decode_arrived();
        self.handle_pipeline();
        reading
    }

    fn decode_arrived(&mut self) -> Result<Reading, CloseReason> {
        while self.has_room() && self.requests.has_time() {
            let next = match self.frames.next() {
                Err(CloseReason::Frame(why @ FrameError::LongHeader { opaque, flag, .. })) => {
                    self.requests.count(false);
                    let refused = Frame::error(response::MESSAGE_ILLEGAL, why.to_string());
                    let one_way = Frame { flag, ..Frame::default() }.is_one_way();
                    self.write(refused, RequestInfo { code: 0, opaque, one_way, size: 0 });
                    continue;
                }
                next => next?,
            };
            match next {
                None => return Ok(Reading::NoMoreInput),
                Some(response) if response.is_response() => {
                    self.requests.count(false);
                    self.connection.pending.answer(response);
                }
                Some(request) => self.handle(request),
            }
            self.frame_timeout.rest();
            self.incomplete.iter_mut().for_each(Idle::touch);
        }
        Ok(Reading::Full)
    }

    fn handle(&mut self, request: Frame) {
        let size = counted_size(&request);
        let asked = RequestInfo { code: request.code, opaque: request.opaque, one_way: request.is_one_way(), size };
        match self.handler.is_exempt(request.code, None) {
            true => self.requests.count(true),
            // A few small messages in the answer must not pay for a long filter.
            false => self.requests.count_against(1 + request.header_memory().saturating_sub(USUAL_HEADER) / 512),
        }
        if let Some(answer) = self.graceful_close.answer(&request) {
            return self.write(answer, asked);
        }
        let has_neighbour = !self.pipeline.requests.is_empty() || self.frames.arrived() > 0;
        if has_neighbour && self.handler.joins_pipeline(&request) {
            self.pipeline.push(request, asked);
            if self.pipeline.is_full() {
                self.handle_pipeline();
            }
            return;
        }
        self.handle_pipeline();
        let reply = self.handler.handle(&self.connection, request);
        self.take_reply(reply, asked);
    }

    fn handle_pipeline(&mut self) {
        if self.pipeline.requests.is_empty() {
            return;
        }
        let Pipeline { requests, mut infos, .. } = std::mem::take(&mut self.pipeline);
        let PipelineReply { shared, single } = self.handler.handle_pipeline(&self.connection, requests);
        let single_infos = infos.split_off(infos.len() - single.len());
        if let Some(answers) = shared {
            self.await_answers(Later::Pipeline(answers, infos));
        }
        for (reply, asked) in single.into_iter().zip(single_infos) {
            self.take_reply(reply, asked);
        }
    }

    fn take_reply(&mut self, reply: Reply, asked: RequestInfo) {
        match reply {
            Reply::Now(answer) => self.write(answer, asked),
            Reply::Later(answer) => self.await_answers(Later::One(answer, asked)),
            Reply::None => {}
        }
    }

    fn await_answers(&mut self, later: Later) {
        self.bodies += later.requests().iter().map(|request| request.size).sum::<usize>();
        self.waiting.hold(self.bodies);
        match &later {
            Later::One(_, request) if self.handler.waits_for_reader(request.code) => self.when_read.push(later),
            _ => self.later.push(later),
        }
    }

    fn write(&mut self, mut answer: Frame, asked: RequestInfo) {
        if self.handler.is_exempt(asked.code, None) && !self.handler.is_exempt(asked.code, Some(&answer)) {
            // The request has counted as exempt. Its refusal has to outweigh that.
            self.requests.count_against(2);
        }
        if asked.one_way {
            return;
        }
        // A header may repeat what the peer has sent.
        if let Some(remark) = &mut answer.remark {
            remark.truncate(remark.floor_char_boundary(LONGEST_REMARK));
        }
        let header = answer.header_memory().saturating_sub(USUAL_HEADER) * LONGEST_ESCAPE;
        let (at, size) = (self.frames.output.len(), header + answer.body.len());
        let has_room = match self.handler.keeps_answer(asked.code) {
            true => self.connection.output.admits_overdraft(size),
            false => self.share.admits(size) && (at < OUTPUT_MOST || size < SMALL_REQUEST),
        };
        let answer = if has_room { answer } else { self.no_room(size) };
        let body = answer.body.len();
        self.requests.count_answer(self.handler.is_exempt(asked.code, Some(&answer)), body);
        // The peer would close the connection. That of a slave carries the requests of all its clients.
        let most = MAX_FRAME.min(body + MAX_LONG_HEADER);
        if let Err(size) = self.frames.output.push(answer.answering(asked.opaque), most) {
            let why = format!("the answer has {size} bytes, and peers read {most} at most: ask for less");
            Frame::error(response::SYSTEM_ERROR, why).answering(asked.opaque).encode(&mut self.frames.output.buffer);
        }
        self.share.hold_at_least(self.frames.output.len());
    }

    fn no_room(&self, size: usize) -> Frame {
        BUSY.log(|suppressed| {
            let peer = self.connection.source;
            warn!(
                %peer, size, suppressed, "answers refused: peers have not read too much of what they asked for"
            );
        });
        Frame::error(response::SYSTEM_BUSY, format!("no memory for an answer of {size} bytes; ask again in a while"))
    }

    /// These answers go on whatever the peer does, also between turns. They may hold what other peers wait for.
    fn collect_later(&mut self, cx: &mut Context<'_>) {
        while let Some((answer, asked)) = self.later.next(cx) {
            self.bodies -= asked.size;
            self.waiting.hold(self.bodies);
            self.write(answer, asked);
        }
    }

    /// Encodes ready answers and pushed requests. Returns whether any may be left, for lack of room or time.
    fn collect(&mut self, cx: &mut Context<'_>) -> bool {
        self.collect_later(cx);
        let began = std::time::Instant::now();
        let held_back = loop {
            if !self.may_write() || began.elapsed() > LONGEST_COLLECTING {
                break true;
            }
            let Some((answer, asked)) = self.when_read.next(cx) else { break false };
            self.bodies -= asked.size;
            self.waiting.hold(self.bodies);
            self.write(answer, asked);
        };
        while self.may_write() {
            match self.outbound.poll_recv(cx) {
                Poll::Ready(Some(request)) => {
                    request.encode(&mut self.frames.output.buffer);
                    self.share.hold_at_least(self.frames.output.len());
                }
                _ => break,
            }
        }
        held_back
    }
}
