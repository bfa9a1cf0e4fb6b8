//! The rule for the replication of the tables (S13), on the master. Pure.
//!
//! **A master confirms a change only when every replica that could succeed it has that change.** It is the rule of the
//! commit log (S3), and it holds in five steps:
//!
//! 1. The master numbers the changes of its *settings* (topics, groups, users), and the *updates* of its progress
//!    (offsets, pops, locks). A slave polls for both, and names the numbers that it has stored: settings on disk, and
//!    updates in a journal that is flushed as the log is. It applies an update only when its log has what the update
//!    needs ([`crate::follower`]), and takes nothing from a master that it has replaced ([`crate::ledger`]).
//! 2. An answer waits until every member of the SyncStateSet has named its number, and every slave that is proposed as
//!    one. A successor is among these, so it knows all that was answered, and a replaced master can answer no more.
//! 3. A slave may join the SyncStateSet only while it has all that is confirmed. Under load it would never have that,
//!    so answers also wait a moment for a *candidate*: a slave outside the set that keeps up, and is no spare.
//! 4. The crate `ha` may propose a slave until it hears that this slave lacks something. So after each report the
//!    master reads the members again, before it confirms anything.
//! 5. A member that keeps answers waiting has to leave the set, as one that takes no log does.
//!
//! RocketMQ's slaves copy the tables at their own pace, and are not waited for. Settings also need a set that is large
//! enough for sends. Updates do not, because consumers have to drain a set that takes no sends. A former member that is
//! elected in such a set may therefore lack some. Answers to consumers wait for slaves only in a strict set with
//! Baton's controllers.

use crate::error::NotReplicated;
use crate::sync::SyncVersion;
use ha::replica::ack_lag::AckLag;
use ha::replica::master::METADATA_STALL_MS;
use ha::{MaximalSet, MetadataState};
use proto::ha::SlaveKind;
use proto::{BrokerId, Epoch, Millis};
use std::collections::{BTreeMap, BTreeSet};

/// How long an answer waits for the slaves. The error then names one that lacks the change.
pub(crate) const CONFIRMATION_TIMEOUT_MS: Millis = 3_000;
/// How long answers wait for a candidate. The log allows a joining slave the same round trip.
const CANDIDATE_TIMEOUT_MS: Millis = 500;
/// How long a slave is no candidate after it was too slow as one. A slow candidate would delay every answer.
const CANDIDATE_PAUSE_MS: Millis = 5_000;
/// A slave that has not polled for this long gets no updates. The master holds a poll for 5 s at most.
const POLL_TIMEOUT_MS: Millis = 10_000;

#[derive(Clone, Debug)]
pub(crate) enum Input {
    /// The slaves can get this version.
    Published(SyncVersion),
    /// Answers wait for the update of this number, which the master has stored. One update is awaited at a time.
    Await(u64),
    Polled(BrokerId, SlavePosition),
    /// The slave was sent an update that it writes to its files before it polls again.
    Saving(BrokerId),
    /// The slave's next process may have lost its tables, so its last poll does not count.
    Disconnected(BrokerId),
    /// `None` if this replica is not the master.
    Members(Option<MaximalSet>),
    Tick,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// Give the answers that wait for the awaited update, or refuse them.
    Answer(Result<(), NotReplicated>),
    /// Tell `ha` what a slave has, and then step with [`Input::Members`].
    Report(BrokerId, MetadataState),
    /// Tell `ha` how much later than the fastest slave this one has stored an update.
    Lag(BrokerId, Millis),
}

/// What a slave names in a poll.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SlavePosition {
    /// The slave's settings, and the last update that it has received.
    pub(crate) has: SyncVersion,
    /// The last update that the slave has applied and stored. Later updates wait for its log.
    pub(crate) applied: u64,
    pub(crate) is_learner: bool,
}

