//! Compares the desired with the actual state of one set, and proposes what is missing (S14).

use super::replica_status::{Heartbeat, ProbeState, ReplicaStatus, lease_for};
use super::{Liveness, MonitoredSet, Output, ProposalRetry, Settings, ViewChange};
use crate::replicas::{
    BrokerSet, Candidate, Cause, Choice, Elect, ElectMode, Impairments, Replica, UncleanElection, Zone,
};
use proto::{BrokerId, Epoch, Millis};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// First and longest wait before a proposal that led to nothing is repeated.
const RETRY_FIRST: Millis = 200;
const RETRY_LONGEST: Millis = 2_000;
/// A replica whose heartbeats show an older epoch is notified again this often, for this long after the change. An idle
/// slave's log may stay at its old epoch for ever, so the notifications must end.
const NOTIFY_EVERY: Millis = 1_000;
pub(super) const NOTIFY_FOR: Millis = 10_000;

/// What the state of a set makes necessary.
enum Action {
    Elect { cause: Cause, alive: Vec<Candidate> },
    RemoveDead(BTreeSet<BrokerId>),
}

impl Liveness {
    /// Does what the set needs now, and sets when to check it again. Only the leader does so.
    pub(super) fn reconcile(&mut self, now: Millis, broker_set: &str, out: &mut Vec<Output>) {
        let Some(set) = self.sets.get_mut(broker_set) else { return };
        self.deadlines.remove(&(set.due, broker_set.to_owned()));
        if let Some(leading_since) = self.leading_since {
            set.has_unregistered = set.view.compares_logs() && self.unregistered.has_past(now, broker_set);
            set.seed(now, &self.settings);
            set.probe(now, &self.settings, out);
            out.extend(set.suspect(now, leading_since, self.suspects_from, &self.settings).map(Output::AskWitnesses));
            set.propose_changes(now, leading_since, &self.settings, out);
            self.plan_failback(now, broker_set, out);
        }
        let Some(set) = self.sets.get_mut(broker_set) else { return };
        if let Some(leading_since) = self.leading_since {
            set.due = set.next_due(now, leading_since, &self.settings);
        }
        self.deadlines.insert((set.due, broker_set.to_owned()));
    }
}

impl MonitoredSet {
    pub(super) fn new(now: Millis, view: Arc<BrokerSet>) -> MonitoredSet {
        MonitoredSet {
            view,
            statuses: BTreeMap::new(),
            due: now,
            proposed: None,
            master_changed: now,
            logs_awaited_since: now,
            arrived: BTreeSet::new(),
            unelectable_logs: BTreeMap::new(),
            last_roles: BTreeMap::new(),
            has_unregistered: false,
            was_current: false,
            restarted: Default::default(),
            indirect_check: Default::default(),
            suspicion: Default::default(),
            election_backoff: Default::default(),
            failback: None,
            keeps_slow_master_until: 0,
        }
    }

    /// Takes over a new view. Earlier proposals no longer count if the master or the SyncStateSet has changed. The
    /// statuses of replaced processes are dropped.
    pub(super) fn renew(&mut self, now: Millis, view: Arc<BrokerSet>, settings: &Settings) -> ViewChange {
        let old = &self.view;
        let change = match (view.master, view.master_epoch) != (old.master, old.master_epoch) {
            true => ViewChange::Master,
            false if view.sync_state_set_epoch != old.sync_state_set_epoch => ViewChange::SyncStateSet,
            false => ViewChange::None,
        };
        if change != ViewChange::None {
            self.proposed = None;
        }
        // Each replica has to promise a new epoch before its log counts, so the wait begins anew.
        let compares_logs = view.compares_logs() && (!old.compares_logs() || view.master_epoch != old.master_epoch);
        // Another store that has taken its id back counts as a new replica.
        let is_new = |(id, it): (_, &Replica)| {
            old.replicas.get(id).is_none_or(|was| was.first_boot_id.is_some() && it.first_boot_id.is_none())
        };
        if compares_logs || view.replicas.iter().any(is_new) {
            self.logs_awaited_since = now;
        }
        if compares_logs {
            self.arrived.clear();
        }
        if !view.compares_logs() {
            self.unelectable_logs.clear();
        }
        if change == ViewChange::Master {
            self.master_changed = now;
            self.suspicion = Default::default();
            self.indirect_check = Default::default();
        }
        if change == ViewChange::Master && view.master.is_some() {
            self.restarted.clear();
        }
        for (id, it) in &view.replicas {
            let is_new_process = old.replicas.get(id).is_some_and(|before| before.boot_id != it.boot_id);
            if is_new_process && view.master.is_none() && settings.unclean != UncleanElection::Forbidden {
                self.restarted.entry(*id).or_insert(now + settings.default_timeout);
            }
        }
        self.statuses.retain(|id, it| {
            view.replicas.get(id).is_some_and(|registered| it.heard.is_none() || registered.boot_id == it.boot_id)
        });
        self.view = view;
        change
    }

