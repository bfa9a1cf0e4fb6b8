//! Golden scripts of a slave: what it does with each answer, and what it acknowledges.

use super::*;
use crate::{Edit, OffsetFile, Progress};
use std::error::Error;
use std::path::Path;

test_each_file::test_each_path! { in "./broker/catalog/src/follower/scripts" as scripts => run_script }

fn run_script(path: &Path) {
    goldenscript::run(&mut Stage::default(), path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}

#[derive(goldenscript::Command)]
enum Step {
    Log {
        #[arg(key)]
        end: Offset,
        #[arg(key, optional)]
        begin: Offset,
        /// The log does not have the master's epoch yet.
        #[arg(key, optional)]
        uncut: bool,
    },
    /// Brings the next update. In it the groups in `commit` get the offset that `needs` names.
    Answer {
        #[arg(key, optional)]
        needs: Offset,
        #[arg(key, optional)]
        commit: String,
        #[arg(key, optional)]
        snapshot: bool,
        #[arg(key, optional)]
        reset: bool,
        #[arg(key, optional)]
        settings: bool,
        /// Where the topic `D` was deleted.
        #[arg(key, optional)]
        deleted: Offset,
        /// So many further updates without edits.
        #[arg(key, optional)]
        empty: usize,
    },
    /// The master has nothing new.
    Idle,
    Sleep(Millis),
}

#[derive(Default)]
struct Stage {
    follower: Follower,
    progress: Progress,
    version: SyncVersion,
    log: Log,
    now: Millis,
}

impl goldenscript::Runner for Stage {
    type Command = Step;

    fn run(&mut self, step: &Step, _: &goldenscript::Context) -> Result<String, Box<dyn Error>> {
        let input = match *step {
            Step::Log { end, begin, uncut } => {
                self.log = Log { begin, end, has_masters_epoch: !uncut };
                Input::Woken
            }
            Step::Sleep(ms) => {
                self.now += ms;
                Input::Woken
            }
            Step::Idle => Input::Answer(self.version, Box::default()),
            Step::Answer { needs, ref commit, snapshot, reset, settings, deleted, empty } => {
                self.version.settings += u64::from(settings);
                self.version.offsets += 1;
                let mut updates = vec![Arc::new(Update { needs, edits: edits(commit, needs, snapshot, reset) })];
                updates.resize(1 + empty, Arc::default());
                let body = SyncBody {
                    updates: Some(updates),
                    topics: settings.then(Default::default),
                    log_end: settings.then_some(needs),
                    deleted_topics: (deleted > 0).then(|| ("D".to_owned(), deleted)).into_iter().collect(),
                    ..SyncBody::default()
                };
                Input::Answer(self.version, Box::new(body))
            }
        };
        // Nothing wakes a slave while it polls.
        if matches!(input, Input::Woken) && matches!(self.follower.phase, Phase::Polling) {
            return Ok(String::new());
        }
        let mut outputs = Vec::new();
        let next = match self.follower.step(self.now, self.log, input, &mut outputs) {
            Next::Poll { has, applied, may_be_held } => {
                format!("Poll settings={} received={} applied={applied} held={may_be_held}", has.settings, has.offsets)
            }
            wait => format!("{wait:?}"),
        };
        Ok(outputs.into_iter().map(|output| self.carry_out(output)).chain([next]).map(|line| line + "\n").collect())
    }
}

impl Stage {
    fn carry_out(&mut self, output: Output) -> String {
        let Output::Apply { settings, updates } = output else { return format!("{output:?}") };
        updates.iter().flat_map(|update| &update.edits).for_each(|edit| self.progress.apply(edit));
        let offsets = self.progress.offsets().all().into_iter().map(|(key, queues)| format!(" {key}={}", queues[&0]));
        format!("Apply{}, has{}", if settings.is_some() { " settings" } else { "" }, offsets.collect::<String>())
    }
}

fn edits(groups: &str, offset: i64, is_snapshot: bool, is_reset: bool) -> Vec<Edit> {
    let mut master = Progress::default();
    for group in groups.split_whitespace() {
        match is_reset {
            true => master.reset(group, "T", 0, offset),
            false => _ = master.commit(group, "T", 0, offset),
        }
    }
    let snapshot: Box<OffsetFile> = Box::new(master.to_file());
    if is_snapshot { vec![Edit::Snapshot(snapshot)] } else { master.take_edits() }
}
