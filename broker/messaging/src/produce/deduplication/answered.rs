//! Which connections have got the answer to a repeat.

use proto::Offset;
use proto::message::Record;
use std::collections::BTreeMap;
use std::net::SocketAddr;

const MOST_ANSWERED: usize = 65_536;

/// By a first copy's place in the log: the connection whose repeat has got its answer last.
#[derive(Debug, Default)]
pub(crate) struct AnsweredRepeats(BTreeMap<Offset, SocketAddr>);

impl AnsweredRepeats {
    /// Whether a send from `sender` repeats `first`. A client repeats only what it has no answer to. So a connection
    /// that has got the answer, or still waits for it in time, sends a new message.
    pub(super) fn takes_for_repeat(&mut self, first: &Record<'_>, sender: SocketAddr, is_overdue: bool) -> bool {
        let has_answer = first.born_host == sender || self.0.insert(first.physical_offset, sender) == Some(sender);
        if self.0.len() > MOST_ANSWERED {
            self.0.pop_first();
        }
        !has_answer || is_overdue
    }
}
