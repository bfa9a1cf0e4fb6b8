//! `baton-bench figures`: measures the figures of docs/BENCHMARKS.md on the quick-start cluster. Every fault strikes
//! several times.

mod alias_cost;
mod cut_off;
mod java_producer;
mod round;

pub use java_producer::JavaProducer;
pub use round::{FIRST_WRITE, LONGEST_GAP, Round, setup};

use crate::args::FiguresArgs;
use crate::hosts::Hosts;
use crate::table::Figures;
use admin::mqbench::demo;
use admin::mqbench::quick_start::{Form, Lifetime, Node, Ports, QuickStart, REPLICAS, Supervision};
use admin::mqbench::report::millis;
use alias_cost::AliasCost;
use anyhow::{Context, bail, ensure};
use client::{Admin, AdminOptions, Message, Producer, ProducerOptions};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// Waiting longer than this for anything is an error.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time after which a whole cluster counts as idle.
const IDLE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(2);

/// What is done to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Scenario {
    /// Start it, and look at it idle
    Start,
    /// SIGKILL the master
    KillMaster,
    /// SIGSTOP the master
    HangMaster,
    /// Cut the master's host off the network; needs root
    CutMaster,
    /// SIGKILL the controller leader
    KillLeader,
    /// SIGKILL both
    KillBoth,
    /// Send with and without failover aliases
    Aliases,
}

/// The scenarios of docs/BENCHMARKS.md.
const USUAL: [Scenario; 5] =
    [Scenario::Start, Scenario::KillMaster, Scenario::HangMaster, Scenario::KillLeader, Scenario::KillBoth];

impl Scenario {
    fn label(self) -> &'static str {
        match self {
            Scenario::Start => "start",
            Scenario::KillMaster => "kill -9 of the master",
            Scenario::HangMaster => "SIGSTOP of the master",
            Scenario::CutMaster => "the master's host is cut off",
            Scenario::KillLeader => "kill -9 of the controller leader",
            Scenario::KillBoth => "kill -9 of controller leader and master",
            Scenario::Aliases => "aliases while nothing fails",
        }
    }
}

impl From<Scenario> for &'static str {
    fn from(scenario: Scenario) -> Self {
        scenario.label()
    }
}

/// The figure that must be 0.
pub const LOST: &str = "acknowledged and lost";

