//! Requests that a server makes for somebody else, as the console does for a browser.

use super::{Admin, AdminError, Result, is_for_brokers};
use crate::message::{CorruptMessage, MessageView};
use proto::code::request;
use proto::network::{ON_BEHALF_OF, REGISTERED_ADDRESSES};
use proto::remoting::Frame;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// Bytes to which the bodies of one answer may be decompressed, because they take the server's memory.
const BODIES: u64 = 4 << 20;

#[derive(Clone)]
pub(super) struct Delegation {
    peer: IpAddr,
    brokers: BTreeSet<String>,
}

impl Admin {
    /// For a server of the cluster that acts for `peer`. Requests get no right that the peer's address lacks, and go
    /// only to those `brokers` that are known to check this. Routes have the addresses that servers use. A body that
    /// is damaged, or too large to decompress, is returned empty.
    pub fn on_behalf_of(self, peer: IpAddr, brokers: BTreeSet<String>) -> Admin {
        Admin { delegation: Some(Delegation { peer, brokers }), ..self }
    }

    pub(super) fn delegated(&self, address: &str, request: Frame) -> Result<Frame> {
        let Some(Delegation { peer, brokers }) = &self.delegation else { return Ok(request) };
        if is_for_brokers(request.code) && !brokers.contains(address) {
            return Err(AdminError::NoDelegation { address: address.to_owned() });
        }
        let request = request.with_ext(ON_BEHALF_OF, peer);
        Ok(match request.code {
            request::GET_ROUTEINFO_BY_TOPIC => request.with_ext(REGISTERED_ADDRESSES, true),
            _ => request,
        })
    }

    pub(super) fn decode(&self, records: &[u8], set: &str) -> std::result::Result<Vec<MessageView>, CorruptMessage> {
        match self.delegation {
            Some(_) => MessageView::decode_within(records, set, BODIES),
            None => MessageView::decode_all(records, set),
        }
    }
}
