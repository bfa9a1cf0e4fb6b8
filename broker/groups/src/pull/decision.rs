//! Decides the response to a pull, from the state of the replica and of the queue. Pure.
//!
//! If a consumer is beyond the end of a queue, only a master whose queues are complete moves it back. A slave may be
//! behind its master. A new master's queues may still grow, and an old master may not know its successor. All of these
//! leave the consumer where it is.
//!
//! If a consumer is before the beginning of a queue, every master moves it forward. A slave may have deleted more than
//! its master, so it sends the consumer there.

use proto::BrokerId;
use queues::{GetStatus, QueueState};
use std::collections::BTreeSet;

/// What a replica may tell a consumer about the end of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadAuthority {
    /// A master whose queues have every confirmed message.
    Master,
    /// A master whose queues still grow (S13), or that may have a successor. The successor may have confirmed more.
    UnsureMaster,
    Slave,
    /// A slave that is behind or disconnected, or a replica without a role.
    LaggingSlave,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MasterCertainty {
    Certain,
    /// The controllers may have made another replica master (S5, S10).
    Doubtful,
}

/// The replication link of a slave to its master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkState {
    Up,
    Down,
}

/// Bytes that a member of the SyncStateSet may be behind and still count as up to date. On the master these are bytes
/// that the slave has not acknowledged, on a slave bytes that are not in its queues. Under full load as many arrive
/// between two checks of a replication connection.
pub(crate) const MAX_LAG_BYTES: i64 = 16 << 20;

impl ReadAuthority {
    pub(crate) fn of_master(queues: QueueState, certainty: MasterCertainty) -> ReadAuthority {
        let is_sure = queues == QueueState::Complete && certainty == MasterCertainty::Certain;
        if is_sure { ReadAuthority::Master } else { ReadAuthority::UnsureMaster }
    }

