//! The records of a commit log as the checks see them, read from the store's bytes.

use proto::message::{Record, RecordCheck, check};
use proto::properties::{TIMER_OUT_MS, TIMER_ROLL_TIMES};
use proto::topic::{SCHEDULE_TOPIC, TIMER_TOPIC, TRANS_HALF_TOPIC, TRANS_OP_HALF_TOPIC};
use proto::{Epoch, Offset};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use store::LogSlice;

/// The topics of a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    /// Has consumers, and is never deleted.
    Read,
    /// Is deleted and made anew.
    Remade,
    /// The delay topic, where messages wait for their time.
    Delayed,
    /// The timer topic, where messages wait for the time that their producers have chosen.
    Timer,
    /// The half topic, where messages wait for the end of their transactions.
    Half,
    /// Says which transactions have ended.
    Ended,
    /// Is popped.
    Popped,
    /// Has copies of messages that were popped and not acknowledged in time.
    Retried,
    /// Has copies of popped messages that their consumer has given up.
    Dead,
    /// Has message groups, in all sets.
    Fifo,
    /// Gets the sends of a producer behind a proxy.
    Proxied,
    /// Stands for all topics that the ledger creates and deletes, and for the retries of their groups.
    Ledger,
}

/// The consumer group that pops [`Topic::Popped`].
pub const POP_GROUP: &str = "pops";
/// The message number of records that the broker itself makes, such as the end of a transaction.
pub const NO_MESSAGE: u32 = 0;

/// How many queues the topics have that producers send to.
pub const QUEUES: usize = 3;
/// The last queue is mostly idle, so all of its messages may expire. It is in use for these message numbers of each
/// period.
const LAST_QUEUE_USED: Range<u32> = 1_500..1_800;
const LAST_QUEUE_PERIOD: u32 = 6_000;

/// Returns the queue to which a message is sent.
pub fn queue_of(message: u32) -> usize {
    let in_use = if LAST_QUEUE_USED.contains(&(message % LAST_QUEUE_PERIOD)) { QUEUES } else { QUEUES - 1 };
    // A prime, because a message's number also tells its producer and its kind of timer.
    (message % 7) as usize % in_use
}

const TOPICS: [Topic; 11] = [
    Topic::Read,
    Topic::Remade,
    Topic::Delayed,
    Topic::Timer,
    Topic::Half,
    Topic::Ended,
    Topic::Popped,
    Topic::Retried,
    Topic::Dead,
    Topic::Fifo,
    Topic::Proxied,
];

impl Topic {
    pub fn name(self) -> &'static str {
        match self {
            Topic::Read => "t",
            Topic::Remade => "u",
            Topic::Delayed => SCHEDULE_TOPIC,
            Topic::Timer => TIMER_TOPIC,
            Topic::Half => TRANS_HALF_TOPIC,
            Topic::Ended => TRANS_OP_HALF_TOPIC,
            Topic::Popped => "p",
            Topic::Retried => "%RETRY%pops_p",
            Topic::Dead => "%DLQ%pops",
            Topic::Fifo => "f",
            Topic::Proxied => "x",
            Topic::Ledger => "ledger",
        }
    }

    pub fn named(name: &str) -> Option<Topic> {
        let of_ledger = || name.contains(Topic::Ledger.name()).then_some(Topic::Ledger);
        TOPICS.into_iter().find(|it| it.name() == name).or_else(of_ledger)
    }
}

/// A message of the simulation, as a master has stored it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    pub message: u32,
    /// The epoch of the master that appended the record.
    pub epoch: Epoch,
    pub topic: Topic,
    pub queue: usize,
    /// When the master has stored the record: its wall clock in ms.
    pub stored: i64,
    /// When a timer is due, by that clock.
    pub due: Option<i64>,
    /// Whether this is the copy of a timer that waits. A master makes one after its clock was set back by hours.
    pub is_moved: bool,
}

impl Written {
    /// Returns a message's body, `more` bytes longer than necessary.
    pub fn body(message: u32, more: usize) -> Vec<u8> {
        let mut body = vec![b'.'; 4 + more];
        body[..4].copy_from_slice(&message.to_be_bytes());
        body
    }
}

