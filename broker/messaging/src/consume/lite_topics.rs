//! Which client reads which lite topics ([`proto::light_queue`]). Pure.
//!
//! RocketMQ's proxy subscribes its clients, and pops for them. It regularly repeats which lite topics a client reads.
//! So a new master learns that, too.

use crate::limit::Limit;
use crate::waiting::pop::table::GroupQueue;
use crate::waiting::pop::waiting_pops::ANY_QUEUE;
use proto::Millis;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The attribute of a group that names the parent of the lite topics that it reads.
pub const BOUND_TO: &str = "lite.bind.topic";
/// A client reads nothing any more when it has been silent for so long.
const LIFETIME_MS: Millis = 180_000;
/// How often silent clients are looked for.
const EXPIRY_INTERVAL_MS: Millis = 10_000;
/// Lite topics that one client may read.
pub(super) const MOST_OF_CLIENT: Limit<usize> = Limit { usual: 2_000, small: 3 };
/// Lite topics of all clients.
const MOST: Limit<usize> = Limit { usual: 100_000, small: 5 };

/// A client, as a consumer of one group.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LiteClient {
    pub id: Arc<str>,
    pub group: Arc<str>,
    /// The parent of its lite topics.
    pub topic: Arc<str>,
}

impl LiteClient {
    /// What a pop of this client waits for. No topic has such a name.
    pub fn awaited(&self) -> GroupQueue {
        let topic = format!("{}@{}", self.topic, self.id).into();
        GroupQueue { topic, group: self.group.clone(), queue_id: ANY_QUEUE }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many lite topics: a client may read {}, and all clients of a broker {}", MOST_OF_CLIENT.get(), MOST.get())]
pub struct TooManyLiteTopics;

#[derive(Debug, Default)]
struct Subscribed {
    /// The light queues that stand for the lite topics.
    queues: BTreeSet<Arc<str>>,
    renewed: Millis,
}

#[derive(Debug, Default)]
pub struct LiteSubscriptions {
    clients: BTreeMap<LiteClient, Subscribed>,
    /// The number of all queues.
    count: usize,
    expired: Millis,
}

impl LiteSubscriptions {
    /// Replaces what a client reads by what `change` makes of it.
    pub fn change(
        &mut self,
        now: Millis,
        client: LiteClient,
        change: impl FnOnce(&mut BTreeSet<Arc<str>>),
    ) -> Result<(), TooManyLiteTopics> {
        self.expire(now);
        let before = self.clients.get(&client).map(|it| it.queues.clone()).unwrap_or_default();
        let mut queues = before.clone();
        change(&mut queues);
        let count = self.count - before.len() + queues.len();
        if queues.len() > before.len() && (queues.len() > MOST_OF_CLIENT.get() || count > MOST.get()) {
            return Err(TooManyLiteTopics);
        }
        self.count = count;
        if queues.is_empty() {
            self.clients.remove(&client);
        } else {
            self.clients.insert(client, Subscribed { queues, renewed: now });
        }
        Ok(())
    }

    /// The light queues that a client reads. The question shows that the client is alive.
    pub fn queues(&mut self, now: Millis, client: &LiteClient) -> Vec<Arc<str>> {
        let Some(subscribed) = self.clients.get_mut(client) else { return Vec::new() };
        subscribed.renewed = now;
        subscribed.queues.iter().cloned().collect()
    }

    /// The light queues that any client reads.
    pub fn all_queues(&mut self, now: Millis) -> BTreeSet<Arc<str>> {
        self.expire(now);
        self.clients.values().flat_map(|it| it.queues.iter().cloned()).collect()
    }

    fn expire(&mut self, now: Millis) {
        if now.saturating_sub(self.expired) < EXPIRY_INTERVAL_MS {
            return;
        }
        self.expired = now;
        self.clients.retain(|_, it| now.saturating_sub(it.renewed) < LIFETIME_MS);
        self.count = self.clients.values().map(|it| it.queues.len()).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(id: &str) -> LiteClient {
        LiteClient { id: id.into(), group: "G".into(), topic: "T".into() }
    }

    fn add(names: &[&str]) -> impl FnOnce(&mut BTreeSet<Arc<str>>) {
        move |queues: &mut BTreeSet<Arc<str>>| queues.extend(names.iter().map(|it| Arc::<str>::from(*it)))
    }

    #[test]
    fn a_client_reads_what_it_has_subscribed_to_until_it_is_silent() {
        let mut all = LiteSubscriptions::default();
        all.change(0, client("a"), add(&["x", "y"])).expect("room");
        all.change(0, client("b"), add(&["x"])).expect("room");
        all.change(0, client("a"), |it| it.retain(|queue| **queue != *"x")).expect("room");
        assert_eq!(all.queues(170_000, &client("a")), [Arc::<str>::from("y")]);
        all.change(190_000, client("c"), add(&["z"])).expect("room");
        assert_eq!((all.queues(190_000, &client("a")).len(), all.queues(190_000, &client("b")).len()), (1, 0));
        all.change(190_000, client("a"), BTreeSet::clear).expect("room");
        assert_eq!((all.clients.len(), all.count), (1, 1));
    }

    #[test]
    fn neither_one_client_nor_all_read_too_many() {
        let mut all = LiteSubscriptions::default();
        assert_eq!(all.change(0, client("a"), add(&["1", "2", "3", "4"])), Err(TooManyLiteTopics));
        all.change(0, client("a"), add(&["1", "2", "3"])).expect("room");
        assert_eq!(all.change(0, client("b"), add(&["1", "2", "3"])), Err(TooManyLiteTopics));
        all.change(0, client("b"), add(&["1", "2"])).expect("room");
        all.change(0, client("a"), |it| it.retain(|queue| **queue != *"1")).expect("fewer are always allowed");
        assert_eq!(all.count, 4);
    }
}
