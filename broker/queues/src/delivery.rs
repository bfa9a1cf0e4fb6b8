//! Drives one kind of deliveries while this replica is the master, or acts for it. Begin with [`Delivery`].

use crate::{Replica, WhileMaster};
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
pub const RETRY: Duration = Duration::from_secs(1);
/// How often a slave checks whether it has to act for its master.
const ACTING_PERIOD: Duration = Duration::from_secs(1);

/// A task that appends messages when they are due. A value is its progress in one mastership, and is dropped with it.
pub trait Delivery: Default + Send {
    type Feature: Send + Sync;
    /// What the feature has for one mastership.
    type Master: Send + Sync;
    /// Whether the task resumes only when the queues have all that the log had when the mastership began.
    const NEEDS_COMPLETE_QUEUES: bool;
    /// Whether a planned change pauses its rounds, and waits for the progress of the last one (S10).
    const IS_HANDED_OVER: bool;

    /// Goes on where the last master has stopped.
    fn resume(_: &Self::Feature, _: &Self::Master) -> Self {
        Self::default()
    }

    /// Delivers what is due, and records the progress once that is confirmed. Returns the pause before the next round.
    fn round(
        &mut self,
        feature: &Arc<Self::Feature>,
        master: &Arc<Self::Master>,
    ) -> impl Future<Output = Duration> + Send;

    /// Ends a pause early.
    fn woken(_: &Self::Feature) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

struct Progress<D: Delivery> {
    master: Arc<D::Master>,
    /// Where the log ended after the last round of the mastership before.
    log_end: Offset,
    /// `None` until the task has resumed.
    delivery: Option<D>,
}

impl Replica {
    /// Runs the rounds of a [`Delivery`] in each mastership, until `stop` is cancelled.
    pub async fn deliver<D: Delivery>(
        &self,
        feature: &Arc<D::Feature>,
        masters: &WhileMaster<D::Master>,
        stop: CancellationToken,
    ) {
        let (mut role, mut progress) = (self.role.clone(), None);
        loop {
            let pause = match self.delivers_due_messages() {
                true => tokio::select! {
                    biased;
                    () = stop.cancelled().then(|()| tokio::time::sleep(LAST_ROUND)) => return,
                    pause = self.step::<D>(feature, masters, &mut progress) => pause,
                },
                false => {
                    progress = None;
                    self.idle_pause()
                }
            };
            let awaited_end = progress.as_ref().filter(|own| own.delivery.is_none()).map(|own| own.log_end);
            let queues_are_complete = OptionFuture::from(awaited_end.map(|end| self.store.until_dispatched(end)));
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                changed = role.changed() => if changed.is_err() { return },
                Some(()) = queues_are_complete => {}
                () = D::woken(feature) => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    async fn step<D: Delivery>(
        &self,
        feature: &Arc<D::Feature>,
        masters: &WhileMaster<D::Master>,
        progress: &mut Option<Progress<D>>,
    ) -> Duration {
        let permit = if D::IS_HANDED_OVER { self.begin_delivery().await } else { None };
        if D::IS_HANDED_OVER && permit.is_none() {
            return Duration::ZERO;
        }
        let Some(master) = masters.get() else { return Duration::ZERO };
        let Progress { master, log_end, delivery } = match progress {
            Some(progress) if Arc::ptr_eq(&progress.master, &master) => progress,
            _ => progress.insert(Progress { master, log_end: self.log_end_for_deliveries(), delivery: None }),
        };
        if D::NEEDS_COMPLETE_QUEUES && delivery.is_none() && self.store.dispatched_offset() < *log_end {
            return self.idle_pause();
        }
        delivery.get_or_insert_with(|| D::resume(feature, master)).round(feature, master).await
    }

    /// Whether this replica delivers the messages that are due. One that has lost its progress would repeat them.
    fn delivers_due_messages(&self) -> bool {
        let is_in_charge = self.is_master() || (self.config.enable_remote_escape && self.is_acting_master());
        is_in_charge && self.check_tables().is_ok()
    }

    /// How long a replica that delivers nothing waits before it checks that again. A change of its role ends the wait.
    fn idle_pause(&self) -> Duration {
        if self.config.acting_master_enabled() { ACTING_PERIOD } else { Duration::MAX }
    }

    /// Deliveries begin when the queues have the log up to here. The log of a slave may end within a record, so what
    /// its queues have is enough.
    fn log_end_for_deliveries(&self) -> Offset {
        if self.is_master() { self.store.max_offset() } else { self.store.dispatched_offset() }
    }
}
