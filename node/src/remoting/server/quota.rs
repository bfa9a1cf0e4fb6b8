//! Limits the processor time that one address takes for anything but messages, while other addresses are connected.
//!
//! Turns alone leave every processor busy, and then each hop of a send waits for the kernel's scheduler. As with
//! Kafka's request quotas (KIP-124), a server delays the requests above the quota.

use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::ready;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::Instant;

/// An address may use one of this many parts of the time of the runtime's threads.
const PARTS: u32 = 10;
/// For so long an address saves the quota that it does not use. Timers are no more exact than that.
const SAVED_FOR: Duration = Duration::from_millis(2);
/// No work delays the next one for longer. Clients give up after 3 s.
const LONGEST_DELAY: Duration = Duration::from_millis(500);
/// No cheap connection waits longer in the queue. A broker's heartbeats may come from the same address as a flood.
pub(super) const LONGEST_WAIT: Duration = Duration::from_millis(250);
/// A closed connection waits no longer for its address's work, because it still counts as open meanwhile.
const LONGEST_WORK: Duration = Duration::from_secs(5);
/// What it costs to hand work to a blocking thread, and its result back.
const THREAD_SWITCHES: Duration = Duration::from_micros(150);

/// The quota of one address. The default one never applies.
#[derive(Debug)]
pub struct Quota {
    /// How many addresses are connected.
    addresses: Arc<AtomicUsize>,
    threads: u32,
    saved_for: Duration,
    /// Until when the quota is used up.
    used_until: Mutex<Instant>,
    /// The first in this queue waits for `used_until`.
    queue: Arc<tokio::sync::Mutex<()>>,
    /// New work enters the queue one by one, so that work that has begun is finished first.
    admission: tokio::sync::Mutex<()>,
}

/// While this exists, the others in the queue of a quota wait.
pub(crate) type QuotaPermit = OwnedMutexGuard<()>;

/// Keeps further long work of an address waiting. The work has to own it, because it goes on when its peer hangs up.
/// The default one counts nothing.
#[derive(Debug, Default)]
pub struct Reservation(Option<(Arc<Quota>, QuotaPermit)>);

impl Reservation {
    /// Counts the processor time of `work`, but not its waits for the disk or for a processor.
    pub fn metered<T>(&self, work: impl FnOnce() -> T) -> T {
        let began = thread_time();
        let result = work();
        self.charge(thread_time().saturating_sub(began));
        result
    }

    /// Counts work that another task has just ended.
    pub fn charge(&self, time: Duration) {
        if let Some((quota, _permit)) = &self.0 {
            quota.charge(time);
        }
    }
}

impl Default for Quota {
    fn default() -> Quota {
        Quota::new(Arc::default(), 1)
    }
}

impl Quota {
    pub(super) fn new(addresses: Arc<AtomicUsize>, threads: usize) -> Quota {
        Quota {
            addresses,
            threads: threads as u32,
            saved_for: SAVED_FOR,
            used_until: Mutex::new(Instant::now()),
            queue: Arc::default(),
            admission: Default::default(),
        }
    }

    /// Lets the address use the quota of this time at once, from its first connection on.
    pub(super) fn with_burst(self, saved_for: Duration) -> Quota {
        let now = Instant::now();
        Quota { saved_for, used_until: Mutex::new(now.checked_sub(saved_for).unwrap_or(now)), ..self }
    }

    /// Waits for the earlier long work of this address, and then for the quota.
    pub async fn reserve(self: Arc<Quota>) -> Reservation {
        if !self.applies() {
            return Reservation::default();
        }
        let permit = self.acquire().await;
        self.charge(THREAD_SWITCHES);
        Reservation(Some((self, permit)))
    }

    /// Waits for the quota, and counts work that follows and cannot be measured.
    pub(crate) async fn prepay(&self, time: Duration) {
        if self.applies() {
            let _permit = self.acquire_soon().await;
            self.charge(time);
        }
    }

    pub(super) fn applies(&self) -> bool {
        self.addresses.load(Ordering::Relaxed) > 1
    }

    /// Those in the queue do not count. On a server that lacks processors each place there costs a wait for the
    /// scheduler, so the queue would never empty, however little the address uses.
    pub(super) fn is_used_up(&self) -> bool {
        self.applies() && *self.used_until.lock() > Instant::now()
    }

    /// Counts work that has just ended.
    pub(super) fn charge(&self, time: Duration) {
        self.charge_at(Instant::now(), time);
    }

    fn charge_at(&self, now: Instant, time: Duration) {
        let mut used_until = self.used_until.lock();
        let from = now.checked_sub(time + self.saved_for).unwrap_or(now).max(*used_until);
        *used_until = (from + time * PARTS / self.threads).min(now + LONGEST_DELAY);
    }

    /// Waits for those that came before, and then until there is quota again.
    pub(super) async fn acquire(&self) -> QuotaPermit {
        let permit = self.queue.clone().lock_owned().await;
        self.renewed().await;
        permit
    }

    /// Like [`Quota::acquire`], but gives up after [`LONGEST_WAIT`].
    pub(crate) async fn acquire_soon(&self) -> Option<QuotaPermit> {
        self.acquire_within(LONGEST_WAIT).await
    }

