//! Requests to controllers, nameservers and brokers. Each uses a new connection. Where a function returns an `Option`,
//! `None` means that there was no answer or an error.

use crate::record::{self, Record};
use crate::wire;
use bytes::Bytes;
use proto::remoting::Frame;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub const OK: i32 = 0;
/// The consumer group of tests that need no particular one.
pub const TEST_GROUP: &str = "test-consumer";
/// How long to wait for one answer. The time is short because the process may be stopped, and others can be asked.
const PROMPT: Duration = Duration::from_millis(500);

/// What the controllers have committed about a broker set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replicas {
    pub master_id: i64,
    pub master_address: String,
    pub master_epoch: i32,
    pub sync_state_set_epoch: i32,
    pub in_sync: BTreeSet<i64>,
    pub not_in_sync: BTreeSet<i64>,
    /// By broker id, for all replicas.
    pub addresses: BTreeMap<i64, String>,
}

/// An entry of a replica's epoch history: epoch, start, end.
pub type EpochEntry = (i32, i64, i64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Epochs {
    pub broker_id: i64,
    pub entries: Vec<EpochEntry>,
    pub max_offset: i64,
}

/// CONTROLLER_GET_METADATA_INFO (1005): returns the address of the leader that this controller names.
pub fn leader_according_to(controller: &str) -> Option<String> {
    let answer = ask(controller, Frame::request(1005))?;
    answer.ext.get("controllerLeaderAddress").filter(|it| !it.is_empty()).map(str::to_owned)
}

/// CONTROLLER_GET_SYNC_STATE_DATA (1006): asks the controller leader.
pub fn replicas(leader: &str, broker_set: &str) -> Option<Replicas> {
    let body = serde_json::to_vec(&[broker_set]).expect("a list of text is JSON");
    let answer = ask(leader, Frame::request(1006).with_body(body))?;
    let all: Value = serde_json::from_slice(&answer.body).ok()?;
    let info = &all["replicasInfoTable"][broker_set];
    let mut addresses = BTreeMap::new();
    let mut ids = |list: &Value| {
        let list = list.as_array().into_iter().flatten();
        list.filter_map(|it| {
            let id = it["brokerId"].as_i64()?;
            addresses.insert(id, it["brokerAddress"].as_str()?.to_owned());
            Some(id)
        })
        .collect::<BTreeSet<_>>()
    };
    let in_sync = ids(&info["inSyncReplicas"]);
    let not_in_sync = ids(&info["notInSyncReplicas"]);
    Some(Replicas {
        master_id: info["masterBrokerId"].as_i64()?,
        master_address: info["masterAddress"].as_str()?.to_owned(),
        master_epoch: i32::try_from(info["masterEpoch"].as_i64()?).ok()?,
        sync_state_set_epoch: i32::try_from(info["syncStateSetEpoch"].as_i64()?).ok()?,
        in_sync,
        not_in_sync,
        addresses,
    })
}

/// CONTROLLER_ELECT_MASTER (1002) as an operator sends it: makes the replica `id` master.
pub fn elect(leader: &str, cluster: &str, broker_set: &str, id: i64) -> std::io::Result<Frame> {
    let request = Frame::request(1002)
        .with_ext("clusterName", cluster)
        .with_ext("brokerName", broker_set)
        .with_ext("brokerId", id)
        .with_ext("designateElect", true);
    wire::call(leader, request, Duration::from_secs(5))
}

/// BATON_EXPLAIN (31011): returns a controller's explanation of a broker set, or an empty text without an answer.
pub fn explain(controller: &str, broker_set: &str) -> String {
    let answer = ask(controller, Frame::request(31011).with_ext("brokerName", broker_set));
    answer.map(|it| String::from_utf8_lossy(&it.body).into_owned()).unwrap_or_default()
}

/// GET_BROKER_EPOCH_CACHE (1007): returns the broker's epoch history.
pub fn epochs(broker: &str) -> Option<Epochs> {
    let answer = ask(broker, Frame::request(1007))?;
    let all: Value = serde_json::from_slice(&answer.body).ok()?;
    let entry = |it: &Value| {
        let number = |key: &str| it[key].as_i64();
        Some((i32::try_from(number("epoch")?).ok()?, number("startOffset")?, number("endOffset")?))
    };
    Some(Epochs {
        broker_id: all["brokerId"].as_i64()?,
        entries: all["epochList"].as_array()?.iter().map(entry).collect::<Option<_>>()?,
        max_offset: all["maxOffset"].as_i64()?,
    })
}

/// SET_MESSAGE_REQUEST_MODE (401): lets a group pop a topic. Returns the answer even if it is an error.
pub fn let_pop(broker: &str, topic: &str, group: &str) -> std::io::Result<Frame> {
    let mode = serde_json::json!({ "topic": topic, "consumerGroup": group, "mode": "POP", "popShareQueueNum": 0 });
    wire::call(broker, Frame::request(401).with_body(mode.to_string()), Duration::from_secs(5))
}

/// GET_ALL_TOPIC_CONFIG (21): whether this replica has the topic's configuration.
pub fn knows_topic(broker: &str, topic: &str) -> bool {
    let all = ask(broker, Frame::request(21)).and_then(|it| serde_json::from_slice::<Value>(&it.body).ok());
    all.is_some_and(|it| it["topicConfigTable"].get(topic).is_some())
}

/// GET_ROUTEINFO_BY_TOPIC (105): returns the addresses of a broker set that has the topic, by broker id.
pub fn route(nameserver: &str, topic: &str, broker_set: &str) -> Option<BTreeMap<i64, String>> {
    let request = Frame::request(105).with_ext("topic", topic).with_ext("acceptStandardJsonOnly", true);
    let answer = ask(nameserver, request.with_ext(proto::body::CREATES_TOPIC, false))?;
    let all: Value = serde_json::from_slice(&answer.body).ok()?;
    let set = all["brokerDatas"].as_array()?.iter().find(|it| it["brokerName"] == broker_set)?.clone();
    let addresses = set["brokerAddrs"].as_object()?.iter();
    addresses.map(|(id, address)| Some((id.parse().ok()?, address.as_str()?.to_owned()))).collect()
}

/// Returns the master's address as the nameserver knows it.
pub fn master_address(nameserver: &str, topic: &str, broker_set: &str) -> Option<String> {
    route(nameserver, topic, broker_set)?.remove(&0)
}

/// UPDATE_AND_CREATE_TOPIC (17): creates or changes a topic. Returns the answer even if it is an error.
pub fn create_topic(broker: &str, topic: &str, queues: i32) -> std::io::Result<Frame> {
    let request = Frame::request(17)
        .with_ext("topic", topic)
        .with_ext("defaultTopic", "TBW102")
        .with_ext("readQueueNums", queues)
        .with_ext("writeQueueNums", queues)
        .with_ext("perm", 6)
        .with_ext("topicFilterType", "SINGLE_TAG")
        .with_ext("topicSysFlag", 0)
        .with_ext("order", false);
    wire::call(broker, request, Duration::from_secs(5))
}

/// DELETE_TOPIC_IN_BROKER (215). Returns the answer even if it is an error.
pub fn delete_topic(broker: &str, topic: &str) -> std::io::Result<Frame> {
    wire::call(broker, Frame::request(215).with_ext("topic", topic), Duration::from_secs(5))
}

/// UPDATE_AND_CREATE_SUBSCRIPTIONGROUP (200): creates or changes a subscription group. Returns the answer even if it is
/// an error.
pub fn create_group(broker: &str, group: &str) -> std::io::Result<Frame> {
    let body = serde_json::to_vec(&serde_json::json!({ "groupName": group })).expect("a map is JSON");
    wire::call(broker, Frame::request(200).with_body(body), Duration::from_secs(5))
}

/// SEND_MESSAGE_V2 (310) as a Java producer sends it.
pub fn send_request(topic: &str, queue_id: i32, body: impl Into<Bytes>) -> Frame {
    let born = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).expect("after 1970").as_millis();
    Frame::request(310)
        .with_ext("a", "test-producer")
        .with_ext("b", topic)
        .with_ext("c", "TBW102")
        .with_ext("d", 4)
        .with_ext("e", queue_id)
        .with_ext("f", 0)
        .with_ext("g", born)
        .with_ext("h", 0)
        .with_ext("i", "")
        .with_ext("j", 0)
        .with_ext("k", false)
        .with_ext("m", false)
        .with_body(body)
}

