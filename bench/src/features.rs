//! `baton-bench features`: times each feature through each interface, beside a plain send. Each cell of the table has a
//! new cluster of three replicas, because on a shared one the later cells are slower.

mod cell;
mod feature;
mod grpc;
mod message;
mod page_cache;
mod remoting;
mod servers;
mod tally;

use crate::table::Figures;
use admin::mqbench::args::{Programs, ResultFormat};
use admin::mqbench::demo;
use anyhow::Context;
use cell::Load;
use clap::{ValueEnum, value_parser};
use feature::Feature;
use serde::Serialize;
use servers::{Interface, Servers};
use std::process::ExitCode;
use std::time::Duration;

#[derive(Debug, Clone, clap::Args)]
pub struct FeaturesArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// How often each is measured, each time on new clusters
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub rounds: u32,
    /// Only these, and the plain send; may be repeated [default: all]
    #[arg(long, value_name = "FEATURE")]
    pub only: Vec<Feature>,
    /// Only through these; may be repeated
    #[arg(long, value_enum, default_values_t = Interface::value_variants().to_vec())]
    pub interface: Vec<Interface>,
    /// The size of the bodies; may be repeated
    #[arg(long, default_values_t = [1, 64], value_name = "N", value_parser = value_parser!(u16).range(1..=128))]
    pub kib: Vec<u16>,
    /// How long each cell sends
    #[arg(long, default_value = "1", value_parser = seconds)]
    pub seconds: Duration,
    /// A cell sends no more bodies than this. The disk needs six times as much, and room for reserved log files
    #[arg(long, default_value_t = 256, value_name = "N", value_parser = value_parser!(u32).range(2..))]
    pub most_mib: u32,
    /// Add this line to each broker's file; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub broker_key: Vec<String>,
    #[command(flatten)]
    pub format: ResultFormat,
}

fn seconds(text: &str) -> anyhow::Result<Duration> {
    Ok(Duration::try_from_secs_f64(text.parse()?)?)
}

#[derive(Default, Serialize)]
struct Tables {
    rates: Figures,
    ratios: Figures,
    costs: Figures,
    failures: u32,
}

pub async fn run(args: FeaturesArgs) -> anyhow::Result<ExitCode> {
    let (mut tables, interrupt) = (Tables::default(), node::shutdown::on_signals());
    let measuring = async {
        for round in 1..=args.rounds {
            eprintln!("round {round} of {}", args.rounds);
            for kib in &args.kib {
                for interface in &args.interface {
                    measure_column(&args, *interface, *kib, &mut tables).await?;
                }
            }
        }
        anyhow::Ok(())
    };
    interrupt.run_until_cancelled(measuring).await.context("interrupted")??;
    let grids = [
        tables.rates.grid("operations a second"),
        tables.ratios.grid("as a share of plain sends"),
        tables.costs.grid("µs of all brokers for each"),
    ];
    args.format.print(&tables, &grids.join("\n"))?;
    Ok(if tables.failures > 0 { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

async fn measure_column(
    args: &FeaturesArgs,
    interface: Interface,
    kib: u16,
    tables: &mut Tables,
) -> anyhow::Result<()> {
    let label: &str = format!("{}, {kib} KiB", name(&interface)).leak();
    let (programs, most_messages) = (demo::programs(&args.programs)?, u64::from(args.most_mib) * 1024 / u64::from(kib));
    let load = Load { body_bytes: usize::from(kib) * 1024, time: args.seconds, most_messages };
    let warm_up = Load { time: load.time / 10, most_messages: most_messages.div_ceil(10), ..load };
    let is_wanted = |it: &Feature| *it == Feature::Send || args.only.is_empty() || args.only.contains(it);
    let mut plain_rate = f64::NAN;
    for feature in Feature::value_variants().iter().copied().filter(|it| is_wanted(it) && it.exists_in(interface)) {
        let name = name(&feature);
        let servers = Servers::start(programs.clone(), &args.broker_key, interface).await?;
        cell::measure(&servers, Feature::Send, warm_up).await.with_context(|| format!("{label}: the warm-up"))?;
        let (rate, micros) = match cell::measure(&servers, feature, load).await {
            Ok(measured) => (measured.rate(), measured.brokers_micros_each()),
            Err(error) => {
                eprintln!("{label}: {name} has failed: {error:#}");
                tables.failures += 1;
                (f64::NAN, f64::NAN)
            }
        };
        eprintln!("{label}: {name}: {rate:.0}");
        if feature == Feature::Send {
            plain_rate = rate;
        }
        tables.rates.add(label, &name, "1/s", rate.round());
        tables.ratios.add(label, &name, "of plain sends", rate / plain_rate);
        tables.costs.add(label, &name, "µs", micros);
    }
    Ok(())
}

fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|it| it.get_name().to_owned()).unwrap_or_default()
}
