//! `queryMsgById`, `queryMsgByKey`, `queryMsgByUniqueKey` and `queryMsgByOffset`: find messages and print them.
//!
//! Each broker set of the topic is asked. If its master does not answer, another replica does: all have the same log,
//! and an index of their own.

use super::super::command::{Action, Command};
use super::super::options::{Given, Opt, refused};
use super::super::table::{Layout, cells};
use super::super::{Context, note, print};
use super::message_details::{self, Track};
use super::queue_reader::{Pulled, QueueReader};
use super::survey::or_empty;
use anyhow::{Context as _, bail, ensure};
use client::{Admin, AdminError, Message, MessageQueue, MessageView, Subscription};
use jiff::tz::TimeZone;
use proto::body::{BrokerData, Traces};
use proto::code::{request, response};
use proto::header::{QueryMessageRequest, TraceRequest};
use proto::light_queue;
use proto::message::parse_offset_message_id;
use proto::properties::{KEY_SEPARATOR, OF_DELIVERY};
use proto::topic::{DLQ_PREFIX, retry_topic};
use std::io::Write;
use std::net::SocketAddr;
use std::ops::Range;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

/// The folder for the bodies of messages, as in RocketMQ.
const BODIES: &str = "/tmp/rocketmq/msgbodys";
/// Most messages that a broker returns for one key, whatever `-m` says.
pub(crate) const MOST_BY_KEY: i32 = 64;

pub(super) const BY_ID: Command = Command {
    name: "queryMsgById",
    about: "Query Message by Id.",
    options: &[
        Opt::value("t", "topic", "topic name").required(),
        Opt::value("i", "msgId", "Message Id").required(),
        Opt::value("g", "consumerGroup", "consumer group name"),
        Opt::value("d", "clientId", "The consumer's client id"),
        Opt::boolean("s", "sendMessage", "resend message"),
        Opt::value("u", "unitName", "unit name"),
        Opt::value("f", "bodyFormat", "print message body by the specified format"),
        Opt::value("c", "cluster", "Cluster name or lmq parent topic, lmq is used to find the route."),
    ],
    action: Action::of(
        &[
            request::VIEW_MESSAGE_BY_ID,
            request::QUERY_MESSAGE,
            request::BATON_TRACE,
            request::QUERY_TOPIC_CONSUME_BY_WHO,
            request::GET_CONSUMER_CONNECTION_LIST,
            request::GET_CONSUME_STATS,
            request::CONSUME_MESSAGE_DIRECTLY,
            request::SEND_MESSAGE_V2,
        ],
        &by_id,
    ),
};

pub(super) const BY_KEY: Command = Command {
    name: "queryMsgByKey",
    about: "Query Message by Key.",
    options: &[
        Opt::value("t", "topic", "Topic name").required(),
        Opt::value("k", "msgKey", "Message Key").required(),
        Opt::value("b", "beginTimestamp", "Begin timestamp(ms). default:0, eg:1676730526212"),
        Opt::value("e", "endTimestamp", "End timestamp(ms). default:Long.MAX_VALUE, eg:1676730526212"),
        Opt::value("m", "maxNum", "The maximum number of messages returned by the query, default:64"),
        Opt::value("c", "cluster", "Cluster name or lmq parent topic, lmq is used to find the route."),
        Opt::value("p", "keyType", "Index key type, default index key type is K, you can use K for keys OR T for tags"),
        Opt::value("l", "lastKey", "Last Key"),
        super::JSON,
    ],
    action: Action::of(&[request::QUERY_MESSAGE], &by_key),
};

pub(super) const BY_UNIQUE_KEY: Command = Command {
    name: "queryMsgByUniqueKey",
    about: "Query Message by Unique key.",
    options: &[
        Opt::value("i", "msgId", "Message Id").required(),
        Opt::value("g", "consumerGroup", "consumer group name"),
        Opt::value("d", "clientId", "The consumer's client id"),
        Opt::value("t", "topic", "The topic of msg").required(),
        Opt::flag("a", "showAll", "Print all message, the limit is 32"),
        Opt::value("c", "cluster", "Cluster name or lmq parent topic, lmq is used to find the route."),
        Opt::value("s", "startTime", "startTime"),
        Opt::value("e", "endTime", "endTime"),
    ],
    action: Action::of(
        &[
            request::QUERY_MESSAGE,
            request::BATON_TRACE,
            request::QUERY_TOPIC_CONSUME_BY_WHO,
            request::GET_CONSUMER_CONNECTION_LIST,
            request::GET_CONSUME_STATS,
            request::CONSUME_MESSAGE_DIRECTLY,
        ],
        &by_unique_key,
    ),
};

