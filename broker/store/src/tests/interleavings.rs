//! Consumers read while the store's other threads work, in hundreds of orders of their steps. A step is any use of a
//! lock or a position ([`super::switching`]).

use super::switching::explore;
use super::*;
use shuttle::thread::{JoinHandle, spawn};
use std::sync::atomic::{AtomicUsize, Ordering};

const ORDERS: usize = 600;

/// A topic that is new in each order. All orders share a store, because opening one takes longer than an order.
#[derive(Clone)]
struct Scene {
    store: Arc<Store>,
    topic: String,
}

fn in_each_order(orders: usize, test: fn(&Scene)) {
    // Some of the threads sync files.
    let root = tempfile::tempdir_in("/dev/shm").unwrap();
    let config = StoreConfig { index: None, ..config(root.path()) };
    let store = master_by_hand(config, Arc::new(NoObserver));
    let (shared, count) = (store.clone(), AtomicUsize::new(0));
    explore(orders, move || {
        test(&Scene { store: shared.clone(), topic: format!("T{}", count.fetch_add(1, Ordering::Relaxed)) });
    });
}

impl Scene {
    fn append(&self, count: usize, body: &str) {
        (0..count).for_each(|_| drop(self.store.append(&[message(&self.topic, 0, body)]).unwrap()));
    }

    fn dispatch(&self) {
        self.store.run_task(BackgroundTask::Dispatch);
    }

    fn meanwhile(&self, work: impl FnOnce(&Scene) + Send + 'static) -> JoinHandle<()> {
        let scene = self.clone();
        spawn(move || work(&scene))
    }

    /// Reads as a consumer does, twice beside the other thread and then until the queue's end.
    fn consume(&self, mut at: i64, other: JoinHandle<()>) -> Consumed {
        let mut consumed = Consumed::default();
        let mut read = || {
            let found = self.store.get(&self.topic, 0, at, 32, 1 << 20, &|_| true);
            consumed.delivered.extend(found.offsets);
            consumed.reported.extend(found.gaps.into_iter().flat_map(|gap| gap.offsets));
            std::mem::replace(&mut at, found.next_begin_offset) != at
        };
        (0..2).for_each(|_| _ = read());
        other.join().unwrap();
        while read() {}
        consumed
    }
}

/// Queue offsets.
#[derive(Debug, Default)]
struct Consumed {
    delivered: Vec<i64>,
    /// What the store has called missing.
    reported: Vec<i64>,
}

impl Consumed {
    /// Each offset below `end` was delivered or reported, once, and all from `kept` on were delivered.
    #[track_caller]
    fn assert_complete(&self, kept: i64, end: i64) {
        let mut all = [&self.delivered[..], &self.reported].concat();
        all.sort_unstable();
        assert_eq!(all, Vec::from_iter(0..end), "{self:?}");
        assert!(self.reported.iter().all(|offset| *offset < kept), "{self:?}");
    }
}

#[test]
fn a_consumer_gets_the_first_messages_of_a_new_queue() {
    in_each_order(ORDERS, |scene| {
        scene.append(2, "first");
        scene.consume(0, scene.meanwhile(Scene::dispatch)).assert_complete(0, 2);
    });
}

#[test]
fn a_search_by_time_finds_the_first_message_of_a_new_queue() {
    in_each_order(ORDERS, |scene| {
        scene.append(2, "first");
        let dispatch = scene.meanwhile(Scene::dispatch);
        assert_eq!(scene.store.offset_by_time(&scene.topic, 0, 0), 0);
        dispatch.join().unwrap();
    });
}

#[test]
fn a_consumer_beyond_the_end_is_not_moved_past_messages_that_arrive_meanwhile() {
    in_each_order(ORDERS, |scene| {
        scene.append(1, "known");
        scene.dispatch();
        scene.append(4, "new");
        let delivered = scene.consume(3, scene.meanwhile(Scene::dispatch)).delivered;
        assert!(delivered.ends_with(&[3, 4]), "{delivered:?}");
    });
}

#[test]
fn a_consumer_gets_all_messages_of_a_topic_that_is_deleted_and_created_again() {
    in_each_order(ORDERS / 2, |scene| {
        scene.append(2, "old");
        scene.dispatch();
        let replace = scene.meanwhile(|scene| {
            scene.store.delete_topic(&scene.topic).unwrap();
            scene.append(2, "new");
            scene.dispatch();
        });
        scene.consume(0, replace).assert_complete(2, 4);
    });
}

#[test]
fn a_consumer_gets_all_messages_that_follow_expired_ones() {
    in_each_order(ORDERS / 2, |scene| {
        // More than a file of the queue. The large message begins a new file of the log.
        scene.append(9, "old");
        scene.store.append(&[message("Other", 0, vec![0; FILE_SIZE as usize - 200])]).unwrap();
        scene.dispatch();
        scene.store.flush();
        let expire = scene.meanwhile(|scene| {
            assert_ne!(scene.store.clean_expired(i64::MAX).unwrap(), 0);
            scene.append(2, "new");
            scene.dispatch();
        });
        scene.consume(0, expire).assert_complete(9, 11);
        scene.store.delete_topic(&scene.topic).unwrap();
    });
}
