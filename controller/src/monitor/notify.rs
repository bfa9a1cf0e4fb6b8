//! NOTIFY_BROKER_ROLE_CHANGED (1008): tells a replica who is master now.
//!
//! The notification is one-way, as RocketMQ's is. If a broker cannot be reached, it is tried a few more times. After
//! that its heartbeats show that it lags (S14).

use crate::replicas::{BrokerSet, Replica, SetSummary};
use node::remoting::Client;
use proto::BrokerId;
use proto::code::request;
use proto::header::NotifyBrokerRoleChangedRequest;
use proto::remoting::Frame;
use std::time::Duration;
use tracing::{debug, info};

/// Waits before each further attempt.
const RETRIES: [Duration; 3] = [Duration::from_millis(20), Duration::from_millis(100), Duration::from_millis(400)];

pub(crate) fn notify(client: &Client, set: &BrokerSet, id: BrokerId) {
    let Some(replica) = set.replicas.get(&id) else { return };
    let (address, command, client) = (replica.address.clone(), notification(set, replica), client.clone());
    let (broker_set, epoch) = (set.name.clone(), set.master_epoch);
    tokio::spawn(async move {
        for wait in [Duration::ZERO].into_iter().chain(RETRIES) {
            tokio::time::sleep(wait).await;
            match client.notify(&address, command.clone()).await {
                Ok(()) => return debug!(broker_set, epoch = epoch.get(), address, "notified"),
                Err(why) => debug!(broker_set, epoch = epoch.get(), %why, "not notified yet"),
            }
        }
        info!(
            broker_set,
            epoch = epoch.get(),
            address,
            "could not be notified; its heartbeats will show whether it knows"
        );
    });
}

/// The request that tells `receiver` who is master of its set.
pub fn notification(set: &BrokerSet, receiver: &Replica) -> Frame {
    let it = SetSummary::from(set);
    let body = serde_json::to_vec(&it.members()).unwrap_or_default();
    let header = NotifyBrokerRoleChangedRequest {
        master_address: it.master_address,
        master_epoch: Some(it.master_epoch),
        sync_state_set_epoch: Some(it.sync_state_set_epoch),
        master_broker_id: it.master,
        master_ha_address: it.master_ha_address,
        master_boot_id: it.master_boot_id,
        broker_name: Some(it.broker_set),
        // If the replica has only got its id, no process of Baton's may obey.
        boot_id: Some(receiver.boot_id.clone().unwrap_or_else(|| "none".to_owned())),
    };
    Frame::request(request::NOTIFY_BROKER_ROLE_CHANGED).with_header(&header).with_body(body).one_way()
}
