//! Whether a client is connected to this replica. Pure.
//!
//! A connection does not tell that: nginx opens one for each call, and Envoy brings all its clients on one. A Telemetry
//! stream does, but Go and Python may go without one for minutes, and a balancer may have led it to another replica.

use proto::Millis;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio_util::sync::CancellationToken;

/// A client that makes no call for so long has vanished, whatever is still open. Heartbeats come every 10 to 30 s.
const LONGEST_SILENCE: Millis = 90_000;

/// The way by which an answer reaches the client.
#[derive(Clone, Default)]
pub struct Line {
    /// Cancelled when the call's connection closes.
    pub closed: CancellationToken,
    /// The client's calls that the connection has brought so far.
    pub calls: Arc<AtomicU64>,
    /// Cancelled when the client's Telemetry stream ends. Behind a proxy only that shows a break on the client's side.
    pub stream_ended: CancellationToken,
}

impl Line {
    /// Such a connection is a balancer's. Its close means nothing, and the next call may go to another replica.
    pub fn is_for_one_call(&self) -> bool {
        self.calls.load(Ordering::Relaxed) == 1
    }

    pub fn has_broken(&self) -> bool {
        self.stream_ended.is_cancelled() || self.closed.is_cancelled() && !self.is_for_one_call()
    }

    /// Whether this is another connection than that of `earlier`, which has broken.
    pub fn replaces(&self, earlier: &Line) -> bool {
        earlier.closed.is_cancelled() && !earlier.is_for_one_call() && !Arc::ptr_eq(&self.calls, &earlier.calls)
    }
}

pub struct Contact {
    last_call: Millis,
    /// How long a call shows that its client is there, once its connection has closed.
    linger: Millis,
    /// By their numbers, the connections that have brought its calls.
    connections: BTreeMap<u64, Line>,
    open_streams: usize,
    /// Whether its last Telemetry stream has ended, and no call has come since.
    has_hung_up: bool,
}

impl Contact {
    pub fn new(now: Millis, linger: Millis) -> Contact {
        Contact { last_call: now, linger, connections: BTreeMap::new(), open_streams: 0, has_hung_up: false }
    }

    pub fn called(&mut self, now: Millis, connection: u64, closed: &CancellationToken) {
        self.last_call = now;
        self.has_hung_up = false;
        if !self.connections.contains_key(&connection) {
            self.connections.retain(|_, line| !line.closed.is_cancelled());
        }
        let new_line = || Line { closed: closed.clone(), ..Line::default() };
        self.connections.entry(connection).or_insert_with(new_line).calls.fetch_add(1, Ordering::Relaxed);
    }

    pub fn line(&self, connection: u64) -> Line {
        self.connections.get(&connection).cloned().unwrap_or_default()
    }

    pub fn stream_opened(&mut self) {
        self.open_streams += 1;
    }

    pub fn stream_ended(&mut self) {
        self.open_streams -= 1;
        self.has_hung_up = self.open_streams == 0;
    }

    pub fn is_connected(&self, now: Millis) -> bool {
        let silence = now.saturating_sub(self.last_call);
        let has_connection = || self.connections.values().any(|line| !line.closed.is_cancelled());
        let is_there = self.open_streams > 0 || !self.has_hung_up && (silence < self.linger || has_connection());
        is_there && silence < LONGEST_SILENCE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_whose_connections_close_after_each_call_stays_connected() {
        let mut contact = Contact::new(0, 15_000);
        let closed = CancellationToken::new();
        closed.cancel();
        contact.called(0, 1, &closed);
        assert_eq!([14_000, 15_000].map(|now| contact.is_connected(now)), [true, false]);
        contact.stream_opened();
        assert_eq!([80_000, 90_000].map(|now| contact.is_connected(now)), [true, false]);
    }

    #[test]
    fn only_a_connection_that_has_brought_several_calls_can_break() {
        let mut contact = Contact::new(0, 15_000);
        let closed = CancellationToken::new();
        contact.called(0, 1, &closed);
        let line = contact.line(1);
        closed.cancel();
        assert!(!line.has_broken());
        contact.called(0, 1, &closed);
        assert!(line.has_broken());
    }

    #[test]
    fn a_client_on_a_shared_connection_leaves_with_its_stream_and_returns_with_a_call() {
        let mut contact = Contact::new(0, 15_000);
        let shared = CancellationToken::new();
        contact.called(0, 1, &shared);
        contact.stream_opened();
        contact.stream_ended();
        assert!(!contact.is_connected(1));
        contact.called(2, 1, &shared);
        assert!(contact.is_connected(60_000));
    }
}
