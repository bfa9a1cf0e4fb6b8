//! A simulated broker set as its master knows it, and the master's requests to the controllers.

use super::fleet::REPLICAS;
use super::requests::LeaderClient;
use anyhow::Context;
use proto::body::{BrokerReplicasInfo, SyncStateSet};
use proto::code::{request, response};
use proto::header::AlterSyncStateSetResponse;
use proto::remoting::Frame;
use proto::{BrokerId, Epoch};
use std::collections::BTreeSet;

pub(super) const CLUSTER: &str = "mqbench";

#[derive(Clone, Debug, Default)]
pub(super) struct Set {
    pub(super) name: String,
    pub(super) master: BrokerId,
    pub(super) epoch: Epoch,
    pub(super) sync_state_set_epoch: i32,
}

impl Set {
    pub(super) fn request(&self, code: i32) -> Frame {
        Frame::request(code).with_ext("clusterName", CLUSTER).with_ext("brokerName", &self.name)
    }

    /// Asks the controllers to change the SyncStateSet. Returns true if they have committed it. Returns false if they
    /// do not hear one of the members, or if they know another state than the master. In that case the master now knows
    /// that state.
    pub(super) async fn alter(&mut self, asking: &LeaderClient, members: BTreeSet<BrokerId>) -> anyhow::Result<bool> {
        let sync_state_set_epoch = self.sync_state_set_epoch;
        let body =
            serde_json::to_vec(&SyncStateSet { sync_state_set: members.clone(), sync_state_set_epoch, minimum: None })?;
        let request = self
            .request(request::CONTROLLER_ALTER_SYNC_STATE_SET)
            .with_ext("masterBrokerId", self.master)
            .with_ext("masterEpoch", self.epoch)
            .with_body(body);
        let answer = asking.leader(request).await?;
        if answer.code == response::SUCCESS {
            let it: AlterSyncStateSetResponse = answer.header()?;
            self.sync_state_set_epoch = it.new_sync_state_set_epoch;
            return Ok(true);
        }
        if answer.code == response::CONTROLLER_BROKER_NOT_ALIVE {
            return Ok(false);
        }
        // The change may have been committed without an answer, or another one was. The next attempt begins from the
        // present state.
        Ok(self.look(asking).await? == members)
    }

    pub(super) async fn become_whole(&mut self, asking: &LeaderClient) -> anyhow::Result<bool> {
        self.alter(asking, (1..=REPLICAS as i64).map(BrokerId).collect()).await
    }

    /// Reads what the controllers have committed, and returns the members.
    pub(super) async fn look(&mut self, asking: &LeaderClient) -> anyhow::Result<BTreeSet<BrokerId>> {
        let body = serde_json::to_vec(&[&self.name])?;
        let request = Frame::request(request::CONTROLLER_GET_SYNC_STATE_DATA).with_body(body);
        let answer = asking.leader(request).await?;
        let found: BrokerReplicasInfo = proto::json::from_slice(&answer.body)?;
        let found = found.replicas_info_table.get(&self.name).with_context(|| format!("{} is not known", self.name))?;
        self.master = found.master_broker_id.unwrap_or(self.master);
        (self.epoch, self.sync_state_set_epoch) = (found.master_epoch, found.sync_state_set_epoch);
        Ok(found.in_sync_replicas.iter().map(|it| it.broker_id).collect())
    }
}
