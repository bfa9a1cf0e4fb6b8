//! Tells two groups of controllers apart, if `controllerAddr` leads to both by mistake. Pure.
//!
//! A replica that registered with both would report the epochs of each to the other. They would outbid each other
//! without end. So a process ignores a group that it has seen beside its own.

use std::cmp::Reverse;
use std::collections::BTreeSet;

/// A group, as one of its controllers describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Group {
    /// The address from `controllerAddr` at which it has answered.
    pub address: String,
    /// `NAME:HOST:PORT;` or `HOST:PORT;` for each member. Empty if the controller does not tell.
    pub peers: String,
}

/// What a controller says about its leader.
pub(super) struct NamedLeader {
    pub address: String,
    /// Whether that controller leads itself.
    pub is_own_word: bool,
    pub group: Group,
    /// The group's `peers` without observers. Those never lead, and a search would wait for one that is lost.
    pub voters: String,
}

impl NamedLeader {
    /// Whether two simultaneous answers come from different groups. Their lists may overlap: a member that is set up
    /// anew with a wrong list founds a group of its own.
    pub(super) fn conflicts_with(&self, other: &NamedLeader) -> bool {
        let both_lead = self.is_own_word && other.is_own_word;
        self.group.differs_from(&other.group) || (both_lead && self.group.has_other_members(&other.group))
    }
}

impl Group {
    /// The answer of this group's leader. Members may have changed, so the leader with most of the known ones counts.
    /// Among equals it is the one with the fewest others.
    pub(super) fn leader_among<'a>(&self, answers: &'a [NamedLeader]) -> Option<&'a NamedLeader> {
        let leaders = answers.iter().filter(|it| it.is_own_word && self.shares_member(&it.group));
        let leader = leaders.max_by_key(|it| (self.shared_members(&it.group), Reverse(it.group.members().count())))?;
        // The own leader may only be slow to answer, while its followers still report the known members.
        let has_followers =
            answers.iter().any(|it| !self.has_other_members(&it.group) && !leader.group.has(&it.address));
        (!has_followers || !self.has_other_members(&leader.group)).then_some(leader)
    }

    /// Whether this ignored group has to stay ignored. That ends when its controller reports other members, or when
    /// another controller of the `own` group reports the same ones.
    pub(super) fn stays_apart_from(&self, own: &Group, answers: &[NamedLeader]) -> bool {
        answers.iter().all(|NamedLeader { group, .. }| match group.address == self.address {
            true => group == self,
            false => !own.has(&group.address) || group.has_other_members(self),
        })
    }

    /// False also for a member that `controllerAddr` calls by another name.
    pub(super) fn has(&self, address: &str) -> bool {
        let is_it = |member: &str| member.strip_suffix(address).is_some_and(|it| it.is_empty() || it.ends_with(':'));
        self.peers.is_empty() || self.address == address || self.members().any(is_it)
    }

    /// A group that was restored or founded anew at one of the same addresses counts as the same.
    fn differs_from(&self, other: &Group) -> bool {
        !self.shares_member(other) && !self.has(&other.address) && !other.has(&self.address)
    }

    /// False if one of the two does not tell its members.
    pub(super) fn has_other_members(&self, other: &Group) -> bool {
        let [own, others] = [self, other].map(|it| it.members().collect::<BTreeSet<_>>());
        !own.is_empty() && !others.is_empty() && own != others
    }

    pub(super) fn shares_member(&self, other: &Group) -> bool {
        self.shared_members(other) > 0
    }

    fn shared_members(&self, other: &Group) -> usize {
        self.members().filter(|own| other.members().any(|it| it == *own)).count()
    }

    /// The error for the operator.
    pub(super) fn conflict(&self, other: &Group) -> String {
        let cure = match self.differs_from(other) {
            true => "name only one of them, and restart this broker",
            false => "compare their `controllerDLegerPeers`, and follow `Two groups` in docs/CONTROLLER.md",
        };
        format!("{} and {} belong to different groups: {cure}", self.address, other.address)
    }

    fn members(&self) -> impl Iterator<Item = &str> {
        self.peers.split_terminator(';')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RIGHT: &str = "a:1;b:1;c:1;";
    const ALONE: &str = "a:1;";

    fn answer(from: &str, leader: &str, peers: &str) -> NamedLeader {
        let group = Group { address: from.into(), peers: peers.into() };
        NamedLeader { address: leader.into(), is_own_word: from == leader, group, voters: peers.into() }
    }

    #[test]
    fn a_replica_stays_with_the_leader_of_the_members_that_it_knows() {
        let answers = [answer("b:1", "b:1", RIGHT), answer("a:1", "a:1", ALONE), answer("c:1", "b:1", RIGHT)];
        let [right, alone, follower] = &answers;
        let leader = |known: &NamedLeader, of| known.group.leader_among(of).map(|it| it.address.as_str());
        assert_eq!((leader(right, &answers), leader(alone, &answers)), (Some("b:1"), Some("a:1")));
        assert!(right.conflicts_with(alone) && !right.conflicts_with(follower));
        assert_eq!(leader(right, &answers[1..]), None, "a follower names the silent leader");
        assert_eq!(leader(right, &answers[1..2]), Some("a:1"), "it may be the successor");
    }

    #[test]
    fn a_group_stays_ignored_until_it_changes_or_the_own_controllers_join_it() {
        let [right, alone] = [answer("b:1", "b:1", RIGHT).group, answer("a:1", "a:1", ALONE).group];
        assert!(alone.stays_apart_from(&right, &[]));
        assert!(alone.stays_apart_from(&right, &[answer("a:1", "a:1", ALONE), answer("b:1", "c:1", RIGHT)]));
        assert!(right.stays_apart_from(&alone, &[answer("c:1", "b:1", RIGHT)]));
        let corrected = [answer("a:1", "b:1", RIGHT)];
        assert!(!alone.stays_apart_from(&right, &corrected) && !right.stays_apart_from(&alone, &corrected));
    }

    #[test]
    fn groups_differ_if_they_share_no_member_and_no_address() {
        let group = |address: &str, peers: &str| Group { address: address.into(), peers: peers.into() };
        let own = group("alias:1", "n0:a:1;n1:bb:1;");
        assert!(own.differs_from(&group("b:1", "n0:b:1;")));
        for same in
            [group("c:1", "n1:bb:1;n2:c:1;"), group("alias:1", "n0:x:1;"), group("bb:1", "bb:1;"), group("x:1", "")]
        {
            assert!(!own.differs_from(&same), "{same:?}");
        }
    }
}
