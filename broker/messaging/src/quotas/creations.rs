//! Limits how many topics and consumer groups clients create by naming them. Each stays in the tables of every replica
//! until an operator deletes it.

use crate::catalog::{Change, Settings};
use proto::Millis;
use proto::topic::{group_of, is_system_topic};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Topics and groups that an address may create within one window. A process that starts needs fewer.
const PER_WINDOW: usize = 500;
/// Each replica rewrites its whole tables for new entries, so one address must not add some all the time.
const WINDOW_S: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Group,
    Topic,
}

impl Kind {
    /// From this number on only operators create more. There may be more topics than groups, because each group has a
    /// retry topic.
    fn most(self) -> usize {
        match self {
            Kind::Group => 50_000,
            Kind::Topic => 100_000,
        }
    }
}

/// Whether a change that a client has caused exceeds the limits. Many of them may have been counted against the same
/// tables before the first one was applied. A retry or dead-letter topic is left out only with its group, if
/// `all` would create that.
pub fn exceeds_limit(settings: &Settings, change: &Change, all: &[Change]) -> bool {
    let has_all_groups = || settings.groups.count() >= Kind::Group.most();
    match change {
        Change::CreateGroup(_) => has_all_groups(),
        Change::CreateTopic(topic) => match group_of(&topic.topic_name) {
            Some(group) => {
                let creates_group = |it: &Change| matches!(it, Change::CreateGroup(it) if it.group_name == group);
                has_all_groups() && settings.groups.get(group).is_none() && all.iter().any(creates_group)
            }
            None => settings.topics.count() >= Kind::Topic.most() && !is_system_topic(&topic.topic_name),
        },
        _ => false,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TooMany {
    #[error("this address has created {PER_WINDOW} topics and consumer groups within {WINDOW_S} s; the others wait")]
    AtOnce,
    #[error(
        "the broker has {0} consumer groups and creates no more by itself: delete those that nobody uses (`mqadmin \
         deleteSubGroup`), or create this one with `mqadmin updateSubGroup`"
    )]
    Groups(usize),
    #[error(
        "the broker has {0} topics and creates no more by itself: delete those that nobody uses (`mqadmin \
         deleteTopic`), or create this one with `mqadmin updateTopic`"
    )]
    Topics(usize),
}

/// What was created in the present window.
#[derive(Clone, Debug, Default)]
pub struct Creations {
    since: Millis,
    by: BTreeMap<IpAddr, BTreeSet<(Kind, String)>>,
}

impl Creations {
    /// Counts one creation, however many requests wait for it. `has` is how many of this kind the broker has.
    /// Fails if a limit is reached.
    pub fn count(&mut self, now: Millis, address: IpAddr, kind: Kind, name: &str, has: usize) -> Result<(), TooMany> {
        if has >= kind.most() {
            return Err(match kind {
                Kind::Group => TooMany::Groups(has),
                Kind::Topic => TooMany::Topics(has),
            });
        }
        if now >= self.since + WINDOW_S * 1000 {
            *self = Creations { since: now, by: BTreeMap::new() };
        }
        let (created, new) = (self.by.entry(address).or_default(), (kind, name.to_owned()));
        if created.len() >= PER_WINDOW && !created.contains(&new) {
            return Err(TooMany::AtOnce);
        }
        created.insert(new);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_creates_so_many_groups_at_once_and_a_full_broker_none() {
        let mut it = Creations::default();
        for name in (0..2 * PER_WINDOW).map(|it| (it % PER_WINDOW).to_string()) {
            assert_eq!(it.count(50_000, [10, 0, 0, 1].into(), Kind::Group, &name, 0), Ok(()));
        }
        let mut group = |now, host: u8, has| it.count(now, [10, 0, 0, host].into(), Kind::Group, "new", has);
        assert_eq!(group(59_999, 1, 0), Err(TooMany::AtOnce));
        assert_eq!(group(59_999, 2, 0), Ok(()), "others are not held up");
        assert_eq!(group(60_000, 1, 0), Ok(()));
        assert_eq!(group(70_000, 1, 50_000), Err(TooMany::Groups(50_000)));
        assert_eq!(it.count(70_000, [10, 0, 0, 1].into(), Kind::Topic, "new", 50_000), Ok(()));
        assert_eq!(it.by.len(), 1, "of this window only");
    }

    #[test]
    fn creations_that_were_counted_together_stop_at_the_limit() {
        let mut owned = crate::catalog::OwnedSettings::default();
        owned.become_master(1, Settings::default(), 0);
        let create = |it: usize| Change::CreateGroup(crate::catalog::groups::auto_created(&it.to_string()));
        let changes: Vec<_> = (0..Kind::Group.most() + 10).map(create).collect();
        let next = owned.change(&changes, 0).expect("the master").expect("changes");
        assert_eq!(next.settings.groups.count(), Kind::Group.most());
        // The name of a pop's retry topic has the topic behind the group.
        let retry = [Change::CreateTopic(crate::catalog::topics::derived("%RETRY%0_T".to_owned(), 1))];
        assert!(!exceeds_limit(&next.settings, &retry[0], &retry));
    }
}
