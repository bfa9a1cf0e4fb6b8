//! Disks change bits of the log, anywhere in a record, among all other faults. No reader gets a changed record, and the
//! bit is repaired.
//!
//! A set has one changed bit at a time, in a record that all its replicas have on disk. Until it is repaired, the set
//! loses no store, because nothing is promised when the last intact copy is lost.

use super::World;
use crate::broker::Broker;
use crate::disk::READ_ANEW;
use crate::faults::Fault;
use crate::mutants::Mutant;
use crate::packet::SetId;
use crate::records::{Entry, Topic};
use proto::Offset;

const ROT_TICKS: u64 = 40;
/// How many of 1,000 changed bits are found by a consumer. The scrubber finds the others.
const READ: u64 = 500;

#[derive(Clone, Copy, Debug)]
pub(super) struct ChangedBit {
    broker: usize,
    record: Entry,
    at: Offset,
    original: u8,
}

impl World {
    pub(super) fn rot(&mut self) {
        for set in self.ctx.sets() {
            match self.changed_bits[set.0] {
                Some(bit) => self.look_after(set, bit),
                None if self.calm_since.is_none() => self.changed_bits[set.0] = self.change_bit(set),
                None => {}
            }
        }
        let pause = self.ctx.rng.below(2 * ROT_TICKS * self.ctx.profile.tick_us);
        self.later(pause, Fault::Rot);
    }

    fn change_bit(&mut self, set: SetId) -> Option<ChangedBit> {
        let replicas = &self.brokers[self.ctx.profile.brokers_of(set)];
        let is_settled = |replica: &Broker| replica.process.is_some() && !self.put_away.contains_key(&replica.index);
        let begin = replicas.iter().map(|replica| replica.disk.begin()).max()?;
        // The checks read the log's end again at each start.
        let end = replicas.iter().map(|replica| replica.disk.confirm.min(replica.disk.on_disk)).min()? - READ_ANEW;
        let broker = &replicas[self.ctx.rng.below(replicas.len() as u64) as usize];
        let records = broker.disk.records.between(begin, end);
        if records.is_empty() || !replicas.iter().all(is_settled) {
            return None;
        }
        let record = Some(self.ctx.rng.pick(records)).filter(|record| record.written.is_some())?;
        if broker.disk.store().bytes_without_checksums() > 0 && !self.ctx.is(Mutant::WritesNoChecksums) {
            return None;
        }
        let (index, node) = (broker.index, broker.node);
        let at = record.from + self.ctx.rng.below((record.to - record.from) as u64) as Offset;
        let original = self.brokers[index].disk.byte_at(at)?;
        self.brokers[index].disk.overwrite(at, original ^ (1 << self.ctx.rng.below(8)));
        self.ctx.say(node, format_args!("has a changed bit at {at}, in the record at {}", record.from));
        Some(ChangedBit { broker: index, record, at, original })
    }

    fn look_after(&mut self, set: SetId, bit: ChangedBit) {
        let disk = &mut self.brokers[bit.broker].disk;
        let is_repaired = disk.byte_at(bit.at) == Some(bit.original);
        let has_expired = self.replicas(set).iter().any(|replica| replica.disk.begin() > bit.record.from);
        if is_repaired || has_expired {
            self.ctx.truth(set).uses.repaired_bits += u64::from(is_repaired);
            // A replica that keeps the file longer must not pass the bit on.
            self.brokers[bit.broker].disk.overwrite(bit.at, bit.original);
            self.changed_bits[set.0] = None;
            return;
        }
        let broker = &self.brokers[bit.broker];
        if broker.process.is_none() || self.paused[broker.node.0] {
            return;
        }
        self.ctx.set_clocks(broker.node);
        match bit.record.written.filter(|(written, _)| written.topic == Topic::Read && self.ctx.rng.chance(READ)) {
            Some((written, queue_offset)) => {
                let messages = broker.disk.get(written.queue, queue_offset).messages;
                if messages.first().is_some_and(|message| broker.disk.entries(message) != [bit.record]) {
                    let why = format!("B{} does not hand out the record at {}", bit.broker + 1, bit.record.from);
                    self.ctx.truth(set).fail("damage", why);
                }
            }
            None => broker.disk.scrub(),
        }
    }
}
