//! Says what a request needs. One table serves both versions of access control.
//!
//! It is RocketMQ's, and closes gaps in it. RocketMQ lets every user send the codes that have no entry in its table,
//! though some of them read or write any topic, or change settings. Here they need what their neighbours need, and an
//! unknown code needs the right to administer the cluster. Ordinary clients have these rights, because their heartbeats
//! need them.

use crate::acl::Action;
use crate::resource::ResourceType;
use proto::body::{
    BatchAckRequest, HeartbeatData, LiteSubscriptionRequest, LockBatchRequestBody, QueryAssignmentRequest,
};
use proto::code::request::*;
use proto::header::Field;
use proto::json::{JsonError, from_request};
use proto::message::parse_offset_message_id;
use proto::remoting::{Frame, PackedFields};
use proto::topic::{RETRY_PREFIX, is_system_topic, reply_topic, retry_topic};
use proto::{Offset, batch, light_queue};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// A request as it reached this process.
pub struct Received<'a> {
    pub command: &'a Frame,
    /// The address that the client's connection comes from. The client must not be able to choose it.
    pub from: IpAddr,
    /// The client that a proxy names. The proxy need not be trusted, so this only takes rights away.
    pub behind_proxy: Option<IpAddr>,
    /// Returns the topic of the message at this place of the commit log. For a message that waits in a system topic it
    /// is the one that it waits for. Some requests name a message by its place, so the topic that they name says
    /// nothing.
    pub topic_at: &'a dyn Fn(Offset) -> Option<String>,
    /// Whether this process has a topic.
    pub has_topic: &'a dyn Fn(&str) -> bool,
    /// The group to which a retry topic belongs in this process, if any. Its name alone may not tell.
    pub retry_owner: &'a dyn Fn(&str) -> Option<String>,
}

impl<'a> Received<'a> {
    /// The canonical addresses that all need the rights: the connection's, and that of a proxy's client or a console's
    /// browser.
    pub(crate) fn sources(&self) -> impl Iterator<Item = IpAddr> {
        let browser = self.command.ext.get(proto::network::ON_BEHALF_OF).and_then(|it| it.parse().ok());
        browser.into_iter().chain(self.behind_proxy).chain([self.from]).map(|it| it.to_canonical())
    }

    /// A request to a process without messages and topics.
    pub fn without_store(command: &'a Frame, from: IpAddr) -> Received<'a> {
        Received {
            command,
            from,
            behind_proxy: None,
            topic_at: &|_| None,
            has_topic: &|_| false,
            retry_owner: &|_| None,
        }
    }
}

/// A gRPC call as it reached this process.
pub struct Call<'a> {
    /// The code of the remoting request that does the same. White lists name that.
    pub code: i32,
    pub signature: &'a proto::grpc::Signature,
    pub from: IpAddr,
    pub checks: &'a [Check<'a>],
}

/// One thing that a request needs: any one of these actions on this resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Check<'a> {
    pub kind: ResourceType,
    pub name: Cow<'a, str>,
    pub any_of: &'static [Action],
}

