//! The command line of baton-bench.

use crate::attack::AttackArgs;
use crate::consumer_state::ConsumerStateArgs;
use crate::features::FeaturesArgs;
use crate::figures::FiguresArgs;
use crate::footprint::FootprintArgs;
use crate::packs::PacksArgs;
use crate::protection::ProtectionArgs;
use crate::traces::TracesArgs;
use clap::{Parser, Subcommand};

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
    /// Measure what it costs that answers to consumers wait for three strict replicas: pops, sends and failover beside
    /// a baseline; exit status 1 if an acknowledged message was lost
    ConsumerState(ConsumerStateArgs),
    /// Measure what checksums, TLS between replicas and the archive cost in sends to three strict replicas
    Protection(ProtectionArgs),
    /// Measure sends, reads and memory with packs beside a kept log, and a flood beyond a limit
    Packs(PacksArgs),
    /// Measure `baton trace` among ten million messages, without sends and beside them
    Traces(TracesArgs),
    /// Measure each feature through remoting, gRPC and mqproxy, beside a plain send; exit status 1 if one fails
    Features(FeaturesArgs),
    /// Measure the start, memory and disk of `baton dev`
    Footprint(FootprintArgs),
    /// Measure how a normal producer is served while another client attacks the cluster
    Attack(AttackArgs),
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
