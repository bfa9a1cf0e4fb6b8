//! The tables that change with each consumed message: offsets with their pops and resets, queue locks, and how far
//! delays and timers are delivered. Pure.
//!
//! An operation decides, and records the result as an [`Edit`]. [`Progress::apply`] carries out every edit, whether it
//! is this replica's own, its master's or the journal's. So a new table needs a field here, its edit, its field in the
//! snapshot, and an operation. Replication and journal then cover it.

pub(crate) mod delays;
pub(crate) mod locks;
mod offsets;
pub(crate) mod packs;
pub(crate) mod pops;
mod skips;
pub(crate) mod snapshot;
pub(crate) mod update;

use delays::DelayTable;
use locks::{LockTable, LockedQueue};
use offsets::{OffsetTable, key};
use packs::{Pack, PackTable};
use pops::{PopChange, PopProgress};
use proto::Millis;
use proto::body::{ConsumerOffsetTable, DataVersion, DelayOffsetTable, SkipReason, TimerProgress};
use proto::topic::{is_brokers_group, split_key};
use skips::{Skip, SkipTable};
use snapshot::{ByQueue, OffsetFile};
use std::ops::Range;
use std::sync::Arc;
use update::Edit;

#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// What RocketMQ's programs know as the version of the offsets.
    pub(crate) version: DataVersion,
    offsets: OffsetTable,
    skips: SkipTable,
    locks: LockTable,
    delays: DelayTable,
    archive_history: Option<String>,
    packs: PackTable,
    revision: u64,
    /// This replica's own edits that are in no update yet.
    edits: Vec<Edit>,
    /// The delays are small and change often. So they are changed in place, and an update has one edit for all that.
    has_new_delays: bool,
}

/// Where a group reads a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    /// Where it wants to.
    Asked,
    /// Where it wants to, and this is where an operator has moved it. The reset has taken effect.
    Reset,
    /// Where an operator has moved it. The group does not know that yet.
    Moved(i64),
}

/// An offset that was beyond its queue's end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clamped {
    /// `topic@group`.
    pub key: String,
    pub queue_id: i32,
    pub from: i64,
    pub to: i64,
}

impl Progress {
    pub(crate) fn apply(&mut self, edit: &Edit) {
        self.revision += 1;
        match edit {
            Edit::Snapshot(file) => self.restore(file),
            Edit::Offset { key, queue, offset, popped } => {
                self.offsets.put(key, *queue, *offset, popped.as_deref(), self.revision)
            }
            Edit::FirstOffset { key, queue, .. } if self.offsets.at(key, *queue).is_some() => {}
            Edit::FirstOffset { key, queue, offset } => self.offsets.put(key, *queue, *offset, None, self.revision),
            Edit::Reset { key, queue, pending } => self.offsets.set_reset(key, *queue, *pending),
            Edit::Skips { key, queue, skips } => self.skips.put(key, *queue, skips),
            Edit::Remove(keys) => {
                for key in keys {
                    self.offsets.remove(key);
                    self.skips.0.remove(key);
                }
            }
            Edit::Lock { queue, holder } => self.locks.set(queue, holder.as_deref()),
            Edit::ArchiveHistory(id) => self.archive_history.clone_from(id),
            Edit::Pack(pack) => self.packs.put(pack.clone()),
            Edit::RemovePack { topic, position } => self.packs.remove(topic, *position),
            Edit::Delays(file) => self.delays.replace(file),
        }
    }

    fn record(&mut self, edit: Edit) {
        self.apply(&edit);
        self.edits.push(edit);
    }

    pub(crate) fn has_edits(&self) -> bool {
        self.has_new_delays || !self.edits.is_empty()
    }

    /// What operations have changed since the last call.
    pub(crate) fn take_edits(&mut self) -> Vec<Edit> {
        if std::mem::take(&mut self.has_new_delays) {
            self.edits.push(Edit::Delays(Box::new(self.delays.to_file())));
        }
        std::mem::take(&mut self.edits)
    }

    /// Grows with each edit.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Changes when a group gets its first offset in a topic, or loses its last one.
    pub fn readers_revision(&self) -> u64 {
        self.offsets.readers_revision
    }

    pub fn offsets(&self) -> &OffsetTable {
        &self.offsets
    }

    pub fn locks(&self) -> &LockTable {
        &self.locks
    }

