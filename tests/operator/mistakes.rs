//! mqadmin does what an operator means, or says what it has left undone.

use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME};
use baton_tests::every_command::{cut_messages, cut_with_properties};
use baton_tests::java::text;
use baton_tests::process::binary;
use baton_tests::{Cluster, ClusterSpec, SECOND, TIMEOUT, queries, wait_until, wire};
use proto::code::{request, response};
use proto::topic::{SCHEDULE_TOPIC, TIMER_TOPIC};
use std::net::SocketAddrV4;
use std::process::Command;
use std::time::SystemTime;

/// Starts one controller and two replicas, of which the first one is master.
fn start() -> Cluster {
    start_with(ClusterSpec::default())
}

fn start_with(spec: ClusterSpec) -> Cluster {
    let mut cluster = Cluster::prepare(&ClusterSpec { controllers: 1, brokers: 2, ..spec });
    cluster.start_in_order();
    cluster.create_topic("orders", 16);
    wait_until("both replicas are registered", TIMEOUT, || {
        queries::route(cluster.nameserver(), "orders", BROKER_SET).is_some_and(|it| it.len() == 2)
    });
    cluster
}

/// Checks the exit status, and returns stdout and stderr.
#[track_caller]
fn ends(cluster: &Cluster, line: &str, status: i32) -> String {
    ends_at(cluster.nameserver(), line, status)
}

#[track_caller]
fn ends_at(nameserver: &str, line: &str, status: i32) -> String {
    let mut command = Command::new(binary("mqadmin"));
    command.args(line.split(' ')).env("NAMESRV_ADDR", nameserver).env_remove("ROCKETMQ_HOME");
    let run = command.output().expect("mqadmin runs");
    assert_eq!(run.status.code(), Some(status), "{line}: {}", text(&run));
    text(&run)
}

#[track_caller]
pub fn says(cluster: &Cluster, line: &str, status: i32, words: &str) {
    let said = ends(cluster, line, status);
    assert!(said.contains(words), "{line}: {said}");
}

#[track_caller]
fn has_no_note(cluster: &Cluster, line: &str) {
    let said = ends(cluster, line, 0);
    assert!(!said.contains("note:"), "{line}: {said}");
}

/// After a recovery, the messages that are not shown would look like lost ones.
#[test]
fn consume_message_says_that_it_stops_at_its_default_count() {
    let cluster = start();
    ends(&cluster, "checkMsgSendRT -t orders -a 100", 0);
    has_no_note(&cluster, "consumeMessage -t orders");
    ends(&cluster, "checkMsgSendRT -t orders -a 100", 0);
    says(&cluster, "consumeMessage -t orders", 0, "stops at 128 messages");
    has_no_note(&cluster, "consumeMessage -t orders -c 128");
}

#[test]
fn a_change_of_configuration_reaches_the_slaves() {
    let cluster = start();
    let replicas_with = |hours: &str| {
        let config = ends(&cluster, &format!("getBrokerConfig -c {CLUSTER_NAME}"), 0);
        config.lines().filter(|it| it.split_whitespace().eq(["fileReservedTime", "=", hours])).count()
    };
    let update = "updateBrokerConfig -k fileReservedTime";
    has_no_note(&cluster, &format!("{update} -v 100 -c {CLUSTER_NAME}"));
    assert_eq!(replicas_with("100"), 2);
    has_no_note(&cluster, &format!("{update} -v 101 -c {CLUSTER_NAME} -a false"));
    assert_eq!(replicas_with("101"), 1);
    for broker in &cluster.brokers {
        says(&cluster, &format!("{update} -v 102 -b {}", broker.address), 0, "keep their fileReservedTime");
    }
    says(&cluster, &format!("wipeWritePerm -b {BROKER_SET}"), 0, "-k brokerPermission -v 4");
}

