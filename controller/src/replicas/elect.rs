//! Elections: which replica becomes master (S7), and at which epoch (S1). Begin with [`BrokerSet::choose`].

use super::Replicas;
use super::broker_set::BrokerSet;
use super::candidate::{Candidate, CandidateReport, CandidateResult, Eligibility, UncleanElection};
use super::cause::Cause;
use super::command::Elect;
use super::event_log::{EventKind, Operation, RoleChange};
use super::log_comparison::LogComparison;
use super::outcome::{ELECT_FAILED, ElectFailure, Outcome, Refusal, SetSummary};
use proto::{BrokerId, Epoch};
use std::cmp::Ordering;
use std::collections::BTreeSet;

/// What an election decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Election {
    pub choice: Choice,
    /// What became of each replica. Empty if no replica was compared with another.
    pub candidates: Vec<CandidateReport>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    Keep,
    New(BrokerId, Eligibility),
    Nobody,
}

/// How many automatic elections a set remembers: as many as `maxAutomaticMasterChanges` can count.
const AUTOMATIC_ELECTIONS: usize = 100;

impl BrokerSet {
    /// Chooses the replica that should be master now, and says why the others should not. The leader also calls this to
    /// see whether an election would have an effect (S14).
    pub fn choose(&self, elect: &Elect) -> Election {
        let (wanted, is_alive) = (elect.designated(), |id| elect.alive.iter().any(|it| it.id == id));
        if self.master.is_some_and(|master| is_alive(master) && wanted.is_none_or(|it| it == master)) {
            return Election { choice: Choice::Keep, candidates: Vec::new() };
        }
        if self.master_epoch == Epoch::ZERO && !self.compares_logs() {
            // The first replica that asks wins, even if it does not count as alive: its first heartbeat may still be
            // under way.
            let first = elect.broker_id.filter(|id| self.replicas.contains_key(id));
            let choice = first.map_or(Choice::Nobody, |id| Choice::New(id, Eligibility::First));
            return Election { choice, candidates: Vec::new() };
        }
        let mut compared = BTreeSet::new();
        for (eligibility, group) in self.groups(elect) {
            let fit = elect.alive.iter().filter(|it| group.contains(&it.id) && self.is_fit(it));
            let fit = fit.filter(|it| wanted.is_none_or(|id| id == it.id));
            if let Some(winner) = self.best(fit, eligibility.order(elect.at_ms)) {
                let candidates = self.reports(elect, &group, Some((winner, eligibility.order(elect.at_ms))));
                return Election { choice: Choice::New(winner.id, eligibility), candidates };
            }
            compared.extend(group);
        }
        Election { choice: Choice::Nobody, candidates: self.reports(elect, &compared, None) }
    }

    /// The groups of replicas that may be elected, and why they may. The first group with a fit replica has the new
    /// master. Former members count only while no member of the SyncStateSet is alive, or if an operator chooses
    /// one (S7).
    fn groups(&self, elect: &Elect) -> Vec<(Eligibility, BTreeSet<BrokerId>)> {
        let all = self.replicas.keys().copied().collect();
        let unclean = if elect.passed_over().is_some() { UncleanElection::Forbidden } else { elect.unclean };
        if let Some(comparison) = self.comparison {
            let may_elect = unclean != UncleanElection::Forbidden || self.has_awaited_logs(comparison, elect);
            return may_elect.then_some((Eligibility::NewestLog, all)).into_iter().collect();
        }
        let is_alive = |ids: &BTreeSet<BrokerId>| elect.alive.iter().any(|it| ids.contains(&it.id));
        let mut groups = vec![(Eligibility::InSync, self.sync_state_set.clone())];
        if !is_alive(&self.sync_state_set) || elect.designated().is_some() {
            groups.push((Eligibility::FormerMember, self.eligible.clone()));
        }
        let may_lose_messages = match unclean {
            UncleanElection::Forbidden => false,
            // A live replica that has every acknowledged message may not be electable yet. It soon is, or its timeout
            // ends.
            UncleanElection::Allowed => !is_alive(&self.complete_replicas()),
            UncleanElection::Ordered => true,
        };
        if may_lose_messages {
            groups.push((Eligibility::Unclean, all));
        }
        groups
    }

