//! Holds the requests of clients that this process cannot answer itself, and decides where and when each of them goes
//! (S10). Begin with [`ForwardQueue::step`].
//!
//! ```text
//!             ┌────────── certainly not appended ──────────┐
//!             ▼                                            │
//! arrived ─▶ Waiting ─ a master is known ─▶ Sent ─ answer ─┼──▶ answered
//!             ▲                              │ lost, or a newer epoch
//!             │                              ▼
//!             └─ not in the log ─────── MaybeAppended ─ own log matches the master's ─▶ Searching ─ found ─▶ answered
//! ```
//! - The requests of a connection are sent in the order in which they arrived. A request that is held up holds up those
//!   behind it.
//! - A request that may have been appended is sent again only after a newer master's log has shown that it was not. A
//!   master appends a forwarded request at the epoch that the request names, or refuses it. So the log at the end of
//!   that epoch tells. The next master may still have what this one lacks, so its log is searched again.
//! - Count and bytes bound the memory. One address cannot take all slots, and waiting reads have their own. What
//!   this replica takes or has taken as a master needs no slot: the limits of its connection bound it, like any send.
//! - Time bounds the wait, and no request is sent once its client may have given it up. It could overtake newer ones.

use proto::{Epoch, Millis};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// A client's connection.
pub type ConnectionId = u64;
/// Rises in the order of arrival.
pub type RequestId = u64;

/// First pause before a master that refused is tried again. It may not know of its election yet, or this replica may
/// not know of a newer master.
const RETRY_MS: Millis = 5;
const LONGEST_RETRY_MS: Millis = 100;

/// One in so many slots stays free for the clients of other addresses.
const KEEP_ONE_IN: usize = 4;

#[derive(Clone, Debug)]
pub struct QueueConfig {
    /// How long a request waits for a master, or until the log tells whether it was appended.
    pub hold_ms: Millis,
    pub hold_count: usize,
    pub hold_bytes: usize,
    /// How many reads may wait for messages on the master. They may take `hold_bytes` too.
    pub waiting_reads: usize,
    /// How long a master may take for an answer.
    pub answer_ms: Millis,
}

/// Where writes go as this replica sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MasterLocation {
    /// This replica is the master.
    Local { epoch: Epoch },
    /// This replica is the master, but a planned change drains it: it appends nothing at present.
    Draining { epoch: Epoch },
    /// Another replica is the master and can be reached.
    Remote { epoch: Epoch },
    /// No master is known, or it cannot be reached.
    Unknown { epoch: Epoch },
    /// This process is stopping, and there is no other master.
    ShuttingDown { epoch: Epoch },
    /// This process is outside the set, and reaches none of its replicas.
    Unreachable { epoch: Epoch },
}

impl MasterLocation {
    pub fn epoch(self) -> Epoch {
        match self {
            MasterLocation::Local { epoch }
            | MasterLocation::Draining { epoch }
            | MasterLocation::Remote { epoch }
            | MasterLocation::Unknown { epoch }
            | MasterLocation::ShuttingDown { epoch }
            | MasterLocation::Unreachable { epoch } => epoch,
        }
    }

