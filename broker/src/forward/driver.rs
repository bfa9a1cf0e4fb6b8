//! Carries out what [`ForwardQueue`] decides. One task owns the queue, the requests and the connection to the master.
//! Begin with [`run`].

use super::connection::{MasterConnection, maintain};
use super::idempotency::Idempotency;
use super::inbox::Entry;
use super::recover::{self, Scan};
use super::search::{Finding, Job, log_matches, search};
use super::{OrderGuard, location, refusal};
use crate::connection_state::ConnectionState;
use crate::server::Server;
use forwarding::queue::{
    Arrival, AttemptOutcome, ConnectionId, ForwardQueue, ForwardRefusal, Input, MasterLocation, Output, QueueConfig,
    RequestId, RequestKind, SearchOutcome,
};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use node::clock::monotonic_ms;
use node::remoting::server::counted_size;
use node::remoting::{CallError, Client, Connection, Reply};
use proto::code::response;
use proto::forward::{ForwardHeader, ForwardOutcome};
use proto::remoting::{Frame, MAX_FRAME};
use proto::{Epoch, Millis, Offset};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

/// Executes a request on this replica, as if it had come on that connection.
pub type Local = fn(&Arc<Server>, &Arc<Connection>, Frame, Option<OrderGuard>) -> Reply;

const BATCH: usize = 256;
/// So many bytes of a waiting request do not count, so that one client cannot keep out the small replies of others.
const SMALL_REPLY: usize = 1 << 10;
/// Accuracy of the deadlines. The driver also checks this often whether this replica's log matches the new master's.
const TICK: Duration = Duration::from_millis(5);
/// A tick looks at each request. So the ticks are one [`TICK`] further apart for so many requests.
const REQUESTS_PER_TICK: usize = 1_000;
/// How much longer a master may take to answer than it waits for its slaves and its disk.
const ANSWER_MARGIN_MS: Millis = 2_000;
/// Bytes that a request takes beside its body and fields.
const OVERHEAD: usize = 256;

/// A request that is not answered yet.
struct OpenRequest {
    entry: Entry,
    /// The last answer that came.
    answer: Option<Frame>,
    /// Appends that were not acknowledged, of this replica or another master: epoch, end, and the answer if they
    /// survive.
    appended: Vec<(Epoch, Offset, Frame)>,
    /// Where this replica's own append began, if it was the master.
    own_begin: Option<(Epoch, Offset)>,
    /// The part of the log that may have the request; `None` before the first attempt.
    scan: Option<Scan>,
    sent: Instant,
}

impl OpenRequest {
    fn new(mut entry: Entry) -> OpenRequest {
        let own_begin = entry.deposed_append.as_ref().map(|it| (it.epoch, it.begin));
        let appended = entry.deposed_append.take().map(|it| (it.epoch, it.end, it.answer));
        let (appended, sent) = (appended.into_iter().collect(), Instant::now());
        OpenRequest { entry, answer: None, appended, own_begin, scan: None, sent }
    }

    fn is_gone(&self) -> bool {
        self.entry.requester.as_ref().is_some_and(|(_, answer)| answer.is_closed())
    }
}

type Attempt = (RequestId, u32, AttemptProgress);

/// How far an attempt has come.
enum AttemptProgress {
    /// This replica has appended it, or refused it.
    Appended,
    /// The master's process is stopping, and has not executed it. The connection is that of this attempt.
    SentAway(MasterConnection),
    Ended(Result<Frame, CallError>),
}

struct Driver {
    server: Arc<Server>,
    local: Local,
    queue: ForwardQueue,
    slots: BTreeMap<RequestId, OpenRequest>,
    link: watch::Receiver<Option<MasterConnection>>,
    /// A connection that the master is closing. It still answers earlier requests, but takes no new ones.
    closing: Option<MasterConnection>,
    under_way: FuturesUnordered<BoxFuture<'static, Attempt>>,
    /// Bytes for requests that wait on the master for other clients. With twice as many it would read no sends.
    waiting_budget: Arc<Semaphore>,
    inputs: VecDeque<Input>,
    /// Connections whose earlier sends were appended here and wait for their acknowledgement. These sends may yet enter
    /// the queue.
    incomplete: BTreeMap<ConnectionId, Arc<Connection>>,
    /// Requests that the next search of the log looks for together.
    searches: Vec<RequestId>,
    findings: mpsc::Sender<Finding>,
    answer_ms: Millis,
}

