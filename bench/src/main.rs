//! `baton-bench`: measures the figures that docs/BENCHMARKS.md shows. It is for Baton's developers.
//! `mqbench` measures clusters of users.

mod args;
mod attack;
mod consumer_state;
mod controller;
mod deployments;
mod features;
mod figures;
mod hosts;
mod pair;
mod protection;
mod rate;
mod rounds;
mod scale;
mod stability;
mod steady_load;
mod table;

use args::{Args, Command};
use clap::Parser;
use std::process::ExitCode;

#[tokio::main]
async fn main() -> anyhow::Result<ExitCode> {
    match Args::parse().command {
        Command::Figures(args) => figures::run(args).await,
        Command::Stability(args) => stability::run(args).await,
        Command::Features(args) => features::run(args).await,
        Command::ConsumerState(args) => consumer_state::run(args).await,
        Command::Protection(args) => protection::run(args).await,
        Command::Scale(args) => scale::run(args).await,
        Command::Deployments(args) => deployments::run(args).await,
        Command::Attack(args) => attack::run(args).await,
        Command::Controller(args) => controller::run(args).await,
    }
}
