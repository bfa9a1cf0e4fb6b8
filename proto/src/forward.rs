//! Extra fields for forwarding. With them a replica passes a client's request on to the master (S10), and the answer
//! says what has become of the request. RocketMQ's brokers ignore these fields.

use crate::header::{Field, HeaderError, Member};
use crate::remoting::{Frame, PackedFields};
use crate::{BrokerId, Epoch, Millis, Offset};
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

const HEADER: &str = "forwarded request";
const FORWARDED_BY: &str = "batonForwardedBy";
const BORN_HOST: &str = "batonBornHost";
const MASTER_EPOCH: &str = "batonMasterEpoch";
const NOT_APPENDED: &str = "batonNotAppended";
const UNKNOWN: &str = "batonUnknown";
/// Marks the refusal of a request that may have taken effect all the same.
pub const MAY_HAVE_EFFECT: &str = "batonMayHaveEffect";
/// Marks a request that a relay sends again: the milliseconds since its first attempt. A master looks a send up before
/// it appends it, and lets a pull wait that much less.
pub const REPEAT_AGE: &str = "batonRepeatAge";
/// See [`Repeat::earlier_twins`].
pub const EARLIER_TWINS: &str = "batonEarlierTwins";
/// See [`Repeat::first_append`].
pub const FIRST_APPEND: &str = "batonFirstAppend";
/// A random number of 32 bits that all attempts of one pop share. With it a repeat gives back the messages whose
/// response was lost.
pub const POP_ID: &str = "batonPopId";
/// Marks a send whose message ids were made for one call of its producer. An equal message is then provably a repeat.
pub const UNIQUE_IDS: &str = "batonUniqueIds";
/// In a send of a message group: the number of the topic's layout that has led it to this queue.
pub const LAYOUT: &str = "batonLayout";
/// In place of a replica's id: a proxy, or a broker of another set.
pub const BY_OUTSIDER: BrokerId = BrokerId(-1);
/// A replica answers BATON_WATCH_ROLE after this time, even if nothing has changed.
pub const LONGEST_ROLE_WATCH: Duration = Duration::from_secs(5);

/// Reads [`REPEAT_AGE`].
pub fn repeat_age(ext: &PackedFields) -> Option<Millis> {
    /// No relay holds a request longer.
    const LONGEST: Millis = 120_000;
    ext.get(REPEAT_AGE)?.parse().ok().map(|age| LONGEST.min(age))
}

/// Reads [`POP_ID`].
pub fn pop_id(ext: &PackedFields) -> Option<PopId> {
    ext.get(POP_ID)?.parse().ok()
}

/// See [`POP_ID`].
pub type PopId = NonZeroU32;

/// What a relay says about a send that an earlier master may have appended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Repeat {
    /// See [`REPEAT_AGE`].
    pub age: Millis,
    /// How many earlier sends of the client look the same in the log.
    pub earlier_twins: u32,
    /// Set if the relay itself has appended the send, as the master that it was.
    pub first_append: Option<LogPosition>,
}

/// The bytes `begin..end` that the master of `epoch` has appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    pub epoch: Epoch,
    pub begin: Offset,
    pub end: Offset,
}

impl Repeat {
    /// `None` unless the request is marked as a repeat.
    pub fn read(ext: &PackedFields) -> Option<Repeat> {
        let position = |text: &str| {
            let (epoch, bytes) = text.split_once(':')?;
            let (begin, end) = bytes.split_once(':')?;
            Some(LogPosition { epoch: epoch.parse().ok()?, begin: begin.parse().ok()?, end: end.parse().ok()? })
        };
        Some(Repeat {
            age: repeat_age(ext)?,
            earlier_twins: ext.get(EARLIER_TWINS).and_then(|text| text.parse().ok()).unwrap_or(0),
            first_append: ext.get(FIRST_APPEND).and_then(position),
        })
    }

    pub fn write(&self, ext: &mut PackedFields) {
        ext.insert(REPEAT_AGE, self.age.to_string());
        if self.earlier_twins > 0 {
            ext.insert(EARLIER_TWINS, self.earlier_twins.to_string());
        }
        if let Some(LogPosition { epoch, begin, end }) = self.first_append {
            ext.insert(FIRST_APPEND, format!("{epoch}:{begin}:{end}"));
        }
    }
}

/// Marks a request as forwarded. The receiver executes or refuses it, and never passes it on again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForwardHeader {
    /// The replica that passes the request on.
    pub by: BrokerId,
    /// The client's address, as the forwarding replica sees it.
    pub born_host: SocketAddr,
    /// The master executes the request at this epoch or not at all. So the log of this epoch shows whether it has.
    pub epoch: Epoch,
}

impl Field for SocketAddr {
    const WANT: &'static str = "host:port";
    fn parse(text: &str) -> Option<Self> {
        text.parse().ok()
    }
    fn write(&self, text: &mut String) {
        text.push_str(&self.to_string());
    }
}

