//! Decides which packs can go, and which topics fill a disk. Pure.

use catalog::{Pack, PackState};
use proto::Offset;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A topic fills a disk only if its packs take this part of it: 1 %.
const PART_OF_DISK: u64 = 100;
/// And if they have this part of the largest topic's bytes.
const PART_OF_LARGEST: u64 = 4;

/// What keeps the packs of one topic.
#[derive(Clone, Debug, Default)]
pub struct Keepers {
    /// The first offset that some group has not read, by queue id.
    pub unread: BTreeMap<i32, i64>,
    /// The same for what a command has freed lately.
    pub held: BTreeMap<i32, i64>,
    pub reserved_ms: Option<i64>,
    /// Whether nothing tells who needs its messages. So it is with dead letters that no group reads.
    pub keeps_all: bool,
    pub can_be_undeleted: bool,
    /// The room on the store's disk is worth more than the undoing of a command, as it is for the log's files.
    pub needs_room: bool,
}

impl Keepers {
    /// Of a topic's packs, which are in the order of the log. Live ones go only from the front, so that a new group
    /// finds no hole.
    pub fn unneeded<'a>(
        &self,
        packs: impl Iterator<Item = &'a Arc<Pack>>,
        now_ms: i64,
        log_min: Offset,
    ) -> impl Iterator<Item = &'a Arc<Pack>> {
        let mut keeps_live = false;
        packs.filter(move |pack| {
            let is_live = pack.state == PackState::Live;
            let stays = (is_live && keeps_live) || self.keep(pack, now_ms, log_min);
            keeps_live |= is_live && stays;
            !stays && !pack.is_dropped()
        })
    }

    /// `now_ms` is in ms since 1970, and the master's log begins at `log_min`.
    fn keep(&self, pack: &Pack, now_ms: i64, log_min: Offset) -> bool {
        let has_room = !self.needs_room || pack.history.is_some();
        match pack.state {
            PackState::Dropped(_) => false,
            PackState::Hidden => self.can_be_undeleted && has_room,
            PackState::Live => {
                // Its file may be deleted at any moment, because the pack is there.
                pack.log.end > log_min
                    || self.keeps_all
                    || self.reserved_ms.is_some_and(|it| now_ms < pack.newest_ms.saturating_add(it))
                    || has_unread(pack, &self.unread)
                    || (has_room && has_unread(pack, &self.held))
            }
        }
    }
}

pub(super) fn has_unread(pack: &Pack, unread: &BTreeMap<i32, i64>) -> bool {
    pack.queues.iter().any(|(id, offsets)| unread.get(id).is_some_and(|first| *first < offsets.end))
}

/// Whether a topic is among those that fill a disk which is almost full. All numbers are bytes.
pub(super) fn fills_disk(own_packs: u64, largest_packs: u64, disk: u64) -> bool {
    own_packs > 0 && own_packs >= disk / PART_OF_DISK && own_packs >= largest_packs / PART_OF_LARGEST
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_alone_keeps_a_pack() {
        let pack = Pack { log: 10..100, queues: vec![(2, 5..9)], newest_ms: 1_000, ..Pack::default() };
        let keeps = |keepers: Keepers| keepers.keep(&pack, 2_000, 100);
        let unread = |id, first| Keepers { unread: [(id, first)].into(), ..Keepers::default() };
        let reserved = |ms| Keepers { reserved_ms: Some(ms), ..Keepers::default() };
        assert_eq!([unread(2, 8), unread(2, 9), unread(1, 0)].map(keeps), [true, false, false]);
        assert_eq!([reserved(1_001), reserved(1_000), reserved(i64::MAX)].map(keeps), [true, false, true]);
        assert!(keeps(Keepers { keeps_all: true, ..Keepers::default() }));
        let held = |needs_room| Keepers { held: [(2, 8)].into(), needs_room, ..Keepers::default() };
        assert_eq!([held(false), held(true)].map(keeps), [true, false]);
        assert!(Keepers::default().keep(&pack, 2_000, 0), "its file is still there");
        let hidden = Pack { state: PackState::Hidden, ..pack.clone() };
        assert!(!unread(2, 0).keep(&hidden, 2_000, 100), "these are the groups of a new topic");
        assert!(Keepers { can_be_undeleted: true, ..Keepers::default() }.keep(&hidden, 2_000, 100));
        assert!(!Keepers { can_be_undeleted: true, needs_room: true, ..Keepers::default() }.keep(&hidden, 2_000, 100));
    }

    #[test]
    fn a_pack_stays_behind_one_that_stays() {
        let pack = |start, id| Arc::new(Pack { log: start..start + 10, queues: vec![(id, 0..5)], ..Pack::default() });
        let packs = [pack(0, 1), pack(10, 0), pack(20, 2)];
        let keepers = Keepers { unread: [(0, 4)].into(), ..Keepers::default() };
        assert_eq!(Vec::from_iter(keepers.unneeded(packs.iter(), 0, 30)), [&packs[0]]);
    }

    #[test]
    fn only_large_topics_fill_a_disk() {
        assert_eq!([400, 100, 99].map(|own| fills_disk(own, 400, 1_000)), [true, true, false]);
        assert!(!fills_disk(9, 9, 1_000), "something else fills it");
    }
}
