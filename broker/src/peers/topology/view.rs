//! What a broker knows of one topic's broker sets, and how long it trusts that. Pure.
//!
//! The queue of a message group depends on all of a topic's queues, so brokers have to agree on them. Therefore a set
//! that has left the route still counts for a while, and a view is checked often while its topic changes.

use proto::body::{BrokerData, QueueData, TopicRouteData};
use proto::topic::perm;
use proto::{BrokerId, MASTER_ID, Millis};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long a set without a master keeps its queues, and so its message groups. A nameserver that has started again
/// knows all sets sooner.
pub const QUEUES_KEPT: Millis = 60_000;
/// Even a topic that has just changed is looked up at most once in this time.
const SHORTEST_TRUST: Millis = 50;
/// A view that nobody has checked for so long says nothing about the sets that have only just left.
const FORGOTTEN_AFTER: Millis = 300_000;

/// A broker set's part of a topic.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BrokerSet {
    pub name: String,
    /// 0 if its permission forbids that.
    pub read_queues: i32,
    pub write_queues: i32,
    pub master: Option<String>,
    /// The registered replicas, the master first.
    pub replicas: Vec<String>,
    /// For how long routes had lacked its master when the view was last checked.
    pub absent_for: Option<Millis>,
}

/// Ordered by name, and never empty.
pub type Sets = Arc<[BrokerSet]>;

/// The queues that a set has for reading and for writing.
pub type QueueCounts = [i32; 2];

#[derive(Clone)]
pub struct View {
    pub sets: Sets,
    /// What this broker's own table said at the last check. `None` if it lacked the topic.
    pub own: Option<QueueCounts>,
    pub checked_at: Millis,
    /// When the queues last differed from those of the check before.
    pub changed_at: Millis,
    /// Whether a nameserver has answered the last check.
    pub is_answered: bool,
}

impl View {
    /// The view after a check. `None` if the topic has no set.
    ///
    /// `routed` is what the nameserver says, `remembered` what this broker or its peers knew before, and `own` what
    /// this broker's table says.
    pub fn after_check(
        now: Millis,
        before: Option<&View>,
        routed: Vec<BrokerSet>,
        remembered: &[BrokerSet],
        own: Option<&BrokerSet>,
    ) -> Option<View> {
        let mut sets = with_absent(routed, remembered);
        if sets.is_empty() {
            sets.push(own?.clone());
        }
        let own = own.map(BrokerSet::queue_counts);
        let unchanged = before.filter(|before| before.own == own && layout(&before.sets).eq(layout(&sets)));
        let changed_at = unchanged.map_or(now, |before| before.changed_at);
        Some(View { sets: sets.into(), own, checked_at: now, changed_at, is_answered: true })
    }

    /// The view after a check that no nameserver has answered. That time does not count against absent sets.
    pub fn unanswered(&self, now: Millis, own: Option<QueueCounts>) -> View {
        View { own, checked_at: now, is_answered: false, ..self.clone() }
    }

    /// Its sets, with their times of absence brought up to date.
    pub fn remembered(&self, now: Millis) -> Vec<BrokerSet> {
        let age = now.saturating_sub(self.checked_at);
        let aged = |set: &BrokerSet| BrokerSet { absent_for: set.absent_for.map(|time| time + age), ..set.clone() };
        self.sets.iter().filter(|_| age < FORGOTTEN_AFTER).map(aged).collect()
    }

    /// Until when it needs no check, `longest` after the last one at most. An operator changes a topic in one set after
    /// another, so a view is trusted no longer than it has been stable.
    pub fn trusted_until(&self, own: Option<QueueCounts>, longest: Millis) -> Millis {
        let stable_for = self.checked_at.saturating_sub(self.changed_at);
        if own == self.own { self.checked_at + (stable_for / 2).clamp(SHORTEST_TRUST, longest) } else { 0 }
    }
}

fn layout(sets: &[BrokerSet]) -> impl Iterator<Item = (&str, QueueCounts)> {
    sets.iter().map(|set| (&*set.name, set.queue_counts()))
}

