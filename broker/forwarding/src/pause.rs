//! Notices that this process has stood still. What it reads right afterwards may have waited in its sockets all that
//! time, while the clients gave up and sent newer messages elsewhere.

use node::clock::monotonic_ms;
use parking_lot::Mutex;
use proto::Millis;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Time between two looks at the clock.
const LOOK_INTERVAL: Duration = Duration::from_millis(250);
/// A longer time between two looks is a pause.
const LONGEST_GAP: Millis = 1_000;
/// How long the process takes to read what has piled up in its sockets.
const BACKLOG_READ_IN: Millis = 500;

#[derive(Default)]
pub struct Pauses(Mutex<Looks>);

#[derive(Default)]
struct Looks {
    last: Option<Millis>,
    /// From the look before the last pause to the one after it.
    pause: Option<Range<Millis>>,
}

impl Pauses {
    /// Returns the last pause.
    fn look(&self, now: Millis) -> Option<Range<Millis>> {
        let mut looks = self.0.lock();
        if let Some(before) = looks.last.replace(now).filter(|before| now > before + LONGEST_GAP) {
            looks.pause = Some(before..now);
        }
        looks.pause.clone()
    }

    /// How long a request may have waited here that was read at `read_at`.
    pub fn age(&self, now: Millis, read_at: Millis) -> Millis {
        let pause = self.look(now).filter(|pause| (pause.start..pause.end + BACKLOG_READ_IN).contains(&read_at));
        now.saturating_sub(read_at) + pause.map_or(0, |pause| pause.end.min(read_at) - pause.start)
    }

    /// Returns when new requests can be told from old ones again. A client that still waits repeats a refused request
    /// at once, so an earlier refusal would use up its attempts.
    pub async fn backlog_read(&self) {
        let now = monotonic_ms();
        let left = self.look(now).map_or(0, |pause| (pause.end + BACKLOG_READ_IN).saturating_sub(now));
        if left > 0 {
            tokio::time::sleep(Duration::from_millis(left)).await;
        }
    }

    /// Looks at the clock until stopped.
    pub async fn watch(self: Arc<Self>, stop: CancellationToken) {
        self.look(monotonic_ms());
        while stop.run_until_cancelled(tokio::time::sleep(LOOK_INTERVAL)).await.is_some() {
            self.look(monotonic_ms());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_read_right_after_a_pause_is_as_old_as_the_pause() {
        let pauses = Pauses::default();
        pauses.look(5_000);
        assert_eq!(pauses.age(5_200, 5_100), 100);
        // The request is handled before the watching task runs.
        assert_eq!(pauses.age(15_200, 15_200), 10_000);
        assert_eq!(pauses.age(15_600, 15_500), 10_100);
        assert_eq!(pauses.age(15_800, 15_700), 100);
    }
}
