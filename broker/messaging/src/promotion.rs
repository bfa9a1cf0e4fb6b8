//! Begins and ends masterships, and lets each go on where the last one has stopped (S13).
//!
//! One task does that: the replica's own, before it publishes a role. So whoever sees a master finds its mastership,
//! and whoever sees a slave finds none. The role of a slave with a fixed role never changes, and the task that lets it
//! act for its master takes the replica's place.

use crate::broker::Broker;
use crate::error::OperationError;
use crate::mastership::Mastership;
use catalog::StoredBy;
use catalog::{Change, Clamped, Leadership, LeadershipOptions, Progress};
use ha::Refusal;
use ha::Role;
use node::clock::wall_ms;
use proto::Epoch;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

impl Broker {
    pub(crate) fn follow_roles(self: &Arc<Self>) {
        if self.config.is_fixed_slave() {
            return;
        }
        let broker = Arc::downgrade(self);
        self.replication.observe_roles(move |state| {
            let epoch = (state.role == Role::Master).then_some(state.master_epoch);
            broker.upgrade().inspect(|broker| broker.set_mastership(epoch));
        });
    }

    /// For a slave with a fixed role: begins or ends its mastership, as [`Broker::should_act_for_master`] has said.
    pub fn act_for_master(&self, acts: bool) {
        assert!(self.config.is_fixed_slave(), "only the replica's task changes the mastership of other roles");
        let epoch = self.role.borrow().master_epoch;
        self.set_mastership(acts.then_some(epoch));
    }

    fn set_mastership(&self, epoch: Option<Epoch>) {
        if self.mastership().map(|present| present.epoch) == epoch {
            return;
        }
        self.mastership.swap(None).inspect(|last| last.end());
        self.mastership.store(epoch.map(|epoch| self.begin_mastership(epoch)));
        self.mastership_changed.notify_waiters();
    }

    /// The present mastership, also of a slave that acts for its master.
    pub fn mastership(&self) -> Option<Arc<Mastership>> {
        self.mastership.load_full()
    }

    /// Like [`Broker::mastership`], with the refusal of a replica that has none.
    pub fn as_master(&self) -> Result<Arc<Mastership>, OperationError> {
        self.mastership().ok_or_else(|| self.not_master())
    }

    fn begin_mastership(&self, epoch: Epoch) -> Arc<Mastership> {
        let options = LeadershipOptions {
            epoch,
            stored_by: self.config.consumer_state_stored_by(),
            has_stand_in: self.config.acting_master_enabled(),
            member_timeout: self.config.ha_max_time_slave_not_catchup,
        };
        let tables = Leadership::begin(self.catalog.clone(), self.replication.clone(), self.store.clone(), options);
        Arc::new(Mastership {
            epoch,
            log_end: self.store.max_offset(),
            began_ms: wall_ms(),
            tables: Arc::new(tables),
            pops: Default::default(),
            pops_loaded: Default::default(),
            ended: Default::default(),
            schedule: Default::default(),
            transactions: Default::default(),
            declarer: Default::default(),
            archive: Default::default(),
        })
    }

    /// Passes the progress of each mastership on to its slaves. Runs until the caller drops this future.
    pub async fn replicate_progress(&self) {
        loop {
            let changed = self.mastership_changed.notified();
            if let Some(mastership) = self.mastership() {
                mastership.while_it_lasts(mastership.tables.run(|| mastership.record_pops())).await;
            }
            changed.await;
        }
    }

    /// Like [`Broker::mastership`], but not of an acting slave.
    pub fn own_mastership(&self) -> Option<Arc<Mastership>> {
        if self.config.is_fixed_slave() { None } else { self.mastership() }
    }

    /// Takes the tables over. Pops are served once the queues have caught up; sends do not wait for that.
    pub async fn promote(self: &Arc<Self>, epoch: Epoch, stop: &CancellationToken) {
        let Some(mastership) = self.mastership().filter(|it| it.epoch == epoch) else { return };
        let revision = self.catalog.read(Progress::revision);
        // Fails only when the broker is stopping.
        let _ = self.catalog.become_master(epoch).await;
        if !self.has_declaration() {
            // The set has left its controllers. A copy that nobody keeps up would lead sends astray.
            if self.catalog.settings().declaration.count() > 0 {
                let _or_the_next_master_does = self.catalog.change(vec![Change::ForgetDeclaration]).await;
            }
            self.catalog.make_current();
        }
        node::task::spawn(catch_up(self.clone(), mastership, revision, stop.clone()));
        // Notes when the slaves have the settings. After a failure the first send to an empty queue tries again.
        let broker = self.clone();
        node::task::spawn(async move { broker.change(Vec::new()).await });
    }

    /// When this master began to accept writes: wall clock in ms. `None` unless this replica is the master.
    pub fn promoted_ms(&self) -> Option<i64> {
        self.own_mastership().map(|it| it.began_ms)
    }