/// PULL_MESSAGE (11) without long polling: returns up to 32 messages from `offset` on, and the next offset. An error
/// says what is wrong with the answer.
pub fn pull(
    connection: &mut wire::Connection,
    topic: &str,
    queue_id: i32,
    offset: i64,
) -> Result<(Vec<Record>, i64), String> {
    let request = pull_request(TEST_GROUP, topic, queue_id, offset, Duration::ZERO);
    pulled(&connection.call(request, Duration::from_secs(5)).map_err(|error| error.to_string())?)
}

/// Returns the messages in the answer to a pull, and the next offset.
pub fn pulled(answer: &Frame) -> Result<(Vec<Record>, i64), String> {
    let next = answer.ext.get("nextBeginOffset").and_then(|it| it.parse().ok());
    let next: i64 = next.ok_or_else(|| format!("pull answered {}: {:?}", answer.code, answer.remark))?;
    match answer.code {
        OK => Ok((record::decode_all(&answer.body)?, next)),
        19..=21 => Ok((Vec::new(), next)),
        code => Err(format!("pull answered {code}: {:?}", answer.remark)),
    }
}

/// Reads all messages of a queue from this broker. Returns `None` if the broker does not serve it.
pub fn read_queue(broker: &str, topic: &str, queue_id: i32) -> Option<Vec<Record>> {
    let mut connection = wire::Connection::open(broker, Duration::from_secs(5)).ok()?;
    let (mut all, mut offset) = (Vec::new(), 0);
    loop {
        let (records, next) = pull(&mut connection, topic, queue_id, offset).ok()?;
        // The queue may begin later than 0.
        if records.is_empty() && next <= offset {
            return Some(all);
        }
        all.extend(records);
        offset = next;
    }
}

