//! Code, remark and fields of refusals, as golden files. Clients decide by them whether they try again.
//!
//! `UPDATE_EXPECT=1` writes the files anew; read the diff.

use super::*;
use crate::BrokerRole;
use expect_test::expect_file;
use proto::BrokerId;
use proto::timer::RecallHandle;

/// Fields that have the wall clock, or that depend on the port.
const VARYING: [&str; 3] = ["popTime", "msgId", "transactionId"];

/// A request that passes the checks of its header, whatever its code.
fn plain(code: i32) -> Frame {
    const FIELDS: &str = "topic=T consumerGroup=CG group=CG producerGroup=PG queueId=0 offset=0 queueOffset=0 \
        commitOffset=0 maxMsgNums=1 maxMsgNum=1 sysFlag=0 suspendTimeoutMillis=0 subVersion=0 invisibleTime=60000 \
        pollTime=0 bornTime=0 initMode=0 delayLevel=0 defaultTopic=none defaultTopicQueueNums=1 bornTimestamp=1 flag=0 \
        tranStateTableOffset=0 commitLogOffset=0 commitOrRollback=8 msgId=id clientId=c timestamp=0 recallHandle=x";
    let handle = "0 1 60000 0 0 broker-a 0 0";
    with(Frame::request(code).with_ext("extraInfo", handle), FIELDS)
}

/// Sets fields, given as `name=value`. In a value, `:` and `;` stand for the separators of properties.
fn with(command: Frame, fields: &str) -> Frame {
    let pairs = fields.split_whitespace().map(|it| it.split_once('=').expect("name=value"));
    pairs.fold(command, |it, (name, value)| it.with_ext(name, value.replace(':', "\u{1}").replace(';', "\u{2}")))
}

async fn line(broker: &Fixture, name: &str, command: Frame) -> String {
    let answer = broker.call(command).await;
    if answer.code == response::SUCCESS {
        return format!("{name}\n    accepted\n");
    }
    let fields = answer.ext.iter().filter(|it| !VARYING.contains(&it.0));
    let fields: String = fields.map(|(name, value)| format!(" {name}={value}")).collect();
    let remark = answer.remark.unwrap_or_default().replace(&broker.address, "ADDRESS");
    format!("{name}\n    {} {remark:?}{fields}\n", answer.code)
}

/// The answers to requests that differ from a [`plain`] one in some fields.
async fn lines(broker: &Fixture, cases: &[(&[i32], &[&str])]) -> String {
    let mut all = String::new();
    for (codes, variants) in cases {
        for (code, fields) in codes.iter().flat_map(|code| variants.iter().map(move |it| (code, it))) {
            all += &line(broker, format!("{code} {fields}").trim(), with(plain(*code), fields)).await;
        }
    }
    all
}

async fn with_topic(change: impl FnOnce(&mut Config)) -> Fixture {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("T", 0, "first").await.code, response::SUCCESS);
    broker.pull("T", 0, "*", Duration::ZERO).await;
    let closed = with(plain(request::UPDATE_AND_CREATE_TOPIC), "topic=Closed readQueueNums=1 writeQueueNums=1 perm=0");
    assert_eq!(broker.call(closed).await.code, response::SUCCESS);
    let group = SubscriptionGroupConfig { group_name: "Off".into(), consume_enable: false, ..Default::default() };
    let off = Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP).with_body(proto::json::to_vec(&group));
    assert_eq!(broker.call(off).await.code, response::SUCCESS);
    Fixture::start_on(broker.stop().await, change).await
}

const SEND: &[i32] = &[request::SEND_MESSAGE];
const PULL: &[i32] = &[request::PULL_MESSAGE];
const POP: &[i32] = &[request::POP_MESSAGE];
const RECEIPTS: &[i32] = &[request::ACK_MESSAGE, request::CHANGE_MESSAGE_INVISIBLETIME];
const OPERATIONS: &[i32] = &[
    request::SEND_MESSAGE,
    request::SEND_REPLY_MESSAGE,
    request::CONSUMER_SEND_MSG_BACK,
    request::END_TRANSACTION,
    request::RESUME_CHECK_HALF_MESSAGE,
    request::RECALL_MESSAGE,
    request::PULL_MESSAGE,
    request::QUERY_CONSUMER_OFFSET,
    request::UPDATE_CONSUMER_OFFSET,
    request::PEEK_MESSAGE,
    request::NOTIFICATION,
    request::POLLING_INFO,
    request::POP_MESSAGE,
    request::POP_LITE_MESSAGE,
    request::ACK_MESSAGE,
    request::CHANGE_MESSAGE_INVISIBLETIME,
];

/// Every request without fields and body, except for those that are unknown.
async fn empty_requests(broker: &Fixture) -> String {
    let codes = (0..=520).chain(900..=910).chain(1000..=1015).chain(2000..=2005).chain(3000..=3011);
    let mut all = String::new();
    for code in codes.chain(31_000..=31_030).chain(200_050..=200_080).chain([200_151]) {
        let line = line(broker, &code.to_string(), Frame::request(code)).await;
        if !line.contains(&format!("3 \" request type {code} not supported\"")) {
            all += &line;
        }
    }
    all
}

