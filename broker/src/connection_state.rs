//! What the broker keeps for each connection.

use crate::forward::line::Line;
use crate::remoting::quirks::late_group::MissingOffsets;
use forwarding::refused_query::Doubt;
use forwarding::twins::Twins;
use node::remoting::Connection;
use parking_lot::Mutex;
use proto::header::RelayHelloRequest;
use std::sync::OnceLock;
use tokio::sync::Notify;

#[derive(Default)]
pub struct ConnectionState {
    pub(crate) line: Line,
    /// Notifies after each heartbeat of the client.
    pub heartbeat_received: Notify,
    pub(crate) missing_offsets: Mutex<MissingOffsets>,
    pub doubt: Doubt,
    /// Of the sends that this replica passes on.
    pub twins: Mutex<Twins>,
    /// Set if a proxy, or a broker of another set, passes the requests on.
    pub relay: OnceLock<RelayHelloRequest>,
}

impl ConnectionState {
    pub fn of(connection: &Connection) -> &ConnectionState {
        connection.state()
    }
}
