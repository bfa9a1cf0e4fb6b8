//! The ways in which a handler lets its answer wait: for a thread, for the slaves, or beyond its connection.

use crate::wire::{Handled, HandledNow, later, refusal, refuse};
use catalog::{Change, Settings};
use config::quotas::LongWork;
use futures_util::FutureExt;
use messaging::Broker;
use node::remoting::Connection;
use proto::code::response;
use proto::remoting::Frame;
use std::sync::Arc;
use tokio::sync::Semaphore;
use topics::Declaring;

/// Computes an answer on a blocking thread, a few of each kind at a time. The threads that serve sends stay free.
pub(crate) fn blocking(
    broker: &Arc<Broker>,
    kind: LongWork,
    connection: &Connection,
    work: impl FnOnce(&Broker) -> HandledNow + Send + 'static,
) -> Handled {
    later(computed(broker, kind, connection, work))
}

/// [`blocking`] for a handler that goes on afterwards.
pub(super) fn computed<T: Send + 'static, W: FnOnce(&Broker) -> Result<T, Frame> + Send + 'static>(
    broker: &Arc<Broker>,
    kind: LongWork,
    connection: &Connection,
    work: W,
) -> impl Future<Output = Result<T, Frame>> + use<T, W> {
    let (broker, from, quota) = (broker.clone(), connection.source.ip(), connection.long_work.clone());
    async move {
        let reservation = if kind.has_quota() { quota.reserve().await } else { Default::default() };
        let working = broker.clone();
        let work = move || reservation.metered(|| work(&working));
        broker.replica.quotas.computed(kind, Some(from), work).await.map_err(refusal)?
    }
}

pub(crate) async fn long_work<T: Send + 'static>(
    broker: &Broker,
    kind: LongWork,
    work: impl FnOnce() -> Result<T, Frame> + Send + 'static,
) -> Result<T, Frame> {
    broker.replica.quotas.computed(kind, None, work).await.map_err(refusal)?
}

/// Does work that goes on if the client hangs up. It begins with one of `permits`, because the limits of the connection
/// no longer count it then.
pub(crate) fn detached(permits: &Arc<Semaphore>, work: impl Future<Output = HandledNow> + Send + 'static) -> Handled {
    let begin = |permit| node::task::spawn(async move { (work.await, permit).0 });
    let done = match permits.clone().try_acquire_owned() {
        Ok(permit) => begin(Ok(permit)).left_future(),
        Err(_) => permits.clone().acquire_owned().then(begin).right_future(),
    };
    later(async move { done.await.map_err(|error| refuse(response::SYSTEM_ERROR, error.to_string()))? })
}

/// Makes an operator's change for the whole cluster, and answers `then`. See [`Broker::declare`].
pub(crate) fn declared(
    broker: &Arc<Broker>,
    decide: impl Fn(&Broker, &Settings) -> Result<Declaring, Frame> + Send + Sync + 'static,
    then: Frame,
) -> Handled {
    let broker = broker.clone();
    later(async move {
        broker.replica.until_queues_are_complete().await;
        broker.topics.declare(|settings| decide(&broker, settings)).await.map_err(refusal)?.map(|()| then)
    })
}

/// Changes this set's settings, waits for the slaves, and answers `then`.
pub(crate) fn after(broker: &Arc<Broker>, changes: Vec<Change>, then: Frame) -> Handled {
    let broker = broker.clone();
    later(async move { broker.topics.change(changes).await.map(|_| then).map_err(refusal) })
}
