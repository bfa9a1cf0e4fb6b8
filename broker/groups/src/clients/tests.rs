//! Which groups rebalance, and when.

use super::*;
use crate::filter::subscription::SQL92;
use proto::body::SubscriptionData;

fn client(id: &str, seen: Millis) -> Client {
    let principal = Arc::default();
    Client { id: id.into(), address: "127.0.0.1:1".into(), language: "JAVA", version: 513, principal, seen }
}

fn subscription(topic: &str, version: i64) -> SubscriptionData {
    SubscriptionData { topic: topic.into(), sub_string: "*".into(), sub_version: version, ..Default::default() }
}

fn group(topics: &[(&str, i64)]) -> ConsumerData {
    ConsumerData {
        group_name: "G".into(),
        message_model: "CLUSTERING".into(),
        subscription_data_set: topics.iter().map(|(topic, version)| subscription(topic, *version)).collect(),
        ..Default::default()
    }
}

const FULL: HeartbeatForm = HeartbeatForm::Full { fingerprint: 0 };

/// Registers a consumer from a full heartbeat. Names the group if its members are told to look for their queues again.
fn register(table: &mut ClientTable, data: &ConsumerData, connection: ConnectionId, client: Client) -> Option<String> {
    table.register_consumer(data, connection, client, FULL).rebalance
}

#[test]
fn everybody_in_the_group_is_told_of_a_newcomer_and_nobody_of_a_repetition() {
    let mut table = ClientTable::default();
    let first = register(&mut table, &group(&[("T", 1)]), 1, client("a", 0));
    assert_eq!(first, Some("G".into()));
    let second = register(&mut table, &group(&[("T", 1)]), 2, client("b", 0));
    assert_eq!(second, Some("G".into()));
    assert_eq!(table.members("G"), [1, 2]);
    assert_eq!(register(&mut table, &group(&[("T", 1)]), 2, client("b", 5)), None);
    let ids = table.consumers("G").map(|it| it.ids("127.0.0.1:1"));
    assert_eq!(ids, Some(BTreeSet::from(["a".to_owned(), "b".to_owned()])));
}

fn versions(table: &ClientTable, connection: ConnectionId) -> [Option<i64>; 2] {
    let group = table.consumers("G").expect("a group");
    ["T", "U"].map(|topic| group.subscription(connection, topic).map(|it| it.version))
}

#[test]
fn a_heartbeat_replaces_the_subscriptions_unless_it_is_short() {
    let mut table = ClientTable::default();
    register(&mut table, &group(&[("T", 5), ("U", 5)]), 1, client("a", 0));
    assert!(register(&mut table, &group(&[("T", 6)]), 1, client("a", 0)).is_some());
    assert_eq!(versions(&table, 1), [Some(6), None]);

    let mut beat = |connection, form| table.register_consumer(&group(&[("U", 7)]), connection, client("a", 0), form);
    let (full, short) = (HeartbeatForm::Full { fingerprint: 9 }, HeartbeatForm::Short { fingerprint: 9 });
    assert!(!beat(1, full).lacks_subscriptions && !beat(1, short).lacks_subscriptions);
    assert!(beat(1, HeartbeatForm::Short { fingerprint: 8 }).lacks_subscriptions, "it subscribes to something else");
    // The client has connected again. A member with the same fingerprint subscribes alike.
    assert!(!beat(2, short).lacks_subscriptions);
    assert_eq!([versions(&table, 1), versions(&table, 2)], [[None, Some(7)], [None, Some(i64::MAX)]]);
}

