//! Carries out what a [`Relay`] decides. Begin with [`Driver::call`].
//!
//! A call writes its request and awaits its answer in the caller's task, so a request costs no further wake-up. A task
//! of the driver only keeps the link open, and ticks while requests wait.

use crate::masters::{Availabilities, Availability, Target};
use crate::pause::Pauses;
use crate::refusal::ForwardRefusal;
use crate::relay::{AttemptOutcome, Input, Order, Output, Relay, RequestId};
use crate::treatment::Treatment;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use node::clock::monotonic_ms;
use parking_lot::Mutex;
use proto::Millis;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

/// Pauses after a link has failed. The first is short, because a broker that restarts soon listens again.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);
/// Other requests wait meanwhile, and must not run out of time.
const LONGEST_DRAIN: Duration = Duration::from_secs(1);
/// Links to one set that a process opens at a time. More could overflow the broker's listen backlog.
const OPENED_AT_ONCE: usize = 512;

/// A protocol's way to a broker.
pub trait Transport: Send + Sync + 'static {
    type Request: Send;
    type Answer: Send + 'static;
    /// Dropping it closes it, and ends its attempts.
    type Link: Send + Sync;

    /// The broker set to use. `linked` is that of the present or last link. `None` if there is none yet.
    fn set<'a>(&'a self, all: &'a Availabilities, linked: Option<&'a str>) -> Option<&'a str>;
    fn order(request: &Self::Request) -> Order;
    /// An error says why there is no link.
    fn connect(&self, target: &Target) -> impl Future<Output = Result<Self::Link, String>> + Send;
    fn closed(link: &Self::Link) -> impl Future<Output = ()> + Send;
    /// Queues the request now, behind the earlier ones.
    fn send(
        &self,
        link: &Self::Link,
        request: &Self::Request,
        repeat_age: Option<Millis>,
    ) -> BoxFuture<'static, Attempt<Self::Answer>>;
}

/// How an attempt has ended.
pub enum Attempt<A> {
    Answered(A),
    /// The request was certainly not executed.
    Refused,
    /// The same, because the broker stops.
    SentAway,
    /// The request may have been executed.
    Lost,
}

impl<A> Attempt<A> {
    pub fn map<B>(self, convert: impl FnOnce(A) -> B) -> Attempt<B> {
        match self {
            Attempt::Answered(answer) => Attempt::Answered(convert(answer)),
            Attempt::Refused => Attempt::Refused,
            Attempt::SentAway => Attempt::SentAway,
            Attempt::Lost => Attempt::Lost,
        }
    }
}

/// What all drivers of a process share.
#[derive(Clone)]
pub struct Environment {
    pub availabilities: watch::Receiver<Availabilities>,
    pub pauses: Arc<Pauses>,
    /// How long a request waits for a master.
    hold_ms: Millis,
    /// By set, so that a dead host holds up no links to others.
    openings: Arc<Mutex<BTreeMap<String, Arc<Semaphore>>>>,
}

impl Environment {
    pub fn new(availabilities: watch::Receiver<Availabilities>, pauses: Arc<Pauses>, hold_ms: Millis) -> Environment {
        Environment { availabilities, pauses, hold_ms, openings: Arc::default() }
    }

    fn openings(&self, set: &str) -> Arc<Semaphore> {
        self.openings.lock().entry(set.to_owned()).or_insert_with(|| Semaphore::new(OPENED_AT_ONCE).into()).clone()
    }
}

/// Its link stays open until the driver and all its calls are dropped.
pub struct Driver<T: Transport> {
    shared: Arc<Shared<T>>,
    _stop: DropGuard,
}

struct Shared<T: Transport> {
    transport: T,
    state: Mutex<State<T>>,
    environment: Environment,
    tick_needed: Notify,
}

struct State<T: Transport> {
    relay: Relay,
    link: Option<Arc<T::Link>>,
    /// Counts the links.
    link_number: u64,
    slots: BTreeMap<RequestId, Slot<T>>,
    last_request_id: RequestId,
    outputs: Vec<Output>,
}

struct Slot<T: Transport> {
    request: T::Request,
    attempt: Option<OpenAttempt<T::Answer>>,
    refusal: Option<ForwardRefusal>,
    waker: Option<Waker>,
}

struct OpenAttempt<A> {
    number: u32,
    link_number: u64,
    end: BoxFuture<'static, Attempt<A>>,
}

