//! Changes the members at run time, one change at a time. Each is a Raft entry whose context is a [`MembershipChange`].
//!
//! A new controller is first a learner. The leader promotes it once it has the log. Each controller writes down the
//! data directory with which it first heard another one. So a controller with an empty disk is never taken for its
//! former self, and gets a new Raft id.

use super::super::disk::{Batch, Disk};
use super::super::members::replaced::Heard;
use super::super::members::{Member, MemberRefusal, Members, MembershipChange, MembershipRequest, Role};
use super::super::{Hello, RaftError};
use super::Driver;
use ::raft::StateRole;
use ::raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, Entry, EntryType};
use anyhow::{Context, bail};
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use protobuf::Message as _;
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;
use tracing::{error, info};

/// A learner that lacks at most this many entries becomes a voter.
const CAUGHT_UP: u64 = 100;

/// Whether this controller has heard a Raft id before, and from which data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::raft) enum Recognition {
    /// It was heard from this directory, or it is a member that was heard from another one. No other controller must be
    /// asked.
    Known,
    /// It was never heard. `address` is that of the member with this id. `None` if only others may know the member.
    New { address: Option<String> },
}

pub(in crate::raft) type Asker = oneshot::Sender<Result<Result<(), MemberRefusal>, RaftError>>;

impl<D: Disk> Driver<D> {
    pub(super) fn on_ask(&mut self, ask: &MembershipRequest, asker: Asker) {
        if self.node.raft.state != StateRole::Leader {
            // The caller may have given up meanwhile, here and below.
            let _ = asker.send(Err(RaftError::NotLeader));
            return;
        }
        match self.try_ask(ask) {
            Ok(Some(change)) => match self.propose_change(&change) {
                Ok(()) => self.changing = Some((change, asker)),
                Err(why) => drop(asker.send(Err(why))),
            },
            Ok(None) => drop(asker.send(Ok(Ok(())))),
            Err(why) => drop(asker.send(Ok(Err(why)))),
        }
    }

    fn try_ask(&mut self, ask: &MembershipRequest) -> Result<Option<MembershipChange>, MemberRefusal> {
        if self.node.raft.has_pending_conf() || self.changing.is_some() {
            return Err(MemberRefusal::Busy);
        }
        match ask {
            MembershipRequest::Add { name, address } => self.members.check_add(name, address).map(Some),
            MembershipRequest::AddObserver { name, address } => {
                self.members.check_add_observer(name, address).map(Some)
            }
            MembershipRequest::Promote { name } => self.members.check_promote(name, |id| self.heard_lately(id)),
            MembershipRequest::Demote { name } => {
                self.members.check_demote(name, self.options.id, |id| self.heard_lately(id))
            }
            MembershipRequest::Remove { name } => {
                let raft = &self.node.raft;
                let heard = |id| id == raft.id || raft.prs().get(id).is_some_and(|it| it.recent_active);
                self.members.check_remove(name, raft.id, heard).map(Some)
            }
            MembershipRequest::Transfer { name } => {
                let id = self.members.check_transfer(name)?;
                self.node.transfer_leader(id);
                if self.node.raft.lead_transferee.is_some() {
                    self.handed_over = Some(self.node.raft.term);
                    self.reads.lease_until = 0;
                    self.lease.end();
                }
                Ok(None)
            }
            MembershipRequest::Replace { name } => {
                match self.members.newcomer(name, |id| self.directories.contains_key(&id)) {
                    // Its last request has been carried out meanwhile.
                    Ok(_) => Ok(None),
                    Err(MemberRefusal::DiskLost { .. }) => {
                        let followers = self.metrics.followers.lock();
                        let is_silent = |id: u64| followers.iter().any(|it| it.id == id && !it.is_heard());
                        self.members.check_replace(name, is_silent).map(Some)
                    }
                    Err(why) => Err(why),
                }
            }
        }
    }