#[derive(Debug)]
pub(crate) struct Leader {
    newest: SyncVersion,
    /// The last update for which answers were given.
    confirmed: u64,
    /// The update for which answers wait now. Never older than `confirmed`.
    awaited: Option<Awaited>,
    members: Members,
    /// The slow slaves that the set does not need.
    spares: BTreeSet<BrokerId>,
    slaves: BTreeMap<BrokerId, Slave>,
    lags: AckLag,
    /// How long a member may keep answers waiting (`haMaxTimeSlaveNotCatchup`).
    member_timeout: Millis,
}

#[derive(Debug)]
enum Members {
    /// This replica is not the master of the leader's epoch, so nothing is confirmed.
    NotLeading,
    /// The possible members that are not known to be RocketMQ's.
    Possible(BTreeSet<BrokerId>),
}

/// An update, and since when answers wait for it.
#[derive(Clone, Copy, Debug)]
struct Awaited {
    sequence: u64,
    since: Millis,
}

#[derive(Debug, Default)]
struct Slave {
    /// All zero until the slave has something of this mastership.
    position: SlavePosition,
    connection: Connection,
    /// Whether the slave writes its files before its next poll.
    is_saving: bool,
    /// When it was last done with its files. It could take no update before.
    saved_at: Millis,
    /// The oldest update that answers have waited for, and that the slave lacks.
    oldest_missing: Option<Awaited>,
    standing: Standing,
    no_candidate_until: Millis,
    /// What `ha` was last told about the slave.
    reported: Option<MetadataState>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Connection {
    #[default]
    Closed,
    Open {
        polled_at: Millis,
    },
}

/// Whether answers wait for a slave even if it is no member (step 3). Each poll decides that anew.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Standing {
    /// The slave is disconnected, behind or a learner. It may not join the SyncStateSet.
    #[default]
    NoCandidate,
    /// The slave keeps up. Answers wait for it for up to [`CANDIDATE_TIMEOUT_MS`].
    Candidate,
    /// A candidate has left the SyncStateSet since its last poll. The first update that it lacks ends its candidacy.
    JustRemoved,
}

impl Leader {
    pub(crate) fn new(epoch: Epoch, member_timeout: Millis) -> Leader {
        // Earlier masters have confirmed the tables that this one begins with, and any first answer has them.
        let newest = SyncVersion { master_epoch: epoch, settings: 1, offsets: 1 };
        let (members, (spares, slaves, lags)) = (Members::NotLeading, Default::default());
        Leader { newest, confirmed: 1, awaited: None, members, spares, slaves, lags, member_timeout }
    }

