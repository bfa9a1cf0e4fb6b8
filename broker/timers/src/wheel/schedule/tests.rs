//! What the task around a schedule does, without messages: [`Run`] has a queue whose offsets are numbered timers.

use super::ended::{SentProperties, TimerId};
use super::*;
use proptest::prelude::*;

/// One step of the simulated clock, in ms.
const TICK: i64 = 10_000;
const START: i64 = 100 * TICK;

/// All timers have the same topic and time of sending.
fn id(unique_key: &str, due: i64) -> TimerId<'_> {
    TimerId {
        topic: "T",
        queue_id: "0",
        unique_key,
        due,
        born: START,
        flag: 0,
        properties: SentProperties(""),
        body_crc: 0,
    }
}

#[derive(Default)]
struct Run {
    /// The rank and the number of the timer at each offset. Recalls and copies have the number of their timer.
    queue: Vec<(TimerRank, usize)>,
    timers: usize,
    schedule: Schedule,
    now: i64,
    delivered: Vec<usize>,
}

impl Run {
    fn new() -> Run {
        Run { schedule: Schedule::new(Progress::default()), now: START, ..Run::default() }
    }

    fn send(&mut self, after: i64) -> usize {
        self.queue.push((TimerRank::new(self.now + after, TimerKind::Timer), self.timers));
        self.timers += 1;
        self.timers - 1
    }

    /// Recalls a timer that waits. `early` is how much earlier than the timer the recall is due.
    fn recall(&mut self, timer: usize, early: i64) {
        let due = self.queue.iter().find(|it| it.1 == timer).expect("it was sent").0.due();
        self.queue.push((TimerRank::new(due - early, TimerKind::Recall), timer));
    }

    /// Reads the new offsets, and at most `old` of those that are to be read again. Returns whether there were such.
    fn read_some(&mut self, old: usize) -> bool {
        let (again, new) = (self.schedule.again(0), self.schedule.next(0)..self.queue.len() as i64);
        let has_old = !again.is_empty();
        new.chain(again.take(old)).for_each(|at| self.schedule.on_entry((self.queue[at as usize].0, at)));
        has_old
    }

    fn read(&mut self) {
        while self.read_some(3) {}
    }

    /// Delivers what is due, `max` timers at a time.
    fn deliver(&mut self, max: usize) {
        let is_due = |schedule: &Schedule, now| schedule.next_due().is_some_and(|it| it <= now);
        self.read();
        while is_due(&self.schedule, self.now) {
            let due = self.schedule.take_due(self.now, max);
            for (rank, offset) in &due {
                let (_, timer) = self.queue[*offset as usize];
                let key = timer.to_string();
                let id = id(&key, rank.due());
                assert!(rank.due() <= self.now, "too early");
                match rank.kind() {
                    TimerKind::Recall => self.schedule.ended.recall(&format!("T+{key}"), rank.due()),
                    _ if self.schedule.ended.why(&id).is_some() => {}
                    kind => {
                        self.delivered.push(timer);
                        if kind == TimerKind::Copy {
                            self.schedule.ended.copy_delivered(&id);
                        }
                    }
                }
            }
            due.last().into_iter().for_each(|last| self.schedule.delivered(*last));
            self.schedule.progress();
            self.read();
        }
    }

    /// Passes what is delivered, and moves what keeps a successor back.
    fn advance(&mut self) {
        let mut at = self.schedule.progress().first_open;
        while let Some((rank, timer)) = self.queue.get(at as usize).copied() {
            let ranked = (rank, at);
            if !self.schedule.is_done(ranked) {
                if !self.schedule.has_to_move(ranked, 0, self.now, i64::MAX, self.timers as u64 / 8) {
                    break;
                }
                let kind = rank.kind().min(TimerKind::Copy);
                self.queue.push((TimerRank::new(rank.due(), kind), timer));
            }
            at += 1;
        }
        self.schedule.passed(at);
        self.schedule.forget_ended();
    }

