//! The profile of a run: its network, its configuration, and how often each fault happens. The seed draws it so that
//! some runs are calm in one respect and wild in another. `draw.rs` draws the acts.

use crate::ctx::NodeId;
use crate::java::Implementation;
use crate::packet::SetId;
use crate::records::Topic;
use crate::rng::Rng;
use crate::schedule::Act;
use std::ops::Range;

/// How many of 1,000 seeds play a long run.
const LONG: u64 = 200;
/// How many of 1,000 strict runs have brokers of RocketMQ's.
const MIXED: u64 = 140;
/// How many of 1,000 other runs have an archive, and how many of the strict ones have disks that change bits.
const ARCHIVED: u64 = 330;
const ROTTING: u64 = 500;

#[derive(Clone, Debug)]
pub struct Profile {
    /// All controllers. If there are more than `founders`, the last one waits to be added.
    pub controllers: usize,
    pub founders: usize,
    pub sets: usize,
    /// Replicas of each set.
    pub replicas: usize,
    /// Clients of each set.
    pub clients: usize,
    // network
    pub latency_us: u64,
    pub jitter_us: u64,
    /// How many of 1,000 packets take up to `slow_us` longer.
    pub slow_packets: u64,
    pub slow_us: u64,
    /// How many of 1,000 datagrams are lost. `duplicates`: how many arrive twice.
    pub loss: u64,
    pub duplicates: u64,
    // configuration
    pub heartbeat_ms: u64,
    pub timeout_ms: u64,
    /// Whether the brokers' files name these two even if they are the defaults. No master is suspected early then.
    pub fixed_times: bool,
    /// The brokers that are RocketMQ's: some of one set, or none.
    pub java: Range<usize>,
    /// Microseconds between two ticks of a broker.
    pub tick_us: u64,
    pub poll_ms: u64,
    pub election_ms: u64,
    pub min_in_sync: usize,
    /// `inSyncReplicas`. 0: the strict profile.
    pub copies: usize,
    pub sync_flush: bool,
    pub fsync_us: u64,
    pub slave_timeout_ms: u64,
    pub ha_heartbeat_ms: u64,
    pub ha_silence_ms: u64,
    pub not_catchup_ms: u64,
    pub task_us: u64,
    pub snapshot_entries: u64,
    pub proof_of_death: bool,
    pub indirect_check_ms: u64,
    pub client_pause_us: u64,
    /// How many of 1,000 messages are delayed. `remade`: how many go to the topic that is deleted now and then.
    pub delayed: u64,
    pub remade: u64,
    /// How many of 1,000 messages belong to a transaction. `timers`: how many are to be delivered at a chosen time.
    /// `popped`: how many go to the topic that is popped.
    pub transactions: u64,
    pub timers: u64,
    pub popped: u64,
    /// Whether brokers have `deduplicateSends`, and producers repeat a send that is not acknowledged.
    pub deduplicates: bool,
    /// Whether there are a nameserver, and applications with gRPC SDKs.
    pub has_sdks: bool,
    /// Whether these applications are those of the ledger.
    pub has_ledger: bool,
    pub has_archive: bool,
    // faults
    /// Whether disks change bits of the log.
    pub has_bit_rot: bool,
    pub drift_ppm: i64,
    pub faults_until: u64,
    pub gap_us: u64,
    pub theme: Theme,
    pub weights: Vec<(Kind, u64)>,
    pub last_blow: FinalFault,
}

/// What the ambushes of a run are about. Some situations are too rare in runs that play everything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Theme {
    Everything,
    /// Failovers in quick succession, so that epochs end before a byte of them is written or confirmed.
    Failovers,
    /// Proposals of a SyncStateSet, whose answers are lost or late while the master makes the next one.
    Proposals,
    /// Leases of relaxed masters, which end while a process is stopped or cut off.
    Leases,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    KillBroker,
    /// Kills a broker between two outputs of a core.
    CrashBroker,
    PowerBroker,
    PauseBroker,
    KillController,
    PauseController,
    PowerController,
    /// Cuts one direction of one link.
    Cut,
    /// Cuts one process off from others, in one direction or both.
    Isolate,
    /// Cuts a master off from the other servers, with or without the controller leader. Clients reach all of them.
    Partition,
    Reset,
    Switchover,
    KillLeaderAndMaster,
    /// Strikes at a critical moment.
    Ambush,
    /// Kills a majority of the controllers, or cuts all brokers off from them.
    LoseControllers,
    /// Cuts the power of one host, and kills the other brokers of its set. The host returns before them.
    Catastrophe,
    WipeBroker,
    Remount,
    WipeController,
    /// Replaces all controllers by new ones.
    WipeControllers,
    /// Pauses a server's machine with its monotonic clock.
    Freeze,
    /// Adds or removes a controller.
    Members,
    /// Sends an operator's order.
    Order,
    /// Moves a wall clock.
    Jump,
    /// Splits the servers into three groups, some of which do not hear some others.
    Triangle,
}