#[test]
fn a_change_of_configuration_needs_no_slave_and_names_the_one_that_is_down() {
    let mut cluster = start_with(ClusterSpec::default().broker_key("minInSyncReplicas=2"));
    cluster.brokers[1].kill();
    wait_until("the nameserver has only the master", TIMEOUT, || {
        queries::route(cluster.nameserver(), "orders", BROKER_SET).is_some_and(|it| it.len() == 1)
    });
    let down = format!("{} of {BROKER_SET} is down", cluster.brokers[1].address);
    says(&cluster, &format!("updateBrokerConfig -c {CLUSTER_NAME} -k brokerPermission -v 4"), 0, &down);
    says(&cluster, &format!("updateBrokerConfig -c {CLUSTER_NAME} -k brokerIP1 -v h"), 1, "name one with -b");
    let file = std::fs::read_to_string(cluster.brokers[0].config()).expect("readable");
    assert!(file.contains("brokerPermission=4"), "{file}");
    wait_until("the route is read-only", TIMEOUT, || {
        ends(&cluster, "topicRoute -t orders", 0).replace(' ', "").contains("\"perm\":4")
    });
}

/// RocketMQ's `MQAdminExt#deleteTopic` asks all replicas in any order, and stops at the first refusal.
#[test]
fn a_slave_has_its_master_delete_a_topic() {
    let cluster = start();
    for broker in cluster.brokers.iter().rev() {
        let answer = queries::delete_topic(&broker.address, "orders").expect("an answer");
        assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
        assert!(!queries::knows_topic(&cluster.brokers[0].address, "orders"));
    }
}

#[test]
fn a_master_that_hangs_does_not_hide_what_the_others_have() {
    let cluster = start();
    let mut other = cluster.prepare_broker("other", "a-first", &[]);
    other.start();
    wait_until("another set has the topic", TIMEOUT, || {
        queries::create_topic(&other.address, "orders", 1).is_ok_and(|it| it.code == queries::OK)
            && queries::master_address(cluster.nameserver(), "orders", "a-first").is_some()
    });
    ends(&cluster, &format!("createUser -c {CLUSTER_NAME} -u anna -p secret"), 0);
    other.pause();
    says(&cluster, &format!("listUser -c {CLUSTER_NAME}"), 3, "anna");
    let nameserver = cluster.nameserver();
    // Both at once, because the nameserver soon forgets a broker that hangs.
    std::thread::scope(|scope| {
        let progress = scope.spawn(|| ends_at(nameserver, "consumerProgress -g readers -t orders", 3));
        says(&cluster, "topicStatus -t orders", 3, BROKER_SET);
        let said = progress.join().expect("it ends with 3");
        assert!(said.contains(BROKER_SET) && said.contains(&other.address), "{said}");
    });
}

#[test]
fn what_a_master_that_hangs_does_not_tell_is_not_shown_as_zero() {
    let cluster = start();
    let mut other = cluster.prepare_broker("other", "a-first", &[]);
    other.start();
    for topic in ["%RETRY%billing", "%RETRY%mailing", "bills"] {
        wait_until("only another set has the topic", TIMEOUT, || {
            queries::create_topic(&other.address, topic, 1).is_ok_and(|it| it.code == queries::OK)
                && queries::master_address(cluster.nameserver(), topic, "a-first").is_some()
        });
    }
    says(&cluster, "consumerProgress", 0, "OFFLINE");
    other.pause();
    // All at once, because the nameserver soon forgets a broker that hangs.
    std::thread::scope(|scope| {
        let nameserver = cluster.nameserver();
        for (line, row, status) in
            [("consumerProgress", "mailing", 1), ("statsAll -t bills", "bills", 1), ("topicList -c", "orders", 3)]
        {
            scope.spawn(move || {
                let said = ends_at(nameserver, line, status);
                assert!(said.contains("the table is incomplete") && said.contains(row), "{line}: {said}");
                assert!(!said.contains("OFFLINE") && !said.contains("NO_CONSUMER"), "{line}: {said}");
            });
        }
    });
}

