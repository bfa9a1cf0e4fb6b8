//! What a group has done with a message, and where the message is now. Pure.

use super::stored::Stored;
use catalog::InFlight;
use groups::Read;
use proto::body::{Fate, Recipient, TraceEvent, TraceStep};
use std::collections::BTreeMap;
use std::net::SocketAddr;

pub(super) struct Facts {
    /// The message itself, then what its failures have left, in the order of the log.
    pub copies: Vec<Copy>,
    /// In the queue of the last copy.
    pub place: Place,
    /// Of the connected members, by their addresses.
    pub client_ids: BTreeMap<String, String>,
    /// Whether the group's present filter wants the message, if that is known.
    pub is_wanted: Option<bool>,
    /// The index has no message without id and key, and a retry or dead letter may have been deleted, or have expired.
    pub can_find_copies: bool,
    pub broadcasts: bool,
}

pub(super) struct Copy {
    pub record: Stored,
    pub reads: Vec<(i64, Read)>,
    /// Set for a retry that waits for its delay.
    pub due_ms: Option<i64>,
    pub is_dead_letter: bool,
    pub is_pop_retry: bool,
}

/// Where a group is in a queue.
#[derive(Default)]
pub(super) struct Place {
    /// `None` if the group has not begun to read the topic.
    pub committed: Option<i64>,
    /// Set while the group has messages of the queue in flight.
    pub next_pop: Option<i64>,
    /// Set if this message is one of them.
    pub in_flight: Option<InFlight>,
    pub held_up_by: Option<String>,
    /// Where the group's last read of the queue has ended, if this broker has served one.
    pub fetched_to: Option<i64>,
}

impl Copy {
    /// Splits off what has happened to the message itself after its last copy was made, as after a reset.
    pub(super) fn read_again_after(&mut self, copied_ms: i64) -> Option<Copy> {
        let is_again = |read: Read| matches!(read, Read::Pulled(_) | Read::Popped(..) | Read::Rewound);
        let first = self.reads.iter().position(|(at_ms, read)| *at_ms > copied_ms && is_again(*read))?;
        Some(Copy { record: self.record.clone(), reads: self.reads.split_off(first), ..*self })
    }

    fn is_in_queue(&self) -> bool {
        self.due_ms.is_none() && !self.is_dead_letter
    }

    fn attempt(&self) -> i32 {
        self.record.failures.saturating_add(1)
    }

    /// Time, consumer and attempt.
    fn deliveries(&self) -> impl Iterator<Item = (i64, SocketAddr, i32)> {
        self.reads.iter().filter_map(|(at_ms, read)| match read {
            Read::Pulled(by) => Some((*at_ms, *by, self.attempt())),
            Read::Popped(by, earlier) => Some((*at_ms, *by, self.attempt().saturating_add(*earlier))),
            Read::Filtered | Read::Skipped(_) | Read::Abandoned | Read::Rewound => None,
        })
    }
}

impl Facts {
    pub(super) fn steps(&self) -> Vec<TraceStep> {
        let mut steps = Vec::new();
        let mut add = |at_ms, event| steps.push(TraceStep { at_ms, event });
        for (index, copy) in self.copies.iter().enumerate() {
            let next = self.copies.get(index + 1);
            if copy.is_dead_letter {
                add(Some(copy.record.stored_ms), TraceEvent::DeadLetter);
                let next = next.filter(|it| it.record.position > copy.record.position);
                next.inspect(|it| add(Some(it.record.stored_ms), TraceEvent::SentAgain { id: it.record.id() }));
            }
            // The broker itself pops a retry that is one too many, to make the dead letter. No consumer gets it.
            let is_withheld = copy.is_pop_retry && copy.record.failures > 0 && next.is_some_and(|it| it.is_dead_letter);
            if !copy.is_in_queue() || is_withheld {
                continue;
            }
            let in_flight = self.place.in_flight.filter(|_| next.is_none());
            let deliveries: Vec<_> = copy.deliveries().collect();
            let by_table = copy.attempt().saturating_add(in_flight.map_or(0, |it| it.attempts));
            let last = deliveries.last().map_or(by_table, |it| it.2);
            for &(at_ms, by, attempt) in &deliveries {
                add(Some(at_ms), TraceEvent::Delivered { attempt, to: Some(self.recipient(by)) });
            }
            if deliveries.is_empty() && (next.is_some() || in_flight.is_some()) {
                add(in_flight.map(|it| it.pop_time), TraceEvent::Delivered { attempt: last, to: None });
            }
            // A suspended message, and one that has only changed its retry topic, keep their count.
            if let Some(next) = next.filter(|it| it.record.failures > copy.record.failures || it.is_dead_letter) {
                add(Some(next.record.stored_ms), TraceEvent::Failed { attempt: last });
            }
        }
        steps
    }

