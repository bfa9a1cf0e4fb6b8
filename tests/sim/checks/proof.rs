//! S6 and S14: a master is replaced unasked only after it was silent for its whole timeout, or after its process was
//! really gone. So the death of a follower never changes the master. S5: no lease is longer than the controllers wait,
//! and none comes from a deposed controller leader.
//! A strict master may go sooner, if its lease from this leader is over and its witnesses do not hear it.

use super::GroundTruth;
use crate::broker::boot_id;
use crate::disk::DISK_STALL_MS;
use controller::liveness::{Heartbeat, Inquiry, Profile, Testimony};
use controller::replicas::{BrokerSet, Cause, Elect, ElectMode, RoleChange};
use proto::{BrokerId, Epoch, Millis};
use std::collections::{BTreeMap, BTreeSet};

/// Percentage of a timeout that a controller certainly waits. Its clock may be 2 % fast, and it counts whole
/// milliseconds.
const SURELY: u64 = 97;
/// Timeout of a replica that the controller has never heard, because such a replica has named none.
const UNHEARD_MS: Millis = 1_000;

/// Which controller heard which replica, and which processes ran.
#[derive(Default)]
pub struct Proof {
    /// By controller and replica: when the last heartbeat arrived, in microseconds.
    heard: BTreeMap<(usize, BrokerId), u64>,
    timeouts: BTreeMap<BrokerId, Millis>,
    /// Replicas that may be replaced before their timeouts.
    adaptive: BTreeSet<BrokerId>,
    /// By controller and replica: since the last heartbeat a slave has confirmed the silence, and no witness denied it.
    confirmed: BTreeSet<(usize, BrokerId)>,
    /// By controller and replica: until when it trusts a lease, in microseconds.
    leases: BTreeMap<(usize, BrokerId), u64>,
    /// Brokers that have reported a stalled disk, or had no room to begin an epoch.
    unable: BTreeSet<usize>,
    leads_since: BTreeMap<usize, u64>,
    /// The term and the number of the newest controller leader.
    leader: Option<(u64, usize)>,
    /// By replica: its broker.
    brokers: BTreeMap<BrokerId, usize>,
    /// By broker: when its process started, or `None` while it has no process.
    processes: BTreeMap<usize, Option<u64>>,
    starts: BTreeMap<usize, u32>,
    /// Masterships that a controller had good reason to end.
    justified: BTreeSet<(Epoch, BrokerId)>,
    /// The last change of master that was checked.
    seen: Option<RoleChange>,
}

impl Proof {
    /// The terms of new controllers begin at the beginning again.
    pub(super) fn forget_leader(&mut self) {
        self.leader = None;
    }
}

impl GroundTruth {
    pub fn process_is(&mut self, broker: usize, since: Option<u64>) {
        *self.proof.starts.entry(broker).or_default() += u32::from(since.is_some());
        self.proof.processes.insert(broker, since);
    }

    /// A heartbeat has reached this controller. It does not count if its process has ended meanwhile.
    pub fn heard_by(&mut self, controller: usize, now: u64, broker: usize, heartbeat: &Heartbeat) {
        if heartbeat.boot_id.as_deref() == Some(&*boot_id(broker, self.lives[broker])) {
            self.proof.heard.insert((controller, heartbeat.id), now);
            self.proof.brokers.insert(heartbeat.id, broker);
            self.proof.timeouts.insert(heartbeat.id, heartbeat.timeout);
            self.proof.confirmed.remove(&(controller, heartbeat.id));
            if heartbeat.pace.is_some() && heartbeat.profile == Profile::Strict {
                self.proof.adaptive.insert(heartbeat.id);
            }
            if heartbeat.disk_probe_age > Some(DISK_STALL_MS) {
                self.cannot_lead(broker);
            }
        }
    }

    pub fn testified(&mut self, controller: usize, inquiry: &Inquiry, testimony: &Testimony) {
        let slaves_confirm = testimony.slaves.values().max() == Some(&false);
        if slaves_confirm && testimony.controllers.iter().all(|ago| *ago > inquiry.wait) {
            self.proof.confirmed.insert((controller, inquiry.master));
        }
    }

    /// A winner may withdraw before any of its heartbeats has told of its disk.
    pub fn cannot_lead(&mut self, broker: usize) {
        self.proof.unable.insert(broker);
    }

    pub fn controller_leads(&mut self, controller: usize, term: u64, now: u64) {
        self.proof.leads_since.insert(controller, now);
        self.proof.leader = self.proof.leader.max(Some((term, controller)));
    }

