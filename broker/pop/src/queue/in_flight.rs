//! The messages in flight of one queue. Consecutive messages that were popped together are kept as one run, so a pop
//! costs the same for 1 message and for 32. Pure.

use catalog::{InFlight, InFlightRun};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

#[derive(Clone, Debug, Default)]
pub(super) struct InFlightMessages {
    /// By their last offsets. Consumers mostly acknowledge from the first one on, which then changes no key.
    runs: BTreeMap<i64, Run>,
    /// `visible_at` and last offset of each run that is not being copied.
    due: BTreeSet<(i64, i64)>,
    len: usize,
    /// The offsets that have changed since [`InFlightMessages::take_touched`]. `None` stands for all.
    touched: Option<Vec<Range<i64>>>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    first: i64,
    pub(super) message: InFlight,
    /// Its time is over, and the broker copies it to the retry topic.
    pub(super) is_being_copied: bool,
}

impl InFlightMessages {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The lowest offset.
    pub(super) fn first(&self) -> Option<i64> {
        self.runs.first_key_value().map(|(_, run)| run.first)
    }

    /// The run that has this offset.
    pub(super) fn get(&self, offset: i64) -> Option<&Run> {
        self.runs.range(offset..).next().map(|(_, run)| run).filter(|run| run.first <= offset)
    }

    /// All runs, in the order of the queue.
    pub(super) fn runs(&self) -> impl Iterator<Item = InFlightRun> {
        self.runs_within(i64::MIN..i64::MAX)
    }

    /// The parts of the runs at these offsets.
    pub(super) fn runs_within(&self, offsets: Range<i64>) -> impl Iterator<Item = InFlightRun> {
        self.runs.range(offsets.start..).map_while(move |(last, run)| {
            InFlightRun { offset: run.first, count: last - run.first + 1, message: run.message }.within(&offsets)
        })
    }

    /// The offsets that have changed since the last call, in order and without overlaps. `None` stands for all.
    pub(super) fn take_touched(&mut self) -> Option<Vec<Range<i64>>> {
        let mut touched = self.touched.replace(Vec::new())?;
        touched.sort_unstable_by_key(|offsets| offsets.start);
        touched.dedup_by(|later, earlier| join(earlier, later));
        Some(touched)
    }

    fn touch(&mut self, offsets: Range<i64>) {
        if let Some(touched) = &mut self.touched
            && !touched.last_mut().is_some_and(|last| join(last, &offsets))
        {
            touched.push(offsets);
        }
    }

    /// When the first message becomes visible, and when the last one does. Those that are being copied do not count.
    pub(super) fn visible_at(&self) -> Option<(i64, i64)> {
        Some((self.due.first()?.0, self.due.last()?.0))
    }

    pub(super) fn is_any_being_copied(&self) -> bool {
        self.due.len() < self.runs.len()
    }

    /// Adds messages, in place of those at the same offsets.
    pub(super) fn put(&mut self, offsets: Range<i64>, message: InFlight) {
        if !offsets.is_empty() {
            self.take_all(offsets.clone());
            self.touch(offsets.clone());
            self.len += (offsets.end - offsets.start) as usize;
            self.insert(offsets.end - 1, Run { first: offsets.start, message, is_being_copied: false });
        }
    }

    pub(super) fn take(&mut self, offset: i64) -> Option<InFlight> {
        let (&last, run) = self.runs.range_mut(offset..).next().filter(|(_, run)| run.first <= offset)?;
        let whole = *run;
        if offset < last {
            run.first = offset + 1;
        } else {
            self.runs.remove(&last);
            self.due.remove(&(whole.message.visible_at, last));
        }
        if whole.first < offset {
            self.insert(offset - 1, whole);
        }
        self.len -= 1;
        self.touch(offset..offset + 1);
        Some(whole.message)
    }

    /// Takes the messages that are in flight at these offsets.
    pub(super) fn take_all(&mut self, offsets: Range<i64>) -> BTreeMap<i64, InFlight> {
        let mut taken = BTreeMap::new();
        while let Some((_, run)) = self.runs.range(offsets.start..).next()
            && let Some(offset) = Some(run.first.max(offsets.start)).filter(|offset| *offset < offsets.end)
        {
            taken.extend(self.take(offset).map(|message| (offset, message)));
        }
        taken
    }