    pub fn delays(&self) -> &DelayTable {
        &self.delays
    }

    // ---- snapshots

    pub(crate) fn from_files(mut file: OffsetFile, delays: DelayOffsetTable) -> Progress {
        for (key, offset) in std::mem::take(&mut file.lmq_offset_table) {
            file.offset_table.entry(key).or_default().insert(0, offset);
        }
        let delays = DelayTable::from_file(delays);
        let mut progress = Progress { version: file.data_version, delays, ..Progress::default() };
        progress.restore(&file);
        progress
    }

    pub fn to_file(&self) -> OffsetFile {
        OffsetFile {
            data_version: self.version,
            offset_table: self.offsets.all(),
            pop_table: self.offsets.collect(|committed| committed.popped.as_deref().cloned()),
            reset_queues: self.offsets.resets().clone(),
            skip_table: self.skips.0.clone(),
            lock_table: self.locks.all(),
            archive_history: self.archive_history.clone(),
            packs: self.packs.all().cloned().collect(),
            journal_line: None,
            lmq_offset_table: Default::default(),
        }
    }

    /// The offsets as RocketMQ's slaves get them.
    pub fn to_java(&self) -> ConsumerOffsetTable {
        ConsumerOffsetTable { data_version: self.version, offset_table: self.offsets.all() }
    }

    /// The edits that turn any tables into these.
    pub(crate) fn snapshot(&self) -> Vec<Edit> {
        vec![Edit::Snapshot(Box::new(self.to_file())), Edit::Delays(Box::new(self.delays.to_file()))]
    }

    fn restore(&mut self, file: &OffsetFile) {
        self.offsets = OffsetTable::default();
        for (key, queues) in &file.offset_table {
            let pops = file.pop_table.get(key);
            for (queue_id, offset) in queues {
                let popped = pops.and_then(|pops| pops.get(queue_id)).cloned().map(PopChange::whole);
                self.offsets.put(key, *queue_id, *offset, popped.as_ref(), self.revision);
            }
        }
        self.offsets.set_resets(file.reset_queues.clone());
        self.skips = SkipTable(file.skip_table.clone());
        self.archive_history.clone_from(&file.archive_history);
        self.packs = file.packs.iter().cloned().collect();
        self.locks = LockTable::default();
        file.lock_table.iter().for_each(|(queue, holder)| self.locks.set(queue, Some(holder)));
    }

    // ---- the archive

    pub fn archive_history(&self) -> Option<&str> {
        self.archive_history.as_deref()
    }

    pub fn begin_archive_history(&mut self, id: String) {
        self.record(Edit::ArchiveHistory(Some(id)));
    }

    // ---- packs

    pub fn packs(&self) -> &PackTable {
        &self.packs
    }

    /// Replaces the pack that begins with the same record.
    pub fn put_pack(&mut self, pack: Pack) {
        self.record(Edit::Pack(Arc::new(pack)));
    }

    pub fn remove_pack(&mut self, pack: &Pack) {
        self.record(Edit::RemovePack { topic: pack.topic.clone(), position: pack.log.start });
    }

    // ---- offsets

    /// Stores an offset. It may be lower than before. Returns whether anything changed.
    ///
    /// After a reset other offsets are ignored until the group begins at the new one. Its consumers go on committing
    /// what they read before they heard of the reset. The new offset ends the reset, so pass it only if the group reads
    /// there.
    pub fn commit(&mut self, group: &str, topic: &str, queue_id: i32, offset: i64) -> bool {
        let key = key(topic, group);
        let is_known = self.offsets.at(&key, queue_id).is_some_and(|committed| committed.offset == offset);
        match self.offsets.is_reset_at(&key, queue_id) {
            true if is_known => self.end_reset(key, queue_id),
            false if !is_known => self.put(key, queue_id, offset, None),
            _ => return false,
        }
        true
    }

    /// Stores the offset of a group that pops the queue, and what else a successor needs.
    pub fn commit_popped(&mut self, group: &str, topic: &str, queue_id: i32, offset: i64, popped: Option<PopChange>) {
        let key = key(topic, group);
        // A pop begins anew at an offset that others have set.
        if self.offsets.is_reset_at(&key, queue_id) {
            self.end_reset(key.clone(), queue_id);
        }
        self.put(key, queue_id, offset, popped);
    }