    fn is_master_of(self, epoch: Epoch) -> bool {
        self == MasterLocation::Local { epoch } || self == MasterLocation::Draining { epoch }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestKind {
    /// The request appends to the log, so it must not be executed twice.
    Append {
        /// Whether the log can be searched for the request.
        searchable: bool,
    },
    Repeatable,
}

/// A request that enters the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Arrival {
    pub request_id: RequestId,
    pub connection_id: ConnectionId,
    /// The address of the client, or of the replica that has forwarded the request.
    pub from: IpAddr,
    pub kind: RequestKind,
    pub bytes: usize,
    /// Set if another replica has forwarded the request: the epoch at which a master may execute it. It is never
    /// forwarded again.
    pub required_epoch: Option<Epoch>,
    /// The epoch at which this replica appended the request, if its mastership ended before the acknowledgement.
    pub append_epoch: Option<Epoch>,
    /// Whether earlier requests of the connection may still arrive. This one waits for them.
    pub has_predecessors: bool,
    pub is_waiting_read: bool,
    /// How much longer than others its client waits, because the master may hold the request.
    pub patience: Millis,
    /// How long ago it may have reached this host.
    pub age: Millis,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AttemptOutcome {
    /// There is an answer for the client.
    Answered,
    /// The request was certainly not appended.
    Refused,
    /// The request may have been appended.
    Lost,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchOutcome {
    Found,
    /// This master's log does not have the request, and never will.
    Absent,
    /// The log has only a part of the request, or does not tell.
    Unclear,
    /// The role changed during the search, so the search has to be repeated.
    Again,
}

#[derive(Clone, Copy, Debug)]
pub enum Input {
    Arrived(Arrival),
    /// All earlier requests of this connection have arrived.
    Complete(ConnectionId),
    MasterLocation(MasterLocation),
    /// This replica has executed the append of a request. The answer follows.
    Appended {
        request_id: RequestId,
        attempt: u32,
    },
    Ended {
        request_id: RequestId,
        attempt: u32,
        outcome: AttemptOutcome,
    },
    /// This replica's log matches that of the master of this epoch, up to where the epoch begins.
    LogMatches(Epoch),
    Searched {
        request_id: RequestId,
        at: Epoch,
        searched: SearchOutcome,
    },
    /// The client no longer waits for the answer.
    Gone(RequestId),
    Tick,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardRefusal {
    /// Too many requests wait, or too many bytes.
    Full,
    /// No master was found in time.
    Late,
    /// The request had reached this host too long ago when a master was found.
    Outdated,
    /// Another replica forwarded the request, and this one is not the master at the epoch that it names.
    NotMaster,
    /// The request may have been appended, and the log did not tell in time.
    Unknown,
    ShuttingDown,
    /// See [`MasterLocation::Unreachable`].
    Unreachable,
}

impl ForwardRefusal {
    /// Its name in metrics.
    pub fn label(self) -> &'static str {
        match self {
            ForwardRefusal::Full => "full",
            ForwardRefusal::Late => "no_master",
            ForwardRefusal::Outdated => "outdated",
            ForwardRefusal::NotMaster => "not_master",
            ForwardRefusal::Unknown => "unknown",
            ForwardRefusal::ShuttingDown => "stopping",
            ForwardRefusal::Unreachable => "unreachable",
        }
    }
}

impl std::fmt::Display for ForwardRefusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            ForwardRefusal::Full => "too many requests wait for a new master",
            ForwardRefusal::Late => "no master was found in time",
            ForwardRefusal::Outdated => "the request has waited here for too long to be passed on",
            ForwardRefusal::NotMaster => "this replica is not the master, nor to pass it on",
            ForwardRefusal::Unknown => "the master was lost on the way; the message may have been stored",
            ForwardRefusal::ShuttingDown => "this replica is stopping",
            ForwardRefusal::Unreachable => "no replica of the broker set can be reached",
        })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send the request to the master of this epoch.
    Send {
        request_id: RequestId,
        attempt: u32,
        epoch: Epoch,
    },
    /// Execute the request on this replica, at this epoch.
    Run {
        request_id: RequestId,
        attempt: u32,
        epoch: Epoch,
    },
    /// Search the log of the master of epoch `at` for the request.
    SearchLog {
        request_id: RequestId,
        at: Epoch,
    },
    /// Answer the client with the last answer that came.
    Answer(RequestId),
    Refuse(RequestId, ForwardRefusal),
    Forget(RequestId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Waiting,
    /// This replica executes the request. Later requests of its connection wait for its append.
    Executing {
        epoch: Epoch,
    },
    Sent {
        epoch: Epoch,
        until: Millis,
    },
    MaybeAppended {
        epoch: Epoch,
    },
    Searching {
        epoch: Epoch,
    },
}

/// What the requests of several clients take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Taken {
    count: usize,
    bytes: usize,
}

impl Taken {
    /// Whether there is room for one more request of `bytes` bytes.
    fn admits(self, bytes: usize, hold_count: usize, hold_bytes: usize) -> bool {
        self.count < hold_count && self.bytes + bytes <= hold_bytes
    }

    fn add(&mut self, bytes: usize) {
        self.count += 1;
        self.bytes += bytes;
    }

    fn remove(&mut self, bytes: usize) {
        self.count -= 1;
        self.bytes -= bytes;
    }
}

/// The age beyond which a request is not sent, because its client may have given it up and sent newer ones elsewhere.
/// Clients wait longer than a second.
pub fn oldest_sent(hold_ms: Millis) -> Millis {
    hold_ms.max(1_000)
}

