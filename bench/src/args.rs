//! The command line of baton-bench.

use admin::mqbench::args::{Programs, ResultFormat, duration};
use clap::{Args as ClapArgs, Parser, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Parser)]
#[command(name = "baton-bench", version, about = "Measures the figures of docs/BENCHMARKS.md, on clusters of its own")]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Measure failover, start and memory; exit status 1 if an acknowledged message was lost
    Figures(FiguresArgs),
    /// Count the changes of a master that never fails, on busy cores or a slow network; needs root; exit status 1 if an
    /// acknowledged message was lost
    Stability(StabilityArgs),
    /// Measure what features cost on one broker: groups, topics, timers, pops, transactions, the index, signatures
    Features(FeaturesArgs),
    /// Measure what it costs that answers to consumers wait for three strict replicas: pops, sends and failover beside
    /// a baseline; exit status 1 if an acknowledged message was lost
    ConsumerState(ConsumerStateArgs),
    /// Measure what checksums, TLS between replicas and the archive cost in sends to three strict replicas
    Protection(ProtectionArgs),
    /// Measure what an operation costs at a usual size and at ten times that, and what the smallest deployments take
    Scale(ScaleArgs),
    /// Measure how fast a new replica copies a log, how soon a killed broker serves, and what the forms of deployment
    /// can do; exit status 1 if an acknowledged message was lost
    Deployments(DeploymentsArgs),
    /// Measure how a normal producer is served while another client attacks the cluster
    Attack(AttackArgs),
    /// Measure how much load three controllers handle, and how fast they fail over thousands of simulated broker sets
    Controller(ControllerArgs),
}

#[derive(Debug, Clone, ClapArgs)]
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

#[derive(Debug, Clone, ClapArgs)]
pub struct ProtectionArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// How often each is measured, each time on new clusters
    #[arg(long, default_value_t = 3, value_name = "N")]
    pub rounds: u32,
    /// Only these; may be repeated [default: all]
    #[arg(long, value_name = "PROTECTION")]
    pub only: Vec<super::protection::Protection>,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct FiguresArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// How often each is measured
    #[arg(long, default_value_t = 20, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Only these; may be repeated [default: all but cut-master and aliases]
    #[arg(long, value_name = "SCENARIO")]
    pub only: Vec<super::figures::Scenario>,
    /// Start the brokers with `mqbroker --supervised`: a killed one comes back by itself
    #[arg(long)]
    pub supervised: bool,
    /// Add this line to each broker's file; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub broker_key: Vec<String>,
    #[command(flatten)]
    pub format: ResultFormat,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct StabilityArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// How long the producers send
    #[arg(long, default_value_t = 30, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1440))]
    pub minutes: u64,
    /// Threads that do nothing but use the processors
    #[arg(long, default_value_t = 0, value_name = "THREADS")]
    pub spin: u8,
    /// Delay each packet by 0 to twice this time, such as 20ms
    #[arg(long, value_parser = duration)]
    pub delay: Option<Duration>,
    #[command(flatten)]
    pub format: ResultFormat,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct FeaturesArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// Only these; may be repeated
    #[arg(long, value_name = "SCENARIO")]
    pub only: Vec<super::features::Scenario>,
    /// How often each is measured
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    #[command(flatten)]
    pub format: ResultFormat,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct ScaleArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// Only these; may be repeated
    #[arg(long, value_name = "SCENARIO")]
    pub only: Vec<super::scale::Scenario>,
    /// How often each is measured
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    #[command(flatten)]
    pub format: ResultFormat,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct DeploymentsArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// Only these; may be repeated
    #[arg(long, value_name = "SCENARIO")]
    pub only: Vec<super::deployments::Scenario>,
    /// How often each is measured
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// GiB of messages that a replica copies, or that a killed broker has
    #[arg(long, default_value_t = 2, value_name = "GIB", value_parser = clap::value_parser!(u64).range(1..=10_000))]
    pub size: u64,
    /// Folder on the disk to measure; what is put there is removed [default: the one for temporary files]
    #[arg(long, value_name = "FOLDER")]
    pub dir: Option<PathBuf>,
    #[command(flatten)]
    pub format: ResultFormat,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct AttackArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// Only these; may be repeated
    #[arg(long, value_name = "ATTACK")]
    pub only: Vec<super::attack::Kind>,
    /// Length of each attack, such as 10s
    #[arg(long, value_parser = duration, default_value = "10s")]
    pub duration: Duration,
    #[command(flatten)]
    pub format: ResultFormat,
}

#[derive(Debug, Clone, ClapArgs)]
pub struct ControllerArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// Load these controllers, host:port separated by `;`, instead of three of our own: commands and heartbeats only;
    /// the made-up broker sets are removed again
    #[arg(short = 'a', long, value_name = "ADDRESSES", conflicts_with_all = ["only", "rounds", "commands", "bin_dir"])]
    pub controllers: Option<String>,
    /// Only these; may be repeated
    #[arg(long, value_name = "SCENARIO")]
    pub only: Vec<super::controller::Scenario>,
    /// How often each is measured; commands once
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub rounds: u32,
    /// Made-up broker sets [default: 10,000 for the heartbeats, else 1,000]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub sets: Option<u32>,
    /// Replicas of each, heartbeating each second
    #[arg(long, default_value_t = 3, requires = "controllers", value_parser = clap::value_parser!(u32).range(1..=9))]
    pub replicas: u32,
    /// How long heartbeats are measured in each round, such as 10s
    #[arg(long, value_parser = duration, default_value = "10s")]
    pub duration: Duration,
    /// Commands to commit
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..=100_000_000))]
    pub commands: u32,
    #[command(flatten)]
    pub format: ResultFormat,
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_definition_is_sound() {
        Args::command().debug_assert();
    }
}
