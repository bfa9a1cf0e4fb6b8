//! Handles the requests with which slaves copy their master's tables. A Baton slave sends one long poll (S13). A Java
//! slave sends GET_ALL_CONSUMER_OFFSET (43), GET_ALL_DELAY_OFFSET (45), GET_ALL_MESSAGE_REQUEST_MODE (402),
//! GET_TIMER_METRICS (61) and GET_TIMER_CHECK_POINT (60). It also sends 21 and 201, which `topics` and `groups` handle.

use crate::peers::long_answers::PART;
use crate::peers::queue_tables::describe_store;
use crate::server::{MOST_SLAVES, Server};
use crate::wire::{Handled, HandledNow, json, later, refusal, refuse, success};
use catalog::sync::{APPLIED, Long, MASTER_BOOT_ID, Packing, SyncBody, SyncRequest, SyncResponse, SyncVersion, Wanted};
use catalog::{Progress, WITH_POPS, timer_checkpoint};
use config::quotas::LongWork;
use messaging::Broker;
use node::clock::{monotonic_ms, wall_ms};
use node::remoting::{Connection, Reply};
use proto::body::{DataVersion, TimerMetrics, TimingCount};
use proto::code::response;
use proto::header::HeaderError;
use proto::remoting::Frame;
use proto::timer::TimerCheckpoint;
use queues::Mastership;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Longest time that a poll may wait, so that a dead connection is noticed.
const LONGEST_HOLD: Duration = Duration::from_secs(30);

/// RocketMQ's brokers know no timer that was due earlier, in ms.
const LONGEST_TIMER_MS: i64 = 7 * 86_400_000;

/// BATON_METADATA_SYNC: records what the slave has, and answers what it lacks.
pub(super) fn baton(server: &Arc<Server>, connection: &Arc<Connection>, command: Frame) -> Handled {
    let broker = &server.broker;
    let request: SyncRequest = command.header().map_err(|error| match error {
        HeaderError::Missing { field: APPLIED, .. } => refuse(response::SYSTEM_ERROR, proto::release::TOO_OLD),
        _ => refuse(response::SYSTEM_ERROR, error.to_string()),
    })?;
    let mastership = broker.replica.own_mastership().ok_or_else(|| refusal(broker.replica.not_master()))?;
    // A process with a store from other controllers may lead at the same epoch. Its tables must replace nobody's (S13).
    if command.ext.get(MASTER_BOOT_ID).is_some_and(|it| Some(it) != broker.replication.boot_id()) {
        let remark = "the slave's controllers have elected another process at this address";
        return Err(refuse(response::SERVICE_NOT_AVAILABLE, remark));
    }
    if let Wanted::Rest { answer, from } = request.wants {
        let part = server.long_answers.lock().part(answer, from);
        let gone =
            || refuse(response::SYSTEM_ERROR, format!("answer {answer} has no part at {from} any more: ask anew"));
        return Ok(Reply::Now(success().with_body(part.ok_or_else(gone)?)));
    }
    if !server.track_slave(request.broker_id, connection) {
        let remark = format!("this master has {MOST_SLAVES} slaves; if you do not know them, set a shared secret");
        return Err(refuse(response::SYSTEM_BUSY, remark));
    }
    mastership.tables.on_poll(&request);
    let server = server.clone();
    later(async move { Ok(answer(server, &mastership, request).await) })
}

