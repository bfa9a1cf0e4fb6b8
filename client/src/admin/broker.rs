//! Requests to one broker, which the caller names by its address.

use super::{Admin, Result};
use proto::body::{
    ConsumeStats, EpochEntryCache, GroupList, HaRuntimeInfo, KvTable, SubscriptionGroupConfig,
    SubscriptionGroupWrapper, TopicConfig, TopicConfigSerializeWrapper, TopicStatsTable,
};
use proto::code::request;
use proto::header::{
    CreateTopicRequest, DeleteTopicRequest, GetConsumeStatsRequest, GetMaxOffsetRequest, GetMinOffsetRequest,
    GetTopicConfigRequest, GetTopicStatsInfoRequest, OffsetResponse, QueryTopicConsumeByWhoRequest,
    SearchOffsetRequest,
};
use proto::remoting::Frame;
use proto::topic::AUTO_CREATE_TOPIC_KEY_TOPIC;
use std::collections::BTreeMap;

impl Admin {
    /// UPDATE_AND_CREATE_TOPIC (17): creates the topic, or changes its settings.
    pub async fn create_topic(&self, broker: &str, topic: &TopicConfig) -> Result<()> {
        // A removal, such as `-key`, has no value.
        let change =
            |(key, value): (&String, _)| if key.starts_with('-') { key.clone() } else { format!("{key}={value}") };
        let attributes: Vec<_> = topic.attributes.iter().map(change).collect();
        let header = CreateTopicRequest {
            topic: topic.topic_name.clone(),
            default_topic: Some(AUTO_CREATE_TOPIC_KEY_TOPIC.to_owned()),
            read_queue_nums: topic.read_queue_nums,
            write_queue_nums: topic.write_queue_nums,
            perm: topic.perm,
            topic_filter_type: Some(topic.topic_filter_type.clone()),
            topic_sys_flag: Some(topic.topic_sys_flag),
            order: Some(topic.order),
            attributes: Some(attributes.join(",")),
            force: Some(false),
        };
        self.succeed(broker, Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&header)).await.map(|_| ())
    }

    /// DELETE_TOPIC_IN_BROKER (215). The topic has to be deleted from the nameservers separately.
    pub async fn delete_topic(&self, broker: &str, topic: &str) -> Result<()> {
        let header = DeleteTopicRequest { topic: topic.to_owned() };
        self.succeed(broker, Frame::request(request::DELETE_TOPIC_IN_BROKER).with_header(&header)).await.map(|_| ())
    }

    /// GET_ALL_TOPIC_CONFIG (21): returns every topic of the broker.
    pub async fn all_topic_config(&self, broker: &str) -> Result<TopicConfigSerializeWrapper> {
        self.table(broker).await
    }

    /// GET_ALL_SUBSCRIPTIONGROUP_CONFIG (201): returns every consumer group of the broker.
    pub async fn all_group_config(&self, broker: &str) -> Result<SubscriptionGroupWrapper> {
        self.table(broker).await
    }

    /// GET_TOPIC_CONFIG (351): returns the settings of a topic.
    pub async fn topic_config(&self, broker: &str, topic: &str) -> Result<TopicConfig> {
        let header = GetTopicConfigRequest { topic: topic.to_owned() };
        self.body(broker, Frame::request(request::GET_TOPIC_CONFIG).with_header(&header)).await
    }

    /// UPDATE_AND_CREATE_SUBSCRIPTIONGROUP (200): creates the group, or changes its settings.
    pub async fn create_group(&self, broker: &str, group: &SubscriptionGroupConfig) -> Result<()> {
        let request =
            Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP).with_body(proto::json::to_vec(group));
        self.succeed(broker, request).await.map(|_| ())
    }

    /// GET_TOPIC_STATS_INFO (202): returns the offsets of each queue.
    pub async fn topic_stats(&self, broker: &str, topic: &str) -> Result<TopicStatsTable> {
        let header = GetTopicStatsInfoRequest { topic: topic.to_owned() };
        self.body(broker, Frame::request(request::GET_TOPIC_STATS_INFO).with_header(&header)).await
    }

    /// GET_BROKER_RUNTIME_INFO (28): returns the broker's figures by name.
    pub async fn broker_runtime_info(&self, broker: &str) -> Result<BTreeMap<String, String>> {
        let body: KvTable = self.body(broker, Frame::request(request::GET_BROKER_RUNTIME_INFO)).await?;
        Ok(body.table)
    }

    /// GET_BROKER_CONFIG (26): returns `key=value` lines.
    pub async fn broker_config(&self, broker: &str) -> Result<String> {
        let answer = self.succeed(broker, Frame::request(request::GET_BROKER_CONFIG)).await?;
        Ok(String::from_utf8_lossy(&answer.body).into_owned())
    }

    /// GET_BROKER_EPOCH_CACHE (1007): returns which master wrote which bytes of this broker's log.
    pub async fn broker_epoch(&self, broker: &str) -> Result<EpochEntryCache> {
        self.body(broker, Frame::request(request::GET_BROKER_EPOCH_CACHE)).await
    }

    /// GET_BROKER_HA_STATUS (907): returns the state of replication.
    pub async fn ha_status(&self, broker: &str) -> Result<HaRuntimeInfo> {
        self.body(broker, Frame::request(request::GET_BROKER_HA_STATUS)).await
    }

    /// GET_MAX_OFFSET (30): returns the end of a queue.
    pub async fn max_offset(&self, broker: &str, topic: &str, queue_id: i32) -> Result<i64> {
        let header = GetMaxOffsetRequest { topic: topic.to_owned(), queue_id, committed: Some(true) };
        self.offset(broker, Frame::request(request::GET_MAX_OFFSET).with_header(&header)).await
    }

    /// GET_MIN_OFFSET (31): returns the first offset of a queue.
    pub async fn min_offset(&self, broker: &str, topic: &str, queue_id: i32) -> Result<i64> {
        let header = GetMinOffsetRequest { topic: topic.to_owned(), queue_id };
        self.offset(broker, Frame::request(request::GET_MIN_OFFSET).with_header(&header)).await
    }

    /// SEARCH_OFFSET_BY_TIMESTAMP (29): returns the first offset stored at this time or later, in milliseconds since
    /// 1970.
    pub async fn search_offset(&self, broker: &str, topic: &str, queue_id: i32, timestamp: i64) -> Result<i64> {
        let header = SearchOffsetRequest { topic: topic.to_owned(), queue_id, timestamp, boundary_type: None };
        self.offset(broker, Frame::request(request::SEARCH_OFFSET_BY_TIMESTAMP).with_header(&header)).await
    }

    /// GET_CONSUME_STATS (208): returns a group's offsets in all its topics, or in one.
    pub async fn consume_stats(&self, broker: &str, group: &str, topic: Option<&str>) -> Result<ConsumeStats> {
        let header = GetConsumeStatsRequest {
            consumer_group: group.to_owned(),
            topic: topic.map(str::to_owned),
            topic_list: None,
        };
        self.body(broker, Frame::request(request::GET_CONSUME_STATS).with_header(&header)).await
    }

    /// QUERY_TOPIC_CONSUME_BY_WHO (300): returns the groups that consume this topic.
    pub async fn topic_consumed_by(&self, broker: &str, topic: &str) -> Result<GroupList> {
        let header = QueryTopicConsumeByWhoRequest { topic: topic.to_owned() };
        self.body(broker, Frame::request(request::QUERY_TOPIC_CONSUME_BY_WHO).with_header(&header)).await
    }

    async fn offset(&self, broker: &str, request: Frame) -> Result<i64> {
        Ok(self.header::<OffsetResponse>(broker, request).await?.offset)
    }
}
