//! An operator gives the manual's commands in any order, beside messages of each kind and one fault at a time.
//!
//! `step` draws the steps of a seed. `run` carries each out on real processes (`site`, `clients`), and compares the
//! result with the `model`. A failure is shrunk to the steps that it needs, and printed as a command that plays them.
//!
//! A new command needs its [`Step`], its rule in the model, and its arm in `run`.

mod clients;
mod model;
mod run;
mod site;
mod step;

use baton_tests::{SECOND, TIMEOUT};
use std::sync::Mutex;
use std::time::Duration;
use step::Step;

/// Seeds that run at a time. Each mostly waits for its servers.
const PARALLEL_SEEDS: usize = 3;
/// A step that misses a message waits this long while a failure is shrunk, because that takes dozens of runs.
const SHRINKING_TIMEOUT: Duration = SECOND.saturating_mul(6);

fn setting(name: &str) -> Option<String> {
    std::env::var(format!("BATON_OPERATIONS_{name}")).ok().filter(|value| !value.is_empty())
}

fn number(name: &str) -> Option<u64> {
    setting(name).map(|text| text.parse().unwrap_or_else(|_| panic!("{name}={text}: want a number")))
}

/// The wait for something that has to happen.
fn timeout() -> Duration {
    number("SECONDS").map_or(TIMEOUT, Duration::from_secs)
}

/// Leaves out ever smaller runs of steps, for as long as `fails` holds.
fn shrink<T: Clone>(mut steps: Vec<T>, mut fails: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut length = steps.len();
    while length > 1 {
        length = length.div_ceil(2);
        let mut end = steps.len();
        while end > 0 {
            let start = end.saturating_sub(length);
            let shorter = [&steps[..start], &steps[end..]].concat();
            if fails(&shorter) {
                steps = shorter;
            }
            end = start;
        }
    }
    steps
}

/// What to print about a seed that fails.
fn report(seed: u64) -> Option<String> {
    let steps = step::draw(seed);
    let failure = run::play(&steps, timeout()).err()?;
    let mut steps = steps[..failure.steps].to_vec();
    if number("SHRINK") != Some(0) {
        steps = shrink(steps, |steps| run::play(steps, SHRINKING_TIMEOUT).is_err_and(|it| it.rule == failure.rule));
    }
    Some(format!("seed {seed}: {failure}\n    make operations STEPS='{}'", step::to_text(&steps)))
}

fn check_seeds(seeds: std::ops::Range<u64>) {
    let (count, left, reports) = (seeds.end - seeds.start, Mutex::new(seeds), Mutex::new(Vec::new()));
    let next = || left.lock().expect("no thread has panicked").next();
    let work = || {
        while let Some(seed) = next() {
            let report = report(seed).inspect(|report| println!("{report}"));
            reports.lock().expect("no thread has panicked").extend(report);
        }
    };
    std::thread::scope(|scope| (0..PARALLEL_SEEDS).for_each(|_| drop(scope.spawn(work))));
    let failed = reports.into_inner().expect("no thread has panicked").len();
    assert_eq!(failed, 0, "of {count} seeds have failed");
    println!("{count} seeds have passed");
}

#[track_caller]
fn play(text: &str) {
    let steps: Vec<Step> = step::parse(text).unwrap_or_else(|why| panic!("{why}"));
    run::play(&steps, timeout()).unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn no_order_of_commands_loses_a_message() {
    let first = number("SEED").unwrap_or(1);
    match setting("STEPS") {
        Some(steps) => play(&steps),
        None => check_seeds(first..first + number("SEEDS").unwrap_or(3)),
    }
}

#[test]
fn a_failure_shrinks_to_the_steps_that_it_needs() {
    assert_eq!(shrink(Vec::from_iter(0..40), |steps| steps.contains(&7) && steps.contains(&31)), [7, 31]);
}

/// Slips that span several sets or need a tool. Those within one broker are in `broker/remoting/tests`.
mod slips {
    use super::play;

    #[test]
    fn an_undeleted_topic_has_its_retention_although_it_was_created_again() {
        play(
            "Declare Orders Reserved; Send Orders Plain A; Consume; Expire; Delete Orders; Declare Orders Default; \
             Undelete Orders; Expire",
        );
    }

    #[test]
    fn a_set_that_was_down_keeps_a_topic_that_was_deleted_and_undeleted() {
        play("AddSet; Send Orders Plain B; StopSet; Delete Orders; Undelete Orders; StartSet");
    }

    #[test]
    fn a_set_that_was_down_undoes_its_deletion() {
        play("AddSet; Send Orders Plain B; Delete Orders; StopSet; Undelete Orders; StartSet");
    }

    #[test]
    fn a_further_set_gets_an_undeleted_topic() {
        play("Delete Orders; Undelete Orders; AddSet");
    }

    #[test]
    fn a_line_that_is_left_out_needs_a_consent_and_can_be_put_back() {
        play("Declare Orders Reserved; Send Orders Plain A; Consume; Expire; Declare Orders Default; Expire");
    }

    #[test]
    fn a_pruned_group_goes_on_when_its_entry_returns() {
        play("Send Orders Plain A; Expire; PruneGroup Billing; PruneGroup Shipping; Expire; DeclareGroup Billing");
    }

    #[test]
    fn a_group_that_counts_again_is_owed_new_messages_although_older_ones_have_expired() {
        let missed = "Send Orders Plain A; Expire";
        play(&format!(
            "PruneGroup Billing; PruneGroup Shipping; {missed}; DeclareGroup Billing; {missed}; Consume; \
             Update Orders ExpireUnread; {missed}; Update Orders Default; {missed}"
        ));
    }

    #[test]
    fn dead_letters_stay_for_a_group_that_begins_at_an_expired_offset() {
        play("Send Orders Plain A; DeadLetter Orders; Expire; WatchDeadLetters; Expire");
    }

    #[test]
    fn a_retiring_set_passes_on_the_dead_letters_in_its_packs() {
        play("AddSet; Send Orders Plain B; DeadLetter Orders; WatchDeadLetters; Expire; ForgetDeadLetters; RetireSet");
    }
}
