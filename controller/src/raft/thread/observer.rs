//! What only an observer does: it keeps away from the leadership, and measures how stale its state may be.
//!
//! A heartbeat does not tell how much a follower lacks. So an observer asks the leader for a ReadIndex. Once it has
//! applied that index, it has all that was committed when it asked, by its own clock.

use super::{Driver, ELECTION_TICKS};
use crate::raft::disk::Disk;
use ::raft::{INVALID_ID, ReadState, StateRole};
use proto::Millis;

impl<D: Disk> Driver<D> {
    pub(super) fn ask_for_read_index(&mut self, now: Millis) {
        if self.members.is_observer(self.options.id) {
            self.node.read_index([self.read_prefix(), now.to_be_bytes().to_vec()].concat());
        }
    }

    /// The leader needs contexts that no other process uses.
    fn read_prefix(&self) -> Vec<u8> {
        [self.options.id, self.pending.nonce].map(u64::to_be_bytes).concat()
    }

    pub(super) fn on_read_index(&mut self, state: &ReadState) {
        let asked = state.request_ctx.strip_prefix(&*self.read_prefix()).and_then(|it| it.try_into().ok());
        // The older index stays, because an observer that lags may never reach the newest.
        self.read_index = self.read_index.or(asked.map(|it| (Millis::from_be_bytes(it), state.index)));
    }

    pub(super) fn observe(&mut self) {
        if !self.members.is_observer(self.options.id) {
            *self.metrics.current_at.lock() = None;
            return;
        }
        if let Some((asked, _)) = self.read_index.take_if(|it| it.1 <= self.applied) {
            *self.metrics.current_at.lock() = Some(asked);
        }
        let raft = &mut self.node.raft;
        if raft.state != StateRole::Follower {
            // It was elected while its demotion was under way, and raft-rs would let it lead on.
            raft.become_follower(raft.term, INVALID_ID);
        } else if raft.election_elapsed >= 2 * ELECTION_TICKS {
            // A voter forgets a silent leader by calling an election.
            raft.leader_id = INVALID_ID;
        }
    }
}
