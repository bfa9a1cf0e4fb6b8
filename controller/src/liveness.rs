//! Decides which replicas are alive, as one controller sees it, and what follows: probes, elections, removals of dead
//! members, repeated notifications. Begin with [`Liveness::step`].
//!
//! Pure: the time comes in as `now` (monotonic milliseconds), and every effect goes out as an [`Output`]. Nothing here
//! survives a restart. Each controller keeps its own table up to date, because brokers send heartbeats to all of them.
//!
//! A lost event delays a reaction, but never cancels it (S14). Each event of a set leads to `reconcile`, and so does
//! the end of `review_interval`. This function compares the desired with the actual state of the set. It proposes again
//! what is missing, at a limited rate.
//!
//! ```text
//! alive     connection open, heard within its timeout
//! suspect   connection closed: its addresses are probed until it heartbeats again, one refuses, or its timeout is over
//! dead      connection closed and refused (S6) · nothing healthy heard for its timeout (S5, S14)
//! ```
//! A firewall that begins to reject also closes and refuses. So a relaxed master stays suspect until its lease is over.
//! A strict master that nobody hears may be replaced before its timeout, see `suspicion`.

mod election_backoff;
mod failback;
pub(crate) mod lag;
mod latency;
mod lost_metadata;
mod pace;
mod reconcile;
mod replica_health;
mod replica_status;
mod suspicion;

pub use election_backoff::IndirectHeartbeat;
pub use latency::{Latencies, Latency};
pub use lost_metadata::LastRole;
pub(crate) use lost_metadata::version_limit;
pub use pace::Pace;
pub use replica_status::{Heartbeat, Profile, RaftLease, ReplicaStatus};
pub use suspicion::{Inquiry, InquiryResult, Testimony};

use election_backoff::{ElectionBackoff, IndirectCheck};
use failback::{FailbackCandidate, Failbacks, MastersByHost};
use lost_metadata::{NO_ID, Unregistered};
use replica_status::ProbeState;
use suspicion::Suspicion;

use crate::replicas::{BrokerSet, Candidate, Cause, FAILED_DISK_AGE, Register, UncleanElection};
use proto::body::Slowness;
use proto::{BrokerId, Epoch, Millis, Offset};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// An event for [`Liveness::step`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The first output is exactly one [`Output::Answer`].
    Heartbeat(Heartbeat),
    Closed {
        connection: u64,
    },
    /// `attempt` is that of the [`Output::Probe`] which this answers.
    Probed {
        broker_set: String,
        id: BrokerId,
        attempt: u64,
        result: Probed,
    },
    /// The address that [`Output::Reach`] named accepted a connection.
    Reached {
        broker_set: String,
        id: BrokerId,
        address: String,
    },
    /// The other controllers' answers to [`Output::CheckIndirectly`].
    IndirectlyChecked {
        broker_set: String,
        id: BrokerId,
        heard: Vec<IndirectHeartbeat>,
    },
    /// The answers to [`Output::AskWitnesses`].
    Testified(Inquiry, Testimony),
    /// A replica has registered in a set without a master, and `last_role` is what its process has reported.
    Registered {
        broker_set: String,
        id: BrokerId,
        /// The set's epoch after the registration.
        master_epoch: Epoch,
        last_role: Option<LastRole>,
    },
    /// A replica that has promised this epoch has lost its identity file, and asks for a new id.
    LostId {
        broker_set: String,
        epoch: Epoch,
    },
    /// A replica asks for an id. Its log is from before it had controllers, and ends at this offset.
    OlderMessages {
        broker_set: String,
        end: i64,
    },
    /// The replicated state of a set has changed. After a snapshot this event comes once for every set.
    View(Arc<BrokerSet>),
    Removed {
        broker_set: String,
    },
    /// This controller leads and has applied everything committed before its term.
    Leading,
    Following,
    /// This process stood still for so long that it may have missed the heartbeats of living masters.
    StoodStill,
    /// A planned change of this set's master begins. The master gets no lease until the change is decided, because the
    /// election does not wait for one (S10).
    SwitchoverBegan {
        broker_set: String,
    },
    /// The move that [`Output::FailBack`] asked for has ended, with or without success.
    FailbackEnded {
        broker_set: String,
    },
    /// The outcome of one [`Output::Elect`], [`Output::RemoveDead`] or planned change is known.
    ProposalDecided {
        broker_set: String,
    },
    Tick,
}

