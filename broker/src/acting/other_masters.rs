//! Sends a message to the master of another broker set, because this slave cannot append it. In RocketMQ the
//! `EscapeBridge` does this.

use crate::broker::Broker;
use crate::internal_append::{InternalAppend, InternalAppendError};
use crate::timers;
use parking_lot::Mutex;
use proto::body::TopicRouteData;
use proto::code::{request, response};
use proto::header::SendMessageRequest;
use proto::message::{Message, sys_flag};
use proto::pop::popped_topic;
use proto::topic::{AUTO_CREATE_TOPIC_KEY_TOPIC, perm};
use proto::{Command, MASTER_ID, properties};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

/// Longest wait for the other master, as in RocketMQ.
const TIMEOUT: Duration = Duration::from_secs(3);
/// How long a topic's masters are used before the nameservers are asked again.
const FRESH: Duration = Duration::from_secs(5);
/// Topics whose masters are remembered.
const MOST: usize = 1_000;
/// The other master's settings decide, because it has the topic.
const DEFAULT_QUEUES: i32 = 8;

/// The masters that take messages of a topic.
type Masters = Arc<[String]>;

/// The masters of other broker sets that take messages, by topic.
#[derive(Default)]
pub struct OtherMasters {
    /// By topic: when the nameservers were asked, and their answer.
    known: Mutex<BTreeMap<Arc<str>, (Instant, Masters)>>,
    /// Number of messages so far. The masters take turns.
    turn: AtomicUsize,
}

/// Appends a message that is due. A slave that acts for its master sends it to another master, and returns `None`.
/// `popped_by` names the group if the message is for the retry topic of a pop.
pub fn append_or_send(
    broker: &Broker,
    message: Message,
    popped_by: Option<&str>,
) -> Result<Option<InternalAppend>, InternalAppendError> {
    match broker.is_acting_master() {
        true => send_to_other_master(broker, as_sent(message), popped_by).map(|()| None),
        false => broker.put(message).map(Some),
    }
}

/// Sends a message to another master, and blocks the thread until that one has it.
pub fn send_to_other_master(
    broker: &Broker,
    message: Message,
    popped_by: Option<&str>,
) -> Result<(), InternalAppendError> {
    let sending = send(broker, message, popped_by);
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(sending))
}

/// The message as a producer would send it now. The other master must not delay it again, nor take it for the beginning
/// of a transaction.
fn as_sent(message: Message) -> Message {
    let due = timers::without_time(message.properties);
    let waits = [properties::DELAY, properties::TRANSACTION_PREPARED];
    let properties = waits.iter().fold(due, |all, name| properties::remove(&all, name).into_owned());
    Message { properties, sys_flag: message.sys_flag & !sys_flag::TRANSACTION_MASK, ..message }
}

/// The topic that a master needs for this message. Consumers pop a retry topic only on brokers that have the topic
/// itself.
fn needed_topic<'a>(message: &'a Message, popped_by: Option<&str>) -> &'a str {
    popped_by.and_then(|group| popped_topic(group, &message.topic)).unwrap_or(&message.topic)
}

async fn send(broker: &Broker, message: Message, popped_by: Option<&str>) -> Result<(), InternalAppendError> {
    let topic = needed_topic(&message, popped_by);
    let masters = masters(broker, topic).await?;
    let turn = broker.other_masters.turn.fetch_add(1, Ordering::Relaxed);
    let Some(master) = masters.get(turn % masters.len().max(1)) else {
        let why = format!("no other broker set takes messages of the topic {topic}");
        return Err(InternalAppendError::NotNow(why));
    };
    let answer = broker.peers.call(master, command(broker, &message, popped_by), TIMEOUT).await;
    let failed = match answer {
        Ok(answer) => match answer.code {
            // Only a master that nobody replaces says that it has no slave. After FLUSH_SLAVE_TIMEOUT a successor may
            // cut the message.
            response::SUCCESS | response::FLUSH_DISK_TIMEOUT | response::SLAVE_NOT_AVAILABLE => return Ok(()),
            // Also if the message is too large there. The own master has taken it, and delivers it when it returns.
            code => format!("{master} answered {code}: {}", answer.remark.unwrap_or_default()),
        },
        Err(error) => error.to_string(),
    };
    broker.other_masters.known.lock().remove(topic);
    Err(InternalAppendError::NotNow(failed))
}

