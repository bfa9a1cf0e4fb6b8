//! What producers were told, and the check of what consumers receive afterwards.
//!
//! Each producer has a queue of its own, and sends the numbers 1, 2, 3 … to it. It sends the next number only when the
//! one before is acknowledged, and repeats a number whose outcome is unknown. So the *first* occurrences in each queue
//! must be 1, 2, 3 … without a gap, and every acknowledged number must be among them. A number may occur as often as it
//! was sent. The repetitions are counted.

mod contents;

use crate::{TIMEOUT, holds_within};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

pub use contents::Contents;

/// Gaps of this length and more count as standing still: a producer normally pauses only for milliseconds.
const NOTICED: Duration = Duration::from_secs(1);
/// How long producers send without a pause after a test has waited for them, and after an interruption. Tests inject
/// their faults then.
const FULL_SPEED: Duration = Duration::from_millis(500);
/// The pause after an acknowledgement at other times. Without it one waiting test would use both cores.
const IDLE_PAUSE: Duration = Duration::from_millis(20);

/// The history of one producer.
#[derive(Clone, Debug, Default)]
struct Track {
    /// The largest number that was handed to the network.
    sent: u64,
    /// The largest number that was acknowledged. All smaller ones were, too.
    acknowledged: u64,
    /// By number: how often it was handed to the network after the first time.
    repeated: BTreeMap<u64, u64>,
    last_acknowledgement: Option<Instant>,
    longest_gap: Duration,
    /// The sum of all gaps of [`NOTICED`] and more.
    stood_still: Duration,
}

impl Track {
    fn gap(&mut self, from: Option<Instant>, to: Instant) {
        let gap = from.map_or(Duration::ZERO, |it| to - it);
        self.longest_gap = self.longest_gap.max(gap);
        self.stood_still += if gap >= NOTICED { gap } else { Duration::ZERO };
    }
}

/// The histories of all producers of one topic.
pub struct History {
    pub topic: String,
    tracks: Vec<Mutex<Track>>,
    /// How many microseconds a producer pauses after each acknowledgement.
    rest_us: AtomicU64,
    full_speed_until: Mutex<Instant>,
}

/// How many messages a consumer received, lost, or received wrongly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Account {
    pub acknowledged: u64,
    /// Different messages that can be read.
    pub delivered: u64,
    /// Acknowledged messages that cannot be read.
    pub lost: u64,
    /// Copies after the first one.
    pub duplicated: u64,
    /// Messages that came for the first time after a later one.
    pub out_of_order: u64,
}

impl History {
    pub fn new(topic: &str, producers: usize) -> History {
        let tracks = (0..producers).map(|_| Mutex::default()).collect();
        let full_speed_until = Mutex::new(Instant::now() + FULL_SPEED);
        History { topic: topic.to_owned(), tracks, rest_us: AtomicU64::new(0), full_speed_until }
    }

    pub fn producers(&self) -> usize {
        self.tracks.len()
    }

    /// Called before each attempt to send.
    pub fn sending(&self, producer: usize, sequence: u64) {
        let mut track = self.track(producer);
        if track.sent == sequence {
            *track.repeated.entry(sequence).or_default() += 1;
            self.speed_up();
        }
        track.sent = sequence;
    }

    /// Called after a send that the client repeated by itself, `times` after the first attempt.
    pub fn repeated(&self, producer: usize, sequence: u64, times: u32) {
        if times > 0 {
            *self.track(producer).repeated.entry(sequence).or_default() += u64::from(times);
            self.speed_up();
        }
    }

    pub fn acknowledged(&self, producer: usize, sequence: u64) {
        let now = Instant::now();
        let mut track = self.track(producer);
        let last = track.acknowledged;
        if last + 1 != sequence {
            // Release the lock first: the other threads still have to read this history.
            drop(track);
            panic!("producer {producer} must wait for each acknowledgement: {sequence} after {last}");
        }
        track.acknowledged = sequence;
        let last = track.last_acknowledgement.replace(now);
        track.gap(last, now);
        drop(track);
        let is_idle = now > *self.full_speed_until.lock().unwrap_or_else(PoisonError::into_inner);
        std::thread::sleep(match self.rest_us.load(Relaxed) {
            0 if is_idle => IDLE_PAUSE,
            rest => Duration::from_micros(rest),
        });
    }