/// Runs the driver until stopped. Requests that still wait then end with their connections.
pub async fn run(server: Arc<Server>, client: Client, local: Local, stop: CancellationToken) {
    let Some(mut receiver) = server.forward.take_entries() else { return };
    let (link, links) = watch::channel(None);
    let keeping = node::task::spawn(maintain(server.broker.role.clone(), client, link, stop.clone()));
    let (findings, mut found) = mpsc::channel(BATCH);
    let mut role = server.broker.role.clone();
    let mut changed = links.clone();
    let mut driver = Driver::new(server, local, links, findings);
    let mut tick = tokio::time::interval(TICK);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut batch = Vec::with_capacity(BATCH);
    loop {
        // What is rare comes first, so that requests without end delay neither the deadlines nor the stop.
        tokio::select! {
            biased;
            () = stop.cancelled() => break,
            _ = tick.tick(), if !driver.slots.is_empty() => {
                driver.tick();
                tick.reset_after(TICK * (1 + driver.slots.len() / REQUESTS_PER_TICK) as u32);
            }
            _ = role.changed() => {}
            _ = changed.changed() => {}
            Some(finding) = found.recv() => driver.found(finding),
            Some(attempt) = driver.under_way.next(), if !driver.under_way.is_empty() => driver.on_progress(attempt),
            count = receiver.recv_many(&mut batch, BATCH) => if count == 0 { break },
        }
        driver.update_location();
        // Check this before draining the queue: a late request could otherwise be sent out of order.
        let complete = driver.complete();
        for entry in batch.drain(..) {
            driver.arrived(entry);
        }
        while let Ok(entry) = receiver.try_recv() {
            driver.arrived(entry);
        }
        for connection_id in complete {
            driver.incomplete.remove(&connection_id);
            driver.inputs.push_back(Input::Complete(connection_id));
        }
        driver.run_queue();
    }
    drop(driver);
    let _ended = keeping.await;
}

impl Driver {
    fn new(
        server: Arc<Server>,
        local: Local,
        link: watch::Receiver<Option<MasterConnection>>,
        findings: mpsc::Sender<Finding>,
    ) -> Driver {
        let config = &server.broker.config;
        let answer_ms = config.slave_timeout.max(config.sync_flush_timeout) + ANSWER_MARGIN_MS;
        let queue = ForwardQueue::new(QueueConfig {
            hold_ms: config.forward_hold_millis,
            hold_count: config.forward_hold_count,
            hold_bytes: config.forward_hold_bytes,
            waiting_reads: config.max_pop_polling_size,
            answer_ms,
        });
        Driver {
            server,
            local,
            queue,
            slots: BTreeMap::new(),
            link,
            closing: None,
            under_way: FuturesUnordered::new(),
            waiting_budget: Arc::new(Semaphore::new(MAX_FRAME)),
            inputs: VecDeque::new(),
            incomplete: BTreeMap::new(),
            searches: Vec::new(),
            findings,
            answer_ms,
        }
    }

    // ---- what happens

