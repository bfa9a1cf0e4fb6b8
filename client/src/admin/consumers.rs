//! Requests to one broker about consumer groups.

use super::{Admin, AdminError, Result, bad_header};
use crate::consumer::PullOutcome;
use crate::message::MessageView;
use proto::body::{
    ConsumerConnection, ConsumerRunningInfo, DelayOffsetTable, GroupFlow, MessageQueue, ResetOffsetBody,
    SubscriptionGroupConfig,
};
use proto::code::{request, response};
use proto::header::{
    GetConsumerConnectionListRequest, GetConsumerRunningInfoRequest, GetSubscriptionGroupConfigRequest,
    GroupFlowRequest, OffsetResponse, PullMessageRequest, PullMessageResponse, QueryConsumerOffsetRequest,
    ResetOffsetRequest, UpdateConsumerOffsetRequest, pull_sys_flag,
};
use proto::remoting::Frame;

/// Who reads, and which messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subscription<'a> {
    pub group: &'a str,
    /// Such as `TagA || TagB`, or `*` for all messages.
    pub tags: &'a str,
}

/// All messages for RocketMQ's group of tools, which every broker knows.
impl Default for Subscription<'_> {
    fn default() -> Self {
        Subscription { group: "TOOLS_CONSUMER", tags: "*" }
    }
}

/// Whether a consumer also tells what its threads are doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stacks {
    Yes,
    No,
}

impl Admin {
    /// GET_CONSUMER_CONNECTION_LIST (203): returns the connected clients of a group and its subscriptions, or `None` if
    /// no client is connected.
    pub async fn consumer_connection(&self, broker: &str, group: &str) -> Result<Option<ConsumerConnection>> {
        let header = GetConsumerConnectionListRequest { consumer_group: group.to_owned() };
        let request = Frame::request(request::GET_CONSUMER_CONNECTION_LIST).with_header(&header);
        unless(response::CONSUMER_NOT_ONLINE, self.body(broker, request).await)
    }

    /// GET_SUBSCRIPTIONGROUP_CONFIG (352): returns a group's settings, or `None` if the broker does not know the group.
    pub async fn group_config(&self, broker: &str, group: &str) -> Result<Option<SubscriptionGroupConfig>> {
        let header = GetSubscriptionGroupConfigRequest { group: group.to_owned() };
        let request = Frame::request(request::GET_SUBSCRIPTIONGROUP_CONFIG).with_header(&header);
        unless(response::SUBSCRIPTION_GROUP_NOT_EXIST, self.body(broker, request).await)
    }

    /// QUERY_CONSUMER_OFFSET (14): returns the offset that a group has committed in a queue, or `None` if it has none.
    pub async fn consumer_offset(&self, broker: &str, group: &str, queue: &MessageQueue) -> Result<Option<i64>> {
        let header = QueryConsumerOffsetRequest {
            consumer_group: group.to_owned(),
            topic: queue.topic.clone(),
            queue_id: queue.queue_id,
            set_zero_if_not_found: Some(false),
        };
        let request = Frame::request(request::QUERY_CONSUMER_OFFSET).with_header(&header);
        let answer = unless(response::QUERY_NOT_FOUND, self.header::<OffsetResponse>(broker, request).await)?;
        Ok(answer.map(|it| it.offset))
    }

    /// Does the same as [`Admin::running_info_with`], without the stacks of the consumer's threads.
    pub async fn running_info(&self, broker: &str, group: &str, client_id: &str) -> Result<ConsumerRunningInfo> {
        self.running_info_with(broker, group, client_id, Stacks::No).await
    }

    /// GET_CONSUMER_RUNNING_INFO (307): returns the state of a consumer's queues, and its subscriptions. The broker
    /// asks the consumer for it.
    pub async fn running_info_with(
        &self,
        broker: &str,
        group: &str,
        client_id: &str,
        stacks: Stacks,
    ) -> Result<ConsumerRunningInfo> {
        let header = GetConsumerRunningInfoRequest {
            consumer_group: group.to_owned(),
            client_id: client_id.to_owned(),
            jstack_enable: Some(stacks == Stacks::Yes),
        };
        self.body(broker, Frame::request(request::GET_CONSUMER_RUNNING_INFO).with_header(&header)).await
    }

