//! What `mqadmin` does with messages that have failed: it sends dead letters again, and names retries that stay behind.

use crate::mistakes::says;
use baton_tests::cluster::BROKER_SET;
use baton_tests::queries::{self, OK};
use baton_tests::{Cluster, ClusterSpec, TIMEOUT, wait_for, wait_until, wire};
use proto::code::request;
use proto::remoting::Frame;

fn start() -> Cluster {
    let cluster = Cluster::start(ClusterSpec { controllers: 1, brokers: 1, ..ClusterSpec::default() });
    cluster.create_topic("orders", 1);
    cluster.create_group("shop");
    cluster
}

#[track_caller]
fn succeeds(cluster: &Cluster, request: Frame) -> Frame {
    let answer = wire::call(&cluster.brokers[0].address, request, TIMEOUT).expect("an answer");
    assert_eq!(answer.code, OK, "{:?}", answer.remark);
    answer
}

#[test]
fn a_dead_letter_reaches_its_group_at_once_whatever_it_had_waited_for() {
    let cluster = start();
    let (master, dead, retry) = (&cluster.brokers[0].address, "%DLQ%shop", "%RETRY%shop");
    cluster.create_topic(retry, 1);
    // A group that locks a queue consumes in order.
    let lock =
        r#"{"clientId":"c","consumerGroup":"shop","mqSet":[{"brokerName":"broker-a","queueId":0,"topic":"orders"}]}"#;
    succeeds(&cluster, Frame::request(request::LOCK_BATCH_MQ).with_body(lock));
    for (sent, waited) in (1..).zip(["TRAN_MSG=true|PGROUP=p|", "DELAY=18|", "TIMER_DELAY_SEC=3600|"]) {
        // As a consumer sends a message back after its last attempt.
        let properties = waited.replace('=', "\u{1}").replace('|', "\u{2}");
        let failed = queries::send_request(retry, 0, "failed").with_ext("i", properties).with_ext("j", 17);
        let id = succeeds(&cluster, failed).ext["msgId"].to_owned();
        wait_for("the dead letters have a route", TIMEOUT, || queries::route(cluster.nameserver(), dead, BROKER_SET));
        says(&cluster, &format!("queryMsgById -t {dead} -i {id} -s true"), 0, "SEND_OK");
        wait_until(waited, TIMEOUT, || queries::queue_end(master, retry, 0) == Some(sent));
    }
}

#[test]
fn cloned_offsets_name_the_retries_that_stay_behind() {
    let cluster = start();
    let (master, retry) = (&cluster.brokers[0].address, "%RETRY%shop_orders");
    cluster.create_topic(retry, 1);
    succeeds(&cluster, queries::send_request(retry, 0, "again"));
    queries::commit_offset(master, "shop", "orders", 0, 0).expect("the master answers");
    wait_until("the retry topic has the message", TIMEOUT, || queries::queue_end(master, retry, 0) == Some(1));
    says(&cluster, "cloneGroupOffset -s shop -d next -t orders", 0, "yet to retry (1 in %RETRY%shop_orders)");
}
