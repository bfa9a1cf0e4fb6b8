//! Pops, acknowledgements, and messages whose time is over, in one queue.

use super::receipts::{Issuer, Receipt, ReceiptOutcome};
use super::*;
use proptest::prelude::*;
use std::collections::BTreeSet;

const IN_ORDER: PopOrder = PopOrder::InOrder { attempt_id: None };
/// How long messages are invisible.
const INVISIBLE: i64 = 100;

fn attempt(id: &str) -> PopOrder {
    PopOrder::InOrder { attempt_id: Some(id.to_owned()) }
}

/// Pops up to `max` messages from a queue that ends at `end`. Returns each offset with its number of earlier
/// deliveries.
fn pop(queue: &mut PopQueue, order: &PopOrder, now: i64, max: i64, end: i64) -> Result<Vec<(i64, i32)>, Claim> {
    match queue.claim(order, now) {
        Claim::From(from) => {
            let next = (from + max).min(end).max(from);
            let wanted: Vec<i64> = (from..next).collect();
            Ok(queue.hand_out(order, ReadMessages { from, wanted: &wanted, next, by: None }, now, now + INVISIBLE))
        }
        refused => Err(refused),
    }
}

fn offsets(popped: Result<Vec<(i64, i32)>, Claim>) -> Vec<i64> {
    popped.expect("not refused").into_iter().map(|it| it.0).collect()
}

fn receipt(offset: i64, pop_time: i64) -> Receipt {
    Receipt { offset, pop_time, issuer: Issuer::ThisMaster }
}

fn of_earlier_master(offset: i64, pop_time: i64) -> Receipt {
    Receipt { issuer: Issuer::EarlierMaster, ..receipt(offset, pop_time) }
}

#[test]
fn the_committed_offset_is_the_lowest_message_that_is_not_done() {
    let mut queue = PopQueue::new(10);
    assert_eq!(offsets(pop(&mut queue, &PopOrder::Any, 1, 4, 16)), [10, 11, 12, 13]);
    for (offset, committed) in [(11, 10), (13, 10), (10, 12), (12, 14)] {
        assert_eq!(queue.ack(receipt(offset, 1)), ReceiptOutcome::Done);
        assert_eq!(queue.committed(), committed, "after {offset}");
    }
    assert!(queue.is_idle() && whole(&queue).is_none());
    assert_eq!(queue.ack(receipt(12, 1)), ReceiptOutcome::Late, "twice");
    assert_eq!(queue.ack(receipt(15, 1)), ReceiptOutcome::Unknown);
}

#[test]
fn a_message_whose_time_is_over_is_done_when_it_is_copied() {
    let mut queue = PopQueue::new(0);
    pop(&mut queue, &PopOrder::Any, 1, 3, 3).expect("free");
    assert_eq!(queue.ack(receipt(1, 1)), ReceiptOutcome::Done);
    assert_eq!((queue.next_due(), queue.take_due(100, 9).len()), (Some(101), 0));
    let due: Vec<i64> = queue.take_due(101, 9).into_iter().map(|it| it.0).collect();
    assert_eq!(due, [0, 2]);
    assert_eq!(queue.ack(receipt(0, 1)), ReceiptOutcome::Late, "its copy is under way");
    queue.copied(0);
    queue.not_copied(2, 300);
    assert_eq!((queue.committed(), queue.next_due()), (2, Some(300)));
    assert_eq!(queue.ack(receipt(2, 1)), ReceiptOutcome::Done, "it is still there");
    assert_eq!(queue.committed(), 3);
}

#[test]
fn a_change_of_the_time_can_be_repeated_and_keeps_the_handle() {
    let mut queue = PopQueue::new(0);
    pop(&mut queue, &PopOrder::Any, 1, 1, 1).expect("free");
    for now in [50, 60] {
        let changed = InFlight { pop_time: now, visible_at: now + 450, ..InFlight::default() };
        assert_eq!(queue.change(receipt(0, 1), changed), ReceiptOutcome::Done);
    }
    assert_eq!((queue.take_due(101, 9), queue.next_due()), (vec![], Some(510)));
    assert_eq!(queue.ack(receipt(0, 1)), ReceiptOutcome::Done);
}

