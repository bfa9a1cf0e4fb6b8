//! Drives one kind of waiting messages while this replica is the master, or acts for it. Begin with [`run`].

use super::hand_over::begin_delivery;
use crate::broker::Broker;
use crate::mastership::Mastership;
use futures_util::FutureExt;
use futures_util::future::OptionFuture;
use proto::Offset;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// After a stop a round may finish what it has begun for so long. What it does not record is repeated after the
/// restart.
const LAST_ROUND: Duration = Duration::from_secs(1);
/// Pause after a failure, such as a full disk or a set that is too small.
pub(super) const RETRY: Duration = Duration::from_secs(1);

/// A value is the progress of one kind in one mastership, and is dropped with it.
pub(super) trait Kind: Default + Send {
    /// Whether it resumes only when the queues have all that the log had when the mastership began.
    const NEEDS_COMPLETE_QUEUES: bool;
    /// Whether a planned change pauses its rounds, and waits for the progress of the last one (S10).
    const IS_HANDED_OVER: bool;

    /// Goes on where the last master has stopped.
    fn resume(_: &Broker, _: &Mastership) -> Self {
        Self::default()
    }

    /// Delivers what is due, and records the progress once that is confirmed. Returns the pause before the next round.
    fn round(&mut self, broker: &Arc<Broker>, mastership: &Arc<Mastership>) -> impl Future<Output = Duration> + Send;

    /// Ends a pause early.
    fn woken(_: &Broker) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

struct Turn<K> {
    mastership: Arc<Mastership>,
    /// Where the log ended after the last round of the mastership before.
    log_end: Offset,
    /// `None` until it has resumed.
    kind: Option<K>,
}

pub(super) async fn run<K: Kind>(broker: Arc<Broker>, stop: CancellationToken) {
    let (mut role, mut turn) = (broker.role.clone(), None);
    loop {
        let pause = match broker.delivers_due_messages() {
            true => tokio::select! {
                biased;
                () = stop.cancelled().then(|()| tokio::time::sleep(LAST_ROUND)) => return,
                pause = step::<K>(&broker, &mut turn) => pause,
            },
            false => {
                turn = None;
                broker.idle_pause()
            }
        };
        let awaited_end = turn.as_ref().filter(|turn| turn.kind.is_none()).map(|turn| turn.log_end);
        let queues_are_complete = OptionFuture::from(awaited_end.map(|end| broker.store.until_dispatched(end)));
        tokio::select! {
            biased;
            () = stop.cancelled() => return,
            changed = role.changed() => if changed.is_err() { return },
            Some(()) = queues_are_complete => {}
            () = K::woken(&broker) => {}
            () = tokio::time::sleep(pause) => {}
        }
    }
}

async fn step<K: Kind>(broker: &Arc<Broker>, turn: &mut Option<Turn<K>>) -> Duration {
    let delivery = if K::IS_HANDED_OVER { begin_delivery(broker).await } else { None };
    if K::IS_HANDED_OVER && delivery.is_none() {
        return Duration::ZERO;
    }
    let Some(mastership) = broker.mastership() else { return Duration::ZERO };
    let turn = match turn {
        Some(turn) if Arc::ptr_eq(&turn.mastership, &mastership) => turn,
        _ => turn.insert(Turn { mastership, log_end: broker.log_end_for_deliveries(), kind: None }),
    };
    if K::NEEDS_COMPLETE_QUEUES && turn.kind.is_none() && broker.store.dispatched_offset() < turn.log_end {
        return broker.idle_pause();
    }
    turn.kind.get_or_insert_with(|| K::resume(broker, &turn.mastership)).round(broker, &turn.mastership).await
}
