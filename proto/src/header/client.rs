//! Headers of requests between clients and brokers, in both directions, with RocketMQ's field names.

use super::{HeaderError, Member, PackedHeader, header};
use crate::BrokerId;
use crate::remoting::PackedFields;

/// Header of SEND_MESSAGE (10), whose fields have long names, and of SEND_MESSAGE_V2 (310) and SEND_BATCH_MESSAGE
/// (320), whose fields have names of one letter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SendMessageRequest {
    pub producer_group: String,
    pub topic: String,
    /// The topic whose settings an auto-created topic inherits, normally `TBW102`.
    pub default_topic: String,
    pub default_topic_queue_nums: i32,
    /// If negative, the broker chooses the queue.
    pub queue_id: i32,
    pub sys_flag: i32,
    pub born_timestamp: i64,
    pub flag: i32,
    /// `name \x01 value \x02 …`.
    pub properties: Option<String>,
    pub reconsume_times: Option<i32>,
    pub unit_mode: Option<bool>,
    pub max_reconsume_times: Option<i32>,
    /// Whether the body is a batch ([`crate::batch`]). This field decides, not the request code.
    pub batch: Option<bool>,
    /// The broker set that the client means. Older clients send it as `n` in SEND_MESSAGE_V2 (310).
    pub broker_name: Option<String>,
}

/// The field names of one of the two forms, in the order of the struct.
struct SendNames {
    header: &'static str,
    fields: [&'static str; 13],
}

const SEND_V1: SendNames = SendNames {
    header: "SendMessageRequest",
    fields: [
        "producerGroup",
        "topic",
        "defaultTopic",
        "defaultTopicQueueNums",
        "queueId",
        "sysFlag",
        "bornTimestamp",
        "flag",
        "properties",
        "reconsumeTimes",
        "unitMode",
        "maxReconsumeTimes",
        "batch",
    ],
};
const SEND_V2: SendNames = SendNames {
    header: "SendMessageRequestV2",
    fields: ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m"],
};
const BROKER_NAME: &str = "bname";
const BROKER_NAME_V2: &str = "n";

impl SendMessageRequest {
    /// Reads the long names, which SEND_MESSAGE (10) and SEND_REPLY_MESSAGE (324) have.
    pub fn read_v1(ext: &PackedFields) -> Result<Self, HeaderError> {
        Self::read_named(ext, &SEND_V1)
    }

    /// Reads the names of one letter, which SEND_MESSAGE_V2 (310), SEND_BATCH_MESSAGE (320) and SEND_REPLY_MESSAGE_V2
    /// (325) have.
    pub fn read_v2(ext: &PackedFields) -> Result<Self, HeaderError> {
        let mut header = Self::read_named(ext, &SEND_V2)?;
        if header.broker_name.is_none() {
            header.broker_name = Member::get(ext, SEND_V2.header, BROKER_NAME_V2)?;
        }
        Ok(header)
    }

    pub fn write_v1(&self, ext: &mut PackedFields) {
        self.write_named(ext, &SEND_V1);
    }

    pub fn write_v2(&self, ext: &mut PackedFields) {
        self.write_named(ext, &SEND_V2);
    }

    fn read_named(ext: &PackedFields, names: &SendNames) -> Result<Self, HeaderError> {
        let SendNames { header, fields } = *names;
        Ok(SendMessageRequest {
            producer_group: Member::get(ext, header, fields[0])?,
            topic: Member::get(ext, header, fields[1])?,
            default_topic: Member::get(ext, header, fields[2])?,
            default_topic_queue_nums: Member::get(ext, header, fields[3])?,
            queue_id: Member::get(ext, header, fields[4])?,
            sys_flag: Member::get(ext, header, fields[5])?,
            born_timestamp: Member::get(ext, header, fields[6])?,
            flag: Member::get(ext, header, fields[7])?,
            properties: Member::get(ext, header, fields[8])?,
            reconsume_times: Member::get(ext, header, fields[9])?,
            unit_mode: Member::get(ext, header, fields[10])?,
            max_reconsume_times: Member::get(ext, header, fields[11])?,
            batch: Member::get(ext, header, fields[12])?,
            broker_name: Member::get(ext, header, BROKER_NAME)?,
        })
    }

