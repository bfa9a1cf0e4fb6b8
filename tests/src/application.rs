//! A Java application under test. The test tells it when a period begins and ends, and at the end asks it which
//! messages were acknowledged or received.

use crate::java::Java;
use crate::process::Process;
use crate::{holds_within, queries};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The JVM compiles its program first, while a cluster runs on the same machine.
const JAVA_TIMEOUT: Duration = Duration::from_secs(120);

/// Messages, each by the number of the application's thread and its own.
pub type Numbers = BTreeSet<(usize, u64)>;

/// What happened to a mode since the mark before.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Period {
    /// Messages that were acknowledged or received.
    pub done: u64,
    pub failed: u64,
    /// Messages that were received although an earlier one of their queue had not come. Counted only if the consumer is
    /// promised order.
    pub skipped: u64,
    pub longest_gap: Duration,
    /// The error of the first send that failed.
    pub first_failure: String,
}

pub struct Application {
    process: Process,
    modes: Vec<String>,
    folder: tempfile::TempDir,
    marks: usize,
    /// By mode: how many messages were acknowledged or received since the start.
    totals: BTreeMap<String, u64>,
}

impl Application {
    /// Starts producers of these modes. Each sends to the topic with its mode's name. `rate`: messages a second for
    /// each thread, 0 for no limit.
    pub fn produces(java: &Java, nameservers: &str, rate: u32, modes: &[&str]) -> Application {
        Application::start(java, "Producers.java", nameservers, &rate.to_string(), modes)
    }

    /// Starts consumers of these modes, which all consume `topic`.
    pub fn consumes(java: &Java, nameservers: &str, topic: &str, modes: &[&str]) -> Application {
        Application::start(java, "Consumers.java", nameservers, topic, modes)
    }

    fn start(java: &Java, program: &str, nameservers: &str, third: &str, modes: &[&str]) -> Application {
        let folder = tempfile::Builder::new().prefix("baton-account-").tempdir().expect("temporary folder");
        let account = folder.path().to_str().expect("a path of ours is text").to_owned();
        let arguments = [&[nameservers, &account, third], modes].concat();
        let process = java.start_told(program, &arguments);
        let modes = modes.iter().map(|it| (*it).to_owned()).collect();
        Application { process, modes, folder, marks: 0, totals: BTreeMap::new() }
    }

    /// Ends a period, and returns what happened to each mode in it.
    #[track_caller]
    pub fn mark(&mut self) -> BTreeMap<String, Period> {
        self.marks += 1;
        self.process.send_line("MARK");
        let last = format!("PERIOD {} {} ", self.marks, self.modes.last().expect("an application has a mode"));
        self.process.wait_for_output(&last, JAVA_TIMEOUT);
        let output = self.process.output();
        let of = |mode: &String| {
            let start = format!("PERIOD {} {mode} ", self.marks);
            let line = output.lines().find_map(|it| it.strip_prefix(&start)).expect("each mode prints its period");
            (mode.clone(), Period::parse(line))
        };
        let periods: BTreeMap<_, _> = self.modes.iter().map(of).collect();
        for (mode, period) in &periods {
            *self.totals.entry(mode.clone()).or_default() += period.done;
        }
        periods
    }

    /// Waits until every mode has done `count` messages since the start.
    #[track_caller]
    pub fn wait_total(&mut self, count: u64) {
        assert!(self.reaches(count), "{:?} of {count} each", self.totals);
    }

    /// Whether every mode has done `count` messages since the start, within [`JAVA_TIMEOUT`].
    pub fn reaches(&mut self, count: u64) -> bool {
        let done = |totals: &BTreeMap<_, u64>| totals.values().all(|it| *it >= count);
        holds_within(JAVA_TIMEOUT, || {
            if !done(&self.totals) {
                // Each mark adds a line to the output, which is read again for the next mark. So there must not be too
                // many.
                std::thread::sleep(Duration::from_millis(200));
                self.mark();
            }
            done(&self.totals)
        })
    }

    /// Waits until every mode works without a failure, and returns what happened to it until then.
    #[track_caller]
    pub fn wait_undisturbed(&mut self) -> BTreeMap<String, Period> {
        let disturbed = |whole| panic!("still disturbed after {JAVA_TIMEOUT:?}: {whole:?}");
        self.undisturbed().unwrap_or_else(disturbed)
    }

    /// Returns what happened to each mode until all worked without a failure. An error has the same for
    /// [`JAVA_TIMEOUT`], in which that did not happen.
    pub fn undisturbed(&mut self) -> Result<BTreeMap<String, Period>, BTreeMap<String, Period>> {
        let mut whole: BTreeMap<String, Period> = BTreeMap::new();
        let undisturbed = holds_within(JAVA_TIMEOUT, || {
            // The length of the period that has to be without a failure.
            std::thread::sleep(Duration::from_millis(500));
            let period = self.mark();
            let undisturbed = period.values().all(|it| it.done > 0 && it.failed == 0);
            for (mode, period) in period {
                whole.entry(mode).or_default().add(period);
            }
            undisturbed
        });
        if undisturbed { Ok(whole) } else { Err(whole) }
    }

