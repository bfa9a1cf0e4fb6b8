//! Several queues: what is due first, who may pop, and what is passed on.

use super::*;

fn queue(group: &str, queue_id: i32) -> GroupQueue {
    GroupQueue { topic: "T".into(), group: group.into(), queue_id }
}

/// Pops `count` messages that are visible again at `visible_at`.
fn pop(table: &mut PopTable, name: &GroupQueue, count: i64, visible_at: i64) -> Read {
    let read = table.claim(name, Some(0), &PopOrder::Any, usize::MAX, 0);
    if let Read::From(from) = read {
        let wanted: Vec<i64> = (from..from + count).collect();
        table.hand_out(
            name,
            &PopOrder::Any,
            ReadMessages { from, wanted: &wanted, next: from + count, by: None },
            1,
            visible_at,
        );
    }
    read
}

fn ack(table: &mut PopTable, name: &GroupQueue, offset: i64) -> ReceiptOutcome {
    table.ack(name, 0, &[Receipt { offset, pop_time: 1, issuer: Issuer::ThisMaster }])[0]
}

/// The offset and the pops that the table records for a group that had the offset `committed`.
fn record(table: &mut PopTable, name: &GroupQueue, committed: Option<i64>) -> Option<(i64, Option<PopProgress>)> {
    let mut progress = Progress::default();
    committed.inspect(|offset| _ = progress.commit(&name.group, &name.topic, name.queue_id, *offset));
    table.changed.retain(|changed| changed == name);
    table.record(&mut progress);
    let popped = progress.offsets().popped().next().map(|(.., popped)| popped.clone());
    Some((progress.offsets().get(&name.group, &name.topic, name.queue_id)?, popped))
}

#[test]
fn the_longest_due_messages_of_all_queues_come_first() {
    let mut table = PopTable::default();
    for (name, visible_at) in [(queue("G", 0), 300), (queue("G", 1), 100), (queue("H", 0), 200)] {
        assert_eq!(pop(&mut table, &name, 2, visible_at), Read::From(0));
    }
    assert_eq!((table.next_due(), table.due(99, 9)), (Some(100), Due::default()));
    let due = |table: &mut PopTable, now, max| -> Vec<String> {
        let due = table.due(now, max).messages;
        due.iter().map(|it| format!("{}{}:{}", it.queue.group, it.queue.queue_id, it.offset)).collect()
    };
    assert_eq!(due(&mut table, 250, 3), ["G1:0", "G1:1", "H0:0"]);
    assert_eq!(due(&mut table, 250, 3), ["H0:1"]);
    assert_eq!((due(&mut table, 250, 3).len(), table.next_due()), (0, Some(300)));
    // After an acknowledgement the place in the schedule is too early, which does no harm.
    assert_eq!([ack(&mut table, &queue("G", 0), 0), ack(&mut table, &queue("G", 0), 1)], [ReceiptOutcome::Done; 2]);
    assert_eq!((table.due(300, 9), table.next_due()), (Due::default(), None));
}

#[test]
fn what_is_never_due_stops_other_groups_only_until_it_has_expired_or_its_group_is_deleted() {
    let mut table = PopTable::default();
    let [deleted, expired, reset, other] = ["A", "B", "C", "D"].map(|it| queue(it, 0));
    for name in [&deleted, &expired, &reset] {
        assert_eq!(pop(&mut table, name, 30, i64::MAX), Read::From(0));
    }
    assert_eq!(pop(&mut table, &other, 1, 100), Read::Full);
    table.sweep(&deleted, None, 0);
    table.sweep(&expired, Some(0), 25);
    table.sweep(&reset, Some(7), 25);
    assert_eq!(table.in_flight_by_group().into_values().collect::<Vec<_>>(), [5, 30]);
    assert_eq!(record(&mut table, &expired, Some(0)).map(|it| it.0), Some(25));
    assert_eq!(pop(&mut table, &other, 1, 100), Read::From(0));
}

#[test]
fn what_is_acknowledged_before_it_is_handed_out_has_a_limit_for_all_queues() {
    let mut table = PopTable::default();
    let early = |table: &mut PopTable, queue_id| {
        table.ack(&queue("G", queue_id), 0, &[Receipt { offset: 5, pop_time: 1, issuer: Issuer::EarlierMaster }])[0]
    };
    assert!((0..10).all(|it| early(&mut table, it) == ReceiptOutcome::Done));
    assert_eq!(early(&mut table, 10), ReceiptOutcome::Unknown);
    pop(&mut table, &queue("G", 0), 6, 100);
    assert_eq!(early(&mut table, 10), ReceiptOutcome::Done, "the first queue has passed its range");
}

#[test]
fn a_queue_that_is_popped_in_order_becomes_free_once() {
    let mut table = PopTable::default();
    let (name, order) = (queue("G", 0), PopOrder::InOrder { attempt_id: None });
    assert_eq!(table.claim(&name, Some(0), &order, usize::MAX, 0), Read::From(0));
    table.hand_out(&name, &order, ReadMessages { from: 0, wanted: &[0], next: 1, by: None }, 1, 100);
    assert_eq!(table.claim(&name, Some(0), &order, usize::MAX, 50), Read::Blocked);
    assert_eq!(table.due(100, 9), Due { messages: vec![], free: vec![name.clone()] });
    assert_eq!((table.due(100, 9), table.next_due()), (Due::default(), None));
    assert_eq!(table.claim(&name, Some(0), &order, usize::MAX, 100), Read::From(0));
}