impl ForwardHeader {
    /// Reads the fields. `None` if the request comes from a client. Fails if a field is missing or has the wrong type.
    pub fn read(ext: &PackedFields) -> Result<Option<ForwardHeader>, HeaderError> {
        if !ext.contains_key(FORWARDED_BY) {
            return Ok(None);
        }
        Ok(Some(ForwardHeader {
            by: Member::get(ext, HEADER, FORWARDED_BY)?,
            born_host: Member::get(ext, HEADER, BORN_HOST)?,
            epoch: Member::get(ext, HEADER, MASTER_EPOCH)?,
        }))
    }

    pub fn write(&self, ext: &mut PackedFields) {
        self.by.put(ext, FORWARDED_BY);
        self.born_host.put(ext, BORN_HOST);
        self.epoch.put(ext, MASTER_EPOCH);
    }
}

/// What an answer says about a request that was not acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForwardOutcome {
    /// The request was not executed and will not be, or may be executed twice. Another replica may take it.
    NotAppended,
    /// The master of `epoch` has appended the message, which ends at `end`. But its mastership was over before the
    /// message was confirmed. The next master's log shows whether the message has survived.
    Unknown { epoch: Epoch, end: Offset },
}

impl ForwardOutcome {
    pub fn read(answer: &Frame) -> Option<ForwardOutcome> {
        if answer.ext.get(NOT_APPENDED).is_some_and(|it| it == "true") {
            return Some(ForwardOutcome::NotAppended);
        }
        let (epoch, end) = answer.ext.get(UNKNOWN)?.split_once(':')?;
        Some(ForwardOutcome::Unknown { epoch: epoch.parse().ok()?, end: end.parse().ok()? })
    }

    pub fn write(self, answer: Frame) -> Frame {
        match self {
            ForwardOutcome::NotAppended => answer.with_ext(NOT_APPENDED, true),
            ForwardOutcome::Unknown { epoch, end } => answer.with_ext(UNKNOWN, format!("{epoch}:{end}")),
        }
    }

    /// Removes these fields before a client gets the answer.
    pub fn erase(answer: &mut Frame) {
        answer.ext.remove(NOT_APPENDED);
        answer.ext.remove(UNKNOWN);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_survives_the_wire() {
        let mark =
            ForwardHeader { by: BrokerId(3), born_host: SocketAddr::from(([10, 0, 0, 7], 50_123)), epoch: Epoch(12) };
        let mut ext = PackedFields::new();
        assert_eq!(ForwardHeader::read(&ext), Ok(None));
        mark.write(&mut ext);
        assert_eq!(ext.get("batonBornHost"), Some("10.0.0.7:50123"));
        assert_eq!(ForwardHeader::read(&ext), Ok(Some(mark)));
    }

    #[test]
    fn a_repeat_survives_the_wire() {
        let first_append = Some(LogPosition { epoch: Epoch(4), begin: 1 << 40, end: 1 << 41 });
        for repeat in [Repeat::default(), Repeat { age: 20, earlier_twins: 2, first_append }] {
            let mut ext = PackedFields::new();
            assert_eq!(Repeat::read(&ext), None);
            repeat.write(&mut ext);
            assert_eq!(Repeat::read(&ext), Some(repeat));
        }
    }

    #[test]
    fn a_mark_that_lacks_something_is_refused_instead_of_being_taken_for_a_clients() {
        for (field, value) in [(BORN_HOST, None), (BORN_HOST, Some("nowhere")), (MASTER_EPOCH, Some("x"))] {
            let mut ext = PackedFields::new();
            ForwardHeader { by: BrokerId(3), born_host: SocketAddr::from(([10, 0, 0, 7], 1)), epoch: Epoch(12) }
                .write(&mut ext);
            match value {
                Some(value) => ext.insert(field, value),
                None => drop(ext.remove(field)),
            };
            assert!(ForwardHeader::read(&ext).is_err(), "{field} {value:?}");
        }
    }

    #[test]
    fn fates_survive_the_wire_and_are_kept_from_clients() {
        for fate in [ForwardOutcome::NotAppended, ForwardOutcome::Unknown { epoch: Epoch(4), end: 1 << 40 }] {
            let mut answer = fate.write(Frame::response(14));
            assert_eq!(ForwardOutcome::read(&answer), Some(fate));
            ForwardOutcome::erase(&mut answer);
            assert_eq!((ForwardOutcome::read(&answer), answer), (None, Frame::response(14)));
        }
        for garbage in ["", "4", "4:", ":9", "x:9", "4:9:2"] {
            assert_eq!(ForwardOutcome::read(&Frame::response(14).with_ext(UNKNOWN, garbage)), None, "{garbage}");
        }
    }
}
