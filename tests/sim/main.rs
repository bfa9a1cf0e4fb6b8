//! A deterministic simulation that searches for lost messages. It runs the real decisions of controllers and brokers on
//! one thread, under virtual time, over a network and disks that fail. One seed decides everything.
//!
//! Begin with `schedule.rs` (what goes wrong) and `world.rs` (one run). `storage.rs` tests the store alone,
//! `sdk.rs` adds applications with message groups, and `ledger.rs` follows messages to groups that come and go.
//!
//! # Add a fault, a check or a bug
//!
//! 1. Add the fault to `Act` in `schedule.rs`, and its words to `schedule/text.rs`: `Display`, `FromStr` and `FORMS`.
//! 2. Carry it out in `strike` in `world/strikes.rs`.
//! 3. Let seeds use it: add a `Kind` with its weight to `faults.rs`, and its parameters to `draw.rs`. A new kind
//!    changes the events of every seed.
//! 4. Add a line to the test in `schedule/tests.rs`.
//!
//! A new check is a method of `GroundTruth` in `checks`, to which simulated processes report what they do.
//!
//! **Plant a bug** to show that a check works. Add it to `Mutant` and `ALL` in `mutants.rs`. Check `ctx.is(Mutant::…)`
//! where the simulated environment carries out an effect. `make mutants MUTANT=YourBug` counts the seeds that find it.
//! Bugs of the store are in `storage/flaws.rs`.

mod broker;
mod bucket;
mod checks;
mod consumer;
mod controller;
mod ctx;
mod disk;
mod draw;
mod event_queue;
mod faults;
mod java;
mod ledger;
mod mutants;
mod net;
mod orderly;
mod packet;
mod popper;
mod producer;
mod records;
mod rng;
mod scenarios;
mod schedule;
mod sdk;
mod shrink;
mod storage;
mod tasks;
mod world;

use checks::{Uses, Violation};
use faults::Profile;
use mutants::{Mutant, Planted};
use rng::Rng;
use schedule::Schedule;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use world::{Report, TraceMode, play, run};

/// A run allocates many small objects that live for microseconds.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Number of seeds that `make test` runs. `make sim SEEDS=…` runs more.
const SEEDS: u64 = 20;
/// Number of seeds that `make test` tries for each planted bug. It plants only bugs that 30 seeds find, whatever the
/// first seed is.
const MUTANT_SEEDS: u64 = 60;

fn number(key: &str) -> Option<u64> {
    std::env::var(key).ok()?.parse().ok()
}

/// Returns the names of the planted bugs in `BATON_SIM_MUTANT`, as in mutants.rs and storage/flaws.rs. `None`: all
/// bugs.
fn asked_for() -> Option<Vec<String>> {
    let names = std::env::var("BATON_SIM_MUTANT").ok().filter(|it| !it.is_empty())?;
    let is_flaw = |name: &str| storage::FLAWS.iter().any(|it| format!("{:?}", it.0) == name);
    let known = |name: &str| {
        // Without this check a misspelt name would match no bug, and the test would pass.
        assert!(mutants::named(name).is_some() || is_flaw(name), "BATON_SIM_MUTANT: no planted bug is called `{name}`");
        name.to_owned()
    };
    Some(names.split(',').map(known).collect())
}

/// A schedule with more acts than this is shrunk before it is printed.
const READABLE: usize = 8;

/// Describes a run that breaks a rule, and how to play it again. Returns `None` if the schedule breaks no rule.
fn trace(schedule: &Schedule, mutant: Option<Mutant>) -> Option<String> {
    let most_runs = if schedule.acts.len() > READABLE { shrink::RUNS } else { 0 };
    let seed = schedule.head();
    let it = shrink::shrink(schedule, mutant, most_runs)?;
    Some(format!("{seed} breaks a rule. In short:\n\n{}", shrink::told(&it, mutant)))
}

