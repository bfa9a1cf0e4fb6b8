//! S9: what a replica says at a handshake is true. No epoch of its history begins beyond the end of its log, and the
//! master of each epoch wrote that epoch's bytes.

use super::GroundTruth;
use crate::records::{Authors, Entry, Records};
use proto::ha::EpochEntry;

impl GroundTruth {
    pub fn says(&mut self, broker: usize, history: &[EpochEntry], log: &Records, authors: &Authors) {
        if self.java.is_untrue() {
            return;
        }
        let broker = broker + 1;
        for (at, it) in history.iter().enumerate() {
            let (from, epoch, end) = (it.start, it.epoch, log.end());
            if from > end {
                let why = format!("B{broker} says that epoch {epoch} begins at {from}, its log ends at {end}");
                return self.fail("S9", why);
            }
            let until = history.get(at + 1).map_or(end, |it| it.start.min(end));
            // The messages of an epoch are contiguous, so checking the first and the last one suffices.
            let of_it = log.between(from, until);
            let is_message = |it: &&Entry| it.written.is_some();
            let ends = [of_it.iter().find(is_message), of_it.iter().rfind(is_message)].into_iter().flatten();
            let other = ends.filter_map(|it| Some((it, it.written?.0.epoch))).find_map(|(it, first)| {
                (!self.java.goes_by(first, epoch) && !authors.include(epoch, it)).then_some(first)
            });
            if let Some(other) = other {
                let why = format!("B{broker} says that {from} to {until} is of epoch {epoch}, epoch {other} wrote it");
                return self.fail("S9", why);
            }
        }
    }
}
