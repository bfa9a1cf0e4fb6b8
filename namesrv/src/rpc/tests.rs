//! Tests that answers have Java's codes, remarks and bodies.

use super::*;
use crate::route::{ConnectionId, Registration};
use expect_test::{Expect, expect};
use proto::BrokerId;
use proto::body::{DataVersion, RegisterBrokerBody, TopicConfig, TopicConfigSerializeWrapper};
use proto::header::RegisterBrokerRequest;

impl Nameserver {
    /// Does what the registry does, if no broker contests a name.
    fn answer(&mut self, now: Millis, from: ConnectionId, request: &Frame) -> Answer {
        if request.code != request::REGISTER_BROKER {
            let asker = Asker { ip: [10, 0, 0, 9].into(), reached: [10, 0, 0, 1].into(), connection: from };
            return self.read(now, asker, request).map_or_else(|| self.change(now, request), Answer::from);
        }
        match Registration::decode(request, from).map(|it| self.register_broker(now, it)) {
            Ok(Registering::Answered(answer)) => answer.into(),
            Ok(contested) => panic!("{contested:?}"),
            Err(e) => Frame::error(response::SYSTEM_ERROR, e.to_string()).into(),
        }
    }
}

const BROKER: ConnectionId = 1;
const CLIENT: ConnectionId = 2;

/// Compares the answer with `expect`: code, remark, fields and body, each on its own line.
fn check(nameserver: &mut Nameserver, request: Frame, expect: Expect) {
    expect.assert_eq(&ask(nameserver, &request));
}

fn ask(nameserver: &mut Nameserver, request: &Frame) -> String {
    let it = nameserver.answer(10_000, CLIENT, request).command;
    let mut text = format!("{}", it.code);
    for part in it.remark.iter().cloned().chain((!it.ext.is_empty()).then(|| format!("{:?}", it.ext))) {
        text += &format!("\n{part}");
    }
    if !it.body.is_empty() {
        text += &format!("\n{}", String::from_utf8_lossy(&it.body));
    }
    text
}

/// The file that the change of a setting writes.
fn whole(answer: Answer) -> String {
    match answer.save.map(|it| it.content) {
        Some(Content::Whole(text)) => String::from_utf8(text).unwrap(),
        Some(Content::KeyValues(all, _)) => serde_json::to_string(&*all).unwrap(),
        other => panic!("{other:?}"),
    }
}

fn registration(id: BrokerId, address: &str, state_version: i64) -> Frame {
    let header = RegisterBrokerRequest {
        cluster_name: "c".into(),
        broker_name: "broker-a".into(),
        broker_addr: address.into(),
        broker_id: id,
        ha_server_addr: Some(format!("{address}-ha")),
        ..RegisterBrokerRequest::default()
    };
    let topic = |name: &str| {
        (
            name.to_owned(),
            TopicConfig { topic_name: name.into(), read_queue_nums: 8, write_queue_nums: 8, ..TopicConfig::default() },
        )
    };
    let wrapper = TopicConfigSerializeWrapper {
        data_version: DataVersion { state_version, ..DataVersion::default() },
        topic_config_table: [topic("T"), topic("U")].into(),
        ..TopicConfigSerializeWrapper::default()
    };
    let body = RegisterBrokerBody { topic_config_serialize_wrapper: wrapper, ..RegisterBrokerBody::default() };
    Frame::request(request::REGISTER_BROKER).with_header(&header).with_body(proto::json::to_vec(&body))
}

fn with_master() -> Nameserver {
    let mut nameserver = Nameserver::default();
    let answer = nameserver.answer(0, BROKER, &registration(BrokerId(0), "10.0.0.1:10911", 1));
    assert_eq!(answer.command.code, 0);
    nameserver
}

fn request(code: i32, fields: &[(&str, &str)]) -> Frame {
    fields.iter().fold(Frame::request(code), |it, (key, value)| it.with_ext(key, value))
}

