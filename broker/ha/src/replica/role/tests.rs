//! Golden scripts of a replica's role: its inputs and its outputs, in order.

use super::*;
use proto::{BrokerId, Epoch};
use std::error::Error;
use std::path::Path;

test_each_file::test_each_path! { in "./broker/ha/src/replica/role/scripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut Stage::default(), path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
}

#[derive(goldenscript::Command)]
enum Step {
    /// A process starts with this promise.
    Boot {
        #[arg(key, optional)]
        epoch: Epoch,
        #[arg(key, optional)]
        master: BrokerId,
        /// `asyncLearner=true`.
        #[arg(key, optional)]
        learner: bool,
    },
    Identified(BrokerId),
    /// `master` 0 means that there is none.
    Registered(Seen),
    /// The answer to a withdrawal of the promised epoch.
    Withdrawn(Seen),
    Elected(Seen),
    Polled(Seen),
    Notified(Seen),
    Failed(String),
    Unregistered,
    /// The controllers refuse the registration.
    Refused,
    /// A poll's answer: the master of this epoch is another process at this one's address.
    AddressTaken(Epoch),
    /// A poll's answer, whose master has another address than usual.
    PolledElsewhere(Seen),
    /// The answer to a heartbeat says that another process is registered for this replica.
    Stranger,
    Hint {
        epoch: Epoch,
        version: i32,
    },
    /// The disk refused what the last change needed.
    ChangeFailed,
    Wait(Millis),
}

/// `master/epoch/version/member/member…`
struct Seen(BrokerSetView);

impl std::str::FromStr for Seen {
    type Err = String;
    fn from_str(text: &str) -> Result<Seen, String> {
        let parts: Vec<&str> = text.split('/').collect();
        let [master, epoch, version, ref set @ ..] = parts[..] else {
            return Err(format!("{text}: want master/epoch/version/member/…"));
        };
        let number = |it: &str| it.parse::<i64>().map_err(|e| format!("{it}: {e}"));
        let master = number(master)?;
        Ok(Seen(BrokerSetView {
            epoch: Epoch(number(epoch)? as i32),
            master: (master != 0).then(|| MasterAddress {
                id: BrokerId(master),
                address: format!("b{master}"),
                ha_address: Some(format!("h{master}")),
                boot_id: None,
            }),
            set: CommittedSet::new(
                set.iter().map(|it| number(it).map(BrokerId)).collect::<Result<Vec<_>, _>>()?,
                number(version)? as i32,
            ),
        }))
    }
}

#[derive(Default)]
struct Stage {
    now: Millis,
    role: Option<RoleMachine>,
}

impl Stage {
    fn withdraws(&self) -> ControllerRequest {
        ControllerRequest::Withdraw(self.role.as_ref().map_or(Epoch(0), |it| it.promise().epoch))
    }
}

impl goldenscript::Runner for Stage {
    type Command = Step;

    fn run(&mut self, step: &Step, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let answered = |ask, it: &Seen| Input::Answered(ask, ControllerAnswer::View(it.0.clone()));
        let input = match step {
            Step::Boot { epoch, master, learner } => {
                let promise = Promise { epoch: *epoch, master: (*master != BrokerId(0)).then_some(*master) };
                let config = RoleConfig {
                    address: String::new(),
                    poll_ms: 1000,
                    heartbeat_timeout_ms: 2000,
                    is_learner: *learner,
                };
                self.role = Some(RoleMachine::new(config, promise));
                Input::Tick
            }
            Step::Identified(id) => {
                self.role.as_mut().ok_or("not booted")?.config.address = format!("b{id}");
                Input::Identified(*id)
            }
            Step::Registered(it) => answered(ControllerRequest::Register, it),
            Step::Withdrawn(it) => answered(self.withdraws(), it),
            Step::Elected(it) => answered(ControllerRequest::Elect, it),
            Step::Polled(it) => answered(ControllerRequest::Poll, it),
            Step::Notified(it) => Input::Notified(it.0.clone()),
            Step::Failed(ask) => Input::Answered(
                match ask.as_str() {
                    "register" => ControllerRequest::Register,
                    "withdraw" => self.withdraws(),
                    "elect" => ControllerRequest::Elect,
                    _ => ControllerRequest::Poll,
                },
                ControllerAnswer::Failed,
            ),
            Step::Unregistered => Input::Answered(ControllerRequest::Poll, ControllerAnswer::Unregistered),
            Step::Refused => Input::Answered(ControllerRequest::Register, ControllerAnswer::Refused),
            Step::AddressTaken(epoch) => {
                Input::Answered(ControllerRequest::Poll, ControllerAnswer::AddressTaken(*epoch))
            }
            Step::PolledElsewhere(Seen(view)) => {
                let master = view.master.clone().map(|it| MasterAddress { address: "elsewhere".into(), ..it });
                answered(ControllerRequest::Poll, &Seen(BrokerSetView { master, ..view.clone() }))
            }
            Step::Stranger => Input::Unregistered,
            Step::Hint { epoch, version } => Input::Hint { master_epoch: *epoch, sync_state_set_epoch: *version },
            Step::ChangeFailed => Input::ChangeFailed,
            Step::Wait(ms) => {
                self.now += ms;
                Input::Tick
            }
        };
        let mut out = Vec::new();
        self.role.as_mut().ok_or("not booted")?.step(self.now, input, &mut out);
        Ok(out.iter().map(|it| format!("{}\n", text(it))).collect())
    }
}

fn text(output: &Output) -> String {
    match output {
        Output::Publish(state) => {
            let role = match &state.role {
                crate::Role::Unassigned => "nothing".to_owned(),
                crate::Role::Slave { master } => format!("slave of {}", master.id),
                crate::Role::Master => "master".to_owned(),
            };
            format!(
                "Publish: {role} at {}, set {:?} version {}",
                state.master_epoch, state.sync_state_set, state.sync_state_set_epoch
            )
        }
        Output::OpenWrites { epoch, set: CommittedSet { members, set_epoch, .. } } => {
            format!("OpenWrites {{ epoch: {epoch}, sync_state_set: {members:?}, sync_state_set_epoch: {set_epoch} }}")
        }
        Output::Committed(CommittedSet { members, set_epoch, .. }) => {
            format!("Committed {{ sync_state_set: {members:?}, sync_state_set_epoch: {set_epoch} }}")
        }
        other => format!("{other:?}"),
    }
}
