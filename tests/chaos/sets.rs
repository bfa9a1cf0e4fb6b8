//! A cluster of several broker sets, which share one declaration.

mod applications;
mod applied;
mod growing;
mod large;

use applications::Application;
use baton_tests::cluster::{CLUSTER_NAME, Node};
use baton_tests::proxy::Mqproxy;
use baton_tests::queries::{self, OK};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, http, wait_until, wire};
use proto::body::{DeclarationSummary, SetState, TopicConfig, UserInfo};
use proto::code::request;
use proto::remoting::Frame;

/// The sets `broker-a`, `broker-b` and so on, each of one broker.
struct Sets {
    others: Vec<Node>,
    cluster: Cluster,
}

impl Sets {
    fn start(count: usize) -> Sets {
        let cluster = Cluster::start(ClusterSpec { brokers: 1, ..ClusterSpec::one_controller() });
        let mut sets = Sets { others: Vec::new(), cluster };
        (1..count).for_each(|_| sets.add());
        sets
    }

    fn add(&mut self) {
        let name = name(self.others.len() + 1);
        self.others.push(self.cluster.prepare_replica(&name, &name, &[]));
        self.restart(self.others.len());
    }

    fn node(&mut self, set: usize) -> &mut Node {
        if set == 0 { &mut self.cluster.brokers[0] } else { &mut self.others[set - 1] }
    }

    fn address(&self, set: usize) -> &str {
        if set == 0 { &self.cluster.brokers[0].address } else { &self.others[set - 1].address }
    }

    fn master_in_routes(&self, set: usize, topic: &str) -> Option<String> {
        queries::master_address(self.cluster.nameserver(), topic, &name(set))
    }

    fn kill(&mut self, set: usize) {
        self.node(set).kill();
        let is_routed = || queries::route(self.cluster.nameserver(), CLUSTER_NAME, &name(set)).is_some();
        wait_until("the nameserver forgets the set", TIMEOUT, || !is_routed());
    }

    /// Returns as soon as the set has registered.
    fn restart(&mut self, set: usize) {
        self.node(set).start();
        wait_until("the set registers", TIMEOUT, || self.master_in_routes(set, CLUSTER_NAME).is_some());
    }

    #[track_caller]
    fn admin(&self, line: &str) -> String {
        self.try_admin(line).unwrap_or_else(|said| panic!("mqadmin {line}: {said}"))
    }

    /// `A` and `B` stand for the addresses of the first two sets, and `C` for the cluster's name.
    fn try_admin(&self, line: &str) -> Result<String, String> {
        let word = |word| match word {
            "A" => self.address(0),
            "B" => self.address(1),
            "C" => CLUSTER_NAME,
            word => word,
        };
        self.cluster.mqadmin_line(&line.split(' ').map(word).collect::<Vec<_>>().join(" "))
    }

    fn ask<T: serde::de::DeserializeOwned>(&self, set: usize, question: Frame) -> Option<T> {
        let answer = wire::call(self.address(set), question, TIMEOUT).ok().filter(|answer| answer.code == OK)?;
        proto::json::from_slice(&answer.body).ok()
    }

    fn topic(&self, set: usize, topic: &str) -> Option<TopicConfig> {
        self.ask(set, Frame::request(request::GET_TOPIC_CONFIG).with_ext("topic", topic))
    }

    fn user(&self, set: usize, name: &str) -> Option<UserInfo> {
        self.ask(set, Frame::request(request::AUTH_GET_USER).with_ext("username", name))
    }

    fn has_group(&self, set: usize, group: &str) -> bool {
        let question = Frame::request(request::GET_SUBSCRIPTIONGROUP_CONFIG).with_ext("group", group);
        self.ask::<serde_json::Value>(set, question).is_some()
    }

    fn send(&self, set: usize, topic: &str) -> i32 {
        wire::call(self.address(set), queries::send_request(topic, 0, "order"), TIMEOUT).expect("an answer").code
    }

    fn wait_routed(&self, topic: &str, sets: std::ops::Range<usize>) {
        wait_until("the route has all sets", TIMEOUT, || {
            sets.clone().all(|set| self.master_in_routes(set, topic).is_some())
        });
    }
}

fn name(set: usize) -> String {
    format!("broker-{}", char::from(b'a' + set as u8))
}

