//! Handles DELETE_TOPIC_IN_BROKER (215) and BATON_UNDELETE_TOPIC (31026).

use super::topics::only_on_master;
use super::work::detached;
use crate::server::Server;
use crate::wire::{Handled, HandledNow, header, refusal, refuse, success};
use catalog::Settings;
use messaging::Broker;
use messaging::settings::{self, Deletion, DeletionError};
use node::remoting::Connection;
use proto::code::response;
use proto::header::{DeleteTopicRequest, DeleteTopicResponse, UndeleteTopicRequest, UndeleteTopicResponse};
use proto::pop::{RetryVersion, retry_topic};
use proto::remoting::Frame;
use proto::topic::{RETRY_PREFIX, is_system_topic};
use std::sync::Arc;

/// Most bytes of the name of a topic's folder.
const LONGEST_NAME: usize = 255;

/// Deletes a topic with its messages. After that it can be created again.
pub(super) fn delete(server: &Arc<Server>, _: &Arc<Connection>, command: Frame) -> Handled {
    let broker = &server.broker;
    let request: DeleteTopicRequest = header(&command)?;
    let topic = request.topic;
    if topic.trim().is_empty() {
        return Err(refuse(response::INVALID_PARAMETER, "The specified topic is blank."));
    }
    if topic.len() > LONGEST_NAME {
        let remark = format!("the topic's name has {} bytes: want at most {LONGEST_NAME}", topic.len());
        return Err(refuse(response::INVALID_PARAMETER, remark));
    }
    if is_system_topic(&topic) {
        return Err(refuse(response::INVALID_PARAMETER, format!("The topic[{topic}] is conflict with system topic.")));
    }
    only_on_master(broker)?;
    detached(&server.deletion_tasks, remove(broker.clone(), topic))
}

/// Deletes a topic, and the retry topics in which messages of it wait that groups have popped.
async fn remove(broker: Arc<Broker>, topic: String) -> HandledNow {
    let clears = broker.live().clear_retry_topic_when_delete_topic;
    let retry_topics = if clears { pop_retry_topics(&broker.catalog.settings(), &topic) } else { Vec::new() };
    let deletion = settings::delete_topic(&broker, topic.clone(), retry_topics).await.map_err(failed)?;
    let Some(Deletion { unread, kept_until }) = deletion else { return Ok(success()) };
    if unread > 0 && kept_until.is_some() {
        tracing::info!(topic, unread, "deleted a topic with unread messages; `mqadmin undeleteTopic` brings it back");
    }
    Ok(success().with_header(&DeleteTopicResponse { unread: Some(unread), kept_until }))
}

pub(super) fn undelete(server: &Arc<Server>, _: &Arc<Connection>, command: Frame) -> Handled {
    let UndeleteTopicRequest { topic, earlier } = header(&command)?;
    only_on_master(&server.broker)?;
    let broker = server.broker.clone();
    detached(&server.deletion_tasks, async move {
        if !settings::undelete_topic(&broker, &topic, earlier == Some(true)).await.map_err(failed)? {
            let remark = format!("this broker set keeps no deleted topic {}", proto::printable(&topic));
            return Err(refuse(response::TOPIC_NOT_EXIST, remark));
        }
        let bounds = |queue_id| broker.store.queue_bounds(&topic, queue_id);
        let queues = broker.store.queues_with_messages(&topic).into_iter().filter_map(bounds);
        let messages = queues.map(|(min, end)| end - min).sum();
        let earlier = broker.catalog.settings().topics.deleted().of(&topic).count() as i64;
        Ok(success().with_header(&UndeleteTopicResponse { messages, earlier }))
    })
}

fn failed(error: DeletionError) -> Frame {
    match error {
        DeletionError::Change(error) => refusal(error),
        error => refuse(response::SYSTEM_ERROR, error.to_string()),
    }
}

/// The retry topics of a topic that belong to no other one. The groups `a` and `a_b` have the same retry topic for the
/// topics `b_c` and `c`. It is also where a group `a_b_c` that pulls gets its messages again.
fn pop_retry_topics(settings: &Settings, topic: &str) -> Vec<String> {
    let names = |group| [RetryVersion::V1, RetryVersion::V2].map(|version| retry_topic(group, topic, version));
    let has_another = |name: &str| {
        let name = name.strip_prefix(RETRY_PREFIX).unwrap_or_default();
        let pairs = name.match_indices('_').map(|(at, _)| (&name[..at], &name[at + 1..]));
        let mut others = pairs.filter(|it| it.1 != topic);
        settings.groups.get(name).is_some()
            || others.any(|(group, topic)| settings.groups.get(group).is_some() && settings.topics.get(topic).is_some())
    };
    let names = settings.groups.names().flat_map(names);
    names.filter(|it| settings.topics.get(it).is_some() && !has_another(it)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::{Change, Stamp, groups, topics};
    use proto::Epoch;

    #[test]
    fn a_retry_topic_goes_with_its_topic_unless_others_use_it() {
        let mut settings = Settings::default();
        let at = Stamp { epoch: Epoch(1), settings: 1, now_ms: 1 };
        for topic in ["payment", "%RETRY%order_payment", "%RETRY%billing_payment"] {
            settings.apply(Change::PutTopic(topics::derived(topic.into(), 1)), at);
        }
        for group in ["order", "billing"] {
            settings.apply(Change::PutGroup(groups::auto_created(group)), at);
        }
        assert_eq!(pop_retry_topics(&settings, "payment"), ["%RETRY%billing_payment", "%RETRY%order_payment"]);
        settings.apply(Change::PutGroup(groups::auto_created("order_payment")), at);
        assert_eq!(pop_retry_topics(&settings, "payment"), ["%RETRY%billing_payment"], "the other is a group's own");
    }
}
