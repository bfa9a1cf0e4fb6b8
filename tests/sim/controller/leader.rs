//! Runs the tasks of a simulated controller's [`Leader`], and carries out their effects.
//! `controller/src/leader/process.rs` does so in a process.
//!
//! The controller polls all its tasks after each event, so they need no waker. Raft's ticks end their sleeps.

use super::Controller;
use crate::ctx::SimContext;
use crate::mutants::Mutant;
use crate::packet::{Packet, Request, SetId};
use controller::leader::planned_change::{HOLD_ANSWER_MS, hold_request};
use controller::leader::{Leader, LeaderEnvironment, Participant};
use controller::liveness::Input;
use controller::monitor::Monitor;
use controller::raft::{Leadership, RaftError};
use controller::replicas::{BrokerSet, Outcome, RaftCommand, Replicas};
use futures_util::future::{BoxFuture, Either, select};
use node::clock::monotonic_ms;
use proto::release::Release;
use proto::{BrokerId, Millis, Offset};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::task::{Context, Poll, Waker};
use tokio::sync::oneshot;

/// How long a process waits for Raft.
pub(super) const PROPOSAL_MS: Millis = 5_000;

type Effect = Box<dyn FnOnce(&mut Controller, &mut SimContext) + Send>;

/// The tasks of one process.
#[derive(Default)]
pub(super) struct Tasks {
    running: Vec<BoxFuture<'static, ()>>,
    shared: Arc<Mutex<Shared>>,
    /// The sets whose masters were asked to hold their writes, each with the request that has asked.
    holding: Vec<(SetId, Weak<()>)>,
}

#[derive(Default)]
struct Shared {
    leadership: Leadership,
    spawned: Vec<BoxFuture<'static, ()>>,
    effects: Vec<Effect>,
}

/// The environment of one request.
#[derive(Clone)]
pub(super) struct SimulatedProcess {
    shared: Arc<Mutex<Shared>>,
    /// Lives as long as any task of the request.
    request: Arc<()>,
}

impl Tasks {
    pub(super) fn environment(&self) -> SimulatedProcess {
        SimulatedProcess { shared: self.shared.clone(), request: Arc::new(()) }
    }

    pub(super) fn leader(&self) -> Leader<SimulatedProcess> {
        Leader::new(self.environment())
    }

    /// Whether a request is under way that may replace this set's master in spite of its lease.
    pub(super) fn is_switching(&self, set: SetId) -> bool {
        self.holding.iter().any(|it| it.0 == set && it.1.strong_count() > 0)
    }

    /// Polls each task once. Returns the effects that they wait for, and whether any has got on.
    fn poll(&mut self, leadership: Leadership) -> (Vec<Effect>, bool) {
        let lock = || self.shared.lock().expect("one thread");
        lock().leadership = leadership;
        self.running.append(&mut lock().spawned);
        let before = self.running.len();
        self.running.retain_mut(|it| it.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        let effects = std::mem::take(&mut lock().effects);
        let moved = self.running.len() < before || !effects.is_empty() || !lock().spawned.is_empty();
        (effects, moved)
    }
}

impl Drop for Tasks {
    /// Tasks that have not begun hold the list in which they are.
    fn drop(&mut self) {
        let waiting = self.shared.lock().map(|mut it| std::mem::take(&mut *it)).ok();
        drop(waiting);
    }
}

impl Controller {
    /// Lets each task take a step. Returns whether any has got on.
    pub(super) fn run_tasks(&mut self, ctx: &mut SimContext) -> bool {
        let Some(it) = &mut self.process else { return false };
        let (effects, moved) = it.tasks.poll(it.raft.leadership());
        effects.into_iter().for_each(|effect| effect(self, ctx));
        moved
    }
}

impl SimulatedProcess {
    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().expect("one thread")
    }

    /// Has the controller do something, and returns the result. `None` if its process has ended.
    async fn act<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut Controller, &mut SimContext) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        let (done, result) = oneshot::channel();
        self.lock().effects.push(Box::new(move |it, ctx| drop(done.send(effect(it, ctx)))));
        result.await.ok().flatten()
    }

    /// Does something that has no result.
    pub(super) fn send(&self, effect: impl FnOnce(&mut SimContext) + Send + 'static) {
        self.lock().effects.push(Box::new(|_, ctx| effect(ctx)));
    }

    /// Waits for an answer, for at most this time.
    pub(super) async fn within<T>(&self, time: Millis, answer: Option<oneshot::Receiver<T>>) -> Result<T, RaftError> {
        match select(answer.ok_or(RaftError::Stopped)?, pin!(self.sleep(time))).await {
            Either::Left((Ok(answer), _)) => Ok(answer),
            // Raft may have dropped the question, so its outcome is not known either.
            _ => Err(RaftError::Timeout),
        }
    }
}