    pub(crate) fn step(&mut self, now: Millis, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Published(version) => self.on_published(version),
            Input::Await(sequence) => self.on_await(now, sequence),
            Input::Polled(id, position) => self.on_polled(now, id, position, out),
            Input::Saving(id) => self.slaves.entry(id).or_default().is_saving = true,
            Input::Disconnected(id) => {
                self.lags.forget(id);
                let slave = self.slaves.entry(id).or_default();
                *slave = Slave { oldest_missing: slave.oldest_missing, ..Slave::default() };
            }
            Input::Members(set) => self.on_members(now, set),
            Input::Tick => {}
        }
        let has_reported = self.report(now, out);
        // Step 4: after a report the members may be outdated.
        if !has_reported {
            self.answer(now, out);
        }
    }

    /// Fails unless all members have the settings and the updates of `version`.
    pub(crate) fn check_members(&self, version: SyncVersion) -> Result<(), NotReplicated> {
        let Members::Possible(members) = &self.members else { return Err(NotReplicated::Deposed) };
        if version.master_epoch != self.newest.master_epoch {
            return Err(NotReplicated::Deposed);
        }
        let has_all = |id: &BrokerId| {
            let position = self.slaves.get(id).map(|slave| slave.position).unwrap_or_default();
            position.has.settings >= version.settings && position.applied >= version.offsets
        };
        let lacking = members.iter().find(|id| !has_all(id));
        lacking.map_or(Ok(()), |id| Err(NotReplicated::ReplicaBehind(*id)))
    }

    /// The last update that no slave will ask for.
    pub(crate) fn received_by_all(&self) -> u64 {
        self.slaves.values().map(|slave| slave.position.has.offsets).min().unwrap_or(self.newest.offsets)
    }

    fn on_published(&mut self, version: SyncVersion) {
        // A mastership owns the settings a moment after it has begun.
        if version.master_epoch == self.newest.master_epoch {
            self.newest.settings = self.newest.settings.max(version.settings);
        }
        self.newest.offsets = self.newest.offsets.max(version.offsets);
    }

    fn on_await(&mut self, now: Millis, sequence: u64) {
        assert!(self.awaited.is_none(), "update {sequence} is awaited beside {:?}", self.awaited);
        assert!(sequence >= self.confirmed, "update {sequence} is awaited after update {}", self.confirmed);
        self.awaited = Some(Awaited { sequence, since: now });
    }

    fn on_polled(&mut self, now: Millis, id: BrokerId, position: SlavePosition, out: &mut Vec<Output>) {
        let is_of_this_mastership = position.has.master_epoch == self.newest.master_epoch;
        if is_of_this_mastership && !position.is_learner {
            out.extend(self.lags.on_ack(now, id, position.applied).map(|lag| Output::Lag(id, lag)));
        }
        let slave = self.slaves.entry(id).or_default();
        if slave.is_saving || slave.position.has.settings < self.newest.settings {
            slave.saved_at = now;
        }
        slave.position = if is_of_this_mastership { position } else { SlavePosition::default() };
        slave.connection = Connection::Open { polled_at: now };
        slave.is_saving = false;
        self.decide_standing(now, id);
    }

    /// Decides by a slave's last poll whether it is a candidate.
    fn decide_standing(&mut self, now: Millis, id: BrokerId) {
        let Some(slave) = self.slaves.get_mut(&id) else { return };
        let (position, wanted) = (slave.position, self.awaited.map_or(self.confirmed, |awaited| awaited.sequence));
        // The slave has applied what answers wait for, or at least all that it was sent.
        let keeps_up = position.applied >= wanted.min(position.has.offsets.max(1));
        // A slave with all updates may join at any moment, so answers have to wait for it even in its pause.
        let may_try = now >= slave.no_candidate_until || position.applied >= wanted;
        let is_candidate = keeps_up && may_try && !position.is_learner && !self.spares.contains(&id);
        slave.standing = if is_candidate { Standing::Candidate } else { Standing::NoCandidate };
    }

    fn on_members(&mut self, now: Millis, set: Option<MaximalSet>) {
        let spares = set.as_ref().map(|set| set.spares.clone()).unwrap_or_default();
        // A spare that is needed and has all updates would not poll again for seconds.
        for id in &std::mem::replace(&mut self.spares, spares) - &self.spares {
            self.decide_standing(now, id);
        }
        let members = match set {
            Some(set) if set.epoch == self.newest.master_epoch => {
                // A member that has not named its kind yet may be Baton's.
                let batons = set.others.into_iter().filter(|(_, kind)| *kind != Some(SlaveKind::Java));
                let ids: BTreeSet<BrokerId> = batons.map(|(id, _)| id).collect();
                for id in &ids {
                    self.slaves.entry(*id).or_default();
                }
                Members::Possible(ids)
            }
            _ => Members::NotLeading,
        };
        for (id, slave) in &mut self.slaves {
            // A slave that had to leave is not waited for a second time, unless it polls again.
            if slave.standing == Standing::Candidate && self.members.contains(id) && !members.contains(id) {
                slave.standing = Standing::JustRemoved;
            }
        }
        self.members = members;
    }

    /// Steps 3 and 5. Returns whether the state of any slave has changed.
    fn report(&mut self, now: Millis, out: &mut Vec<Output>) -> bool {
        let before = out.len();
        for (id, slave) in &mut self.slaves {
            slave.update_standing(now, self.awaited);
            let SlavePosition { has, applied, .. } = slave.position;
            let lacks_settings = has.settings < self.newest.settings;
            let has_files = lacks_settings || slave.is_saving || now < slave.saved_at + self.member_timeout;
            let time_for_files = if has_files { METADATA_STALL_MS } else { 0 };
            let stalls_answers = slave.is_overdue(now, self.member_timeout.max(time_for_files));
            let state = if self.members.contains(id) && stalls_answers {
                MetadataState::Stalled
            } else if lacks_settings || (slave.is_silent(now) && has.offsets < self.newest.offsets) {
                MetadataState::Behind(has.settings)
            } else if applied < self.confirmed || slave.standing == Standing::NoCandidate {
                MetadataState::LacksUpdates
            } else {
                MetadataState::Complete
            };
            if slave.reported.replace(state) != Some(state) {
                out.push(Output::Report(*id, state));
            }
        }
        self.slaves.retain(|id, slave| slave.connection != Connection::Closed || self.members.contains(id));
        out.len() > before
    }

    /// Step 2.
    fn answer(&mut self, now: Millis, out: &mut Vec<Output>) {
        let Some(Awaited { sequence, since }) = self.awaited else { return };
        let awaits_candidate = self.slaves.values().any(Slave::is_awaited_as_candidate);
        let outcome = self.check_members(SyncVersion { settings: 0, offsets: sequence, ..self.newest });
        match outcome {
            Ok(()) if !awaits_candidate => self.confirm(sequence),
            Err(_) if now >= since + CONFIRMATION_TIMEOUT_MS => {}
            _ => return,
        }
        self.awaited = None;
        out.push(Output::Answer(outcome));
    }

    fn confirm(&mut self, sequence: u64) {
        for (id, slave) in &self.slaves {
            let may_join = slave.reported == Some(MetadataState::Complete);
            assert!(!may_join || slave.position.applied >= sequence, "S13: {id} may join without update {sequence}");
        }
        self.confirmed = sequence;
    }
}

