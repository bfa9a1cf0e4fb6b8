//! The rules of docs/SAFETY.md as checks of everything that brokers, controllers and clients do. The checks see all
//! disks at once.
//!
//! ```text
//! S1        committed, leads                   one master per epoch, epochs grow, controllers agree
//! S2        process_started, promised, leads,  nothing is older than a promise, no epoch is led twice
//!           copied, confirms
//!           acts_upon                          promises are on disk before they are acted upon
//! S3        verify_acknowledgement             every member of the set has the message
//!           verify_confirm, readers::consumed  what consumers may read, and do read, never changes
//!           verify_members, committed          masters wait for all members, versions of sets are compared
//! S4, S5    verify_acknowledgement             there are enough copies, and no other master
//! S5        proof::trusts_lease,               no lease is longer than its controller waits, or comes from a
//!           proof::answers_as_leader           deposed controller leader
//! S6, S14   proof::verify_change, moves        only silent or dead masters are replaced unasked
//! S7        committed, the end                 elected replicas may be elected, and have what is acknowledged
//!           java::verify_java                  the same for RocketMQ's brokers
//! S8        failsafe::goes_on                  a strict master that nothing disturbs acknowledges messages
//! S9        verify_the_end, broker/follow.rs   bytes come where the log ends, logs are the same
//!           history::says                      histories name the epoch of each byte, and end with the log
//! S10       moves::verify_move                 the target of a planned change has everything
//!           moves::may_move,                   during the change no lease counts, and none is granted
//!           controller/requests.rs
//! S11, S12  verify_flush, verify_confirm       what counts is on disk, consumers see whole messages
//! S12       readers::on_readable               no queue offset is given twice
//! S13       readers::serves, offset_told       a new master has the acknowledged topics and offsets
//!           commits, locks, pops, ordered_pops and knows what consumers were told
//! S14       world/end.rs: verify_healing       a set has a master in time, and is whole in time
//! proxy     acknowledged_through_proxy         what a proxy repeats is stored in its order
//! damage    world/damage.rs                    a changed bit reaches no reader, and is repaired
//! archive   archived                           each point can be restored, and has the confirmed log
//! the end   verify_the_end,                    every acknowledged message is there, and was consumed
//!           readers::verify_delivery
//! ```

mod answerer;
mod archived;
mod bytes;
mod commits;
mod disks;
mod end;
mod failsafe;
mod history;
mod java;
mod locks;
mod moves;
mod ordered_pops;
mod pops;
mod proof;
mod proxied;
mod queues;
mod readers;
mod uses;
mod waiting;

pub use answerer::Answerer;
pub use commits::Commit;
pub use ordered_pops::ORDERED_INVISIBLE_MS;
pub use pops::HandOut;
pub use uses::Uses;

use crate::broker::Broker;
use crate::faults::Profile;
use crate::packet::SetId;
use crate::records::{QUEUES, Records};
use bytes::Agreement;
use controller::replicas::BrokerSet;
use proto::{BrokerId, Epoch, Offset};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

#[derive(Clone, Debug)]
pub struct Violation {
    pub rule: &'static str,
    pub what: String,
}

/// What the controllers have committed about the set, at the newest revision that one of them has applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    pub revision: u64,
    pub epoch: Epoch,
    pub master: Option<BrokerId>,
    pub set: BTreeSet<BrokerId>,
    pub set_epoch: i32,
    pub eligible: BTreeSet<BrokerId>,
    /// The controllers do not know which replicas were in sync. The end of the run shows whether they elected the right
    /// one.
    pub in_sync_unknown: bool,
}

/// A check that runs after the event has been handled.
enum PendingCheck {
    /// A master has answered a pop with this message.
    HandsOut {
        message: u32,
        by: pops::HandOut,
    },
    Confirms {
        broker: usize,
        /// The epoch that the broker leads, if it is master.
        master: Option<Epoch>,
        end: Offset,
    },
    Acknowledges {
        broker: usize,
        epoch: Epoch,
        message: u32,
        end: Offset,
    },
    /// The controllers have replaced this replica as provably dead.
    Died {
        id: BrokerId,
        boot_id: Option<String>,
    },
    /// One of RocketMQ's brokers begins an epoch.
    JavaLeads {
        broker: usize,
        epoch: Epoch,
    },
    /// A slave has compared its history with its master's, and has cut its log.
    Compared {
        slave: usize,
        master: usize,
        /// `None` for a slave of RocketMQ's, which does not know the epoch.
        epoch: Option<Epoch>,
    },
    /// The target of a switchover begins its epoch.
    TakesOver {
        broker: usize,
        after: Epoch,
    },
}

