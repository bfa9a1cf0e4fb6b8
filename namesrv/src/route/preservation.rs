//! Decides which replicas a nameserver with peers routes to although they are not connected to it, as Eureka does.
//!
//! - It takes each replica that a peer knows, for the rest of that replica's lease.
//! - A replica that it loses leaves the routes at once. If it loses most of them within [`AT_ONCE`], it suspects its
//!   own network, and puts them back: *self-preservation*.
//! - It declares a lost replica gone if it still hears others. One that hears nobody cannot tell.
//! - The peers agree that a replica is gone if it is connected to none, and one declares it gone or its lease is over.
//!   In self-preservation that needs the answers of most nameservers, and a lease counts only if one of them hears any
//!   broker. It waits for that up to [`LONGEST`].
//! - While it waits like this, it also takes a set that it lacks and whose leases are over, for the rest of that time.

use super::copy::SetCopy;
use super::{Key, Live, Member, RouteTable, Source};
use proto::Millis;
use proto::body::DataVersion;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const AT_ONCE: Millis = 3_000;
/// How long a route outlasts its lease in self-preservation.
pub(super) const LONGEST: Millis = 15 * 60_000;
/// Further replicas are not declared gone, and leave the peers with their leases. Anybody may invent replicas.
const MOST_GONE: usize = 4_096;

/// The sets whose topics a nameserver has from their brokers, with the version of these topics.
pub(crate) type Known = BTreeMap<String, DataVersion>;

/// What a nameserver tells a peer. Times count from now, so the clocks need not agree.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    sets: Vec<SetCopy>,
    gone: Vec<(Key, Millis)>,
}

/// The answers to one question to all peers.
#[derive(Debug)]
pub(crate) struct Round {
    /// Leases count from here, so the time on the network makes them shorter and never longer.
    pub(crate) asked_at: Millis,
    pub(crate) reports: Vec<Report>,
    /// How many peers have not answered.
    pub(crate) silent: usize,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Losses {
    /// What was lost within [`AT_ONCE`], and when.
    recent: Vec<(Millis, Arc<SetCopy>)>,
    /// The replicas that are declared gone, each with the end of the longest lease that it can have had then. A lease
    /// that ends later shows that it is back.
    gone: Arc<BTreeMap<Key, Millis>>,
}

impl Losses {
    fn declare_gone(&mut self, key: Key, until: Millis) {
        if self.gone.len() < MOST_GONE {
            Arc::make_mut(&mut self.gone).insert(key, until);
        }
    }
}

impl RouteTable {
    pub(crate) fn with_peers() -> RouteTable {
        RouteTable { losses: Some(Losses::default()), ..RouteTable::default() }
    }

    pub(crate) fn known(&self, now: Millis) -> Known {
        let version = |name| self.first_replica(name).filter(|it| it.is_heard(now)).map(|it| it.version);
        self.sets.keys().filter_map(|name| Some((name.clone(), version(name)?))).collect()
    }

    /// `None` on a nameserver without peers.
    pub(crate) fn report(&self, now: Millis, known: &Known) -> Option<Report> {
        let gone = self.losses.as_ref()?.gone.iter().filter_map(|it| Some((it.0.clone(), it.1.checked_sub(now)?)));
        let lacks_topics =
            |name: &str| known.get(name).is_none_or(|it| self.first_replica(name).is_none_or(|own| own.version != *it));
        Some(Report { gone: gone.collect(), sets: self.copy(now, |_| true, lacks_topics) })
    }

