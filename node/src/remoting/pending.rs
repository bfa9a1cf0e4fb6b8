//! Our requests that wait for an answer on one connection. The opaque of an answer names its request.

use super::CallError;
use parking_lot::Mutex;
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

pub(super) struct Pending {
    shared: Arc<Shared>,
}

struct Shared {
    address: String,
    state: Mutex<State>,
}

struct State {
    /// By opaque. `None` once the connection has closed, because no answer can come any more.
    waiting: Option<BTreeMap<i32, oneshot::Sender<Frame>>>,
    next_opaque: i32,
}

/// A request that waits for its answer. Dropping it forgets the request, and a late answer is then ignored.
struct Expectation {
    shared: Arc<Shared>,
    opaque: i32,
}

impl Pending {
    pub(super) fn new(address: String) -> Pending {
        let state = State { waiting: Some(BTreeMap::new()), next_opaque: 0 };
        Pending { shared: Arc::new(Shared { address, state: Mutex::new(state) }) }
    }

    /// Gives the request its own opaque, and returns a future of its answer. The timeout runs from now, even if the
    /// future is not polled. Fails if the connection has closed.
    pub(super) fn expect(
        &self,
        request: &mut Frame,
        timeout: Duration,
    ) -> Result<impl Future<Output = Result<Frame, CallError>> + Send + 'static + use<>, CallError> {
        let (answer, answered) = oneshot::channel();
        let code = request.code;
        request.opaque = self.insert(answer).ok_or_else(|| self.closed_error(code))?;
        let expectation = Expectation { shared: Arc::clone(&self.shared), opaque: request.opaque };
        let deadline = Instant::now() + timeout;
        Ok(async move {
            let address = &expectation.shared.address;
            match tokio::time::timeout_at(deadline, answered).await {
                Ok(Ok(answer)) => Ok(answer),
                Ok(Err(_)) => Err(CallError::Closed { address: address.clone(), code }),
                Err(_) => {
                    Err(CallError::Timeout { address: address.clone(), code, timeout_ms: timeout.as_millis() as u64 })
                }
            }
        })
    }

    /// `None` if the connection has closed.
    fn insert(&self, answer: oneshot::Sender<Frame>) -> Option<i32> {
        let mut state = self.shared.state.lock();
        let State { waiting, next_opaque } = &mut *state;
        let waiting = waiting.as_mut()?;
        // The counter wraps after 2^32 requests. A request that still waits keeps its number.
        while waiting.contains_key(next_opaque) {
            *next_opaque = next_opaque.wrapping_add(1);
        }
        let opaque = *next_opaque;
        *next_opaque = opaque.wrapping_add(1);
        waiting.insert(opaque, answer);
        Some(opaque)
    }

    /// Hands an answer to the request that waits for it. An answer without such a request is dropped.
    pub(super) fn answer(&self, response: Frame) {
        let waiting = self.shared.state.lock().waiting.as_mut().and_then(|it| it.remove(&response.opaque));
        if let Some(waiting) = waiting {
            let _ = waiting.send(response); // the caller may have stopped waiting
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.shared.state.lock().waiting.as_ref().is_none_or(BTreeMap::is_empty)
    }

    /// Call this when the connection has closed. All waiting requests end with [`CallError::Closed`].
    pub(super) fn close(&self) {
        let waiting = self.shared.state.lock().waiting.take();
        drop(waiting); // outside the lock: it wakes tasks
    }

    pub(super) fn closed_error(&self, code: i32) -> CallError {
        CallError::Closed { address: self.shared.address.clone(), code }
    }
}

impl Drop for Expectation {
    fn drop(&mut self) {
        if let Some(waiting) = &mut self.shared.state.lock().waiting {
            waiting.remove(&self.opaque);
        }
    }
}
