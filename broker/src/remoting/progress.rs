//! Handles requests with which operators compare and change the progress of consumer groups:
//! INVOKE_BROKER_TO_RESET_OFFSET (222), INVOKE_BROKER_TO_GET_CONSUMER_STATUS (223), QUERY_CORRECTION_OFFSET (308),
//! CLONE_GROUP_OFFSET (314), BATON_DELETE_OFFSETS (31029).
//!
//! An offset that is changed here survives a change of the master (S13). The consumers of the group follow with their
//! next pull ([`Progress::reset`](catalog::Progress::reset)).

use super::lite_topics::{read_in_place_of, resolve_parent};
use super::topics::{only_on_master, queue, settings_of};
use super::work::long_work;
use crate::server::Server;
use crate::wire::{Handled, HandledNow, header, json, later, refusal, refuse, success};
use catalog::{Catalog, NotReplicated};
use config::error::{group_missing, topic_missing};
use config::quotas::LongWork;
use groups::clients::Client;
use groups::{GroupQueue, existing_group};
use messaging::Broker;
use node::remoting::Connection;
use node::task::join_all;
use proto::body::{
    GetConsumerStatusBody, QueryCorrectionOffsetBody, QueueOffsets, ResetOffsetBody, ResetOffsetBodyForC, SkipReason,
};
use proto::code::{request, response};
use proto::header::{
    CloneGroupOffsetRequest, DeleteOffsetsRequest, GetConsumerStatusRequest, QueryCorrectionOffsetRequest,
    ResetOffsetRequest,
};
use proto::json::{from_request, to_vec};
use proto::light_queue;
use proto::remoting::{Frame, MAX_FRAME};
use proto::topic::is_brokers_group;
use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// How long a consumer may take to answer where it is, as in RocketMQ.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a reset waits for the disk.
const LONGEST_SAVE: Duration = Duration::from_secs(3);
/// Of so many queues the log names the new offsets.
const LOGGED_QUEUES: usize = 64;
/// The language of clients that read a list instead of a table.
const CPP: &str = "CPP";

/// Offsets by queue id.
type Offsets = BTreeMap<i32, i64>;

/// Moves a group to the offsets of a time, or to one that the request names. Its consumers may be connected or not.
pub(super) fn reset(server: &Arc<Server>, _: &Arc<Connection>, command: Frame) -> Handled {
    let request: ResetOffsetRequest = only_on_master(&server.broker).and_then(|()| header(&command))?;
    let (server, broker) = (server.clone(), server.broker.clone());
    later(async move {
        if groups::check_bound(&broker.catalog, &request.topic, &request.group).is_ok() {
            let moving = broker.clone();
            let table = long_work(&broker, LongWork::Offsets, move || move_lite_group(&moving, &request)).await?;
            return keep_offsets(&broker).await.map(|()| json(&table));
        }
        let (reader, wanted) = (broker.clone(), request.clone());
        // A search by time reads old messages from the disk.
        let mut offsets = long_work(&broker, LongWork::Offsets, move || wanted_offsets(&reader, &wanted)).await?;
        if request.timestamp >= 0 && !(request.queue_id >= Some(0) && request.offset >= Some(0)) {
            search_packs(&broker, &request, &mut offsets).await?;
        }
        let (group, topic) = (&request.group, &request.topic);
        let moves_on = |(id, to): (&i32, &i64)| broker.catalog.offset(group, topic, *id).unwrap_or(0) < *to;
        if offsets.iter().any(moves_on) {
            broker.topics.hold_unread(group, [topic.clone()].into()).await.map_err(refusal)?;
        }
        let broadcasts = broker.groups.clients().consumers(group).is_some_and(|it| it.is_broadcasting());
        // Consumers that pop cannot move themselves.
        let pops = broker.groups.clients().consumers(group).is_some_and(|it| it.only_pop());
        let moves_here = pops || broker.replica.live().use_server_side_reset_offset && !broadcasts;
        let offsets = match moves_here {
            true => {
                let (moving, group, topic) = (broker.clone(), group.clone(), topic.clone());
                let moved = move || move_group(&moving, &group, &topic, &offsets).map(|()| offsets);
                let offsets = long_work(&broker, LongWork::Offsets, moved).await?;
                keep_offsets(&broker).await?;
                offsets
            }
            // The broker does not know how far the members of a broadcasting group are.
            false if broadcasts => offsets,
            false => not_ahead(&broker.catalog, &request, offsets)?,
        };
        // The table of a topic with many queues has megabytes.
        long_work(&broker, LongWork::Offsets, move || {
            let (queues, first): (_, BTreeMap<_, _>) = (offsets.len(), offsets.iter().take(LOGGED_QUEUES).collect());
            let table = body(&server.broker, &request.topic, offsets.clone());
            if !moves_here {
                ask_consumers_to_move(&server, &request, &table)?;
                offsets.iter().filter(|_| !broadcasts).for_each(|(id, to)| skip_to(&server.broker, &request, *id, *to));
            }
            let ResetOffsetRequest { group, topic, .. } = request;
            tracing::info!(group, topic, queues, offsets = ?first, "an operator has moved a consumer group");
            Ok(json(&table))
        })
        .await
    })
}

