//! The part of the log in which each record has a [checksum over all its bytes](proto::message::checksum). Pure.
//!
//! A record alone does not tell whether it must have a right one. Damage may hit the property's name, and RocketMQ
//! keeps the checksum of a message in the copy that it makes for a retry. So each store notes what it has seen itself:
//! dispatch verifies each new record, and the part grows with each right one. A record without one makes the part begin
//! anew, so nothing is ever demanded of a log that another program has written. The checkpoint keeps the part.

use crate::log::filler::is_filler;
use proto::Offset;
use proto::message::checksum::{self, Checksum};
use proto::message::{Record, body_crc};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ChecksummedPart {
    pub begin: Offset,
    pub end: Offset,
}

/// What dispatch makes of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    Right,
    /// See [`is_exempt`].
    Exempt,
    /// It was written without a checksum.
    Unprotected,
    /// Its readers have it repaired.
    ChangedBody,
    /// It may name a wrong queue, or a wrong place in it. Behind the part this is only a suspicion.
    ChangedElsewhere,
}

impl ChecksummedPart {
    pub fn covers(self, at: Offset) -> bool {
        (self.begin..self.end).contains(&at)
    }

    /// Whether the record at `at` directly follows the part.
    pub fn ends_at(self, at: Offset) -> bool {
        self.begin < self.end && self.end == at
    }

    pub fn examine(self, record: &Record<'_>, checksum: Checksum) -> Finding {
        let at = record.physical_offset;
        let is_due = self.covers(at) || (self.ends_at(at) && checksum == Checksum::Wrong);
        match checksum {
            Checksum::Right => Finding::Right,
            _ if is_exempt(record) => Finding::Exempt,
            _ if !is_due => Finding::Unprotected,
            _ if body_crc(record.body) != record.body_crc => Finding::ChangedBody,
            _ => Finding::ChangedElsewhere,
        }
    }

    /// The part after dispatch has passed the log from `from` to `to`.
    pub fn after(self, from: Offset, to: Offset, finding: Finding) -> ChecksummedPart {
        let is_adjacent = self.covers(from) || self.ends_at(from);
        match finding {
            // The queues are being built again.
            _ if to <= self.end => self,
            Finding::Right if !is_adjacent => ChecksummedPart { begin: from, end: to },
            Finding::Right | Finding::Exempt | Finding::ChangedBody if is_adjacent => {
                ChecksummedPart { end: to, ..self }
            }
            _ => ChecksummedPart::default(),
        }
    }

    /// What is left of the part in a log that ends at `end`.
    pub fn below(self, end: Offset) -> ChecksummedPart {
        if end > self.begin { ChecksummedPart { end: self.end.min(end), ..self } } else { ChecksummedPart::default() }
    }
}

/// Whether a record needs no checksum, although its neighbours have one. A filler has nothing to protect.
pub(crate) fn is_exempt(record: &Record<'_>) -> bool {
    is_filler(record) || !checksum::has_room(record.properties)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(begin: Offset, end: Offset) -> ChecksummedPart {
        ChecksummedPart { begin, end }
    }

    #[test]
    fn the_part_has_only_what_was_seen_with_checksums() {
        let known = part(100, 200);
        assert_eq!(known.after(200, 300, Finding::Right), part(100, 300));
        assert_eq!(known.after(200, 300, Finding::Exempt), part(100, 300));
        assert_eq!(known.after(200, 300, Finding::Unprotected), part(0, 0));
        assert_eq!(known.after(250, 300, Finding::Right), part(250, 300), "behind records that it has not seen");
        assert_eq!(known.after(0, 100, Finding::Unprotected), known, "an older record, seen again");
        assert_eq!(part(0, 0).after(0, 100, Finding::Exempt), part(0, 0));
        assert_eq!([300, 150, 100].map(|end| known.below(end)), [known, part(100, 150), part(0, 0)]);
    }
}
