//! Which connections know that a message is stored.

use proto::message::Record;
use queues::LogOffset;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;

/// Of each table. The entries of the oldest messages go first.
const MAX_ENTRIES: usize = 65_536;

#[derive(Debug, Default)]
pub(crate) struct RetryResponses {
    /// By a first copy's position in the log: the connection whose retry has had the last response.
    responses: BTreeMap<LogOffset, SocketAddr>,
    /// Stored sends that got no success: by beginning and connection, where each ends.
    failed: BTreeMap<(LogOffset, SocketAddr), LogOffset>,
}

impl RetryResponses {
    /// Whether a send from `sender` repeats `first`. A client retries until it has a success. So a connection that has
    /// got a success, or still waits for the response in time, sends a new message.
    pub(super) fn takes_for_retry(&mut self, first: &Record<'_>, sender: SocketAddr, is_overdue: bool) -> bool {
        let was_sent = first.born_host == sender || self.responses.insert(LogOffset::of(first), sender) == Some(sender);
        if self.responses.len() > MAX_ENTRIES {
            self.responses.pop_first();
        }
        let has_response = !self.take_failure(first, sender) && was_sent;
        !has_response || is_overdue
    }

    pub(super) fn note_failure(&mut self, sender: SocketAddr, stored: Range<LogOffset>) {
        if !stored.is_empty() {
            self.failed.insert((stored.start, sender), stored.end);
        }
        if self.failed.len() > MAX_ENTRIES {
            self.failed.pop_first();
        }
    }

    /// The later messages of a batch keep the failure, because they are looked up next.
    fn take_failure(&mut self, first: &Record<'_>, sender: SocketAddr) -> bool {
        let Some(end) = self.failed.remove(&(LogOffset::of(first), sender)) else { return false };
        self.note_failure(sender, LogOffset::behind(first)..end);
        true
    }
}