#[test]
fn a_new_set_has_users_groups_and_attributes_when_it_registers() {
    let mut sets = Sets::start(1);
    sets.admin("createUser -c C -u shop -p first-password");
    sets.admin("createAcl -c C -s User:shop -r Topic:orders -a Pub -d Allow");
    sets.admin("updateSubGroup -c C -g billing -o true");
    sets.admin("updateTopic -c C -t orders -a +message.type=FIFO,+expireUnread=true");
    sets.add();
    assert_eq!(sets.user(1, "shop"), sets.user(0, "shop"));
    assert!(sets.admin("getAcl -b B -s User:shop").contains("Topic:orders"));
    assert!(sets.has_group(1, "billing") && sets.topic(1, "orders").is_none());

    sets.admin("updateTopic -c C -t orders -a -expireUnread");
    let attributes = [0, 1].map(|set| Vec::from_iter(sets.topic(set, "orders").expect("the topic").attributes));
    assert_eq!(attributes, [0, 1].map(|_| vec![("message.type".to_owned(), "FIFO".to_owned())]));
}

#[test]
fn a_set_that_was_down_loses_what_was_deleted_before_it_registers() {
    let mut sets = Sets::start(2);
    sets.admin("createUser -c C -u shop -p first-password");
    sets.admin("updateSubGroup -c C -g billing");
    sets.admin("updateTopic -c C -t orders");
    sets.admin("updateTopic -c C -t payments");
    sets.wait_routed("payments", 0..2);
    sets.kill(1);
    sets.admin("deleteTopic -c C -t orders");
    for missed in ["deleteUser -c C -u shop", "deleteSubGroup -c C -g billing", "topicStatus -t payments"] {
        let said = sets.try_admin(missed).expect_err("no success");
        assert!(said.contains("not everywhere: broker set broker-b is down"), "{said}");
    }
    assert!(sets.try_admin("doctor").expect_err("a problem").contains("broker set broker-b\n  problem: no replica"));
    sets.restart(1);
    assert_eq!((sets.user(1, "shop"), sets.topic(1, "orders"), sets.has_group(1, "billing")), (None, None, false));
    sets.admin("undeleteTopic -c C -t orders");
    assert!(sets.topic(1, "orders").is_some());
}

#[test]
fn brokers_give_the_declaration_back_and_record_what_was_created_meanwhile() {
    let mut sets = Sets::start(1);
    sets.admin("createUser -c C -u shop -p first-password");
    sets.admin("updateTopic -c C -t orders");
    sets.cluster.controllers[0].kill();
    assert_eq!(sets.send(0, "orders"), OK);
    assert_eq!(sets.send(0, "%RETRY%by-use"), OK, "this creates a group");
    let refusal = sets.try_admin("updateSubGroup -c C -g refused").expect_err("no controller");
    assert!(refusal.contains("the controllers do not confirm it"), "{refusal}");
    sets.cluster.controllers[0].wipe();
    sets.cluster.controllers[0].start();
    sets.cluster.wait_master();
    sets.add();
    wait_until("the new set has both", TIMEOUT, || sets.user(1, "shop").is_some() && sets.has_group(1, "by-use"));
    assert!(!sets.has_group(1, "refused"));
}

#[test]
fn a_stopped_group_is_owed_the_messages_of_a_further_set() {
    let mut sets = Sets::start(1);
    sets.cluster.create_topic("orders", 1);
    sets.cluster.create_group("billing");
    assert_eq!(sets.send(0, "orders"), OK);
    queries::commit_offset(sets.address(0), "billing", "orders", 0, 1).expect("an answer");
    sets.add();
    let copy = sets.node(1).store().join("config/declaration.json");
    wait_until("the reader is declared", TIMEOUT, || {
        std::fs::read_to_string(&copy).is_ok_and(|it| it.contains("reads"))
    });
    sets.kill(0);
    sets.admin("updateTopic -b B -t orders -r 1 -w 1");
    assert_eq!(sets.send(1, "orders"), OK);
    // By default a broker answers 0 also for a group without an offset.
    let query = queries::offset_request(request::QUERY_CONSUMER_OFFSET, "billing", "orders", 0);
    let answer = wire::call(sets.address(1), query.with_ext("setZeroIfNotFound", false), TIMEOUT);
    assert_eq!(answer.expect("an answer").ext.get("offset"), Some("0"));
}

