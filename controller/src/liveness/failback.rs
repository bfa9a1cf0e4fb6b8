//! Decides which member of a set should be master while nothing is wrong, and when mastership returns to it.
//!
//! The preferred member has the smallest `brokerElectionPriority`. Among equals it is the one on whose host the fewest
//! other sets have their master, then the one with the smallest id. Only members of the SyncStateSet that could take
//! over at once count. When a member has been preferred for `preferredMasterDelayMills` without a break, a switchover
//! makes it master (S10). A switchover holds writes, so a member that lags first catches up while they go on.
//!
//! A master that is [much slower](super::latency) than a member hands over to that one after two seconds, also without
//! `enablePreferredMaster`. No member is preferred that would then have to do so.
//!
//! Only one set moves at a time, because each move changes the numbers for the next one. A move lowers the priority,
//! evens out the masters per host, or lowers the id and leaves the rest as it was. So the moves come to an end.

use super::{Liveness, MonitoredSet, Output, Settings};
use proto::body::Slowness;
use proto::{BrokerId, Millis};
use std::collections::{BTreeMap, BTreeSet};

/// How long a master stays while a nameserver registers only other members. Replicas register every 30 s, so they
/// notice a silent nameserver that far apart.
const WITHOUT_NAMESERVER: Millis = 35_000;

/// How long a master has to be much slower than a member, beyond the seconds that the replicas have measured.
const SLOW_MASTER_DELAY: Millis = 2_000;
/// The pause between two such moves. It limits the harm if it is the load that makes each master slow.
const SLOW_MASTER_PAUSE: Millis = 60_000;

/// A member that lags by more does not take over yet. This is half of the time that a master gives it to drain.
const LONGEST_LAG: Millis = 500;

/// How many sets have their master on each host.
#[derive(Debug, Default)]
pub(super) struct MastersByHost(BTreeMap<String, usize>);

/// The member with the smallest rank is preferred.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rank {
    priority: i32,
    /// How many other sets have their master on the member's host.
    masters: usize,
    id: BrokerId,
}

/// A member that is preferred to the master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FailbackCandidate {
    to: BrokerId,
    /// Since when it has been preferred without a break.
    since: Millis,
    /// Whether its time has come, and only its lag keeps it waiting.
    is_catching_up: bool,
    /// What is slow about the master, if that is the reason.
    slowness: Option<Slowness>,
}

/// The moves of all sets.
#[derive(Debug, Default)]
pub(super) struct Failbacks {
    /// The set whose mastership moves.
    moving: Option<String>,
    /// The sets that wait for their turn.
    waiting: BTreeSet<String>,
}

impl MastersByHost {
    /// Counts a set's master on its new host instead of its old one.
    pub(super) fn moved(&mut self, from: Option<&str>, to: Option<&str>) {
        if from == to {
            return;
        }
        if let Some((host, count)) = from.and_then(|it| Some((it, self.0.get_mut(it)?))) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(host);
            }
        }
        if let Some(host) = to {
            *self.0.entry(host.to_owned()).or_default() += 1;
        }
    }

    fn masters_on(&self, host: &str) -> usize {
        self.0.get(host).copied().unwrap_or_default()
    }
}

impl Liveness {
    /// Moves the mastership of a set to the preferred member, if it is time.
    pub(super) fn plan_failback(&mut self, now: Millis, broker_set: &str, out: &mut Vec<Output>) {
        let Some(set) = self.sets.get_mut(broker_set) else { return };
        set.failback = set.failback_candidate(now, &self.settings, &self.hosts);
        let Some((from, failback)) = set.view.master.zip(set.failback) else { return };
        if set.failback_due(&self.settings).is_none_or(|due| now < due) {
            return;
        }
        let status = set.statuses.get(&failback.to);
        let lag = status.and_then(|it| self.lags.of(broker_set, failback.to, it.heard?, it.max_offset));
        let is_catching_up = lag.is_some_and(|it| it.bytes > 0 && it.ms > LONGEST_LAG);
        set.failback = Some(FailbackCandidate { is_catching_up, ..failback });
        if is_catching_up {
            return;
        }
        if self.failbacks.moving.is_some() {
            self.failbacks.waiting.insert(broker_set.to_owned());
            return;
        }
        self.failbacks.moving = Some(broker_set.to_owned());
        let FailbackCandidate { to, slowness, .. } = failback;
        if slowness.is_some() {
            set.keeps_slow_master_until = now + SLOW_MASTER_PAUSE;
        }
        out.push(Output::FailBack { broker_set: broker_set.to_owned(), from, to, slowness });
    }

