//! What a pull or a pop knows of the connection that it serves.

use crate::clients::ConnectionId;
use std::net::{IpAddr, SocketAddr};
use tokio::sync::Notify;

/// The connection of a consumer.
pub trait Caller: Send + Sync {
    fn id(&self) -> ConnectionId;
    fn address(&self) -> IpAddr;
    /// The client as traces name it. Unlike `address`, a relay or the client itself may have chosen it.
    fn client(&self) -> SocketAddr;
    /// Notified after each heartbeat of the client.
    fn heartbeat_received(&self) -> &Notify;
    /// Whether peers leave so much unread that only small responses are sent.
    fn lacks_memory(&self) -> bool;
    /// Whether a response of this size can be sent.
    fn admits(&self, bytes: usize) -> bool;
    /// Counts bytes of a response that is not complete yet, until the result is dropped.
    fn reserve(&self, bytes: usize) -> Box<dyn Send>;
}
