//! Tells another nameserver the routes (31050), and takes what the others have told.

use super::{Nameserver, success};
use crate::route::Round;
use proto::Millis;
use proto::code::response;
use proto::remoting::{Frame, MAX_FRAME};
use serde::Serialize;
use tracing::{info, warn};

/// Field of the request and of its answer that tells the sender's process from all others.
pub(crate) const INSTANCE: &str = "instance";

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Peer {
    pub address: String,
    /// Why it has told no routes when it was last asked.
    pub error: Option<String>,
}

impl Nameserver {
    pub(super) fn peer_routes(&self, now: Millis, request: &Frame) -> Frame {
        let answer = success().with_ext(INSTANCE, &self.instance);
        if request.ext.get(INSTANCE) == Some(&self.instance) {
            return answer;
        }
        let known = match proto::json::from_request(&request.body) {
            Ok(known) => known,
            Err(why) => return Frame::error(response::SYSTEM_ERROR, format!("the versions in the body: {why}")),
        };
        match self.table.report(now, &known).map(|it| proto::json::to_vec(&it)) {
            // The header needs room, too.
            Some(body) if body.len() < MAX_FRAME - 1024 => answer.with_body(body),
            Some(_) => Frame::error(response::SYSTEM_ERROR, "the routes do not fit into a frame: delete unused topics"),
            None => Frame::error(response::REQUEST_CODE_NOT_SUPPORTED, "this nameserver has no namesrvPeers"),
        }
    }

    pub(crate) fn reconcile(&mut self, now: Millis, round: Round, peers: Vec<Peer>) {
        for gone in self.table.reconcile(now, round) {
            let why = "it is replaced, or no peer hears it";
            info!(broker_set = gone.broker_set, address = gone.address, why, "broker removed");
        }
        for Peer { address, error } in &peers {
            let is_news = !self.peers.iter().any(|it| it.address == *address && it.error.is_some() == error.is_some());
            match error {
                Some(why) if is_news => warn!(address, why, "a peer tells no routes"),
                None if is_news => info!(address, "a peer tells its routes"),
                _ => {}
            }
        }
        self.settings_revision += u64::from(self.peers != peers);
        self.peers = peers;
    }
}