/// What a replica's addresses answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probed {
    /// Every address accepted a connection.
    Alive,
    /// The kernel of a host refused one address, because no process listens there.
    Refused,
    /// An address is unreachable or silent, which proves nothing.
    Unknown,
}

/// What the caller does, in this order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// The answer to a heartbeat. `lease` is `None` unless this controller leads under a valid Raft lease. It is 0 for
    /// a replica that is not master, or is about to be replaced.
    Answer {
        lease: Option<Millis>,
        /// False if another process is registered for this replica. The sender must register again.
        registered: bool,
        master_epoch: Option<Epoch>,
        sync_state_set_epoch: Option<i32>,
        /// The interval for a sender that leaves its pace to this controller.
        interval: Option<Millis>,
    },
    /// Connect to these addresses of one process. One refusal proves its death (S6): only the process itself holds its
    /// HA address, while its supervisor may hold the other one.
    Probe {
        broker_set: String,
        id: BrokerId,
        attempt: u64,
        addresses: Vec<String>,
    },
    /// Check whether this live replica's address can be reached from here. Otherwise its refusal proves nothing,
    /// because a firewall refuses as well.
    Reach {
        broker_set: String,
        id: BrokerId,
        address: String,
    },
    /// Propose an election. `detected` is when its cause was first seen.
    Elect {
        broker_set: String,
        expect: (Option<BrokerId>, Epoch),
        cause: Cause,
        alive: Vec<Candidate>,
        detected: Millis,
    },
    /// Propose this epoch for a set with lost metadata. Its replicas report the epoch, or its `master` does.
    ReportEpoch {
        broker_set: String,
        epoch: Epoch,
        master: Option<BrokerId>,
    },
    RemoveDead {
        broker_set: String,
        ids: BTreeSet<BrokerId>,
        master_epoch: Epoch,
        sync_state_set_epoch: i32,
    },
    /// Move mastership by a switchover (S10): to the preferred replica, or away from a master with this `slowness`.
    FailBack {
        broker_set: String,
        from: BrokerId,
        to: BrokerId,
        slowness: Option<Slowness>,
    },
    /// Ask the other controllers when they heard this master last.
    CheckIndirectly {
        broker_set: String,
        id: BrokerId,
    },
    /// Ask whether anybody hears a master whose heartbeats are overdue.
    AskWitnesses(Inquiry),
    /// Transfer the controllers' leadership to this address. That controller hears more masters than this one, and the
    /// masters can stay.
    TransferLeadership {
        to: String,
    },
    /// The master has changed so often that automatic elections wait, for `wait` milliseconds.
    Flapping {
        broker_set: String,
        changes: usize,
        wait: Millis,
    },
    /// Tell this replica who is master. It may not know yet.
    Notify {
        broker_set: String,
        id: BrokerId,
    },
}

/// Settings that `config.rs` explains. All times are in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    pub unclean: UncleanElection,
    /// Whether a refused connection proves a death (S6). Off where a proxy answers in the broker's place.
    pub proof_of_death: bool,
    /// A replica whose disk took no write for this long counts as not heard (S14).
    pub disk_stall: Millis,
    /// The timeout of a replica that has not reported its own.
    pub default_timeout: Millis,
    pub review_interval: Millis,
    /// How long a leader that was wrongly taken for dead may grant leases beside its successor (S5, S6).
    pub leader_overlap: Millis,
    /// Wall clock minus monotonic clock at present: pauses end by the wall clock (S10).
    pub wall_ahead: i64,
    /// How long a silent master is kept at most because another controller hears it. 0 switches this off.
    pub indirect_check_wait: Millis,
    /// Elections wait when a set's master has changed automatically this often within the window. 0 switches this off.
    pub flap_changes: usize,
    pub flap_window: Millis,
    /// See [`crate::Config::dledger_brokers`].
    pub dledger_brokers: usize,
    /// How long a replica must be preferred to the master before it takes over. `None`: it never does.
    pub preferred_delay: Option<Millis>,
}

