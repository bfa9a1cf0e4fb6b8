//! Reaches the master and other broker sets for the broker's features, as RocketMQ's `EscapeBridge` does.

use super::topology::{BrokerSet, Topology};
use crate::forward::held::Forward;
use crate::wire::{BROKER_SET, FROM_PULL};
use config::Config;
use futures_util::future::BoxFuture;
use node::remoting::Client;
use proto::code::{request, response};
use proto::header::{SendMessageRequest, UpdateConsumerOffsetRequest};
use proto::message::{Message, sys_flag};
use proto::pop::popped_topic;
use proto::properties;
use proto::remoting::Frame;
use proto::topic::{AUTO_CREATE_TOPIC_KEY_TOPIC, DLQ_PREFIX};
use queues::{Commit, Peers, Replica};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Longest wait for the other master, as in RocketMQ.
const TIMEOUT: Duration = Duration::from_secs(3);
/// The other master's settings decide, because it has the topic.
const DEFAULT_QUEUES: i32 = 8;

pub struct OtherBrokers {
    client: Client,
    topology: Arc<Topology>,
    forward: Arc<Forward>,
    /// Number of messages so far. The masters take turns.
    turn: AtomicUsize,
}

impl Peers for OtherBrokers {
    fn reaches_master(&self) -> bool {
        self.forward.reaches_master()
    }

    fn commit(&self, replica: &Replica, Commit { group, topic, queue_id, offset: commit_offset }: Commit<'_>) {
        let progress =
            UpdateConsumerOffsetRequest { consumer_group: group.into(), topic: topic.into(), queue_id, commit_offset };
        let commit = Frame::request(request::UPDATE_CONSUMER_OFFSET).with_header(&progress);
        self.forward.tell_master(commit.with_ext(FROM_PULL, true).with_ext(BROKER_SET, &replica.config.broker_name));
    }

    fn has_undeclared_sets<'a>(&'a self, replica: &'a Replica, topic: &'a str) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let sets = self.topology.newest_sets(replica, topic).await;
            let declaration = &replica.catalog.settings().declaration;
            let is_undeclared =
                |set: &BrokerSet| set.name != replica.config.broker_name && !declaration.has_joined(&set.name);
            match sets {
                Ok(sets) if sets.iter().any(is_undeclared) => true,
                _ if !self.topology.away_sets(replica, topic).is_empty() => true,
                _ => !replica.has_declaration() && !self.topology.is_answered(topic),
            }
        })
    }

    fn send(&self, replica: &Replica, message: Message, popped_by: Option<&str>) -> Result<(), String> {
        let sending = self.send_to_any(replica, message, popped_by);
        tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(sending))
    }
}

impl OtherBrokers {
    pub fn new(client: Client, topology: Arc<Topology>, forward: Arc<Forward>) -> OtherBrokers {
        OtherBrokers { client, topology, forward, turn: AtomicUsize::new(0) }
    }

    async fn send_to_any(&self, replica: &Replica, message: Message, popped_by: Option<&str>) -> Result<(), String> {
        let config = &replica.config;
        let topic = needed_topic(config, &message, popped_by);
        let sets = self.topology.sets(replica, topic).await.unwrap_or_default();
        let others = sets.iter().filter(|set| set.name != config.broker_name && set.write_queues > 0);
        let masters: Vec<&String> = others.flat_map(|set| &set.master).collect();
        let turn = self.turn.fetch_add(1, Ordering::Relaxed);
        let Some(master) = masters.get(turn % masters.len().max(1)) else {
            let why = format!("no other broker set takes messages of the topic {topic}");
            return Err(why);
        };
        let answer = self.client.call(master, command(config, &message, popped_by), TIMEOUT).await;
        let answer = answer.map_err(|error| error.to_string())?;
        match answer.code {
            // Only a master that nobody replaces says that it has no slave. After FLUSH_SLAVE_TIMEOUT a successor may
            // cut the message.
            response::SUCCESS | response::FLUSH_DISK_TIMEOUT | response::SLAVE_NOT_AVAILABLE => Ok(()),
            // Also if the message is too large there. The own master has taken it, and delivers it when it returns.
            code => Err(format!("{master} answered {code}: {}", answer.remark.unwrap_or_default())),
        }
    }
}

/// The topic that a master needs for this message. Consumers pop a retry topic only on brokers that have the topic
/// itself. Any set of the cluster takes a dead letter, and each has a topic with the cluster's name.
fn needed_topic<'a>(config: &'a Config, message: &'a Message, popped_by: Option<&str>) -> &'a str {
    if message.topic.starts_with(DLQ_PREFIX) {
        return &config.broker_cluster_name;
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::message;

    #[test]
    fn a_popped_message_needs_a_master_with_the_topic_that_was_popped() {
        let (config, retry) = (Config::default(), message("%RETRY%g+orders", ""));
        assert_eq!([Some("g"), None].map(|it| needed_topic(&config, &retry, it)), ["orders", "%RETRY%g+orders"]);
    }
}
