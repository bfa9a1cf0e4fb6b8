//! What every simulated process uses: time, random numbers, the network, and the checks.

use crate::broker::Broker;
use crate::bucket::SimulatedBucket;
use crate::checks::{GroundTruth, Violation};
use crate::event_queue::EventQueue;
use crate::faults::{Fault, Profile};
use crate::mutants::Mutant;
use crate::net::{ConnId, Net};
use crate::packet::{Packet, SetId};
use crate::rng::Rng;
use crate::schedule::Act;
use node::clock::{self, Virtual};
use proto::{BrokerId, Millis};
use std::sync::Arc;

/// The beginning of each broker's IP address.
const BROKERS: &str = "10.0.0.";

/// The number of a process: controllers first, then brokers, clients and consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NodeId(pub usize);

/// A timer of a process. It does nothing once the process has ended.
#[derive(Clone, Debug)]
pub enum Timer {
    /// The regular work of the process.
    Tick,
    Flush,
    Flushed,
    Search(u64),
    Hearing(u64),
    Connect(u64),
    Follow(u64),
    Handle(u64),
    Notify {
        set: SetId,
        id: BrokerId,
        attempt: usize,
    },
    Client,
    Greet,
    Join,
}

/// Moments at which a fault does more harm than at any other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    Proposal,
    /// A proposal that adds a member to the SyncStateSet.
    Joining,
    /// A slave has compared its history with its master's, and has received no byte yet.
    Handshake,
    Epoch,
    Promise,
    Cut,
    Drained,
    Election,
    /// A heartbeat of a master.
    Heartbeat,
}

#[derive(Clone, Debug)]
pub enum Event {
    Arrive { conn: ConnId, side: usize },
    Datagram { from: NodeId, to: NodeId, packet: Packet },
    Timer { node: NodeId, life: u32, timer: Timer },
    Fault(Fault),
}

/// The clocks of a node: what they showed when the run began, and how fast they go.
#[derive(Clone, Copy)]
pub struct Clock {
    pub offset_ms: u64,
    pub drift_ppm: i64,
    pub wall_ahead_ms: i64,
    /// For how many microseconds the monotonic clock has stood still so far.
    pub frozen_us: u64,
}

/// The events of a run, one line each. The lines are kept only if `told` is true; the hash covers all of them.
pub struct EventTrace {
    pub told: bool,
    pub lines: Vec<String>,
    pub hash: u64,
}

pub struct SimContext {
    /// Microseconds of true time since the run began.
    pub now: u64,
    pub rng: Rng,
    pub event_queue: EventQueue,
    pub net: Net,
    pub clocks: Vec<Clock>,
    pub names: Vec<String>,
    pub profile: Profile,
    pub mutant: Option<Mutant>,
    /// One for each broker set.
    pub truths: Vec<GroundTruth>,
    /// One for each broker set, or none.
    pub buckets: Vec<Arc<SimulatedBucket>>,
    /// A broken rule that concerns no broker set but the controllers themselves.
    pub broken: Option<Violation>,
    /// The directories of controllers whose whole group was replaced.
    pub replaced_directories: Vec<u64>,
    pub trace: EventTrace,
    /// An act that waits until a process reaches this point, and then for so many microseconds.
    pub ambush: Option<(Point, u64, Box<Act>)>,
    /// After how many outputs the process that is working now dies.
    pub fuse: Option<u32>,
}

