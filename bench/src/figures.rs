//! `baton-bench figures`: measures the figures of docs/BENCHMARKS.md on the quick-start cluster. Every fault strikes
//! several times.

mod cut_off;
mod java_producer;
mod round;
mod scenario;

pub use round::{FIRST_WRITE, LONGEST_GAP, LOST, Round};
pub use scenario::Scenario;

use crate::measuring::{add_broker_keys, admin, resident_mib, until};
use crate::table::Figures;
use admin::mqbench::args::{Programs, ResultFormat};
use admin::mqbench::demo;
use admin::mqbench::quick_start::{Form, Lifetime, Node, Ports, QuickStart, REPLICAS, Supervision};
use admin::mqbench::report::millis;
use anyhow::{Context, bail, ensure};
use client::{Message, Producer, ProducerOptions};
use cut_off::Hosts;
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// The time after which a whole cluster counts as idle.
const IDLE: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, clap::Args)]
pub struct FiguresArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// How often each is measured
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Only these; may be repeated [default: all but cut-master]
    #[arg(long, value_name = "SCENARIO")]
    pub only: Vec<Scenario>,
    /// Start the brokers with `mqbroker --supervised`: a killed one comes back by itself
    #[arg(long)]
    pub supervised: bool,
    /// Add this line to each broker's file; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub broker_key: Vec<String>,
    #[command(flatten)]
    pub format: ResultFormat,
}

/// The scenarios of docs/BENCHMARKS.md.
const USUAL: [Scenario; 5] =
    [Scenario::Start, Scenario::KillMaster, Scenario::HangMaster, Scenario::KillLeader, Scenario::KillBoth];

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
    for round in 0..rounds {
        eprintln!("{}: round {} of {rounds}", scenario.label(), round + 1);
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
