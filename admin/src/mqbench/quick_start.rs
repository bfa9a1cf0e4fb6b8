//! Lays out the quick-start cluster of `conf/controller/quick-start`, or the DLedger group of `conf/dledger`, in a
//! folder, and starts and stops its processes.
//!
//! It uses the configuration files of the repository, and replaces only ports and folders. So the demonstration shows
//! what a user gets by hand.

mod process;

pub use process::{Process, serving_below, signal};

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use rustix::process::{Pid, Signal, test_kill_process};
use serde::{Deserialize, Serialize};

pub const BROKER_SET: &str = "broker-a";
/// The number of replicas of each kind.
pub const REPLICAS: usize = 3;
/// A process that has not ended so long after SIGTERM is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

const CONTROLLER_CONF: [&str; REPLICAS] = [
    include_str!("../../conf/controller/quick-start/controller-n0.conf"),
    include_str!("../../conf/controller/quick-start/controller-n1.conf"),
    include_str!("../../conf/controller/quick-start/controller-n2.conf"),
];
const BROKER_CONF: [&str; REPLICAS] = [
    include_str!("../../conf/controller/quick-start/broker-n0.conf"),
    include_str!("../../conf/controller/quick-start/broker-n1.conf"),
    include_str!("../../conf/controller/quick-start/broker-n2.conf"),
];
const DLEDGER_CONF: [&str; REPLICAS] = [
    include_str!("../../conf/dledger/broker-n0.conf"),
    include_str!("../../conf/dledger/broker-n1.conf"),
    include_str!("../../conf/dledger/broker-n2.conf"),
];
const NAMESRV_CONF: &str = include_str!("../../conf/controller/quick-start/namesrv.conf");
const ANY_DISK: &str = "# A trial also runs on a disk that is 90 % full.\ndiskSpaceWarningLevelRatio=100\n";

/// What decides which broker is master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Form {
    /// Three controllers, as in conf/controller/quick-start
    #[default]
    Controllers,
    /// The brokers themselves, as in conf/dledger
    #[value(name = "dledger")]
    DLedger,
}

impl Form {
    /// Returns all processes in the order in which they are started.
    pub fn nodes(self) -> Vec<Node> {
        let has_place = |it: &Node| self == Form::Controllers || !matches!(it, Node::Controller(_));
        Node::all().into_iter().filter(has_place).collect()
    }

    pub fn broker_set(self) -> &'static str {
        match self {
            Form::Controllers => BROKER_SET,
            Form::DLedger => "RaftNode00",
        }
    }

    /// Returns the ports in the files below `conf/`.
    fn default_ports(self) -> Ports {
        match self {
            Form::Controllers => Ports::DEFAULT,
            Form::DLedger => Ports {
                controllers: [40911, 40912, 40913],
                brokers: [30911, 30921, 30931],
                ha: [30912, 30922, 30932],
                ..Ports::DEFAULT
            },
        }
    }
}

/// One process of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Node {
    Namesrv,
    Controller(usize),
    Broker(usize),
}

impl Node {
    /// Returns the processes of all forms in the order in which they are started.
    pub fn all() -> Vec<Node> {
        let controllers = (0..REPLICAS).map(Node::Controller);
        controllers.chain([Node::Namesrv]).chain((0..REPLICAS).map(Node::Broker)).collect()
    }

    pub fn name(self) -> String {
        match self {
            Node::Namesrv => "namesrv".to_owned(),
            Node::Controller(index) => format!("controller-n{index}"),
            Node::Broker(index) => format!("broker-n{index}"),
        }
    }

    pub fn program(self) -> &'static str {
        match self {
            Node::Namesrv => "mqnamesrv",
            Node::Controller(_) => "mqcontroller",
            Node::Broker(_) => "mqbroker",
        }
    }
}

/// The ports of all processes, on 127.0.0.1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ports {
    /// In a DLedger group they are in the brokers' processes.
    pub controllers: [u16; REPLICAS],
    pub namesrv: u16,
    pub brokers: [u16; REPLICAS],
    pub ha: [u16; REPLICAS],
}

impl Ports {
    /// The ports in the files of `conf/controller/quick-start`.
    pub const DEFAULT: Ports = Ports {
        controllers: [9878, 9868, 9858],
        namesrv: 9876,
        brokers: [10911, 10921, 10931],
        ha: [10912, 10922, 10932],
    };

