//! Starts the drivers of RocketMQ's remoting clients.

use super::{Driver, Library, compile, java_options, java_options_with};
use crate::java::{QUIET_LOGGING, class_path, fetch_libraries};
use crate::{go, skipped};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

/// Its Netty was made for Java 8, and needs this option in later ones.
const OLDEST_JAVA_MAIN: [&str; 2] = ["--add-opens=java.base/java.nio=ALL-UNNAMED", "RemotingDriver"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remoting {
    /// Java's client 5.5.0.
    Java,
    /// Java's client 4.3.0. It names no broker set in its requests, and uses the VIP channel.
    OldestJava,
    Go,
}

impl Remoting {
    /// Returns `None`, after a warning, if this machine cannot have the client.
    pub fn driver(self) -> Option<Arc<Driver>> {
        let started = match self {
            Remoting::Java => class_path().map(|classes| {
                self.spawn(Path::new("java"), |home| {
                    let main = [QUIET_LOGGING, "Launcher", "NewestRemotingDriver"].map(str::to_owned);
                    [java_options_with(classes, home), main.to_vec()].concat()
                })
            }),
            Remoting::OldestJava => install_oldest_java().map(|folder| {
                self.spawn(Path::new("java"), |home| {
                    [java_options(&folder, home), OLDEST_JAVA_MAIN.map(str::to_owned).to_vec()].concat()
                })
            }),
            Remoting::Go => go::program().map(|program| self.spawn(&program, |_| Vec::new())),
        };
        started.inspect_err(|why| skipped(&format!("what needs the client {self:?} did not run: {why}"))).ok()
    }

    fn spawn(self, program: &Path, arguments_in: impl FnOnce(&Path) -> Vec<String>) -> Arc<Driver> {
        Driver::spawn(Library::Remoting(self), |home| {
            let mut command = Command::new(program);
            command.args(arguments_in(home)).env("HOME", home).env_remove("NAMESRV_ADDR").current_dir(home);
            command
        })
    }
}

fn install_oldest_java() -> Result<PathBuf, String> {
    let programs = Path::new(env!("CARGO_MANIFEST_DIR")).join("interop/java");
    let pom = programs.join("oldest/pom.xml");
    let source = programs.join("RemotingDriver.java");
    Library::Remoting(Remoting::OldestJava).cached(&[&pom, &source], |folder| {
        fetch_libraries(&pom, folder)?;
        compile(Command::new("javac").current_dir(folder).args(["-proc:none", "-cp", "*", "-d", "."]).arg(&source));
        Ok(())
    })
}