    fn succeed(&mut self, progress: Progress) {
        self.schedule = Schedule::new(progress);
    }

    fn sorted(&self) -> Vec<usize> {
        let mut all = self.delivered.clone();
        all.sort_unstable();
        all
    }
}

#[test]
fn timers_come_in_the_order_of_their_times_and_then_of_their_sends() {
    let mut run = Run::new();
    for after in [3, 1, 2, 1, 0, -5] {
        run.send(after * TICK);
    }
    run.deliver(2);
    assert_eq!(run.delivered, [5, 4], "what is due already is late, not lost");
    run.now += 2 * TICK;
    run.deliver(100);
    assert_eq!(run.delivered, [5, 4, 1, 3, 2]);
    assert_eq!(
        (run.schedule.next_due(), run.schedule.delivered_before(run.now)),
        (Some(START + 3 * TICK), Some(run.now))
    );
    run.now += 5 * TICK;
    assert_eq!(run.schedule.delivered_before(run.now), Some(START + 3 * TICK));
}

#[test]
fn more_timers_than_fit_the_memory_are_all_delivered() {
    let mut run = Run::new();
    let last: Vec<_> = (0..100).map(|at| run.send((100 - at) * TICK)).collect();
    run.read();
    assert!(run.schedule.near.len() < MAX_IN_MEMORY.get());
    for _ in 0..100 {
        run.now += TICK;
        run.deliver(3);
    }
    assert_eq!(run.delivered, last.into_iter().rev().collect::<Vec<_>>());
}

#[test]
fn new_timers_and_recalls_do_not_wait_while_the_queue_is_read_again() {
    let mut run = Run::new();
    (1..=20).for_each(|at| _ = run.send(at * TICK));
    run.read();
    run.now += 3 * TICK;
    let due = run.schedule.take_due(run.now, 10);
    run.schedule.delivered(due[2]);
    assert!(run.read_some(1), "few timers are left in memory");
    run.recall(3, 0);
    run.send(TICK / 2);
    run.read_some(1);
    let due = run.schedule.take_due(run.now + TICK, 10);
    assert_eq!(due.iter().map(|it| it.1).collect::<Vec<_>>(), [21, 20, 3], "the new timer, the recall, its timer");
}

#[test]
fn what_was_taken_and_not_delivered_comes_again_and_is_not_passed() {
    let mut run = Run::new();
    (0..3).for_each(|_| _ = run.send(0));
    run.read();
    let due = run.schedule.take_due(run.now, 10);
    assert_eq!(run.schedule.progress().read_to, 0);
    run.schedule.delivered(due[0]);
    run.schedule.give_back(&due[1..]);
    assert_eq!(run.schedule.take_due(run.now, 10), due[1..]);
}

/// A successor must not take a timer for delivered that came late, when later ones had been delivered already.
#[test]
fn a_timer_that_came_late_is_not_passed_before_it_is_delivered() {
    let mut run = Run::new();
    run.send(0);
    run.deliver(10);
    run.send(-TICK);
    run.read();
    let progress = run.schedule.progress();
    assert_eq!(progress.read_to, 1);
    run.succeed(progress);
    run.deliver(10);
    assert_eq!((run.sorted(), run.schedule.progress().read_to), (vec![0, 1], 2));
}

#[test]
fn late_timers_that_do_not_fit_the_memory_are_not_passed_either() {
    let mut run = Run::new();
    run.send(0);
    run.deliver(10);
    let late = 2 * MAX_IN_MEMORY.get();
    (0..late).for_each(|_| _ = run.send(-TICK));
    run.read();
    let due = run.schedule.take_due(run.now, late);
    run.schedule.delivered(due[due.len() - 1]);
    let progress = run.schedule.progress();
    run.succeed(progress);
    run.deliver(10);
    assert_eq!(run.sorted(), (0..=late).collect::<Vec<_>>());
}

