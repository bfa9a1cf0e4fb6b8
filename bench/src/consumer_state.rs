//! `baton-bench consumer-state`: measures what it costs that answers to consumers wait for the in-sync replicas. Two
//! clusters of three strict replicas take turns: the candidate, and a baseline with other programs or without the wait.

mod pops;

use crate::clients::Clients;
use crate::figures::{FIRST_WRITE, LONGEST_GAP, LOST, Round, Scenario};
use crate::pair::{Cluster, Variant, start_both};
use crate::rate::{self, Work};
use crate::requests::create_groups;
use crate::sends::{PRODUCERS_AT_WORK, Sends};
use crate::table::Figures;
use admin::mqbench::args::Programs;
use admin::mqbench::demo;
use anyhow::{Context, bail};
use pops::{Acknowledging, Pops};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

const BASELINE: &str = "baseline";
const CANDIDATE: &str = "candidate";
const IN_FLIGHT: &str = "pops with acknowledgements in flight";
const ONE_BY_ONE: &str = "one consumer that acknowledges one by one";
const SENDS: &str = "sends";
const SENT_TOPIC: &str = "consumer-state-sends";

#[derive(Debug, Clone, clap::Args)]
pub struct ConsumerStateArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// The folder of the programs to compare with [default: the same programs with waitForConsumerState=false]
    #[arg(long, value_name = "FOLDER")]
    pub baseline: Option<PathBuf>,
    /// How often the rates are measured, each time on new clusters
    #[arg(long, default_value_t = 3, value_name = "N")]
    pub rounds: u32,
    /// How many consumers have 32 acknowledgements in flight each
    #[arg(long, default_value_t = 8, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=128))]
    pub consumers: u16,
    /// How often each cluster's master is killed
    #[arg(long, default_value_t = 5, value_name = "N")]
    pub kills: u32,
    /// Add this line to each broker's file, in both clusters; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub broker_key: Vec<String>,
}

/// Creates topics and groups, and sends the messages to pop. Returns clients of the master.
async fn fill(cluster: &Cluster) -> anyhow::Result<Clients> {
    let clients = cluster.master_with_topics(&[pops::TOPIC, SENT_TOPIC]).await?;
    clients.succeed(0, create_groups(pops::groups())).await?;
    rate::repeat(Sends::plain(&clients, pops::TOPIC), PRODUCERS_AT_WORK, pops::MESSAGES).await?;
    Ok(clients)
}

pub async fn run(args: ConsumerStateArgs) -> anyhow::Result<ExitCode> {
    let programs = demo::programs(&args.programs)?;
    let candidate = Variant { label: CANDIDATE, programs: programs.clone(), broker_keys: args.broker_key.clone() };
    let mut baseline = Variant { label: BASELINE, programs, broker_keys: args.broker_key.clone() };
    match &args.baseline {
        Some(folder) => baseline.programs = folder.canonicalize().with_context(|| folder.display().to_string())?,
        None => baseline.broker_keys.push("waitForConsumerState=false".to_owned()),
    }
    let interrupt = node::shutdown::on_signals();
    let figures = tokio::select! {
        figures = measure([baseline, candidate], &args, &interrupt) => figures?,
        () = interrupt.cancelled() => bail!("interrupted"),
    };
    let compared = [IN_FLIGHT, ONE_BY_ONE, SENDS, FIRST_WRITE, LONGEST_GAP];
    print!("{}\n{}", figures.text(), figures.ratios(BASELINE, CANDIDATE, &compared));
    Ok(if figures.sum(LOST) > 0.0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

async fn measure(
    mut variants: [Variant; 2],
    args: &ConsumerStateArgs,
    interrupt: &CancellationToken,
) -> anyhow::Result<Figures> {
    let mut figures = Figures::default();
    for round in 1..=args.rounds {
        eprintln!("rates: round {round} of {}", args.rounds);
        measure_rates(&variants, args.consumers.into(), &mut figures).await?;
        variants.reverse();
    }
    let mut clusters = start_both(&variants).await?;
    for kill in 1..=args.kills {
        eprintln!("failover: round {kill} of {}", args.kills);
        for Cluster { label, processes, files, .. } in &mut clusters {
            let scenario = Scenario::KillMaster;
            Round { scenario, label, cluster: files, processes, figures: &mut figures, interrupt }.run(kill).await?;
        }
    }
    Ok(figures)
}

async fn measure_rates(variants: &[Variant; 2], consumers: usize, figures: &mut Figures) -> anyhow::Result<()> {
    let clusters = start_both(variants).await?;
    let clients = [fill(&clusters[0]).await?, fill(&clusters[1]).await?];
    let mut add = |name, rates: [f64; 2]| {
        clusters.iter().zip(rates).for_each(|(cluster, rate)| figures.add(cluster.label, name, "messages/s", rate));
    };
    add(
        IN_FLIGHT,
        compare(&clients, consumers, |clients| Pops::new(clients, consumers, Acknowledging::InFlight)).await?,
    );
    add(ONE_BY_ONE, compare(&clients, 1, |clients| Pops::new(clients, 1, Acknowledging::OneByOne)).await?);
    add(SENDS, compare(&clients, PRODUCERS_AT_WORK, |clients| Sends::plain(clients, SENT_TOPIC)).await?);
    Ok(())
}

async fn compare<W: Work>(
    [first, second]: &[Clients; 2],
    workers: usize,
    work: impl Fn(&Clients) -> Arc<W>,
) -> anyhow::Result<[f64; 2]> {
    rate::compare(work(first), work(second), workers).await
}