    /// Agrees with `listControllers`. raft-rs's own flag is off for a moment in each election timeout.
    fn heard_lately(&self, id: u64) -> Heard {
        let raft = &self.node.raft;
        let is_silent = self.metrics.followers.lock().iter().any(|it| it.id == id && !it.is_heard());
        match raft.prs().get(id).map_or(0, |it| it.matched) {
            matched if matched == 0 || is_silent => Heard::Nothing,
            matched if matched + CAUGHT_UP < raft.raft_log.committed => Heard::Behind,
            _ => Heard::CaughtUp,
        }
    }

    /// Whether this leader has begun to transfer its leadership in this term. It has no lease any more, because the
    /// successor's election does not wait for one (S5).
    pub(super) fn has_handed_over(&self) -> bool {
        self.handed_over == Some(self.node.raft.term)
    }

    /// Steps down after a transfer that had no effect in time. Its message may still be under way, and start an
    /// election that waits for no lease. In a new term the message has no effect, and the next leader has a lease.
    pub(super) fn end_failed_transfer(&mut self) {
        let has_handed_over = self.has_handed_over();
        let raft = &mut self.node.raft;
        if raft.state == StateRole::Leader && has_handed_over && raft.lead_transferee.is_none() {
            raft.become_follower(raft.term, ::raft::INVALID_ID);
        }
    }

    fn propose_change(&mut self, change: &MembershipChange) -> Result<(), RaftError> {
        let (id, kind) = match change {
            MembershipChange::AddLearner { id, .. }
            | MembershipChange::AddObserver { id, .. }
            | MembershipChange::Demote { id } => (*id, ConfChangeType::AddLearnerNode),
            MembershipChange::Promote { id } => (*id, ConfChangeType::AddNode),
            MembershipChange::Remove { id } => (*id, ConfChangeType::RemoveNode),
        };
        let mut single = ConfChangeSingle { node_id: id, ..Default::default() };
        single.set_change_type(kind);
        let mut entry = ConfChangeV2::default();
        entry.mut_changes().push(single);
        entry.context = serde_json::to_vec(change).unwrap_or_default().into();
        self.node.propose_conf_change(Vec::new(), entry).map_err(|_| RaftError::NotLeader)
    }

    /// Makes voters of learners that have caught up, and removes those whose place they take.
    pub(super) fn promote_learners(&mut self) {
        let raft = &self.node.raft;
        if raft.state != StateRole::Leader || raft.has_pending_conf() || !raft.commit_to_current_term() {
            return;
        }
        let heard = |id: u64| {
            // raft-rs takes a new member for active before it has sent anything. So only what it has confirmed counts
            // here. A voter that does not run could cost the group its majority.
            let confirmed = raft.prs().get(id).filter(|it| it.recent_active && it.matched > 0);
            match confirmed.map(|it| it.matched + CAUGHT_UP >= raft.raft_log.committed) {
                _ if id == raft.id => Heard::CaughtUp,
                None => Heard::Nothing,
                Some(false) => Heard::Behind,
                Some(true) => Heard::CaughtUp,
            }
        };
        if let Some(change) = self.members.next_change(heard) {
            // If this is refused, a later tick tries again.
            let _ = self.propose_change(&change);
        }
    }

    pub(super) fn apply_change(&mut self, entry: &Entry) -> anyhow::Result<()> {
        if entry.get_entry_type() != EntryType::EntryConfChangeV2 {
            bail!("raft entry {}: a membership change of another version; run the version that wrote it", entry.index);
        }
        let what = || format!("raft entry {}: not a membership change of this version", entry.index);
        let conf_change = ConfChangeV2::parse_from_bytes(&entry.data).with_context(what)?;
        let change: MembershipChange = serde_json::from_slice(&conf_change.context).with_context(what)?;
        let conf_state = self.node.apply_conf_change(&conf_change)?;
        self.node.mut_store().conf_state = conf_state;
        info!(?change, index = entry.index, "controllers changed");
        self.members.apply(change.clone());
        // The entry may be older than a move of the controllers.
        self.members.readdress(&self.options.founders, self.options.id, &self.options.address);
        self.publish_members();
        // A snapshot soon has the change. Until then each restart finds it in the log again.
        self.snapshots.due = true;
        if let Some((_, asker)) = self.changing.take_if(|it| it.0 == change) {
            let _ = asker.send(Ok(Ok(())));
        }
        Ok(())
    }