    /// Returns ports that are free at this moment.
    pub fn free() -> std::io::Result<Ports> {
        // All ports are held until the last one is known, so that no port is returned twice.
        let (mut held, mut ports) = (Vec::new(), Vec::<u16>::new());
        while ports.len() < 1 + 3 * REPLICAS {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
            let port = listener.local_addr()?.port();
            // A broker also serves on the port two below its own.
            if ports.iter().all(|it| it.abs_diff(port) != 2) {
                ports.push(port);
            }
            held.push(listener);
        }
        let three = |from: usize| std::array::from_fn(|index| ports[from + index]);
        Ok(Ports { namesrv: ports[0], controllers: three(1), brokers: three(4), ha: three(7) })
    }

    /// Returns the ports that the folder's cluster had before, because its data contain them. A new cluster gets the
    /// default ports, or others if those are taken.
    pub fn of_folder(folder: &Path, form: Form) -> anyhow::Result<Ports> {
        let path = folder.join("ports.json");
        match fs::read(&path) {
            Ok(text) => {
                let ports: Ports = serde_json::from_slice(&text)
                    .with_context(|| format!("{} is damaged; remove the folder", path.display()))?;
                if !ports.all_free() {
                    bail!("a port of {} is taken by another process; stop that, or use another folder", path.display());
                }
                Ok(ports)
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                let default = form.default_ports();
                let ports = if default.all_free() { default } else { Ports::free()? };
                fs::write(&path, serde_json::to_vec(&ports)?)
                    .with_context(|| format!("cannot write {}", path.display()))?;
                Ok(ports)
            }
            Err(error) => Err(error).with_context(|| format!("cannot read {}", path.display())),
        }
    }

    pub fn all_free(&self) -> bool {
        let all = self.controllers.iter().chain(&self.brokers).chain(&self.ha).chain([&self.namesrv]);
        all.into_iter().all(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok())
    }

    pub fn namesrv_address(&self) -> String {
        address(self.namesrv)
    }

    pub fn controller_addresses(&self) -> Vec<String> {
        self.controllers.iter().copied().map(address).collect()
    }

    pub fn broker_addresses(&self) -> Vec<String> {
        self.brokers.iter().copied().map(address).collect()
    }
}

fn address(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

/// Whether a process ends with the process that started it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    WithUs,
    OnItsOwn,
}

/// Which process restarts a broker that dies.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Supervision {
    #[default]
    Nobody,
    /// The option `--supervised` of mqbroker.
    Supervisor,
}

impl Supervision {
    pub fn supervised(yes: bool) -> Supervision {
        if yes { Supervision::Supervisor } else { Supervision::Nobody }
    }
}

/// The option of mqbroker.
const SUPERVISED: &str = "--supervised";

/// A folder with the cluster's configuration, data and logs.
#[derive(Clone, Debug)]
pub struct QuickStart {
    pub folder: PathBuf,
    pub programs: PathBuf,
    pub ports: Ports,
    pub form: Form,
    pub supervision: Supervision,
}

impl QuickStart {
    /// Writes the configuration into `folder`. The folder may have `data` of an earlier cluster.
    pub fn lay_out(folder: &Path, programs: &Path, ports: Ports, form: Form) -> anyhow::Result<QuickStart> {
        for node in form.nodes() {
            let program = programs.join(node.program());
            if !program.is_file() {
                bail!(
                    "{}: not there. Build it with `make build`, or say where it is with --bin-dir",
                    program.display()
                );
            }
        }
        for name in ["conf", "data", "logs", "pids"] {
            let path = folder.join(name);
            fs::create_dir_all(&path).with_context(|| format!("cannot create {}", path.display()))?;
        }
        let (folder, programs, supervision) = (folder.to_owned(), programs.to_owned(), Supervision::Nobody);
        let cluster = QuickStart { folder, programs, ports, form, supervision };
        for node in form.nodes() {
            let path = cluster.conf_file(node);
            fs::write(&path, cluster.conf(node)).with_context(|| format!("cannot write {}", path.display()))?;
        }
        Ok(cluster)
    }

    pub fn conf_file(&self, node: Node) -> PathBuf {
        self.folder.join("conf").join(format!("{}.conf", node.name()))
    }

    pub fn log_file(&self, node: Node) -> PathBuf {
        self.folder.join("logs").join(format!("{}.log", node.name()))
    }

