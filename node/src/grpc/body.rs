//! Counts the bodies of requests and responses against the budgets of their peer's address.

use crate::remoting::{ConnectionBudget, OutputBudget};
use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming};
use parking_lot::Mutex;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tonic::Status;

/// About what an open call takes beside its headers and body, in bytes.
const CALL: usize = 8 * 1024;

/// The memory of an open call. Each request has it as an extension.
#[derive(Clone)]
pub struct RequestMemory(Arc<Mutex<Held>>);

struct Held {
    budget: ConnectionBudget,
    call: usize,
    body: usize,
}

impl RequestMemory {
    pub(super) fn new(budget: &Arc<OutputBudget>, headers: usize) -> RequestMemory {
        RequestMemory(Arc::new(Mutex::new(Held { budget: budget.reserve(0), call: CALL + headers, body: 0 })))
    }

    pub(super) fn add(&self, bytes: usize) -> Result<(), Status> {
        let Held { budget, call, body } = &mut *self.0.lock();
        if budget.is_exhausted() {
            return Err(Status::resource_exhausted("the open calls of this address take too much memory; try again"));
        }
        *body += bytes;
        budget.hold(*call + *body);
        Ok(())
    }

    /// What has arrived so far is dealt with. Call this after each message of a stream.
    pub fn release_body(&self) {
        let Held { budget, call, body } = &mut *self.0.lock();
        *body = 0;
        budget.hold(*call);
    }
}

pub(super) struct Arriving {
    pub body: Incoming,
    pub memory: RequestMemory,
}

impl Body for Arriving {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx)).map(|frame| {
            let frame = frame.map_err(|error| Status::from_error(error.into()))?;
            self.memory.add(frame.data_ref().map_or(0, Bytes::len)).map(|()| frame)
        });
        Poll::Ready(frame)
    }
}

pub(super) struct Unread {
    pub body: tonic::body::Body,
    pub output: Arc<OutputBudget>,
    pub _call: RequestMemory,
}

impl Body for Unread {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        polled.map_ok(|frame| frame.map_data(|data| self.output.counted(data.clone(), data.len())))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