    /// Whether the replicas take part that an election by the newest log has to wait for.
    ///
    /// The last member of the SyncStateSet may be the only replica with hours of messages. If it has certainly lost
    /// some, any other replica may have these. The same holds if only new, empty replicas take part. An operator can
    /// choose only the replica with the newest log.
    fn has_awaited_logs(&self, comparison: LogComparison, elect: &Elect) -> bool {
        let fit = || elect.alive.iter().filter(|it| self.replicas.contains_key(&it.id) && self.is_fit(it));
        let is_here = |id: BrokerId| fit().any(|it| it.id == id);
        let newest = self.best(fit(), Order::Log).map(|it| it.id);
        let is_newest = elect.designated().is_none_or(|id| newest == Some(id));
        let last = comparison.unclean_last.filter(|id| self.replicas.contains_key(id));
        let have_all_come = self.replicas.keys().all(|id| is_here(*id) || elect.learners.contains(id));
        let has_old_log = fit().any(|it| it.epoch > Epoch::ZERO || it.max_offset > 0);
        let may_do_without = !comparison.awaits_all && (has_old_log || self.erased_epoch.is_none());
        is_newest && last.is_none_or(is_here) && (have_all_come || may_do_without)
    }

    /// Whether a replica can begin a new epoch. In a set with lost metadata, the log of one that has not promised the
    /// present epoch may still grow.
    fn is_fit(&self, candidate: &Candidate) -> bool {
        candidate.electable && (!self.compares_logs() || self.has_promised(candidate))
    }

    pub(super) fn best<'a>(&self, fit: impl Iterator<Item = &'a Candidate>, order: Order) -> Option<&'a Candidate> {
        fit.max_by(|a, b| self.compare(order, a, b).0)
    }

    /// What became of each replica, if the winner is the best one of `group`.
    pub(super) fn reports(
        &self,
        elect: &Elect,
        group: &BTreeSet<BrokerId>,
        winner: Option<(&Candidate, Order)>,
    ) -> Vec<CandidateReport> {
        let result = |candidate: &Candidate| match winner {
            Some((winner, _)) if winner.id == candidate.id => CandidateResult::Won,
            _ if elect.designated().is_some_and(|it| it != candidate.id) => CandidateResult::NotDesignated,
            _ if !group.contains(&candidate.id) => CandidateResult::NotInSync,
            Some((winner, order)) if self.is_fit(candidate) => self.compare(order, winner, candidate).1,
            _ => CandidateResult::NotElectable,
        };
        let report = |id: &BrokerId| {
            let candidate = elect.alive.iter().find(|it| it.id == *id);
            CandidateReport {
                id: *id,
                epoch: candidate.map(|it| it.epoch),
                max_offset: candidate.map(|it| it.max_offset),
                result: candidate.map_or(CandidateResult::NotAlive, result),
            }
        };
        self.replicas.keys().map(report).collect()
    }

    /// Compares two candidates; the greater one is the better master. The first difference decides, and is the reason
    /// why the other one loses.
    fn compare(&self, order: Order, a: &Candidate, b: &Candidate) -> (Ordering, CandidateResult) {
        let health = match a.impairments.differences(b.impairments).next() {
            Some((it, true)) => (Ordering::Less, CandidateResult::Impaired(it)),
            Some((it, false)) => (Ordering::Greater, CandidateResult::Impaired(it)),
            None => (Ordering::Equal, CandidateResult::Won),
        };
        let is_free = |it: &Candidate| !self.drained.contains(&it.id);
        let drained = (is_free(a).cmp(&is_free(b)), CandidateResult::Drained);
        // The smallest number is the highest priority. RocketMQ subtracts the numbers, which overflows.
        let priority = (b.priority.cmp(&a.priority), CandidateResult::LowerPriority);
        let epoch = (a.epoch.cmp(&b.epoch), CandidateResult::OlderEpoch);
        let length = (a.max_offset.cmp(&b.max_offset), CandidateResult::ShorterLog);
        let tables = (self.tables_of(a.id).cmp(&self.tables_of(b.id)), CandidateResult::OlderTables);
        // The whole zone of the old master may have failed.
        let zone = (a.zone.cmp(&b.zone), CandidateResult::SameZone);
        let id = (b.id.cmp(&a.id), CandidateResult::LargerId);
        let criteria = match order {
            Order::Priority { at_ms } => {
                let frozen = (self.is_frozen(b.id, at_ms).cmp(&self.is_frozen(a.id, at_ms)), CandidateResult::Frozen);
                let avoided = if drained.0.is_ne() { drained } else { frozen };
                [health, avoided, priority, epoch, length, zone]
            }
            Order::Log => [epoch, length, tables, health, priority, zone],
        };
        criteria.into_iter().find(|it| it.0.is_ne()).unwrap_or(id)
    }

    /// How a replica's topics, groups and users compare with those of the others. They can change while no message
    /// arrives, so equal logs say nothing about them (S13).
    fn tables_of(&self, id: BrokerId) -> Ordering {
        match self.comparison.filter(|it| it.unclean_last == Some(id)) {
            Some(it) if it.last_lacks_tables => Ordering::Less,
            Some(_) => Ordering::Greater,
            None => Ordering::Equal,
        }
    }
}