/// The table of all sets and their replicas. One task owns it.
pub struct Liveness {
    pub settings: Settings,
    unregistered: Unregistered,
    /// From when on only this controller grants leases. That is a moment after it has begun to lead.
    leading_since: Option<Millis>,
    /// No master is suspected before this time, because this controller has stood still.
    suspects_from: Millis,
    sets: BTreeMap<String, MonitoredSet>,
    /// The replicas that speak over each connection. A broker container has several.
    connections: BTreeMap<u64, BTreeSet<(String, BrokerId)>>,
    /// When each set is reconciled next, at the latest.
    deadlines: BTreeSet<(Millis, String)>,
    hosts: MastersByHost,
    failbacks: Failbacks,
    pub(crate) lags: lag::Lags,
    /// How many elections, removals and planned changes of this controller may still be committed, for each set. Its
    /// master gets no lease meanwhile (S5).
    pending_proposals: BTreeMap<String, usize>,
    /// How many masters this controller hears, and until when that count is valid.
    hears: Cell<(Millis, usize)>,
    /// When this leader last offered its leadership to a controller that hears more masters.
    handed_over: Option<Millis>,
}

/// What this controller knows of one set.
struct MonitoredSet {
    view: Arc<BrokerSet>,
    statuses: BTreeMap<BrokerId, ReplicaStatus>,
    /// When to reconcile the set again, at the latest.
    due: Millis,
    proposed: Option<ProposalRetry>,
    /// When the master or its epoch last changed.
    master_changed: Millis,
    /// Since when the controllers wait for the logs, if the set's metadata is lost: when the last replica came.
    logs_awaited_since: Millis,
    /// The replicas that have begun this wait anew.
    arrived: BTreeSet<BrokerId>,
    /// Last epoch and end of the logs of learners, and of disks that took no writes, by this wait's last heartbeats.
    unelectable_logs: BTreeMap<BrokerId, (Epoch, Offset)>,
    /// What the replicas have reported, by the set's epoch at their registration. It counts only during that epoch.
    last_roles: BTreeMap<BrokerId, (Epoch, LastRole)>,
    /// Whether a replica with a past was heard, and had not registered, when the set was last reconciled.
    has_unregistered: bool,
    /// Whether a master's heartbeat has fitted the view since this controller started. Its state was not out of date
    /// then.
    was_current: bool,
    /// Until when an unclean election waits for the first heartbeat of each replica that has registered a new process.
    /// Each gets this time once between two masters.
    restarted: BTreeMap<BrokerId, Millis>,
    indirect_check: IndirectCheck,
    suspicion: Suspicion,
    election_backoff: ElectionBackoff,
    failback: Option<FailbackCandidate>,
    /// No master is replaced for its slowness before this time.
    keeps_slow_master_until: Millis,
}

/// What has changed in a view, as far as brokers must be notified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ViewChange {
    None,
    Master,
    /// Only the members have changed, and the master has to know.
    SyncStateSet,
}

/// When the last proposal is repeated, if nothing has changed by then.
#[derive(Clone, Copy)]
struct ProposalRetry {
    retry_at: Millis,
    backoff: Millis,
    /// When the reason was first seen.
    detected: Millis,
}

impl Liveness {
    pub fn new(settings: Settings) -> Liveness {
        Liveness {
            settings,
            unregistered: Unregistered::default(),
            leading_since: None,
            suspects_from: 0,
            sets: BTreeMap::new(),
            connections: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            hosts: MastersByHost::default(),
            failbacks: Failbacks::default(),
            lags: lag::Lags::default(),
            pending_proposals: BTreeMap::new(),
            hears: Cell::default(),
            handed_over: None,
        }
    }