/// The last pops of an earlier master are unknown until a consumer names them.
#[test]
fn what_an_earlier_master_has_handed_out_in_order_stays_in_its_queue() {
    let mut table = PopTable::default();
    let (name, order) = (queue("G", 0), PopOrder::InOrder { attempt_id: None });
    let changed = InFlight { pop_time: 1, visible_at: 100, ..InFlight::default() };
    table.keep_order(&name, 0);
    let receipt = Receipt { offset: 0, pop_time: 1, issuer: Issuer::EarlierMaster };
    assert_eq!(table.change(&name, 0, receipt, changed), ReceiptOutcome::Done);
    assert_eq!(table.due(100, 9), Due { messages: vec![], free: vec![name.clone()] });
    assert_eq!(table.claim(&name, Some(0), &order, usize::MAX, 100), Read::From(0));
}

#[test]
fn messages_that_were_popped_in_order_are_copied_when_the_group_wants_any_order() {
    for (max, read) in [(usize::MAX, Read::From(1)), (1, Read::Full)] {
        let mut table = PopTable::default();
        let (name, order) = (queue("G", 0), PopOrder::InOrder { attempt_id: None });
        assert_eq!(table.claim(&name, Some(0), &order, max, 0), Read::From(0));
        table.hand_out(&name, &order, ReadMessages { from: 0, wanted: &[0], next: 1, by: None }, 1, 100);
        assert_eq!((table.due(100, 9).free.len(), table.next_due()), (1, None));
        assert_eq!(table.claim(&name, Some(0), &PopOrder::Any, max, 200), read);
        assert_eq!((table.next_due(), table.due(200, 9).messages.len()), (Some(100), 1), "{read:?}");
    }
}

#[test]
fn messages_in_flight_have_a_limit_that_no_group_passes() {
    let mut table = PopTable::default();
    let names: Vec<_> = (0..9).map(|it| queue("G", it)).collect();
    let popped = names.iter().filter(|it| pop(&mut table, it, 10, 100) != Read::Full).count();
    assert_eq!((popped, table.in_flight, table.queues.len()), (8, MAX_IN_FLIGHT_TOTAL.get(), 8));
    let changed = InFlight { pop_time: 9, visible_at: 900, ..InFlight::default() };
    let of_earlier_master = |offset| Receipt { offset, pop_time: 1, issuer: Issuer::EarlierMaster };
    assert_eq!(table.change(&names[0], 0, of_earlier_master(70), changed), ReceiptOutcome::Unknown);
    assert_eq!(
        table.change(&names[0], 0, of_earlier_master(0), changed),
        ReceiptOutcome::Done,
        "it is in flight already"
    );
    assert_eq!(table.in_flight, MAX_IN_FLIGHT_TOTAL.get());
}

#[test]
fn a_group_that_acknowledges_nothing_does_not_stop_the_others() {
    let mut table = PopTable::default();
    let (greedy, modest) = (queue("G", 0), queue("H", 0));
    while pop(&mut table, &greedy, 10, 100) != Read::Full {}
    assert_eq!(table.in_flight, MAX_IN_FLIGHT.get());
    assert!(matches!(pop(&mut table, &modest, 10, 100), Read::From(_)));
    assert_eq!(table.take_freed(), []);
    for offset in 0..20 {
        assert_eq!(ack(&mut table, &greedy, offset), ReceiptOutcome::Done);
    }
    assert_eq!(table.take_freed(), std::slice::from_ref(&greedy), "once");
    assert!(matches!(pop(&mut table, &greedy, 10, 100), Read::From(_)));
    assert_eq!(table.claim(&greedy, Some(0), &PopOrder::Any, 5, 0), Read::Full, "the configured limit");
}

#[test]
fn progress_is_passed_on_and_idle_queues_take_no_memory() {
    let mut table = PopTable::default();
    let name = queue("G", 0);
    pop(&mut table, &name, 3, 100);
    let (committed, progress) = record(&mut table, &name, Some(0)).expect("known");
    assert_eq!((committed, progress.expect("in flight").next), (0, 3));
    assert!(table.changed.is_empty(), "nothing new");
    let receipts = [0, 2, 1, 1].map(|offset| Receipt { offset, pop_time: 1, issuer: Issuer::ThisMaster });
    assert_eq!(
        table.ack(&name, 0, &receipts),
        [ReceiptOutcome::Done, ReceiptOutcome::Done, ReceiptOutcome::Done, ReceiptOutcome::Late]
    );
    assert_eq!(record(&mut table, &name, Some(0)), Some((3, None)));
    assert!(table.queues.is_empty() && table.in_flight == 0);
    assert_eq!(table.claim(&name, Some(3), &PopOrder::Any, usize::MAX, 0), Read::From(3));
    table.release(&name);
    assert!(table.queues.is_empty(), "the read has found nothing");
    assert_eq!(table.claim(&name, None, &PopOrder::Any, usize::MAX, 0), Read::NoOffset);
}

