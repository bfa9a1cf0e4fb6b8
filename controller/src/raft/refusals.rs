//! Decides whether a controller ends because other controllers refuse it for good. Pure.
//!
//! One refusal does not tell which of the two is wrong. The one that refuses may come from an earlier group, and know
//! the others with disks that are lost. It gets no answer from those that it refuses, so it is never elected.

use super::members::{Members, Role};
use proto::Millis;
use std::collections::BTreeMap;

/// How long a refusal counts. A refused controller tries again after 3 s at most.
const COUNTS_FOR: Millis = 10_000;

/// When each Raft id has last refused this controller.
#[derive(Debug, Default)]
pub(super) struct Refusals(BTreeMap<u64, Millis>);

impl Refusals {
    /// Notes a refusal. Returns whether the voters that accept this controller are still a majority.
    pub(super) fn add(&mut self, now: Millis, by: u64, members: &Members) -> bool {
        self.0.retain(|_, at| now < *at + COUNTS_FOR);
        self.0.insert(by, now);
        let voters = || members.members.iter().filter(|it| it.1.role == Role::Voter);
        let accepting = voters().filter(|it| !self.0.contains_key(it.0)).count();
        accepting > voters().count() / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_goes_on_while_a_majority_may_accept_it() {
        let goes_on = |voters: usize, refusals: &[(Millis, u64)]| {
            let members = Members::founders((0..voters).map(|it| (format!("n{it}"), format!("h{it}:1"))));
            let mut known = Refusals::default();
            refusals.iter().all(|(at, by)| known.add(*at, *by, &members))
        };
        assert!(goes_on(3, &[(0, 3), (1, 3)]));
        assert!(!goes_on(3, &[(0, 3), (1, 2)]));
        assert!(goes_on(3, &[(0, 3), (COUNTS_FOR, 2)]), "the first one was mended meanwhile");
        assert!(!goes_on(2, &[(0, 2)]));
        assert!(goes_on(5, &[(0, 4), (0, 5)]) && !goes_on(5, &[(0, 3), (0, 4), (0, 5)]));
    }
}
