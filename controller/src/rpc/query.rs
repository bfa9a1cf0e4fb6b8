//! Answers which controller leads (1005), and which replicas are in sync (1006).

use super::{Failure, Service, json};
use crate::config::Flavour;
use crate::liveness::ReplicaStatus;
use crate::replicas::BrokerSet;
use proto::body::{BrokerReplicasInfo, ReplicaIdentity, ReplicasInfo};
use proto::code::response;
use proto::header::GetMetadataInfoResponse;
use proto::remoting::Frame;
use proto::{BrokerId, Millis};
use std::collections::BTreeSet;

/// Most bytes of a list of names. It is read before anything else, and a leader has elections to see to.
const LARGEST_BODY: usize = 1 << 20;
/// Most names in such a list. The monitor looks each one up between two heartbeats.
const MOST_NAMES: usize = 20_000;

impl Service {
    /// Which controller leads. Every controller answers this, because brokers find the leader by it.
    pub(super) fn metadata(&self) -> Frame {
        let leadership = self.raft.known_leadership();
        let members = self.raft.members();
        let leader = leadership.leader.and_then(|id| members.get(id));
        let answer = Frame::response(response::SUCCESS).with_header(&GetMetadataInfoResponse {
            group: Some(self.config.load().group().to_owned()),
            controller_leader_id: leader.map(|it| it.name.clone()),
            controller_leader_address: leader.map(|it| it.address.clone()),
            is_leader: leadership.leading,
            peers: Some(members.members.values().map(|it| self.peer(&it.name, &it.address)).collect()),
        });
        let observers: Vec<_> = members.observers().map(|it| &*it.address).collect();
        if observers.is_empty() { answer } else { answer.with_ext("observers", observers.join(";")) }
    }

    /// How stale this observer's answer may be, or `None` on the leader. Others answer nothing. Brokers never send
    /// `allowStale`, so they learn their roles only from the leader.
    pub(super) fn staleness(&self, request: &Frame) -> Result<Option<Millis>, Failure> {
        match self.leader.term() {
            Ok(_) => Ok(None),
            Err(_) if request.ext.get("allowStale") == Some("true") => {
                self.raft.staleness_ms().map(Some).ok_or_else(|| {
                    let text = "this controller is no observer, or has not caught up since its start: ask the leader";
                    Failure::Text(response::CONTROLLER_NOT_LEADER, text.to_owned())
                })
            }
            Err(why) => Err(why.into()),
        }
    }

    /// Writes a peer as RocketMQ's controller does that uses such a configuration file.
    fn peer(&self, name: &str, address: &str) -> String {
        match self.config.load().flavour() {
            Ok(Flavour::JRaft) => format!("{address};"),
            _ => format!("{name}:{address};"),
        }
    }

    pub(super) async fn sync_state_data(&self, request: &Frame) -> Result<Frame, Failure> {
        let staleness = self.staleness(request)?;
        if request.body.len() > LARGEST_BODY {
            let text = format!("a body of {} bytes: want at most {LARGEST_BODY}", request.body.len());
            return Err(Failure::Text(response::SYSTEM_ERROR, text));
        }
        if request.body.iter().filter(|it| **it == b',').nth(MOST_NAMES - 1).is_some() {
            return Err(Failure::Text(response::SYSTEM_ERROR, format!("too many names: want at most {MOST_NAMES}")));
        }
        let names = serde_json::from_slice::<BTreeSet<String>>(&request.body).unwrap_or_default();
        if names.is_empty() {
            return Err(Failure::Text(response::SYSTEM_ERROR, "not set any response code".into()));
        }
        // The monitor shares the sets, so their histories are not copied. It has had each change before this returns.
        if staleness.is_none() {
            self.raft.read(|_| ()).await?;
        }
        let sets = self.monitor.query(move |now, table| {
            let liveness = &table.monitor.liveness;
            let seen = |name: String| {
                let info =
                    replicas_info(liveness.view(&name)?, &liveness.heard(now, &name), |id| liveness.status(&name, id));
                Some((name, info))
            };
            names.into_iter().filter_map(seen).collect()
        });
        let body = BrokerReplicasInfo { replicas_info_table: sets.await.unwrap_or_default() };
        Ok(success(staleness).with_body(json(&body)))
    }
}

pub(super) fn success(staleness: Option<Millis>) -> Frame {
    let answer = Frame::response(response::SUCCESS);
    match staleness {
        Some(ms) => answer.with_ext("staleMills", ms),
        None => answer,
    }
}

/// The set as CONTROLLER_GET_SYNC_STATE_DATA describes it.
pub fn replicas_info<'a>(
    set: &BrokerSet,
    alive: &BTreeSet<BrokerId>,
    status: impl Fn(BrokerId) -> Option<&'a ReplicaStatus>,
) -> ReplicasInfo {
    let identities = set.replicas.iter().map(|(id, it)| ReplicaIdentity {
        alive: alive.contains(id),
        broker_address: it.address.clone(),
        broker_id: *id,
        broker_name: set.name.clone(),
        ha_address: it.ha_address.clone(),
        zone: status(*id).and_then(|status| status.zone.clone()),
        spare: set.spare(*id, status(*id).map(|status| status.latencies.slowness())),
    });
    let (in_sync_replicas, not_in_sync_replicas) =
        identities.partition(|it| set.sync_state_set.contains(&it.broker_id));
    ReplicasInfo {
        in_sync_replicas,
        not_in_sync_replicas,
        master_address: set.master.and_then(|it| set.replicas.get(&it)).map(|it| it.address.clone()),
        master_broker_id: set.master,
        master_epoch: set.master_epoch,
        sync_state_set_epoch: set.sync_state_set_epoch,
    }
}
