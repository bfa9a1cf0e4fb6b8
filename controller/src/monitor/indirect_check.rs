//! Asks the other controllers, and the slaves of a suspected master, whether they hear a broker (Baton's 31012).

use crate::liveness::{IndirectHeartbeat, Inquiry, Testimony};
use node::remoting::Client;
use node::task::join_all;
use proto::BrokerId;
use proto::code::{request, response};
use proto::header::{BatonLastHeartbeatRequest, BatonLastHeartbeatResponse};
use proto::remoting::Frame;
use std::time::Duration;
use tokio::task::JoinSet;

/// How long a controller may take to answer. An election waits meanwhile.
pub(crate) const TIMEOUT: Duration = Duration::from_millis(150);

/// Returns the controllers that have heard the broker, with how long ago that was.
pub(crate) async fn ask(
    client: &Client,
    controllers: impl Iterator<Item = String>,
    broker_set: &str,
    id: BrokerId,
    timeout: Duration,
) -> Vec<IndirectHeartbeat> {
    let question = Frame::request(request::BATON_LAST_HEARTBEAT).with_header(&BatonLastHeartbeatRequest {
        broker_name: broker_set.to_owned(),
        broker_id: id,
        wait_mills: None,
    });
    let mut asking = JoinSet::new();
    for address in controllers {
        let (client, question) = (client.clone(), question.clone());
        asking.spawn(async move {
            let answer = client.call(&address, question, timeout).await.ok()?;
            // RocketMQ's controllers answer that they do not know the request.
            let it: BatonLastHeartbeatResponse = answer.header().ok().filter(|_| answer.code == response::SUCCESS)?;
            let ago = u64::try_from(it.heard_mills_ago?).ok()?;
            let masters = it.masters_heard.and_then(|it| usize::try_from(it).ok()).unwrap_or(0);
            Some(IndirectHeartbeat { ago, by: address, masters })
        });
    }
    // If one of the tasks has panicked, this panics as well, and the election goes on without answers.
    asking.join_all().await.into_iter().flatten().collect()
}

/// Asks all witnesses at once. A controller on the master's dead host delays the result no longer than the slaves do.
pub(crate) async fn ask_witnesses(
    client: &Client,
    controllers: impl Iterator<Item = String>,
    inquiry: &Inquiry,
) -> Testimony {
    let slaves = inquiry.slaves.iter().map(|(id, address)| async move {
        let answer = client.call(address, question_to_slave(inquiry), Duration::from_millis(inquiry.timeout())).await;
        Some((*id, slave_hears(&answer.ok()?)?))
    });
    let controllers =
        ask(client, controllers, &inquiry.broker_set, inquiry.master, Duration::from_millis(inquiry.wait));
    let (controllers, slaves) = tokio::join!(controllers, join_all(slaves));
    Testimony {
        controllers: controllers.iter().map(|it| it.ago).collect(),
        slaves: slaves.into_iter().flatten().collect(),
    }
}

/// The request that makes a slave call its master.
pub fn question_to_slave(inquiry: &Inquiry) -> Frame {
    Frame::request(request::BATON_LAST_HEARTBEAT).with_header(&BatonLastHeartbeatRequest {
        broker_name: inquiry.broker_set.clone(),
        broker_id: inquiry.master,
        wait_mills: Some(inquiry.wait as i64),
    })
}

/// What a slave's answer says. `None` if the slave follows another master, or does not know the request.
pub fn slave_hears(answer: &Frame) -> Option<bool> {
    let header: BatonLastHeartbeatResponse = answer.header().ok().filter(|_| answer.code == response::SUCCESS)?;
    Some(header.heard_mills_ago.is_some())
}