/// rmq#1465
#[test]
fn no_queue_that_producers_fill_is_hidden_from_consumers() {
    let cluster = start();
    let all = format!("-c {CLUSTER_NAME}");
    says(&cluster, &format!("updateTopic {all} -t wide -w 16"), 1, "`updateTopic -r 16 -w 16`");
    has_no_note(&cluster, &format!("updateTopic {all} -t wide -r 16 -w 16"));
    let master = &cluster.brokers[cluster.wait_master()].address;
    let sent = wire::call(master, queries::send_request("wide", 9, "unread"), TIMEOUT);
    assert_eq!(sent.expect("the master answers").code, queries::OK);
    cluster.create_group("billing");
    queries::commit_offset(master, "billing", "wide", 0, 0).expect("the master answers");
    says(&cluster, &format!("updateTopic {all} -t wide -w 4 -r 4"), 1, "group billing has not read 1 of the messages");
    queries::commit_offset(master, "billing", "wide", 9, 1).expect("the master answers");
    says(&cluster, &format!("updateTopic {all} -t wide -w 4 -r 4"), 0, "no longer read queue 4 and above");
    says(&cluster, &format!("updateSubGroup {all} -g billing -q 0"), 0, "neither delivered again nor kept");
    wire::call(master, queries::send_request("wide", 0, "unread"), TIMEOUT).expect("the master answers");
    wait_until("the message is visible", TIMEOUT, || queries::queue_end(master, "wide", 0) == Some(1));
    says(&cluster, &format!("deleteSubGroup {all} -g billing"), 0, "had 1 unread messages");
}

#[test]
fn replaced_entries_and_masters_with_other_users_are_named() {
    let cluster = start();
    let (all, anna) = (format!("-c {CLUSTER_NAME}"), format!("-c {CLUSTER_NAME} -s User:anna -d Allow"));
    ends(&cluster, &format!("createUser {all} -u anna -p secret"), 0);
    has_no_note(&cluster, &format!("createAcl {anna} -r Topic:orders -a Pub"));
    has_no_note(&cluster, &format!("createAcl {anna} -r Topic:bills -a Pub"));
    says(&cluster, &format!("createAcl {anna} -r topic:orders -a Sub"), 0, "note: replaces Allow Pub on Topic:orders");
    ends(&cluster, &format!("updateAcl {anna} -r Topic:bills -a Pub -i 10.0.0.1"), 0);
    says(&cluster, &format!("updateAcl {anna} -r Topic:bills -a Pub"), 0, "on Topic:bills from 10.0.0.1");
    says(&cluster, &format!("createAcl {anna} -r Topic:*-test -a Sub"), 1, "only at the end");

    let mut other = cluster.prepare_broker("other", "broker-b", &[]);
    other.start();
    wait_until("another set has a master", TIMEOUT, || {
        queries::create_topic(&other.address, "orders", 1).is_ok_and(|it| it.code == queries::OK)
            && queries::master_address(cluster.nameserver(), "orders", "broker-b").is_some()
    });
    says(&cluster, &format!("listUser {all}"), 0, &format!("note: {} differs from", other.address));
    ends(&cluster, &format!("createUser -b {} -u anna -p secret", other.address), 0);
    has_no_note(&cluster, &format!("listUser {all}"));
    says(&cluster, &format!("listAcl {all}"), 0, "in User:anna");
}

