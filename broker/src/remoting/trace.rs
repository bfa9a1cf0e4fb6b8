//! Handles BATON_TRACE (31080) and BATON_GROUP_FLOW (31081): what has become of a message, and how fast a group goes.

use crate::observe::lag;
use crate::wire::{HandledNow, header, json, refusal};
use messaging::Broker;
use messaging::trace::{self, Wanted};
use proto::body::GroupFlow;
use proto::header::{GroupFlowRequest, TraceRequest};
use proto::remoting::Frame;

pub(super) fn of_message(broker: &Broker, command: &Frame) -> HandledNow {
    let TraceRequest { topic, key, position, without_packs } = header(command)?;
    let named = if without_packs == Some(true) { Wanted::NamedInLog } else { Wanted::Named };
    let wanted = position.map_or(named(key.as_deref().unwrap_or_default()), Wanted::At);
    Ok(json(&trace::find(broker, &topic, wanted).map_err(refusal)?))
}

pub(super) fn of_group(broker: &Broker, command: &Frame) -> HandledNow {
    let GroupFlowRequest { consumer_group, topic } = header(command)?;
    let group = consumer_group.unwrap_or_default();
    super::groups::check_asked_name(&group)?;
    let mut topics = topic.map_or_else(|| broker.catalog.topics_of(&group), |topic| [topic].into());
    super::groups::leave_out_unsubscribed(broker, &group, &mut topics);
    let flow = |topic: &String| {
        let samples = broker.replica.statistics.flows.lock().of(&group, topic);
        GroupFlow { samples, lag_ms: if group.is_empty() { 0 } else { lag::age_ms(broker, &group, topic) } }
    };
    Ok(json(&topics.iter().map(flow).reduce(GroupFlow::joined).unwrap_or_default()))
}