/// RocketMQ keeps the newest subscription only, and gives it to all members.
#[test]
fn each_member_has_its_own_subscriptions_and_the_first_difference_is_told() {
    let mut table = ClientTable::default();
    let mut subscribe = |connection, id: &str, tags: &str| {
        let tags_set = tags.split("||").map(str::to_owned).collect();
        let subscription = SubscriptionData { sub_string: tags.into(), tags_set, ..subscription("T", 1) };
        let data = ConsumerData { subscription_data_set: vec![subscription], ..group(&[]) };
        table.register_consumer(&data, connection, client(id, 0), FULL).difference
    };
    assert_eq!([subscribe(1, "a", "A||B"), subscribe(2, "b", "B||A")], [None, None], "the order does not matter");
    let wishes = [("a".into(), Some("A||B".to_owned())), ("c".into(), Some("C".to_owned()))];
    assert_eq!(subscribe(3, "c", "C"), Some(Difference { topic: "T".into(), wishes }));
    assert_eq!(subscribe(4, "d", "C"), None, "told once");
    assert_eq!(table.conflicts().different_subscriptions, ["G"]);
    let group = table.consumers("G").expect("a group");
    let tags = |connection| group.subscription(connection, "T").map(|it| it.to.data.sub_string.as_str());
    assert_eq!([1, 3, 9].map(tags), [Some("A||B"), Some("C"), None], "a stranger may want either");
    [3, 4].into_iter().for_each(|it| drop(table.connection_closed(it)));
    assert_eq!(table.conflicts(), Conflicts::default());
    assert!(table.consumers("G").is_some_and(|it| it.subscription(9, "T").is_some()), "all want the same");
}

#[test]
fn a_client_that_pops_through_several_replicas_is_one_member() {
    let mut table = ClientTable::default();
    let data = ConsumerData { consume_type: "CONSUME_POP".into(), ..group(&[("T", 1)]) };
    for connection in [1, 2, 1] {
        let client = Client { address: format!("replica-{connection}:1").into(), ..client("x", 0) };
        assert_eq!(table.register_consumer(&data, connection, client, FULL).same_id, None);
    }
    assert_eq!(table.conflicts(), Conflicts::default());
    assert_eq!(table.consumers("G").expect("a group").ids("replica-1:1").len(), 1);
}

/// Two containers may both call themselves `172.17.0.1@1`. A client that has connected again looks the same at first.
#[test]
fn live_members_with_the_same_id_get_places_of_their_own() {
    let mut table = ClientTable::default();
    let mut beat = |connection, host: &str| {
        let client = Client { address: format!("{host}:{connection}").into(), ..client("x", 0) };
        table.register_consumer(&group(&[("T", 1)]), connection, client, FULL).same_id.is_some()
    };
    assert!(!beat(1, "h1") && !beat(2, "h1"), "the first connection may be lost");
    assert!(beat(1, "h1"), "it is not");
    assert!(!beat(1, "h1") && beat(3, "h2"), "another host is another client");
    let group = table.consumers("G").expect("a group");
    let index = |client_address| group.ids(client_address).iter().position(|it| it == "x");
    // A slave that passes the query on sees another port.
    let mut indexes = ["h1:1", "h1:2", "h2:3", "h2:77"].map(index);
    assert_eq!(indexes[2], indexes[3]);
    indexes[..3].sort();
    assert_eq!(indexes[..3], [Some(0), Some(1), Some(2)]);
    assert_eq!(table.conflicts().same_client_ids, ["G"]);
    [2, 3].into_iter().for_each(|it| drop(table.connection_closed(it)));
    assert_eq!(table.conflicts(), Conflicts::default());
}

/// After an address has moved to another broker's host, a client reaches that broker by two addresses.
#[test]
fn two_connections_of_one_process_have_one_place() {
    const SUBSCRIBED_AT: i64 = 1_800_000_000_000;
    let places = |versions: [i64; 2]| {
        let mut table = ClientTable::default();
        for connection in [0, 1, 0, 1] {
            let client = Client { address: format!("host:{connection}").into(), ..client("x", 0) };
            table.register_consumer(&group(&[("T", versions[connection as usize])]), connection, client, FULL);
        }
        table.consumers("G").expect("a group").ids("host:0").len()
    };
    assert_eq!(places([SUBSCRIBED_AT, SUBSCRIBED_AT]), 1);
    assert_eq!(places([SUBSCRIBED_AT, SUBSCRIBED_AT + 1]), 2);
}

