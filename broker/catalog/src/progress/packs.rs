//! The list of packs, which have the messages that outlive their file of the log. Pure.

use proto::Offset;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// All messages that one topic has in one file of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Pack {
    pub topic: String,
    /// From its first record to the end of the file.
    pub log: Range<Offset>,
    /// The queue offsets of its messages, by queue id.
    pub queues: Vec<(i32, Range<i64>)>,
    /// Store times in ms since 1970.
    pub oldest_ms: i64,
    pub newest_ms: i64,
    /// As it is stored.
    pub bytes: u64,
    /// The archive's history that has it. Without one, each replica has it in its store.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<String>,
    pub state: PackState,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum PackState {
    #[default]
    Live,
    /// Its topic is deleted, which can still be undone.
    Hidden,
    /// Nobody has needed it since this time, in ms since 1970. Its objects may still be there.
    Dropped(i64),
}

impl Pack {
    /// Of its folder. The time tells it from a pack of a log that an unclean election has cut.
    pub fn name(&self) -> String {
        format!("{:020}-{:013}", self.log.start, self.newest_ms)
    }

    pub fn offsets(&self, queue_id: i32) -> Option<Range<i64>> {
        let at = self.queues.binary_search_by_key(&queue_id, |it| it.0).ok()?;
        Some(self.queues[at].1.clone())
    }

    pub fn is_dropped(&self) -> bool {
        matches!(self.state, PackState::Dropped(_))
    }
}

type OfTopic = BTreeMap<Offset, Arc<Pack>>;

/// Cheap to clone. All lists are in the order of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PackTable(Arc<BTreeMap<String, Arc<OfTopic>>>);

impl PackTable {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn count(&self) -> usize {
        self.0.values().map(|it| it.len()).sum()
    }

    pub fn topics(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    pub fn all(&self) -> impl Iterator<Item = &Arc<Pack>> {
        self.0.values().flat_map(|it| it.values())
    }

    pub fn of(&self, topic: &str) -> impl DoubleEndedIterator<Item = &Arc<Pack>> + use<'_> {
        self.0.get(topic).into_iter().flat_map(|it| it.values())
    }

    /// Those that consumers read.
    pub fn live(&self, topic: &str) -> impl DoubleEndedIterator<Item = &Arc<Pack>> + use<'_> {
        self.of(topic).filter(|it| it.state == PackState::Live)
    }

    /// The live packs with messages of a queue, each with their offsets.
    pub fn of_queue(
        &self,
        topic: &str,
        queue_id: i32,
    ) -> impl DoubleEndedIterator<Item = (&Arc<Pack>, Range<i64>)> + use<'_> {
        self.live(topic).filter_map(move |it| Some((it, it.offsets(queue_id)?)))
    }

    /// The pack with a queue's message at `offset`, or else with the next one that is in a pack.
    pub fn at_or_after(&self, topic: &str, queue_id: i32, offset: i64) -> Option<(&Arc<Pack>, Range<i64>)> {
        self.of_queue(topic, queue_id).find(|(_, offsets)| offset < offsets.end)
    }

    /// The first offset from `offset` on whose message is in none of the packs that end at `below` or before.
    pub fn first_unpacked(&self, topic: &str, queue_id: i32, offset: i64, below: Offset) -> i64 {
        let packs = self.of_queue(topic, queue_id).filter(|(pack, _)| pack.log.end <= below);
        packs.fold(offset, |next, (_, offsets)| if offsets.contains(&next) { offsets.end } else { next })
    }

    pub(super) fn put(&mut self, pack: Arc<Pack>) {
        let of_topic = Arc::make_mut(&mut self.0).entry(pack.topic.clone()).or_default();
        Arc::make_mut(of_topic).insert(pack.log.start, pack);
    }

    pub(super) fn remove(&mut self, topic: &str, position: Offset) {
        let topics = Arc::make_mut(&mut self.0);
        let Some(of_topic) = topics.get_mut(topic) else { return };
        Arc::make_mut(of_topic).remove(&position);
        if of_topic.is_empty() {
            topics.remove(topic);
        }
    }
}

impl FromIterator<Arc<Pack>> for PackTable {
    fn from_iter<I: IntoIterator<Item = Arc<Pack>>>(packs: I) -> PackTable {
        let mut table = PackTable::default();
        packs.into_iter().for_each(|it| table.put(it));
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hole_a_hidden_pack_and_the_limit_each_end_what_is_packed() {
        let pack = |file: Offset, offsets, state| {
            let (topic, queues) = ("T".to_owned(), vec![(1, offsets)]);
            Arc::new(Pack { topic, log: file..file + 100, queues, state, ..Pack::default() })
        };
        let table = PackTable::from_iter([
            pack(0, 0..5, PackState::Live),
            pack(100, 5..9, PackState::Live),
            pack(300, 12..15, PackState::Live),
            pack(400, 15..20, PackState::Hidden),
        ]);
        let unpacked = |offset, below| table.first_unpacked("T", 1, offset, below);
        assert_eq!([unpacked(2, 500), unpacked(2, 100), unpacked(9, 500), unpacked(12, 500)], [9, 5, 9, 15]);
        assert_eq!(table.first_unpacked("T", 0, 2, 500), 2);
        let next = |offset| table.at_or_after("T", 1, offset).map(|it| it.1);
        assert_eq!([next(4), next(10), next(15)], [Some(0..5), Some(12..15), None]);
    }
}
