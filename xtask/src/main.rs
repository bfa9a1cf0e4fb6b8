//! The targets of the Makefile that are more than a command or two. It runs in the workspace's folder.

mod cargo;
mod failures;
mod nextest;
mod report;
mod testing;
mod tiers;

use anyhow::bail;
use cargo::{Packages, run};
use std::path::PathBuf;
use std::process::{Command, ExitCode};

/// The targets in `fuzz/fuzz_targets`.
const FUZZ_TARGETS: [&str; 8] =
    ["remoting", "grpc", "headers", "ha_packets", "records", "log", "files", "configuration"];

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match dispatch(&arguments.iter().map(String::as_str).collect::<Vec<_>>()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn dispatch(arguments: &[&str]) -> anyhow::Result<()> {
    match arguments {
        ["lint"] => testing::lint(),
        ["check"] => testing::check(),
        ["test", ""] => testing::first_tier(),
        ["test", name] => testing::named(name),
        ["second-tier"] => testing::second_tier(),
        ["interop-long", name] => testing::long_interop(name),
        ["optimized", rest @ ..] => run(optimized_tests()?.args(rest)),
        ["mutants"] => mutants(),
        ["fuzz", minutes] => fuzz(minutes),
        _ => bail!(
            "usage: xtask lint | check | test NAME | second-tier | interop-long NAME | mutants | fuzz MINUTES | \
             optimized ARGUMENTS_OF_CARGO_TEST"
        ),
    }
}

fn optimized_tests() -> anyhow::Result<Command> {
    Ok(cargo::command(&format!("test {}", Packages::read()?.others())))
}

fn target_folder() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").unwrap_or("target".into()).into()
}

/// Prints only the table on stdout, also if a bug was missed, because then it is needed most.
fn mutants() -> anyhow::Result<()> {
    let table = std::path::absolute(target_folder().join("mutants.txt"))?;
    std::fs::write(&table, "")?;
    let mut test = optimized_tests()?;
    test.args(["--test", "sim", "planted", "--", "--nocapture"]).env("BATON_SIM_TABLE", &table);
    let outcome = run(test.stdout(std::io::stderr()));
    print!("{}", std::fs::read_to_string(table)?);
    outcome
}

/// Uses libFuzzer if cargo-fuzz and a nightly compiler are installed, else the mutations of `make test`.
fn fuzz(minutes: &str) -> anyhow::Result<()> {
    let cargo_fuzz = |arguments: &[&str]| {
        let mut command = Command::new("cargo");
        command.args(["+nightly", "fuzz"]).args(arguments);
        command
    };
    if !cargo_fuzz(&["--version"]).output().is_ok_and(|it| it.status.success()) {
        println!(
            "Without libFuzzer: install it with 'rustup toolchain install nightly' and 'cargo install cargo-fuzz' for \
             a fuzzer that sees the code."
        );
        let mut test = cargo::command("test --profile optimized-tests -p baton-tests --test fuzz -- --nocapture");
        return run(test.env("BATON_FUZZ_MINUTES", minutes));
    }
    let Ok(minutes) = minutes.parse::<f64>() else { bail!("MINUTES={minutes}: want a number") };
    let time = format!("-max_total_time={}", (minutes * 60.0).ceil());
    FUZZ_TARGETS.into_iter().try_for_each(|target| {
        let (found, corpus) = (format!("fuzz/found/{target}"), format!("fuzz/corpus/{target}"));
        std::fs::create_dir_all(&found)?;
        run(&mut cargo_fuzz(&["run", target, &found, &corpus, "--", &time, "-max_len=65536"]))
    })
}