const KINDS: [(Kind, u64); 25] = [
    (Kind::KillBroker, 10),
    (Kind::CrashBroker, 8),
    (Kind::PowerBroker, 6),
    (Kind::PauseBroker, 6),
    (Kind::KillController, 5),
    (Kind::PauseController, 4),
    (Kind::PowerController, 2),
    (Kind::Cut, 10),
    (Kind::Isolate, 8),
    (Kind::Partition, 6),
    (Kind::Reset, 6),
    (Kind::Switchover, 4),
    (Kind::KillLeaderAndMaster, 3),
    (Kind::Ambush, 12),
    (Kind::LoseControllers, 3),
    (Kind::Catastrophe, 2),
    (Kind::WipeBroker, 2),
    (Kind::Remount, 4),
    (Kind::WipeController, 1),
    (Kind::WipeControllers, 2),
    (Kind::Freeze, 3),
    (Kind::Members, 2),
    (Kind::Order, 4),
    (Kind::Jump, 3),
    (Kind::Triangle, 5),
];

#[derive(Clone, Debug)]
pub enum Fault {
    Act(Box<Act>),
    /// A process has reached the point for which the act waited.
    Sprung(NodeId, Box<Act>),
    Heal(NodeId, NodeId),
    Resume(NodeId),
    Start(NodeId),
    /// The broker with this number gets the store back that was put away.
    Remount(usize),
    /// The operator reads that the controllers refuse the broker with this number.
    Refused(usize),
    /// The operator checks whether a step has had its effect.
    Operator,
    /// All faults end.
    Calm,
    /// Check that a set acknowledges messages if nothing disturbs it.
    Watch,
    /// Verify the archives.
    Restore,
    /// A disk changes a bit, or the last such bit is looked after.
    Rot,
    /// Check whether the current step of the run's end is over.
    Look,
}

/// What happens to the masters when all other faults have ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FinalFault {
    Killed,
    Hung,
}

impl Profile {
    pub fn draw(rng: &mut Rng) -> Profile {
        let replicas = rng.pick(&[2, 3, 3, 3, 3, 4]);
        let theme = match rng.below(1_000) {
            0..600 => Theme::Everything,
            600..750 => Theme::Failovers,
            750..850 => Theme::Proposals,
            _ => Theme::Leases,
        };
        let relaxed = theme == Theme::Leases || rng.chance(150);
        let sync_flush = rng.chance(400);
        let min_in_sync = if replicas > 2 { rng.pick(&[1, 2, 2]) } else { rng.pick(&[1, 1, 2]) };
        // With asynchronous flush one loss of power is survived only if two replicas have each acknowledged message:
        // see `may_lose_power`.
        let weights = KINDS.iter().map(|(kind, weight)| {
            let darkens = matches!(kind, Kind::PowerBroker | Kind::Catastrophe);
            let asynchronous = darkens && !sync_flush && (min_in_sync < 2 || relaxed);
            let weight = match (theme, kind) {
                (Theme::Everything, _) => weight * rng.between(1, 3),
                (_, Kind::Ambush) => return (*kind, 60),
                (Theme::Leases, Kind::Partition | Kind::PauseController | Kind::Freeze | Kind::Order) => weight * 3,
                (Theme::Proposals, Kind::KillBroker | Kind::PauseBroker) => weight * 3,
                _ => *weight,
            };
            (*kind, if asynchronous || rng.chance(250) { 0 } else { weight })
        });
        let weights = weights.collect();
        let timeout_ms = rng.pick(&[1_000, 2_000, 2_000]);
        let life = Profile {
            controllers: if rng.chance(200) { 4 } else { 3 },
            founders: 3,
            sets: rng.pick(&[1, 2, 2]),
            replicas,
            clients: 3,
            latency_us: rng.between(30, 400),
            jitter_us: rng.pick(&[50, 300, 3_000]),
            slow_packets: rng.pick(&[0, 2, 20]),
            slow_us: rng.pick(&[20_000, 300_000, 2_000_000]),
            loss: rng.pick(&[0, 0, 5, 50]),
            duplicates: rng.pick(&[0, 10]),
            heartbeat_ms: rng.pick(&[300, 500]),
            timeout_ms,
            fixed_times: false,
            java: 0..0,
            tick_us: 20_000,
            poll_ms: 5_000,
            election_ms: 300,
            min_in_sync,
            copies: if relaxed { rng.pick(&[1, 1, 2]) } else { 0 },
            sync_flush,
            fsync_us: rng.pick(&[500, 4_000, 20_000, 100_000]),
            slave_timeout_ms: 3_000,
            ha_heartbeat_ms: rng.pick(&[1_000, 5_000]),
            ha_silence_ms: rng.pick(&[4_000, 20_000]),
            not_catchup_ms: rng.pick(&[500, 1_000]),
            task_us: rng.pick(&[50, 2_000]),
            snapshot_entries: rng.pick(&[20, 200]),
            proof_of_death: !rng.chance(200),
            indirect_check_ms: rng.pick(&[0, 2_000]),
            client_pause_us: rng.pick(&[3_000, 15_000, 60_000]),
            delayed: 0,
            remade: 0,
            transactions: 0,
            timers: 0,
            popped: 0,
            deduplicates: false,
            has_sdks: false,
            has_ledger: false,
            has_archive: false,
            has_bit_rot: false,
            drift_ppm: rng.pick(&[0, 200, 20_000]),
            faults_until: rng.between(15, 30) * 1_000_000,
            gap_us: rng.pick(&[300_000, 800_000, 2_000_000]),
            theme,
            weights,
            last_blow: rng.pick(&[FinalFault::Killed, FinalFault::Hung]),
        };
        // This is drawn last, so that the rest of a profile does not depend on it.
        let life = if rng.chance(LONG) { life.long(rng) } else { life };
        if life.copies == 0 && rng.chance(MIXED) { life.mixed(rng) } else { life.with_topics(rng) }
    }