/// What was due while the clock was ahead has come too early, and does not come again.
#[test]
fn a_clock_that_is_set_back_repeats_no_timer_and_refuses_no_recall() {
    let mut run = Run::new();
    run.send(5 * TICK);
    run.now += 10 * TICK;
    run.deliver(10);
    run.now -= 10 * TICK;
    run.send(TICK);
    run.send(3 * TICK);
    run.now += TICK;
    run.deliver(10);
    assert_eq!(run.schedule.recall("waits", run.now + TICK), Ok(()));
    let progress = run.schedule.progress();
    assert_eq!(progress.read_to, 3, "although a timer waits that is due before the first one");
    run.succeed(progress);
    run.now += 2 * TICK;
    run.deliver(10);
    assert_eq!(run.delivered, [0, 1, 2]);
    run.advance();
    let Progress { first_open, ahead, .. } = run.schedule.progress();
    assert_eq!(first_open, 3);
    assert!(ahead.is_some(), "the first timer is not due yet, and cannot be recalled any more");
}

/// RocketMQ's broker has rounded the recall's time, and the new master begins between the two.
#[test]
fn a_recall_that_is_due_a_little_earlier_than_its_timer_counts_for_a_successor() {
    let mut run = Run::new();
    let (recalled, other) = (run.send(TICK + 999), run.send(TICK + 999));
    run.recall(recalled, 999);
    run.now += TICK + 500;
    run.deliver(10);
    let progress = run.schedule.progress();
    run.succeed(progress);
    run.now += TICK;
    run.deliver(10);
    assert_eq!(run.delivered, [other]);
}

/// The batch ends between the recall and the copy. Then two masters die, the second one before it delivers anything.
#[test]
fn a_timer_that_was_moved_behind_its_recall_stays_recalled_for_a_successor() {
    for early in [0, PRECISION_MS - 1] {
        let mut run = Run::new();
        let timer = run.send(TICK);
        run.recall(timer, early);
        run.queue.push((TimerRank::new(START + TICK, TimerKind::Copy), timer));
        run.schedule.passed(1);
        run.read();
        run.now += TICK;
        let batch = run.schedule.take_due(run.now, 1);
        assert_eq!(batch[0].0.kind(), TimerKind::Recall);
        run.schedule.delivered(batch[0]);
        for _ in 0..2 {
            run.advance();
            let progress = run.schedule.progress();
            run.succeed(progress);
        }
        run.deliver(10);
        assert!(run.delivered.is_empty(), "the recall was due {early} ms earlier");
        run.advance();
        assert_eq!(run.schedule.progress().first_open, 3);
    }
}

#[test]
fn a_producer_recalls_a_timer_until_its_delivery_begins() {
    let mut schedule = Schedule::default();
    assert_eq!(schedule.recall("T+early", TICK), Ok(()), "the new master has not read the queue yet");
    schedule.begin(Progress::default());
    schedule.on_entry((TimerRank::new(TICK, TimerKind::Timer), 0));
    assert_eq!(schedule.ended.why(&id("early", TICK)), Some(TimerKind::Recall));
    assert_eq!(schedule.take_due(TICK, 1).len(), 1);
    assert_eq!(schedule.recall("late", TICK), Err(NotRecalled::TooLate));
    schedule.delivered((TimerRank::new(3 * TICK, TimerKind::Timer), 0));
    schedule.forget_ended();
    assert_eq!(schedule.ended.why(&id("early", TICK)), None);
}

