//! Begins with a healthy group, and changes one thing about it in each test.

use super::*;
use expect_test::{Expect, expect};
use proto::body::ClientConnectionInfo;

/// The time of the last event, in milliseconds since 1970.
const LAST_MS: i64 = 1_700_000_000_007;

fn queue(queue_id: i32, max: i64, next: i64) -> Queue {
    let queue = MessageQueue { broker_name: "broker-a".into(), queue_id, topic: "orders".into() };
    let stored_ms = if max > 0 { LAST_MS } else { 0 };
    Queue { queue, min: 0, max, next, stored_ms, tags: (0..max).map(|_| Some("TagA".to_owned())).collect() }
}

fn member(client_id: &str, queues: &[i32], cached_msg_count: i64) -> Member {
    let state =
        ProcessQueueInfo { locked: true, cached_msg_count, last_consume_timestamp: LAST_MS, ..Default::default() };
    let queues = queues.iter().map(|it| (queue(*it, 0, 0).queue, state.clone())).collect();
    let subscriptions = vec![subscription("orders", "*")];
    Member { client_id: client_id.into(), queues: Some(queues), subscriptions, ..Member::default() }
}

fn subscription(topic: &str, tags: &str) -> SubscriptionData {
    let tags_set = tags.split(" || ").filter(|it| *it != "*").map(str::to_owned).collect();
    SubscriptionData { topic: topic.into(), sub_string: tags.into(), tags_set, ..Default::default() }
}

/// Returns a group with one consumer, two queues and seven messages to consume.
fn healthy() -> Facts {
    let connection = ConsumerConnection {
        connection_set: vec![ClientConnectionInfo { client_id: "10.0.0.7@1".into(), ..Default::default() }],
        message_model: Some("CLUSTERING".into()),
        subscription_table: [("orders".to_owned(), subscription("orders", "*"))].into(),
        ..Default::default()
    };
    Facts {
        now_ms: LAST_MS + 3_600_000,
        group: "billing".into(),
        topic: "orders".into(),
        sets: vec![Set {
            name: "broker-a".into(),
            address: "10.0.0.1:10911".into(),
            has_master: true,
            waits_for_replica: false,
            perm: 6,
            read_queues: 2,
        }],
        is_known: true,
        connection: Some(connection),
        members: vec![member("10.0.0.7@1", &[0, 1], 0)],
        queues: vec![queue(0, 12, 5), queue(1, 3, 3)],
        readers: ["billing".to_owned(), "audit".to_owned()].into(),
        ..Facts::default()
    }
}

#[track_caller]
fn check(change: impl FnOnce(&mut Facts), expect: Expect) {
    let mut facts = healthy();
    change(&mut facts);
    let text = facts.text(&TimeZone::UTC);
    let reasons = text.split("\nbroker set").next().unwrap_or_default();
    expect.assert_eq(reasons);
}

fn subscribe(facts: &mut Facts, tags: &str) {
    let connection = facts.connection.as_mut().expect("a connection");
    connection.subscription_table.insert("orders".into(), subscription("orders", tags));
    facts.members.iter_mut().for_each(|it| it.subscriptions = vec![subscription("orders", tags)]);
}