    fn with_topics(self, rng: &mut Rng) -> Profile {
        Profile {
            delayed: rng.pick(&[0, 50]),
            remade: rng.pick(&[0, 100]),
            transactions: rng.pick(&[0, 0, 80]),
            timers: rng.pick(&[0, 0, 80]),
            popped: rng.pick(&[0, 0, 80]),
            // A clock that jumps, or a long pause, would end the window in which a repeat is known.
            deduplicates: self.copies == 0 && !self.fixed_times && self.weights.contains(&(Kind::Jump, 0)),
            has_archive: rng.chance(ARCHIVED),
            has_bit_rot: self.copies == 0 && rng.chance(ROTTING),
            ..self
        }
    }

    /// Chooses the topic of a message.
    pub fn topic(&self, rng: &mut Rng) -> Topic {
        let shares = [
            (Topic::Delayed, self.delayed),
            (Topic::Remade, self.remade),
            (Topic::Half, self.transactions),
            (Topic::Timer, self.timers),
            (Topic::Popped, self.popped),
        ];
        let mut at = rng.below(1_000);
        for (topic, share) in shares {
            if at < share {
                return topic;
            }
            at -= share;
        }
        Topic::Read
    }

    /// Makes one or two brokers of a set RocketMQ's.
    fn mixed(mut self, rng: &mut Rng) -> Profile {
        let end = self.brokers_of(SetId(rng.below(self.sets as u64) as usize)).end;
        let count = if self.replicas > 3 { rng.pick(&[1, 2]) } else { 1 };
        self.java = end - count..end;
        // Both ends of a replication connection wait as long as by default, because RocketMQ's slaves connect only
        // every five seconds.
        self.ha_silence_ms = 20_000;
        self
    }

    pub fn make(&self, broker: usize) -> Implementation {
        if self.java.contains(&broker) { Implementation::Java } else { Implementation::Baton }
    }

    /// Whether one of the set's replicas is RocketMQ's.
    pub fn is_mixed(&self, set: SetId) -> bool {
        self.brokers_of(set).any(|it| self.make(it) == Implementation::Java)
    }

    /// Makes the run last a quarter of an hour instead of half a minute. Faults, sends and timers are rarer
    /// accordingly. Such runs show what takes long to happen, such as clocks that drift apart.
    fn long(self, rng: &mut Rng) -> Profile {
        Profile {
            election_ms: rng.pick(&[1_000, 2_000]),
            heartbeat_ms: 500,
            fixed_times: true,
            ha_heartbeat_ms: 5_000,
            ha_silence_ms: 20_000,
            tick_us: 100_000,
            client_pause_us: rng.pick(&[400_000, 1_000_000]),
            faults_until: rng.between(600, 1_200) * 1_000_000,
            gap_us: rng.pick(&[10_000_000, 30_000_000]),
            ..self
        }
    }