    /// Whether a heartbeat comes from the registered process. Another process with the same id may have restarted and
    /// not registered yet, or be an impostor. The late registration of a dead process may also have replaced its
    /// successor's (S14).
    pub(super) fn speaks_for_registered(&self, heartbeat: &Heartbeat) -> bool {
        self.view.replicas.get(&heartbeat.id).is_some_and(|registered| registered.boot_id == heartbeat.boot_id)
    }

    /// Notes a heartbeat. Returns whether the set must be reconciled.
    pub(super) fn on_heartbeat(&mut self, now: Millis, heartbeat: &Heartbeat, settings: &Settings) -> bool {
        if self.view.master == Some(heartbeat.id) {
            self.indirect_check = Default::default();
            self.was_current |= heartbeat.promised <= Some(self.view.master_epoch);
        }
        if self.view.compares_logs() && !heartbeat.is_learner && self.arrives(heartbeat.id) {
            self.logs_awaited_since = now;
        }
        self.note_unelectable_log(now, heartbeat, settings);
        let status = self.statuses.entry(heartbeat.id);
        status
            .or_insert_with(|| ReplicaStatus::unheard(now, &heartbeat.address, heartbeat.timeout))
            .on_heartbeat(now, heartbeat, settings)
    }

    /// Whether the wait for the logs begins anew with a heartbeat of this replica. Controllers from a backup may have
    /// known it for long before it starts. One that starts again and again must not keep the others waiting.
    fn arrives(&mut self, id: BrokerId) -> bool {
        let was_away = self.statuses.get(&id).is_none_or(|it| it.connection.is_none());
        let is_alone = self.statuses.values().all(|it| it.connection.is_none() || it.is_learner);
        (was_away && self.arrived.insert(id)) || is_alone
    }

    /// The lease that a heartbeat gets, in milliseconds. Only the master gets one, and only if the heartbeat is healthy
    /// and comes from the registered process (S5).
    pub(super) fn lease(&self, heartbeat: &Heartbeat, settings: &Settings) -> Millis {
        let is_master = self.view.master == Some(heartbeat.id);
        match is_master && !heartbeat.is_stalled(settings) && self.speaks_for_registered(heartbeat) {
            true => lease_for(self.suspicion.timeout.unwrap_or(heartbeat.timeout), settings),
            false => 0,
        }
    }

    /// Whether to notify a replica again of the last change, because its heartbeat shows an older epoch. If so, the
    /// notification counts as sent.
    pub(super) fn needs_notice(&mut self, now: Millis, id: BrokerId, epoch: Epoch) -> bool {
        let knows = |it: &ReplicaStatus| match self.view.master {
            Some(_) => epoch >= self.view.master_epoch,
            // The controllers do not know who was in sync. They compare the logs when all replicas have promised the
            // new epoch, so each has to hear of it.
            None => !self.view.compares_logs() || it.promised.is_none_or(|it| it >= self.view.master_epoch),
        };
        let lags = now <= self.master_changed + NOTIFY_FOR && !self.statuses.get(&id).is_none_or(knows);
        let Some(status) = self.statuses.get_mut(&id).filter(|_| lags) else { return false };
        let due = now >= status.notified.max(self.master_changed) + NOTIFY_EVERY;
        if due {
            status.notified = now;
        }
        due
    }

