//! Decides which transactions are open, which are due for a check, and where a successor has to read on. Pure.
//!
//! ```text
//! half queue   0  1  2  3  4      a prepared message waits at each offset
//! op queue     "0,"  "2,"  "3,"   each entry names half messages whose transactions have ended
//! ```
//! Here 1 and 4 are open. A successor reads the half queue from 1 and the op queue from "2,".
//!
//! The state comes from these queues, which only have confirmed messages (S3). So the two offsets never pass an end
//! that a failover could take back.
//!
//! A transaction that stays open for long would make a successor read everything behind it. So its half message is
//! moved: a copy at the end of the queue replaces it, and names the offset of the first one. An old half message is
//! moved too, because it keeps its file of the log.
//!
//! A transaction that is given up stays open, and nobody is asked about it. A mark on its half message says so.

use crate::Limit;
use queues::LogOffset;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use timers::SetBackDetector;

/// Open transactions of all topics. They take some 100 MB.
const MAX_OPEN: Limit<usize> = Limit { usual: 500_000, small: 3 };
/// Beyond [`MAX_OPEN`] no message is prepared for a topic that has so many open transactions. So a producer that ends
/// none does not stop the others.
const ORDINARY: Limit<usize> = Limit { usual: 1_000, small: 2 };
/// Beyond this no message is prepared.
const MAX_OPEN_TOTAL: Limit<usize> = Limit { usual: 2 * MAX_OPEN.usual, small: 2 * MAX_OPEN.small };
/// Pause before a producer group without a connected member is looked for again, in ms. After a failover the producers
/// take some seconds to find the new master.
const ABSENT_RETRY_MS: i64 = 1_000;

/// Half messages behind an open one from which on it is moved. A successor reads so many in some 100 ms. Where more
/// transactions are open, it is four times their number, so that no message is copied all the time.
const MAX_SPAN: Limit<i64> = Limit { usual: 100_000, small: 4 };

/// Half messages whose positions are kept until they are read. Only a queue that cannot be read has more.
const MAX_UNREAD: usize = 100_000;

/// When producers are asked about their transactions. All times are in ms.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckPolicy {
    /// Time until the first check, unless the message has an immunity time (`transactionTimeOut`).
    pub timeout_ms: i64,
    /// Time between two checks (`transactionCheckInterval`).
    pub interval_ms: i64,
    /// Responses without a decision after which the broker gives up (`transactionCheckMax`).
    pub max_checks: i32,
    /// Age at which a half message is moved.
    pub max_stay_ms: i64,
}

/// What the checks need to know of a half message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HalfMessage {
    pub position: LogOffset,
    /// The topic that the message is for.
    pub topic: Arc<str>,
    pub producer_group: Arc<str>,
    /// When the waiting time of the transaction began: wall clock in ms.
    pub since: i64,
    /// When this record was stored: wall clock in ms.
    pub stored: i64,
    /// `CHECK_IMMUNITY_TIME_IN_SECONDS`, in ms.
    pub immunity_ms: Option<i64>,
    /// How many checks had a response before this record was stored.
    pub checks: i32,
    /// If the transaction is given up: when it was last listed for operators, wall clock in ms.
    pub listed: Option<i64>,
    /// The offset of the first half message, if this is a copy. RocketMQ's brokers make such copies, too.
    pub original: Option<i64>,
}

#[derive(Clone, Debug)]
struct OpenTransaction {
    position: LogOffset,
    topic: Arc<str>,
    producer_group: Arc<str>,
    checks: i32,
    /// How often this master has asked since the half message was stored.
    checks_sent: u32,
    phase: Phase,
    /// When its oldest record that has to stay was stored: wall clock in ms.
    stored: i64,
    /// Earlier offsets of the half message.
    former: Vec<i64>,
    claim: Option<ClaimedFor>,
    is_movable: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// A producer is to be asked at this time.
    Checked { next_try: i64 },
    /// The transaction waits for its producer's own decision, or for an operator.
    GivenUp,
}

