//! What a producer asks for, and how the request has come.

use bytes::Bytes;
use proto::forward::Repeat;
use std::net::{IpAddr, SocketAddr};

#[derive(Clone, Default)]
pub struct SendRequest {
    pub topic: String,
    /// If negative, the broker chooses the queue.
    pub queue_id: i32,
    pub flag: i32,
    pub sys_flag: i32,
    pub born_timestamp: i64,
    pub properties: String,
    pub body: Bytes,
    pub is_batch: bool,
    /// See [`proto::forward::UNIQUE_IDS`].
    pub has_unique_ids: bool,
    /// See [`proto::forward::LAYOUT`].
    pub layout: Option<u64>,
    /// Set if a relay retries the send, because its response was lost with an earlier master.
    pub repeat: Option<Repeat>,
    /// How often consumers have failed at the message.
    pub attempts: i32,
    /// In place of the limit of their group.
    pub max_attempts: Option<i32>,
    /// The sender's group, or empty. It matters in the retry topic of a pop, and in a message that is sent on.
    pub group: String,
    /// The set that the sender means, or empty.
    pub broker_set: String,
    /// Without a template the send creates no topic.
    pub template: Option<TopicTemplate>,
}

/// The topic whose settings a missing one inherits.
#[derive(Clone)]
pub struct TopicTemplate {
    pub name: String,
    pub queues: i32,
    pub is_unit: bool,
}

/// How a send has reached this replica.
#[derive(Clone, Copy)]
pub struct SendOrigin {
    /// The address of the client that sent the message, even if another replica has forwarded it.
    pub born_host: SocketAddr,
    /// Whose quota the topics count for that this send creates.
    pub from: IpAddr,
    /// Whether the send has waited for its prerequisite already. It does not wait again.
    pub has_waited: bool,
}
