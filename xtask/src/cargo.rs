//! Command lines of cargo that share their compiled crates, and the test programs that they build.

use anyhow::{Context, ensure};
use serde_json::Value;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use toml_edit::DocumentMut;

const OPTIMIZED: &str = "tests/optimized.toml";

/// `line` has the arguments, separated by blanks.
pub fn command(line: &str) -> Command {
    let mut command = Command::new("cargo");
    // Otherwise cargo would take the jobs of make for its own limit.
    command.args(line.split(' ')).env_remove("MAKEFLAGS");
    command
}

pub fn format() -> Command {
    command("fmt --all --check")
}

pub fn clippy() -> Command {
    command("clippy --workspace --all-targets -- -D warnings")
}

pub fn run(command: &mut Command) -> anyhow::Result<()> {
    let status = command.status().with_context(|| format!("cannot start {}", command.get_program().display()))?;
    ensure!(status.success(), "`{}` has failed ({status})", describe(command));
    Ok(())
}

fn describe(command: &Command) -> String {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    words.map(|it| it.to_string_lossy()).collect::<Vec<_>>().join(" ")
}

/// The packages of the workspace, in two parts.
pub struct Packages {
    /// The crates that the simulation and the servers under test share in an optimized build.
    core: Vec<String>,
}

impl Packages {
    pub fn read() -> anyhow::Result<Packages> {
        let config = manifest(OPTIMIZED)?;
        let listed = config["profile"]["dev"]["package"].as_table().context("no optimized packages")?;
        Ok(Packages { core: listed.iter().map(|it| it.0.to_owned()).filter(|it| it != "baton-sim").collect() })
    }

    /// Runs the core's own tests. They are not optimized, because that would take minutes.
    pub fn core_tests(&self) -> Command {
        let mut command = command("test");
        command.args(self.core.iter().flat_map(|it| ["-p", it]));
        command
    }

    /// A command for all other packages. With fewer of them the features would differ, and cargo would optimize the
    /// core again.
    pub fn others(&self, verb: &str) -> Command {
        let mut command = command(&format!("{verb} --config {OPTIMIZED} --workspace"));
        command.args(self.core.iter().flat_map(|it| ["--exclude", it]));
        command
    }
}

/// The names of the test programs of the package baton-tests.
pub fn suites() -> anyhow::Result<Vec<String>> {
    let manifest = manifest("tests/Cargo.toml")?;
    let tests = manifest["test"].as_array_of_tables().context("tests/Cargo.toml has no [[test]]")?;
    Ok(tests.iter().filter_map(|it| it["name"].as_str()).map(str::to_owned).collect())
}

fn manifest(path: &str) -> anyhow::Result<DocumentMut> {
    std::fs::read_to_string(path).with_context(|| path.to_owned())?.parse().with_context(|| path.to_owned())
}

/// A built test program. It runs without cargo, so it does not wait while cargo builds others.
pub struct TestProgram {
    pub name: String,
    path: PathBuf,
    package: PathBuf,
}

impl TestProgram {
    /// Runs a command that builds, and returns the test programs among its results.
    pub fn build(command: &mut Command) -> anyhow::Result<Vec<TestProgram>> {
        let built = command.arg("--message-format=json-render-diagnostics").stderr(Stdio::inherit()).output()?;
        ensure!(built.status.success(), "`{}` has failed ({})", describe(command), built.status);
        let messages = built.stdout.split(|it| *it == b'\n').filter_map(|it| serde_json::from_slice(it).ok());
        Ok(messages.filter_map(|it| TestProgram::of(&it)).collect())
    }

    fn of(artifact: &Value) -> Option<TestProgram> {
        let path = artifact["executable"].as_str().filter(|_| artifact["profile"]["test"] == true)?.into();
        let package = PathBuf::from(artifact["manifest_path"].as_str()?).parent()?.to_owned();
        Some(TestProgram { name: artifact["target"]["name"].as_str()?.to_owned(), path, package })
    }

    pub fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        command.current_dir(&self.package).env("CARGO_MANIFEST_DIR", &self.package).env_remove("MAKEFLAGS");
        command
    }
}
