//! What a replica makes of its controllers' answers, and of requests that get none.

use super::*;

#[test]
fn a_heartbeat_finds_no_leader_that_does_not_know_this_process() {
    let is_taken = |lease_mills, registered| {
        is_from_own_leader(&BrokerHeartbeatResponse { lease_mills, registered, ..Default::default() })
    };
    assert!(is_taken(Some(1_000), Some(true)) && is_taken(Some(1_000), None));
    assert!(!is_taken(Some(1_000), Some(false)), "it may lead another group");
    assert!(!is_taken(None, None), "a follower gives no lease");
}

#[test]
fn a_fence_that_was_never_sent_is_not_refused() {
    assert_eq!(
        [ProposalPurpose::Change, ProposalPurpose::Fence].map(never_sent),
        [ProposalOutcome::Refused, ProposalOutcome::Unknown]
    );
}

#[test]
fn a_disk_that_has_failed_for_good_does_not_look_like_new() {
    assert_eq!([0, 1_500, u64::MAX].map(on_the_wire), [0, 1_500, i64::MAX]);
}
