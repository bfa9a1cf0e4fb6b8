//! Stores a send once if it is a retry, and never drops one that may be new. [`Evidence`] says what decides.
//!
//! Whoever retries a send, only the master looks it up, among the recent messages of its log ([`first_copies`]). A
//! retry gets the position of the first copy, and waits for its confirmation as the first send did (S3).

pub(crate) mod responses;

use crate::Sends;
use crate::send::SendRequest;
use catalog::attributes;
use config::Config;
use config::error::OperationError;
use node::clock::wall_ms;
use proto::body::TopicConfig;
use proto::forward::{LogPosition, Repeat};
use proto::message::{Message, Record};
use proto::timer::RecallHandle;
use proto::topic::{TRANS_HALF_TOPIC, group_of};
use proto::{Millis, properties};
use queues::{Fingerprint, LogOffset, LogSlice, RecentMessages, Replica};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// How often a replica reads what its table lacks.
const INTERVAL: Duration = Duration::from_millis(500);
/// RocketMQ's clients wait so many milliseconds for the response to a send.
const CLIENT_TIMEOUT_MS: i64 = 3_000;
/// Allows for coarse clocks, and for a retry's way from its relay.
const AGE_MARGIN_MS: Millis = 250;

/// Why a message that equals a stored one may be taken for its retry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence {
    /// A relay has lost the response to this very request, so the first copy has the same time of birth.
    mark: Option<Repeat>,
    ids: Ids,
}

/// What a message's id says about a retry of its client, which has another time of birth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ids {
    /// The id was made for one call of its producer.
    Unique,
    /// `deduplicateSends` says that ids are unique. Yet a remoting client keeps the id of an object that is sent again
    /// on purpose, so the log and the connection have to agree.
    SaidToBeUnique,
    SayNothing,
}

impl Evidence {
    pub(crate) fn of(config: &Config, topic: &TopicConfig, send: &SendRequest) -> Evidence {
        let is_allowed = || attributes::deduplicates(topic) != Some(false) && group_of(&topic.topic_name).is_none();
        let ids = match send.has_unique_ids {
            true if is_allowed() => Ids::Unique,
            false if deduplicates(config, topic) => Ids::SaidToBeUnique,
            _ => Ids::SayNothing,
        };
        Evidence { mark: send.repeat, ids }
    }

    /// Whether the send has to be looked up.
    pub(crate) fn is_any(self) -> bool {
        self.mark.is_some() || self.ids != Ids::SayNothing
    }

    /// Whether a relay retries the send.
    pub(crate) fn is_marked(self) -> bool {
        self.mark.is_some()
    }

    /// Whether an equal message is a copy, even if it has come just before on the same connection.
    pub(crate) fn has_unique_ids(self) -> bool {
        self.ids == Ids::Unique
    }
}

impl Sends {
    /// Notes that a stored send gets no success, so that its client may retry on the same connection.
    pub fn expect_retry(&self, sender: SocketAddr, stored: LogPosition) {
        self.retry_responses.lock().note_failure(sender, LogOffset::new(stored.begin)..LogOffset::new(stored.end));
    }

    /// Keeps this replica ready to recognize retries, in any role.
    pub(crate) async fn follow_log(&self, stop: CancellationToken) {
        loop {
            // Dispatch continues only a table that has caught up, and the log grows during a long read.
            for _ in 0..2 {
                drop(self.replica.log.recent_messages(self.replica.config.deduplication_window_messages));
            }
            if stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_none() {
                return;
            }
        }
    }
}

/// Whether `deduplicateSends` holds for this topic. Operators send the same message to a group's topics on purpose.
pub fn deduplicates(config: &Config, topic: &TopicConfig) -> bool {
    attributes::deduplicates(topic).unwrap_or(config.deduplicate_sends) && group_of(&topic.topic_name).is_none()
}

/// The first copies of as many messages of a send as have one, from the first on. A failover may leave only the
/// beginning of a batch. With `has_queue` each attempt of a relay has gone to the same queue.
pub(crate) fn first_copies(
    sends: &Sends,
    recent: &RecentMessages<'_>,
    messages: &[Message],
    fingerprints: &[Fingerprint],
    evidence: Evidence,
    has_queue: bool,
) -> Result<Vec<LogSlice>, OperationError> {
    let replica = &sends.replica;
    if let Some(mark) = evidence.mark {
        let copies = copies_by_mark(replica, recent, messages, fingerprints, mark, has_queue);
        if copies.is_empty() && !recent.reaches_back(mark.age.saturating_add(AGE_MARGIN_MS)) {
            let why = "the send is older than the last deduplicationWindowMessages messages, and cannot be looked up";
            return Err(OperationError::Unavailable(why.into()));
        }
        replica.metrics.looked_up(!copies.is_empty());
        if !copies.is_empty() {
            return Ok(copies);
        }
    }
    let copies = copies_by_ids(sends, recent, messages, fingerprints, evidence.ids);
    replica.metrics.repeats.inc_by(copies.len() as u64);
    Ok(copies)
}

