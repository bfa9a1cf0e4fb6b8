//! A new master has the topics and consumer offsets of the old one (S13).

use baton_tests::cluster::{CLUSTER_NAME, Node};
use baton_tests::wire::call;
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_for, wait_until};
use std::time::Duration;

#[test]
fn a_topic_created_just_before_the_kill_is_on_the_successor() {
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    for round in 0..3 {
        let before = cluster.wait_whole();
        let master = cluster.wait_master();
        let topic = format!("created-in-round-{round}");
        let answer = queries::create_topic(&cluster.brokers[master].address, &topic, 3).expect("the master answers");
        cluster.brokers[master].kill();
        assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
        let after = cluster.wait_master_after(before.master_epoch);
        // Brokers do not create topics by themselves here (`autoCreateTopicEnable=false`), so only a known topic is
        // accepted.
        let sent = wait_for("the successor accepts a send to the topic", TIMEOUT, || {
            let request = queries::send_request(&topic, 2, "first");
            let answer = baton_tests::wire::call(&after.master_address, request, Duration::from_secs(5)).ok()?;
            (answer.code != 14).then_some(answer)
        });
        assert_eq!(sent.code, queries::OK, "{:?}", sent.remark);
        wait_for("the nameserver routes the topic to the successor", TIMEOUT, || {
            queries::master_address(cluster.nameserver(), &topic, "broker-a").filter(|it| *it == after.master_address)
        });
        cluster.brokers[master].start();
    }
}

#[test]
fn a_successor_takes_no_message_for_a_topic_that_another_member_lacks() {
    // The member that cannot write its topics is needed, so it stays in the SyncStateSet.
    let cluster = Cluster::start(ClusterSpec::one_controller().broker_key("minInSyncReplicas=3"));
    cluster.create_topic("old", 1);
    let before = cluster.wait_whole();
    let master = cluster.wait_master();
    let [successor, lacking] = [1, 2].map(|step| (master + step) % 3);
    let is_acknowledged = |broker: &Node, topic: &str| {
        call(&broker.address, queries::send_request(topic, 0, "body"), TIMEOUT)
            .is_ok_and(|sent| sent.code == queries::OK)
    };
    wait_until("the old topic has a message", TIMEOUT, || is_acknowledged(&cluster.brokers[master], "old"));
    let obstacle = cluster.brokers[lacking].store().join("config/topics.json.bak.tmp");
    wait_until("a slave cannot write its topics", TIMEOUT, || std::fs::create_dir(&obstacle).is_ok());
    let created = queries::create_topic(&cluster.brokers[master].address, "new", 1);
    assert!(!created.is_ok_and(|answer| answer.code == queries::OK));

    cluster.switch_to(successor);
    cluster.wait_master_after(before.master_epoch);
    let successor = &cluster.brokers[successor];
    wait_until("sends to the old topic go on", TIMEOUT, || is_acknowledged(successor, "old"));
    assert!(!is_acknowledged(successor, "new"), "the next master could lack this topic");
    std::fs::remove_dir(obstacle).expect("the obstacle");
    wait_until("all members have the new topic", TIMEOUT, || is_acknowledged(successor, "new"));
}

#[test]
fn a_topic_that_is_only_in_journals_survives_the_kill_of_all_replicas_and_a_stop_folds_them() {
    // Journals are folded at this interval.
    let mut cluster = Cluster::start(ClusterSpec::one_controller().broker_key("flushConsumerOffsetInterval=600000"));
    let many: Vec<_> = (0..600).map(|it| serde_json::json!({ "topicName": format!("old-{it}") })).collect();
    let list = proto::remoting::Frame::request(proto::code::request::UPDATE_AND_CREATE_TOPIC_LIST)
        .with_body(serde_json::json!({ "topicConfigList": many }).to_string());
    wait_until("the table is large", TIMEOUT, || {
        call(&cluster.wait_whole().master_address, list.clone(), TIMEOUT).is_ok_and(|it| it.code == queries::OK)
    });
    let has = |broker: &Node, file: &str, topic: &str| {
        std::fs::read_to_string(broker.store().join("config").join(file)).is_ok_and(|it| it.contains(topic))
    };
    let mut names = (0..).map(|it| format!("new-{it}"));
    // A slave whose poll has failed gets the whole table once.
    let mut journaled = |cluster: &Cluster| {
        wait_for("a new topic is routed, and in every journal", TIMEOUT, || {
            let topic = names.next()?;
            cluster.create_topic(&topic, 1);
            cluster.brokers.iter().all(|it| has(it, "topics.json.journal", &topic)).then_some(topic)
        })
    };
    let (first, epoch) = (journaled(&cluster), cluster.wait_whole().master_epoch);
    cluster.brokers.iter_mut().for_each(Node::kill);
    cluster.brokers.iter_mut().for_each(Node::launch);
    cluster.wait_master_after(epoch);
    cluster.wait_whole();
    let second = journaled(&cluster);
    let slave = (cluster.wait_master() + 1) % cluster.brokers.len();
    let slave = &mut cluster.brokers[slave];
    slave.stop();
    assert!(has(slave, "topics.json", &first) && has(slave, "topics.json", &second));
    assert!(!slave.store().join("config/topics.json.journal").exists());
}

