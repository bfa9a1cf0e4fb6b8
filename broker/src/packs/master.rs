//! What only the master does with packs: it writes them, moves them to where they belong, and drops them.

use super::shelves::Copy;
use super::{Keeper, writer};
use anyhow::{Context, anyhow, ensure};
use catalog::attributes::HOUR_MS;
use catalog::{Pack, PackState};
use config::disk_space;
use futures_util::FutureExt;
use messaging::packs::listing;
use messaging::{Broker, UnreadMessages};
use node::clock::{monotonic_ms, wall_ms};
use node::task;
use proto::Offset;
use queues::pack_format::INDEX;
use queues::{Mastership, PackSource, cut, is_packable};
use std::sync::Arc;
use store::AgeOf;

/// The list is written and sent as a whole. Beyond this, messages keep their files of the log.
const MOST_PACKS: usize = 100_000;
/// Packs that one round moves or deletes.
const BATCH: usize = 16;
/// How long the list tells replicas that are away to delete a pack, in ms.
pub(super) const TOLD_FOR_MS: i64 = 24 * HOUR_MS;

impl Keeper {
    /// Returns whether more work is waiting.
    pub(super) async fn lead(&mut self, mastership: &Mastership) -> anyhow::Result<bool> {
        let broker = self.server.broker.clone();
        let (now, now_ms) = (monotonic_ms(), wall_ms());
        if now < self.due || (!broker.uses_packs() && self.secured.0.is_empty()) {
            return Ok(false);
        }
        self.due = now + broker.replica.live().clean_resource_interval;
        // By a wrong clock each `reserve.time` may be over.
        let is_doubtful = self.clock.is_doubtful(now as i64, now_ms);
        let dropped = if is_doubtful { Ok(()) } else { drop_unneeded(&broker, mastership, now_ms).await };
        // No step keeps another one from its turn.
        let written = self.write_oldest_file(mastership, now_ms).await;
        let moved = self.move_strays(mastership).await;
        let completed = self.complete_archive().await;
        let removed = if is_doubtful { Ok(false) } else { self.remove_dropped(mastership, now_ms).await };
        if [&written, &moved, &removed].iter().any(|it| matches!(it, Ok(true))) {
            self.due = 0;
        }
        dropped.and(completed)?;
        Ok(written.context("a pack cannot be written, so its file of the log stays")? | moved? | removed?)
    }

    /// Writes the packs of the first expired file that lacks any. Returns whether there was one.
    async fn write_oldest_file(&mut self, mastership: &Mastership, now_ms: i64) -> anyhow::Result<bool> {
        let (broker, shelves) = (self.server.broker.clone(), self.server.shelves.clone());
        let reader = broker.clone();
        let topics =
            if broker.uses_packs() { task::blocking(move || to_pack(&reader, now_ms)).await? } else { Vec::new() };
        if topics.is_empty() {
            return Ok(false);
        }
        let count = broker.queues.pack_table().count() + topics.len();
        ensure!(count <= MOST_PACKS, "this set has {MOST_PACKS} packs: let groups read on, or shorten a reserve.time");
        let shelf = shelves.for_new_packs().await?;
        let mut failure = None;
        for (topic, position) in topics {
            let write = async {
                let store = broker.store.clone();
                let mut pack = task::blocking(move || cut::outline(&store, &topic, position)).await??;
                ensure!(pack.log.contains(&position), "the queues of {} have changed", pack.topic);
                pack.history = shelf.history().map(str::to_owned);
                self.note_folder(&pack);
                pack.bytes = writer::from_log(&broker.store, &shelf, &pack).await?;
                broker.replica.metrics.pack_written_bytes.inc_by(pack.bytes);
                if pack.history.is_none() {
                    shelves.copies.lock().insert(pack.name(), Copy::Whole);
                }
                tracing::debug!(topic = pack.topic, name = pack.name(), bytes = pack.bytes, "wrote a pack");
                anyhow::Ok(listing::add(&broker, mastership, pack).await?)
            };
            // The next topic would wait just as long for a bucket that is away.
            if let Err(error) = write.await {
                failure = Some(error);
                break;
            }
        }
        failure.map_or(Ok(true), Err)
    }