impl OpenTransaction {
    /// The transaction's entry in the schedule.
    fn scheduled(&self, half_offset: i64) -> Option<(i64, i64)> {
        match self.phase {
            Phase::Checked { next_try } if self.claim.is_none() => Some((next_try, half_offset)),
            _ => None,
        }
    }
}

/// What this master has appended, or is about to, and has not read from the queues yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClaimedFor {
    /// An op entry.
    End,
    /// A copy that replaces the half message.
    Move,
}

/// Whether the caller may end or move a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    Granted {
        /// Every queue offset of the half message, the present one last. The op entry has to name them all.
        half_offsets: Vec<i64>,
        /// How many checks had a response.
        checks: i32,
    },
    /// The transaction has ended, or is ending.
    Ended,
    /// The half message is being moved. This takes an acknowledgement and a scan.
    Moving,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Check,
    /// Producers have responded too often that they do not know.
    GiveUp,
}

/// A transaction for which something is to be done now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Due {
    pub half_offset: i64,
    pub position: LogOffset,
    /// The topic that the message is for.
    pub topic: Arc<str>,
    pub producer_group: Arc<str>,
    /// Checks with a response so far.
    pub checks: i32,
    /// Checks by this master, with or without a response.
    pub checks_sent: u32,
    pub step: Step,
}

/// Why a half message is moved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Move {
    /// A successor would have to read too many behind it.
    FarBehind,
    /// The message would keep its file from expiring.
    Old,
}

/// What a half message turned out to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HalfRead {
    Open,
    /// The message is a copy of a half message whose transaction has ended. No op entry names the copy.
    EndedBefore,
}

/// The transactions of one mastership.
#[derive(Debug, Default)]
pub(crate) struct OpenTransactions {
    next_half: i64,
    next_op: i64,
    /// By the offset in the half queue.
    open: BTreeMap<i64, OpenTransaction>,
    /// `next_try` and offset of each transaction that is checked, and that nobody has claimed.
    schedule: BTreeSet<(i64, i64)>,
    /// Half messages that op entries name and that were not read yet.
    ended: BTreeSet<i64>,
    /// Half messages whose end this master has appended, and that were not read yet.
    ending: BTreeSet<i64>,
    /// Half messages that this master has appended and that were not read yet, each with its position in the log.
    unread: BTreeMap<i64, LogOffset>,
    /// From each former offset of a half message to the present one.
    moved: BTreeMap<i64, i64>,
    /// Op entries that a successor needs, each with the highest half offset that it names.
    needed_ops: VecDeque<(i64, i64)>,
    /// Open transactions of each topic. Equal names share their memory.
    topics: BTreeMap<Arc<str>, usize>,
    groups: BTreeSet<Arc<str>>,
    clock: SetBackDetector,
}

impl OpenTransactions {
    /// Begins to read at these offsets of the half queue and the op queue.
    pub(crate) fn new(next_half: i64, next_op: i64) -> OpenTransactions {
        OpenTransactions { next_half, next_op, ..OpenTransactions::default() }
    }

    pub(crate) fn next_half(&self) -> i64 {
        self.next_half
    }

    pub(crate) fn next_op(&self) -> i64 {
        self.next_op
    }

    pub(crate) fn is_full(&self, topic: &str) -> bool {
        let of_topic = || self.topics.get(topic).is_some_and(|count| *count >= ORDINARY.get());
        self.open.len() >= MAX_OPEN_TOTAL.get() || (self.open.len() >= MAX_OPEN.get() && of_topic())
    }

    /// The number of open transactions of each topic that has had any.
    pub(crate) fn by_topic(&self) -> impl Iterator<Item = (&str, usize)> {
        self.topics.iter().map(|(topic, count)| (&**topic, *count))
    }

    // ---- reading the queues

    /// Takes the op entry at `op_offset`, which names half messages. Pass the entries in the order of their queue.
    pub(crate) fn on_op(&mut self, op_offset: i64, named: &[i64]) {
        self.next_op = op_offset + 1;
        self.needed_ops.extend(named.iter().max().map(|highest| (op_offset, *highest)));
        for half_offset in named {
            self.ending.remove(half_offset);
            if !self.close(*half_offset) {
                self.ended.insert(*half_offset);
            }
        }
    }