    /// Whether this controller was removed from the group, and has applied that.
    pub(super) fn is_removed(&self) -> bool {
        self.was_member && !self.members.members.contains_key(&self.options.id)
    }

    /// Whether this controller has not applied its own addition yet. The founders may have gone since, and others may
    /// have their addresses.
    pub(super) fn is_newcomer(&self) -> bool {
        self.options.id > self.members.last_id
    }

    pub(super) fn publish_members(&mut self) {
        self.was_member |= self.members.members.contains_key(&self.options.id);
        let mut known = if self.is_newcomer() { Members::default() } else { self.members.clone() };
        let last_id = known.last_id;
        for (id, it) in self.newer_members.iter().filter(|it| *it.0 > last_id) {
            known.members.insert(*id, it.clone());
        }
        self.publish_to.send_replace(known);
    }

    pub(super) fn recognize(&self, from: u64, directory: u64) -> Recognition {
        let member = self.members.get(from).filter(|_| !self.is_newcomer());
        match self.directories.get(&from) {
            Some(known) if *known == directory || member.is_some() => Recognition::Known,
            _ => Recognition::New { address: member.map(|it| it.address.clone()) },
        }
    }

    /// Handles the hello of a controller that is known to be who it says. The result is why it is refused, if it is. A
    /// controller that is no member here may be newer than the entries applied here. It may even be the leader that
    /// sends them.
    pub(super) fn on_hello(&mut self, hello: &Hello) -> anyhow::Result<Result<(), String>> {
        if let Err(why) = self.members.check_not_gone(hello.from, &hello.name) {
            return Ok(Err(why.to_string()));
        }
        if self.is_newcomer() || self.members.get(hello.from).is_none() {
            let (name, address) = (hello.name.clone(), hello.address.clone());
            let member = Member { name, address, role: Role::Learner, first_id: None };
            self.newer_members.insert(hello.from, member);
            self.publish_members();
        }
        let Some(member) = self.members.get(hello.from) else { return self.remember(hello).map(Ok) };
        match self.directories.get(&hello.from) {
            Some(known) if *known != hello.directory => Ok(Err(member.disk_is_lost().to_string())),
            Some(_) => Ok(Ok(())),
            None => self.remember(hello).map(Ok),
        }
    }

    /// Handles another controller's refusal of this one. Fails if this controller has to end.
    pub(super) fn on_refused(&mut self, by: u64, why: &str) -> anyhow::Result<()> {
        static ERRORS: LogLimiter = LogLimiter::new();
        let has_majority = self.refusals.add(monotonic_ms(), by, &self.members);
        if !has_majority || self.node.store().last() == 0 {
            return self.give_up(why);
        }
        let by = self.members.get(by).map_or("", |it| &it.name);
        let advice = "if that controller was away while the others began with empty directories, ignore its advice, \
                      and follow `One disk is lost` in docs/CONTROLLER.md for it";
        ERRORS.log(|_| error!(by, its_words = why, advice, "a controller refuses this one, which goes on without it"));
        Ok(())
    }

    pub(super) fn give_up(&self, why: &str) -> anyhow::Result<()> {
        self.refused_without_log.store(self.node.store().last() == 0, Ordering::Release);
        bail!("{why}")
    }

    fn remember(&mut self, hello: &Hello) -> anyhow::Result<()> {
        self.directories.insert(hello.from, hello.directory);
        self.disk.write(&Batch { directory: Some((hello.from, hello.directory)), ..Default::default() })
    }
}