#[test]
fn a_resource_is_deleted_from_the_policies_of_both_types() {
    let cluster = start();
    let anna = format!("-c {CLUSTER_NAME} -s User:anna");
    ends(&cluster, &format!("createUser -c {CLUSTER_NAME} -u anna -p secret"), 0);
    ends(&cluster, &format!("createAcl {anna} -r Topic:orders,Topic:bills -a Pub -d Allow"), 0);
    let entry = r#"{"resource":"Topic:orders","actions":["Sub"],"decision":"Allow"}"#;
    let acl = format!(r#"{{"subject":"User:anna","policies":[{{"policyType":"Default","entries":[{entry}]}}]}}"#);
    let create = proto::remoting::Frame::request(request::AUTH_CREATE_ACL).with_body(acl);
    assert_eq!(wire::call(&cluster.brokers[0].address, create, TIMEOUT).expect("an answer").code, queries::OK);
    ends(&cluster, &format!("deleteAcl {anna} -r Topic:orders"), 0);
    let left = ends(&cluster, &format!("getAcl {anna}"), 0);
    assert!(left.contains("Topic:bills") && !left.contains("Topic:orders"), "{left}");
}

#[test]
fn options_that_are_left_out_keep_their_values() {
    let cluster = start();
    let (topic, group) = (format!("updateTopic -c {CLUSTER_NAME} -t"), format!("updateSubGroup -c {CLUSTER_NAME} -g"));
    says(&cluster, &format!("{topic} orders -p 4 -u true"), 0, "readQueueNums=16, writeQueueNums=16, perm=R--");
    says(&cluster, &format!("{topic} orders -o true"), 0, "orderConf=[broker-a:16]");
    let kept = "readQueueNums=16, writeQueueNums=4, perm=R--, topicFilterType=SINGLE_TAG, topicSysFlag=1, order=true";
    says(&cluster, &format!("{topic} orders -w 4"), 0, kept);
    says(&cluster, "updateOrderConf -t orders -m get", 0, "orderConf=[broker-a:4]");
    says(&cluster, &format!("{topic} new"), 0, "readQueueNums=8, writeQueueNums=8, perm=RW-");

    ends(&cluster, &format!("{group} readers -r 3 -o true --attributes +priority.factor=5"), 0);
    ends(&cluster, &format!("{group} readers -s false"), 0);
    let config = ends(&cluster, "getConsumerConfig -g readers", 0).replace(' ', "");
    for setting in
        ["consumeEnable=false", "retryMaxTimes=3", "consumeMessageOrderly=true", "attributes={priority.factor=5}"]
    {
        assert!(config.contains(setting), "{config}");
    }
}

/// The command that asks for a set's first message, which has offset 0, with the id that this replica would give it.
fn query_first(address: &str) -> String {
    let host: SocketAddrV4 = address.parse().expect("an address");
    format!("queryMsgById -t orders -f UTF-8 -i {:08X}{:08X}{:016X}", host.ip().to_bits(), host.port(), 0)
}

#[test]
fn a_message_that_is_not_confirmed_yet_is_not_called_expired() {
    let mut cluster = start();
    let master = cluster.brokers[0].address.clone();
    let mut producer = wire::Connection::open(&master, TIMEOUT).expect("connected");
    // Without a controller the slave stays in the SyncStateSet.
    cluster.controllers[0].kill();
    cluster.brokers[1].pause();
    producer.send(queries::send_request("orders", 0, "first")).expect("sent");
    wait_until("the master has stored the message", TIMEOUT, || view_first(&master) == Some(response::SYSTEM_BUSY));
    cluster.brokers[1].kill();
    says(&cluster, &query_first(&master), 1, "is not confirmed yet");
}

/// The code of a replica's answer to the question for the message at offset 0.
fn view_first(address: &str) -> Option<i32> {
    let view = proto::remoting::Frame::request(request::VIEW_MESSAGE_BY_ID).with_ext("offset", 0);
    wire::call(address, view, TIMEOUT).ok().map(|it| it.code)
}

#[test]
fn an_offset_id_is_found_whichever_replica_it_names() {
    let cluster = start();
    ends(&cluster, "sendMessage -t orders -p first", 0);
    let new = cluster.switch_to(1).master_address;
    wait_until("the nameserver has the new master", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), "orders", BROKER_SET).as_ref() == Some(&new)
    });
    wait_until("the new master has confirmed the message", TIMEOUT, || view_first(&new) == Some(response::SUCCESS));
    says(&cluster, &query_first(&cluster.brokers[0].address), 0, "first");
    says(&cluster, &query_first("10.0.0.1:10911"), 0, "where no broker is registered; the message at its offset is");

    let mut other = cluster.prepare_broker("other", "broker-b", &[]);
    other.start();
    wait_until("another set has the topic", TIMEOUT, || {
        queries::create_topic(&other.address, "orders", 1).is_ok_and(|it| it.code == queries::OK)
            && queries::master_address(cluster.nameserver(), "orders", "broker-b").is_some()
    });
    ends(&cluster, "sendMessage -t orders -p second -b broker-b -i 0", 0);
    says(&cluster, &query_first(&other.address), 0, "second");
    says(&cluster, &query_first(&cluster.brokers[0].address), 0, "first");
    says(&cluster, &query_first("10.0.0.1:10911"), 1, "several sets have a message at its offset");
}