    pub(super) async fn acquire_within(&self, limit: Duration) -> Option<QuotaPermit> {
        tokio::time::timeout(limit, self.acquire()).await.ok()
    }

    /// Waits until the work so far is within the quota.
    async fn renewed(&self) {
        self.saved(Duration::ZERO).await;
    }

    /// Waits until the work so far leaves the whole burst.
    pub(super) async fn burst_renewed(&self) {
        self.saved(self.saved_for).await;
    }

    async fn saved(&self, time: Duration) {
        let until = *self.used_until.lock() + time;
        if until > Instant::now() {
            tokio::time::sleep_until(until).await;
        }
    }

    /// Waits until the work that has begun has ended, and is within the quota.
    pub(crate) async fn drained(&self) {
        drop(self.acquire_within(LONGEST_WORK).await);
    }

    /// Counts the processor time of `work`, and does not delay it.
    pub(crate) async fn metered<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        std::future::poll_fn(|cx| {
            let began = self.applies().then(thread_time);
            let polled = work.as_mut().poll(cx);
            if let Some(began) = began {
                self.charge(thread_time().saturating_sub(began));
            }
            polled
        })
        .await
    }

    /// Counts the processor time of `work`, and lets each of its steps wait for the quota. Drops the work if it cannot
    /// begin within `limit`. An overloaded server would otherwise work only for peers that have given up.
    ///
    /// The steps of one address also take turns within its quota, and while it is alone. Hundreds of them that are
    /// ready to run would delay each other task, and Raft's messages until the leader steps down.
    pub(crate) async fn throttled<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        let admitted = async {
            let _first = self.admission.lock().await;
            self.acquire().await
        };
        let mut permit = match self.is_used_up() || self.applies() && self.queue.try_lock().is_err() {
            true => Some(tokio::time::timeout(limit, admitted).await.ok()?),
            false => None,
        };
        let next_turn = || async {
            let permit = self.acquire().await;
            // The runtime looks at its sockets now, and the address's other steps enter the queue.
            tokio::task::yield_now().await;
            permit
        };
        let (mut work, mut delay) = (std::pin::pin!(self.metered(work)), None);
        std::future::poll_fn(|cx| {
            if permit.is_none() {
                permit = Some(ready!(delay.get_or_insert_with(|| Box::pin(next_turn())).as_mut().poll(cx)));
                delay = None;
            }
            let _permit = permit.take();
            work.as_mut().poll(cx).map(Some)
        })
        .await
    }
}

/// The processor time of this thread. A peer does not pay for the time in which the thread waits for a processor.
pub(super) fn thread_time() -> Duration {
    rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_gets_a_tenth_of_the_threads() {
        let delay = |threads, works: &[u64]| {
            let quota = Quota::new(Arc::new(2.into()), threads);
            let now = Instant::now() + Duration::from_secs(60);
            works.iter().for_each(|ms| quota.charge_at(now, Duration::from_millis(*ms)));
            quota.used_until.lock().saturating_duration_since(now).as_millis()
        };
        assert_eq!(delay(2, &[10]), 38, "50 ms, less the work itself and what was saved");
        assert_eq!(delay(2, &[10, 10]), 88);
        assert_eq!(delay(10, &[10]), 0);
        assert_eq!(delay(2, &[1_000]), LONGEST_DELAY.as_millis());
    }

    #[test]
    fn a_new_address_has_its_burst() {
        let quota = Quota::new(Arc::new(2.into()), 2).with_burst(Duration::from_secs(1));
        quota.charge(Duration::from_millis(199));
        assert!(!quota.is_used_up());
    }

    #[tokio::test]
    async fn throttled_work_never_passes_the_queue() {
        let quota = Quota::new(Arc::new(2.into()), 2);
        let earlier = quota.acquire().await;
        assert_eq!(quota.throttled(Duration::from_millis(1), async {}).await, None);
        drop(earlier);
        assert_eq!(quota.throttled(Duration::from_millis(1), async {}).await, Some(()));
    }

    #[tokio::test]
    async fn another_task_waits_for_few_steps_of_an_address_that_is_alone() {
        let (quota, steps) = (Arc::new(Quota::default()), Arc::new(AtomicUsize::new(0)));
        for _ in 0..100 {
            let (quota, steps) = (quota.clone(), steps.clone());
            let step = async move { steps.fetch_add(1, Ordering::Relaxed) };
            tokio::spawn(async move { quota.throttled(Duration::ZERO, step).await });
        }
        assert!(tokio::spawn(async move { steps.load(Ordering::Relaxed) }).await.unwrap() < 3);
    }

    #[tokio::test]
    async fn long_work_waits_for_that_of_the_same_address_unless_the_address_is_alone() {
        for (addresses, runs) in [(1, true), (2, false)] {
            let quota = Arc::new(Quota::new(Arc::new(addresses.into()), 2).with_burst(Duration::from_secs(1)));
            let _earlier = quota.clone().reserve().await;
            assert_eq!(futures_util::FutureExt::now_or_never(quota.reserve()).is_some(), runs);
        }
    }
}
