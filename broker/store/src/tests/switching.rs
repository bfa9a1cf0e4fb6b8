//! The locks and positions of `sync`, for tests. They are the real ones, but inside [`explore`] shuttle's scheduler may
//! switch to another of its threads before each use. Outside it they do nothing more.

use parking_lot::lock_api::{self, RawMutex, RawMutexFair, RawRwLock};
use std::cell::Cell;
use std::sync::Arc;

pub(crate) type Mutex<T> = lock_api::Mutex<Switching<parking_lot::RawMutex>, T>;
pub(crate) type MutexGuard<'a, T> = lock_api::MutexGuard<'a, Switching<parking_lot::RawMutex>, T>;
pub(crate) type MappedMutexGuard<'a, T> = lock_api::MappedMutexGuard<'a, Switching<parking_lot::RawMutex>, T>;
pub(crate) type RwLock<T> = lock_api::RwLock<Switching<parking_lot::RawRwLock>, T>;
pub(crate) type AtomicI64 = Switching<std::sync::atomic::AtomicI64>;
pub(crate) type ArcSwap<T> = Switching<arc_swap::ArcSwap<T>>;

thread_local! {
    /// Shuttle runs all its threads on the one that calls it.
    static IS_EXPLORING: Cell<bool> = const { Cell::new(false) };
}

/// Runs `test` so many times, each time with another order of the threads that it spawns with shuttle. The orders are
/// the same in each run of the tests.
pub(crate) fn explore(orders: usize, test: impl Fn() + Send + Sync + 'static) {
    /// How often a thread is held back in one order. Each bug of this kind needs one or two such stops.
    const STOPS: usize = 3;
    let mut config = shuttle::Config::new();
    (config.stack_size, config.failure_persistence) = (1 << 20, shuttle::FailurePersistence::None);
    let scheduler = shuttle::scheduler::PctScheduler::new_from_seed(1, STOPS, orders);
    shuttle::Runner::new(scheduler, config).run(move || {
        IS_EXPLORING.set(true);
        test();
        IS_EXPLORING.set(false);
    });
}

fn is_exploring() -> bool {
    IS_EXPLORING.get() && !std::thread::panicking()
}

fn switch() {
    if is_exploring() {
        // Unlike `yield_now`, this leaves the thread its priority.
        shuttle::thread::sleep(std::time::Duration::ZERO);
    }
}

/// A real wait would also stop the thread that holds the lock.
fn acquire<G>(lock: impl Fn() -> G, try_lock: impl Fn() -> Option<G>) -> G {
    if !is_exploring() {
        return lock();
    }
    switch();
    loop {
        match try_lock() {
            Some(guard) => return guard,
            None => shuttle::thread::yield_now(),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Switching<T>(T);

// SAFETY: the wrapped lock does all the locking.
unsafe impl<R: RawMutex> RawMutex for Switching<R> {
    const INIT: Self = Switching(R::INIT);
    type Guard = R::Guard;

    fn lock(&self) -> R::Guard {
        acquire(|| self.0.lock(), || self.0.try_lock())
    }

    fn try_lock(&self) -> Option<R::Guard> {
        switch();
        self.0.try_lock()
    }

    unsafe fn unlock(&self, guard: R::Guard) {
        // SAFETY: the caller holds the lock.
        unsafe { self.0.unlock(guard) }
    }

    fn is_locked(&self) -> bool {
        self.0.is_locked()
    }
}

// SAFETY: the wrapped lock does all the locking.
unsafe impl<R: RawMutexFair> RawMutexFair for Switching<R> {
    unsafe fn unlock_fair(&self, guard: R::Guard) {
        // SAFETY: the caller holds the lock.
        unsafe { self.0.unlock_fair(guard) }
    }
}

// SAFETY: as above.
unsafe impl<R: RawRwLock> RawRwLock for Switching<R> {
    const INIT: Self = Switching(R::INIT);
    type SharedGuard = R::SharedGuard;
    type ExclusiveGuard = R::ExclusiveGuard;

    fn lock_shared(&self) -> R::SharedGuard {
        acquire(|| self.0.lock_shared(), || self.0.try_lock_shared())
    }

    fn try_lock_shared(&self) -> Option<R::SharedGuard> {
        self.0.try_lock_shared()
    }

    unsafe fn unlock_shared(&self, guard: R::SharedGuard) {
        // SAFETY: the caller holds the lock.
        unsafe { self.0.unlock_shared(guard) }
    }

    fn lock_exclusive(&self) -> R::ExclusiveGuard {
        acquire(|| self.0.lock_exclusive(), || self.0.try_lock_exclusive())
    }

    fn try_lock_exclusive(&self) -> Option<R::ExclusiveGuard> {
        self.0.try_lock_exclusive()
    }

    unsafe fn unlock_exclusive(&self, guard: R::ExclusiveGuard) {
        // SAFETY: the caller holds the lock.
        unsafe { self.0.unlock_exclusive(guard) }
    }

    fn is_locked(&self) -> bool {
        self.0.is_locked()
    }

    fn is_locked_exclusive(&self) -> bool {
        self.0.is_locked_exclusive()
    }
}

/// Each operation on a position or a snapshot comes through here.
impl<T> std::ops::Deref for Switching<T> {
    type Target = T;

    fn deref(&self) -> &T {
        switch();
        &self.0
    }
}

impl AtomicI64 {
    pub(crate) fn new(value: i64) -> AtomicI64 {
        Switching(value.into())
    }
}

impl From<i64> for AtomicI64 {
    fn from(value: i64) -> AtomicI64 {
        AtomicI64::new(value)
    }
}

impl<T> ArcSwap<T> {
    pub(crate) fn from_pointee(value: T) -> ArcSwap<T> {
        Switching(Arc::new(value).into())
    }
}