    pub(super) fn is_alive(&self, now: Millis, leading_since: Option<Millis>, id: BrokerId) -> bool {
        self.statuses.get(&id).is_some_and(|it| it.is_fresh(now, leading_since))
    }

    /// Whether the master runs and takes writes, and only counts as failed because its disk has lost something.
    pub(super) fn has_damaged_master(&self, now: Millis) -> bool {
        let master = self.view.master.and_then(|it| self.statuses.get(&it));
        master.is_some_and(|it| it.impairments.has_damage && !it.is_proven_dead() && it.speaks(now))
    }

    /// Whether an election that nobody has chosen may lose messages. One damaged message must not cost all later ones.
    /// Nor must an empty replica lead while a learner has the messages.
    pub(super) fn unclean(&self, now: Millis, allowed: UncleanElection) -> UncleanElection {
        let loses_much = self.has_damaged_master(now) || self.only_learner_has_messages(now);
        if loses_much { UncleanElection::Forbidden } else { allowed }
    }

    /// A replica that is just starting may be that learner, because it needs a restart to become electable.
    fn only_learner_has_messages(&self, now: Millis) -> bool {
        let with_messages = || self.statuses.values().filter(|it| it.max_offset > 0);
        let is_unheard = |id| self.statuses.get(id).is_none_or(|it| it.heard.is_none());
        let is_starting = self.restarted.iter().any(|(id, until)| now <= *until && is_unheard(id));
        (is_starting || with_messages().any(|it| it.is_learner)) && !with_messages().any(|it| it.is_electable(now))
    }

    /// Whether a replica's log begins later than the master's. Without a master the earliest log of a member counts.
    pub(super) fn lacks_files(&self, status: &ReplicaStatus) -> bool {
        let begin = |id: &BrokerId| self.statuses.get(id)?.min_offset;
        let of_members = || self.view.sync_state_set.iter().filter_map(begin).min();
        let wanted = self.view.master.as_ref().and_then(begin).or_else(of_members);
        wanted.is_some() && status.min_offset > wanted
    }

    /// See `Impairment::Unreachable`. A controller that reaches no replica may only be in another network.
    pub(super) fn is_unreachable(&self, now: Millis, status: &ReplicaStatus) -> bool {
        status.impairments.is_unreachable
            || (status.was_tried_in_vain(now) && self.statuses.values().any(|it| it.has_reached(&it.address)))
    }

    /// What a replica has reported, and what this controller has found.
    pub(super) fn impairments(&self, now: Millis, it: &ReplicaStatus) -> Impairments {
        Impairments {
            is_unreachable: self.is_unreachable(now, it),
            lacks_files: self.lacks_files(it),
            ..it.impairments
        }
    }

    /// The live replicas without learners, which an election must not choose or wait for.
    pub(super) fn candidates(&self, now: Millis, leading_since: Option<Millis>) -> Vec<Candidate> {
        let is_starting = |id: &BrokerId, it: &ReplicaStatus| {
            it.heard.is_none() && self.restarted.get(id).is_some_and(|until| now <= *until)
        };
        let is_alive = |(id, it): &(&BrokerId, &ReplicaStatus)| it.is_fresh(now, leading_since) || is_starting(id, it);
        let alive = self.statuses.iter().filter(|it| !it.1.is_learner).filter(is_alive);
        alive.map(|(id, it)| self.candidate(now, *id, it)).collect()
    }

    pub(super) fn candidate(&self, now: Millis, id: BrokerId, it: &ReplicaStatus) -> Candidate {
        Candidate {
            id,
            epoch: it.epoch,
            promised: it.promised,
            max_offset: it.max_offset,
            priority: it.priority,
            min_in_sync: it.min_in_sync,
            electable: it.is_electable(now),
            impairments: self.impairments(now, it),
            zone: self.zone_of(it),
        }
    }

