//! The requests of a connection whose answers are not ready.

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, Either};
use futures_util::stream::FuturesUnordered;
use proto::remoting::Frame;
use std::future::{Pending, pending};
use std::iter::Zip;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use std::vec::IntoIter;

/// After a step of this length, a request that still waits lets other connections have their turn.
const LONG_STEP: Duration = Duration::from_micros(100);

#[derive(Default)]
pub(super) struct Unanswered {
    waiting: FuturesUnordered<Either<Later, Pending<Answers>>>,
    requests: usize,
    /// The rest of a pipeline's answers.
    ready: Option<Zip<IntoIter<Frame>, IntoIter<RequestInfo>>>,
}

impl Unanswered {
    pub fn push(&mut self, later: Later) {
        // The set wakes its task whenever it has polled all its futures. That would cost each lone request another
        // turn, and wake another thread. So the set has one future that is never polled again.
        if self.waiting.is_empty() {
            self.waiting.push(Either::Right(pending()));
        }
        self.requests += later.requests().len();
        self.waiting.push(Either::Left(later));
    }

    pub fn len(&self) -> usize {
        self.requests
    }

    /// The next answer that is ready. If there is none, the task wakes when there may be one.
    pub fn next(&mut self, cx: &mut Context<'_>) -> Option<(Frame, RequestInfo)> {
        let answered = loop {
            if let Some(answered) = self.ready.as_mut().and_then(Iterator::next) {
                break answered;
            }
            self.ready = None;
            match self.waiting.poll_next_unpin(cx) {
                Poll::Ready(Some(Answers::One(answer, request))) => break (answer, request),
                Poll::Ready(Some(Answers::Pipeline(answers, requests))) => {
                    self.ready = Some(answers.into_iter().zip(requests));
                }
                Poll::Ready(None) | Poll::Pending => return None,
            }
        };
        self.requests -= 1;
        Some(answered)
    }

    pub fn into_requests(self) -> impl Iterator<Item = Later> {
        self.waiting.into_iter().filter_map(|it| if let Either::Left(later) = it { Some(later) } else { None })
    }
}

/// Answers that are not ready, and their requests.
pub(super) enum Later {
    One(BoxFuture<'static, Frame>, RequestInfo),
    Pipeline(BoxFuture<'static, Vec<Frame>>, Vec<RequestInfo>),
}

pub(super) enum Answers {
    One(Frame, RequestInfo),
    Pipeline(Vec<Frame>, Vec<RequestInfo>),
}

#[derive(Clone, Copy)]
pub(super) struct RequestInfo {
    pub code: i32,
    pub opaque: i32,
    pub one_way: bool,
    /// Bytes that the request may keep until its answer.
    pub size: usize,
}

impl Later {
    pub fn requests(&self) -> &[RequestInfo] {
        match self {
            Later::One(_, request) => std::slice::from_ref(request),
            Later::Pipeline(_, requests) => requests,
        }
    }
}

impl Future for Later {
    type Output = Answers;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Answers> {
        let began = Instant::now();
        let polled = match self.get_mut() {
            Later::One(answer, request) => answer.as_mut().poll(cx).map(|answer| Answers::One(answer, *request)),
            Later::Pipeline(answers, requests) => {
                answers.as_mut().poll(cx).map(|answers| Answers::Pipeline(answers, std::mem::take(requests)))
            }
        };
        // One message may wake thousands of long polls. `FuturesUnordered` polls them all, unless they wake themselves.
        if polled.is_pending() && began.elapsed() > LONG_STEP {
            cx.waker().wake_by_ref();
        }
        polled
    }
}
