//! The keys of `mqproxy`.

use crate::ports::Ports;
use crate::routes::AccessAddresses;
use node::properties::list;
use proto::network::Network;
use serde::{Deserialize, Serialize};

/// Where applications expect RocketMQ's proxy.
pub const GRPC_PORT: u16 = 8081;
pub const REMOTING_PORT: u16 = 8080;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Config {
    // # Brokers
    /// The nameservers, separated by `;`. Default: none.
    pub namesrv_addr: String,
    /// The proxy uses only the brokers of this cluster. Default: those of all clusters.
    #[serde(rename = "rocketMQClusterName")]
    pub cluster: String,
    /// Brokers to use, instead of the nameservers' list. Remoting clients still need nameservers for their routes.
    /// Default: none.
    pub broker_addr: String,
    /// While a broker set has no master, the proxy holds a request for this long, then refuses it. Clients give up
    /// after 3000 ms. Unit: ms.
    pub forward_hold_millis: u64,
    /// The user as whom the proxy asks for brokers and their roles, as `{"accessKey":"…","secretKey":"…"}`. It needs
    /// no rights. Default: none.
    pub inner_client_authentication_credentials: String,
    // # Clients
    /// The address on which all ports listen.
    pub bind_address: String,
    /// The port for gRPC clients. It also serves health checks and metrics.
    pub grpc_server_port: u16,
    /// Clients get only brokers that check users. The proxy then also serves hosts outside `trustedNetworks`.
    pub authentication_enabled: bool,
    /// The proxy is part of a broker that checks users; not a key. Only strangers are then kept from other brokers.
    #[serde(skip)]
    pub serves_users: bool,
    /// Load balancers whose PROXY headers name the real client, as addresses or networks separated by `;`. Default:
    /// none.
    pub trusted_proxies: String,
    #[serde(flatten)]
    pub remoting: RemotingConfig,
    #[serde(flatten)]
    pub access: node::access::Settings,
    #[serde(flatten)]
    pub tls: node::tls::Settings,
}

/// The keys that a broker with `--enable-proxy` reads too.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct RemotingConfig {
    // # Remoting clients
    /// The port that remoting clients take for their nameserver. With 0 the proxy serves only gRPC.
    pub remoting_listen_port: u16,
    /// The `HOST` or `HOST:PORT` that routes name, behind NAT or a load balancer. Further entries such as
    /// `10.0.0.0/8=HOST` count for the clients of a network. Default: the address that the client has reached.
    pub remoting_access_addr: String,
    /// A port for each broker set, such as `broker-a=8090;broker-b=8091`. One may be `remotingListenPort`. Default:
    /// that port for an only set, and otherwise a port 10,000 to 10,297 higher that follows from the set's name.
    pub broker_set_ports: String,
    /// The proxy also passes on the requests of operators' tools, such as those that create and delete topics.
    pub remoting_administration_enabled: bool,
}

impl Default for Config {
    fn default() -> Config {
        Config {
            namesrv_addr: String::new(),
            cluster: String::new(),
            broker_addr: String::new(),
            forward_hold_millis: 2_500,
            inner_client_authentication_credentials: String::new(),
            bind_address: "0.0.0.0".to_owned(),
            grpc_server_port: GRPC_PORT,
            authentication_enabled: false,
            serves_users: false,
            trusted_proxies: String::new(),
            remoting: RemotingConfig::default(),
            access: node::access::Settings::default(),
            tls: node::tls::Settings::default(),
        }
    }
}

impl Default for RemotingConfig {
    fn default() -> RemotingConfig {
        RemotingConfig {
            remoting_listen_port: REMOTING_PORT,
            remoting_access_addr: String::new(),
            broker_set_ports: String::new(),
            remoting_administration_enabled: false,
        }
    }
}

impl Config {
    /// What keeps a separate proxy from starting.
    pub fn problems(&self) -> Vec<String> {
        let mut problems = self.remoting.problems();
        if list(&self.namesrv_addr).chain(list(&self.broker_addr)).next().is_none() {
            problems.push("`namesrvAddr` is missing: name the nameservers with `-n HOST:9876`".to_owned());
        }
        if self.forward_hold_millis > LONGEST_HOLD {
            let hold = self.forward_hold_millis;
            problems.push(format!("`forwardHoldMillis={hold}`: want milliseconds, at most {LONGEST_HOLD}"));
        }
        problems.extend(self.trusted_proxies().err());
        problems.extend(self.user().err());
        problems.extend(self.access.problems());
        problems
    }

    /// Whether strangers get as far as the brokers, which check their users.
    pub(crate) fn admits_strangers(&self) -> bool {
        self.authentication_enabled || self.serves_users
    }

    pub(crate) fn user(&self) -> Result<Option<(String, String)>, String> {
        node::access::inner_credentials(&self.inner_client_authentication_credentials)
    }

    pub(crate) fn trusted_proxies(&self) -> Result<Vec<Network>, String> {
        node::listener::networks("trustedProxies", &self.trusted_proxies)
    }

    pub(crate) fn listen_address(&self, port: u16) -> String {
        match self.bind_address.parse() {
            Ok(ip) => std::net::SocketAddr::new(ip, port).to_string(),
            Err(_) => format!("{}:{port}", self.bind_address),
        }
    }

    pub(crate) fn uses_cluster(&self, cluster: &str) -> bool {
        self.cluster.is_empty() || self.cluster == cluster
    }
}

const LONGEST_HOLD: u64 = 60_000;

impl RemotingConfig {
    pub fn problems(&self) -> Vec<String> {
        Ports::new(self).err().into_iter().chain(AccessAddresses::parse(&self.remoting_access_addr).err()).collect()
    }
}
