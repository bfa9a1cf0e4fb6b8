//! Pops that wait for a message. A new message wakes one pop of each group, because one takes it. A pop that leaves
//! messages behind wakes the next one.
//!
//! A waiting pop registers before it reads the queues, so that it misses no message. If it was woken and ends without a
//! read of the queues, it wakes another.

use crate::Limit;
use groups::GroupQueue;
use parking_lot::Mutex;
use proto::light_queue;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::oneshot;

/// The queue id of pops that take messages of any queue.
pub(crate) const ANY_QUEUE: i32 = -1;

/// Topics for which all pops together may wait. They take some 100 MB. A pop of lite topics may name thousands.
const MAX_TOPICS: Limit<usize> = Limit { usual: 1 << 20, small: 100 };
/// A pop with so few topics waits even beyond [`MAX_TOPICS`]. Ordinary pops have their own and the retry topics.
const FEW_TOPICS: usize = 4;

/// Which of several waiting pops gets a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WakeFirst {
    Oldest,
    Newest,
}

/// How many pops may wait.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WaitingLimits {
    /// For the same group, topic and queue (`popPollingSize`).
    pub of_queue: usize,
    /// On the whole broker (`maxPopPollingSize`).
    pub all: usize,
}

pub(crate) struct WaitingPops {
    table: Arc<Mutex<WaitQueues>>,
    next_id: AtomicU64,
}

/// The groups with waiting pops, each with the topic that these ask for and their number.
type Readers = BTreeMap<(Arc<str>, Arc<str>), usize>;

struct WaitQueues {
    first: WakeFirst,
    /// The pops of a group that wait for a message of one queue, or of [`ANY_QUEUE`]. No inner map is empty.
    pops: BTreeMap<GroupQueue, BTreeMap<u64, oneshot::Sender<()>>>,
    count: usize,
    /// Who waits for messages of each topic.
    readers: BTreeMap<Arc<str>, Readers>,
    /// The sum of the topics of all [`WaitingPop`]s.
    topics: usize,
}

/// A waiting pop. Dropping this ends the wait.
pub(crate) struct WaitingPop {
    table: Arc<Mutex<WaitQueues>>,
    awaited: GroupQueue,
    topics: Vec<Arc<str>>,
    id: u64,
    woken: oneshot::Receiver<()>,
    /// Whether the pop has noticed that it was woken.
    has_noticed: bool,
}

impl WaitingPops {
    pub(crate) fn new(first: WakeFirst) -> WaitingPops {
        let waiting = WaitQueues { first, pops: BTreeMap::new(), count: 0, readers: BTreeMap::new(), topics: 0 };
        WaitingPops { table: Arc::new(Mutex::new(waiting)), next_id: AtomicU64::new(0) }
    }

    /// The id of a new pop. It keeps its id when it waits again, and so its rank among the others.
    pub(crate) fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Ordering::Relaxed)
    }

    /// Lets a pop wait. `retry_topics` are other topics whose messages it takes. `None` if too many wait already.
    pub(crate) fn wait(
        &self,
        awaited: &GroupQueue,
        retry_topics: &[String],
        id: u64,
        limits: WaitingLimits,
    ) -> Option<WaitingPop> {
        let (wake, woken) = oneshot::channel();
        let mut table = self.table.lock();
        let of_queue = table.pops.get(awaited).map_or(0, BTreeMap::len);
        let names_too_many = retry_topics.len() > FEW_TOPICS && table.topics + retry_topics.len() >= MAX_TOPICS.get();
        if of_queue >= limits.of_queue || table.count >= limits.all || names_too_many {
            return None;
        }
        table.pops.entry(awaited.clone()).or_default().insert(id, wake);
        table.count += 1;
        let retry_topics = retry_topics.iter().map(|retry_topic| Arc::from(retry_topic.as_str()));
        let topics: Vec<Arc<str>> = [awaited.topic.clone()].into_iter().chain(retry_topics).collect();
        table.topics += topics.len();
        for topic in &topics {
            let groups = table.readers.entry(topic.clone()).or_default();
            *groups.entry((awaited.topic.clone(), awaited.group.clone())).or_default() += 1;
        }
        drop(table);
        let table = self.table.clone();
        Some(WaitingPop { table, awaited: awaited.clone(), topics, id, woken, has_noticed: false })
    }

    /// A queue has a new message. Wakes a pop of each group that reads it.
    pub(crate) fn grown(&self, topic: &str, queue_id: i32) {
        self.table.lock().wake_readers(topic, queue_id, |_| true);
    }

    /// Wakes a pop of this group that takes messages of this queue. [`ANY_QUEUE`] stands for a queue of which every pop
    /// takes messages.
    pub(crate) fn wake(&self, queue: &GroupQueue) {
        self.table.lock().wake_readers(&queue.topic, queue.queue_id, |group| *group == *queue.group);
    }

    pub(crate) fn wake_all(&self) {
        let mut table = self.table.lock();
        table.count = 0;
        for wake in std::mem::take(&mut table.pops).into_values().flat_map(BTreeMap::into_values) {
            // The pop may just have ended.
            let _ = wake.send(());
        }
    }

    /// Pops that wait for exactly this.
    pub(crate) fn count(&self, awaited: &GroupQueue) -> usize {
        self.table.lock().pops.get(awaited).map_or(0, BTreeMap::len)
    }

    pub(crate) fn count_all(&self) -> usize {
        self.table.lock().count
    }
}