    fn arrived(&mut self, entry: Entry) {
        let kind = match entry.forwarding.idempotency {
            // A send that was appended here has a known place in the log and needs no key. A repeat without a key is
            // refused by its search.
            Idempotency::Send => RequestKind::Append {
                searchable: entry.may_be_appended() || recover::identity(&entry.command, entry.origin).is_some(),
            },
            Idempotency::Append => RequestKind::Append { searchable: false },
            Idempotency::Repeatable => RequestKind::Repeatable,
        };
        if let Some((connection, _)) = entry.requester.as_ref().filter(|_| entry.has_predecessors) {
            self.incomplete.insert(entry.permit.connection_id, connection.clone());
        }
        // A proxy repeats a send only at a later master than that of its last attempt.
        let epoch_before_repeat =
            entry.repeat_age.and(entry.forward_header).map(|header| header.epoch.saturating_sub(1));
        let arrival = Arrival {
            request_id: entry.request_id,
            connection_id: entry.permit.connection_id,
            from: entry.requester.as_ref().map_or(self.server.broker.store_host, |it| it.0.source).ip(),
            kind,
            bytes: entry.command.body.len() + entry.command.header_memory() + OVERHEAD,
            required_epoch: entry.forward_header.map(|it| it.epoch),
            append_epoch: entry.deposed_append.as_ref().map(|it| it.epoch).or(epoch_before_repeat),
            has_predecessors: entry.has_predecessors,
            is_waiting_read: entry.forwarding.is_waiting_read,
            patience: 0,
            age: entry.age,
        };
        self.slots.insert(entry.request_id, OpenRequest::new(entry));
        self.inputs.push_back(Input::Arrived(arrival));
    }

    fn on_progress(&mut self, (request_id, attempt, progress): Attempt) {
        match progress {
            AttemptProgress::Appended => self.inputs.push_back(Input::Appended { request_id, attempt }),
            // The master's next process, or another replica, takes the request.
            AttemptProgress::SentAway(link) => {
                if self.link.borrow().as_ref().is_some_and(|it| it.is_same(&link)) {
                    self.closing = Some(link);
                }
                self.inputs.push_back(Input::Ended { request_id, attempt, outcome: AttemptOutcome::Refused });
            }
            AttemptProgress::Ended(answer) => self.ended(request_id, attempt, answer),
        }
    }

    fn ended(&mut self, request_id: RequestId, attempt: u32, ended: Result<Frame, CallError>) {
        let Some(slot) = self.slots.get_mut(&request_id) else { return };
        let outcome = match ended {
            Ok(answer) if slot.entry.forward_header.is_some() => {
                slot.answer = Some(answer);
                AttemptOutcome::Answered
            }
            Ok(answer) => match ForwardOutcome::read(&answer) {
                None => {
                    self.server.metrics.forward.answered(slot.sent.elapsed());
                    slot.answer = Some(answer);
                    AttemptOutcome::Answered
                }
                Some(ForwardOutcome::NotAppended) => AttemptOutcome::Refused,
                Some(ForwardOutcome::Unknown { epoch, end }) => {
                    slot.appended.push((epoch, end, answer));
                    AttemptOutcome::Lost
                }
            },
            Err(error) => {
                tracing::debug!(%error, request_id, "a forwarded request was not answered");
                AttemptOutcome::Lost
            }
        };
        self.inputs.push_back(Input::Ended { request_id, attempt, outcome });
    }

    fn found(&mut self, Finding { request_id, at, searched, answer }: Finding) {
        let Some(slot) = self.slots.get_mut(&request_id) else { return };
        match searched {
            SearchOutcome::Found => self.server.metrics.forward.found(),
            SearchOutcome::Absent => self.server.metrics.forward.absent(),
            SearchOutcome::Unclear | SearchOutcome::Again => {}
        }
        if answer.is_some() {
            slot.answer = answer;
        }
        self.inputs.push_back(Input::Searched { request_id, at, searched });
    }

    fn tick(&mut self) {
        let gone = self.slots.iter().filter(|it| it.1.is_gone()).map(|it| Input::Gone(*it.0));
        self.inputs.extend(gone);
        self.inputs.push_back(Input::Tick);
    }

    /// Connections whose earlier sends have all been acknowledged or have entered the queue.
    fn complete(&self) -> Vec<ConnectionId> {
        let all_acked = |it: &Connection| ConnectionState::of(it).unacked.load(Ordering::Acquire) == 0;
        self.incomplete.iter().filter(|it| all_acked(it.1)).map(|it| *it.0).collect()
    }

