//! What proxies tell nameservers about themselves, so that operators' tools find them.

use serde::{Deserialize, Serialize};

/// Field of GET_BROKER_CLUSTER_INFO (106): a [`ProxyReport`] as JSON. RocketMQ's nameserver ignores it.
pub const PROXY_REPORT: &str = "batonProxy";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ProxyReport {
    /// The IP address from which the report has come. The nameserver fills it in.
    pub host: String,
    pub grpc_port: u16,
    /// 0 if it serves no remoting.
    pub remoting_port: u16,
    pub release: String,
    /// Open connections of clients that use a broker set.
    pub connections: usize,
    /// What keeps it from serving its clients, in words.
    pub problems: Vec<String>,
}

/// Answer to BATON_PROXIES (31051).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ProxyList {
    pub proxies: Vec<ProxyReport>,
}
