//! Appends the messages of sends, or finds them in the log, and says where they are. Begin with [`store`].

use super::PerSend;
use super::checked::Send;
use super::message::Encoded;
use crate::Sends;
use crate::deduplication::{Evidence, first_copies};
use config::error::OperationError;
use node::clock::monotonic_ms;
use proto::body::TopicConfig;
use proto::forward::LogPosition;
use proto::message::{Message, Record, offset_message_id};
use proto::topic::{RETRY_PREFIX, TRANS_HALF_TOPIC};
use proto::{Epoch, properties};
use queues::{Appended, Fingerprint, LogOffset, LogSlice, Mastership, PutError, Replica};
use smallvec::SmallVec;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// A full pipeline of single messages is looked up without an allocation.
const USUAL_MESSAGES: usize = 32;

/// What a producer is told about its messages.
pub struct Accepted {
    /// The [`offset_message_id`] of each, separated by commas.
    pub offset_ids: String,
    pub queue_id: i32,
    pub queue_offset: i64,
    pub unique_key: Option<String>,
    pub recall_handle: Option<String>,
}

/// A send that is in the log, and may not be confirmed yet.
pub struct Stored {
    pub response: Accepted,
    pub position: LogPosition,
    /// Whether a consumer has sent the message to its retry topic.
    pub is_retry: bool,
    /// The UNIQ_KEY that this master has given each message of a batch that had none.
    pub added_keys: Vec<String>,
}

/// A send whose messages are made.
pub(super) struct Ready {
    /// The topic that the send goes to, also if its message waits in another one.
    topic: String,
    is_retry: bool,
    encoded: Encoded,
    evidence: Evidence,
    layout: Option<u64>,
    /// The settings of its topic, until the send has been counted against their limits.
    uncounted: Option<Arc<TopicConfig>>,
}

impl Ready {
    pub(super) fn new(send: Send, topic: Arc<TopicConfig>, encoded: Encoded, evidence: Evidence) -> Ready {
        Ready {
            is_retry: send.request.topic.starts_with(RETRY_PREFIX),
            layout: send.request.layout,
            uncounted: Some(topic),
            topic: send.topic,
            encoded,
            evidence,
        }
    }

    fn has_present_layout(&self, replica: &Replica) -> bool {
        let (settings, set) = (replica.catalog.settings(), &replica.config.broker_name);
        self.layout
            .is_none_or(|layout| settings.declaration.topic(&self.topic).is_some_and(|topic| topic.takes(set, layout)))
    }

    /// The send's messages are those of `appended` from the index `first` on.
    fn appended(&mut self, replica: &Replica, appended: &Appended, first: usize) -> Stored {
        let (offsets, later) = appended.offsets[first..].split_at(self.encoded.count);
        let response = Accepted {
            offset_ids: joined(offsets.iter().map(|offset| offset_message_id(&replica.store_host, *offset))),
            queue_id: self.encoded.queue_id,
            queue_offset: appended.queue_offsets[first],
            unique_key: self.encoded.unique_key.take(),
            recall_handle: self.encoded.recall_handle.take(),
        };
        let end = later.first().copied().unwrap_or(appended.end);
        Stored {
            response,
            position: LogPosition { epoch: appended.epoch, begin: offsets[0], end },
            is_retry: self.is_retry,
            added_keys: std::mem::take(&mut self.encoded.added_keys),
        }
    }

    /// The response for the first messages of the send, of which the log has these copies, and their number.
    fn found(&mut self, replica: &Replica, epoch: Epoch, copies: &[LogSlice]) -> Option<(Stored, usize)> {
        let copies: Vec<_> = copies.iter().map_while(|bytes| Record::decode(bytes).ok()).collect();
        let first = copies.first()?;
        let real_queue =
            properties::get(first.properties, properties::REAL_QUEUE_ID).and_then(|text| text.parse().ok());
        let response = Accepted {
            offset_ids: joined(copies.iter().map(Record::offset_message_id)),
            queue_id: real_queue.filter(|_| first.topic != self.topic).unwrap_or(first.queue_id),
            queue_offset: first.queue_offset,
            unique_key: self.encoded.unique_key.take(),
            recall_handle: timers::recall_handle(first.topic, first.properties, &replica.config.broker_name),
        };
        let end = copies.iter().map(LogOffset::behind).max()?.get();
        let position = LogPosition { epoch, begin: first.physical_offset, end };
        Some((Stored { response, position, is_retry: self.is_retry, added_keys: Vec::new() }, copies.len()))
    }
}

