//! The state that a replica publishes. Request handlers and heartbeats read it without asking the replica.

use crate::pending_acks::PendingAcks;
use crate::replica::lease::Lease;
use crate::replica::master::Neighbourhood;
use crate::replica::maximal_set::{MaximalSet, SetSize};
use crate::replica::metadata_reports::MetadataReports;
use crate::replica::slave_probes::SlaveProbes;
use crate::{Refusal, RoleState, TooFewInSync, WritePermit};
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use proto::{BrokerId, Epoch, Millis};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicI64, AtomicU64, Ordering};
use tokio::sync::watch;

pub struct Published {
    pub pending_acks: PendingAcks,
    gate: ArcSwap<WriteGate>,
    /// Notified after each change of the gate.
    pub gate_changed: tokio::sync::Notify,
    /// Changed by [`Published::publish_role`].
    pub(crate) state: watch::Sender<RoleState>,
    role_observer: Mutex<Option<RoleObserver>>,
    /// The controllers' lease for the current or last mastership, in monotonic milliseconds (S5).
    pub lease: Mutex<Lease>,
    /// When the newest heartbeat was sent that has got a lease. 0 before the first.
    pub lease_asked_at: watch::Sender<Millis>,
    pub slave_probes: SlaveProbes,
    /// Which topics and groups the slaves have, by the broker's reports (S13). The replica holds this lock during each
    /// step of the master core, until `required_replicas` is up to date. So a slave that is reported to lack something
    /// is not proposed afterwards, and changes wait for a slave that was proposed before.
    pub metadata_reports: Mutex<MetadataReports>,
    /// The replicas for which a change on this master waits. `None` unless this replica is the master.
    pub required_replicas: watch::Sender<Option<MaximalSet>>,
    /// See [`crate::replica::master::Input::HasPacks`].
    pub has_packs: AtomicBool,
    /// `None` until it is measured, and if the controllers know no spares.
    pub neighbourhood: Mutex<Option<Neighbourhood>>,
    pub heartbeats: Heartbeats,
}

type RoleObserver = Box<dyn Fn(&RoleState) + Send>;

/// What heartbeats say besides the state of the log, and whether they are sent.
#[derive(Default)]
pub struct Heartbeats {
    /// 0 until identified.
    id: AtomicI64,
    registered: AtomicBool,
    silent_until: AtomicU64,
    promised: AtomicI32,
    cannot_lead: AtomicBool,
}

/// The last role of this process. Controllers that do not know the set learn from it for which replicas they must wait.
#[derive(Clone, Debug)]
pub struct LastRole {
    pub epoch: Epoch,
    /// On a master, all replicas that the controllers may elect, itself included. `None` if it does not know them.
    pub sync_state_set: Option<BTreeSet<BrokerId>>,
}

/// Whether this replica takes writes. A set that is too small refuses them although its gate is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    Open,
    /// A planned change holds them (S10).
    Held,
    Closed,
}

/// A [`Gate`] with what its refusals and permits need.
pub(crate) enum WriteGate {
    Closed(String),
    /// A planned change drains the log (S10). Writes wait for its outcome.
    Held,
    Open {
        mastership_id: u64,
        in_sync: SetSize,
    },
}

impl Default for Published {
    fn default() -> Published {
        Published {
            pending_acks: PendingAcks::default(),
            gate: ArcSwap::from_pointee(WriteGate::Closed("no role yet".to_owned())),
            gate_changed: tokio::sync::Notify::new(),
            state: watch::Sender::default(),
            role_observer: Mutex::default(),
            lease: Mutex::default(),
            lease_asked_at: watch::Sender::new(0),
            slave_probes: SlaveProbes::default(),
            metadata_reports: Mutex::default(),
            required_replicas: watch::Sender::new(None),
            has_packs: AtomicBool::new(false),
            neighbourhood: Mutex::default(),
            heartbeats: Heartbeats::default(),
        }
    }
}