/// Finds the exact offsets of a time, where [`wanted_offsets`] has given the beginning of a pack.
async fn search_packs(broker: &Broker, request: &ResetOffsetRequest, offsets: &mut Offsets) -> Result<(), Frame> {
    if !broker.queues.has_packs(&request.topic) {
        return Ok(());
    }
    for (queue_id, offset) in offsets {
        let exact = broker.queues.get(&request.topic, *queue_id).offset_by_time(request.timestamp).await;
        *offset = exact.map_err(refusal)?.max(first_for(broker, request, *queue_id));
    }
    Ok(())
}

/// A reset by time goes back to no message that `reserve.time` hides, unless the group has yet to read it.
fn first_for(broker: &Broker, ResetOffsetRequest { group, topic, .. }: &ResetOffsetRequest, queue_id: i32) -> i64 {
    let shown =
        broker.queues.get(topic, queue_id).bounds().map_or(0, |_| broker.queues.get(topic, queue_id).first_shown());
    broker.catalog.offset(group, topic, queue_id).map_or(shown, |it| it.min(shown))
}

/// Accounts for a reset that the consumers carry out themselves.
fn skip_to(broker: &Broker, request: &ResetOffsetRequest, queue_id: i32, offset: i64) {
    let queue = GroupQueue { topic: request.topic.as_str().into(), group: request.group.as_str().into(), queue_id };
    broker.groups.skip(&queue, 0..offset, SkipReason::Reset);
}

/// Moves a group in each of its lite topics. It does not read the queues of their parent, which the request names.
fn move_lite_group(broker: &Broker, request: &ResetOffsetRequest) -> Result<ResetOffsetBody, Frame> {
    let ResetOffsetRequest { topic: parent, group, .. } = request;
    if request.queue_id.is_some_and(|it| it >= 0) {
        let remark = format!("group {group} reads lite topics: name no queue, or the topic %LMQ%${parent}$NAME");
        return Err(refuse(response::INVALID_PARAMETER, remark));
    }
    let mut moved = ResetOffsetBody::default();
    for topic in read_in_place_of(broker, group, parent).unwrap_or_default() {
        let offsets = wanted_offsets(broker, &ResetOffsetRequest { topic: topic.clone(), ..request.clone() })?;
        move_group(broker, group, &topic, &offsets)?;
        moved.offset_table.extend(body(broker, &topic, offsets).offset_table);
    }
    broker.pops.wake_lite_pops(group, None);
    tracing::info!(group, parent, lite_topics = moved.offset_table.len(), "an operator has moved a consumer group");
    Ok(moved)
}

fn body(broker: &Broker, topic: &str, offsets: Offsets) -> ResetOffsetBody {
    let entry = |(queue_id, offset)| (queue(broker, topic, queue_id), offset);
    ResetOffsetBody { offset_table: offsets.into_iter().map(entry).collect() }
}