pub(super) const BY_OFFSET: Command = Command {
    name: "queryMsgByOffset",
    about: "Query Message by offset.",
    options: &[
        Opt::value("t", "topic", "topic name").required(),
        Opt::value("b", "brokerName", "Broker Name").required(),
        Opt::value("i", "queueId", "Queue Id").required(),
        Opt::value("o", "offset", "Queue Offset").required(),
        Opt::value("f", "bodyFormat", "print message body by the specified format"),
        Opt::value("r", "routeTopic", "the topic which is used to find route info"),
    ],
    action: Action::of(
        &[
            request::GET_MIN_OFFSET,
            request::GET_MAX_OFFSET,
            request::PULL_MESSAGE,
            request::BATON_TRACE,
            request::QUERY_TOPIC_CONSUME_BY_WHO,
            request::GET_CONSUMER_CONNECTION_LIST,
            request::GET_CONSUME_STATS,
        ],
        &by_offset,
    ),
};

const FOUND: Layout = Layout::new(&["#Message ID", "#QID", "#Offset"], "%-50s %4s %40s");

pub(crate) fn id_query(topic: &str, id: &str, stored: Range<i64>) -> QueryMessageRequest {
    let (topic, key, begin_timestamp, end_timestamp) = (topic.to_owned(), id.to_owned(), stored.start, stored.end);
    QueryMessageRequest { topic, key, max_num: 32, begin_timestamp, end_timestamp, unique_key_query: Some(true) }
}

/// Asks for a key from `-b` to `-e`. The option `most` has the number of messages.
pub(super) fn key_query(
    given: &Given,
    most: &'static str,
    topic: &str,
    key: &str,
) -> anyhow::Result<QueryMessageRequest> {
    let max_num = given.parse(most, "a number of messages")?.unwrap_or(MOST_BY_KEY);
    let stored = given.time("b")?.unwrap_or(0)..given.time("e")?.unwrap_or(i64::MAX);
    Ok(QueryMessageRequest { max_num, unique_key_query: None, ..id_query(topic, key, stored) })
}

async fn by_id(context: &Context, given: &Given) -> anyhow::Result<()> {
    let unit = "-u names a unit of RocketMQ's address server, which is not supported; leave -u out";
    ensure!(!given.has("u"), refused(unit));
    let format = message_details::charset(given, "f")?;
    let finder = Finder::new(&context.admin, given).await?;
    for id in given.required("i").split(',').map(str::trim).filter(|it| !it.is_empty()) {
        let message = finder.by_id(id).await?;
        if let (Some(group), Some(client)) = (given.get("g"), given.get("d")) {
            finder.consume(&message, group, client).await?;
        } else if given.is_true("s") {
            send_again(context, &message, id).await?;
        } else {
            finder.print_whole(&message, None, format).await?;
        }
    }
    Ok(())
}

async fn by_key(context: &Context, given: &Given) -> anyhow::Result<()> {
    let rocksdb = "-l and -p T search an index in RocksDB, which Baton does not have; leave them out";
    ensure!(!given.has("l") && given.get("p").is_none_or(|it| it == "K"), refused(rocksdb));
    let finder = Finder::new(&context.admin, given).await?;
    let (topic, key) = (finder.topic, given.required("k"));
    let request = key_query(given, "m", topic, key)?;
    let mut found = finder.query(&request).await?;
    let most = request.max_num.min(MOST_BY_KEY);
    let is_full =
        |set: &&BrokerData| found.iter().filter(|it| it.broker_name == set.broker_name).count() as i32 >= most;
    if let Some(BrokerData { broker_name, .. }) = finder.sets.iter().find(is_full) {
        let advice = if most < MOST_BY_KEY { "raise -m" } else { "ask for a shorter time with -b and -e" };
        note(&format!("{broker_name} may have more messages than these {most}; {advice}"));
    }
    found.retain(|it| it.topic == topic && it.keys().is_some_and(|keys| keys.split(KEY_SEPARATOR).any(|it| it == key)));
    if found.is_empty() {
        bail!(
            "no message of topic {topic} has the key {key} in this time; keys are case-sensitive, and messages expire. \
             `baton trace` also finds delayed, uncommitted and rolled back ones. \
             For a message's id use queryMsgByUniqueKey"
        );
    }
    context.show(FOUND.page(found.iter().map(|it| cells![it.msg_id(), it.queue_id, it.queue_offset])))
}

