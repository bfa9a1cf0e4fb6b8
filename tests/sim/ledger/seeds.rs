//! The seeded test of the ledger as a whole.

use super::Tally;
use crate::mutants::Mutant;
use crate::rng::Rng;
use crate::schedule::Schedule;
use crate::world::{Report, TraceMode, play};
use crate::{all, number};
use std::fmt::Write;

/// Seeds that `make test` runs. `make sim` runs one for every ten of its own.
const SEEDS: u64 = 4;
const FAULTS_UNTIL_MS: u64 = 200_000;

/// One fault at a time, and between them files expire on all replicas. The odd seeds have packs.
pub fn schedule(seed: u64) -> Schedule {
    let mut rng = Rng::new(seed);
    let setting = if seed.is_multiple_of(2) { "ledger" } else { "packs" };
    let mut text = format!("{setting}; network {seed}; calm at {FAULTS_UNTIL_MS} ms");
    let mut at = 8_000 + rng.below(8_000);
    while at < FAULTS_UNTIL_MS - 10_000 {
        let lasts = rng.pick(&[50, 1_000, 8_000]);
        let act = match rng.below(6) {
            0 | 1 => format!("kill a.master for {lasts} ms"),
            2 => format!("kill a.slave for {lasts} ms"),
            3 => format!("pause a.master for {lasts} ms"),
            4 => format!("kill a for {lasts} ms"),
            _ => "switch a".to_owned(),
        };
        // Every fourth seed has no fault at all.
        if !seed.is_multiple_of(4) {
            write!(text, "; {at} ms: {act}").expect("a text");
        }
        at += lasts + rng.between(2_000, 6_000);
        write!(text, "; {at} ms: expire a").expect("a text");
        at += rng.between(100, 6_000);
    }
    text.parse().expect("a schedule")
}

fn run(seed: u64, mutant: Option<Mutant>) -> Report {
    play(&schedule(seed), mutant, TraceMode::Nothing)
}

#[test]
fn no_seed_lets_a_group_miss_a_message() {
    let count = number("BATON_SIM_SEEDS").map_or(SEEDS, |seeds| seeds.div_ceil(10));
    let first = number("BATON_SIM_SEED").unwrap_or(1);
    let reports = all(first..first + count, |seed| run(seed, None));
    let mut failures = String::new();
    for (seed, Report { violation, .. }) in (first..).zip(&reports) {
        if let Some(violation) = violation {
            let command = format!("make sim SCHEDULE='{}'", schedule(seed).on_one_line());
            writeln!(failures, "seed {seed}: {}: {}\n    {command}", violation.rule, violation.what).expect("a text");
        }
    }
    let sum = |part: &dyn Fn(&Tally) -> usize| reports.iter().map(|report| part(&report.ledger)).sum::<usize>();
    let deliveries = [0, 1, 2].map(|kind| [0, 1].map(|route| sum(&|tally| tally.deliveries[kind][route])));
    let changes = [
        sum(&|it| it.deleted_topics),
        sum(&|it| it.deleted_groups),
        sum(&|it| it.added_queues),
        sum(&|it| it.emptied),
        sum(&|it| it.reads_of_packs),
    ];
    let [topics, groups, queues, emptied, parts] = changes;
    println!(
        "{count} seeds of the ledger: {deliveries:?} owed messages were pulled, popped and received by gRPC, directly \
         and through a proxy. {topics} topics and {groups} groups were deleted, {queues} queues added, and queues were \
         empty after an expiry for {emptied} s. {parts} parts of packs were read"
    );
    assert!(failures.is_empty(), "{failures}");
    // A seed that is repeated alone need not meet every case.
    if count >= SEEDS {
        assert!(deliveries.iter().flatten().chain(&changes).all(|it| *it > 0), "the runs have tried too little");
    }
}

#[test]
fn the_ledger_finds_planted_bugs() {
    let planted = [
        (Mutant::LetsUnreadMessagesExpire, 4),
        (Mutant::ForgetsWhenGroupsWereCreated, 4),
        (Mutant::ListsIncompletePacks, 1),
    ];
    let found = all(0..planted.len() as u64, |index| {
        let (mutant, first_seed) = planted[index as usize];
        let violation = |seed| run(seed, Some(mutant)).violation;
        (0..10).any(|round| violation(first_seed + 4 * round).is_some_and(|it| it.what.contains("has not got")))
    });
    assert_eq!(found, [true; 3]);
}
