//! Decides when a process outside a broker set sends each request to the set, and sends it again. Pure. Begin with
//! [`Relay::step`].
//!
//! The rules are those of [`ForwardQueue`]. A slave searches its own log for a send whose answer was lost. A relay has
//! no log, so it marks the send as a repeat, and the next master searches its log before it appends the send.
//!
//! ```text
//! relay ── hello: epoch 4 ── send ──────────▶ master of epoch 4: appends at this epoch or never, forwards nothing
//!       ── hello: epoch 5 ── send, repeat ──▶ master of epoch 5: answers from its log, or else appends
//! ```

use crate::masters::{Access, Target};
use crate::queue::{
    self, Arrival, AttemptOutcome, ForwardQueue, ForwardRefusal, MasterLocation, QueueConfig, RequestId, RequestKind,
    SearchOutcome,
};
use proto::{Epoch, Millis};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

/// Time between two ticks while requests wait although there is a link. They are then tried again after a short pause.
const TICK_WITH_LINK: Millis = 5;
/// Without a link a tick only ends waits.
const TICK_WITHOUT_LINK: Millis = 100;

/// Whether a request that is held up holds up later ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    OfArrival,
    Any,
}

/// What the relay has to know of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Treatment {
    pub kind: RequestKind,
    /// How long its client lets a master wait for messages.
    pub patience: Millis,
    /// Whether it is sent even if its client may have given it up, because it can undo no later request.
    pub may_be_late: bool,
}

impl Treatment {
    pub const SEND: Treatment = Treatment { kind: RequestKind::Append { searchable: true }, ..Treatment::REPEATABLE };
    pub const AT_MOST_ONCE: Treatment =
        Treatment { kind: RequestKind::Append { searchable: false }, ..Treatment::REPEATABLE };
    pub const REPEATABLE: Treatment = Treatment { kind: RequestKind::Repeatable, patience: 0, may_be_late: false };
    /// It says what becomes of one message.
    pub const SETTLEMENT: Treatment = Treatment { may_be_late: true, ..Treatment::REPEATABLE };
}

#[derive(Clone, Debug)]
pub enum Input {
    Arrived {
        request_id: RequestId,
        treatment: Treatment,
        /// How long ago it may have reached this host.
        age: Millis,
    },
    /// A link to this broker is open. Any earlier one has been reported as [`Input::Disconnected`].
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

/// A request without an answer, which a broker may have executed.
#[derive(Debug)]
struct SentRequest {
    first_sent: Millis,
    attempt: u32,
    generation: Epoch,
    is_in_flight: bool,
    is_repeat: bool,
}

#[derive(Debug)]
pub struct Relay {
    queue: ForwardQueue,
    order: Order,
    /// The broker of the present or last link.
    target: Option<Target>,
    is_linked: bool,
    /// Counts the targets. The queue takes it for the epoch, because not every target has one.
    generation: Epoch,
    /// From this generation on, each target has been a later master of the same set than the one before.
    succession_from: Epoch,
    sent: BTreeMap<RequestId, SentRequest>,
    in_flight: usize,
    decisions: Vec<queue::Output>,
}

impl Relay {
    /// A request waits up to `hold_ms` for a master. Whoever reads the requests bounds their number and size.
    pub fn new(order: Order, hold_ms: Millis) -> Relay {
        let config = QueueConfig {
            hold_ms,
            hold_count: usize::MAX,
            hold_bytes: usize::MAX,
            waiting_reads: usize::MAX,
            // An attempt has a timeout of its own.
            answer_ms: Millis::MAX / 2,
        };
        Relay {
            queue: ForwardQueue::new(config),
            order,
            target: None,
            is_linked: false,
            generation: 0,
            succession_from: 0,
            sent: BTreeMap::new(),
            in_flight: 0,
            decisions: Vec::new(),
        }
    }

    pub fn step(&mut self, now: Millis, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Arrived { request_id, treatment, age } => {
                self.tell(now, queue::Input::Arrived(self.arrival(request_id, treatment, age)), out);
            }
            Input::Connected(target) => self.on_connected(now, target, out),
            Input::Closing => self.unlink(now, MasterLocation::Unknown { epoch: self.generation }, out),
            Input::Disconnected => self.on_disconnected(now, out),
            Input::SetIsDown => self.unlink(now, MasterLocation::Unreachable { epoch: self.generation }, out),
            Input::Ended { request_id, attempt, outcome } => self.on_ended(now, request_id, attempt, outcome, out),
            Input::Gone(request_id) => self.tell(now, queue::Input::Gone(request_id), out),
            Input::Tick => self.tell(now, queue::Input::Tick, out),
        }
    }

    /// After how long [`Input::Tick`] is needed. `None` while all requests are with the broker.
    pub fn next_tick(&self) -> Option<Millis> {
        let period = if self.is_linked { TICK_WITH_LINK } else { TICK_WITHOUT_LINK };
        (self.queue.count() > self.in_flight).then_some(period)
    }