type Outcomes = PerSend<Result<Stored, OperationError>>;

/// Why sends were not stored together.
enum Failure {
    Refused(OperationError),
    /// One of them is illegal, is beyond a limit, or may be a retry.
    Differ,
}

/// Stores the sends, whose messages follow each other in `messages`.
pub(super) fn store(sends: &Sends, mastership: &Mastership, ready: &mut [Ready], messages: &mut [Message]) -> Outcomes {
    match store_together(sends, mastership, ready, messages) {
        Ok(outcomes) => outcomes,
        Err(Failure::Refused(refusal)) => ready.iter().map(|_| Err(refusal.clone())).collect(),
        Err(Failure::Differ) => {
            let (mut outcomes, mut rest) = (Outcomes::new(), messages);
            for send in ready.chunks_mut(1) {
                let own = rest.split_off_mut(..send[0].encoded.count).expect("each send has its messages");
                outcomes.extend(store(sends, mastership, send, own));
                if matches!(outcomes.last(), Some(Err(OperationError::NotMaster(_)))) {
                    break;
                }
            }
            outcomes
        }
    }
}

/// Makes one append. Only a single send can leave out messages that the log has already.
fn store_together(
    sends: &Sends,
    mastership: &Mastership,
    ready: &mut [Ready],
    messages: &mut [Message],
) -> Result<Outcomes, Failure> {
    let replica = &sends.replica;
    let is_single = ready.len() == 1;
    let failure = |error| match error {
        PutError::Illegal(_) if !is_single => Failure::Differ,
        error => Failure::Refused(refusal(replica, error)),
    };
    let (mut lookup, mut found) = (None, None);
    if ready.iter().any(|send| send.evidence.is_any()) {
        if !is_single && ready.iter().any(|send| send.evidence.is_marked()) {
            return Err(Failure::Differ);
        }
        // Ask this first: within one epoch the log of a master is not truncated.
        mastership.writer.check_open().map_err(failure)?;
        let fingerprints: SmallVec<_, USUAL_MESSAGES> =
            messages.iter().map(|message| replica.log.fingerprint(message)).collect();
        let recent = replica.log.recent_messages(replica.config.deduplication_window_messages);
        if let [send] = ready {
            let copies = first_copies(sends, &recent, messages, &fingerprints, send.evidence, send.encoded.has_queue);
            found = send.found(replica, mastership.epoch, &copies.map_err(Failure::Refused)?);
        } else if messages.iter().zip(&fingerprints).any(|(it, key)| recent.copies(it, *key).next().is_some())
            || retry_each_other(ready, &fingerprints)
        {
            return Err(Failure::Differ);
        }
        lookup = Some((recent, fingerprints));
    }
    let known = found.as_ref().map_or(0, |(_, count)| *count);
    let new = &mut messages[known..];
    if let Some((stored, _)) = found.take_if(|_| new.is_empty()) {
        return Ok(Outcomes::from([Ok(stored)]));
    }
    if let Some((beginning, _)) = &found {
        // A batch keeps its order only within one queue.
        new.iter_mut().for_each(|message| message.queue_id = beginning.response.queue_id);
        ready[0].encoded.count = new.len();
    } else {
        // After the lookup, because a limit must not refuse a send of which anything is stored.
        let refusal = |refusal| if is_single { Failure::Refused(refusal) } else { Failure::Differ };
        check_limits(sends, ready, new).map_err(refusal)?;
    }
    // After the lookup, because a retry gets the response of its first copy also when its queue has changed since.
    let layouts = ready.iter().any(|send| send.layout.is_some()).then(|| sends.topics.lock_layouts());
    if layouts.is_some() && !ready.iter().all(|send| send.has_present_layout(replica)) {
        return Err(if is_single { Failure::Refused(OperationError::OtherLayout) } else { Failure::Differ });
    }
    let appended = mastership.writer.append_unannounced(new).map_err(failure)?;
    drop(layouts);
    replica.quotas.sent_at.store(monotonic_ms(), Ordering::Relaxed);
    if let Some((recent, fingerprints)) = lookup {
        recent.add(&fingerprints[known..], &appended);
    }
    count(sends, ready, new, &appended);
    let mut first = 0;
    let stored = |send: &mut Ready| {
        let stored = send.appended(replica, &appended, first);
        first += send.encoded.count;
        Ok(match found.take() {
            Some((beginning, _)) => beginning.followed_by(stored),
            None => stored,
        })
    };
    Ok(ready.iter_mut().map(stored).collect())
}

