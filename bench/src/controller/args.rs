//! The command line of `baton-bench controller`.

use admin::mqbench::args::{Programs, ResultFormat, duration};
use std::time::Duration;

#[derive(Debug, Clone, clap::Args)]
pub struct ControllerArgs {
    #[command(flatten)]
    pub programs: Programs,
    /// Load these controllers, host:port separated by `;`, instead of three of our own: commands and heartbeats only;
    /// the made-up broker sets are removed again
    #[arg(short = 'a', long, value_name = "ADDRESSES", conflicts_with_all = ["only", "rounds", "commands", "bin_dir"])]
    pub controllers: Option<String>,
    /// Only these; may be repeated
    #[arg(long, value_name = "SCENARIO")]
    pub only: Vec<Scenario>,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Scenario {
    /// 10,000 broker sets heartbeat as often as the leader asks them to, or else each second
    Heartbeats,
    /// The masters of 1,000 sets are killed at once
    MastersKilled,
    /// The masters of 1,000 sets fall silent at once
    MastersSilent,
    /// SIGKILL the controller leader
    LeaderKilled,
    /// A million commands as fast as they are committed; then what they left on disk, and a restart
    Commands,
}