fn command(broker: &Broker, message: &Message, popped_by: Option<&str>) -> Command {
    // The other master needs the group to tell it from the topic in the name of a retry topic.
    let group =
        popped_by.or_else(|| properties::get(&message.properties, properties::PRODUCER_GROUP)).map(str::to_owned);
    let own_group = || format!("InnerProducerGroup_{}_{}", broker.config.broker_name, broker.config.broker_id);
    let header = SendMessageRequest {
        producer_group: group.unwrap_or_else(own_group),
        topic: message.topic.to_string(),
        default_topic: AUTO_CREATE_TOPIC_KEY_TOPIC.to_owned(),
        default_topic_queue_nums: DEFAULT_QUEUES,
        queue_id: -1,
        // The addresses of the record will be others.
        sys_flag: message.sys_flag & !(sys_flag::BORN_HOST_V6 | sys_flag::STORE_HOST_V6),
        born_timestamp: message.born_timestamp,
        flag: message.flag,
        properties: Some(message.properties.clone()),
        reconsume_times: Some(message.reconsume_times),
        unit_mode: Some(false),
        // RocketMQ's master would take a pop's retry topic for that of another group, and make a dead letter.
        max_reconsume_times: Some(i32::MAX),
        batch: Some(false),
        broker_name: None,
    };
    Command::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(message.body.clone())
}

/// The addresses of other masters that take messages of this topic.
async fn masters(broker: &Broker, topic: &str) -> Result<Arc<[String]>, InternalAppendError> {
    let known = broker.other_masters.known.lock().get(topic).cloned();
    if let Some((_, masters)) = known.filter(|it| it.0.elapsed() < FRESH) {
        return Ok(masters);
    }
    let route = broker.routes.route(broker, topic).await;
    let route = route.map_err(|_| InternalAppendError::NotNow("no nameserver answers".to_owned()))?;
    let masters: Arc<[String]> = route.map(|it| writable(it, &broker.config.broker_name)).unwrap_or_default().into();
    let mut known = broker.other_masters.known.lock();
    if known.len() >= MOST {
        known.clear();
    }
    known.insert(topic.into(), (Instant::now(), masters.clone()));
    Ok(masters)
}

/// The masters of a route that take messages, except those of the set `own`.
fn writable(mut route: TopicRouteData, own: &str) -> Vec<String> {
    route.leave_out_aliases();
    let takes = |name: &str| {
        let mut queues = route.queue_datas.iter().filter(|it| it.broker_name == name);
        queues.any(|it| perm::is_writeable(it.perm) && it.write_queue_nums > 0)
    };
    let others = route.broker_datas.iter().filter(|it| it.broker_name != own && takes(&it.broker_name));
    others.filter_map(|it| it.broker_addrs.get(&MASTER_ID).cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal_append::tests::message;
    use proto::body::{BrokerData, QueueData};

    #[test]
    fn a_message_goes_to_a_master_that_takes_it() {
        let set = |name: &str, id: i64| BrokerData {
            broker_name: name.into(),
            broker_addrs: [(id, format!("master of {name}"))].into(),
            ..BrokerData::default()
        };
        let queues = |name: &str, perm| QueueData {
            broker_name: name.into(),
            perm,
            write_queue_nums: 1,
            ..QueueData::default()
        };
        let route = TopicRouteData {
            broker_datas: vec![set("own", 0), set("fine", 0), set("full", 0), set("without-master", 1)],
            queue_datas: vec![queues("own", 6), queues("fine", 6), queues("full", 4), queues("without-master", 6)],
            ..TopicRouteData::default()
        };
        assert_eq!(writable(route, "own"), ["master of fine"]);
    }

    #[test]
    fn a_popped_message_needs_a_master_with_the_topic_that_was_popped() {
        let retry = message("%RETRY%g+orders", "");
        assert_eq!([Some("g"), None].map(|it| needed_topic(&retry, it)), ["orders", "%RETRY%g+orders"]);
    }

    #[test]
    fn a_message_that_was_due_waits_no_second_time() {
        let waited = "TAGS\u{1}A\u{2}DELAY\u{1}3\u{2}TIMER_DELAY_MS\u{1}5\u{2}TRAN_MSG\u{1}true\u{2}";
        let sent = as_sent(Message { sys_flag: sys_flag::TRANSACTION_COMMIT | 1, ..message("T", waited) });
        assert_eq!((sent.properties.as_str(), sent.sys_flag), ("TAGS\u{1}A\u{2}", 1));
    }
}
