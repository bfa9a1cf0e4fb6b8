//! `baton-bench`: measures the figures that docs/BENCHMARKS.md shows. It is for Baton's developers.
//! `mqbench` measures clusters of users.

mod args;
mod attack;
mod clients;
mod consumer_state;
mod features;
mod figures;
mod footprint;
mod measuring;
mod packs;
mod pair;
mod protection;
mod rate;
mod requests;
mod sends;
mod table;
mod traces;

use args::{Args, Command};
use clap::Parser;
use std::process::ExitCode;

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    match Args::parse().command {
        Command::Figures(args) => figures::run(args).await,
        Command::ConsumerState(args) => consumer_state::run(args).await,
        Command::Protection(args) => protection::run(args).await,
        Command::Packs(args) => packs::run(args).await,
        Command::Traces(args) => traces::run(args).await,
        Command::Features(args) => features::run(args).await,
        Command::Footprint(args) => footprint::run(args).await,
        Command::Attack(args) => attack::run(args).await,
    }
}
