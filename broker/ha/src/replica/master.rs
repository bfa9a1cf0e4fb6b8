//! The master's side of replication: what each slave has, which slaves belong to the SyncStateSet, and what may be
//! acknowledged (S3, S4).
//!
//! ```text
//! log  ───────────────────────────────▶ own end (flushed with SYNC_FLUSH, S11)
//!            ▲ confirm offset: the required replicas have the log up to here; never goes back at one epoch
//! ```
//! [`Acknowledgement`] says which replicas are required:
//! - Strict (`AllInSyncStateSet`): all members of the *maximal* SyncStateSet, connected or not. These are the committed
//!   members, and those of each proposal that the controllers may commit or have committed.
//! - Relaxed (`InSyncReplicas`): a number of members, while the master has a lease (S4). Without a lease the maximal
//!   set is required, too.

mod spares;

pub use spares::Neighbourhood;

use crate::Acknowledgement;
use crate::replica::lease::Lease;
use crate::replica::maximal_set::SetSize;
use crate::replica::metadata_reports::MetadataState;
use crate::replica::slave_probes::{SlaveProbe, Suspicion};
use crate::replica::sync_state_set::{CommittedSet, ProposalOutcome, SyncStateSetTracker};
use proto::ha::SlaveKind;
use proto::{BrokerId, Epoch, Millis, Offset};
use spares::Spares;
use std::collections::{BTreeMap, BTreeSet};

/// How long a member may be disconnected before the master proposes its removal. A reconnect takes a few ms. Strict
/// writes wait in this time, so it is a large part of the pause after a slave's death (target: 200 ms).
pub const DISCONNECT_GRACE_MS: Millis = 100;
/// The grace for a member that has not connected since this replica became master. Such a member needs longer, because
/// it hears of the new master no earlier than the master itself.
pub const FIRST_LINK_GRACE_MS: Millis = 500;
/// Pause between a refused or lost proposal and the next one.
pub const PROPOSAL_PAUSE_MS: Millis = 100;
/// A Baton member leaves the set if it lacks topics or groups and gets no newer ones for this long. Until then each
/// change of topics or groups waits for it (S13), and fails after 3 s.
pub const METADATA_STALL_MS: Millis = 5_000;
/// How long a change without an answer stays in doubt, because a paused controller may still commit it. Usually a fence
/// ends the doubt earlier ([`Output::Propose`]). This time counts after a planned change (S10), and under RocketMQ's
/// controllers, which know no fence. If the set is unchanged after it, the change was not committed.
pub const IN_DOUBT_MS: Millis = 10_000;

/// How many times `max_time_not_catchup_ms` a member may lag behind while it makes progress. A slave joins only if it
/// lags less than once this time. The distance keeps a slow slave from leaving and joining in turn.
pub const LAG_LIMIT_FACTOR: u64 = 10;

/// A master that is alone confirms each append at once, so under steady load no slave ever has everything. Before it
/// confirms more, the master therefore waits for a slave that lags less than this. Then the slave can join. The master
/// waits longer for a slave that has stopped gaining, because the round trip of such a slave is longer.
pub const JOIN_LAG_MS: Millis = 100;
const LONGEST_JOIN_LAG_MS: Millis = 1_000;
/// The duration of a round that has not been measured. No slave with such a round counts as steady.
const UNMEASURED_ROUND: Millis = Millis::MAX;

/// Identifies one connection of a slave. A reconnect gets a new id.
pub type LinkId = u64;

#[derive(Clone, Debug)]
pub struct MasterConfig {
    pub me: BrokerId,
    /// The master epoch. The version of the SyncStateSet is called `set_epoch` here.
    pub epoch: Epoch,
    /// Where the epoch starts: the log's end at promotion.
    pub epoch_start: Offset,
    pub acknowledgement: Acknowledgement,
    pub min_in_sync_replicas: usize,
    /// A member that is behind and makes no progress for this long leaves the set. A slave may join if it had
    /// everything within this time.
    pub max_time_not_catchup_ms: Millis,
    /// Whether a member that is silent altogether leaves sooner.
    pub suspects_slaves: bool,
}