impl Published {
    pub fn role(&self) -> watch::Ref<'_, RoleState> {
        self.state.borrow()
    }

    pub fn publish_role(&self, state: RoleState) {
        let observer = self.role_observer.lock();
        observer.iter().for_each(|observe| observe(&state));
        self.state.send_replace(state);
    }

    pub(crate) fn observe_roles(&self, observe: RoleObserver) {
        let mut observer = self.role_observer.lock();
        let present = self.role().clone();
        observe(&present);
        *observer = Some(observe);
    }

    /// What later registrations report of the present role, which is that of `epoch`. It changes with each proposal and
    /// each published role.
    pub fn role_at(&self, epoch: Epoch) -> LastRole {
        let required = self.required_replicas.borrow();
        // Below the minimum, former members may be elected too (S7), and a master does not know them.
        let maximal = required.as_ref().filter(|it| it.epoch == epoch && it.committed.check().is_ok());
        let sync_state_set = maximal.map(|it| it.others.keys().copied().chain([self.heartbeats.id()]).collect());
        LastRole { epoch, sync_state_set }
    }

    /// Admits a write if this replica is the master and its set has its minimum of members or will soon.
    pub fn admit(&self) -> Result<WritePermit, Refusal> {
        match &**self.gate.load() {
            WriteGate::Closed(why) => Err(Refusal::NotMaster(why.clone())),
            WriteGate::Held => Err(Refusal::NotMaster("another replica is about to be master".to_owned())),
            WriteGate::Open { in_sync, mastership_id } => {
                in_sync.admit()?;
                Ok(WritePermit { mastership_id: *mastership_id })
            }
        }
    }

    /// Fails while this master's set is below its minimum, even if a spare may join soon.
    pub(crate) fn check_minimum(&self) -> Result<(), TooFewInSync> {
        if let WriteGate::Open { in_sync, .. } = &**self.gate.load() { in_sync.check() } else { Ok(()) }
    }

    /// How many members the committed set has. 0 while no writes are admitted.
    pub(crate) fn in_sync_count(&self) -> usize {
        if let WriteGate::Open { in_sync, .. } = &**self.gate.load() { in_sync.members } else { 0 }
    }

    pub fn open_gate(&self, mastership_id: u64, in_sync: SetSize) {
        self.set_gate(WriteGate::Open { mastership_id, in_sync });
    }

    pub(crate) fn close_gate(&self, why: &str) {
        self.set_gate(WriteGate::Closed(why.to_owned()));
    }

    pub(crate) fn set_gate(&self, gate: WriteGate) {
        self.gate.store(Arc::new(gate));
        self.gate_changed.notify_waiters();
    }

    pub(crate) fn gate(&self) -> Gate {
        match **self.gate.load() {
            WriteGate::Closed(_) => Gate::Closed,
            WriteGate::Held => Gate::Held,
            WriteGate::Open { .. } => Gate::Open,
        }
    }

    pub fn is_held(&self) -> bool {
        matches!(**self.gate.load(), WriteGate::Held)
    }
}

impl Heartbeats {
    /// The id of this replica, 0 until it is identified.
    pub fn id(&self) -> BrokerId {
        BrokerId(self.id.load(Ordering::Relaxed))
    }

    /// Whether to send heartbeats now. Before its registration the replica sends none, nor while the controllers are to
    /// take its previous process for dead.
    pub fn are_due(&self, now: Millis) -> bool {
        self.registered.load(Ordering::Relaxed) && now >= self.silent_until.load(Ordering::Relaxed)
    }

    /// The newest epoch that this replica has promised.
    pub fn promised(&self) -> Epoch {
        Epoch(self.promised.load(Ordering::Relaxed))
    }

    /// Whether this replica could not begin the epoch for which it was elected, or could not save a promise. The
    /// controllers must then choose another one.
    pub fn cannot_lead(&self) -> bool {
        self.cannot_lead.load(Ordering::Relaxed)
    }

    pub(crate) fn identify(&self, id: BrokerId) {
        self.id.store(id.get(), Ordering::Relaxed);
    }

    pub(crate) fn begin(&self) {
        self.registered.store(true, Ordering::Relaxed);
    }

    pub(crate) fn stop_until(&self, until: Millis) {
        self.silent_until.store(until, Ordering::Relaxed);
    }

    pub(crate) fn set_promised(&self, epoch: Epoch) {
        self.promised.store(epoch.get(), Ordering::Relaxed);
    }

    /// From now on the heartbeats say that this replica cannot lead.
    pub(crate) fn exclude_from_elections(&self) {
        self.cannot_lead.store(true, Ordering::Relaxed);
    }

    pub(crate) fn return_to_elections(&self) {
        self.cannot_lead.store(false, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spare_lets_a_write_begin_but_does_not_count_as_its_copy() {
        let published = Published::default();
        published.open_gate(1, SetSize { members: 1, minimum: 2, spares: 1 });
        assert!(published.admit().is_ok());
        assert!(matches!(published.check_minimum(), Err(TooFewInSync { have: 1, want: 2 })));
    }
}