fn as_slave(config: &mut Config) {
    (config.broker_role, config.broker_id, config.forward_hold_millis) = (BrokerRole::Slave, BrokerId(1), 10);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_refuses_empty_requests() {
    let broker = Fixture::start().await;
    expect_file!["refusals/empty.txt"].assert_eq(&empty_requests(&broker).await);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_without_a_master_refuses_what_only_a_master_does() {
    let broker = with_topic(as_slave).await;
    let all = empty_requests(&broker).await + &lines(&broker, &[(OPERATIONS, &["", "bname=other"])]).await;
    expect_file!["refusals/slave.txt"].assert_eq(&all);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_refuses_what_its_settings_forbid() {
    let broker = with_topic(|it| {
        (it.broker_permission, it.max_message_size, it.recall_message_enable) = (0, 4, false);
        (it.auto_create_subscription_group, it.auto_create_topic_enable) = (false, false);
        (it.reject_transaction_message, it.timer_wheel_enable) = (true, false);
    })
    .await;
    let sends = ["properties=TRAN_MSG:true;", "properties=TIMER_DELAY_SEC:9;", "topic=New defaultTopic=TBW102"];
    let mut all = lines(
        &broker,
        &[(OPERATIONS, &["", "consumerGroup=New group=New"]), (SEND, &sends), (SEND, &["topic=%RETRY%N"])],
    )
    .await;
    for code in [request::SEND_MESSAGE, request::SEND_REPLY_MESSAGE] {
        all += &line(&broker, &format!("{code} with a long body"), plain(code).with_body("12345")).await;
    }
    expect_file!["refusals/forbidden.txt"].assert_eq(&all);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_refuses_wrong_arguments() {
    let broker = with_topic(|it| {
        (it.recall_message_enable, it.enable_lmq, it.enable_multi_dispatch) = (true, true, true);
        it.max_lmq_consume_queue_num = 0;
    })
    .await;
    let everywhere = [
        "topic=Missing",
        "topic=Missing bname=other",
        "topic=Closed",
        "queueId=99",
        "consumerGroup=Off group=Off",
        "consumerGroup=a/b group=a/b",
    ];
    let sends = [
        "topic=a/b",
        "topic=SCHEDULE_TOPIC_XXXX",
        "topic=%RETRY%CG batch=true",
        "topic=%RETRY%PG_Missing",
        "topic=%RETRY%PG+T",
        "batch=true",
        "sysFlag=4",
        "properties=TRAN_MSG:true;",
        "properties=TIMER_DELAY_SEC:x;",
        "properties=TIMER_DELAY_SEC:999999999;",
        "properties=INNER_MULTI_DISPATCH:wrong;",
        "properties=INNER_MULTI_DISPATCH:%LMQ%a;",
    ];
    let pulls = [
        "sysFlag=4 subscription=||",
        "sysFlag=4 expressionType=SQL92",
        "sysFlag=4 expressionType=other",
        "sysFlag=4 queueId=1",
        "sysFlag=4 queueId=1 queueOffset=9",
        "sysFlag=4 subscription=Unwanted",
        "sysFlag=4 topic=Closed",
    ];
    let pops = ["maxMsgNums=33", "exp=||", "exp=a= expType=SQL92", "exp=a expType=other", "queueId=3"];
    let cases: [(&[i32], &[&str]); 9] = [
        (SEND, &sends),
        (PULL, &pulls),
        (POP, &pops),
        (RECEIPTS, &["extraInfo=x", "offset=99", "liteTopic=a", "consumerGroup=CID_RMQ_SYS_TRANS"]),
        (&[request::END_TRANSACTION], &["commitOrRollback=1", "commitOrRollback=0"]),
        (&[request::CONSUMER_SEND_MSG_BACK], &["offset=1"]),
        (&[request::QUERY_CONSUMER_OFFSET], &["consumerGroup=New setZeroIfNotFound=false"]),
        (&[request::UPDATE_CONSUMER_OFFSET], &["commitOffset=-1"]),
        (OPERATIONS, &everywhere),
    ];
    let mut all = lines(&broker, &cases).await;
    for (topic, set, due) in [("U", "broker-a", 1), ("T", "other", 1), ("T", "broker-a", 1), ("T", "broker-a", 1 << 60)]
    {
        let handle = RecallHandle { topic: topic.into(), broker_name: set.into(), due, unique_key: "k".into() };
        let recall = plain(request::RECALL_MESSAGE).with_ext("recallHandle", handle.encode());
        all += &line(&broker, &format!("recall {topic} {set} {due}"), recall).await;
    }
    let long = plain(request::SEND_MESSAGE).with_ext("properties", format!("a\u{1}{}", "x".repeat(40_000)));
    all += &line(&broker, "a send with long properties", long).await;
    let lite = |fields: &str| format!(r#"{{"subscriptionSet":[{{"action":"PARTIAL_ADD","group":"CG",{fields}}}]}}"#);
    for (code, body) in [
        (request::BATCH_ACK_MESSAGE, "{".to_owned()),
        (request::LITE_SUBSCRIPTION_CTL, "{}".to_owned()),
        (request::LITE_SUBSCRIPTION_CTL, lite(r#""clientId":"","topic":"T""#)),
        (request::LITE_SUBSCRIPTION_CTL, lite(r#""clientId":"c","topic":"T""#)),
        (request::LITE_SUBSCRIPTION_CTL, lite(r#""clientId":"c","topic":"T","liteTopicSet":["a","b","c","d"]"#)),
    ] {
        all += &line(&broker, &format!("{code} {body}"), plain(code).with_body(body.clone())).await;
    }
    expect_file!["refusals/arguments.txt"].assert_eq(&all);
    broker.stop().await;
}
