//! Runs an application with RocketMQ's C++ client, by way of the Python package that contains the compiled client.

use crate::java::{cached, succeeds};
use crate::process::Process;
use crate::{loudly, skipped};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The program in `tests/interop/cpp`, ready to run.
pub struct Cpp {
    packages: PathBuf,
    logs: tempfile::TempDir,
}

impl Cpp {
    /// Returns `None`, after a warning, if there is no Python, or if the package is neither cached nor can be fetched.
    pub fn find() -> Option<Cpp> {
        static PACKAGES: OnceLock<Result<PathBuf, String>> = OnceLock::new();
        let skip = |why: &&String| {
            skipped(&format!("no C++ client here, so what needs one did not run: {why}"));
        };
        let packages = PACKAGES.get_or_init(install).as_ref().inspect_err(skip).ok()?.clone();
        let logs = tempfile::Builder::new().prefix("baton-cpp-").tempdir().expect("temporary folder");
        Some(Cpp { packages, logs })
    }

    /// Starts one of the program's cases, which reads commands from its standard input.
    pub fn start_told(&self, nameservers: &str, topic: &str, case: &str) -> Process {
        let mut command = python(&self.packages);
        command.arg(source("main.py")).args([nameservers, topic, case]).env("HOME", self.logs.path());
        Process::start_told(case, command, &self.logs.path().join(format!("{case}.log")))
    }
}

fn install() -> Result<PathBuf, String> {
    // The folder's name contains a checksum of the list of packages, so a changed list is fetched anew.
    let list = crc32fast::hash(include_bytes!("../interop/cpp/requirements.txt"));
    let packages = cached(&format!("cpp-client-{list:08x}"), |folder| {
        loudly("fetching RocketMQ's C++ client from PyPI");
        let mut pip = Command::new("python3");
        pip.args(["-m", "pip", "install", "--quiet", "--only-binary", ":all:", "--target"]).arg(folder);
        succeeds(pip.arg("--requirement").arg(source("requirements.txt")))
    })?;
    succeeds(python(&packages).args(["-c", "import rocketmq.client"]))?;
    Ok(packages)
}

fn source(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("interop/cpp").join(file)
}

fn python(packages: &Path) -> Command {
    let mut command = Command::new("python3");
    command.env("PYTHONPATH", packages);
    command
}
