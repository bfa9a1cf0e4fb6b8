//! What consumers say about the messages that they have popped from a queue. Pure.

use super::PopQueue;
use catalog::InFlight;

/// Ranges that may be acknowledged before this master has handed them out. Acknowledgements beyond that are ignored, so
/// their messages come again.
const MAX_DONE_AHEAD: usize = 1_000;

/// Which master has issued a receipt handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Issuer {
    ThisMaster,
    /// Its last pops may be unknown here.
    EarlierMaster,
    /// An earlier master, for a message that this queue does not have. The queue was truncated since, and may have
    /// another one in its place. Such a handle says nothing about messages that are not known to be in flight.
    Doubtful,
}

impl Issuer {
    /// `began` is when this mastership began. `stored` returns when the message at the receipt's offset was stored, if
    /// there is one. All times are wall clock in ms.
    pub(crate) fn of(pop_time: i64, began: i64, stored: impl FnOnce() -> Option<i64>) -> Issuer {
        if pop_time >= began {
            return Issuer::ThisMaster;
        }
        if stored().is_some_and(|stored| stored <= pop_time) { Issuer::EarlierMaster } else { Issuer::Doubtful }
    }
}

/// A consumer's statement about a message that it has popped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Receipt {
    pub offset: i64,
    pub pop_time: i64,
    pub issuer: Issuer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReceiptOutcome {
    Done,
    /// The message is acknowledged already, or was popped by another consumer since.
    Late,
    /// The message was never handed out.
    Unknown,
}

impl PopQueue {
    pub(crate) fn ack(&mut self, receipt: Receipt) -> ReceiptOutcome {
        match self.check_receipt(receipt) {
            ReceiptOutcome::Done => drop(self.in_flight.take(receipt.offset)),
            ReceiptOutcome::Unknown if receipt.issuer == Issuer::EarlierMaster => {
                self.put_done_ahead(receipt.offset);
                return ReceiptOutcome::Done;
            }
            late => return late,
        }
        ReceiptOutcome::Done
    }

    /// Makes a message visible at another time. It keeps its receipt handle: `changed.pop_time` only says when
    /// `visible_at` was computed. A renewal does not replace a time that the consumer has chosen.
    pub(crate) fn change(&mut self, receipt: Receipt, changed: InFlight) -> ReceiptOutcome {
        let was_chosen = self.in_flight.get(receipt.offset).is_some_and(|run| run.message.is_timed_by_consumer);
        let outcome = match self.check_receipt(receipt) {
            ReceiptOutcome::Done if was_chosen && !changed.is_timed_by_consumer => ReceiptOutcome::Late,
            ReceiptOutcome::Unknown if receipt.issuer == Issuer::EarlierMaster => ReceiptOutcome::Done,
            outcome => outcome,
        };
        if outcome == ReceiptOutcome::Done {
            let InFlight { pop_time, attempts, .. } = self.in_flight.take(receipt.offset).unwrap_or_default();
            // Of two consumers that have it from different masters, only the later one needs its time here.
            let pop_time = pop_time.max(receipt.pop_time);
            let set_back = pop_time.saturating_sub(changed.pop_time);
            let message = InFlight { pop_time, set_back, attempts, ..changed };
            self.in_flight.put(receipt.offset..receipt.offset + 1, message);
            self.pass_done();
        }
        outcome
    }

    /// Whether a receipt is valid. [`ReceiptOutcome::Done`] means that its message is in flight.
    fn check_receipt(&self, receipt: Receipt) -> ReceiptOutcome {
        match self.in_flight.get(receipt.offset) {
            Some(run) if run.is_being_copied => ReceiptOutcome::Late,
            Some(run) if run.message.pop_time == receipt.pop_time => ReceiptOutcome::Done,
            // Another consumer has it now. The messages behind it wait for that one, or they would overtake it there.
            Some(run) if self.is_orderly() && run.message.pop_time > receipt.pop_time => ReceiptOutcome::Late,
            // The successor may have handed the message out a second time.
            Some(_) if receipt.issuer == Issuer::EarlierMaster => ReceiptOutcome::Done,
            Some(_) => ReceiptOutcome::Late,
            None if self.is_new(receipt.offset) => ReceiptOutcome::Unknown,
            None => ReceiptOutcome::Late,
        }
    }

    fn put_done_ahead(&mut self, offset: i64) {
        let before = self.done_ahead.range(..=offset).next_back().map(|(begin, end)| (*begin, *end));
        let end = self.done_ahead.remove(&(offset + 1)).unwrap_or(offset + 1);
        match before.filter(|range| range.1 == offset) {
            Some((begin, _)) => drop(self.done_ahead.insert(begin, end)),
            None if self.done_ahead.len() < MAX_DONE_AHEAD => drop(self.done_ahead.insert(offset, end)),
            None => {}
        }
        self.pass_done();
    }
}
