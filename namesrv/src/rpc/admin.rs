//! Operators' requests about brokers and topics (106, 205, 327, 206, 224, 304, 311–313, 216).

use super::{Answer, Keeping, Nameserver, Result, success};
use crate::kv::{ORDER_TOPIC_CONFIG, WRITE_PERM_WIPED};
use crate::route::{Asker, UnitTopics};
use proto::body::TopicList;
use proto::code::{request, response};
use proto::header::{
    AddWritePermOfBrokerResponse, DeleteTopicInNamesrvRequest, GetTopicsByClusterRequest,
    WipeWritePermOfBrokerResponse, WritePermOfBrokerRequest,
};
use proto::remoting::Frame;
use tracing::info;

impl Nameserver {
    pub(super) fn cluster_info(&self, asker: Asker) -> Frame {
        let mut info = self.table.cluster_info();
        self.table.replace_addresses(info.broker_addr_table.values_mut(), asker);
        success().with_body(proto::json::to_vec(&info))
    }

    /// The order is kept with the key-value settings, so it outlasts the set's registrations and this process.
    pub(super) fn wipe_write_permission(&mut self, request: &Frame) -> Result<Answer> {
        let WritePermOfBrokerRequest { broker_name: broker_set } = request.header()?;
        let wipe_topic_count = self.table.count_topics(&broker_set) as i32;
        let answer = success().with_header(&WipeWritePermOfBrokerResponse { wipe_topic_count });
        if wipe_topic_count == 0 {
            return Ok(answer.into());
        }
        info!(broker_set, topics = wipe_topic_count, "write permission wiped until addWritePerm");
        Ok(self.change_kv(answer, Keeping::IfPossible, |kv| kv.put(WRITE_PERM_WIPED, &broker_set, Some("true".into()))))
    }

    pub(super) fn add_write_permission(&mut self, request: &Frame) -> Result<Answer> {
        let WritePermOfBrokerRequest { broker_name: broker_set } = request.header()?;
        let add_topic_count = self.table.count_topics(&broker_set) as i32;
        let answer = success().with_header(&AddWritePermOfBrokerResponse { add_topic_count });
        if !self.kv.namespace(WRITE_PERM_WIPED).is_some_and(|it| it.contains_key(&broker_set)) {
            return Ok(answer.into());
        }
        info!(broker_set, topics = add_topic_count, "write permission added");
        Ok(self.change_kv(answer, Keeping::IfPossible, |kv| kv.delete(WRITE_PERM_WIPED, &broker_set)))
    }

    pub(super) fn all_topics(&self) -> Frame {
        match self.config.enable_all_topic_list {
            true => topic_list(self.table.topics(), None),
            false => disabled(),
        }
    }

    pub(super) fn topics_by_cluster(&self, request: &Frame) -> Result {
        let header: GetTopicsByClusterRequest = request.header()?;
        Ok(match self.config.enable_topic_list {
            true => topic_list(self.table.topics_of_cluster(&header.cluster), None),
            false => disabled(),
        })
    }

    pub(super) fn system_topics(&self, asker: Asker) -> Frame {
        let (topics, broker_addr) = self.table.system_topics(asker);
        topic_list(topics, broker_addr)
    }

    pub(super) fn unit_topics(&self, request: &Frame) -> Frame {
        if !self.config.enable_topic_list {
            return disabled();
        }
        let which = match request.code {
            request::GET_UNIT_TOPIC_LIST => UnitTopics::Unit,
            request::GET_HAS_UNIT_SUB_TOPIC_LIST => UnitTopics::UnitSub,
            _ => UnitTopics::UnitSubButNotUnit,
        };
        topic_list(self.table.unit_topics(which), None)
    }

    /// With its last route a topic also loses its order configuration, which would give the next one its queues.
    pub(super) fn delete_topic(&mut self, request: &Frame) -> Result<Answer> {
        let DeleteTopicInNamesrvRequest { topic, cluster_name } = request.header()?;
        self.table.delete_topic(&topic, cluster_name.as_deref().filter(|it| !it.is_empty()));
        info!(topic, cluster = cluster_name, "topic deleted from routes");
        let is_left = self.table.route(&topic, self.rules()).is_some();
        if is_left || self.kv.get(ORDER_TOPIC_CONFIG, &topic).is_none() {
            return Ok(success().into());
        }
        Ok(self.change_kv(success(), Keeping::IfPossible, |kv| kv.delete(ORDER_TOPIC_CONFIG, &topic)))
    }
}

fn topic_list(topics: Vec<String>, broker_addr: Option<String>) -> Frame {
    success().with_body(proto::json::to_vec(&TopicList { topic_list: topics, broker_addr }))
}

fn disabled() -> Frame {
    Frame::error(response::SYSTEM_ERROR, "disable")
}
