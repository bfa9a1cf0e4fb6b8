//! Headers of requests that operators and other brokers send to brokers, with RocketMQ's field names.

use super::header;
use crate::Epoch;

header! {
    /// UPDATE_AND_CREATE_TOPIC (17).
    pub struct CreateTopicRequest {
        topic: String = "topic",
        default_topic: Option<String> = "defaultTopic",
        read_queue_nums: i32 = "readQueueNums",
        write_queue_nums: i32 = "writeQueueNums",
        perm: i32 = "perm",
        /// `SINGLE_TAG` or `MULTI_TAG`.
        topic_filter_type: Option<String> = "topicFilterType",
        topic_sys_flag: Option<i32> = "topicSysFlag",
        order: Option<bool> = "order",
        /// `+k=v,+k2=v2,-k3`.
        attributes: Option<String> = "attributes",
        force: Option<bool> = "force",
    }
    /// GET_ALL_TOPIC_CONFIG (21). Without `topic_seq` the answer has all topics at once.
    pub struct GetAllTopicConfigRequest {
        topic_seq: Option<i32> = "topicSeq",
        /// A [`crate::body::DataVersion`] as JSON.
        data_version: Option<String> = "dataVersion",
        max_topic_num: Option<i32> = "maxTopicNum",
    }
    pub struct GetAllTopicConfigResponse {
        total_topic_num: Option<i32> = "totalTopicNum",
    }
    pub struct GetBrokerConfigResponse {
        /// A [`crate::body::DataVersion`] as JSON.
        version: String = "version",
    }
    /// GET_ALL_SUBSCRIPTIONGROUP_CONFIG (201). It has pages like GET_ALL_TOPIC_CONFIG (21).
    pub struct GetAllSubscriptionGroupRequest {
        group_seq: Option<i32> = "groupSeq",
        data_version: Option<String> = "dataVersion",
        max_group_num: Option<i32> = "maxGroupNum",
    }
    pub struct GetAllSubscriptionGroupResponse {
        total_group_num: Option<i32> = "totalGroupNum",
    }
    /// GET_TOPIC_STATS_INFO (202).
    pub struct GetTopicStatsInfoRequest {
        topic: String = "topic",
    }
    /// GET_CONSUMER_CONNECTION_LIST (203).
    pub struct GetConsumerConnectionListRequest {
        consumer_group: String = "consumerGroup",
    }
    /// GET_PRODUCER_CONNECTION_LIST (204).
    pub struct GetProducerConnectionListRequest {
        producer_group: String = "producerGroup",
    }
    /// DELETE_SUBSCRIPTIONGROUP (207).
    pub struct DeleteSubscriptionGroupRequest {
        group_name: String = "groupName",
        clean_offset: Option<bool> = "cleanOffset",
    }
    /// GET_CONSUME_STATS (208).
    pub struct GetConsumeStatsRequest {
        consumer_group: String = "consumerGroup",
        topic: Option<String> = "topic",
        /// Separated by `;`.
        topic_list: Option<String> = "topicList",
    }
    /// DELETE_TOPIC_IN_BROKER (215).
    pub struct DeleteTopicRequest {
        topic: String = "topic",
    }
    /// Baton adds this to its answer if there was such a topic.
    pub struct DeleteTopicResponse {
        /// Messages that some group had not read.
        unread: Option<i64> = "batonUnread",
        /// Until when the deletion can be undone, in milliseconds since 1970.
        kept_until: Option<i64> = "batonKeptUntil",
    }
    /// BATON_UNDELETE_TOPIC (31026).
    pub struct UndeleteTopicRequest {
        topic: String = "topic",
        /// Whether to undo an earlier deletion too, if the last one is undone already.
        earlier: Option<bool> = "earlier",
    }
    pub struct UndeleteTopicResponse {
        /// How many messages the topic has now.
        messages: i64 = "messages",
        /// How many earlier deletions of this name can be undone.
        earlier: i64 = "earlier",
        /// Whether the sets that are away bring the topic back by themselves.
        in_all_sets: Option<bool> = "inAllSets",
    }
    /// INVOKE_BROKER_TO_RESET_OFFSET (222), operator to broker, and RESET_CONSUMER_CLIENT_OFFSET (220), broker to
    /// client.
    pub struct ResetOffsetRequest {
        topic: String = "topic",
        group: String = "group",
        /// If absent or negative, all queues.
        queue_id: Option<i32> = "queueId",
        /// The wanted offset in `queue_id`. If absent or negative, `timestamp` decides.
        offset: Option<i64> = "offset",
        /// In ms since 1970. If negative, the end of each queue.
        timestamp: i64 = "timestamp",
        /// Also forwards. Only brokers with `useServerSideResetOffset=false` read this.
        is_force: Option<bool> = "isForce",
    }
    /// INVOKE_BROKER_TO_GET_CONSUMER_STATUS (223), operator to broker, and GET_CONSUMER_STATUS_FROM_CLIENT (221),
    /// broker to client.
    pub struct GetConsumerStatusRequest {
        topic: String = "topic",
        group: String = "group",
        /// The id of one client. If absent or empty, all.
        client_addr: Option<String> = "clientAddr",
    }
    /// QUERY_TOPIC_CONSUME_BY_WHO (300).
    pub struct QueryTopicConsumeByWhoRequest {
        topic: String = "topic",
    }
    /// QUERY_CONSUME_TIME_SPAN (303).
    pub struct QueryConsumeTimeSpanRequest {
        topic: String = "topic",
        group: String = "group",
    }
    /// GET_CONSUMER_RUNNING_INFO (307), which operators send to brokers, and brokers to consumers.
    pub struct GetConsumerRunningInfoRequest {
        consumer_group: String = "consumerGroup",
        client_id: String = "clientId",
        jstack_enable: Option<bool> = "jstackEnable",
    }
    /// QUERY_CORRECTION_OFFSET (308).
    pub struct QueryCorrectionOffsetRequest {
        /// Separated by commas.
        filter_groups: Option<String> = "filterGroups",
        compare_group: String = "compareGroup",
        topic: String = "topic",
    }
    /// CONSUME_MESSAGE_DIRECTLY (309), which operators send to brokers. Brokers add the last three fields and the
    /// record, and send it to the consumer.
    pub struct ConsumeMessageDirectlyRequest {
        consumer_group: String = "consumerGroup",
        client_id: Option<String> = "clientId",
        msg_id: Option<String> = "msgId",
        topic: Option<String> = "topic",
        broker_name: Option<String> = "brokerName",
        topic_sys_flag: Option<i32> = "topicSysFlag",
        group_sys_flag: Option<i32> = "groupSysFlag",
    }
    /// CLONE_GROUP_OFFSET (314).
    pub struct CloneGroupOffsetRequest {
        src_group: String = "srcGroup",
        dest_group: String = "destGroup",
        /// If absent or empty, all topics.
        topic: Option<String> = "topic",
        /// Also topics to which the connected source group does not subscribe.
        offline: Option<bool> = "offline",
    }
    /// BATON_DELETE_OFFSETS (31029).
    pub struct DeleteOffsetsRequest {
        group: String = "group",
        topic: String = "topic",
    }
    /// VIEW_BROKER_STATS_DATA (315).
    pub struct ViewBrokerStatsDataRequest {
        /// What is counted, such as `TOPIC_PUT_NUMS`.
        stats_name: String = "statsName",
        /// For whom: a topic, `topic@group`, or the cluster.
        stats_key: String = "statsKey",
    }
    /// GET_BROKER_CONSUME_STATS (317).
    pub struct GetConsumeStatsInBrokerRequest {
        /// Only topics with `order`.
        is_order: Option<bool> = "isOrder",
    }
    /// QUERY_CONSUME_QUEUE (321).
    pub struct QueryConsumeQueueRequest {
        topic: String = "topic",
        queue_id: i32 = "queueId",
        /// Queue offset of the first wanted entry.
        index: i64 = "index",
        count: i32 = "count",
        /// The group whose subscription is applied to the entries.
        consumer_group: Option<String> = "consumerGroup",
    }
    /// QUERY_TOPICS_BY_CONSUMER (343).
    pub struct QueryTopicsByConsumerRequest {
        group: String = "group",
    }
    /// QUERY_SUBSCRIPTION_BY_CONSUMER (345).
    pub struct QuerySubscriptionByConsumerRequest {
        group: String = "group",
        topic: Option<String> = "topic",
    }
    /// GET_TOPIC_CONFIG (351).
    pub struct GetTopicConfigRequest {
        topic: String = "topic",
    }
    /// GET_SUBSCRIPTIONGROUP_CONFIG (352).
    pub struct GetSubscriptionGroupConfigRequest {
        group: String = "group",
    }
    /// EXCHANGE_BROKER_HA_INFO (906), request and answer. A request with `master_ha_address` reports the address. A
    /// request without it asks for the address.
    pub struct ExchangeHaInfo {
        master_ha_address: Option<String> = "masterHaAddress",
        master_flush_offset: Option<i64> = "masterFlushOffset",
        master_address: Option<String> = "masterAddress",
    }
    /// BATON_READ_PACK (31070), between replicas of a set. The body of the answer has the part.
    pub struct ReadPackRequest {
        broker_name: String = "brokerName",
        pack: String = "pack",
        part: String = "part",
    }
    /// BATON_TOPIC_STORAGE (31071).
    pub struct TopicStorageRequest {
        /// Only the topics with packs, a `reserve.time` or a `limit.storage`, as they were measured last.
        only_watched: Option<bool> = "onlyWatched",
        /// Only this topic.
        topic: Option<String> = "topic",
    }
    /// BATON_RESTORE_TOPIC (31072) and BATON_RESTORE_STATUS (31073).
    pub struct RestoreTopicRequest {
        topic: String = "topic",
        new_topic: String = "newTopic",
        /// In ms since 1970. Without it, all that the archive has.
        until_ms: Option<i64> = "untilMs",
    }
    /// BATON_READ_LOG (31008), between replicas of a set. The body of the answer has the bytes.
    pub struct ReadLogRequest {
        broker_name: String = "brokerName",
        /// Physical offset of the first byte.
        offset: i64 = "offset",
        /// How many bytes, at most.
        size: i32 = "size",
        /// The epoch that wrote the last of them, and where it began. Replicas that know it have the same bytes. A
        /// master with a fixed role sends -1 if it compares the bytes with its own.
        epoch: Epoch = "epoch",
        epoch_start: i64 = "epochStart",
    }
    /// BATON_TRUNCATED_MESSAGES (31021). Without `part` the answer is [`crate::body::TruncatedParts`]. Otherwise its
    /// body has messages of that part, one after another.
    pub struct TruncatedMessagesRequest {
        part: Option<String> = "part",
        /// The log offset to read from. Absent at the beginning.
        from_offset: Option<i64> = "fromOffset",
    }
    pub struct TruncatedMessagesResponse {
        /// Where to go on reading. Absent at the end of the part.
        next_offset: Option<i64> = "nextOffset",
    }
    /// BATON_SCRUB (31022). The answer is [`crate::body::ScrubStatus`].
    pub struct ScrubRequest {
        /// Whether to begin a new pass now.
        begin: bool = "begin",
    }
    /// RESET_MASTER_FLUSH_OFFSET (908).
    pub struct ResetMasterFlushOffsetRequest {
        master_flush_offset: i64 = "masterFlushOffset",
    }
}
