//! Lets a group begin at its creation although its consumers do not say where they want to begin, as Java's lite pull
//! consumer does not. If it is told that its group has no offset and wants only new messages, it asks for the queue's
//! end next, and begins there. So that one question is answered with the first message since the group's creation.

use crate::connection_state::ConnectionState;
use groups::GroupQueue;
use node::clock::monotonic_ms;
use node::remoting::Connection;
use proto::Millis;
use std::collections::VecDeque;

/// How long after the answer the client may ask for the end.
const FOLLOWS_MS: Millis = 3_000;
/// A consumer asks for its queues side by side, on some twenty threads.
const MOST: usize = 256;

/// The queues in which a group was just told on a connection that it has no offset, and when.
#[derive(Default)]
pub(crate) struct MissingOffsets(VecDeque<(GroupQueue, Millis)>);

pub(crate) fn note_missing(connection: &Connection, queue: GroupQueue) {
    let MissingOffsets(missing) = &mut *ConnectionState::of(connection).missing_offsets.lock();
    if missing.len() == MOST {
        missing.pop_front();
    }
    missing.push_back((queue, monotonic_ms()));
}

/// The group that asks for the end of this queue in order to begin there, if any does.
pub(crate) fn take_beginner(connection: &Connection, topic: &str, queue_id: i32) -> Option<GroupQueue> {
    let MissingOffsets(missing) = &mut *ConnectionState::of(connection).missing_offsets.lock();
    missing.retain(|(_, told)| monotonic_ms() < told + FOLLOWS_MS);
    let at = missing.iter().position(|(queue, _)| (&*queue.topic, queue.queue_id) == (topic, queue_id))?;
    missing.remove(at).map(|(queue, _)| queue)
}