impl LeaderEnvironment for SimulatedProcess {
    fn leadership(&self) -> Leadership {
        self.lock().leadership
    }

    /// All simulated controllers are of one release.
    fn controllers(&self) -> Vec<Participant> {
        vec![Participant { name: "each controller".to_owned(), release: Some(Release::own()) }]
    }

    async fn read<T: Send + 'static>(
        &self,
        question: impl FnOnce(&Replicas) -> T + Send + 'static,
    ) -> Result<T, RaftError> {
        let answer = self.act(|it, ctx| {
            let asked = it.process.as_mut()?.raft.read(question);
            asked.map_err(|error| it.must(ctx, Err(error))).ok()
        });
        self.within(PROPOSAL_MS, answer.await).await?
    }

    async fn propose(&self, change: RaftCommand) -> Result<Outcome, RaftError> {
        let decision = self.act(move |it, ctx| {
            let (raft, now) = (&mut it.process.as_mut()?.raft, ctx.now);
            if let RaftCommand::Elect(elect) = &change
                && let Some((id, set)) = SetId::named(&elect.broker_set).zip(raft.applied().get(&elect.broker_set))
            {
                ctx.truth(id).wants_election(it.index, now, set, elect);
            }
            if let RaftCommand::Register(register) = &change
                && let Some(set) = SetId::named(&register.broker_set).filter(|_| register.unclean || register.has_lost)
            {
                ctx.truth(set).controllers_remove([register.id]);
            }
            Some(raft.propose(&change))
        });
        self.within(PROPOSAL_MS, decision.await).await?
    }

    async fn query<T: Send + 'static>(
        &self,
        question: impl FnOnce(Millis, &Monitor) -> T + Send + 'static,
    ) -> Result<T, RaftError> {
        self.act(|it, ctx| Some(question(ctx.local(it.node), it.monitor()?))).await.ok_or(RaftError::Stopped)
    }

    async fn tell(&self, input: Input) {
        let told = self.act(|it, ctx| match input {
            Input::SwitchoverBegan { .. } if ctx.is(Mutant::GrantsLeasesWhileSwitching) => None,
            input => it.step(ctx, input),
        });
        told.await;
    }

    async fn hold_writes(&self, of: &BrokerSet, target: BrokerId) -> Result<Offset, String> {
        let (of, request) = (of.clone(), Arc::downgrade(&self.request));
        let answer = self.act(move |it, ctx| {
            let (set, process, (done, answer)) = (SetId::named(&of.name)?, it.process.as_mut()?, oneshot::channel());
            if ctx.is(Mutant::DesignatesAtOnce) {
                return done.send(Ok(0)).ok().map(|()| answer);
            }
            ctx.say(it.node, format_args!("moves mastership of set {} from {:?} to {target}", of.name, of.master));
            process.tasks.holding.retain(|it| it.1.strong_count() > 0);
            process.tasks.holding.push((set, request));
            let call = process.next;
            process.next += 1;
            process.holds.insert(call, done);
            it.call_master(ctx, &of, call, Request::Hold(Box::new(hold_request(&of, target))));
            Some(answer)
        });
        self.within(HOLD_ANSWER_MS, answer.await).await.map_err(|_| "the master did not answer".to_owned())?
    }

    async fn release_writes(&self, set: &BrokerSet) {
        let set = set.clone();
        self.act(move |it, ctx| it.call_master(ctx, &set, 0, Request::Release(set.master_epoch))).await;
    }

    fn next_declaration(&self, longest: Millis) -> impl Future<Output = ()> + Send {
        self.sleep(longest.min(200))
    }

    async fn sleep(&self, time: Millis) {
        let until = monotonic_ms() + time;
        poll_fn(|_| if monotonic_ms() >= until { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.lock().spawned.push(Box::pin(task));
    }
}

impl Controller {
    fn call_master(&self, ctx: &mut SimContext, of: &BrokerSet, id: u64, request: Request) -> Option<()> {
        let (set, master) = (SetId::named(&of.name)?, ctx.at(&of.replicas.get(&of.master?)?.address)?);
        ctx.datagram(self.node, master, Packet::Call { id, set, request });
        Some(())
    }
}
