//! A group's offset is never behind an answered commit, unless another commit has put it there.

use super::{Answerer, GroundTruth};
use crate::records::QUEUES;
use proto::Epoch;
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Commit {
    /// When it has reached a broker, in microseconds.
    pub asked_at: u64,
    pub queue: usize,
    pub offset: i64,
}

#[derive(Default)]
pub struct Commits {
    /// Those without a binding answer. One that is passed on may take effect at any later time.
    open: BTreeSet<Commit>,
    /// By queue: the last one with a binding answer, and the epoch of its master.
    answered: [Option<(Epoch, Commit)>; QUEUES],
}

impl GroundTruth {
    pub fn commit_arrives(&mut self, commit: Commit) {
        self.commits.open.insert(commit);
    }

    pub fn answers_commit(&mut self, master: Answerer, commit: Commit) {
        // A process that resumes takes several requests in one moment, in an order that their times do not tell.
        let last = &mut self.commits.answered[commit.queue];
        let binds = master.binds_successors && !self.readers.may_repeat;
        if binds && last.is_none_or(|(_, last)| last.asked_at != commit.asked_at) {
            self.uses.offsets += 1;
            self.commits.open.remove(&commit);
            *last = Some((master.epoch, commit)).max(*last);
        }
    }

    /// The master of this epoch says where the group is in a queue.
    pub fn verify_offset(&mut self, epoch: Epoch, queue: usize, offset: i64) {
        let Some((answered_in, last)) = self.commits.answered[queue] else { return };
        let explains = |open: &Commit| open.queue == queue && open.offset == offset;
        if answered_in <= epoch && offset < last.offset && !self.commits.open.iter().any(explains) {
            let why = format!("epoch {epoch} has offset {offset}, and epoch {answered_in} has answered {last:?}");
            self.fail("commit", why);
        }
    }
}
