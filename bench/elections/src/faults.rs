//! Draws the faults of the four classic problems from a seed. They are the same for every model.

use crate::model::{NODES, Random, TIMEOUT, Tick};
use std::ops::Range;

/// By then every model has a leader.
pub const FIRST_FAULT: Tick = 6 * TIMEOUT;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Problem {
    SplitBrain,
    LateVotes,
    FalseDeath,
    DataAfterElection,
}

pub const PROBLEMS: [Problem; 4] =
    [Problem::SplitBrain, Problem::LateVotes, Problem::FalseDeath, Problem::DataAfterElection];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The nodes reach only each other. Clients reach all.
    Partition,
    /// What the nodes send arrives when the fault ends.
    Delay,
    /// The nodes stand still, and their messages wait for them.
    Pause,
    /// The nodes restart when the fault ends.
    Crash,
}

#[derive(Clone, Debug)]
pub struct Fault {
    pub kind: Kind,
    /// Counted from the node that has last become leader when the fault begins, which is 0.
    pub nodes: Range<usize>,
    pub during: Range<Tick>,
}

#[derive(Clone, Debug)]
pub struct Schedule {
    /// For the nodes' random timeouts.
    pub seed: u64,
    pub faults: Vec<Fault>,
}

impl Schedule {
    pub fn draw(problem: Problem, seed: u64) -> Schedule {
        let mut random = Random::new(seed);
        let (mut at, mut faults) = (FIRST_FAULT + random.within(0..TIMEOUT), Vec::new());
        for _ in 0..2 {
            let middle = at + random.within(2 * TIMEOUT..5 * TIMEOUT);
            let end = middle + random.within(2 * TIMEOUT..4 * TIMEOUT);
            let (few, soon) = (random.within(1..3), at + random.within(TIMEOUT..2 * TIMEOUT));
            let other = random.within(1..NODES - 1);
            let mut add = |kind, nodes, during| faults.push(Fault { kind, nodes, during });
            match problem {
                Problem::SplitBrain => add(Kind::Partition, 0..few, at..middle),
                // Messages of one election arrive during a later one.
                Problem::LateVotes => {
                    add(Kind::Crash, 0..1, at..middle);
                    add(Kind::Delay, other..other + few, soon..end);
                }
                Problem::FalseDeath => add([Kind::Pause, Kind::Delay][random.within(0..2)], 0..1, at..middle),
                // Some nodes fall behind or diverge. They return just when the leader dies.
                Problem::DataAfterElection => {
                    let behind = if random.within(0..2) == 0 { 0..few } else { 2..NODES };
                    add(Kind::Partition, behind, at..middle);
                    add(Kind::Crash, 0..few, middle - 1..end);
                }
            }
            at = end;
        }
        Schedule { seed, faults }
    }

    /// The leader dies, and nothing else happens.
    pub fn one_crash(seed: u64) -> Schedule {
        let at = FIRST_FAULT + Random::new(seed).within(0..TIMEOUT);
        Schedule { seed, faults: vec![Fault { kind: Kind::Crash, nodes: 0..1, during: at..at + 6 * TIMEOUT }] }
    }

    pub fn end(&self) -> Tick {
        self.faults.iter().map(|it| it.during.end).max().unwrap_or(FIRST_FAULT)
    }

    /// The schedules in which one fault is missing, strikes one node less, or ends earlier.
    pub fn simpler(&self) -> Vec<Schedule> {
        let mut all = Vec::new();
        for (index, Fault { nodes, during, .. }) in self.faults.iter().enumerate() {
            for (fewer, shorter) in [(nodes.len(), 0), (1, 0), (0, TIMEOUT), (0, 2)] {
                let mut it = self.clone();
                (it.faults[index].nodes.end, it.faults[index].during.end) = (nodes.end - fewer, during.end - shorter);
                it.faults.retain(|it| !it.nodes.is_empty() && !it.during.is_empty());
                all.push(it);
            }
        }
        all
    }
}
