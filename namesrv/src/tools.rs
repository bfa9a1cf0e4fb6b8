//! Tells tools from clients. Only clients can use failover aliases.
//!
//! RocketMQ's tools look up the brokers of a route in the table of the cluster, which has no aliases. The Dashboard and
//! the exporter fail if one is missing there. They ask for routes as clients do. But they also ask for the table, and
//! clients never do.

use crate::route::{Asker, ConnectionId};
use proto::Millis;
use proto::alias::WITH_ALIASES;
use proto::code::request;
use proto::remoting::{Frame, Language};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The Dashboard opens up to eight connections. It asks for the table on each of them within a minute, but often for a
/// route first.
const NEW: Millis = 90_000;

/// Open connections on which a tool has asked for the table.
#[derive(Default)]
pub(crate) struct Tools {
    all: BTreeSet<ConnectionId>,
    /// Those of Java's tools, by address.
    java: BTreeSet<(IpAddr, ConnectionId)>,
}

impl Tools {
    pub(crate) fn insert(&mut self, asker: Asker, language: Language) {
        self.all.insert(asker.connection);
        if language == Language::JAVA {
            self.java.insert((asker.ip, asker.connection));
        }
    }

    pub(crate) fn remove(&mut self, asker: Asker) {
        self.all.remove(&asker.connection);
        self.java.remove(&(asker.ip, asker.connection));
    }

    /// Whether a tool may be asking for a route. A new connection from Java counts as a tool's if its address has one.
    /// `age` is the time since the connection first asked for a route.
    pub(crate) fn may_include(&self, asker: Asker, language: Language, age: Millis) -> bool {
        let mut of_address = self.java.range((asker.ip, ConnectionId::MIN)..=(asker.ip, ConnectionId::MAX));
        let is_new = language == Language::JAVA && age < NEW;
        self.all.contains(&asker.connection) || (is_new && of_address.next().is_some())
    }
}

/// Whether only tools send this request. Those that know aliases say what they want.
pub(crate) fn is_of_tool(request: &Frame) -> bool {
    use request::*;
    let is_theirs = matches!(
        request.code,
        GET_BROKER_CLUSTER_INFO | GET_ALL_TOPIC_LIST_FROM_NAMESERVER | GET_SYSTEM_TOPIC_LIST_FROM_NS
    );
    is_theirs && !request.ext.contains_key(WITH_ALIASES)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The Dashboard said "Broker not found: broker-a@2" on its other connections. A producer on its host gets aliases
    /// later.
    #[test]
    fn a_new_connection_counts_as_a_tools_if_its_address_has_one() {
        let asker = |host, connection| Asker { ip: [10, 0, 0, host].into(), reached: [10, 0, 0, 1].into(), connection };
        let mut tools = Tools::default();
        tools.insert(asker(1, 7), Language::JAVA);
        tools.insert(asker(2, 9), Language::RUST);
        for (asker, language, age, expected) in [
            (asker(1, 7), Language::JAVA, NEW, true),
            (asker(1, 8), Language::JAVA, 0, true),
            (asker(1, 8), Language::JAVA, NEW, false),
            (asker(1, 8), Language::RUST, 0, false),
            (asker(2, 9), Language::RUST, NEW, true),
            (asker(2, 10), Language::JAVA, 0, false),
        ] {
            assert_eq!(tools.may_include(asker, language, age), expected, "{asker:?} {language:?} {age}");
        }
        tools.remove(asker(1, 7));
        assert!(!tools.may_include(asker(1, 8), Language::JAVA, 0));
    }
}