impl WaitQueues {
    /// Wakes a pop of each of these groups that takes messages of this queue.
    fn wake_readers(&mut self, topic: &str, queue_id: i32, is_meant: impl Fn(&str) -> bool) {
        let of_all_lite_topics = light_queue::split(topic).and_then(|(wildcard, _)| self.readers.get(wildcard));
        let groups = self.readers.get(topic).into_iter().chain(of_all_lite_topics).flat_map(Readers::keys);
        let groups: Vec<_> = groups.filter(|reader| is_meant(&reader.1)).cloned().collect();
        for (read, group) in groups {
            // Every pop of a group takes messages of its retry topic, whatever queue it asks for.
            let is_retry = *read != *topic;
            self.wake(&GroupQueue { topic: read, group, queue_id: if is_retry { ANY_QUEUE } else { queue_id } });
        }
    }

    fn wake(&mut self, queue: &GroupQueue) {
        let takes_it = match queue.queue_id {
            ANY_QUEUE => self.of_group(queue),
            _ => vec![GroupQueue { queue_id: ANY_QUEUE, ..queue.clone() }, queue.clone()],
        };
        let candidate = |awaited: GroupQueue| {
            let pops = self.pops.get(&awaited)?;
            let first = if self.first == WakeFirst::Oldest { pops.first_key_value() } else { pops.last_key_value() };
            first.map(|(id, _)| (*id, awaited))
        };
        let candidates = takes_it.into_iter().filter_map(candidate);
        let chosen = if self.first == WakeFirst::Oldest { candidates.min() } else { candidates.max() };
        if let Some(wake) = chosen.and_then(|(id, awaited)| self.remove(&awaited, id)) {
            // The pop may just have ended. It then wakes another.
            let _ = wake.send(());
        }
    }

    /// Everything that pops of this topic and group wait for.
    fn of_group(&self, of: &GroupQueue) -> Vec<GroupQueue> {
        let queue = |queue_id| GroupQueue { queue_id, ..of.clone() };
        self.pops.range(queue(ANY_QUEUE)..=queue(i32::MAX)).map(|it| it.0.clone()).collect()
    }

    fn remove(&mut self, awaited: &GroupQueue, id: u64) -> Option<oneshot::Sender<()>> {
        let pops = self.pops.get_mut(awaited)?;
        let wake = pops.remove(&id);
        self.count -= usize::from(wake.is_some());
        if pops.is_empty() {
            self.pops.remove(awaited);
        }
        wake
    }

    fn remove_readers(&mut self, awaited: &GroupQueue, topics: &[Arc<str>]) {
        let group = (awaited.topic.clone(), awaited.group.clone());
        self.topics -= topics.len();
        for topic in topics {
            let Some(groups) = self.readers.get_mut(topic) else { continue };
            if let Some(count) = groups.get_mut(&group) {
                *count -= 1;
                if *count == 0 {
                    groups.remove(&group);
                }
            }
            if groups.is_empty() {
                self.readers.remove(topic);
            }
        }
    }
}

impl WaitingPop {
    /// Ends when there may be a message. Read the queues after that.
    pub(crate) async fn woken(&mut self) {
        // The sender is dropped only with this pop. If it were dropped earlier, that would mean the same.
        let _ = (&mut self.woken).await;
        self.has_noticed = true;
    }
}

