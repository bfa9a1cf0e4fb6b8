//! Handles requests about replication: GET_BROKER_EPOCH_CACHE (1007), GET_BROKER_HA_STATUS (907),
//! EXCHANGE_BROKER_HA_INFO (906), NOTIFY_BROKER_ROLE_CHANGED (1008), a planned change's drain (31002, 31003),
//! BATON_READ_LOG (31008), and BATON_LAST_HEARTBEAT (31012).

use crate::peers::repair;
use crate::wire::{Handled, HandledNow, body, header, json, later, refusal, refuse, success};
use messaging::Broker;
use proto::Epoch;
use proto::body::{
    EpochEntryCache, EpochEntryInfo, HaClientRuntimeInfo, HaConnectionRuntimeInfo, HaRuntimeInfo, SyncStateSet,
};
use proto::code::response;
use proto::header::{
    BatonLastHeartbeatRequest, BatonLastHeartbeatResponse, ExchangeHaInfo, HoldWritesRequest, HoldWritesResponse,
    NotifyBrokerRoleChangedRequest, ReadLogRequest, ReleaseWritesRequest,
};
use proto::remoting::{Frame, MAX_FRAME};
use std::sync::Arc;
use std::time::Duration;

pub(super) fn epochs(broker: &Broker) -> HandledNow {
    if !broker.config.has_controllers() {
        return Err(refuse(response::SYSTEM_ERROR, "this request only for controllerMode"));
    }
    let span = |it: ::ha::EpochSpan| EpochEntryInfo { end_offset: it.end, epoch: it.epoch, start_offset: it.start };
    Ok(json(&EpochEntryCache {
        broker_id: broker.replica.public_id(),
        broker_name: broker.config.broker_name.clone(),
        cluster_name: broker.config.broker_cluster_name.clone(),
        epoch_list: broker.replication.epochs().into_iter().map(span).collect(),
        max_offset: broker.store.max_offset(),
    }))
}

pub(super) fn status(broker: &Broker) -> HandledNow {
    let status = broker.replication.status();
    let slave = |it: &::ha::SlaveStatus| HaConnectionRuntimeInfo {
        addr: it.address.clone(),
        diff: status.master_max_offset - it.ack_offset,
        in_sync: it.in_sync,
        slave_ack_offset: it.ack_offset,
        transfer_from_where: it.transfer_offset,
        transferred_byte_in_second: it.progress.bytes_per_second,
        baton_seconds_left: it.progress.seconds_left,
    };
    let master = broker.replica.is_master();
    let ha_client_runtime_info = match master {
        true => HaClientRuntimeInfo::default(),
        // While the master is away, an operator needs to know how much this replica has.
        false => HaClientRuntimeInfo {
            activated: Some(status.copying_from.is_some()),
            baton_trouble: broker.replication.trouble(),
            master_addr: status.copying_from.clone(),
            max_offset: broker.store.max_offset(),
            transferred_byte_in_second: status.copied_per_second,
            ..Default::default()
        },
    };
    Ok(json(&HaRuntimeInfo {
        ha_client_runtime_info,
        ha_connection_info: status.slaves.iter().map(slave).collect(),
        in_sync_slave_nums: status.in_sync_slaves as i32,
        master,
        master_commit_log_max_offset: status.master_max_offset,
    }))
}

/// Tells a slave the address of this master's replication port. A request that names a master's address changes
/// nothing: this replica learns that from the controllers, together with the epoch (S2).
pub(super) fn exchange(broker: &Broker, command: &Frame) -> HandledNow {
    let request: ExchangeHaInfo = header(command)?;
    if request.master_ha_address.is_some() || !broker.replica.is_master() {
        return Ok(success());
    }
    Ok(success().with_header(&ExchangeHaInfo {
        master_ha_address: Some(broker.replication.ha_address().to_owned()),
        master_flush_offset: Some(broker.store.flushed_offset()),
        master_address: Some(broker.replica.address.clone()),
    }))
}

pub(super) fn role_changed(broker: &Broker, command: &Frame) -> HandledNow {
    let request: NotifyBrokerRoleChangedRequest = header(command)?;
    let other = request.broker_name.as_ref().filter(|it| **it != broker.config.broker_name);
    if let Some(other) = other {
        let remark = format!("this is a replica of {}, not of {other}", broker.config.broker_name);
        return Err(refuse(response::SYSTEM_ERROR, remark));
    }
    let set: SyncStateSet = if command.body.is_empty() { SyncStateSet::default() } else { body(command)? };
    broker.replication.on_role_notification(request, set);
    Ok(success())
}