#[test]
fn a_successor_knows_what_is_in_flight_and_takes_the_old_handles() {
    let mut old = PopQueue::new(10);
    pop(&mut old, &PopOrder::Any, 1, 4, 20).expect("free");
    old.ack(receipt(11, 1));
    let progress = whole(&old).expect("three are in flight");
    assert_eq!((progress.next, progress.in_flight.len()), (14, 2));
    // This pop comes too late for the successor.
    pop(&mut old, &PopOrder::Any, 2, 2, 20).expect("free");

    let mut new = PopQueue::restored(progress);
    assert_eq!((new.committed(), new.next(), new.next_due()), (10, 14, Some(101)));
    assert_eq!(new.ack(of_earlier_master(10, 1)), ReceiptOutcome::Done);
    assert_eq!(new.ack(of_earlier_master(15, 2)), ReceiptOutcome::Done, "popped from the old master only");
    assert_eq!(offsets(pop(&mut new, &PopOrder::Any, 3, 4, 20)), [14, 16, 17]);
    assert_eq!(new.committed(), 12);
    assert_eq!(new.ack(of_earlier_master(14, 2)), ReceiptOutcome::Done, "delivered twice, acknowledged once");
}

#[test]
fn an_ordered_queue_waits_for_the_consumer_that_a_successor_has_given_its_messages() {
    let mut queue = PopQueue::new(0);
    assert_eq!(offsets(pop(&mut queue, &attempt("second"), 5, 1, 9)), [0]);
    assert_eq!(queue.ack(of_earlier_master(0, 2)), ReceiptOutcome::Late);
    assert_eq!(pop(&mut queue, &attempt("third"), 6, 1, 9), Err(Claim::Blocked));
    assert_eq!(queue.ack(receipt(0, 5)), ReceiptOutcome::Done);
}

#[test]
fn an_old_handle_does_not_count_for_a_message_that_came_later() {
    for (pop_time, stored, issuer) in [
        (100, None, Issuer::ThisMaster),
        (99, Some(99), Issuer::EarlierMaster),
        (99, Some(100), Issuer::Doubtful),
        (99, None, Issuer::Doubtful),
    ] {
        assert_eq!(Issuer::of(pop_time, 100, || stored), issuer, "{pop_time}, {stored:?}");
    }
    let mut queue = PopQueue::new(0);
    pop(&mut queue, &PopOrder::Any, 5, 1, 9).expect("free");
    let doubtful = |offset, pop_time| Receipt { issuer: Issuer::Doubtful, ..receipt(offset, pop_time) };
    assert_eq!(
        [(1, 4), (0, 4)].map(|it| queue.ack(doubtful(it.0, it.1))),
        [ReceiptOutcome::Unknown, ReceiptOutcome::Late]
    );
    assert_eq!((queue.committed(), queue.next()), (0, 1));
    assert_eq!(queue.ack(doubtful(0, 5)), ReceiptOutcome::Done, "this pop is known");
}

/// As while a service that the consumers need is down.
#[test]
fn thousands_of_failed_messages_do_not_bring_acknowledged_ones_back() {
    let mut queue = PopQueue::new(0);
    pop(&mut queue, &PopOrder::Any, 1, 20_000, 20_000).expect("free");
    (0..20_000).filter(|it| it % 4 != 0).for_each(|it| assert_eq!(queue.ack(receipt(it, 1)), ReceiptOutcome::Done));
    let successor = PopQueue::restored(whole(&queue).expect("a quarter is in flight"));
    assert_eq!((successor.next(), successor.in_flight()), (20_000, 5_000));
}

#[test]
fn a_change_names_only_the_messages_that_it_has_touched() {
    let mut queue = PopQueue::new(0);
    pop(&mut queue, &PopOrder::Any, 1, 1_000, 1_000).expect("free");
    assert_eq!(queue.take_change(true).expect("in flight").touched, None, "the first change is whole");
    [8, 500, 7, 9].into_iter().for_each(|offset| assert_eq!(queue.ack(receipt(offset, 1)), ReceiptOutcome::Done));
    let change = queue.take_change(true).expect("in flight");
    assert_eq!((change.touched, change.progress.in_flight.len()), (Some(vec![7..10, 500..501]), 0));
}