    pub fn step(&mut self, now: Millis, input: Input, out: &mut Vec<Output>) {
        let before = out.len();
        self.notice_stall(now);
        match input {
            Input::Heartbeat(it) => self.on_heartbeat(now, it, out),
            Input::Closed { connection } => self.on_closed(now, connection, out),
            Input::Probed { broker_set, id, attempt, result } => {
                self.on_probed(now, &broker_set, id, (attempt, result), out)
            }
            Input::Reached { broker_set, id, address } => self.on_reached(now, &broker_set, id, address, out),
            Input::IndirectlyChecked { broker_set, id, heard } => {
                self.on_indirect_check(now, &broker_set, id, heard, out)
            }
            Input::Testified(inquiry, testimony) => self.on_testimony(now, &inquiry, testimony, out),
            Input::Registered { broker_set, id, master_epoch, last_role } => {
                self.on_registered(now, &broker_set, id, last_role.map(|it| (master_epoch, it)), out)
            }
            Input::LostId { broker_set, epoch } => self.unregistered.add(now, (broker_set, NO_ID), epoch),
            Input::OlderMessages { broker_set, end } => self.unregistered.add_older_log(now, broker_set, end),
            Input::View(view) => self.on_view(now, view, out),
            Input::Removed { broker_set } => self.on_removed(&broker_set),
            Input::Leading => self.on_leading(now, out),
            Input::Following => self.on_following(),
            // S5: silence counts from now on only.
            Input::StoodStill => self.leading_since = self.leading_since.map(|it| it.max(now)),
            Input::SwitchoverBegan { broker_set } => self.on_proposed(&broker_set),
            Input::FailbackEnded { broker_set } => self.on_failback_ended(now, &broker_set, out),
            Input::ProposalDecided { broker_set } => self.on_proposal_decided(&broker_set),
            Input::Tick => self.on_tick(now, out),
        }
        for output in &out[before..] {
            if let Output::Elect { broker_set, .. } | Output::RemoveDead { broker_set, .. } = output {
                self.on_proposed(broker_set);
            }
        }
    }

    /// When [`Input::Tick`] is needed next. `None` on a follower.
    pub fn next_due(&self) -> Option<Millis> {
        self.leading_since.and(self.deadlines.first()).map(|it| it.0)
    }

    /// The live replicas of a set as candidates for an election, in id order.
    pub fn candidates(&self, now: Millis, broker_set: &str) -> Vec<Candidate> {
        self.sets.get(broker_set).map(|it| it.candidates(now, self.leading_since)).unwrap_or_default()
    }

    /// The learners that no election waits for: another replica has a log that is at least as new.
    pub fn learners(&self, broker_set: &str) -> Vec<BrokerId> {
        self.sets.get(broker_set).map(MonitoredSet::learners).unwrap_or_default()
    }

    /// The replicas that this controller has heard within their timeouts. RocketMQ's liveness table has the same.
    pub fn heard(&self, now: Millis, broker_set: &str) -> BTreeSet<BrokerId> {
        let statuses = self.sets.get(broker_set).into_iter().flat_map(|it| &it.statuses);
        statuses.filter(|it| it.1.is_fresh(now, None)).map(|it| *it.0).collect()
    }

    /// Whether a replica counts as alive. For a new leader a replica that it has not heard yet is alive until its
    /// timeout has passed (S5).
    pub fn is_alive(&self, now: Millis, broker_set: &str, id: BrokerId) -> bool {
        self.sets.get(broker_set).is_some_and(|it| it.is_alive(now, self.leading_since, id))
    }

    /// Whether slaves can follow the set's master: it is alive, or its disk has only lost something. A slave that has
    /// copied everything can then succeed it.
    pub fn can_be_followed(&self, now: Millis, broker_set: &str, master: BrokerId) -> bool {
        self.is_alive(now, broker_set, master) || self.has_damaged_master(now, broker_set)
    }

    /// Whether the set's master takes writes, and only counts as failed because its disk has lost something.
    pub fn has_damaged_master(&self, now: Millis, broker_set: &str) -> bool {
        self.sets.get(broker_set).is_some_and(|it| it.has_damaged_master(now))
    }

    /// What `allowed` means at present for an election of this set that nobody has chosen.
    pub fn unclean(&self, now: Millis, broker_set: &str, allowed: UncleanElection) -> UncleanElection {
        self.sets.get(broker_set).map_or(allowed, |it| it.unclean(now, allowed))
    }