#[test]
fn a_closed_connection_and_a_silent_client_leave_the_group() {
    let mut table = ClientTable::default();
    for (connection, id) in [(1, "a"), (2, "b"), (3, "c")] {
        register(&mut table, &group(&[("T", 1)]), connection, client(id, connection * 100));
        table.register_producer("P", connection, client(id, connection * 100));
    }
    assert_eq!(table.connection_closed(1), ["G".into()].into());
    assert_eq!(table.expire(201), ["G".into()].into());
    assert_eq!(table.members("G"), [3]);
    assert_eq!(table.count(), (1, 1));
    assert_eq!(table.unregister(3, Some("P"), Some("G")), None, "nobody is left to be told");
    assert!(table.consumers("G").is_none() && table.producer_connection("P").is_none());
}

#[test]
fn broadcasting_consumers_do_not_rebalance() {
    let mut table = ClientTable::default();
    let data = ConsumerData { message_model: "BROADCASTING".into(), ..group(&[("T", 1)]) };
    assert_eq!(register(&mut table, &data, 1, client("a", 0)), None);
}

/// A client may name any producer group.
#[test]
fn a_connection_speaks_for_so_many_groups_and_makes_room_when_it_leaves_them() {
    let mut table = ClientTable::default();
    (0..=MAX_GROUPS).for_each(|it| table.register_producer(&format!("P{it}"), 1, client("a", 0)));
    register(&mut table, &group(&[("T", 1)]), 1, client("a", 0));
    table.register_producer("P", 2, client("b", 9));
    assert_eq!(table.count(), (MAX_GROUPS + 1, 0));
    table.register_producer("P0", 1, client("a", 9));
    assert_eq!(table.unregister(1, Some("P1"), None), None);
    register(&mut table, &group(&[("T", 1)]), 1, client("a", 9));
    assert_eq!(table.count(), (MAX_GROUPS, 1));
    table.expire(5);
    assert_eq!(table.count(), (2, 1));
    table.connection_closed(1);
    table.connection_closed(2);
    assert_eq!(table.memberships, Memberships::default());
}

#[test]
fn thousands_of_connections_in_thousands_of_groups_leave_room_for_ordinary_clients() {
    let mut table = ClientTable::default();
    for connection in 0..6 {
        let name = |it| format!("{connection}-{it}");
        (0..MAX_GROUPS).for_each(|it| table.register_producer(&name(it), connection, client("a", 0)));
    }
    assert_eq!(table.count(), (4 * MAX_GROUPS + 2 * 10, 0));
    (0..6).for_each(|it| drop(table.connection_closed(it)));
    assert_eq!(table.memberships, Memberships::default());
}

/// A client may subscribe to anything, with four megabytes of tags for each group.
#[test]
fn large_subscriptions_have_a_bound_and_ordinary_ones_always_a_place() {
    let mut table = ClientTable::default();
    let named = |name: String, tags: usize| {
        let subscription = SubscriptionData { sub_string: "x".repeat(tags), ..subscription("T", 1) };
        ConsumerData { group_name: name, subscription_data_set: vec![subscription], ..group(&[]) }
    };
    (0..100).for_each(|it| drop(register(&mut table, &named(format!("G{it}"), 1 << 20), 1, client("a", 0))));
    assert_eq!(table.count(), (0, 63));
    assert!(register(&mut table, &named("G0".into(), 1 << 20), 2, client("b", 0)).is_some(), "it is there");
    assert!(register(&mut table, &named("ordinary".into(), 100), 2, client("b", 0)).is_some());
    table.connection_closed(1);
    table.connection_closed(2);
    table.expire(1);
    assert_eq!(table.subscribed.get(), 0);
    table.register_producer(&"P".repeat(MAX_GROUP_BYTES + 1), 1, client("a", 0));
    assert_eq!(table.count(), (0, 0));
}