    /// Returns three strict brokers on a good network, without any faults of their own.
    pub fn quiet() -> Profile {
        Profile {
            controllers: 3,
            founders: 3,
            sets: 1,
            replicas: 3,
            clients: 3,
            latency_us: 100,
            jitter_us: 300,
            slow_packets: 0,
            slow_us: 20_000,
            loss: 0,
            duplicates: 0,
            heartbeat_ms: 500,
            timeout_ms: 2_000,
            fixed_times: true,
            java: 0..0,
            tick_us: 20_000,
            poll_ms: 5_000,
            election_ms: 300,
            min_in_sync: 1,
            copies: 0,
            sync_flush: false,
            fsync_us: 20_000,
            slave_timeout_ms: 3_000,
            ha_heartbeat_ms: 5_000,
            ha_silence_ms: 4_000,
            not_catchup_ms: 1_000,
            task_us: 2_000,
            snapshot_entries: 20,
            proof_of_death: true,
            indirect_check_ms: 0,
            client_pause_us: 8_000,
            delayed: 0,
            remade: 0,
            transactions: 0,
            timers: 0,
            popped: 0,
            deduplicates: false,
            has_sdks: false,
            has_ledger: false,
            has_archive: false,
            has_bit_rot: false,
            drift_ppm: 0,
            faults_until: 12_000_000,
            gap_us: 800_000,
            theme: Theme::Everything,
            weights: Vec::new(),
            last_blow: FinalFault::Killed,
        }
    }

    /// The last broker is RocketMQ's. Replication connections may be silent for as long as by default.
    pub fn quiet_and_mixed() -> Profile {
        Profile { java: 2..3, ha_silence_ms: 20_000, ..Profile::quiet() }
    }

    /// Many messages wait, or are popped.
    pub fn quiet_and_busy() -> Profile {
        Profile { delayed: 50, transactions: 150, timers: 150, popped: 150, ..Profile::quiet() }
    }

    /// Two brokers that acknowledge only together.
    pub fn quiet_pair() -> Profile {
        Profile { replicas: 2, min_in_sync: 2, remade: 100, ..Profile::quiet() }
    }

    /// Whether the brokers have the default settings, with which the controllers set the minimum.
    pub fn derives_minimum(&self) -> bool {
        self.min_in_sync == 1 && self.sync_flush && self.copies == 0 && self.java.is_empty()
    }

    /// The minimum of a set that has been whole.
    pub fn highest_minimum(&self) -> usize {
        if self.derives_minimum() && self.replicas >= 3 { 2 } else { self.min_in_sync }
    }

    /// Two sets that store repeated sends once. The other producers send rarely.
    pub fn quiet_with_sdks() -> Profile {
        Profile {
            sets: 2,
            has_sdks: true,
            fixed_times: false,
            deduplicates: true,
            client_pause_us: 400_000,
            ..Profile::quiet()
        }
    }

    /// One set, whose topics and groups come and go. The other producers send rarely.
    pub fn quiet_with_ledger() -> Profile {
        Profile { sets: 1, has_ledger: true, deduplicates: false, ..Profile::quiet_with_sdks() }
    }

    pub fn nodes(&self) -> usize {
        let of_sdks = if self.has_sdks { crate::sdk::HOSTS.len() } else { 0 };
        self.controllers + self.brokers() + self.sets * self.clients + self.consumers() + of_sdks
    }

    /// Returns the number of brokers. Those of the first set come first.
    pub fn brokers(&self) -> usize {
        self.sets * self.replicas
    }

    /// Each set has one consumer.
    pub fn consumers(&self) -> usize {
        self.sets
    }

    pub fn set_of_broker(&self, index: usize) -> SetId {
        SetId(index / self.replicas)
    }

    pub fn brokers_of(&self, set: SetId) -> Range<usize> {
        set.0 * self.replicas..(set.0 + 1) * self.replicas
    }

    pub fn kind(&self, rng: &mut Rng) -> Option<Kind> {
        let mut at = rng.below(self.weights.iter().map(|it| it.1).sum());
        for (kind, weight) in &self.weights {
            if at < *weight {
                return Some(*kind);
            }
            at -= weight;
        }
        None
    }
}