/// Calls `work` for each number of the range, on all processors at once. The results are in the order of the numbers.
fn all<T: Send>(of: std::ops::Range<u64>, work: impl Fn(u64) -> T + Sync) -> Vec<T> {
    let (next, done) = (AtomicU64::new(of.start), Mutex::new(BTreeMap::new()));
    let processors = std::thread::available_parallelism().map_or(1, |it| it.get());
    std::thread::scope(|scope| {
        for _ in 0..processors {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if !of.contains(&seed) {
                        return;
                    }
                    let it = work(seed);
                    done.lock().expect("nobody panics holding it").insert(seed, it);
                }
            });
        }
    });
    done.into_inner().expect("as above").into_values().collect()
}

/// Runs a seed and prints a broken rule at once, so that a long search shows it before the end.
fn watched(seed: u64) -> Report {
    let it = run(seed, None, TraceMode::Nothing);
    if let Some(why) = &it.violation {
        println!("seed {seed}: {}: {}", why.rule, why.what);
    }
    it
}

#[test]
fn no_seed_breaks_a_rule() {
    let (count, first) = (number("BATON_SIM_SEEDS").unwrap_or(SEEDS), number("BATON_SIM_SEED").unwrap_or(1));
    let began = Instant::now();
    let (mut acknowledged, mut elections, mut events, mut virtual_time, mut broken) = (0, 0, 0, 0, Vec::new());
    let (mut stranded, mut mixed, mut java_led, mut diverged, mut uses) = (0, 0, 0, 0, Uses::default());
    for (seed, it) in (first..).zip(all(first..first + count, watched)) {
        acknowledged += it.acknowledged;
        elections += it.elections;
        events += it.events;
        virtual_time += it.virtual_time;
        stranded += u64::from(it.stranded);
        mixed += u64::from(it.mixed);
        java_led += u64::from(it.java_led);
        diverged += u64::from(it.diverged);
        uses = uses + it.uses;
        broken.extend(it.violation.map(|_| seed));
    }
    let took = began.elapsed().as_secs_f64();
    let simulated = virtual_time as f64 / 1e6;
    println!(
        "{count} seeds from {first}: {acknowledged} acknowledged messages, {elections} elections, {events} events, \
         {simulated:.0} s simulated in {took:.1} s ({:.0} times as fast); {stranded} lost a last disk; {mixed} had \
         RocketMQ's brokers, one of which led in {java_led} and had logs differ in {diverged}; {uses}; {} seeds broke \
         a rule",
        simulated / took,
        broken.len()
    );
    let why = broken.first().and_then(|seed| trace(&Schedule::drawn(*seed), None));
    assert!(broken.is_empty(), "{}", why.unwrap_or_default());
}

/// Searches for planted bugs, with the seeds from `first` on.
struct MutantSearch {
    first: u64,
    most: u64,
    /// Whether a seed breaks no rule without a bug. The search for many bugs asks this of the same seeds.
    clean: Mutex<BTreeMap<u64, bool>>,
}

impl MutantSearch {
    /// Returns how many seeds it takes to find the bug, and the check that finds it.
    fn find(&self, planted: &Planted) -> Option<(u64, Violation)> {
        let found = (1..).zip(self.seeds()).find_map(|(tried, seed)| {
            let by = run(seed, Some(planted.mutant), TraceMode::Nothing).violation?;
            // A seed that breaks a rule without the bug, too, does not count.
            self.is_clean(seed).then_some((tried, by))
        });
        println!("{}: {}", planted.what, found.as_ref().map_or("not found".to_owned(), |it| format!("{} seeds", it.0)));
        found
    }

    /// Most bugs need a certain cluster, and short runs try more of those in the same time. So long ones come later.
    fn seeds(&self) -> Vec<u64> {
        let is_long = |seed| Profile::draw(&mut Rng::new(seed)).faults_until > 100_000_000;
        let mut seeds = Vec::from_iter(self.first..self.first + self.most);
        seeds.sort_by_cached_key(|&seed| (seed - self.first + 1) * if is_long(seed) { 10 } else { 1 });
        seeds
    }

