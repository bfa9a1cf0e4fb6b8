//! What the clients of one run have seen, and what is wrong with it. It knows no protocol.

use crate::faults::Kind;
use crate::model::{Id, Tick, Value};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug, PartialEq, Eq)]
pub struct Write {
    /// Leaderships are numbered in the order in which they begin.
    pub leadership: usize,
    pub sent: Tick,
    pub acknowledged: Option<Tick>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Receives { from: Id, sent: Tick, message: String },
    Fails(Kind),
    Recovers(Kind),
    Leads,
    StepsDown,
    Takes(Value),
    Acknowledges(Value),
    Drops(Value),
}

/// What the first election after the first fault has taken, until its winner took writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cost {
    /// The longest chain of messages that leads to the winner.
    pub rounds: usize,
    pub messages: usize,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct History {
    pub writes: BTreeMap<Value, Write>,
    /// The data of the last leader, long after the last fault.
    pub kept: BTreeSet<Value>,
    /// Whether all nodes have the same data then, and a write after the last fault was acknowledged.
    pub has_converged: bool,
    /// How often the clients have looked for leaders to write to.
    pub attempts: usize,
    pub election: Option<Cost>,
    pub service: Option<&'static str>,
    /// Empty unless the run is traced.
    pub events: Vec<(Tick, Id, Event)>,
}

impl History {
    pub fn acknowledged(&self) -> impl Iterator<Item = (Value, &Write)> {
        self.writes.iter().filter(|it| it.1.acknowledged.is_some()).map(|(value, it)| (*value, it))
    }

    /// A write that a newer leader has acknowledged, and one that an older leader has taken and acknowledged after
    /// that. It is no violation that two nodes believe that they lead, or that an acknowledgement is late.
    pub fn two_leaders(&self) -> Option<[Value; 2]> {
        let mut firsts = BTreeMap::new();
        self.acknowledged().find_map(|(value, write)| {
            firsts.entry(write.leadership).or_insert((value, write.acknowledged));
            let mut newer = firsts.range(write.leadership + 1..).map(|it| it.1);
            newer.find(|it| it.1 < Some(write.sent)).map(|it| [it.0, value])
        })
    }

    pub fn lost(&self) -> impl Iterator<Item = Value> {
        self.acknowledged().map(|it| it.0).filter(|it| !self.kept.contains(it))
    }

    /// The attempts in which some node has acknowledged.
    pub fn served(&self) -> usize {
        self.acknowledged().map(|it| it.1.sent).collect::<BTreeSet<_>>().len()
    }
}