impl Drop for WaitingPop {
    fn drop(&mut self) {
        let mut table = self.table.lock();
        table.remove_readers(&self.awaited, &self.topics);
        let was_waiting = table.remove(&self.awaited, self.id).is_some();
        if !was_waiting && !self.has_noticed {
            // It is not known any more which queue has the message.
            for awaited in table.of_group(&self.awaited) {
                table.wake(&awaited);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: WaitingLimits = WaitingLimits { of_queue: 3, all: 4 };

    struct Fixture {
        waiting: WaitingPops,
    }

    impl Fixture {
        fn wait(&self, group: &str, queue_id: i32) -> Option<WaitingPop> {
            let awaited = GroupQueue { topic: "T".into(), group: group.into(), queue_id };
            self.waiting.wait(&awaited, &[format!("%RETRY%{group}_T")], self.waiting.next_id(), LIMITS)
        }
    }

    fn is_woken(pop: &mut WaitingPop) -> bool {
        pop.has_noticed |= pop.woken.try_recv().is_ok();
        pop.has_noticed
    }

    #[test]
    fn pops_of_many_lite_topics_share_a_limit_that_spares_the_others() {
        let it = Fixture { waiting: WaitingPops::new(WakeFirst::Oldest) };
        let awaited = GroupQueue { topic: "L".into(), group: "G".into(), queue_id: ANY_QUEUE };
        let names: Vec<_> = (0..MAX_TOPICS.get() - 1).map(|it| it.to_string()).collect();
        let lite = || it.waiting.wait(&awaited, &names, it.waiting.next_id(), LIMITS);
        let first = lite().expect("room");
        assert!(lite().is_none() && it.wait("G", 0).is_some());
        drop(first);
        assert!(lite().is_some());
    }

    #[test]
    fn a_message_wakes_the_oldest_pop_of_each_group_that_takes_it() {
        let it = Fixture { waiting: WaitingPops::new(WakeFirst::Oldest) };
        let mut pops =
            [("G", 1), ("G", ANY_QUEUE), ("G", 0), ("H", ANY_QUEUE)].map(|(g, q)| it.wait(g, q).expect("room"));
        it.waiting.grown("T", 0);
        assert_eq!(pops.each_mut().map(is_woken), [false, true, false, true], "of any queue");
        it.waiting.grown("T", 0);
        assert_eq!(pops.each_mut().map(is_woken), [false, true, true, true], "of this queue");
        it.waiting.grown("%RETRY%H_T", 0);
        it.waiting.grown("%RETRY%G_T", 0);
        assert_eq!(pops.each_mut().map(is_woken), [true; 4]);
        drop(pops);
        assert!(it.waiting.table.lock().readers.is_empty() && it.waiting.count_all() == 0);
    }

    #[test]
    fn messages_that_are_left_in_a_retry_topic_wake_a_pop_of_their_group() {
        let it = Fixture { waiting: WaitingPops::new(WakeFirst::Oldest) };
        let mut pops = [("H", 1), ("G", 1)].map(|(group, queue_id)| it.wait(group, queue_id).expect("room"));
        it.waiting.wake(&GroupQueue { topic: "%RETRY%G_T".into(), group: "G".into(), queue_id: 0 });
        assert_eq!(pops.each_mut().map(is_woken), [false, true]);
        it.waiting.wake(&GroupQueue { topic: "T".into(), group: "H".into(), queue_id: 0 });
        assert_eq!(pops.each_mut().map(is_woken), [false, true], "another queue");
    }

    #[test]
    fn the_newest_notification_is_woken_first() {
        let it = Fixture { waiting: WaitingPops::new(WakeFirst::Newest) };
        let mut pops = [0, ANY_QUEUE].map(|it_queue| it.wait("G", it_queue).expect("room"));
        it.waiting.grown("T", 0);
        assert_eq!(pops.each_mut().map(is_woken), [false, true]);
    }

    #[test]
    fn a_pop_that_ends_unnoticed_passes_its_message_on() {
        let it = Fixture { waiting: WaitingPops::new(WakeFirst::Oldest) };
        let (first, mut second) = (it.wait("G", ANY_QUEUE).expect("room"), it.wait("G", ANY_QUEUE).expect("room"));
        it.waiting.grown("T", 0);
        drop(first);
        assert!(is_woken(&mut second));
    }

    #[test]
    fn only_so_many_pops_wait() {
        let it = Fixture { waiting: WaitingPops::new(WakeFirst::Oldest) };
        let mut pops: Vec<_> = (0..3).map(|_| it.wait("G", 0).expect("room")).collect();
        assert!(it.wait("G", 0).is_none(), "of one queue");
        pops.push(it.wait("H", 0).expect("room"));
        assert!(it.wait("I", 0).is_none(), "in all");
        pops.pop();
        assert!(it.wait("I", 0).is_some());
    }
}