    /// Moves a group. It learns of this with its next pull or pop.
    pub fn reset(&mut self, group: &str, topic: &str, queue_id: i32, offset: i64) {
        self.reset_key(key(topic, group), queue_id, offset);
    }

    /// Notes that a group goes on without these messages. Needs [`proto::release::SKIPS_FORMAT`].
    pub fn skip(&mut self, group: &str, topic: &str, queue_id: i32, offsets: Range<i64>, reason: SkipReason) {
        let key = key(topic, group);
        let skips = skips::with(self.skips.of(&key, queue_id), Skip { offsets, reason });
        self.put_skips(key, queue_id, skips);
    }

    /// Why a group has gone on without a message, if it has.
    pub fn skipped(&self, group: &str, topic: &str, queue_id: i32, offset: i64) -> Option<SkipReason> {
        let skips = self.skips.of(&key(topic, group), queue_id);
        skips.iter().rfind(|skip| skip.offsets.contains(&offset)).map(|skip| skip.reason)
    }

    fn put_skips(&mut self, key: String, queue: i32, skips: Vec<Skip>) {
        if skips != self.skips.of(&key, queue) {
            self.record(Edit::Skips { key, queue, skips });
        }
    }

    /// Where a group that wants to read at `offset` has to read.
    pub fn read_from(&mut self, group: &str, topic: &str, queue_id: i32, offset: i64) -> ReadFrom {
        if !self.offsets.is_reset(group, topic, queue_id) {
            return ReadFrom::Asked;
        }
        match self.offsets.get(group, topic, queue_id) {
            None => ReadFrom::Asked,
            Some(moved) if moved != offset => ReadFrom::Moved(moved),
            Some(_) => {
                self.end_reset(key(topic, group), queue_id);
                ReadFrom::Reset
            }
        }
    }

    /// Takes the offsets and pops that are further than this table's, and returns how many there were. A queue in which
    /// an operator has moved the group keeps its offset.
    pub fn advance(&mut self, offsets: ByQueue<i64>, mut pops: ByQueue<PopProgress>) -> usize {
        let mut taken = 0;
        for (key, queues) in offsets {
            let mut pops = pops.remove(&key).unwrap_or_default();
            for (queue_id, offset) in queues {
                let own = self.offsets.at(&key, queue_id);
                // The other table may wait for acknowledgements that only this one has got.
                let done = own.map_or(0, |own| own.offset);
                let (offset, popped) = pops.remove(&queue_id).map_or((offset, None), |popped| popped.above(done));
                let own_rank = own.map(|own| (own.offset, own.popped.as_ref().map(|popped| popped.next)));
                let rank = Some((offset, popped.as_ref().map(|popped| popped.next)));
                if own_rank < rank && !self.offsets.is_reset_at(&key, queue_id) {
                    self.put(key.clone(), queue_id, offset, popped.map(PopChange::whole));
                    taken += 1;
                }
            }
        }
        taken
    }

    pub fn remove_topic(&mut self, topic: &str) {
        self.remove(|of_topic, _| of_topic == topic);
    }

    pub fn remove_group(&mut self, group: &str) {
        self.remove(|_, of_group| of_group == group);
    }

    /// Removes the offsets for whose topic and group `gone` is true.
    pub fn remove(&mut self, gone: impl Fn(&str, &str) -> bool) {
        let is_gone = |key: &&str| split_key(key).is_some_and(|(topic, group)| gone(topic, group));
        let only_skipped = self.skips.0.keys().map(String::as_str).filter(|key| !self.offsets.has_key(key));
        let keys: Vec<String> = self.offsets.keys().chain(only_skipped).filter(is_gone).map(str::to_owned).collect();
        if !keys.is_empty() {
            self.record(Edit::Remove(keys));
        }
    }