    /// The open connection to the master of this epoch, if there is one.
    fn link_at(&self, epoch: Epoch) -> Option<MasterConnection> {
        let link = self.link.borrow().clone()?;
        let closing = self.closing.as_ref().is_some_and(|it| it.is_same(&link));
        (link.is_open_at(epoch) && !closing).then_some(link)
    }

    /// Tells the queue where the master is at present. It does not rely on notifications, of which one may be missed.
    fn update_location(&mut self) {
        let location = match location(&self.server.broker) {
            MasterLocation::Unknown { epoch } if self.link_at(epoch).is_some() => MasterLocation::Remote { epoch },
            other => other,
        };
        self.server.forward.set_reaches_master(matches!(location, MasterLocation::Remote { .. }));
        // Earlier inputs belong to the old location, so the queue gets them first.
        self.run_queue();
        self.inputs.push_back(Input::MasterLocation(location));
        self.run_queue();
        if self.queue.lacks_log_match() && log_matches(&self.server.broker, location.epoch()) {
            self.inputs.push_back(Input::LogMatches(location.epoch()));
        }
    }

    /// Passes all inputs to the queue and carries out its outputs.
    fn run_queue(&mut self) {
        let mut out = Vec::new();
        while let Some(input) = self.inputs.pop_front() {
            self.queue.step(monotonic_ms(), input, &mut out);
            if let Input::Appended { request_id, .. } | Input::Ended { request_id, .. } = input
                && let Some(slot) = self.slots.get_mut(&request_id)
            {
                match self.queue.is_appended_here(request_id) {
                    true => slot.entry.permit.release_connection(),
                    false => slot.entry.permit.hold_connection(),
                }
            }
            for output in out.drain(..) {
                self.perform(output);
            }
        }
        self.start_searches();
    }

    // ---- what is done

    fn perform(&mut self, output: Output) {
        match output {
            Output::Send { request_id, attempt, epoch } => self.send(request_id, attempt, epoch),
            Output::Run { request_id, attempt, epoch } => self.run(request_id, attempt, epoch),
            Output::SearchLog { request_id, .. } => self.searches.push(request_id),
            Output::Answer(request_id) => {
                if let Some(slot) = self.slots.remove(&request_id) {
                    let answer = slot.answer.unwrap_or_else(|| refusal(&self.server.broker, ForwardRefusal::Unknown));
                    reply(slot.entry.requester, answer);
                }
            }
            Output::Refuse(request_id, why) => {
                if let Some(slot) = self.slots.remove(&request_id) {
                    self.server.metrics.forward.refused(why);
                    reply(slot.entry.requester, refusal(&self.server.broker, why));
                }
            }
            Output::Forget(request_id) => drop(self.slots.remove(&request_id)),
        }
    }

    fn send(&mut self, request_id: RequestId, attempt: u32, epoch: Epoch) {
        let link = self.link_at(epoch);
        let Some(slot) = self.slots.get_mut(&request_id) else { return };
        if slot.is_gone() {
            return self.inputs.push_back(Input::Gone(request_id));
        }
        let Some(link) = link else {
            return self.inputs.push_back(Input::Ended { request_id, attempt, outcome: AttemptOutcome::Refused });
        };
        let by = self.server.broker.role.borrow().broker_id;
        let born_host =
            slot.entry.requester.as_ref().map_or(self.server.broker.store_host, |(connection, _)| connection.peer);
        let mut command = slot.entry.command.clone();
        command.flag = 0; // not one-way, even if the client's request was: the queue needs the answer
        ForwardHeader { by, born_host, epoch }.write(&mut command.ext);
        let waiting_bytes = if slot.entry.forwarding.waits_for_clients {
            counted_size(&command).saturating_sub(SMALL_REPLY)
        } else {
            0
        };
        let Ok(reserved) = self.waiting_budget.clone().try_acquire_many_owned(waiting_bytes as u32) else {
            let busy = Frame::error(response::SYSTEM_BUSY, "too many large requests wait on the master; try again");
            return self.ended(request_id, attempt, Ok(busy));
        };
        note_attempt(&self.server, slot, epoch);
        self.server.metrics.forward.sent();
        let answer = link.connection.start(command, Duration::from_millis(self.answer_ms + ANSWER_MARGIN_MS));
        self.under_way.push(Box::pin(async move {
            // `link` lives until the answer has come, because the connection closes with its last user.
            let progress = match answer.await {
                Ok(answer) if answer.code == response::GO_AWAY => AttemptProgress::SentAway(link),
                answer => AttemptProgress::Ended(answer),
            };
            drop(reserved);
            (request_id, attempt, progress)
        }));
    }