#[test]
fn the_message_groups_of_a_set_that_is_down_stay_there_until_it_is_given_up() {
    let mut sets = Sets::start(2);
    sets.admin("updateTopic -c C -t orders -r 1 -w 1 -a +message.type=FIFO");
    sets.kill(1);
    // A broker that has never seen the set in a route knows of it too.
    sets.kill(0);
    sets.restart(0);
    let application = Application::connect(sets.address(0), "orders");
    let [in_a, in_b] = [0, 1].map(|queue| applications::group_of_queue(queue, 2));
    assert_eq!(application.send(Some(&in_a), "1"), Ok(()));
    assert!(application.send(Some(&in_b), "2").is_err_and(|why| why.contains("broker-b cannot be reached")));
    sets.admin("retireSet -b broker-b --lost");
    assert_eq!(application.send(Some(&in_b), "2"), Ok(()));
}

#[test]
fn a_message_waits_for_the_earlier_ones_of_its_group_in_another_queue() {
    let sets = Sets::start(2);
    sets.admin("updateTopic -b A -t orders -r 1 -w 1 -a +message.type=FIFO");
    sets.admin("updateSubGroup -c C -g billing -o true");
    let (application, group) = (Application::connect(sets.address(0), "orders"), applications::group_of_queue(1, 2));
    application.send(Some(&group), "created").unwrap();
    let created = application.receive("billing", "broker-a", 5_000).unwrap();
    sets.admin("updateTopic -b B -t orders -r 1 -w 1");
    sets.wait_routed("orders", 0..2);
    // The route may come before the first set has closed its queue. Until then the group stays there.
    let mut sent = Vec::new();
    wait_until("the group moves", TIMEOUT, || {
        let body = format!("step {}", sent.len());
        application.send(Some(&group), &body).unwrap();
        sent.push(body);
        queries::queue_end(sets.address(1), "orders", 0) == Some(1)
    });
    assert_eq!(application.receive("billing", "broker-b", 1_000).unwrap(), []);
    application.ack("billing", created).unwrap();
    // A simple consumer finds the last message too, although it asks the other set.
    let mut received = Vec::new();
    while received.len() < sent.len() {
        let batch = application.receive("billing", "broker-a", 10_000).unwrap();
        assert_ne!(batch, [], "after {received:?}");
        received.extend(applications::bodies(&batch));
        application.ack("billing", batch).unwrap();
    }
    assert_eq!(received, sent);
}

#[test]
fn a_pull_in_a_further_set_waits_for_the_backlog_of_a_fifo_topic() {
    let sets = Sets::start(2);
    sets.admin("updateTopic -b A -t orders -r 1 -w 1 -a +message.type=FIFO");
    sets.admin("updateSubGroup -c C -g billing");
    assert_eq!(sets.send(0, "orders"), OK);
    let commit = |set, offset| queries::commit_offset(sets.address(set), "billing", "orders", 0, offset).unwrap();
    commit(0, 0);
    sets.admin("updateTopic -b B -t orders -r 1 -w 1");
    // A message group moves when both sets have closed the old layout.
    let (application, group) = (Application::connect(sets.address(1), "orders"), applications::group_of_queue(1, 2));
    wait_until("the group moves", TIMEOUT, || {
        application.send(Some(&group), "paid").unwrap();
        queries::queue_end(sets.address(1), "orders", 0) == Some(1)
    });
    commit(1, 0);
    let pulled = || {
        let pull = queries::pull_request("billing", "orders", 0, 0, std::time::Duration::ZERO);
        queries::pulled(&wire::call(sets.address(1), pull, TIMEOUT).expect("an answer")).expect("a pull").0.len()
    };
    assert_eq!(pulled(), 0);
    commit(0, queries::queue_end(sets.address(0), "orders", 0).expect("an end"));
    wait_until("the later message is delivered", TIMEOUT, || pulled() == 1);
}