impl Members {
    fn contains(&self, id: &BrokerId) -> bool {
        matches!(self, Members::Possible(ids) if ids.contains(id))
    }
}

impl Slave {
    /// Notes which update the slave lacks, and ends its candidacy if answers have waited long enough.
    fn update_standing(&mut self, now: Millis, awaited: Option<Awaited>) {
        let is_candidate = self.standing != Standing::NoCandidate;
        assert!(!is_candidate || self.connection != Connection::Closed, "only a poll makes a candidate");
        let is_missing = |update: &Awaited| self.position.applied < update.sequence;
        self.oldest_missing = self.oldest_missing.into_iter().chain(awaited).find(is_missing);
        match self.standing {
            Standing::Candidate if self.is_overdue(now, CANDIDATE_TIMEOUT_MS) => {
                self.standing = Standing::NoCandidate;
                self.no_candidate_until = now + CANDIDATE_PAUSE_MS;
            }
            Standing::JustRemoved if self.is_overdue(now, 0) => self.standing = Standing::NoCandidate,
            _ => {}
        }
    }

    /// Whether the slave lacks an update for which answers began to wait at least `timeout` ago.
    fn is_overdue(&self, now: Millis, timeout: Millis) -> bool {
        self.oldest_missing.is_some_and(|update| now >= update.since + timeout)
    }

    fn is_silent(&self, now: Millis) -> bool {
        matches!(self.connection, Connection::Open { polled_at } if now >= polled_at + POLL_TIMEOUT_MS)
    }

    fn is_awaited_as_candidate(&self) -> bool {
        self.standing != Standing::NoCandidate && self.oldest_missing.is_some()
    }
}

#[cfg(test)]
mod tests;