    fn run(&mut self, request_id: RequestId, attempt: u32, epoch: Epoch) {
        let Some(slot) = self.slots.get_mut(&request_id) else { return };
        let connection = match &slot.entry.requester {
            Some(_) if slot.is_gone() => return self.inputs.push_back(Input::Gone(request_id)),
            Some((connection, _)) => connection.clone(),
            None => Connection::detached(self.server.broker.store_host).0,
        };
        let mut command = slot.entry.command.clone();
        if slot.entry.forward_header.is_none() {
            let by = self.server.broker.role.borrow().broker_id;
            ForwardHeader { by, born_host: connection.peer, epoch }.write(&mut command.ext);
            note_attempt(&self.server, slot, epoch);
        }
        let (turn, mut ends) = oneshot::channel();
        match (self.local)(&self.server, &connection, command, Some(OrderGuard { _ends: turn })) {
            Reply::Now(answer) => self.ended(request_id, attempt, Ok(answer)),
            Reply::Later(answer) => {
                self.under_way
                    .push(Box::pin(async move { (request_id, attempt, AttemptProgress::Ended(Ok(answer.await))) }));
                if ends.try_recv() == Err(oneshot::error::TryRecvError::Empty) {
                    let began = ends.map(move |_| (request_id, attempt, AttemptProgress::Appended));
                    return self.under_way.push(Box::pin(began));
                }
                self.inputs.push_back(Input::Appended { request_id, attempt });
            }
            Reply::None => self.inputs.push_back(Input::Gone(request_id)),
        }
    }

    fn start_searches(&mut self) {
        let request_ids = std::mem::take(&mut self.searches);
        let at = self.server.broker.role.borrow().master_epoch;
        let job = |request_id| {
            let slot = self.slots.get(&request_id)?;
            let OpenRequest { own_begin, scan, .. } = *slot;
            let repeat_age = slot.entry.repeat_age;
            let what = (scan.is_some() || repeat_age.is_some())
                .then(|| recover::identity(&slot.entry.command, slot.entry.origin))
                .flatten();
            Some(Job { request_id, appended: slot.appended.clone(), own_begin, scan, repeat_age, what })
        };
        let jobs: Vec<_> = request_ids.into_iter().filter_map(job).collect();
        if !jobs.is_empty() {
            tracing::info!(sends = jobs.len(), epoch = at, "looking in the log for sends whose answer was lost");
            node::task::spawn(search(self.server.broker.clone(), at, jobs, self.findings.clone()));
        }
    }
}

/// Records the part of the log that may have the request. It begins with the first attempt and ends with the epoch of
/// the last one.
fn note_attempt(server: &Server, slot: &mut OpenRequest, epoch: Epoch) {
    slot.sent = Instant::now();
    match &mut slot.scan {
        Some(scan) => scan.last_epoch = epoch,
        None => slot.scan = Some(Scan { from: record_start(server, epoch), first_epoch: epoch, last_epoch: epoch }),
    }
}

/// The beginning of a record that is also in the log of the master of `epoch`. `None` while this log is not known to
/// match that one.
fn record_start(server: &Server, epoch: Epoch) -> Option<Offset> {
    let is_of_it = || server.broker.replication.log_epoch() == epoch;
    let from = is_of_it().then(|| server.broker.store.dispatched_offset())?;
    is_of_it().then_some(from)
}

fn reply(requester: Option<(Arc<Connection>, oneshot::Sender<Frame>)>, answer: Frame) {
    if let Some((_, requester)) = requester {
        let _gone = requester.send(answer);
    }
}
