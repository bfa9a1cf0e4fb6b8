//! The open transactions of this master, and who may end each of them. The request handlers and the task share them.

use crate::check_window::CheckWindow;
use crate::open::{Claim, ClaimedFor, OpenTransactions};
use parking_lot::Mutex;
use queues::LogOffset;
use std::time::Duration;
use tokio::sync::watch;

/// How long the end of a transaction waits until a new master knows what is open.
const LOADING_TIMEOUT: Duration = Duration::from_secs(5);
/// Time between two polls whether a transaction has been moved.
const MOVING_INTERVAL: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(crate) struct Claims {
    pub(crate) open: Mutex<OpenTransactions>,
    pub(crate) outstanding: Mutex<CheckWindow>,
    /// Changes under the lock of `open`.
    phase: watch::Sender<Phase>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Reading,
    /// `open` has everything that the log had when the mastership began.
    Complete,
    Over,
}

impl Claims {
    /// A producer has responded to a check, perhaps with "unknown". A second response does not count.
    pub(crate) fn responded(&self, producer_group: &str, half_offset: i64) {
        let was_outstanding = self.outstanding.lock().end(producer_group, half_offset);
        if was_outstanding {
            self.open.lock().responded(half_offset);
        }
    }

    /// Whether so many transactions are open that no message may be prepared for this topic.
    pub(crate) fn is_full(&self, topic: &str) -> bool {
        self.open.lock().is_full(topic)
    }

    pub(crate) fn open_by_topic(&self) -> Vec<(String, usize)> {
        self.open.lock().by_topic().map(|(topic, count)| (topic.to_owned(), count)).collect()
    }

    /// This master has appended a half message.
    pub(crate) fn appended(&self, half_offset: i64, position: LogOffset) {
        let mut open = self.open.lock();
        if self.is_complete() {
            open.appended(half_offset, position);
        }
    }

    /// See [`OpenTransactions::is_at`].
    pub(crate) fn is_at(&self, half_offset: i64, position: LogOffset) -> bool {
        let open = self.open.lock();
        self.is_complete() && open.is_at(half_offset, position)
    }

    /// False as long as this mastership does not know what is open.
    pub(crate) fn is_open(&self, half_offset: i64) -> bool {
        let open = self.open.lock();
        self.is_complete() && !open.has_ended(half_offset)
    }

    /// Waits until this mastership knows what is open, or is over, but not for ever.
    pub(crate) async fn until_read(&self) {
        let mut phase = self.phase.subscribe();
        let _late = tokio::time::timeout(LOADING_TIMEOUT, phase.wait_for(|phase| *phase != Phase::Reading)).await;
    }

    /// Claims the end of a transaction, so that nobody else appends it. Waits until this mastership knows what is open.
    /// `None` if that takes too long. Call [`Claims::release`] if nothing is appended.
    pub(crate) async fn claim_end(&self, half_offset: i64) -> Option<Claim> {
        // Nearly all claims need no timer and no subscription.
        if let Some(claim) = self.claim(half_offset, ClaimedFor::End).filter(|claim| !matches!(claim, Claim::Moving)) {
            return Some(claim);
        }
        self.claim_in_time(|open| open.claim(half_offset, ClaimedFor::End)).await
    }

    /// Waits until the op entry of a transaction that another request has claimed is read. The queues then have its
    /// committed message, if there is one. False if that request has failed, or takes too long.
    pub(crate) async fn until_end_is_read(&self, half_offset: i64) -> bool {
        let read = async {
            loop {
                if let Some(has_ended) = self.open.lock().has_recorded_end(half_offset) {
                    return has_ended;
                }
                tokio::time::sleep(MOVING_INTERVAL).await;
            }
        };
        tokio::time::timeout(LOADING_TIMEOUT, read).await.unwrap_or(false)
    }

    /// As [`Claims::claim_end`], for the copy that resumes a transaction that was given up.
    pub(crate) async fn claim_given_up(&self, half_offset: i64) -> Option<Claim> {
        self.claim_in_time(|open| open.claim_given_up(half_offset)).await
    }

    async fn claim_in_time(&self, claim: impl Fn(&mut OpenTransactions) -> Claim) -> Option<Claim> {
        let claim = || {
            let mut open = self.open.lock();
            self.is_complete().then(|| claim(&mut open))
        };
        let claimed = async {
            let mut phase = self.phase.subscribe();
            loop {
                phase.wait_for(|phase| *phase == Phase::Complete).await.ok()?;
                match claim() {
                    None | Some(Claim::Moving) => tokio::time::sleep(MOVING_INTERVAL).await,
                    claim => return claim,
                }
            }
        };
        tokio::time::timeout(LOADING_TIMEOUT, claimed).await.ok().flatten()
    }

    /// `None` if this mastership is over, or does not know yet what is open.
    pub(crate) fn claim(&self, half_offset: i64, what: ClaimedFor) -> Option<Claim> {
        let mut open = self.open.lock();
        self.is_complete().then(|| open.claim(half_offset, what))
    }

    pub(crate) fn release(&self, half_offset: i64) {
        self.open.lock().release(half_offset);
    }

    /// The producer has decided, and the broker cannot store that at present. So the checks so far do not count.
    pub(crate) fn release_to_ask_again(&self, half_offset: i64) {
        let mut open = self.open.lock();
        open.release(half_offset);
        open.forget_checks(half_offset);
    }

    /// A mastership begins to read the half queue and the op queue at these offsets.
    pub(crate) fn begin(&self, half_offset: i64, op_offset: i64) {
        let mut open = self.open.lock();
        self.enter(Phase::Reading);
        *open = OpenTransactions::new(half_offset, op_offset);
    }

    /// The mastership has read both queues to their ends. Returns the offsets from which a successor has to read.
    pub(crate) fn caught_up(&self) -> (i64, i64) {
        let mut open = self.open.lock();
        open.caught_up();
        self.enter(Phase::Complete);
        open.progress()
    }

    /// Grants no more claims, because the next mastership may grant the same ones.
    pub(crate) fn close(&self) {
        let _open = self.open.lock();
        self.enter(Phase::Over);
    }

    fn enter(&self, phase: Phase) {
        self.phase.send_if_modified(|present| *present != Phase::Over && std::mem::replace(present, phase) != phase);
    }

    pub(crate) fn is_complete(&self) -> bool {
        *self.phase.borrow() == Phase::Complete
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_task_gets_no_claim_from_a_mastership_that_is_over() {
        let claims = Claims::default();
        claims.caught_up();
        assert!(claims.claim(0, ClaimedFor::End).is_some());
        claims.close();
        claims.begin(0, 0);
        claims.caught_up();
        assert!(claims.claim(0, ClaimedFor::End).is_none());
    }
}