    /// The learners that no election waits for. One whose log is newer than all others may be the only replica with
    /// some acknowledged messages, and would cut them under another master (S7).
    pub(super) fn learners(&self) -> Vec<BrokerId> {
        let log = |it: &ReplicaStatus| (it.epoch, it.max_offset);
        let newest = self.statuses.values().filter(|it| !it.is_learner).map(log).max();
        self.statuses.iter().filter(|it| it.1.is_learner && Some(log(it.1)) <= newest).map(|it| *it.0).collect()
    }

    /// Whether the replica is in the zone that the master last reported.
    fn zone_of(&self, status: &ReplicaStatus) -> Zone {
        let master = self.view.master.and_then(|it| self.statuses.get(&it)).and_then(|it| it.zone.as_ref());
        match master.zip(status.zone.as_ref()) {
            Some((master, zone)) if master != zone => Zone::Other,
            _ => Zone::Same,
        }
    }

    /// Adds the registered replicas that were never heard. Their timeouts begin with the leadership (S5).
    fn seed(&mut self, now: Millis, settings: &Settings) {
        for (id, it) in &self.view.replicas {
            self.statuses
                .entry(*id)
                .or_insert_with(|| ReplicaStatus::unheard(now, &it.address, settings.default_timeout));
        }
    }

    /// Probes the members that have no connection (S6). Only an address that has accepted a connection before can prove
    /// a death by its refusal.
    fn probe(&mut self, now: Millis, settings: &Settings, out: &mut Vec<Output>) {
        if !settings.proof_of_death {
            return;
        }
        for id in &self.view.sync_state_set {
            let Some((status, registered)) = self.statuses.get_mut(id).zip(self.view.replicas.get(id)) else {
                continue;
            };
            if let ProbeState::Wanted { at, backoff } = status.probe
                && at <= now
            {
                let addresses = registered.addresses().filter(|it| status.has_reached(it)).cloned().collect::<Vec<_>>();
                if addresses.is_empty() {
                    status.probe = ProbeState::Idle;
                    continue;
                }
                status.attempts += 1;
                let attempt = status.attempts;
                status.probe = ProbeState::Waiting { backoff, attempt };
                out.push(Output::Probe { broker_set: self.view.name.clone(), id: *id, attempt, addresses });
            }
        }
    }

    /// Checks after a heartbeat whether the replica's addresses can be reached. Every controller does this for itself,
    /// because any of them may lead when the replica dies.
    pub(super) fn reach(&mut self, now: Millis, id: BrokerId, settings: &Settings, out: &mut Vec<Output>) {
        let Some((status, registered)) = self.statuses.get_mut(&id).zip(self.view.replicas.get(&id)) else { return };
        if settings.proof_of_death && status.wants_to_reach(now, registered) {
            let addresses = registered.addresses().filter(|it| !status.has_reached(it)).cloned();
            out.extend(addresses.map(|address| Output::Reach { broker_set: self.view.name.clone(), id, address }));
        }
    }

    /// Proposes what the set needs: an election, or the removal of dead members. Waits before it repeats a proposal.
    fn propose_changes(&mut self, now: Millis, leading_since: Millis, settings: &Settings, out: &mut Vec<Output>) {
        if self.proposed.is_some_and(|it| now < it.retry_at) {
            return;
        }
        // The replicas know a newer epoch than the controllers, which have therefore lost its metadata.
        if let Some(report) = self.report_epoch(now, settings) {
            self.schedule_retry(now);
            return out.push(report);
        }
        let Some(action) = self.wanted_action(now, leading_since, settings) else {
            self.proposed = None;
            return;
        };
        if let Action::Elect { cause, .. } = &action
            && !self.is_early(now, leading_since)
            && self.awaits_indirect_check(now, cause, settings, out)
        {
            return;
        }
        let (broker_set, detected) = (self.view.name.clone(), self.schedule_retry(now));
        let (master_epoch, sync_state_set_epoch) = (self.view.master_epoch, self.view.sync_state_set_epoch);
        out.push(match action {
            Action::Elect { cause, alive } => {
                Output::Elect { broker_set, expect: (self.view.master, master_epoch), cause, alive, detected }
            }
            Action::RemoveDead(ids) => Output::RemoveDead { broker_set, ids, master_epoch, sync_state_set_epoch },
        });
    }

