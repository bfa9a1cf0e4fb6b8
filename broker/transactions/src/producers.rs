//! How the checks of transactions reach producers. The process around the broker implements [`Producers`].

use auth::Principal;
use catalog::Settings;
use groups::clients::ConnectionId;
use queues::LogOffset;

/// The connections of producers that have sent a heartbeat.
pub trait Producers: Send + Sync {
    /// Whether the connection is open, and its user may write to the topic.
    fn may_write(&self, settings: &Settings, connection: ConnectionId, producer: &Principal, topic: &str) -> bool;
    /// Asks a producer about a transaction. False if it has no room for the check, or has left.
    fn check(&self, producer: ConnectionId, check_request: CheckRequest, broker_set: &str) -> bool;
}

/// A check of a transaction. Its body is the message with its real topic and queue.
pub struct CheckRequest {
    pub half_offset: i64,
    pub position: LogOffset,
    pub unique_key: Option<String>,
    pub offset_id: String,
    pub body: Vec<u8>,
}
