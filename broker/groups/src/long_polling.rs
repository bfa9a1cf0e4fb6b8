//! Long polling: pulls that wait until their queue grows.
//!
//! A waiting pull registers under its queue, and [`LongPolling::grown`] wakes it when the queue has passed its offset.
//! Dropping the [`WaitingPull`] removes the entry. Only one pull waits for each connection, group and queue. The client
//! has given up the older ones, and each would get the same messages.
//!
//! Pulls are sorted by the offset that they wait for. So neither a new message nor a pull that ends has to visit the
//! others.

use parking_lot::Mutex;
use queues::Grown;
use std::collections::{self, BTreeMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

type Queue = (Arc<str>, i32);

/// Pulls that may wait on one connection. This is half of the responses that a connection may have under way, so that
/// its heartbeats are still read.
const MAX_PER_CONNECTION: usize = 8192;
/// Maximum wait of a pull. Clients give up after 30 s.
const MAX_WAIT: Duration = Duration::from_secs(30);

/// The reader that a pull belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PullSource {
    pub connection: u64,
    pub group: String,
    pub topic: Arc<str>,
    pub queue_id: i32,
}

#[derive(Default)]
pub struct LongPolling {
    table: Arc<Mutex<WaitingPulls>>,
    closed: CancellationToken,
}

/// The offset that the queue has to pass, and the pull's own number.
type WaitKey = (i64, u64);

#[derive(Default)]
#[expect(clippy::disallowed_types, reason = "only wakes follow their order, and the simulation sorts those")]
struct WaitingPulls {
    /// The waiting pulls of each queue. A queue without pulls has no entry.
    waiting: collections::HashMap<Queue, BTreeMap<WaitKey, oneshot::Sender<()>>>,
    /// How many pulls wait on each connection.
    of_connection: collections::HashMap<u64, usize>,
    /// The newest pull of each reader. Its sender is dropped when a newer one comes.
    newest: collections::HashMap<PullSource, (u64, oneshot::Sender<()>)>,
    next_id: u64,
}

/// A waiting pull. Dropping this removes the pull from its queue.
pub(crate) struct WaitingPull {
    table: Arc<Mutex<WaitingPulls>>,
    queue: Queue,
    key: WaitKey,
    woken: oneshot::Receiver<()>,
    was_woken: bool,
}

/// A reader's newest pull, as long as no newer one comes.
pub struct NewestPull {
    table: Arc<Mutex<WaitingPulls>>,
    reader: PullSource,
    id: u64,
    replaced: oneshot::Receiver<()>,
}

/// One of the pulls that may wait on a connection. Dropping it makes room for another.
pub struct PullPermit {
    table: Arc<Mutex<WaitingPulls>>,
    connection: u64,
}

/// How long a pull may wait that asks for `asked_ms` milliseconds: at most 30 s.
pub fn max_wait(asked_ms: i64) -> Duration {
    Duration::from_millis(asked_ms.max(0) as u64).min(MAX_WAIT)
}

impl LongPolling {
    /// Registers the reader's newest pull and ends the one that waits already.
    pub fn replace(&self, reader: PullSource) -> NewestPull {
        let (newer, replaced) = oneshot::channel();
        let mut table = self.table.lock();
        table.next_id += 1;
        let id = table.next_id;
        table.newest.insert(reader.clone(), (id, newer));
        NewestPull { table: self.table.clone(), reader, id, replaced }
    }

    /// Lets one more pull wait on a connection. `None` if too many wait there already.
    pub fn permit(&self, connection: u64) -> Option<PullPermit> {
        let mut table = self.table.lock();
        let taken = table.of_connection.entry(connection).or_default();
        let free = *taken < MAX_PER_CONNECTION;
        *taken += usize::from(free);
        free.then(|| PullPermit { table: self.table.clone(), connection })
    }

    /// Registers a pull that waits until the queue has passed `offset`. Read the queue again between this call and the
    /// wait, so that no growth is missed.
    pub(crate) fn wait_at(&self, topic: &Arc<str>, queue_id: i32, offset: i64) -> WaitingPull {
        let (wake, woken) = oneshot::channel();
        let queue = (topic.clone(), queue_id);
        let mut table = self.table.lock();
        table.next_id += 1;
        let key = (offset, table.next_id);
        table.waiting.entry(queue.clone()).or_default().insert(key, wake);
        WaitingPull { table: self.table.clone(), queue, key, woken, was_woken: false }
    }

    pub fn grown(&self, grown: &Grown) {
        let mut table = self.table.lock();
        let queue = (grown.topic.clone(), grown.queue_id);
        let Some(waiting) = table.waiting.get_mut(&queue) else { return };
        let still = waiting.split_off(&(grown.max_offset, 0));
        for wake in std::mem::replace(waiting, still).into_values() {
            // The pull may just have timed out.
            let _ = wake.send(());
        }
        if waiting.is_empty() {
            table.waiting.remove(&queue);
        }
    }

