//! The requests of the clients.

use anyhow::Context;
use bytes::Bytes;
use node::clock::wall_ms;
use proto::body::{SubscriptionGroupConfig, TopicConfig};
use proto::code::request;
use proto::header::{CreateTopicRequest, PopMessageRequest, PopMessageResponse, SendMessageRequest};
use proto::remoting::Frame;
use serde_json::json;

/// The group of all producers.
pub const PRODUCERS: &str = "bench-producers";
/// Most messages that one request returns.
const BATCH: i32 = 32;
pub const INVISIBLE_MS: i64 = 60_000;

/// SEND_MESSAGE_V2 (310). `properties` has RocketMQ's form.
pub fn send(topic: &str, queue_id: i32, properties: &str, body: impl Into<Bytes>) -> Frame {
    Frame::request(request::SEND_MESSAGE_V2).with_header(&send_header(topic, queue_id, properties)).with_body(body)
}

pub fn send_header(topic: &str, queue_id: i32, properties: &str) -> SendMessageRequest {
    SendMessageRequest {
        producer_group: PRODUCERS.into(),
        topic: topic.into(),
        default_topic: "TBW102".into(),
        default_topic_queue_nums: 8,
        queue_id,
        born_timestamp: wall_ms(),
        properties: Some(properties.into()),
        ..SendMessageRequest::default()
    }
}

/// POP_MESSAGE (200050), which does not wait for messages.
pub fn pop(group: &str, topic: &str, queue_id: i32) -> Frame {
    Frame::request(request::POP_MESSAGE).with_header(&PopMessageRequest {
        consumer_group: group.into(),
        topic: topic.into(),
        queue_id,
        max_msg_nums: BATCH,
        invisible_time: INVISIBLE_MS,
        ..PopMessageRequest::default()
    })
}

/// Reads `0 QUEUE OFFSET,OFFSET,…`.
pub fn popped(header: &PopMessageResponse) -> anyhow::Result<Vec<i64>> {
    let info = header.msg_offset_info.as_deref().context("a pop without offsets")?;
    let offsets = info.split(' ').nth(2).context("a pop without offsets")?;
    Ok(offsets.split(',').map(str::parse::<i64>).collect::<Result<Vec<_>, _>>()?)
}

/// UPDATE_AND_CREATE_TOPIC_LIST (18).
pub fn create_topics(names: impl Iterator<Item = String>, queues: i32) -> Frame {
    let topic = |topic_name| TopicConfig {
        topic_name,
        read_queue_nums: queues,
        write_queue_nums: queues,
        ..TopicConfig::default()
    };
    let body = json!({ "topicConfigList": names.map(topic).collect::<Vec<_>>() });
    Frame::request(request::UPDATE_AND_CREATE_TOPIC_LIST).with_body(body.to_string())
}

/// UPDATE_AND_CREATE_TOPIC (17). `attributes` has the form `+key=value`.
pub fn set_attributes(topic: &str, queues: i32, attributes: &str) -> Frame {
    Frame::request(request::UPDATE_AND_CREATE_TOPIC).with_header(&CreateTopicRequest {
        topic: topic.into(),
        read_queue_nums: queues,
        write_queue_nums: queues,
        perm: 6,
        attributes: Some(attributes.into()),
        ..CreateTopicRequest::default()
    })
}

/// UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST (225).
pub fn create_groups(names: impl Iterator<Item = String>) -> Frame {
    let group = |group_name| SubscriptionGroupConfig { group_name, ..SubscriptionGroupConfig::default() };
    let body = json!({ "groupConfigList": names.map(group).collect::<Vec<_>>() });
    Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST).with_body(body.to_string())
}
