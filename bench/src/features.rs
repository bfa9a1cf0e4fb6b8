//! `baton-bench features`: measures what RocketMQ's features cost on one broker. docs/BENCHMARKS.md has the limits that
//! they must keep.

pub mod broker;
mod consuming;
mod deduplication;
mod idle_clients;
pub mod requests;
pub mod sending;
mod size;
mod timers;

use crate::args::FeaturesArgs;
use crate::rounds::{self, Place};
use crate::table::Figures;
use admin::mqbench::demo;
use clap::ValueEnum;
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
    /// Throughput of sends to three replicas with and without `deduplicateSends`
    Deduplication,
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
            Scenario::Deduplication => "de-duplication",
            Scenario::Grpc => "idle gRPC clients",
        }
    }
}

impl From<Scenario> for &'static str {
    fn from(scenario: Scenario) -> Self {
        scenario.label()
    }
}

pub async fn run(args: FeaturesArgs) -> anyhow::Result<ExitCode> {
    let mut figures = Figures::default();
    let round = async |scenario, place: &Place<'_>| measure(scenario, place, &mut figures).await;
    rounds::run(&demo::programs(&args.programs)?, &args.only, args.rounds, Scenario::label, round).await?;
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
        Scenario::Deduplication => deduplication::measure(place, figures).await,
        Scenario::Grpc => idle_clients::measure(place, figures).await,
    }
}
