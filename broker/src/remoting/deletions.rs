//! Handles DELETE_TOPIC_IN_BROKER (215) and BATON_UNDELETE_TOPIC (31026).

use super::topics::only_on_master;
use super::work::detached;
use crate::server::Server;
use crate::wire::{Handled, HandledNow, header, refusal, refuse, success};
use catalog::declaration::propose::Reach;
use messaging::{Broker, DeletionError};
use node::remoting::Connection;
use proto::body::IN_ALL_SETS;
use proto::code::response;
use proto::header::{DeleteTopicRequest, DeleteTopicResponse, UndeleteTopicRequest, UndeleteTopicResponse};
use proto::remoting::Frame;
use proto::topic::is_system_topic;
use std::sync::Arc;
use topics::Deletion;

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
    let reach = if command.ext.contains_key(IN_ALL_SETS) { Reach::AllSets } else { Reach::ThisSet };
    detached(&server.deletion_tasks, remove(broker.clone(), topic, reach))
}

/// Deletes a topic, and the retry topics in which messages of it wait that groups have popped.
async fn remove(broker: Arc<Broker>, topic: String, reach: Reach) -> HandledNow {
    let deletion = messaging::delete_topic(&broker, topic.clone(), reach).await.map_err(failed)?;
    let Some(Deletion { unread, kept_until }) = deletion else { return Ok(success()) };
    if unread > 0 && kept_until.is_some() {
        tracing::info!(topic, unread, "deleted a topic with unread messages; `mqadmin undeleteTopic` brings it back");
    }
    Ok(success().with_header(&DeleteTopicResponse { unread: Some(unread), kept_until }))
}

pub(super) fn undelete(server: &Arc<Server>, _: &Arc<Connection>, command: Frame) -> Handled {
    let UndeleteTopicRequest { topic, earlier } = header(&command)?;
    only_on_master(&server.broker)?;
    let (broker, undoes_earlier) = (server.broker.clone(), earlier == Some(true));
    detached(&server.deletion_tasks, async move {
        if !messaging::undelete_topic(&broker, &topic, undoes_earlier).await.map_err(failed)? {
            let remark = format!("this broker set keeps no deleted topic {}", proto::printable(&topic));
            return Err(refuse(response::TOPIC_NOT_EXIST, remark));
        }
        let bounds = |queue_id| broker.queues.get(&topic, queue_id).bounds();
        let queues = broker.queues.ids(&topic).into_iter().filter_map(bounds);
        let messages = queues.map(|(min, end)| end - min).sum();
        let earlier = broker.catalog.settings().topics.deleted().of(&topic).count() as i64;
        let in_all_sets = Some(
            !undoes_earlier && broker.replica.declares_deletions() && topics::is_declarable(&broker.config, &topic),
        );
        Ok(success().with_header(&UndeleteTopicResponse { messages, earlier, in_all_sets }))
    })
}

fn failed(error: DeletionError) -> Frame {
    match error {
        DeletionError::Change(error) => refusal(error),
        error => refuse(response::SYSTEM_ERROR, error.to_string()),
    }
}
