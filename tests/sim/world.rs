//! One run on one thread: controllers, one or two broker sets, clients and faults. The seed decides everything.
//!
//! `strikes` carries out the acts of a schedule, `processes` starts and stops processes, and `end` finishes the run.

mod alone;
mod archives;
mod clients;
mod damage;
mod end;
mod operations;
mod operator;
mod processes;
mod stores;
mod strikes;
mod watch;

use crate::broker::Broker;
use crate::bucket::SimulatedBucket;
use crate::checks::{GroundTruth, Uses, Violation};
use crate::consumer::Consumer;
use crate::controller::Controller;
use crate::ctx::{Clock, Event, EventTrace, NodeId, SimContext, Timer};
use crate::disk::StoreDisk;
use crate::event_queue::EventQueue;
use crate::faults::{Fault, Profile};
use crate::java::Implementation;
use crate::ledger::{self, Ledger};
use crate::mutants::Mutant;
use crate::net::{ConnId, Incoming, Net};
use crate::packet::{Packet, SetId};
use crate::records::Authors;
use crate::rng::Rng;
use crate::schedule::Schedule;
use crate::sdk::{self, Applications, Tally};
use alone::Alone;
use clients::Client;
use controller::raft::MembershipRequest;
use damage::ChangedBit;
use operator::Operator;
use proto::Offset;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

const JAVA_STARTS_US: u64 = 4_000_000;

pub struct Report {
    pub violation: Option<Violation>,
    pub hash: u64,
    pub trace: Vec<String>,
    pub acknowledged: usize,
    pub elections: u64,
    pub events: u64,
    /// Microseconds of true time.
    pub virtual_time: u64,
    /// Whether the run ended early because a set had lost its last disk.
    pub stranded: bool,
    /// Whether one of the sets had brokers of RocketMQ's.
    pub mixed: bool,
    /// Whether one of RocketMQ's brokers was master.
    pub java_led: bool,
    /// Whether logs differed after that, which is RocketMQ's fault. From then on fewer rules are checked.
    pub diverged: bool,
    pub uses: Uses,
    pub groups: Tally,
    pub ledger: ledger::Tally,
}

/// What a paused process receives when it goes on.
enum Deferred {
    Incoming(ConnId, Incoming),
    Datagram(NodeId, Packet),
    Timer(Timer),
    /// A request of an operator.
    Ask(MembershipRequest),
}

struct World {
    ctx: SimContext,
    controllers: Vec<Controller>,
    brokers: Vec<Broker>,
    clients: Vec<Client>,
    consumers: Vec<Consumer>,
    applications: Option<Applications>,
    ledger: Option<Ledger>,
    paused: Vec<bool>,
    /// By node: since when its monotonic clock stands still.
    frozen_since: Vec<Option<u64>>,
    inboxes: Vec<VecDeque<Deferred>>,
    /// By node: after how many more outputs the process dies, and after how many microseconds it starts again.
    fuses: Vec<Option<(u32, u64)>>,
    /// By broker: the store that it will get back.
    put_away: BTreeMap<usize, StoreDisk>,
    lives: u32,
    sent: u32,
    calm_since: Option<u64>,
    /// By set: whether a message was acknowledged after the faults, or after the final fault.
    acknowledged_since: Vec<bool>,
    /// By set: until when a slave has waited before it cuts what a master of RocketMQ's has lost.
    cut_postponed_until: Vec<u64>,
    /// When the final fault struck: masters are lost for good, and other replicas have to take over in time.
    last_blow: Option<u64>,
    victims: Vec<usize>,
    /// When the clients have stopped and the final checks run.
    ends_at: Option<u64>,
    /// How many messages the consumers have got, and when that number last changed.
    read: (u64, u64),
    alone: Alone,
    over: bool,
    operator: Operator,
    /// A set has lost its last disk, see [`GroundTruth::is_stranded`].
    stranded: bool,
    /// By set: since when no fault disturbs it.
    steady_since: Vec<Option<u64>>,
    /// By set: how much of the log its archive has to have before the end goes on.
    to_archive: Vec<Offset>,
    /// By set, until it is repaired.
    changed_bits: Vec<Option<ChangedBit>>,
}

/// Whether a run keeps the text of its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TraceMode {
    Nothing,
    Full,
}

/// Plays the schedule that this seed draws.
pub fn run(seed: u64, mutant: Option<Mutant>, telling: TraceMode) -> Report {
    play(&Schedule::drawn(seed), mutant, telling)
}

pub fn play(schedule: &Schedule, mutant: Option<Mutant>, telling: TraceMode) -> Report {
    World::new(schedule.chance(), schedule.profile(), mutant, telling).run(schedule)
}

