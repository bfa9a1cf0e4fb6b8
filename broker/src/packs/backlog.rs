//! Decides which archived packs this replica keeps a copy of: those that a group has yet to read, while its disk has
//! room. So an archive leaves no unread message with fewer copies than the log had. What only `reserve.time` keeps is
//! in the archive alone.

use super::Keeper;
use super::copies::ROUND_MS;
use super::integrity::is_complete_in_archive;
use super::shelves::Copy;
use catalog::Pack;
use config::disk_space;
use messaging::{Broker, UnreadMessages};
use node::clock::monotonic_ms;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Unread copies that go before the disk is measured again.
const MAX_EVICTIONS: usize = 16;

impl Keeper {
    /// Marks the archived packs of which this replica needs no copy any more.
    pub(super) async fn release_copies(&mut self) -> anyhow::Result<()> {
        let (broker, shelves, now) = (self.server.broker.clone(), self.server.shelves.clone(), monotonic_ms());
        let table = broker.queues.pack_table();
        let is_kept = |pack: &&Arc<Pack>| pack.history.is_some() && shelves.belongs_here(pack);
        let kept: Vec<_> = table.all().filter(is_kept).cloned().collect();
        // A new pack is not copied before it is known to be unread.
        if now < self.backlog_due && kept.iter().all(|pack| shelves.copy_of(pack).is_some()) {
            return Ok(());
        }
        self.backlog_due = now + broker.replica.live().clean_resource_interval;
        let listed: BTreeSet<_> = table.all().filter(|pack| !pack.is_dropped()).map(|pack| pack.name()).collect();
        shelves.copies.lock().retain(|name, copy| *copy != Copy::Released || listed.contains(name));
        if kept.is_empty() {
            return Ok(());
        }
        let lacks_room =
            shelves.is_simulated() || disk_space::space(&broker.config.root()).is_nearly_full(&broker.replica.live());
        let (unread, read) = node::task::blocking(move || split_unread(&broker, kept)).await?;
        let (whole, absent) = unread.into_iter().partition::<Vec<_>, _>(|it| shelves.copy_of(it) == Some(Copy::Whole));
        let evicted = absent.into_iter().chain(whole.into_iter().rev().take(MAX_EVICTIONS));
        let mut needless = read;
        if lacks_room {
            needless.extend(evicted);
        }
        // Those without a copy first, because they need no request to the archive.
        needless.sort_by_cached_key(|pack| shelves.copy_of(pack) == Some(Copy::Whole));
        for pack in needless {
            // The master uploads again what the archive lacks, and needs the copy for that.
            let may_go = shelves.copy_of(&pack) != Some(Copy::Whole)
                || (monotonic_ms() - now < ROUND_MS && is_complete_in_archive(&shelves, &pack).await?);
            if may_go {
                shelves.copies.lock().insert(pack.name(), Copy::Released);
            }
        }
        Ok(())
    }
}

/// The packs with a message that a group has yet to read, and the others. This reads the queues.
fn split_unread(broker: &Broker, packs: Vec<Arc<Pack>>) -> (Vec<Arc<Pack>>, Vec<Arc<Pack>>) {
    let unread = UnreadMessages::find(broker);
    let mut first_unread = BTreeMap::<(&str, i32), i64>::new();
    for (topic, _, offsets) in unread.offsets() {
        for (id, offset) in offsets {
            first_unread.entry((topic, *id)).and_modify(|first| *first = *offset.min(first)).or_insert(*offset);
        }
    }
    packs.into_iter().partition(|pack| {
        let first = |id: i32| first_unread.get(&(pack.topic.as_str(), id)).copied();
        pack.queues.iter().any(|(id, offsets)| first(*id).is_some_and(|first| first < offsets.end))
    })
}
