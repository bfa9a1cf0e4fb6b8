//! Checks and encodes a message once for all attempts.

use super::{ProducerOptions, SendError};
use crate::message::Message;
use bytes::Bytes;
use node::clock::wall_ms;
use node::socket::source_towards;
use node::unique_key;
use proto::batch::BatchMessage;
use proto::body::MessageQueue;
use proto::code::request;
use proto::compression;
use proto::header::SendMessageRequest;
use proto::message::sys_flag;
use proto::properties;
use proto::remoting::Frame;
use proto::topic::AUTO_CREATE_TOPIC_KEY_TOPIC;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::OnceLock;

pub(crate) struct Prepared {
    pub(crate) msg_id: String,
    code: i32,
    /// Each attempt sets the queue.
    header: SendMessageRequest,
    body: Bytes,
}

impl Prepared {
    pub(crate) fn single(message: &Message, options: &ProducerOptions) -> Result<Prepared, SendError> {
        check(message, options)?;
        let msg_id = unique_key::next(own_address());
        let (body, flags) = compressed(&message.body, options);
        let header = SendMessageRequest {
            sys_flag: flags,
            flag: message.flag,
            properties: Some(encode_properties(message, &msg_id)),
            batch: Some(false),
            ..header(&message.topic, options)
        };
        Ok(Prepared { msg_id, code: request::SEND_MESSAGE_V2, header, body })
    }

    pub(super) fn batch(messages: &[Message], options: &ProducerOptions) -> Result<Prepared, SendError> {
        let Some(first) = messages.first() else {
            return Err(SendError::Illegal { topic: String::new(), why: "the batch is empty".into() });
        };
        let illegal = |why: String| SendError::Illegal { topic: first.topic.clone(), why };
        let mut keys = Vec::with_capacity(messages.len());
        let mut batch = Vec::with_capacity(messages.len());
        for message in messages {
            check(message, options)?;
            if message.topic != first.topic {
                return Err(illegal(format!("a batch has one topic, this one also has {}", message.topic)));
            }
            if message.properties.iter().any(|(name, _)| name == properties::DELAY) {
                return Err(illegal("a batch takes no delayed message; send it alone".into()));
            }
            let key = unique_key::next(own_address());
            let encoded = encode_properties(message, &key);
            batch.push(BatchMessage { flag: message.flag, body: message.body.clone(), properties: encoded });
            keys.push(key);
        }
        let body = proto::batch::encode(&batch).map_err(|e| illegal(e.to_string()))?;
        if body.len() > options.max_message_size {
            return Err(illegal(format!(
                "the batch has {} bytes, at most {} are allowed",
                body.len(),
                options.max_message_size
            )));
        }
        // The batch itself has the key of its first message.
        let own = properties::build([(properties::UNIQ_KEY, keys[0].as_str()), (properties::WAIT, "true")]);
        let header = SendMessageRequest { properties: Some(own), batch: Some(true), ..header(&first.topic, options) };
        let msg_id = keys.join(",");
        Ok(Prepared { msg_id, code: request::SEND_BATCH_MESSAGE, header, body: body.into() })
    }

    pub(super) fn topic(&self) -> &str {
        &self.header.topic
    }

    pub(crate) fn command(&mut self, queue: &MessageQueue) -> Frame {
        (self.header.queue_id, self.header.broker_name) = (queue.queue_id, Some(queue.broker_name.clone()));
        Frame::request(self.code).with_header(&self.header).with_body(self.body.clone())
    }
}

fn header(topic: &str, options: &ProducerOptions) -> SendMessageRequest {
    SendMessageRequest {
        producer_group: options.group.clone(),
        topic: topic.to_owned(),
        default_topic: AUTO_CREATE_TOPIC_KEY_TOPIC.to_owned(),
        default_topic_queue_nums: crate::routes::DEFAULT_QUEUES,
        born_timestamp: wall_ms(),
        reconsume_times: Some(0),
        unit_mode: Some(false),
        ..SendMessageRequest::default()
    }
}

/// Refuses messages that the broker would refuse, without a round trip.
fn check(message: &Message, options: &ProducerOptions) -> Result<(), SendError> {
    let illegal = |why: String| Err(SendError::Illegal { topic: message.topic.clone(), why });
    if let Err(why) = proto::topic::validate_topic(&message.topic) {
        return illegal(why.to_string());
    }
    if message.body.is_empty() {
        return illegal("the body is empty; RocketMQ stores only messages with a body".into());
    }
    if message.body.len() > options.max_message_size {
        return illegal(format!(
            "the body has {} bytes, at most {} are allowed",
            message.body.len(),
            options.max_message_size
        ));
    }
    if let Some(name) = message.bad_property() {
        return illegal(format!("property `{name}`: name and value must not be empty nor contain the bytes 1 and 2"));
    }
    let size: usize = message.properties.iter().map(|(name, value)| name.len() + value.len() + 2).sum();
    if size + 64 > properties::MAX_BYTES {
        return illegal(format!(
            "its properties have {size} bytes, at most {} are allowed",
            properties::MAX_BYTES - 64
        ));
    }
    Ok(())
}

/// Part of each message id. Any address outside would do to ask for it: nothing is sent.
fn own_address() -> IpAddr {
    static ADDRESS: OnceLock<IpAddr> = OnceLock::new();
    let outside = SocketAddr::from(([192, 0, 2, 1], 9));
    *ADDRESS.get_or_init(|| source_towards(outside).unwrap_or(Ipv4Addr::LOCALHOST.into()))
}

fn encode_properties(message: &Message, unique_key: &str) -> String {
    let given = message.properties.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let own = |name: &str| !message.properties.iter().any(|(it, _)| it == name);
    let wait = own(properties::WAIT).then_some((properties::WAIT, "true"));
    properties::build(
        given.filter(|(name, _)| *name != properties::UNIQ_KEY).chain([(properties::UNIQ_KEY, unique_key)]).chain(wait),
    )
}

/// A body that compression does not shrink travels as it is.
fn compressed(body: &Bytes, options: &ProducerOptions) -> (Bytes, i32) {
    if options.compress_over == 0 || body.len() < options.compress_over {
        return (body.clone(), 0);
    }
    match compression::compress(body) {
        Ok(smaller) if smaller.len() < body.len() => {
            (smaller.into(), sys_flag::COMPRESSED | sys_flag::COMPRESSION_ZLIB)
        }
        _ => (body.clone(), 0),
    }
}
