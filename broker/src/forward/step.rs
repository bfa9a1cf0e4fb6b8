//! Decides the next step of a request that only the master can serve. Pure.

use super::line::Ahead;
use forwarding::ForwardRefusal;
use proto::Epoch;

/// What this replica's role says about writes. Each role has the newest master epoch that the replica knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// This replica is the master.
    Here,
    /// It is the master, but a planned change holds its appends (S10).
    Draining,
    /// It takes no writes any more, and has not published its next role.
    Closed,
    /// It is the master, and its process stops without a successor.
    Stopping,
    /// Another replica is the master, or none is.
    Elsewhere,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Execute,
    Relay,
    /// Wait for earlier requests of the connection. They have deadlines of their own.
    Queue,
    /// Wait until this replica's role has changed, or it takes writes again.
    AwaitRole,
    Refuse(ForwardRefusal),
}

/// `hop` is the epoch that the request names, if a relay has passed it on. Such a request makes no second hop, and is
/// executed at that epoch or never.
pub fn next(location: Location, epoch: Epoch, hop: Option<Epoch>, ahead: Ahead) -> Step {
    match (location, hop) {
        _ if ahead.waiting => Step::Queue,
        // The relay knows of an election, and this replica will soon hear of it.
        (_, Some(named)) if named > epoch => Step::AwaitRole,
        (Location::Here, Some(named)) if named == epoch => Step::Execute,
        (Location::Draining, Some(named)) if named == epoch => Step::AwaitRole,
        (_, Some(_)) => Step::Refuse(ForwardRefusal::NotMaster),
        (Location::Stopping, None) => Step::Refuse(ForwardRefusal::ShuttingDown),
        (Location::Draining | Location::Closed, None) => Step::AwaitRole,
        // The earlier requests are about to be waiting again, and go first.
        (Location::Here, None) if ahead.relayed => Step::Queue,
        (Location::Elsewhere, None) if ahead.unconfirmed => Step::Queue,
        (Location::Here, None) => Step::Execute,
        (Location::Elsewhere, None) => Step::Relay,
    }
}

#[cfg(test)]
mod tests {
    use super::Location::*;
    use super::Step::*;
    use super::*;

    const LOCATIONS: [Location; 5] = [Here, Draining, Closed, Stopping, Elsewhere];
    const EPOCH: Epoch = Epoch(4);

    fn steps(hop: Option<Epoch>, ahead: Ahead) -> [Step; 5] {
        LOCATIONS.map(|location| next(location, EPOCH, hop, ahead))
    }

    #[test]
    fn what_a_relay_has_passed_on_is_executed_at_its_epoch_or_never() {
        let (first, back) = (Ahead::default(), Refuse(ForwardRefusal::NotMaster));
        assert_eq!(steps(Some(Epoch(3)), first), [back; 5]);
        assert_eq!(steps(Some(EPOCH), first), [Execute, AwaitRole, back, back, back]);
        assert_eq!(steps(Some(Epoch(5)), first), [AwaitRole; 5]);
    }

    #[test]
    fn a_request_overtakes_none_that_may_have_to_go_first() {
        let (first, stopping) = (Ahead::default(), Refuse(ForwardRefusal::ShuttingDown));
        assert_eq!(steps(None, first), [Execute, AwaitRole, AwaitRole, stopping, Relay]);
        assert_eq!(steps(None, Ahead { relayed: true, ..first }), [Queue, AwaitRole, AwaitRole, stopping, Relay]);
        assert_eq!(steps(None, Ahead { unconfirmed: true, ..first }), [Execute, AwaitRole, AwaitRole, stopping, Queue]);
        for hop in [None, Some(Epoch(3)), Some(EPOCH)] {
            assert_eq!(steps(hop, Ahead { waiting: true, ..first }), [Queue; 5]);
        }
    }
}