fn wanted_offsets(broker: &Broker, request: &ResetOffsetRequest) -> Result<Offsets, Frame> {
    let ResetOffsetRequest { topic, group, timestamp, .. } = request;
    let config = settings_of(broker, topic).ok_or_else(|| refusal(topic_missing(topic)))?;
    existing_group(&broker.config, &broker.catalog.settings(), group).ok_or_else(|| refusal(group_missing(group)))?;
    broker.replica.check_undeleted(&broker.catalog.settings(), topic).map_err(refusal)?;
    let bounds = |queue_id| broker.queues.get(topic, queue_id).bounds().unwrap_or((0, 0));
    let at_time = |queue_id| match *timestamp {
        ..0 => bounds(queue_id).1,
        _ => broker.queues.get(topic, queue_id).offset_not_after(*timestamp).max(first_for(broker, request, queue_id)),
    };
    let Some(queue_id) = request.queue_id.filter(|it| *it >= 0) else {
        return Ok((0..config.read_queue_nums).map(|queue_id| (queue_id, at_time(queue_id))).collect());
    };
    if !broker.replica.has_queue(topic, queue_id) {
        return Err(refuse(response::SYSTEM_ERROR, format!("topic {topic} has no queue {queue_id}")));
    }
    let Some(offset) = request.offset.filter(|it| *it >= 0) else {
        return Ok(Offsets::from([(queue_id, at_time(queue_id))]));
    };
    let (min, max) = bounds(queue_id);
    // RocketMQ accepts one more than the end, which would skip a message.
    if offset < min || offset > max + 1 {
        let remark = format!("Target offset {offset} not in consume queue range [{min}-{max}]");
        return Err(refuse(response::SYSTEM_ERROR, remark));
    }
    Ok(Offsets::from([(queue_id, offset.min(max))]))
}

/// Moves a group on this broker, which takes long with many queues. Call [`keep_offsets`] afterwards.
fn move_group(broker: &Broker, group: &str, topic: &str, offsets: &Offsets) -> Result<(), Frame> {
    // The request has waited for its turn.
    only_on_master(broker)?;
    if is_brokers_group(group) {
        return Err(refuse(response::NO_PERMISSION, format!("group {group} is the broker's own, and is not moved")));
    }
    let (topic, group): (Arc<str>, Arc<str>) = (topic.into(), group.into());
    let name = |queue_id| GroupQueue { topic: topic.clone(), group: group.clone(), queue_id };
    for (queue_id, offset) in offsets {
        if !broker.catalog.has_room(&group, &topic, *queue_id) {
            let why = format!("the broker has no room for more consumer offsets: it moved no queue from {queue_id} on");
            return Err(refuse(response::SYSTEM_ERROR, why));
        }
        broker.pops.reset_offset(&name(*queue_id), *offset);
    }
    // Consumers that wait for new messages hear of it at once.
    for queue_id in offsets.keys().copied() {
        broker.groups.long_polling().wake(&topic, queue_id);
        broker.pops.wake(&name(queue_id));
    }
    Ok(())
}

/// Waits until the offsets are on this broker's disk, and all required replicas have them (S13).
pub(super) async fn keep_offsets(broker: &Broker) -> Result<(), Frame> {
    let mastership = broker.replica.mastership().ok_or_else(|| refusal(NotReplicated::Deposed))?;
    let version = broker.publish(&mastership);
    // A broker without slaves would lose the change if it died.
    if tokio::time::timeout(LONGEST_SAVE, crate::background::save_offsets_now(broker)).await != Ok(true) {
        let remark = "the disk has not taken the changed offsets: a restart may undo the change. Look into the disk";
        return Err(refuse(response::SYSTEM_ERROR, remark));
    }
    mastership.tables.replicated(version).await.map_err(refusal)
}