impl<'a> Check<'a> {
    pub fn look_up(topic: &'a str) -> Check<'a> {
        Check { kind: ResourceType::Topic, name: topic.into(), any_of: USE }
    }

    pub fn publish(topic: &'a str) -> Check<'a> {
        Check { any_of: PUB, ..Check::look_up(topic) }
    }

    pub fn subscribe(topic: &'a str) -> Check<'a> {
        Check { any_of: SUB, ..Check::look_up(topic) }
    }

    pub fn join(group: &'a str) -> Check<'a> {
        Check { kind: ResourceType::Group, name: group.into(), any_of: SUB }
    }
}

const PUB: &[Action] = &[Action::Pub];
const SUB: &[Action] = &[Action::Sub];
const GET: &[Action] = &[Action::Get];
const CREATE: &[Action] = &[Action::Create];
const UPDATE: &[Action] = &[Action::Update];
const DELETE: &[Action] = &[Action::Delete];
const READ: &[Action] = &[Action::Sub, Action::Get];
/// For routes and the ends of queues, which producers and consumers both need.
pub(crate) const USE: &[Action] = &[Action::Pub, Action::Sub, Action::Get];
const PROGRESS: &[Action] = &[Action::Sub, Action::Update];

/// What a request needs to be executed: all of these checks. `cluster` is the one that administration is about. Fails
/// if the request's body cannot be read.
pub fn permissions_of<'a>(received: &Received<'a>, cluster: &'a str) -> Result<Vec<Check<'a>>, JsonError> {
    let request = received.command;
    let mut needs = Needs {
        ext: &request.ext,
        has_topic: received.has_topic,
        retry_owner: received.retry_owner,
        cluster,
        checks: Vec::with_capacity(2),
    };
    match request.code {
        SEND_MESSAGE | RECALL_MESSAGE => needs.topic("topic", PUB),
        END_TRANSACTION => needs.stored(needs.offset("commitLogOffset").and_then(received.topic_at), PUB),
        SEND_MESSAGE_V2 | SEND_BATCH_MESSAGE => needs.topic("b", PUB),
        SEND_REPLY_MESSAGE => needs.reply("topic"),
        SEND_REPLY_MESSAGE_V2 => needs.reply("b"),

        PULL_MESSAGE | LITE_PULL_MESSAGE | POP_MESSAGE | POP_LITE_MESSAGE | PEEK_MESSAGE | NOTIFICATION => {
            needs.both("topic", "consumerGroup", SUB);
        }
        ACK_MESSAGE | CHANGE_MESSAGE_INVISIBLETIME => needs.receipt(),
        CONSUME_MESSAGE_DIRECTLY => {
            needs.both("topic", "consumerGroup", SUB);
            needs.stored(needs.message_id().and_then(received.topic_at), SUB);
        }
        QUERY_CONSUMER_OFFSET => needs.both("topic", "consumerGroup", READ),
        UPDATE_CONSUMER_OFFSET => needs.both("topic", "consumerGroup", PROGRESS),
        CONSUMER_SEND_MSG_BACK => {
            needs.group("group", SUB);
            match needs.offset("offset").and_then(received.topic_at) {
                Some(topic) => needs.sent_back(topic),
                // The consumer then sends its own copy.
                None => needs.stored(None, SUB),
            }
        }
        UNREGISTER_CLIENT => needs.group("consumerGroup", SUB),
        GET_CONSUMER_LIST_BY_GROUP => needs.group("consumerGroup", READ),
        HEART_BEAT => needs.heartbeat(from_request(&request.body)?),
        LOCK_BATCH_MQ | UNLOCK_BATCH_MQ => needs.locks(from_request(&request.body)?),
        QUERY_ASSIGNMENT => {
            let body: QueryAssignmentRequest = from_request(&request.body)?;
            needs.consumption(body.topic, body.consumer_group);
        }
        BATCH_ACK_MESSAGE => {
            let body: BatchAckRequest = from_request(&request.body)?;
            body.acks.into_iter().for_each(|it| needs.consumption(it.topic, it.consumer_group));
        }
        LITE_SUBSCRIPTION_CTL => {
            let body: LiteSubscriptionRequest = from_request(&request.body)?;
            body.subscription_set.into_iter().for_each(|it| needs.consumption(it.topic, it.group));
        }
        CHECK_CLIENT_CONFIG | GET_CLIENT_CONFIG | BATON_WATCH_ROLE | BATON_RELAY_HELLO => {}

        QUERY_MESSAGE => needs.topic("topic", READ),
        BATON_TRACE => needs.topic("topic", READ),
        BATON_GROUP_FLOW => needs.both("topic", "consumerGroup", GET),
        // Clients look up system topics for themselves, such as the template of new topics.
        GET_ROUTEINFO_BY_TOPIC if request.ext.get("topic").is_some_and(|it| needs.is_open(it)) => {}
        GET_ROUTEINFO_BY_TOPIC => needs.topic("topic", USE),
        VIEW_MESSAGE_BY_ID => needs.stored(needs.offset("offset").and_then(received.topic_at), GET),
        // RocketMQ asks for `Get`. A new group asks where to begin, and would get no messages without an answer.
        SEARCH_OFFSET_BY_TIMESTAMP | GET_MAX_OFFSET | GET_MIN_OFFSET | GET_EARLIEST_MSG_STORETIME => {
            needs.topic("topic", USE);
        }
        GET_TOPIC_STATS_INFO | QUERY_TOPIC_CONSUME_BY_WHO | GET_TOPIC_CONFIG | CHECK_ROCKSDB_CQ_WRITE_PROGRESS => {
            needs.topic("topic", GET);
        }
        GET_CONSUMER_CONNECTION_LIST | GET_CONSUMER_RUNNING_INFO => needs.group("consumerGroup", GET),
        QUERY_TOPICS_BY_CONSUMER | GET_SUBSCRIPTIONGROUP_CONFIG => needs.group("group", GET),
        GET_CONSUME_STATS | QUERY_CONSUME_QUEUE | POLLING_INFO => needs.both("topic", "consumerGroup", GET),
        INVOKE_BROKER_TO_GET_CONSUMER_STATUS | QUERY_CONSUME_TIME_SPAN | QUERY_SUBSCRIPTION_BY_CONSUMER => {
            needs.both("topic", "group", GET);
        }
        GET_PARENT_TOPIC_INFO => needs.topic("topic", GET),
        GET_LITE_TOPIC_INFO => needs.topic("parentTopic", GET),
        GET_LITE_CLIENT_INFO => needs.both("parentTopic", "group", GET),
        GET_LITE_GROUP_INFO => needs.group("group", GET),
        QUERY_CORRECTION_OFFSET => needs.both("topic", "compareGroup", GET),

        UPDATE_AND_CREATE_TOPIC => needs.topic("topic", CREATE),
        DELETE_TOPIC_IN_BROKER | BATON_UNDELETE_TOPIC => needs.topic("topic", DELETE),
        DELETE_SUBSCRIPTIONGROUP => needs.group("groupName", DELETE),
        INVOKE_BROKER_TO_RESET_OFFSET | UPDATE_AND_GET_GROUP_FORBIDDEN => needs.both("topic", "group", UPDATE),
        BATON_DELETE_OFFSETS => needs.both("topic", "group", UPDATE),
        TRIGGER_LITE_DISPATCH => needs.group("group", UPDATE),
        CLONE_GROUP_OFFSET => needs.both("topic", "destGroup", UPDATE),
        RESUME_CHECK_HALF_MESSAGE => needs.stored(needs.message_id().and_then(received.topic_at), UPDATE),

        code if only_reads(code) => needs.administration(GET),
        _ => needs.administration(UPDATE),
    }
    if let Some(fields) = SendFields::of(request.code) {
        needs.light_queues(request, &fields)?;
    }
    Ok(needs.checks)
}

/// The names that the fields of a send have.
struct SendFields {
    topic: &'static str,
    properties: &'static str,
    batch: &'static str,
}

impl SendFields {
    /// `None` if the request sends no message.
    fn of(code: i32) -> Option<SendFields> {
        match code {
            SEND_MESSAGE | SEND_REPLY_MESSAGE => {
                Some(SendFields { topic: "topic", properties: "properties", batch: "batch" })
            }
            SEND_MESSAGE_V2 | SEND_BATCH_MESSAGE | SEND_REPLY_MESSAGE_V2 => {
                Some(SendFields { topic: "b", properties: "i", batch: "m" })
            }
            _ => None,
        }
    }
}

/// Whether a request of an operator, or to a nameserver, changes nothing. An unknown code counts as a change.
pub fn only_reads(code: i32) -> bool {
    matches!(
        code,
        GET_ROUTEINFO_BY_TOPIC
            | GET_PRODUCER_CONNECTION_LIST
            | VIEW_BROKER_STATS_DATA
            | GET_BROKER_CONSUME_STATS
            | GET_ALL_PRODUCER_INFO
            | EXPORT_ROCKSDB_CONFIG_TO_JSON
            | AUTH_GET_USER
            | AUTH_LIST_USER
            | AUTH_GET_ACL
            | AUTH_LIST_ACL
            | GET_ALL_TOPIC_CONFIG
            | GET_ALL_SUBSCRIPTIONGROUP_CONFIG
            | GET_ALL_CONSUMER_OFFSET
            | GET_ALL_DELAY_OFFSET
            | GET_ALL_MESSAGE_REQUEST_MODE
            | GET_TIMER_CHECK_POINT
            | GET_TIMER_METRICS
            | GET_BROKER_CONFIG
            | GET_BROKER_RUNTIME_INFO
            | GET_BROKER_LITE_INFO
            | GET_SYSTEM_TOPIC_LIST_FROM_BROKER
            | GET_BROKER_HA_STATUS
            | GET_BROKER_EPOCH_CACHE
            | GET_COLD_DATA_FLOW_CTR_INFO
            | GET_BROKER_CLUSTER_ACL_INFO
            | GET_BROKER_CLUSTER_ACL_CONFIG
            | GET_KV_CONFIG
            | GET_KVLIST_BY_NAMESPACE
            | GET_BROKER_CLUSTER_INFO
            | BATON_PROXIES
            | BATON_BACKLOG
            | BATON_TOPIC_STORAGE
            | BATON_RESTORE_STATUS
            | BATON_DECLARATION
            | BATON_ARCHIVE_STATUS
            | GET_ALL_TOPIC_LIST_FROM_NAMESERVER
            | GET_TOPICS_BY_CLUSTER
            | GET_SYSTEM_TOPIC_LIST_FROM_NS
            | GET_UNIT_TOPIC_LIST
            | GET_HAS_UNIT_SUB_TOPIC_LIST
            | GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST
            | GET_NAMESRV_CONFIG
            | GET_BROKER_MEMBER_GROUP
    )
}

/// The topic whose pops by this group have `name` as their retry topic, in the form with `_`.
fn popped_topic<'a>(name: &'a str, group: &str) -> Option<&'a str> {
    name.strip_prefix(RETRY_PREFIX)?.strip_prefix(group)?.strip_prefix('_').filter(|_| !group.is_empty())
}

struct Needs<'a> {
    ext: &'a PackedFields,
    has_topic: &'a dyn Fn(&str) -> bool,
    retry_owner: &'a dyn Fn(&str) -> Option<String>,
    cluster: &'a str,
    checks: Vec<Check<'a>>,
}

impl<'a> Needs<'a> {
    fn add(&mut self, kind: ResourceType, name: Cow<'a, str>, any_of: &'static [Action]) {
        let check = Check { kind, name, any_of };
        // Compare with the last one only: a request of a few megabytes may name a hundred thousand topics.
        if self.checks.last() != Some(&check) {
            self.checks.push(check);
        }
    }

