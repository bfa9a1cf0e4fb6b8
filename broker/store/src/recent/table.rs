//! Leads from fingerprints to log offsets, in a fixed amount of memory.
//!
//! Two generations use linear probing. When the newer one is full, the older one is emptied and takes its place. A
//! cache line has four slots of each, so a look-up and the insertion after it wait for memory once. Two hash maps wait
//! three times, and hold up all sends while they grow.
//!
//! A slot keeps only 24 bits of a fingerprint and 40 of an offset, so the caller checks each record that it finds.

use super::Fingerprint;
use memmap2::MmapMut;
use proto::Offset;

const SLOT_BYTES: usize = size_of::<u64>();
/// Slots of one generation in a cache line.
const GROUP: usize = 4;
const OFFSET_BITS: u32 = 40;
const OFFSET_MASK: u64 = (1 << OFFSET_BITS) - 1;
/// These two have the tag 0, which no fingerprint has.
const EMPTY: u64 = 0;
const REMOVED: u64 = 1;

pub(super) struct Table {
    slots: MmapMut,
    /// Entries of a full generation. They fill half of its slots at most.
    capacity: usize,
    /// 0 or 1.
    newer: usize,
    /// Slots of the newer generation that are not empty.
    used: usize,
    /// The highest offset that was put.
    last: Offset,
    /// The same for the older generation. `None` while it is empty.
    last_of_older: Option<Offset>,
    last_forgotten: Option<Offset>,
}

#[derive(Clone, Copy)]
pub(super) struct Slot(usize);

fn tag(fingerprint: Fingerprint) -> u64 {
    (fingerprint.0 >> OFFSET_BITS).max(1)
}

impl Table {
    pub fn new(capacity: usize) -> Table {
        let bytes = (2 * capacity).next_multiple_of(GROUP) * 2 * SLOT_BYTES;
        let slots = MmapMut::map_anon(bytes).expect("memory for deduplicationWindowMessages");
        // Otherwise nearly each access misses the TLB.
        #[cfg(target_os = "linux")]
        let _only_slower = slots.advise(memmap2::Advice::HugePage);
        Table { slots, capacity, newer: 0, used: 0, last: 0, last_of_older: None, last_forgotten: None }
    }

    /// Says that the table will not get the records before this one.
    pub fn begin_at(&mut self, offset: Offset) {
        self.last_forgotten = Some(offset);
    }

    /// A record behind which the table lacks none. `None` if it lacks none at all.
    pub fn last_forgotten(&self) -> Option<Offset> {
        self.last_forgotten
    }

    /// Where records with this fingerprint may be, the older ones first.
    pub fn find(&self, fingerprint: Fingerprint) -> impl Iterator<Item = Offset> {
        self.find_in(1 - self.newer, fingerprint).chain(self.find_newer(fingerprint)).map(|it| it.1)
    }

    pub fn find_newer(&self, fingerprint: Fingerprint) -> impl Iterator<Item = (Slot, Offset)> {
        self.find_in(self.newer, fingerprint)
    }

    pub fn insert(&mut self, fingerprint: Fingerprint, offset: Offset) {
        if self.used == self.capacity {
            (self.newer, self.used) = (1 - self.newer, 0);
            self.last_forgotten = self.last_of_older.replace(self.last).or(self.last_forgotten);
            self.slots.chunks_mut(GROUP * SLOT_BYTES).skip(self.newer).step_by(2).for_each(|it| it.fill(0));
        }
        let slot = self.probe(self.newer, fingerprint).find(|it| self.get(*it) == EMPTY).expect("half are empty");
        self.used += 1;
        self.replace(slot, fingerprint, offset);
    }

    /// Like [`Table::insert`], into a slot that was found for this fingerprint.
    pub fn replace(&mut self, slot: Slot, fingerprint: Fingerprint, offset: Offset) {
        self.last = self.last.max(offset);
        self.set(slot, tag(fingerprint) << OFFSET_BITS | offset as u64 & OFFSET_MASK);
    }

    /// Removes the records from `to` on.
    pub fn cut(&mut self, to: Offset) {
        for slot in (0..self.slots.len() / SLOT_BYTES).map(Slot) {
            if self.offset(slot) >= to && self.get(slot) != EMPTY {
                self.set(slot, REMOVED);
            }
        }
    }

    fn find_in(&self, generation: usize, fingerprint: Fingerprint) -> impl Iterator<Item = (Slot, Offset)> {
        let used = self.probe(generation, fingerprint).take_while(|it| self.get(*it) != EMPTY);
        used.filter(move |it| self.get(*it) >> OFFSET_BITS == tag(fingerprint)).map(|it| (it, self.offset(it)))
    }

    /// All slots of a generation, from the fingerprint's cache line on.
    fn probe(&self, generation: usize, fingerprint: Fingerprint) -> impl Iterator<Item = Slot> + use<> {
        let lines = self.slots.len() / (2 * GROUP * SLOT_BYTES);
        let home = ((u64::from(fingerprint.0 as u32) * lines as u64) >> u32::BITS) as usize * GROUP;
        (home..lines * GROUP).chain(0..home).map(move |it| Slot((it / GROUP * 2 + generation) * GROUP + it % GROUP))
    }

    fn offset(&self, slot: Slot) -> Offset {
        self.last - ((self.last as u64).wrapping_sub(self.get(slot)) & OFFSET_MASK) as Offset
    }

    fn get(&self, slot: Slot) -> u64 {
        u64::from_ne_bytes(self.slots.as_chunks().0[slot.0])
    }

    fn set(&mut self, slot: Slot, value: u64) {
        self.slots.as_chunks_mut().0[slot.0] = value.to_ne_bytes();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// Many fingerprints begin in the last line, and the offsets pass the bits that a slot keeps.
        #[test]
        fn it_finds_the_two_last_generations_without_what_was_cut(
            capacity in 1..12_usize,
            steps in prop::collection::vec((prop_oneof![any::<u32>(), Just(u32::MAX)], -20..5_i64), 1..60),
        ) {
            let (mut table, mut model, mut end) = (Table::new(capacity), Vec::new(), (1 << OFFSET_BITS) - 10);
            for (tag, (home, cut)) in (1_u64..).zip(steps) {
                let fingerprint = Fingerprint(tag << OFFSET_BITS | u64::from(home));
                table.insert(fingerprint, end);
                model.push((fingerprint, Some(end)));
                end += 1 - cut.max(0);
                table.cut(end);
                let oldest = ((model.len() - 1) / capacity).saturating_sub(1) * capacity;
                for (number, (fingerprint, offset)) in model.iter_mut().enumerate() {
                    offset.take_if(|it| *it >= end || number < oldest);
                    prop_assert_eq!(Vec::from_iter(table.find(*fingerprint)), Vec::from_iter(*offset));
                }
            }
        }
    }
}
