//! Topics whose queues stand for priorities.

use super::*;

/// A topic with three priorities, and a message for each of these.
async fn start(change: impl FnOnce(&mut Config), priorities: &[i32]) -> Fixture {
    let (broker, topic) = (Fixture::start_with(change).await, settings::topic("P", 3, "+message.type=PRIORITY"));
    assert_eq!(broker.ask(request::UPDATE_AND_CREATE_TOPIC, &topic).await.code, response::SUCCESS);
    for it in priorities {
        let sent = broker.call(send("P", 0, &it.to_string(), &format!("_SYS_MSG_PRIORITY_\u{1}{it}\u{2}"))).await;
        assert_eq!(sent.code, response::SUCCESS);
    }
    broker.until(|it| it.contains("\"dispatchBehind\":0")).await;
    broker
}

async fn pop_singly(broker: &Fixture, count: usize) -> String {
    let pop = PopMessageRequest {
        consumer_group: "CG".into(),
        topic: "P".into(),
        queue_id: -1,
        max_msg_nums: 1,
        invisible_time: 600_000,
        poll_time: DEADLINE.as_millis() as i64 / 2,
        ..Default::default()
    };
    let mut all = String::new();
    for _ in 0..count {
        all.extend(bodies(&broker.ask(request::POP_MESSAGE, &pop).await));
    }
    all
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_highest_priority_comes_first_and_the_last_queue_takes_all_beyond_it() {
    for (ascends, wanted) in [(true, "29110"), (false, "01129")] {
        let broker = start(|it| it.priority_order_asc = ascends, &[1, 2, 0, 9, 1]).await;
        assert_eq!(pop_singly(&broker, 5).await, wanted);
        broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_may_disregard_priorities() {
    let broker = start(|_| {}, &[[2; 20].as_slice(), &[1]].concat()).await;
    let attributes = [("+priority.factor".to_owned(), "0".to_owned())].into();
    let group = SubscriptionGroupConfig { group_name: "CG".into(), attributes, ..Default::default() };
    let put = Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP).with_body(proto::json::to_vec(&group));
    assert_eq!(broker.call(put).await.code, response::SUCCESS);
    // Two of three pops come to queue 1 before queue 2.
    assert!(pop_singly(&broker, 20).await.contains('1'));
    broker.stop().await;
}