/// Without `isForce` a reset does not move a group forward.
fn not_ahead(catalog: &Catalog, request: &ResetOffsetRequest, mut offsets: Offsets) -> Result<Offsets, Frame> {
    let ResetOffsetRequest { topic, group, .. } = request;
    for (queue_id, offset) in &mut offsets {
        let committed = catalog.offset(group, topic, *queue_id);
        let never = || refuse(response::SYSTEM_ERROR, format!("THe consumer group <{group}> not exist"));
        let committed = committed.ok_or_else(never)?;
        *offset = if request.is_force == Some(true) { *offset } else { committed.min(*offset) };
    }
    Ok(offsets)
}

/// Sends RESET_CONSUMER_CLIENT_OFFSET (220) to each consumer of the group.
fn ask_consumers_to_move(server: &Server, request: &ResetOffsetRequest, table: &ResetOffsetBody) -> Result<(), Frame> {
    let ResetOffsetRequest { topic, group, timestamp, .. } = request;
    let members = server.consumers(group);
    if members.is_empty() {
        let remark = format!(
            "Consumer not online, so can not reset offset, Group: {group} Topic: {topic} Timestamp: {timestamp}"
        );
        return Err(refuse(response::CONSUMER_NOT_ONLINE, remark));
    }
    let header = ResetOffsetRequest {
        topic: topic.clone(),
        group: group.clone(),
        timestamp: *timestamp,
        is_force: Some(false),
        ..Default::default()
    };
    let push = Frame::request(request::RESET_CONSUMER_CLIENT_OFFSET).with_header(&header);
    let for_java = push.clone().with_body(to_vec(table));
    let for_cpp = LazyCell::new(|| push.with_body(to_vec(&ResetOffsetBodyForC::from(table.clone()))));
    let mut missed = 0;
    for (client, connection) in members {
        let push = if client.language == CPP { &for_cpp } else { &for_java };
        missed += usize::from(!connection.push(push.clone()));
    }
    if missed > 0 {
        tracing::info!(group, topic, missed, "an operator's reset has not reached all consumers of a group");
        let remark =
            format!("{missed} consumers of {group} are not moved: they read too slowly, or have left; try again");
        return Err(refuse(response::SYSTEM_ERROR, remark));
    }
    Ok(())
}

/// Asks the consumers of a group how far they are. Those that do not answer are left out.
pub(super) fn consumer_status(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let (server, from) = (server.clone(), connection.source.ip());
    later(async move {
        let request: GetConsumerStatusRequest = header(&command)?;
        // Each member takes memory until it answers.
        let _permit = server.broker.replica.quotas.long_work[LongWork::ConsumerStatus as usize].acquire(from).await;
        let wanted = request.client_addr.as_deref().filter(|it| !it.trim().is_empty());
        let mut members = server.consumers(&request.group);
        if members.is_empty() {
            let remark = format!("No Any Consumer online in the consumer group: [{}]", request.group);
            return Err(refuse(response::SYSTEM_ERROR, remark));
        }
        members.retain(|(client, _)| wanted.is_none_or(|it| it == &*client.id));
        let question = GetConsumerStatusRequest { client_addr: None, ..request };
        let question = Frame::request(request::GET_CONSUMER_STATUS_FROM_CLIENT).with_header(&question);
        let received = AtomicUsize::new(0);
        let ask = async |(client, connection): (Client, Arc<Connection>)| {
            let answer = connection.call(question.clone(), STATUS_TIMEOUT).await.ok()?;
            // More would not fit the answer.
            if received.fetch_add(answer.body.len(), Ordering::Relaxed) > MAX_FRAME {
                return None;
            }
            let body: GetConsumerStatusBody = from_request(&answer.body).ok()?;
            Some((client.id.to_string(), body.message_queue_table))
        };
        let answers = join_all(members.into_iter().map(ask)).await;
        let consumer_table: BTreeMap<String, QueueOffsets> = answers.into_iter().flatten().collect();
        Ok(json(&GetConsumerStatusBody { consumer_table, ..Default::default() }))
    })
}