#[test]
fn a_deletion_says_what_stays_and_what_was_not_there() {
    let cluster = start();
    cluster.create_group("readers");
    ends(&cluster, "resetOffsetByTime -g readers -t orders -s 0", 0);
    let (topic, group) = (format!("deleteTopic -c {CLUSTER_NAME} -t"), format!("deleteSubGroup -c {CLUSTER_NAME} -g"));
    says(&cluster, &format!("{group} readers"), 0, "-r true removes them");
    has_no_note(&cluster, &format!("{group} readers -r true"));
    says(&cluster, &format!("{group} readers"), 0, "there was no group readers");
    let (master, dead) = (&cluster.brokers[0].address, "%DLQ%readers");
    cluster.create_topic(dead, 1);
    assert_eq!(wire::call(master, queries::send_request(dead, 0, "dead"), TIMEOUT).expect("sent").code, queries::OK);
    wait_until("the dead letter is visible", TIMEOUT, || queries::queue_end(master, dead, 0) == Some(1));
    says(&cluster, &format!("{group} readers"), 0, "has dead letters (1)");
    assert!(queries::knows_topic(master, dead));
    says(&cluster, &format!("{topic} orders"), 0, "had 0 unread messages. Until 20");
    says(&cluster, &format!("{topic} orders"), 0, "had topic orders");
    says(&cluster, &format!("un{topic} order"), 1, "keeps a deleted topic order;");
}

#[test]
fn the_retry_topic_of_a_pop_is_not_taken_for_a_group() {
    let cluster = start();
    let (master, retry) = (&cluster.brokers[0].address, "%RETRY%shop_orders");
    cluster.create_group("shop");
    cluster.create_topic(retry, 1);
    assert_eq!(wire::call(master, queries::send_request(retry, 0, "again"), TIMEOUT).expect("sent").code, queries::OK);
    wait_until("the retry topic has a route and a message", TIMEOUT, || {
        queries::master_address(cluster.nameserver(), retry, BROKER_SET).is_some()
            && queries::queue_end(master, retry, 0) == Some(1)
    });
    let (explain, popped) = ("explainConsumer -g shop -t orders", "has popped up to 1 message");
    let delete = format!("deleteSubGroup -c {CLUSTER_NAME} -g shop_orders");
    assert!(!ends(&cluster, "consumerProgress", 0).contains("shop_orders"));
    says(&cluster, &delete, 0, "stays: it may have what group shop has popped from topic orders");
    says(&cluster, explain, 0, popped);

    cluster.create_group("shop_orders");
    says(&cluster, "consumerProgress", 0, "shop_orders");
    assert!(!ends(&cluster, explain, 0).contains(popped));
    says(&cluster, &delete, 0, "Otherwise use deleteTopic");
    assert!(queries::knows_topic(master, retry), "both groups may have messages there");
}

#[test]
fn a_group_that_nobody_knows_and_a_search_that_is_cut_short_get_a_note() {
    let cluster = start();
    cluster.create_group("readers");
    for _ in 0..2 {
        ends(&cluster, "sendMessage -t orders -p body -k same", 0);
    }
    says(&cluster, "consumerProgress -g Readers -t orders", 0, "knows a group Readers");
    has_no_note(&cluster, "consumerProgress -g readers -t orders");
    says(&cluster, "queryMsgByKey -t orders -k same -m 1", 0, "may have more messages");
    has_no_note(&cluster, "queryMsgByKey -t orders -k same");
}

#[test]
fn wrong_values_are_named() {
    let cluster = start();
    let broker = &cluster.brokers[0].address;
    for line in ["brokerStatus -b broker-a", "clusterList -n localhost", "sendMessage -t orders -p x -n localhost"] {
        says(&cluster, line, 2, "is no address: want host:port");
    }
    for command in ["clusterList", "topicList", "topicRoute -t orders"] {
        says(&cluster, &format!("{command} -n {broker}"), 1, "no nameserver, but something else");
    }
    says(&cluster, "topicList --sign-for-brokers", 2, "--sign-for-brokers goes before the command");
    says(&cluster, "updateAclConfig -a anna", 2, "plain_acl.yml");
    says(&cluster, "queryMsgByKey -t orders -k order-2", 1, "no message of topic orders has the key order-2");
    says(&cluster, "queryMsgByOffset -t orders -b broker-a -i 0 -o 7", 1, "has no message 7: it has 0 to 0");
    says(&cluster, "resetOffsetByTime -g readers -t orders -s 1798223799", 2, "13 digits");
    cluster.create_group("readers");
    let reset = format!("resetOffsetByTime -g readers -t orders -s now -b {broker}");
    says(&cluster, &format!("{reset} -q -1 -o 0"), 2, "the number of a queue, from 0");
    says(&cluster, &format!("{reset} -q 0 -o -5"), 2, "an offset, from 0");
    says(&cluster, &format!("{reset} -q 0 -o 1"), 0, "reset consumer offset to 0");
    says(&cluster, &format!("updateSubGroup -b {broker} -g readers -s ture"), 2, "want true or false");
}