    /// Whether the half message at the next offset has to be read. Otherwise its transaction has ended, and this passes
    /// it.
    pub(crate) fn wants_next_half(&mut self) -> bool {
        let is_open = !self.ended.contains(&self.next_half);
        self.next_half += i64::from(!is_open);
        is_open
    }

    /// Passes an offset of the half queue whose message cannot be read.
    pub(crate) fn skip_half(&mut self) {
        self.ending.remove(&self.next_half);
        self.next_half += 1;
    }

    /// Takes the half message at the next offset.
    pub(crate) fn on_half(&mut self, half: HalfMessage, policy: &CheckPolicy, now: i64) -> HalfRead {
        self.follow_clock(now);
        let half_offset = self.next_half;
        self.next_half += 1;
        let before = half.original.map(|original| self.present(original));
        let replaced = before.and_then(|offset| self.take(offset));
        let checked = || Phase::Checked { next_try: first_check(&half, policy, now) };
        let phase = if half.listed.is_some() { Phase::GivenUp } else { checked() };
        let mut transaction = OpenTransaction {
            position: half.position,
            topic: self.counted(half.topic),
            producer_group: self.shared(half.producer_group),
            checks: half.checks,
            checks_sent: 0,
            phase,
            stored: half.listed.unwrap_or(half.stored).min(now),
            former: half.original.into_iter().collect(),
            claim: self.ending.remove(&half_offset).then_some(ClaimedFor::End),
            is_movable: true,
        };
        if let Some(replaced) = replaced {
            transaction.former = replaced.former.into_iter().chain(before).collect();
            // Otherwise the copy gives the transaction up, or resumes it.
            if let (Phase::Checked { .. }, Phase::Checked { .. }) = (replaced.phase, phase) {
                (transaction.checks, transaction.phase) = (replaced.checks, replaced.phase);
            }
        }
        self.moved.extend(transaction.former.iter().map(|former| (*former, half_offset)));
        self.schedule.extend(transaction.scheduled(half_offset));
        self.open.insert(half_offset, transaction);
        match half.original.is_some_and(|original| self.ended.contains(&original)) {
            true => HalfRead::EndedBefore,
            false => HalfRead::Open,
        }
    }

    /// Both queues have been read to their ends.
    pub(crate) fn caught_up(&mut self) {
        // An op entry follows its half messages in the log, so no half message to come has ended.
        self.ended = self.ended.split_off(&self.next_half);
        self.unread = self.unread.split_off(&self.next_half);
        if self.groups.len() > self.open.len() {
            self.groups.retain(|group| Arc::strong_count(group) > 1);
        }
    }

    /// The offsets of the half queue and the op queue from which a successor has to read.
    pub(crate) fn progress(&mut self) -> (i64, i64) {
        let first_open = self.open.first_key_value().map_or(self.next_half, |it| *it.0);
        while self.needed_ops.front().is_some_and(|(_, highest)| *highest < first_open) {
            self.needed_ops.pop_front();
        }
        (first_open, self.needed_ops.front().map_or(self.next_op, |it| it.0))
    }

    // ---- ending and moving transactions

    /// This master has appended a half message.
    pub(crate) fn appended(&mut self, half_offset: i64, position: LogOffset) {
        if self.unread.len() < MAX_UNREAD {
            self.unread.insert(half_offset, position);
        }
    }

    /// Whether the half message at `half_offset` is known to be at this position of the log. If this is false, only the
    /// queue tells.
    pub(crate) fn is_at(&self, half_offset: i64, position: LogOffset) -> bool {
        let read = self.open.get(&half_offset).map(|it| it.position);
        read.or_else(|| self.unread.get(&half_offset).copied()) == Some(position)
    }