/// Returns the queue offset of the half message that this record ends. A record of this simulation ends only one.
fn half_offset(ended: &[u8]) -> Option<i64> {
    std::str::from_utf8(ended).ok()?.trim_end_matches(',').parse().ok()
}

/// Which master has appended each record of a set's logs. Nothing in a record tells that.
///
/// Two masters can append the same bytes: a delayed message, if their clocks show the same time at its delivery.
#[derive(Clone, Default)]
pub struct Authors(Rc<RefCell<BTreeMap<RecordKey, Vec<Epoch>>>>);

/// A record's offset and checksum.
type RecordKey = (Offset, u32);

impl Authors {
    /// Returns the first epoch in which the record was appended. `writes` is the epoch in which it is appended now.
    fn epoch(&self, from: Offset, checksum: u32, writes: Option<Epoch>) -> Epoch {
        let mut known = self.0.borrow_mut();
        if let Some(epoch) = writes {
            known.entry((from, checksum)).or_default().push(epoch);
        }
        known.get(&(from, checksum)).map_or(Epoch(0), |it| it[0])
    }

    /// Whether the master of this epoch has appended the record, as the first one or not.
    pub fn include(&self, epoch: Epoch, entry: &Entry) -> bool {
        self.0.borrow().get(&(entry.from, entry.checksum)).is_some_and(|it| it.contains(&epoch))
    }
}

/// A whole record, or the unused end of a file that was too small for the next record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    pub from: Offset,
    pub to: Offset,
    /// The message and its queue offset, or `None` for the unused end of a file. The end of a transaction has the queue
    /// offset of its half message.
    pub written: Option<(Written, i64)>,
    /// CRC-32 of the whole record.
    checksum: u32,
}

impl Entry {
    /// Returns the message's queue offset if it belongs to this queue of [`Topic::Read`].
    pub fn queue_offset_in(&self, queue: usize) -> Option<i64> {
        self.written.filter(|it| (it.0.topic, it.0.queue) == (Topic::Read, queue)).map(|it| it.1)
    }

    pub fn message(&self) -> Option<u32> {
        self.written.map(|it| it.0.message)
    }

    /// Decodes a record. Returns `None` if the simulation did not write it. `writes`: see [`Authors`].
    fn of(record: &[u8], authors: &Authors, writes: Option<Epoch>) -> Option<Entry> {
        let it = Record::decode(record).ok()?;
        let (from, checksum) = (it.physical_offset, crc32fast::hash(&record[..it.size]));
        let topic = Topic::named(it.topic)?;
        let (message, queue_offset) = match topic {
            Topic::Ended => (NO_MESSAGE, half_offset(it.body)?),
            // The message that recalls a timer.
            Topic::Timer if it.body.len() == 1 => (NO_MESSAGE, it.queue_offset),
            _ => (u32::from_be_bytes(*it.body.first_chunk()?), it.queue_offset),
        };
        let epoch = authors.epoch(from, checksum, writes);
        let due = (topic == Topic::Timer).then(|| proto::properties::get(it.properties, TIMER_OUT_MS)?.parse().ok());
        let is_moved = due.is_some() && proto::properties::get(it.properties, TIMER_ROLL_TIMES).is_some();
        let (queue, stored) = (usize::try_from(it.queue_id).ok()?, it.store_timestamp);
        let written = Written { message, epoch, topic, queue, stored, due: due.flatten(), is_moved };
        Some(Entry { from, to: from + it.size as Offset, written: Some((written, queue_offset)), checksum })
    }

    /// Decodes the messages that a consumer received.
    pub fn all_of(mut body: &[u8], authors: &Authors) -> Vec<Entry> {
        let mut all = Vec::new();
        while let Some(it) = Entry::of(body, authors, None) {
            body = &body[(it.to - it.from) as usize..];
            all.push(it);
        }
        all
    }
}

/// Returns the number of the entries that are before a place in the log or in a queue. Most places are near the end, so
/// the search begins there.
pub fn count_before(entries: &[Entry], is_before: impl Fn(&Entry) -> bool) -> usize {
    let mut last = 1;
    while last < entries.len() && !is_before(&entries[entries.len() - last]) {
        last *= 2;
    }
    let from = entries.len().saturating_sub(last);
    from + entries[from..].partition_point(is_before)
}

