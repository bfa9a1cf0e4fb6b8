//! Decides when each request goes to a set's master, and when it goes again (S10). Pure. Begin with [`Relay::step`].
//!
//! ```text
//!             ┌─── refused, or lost and repeatable ───┐
//!             ▼                                       │
//! arrived ─▶ Waiting ────── a link is open ───────▶ Sent ──▶ answered
//!             ▲                                       │ a send is lost
//!             └── a link to a later master ── InDoubt ◀┘
//! ```
//! - The requests of a connection are sent in the order in which they arrived. A request that is held up holds up those
//!   behind it.
//! - A master executes a request at the epoch of its link, or never. So the log of a later master tells for good
//!   whether it has a lost send. The relay marks that send as a repeat, and the master stores it only if it lacks it.
//! - Time bounds the wait, and no request is sent once its client may have given it up. Whoever reads the requests
//!   bounds their number and size.

use crate::masters::{Access, Target};
use crate::refusal::ForwardRefusal;
use crate::treatment::{RequestKind, Treatment};
use proto::Millis;
use std::collections::{BTreeMap, BTreeSet};

/// Rises in the order of arrival.
pub type RequestId = u64;

/// Pauses before a master that has refused is tried again. It may not know of its election yet, or this process may not
/// know of a newer master.
const FIRST_RETRY_MS: Millis = 5;
const LONGEST_RETRY_MS: Millis = 100;
/// Without a link a tick only ends waits.
const TICK_WITHOUT_LINK: Millis = 100;

/// Which earlier requests a request must not overtake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Those of the client's connection with this id.
    OfConnection(u64),
    Any,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptOutcome {
    /// There is an answer for the client.
    Answered,
    /// The request was certainly not executed.
    Refused,
    /// The request may have been executed.
    Lost,
}

#[derive(Clone, Debug)]
pub enum Input {
    Arrived {
        request_id: RequestId,
        treatment: Treatment,
        order: Order,
        /// How long ago the request may have reached this host.
        age: Millis,
    },
    /// A link to this broker is open. Any earlier link has been reported as [`Input::Disconnected`].
    Connected(Target),
    /// The broker stops. It answers what it has, and takes no more.
    Closing,
    Disconnected,
    /// No replica of the set can be reached, so nothing waits for a master until the next [`Input::Disconnected`].
    SetIsDown,
    Ended {
        request_id: RequestId,
        attempt: u32,
        outcome: AttemptOutcome,
    },
    /// The client no longer waits for the answer.
    Gone(RequestId),
    Tick,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Write the request to the link.
    Send {
        request_id: RequestId,
        attempt: u32,
        /// For a repeat: the time since the first attempt.
        repeat_age: Option<Millis>,
    },
    /// Give the client the answer that has just come.
    Answer(RequestId),
    Refuse(RequestId, ForwardRefusal),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LinkState {
    Open,
    Closed,
    SetIsDown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting,
    Sent,
    /// The present target may have the send, or may still append it. Only its successor can tell.
    InDoubt,
}

/// Requests that keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    Connection(u64),
    Alone(RequestId),
}

#[derive(Debug)]
struct Request {
    lane: Lane,
    kind: RequestKind,
    state: State,
    attempt: u32,
    /// When the present or last attempt began.
    sent_at: Millis,
    /// The first attempt that a broker may have executed, although there is no answer.
    first_lost: Option<LostAttempt>,
    /// When the request is refused, unless a broker has it by then.
    deadline: Millis,
    /// See [`Treatment::time_left`]. `None` if the request has arrived too late.
    send_by: Option<Millis>,
}

#[derive(Clone, Copy, Debug)]
struct LostAttempt {
    attempt: u32,
    sent_at: Millis,
}

impl Request {
    fn may_be_stored(&self) -> bool {
        self.kind != RequestKind::Repeatable && self.first_lost.is_some()
    }
}

#[derive(Debug)]
pub struct Relay {
    hold_ms: Millis,
    link: LinkState,
    /// The broker of the present or last link.
    target: Option<Target>,
    requests: BTreeMap<RequestId, Request>,
    /// Exactly the requests that are not [`State::Sent`].
    held: BTreeSet<(Lane, RequestId)>,
    retry_at: Millis,
    retry_ms: Millis,
}