async fn by_unique_key(context: &Context, given: &Given) -> anyhow::Result<()> {
    let finder = Finder::new(&context.admin, given).await?;
    let begin = given.time("s")?.unwrap_or(0);
    let end = given.time("e")?.unwrap_or(i64::MAX);
    let mut found = finder.by_unique_key(given.required("i"), begin..end).await?;
    found.sort_by_key(|it| it.store_timestamp);
    if let (Some(group), Some(client)) = (given.get("g"), given.get("d")) {
        return finder.consume(&found[0], group, client).await;
    }
    found.truncate(if given.has("a") { found.len() } else { 1 });
    for (index, message) in found.iter().enumerate() {
        let path = body_path(message, index);
        let tracks: String = finder.tracks(message).await?.iter().map(Track::text).collect();
        print(&(message_details::fields(message, None, &path, &TimeZone::system()) + &of_tracks(&tracks)))?;
    }
    Ok(())
}

async fn by_offset(context: &Context, given: &Given) -> anyhow::Result<()> {
    let queue = super::named_queue(given, "b")?;
    let offset: i64 = given.parse("o", "an offset")?.unwrap_or_default();
    let format = message_details::charset(given, "f")?;
    let admin = &context.admin;
    let route = admin.topic_route(given.get("r").unwrap_or(&queue.topic)).await?;
    let reader = QueueReader::open(admin, &route, queue, Subscription::default()).await?;
    let (min, max, MessageQueue { topic, queue_id, .. }) = (reader.min, reader.max, &reader.queue);
    let mut found = None;
    let show = |pulled: Pulled| {
        if let Pulled::Messages { messages, .. } = pulled {
            found = messages.iter().find(|it| it.queue_offset == offset).cloned();
        }
        Ok(())
    };
    reader.read(offset..offset + 1, show).await?;
    let message = found
        .with_context(|| format!("queue {queue_id} of topic {topic} has no message {offset}: it has {min} to {max}"))?;
    let finder = Finder { admin, topic, sets: route.broker_datas.clone() };
    finder.print_whole(&message, Some((min, max)), format).await
}

/// Looks for messages of one topic on all its broker sets.
pub(super) struct Finder<'a> {
    admin: &'a Admin,
    topic: &'a str,
    sets: Vec<BrokerData>,
}