    fn is_clean(&self, seed: u64) -> bool {
        let known = self.clean.lock().expect("nobody panics holding it").get(&seed).copied();
        known.unwrap_or_else(|| {
            let is_clean = run(seed, None, TraceMode::Nothing).violation.is_none();
            self.clean.lock().expect("as above").insert(seed, is_clean);
            is_clean
        })
    }
}

/// A planted bug, and the check that found it.
struct Row {
    from: &'static str,
    what: &'static str,
    found: Option<(u64, Violation)>,
}

impl Row {
    fn text(&self) -> String {
        let (seeds, by) = self.found.as_ref().map_or(("-".to_owned(), "not found".to_owned()), |(seed, by)| {
            (seed.to_string(), format!("{}: {}", by.rule, by.what))
        });
        format!("{:<15} {:<72} {seeds:>6}  {by}\n", self.from, self.what)
    }
}

/// Prints for each planted bug how many seeds it took, and which check found it.
#[test]
fn planted_bugs_are_found() {
    // `make test` plants a sample of the cluster's bugs, `make mutants` plants all.
    let wanted = number("BATON_SIM_MUTANT_SEEDS");
    let (most, first) = (wanted.unwrap_or(MUTANT_SEEDS), number("BATON_SIM_SEED").unwrap_or(1));
    let hunt = MutantSearch { first, most, clean: Mutex::default() };
    let only = asked_for();
    let is_wanted = |name: String| only.as_ref().is_none_or(|only| only.contains(&name));
    let of_cluster = mutants::ALL.iter().filter(|it| wanted.is_some() || only.is_some() || it.is_sampled);
    let of_cluster: Vec<&Planted> = of_cluster.filter(|it| is_wanted(format!("{:?}", it.mutant))).collect();
    let of_store: Vec<_> = storage::FLAWS.iter().filter(|it| is_wanted(format!("{:?}", it.0))).collect();
    let mut rows = all(0..of_cluster.len() as u64, |at| {
        let it = of_cluster[at as usize];
        Row { from: it.from, what: it.what, found: hunt.find(it) }
    });
    // A run of one store takes a fortieth of the time, so forty times as many seeds are tried.
    rows.extend(all(0..of_store.len() as u64, |at| {
        let (flaw, from, what) = *of_store[at as usize];
        Row { from, what, found: storage::hunt(flaw, first, 40 * most) }
    }));
    assert!(!rows.is_empty(), "no bug was planted: {only:?}");
    let mut table = format!("{:<15} {:<72} {:>6}  by\n", "from", "planted bug", "seeds");
    rows.iter().for_each(|it| table += &it.text());
    table += &format!("{} of {} planted bugs found\n", rows.iter().filter(|it| it.found.is_some()).count(), rows.len());
    print!("{table}");
    if let Some(path) = std::env::var_os("BATON_SIM_TABLE") {
        std::fs::write(path, &table).expect("the table can be written");
    }
    let missed: Vec<&str> = rows.iter().filter(|it| it.found.is_none()).map(|it| it.what).collect();
    assert!(missed.is_empty(), "not found within {most} seeds: {missed:?}");
}

#[test]
fn the_same_seed_is_the_same_run() {
    let profile = |seed| Profile::draw(&mut Rng::new(seed));
    let first = |what: &dyn Fn(&Profile) -> bool| (1..).find(|it| what(&profile(*it))).expect("some seed draws it");
    let kinds = [
        first(&|it| !it.java.is_empty()),
        first(&|it| it.copies > 0),
        first(&|it| it.sets > 1),
        first(&|it| it.faults_until > 1_000_000_000),
    ];
    let mut hashes = BTreeSet::new();
    for seed in BTreeSet::from(kinds) {
        let (one, two) = (run(seed, None, TraceMode::Nothing), run(seed, None, TraceMode::Full));
        assert_eq!((one.hash, one.events), (two.hash, two.events), "seed {seed}");
        assert!(hashes.insert(one.hash), "seed {seed} is the same run as another one");
    }
}