/// A reply goes to the client that a request names.
#[test]
fn a_client_is_found_by_its_id_as_long_as_it_is_in_a_group() {
    let mut table = ClientTable::default();
    table.register_producer("P", 1, client("a", 0));
    register(&mut table, &group(&[("T", 1)]), 1, client("a", 0));
    table.register_producer("P", 2, client("a", 0));
    table.register_producer("P", 3, client("ab", 0));
    assert_eq!(table.connections_of("a"), [1, 2]);
    table.unregister(1, Some("P"), None);
    assert_eq!(table.connections_of("a"), [1, 2], "it still consumes");
    table.register_producer("P", 2, client("b", 0));
    assert_eq!((table.connections_of("a"), table.connections_of("b")), (vec![1], vec![2]));
    table.connection_closed(1);
    assert!(table.connections_of("a").is_empty());
}

/// Each heartbeat repeats the subscriptions.
#[test]
fn an_expression_is_compiled_once_for_all_heartbeats_that_have_it() {
    let mut table = ClientTable::default();
    let mut subscribe = |expression: &str, version| {
        let subscription = SubscriptionData {
            expression_type: SQL92.into(),
            sub_string: expression.into(),
            ..subscription("T", version)
        };
        let data = ConsumerData { subscription_data_set: vec![subscription], ..group(&[]) };
        register(&mut table, &data, 1, client("a", 0));
        table.consumers("G").and_then(|it| it.filter(1, "T")).expect("a filter")
    };
    let first = subscribe("a = 1", 1);
    assert!(Arc::ptr_eq(&first, &subscribe("a = 1", 2)));
    assert_eq!(subscribe("a = 2", 3).expression, "a = 2");
    register(&mut table, &group(&[("T", 4)]), 1, client("a", 0));
    assert!(table.consumers("G").is_some_and(|it| it.filter(1, "T").is_none()), "it subscribes to tags now");
}

#[test]
fn some_producers_come_from_all_parts_of_a_group() {
    let mut table = ClientTable::default();
    (0..40).for_each(|connection| table.register_producer("P", connection, client("a", 0)));
    let some =
        |max, turn| -> Vec<ConnectionId> { table.some_producers("P", max, turn).into_iter().map(|it| it.0).collect() };
    assert_eq!((some(4, 0), some(4, 13)), (vec![0, 10, 20, 30], vec![13, 23, 33, 3]));
    assert_eq!(some(64, 39)[..2], [39, 0]);
    assert!(table.some_producers("Q", 4, 7).is_empty());
}

#[test]
fn the_producers_of_one_user_do_not_hide_those_of_another() {
    let mut table = ClientTable::default();
    for connection in 0..1_000 {
        let user = if connection == 7 { "orders" } else { "stranger" };
        let request = proto::remoting::Frame::request(0).with_ext(proto::acl::ACCESS_KEY, user);
        let principal = Arc::new(Principal::unauthenticated(&request));
        table.register_producer("P", connection, Client { principal, ..client("a", 0) });
    }
    let producers = table.producer_of_each_user("P");
    let names = Vec::from_iter(producers.iter().map(|(connection, principal)| (*connection, principal.name())));
    assert_eq!(names, [(999, Some("stranger")), (7, Some("orders"))]);
}

#[test]
fn the_filter_of_a_departed_member_counts_as_long_as_that_of_a_silent_one() {
    let mut table = ClientTable::default();
    for (connection, tags) in [(1, "A"), (2, "B")] {
        let subscription = SubscriptionData { sub_string: tags.into(), ..subscription("T", 1) };
        let data = ConsumerData { subscription_data_set: vec![subscription], ..group(&[]) };
        table.register_consumer(&data, connection, client(tags, 1_000 / connection), FULL);
    }
    table.connection_closed(2);
    let mut others_after = |expired_before| {
        table.expire(expired_before);
        let OtherSubscriptions::These(others) = table.other_subscriptions(1, "G", "T") else { panic!("two kinds") };
        others.iter().map(|it| it.data.sub_string.clone()).collect::<String>()
    };
    assert_eq!([others_after(500), others_after(501)], ["B", ""]);
}
