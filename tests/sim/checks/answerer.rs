//! Which masters have to know what a consumer was told.

use super::GroundTruth;
use proto::Epoch;

/// The master that gives an answer to a consumer.
#[derive(Clone, Copy, Debug)]
pub struct Answerer {
    pub epoch: Epoch,
    /// False in a relaxed set, in one below its minimum, and beside RocketMQ's brokers.
    pub binds_successors: bool,
}

impl Answerer {
    /// Whether the master of this epoch has to know the answer.
    pub(super) fn binds(self, epoch: Epoch) -> bool {
        self.epoch == epoch || (self.binds_successors && self.epoch < epoch)
    }
}

impl GroundTruth {
    /// Whether the controllers have fewer members than this. They may then elect a former one.
    pub fn is_below(&self, minimum: usize) -> bool {
        self.newest.as_ref().is_some_and(|newest| newest.set.len() < minimum)
    }
}
