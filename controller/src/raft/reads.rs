//! Linearizable reads and the leader's lease, both from ReadIndex round trips.
//!
//! Pure. It records which question waits for which round trip, and until when the last answered one lets this
//! controller grant leases.

use super::AppliedQuery;
use proto::Millis;
use std::collections::{BTreeMap, VecDeque};

#[derive(Default)]
pub(super) struct Reads {
    round: u64,
    /// When each unanswered round was sent.
    sent: BTreeMap<u64, Millis>,
    /// Questions, each with the first round that was started after it arrived.
    waiting: VecDeque<(u64, AppliedQuery)>,
    /// Confirmed rounds whose index is not applied yet: (round, index).
    confirmed: VecDeque<(u64, u64)>,
    pub(super) lease_until: Millis,
}

impl Reads {
    /// Starts a round. Returns its number as the ReadIndex context.
    pub(super) fn begin(&mut self, now: Millis) -> Vec<u8> {
        self.round += 1;
        self.sent.insert(self.round, now);
        self.round.to_be_bytes().to_vec()
    }

    pub(super) fn wait(&mut self, read: AppliedQuery) {
        self.waiting.push_back((self.round + 1, read));
    }

    /// Whether there are questions for which no round has been started yet.
    pub(super) fn needs_round(&self) -> bool {
        self.waiting.back().is_some_and(|it| it.0 > self.round)
    }

    /// Notes that a majority has answered a round. None of these controllers votes for another leader within `lease`
    /// milliseconds after its answer, unless it takes this one for dead. The lease counts from when the round was sent.
    pub(super) fn confirm(&mut self, context: &[u8], index: u64, lease: Millis) {
        let Ok(round) = context.try_into().map(u64::from_be_bytes) else { return };
        if let Some(sent) = self.sent.get(&round) {
            self.lease_until = self.lease_until.max(sent + lease);
            self.confirmed.push_back((round, index));
        }
        self.sent = self.sent.split_off(&(round + 1));
    }

    /// Questions that may be answered from a state that has applied `applied`.
    pub(super) fn ready(&mut self, applied: u64) -> Vec<AppliedQuery> {
        let mut ready = Vec::new();
        while let Some((round, _)) = self.confirmed.front().filter(|it| it.1 <= applied).copied() {
            self.confirmed.pop_front();
            while let Some((_, read)) = self.waiting.pop_front_if(|it| it.0 <= round) {
                ready.push(read);
            }
        }
        ready
    }

    /// Ends the lease after the clock has stood still. Answers to rounds that were sent before still order reads, but
    /// prove no lease.
    pub(super) fn invalidate_lease(&mut self) {
        self.sent.values_mut().for_each(|it| *it = 0);
        self.lease_until = 0;
    }

    /// Ends everything when the leadership is lost. Returns the open questions.
    pub(super) fn abandon(&mut self) -> Vec<AppliedQuery> {
        self.sent.clear();
        self.confirmed.clear();
        self.lease_until = 0;
        self.waiting.drain(..).map(|it| it.1).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_that_is_renewed_for_ever_takes_no_memory() {
        let mut reads = Reads::default();
        for now in 0..100 {
            let round = reads.begin(now);
            reads.confirm(&round, 1, 10);
            assert!(reads.ready(1).is_empty());
        }
        assert_eq!((reads.lease_until, reads.sent.len(), reads.confirmed.len()), (109, 0, 0));
    }
}