/// Counts each send once, although it may come here again without the others.
fn check_limits(sends: &Sends, ready: &mut [Ready], mut messages: &[Message]) -> Result<(), OperationError> {
    for send in ready {
        let own = messages.split_off(..send.encoded.count).expect("each send has its messages");
        if let Some(topic) = &send.uncounted {
            sends.check_topic_limits(topic, own)?;
        }
        send.uncounted = None;
    }
    Ok(())
}

/// Whether a send with unique ids begins like an earlier one of these. Without such ids equal messages are all new,
/// because their connection still waits for the first response.
fn retry_each_other(ready: &[Ready], fingerprints: &[Fingerprint]) -> bool {
    let firsts = ready.iter().scan(0, |next, send| Some(std::mem::replace(next, *next + send.encoded.count)));
    let mut all = ready.iter().zip(firsts.clone()).filter(|(send, _)| send.evidence.has_unique_ids());
    all.any(|(_, own)| {
        firsts.clone().take_while(|first| *first < own).any(|first| fingerprints.get(first) == fingerprints.get(own))
    })
}

impl Stored {
    fn followed_by(mut self, rest: Stored) -> Stored {
        self.response.offset_ids = joined([self.response.offset_ids, rest.response.offset_ids]);
        self.position.end = rest.position.end;
        self
    }
}

/// Counts the appended messages, and notes the transactions that they begin.
fn count(sends: &Sends, ready: &[Ready], messages: &[Message], appended: &Appended) {
    let mut first = 0;
    for of_topic in ready.chunk_by(|one, next| one.topic == next.topic && one.encoded.is_half == next.encoded.is_half) {
        let begin = first;
        for send in of_topic {
            let own = &messages[first..first + send.encoded.count];
            // A message that waits in a system topic counts for its own topic when it is delivered, as in RocketMQ.
            sends.replica.statistics.put(&own[0].topic, own.len(), own.iter().map(|it| it.body.len()).sum());
            if send.encoded.is_half {
                sends.transactions.on_prepared(
                    appended.epoch,
                    appended.queue_offsets[first],
                    LogOffset::new(appended.offsets[first]),
                );
            }
            first += own.len();
        }
        // A half message counts for its own topic when it is committed.
        let topic = if of_topic[0].encoded.is_half { TRANS_HALF_TOPIC } else { &of_topic[0].topic };
        sends.replica.metrics.put(topic, &messages[begin..first]);
    }
}

pub(super) fn refusal(replica: &Replica, error: PutError) -> OperationError {
    match error {
        PutError::Closed(_) => OperationError::NotMaster(format!("service not available now: {error}")),
        PutError::NotWritable(_) => OperationError::Unavailable(format!("service not available now: {error}")),
        // Clients try another broker after this. Appends work again as soon as the disk has room.
        PutError::DiskFull(_) => {
            let lagging =
                replica.disk_use.lagging_groups.load().first().map(|group| format!("; {group}: {}", group.cure()));
            let why = format!("It may be caused by disk full: {error}{}", lagging.unwrap_or_default());
            OperationError::Unavailable(format!("service not available now. {why}"))
        }
        PutError::Illegal(why) => OperationError::IllegalMessage(format!("the message is illegal: {why}")),
    }
}

fn joined(ids: impl IntoIterator<Item = String>) -> String {
    ids.into_iter().reduce(|all, id| all + "," + &id).unwrap_or_default()
}
