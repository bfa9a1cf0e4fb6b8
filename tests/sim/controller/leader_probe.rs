//! Looks for proof of the leader's death, as `controller/src/raft/leader_probe.rs` does. Raft's messages are datagrams
//! here, so an idle connection stands for their stream.

use super::Controller;
use crate::ctx::SimContext;
use crate::mutants::Mutant;
use crate::net::{Incoming, Port};

impl Controller {
    /// Keeps a connection to the leader. One that has closed is opened again, which is the probe.
    pub(super) fn watch_leader(&mut self, ctx: &mut SimContext) {
        let leader = self.leader().filter(|it| *it != self.index && ctx.profile.proof_of_death);
        let Some((it, leader)) = self.process.as_mut().zip(leader) else { return };
        let term = it.raft.leadership().term;
        if let Some((conn, _)) = it.to_leader.take_if(|it| it.1 != term) {
            ctx.close(conn, self.node);
        }
        it.to_leader.get_or_insert_with(|| (ctx.connect(self.node, ctx.controller(leader), Port::Main), term));
    }

    pub(super) fn on_leader_connection(&mut self, ctx: &mut SimContext, incoming: &Incoming) {
        let Some(it) = &mut self.process else { return };
        let has_ended = matches!(incoming, Incoming::Failed | Incoming::Closed);
        let Some((_, term)) = it.to_leader.take_if(|_| has_ended) else { return };
        if matches!(incoming, Incoming::Failed) || ctx.is(Mutant::TakesClosedLeaderForDead) {
            ctx.say(self.node, format_args!("finds the leader of term {term} dead"));
            it.raft.leader_died(term);
        }
    }
}