    fn field(&self, name: &str) -> Option<Cow<'a, str>> {
        self.ext.get(name).map(Cow::Borrowed)
    }

    /// A retry topic belongs to its group. To write to it, a consumer sends a message back.
    fn topic_named(&mut self, name: Cow<'a, str>, any_of: &'static [Action]) {
        match name.strip_prefix(RETRY_PREFIX) {
            None => self.add(ResourceType::Topic, name, any_of),
            Some(group) => {
                // Retry topics of pops add `+` and the topic.
                let named = || group.split('+').next().unwrap_or_default().to_owned();
                let group = (self.retry_owner)(&name).unwrap_or_else(named);
                let any_of = if any_of == PUB { SUB } else { any_of };
                self.add(ResourceType::Group, group.into(), any_of);
            }
        }
    }

    /// An absent field adds no check.
    fn topic(&mut self, field: &str, any_of: &'static [Action]) {
        if let Some(name) = self.field(field) {
            self.topic_named(name, any_of);
        }
    }

    fn group(&mut self, field: &str, any_of: &'static [Action]) {
        if let Some(name) = self.field(field) {
            self.add(ResourceType::Group, name, any_of);
        }
    }

    fn both(&mut self, topic: &str, group: &str, any_of: &'static [Action]) {
        if let Some(name) = self.field(topic) {
            self.topic_of_group(name, self.ext.get(group).unwrap_or(""), any_of);
        }
        self.group(group, any_of);
    }