    /// Wakes the pulls of a queue, because a group is to read elsewhere in it.
    pub fn wake(&self, topic: &Arc<str>, queue_id: i32) {
        self.grown(&Grown { topic: topic.clone(), queue_id, max_offset: i64::MAX });
    }

    /// Wakes all pulls, because the role has changed, a group was moved, or the broker is stopping.
    pub fn wake_all(&self) {
        for wake in self.table.lock().waiting.drain().flat_map(|(_, it)| it.into_values()) {
            let _ = wake.send(());
        }
    }

    /// Ends all waiting pulls when the broker stops. Later pulls do not wait.
    pub fn close(&self) {
        self.closed.cancel();
        self.wake_all();
    }

    pub fn is_closed(&self) -> bool {
        self.closed.is_cancelled()
    }

    /// Returns when the broker has called [`LongPolling::close`].
    pub async fn closed(&self) {
        self.closed.cancelled().await;
    }

    pub fn count(&self) -> usize {
        self.table.lock().waiting.values().map(BTreeMap::len).sum()
    }
}

impl NewestPull {
    /// Ends when a newer pull of the reader has come.
    pub async fn replaced(&mut self) {
        // The sender is dropped, never used.
        let _ = (&mut self.replaced).await;
    }
}

impl Drop for NewestPull {
    fn drop(&mut self) {
        let mut table = self.table.lock();
        if table.newest.get(&self.reader).is_some_and(|newest| newest.0 == self.id) {
            table.newest.remove(&self.reader);
        }
    }
}

impl Drop for PullPermit {
    fn drop(&mut self) {
        let mut table = self.table.lock();
        if let Some(taken) = table.of_connection.get_mut(&self.connection) {
            *taken -= 1;
            if *taken == 0 {
                table.of_connection.remove(&self.connection);
            }
        }
    }
}

impl WaitingPull {
    pub(crate) async fn woken(&mut self) {
        // The sender is dropped only with this pull. If it were dropped earlier, that would mean the same.
        let _ = (&mut self.woken).await;
        self.was_woken = true;
    }

    /// Whether growth beyond `offset` will wake this pull.
    pub(crate) fn waits_for(&self, offset: i64) -> bool {
        !self.was_woken && self.key.0 == offset
    }
}

impl Drop for WaitingPull {
    fn drop(&mut self) {
        let mut table = self.table.lock();
        if let Some(waiting) = table.waiting.get_mut(&self.queue) {
            waiting.remove(&self.key);
            if waiting.is_empty() {
                table.waiting.remove(&self.queue);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grown(queue_id: i32, max_offset: i64) -> Grown {
        Grown { topic: "T".into(), queue_id, max_offset }
    }

    #[tokio::test]
    async fn only_pulls_that_the_queue_has_passed_are_woken() {
        let long_polling = LongPolling::default();
        let topic: Arc<str> = "T".into();
        let mut passed = long_polling.wait_at(&topic, 0, 4);
        let mut waiting = long_polling.wait_at(&topic, 0, 5);
        let mut elsewhere = long_polling.wait_at(&topic, 1, 0);
        long_polling.grown(&grown(0, 5));
        passed.woken().await;
        assert!(waiting.woken.try_recv().is_err());
        assert!(elsewhere.woken.try_recv().is_err());
        assert_eq!(long_polling.count(), 2);
        drop((waiting, elsewhere));
        assert_eq!(long_polling.count(), 0);
    }

    #[tokio::test]
    async fn the_newest_pull_of_a_reader_ends_the_one_before_and_no_other() {
        let long_polling = LongPolling::default();
        let reader = |queue_id| PullSource { connection: 1, group: "G".into(), topic: "T".into(), queue_id };
        let (mut older, mut elsewhere) = (long_polling.replace(reader(0)), long_polling.replace(reader(1)));
        let mut newer = long_polling.replace(reader(0));
        older.replaced().await;
        drop(older);
        assert!(newer.replaced.try_recv() == Err(oneshot::error::TryRecvError::Empty), "it has its place still");
        assert!(elsewhere.replaced.try_recv() == Err(oneshot::error::TryRecvError::Empty));
        drop((newer, elsewhere));
        assert!(long_polling.table.lock().newest.is_empty());
    }

    #[test]
    fn a_connection_s_pulls_leave_room_for_its_heartbeats() {
        let long_polling = LongPolling::default();
        let mut permits: Vec<_> = (0..MAX_PER_CONNECTION).filter_map(|_| long_polling.permit(1)).collect();
        assert_eq!(
            (permits.len(), long_polling.permit(1).is_none(), long_polling.permit(2).is_some()),
            (MAX_PER_CONNECTION, true, true)
        );
        permits.pop();
        assert!(long_polling.permit(1).is_some());
        permits.clear();
        assert!(long_polling.table.lock().of_connection.is_empty());
    }

    #[test]
    fn nobody_waits_longer_than_clients_do() {
        assert_eq!([-1, 0, 15_000, i64::MAX].map(|it| max_wait(it).as_secs()), [0, 0, 15, 30]);
    }
}
