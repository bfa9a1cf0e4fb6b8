//! Decides from a route which queues take messages and which can be read. Pure.
//!
//! Queues are ordered by broker set and id, so equal routes give equal lists. Only broker sets with a master (id 0) and
//! the write permission take messages. Reading needs neither. This module does not know whether an address is alive.

use proto::MASTER_ID;
use proto::body::{BrokerData, MessageQueue, QueueData, TopicRouteData};

const PERM_WRITE: i32 = 2;
const PERM_READ: i32 = 4;

/// The route of one topic. It is sorted, so two routes differ only if something has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicRoute {
    data: TopicRouteData,
}

impl TopicRoute {
    pub fn new(mut data: TopicRouteData) -> TopicRoute {
        data.broker_datas.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
        data.queue_datas.sort_by(|a, b| a.broker_name.cmp(&b.broker_name));
        TopicRoute { data }
    }

    pub fn data(&self) -> &TopicRouteData {
        &self.data
    }

    /// Returns the queues that take messages of this topic at present. An ordered topic lists its queues itself
    /// (`broker-a:4;broker-b:4`).
    pub fn publish_queues(&self, topic: &str) -> Vec<MessageQueue> {
        if let Some(order) = self.data.order_topic_conf.as_deref().filter(|it| !it.is_empty()) {
            return ordered_queues(topic, order);
        }
        let takes = |it: &&QueueData| it.perm & PERM_WRITE != 0 && self.master(&it.broker_name).is_some();
        self.data
            .queue_datas
            .iter()
            .filter(takes)
            .flat_map(|it| queues(topic, &it.broker_name, it.write_queue_nums))
            .collect()
    }

    /// Returns the queues that may have messages of this topic, even if their set has no master.
    pub fn subscribe_queues(&self, topic: &str) -> Vec<MessageQueue> {
        let has = |it: &&QueueData| it.perm & PERM_READ != 0;
        self.data
            .queue_datas
            .iter()
            .filter(has)
            .flat_map(|it| queues(topic, &it.broker_name, it.read_queue_nums))
            .collect()
    }

    /// Returns the master's address, which takes messages of this broker set.
    pub fn master(&self, broker_name: &str) -> Option<&str> {
        self.set(broker_name)?.broker_addrs.get(&MASTER_ID).map(String::as_str)
    }

    /// Returns this route for a topic that its first message will create. It has at most `queues` queues in each broker
    /// set.
    pub fn inherited(&self, queues: i32) -> TopicRoute {
        let mut data = self.data.clone();
        for it in &mut data.queue_datas {
            it.write_queue_nums = it.write_queue_nums.min(queues);
            it.read_queue_nums = it.read_queue_nums.min(queues);
        }
        TopicRoute { data }
    }

    /// Returns the broker sets that have no master.
    pub fn without_master(&self) -> Vec<String> {
        let has_none = |it: &&BrokerData| !it.broker_addrs.contains_key(&MASTER_ID);
        self.data.broker_datas.iter().filter(has_none).map(|it| it.broker_name.clone()).collect()
    }

    /// Returns the broker sets that lack the write permission.
    pub(crate) fn read_only(&self) -> Vec<String> {
        let sets = self.data.queue_datas.iter().filter(|it| it.perm & PERM_WRITE == 0);
        sets.map(|it| it.broker_name.clone()).collect()
    }

    fn set(&self, broker_name: &str) -> Option<&BrokerData> {
        self.data.broker_datas.iter().find(|it| it.broker_name == broker_name)
    }
}

/// Returns the queue for message number `turn`. A retry avoids the broker set that has failed, unless it is the only
/// one.
pub fn pick<'a>(queues: &'a [MessageQueue], turn: usize, failed: Option<&str>) -> Option<&'a MessageQueue> {
    let at = turn.checked_rem(queues.len())?;
    let mut from_here = queues[at..].iter().chain(&queues[..at]);
    from_here.find(|it| Some(it.broker_name.as_str()) != failed).or(queues.get(at))
}

/// What a route says about a broker set whose master failed at a certain address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Successor<'a> {
    /// Another address is master now.
    At(&'a str),
    /// There is no master.
    None,
    /// The route still names the address that failed. Either the failure is not noticed yet, or the master is back.
    Unchanged,
}

impl TopicRoute {
    pub fn successor(&self, broker_name: &str, failed: &str) -> Successor<'_> {
        match self.master(broker_name) {
            None => Successor::None,
            Some(address) if address == failed => Successor::Unchanged,
            Some(address) => Successor::At(address),
        }
    }
}

fn queues(topic: &str, broker_name: &str, count: i32) -> impl Iterator<Item = MessageQueue> {
    (0..count.max(0)).map(move |queue_id| MessageQueue {
        broker_name: broker_name.to_owned(),
        queue_id,
        topic: topic.to_owned(),
    })
}

/// Skips entries without the form `name:count`.
fn ordered_queues(topic: &str, conf: &str) -> Vec<MessageQueue> {
    let entries = conf.split(';').filter_map(|it| it.rsplit_once(':'));
    entries.flat_map(|(name, count)| queues(topic, name, count.trim().parse().unwrap_or(0))).collect()
}

#[cfg(test)]
mod tests;