#[derive(Clone, Debug)]
pub enum Input {
    /// The master's own copy ends here. With SYNC_FLUSH only what is on disk counts.
    Appended(Offset),
    /// A slave has connected and sent its handshake.
    LinkUp {
        link: LinkId,
        slave: BrokerId,
        kind: SlaveKind,
    },
    LinkDown {
        link: LinkId,
    },
    /// `max_offset` is the end of the master's log when the acknowledgement was read.
    Ack {
        link: LinkId,
        offset: Offset,
        max_offset: Offset,
    },
    /// The committed set of this master epoch, as read from the controller.
    Committed(CommittedSet),
    Proposed(ProposalOutcome),
    /// The controller leader has answered a heartbeat: the controllers elect no other master before `until` (S5).
    Lease {
        until: Millis,
    },
    /// The master ignores all earlier leases, and relies on no lease before `until`. Either a planned change may be
    /// committed until then (S10), or the machine was suspended (S5).
    SuspendLease {
        until: Millis,
    },
    /// Which topics and groups a Baton slave has (S13).
    Metadata {
        slave: BrokerId,
        state: MetadataState,
    },
    /// A Baton slave has stored an update of the tables so much later than the fastest one.
    UpdateLag {
        slave: BrokerId,
        lag: Millis,
    },
    /// Slow slaves become spares only after this has come.
    Neighbourhood(Neighbourhood),
    /// Whether the set has packs. As master, a broker of RocketMQ's would forget them, so it is no member then.
    HasPacks(bool),
    /// The slave has not answered this [`Output::Probe`].
    Unanswered(SlaveProbe),
    Tick,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Acknowledge everything below this offset, and show it to consumers.
    Confirm(Offset),
    /// Propose this set to the controllers, on condition that the committed version is still `set_epoch`. If the set
    /// is the committed one, the proposal is a fence: after its new version no earlier proposal can be committed.
    Propose {
        set: BTreeSet<BrokerId>,
        set_epoch: i32,
    },
    /// Read the set again, because a proposal was refused or is in doubt.
    Reread,
    CloseLink {
        link: LinkId,
        why: String,
    },
    /// The committed set has changed.
    SetChanged,
    /// Call a member whose acknowledgement is overdue.
    Probe(SlaveProbe),
}

/// What the master knows of one slave. The entry stays until the mastership ends, so that a disconnected member still
/// counts.
#[derive(Clone, Debug)]
struct SlaveProgress {
    connection: Connection,
    kind: SlaveKind,
    /// The highest offset that the slave has acknowledged on any connection.
    highest_ack: Option<Offset>,
    /// When the slave last had everything, or acknowledged more than ever before. A reconnect alone is no progress.
    progress_at: Millis,
    /// When the slave last had all that the master's own copy had. Its lag counts from then at the earliest, because
    /// the master holds back what it appends during a flush, however long that takes.
    level_at: Millis,
    suspicion: Suspicion,
}

/// Acknowledgements end with their connection, because the slave may cut its log or restart before the next one.
#[derive(Clone, Copy, Debug)]
enum Connection {
    Closed {
        since: Millis,
    },
    /// The slave has sent its handshake, and has acknowledged nothing yet.
    Opened(LinkId),
    Copying(LinkId, Copied),
}

/// How far a slave has come on its current connection.
#[derive(Clone, Copy, Debug)]
struct Copied {
    ack: Offset,
    /// The latest time for which the slave has everything that the log had then.
    caught_up_at: Option<Millis>,
    /// The target stays until the slave has reached it, so its age is the slave's lag.
    target: Target,
    /// How long the slave has needed for its last two targets, the older round first.
    rounds: [Millis; 2],
}

/// The end of the master's log at an earlier acknowledgement, and the time of that acknowledgement.
#[derive(Clone, Copy, Debug)]
struct Target {
    end: Offset,
    set_at: Millis,
}

/// Which version of the topics and groups a slave that is behind has, and since when.
#[derive(Clone, Copy, Debug)]
struct MetadataLag {
    version: u64,
    since: Millis,
}

#[derive(Debug)]
pub struct Master {
    config: MasterConfig,
    in_sync: SyncStateSetTracker,
    slaves: BTreeMap<BrokerId, SlaveProgress>,
    /// The open connections. Each is the current connection of its slave.
    links: BTreeMap<LinkId, BrokerId>,
    /// Grows whenever `others` or `in_sync_count` may have changed.
    members_version: u64,
    /// Baton slaves that have confirmed all metadata of this mastership. They stay here when they disconnect, because
    /// the metadata is on their disks.
    synced_metadata: BTreeSet<BrokerId>,
    /// The Baton slaves that lack topics or groups.
    metadata_behind: BTreeMap<BrokerId, MetadataLag>,
    /// The members that keep answers to consumers waiting, and when that was reported.
    stalled: BTreeMap<BrokerId, Millis>,
    has_packs: bool,
    spares: Spares,
    started: Millis,
    own_end: Offset,
    /// The confirm offset. It never falls, and never passes `own_end`.
    confirm: Offset,
    lease: Lease,
    propose_after: Millis,
    /// When the last change was proposed.
    proposed_at: Millis,
    fence: Fence,
    joining: Joining,
}

