//! Tells two groups of controllers apart, if `controllerAddr` leads to both by mistake. Pure.
//!
//! A replica that registered with both would report the epochs of each to the other. They would outbid each other
//! without end. So a process ignores a group that it has seen beside its own.

use std::collections::BTreeSet;

/// A group, as one of its controllers describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Group {
    /// The address from `controllerAddr` at which it has answered.
    pub address: String,
    /// `NAME:HOST:PORT;` or `HOST:PORT;` for each member. Empty if the controller does not tell.
    pub peers: String,
}

impl Group {
    /// False also for a member that `controllerAddr` calls by another name.
    pub(super) fn has(&self, address: &str) -> bool {
        let is_it = |member: &str| member.strip_suffix(address).is_some_and(|it| it.is_empty() || it.ends_with(':'));
        self.peers.is_empty() || self.address == address || self.members().any(is_it)
    }

    /// A group that was restored or founded anew at one of the same addresses counts as the same.
    pub(super) fn differs_from(&self, other: &Group) -> bool {
        !self.shares_member(other) && !self.has(&other.address) && !other.has(&self.address)
    }

    /// False if one of the two does not tell its members.
    pub(super) fn has_other_members(&self, other: &Group) -> bool {
        let [own, others] = [self, other].map(|it| it.members().collect::<BTreeSet<_>>());
        !own.is_empty() && !others.is_empty() && own != others
    }

    pub(super) fn shares_member(&self, other: &Group) -> bool {
        self.members().any(|own| other.members().any(|it| it == own))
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