    /// Whether every message that the log had when this replica became master is confirmed and in its queue.
    pub fn has_caught_up(&self) -> bool {
        // Later messages do not count. Under load there are always some that are in no queue yet.
        self.own_mastership().is_some_and(|it| self.store.dispatched_offset() >= it.log_end)
    }

    /// S13: moves consumer offsets back that are beyond what their queue had at the promotion. [`Broker::commit`]
    /// checks those that were committed since, after the revision `until`. Returns whether any was too high.
    fn clamp_offsets(&self, until: u64) -> bool {
        let limit = |topic: &str, queue_id, offset: i64| {
            let (min, end) = self.queues.get(topic, queue_id).bounds().unwrap_or((0, 0));
            let own = self.first_appended(topic, queue_id, offset).unwrap_or(end);
            if offset > end { own.min(self.queues.get(topic, queue_id).corrected((min, end))) } else { own }
        };
        // The limits come from the queues' files. Read these for a copy, because all pulls wait for the table's lock.
        let (mut copy, lowered) = (self.catalog.read(Progress::clone), RefCell::new(BTreeMap::new()));
        copy.clamp(until, |topic, queue_id, offset| {
            let to = limit(topic, queue_id, offset);
            if to < offset {
                lowered.borrow_mut().insert((topic.to_owned(), queue_id, offset), to);
            }
            to
        });
        let lowered = lowered.into_inner();
        if lowered.is_empty() {
            return false;
        }
        let limit = |topic: &str, queue_id: i32, offset: i64| {
            lowered.get(&(topic.to_owned(), queue_id, offset)).copied().unwrap_or(offset)
        };
        let clamped = self.catalog.edit(|progress| progress.clamp(until, limit));
        for Clamped { key: queue, queue_id: id, from, to } in clamped {
            tracing::warn!(queue, id, from, to, "a consumer offset was beyond its queue's end and was moved back");
        }
        true
    }

    /// The offset of the first message in a queue that this mastership has appended, if it is below `offset`. A
    /// consumer offset from before the mastership was then beyond the queue's end. So its group has not read the
    /// messages between the two.
    pub(crate) fn first_appended(&self, topic: &str, queue_id: i32, offset: i64) -> Option<i64> {
        let epoch = self.role.borrow().master_epoch;
        let start = match self.config.has_controllers() {
            true => self.replication.epochs().iter().find(|it| it.epoch == epoch)?.start,
            // A slave has appended none.
            false if !self.is_master() => return None,
            false => self.opened_at,
        };
        let queue = self.queues.get(topic, queue_id);
        let (min, max) = queue.local_bounds()?;
        let is_new = |at: i64| {
            let entries = queue.local_entries(at, 1).unwrap_or_default();
            entries.first().is_some_and(|it| it.is_pre_blank() || it.offset >= start)
        };
        let mut first = offset.min(max);
        while first > min && is_new(first - 1) {
            first -= 1;
        }
        (first < offset.min(max)).then_some(first)
    }

    /// Where this mastership goes on with a queue that an earlier one has read up to `known`. That may be beyond the
    /// queue's end at the promotion.
    pub(crate) fn resume_at(&self, topic: &str, queue_id: i32, known: Option<i64>) -> i64 {
        let (min, end) = self.queues.get(topic, queue_id).bounds().unwrap_or((0, 0));
        let own = known.and_then(|it| self.first_appended(topic, queue_id, it));
        own.or(known).map_or(min, |it| it.min(end).max(min))
    }
}

/// Waits until the queues of a new master are complete, then moves back the offsets beyond their ends. A new master
/// dispatches the end of its log only when its slaves have it.
async fn catch_up(broker: Arc<Broker>, mastership: Arc<Mastership>, revision: u64, stop: CancellationToken) {
    tokio::select! {
        biased;
        () = stop.cancelled() => return,
        () = mastership.ended.cancelled() => return,
        () = broker.store.until_dispatched(mastership.log_end) => {}
        () = serve_backlog(&broker, &mastership) => {}
    }
    if mastership.lasts() {
        if broker.clamp_offsets(revision) || mastership.pops.load().is_none() {
            broker.load_pops(&mastership);
        }
        broker.long_polling.wake_all();
    }
}

/// A set that is too small confirms nothing, perhaps for hours, and its consumers have to drain it meanwhile. Where
/// answers wait for the members, only an unclean election leaves offsets beyond the log. Never returns.
async fn serve_backlog(broker: &Broker, mastership: &Mastership) {
    /// A slave that runs has joined by then.
    const LOOK_INTERVAL: Duration = Duration::from_secs(1);
    if broker.config.consumer_state_stored_by() == StoredBy::Members && broker.catalog.has_journal() {
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            if matches!(broker.replication.admit(), Err(Refusal::TooFewInSync(_))) {
                break broker.load_pops(mastership);
            }
        }
    }
    std::future::pending().await
}