/// What is true about one broker set.
pub struct GroundTruth {
    /// Only the first broken rule is kept, because later ones may follow from it.
    pub violation: Option<Violation>,
    /// The set's replicas, as indexes into all brokers.
    replicas: Range<usize>,
    strict: bool,
    sync_flush: bool,
    copies: usize,
    claims: Vec<PendingCheck>,
    /// By epoch: the elected replica, and the broker that led it with the number of its process.
    elected: BTreeMap<Epoch, BrokerId>,
    led: BTreeMap<Epoch, (usize, u32)>,
    revisions: BTreeMap<u64, Committed>,
    /// What masters have proposed: their epoch, the SyncStateSet epoch that it is based on, and the set.
    proposed: BTreeSet<(Epoch, i32, BTreeSet<BrokerId>)>,
    pub newest: Option<Committed>,
    lives: Vec<u32>,
    promised: Vec<Epoch>,
    /// The confirmed records, on which all replicas have to agree.
    confirmed: Records,
    queues: queues::Queues,
    waiting: waiting::Waiting,
    pops: pops::Pops,
    ordered_queues: [ordered_pops::OrderedQueue; QUEUES],
    commits: commits::Commits,
    locks: locks::Locks,
    proxied: proxied::Proxied,
    archived: archived::Archived,
    pub uses: Uses,
    /// By broker: up to which offset its log has been compared with `confirmed`.
    compared: Vec<Offset>,
    agreement: Agreement,
    pub acknowledged: Vec<u32>,
    /// Messages that a replica has answered for their master, or found in its log.
    passed_on: Vec<u32>,
    /// The newest epoch in which a message was acknowledged, the broker that did it, and the end of the last such
    /// message.
    top: Option<(Epoch, usize, Offset)>,
    /// The epoch of the master that last reported to be drained, and when.
    drained: Option<(Epoch, u64)>,
    /// Acknowledged messages in the order in which the clients learned of it.
    pub heard: Vec<u32>,
    pub elections: u64,
    /// Epochs that began with a planned change (S10).
    planned: BTreeSet<Epoch>,
    /// Replicas that the controllers removed from the set without their master: dead ones, and those that may have lost
    /// messages.
    removed: BTreeSet<BrokerId>,
    /// Replicas whose disks are lost.
    pub gone: BTreeSet<BrokerId>,
    readers: readers::Readers,
    proof: proof::Proof,
    proof_of_death: bool,
    pub java: java::JavaTerms,
    /// When a message was last acknowledged, in microseconds.
    acknowledged_at: u64,
}

impl GroundTruth {
    pub fn new(profile: &Profile, set: SetId) -> GroundTruth {
        let (replicas, brokers, copies) = (profile.brokers_of(set), profile.brokers(), profile.copies);
        GroundTruth {
            replicas,
            violation: None,
            strict: copies == 0,
            sync_flush: profile.sync_flush,
            copies,
            claims: Vec::new(),
            elected: BTreeMap::new(),
            led: BTreeMap::new(),
            revisions: BTreeMap::new(),
            proposed: BTreeSet::new(),
            newest: None,
            lives: vec![0; brokers],
            promised: vec![Epoch(0); brokers],
            confirmed: Records::default(),
            queues: queues::Queues::default(),
            waiting: waiting::Waiting::default(),
            pops: pops::Pops::default(),
            ordered_queues: Default::default(),
            commits: commits::Commits::default(),
            locks: locks::Locks::default(),
            proxied: proxied::Proxied::default(),
            archived: archived::Archived::default(),
            uses: Uses::default(),
            compared: vec![0; brokers],
            agreement: Agreement::new(brokers),
            acknowledged: Vec::new(),
            passed_on: Vec::new(),
            top: None,
            drained: None,
            heard: Vec::new(),
            elections: 0,
            planned: BTreeSet::new(),
            removed: BTreeSet::new(),
            gone: BTreeSet::new(),
            readers: readers::Readers::default(),
            proof: proof::Proof::default(),
            proof_of_death: profile.proof_of_death,
            java: java::JavaTerms::default(),
            acknowledged_at: 0,
        }
    }

    pub fn fail(&mut self, rule: &'static str, what: String) {
        self.violation.get_or_insert(Violation { rule, what });
    }

    // ---- what brokers do

    /// S2: the promises of earlier processes bind the new one.
    pub fn process_started(&mut self, broker: usize, life: u32, bound_by: Epoch) {
        self.lives[broker] = life;
        let promised = self.promised[broker];
        if bound_by < promised {
            self.fail("S2", format!("B{} starts and has forgotten its promise of epoch {promised}", broker + 1));
        }
    }