impl Relay {
    /// A request waits up to `hold_ms` for a master.
    pub fn new(hold_ms: Millis) -> Relay {
        Relay {
            hold_ms,
            link: LinkState::Closed,
            target: None,
            requests: BTreeMap::new(),
            held: BTreeSet::new(),
            retry_at: 0,
            retry_ms: FIRST_RETRY_MS,
        }
    }

    pub fn step(&mut self, now: Millis, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Arrived { request_id, treatment, order, age } => {
                let lane = self.on_arrived(now, request_id, treatment, order, age);
                return self.dispatch(now, lane, out);
            }
            Input::Ended { request_id, attempt, outcome } => {
                let Some(lane) = self.requests.get(&request_id).map(|request| request.lane) else { return };
                self.on_ended(now, request_id, attempt, outcome, out);
                return self.dispatch(now, lane, out);
            }
            Input::Gone(request_id) => {
                let Some(request) = self.remove(request_id) else { return };
                return self.dispatch(now, request.lane, out);
            }
            Input::Connected(target) => self.on_connected(target, out),
            Input::Closing => self.link = LinkState::Closed,
            Input::Disconnected => self.on_disconnected(now, out),
            Input::SetIsDown => self.link = LinkState::SetIsDown,
            Input::Tick => self.on_tick(now, out),
        }
        if self.link != LinkState::Closed {
            let lanes: BTreeSet<Lane> = self.held.iter().map(|(lane, _)| *lane).collect();
            lanes.into_iter().for_each(|lane| self.dispatch(now, lane, out));
        }
    }

    /// After how long [`Input::Tick`] is needed. `None` while all requests are with the broker.
    pub fn next_tick(&self) -> Option<Millis> {
        let period = if self.link == LinkState::Open { FIRST_RETRY_MS } else { TICK_WITHOUT_LINK };
        (!self.held.is_empty()).then_some(period)
    }

    pub fn has_sends_under_way(&self) -> bool {
        self.requests.values().any(|request| request.state == State::Sent && request.kind != RequestKind::Repeatable)
    }

    fn on_arrived(&mut self, now: Millis, id: RequestId, treatment: Treatment, order: Order, age: Millis) -> Lane {
        let lane = match order {
            Order::OfConnection(connection_id) => Lane::Connection(connection_id),
            Order::Any => Lane::Alone(id),
        };
        let request = Request {
            lane,
            kind: treatment.kind,
            state: State::Waiting,
            attempt: 0,
            sent_at: now,
            first_lost: None,
            deadline: now + treatment.poll_ms + self.hold_ms,
            send_by: treatment.time_left(age, self.hold_ms).map(|left| now + left),
        };
        assert!(self.requests.insert(id, request).is_none(), "request {id} has arrived twice");
        self.held.insert((lane, id));
        lane
    }

    /// A new target gets the sends that may be stored, if its log tells what has become of them.
    fn on_connected(&mut self, target: Target, out: &mut Vec<Output>) {
        (self.link, self.retry_at, self.retry_ms) = (LinkState::Open, 0, FIRST_RETRY_MS);
        let Some(earlier) = self.target.replace(target.clone()).filter(|earlier| *earlier != target) else { return };
        for request_id in self.ids(Request::may_be_stored) {
            match target.succeeds(&earlier) {
                true => self.set_state(request_id, State::Waiting),
                false => self.refuse(request_id, ForwardRefusal::Unknown, out),
            }
        }
    }

    fn on_disconnected(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.link = LinkState::Closed;
        for request_id in self.ids(|request| request.state == State::Sent) {
            self.on_ended(now, request_id, self.requests[&request_id].attempt, AttemptOutcome::Lost, out);
        }
    }

    fn on_ended(&mut self, now: Millis, id: RequestId, attempt: u32, outcome: AttemptOutcome, out: &mut Vec<Output>) {
        let request = self.requests.get_mut(&id).expect("only an open request ends");
        // A request that waits will be sent again, so the end of its last attempt no longer counts.
        if request.attempt != attempt || request.state == State::Waiting {
            return;
        }
        match outcome {
            AttemptOutcome::Lost => {
                _ = request.first_lost.get_or_insert(LostAttempt { attempt, sent_at: request.sent_at })
            }
            // The refusal may be read after its link has closed.
            AttemptOutcome::Refused => _ = request.first_lost.take_if(|lost| lost.attempt == attempt),
            AttemptOutcome::Answered => {}
        }
        match (outcome, request.kind) {
            (AttemptOutcome::Answered, _) => {
                self.retry_ms = FIRST_RETRY_MS;
                self.remove(id);
                out.push(Output::Answer(id));
            }
            (AttemptOutcome::Refused, _) | (AttemptOutcome::Lost, RequestKind::Repeatable) => {
                self.set_state(id, State::Waiting);
                if now >= self.retry_at {
                    self.retry_at = now + self.retry_ms;
                    self.retry_ms = (self.retry_ms * 2).min(LONGEST_RETRY_MS);
                }
            }
            (AttemptOutcome::Lost, RequestKind::Send) => self.set_state(id, State::InDoubt),
            (AttemptOutcome::Lost, RequestKind::AtMostOnce) => self.refuse(id, ForwardRefusal::Unknown, out),
        }
    }

    fn on_tick(&mut self, now: Millis, out: &mut Vec<Output>) {
        let held = self.held.iter().map(|(_, request_id)| *request_id);
        let late: Vec<_> = held.filter(|request_id| now >= self.requests[request_id].deadline).collect();
        late.into_iter().for_each(|request_id| self.refuse(request_id, ForwardRefusal::Late, out));
    }

    /// Sends or refuses the requests of a lane, up to the first that has to wait.
    fn dispatch(&mut self, now: Millis, lane: Lane, out: &mut Vec<Output>) {
        while let Some(&(_, request_id)) = self.held.range((lane, 0)..=(lane, RequestId::MAX)).next() {
            let request = &self.requests[&request_id];
            match (request.state, self.link) {
                (State::Sent, _) => unreachable!("request {request_id} is sent, and held"),
                (State::InDoubt, _) | (_, LinkState::Closed) => return,
                (_, LinkState::SetIsDown) => self.refuse(request_id, ForwardRefusal::Unreachable, out),
                _ if now < self.retry_at => return,
                _ if request.send_by.is_none_or(|latest| now > latest) => {
                    self.refuse(request_id, ForwardRefusal::Outdated, out);
                }
                _ => out.push(self.send(now, request_id)),
            }
        }
    }

    fn send(&mut self, now: Millis, request_id: RequestId) -> Output {
        self.set_state(request_id, State::Sent);
        let request = self.requests.get_mut(&request_id).expect("only an open request is sent");
        request.attempt += 1;
        request.sent_at = now;
        // Other brokers would take the mark for a field that the client has not signed.
        let knows_repeats = self.target.as_ref().is_some_and(|target| target.access != Access::Foreign);
        assert!(knows_repeats || !request.may_be_stored(), "a send in doubt goes only to a master that looks it up");
        let repeat_age = request.first_lost.and_then(|lost| knows_repeats.then(|| now - lost.sent_at));
        Output::Send { request_id, attempt: request.attempt, repeat_age }
    }

    /// Says `why`, unless that would deny a message that may be stored.
    fn refuse(&mut self, request_id: RequestId, why: ForwardRefusal, out: &mut Vec<Output>) {
        let request = self.remove(request_id).expect("only an open request is refused");
        out.push(Output::Refuse(request_id, if request.may_be_stored() { ForwardRefusal::Unknown } else { why }));
    }

    fn set_state(&mut self, request_id: RequestId, state: State) {
        let request = self.requests.get_mut(&request_id).expect("only an open request has a state");
        request.state = state;
        match state {
            State::Sent => self.held.remove(&(request.lane, request_id)),
            State::Waiting | State::InDoubt => self.held.insert((request.lane, request_id)),
        };
    }

    fn remove(&mut self, request_id: RequestId) -> Option<Request> {
        self.requests.remove(&request_id).inspect(|request| _ = self.held.remove(&(request.lane, request_id)))
    }

    fn ids(&self, is_wanted: impl Fn(&Request) -> bool) -> Vec<RequestId> {
        self.requests.iter().filter(|(_, request)| is_wanted(request)).map(|(request_id, _)| *request_id).collect()
    }
}

#[cfg(test)]
mod tests;
