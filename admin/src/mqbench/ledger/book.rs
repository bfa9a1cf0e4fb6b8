//! Compares what was acknowledged with what each group has received. Pure.

use crate::mqbench::meter::grouped;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};

/// How many missed messages of a group are named.
const NAMED: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Way {
    Pull,
    Pop,
    Grpc,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Path {
    Direct,
    Proxied,
}

/// How a group consumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind(pub Way, pub Path);

impl Kind {
    pub fn all() -> impl Iterator<Item = Kind> {
        [Way::Pull, Way::Pop, Way::Grpc].into_iter().flat_map(|way| [Kind(way, Path::Direct), Kind(way, Path::Proxied)])
    }
}

impl Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format!("{:?}-{:?}", self.0, self.1).to_lowercase())
    }
}

/// The messages of one topic, by their numbers.
#[derive(Default)]
pub struct Book {
    /// With the queue and the offset that the answer has named.
    acknowledged: BTreeMap<u64, (i32, i64)>,
    received: BTreeSet<(Kind, u64)>,
    repeated: u64,
}

impl Book {
    pub fn acknowledged(&mut self, number: u64, queue_id: i32, offset: i64) {
        self.acknowledged.insert(number, (queue_id, offset));
    }

    pub fn received(&mut self, kind: Kind, number: u64) {
        self.repeated += u64::from(!self.received.insert((kind, number)));
    }

    /// The queues and offsets of the acknowledged messages that a group has not received.
    pub fn missed(&self, kind: Kind) -> impl Iterator<Item = (i32, i64)> {
        let missed = self.acknowledged.iter().filter(move |(number, _)| !self.received.contains(&(kind, **number)));
        missed.map(|(_, place)| *place)
    }

    pub fn is_balanced(&self) -> bool {
        Kind::all().all(|kind| self.missed(kind).next().is_none())
    }
}

/// The sums of all topics.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    pub topics: u64,
    pub groups: u64,
    pub acknowledged: u64,
    /// Pairs of an acknowledged message and a group that has received it.
    pub received: u64,
    /// Pairs of an acknowledged message and a group that has not.
    pub missed: u64,
    /// Deliveries of a message to a group after the first one. These are allowed.
    pub repeated: u64,
    /// Each group that has missed messages, and each topic that could not be used.
    pub complaints: Vec<String>,
}

impl Report {
    /// `last_error` is what has last gone wrong for a group's consumer.
    pub(super) fn add(&mut self, topic: &str, book: &Book, last_error: impl Fn(Kind) -> String) {
        self.topics += 1;
        self.acknowledged += book.acknowledged.len() as u64;
        self.repeated += book.repeated;
        for kind in Kind::all() {
            let missed: Vec<_> = book.missed(kind).collect();
            self.groups += 1;
            self.received += (book.acknowledged.len() - missed.len()) as u64;
            self.missed += missed.len() as u64;
            if !missed.is_empty() {
                let (count, first, error) = (missed.len(), &missed[..missed.len().min(NAMED)], last_error(kind));
                self.complaints.push(format!(
                    "{topic}: group {kind} has missed {count}, first at (queue, offset) {first:?}; last error: {error}"
                ));
            }
        }
    }

    pub fn is_clean(&self) -> bool {
        self.complaints.is_empty() && self.acknowledged > 0
    }

    pub fn text(&self) -> String {
        let rows = [
            ("topics", self.topics),
            ("groups", self.groups),
            ("acknowledged", self.acknowledged),
            ("received by a group", self.received),
            ("missed by a group", self.missed),
            ("received again", self.repeated),
        ];
        let rows = rows.map(|(name, value)| format!("  {name:<30} {:>14}\n", grouped(value))).concat();
        let complaints: String = self.complaints.iter().map(|complaint| format!("  {complaint}\n")).collect();
        format!("Groups that pull, pop and use gRPC, directly and through mqproxy\n{rows}{complaints}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All groups get messages 0 to 2, of which the last has no acknowledgement, except for what `is_skipped`.
    fn report(is_skipped: impl Fn(Kind, u64) -> bool) -> (bool, Report) {
        let (mut book, mut report) = (Book::default(), Report::default());
        (0..2).for_each(|number| book.acknowledged(number, 3, 10 + number as i64));
        for kind in Kind::all() {
            [0, 1, 1, 2].into_iter().filter(|it| !is_skipped(kind, *it)).for_each(|it| book.received(kind, it));
        }
        report.add("T", &book, |_| "none".to_owned());
        (book.is_balanced(), report)
    }

    #[test]
    fn repeats_and_messages_without_an_acknowledgement_are_allowed() {
        let (is_balanced, report) = report(|kind, number| kind.0 == Way::Pop && number == 2);
        assert!(is_balanced && report.is_clean());
        assert_eq!((report.acknowledged, report.received, report.missed, report.repeated), (2, 12, 0, 6));
    }

    #[test]
    fn one_message_that_any_group_misses_fails_the_run() {
        for skipping in Kind::all() {
            let (is_balanced, report) = report(|kind, number| kind == skipping && number == 0);
            assert!(!is_balanced && !report.is_clean());
            let complaint =
                format!("T: group {skipping} has missed 1, first at (queue, offset) [(3, 10)]; last error: none");
            assert_eq!((report.missed, report.complaints), (1, vec![complaint]));
        }
    }

    #[test]
    fn a_run_without_a_message_shows_nothing() {
        assert!(!Report::default().is_clean());
    }
}
