//! Reaches the master and other broker sets for [`messaging`]. In RocketMQ the `EscapeBridge` sends messages to them.

use super::routes::Routes;
use crate::forward::held::Forward;
use crate::wire::{BROKER_SET, FROM_PULL};
use futures_util::future::{BoxFuture, join_all};
use messaging::Peers;
use messaging::config::Config;
use messaging::consume::Commit;
use node::log_limiter::LogLimiter;
use node::remoting::Client;
use parking_lot::Mutex;
use proto::body::{BrokerData, SubscriptionGroupConfig, TopicList, TopicRouteData};
use proto::code::{request, response};
use proto::header::{
    GetSubscriptionGroupConfigRequest, QueryTopicsByConsumerRequest, SendMessageRequest, UpdateConsumerOffsetRequest,
};
use proto::message::{Message, sys_flag};
use proto::pop::popped_topic;
use proto::remoting::Frame;
use proto::topic::{AUTO_CREATE_TOPIC_KEY_TOPIC, perm};
use proto::{MASTER_ID, properties};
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
/// How long each broker may take to answer.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(1);
/// In QUERY_TOPICS_BY_CONSUMER (343): leave out topics in which the group is new. RocketMQ's brokers ignore this.
pub const WITHOUT_NEW: &str = "batonWithoutNew";

static UNANSWERED: LogLimiter = LogLimiter::new();

/// The masters that take messages of a topic.
type Masters = Arc<[String]>;

pub struct OtherBrokers {
    client: Client,
    routes: Arc<Routes>,
    forward: Arc<Forward>,
    /// The masters of other sets that take messages, by topic, and when the nameservers were asked.
    known: Mutex<BTreeMap<Arc<str>, (Instant, Masters)>>,
    /// Number of messages so far. The masters take turns.
    turn: AtomicUsize,
}

impl Peers for OtherBrokers {
    fn reaches_master(&self) -> bool {
        self.forward.reaches_master()
    }

    fn commit(&self, config: &Config, Commit { group, topic, queue_id, offset: commit_offset }: Commit<'_>) {
        let progress =
            UpdateConsumerOffsetRequest { consumer_group: group.into(), topic: topic.into(), queue_id, commit_offset };
        let commit = Frame::request(request::UPDATE_CONSUMER_OFFSET).with_header(&progress);
        self.forward.tell_master(commit.with_ext(FROM_PULL, true).with_ext(BROKER_SET, &config.broker_name));
    }

    fn may_know<'a>(&'a self, config: &'a Config, group: &'a str, topic: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(self.ask_all(config, group, topic))
    }

    fn group_settings<'a>(
        &'a self,
        config: &'a Config,
        group: &'a str,
        topic: &'a str,
    ) -> BoxFuture<'a, Vec<SubscriptionGroupConfig>> {
        Box::pin(self.settings_in_other_sets(config, group, topic))
    }

    fn send(&self, config: &Config, message: Message, popped_by: Option<&str>) -> Result<(), String> {
        let sending = self.send_to_any(config, message, popped_by);
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(sending))
    }
}

impl OtherBrokers {
    pub fn new(client: Client, routes: Arc<Routes>, forward: Arc<Forward>) -> OtherBrokers {
        OtherBrokers { client, routes, forward, known: Mutex::default(), turn: AtomicUsize::new(0) }
    }

    async fn send_to_any(&self, config: &Config, message: Message, popped_by: Option<&str>) -> Result<(), String> {
        let topic = needed_topic(&message, popped_by);
        let masters = self.masters(config, topic).await?;
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let Some(master) = masters.get(turn % masters.len().max(1)) else {
            let why = format!("no other broker set takes messages of the topic {topic}");
            return Err(why);
        };
        let answer = self.client.call(master, command(config, &message, popped_by), TIMEOUT).await;
        let failed = match answer {
            Ok(answer) => match answer.code {
                // Only a master that nobody replaces says that it has no slave. After FLUSH_SLAVE_TIMEOUT a successor
                // may cut the message.
                response::SUCCESS | response::FLUSH_DISK_TIMEOUT | response::SLAVE_NOT_AVAILABLE => return Ok(()),
                // Also if the message is too large there. The own master has taken it, and delivers it when it returns.
                code => format!("{master} answered {code}: {}", answer.remark.unwrap_or_default()),
            },
            Err(error) => error.to_string(),
        };
        self.known.lock().remove(topic);
        Err(failed)
    }