    pub(super) fn fate(&self) -> Fate {
        let Some(last) = self.copies.last() else { return Fate::Passed };
        let (Place { committed, next_pop, in_flight, held_up_by, fetched_to }, attempt) = (&self.place, last.attempt());
        if last.is_dead_letter {
            return Fate::DeadLetter;
        }
        if let Some(due_ms) = last.due_ms {
            return Fate::Retrying { attempt, due_ms };
        }
        if self.broadcasts {
            return Fate::Broadcast;
        }
        if let Some(InFlight { attempts, visible_at, .. }) = *in_flight {
            let with = last.deliveries().last().map(|(_, by, _)| self.recipient(by));
            return Fate::InFlight { attempt: attempt.saturating_add(attempts), with, until_ms: visible_at };
        }
        let (offset, read) = (last.record.offset, last.reads.last().map(|it| it.1));
        let next = next_pop.or(*committed);
        let behind = next.map_or(0, |next| offset - next);
        match (read, next) {
            (_, Some(next)) if offset < next => self.passed(last),
            (Some(Read::Pulled(by)), _) => Fate::Uncommitted { attempt, with: Some(self.recipient(by)), behind },
            // The record of the pull is forgotten, because the consumer has gone on with other messages.
            (None, Some(_)) if next_pop.is_none() && fetched_to.is_some_and(|to| offset < to) => match self.is_wanted {
                Some(false) => Fate::Filtered { is_inferred: true },
                _ => Fate::Uncommitted { attempt, with: None, behind },
            },
            (Some(Read::Filtered), _) if self.is_wanted != Some(true) => Fate::Filtered { is_inferred: false },
            (_, None) => Fate::NotBegun,
            _ => Fate::Waiting { attempt, behind, held_up_by: held_up_by.clone() },
        }
    }

    /// The group's offset is beyond the last copy.
    fn passed(&self, last: &Copy) -> Fate {
        let is_retry = self.copies.len() > 1;
        // A read passes what the store has lost, and notes that first.
        let skip = last.reads.iter().rev().take_while(|it| it.1 != Read::Rewound).find(|it| it.1 != Read::Filtered);
        let skip = skip.map(|it| it.1);
        match (skip.or(last.reads.last().map(|it| it.1)), self.is_wanted) {
            (Some(Read::Skipped(reason)), _) => Fate::Skipped { reason },
            (Some(Read::Abandoned | Read::Rewound), _) => Fate::Passed,
            (Some(Read::Filtered), _) => Fate::Filtered { is_inferred: false },
            (None, Some(false)) if !is_retry => Fate::Filtered { is_inferred: true },
            _ if !self.can_find_copies => Fate::Passed,
            (Some(_), _) => Fate::Consumed { is_inferred: false },
            (None, None) if !is_retry => Fate::Passed,
            (None, _) => Fate::Consumed { is_inferred: true },
        }
    }

    fn recipient(&self, address: SocketAddr) -> Recipient {
        let address = address.to_string();
        Recipient { client_id: self.client_ids.get(&address).cloned(), address }
    }
}