    /// Claims a transaction for the caller, who then appends its end or a copy of its half message. `half_offset` may
    /// be a former offset.
    pub(crate) fn claim(&mut self, half_offset: i64, what: ClaimedFor) -> Claim {
        let half_offset = self.present(half_offset);
        if half_offset >= self.next_half {
            let is_open = !self.ended.contains(&half_offset) && self.ending.insert(half_offset);
            return if is_open { Claim::Granted { half_offsets: vec![half_offset], checks: 0 } } else { Claim::Ended };
        }
        let Some(transaction) = self.open.get_mut(&half_offset) else { return Claim::Ended };
        match transaction.claim {
            Some(ClaimedFor::End) => return Claim::Ended,
            Some(ClaimedFor::Move) => return Claim::Moving,
            None => transaction.scheduled(half_offset).map(|key| self.schedule.remove(&key)),
        };
        transaction.claim = Some(what);
        let half_offsets = transaction.former.iter().copied().chain([half_offset]).collect();
        Claim::Granted { half_offsets, checks: transaction.checks }
    }

    /// Whether its end is appended, or is being appended.
    pub(crate) fn has_ended(&self, half_offset: i64) -> bool {
        match self.present(half_offset) {
            unread if unread >= self.next_half => self.ended.contains(&unread) || self.ending.contains(&unread),
            read => self.open.get(&read).is_none_or(|transaction| transaction.claim == Some(ClaimedFor::End)),
        }
    }

    /// Whether an op entry that names the transaction was read. `None` while its end is claimed.
    pub(crate) fn has_recorded_end(&self, half_offset: i64) -> Option<bool> {
        let present = self.present(half_offset);
        let is_claimed = self.ending.contains(&present)
            || self.open.get(&present).is_some_and(|transaction| transaction.claim == Some(ClaimedFor::End));
        (!is_claimed).then(|| self.has_ended(half_offset))
    }

    /// Like [`OpenTransactions::claim`], for the copy that resumes a transaction. It counts as ended unless it is given
    /// up.
    pub(crate) fn claim_given_up(&mut self, half_offset: i64) -> Claim {
        match self.open.get(&self.present(half_offset)) {
            Some(it) if it.phase == Phase::GivenUp => self.claim(half_offset, ClaimedFor::Move),
            Some(it) if it.claim == Some(ClaimedFor::Move) => Claim::Moving,
            _ => Claim::Ended,
        }
    }

    /// Nothing was appended for a claim.
    pub(crate) fn release(&mut self, half_offset: i64) {
        let half_offset = self.present(half_offset);
        self.ending.remove(&half_offset);
        if let Some(transaction) = self.open.get_mut(&half_offset) {
            transaction.claim = None;
            self.schedule.extend(transaction.scheduled(half_offset));
        }
    }

    /// Forgets a transaction whose half message is not in the log any more. Returns whether it was open.
    pub(crate) fn close(&mut self, half_offset: i64) -> bool {
        let closed = self.take(half_offset);
        for former in closed.iter().flat_map(|it| &it.former) {
            self.moved.remove(former);
        }
        closed.is_some()
    }

    fn take(&mut self, half_offset: i64) -> Option<OpenTransaction> {
        let transaction = self.open.remove(&half_offset)?;
        transaction.scheduled(half_offset).map(|key| self.schedule.remove(&key));
        if let Some(count) = self.topics.get_mut(&transaction.topic) {
            *count -= 1;
        }
        Some(transaction)
    }

    /// The present offset of a half message that may have been moved.
    fn present(&self, half_offset: i64) -> i64 {
        self.moved.get(&half_offset).copied().unwrap_or(half_offset)
    }

    /// At most `max` half messages that have to be moved, each with its position in the log. They are the first of
    /// their queue, because a later one frees nothing.
    pub(crate) fn to_move(&self, policy: &CheckPolicy, now: i64, max: usize) -> Vec<(i64, LogOffset, Move)> {
        let max_span = MAX_SPAN.get().max(4 * self.open.len() as i64);
        let movable = self.open.iter().filter(|(_, it)| it.is_movable);
        let to_move = movable.map_while(|(half_offset, it)| {
            // A time in the future means that the clock was set back.
            let is_old = now.abs_diff(it.stored) >= policy.max_stay_ms.unsigned_abs();
            let is_far_behind = self.next_half - half_offset > max_span;
            let why = if is_old { Move::Old } else { is_far_behind.then_some(Move::FarBehind)? };
            Some(it.claim.is_none().then_some((*half_offset, it.position, why)))
        });
        to_move.flatten().take(max).collect()
    }

