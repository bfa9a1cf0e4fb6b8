//! Decides whether this process may enter the controllers' records and take a role from them. Pure.
//!
//! A replica with a wrong or a new `controllerAddr` must not become the second master of its set. So it looks for a
//! master with other controllers before it applies for its id, before it registers, and before its first role.
//! Requests may overlap, so each question carries its [`Check`], and the answer brings that back.

use super::published::LastRole;
use super::role::BrokerSetView;
use proto::body::ReplicasInfo;
use proto::{Epoch, Millis};
use std::mem::replace;

#[derive(Default)]
pub(crate) struct Enrolment {
    address: String,
    /// Only nameservers can tell of a master with other controllers.
    nameservers: usize,
    registration: Registration,
    /// Whether the controllers did not know this replica's id, or any master of its set, when this process came.
    was_unknown: bool,
    /// Whether the log already says that the controllers refuse this replica's id.
    is_refusal_logged: bool,
    last_seen: LastSeen,
    election: Election,
    /// Since when the controllers refuse to register this process.
    pub refused_since: Option<Millis>,
    /// `None` until this process has taken its first role.
    pub last_role: Option<LastRole>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Registration {
    /// Each attempt to register needs a search first.
    #[default]
    NeverAccepted,
    /// The controllers have accepted this process, so later registrations need no search.
    Accepted,
}

/// The address of the master with other controllers that the last search of each kind has found.
#[derive(Default)]
struct LastSeen {
    before_registration: Option<String>,
    /// A registration does not clear this address.
    before_first_role: Option<String>,
}

/// Whether this replica was elected beside another master.
#[derive(Default)]
enum Election {
    #[default]
    Undisputed,
    /// Other controllers had elected the master at this address when the controllers of this replica elected it. This
    /// state is final, because that master acknowledges messages that the second election has not counted.
    BesideMaster(String),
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
    /// The replica wants to register, and has promised this epoch.
    Register(Epoch),
    /// The replica wants to act upon the answer to its registration.
    Registered(Option<&'a BrokerSetView>),
    /// The replica wants to act upon another answer.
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
    /// The controllers do not know this replica, and do not give it its id again.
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
    /// Log the refusal. The replica goes on asking, because an operator may let it join, or stop the other broker.
    LogRefusal,
    Wait(Obstacle),
    /// Ask the controllers for the address of their master.
    AskMaster(Check),
    /// Look for a master that the controllers do not hear. If nobody answers, the master at the given address counts:
    /// it was seen last, and may be starting.
    Search(Check, Option<String>),
    /// Ask the controllers for the set's replicas. The fields are the promised epoch, and the master that was found.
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
            Input::Register(_) if self.registration == Registration::Accepted => Output::Proceed,
            // Controllers from a backup know this replica, so it does not apply for its id there.
            Input::Register(promised) => self.begin(Check::Registration { promised }),
            Input::Registered(view) => {
                // An earlier process may have entered these controllers, and ended before their first election.
                self.was_unknown |= view.is_some_and(|view| view.set.members.is_empty());
                self.step(now, Input::View(view))
            }
            Input::View(Some(BrokerSetView { master: Some(master), .. })) if self.checks_next_role() => {
                let check = Check::Role { elected: master.address.clone() };
                Output::Search(check, self.last_seen.before_first_role.clone())
            }
            Input::View(_) => self.unless_second_master(Output::Proceed),
            Input::Outcome(outcome) => self.on_outcome(now, outcome),
            Input::TookRole(role) => {
                self.last_role = Some(role);
                Output::Proceed
            }
            Input::Master(check, master) => self.on_master(check, master),
            Input::Found(check, master) => self.on_found(check, master),
            Input::Set(promised, master, set) => {
                if set.is_some_and(|set| self.has_refused_election(&set, promised, &master)) {
                    self.note_second_master(&master);
                }
                self.unless_second_master(Output::Wait(Obstacle::MasterElsewhere(master)))
            }
        }
    }

    fn begin(&mut self, check: Check) -> Output {
        if self.nameservers == 0 { self.on_found(check, None) } else { Output::AskMaster(check) }
    }

    /// Takes the address of the master that the controllers name.
    fn on_master(&mut self, check: Check, master: Option<String>) -> Output {
        assert!(!matches!(check, Check::Role { .. }), "the view that brings a role names the master itself");
        // A master at this address is an earlier process, whose mastership ends with the registration.
        if master.is_some_and(|master| master != self.address) {
            return self.on_found(check, None);
        }
        Output::Search(check, self.last_seen.before_registration.clone())
    }

    fn on_found(&mut self, check: Check, master: Option<String>) -> Output {
        match check {
            Check::Role { .. } => self.last_seen.before_first_role.clone_from(&master),
            Check::Application | Check::Registration { .. } => self.last_seen.before_registration.clone_from(&master),
        }
        match (check, master) {
            (Check::Application, None) => Output::Proceed,
            (_, None) => self.unless_second_master(Output::Proceed),
            (Check::Application, Some(master)) => Output::Wait(Obstacle::MasterElsewhere(master)),
            (Check::Registration { promised }, Some(master)) => Output::AskSet(promised, master),
            (Check::Role { elected }, Some(master)) if elected == self.address => {
                self.note_second_master(&master);
                self.unless_second_master(Output::Wait(Obstacle::SecondMaster(master)))
            }
            // As a slave this replica could be elected next, without another search.
            (Check::Role { elected }, Some(other)) => Output::Wait(Obstacle::TwoMasters { elected, other }),
        }
    }

    fn on_outcome(&mut self, now: Millis, outcome: Outcome) -> Output {
        match outcome {
            Outcome::Unknown => self.was_unknown = true,
            Outcome::Failed => self.is_refusal_logged = false,
            Outcome::IdWithheld => return self.log_refusal_once(),
            Outcome::Refused => {
                self.refused_since.get_or_insert(now);
                return self.log_refusal_once();
            }
            Outcome::Accepted => {
                (self.is_refusal_logged, self.refused_since) = (false, None);
                if replace(&mut self.registration, Registration::Accepted) == Registration::NeverAccepted {
                    return Output::Enrolled;
                }
            }
        }
        Output::Proceed
    }

    fn log_refusal_once(&mut self) -> Output {
        if replace(&mut self.is_refusal_logged, true) { Output::Proceed } else { Output::LogRefusal }
    }

    /// Whether the controllers, without knowing `master`, have elected an earlier process that never began its epoch.
    fn has_refused_election(&self, set: &ReplicasInfo, promised: Epoch, master: &str) -> bool {
        let is_alone = matches!(&set.in_sync_replicas[..], [member] if member.broker_address == self.address);
        let knows_master = set.not_in_sync_replicas.iter().any(|replica| replica.broker_address == master);
        is_alone && !knows_master && set.master_epoch > promised
    }

    /// The first master that is found beside this replica's election stays the one that errors name.
    fn note_second_master(&mut self, master: &str) {
        if let Election::Undisputed = self.election {
            self.election = Election::BesideMaster(master.to_owned());
        }
    }

    fn unless_second_master(&self, output: Output) -> Output {
        match &self.election {
            Election::Undisputed => output,
            Election::BesideMaster(master) => Output::Wait(Obstacle::SecondMaster(master.clone())),
        }
    }
}

#[cfg(test)]
mod tests;
