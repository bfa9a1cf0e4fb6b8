//! Tells a new broker set from one whose metadata the controllers have lost. Such a set has replicas that speak without
//! being registered, or epochs that the controllers do not know. This module also decides when its logs may be
//! compared.

use super::replica_status::{Heartbeat, ReplicaStatus};
use super::{Liveness, MonitoredSet, Output, Settings};
use crate::replicas::{BrokerSet, Candidate, LARGEST_GAP, Register, newest_epoch};
use proto::release::{FormatVersion, Release};
use proto::{BrokerId, Epoch, Millis};
use std::collections::{BTreeMap, BTreeSet};

/// After this time a leader has heard every live replica. One that has restarted sends no heartbeats before it has
/// registered, and looks for the leader every 250 ms.
const ALL_HEARD_AFTER: Millis = 400;
/// An unregistered replica that has been silent for this long is gone. It is asked to register at each heartbeat.
const UNREGISTERED_FOR: Millis = 10_000;
/// Unregistered replicas to remember, enough for some thousand sets. One that finds no room speaks again half a second
/// later.
const MOST_UNREGISTERED: usize = 65_536;
/// Stands for the unregistered replicas of a set that have lost their ids. Real ids begin with 1.
pub(super) const NO_ID: BrokerId = BrokerId::UNASSIGNED;
/// Stands for the replica with the longest log from before its set had controllers.
const OLDER_LOG: BrokerId = BrokerId(-1);
const SWEEP_EVERY: Millis = 1_000;
/// How long to wait after a replica of a set with lost metadata has registered, if the controllers know that it was the
/// last.
const QUIET: Millis = 1_000;
/// How long to wait otherwise. A host may take seconds to start its broker.
const LONGEST: Millis = 5_000;

/// The last role that a replica's present process had, as it reports when it registers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastRole {
    /// The newest epoch at which it was master or slave.
    pub epoch: Epoch,
    /// If it was the master: itself, and all replicas that could have succeeded it without a loss. Otherwise empty.
    pub sync_state_set: BTreeSet<BrokerId>,
}

/// Replicas that speak, but are not registered.
#[derive(Default)]
pub(super) struct Unregistered {
    replicas: BTreeMap<(String, BrokerId), UnregisteredReplica>,
    /// When gone replicas were last removed. Doing that for each heartbeat would cost too much.
    swept: Option<Millis>,
}

struct UnregisteredReplica {
    heard: Millis,
    newest_epoch: Epoch,
    /// 0, except for [`OLDER_LOG`].
    log_end: i64,
    /// See [`version_limit`].
    version_limit: Option<FormatVersion>,
}

/// The highest format version that a replica allows empty controllers to choose. A replica that remembers a version
/// belongs to a running cluster, which keeps its way back. RocketMQ's brokers set no limit.
pub(crate) fn version_limit(release: Option<&Release>, remembered: FormatVersion) -> Option<FormatVersion> {
    if remembered > 0 { Some(remembered) } else { release.map(|release| release.newest_format) }
}

impl Unregistered {
    pub(super) fn heard(&mut self, now: Millis, heartbeat: &Heartbeat) {
        let replica = UnregisteredReplica {
            heard: now,
            newest_epoch: newest_epoch(heartbeat.promised, heartbeat.epoch),
            log_end: 0,
            version_limit: version_limit(heartbeat.release.as_ref(), heartbeat.remembered_version),
        };
        self.insert(now, (heartbeat.broker_set.clone(), heartbeat.id), replica);
    }

    pub(super) fn add(&mut self, now: Millis, key: (String, BrokerId), newest_epoch: Epoch) {
        self.insert(now, key, UnregisteredReplica { heard: now, newest_epoch, log_end: 0, version_limit: None });
    }

    pub(super) fn add_older_log(&mut self, now: Millis, broker_set: String, log_end: i64) {
        if log_end >= self.older_log_end(now, &broker_set) {
            let replica = UnregisteredReplica { heard: now, newest_epoch: Epoch::ZERO, log_end, version_limit: None };
            self.insert(now, (broker_set, OLDER_LOG), replica);
        }
    }

    fn older_log_end(&self, now: Millis, broker_set: &str) -> i64 {
        self.of(now, broker_set).map(|it| it.1.log_end).max().unwrap_or(0)
    }

    fn insert(&mut self, now: Millis, key: (String, BrokerId), replica: UnregisteredReplica) {
        let is_full = self.replicas.len() >= MOST_UNREGISTERED;
        if is_full && self.swept.is_none_or(|it| now >= it + SWEEP_EVERY) {
            self.swept = Some(now);
            self.replicas.retain(|_, speaker| now <= speaker.heard + UNREGISTERED_FOR);
        }
        if self.replicas.len() < MOST_UNREGISTERED {
            self.replicas.insert(key, replica);
        }
    }

