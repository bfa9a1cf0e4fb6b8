//! One process of a cluster. The test can end it and start it again.

use crate::interposed::Interposed;
use crate::java::JAVA_TIMEOUT;
use crate::netns::Network;
use crate::process::{Process, binary, written};
use crate::volatile_disk::VolatileDisk;
use crate::{TIMEOUT, holds_within, started_again};
use std::cell::Cell;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;

/// A process, and what is needed to start it again.
pub struct Node {
    pub name: String,
    /// The address at which it serves.
    pub address: String,
    /// Its working directory, with its configuration, log and store.
    pub folder: PathBuf,
    /// Returns the command without the configuration file.
    program: Box<dyn Fn() -> Command>,
    /// Whether the program is one of RocketMQ's.
    pub(crate) is_jvm: bool,
    arguments: Vec<&'static str>,
    boot_line: &'static str,
    process: Option<Process>,
    /// Where the output of the last run begins.
    log_start: u64,
    /// Whether the last run has printed its boot line. Then its output need not be searched again.
    booted: Cell<bool>,
    interposed: Option<Interposed>,
    /// Behind `process`, so that the process ends first.
    disk: Option<VolatileDisk>,
    /// The network on which the process has a host with its own name.
    pub(super) network: Option<Arc<Network>>,
}

impl Node {
    /// Writes the configuration file without starting the process.
    pub fn new(root: &Path, name: &str, program: &'static str, address: &str, config: &str) -> Node {
        let folder = root.join(name);
        std::fs::create_dir_all(&folder).expect("node folder");
        std::fs::write(folder.join("node.conf"), config).expect("node configuration");
        let boot_line = match program {
            "mqcontroller" => "The Controller Server boot success.",
            "mqnamesrv" => "The Name Server boot success.",
            _ => "The broker[",
        };
        let program = Box::new(move || Command::new(binary(program)));
        Node {
            name: name.to_owned(),
            address: address.to_owned(),
            folder,
            program,
            is_jvm: false,
            arguments: Vec::new(),
            boot_line,
            process: None,
            log_start: 0,
            booted: Cell::new(false),
            interposed: None,
            disk: None,
            network: None,
        }
    }

    /// Makes the process run on the host with its own name.
    pub(super) fn on(mut self, network: Option<&Arc<Network>>, program: &'static str) -> Node {
        self.network = network.cloned();
        let on_host = self.on_host();
        self.run_with(move || on_host(&binary(program)));
        self
    }

    /// Returns a function that runs a program on this node's host.
    pub fn on_host(&self) -> impl Fn(&Path) -> Command + use<> {
        let (network, name) = (self.network.clone(), self.name.clone());
        move |program| network.as_ref().map_or_else(|| Command::new(program), |it| it.command(&name, program))
    }

    /// Whether the process has ended without being stopped.
    pub fn has_ended_by_itself(&mut self) -> bool {
        self.process.as_mut().is_some_and(|it| it.has_ended().is_some())
    }

    /// Makes another program run here from the next start on, with the same configuration, folder and boot line.
    pub fn run_with(&mut self, program: impl Fn() -> Command + 'static) {
        (self.program, self.is_jvm) = (Box::new(program), false);
    }

    /// Adds an argument from the next start on.
    pub fn extend_program(&mut self, argument: &'static str) {
        self.arguments.push(argument);
    }

    pub fn arguments(&self) -> &[&'static str] {
        &self.arguments
    }

    pub fn config(&self) -> PathBuf {
        self.folder.join("node.conf")
    }

    /// Writes `key=value` lines into the configuration file, in place of those with the same keys.
    pub fn set_keys(&self, keys: &[&str]) {
        let file = std::fs::read_to_string(self.config()).expect("node configuration");
        let kept = file.lines().filter(|line| keys.iter().all(|it| it.split('=').next() != line.split('=').next()));
        let lines: Vec<_> = kept.chain(keys.iter().copied()).collect();
        std::fs::write(self.config(), lines.join("\n") + "\n").expect("room for a file");
    }

    /// Starts the process without waiting for it.
    pub fn launch(&mut self) {
        assert!(self.process.is_none(), "{} runs already", self.name);
        let mut command = (self.program)();
        command.args(&self.arguments).arg("-c").arg(self.config()).current_dir(&self.folder);
        // The user's own settings must not reach the processes.
        command
            .env_remove("NAMESRV_ADDR")
            .env_remove("ROCKETMQ_HOME")
            .env("HOME", &self.folder)
            .env("RUST_BACKTRACE", "1");
        if let Some(interposed) = &self.interposed {
            interposed.preload_into(&mut command);
        }
        self.log_start = self.log_length();
        self.booted.set(false);
        self.process = Some(Process::start(&self.name, command, &self.log()));
    }

    /// Lets the test change the process's clock and disk from the next start on.
    pub fn interpose(&mut self) {
        self.interposed = Some(Interposed::new(&self.folder, &self.store()));
    }

    #[track_caller]
    pub fn interposed(&self) -> &Interposed {
        self.interposed.as_ref().unwrap_or_else(|| panic!("{} was started as it is", self.name))
    }