impl<'a> Finder<'a> {
    /// `-c` is a cluster. For a light queue it is the parent topic, which has the messages and their keys.
    async fn new(admin: &'a Admin, given: &'a Given) -> anyhow::Result<Finder<'a>> {
        let (topic, place) = (given.required("t"), given.get("c").filter(|it| !it.is_empty()));
        if light_queue::is_light(topic) {
            let parent = place.ok_or_else(|| refused(format!("{topic} is a light queue: name its topic with -c")))?;
            return Finder::of_topic(admin, parent).await;
        }
        let Finder { mut sets, .. } = Finder::of_topic(admin, topic).await?;
        if let Some(cluster) = place {
            sets.retain(|it| it.cluster == cluster);
            if sets.is_empty() {
                bail!("topic {topic} is not in cluster {cluster}; see `mqadmin topicRoute -t {topic}`");
            }
        }
        Ok(Finder { admin, topic, sets })
    }

    pub async fn of_topic(admin: &'a Admin, topic: &'a str) -> anyhow::Result<Finder<'a>> {
        let sets = admin.topic_route(topic).await?.broker_datas;
        Ok(Finder { admin, topic, sets })
    }

    /// What all broker sets answer. Fails if a set does not answer, because it may have the message.
    pub async fn query(&self, request: &QueryMessageRequest) -> anyhow::Result<Vec<MessageView>> {
        let mut all = Vec::new();
        for set in &self.sets {
            let mut answer = Err(anyhow::anyhow!("no replica is registered"));
            for address in set.broker_addrs.values() {
                answer = self.admin.query_message(address, request).await.map_err(Into::into);
                if answer.is_ok() {
                    break;
                }
            }
            let found = answer.with_context(|| format!("broker set {} cannot be searched", set.broker_name))?;
            all.extend(found.into_iter().map(|it| with_broker_name(it, set)));
        }
        Ok(all)
    }

    /// `stored` limits the store time, in milliseconds since 1970.
    async fn by_unique_key(&self, id: &str, stored: Range<i64>) -> anyhow::Result<Vec<MessageView>> {
        let mut found = self.query(&id_query(self.topic, id, stored)).await?;
        found.retain(|it| it.msg_id() == id);
        if found.is_empty() {
            bail!("no message of topic {} has the id {id}; messages expire", self.topic);
        }
        Ok(found)
    }

    /// Finds a message by either kind of id.
    async fn by_id(&self, id: &str) -> anyhow::Result<MessageView> {
        let by_key = async || Ok(self.by_unique_key(id, 0..i64::MAX).await?.swap_remove(0));
        let Some((host, offset)) = parse_offset_message_id(id) else { return by_key().await };
        match self.by_offset_id(id, host, offset).await {
            Ok(Some(message)) => Ok(message),
            Ok(None) => by_key().await,
            // A unique key may look like an offset id, and name a place that this user may not read.
            Err(error) if error.downcast_ref().and_then(AdminError::code).is_some() => by_key().await.or(Err(error)),
            Err(error) => Err(error),
        }
    }

    /// An offset message id names the replica that stored the message. That may be a slave now, or dead, or at another
    /// address. Each replica of its set has the message at the same offset, and answers with an id of its own.
    async fn by_offset_id(&self, id: &str, host: SocketAddr, offset: i64) -> anyhow::Result<Option<MessageView>> {
        let has_host = |set: &BrokerData| set.broker_addrs.values().any(|it| it.parse() == Ok(host));
        if let Some(set) = self.sets.iter().find(|it| has_host(it)) {
            return self.at_offset(set, offset).await;
        }
        let (mut found, mut silence) = (Vec::new(), Ok(()));
        for set in &self.sets {
            match self.at_offset(set, offset).await {
                Ok(Some(message)) if message.offset_msg_id().eq_ignore_ascii_case(id) => return Ok(Some(message)),
                Ok(message) => found.extend(message.filter(|it| it.topic == self.topic)),
                Err(error) => silence = Err(error),
            }
        }
        silence?;
        // The id belongs to a set without this topic.
        if self.admin.cluster_info().await?.broker_addr_table.values().any(has_host) {
            return Ok(None);
        }
        let gone = format!("id {id} names {host}, where no broker is registered");
        let ids: Vec<_> = found.iter().map(|it| format!("{} in {}", it.offset_msg_id(), it.broker_name)).collect();
        match ids.as_slice() {
            [] => {}
            [one] => note(&format!("{gone}; the message at its offset is {one}")),
            _ => bail!("{gone}, and several sets have a message at its offset; ask for one: {}", ids.join(", ")),
        }
        Ok(found.pop())
    }

    /// Fails if no replica of the set answers.
    async fn at_offset(&self, set: &BrokerData, offset: i64) -> anyhow::Result<Option<MessageView>> {
        let mut silence = anyhow::anyhow!("no replica is registered");
        for address in set.broker_addrs.values() {
            match self.admin.view_message(address, offset).await {
                Ok(message) => return Ok(Some(with_broker_name(message, set))),
                // RocketMQ has no other code for an offset without a message.
                Err(error) if error.code() == Some(response::SYSTEM_ERROR) => return Ok(None),
                Err(error) if error.code().is_some() => return Err(error.into()),
                Err(error) => silence = error.into(),
            }
        }
        Err(silence.context(format!("broker set {} does not answer", set.broker_name)))
    }

    async fn print_whole(
        &self,
        message: &MessageView,
        bounds: Option<(i64, i64)>,
        format: Option<&str>,
    ) -> anyhow::Result<()> {
        let path = body_path(message, 0);
        let mut text = message_details::line("OffsetID:", &message.offset_msg_id());
        text += &message_details::fields(message, bounds, &path, &TimeZone::system());
        if let Some(body) = format.and_then(|it| message_details::body(&message.body, it)) {
            text += &message_details::line("Message Body:", &body);
        }
        let tracks: String = self.tracks(message).await?.iter().map(|it| it.text() + "\n").collect();
        print(&(text + &of_tracks(&tracks)))
    }

    /// A replica of the set that has the message.
    fn address(&self, message: &MessageView) -> anyhow::Result<&str> {
        let set = self.sets.iter().find(|it| it.broker_name == message.broker_name);
        set.and_then(super::any_address).with_context(|| format!("no broker of {} is registered", message.broker_name))
    }

    /// What each group that consumes the topic has done with the message.
    async fn tracks(&self, message: &MessageView) -> anyhow::Result<Vec<Track>> {
        let (admin, address) = (self.admin, self.address(message)?);
        let (topic, position) = (message.topic.clone(), Some(message.physical_offset));
        let doubt = match admin.trace(address, &TraceRequest { topic, position, ..TraceRequest::default() }).await {
            Ok(Traces { messages, .. }) => match messages.first() {
                Some(it) => return Ok(it.groups.iter().map(|it| Track::traced(it, &TimeZone::system())).collect()),
                None => None,
            },
            Err(error) if error.code() == Some(response::REQUEST_CODE_NOT_SUPPORTED) => None,
            Err(error) => Some(format!("the group is beyond it, but it may have failed: {error}")),
        };
        // Without a trace only the groups' offsets are known. RocketMQ calls all before them consumed.
        let mut tracks = Vec::new();
        for group in admin.topic_consumed_by(address, &message.topic).await?.group_list {
            let track = async {
                let Some(connection) = admin.consumer_connection(address, &group).await? else {
                    return Ok(Track::offline(&group));
                };
                // Groups without progress have consumed nothing.
                let progress = or_empty(admin.consume_stats(address, &group, Some(&message.topic)).await)?;
                Ok(match message_details::kind(message, &connection, &progress) {
                    "CONSUMED" if doubt.is_some() => Track { why: doubt.clone(), ..Track::of(&group, "UNKNOWN") },
                    kind => Track::of(&group, kind),
                })
            };
            let unknown = |error: AdminError| Track { why: Some(error.to_string()), ..Track::of(&group, "UNKNOWN") };
            tracks.push(track.await.unwrap_or_else(unknown));
        }
        Ok(tracks)
    }

    async fn consume(&self, message: &MessageView, group: &str, client: &str) -> anyhow::Result<()> {
        let (address, id) = (self.address(message)?, message.offset_msg_id());
        let result = self.admin.consume_directly(address, group, client, &message.topic, &id).await?;
        print(&message_details::consumed(&result))
    }
}