impl BrokerSet {
    pub fn new(queues: QueueData, addresses: &BTreeMap<BrokerId, String>) -> BrokerSet {
        let [read_queues, write_queues] = permitted(queues.perm, [queues.read_queue_nums, queues.write_queue_nums]);
        BrokerSet {
            name: queues.broker_name,
            read_queues,
            write_queues,
            master: addresses.get(&MASTER_ID).cloned(),
            replicas: addresses.values().cloned().collect(),
            absent_for: None,
        }
    }

    pub fn queue_counts(&self) -> QueueCounts {
        [self.read_queues, self.write_queues]
    }
}

/// The queues that a permission leaves to clients.
pub fn permitted(permission: i32, [read, write]: QueueCounts) -> QueueCounts {
    let read = if perm::is_readable(permission) { read.max(0) } else { 0 };
    let write = if perm::is_writeable(permission) { write.max(0) } else { 0 };
    [read, write]
}

/// Adds the sets that have only just lost their master. Without their queues all message groups would move. Of several
/// memories of a set the first counts.
fn with_absent(routed: Vec<BrokerSet>, remembered: &[BrokerSet]) -> Vec<BrokerSet> {
    let mut sets: BTreeMap<_, _> = routed.into_iter().map(|set| (set.name.clone(), set)).collect();
    for set in remembered {
        let present = sets.get(&set.name);
        let absent_for = set.absent_for.unwrap_or(0);
        let is_lacking = present.is_none_or(|present| present.master.is_none() && present.absent_for.is_none());
        if is_lacking && absent_for < QUEUES_KEPT {
            let replicas = present.unwrap_or(set).replicas.clone();
            let absent = BrokerSet { master: None, replicas, absent_for: Some(absent_for), ..set.clone() };
            sets.insert(set.name.clone(), absent);
        }
    }
    sets.into_values().collect()
}

pub fn sets_of(route: TopicRouteData) -> Vec<BrokerSet> {
    let set = |queues: QueueData| {
        let has_them = |set: &&BrokerData| set.broker_name == queues.broker_name && !set.broker_addrs.is_empty();
        let brokers = route.broker_datas.iter().find(has_them)?;
        Some(BrokerSet::new(queues, &brokers.broker_addrs))
    };
    route.queue_datas.into_iter().filter_map(set).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(name: &str, write_queues: i32) -> BrokerSet {
        BrokerSet { name: name.into(), write_queues, master: Some(name.into()), ..Default::default() }
    }

    fn check(now: Millis, before: Option<&View>, routed: &[BrokerSet]) -> Option<View> {
        let remembered = before.map(|view| view.remembered(now)).unwrap_or_default();
        View::after_check(now, before, routed.to_vec(), &remembered, None)
    }

    #[test]
    fn a_set_that_the_nameserver_lacks_keeps_its_queues_for_a_minute() {
        let whole = check(90_000, None, &[set("a", 4), set("b", 4)]);
        let first = check(100_000, whole.as_ref(), &[set("b", 4)]);
        let at = |later: Millis| check(100_000 + later, first.as_ref(), &[set("b", 4)]).unwrap().sets;
        let kept: Vec<_> = at(59_000).iter().map(|set| (set.write_queues, set.master.clone())).collect();
        assert_eq!(kept, [(4, None), (4, Some("b".into()))]);
        assert_eq!(at(60_000).len(), 1);
    }

    #[test]
    fn a_nameserver_that_has_started_again_takes_no_set_away() {
        let whole = check(0, None, &[set("a", 4), set("b", 4)]).unwrap();
        let after_an_hour = whole.unanswered(3_600_000, None);
        assert_eq!(check(3_601_000, Some(&after_an_hour), &[]).unwrap().sets.len(), 2);
        assert!(check(3_601_000, Some(&whole), &[]).is_none(), "nobody has looked for an hour");
    }

    #[test]
    fn a_view_is_trusted_the_longer_the_longer_it_has_been_stable() {
        let new = check(0, None, &[set("a", 4)]).unwrap();
        let stable = check(10_000, Some(&new), &[set("a", 4)]).unwrap();
        let grown = check(11_000, Some(&stable), &[set("a", 8)]).unwrap();
        assert_eq!([new, stable.clone(), grown].map(|view| view.trusted_until(None, 1_000)), [50, 11_000, 11_050]);
        assert_eq!(stable.trusted_until(Some([8, 8]), 1_000), 0, "this broker's own table has changed");
    }
}
