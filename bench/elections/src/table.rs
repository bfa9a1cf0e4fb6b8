//! Adds up the runs of a system to its row of the table.

use crate::faults::{PROBLEMS, Schedule};
use crate::history::History;
use crate::models::System;
use crate::world::Tracing;

pub const HEADER: &str = "\
| model                  | two leaders | writes lost     | served | converged | rounds | messages |
|------------------------|-------------|-----------------|--------|-----------|--------|----------|
";
/// The row has the median of so many elections.
const ELECTIONS: u64 = 5;

/// The runs of each problem.
pub fn runs(system: &System, seeds: u64) -> [Vec<History>; 4] {
    PROBLEMS.map(|problem| (0..seeds).map(|seed| (system.run)(&Schedule::draw(problem, seed), Tracing::Off)).collect())
}

pub fn row(system: &System, seeds: u64) -> String {
    let runs = runs(system, seeds);
    let sum = |count: fn(&History) -> usize| runs.iter().flatten().map(count).sum::<usize>();
    let by_problem = |count: fn(&History) -> usize| match sum(count) {
        0 => "none".to_owned(),
        _ => runs.each_ref().map(|it| it.iter().map(count).sum::<usize>().to_string()).join("/"),
    };
    let (split, lost) = (by_problem(|it| it.two_leaders().iter().len()), by_problem(|it| it.lost().count()));
    let served = 100 * sum(History::served) / sum(|it| it.attempts);
    let converged = 100 * sum(|it| it.has_converged.into()) / sum(|_| 1);
    let election = |seed| (system.run)(&Schedule::one_crash(seed), Tracing::Off).election;
    let mut costs: Vec<_> = (0..ELECTIONS).map(election).collect();
    costs.sort();
    let cost = costs[costs.len() / 2].filter(|it| it.messages > 0);
    let [rounds, messages] =
        cost.map_or(["-"; 2].map(String::from), |it| [it.rounds, it.messages].map(|it| it.to_string()));
    let name = system.name;
    format!("| {name:22} | {split:11} | {lost:15} | {served:4} % | {converged:7} % | {rounds:>6} | {messages:>8} |\n")
}