impl<T: Transport> Driver<T> {
    pub fn start(transport: T, environment: Environment) -> Arc<Driver<T>> {
        let availabilities = environment.availabilities.clone();
        let state = State {
            relay: Relay::new(environment.hold_ms),
            link: None,
            link_number: 0,
            slots: BTreeMap::new(),
            last_request_id: 0,
            outputs: Vec::new(),
        };
        let shared = Arc::new(Shared { transport, state: Mutex::new(state), environment, tick_needed: Notify::new() });
        let stop = CancellationToken::new();
        let of_task = shared.clone();
        let work = async move { tokio::join!(of_task.keep_linked(availabilities), of_task.tick()) };
        node::task::spawn(stop.clone().run_until_cancelled_owned(work));
        Arc::new(Driver { shared, _stop: stop.drop_guard() })
    }

    pub fn transport(&self) -> &T {
        &self.shared.transport
    }

    /// Queues a request that has just been read, behind the earlier ones.
    pub fn call(self: &Arc<Self>, request: T::Request, treatment: Treatment) -> Call<T> {
        self.call_read_at(monotonic_ms(), request, treatment)
    }

    /// Like [`Driver::call`], for a request that has waited in this process.
    pub fn call_read_at(self: &Arc<Self>, read_at: Millis, request: T::Request, treatment: Treatment) -> Call<T> {
        let (age, order) = (self.shared.environment.pauses.age(monotonic_ms(), read_at), T::order(&request));
        let state = &mut *self.shared.state.lock();
        state.last_request_id += 1;
        let request_id = state.last_request_id;
        state.slots.insert(request_id, Slot { request, attempt: None, refusal: None, waker: None });
        self.shared.step(state, Input::Arrived { request_id, treatment, order, age });
        Call { driver: self.clone(), request_id, has_ended: false }
    }
}

impl<T: Transport> Shared<T> {
    fn step(&self, state: &mut State<T>, input: Input) {
        let State { relay, link, link_number, slots, outputs, .. } = state;
        let was_ticking = relay.next_tick().is_some();
        relay.step(monotonic_ms(), input, outputs);
        for output in outputs.drain(..) {
            let (Output::Send { request_id, .. } | Output::Refuse(request_id, _)) = output else { continue };
            let Some(slot) = slots.get_mut(&request_id) else { continue };
            match (output, &link) {
                (Output::Send { attempt, repeat_age, .. }, Some(link)) => {
                    let end = self.transport.send(link, &slot.request, repeat_age);
                    slot.attempt = Some(OpenAttempt { number: attempt, link_number: *link_number, end });
                }
                (Output::Refuse(_, why), _) => slot.refusal = Some(why),
                _ => unreachable!("a relay sends only while it has a link"),
            }
            slot.waker.take().into_iter().for_each(Waker::wake);
        }
        if !was_ticking && relay.next_tick().is_some() {
            self.tick_needed.notify_one();
        }
    }

    fn tell(&self, input: Input) {
        self.step(&mut self.state.lock(), input);
    }

    async fn tick(&self) {
        loop {
            let period = self.state.lock().relay.next_tick();
            match period {
                Some(period) => tokio::time::sleep(Duration::from_millis(period)).await,
                None => self.tick_needed.notified().await,
            }
            self.tell(Input::Tick);
        }
    }

    async fn keep_linked(&self, mut availabilities: watch::Receiver<Availabilities>) {
        let mut last: Option<Target> = None;
        let mut pause = FIRST_PAUSE;
        loop {
            let target = self.await_target(&mut availabilities, last.as_ref()).await;
            let began = Instant::now();
            // A dead host neither refuses a connection nor closes one.
            let has_moved = tokio::select! {
                biased;
                () = self.await_other_target(&mut availabilities, &target) => true,
                () = self.link_to(&target) => false,
            };
            self.unlink();
            if has_moved || began.elapsed() > LONGEST_PAUSE {
                pause = FIRST_PAUSE;
            } else {
                _ = tokio::time::timeout(pause, changed(&mut availabilities)).await;
                pause = (pause * 2).min(LONGEST_PAUSE);
            }
            last = Some(target);
        }
    }

    fn unlink(&self) {
        let state = &mut *self.state.lock();
        self.step(state, Input::Disconnected);
        state.link = None;
    }