    /// Forgets a replica that has sent its first heartbeat as a registered one. What it said before counts until then.
    pub(super) fn registered(&mut self, broker_set: &str, id: BrokerId) {
        if !self.replicas.is_empty() {
            self.replicas.remove(&(broker_set.to_owned(), id));
        }
    }

    pub(super) fn has_past(&self, now: Millis, broker_set: &str) -> bool {
        self.of(now, broker_set).any(|(_, replica)| replica.newest_epoch > Epoch::ZERO)
    }

    fn of(&self, now: Millis, broker_set: &str) -> impl Iterator<Item = (BrokerId, &UnregisteredReplica)> {
        let all = self.replicas.range((broker_set.to_owned(), BrokerId::MIN)..=(broker_set.to_owned(), BrokerId::MAX));
        all.filter(move |(_, it)| now <= it.heard + UNREGISTERED_FOR).map(|((_, id), it)| (*id, it))
    }
}

impl Liveness {
    /// The lowest [`version_limit`] of the replicas that speak, and that these controllers do not know.
    pub(crate) fn version_limit_of_unregistered(&self, now: Millis) -> Option<FormatVersion> {
        let speaking = self.unregistered.replicas.values().filter(|replica| now <= replica.heard + UNREGISTERED_FOR);
        speaking.filter_map(|replica| replica.version_limit).min()
    }

    /// Takes a replica's report, with the set's epoch. A new process has none, and the old one's no longer counts.
    pub(super) fn on_registered(
        &mut self,
        now: Millis,
        broker_set: &str,
        id: BrokerId,
        report: Option<(Epoch, LastRole)>,
        out: &mut Vec<Output>,
    ) {
        let Some(set) = self.sets.get_mut(broker_set).filter(|it| it.view.compares_logs()) else { return };
        set.last_roles.remove(&id);
        set.last_roles.extend(report.map(|it| (id, it)));
        self.reconcile(now, broker_set, out);
    }

    fn all_heard_at(&self, now: Millis) -> Millis {
        self.leading_since.unwrap_or(now) + ALL_HEARD_AFTER
    }

    /// The smallest id that a new replica may get as far as unregistered replicas are concerned: they want their own
    /// ids back. The error is for how many milliseconds such replicas may still appear.
    ///
    /// `has_past`: the asking replica has a log. It waits only briefly, because it has to take part in the election.
    pub fn first_free_id(&self, now: Millis, broker_set: &str, has_past: bool) -> Result<BrokerId, Millis> {
        let until = match self.sets.get(broker_set) {
            Some(set) if set.view.compares_logs() || set.unknown_epoch().is_some() => {
                let [quiet, late] = set.logs_due(self.leading_since.unwrap_or(now));
                let has_past = has_past || self.unregistered.older_log_end(now, broker_set) > 0;
                if has_past { quiet } else { late }
            }
            // Its replicas have had time to register. What others say must not use up its ids.
            Some(set) if set.view.master_epoch > Epoch::ZERO => return Ok(BrokerId::FIRST),
            _ => self.all_heard_at(now),
        };
        if now < until {
            return Err(until - now);
        }
        let with_past = self
            .unregistered
            .of(now, broker_set)
            .filter(|it| it.1.newest_epoch > Epoch::ZERO && it.0 < BrokerId(LARGEST_GAP));
        Ok(with_past.map(|it| it.0).max().unwrap_or(NO_ID).max(NO_ID).next())
    }

    /// Whether a registering store has messages that the last process with its id lacks. `log_end` is its last epoch
    /// and its length. If the controllers know a SyncStateSet, that process must be empty or run on a copy.
    pub fn has_newer_log(&self, register: &Register, log_end: (Epoch, i64)) -> bool {
        let Some(set) = self.sets.get(&register.broker_set).filter(|it| it.view.compares_logs()) else { return false };
        let Some((replica, last)) = set.view.replicas.get(&register.id).zip(set.statuses.get(&register.id)) else {
            return false;
        };
        let is_comparable = replica.shares_store_with(register) || set.view.sync_state_set.is_empty();
        log_end.1 > 0 && (last.max_offset == 0 || (is_comparable && log_end > (last.epoch, last.max_offset)))
    }

