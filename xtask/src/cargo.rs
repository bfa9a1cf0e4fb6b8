//! Command lines of cargo that share their compiled crates.

use anyhow::{Context, ensure};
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

/// Returns what a command prints. Its errors go to ours.
pub fn output(command: &mut Command) -> anyhow::Result<String> {
    let ended = command.stderr(Stdio::inherit()).output();
    let ended = ended.with_context(|| format!("cannot start {}", command.get_program().display()))?;
    let printed = String::from_utf8(ended.stdout)?;
    ensure!(ended.status.success(), "{printed}`{}` has failed ({})", describe(command), ended.status);
    Ok(printed)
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
        let config: DocumentMut = std::fs::read_to_string(OPTIMIZED).context(OPTIMIZED)?.parse().context(OPTIMIZED)?;
        let listed = config["profile"]["dev"]["package"].as_table().context("no optimized packages")?;
        Ok(Packages { core: listed.iter().map(|it| it.0.to_owned()).filter(|it| it != "baton-sim").collect() })
    }

    /// Arguments that choose the core. Its own tests are not optimized, because that would take minutes.
    pub fn core(&self) -> String {
        format!("-p {}", self.core.join(" -p "))
    }

    /// Arguments that choose all other packages. With fewer of them the features would differ, and cargo would optimize
    /// the core again.
    pub fn others(&self) -> String {
        format!("--config {OPTIMIZED} --workspace --exclude {}", self.core.join(" --exclude "))
    }
}
