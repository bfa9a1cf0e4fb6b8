//! The order in which `make test` and `make check` build and run, so that no core is idle.
//!
//! ```text
//! format ─▶ build servers and suites ─┬─ chaos, interop
//!                                     ├─ the other suites
//!                                     └─ build the rest ─┬─ simulation, model
//!                                                        └─ the crates' tests, clippy
//! ```
//! The suites of real processes mostly wait, so everything else is built and run beside them.

use crate::cargo::{self, Packages, TestProgram, run};
use crate::{failures, target_folder};
use anyhow::{Context, ensure};
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

const LONG_SUITES: [&str; 2] = ["chaos", "interop"];

pub fn test() -> anyhow::Result<()> {
    run(&mut cargo::format())?;
    let (packages, suites) = (Packages::read()?, cargo::suites()?);
    let mut build = packages.others("build");
    build.args(["--lib", "--bins"]).args(suites.iter().flat_map(|it| ["--test", it]));
    let mut programs = TestProgram::build(&mut build)?;
    ensure!(programs.len() == suites.len(), "{} of {} suites were built", programs.len(), suites.len());
    programs.sort_by(|a, b| a.name.cmp(&b.name));
    let (long, short): (Vec<_>, Vec<_>) = programs.iter().partition(|it| LONG_SUITES.contains(&&*it.name));

    let logs = ["long-suites", "short-suites", "simulation", "crates"].map(Log::create);
    let logs = logs.into_iter().collect::<anyhow::Result<Vec<_>>>()?;
    let [long_log, short_log, simulation_log, crates_log] = &logs[..] else { unreachable!("there are four") };
    println!("Only the long suites print here at once. The others write to {}.", log_folder().display());
    let has_passed = all_pass([
        &|| count_failures(long.iter().map(|it| long_log.show(&mut clusters(it.command())))) == 0,
        &|| {
            let briefly = |it: &&TestProgram| short_log.keep(clusters(it.command()).env("BATON_FUZZ_MINUTES", "0.05"));
            count_failures(short.iter().map(briefly)) == 0
        },
        &|| the_rest(&packages, simulation_log, crates_log),
    ]);
    finish(has_passed, &logs[1..], &logs)
}

/// Builds and runs all that needs no cluster. Returns whether it has passed.
fn the_rest(packages: &Packages, simulation: &Log, crates: &Log) -> bool {
    let others = |line: &str| with(packages.others("test"), line);
    simulation.keep(&mut beside(others("--lib --bins --test sim --test model --no-run")))
        && crates.keep(&mut beside(with(packages.core_tests(), "--no-run")))
        && all_pass([&|| simulation.keep(&mut beside(others("--test sim --test model --no-fail-fast"))), &|| {
            let commands = [
                clusters(with(packages.core_tests(), "--no-fail-fast")),
                clusters(others("--lib --bins --no-fail-fast")),
                others("--doc --exclude baton-preload"),
                beside(cargo::clippy()),
            ];
            count_failures(commands.into_iter().map(|mut it| crates.keep(&mut it))) == 0
        }])
}

/// Format, clippy, tidy and the crates' own tests.
pub fn check() -> anyhow::Result<()> {
    run(&mut cargo::format())?;
    let mut build = cargo::command("test --workspace --exclude baton-sim --no-run --lib --bins --test tidy");
    let programs = Mutex::new(TestProgram::build(build.args(["--test", "planted"]))?);
    let logs = [Log::create("check-1")?, Log::create("check-2")?, Log::create("check-3")?];
    // Some of these tests wait for timeouts, so several programs run at a time.
    let next = || programs.lock().expect("no thread panics").pop();
    let work = |log: &Log| count_failures(std::iter::from_fn(next).map(|it| log.keep(it.command().arg("-q")))) == 0;
    let has_passed =
        all_pass([&|| work(&logs[0]), &|| work(&logs[1]), &|| logs[2].keep(&mut cargo::clippy()) & work(&logs[2])]);
    finish(has_passed, &logs, &logs)
}

/// Prints the logs that were not shown yet, and after a failure its reasons from all logs.
fn finish(has_passed: bool, unshown: &[Log], all: &[Log]) -> anyhow::Result<()> {
    unshown.iter().for_each(|it| print!("{}", it.text()));
    if !has_passed {
        all.iter().for_each(|it| print!("{}", failures::reasons(&it.text())));
    }
    ensure!(has_passed, "Tests or lints have failed. Look for FAILED and error in {}.", log_folder().display());
    Ok(())
}

/// Runs each job to its end on a thread of its own.
fn all_pass<const N: usize>(jobs: [&(dyn Fn() -> bool + Sync); N]) -> bool {
    std::thread::scope(|scope| {
        let running = jobs.map(|it| scope.spawn(it));
        count_failures(running.into_iter().map(|it| it.join().unwrap_or(false))) == 0
    })
}

/// Unlike `all`, this goes on after a failure.
fn count_failures(outcomes: impl Iterator<Item = bool>) -> usize {
    outcomes.filter(|has_passed| !has_passed).count()
}

fn with(mut command: Command, line: &str) -> Command {
    command.args(line.split(' '));
    command
}

/// The tests' clusters mostly wait, so three of them fit on two cores.
fn clusters(mut command: Command) -> Command {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    command.env("RUST_TEST_THREADS", cores.max(3).to_string());
    command
}

/// What only computes must not delay the processes under test. With a still lower priority they would starve it.
fn beside(command: Command) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "5"]).arg(command.get_program()).args(command.get_args()).env_remove("MAKEFLAGS");
    nice
}

fn log_folder() -> PathBuf {
    target_folder().join("test-logs")
}

/// The output of one job.
struct Log {
    path: PathBuf,
    file: File,
}

impl Log {
    fn create(name: &str) -> anyhow::Result<Log> {
        let path = log_folder().join(name).with_extension("log");
        let file = std::fs::create_dir_all(log_folder()).and_then(|()| File::create(&path));
        Ok(Log { file: file.with_context(|| path.display().to_string())?, path })
    }

    fn text(&self) -> String {
        String::from_utf8_lossy(&std::fs::read(&self.path).unwrap_or_default()).into_owned()
    }

    /// Runs a command with its output in this log. Returns whether it has passed.
    fn keep(&self, command: &mut Command) -> bool {
        self.note(command, |it| run(it.stdout(self.file.try_clone()?).stderr(self.file.try_clone()?)))
    }

    /// Does the same, and prints each line at once.
    fn show(&self, command: &mut Command) -> bool {
        self.note(command, |command| {
            let (output, input) = std::io::pipe()?;
            let mut child = command.stdout(input.try_clone()?).stderr(input).spawn()?;
            // The command has copies of the pipe's input, which would keep it open.
            command.stdout(std::process::Stdio::null()).stderr(std::process::Stdio::null());
            for line in BufReader::new(output).split(b'\n') {
                let line = String::from_utf8_lossy(&line?).into_owned();
                println!("{line}");
                writeln!(&self.file, "{line}")?;
            }
            let status = child.wait()?;
            ensure!(status.success(), "{} has failed ({status})", command.get_program().display());
            Ok(())
        })
    }

    /// Writes down which program runs, and why it has failed.
    fn note(&self, command: &mut Command, run: impl FnOnce(&mut Command) -> anyhow::Result<()>) -> bool {
        let program = Path::new(command.get_program()).file_name().unwrap_or_default().to_owned();
        let outcome =
            writeln!(&self.file, "Running {}", program.display()).map_err(Into::into).and_then(|()| run(command));
        outcome.inspect_err(|why| drop(writeln!(&self.file, "error: {why:#}"))).is_ok()
    }
}
