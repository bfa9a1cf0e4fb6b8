//! What a replica renews for clients that behave in different ways.

use super::*;
use crate::grpc::sdk::{Abilities, Sdk};

const INVISIBLE: Millis = 30_000;

fn attempt(id: &str) -> Attempt {
    let assignment = Assignment { topic: "T".into(), broker: "a".into(), queue_id: 0 };
    Attempt { assignment, id: Some(id.into()), line: Line::default(), repeated_after: 900 }
}

fn over_broken_line(id: &str) -> Attempt {
    let attempt = attempt(id);
    attempt.line.closed.cancel();
    attempt
}

fn held(handle: &str) -> Held {
    Held { handle: handle.into(), topic: "T".into(), group: "G".into() }
}

fn with_delivery(attempt: Attempt) -> Deliveries {
    let mut deliveries = Deliveries::new(INVISIBLE);
    deliveries.delivered(0, attempt, vec![held("m0"), held("m1")]);
    deliveries
}

/// Plays rounds until nothing is held. Returns the time of the last renewal of `m1`, in seconds.
fn renewed_until(mut deliveries: Deliveries, is_connected: bool) -> Millis {
    let mut last = 0;
    for now in (1..).map(|round| round * 10_000) {
        for message in deliveries.due(now, now, is_connected) {
            deliveries.renewed(now, &message);
            last = if message == held("m1") { now } else { last };
        }
        if deliveries.is_empty() {
            break;
        }
    }
    assert!(deliveries.deliveries.is_empty() && deliveries.assignments.is_empty());
    last / 1_000
}

#[test]
fn a_client_that_asks_again_at_once_has_its_messages_wherever_it_goes() {
    for is_connected in [true, false] {
        let first = over_broken_line("first");
        let second = Attempt { line: first.line.clone(), ..attempt("second") };
        let mut deliveries = with_delivery(first);
        assert_eq!(deliveries.asked_again(20, &second), []);
        assert_eq!(renewed_until(deliveries, is_connected), 3 * 3_600 - 10);
    }
}

#[test]
fn a_receive_on_a_new_connection_confirms_nothing_however_soon_it_is_read() {
    let mut deliveries = with_delivery(over_broken_line("first"));
    deliveries.asked_again(0, &attempt("second"));
    assert_eq!(renewed_until(deliveries, true), 0);
}

#[test]
fn an_sdk_that_repeats_a_failed_receive_at_once_does_not_confirm_the_lost_answer() {
    let go = Abilities::of(Sdk { language: "GO", version: "5.1.4", has_tls: false });
    let first = over_broken_line("first");
    let second = Attempt { repeated_after: go.repeats_receive_after, line: first.line.clone(), ..attempt("second") };
    let mut deliveries = with_delivery(first);
    deliveries.asked_again(20, &second);
    assert_eq!(renewed_until(deliveries, true), 0);
}

#[test]
fn a_repeated_attempt_shows_that_the_answer_was_lost() {
    let mut deliveries = with_delivery(attempt("first"));
    assert_eq!(deliveries.asked_again(20, &attempt("first")), [held("m0"), held("m1")]);
    assert_eq!(renewed_until(deliveries, true), 0);
}

#[test]
fn a_pause_after_a_broken_line_ends_the_renewals_until_a_message_is_settled() {
    let doubted = |asked_at| {
        let mut deliveries = with_delivery(over_broken_line("first"));
        assert_eq!(deliveries.asked_again(asked_at, &attempt("second")), []);
        deliveries
    };
    assert_eq!(renewed_until(doubted(1_000), true), 0);
    assert_eq!(renewed_until(doubted(19_000), true), 0, "the line has hung before it broke");
    let mut deliveries = doubted(1_000);
    deliveries.settled(&held("m0"));
    assert_eq!(renewed_until(deliveries, true), 3 * 3_600 - 10);
}

#[test]
fn a_delivery_without_any_evidence_is_renewed_for_a_while_and_only_for_a_connected_client() {
    let mut deliveries = with_delivery(attempt("first"));
    deliveries.asked_again(1_000, &attempt("second"));
    assert_eq!(renewed_until(deliveries, true), 290);
    assert_eq!(renewed_until(with_delivery(attempt("first")), false), 0);
}

/// The receive that has confirmed the delivery went to another replica, and a later one comes here.
#[test]
fn a_delivery_through_a_balancer_is_renewed_although_its_connection_has_closed() {
    let mut balanced = over_broken_line("first");
    balanced.line.calls = std::sync::Arc::new(1.into());
    let mut deliveries = with_delivery(balanced.clone());
    deliveries.asked_again(2_000, &attempt("third"));
    assert_eq!(renewed_until(deliveries, false), 290);
    balanced.line.stream_ended.cancel();
    assert_eq!(renewed_until(with_delivery(balanced), false), 0, "the balancer has restarted");
}

#[test]
fn only_a_client_that_has_stayed_on_its_connection_settles_everything_here() {
    let mut deliveries = with_delivery(attempt("first"));
    deliveries.due(1_000, 1_000, true);
    assert!(!deliveries.may_settle_elsewhere(&held("m0")));
    deliveries.due(2_000, 2_000, false);
    assert!(deliveries.may_settle_elsewhere(&held("m0")));
    deliveries.delivered(2_001 + INVISIBLE, attempt("second"), vec![held("m2")]);
    assert!(!deliveries.may_settle_elsewhere(&held("m2")), "that was long before");
    assert!(with_delivery(over_broken_line("first")).may_settle_elsewhere(&held("m0")));
}

#[test]
fn a_repeated_acknowledgement_is_no_sign_of_another_replica_but_an_unknown_one_is() {
    let mut deliveries = with_delivery(attempt("first"));
    deliveries.begin_settling(100, &held("m0"));
    deliveries.begin_settling(1_100, &held("m0"));
    deliveries.end_settling(&held("m0"));
    deliveries.refused(1_100, &held("m0"));
    assert!(!deliveries.may_settle_elsewhere(&held("m1")));
    deliveries.begin_settling(1_200, &held("from another replica"));
    assert!(deliveries.may_settle_elsewhere(&held("m1")));
}

#[test]
fn a_client_with_a_full_cache_keeps_what_waits_behind_its_older_messages() {
    let mut deliveries = Deliveries::new(INVISIBLE);
    deliveries.delivered(0, attempt("first"), vec![held("m0")]);
    deliveries.asked_again(10, &attempt("second"));
    deliveries.delivered(20, over_broken_line("second"), vec![held("m1")]);
    deliveries.asked_again(2_000, &attempt("third"));
    assert_eq!(renewed_until(deliveries, true), 3 * 3_600);
}
