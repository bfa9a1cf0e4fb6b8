//! Golden scripts of a master at epoch 4, which begins with version 1 of the settings and with update 1.

use super::*;
use proto::{BrokerId, Epoch};
use std::error::Error;
use std::path::Path;

test_each_file::test_each_path! { in "./broker/catalog/src/leader/scripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut Stage { leader: Leader::new(EPOCH, 1_000), set: None, now: 0, shows_lags: false }, path)
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}

const EPOCH: Epoch = Epoch(4);

#[derive(goldenscript::Command)]
enum Step {
    /// The other possible members, as in `"2 3j 4u"`: `j` is RocketMQ's, and the kind of `u` is unknown. `5s`
    /// is a spare instead.
    Members(String),
    /// The same, but the leader has not heard of it yet.
    Proposed(String),
    Deposed,
    Settings(u64),
    /// An update for which no answer waits.
    Publish(u64),
    Await(u64),
    Poll {
        #[arg(key)]
        slave: BrokerId,
        #[arg(key)]
        applied: u64,
        /// Further updates that wait for its log.
        #[arg(key, optional)]
        pending: u64,
        #[arg(key, optional)]
        settings: u64,
        #[arg(key, optional)]
        old_epoch: bool,
        #[arg(key, optional)]
        learner: bool,
    },
    ShowLags,
    Saving(BrokerId),
    Disconnect(BrokerId),
    Sleep(Millis),
    /// Whether the members have this version of the settings.
    Check(u64),
}

struct Stage {
    leader: Leader,
    set: Option<MaximalSet>,
    now: Millis,
    shows_lags: bool,
}

impl goldenscript::Runner for Stage {
    type Command = Step;

    fn run(&mut self, step: &Step, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let version = |settings, offsets| SyncVersion { master_epoch: EPOCH, settings, offsets };
        match step {
            Step::Members(names) | Step::Proposed(names) => self.set = Some(set(names)),
            Step::Deposed => self.set = None,
            Step::Sleep(ms) => self.now += ms,
            Step::ShowLags => self.shows_lags = true,
            _ => {}
        }
        let input = match *step {
            Step::Proposed(_) | Step::ShowLags => return Ok(String::new()),
            Step::Check(settings) => return Ok(format!("{:?}\n", self.leader.check_members(version(settings, 0)))),
            Step::Members(_) | Step::Deposed => Input::Members(self.set.clone()),
            Step::Settings(settings) => Input::Published(version(settings, 0)),
            Step::Publish(sequence) => Input::Published(version(0, sequence)),
            Step::Await(sequence) => Input::Await(sequence),
            Step::Poll { slave, applied, pending, settings, old_epoch, learner } => {
                let master_epoch = if old_epoch { EPOCH.previous() } else { EPOCH };
                let has = SyncVersion { master_epoch, ..version(settings.max(1), applied + pending) };
                Input::Polled(slave, SlavePosition { has, applied, is_learner: learner })
            }
            Step::Saving(slave) => Input::Saving(slave),
            Step::Disconnect(slave) => Input::Disconnected(slave),
            Step::Sleep(_) => Input::Tick,
        };
        let mut outputs = Vec::new();
        self.leader.step(self.now, input, &mut outputs);
        let mut seen = 0;
        while outputs[seen..].iter().any(|output| matches!(output, Output::Report(..))) {
            seen = outputs.len();
            self.leader.step(self.now, Input::Members(self.set.clone()), &mut outputs);
        }
        let is_shown = |output: &&Output| self.shows_lags || !matches!(output, Output::Lag(..));
        Ok(outputs.iter().filter(is_shown).map(|output| format!("{output:?}\n")).collect())
    }
}

fn set(names: &str) -> MaximalSet {
    let member = |name: &str| {
        let kind = match &name[1..] {
            "j" => Some(SlaveKind::Java),
            "u" => None,
            _ => Some(SlaveKind::Baton),
        };
        (name[..1].parse().expect("an id"), kind)
    };
    let (spares, members): (Vec<_>, Vec<_>) = names.split_whitespace().partition(|name| name.ends_with('s'));
    MaximalSet {
        epoch: EPOCH,
        others: members.into_iter().map(member).collect(),
        committed: ha::SetSize { members: 1, minimum: 1, spares: 0 },
        spares: spares.iter().map(|name| member(name).0).collect(),
    }
}
