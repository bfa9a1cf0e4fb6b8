//! A cluster of any form. Its brokers have the files of `conf/`, with ports and folders of their own.

use super::Place;
use crate::figures::until;
use admin::mqbench::demo;
use admin::mqbench::quick_start::{self, Lifetime, Node, Ports, Process, QuickStart, REPLICAS, Supervision};
use anyhow::{Context, ensure};
use client::{Admin, AdminOptions};
use rustix::process::Signal;
use std::fs::File;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// The size of a commit log file. The quick start has smaller ones than the other forms.
const FILE_SIZE: u64 = 1 << 30;
/// Waiting longer than this for all replicas is an error.
const TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(10);

/// The files of a master and its slave.
const ASYNC_PAIR: [&str; 2] = [
    include_str!("../../conf/2m-2s-async/broker-a.properties"),
    include_str!("../../conf/2m-2s-async/broker-a-s.properties"),
];
const SYNC_PAIR: [&str; 2] = [
    include_str!("../../conf/2m-2s-sync/broker-a.properties"),
    include_str!("../../conf/2m-2s-sync/broker-a-s.properties"),
];

/// What decides which broker is master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// Three controllers.
    Controllers,
    /// The brokers themselves.
    DLedger,
    /// Their files. The master does not wait for its slave.
    AsyncPair,
    /// Their files. The master waits for its slave.
    SyncPair,
    /// The same, under supervisors. Three controllers run, which the brokers do not know yet.
    PairBesideControllers,
}

impl Form {
    fn files(self) -> quick_start::Form {
        match self {
            Form::DLedger => quick_start::Form::DLedger,
            _ => quick_start::Form::Controllers,
        }
    }

    /// Returns the files of a master and its slave if the roles are fixed.
    fn pair(self) -> Option<[&'static str; 2]> {
        match self {
            Form::Controllers | Form::DLedger => None,
            Form::AsyncPair => Some(ASYNC_PAIR),
            Form::SyncPair | Form::PairBesideControllers => Some(SYNC_PAIR),
        }
    }
}

/// The processes end when this is dropped.
pub(super) struct Cluster {
    pub(super) admin: Admin,
    processes: Vec<Process>,
    files: QuickStart,
    /// It is dropped last, because the processes write into it.
    _folder: TempDir,
}

impl Cluster {
    /// Starts the first `brokers` brokers, and what they need. [`Cluster::whole`] waits for them.
    pub(super) fn start(place: &Place<'_>, form: Form, brokers: usize) -> anyhow::Result<Cluster> {
        let folder = place.new_folder()?;
        let mut files = QuickStart::lay_out(folder.path(), place.programs, Ports::free()?, form.files())?;
        files.supervision = Supervision::supervised(form == Form::PairBesideControllers);
        for index in 0..REPLICAS {
            let text = form.pair().and_then(|it| it.get(index).copied());
            write_conf(&files, index, text)?;
        }
        let namesrv = vec![files.ports.namesrv_address()];
        let admin = Admin::new(AdminOptions { namesrv, ..AdminOptions::default() });
        let mut cluster = Cluster { admin, processes: Vec::new(), files, _folder: folder };
        for node in form.files().nodes() {
            let is_needed = match node {
                Node::Namesrv => true,
                Node::Controller(_) => matches!(form, Form::Controllers | Form::PairBesideControllers),
                Node::Broker(index) => index < brokers,
            };
            if is_needed {
                cluster.processes.push(cluster.files.start(node, Lifetime::WithUs)?);
            }
        }
        Ok(cluster)
    }