    /// A topic that a group consumes. The retry topic of its pops may be named after the group, `_` and a topic. That
    /// may also be another group's retry topic. So it is the group's own only if the topic exists, and no other owner.
    fn topic_of_group(&mut self, name: Cow<'a, str>, group: &str, any_of: &'static [Action]) {
        let is_own = |popped: &&str| (self.has_topic)(popped) && (self.retry_owner)(&name).is_none_or(|it| it == group);
        match popped_topic(&name, group).filter(is_own) {
            Some(popped) => self.add(ResourceType::Topic, popped.to_owned().into(), any_of),
            None => self.topic_named(name, any_of),
        }
    }

    /// The group says what has become of a message that it has popped, and reads nothing. The message may come from one
    /// of its retry topics, which are named after the group, `_` or `+`, and the topic.
    fn receipt(&mut self) {
        let (topic, group) = (self.ext.get("topic"), self.ext.get("consumerGroup"));
        let is_retry = topic.zip(group).is_some_and(|(topic, group)| {
            topic.strip_prefix(&retry_topic(group)).is_some_and(|it| it.starts_with(['_', '+']))
        });
        if !is_retry {
            self.topic("topic", SUB);
        }
        self.group("consumerGroup", SUB);
    }

    fn offset(&self, field: &str) -> Option<Offset> {
        self.ext.get(field)?.parse().ok()
    }