impl World {
    fn run(self, schedule: &Schedule) -> Report {
        let mut world = self;
        for it in &schedule.acts {
            world.ctx.event_queue.put(it.at, Event::Fault(Fault::Act(Box::new(it.act.clone()))));
        }
        world.begin();
        let mut events = 0;
        while let Some((at, event)) = world.ctx.event_queue.take() {
            world.ctx.now = at;
            events += 1;
            world.handle(event);
            world.ctx.verify(&mut world.brokers);
            if world.over || world.ctx.violation().is_some() {
                break;
            }
        }
        let World { ctx, stranded, applications, ledger, .. } = world;
        Report {
            violation: ctx.violation().cloned(),
            hash: ctx.trace.hash,
            trace: ctx.trace.lines,
            acknowledged: ctx.truths.iter().map(|it| it.acknowledged.len()).sum(),
            elections: ctx.truths.iter().map(|it| it.elections).sum(),
            events,
            virtual_time: ctx.now,
            stranded,
            mixed: !ctx.profile.java.is_empty(),
            java_led: ctx.truths.iter().any(|it| it.java.has_led()),
            diverged: ctx.truths.iter().any(|it| it.java.has_diverged()),
            uses: ctx.truths.iter().fold(Uses::default(), |all, it| all + it.uses),
            groups: applications.map(|applications| applications.order.tally).unwrap_or_default(),
            ledger: ledger.map(|ledger| ledger.tally).unwrap_or_default(),
        }
    }

    fn new(mut rng: Rng, profile: Profile, mutant: Option<Mutant>, telling: TraceMode) -> World {
        // The brokers draw from it, for example the queue that a pop begins with.
        node::random::simulate(0);
        let nodes = profile.nodes();
        let (controllers, brokers, clients) = (profile.controllers, profile.brokers(), profile.sets * profile.clients);
        let name = |kind: &str, count: usize| (1..=count).map(|it| format!("{kind}{it}")).collect::<Vec<_>>();
        let mut names =
            [name("C", controllers), name("B", brokers), name("K", clients), name("R", profile.consumers())].concat();
        names.extend(sdk::HOSTS.iter().filter(|_| profile.has_sdks).map(|host| (*host).to_owned()));
        let drift = profile.drift_ppm;
        let clocks = (0..nodes).map(|_| Clock {
            offset_ms: rng.below(100_000),
            drift_ppm: rng.below(2 * drift as u64 + 1) as i64 - drift,
            wall_ahead_ms: rng.below(4_000) as i64 - 2_000,
            frozen_us: 0,
        });
        let clocks = clocks.collect();
        let sets = (0..profile.sets).map(SetId);
        let truths: Vec<GroundTruth> = sets.map(|it| GroundTruth::new(&profile, it)).collect();
        let bucket = |_| Arc::new(SimulatedBucket::new(Rng::new(rng.next()), mutant));
        let buckets = truths.iter().filter(|_| profile.has_archive).map(bucket).collect();
        let ctx = SimContext {
            now: 0,
            rng,
            event_queue: EventQueue::default(),
            net: Net::new(nodes),
            clocks,
            names,
            profile,
            mutant,
            truths,
            buckets,
            broken: None,
            trace: EventTrace { told: telling == TraceMode::Full, lines: Vec::new(), hash: 0xCBF2_9CE4_8422_2325 },
            ambush: None,
            replaced_directories: Vec::new(),
            fuse: None,
        };
        let authors: Vec<Authors> = ctx.sets().map(|_| Authors::default()).collect();
        World {
            controllers: (0..controllers)
                .map(|it| Controller::new(it, ctx.controller(it), ctx.profile.founders))
                .collect(),
            brokers: (0..brokers)
                .map(|it| (it, ctx.profile.set_of_broker(it)))
                .map(|(it, set)| Broker::new(it, set, ctx.broker(it), ctx.profile.make(it), authors[set.0].clone()))
                .collect(),
            clients: (0..clients).map(|it| Client::new(ctx.client(it), SetId(it / ctx.profile.clients))).collect(),
            consumers: (0..ctx.profile.consumers())
                .map(|it| Consumer::new(ctx.client(clients + it), SetId(it)))
                .collect(),
            applications: None,
            ledger: None,
            paused: vec![false; nodes],
            frozen_since: vec![None; nodes],
            inboxes: (0..nodes).map(|_| VecDeque::new()).collect(),
            fuses: vec![None; nodes],
            steady_since: vec![None; ctx.profile.sets],
            to_archive: vec![0; ctx.profile.sets],
            changed_bits: vec![None; ctx.profile.sets],
            acknowledged_since: vec![false; ctx.profile.sets],
            cut_postponed_until: vec![0; ctx.profile.sets],
            ctx,
            put_away: BTreeMap::new(),
            lives: 0,
            sent: 0,
            calm_since: None,
            last_blow: None,
            victims: Vec::new(),
            ends_at: None,
            read: (0, 0),
            alone: Alone::NotYet,
            over: false,
            operator: Operator::default(),
            stranded: false,
        }
    }

