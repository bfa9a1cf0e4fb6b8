//! The requests of a connection whose answers are not ready.

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, Either};
use futures_util::stream::FuturesUnordered;
use proto::remoting::Frame;
use std::future::{Pending, pending};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

/// After a step of this length, a request that still waits lets other connections have their turn.
const LONG_STEP: Duration = Duration::from_micros(100);

/// An answer, its request, and the bytes that the request has counted for.
type Answered = (Frame, RequestInfo, usize);

#[derive(Default)]
pub(super) struct Unanswered(FuturesUnordered<Either<Later, Pending<Answered>>>);

impl Unanswered {
    pub fn push(&self, later: Later) {
        // The set wakes its task whenever it has polled all its futures. That would cost each lone request another
        // turn, and wake another thread. So the set has one future that is never polled again.
        if self.0.is_empty() {
            self.0.push(Either::Right(pending()));
        }
        self.0.push(Either::Left(later));
    }

    pub fn len(&self) -> usize {
        self.0.len().saturating_sub(1)
    }

    /// The next answer that is ready. If there is none, the task wakes when there may be one.
    pub fn next(&mut self, cx: &mut Context<'_>) -> Option<Answered> {
        if let Poll::Ready(answered) = self.0.poll_next_unpin(cx) { answered } else { None }
    }

    pub fn into_requests(self) -> impl Iterator<Item = Later> {
        self.0.into_iter().filter_map(|it| if let Either::Left(later) = it { Some(later) } else { None })
    }
}

/// An answer that is not ready, and what the request says about it.
pub(super) struct Later {
    pub answer: BoxFuture<'static, Frame>,
    pub request: RequestInfo,
    /// Bytes of the request's body, which `answer` may keep.
    pub body: usize,
}

#[derive(Clone, Copy)]
pub(super) struct RequestInfo {
    pub code: i32,
    pub opaque: i32,
    pub one_way: bool,
}

impl Future for Later {
    type Output = Answered;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Answered> {
        let (request, body, began) = (self.request, self.body, Instant::now());
        let polled = self.answer.as_mut().poll(cx);
        // One message may wake thousands of long polls. `FuturesUnordered` polls them all, unless they wake themselves.
        if polled.is_pending() && began.elapsed() > LONG_STEP {
            cx.waker().wake_by_ref();
        }
        polled.map(|answer| (answer, request, body))
    }
}