    fn message_id(&self) -> Option<Offset> {
        parse_offset_message_id(self.ext.get("msgId")?).map(|it| it.1)
    }

    /// The request names a stored message of this topic by its place. A replica that lacks the message cannot tell who
    /// may have it. The master may have it, or this replica a moment later.
    fn stored(&mut self, topic: Option<String>, any_of: &'static [Action]) {
        match topic {
            Some(topic) => self.topic_named(topic.into(), any_of),
            None => self.administration(UPDATE),
        }
    }

    /// The group gets a copy of a message, which may come from its own retry topics.
    fn sent_back(&mut self, topic: String) {
        self.topic_of_group(topic.into(), self.ext.get("group").unwrap_or(""), SUB);
    }

    fn consumption(&mut self, topic: String, group: String) {
        self.topic_of_group(topic.into(), &group, SUB);
        self.add(ResourceType::Group, group.into(), SUB);
    }

    /// Whether everybody may look up the route of this topic. With `_` the name of a retry topic does not tell its
    /// group.
    fn is_open(&self, topic: &str) -> bool {
        is_system_topic(topic) || self.is_for_replies(topic) || topic.starts_with(RETRY_PREFIX) && topic.contains('_')
    }

    /// Whether replies go through this topic. Its name begins with that of the cluster, which may not be known.
    fn is_for_replies(&self, topic: &str) -> bool {
        let of_cluster = reply_topic(self.cluster);
        if self.cluster.is_empty() { topic.ends_with(&of_cluster) } else { topic == of_cluster }
    }

    /// Everybody may reply to requests. The code would otherwise write to any topic.
    fn reply(&mut self, field: &str) {
        if self.ext.get(field).is_some_and(|it| !self.is_for_replies(it)) {
            self.topic(field, PUB);
        }
    }

    /// The message also appears in the light queues that its properties name. In a batch each message has its own.
    fn light_queues(&mut self, request: &Frame, fields: &SendFields) -> Result<(), JsonError> {
        let field = |name| self.ext.get(name).unwrap_or("");
        // The broker reads the field in the same way, so no message of a batch escapes this check.
        let inner = match bool::parse(field(fields.batch)) {
            // The broker refuses a batch that cannot be read.
            Some(true) => batch::decode(&request.body).unwrap_or_default(),
            _ => Vec::new(),
        };
        let all = inner.iter().map(|it| it.properties.as_str()).chain([field(fields.properties)]);
        let mut wanted = all.flat_map(|it| light_queue::wanted(field(fields.topic), it));
        let first = wanted.by_ref().take(light_queue::MOST_IN_SEND);
        let names: BTreeSet<String> = first.filter(|it| light_queue::is_light(it)).map(str::to_owned).collect();
        if wanted.next().is_some() {
            return Err(JsonError { why: "it names too many light queues".to_owned() });
        }
        names.into_iter().for_each(|it| self.add(ResourceType::Topic, it.into(), PUB));
        Ok(())
    }

    fn administration(&mut self, any_of: &'static [Action]) {
        self.add(ResourceType::Cluster, self.cluster.into(), any_of);
    }

    fn heartbeat(&mut self, heartbeat: HeartbeatData) {
        for consumer in heartbeat.consumer_data_set {
            for subscription in consumer.subscription_data_set {
                // A heartbeat reads nothing, and its topics need not exist yet.
                let popped = popped_topic(&subscription.topic, &consumer.group_name).map(str::to_owned);
                self.topic_named(popped.unwrap_or(subscription.topic).into(), SUB);
            }
            self.add(ResourceType::Group, consumer.group_name.into(), SUB);
        }
    }

