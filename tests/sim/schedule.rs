//! What happens to a simulated cluster, and when: a list of acts with all their parameters. A seed draws it, and a
//! person can read, paste and edit it (`schedule/text.rs`).
//!
//! ```text
//! seed 17; network 3; calm at 9000 ms; without loss
//! 3000 ms: kill a.master for 40 ms
//! 3100 ms: at the next proposal, after 0.3 ms: cut controllers > it for 400 ms
//! ```
//! The seed decides the profile, the network's seed all other random numbers. The same schedule gives the same run.

mod text;

use crate::ctx::Point;
use crate::draw;
use crate::faults::Profile;
use crate::packet::SetId;
use crate::rng::Rng;
use std::collections::BTreeSet;
pub use text::{POINTS, TROUBLES};

/// What an act strikes. Targets are resolved when the act strikes, so a schedule keeps its sense when earlier acts are
/// removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// This number and those below count from 0. In the text of a schedule they count from 1.
    Controller(usize),
    Broker(usize),
    Client(usize),
    Consumer(usize),
    /// The controller leader.
    Leader,
    /// The master of a broker set.
    Master(SetId),
    /// The slave of a broker set that is elected last.
    Slave(SetId),
    /// The process that reached the point of an ambush.
    It,
    Controllers,
    /// All brokers of a set.
    Set(SetId),
    Servers,
    All,
}

/// The processes in `of` without those in `but`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    pub of: Vec<Target>,
    pub but: Vec<Target>,
}

impl From<Target> for Group {
    fn from(who: Target) -> Group {
        Group { of: vec![who], but: Vec::new() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    There,
    Both,
}

/// Packets from the first group to the second do not arrive. With `Both`, neither do packets in the other direction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    pub from: Group,
    pub to: Group,
    pub direction: Direction,
}

/// A fault or an operator's order. All times are microseconds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Act {
    /// Kills the process (`kill -9`), and starts it again after `back`.
    Kill {
        who: Target,
        back: u64,
    },
    /// Kills the process after so many more outputs of its cores, between two of them.
    Crash {
        who: Target,
        outputs: u32,
        back: u64,
    },
    /// Cuts the host's power. Of the bytes that were not flushed, `kept_percent` remain.
    PowerOff {
        who: Target,
        back: u64,
        kept_percent: u64,
    },
    Pause {
        who: Target,
        lasts: u64,
    },
    /// Pauses the whole machine with its monotonic clock. Afterwards only the wall clock shows that time has passed.
    Freeze {
        who: Target,
        lasts: u64,
    },
    /// Cuts links for `lasts`. Each heals at a time of its own, at most `healing` later.
    Cut {
        ways: Vec<Partition>,
        lasts: u64,
        healing: u64,
    },
    /// Each packet to the host or from it takes `by` longer, as to a far zone.
    Delay {
        who: Target,
        by: u64,
        lasts: u64,
    },
    /// Breaks all connections between the two. Both processes live on.
    Break {
        a: Target,
        b: Target,
    },
    /// Kills the process, and replaces its disk by an empty one before the next start.
    Wipe {
        who: Target,
        back: u64,
    },
    /// Restarts a broker twice. The second process has the store that the broker had before the first one.
    Remount {
        who: Target,
        meanwhile: Meanwhile,
        lasts: u64,
    },
    /// Fills the disk: there is no room for another file, but the log's last file can still be written.
    Fill {
        who: Target,
        promises: Promises,
        lasts: u64,
    },
    /// Lets the files of the commit log expire that nobody needs any more.
    Expire {
        who: Target,
    },
    /// Moves the wall clock.
    Jump {
        who: Target,
        by_ms: i64,
    },
    Order(Order),
    /// Strikes with `act` when a process reaches the point, and `wait` later.
    Ambush {
        point: Point,
        wait: u64,
        act: Box<Act>,
    },
}

/// What a broker finds between the two restarts of [`Act::Remount`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meanwhile {
    /// An empty folder, because its disk is not mounted.
    NoStore,
    /// Its store without the commit log, whose disk is not mounted.
    NoLog,
    /// Its store, which is later restored from a backup.
    SameStore,
}

