//! Encodes a registration as requests that nameservers can read. Pure.
//!
//! A nameserver reads at most 16 MiB. A registration of more than half of that is compressed. If it is still too large,
//! it is split, as RocketMQ's brokers do with `enableSplitRegistration`. Each part adds its topics to the earlier ones.
//! A nameserver ignores a version that it knows, so each part has a version of its own. The last part has the real
//! version.

use flate2::Compression;
use flate2::write::ZlibEncoder;
use proto::body::{
    ALL_TOPICS, DataVersion, PART_OF_REGISTRATION, RegisterBrokerBody, TopicConfig, TopicConfigSerializeWrapper,
};
use proto::code::request;
use proto::header::RegisterBrokerRequest;
use proto::remoting::{Frame, MAX_FRAME};
use std::collections::BTreeMap;
use std::io::Write;

/// Most bytes of one request's body.
pub(super) const LARGEST: usize = MAX_FRAME / 2;
/// Most bytes that Baton's nameserver inflates. RocketMQ's has no limit.
const INFLATED: usize = MAX_FRAME;

type Topics = BTreeMap<String, TopicConfig>;

/// A registration. Send its commands in this order.
pub(super) struct Requests {
    pub(super) commands: Vec<Frame>,
    /// Bytes that the registration would take as one uncompressed request.
    pub(super) size: usize,
}

/// `largest` is [`LARGEST`], except in tests.
pub(super) fn requests(
    header: &RegisterBrokerRequest,
    version: DataVersion,
    topics: Topics,
    largest: usize,
) -> Requests {
    let whole = body(version, topics);
    let plain = proto::json::to_vec(&whole);
    let topics = whole.topic_config_serialize_wrapper.topic_config_table;
    let size = plain.len();
    let command = |compressed, body: Vec<u8>| {
        let header = RegisterBrokerRequest { compressed: Some(compressed), ..header.clone() };
        Frame::request(request::REGISTER_BROKER).with_header(&header).with_body(body)
    };
    if size <= largest {
        return Requests { commands: vec![command(false, plain).with_ext(ALL_TOPICS, true)], size };
    }
    if let Some(packed) = compressed(version, &topics).filter(|it| it.len() <= largest) {
        return Requests { commands: vec![command(true, packed).with_ext(ALL_TOPICS, true)], size };
    }
    let parts = split(topics, largest / 2);
    let last = parts.len() - 1;
    let part = |(at, topics): (usize, Topics)| {
        let version = DataVersion { timestamp: version.timestamp - (last - at) as i64, ..version };
        command(false, proto::json::to_vec(&body(version, topics))).with_ext(PART_OF_REGISTRATION, true)
    };
    Requests { commands: parts.into_iter().enumerate().map(part).collect(), size }
}

fn body(version: DataVersion, topics: Topics) -> RegisterBrokerBody {
    let wrapper =
        TopicConfigSerializeWrapper { data_version: version, topic_config_table: topics, ..Default::default() };
    RegisterBrokerBody { filter_server_list: Vec::new(), topic_config_serialize_wrapper: wrapper }
}

/// The registration in RocketMQ's compressed form. `registration.rs` of the nameserver has the layout. `None` if the
/// form cannot hold a topic: it has no place for unit flags and order, and blanks end a field.
fn compressed(version: DataVersion, topics: &Topics) -> Option<Vec<u8>> {
    let mut plain = Vec::new();
    section(&mut plain, &proto::json::to_vec(&version));
    plain.extend((topics.len() as i32).to_be_bytes());
    for it in topics.values() {
        let text = line(it).filter(|_| it.topic_sys_flag == 0 && !it.order)?;
        section(&mut plain, text.as_bytes());
    }
    section(&mut plain, b"[]"); // filter servers
    plain.extend(0i32.to_be_bytes()); // static topics
    if plain.len() > INFLATED {
        return None;
    }
    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(&plain).and_then(|()| encoder.finish()).ok()
}

fn section(out: &mut Vec<u8>, text: &[u8]) {
    out.extend((text.len() as i32).to_be_bytes());
    out.extend(text);
}

/// `name readQueues writeQueues perm filterType {attributes}`
fn line(topic: &TopicConfig) -> Option<String> {
    let (name, filter) = (&topic.topic_name, &topic.topic_filter_type);
    let mut fields = vec![
        name.clone(),
        topic.read_queue_nums.to_string(),
        topic.write_queue_nums.to_string(),
        topic.perm.to_string(),
    ];
    fields.push(filter.clone());
    if !topic.attributes.is_empty() {
        fields.push(String::from_utf8(proto::json::to_vec(&topic.attributes)).ok()?);
    }
    fields.iter().all(|it| !it.contains(' ')).then(|| fields.join(" "))
}

/// Splits the topics into parts of about `bytes` each. Each part but the last has at least two topics, because a
/// nameserver refuses a single topic of an unknown broker.
fn split(topics: Topics, bytes: usize) -> Vec<Topics> {
    let (mut parts, mut size) = (vec![Topics::new()], 0);
    for (name, topic) in topics {
        let more = name.len() + proto::json::to_vec(&topic).len();
        if size + more > bytes && parts.last().is_some_and(|it| it.len() >= 2) {
            parts.push(Topics::new());
            size = 0;
        }
        size += more;
        parts.last_mut().map(|it| it.insert(name, topic));
    }
    parts
}

#[cfg(test)]
mod tests;