#[test]
fn the_queues_of_a_fifo_topic_stay_while_a_remoting_producers_messages_wait() {
    let sets = Sets::start(1);
    sets.admin("updateTopic -c C -t orders -r 2 -w 1 -a +message.type=FIFO");
    sets.cluster.create_group("billing");
    assert_eq!(sets.send(0, "orders"), OK);
    let commit = |offset| queries::commit_offset(sets.address(0), "billing", "orders", 0, offset).expect("an answer");
    commit(0);
    assert!(
        sets.try_admin("updateTopic -c C -t orders -w 2").is_err_and(|said| said.contains("billing has a backlog"))
    );
    commit(1);
    sets.admin("updateTopic -c C -t orders -w 2");
}

#[test]
fn a_retired_set_gives_its_dead_letters_away_and_is_forgotten() {
    let mut sets = Sets::start(2);
    let proxy = Mqproxy::start(&sets.cluster, &[]);
    let proxy_knows = || http::get(&proxy.remoting, "/metrics").is_some_and(|(_, page)| page.contains("broker-b"));
    wait_until("the proxy knows the set", TIMEOUT, proxy_knows);
    sets.admin("updateSubGroup -c C -g billing");
    assert_eq!([sets.send(1, "%DLQ%billing"), sets.send(1, "%DLQ%billing")], [OK; 2]);
    sets.admin("retireSet -b broker-b -r 1s");
    assert_eq!(queries::queue_end(sets.address(0), "%DLQ%billing", 0), Some(2));
    wait_until("the proxy forgets the set", TIMEOUT, || !proxy_knows());
    sets.kill(1);
    sets.admin("updateTopic -c C -t orders");
    let controller = sets.cluster.controllers[0].address.clone();
    wait_until("alerts forget the set", TIMEOUT, || http::metric(&controller, "baton_broker_sets") == Some(1.0));

    sets.restart(1);
    assert_ne!(sets.send(1, "%DLQ%billing"), OK);
    sets.admin("retireSet -b broker-b --keep");
    assert_eq!(sets.send(1, "%DLQ%billing"), OK);
    let summary: DeclarationSummary = sets.ask(1, Frame::request(request::BATON_DECLARATION)).expect("a summary");
    assert_eq!(summary.sets["broker-b"], SetState::Serving);
    wait_until("the proxy knows the set again", TIMEOUT, proxy_knows);
}

#[test]
fn of_two_sets_that_are_retired_at_once_one_goes_on_taking_sends() {
    let sets = Sets::start(2);
    sets.admin("updateTopic -c C -t orders");
    sets.wait_routed("orders", 0..2);
    let retire = |set| {
        let mut command = std::process::Command::new(baton_tests::process::binary("mqadmin"));
        command.args(["retireSet", "-b", &name(set), "-r", "3s", "-n", sets.cluster.nameserver()]);
        std::thread::spawn(move || command.output().expect("mqadmin runs"))
    };
    let runs = [0, 1].map(retire).map(|run| run.join().unwrap());
    let is_retired = runs.each_ref().map(|run| run.status.success());
    assert_ne!(is_retired[0], is_retired[1], "{runs:?}");
    assert_eq!([0, 1].map(|set| sets.send(set, "orders") != OK), is_retired);
}

