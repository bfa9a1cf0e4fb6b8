//! `baton-bench features`: measures what RocketMQ's features cost on one broker. docs/BENCHMARKS.md has the limits that
//! they must keep.

pub mod broker;
mod consuming;
mod idle_clients;
pub mod requests;
mod sending;
mod size;
mod timers;

use crate::args::FeaturesArgs;
use crate::table::Figures;
use admin::mqbench::demo;
use anyhow::{Context, bail};
use clap::ValueEnum;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// The memory of idle consumer groups
    Groups,
    /// Start and memory with 10,000 topics and 1,000 groups
    Topics,
    /// Lateness and restart with a million timers
    Timers,
    /// Throughput of pop and pull
    Pop,
    /// Throughput of transactions and plain sends
    Transactions,
    /// Throughput of sends with and without the index
    Index,
    /// Throughput of sends with and without checks of their signatures
    Signatures,
    /// The memory of idle gRPC clients
    Grpc,
}

impl Scenario {
    fn label(self) -> &'static str {
        match self {
            Scenario::Groups => "idle consumer groups",
            Scenario::Topics => "10,000 topics, 1,000 groups",
            Scenario::Timers => "a million timers",
            Scenario::Pop => "pop",
            Scenario::Transactions => "transactions",
            Scenario::Index => "index",
            Scenario::Signatures => "signatures",
            Scenario::Grpc => "idle gRPC clients",
        }
    }
}

impl From<Scenario> for &'static str {
    fn from(scenario: Scenario) -> Self {
        scenario.label()
    }
}

/// Where a round keeps its files, and finds the programs.
pub struct Place<'a> {
    pub folder: &'a Path,
    pub programs: PathBuf,
}

pub async fn run(args: FeaturesArgs) -> anyhow::Result<ExitCode> {
    let programs = demo::programs(&args.programs)?;
    let interrupt = node::shutdown::on_signals();
    let scenarios = if args.only.is_empty() { Scenario::value_variants().to_vec() } else { args.only.clone() };
    let mut figures = Figures::default();
    for scenario in scenarios {
        for round in 0..args.rounds {
            eprintln!("{}: round {} of {}", scenario.label(), round + 1, args.rounds);
            let folder =
                tempfile::Builder::new().prefix("baton-features-").tempdir().context("cannot make a folder")?;
            let place = Place { folder: folder.path(), programs: programs.clone() };
            tokio::select! {
                done = measure(scenario, &place, &mut figures) => done?,
                () = interrupt.cancelled() => bail!("interrupted"),
            }
        }
    }
    args.format.print(&figures, &figures.text())?;
    Ok(ExitCode::SUCCESS)
}

async fn measure(scenario: Scenario, place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    match scenario {
        Scenario::Groups => size::groups(place, figures).await,
        Scenario::Topics => size::topics(place, figures).await,
        Scenario::Timers => timers::measure(place, figures).await,
        Scenario::Pop => consuming::measure(place, figures).await,
        Scenario::Transactions => sending::transactions(place, figures).await,
        Scenario::Index => sending::index(place, figures).await,
        Scenario::Signatures => sending::signatures(place, figures).await,
        Scenario::Grpc => idle_clients::measure(place, figures).await,
    }
}
