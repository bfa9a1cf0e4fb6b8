//! Finds out what a RocketMQ master has popped and not finished, from the messages in which it has recorded that. Pure.
//!
//! A checkpoint (`ck`) names the messages of one pop, and `ack` and `bAck` those that are acknowledged. All of them
//! wait in the timer topic until the invisible time is over, and then come to the revive topic. RocketMQ's broker reads
//! them there, and copies to the retry topic what is not acknowledged.

use crate::Limit;
use catalog::InFlight;
use groups::GroupQueue;
use proto::body::{PopAck, PopCheckPoint};
use proto::properties;
use proto::timer::TimerRank;
use std::collections::{BTreeMap, BTreeSet};

/// Popped messages that are kept, and as many acknowledgements. They take some 200 MB. A master has so many if
/// its groups pop 17,000 messages a second, and hide each for a minute.
const MAX_MESSAGES: Limit<usize> = Limit { usual: 1_000_000, small: 6 };

/// The kinds of records, by their tags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PopRecord {
    CheckPoint,
    Ack,
}

impl PopRecord {
    const TAGS: [(&str, PopRecord); 3] =
        [("ck", PopRecord::CheckPoint), ("ack", PopRecord::Ack), ("bAck", PopRecord::Ack)];

    /// `None` for a message that is no record of a pop.
    pub(crate) fn tagged(tags: &str) -> Option<PopRecord> {
        Self::TAGS.iter().find(|kind| kind.0 == tags).map(|it| it.1)
    }

    /// Whether a message with this tags code may be a record of a pop. In the timer topic a Baton broker writes when
    /// the message is due, which does not tell its tags.
    pub(crate) fn may_be(tags_code: i64) -> bool {
        let is_timer = TimerRank::from_tags_code(tags_code).is_some();
        is_timer || Self::TAGS.iter().any(|kind| properties::tags_code(Some(kind.0)) == tags_code)
    }
}

/// One pop from one queue.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PopId {
    queue: GroupQueue,
    start_offset: i64,
    pop_time: i64,
}

/// A pop, and an invisible time. If RocketMQ's broker cannot copy a message to the retry topic, it writes another
/// checkpoint for the same pop with a longer one.
type CheckPointId = (PopId, i64);

/// A message that was popped from a RocketMQ master and is not acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OpenMessage {
    pub queue: GroupQueue,
    pub offset: i64,
    pub message: InFlight,
}

/// What a RocketMQ master has left to do.
pub(super) struct Unfinished {
    pub open: Vec<OpenMessage>,
    /// Queues with too many records. Their groups have to pop everything again from these offsets on.
    pub again_from: BTreeMap<GroupQueue, i64>,
}

/// The records that were read so far, in any order.
#[derive(Debug, Default)]
pub(super) struct PopRecords {
    check_points: BTreeMap<CheckPointId, PopCheckPoint>,
    acks: BTreeMap<PopId, BTreeSet<i64>>,
    /// Checkpoints that the RocketMQ master has finished.
    finished: BTreeSet<CheckPointId>,
    /// Messages in `check_points`.
    popped: usize,
    /// Messages in `acks`.
    acked: usize,
    /// The lowest offset of the checkpoints that were not kept, in each queue.
    dropped_from: BTreeMap<GroupQueue, i64>,
}

impl PopRecords {
    /// Adds a record. Ignores what cannot be read, as RocketMQ does.
    pub(super) fn add(&mut self, record: PopRecord, body: &[u8]) {
        match record {
            PopRecord::CheckPoint => {
                let Some((id, point)) = check_point(body) else { return };
                if self.popped < MAX_MESSAGES.get() {
                    self.popped += point.open_offsets().len().max(1);
                    self.check_points.insert((id, point.invisible_time), point);
                } else if self.dropped_from.get(&id.queue).is_none_or(|from| id.start_offset < *from) {
                    self.dropped_from.insert(id.queue, id.start_offset);
                }
            }
            // Its messages come again.
            PopRecord::Ack if self.acked >= MAX_MESSAGES.get() => {}
            PopRecord::Ack => {
                let Ok(ack) = proto::json::from_request::<PopAck>(body) else { return };
                let id = pop_id(&ack.topic, &ack.consumer_group, ack.queue_id, ack.start_offset, ack.pop_time);
                let single = ack.ack_offsets.is_empty().then_some(ack.ack_offset);
                self.acked += ack.ack_offsets.len().max(1);
                self.acks.entry(id).or_default().extend(ack.ack_offsets.into_iter().chain(single));
            }
        }
    }

    /// The RocketMQ master has finished this checkpoint.
    pub(crate) fn add_finished(&mut self, body: &[u8]) {
        self.finished.extend(check_point(body).map(|(id, point)| (id, point.invisible_time)));
    }

