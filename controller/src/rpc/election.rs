//! Requests that change the master (1002) or the SyncStateSet (1001).

use super::planned::flag;
use super::{BrokerRequests, Failure, json, refused, unexpected};
use crate::leader::{ElectError, LeaderEnvironment};
use crate::monitor::task::unclean;
use crate::monitor::{AlterRequest, ElectionRequest};
use crate::replicas::{ElectMode, Fence, Outcome, RaftCommand, SetSummary, UncleanElection, newest_epoch};
use node::clock::wall_ms;
use proto::Epoch;
use proto::body::{BrokerMemberGroup, ElectMasterResponseBody, SyncStateSet};
use proto::code::response;
use proto::header::{AlterSyncStateSetRequest, AlterSyncStateSetResponse, ElectMasterRequest, ElectMasterResponse};
use proto::remoting::Frame;

/// A longer list names replicas that do not exist. It is refused before it gets into the log.
const MOST_REPLICAS: usize = 1_024;
/// Baton's own field of request 1002: the chosen replica becomes master although it may lack acknowledged messages.
const UNCLEAN: &str = "unclean";

impl From<ElectError> for Failure {
    fn from(why: ElectError) -> Failure {
        match why {
            ElectError::Raft(why) => why.into(),
            ElectError::NotYet(text) => Failure::Text(response::CONTROLLER_ELECT_MASTER_FAILED, text),
        }
    }
}

impl<E: LeaderEnvironment> BrokerRequests<'_, E> {
    pub(super) async fn elect_master(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        flag(request, UNCLEAN)?;
        let unclean =
            match (unclean(self.config), request.ext.get(UNCLEAN).is_some_and(|it| it.eq_ignore_ascii_case("true"))) {
                (UncleanElection::Allowed, true) => UncleanElection::Ordered,
                // The key would allow the loss in all other sets, too.
                (UncleanElection::Forbidden, true) => UncleanElection::Allowed,
                (configured, _) => configured,
            };
        let request: ElectMasterRequest = request.header()?;
        self.check_registered(&request.broker_name, request.boot_id).await?;
        let id = request.broker_id.filter(|id| id.get() >= 0);
        let is_chosen = id.is_some() && request.designate_elect.unwrap_or(false);
        let asked = ElectionRequest {
            broker_set: request.broker_name,
            id,
            mode: if is_chosen { ElectMode::Designated } else { ElectMode::Best },
            promised: newest_epoch(request.promised_epoch, Epoch::ZERO),
            unclean,
        };
        match self.leader.elect(asked).await? {
            Outcome::Elected(set, broker_addrs) => {
                let (broker_name, cluster) = (set.broker_set.clone(), set.cluster.clone());
                let group = BrokerMemberGroup { broker_addrs, broker_name, cluster };
                Ok(elected(Frame::response(response::SUCCESS), &set, Some(group)))
            }
            Outcome::MasterStillAlive(set) => {
                let text = format!(
                    "The old master {} is still alive, not need to elect new master for broker {}",
                    set.master.unwrap_or_default(),
                    set.broker_set
                );
                Ok(elected(Frame::error(response::CONTROLLER_MASTER_STILL_EXIST, text), &set, None))
            }
            Outcome::Refused(why) => Ok(refused(&why, &ElectMasterResponse::default())),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn alter_sync_state_set(&self, request: &Frame) -> Result<Frame, Failure> {
        self.leader.term()?;
        let header: AlterSyncStateSetRequest = request.header()?;
        let body: SyncStateSet = serde_json::from_slice(&request.body).map_err(|e| {
            Failure::Text(response::SYSTEM_ERROR, format!("body of request 1001: want a SyncStateSet: {e}"))
        })?;
        if body.sync_state_set.len() > MOST_REPLICAS {
            let text = format!(
                "Rejecting alter syncStateSet request because it names {} replicas: want at most {MOST_REPLICAS}",
                body.sync_state_set.len()
            );
            return Err(Failure::Text(response::CONTROLLER_INVALID_REPLICAS, text));
        }
        let (broker_set, master, master_epoch) = (header.broker_name, header.master_broker_id, header.master_epoch);
        let SyncStateSet { sync_state_set: members, sync_state_set_epoch, .. } = body;
        let outcome = if header.fence.unwrap_or(false) {
            let fence = Fence { broker_set, master, master_epoch, sync_state_set_epoch, at_ms: wall_ms() };
            self.leader.propose(RaftCommand::Fence(fence)).await?
        } else {
            let (sync_state_set, spare) = (members, header.spare_broker_id);
            let asked = AlterRequest { broker_set, master, master_epoch, sync_state_set, sync_state_set_epoch, spare };
            self.leader.alter(asked).await?
        };
        match outcome {
            Outcome::Altered(it) => {
                let header = AlterSyncStateSetResponse { new_sync_state_set_epoch: it.sync_state_set_epoch };
                Ok(Frame::response(response::SUCCESS).with_header(&header).with_body(json(&it.members())))
            }
            Outcome::Refused(why) => Ok(refused(&why, &AlterSyncStateSetResponse::default())),
            other => Err(unexpected(&other)),
        }
    }
}

/// The answer with the elected master. Brokers need the complete header and body with the codes 0 and 2011.
fn elected(answer: Frame, summary: &SetSummary, broker_member_group: Option<BrokerMemberGroup>) -> Frame {
    let header = ElectMasterResponse {
        master_broker_id: summary.master,
        master_address: summary.master_address.clone(),
        master_epoch: Some(summary.master_epoch),
        sync_state_set_epoch: Some(summary.sync_state_set_epoch),
        master_ha_address: summary.master_ha_address.clone(),
        master_boot_id: summary.master_boot_id.clone(),
    };
    let SyncStateSet { sync_state_set, minimum, lossy_epoch, spares, .. } = summary.members();
    let body = ElectMasterResponseBody { broker_member_group, sync_state_set, minimum, lossy_epoch, spares };
    answer.with_header(&header).with_body(json(&body))
}