    /// Waits until clients find the master, and all running brokers are in sync. Returns the master's address.
    pub(super) async fn whole(&mut self) -> anyhow::Result<String> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            self.check_running()?;
            if let Some(master) = self.master().await {
                return Ok(master);
            }
            ensure!(Instant::now() < deadline, "not all brokers are in sync after {} s", TIMEOUT.as_secs());
            tokio::time::sleep(POLL).await;
        }
    }

    /// Returns the master's address if all running brokers are in sync.
    async fn master(&self) -> Option<String> {
        let master = self.admin.master_address(self.files.form.broker_set()).await.ok()??;
        let status = self.admin.ha_status(&master).await.ok()?;
        let brokers = self.processes.iter().filter(|it| matches!(it.node, Node::Broker(_))).count();
        (status.master && status.in_sync_slave_nums + 1 == brokers as i32).then_some(master)
    }

    pub(super) fn check_running(&mut self) -> anyhow::Result<()> {
        self.processes.iter_mut().try_for_each(Process::check_running)
    }

    /// Starts a broker. Returns its address.
    pub(super) fn start_broker(&mut self, index: usize) -> anyhow::Result<String> {
        self.processes.push(self.files.start(Node::Broker(index), Lifetime::WithUs)?);
        Ok(self.files.ports.broker_addresses()[index].clone())
    }

    /// Restarts a broker of [`Form::PairBesideControllers`] in controller mode, and waits until it is in sync. Call
    /// this for one broker after the other.
    pub(super) async fn give_controllers(&self, index: usize) -> anyhow::Result<()> {
        let (node, controllers) = (Node::Broker(index), self.files.ports.controller_addresses().join(";"));
        let path = self.files.conf_file(node);
        let text = std::fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let kept = text.lines().filter(|it| !it.starts_with("inSyncReplicas")).collect::<Vec<_>>().join("\n");
        let text =
            format!("{kept}\nenableControllerMode=true\nenableFailoverAlias=true\ncontrollerAddr={controllers}\n");
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
        let supervisor = self.processes.iter().find(|it| it.node == node).context("the broker does not run")?;
        quick_start::signal(supervisor.pid(), Signal::USR2)?;
        until("the broker is in the SyncStateSet", async || {
            demo::in_sync(&self.admin, &controllers, self.files.form.broker_set()).await == Some(index + 1)
        })
        .await
    }

    /// Kills a broker, and waits until its process has ended.
    pub(super) fn kill_broker(&mut self, index: usize) {
        self.processes.retain(|it| it.node != Node::Broker(index));
    }

    /// The folder of a broker's store. A DLedger group has other names for them.
    pub(super) fn store(&self, index: usize) -> PathBuf {
        store(&self.files, index)
    }

    pub(super) fn ports(&self) -> &Ports {
        &self.files.ports
    }

    pub(super) fn namesrv(&self) -> Vec<String> {
        vec![self.files.ports.namesrv_address()]
    }

    /// Returns where a broker's log ends. Only brokers with controllers tell it in this way, which costs them little.
    pub(super) async fn log_end(&self, broker: &str) -> anyhow::Result<u64> {
        let end = self.admin.broker_epoch(broker).await?.max_offset;
        u64::try_from(end).with_context(|| format!("{broker}: its log ends at {end}"))
    }

    /// Waits until a broker has done all work that earlier messages cause, and everything is on disk. It would take
    /// time from the next measurement.
    pub(super) async fn rest(&self, broker: &str) -> anyhow::Result<()> {
        until("all messages are in their queues", async || {
            let figures = self.admin.broker_runtime_info(broker).await;
            figures.is_ok_and(|it| it.get("dispatchBehindBytes").is_some_and(|it| it == "0"))
        })
        .await?;
        let folder = File::open(&self.files.folder)?;
        tokio::task::spawn_blocking(move || rustix::fs::syncfs(folder))
            .await?
            .context("cannot write everything to disk")
    }
}

fn store(files: &QuickStart, index: usize) -> PathBuf {
    files.folder.join("data").join(Node::Broker(index).name())
}

/// Gives the brokers of all forms log files of one size. `text` is the file of a broker with a fixed role.
fn write_conf(files: &QuickStart, index: usize, text: Option<&str>) -> anyhow::Result<()> {
    let (path, ports) = (files.conf_file(Node::Broker(index)), &files.ports);
    let mut settings = vec![("mappedFileSizeCommitLog", FILE_SIZE.to_string())];
    if let Some(text) = text {
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
        settings.extend([
            ("listenPort", ports.brokers[index].to_string()),
            ("haListenPort", ports.ha[index].to_string()),
            ("namesrvAddr", ports.namesrv_address()),
            ("bindAddress", "127.0.0.1".to_owned()),
            ("brokerIP1", "127.0.0.1".to_owned()),
            ("storePathRootDir", store(files, index).display().to_string()),
        ]);
    }
    let settings: Vec<_> = settings.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
    node::properties::write_settings(&path, &settings).with_context(|| format!("cannot write {}", path.display()))
}
