//! The SyncStateSet as its master knows it: the committed members, and changes that the controllers may have committed
//! since (S3).
//!
//! The master never changes the set itself. It proposes a change with request 1001, a compare-and-set on the set's
//! epoch. From then on the *maximal* set counts: the committed members and all proposed ones.
//!
//! If the answer is lost, the maximal set stays in force. The controllers may have committed the proposal, or a
//! controller that was paused may still do so. Only a newer version of the set ends this doubt, because the controllers
//! refuse proposals against an older one.

use proto::BrokerId;
use proto::body::SyncStateSet;
use std::collections::BTreeSet;

/// One version of the SyncStateSet, as the controllers have committed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedSet {
    pub members: BTreeSet<BrokerId>,
    /// The version, which only grows within a master epoch.
    pub set_epoch: i32,
    /// How many members the set needs to take writes, if the controllers decide that.
    pub minimum: Option<usize>,
    /// See [`crate::RoleState::lossy_epoch`].
    pub lossy_epoch: Option<proto::Epoch>,
    /// See [`SyncStateSet::spares`].
    pub spares: BTreeSet<BrokerId>,
}

impl CommittedSet {
    pub fn new(members: impl IntoIterator<Item = BrokerId>, set_epoch: i32) -> CommittedSet {
        let (members, spares) = (members.into_iter().collect(), BTreeSet::new());
        CommittedSet { members, set_epoch, minimum: None, lossy_epoch: None, spares }
    }
}