    /// S2: a promise outlives the process that made it.
    pub fn promised(&mut self, broker: usize, epoch: Epoch) {
        self.acts(broker, epoch, "promises itself");
        self.promised[broker] = self.promised[broker].max(epoch);
    }

    /// S2: a promise is on disk before it is acted upon.
    pub fn acts_upon(&mut self, broker: usize, epoch: Epoch, on_disk: Epoch) {
        if on_disk < epoch {
            let why = format!("B{} acts upon epoch {epoch}, its disk knows of {on_disk}", broker + 1);
            self.fail("S2", why);
        }
    }

    /// S1 and S2: only one process leads an epoch, and only once.
    pub fn leads(&mut self, broker: usize, epoch: Epoch) {
        let now = (broker, self.lives[broker]);
        if let Some(before) = self.led.insert(epoch, now) {
            match before.0 == broker {
                true if before.1 != now.1 => self.fail("S2", format!("B{} resumes epoch {epoch}", broker + 1)),
                true => {}
                false => self.fail("S1", format!("B{} and B{} lead epoch {epoch}", before.0 + 1, broker + 1)),
            }
        }
        self.acts(broker, epoch, "leads");
        self.java_is_followed(epoch);
        if self.planned.contains(&epoch) {
            self.claims.push(PendingCheck::TakesOver { broker, after: epoch.previous() });
        }
    }

    /// S2: a slave has received bytes from the master of this epoch.
    pub fn copied(&mut self, broker: usize, epoch: Epoch) {
        self.acts(broker, epoch, "takes bytes");
    }

    fn acts(&mut self, broker: usize, epoch: Epoch, does: &str) {
        let promised = self.promised[broker];
        if epoch < promised {
            self.fail("S2", format!("B{} {does} at epoch {epoch}, it has promised {promised}", broker + 1));
        }
    }

    pub fn confirms(&mut self, broker: usize, master: Option<Epoch>, end: Offset) {
        if let Some(epoch) = master {
            self.acts(broker, epoch, "confirms");
        }
        self.claims.push(PendingCheck::Confirms { broker, master, end });
    }

    pub fn acknowledges(&mut self, now: u64, broker: usize, epoch: Option<Epoch>, message: u32, end: Offset) {
        self.acknowledged_at = now;
        match epoch {
            Some(epoch) => self.claims.push(PendingCheck::Acknowledges { broker, epoch, message, end }),
            None => self.fail("S2", format!("B{} acknowledges and is not master", broker + 1)),
        }
    }

    pub fn proposes(&mut self, epoch: Epoch, version: i32, set: &BTreeSet<BrokerId>) {
        self.proposed.insert((epoch, version, set.clone()));
    }

    // ---- what controllers do

    /// S1: epochs grow and have one master, and all controllers apply the same.
    pub fn committed(&mut self, controller: usize, set: &BrokerSet) {
        if let Err(why) = set.check() {
            self.fail("S1", format!("C{} has applied an impossible state: {why}", controller + 1));
        }
        if self.newest.as_ref().is_none_or(|newest| newest.revision < set.revision) {
            self.verify_changes(set);
        }
        let it = Committed {
            revision: set.revision,
            epoch: set.master_epoch,
            master: set.master,
            set: set.sync_state_set.clone(),
            set_epoch: set.sync_state_set_epoch,
            eligible: set.eligible.clone(),
            in_sync_unknown: set.compares_logs(),
        };
        if let Some(known) = self.revisions.get(&it.revision) {
            if *known != it {
                self.fail("Raft", format!("C{} applied {it:?}, another one {known:?}", controller + 1));
            }
            return;
        }
        if let Some(master) = it.master {
            let before = self.elected.insert(it.epoch, master);
            if before.is_none() {
                self.elections += 1;
            }
            if let Some(before) = before.filter(|it| *it != master) {
                self.fail("S1", format!("epoch {} has masters {before} and {master}", it.epoch));
            }
            if before.is_none() {
                self.claim_reason(set);
                self.verify_elected(master, it.epoch);
            }
        }
        if let Some(newest) = self.newest.as_ref().filter(|newest| newest.revision < it.revision) {
            let (was, is) = ((newest.epoch, newest.set_epoch), (it.epoch, it.set_epoch));
            // S7: the set is as before an election whose winner could not begin its epoch.
            let is_withdrawn = it.master.is_none() && newest.master.is_some() && !self.led.contains_key(&it.epoch);
            // S7: until an epoch has begun, any replica may lead. So the controllers admit each new one.
            let is_unused = it.master.is_none() && self.led.is_empty() && !self.java.has_led();
            let grows = !it.set.is_subset(&newest.set) && !is_withdrawn && !is_unused;
            if is.0 < was.0 || is.1 < was.1 {
                self.fail("S1", format!("epochs go back from {was:?} to {is:?}"));
            } else if is == (was.0, was.1 + 1) && grows && !self.proposed.contains(&(is.0, was.1, it.set.clone())) {
                let why = format!("nobody proposed {:?} over version {} of epoch {}", it.set, was.1, was.0);
                self.fail("S3", why);
            }
        }
        self.readers.may_repeat |= it.in_sync_unknown;
        if self.newest.as_ref().is_none_or(|newest| newest.revision < it.revision) {
            self.newest = Some(it.clone());
        }
        self.revisions.insert(it.revision, it);
    }