#[test]
fn a_timer_is_moved_when_its_file_expires_or_when_many_came_after_it_and_it_is_not_new() {
    let schedule = Schedule::new(Progress { read_to: 100, ..Progress::default() });
    let (stay, never) = (MIN_STAY_MS.get(), i64::MAX);
    for (what, due_in, at, stored_before, reserved, waiting, wanted) in [
        ("it expires", 10 * SOON_MS, 99, 500, 500, 0, true),
        ("it does not yet", 10 * SOON_MS, 99, 499, 500, 0, false),
        ("a clock that was far ahead has stored it", 10 * SOON_MS, 99, -MISDATED_MS - 1, never, 0, true),
        ("it is due soon", SOON_MS, 0, 500, 500, 0, false),
        ("it is far back", 10 * SOON_MS, 0, stay, never, 0, true),
        ("it was moved just now", 10 * SOON_MS, 0, stay - 1, never, 0, false),
        ("most of those behind it wait", 10 * SOON_MS, 0, stay, never, 25, false),
    ] {
        let ranked = (TimerRank::new(START + due_in, TimerKind::Timer), at);
        let has_to_move = schedule.has_to_move(ranked, START - stored_before, START, reserved, waiting);
        assert_eq!(has_to_move, wanted, "{what}");
    }
}

#[test]
fn a_queue_that_is_not_read_yet_tells_nothing() {
    let mut schedule = Schedule::default();
    assert_eq!((schedule.delivered_before(TICK), schedule.take_due(i64::MAX, 9)), (None, Vec::new()));
    assert_eq!(schedule.progress(), Progress::default());
}

#[derive(Clone, Debug)]
enum Step {
    Send(i64),
    Recall(usize),
    Tick(i64),
    Deliver(usize),
    Advance,
    Succeed,
    /// The successor has the progress of some time ago.
    SucceedLate,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        8 => (0..40_i64).prop_map(Step::Send),
        2 => (0..100_usize).prop_map(Step::Recall),
        4 => (0..5_i64).prop_map(Step::Tick),
        4 => (1..6_usize).prop_map(Step::Deliver),
        3 => Just(Step::Advance),
        1 => Just(Step::Succeed),
        1 => Just(Step::SucceedLate),
    ];
    prop::collection::vec(step, 1..150)
}

proptest! {
    /// Every timer is delivered unless it was recalled. Only a successor with old progress repeats some.
    #[test]
    fn no_timer_is_lost_and_none_repeated(steps in steps()) {
        let (mut run, mut recalled, mut known, mut repeats) = (Run::new(), Vec::new(), Progress::default(), false);
        for step in steps {
            match step {
                Step::Send(after) => _ = run.send(after * TICK),
                Step::Recall(which) => {
                    let waits = |it: &&(TimerRank, usize)| it.1 == which && it.0.due() > run.now;
                    if run.queue.iter().find(waits).is_some() {
                        run.recall(which, 0);
                        recalled.push(which);
                    }
                }
                Step::Tick(ticks) => run.now += ticks * TICK,
                Step::Deliver(max) => {
                    run.deliver(max);
                    known = run.schedule.progress();
                }
                Step::Advance => run.advance(),
                Step::Succeed => {
                    let progress = run.schedule.progress();
                    run.succeed(progress);
                }
                Step::SucceedLate => {
                    repeats = true;
                    run.succeed(known);
                }
            }
        }
        run.now += 1_000 * TICK;
        run.deliver(5);
        run.advance();
        let mut found = run.sorted();
        if repeats {
            found.dedup();
        }
        let wanted: Vec<_> = (0..run.timers).filter(|it| !recalled.contains(it)).collect();
        prop_assert_eq!(found, wanted);
        prop_assert_eq!(run.schedule.progress().first_open, run.queue.len() as i64);
    }
}

#[test]
fn a_new_mastership_keeps_recalls_and_trusts_no_earlier_delivery() {
    let mut schedule = Schedule::default();
    schedule.ended.copy_delivered(&id("copied", START));
    schedule.ended.recall("T+recalled", START);
    schedule.begin(Progress::default());
    assert_eq!(["copied", "recalled"].map(|it| schedule.ended.why(&id(it, START))), [None, Some(TimerKind::Recall)]);
}
