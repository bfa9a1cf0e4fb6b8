//! Answers questions from a snapshot: the tables after the last change, and the lists encoded from them.
//!
//! The task of a connection answers its questions. It waits neither for other questions nor for registrations.

use crate::route::Asker;
use crate::rpc::Nameserver;
use parking_lot::Mutex;
use proto::Millis;
use proto::code::request::*;
use proto::remoting::Frame;
use std::collections::BTreeMap;

pub(crate) struct Published {
    pub(crate) nameserver: Nameserver,
    /// Whether clients of several networks get different addresses.
    depends_on_asker: bool,
    /// Answers that take long to encode. Each is encoded once.
    lists: Mutex<BTreeMap<List, Frame>>,
}

/// Lists that are kept. Further ones are encoded for each request, because peers can invent clusters and networks.
const KEPT: usize = 64;

/// The request's code, and what else the answer depends on.
type List = (i32, String);

impl Published {
    pub(crate) fn new(nameserver: Nameserver) -> Published {
        let depends_on_asker = nameserver.table.has_addresses_by_network();
        Published { nameserver, depends_on_asker, lists: Mutex::default() }
    }

    /// Answers a question; `None` for a request that changes something.
    pub(crate) fn answer(&self, now: Millis, asker: Asker, request: &Frame) -> Option<Frame> {
        let Some(list) = self.list(asker, request) else { return self.nameserver.read(now, asker, request) };
        if let Some(known) = self.lists.lock().get(&list) {
            return Some(known.clone());
        }
        let answer = self.nameserver.read(now, asker, request)?;
        let mut lists = self.lists.lock();
        if lists.len() < KEPT {
            lists.insert(list, answer.clone());
        }
        Some(answer)
    }

    /// The key of the list that answers the request; `None` if the answer is not kept. Peers cannot make many such
    /// keys: unknown clusters and namespaces have none.
    fn list(&self, asker: Asker, request: &Frame) -> Option<List> {
        let field = |key: &str| request.ext.get(key).map(str::to_owned).unwrap_or_default();
        let view = || if self.depends_on_asker { self.nameserver.table.view_of(asker) } else { String::new() };
        let of = match request.code {
            GET_SYSTEM_TOPIC_LIST_FROM_NS | GET_BROKER_CLUSTER_INFO => view(),
            GET_ALL_TOPIC_LIST_FROM_NAMESERVER
            | GET_UNIT_TOPIC_LIST
            | GET_HAS_UNIT_SUB_TOPIC_LIST
            | GET_HAS_UNIT_SUB_UNUNIT_TOPIC_LIST => String::new(),
            GET_KVLIST_BY_NAMESPACE => {
                Some(field("namespace")).filter(|it| self.nameserver.kv.namespace(it).is_some())?
            }
            GET_TOPICS_BY_CLUSTER => Some(field("cluster")).filter(|it| self.nameserver.table.has_cluster(it))?,
            _ => return None,
        };
        Some((request.code, of))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::route::{Member, Registration, Rules};
    use proto::network::AddressByNetwork;

    #[test]
    fn a_list_is_encoded_once_and_an_unknown_cluster_s_is_not_kept() {
        let published = Published::new(Nameserver::default());
        let asker = Asker { ip: [10, 0, 0, 9].into(), reached: [10, 0, 0, 1].into(), connection: 1 };
        let all = Frame::request(GET_ALL_TOPIC_LIST_FROM_NAMESERVER);
        let [first, second] = [0, 1].map(|now| published.answer(now, asker, &all).unwrap().body);
        assert_eq!((&first[..], first.as_ptr()), (&br#"{"topicList":[]}"#[..], second.as_ptr()));
        let unknown = Frame::request(GET_TOPICS_BY_CLUSTER).with_ext("cluster", "x");
        assert_eq!(published.answer(0, asker, &unknown).unwrap().body, first);
        assert_eq!(published.lists.lock().len(), 1);
        assert!(published.answer(0, asker, &Frame::request(REGISTER_BROKER)).is_none());
    }

    #[test]
    fn the_list_of_clusters_is_encoded_once_for_each_network() {
        let registration = Registration {
            member: Member { cluster: "c".into(), address: "inside:1".into(), broker_set: "a".into() },
            address_by_network: AddressByNetwork::parse(["10.0.0.0/8=outside:1"].into_iter()).unwrap(),
            connection: 7,
            ..Registration::default()
        };
        let mut nameserver = Nameserver::default();
        nameserver.table.register(0, &registration, Rules::default());
        let published = Published::new(nameserver);
        let list = |ip: [u8; 4], connection| {
            let asker = Asker { ip: ip.into(), reached: [10, 0, 0, 1].into(), connection };
            published.answer(0, asker, &Frame::request(GET_BROKER_CLUSTER_INFO)).unwrap().body
        };
        let names = |list: &[u8], address: &str| String::from_utf8_lossy(list).contains(address);
        let first = list([10, 0, 0, 1], 1);
        assert!(names(&first, "outside:1"));
        assert_eq!(first.as_ptr(), list([10, 0, 0, 2], 2).as_ptr());
        assert!(names(&list([11, 0, 0, 1], 3), "inside:1"));
        assert!(names(&list([10, 0, 0, 1], 7), "inside:1"), "a broker asks");
    }
}
