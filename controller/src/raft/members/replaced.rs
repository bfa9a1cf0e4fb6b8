//! Decides how a controller that has lost its disk gets a new Raft id, and when the old one is removed. Pure.
//!
//! ```text
//! n2 is 3, dead     n2 asks     n2 is 3, dead        4 has the log     n2 is 4       n2 is 4
//!                  ─────────▶   and 4, a learner    ──────────────▶    a learner ──▶ a voter
//! ```
//! The leader removes the old Raft id only when the new one has the log. So a controller that asks and then disappears
//! costs the group no vote. All steps follow from the replicated state, and a new leader continues them.

use super::{MemberRefusal, Members, MembershipChange, Role};

/// What the leader has heard from a member lately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Heard {
    Nothing,
    /// The member still lacks much of the log.
    Behind,
    CaughtUp,
}

impl Members {
    /// A new Raft id for the controller with this name, at the address that it has. Fails while its old process may
    /// still run. `is_silent` says whether a member has not answered for a while.
    pub(in crate::raft) fn check_replace(
        &self,
        name: &str,
        is_silent: impl Fn(u64) -> bool,
    ) -> Result<MembershipChange, MemberRefusal> {
        let known = self.id_of(name).and_then(|id| self.get(id)).ok_or_else(|| self.unknown(name))?;
        if !self.ids_of(name).all(is_silent) {
            return Err(MemberRefusal::StillHeard { name: name.to_owned() });
        }
        let (id, name, address) = (self.last_id + 1, name.to_owned(), known.address.clone());
        Ok(match known.role {
            Role::Observer => MembershipChange::AddObserver { id, name, address },
            Role::Voter | Role::Learner => MembershipChange::AddLearner { id, name, address },
        })
    }

    /// The change that the leader makes next by itself. It removes the old Raft ids of a learner that has the log, and
    /// then makes the learner a voter. If a controller speaks with its old disk again, the new id goes.
    /// An observer takes the same steps, except the last.
    pub(in crate::raft) fn next_change(&self, heard: impl Fn(u64) -> Heard) -> Option<MembershipChange> {
        let mut learners = self.members.iter().filter(|it| it.1.role != Role::Voter);
        learners.find_map(|(&id, learner)| {
            let older = self.ids_of(&learner.name).filter(|it| *it < id).collect::<Vec<_>>();
            if older.iter().any(|it| heard(*it) != Heard::Nothing) {
                return Some(MembershipChange::Remove { id });
            }
            let next = match older.first() {
                Some(old) => MembershipChange::Remove { id: *old },
                None if learner.role == Role::Observer => return None,
                None => MembershipChange::Promote { id },
            };
            (heard(id) == Heard::CaughtUp).then_some(next)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fmt::Write;

    /// Lets the leader, n0, do all that follows while it hears these members. Returns the steps.
    fn steps(members: &mut Members, heard: &[(u64, Heard)]) -> String {
        let of = |id: u64| heard.iter().find(|it| it.0 == id).map_or(Heard::Nothing, |it| it.1);
        let mut text = String::new();
        while let Some(change) = members.next_change(of) {
            let _ = write!(text, "{change:?}, ");
            members.apply(change);
        }
        let ids = members.members.iter().map(|(id, it)| format!("{}={id} {:?}", it.name, it.role));
        text + &ids.collect::<Vec<_>>().join(", ")
    }

    fn replace(members: &mut Members, name: &str, silent: &[u64]) -> String {
        match members.check_replace(name, |id| silent.contains(&id)) {
            Ok(change) => {
                let text = format!("{change:?}");
                members.apply(change);
                text
            }
            Err(why) => why.to_string(),
        }
    }

    #[test]
    fn a_lost_disk_is_replaced_step_by_step() {
        let mut members = Members::founders((0..3).map(|i| (format!("n{i}"), format!("h{i}:9878"))));
        let others = [(1, Heard::CaughtUp), (2, Heard::CaughtUp)];
        let with = |more: &[(u64, Heard)]| [&others[..], more].concat();
        let told = [
            ("n2 asks at once", replace(&mut members, "n2", &[])),
            ("an unknown one asks", replace(&mut members, "n9", &[9])),
            ("n2 asks again", replace(&mut members, "n2", &[3])),
            ("it does not run yet", steps(&mut members, &others)),
            ("it copies the log", steps(&mut members, &with(&[(4, Heard::Behind)]))),
            ("its disk is lost once more", replace(&mut members, "n2", &[3, 4])),
            ("it has the log", steps(&mut members, &with(&[(5, Heard::CaughtUp)]))),
            ("n1 asks", replace(&mut members, "n1", &[2])),
            ("n1 has found its old disk", steps(&mut members, &with(&[(5, Heard::CaughtUp)]))),
        ];
        let told = told.iter().map(|(what, is)| format!("{what}: {is}\n")).collect::<String>();
        expect_test::expect![[r#"
            n2 asks at once: controller n2 was heard with its former disk a moment ago; stop the other process if it still runs
            an unknown one asks: there is no controller n9; the members are n0, n1, n2
            n2 asks again: AddLearner { id: 4, name: "n2", address: "h2:9878" }
            it does not run yet: n0=1 Voter, n1=2 Voter, n2=3 Voter, n2=4 Learner
            it copies the log: n0=1 Voter, n1=2 Voter, n2=3 Voter, n2=4 Learner
            its disk is lost once more: AddLearner { id: 5, name: "n2", address: "h2:9878" }
            it has the log: Remove { id: 3 }, Remove { id: 4 }, Promote { id: 5 }, n0=1 Voter, n1=2 Voter, n2=5 Voter
            n1 asks: AddLearner { id: 6, name: "n1", address: "h1:9878" }
            n1 has found its old disk: Remove { id: 6 }, n0=1 Voter, n1=2 Voter, n2=5 Voter
        "#]]
        .assert_eq(&told);
    }
}