    /// The store takes no copy of this half message.
    pub(crate) fn keep_in_place(&mut self, half_offset: i64) {
        self.open.entry(half_offset).and_modify(|transaction| transaction.is_movable = false);
    }

    // ---- checks

    /// If the clock was set back, checks would be late by as much. Every function that takes the time calls this first,
    /// because a new time must not move with the old ones.
    fn follow_clock(&mut self, now: i64) {
        if let Some(set_back) = self.clock.set_back_by(now) {
            self.schedule = self.schedule.iter().map(|(next_try, offset)| (next_try - set_back, *offset)).collect();
            for transaction in self.open.values_mut() {
                if let Phase::Checked { next_try } = &mut transaction.phase {
                    *next_try -= set_back;
                }
            }
        }
    }

    /// At most `max` transactions for which something is to be done, the longest due first.
    pub(crate) fn due(&mut self, policy: &CheckPolicy, now: i64, max: usize) -> Vec<Due> {
        self.follow_clock(now);
        let due = self.schedule.iter().take_while(|(next_try, _)| *next_try <= now).take(max);
        due.filter_map(|(_, half_offset)| {
            let it = self.open.get(half_offset)?;
            Some(Due {
                half_offset: *half_offset,
                position: it.position,
                topic: it.topic.clone(),
                producer_group: it.producer_group.clone(),
                checks: it.checks,
                checks_sent: it.checks_sent,
                step: if it.checks >= policy.max_checks { Step::GiveUp } else { Step::Check },
            })
        })
        .collect()
    }

    /// A producer was asked. That counts only when it responds.
    pub(crate) fn checked(&mut self, half_offset: i64, policy: &CheckPolicy, now: i64) {
        self.open
            .entry(half_offset)
            .and_modify(|transaction| transaction.checks_sent = transaction.checks_sent.saturating_add(1));
        self.try_again(half_offset, now, policy.interval_ms);
    }

    /// No producer of the group is connected, or none has room for the check.
    pub(crate) fn postpone(&mut self, half_offset: i64, policy: &CheckPolicy, now: i64) {
        self.try_again(half_offset, now, ABSENT_RETRY_MS.min(policy.interval_ms));
    }

    /// A producer has responded to a check, perhaps with "unknown".
    pub(crate) fn responded(&mut self, half_offset: i64) {
        self.open
            .entry(self.present(half_offset))
            .and_modify(|transaction| transaction.checks = transaction.checks.saturating_add(1));
    }

    pub(crate) fn forget_checks(&mut self, half_offset: i64) {
        self.open.entry(self.present(half_offset)).and_modify(|transaction| transaction.checks = 0);
    }

    fn try_again(&mut self, half_offset: i64, now: i64, pause_ms: i64) {
        self.follow_clock(now);
        let Some(transaction) = self.open.get_mut(&half_offset) else { return };
        let Some(scheduled) = transaction.scheduled(half_offset) else { return };
        self.schedule.remove(&scheduled);
        transaction.phase = Phase::Checked { next_try: now.saturating_add(pause_ms) };
        self.schedule.extend(transaction.scheduled(half_offset));
    }

    fn counted(&mut self, topic: Arc<str>) -> Arc<str> {
        let known = self.topics.get_key_value(&topic).map(|it| it.0.clone()).unwrap_or(topic);
        *self.topics.entry(known.clone()).or_default() += 1;
        known
    }

    fn shared(&mut self, group: Arc<str>) -> Arc<str> {
        if let Some(known) = self.groups.get(&group) {
            return known.clone();
        }
        self.groups.insert(group.clone());
        group
    }
}

/// When the producer is first asked by this master. A time in the future means that clocks differ, so the time runs
/// from `now` at most.
fn first_check(half: &HalfMessage, policy: &CheckPolicy, now: i64) -> i64 {
    let (since, wait) = match half.immunity_ms {
        Some(immunity) => (half.since, immunity),
        None if half.checks > 0 => (half.stored, policy.interval_ms),
        None => (half.stored, policy.timeout_ms),
    };
    since.min(now).saturating_add(wait)
}

#[cfg(test)]
mod tests;
