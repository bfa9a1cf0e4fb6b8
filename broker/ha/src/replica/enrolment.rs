//! Decides whether this process may enter the controllers' records and take a role from them. Pure.
//!
//! A replica with a wrong or a new `controllerAddr` must not become the second master of its set. So it looks for a
//! master with other controllers before it applies for its id, before it registers, and before its first role.
//! Requests may overlap, so each question carries its [`Check`], and the answer brings that back.

use super::published::LastRole;
use super::role::BrokerSetView;
use proto::body::ReplicasInfo;
use proto::{Epoch, Millis};

#[derive(Default)]
pub(crate) struct Enrolment {
    address: String,
    /// Only nameservers can tell of a master with other controllers.
    nameservers: usize,
    /// Whether the controllers have accepted this process.
    has_registered: bool,
    /// Whether the controllers did not know this replica's id, or any master of its set, when this process came.
    was_unknown: bool,
    /// Whether the log already says that the controllers refuse this replica's id.
    is_refusal_logged: bool,
    /// The address of the master with other controllers that this replica waits for.
    master_elsewhere: Option<String>,
    /// Like `master_elsewhere`, for the first role. A registration does not clear it.
    master_beside_elected: Option<String>,
    /// The address of a master that other controllers had elected when these elected this process. It is never
    /// cleared, because that master acknowledges messages that this election has not counted.
    second_master: Option<String>,
    /// Since when the controllers refuse to register this process.
    pub refused_since: Option<Millis>,
    pub last_role: Option<LastRole>,
}

/// What the replica is about to do.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Check {
    Application,
    Registration { promised: Epoch },
    Role { elected: String },
}

pub(crate) enum Input<'a> {
    /// The replica wants to apply for its id.
    Apply,
    /// It wants to register, and has promised this epoch.
    Register(Epoch),
    /// It wants to act upon the answer to its registration.
    Registered(Option<&'a BrokerSetView>),
    /// It wants to act upon another answer.
    View(Option<&'a BrokerSetView>),
    Outcome(Outcome),
    TookRole(LastRole),
    /// Answers [`Output::AskMaster`].
    Master(Check, Option<String>),
    /// Answers [`Output::Search`].
    Found(Check, Option<String>),
    /// Answers [`Output::AskSet`].
    Set(Epoch, String, Option<ReplicasInfo>),
}

/// What has become of a registration.
pub(crate) enum Outcome {
    Accepted,
    /// The controllers do not know this replica.
    Unknown,
    /// Nor does it get its id again.
    IdWithheld,
    /// Another broker has this id, or another history.
    Refused,
    Failed,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Output {
    Proceed,
    /// Proceed: the controllers have accepted this process for the first time.
    Enrolled,
    /// Comes once, though the replica goes on asking: an operator may let it join, or stop the other broker.
    LogRefusal,
    Wait(Obstacle),
    /// Ask the controllers for the address of their master.
    AskMaster(Check),
    /// Look for a master that they do not hear. The one seen last counts if nobody answers: it may be starting.
    Search(Check, Option<String>),
    /// Ask them for the set's replicas. This has the promised epoch, and the master that was found.
    AskSet(Epoch, String),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error(
        "the controllers of `controllerAddr` name no master of this broker set, and its master at {0} has other \
         controllers, or a fixed role. Correct `controllerAddr`. If it is right, restart that master with these \
         controllers. Otherwise the set would have two masters. If that master is gone for good, restart this broker"
    )]
    MasterElsewhere(String),
    #[error(
        "the controllers of `controllerAddr` have elected this broker, but the set has a master at {0} with other \
         controllers. This broker does not lead. Otherwise the set would have two masters. Stop this broker, and leave \
         that master running. Then follow `Choose the log that stays` in docs/RECOVERY.md"
    )]
    SecondMaster(String),
    #[error(
        "the controllers of `controllerAddr` have elected the broker at {elected}, but the set has a master at {other} \
         with other controllers. This broker follows neither. Compare their `controllerAddr`, and read their logs. \
         Restart this broker when the set has one master"
    )]
    TwoMasters { elected: String, other: String },
}

impl Enrolment {
    pub fn new(address: String, nameservers: usize) -> Enrolment {
        Enrolment { address, nameservers, ..Enrolment::default() }
    }