#[test]
fn a_cut_message_that_cannot_be_sent_does_not_keep_the_others_back() {
    let cluster = start();
    let part = cut_messages(&cluster.brokers[0].store(), &["deleted", "orders"]);
    let list = format!("truncatedMessages -b {}", cluster.brokers[0].address);
    says(&cluster, &list, 0, &part);
    says(&cluster, &format!("{list} -p {part}"), 0, "7F000001000100000000000000000002");
    let line = format!("{list} -p {part} -s true");
    says(&cluster, &line, 3, "done on 1 of 2 messages");
    says(&cluster, "printMsg -t orders", 0, "BODY: cut");
    says(&cluster, &line, 1, "messages that could not be read or sent: 1");
}

#[test]
fn what_was_cut_first_goes_when_there_is_too_much_of_it() {
    let cluster =
        start_with(ClusterSpec::default().broker_key("maxTruncatedBytes=1").broker_key("cleanResourceInterval=50"));
    let store = cluster.brokers[0].store();
    let older = store.join("truncated").join(cut_messages(&store, &["orders"]));
    let aged = std::fs::File::open(&older).and_then(|it| it.set_modified(SystemTime::now() - 60 * SECOND));
    aged.expect("the folder is ours");
    let newer = cut_messages(&store, &["orders", "orders"]);
    wait_until("the older part is deleted", TIMEOUT, || !older.exists());
    says(&cluster, &format!("truncatedMessages -b {}", cluster.brokers[0].address), 0, &newer);
}

#[test]
fn cut_messages_that_still_waited_wait_again_and_are_sent_once() {
    let cluster = start();
    let in_an_hour = node::clock::wall_ms() + 3_600_000;
    let messages = [
        (SCHEDULE_TOPIC, "DELAY=18|KEYS=waits".to_owned()),
        (TIMER_TOPIC, format!("TIMER_DELAY_MS=1|TIMER_OUT_MS={in_an_hour}|KEYS=waits")),
        (SCHEDULE_TOPIC, "DELAY=1".to_owned()),
        (TIMER_TOPIC, "TIMER_DELAY_SEC=3600|TIMER_OUT_MS=1700003600000".to_owned()),
        ("orders", "DELAY=18|UNIQ_KEY=reused|TAGS=first".to_owned()),
        ("orders", "UNIQ_KEY=reused|TAGS=second".to_owned()),
        (TIMER_TOPIC, "UNIQ_KEY=cancelled|TIMER_OUT_MS=1700003600000".to_owned()),
        (TIMER_TOPIC, "UNIQ_KEY=cancelled|TIMER_OUT_MS=1700003600000|TIMER_DEL_UNIQKEY=cancelled".to_owned()),
    ];
    let messages = messages.map(|(topic, more)| (topic, more + "|REAL_TOPIC=orders|REAL_QID=0|"));
    let part = cut_with_properties(&cluster.brokers[0].store(), messages);
    let run = |line: &str| text(&cluster.mqadmin_by_nameserver(&line.split(' ').collect::<Vec<_>>()));
    let send = format!("truncatedMessages -b {} -p {part} -s true", cluster.brokers[0].address);
    let said = run(&send);
    assert_eq!([" sent ", " recalled "].map(|it| said.matches(it).count()), [6, 2], "{said}");
    wait_until("four are delivered", TIMEOUT, || run("printMsg -t orders").matches("BODY: cut").count() == 4);
    assert!(!run("printMsg -t orders").contains("waits"));
    assert_eq!(run(&send).matches(" stored ").count(), 6);
}

#[test]
fn the_list_of_cut_parts_names_a_replica_that_is_down() {
    let mut cluster = start();
    cluster.brokers[1].kill();
    wait_until("mqadmin names it", TIMEOUT, || {
        let said = text(&cluster.mqadmin_by_nameserver(&["truncatedMessages", "-c", CLUSTER_NAME]));
        said.contains(&format!("{} of {BROKER_SET} is down", cluster.brokers[1].address))
    });
}