    /// Marks the longest due message as being copied, if it is visible at `now`. Returns it with its offset.
    pub(super) fn begin_copy(&mut self, now: i64) -> Option<(i64, InFlight)> {
        let (_, last) = self.due.first().filter(|due| due.0 <= now)?;
        let offset = self.runs.get(last)?.first;
        let message = self.take(offset)?;
        self.len += 1;
        self.insert(offset, Run { first: offset, message, is_being_copied: true });
        Some((offset, message))
    }

    /// Takes a message that is being copied.
    pub(super) fn end_copy(&mut self, offset: i64) -> Option<InFlight> {
        self.get(offset).filter(|it| it.is_being_copied)?;
        self.take(offset)
    }

    /// Those that are being copied keep their time.
    pub(super) fn make_visible_earlier(&mut self, ms: i64) {
        self.touched = None;
        self.due.clear();
        for (last, run) in self.runs.iter_mut().filter(|it| !it.1.is_being_copied) {
            run.message.visible_at = run.message.visible_at.saturating_sub(ms);
            run.message.set_back = run.message.set_back.saturating_add(ms);
            self.due.insert((run.message.visible_at, *last));
        }
    }

    fn insert(&mut self, last: i64, run: Run) {
        if !run.is_being_copied {
            self.due.insert((run.message.visible_at, last));
        }
        self.runs.insert(last, run);
    }
}

/// Extends `earlier` by `later`, if that begins within it or at its end.
fn join(earlier: &mut Range<i64>, later: &Range<i64>) -> bool {
    let adjoins = (earlier.start..=earlier.end).contains(&later.start);
    if adjoins {
        earlier.end = earlier.end.max(later.end);
    }
    adjoins
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        /// The model has each message by itself, and whether it is being copied.
        #[test]
        fn runs_behave_as_single_messages(steps in proptest::collection::vec((0..6, 0..24_i64, 0..8_i64), 0..60)) {
            let (mut all, mut model) = (InFlightMessages::default(), BTreeMap::<i64, (InFlight, bool)>::new());
            for (kind, at, count) in steps {
                match kind {
                    0 | 1 => {
                        let message = InFlight { visible_at: at % 5, ..InFlight::default() };
                        all.put(at..at + count, message);
                        model.extend((at..at + count).map(|it| (it, (message, false))));
                    }
                    2 => prop_assert_eq!(all.take(at), model.remove(&at).map(|it| it.0)),
                    3 => {
                        let taken = (at..at + count).filter_map(|it| Some((it, model.remove(&it)?.0))).collect();
                        prop_assert_eq!(all.take_all(at..at + count), taken);
                    }
                    4 => {
                        let due = model.iter_mut().filter(|(_, it)| !it.1 && it.0.visible_at <= count);
                        let first = due.min_by_key(|(offset, it)| (it.0.visible_at, **offset));
                        let first = first.map(|(offset, it)| (*offset, std::mem::replace(it, (it.0, true)).0));
                        prop_assert_eq!(all.begin_copy(count), first);
                    }
                    _ => {
                        all.make_visible_earlier(count);
                        for (message, _) in model.values_mut().filter(|(_, is_being_copied)| !is_being_copied) {
                            message.visible_at -= count;
                            message.set_back += count;
                        }
                    }
                }
                let has = (0..32).filter_map(|at| all.get(at).map(|it| (at, (it.message, it.is_being_copied))));
                prop_assert_eq!(&has.collect::<BTreeMap<_, _>>(), &model);
                prop_assert_eq!((all.len(), all.first()), (model.len(), model.keys().next().copied()));
                prop_assert_eq!(all.is_any_being_copied(), model.values().any(|it| it.1));
                let times = || model.values().filter(|it| !it.1).map(|it| it.0.visible_at);
                prop_assert_eq!(all.visible_at(), times().min().zip(times().max()));
            }
        }
    }
}
