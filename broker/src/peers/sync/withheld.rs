//! A master's progress that is ahead of this slave's log (S13). Pure.
//!
//! The master passes a delayed message, a timer, a transaction or a popped message when its log has the copy. A slave
//! with that progress and without the copy would skip the message as the next master. So the progress follows the log.
//! A member of a strict SyncStateSet has all that is confirmed, and withholds nothing.

use messaging::catalog::OffsetTable;
use messaging::catalog::metadata::sync_protocol::SyncBody;
use messaging::catalog::offsets::ByQueue;
use proto::Offset;
use proto::topic::is_brokers_group;
use std::collections::VecDeque;

/// Parts to keep apart. Further answers are merged into the last one.
const MOST_PARTS: usize = 2;

/// The progress of earlier answers, oldest first.
#[derive(Debug, Default)]
pub(super) struct Withheld {
    parts: VecDeque<Part>,
    /// The version of the offsets that this slave has taken.
    taken: u64,
    /// The version of the last whole table.
    whole: u64,
}

#[derive(Debug, Default)]
struct Part {
    /// The offset that the log has to reach.
    end: Offset,
    /// The version of the offsets with this part.
    version: u64,
    progress: SyncBody,
}

impl Withheld {
    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// The offset that the log has to reach for the oldest progress.
    pub(super) fn first_end(&self) -> Option<Offset> {
        self.parts.front().map(|it| it.end)
    }

    /// The version of the offsets to acknowledge, if the last answer had version `newest`. An operator waits until the
    /// slaves have a reset. A whole table does not count, because the master would send it again with each answer.
    pub(super) fn acknowledged(&self, newest: u64) -> u64 {
        let has_reset = self.parts.iter().any(|it| it.progress.has_reset());
        if has_reset { self.taken.max(self.whole) } else { newest }
    }

    /// Replaces the progress in `answer` by the progress that a log with this end has reached, and keeps the rest.
    /// `version` is that of the answer's offsets.
    pub(super) fn choose(&mut self, answer: &mut SyncBody, version: u64, log_end: Offset, own: &OffsetTable) {
        let confirmed = answer.confirm_offset.unwrap_or(0);
        if answer.whole_offsets {
            self.whole = version;
        }
        let mut firsts = SyncBody::default();
        if log_end < confirmed {
            firsts.offsets = answer.offsets.clone();
            withhold_progress(&mut firsts, own);
        }
        if self.parts.len() < MOST_PARTS {
            self.parts.push_back(Part::default());
        }
        if let Some(last) = self.parts.back_mut() {
            (last.end, last.version) = (confirmed.max(last.end), version);
            move_progress(answer, &mut last.progress);
        }
        while let Some(mut reached) = self.parts.pop_front_if(|it| it.end <= log_end) {
            move_progress(&mut reached.progress, answer);
            self.taken = reached.version;
        }
        // A whole table also replaces the first offsets that this slave has taken from later answers.
        let later = self.parts.iter().map(|it| &it.progress).take(if answer.whole_offsets { MOST_PARTS } else { 0 });
        later.chain([&firsts]).for_each(|it| add_first_offsets(&mut answer.offsets, &it.offsets));
    }
}

/// Adds the offsets of consumers that only the `later` table has.
pub(super) fn add_first_offsets(offsets: &mut ByQueue<i64>, later: &ByQueue<i64>) {
    for (key, queues) in later.iter().filter(|it| !is_brokers(it.0)) {
        let chosen = offsets.entry(key.clone()).or_default();
        queues.iter().for_each(|(queue_id, offset)| _ = chosen.entry(*queue_id).or_insert(*offset));
    }
}

/// Whether this `topic@group` has a broker's own progress.
fn is_brokers(key: &str) -> bool {
    proto::topic::split_key(key).is_some_and(|it| is_brokers_group(it.1))
}

/// Takes the progress out of `later`. Afterwards `earlier` has the effect of both, one after the other.
fn move_progress(later: &mut SyncBody, earlier: &mut SyncBody) {
    if std::mem::take(&mut later.whole_offsets) {
        (earlier.whole_offsets, earlier.reset_queues) = (true, None);
        earlier.offsets.clear();
        earlier.popped.clear();
    }
    for (key, queues) in std::mem::take(&mut later.offsets) {
        // What is popped belongs to exactly its offset.
        if let Some(popped) = earlier.popped.get_mut(&key) {
            popped.retain(|queue_id, _| !queues.contains_key(queue_id));
        }
        earlier.offsets.entry(key).or_default().extend(queues);
    }
    for (key, queues) in std::mem::take(&mut later.popped) {
        earlier.popped.entry(key).or_default().extend(queues);
    }
    earlier.reset_queues = later.reset_queues.take().or(earlier.reset_queues.take());
    earlier.delays = later.delays.take().or(earlier.delays.take());
}

/// Leaves out the master's progress. Only groups that the slave does not know yet get their offsets, because they would
/// otherwise begin at the end of their queues.
pub(super) fn withhold_progress(body: &mut SyncBody, own: &OffsetTable) {
    for (key, queues) in &mut body.offsets {
        let (topic, group) = proto::topic::split_key(key).unwrap_or_default();
        queues.retain(|queue_id, _| !is_brokers_group(group) && own.get(group, topic, *queue_id).is_none());
    }
    body.offsets.retain(|_, queues| !queues.is_empty());
    (body.whole_offsets, body.delays, body.reset_queues) = (false, None, None);
    body.popped.clear();
}

#[cfg(test)]
mod tests {
    use super::*;
    use messaging::catalog::owner::take_offsets;

    #[test]
    fn the_progress_follows_a_log_that_stays_behind() {
        let (mut master, mut slave, mut withheld) =
            (OffsetTable::default(), OffsetTable::default(), Withheld::default());
        let mut poll = |group: &str, confirmed: Offset, log_end| {
            let since = Some(master.sequence());
            master.commit(group, "T", 0, confirmed);
            let mut answer =
                SyncBody { offsets: master.newer_than(since), confirm_offset: Some(confirmed), ..SyncBody::default() };
            withheld.choose(&mut answer, master.sequence(), log_end, &slave);
            take_offsets(&mut slave, answer);
            ["G", "H"].map(|it| slave.get(it, "T", 0))
        };
        assert_eq!(poll("G", 100, 100), [Some(100), None]);
        assert_eq!(poll("G", 200, 100), [Some(100), None]);
        assert_eq!(poll("H", 300, 150), [Some(100), Some(300)], "a new group gets its offset at once");
        assert_eq!(poll("G", 400, 200), [Some(200), Some(300)]);
        assert_eq!(poll("H", 500, 400), [Some(400), Some(300)]);
        assert_eq!(poll("G", 600, 600), [Some(600), Some(500)]);
    }

    #[test]
    fn a_reset_is_acknowledged_when_it_is_taken() {
        let (mut master, mut withheld, mut has) = (OffsetTable::default(), Withheld::default(), 0);
        master.commit("G", "T", 0, 9);
        let mut poll = |master: &OffsetTable, confirmed: Offset, log_end| {
            let reset_queues = master.resets_newer_than(Some(has));
            let mut answer = SyncBody { reset_queues, confirm_offset: Some(confirmed), ..SyncBody::default() };
            withheld.choose(&mut answer, master.sequence(), log_end, &OffsetTable::default());
            has = withheld.acknowledged(master.sequence());
            has == master.sequence()
        };
        assert!(poll(&master, 100, 100));
        master.reset("G", "T", 0, 5);
        assert_eq!([(200, 100), (300, 150), (400, 200)].map(|it| poll(&master, it.0, it.1)), [false, false, true]);
    }
}
