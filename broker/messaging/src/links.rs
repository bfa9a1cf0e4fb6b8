//! How this crate reaches other processes. The front end implements both traits.

use crate::broker::Broker;
use crate::clients::ConnectionId;
use crate::config::Config;
use crate::consume::lite_topics::LiteClient;
use catalog::Settings;
use futures_util::future::BoxFuture;
use proto::Offset;
use proto::message::Message;

/// The connections of clients that have sent a heartbeat.
pub trait ClientLinks: Send + Sync {
    /// Whether the connection is open, and its user may write to the topic.
    fn may_write(&self, settings: &Settings, connection: ConnectionId, user: &str, topic: &str) -> bool;
    /// Asks a producer about a transaction. False if it has no room for the question, or has left.
    fn ask(&self, producer: ConnectionId, question: Question, broker_set: &str) -> bool;
    /// Tells a consumer that it has lost a lite topic. The notice may get lost.
    fn unsubscribe(&self, consumer: ConnectionId, client: &LiteClient, lite_topic: &str);
}

/// A check of a transaction. Its body is the message with its real topic and queue.
pub struct Question {
    pub half_offset: i64,
    pub position: Offset,
    pub unique_key: Option<String>,
    pub offset_id: String,
    pub body: Vec<u8>,
}

/// How far a group has consumed a queue.
#[derive(Clone, Copy)]
pub struct Commit<'a> {
    pub group: &'a str,
    pub topic: &'a str,
    pub queue_id: i32,
    pub offset: i64,
}

/// The master of this set, and the other broker sets.
pub trait Peers: Send + Sync {
    /// Whether this slave can forward requests to its master now.
    fn reaches_master(&self) -> bool;
    /// Passes a consumer offset that came with a pull on to the master.
    fn commit(&self, config: &Config, commit: Commit<'_>);
    /// Whether the topic may lie in another set that does not record what its groups read.
    fn has_undeclared_sets<'a>(&'a self, broker: &'a Broker, topic: &'a str) -> BoxFuture<'a, bool>;
    /// Sends a message to the master of another set, and blocks the thread until that one has it. `popped_by` names the
    /// group if the message is for the retry topic of a pop. After an error it may succeed later.
    fn send(&self, broker: &Broker, message: Message, popped_by: Option<&str>) -> Result<(), String>;
}
