//! Finds out whether the new master's log has a send that an earlier master may have appended. The send is below the
//! beginning of the next epoch, or it is not in the log and never will be.
//!
//! Pure: it gets positions and records, and returns results.

use forwarding::twins::DISTINGUISHING;
use ha::EpochSpan;
use messaging::waiting;
use proto::code::{request, response};
use proto::forward::ForwardOutcome;
use proto::header::{SendMessageRequest, SendMessageResponse};
use proto::message::{Record, body_crc, offset_message_id};
use proto::remoting::Frame;
use proto::{Epoch, Offset, batch, properties, topic};
use std::collections::BTreeMap;

/// Identifies a message in the log, no matter which master appended it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageKey {
    pub unique_key: String,
    pub born_timestamp: i64,
    /// Java's producer keeps the key of a message that an application sends again with another body.
    pub body_crc: i32,
    /// The same holds for other values of [`DISTINGUISHING`].
    pub properties_crc: i32,
}

impl MessageKey {
    /// `None` if the properties have no unique key.
    fn new(text: &str, born_timestamp: i64, body_crc: i32) -> Option<MessageKey> {
        let unique_key = properties::get(text, properties::UNIQ_KEY)?.to_owned();
        let values = DISTINGUISHING.map(|it| properties::get(text, it).unwrap_or_default()).join("\u{2}");
        Some(MessageKey { unique_key, born_timestamp, body_crc, properties_crc: self::body_crc(values.as_bytes()) })
    }
}

/// The messages of one send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SendIdentity {
    pub first: MessageKey,
    /// The same as `first` unless it is a batch.
    pub last: MessageKey,
    pub count: usize,
    pub topic: String,
    /// `None` if the master chooses the queue.
    pub queue_id: Option<i32>,
    /// How many records with the key `first` belong to its earlier [twins](forwarding::twins).
    pub of_twins: usize,
}

/// What is known of a send beside its frame.
#[derive(Clone, Copy, Debug, Default)]
pub struct Origin {
    pub earlier_twins: u32,
}

/// The header of a send, with full or with shortened field names.
pub fn send_header(command: &Frame) -> Option<SendMessageRequest> {
    match command.code {
        request::SEND_MESSAGE => SendMessageRequest::read_v1(&command.ext).ok(),
        _ => command.header().ok(),
    }
}

/// Identifies the messages of a send. `None` if they have no keys, or if the send cannot be read.
pub fn identity(command: &Frame, origin: Origin) -> Option<SendIdentity> {
    let header = send_header(command)?;
    let key = |text: &str, body: &[u8]| MessageKey::new(text, header.born_timestamp, body_crc(body));
    let (first, last, count, like_first) = match header.batch {
        Some(true) => {
            let inner = batch::decode(&command.body).ok()?;
            let (first, last) = (inner.first()?, inner.last()?);
            let like_first = inner.iter().filter(|it| (&it.properties, &it.body) == (&first.properties, &first.body));
            (key(&first.properties, &first.body)?, key(&last.properties, &last.body)?, inner.len(), like_first.count())
        }
        _ => {
            let only = key(header.properties.as_deref()?, &command.body)?;
            (only.clone(), only, 1, 1)
        }
    };
    let queue_id = Some(header.queue_id).filter(|it| *it >= 0);
    let of_twins = like_first * origin.earlier_twins as usize;
    Some(SendIdentity { first, last, count, topic: header.topic, queue_id, of_twins })
}

/// The part of the log that may have a send.
#[derive(Clone, Copy, Debug)]
pub struct Scan {
    /// The beginning of a record that the master of `first_epoch` had before it got the request. `None` if unknown.
    pub from: Option<Offset>,
    pub first_epoch: Epoch,
    /// The epoch of the last attempt.
    pub last_epoch: Epoch,
}

