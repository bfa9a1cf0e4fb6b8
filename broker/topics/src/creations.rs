//! Limits how many topics and consumer groups clients create by naming them. Each stays in the tables of every replica
//! until an operator deletes it.

use catalog::{MOST_GROUPS, MOST_TOPICS};
use proto::Millis;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Topics and groups that an address may create within one window. A process that starts needs fewer.
const PER_WINDOW: usize = 500;
/// Each replica rewrites its whole tables for new entries, so one address must not add some all the time.
const WINDOW_S: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CreationKind {
    Group,
    Topic,
}

impl CreationKind {
    fn max_count(self) -> usize {
        match self {
            CreationKind::Group => MOST_GROUPS,
            CreationKind::Topic => MOST_TOPICS,
        }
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
pub(crate) struct Creations {
    since: Millis,
    by: BTreeMap<IpAddr, BTreeSet<(CreationKind, String)>>,
}

impl Creations {
    /// Counts one creation, however many requests wait for it. `has` is how many of this kind the broker has.
    /// Fails if a limit is reached.
    pub(crate) fn count(
        &mut self,
        now: Millis,
        address: IpAddr,
        kind: CreationKind,
        name: &str,
        has: usize,
    ) -> Result<(), TooMany> {
        if has >= kind.max_count() {
            return Err(match kind {
                CreationKind::Group => TooMany::Groups(has),
                CreationKind::Topic => TooMany::Topics(has),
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
            assert_eq!(it.count(50_000, [10, 0, 0, 1].into(), CreationKind::Group, &name, 0), Ok(()));
        }
        let mut group = |now, host: u8, has| it.count(now, [10, 0, 0, host].into(), CreationKind::Group, "new", has);
        assert_eq!(group(59_999, 1, 0), Err(TooMany::AtOnce));
        assert_eq!(group(59_999, 2, 0), Ok(()), "others are not held up");
        assert_eq!(group(60_000, 1, 0), Ok(()));
        assert_eq!(group(70_000, 1, 50_000), Err(TooMany::Groups(50_000)));
        assert_eq!(it.count(70_000, [10, 0, 0, 1].into(), CreationKind::Topic, "new", 50_000), Ok(()));
        assert_eq!(it.by.len(), 1, "of this window only");
    }
}