    /// Why this replica may not be the first master of its set. What another one stored before it had controllers is in
    /// no other log.
    pub fn lacks_messages(&self, now: Millis, broker_set: &str, id: Option<BrokerId>) -> Option<String> {
        let set = self.sets.get(broker_set).filter(|it| it.view.master_epoch == Epoch::ZERO)?;
        let speaking = || set.statuses.iter().filter(|it| it.1.speaks(now));
        let end = speaking().find(|it| Some(*it.0) == id).map_or(0, |it| it.1.max_offset.max(0));
        // That replica sends no heartbeats before it has registered, and an empty one may be faster.
        if self.unregistered.older_log_end(now, broker_set) > end {
            return Some(format!("a replica of {broker_set} has more messages from before it had controllers"));
        }
        // An election learns only from a live winner that the set began with messages.
        let is_unable = |of: BrokerId, it: &ReplicaStatus| Some(of) == id && end > 0 && it.stalled.is_some();
        let (other, _) = speaking().find(|(of, it)| it.max_offset > end || is_unable(**of, it))?;
        let why = "has messages from before it had controllers, and has to lead first, once its disk takes writes";
        Some(format!("replica {other} of {broker_set} {why}"))
    }

    /// A learner, or a replica with a failed disk, whose messages an unclean election of `chosen` would lose. The
    /// election itself compares only candidates.
    pub fn newer_unelectable(&self, now: Millis, broker_set: &str, chosen: BrokerId) -> Option<BrokerId> {
        let is_unclean = |it: &BrokerSet| it.compares_logs() || !it.complete_replicas().contains(&chosen);
        let set = self.sets.get(broker_set).filter(|it| is_unclean(&it.view))?;
        let log = |it: &ReplicaStatus| (it.epoch, it.max_offset);
        let of_chosen = log(set.statuses.get(&chosen).filter(|it| it.is_electable(now))?);
        let is_heard = |it: &ReplicaStatus| it.connection.and(it.heard).is_some_and(|at| now <= at + it.timeout);
        let is_lost = |it: &ReplicaStatus| is_heard(it) && !it.is_electable(now) && log(it) > of_chosen;
        set.statuses.iter().find(|it| is_lost(it.1)).map(|it| *it.0)
    }

    /// Why a broker's request for an election is refused, if the controllers have lost its metadata, or may have.
    pub(super) fn doubts_about_history(&self, now: Millis, broker_set: &str) -> Option<String> {
        let set =
            self.sets.get(broker_set).filter(|it| it.view.compares_logs() || it.view.master_epoch == Epoch::ZERO)?;
        let with_past = self.unregistered.of(now, broker_set).find(|it| it.1.newest_epoch > Epoch::ZERO).map(|it| it.0);
        if let Some(id) = with_past {
            let who = if id == NO_ID { "a replica".to_owned() } else { format!("replica {id}") };
            return Some(format!("{who} of {broker_set} has a past that is not known here, and has to register"));
        }
        if set.view.compares_logs() || set.unknown_epoch().is_some() {
            return Some(format!(
                "the controllers do not know which replicas of {broker_set} are in sync: they compare the logs first"
            ));
        }
        // An empty replica that has its id from earlier controllers has not waited for one, and may be the first here.
        let is_early = now < self.all_heard_at(now);
        is_early.then(|| format!("the controllers' leader has not had the time to hear all replicas of {broker_set}"))
    }
}

impl MonitoredSet {
    /// The newest epoch that the replicas report, if the controllers do not know it. `None` if the controllers have
    /// elected a master of this set since they know it.
    pub(super) fn unknown_epoch(&self) -> Option<Epoch> {
        let has_elected = self.view.master_epoch > Epoch::ZERO && !self.view.compares_logs();
        let newest = self.statuses.values().map(ReplicaStatus::newest_epoch).max().filter(|_| !has_elected)?;
        (newest > self.view.master_epoch).then_some(newest)
    }

    /// What the master has promised to other controllers, before these ones started on an older state.
    ///
    /// A later promise does not count. It shows that another group of controllers runs, and the two groups would depose
    /// each other's masters for ever.
    fn unknown_promise_of_master(&self, now: Millis, settings: &Settings) -> Option<Epoch> {
        // During a pause no master would follow.
        if self.was_current || now < self.paused_until(settings) {
            return None;
        }
        let promised = newest_epoch(self.statuses.get(&self.view.master?)?.promised, Epoch::ZERO);
        (promised > self.view.master_epoch).then_some(promised)
    }

    pub(super) fn report_epoch(&self, now: Millis, settings: &Settings) -> Option<Output> {
        let epoch = self.unknown_epoch().or_else(|| self.unknown_promise_of_master(now, settings))?;
        Some(Output::ReportEpoch { broker_set: self.view.name.clone(), epoch, master: self.view.master })
    }