    pub(super) fn unfinished(self) -> Unfinished {
        let PopRecords { check_points, acks, finished, dropped_from: mut again_from, .. } = self;
        let mut open = Vec::new();
        for ((id, _), point) in check_points.into_iter().filter(|check_point| !finished.contains(&check_point.0)) {
            let acked = acks.get(&id);
            let message = InFlight {
                pop_time: point.pop_time,
                visible_at: point.pop_time.saturating_add(point.invisible_time),
                is_suspended: point.suspend,
                ..InFlight::default()
            };
            let offsets =
                point.open_offsets().into_iter().filter(|offset| !acked.is_some_and(|acked| acked.contains(offset)));
            match again_from.get_mut(&id.queue) {
                Some(from) => *from = offsets.fold(*from, i64::min),
                None => open.extend(offsets.map(|offset| OpenMessage { queue: id.queue.clone(), offset, message })),
            }
        }
        Unfinished { open, again_from }
    }
}

fn check_point(body: &[u8]) -> Option<(PopId, PopCheckPoint)> {
    let point: PopCheckPoint = proto::json::from_request(body).ok()?;
    let is_named = !point.topic.is_empty() && !point.consumer_group.is_empty();
    let id = pop_id(&point.topic, &point.consumer_group, point.queue_id, point.start_offset, point.pop_time);
    is_named.then_some((id, point))
}

fn pop_id(topic: &str, group: &str, queue_id: i32, start_offset: i64, pop_time: i64) -> PopId {
    PopId { queue: GroupQueue { topic: topic.into(), group: group.into(), queue_id }, start_offset, pop_time }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(start: i64, pop_time: i64) -> String {
        format!(
            r#"{{"bm":0,"bn":"b","c":"G","d":[0,1,3],"it":60000,"n":3,"pt":{pop_time},"q":0,"so":{start},"t":"T"}}"#
        )
    }

    #[test]
    fn what_was_popped_and_not_acknowledged_is_open() {
        let mut records = PopRecords::default();
        // Acknowledgements of a pop may be read before its checkpoint.
        records.add(PopRecord::Ack, br#"{"ao":10,"bn":"b","c":"G","pt":1,"q":0,"so":10,"t":"T"}"#);
        records.add(PopRecord::CheckPoint, point(10, 1).as_bytes());
        records.add(PopRecord::Ack, br#"{"aol":[13],"bn":"b","c":"G","pt":1,"q":0,"so":10,"t":"T"}"#);
        records.add(PopRecord::Ack, br#"{"ao":11,"bn":"b","c":"G","pt":9,"q":0,"so":10,"t":"T"}"#);
        records.add(PopRecord::CheckPoint, b"no checkpoint");
        records.add(PopRecord::CheckPoint, point(20, 2).as_bytes());
        records.add_finished(point(20, 2).as_bytes());
        let open: Vec<_> = records.unfinished().open.into_iter().map(|it| (it.offset, it.message.visible_at)).collect();
        assert_eq!(open, [(11, 60_001)], "another pop's acknowledgement does not count");
    }

    #[test]
    fn a_checkpoint_that_was_written_again_outlives_the_first_one() {
        let mut records = PopRecords::default();
        records.add(PopRecord::CheckPoint, br#"{"c":"G","d":[0],"it":70000,"n":1,"pt":1,"rp":"1","so":10,"t":"T"}"#);
        records.add(PopRecord::CheckPoint, point(10, 1).as_bytes());
        records.add_finished(point(10, 1).as_bytes());
        let open: Vec<_> = records.unfinished().open.into_iter().map(|it| (it.offset, it.message.visible_at)).collect();
        assert_eq!(open, [(10, 70_001)]);
    }

    #[test]
    fn a_queue_with_too_many_records_is_popped_again() {
        let mut records = PopRecords::default();
        (1..=3).for_each(|it| records.add(PopRecord::CheckPoint, point(10 * it, it).as_bytes()));
        records.add(PopRecord::Ack, br#"{"ao":10,"bn":"b","c":"G","pt":1,"q":0,"so":10,"t":"T"}"#);
        let Unfinished { open, again_from } = records.unfinished();
        assert_eq!((open, again_from.into_values().collect()), (vec![], vec![11]));
    }

    #[test]
    fn records_are_known_by_their_tags() {
        assert_eq!(PopRecord::tagged("bAck"), Some(PopRecord::Ack));
        assert!(PopRecord::may_be(properties::tags_code(Some("ck"))) && !PopRecord::may_be(0));
        let timer = TimerRank::of_message("TAGS\u{1}ck\u{2}TIMER_OUT_MS\u{1}1764000000000\u{2}").expect("a timer");
        assert!(PopRecord::may_be(timer.tags_code()), "a slave of RocketMQ's master has this in the timer topic");
        assert_eq!(PopRecord::tagged("TagA"), None);
    }
}
