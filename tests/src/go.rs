//! Builds and runs an application with RocketMQ's Go client.

use crate::java::{locked, succeeds};
use crate::process::Process;
use crate::skipped;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The program in `tests/interop/go`, ready to run.
pub struct Go {
    program: PathBuf,
    logs: tempfile::TempDir,
}

impl Go {
    /// Returns `None`, after a warning, if there is no Go, or if the client is neither cached nor can be fetched.
    pub fn find() -> Option<Go> {
        match program() {
            Ok(program) => {
                let logs = tempfile::Builder::new().prefix("baton-go-").tempdir().expect("temporary folder");
                Some(Go { program, logs })
            }
            Err(why) => {
                skipped(&format!("no Go client here, so what needs one did not run: {why}"));
                None
            }
        }
    }

    /// Starts one of the program's cases, which reads commands from its standard input.
    pub fn start_told(&self, nameservers: &str, topic: &str, case: &str) -> Process {
        let mut command = Command::new(&self.program);
        command.args([nameservers, topic, case]).env("HOME", self.logs.path());
        Process::start_told(case, command, &self.logs.path().join(format!("{case}.log")))
    }
}

pub(crate) fn program() -> Result<PathBuf, String> {
    static PROGRAM: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    PROGRAM.get_or_init(build).clone()
}

/// Panics if the program does not compile. That is an error in the test, and no reason to skip it.
fn build() -> Result<PathBuf, String> {
    let go = |arguments: &[&str]| {
        let mut command = Command::new("go");
        command.args(arguments).current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("interop/go"));
        command
    };
    succeeds(&mut go(&["mod", "download"]))?;
    let program = std::env::current_exe().expect("the running test has a path").with_file_name("go-client");
    let _lock = locked(&program.with_extension("lock"))?;
    let mut build = go(&["build", "-o"]);
    succeeds(build.arg(&program)).unwrap_or_else(|error| panic!("tests/interop/go: {error}"));
    Ok(program)
}