    /// Whether the replica's heartbeats say that it will never write again.
    pub fn has_failed(&self, broker_set: &str, id: BrokerId) -> bool {
        self.status(broker_set, id).and_then(|it| it.stalled).is_some_and(|it| it >= FAILED_DISK_AGE)
    }

    /// Until when the set's master may still acknowledge messages that `chosen` lacks. `None` if it cannot: it is
    /// proven dead, or acknowledges only what its whole set has (S3).
    ///
    /// The previous leader may have granted a lease until this controller began to lead. If [`Input::Leading`] has not
    /// arrived yet, the lease counts from now.
    pub fn lease_until(&self, now: Millis, broker_set: &str, chosen: BrokerId) -> Option<Millis> {
        let (_, status) = self.leased_master(broker_set).filter(|(id, it)| *id != chosen && !it.is_proven_dead())?;
        status.lease_until(Some(self.leads_alone_from(now)))
    }

    /// When the previous leader has certainly stopped granting leases (S5).
    pub fn leads_alone_from(&self, now: Millis) -> Millis {
        self.leading_since.unwrap_or(now + self.settings.leader_overlap)
    }

    /// The set's master, if only its lease keeps it from acknowledging beside a successor (S4).
    fn leased_master(&self, broker_set: &str) -> Option<(BrokerId, &ReplicaStatus)> {
        let view = self.view(broker_set)?;
        let master = view.master?;
        // RocketMQ's own brokers know no lease: waiting would not make them stop.
        view.replicas.get(&master).filter(|it| it.is_baton())?;
        Some((master, self.status(broker_set, master).filter(|it| it.profile == Profile::Relaxed)?))
    }

    /// `minInSyncReplicas`, as the replica's heartbeats report it.
    pub fn min_in_sync(&self, broker_set: &str, id: BrokerId) -> Option<i32> {
        self.status(broker_set, id)?.min_in_sync
    }

    /// The address of another process that speaks for this id over an open connection. Two brokers may have one
    /// identity file. Or the registration is a late one of an earlier process, which looks like that of an older store.
    ///
    /// `refused_for`: for how long the registering process has been refused. If the other one has lived on meanwhile,
    /// it keeps the id beyond its death, because its store has messages that this one lacks (S7).
    pub fn taken_by(&self, now: Millis, register: &Register, refused_for: Millis) -> Option<String> {
        let status = self.status(&register.broker_set, register.id)?;
        let other = status.boot_id != register.boot_id && (status.address != register.address || register.has_lost);
        let is_live = status.connection.is_some() && status.is_fresh(now, None);
        // The last heartbeat of a dead process may arrive late.
        let has_lived_on = status.heard.is_some_and(|it| refused_for > now.saturating_sub(it) + status.timeout);
        // After a restart of this controller, the refused process may reach it before the other one.
        let is_awaited = status.heard.is_none() && status.is_fresh(now, self.leading_since.or(Some(now)));
        (other && (is_live || has_lived_on || (is_awaited && refused_for > 0))).then(|| status.address.clone())
    }

    pub fn sets(&self) -> impl Iterator<Item = (&Arc<BrokerSet>, &BTreeMap<BrokerId, ReplicaStatus>)> {
        self.sets.values().map(|it| (&it.view, &it.statuses))
    }

    pub fn view(&self, broker_set: &str) -> Option<&Arc<BrokerSet>> {
        self.sets.get(broker_set).map(|it| &it.view)
    }

    /// What this controller has heard of a replica's process.
    pub fn status(&self, broker_set: &str, id: BrokerId) -> Option<&ReplicaStatus> {
        self.sets.get(broker_set)?.statuses.get(&id)
    }

