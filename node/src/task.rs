//! Starts tasks and blocking work: on tokio's runtime, or in a simulation on the simulation's own thread.
//!
//! A simulation has to repeat a run exactly, and tokio wakes the tasks that wait for one event in random order. So code
//! that the simulation runs starts its tasks here.

use crate::time_slice::preemptible;
use futures_util::future::{self, Either, MaybeDone};
use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

pub type BoxedTask = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Runs the tasks of a simulated process.
pub trait Executor {
    /// Adds a task. It runs later, not within this call.
    fn spawn(&self, task: BoxedTask);
}

thread_local! {
    static SIMULATED: RefCell<Option<Rc<dyn Executor>>> = const { RefCell::new(None) };
}

/// Hands the tasks that this thread starts from now on to `executor`. `None`: to tokio.
pub fn simulate(executor: Option<Rc<dyn Executor>>) {
    SIMULATED.set(executor);
}

/// A task that was started. If this is dropped, the task goes on.
pub enum Task<T> {
    Tokio(tokio::task::JoinHandle<T>),
    Simulated(oneshot::Receiver<T>),
}

/// The task has panicked, or its runtime has ended.
#[derive(Debug, thiserror::Error)]
#[error("a task has failed: {0}")]
pub struct TaskError(String);

impl<T> Future for Task<T> {
    type Output = Result<T, TaskError>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match self.get_mut() {
            Task::Tokio(it) => Pin::new(it).poll(cx).map_err(|error| TaskError(error.to_string())),
            Task::Simulated(it) => Pin::new(it).poll(cx).map_err(|error| TaskError(error.to_string())),
        }
    }
}

pub fn spawn<T: Send + 'static>(future: impl Future<Output = T> + Send + 'static) -> Task<T> {
    match simulated() {
        None => Task::Tokio(tokio::spawn(future)),
        Some(executor) => {
            let (done, result) = oneshot::channel();
            executor.spawn(Box::pin(async move { drop(done.send(future.await)) }));
            Task::Simulated(result)
        }
    }
}

/// Like [`future::join_all`]. That polls many futures in the order of their wakes, so a simulation polls them all.
pub fn join_all<F: Future>(futures: impl IntoIterator<Item = F>) -> Either<future::JoinAll<F>, JoinInOrder<F>> {
    match simulated() {
        None => Either::Left(future::join_all(futures)),
        Some(_) => Either::Right(JoinInOrder(futures.into_iter().map(future::maybe_done).map(Box::pin).collect())),
    }
}

pub struct JoinInOrder<F: Future>(Vec<Pin<Box<MaybeDone<F>>>>);

impl<F: Future> Future for JoinInOrder<F> {
    type Output = Vec<F::Output>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        if self.0.iter_mut().map(|future| future.as_mut().poll(cx)).filter(Poll::is_pending).count() > 0 {
            return Poll::Pending;
        }
        Poll::Ready(self.0.iter_mut().filter_map(|future| future.as_mut().take_output()).collect())
    }
}

/// Runs work that waits for a disk or computes for long. A simulation does it at once.
pub fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
    match simulated() {
        None => Task::Tokio(tokio::task::spawn_blocking(work)),
        Some(_) => {
            let (done, result) = oneshot::channel();
            drop(done.send(work()));
            Task::Simulated(result)
        }
    }
}

/// Like [`blocking`], for a computation that no send waits for. Other threads interrupt it.
pub fn computing<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Task<T> {
    if simulated().is_some() { blocking(work) } else { blocking(|| preemptible(work)) }
}

/// Runs work that copies so many bytes. Megabytes take milliseconds, so another thread takes over the other tasks.
pub fn copying<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    const LARGE: usize = 1 << 20;
    if bytes >= LARGE && has_threads() { tokio::task::block_in_place(|| preemptible(work)) } else { work() }
}

/// Runs work that may wait for the disk. Another thread takes over the other tasks.
pub fn waiting<T>(work: impl FnOnce() -> T) -> T {
    if has_threads() { tokio::task::block_in_place(work) } else { work() }
}

fn has_threads() -> bool {
    Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
}

pub(crate) fn simulated() -> Option<Rc<dyn Executor>> {
    SIMULATED.with_borrow(Clone::clone)
}
