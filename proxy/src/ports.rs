//! Says which port stands for which broker set. Pure.
//!
//! Heartbeats, and all requests of older clients, do not name their set. So each set has a port, as each has an address
//! without a proxy. A port follows from the set's name alone, so that proxies behind one address agree on it. An only
//! set is also served at the main port, and its routes name that one.

use crate::config::RemotingConfig;
use node::properties::list;
use proto::printable;
use std::collections::{BTreeMap, BTreeSet};

/// The default ports begin so far above `remotingListenPort`.
const DISTANCE: u16 = 10_000;
const SLOTS: u32 = 100;
/// Each port leaves room for its [`vip_port`].
const STRIDE: u16 = 3;

/// The port that Java's clients up to 4.5 call by default, in place of the one in their route.
pub fn vip_port(port: u16) -> Option<u16> {
    port.checked_sub(2).filter(|port| *port > 0)
}

#[derive(Debug)]
pub struct Ports {
    main_port: u16,
    configured: BTreeMap<String, u16>,
    /// Sets stay here, so that one that is down for a while changes no route.
    known: BTreeSet<String>,
    open: BTreeMap<String, u16>,
    /// Why the last attempt to open a set's port has failed.
    failures: BTreeMap<String, String>,
}

impl Ports {
    pub fn new(config: &RemotingConfig) -> Result<Ports, String> {
        let mut configured = BTreeMap::new();
        for entry in list(&config.broker_set_ports) {
            let mistake = |want: &str| format!("`brokerSetPorts`: `{}`: want {want}", printable(entry));
            let (set, port) = entry.split_once('=').ok_or_else(|| mistake("SET=PORT, such as broker-a=8090"))?;
            let port: u16 =
                port.parse().ok().filter(|port| *port > 0).ok_or_else(|| mistake("a port from 1 to 65535"))?;
            let is_near = |other: u16| other == port || vip_port(other) == Some(port) || vip_port(port) == Some(other);
            let main_port = Some(config.remoting_listen_port).filter(|main_port| *main_port != port);
            if configured.values().copied().chain(main_port).any(is_near) {
                return Err(mistake("a port that differs from all others, and not by 2: old clients call 2 lower"));
            }
            if configured.insert(set.to_owned(), port).is_some() {
                return Err(mistake("each set once"));
            }
        }
        Ok(Ports {
            main_port: config.remoting_listen_port,
            configured,
            known: BTreeSet::new(),
            open: BTreeMap::new(),
            failures: BTreeMap::new(),
        })
    }

    /// Returns whether the set is new.
    pub fn learn(&mut self, set: &str) -> bool {
        !self.known.contains(set) && self.known.insert(set.to_owned())
    }

    /// Its port stays open, and leads nowhere.
    pub fn forget(&mut self, set: &str) {
        self.known.remove(set);
    }

    pub fn is_known(&self, set: &str) -> bool {
        self.known.contains(set)
    }

    /// The set for which the main port stands: by `brokerSetPorts`, or because there is no other.
    pub fn main_set(&self) -> Option<&str> {
        let pinned = self.configured.iter().find(|(_, port)| **port == self.main_port).map(|(set, _)| set);
        pinned.or(self.known.first().filter(|_| self.known.len() == 1)).map(String::as_str)
    }

    /// The ports that are still to be opened, by set.
    pub fn missing(&self) -> BTreeMap<String, u16> {
        let closed = self.sets_with_ports().filter(|set| !self.open.contains_key(*set));
        closed.filter_map(|set| Some((set.clone(), self.free_port(set).ok()?))).collect()
    }

    /// Returns whether the outcome differs from the last one.
    pub fn opened(&mut self, set: &str, outcome: Result<u16, String>) -> bool {
        match outcome {
            Ok(port) => self.open.insert(set.to_owned(), port).is_none(),
            Err(why) => self.failures.insert(set.to_owned(), why.clone()) != Some(why),
        }
    }

    /// The port that routes name for a set: `None` for the one that the client has reached. An error names the cure.
    pub fn of(&self, set: &str) -> Result<Option<u16>, String> {
        if self.main_set() == Some(set) && self.configured.get(set).is_none_or(|port| *port == self.main_port) {
            return Ok(None);
        }
        if let Some(port) = self.open.get(set) {
            return Ok(Some(*port));
        }
        let failure = || self.failures.get(set).cloned().unwrap_or_else(|| "it is not open yet".to_owned());
        let why = self.free_port(set).err().unwrap_or_else(failure);
        Err(format!("mqproxy has no port for broker set {}: {why}. Name one in `brokerSetPorts`", printable(set)))
    }

