//! What the broker keeps for each connection.

use crate::remoting::quirks::late_group::MissingOffsets;
use node::remoting::Connection;
use parking_lot::Mutex;
use proto::header::RelayHelloRequest;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use tokio::sync::{Notify, watch};

#[derive(Default)]
pub struct ConnectionState {
    /// How many sends, commits and locks of this connection are executed and wait for the slaves.
    pub unacked: AtomicUsize,
    /// Notifies after each heartbeat of the client.
    pub heartbeat_received: Notify,
    /// Until when the client may take a refused offset for a missing one, on the monotonic clock in ms.
    pub doubts_offset_until: AtomicU64,
    pub(crate) missing_offsets: Mutex<MissingOffsets>,
    /// Set once the client has sent through the failover alias at this slave.
    pub alias_user: OnceLock<watch::Receiver<()>>,
    /// Set if a proxy, or a broker of another set, passes the requests on.
    pub relay: OnceLock<RelayHelloRequest>,
}

impl ConnectionState {
    pub fn of(connection: &Connection) -> &ConnectionState {
        connection.state()
    }
}