#[derive(Clone, Debug, Default)]
pub struct Records {
    /// The offset at which the log began. Records that have expired since are still in `all`.
    begin: Offset,
    all: Vec<Entry>,
    /// The end of the log. It may lie in the middle of a record.
    end: Offset,
    /// Whether the bytes after the last record are not a record.
    is_broken: bool,
}

impl Records {
    pub fn begin(&self) -> Offset {
        self.begin
    }

    pub fn end(&self) -> Offset {
        self.end
    }

    pub fn whole_end(&self) -> Offset {
        self.all.last().map_or(self.begin, |it| it.to)
    }

    /// Returns the end of the last record that ends at or below this offset.
    pub fn whole_end_below(&self, offset: Offset) -> Offset {
        self.until(offset).last().map_or(self.begin, |it| it.to)
    }

    /// Returns where bytes that are not a record begin, if that is below this offset.
    pub fn broken_below(&self, offset: Offset) -> Option<Offset> {
        Some(self.whole_end()).filter(|it| self.is_broken && *it < offset)
    }

    fn until(&self, offset: Offset) -> &[Entry] {
        &self.all[..count_before(&self.all, |it| it.to <= offset)]
    }

    /// Returns the records that lie wholly between the two offsets.
    pub fn between(&self, from: Offset, to: Offset) -> &[Entry] {
        let until = self.until(to);
        &until[count_before(until, |it| it.from < from)..]
    }

    pub fn all(&self) -> &[Entry] {
        &self.all
    }

    /// Whether both logs have the same records between the two offsets, as far back as both logs go.
    pub fn agree(&self, other: &Records, from: Offset, to: Offset) -> bool {
        let from = from.max(self.begin).max(other.begin);
        self.end.min(other.end) >= to && self.between(from, to) == other.between(from, to)
    }

    /// Returns the end of a queue that consumers read, as it was at this offset of the log.
    pub fn queue_end_below(&self, queue: usize, offset: Offset) -> i64 {
        let last = self.until(offset).iter().rev().find_map(|it| it.queue_offset_in(queue));
        last.map_or(0, |it| it + 1)
    }

    // ---- changes

    pub fn start_at(&mut self, offset: Offset) {
        *self = Records { begin: offset, end: offset, ..Records::default() };
    }

    pub fn cut(&mut self, to: Offset) {
        self.all.truncate(self.until(to).len());
        (self.begin, self.end) = (self.begin.min(to), self.end.min(to));
        self.is_broken &= self.whole_end() < to;
    }

    /// Returns the record that begins at this offset.
    pub fn at(&self, from: Offset) -> Option<&Entry> {
        self.all.get(count_before(&self.all, |it| it.from < from)).filter(|it| it.from == from)
    }

    /// Moves the end of the log and reads the new records. `writes` is the epoch in which this replica appends.
    pub fn grow(
        &mut self,
        end: Offset,
        authors: &Authors,
        writes: Option<Epoch>,
        read: impl Fn(Offset) -> Option<LogSlice>,
    ) {
        self.end = end;
        while !self.is_broken {
            let from = self.whole_end();
            let Some(bytes) = read(from) else { return };
            let entry = match check(&bytes) {
                RecordCheck::Valid { size } => Entry::of(&bytes[..size], authors, writes).filter(|it| it.from == from),
                RecordCheck::Blank { size } if size <= bytes.len() => {
                    Some(Entry { from, to: from + size as Offset, written: None, checksum: 0 })
                }
                RecordCheck::Blank { .. } | RecordCheck::NeedMore => return,
                RecordCheck::Invalid { .. } => None,
            };
            match entry {
                Some(it) => self.all.push(it),
                None => self.is_broken = true,
            }
        }
    }

    /// Appends what another log has between this log's end and `to`.
    pub fn follow(&mut self, other: &Records, to: Offset) {
        if self.all.is_empty() {
            self.begin = self.begin.max(other.begin);
        }
        self.all.extend_from_slice(other.between(self.end, to));
        self.end = self.end.max(to);
    }
}
