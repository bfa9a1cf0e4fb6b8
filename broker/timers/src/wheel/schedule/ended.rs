//! Timers that must not be delivered: a producer has recalled them, or a copy was delivered. Pure.

use super::PRECISION_MS;
use crate::Limit;
use crate::wheel::message::recalled_key;
use proto::timer::TimerKind;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Maximum number of marks in memory. They take some 50 MB. While there are so many, further recalls do not count.
const MAX_IN_MEMORY: Limit<usize> = Limit { usual: 1 << 20, small: 1 << 10 };
/// With so many marks, producers recall no more timers that are due soon, and copies are not marked. A missing mark of
/// a copy only repeats a message. The rest is for the recalls in the queue, whose producers have their responses.
const MAX_EARLY_MARKS: Limit<usize> = Limit { usual: MAX_IN_MEMORY.usual / 2, small: MAX_IN_MEMORY.small / 2 };

/// What a timer and its copies have in common. A producer may send a message again, to several topics, or with other
/// content, all with the same unique key.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct TimerId<'a> {
    pub topic: &'a str,
    pub queue_id: &'a str,
    pub unique_key: &'a str,
    /// In milliseconds since 1970.
    pub due: i64,
    /// When the producer has sent it, in milliseconds since 1970.
    pub born: i64,
    pub flag: i32,
    pub properties: SentProperties<'a>,
    pub body_crc: i32,
}

/// A timer's properties. Its copies have the same hash: brokers change only the order, and those about timers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SentProperties<'a>(pub &'a str);

impl Hash for SentProperties<'_> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let is_added = |name: &str| name.starts_with("TIMER_") || name == proto::properties::TOPIC_DELETED;
        let sent = proto::properties::pairs(self.0).filter(|(name, _)| !is_added(name));
        sent.collect::<BTreeSet<_>>().hash(hasher);
    }
}

/// Marks of timers, each with the time at which the timer is due.
#[derive(Debug, Default)]
pub(crate) struct Ended {
    recalls: BTreeSet<(u128, i64)>,
    copies: BTreeSet<(u128, i64)>,
}

impl Ended {
    /// Recalls the timers that are due at `due`, or less than a second later. The key comes from [`recalled_key`].
    pub(crate) fn recall(&mut self, key: &str, due: i64) {
        if !self.is_full() {
            self.recalls.insert((hash(key), due));
        }
    }

    /// Whether a recall that a producer asks for now would count.
    pub(crate) fn has_room(&self) -> bool {
        self.marks() < MAX_EARLY_MARKS.get()
    }

    /// Whether no further recall counts.
    pub(crate) fn is_full(&self) -> bool {
        self.marks() >= MAX_IN_MEMORY.get()
    }

    /// The recall was not appended.
    pub(crate) fn take_back(&mut self, key: &str, due: i64) {
        self.recalls.remove(&(hash(key), due));
    }

    pub(crate) fn copy_delivered(&mut self, timer: &TimerId<'_>) {
        if self.has_room() {
            self.copies.insert((hash(timer), timer.due));
        }
    }

    /// Forgets the delivered copies. Another master may have had their deliveries cut from the log.
    pub(crate) fn only_recalls(self) -> Ended {
        Ended { copies: BTreeSet::new(), ..self }
    }

    fn marks(&self) -> usize {
        self.recalls.len() + self.copies.len()
    }

    /// Why a timer is not to be delivered: it was recalled, or a copy was delivered. `None` if it is to be.
    pub(crate) fn why(&self, timer: &TimerId<'_>) -> Option<TimerKind> {
        if self.marks() == 0 {
            return None;
        }
        let key = hash(recalled_key(timer.topic, timer.unique_key));
        let earliest = timer.due.saturating_sub(PRECISION_MS - 1);
        if self.recalls.range((key, earliest)..=(key, timer.due)).next().is_some() {
            return Some(TimerKind::Recall);
        }
        self.copies.contains(&(hash(timer), timer.due)).then_some(TimerKind::Copy)
    }

    /// Forgets the timers that are due before `due`.
    pub(crate) fn forget_before(&mut self, due: i64) {
        self.recalls.retain(|mark| mark.1 >= due);
        self.copies.retain(|mark| mark.1 >= due);
    }
}

fn hash(what: impl Hash) -> u128 {
    let half = |which: u8| {
        let mut hasher = DefaultHasher::new();
        (which, &what).hash(&mut hasher);
        u128::from(hasher.finish())
    };
    half(0) << 64 | half(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DUE: i64 = 5_000;
    const TIMER: TimerId<'_> = TimerId {
        topic: "T",
        queue_id: "3",
        unique_key: "K",
        due: DUE,
        born: 7,
        flag: 0,
        properties: SentProperties(""),
        body_crc: 0,
    };

    #[test]
    fn a_recall_counts_for_its_key_and_its_time_only() {
        let mut ended = Ended::default();
        ended.recall("T+K", DUE);
        for (what, timer, wanted) in [
            ("its timer", TIMER, true),
            ("RocketMQ has rounded its time", TimerId { due: DUE + 999, ..TIMER }, true),
            ("sent again", TimerId { due: DUE + 1000, ..TIMER }, false),
            ("sent before", TimerId { due: DUE - 1, ..TIMER }, false),
            ("another key", TimerId { unique_key: "L", ..TIMER }, false),
            ("another topic", TimerId { topic: "U", ..TIMER }, false),
            ("another topic with a similar key", TimerId { topic: "U", unique_key: "T+K", ..TIMER }, false),
        ] {
            assert_eq!(ended.why(&timer), wanted.then_some(TimerKind::Recall), "{what}");
        }
        ended.take_back("T+K", DUE);
        assert_eq!(ended.why(&TIMER), None);
    }

    #[test]
    fn a_copy_replaces_its_own_timer_only() {
        let mut ended = Ended::default();
        ended.copy_delivered(&TimerId { properties: SentProperties("TIMER_ROLL_TIMES\u{1}1\u{2}"), ..TIMER });
        assert_eq!(ended.why(&TIMER), Some(TimerKind::Copy));
        for other in [
            TimerId { topic: "U", ..TIMER },
            TimerId { queue_id: "4", ..TIMER },
            TimerId { due: DUE + 1, ..TIMER },
            TimerId { born: 8, ..TIMER },
            TimerId { flag: 1, ..TIMER },
            TimerId { properties: SentProperties("user\u{1}7\u{2}"), ..TIMER },
            TimerId { body_crc: 1, ..TIMER },
        ] {
            assert_eq!(ended.why(&other), None, "{other:?}");
        }
        ended.forget_before(DUE + 1);
        assert_eq!(ended.why(&TIMER), None);
    }

    #[test]
    fn copies_leave_room_for_recalls() {
        let mut ended = Ended::default();
        (0..MAX_IN_MEMORY.get() as i64)
            .for_each(|born| ended.copy_delivered(&TimerId { born, unique_key: "copy", ..TIMER }));
        ended.recall("T+K", DUE);
        assert_eq!(ended.why(&TIMER), Some(TimerKind::Recall));
    }

    #[test]
    fn the_marks_have_a_limit() {
        let mut ended = Ended::default();
        (0..2 * MAX_IN_MEMORY.get() as i64).for_each(|due| ended.recall("K", due));
        assert_eq!(ended.marks(), MAX_IN_MEMORY.get());
    }
}
