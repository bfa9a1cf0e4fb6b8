//! `baton-bench deployments`: measures how fast a new replica copies a log, and how soon a killed broker serves again.
//! It also compares the forms of deployment. docs/BENCHMARKS.md has the limits that they must keep.

mod catch_up;
mod cluster;
mod conversion;
mod failover;
mod fill;
mod restart;
mod retention;
mod sendfile;
mod throughput;

use crate::args::DeploymentsArgs;
use crate::figures::LOST;
use crate::table::Figures;
use admin::mqbench::demo;
use anyhow::{Context, bail, ensure};
use clap::ValueEnum;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;

const GIB: u64 = 1 << 30;
/// What a broker needs beside a large log: files that are allocated ahead, and the messages of the load.
const BESIDE_THE_LOG: u64 = 5 * GIB;

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Scenario {
    /// An empty replica copies a large log, without load and at half load
    CatchUp,
    /// A broker with a large log starts again after SIGKILL
    Restart,
    /// A master deletes the expired files of a large log, at half load
    Retention,
    /// Throughput with controllers, of a DLedger group, and of masters with a slave
    Throughput,
    /// SIGKILL the master: with controllers, and in a DLedger group
    Failover,
    /// A master and its slave get controllers, under load
    Conversion,
}

impl Scenario {
    fn label(self) -> &'static str {
        match self {
            Scenario::CatchUp => "catch-up",
            Scenario::Restart => "restart after kill -9",
            Scenario::Retention => "retention",
            Scenario::Throughput => "throughput",
            Scenario::Failover => "failover",
            Scenario::Conversion => "conversion",
        }
    }

    /// How many bytes of disk a round takes at most. `size` is that of a large log.
    fn needs(self, size: u64) -> u64 {
        // Queues and index take a tenth of the log at most.
        let with_log = size / 10 * 11 + BESIDE_THE_LOG;
        match self {
            Scenario::CatchUp => 2 * with_log,
            Scenario::Restart | Scenario::Retention => with_log,
            Scenario::Throughput | Scenario::Failover | Scenario::Conversion => 3 * BESIDE_THE_LOG,
        }
    }
}

impl From<Scenario> for &'static str {
    fn from(scenario: Scenario) -> Self {
        scenario.label()
    }
}

/// Where a round keeps its files, and finds the programs.
struct Place<'a> {
    /// Each cluster gets a folder in this one.
    folder: &'a Path,
    programs: &'a Path,
    /// The size of a large log, in bytes.
    size: u64,
    /// From 0. What two rounds compare changes places.
    round: u32,
}

impl Place<'_> {
    fn new_folder(&self) -> anyhow::Result<TempDir> {
        let made = tempfile::Builder::new().prefix("baton-deployments-").tempdir_in(self.folder);
        made.with_context(|| format!("cannot make a folder in {}", self.folder.display()))
    }
}

pub async fn run(args: DeploymentsArgs) -> anyhow::Result<ExitCode> {
    let programs = demo::programs(&args.programs)?;
    let interrupt = node::shutdown::on_signals();
    let scenarios = if args.only.is_empty() { Scenario::value_variants().to_vec() } else { args.only.clone() };
    let folder = args.dir.clone().unwrap_or_else(std::env::temp_dir);
    let folder = folder.canonicalize().with_context(|| format!("{}: no such folder", folder.display()))?;
    let size = args.size * GIB;
    check_disk(&folder, scenarios.iter().map(|it| it.needs(size)).max().unwrap_or_default())?;
    let mut figures = Figures::default();
    for scenario in scenarios {
        for round in 0..args.rounds {
            eprintln!("{}: round {} of {}", scenario.label(), round + 1, args.rounds);
            let place = Place { folder: &folder, programs: &programs, size, round };
            tokio::select! {
                done = measure(scenario, &place, &mut figures, &interrupt) => done?,
                () = interrupt.cancelled() => bail!("interrupted"),
            }
        }
    }
    args.format.print(&figures, &figures.text())?;
    Ok(if figures.sum(LOST) == 0.0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn measure(
    scenario: Scenario,
    place: &Place<'_>,
    figures: &mut Figures,
    interrupt: &CancellationToken,
) -> anyhow::Result<()> {
    match scenario {
        Scenario::CatchUp => catch_up::measure(place, figures).await,
        Scenario::Restart => restart::measure(place, figures).await,
        Scenario::Retention => retention::measure(place, figures).await,
        Scenario::Throughput => throughput::measure(place, figures).await,
        Scenario::Failover => failover::measure(place, figures, interrupt).await,
        Scenario::Conversion => conversion::measure(place, figures).await,
    }
}

/// Fails if the folder is in memory, or has less space than `needed` bytes.
fn check_disk(folder: &Path, needed: u64) -> anyhow::Result<()> {
    let (name, look) = (folder.display(), || format!("cannot look for free space in {}", folder.display()));
    // TMPFS_MAGIC of linux/magic.h
    let is_in_memory = rustix::fs::statfs(folder).with_context(look)?.f_type == 0x0102_1994;
    ensure!(!is_in_memory, "{name} is in memory (tmpfs), and this measures disks: name a folder on a disk with --dir");
    let disk = rustix::fs::statvfs(folder).with_context(look)?;
    let free = disk.f_bavail * disk.f_frsize;
    ensure!(
        free >= needed,
        "{name} has {} GiB of free space, and this takes up to {} GiB: name another folder with --dir, or measure less \
         with --size and --only",
        free / GIB,
        needed.div_ceil(GIB)
    );
    Ok(())
}

/// Returns millions of bytes per second.
fn mb_per_second(bytes: u64, took: Duration) -> f64 {
    (bytes as f64 / 1e6 / took.as_secs_f64()).round()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_without_enough_space_is_refused_before_anything_starts() {
        let error = check_disk(Path::new("/"), u64::MAX).unwrap_err().to_string();
        assert!(error.starts_with("/ has ") && error.contains("takes up to 17179869184 GiB"), "{error}");
        let error = check_disk(Path::new("/dev/shm"), 0).unwrap_err().to_string();
        assert!(error.starts_with("/dev/shm is in memory"), "{error}");
    }

    #[test]
    fn a_copy_of_the_log_needs_its_space_again() {
        let needs = |scenario: Scenario| scenario.needs(20 * GIB) / GIB;
        assert_eq!([needs(Scenario::CatchUp), needs(Scenario::Restart), needs(Scenario::Failover)], [54, 27, 15]);
    }
}
