//! What `doctor` and `explainConsumer` say about the groups of gRPC clients.

use crate::mistakes::says;
use baton_tests::cluster::{BROKER_SET, CLUSTER_NAME};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, queries, wait_for, wait_until, wire};
use node::remoting::{Client, ClientOptions};
use proto::code::request;
use proto::remoting::Frame;
use serde_json::json;

/// Joins as a broker lets a gRPC consumer join. It stays as long as the result lives.
fn join(broker: &str, group: &str, topic: &str) -> impl Sized + use<> {
    let subscription = json!({ "topic": topic, "subString": "*" });
    let consumer = json!({ "groupName": group, "consumeType": "CONSUME_POP", "subscriptionDataSet": [subscription] });
    let body = json!({ "clientID": group, "consumerDataSet": [consumer] }).to_string();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = runtime.block_on(async {
        let refusing = |_: &str, _| Some(Frame::error(proto::code::response::REQUEST_CODE_NOT_SUPPORTED, "not asked"));
        let client = Client::new(ClientOptions::default()).with_handler(std::sync::Arc::new(refusing));
        let answer = client.call(broker, Frame::request(request::HEART_BEAT).with_body(body), TIMEOUT).await;
        assert_eq!(answer.unwrap().code, queries::OK);
        client
    });
    (client, runtime)
}

#[test]
fn the_tools_name_different_settings_and_count_lite_topics() {
    let spec = ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() };
    let cluster = Cluster::start(spec.broker_key("enableLmq=true").broker_key("enableMultiDispatch=true"));
    let mut second = cluster.prepare_broker("b", "b", &[]);
    second.start();
    let (master, nameserver) = (&cluster.brokers[0].address, cluster.nameserver());
    wait_for("the second set is registered", TIMEOUT, || queries::route(nameserver, "b", "b"));
    for line in [
        format!("updateTopic -c {CLUSTER_NAME} -t orders -a +message.type=FIFO"),
        format!("updateSubGroup -b {} -g shop -o true", second.address),
        format!("updateSubGroup -b {master} -g shop"),
        format!("updateTopic -b {master} -t chats -a +message.type=LITE"),
        format!("updateSubGroup -b {master} -g bots --attributes +lite.bind.topic=chats"),
    ] {
        says(&cluster, &line, 0, "success");
    }
    for (topic, set) in [("orders", BROKER_SET), ("orders", "b"), ("chats", BROKER_SET)] {
        wait_for("the topic has a route", TIMEOUT, || queries::route(nameserver, topic, set));
    }
    let _consumers = [join(master, "shop", "orders"), join(master, "bots", "chats")];
    let difference = "`consumeMessageOrderly` is false on broker-a; true on b";
    for command in ["doctor", "explainConsumer -g shop -t orders"] {
        let status = i32::from(command == "doctor");
        says(&cluster, command, status, difference);
    }

    let lite = queries::send_request("chats", 0, "hello").with_ext("i", "__LITE_TOPIC\u{1}one\u{2}");
    let id = wire::call(master, lite, TIMEOUT).unwrap().ext["msgId"].to_owned();
    let queue = "%LMQ%$chats$one";
    wait_until("the lite topic has the message", TIMEOUT, || queries::queue_end(master, queue, 0) == Some(1));
    queries::commit_offset(master, "bots", queue, 0, 1).expect("the master answers");
    says(&cluster, "explainConsumer -g bots -t chats", 0, "nothing left to read in 1 lite topic");
    says(&cluster, &format!("queryMsgById -t chats -i {id}"), 0, "trackType=CONSUMED");
}