    fn write_named(&self, ext: &mut PackedFields, names: &SendNames) {
        let fields = names.fields;
        self.producer_group.put(ext, fields[0]);
        self.topic.put(ext, fields[1]);
        self.default_topic.put(ext, fields[2]);
        self.default_topic_queue_nums.put(ext, fields[3]);
        self.queue_id.put(ext, fields[4]);
        self.sys_flag.put(ext, fields[5]);
        self.born_timestamp.put(ext, fields[6]);
        self.flag.put(ext, fields[7]);
        self.properties.put(ext, fields[8]);
        self.reconsume_times.put(ext, fields[9]);
        self.unit_mode.put(ext, fields[10]);
        self.max_reconsume_times.put(ext, fields[11]);
        self.batch.put(ext, fields[12]);
        self.broker_name.put(ext, BROKER_NAME);
    }
}

/// Writes and reads the one-letter form, which every current client uses.
impl PackedHeader for SendMessageRequest {
    fn unpack(ext: &PackedFields) -> Result<Self, HeaderError> {
        Self::read_v2(ext)
    }

    fn pack(&self, ext: &mut PackedFields) {
        self.write_v2(ext);
    }
}

header! {
    /// Answer to a send. Clients also expect the fields [`MSG_REGION`] and [`TRACE_ON`].
    pub struct SendMessageResponse {
        /// The id of the message: its store address and physical offset. The ids of a batch are separated by commas.
        msg_id: String = "msgId",
        queue_id: i32 = "queueId",
        queue_offset: i64 = "queueOffset",
        /// The message's UNIQ_KEY.
        transaction_id: Option<String> = "transactionId",
        batch_uniq_id: Option<String> = "batchUniqId",
        recall_handle: Option<String> = "recallHandle",
    }
    /// PULL_MESSAGE (11) and LITE_PULL_MESSAGE (361).
    pub struct PullMessageRequest {
        consumer_group: String = "consumerGroup",
        topic: String = "topic",
        queue_id: i32 = "queueId",
        queue_offset: i64 = "queueOffset",
        max_msg_nums: i32 = "maxMsgNums",
        /// See [`pull_sys_flag`].
        sys_flag: i32 = "sysFlag",
        commit_offset: i64 = "commitOffset",
        suspend_timeout_millis: i64 = "suspendTimeoutMillis",
        sub_version: i64 = "subVersion",
        subscription: Option<String> = "subscription",
        /// `TAG` if absent or empty.
        expression_type: Option<String> = "expressionType",
        max_msg_bytes: Option<i32> = "maxMsgBytes",
        request_source: Option<i32> = "requestSource",
        proxy_forward_client_id: Option<String> = "proxyFrowardClientId",
        broker_name: Option<String> = "bname",
    }
    pub struct PullMessageResponse {
        suggest_which_broker_id: BrokerId = "suggestWhichBrokerId",
        next_begin_offset: i64 = "nextBeginOffset",
        min_offset: i64 = "minOffset",
        max_offset: i64 = "maxOffset",
        offset_delta: Option<i64> = "offsetDelta",
        topic_sys_flag: Option<i32> = "topicSysFlag",
        group_sys_flag: Option<i32> = "groupSysFlag",
        forbidden_type: Option<i32> = "forbiddenType",
    }
    /// BATON_TRACE (31080). With a `position` in the commit log the key does not count.
    pub struct TraceRequest {
        topic: String = "topic",
        key: Option<String> = "key",
        position: Option<i64> = "position",
        without_packs: Option<bool> = "withoutPacks",
    }
    /// BATON_GROUP_FLOW (31081). Without a topic it asks for all of the group's, and without a group for arrivals.
    pub struct GroupFlowRequest {
        consumer_group: Option<String> = "consumerGroup",
        topic: Option<String> = "topic",
    }
    /// QUERY_MESSAGE (12).
    pub struct QueryMessageRequest {
        topic: String = "topic",
        key: String = "key",
        max_num: i32 = "maxNum",
        begin_timestamp: i64 = "beginTimestamp",
        end_timestamp: i64 = "endTimestamp",
        unique_key_query: Option<bool> = "_UNIQUE_KEY_QUERY",
    }
    pub struct QueryMessageResponse {
        index_last_update_timestamp: i64 = "indexLastUpdateTimestamp",
        index_last_update_phyoffset: i64 = "indexLastUpdatePhyoffset",
    }
    /// QUERY_CONSUMER_OFFSET (14).
    pub struct QueryConsumerOffsetRequest {
        consumer_group: String = "consumerGroup",
        topic: String = "topic",
        queue_id: i32 = "queueId",
        set_zero_if_not_found: Option<bool> = "setZeroIfNotFound",
    }
    /// Answer to QUERY_CONSUMER_OFFSET (14), SEARCH_OFFSET_BY_TIMESTAMP (29), GET_MAX_OFFSET (30) and GET_MIN_OFFSET
    /// (31).
    pub struct OffsetResponse {
        offset: i64 = "offset",
    }
    /// UPDATE_CONSUMER_OFFSET (15), usually one-way.
    pub struct UpdateConsumerOffsetRequest {
        consumer_group: String = "consumerGroup",
        topic: String = "topic",
        queue_id: i32 = "queueId",
        commit_offset: i64 = "commitOffset",
    }
    /// SEARCH_OFFSET_BY_TIMESTAMP (29).
    pub struct SearchOffsetRequest {
        topic: String = "topic",
        queue_id: i32 = "queueId",
        timestamp: i64 = "timestamp",
        /// `lower` (also when absent) or `upper`, in any case.
        boundary_type: Option<String> = "boundaryType",
    }
    /// GET_MAX_OFFSET (30).
    pub struct GetMaxOffsetRequest {
        topic: String = "topic",
        queue_id: i32 = "queueId",
        committed: Option<bool> = "committed",
    }
    /// GET_MIN_OFFSET (31) and GET_EARLIEST_MSG_STORETIME (32).
    pub struct GetMinOffsetRequest {
        topic: String = "topic",
        queue_id: i32 = "queueId",
    }
    pub struct GetEarliestMsgStoretimeResponse {
        timestamp: i64 = "timestamp",
    }
    /// VIEW_MESSAGE_BY_ID (33).
    pub struct ViewMessageRequest {
        topic: Option<String> = "topic",
        /// The physical offset of the message.
        offset: i64 = "offset",
    }
    /// Answer to HEART_BEAT (34), whose request has the body [`crate::body::HeartbeatData`].
    pub struct HeartbeatResponse {
        is_support_heart_beat_v2: Option<bool> = "IS_SUPPORT_HEART_BEAT_V2",
        is_sub_change: Option<bool> = "IS_SUB_CHANGE",
    }
    /// UNREGISTER_CLIENT (35).
    pub struct UnregisterClientRequest {
        client_id: String = "clientID",
        producer_group: Option<String> = "producerGroup",
        consumer_group: Option<String> = "consumerGroup",
    }
    /// CONSUMER_SEND_MSG_BACK (36).
    pub struct ConsumerSendMsgBackRequest {
        /// Physical offset of the message that was not consumed.
        offset: i64 = "offset",
        group: String = "group",
        /// Negative: the message becomes a dead letter. 0: the level follows from the number of attempts.
        delay_level: i32 = "delayLevel",
        origin_msg_id: Option<String> = "originMsgId",
        origin_topic: Option<String> = "originTopic",
        unit_mode: Option<bool> = "unitMode",
        max_reconsume_times: Option<i32> = "maxReconsumeTimes",
    }
    /// END_TRANSACTION (37).
    pub struct EndTransactionRequest {
        topic: Option<String> = "topic",
        producer_group: String = "producerGroup",
        tran_state_table_offset: i64 = "tranStateTableOffset",
        commit_log_offset: i64 = "commitLogOffset",
        /// 8 commit, 12 roll back, 0 unknown.
        commit_or_rollback: i32 = "commitOrRollback",
        from_transaction_check: Option<bool> = "fromTransactionCheck",
        msg_id: String = "msgId",
        transaction_id: Option<String> = "transactionId",
    }
    /// RESUME_CHECK_HALF_MESSAGE (323).
    pub struct ResumeCheckHalfMessageRequest {
        topic: Option<String> = "topic",
        /// The [`crate::message::offset_message_id`] of a message in `TRANS_CHECK_MAX_TIME_TOPIC`.
        msg_id: Option<String> = "msgId",
    }
    /// RECALL_MESSAGE (370).
    pub struct RecallMessageRequest {
        producer_group: Option<String> = "producerGroup",
        topic: String = "topic",
        /// A [`crate::timer::RecallHandle`].
        recall_handle: String = "recallHandle",
    }
    pub struct RecallMessageResponse {
        /// The unique key of the recalled message.
        msg_id: String = "msgId",
    }
    /// GET_CONSUMER_LIST_BY_GROUP (38).
    pub struct GetConsumerListByGroupRequest {
        consumer_group: String = "consumerGroup",
    }
    /// CHECK_TRANSACTION_STATE (39), broker to client.
    pub struct CheckTransactionStateRequest {
        topic: Option<String> = "topic",
        tran_state_table_offset: i64 = "tranStateTableOffset",
        commit_log_offset: i64 = "commitLogOffset",
        msg_id: Option<String> = "msgId",
        transaction_id: Option<String> = "transactionId",
        offset_msg_id: Option<String> = "offsetMsgId",
    }
    /// NOTIFY_CONSUMER_IDS_CHANGED (40), one-way, broker to client.
    pub struct NotifyConsumerIdsChangedRequest {
        consumer_group: String = "consumerGroup",
    }
    /// PUSH_REPLY_MESSAGE_TO_CLIENT (326), broker to client. The first fields are those of the reply's send.
    pub struct PushReplyMessageRequest {
        producer_group: String = "producerGroup",
        topic: String = "topic",
        default_topic: String = "defaultTopic",
        default_topic_queue_nums: i32 = "defaultTopicQueueNums",
        queue_id: i32 = "queueId",
        sys_flag: i32 = "sysFlag",
        born_timestamp: i64 = "bornTimestamp",
        flag: i32 = "flag",
        properties: Option<String> = "properties",
        reconsume_times: Option<i32> = "reconsumeTimes",
        unit_mode: Option<bool> = "unitMode",
        /// `ip:port` of the replier.
        born_host: String = "bornHost",
        /// `ip:port` of the broker.
        store_host: String = "storeHost",
        store_timestamp: i64 = "storeTimestamp",
    }
}

/// Extra field of every answer to a send. Clients fail without it.
pub const MSG_REGION: &str = "MSG_REGION";
/// Extra field of every answer to a send.
pub const TRACE_ON: &str = "TRACE_ON";

/// Bits of [`PullMessageRequest::sys_flag`].
pub mod pull_sys_flag {
    /// The broker stores `commit_offset`.
    pub const COMMIT_OFFSET: i32 = 1;
    /// The broker may hold the request until there is a message.
    pub const SUSPEND: i32 = 1 << 1;
    /// The request contains the subscription, so it need not be registered.
    pub const SUBSCRIPTION: i32 = 1 << 2;
    pub const CLASS_FILTER: i32 = 1 << 3;
    pub const LITE_PULL: i32 = 1 << 4;
}
