//! Turns the controllers' answers and notifications into a [`BrokerSetView`] or a [`ProposalOutcome`].

use super::RequestError;
use crate::MasterAddress;
use crate::replica::ProposalPurpose;
use crate::replica::role::BrokerSetView;
use crate::replica::sync_state_set::{CommittedSet, ProposalOutcome};
use proto::body::{ElectMasterResponseBody, SyncStateSet};
use proto::code::response;
use proto::header::*;
use proto::remoting::Frame;
use proto::{BrokerId, Epoch};
use tracing::{info, warn};

/// The view in one of the four headers that name the master with the same fields.
macro_rules! view {
    ($header:ident, $set:expr) => {{
        let id = $header.master_broker_id.filter(|it| *it >= BrokerId::FIRST);
        let address = $header.master_address.filter(|it| !it.is_empty());
        let (ha_address, boot_id) = ($header.master_ha_address.filter(|it| !it.is_empty()), $header.master_boot_id);
        let master = id.zip(address).map(|(id, address)| MasterAddress { id, address, ha_address, boot_id });
        let epoch = $header.master_epoch.unwrap_or(Epoch::ZERO);
        BrokerSetView { epoch, master, set: CommittedSet::from($set) }
    }};
}

pub(super) fn ok(answer: &Frame) -> Result<&Frame, RequestError> {
    match answer.code {
        response::SUCCESS => Ok(answer),
        code => Err(RequestError::Code { code, remark: answer.remark.clone().unwrap_or_default() }),
    }
}

/// `None` if the controllers do not know this replica.
pub(super) fn registered(answer: &Frame) -> Result<Option<BrokerSetView>, RequestError> {
    if answer.code == response::CONTROLLER_BROKER_NEED_TO_BE_REGISTERED {
        return Ok(None);
    }
    let header: RegisterBrokerToControllerResponse = ok(answer)?.header()?;
    let set: SyncStateSet = body(answer)?;
    Ok(Some(view!(header, set)))
}

pub(super) fn elected(answer: &Frame) -> Result<Option<BrokerSetView>, RequestError> {
    if answer.code == response::CONTROLLER_BROKER_NEED_TO_BE_REGISTERED {
        return Ok(None);
    }
    if answer.code != response::CONTROLLER_MASTER_STILL_EXIST {
        ok(answer)?;
    }
    let header: ElectMasterResponse = answer.header()?;
    let ElectMasterResponseBody { sync_state_set, minimum, lossy_epoch, spares, .. } = body(answer)?;
    let sync_state_set_epoch = header.sync_state_set_epoch.unwrap_or(0);
    let view = view!(header, SyncStateSet { sync_state_set, sync_state_set_epoch, minimum, lossy_epoch, spares });
    if view.master.is_none() {
        return Err(RequestError::Answer("an election without a master".to_owned()));
    }
    Ok(Some(view))
}

pub(super) fn replica_info(answer: &Frame) -> Result<Option<BrokerSetView>, RequestError> {
    if let response::CONTROLLER_BROKER_METADATA_NOT_EXIST | response::CONTROLLER_BROKER_NEED_TO_BE_REGISTERED =
        answer.code
    {
        return Ok(None);
    }
    let header: GetReplicaInfoResponse = ok(answer)?.header()?;
    let set: SyncStateSet = body(answer)?;
    Ok(Some(view!(header, set)))
}

/// The view of the set that a notification (1008) carries.
pub(crate) fn notified(header: NotifyBrokerRoleChangedRequest, set: SyncStateSet) -> BrokerSetView {
    let sync_state_set_epoch = header.sync_state_set_epoch.unwrap_or(set.sync_state_set_epoch);
    view!(header, SyncStateSet { sync_state_set_epoch, ..set })
}

/// The outcome of a proposal that was never sent. The controllers will not commit it. For a fence the answer is not
/// `Refused`, because that would mean that the controllers know no fence.
pub(super) fn never_sent(purpose: ProposalPurpose) -> ProposalOutcome {
    match purpose {
        ProposalPurpose::Change | ProposalPurpose::SetAside(_) => ProposalOutcome::Refused,
        ProposalPurpose::Fence => ProposalOutcome::Unknown,
    }
}

/// Only a refusal that the controller evaluated proves that the proposal will never be committed.
pub(super) fn altered(answer: &Frame) -> ProposalOutcome {
    match answer.code {
        response::SUCCESS => match body::<SyncStateSet>(answer) {
            Ok(it) => ProposalOutcome::Accepted(it.into()),
            Err(e) => {
                warn!(%e, "a SyncStateSet proposal was accepted by an unreadable answer");
                ProposalOutcome::Unknown
            }
        },
        response::CONTROLLER_FENCED_MASTER_EPOCH
        | response::CONTROLLER_FENCED_SYNC_STATE_SET_EPOCH
        | response::CONTROLLER_INVALID_MASTER
        | response::CONTROLLER_INVALID_REPLICAS
        | response::CONTROLLER_BROKER_NOT_ALIVE
        | response::CONTROLLER_ALTER_SYNC_STATE_SET_FAILED => {
            info!(code = answer.code, remark = answer.remark.as_deref(), "SyncStateSet proposal refused");
            ProposalOutcome::Refused
        }
        _ => {
            info!(code = answer.code, remark = answer.remark.as_deref(), "SyncStateSet proposal in doubt");
            ProposalOutcome::Unknown
        }
    }
}

fn body<T: serde::de::DeserializeOwned>(answer: &Frame) -> Result<T, RequestError> {
    proto::json::from_slice(&answer.body).map_err(|e| RequestError::Answer(e.to_string()))
}
