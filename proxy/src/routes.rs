//! Puts the proxy in the place of the brokers, in what the nameservers answer. Pure.

use node::properties::list;
use proto::MASTER_ID;
use proto::body::{BrokerData, ClusterInfo, TopicRouteData};
use proto::network::AddressByNetwork;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// `remotingAccessAddr`: entries of the form `[NETWORK=]HOST[:PORT]`.
#[derive(Debug, Default)]
pub struct AccessAddresses {
    by_network: AddressByNetwork,
    for_others: Option<String>,
}

impl AccessAddresses {
    pub fn parse(text: &str) -> Result<AccessAddresses, String> {
        let (with_network, others): (Vec<_>, Vec<_>) = list(text).partition(|entry| entry.contains('='));
        let by_network = AddressByNetwork::parse(with_network.into_iter()).filter(|by_network| {
            others.len() <= 1 && by_network.addresses().chain(others.clone()).all(|text| Address::parse(text).is_some())
        });
        let by_network = by_network.ok_or_else(|| {
            let want = "one HOST or HOST:PORT, and NETWORK=HOST or NETWORK=HOST:PORT for clients that need another";
            format!("`remotingAccessAddr={}`: want {want}", proto::printable(text))
        })?;
        Ok(AccessAddresses { by_network, for_others: others.first().map(ToString::to_string) })
    }

    /// The address of a set with this port of its own, or with none.
    pub fn for_client(&self, client: Arrival, set_port: Option<u16>) -> String {
        let text = self.by_network.address_for(client.from.to_canonical()).or(self.for_others.as_deref());
        let address = text.and_then(Address::parse).unwrap_or_default();
        let port = set_port.or(address.port).unwrap_or(client.reached.port());
        match address.host {
            Some(host) => format!("{host}:{port}"),
            None => SocketAddr::new(client.reached.ip(), port).to_string(),
        }
    }
}

/// The two ends of a client's connection.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    pub from: IpAddr,
    pub reached: SocketAddr,
}

/// What is `None` stays as the client has reached it.
#[derive(Debug, Default)]
struct Address {
    /// An IPv6 address has its brackets.
    host: Option<String>,
    port: Option<u16>,
}

impl Address {
    fn parse(text: &str) -> Option<Address> {
        let text = text.trim();
        if let Ok(ip) = text.trim_matches(['[', ']']).parse::<Ipv6Addr>() {
            return Some(Address { host: Some(format!("[{ip}]")), port: None });
        }
        if let Ok(SocketAddr::V6(address)) = text.parse() {
            return Some(Address { host: Some(format!("[{}]", address.ip())), port: Some(address.port()) });
        }
        let (host, port) = match text.split_once(':') {
            Some((host, port)) => (host, Some(port.parse().ok().filter(|port| *port > 0)?)),
            None => (text, None),
        };
        let is_name = host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
        match host {
            "*" => Some(Address { host: None, port }),
            "" | "0.0.0.0" => None,
            _ => is_name.then(|| Address { host: Some(host.to_owned()), port }),
        }
    }
}

/// How clients reach a broker set.
pub struct Entrance {
    pub address: String,
    pub expects_master: bool,
}

/// `entrance` is `None` for a set that the proxy does not serve.
pub fn redirect_route(
    route: &mut TopicRouteData,
    entrance: impl Fn(&BrokerData) -> Result<Option<Entrance>, String>,
) -> Result<(), String> {
    route.filter_server_table.clear();
    for mut set in std::mem::take(&mut route.broker_datas) {
        match entrance(&set)? {
            Some(entrance) => {
                redirect(&mut set, entrance);
                route.broker_datas.push(set);
            }
            None => route.queue_datas.retain(|queues| queues.broker_name != set.broker_name),
        }
    }
    Ok(())
}

pub fn redirect_cluster(
    cluster: &mut ClusterInfo,
    entrance: impl Fn(&BrokerData) -> Result<Option<Entrance>, String>,
) -> Result<(), String> {
    for (name, mut set) in std::mem::take(&mut cluster.broker_addr_table) {
        match entrance(&set)? {
            Some(entrance) => {
                redirect(&mut set, entrance);
                cluster.broker_addr_table.insert(name, set);
            }
            None => _ = cluster.cluster_addr_table.remove(&set.cluster),
        }
    }
    Ok(())
}

/// A client keeps its route for 30 s, and sends nothing to a set without id 0. So the set keeps that id during an
/// election, in which the nameservers may lack it.
fn redirect(set: &mut BrokerData, entrance: Entrance) {
    let smallest_id = set.broker_addrs.keys().next().copied().unwrap_or(MASTER_ID);
    let id = if entrance.expects_master { MASTER_ID } else { smallest_id };
    set.broker_addrs = [(id, entrance.address)].into();
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::BrokerId;
    use proto::body::QueueData;

    #[test]
    fn routes_name_what_the_operator_has_given_and_else_what_the_client_has_reached() {
        let client = Arrival { from: [10, 0, 7, 9].into(), reached: ([10, 0, 0, 1], 8080).into() };
        let named =
            |text: &str, set_port| AccessAddresses::parse(text).map(|access| access.for_client(client, set_port));
        assert_eq!(named("", None).unwrap(), "10.0.0.1:8080");
        assert_eq!(named("", Some(8090)).unwrap(), "10.0.0.1:8090");
        assert_eq!(named(" mq.example ", None).unwrap(), "mq.example:8080");
        assert_eq!(named("mq.example:30080", None).unwrap(), "mq.example:30080");
        assert_eq!(named("mq.example:30080", Some(30090)).unwrap(), "mq.example:30090");
        assert_eq!(named("fd00::1", None).unwrap(), "[fd00::1]:8080");
        assert_eq!(named("[fd00::1]:9", None).unwrap(), "[fd00::1]:9");
        assert_eq!(named("outside:30080;10.0.0.0/8=inside", None).unwrap(), "inside:8080");
        assert_eq!(named("outside:30080;10.1.0.0/16=inside", None).unwrap(), "outside:30080");
        assert_eq!(named("0.0.0.0/0=127.0.0.1;10.0.7.0/24=*;", None).unwrap(), "10.0.0.1:8080");
        for wrong in ["http://mq.example", "office=a", "10.0.0.0/8=a:b", "a:1;b:1", ":8080", "0.0.0.0", "mq.example:"] {
            assert!(named(wrong, None).unwrap_err().contains(wrong));
        }
    }

    #[test]
    fn a_set_keeps_its_master_during_an_election_and_other_clusters_are_left_out() {
        let names = ["electing", "masterless", "foreign"];
        let set = |name: &str| BrokerData {
            broker_name: name.into(),
            broker_addrs: [(BrokerId(2), "slave:1".into()), (BrokerId(3), "slave:2".into())].into(),
            ..Default::default()
        };
        let mut route = TopicRouteData {
            broker_datas: names.map(set).into(),
            queue_datas: names.map(|name| QueueData { broker_name: name.into(), ..Default::default() }).into(),
            ..Default::default()
        };
        let entrance = |set: &BrokerData| {
            let entrance = Entrance { address: "proxy:1".into(), expects_master: set.broker_name == "electing" };
            Ok((set.broker_name != "foreign").then_some(entrance))
        };
        redirect_route(&mut route, entrance).unwrap();
        let addresses: Vec<_> = route.broker_datas.iter().map(|set| format!("{:?}", set.broker_addrs)).collect();
        assert_eq!(addresses, [r#"{0: "proxy:1"}"#, r#"{2: "proxy:1"}"#]);
        assert_eq!(route.queue_datas.len(), 2);
    }
}