    /// The addresses of other masters that take messages of this topic.
    async fn masters(&self, config: &Config, topic: &str) -> Result<Arc<[String]>, String> {
        let known = self.known.lock().get(topic).cloned();
        if let Some((_, masters)) = known.filter(|it| it.0.elapsed() < FRESH) {
            return Ok(masters);
        }
        let route = self.routes.route(config, topic).await;
        let route = route.map_err(|_| "no nameserver answers")?;
        let masters: Arc<[String]> = route.map(|it| writable(it, &config.broker_name)).unwrap_or_default().into();
        let mut known = self.known.lock();
        if known.len() >= MOST {
            known.clear();
        }
        known.insert(topic.into(), (Instant::now(), masters.clone()));
        Ok(masters)
    }

    /// Asks the other broker sets with this topic. One that does not answer may know the group.
    async fn ask_all(&self, config: &Config, group: &str, topic: &str) -> bool {
        let Ok(Some(route)) = self.routes.route(config, topic).await else {
            return !config.nameservers().is_empty();
        };
        for set in route.broker_datas.iter().filter(|it| it.broker_name != config.broker_name) {
            let Some((_, address)) = set.broker_addrs.first_key_value() else { return true };
            let topics = self.topics_with_progress(address, group).await.inspect_err(|why| {
                let advice = "with access control, give all brokers the same `innerClientAuthenticationCredentials`";
                let what = "cannot ask another broker set whether a group is new, so it reads all of a young topic";
                UNANSWERED.log(|suppressed| tracing::warn!(group, topic, address, why, suppressed, advice, "{what}"));
            });
            if topics.ok().is_none_or(|it| it.topic_list.iter().any(|it| it == topic)) {
                return true;
            }
        }
        false
    }

    async fn settings_in_other_sets(&self, config: &Config, group: &str, topic: &str) -> Vec<SubscriptionGroupConfig> {
        let route = tokio::time::timeout(QUESTION_TIMEOUT, self.routes.route(config, topic)).await;
        let Ok(Ok(Some(route))) = route else { return Vec::new() };
        let ask = async |set: BrokerData| {
            let address = set.broker_addrs.values().next().filter(|_| set.broker_name != config.broker_name)?;
            let header = GetSubscriptionGroupConfigRequest { group: group.to_owned() };
            let question = Frame::request(request::GET_SUBSCRIPTIONGROUP_CONFIG).with_header(&header);
            let answer = self.client.call(address, question, QUESTION_TIMEOUT).await.ok()?;
            let settings: SubscriptionGroupConfig = proto::json::from_slice(&answer.body).ok()?;
            (answer.code == response::SUCCESS && settings.group_name == group).then_some(settings)
        };
        join_all(route.broker_datas.into_iter().map(ask)).await.into_iter().flatten().collect()
    }

    async fn topics_with_progress(&self, address: &str, group: &str) -> Result<TopicList, String> {
        let header = QueryTopicsByConsumerRequest { group: group.to_owned() };
        let question = Frame::request(request::QUERY_TOPICS_BY_CONSUMER).with_header(&header);
        match self.client.call(address, question.with_ext(WITHOUT_NEW, true), QUESTION_TIMEOUT).await {
            Ok(it) if it.code != response::SUCCESS => Err(format!("refused with code {}", it.code)),
            Ok(it) => proto::json::from_request(&it.body).map_err(|error| error.to_string()),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// The topic that a master needs for this message. Consumers pop a retry topic only on brokers that have the topic
/// itself.
fn needed_topic<'a>(message: &'a Message, popped_by: Option<&str>) -> &'a str {
    popped_by.and_then(|group| popped_topic(group, &message.topic)).unwrap_or(&message.topic)
}

fn command(config: &Config, message: &Message, popped_by: Option<&str>) -> Frame {
    // The other master needs the group to tell it from the topic in the name of a retry topic.
    let group =
        popped_by.or_else(|| properties::get(&message.properties, properties::PRODUCER_GROUP)).map(str::to_owned);
    let own_group = || format!("InnerProducerGroup_{}_{}", config.broker_name, config.broker_id);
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
    Frame::request(request::SEND_MESSAGE_V2).with_header(&header).with_body(message.body.clone())
}

/// The masters of a route that take messages, except those of the set `own`.
fn writable(route: TopicRouteData, own: &str) -> Vec<String> {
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
    use crate::tests::message;
    use proto::BrokerId;
    use proto::body::QueueData;

    #[test]
    fn a_message_goes_to_a_master_that_takes_it() {
        let set = |name: &str, id: BrokerId| BrokerData {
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
            broker_datas: vec![
                set("own", BrokerId(0)),
                set("fine", BrokerId(0)),
                set("full", BrokerId(0)),
                set("without-master", BrokerId(1)),
            ],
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
}
