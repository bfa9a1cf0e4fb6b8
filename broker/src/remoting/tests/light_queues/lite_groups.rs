//! What operators see and change of a group that reads lite topics.

use super::lite_attributes::{consume, put, reader, start};
use super::*;

/// How far a group is behind in each queue that it reads for the parent.
async fn lags(broker: &Fixture, group: &str) -> Vec<(String, i64)> {
    let request = GetConsumeStatsRequest { consumer_group: group.into(), topic: Some("L".into()), topic_list: None };
    let answer = broker.ask(request::GET_CONSUME_STATS, &request).await;
    let stats: ConsumeStats = proto::json::from_slice(&answer.body).expect("a table");
    stats.offset_table.into_iter().map(|(queue, at)| (queue.topic, at.lag())).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn progress_resets_and_clones_that_name_the_parent_mean_its_lite_topics() {
    let broker = start(&[]).await;
    let one = reader(&broker, "one").await;
    let behind = |count| [("%LMQ%$L$a".to_owned(), count)];
    put(&broker, "a", "0").await;
    put(&broker, "of-others", "x").await;
    assert_eq!(lags(&broker, "LG").await, behind(1));
    let reset = async |timestamp| {
        let request = ResetOffsetRequest { topic: "L".into(), group: "LG".into(), timestamp, ..Default::default() };
        assert_eq!(broker.ask(request::INVOKE_BROKER_TO_RESET_OFFSET, &request).await.code, response::SUCCESS);
    };
    reset(-1).await;
    assert_eq!(lags(&broker, "LG").await, behind(0));

    let clone = Frame::request(request::CLONE_GROUP_OFFSET).with_ext("srcGroup", "LG").with_ext("destGroup", "next");
    assert_eq!(broker.call(clone.with_ext("topic", "L")).await.code, response::SUCCESS);
    let offsets = broker.call(Frame::request(request::GET_ALL_CONSUMER_OFFSET)).await;
    assert!(String::from_utf8_lossy(&offsets.body).contains("$L$a@next"));

    reset(0).await;
    assert_eq!(consume(&one).await, ["0"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_that_its_group_would_never_get_is_refused_with_the_cure() {
    let broker = start(&[]).await;
    let answer = broker.call(send("%RETRY%LG", 0, "dead", "RETRY_TOPIC\u{1}L\u{2}__LITE_TOPIC\u{1}a\u{2}")).await;
    assert_eq!(answer.code, response::MESSAGE_ILLEGAL);
    assert!(answer.remark.expect("a reason").contains("resetOffsetByTime -g LG -c L -t '%LMQ%$L$a'"));
    broker.stop().await;
}