/// *Identical sends* are those of one connection and one millisecond whose messages are
/// [alike](proto::message::Identity). They are stored in their order, so a message's copy is the one behind those of
/// the earlier identical sends.
fn copies_by_mark(
    replica: &Replica,
    recent: &RecentMessages<'_>,
    messages: &[Message],
    fingerprints: &[Fingerprint],
    mark: Repeat,
    has_queue: bool,
) -> Vec<LogSlice> {
    // A deposed master has not counted identical sends, but it knows where it has appended. What lies there is the
    // send's own as far as the next epoch has kept it, and other attempts lie behind.
    let (own_part, others_from) =
        mark.first_append.map_or((LogOffset::ZERO..LogOffset::ZERO, LogOffset::ZERO), |first| {
            let kept_to = replica.end_of_epoch(first.epoch).unwrap_or(LogOffset::MAX);
            (LogOffset::new(first.begin)..LogOffset::new(first.end).min(kept_to), kept_to)
        });
    // A batch may have one message several times.
    let mut in_send = BTreeMap::<Fingerprint, usize>::new();
    fingerprints.iter().for_each(|fingerprint| *in_send.entry(*fingerprint).or_default() += 1);
    let mut seen = BTreeMap::<Fingerprint, usize>::new();
    let copy = |(message, fingerprint): (&Message, &Fingerprint)| {
        let index = *seen.entry(*fingerprint).and_modify(|count| *count += 1).or_default();
        let slices = recent.twins(message, *fingerprint);
        let mut identical: Vec<_> =
            slices.iter().filter_map(|slice| Some((Record::decode(slice).ok()?, slice))).collect();
        // The delivery of a timer is no further identical send.
        let stored_in = identical.first()?.0.topic;
        identical.retain(|(record, _)| record.topic == stored_in);
        let own = identical.iter().filter(|(record, _)| own_part.contains(&LogOffset::of(record))).nth(index);
        let mut others = identical.iter().filter(|(record, _)| LogOffset::of(record) >= others_from);
        let (record, slice) = own.or_else(|| others.nth(mark.earlier_twins as usize * in_send[fingerprint] + index))?;
        let is_in_other_queue = has_queue && *message.topic == *record.topic && message.queue_id != record.queue_id;
        (!is_in_other_queue).then(|| LogSlice::clone(slice))
    };
    messages.iter().zip(fingerprints).map_while(copy).collect()
}

fn copies_by_ids(
    sends: &Sends,
    recent: &RecentMessages<'_>,
    messages: &[Message],
    fingerprints: &[Fingerprint],
    ids: Ids,
) -> Vec<LogSlice> {
    let replica = &sends.replica;
    // After a rollback or a recall an application may begin anew with the same message.
    let counts = |first: Record<'_>| match first.topic {
        TRANS_HALF_TOPIC => sends.transactions.is_open(first.queue_offset),
        _ => recall_of(&replica.config, replica.store_host, &first)
            .is_none_or(|recall| recent.copies(&recall, replica.log.fingerprint(&recall)).next().is_none()),
    };
    let is_retry = |message: &Message, first: Record<'_>| {
        let is_confirmed = LogOffset::of(&first) < replica.log.confirmed_to();
        let is_overdue = !is_confirmed && wall_ms() - first.store_timestamp >= CLIENT_TIMEOUT_MS;
        sends.retry_responses.lock().takes_for_retry(&first, message.born_host, is_overdue)
    };
    let first_copy = |(message, fingerprint): (&Message, &Fingerprint)| {
        let mut copies = recent.copies(message, *fingerprint).filter(|bytes| Record::decode(bytes).is_ok_and(counts));
        copies.next().filter(|first| match ids {
            Ids::SayNothing => false,
            Ids::Unique => true,
            // Two copies show that this application sends equal messages on purpose.
            Ids::SaidToBeUnique => {
                copies.next().is_none() && Record::decode(first).is_ok_and(|first| is_retry(message, first))
            }
        })
    };
    messages.iter().zip(fingerprints).map_while(first_copy).collect()
}

/// The message that would recall this one.
fn recall_of(config: &Config, store_host: SocketAddr, timer: &Record<'_>) -> Option<Message> {
    let handle = timers::recall_handle(timer.topic, timer.properties, &config.broker_name)?;
    Some(timers::recall_message(&RecallHandle::decode(&handle)?, store_host, store_host, 0))
}

/// Whether the master has yet to learn which transactions are open, before it can tell whether this send is a retry.
pub(crate) fn awaits_transactions(sends: &Sends, topic: &TopicConfig, send: &SendRequest) -> bool {
    let is_prepared = || properties::get(&send.properties, properties::TRANSACTION_PREPARED).is_some();
    Evidence::of(&sends.replica.live(), topic, send).ids != Ids::SayNothing
        && is_prepared()
        && !sends.transactions.is_loaded()
}
