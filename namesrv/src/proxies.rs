//! The proxies that ask this nameserver for the cluster, as they describe themselves. Operators' tools list them. Pure.

use crate::route::{Asker, ConnectionId};
use proto::Millis;
use proto::body::{ProxyList, ProxyReport};
use std::collections::{BTreeMap, VecDeque};

/// Any client can claim to be a proxy, so these bound the memory and the list.
const MOST: usize = 4_096;
const LONGEST_REPORT: usize = 2_048;
/// A proxy reports every 5 s. One on a lost host closes no connection.
const FORGOTTEN_AFTER: Millis = 15_000;
/// For so long and so many, the console warns of proxies that report no more.
const MISSED_FOR: Millis = 600_000;
const MOST_MISSED: usize = 100;

#[derive(Default)]
pub(crate) struct Proxies {
    connected: BTreeMap<ConnectionId, Reported>,
    closed: VecDeque<Reported>,
}

struct Reported {
    report: ProxyReport,
    at: Millis,
}

impl Proxies {
    pub(crate) fn on_report(&mut self, now: Millis, asker: Asker, json: &str) {
        let has_room = json.len() <= LONGEST_REPORT
            && (self.connected.len() < MOST || self.connected.contains_key(&asker.connection));
        if let Some(report) = has_room.then(|| proto::json::from_slice(json.as_bytes()).ok()).flatten() {
            let report = ProxyReport { host: asker.ip.to_string(), ..report };
            self.connected.insert(asker.connection, Reported { report, at: now });
        }
    }

    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        self.closed.extend(self.connected.remove(&connection));
        if self.closed.len() > MOST_MISSED {
            self.closed.pop_front();
        }
    }

    /// The last reports of those that have lately ended or fallen silent, and have not come back.
    pub(crate) fn gone(&self, now: Millis) -> Vec<ProxyReport> {
        let live = self.list(now).proxies;
        let is_back = |gone: &ProxyReport| live.iter().any(|it| it.host == gone.host && it.grpc_port == gone.grpc_port);
        let silent = self.connected.values().filter(|proxy| now >= proxy.at + FORGOTTEN_AFTER);
        let lately = self.closed.iter().chain(silent).filter(|proxy| now < proxy.at + MISSED_FOR).take(MOST_MISSED);
        lately.map(|proxy| proxy.report.clone()).filter(|it| !is_back(it)).collect()
    }

    pub(crate) fn list(&self, now: Millis) -> ProxyList {
        let live = self.connected.values().filter(|proxy| now < proxy.at + FORGOTTEN_AFTER);
        ProxyList { proxies: live.map(|proxy| proxy.report.clone()).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proxy_is_listed_at_its_real_host_until_it_closes_or_falls_silent() {
        let asker = |connection| Asker { ip: [10, 0, 0, 7].into(), reached: [10, 0, 0, 1].into(), connection };
        let mut proxies = Proxies::default();
        for (connection, now) in [(1, 0), (2, 5_000), (3, 5_000)] {
            proxies.on_report(now, asker(connection), &format!(r#"{{"host":"claimed","grpcPort":{connection}}}"#));
        }
        proxies.on_report(5_000, asker(4), "no JSON");
        proxies.on_closed(3);
        let wanted = ProxyReport { host: "10.0.0.7".to_owned(), grpc_port: 2, ..Default::default() };
        assert_eq!(proxies.list(FORGOTTEN_AFTER).proxies, [wanted]);
    }
}
