//! Decides who may become an observer, and who a voter again. Pure. To Raft an observer is a learner for good.

use super::replaced::Heard;
use super::{Member, MemberRefusal, Members, MembershipChange, Role};

impl Members {
    pub fn observers(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|it| it.role == Role::Observer)
    }

    pub fn is_observer(&self, id: u64) -> bool {
        self.get(id).is_some_and(|it| it.role == Role::Observer)
    }

    pub(in crate::raft) fn check_add_observer(
        &self,
        name: &str,
        address: &str,
    ) -> Result<MembershipChange, MemberRefusal> {
        self.check_add(name, address)?;
        Ok(MembershipChange::AddObserver { id: self.last_id + 1, name: name.to_owned(), address: address.to_owned() })
    }

    /// `None` if it votes already. A voter that is silent or behind could cost the group its majority.
    pub(in crate::raft) fn check_promote(
        &self,
        name: &str,
        heard: impl Fn(u64) -> Heard,
    ) -> Result<Option<MembershipChange>, MemberRefusal> {
        match self.sole_id(name)? {
            (_, Role::Voter) => Ok(None),
            (id, _) if heard(id) == Heard::CaughtUp => Ok(Some(MembershipChange::Promote { id })),
            _ => Err(MemberRefusal::Behind(name.to_owned())),
        }
    }

    /// `None` if it observes already. For the majority a demotion is the same as a removal.
    pub(in crate::raft) fn check_demote(
        &self,
        name: &str,
        leader: u64,
        heard: impl Fn(u64) -> Heard,
    ) -> Result<Option<MembershipChange>, MemberRefusal> {
        let (id, role) = self.sole_id(name)?;
        self.check_remove(name, leader, |it| heard(it) != Heard::Nothing)?;
        Ok((role != Role::Observer).then_some(MembershipChange::Demote { id }))
    }

    /// Fails while a new Raft id takes the place of an old one.
    fn sole_id(&self, name: &str) -> Result<(u64, Role), MemberRefusal> {
        let mut named = self.members.iter().filter(|it| it.1.name == name);
        let (id, member) = named.next().ok_or_else(|| self.unknown(name))?;
        named.next().map_or(Ok((*id, member.role)), |_| Err(MemberRefusal::Busy))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_observer_makes_up_for_no_silent_voter() {
        let mut members = Members::founders((0..3).map(|i| (format!("n{i}"), format!("h{i}:9878"))));
        members.apply(members.check_add_observer("n3", "h3:9878").unwrap());
        let without = |silent| move |id| if id == silent { Heard::Nothing } else { Heard::CaughtUp };
        assert_eq!(members.next_change(without(3)), None);
        assert_eq!(members.check_demote("n1", 1, without(3)), Err(MemberRefusal::NoQuorum("n1".into(), 1, 2, 2)));
        assert_eq!(members.check_demote("n2", 1, without(3)), Ok(Some(MembershipChange::Demote { id: 3 })));
        assert_eq!(members.check_demote("n0", 1, without(4)), Err(MemberRefusal::Leads("n0".into())));
        assert_eq!(members.check_promote("n3", without(4)), Err(MemberRefusal::Behind("n3".into())));
        members.apply(members.check_replace("n3", |_| true).unwrap());
        assert_eq!(members.check_promote("n3", without(4)), Err(MemberRefusal::Busy));
    }
}
