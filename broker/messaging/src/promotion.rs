//! Begins and ends masterships, and lets each go on where the last one has stopped (S13).
//!
//! One task does that: the replica's own, before it publishes a role. So whoever sees a master finds its mastership,
//! and whoever sees a slave finds none. The role of a slave with a fixed role never changes, and the task that lets it
//! act for its master takes the replica's place.

use crate::broker::{Archiving, Broker};
use catalog::{Change, Clamped, Progress, StoredBy};
use ha::Role;
use proto::Epoch;
use queues::Mastership;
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

    /// For a slave with a fixed role: begins or ends its mastership, as [`queues::Replica::should_act_for_master`] has
    /// said.
    pub fn act_for_master(&self, acts: bool) {
        assert!(self.config.is_fixed_slave(), "only the replica's task changes the mastership of other roles");
        let epoch = self.role.borrow().master_epoch;
        self.set_mastership(acts.then_some(epoch));
    }

    #[expect(clippy::disallowed_methods, reason = "each feature follows here")]
    fn set_mastership(&self, epoch: Option<Epoch>) {
        if !self.replica.set_mastership(epoch) {
            return;
        }
        self.timers.follow_mastership();
        self.topics.follow_mastership();
        self.pops.follow_mastership();
        self.transactions.follow_mastership();
        let archiving = |mastership| Archiving { mastership, status: Default::default() };
        self.archiving.replace(self.replica.own_mastership().map(archiving));
    }

    /// Passes the progress of each mastership on to its slaves. Runs until the caller drops this future.
    pub async fn replicate_progress(&self) {
        let replicate = |mastership: Arc<Mastership>| async move {
            mastership.while_it_lasts(mastership.tables.run(|| self.pops.record())).await
        };
        self.replica.masterships().for_each(replicate).await;
    }

    /// Takes the tables over. Pops are served once the queues have caught up; sends do not wait for that.
    pub async fn promote(self: &Arc<Self>, epoch: Epoch, stop: &CancellationToken) {
        let Some(mastership) = self.replica.mastership().filter(|it| it.epoch == epoch) else { return };
        crate::packs::listing::report(self);
        let revision = self.catalog.read(Progress::revision);
        // Fails only when the broker is stopping.
        let _ = self.catalog.become_master(epoch).await;
        if !self.replica.has_declaration() {
            // The set has left its controllers. A copy that nobody keeps up would lead sends astray.
            if self.catalog.settings().declaration.count() > 0 {
                let _or_the_next_master_does = self.catalog.change(vec![Change::ForgetDeclaration]).await;
            }
            self.catalog.make_current();
        }
        node::task::spawn(catch_up(self.clone(), mastership, revision, stop.clone()));
        // Notes when the slaves have the settings. After a failure the first send to an empty queue tries again.
        let broker = self.clone();
        node::task::spawn(async move { broker.topics.change(Vec::new()).await });
    }

    /// S13: moves consumer offsets back that are beyond what their queue had at the promotion. Each commit
    /// checks those that have come since, after the revision `until`. Returns whether any was too high.
    fn clamp_offsets(&self, until: u64) -> bool {
        let limit = |topic: &str, queue_id, offset: i64| {
            let (min, end) = self.queues.get(topic, queue_id).bounds().unwrap_or((0, 0));
            let own = self.replica.first_appended(topic, queue_id, offset).unwrap_or(end);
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
}

/// Waits until the queues of a new master are complete, then moves back the offsets beyond their ends. A new master
/// dispatches the end of its log only when its slaves have it.
async fn catch_up(broker: Arc<Broker>, mastership: Arc<Mastership>, revision: u64, stop: CancellationToken) {
    tokio::select! {
        biased;
        () = stop.cancelled() => return,
        _ = mastership.while_it_lasts(broker.store.until_dispatched(mastership.log_end.get())) => {}
        () = serve_backlog(&broker, &mastership) => {}
    }
    if mastership.lasts() {
        if broker.clamp_offsets(revision) || !broker.pops.is_loaded() {
            broker.pops.load(&mastership);
        }
        broker.groups.long_polling().wake_all();
    }
}

/// A set that is too small confirms nothing, perhaps for hours, and its consumers have to drain it meanwhile. Where
/// answers wait for the members, only an unclean election leaves offsets beyond the log. Never returns.
async fn serve_backlog(broker: &Broker, mastership: &Arc<Mastership>) {
    /// A slave that runs has joined by then.
    const LOOK_INTERVAL: Duration = Duration::from_secs(1);
    if broker.config.consumer_state_stored_by() == StoredBy::Members && broker.catalog.has_journal() {
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            if broker.replica.has_too_few_in_sync() {
                break broker.pops.load(mastership);
            }
        }
    }
    std::future::pending().await
}