/// What a full disk does with a broker's promise, which is overwritten in place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promises {
    Written,
    /// The write or its sync fails, as on a file system that copies on write.
    Refused,
}

/// An order of an operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Order {
    /// A switchover (S10).
    Switch { set: SetId },
    /// `electMaster` without an id.
    Elect { set: SetId },
    /// `electMaster` with the id of this replica.
    Designate { who: Target },
    /// `cleanBrokerMetadata` of the replicas whose disks are gone.
    Clean { set: SetId },
    /// `deleteTopic` of [`crate::records::Topic::Remade`].
    Delete { set: SetId },
    /// `transferLeadership`.
    Transfer { to: Target },
    /// `addController`, after the controller has started with an empty directory.
    Add { who: Target },
    /// `removeController`.
    Remove { who: Target },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timed {
    pub at: u64,
    pub act: Act,
}

/// Faults that the profile adds to the acts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trouble {
    Loss,
    Duplicates,
    SlowPackets,
    Drift,
}

/// Where the profile of a run comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    Seed(u64),
    /// Three brokers, strict, on a good network.
    Quiet,
    /// The same with one of RocketMQ's brokers among them.
    Mixed,
    /// As quiet, and clients also pop, set timers and use transactions.
    Busy,
    /// Two brokers that acknowledge only together. Many messages go to the topic that is deleted.
    Pair,
    /// As `Busy`, with a broker's default settings: each message is on two disks.
    Durable,
    /// As quiet, but the master acknowledges alone while it has a lease.
    Relaxed,
    /// As quiet, and a master that nobody hears is replaced before its timeout. Repeated sends are stored once.
    Adaptive,
    /// Two such sets, and applications that send and receive message groups by gRPC.
    Fifo,
    /// One set, and groups of all kinds whose messages are followed from their producers.
    Ledger,
    /// The same with an archive, so that unread messages move into packs.
    Packs,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    pub setting: Setting,
    /// The seed of all random numbers that neither the profile nor the acts use.
    pub network: u64,
    /// When all faults end, in microseconds. `None`: as the profile says.
    pub calm_at: Option<u64>,
    pub without: BTreeSet<Trouble>,
    /// Ordered by time.
    pub acts: Vec<Timed>,
}

impl Schedule {
    /// Returns the schedule that a seed draws.
    pub fn drawn(seed: u64) -> Schedule {
        let acts = draw::acts(&Profile::draw(&mut Rng::new(seed)), &mut Rng::new(seed ^ 0x5C4E_D01E));
        Schedule { setting: Setting::Seed(seed), network: seed, calm_at: None, without: BTreeSet::new(), acts }
    }

    pub fn profile(&self) -> Profile {
        let mut it = match self.setting {
            Setting::Seed(seed) => Profile::draw(&mut Rng::new(seed)),
            Setting::Quiet => Profile::quiet(),
            Setting::Mixed => Profile::quiet_and_mixed(),
            Setting::Busy => Profile::quiet_and_busy(),
            Setting::Relaxed => Profile { copies: 1, ..Profile::quiet() },
            Setting::Adaptive => Profile { fixed_times: false, deduplicates: true, ..Profile::quiet() },
            Setting::Fifo => Profile::quiet_with_sdks(),
            Setting::Ledger => Profile::quiet_with_ledger(),
            Setting::Packs => Profile { has_archive: true, ..Profile::quiet_with_ledger() },
            Setting::Durable => {
                Profile { sync_flush: true, fsync_us: 500, fixed_times: false, ..Profile::quiet_and_busy() }
            }
            Setting::Pair => Profile::quiet_pair(),
        };
        it.faults_until = self.calm_at.unwrap_or(it.faults_until);
        for trouble in &self.without {
            match trouble {
                Trouble::Loss => it.loss = 0,
                Trouble::Duplicates => it.duplicates = 0,
                Trouble::SlowPackets => it.slow_packets = 0,
                Trouble::Drift => it.drift_ppm = 0,
            }
        }
        it
    }

    pub fn chance(&self) -> Rng {
        Rng::new(self.network ^ 0x0C4A_4CE0)
    }
}

#[cfg(test)]
mod tests;