    /// Ends a move, with or without success. A failed one is tried again after the whole delay.
    pub(super) fn on_failback_ended(&mut self, now: Millis, broker_set: &str, out: &mut Vec<Output>) {
        if self.failbacks.moving.as_deref() != Some(broker_set) {
            return;
        }
        self.failbacks.moving = None;
        if let Some(set) = self.sets.get_mut(broker_set) {
            set.failback = None;
            self.reconcile(now, broker_set, out);
        }
        while self.failbacks.moving.is_none()
            && let Some(next) = self.failbacks.waiting.pop_first()
        {
            self.reconcile(now, &next, out);
        }
    }

    /// Forgets all candidates. A new leader counts their delays anew.
    pub(super) fn forget_failbacks(&mut self) {
        self.failbacks = Failbacks::default();
        for set in self.sets.values_mut() {
            set.failback = None;
        }
    }
}

impl MonitoredSet {
    fn failback_candidate(&self, now: Millis, settings: &Settings, hosts: &MastersByHost) -> Option<FailbackCandidate> {
        let master = self.view.master?;
        let members = self.ranked_members(now, settings, hosts);
        let slowness = |id, other| {
            let [own, other] = [id, other].map(|id| self.statuses.get(&id).map(|status| status.latencies));
            own?.much_slower_than(other?)
        };
        let faster = || members.iter().find_map(|id| Some((*id, Some(slowness(master, *id)?))));
        let preferred = || members.iter().find(|id| slowness(**id, master).is_none()).map(|id| (*id, None));
        let (to, slowness) = match faster().filter(|_| now >= self.keeps_slow_master_until) {
            Some(faster) => faster,
            None => self.failback_delay(settings).and(preferred()).filter(|(id, _)| *id != master)?,
        };
        let is_same = |before: &FailbackCandidate| (before.to, before.slowness.is_some()) == (to, slowness.is_some());
        let first = FailbackCandidate { to, since: now, is_catching_up: false, slowness };
        Some(FailbackCandidate { slowness, ..self.failback.filter(is_same).unwrap_or(first) })
    }

    /// The members that could lead, the preferred one first. There are none while elections are paused or delayed, or a
    /// proposal is pending. Nor if the master is drained, unhealthy, or RocketMQ's, which cannot drain its log.
    fn ranked_members(&self, now: Millis, settings: &Settings, hosts: &MastersByHost) -> Vec<BrokerId> {
        let Some(master) = self.view.master else { return Vec::new() };
        let untouched = now < self.paused_until(settings)
            || now < self.election_backoff.until
            || self.proposed.is_some()
            || self.view.replicas.get(&master).is_none_or(|it| !it.is_baton());
        let fit = |id: BrokerId| {
            // A replica with damage would be replaced again as soon as it leads.
            let electable = self.statuses.get(&id).is_some_and(|it| it.is_electable(now) && !it.impairments.has_damage);
            electable && !self.view.drained.contains(&id)
        };
        if untouched || !fit(master) {
            return Vec::new();
        }
        let own_host = self.view.master_host();
        let rank = |id: BrokerId| {
            let (host, status) = (self.view.host_of(id)?, self.statuses.get(&id)?);
            let masters = hosts.masters_on(host).saturating_sub(usize::from(own_host == Some(host)));
            Some(Rank { priority: status.priority, masters, id })
        };
        let serves_all = |id: &BrokerId| self.statuses.get(id).is_some_and(|it| self.impairments(now, it).is_empty());
        let members = self.view.sync_state_set.iter().copied().filter(|id| fit(*id) && serves_all(id));
        let is_rescue = self.statuses.get(&master).is_some_and(|it| it.impairments.lacks_nameserver);
        let is_frozen = |id| id != master && self.view.is_frozen(id, now as i64 + settings.wall_ahead);
        let members = members.filter(|id| is_rescue || !is_frozen(*id));
        let ranked: BTreeSet<_> = members.filter_map(|id| Some((is_frozen(id), rank(id)?))).collect();
        ranked.into_iter().map(|(_, rank)| rank.id).collect()
    }

    pub(super) fn awaits_catch_up(&self, id: BrokerId) -> bool {
        self.failback.is_some_and(|it| it.to == id && it.is_catching_up)
    }

    pub(super) fn failback_due(&self, settings: &Settings) -> Option<Millis> {
        let FailbackCandidate { since, slowness, .. } = self.failback?;
        Some(since + if slowness.is_some() { SLOW_MASTER_DELAY } else { self.failback_delay(settings)? })
    }

    /// How long a member has to be preferred. A master that clients do not find hands over also without failback.
    fn failback_delay(&self, settings: &Settings) -> Option<Millis> {
        let master = self.statuses.get(&self.view.master?);
        if master.is_some_and(|it| it.impairments.lacks_nameserver) {
            Some(WITHOUT_NAMESERVER)
        } else {
            settings.preferred_delay
        }
    }

    /// The member that is preferred to the master, and in how many milliseconds it takes over.
    pub(super) fn next_failback(&self, now: Millis, settings: &Settings) -> Option<(BrokerId, Millis)> {
        Some((self.failback?.to, self.failback_due(settings)?.saturating_sub(now)))
    }
}