/// A set that is too small to acknowledge messages creates no topic. If it becomes too small during the request, the
/// answer says that the master has the topic.
#[test]
fn a_set_below_its_minimum_creates_no_topic_and_says_truly_what_it_did() {
    const SYSTEM_ERROR: i32 = 1;
    let mut cluster = Cluster::start(ClusterSpec::one_controller().broker_key("minInSyncReplicas=2"));
    cluster.create_topic("orders", 1);
    let master = cluster.wait_master();
    let address = cluster.brokers[master].address.clone();
    let slaves: Vec<_> = (0..3).filter(|it| *it != master).collect();
    slaves.iter().for_each(|it| cluster.brokers[*it].kill());
    let refusal = |topic: &str| {
        let answer = queries::create_topic(&address, topic, 1).expect("the master answers");
        assert_eq!(answer.code, SYSTEM_ERROR, "{answer:?}");
        answer.remark.unwrap_or_default()
    };

    // At this moment the slaves may still count, or not. The answer is true in both cases.
    let said = refusal("early");
    assert!(queries::knows_topic(&address, "orders"), "the master says which topics it has");
    assert_eq!(said.starts_with("applied here, but "), queries::knows_topic(&address, "early"), "{said}");
    wait_until("the master knows that its set is too small", TIMEOUT, || {
        let sent = baton_tests::wire::call(&address, queries::send_request("orders", 0, "x"), Duration::from_secs(5));
        sent.is_ok_and(|it| it.remark.unwrap_or_default().contains("in-sync replicas not enough"))
    });
    assert_eq!(refusal("late"), "in-sync replicas not enough: 1 of 2");
    assert!(!queries::knows_topic(&address, "late"), "what was refused is not there");

    cluster.brokers[slaves[0]].start();
    cluster.wait_whole();
    ["early", "late"].iter().for_each(|it| cluster.create_topic_everywhere(it, 1));
}

/// The successor finishes the deletion, or no replica has deleted a message.
#[test]
fn a_master_that_dies_while_a_topic_is_deleted_leaves_the_same_messages_everywhere() {
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    for round in 0..6 {
        let topic = format!("deleted-in-round-{round}");
        let before = cluster.wait_whole();
        cluster.create_topic_everywhere(&topic, 1);
        let master = cluster.wait_master();
        let address = cluster.brokers[master].address.clone();
        for message in 0..10 {
            let request = queries::send_request(&topic, 0, format!("old {message}"));
            let answer =
                baton_tests::wire::call(&address, request, Duration::from_secs(5)).expect("the master answers");
            assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
        }
        let deleted = topic.clone();
        let deletion = std::thread::spawn(move || queries::delete_topic(&address, &deleted));
        // Each round kills it at another moment.
        std::thread::sleep(Duration::from_millis(round));
        cluster.brokers[master].kill();
        let answer = deletion.join().expect("no panic");
        let is_deleted = answer.is_ok_and(|it| it.code == queries::OK);
        cluster.wait_master_after(before.master_epoch);
        cluster.brokers[master].start();
        cluster.wait_whole();
        // This waits until a deletion is finished.
        cluster.create_topic_everywhere(&topic, 1);
        wait_until("all replicas have no old message, or all if the deletion has failed", TIMEOUT, || {
            let count = |it: &Node| queries::read_queue(&it.address, &topic, 0).map(|it| it.len());
            let counts: Vec<_> = cluster.brokers.iter().map(count).collect();
            let is_right = counts[0] == Some(0) || (counts[0] == Some(10) && !is_deleted);
            is_right && counts.iter().all(|it| *it == counts[0])
        });
    }
}

/// The master is replaced after the deletion, and again at once after the undeletion.
#[test]
fn a_deleted_topic_comes_back_on_every_replica_across_failovers() {
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    let mut before = cluster.wait_whole();
    cluster.create_topic_everywhere("orders", 1);
    ["billing", queries::TEST_GROUP].iter().for_each(|group| cluster.create_group(group));
    let send = |master: &str, body: &str| {
        let answer = call(master, queries::send_request("orders", 0, body.to_owned()), TIMEOUT).expect("an answer");
        assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
    };
    ["read", "unread"].iter().for_each(|body| send(&before.master_address, body));
    queries::commit_offset(&before.master_address, "billing", "orders", 0, 1).expect("the master answers");
    cluster.mqadmin_line(&format!("deleteTopic -c {CLUSTER_NAME} -t orders")).expect("deleted");
    cluster.create_topic_everywhere("orders", 1);
    send(&before.master_address, "new");

    for undeletes in [false, true] {
        if undeletes {
            wait_until("the master has undeleted the topic", TIMEOUT, || {
                cluster.mqadmin_line(&format!("undeleteTopic -c {CLUSTER_NAME} -t orders")).is_ok()
            });
        }
        let master = cluster.wait_master();
        cluster.brokers[master].kill();
        cluster.wait_master_after(before.master_epoch);
        cluster.brokers[master].start();
        before = cluster.wait_whole();
    }
    for replica in &cluster.brokers {
        wait_until("each replica has the old messages before the new one", TIMEOUT, || {
            let found = queries::read_queue(&replica.address, "orders", 0).unwrap_or_default();
            found.iter().map(|it| &it.body[..]).eq([&b"read"[..], b"unread", b"new"])
        });
    }
    assert_eq!(queries::committed_offset(&before.master_address, "billing", "orders", 0), Some(1));
}