    fn speed_up(&self) {
        *self.full_speed_until.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now() + FULL_SPEED;
    }

    /// Called when the producers are told to stop. The time since the last acknowledgement counts as a gap, too.
    pub fn close(&self) {
        let now = Instant::now();
        for producer in 0..self.producers() {
            let mut track = self.track(producer);
            let last = track.last_acknowledgement.take();
            track.gap(last, now);
        }
    }

    /// Makes each producer pause after every acknowledgement, so that a long run does not fill the disk.
    pub fn rest(&self, pause: Duration) {
        self.rest_us.store(pause.as_micros() as u64, Relaxed);
    }

    /// Returns the longest gap since the last call. A gap that has not ended counts from now on.
    pub fn take_longest_gap(&self) -> Duration {
        let gaps = (0..self.producers()).map(|it| std::mem::take(&mut self.track(it).longest_gap));
        gaps.max().unwrap_or_default()
    }

    /// Returns for how long the producer with the worst service stood still, in all its gaps of a second and more.
    pub fn stood_still(&self) -> Duration {
        (0..self.producers()).map(|it| self.track(it).stood_still).max().unwrap_or_default()
    }

    /// Returns how many messages of all producers have been acknowledged.
    pub fn acknowledged_total(&self) -> u64 {
        (0..self.producers()).map(|it| self.track(it).acknowledged).sum()
    }

    fn acknowledged_each(&self) -> Vec<u64> {
        (0..self.producers()).map(|it| self.track(it).acknowledged).collect()
    }

    /// Whether every producer gets `count` more messages acknowledged within this time.
    pub fn progresses_within(&self, count: u64, timeout: Duration) -> bool {
        let before = self.acknowledged_each();
        holds_within(timeout, || {
            self.speed_up();
            self.acknowledged_each().iter().zip(&before).all(|(now, before)| *now >= before + count)
        })
    }

    /// Does the same, and panics if it does not happen.
    #[track_caller]
    pub fn wait_progress(&self, count: u64, timeout: Duration) {
        assert!(self.progresses_within(count, timeout), "not every producer got {count} acknowledged in {timeout:?}");
    }

    pub fn longest_gap(&self) -> Duration {
        (0..self.producers()).map(|it| self.track(it).longest_gap).max().unwrap_or_default()
    }

    fn track(&self, producer: usize) -> MutexGuard<'_, Track> {
        // A producer that has panicked reports that itself. Its history is still checked.
        self.tracks[producer].lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads every queue from its beginning, and panics with all errors. Call it when the producers have stopped.
    #[track_caller]
    pub fn check(&self, nameserver: &str) -> Account {
        let (account, wrong) = self.verify(nameserver);
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        account
    }

    /// Does the same, and returns the counts and all errors. A queue that no broker serves is an error, but its
    /// messages do not count as lost.
    pub fn verify(&self, nameserver: &str) -> (Account, Vec<String>) {
        let (mut all, mut complaints) = (Account::default(), Vec::new());
        for producer in 0..self.producers() {
            let track = self.track(producer).clone();
            let wrong = match self.read_all(nameserver, producer, track.acknowledged) {
                Some(contents) => {
                    let (of_queue, wrong) = verify(&contents.numbers, &track);
                    all.add(of_queue);
                    contents.complaint().into_iter().chain(wrong).collect()
                }
                None => vec!["the queue cannot be read".to_owned()],
            };
            complaints.extend(wrong.iter().map(|it| format!("{}: producer {producer}: {it}", self.topic)));
        }
        (all, complaints)
    }