#[test]
fn an_offset_that_others_commit_wins() {
    let mut table = PopTable::default();
    let name = queue("G", 0);
    pop(&mut table, &name, 3, 100);
    assert_eq!(record(&mut table, &name, Some(7)), Some((7, None)), "a consumer that pulls is further");
    pop(&mut table, &name, 3, 100);
    assert_eq!(table.claim(&name, Some(2), &PopOrder::Any, usize::MAX, 0), Read::From(2), "set back");
    assert_eq!(record(&mut table, &name, None), None, "deleted");
    assert!(table.queues.is_empty() && table.schedule.is_empty());
}

#[test]
fn an_offset_that_is_set_to_the_same_number_counts() {
    let mut table = PopTable::default();
    let name = queue("G", 0);
    pop(&mut table, &name, 3, 100);
    assert_eq!(ack(&mut table, &name, 1), ReceiptOutcome::Done);
    assert_eq!(pop(&mut table, &name, 3, 100), Read::From(3));
    table.reset(&name, 0);
    assert_eq!(pop(&mut table, &name, 3, 100), Read::From(0), "an operator has reset the group");
    assert_eq!(table.claim(&name, None, &PopOrder::Any, usize::MAX, 0), Read::NoOffset);
    assert_eq!(pop(&mut table, &name, 3, 100), Read::From(0), "the group was deleted and created again");
}

#[test]
fn a_skip_ends_what_a_stopped_consumer_has_in_flight() {
    let mut table = PopTable::default();
    pop(&mut table, &queue("G", 0), 3, 100);
    table.reset(&queue("G", 0), 5);
    assert_eq!(table.due(100, 9), Due::default());
    assert!(table.changed.is_empty(), "stored progress would end the reset for consumers that pull");
}

#[test]
fn a_pop_in_order_reads_again_what_is_not_acknowledged() {
    let mut table = PopTable::default();
    let name = queue("G", 0);
    pop(&mut table, &name, 3, 100);
    let next = |order| table.next(&name, &order);
    assert_eq!([PopOrder::Any, PopOrder::InOrder { attempt_id: None }].map(next), [Some(3), Some(0)]);
}

#[test]
fn what_a_rocketmq_master_has_popped_is_due_like_our_own() {
    let mut table = PopTable::restored([]);
    let name = queue("G", 0);
    let message = InFlight { pop_time: 1, visible_at: 100, ..InFlight::default() };
    // That master's offset has run ahead. One message is acknowledged before its records are read.
    let receipt = Receipt { offset: 45, pop_time: 1, issuer: Issuer::EarlierMaster };
    assert_eq!(table.ack(&name, 50, &[receipt]), [ReceiptOutcome::Late]);
    table.take_over(&name, 50, 44, message);
    table.take_over(&name, 50, 45, message);
    table.end_take_over();
    assert_eq!(record(&mut table, &name, Some(50)).map(|it| it.0), Some(44));
    assert_eq!(table.due(100, 9).messages, [DueMessage { queue: name.clone(), offset: 44, message }]);
    assert_eq!(table.claim(&name, Some(44), &PopOrder::Any, usize::MAX, 0), Read::From(50));
}

#[test]
fn a_clock_that_is_set_back_keeps_no_message_invisible() {
    const HOUR: i64 = 3_600_000;
    let mut table = PopTable::default();
    pop(&mut table, &queue("G", 0), 1, 2 * HOUR + 100);
    assert_eq!(table.due(2 * HOUR, 9), Due::default());
    assert_eq!((table.due(HOUR, 9), table.next_due()), (Due::default(), Some(HOUR + 100)));
    assert_eq!(table.due(HOUR + 100, 9).messages.len(), 1);

    // A successor whose clock is an hour behind.
    let message = InFlight { pop_time: 2 * HOUR, visible_at: 2 * HOUR + 100, ..InFlight::default() };
    let in_flight = [catalog::InFlightRun { offset: 0, count: 1, message }].into();
    let progress = PopProgress { next: 1, in_flight, ..PopProgress::default() };
    let mut successor = PopTable::restored([(queue("G", 0), 0, progress)]);
    assert_eq!((successor.due(HOUR, 9), successor.next_due()), (Due::default(), Some(HOUR + 100)));
}

#[test]
fn a_second_successor_does_not_shorten_invisible_times_for_the_same_clock_again() {
    const HOUR: i64 = 3_600_000;
    let mut first = PopQueue::new(0);
    first.take_over(0, InFlight { pop_time: 2 * HOUR, visible_at: 2 * HOUR + 100, ..InFlight::default() });
    first.clock_was_set_back(HOUR);
    let progress = first.take_change(false).expect("a message is in flight").progress;
    let mut second = PopTable::restored([(queue("G", 0), 0, progress)]);
    assert_eq!((second.due(HOUR + 10, 9), second.next_due()), (Due::default(), Some(HOUR + 100)));
}
