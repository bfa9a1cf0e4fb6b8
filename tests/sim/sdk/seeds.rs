//! The seeded test of message groups as a whole.

use crate::mutants::Mutant;
use crate::rng::Rng;
use crate::schedule::Schedule;
use crate::world::{Report, TraceMode, play};
use crate::{all, number};
use std::fmt::Write;

/// Seeds that `make test` runs. `make sim` runs one for every ten of its own.
const SEEDS: u64 = 6;
const FAULTS_UNTIL_MS: u64 = 90_000;

/// Restarts, hangs and switchovers of masters and slaves, and sets that are down as a whole.
pub fn schedule(seed: u64) -> Schedule {
    let mut rng = Rng::new(seed);
    let mut text = format!("fifo; network {seed}; calm at {FAULTS_UNTIL_MS} ms");
    let mut at = 8_000 + rng.below(8_000);
    // Every third seed leaves the brokers alone, so that each batch has to be renewed for as long as it takes.
    while at < FAULTS_UNTIL_MS - 10_000 && !seed.is_multiple_of(3) {
        let set = rng.pick(&["a", "b"]);
        let lasts = rng.pick(&[50, 1_000, 8_000]);
        let act = match rng.below(6) {
            0 | 1 => format!("kill {set}.master for {lasts} ms"),
            2 => format!("kill {set}.slave for {lasts} ms"),
            3 => format!("pause {set}.master for {lasts} ms"),
            4 => format!("kill {set} for {lasts} ms"),
            _ => format!("switch {set}"),
        };
        write!(text, "; {at} ms: {act}").expect("a text");
        at += rng.between(2_000, 16_000);
    }
    text.parse().expect("a schedule")
}

fn run(seed: u64, mutant: Option<Mutant>) -> Report {
    play(&schedule(seed), mutant, TraceMode::Nothing)
}

#[test]
fn no_seed_breaks_the_order_of_message_groups() {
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
    let sum = |part: fn(&Report) -> usize| reports.iter().map(part).sum::<usize>();
    let acknowledged = sum(|report| report.groups.acknowledged);
    let renewed = sum(|report| report.groups.renewed);
    println!(
        "{count} seeds of message groups: {acknowledged} acknowledged messages in {} batches, of which {renewed} were \
         kept beyond their invisible time",
        sum(|report| report.groups.batches),
    );
    let repeated: u64 = reports.iter().map(|report| report.uses.repeated_by_proxy).sum();
    println!("{repeated} sends were acknowledged after a proxy had repeated them");
    let moved = sum(|report| report.groups.moved);
    println!("{moved} times a message group has moved to another queue");
    assert!(failures.is_empty(), "{failures}");
    // A seed that is repeated alone need not meet every case.
    if count >= SEEDS {
        assert!(
            acknowledged as u64 > 300 * count && renewed > 0 && repeated > 0 && moved > 0,
            "the runs have tried too little"
        );
    }
}

#[test]
fn each_check_of_message_groups_finds_a_planted_bug() {
    let planted = [(Mutant::TakesReconnectionForLeaving, "has held"), (Mutant::HidesLostAnswers, "nobody has had")];
    let found = all(0..planted.len() as u64, |index| {
        let (mutant, words) = planted[index as usize];
        let is_found = |seed| run(seed, Some(mutant)).violation.is_some_and(|violation| violation.what.contains(words));
        (1..=10).map(|round| 3 * round).any(is_found)
    });
    assert_eq!(found, [true; 2]);
}

#[test]
fn each_rule_of_layouts_is_needed_for_the_order() {
    let planted = [Mutant::SendsWithoutLayout, Mutant::ClosesForOtherSets, Mutant::FinishesForOtherSets];
    let found = all(0..planted.len() as u64, |index| {
        let violation = |seed| run(seed, Some(planted[index as usize])).violation;
        (1..=10).any(|seed| violation(seed).is_some_and(|it| it.rule == "fifo"))
    });
    assert_eq!(found, [true; 3]);
}

#[test]
fn a_send_that_a_proxy_repeats_without_its_mark_is_found_twice() {
    let schedule = "fifo; calm at 12000 ms; 3000 ms: kill a.master for 500 ms; 4000 ms: kill b.master for 500 ms; \
                    8000 ms: pause a.master for 3000 ms; 8500 ms: kill b.master for 1000 ms";
    let violation = |mutant| play(&schedule.parse().expect("a schedule"), mutant, TraceMode::Nothing).violation;
    assert!(violation(Some(Mutant::ProxyMarksNoRepeat)).is_some_and(|violation| violation.rule == "once"));
    assert!(violation(None).is_none());
}

/// The first messages are sent while one master knows only of its own set's queues.
#[test]
fn a_message_group_keeps_its_order_while_its_topic_is_created_set_by_set() {
    let schedule = "fifo; network 15; calm at 5000 ms; no acts";
    let violation = play(&schedule.parse().expect("a schedule"), None, TraceMode::Nothing).violation;
    assert!(violation.is_none(), "{violation:?}");
}

/// The paused replica has popped for a Go consumer, which gives up and comes back on a new connection.
#[test]
fn a_replica_that_has_stood_still_does_not_renew_what_its_client_has_given_up() {
    let schedule = "fifo; network 37; calm at 90000 ms; 15997 ms: switch a; 26861 ms: kill b.slave for 50 ms; \
                    32568 ms: kill a.master for 1000 ms; 37687 ms: kill b for 1000 ms; 41642 ms: switch b; \
                    56097 ms: kill a.slave for 50 ms; 66345 ms: pause b.master for 8000 ms";
    let violation = play(&schedule.parse().expect("a schedule"), None, TraceMode::Nothing).violation;
    assert!(violation.is_none(), "{violation:?}");
}

/// The answer to a pop waits for six seconds in the paused replica's socket.
#[test]
fn a_replica_that_has_stood_still_delivers_with_the_whole_invisible_time() {
    let schedule = "fifo; network 37; calm at 90000 ms; 15997 ms: switch a; 26861 ms: kill b.slave for 50 ms; \
                    32568 ms: kill a.master for 1000 ms; 37687 ms: kill b for 1000 ms; 40642 ms: switch b; \
                    55097 ms: kill a.slave for 50 ms; 65345 ms: pause b.master for 8000 ms";
    let violation = play(&schedule.parse().expect("a schedule"), None, TraceMode::Nothing).violation;
    assert!(violation.is_none(), "{violation:?}");
}
