//! Suspects a silent slave as early as the controllers suspect a silent master. Pure, but for [`SlaveProbes`].
//!
//! ```text
//! trusted ──acknowledgement overdue──▶ the broker calls it ──no answer──▶ leaves the SyncStateSet
//!    ▲                                        │ an answer: it is only slow, and has `haMaxTimeSlaveNotCatchup`
//!    └──────────an acknowledgement────────────┘
//! ```
//! A wrong suspicion loses nothing (S3). The slave joins again as soon as it has caught up.

use parking_lot::Mutex;
use proto::{BrokerId, Epoch, Millis};
use std::collections::VecDeque;
use tokio::sync::Notify;

/// An acknowledgement is overdue after so many thousandths of `haMaxTimeSlaveNotCatchup`, and twice the usual wait.
const OVERDUE_THOUSANDTHS: Millis = 175;
/// Each acknowledgement shortens the usual wait by that wait divided by this number.
const WAIT_FADING_DIVISOR: Millis = 16;

/// What a master thinks of one slave's silence.
#[derive(Clone, Debug, Default)]
pub(super) struct Suspicion {
    /// The longest recent wait for an acknowledgement. `None` before the first acknowledgement.
    usual_wait: Option<Millis>,
    state: State,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Trusted,
    Probed {
        at: Millis,
    },
    Silent,
}

impl Suspicion {
    /// The slave has acknowledged more, after this `wait`. `limit` is `haMaxTimeSlaveNotCatchup`.
    pub(super) fn on_progress(&mut self, wait: Millis, limit: Millis) {
        let faded = self.usual_wait.map_or(0, |usual| usual - usual.div_ceil(WAIT_FADING_DIVISOR));
        *self = Suspicion { usual_wait: Some(wait.min(limit).max(faded)), state: State::Trusted };
    }

    /// How long to wait for an answer, if the slave is to be called now. The slave has been behind for `silence`.
    pub(super) fn probe(&mut self, now: Millis, silence: Millis, limit: Millis) -> Option<Millis> {
        let overdue = limit * OVERDUE_THOUSANDTHS / 1_000 + 2 * self.usual_wait?;
        if self.state != State::Trusted || silence < overdue {
            return None;
        }
        self.state = State::Probed { at: now };
        Some(overdue / 2)
    }

    pub(super) fn on_silence(&mut self, probed_at: Millis) {
        if self.state == (State::Probed { at: probed_at }) {
            self.state = State::Silent;
        }
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.state == State::Silent
    }
}

/// A call that the broker is to make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlaveProbe {
    pub epoch: Epoch,
    pub slave: BrokerId,
    pub began: Millis,
    /// How long the slave may take to answer.
    pub wait: Millis,
}

/// Carries probes from the replica to the broker, which has the connections, and the unanswered ones back.
#[derive(Default)]
pub struct SlaveProbes {
    wanted: Mutex<VecDeque<SlaveProbe>>,
    is_wanted: Notify,
    unanswered: Mutex<Vec<SlaveProbe>>,
}

impl SlaveProbes {
    pub async fn next(&self) -> SlaveProbe {
        loop {
            if let Some(probe) = self.wanted.lock().pop_front() {
                return probe;
            }
            self.is_wanted.notified().await;
        }
    }

    pub fn report_silence(&self, probe: SlaveProbe) {
        self.unanswered.lock().push(probe);
    }

    pub(super) fn ask_for(&self, probe: SlaveProbe) {
        let mut wanted = self.wanted.lock();
        wanted.retain(|older| older.slave != probe.slave);
        wanted.push_back(probe);
        self.is_wanted.notify_one();
    }

    pub(super) fn take_unanswered(&self) -> Vec<SlaveProbe> {
        std::mem::take(&mut self.unanswered.lock())
    }
}