fn whole(queue: &PopQueue) -> Option<PopProgress> {
    queue.clone().take_change(false).map(|change| change.progress)
}

#[test]
fn messages_that_are_popped_in_order_hold_up_those_behind_them() {
    let mut queue = PopQueue::new(0);
    assert_eq!(pop(&mut queue, &IN_ORDER, 1, 2, 9), Ok(vec![(0, 0), (1, 0)]));
    assert_eq!(pop(&mut queue, &IN_ORDER, 2, 2, 9), Err(Claim::Blocked));
    assert_eq!(queue.ack(receipt(0, 1)), ReceiptOutcome::Done);
    assert_eq!((queue.committed(), pop(&mut queue, &IN_ORDER, 3, 2, 9)), (1, Err(Claim::Blocked)));
    assert_eq!(queue.next_due(), Some(101));
    assert_eq!(pop(&mut queue, &IN_ORDER, 101, 2, 9), Ok(vec![(1, 1), (2, 0)]), "again, as the second attempt");
    assert_eq!(queue.ack(receipt(1, 1)), ReceiptOutcome::Late, "it belongs to the second consumer now");
    for offset in [2, 1] {
        assert_eq!(queue.ack(receipt(offset, 101)), ReceiptOutcome::Done);
    }
    assert_eq!(pop(&mut queue, &IN_ORDER, 102, 2, 9), Ok(vec![(3, 0), (4, 0)]));
}

#[test]
fn a_client_that_lost_the_response_gets_the_same_messages_at_once() {
    let mut queue = PopQueue::new(0);
    assert_eq!(pop(&mut queue, &attempt("a"), 1, 2, 9), Ok(vec![(0, 0), (1, 0)]));
    let mut successor = PopQueue::restored(whole(&queue).expect("in flight"));
    for queue in [&mut queue, &mut successor] {
        assert_eq!(pop(queue, &attempt("b"), 2, 2, 9), Err(Claim::Blocked));
        assert_eq!(pop(queue, &attempt("a"), 2, 2, 9), Ok(vec![(0, 0), (1, 0)]), "no further attempt");
        assert_eq!(pop(queue, &attempt("b"), 102, 2, 9), Ok(vec![(0, 1), (1, 1)]));
    }
}

#[test]
fn a_group_that_stops_popping_in_order_gets_its_messages_again() {
    let mut queue = PopQueue::new(0);
    pop(&mut queue, &IN_ORDER, 1, 2, 2).expect("free");
    assert_eq!(offsets(pop(&mut queue, &PopOrder::Any, 2, 2, 2)), Vec::<i64>::new(), "at the end of the queue");
    assert_eq!(queue.take_due(101, 9).len(), 2, "copied to the retry topic");
}

#[test]
fn a_group_follows_the_offset_that_an_operator_sets() {
    let mut queue = PopQueue::new(10);
    pop(&mut queue, &PopOrder::Any, 1, 5, 99).expect("free");
    queue.moved(12);
    assert_eq!((queue.committed(), queue.next(), queue.in_flight()), (12, 12, 0));
    pop(&mut queue, &PopOrder::Any, 1, 3, 99).expect("free");
    // The offset is set back while a pop reads.
    assert_eq!(queue.claim(&PopOrder::Any, 2), Claim::From(15));
    assert_eq!(queue.claim(&PopOrder::Any, 2), Claim::Busy);
    queue.moved(0);
    assert_eq!(
        queue.hand_out(&PopOrder::Any, ReadMessages { from: 15, wanted: &[15], next: 16, by: None }, 2, 102),
        []
    );
    assert_eq!(offsets(pop(&mut queue, &PopOrder::Any, 3, 2, 99)), [0, 1]);
}

#[test]
fn a_queue_that_begins_later_or_ends_earlier_is_followed() {
    let mut queue = PopQueue::new(10);
    pop(&mut queue, &PopOrder::Any, 1, 5, 99).expect("free");
    queue.move_into_bounds(15, 12);
    assert_eq!((queue.next(), queue.in_flight()), (12, 2));
    queue.move_into_bounds(12, 30);
    assert_eq!((queue.next(), queue.committed()), (30, 30));
}