impl SimContext {
    pub fn is(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    /// Returns what the node's monotonic clock shows, in milliseconds.
    pub fn local(&self, node: NodeId) -> Millis {
        let clock = self.clocks[node.0];
        let now = (self.now - clock.frozen_us) as i64;
        let passed = now + (now * clock.drift_ppm).div_euclid(1_000_000);
        clock.offset_ms + passed as u64 / 1_000
    }

    /// Returns how many microseconds of true time pass while the node's clock advances by `later` milliseconds.
    pub fn true_us(&self, node: NodeId, later: Millis) -> u64 {
        let us = later as i64 * 1_000;
        (us - us * self.clocks[node.0].drift_ppm / 1_000_000) as u64
    }

    /// Returns what the node's wall clock shows, in milliseconds since 1970.
    pub fn wall(&self, node: NodeId) -> i64 {
        let clock = self.clocks[node.0];
        1_700_000_000_000 + clock.wall_ahead_ms + (self.local(node) - clock.offset_ms) as i64
    }

    /// Sets this thread's clocks to those of the node.
    pub fn set_clocks(&self, node: NodeId) {
        let monotonic_ms = self.local(node);
        let wall_ms = self.wall(node);
        clock::simulate(Virtual { monotonic_ms, wall_ms });
    }

    pub fn timer(&mut self, node: NodeId, after_us: u64, timer: Timer) {
        let life = self.net.hosts[node.0].life.unwrap_or(0);
        self.event_queue.put(self.now + after_us.max(1), Event::Timer { node, life, timer });
    }

    pub fn say(&mut self, node: NodeId, line: std::fmt::Arguments<'_>) {
        let line = format!("{:>10.3} {:<3} {line}", self.now as f64 / 1_000.0, self.names[node.0]);
        for byte in line.bytes() {
            self.trace.hash = (self.trace.hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01B3);
        }
        if self.trace.told {
            self.trace.lines.push(line);
        }
    }

    /// Schedules the waiting act if it waits for this point. It will strike `node`.
    pub fn reaches(&mut self, point: Point, node: NodeId) {
        if let Some((_, wait, act)) = self.ambush.take_if(|it| it.0 == point) {
            self.event_queue.put(self.now + wait, Event::Fault(Fault::Sprung(node, act)));
        }
    }

    /// Counts one output of the process that is working, and returns whether the process dies before it.
    pub fn burns(&mut self) -> bool {
        match &mut self.fuse {
            None => false,
            Some(0) => true,
            Some(left) => {
                *left -= 1;
                *left == 0
            }
        }
    }

    pub fn truth(&mut self, set: SetId) -> &mut GroundTruth {
        &mut self.truths[set.0]
    }

    /// Only the first broken rule is kept, because later ones may follow from it.
    pub fn fail(&mut self, rule: &'static str, what: String) {
        self.broken.get_or_insert(Violation { rule, what });
    }

    /// Runs the checks that are pending. Called after every event.
    pub fn verify(&mut self, brokers: &mut [Broker]) {
        self.truths.iter_mut().for_each(|it| it.verify(brokers));
    }

    pub fn violation(&self) -> Option<&Violation> {
        self.broken.as_ref().or_else(|| self.truths.iter().find_map(|it| it.violation.as_ref()))
    }

    pub fn sets(&self) -> impl Iterator<Item = SetId> + use<> {
        (0..self.profile.sets).map(SetId)
    }

    pub fn controller(&self, index: usize) -> NodeId {
        NodeId(index)
    }

    pub fn broker(&self, index: usize) -> NodeId {
        NodeId(self.profile.controllers + index)
    }

    pub fn client(&self, index: usize) -> NodeId {
        NodeId(self.profile.controllers + self.profile.brokers() + index)
    }

    /// Returns a broker's IP address: `10.0.0.2` for B2.
    pub fn ip(&self, broker: NodeId) -> String {
        format!("{BROKERS}{}", broker.0 - self.profile.controllers + 1)
    }

    /// Returns the address that a broker registers.
    pub fn address(&self, broker: NodeId) -> String {
        format!("{}:10911", self.ip(broker))
    }

    /// Returns the server with this address, whatever the port.
    pub fn at(&self, address: &str) -> Option<NodeId> {
        let host = address.split(':').next()?;
        match host.strip_prefix(BROKERS) {
            Some(number) => Some(self.broker(number.parse::<usize>().ok()? - 1)),
            None => self.names.iter().position(|it| it == host).map(NodeId),
        }
    }
}