/// Gives a group the offsets of another one.
pub(super) fn clone_offsets(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let request: CloneGroupOffsetRequest = only_on_master(broker).and_then(|()| header(command))?;
    let broker = broker.clone();
    later(async move {
        if let Some(create) = super::groups::created_on_demand(&broker, &request.dest_group)? {
            broker.topics.change(vec![create]).await.map_err(refusal)?;
        }
        broker
            .topics
            .hold_unread(&request.dest_group, broker.catalog.topics_of(&request.dest_group))
            .await
            .map_err(refusal)?;
        let moving = broker.clone();
        long_work(&broker, LongWork::Offsets, move || move_to_other_group(&moving, &request)).await?;
        keep_offsets(&broker).await?;
        Ok(success())
    })
}

fn move_to_other_group(broker: &Broker, request: &CloneGroupOffsetRequest) -> Result<(), Frame> {
    let (from, to) = (&request.src_group, &request.dest_group);
    broker.catalog.settings().groups.get(to).ok_or_else(|| refusal(group_missing(to)))?;
    let mut topics = match request.topic.as_deref().filter(|it| !it.trim().is_empty()) {
        Some(topic) => [topic.to_owned()].into(),
        None => broker.catalog.topics_of(from),
    };
    if let Some(consumers) = broker.groups.clients().consumers(from).filter(|_| request.offline != Some(true)) {
        let subscribed = consumers.topics();
        topics.retain(|it| subscribed.contains(light_queue::parent(it).unwrap_or(it)));
    }
    resolve_parent(broker, from, &mut topics);
    for topic in topics.iter().filter(|it| settings_of(broker, it).is_some()) {
        let offsets = broker.catalog.offsets_of(from, topic);
        move_group(broker, to, topic, &offsets)?;
    }
    Ok(())
}

/// Forgets how far a group has read a topic and its lite topics, so that no message of them is kept for it.
pub(super) fn delete_offsets(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let DeleteOffsetsRequest { group, topic } = only_on_master(broker).and_then(|()| header(command))?;
    if is_brokers_group(&group) {
        return Err(refuse(
            response::NO_PERMISSION,
            format!("group {group} is the broker's own, and keeps its offsets"),
        ));
    }
    if broker.groups.clients().consumers(&group).is_some_and(|it| it.topics().contains(&*topic)) {
        let remark = format!("group {group} has consumers that subscribe to {topic}, and would begin anew: stop them");
        return Err(refuse(response::SYSTEM_ERROR, remark));
    }
    let broker = broker.clone();
    later(async move {
        broker.topics.hold_unread(&group, [topic.clone()].into()).await.map_err(refusal)?;
        super::groups::undeclare(&broker, &group, &topic).await?;
        let deleting = broker.clone();
        long_work(&broker, LongWork::Offsets, move || {
            deleting.groups.delete_offsets(&group, &topic);
            Ok(())
        })
        .await?;
        keep_offsets(&broker).await.map(|()| success())
    })
}

/// Answers for each queue the lowest offset that any group has committed. For a queue in which the compared group is
/// below all others, it answers the largest number.
pub(super) fn correction(broker: &Broker, command: &Frame) -> HandledNow {
    let request: QueryCorrectionOffsetRequest = header(command)?;
    let (topic, left_out) = (&request.topic, request.filter_groups.as_deref().unwrap_or_default());
    let left_out: BTreeSet<&str> = left_out.split(',').collect();
    let offsets_of = |group: &str| broker.catalog.offsets_of(group, topic);
    let groups = broker.catalog.groups_of(topic);
    let mut correction_offsets = Offsets::new();
    for group in groups.iter().filter(|it| !left_out.contains(it.as_str())) {
        for (queue_id, offset) in offsets_of(group) {
            let (min, _) = broker.queues.get(topic, queue_id).bounds().unwrap_or((0, 0));
            if offset >= min {
                let lowest = correction_offsets.entry(queue_id).or_insert(offset);
                *lowest = offset.min(*lowest);
            }
        }
    }
    for (queue_id, offset) in offsets_of(&request.compare_group) {
        if let Some(lowest) = correction_offsets.get_mut(&queue_id).filter(|it| **it > offset) {
            *lowest = i64::MAX;
        }
    }
    Ok(json(&QueryCorrectionOffsetBody { correction_offsets }))
}