    /// Takes what the peers know, and returns the replicas that are gone.
    pub(crate) fn reconcile(&mut self, now: Millis, round: Round) -> Vec<Member> {
        let own = self.settle_losses(now);
        let has_majority = round.reports.len() + 1 > round.silent;
        let (mut sets, mut gone) = (Vec::new(), BTreeMap::new());
        for report in round.reports {
            sets.extend(report.sets);
            for (key, rest) in report.gone {
                let until: &mut Millis = gone.entry(key).or_default();
                *until = now.saturating_add(rest).max(*until);
            }
        }
        let connected = sets.iter().flat_map(|it| &it.replicas).filter(|it| it.is_connected && it.lease_ms > 0);
        let connected: BTreeSet<Key> = connected.map(|it| it.key.clone()).collect();
        let is_declared =
            |by: &BTreeMap<Key, Millis>, key: &Key, expires: Millis| by.get(key).is_some_and(|until| expires <= *until);
        let nobody_hears = connected.is_empty() && !self.live.values().any(|it| it.is_heard(now));
        let cannot_tell = !has_majority || nobody_hears;
        // A peer may have answered just before it has lost the same replica.
        let just_lost: BTreeSet<&Key> = own.recent.iter().flat_map(|it| &it.1.replicas).map(|it| &it.key).collect();
        for mut set in sets {
            let takes_preserved = cannot_tell && !self.sets.contains_key(&set.name);
            set.replicas.retain(|it| {
                let expires = round.asked_at.saturating_add(it.lease_ms);
                let has_left_since =
                    own.gone.get(&it.key).is_some_and(|until| until.saturating_sub(it.timeout_ms) > round.asked_at);
                let is_preserved = takes_preserved && round.asked_at.saturating_add(it.kept_ms) > now;
                let is_over = expires <= now && !is_preserved;
                let is_gone = is_over || [&gone, &*own.gone].iter().any(|by| is_declared(by, &it.key, expires));
                !just_lost.contains(&it.key) && !has_left_since && (connected.contains(&it.key) || !is_gone)
            });
            self.merge(round.asked_at, &set);
        }
        for (key, it) in self.live.iter_mut().filter(|it| it.1.connection().is_none()) {
            let source = if connected.contains(key) { Source::Peer } else { Source::Preserved };
            self.revision += u64::from(std::mem::replace(&mut it.source, source) != source);
        }
        let waits = cannot_tell && self.has_lost_most(now);
        let leaves = |key: &Key, it: &Live| {
            let is_listed =
                self.sets.get(&it.broker_set).is_some_and(|set| set.addresses.values().any(|it| *it == key.1));
            let is_declared = is_declared(&gone, key, it.expires);
            let is_given_up = has_majority && is_declared || it.kept_until() < now;
            let is_gone = !connected.contains(key) && (it.expires <= now || is_declared);
            !is_listed || if waits { is_given_up } else { is_gone }
        };
        let leaving = self.live.iter().filter(|(key, it)| it.connection().is_none() && leaves(key, it));
        let leaving: Vec<_> = leaving.filter_map(|it| self.member(it.0)).collect();
        self.unregister_all(&leaving);
        leaving
    }

    /// Removes replicas that have not said that they leave.
    pub(super) fn lose(&mut self, now: Millis, members: &[Member]) {
        if members.is_empty() || self.losses.is_none() {
            return self.unregister_all(members);
        }
        let keys: BTreeSet<Key> = members.iter().map(Member::key).collect();
        let mut losses = self.settle_losses(now);
        losses.recent.extend(self.copy(now, |it| keys.contains(it), |_| true).into_iter().map(|it| (now, it.into())));
        self.losses = Some(losses.clone());
        self.unregister_all(members);
        if self.has_lost_most(now) {
            for (at, set) in losses.recent.iter().rev() {
                if set.replicas.iter().any(|it| !self.live.contains_key(&it.key)) {
                    self.merge(*at, set);
                }
            }
        }
    }

    pub(super) fn declare_gone(&mut self, now: Millis, member: &Member) {
        if let (Some(losses), Some(live)) = (&mut self.losses, self.live.get(&member.key())) {
            losses.declare_gone(member.key(), now.saturating_add(live.timeout));
        }
    }

    /// Declares gone what is lost for longer than [`AT_ONCE`], and returns all that is left to remember.
    fn settle_losses(&mut self, now: Millis) -> Losses {
        let hears_others = self.live.values().any(|it| it.is_heard(now));
        let Some(losses) = &mut self.losses else { return Losses::default() };
        let settled: Vec<_> = losses.recent.extract_if(.., |it| it.0 + AT_ONCE < now).collect();
        for (at, set) in settled.iter().filter(|_| hears_others) {
            set.replicas.iter().for_each(|it| losses.declare_gone(it.key.clone(), at.saturating_add(it.timeout_ms)));
        }
        Arc::make_mut(&mut losses.gone).retain(|_, until| *until >= now);
        losses.clone()
    }

    /// Overdue replicas count, because the leases of brokers that fall silent together end at different times.
    fn has_lost_most(&self, now: Millis) -> bool {
        let recent = self.losses.iter().flat_map(|it| &it.recent);
        let recent = recent.flat_map(|it| &it.1.replicas).map(|it| &it.key);
        let removed = recent.filter(|it| !self.live.contains_key(it)).collect::<BTreeSet<_>>().len();
        let unheard = self.live.values().filter(|it| it.source == Source::Preserved || it.is_overdue(now)).count();
        2 * (removed + unheard) > removed + self.live.len()
    }

    fn first_replica(&self, name: &str) -> Option<&Live> {
        let set = self.sets.get(name)?;
        self.live_in(name, &set.cluster, set.addresses.values().next()?)
    }
}
