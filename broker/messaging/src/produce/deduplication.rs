//! Stores a send once if it is a repeat, and never drops one that may be new. [`Evidence`] says what decides.
//!
//! A repeat gets the position of the first copy, and waits for its confirmation as the first send did (S3).

use super::SendRequest;
use crate::broker::Broker;
use crate::config::Config;
use crate::mastership::Mastership;
use crate::waiting::timers;
use catalog::attributes;
use node::clock::wall_ms;
use proto::Offset;
use proto::body::TopicConfig;
use proto::message::{Message, Record};
use proto::properties;
use proto::timer::RecallHandle;
use proto::topic::{TRANS_HALF_TOPIC, group_of};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use store::{Fingerprint, LogSlice, RecentMessages};
use tokio_util::sync::CancellationToken;

/// How often a replica reads what its table lacks.
const INTERVAL: Duration = Duration::from_millis(500);
/// RocketMQ's clients wait so many milliseconds for the answer to a send.
const CLIENT_TIMEOUT_MS: i64 = 3_000;
const MOST_ANSWERED: usize = 65_536;

/// Why a message that equals a stored one may be taken for its repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// Its id was made for one call of its producer.
    UniqueIds,
    /// `deduplicateSends` says that ids are unique. Yet a remoting client keeps the id of an object that is sent again
    /// on purpose, so the log and the connection have to agree.
    Setting,
}

impl Evidence {
    /// `None` if each send is stored.
    pub(super) fn of(config: &Config, topic: &TopicConfig, has_unique_ids: bool) -> Option<Evidence> {
        let is_allowed = attributes::deduplicates(topic) != Some(false) && group_of(&topic.topic_name).is_none();
        match has_unique_ids {
            true => is_allowed.then_some(Evidence::UniqueIds),
            false => deduplicates(config, topic).then_some(Evidence::Setting),
        }
    }
}

/// Whether `deduplicateSends` holds for this topic. Operators send the same message to a group's topics on purpose.
pub fn deduplicates(config: &Config, topic: &TopicConfig) -> bool {
    attributes::deduplicates(topic).unwrap_or(config.deduplicate_sends) && group_of(&topic.topic_name).is_none()
}

/// By a first copy's place in the log: the connection whose repeat has got its answer last.
#[derive(Debug, Default)]
pub(crate) struct AnsweredRepeats(BTreeMap<Offset, SocketAddr>);

impl AnsweredRepeats {
    /// Whether a send from `sender` repeats `first`. A client repeats only what it has no answer to. So a connection
    /// that has got the answer, or still waits for it in time, sends a new message.
    fn takes_for_repeat(&mut self, first: &Record<'_>, sender: SocketAddr, is_overdue: bool) -> bool {
        let has_answer = first.born_host == sender || self.0.insert(first.physical_offset, sender) == Some(sender);
        if self.0.len() > MOST_ANSWERED {
            self.0.pop_first();
        }
        !has_answer || is_overdue
    }
}

/// The first copies of as many messages as repeat one, from the first on. A failover may leave only the beginning of a
/// batch.
pub(super) fn first_copies(
    broker: &Broker,
    recent: &RecentMessages<'_>,
    messages: &[Message],
    fingerprints: &[Fingerprint],
    evidence: Evidence,
) -> Vec<LogSlice> {
    // After a rollback or a recall an application may begin anew with the same message.
    let counts = |first: Record<'_>| match first.topic {
        TRANS_HALF_TOPIC => broker.mastership().is_some_and(|it| it.transactions.is_open(first.queue_offset)),
        _ => recall_of(&broker.config, broker.store_host, &first)
            .is_none_or(|it| recent.copies(&it, broker.store.fingerprint(&it)).next().is_none()),
    };
    let is_repeat = |message: &Message, first: Record<'_>| {
        let is_confirmed = first.physical_offset < broker.store.confirm_offset();
        let is_overdue = !is_confirmed && wall_ms() - first.store_timestamp >= CLIENT_TIMEOUT_MS;
        broker.answered_repeats.lock().takes_for_repeat(&first, message.born_host, is_overdue)
    };
    let first_copy = |(message, fingerprint): (&Message, &Fingerprint)| {
        let mut copies = recent.copies(message, *fingerprint).filter(|it| Record::decode(it).is_ok_and(counts));
        copies.next().filter(|first| match evidence {
            Evidence::UniqueIds => true,
            // Two copies show that this application sends equal messages on purpose.
            Evidence::Setting => {
                copies.next().is_none() && Record::decode(first).is_ok_and(|it| is_repeat(message, it))
            }
        })
    };
    messages.iter().zip(fingerprints).map_while(first_copy).collect()
}

/// The message that would recall this one.
fn recall_of(config: &Config, store_host: SocketAddr, timer: &Record<'_>) -> Option<Message> {
    let handle = timers::recall_handle(timer.topic, timer.properties, &config.broker_name)?;
    Some(timers::recall(&RecallHandle::decode(&handle)?, store_host, store_host, 0))
}

/// The mastership that has to learn which transactions are open, before it can tell whether this send is a repeat.
pub(super) fn awaited_mastership(broker: &Broker, topic: &TopicConfig, send: &SendRequest) -> Option<Arc<Mastership>> {
    let is_prepared = || properties::get(&send.properties, properties::TRANSACTION_PREPARED).is_some();
    (Evidence::of(&broker.live(), topic, send.has_unique_ids).is_some() && is_prepared())
        .then(|| broker.mastership())?
        .filter(|it| !it.transactions.is_complete())
}

/// Keeps this replica ready to recognize repeats, in any role.
pub(crate) async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    loop {
        // Dispatch continues only a table that has caught up, and the log grows during a long read.
        for _ in 0..2 {
            drop(broker.store.recent_messages(broker.config.deduplication_window_messages));
        }
        if stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_none() {
            return;
        }
    }
}