/// Flags of a pull: the request contains a subscription, and the broker may hold it.
const SUBSCRIPTION: i32 = 4;
const SUSPEND: i32 = 2;

/// PULL_MESSAGE (11): asks for up to 32 messages from `offset` on. If there is none, the broker waits for `wait`.
pub fn pull_request(group: &str, topic: &str, queue_id: i32, offset: i64, wait: Duration) -> Frame {
    Frame::request(11)
        .with_ext("consumerGroup", group)
        .with_ext("topic", topic)
        .with_ext("queueId", queue_id)
        .with_ext("queueOffset", offset)
        .with_ext("maxMsgNums", 32)
        .with_ext("sysFlag", SUBSCRIPTION | if wait.is_zero() { 0 } else { SUSPEND })
        .with_ext("commitOffset", 0)
        .with_ext("suspendTimeoutMillis", wait.as_millis())
        .with_ext("subscription", "*")
        .with_ext("subVersion", 0)
        .with_ext("expressionType", "TAG")
}

/// GET_BROKER_RUNTIME_INFO (28): returns the end of this broker's own commit log.
pub fn log_end(broker: &str) -> Option<i64> {
    let figures: Value = serde_json::from_slice(&ask(broker, Frame::request(28))?.body).ok()?;
    figures["table"]["commitLogMaxOffset"].as_str()?.parse().ok()
}

/// GET_MAX_OFFSET (30): returns the end of a queue. A slave answers with that of its master.
pub fn queue_end(broker: &str, topic: &str, queue_id: i32) -> Option<i64> {
    let request = Frame::request(30).with_ext("topic", topic).with_ext("queueId", queue_id);
    ask(broker, request)?.ext.get("offset")?.parse().ok()
}

/// UPDATE_CONSUMER_OFFSET (15): commits a consumer group's offset.
pub fn commit_offset(broker: &str, group: &str, topic: &str, queue_id: i32, offset: i64) -> std::io::Result<Frame> {
    let request = offset_request(15, group, topic, queue_id).with_ext("commitOffset", offset);
    wire::call(broker, request, Duration::from_secs(5))
}

/// QUERY_CONSUMER_OFFSET (14): returns a consumer group's committed offset.
pub fn committed_offset(broker: &str, group: &str, topic: &str, queue_id: i32) -> Option<i64> {
    ask(broker, offset_request(14, group, topic, queue_id))?.ext.get("offset")?.parse().ok()
}

/// A request about a consumer group's offset in one queue.
pub fn offset_request(code: i32, group: &str, topic: &str, queue_id: i32) -> Frame {
    Frame::request(code).with_ext("consumerGroup", group).with_ext("topic", topic).with_ext("queueId", queue_id)
}

/// Returns the answer unless it is an error.
fn ask(address: &str, request: Frame) -> Option<Frame> {
    wire::call(address, request, PROMPT).ok().filter(|it| it.code == OK)
}

/// Whether a query by key has found messages, and the index files have them all. A broker finds newer ones in its log.
pub fn is_from_index_files(answer: &Frame) -> bool {
    let Ok(header) = answer.header::<proto::header::QueryMessageResponse>() else { return false };
    let newest = proto::message::records(&answer.body).flatten().map(|it| it.physical_offset).max();
    header.index_last_update_timestamp > 0 && newest.is_some_and(|it| it <= header.index_last_update_phyoffset)
}
