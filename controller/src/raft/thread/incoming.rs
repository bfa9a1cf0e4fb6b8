//! Filters the messages of other controllers before raft-rs gets them. raft-rs believes every message: it writes a new
//! term to disk at once, and an index that the log does not have ends the process.

use super::super::disk::Disk;
use super::super::members::DISK_IS_LOST;
use super::Driver;
use ::raft::StateRole;
use ::raft::eraftpb::{Message, MessageType};
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use tracing::{error, warn};

/// How far ahead of ours another controller's term may be: weeks of elections that all fail, at one every second.
const MOST_TERMS_AHEAD: u64 = 1 << 20;
/// The largest term that a controller without a term accepts.
const LARGEST_FIRST_TERM: u64 = 1 << 40;

/// The leader's report that this controller has acknowledged more of the log than it has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLoss {
    /// Raft id of the controller that reports this.
    pub reported_by: u64,
    /// The index up to which this controller has acknowledged the log, by that report.
    pub commit: u64,
    /// What is wrong if the report is true, and what to do.
    pub why: String,
}

impl<D: Disk> Driver<D> {
    pub(super) fn on_message(&mut self, message: Message) {
        if !self.is_known(message.from) || !self.is_within_reason(&message) || !self.may_vote(&message) {
            return;
        }
        // raft-rs would pass an observer's question on, in the observer's name.
        if message.get_msg_type() == MessageType::MsgReadIndex && self.node.raft.state != StateRole::Leader {
            return;
        }
        if self.has_what_is_named(&message) && !self.outranks(&message) {
            // A message that raft-rs refuses (a stale one) is dropped by design.
            let _ = self.node.step(message);
        }
    }

    /// Whether the sender is a member, also by the word of others if it is newer than the entries applied here. A
    /// removed controller may go on sending for a while.
    fn is_known(&self, from: u64) -> bool {
        let is_new = self.is_newcomer() || from > self.members.last_id;
        self.members.get(from).is_some() || (is_new && self.newer_members.contains_key(&from))
    }

    fn is_within_reason(&self, message: &Message) -> bool {
        static WARNINGS: LogLimiter = LogLimiter::new();
        let (own, last) = (self.node.raft.term, self.node.store().last());
        let most = if own == 0 { LARGEST_FIRST_TERM } else { own.saturating_add(MOST_TERMS_AHEAD) };
        // No follower can confirm entries that were never sent.
        let confirms_nothing = message.get_msg_type() == MessageType::MsgAppendResponse && message.index > last;
        let fits = message.term <= most && !(confirms_nothing && message.term == own);
        if !fits {
            let (from, term, index) = (message.from, message.term, message.index);
            WARNINGS.log(|suppressed| {
                warn!(
                    from,
                    term,
                    index,
                    own,
                    last,
                    suppressed,
                    "ignoring a controller that names a term or index beyond reason"
                );
            });
        }
        fits
    }

    /// Whether this controller may vote now. A follower promises its leader not to vote for others for one election
    /// timeout, and the leader's lease relies on that. A restarted follower has forgotten the promise, so it first
    /// waits as long. That also gives the others time to report that its disk is lost.
    fn may_vote(&self, message: &Message) -> bool {
        let vote = matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote);
        !vote || (monotonic_ms() >= self.votes_from && !self.may_have_lost_log())
    }

    /// Whether the log may have lost acknowledged entries. Meanwhile this controller neither votes nor calls elections.
    /// Otherwise two controllers whose disks were lost could begin a new group while the others are down.
    pub(super) fn may_have_lost_log(&self) -> bool {
        let log = self.node.store();
        (log.was_refused && log.last() == 0) || self.log_loss.borrow().is_some()
    }

    /// Whether the log has every entry that a leader's heartbeat names as committed. This controller has acknowledged
    /// all of them. If the log lacks one, it has lost its end or the sender is wrong. Other controllers are then asked.
    fn has_what_is_named(&self, message: &Message) -> bool {
        let (raft, last) = (&self.node.raft, self.node.store().last());
        if message.get_msg_type() != MessageType::MsgHeartbeat || message.term < raft.term {
            return true;
        }
        if message.commit <= last {
            self.log_loss.send_if_modified(|it| it.take().is_some());
            return true;
        }
        let name = self.members.get(raft.id).map_or("", |it| &*it.name);
        let why = format!(
            "controller {name} has acknowledged the log up to {}, and has it up to {last}: {DISK_IS_LOST}",
            message.commit
        );
        let is_news = self.log_loss.send_if_modified(|it| {
            let is_news = it.is_none();
            *it = Some(LogLoss { reported_by: message.from, commit: message.commit, why: why.clone() });
            is_news
        });
        // Without any log it is a new disk, and the controller will join with that as a new member.
        if is_news && last > 0 {
            error!(by = message.from, "{why}. This controller takes no part until another one confirms or denies that");
        }
        false
    }
}
