//! Bodies of requests to the controllers, and of their answers.

use crate::{BrokerId, Epoch, Millis};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// In the runtime information of a master that refuses sends: how many members its SyncStateSet needs.
pub const MINIMUM_KEY: &str = "batonMinInSync";

/// `SyncStateSet`: members and version of a broker set's in-sync set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct SyncStateSet {
    pub sync_state_set: BTreeSet<BrokerId>,
    pub sync_state_set_epoch: i32,
    /// Baton: how many members this version needs to take writes, if the controllers decide that.
    #[serde(rename = "batonMinInSync", skip_serializing_if = "Option::is_none")]
    pub minimum: Option<usize>,
    /// Baton: the newest epoch whose master may have lacked acknowledged messages.
    #[serde(rename = "batonLossyEpoch", skip_serializing_if = "Option::is_none")]
    pub lossy_epoch: Option<Epoch>,
    /// Baton: the replicas that have left only because they are slow. They join when they are needed.
    #[serde(rename = "batonSpares", skip_serializing_if = "BTreeSet::is_empty")]
    pub spares: BTreeSet<BrokerId>,
}

/// The addresses of a broker set (`BrokerMemberGroup`). The keys of `broker_addrs` are ids. They are written in quotes,
/// which every version of RocketMQ reads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BrokerMemberGroup {
    pub broker_addrs: BTreeMap<BrokerId, String>,
    pub broker_name: String,
    pub cluster: String,
}

/// Body of the answer to CONTROLLER_ELECT_MASTER (1002). `broker_member_group` is absent if the answer's code is
/// CONTROLLER_MASTER_STILL_EXIST (2011).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ElectMasterResponseBody {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker_member_group: Option<BrokerMemberGroup>,
    pub sync_state_set: BTreeSet<BrokerId>,
    /// See [`SyncStateSet::minimum`].
    #[serde(rename = "batonMinInSync", skip_serializing_if = "Option::is_none")]
    pub minimum: Option<usize>,
    /// See [`SyncStateSet::lossy_epoch`].
    #[serde(rename = "batonLossyEpoch", skip_serializing_if = "Option::is_none")]
    pub lossy_epoch: Option<Epoch>,
    /// See [`SyncStateSet::spares`].
    #[serde(rename = "batonSpares", skip_serializing_if = "BTreeSet::is_empty")]
    pub spares: BTreeSet<BrokerId>,
}

/// Body of the answer to CONTROLLER_GET_SYNC_STATE_DATA (1006), by broker set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct BrokerReplicasInfo {
    pub replicas_info_table: BTreeMap<String, ReplicasInfo>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplicasInfo {
    pub in_sync_replicas: Vec<ReplicaIdentity>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub master_address: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub master_broker_id: Option<BrokerId>,
    pub master_epoch: Epoch,
    pub not_in_sync_replicas: Vec<ReplicaIdentity>,
    pub sync_state_set_epoch: i32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ReplicaIdentity {
    pub alive: bool,
    pub broker_address: String,
    pub broker_id: BrokerId,
    pub broker_name: String,
    /// Baton: `brokerIP2:haListenPort`. Absent for RocketMQ's brokers, and in the answers of RocketMQ's controllers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ha_address: Option<String>,
    /// Baton: its `brokerZone`.
    #[serde(rename = "batonZone", skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Baton: what is slow about it, if it is a [spare](SyncStateSet::spares).
    #[serde(rename = "batonSpare", skip_serializing_if = "Option::is_none")]
    pub spare: Option<Slowness>,
}

/// Why a replica would make sends wait longer than the others of its set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Slowness {
    Disk {
        sync_ms: Millis,
    },
    Distance {
        round_trip_ms: Millis,
    },
    /// Neither of those two explains it.
    Other,
}

impl fmt::Display for Slowness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Slowness::Disk { sync_ms } => write!(f, "a send waits {sync_ms} ms for its disk"),
            Slowness::Distance { round_trip_ms } => {
                write!(f, "a round trip to the nearest other replica takes {round_trip_ms} ms")
            }
            Slowness::Other => f.write_str("it acknowledges late, as with a busy processor or lost packets"),
        }
    }
}
