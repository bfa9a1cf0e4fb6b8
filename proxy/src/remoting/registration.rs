//! The requests that make a client known to a broker. A new master gets them before all others, because the client's
//! next heartbeat may be 30 s away.

use node::remoting::{ConnectionBudget, OutputBudget};
use proto::Millis;
use proto::body::HeartbeatData;
use proto::code::request::{HEART_BEAT, UNREGISTER_CLIENT};
use proto::remoting::Frame;
use std::sync::Arc;

/// Bytes of the largest heartbeat that is kept. That is enough for thousands of subscriptions.
const LARGEST: usize = 1 << 20;
const MOST_REQUESTS: usize = 64;
/// A client that has missed two heartbeats hangs, or uses another connection. It must not get queues again.
const EXPIRES_AFTER: Millis = 75_000;

#[derive(Default)]
pub struct Registration {
    /// The last heartbeat with subscriptions, and what has followed it.
    requests: Vec<Frame>,
    /// The index of the one heartbeat among them that has no subscriptions.
    short_heartbeat: Option<usize>,
    last_heartbeat: Millis,
    memory: Option<ConnectionBudget>,
}

impl Registration {
    pub fn is_changed_by(code: i32) -> bool {
        matches!(code, HEART_BEAT | UNREGISTER_CLIENT)
    }

    /// If the request cannot be kept, nothing is: the rest might register the client for a group that it has left.
    pub fn note(&mut self, now: Millis, request: &Frame, budget: &Arc<OutputBudget>) {
        let size = memory_of(request);
        if size > LARGEST || self.requests.len() >= MOST_REQUESTS || !budget.admits(size) {
            *self = Registration::default();
            return;
        }
        if request.code == HEART_BEAT {
            let heartbeat = proto::json::from_request::<HeartbeatData>(&request.body);
            if heartbeat.is_ok_and(|heartbeat| heartbeat.without_sub) {
                self.short_heartbeat.map(|index| self.requests.remove(index));
                self.short_heartbeat = Some(self.requests.len());
            } else {
                *self = Registration::default();
            }
            self.last_heartbeat = now;
        }
        // The body is a part of its connection's buffer, and would keep all of that.
        self.requests.push(request.clone().with_body(request.body.to_vec()));
        self.memory = Some(budget.reserve(self.requests.iter().map(memory_of).sum()));
    }

    pub fn requests(&self, now: Millis) -> &[Frame] {
        if now <= self.last_heartbeat + EXPIRES_AFTER { &self.requests } else { &[] }
    }
}

fn memory_of(request: &Frame) -> usize {
    request.body.len() + request.header_memory()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn kept_after(requests: &[&str]) -> Vec<i32> {
        let budget = Arc::new(OutputBudget::new(usize::MAX));
        let mut registration = Registration::default();
        for (opaque, name) in (0..).zip(requests) {
            let heartbeat = HeartbeatData { without_sub: *name == "short", ..Default::default() };
            let request = match *name {
                "unregister" => Frame::request(UNREGISTER_CLIENT),
                "huge" => Frame::request(HEART_BEAT).with_body(vec![b' '; LARGEST + 1]),
                _ => Frame::request(HEART_BEAT).with_body(proto::json::to_vec(&heartbeat)),
            };
            registration.note(0, &Frame { opaque, ..request }, &budget);
        }
        assert!(registration.requests(EXPIRES_AFTER + 1).is_empty());
        registration.requests(EXPIRES_AFTER).iter().map(|request| request.opaque).collect()
    }

    #[test]
    fn the_last_subscriptions_are_kept_with_what_has_changed_since() {
        assert_eq!(kept_after(&["full", "unregister", "full"]), [2]);
        assert_eq!(kept_after(&["full", "short", "unregister", "short", "short"]), [0, 2, 4]);
        assert_eq!(kept_after(&["full", "huge"]), [0; 0]);
    }
}
