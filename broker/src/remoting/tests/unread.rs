//! Messages that a group has not read stay, whatever `fileReservedTime` says.

use super::*;
use proto::topic::DEAD_LETTER_GROUP;

/// Every file but the newest has expired.
pub(super) fn expiring(config: &mut Config) {
    (config.file_reserved_time, config.flush_disk_type) = (0, config::FlushDiskType::SyncFlush);
}

/// A broker on which the group CG has yet to read the one message of the topic Orders.
async fn with_backlog(change: impl FnOnce(&mut Config)) -> Fixture {
    let broker = Fixture::start_with(change).await;
    assert_eq!(broker.send("Orders", 0, "unread").await.code, response::SUCCESS);
    assert_eq!(read(&broker, "Orders", 0).await, ["unread"]);
    commit(&broker, "Orders", 0).await;
    broker
}

async fn read(broker: &Fixture, topic: &str, offset: i64) -> Vec<String> {
    bodies(&broker.pull(topic, offset, "*", Duration::ZERO).await.0)
}

async fn commit(broker: &Fixture, topic: &str, commit_offset: i64) {
    let commit =
        UpdateConsumerOffsetRequest { consumer_group: "CG".into(), topic: topic.into(), queue_id: 0, commit_offset };
    assert_eq!(broker.ask(request::UPDATE_CONSUMER_OFFSET, &commit).await.code, response::SUCCESS);
}

pub(super) async fn change_topic(broker: &Fixture, topic: &str, attributes: &[(&str, &str)]) {
    let attributes = attributes.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let config = TopicConfig { attributes, ..catalog::topics::derived(topic.to_owned(), 4) };
    broker.broker().topics.change(vec![catalog::Change::PutTopic(config)]).await.expect("changed");
}