/// The room for one kind of request.
#[derive(Debug)]
struct Budget {
    count: usize,
    bytes: usize,
    taken: Taken,
    taken_by: BTreeMap<IpAddr, Taken>,
}

impl Budget {
    fn new(count: usize, bytes: usize) -> Budget {
        Budget { count, bytes, taken: Taken::default(), taken_by: BTreeMap::new() }
    }

    /// False if there is no room.
    fn take(&mut self, from: IpAddr, bytes: usize) -> bool {
        let most = |all: usize| all - all / KEEP_ONE_IN;
        let own = self.taken_by.get(&from).copied().unwrap_or_default();
        let has_room = self.taken.admits(bytes, self.count, self.bytes)
            && (own.count == 0 || own.admits(bytes, most(self.count), most(self.bytes)));
        if has_room {
            self.taken.add(bytes);
            self.taken_by.entry(from).or_default().add(bytes);
        }
        has_room
    }

    fn give_back(&mut self, from: IpAddr, bytes: usize) {
        self.taken.remove(bytes);
        if let Some(own) = self.taken_by.get_mut(&from) {
            own.remove(bytes);
            if own.count == 0 {
                self.taken_by.remove(&from);
            }
        }
    }
}

/// A master's log lacks a request. A member that has not followed that master yet may have it, and be elected next.
#[derive(Clone, Copy, Debug)]
struct Absence {
    /// The epoch at which the request may have been appended.
    sent_at: Epoch,
    /// The epoch of the master whose log lacks it.
    searched_at: Epoch,
}

#[derive(Debug)]
struct Request {
    connection_id: ConnectionId,
    from: IpAddr,
    kind: RequestKind,
    bytes: usize,
    required_epoch: Option<Epoch>,
    state: State,
    /// Set once a search has not found the request.
    absence: Option<Absence>,
    attempt: u32,
    /// When the request is refused, unless a master is executing it by then.
    until: Millis,
    /// It is not sent after this time, although the log may still be searched for it.
    send_by: Millis,
    is_waiting_read: bool,
    /// Whether it counts against a [`Budget`].
    has_place: bool,
}

impl Request {
    /// The epoch at which it may have been appended, if it waits for a search.
    fn sought_in(&self) -> Option<Epoch> {
        match (self.state, self.kind) {
            (State::MaybeAppended { epoch }, RequestKind::Append { searchable: true }) => Some(epoch),
            _ => None,
        }
    }

    /// `why`, unless it would deny an append that may yet turn up.
    fn refusal(&self, why: ForwardRefusal) -> ForwardRefusal {
        if self.absence.is_some() { ForwardRefusal::Unknown } else { why }
    }
}

#[derive(Debug)]
pub struct ForwardQueue {
    config: QueueConfig,
    location: MasterLocation,
    /// The epoch of the last [`Input::LogMatches`].
    matched_epoch: Epoch,
    requests: BTreeMap<RequestId, Request>,
    /// The requests of each connection that hold up those behind them. These are all that have not been sent at the
    /// present epoch.
    blocking: BTreeMap<ConnectionId, BTreeSet<RequestId>>,
    /// Connections of which earlier requests may still arrive, and where writes went when that began. Their requests
    /// wait, unless this replica has been the master since. It has then appended the earlier ones.
    incomplete: BTreeMap<ConnectionId, MasterLocation>,
    budget: Budget,
    budget_of_waiting_reads: Budget,
    /// Connections whose first request may take its next step.
    dirty: BTreeSet<ConnectionId>,
    /// The requests for which [`Request::sought_in`] has an epoch.
    in_doubt: BTreeSet<(Epoch, RequestId)>,
    retry_at: Millis,
    retry_ms: Millis,
}

impl ForwardQueue {
    pub fn new(config: QueueConfig) -> ForwardQueue {
        ForwardQueue {
            budget: Budget::new(config.hold_count, config.hold_bytes),
            budget_of_waiting_reads: Budget::new(config.waiting_reads, config.hold_bytes),
            config,
            location: MasterLocation::Unknown { epoch: 0 },
            matched_epoch: -1,
            requests: BTreeMap::new(),
            blocking: BTreeMap::new(),
            incomplete: BTreeMap::new(),
            dirty: BTreeSet::new(),
            in_doubt: BTreeSet::new(),
            retry_at: 0,
            retry_ms: RETRY_MS,
        }
    }