    fn conf(&self, node: Node) -> String {
        let ports = &self.ports;
        // Each form has stores of its own, because a folder may have had the other one before.
        let store = match (self.form, node) {
            (Form::DLedger, Node::Broker(index)) => format!("node0{index}"),
            _ => node.name(),
        };
        let data = self.folder.join("data").join(store).display().to_string();
        let peers: Vec<String> =
            ports.controllers.iter().enumerate().map(|(n, port)| format!("n{n}-{}", address(*port))).collect();
        match node {
            Node::Namesrv => with_values(NAMESRV_CONF, &[("listenPort", ports.namesrv.to_string())]),
            Node::Controller(index) => with_values(
                CONTROLLER_CONF[index],
                &[("controllerDLegerPeers", peers.join(";")), ("controllerStorePath", data)],
            ),
            Node::Broker(index) => {
                with_values(
                    match self.form {
                        Form::Controllers => BROKER_CONF[index],
                        Form::DLedger => DLEDGER_CONF[index],
                    },
                    &[
                        ("listenPort", ports.brokers[index].to_string()),
                        ("haListenPort", ports.ha[index].to_string()),
                        ("namesrvAddr", ports.namesrv_address()),
                        ("controllerAddr", ports.controller_addresses().join(";")),
                        ("dLegerPeers", peers.join(";")),
                        ("storePathRootDir", data),
                    ],
                ) + ANY_DISK
            }
        }
    }

    /// Starts one process, and appends its output to its log file.
    pub fn start(&self, node: Node, life: Lifetime) -> anyhow::Result<Process> {
        let program = self.programs.join(node.program());
        let log_path = self.log_file(node);
        let log = File::options()
            .create(true)
            .append(true)
            .open(&log_path)
            .with_context(|| format!("cannot open {}", log_path.display()))?;
        let mut command = Command::new(&program);
        let supervision = if matches!(node, Node::Broker(_)) { self.supervision } else { Supervision::Nobody };
        command.args((supervision == Supervision::Supervisor).then_some(SUPERVISED));
        command.arg("-c").arg(self.conf_file(node)).current_dir(&self.folder).env_remove("NAMESRV_ADDR");
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        // The process has a group of its own. So Ctrl-C in the terminal reaches only mqbench, which stops the cluster
        // in order.
        command.process_group(0);
        if life == Lifetime::WithUs {
            // So a demonstration never leaves brokers behind.
            node::parent::kill_with_us(&mut command);
        }
        let child = command.spawn().with_context(|| format!("cannot start {}", program.display()))?;
        if life == Lifetime::OnItsOwn {
            fs::write(self.folder.join("pids").join(node.name()), child.id().to_string())?;
        }
        Ok(Process { node, life, supervision, child, log_path })
    }
}

/// Returns `text` with the values of these keys replaced. Comments stay.
fn with_values(text: &str, values: &[(&str, String)]) -> String {
    let replaced = |line: &str| {
        let key = line.split_once('=').map(|(key, _)| key.trim());
        match values.iter().find(|(name, _)| Some(*name) == key) {
            Some((name, value)) => format!("{name}={value}\n"),
            None => format!("{line}\n"),
        }
    };
    text.lines().map(replaced).collect()
}

/// Returns the name and the process id of each process of a detached cluster in `folder`. `make down` ends these.
pub fn detached(folder: &Path) -> Vec<(String, u32)> {
    let alive = |node: Node| {
        let pid: u32 = fs::read_to_string(folder.join("pids").join(node.name())).ok()?.trim().parse().ok()?;
        is_ours(pid, node).then(|| (node.name(), pid))
    };
    // Brokers come first, because they unregister from the nameserver and the controllers.
    Node::all().into_iter().rev().filter_map(alive).collect()
}

/// Whether the process is one of ours. Since the id was written down, another process may have got it.
fn is_ours(pid: u32, node: Node) -> bool {
    let mut words = process::command_line(pid).unwrap_or_default().into_iter();
    let program = words.next().unwrap_or_default();
    program.ends_with(node.program()) && words.any(|it| it.ends_with(&format!("{}.conf", node.name())))
}

