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
//!    so answers also wait a moment for a *candidate*: a slave outside the set that keeps up.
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
use ha::replica::master::METADATA_STALL_MS;
use ha::{MaximalSet, MetadataState};
use proto::ha::SlaveKind;
use proto::{BrokerId, Epoch, Millis};
use std::collections::{BTreeMap, BTreeSet};

/// How long an answer waits for the slaves. The error then names one that lacks the change.
pub(crate) const CONFIRMATION_TIMEOUT_MS: Millis = 3_000;
/// How long answers wait for a candidate. The log allows a joining slave the same round trip.
const CANDIDATE_TIMEOUT_MS: Millis = 500;
/// How long a slave is no candidate after it was too slow as one. It would otherwise delay every answer.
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
    /// The slave was sent something that it writes to its files before it polls again.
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
}

/// What a slave names in a poll.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SlavePosition {
    /// Its settings, and the last update that it has received.
    pub(crate) has: SyncVersion,
    /// The last update that it has applied and stored. The later ones wait for its log.
    pub(crate) applied: u64,
    pub(crate) is_learner: bool,
}

#[derive(Debug)]
pub(crate) struct Leader {
    newest: SyncVersion,
    /// The last update for which answers were given.
    confirmed: u64,
    awaited: Option<Awaited>,
    /// The possible members that are not known to be RocketMQ's. `None` unless this replica leads this epoch.
    members: Option<BTreeSet<BrokerId>>,
    slaves: BTreeMap<BrokerId, Slave>,
    /// How long a member may keep answers waiting (`haMaxTimeSlaveNotCatchup`).
    member_timeout: Millis,
}

#[derive(Clone, Copy, Debug)]
struct Awaited {
    sequence: u64,
    since: Millis,
}

#[derive(Debug, Default)]
struct Slave {
    /// All zero until it has something of this mastership.
    position: SlavePosition,
    /// `None` while it is not connected.
    polled_at: Option<Millis>,
    is_saving: bool,
    /// The oldest update that answers have waited for, and that it lacks.
    owes: Option<Awaited>,
    /// How long answers wait for it outside the set. `None` unless it is a candidate.
    patience: Option<Millis>,
    no_candidate_until: Millis,
    reported: Option<MetadataState>,
}

impl Leader {
    pub(crate) fn new(epoch: Epoch, member_timeout: Millis) -> Leader {
        // Earlier masters have confirmed the tables that this one begins with, and any first answer has them.
        let newest = SyncVersion { master_epoch: epoch, settings: 1, offsets: 1 };
        Leader { newest, confirmed: 1, awaited: None, members: None, slaves: BTreeMap::new(), member_timeout }
    }

    pub(crate) fn step(&mut self, now: Millis, input: Input, out: &mut Vec<Output>) {
        match input {
            Input::Published(version) => self.on_published(version),
            Input::Await(sequence) => self.awaited = Some(Awaited { sequence, since: now }),
            Input::Polled(id, position) => self.on_polled(now, id, position),
            Input::Saving(id) => self.slaves.entry(id).or_default().is_saving = true,
            Input::Disconnected(id) => {
                let slave = self.slaves.entry(id).or_default();
                *slave = Slave { owes: slave.owes, ..Slave::default() };
            }
            Input::Members(set) => self.on_members(set),
            Input::Tick => {}
        }
        let has_reported = self.report(now, out);
        if !has_reported {
            self.answer(now, out);
        }
    }