/// Adds the name of the broker set to a message, because the broker's answer lacks it.
fn with_broker_name(mut message: MessageView, set: &BrokerData) -> MessageView {
    message.broker_name.clone_from(&set.broker_name);
    message
}

/// Everything behind the fields of a message.
fn of_tracks(tracks: &str) -> String {
    if tracks.is_empty() { "\n\nWARN: No Consumer".to_owned() } else { format!("\n\n{tracks}") }
}

/// Returns where the message's body is now, or why it is nowhere.
fn body_path(message: &MessageView, index: usize) -> String {
    let user = rustix::process::geteuid().as_raw();
    // RocketMQ's folder belongs to the first user who has needed it.
    let spare = format!("/tmp/rocketmq-{user}/msgbodys");
    let folder = own_folder(Path::new(BODIES), user).or_else(|_| own_folder(Path::new(&spare), user));
    folder.and_then(|it| save_body(it, message, index)).unwrap_or_else(|error| format!("none: {error:#}"))
}

/// Creates a folder and its parent. Fails if one is a link, or if another user could replace what is in it.
fn own_folder(folder: &Path, user: u32) -> anyhow::Result<&Path> {
    for path in folder.parent().into_iter().chain([folder]) {
        let created = std::fs::DirBuilder::new().mode(0o755).create(path);
        let found = std::fs::symlink_metadata(path).map_err(|error| created.err().unwrap_or(error));
        let found = found.with_context(|| format!("cannot create {}", path.display()))?;
        let is_own = found.is_dir() && found.uid() == user && found.mode() & 0o022 == 0;
        ensure!(is_own, "{} is a link, or other users can write to it; remove it", path.display());
    }
    Ok(folder)
}

