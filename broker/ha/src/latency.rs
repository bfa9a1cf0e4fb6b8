//! Sums up how long something has taken in the last seconds. Pure.

use proto::Millis;
use std::collections::VecDeque;
use store::SyncTimes;

const PERIODS: usize = 6;

/// The controllers compare the master's `usual` with another replica's `worst`, so that noise moves no mastership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Latency {
    /// What half of the periods have reached.
    pub usual: Millis,
    pub worst: Millis,
}

/// One value for each of the last periods, the oldest first. A period takes a second, or longer if little happens.
#[derive(Debug, Default)]
pub(crate) struct LatencyWindow(VecDeque<Millis>);

impl LatencyWindow {
    pub fn push(&mut self, value: Millis) {
        if self.0.len() == PERIODS {
            self.0.pop_front();
        }
        self.0.push_back(value);
    }

    /// `None` until half of the periods are known.
    pub fn latency(&self) -> Option<Latency> {
        let mut values = Vec::from(self.0.clone());
        values.sort_unstable_by(|a, b| b.cmp(a));
        Some(Latency { usual: *values.get(PERIODS / 2 - 1)?, worst: values[0] })
    }
}

/// How long the sync takes that is under way at a random moment. A slave may have to wait for one such before its own.
pub(crate) fn under_way(syncs: SyncTimes) -> Millis {
    syncs.squares.checked_div(syncs.total_ms).unwrap_or(0)
}

/// How long a send has waited for these syncs of one period. One stall hardly changes their mean, but it delays all
/// sends that arrive meanwhile.
pub(crate) fn wait_for(syncs: SyncTimes, period: Millis) -> Millis {
    (syncs.total_ms / syncs.count).max(syncs.squares / period.max(syncs.total_ms).max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_bad_seconds_of_six_are_not_usual_and_three_are() {
        let mut window = LatencyWindow::default();
        let seen = [1, 1, 40, 1, 30, 1, 20, 1, 1].map(|value| {
            window.push(value);
            window.latency().map(|latency| (latency.usual, latency.worst))
        });
        assert_eq!(seen[..2], [None, None]);
        assert_eq!(seen[2..], [(1, 40), (1, 40), (1, 40), (1, 40), (20, 40), (20, 40), (1, 30)].map(Some));
    }

    #[test]
    fn a_stall_counts_by_the_sends_that_it_delays() {
        let wait = |groups: &[(usize, Millis)]| {
            let mut syncs = SyncTimes::default();
            groups.iter().flat_map(|(count, took)| vec![*took; *count]).for_each(|took| syncs.add(took));
            wait_for(syncs, 1_000)
        };
        assert_eq!([wait(&[(5, 20)]), wait(&[(800, 1), (1, 200)]), wait(&[(50, 1), (1, 30)])], [20, 40, 1]);
    }
}
