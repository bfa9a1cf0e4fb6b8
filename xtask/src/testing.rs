//! `make check`, `make test` and the tests of `make test-long`. Each builds everything first, so that no compiler takes
//! the processor from a test. Then nextest runs the tests as `.config/nextest.toml` says.

use crate::cargo::{self, Packages, output, run};
use crate::nextest::Programs;
use crate::tiers;

/// Format, clippy, tidy and the crates' own tests.
pub fn check() -> anyhow::Result<()> {
    lint()?;
    let targets = "--workspace --exclude baton-sim --lib --bins --test tidy --test planted";
    Programs::build(&[targets.to_owned()])?.run("test", &[])
}

pub fn lint() -> anyhow::Result<()> {
    run(&mut cargo::format())?;
    run(&mut cargo::clippy())
}

pub fn first_tier() -> anyhow::Result<()> {
    lint()?;
    let programs = build()?;
    let filter = tiers::first(&programs.tests()?)?;
    let packages = Packages::read()?;
    // Nextest does not run the examples in comments.
    output(&mut cargo::command(&format!("test -q --doc {}", packages.core())))?;
    output(&mut cargo::command(&format!("test -q --doc {} --exclude baton-preload", packages.others())))?;
    programs.run("test", &["-E", &filter])
}

pub fn second_tier() -> anyhow::Result<()> {
    let programs = build()?;
    let filter = tiers::first(&programs.tests()?)?;
    programs.run("test", &["-E", &format!("not ({filter})")])
}

/// The tests of both tiers whose names contain `name`.
pub fn named(name: &str) -> anyhow::Result<()> {
    build()?.run("test", &["--", name])
}

/// The ignored tests with RocketMQ's programs whose names contain `name`, except for the measurements.
pub fn long_interop(name: &str) -> anyhow::Result<()> {
    let filter = "binary(=interop) and not test(/_figures$/)";
    build()?.run("interop-long", &["--run-ignored", "only", "--success-output", "immediate", "-E", filter, "--", name])
}

fn build() -> anyhow::Result<Programs> {
    let packages = Packages::read()?;
    // The tests start these programs and load a library, which cargo does not know.
    run(&mut cargo::command(&format!("build --lib --bins --tests {}", packages.others())))?;
    Programs::build(&[packages.others(), packages.core()])
}