impl Elect {
    /// A live replica with a newer log than the chosen one, unless the operator has ordered that loss. It may have
    /// returned since `explain` has printed the command.
    fn passed_over(&self) -> Option<BrokerId> {
        let chosen = self.alive.iter().find(|it| Some(it.id) == self.designated())?;
        let newer = self.alive.iter().find(|it| it.log_end() > chosen.log_end())?;
        (self.unclean == UncleanElection::Allowed).then_some(newer.id)
    }
}

impl Eligibility {
    pub(super) fn order(self, at_ms: i64) -> Order {
        match self {
            Eligibility::First | Eligibility::InSync | Eligibility::FormerMember => Order::Priority { at_ms },
            Eligibility::NewestLog | Eligibility::Unclean => Order::Log,
        }
    }
}

/// Which properties of the candidates an election compares first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// For replicas that all have every acknowledged message (S7). Full, drained and frozen ones come last (S10).
    Priority { at_ms: i64 },
    /// For other replicas: the newest, longest log loses the fewest messages.
    Log,
}

impl Replicas {
    pub(super) fn elect(&mut self, index: u64, command: Elect) -> Result<Outcome, Refusal> {
        let set = self.sets.get_mut(&command.broker_set).ok_or(Refusal::ElectUnknownSet)?;
        if command.expect.is_some_and(|it| it != (set.master, set.master_epoch)) {
            return Ok(Outcome::Unchanged);
        }
        let Election { choice, candidates } = set.choose(&command);
        // A pause delays neither the election of a chosen replica nor that of a set's first master.
        let is_paused =
            command.designated().is_none() && set.is_paused(command.at_ms) && set.master_epoch > Epoch::ZERO;
        let refusal = match choice {
            Choice::Keep => return Ok(Outcome::MasterStillAlive(SetSummary::from(&*set))),
            _ if is_paused => Refusal::ElectionsPaused { broker_set: set.name.clone(), until_ms: set.paused_until_ms },
            Choice::New(id, eligibility) => {
                set.promote(index, id, eligibility, command, candidates);
                let members = set.replicas.iter().map(|(id, it)| (*id, it.address.clone())).collect();
                return Ok(Outcome::Elected(SetSummary::from(&*set), members));
            }
            Choice::Nobody if command.broker_id.is_some() => set.why_nobody(&command),
            Choice::Nobody if set.master.is_some() => {
                set.clear_master(index, command, candidates);
                return Err(Refusal::NobodyElectable);
            }
            Choice::Nobody => Refusal::NobodyElectable,
        };
        // The event lists the candidates, and `explain` says what to do. So RocketMQ's short text is enough.
        let why = match &refusal {
            Refusal::ElectFailed(_) => ELECT_FAILED.to_owned(),
            other => other.to_string(),
        };
        let (by, at_ms) = (command.broker_id, command.at_ms);
        set.events.record(index, at_ms, EventKind::refused(Operation::Election, by, why, at_ms, candidates));
        Err(refusal)
    }
}

impl BrokerSet {
    fn promote(
        &mut self,
        index: u64,
        id: BrokerId,
        eligibility: Eligibility,
        command: Elect,
        candidates: Vec<CandidateReport>,
    ) {
        // What the last member has lost, the others may never have had.
        let has_all = |it: LogComparison| self.has_awaited_logs(it, &command) && !it.awaits_all;
        let is_clean = eligibility != Eligibility::NewestLog || self.comparison.is_some_and(has_all);
        // These replicas count again if the winner cannot begin its epoch (`withdraw_master`).
        self.complete_before = match eligibility {
            Eligibility::NewestLog => self.with_equal_log(id, &command),
            _ => self.complete_replicas(),
        };
        if eligibility == Eligibility::NewestLog {
            // The members may be those of an old backup. Only who has the same log is eligible from now on.
            (self.sync_state_set, self.eligible) = (self.complete_before.clone(), BTreeSet::new());
        }
        let from = self.master.replace(id);
        // There is a new epoch even if the last master wins again after its restart. Its old acknowledgements must not
        // count twice (S1). The new epoch is above all that any candidate knows, even if the controllers have lost
        // them.
        let reported =
            command.alive.iter().map(Candidate::newest_epoch).max().unwrap_or(Epoch::ZERO).max(command.promised);
        self.master_epoch = self.master_epoch.max(reported).next();
        self.comparison = None;
        self.knows_all_replicas |= eligibility == Eligibility::First && reported == Epoch::ZERO;
        let winner = command.alive.iter().find(|it| it.id == id);
        self.erased_epoch.take_if(|erased| winner.is_some_and(|it| (Epoch::FIRST..=*erased).contains(&it.epoch)));
        // A RocketMQ master reports no minimum, and may acknowledge alone whatever its predecessor wanted.
        self.min_in_sync = winner.and_then(|it| it.min_in_sync).unwrap_or(1);
        self.began_with_messages |= eligibility == Eligibility::First && winner.is_some_and(|it| it.max_offset > 0);
        self.replace_sync_state_set(self.sync_state_set_under(id, eligibility, &command));
        let cause = if eligibility == Eligibility::First { Cause::First } else { command.cause };
        if cause.is_automatic() {
            self.automatic_elections.insert(self.master_epoch, command.at_ms);
            if self.automatic_elections.len() > AUTOMATIC_ELECTIONS {
                self.automatic_elections.pop_first();
            }
        }
        let change = RoleChange {
            from,
            to: Some(id),
            epoch: self.master_epoch,
            sync_state_set: self.sync_state_set.clone(),
            cause,
            eligibility: Some(if is_clean { eligibility } else { Eligibility::Unclean }),
            detected_ms: command.detected_ms,
            proposed_ms: command.at_ms,
            committed_ms: None,
            promoted_ms: None,
            candidates,
        };
        self.events.record(index, command.at_ms, EventKind::Role(change));
        self.revision = index;
    }