    fn locks(&mut self, locks: LockBatchRequestBody) {
        locks.mq_set.into_iter().for_each(|it| self.topic_of_group(it.topic.into(), &locks.consumer_group, SUB));
        self.add(ResourceType::Group, locks.consumer_group.into(), SUB);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn needed(request: Frame) -> String {
        let check = |it: &Check| {
            let actions: Vec<_> = it.any_of.iter().map(|it| it.name()).collect();
            format!("{}:{} {}", it.kind.name(), it.name, actions.join("/"))
        };
        // The log has a message of `S` at 7, and one of the group's retry topic at 8.
        let topics = [(7, "S"), (8, "%RETRY%g_T"), (10, "%RETRY%g"), (11, "%RETRY%gh")];
        let topic_at = |offset| topics.iter().find(|it| it.0 == offset).map(|it| it.1.to_owned());
        let received = Received {
            behind_proxy: None,
            command: &request,
            from: [1, 2, 3, 4].into(),
            topic_at: &topic_at,
            has_topic: &|it| it == "T",
            retry_owner: &|it| {
                [("%RETRY%g_T", "g"), ("%RETRY%h_T", "h_T")].iter().find(|of| of.0 == it).map(|of| of.1.into())
            },
        };
        match permissions_of(&received, "C") {
            Ok(checks) => checks.iter().map(check).collect::<Vec<_>>().join(", "),
            Err(_) => "undecodable".to_owned(),
        }
    }

    fn with(code: i32, fields: &[(&str, &str)]) -> Frame {
        fields.iter().fold(Frame::request(code), |it, (key, value)| it.with_ext(key, value))
    }

    #[test]
    fn a_batch_with_too_many_light_queues_is_refused_unchecked() {
        let properties = format!("INNER_MULTI_DISPATCH\u{1}{}", ["%LMQ%a"; 1_000].join(","));
        let message = batch::BatchMessage { properties, ..Default::default() };
        let send = Frame::request(SEND_BATCH_MESSAGE).with_ext("b", "T").with_ext("m", true);
        let of = |count| needed(send.clone().with_body(batch::encode(&vec![message.clone(); count]).unwrap()));
        assert_eq!([of(20), of(21)], ["Topic:T Pub, Topic:%LMQ%a Pub", "undecodable"]);
    }

    #[test]
    fn requests_need_what_rocketmq_asks_for() {
        const TOPIC: &[(&str, &str)] = &[("topic", "T"), ("consumerGroup", "g"), ("group", "g"), ("b", "T")];
        let popped_again = &[("topic", "%RETRY%g_T"), ("consumerGroup", "g")];
        let to_retry = &[("topic", "%RETRY%g"), ("b", "%RETRY%g"), ("consumerGroup", "g")];
        for (codes, fields, want) in [
            (&[SEND_MESSAGE, SEND_MESSAGE_V2, SEND_BATCH_MESSAGE, RECALL_MESSAGE][..], TOPIC, "Topic:T Pub"),
            (&[SEND_MESSAGE, SEND_MESSAGE_V2, PULL_MESSAGE], to_retry, "Group:g Sub"),
            (&[POP_MESSAGE], &[("topic", "%RETRY%g+T"), ("consumerGroup", "g")], "Group:g Sub"),
            (&[PULL_MESSAGE], &[("topic", "%RETRY%h"), ("consumerGroup", "g")], "Group:h Sub, Group:g Sub"),
            (&[GET_PARENT_TOPIC_INFO], TOPIC, "Topic:T Get"),
            (&[GET_LITE_TOPIC_INFO], &[("parentTopic", "T")], "Topic:T Get"),
            (&[GET_LITE_CLIENT_INFO], &[("parentTopic", "T"), ("group", "g")], "Topic:T Get, Group:g Get"),
            (&[GET_LITE_GROUP_INFO], TOPIC, "Group:g Get"),
            (&[TRIGGER_LITE_DISPATCH], TOPIC, "Group:g Update"),
            (&[POP_LITE_MESSAGE], TOPIC, "Topic:T Sub, Group:g Sub"),
            (&[PULL_MESSAGE, LITE_PULL_MESSAGE, POP_MESSAGE, ACK_MESSAGE], TOPIC, "Topic:T Sub, Group:g Sub"),
            (&[ACK_MESSAGE, CHANGE_MESSAGE_INVISIBLETIME], popped_again, "Group:g Sub"),
            // Java's consumer pulls that topic if the broker assigns its queues, and its group does not pop.
            (&[PULL_MESSAGE], popped_again, "Topic:T Sub, Group:g Sub"),
            (&[PULL_MESSAGE], &[("topic", "%RETRY%g_b"), ("consumerGroup", "g")], "Group:g_b Sub, Group:g Sub"),
            (&[PULL_MESSAGE], &[("topic", "%RETRY%h_T"), ("consumerGroup", "h")], "Group:h_T Sub, Group:h Sub"),
            (&[POP_MESSAGE], &[("topic", "T"), ("consumerGroup", "h")], "Topic:T Sub, Group:h Sub"),
            (&[QUERY_MESSAGE, BATON_TRACE], popped_again, "Group:g Sub/Get"),
            (&[GET_ROUTEINFO_BY_TOPIC], popped_again, ""),
            (&[PULL_MESSAGE], &[("topic", "%RETRY%_T")], "Group:_T Sub"),
            (&[ACK_MESSAGE], &[("topic", "%RETRY%h_T"), ("consumerGroup", "g")], "Group:h_T Sub, Group:g Sub"),
            (&[QUERY_CONSUMER_OFFSET], TOPIC, "Topic:T Sub/Get, Group:g Sub/Get"),
            (&[UPDATE_CONSUMER_OFFSET], TOPIC, "Topic:T Sub/Update, Group:g Sub/Update"),
            (&[CONSUMER_SEND_MSG_BACK], &[("group", "g"), ("offset", "7")], "Group:g Sub, Topic:S Sub"),
            (&[CONSUMER_SEND_MSG_BACK], &[("group", "g"), ("offset", "8")], "Group:g Sub, Topic:T Sub"),
            (&[CONSUMER_SEND_MSG_BACK], &[("group", "g"), ("offset", "9")], "Group:g Sub, Cluster:C Update"),
            (&[CONSUMER_SEND_MSG_BACK], &[("group", "g"), ("offset", "10")], "Group:g Sub"),
            (&[CONSUMER_SEND_MSG_BACK], &[("group", "g"), ("offset", "11")], "Group:g Sub, Group:gh Sub"),
            (&[END_TRANSACTION], &[("topic", "T"), ("commitLogOffset", "7")], "Topic:S Pub"),
            (&[END_TRANSACTION], &[("topic", "T")], "Cluster:C Update"),
            (&[VIEW_MESSAGE_BY_ID], &[("topic", "T"), ("offset", "7")], "Topic:S Get"),
            (&[VIEW_MESSAGE_BY_ID], &[("topic", "T"), ("offset", "9")], "Cluster:C Update"),
            (&[GET_MAX_OFFSET, SEARCH_OFFSET_BY_TIMESTAMP], TOPIC, "Topic:T Pub/Sub/Get"),
            (&[GET_TOPIC_STATS_INFO], TOPIC, "Topic:T Get"),
            (&[UPDATE_AND_CREATE_TOPIC], TOPIC, "Topic:T Create"),
            (&[DELETE_TOPIC_IN_BROKER, BATON_UNDELETE_TOPIC], TOPIC, "Topic:T Delete"),
            (&[INVOKE_BROKER_TO_RESET_OFFSET], TOPIC, "Topic:T Update, Group:g Update"),
            (&[GET_BROKER_CONFIG, AUTH_GET_USER, AUTH_LIST_ACL], TOPIC, "Cluster:C Get"),
            (&[UPDATE_BROKER_CONFIG, AUTH_CREATE_USER, DELETE_EXPIRED_COMMITLOG, 99_999], TOPIC, "Cluster:C Update"),
            (&[SEND_REPLY_MESSAGE], &[("topic", "C_REPLY_TOPIC")], ""),
            (&[SEND_REPLY_MESSAGE, SEND_REPLY_MESSAGE_V2], TOPIC, "Topic:T Pub"),
            (&[CHECK_CLIENT_CONFIG], &[], ""),
        ] {
            for code in codes {
                assert_eq!(needed(with(*code, fields)), want, "{code} {fields:?}");
            }
        }
    }

    /// Whoever may write to any topic could otherwise write into the queue of every device.
    #[test]
    fn a_message_needs_the_right_for_each_light_queue_that_it_names() {
        const NAMED: &str = "TAGS\u{1}a\u{2}INNER_MULTI_DISPATCH\u{1}%LMQ%a,%LMQ%b,%LMQ%a\u{2}";
        let both = "Topic:%LMQ%a Pub, Topic:%LMQ%b Pub";
        let long = |topic| [("topic", topic), ("properties", NAMED)];
        let short = |topic| [("b", topic), ("i", NAMED)];
        assert_eq!(needed(with(SEND_MESSAGE, &long("T"))), format!("Topic:T Pub, {both}"));
        assert_eq!(needed(with(SEND_MESSAGE_V2, &short("T"))), format!("Topic:T Pub, {both}"));
        // The broker may store replies.
        assert_eq!(needed(with(SEND_REPLY_MESSAGE, &long("C_REPLY_TOPIC"))), both);
        assert_eq!(needed(with(SEND_REPLY_MESSAGE_V2, &short("C_REPLY_TOPIC"))), both);
        assert_eq!(needed(with(SEND_MESSAGE_V2, &short("%RETRY%g"))), "Group:g Sub", "it appears in no light queue");
        let inner = batch::BatchMessage { flag: 0, body: "x".into(), properties: NAMED.into() };
        let body = batch::encode(&[inner.clone(), inner]).expect("encoded");
        for yes in ["true", "1"] {
            let batch = with(SEND_BATCH_MESSAGE, &[("b", "T"), ("m", yes)]).with_body(body.clone());
            assert_eq!(needed(batch), format!("Topic:T Pub, {both}"));
        }
    }

    #[test]
    fn requests_about_many_things_need_rights_for_each() {
        let of = |code, body: &'static str| needed(Frame::request(code).with_body(body));
        let heartbeat = r#"{"clientID":"c","consumerDataSet":[{"groupName":"g","subscriptionDataSet":
            [{"topic":"T"},{"topic":"%RETRY%g_T"},{"topic":"%RETRY%g"}]}],"producerDataSet":[{"groupName":"p"}]}"#;
        assert_eq!(of(HEART_BEAT, heartbeat), "Topic:T Sub, Group:g Sub");
        let locks = r#"{"consumerGroup":"g","mqSet":[{"topic":"T","queueId":1},{"topic":"T","queueId":2}]}"#;
        assert_eq!(of(LOCK_BATCH_MQ, locks), "Topic:T Sub, Group:g Sub");
        assert_eq!(of(QUERY_ASSIGNMENT, r#"{"topic":"T","consumerGroup":"g"}"#), "Topic:T Sub, Group:g Sub");
        let retries = r#"{"topic":"%RETRY%g_T","consumerGroup":"g"}"#;
        assert_eq!(of(QUERY_ASSIGNMENT, retries), "Topic:T Sub, Group:g Sub");
        assert_eq!(of(BATCH_ACK_MESSAGE, r#"{"acks":[{"c":"g","t":"T"}]}"#), "Topic:T Sub, Group:g Sub");
        let lite = r#"{"subscriptionSet":[{"group":"g","topic":"T","liteTopicSet":["a"]}]}"#;
        assert_eq!(of(LITE_SUBSCRIPTION_CTL, lite), "Topic:T Sub, Group:g Sub");
        assert_eq!(of(HEART_BEAT, "{"), "undecodable");
    }

    /// Every user may send this, also one without any rights. It must not keep a thread busy.
    #[test]
    fn a_request_about_very_many_things_is_checked_in_moments() {
        let topics: Vec<_> = (0..99_000).map(|it| format!(r#"{{"topic":"{it}"}}"#)).collect();
        let body = format!(r#"{{"consumerDataSet":[{{"subscriptionDataSet":[{}]}}]}}"#, topics.join(","));
        let request = Frame::request(HEART_BEAT).with_body(body);
        let received = Received::without_store(&request, [1, 2, 3, 4].into());
        let began = std::time::Instant::now();
        assert_eq!(permissions_of(&received, "C").map(|it| it.len()), Ok(99_001));
        // It takes half a second. A comparison of each topic with all others would take minutes.
        assert!(began.elapsed().as_secs() < 60, "{:?}", began.elapsed());
        let longer = request.clone().with_body(vec![b' '; proto::json::LARGEST_REQUEST + 1]);
        assert!(permissions_of(&Received { command: &longer, ..received }, "C").is_err());
    }
}