    fn wanted_action(&self, now: Millis, leading_since: Millis, settings: &Settings) -> Option<Action> {
        match self.wanted_election(now, leading_since, settings) {
            Some((cause, alive)) => Some(Action::Elect { cause, alive }),
            None => self.dead_members(now, leading_since).map(Action::RemoveDead),
        }
    }

    /// Sets when the proposal may be repeated. Returns when its reason was first seen.
    fn schedule_retry(&mut self, now: Millis) -> Millis {
        let (backoff, detected) = match self.proposed {
            Some(it) => ((it.backoff * 2).min(RETRY_LONGEST), it.detected),
            None => (RETRY_FIRST, now),
        };
        self.proposed = Some(ProposalRetry { retry_at: now + backoff, backoff, detected });
        detected
    }

    /// The cause and the live replicas, if the set has no live master and an election would change that.
    fn wanted_election(
        &self,
        now: Millis,
        leading_since: Millis,
        settings: &Settings,
    ) -> Option<(Cause, Vec<Candidate>)> {
        if now < self.paused_until(settings) || now < self.election_backoff.until {
            return None;
        }
        let cause = match self.view.master {
            Some(master) => self.failure_cause(now, leading_since, master)?,
            // The controllers do not know who was in sync, so the newest log wins. They wait for the logs.
            None if self.view.compares_logs() && !self.has_all_logs(now, leading_since) => return None,
            None if self.view.compares_logs() && self.lacks_majority_of_logs(now, settings) => return None,
            None if self.view.compares_logs() => Cause::InSyncUnknown,
            None if self.view.master_epoch == Epoch::ZERO => return None,
            None => Cause::NoMaster,
        };
        let mut alive = self.candidates(now, Some(leading_since));
        // The master may still be in the list, with a stalled disk and an open connection.
        alive.retain(|it| Some(it.id) != self.view.master);
        // `choose` does not read the fields that are empty or 0 here.
        let elect = Elect {
            broker_set: String::new(),
            broker_id: None,
            mode: ElectMode::Best,
            promised: Epoch::ZERO,
            alive,
            learners: self.learners(),
            unclean: self.unclean(now, settings.unclean),
            expect: None,
            cause,
            detected_ms: 0,
            at_ms: 0,
        };
        let impairments = |id| self.statuses.get(&id).map(|it| it.impairments);
        let master_is_full = self.view.master.and_then(impairments).is_some_and(|it| it.is_full);
        let is_better = |id| impairments(id).is_some_and(|it| (it.is_full, it.has_damage) < (master_is_full, true));
        let is_early = self.is_early(now, leading_since);
        let useful = match self.view.choose(&elect).choice {
            // Before the timeout only a slave may win that has just shown that it lives.
            Choice::New(winner, _) if is_early && !self.suspicion.witnesses().contains(&winner) => false,
            Choice::Nobody if is_early => false,
            // Two replicas with damage would replace each other again and again. A full one would refuse all sends.
            Choice::New(winner, _) if self.has_damaged_master(now) && !is_better(winner) => false,
            // What has silenced the master may have struck the winner, too. Its election would take the master out of
            // the SyncStateSet, although that may be the one that returns.
            Choice::New(winner, _) => {
                let is_quiet = self.statuses.get(&winner).is_some_and(|it| it.is_quiet(now));
                !(is_quiet && matches!(elect.cause, Cause::HeartbeatExpired { .. }))
            }
            // A dead master is cleared so that brokers see it, unless a live member may still become electable. A
            // master that only stalls is better than none.
            Choice::Nobody => {
                let awaited = elect.alive.iter().any(|it| self.view.sync_state_set.contains(&it.id));
                self.view.master.is_some() && !awaited && !matches!(elect.cause, Cause::DiskStalled { .. })
            }
            Choice::Keep => false,
        };
        useful.then_some((elect.cause, elect.alive))
    }

    /// Whether an election would replace a master whose heartbeat timeout is not over.
    fn is_early(&self, now: Millis, leading_since: Millis) -> bool {
        self.view.master.is_some_and(|id| self.is_alive(now, Some(leading_since), id))
    }

