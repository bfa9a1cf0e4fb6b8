//! `baton-bench scale`: measures what an operation costs at a usual size and at ten times that. A ratio near 1 means
//! that the cost grows no faster than the work.

mod footprint;
mod nameserver;
mod sends;
mod tables;

use crate::args::ScaleArgs;
use crate::features::broker::Clients;
use crate::features::requests::{create_groups, create_topics};
use crate::rate::{self, Work};
use crate::rounds::{self, Place};
use crate::table::Figures;
use admin::mqbench::demo;
use clap::ValueEnum;
use proto::remoting::Frame;
use sends::Load;
use std::process::ExitCode;
use std::sync::Arc;

/// Requests under way.
const WORKERS: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// One more topic, on a strict set of three replicas
    Topics,
    /// One more consumer group, on such a set
    Groups,
    /// A send beside idle connections
    Connections,
    /// A send beside pulls that wait for other queues
    Pulls,
    /// One more timer beside waiting ones
    Timers,
    /// A send to a long commit log
    Log,
    /// Registrations, route look-ups and memory of a nameserver
    Nameserver,
    /// Start, memory and disk of `baton dev`, and the memory of an idle broker
    Footprint,
}

impl Scenario {
    fn label(self) -> &'static str {
        match self {
            Scenario::Topics => "topics",
            Scenario::Groups => "consumer groups",
            Scenario::Connections => "connections",
            Scenario::Pulls => "held pulls",
            Scenario::Timers => "waiting timers",
            Scenario::Log => "MiB of log",
            Scenario::Nameserver => "broker sets of a nameserver",
            Scenario::Footprint => "footprint",
        }
    }
}

pub async fn run(args: ScaleArgs) -> anyhow::Result<ExitCode> {
    let mut figures = Figures::default();
    let round = async |scenario, place: &Place<'_>| measure(scenario, place, &mut figures).await;
    rounds::run(&demo::programs(&args.programs)?, &args.only, args.rounds, Scenario::label, round).await?;
    args.format.print(&figures, &figures.text())?;
    Ok(ExitCode::SUCCESS)
}

async fn measure(scenario: Scenario, place: &Place<'_>, figures: &mut Figures) -> anyhow::Result<()> {
    let at = |usual: u64, figures| Comparison { scenario, sizes: [usual, 10 * usual], figures };
    match scenario {
        Scenario::Topics => tables::measure(place, |it| create_topics(it, 8), at(1_000, figures)).await,
        Scenario::Groups => tables::measure(place, create_groups, at(1_000, figures)).await,
        Scenario::Connections => sends::measure(place, Load::Connections, at(1_000, figures)).await,
        Scenario::Pulls => sends::measure(place, Load::Pulls, at(1_000, figures)).await,
        Scenario::Timers => sends::measure(place, Load::Timers, at(50_000, figures)).await,
        Scenario::Log => sends::measure(place, Load::Log, at(100, figures)).await,
        Scenario::Nameserver => nameserver::measure(place, at(100, figures)).await,
        Scenario::Footprint => footprint::measure(place, figures).await,
    }
}

/// Two sizes, and where their figures go.
struct Comparison<'a> {
    scenario: Scenario,
    sizes: [u64; 2],
    figures: &'a mut Figures,
}

impl Comparison<'_> {
    fn add(&mut self, name: &str, unit: &'static str, values: [f64; 2]) {
        for (size, value) in self.sizes.into_iter().zip(values) {
            self.figures.add(self.scenario.label(), &format!("{name} at {size}"), unit, value);
        }
        self.figures.add(self.scenario.label(), name, "ratio", values[1] / values[0]);
    }
}

/// Sends the requests with the numbers below `count`. All must succeed.
async fn call_all(
    clients: &Clients,
    count: u64,
    request: impl Fn(u64) -> Frame + Send + Sync + 'static,
) -> anyhow::Result<()> {
    rate::repeat(Arc::new(Calls(clients.clone(), request)), WORKERS, count).await
}

struct Calls<F>(Clients, F);

impl<F: Fn(u64) -> Frame + Send + Sync + 'static> Work for Calls<F> {
    async fn once(&self, _: usize, number: u64) -> anyhow::Result<u64> {
        // The number chooses the connection, because a broker renews its registration over the same one.
        self.0.succeed(number as usize, self.1(number)).await.map(|_| 1)
    }
}