pub async fn run(args: FiguresArgs) -> anyhow::Result<ExitCode> {
    let programs = demo::programs(&args.programs)?;
    let interrupt = node::shutdown::on_signals();
    let scenarios = if args.only.is_empty() { USUAL.to_vec() } else { args.only.clone() };
    let mut figures = Figures::default();
    for scenario in scenarios {
        let folder = tempfile::Builder::new().prefix("baton-figures-").tempdir().context("cannot make a folder")?;
        tokio::select! {
            done = measure(scenario, &args, folder.path(), &programs, &mut figures, &interrupt) => done?,
            () = interrupt.cancelled() => bail!("interrupted"),
        }
    }
    args.format.print(&figures, &figures.text())?;
    Ok(if figures.sum(LOST) == 0.0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn measure(
    scenario: Scenario,
    args: &FiguresArgs,
    folder: &Path,
    programs: &Path,
    figures: &mut Figures,
    interrupt: &CancellationToken,
) -> anyhow::Result<()> {
    let rounds = args.rounds;
    if scenario == Scenario::CutMaster {
        ensure!(!args.supervised, "cut-master ends no process: run it without --supervised");
        let hosts = Hosts::start(programs, &args.broker_key)?;
        for round in 0..rounds {
            eprintln!("{}: round {} of {rounds}", scenario.label(), round + 1);
            cut_off::round(&hosts, figures, interrupt).await?;
        }
        return Ok(());
    }
    if scenario == Scenario::Start {
        for round in 0..rounds {
            eprintln!("{}: round {} of {rounds}", scenario.label(), round + 1);
            let cluster = lay_out(args, &folder.join(round.to_string()), programs)?;
            start(&cluster, figures).await?;
        }
        return Ok(());
    }
    let cluster = lay_out(args, folder, programs)?;
    let mut processes = demo::start(&cluster, Lifetime::WithUs).await?;
    let alias_cost = if scenario == Scenario::Aliases { Some(AliasCost::new(&cluster).await?) } else { None };
    for round in 0..rounds {
        eprintln!("{}: round {} of {rounds}", scenario.label(), round + 1);
        if let Some(alias_cost) = &alias_cost {
            alias_cost.round(round, figures).await?;
            continue;
        }
        let label = scenario.label();
        Round { scenario, label, cluster: &cluster, processes: &mut processes, figures, interrupt }.run(round).await?;
    }
    Ok(())
}

fn lay_out(args: &FiguresArgs, folder: &Path, programs: &Path) -> anyhow::Result<QuickStart> {
    let cluster = QuickStart::lay_out(folder, programs, Ports::free()?, Form::Controllers)?;
    add_broker_keys(&cluster, &args.broker_key)?;
    Ok(QuickStart { supervision: Supervision::supervised(args.supervised), ..cluster })
}

/// Appends these lines to the file of each broker.
pub fn add_broker_keys(cluster: &QuickStart, lines: &[String]) -> std::io::Result<()> {
    let mut files = (0..REPLICAS).map(|it| cluster.conf_file(Node::Broker(it)));
    files.try_for_each(|file| std::fs::write(&file, std::fs::read_to_string(&file)? + &lines.join("\n") + "\n"))
}

pub fn admin(cluster: &QuickStart) -> Admin {
    let namesrv = vec![cluster.ports.namesrv_address()];
    Admin::new(AdminOptions { namesrv, timeout: Duration::from_millis(300), ..AdminOptions::default() })
}

const SUPERVISOR: &str = "supervisor";

/// Measures the time from each process's start until it serves, and then the memory of the idle cluster.
async fn start(cluster: &QuickStart, figures: &mut Figures) -> anyhow::Result<()> {
    let admin = admin(cluster);
    let since = Instant::now();
    let mut processes = vec![cluster.start(Node::Namesrv, Lifetime::WithUs)?];
    until("the nameserver answers", async || admin.cluster_info().await.is_ok()).await?;
    figures.add(Scenario::Start, "nameserver answers", "ms", millis(since.elapsed()));

    let since = Instant::now();
    for index in 0..REPLICAS {
        processes.push(cluster.start(Node::Controller(index), Lifetime::WithUs)?);
    }
    let controllers = cluster.ports.controller_addresses().join(";");
    until("the controllers have a leader", async || admin.controller_leader(&controllers).await.is_ok()).await?;
    figures.add(Scenario::Start, "three controllers have a leader", "ms", millis(since.elapsed()));

    let since = Instant::now();
    for index in 0..REPLICAS {
        processes.push(cluster.start(Node::Broker(index), Lifetime::WithUs)?);
    }
    let producer = Producer::start(ProducerOptions {
        namesrv: vec![cluster.ports.namesrv_address()],
        ..ProducerOptions::default()
    });
    let message = Message::new("TBW102-figures", "x");
    until("a broker accepts a send", async || producer.send(&message).await.is_ok()).await?;
    figures.add(Scenario::Start, "a broker accepts a send", "ms", millis(since.elapsed()));

    demo::whole(cluster, &mut processes).await?;
    tokio::time::sleep(IDLE).await;
    let mut rss: BTreeMap<&str, f64> = BTreeMap::new();
    for process in &processes {
        let kind = rss.entry(process.node.program()).or_default();
        *kind = kind.max(resident_mib(process.serving_pid()?)?);
        if process.pid() != process.serving_pid()? {
            let supervisor = rss.entry(SUPERVISOR).or_default();
            *supervisor = supervisor.max(resident_mib(process.pid())?);
        }
    }
    if let Some(rss) = rss.get(SUPERVISOR) {
        figures.add(Scenario::Start, "idle RSS of the largest supervisor", "MiB", *rss);
    }
    for (program, name) in [("mqcontroller", "controller"), ("mqbroker", "broker"), ("mqnamesrv", "nameserver")] {
        let name: &'static str = match name {
            "controller" => "idle RSS of the largest controller",
            "broker" => "idle RSS of the largest broker",
            _ => "idle RSS of the nameserver",
        };
        figures.add(Scenario::Start, name, "MiB", rss.get(program).copied().unwrap_or_default());
    }
    for process in processes.iter_mut().rev() {
        process.stop()?;
    }
    Ok(())
}

pub fn resident_mib(pid: u32) -> anyhow::Result<f64> {
    status_mib(pid, "VmRSS:")
}

/// Reads the line of a process's status that begins with `label`.
pub fn status_mib(pid: u32, label: &str) -> anyhow::Result<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = status.lines().find_map(|it| it.strip_prefix(label)).with_context(|| format!("/proc has no {label}"))?;
    let kib: f64 =
        line.trim().trim_end_matches("kB").trim().parse().with_context(|| format!("{label} is no number"))?;
    Ok(kib / 1024.0)
}

pub async fn until(what: &str, condition: impl AsyncFn() -> bool) -> anyhow::Result<()> {
    let deadline = Instant::now() + TIMEOUT;
    while !condition().await {
        if Instant::now() > deadline {
            bail!("not within {} s: {what}", TIMEOUT.as_secs());
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}