/// Plays a twentieth of the seeds twice, and a quarter of those for message groups and the ledger.
#[test]
fn no_seed_has_two_different_runs() {
    let (count, first) = (number("BATON_SIM_SEEDS").unwrap_or(SEEDS), number("BATON_SIM_SEED").unwrap_or(1));
    let seeds = |one_in| first..first + count.div_ceil(one_in);
    let schedules = seeds(20).map(Schedule::drawn).chain(seeds(40).map(sdk::seeds::schedule));
    let schedules = Vec::from_iter(schedules.chain(seeds(40).map(ledger::seeds::schedule)));
    let differing = all(0..schedules.len() as u64, |at| {
        let schedule = &schedules[at as usize];
        let [one, two] = [(); 2].map(|()| play(schedule, None, TraceMode::Nothing));
        ((one.hash, one.events) != (two.hash, two.events)).then(|| schedule.on_one_line())
    });
    let differing = Vec::from_iter(differing.into_iter().flatten());
    assert!(differing.is_empty(), "these schedules do not repeat:\n{}", differing.join("\n"));
    println!("{} schedules have repeated their runs", schedules.len());
}

/// Plays one schedule, pasted (`make sim SCHEDULE='seed 17; 3000 ms: kill B1 for 40 ms'`) or from a file.
#[test]
fn test_one_schedule() {
    let given = std::env::var("BATON_SIM_SCHEDULE").unwrap_or("seed 1".to_owned());
    let text = std::fs::read_to_string(&given).unwrap_or(given);
    let schedule: Schedule = text.parse().unwrap_or_else(|e| panic!("BATON_SIM_SCHEDULE: {e}"));
    let mutant = asked_for().map(|it| {
        let mutant = if let [one] = &it[..] { mutants::named(one) } else { None };
        mutant.unwrap_or_else(|| panic!("BATON_SIM_MUTANT: a schedule takes one bug of the cluster, not {it:?}"))
    });
    let report = play(&schedule, mutant, TraceMode::Full);
    let (events, acknowledged, uses) = (report.trace.join("\n"), report.acknowledged, report.uses);
    println!("{events}\n{schedule}\n{acknowledged} messages acknowledged; {uses}");
    // The search for a shorter schedule may take minutes.
    report.violation.iter().for_each(|it| println!("{it:?}"));
    assert!(report.violation.is_none(), "{}", trace(&schedule, mutant).unwrap_or_default());
}

#[test]
fn a_schedule_that_was_printed_is_read_as_it_was_drawn() {
    for seed in 1..=100 {
        let drawn = Schedule::drawn(seed);
        for text in [drawn.to_string(), drawn.on_one_line()] {
            assert_eq!(text.parse().as_ref(), Ok(&drawn), "seed {seed}");
        }
    }
}

#[test]
fn a_failing_run_is_shrunk_to_a_few_acts_that_break_the_same_rule() {
    let mutant = Some(Mutant::ForgetsDisconnectedMembers);
    // The search plays a run up to 200 times, so it begins with a short one that has few messages.
    let is_small = |it: Profile| it.faults_until <= 30_000_000 && it.sets == 1 && it.client_pause_us >= 60_000;
    let mut small = (1..).filter(|seed| is_small(Profile::draw(&mut Rng::new(*seed))));
    let failing = small.find(|seed| run(*seed, mutant, TraceMode::Nothing).violation.is_some());
    let drawn = Schedule::drawn(failing.expect("the bug is found soon"));
    let rule = play(&drawn, mutant, TraceMode::Nothing).violation.map(|it| it.rule);
    let it = shrink::shrink(&drawn, mutant, 200).expect("it breaks a rule");
    println!("{}", shrink::told(&it, mutant));
    assert!(it.schedule.acts.len() <= 5 && it.schedule.acts.len() < drawn.acts.len(), "{}", it.schedule);
    let pasted: Schedule = it.schedule.on_one_line().parse().expect("a schedule");
    let again = play(&pasted, mutant, TraceMode::Nothing).violation;
    assert_eq!(again.map(|it| it.rule), rule, "{}", it.schedule);
}
