//! Handles BATON_READ_PACK (31070), BATON_TOPIC_STORAGE (31071), BATON_RESTORE_TOPIC (31072) and
//! BATON_RESTORE_STATUS (31073).

use super::work::blocking;
use crate::disk::retention;
use crate::server::Server;
use crate::wire::{Handled, header, json, later, refuse, success};
use crate::{backup, packs};
use archive::ArchiveError;
use config::quotas::LongWork;
use messaging::packs::usage;
use node::remoting::{Connection, Reply};
use proto::code::{request, response};
use proto::header::{ReadPackRequest, RestoreTopicRequest, TopicStorageRequest};
use proto::remoting::Frame;
use queues::is_packable;
use std::sync::Arc;

/// Gives another replica a part of a pack in this replica's store.
pub(super) fn read(server: &Arc<Server>, _: &Arc<Connection>, command: Frame) -> Handled {
    let ReadPackRequest { broker_name, pack, part } = header(&command)?;
    server.broker.replica.check_set(&broker_name).map_err(|why| refuse(response::SERVICE_NOT_AVAILABLE, why))?;
    let is_name = |name: &str| !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'-');
    if !is_name(&pack) || !is_name(&part) {
        return Err(refuse(response::INVALID_PARAMETER, "packs and their parts have no such names"));
    }
    let server = server.clone();
    later(async move {
        let _turn =
            server.broker.replica.quotas.long_work[LongWork::LogReads as usize].acquire(None::<std::net::IpAddr>).await;
        match async { server.shelves.open(None).await?.get(&pack, &part).await }.await {
            Ok(content) => Ok(success().with_body(content)),
            Err(error @ (ArchiveError::Missing(_) | ArchiveError::Damaged { .. })) => {
                Err(refuse(response::QUERY_NOT_FOUND, error.to_string()))
            }
            Err(error) => Err(refuse(response::SERVICE_NOT_AVAILABLE, error.to_string())),
        }
    })
}

/// Says what each topic takes.
pub(super) fn storage(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let (asked, request): (_, TopicStorageRequest) = (server.clone(), header(&command)?);
    if request.only_watched == Some(true) {
        return Ok(Reply::Now(json(&packs::watched_storage(server))));
    }
    blocking(&server.broker, LongWork::Statistics, connection, move |broker| {
        let all = || broker.queues.topics("").into_iter().chain(usage::watched(broker)).collect();
        let topics = request.topic.map_or_else(all, |topic| [Arc::from(&*topic)].into());
        Ok(json(&packs::storage(&asked, usage::measure(broker, &topics, retention::full_disk(broker)))))
    })
}

/// Begins the restore of a topic, or says how far it is.
pub(super) fn restore_topic(server: &Arc<Server>, _: &Arc<Connection>, command: Frame) -> Handled {
    let request: RestoreTopicRequest = header(&command)?;
    let name = request.new_topic.clone();
    if command.code == request::BATON_RESTORE_TOPIC {
        let invalid = |why: String| refuse(response::INVALID_PARAMETER, why);
        proto::topic::validate_topic(&name).map_err(|why| invalid(why.to_string()))?;
        if !is_packable(&name) || !is_packable(&request.topic) {
            return Err(invalid("the broker's own topics and light queues are not restored".to_owned()));
        }
        backup::topic::begin(server, request).map_err(|why| refuse(response::SYSTEM_ERROR, why.to_string()))?;
    }
    let unknown = || refuse(response::SYSTEM_ERROR, "this broker does not restore that topic: it may have restarted");
    Ok(Reply::Now(json(&server.last_restore.of(&name).ok_or_else(unknown)?)))
}
