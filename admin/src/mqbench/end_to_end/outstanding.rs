//! Counts the sends that have no answer, and the messages that have not reached all groups.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::time::{Duration, Instant};

const POLL: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct Outstanding {
    has_ended: AtomicBool,
    answers: AtomicI64,
    /// Negative for a moment if a message is received before its producer has the answer.
    receipts: AtomicI64,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Missing {
    pub answers: u64,
    pub receipts: u64,
}

impl Outstanding {
    /// Returns false after the end, when nothing more may be sent.
    pub fn begin_send(&self) -> bool {
        let goes_on = !self.has_ended.load(Ordering::SeqCst);
        self.answers.fetch_add(goes_on.into(), Ordering::SeqCst);
        goes_on
    }

    /// `receipts` is the number of groups, or 0 if the send has failed.
    pub fn answered(&self, receipts: u16) {
        self.receipts.fetch_add(receipts.into(), Ordering::SeqCst);
        self.answers.fetch_sub(1, Ordering::SeqCst);
    }

    pub fn received(&self) {
        self.receipts.fetch_sub(1, Ordering::SeqCst);
    }

    /// Ends the sending, and waits until nothing is outstanding. Returns what still is after `timeout`.
    pub async fn end(&self, timeout: Duration) -> Missing {
        self.has_ended.store(true, Ordering::SeqCst);
        let began = Instant::now();
        loop {
            let count = |counter: &AtomicI64| counter.load(Ordering::SeqCst).try_into().unwrap_or(0);
            let missing = Missing { answers: count(&self.answers), receipts: count(&self.receipts) };
            if missing == Missing::default() || began.elapsed() >= timeout {
                return missing;
            }
            tokio::time::sleep(POLL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn what_a_stalled_server_keeps_is_missing_until_it_comes() {
        let outstanding = Outstanding::default();
        assert!(outstanding.begin_send() && outstanding.begin_send());
        outstanding.received();
        outstanding.answered(3);
        assert_eq!(outstanding.end(Duration::ZERO).await, Missing { answers: 1, receipts: 2 });
        assert!(!outstanding.begin_send());
        let resume = async {
            outstanding.answered(0);
            outstanding.received();
            outstanding.received();
        };
        let (missing, ()) = tokio::join!(outstanding.end(Duration::MAX), resume);
        assert_eq!(missing, Missing::default());
    }
}
