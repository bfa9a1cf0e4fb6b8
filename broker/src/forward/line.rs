//! Keeps the order of a connection's requests while some of them wait, also across a change of the master.

use crate::connection_state::ConnectionState;
use node::remoting::Connection;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Poll, Waker};

/// Rises in the order of arrival.
type Ticket = u64;

/// The requests of one connection that later ones must not overtake.
#[derive(Default)]
pub struct Line {
    next_ticket: AtomicU64,
    /// How many requests are waiting or relayed. Sends read it without the lock.
    held: AtomicUsize,
    tickets: Mutex<Tickets>,
}

#[derive(Default)]
struct Tickets {
    /// Only the first can go on, so only its waker is ever woken.
    waiting: BTreeMap<Ticket, Option<Waker>>,
    unconfirmed: BTreeSet<Ticket>,
    relayed: BTreeSet<Ticket>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// The request holds up no other one.
    Outside,
    /// It is neither executed nor relayed.
    Waiting,
    /// This replica has executed it, and waits for the slaves. If the mastership ends, it will be waiting again.
    Unconfirmed,
    /// The relay has it. If this replica becomes the master, it will be waiting again.
    Relayed,
}

/// Whether earlier requests of the connection are in each stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Ahead {
    pub waiting: bool,
    pub unconfirmed: bool,
    pub relayed: bool,
}

/// A request's place in the line of its connection, until it is dropped.
pub struct Place {
    pub connection: Arc<Connection>,
    ticket: Ticket,
    stage: Stage,
}

impl Line {
    /// Whether a new request may be executed here at once.
    pub fn is_free(&self) -> bool {
        self.held.load(Ordering::Acquire) == 0
    }
}

impl Tickets {
    fn ahead_of(&self, ticket: Ticket) -> Ahead {
        let is_earlier = |first: Option<&Ticket>| first.is_some_and(|first| *first < ticket);
        Ahead {
            waiting: is_earlier(self.waiting.keys().next()),
            unconfirmed: is_earlier(self.unconfirmed.first()),
            relayed: is_earlier(self.relayed.first()),
        }
    }
}

impl Place {
    pub fn new(connection: &Arc<Connection>) -> Place {
        let ticket = ConnectionState::of(connection).line.next_ticket.fetch_add(1, Ordering::Relaxed);
        Place { connection: connection.clone(), ticket, stage: Stage::Outside }
    }

    pub fn move_to(&mut self, stage: Stage) {
        let (ticket, left) = (self.ticket, std::mem::replace(&mut self.stage, stage));
        if left == stage {
            return;
        }
        let line = self.line();
        let mut tickets = line.tickets.lock();
        let was_there = match left {
            Stage::Outside => true,
            Stage::Waiting => tickets.waiting.remove(&ticket).is_some(),
            Stage::Unconfirmed => tickets.unconfirmed.remove(&ticket),
            Stage::Relayed => tickets.relayed.remove(&ticket),
        };
        debug_assert!(was_there, "ticket {ticket} is not {left:?}");
        match stage {
            Stage::Outside => {}
            Stage::Waiting => _ = tickets.waiting.insert(ticket, None),
            Stage::Unconfirmed => _ = tickets.unconfirmed.insert(ticket),
            Stage::Relayed => _ = tickets.relayed.insert(ticket),
        }
        line.held.store(tickets.waiting.len() + tickets.relayed.len(), Ordering::Release);
        if let Some(first) = tickets.waiting.first_entry().and_then(|first| first.into_mut().take()) {
            first.wake();
        }
    }

    pub fn ahead(&self) -> Ahead {
        self.line().tickets.lock().ahead_of(self.ticket)
    }

    /// For a waiting request: returns when it is the first one, and [`Place::ahead`] is no longer `known`.
    pub async fn moved_up(&self, known: Ahead) {
        std::future::poll_fn(|cx| {
            let mut tickets = self.line().tickets.lock();
            let ahead = tickets.ahead_of(self.ticket);
            if !ahead.waiting && ahead != known {
                return Poll::Ready(());
            }
            *tickets.waiting.get_mut(&self.ticket).expect("only a waiting request moves up") = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    fn line(&self) -> &Line {
        &ConnectionState::of(&self.connection).line
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.move_to(Stage::Outside);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn a_request_that_waits_again_is_ahead_of_all_later_ones() {
        let connection = Connection::detached(([127, 0, 0, 1], 2).into()).0;
        let [mut first, mut second] = [(); 2].map(|()| Place::new(&connection));
        first.move_to(Stage::Unconfirmed);
        assert!(first.line().is_free());
        second.move_to(Stage::Waiting);
        let known = second.ahead();
        assert_eq!((known, first.line().is_free()), (Ahead { unconfirmed: true, ..Ahead::default() }, false));

        first.move_to(Stage::Waiting);
        assert_eq!((first.ahead(), second.moved_up(known).now_or_never()), (Ahead::default(), None));
        let woken = tokio::spawn(async move { second.moved_up(known).map(|()| second.ahead()).await });
        tokio::task::yield_now().await;
        first.move_to(Stage::Relayed);
        assert_eq!(woken.await.unwrap(), Ahead { relayed: true, ..Ahead::default() });
        drop(first);
        assert!(ConnectionState::of(&connection).line.is_free());
    }
}
