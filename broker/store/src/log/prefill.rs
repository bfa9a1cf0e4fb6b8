//! Writes zeroes ahead of the log's end, so that a synchronous flush only overwrites blocks.
//!
//! The first write to a block that is only reserved changes the file system's records, and a flush has to save these
//! too. With zeroes ahead, one flush pays that for hundreds of later ones.
//!
//! The appender writes the zeroes itself, under the append lock. So they never land on a message, and an idle log
//! writes nothing.

use crate::log::mapped_file::{MappedFile, PAGE, WriteBy, pieces};
use proto::Offset;
use std::sync::atomic::{AtomicI64, Ordering::Relaxed};

/// Bytes of zeroes that are written at a time. More would delay the flush that takes them along.
const STEP: usize = 256 << 10;
/// The kernel keeps the bytes of one write together, and later visits all their blocks for each small append.
static ZEROES: [u8; 64 << 10] = [0; _];
/// Flushes of so many bytes share the file system's work anyway. Zeroes would only double their bytes.
const LARGE_FLUSH: Offset = 128 << 10;
/// [`Prefill::usual_flush`] is about the average of so many flushes.
const AVERAGED: Offset = 8;

/// All values decide only about speed, so they need no order.
#[derive(Default)]
pub(crate) struct Prefill {
    /// Where the zeroes end. It changes under the append lock.
    end: AtomicI64,
    /// The same until a flush has taken the zeroes along, and then 0.
    unflushed_end: AtomicI64,
    /// In bytes. It changes under the flush lock.
    usual_flush: AtomicI64,
}

impl Prefill {
    /// Call this after an append that ends at `position` of `file`, under the append lock.
    pub fn after_append(&self, file: &MappedFile, position: usize) {
        let zeroed = file.position(self.end.load(Relaxed).clamp(file.start, file.end()));
        let has_enough = zeroed >= file.size().min(position + STEP / 2);
        if has_enough || self.usual_flush.load(Relaxed) >= LARGE_FLUSH {
            return;
        }
        let from = zeroed.max(position.next_multiple_of(PAGE)).min(file.size());
        let to = file.size().min(from + STEP);
        for piece in pieces(from..to, ZEROES.len()).filter(|piece| !piece.is_empty()) {
            file.write_by(WriteBy::SystemCall, piece.start, &ZEROES[..piece.len()]);
        }
        let end = file.start + to as Offset;
        self.end.store(end, Relaxed);
        self.unflushed_end.store(end, Relaxed);
    }

    /// Returns up to where a flush of the log's bytes `from..to` syncs `file`: beyond `to` if new zeroes follow soon.
    pub fn extend_flush(&self, file: &MappedFile, from: Offset, to: Offset) -> Offset {
        let usual = self.usual_flush.load(Relaxed);
        self.usual_flush.store(usual + (to - from - usual) / AVERAGED, Relaxed);
        let farthest = file.end().min(to + 2 * STEP as Offset);
        let taken = self.unflushed_end.try_update(Relaxed, Relaxed, |end| (end <= farthest).then_some(0));
        taken.map_or(to, |end| end.max(to))
    }

    /// A cut makes the blocks behind it reserved ones again.
    pub fn forget(&self) {
        self.end.store(0, Relaxed);
        self.unflushed_end.store(0, Relaxed);
    }
}