    pub fn step(&mut self, now: Millis, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Arrived(it) => self.on_arrived(now, it, out),
            Input::Complete(connection_id) => {
                self.incomplete.remove(&connection_id);
                self.dirty.insert(connection_id);
            }
            Input::MasterLocation(it) => self.on_master_location(it),
            Input::Appended { request_id, attempt } => self.on_appended(now, request_id, attempt),
            Input::Ended { request_id, attempt, outcome } => self.on_ended(now, request_id, attempt, outcome, out),
            Input::LogMatches(epoch) => self.matched_epoch = epoch,
            Input::Searched { request_id, at, searched } => self.on_searched(request_id, at, searched, out),
            Input::Gone(request_id) => self.end(request_id, Output::Forget(request_id), out),
            Input::Tick => self.on_tick(now, out),
        }
        self.search_log(out);
        self.dispatch(now, out);
    }

    /// Whether this replica has appended the request as the master that it still is.
    pub fn is_appended_here(&self, request_id: RequestId) -> bool {
        let state = self.requests.get(&request_id).map(|it| it.state);
        matches!(state, Some(State::Sent { epoch, .. }) if self.location == MasterLocation::Local { epoch })
    }

    /// How many requests have arrived and not ended.
    pub fn count(&self) -> usize {
        self.requests.len()
    }

    /// Whether the queue still lacks [`Input::LogMatches`] of the present epoch.
    pub fn lacks_log_match(&self) -> bool {
        self.matched_epoch != self.location.epoch()
    }

    fn budget(&mut self, is_waiting_read: bool) -> &mut Budget {
        if is_waiting_read { &mut self.budget_of_waiting_reads } else { &mut self.budget }
    }

    fn on_arrived(&mut self, now: Millis, arrival: Arrival, out: &mut Vec<Output>) {
        let has_place = match arrival.required_epoch {
            Some(epoch) => !self.location.is_master_of(epoch),
            None => arrival.append_epoch.is_none(),
        };
        if has_place && !self.budget(arrival.is_waiting_read).take(arrival.from, arrival.bytes) {
            let why = if arrival.append_epoch.is_some() { ForwardRefusal::Unknown } else { ForwardRefusal::Full };
            return out.push(Output::Refuse(arrival.request_id, why));
        }
        if arrival.has_predecessors {
            self.incomplete.entry(arrival.connection_id).or_insert(self.location);
        }
        // What is passed on to this master waits only for its work, which has as long as any answer.
        let is_for_here = arrival.required_epoch.is_some_and(|epoch| self.location == MasterLocation::Local { epoch });
        let work_ms = if is_for_here { self.config.answer_ms } else { 0 };
        let request = Request {
            connection_id: arrival.connection_id,
            from: arrival.from,
            kind: arrival.kind,
            bytes: arrival.bytes,
            required_epoch: arrival.required_epoch,
            state: State::Waiting,
            absence: None,
            attempt: 0,
            until: now + arrival.patience + self.config.hold_ms + work_ms,
            send_by: (now + arrival.patience + oldest_sent(self.config.hold_ms)).saturating_sub(arrival.age),
            is_waiting_read: arrival.is_waiting_read,
            has_place,
        };
        self.requests.insert(arrival.request_id, request);
        self.put(
            arrival.request_id,
            arrival.append_epoch.map_or(State::Waiting, |epoch| State::MaybeAppended { epoch }),
        );
    }

    fn put(&mut self, request_id: RequestId, state: State) {
        let Some(request) = self.requests.get_mut(&request_id) else { return };
        let state = match request.absence {
            Some(it) if state == State::Waiting && it.searched_at < self.location.epoch() => {
                State::MaybeAppended { epoch: it.sent_at }
            }
            _ => state,
        };
        request.sought_in().inspect(|epoch| _ = self.in_doubt.remove(&(*epoch, request_id)));
        request.state = state;
        self.in_doubt.extend(request.sought_in().map(|epoch| (epoch, request_id)));
        self.dirty.insert(request.connection_id);
        let connection_id = self.blocking.entry(request.connection_id).or_default();
        match state {
            State::Sent { epoch, .. } if epoch == self.location.epoch() => connection_id.remove(&request_id),
            _ => connection_id.insert(request_id),
        };
    }

    /// At a newer epoch the answers of the older master may never come, so the queue does not wait for them.
    fn on_master_location(&mut self, location: MasterLocation) {
        let newer = location.epoch() > self.location.epoch();
        if location == self.location {
            return;
        }
        self.location = location;
        (self.retry_at, self.retry_ms) = (0, RETRY_MS);
        self.dirty.extend(self.blocking.keys());
        if !newer {
            return;
        }
        let out = self.requests.iter().filter(|it| matches!(it.1.state, State::Sent { .. } | State::Waiting));
        let next = |it: &Request| match (it.state, it.kind) {
            (state, _) if it.required_epoch.is_some() => state,
            (State::Sent { epoch, .. }, RequestKind::Append { .. }) => State::MaybeAppended { epoch },
            _ => State::Waiting,
        };
        let out: Vec<_> = out.map(|(request_id, it)| (*request_id, next(it))).collect();
        for (request_id, state) in out {
            self.put(request_id, state);
        }
    }

    fn on_appended(&mut self, now: Millis, request_id: RequestId, attempt: u32) {
        let Some(request) = self.requests.get_mut(&request_id).filter(|it| it.attempt == attempt) else { return };
        if let State::Executing { epoch } = request.state {
            self.put(request_id, State::Sent { epoch, until: now + self.config.answer_ms });
        }
    }

    fn on_ended(
        &mut self,
        now: Millis,
        request_id: RequestId,
        attempt: u32,
        outcome: AttemptOutcome,
        out: &mut Vec<Output>,
    ) {
        let Some(request) = self.requests.get(&request_id).filter(|it| it.attempt == attempt) else { return };
        let epoch = match request.state {
            // The request will be sent again, so the end of its last attempt no longer counts.
            State::Waiting => return,
            State::Executing { epoch }
            | State::Sent { epoch, .. }
            | State::MaybeAppended { epoch }
            | State::Searching { epoch } => epoch,
        };
        match (outcome, request.kind, request.state) {
            (AttemptOutcome::Answered, ..) => {
                self.retry_ms = RETRY_MS;
                self.end(request_id, Output::Answer(request_id), out);
            }
            (AttemptOutcome::Refused, ..) | (AttemptOutcome::Lost, RequestKind::Repeatable, _) => {
                self.put(request_id, State::Waiting);
                if epoch == self.location.epoch() && now >= self.retry_at {
                    self.retry_at = now + self.retry_ms;
                    self.retry_ms = (self.retry_ms * 2).min(LONGEST_RETRY_MS);
                }
            }
            (AttemptOutcome::Lost, _, State::Searching { .. }) => {}
            (AttemptOutcome::Lost, RequestKind::Append { searchable: true }, _) => {
                self.put(request_id, State::MaybeAppended { epoch })
            }
            (AttemptOutcome::Lost, RequestKind::Append { searchable: false }, _) => {
                self.end(request_id, Output::Refuse(request_id, ForwardRefusal::Unknown), out);
            }
        }
    }

    fn on_searched(&mut self, request_id: RequestId, at: Epoch, searched: SearchOutcome, out: &mut Vec<Output>) {
        let Some(request) = self.requests.get_mut(&request_id) else { return };
        let State::Searching { epoch } = request.state else { return };
        match searched {
            SearchOutcome::Found => self.end(request_id, Output::Answer(request_id), out),
            SearchOutcome::Absent => {
                request.absence = Some(Absence { sent_at: epoch, searched_at: at });
                self.put(request_id, State::Waiting);
            }
            SearchOutcome::Again => self.put(request_id, State::MaybeAppended { epoch }),
            SearchOutcome::Unclear => self.end(request_id, Output::Refuse(request_id, ForwardRefusal::Unknown), out),
        }
    }

    fn on_tick(&mut self, now: Millis, out: &mut Vec<Output>) {
        let late = |(request_id, it): (&RequestId, &Request)| match (it.state, it.kind) {
            (State::Waiting, _) if now >= it.until => Some((*request_id, it.refusal(ForwardRefusal::Late))),
            (State::Sent { until, .. }, RequestKind::Repeatable) if now >= until => {
                Some((*request_id, ForwardRefusal::Late))
            }
            (State::Sent { until, .. }, RequestKind::Append { .. }) if now >= until => {
                Some((*request_id, ForwardRefusal::Unknown))
            }
            (State::MaybeAppended { .. } | State::Searching { .. }, _) if now >= it.until => {
                Some((*request_id, ForwardRefusal::Unknown))
            }
            _ => None,
        };
        let all: Vec<_> = self.requests.iter().filter_map(late).collect();
        for (request_id, why) in all {
            self.end(request_id, Output::Refuse(request_id, why), out);
        }
        if now >= self.retry_at {
            self.dirty.extend(self.blocking.keys());
        }
    }

    fn end(&mut self, request_id: RequestId, with: Output, out: &mut Vec<Output>) {
        let Some(request) = self.requests.remove(&request_id) else { return };
        request.sought_in().inspect(|epoch| _ = self.in_doubt.remove(&(*epoch, request_id)));
        if request.has_place {
            self.budget(request.is_waiting_read).give_back(request.from, request.bytes);
        }
        if let Some(connection_id) = self.blocking.get_mut(&request.connection_id) {
            connection_id.remove(&request_id);
        }
        self.dirty.insert(request.connection_id);
        out.push(with);
    }

    /// Searches only the log of the newest master, because an older one's may still be cut.
    fn search_log(&mut self, out: &mut Vec<Output>) {
        let at = self.matched_epoch;
        if at != self.location.epoch() {
            return;
        }
        while let Some(&(epoch, request_id)) = self.in_doubt.first().filter(|(epoch, _)| *epoch < at) {
            self.put(request_id, State::Searching { epoch });
            out.push(Output::SearchLog { request_id, at });
        }
    }

    fn dispatch(&mut self, now: Millis, out: &mut Vec<Output>) {
        if now < self.retry_at {
            return;
        }
        for connection_id in std::mem::take(&mut self.dirty) {
            if self.awaits_predecessors(connection_id) {
                continue;
            }
            while let Some(first) = self.blocking.get(&connection_id).and_then(BTreeSet::first).copied() {
                if !self.advance(now, first, out) {
                    break;
                }
            }
            if self.blocking.get(&connection_id).is_some_and(BTreeSet::is_empty) {
                self.blocking.remove(&connection_id);
            }
        }
    }

    fn awaits_predecessors(&self, connection_id: ConnectionId) -> bool {
        match self.incomplete.get(&connection_id) {
            None => false,
            Some(&(MasterLocation::Local { epoch } | MasterLocation::Draining { epoch })) => {
                self.location != MasterLocation::Local { epoch }
            }
            Some(_) => true,
        }
    }

    /// Takes the first request of a connection a step further. True if the next one is now the first.
    fn advance(&mut self, now: Millis, request_id: RequestId, out: &mut Vec<Output>) -> bool {
        let location = self.location;
        let Some(request) = self.requests.get_mut(&request_id).filter(|it| it.state == State::Waiting) else {
            return false;
        };
        match (location, request.required_epoch) {
            // The replica that forwarded the request knows a newer epoch. This one will soon hear of it.
            (_, Some(required_epoch)) if required_epoch > location.epoch() => return false,
            (MasterLocation::ShuttingDown { .. }, None) => {
                let why = request.refusal(ForwardRefusal::ShuttingDown);
                self.end(request_id, Output::Refuse(request_id, why), out);
            }
            (MasterLocation::Unreachable { .. }, _) => {
                let why = request.refusal(ForwardRefusal::Unreachable);
                self.end(request_id, Output::Refuse(request_id, why), out);
            }
            (_, Some(required_epoch)) if required_epoch < location.epoch() => {
                self.end(request_id, Output::Refuse(request_id, ForwardRefusal::NotMaster), out);
            }
            (
                MasterLocation::Remote { .. } | MasterLocation::Unknown { .. } | MasterLocation::ShuttingDown { .. },
                Some(_),
            ) => {
                self.end(request_id, Output::Refuse(request_id, ForwardRefusal::NotMaster), out);
            }
            (MasterLocation::Draining { .. } | MasterLocation::Unknown { .. }, _) => return false,
            (_, None) if now > request.send_by => {
                let why = request.refusal(ForwardRefusal::Outdated);
                self.end(request_id, Output::Refuse(request_id, why), out);
            }
            (MasterLocation::Local { epoch }, _) => {
                request.attempt += 1;
                out.push(Output::Run { request_id, attempt: request.attempt, epoch });
                self.put(request_id, State::Executing { epoch });
                return false;
            }
            (MasterLocation::Remote { epoch }, None) => {
                request.attempt += 1;
                out.push(Output::Send { request_id, attempt: request.attempt, epoch });
                self.put(request_id, State::Sent { epoch, until: now + self.config.answer_ms });
            }
        }
        true
    }
}

#[cfg(test)]
mod tests;