/// How the master proposes slaves that may join the SyncStateSet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Joining {
    Together,
    /// The controllers have refused a change. They may not hear one of the slaves, which must not keep the others out.
    /// `last` was proposed last.
    InTurn {
        last: BrokerId,
    },
}

/// The state of the fence that ends the doubt about earlier proposals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fence {
    Untried,
    /// The fence is proposed and has no answer yet.
    Asked,
    /// The controllers know no fence, or the set has another version. A read of the set shows which.
    Refused,
}

impl Master {
    /// `confirm` is the confirm offset from before this mastership.
    pub fn new(now: Millis, config: MasterConfig, set: CommittedSet, own_end: Offset, confirm: Offset) -> Master {
        let mut master = Master {
            in_sync: SyncStateSetTracker::new(config.me, set),
            config,
            slaves: BTreeMap::new(),
            links: BTreeMap::new(),
            members_version: 0,
            synced_metadata: BTreeSet::new(),
            metadata_behind: BTreeMap::new(),
            stalled: BTreeMap::new(),
            has_packs: false,
            spares: Spares::default(),
            started: now,
            own_end,
            confirm: confirm.min(own_end),
            lease: Lease::default(),
            propose_after: now,
            proposed_at: now,
            fence: Fence::Untried,
            joining: Joining::Together,
        };
        master.review_spares(now);
        master
    }

    pub fn step(&mut self, now: Millis, input: Input, out: &mut Vec<Output>) {
        // The inputs that come with each send leave the spares to the next tick.
        let reviews_spares = matches!(
            input,
            Input::Tick | Input::LinkUp { .. } | Input::LinkDown { .. } | Input::Committed(_) | Input::Proposed(_)
        );
        match input {
            Input::Appended(end) => self.on_appended(now, end),
            Input::LinkUp { link, slave, kind } => self.on_link_up(now, link, slave, kind, out),
            Input::LinkDown { link } => self.on_link_down(now, link),
            Input::Ack { link, offset, max_offset } => self.on_ack(now, link, offset, max_offset, out),
            Input::Committed(set) => self.on_committed(now, set, out),
            Input::Proposed(outcome) => self.on_outcome(now, outcome, out),
            Input::Lease { until } => self.lease.grant(until),
            Input::SuspendLease { until } => self.lease.suspend(until),
            Input::Metadata { slave, state } => self.on_metadata(now, slave, state),
            Input::UpdateLag { slave, lag } => self.spares.on_lag(now, slave, lag),
            Input::Neighbourhood(neighbourhood) => self.spares.neighbourhood = Some(neighbourhood),
            Input::HasPacks(has_packs) => self.has_packs = has_packs,
            Input::Unanswered(probe) => self.on_unanswered(probe),
            Input::Tick => self.probe_overdue(now, out),
        }
        if reviews_spares {
            self.review_spares(now);
        }
        self.confirm(now, out);
        self.propose(now, out);
        assert!(self.fence != Fence::Asked || self.in_sync.awaits_answer(), "a fence is a proposal under way");
    }

    pub fn in_sync(&self) -> &SyncStateSetTracker {
        &self.in_sync
    }

    /// How many members the committed set has. The admission of writes needs it.
    pub fn in_sync_count(&self) -> usize {
        self.in_sync.committed().len()
    }

    /// How many members the committed set needs to take writes.
    fn minimum(&self) -> usize {
        self.config.min_in_sync_replicas.max(self.in_sync.version().minimum.unwrap_or(0))
    }

    pub fn size(&self) -> SetSize {
        SetSize { members: self.in_sync_count(), minimum: self.minimum(), spares: self.spares.available }
    }