    /// Returns when the link has failed or closed.
    async fn link_to(&self, target: &Target) {
        let opening = async {
            let _turn = self.environment.openings(&target.set).acquire_owned().await;
            self.transport.connect(target).await
        };
        // The box keeps an idle client's task small.
        let link = match Box::pin(opening).await {
            Ok(link) => Arc::new(link),
            Err(why) => return tracing::debug!(address = target.address, why, "no link to the broker"),
        };
        {
            let state = &mut *self.state.lock();
            state.link = Some(link.clone());
            state.link_number += 1;
            self.step(state, Input::Connected(target.clone()));
        }
        T::closed(&link).await;
    }

    async fn await_target(
        &self,
        availabilities: &mut watch::Receiver<Availabilities>,
        last: Option<&Target>,
    ) -> Target {
        loop {
            let availability = {
                let all = availabilities.borrow_and_update();
                self.transport.set(&all, last.map(|target| &*target.set)).and_then(|set| all.get(set)).cloned()
            };
            let is_down = availability == Some(Availability::Down);
            self.tell(if is_down { Input::SetIsDown } else { Input::Disconnected });
            match availability.as_ref().and_then(|availability| availability.target()) {
                Some(target) => return target.clone(),
                None => changed(availabilities).await,
            }
        }
    }

    /// A link stays while no other broker is known, because its own may still answer what it has.
    async fn await_other_target(&self, availabilities: &mut watch::Receiver<Availabilities>, linked: &Target) {
        loop {
            let wanted = {
                let all = availabilities.borrow_and_update();
                self.transport.set(&all, Some(&linked.set)).and_then(|set| all.get(set)?.target()).cloned()
            };
            match wanted {
                Some(target) if target.set != linked.set => return self.drain().await,
                Some(target) if target != *linked => return,
                _ => changed(availabilities).await,
            }
        }
    }

    /// Waits for the answers to the sends under way. No other set could tell what has become of them.
    async fn drain(&self) {
        self.tell(Input::Closing);
        let until = Instant::now() + LONGEST_DRAIN;
        while self.state.lock().relay.has_sends_under_way() && Instant::now() < until {
            tokio::time::sleep(FIRST_PAUSE).await;
        }
    }
}

/// Waits forever once the process stops.
async fn changed(availabilities: &mut watch::Receiver<Availabilities>) {
    if availabilities.changed().await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// The answer to a request. If this is dropped, the request is not sent any more.
pub struct Call<T: Transport> {
    driver: Arc<Driver<T>>,
    request_id: RequestId,
    has_ended: bool,
}

impl<T: Transport> Call<T> {
    fn poll_end(&self, cx: &mut Context<'_>) -> Poll<Result<T::Answer, ForwardRefusal>> {
        let shared = &self.driver.shared;
        let request_id = self.request_id;
        let state = &mut *shared.state.lock();
        loop {
            let slot = state.slots.get_mut(&request_id).expect("a call keeps its slot until it has ended");
            if let Some(why) = slot.refusal {
                state.slots.remove(&request_id);
                return Poll::Ready(Err(why));
            }
            if !slot.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
                slot.waker = Some(cx.waker().clone());
            }
            let Some(open) = &mut slot.attempt else { return Poll::Pending };
            let end = ready!(open.end.poll_unpin(cx));
            let (attempt, is_of_this_link) = (open.number, open.link_number == state.link_number);
            slot.attempt = None;
            let outcome = match end {
                Attempt::Answered(answer) => {
                    state.slots.remove(&request_id);
                    shared.step(state, Input::Ended { request_id, attempt, outcome: AttemptOutcome::Answered });
                    // The relay may have taken the attempt for lost meanwhile, and would send the request again.
                    shared.step(state, Input::Gone(request_id));
                    return Poll::Ready(Ok(answer));
                }
                Attempt::SentAway if is_of_this_link => {
                    shared.step(state, Input::Closing);
                    AttemptOutcome::Refused
                }
                Attempt::Refused | Attempt::SentAway => AttemptOutcome::Refused,
                Attempt::Lost => AttemptOutcome::Lost,
            };
            shared.step(state, Input::Ended { request_id, attempt, outcome });
        }
    }
}

impl<T: Transport> Future for Call<T> {
    type Output = Result<T::Answer, ForwardRefusal>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let end = ready!(self.poll_end(cx));
        self.has_ended = true;
        Poll::Ready(end)
    }
}

impl<T: Transport> Drop for Call<T> {
    fn drop(&mut self) {
        if !self.has_ended {
            let state = &mut *self.driver.shared.state.lock();
            state.slots.remove(&self.request_id);
            self.driver.shared.step(state, Input::Gone(self.request_id));
        }
    }
}