    /// S13: lowers offsets to what their queues had at the promotion. `limit` answers that for topic, queue and offset.
    /// Offsets that changed after `revision` stay.
    ///
    /// For consumers each change counts as a reset. A running one would otherwise go on at its own offset, and skip
    /// messages.
    pub fn clamp(&mut self, revision: u64, limit: impl Fn(&str, i32, i64) -> i64) -> Vec<Clamped> {
        let mut clamped = Vec::new();
        let mut cuts = Vec::new();
        for (key, queue_id, committed) in self.offsets.entries().filter(|(.., entry)| entry.revision <= revision) {
            let topic = split_key(key).map_or(key, |(topic, _)| topic);
            let lowered = |offset| Some(limit(topic, queue_id, offset)).filter(|limit| *limit < offset);
            if let Some(to) = lowered(committed.offset) {
                clamped.push(Clamped { key: key.to_owned(), queue_id, from: committed.offset, to });
            } else if let Some(popped) = committed.popped.as_deref()
                && let Some(end) = lowered(popped.next)
            {
                // What was popped beyond the end was never confirmed, so other messages are in its place.
                let mut rest = popped.clone();
                rest.cut(end);
                let popped = Some(Box::new(PopChange::whole(rest)));
                cuts.push(Edit::Offset { key: key.to_owned(), queue: queue_id, offset: committed.offset, popped });
            }
        }
        cuts.into_iter().for_each(|cut| self.record(cut));
        for Clamped { key, queue_id, to, .. } in clamped.iter().cloned() {
            match split_key(&key).is_some_and(|(_, group)| is_brokers_group(group)) {
                true => self.put(key, queue_id, to, None),
                false => self.reset_key(key, queue_id, to),
            }
        }
        clamped
    }

    fn put(&mut self, key: String, queue: i32, offset: i64, popped: Option<PopChange>) {
        self.record(Edit::Offset { key, queue, offset, popped: popped.map(Box::new) });
    }

    fn reset_key(&mut self, key: String, queue: i32, offset: i64) {
        self.put_skips(key.clone(), queue, skips::below(self.skips.of(&key, queue), offset));
        self.put(key.clone(), queue, offset, None);
        self.record(Edit::Reset { key, queue, pending: true });
    }

    fn end_reset(&mut self, key: String, queue: i32) {
        self.record(Edit::Reset { key, queue, pending: false });
    }

    // ---- queue locks

    /// Takes or refreshes a lock. Returns whether the client now holds it.
    pub fn lock(&mut self, now: Millis, queue: &LockedQueue, client_id: &str) -> bool {
        if !self.locks.may_take(now, queue, client_id) {
            return false;
        }
        if self.locks.holder(queue) != Some(client_id) {
            self.record(Edit::Lock { queue: queue.clone(), holder: Some(client_id.to_owned()) });
        }
        self.locks.refresh(now, queue);
        true
    }

    /// Releases a lock of this client. Other clients' locks stay.
    pub fn unlock(&mut self, queue: LockedQueue, client_id: &str) {
        if self.locks.holder(&queue) == Some(client_id) {
            self.record(Edit::Lock { queue, holder: None });
        }
    }

    /// Removes expired locks, so that they take no memory and no successor inherits them.
    pub fn expire_locks(&mut self, now: Millis) {
        self.locks.expired(now).into_iter().for_each(|queue| self.record(Edit::Lock { queue, holder: None }));
    }

    /// Gives each lock its full time, because the last master may have refreshed it a moment ago.
    pub(crate) fn inherit_locks(&mut self, now: Millis) {
        self.locks.refresh_all(now);
    }

    pub(crate) fn drop_inherited_locks(&mut self) {
        self.locks.inherited().into_iter().for_each(|queue| self.record(Edit::Lock { queue, holder: None }));
    }

    // ---- delay levels and timers

    /// Everything of a level below `offset` is delivered and confirmed. A lower `offset` than before is a late report
    /// and changes nothing.
    pub fn delivered(&mut self, level: i32, offset: i64) {
        if offset > self.delays.get(level) {
            self.change_delays().put(level, offset);
        }
    }

    /// A level's queue ends at `end`, below what was delivered. Lowers the delivered offset, so that the next messages
    /// are not skipped.
    pub fn clamp_delay(&mut self, level: i32, end: i64) {
        if end < self.delays.get(level) {
            self.change_delays().put(level, end);
        }
    }

    /// Changes how far the timers are delivered.
    pub fn change_timers(&mut self, change: impl FnOnce(&mut TimerProgress)) {
        self.change_delays().change_timers(change);
    }

    pub(crate) fn set_delays_version(&mut self, version: DataVersion) {
        self.delays.version = version;
    }

    fn change_delays(&mut self) -> &mut DelayTable {
        self.has_new_delays = true;
        &mut self.delays
    }
}

#[cfg(test)]
mod tests;