    /// Until when an operator has stopped elections, on the monotonic clock.
    pub(super) fn paused_until(&self, settings: &Settings) -> Millis {
        self.view.paused_until_ms.saturating_sub(settings.wall_ahead).max(0) as Millis
    }

    /// Why the master has to be replaced. `None` while it counts as alive.
    fn failure_cause(&self, now: Millis, leading_since: Millis, id: BrokerId) -> Option<Cause> {
        let status = self.statuses.get(&id)?;
        if status.is_proven_dead() {
            return Some(Cause::ConnectionClosedAndRefused);
        }
        if status.is_fresh(now, Some(leading_since)) && self.suspicion.witnesses().is_empty() {
            return None;
        }
        Some(match status.stalled.filter(|_| status.heard.is_some_and(|it| now <= it + status.timeout)) {
            Some(probe_age_ms) => Cause::DiskStalled { probe_age_ms },
            None => Cause::HeartbeatExpired { silent_ms: now - status.heard.unwrap_or(leading_since).min(now) },
        })
    }

    /// The members that are proven dead while the master lives. `None` under a master of RocketMQ's: it would not learn
    /// of the change in time, and shrinks its set itself.
    ///
    /// A dead master acknowledges nothing, so its members keep all that was acknowledged. If one of them was removed
    /// then, no replica might be left that may be elected.
    fn dead_members(&self, now: Millis, leading_since: Millis) -> Option<BTreeSet<BrokerId>> {
        let serves = |it: &ReplicaStatus| {
            it.connection.is_some() && it.stalled.is_none() && it.is_fresh(now, Some(leading_since))
        };
        let master = self.view.master.filter(|id| self.statuses.get(id).is_some_and(serves));
        let master = master.and_then(|it| self.view.replicas.get(&it))?;
        let dead = self.view.sync_state_set.iter().copied().filter(|id| Some(*id) != self.view.master);
        let dead =
            dead.filter(|id| self.statuses.get(id).is_some_and(ReplicaStatus::is_proven_dead)).collect::<BTreeSet<_>>();
        (master.is_baton() && !dead.is_empty()).then_some(dead)
    }

    /// When to reconcile the set again if no event comes before.
    fn next_due(&self, now: Millis, leading_since: Millis, settings: &Settings) -> Millis {
        let master = self.view.master.and_then(|it| self.statuses.get(&it));
        let expiry = |it: &ReplicaStatus| it.expires(Some(leading_since)).filter(|it| *it >= now).map(|it| it + 1);
        // After the master's timeout the election may wait for a quiet replica.
        let expiry = master.and_then(|it| expiry(it).or_else(|| self.statuses.values().filter_map(expiry).min()));
        let retry = self.proposed.map(|it| it.retry_at);
        let probes = self.view.sync_state_set.iter().filter_map(|id| match self.statuses.get(id)?.probe {
            ProbeState::Wanted { at, .. } if settings.proof_of_death => Some(at),
            _ => None,
        });
        let pause_end = Some(self.paused_until(settings)).filter(|it| *it > now);
        let thaws = self.view.frozen.values().map(|it| it.saturating_sub(settings.wall_ahead).max(0) as Millis);
        let backoff_end = Some(self.election_backoff.until).filter(|it| *it > now);
        let indirect_check = self.indirect_check_due(settings).filter(|it| *it > now);
        let failback = self.failback_due(settings).filter(|it| *it > now);
        let logs = self.logs_due(leading_since).into_iter().filter(|it| self.view.compares_logs() && *it > now);
        let soonest = probes
            .chain(backoff_end)
            .chain(indirect_check)
            .chain(self.suspicion_due(now))
            .chain(failback)
            .chain(logs)
            .chain(self.restarted.values().map(|it| it + 1).filter(|it| *it > now))
            .chain(pause_end)
            .chain(thaws.filter(|it| *it > now))
            .chain(expiry)
            .chain(retry)
            .chain([now + settings.review_interval])
            .min();
        soonest.unwrap_or(now).max(now + 1)
    }
}
