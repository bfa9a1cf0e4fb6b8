//! Writes that wait until they may be acknowledged.
//!
//! When the confirm offset moves, the replication thread wakes one task among those that serve clients. That task
//! completes all writes below the offset, in offset order, so each connection writes its answers together. It also has
//! the one timer of all writes. RocketMQ's `GroupTransferService` checks the waiting writes one by one.

use crate::Ack;
use parking_lot::Mutex;
use proto::Offset;
use std::collections::VecDeque;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep};

/// The timer visits all writes, so it fires at most this often.
const TIMER_RESOLUTION: Duration = Duration::from_millis(10);

#[derive(Default)]
pub struct PendingAcks {
    inner: Mutex<Inner>,
    advanced: Notify,
}

#[derive(Default)]
struct Inner {
    /// The current mastership. 0 if this replica is not the master.
    mastership_id: u64,
    confirmed: Offset,
    /// Ordered by end offset and arrival.
    waiting: VecDeque<Write>,
}

struct Write {
    end: Offset,
    since: Instant,
    outcome: oneshot::Sender<Ack>,
}

impl Write {
    fn complete(self, ack: Ack) {
        let _gone = self.outcome.send(ack);
    }
}

/// The state of a write: its outcome, or a receiver for it.
pub enum AckState {
    Known(Ack),
    Waits(oneshot::Receiver<Ack>),
}

impl PendingAcks {
    /// Completes the writes that are confirmed, or have waited for `timeout`. Never returns.
    pub async fn run(&self, timeout: Duration) {
        let (mut timer, mut confirmed) = (pin!(sleep(timeout)), Vec::new());
        loop {
            tokio::select! {
                biased;
                () = &mut timer => timer.as_mut().reset(self.expire(timeout)),
                () = self.advanced.notified() => {
                    confirmed.extend(self.inner.lock().take_confirmed());
                    confirmed.drain(..).for_each(|it| it.complete(Ack::Acknowledged));
                }
            }
        }
    }

    /// Returns when the next write may expire.
    fn expire(&self, timeout: Duration) -> Instant {
        let (mut inner, now) = (self.inner.lock(), Instant::now());
        for write in std::mem::take(&mut inner.waiting) {
            match write.end > inner.confirmed && write.since + timeout <= now {
                true => write.complete(Ack::Timeout),
                false => inner.waiting.push_back(write),
            }
        }
        let oldest = inner.waiting.iter().map(|it| it.since).min().unwrap_or(now);
        (oldest + timeout).max(now + TIMER_RESOLUTION)
    }

    /// Begins a mastership. Everything below `confirmed` may be acknowledged.
    pub fn open(&self, mastership_id: u64, confirmed: Offset) {
        let mut inner = self.inner.lock();
        inner.mastership_id = mastership_id;
        inner.confirmed = confirmed;
    }

    /// Moves the confirm offset, so that all writes below it are acknowledged.
    pub fn advance(&self, confirmed: Offset) {
        let mut inner = self.inner.lock();
        inner.confirmed = confirmed;
        if inner.waiting.front().is_some_and(|it| it.end <= confirmed) {
            drop(inner);
            self.advanced.notify_one();
        }
    }

    /// Ends the mastership. Writes that are not confirmed get [`Ack::Deposed`].
    pub fn depose(&self) {
        let mut inner = self.inner.lock();
        inner.mastership_id = 0;
        inner.take_confirmed().for_each(|it| it.complete(Ack::Acknowledged));
        inner.waiting.drain(..).for_each(|it| it.complete(Ack::Deposed));
    }

    /// Adds a write whose last byte is below `end`, unless its result is known already.
    pub fn add(&self, mastership_id: u64, end: Offset) -> AckState {
        let ((outcome, receiver), since) = (oneshot::channel(), Instant::now());
        let mut inner = self.inner.lock();
        if inner.mastership_id != mastership_id {
            return AckState::Known(Ack::Deposed);
        }
        if end <= inner.confirmed {
            return AckState::Known(Ack::Acknowledged);
        }
        let behind = inner.waiting.iter().rposition(|it| it.end <= end);
        inner.waiting.insert(behind.map_or(0, |it| it + 1), Write { end, since, outcome });
        AckState::Waits(receiver)
    }

    /// Removes writes whose connections have closed. Returns how many still wait.
    pub fn sweep(&self) -> usize {
        let mut inner = self.inner.lock();
        inner.waiting.retain(|it| !it.outcome.is_closed());
        inner.waiting.len()
    }
}

impl Inner {
    fn take_confirmed(&mut self) -> impl Iterator<Item = Write> {
        self.waiting.drain(..self.waiting.partition_point(|it| it.end <= self.confirmed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    const TIMEOUT: Duration = Duration::from_secs(3);

    fn running() -> Arc<PendingAcks> {
        let pending_acks = Arc::new(PendingAcks::default());
        pending_acks.open(1, 100);
        let of_task = pending_acks.clone();
        tokio::spawn(async move { of_task.run(TIMEOUT).await });
        pending_acks
    }

    fn waits(state: AckState) -> oneshot::Receiver<Ack> {
        match state {
            AckState::Waits(receiver) => receiver,
            AckState::Known(ack) => panic!("known already: {ack:?}"),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn everything_below_the_confirm_offset_is_completed_at_once_and_nothing_above() {
        let pending_acks = running();
        assert!(matches!(pending_acks.add(1, 100), AckState::Known(Ack::Acknowledged)));
        let [mut high, low, mut twin, mut last] = [300, 200, 200, 400].map(|end| waits(pending_acks.add(1, end)));
        pending_acks.advance(299);
        assert_eq!((low.await, twin.try_recv()), (Ok(Ack::Acknowledged), Ok(Ack::Acknowledged)));
        assert!(high.try_recv().is_err());
        pending_acks.advance(300);
        pending_acks.depose();
        assert_eq!((high.try_recv(), last.try_recv()), (Ok(Ack::Acknowledged), Ok(Ack::Deposed)));
        assert!(
            matches!(pending_acks.add(1, 50), AckState::Known(Ack::Deposed)),
            "even of what would have been acknowledged"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn each_write_has_the_whole_timeout() {
        let (pending_acks, mut writes) = (running(), Vec::new());
        for end in [300, 200] {
            sleep(TIMEOUT / 3).await;
            writes.push((waits(pending_acks.add(1, end)), Instant::now()));
        }
        for (write, since) in writes {
            assert_eq!((write.await, since.elapsed()), (Ok(Ack::Timeout), TIMEOUT));
        }
    }

    #[test]
    fn who_gave_up_is_forgotten() {
        let pending_acks = PendingAcks::default();
        pending_acks.open(7, 0);
        let kept = waits(pending_acks.add(7, 10));
        drop(waits(pending_acks.add(7, 20)));
        assert_eq!(pending_acks.sweep(), 1);
        drop(kept);
    }
}