/// Holds the poll until the slave lacks something.
async fn answer(server: Arc<Server>, mastership: &Arc<Mastership>, request: SyncRequest) -> Frame {
    let broker = &server.broker;
    let deadline = Instant::now() + LONGEST_HOLD.min(Duration::from_millis(request.wait));
    // A slave serves users as soon as it has tables, and these may have one that the cluster has deleted.
    if tokio::time::timeout_at(deadline, broker.catalog.current()).await.is_err() {
        return refuse(response::SERVICE_NOT_AVAILABLE, "this master has yet to read the cluster's declaration");
    }
    let mut versions = broker.catalog.versions();
    let mut role = broker.role.clone();
    loop {
        let newest = *versions.borrow_and_update();
        // Whole tables take megabytes until they are packed, so only a few slaves get them at a time.
        let permit = match (request.has.master_epoch, request.has.settings) == (newest.master_epoch, newest.settings) {
            true => None,
            false => Some(broker.replica.quotas.long_work[LongWork::Sync as usize].acquire(request.broker_id).await),
        };
        role.mark_unchanged();
        if !mastership.lasts() {
            return refusal(broker.replica.not_master());
        }
        let log_end = broker.store.max_offset();
        if let Some((version, mut body)) = mastership.tables.lacking(&request) {
            if body.is_small() {
                return packed(&server, &body, version);
            }
            if body.has_settings() {
                // The slave has this secret, or only the former one. Then it must not learn this one.
                if let Ok(Some(secret)) = broker.config.wanted_secret() {
                    body.hide_secret(&secret.keys().current);
                }
                body.log_end = Some(log_end);
                describe_store(&broker.store, request.has.master_epoch != version.master_epoch, &mut body);
            }
            // Encode on a blocking thread, because some 14,000 topics take a while.
            let server = server.clone();
            let packed = node::task::computing(move || (packed(&server, &body, version), permit)).await;
            return packed.map(|it| it.0).unwrap_or_else(|error| refuse(response::SYSTEM_ERROR, error.to_string()));
        }
        drop(permit);
        tokio::select! {
            biased;
            _ = versions.changed() => {}
            _ = role.changed() => {}
            () = tokio::time::sleep_until(deadline) => {
                return packed(&server, &SyncBody::default(), request.has);
            }
        }
    }
}

/// Encodes an answer. One that is longer than [`PART`] is sent in parts.
fn packed(server: &Server, body: &SyncBody, version: SyncVersion) -> Frame {
    let (packing, body) = match Packing::pack(proto::json::to_vec(body)) {
        Ok(packed) => packed,
        Err(error) => return refuse(response::SYSTEM_ERROR, format!("topics, groups and offsets: {error}")),
    };
    if body.len() > PART {
        let (beginning, size) = (body.slice(..PART), body.len() as i64);
        let answer = server.long_answers.lock().keep(monotonic_ms(), body);
        let header = SyncResponse { version, packing, begins: Some(Long { answer, size }) };
        return success().with_body(beginning).with_header(&header);
    }
    success().with_body(body).with_header(&SyncResponse { version, packing, begins: None })
}

pub(super) fn consumer_offsets(broker: &Broker, command: &Frame) -> HandledNow {
    broker.replica.check_tables().map_err(refusal)?;
    // Pulls wait for the table's lock, so the copy is encoded without it.
    if command.ext.contains_key(WITH_POPS) {
        let table = broker.catalog.read(Progress::to_file).for_one_frame();
        return Ok(json(&table));
    }
    let table = broker.catalog.read(Progress::to_java);
    Ok(json(&table))
}

pub(super) fn delay_offsets(broker: &Broker) -> HandledNow {
    Ok(json(&broker.catalog.read(|progress| progress.delays().to_file())))
}

pub(super) fn request_modes(broker: &Broker) -> HandledNow {
    Ok(json(&broker.catalog.settings().modes))
}

pub(super) fn timer_metrics(broker: &Broker) -> HandledNow {
    let delays = broker.catalog.read(|progress| progress.delays().clone());
    let now = wall_ms();
    let waiting = &delays.timers().waiting;
    let of_topic = |(topic, count): (&String, &u64)| (topic.clone(), TimingCount { count: *count, time_stamp: now });
    let timing_count = waiting.iter().map(of_topic).collect();
    // A slave takes the numbers if their version is another one than its own.
    let data_version = DataVersion { counter: delays.changes() as i64, ..delays.version };
    Ok(json(&TimerMetrics { data_version, timing_count }))
}

/// Only RocketMQ's slaves ask for this.
pub(super) fn timer_check_point(server: &Arc<Server>, connection: &Arc<Connection>, _: Frame) -> Handled {
    let broker = &server.broker;
    if broker.replication.is_replica(connection.source.ip()) {
        broker.timers.note_rocketmq();
    }
    let known = broker.catalog.read(|progress| timer_checkpoint::of(progress.delays()));
    let now = wall_ms();
    // While no timer is due, none is delivered. The time moves on all the same. A slave that became master would
    // otherwise look at each second since then, or since 1970.
    let delivered_before = broker.timers.delivered_before(now).unwrap_or(now - LONGEST_TIMER_MS);
    let last_read_ms = timer_checkpoint::whole_second(delivered_before).max(known.last_read_ms);
    Ok(Reply::Now(success().with_body(TimerCheckpoint { last_read_ms, ..known }.encode().to_vec())))
}