    /// Puts the store, which must not exist yet, on a disk that can lose its power. Returns `None`, after a warning, if
    /// the machine does not allow that.
    pub fn use_volatile_disk(&mut self) -> Option<()> {
        self.disk = Some(VolatileDisk::at(&self.store())?);
        Some(())
    }

    /// Kills the process, and leaves its store as a host finds it after a power failure.
    #[track_caller]
    pub fn cut_power(&mut self) {
        self.kill();
        self.disk.as_ref().unwrap_or_else(|| panic!("{} has no volatile disk", self.name)).cut_power();
        // A broker notices a restart of its host by the kernel's boot id, which a test cannot change.
        let (noted, current) = (self.store().join("hostBootId"), "/proc/sys/kernel/random/boot_id");
        if std::fs::read(&noted).is_ok_and(|it| it == std::fs::read(current).expect("the kernel's boot id")) {
            std::fs::write(noted, "an earlier boot").expect("room for a file");
            self.sync_store();
        }
    }

    /// Keeps a power cut from undoing what the test has changed in the store.
    pub fn sync_store(&self) {
        self.disk.iter().for_each(VolatileDisk::sync);
    }

    /// Empties the store of a process that has ended.
    #[track_caller]
    pub fn wipe(&self) {
        match &self.disk {
            Some(disk) => disk.wipe(),
            None => std::fs::remove_dir_all(self.store()).expect("a store"),
        }
    }

    /// The file with the output of all runs.
    pub fn log(&self) -> PathBuf {
        self.folder.join("output.log")
    }

    pub fn log_length(&self) -> u64 {
        std::fs::metadata(self.log()).map_or(0, |it| it.len())
    }

    #[track_caller]
    pub fn wait_booted(&mut self) {
        // On a busy machine RocketMQ's broker has been seen to stay silent after a restart. It is not under test.
        if self.is_jvm && !holds_within(JAVA_TIMEOUT, || self.has_booted() || self.has_ended_by_itself()) {
            started_again(&format!("RocketMQ's {} has not started in {JAVA_TIMEOUT:?}", self.name));
            self.kill();
            self.launch();
        }
        let (boot_line, within) = (self.boot_line, if self.is_jvm { JAVA_TIMEOUT } else { TIMEOUT });
        self.process().wait_for_output(boot_line, within);
    }

    /// Whether the last run has printed that it serves.
    pub fn has_booted(&self) -> bool {
        if !self.booted.get() {
            self.booted.set(self.output().contains(self.boot_line));
        }
        self.booted.get()
    }

    #[track_caller]
    pub fn start(&mut self) {
        self.launch();
        self.wait_booted();
    }

    #[track_caller]
    pub fn process(&mut self) -> &mut Process {
        let name = &self.name;
        self.process.as_mut().unwrap_or_else(|| panic!("{name} does not run"))
    }

    pub fn runs(&self) -> bool {
        self.process.is_some()
    }

    /// Sends SIGKILL.
    #[track_caller]
    pub fn kill(&mut self) {
        self.process().kill();
        self.process = None;
    }

    #[track_caller]
    pub fn pause(&mut self) {
        self.process().pause();
    }

    #[track_caller]
    pub fn resume(&mut self) {
        self.process().resume();
    }

    /// Sends SIGTERM, and returns the exit status.
    #[track_caller]
    pub fn stop(&mut self) -> ExitStatus {
        let status = self.process().terminate(TIMEOUT);
        self.process = None;
        status
    }

    /// Returns the output of the last run, even if it has ended.
    pub fn output(&self) -> String {
        written(&self.log(), self.log_start)
    }

    /// Where a broker listens for its slaves.
    pub fn replication_address(&self) -> SocketAddr {
        let config = std::fs::read_to_string(self.config()).expect("configuration");
        let port = config.lines().find_map(|it| it.strip_prefix("haListenPort=")).expect("haListenPort");
        SocketAddr::from(([127, 0, 0, 1], port.parse().expect("a port")))
    }

    pub fn store(&self) -> PathBuf {
        self.folder.join("store")
    }

    pub fn commit_log(&self) -> PathBuf {
        self.store().join("commitlog")
    }
}

/// Cuts the power of these hosts at one moment.
#[track_caller]
pub fn cut_power_together(mut nodes: Vec<&mut Node>) {
    nodes.iter_mut().for_each(|node| node.process().begin_pause());
    nodes.into_iter().for_each(Node::cut_power);
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a shell that prints `text` in place of the program.
    fn says(node: &mut Node, text: &'static str) {
        node.run_with(move || {
            let mut shell = Command::new("sh");
            shell.arg("-c").arg(format!("echo '{text}'; exec sleep 600"));
            shell
        });
        node.launch();
        node.process().wait_for_output(text, TIMEOUT);
    }

    #[test]
    fn what_the_last_run_has_written_is_there_when_it_has_ended() {
        let root = tempfile::tempdir().expect("temporary folder");
        let mut node = Node::new(root.path(), "one", "mqnamesrv", "127.0.0.1:1", "");
        assert!(node.output().is_empty() && !node.has_booted());
        says(&mut node, "The Name Server boot success.");
        assert!(node.has_booted());
        node.kill();
        assert_eq!(node.output(), "The Name Server boot success.\n");
        says(&mut node, "something else");
        assert!(!node.has_booted());
        node.kill();
        assert_eq!(node.output(), "something else\n");
    }
}