#[derive(Clone, Debug)]
enum Step {
    Pop { max: i64, in_order: bool },
    Ack { which: prop::sample::Index },
    Wait { ms: i64 },
    Copy { confirmed: bool },
    FailOver { with_progress: bool },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (1..6_i64, any::<bool>()).prop_map(|(max, in_order)| Step::Pop { max, in_order }),
        6 => any::<prop::sample::Index>().prop_map(|which| Step::Ack { which }),
        2 => (1..150_i64).prop_map(|ms| Step::Wait { ms }),
        2 => any::<bool>().prop_map(|confirmed| Step::Copy { confirmed }),
        1 => any::<bool>().prop_map(|with_progress| Step::FailOver { with_progress }),
    ];
    prop::collection::vec(step, 1..80)
}

proptest! {
    /// Whatever happens, no message below the committed offset is neither acknowledged nor copied, and all messages are
    /// delivered in the end. A slave that gets only changes knows what is in flight.
    #[test]
    fn no_message_is_forgotten(steps in steps(), period in 1..6_usize) {
        const END: i64 = 40;
        let (mut queue, mut now, mut began) = (PopQueue::new(0), 1, 0);
        let mut done: BTreeSet<i64> = BTreeSet::new();
        let mut handles: Vec<(i64, i64)> = Vec::new();
        let last = [Step::Wait { ms: 1_000 }, Step::Copy { confirmed: true }, Step::Pop { max: END, in_order: false }];
        let finish = last.into_iter().cycle().take(9);
        let mut copy: Option<Box<PopProgress>> = None;
        for (index, step) in steps.into_iter().chain(finish).enumerate() {
            if index % period == 0 {
                copy = queue.take_change(copy.is_some()).and_then(|change| change.applied_to(copy));
                let slave = copy.clone().map_or(PopQueue::new(queue.committed()), |copy| PopQueue::restored(*copy));
                let messages = |queue: &PopQueue| (queue.next, queue.in_flight.clone().take_all(0..END));
                prop_assert_eq!(messages(&slave), messages(&queue));
            }
            match step {
                Step::Pop { max, in_order } => {
                    let order = if in_order { IN_ORDER } else { PopOrder::Any };
                    let popped = pop(&mut queue, &order, now, max, END).unwrap_or_default();
                    handles.extend(popped.into_iter().map(|(offset, _)| (offset, now)));
                }
                Step::Ack { which } if !handles.is_empty() => {
                    let (offset, pop_time) = handles[which.index(handles.len())];
                    let issuer = if pop_time < began { Issuer::EarlierMaster } else { Issuer::ThisMaster };
                    if queue.ack(Receipt { offset, pop_time, issuer }) == ReceiptOutcome::Done {
                        done.insert(offset);
                    }
                }
                Step::Ack { .. } => {}
                Step::Wait { ms } => now += ms,
                Step::Copy { confirmed } if !queue.is_orderly() => {
                    for (offset, _) in queue.take_due(now, 100) {
                        match confirmed {
                            true => {
                                queue.copied(offset);
                                done.insert(offset);
                            }
                            false => queue.not_copied(offset, now + 10),
                        }
                    }
                }
                Step::Copy { .. } => {}
                Step::FailOver { with_progress } => {
                    let committed = queue.committed();
                    queue = match whole(&queue).filter(|_| with_progress) {
                        Some(progress) => PopQueue::restored(progress),
                        None => PopQueue::new(committed),
                    };
                    prop_assert_eq!(queue.committed(), committed);
                    now += 1;
                    began = now;
                }
            }
            let forgotten: Vec<i64> = (0..queue.committed()).filter(|it| !done.contains(it)).collect();
            prop_assert!(forgotten.is_empty(), "{:?} below {}", forgotten, queue.committed());
        }
        prop_assert_eq!(queue.next(), END);
        let in_flight: BTreeSet<i64> = queue.in_flight.runs().flat_map(|it| it.offset..it.offset + it.count).collect();
        prop_assert!((0..END).all(|it| done.contains(&it) || in_flight.contains(&it)));
    }
}
