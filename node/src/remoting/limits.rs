//! What the connections of one server may take.

use super::OutputBudget;
use crate::listener::{Gate, SharedConnections};
use proto::network::Network;
use proto::remoting::MAX_FRAME;
use std::sync::Arc;
use std::time::Duration;

/// Memory that answers may take until peers read them, in bytes, over all connections.
const UNREAD: usize = 256 * 1024 * 1024;
/// Memory that requests may take until they are complete, in bytes, over all connections.
const ARRIVING: usize = 256 * 1024 * 1024;
/// Memory that requests may take until they are answered, in bytes, over all connections.
const WAITING: usize = 512 * 1024 * 1024;

/// Limits that keep one peer from using up what others need.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Connections that may be open at once. Further ones are closed on arrival. The listener lowers this number to
    /// what the operating system allows the process.
    pub connections: usize,
    /// The file descriptors that a connection needs. A proxy opens a second connection for each.
    pub descriptors: usize,
    /// The share of `connections` that one IP address may have, in percent. So one host cannot keep all others out.
    pub per_address: usize,
    /// How long a connection may take to show its protocol, a TLS handshake and an HTTP header included. Also how long
    /// a frame may take from its first byte, with one more second for each 64 KiB.
    pub opening: Duration,
    /// Largest request in bytes.
    pub frame: usize,
    /// A connection without traffic in either direction is closed after this time (`serverChannelMaxIdleTimeSeconds`).
    pub idle: Duration,
    /// Requests of one connection that may wait for their answers. At this number the server stops reading from it.
    pub in_flight: usize,
    /// Bytes that the unanswered and incomplete requests of one address may take. Beyond that each of its connections
    /// has one request at a time, and no large one.
    pub address_memory: usize,
    /// The budget for answers that peers have not read, over all connections. Clones of these limits share it.
    pub output: Arc<OutputBudget>,
    /// The budget for requests that have arrived in part, over all connections. Clones of these limits share it.
    pub arriving: Arc<OutputBudget>,
    /// The budget for requests that wait for their answers, over all connections. Clones of these limits share it.
    pub waiting: Arc<OutputBudget>,
    /// The open connections and the quotas of their addresses. Clones of these limits share them, so that a second port
    /// gives an address nothing more.
    pub open: SharedConnections,
    /// A connection from one of these counts as one from the client that its PROXY header names (`trustedProxies`).
    pub trusted_proxies: Arc<[Network]>,
    pub gate: Gate,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            connections: 65_536,
            descriptors: 1,
            per_address: 75,
            opening: Duration::from_secs(15),
            frame: MAX_FRAME,
            idle: Duration::from_secs(120),
            in_flight: 16_384,
            address_memory: WAITING,
            output: Arc::new(OutputBudget::new(UNREAD)),
            arriving: Arc::new(OutputBudget::new(ARRIVING)),
            waiting: Arc::new(OutputBudget::new(WAITING)),
            open: SharedConnections::default(),
            trusted_proxies: Arc::default(),
            gate: Gate::default(),
        }
    }
}
