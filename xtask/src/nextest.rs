//! Runs the test programs of several builds in one run of cargo-nextest, so that one scheduler knows them all.

use crate::cargo::{self, output};
use crate::report::Report;
use crate::target_folder;
use anyhow::{Context, ensure};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::process::Command;

const VERSION: &str = "0.9.132";
/// Tests with real processes mostly wait, so each core has this many of nextest's slots.
const SLOTS_PER_CORE: usize = 2;

/// The names of the tests, by nextest's name of their program.
pub type Tests = BTreeMap<String, BTreeSet<String>>;

/// Built test programs.
pub struct Programs {
    nextest: PathBuf,
    /// Has the descriptions of the programs and of the workspace.
    folder: PathBuf,
}

impl Programs {
    /// Each of `builds` has arguments of `cargo test`, separated by blanks.
    pub fn build(builds: &[String]) -> anyhow::Result<Programs> {
        let found = output(Command::new("sh").args(["scripts/tool.sh", "cargo-nextest", VERSION]))?;
        let programs = Programs { nextest: found.trim().into(), folder: target_folder().join("nextest") };
        let mut merged = Value::Null;
        for build in builds {
            let mut list = programs.command("list");
            list.args(["--list-type", "binaries-only", "--message-format", "json"]).args(build.split(' '));
            let mut built: Value = serde_json::from_str(&output(&mut list)?)?;
            match (merged.get_mut("rust-binaries"), built.get_mut("rust-binaries")) {
                (Some(Value::Object(all)), Some(Value::Object(more))) => all.append(more),
                _ => merged = built,
            }
        }
        let workspace = output(&mut cargo::command("metadata --format-version 1 --no-deps"))?;
        std::fs::create_dir_all(&programs.folder)?;
        std::fs::write(programs.folder.join("programs.json"), merged.to_string())?;
        std::fs::write(programs.folder.join("workspace.json"), workspace)?;
        Ok(programs)
    }

    pub fn tests(&self) -> anyhow::Result<Tests> {
        let listed = output(self.on_built_programs("list").args(["--message-format", "json"]))?;
        let listed: Value = serde_json::from_str(&listed)?;
        let suites = listed["rust-suites"].as_object().context("nextest lists no programs")?;
        let names = |suite: &Value| {
            suite["testcases"].as_object().into_iter().flat_map(|cases| cases.keys()).cloned().collect()
        };
        Ok(suites.iter().map(|(program, suite)| (program.clone(), names(suite))).collect())
    }

    /// Runs the tests that `arguments` choose, and prints the report. `make_target` can repeat one of them.
    pub fn run(&self, make_target: &'static str, arguments: &[&str]) -> anyhow::Result<()> {
        let junit = self.folder.join("default/junit.xml");
        let _or_there_was_no_run = std::fs::remove_file(&junit);
        let slots = SLOTS_PER_CORE * std::thread::available_parallelism().map_or(1, usize::from);
        let mut run = self.on_built_programs("run");
        run.args(["--test-threads", &slots.to_string()]).args(arguments).env("BATON_FUZZ_MINUTES", "0.05");
        let status = run.status().context("cannot start nextest")?;
        let written = std::fs::read_to_string(&junit).context("nextest has written no report")?;
        let report = Report::read(&written, make_target)?;
        print!("{report}");
        ensure!(status.success(), "Tests have failed. {} has all their output.", junit.display());
        let may_skip = std::env::var_os("BATON_SKIPS_FAIL").is_none();
        ensure!(may_skip || !report.has_skips(), "Tests were skipped, which BATON_SKIPS_FAIL forbids.");
        Ok(())
    }

    fn command(&self, verb: &str) -> Command {
        let mut command = Command::new(&self.nextest);
        command.args(["nextest", verb]).env_remove("MAKEFLAGS");
        command
    }

    fn on_built_programs(&self, verb: &str) -> Command {
        let mut command = self.command(verb);
        command.arg("--binaries-metadata").arg(self.folder.join("programs.json"));
        command.arg("--cargo-metadata").arg(self.folder.join("workspace.json"));
        command
    }
}