    /// S7: the elected replica was a member, or is known to lack nothing.
    fn verify_elected(&mut self, master: BrokerId, epoch: Epoch) {
        let Some(before) = self.newest.as_ref().filter(|it| it.epoch > Epoch(0) && !it.in_sync_unknown) else { return };
        if !before.set.contains(&master) && !before.eligible.contains(&master) {
            let why =
                format!("replica {master} is elected at epoch {epoch}, of {:?} and {:?}", before.set, before.eligible);
            self.fail("S7", why);
        }
    }

    /// The controllers begin a new log. What brokers have promised and led still counts.
    pub fn controllers_forget(&mut self) {
        self.revisions.clear();
        // New controllers cannot know the ids of lost disks, and may give them again.
        self.gone.clear();
        self.newest = None;
        self.proof.forget_leader();
        self.readers.may_repeat = true;
    }

    pub fn controllers_remove(&mut self, ids: impl IntoIterator<Item = BrokerId>) {
        self.removed.extend(ids);
    }

    // ---- pending checks

    fn of<'a>(&self, brokers: &'a [Broker]) -> &'a [Broker] {
        &brokers[self.replicas.clone()]
    }

    /// Whether Baton promises what this broker confirms. A slave has promised the epoch of the master that it follows.
    fn is_promised(&self, broker: usize, master: Option<Epoch>) -> bool {
        self.java.promises(master.unwrap_or(self.promised[broker]))
    }

    /// Runs the pending checks. Called after every event.
    pub fn verify(&mut self, brokers: &mut [Broker]) {
        if self.claims.is_empty() {
            return;
        }
        for broker in &mut brokers[self.replicas.clone()] {
            let unchanged = std::mem::replace(&mut broker.disk.unjudged, Offset::MAX);
            if unchanged < Offset::MAX {
                self.compared[broker.index] = self.compared[broker.index].min(unchanged);
                self.agreement.forget(broker.index, unchanged);
            }
        }
        for claim in std::mem::take(&mut self.claims) {
            match claim {
                PendingCheck::Confirms { broker, master, end } if self.strict && self.is_promised(broker, master) => {
                    self.verify_confirm(&brokers[broker], master, end);
                    self.verify_members(&brokers[broker], master);
                }
                PendingCheck::Confirms { .. } => {}
                PendingCheck::Acknowledges { epoch, .. } if !self.java.promises(epoch) => {}
                PendingCheck::Acknowledges { broker, epoch, message, end } => {
                    self.verify_flush(brokers, broker, epoch, end);
                    self.verify_acknowledgement(brokers, broker, epoch, end);
                    self.acknowledged.push(message);
                    self.acknowledged_to_remade(message);
                    // A late acknowledgement of an older epoch has no part in a planned change of this one.
                    if self.top.is_none_or(|it| it.0 <= epoch) {
                        let before = self.top.filter(|it| it.0 == epoch).map_or(0, |it| it.2);
                        self.top = Some((epoch, broker, before.max(end)));
                    }
                }
                PendingCheck::HandsOut { message, by } => self.verify_hand_out(message, by),
                PendingCheck::Died { id, boot_id } => self.verify_death(brokers, id, boot_id.as_deref()),
                PendingCheck::JavaLeads { broker, epoch } => self.verify_java(brokers, broker, epoch),
                PendingCheck::Compared { slave, master, epoch } => {
                    self.verify_comparison(&brokers[slave], &brokers[master], epoch);
                }
                PendingCheck::TakesOver { broker, after } => self.verify_move(brokers, broker, after),
            }
        }
    }
}