    fn arrival(
        &self,
        request_id: RequestId,
        Treatment { kind, patience, may_be_late }: Treatment,
        age: Millis,
    ) -> Arrival {
        Arrival {
            request_id,
            connection_id: if self.order == Order::OfArrival { 0 } else { request_id },
            from: IpAddr::V4(Ipv4Addr::UNSPECIFIED),
            kind,
            bytes: 0,
            required_epoch: None,
            append_epoch: None,
            has_predecessors: false,
            is_waiting_read: false,
            patience,
            age: if may_be_late { 0 } else { age },
        }
    }

    fn on_connected(&mut self, now: Millis, target: Target, out: &mut Vec<Output>) {
        if self.target.as_ref() != Some(&target) {
            self.generation += 1;
            if !self.target.as_ref().is_some_and(|earlier| target.succeeds(earlier)) {
                self.succession_from = self.generation;
            }
        }
        self.target = Some(target);
        self.is_linked = true;
        self.tell(now, queue::Input::MasterLocation(MasterLocation::Remote { epoch: self.generation }), out);
        self.tell(now, queue::Input::LogMatches(self.generation), out);
    }

    fn on_disconnected(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.unlink(now, MasterLocation::Unknown { epoch: self.generation }, out);
        let in_flight = self.sent.iter().filter(|(_, request)| request.is_in_flight);
        let lost: Vec<_> = in_flight.map(|(request_id, request)| (*request_id, request.attempt)).collect();
        for (request_id, attempt) in lost {
            self.on_ended(now, request_id, attempt, AttemptOutcome::Lost, out);
        }
    }

    fn unlink(&mut self, now: Millis, location: MasterLocation, out: &mut Vec<Output>) {
        self.is_linked = false;
        self.tell(now, queue::Input::MasterLocation(location), out);
    }

    fn on_ended(
        &mut self,
        now: Millis,
        request_id: RequestId,
        attempt: u32,
        outcome: AttemptOutcome,
        out: &mut Vec<Output>,
    ) {
        if let Some(request) = self.sent.get_mut(&request_id).filter(|request| request.attempt == attempt) {
            if outcome == AttemptOutcome::Refused && request.is_in_flight && !request.is_repeat {
                self.forget(request_id);
            } else {
                self.in_flight -= usize::from(std::mem::take(&mut request.is_in_flight));
            }
        }
        self.tell(now, queue::Input::Ended { request_id, attempt, outcome }, out);
    }

    /// Steps the queue, and turns its decisions into outputs.
    fn tell(&mut self, now: Millis, input: queue::Input, out: &mut Vec<Output>) {
        let mut decisions = std::mem::take(&mut self.decisions);
        let mut searches = Vec::new();
        self.queue.step(now, input, &mut decisions);
        for decision in decisions.drain(..) {
            match decision {
                queue::Output::Send { request_id, attempt, .. } => out.push(self.send(now, request_id, attempt)),
                queue::Output::SearchLog { request_id, at } => searches.push(self.search(request_id, at)),
                queue::Output::Answer(request_id) => {
                    self.forget(request_id);
                    out.push(Output::Answer(request_id));
                }
                queue::Output::Refuse(request_id, why) => {
                    self.forget(request_id);
                    out.push(Output::Refuse(request_id, why));
                }
                queue::Output::Forget(request_id) => self.forget(request_id),
                queue::Output::Run { .. } => unreachable!("a relay is never the master"),
            }
        }
        self.decisions = decisions;
        for search in searches {
            self.tell(now, search, out);
        }
    }

    fn send(&mut self, now: Millis, request_id: RequestId, attempt: u32) -> Output {
        let generation = self.generation;
        let first = SentRequest { first_sent: now, attempt, generation, is_in_flight: false, is_repeat: false };
        let request = self.sent.entry(request_id).and_modify(|request| request.is_repeat = true).or_insert(first);
        request.attempt = attempt;
        request.generation = generation;
        self.in_flight += usize::from(!std::mem::replace(&mut request.is_in_flight, true));
        // Other brokers would take the mark for a field that the client has not signed.
        let knows_repeats = self.target.as_ref().is_some_and(|target| target.access != Access::Foreign);
        let repeat_age = (request.is_repeat && knows_repeats).then(|| now - request.first_sent);
        Output::Send { request_id, attempt, repeat_age }
    }

    /// Leaves the search to the master, if its log tells for good what has become of the last attempt.
    fn search(&self, request_id: RequestId, at: Epoch) -> queue::Input {
        let log_tells = self.sent.get(&request_id).is_some_and(|request| request.generation >= self.succession_from);
        let searched = if log_tells { SearchOutcome::Absent } else { SearchOutcome::Unclear };
        queue::Input::Searched { request_id, at, searched }
    }

    fn forget(&mut self, request_id: RequestId) {
        self.in_flight -= usize::from(self.sent.remove(&request_id).is_some_and(|request| request.is_in_flight));
    }
}

#[cfg(test)]
mod tests;