    /// Whether a search has to come before the next role. When a whole set starts, other controllers may elect their
    /// master only after this replica has registered.
    pub fn checks_next_role(&self) -> bool {
        self.was_unknown && self.last_role.is_none()
    }

    pub fn step(&mut self, now: Millis, input: Input<'_>) -> Output {
        match input {
            Input::Apply => self.begin(Check::Application),
            Input::Register(_) if self.has_registered => Output::Proceed,
            // Controllers from a backup know this replica, so it does not apply for its id there.
            Input::Register(promised) => self.begin(Check::Registration { promised }),
            Input::Registered(view) => {
                // An earlier process may have entered these controllers, and ended before their first election.
                self.was_unknown |= view.is_some_and(|it| it.set.members.is_empty());
                self.step(now, Input::View(view))
            }
            Input::View(view) => match view.and_then(|it| it.master.clone()).filter(|_| self.checks_next_role()) {
                Some(it) => Output::Search(Check::Role { elected: it.address }, self.master_beside_elected.clone()),
                None => self.unless_second_master(Output::Proceed),
            },
            Input::Outcome(outcome) => self.on_outcome(now, outcome),
            Input::TookRole(role) => {
                self.last_role = Some(role);
                Output::Proceed
            }
            // A master at this address is an earlier process, whose mastership ends with the registration.
            Input::Master(check, Some(master)) if master != self.address => self.on_found(check, None),
            Input::Master(check, _) => Output::Search(check, self.master_elsewhere.clone()),
            Input::Found(check, master) => self.on_found(check, master),
            Input::Set(promised, master, set) => {
                if set.is_some_and(|it| self.has_refused_election(&it, promised, &master)) {
                    self.second_master.get_or_insert_with(|| master.clone());
                }
                self.unless_second_master(Output::Wait(Obstacle::MasterElsewhere(master)))
            }
        }
    }

    fn begin(&mut self, check: Check) -> Output {
        if self.nameservers == 0 { self.on_found(check, None) } else { Output::AskMaster(check) }
    }

    fn on_found(&mut self, check: Check, master: Option<String>) -> Output {
        match check {
            Check::Role { .. } => self.master_beside_elected.clone_from(&master),
            Check::Application | Check::Registration { .. } => self.master_elsewhere.clone_from(&master),
        }
        match (check, master) {
            (Check::Application, None) => Output::Proceed,
            (_, None) => self.unless_second_master(Output::Proceed),
            (Check::Application, Some(master)) => Output::Wait(Obstacle::MasterElsewhere(master)),
            (Check::Registration { promised }, Some(master)) => Output::AskSet(promised, master),
            (Check::Role { elected }, Some(master)) if elected == self.address => {
                Output::Wait(Obstacle::SecondMaster(self.second_master.get_or_insert(master).clone()))
            }
            // As a slave this replica could be elected next, without another look.
            (Check::Role { elected }, Some(other)) => Output::Wait(Obstacle::TwoMasters { elected, other }),
        }
    }

    fn on_outcome(&mut self, now: Millis, outcome: Outcome) -> Output {
        let (was_logged, had_registered) = (self.is_refusal_logged, self.has_registered);
        match outcome {
            Outcome::Unknown => self.was_unknown = true,
            Outcome::Failed => self.is_refusal_logged = false,
            Outcome::IdWithheld => self.is_refusal_logged = true,
            Outcome::Refused => {
                self.is_refusal_logged = true;
                self.refused_since.get_or_insert(now);
            }
            Outcome::Accepted => {
                (self.is_refusal_logged, self.refused_since) = (false, None);
                self.has_registered = true;
            }
        }
        if self.has_registered && !had_registered {
            return Output::Enrolled;
        }
        if self.is_refusal_logged && !was_logged { Output::LogRefusal } else { Output::Proceed }
    }

    /// Whether the controllers have elected an earlier process without knowing `master`, and it never began that epoch.
    fn has_refused_election(&self, set: &ReplicasInfo, promised: Epoch, master: &str) -> bool {
        let is_alone = matches!(&set.in_sync_replicas[..], [it] if it.broker_address == self.address);
        let knows_master = set.not_in_sync_replicas.iter().any(|it| it.broker_address == master);
        is_alone && !knows_master && set.master_epoch > promised
    }

    fn unless_second_master(&self, output: Output) -> Output {
        self.second_master.clone().map_or(output, |it| Output::Wait(Obstacle::SecondMaster(it)))
    }
}

#[cfg(test)]
mod tests;
