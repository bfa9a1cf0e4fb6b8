//! Which client reads which lite topics ([`proto::light_queue`]). Pure.
//!
//! A client regularly repeats which lite topics it reads. So a new master learns that, too.

use crate::Limit;
use crate::waiting_pops::ANY_QUEUE;
use config::error::OperationError;
use groups::GroupQueue;
use proto::Millis;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A client reads nothing any more when it has been silent for so long.
const LIFETIME_MS: Millis = 180_000;
/// How often silent clients are looked for.
const EXPIRY_INTERVAL_MS: Millis = 10_000;
/// Lite topics of all clients.
const MAX_SUBSCRIPTIONS: Limit<usize> = Limit { usual: 100_000, small: 5 };

/// A client, as a consumer of one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LiteClient {
    pub id: Arc<str>,
    pub group: Arc<str>,
    /// The parent of its lite topics.
    pub topic: Arc<str>,
}

impl LiteClient {
    /// What a pop of this client waits for. No topic has such a name.
    pub(crate) fn awaited(&self) -> GroupQueue {
        let topic = format!("{}@{}", self.topic, self.id).into();
        GroupQueue { topic, group: self.group.clone(), queue_id: ANY_QUEUE }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many lite topics: a client may read {quota}, and all clients of a broker {}", MAX_SUBSCRIPTIONS.get())]
pub struct TooManyLiteTopics {
    pub quota: usize,
}

impl From<TooManyLiteTopics> for OperationError {
    fn from(error: TooManyLiteTopics) -> OperationError {
        OperationError::TooManyLiteTopics(error.to_string())
    }
}

#[derive(Debug, Default)]
pub struct Subscribed {
    /// The light queues that stand for the lite topics.
    pub queues: BTreeSet<Arc<str>>,
    pub renewed: Millis,
}

#[derive(Debug, Default)]
pub struct LiteSubscriptions {
    clients: BTreeMap<LiteClient, Subscribed>,
    /// The same subscriptions, by queue.
    readers: BTreeSet<(Arc<str>, LiteClient)>,
    expired: Millis,
}

impl LiteSubscriptions {
    /// Replaces what a client reads by what `change` makes of it. Returns the queues that it has given up.
    pub fn change(
        &mut self,
        now: Millis,
        client: LiteClient,
        quota: usize,
        change: impl FnOnce(&mut BTreeSet<Arc<str>>),
    ) -> Result<Vec<Arc<str>>, TooManyLiteTopics> {
        self.expire(now);
        let before = self.clients.get(&client).map(|it| it.queues.clone()).unwrap_or_default();
        let mut queues = before.clone();
        change(&mut queues);
        let count = self.count() - before.len() + queues.len();
        if queues.len() > before.len() && (queues.len() > quota || count > MAX_SUBSCRIPTIONS.get()) {
            return Err(TooManyLiteTopics { quota });
        }
        let removed: Vec<_> = before.difference(&queues).cloned().collect();
        for queue in &removed {
            self.readers.remove(&(queue.clone(), client.clone()));
        }
        self.readers.extend(queues.difference(&before).map(|queue| (queue.clone(), client.clone())));
        if queues.is_empty() {
            self.clients.remove(&client);
        } else {
            self.clients.insert(client, Subscribed { queues, renewed: now });
        }
        Ok(removed)
    }

    /// The clients that read a queue, in all groups.
    pub fn readers(&self, queue: &Arc<str>) -> impl Iterator<Item = &LiteClient> {
        let from_first = self.readers.range((queue.clone(), LiteClient::default())..);
        from_first.take_while(move |reader| reader.0 == *queue).map(|it| &it.1)
    }

    /// The other clients of the group that read any of these queues.
    pub(crate) fn rivals(
        &mut self,
        now: Millis,
        client: &LiteClient,
        queues: &BTreeSet<Arc<str>>,
    ) -> Vec<(Arc<str>, LiteClient)> {
        self.expire(now);
        let readers = queues.iter().flat_map(|queue| self.readers(queue).map(move |reader| (queue, reader)));
        let rivals = readers.filter(|(_, it)| it.group == client.group && it.id != client.id);
        rivals.map(|(queue, it)| (queue.clone(), it.clone())).collect()
    }

    /// Takes a queue from a client.
    pub(crate) fn evict(&mut self, queue: &Arc<str>, client: &LiteClient) {
        self.readers.remove(&(queue.clone(), client.clone()));
        let Some(subscribed) = self.clients.get_mut(client) else { return };
        subscribed.queues.remove(queue);
        if subscribed.queues.is_empty() {
            self.clients.remove(client);
        }
    }

    pub fn clients(&self) -> &BTreeMap<LiteClient, Subscribed> {
        &self.clients
    }

    /// The subscriptions of all clients.
    pub fn count(&self) -> usize {
        self.readers.len()
    }

    /// The light queues that a client reads. The query shows that the client is alive.
    pub fn queues(&mut self, now: Millis, client: &LiteClient) -> Vec<Arc<str>> {
        let Some(subscribed) = self.clients.get_mut(client) else { return Vec::new() };
        subscribed.renewed = now;
        subscribed.queues.iter().cloned().collect()
    }

    /// The light queues that any client reads.
    pub(crate) fn all_queues(&mut self, now: Millis) -> BTreeSet<Arc<str>> {
        self.expire(now);
        self.clients.values().flat_map(|client| client.queues.iter().cloned()).collect()
    }

    /// Forgets silent clients.
    pub fn expire(&mut self, now: Millis) {
        if now.saturating_sub(self.expired) < EXPIRY_INTERVAL_MS {
            return;
        }
        self.expired = now;
        self.clients.retain(|_, it| now.saturating_sub(it.renewed) < LIFETIME_MS);
        self.readers.retain(|(_, client)| self.clients.contains_key(client));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(id: &str) -> LiteClient {
        LiteClient { id: id.into(), group: "G".into(), topic: "T".into() }
    }

    fn add(names: &[&str]) -> impl FnOnce(&mut BTreeSet<Arc<str>>) {
        move |queues: &mut BTreeSet<Arc<str>>| queues.extend(names.iter().map(|name| Arc::<str>::from(*name)))
    }

    #[test]
    fn a_client_reads_what_it_has_subscribed_to_until_it_is_silent() {
        let mut all = LiteSubscriptions::default();
        all.change(0, client("a"), 3, add(&["x", "y"])).expect("room");
        all.change(0, client("b"), 3, add(&["x"])).expect("room");
        all.change(0, client("a"), 3, |it| it.retain(|queue| **queue != *"x")).expect("room");
        assert_eq!(all.queues(170_000, &client("a")), [Arc::<str>::from("y")]);
        all.change(190_000, client("c"), 3, add(&["z"])).expect("room");
        assert_eq!((all.queues(190_000, &client("a")).len(), all.queues(190_000, &client("b")).len()), (1, 0));
        all.change(190_000, client("a"), 3, BTreeSet::clear).expect("room");
        assert_eq!((all.clients.len(), all.count()), (1, 1));
    }

    #[test]
    fn neither_one_client_nor_all_read_too_many() {
        let mut all = LiteSubscriptions::default();
        assert_eq!(all.change(0, client("a"), 3, add(&["1", "2", "3", "4"])), Err(TooManyLiteTopics { quota: 3 }));
        all.change(0, client("a"), 3, add(&["1", "2", "3"])).expect("room");
        assert_eq!(all.change(0, client("b"), 3, add(&["1", "2", "3"])), Err(TooManyLiteTopics { quota: 3 }));
        all.change(0, client("b"), 3, add(&["1", "2"])).expect("room");
        all.change(0, client("a"), 3, |it| it.retain(|queue| **queue != *"1")).expect("fewer are always allowed");
        assert_eq!(all.count(), 4);
    }
}
