//! The members of the group of controllers, by Raft id. Pure, and part of the replicated state.
//!
//! A Raft id is never given twice. A controller that lost its disk or was removed comes back under a new id, because it
//! has forgotten its promises. [`replaced`] decides how the new id takes the place of the old one.

mod observers;
pub(super) mod replaced;

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What has happened to a controller that forgot what it had promised, and what an operator can do.
pub(super) const DISK_IS_LOST: &str = "its disk was lost or exchanged, and with it what it had promised. It has to \
    join as a new member: follow `One disk is lost` in docs/CONTROLLER.md";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Members {
    pub members: BTreeMap<u64, Member>,
    /// The largest Raft id that was ever given.
    pub last_id: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// `n0`, as in `controllerDLegerSelfId`.
    pub name: String,
    pub address: String,
    pub role: Role,
    /// The first Raft id of a controller that has lost its disk since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_id: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    Voter,
    /// Receives the log, but does not count for a majority until it has caught up.
    Learner,
    /// Receives the log, and counts for no majority until an operator promotes it.
    Observer,
}

/// A request to change the group. `Replace` comes from a controller that has an empty disk, the others from operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipRequest {
    Add { name: String, address: String },
    AddObserver { name: String, address: String },
    Promote { name: String },
    Demote { name: String },
    Remove { name: String },
    Transfer { name: String },
    Replace { name: String },
}

/// A change of the members, as the log has it. It is the context of the Raft entry that changes the quorum.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MembershipChange {
    AddLearner { id: u64, name: String, address: String },
    Promote { id: u64 },
    AddObserver { id: u64, name: String, address: String },
    Demote { id: u64 },
    Remove { id: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemberRefusal {
    #[error("controller {name} is a member already, at {address}; if it has lost its disk, start it with an empty one")]
    Known { name: String, address: String },
    #[error("address {0} belongs to controller {1} already")]
    AddressTaken(String, String),
    #[error("`{0}` is not an address: want host:port")]
    BadAddress(String),
    #[error("`{0}` is not a controller's id: want letters, digits and `_`, as in n3")]
    BadName(String),
    #[error("there is no controller {0}; the members are {1}")]
    Unknown(String, String),
    #[error("controller {0} leads: transfer the leadership to another one first")]
    Leads(String),
    #[error("controller {0} is still catching up: wait until it is a voter")]
    Learner(String),
    #[error("controller {0} is an observer: run `mqadmin promoteController` first")]
    Observer(String),
    #[error("controller {0} is not heard, or lacks much of the log: start it, and let it catch up")]
    Behind(String),
    #[error("without {0}, {1} of {2} voters would be heard, and {3} are needed: bring the silent ones back first")]
    NoQuorum(String, usize, usize, usize),
    #[error("another change of the members is under way; try again")]
    Busy,
    #[error(
        "controller {0} is not a member yet: run `mqadmin addController -a CONTROLLERS --id {0} --address ITS_ADDRESS`"
    )]
    NotYet(String),
    #[error("controller {name} ({address}) had another data directory when it was last heard: {DISK_IS_LOST}")]
    DiskLost { name: String, address: String },
    #[error("controller {name} was heard with its former disk a moment ago; stop the other process if it still runs")]
    StillHeard { name: String },
    #[error(
        "controller {0} (Raft id {1}) is not a member any more: to bring it back, follow `One disk is lost` in \
         docs/CONTROLLER.md. If it was removed, also run `mqadmin addController -a CONTROLLERS --id {0} --address \
         ITS_ADDRESS`"
    )]
    Gone(String, u64),
}

impl Members {
    /// How many members vote.
    pub fn voters(&self) -> usize {
        self.members.values().filter(|it| it.role == Role::Voter).count()
    }

    /// The first members. Their Raft ids count from 1.
    pub fn founders(of: impl IntoIterator<Item = (String, String)>) -> Members {
        let member = |(name, address)| Member { name, address, role: Role::Voter, first_id: None };
        let members = (1..).zip(of.into_iter().map(member)).collect::<BTreeMap<_, _>>();
        let last_id = members.len() as u64;
        Members { members, last_id }
    }

    /// A group of one controller, without the others. Ids up to `last_id` are never given again.
    pub(super) fn alone(id: u64, name: &str, address: &str, last_id: u64) -> Members {
        let only = Member { name: name.to_owned(), address: address.to_owned(), role: Role::Voter, first_id: None };
        Members { members: [(id, only)].into(), last_id: last_id.max(id) }
    }

    /// The Raft id of the controller with this name, or the newest one if it is about to replace an older one.
    pub fn id_of(&self, name: &str) -> Option<u64> {
        self.ids_of(name).next_back()
    }