fn skipped(broker: &Fixture, reason: SkipReason) -> u64 {
    broker.broker().replica.metrics.skipped(reason).get()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_stays_until_its_group_has_consumed_it() {
    let broker = with_backlog(expiring).await;
    assert!(broker.keeps_first_file().await);
    let broker = Fixture::start_on(broker.stop().await, expiring).await;
    assert!(broker.begins_at_0_after_cleaning().await);
    assert_eq!(read(&broker, "Orders", 0).await, ["unread"]);
    commit(&broker, "Orders", 1).await;
    assert!(!broker.begins_at_0_after_cleaning().await);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_and_a_retry_topic_that_the_group_has_never_read_stay_too() {
    for (topic, queue_id) in [("Orders", 3), ("%RETRY%CG", 0), ("%RETRY%CG_Orders", 0)] {
        let broker = with_backlog(expiring).await;
        commit(&broker, "Orders", 1).await;
        change_topic(&broker, topic, &[]).await;
        let message = proto::message::Message { queue_id, ..crate::tests::message(topic, "") };
        broker.append(message);
        assert!(broker.keeps_first_file().await, "{topic}");
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_group_that_keeps_the_log_is_named_also_in_the_refusal_of_a_send() {
    let broker = with_backlog(|config| {
        expiring(config);
        // The test says when the disk is full.
        config.clean_resource_interval = 3_600_000;
    })
    .await;
    assert!(broker.keeps_first_file().await);
    broker.until(|status| status.contains(r#""laggingGroups":[{"group":"CG","topic":"Orders","bytes":"#)).await;
    broker.broker().replication.report_full_disk(true);
    let refusal = broker.send("T", 0, "refused").await.remark.expect("a remark");
    assert!(refusal.contains("group CG is 0 h behind in Orders, which keeps 1 MiB of the log"), "{refusal}");
    assert!(refusal.contains("`mqadmin skipAccumulatedMessage -g CG -t Orders`"), "{refusal}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operator_may_give_a_groups_messages_up() {
    let to_the_end =
        ResetOffsetRequest { topic: "Orders".into(), group: "CG".into(), timestamp: -1, ..Default::default() };
    let for_good = DeleteOffsetsRequest { group: "CG".into(), topic: "Orders".into() };
    for command in [
        Frame::request(request::INVOKE_BROKER_TO_RESET_OFFSET).with_header(&to_the_end),
        Frame::request(request::BATON_DELETE_OFFSETS).with_header(&for_good),
    ] {
        let broker = with_backlog(expiring).await;
        assert_eq!(broker.call(command).await.code, response::SUCCESS);
        assert!(!broker.keeps_first_file().await);
        assert_eq!(skipped(&broker, SkipReason::Reset), 1);
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_may_let_unread_messages_expire() {
    let broker = with_backlog(expiring).await;
    change_topic(&broker, "Orders", &[("expireUnread", "true")]).await;
    assert!(!broker.keeps_first_file().await);
    let (answer, header) = broker.pull("Orders", 0, "*", Duration::ZERO).await;
    assert_eq!((answer.code, header.next_begin_offset), (response::PULL_OFFSET_MOVED, 1));
    assert_eq!(skipped(&broker, SkipReason::ExpireUnread), 1);
    broker.stop().await;
}

/// As a group that was abandoned before an upgrade is.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_whose_messages_have_expired_keeps_nothing_and_is_reported_when_it_returns() {
    for pops in [false, true] {
        let broker = with_backlog(expiring).await;
        change_topic(&broker, "Orders", &[("expireUnread", "true")]).await;
        assert!(!broker.keeps_first_file().await);
        // An operator's change would move the group on, and let it count again.
        let unnoticed = catalog::Change::SetAttributes("Orders".into(), Default::default());
        broker.broker().catalog.change(vec![unnoticed]).await.expect("changed");
        assert_eq!(broker.send("Orders", 0, "later").await.code, response::SUCCESS);
        broker.keeps_first_file().await;
        assert_eq!(broker.broker().queues.get("Orders", 0).bounds(), Some((2, 2)));

        let pop = PopMessageRequest { consumer_group: "CG".into(), topic: "Orders".into(), ..Default::default() };
        let read = if pops {
            Frame::request(request::POP_MESSAGE).with_header(&pop)
        } else {
            pull("Orders", 0, "*", Duration::ZERO)
        };
        broker.call(read).await;
        broker
            .until(|it| it.contains(r#""skips":[{"group":"CG","topic":"Orders","reason":"expired","messages":2,"#))
            .await;
        assert_eq!(skipped(&broker, SkipReason::Expired), 2);
        broker.stop_after_skips().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_stay_once_and_keep_no_file() {
    const DEAD: &str = "%DLQ%CG";
    let broker = Fixture::start_with(expiring).await;
    change_topic(&broker, DEAD, &[]).await;
    for body in ["first", "second"] {
        let letter = proto::message::Message { body: body.into(), ..crate::tests::message(DEAD, "") };
        broker.append(letter);
    }
    for moved in [2, 4] {
        assert!(!broker.keeps_first_file().await);
        broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
        assert_eq!(broker.broker().queues.get(DEAD, 0).bounds(), Some((moved, moved + 2)));
        assert_eq!(broker.broker().catalog.offset(DEAD_LETTER_GROUP, DEAD, 0), Some(moved));
    }
    assert_eq!(read(&broker, DEAD, 4).await, ["first", "second"]);

    // A group that has consumed them lets them go.
    commit(&broker, DEAD, 6).await;
    broker.keeps_first_file().await;
    assert_eq!(broker.broker().queues.get(DEAD, 0).bounds(), Some((6, 6)));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_has_an_offset_in_a_queue_that_it_pulls_and_never_commits() {
    let broker = Fixture::start().await;
    assert_eq!(broker.send("Orders", 0, "history").await.code, response::SUCCESS);
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    let offset_after_a_pull = async |offset| {
        read(&broker, "Orders", offset).await;
        broker.broker().catalog.offset("CG", "Orders", 0)
    };
    let (consumer_group, topic) = ("CG".into(), "Orders".into());
    let query = QueryConsumerOffsetRequest { consumer_group, topic, ..Default::default() };
    broker.ask(request::QUERY_CONSUMER_OFFSET, &query).await;
    assert_eq!(offset_after_a_pull(0).await, None, "it may keep its progress elsewhere");
    broker.commit("Orders", 1, 0).await;
    assert_eq!(offset_after_a_pull(1).await, Some(0), "it has only read ahead");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_that_no_group_can_read_any_more_keeps_nothing() {
    let broker = with_backlog(expiring).await;
    commit(&broker, "Orders", 1).await;
    let hidden = proto::message::Message { queue_id: 7, ..crate::tests::message("Orders", "") };
    broker.append(hidden);
    assert!(!broker.keeps_first_file().await);
    broker.stop().await;
}