#[test]
fn routes_lead_no_producer_to_a_retired_set_until_it_is_kept() {
    let sets = Sets::start(2);
    sets.admin("updateTopic -c C -t orders");
    sets.wait_routed("orders", 0..2);
    let writable = || sets.admin("topicRoute -t orders").replace(' ', "").matches(r#""perm":6"#).count();
    assert_eq!(writable(), 2);
    sets.admin("retireSet -b broker-b -r 1s");
    wait_until("the route has one writable set", TIMEOUT, || writable() == 1);
    sets.admin("retireSet -b broker-b --keep");
    wait_until("it has both again", TIMEOUT, || writable() == 2);
}

#[test]
fn a_reply_finds_a_requester_that_is_connected_to_another_set() {
    let sets = Sets::start(2);
    let mut requester = wire::Connection::open(sets.address(0), TIMEOUT).unwrap();
    let heartbeat = r#"{"clientID":"asker","producerDataSet":[{"groupName":"askers"}]}"#;
    assert_eq!(requester.call(Frame::request(request::HEART_BEAT).with_body(heartbeat), TIMEOUT).unwrap().code, OK);
    let reply = queries::send_request(&proto::topic::reply_topic(CLUSTER_NAME), 0, "the answer");
    let reply = Frame { code: request::SEND_REPLY_MESSAGE_V2, ..reply }.with_ext("i", "REPLY_TO_CLIENT\u{1}asker\u{2}");
    let replier = sets.address(1).to_owned();
    let replying = std::thread::spawn(move || wire::call(&replier, reply, TIMEOUT).unwrap());
    let pushed = requester.next(TIMEOUT).expect("the reply");
    requester.answer(&pushed, Frame::response(OK)).unwrap();
    assert_eq!((&pushed.body[..], replying.join().unwrap().code), (&b"the answer"[..], OK));
}

#[test]
fn a_set_that_leaves_its_controllers_forgets_the_declaration() {
    let mut sets = Sets::start(2);
    sets.admin("updateTopic -c C -t orders");
    sets.admin("retireSet -b broker-b -r 1s");
    sets.node(1).stop();
    let removal = "rm -f brokerIdentity bootIds commitlog/baton/bootIds epoch*";
    let removed = std::process::Command::new("sh").args(["-c", removal]).current_dir(sets.node(1).store()).status();
    assert!(removed.unwrap().success());
    sets.node(1).set_keys(&["enableControllerMode=false"]);
    sets.restart(1);
    wait_until("it takes sends", TIMEOUT, || sets.send(1, "orders") == OK);
}

/// The second set has run alone, as each did before it had a declaration.
#[test]
fn sets_that_disagree_keep_their_values_until_an_operator_chooses() {
    let mut sets = Sets::start(1);
    sets.admin("createUser -c C -u shop -p first-password");
    sets.admin("createUser -c C -u only-in-a -p first-password");
    sets.admin("updateTopic -c C -t orders -a +message.type=FIFO");
    sets.others.push(sets.cluster.prepare_broker("broker-b", "broker-b", &[]));
    sets.restart(1);
    sets.admin("createUser -b B -u shop -p second-password");
    sets.admin("createAcl -b B -s User:shop -r Topic:orders -a Sub -d Allow");
    sets.admin("updateTopic -b B -t orders -a +message.type=NORMAL");
    sets.node(1).stop();
    let controllers = format!("controllerAddr={}", sets.cluster.controller_list());
    sets.node(1).set_keys(&["enableControllerMode=true", &controllers]);
    sets.restart(1);
    let differences = || {
        let summary: DeclarationSummary = sets.ask(0, Frame::request(request::BATON_DECLARATION)).expect("a summary");
        Vec::from_iter(summary.differences.into_keys())
    };
    let all = ["policy/shop", "topic/orders", "user/only-in-a", "user/shop"];
    wait_until("all differences are known", TIMEOUT, || differences() == all);
    assert!(sets.try_admin("doctor").expect_err("problems").contains("the sets disagree: broker-a | broker-b"));
    let passwords = || [0, 1].map(|set| sets.user(set, "shop").and_then(|user| user.password).expect("a password"));
    assert_eq!(
        (passwords(), sets.user(1, "only-in-a")),
        (["first-password", "second-password"].map(String::from), None)
    );

    sets.admin("updateUser -b A -u shop -p third-password");
    wait_until("both have it", TIMEOUT, || passwords() == ["third-password"; 2]);
    assert_eq!(differences(), all[..3]);
    assert!(!sets.try_admin("getAcl -b A -s User:shop").unwrap_or_default().contains("Topic:orders"));
}

#[test]
fn a_set_retires_without_a_deleted_group_but_not_with_what_a_topic_reserves() {
    let sets = Sets::start(2);
    sets.admin("updateTopic -c C -t payments -r 1 -w 1 -a +reserve.time=8760");
    sets.admin("updateSubGroup -c C -g gone");
    assert_eq!(sets.send(1, "payments"), OK);
    queries::commit_offset(sets.address(1), "gone", "payments", 0, 0).expect("an answer");
    sets.admin("deleteSubGroup -b A -g gone");
    wait_until("the other set follows", TIMEOUT, || !sets.has_group(1, "gone"));
    let said = sets.try_admin("retireSet -b broker-b -r 1s -w 1s -u").expect_err("a year is not over");
    assert!(said.contains("reserve.time") && !said.contains("gone"), "{said}");
    sets.admin("retireSet -b broker-b -r 1s -u -e");
}
