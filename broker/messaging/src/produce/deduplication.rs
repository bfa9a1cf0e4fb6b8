//! Stores a send once, however often its client repeats it (`deduplicateSends`).
//!
//! A repeat gets the position of the first copy, and waits for its confirmation as the first send did (S3).

use crate::broker::Broker;
use crate::config::Config;
use crate::mastership::Mastership;
use crate::waiting::timers;
use catalog::attributes;
use proto::body::TopicConfig;
use proto::message::{Message, Record};
use proto::properties;
use proto::timer::RecallHandle;
use proto::topic::{TRANS_HALF_TOPIC, group_of};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use store::{Fingerprint, LogSlice, RecentMessages};
use tokio_util::sync::CancellationToken;

/// How often a replica looks whether any topic wants this, and reads what its table lacks.
const INTERVAL: Duration = Duration::from_millis(500);

/// Whether repeats are recognized in this topic. Operators send the same message to a group's topics on purpose.
pub fn deduplicates(config: &Config, topic: &TopicConfig) -> bool {
    attributes::deduplicates(topic).unwrap_or(config.deduplicate_sends) && group_of(&topic.topic_name).is_none()
}

/// The first copies of as many messages as repeat one, from the first on. A failover may leave only the beginning of a
/// batch.
pub(super) fn first_copies(
    broker: &Broker,
    recent: &RecentMessages<'_>,
    messages: &[Message],
    fingerprints: &[Fingerprint],
) -> Vec<LogSlice> {
    // After a rollback or a recall an application may begin anew with the same message.
    let counts = |first: Record<'_>| match first.topic {
        TRANS_HALF_TOPIC => broker.mastership().is_some_and(|it| it.transactions.is_open(first.queue_offset)),
        _ => recall_of(&broker.config, broker.store_host, &first)
            .is_none_or(|it| recent.first_copy(&it, broker.store.fingerprint(&it), |_| true).is_none()),
    };
    messages
        .iter()
        .zip(fingerprints)
        .map_while(|(it, fingerprint)| recent.first_copy(it, *fingerprint, counts))
        .collect()
}

/// The message that would recall this one.
fn recall_of(config: &Config, store_host: SocketAddr, timer: &Record<'_>) -> Option<Message> {
    let handle = timers::recall_handle(timer.topic, timer.properties, &config.broker_name)?;
    Some(timers::recall(&RecallHandle::decode(&handle)?, store_host, store_host, 0))
}

/// The mastership that has to learn which transactions are open, before it can tell whether this send is a repeat.
pub(super) fn awaited_mastership(broker: &Broker, topic: &TopicConfig, given: &str) -> Option<Arc<Mastership>> {
    let is_prepared = || properties::get(given, properties::TRANSACTION_PREPARED).is_some();
    (deduplicates(&broker.live(), topic) && is_prepared())
        .then(|| broker.mastership())?
        .filter(|it| !it.transactions.is_complete())
}

/// Keeps this replica ready to recognize repeats, in any role.
pub(crate) async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    let (mut checked, mut is_wanted) = (None, false);
    loop {
        let settings = Arc::clone(&broker.catalog.settings());
        let version = (settings.topics.version, broker.live().deduplicate_sends);
        if checked.replace(version) != Some(version) {
            is_wanted = settings.topics.iter().any(|it| deduplicates(&broker.live(), it));
        }
        if is_wanted {
            // Dispatch continues only a table that has caught up, and the log grows during a long read.
            for _ in 0..2 {
                drop(broker.store.recent_messages(broker.config.deduplication_window_messages));
            }
        } else {
            broker.store.forget_recent_messages();
        }
        if stop.run_until_cancelled(tokio::time::sleep(INTERVAL)).await.is_none() {
            return;
        }
    }
}