    /// Fails unless all members have the settings and the updates of `version`.
    pub(crate) fn check_members(&self, version: SyncVersion) -> Result<(), NotReplicated> {
        let members = self.members.as_ref().filter(|_| version.master_epoch == self.newest.master_epoch);
        let has_all = |id: &BrokerId| {
            let position = self.slaves.get(id).map(|slave| slave.position).unwrap_or_default();
            position.has.settings >= version.settings && position.applied >= version.offsets
        };
        let lacking = members.ok_or(NotReplicated::Deposed)?.iter().find(|id| !has_all(id));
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

    fn on_polled(&mut self, now: Millis, id: BrokerId, position: SlavePosition) {
        let is_of_this_mastership = position.has.master_epoch == self.newest.master_epoch;
        let wanted = self.awaited.map_or(self.confirmed, |awaited| awaited.sequence);
        // It has applied what answers wait for, or at least all that it was sent.
        let keeps_up = is_of_this_mastership && position.applied >= wanted.min(position.has.offsets.max(1));
        let slave = self.slaves.entry(id).or_default();
        slave.position = if is_of_this_mastership { position } else { SlavePosition::default() };
        slave.polled_at = Some(now);
        slave.is_saving = false;
        // With all updates it may join at any moment, so it has to be waited for.
        let may_try = now >= slave.no_candidate_until || position.applied >= wanted;
        slave.patience = (keeps_up && may_try && !position.is_learner).then_some(CANDIDATE_TIMEOUT_MS);
    }

    fn on_members(&mut self, set: Option<MaximalSet>) {
        // A member that has not named its kind yet may be Baton's.
        let batons = |set: MaximalSet| set.others.into_iter().filter(|(_, kind)| *kind != Some(SlaveKind::Java));
        let set = set.filter(|set| set.epoch == self.newest.master_epoch);
        let members: Option<BTreeSet<BrokerId>> = set.map(|set| batons(set).map(|(id, _)| id).collect());
        for id in members.iter().flatten() {
            self.slaves.entry(*id).or_default();
        }
        // A slave that had to leave is not waited for a second time, unless it polls again.
        for (id, slave) in &mut self.slaves {
            if contains(&self.members, id) && !contains(&members, id) {
                slave.patience = slave.patience.map(|_| 0);
            }
        }
        self.members = members;
    }

    /// Steps 3 and 5. Returns whether the state of any slave has changed.
    fn report(&mut self, now: Millis, out: &mut Vec<Output>) -> bool {
        let before = out.len();
        for (id, slave) in &mut self.slaves {
            let SlavePosition { has, applied, .. } = slave.position;
            slave.owes = slave.owes.into_iter().chain(self.awaited).find(|awaited| applied < awaited.sequence);
            let owes = slave.owes;
            let is_overdue = |timeout| owes.is_some_and(|awaited| now >= awaited.since + timeout);
            if slave.patience.take_if(|patience| is_overdue(*patience)) == Some(CANDIDATE_TIMEOUT_MS) {
                slave.no_candidate_until = now + CANDIDATE_PAUSE_MS;
            }
            let lacks_settings = has.settings < self.newest.settings;
            let is_silent = slave.polled_at.is_some_and(|at| now >= at + POLL_TIMEOUT_MS);
            let time_for_files = if lacks_settings || slave.is_saving { METADATA_STALL_MS } else { 0 };
            let state = if contains(&self.members, id) && is_overdue(self.member_timeout.max(time_for_files)) {
                MetadataState::Stalled
            } else if lacks_settings || (is_silent && has.offsets < self.newest.offsets) {
                MetadataState::Behind(has.settings)
            } else if applied < self.confirmed || slave.patience.is_none() {
                MetadataState::LacksUpdates
            } else {
                MetadataState::Complete
            };
            if slave.reported.replace(state) != Some(state) {
                out.push(Output::Report(*id, state));
            }
        }
        self.slaves.retain(|id, slave| slave.polled_at.is_some() || contains(&self.members, id));
        out.len() > before
    }

    /// Step 2.
    fn answer(&mut self, now: Millis, out: &mut Vec<Output>) {
        let Some(Awaited { sequence, since }) = self.awaited else { return };
        let awaits_candidate = self.slaves.values().any(|slave| slave.patience.is_some() && slave.owes.is_some());
        let outcome = self.check_members(SyncVersion { settings: 0, offsets: sequence, ..self.newest });
        match outcome {
            Ok(()) if !awaits_candidate => self.confirmed = sequence,
            Err(_) if now >= since + CONFIRMATION_TIMEOUT_MS => {}
            _ => return,
        }
        self.awaited = None;
        out.push(Output::Answer(outcome));
    }
}

fn contains(members: &Option<BTreeSet<BrokerId>>, id: &BrokerId) -> bool {
    members.as_ref().is_some_and(|members| members.contains(id))
}

#[cfg(test)]
mod tests;
