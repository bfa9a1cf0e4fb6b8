//! The known results, with few seeds. Only this file says what to expect of a model.

use crate::faults::{PROBLEMS, Problem, Schedule};
use crate::history::History;
use crate::models::{SYSTEMS, System, find};
use crate::world::Tracing;
use crate::{PAGE, SEEDS, table, trace};

fn system(name: &str) -> &'static System {
    find(name).expect(name)
}

fn finds(name: &str, problem: Problem, violation: fn(History) -> bool) -> bool {
    (0..SEEDS).map(|seed| (system(name).run)(&Schedule::draw(problem, seed), Tracing::Off)).any(violation)
}

fn assert_sound(name: &str, run: &History) {
    assert_eq!((run.lost().next(), run.has_converged), (None, true), "{name}");
}

#[test]
fn without_faults_every_model_serves_and_keeps_all_writes() {
    for it in &SYSTEMS {
        let run = (it.run)(&Schedule { seed: 0, faults: Vec::new() }, Tracing::Off);
        assert_sound(it.name, &run);
        assert_eq!(run.served(), run.attempts, "{}", it.name);
    }
}

#[test]
fn a_partition_splits_the_brain_of_bully_and_of_zen_with_a_low_minimum() {
    for name in ["bully", "zen-minimum-2"] {
        assert!(finds(name, Problem::SplitBrain, |it| it.two_leaders().is_some()), "{name}");
    }
    assert!(!finds("zen", Problem::SplitBrain, |it| it.two_leaders().is_some()));
}

#[test]
fn the_safe_models_have_one_leader_and_keep_their_data() {
    for name in ["paxos", "zab", "raft", "mongodb", "kafka", "baton"] {
        for run in table::runs(system(name), 3).iter().flatten() {
            assert_sound(name, run);
            assert_eq!(run.two_leaders(), None, "{name}");
        }
    }
}

#[test]
fn each_safe_model_loses_data_without_one_of_its_rules() {
    let rules = ["paxos-any-value", "zab-no-epochs", "raft-any-log", "mongodb-no-rollback", "baton-no-truncation"];
    for name in rules.into_iter().chain(["mongodb-w1", "kafka-unclean", "baton-unclean"]) {
        assert!(PROBLEMS.iter().rev().any(|it| finds(name, *it, |it| it.lost().count() > 0)), "{name}");
    }
}

#[test]
fn eureka_stays_available_and_converges_by_its_repairs() {
    for run in table::runs(system("eureka"), 2).iter().flatten() {
        assert_sound("eureka", run);
        assert_eq!(run.served(), run.attempts);
    }
    assert!(finds("eureka-no-repair", Problem::SplitBrain, |it| !it.has_converged));
}

#[test]
fn a_seed_repeats_its_run() {
    for name in ["raft", "baton"] {
        let run = || (system(name).run)(&Schedule::draw(Problem::LateVotes, 1), Tracing::On);
        assert!(run() == run(), "{name}");
    }
}

/// `make elections` compares all rows. Baton's is the one that a change of the product can move.
#[test]
fn the_page_shows_what_the_lab_prints() {
    for text in [table::row(system("baton"), SEEDS), trace::shortest(system("bully"), 1).expect("a violation")] {
        assert!(std::fs::read_to_string(PAGE).expect(PAGE).contains(&text), "README.md lacks:\n{text}");
    }
}
