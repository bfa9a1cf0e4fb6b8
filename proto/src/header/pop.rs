//! Headers of requests for pop consumption, with RocketMQ's field names.

use super::header;

header! {
    /// POP_MESSAGE (200050).
    pub struct PopMessageRequest {
        consumer_group: String = "consumerGroup",
        topic: String = "topic",
        /// −1: all queues.
        queue_id: i32 = "queueId",
        max_msg_nums: i32 = "maxMsgNums",
        /// How long the messages are invisible to others, in ms.
        invisible_time: i64 = "invisibleTime",
        /// How long the request may wait for a message, in ms, counted from `born_time`.
        poll_time: i64 = "pollTime",
        /// The client's wall clock in ms. Absent or 0: when the broker gets the request.
        born_time: Option<i64> = "bornTime",
        /// Where a group without an offset begins: 0 with the oldest message, 1 with the newest.
        init_mode: i32 = "initMode",
        expression_type: Option<String> = "expType",
        expression: Option<String> = "exp",
        order: Option<bool> = "order",
        /// Tells a repeated request for the same ordered messages from a new one.
        attempt_id: Option<String> = "attemptId",
        /// Baton: it goes on where a pop of the same call has found nothing, so it repeats no attempt.
        is_continued: Option<bool> = "batonContinued",
    }
    /// Answer to POP_MESSAGE (200050) and PEEK_MESSAGE (200052). Clients read the first four fields of every answer.
    pub struct PopMessageResponse {
        pop_time: i64 = "popTime",
        invisible_time: i64 = "invisibleTime",
        revive_queue_id: i32 = "reviveQid",
        /// Messages that are left in the queues.
        rest_num: i64 = "restNum",
        /// See [`crate::pop::OffsetInfo`].
        start_offset_info: Option<String> = "startOffsetInfo",
        msg_offset_info: Option<String> = "msgOffsetInfo",
        order_count_info: Option<String> = "orderCountInfo",
    }
    /// POP_LITE_MESSAGE (200070). The answer has the fields of [`PopMessageResponse`], with the number of earlier
    /// deliveries of each message in `orderCountInfo`: `0;2`.
    pub struct PopLiteMessageRequest {
        client_id: String = "clientId",
        consumer_group: String = "consumerGroup",
        /// The parent of the lite topics.
        topic: String = "topic",
        max_msg_num: i32 = "maxMsgNum",
        invisible_time: i64 = "invisibleTime",
        poll_time: i64 = "pollTime",
        born_time: i64 = "bornTime",
        attempt_id: Option<String> = "attemptId",
        is_continued: Option<bool> = "batonContinued",
    }
    /// NOTIFY_UNSUBSCRIBE_LITE (200073), from the broker: another client has taken the lite topic.
    pub struct NotifyUnsubscribeLiteRequest {
        lite_topic: String = "liteTopic",
        consumer_group: String = "consumerGroup",
        client_id: String = "clientId",
    }
    /// GET_PARENT_TOPIC_INFO (200075).
    pub struct GetParentTopicInfoRequest {
        topic: String = "topic",
    }
    /// GET_LITE_TOPIC_INFO (200076).
    pub struct GetLiteTopicInfoRequest {
        parent_topic: String = "parentTopic",
        lite_topic: String = "liteTopic",
    }
    /// GET_LITE_CLIENT_INFO (200077).
    pub struct GetLiteClientInfoRequest {
        parent_topic: String = "parentTopic",
        group: String = "group",
        client_id: String = "clientId",
        /// Most lite topics that the answer names.
        max_count: Option<i32> = "maxCount",
    }
    /// GET_LITE_GROUP_INFO (200078).
    pub struct GetLiteGroupInfoRequest {
        group: String = "group",
        lite_topic: Option<String> = "liteTopic",
        /// The length of the lists of lite topics with the largest lag.
        top_k: Option<i32> = "topK",
    }
    /// TRIGGER_LITE_DISPATCH (200079).
    pub struct TriggerLiteDispatchRequest {
        group: String = "group",
        client_id: Option<String> = "clientId",
    }
    /// ACK_MESSAGE (200051), BATON_DEAD_LETTER (31041).
    pub struct AckMessageRequest {
        consumer_group: String = "consumerGroup",
        /// The topic from which the message was popped, which may be a retry topic.
        topic: String = "topic",
        queue_id: i32 = "queueId",
        /// The receipt handle ([`crate::pop::ReceiptHandle`]).
        extra_info: String = "extraInfo",
        offset: i64 = "offset",
    }
    /// CHANGE_MESSAGE_INVISIBLETIME (200053), BATON_RENEW_MESSAGE (31040).
    pub struct ChangeInvisibleTimeRequest {
        consumer_group: String = "consumerGroup",
        topic: String = "topic",
        queue_id: i32 = "queueId",
        extra_info: String = "extraInfo",
        offset: i64 = "offset",
        invisible_time: i64 = "invisibleTime",
        /// The next delivery does not count as an attempt.
        suspend: Option<bool> = "suspend",
        /// Baton: only the master that has issued the handle may renew it.
        needs_issuer: Option<bool> = "batonNeedsIssuer",
    }
    pub struct ChangeInvisibleTimeResponse {
        pop_time: i64 = "popTime",
        invisible_time: i64 = "invisibleTime",
        revive_queue_id: i32 = "reviveQid",
    }
    /// PEEK_MESSAGE (200052).
    pub struct PeekMessageRequest {
        consumer_group: String = "consumerGroup",
        topic: String = "topic",
        queue_id: i32 = "queueId",
        max_msg_nums: i32 = "maxMsgNums",
    }
    /// NOTIFICATION (200054): waits until the group has something to pop.
    pub struct NotificationRequest {
        consumer_group: String = "consumerGroup",
        topic: String = "topic",
        queue_id: i32 = "queueId",
        poll_time: i64 = "pollTime",
        born_time: Option<i64> = "bornTime",
        order: Option<bool> = "order",
        attempt_id: Option<String> = "attemptId",
    }
    pub struct NotificationResponse {
        has_msg: bool = "hasMsg",
        polling_full: Option<bool> = "pollingFull",
    }
    /// POLLING_INFO (200055).
    pub struct PollingInfoRequest {
        consumer_group: String = "consumerGroup",
        topic: String = "topic",
        queue_id: i32 = "queueId",
    }
    pub struct PollingInfoResponse {
        /// Pops that wait for a message.
        polling_num: i32 = "pollingNum",
    }
}