    fn on_heartbeat(&mut self, now: Millis, heartbeat: Heartbeat, out: &mut Vec<Output>) {
        let sets = self.sets.len();
        let Some(set) = self.sets.get_mut(&heartbeat.broker_set) else {
            // The controllers have erased or forgotten this set, so its replica must register again.
            self.unregistered.heard(now, &heartbeat);
            let (lease, registered) = (None, self.leading_since.is_none());
            return out.push(Output::Answer {
                lease,
                registered,
                master_epoch: None,
                sync_state_set_epoch: None,
                interval: None,
            });
        };
        let is_master = set.view.master == Some(heartbeat.id) && set.speaks_for_registered(&heartbeat);
        if is_master && heartbeat.max_offset >= 0 {
            self.lags.on_master(now, &heartbeat.broker_set, heartbeat.id, heartbeat.max_offset);
        }
        let has_new_deadline = is_master && set.suspicion.on_heartbeat(now, &heartbeat);
        let interval = match is_master {
            true if set.view.sync_state_set.len() > 1 => pace::of_master,
            true => pace::of_lone_master,
            false => pace::of_slave,
        };
        let interval = heartbeat.pace.map(|_| interval(sets, heartbeat.timeout));
        let lease = self.leading_since.filter(|_| heartbeat.raft_lease == RaftLease::Held);
        let lease = lease.map(|_| match self.pending_proposals.contains_key(&heartbeat.broker_set) {
            true => 0,
            false => set.lease(&heartbeat, &self.settings),
        });
        let (master_epoch, sync_state_set_epoch) = (Some(set.view.master_epoch), Some(set.view.sync_state_set_epoch));
        let registered = lease.is_none() || set.speaks_for_registered(&heartbeat);
        out.push(Output::Answer { lease, registered, master_epoch, sync_state_set_epoch, interval });
        if !set.view.replicas.contains_key(&heartbeat.id) {
            self.unregistered.heard(now, &heartbeat);
        }
        if !set.speaks_for_registered(&heartbeat) {
            return;
        }
        self.unregistered.registered(&heartbeat.broker_set, heartbeat.id);
        let key = (heartbeat.broker_set.clone(), heartbeat.id);
        let before = set.statuses.get(&heartbeat.id).and_then(|it| it.connection);
        // The replica has reconnected. The end of its old connection must not count against it.
        if before != Some(heartbeat.connection) {
            before.and_then(|old| self.connections.get_mut(&old)).map(|keys| keys.remove(&key));
            self.connections.entry(heartbeat.connection).or_default().insert(key);
        }
        let must_reconcile = set.on_heartbeat(now, &heartbeat, &self.settings);
        set.reach(now, heartbeat.id, &self.settings, out);
        if self.leading_since.is_some() && set.needs_notice(now, heartbeat.id, heartbeat.epoch) {
            out.push(Output::Notify { broker_set: heartbeat.broker_set.clone(), id: heartbeat.id });
        }
        if must_reconcile || has_new_deadline || set.view.master.is_none() || set.awaits_catch_up(heartbeat.id) {
            self.reconcile(now, &heartbeat.broker_set, out);
        }
    }

    fn on_closed(&mut self, now: Millis, connection: u64, out: &mut Vec<Output>) {
        for (broker_set, id) in self.connections.remove(&connection).unwrap_or_default() {
            let status = self.sets.get_mut(&broker_set).and_then(|it| it.statuses.get_mut(&id));
            if let Some(status) = status.filter(|it| it.connection == Some(connection)) {
                status.on_closed(now);
            }
            self.reconcile(now, &broker_set, out);
        }
    }

    fn on_probed(&mut self, now: Millis, broker_set: &str, id: BrokerId, result: (u64, Probed), out: &mut Vec<Output>) {
        let proof_from = self.leased_master(broker_set).filter(|it| it.0 == id);
        let proof_from = proof_from.map_or(0, |it| it.1.lease_surely_over(self.leads_alone_from(now)));
        if let Some(status) = self.sets.get_mut(broker_set).and_then(|it| it.statuses.get_mut(&id)) {
            status.on_probed(now, result, proof_from);
        }
        self.reconcile(now, broker_set, out);
    }

    fn on_reached(&mut self, now: Millis, broker_set: &str, id: BrokerId, address: String, out: &mut Vec<Output>) {
        let Some(status) = self.sets.get_mut(broker_set).and_then(|it| it.statuses.get_mut(&id)) else { return };
        status.on_reached(address);
        // The replica may have died in between.
        if status.connection.is_none() && status.probe == ProbeState::Idle {
            status.probe_again(now);
            self.reconcile(now, broker_set, out);
        }
    }

