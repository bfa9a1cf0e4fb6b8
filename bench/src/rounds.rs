//! Measures scenarios one after the other, each for several rounds.

use anyhow::{Context, bail};
use clap::ValueEnum;
use std::path::{Path, PathBuf};

/// Where a round keeps its files, and finds the programs.
pub struct Place<'a> {
    pub folder: &'a Path,
    pub programs: PathBuf,
}

/// Gives each round a new folder. Without a choice in `only`, all scenarios run.
pub async fn run<S: ValueEnum + Copy>(
    programs: &Path,
    only: &[S],
    rounds: u32,
    label: fn(S) -> &'static str,
    mut measure: impl AsyncFnMut(S, &Place<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let interrupt = node::shutdown::on_signals();
    for &scenario in if only.is_empty() { S::value_variants() } else { only } {
        for round in 1..=rounds {
            eprintln!("{}: round {round} of {rounds}", label(scenario));
            let folder = tempfile::Builder::new().prefix("baton-bench-").tempdir().context("cannot make a folder")?;
            let place = Place { folder: folder.path(), programs: programs.to_owned() };
            tokio::select! {
                done = measure(scenario, &place) => done?,
                () = interrupt.cancelled() => bail!("interrupted"),
            }
        }
    }
    Ok(())
}