/// Consumer offsets reach the slaves by themselves, without a request that waits for them.
#[test]
fn offsets_committed_shortly_before_the_kill_are_kept() {
    let mut cluster = Cluster::start(ClusterSpec::one_controller());
    cluster.create_topic("orders", 2);
    let master = cluster.wait_master();
    let address = cluster.brokers[master].address.clone();
    for i in 0..20 {
        let request = queries::send_request("orders", 1, format!("message {i}"));
        let answer = call(&address, request, Duration::from_secs(5)).expect("the master answers");
        assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
    }
    let before = cluster.wait_whole();
    cluster.create_group("billing");
    let answer = queries::commit_offset(&address, "billing", "orders", 1, 17).expect("the master answers");
    assert_eq!(answer.code, queries::OK, "{:?}", answer.remark);
    // GET_ALL_CONSUMER_OFFSET, which each replica answers from its own table.
    let has_it = |it: &Node| {
        let table =
            call(&it.address, proto::remoting::Frame::request(43), TIMEOUT).map(|it| it.body).unwrap_or_default();
        String::from_utf8_lossy(&table).contains(":17")
    };
    wait_until("the slaves have the offset", TIMEOUT, || cluster.brokers.iter().all(has_it));
    cluster.brokers[master].kill();
    let after = cluster.wait_master_after(before.master_epoch);
    let kept = wait_for("the successor answers for offsets", TIMEOUT, || {
        queries::committed_offset(&after.master_address, "billing", "orders", 1)
    });
    assert_eq!(kept, 17);
}

/// A slow slave may keep the mark of a deletion, while another master has the topic and acknowledges messages to it. If
/// that slave is elected, it finishes the deletion. The test writes such a mark.
#[test]
fn a_deletion_that_is_finished_late_keeps_the_messages_of_later_masters() {
    let mut cluster = Cluster::start(ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() });
    cluster.create_topic("orders", 1);
    let address = cluster.brokers[0].address.clone();
    let send = |body: &'static str| {
        let request = || queries::send_request("orders", 0, body);
        wait_until(body, TIMEOUT, || call(&address, request(), TIMEOUT).is_ok_and(|it| it.code == queries::OK));
    };
    send("old");
    let marked_in = cluster.wait_replicas().master_epoch;
    cluster.brokers[0].kill();
    cluster.brokers[0].start();
    send("new");
    cluster.brokers[0].kill();

    let path = cluster.brokers[0].store().join("config/topics.json");
    let mut topics: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&path).expect("its topics")).expect("JSON");
    topics["topicConfigTable"].as_object_mut().and_then(|it| it.remove("orders")).expect("it has the topic");
    topics.as_object_mut().and_then(|it| it.remove("batonChecksum")).expect("it has a checksum");
    topics["beingDeleted"] = serde_json::json!({ "orders": marked_in });
    std::fs::write(&path, topics.to_string()).expect("its topics");
    cluster.brokers[0].start();
    cluster.create_topic("orders", 1);
    let found = wait_for("the queue", TIMEOUT, || queries::read_queue(&address, "orders", 0));
    assert_eq!(found.iter().map(|it| &it.body[..]).collect::<Vec<_>>(), [b"new"]);
}

/// A replica may have copied an offset, but not the messages below it (rmq#4797).
#[test]
fn a_new_master_moves_back_an_offset_beyond_the_end_of_its_queue() {
    let mut cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    cluster.create_group("billing");
    let broker = &mut cluster.brokers[0];
    let sent = call(&broker.address, queries::send_request("orders", 0, "first"), TIMEOUT);
    assert_eq!(sent.expect("the master answers").code, queries::OK);
    assert!(broker.stop().success());
    let offsets = r#"{"offsetTable":{"orders@billing":{"0":17}}}"#;
    std::fs::write(broker.store().join("config/consumerOffset.json"), offsets).expect("room for a file");
    broker.start();
    broker.process().wait_for_output("a consumer offset was beyond its queue's end and was moved back", TIMEOUT);
    assert_eq!(queries::committed_offset(&broker.address, "billing", "orders", 0), Some(1));
}
