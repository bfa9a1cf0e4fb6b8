//! Replaces a leader that is proven dead, without waiting for the election timeout (S6).
//!
//! Each follower finds the proof by itself. It forgets the leader, so that it may vote, and asks for pre-votes until
//! the others have found it too. So a minority that is wrong deposes nobody.
//!
//! A firewall that begins to reject may deceive a majority. Raft is safe whenever elections happen, but the old leader
//! then believes in its lease for a moment. So no read relies on that lease, and the new leader allows for the masters'
//! leases that are granted under it ([`crate::liveness::Settings::leader_overlap`]).

use super::Driver;
use crate::raft::disk::Disk;
use ::raft::eraftpb::{Message, MessageType};
use ::raft::{INVALID_ID, StateRole};
use node::clock::monotonic_ms;
use proto::Millis;
use tracing::info;

/// Time between two requests for pre-votes, and between the first ones of two followers.
const TURN: Millis = 10;

/// This controller's attempt to succeed the dead leader of `term`.
#[derive(Clone, Copy)]
pub(super) struct Succession {
    term: u64,
    next_turn: Millis,
    /// From then on Raft's own timeouts decide.
    until: Millis,
}

impl<D: Disk> Driver<D> {
    pub(super) fn on_leader_died(&mut self, term: u64) {
        let raft = &mut self.node.raft;
        if raft.term != term || raft.state != StateRole::Follower || raft.leader_id == INVALID_ID {
            return;
        }
        let (own, dead) = (raft.id, std::mem::replace(&mut raft.leader_id, INVALID_ID));
        info!(leader = dead, term, "the leader's connection has closed, and its address refuses: it counts as dead");
        self.metrics.leader_deaths.inc();
        let voters = &self.node.store().conf_state.voters;
        if voters.contains(&own) && !self.may_have_lost_log() {
            let (now, rank) = (monotonic_ms(), voters.iter().filter(|it| **it != dead && **it < own).count());
            let (next_turn, until) = (now + rank as Millis * TURN, now + self.options.election_timeout / 2);
            self.succession = Some(Succession { term, next_turn, until });
        }
    }

    pub(super) fn campaign_in_turn(&mut self, now: Millis) -> ::raft::Result<()> {
        let (raft, may_campaign) = (&self.node.raft, !self.may_have_lost_log());
        let is_open = |it: &Succession| it.term == raft.term && raft.leader_id == INVALID_ID && now < it.until;
        self.succession = self.succession.filter(|it| may_campaign && is_open(it));
        let Some(succession) = self.succession.as_mut().filter(|it| it.next_turn <= now) else { return Ok(()) };
        succession.next_turn = now + TURN;
        self.node.campaign()
    }

    /// Whether to ignore a rival with an equal log and a larger id. Two that backed each other would split the vote.
    pub(super) fn outranks(&self, message: &Message) -> bool {
        let raft = &self.node.raft;
        self.succession.is_some()
            && message.get_msg_type() == MessageType::MsgRequestPreVote
            && message.from > raft.id
            && (message.log_term, message.index) == (raft.raft_log.last_term(), raft.raft_log.last_index())
    }

    /// When a round is needed even without an input.
    pub(super) fn next_round(&self) -> Millis {
        self.succession.map_or(self.next_tick, |it| it.next_turn.min(self.next_tick))
    }
}