    /// All Raft ids of the controller with this name, the oldest first.
    pub(crate) fn ids_of(&self, name: &str) -> impl DoubleEndedIterator<Item = u64> {
        self.members.iter().filter(move |it| it.1.name == name).map(|it| *it.0)
    }

    pub fn get(&self, id: u64) -> Option<&Member> {
        self.members.get(&id)
    }

    pub fn name_list(&self) -> Vec<String> {
        self.members.values().map(|it| it.name.clone()).collect()
    }

    pub fn names(&self) -> String {
        self.name_list().join(", ")
    }

    pub fn apply(&mut self, change: MembershipChange) {
        match change {
            MembershipChange::AddLearner { id, name, address } => self.add(id, name, address, Role::Learner),
            MembershipChange::AddObserver { id, name, address } => self.add(id, name, address, Role::Observer),
            MembershipChange::Promote { id } => self.set_role(id, Role::Voter),
            MembershipChange::Demote { id } => self.set_role(id, Role::Observer),
            MembershipChange::Remove { id } => drop(self.members.remove(&id)),
        }
    }

    fn add(&mut self, id: u64, name: String, address: String, role: Role) {
        let former = self.members.iter().find(|it| it.1.name == name);
        let first_id = former.map(|(id, it)| it.first_id.unwrap_or(*id));
        self.members.insert(id, Member { name, address, role, first_id });
        self.last_id = self.last_id.max(id);
    }

    fn set_role(&mut self, id: u64, role: Role) {
        if let Some(it) = self.members.get_mut(&id) {
            it.role = role;
        }
    }

    /// Takes the addresses of the founders and of this controller from the configuration file, because they may have
    /// moved.
    pub(super) fn readdress(&mut self, founders: &Members, own_id: u64, own_address: &str) {
        if let Some(it) = self.members.get_mut(&own_id).filter(|_| !own_address.is_empty()) {
            own_address.clone_into(&mut it.address);
        }
        for (id, it) in &mut self.members {
            let founder = founders.get(it.first_id.unwrap_or(*id));
            if let Some(founder) = founder.filter(|founder| founder.name == it.name && !founder.address.is_empty()) {
                it.address.clone_from(&founder.address);
            }
        }
    }

    pub(super) fn check_add(&self, name: &str, address: &str) -> Result<MembershipChange, MemberRefusal> {
        // In a file for jRaft a controller's id is `host:port`.
        let signs = if name.contains(':') { "_-.:[]" } else { "_" };
        if name.is_empty() || !name.chars().all(|it| it.is_ascii_alphanumeric() || signs.contains(it)) {
            return Err(MemberRefusal::BadName(name.to_owned()));
        }
        let port = address.rsplit_once(':').filter(|it| !it.0.is_empty()).and_then(|it| it.1.parse::<u16>().ok());
        if port.is_none_or(|it| it == 0) {
            return Err(MemberRefusal::BadAddress(address.to_owned()));
        }
        for it in self.members.values() {
            if it.name == name {
                return Err(MemberRefusal::Known { name: name.to_owned(), address: it.address.clone() });
            }
            if it.address == address {
                return Err(MemberRefusal::AddressTaken(address.to_owned(), it.name.clone()));
            }
        }
        Ok(MembershipChange::AddLearner { id: self.last_id + 1, name: name.to_owned(), address: address.to_owned() })
    }

    /// Refuses a removal that would leave the group without a majority. `heard` says whether a member has answered
    /// lately. If the controller has several Raft ids, the oldest one is removed.
    pub(super) fn check_remove(
        &self,
        name: &str,
        leader: u64,
        heard: impl Fn(u64) -> bool,
    ) -> Result<MembershipChange, MemberRefusal> {
        let id = self.ids_of(name).next().ok_or_else(|| self.unknown(name))?;
        if id == leader {
            return Err(MemberRefusal::Leads(name.to_owned()));
        }
        let rest = self.members.iter().filter(|(it, member)| **it != id && member.role == Role::Voter);
        let rest = rest.map(|it| *it.0).collect::<Vec<_>>();
        let (heard, need) = (rest.iter().filter(|it| heard(**it)).count(), rest.len() / 2 + 1);
        if heard < need && !self.is_observer(id) {
            return Err(MemberRefusal::NoQuorum(name.to_owned(), heard, rest.len(), need));
        }
        Ok(MembershipChange::Remove { id })
    }

    pub(super) fn check_transfer(&self, name: &str) -> Result<u64, MemberRefusal> {
        let id = self.id_of(name).ok_or_else(|| self.unknown(name))?;
        match self.members.get(&id).map(|it| it.role) {
            Some(Role::Voter) => Ok(id),
            Some(Role::Observer) => Err(MemberRefusal::Observer(name.to_owned())),
            _ => Err(MemberRefusal::Learner(name.to_owned())),
        }
    }

