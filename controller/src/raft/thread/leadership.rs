//! Tracks who leads and for how long that is certain, and answers reads because of it.

use super::super::disk::Disk;
use super::super::metrics::Follower;
use super::super::{Applied, AppliedQuery, Leadership, RaftError};
use super::{Driver, RaftEvent};
use crate::replicas::RaftCommand;
use ::raft::StateRole;
use node::clock::monotonic_ms;
use proto::Millis;
use proto::release::LOWEST_VERSION;
use tokio::sync::oneshot;
use tracing::info;

impl<D: Disk> Driver<D> {
    pub(super) fn publish_followers(&self) {
        let raft = &self.node.raft;
        let last = self.node.store().last();
        let leads = raft.state == StateRole::Leader;
        let others = raft.prs().iter().filter(|(id, _)| leads && **id != raft.id);
        let mut followers = self.metrics.followers.lock();
        let follower = |(id, it): (&u64, &::raft::Progress)| {
            let silent = followers.iter().find(|it| it.id == *id).map_or(0, |it| it.silent_looks);
            let silent_looks = if it.recent_active { 0 } else { silent.saturating_add(1) };
            Follower { id: *id, lag_entries: last.saturating_sub(it.matched), silent_looks }
        };
        *followers = others.map(follower).collect();
    }

    pub(super) fn start_reads(&mut self) {
        if self.reads.needs_round() {
            self.begin_round(monotonic_ms());
        }
    }

    pub(super) fn begin_round(&mut self, now: Millis) {
        // raft-rs ignores a ReadIndex before the first commit of this term.
        if self.node.raft.state == StateRole::Leader && self.node.raft.commit_to_current_term() {
            let context = self.reads.begin(now);
            self.node.read_index(context);
        }
    }

    pub(super) fn after_round(&mut self) -> anyhow::Result<()> {
        self.publish_leadership()?;
        self.lease.set(self.reads.lease_until, &self.pause_detector);
        self.metrics.at(self.node.store().last(), self.node.raft.raft_log.committed, self.applied);
        let ready = self.reads.ready(self.applied);
        ready.into_iter().for_each(|read| read(Ok(self.what_is_applied())));
        self.compact()
    }

    /// A leader serves only from [`LOWEST_VERSION`] on. The raise is an entry, because the entries before it have to
    /// keep their rules.
    pub(super) fn raise_to_lowest_version(&mut self) {
        let is_idle = self.applied == self.node.raft.raft_log.last_index() && self.pending.proposed.is_empty();
        if self.replicas.version() < LOWEST_VERSION && self.has_applied_all() && is_idle {
            self.propose(&RaftCommand::RaiseVersion { to: LOWEST_VERSION }, oneshot::channel().0);
            self.propose_batch();
        }
    }

    /// Whether this controller is the leader, and has applied all that was committed before its term.
    fn has_applied_all(&self) -> bool {
        let raft = &self.node.raft;
        raft.state == StateRole::Leader && raft.commit_to_current_term() && self.applied == raft.raft_log.committed
    }

    fn what_is_applied(&self) -> Applied<'_> {
        Applied { replicas: &self.replicas, members: &self.members, directories: &self.directories }
    }

    /// Publishes a change of leadership. A leader counts as leading once it has applied everything committed before its
    /// term: its earlier answers could be stale.
    pub(super) fn publish_leadership(&mut self) -> anyhow::Result<()> {
        let before = *self.publish.borrow();
        let raft = &self.node.raft;
        let is_leader = raft.state == StateRole::Leader;
        let leading = self.has_applied_all() && self.replicas.version() >= LOWEST_VERSION
            || is_leader && before.leading && before.term == raft.term;
        let leader = Some(raft.leader_id).filter(|it| *it != 0 && (leading || !is_leader));
        let now = Leadership { leader, leading, term: raft.term };
        if now == before {
            return Ok(());
        }
        info!(leader = now.leader, leading, term = now.term, "raft leadership");
        if before.leading && (!leading || before.term != now.term) {
            // Report this before the callers get their errors, because no lease may be granted any more (S5).
            self.send_event(RaftEvent::Following)?;
            self.lose_leadership();
        }
        if leading && (!before.leading || before.term != now.term) {
            self.begin_round(monotonic_ms());
            // Report this before any caller can ask for an election, which has to wait for the old leases (S5).
            self.send_event(RaftEvent::Leading)?;
        }
        self.publish.send_replace(now);
        Ok(())
    }

    /// Ends the lease, and refuses the waiting callers. Their proposals may still be committed under another leader.
    pub(super) fn lose_leadership(&mut self) {
        self.lease.end();
        for (_, done) in std::mem::take(&mut self.pending.waiting) {
            // The caller may have given up meanwhile.
            let _ = done.send(Err(RaftError::NotLeader));
        }
        if let Some((_, asker)) = self.changing.take() {
            let _ = asker.send(Err(RaftError::NotLeader));
        }
        self.abandon_reads();
    }

    pub(super) fn abandon_reads(&mut self) {
        self.reads.abandon().into_iter().for_each(|read: AppliedQuery| read(Err(RaftError::NotLeader)));
    }
}
