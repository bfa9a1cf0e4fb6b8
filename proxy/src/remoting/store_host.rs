//! Names the proxy as the store host of messages, and in their offset ids. Clients call that address: Go's ordered
//! consumer to give a message up, and all clients to query by such an id. Pure.

use bytes::Bytes;
use proto::message::{Message, Record, offset_message_id, parse_offset_message_id, records, replace_store_host};
use proto::remoting::Frame;
use std::net::SocketAddr;

/// What follows a record that cannot be read stays as it is.
pub fn replace_in_records(body: Bytes, host: SocketAddr) -> Bytes {
    let mut replaced = Vec::with_capacity(body.len());
    let mut rest = &body[..];
    for record in records(&body).map_while(Result::ok) {
        let begin = replaced.len();
        if record.store_host.is_ipv6() == host.is_ipv6() {
            replaced.extend_from_slice(&rest[..record.size]);
            replace_store_host(&mut replaced[begin..], &host);
        } else {
            // An address of the other IP version has another length.
            let Record { queue_offset, physical_offset, store_timestamp, prepared_transaction_offset, .. } = record;
            let message = Message { store_host: host, prepared_transaction_offset, ..record.to_message() };
            if message.encode_into(&mut replaced, queue_offset, physical_offset, store_timestamp).is_err() {
                break;
            }
        }
        rest = &rest[record.size..];
    }
    replaced.extend_from_slice(rest);
    replaced.into()
}

/// For the answer to a send, which has an id for each message.
pub fn replace_in_ids(answer: &mut Frame, host: SocketAddr) {
    let replaced = |id| parse_offset_message_id(id).map(|(_, offset)| offset_message_id(&host, offset));
    let ids: Option<Vec<_>> = answer.ext.get("msgId").and_then(|ids| ids.split(',').map(replaced).collect());
    if let Some(ids) = ids {
        answer.ext.insert("msgId", ids.join(","));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTS: [&str; 2] = ["10.0.0.1:8080", "[fd00::1]:8080"];

    fn stored_at(hosts: [SocketAddr; 2]) -> Bytes {
        let mut body = Vec::new();
        for (offset, store_host) in (7..).zip(hosts) {
            let message = Message {
                topic: "T".into(),
                queue_id: 1,
                flag: 2,
                sys_flag: 0,
                born_timestamp: 3,
                born_host: ([10, 0, 0, 9], 4).into(),
                store_host,
                reconsume_times: 5,
                prepared_transaction_offset: 6,
                body: "body".into(),
                properties: "TAGS\u{1}a\u{2}".into(),
            };
            message.encode_into(&mut body, offset, 100 * offset, 9).unwrap();
        }
        body.into()
    }

    #[test]
    fn records_of_both_ip_versions_name_the_proxy_and_keep_all_else() {
        let brokers = ["10.0.0.2:10911", "[fd00::2]:10911"].map(|host| host.parse().unwrap());
        for proxy in HOSTS.map(|host| host.parse().unwrap()) {
            assert_eq!(replace_in_records(stored_at(brokers), proxy), stored_at([proxy; 2]));
        }
    }

    #[test]
    fn each_id_of_a_batch_names_the_proxy() {
        let ids = |host| [5, 6].map(|offset| offset_message_id(&host, offset)).join(",");
        for proxy in HOSTS.map(|host| host.parse().unwrap()) {
            let mut answer = Frame::response(0).with_ext("msgId", ids(SocketAddr::from(([10, 0, 0, 2], 10_911))));
            replace_in_ids(&mut answer, proxy);
            assert_eq!(&answer.ext["msgId"], ids(proxy));
        }
    }
}