/// S10: holds appends, because the controllers are about to make another replica master.
pub(super) fn hold_writes(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let request: HoldWritesRequest = header(command)?;
    if request.broker_name != broker.config.broker_name || !broker.replica.is_master() {
        return Err(refusal(broker.replica.not_master()));
    }
    let broker = broker.clone();
    later(async move {
        let held = broker.replication.hold_writes(request).await;
        let end_offset = held.map_err(|why| refuse(response::SYSTEM_ERROR, why))?;
        broker.pass_on_progress().await;
        Ok(success().with_header(&HoldWritesResponse { end_offset }))
    })
}

pub(super) fn release_writes(broker: &Arc<Broker>, command: &Frame) -> Handled {
    let request: ReleaseWritesRequest = header(command)?;
    if request.broker_name != broker.config.broker_name {
        return Err(refusal(broker.replica.not_master()));
    }
    let replication = broker.replication.clone();
    later(async move {
        replication.release_writes(request.master_epoch).await;
        Ok(success())
    })
}

/// BATON_LAST_HEARTBEAT: tells the controller leader whether this slave hears a master that it suspects.
pub(super) fn hears_master(broker: &Arc<Broker>, command: &Frame) -> Handled {
    const LONGEST_WAIT_MS: i64 = 1_000;
    let BatonLastHeartbeatRequest { broker_name, broker_id, wait_mills } = header(command)?;
    broker.replica.check_set(&broker_name).map_err(|why| refuse(response::SYSTEM_ERROR, why))?;
    let wait = Duration::from_millis(wait_mills.unwrap_or(LONGEST_WAIT_MS).clamp(1, LONGEST_WAIT_MS) as u64);
    let replication = broker.replication.clone();
    later(async move {
        let Some(hears) = replication.hears_master(broker_id, wait).await else {
            return Err(refuse(response::SYSTEM_ERROR, format!("this broker is no slave of replica {broker_id}")));
        };
        let header = BatonLastHeartbeatResponse { heard_mills_ago: hears.then_some(0), masters_heard: None };
        Ok(success().with_header(&header))
    })
}

/// BATON_READ_LOG: returns a part of the log to a replica whose disk has lost it. The bytes are the same on both if
/// one epoch has written them. Without epochs they have to be confirmed.
pub(super) fn read_log(broker: &Broker, command: &Frame) -> HandledNow {
    /// Room for the rest of the frame.
    const HEADER: usize = 4096;
    let request: ReadLogRequest = header(command)?;
    let mut size = usize::try_from(request.size).unwrap_or(0).min(MAX_FRAME - HEADER);
    let until = if broker.config.has_controllers() { broker.store.max_offset() } else { broker.store.confirm_offset() };
    // The asking replica may not know how long its message is. This one may have that, and little behind it.
    if request.epoch >= Epoch::ZERO && request.offset.saturating_add(size as i64) > until {
        let record = broker.store.record_at(request.offset).ok().flatten();
        size = record.map_or(size, |it| it.len().min(size));
    }
    let end = request.offset.saturating_add(size as i64);
    // Without epochs only a comparison with the master shows whose bytes these are. Who names no epoch compares them.
    let is_compared = request.epoch < Epoch::ZERO || broker.replication.log_matched_master();
    let may_differ = broker.config.is_fixed_slave() && !is_compared;
    if may_differ || request.broker_name != broker.config.broker_name || end > until {
        let remark = format!("no confirmed bytes of {} up to {end}", request.broker_name);
        let refusal = refuse(response::SERVICE_NOT_AVAILABLE, remark);
        let ends_before = broker.store.max_offset() < end;
        return Err(if ends_before { refusal.with_ext(repair::LOG_ENDS_BEFORE, "true") } else { refusal });
    }
    let wrote_it = |it: &::ha::EpochSpan| it.is_same(request.epoch, request.epoch_start) && end <= it.end;
    let missing = |why: String| refuse(response::QUERY_NOT_FOUND, why);
    // Without controllers there are no epochs. A slave copies only from a master whose last bytes are the same.
    if request.epoch >= Epoch::ZERO
        && broker.config.has_controllers()
        && !broker.replication.epochs().iter().any(wrote_it)
    {
        return Err(missing(format!("these bytes are not of epoch {} here", request.epoch)));
    }
    match broker.store.read_log(request.offset, size) {
        Ok(Some(bytes)) => Ok(success().with_body(bytes.to_vec())),
        Ok(None) => Err(missing(format!("the log begins at {} here", broker.store.min_offset()))),
        Err(error) if repair::may_recover(&broker.store) => {
            Err(refuse(response::SERVICE_NOT_AVAILABLE, error.to_string()))
        }
        Err(error) => Err(missing(error.to_string())),
    }
}