    /// Ends the application. Returns the messages that each mode had acknowledged or has received.
    #[track_caller]
    pub fn stop(mut self) -> BTreeMap<String, Numbers> {
        self.process.send_line("STOP");
        self.process.wait_for_output("STOPPED", JAVA_TIMEOUT);
        let status = self.process.wait_for_end(JAVA_TIMEOUT);
        assert!(status.success(), "{status}:\n{}", self.process.output());
        let of = |mode: &String| {
            let account = std::fs::read_to_string(self.folder.path().join(mode)).expect("an account per mode");
            (mode.clone(), account.lines().flat_map(run).collect())
        };
        self.modes.iter().map(of).collect()
    }
}

impl Period {
    /// Reads `key=value` words. The last value is the rest of the line.
    fn parse(line: &str) -> Period {
        let (words, first_failure) = line.split_once("first_failure=").unwrap_or((line, ""));
        let value = |key: &str| {
            let of_key = |it: &str| it.strip_prefix(key).and_then(|it| it.strip_prefix('='))?.parse().ok();
            words.split_whitespace().find_map(of_key).unwrap_or(0)
        };
        Period {
            done: value("acked"),
            failed: value("failed"),
            skipped: value("skipped"),
            longest_gap: Duration::from_micros(value("gap_us")),
            first_failure: first_failure.to_owned(),
        }
    }

    pub fn add(&mut self, later: Period) {
        self.done += later.done;
        self.failed += later.failed;
        self.skipped += later.skipped;
        self.longest_gap = self.longest_gap.max(later.longest_gap);
        if self.first_failure.is_empty() {
            self.first_failure = later.first_failure;
        }
    }
}

/// Reads a line `lane from to` of an account.
fn run(line: &str) -> impl Iterator<Item = (usize, u64)> {
    let mut words = line.split(' ').map(|it| it.parse::<u64>().expect("an account has numbers"));
    let mut next = || words.next().expect("lane, from, to");
    let (lane, from, to) = (next() as usize, next(), next());
    (from..=to).map(move |it| (lane, it))
}

/// The messages in a topic's queues.
#[derive(Debug, Default)]
pub struct Stored {
    pub numbers: Numbers,
    pub repeated: u64,
    /// By queue, in the order of the queue.
    pub queues: Vec<Vec<(usize, u64)>>,
}

impl Stored {
    /// Counts the acknowledged messages that came for the first time after a later one of the same lane and queue.
    /// A send that failed for the producer may have been stored late.
    pub fn out_of_order_among(&self, acknowledged: &Numbers) -> usize {
        let mut count = 0;
        for queue in &self.queues {
            let (mut highest, mut seen) = (BTreeMap::new(), BTreeSet::new());
            for (lane, number) in queue.iter().filter(|it| acknowledged.contains(it) && seen.insert(**it)) {
                let highest = highest.entry(lane).or_insert(number);
                count += usize::from(number < *highest);
                *highest = number.max(*highest);
            }
        }
        count
    }
}

/// Reads all queues of `topic` from `master`.
#[track_caller]
pub fn stored(master: &str, topic: &str, queues: i32) -> Stored {
    let mut stored = Stored::default();
    for queue in 0..queues {
        let mut in_order = Vec::new();
        for record in queries::read_queue(master, topic, queue).expect("the queue is readable") {
            let (lane, number) = number_of(&record.body);
            in_order.push((lane, number));
            stored.repeated += u64::from(!stored.numbers.insert((lane, number)));
        }
        stored.queues.push(in_order);
    }
    stored
}

/// Reads the thread and the number with which a body begins.
pub fn number_of(body: &[u8]) -> (usize, u64) {
    let text = String::from_utf8_lossy(body);
    let mut parts = text.splitn(3, ':').map(|it| it.parse::<u64>().ok());
    match (parts.next().flatten(), parts.next().flatten()) {
        (Some(lane), Some(number)) => (lane as usize, number),
        _ => panic!("a body that no producer wrote: {text}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_period_is_read_from_its_line() {
        let period = Period::parse("acked=12 failed=3 skipped=1 gap_us=2500 first_failure=Timeout: wait=3000");
        assert_eq!((period.done, period.failed, period.skipped), (12, 3, 1));
        assert_eq!((period.longest_gap, &*period.first_failure), (Duration::from_micros(2_500), "Timeout: wait=3000"));
    }

    #[test]
    fn order_is_asked_of_acknowledged_messages_of_one_lane_and_queue_only() {
        let acknowledged: Numbers = [(0, 1), (0, 2), (0, 4), (1, 1)].into();
        let stored = |queues: &[&[(usize, u64)]]| Stored {
            queues: queues.iter().map(|it| it.to_vec()).collect(),
            ..Stored::default()
        };
        let fine = stored(&[&[(0, 1), (0, 4), (1, 1), (0, 3), (0, 1)], &[(0, 2)]]);
        assert_eq!(fine.out_of_order_among(&acknowledged), 0);
        assert_eq!(stored(&[&[(0, 2), (0, 1), (0, 4)]]).out_of_order_among(&acknowledged), 1);
    }
}