    /// The refusal of an election that was asked for and has chosen nobody.
    pub(crate) fn why_nobody(&self, command: &Elect) -> Refusal {
        let alive = |id: BrokerId| command.alive.iter().any(|it| it.id == id);
        let wanted = command.designated().filter(|id| alive(*id));
        let complete = self.complete_replicas();
        match (wanted.filter(|id| !complete.contains(id)), complete.iter().copied().find(|id| alive(*id))) {
            (Some(id), Some(complete)) if command.unclean == UncleanElection::Allowed && !self.compares_logs() => {
                Refusal::NeedlessLoss { broker_set: self.name.clone(), id, complete }
            }
            _ => Refusal::ElectFailed(self.elect_failure(command)),
        }
    }

    /// Why no replica can be elected, and what an operator can do.
    fn elect_failure(&self, command: &Elect) -> ElectFailure {
        let (broker_set, may) = (self.name.clone(), self.complete_replicas());
        let is_able = |id: BrokerId| command.alive.iter().any(|it| it.id == id && it.electable);
        let chosen = command.designated();
        let lacks_members = chosen.is_some() || !command.alive.iter().any(|it| may.contains(&it.id));
        if let Some(newer) = command.passed_over().filter(|_| chosen.is_some_and(is_able)) {
            return ElectFailure::OlderLog { broker_set, newer };
        }
        match chosen.filter(|id| !is_able(*id)) {
            Some(id) => ElectFailure::ChosenUnable { broker_set, id },
            None if self.compares_logs() => ElectFailure::InSyncUnknown { broker_set },
            None if command.unclean == UncleanElection::Forbidden && lacks_members && !may.is_empty() => {
                ElectFailure::NotInSync { broker_set, may }
            }
            None => ElectFailure::NoneAble { broker_set },
        }
    }

    /// The replicas that have every acknowledged message, alive or not: the SyncStateSet, and the eligible ones (S7).
    pub(crate) fn complete_replicas(&self) -> BTreeSet<BrokerId> {
        self.sync_state_set.union(&self.eligible).copied().collect()
    }

    /// The SyncStateSet under a new master. The other live members stay, so that a failover does not silently leave one
    /// copy. A Java master is the only member, as it expects (S7).
    pub(super) fn sync_state_set_under(
        &self,
        id: BrokerId,
        eligibility: Eligibility,
        command: &Elect,
    ) -> BTreeSet<BrokerId> {
        let keeps = eligibility == Eligibility::InSync && self.replicas.get(&id).is_some_and(|it| it.is_baton());
        let staying = command.alive.iter().filter(|it| keeps && it.electable && self.sync_state_set.contains(&it.id));
        staying.map(|it| it.id).chain([id]).collect()
    }

    /// The replicas of a set with lost metadata whose logs end where the winner's does. They lack nothing that it has.
    fn with_equal_log(&self, winner: BrokerId, elect: &Elect) -> BTreeSet<BrokerId> {
        let best = elect.alive.iter().find(|it| it.id == winner).map(Candidate::log_end);
        // The log of a replica that has not promised the present epoch may still grow.
        let is_equal = |it: &&Candidate| it.promised >= Some(self.master_epoch) && Some(it.log_end()) == best;
        let equal = elect.alive.iter().filter(is_equal).map(|it| it.id);
        equal.filter(|id| self.replicas.contains_key(id)).collect()
    }

    /// Removes a lost master, and raises the epoch so that Java's slaves notice it.
    fn clear_master(&mut self, index: u64, command: Elect, candidates: Vec<CandidateReport>) {
        self.master_epoch = self.master_epoch.next();
        self.end_mastership(index, command.at_ms, command.cause, candidates);
        self.revision = index;
    }
}