#[test]
fn a_group_that_reads_is_shown_with_its_queues() {
    expect![[r#"
        Group billing reads topic orders: 7 messages behind now.
          Its rate is not known yet: ask again in 15 s.

        broker set                       queue        first         next      waiting  read by
        broker-a                             0            0            5            7  10.0.0.7@1
        broker-a                             1            0            3            0  10.0.0.7@1
    "#]]
    .assert_eq(&healthy().text(&TimeZone::UTC));
}

#[test]
fn nobody_is_connected() {
    check(
        |it| it.connection = None,
        expect![[r#"
        Nobody is connected as consumer group billing.
          Start the application, and check that its host reaches 10.0.0.1:10911.
    "#]],
    );
    check(
        |it| {
            it.connection = None;
            it.is_known = false;
        },
        expect![[r#"
            No consumer has ever connected as group billing.
              Check the name, also its case. With a namespace it is NAMESPACE%billing. Groups that read orders: audit, billing. With access control, the brokers' logs name the clients that they refuse.
        "#]],
    );
}

#[test]
fn the_set_has_no_master_or_the_topic_may_not_be_read() {
    check(
        |it| it.sets[0].has_master = false,
        expect![[r#"
        Broker set broker-a has no master: nobody can write to it, so nothing new arrives.
          `mqadmin explain -a CONTROLLERS -b broker-a` says why. Without controllers, start its master again.
    "#]],
    );
    check(
        |it| it.sets[0].perm = 2,
        expect![[r#"
        Topic orders may not be read on broker-a (perm -W-).
          `mqadmin updateTopic -b 10.0.0.1:10911 -t orders -p 6` allows it.
    "#]],
    );
}

#[test]
fn producers_have_more_queues_than_consumers() {
    check(
        |it| it.sets[0].read_queues = 1,
        expect![[r#"
            Group billing reads topic orders: 7 messages behind now.
              Its rate is not known yet: ask again in 15 s.
        "#]],
    );
    check(
        |it| it.queues.extend([queue(2, 4, 0), queue(3, 1, 0)]),
        expect![[r#"
            5 messages are in queues that nobody may read: queues 2, 3 of broker-a.
              The topic has 2 read queues there. `mqadmin updateTopic -b 10.0.0.1:10911 -t orders -r 4` lets consumers read all.
        "#]],
    );
}

#[test]
fn the_group_is_switched_off() {
    check(
        |it| it.is_disabled = true,
        expect![[r#"
        Group billing is switched off (consumeEnable=false).
          `mqadmin updateSubGroup -c CLUSTER -g billing -s true` switches it on.
    "#]],
    );
}

#[test]
fn another_topic_is_subscribed_to() {
    check(
        |it| it.topic = "Orders".into(),
        expect![[r#"
        Group billing is connected, and does not subscribe to topic Orders.
          It subscribes to orders. All members of a group have to subscribe to the same topics.
    "#]],
    );
}

/// Adds a member with these subscriptions. The broker has the ones of the last heartbeat, which was this member's.
fn join(facts: &mut Facts, subscriptions: Vec<SubscriptionData>) {
    let connection = facts.connection.as_mut().expect("a connection");
    connection.subscription_table = subscriptions.iter().map(|it| (it.topic.clone(), it.clone())).collect();
    facts.members.push(Member { subscriptions, ..member("10.0.0.8@1", &[1], 0) });
}

#[test]
fn members_have_different_subscriptions() {
    check(
        |it| join(it, vec![subscription("payments", "*")]),
        expect![[r#"
            Members of group billing want different messages of topic orders: `*` (10.0.0.7@1), nothing (10.0.0.8@1).
              The queues that fall to a member without this topic are not read. Give all members the same subscriptions, or use several groups.
        "#]],
    );
    check(
        |it| {
            subscribe(it, "TagA || TagB");
            join(it, vec![subscription("orders", "TagC")]);
            it.queues = vec![queue(0, 12, 12)];
        },
        expect![[r#"
            Members of group billing want different messages of topic orders: `TagC` (10.0.0.8@1), `TagA || TagB` (10.0.0.7@1).
              A queue stands still at the first message that only another member wants. Give all members the same subscriptions, or use several groups.
        "#]],
    );
    check(
        |it| {
            subscribe(it, "TagA || TagB");
            join(it, vec![subscription("orders", "TagB || TagA"), subscription("payments", "*")]);
        },
        expect![[r#"
            Group billing reads topic orders: 7 messages behind now.
              Its rate is not known yet: ask again in 15 s.
        "#]],
    );
}

#[test]
fn tags_match_nothing_although_all_is_read() {
    check(
        |it| {
            subscribe(it, "TagB || TagC");
            it.queues = vec![queue(0, 12, 12)];
        },
        expect![[r#"
            None of the newest 12 messages has a tag that the group wants (`TagB || TagC`).
              They have TagA: 12. Tags are case-sensitive, and `||` separates them.
        "#]],
    );
    check(
        |it| subscribe(it, "TagA || TagC"),
        expect![[r#"
        Group billing reads topic orders: 7 messages behind now.
          Its rate is not known yet: ask again in 15 s.
    "#]],
    );
}

#[test]
fn there_is_nothing_to_read() {
    check(
        |it| it.queues = vec![queue(0, 0, 0)],
        expect![[r#"
        Topic orders has no messages.
          `mqadmin sendMessage -t orders -p hello` sends one. Delayed and uncommitted ones come later.
    "#]],
    );
    check(
        |it| it.queues = vec![queue(0, 12, 12)],
        expect![[r#"
        Group billing has nothing left to read: the newest message was stored at 2023-11-14 22:13:20.
          A new group may skip what was there before it (CONSUME_FROM_LAST_OFFSET). `mqadmin resetOffsetByTime -g billing -t orders -s 0` lets it read everything again.
    "#]],
    );
}

#[test]
fn other_members_have_the_queues() {
    check(
        |it| it.members.push(member("10.0.0.8@1", &[], 0)),
        expect![[r#"
        Other members of the group have all queues; without one: 10.0.0.8@1.
          2 consumers share 2 queues. `mqadmin updateTopic … -r N -w N` makes more.
    "#]],
    );
    check(
        |it| it.members[0] = member("10.0.0.7@1", &[1], 0),
        expect![[r#"
            No consumer has queue 0 of broker-a; waiting there: 7 messages.
              Consumers share the queues anew within 20 s, unless suspended; if this stays, start them again.
        "#]],
    );
    let nobody_has_any = |it: &mut Facts| {
        it.queues = vec![queue(0, 12, 5), queue(1, 3, 0)];
        it.members.clear();
    };
    check(
        nobody_has_any,
        expect![[r#"
            No consumer has queues 0, 1 of broker-a; waiting there: 10 messages.
              Consumers share the queues anew within 20 s, unless suspended; if this stays, start them again.
        "#]],
    );
}

#[test]
fn a_consumer_whose_threads_are_busy_with_one_queue_is_slow_and_does_not_hang() {
    let is_slow = |facts: &mut Facts| {
        facts.queues = vec![queue(0, 800, 300), queue(1, 800, 0)];
        facts.members[0] = member("10.0.0.7@1", &[0, 1], 500);
        let queues = facts.members[0].queues.as_mut().expect("queues");
        (queues[0].1.last_consume_timestamp, queues[1].1.last_consume_timestamp) =
            (facts.now_ms, facts.now_ms - 25_000);
        let sample = |at: i64| FlowSample { at_ms: at * 5_000, written: 1_600, consumed: at * 100, is_offline: false };
        facts.flow = (0..4).map(sample).collect();
    };
    check(
        is_slow,
        expect![[r#"
            Group billing reads topic orders: 1300 messages behind now. Each second 0 arrive, and 20 are consumed.
              At these rates the backlog is gone in 65 s.
        "#]],
    );
    let hangs_in_one = |facts: &mut Facts| {
        is_slow(facts);
        facts.members[0].queues.as_mut().expect("queues")[1].1.last_consume_timestamp = LAST_MS;
    };
    check(
        hangs_in_one,
        expect![[r#"
        Consumer 10.0.0.7@1 has fetched 500 messages from queue 1 of broker-a, and does not finish.
          Its application hangs: it was last given one at 2023-11-14 22:13:20. Take a thread dump.
        Also: Group billing reads topic orders: 1300 messages behind now. Each second 0 arrive, and 20 are consumed.
          At these rates the backlog is gone in 65 s.
    "#]],
    );
}

#[test]
fn the_application_hangs() {
    check(
        |it| it.members[0] = member("10.0.0.7@1", &[0, 1], 7),
        expect![[r#"
        Consumer 10.0.0.7@1 has fetched 7 messages from queue 0 of broker-a, and does not finish.
          Its application hangs: it was last given one at 2023-11-14 22:13:20. Take a thread dump.
    "#]],
    );
    let both_wait = |it: &mut Facts| {
        it.queues = vec![queue(0, 12, 5), queue(1, 3, 0)];
        it.members[0] = member("10.0.0.7@1", &[0, 1], 3);
    };
    check(
        both_wait,
        expect![[r#"
        Consumer 10.0.0.7@1 has fetched 6 messages from queues 0, 1 of broker-a, and does not finish.
          Its application hangs: it was last given one at 2023-11-14 22:13:20. Take a thread dump.
    "#]],
    );
    let is_at_work = |it: &mut Facts| {
        both_wait(it);
        it.now_ms = LAST_MS + 1_000;
    };
    check(
        is_at_work,
        expect![[r#"
        Group billing reads topic orders: 10 messages behind now.
          Its rate is not known yet: ask again in 15 s.
    "#]],
    );
}

#[test]
fn a_go_client_may_wait_for_an_offset() {
    for language in ["GO", "JAVA"] {
        let mut facts = Facts { queues: vec![queue(0, 12, 0)], members: vec![member("a", &[], 0)], ..healthy() };
        let client = proto::body::ClientConnectionInfo { language: language.into(), ..Default::default() };
        facts.connection.as_mut().expect("connected").connection_set = [client].into();
        assert_eq!(facts.text(&TimeZone::UTC).contains("Use 2.1.2"), language == "GO");
    }
}

#[test]
fn a_client_that_does_not_answer_is_no_reason() {
    let mut facts = healthy();
    facts.members[0].queues = None;
    let text = facts.text(&TimeZone::UTC);
    assert!(text.contains("not known") && !text.contains("No consumer has"), "{text}");
}

#[test]
fn a_consumer_that_has_just_started_has_no_queue() {
    let starts = |it: &mut Facts| it.members[0] = member("10.0.0.7@1", &[], 0);
    check(
        starts,
        expect![[r#"
            No consumer has queue 0 of broker-a; waiting there: 7 messages.
              Consumers share the queues anew within 20 s, unless suspended; if this stays, start them again.
        "#]],
    );
    check(
        |it| {
            starts(it);
            it.members.push(member("10.0.0.8@1", &[0, 1], 0));
            it.connection.as_mut().expect("connected").message_model = Some("BROADCASTING".into());
        },
        expect![[r#"
            Group billing broadcasts: each consumer keeps its own progress, and brokers do not know it.
              Look at the log of the consumer that gets nothing.
            Also: Without a queue until now: 10.0.0.7@1.
              A consumer takes its queues within 20 s of its start; if this stays, its log says why.
        "#]],
    );
}

#[test]
fn broadcasts_are_not_known_to_brokers() {
    check(
        |it| it.connection.as_mut().expect("connected").message_model = Some("BROADCASTING".into()),
        expect![[r#"
        Group billing broadcasts: each consumer keeps its own progress, and brokers do not know it.
          Look at the log of the consumer that gets nothing.
    "#]],
    );
}

#[test]
fn the_group_may_not_broadcast() {
    check(
        |it| {
            it.may_not_broadcast = true;
            it.connection.as_mut().expect("connected").message_model = Some("BROADCASTING".into());
        },
        expect![[r#"
            Group billing may not broadcast (consumeBroadcastEnable=false).
              `mqadmin updateSubGroup -c CLUSTER -g billing -d true` allows it.
            Also: Group billing broadcasts: each consumer keeps its own progress, and brokers do not know it.
              Look at the log of the consumer that gets nothing.
        "#]],
    );
}

#[test]
fn messages_failed() {
    check(
        |it| {
            it.queues = vec![queue(0, 12, 12)];
            (it.failed, it.dead) = (2, 1);
        },
        expect![[r#"
            2 messages failed in the application, to come again after a delay.
              The application's log says why it did not answer CONSUME_SUCCESS.
            Also: 1 message failed too often, to be delivered no more.
              `mqadmin consumeMessage -t %DLQ%billing` shows them.
        "#]],
    );
}

#[test]
fn a_consumer_that_pops_and_acknowledges_nothing_is_not_called_healthy() {
    let text = Facts { unacknowledged: 34, ..of_an_sdk() }.text(&TimeZone::UTC);
    assert!(text.starts_with("The group has popped up to 34 messages and not acknowledged in time."), "{text}");
}

#[test]
fn a_consumer_that_pops_needs_no_queue_of_its_own() {
    let idle = || Facts { members: vec![member("10.0.0.7@1", &[], 0)], ..healthy() };
    let (mut by_table, mut by_type) = (idle(), idle());
    by_table.members[0].popped = vec![queue(-1, 0, 0).queue];
    by_type.connection.as_mut().expect("a connection").consume_type = Some("CONSUME_POP".into());
    for mut facts in [by_table, by_type] {
        for (next, verdict) in [(5, "Group billing reads topic orders"), (12, "Group billing has nothing left")] {
            facts.queues[0].next = next;
            let text = facts.text(&TimeZone::UTC);
            assert!(text.starts_with(verdict) && text.matches("members that pop").count() == 2, "{text}");
        }
    }
}

#[test]
fn an_orderly_consumer_may_fail_or_hang_at_one_message() {
    let working_on = |count| {
        move |facts: &mut Facts| {
            for (_, state) in facts.members[0].queues.iter_mut().flatten() {
                state.transaction_msg_count = count;
            }
            facts.members[0].is_orderly = true;
        }
    };
    check(
        working_on(0),
        expect![[r#"
        Group billing consumes topic orders in order: 7 messages behind now.
          Run this again in 10 s. If `next` of a queue stays, the application fails at that message, which blocks the queue. See its log, and `mqadmin queryMsgByOffset -t orders -b SET -i QUEUE -o NEXT`.
    "#]],
    );
    check(
        working_on(1),
        expect![[r#"
        Consumer 10.0.0.7@1 has fetched 1 message from queue 0 of broker-a, and does not finish.
          Its application hangs: it was last given one at 2023-11-14 22:13:20. Take a thread dump.
    "#]],
    );
}

/// Returns [`healthy`] with a consumer that pops, in a group with the default settings.
fn of_an_sdk() -> Facts {
    let mut facts = Facts { members: vec![member("sdk@1", &[], 0)], ..healthy() };
    facts.connection.as_mut().expect("a connection").consume_type = Some("CONSUME_POP".into());
    facts.settings.insert("broker-a".into(), SubscriptionGroupConfig::default());
    facts
}

#[test]
fn a_group_that_pops_a_fifo_topic_has_its_order() {
    let pulled = Facts { is_fifo: true, settings: of_an_sdk().settings, ..healthy() };
    assert!(pulled.text(&TimeZone::UTC).starts_with("Group billing reads topic orders"));
    let popped_in_order = Facts { is_fifo: true, ..of_an_sdk() };
    assert!(popped_in_order.text(&TimeZone::UTC).starts_with("Group billing consumes topic orders in order"));
}

#[test]
fn a_listener_of_an_sdk_that_hangs_is_named() {
    let verdict = |oldest_ms| {
        let mut facts = of_an_sdk();
        facts.members[0].held = Held { messages: 7, oldest_ms };
        facts.text(&TimeZone::UTC)
    };
    assert!(verdict(90_000).starts_with("Consumer sdk@1 holds 7 messages, and has not finished the oldest in 90 s."));
    assert!(verdict(900).starts_with("Group billing reads topic orders"));
}

#[test]
fn a_lite_group_is_shown_with_its_lite_topics() {
    let lite = |name: &str, next| {
        let queue = MessageQueue { broker_name: "broker-a".into(), queue_id: 0, topic: format!("%LMQ%$orders${name}") };
        Queue { queue, max: 3, next, ..Queue::default() }
    };
    let attributes = [("lite.bind.topic".to_owned(), "orders".to_owned())].into();
    let settings = [("broker-a".into(), SubscriptionGroupConfig { attributes, ..Default::default() })].into();
    let mut facts = Facts { settings, queues: vec![lite("done", 3)], ..of_an_sdk() };
    assert!(
        facts.text(&TimeZone::UTC).starts_with("Group billing has nothing left to read in 1 lite topic of orders.")
    );
    facts.queues.push(lite("open", 1));
    expect![[r#"
        Group billing reads 2 lite topics of orders: 2 messages behind now.
          Run this again in 10 s. If `next` of a lite topic stays, the application fails at that message, or no client subscribes to it any more.

        broker set                               next      waiting  lite topic
        broker-a                                    1            2  open
    "#]]
    .assert_eq(&facts.text(&TimeZone::UTC));
}
