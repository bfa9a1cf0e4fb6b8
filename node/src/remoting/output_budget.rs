//! Limits the memory that answers take until peers read them, over all connections of a process.
//!
//! A connection that holds less than [`SMALL`] always gets its answers. So heartbeats, sends and most pulls go on while
//! other peers do not read.

use bytes::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Bytes of unread answers that each connection may always have.
pub const SMALL: usize = 64 * 1024;

/// The memory for unread answers, shared by the connections of one or several listeners.
#[derive(Debug)]
pub struct OutputBudget {
    held: AtomicUsize,
    limit: usize,
    /// The budget of all addresses, if this is that of one.
    whole: Option<Arc<OutputBudget>>,
}

impl OutputBudget {
    /// `limit` is in bytes. Each processor may exceed it by one answer.
    pub fn new(limit: usize) -> OutputBudget {
        OutputBudget { held: AtomicUsize::new(0), limit, whole: None }
    }

    /// The budget of one address. It may have a sixteenth of `whole`, even while others have used that up.
    pub(crate) fn part_of(whole: Arc<OutputBudget>) -> OutputBudget {
        OutputBudget { held: AtomicUsize::new(0), limit: whole.limit / 16, whole: Some(whole) }
    }

    /// Bytes of answers that peers have not read.
    pub fn held(&self) -> usize {
        self.held.load(Ordering::Relaxed)
    }

    pub fn is_exhausted(&self) -> bool {
        let is_full = self.held() >= self.limit;
        self.whole.as_ref().map_or(is_full, |it| it.is_exhausted() && (is_full || it.is_far_exceeded()))
    }

    fn is_far_exceeded(&self) -> bool {
        self.held() / 3 >= self.limit
    }

    /// Whether an answer of `bytes` bytes may be sent now. If not, refuse the request.
    pub fn admits(&self, bytes: usize) -> bool {
        bytes < SMALL || !self.is_exhausted()
    }

    /// The same for an answer that must not be dropped. Such answers may take the budget twice, which still leaves
    /// other addresses their parts.
    pub(super) fn admits_overdraft(&self, bytes: usize) -> bool {
        let whole = self.whole.as_deref().unwrap_or(self);
        self.admits(bytes) || whole.held() / 2 < whole.limit
    }

    /// Returns the same bytes. They count as `size` bytes of this budget until they are dropped.
    pub(crate) fn counted(self: &Arc<Self>, bytes: Bytes, size: usize) -> Bytes {
        Bytes::from_owner(Counted { bytes, _share: self.reserve(size) })
    }

    /// Counts `bytes` until the result is dropped. This is for an answer that is built over several turns.
    pub fn reserve(self: &Arc<Self>, bytes: usize) -> ConnectionBudget {
        let mut share = ConnectionBudget::new(self.clone());
        share.hold(bytes);
        share
    }
}

struct Counted {
    bytes: Bytes,
    _share: ConnectionBudget,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// What one connection holds of the budget, until it is dropped.
pub struct ConnectionBudget {
    budget: Arc<OutputBudget>,
    held: usize,
}

impl ConnectionBudget {
    pub(super) fn new(budget: Arc<OutputBudget>) -> ConnectionBudget {
        ConnectionBudget { budget, held: 0 }
    }

    pub(crate) fn hold(&mut self, bytes: usize) {
        if bytes == self.held {
            return;
        }
        for budget in self.budget.whole.iter().chain([&self.budget]) {
            budget.held.fetch_add(bytes, Ordering::Relaxed);
            budget.held.fetch_sub(self.held, Ordering::Relaxed);
        }
        self.held = bytes;
    }

    /// Raises what the connection holds to `bytes`, but never lowers it: a partly written buffer still takes all its
    /// memory.
    pub(super) fn hold_at_least(&mut self, bytes: usize) {
        self.hold(self.held.max(bytes));
    }

    /// Whether all connections together hold too much.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.budget.is_exhausted()
    }

    /// Whether they hold three times the budget.
    pub(super) fn is_far_exceeded(&self) -> bool {
        self.budget.is_far_exceeded()
    }

    /// Whether `bytes` may wait on this connection now.
    pub(super) fn admits(&self, bytes: usize) -> bool {
        self.budget.admits(bytes)
    }
}

impl Drop for ConnectionBudget {
    fn drop(&mut self) {
        self.hold(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_keeps_its_part_while_another_one_holds_everything() {
        let whole = Arc::new(OutputBudget::new(1_600));
        let [mut greedy, mut modest] =
            [0; 2].map(|_| ConnectionBudget::new(Arc::new(OutputBudget::part_of(whole.clone()))));
        greedy.hold(1_600);
        assert_eq!((greedy.is_exhausted(), modest.is_exhausted()), (true, false));
        modest.hold(100);
        assert!(modest.is_exhausted());
    }

    #[test]
    fn who_holds_little_is_served_while_others_hold_everything() {
        let budget = Arc::new(OutputBudget::new(1_000_000));
        let (mut greedy, modest) = (ConnectionBudget::new(budget.clone()), ConnectionBudget::new(budget.clone()));
        assert!(greedy.admits(5_000_000));
        greedy.hold(5_000_000);
        greedy.hold(2_000_000);
        assert_eq!((budget.held(), budget.is_exhausted()), (2_000_000, true));
        assert_eq!((modest.admits(SMALL - 1), modest.admits(SMALL)), (true, false));
        drop(greedy);
        assert!(budget.held() == 0 && modest.admits(SMALL));
    }
}
