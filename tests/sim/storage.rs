//! The real store over a simulated disk. The disk loses what was not synced, tears it, flips bits, is full, or fails.
//! Each seed plays a series of starts and crashes of one store (S9, S11, S12).
//!
//! A seed has 60 steps: appends, replication, flushes, truncation, deletion, stops. It simulates these faults:
//!
//! - The process dies at any access to the disk, also during truncation and recovery.
//! - Power is lost. Any sector of 512 bytes that was not synced may be lost, and any new file name.
//! - The disk is full, fails, or refuses syncs.
//! - The disk changes a bit of a record, or loses the checkpoint or a consume queue. The folder of the commit log is
//!   missing.
//!
//! The store must keep what it has called flushed, show nothing unconfirmed or truncated, give no queue offset twice,
//! and report its losses and a full disk. Only bits that the checksum or the layout of a record protects are changed,
//! because the store cannot notice others.

mod checks;
mod damage;
mod flaws;
mod life;
mod model;
mod pages;

use crate::checks::Violation;
pub use flaws::{ALL as FLAWS, PlantedBug};
use life::{Counts, StoreRun};

/// Number of seeds that `make test` runs.
const SEEDS: u64 = 300;

/// Creates a folder for a store, in memory if the machine has `/dev/shm`.
pub fn home() -> tempfile::TempDir {
    let memory = std::path::Path::new("/dev/shm");
    let parent = if memory.is_dir() { memory.to_owned() } else { std::env::temp_dir() };
    tempfile::Builder::new().prefix("baton-sim-").tempdir_in(parent).expect("room for a folder")
}

struct RunResult {
    violation: Option<Violation>,
    hash: u64,
    counts: Counts,
    trace: Vec<String>,
}

fn live(seed: u64, flaw: Option<PlantedBug>) -> RunResult {
    node::random::simulate(seed);
    let mut life = StoreRun::new(seed, flaw);
    let violation = life.live();
    RunResult { violation, hash: life.hash, counts: life.counts, trace: life.trace }
}

#[test]
fn no_seed_breaks_a_stores_promise() {
    let count = crate::number("BATON_SIM_SEEDS").unwrap_or(SEEDS);
    let first = crate::number("BATON_SIM_SEED").unwrap_or(1);
    let began = std::time::Instant::now();
    let (mut sum, mut broken) = (Counts::default(), Vec::new());
    for (seed, it) in (first..).zip(crate::all(first..first + count, |seed| live(seed, None))) {
        sum.appended += it.counts.appended;
        sum.crashes += it.counts.crashes;
        sum.cuts += it.counts.cuts;
        sum.damages += it.counts.damages;
        sum.torn += it.counts.torn;
        if let Some(why) = it.violation {
            println!("store seed {seed}: {}: {}", why.rule, why.what);
            broken.push((seed, it.trace));
        }
    }
    let took = began.elapsed().as_secs_f64();
    println!(
        "{count} stores from seed {first}: {} appends, {} ends of a process, {} cuts, {} damages, {} torn unseen; {} \
         broke a promise\n{:.0} lives with {:.0} crashes judged in a second, {took:.1} s",
        sum.appended,
        sum.crashes,
        sum.cuts,
        sum.damages,
        sum.torn,
        broken.len(),
        count as f64 / took,
        sum.crashes as f64 / took,
    );
    if let Some((seed, trace)) = broken.first() {
        panic!("{}\nstore seed {seed}; see it again: make sim SEEDS=1 SEED={seed}", trace.join("\n"));
    }
}

/// Returns how many seeds it takes to find a planted bug, and the check that finds it. A seed that breaks a rule
/// without the bug, too, does not count.
pub fn hunt(flaw: PlantedBug, first: u64, most: u64) -> Option<(u64, Violation)> {
    (1..=most).find_map(|count| {
        let seed = first + count - 1;
        let by = live(seed, Some(flaw)).violation?;
        live(seed, None).violation.is_none().then_some((count, by))
    })
}

#[test]
fn the_same_seed_is_the_same_life_of_a_store() {
    for seed in 1..=20 {
        assert_eq!(live(seed, None).hash, live(seed, None).hash, "seed {seed}");
    }
    assert_ne!(live(1, None).hash, live(2, None).hash);
}