#[test]
fn a_slave_is_told_its_master_and_a_master_is_not() {
    let mut ns = with_master();
    check(&mut ns, registration(BrokerId(0), "10.0.0.1:10911", 1), expect!["0"]);
    check(
        &mut ns,
        registration(BrokerId(2), "10.0.0.2:10911", 1),
        expect![[r#"
            0
            {"haServerAddr": "10.0.0.1:10911-ha", "masterAddr": "10.0.0.1:10911"}"#]],
    );
}

#[test]
fn an_older_master_is_answered_success_and_ignored() {
    let mut ns = with_master();
    let answer = ask(&mut ns, &registration(BrokerId(0), "10.0.0.2:10911", 0));
    let told = "broker-a with id 0 is 10.0.0.1:10911, which has a newer epoch than 10.0.0.2:10911";
    assert!(answer.starts_with("0\n") && answer.contains(told), "{answer}");
    assert!(answer.contains(r#"{"batonSupersededBy": "10.0.0.1:10911"}"#), "{answer}");
    assert_eq!(ns.table.members("c", "broker-a").broker_addrs[&BrokerId(0)], "10.0.0.1:10911");
}

#[test]
fn bad_registrations_are_refused_with_code_1() {
    let mut ns = Nameserver::default();
    check(
        &mut ns,
        request(103, &[("brokerName", "a")]),
        expect![[r#"
        1
        RegisterBrokerRequest: field `clusterName` is missing"#]],
    );
    check(
        &mut ns,
        registration(BrokerId(0), "a:1", 0).with_ext("bodyCrc32", 7),
        expect![[r#"
        1
        crc32 not match"#]],
    );
    check(
        &mut ns,
        registration(BrokerId(0), "a:1", 0).with_ext("brokerId", "first"),
        expect![[r#"
        1
        RegisterBrokerRequest: field `brokerId` is `first`: want an integer of 64 bits"#]],
    );
    assert!(
        ask(&mut ns, &registration(BrokerId(0), "a:1", 0).with_body("{\"filterServerList\":"))
            .starts_with("1\nbody of the registration: ")
    );
    assert_eq!(ns.table.live_replicas(), 0);
}

#[test]
fn order_topics_travel_back_to_the_broker() {
    let mut ns = with_master();
    Arc::make_mut(&mut ns.kv).put("ORDER_TOPIC_CONFIG", "T", Some("broker-a:8".into()));
    check(
        &mut ns,
        registration(BrokerId(0), "10.0.0.1:10911", 1),
        expect![[r#"
        0
        {"table":{"T":"broker-a:8"}}"#]],
    );
    ns.config.return_order_topic_config_to_broker = false;
    check(&mut ns, registration(BrokerId(0), "10.0.0.1:10911", 1), expect!["0"]);
}

#[test]
fn a_route_has_two_forms_chosen_by_the_askers_version() {
    let mut ns = with_master();
    let ask_route = |version, fields: &[(&str, &str)]| Frame { version, ..request(105, fields) };
    let standard = expect![[r#"
        0
        {"brokerDatas":[{"brokerAddrs":{"0":"10.0.0.1:10911"},"brokerName":"broker-a","cluster":"c","enableActingMaster":false}],"filterServerTable":{},"queueDatas":[{"brokerName":"broker-a","perm":6,"readQueueNums":8,"topicSysFlag":0,"writeQueueNums":8}]}"#]];
    standard.assert_eq(&self::ask(&mut ns, &ask_route(401, &[("topic", "T")])));
    standard.assert_eq(&self::ask(&mut ns, &ask_route(0, &[("topic", "T"), ("acceptStandardJsonOnly", "true")])));
    check(
        &mut ns,
        ask_route(400, &[("topic", "T")]),
        expect![[r#"
        0
        {"brokerDatas":[{"brokerAddrs":{0:"10.0.0.1:10911"},"brokerName":"broker-a","cluster":"c","enableActingMaster":false}],"filterServerTable":{},"queueDatas":[{"brokerName":"broker-a","perm":6,"readQueueNums":8,"topicSysFlag":0,"writeQueueNums":8}]}"#]],
    );
    check(
        &mut ns,
        ask_route(513, &[("topic", "T"), ("__ZONE_MODE", "true"), ("__ZONE_NAME", "z")]),
        expect![[r#"
        0
        {"brokerDatas":[],"filterServerTable":{},"queueDatas":[]}"#]],
    );
}

#[test]
fn a_topic_without_a_route_is_code_17() {
    let mut ns = with_master();
    check(
        &mut ns,
        request(105, &[("topic", "X")]),
        expect![[r#"
        17
        No topic route info in name server for the topic: X
        See https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."#]],
    );
    check(
        &mut ns,
        request(105, &[]),
        expect![[r#"
        17
        No topic route info in name server for the topic: null
        See https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."#]],
    );
}

#[test]
fn routes_wait_for_brokers_where_configured() {
    let mut ns = with_master();
    ns.config = Config { need_wait_for_service: true, wait_seconds_for_service: 11, ..Config::default() };
    check(
        &mut ns,
        request(105, &[("topic", "T")]),
        expect![[r#"
        1
        name server not ready"#]],
    );
    ns.config.wait_seconds_for_service = 10;
    assert!(ask(&mut ns, &request(105, &[("topic", "T")])).starts_with("0\n"));
}

#[test]
fn an_ordered_topic_says_so() {
    let mut ns = with_master();
    Arc::make_mut(&mut ns.kv).put("ORDER_TOPIC_CONFIG", "T", Some("broker-a:4".into()));
    assert!(!ask(&mut ns, &request(105, &[("topic", "T")])).contains("orderTopicConf"));
    ns.config.order_message_enable = true;
    assert!(ask(&mut ns, &request(105, &[("topic", "T")])).contains(r#""orderTopicConf":"broker-a:4""#));
}

#[test]
fn brokers_leave_and_are_asked_about() {
    let mut ns = with_master();
    let named = [("clusterName", "c"), ("brokerName", "broker-a"), ("brokerAddr", "10.0.0.1:10911"), ("brokerId", "0")];
    check(
        &mut ns,
        request(106, &[]),
        expect![[r#"
        0
        {"brokerAddrTable":{"broker-a":{"brokerAddrs":{"0":"10.0.0.1:10911"},"brokerName":"broker-a","cluster":"c","enableActingMaster":false}},"clusterAddrTable":{"c":["broker-a"]}}"#]],
    );
    check(
        &mut ns,
        request(901, &named),
        expect![[r#"
        0
        not set any response code
        {"brokerMemberGroup":{"brokerAddrs":{"0":"10.0.0.1:10911"},"brokerName":"broker-a","cluster":"c"}}"#]],
    );
    check(&mut ns, request(904, &named), expect!["0"]);
    check(
        &mut ns,
        request(322, &named).with_body(r#"{"counter":0,"stateVersion":1,"timestamp":0}"#),
        expect![[r#"
        0
        {"changed": "false"}
        {"counter":0,"stateVersion":1,"timestamp":0}"#]],
    );
    check(
        &mut ns,
        request(322, &named).with_body(r#"{"counter":1,"stateVersion":1,"timestamp":0}"#),
        expect![[r#"
        0
        {"changed": "true"}
        {"counter":0,"stateVersion":1,"timestamp":0}"#]],
    );
    check(&mut ns, request(104, &named), expect!["0"]);
    check(
        &mut ns,
        request(322, &named),
        expect![[r#"
        0
        {"changed": "true"}"#]],
    );
    check(
        &mut ns,
        request(106, &[]),
        expect![[r#"
        0
        {"brokerAddrTable":{},"clusterAddrTable":{}}"#]],
    );
}

#[test]
fn operators_change_permissions_and_topics() {
    let mut ns = with_master();
    check(
        &mut ns,
        request(205, &[("brokerName", "broker-a")]),
        expect![[r#"
        0
        {"wipeTopicCount": "2"}"#]],
    );
    check(
        &mut ns,
        request(327, &[("brokerName", "broker-a")]),
        expect![[r#"
        0
        {"addTopicCount": "2"}"#]],
    );
    check(
        &mut ns,
        request(206, &[]),
        expect![[r#"
        0
        {"topicList":["T","U"]}"#]],
    );
    check(&mut ns, request(216, &[("topic", "U")]), expect!["0"]);
    let body = r#"{"queueDatas":[{"brokerName":"broker-a","perm":6,"readQueueNums":2,"writeQueueNums":2}]}"#;
    check(&mut ns, request(217, &[("topic", "V")]).with_body(body), expect!["0"]);
    check(
        &mut ns,
        request(224, &[("cluster", "c")]),
        expect![[r#"
        0
        {"topicList":["T","V"]}"#]],
    );
    check(
        &mut ns,
        request(304, &[]),
        expect![[r#"
        0
        {"brokerAddr":"10.0.0.1:10911","topicList":["c","broker-a"]}"#]],
    );
    check(
        &mut ns,
        request(311, &[]),
        expect![[r#"
        0
        {"topicList":[]}"#]],
    );
}

#[test]
fn topic_lists_can_be_switched_off() {
    let mut ns = with_master();
    ns.config = Config { enable_topic_list: false, enable_all_topic_list: false, ..Config::default() };
    for it in [request(206, &[]), request(224, &[("cluster", "c")]), request(312, &[])] {
        assert_eq!(ask(&mut ns, &it), "1\ndisable", "{}", it.code);
    }
}

#[test]
fn key_value_settings() {
    let mut ns = Nameserver::default();
    let put = ns.answer(0, CLIENT, &request(100, &[("namespace", "N"), ("key", "k"), ("value", "v")]));
    assert_eq!(put.command.code, 0);
    expect![[r#"{"configTable":{"N":{"k":"v"}}}"#]].assert_eq(&whole(put));
    check(
        &mut ns,
        request(100, &[("namespace", "N")]),
        expect![[r#"
        1
        namespace or key is null"#]],
    );
    check(
        &mut ns,
        request(101, &[("namespace", "N"), ("key", "k")]),
        expect![[r#"
        0
        {"value": "v"}"#]],
    );
    check(
        &mut ns,
        request(219, &[("namespace", "N")]),
        expect![[r#"
        0
        {"table":{"k":"v"}}"#]],
    );
    check(&mut ns, request(102, &[("namespace", "N"), ("key", "k")]), expect!["0"]);
    check(
        &mut ns,
        request(101, &[("namespace", "N"), ("key", "k")]),
        expect![[r#"
        22
        No config item, Namespace: N Key: k"#]],
    );
    check(
        &mut ns,
        request(219, &[("namespace", "N")]),
        expect![[r#"
        0
        {"table":{}}"#]],
    );
    check(
        &mut ns,
        request(219, &[("namespace", "M")]),
        expect![[r#"
        22
        No config item, Namespace: M"#]],
    );
}

#[test]
fn settings_change_at_run_time() {
    let mut ns = Nameserver::default();
    let answer = ns.answer(0, CLIENT, &Frame::request(318).with_body("enableTopicList=false\n"));
    let saved = whole(answer);
    assert!(saved.contains("enableTopicList=false\n"), "{saved}");
    assert!(saved.lines().is_sorted(), "{saved}");
    assert!(ask(&mut ns, &request(319, &[])).contains("\nenableTopicList=false\n"));
    check(
        &mut ns,
        Frame::request(318).with_body("kvConfigPath=/x"),
        expect![[r#"
        16
        Can not update config in black list."#]],
    );
    check(
        &mut ns,
        Frame::request(318).with_body("enableTopicList=perhaps"),
        expect![[r#"
        1
        nothing was changed: `enableTopicList=perhaps`: want true or false"#]],
    );
}

#[test]
fn a_nameserver_with_a_file_keeps_all_changes_there() {
    let config = crate::Config { file: Some("namesrv.conf".into()), ..Default::default() };
    let mut ns = Nameserver { config, ..Default::default() };
    for text in ["enableTopicList=false", "waitSecondsForService=7", "enableTopicList=true"] {
        assert_eq!(ns.answer(0, CLIENT, &Frame::request(318).with_body(text)).command.code, 0);
    }
    let last = ns.answer(0, CLIENT, &Frame::request(318).with_body("orderMessageEnable=true")).save.unwrap();
    let changes = [("enableTopicList", "true"), ("orderMessageEnable", "true"), ("waitSecondsForService", "7")];
    let changes = changes.map(|(key, value)| (key.to_owned(), value.to_owned()));
    assert_eq!(last, Save { path: "namesrv.conf".into(), content: Content::Settings(changes.into()) });
}

#[test]
fn an_unknown_code_is_code_3() {
    check(
        &mut Nameserver::default(),
        request(999, &[]),
        expect![[r#"
        3
         request type 999 not supported"#]],
    );
}

#[test]
fn key_value_settings_have_a_limit_and_can_still_be_changed_at_it() {
    let mut ns = Nameserver::default();
    let value = "v".repeat(1 << 20);
    let mut put = |key: &str| {
        ask(&mut ns, &request(request::PUT_KV_CONFIG, &[("namespace", "N"), ("key", key), ("value", &value)]))
    };
    assert!((0..15).all(|key| put(&key.to_string()) == "0"));
    assert!(put("one more").starts_with("1\nthe key-value settings would take more than 16 MiB"));
    assert_eq!(put("0"), "0");
}

#[test]
fn a_full_route_table_takes_nothing_new_and_follows_a_failover() {
    let mut ns = with_master();
    assert_eq!(ns.answer(0, 3, &registration(BrokerId(2), "10.0.0.2:10911", 1)).command.code, 0);
    let invented = |i: usize| {
        let it = registration(BrokerId(0), &format!("invented:{i}"), 1).with_ext("brokerName", i);
        it.with_ext("haServerAddr", "x".repeat(200_000))
    };
    assert!(ask(&mut ns, &invented(0).with_ext("clusterName", "x".repeat(2_000))).contains("1024 bytes each"));
    let refusal = (0..200).map(|i| ask(&mut ns, &invented(i))).find(|it| it != "0").expect("a refusal");
    assert!(refusal.starts_with("1\nthe routes of this nameserver would take more than"), "{refusal}");
    let queues = format!(r#"{{"queueDatas":[{{"brokerName":"{}"}}]}}"#, "x".repeat(500_000));
    let topic = request(request::REGISTER_TOPIC_IN_NAMESRV, &[("topic", "t")]).with_body(queues);
    assert_eq!(ask(&mut ns, &topic), refusal);

    assert_eq!(ns.answer(0, 3, &registration(BrokerId(0), "10.0.0.2:10911", 2)).command.code, 0);
    assert_eq!(ns.table.members("c", "broker-a").broker_addrs[&BrokerId(0)], "10.0.0.2:10911");
    ns.table.closed(0, CLIENT);
    assert_eq!(ask(&mut ns, &invented(0)), "0", "the room is free again");
}

fn permission(nameserver: &Nameserver, topic: &str) -> i32 {
    let route = nameserver.table.route(topic, Rules::default());
    route.expect("a route").queue_datas[0].perm
}

#[test]
fn a_wiped_write_permission_lasts_until_it_is_added() {
    let order = |code| request(code, &[("brokerName", "broker-a")]);
    let mut ns = with_master();
    let file = whole(ns.answer(0, CLIENT, &order(205)));
    ns.table.closed(0, BROKER);
    ns.answer(0, BROKER, &registration(BrokerId(0), "10.0.0.2:10911", 9));
    assert_eq!(permission(&ns, "T"), 4, "after a new master");

    let mut ns = Nameserver { kv: Arc::new(serde_json::from_str(&file).unwrap()), ..Nameserver::default() };
    ns.apply_kv();
    ns.answer(0, BROKER, &registration(BrokerId(0), "10.0.0.2:10911", 9));
    assert_eq!(permission(&ns, "T"), 4, "after a restart of the nameserver");

    let body = r#"{"queueDatas":[{"brokerName":"broker-a","perm":4,"readQueueNums":2,"writeQueueNums":2}]}"#;
    ns.answer(0, BROKER, &request(217, &[("topic", "old")]).with_body(body));
    assert!(!whole(ns.answer(0, CLIENT, &order(327))).contains("broker-a"));
    assert_eq!(["T", "old"].map(|it| permission(&ns, it)), [6, 4]);
}

#[test]
fn a_topics_order_configuration_goes_with_its_last_route() {
    let mut ns = with_master();
    let key = [("namespace", "ORDER_TOPIC_CONFIG"), ("key", "T"), ("value", "broker-a:8")];
    ask(&mut ns, &request(100, &key));
    ask(&mut ns, &request(216, &[("topic", "T"), ("clusterName", "another")]));
    assert!(ask(&mut ns, &request(101, &key)).contains("broker-a:8"));
    assert!(!whole(ns.answer(0, CLIENT, &request(216, &[("topic", "T")]))).contains("broker-a:8"));
}

/// Nobody tells the nameserver about the retry topics that a broker deletes with a topic.
#[test]
fn a_topic_that_its_master_does_not_have_any_more_loses_its_route() {
    let mut ns = with_master();
    let body = r#"{"queueDatas":[{"brokerName":"broker-a","perm":6,"readQueueNums":1,"writeQueueNums":1}]}"#;
    ns.answer(0, BROKER, &request(217, &[("topic", "%RETRY%g_V")]).with_body(body));
    ns.answer(0, BROKER, &registration(BrokerId(0), "10.0.0.1:10911", 8));
    assert_eq!(ns.table.topics(), ["%RETRY%g_V", "T", "U"], "RocketMQ's brokers may register a part");
    ns.answer(0, BROKER, &registration(BrokerId(0), "10.0.0.1:10911", 9).with_ext("batonAllTopics", true));
    assert_eq!(ns.table.topics(), ["T", "U"]);
}
