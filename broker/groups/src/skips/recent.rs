//! The skips that nobody has asked for, for `doctor`.

use proto::body::Skipped;
use std::collections::VecDeque;

/// For so long and so many, `doctor` shows the skips that nobody has asked for.
const SHOWN_MS: i64 = 24 * 3_600_000;
const MAX_SHOWN: usize = 100;

/// The oldest first, one for each group, topic and reason.
#[derive(Debug, Default)]
pub(crate) struct RecentSkips(VecDeque<Skipped>);

impl RecentSkips {
    pub(super) fn shown_at(&self, now_ms: i64) -> Vec<Skipped> {
        self.0.iter().filter(|skip| now_ms - skip.at_ms < SHOWN_MS).cloned().collect()
    }

    pub(super) fn add(&mut self, mut new: Skipped) {
        let same = self
            .0
            .iter()
            .position(|skip| (&skip.group, &skip.topic, skip.reason) == (&new.group, &new.topic, new.reason));
        let earlier = same.and_then(|at| self.0.remove(at)).filter(|earlier| new.at_ms - earlier.at_ms < SHOWN_MS);
        new.messages += earlier.map_or(0, |it| it.messages);
        if self.0.len() == MAX_SHOWN {
            self.0.pop_front();
        }
        self.0.push_back(new);
    }
}
