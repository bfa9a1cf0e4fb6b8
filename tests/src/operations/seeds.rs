//! Plays seeds, and shrinks those that fail. The Makefile passes its variables on as `BATON_OPERATIONS_…`.

use super::run;
use super::site::Site;
use super::step::{self, Step};
use crate::{SECOND, TIMEOUT};
use std::sync::Mutex;
use std::time::Duration;

/// Seeds that run at a time. On real processes each mostly waits for its servers.
const PARALLEL_SEEDS: usize = 3;
/// A step that misses a message waits this long while a failure is shrunk, because that takes dozens of runs.
const SHRINKING_TIMEOUT: Duration = SECOND.saturating_mul(10);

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

/// Plays steps as a failure prints them. Panics unless they pass.
#[track_caller]
pub fn play<S: Site>(text: &str) {
    let steps: Vec<Step> = step::parse(text).unwrap_or_else(|why| panic!("{why}"));
    run::play::<S>(&steps, timeout()).unwrap_or_else(|failure| panic!("{failure}"));
}

/// Plays so many seeds, unless the environment names other seeds or steps. Panics unless all pass.
#[track_caller]
pub fn check_seeds<S: Site>(count: u64) {
    if let Some(steps) = setting("STEPS") {
        return play::<S>(&steps);
    }
    let (first, count) = (number("SEED").unwrap_or(1), number("SEEDS").unwrap_or(count));
    let (left, reports) = (Mutex::new(first..first + count), Mutex::new(Vec::new()));
    let next = || left.lock().expect("no thread has panicked").next();
    let work = || {
        while let Some(seed) = next() {
            let report = report::<S>(seed).inspect(|report| println!("{report}"));
            reports.lock().expect("no thread has panicked").extend(report);
        }
    };
    std::thread::scope(|scope| (0..PARALLEL_SEEDS).for_each(|_| drop(scope.spawn(work))));
    let failed = reports.into_inner().expect("no thread has panicked").len();
    assert!(failed == 0, "{failed} of {count} seeds have failed");
    println!("{count} seeds have passed");
}

/// What to print about a seed that fails.
fn report<S: Site>(seed: u64) -> Option<String> {
    let steps = step::draw(seed, S::supports);
    let failure = run::play::<S>(&steps, timeout()).err()?;
    let mut steps = steps[..failure.steps].to_vec();
    if number("SHRINK") != Some(0) {
        let fails = |steps: &[Step]| run::play::<S>(steps, SHRINKING_TIMEOUT).is_err_and(|it| it.rule == failure.rule);
        steps = shrink(steps, fails);
    }
    Some(format!("seed {seed}: {failure}\n    make {} STEPS='{}'", S::TARGET, step::to_text(&steps)))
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

#[test]
fn a_failure_shrinks_to_the_steps_that_it_needs() {
    assert_eq!(shrink(Vec::from_iter(0..40), |steps| steps.contains(&7) && steps.contains(&31)), [7, 31]);
}