impl From<SyncStateSet> for CommittedSet {
    fn from(body: SyncStateSet) -> CommittedSet {
        let SyncStateSet { sync_state_set: members, sync_state_set_epoch: set_epoch, minimum, lossy_epoch, spares } =
            body;
        CommittedSet { members, set_epoch, minimum, lossy_epoch, spares }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncStateSetTracker {
    /// The members include the master.
    committed: CommittedSet,
    /// Members of proposals against `set_epoch` whose refusal is not certain. Empty when none was sent.
    unresolved: BTreeSet<BrokerId>,
    /// Members of `committed` that one of those proposals leaves out. They may have left the set already.
    leaving: BTreeSet<BrokerId>,
    last_proposal: LastProposal,
    /// A proposal against `set_epoch` got no answer, and may still be committed at any time. The refusal of a later
    /// proposal proves nothing about the unanswered one. `unresolved` is not empty then.
    has_lost_answer: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastProposal {
    /// The last proposal has its [`ProposalOutcome`], or there was none.
    Ended,
    /// The outcome is awaited, and no other proposal may be made.
    UnderWay,
}

/// What became of a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProposalOutcome {
    Accepted(CommittedSet),
    /// The controllers refused the proposal and changed nothing.
    Refused,
    /// Timeout, closed connection, or an answer that proves nothing.
    Unknown,
}

impl SyncStateSetTracker {
    pub fn new(me: BrokerId, mut committed: CommittedSet) -> SyncStateSetTracker {
        committed.members.insert(me);
        let (unresolved, leaving) = Default::default();
        SyncStateSetTracker {
            committed,
            unresolved,
            leaving,
            last_proposal: LastProposal::Ended,
            has_lost_answer: false,
        }
    }

    pub fn committed(&self) -> &BTreeSet<BrokerId> {
        &self.committed.members
    }

    pub fn version(&self) -> &CommittedSet {
        &self.committed
    }

    /// The version of the committed set.
    pub fn set_epoch(&self) -> i32 {
        self.committed.set_epoch
    }

    /// The replicas that must have a byte before the master may acknowledge it (S3).
    pub fn maximal(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.committed().union(&self.unresolved).copied()
    }

    /// The members that no proposal leaves out. They stay in the set, whether the proposals are committed or not (S4).
    /// The others may no longer be electable.
    pub fn staying(&self) -> impl Iterator<Item = BrokerId> + '_ {
        self.committed().difference(&self.leaving).copied()
    }

    pub fn awaits_answer(&self) -> bool {
        self.last_proposal == LastProposal::UnderWay
    }

    /// Whether no proposal is in doubt, so that `committed` is certain.
    pub fn is_certain(&self) -> bool {
        !self.awaits_answer() && !self.has_lost_answer
    }

    /// Records a proposal. Its members count from now on until the outcome is known. Only one proposal may be under
    /// way.
    pub fn propose(&mut self, set: BTreeSet<BrokerId>) {
        assert!(!self.awaits_answer(), "proposed {set:?} while another proposal is under way");
        self.unresolved.extend(&set);
        self.leaving.extend(self.committed.members.difference(&set));
        self.last_proposal = LastProposal::UnderWay;
    }

    pub fn on_outcome(&mut self, outcome: ProposalOutcome) {
        self.last_proposal = LastProposal::Ended;
        match outcome {
            ProposalOutcome::Accepted(set) => drop(self.adopt(set)),
            ProposalOutcome::Refused if !self.has_lost_answer => self.forget_proposals(),
            ProposalOutcome::Refused => {}
            // The proposal was against an older version, and can no longer be committed.
            ProposalOutcome::Unknown if self.unresolved.is_empty() => {}
            ProposalOutcome::Unknown => self.has_lost_answer = true,
        }
        assert!(!self.has_lost_answer || !self.unresolved.is_empty(), "S3: a proposal in doubt has no members");
        assert!(self.leaving.is_subset(self.committed()), "{:?} leave {:?}", self.leaving, self.committed);
    }

    /// Takes over a committed set of this master epoch if its version is newer, and returns whether it is. That ends
    /// all doubt, because proposals against an older version can no longer be committed.
    pub fn adopt(&mut self, set: CommittedSet) -> bool {
        if set.set_epoch <= self.committed.set_epoch {
            return false;
        }
        self.committed = set;
        self.forget_proposals();
        true
    }

    /// Forgets all proposals against this version, so that `committed` is certain. Call this when none of them can be
    /// committed any more.
    pub fn forget_proposals(&mut self) {
        self.has_lost_answer = false;
        self.unresolved.clear();
        self.leaving.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(ids: &[BrokerId]) -> BTreeSet<BrokerId> {
        ids.iter().copied().collect()
    }

    fn maximal(tracker: &SyncStateSetTracker) -> Vec<BrokerId> {
        tracker.maximal().collect()
    }

    fn staying(tracker: &SyncStateSetTracker) -> Vec<BrokerId> {
        tracker.staying().collect()
    }

    #[test]
    fn a_proposal_counts_from_the_moment_it_is_made_until_it_is_refused() {
        let mut it = SyncStateSetTracker::new(BrokerId(1), CommittedSet::new([1, 2].map(BrokerId), 5));
        it.propose(set(&[BrokerId(1), BrokerId(3)]));
        assert_eq!((maximal(&it), staying(&it)), (vec![BrokerId(1), BrokerId(2), BrokerId(3)], vec![BrokerId(1)]));
        it.on_outcome(ProposalOutcome::Refused);
        assert_eq!((maximal(&it), staying(&it)), (vec![BrokerId(1), BrokerId(2)], vec![BrokerId(1), BrokerId(2)]));
        assert!(it.is_certain());
    }

    #[test]
    fn a_lost_answer_keeps_the_union_even_when_a_repetition_is_refused() {
        let mut it = SyncStateSetTracker::new(BrokerId(1), CommittedSet::new([BrokerId(1)], 5));
        it.propose(set(&[BrokerId(1), BrokerId(2)]));
        it.on_outcome(ProposalOutcome::Unknown);
        it.propose(set(&[BrokerId(1), BrokerId(2)]));
        it.on_outcome(ProposalOutcome::Refused); // "equal to the current set": the first one was committed
        assert_eq!(maximal(&it), [1, 2].map(BrokerId));
        assert!(!it.is_certain());
        assert!(
            !it.adopt(CommittedSet::new([BrokerId(1)], 5)),
            "the version before the proposal says nothing about it"
        );
        assert_eq!(maximal(&it), [1, 2].map(BrokerId));
        assert!(it.adopt(CommittedSet::new([1, 2].map(BrokerId), 6)));
        assert_eq!((maximal(&it), it.is_certain()), (vec![BrokerId(1), BrokerId(2)], true));
    }

    #[test]
    fn a_set_that_the_controller_shrank_meanwhile_settles_the_doubt() {
        let mut it = SyncStateSetTracker::new(BrokerId(1), CommittedSet::new([1, 2].map(BrokerId), 5));
        it.propose(set(&[BrokerId(1), BrokerId(2), BrokerId(3)]));
        it.adopt(CommittedSet::new([BrokerId(1)], 6));
        assert_eq!(maximal(&it), [BrokerId(1)], "the proposal was against version 5");
        it.on_outcome(ProposalOutcome::Unknown);
        assert_eq!((maximal(&it), it.is_certain()), (vec![BrokerId(1)], true));
    }
}
