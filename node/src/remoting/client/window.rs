//! Reads a connection only as fast as its answers are passed on. The server then notices a slow reader behind a proxy
//! as it notices its own.

use crate::remoting::idle::Idle;
use crate::remoting::{ConnectionBudget, OutputBudget, SMALL};
use bytes::Bytes;
use futures_util::task::AtomicWaker;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::Context;
use std::time::Duration;

/// While bodies of so many bytes are in use, the connection is not read.
const WINDOW: usize = 1024 * 1024;
/// How often a connection looks again whether the budget has room. Nothing wakes it when others make some.
const RETRY: Duration = Duration::from_millis(20);

pub(super) struct Window {
    budget: Arc<OutputBudget>,
    in_use: Arc<InUse>,
    /// The memory for the large frame that is arriving.
    arriving: Option<ConnectionBudget>,
    retry: Option<Idle>,
}

#[derive(Default)]
struct InUse {
    bytes: AtomicUsize,
    reader: AtomicWaker,
}

impl Window {
    pub(super) fn new(budget: Arc<OutputBudget>) -> Window {
        Window { budget, in_use: Arc::default(), arriving: None, retry: None }
    }

    /// Whether to read on. If not, the task wakes when that may have changed. `incomplete` is the size of the frame
    /// that has arrived in part.
    pub(super) fn is_open(&mut self, cx: &mut Context<'_>, incomplete: Option<usize>) -> bool {
        self.in_use.reader.register(cx.waker());
        if self.in_use.bytes.load(Ordering::Acquire) >= WINDOW {
            return false;
        }
        let Some(size) = incomplete.filter(|size| *size >= SMALL && self.arriving.is_none()) else { return true };
        if self.budget.is_exhausted() {
            let retry = self.retry.get_or_insert_with(|| Idle::new(RETRY));
            while retry.poll(cx).is_ready() {}
            return false;
        }
        self.arriving = Some(self.budget.reserve(size));
        true
    }

    /// Call this for each frame. Returns the same bytes, which count until they are dropped.
    pub(super) fn arrived(&mut self, body: Bytes) -> Bytes {
        self.arriving = None;
        if body.is_empty() {
            return body;
        }
        self.in_use.bytes.fetch_add(body.len(), Ordering::AcqRel);
        Bytes::from_owner(Body { _memory: self.budget.reserve(body.len()), bytes: body, in_use: self.in_use.clone() })
    }
}

struct Body {
    bytes: Bytes,
    in_use: Arc<InUse>,
    _memory: ConnectionBudget,
}

impl AsRef<[u8]> for Body {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Body {
    fn drop(&mut self) {
        if self.in_use.bytes.fetch_sub(self.bytes.len(), Ordering::AcqRel) >= WINDOW {
            self.in_use.reader.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    #[tokio::test]
    async fn reading_stops_while_answers_are_unread_or_others_have_the_memory() {
        let budget = Arc::new(OutputBudget::new(4 * WINDOW));
        let (mut window, cx) = (Window::new(budget.clone()), &mut Context::from_waker(Waker::noop()));
        let unread = window.arrived(vec![0; WINDOW].into());
        assert_eq!((window.is_open(cx, None), budget.held()), (false, WINDOW));
        drop(unread);
        let of_others = budget.reserve(4 * WINDOW);
        assert_eq!([SMALL - 1, SMALL].map(|size| window.is_open(cx, Some(size))), [true, false]);
        drop(of_others);
        assert_eq!([(); 2].map(|()| window.is_open(cx, Some(8 * WINDOW))), [true; 2], "what has begun is completed");
        assert_eq!(budget.held(), 8 * WINDOW);
    }
}
