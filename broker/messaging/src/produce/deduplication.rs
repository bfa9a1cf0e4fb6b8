//! Stores a send once, however often its client repeats it (`deduplicateSends`).
//!
//! A repeat gets the position of the first copy, and waits for its confirmation as the first send did (S3).

use crate::broker::Broker;
use crate::catalog::attributes;
use proto::body::TopicConfig;
use proto::message::{Message, Record};
use proto::topic::{TRANS_HALF_TOPIC, group_of};
use std::sync::Arc;
use std::time::Duration;
use store::{LogSlice, RecentMessages};
use tokio_util::sync::CancellationToken;

/// How often a replica reads its new messages. The first send to a new master reads the rest.
const READ_INTERVAL: Duration = Duration::from_millis(20);
/// How often it looks whether any topic wants that.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Whether repeats are recognized in this topic. Operators send the same message to a group's topics on purpose.
pub(super) fn applies(broker: &Broker, topic: &TopicConfig) -> bool {
    attributes::deduplicates(topic).unwrap_or(broker.live().deduplicate_sends) && group_of(&topic.topic_name).is_none()
}

/// The first copies of as many messages as repeat one, from the first on. A failover may leave only the beginning of a
/// batch.
pub(super) fn first_copies(broker: &Broker, recent: &RecentMessages<'_>, messages: &[Message]) -> Vec<LogSlice> {
    // After a rollback an application may begin a new transaction with the same message.
    let has_ended = |it: Record<'_>| {
        it.topic == TRANS_HALF_TOPIC
            && broker.mastership().is_some_and(|now| now.transactions.has_ended(it.queue_offset))
    };
    messages
        .iter()
        .map_while(|it| recent.first_copy(it).filter(|it| !Record::decode(it).is_ok_and(has_ended)))
        .collect()
}

/// Keeps this replica ready to recognize repeats, in any role.
pub async fn run(broker: Arc<Broker>, stop: CancellationToken) {
    let (mut checked, mut is_wanted) = (None, false);
    loop {
        let settings = Arc::clone(&broker.metadata.settings());
        let version = (settings.topics.version, broker.live().deduplicate_sends);
        if checked.replace(version) != Some(version) {
            is_wanted = settings.topics.iter().any(|it| applies(&broker, it));
        }
        if is_wanted {
            drop(broker.store.recent_messages(broker.config.deduplication_window_messages));
        } else {
            broker.store.forget_recent_messages();
        }
        let pause = if is_wanted { READ_INTERVAL } else { CHECK_INTERVAL };
        if stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
            return;
        }
    }
}