    fn begin(&mut self) {
        for node in (0..self.ctx.profile.controllers + self.brokers.len()).map(NodeId) {
            match self.broker_index(node).map(|it| self.ctx.profile.make(it)) {
                // A set's first broker is its first master. RocketMQ's brokers start later.
                Some(Implementation::Java) => {
                    self.ctx.event_queue.put(JAVA_STARTS_US, Event::Fault(Fault::Start(node)))
                }
                _ => self.start(node),
            }
        }
        for client in 0..self.clients.len() + self.consumers.len() {
            let node = self.ctx.client(client);
            self.ctx.net.hosts[node.0].life = Some(0);
            let after = 500_000 + self.ctx.rng.below(500_000);
            self.ctx.timer(node, after, Timer::Client);
        }
        if self.ctx.profile.has_sdks {
            let host = self.ctx.client(self.clients.len() + self.consumers.len());
            match self.ctx.profile.has_ledger {
                true => self.ledger = Some(Ledger::start(&mut self.ctx, host)),
                false => self.applications = Some(Applications::start(&mut self.ctx, host)),
            }
        }
        self.ctx.event_queue.put(2_000_000, Event::Fault(Fault::Watch));
        if self.ctx.profile.has_archive {
            self.restore_regularly();
        }
        if self.ctx.profile.has_bit_rot {
            self.rot();
        }
        self.ctx.event_queue.put(self.ctx.profile.faults_until, Event::Fault(Fault::Calm));
    }

    fn broker_index(&self, node: NodeId) -> Option<usize> {
        node.0.checked_sub(self.ctx.profile.controllers).filter(|it| *it < self.brokers.len())
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Arrive { conn, side } => {
                if let Some((node, _, incoming)) = self.ctx.arrive(conn, side) {
                    self.give(node, Deferred::Incoming(conn, incoming));
                }
            }
            Event::Datagram { from, to, packet } => {
                if self.ctx.takes_datagram(from, to) {
                    self.give(to, Deferred::Datagram(from, packet));
                }
            }
            Event::Timer { node, life, timer } => {
                if self.ctx.net.hosts[node.0].life == Some(life) {
                    self.give(node, Deferred::Timer(timer));
                }
            }
            Event::Fault(fault) => self.on_fault(fault),
        }
    }

    /// Hands an event to a process. A paused process gets it when it goes on.
    fn give(&mut self, node: NodeId, what: Deferred) {
        if self.paused[node.0] {
            return self.inboxes[node.0].push_back(what);
        }
        self.ctx.fuse = self.fuses[node.0].map(|it| it.0);
        if let Some(index) = self.broker_index(node) {
            let (it, ctx) = (&mut self.brokers[index], &mut self.ctx);
            match what {
                Deferred::Incoming(conn, incoming) => it.on_incoming(ctx, conn, incoming),
                Deferred::Datagram(from, packet) => it.on_datagram(ctx, from, packet),
                Deferred::Timer(timer) => it.on_timer(ctx, timer),
                Deferred::Ask(_) => {}
            }
        } else if node.0 < self.controllers.len() {
            let (it, ctx) = (&mut self.controllers[node.0], &mut self.ctx);
            match what {
                Deferred::Incoming(conn, incoming) => it.on_incoming(ctx, conn, incoming),
                Deferred::Datagram(from, packet) => it.on_datagram(ctx, from, packet),
                Deferred::Timer(timer) => it.on_timer(ctx, timer),
                Deferred::Ask(ask) => it.on_ask(ctx, &ask),
            }
            if it.ended && it.process.is_some() {
                self.stop(node);
            }
        } else if let Some(applications) = self.applications.as_mut().filter(|applications| applications.is_at(node)) {
            match what {
                Deferred::Incoming(conn, incoming) => {
                    applications.on_incoming(&mut self.ctx, &self.brokers, node, conn, incoming);
                }
                Deferred::Timer(_) => applications.on_tick(&mut self.ctx, &self.brokers),
                Deferred::Datagram(..) | Deferred::Ask(_) => {}
            }
        } else if let Some(ledger) = self.ledger.as_mut().filter(|ledger| ledger.is_at(node)) {
            match what {
                Deferred::Incoming(conn, incoming) => {
                    ledger.on_incoming(&mut self.ctx, &self.brokers, node, conn, &incoming);
                }
                Deferred::Timer(_) => ledger.on_tick(&mut self.ctx, &self.brokers),
                Deferred::Datagram(..) | Deferred::Ask(_) => {}
            }
        } else {
            self.on_client(node, what);
        }
        if let (Some(fuse), Some(left)) = (&mut self.fuses[node.0], self.ctx.fuse.take()) {
            fuse.0 = left;
        }
        if let Some((_, back)) = self.fuses[node.0].take_if(|it| it.0 == 0) {
            self.ctx.verify(&mut self.brokers);
            self.ctx.say(node, format_args!("dies in the middle of its work"));
            self.stop(node);
            self.ctx.event_queue.put(self.ctx.now + back, Event::Fault(Fault::Start(node)));
        }
    }

    pub(super) fn replicas(&self, set: SetId) -> &[Broker] {
        &self.brokers[self.ctx.profile.brokers_of(set)]
    }

    /// Returns the broker that leads the newest epoch of the set.
    pub(super) fn master(&self, set: SetId) -> Option<usize> {
        let leads = self.replicas(set).iter().filter_map(|it| Some((it.leads()?, it.index)));
        leads.max().map(|it| it.1)
    }

    /// Whether one of RocketMQ's brokers is master of the set.
    fn java_leads(&self, set: SetId) -> bool {
        self.master(set).is_some_and(|it| self.brokers[it].make == Implementation::Java)
    }
}