    /// S5: a controller does not answer as leader after another one has become leader.
    pub fn answers_as_leader(&mut self, controller: usize) {
        if let Some((_, leader)) = self.proof.leader.filter(|it| it.1 != controller) {
            let (it, leader) = (controller + 1, leader + 1);
            self.fail("S5", format!("C{it} answers a heartbeat as leader, and C{leader} has led since"));
        }
    }

    /// S5: whatever the clocks show, a lease ends before its controller may elect another master.
    pub fn trusts_lease(&mut self, broker: usize, id: BrokerId, controller: usize, until: u64) {
        self.proof.leases.entry((controller, id)).and_modify(|it| *it = until.max(*it)).or_insert(until);
        let it = &self.proof;
        let Some((heard, timeout)) = it.heard.get(&(controller, id)).zip(it.timeouts.get(&id)) else { return };
        let waits = timeout * 10 * SURELY;
        if until > heard + waits {
            let (longer, broker) = ((until - heard - waits) / 1_000, broker + 1);
            self.fail("S5", format!("B{broker} trusts a lease {longer} ms longer than C{} waits", controller + 1));
        }
    }

    /// A controller proposes an election. Records whether it has good reason to end the mastership.
    pub fn wants_election(&mut self, controller: usize, now: u64, set: &BrokerSet, elect: &Elect) {
        let Some(master) = set.master.filter(|_| elect.mode == ElectMode::Best) else { return };
        if elect.alive.iter().any(|it| it.id == master) {
            return;
        }
        if self.was_silent(controller, now, master) || self.was_gone(controller, master) {
            self.proof.justified.insert((set.master_epoch, master));
        } else if self.proof.adaptive.contains(&master) && self.proof.confirmed.contains(&(controller, master)) {
            self.proof.justified.insert((set.master_epoch, master));
            // A leader that was deposed commits nothing.
            let leads = self.proof.leader.is_some_and(|it| it.1 == controller);
            if leads && self.proof.leases.get(&(controller, master)).is_some_and(|until| now < *until) {
                self.fail("S5", format!("C{} replaces replica {master}, which trusts its lease", controller + 1));
            }
        }
    }

    fn was_silent(&self, controller: usize, now: u64, id: BrokerId) -> bool {
        let it = &self.proof;
        let heard = it.heard.get(&(controller, id)).copied();
        let timeout = if heard.is_some() { it.timeouts.get(&id).copied() } else { None };
        let since = heard.max(it.leads_since.get(&controller).copied()).unwrap_or(0);
        (now - since) * 100 >= timeout.unwrap_or(UNHEARD_MS) * 1_000 * SURELY
    }

    /// Whether the replica had no process to accept a connection at some moment since its last heartbeat.
    fn was_gone(&self, controller: usize, id: BrokerId) -> bool {
        let it = &self.proof;
        let Some(process) = it.brokers.get(&id).and_then(|it| self.proof.processes.get(it)) else { return true };
        let heard = it.heard.get(&(controller, id)).copied();
        self.proof_of_death && process.is_none_or(|since| heard.is_none_or(|heard| since > heard))
    }

    /// Checks each new change of the set's master.
    pub(super) fn verify_changes(&mut self, set: &BrokerSet) {
        let new = set.events.role_changes().rev().take_while(|it| Some(*it) != self.proof.seen.as_ref());
        let new: Vec<RoleChange> = new.cloned().collect();
        self.proof.seen = set.events.role_changes().next_back().cloned();
        for it in new.into_iter().rev() {
            self.verify_change(&it);
        }
    }

    fn verify_change(&mut self, change: &RoleChange) {
        let Some(from) = change.from else { return };
        let is_unable = self.proof.brokers.get(&from).is_some_and(|it| self.proof.unable.contains(it));
        let why = match change.cause {
            Cause::First
            | Cause::Designated { .. }
            | Cause::Switchover { .. }
            | Cause::Preferred { .. }
            | Cause::Slow { .. } => return,
            Cause::Cleaned | Cause::NoMaster => return,
            Cause::DiskStalled { .. } if is_unable => return,
            // Another process of this replica has registered.
            Cause::Restarted => match self.proof.brokers.get(&from).and_then(|it| self.proof.starts.get(it)) {
                Some(1) => "it has had one process only",
                _ => return,
            },
            Cause::ConnectionClosedAndRefused if !self.proof_of_death => "proof of death is switched off",
            _ if self.proof.justified.contains(&(change.epoch.previous(), from)) => return,
            _ => "it was heard within its timeout, and was not gone",
        };
        self.fail("S6", format!("replica {from} lost epoch {} ({:?}), {why}", change.epoch.previous(), change.cause));
    }
}