    /// The other members of the maximal SyncStateSet (S3). The kind is known once a member has connected to this
    /// master.
    pub fn others(&self) -> impl Iterator<Item = (BrokerId, Option<SlaveKind>)> + '_ {
        let others = self.in_sync.maximal().filter(|id| *id != self.config.me);
        others.map(|id| (id, self.slaves.get(&id).map(|slave| slave.kind)))
    }

    /// Whether [`Input::Appended`] alone can move the confirm offset. Otherwise a slave has to acknowledge first.
    pub fn awaits_own_copy(&self) -> bool {
        let needs_no_copy = matches!(self.config.acknowledgement, Acknowledgement::InSyncReplicas(0 | 1));
        let has_slave_ahead = self.slaves.values().any(|slave| slave.highest_ack > Some(self.own_end));
        needs_no_copy || has_slave_ahead || self.others().next().is_none()
    }

    /// [`Master::others`], [`Master::size`] and [`Master::spares`] change only together with this version.
    pub fn members_version(&self) -> u64 {
        self.members_version
    }

    pub fn confirm_offset(&self) -> Offset {
        self.confirm
    }

    /// The lease that the controllers have granted this master.
    pub fn lease(&self) -> Lease {
        self.lease
    }

    /// The acknowledged offset of each connected slave, with its connection.
    pub fn acks(&self) -> impl Iterator<Item = (BrokerId, LinkId, Offset)> + '_ {
        self.slaves.iter().filter_map(|(id, slave)| Some((*id, slave.link()?, slave.ack().unwrap_or(0))))
    }

    fn on_appended(&mut self, now: Millis, end: Offset) {
        // A slave that had everything until now is behind from this moment on, not since its last acknowledgement.
        for slave in self.slaves.values_mut().filter(|slave| slave.highest_ack >= Some(self.own_end)) {
            slave.progress_at = now;
            if slave.ack() >= Some(self.own_end) {
                slave.level_at = now;
            }
        }
        self.own_end = self.own_end.max(end);
    }

    fn on_link_up(&mut self, now: Millis, link: LinkId, id: BrokerId, kind: SlaveKind, out: &mut Vec<Output>) {
        if id == self.config.me {
            return out.push(Output::CloseLink { link, why: format!("replica {id} is this master itself") });
        }
        self.links.insert(link, id);
        let slave = self.slaves.entry(id).or_insert_with(|| SlaveProgress::unknown(now));
        if let Some(old) = slave.link() {
            self.links.remove(&old);
            out.push(Output::CloseLink { link: old, why: format!("replica {id} has connected anew") });
        }
        slave.connection = Connection::Opened(link);
        slave.kind = kind;
        self.spares.on_link_up(id);
        self.members_version += 1;
        if kind == SlaveKind::Baton && !self.synced_metadata.contains(&id) {
            self.metadata_behind.entry(id).or_insert(MetadataLag { version: 0, since: now });
        }
        // Only a slave that has missed nothing gets new time. Otherwise a slave that cannot write could stay by
        // connecting again and again.
        if slave.highest_ack >= Some(self.own_end) {
            slave.progress_at = now;
        }
    }

    /// Finds the slave by its connection. If an old connection ends late, a slave that has already reconnected must
    /// stay in the set.
    fn on_link_down(&mut self, now: Millis, link: LinkId) {
        let Some(id) = self.links.remove(&link) else { return };
        let slave = self.slaves.get_mut(&id).expect("each connection has its slave");
        assert_eq!(slave.link(), Some(link), "replica {id} has two connections");
        slave.connection = Connection::Closed { since: now };
    }

    fn on_ack(&mut self, now: Millis, link: LinkId, offset: Offset, max_offset: Offset, out: &mut Vec<Output>) {
        let Some(id) = self.links.get(&link) else { return };
        let slave = self.slaves.get_mut(id).expect("each connection has its slave");
        assert_eq!(slave.link(), Some(link), "replica {id} acknowledges on a replaced connection");
        if offset > max_offset {
            return out
                .push(Output::CloseLink { link, why: format!("acknowledged {offset}, the log ends at {max_offset}") });
        }
        if slave.highest_ack < Some(offset) {
            slave.highest_ack = Some(offset);
            slave.suspicion.on_progress(now.saturating_sub(slave.progress_at), self.config.max_time_not_catchup_ms);
            slave.progress_at = now;
        }
        slave.on_ack(now, link, offset, max_offset);
        if slave.kind == SlaveKind::Baton {
            self.spares.on_ack(now, *id, offset);
        }
    }

    /// Calls overdue members, but only where a removal lets sends go on. RocketMQ's slaves cannot be called.
    fn probe_overdue(&mut self, now: Millis, out: &mut Vec<Output>) {
        let MasterConfig { epoch, acknowledgement, max_time_not_catchup_ms: limit, .. } = self.config;
        let may_shrink = self.in_sync_count() + self.spares.available > self.minimum();
        if !self.config.suspects_slaves || acknowledgement != Acknowledgement::AllInSyncStateSet || !may_shrink {
            return;
        }
        for (id, slave) in &mut self.slaves {
            let is_awaited = self.in_sync.committed().contains(id) && slave.highest_ack < Some(self.own_end);
            if is_awaited && slave.kind == SlaveKind::Baton {
                let wait = slave.suspicion.probe(now, now.saturating_sub(slave.progress_at), limit);
                out.extend(wait.map(|wait| Output::Probe(SlaveProbe { epoch, slave: *id, began: now, wait })));
            }
        }
    }

    fn on_unanswered(&mut self, probe: SlaveProbe) {
        if let Some(slave) = self.slaves.get_mut(&probe.slave) {
            slave.suspicion.on_silence(probe.began);
        }
    }

    fn on_metadata(&mut self, now: Millis, slave: BrokerId, state: MetadataState) {
        let stalled_since = self.stalled.remove(&slave);
        match state {
            MetadataState::Stalled => {
                self.synced_metadata.remove(&slave);
                self.stalled.insert(slave, stalled_since.unwrap_or(now));
            }
            MetadataState::LacksUpdates => {
                self.synced_metadata.remove(&slave);
                self.metadata_behind.remove(&slave);
            }
            MetadataState::Complete => {
                self.synced_metadata.insert(slave);
                self.metadata_behind.remove(&slave);
            }
            // A slave's time begins when it connects. Anybody may have invented this id.
            MetadataState::Behind(_) if !self.slaves.contains_key(&slave) => _ = self.synced_metadata.remove(&slave),
            MetadataState::Behind(version) => {
                self.synced_metadata.remove(&slave);
                let lag = MetadataLag { version, since: now };
                let known = self.metadata_behind.entry(slave).or_insert(lag);
                if known.version < version {
                    *known = lag;
                }
            }
        }
    }

    fn on_committed(&mut self, now: Millis, set: CommittedSet, out: &mut Vec<Output>) {
        let set_epoch = set.set_epoch;
        if self.in_sync.adopt(set) {
            self.members_version += 1;
            (self.fence, self.joining) = (Fence::Untried, Joining::Together);
            self.close_outsiders(now, out);
            out.push(Output::SetChanged);
        } else if self.fence == Fence::Refused
            && set_epoch == self.in_sync.set_epoch()
            && !self.in_sync.awaits_answer()
            && now >= self.proposed_at + IN_DOUBT_MS
        {
            // No fence could end the doubt. By now an unchanged set shows that no proposal was committed.
            self.in_sync.forget_proposals();
            self.members_version += 1;
        }
    }

    /// Closes the connections of Baton slaves outside the set. The controllers may have removed a replica on their own,
    /// because its host restarted and may have lost acknowledged messages (S7). Its connection may still look alive.
    ///
    /// The slave then connects again, and only its new acknowledgements count. Connections of RocketMQ's slaves stay
    /// open: these slaves report no such loss, and need seconds to connect again.
    fn close_outsiders(&mut self, now: Millis, out: &mut Vec<Output>) {
        let committed = self.in_sync.committed();
        for (id, slave) in &mut self.slaves {
            let is_batons_outsider = slave.kind == SlaveKind::Baton && !committed.contains(id);
            if is_batons_outsider && let Some(link) = slave.link() {
                self.links.remove(&link);
                slave.connection = Connection::Closed { since: now };
                out.push(Output::CloseLink {
                    link,
                    why: format!("replica {id} is outside the set, by the controllers"),
                });
            }
        }
    }

    fn on_outcome(&mut self, now: Millis, outcome: ProposalOutcome, out: &mut Vec<Output>) {
        let accepted = matches!(outcome, ProposalOutcome::Accepted(_));
        if self.fence == Fence::Asked {
            self.fence = if outcome == ProposalOutcome::Refused { Fence::Refused } else { Fence::Untried };
        }
        if outcome == ProposalOutcome::Refused && self.joining == Joining::Together {
            self.joining = Joining::InTurn { last: BrokerId::UNASSIGNED };
        }
        let before = self.in_sync.set_epoch();
        self.in_sync.on_outcome(outcome);
        self.members_version += 1;
        if before != self.in_sync.set_epoch() {
            (self.fence, self.joining) = (Fence::Untried, Joining::Together);
            out.push(Output::SetChanged);
        }
        if !accepted {
            self.propose_after = now + PROPOSAL_PAUSE_MS;
            out.push(Output::Reread);
        }
    }

    fn confirm(&mut self, now: Millis, out: &mut Vec<Output>) {
        // With fewer members than the minimum nothing is acknowledged. A former member may then be elected, although it
        // lacks the newest messages (S7). So consumers must not see these messages either.
        if self.in_sync_count() < self.minimum() {
            return;
        }
        let reached = match self.config.acknowledgement {
            Acknowledgement::AllInSyncStateSet => self.held_by_all(),
            // S4: a member that a proposal leaves out may have left the set already. So it counts as no copy.
            Acknowledgement::InSyncReplicas(copies) if self.lease.holds(now) => {
                self.held_by(copies, self.in_sync.staying())
            }
            // S8: without a lease every member of the maximal set must have a message, so any successor has it. The
            // committed set needs at least `copies` members, too. A member that may have left it counts here.
            Acknowledgement::InSyncReplicas(copies) => {
                self.held_by(copies, self.in_sync.committed().iter().copied()).min(self.held_by_all())
            }
        };
        let reached = self.about_to_join(now).map(|id| self.held(id)).fold(reached, Offset::min);
        let reached =
            self.spares.second_zone.iter().map(|id| self.held(*id)).max().map_or(reached, |it| it.min(reached));
        if reached > self.confirm {
            assert!(reached <= self.own_end, "confirm offset {reached} beyond the log's end {}", self.own_end);
            self.confirm = reached;
            out.push(Output::Confirm(reached));
        }
    }

    /// The slaves that may join the SyncStateSet as soon as they have everything that is confirmed. The confirm offset
    /// waits for them, so that they soon have it.
    fn about_to_join(&self, now: Millis) -> impl Iterator<Item = BrokerId> + '_ {
        let proposes = !self.in_sync.awaits_answer() && now >= self.propose_after;
        let limit = self.config.max_time_not_catchup_ms;
        let is_near = move |id, slave: &SlaveProgress| proposes && self.has_caught_up(now, id, slave.join_lag(limit));
        self.slaves.iter().filter(move |(id, slave)| is_near(**id, slave)).map(|(id, _)| *id)
    }

    fn held_by_all(&self) -> Offset {
        self.in_sync.maximal().map(|id| self.held(id)).min().unwrap_or(0)
    }

    /// The offset up to which at least `copies` of these members have the log, or 0 if there are fewer members.
    /// Callers name only members of the SyncStateSet. While the set has its minimum, no other replica is elected (S7).
    fn held_by(&self, copies: usize, members: impl Iterator<Item = BrokerId>) -> Offset {
        let mut held: Vec<Offset> = members.map(|id| self.held(id)).collect();
        held.sort_unstable_by(|a, b| b.cmp(a));
        held.get(copies.max(1) - 1).copied().unwrap_or(0).min(self.own_end)
    }

    /// Up to where a replica counts as having the log.
    fn held(&self, id: BrokerId) -> Offset {
        if id == self.config.me {
            return self.own_end;
        }
        match self.slaves.get(&id) {
            // A learner is never elected. Its handshake names no set, so it may be another set's, with a member's id.
            Some(slave) if slave.kind != SlaveKind::Learner => slave.ack().unwrap_or(0),
            _ => 0,
        }
    }

    /// Proposes a change of the SyncStateSet if one is due, or a fence if an earlier proposal is in doubt.
    fn propose(&mut self, now: Millis, out: &mut Vec<Output>) {
        if self.in_sync.awaits_answer() || now < self.propose_after {
            return;
        }
        let committed = self.in_sync.committed();
        let slow_member = self.spares.unneeded.iter().find(|id| committed.contains(id)).copied();
        let is_unchanged = slow_member.is_none()
            && !committed.iter().any(|id| self.must_leave(now, *id))
            && !self.slaves.keys().any(|id| self.may_join(now, *id));
        if is_unchanged && self.in_sync.is_certain() {
            return;
        }
        let mut set: BTreeSet<BrokerId> = committed.iter().copied().filter(|id| !self.must_leave(now, *id)).collect();
        // The controllers refuse a change as a whole. If one change removed a dead member and added a slave that they
        // do not hear, the dead member would stay.
        if set.len() == committed.len() {
            match slow_member {
                Some(id) => _ = set.remove(&id),
                None => set.extend(self.next_to_join(now)),
            }
        }
        match set == *self.in_sync.committed() {
            // A proposal is in doubt, and the controllers take no fence. Only a read of the set can help.
            true if self.fence == Fence::Refused => {
                self.propose_after = now + PROPOSAL_PAUSE_MS;
                return out.push(Output::Reread);
            }
            // The same set again is a fence. It ends the doubt about the earlier proposal.
            true => self.fence = Fence::Asked,
            false => self.proposed_at = now,
        }
        for id in set.difference(self.in_sync.committed()) {
            assert!(self.held(*id) >= self.confirm, "S3: replica {id} would join without all that is confirmed");
        }
        self.in_sync.propose(set.clone());
        self.members_version += 1;
        out.push(Output::Propose { set, set_epoch: self.in_sync.set_epoch() });
    }

    /// The slaves that the next proposal adds.
    fn next_to_join(&mut self, now: Millis) -> Vec<BrokerId> {
        let ready: Vec<BrokerId> = self.slaves.keys().copied().filter(|id| self.may_join(now, *id)).collect();
        let Joining::InTurn { last } = &mut self.joining else { return ready };
        // A refusal ends no doubt, so the fence goes first. Until then sends wait for each slave that was proposed,
        // even for a dead one.
        if !self.in_sync.is_certain() {
            return Vec::new();
        }
        let next = ready.iter().find(|id| **id > *last).or(ready.first()).copied();
        *last = next.unwrap_or(*last);
        next.into_iter().collect()
    }

    /// For the log: the members that have to leave, each with the cause.
    pub fn leavers(&self, now: Millis) -> BTreeMap<BrokerId, &'static str> {
        let cause = |id| match self.slaves.get(&id) {
            Some(slave) if slave.kind == SlaveKind::Learner => "is a learner",
            Some(slave) if !self.may_lead(slave.kind) => "is RocketMQ's, and the set has packs",
            _ if !self.is_lost(now, id) && self.stalled.contains_key(&id) => "keeps answers to consumers waiting",
            _ if !self.is_lost(now, id) => "lacks topics or groups",
            Some(slave) if slave.link().is_some() && slave.suspicion.is_confirmed() => "is silent",
            Some(slave) if slave.link().is_some() => "does not keep up with the log",
            _ => "is not connected",
        };
        self.in_sync.committed().iter().filter(|id| self.must_leave(now, **id)).map(|id| (*id, cause(*id))).collect()
    }

    fn must_leave(&self, now: Millis, id: BrokerId) -> bool {
        // A member may come back as a learner. It cannot be elected then, so it must not count as a copy.
        let cannot_lead = self.slaves.get(&id).is_some_and(|slave| !self.may_lead(slave.kind));
        // Consumers have to drain the set, even at the price of its sends. But a short delay is not worth that price.
        let stops_consumers = self.stalled.get(&id).is_some_and(|since| now >= since + METADATA_STALL_MS);
        cannot_lead || stops_consumers || self.is_lost(now, id) || self.lacks_metadata(now, id) && self.enough_stay(now)
    }

    /// Whether a Baton slave makes no progress with the metadata. Its disk may refuse files, or it may not reach the
    /// master's listen port.
    fn lacks_metadata(&self, now: Millis, id: BrokerId) -> bool {
        let is_batons = self.slaves.get(&id).is_some_and(|slave| slave.kind == SlaveKind::Baton);
        let lacks_settings = self.metadata_behind.get(&id).is_some_and(|lag| now >= lag.since + METADATA_STALL_MS);
        is_batons && (lacks_settings || self.stalled.contains_key(&id))
    }

    /// Whether enough members and spares stay if those that lack metadata leave. Otherwise their removal would help no
    /// change of topics, and would stop all messages.
    fn enough_stay(&self, now: Millis) -> bool {
        let stays = |id: &&BrokerId| !self.is_lost(now, **id) && !self.lacks_metadata(now, **id);
        let needed = self.config.acknowledgement.smallest_set(self.minimum());
        // A spare that waits for the same settings could not join.
        let spares = self.available_spares(now).filter(|id| !self.metadata_behind.contains_key(id));
        self.in_sync.committed().iter().filter(stays).count() + spares.count() >= needed
    }

    /// Whether a member is disconnected or does not keep up with the log.
    fn is_lost(&self, now: Millis, id: BrokerId) -> bool {
        if id == self.config.me {
            return false;
        }
        let Some(slave) = self.slaves.get(&id) else { return now >= self.started + FIRST_LINK_GRACE_MS };
        if let Connection::Closed { since } = slave.connection {
            return now >= since + DISCONNECT_GRACE_MS;
        }
        let limit = self.config.max_time_not_catchup_ms;
        let is_stuck = slave.suspicion.is_confirmed() || now >= slave.progress_at + limit;
        slave.ack() < Some(self.own_end) && (is_stuck || slave.lag(now) >= LAG_LIMIT_FACTOR * limit)
    }

    fn may_join(&self, now: Millis, id: BrokerId) -> bool {
        self.held(id) >= self.confirm && self.has_caught_up(now, id, self.config.max_time_not_catchup_ms)
    }

    /// Whether a slave outside the set had the whole log less than `within` ago, and has all else that joining needs.
    /// The slave may lack what has been confirmed since then. It needs the metadata (S13), unless it is RocketMQ's and
    /// polls that at its own pace.
    fn has_caught_up(&self, now: Millis, id: BrokerId, within: Millis) -> bool {
        let Some(slave) = self.slaves.get(&id) else { return false };
        let Connection::Copying(_, Copied { ack, caught_up_at: Some(caught_up_at), .. }) = slave.connection else {
            return false;
        };
        !self.in_sync.committed().contains(&id)
            && !self.spares.unneeded.contains(&id)
            && self.may_lead(slave.kind)
            && (slave.kind == SlaveKind::Java || self.synced_metadata.contains(&id))
            && ack >= self.config.epoch_start
            && now < caught_up_at + within
    }

    fn may_lead(&self, kind: SlaveKind) -> bool {
        match kind {
            SlaveKind::Java => !self.has_packs,
            SlaveKind::Learner => false,
            SlaveKind::Baton => true,
        }
    }
}