    /// `set` is the last SyncStateSet that the slave heard of; `queues_behind` is how many bytes of its log are not in
    /// its consume queues yet.
    pub(crate) fn of_slave(
        me: BrokerId,
        set: &BTreeSet<BrokerId>,
        link: LinkState,
        queues_behind: i64,
    ) -> ReadAuthority {
        let keeps_up = set.contains(&me) && link == LinkState::Up && queues_behind <= MAX_LAG_BYTES;
        if keeps_up { ReadAuthority::Slave } else { ReadAuthority::LaggingSlave }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullOutcome {
    Found,
    NotFound,
    /// Nothing was found, and the consumer should ask again at once.
    Retry,
    /// The consumer has to go on at another offset.
    Moved,
}

/// The response to a pull, and whether the pull may wait for a better one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PullDecision {
    pub outcome: PullOutcome,
    /// The queue offset from which the consumer goes on.
    pub next: i64,
    pub wait: PullWait,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullWait {
    No,
    AsAsked,
    /// The consumer should soon ask the master.
    Briefly,
}

/// `next` is the queue offset from which the store would go on.
pub fn decide(authority: ReadAuthority, status: GetStatus, offset: i64, next: i64) -> PullDecision {
    let outcome = outcome(status, offset);
    let moved = outcome == PullOutcome::Moved;
    let slave = matches!(authority, ReadAuthority::Slave | ReadAuthority::LaggingSlave);
    let elsewhere = slave && master_may_have(status);
    let (outcome, next) = match status {
        _ if elsewhere => (PullOutcome::Retry, offset),
        GetStatus::OffsetTooSmall => (outcome, next),
        _ if moved && authority != ReadAuthority::Master => (PullOutcome::NotFound, offset),
        _ => (outcome, next),
    };
    let wait = match (outcome, authority) {
        (PullOutcome::NotFound, ReadAuthority::LaggingSlave) => PullWait::Briefly,
        (PullOutcome::NotFound, _) => PullWait::AsAsked,
        // The consumer asks the master next. If it takes this replica for the master, the short wait keeps it from a
        // busy loop.
        _ if elsewhere => PullWait::Briefly,
        _ => PullWait::No,
    };
    PullDecision { outcome, next, wait }
}

/// Whether a slave has deleted the messages or cannot read them. It then sends the consumer to the master.
pub(crate) fn master_may_have(status: GetStatus) -> bool {
    matches!(status, GetStatus::OffsetTooSmall | GetStatus::MessageWasRemoving | GetStatus::OffsetFoundNull)
}

/// The outcome at RocketMQ's master.
fn outcome(status: GetStatus, offset: i64) -> PullOutcome {
    match status {
        GetStatus::Found => PullOutcome::Found,
        GetStatus::NoMatchedMessage | GetStatus::MessageWasRemoving => PullOutcome::Retry,
        GetStatus::OffsetFoundNull | GetStatus::OffsetOverflowOne => PullOutcome::NotFound,
        GetStatus::NoMatchedLogicQueue | GetStatus::NoMessageInQueue if offset == 0 => PullOutcome::NotFound,
        GetStatus::NoMatchedLogicQueue
        | GetStatus::NoMessageInQueue
        | GetStatus::OffsetOverflowBadly
        | GetStatus::OffsetTooSmall => PullOutcome::Moved,
    }
}

#[cfg(test)]
mod tests {
    use super::ReadAuthority::{LaggingSlave, Master, Slave, UnsureMaster};
    use super::*;
    use PullOutcome::{Found, Moved, NotFound, Retry};

    const ALL: [ReadAuthority; 4] = [Master, UnsureMaster, Slave, LaggingSlave];

    fn of(authority: ReadAuthority, status: GetStatus, offset: i64, next: i64) -> (PullOutcome, i64, PullWait) {
        let PullDecision { outcome, next, wait } = decide(authority, status, offset, next);
        (outcome, next, wait)
    }

    #[test]
    fn a_master_knows_its_queues_when_they_are_complete_and_nobody_else_can_be_master() {
        let master = ReadAuthority::of_master;
        assert_eq!(master(QueueState::Complete, MasterCertainty::Certain), Master);
        assert_eq!(master(QueueState::Growing, MasterCertainty::Certain), UnsureMaster);
        assert_eq!(master(QueueState::Complete, MasterCertainty::Doubtful), UnsureMaster);
        assert_eq!(master(QueueState::Growing, MasterCertainty::Doubtful), UnsureMaster);
    }

    #[test]
    fn a_slave_keeps_up_as_a_connected_member_with_nearly_all_in_its_queues() {
        let slave = |me, link, behind| ReadAuthority::of_slave(me, &[1, 2].map(BrokerId).into(), link, behind);
        assert_eq!(slave(BrokerId(2), LinkState::Up, MAX_LAG_BYTES), Slave);
        assert_eq!(slave(BrokerId(2), LinkState::Up, MAX_LAG_BYTES + 1), LaggingSlave);
        assert_eq!(slave(BrokerId(2), LinkState::Down, 0), LaggingSlave);
        assert_eq!(slave(BrokerId(3), LinkState::Up, 0), LaggingSlave, "outside the set");
    }

    #[test]
    fn what_is_found_is_returned_by_every_replica() {
        for authority in ALL {
            assert_eq!(of(authority, GetStatus::Found, 3, 5), (Found, 5, PullWait::No));
            assert_eq!(of(authority, GetStatus::NoMatchedMessage, 3, 5), (Retry, 5, PullWait::No));
        }
    }

    #[test]
    fn the_end_of_a_queue_is_waited_at_briefly_where_it_may_not_be_the_end() {
        for authority in [Master, UnsureMaster, Slave] {
            assert_eq!(of(authority, GetStatus::OffsetOverflowOne, 5, 5), (NotFound, 5, PullWait::AsAsked));
        }
        assert_eq!(of(LaggingSlave, GetStatus::OffsetOverflowOne, 5, 5), (NotFound, 5, PullWait::Briefly));
        assert_eq!(of(Master, GetStatus::NoMatchedLogicQueue, 0, 0), (NotFound, 0, PullWait::AsAsked));
    }

    #[test]
    fn only_a_master_that_knows_its_queues_moves_a_consumer_back() {
        use GetStatus::{NoMatchedLogicQueue, NoMessageInQueue, OffsetFoundNull, OffsetOverflowBadly, OffsetTooSmall};
        for (status, next) in [(OffsetOverflowBadly, 5), (NoMessageInQueue, 0), (NoMatchedLogicQueue, 0)] {
            assert_eq!(of(Master, status, 9, next), (Moved, next, PullWait::No), "{status:?}");
            assert_eq!(of(UnsureMaster, status, 9, next), (NotFound, 9, PullWait::AsAsked), "{status:?}");
            assert_eq!(of(Slave, status, 9, next), (NotFound, 9, PullWait::AsAsked), "{status:?}");
            assert_eq!(of(LaggingSlave, status, 9, next), (NotFound, 9, PullWait::Briefly), "{status:?}");
        }
        for authority in [Master, UnsureMaster] {
            assert_eq!(of(authority, OffsetTooSmall, 1, 4), (Moved, 4, PullWait::No));
            assert_eq!(of(authority, OffsetFoundNull, 1, 8), (NotFound, 8, PullWait::AsAsked));
            assert_eq!(of(authority, GetStatus::MessageWasRemoving, 1, 4), (Retry, 4, PullWait::No));
        }
        for authority in [Slave, LaggingSlave] {
            for status in [OffsetTooSmall, GetStatus::MessageWasRemoving, OffsetFoundNull] {
                assert_eq!(of(authority, status, 1, 4), (Retry, 1, PullWait::Briefly), "{status:?}");
            }
        }
    }
}