    pub fn problems(&self) -> impl Iterator<Item = String> {
        self.sets_with_ports().filter_map(|set| self.of(set).err())
    }

    /// An only set has its port too, because clients may have a route from a time with more sets.
    fn sets_with_ports(&self) -> impl Iterator<Item = &String> {
        let configured = self.configured.iter().filter(|(_, port)| **port != self.main_port).map(|(set, _)| set);
        let others = self.known.iter().filter(|set| !self.configured.contains_key(*set));
        configured.chain(others).filter(|_| self.main_port != 0)
    }

    /// A contested port goes to no set. Clients may have a route in which it stands for the other one.
    fn free_port(&self, set: &str) -> Result<u16, String> {
        if let Some(port) = self.configured.get(set) {
            return Ok(*port);
        }
        let port = self.wanted_port(set).ok_or("its default port would be above 65535")?;
        match self.sets_with_ports().find(|other| *other != set && self.wanted_port(other) == Some(port)) {
            Some(rival) => Err(format!("its default port {port} is also that of {}", printable(rival))),
            None => Ok(port),
        }
    }

    /// Names that differ only in their last character get different ports.
    fn wanted_port(&self, set: &str) -> Option<u16> {
        let slot = (proto::properties::java_hash(set) as u32 % SLOTS) as u16;
        self.configured.get(set).copied().or(self.main_port.checked_add(DISTANCE + STRIDE * slot))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ports(configured: &str, sets: &[&str]) -> Result<Ports, String> {
        let mut ports = Ports::new(&RemotingConfig { broker_set_ports: configured.into(), ..Default::default() })?;
        open(&mut ports, sets);
        Ok(ports)
    }

    fn open(ports: &mut Ports, sets: &[&str]) {
        sets.iter().for_each(|set| _ = ports.learn(set));
        ports.missing().into_iter().for_each(|(set, port)| _ = ports.opened(&set, Ok(port)));
    }

    /// Firewalls and load balancers have these numbers, so no release may change them.
    #[test]
    fn a_sets_port_depends_on_its_name_alone() {
        let mut ports = ports("", &["broker-b"]).unwrap();
        assert_eq!(ports.of("broker-b"), Ok(None));
        open(&mut ports, &["broker-a", "broker-c"]);
        assert_eq!(
            ["broker-a", "broker-b", "broker-c"].map(|set| ports.of(set).unwrap().unwrap()),
            [18275, 18278, 18281]
        );
    }

    #[test]
    fn a_contested_port_stays_with_the_set_that_has_it_and_else_goes_to_neither() {
        // Java's hash is the same for both.
        let mut running = ports("", &["Aa", "other"]).unwrap();
        open(&mut running, &["BB"]);
        assert!(running.of("Aa").is_ok() && running.of("BB").unwrap_err().contains("is also that of Aa"));
        assert_eq!(ports("", &["Aa", "BB"]).unwrap().problems().count(), 2);
        assert_eq!(ports("BB=8090", &["Aa", "BB"]).unwrap().problems().count(), 0);
    }

    #[test]
    fn a_configured_port_counts_for_an_only_set_too() {
        assert_eq!(ports("a=8090; b=8091", &["a"]).unwrap().of("a"), Ok(Some(8090)));
    }

    #[test]
    fn a_set_can_keep_the_main_port_when_others_come() {
        let ports = ports("a=8080", &["a", "broker-b"]).unwrap();
        assert_eq!([ports.of("a"), ports.of("broker-b")], [Ok(None), Ok(Some(18278))]);
        assert_eq!(ports.main_set(), Some("a"));
    }

    #[test]
    fn a_proxy_that_restarts_while_one_set_is_left_serves_the_routes_from_before() {
        assert_eq!(ports("", &["broker-b"]).unwrap().open["broker-b"], 18278);
    }

    #[test]
    fn a_wrong_entry_is_named() {
        for wrong in
            ["a", "a=", "a=70000", "a=8090;b=8090", "a=8090;b=8092", "a=8078", "a=8080;b=8080", "a=8090;a=8095"]
        {
            let why = ports(wrong, &[]).unwrap_err();
            assert!(why.contains(wrong.rsplit(';').next().unwrap()), "{why}");
        }
    }
}
