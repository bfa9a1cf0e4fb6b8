//! How a replica reaches other brokers. The process around it implements [`Peers`].

use crate::Replica;
use futures_util::future::BoxFuture;
use proto::message::Message;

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
    fn commit(&self, replica: &Replica, commit: Commit<'_>);
    /// Whether the topic may lie in another set that does not record what its groups read.
    fn has_undeclared_sets<'a>(&'a self, replica: &'a Replica, topic: &'a str) -> BoxFuture<'a, bool>;
    /// Sends a message to the master of another set, and blocks the thread until that one has it. `popped_by` names the
    /// group if the message is for the retry topic of a pop. After an error a retry may succeed.
    fn send(&self, replica: &Replica, message: Message, popped_by: Option<&str>) -> Result<(), String>;
}
