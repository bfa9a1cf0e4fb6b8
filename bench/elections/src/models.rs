//! The models, each as its authors meant it, and with a weaker setting or without one of its rules.

mod baton;
mod bully;
mod eureka;
mod kafka;
mod mongodb;
mod paxos;
pub mod raft;
mod zab;
mod zen;

use crate::faults::Schedule;
use crate::history::History;
use crate::world::{Tracing, run};

pub struct System {
    pub name: &'static str,
    pub run: fn(&Schedule, Tracing) -> History,
}

macro_rules! system {
    ($name:literal, $model:ty, $variant:expr) => {
        System { name: $name, run: |schedule, mode| run::<$model>($variant, schedule, mode) }
    };
}

pub const SYSTEMS: [System; 19] = [
    system!("bully", bully::Bully, ()),
    system!("paxos", paxos::Paxos, paxos::Variant::Whole),
    system!("paxos-any-value", paxos::Paxos, paxos::Variant::AnyValue),
    system!("zab", zab::Zab, zab::Variant::Whole),
    system!("zab-no-epochs", zab::Zab, zab::Variant::NoEpochs),
    system!("raft", raft::Raft, raft::Variant::Whole),
    system!("raft-any-log", raft::Raft, raft::Variant::AnyLog),
    system!("zen", zen::Zen, 3),
    system!("zen-minimum-2", zen::Zen, 2),
    system!("mongodb", mongodb::Member, mongodb::Variant::Whole),
    system!("mongodb-w1", mongodb::Member, mongodb::Variant::W1),
    system!("mongodb-no-rollback", mongodb::Member, mongodb::Variant::NoRollback),
    system!("kafka", kafka::Kafka, kafka::Variant::Whole),
    system!("kafka-unclean", kafka::Kafka, kafka::Variant::Unclean),
    system!("eureka", eureka::Eureka, eureka::Variant::Whole),
    system!("eureka-no-repair", eureka::Eureka, eureka::Variant::NoRepair),
    system!("baton", baton::Baton, baton::Variant::Whole),
    system!("baton-unclean", baton::Baton, baton::Variant::Unclean),
    system!("baton-no-truncation", baton::Baton, baton::Variant::NoTruncation),
];

pub fn find(name: &str) -> Option<&'static System> {
    SYSTEMS.iter().find(|it| it.name == name)
}