    fn on_view(&mut self, now: Millis, view: Arc<BrokerSet>, out: &mut Vec<Output>) {
        let name = view.name.clone();
        let before = self.view(&name).cloned();
        self.hosts.moved(before.as_ref().and_then(|it| it.master_host()), view.master_host());
        let change = match self.sets.get_mut(&name) {
            Some(set) => set.renew(now, view, &self.settings),
            None => {
                self.sets.insert(name.clone(), MonitoredSet::new(now, view));
                ViewChange::None
            }
        };
        self.announce(now, &name, change, out);
        if change == ViewChange::Master {
            self.back_off(now, &name, out);
        }
        self.reconcile(now, &name, out);
    }

    /// Notifies the live replicas of a committed change. A replica that misses it is notified again (see
    /// `needs_notice`).
    fn announce(&mut self, now: Millis, broker_set: &str, change: ViewChange, out: &mut Vec<Output>) {
        let tells = |it: &&mut MonitoredSet| it.view.master.is_some() || it.view.compares_logs();
        let Some(set) = self.sets.get_mut(broker_set).filter(|_| self.leading_since.is_some()).filter(tells) else {
            return;
        };
        for (id, status) in &mut set.statuses {
            let concerned = match change {
                ViewChange::None => false,
                // RocketMQ's brokers are not told of an epoch without a master.
                ViewChange::Master => {
                    status.is_fresh(now, self.leading_since) && (set.view.master.is_some() || status.boot_id.is_some())
                }
                ViewChange::SyncStateSet => set.view.master == Some(*id),
            };
            if concerned {
                status.notified = now;
                out.push(Output::Notify { broker_set: broker_set.to_owned(), id: *id });
            }
        }
    }

    fn on_removed(&mut self, broker_set: &str) {
        self.lags.forget(broker_set);
        if let Some(set) = self.sets.remove(broker_set) {
            self.deadlines.remove(&(set.due, broker_set.to_owned()));
            self.hosts.moved(set.view.master_host(), None);
        }
    }

    /// Gives every master one full timeout from now, before silence can replace it (S5). Probes replicas without a
    /// connection at once.
    fn on_leading(&mut self, now: Millis, out: &mut Vec<Output>) {
        self.leading_since = Some(now + self.settings.leader_overlap);
        self.forget_failbacks();
        for set in self.sets.values_mut() {
            set.proposed = None;
            // What the other controllers have answered in an earlier term is out of date.
            set.indirect_check = Default::default();
            for status in set.statuses.values_mut() {
                status.probe_again(now);
            }
        }
        for name in self.sets.keys().cloned().collect::<Vec<_>>() {
            // The previous leader may have died after it committed a change and before it notified the replicas.
            let recent = self.sets.get(&name).is_some_and(|it| now <= it.master_changed + reconcile::NOTIFY_FOR);
            self.announce(now, &name, if recent { ViewChange::Master } else { ViewChange::None }, out);
            self.reconcile(now, &name, out);
        }
    }

    fn on_following(&mut self) {
        self.leading_since = None;
        self.forget_failbacks();
        for set in self.sets.values_mut() {
            set.proposed = None;
        }
    }

    /// Counts one proposal more that may still be committed. Until it is decided, the set's master gets no lease (S5).
    fn on_proposed(&mut self, broker_set: &str) {
        *self.pending_proposals.entry(broker_set.to_owned()).or_default() += 1;
    }

    /// Counts one proposal less that may still be committed. After the last one the set's master gets leases again.
    fn on_proposal_decided(&mut self, broker_set: &str) {
        if let Some(count) = self.pending_proposals.get_mut(broker_set) {
            *count -= 1;
            if *count == 0 {
                self.pending_proposals.remove(broker_set);
            }
        }
    }

    fn on_tick(&mut self, now: Millis, out: &mut Vec<Output>) {
        while let Some((_, name)) =
            self.deadlines.first().filter(|it| it.0 <= now && self.leading_since.is_some()).cloned()
        {
            self.reconcile(now, &name, out);
        }
    }
}

#[cfg(test)]
mod tests;
