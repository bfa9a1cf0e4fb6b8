//! Looks for proof that the leader has died: its stream has ended, and its address refuses connections (S6).

use super::{Input, Raft};
use crate::liveness::Probed;
use crate::monitor::probe;
use std::time::Duration;

/// Pauses between the probes, in milliseconds. A dying process may still listen for a moment.
const PAUSES: [u64; 7] = [1, 2, 4, 8, 16, 32, 64];

/// Call this when the stream from the controller with this Raft id has ended.
pub(super) async fn after_stream_of(peer: u64, raft: Raft) {
    let known = raft.known_leadership();
    let address = raft.members().get(peer).map(|it| it.address.clone());
    let Some(address) = address.filter(|_| known.leader == Some(peer)) else { return };
    for pause in PAUSES {
        if probe::address(&address).await == Probed::Refused {
            // If the queue is full, the election timeout has to do.
            let _ = raft.enqueue(Input::LeaderDied { term: known.term });
            return;
        }
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
}