    /// INVOKE_BROKER_TO_RESET_OFFSET (222): moves a group, and returns its new offsets. Brokers that leave the change
    /// to the consumers answer CONSUMER_NOT_ONLINE (206) if there are none.
    pub async fn reset_offset(&self, broker: &str, reset: &ResetOffsetRequest) -> Result<Vec<(MessageQueue, i64)>> {
        let request = Frame::request(request::INVOKE_BROKER_TO_RESET_OFFSET).with_header(reset);
        let body: ResetOffsetBody = self.body(broker, request).await?;
        Ok(body.offset_table)
    }

    /// UPDATE_CONSUMER_OFFSET (15): commits a group's offset, as its consumers do.
    pub async fn commit_offset(&self, broker: &str, group: &str, queue: &MessageQueue, offset: i64) -> Result<()> {
        let header = UpdateConsumerOffsetRequest {
            consumer_group: group.to_owned(),
            topic: queue.topic.clone(),
            queue_id: queue.queue_id,
            commit_offset: offset,
        };
        self.succeed(broker, Frame::request(request::UPDATE_CONSUMER_OFFSET).with_header(&header)).await.map(|_| ())
    }

    /// BATON_GROUP_FLOW (31081): returns how a group has moved through a topic in the last minutes. `None` if the
    /// broker is RocketMQ's, or of an older Baton.
    pub async fn group_flow(
        &self,
        broker: &str,
        group: Option<&str>,
        topic: Option<&str>,
    ) -> Result<Option<GroupFlow>> {
        let header = GroupFlowRequest { consumer_group: group.map(str::to_owned), topic: topic.map(str::to_owned) };
        let request = Frame::request(request::BATON_GROUP_FLOW).with_header(&header);
        unless(response::REQUEST_CODE_NOT_SUPPORTED, self.body(broker, request).await)
    }

    /// GET_ALL_DELAY_OFFSET (45): returns how far each delay level is delivered, by the level's number from 1.
    pub async fn delay_offsets(&self, broker: &str) -> Result<DelayOffsetTable> {
        self.body(broker, Frame::request(request::GET_ALL_DELAY_OFFSET)).await
    }

    /// PULL_MESSAGE (11): returns up to `most` messages of a queue from `offset` on. It changes no group's offset.
    pub async fn read(&self, broker: &str, queue: &MessageQueue, offset: i64, most: i32) -> Result<Vec<MessageView>> {
        Ok(self.pull(broker, queue, offset, most, Subscription::default()).await?.into_messages())
    }

    /// Does the same as [`Admin::read`] for the messages that match a subscription.
    pub async fn pull(
        &self,
        broker: &str,
        queue: &MessageQueue,
        offset: i64,
        most: i32,
        subscription: Subscription<'_>,
    ) -> Result<PullOutcome> {
        let code = request::PULL_MESSAGE;
        let header = PullMessageRequest {
            consumer_group: subscription.group.to_owned(),
            topic: queue.topic.clone(),
            queue_id: queue.queue_id,
            queue_offset: offset,
            max_msg_nums: most,
            sys_flag: pull_sys_flag::SUBSCRIPTION,
            subscription: Some(subscription.tags.to_owned()),
            expression_type: Some("TAG".to_owned()),
            broker_name: Some(queue.broker_name.clone()),
            ..PullMessageRequest::default()
        };
        let answer = self.call(broker, Frame::request(code).with_header(&header)).await?;
        let read = || answer.header::<PullMessageResponse>().map_err(|error| bad_header(error, broker, code));
        let address = || broker.to_owned();
        Ok(match answer.code {
            response::SUCCESS => PullOutcome::Found {
                messages: self.decode(&answer.body, &queue.broker_name).map_err(|e| AdminError::Unreadable {
                    address: address(),
                    request: code,
                    why: e.to_string(),
                })?,
                next: read()?.next_begin_offset,
                max_offset: read()?.max_offset,
            },
            response::PULL_NOT_FOUND => {
                PullOutcome::NoNewMessage { next: read()?.next_begin_offset, max_offset: read()?.max_offset }
            }
            response::PULL_RETRY_IMMEDIATELY => PullOutcome::NoMatch { next: read()?.next_begin_offset },
            response::PULL_OFFSET_MOVED => PullOutcome::OffsetMoved { next: read()?.next_begin_offset },
            other => {
                let remark = answer.remark.clone().unwrap_or_default();
                return Err(AdminError::Refused { address: address(), request: code, code: other, remark });
            }
        })
    }
}

/// Converts an error with this code into `None`.
fn unless<T>(code: i32, answer: Result<T>) -> Result<Option<T>> {
    match answer {
        Err(error) if error.code() == Some(code) => Ok(None),
        answer => answer.map(Some),
    }
}
