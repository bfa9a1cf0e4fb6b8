//! Golden scripts of the enrolment of the replica at `b1`: what it asks, and whether it may proceed.

use super::*;
use crate::MasterAddress;
use crate::replica::sync_state_set::CommittedSet;
use proto::body::ReplicaIdentity;
use proto::{BrokerId, Epoch};
use std::error::Error;
use std::path::Path;

test_each_file::test_each_path! { in "./broker/ha/src/replica/enrolment/scripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut Stage::default(), path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
}

/// The address `none` stands for no broker.
#[derive(goldenscript::Command)]
enum Step {
    Boot {
        #[arg(key)]
        nameservers: usize,
    },
    Apply,
    Register {
        #[arg(key, optional)]
        promised: Epoch,
    },
    /// The master in the answer to a registration. Without one the set has never had any.
    Registered(String),
    View(String),
    Outcome(String),
    TookRole,
    Master(String),
    Found(String),
    /// The set has one replica in sync, and one behind.
    Set {
        #[arg(key)]
        epoch: Epoch,
        #[arg(key)]
        member: String,
        #[arg(key, optional)]
        behind: String,
    },
}

#[derive(Default)]
struct Stage {
    core: Enrolment,
    last: Option<Output>,
    /// Each step takes one millisecond.
    now: Millis,
}

impl goldenscript::Runner for Stage {
    type Command = Step;

    fn run(&mut self, step: &Step, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let view = if let Step::Registered(master) | Step::View(master) = step { Some(view(master)) } else { None };
        let input = match (step, self.last.take()) {
            (Step::Boot { nameservers }, _) => {
                self.core = Enrolment::new("b1".to_owned(), *nameservers);
                return Ok(String::new());
            }
            (Step::Apply, _) => Input::Apply,
            (Step::Register { promised }, _) => Input::Register(*promised),
            (Step::Registered(_), _) => Input::Registered(view.as_ref()),
            (Step::View(_), _) => Input::View(view.as_ref()),
            (Step::Outcome(name), _) => Input::Outcome(outcome(name)),
            (Step::TookRole, _) => Input::TookRole(LastRole { epoch: Epoch(1), sync_state_set: None }),
            (Step::Master(it), Some(Output::AskMaster(check))) => Input::Master(check, address(it)),
            (Step::Found(it), Some(Output::Search(check, _))) => Input::Found(check, address(it)),
            (Step::Set { epoch, member, behind }, Some(Output::AskSet(promised, master))) => {
                let [in_sync_replicas, not_in_sync_replicas] = [member, behind]
                    .map(|it| vec![ReplicaIdentity { broker_address: it.clone(), ..Default::default() }]);
                let set =
                    ReplicasInfo { in_sync_replicas, not_in_sync_replicas, master_epoch: *epoch, ..Default::default() };
                Input::Set(promised, master, Some(set))
            }
            (_, last) => return Err(format!("no answer to {last:?}").into()),
        };
        self.now += 1;
        let output = self.last.insert(self.core.step(self.now, input));
        let refused = self.core.refused_since.map(|it| format!(", refused since {it}")).unwrap_or_default();
        Ok(format!("{output:?}{refused}\n").replace('"', ""))
    }
}

fn address(text: &str) -> Option<String> {
    (text != "none").then(|| text.to_owned())
}

fn view(master: &str) -> BrokerSetView {
    let master =
        address(master).map(|address| MasterAddress { id: BrokerId(1), address, ha_address: None, boot_id: None });
    BrokerSetView { epoch: Epoch(1), set: CommittedSet::new(master.iter().map(|it| it.id), 1), master }
}

fn outcome(name: &str) -> Outcome {
    match name {
        "accepted" => Outcome::Accepted,
        "unknown" => Outcome::Unknown,
        "id_withheld" => Outcome::IdWithheld,
        "refused" => Outcome::Refused,
        "failed" => Outcome::Failed,
        _ => panic!("no outcome: {name}"),
    }
}