/// Ends a process that is not a child of this one: with SIGTERM, and with SIGKILL after [`STOP_TIMEOUT`].
pub fn end(pid: u32) -> anyhow::Result<()> {
    signal(pid, Signal::TERM)?;
    let Some(raw) = i32::try_from(pid).ok().and_then(Pid::from_raw) else { return Ok(()) };
    let deadline = Instant::now() + STOP_TIMEOUT;
    while test_kill_process(raw).is_ok() {
        if Instant::now() > deadline {
            return signal(pid, Signal::KILL);
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(folder: &Path, ports: Ports, form: Form) -> QuickStart {
        QuickStart {
            folder: folder.to_owned(),
            programs: PathBuf::from("/nowhere"),
            ports,
            form,
            supervision: Supervision::Nobody,
        }
    }

    #[test]
    fn the_files_say_the_default_ports() {
        for form in [Form::Controllers, Form::DLedger] {
            let text = |node| match (node, form) {
                (Node::Namesrv, _) => NAMESRV_CONF,
                (Node::Controller(index), _) => CONTROLLER_CONF[index],
                (Node::Broker(index), Form::Controllers) => BROKER_CONF[index],
                (Node::Broker(index), Form::DLedger) => DLEDGER_CONF[index],
            };
            let cluster = cluster(Path::new("/x"), form.default_ports(), form);
            for node in form.nodes() {
                let without_paths =
                    |text: &str| text.lines().filter(|it| !it.contains("Path")).map(str::to_owned).collect::<Vec<_>>();
                let conf = cluster.conf(node).replace(ANY_DISK, "");
                assert_eq!(without_paths(&conf), without_paths(text(node)), "{}", node.name());
            }
        }
    }

    #[test]
    fn ports_and_folders_are_replaced() {
        let ports = Ports { controllers: [1, 2, 3], namesrv: 4, brokers: [5, 6, 7], ha: [8, 9, 10] };
        let cluster = cluster(Path::new("/x"), ports, Form::Controllers);
        let lines =
            |node| cluster.conf(node).lines().filter(|it| !it.starts_with('#')).map(str::to_owned).collect::<Vec<_>>();
        let controller = lines(Node::Controller(1));
        for line in [
            "controllerDLegerPeers=n0-127.0.0.1:1;n1-127.0.0.1:2;n2-127.0.0.1:3",
            "controllerStorePath=/x/data/controller-n1",
        ] {
            assert!(controller.iter().any(|it| it == line), "{line} in {controller:?}");
        }
        let broker = lines(Node::Broker(2));
        for line in ["listenPort=7", "haListenPort=10", "namesrvAddr=127.0.0.1:4", "storePathRootDir=/x/data/broker-n2"]
        {
            assert!(broker.iter().any(|it| it == line), "{line} in {broker:?}");
        }
    }

    #[test]
    fn free_ports_differ() {
        let ports = Ports::free().unwrap();
        let mut all: Vec<u16> = [&ports.controllers[..], &ports.brokers, &ports.ha, &[ports.namesrv]].concat();
        all.sort_unstable();
        all.dedup();
        assert_eq!(all.len(), 10);
    }

    #[test]
    fn a_folder_insists_on_its_ports() {
        let folder = tempfile::tempdir().unwrap();
        let taken = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let ports = Ports { namesrv: taken.local_addr().unwrap().port(), ..Ports::DEFAULT };
        let path = folder.path().join("ports.json");
        fs::write(&path, serde_json::to_vec(&ports).unwrap()).unwrap();
        let error = Ports::of_folder(folder.path(), Form::Controllers).unwrap_err().to_string();
        assert!(error.contains("is taken by another process"), "{error}");
        fs::write(&path, "{").unwrap();
        let error = Ports::of_folder(folder.path(), Form::Controllers).unwrap_err().to_string();
        assert!(error.contains("is damaged"), "{error}");
    }

    #[test]
    fn a_missing_program_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let programs = Path::new("/nowhere");
        let laid_out = QuickStart::lay_out(folder.path(), programs, Ports::DEFAULT, Form::Controllers);
        let error = laid_out.unwrap_err().to_string();
        assert!(error.starts_with("/nowhere/mqcontroller: not there."), "{error}");
    }

    #[test]
    fn a_stranger_with_an_old_number_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("pids")).unwrap();
        fs::write(folder.path().join("pids/namesrv"), std::process::id().to_string()).unwrap();
        assert_eq!(detached(folder.path()), vec![]);
    }
}