impl SlaveProgress {
    fn unknown(now: Millis) -> SlaveProgress {
        SlaveProgress {
            connection: Connection::Closed { since: now },
            kind: SlaveKind::Java,
            highest_ack: None,
            progress_at: now,
            level_at: 0,
            suspicion: Suspicion::default(),
        }
    }

    fn link(&self) -> Option<LinkId> {
        match self.connection {
            Connection::Closed { .. } => None,
            Connection::Opened(link) | Connection::Copying(link, _) => Some(link),
        }
    }

    /// What the slave has acknowledged on its current connection.
    fn ack(&self) -> Option<Offset> {
        if let Connection::Copying(_, copied) = self.connection { Some(copied.ack) } else { None }
    }

    /// Measures the slave's lag. The master's log ends at `max_offset`.
    fn on_ack(&mut self, now: Millis, link: LinkId, ack: Offset, max_offset: Offset) {
        let target = Target { end: max_offset, set_at: now };
        let unmeasured = Copied { ack, caught_up_at: None, target, rounds: [UNMEASURED_ROUND; 2] };
        let copied = match self.connection {
            _ if ack >= max_offset => {
                self.progress_at = now;
                Copied { caught_up_at: Some(now), ..unmeasured }
            }
            // The slave now has everything that the log had when the target was set.
            Connection::Copying(_, before) if ack >= before.target.end => {
                let set_at = before.target.set_at;
                self.progress_at = self.progress_at.max(set_at);
                let rounds = [before.rounds[1], now.saturating_sub(set_at)];
                Copied { ack, caught_up_at: before.caught_up_at.max(Some(set_at)), target, rounds }
            }
            Connection::Copying(_, before) => Copied { ack, ..before },
            Connection::Opened(_) | Connection::Closed { .. } => unmeasured,
        };
        self.connection = Connection::Copying(link, copied);
    }

    /// For how long after `caught_up_at` the confirm offset waits for this slave, so that it can join. One round has
    /// passed when the master learns of that time, and the slave needs a second round. `limit` is a member's longest
    /// lag.
    fn join_lag(&self, limit: Millis) -> Millis {
        let Connection::Copying(_, Copied { rounds: [older, last], .. }) = self.connection else { return JOIN_LAG_MS };
        let is_steady = last < limit.min(LONGEST_JOIN_LAG_MS) / 2 && last >= older - older / 4;
        if is_steady { (3 * last).clamp(JOIN_LAG_MS, LONGEST_JOIN_LAG_MS) } else { JOIN_LAG_MS }
    }

    /// How many milliseconds, at least, the slave has lacked bytes of the log.
    fn lag(&self, now: Millis) -> Millis {
        match self.connection {
            Connection::Copying(_, Copied { ack, target, .. }) if ack < target.end => {
                now.saturating_sub(target.set_at.max(self.level_at))
            }
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests;