/// What the epoch history of the newest master tells about a send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HistoryResult {
    /// The log has the bytes of the append with this index.
    Survives(usize),
    Absent,
    /// The log has it between these offsets, or nowhere.
    Between(Offset, Offset),
    /// The history does not tell yet.
    Unclear,
}

/// `appended` has the epoch and end of each append that a master reported and did not confirm.
pub fn search_history(spans: &[EpochSpan], appended: &[(Epoch, Offset)], scan: Option<Scan>) -> HistoryResult {
    if let Some(at) = appended.iter().position(|(epoch, end)| survives(spans, *epoch, *end)) {
        return HistoryResult::Survives(at);
    }
    // The newest epoch's bytes may yet be cut, and other epochs may follow.
    let last = spans.last().map_or(Epoch::MIN, |it| it.epoch);
    if appended.iter().any(|(epoch, _)| *epoch >= last) {
        return HistoryResult::Unclear;
    }
    let Some(scan) = scan else { return HistoryResult::Absent };
    match range(spans, scan) {
        Some((from, to)) if from >= to => HistoryResult::Absent,
        Some((from, to)) => HistoryResult::Between(from, to),
        None => HistoryResult::Unclear,
    }
}

/// Whether the log has what a master appended at `epoch`, up to `end`. The history must name the epoch. Otherwise the
/// next master did not have those bytes, and the log may have others at the same offsets.
pub fn survives(spans: &[EpochSpan], epoch: Epoch, end: Offset) -> bool {
    spans.windows(2).any(|pair| pair[0].epoch == epoch && end <= pair[1].start)
}

/// The offsets between which the log may have what was sent at the epochs of `scan`. `None` while the last of them goes
/// on.
fn range(spans: &[EpochSpan], scan: Scan) -> Option<(Offset, Offset)> {
    let begin = |epoch| spans.iter().find(|it| it.epoch >= epoch).map(|it| it.start);
    let first = match scan.from {
        // A later master may have had a shorter log than the first one, and have appended the send at a lower offset.
        Some(from) => from.min(begin(scan.first_epoch + 1)?),
        None => begin(scan.first_epoch)?,
    };
    Some((first, begin(scan.last_epoch + 1)?))
}

/// Turns an answer with [`ForwardOutcome::Unknown`] into a success, once the bytes that it describes have survived.
pub fn acknowledged(mut answer: Frame) -> Frame {
    ForwardOutcome::erase(&mut answer);
    Frame { code: response::SUCCESS, remark: None, ..answer }
}

/// Searches the log for several sends at once.
#[derive(Debug, Default)]
pub struct LogSearch {
    /// The handles of timers contain it.
    broker_name: String,
    wanted: BTreeMap<MessageKey, Vec<WantedSend>>,
    /// Keys of batches whose first message is found and whose last is not.
    open: Vec<MessageKey>,
}