    /// Copies the packs that lie elsewhere: in the history that this set was restored from, or where they belonged
    /// before the archive was switched on or off. Returns whether there were any.
    async fn move_strays(&mut self, mastership: &Mastership) -> anyhow::Result<bool> {
        let shelves = self.server.shelves.clone();
        let Ok(shelf) = shelves.for_new_packs().await else { return Ok(false) };
        let history = shelf.history().map(str::to_owned);
        let is_stray = |it: &&Arc<Pack>| it.history != history && !it.is_dropped() && !shelves.lacks(it);
        let strays: Vec<_> =
            self.server.broker.queues.pack_table().all().filter(is_stray).take(BATCH).cloned().collect();
        for pack in &strays {
            let (shelves, name) = (&*shelves, pack.name());
            self.note_folder(&Pack { history: history.clone(), ..Pack::clone(pack) });
            let read = |part: String| async move { shelves.get(pack, &part).await.map_err(|it| anyhow!(it)) }.boxed();
            let copied = writer::from_copy(&shelf, &name, &read).await;
            copied.with_context(|| format!("a pack of {} cannot be moved to where it belongs", pack.topic))?;
            if history.is_none() {
                shelves.copies.lock().insert(name.clone(), Copy::Whole);
            }
            let moved = |it: &Pack| (it.name() == name).then(|| Pack { history: history.clone(), ..it.clone() });
            listing::change(mastership, &pack.topic, moved)?;
        }
        Ok(!strays.is_empty())
    }

    /// Removes dropped packs from the list, and from the archive once none of its points lists them.
    async fn remove_dropped(&mut self, mastership: &Mastership, now_ms: i64) -> anyhow::Result<bool> {
        let config = &self.server.broker.config;
        let archived_ms = (config.tiered_store_file_reserved_time as i64).saturating_add(1).saturating_mul(HOUR_MS);
        let own = self.server.shelves.own_history();
        let is_due = |pack: &&Arc<Pack>| match (pack.state, &pack.history) {
            (PackState::Dropped(at), None) => now_ms - at >= TOLD_FOR_MS,
            (PackState::Dropped(at), Some(_)) => now_ms - at >= archived_ms && own.is_some() == config.has_archive(),
            _ => false,
        };
        // The current list, because this round may have written a dropped pack anew.
        let due: Vec<_> = self.server.broker.queues.pack_table().all().filter(is_due).take(BATCH).cloned().collect();
        for pack in &due {
            // Another history belongs to another life of the set, which may go on.
            let own = own.as_ref().filter(|it| pack.history.as_deref() == Some(it.id()));
            if let Some(history) = own.filter(|_| config.tiered_store_delete_file_enable) {
                history.shelf().delete(&pack.name(), INDEX).await.context("an expired pack cannot be deleted")?;
            }
            mastership.tables.edit(|progress| progress.remove_pack(pack))?;
        }
        Ok(!due.is_empty())
    }
}

/// The topics that keep the oldest expired file which packs can free, each with a message there.
fn to_pack(broker: &Broker, now_ms: i64) -> Vec<(String, Offset)> {
    let store = &broker.store;
    let expired = store.expired_below(now_ms, store.dispatched_offset(), AgeOf::Messages);
    if expired <= store.min_offset() {
        return Vec::new();
    }
    let mut topics = UnreadMessages::find(broker).positions();
    topics.retain(|topic, position| is_packable(topic) && (store.min_offset()..expired).contains(position));
    let file = |position: &Offset| position / store.log_file_size() as Offset;
    let first = topics.values().map(file).min();
    topics.into_iter().filter(|it| Some(file(&it.1)) == first).collect()
}

async fn drop_unneeded(broker: &Arc<Broker>, mastership: &Mastership, now_ms: i64) -> anyhow::Result<()> {
    if broker.queues.pack_table().is_empty() {
        return Ok(());
    }
    let reader = broker.clone();
    let find = move || {
        let unneeded = listing::unneeded(&reader, now_ms);
        if unneeded.is_empty() { Vec::from_iter(given_up(&reader)) } else { unneeded }
    };
    for pack in task::blocking(find).await? {
        mastership.tables.edit(|progress| {
            // A deletion or an undeletion may have come between.
            if progress.packs().of(&pack.topic).any(|it| *it == pack) {
                progress.put_pack(Pack { state: PackState::Dropped(now_ms), ..Pack::clone(&pack) });
            }
        })?;
    }
    Ok(())
}

/// The oldest pack on a disk that is almost full, if the operator accepts its loss.
fn given_up(broker: &Broker) -> Option<Arc<Pack>> {
    let config = broker.replica.live();
    if !config.clean_file_forcibly_enable || !disk_space::space(&config.root()).is_almost_full(&config) {
        return None;
    }
    let table = broker.queues.pack_table();
    let oldest = table.all().filter(|it| it.history.is_none() && !it.is_dropped()).min_by_key(|it| it.log.start)?;
    tracing::warn!(topic = oldest.topic, "the disk is almost full: deleting the oldest pack (cleanFileForciblyEnable)");
    Some(oldest.clone())
}