/// Writes a message's body to a file, and returns its path. The file has the message's id as its name, unless a
/// producer has chosen an id that leads elsewhere.
fn save_body(folder: &Path, message: &MessageView, index: usize) -> anyhow::Result<String> {
    let id = message.msg_id();
    let is_name = id.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it));
    let name = if is_name { id } else { message.offset_msg_id() };
    let path = folder.join(if index > 0 { format!("{name}_{index}") } else { name });
    let path = path.to_string_lossy().into_owned();
    // The file is new, so it is no link, and only its owner can read it.
    let _absent = std::fs::remove_file(&path);
    let file = std::fs::File::options().write(true).create_new(true).mode(0o600).open(&path);
    file.and_then(|mut file| file.write_all(&message.body))
        .with_context(|| format!("cannot write the message's body to {path}"))?;
    Ok(path)
}

/// The message to send in place of a stored one, and whether the stored one is a dead letter.
pub(crate) fn copy_of(message: &MessageView) -> (Message, bool) {
    let (topic, _) = super::truncated_messages::destination(message);
    let retry = topic.strip_prefix(DLQ_PREFIX).map(retry_topic);
    let mut copy = Message::new(retry.as_deref().unwrap_or(topic), message.body.clone());
    copy.flag = message.flag;
    let own = message.properties().filter(|(name, _)| !OF_DELIVERY.contains(name));
    copy.properties = own.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    (copy, retry.is_some())
}

/// Sends a copy of a message, which gets an id of its own and waits for nothing. The copy of a dead letter goes to the
/// retry topic of its group, on the same broker set: that one certainly has the topic that the group reads.
async fn send_again(context: &Context, message: &MessageView, id: &str) -> anyhow::Result<()> {
    let (copy, is_dead_letter) = copy_of(message);
    let producer = context.producer("ReSendMsgById")?;
    let queues = if is_dead_letter { producer.queues(&copy.topic).await.unwrap_or_default() } else { Vec::new() };
    let sent = super::send_message::sent(&match queues.iter().find(|it| it.broker_name == message.broker_name) {
        Some(queue) => producer.send_to(&copy, queue).await?,
        None => producer.send(&copy).await?,
    });
    print(&format!("prepare resend msg. originalMsgId={id}{sent}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bodies_go_to_no_link_and_to_no_folder_of_others() {
        use std::os::unix::fs::{PermissionsExt, symlink};
        let (root, user) = (tempfile::tempdir().unwrap(), rustix::process::geteuid().as_raw());
        let at = |path: &str| root.path().join(path);
        assert!(own_folder(&at("own/bodies"), user).is_ok());
        assert!(own_folder(&at("own/bodies"), user + 1).is_err());
        symlink(at("own"), at("link")).unwrap();
        symlink(at("own/bodies"), at("own/link")).unwrap();
        assert!(own_folder(&at("link/bodies"), user).is_err() && own_folder(&at("own/link"), user).is_err());
        std::fs::set_permissions(at("own"), PermissionsExt::from_mode(0o777)).unwrap();
        assert!(own_folder(&at("own/bodies"), user).is_err());
    }

    #[test]
    fn an_id_never_leads_out_of_the_folder() {
        let folder = tempfile::tempdir().unwrap();
        let with_id = |id: &str| {
            let message = proto::message::Message {
                topic: "T".into(),
                queue_id: 0,
                flag: 0,
                sys_flag: 0,
                born_timestamp: 1,
                born_host: "10.0.0.1:1".parse().unwrap(),
                store_host: "10.0.0.1:10911".parse().unwrap(),
                reconsume_times: 0,
                prepared_transaction_offset: 0,
                body: "body".into(),
                properties: format!("UNIQ_KEY\u{1}{id}\u{2}"),
            };
            let mut bytes = Vec::new();
            message.encode_into(&mut bytes, 0, 5, 1).unwrap();
            MessageView::decode_all(&bytes, "b").unwrap().remove(0)
        };
        for (id, index, name) in
            [("7F00AA", 0, "7F00AA"), ("7F00AA", 2, "7F00AA_2"), ("../x", 0, "0A00000100002A9F0000000000000005")]
        {
            let path = save_body(folder.path(), &with_id(id), index).unwrap();
            assert_eq!(path, folder.path().join(name).to_string_lossy());
            assert_eq!(std::fs::read(path).unwrap(), b"body");
        }
    }
}