    /// The Raft id of the controller with this name and an empty disk. `heard` says whether this id was already heard.
    /// It then spoke from another disk, and must never be used again.
    pub(super) fn newcomer(&self, name: &str, heard: impl Fn(u64) -> bool) -> Result<u64, MemberRefusal> {
        let Some((id, member)) = self.members.iter().rfind(|it| it.1.name == name) else {
            return Err(MemberRefusal::NotYet(name.to_owned()));
        };
        match heard(*id) {
            true => Err(member.disk_is_lost()),
            false => Ok(*id),
        }
    }

    /// Fails if this id belonged to a controller that was removed.
    pub fn check_not_gone(&self, id: u64, name: &str) -> Result<(), MemberRefusal> {
        match id <= self.last_id && !self.members.contains_key(&id) {
            true => Err(MemberRefusal::Gone(name.to_owned(), id)),
            false => Ok(()),
        }
    }

    fn unknown(&self, name: &str) -> MemberRefusal {
        MemberRefusal::Unknown(name.to_owned(), self.names())
    }
}

impl Member {
    pub(super) fn disk_is_lost(&self) -> MemberRefusal {
        MemberRefusal::DiskLost { name: self.name.clone(), address: self.address.clone() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> Members {
        Members::founders((0..3).map(|i| (format!("n{i}"), format!("h{i}:9878"))))
    }

    fn three_without(id: u64) -> Members {
        let mut members = three();
        members.apply(MembershipChange::Remove { id });
        members
    }

    #[test]
    fn an_id_is_never_given_twice() {
        let members = three_without(3);
        let again = members.check_add("n2", "h2:9878");
        assert_eq!(again, Ok(MembershipChange::AddLearner { id: 4, name: "n2".into(), address: "h2:9878".into() }));
    }

    #[test]
    fn a_founder_with_a_new_disk_still_moves_with_the_configuration_files() {
        let mut members = three();
        let replaced = members.check_replace("n2", |_| true).expect("n2 is silent");
        members.apply(replaced);
        members.apply(MembershipChange::Remove { id: 3 });
        let files = Members::founders((0..3).map(|i| (format!("n{i}"), format!("new{i}:9878"))));
        members.readdress(&files, 1, "");
        assert_eq!(members.get(4).map(|it| &*it.address), Some("new2:9878"));
    }

    #[test]
    fn what_would_harm_the_group_is_refused_with_advice() {
        let members = three();
        let told = [
            members.check_add("n2", "h9:9878").map(drop),
            members.check_add("n9", "h2:9878").map(drop),
            members.check_add("n9", "h9").map(drop),
            members.check_add("n-9", "h9:9878").map(drop),
            members.check_remove("n7", 1, |_| true).map(drop),
            members.check_remove("n0", 1, |_| true).map(drop),
            members.check_remove("n1", 1, |id| id != 3).map(drop),
            members.check_remove("n2", 1, |id| id != 3).map(drop),
            members.newcomer("n1", |_| false).map(drop),
            members.newcomer("n1", |id| id == 2).map(drop),
            members.newcomer("n7", |_| false).map(drop),
            members.check_not_gone(4, "n7"),
            three_without(2).check_not_gone(2, "n1"),
        ];
        let told = told.map(|it| it.map_or_else(|why| why.to_string(), |()| "done".into())).join("\n") + "\n";
        expect_test::expect![[r"
            controller n2 is a member already, at h2:9878; if it has lost its disk, start it with an empty one
            address h2:9878 belongs to controller n2 already
            `h9` is not an address: want host:port
            `n-9` is not a controller's id: want letters, digits and `_`, as in n3
            there is no controller n7; the members are n0, n1, n2
            controller n0 leads: transfer the leadership to another one first
            without n1, 1 of 2 voters would be heard, and 2 are needed: bring the silent ones back first
            done
            done
            controller n1 (h1:9878) had another data directory when it was last heard: its disk was lost or exchanged, and with it what it had promised. It has to join as a new member: follow `One disk is lost` in docs/CONTROLLER.md
            controller n7 is not a member yet: run `mqadmin addController -a CONTROLLERS --id n7 --address ITS_ADDRESS`
            done
            controller n1 (Raft id 2) is not a member any more: to bring it back, follow `One disk is lost` in docs/CONTROLLER.md. If it was removed, also run `mqadmin addController -a CONTROLLERS --id n1 --address ITS_ADDRESS`
        "]]
        .assert_eq(&told);
    }

    #[test]
    fn a_controller_with_a_file_for_jraft_can_be_added() {
        let members = Members::founders([("mq-0.local:9880".to_owned(), "mq-0.local:9770".to_owned())]);
        assert!(members.check_add("mq-1.local:9880", "mq-1.local:9770").is_ok());
    }
}
