//! Deletes lite topics that have got no message for their parent's `lite.topic.expiration`, whether read or not.
//!
//! A master counts only the time for which it has itself seen a queue stand still, on the monotonic clock. So no wrong
//! wall clock deletes anything, and the count begins anew with each mastership.

use crate::deletions::DeletionError;
use crate::{Broker, Limit, deletions};
use catalog::attributes::lite_expiration;
use node::clock::monotonic_ms;
use proto::{Millis, light_queue};
use std::collections::BTreeMap;
use std::sync::Arc;

const MINUTE: Limit<Millis> = Limit { usual: 60_000, small: 10 };
/// A shorter expiration counts as this one, as with RocketMQ's default `minLiteTTl`.
const LEAST_MINUTES: i32 = 15;
/// Lite topics in one deletion. For each, the store reads again what was appended since the deletion began.
const BATCH: usize = 16;

#[derive(Default)]
pub struct LiteExpiry {
    /// Identifies the mastership that has seen the queues.
    promoted_ms: Option<i64>,
    next_look: Millis,
    /// The end of each queue, and since when it is there.
    ends: BTreeMap<Arc<str>, (i64, Millis)>,
}

struct Watched {
    name: Arc<str>,
    end: i64,
    lifetime: Millis,
}

impl LiteExpiry {
    /// Call this regularly. It looks at the queues once a minute.
    pub async fn delete_idle(&mut self, broker: &Arc<Broker>) -> Result<(), DeletionError> {
        let (now, promoted_ms) = (monotonic_ms(), broker.replica.promoted_ms());
        if promoted_ms != self.promoted_ms {
            *self = LiteExpiry { promoted_ms, ..LiteExpiry::default() };
        }
        if now < self.next_look || !broker.config.serves_light_queues() || !broker.replica.has_caught_up() {
            return Ok(());
        }
        self.next_look = now + MINUTE.get();
        for batch in self.idle(now, watched(broker)).chunks(BATCH) {
            // Read before the queues: a message that they do not show yet is behind this offset, and stays.
            let below = broker.store.dispatched_offset();
            let unchanged = batch.iter().filter(|it| end(broker, &it.name) == Some(it.end));
            let names: Vec<_> = unchanged.map(|it| it.name.to_string()).collect();
            if !names.is_empty() && broker.replica.promoted_ms() == promoted_ms {
                tracing::info!(?names, "deleting idle lite topics (lite.topic.expiration)");
                deletions::delete_below(broker, names, below).await?;
            }
        }
        Ok(())
    }

    /// Notes the ends of the queues, and returns those that have stood still for their lifetime.
    fn idle(&mut self, now: Millis, mut queues: Vec<Watched>) -> Vec<Watched> {
        let before = std::mem::take(&mut self.ends);
        queues.retain(|queue| {
            let since = before.get(&queue.name).filter(|it| it.0 == queue.end).map_or(now, |it| it.1);
            self.ends.insert(queue.name.clone(), (queue.end, since));
            now - since >= queue.lifetime
        });
        queues
    }
}

fn watched(broker: &Broker) -> Vec<Watched> {
    let (settings, mut all) = (broker.catalog.settings().clone(), Vec::new());
    let topics = settings.topics.names().filter_map(|it| settings.topics.config(it));
    for parent in topics.filter(|it| light_queue::is_parent(it)) {
        let Some(minutes) = lite_expiration(parent) else { continue };
        let lifetime = minutes.max(LEAST_MINUTES) as Millis * MINUTE.get();
        let names = broker.queues.local_topics(&light_queue::wildcard(&parent.topic_name));
        all.extend(names.into_iter().filter_map(|name| Some(Watched { end: end(broker, &name)?, name, lifetime })));
    }
    all
}

/// `None` during another deletion, whose mark has to stay as it is.
fn end(broker: &Broker, queue: &str) -> Option<i64> {
    let (_, end) = broker.queues.get(queue, light_queue::QUEUE_ID).bounds()?;
    (!broker.catalog.settings().topics.is_being_deleted(queue)).then_some(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lifetime_begins_with_the_first_look_and_with_each_message() {
        let mut expiry = LiteExpiry::default();
        let look = |(now, end)| expiry.idle(now, vec![Watched { name: "a".into(), end, lifetime: 100 }]).len();
        assert_eq!([(500, 1), (599, 1), (600, 2), (699, 2), (700, 2)].map(look), [0, 0, 0, 0, 1]);
    }
}