    /// Whether the logs of a set with lost metadata may be compared. All its replicas must have stopped following their
    /// old master, or the wait for them is over.
    pub(super) fn has_all_logs(&self, now: Millis, leading_since: Millis) -> bool {
        let alive = self.candidates(now, Some(leading_since));
        let fit = |it: &Candidate| it.electable && self.view.has_promised(it);
        // Controllers from a backup know all ids, and an old SyncStateSet. New ones know only the replicas that have
        // registered, and the one with the newest log may still come.
        let knows_ids = !self.view.sync_state_set.is_empty();
        let is_learner = |id: BrokerId| self.statuses.get(&id).is_some_and(|it| it.is_learner);
        // A removed replica cannot register, so there is no use in waiting for it.
        let is_left_out = |id: BrokerId| is_learner(id) || self.view.retired.contains(&id);
        let has_log = |id: BrokerId| is_left_out(id) || alive.iter().any(|it| it.id == id && fit(it));
        let all = knows_ids && BrokerId::all_below(self.view.next_id).all(has_log);
        let [quiet, late] = self.logs_due(leading_since);
        // After an unclean election a replica outside the old SyncStateSet may have the newest log.
        let is_whole = !self.has_unregistered && alive.iter().all(fit) && self.has_last_members(&alive);
        (is_whole || (all && !self.has_unregistered && now >= quiet) || now >= late) && !self.awaits_unelectable(now)
    }

    /// Whether the first controllers of a DLedger group have to wait for more of its brokers. Only a majority of the
    /// logs has every acknowledged message. Raft's majority proves nothing: an empty broker's controller votes, too.
    pub(super) fn lacks_majority_of_logs(&self, now: Millis, settings: &Settings) -> bool {
        let has_promised = |it: &ReplicaStatus| it.promised >= Some(self.view.master_epoch);
        let present =
            || self.statuses.values().filter(|it| it.is_learner || (it.is_electable(now) && has_promised(it)));
        self.view.sync_state_set.is_empty()
            && present().count() < settings.dledger_brokers
            && present().filter(|it| it.max_offset > 0).count() <= settings.dledger_brokers / 2
    }

    /// Whether the last master is here with its whole SyncStateSet, and no member has had a role at a later epoch. Its
    /// successor would be one of them (S7). So it had none, and its log has every acknowledged message.
    fn has_last_members(&self, alive: &[Candidate]) -> bool {
        let role_of = |id: &BrokerId| {
            let (reported_at, role) = self.last_roles.get(id)?;
            (*reported_at == self.view.master_epoch && alive.iter().any(|it| it.id == *id)).then_some(role)
        };
        let is_last_master = |id: &BrokerId, role: &LastRole| {
            let has_followed = |member| role_of(member).is_some_and(|it| it.epoch == role.epoch);
            // A master that was alone may have been replaced uncleanly, by a replica that is still starting.
            role.sync_state_set.len() > 1
                && role.sync_state_set.contains(id)
                && role.sync_state_set.iter().all(has_followed)
        };
        alive.iter().any(|it| role_of(&it.id).is_some_and(|role| is_last_master(&it.id, role)))
    }

    /// When to check again whether the logs may be compared.
    pub(super) fn logs_due(&self, leading_since: Millis) -> [Millis; 2] {
        [self.logs_awaited_since.max(leading_since) + QUIET, self.logs_awaited_since.max(leading_since) + LONGEST]
    }

    /// Whether only its disk, or `asyncLearner`, keeps the replica with the newest log from leading. Another master
    /// would lose what only this replica has. The wait goes on while it is away, because both need a restart.
    fn awaits_unelectable(&self, now: Millis) -> bool {
        let log = |it: &ReplicaStatus| (it.epoch, it.max_offset);
        let unable =
            self.unelectable_logs.iter().filter(|it| self.view.replicas.contains_key(it.0)).map(|it| *it.1).max();
        unable > self.statuses.values().filter(|it| it.is_electable(now)).map(log).max()
    }

    /// Notes whether its disk, or `asyncLearner`, keeps a replica from the comparison of the logs.
    pub(super) fn note_unelectable_log(&mut self, now: Millis, heartbeat: &Heartbeat, settings: &Settings) {
        if self.view.compares_logs() && (heartbeat.is_stalled(settings) || heartbeat.is_learner) {
            self.unelectable_logs.insert(heartbeat.id, (heartbeat.epoch, heartbeat.max_offset));
        } else if self.unelectable_logs.remove(&heartbeat.id).is_some()
            && heartbeat.promised < Some(self.view.master_epoch)
        {
            // Only now can it promise the epoch.
            self.logs_awaited_since = now;
        }
    }
}
