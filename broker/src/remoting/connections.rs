//! Shows connected clients to operators: GET_CONSUMER_CONNECTION_LIST (203), GET_PRODUCER_CONNECTION_LIST (204),
//! GET_ALL_PRODUCER_INFO (328), QUERY_SUBSCRIPTION_BY_CONSUMER (345).

use crate::wire::{HandledNow, header, json, refuse};
use messaging::Broker;
use node::clock::{monotonic_ms, wall_ms};
use proto::body::{QuerySubscriptionResponseBody, SubscriptionData};
use proto::code::response;
use proto::header::{
    GetConsumerConnectionListRequest, GetProducerConnectionListRequest, QuerySubscriptionByConsumerRequest,
};
use proto::remoting::{Frame, MAX_FRAME};

pub(super) fn of_consumers(broker: &Broker, command: &Frame) -> HandledNow {
    let request: GetConsumerConnectionListRequest = header(command)?;
    let group = &request.consumer_group;
    let offline = || refuse(response::CONSUMER_NOT_ONLINE, format!("the consumer group[{group}] not online"));
    // The lock is free again when the answer is encoded.
    let found = broker.groups.clients().consumer_connection(group);
    found.map(|it| json(&it)).ok_or_else(offline)
}

pub(super) fn of_producers(broker: &Broker, command: &Frame) -> HandledNow {
    let request: GetProducerConnectionListRequest = header(command)?;
    let group = &request.producer_group;
    let unknown = || refuse(response::SYSTEM_ERROR, format!("the producer group[{group}] not exist"));
    let found = broker.groups.clients().producer_connection(group);
    found.map(|it| json(&it)).ok_or_else(unknown)
}

pub(super) fn all_producers(broker: &Broker) -> HandledNow {
    if broker.groups.clients().producer_table_bytes() > MAX_FRAME {
        let remark = "too many producers for one answer: ask with `mqadmin producerConnection -g GROUP`";
        return Err(refuse(response::SYSTEM_ERROR, remark));
    }
    // Heartbeats are timed on the monotonic clock.
    let since_1970 = wall_ms() - monotonic_ms() as i64;
    let all = broker.groups.clients().producer_table(since_1970);
    Ok(json(&all))
}

/// What a connected group subscribes to in a topic; nothing if it is offline or does not subscribe.
pub(super) fn subscription(broker: &Broker, command: &Frame) -> HandledNow {
    let request: QuerySubscriptionByConsumerRequest = header(command)?;
    let subscription_data = request.topic.as_ref().and_then(|it| subscribed(broker, &request.group, it));
    Ok(json(&QuerySubscriptionResponseBody { group: request.group, subscription_data, topic: request.topic }))
}

pub(super) fn subscribed(broker: &Broker, group: &str, topic: &str) -> Option<SubscriptionData> {
    broker.groups.clients().consumers(group)?.newest_subscription(topic)
}