#[derive(Debug)]
struct WantedSend {
    id: u64,
    from: Offset,
    to: Offset,
    what: SendIdentity,
    /// How many records with its first key have come so far.
    seen: usize,
    found: Vec<FoundRecord>,
    complete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct FoundRecord {
    offset: Offset,
    end: Offset,
    queue_id: i32,
    queue_offset: i64,
    message_id: String,
    recall_handle: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SearchResult {
    /// `end` is where the last record of the send ends. `answer` acknowledges the send.
    Found {
        end: Offset,
        answer: Frame,
    },
    Absent,
    /// The log has only a part of the batch.
    Part,
}

impl LogSearch {
    pub fn new(broker_name: &str) -> LogSearch {
        LogSearch { broker_name: broker_name.to_owned(), ..LogSearch::default() }
    }

    /// Adds a send that may be between the offsets `from` and `to`. [`LogSearch::results`] names it by `id`.
    pub fn add(&mut self, id: u64, from: Offset, to: Offset, what: SendIdentity) {
        let wanted = WantedSend { id, from, to, seen: 0, found: Vec::new(), complete: false, what };
        self.wanted.entry(wanted.what.first.clone()).or_default().push(wanted);
    }

    pub fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// The offsets between which the log has to be read.
    pub fn range(&self) -> Option<(Offset, Offset)> {
        let all = || self.wanted.values().flatten();
        Some((all().map(|it| it.from).min()?, all().map(|it| it.to).max()?))
    }

    /// Pass the records in the order of the log. Each counts for one send only, so two equal sends need two records.
    pub fn on_record(&mut self, record: &Record<'_>) {
        let Some(key) = MessageKey::new(record.properties, record.born_timestamp, record.body_crc) else { return };
        let found_record = || FoundRecord {
            offset: record.physical_offset,
            end: record.physical_offset + record.size as Offset,
            queue_id: record.queue_id,
            queue_offset: record.queue_offset,
            message_id: offset_message_id(&record.store_host, record.physical_offset),
            recall_handle: waiting::recall_handle(record.topic, record.properties, &self.broker_name),
        };
        let within = |it: &WantedSend| (it.from..it.to).contains(&record.physical_offset) && is_of(record, &it.what);
        self.wanted.get_mut(&key).into_iter().flatten().for_each(|it| it.seen += usize::from(within(it)));
        // The further messages of a batch follow its first one without a gap.
        let follows = |it: &&mut WantedSend| {
            !it.complete && it.found.last().is_some_and(|last| last.end == record.physical_offset) && within(it)
        };
        for at in 0..self.open.len() {
            let batches = self.wanted.get_mut(&self.open[at]).into_iter().flatten();
            if let Some(batch) = batches.filter(|it| it.found.len() < it.what.count).find(follows) {
                batch.found.push(found_record());
                batch.complete = batch.found.len() == batch.what.count && batch.what.last == key;
                if batch.found.len() == batch.what.count {
                    self.open.swap_remove(at);
                }
                return;
            }
        }
        let is_its_turn = |it: &&mut WantedSend| it.found.is_empty() && it.seen > it.what.of_twins && within(it);
        let Some(first) = self.wanted.get_mut(&key).into_iter().flatten().find(is_its_turn) else {
            return;
        };
        first.found.push(found_record());
        first.complete = first.what.count == 1;
        if !first.complete {
            self.open.push(key);
        }
    }

    pub fn results(self) -> Vec<(u64, SearchResult)> {
        self.wanted.into_values().flatten().map(|it| (it.id, it.result())).collect()
    }
}

impl WantedSend {
    fn result(self) -> SearchResult {
        let (Some(first), Some(last)) = (self.found.first(), self.found.last()) else { return SearchResult::Absent };
        if !self.complete {
            return SearchResult::Part;
        }
        let ids: Vec<_> = self.found.iter().map(|it| it.message_id.as_str()).collect();
        let header = SendMessageResponse {
            msg_id: ids.join(","),
            queue_id: first.queue_id,
            queue_offset: first.queue_offset,
            transaction_id: Some(self.what.first.unique_key),
            recall_handle: first.recall_handle.clone().filter(|_| self.what.count == 1),
            ..SendMessageResponse::default()
        };
        let answer = Frame::response(response::SUCCESS).with_header(&header);
        SearchResult::Found { end: last.end, answer }
    }
}

/// Whether a record is in the topic and queue of a send. It may also wait in a system topic, or be a dead letter.
fn is_of(record: &Record<'_>, wanted: &SendIdentity) -> bool {
    let is_place = |topic: Option<&str>, id: Option<i32>| {
        topic == Some(&wanted.topic) && wanted.queue_id.is_none_or(|it| id == Some(it))
    };
    let real = |name| properties::get(record.properties, name);
    is_place(Some(record.topic), Some(record.queue_id))
        || is_place(real(properties::REAL_TOPIC), real(properties::REAL_QUEUE_ID).and_then(|it| it.parse().ok()))
        || topic::group_of(&wanted.topic).is_some_and(|group| record.topic == topic::dlq_topic(group))
}

#[cfg(test)]
mod tests;