    /// Returns the queue as soon as it has everything that was acknowledged, or as it is after [`TIMEOUT`].
    fn read_all(&self, nameserver: &str, producer: usize, acknowledged: u64) -> Option<Contents> {
        let mut last = None;
        holds_within(TIMEOUT, || {
            let contents = self.read(nameserver, producer);
            let is_whole = contents.as_ref().is_some_and(|it| {
                it.wrong.is_empty() && it.numbers.iter().max().copied().unwrap_or_default() >= acknowledged
            });
            last = contents.or(last.take());
            is_whole
        });
        last
    }

    /// Returns a producer's queue, or `None` while the master cannot be read.
    pub fn read(&self, nameserver: &str, producer: usize) -> Option<Contents> {
        Contents::read(nameserver, &self.topic, producer)
    }
}

impl Account {
    pub fn add(&mut self, other: Account) {
        self.acknowledged += other.acknowledged;
        self.delivered += other.delivered;
        self.lost += other.lost;
        self.duplicated += other.duplicated;
        self.out_of_order += other.out_of_order;
    }
}

/// Checks all rules on the numbers of one queue.
fn verify(numbers: &[u64], track: &Track) -> (Account, Vec<String>) {
    let (mut copies, mut highest) = (BTreeMap::new(), 0);
    let (mut late, mut too_often) = (BTreeSet::new(), BTreeSet::new());
    for &number in numbers {
        let copies = copies.entry(number).or_insert(0_u64);
        *copies += 1;
        if *copies == 1 && number < highest {
            late.insert(number);
        }
        // A number that was never sent is reported below.
        if number <= track.sent && *copies > 1 + track.repeated.get(&number).copied().unwrap_or_default() {
            too_often.insert(number);
        }
        highest = highest.max(number);
    }
    let lost: BTreeSet<_> = (1..=track.acknowledged).filter(|it| !copies.contains_key(it)).collect();
    let unsent: BTreeSet<_> = copies.keys().copied().filter(|it| *it > track.sent).collect();
    let account = Account {
        acknowledged: track.acknowledged,
        delivered: copies.len() as u64,
        lost: lost.len() as u64,
        duplicated: (numbers.len() - copies.len()) as u64,
        out_of_order: late.len() as u64,
    };
    let complaints = [
        ("acknowledged and lost", lost),
        ("delivered first after a later one, out of order", late),
        ("delivered more often than sent", too_often),
        ("delivered and never sent", unsent),
    ];
    (account, complaints.iter().filter_map(|(what, which)| complaint(what, which)).collect())
}

/// Returns how many numbers are wrong, and the first ten.
fn complaint(what: &str, which: &BTreeSet<u64>) -> Option<String> {
    let first: Vec<_> = which.iter().take(10).collect();
    (!which.is_empty())
        .then(|| format!("{} {what}: {first:?}{}", which.len(), if which.len() > 10 { " …" } else { "" }))
}

/// Returns a message's body: producer, number, and bytes that follow from both, so that a damaged body is noticed.
pub fn body(producer: usize, sequence: u64, size: usize) -> Vec<u8> {
    let mut body = format!("{producer}:{sequence}:").into_bytes();
    let seed = producer as u64 * 31 + sequence * 7;
    body.extend((body.len() as u64..size as u64).map(|at| (seed + at) as u8));
    body
}

pub(crate) fn parse(got: &[u8]) -> Result<(usize, u64), String> {
    let mut parts = got.splitn(3, |it| *it == b':');
    let mut number = || std::str::from_utf8(parts.next()?).ok()?.parse::<u64>().ok();
    let (Some(producer), Some(sequence)) = (number(), number()) else {
        return Err(format!("{} bytes that no producer wrote", got.len()));
    };
    if got != body(producer as usize, sequence, got.len()) {
        return Err(format!("message {sequence} of producer {producer} is damaged"));
    }
    Ok((producer as usize, sequence))
}

#[cfg(test)]
mod tests;
