//! Checks what a store makes of the files that a crash has left (S9, S12), and what it reports while it runs (S11).

use super::model::{FILE_SIZE, Model, QUEUES, Stored, TOPICS};
use super::pages::{Pages, SECTOR};
use proto::message::Record;
use proto::{Offset, properties};
use std::collections::BTreeMap;
use std::path::Path;
use store::{Recovery, Store};

/// How the previous process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShutdownKind {
    Clean,
    Killed,
    PowerLost,
}

/// Either nothing, or the broken rule and what broke it.
pub type Finding = Result<(), (&'static str, String)>;

macro_rules! ensure {
    ($holds:expr, $rule:expr, $($what:tt)*) => {
        if !$holds { return Err(($rule, format!($($what)*))) }
    };
}

/// Returns the offset up to which the log has to be complete.
pub fn promised(model: &Model, end: ShutdownKind) -> Offset {
    let limit = if end == ShutdownKind::PowerLost { model.flushed } else { model.end() };
    let whole = model.whole_end(limit);
    let damaged = model.damage.iter().map(|it| it.0).min();
    damaged.map_or(whole, |at| {
        model.whole().map(|it| it.to).filter(|it| *it <= at).last().unwrap_or(model.base).min(whole)
    })
}

/// S7: the store reports a restart of its host as long as the controllers do not know of it, and only then.
pub fn verify_losses(recovery: &Recovery, unreported: bool, hurt: bool) -> Finding {
    let said = recovery.host_restarted;
    ensure!(said || !unreported, "S7", "its host has started anew, and nobody is told");
    ensure!(unreported || !said || hurt, "S7", "its host is said to have started anew, and has not");
    Ok(())
}

/// The store can read the end of its log, whatever happens to the disk.
pub fn verify_reads(store: &Store, model: &Model) -> Finding {
    let from = (model.end() - 300).max(begin(store)).max(model.base);
    let same = read(store, from, model.end()) == model.damaged_bytes(from.min(model.end()), model.end());
    ensure!(same, "S12", "what stands from {from} on is not what was written there");
    Ok(())
}

/// S9 and S12: the log is what remains of the model's. Bytes that were not promised may be missing, but all that is
/// there is right. `noted`: the flushed offset in the checkpoint, if this is the first start after the crash.
pub fn verify_log(
    store: &Store,
    recovery: &Recovery,
    model: &Model,
    end: ShutdownKind,
    kept: &Path,
    noted: Option<Offset>,
) -> Finding {
    let (min, max) = (store.min_offset(), store.max_offset());
    ensure!(max == recovery.max_offset, "S12", "recovery says {}, the log ends at {max}", recovery.max_offset);
    let promised = promised(model, end);
    ensure!(max >= promised, "S12", "the log ends at {max}, what is below {promised} was on disk");
    // If the end of a file is known to be unused, it may be complete although only its beginning was written.
    let unused = model.end() + (FILE_SIZE as Offset - model.end() % FILE_SIZE as Offset) % FILE_SIZE as Offset;
    ensure!(max <= model.end() || max == unused, "S9", "the log ends at {max}, it was cut at {}", model.end());
    ensure!(model.is_boundary(max), "S12", "the log ends at {max}, in the middle of a record");
    ensure!(min < 0 || min <= model.min, "S12", "the log begins at {min}, it was to begin at {}", model.min);
    if min >= 0 {
        let until = max.min(model.end());
        let want = model.damaged_bytes(min.max(model.base).min(until), until);
        let have = read(store, min.max(model.base), until);
        if let Some(at) = (0..want.len()).find(|it| have.get(*it) != Some(&want[*it])) {
            return Err(("S9", format!("byte {} of the log is another one", min.max(model.base) + at as Offset)));
        }
    }
    for (name, bytes) in &model.tails {
        let found = read_tail(&kept.join(name));
        ensure!(found.get(..bytes.len()) == Some(bytes), "S9", "the tail {name} was cut and is not kept");
    }
    let had = model.whole_end(if end == ShutdownKind::PowerLost { model.flushed } else { model.end() });
    // If an earlier start has failed, the cut is reported in its log.
    let told = noted.is_none() || !recovery.cut.is_empty();
    ensure!(max >= had || told, "S12", "the log is cut from {had} to {max}, and nobody is told");
    let known = model.whole_end(model.flushed.min(noted.unwrap_or_default()));
    // If the size of the next record was damaged, the store cannot know that the record was there.
    let size_right = !model.damage.iter().any(|it| (max..max + 8).contains(&it.0));
    let told = recovery.lost_flushed || !size_right;
    ensure!(max >= known || told, "S7", "the log ends at {max}, {known} was on disk, and the set is not told");
    ensure!(
        !recovery.lost_flushed || !model.damage.is_empty() || model.tainted,
        "S7",
        "nothing was lost that was on disk"
    );
    verify_kept(model, max, kept)
}

/// Returns a torn record that looks whole. The end of a sector is missing, and the zeroes there are in fields that no
/// checksum covers and that may be zero. RocketMQ's format has nothing that reveals such a record. It was not flushed,
/// so it was not promised.
pub fn torn_unseen(store: &Store, model: &Model) -> Option<Offset> {
    let (from, until) = (begin(store).max(model.base), store.max_offset().min(model.end()));
    if until < from {
        return None;
    }
    let (have, want) = (read(store, from, until), model.damaged_bytes(from, until));
    let differs = |at: usize| have.get(at) != Some(&want[at]);
    let mut torn = None;
    for at in (0..want.len()).filter(|it| differs(*it)) {
        let offset = from + at as Offset;
        let to_sector_end = SECTOR - offset as usize % SECTOR;
        let zeroes = have.get(at..want.len().min(at + to_sector_end))?.iter().all(|it| *it == 0);
        let record = model.whole().find(|it| it.from <= offset && offset < it.to)?;
        // No checksum covers the queue number and the flag, nor the fields from the system flag to the body's length.
        // The queue reveals a torn queue offset, unless the queue number is torn, too.
        let begin = (record.from - from) as usize;
        let other_queue = (begin + 12..begin + 16).any(differs);
        let unguarded = match offset - record.from {
            20..28 => other_queue,
            field => matches!(field, 12..20 | 36..84),
        };
        if !zeroes || !unguarded || offset < model.flushed {
            return None;
        }
        torn = Some(record.from);
    }
    torn
}

/// Intact records behind a damaged one are kept, whichever start has cut them.
fn verify_kept(model: &Model, max: Offset, kept: &Path) -> Finding {
    let Some(at) = model.whole().position(|it| it.from == max) else { return Ok(()) };
    let (damaged, next) = (&model.records[at], model.records.get(at + 1).filter(|it| it.to <= model.flushed));
    let hit = |it: &Stored| model.damage.iter().any(|flip| (it.from..it.to).contains(&flip.0));
    // The size of the damaged record tells where the next one begins.
    let size_right = !model.damage.iter().any(|flip| (damaged.from..damaged.from + 4).contains(&flip.0));
    let neighbours = next.is_some_and(|it| it.from == damaged.to && !hit(it));
    let Some(next) = next.filter(|_| hit(damaged) && size_right && neighbours) else { return Ok(()) };
    let (from, to) = ((next.from - max) as usize, (next.to - max) as usize);
    let of_this_cut = format!("0-{max}-");
    let found = std::fs::read_dir(kept).into_iter().flatten().flatten();
    let mut tails = found.filter(|it| it.file_name().to_string_lossy().starts_with(&of_this_cut));
    let is_kept = |tail: &std::fs::DirEntry| {
        let bytes = read_tail(&tail.path());
        bytes.get(from..to) == Some(model.bytes(next.from, next.to))
    };
    ensure!(tails.any(|it| is_kept(&it)), "S12", "intact records behind {max} are thrown away");
    Ok(())
}

/// Returns the bytes of a kept tail, and maybe zeroes behind them. Its files are named after their first bytes'
/// offsets.
fn read_tail(folder: &Path) -> Vec<u8> {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let offset = |it: &std::fs::DirEntry| it.file_name().to_string_lossy().parse::<usize>().ok();
    let files: BTreeMap<usize, _> = files.filter_map(|it| Some((offset(&it)?, it.path()))).collect();
    let (first, mut bytes) = (files.keys().next().copied().unwrap_or_default(), Vec::new());
    for (start, path) in files {
        bytes.resize(start - first, 0);
        bytes.extend_from_slice(&std::fs::read(path).unwrap_or_default());
    }
    bytes
}

/// Returns the offset of the first byte in the log, or the end of an empty log.
pub fn begin(store: &Store) -> Offset {
    if store.min_offset() < 0 { store.max_offset() } else { store.min_offset() }
}

pub fn read(store: &Store, from: Offset, to: Offset) -> Vec<u8> {
    let mut bytes = Vec::new();
    while from + (bytes.len() as Offset) < to {
        let at = from + bytes.len() as Offset;
        let Some(slice) = store.slice(at, (to - at) as usize) else { break };
        bytes.extend_from_slice(&slice);
    }
    bytes
}

/// S3: the store confirms and shows only what was confirmed. S12: each queue entry points at its record, and no entry
/// is missing or beyond the log.
pub fn verify_queues(store: &Store, model: &Model) -> Finding {
    let confirm = store.confirm_offset();
    let ends = (confirm, store.max_offset(), model.confirmed);
    ensure!(confirm <= store.max_offset(), "S3", "confirmed {} beyond the end {}", ends.0, ends.1);
    ensure!(confirm <= model.confirmed.max(model.base), "S3", "{} is confirmed, {} was", ends.0, ends.2);
    let visible = confirm.max(store.dispatched_offset());
    let begin = begin(store);
    for (topic, queue) in TOPICS.into_iter().flat_map(|topic| (0..QUEUES).map(move |queue| (topic, queue))) {
        let counts = |it: &&Stored| it.topic == topic && it.queue == queue && it.from >= begin && !model.is_deleted(it);
        let of_it: Vec<&Stored> = model.whole().filter(counts).collect();
        let (low, high) = store.queue_bounds(topic, queue).unwrap_or_default();
        for it in of_it.iter().filter(|it| it.to <= visible) {
            ensure!(
                (low..high).contains(&it.index),
                "S12",
                "{topic}/{queue} shows {low} to {high}: {} at {} is missing",
                it.index,
                it.from
            );
        }
        let mut at = low;
        while at < high {
            let entries = store.entries(topic, queue, at, high - at).map_err(|it| ("S12", it.to_string()))?;
            ensure!(!entries.is_empty(), "S12", "{topic}/{queue} has no entry {at}, and shows {low} to {high}");
            for entry in entries {
                match of_it.iter().find(|it| it.index == at) {
                    Some(it) => {
                        let same = (entry.offset, i64::from(entry.size)) == (it.from, it.to - it.from);
                        ensure!(same, "S12", "{topic}/{queue} {at} is {entry:?}, the record is at {}", it.from);
                        let confirmed = it.to <= model.confirmed;
                        ensure!(confirmed, "S3", "{topic}/{queue} shows {at} at {}, not confirmed", it.from);
                    }
                    None => ensure!(entry.is_pre_blank(), "S12", "{topic}/{queue} {at} is {entry:?}, no record"),
                }
                at += 1;
            }
        }
    }
    Ok(())
}

/// S12: the index files alone are enough for [`verify_keys`].
pub fn verify_index(store: &Store, model: &Model) -> Finding {
    let (indexed, end) = (store.indexed_offset().max(begin(store)), store.dispatched_offset());
    let is_empty = end <= model.base;
    ensure!(indexed >= end || is_empty || model.tainted, "S12", "the index ends at {indexed}, {end} is dispatched");
    verify_keys(store, model)
}

/// S12: each message that consumers see is found by its key, and none that is not confirmed.
pub fn verify_keys(store: &Store, model: &Model) -> Finding {
    // The index skips what it cannot read, and the rest of that file.
    if model.tainted {
        return Ok(());
    }
    let (begin, end) = (begin(store).max(model.base), store.dispatched_offset());
    let visible = |it: &&Stored| it.from >= begin && it.to <= end && !model.is_deleted(it);
    for it in model.whole().filter(visible) {
        let record = Record::decode(model.bytes(it.from, it.to)).map_err(|it| ("S12", it.to_string()))?;
        let key = properties::get(record.properties, properties::KEYS).unwrap_or_default();
        let found = store.query(it.topic, key, 64, usize::MAX, 0..=i64::MAX).map_err(|it| ("S12", it.to_string()))?;
        let offsets = found.messages.iter().filter_map(|it| Some(Record::decode(it).ok()?.physical_offset));
        let offsets: Vec<Offset> = offsets.collect();
        ensure!(
            offsets.contains(&it.from),
            "S12",
            "the key of {}/{} at {} finds {offsets:?}",
            it.topic,
            it.queue,
            it.from
        );
        let confirmed = store.confirm_offset().max(end);
        ensure!(offsets.iter().all(|it| *it < confirmed), "S3", "a key finds {offsets:?}, {confirmed} is confirmed");
    }
    Ok(())
}

/// S11: a loss of power would leave everything that the store reports as flushed.
pub fn verify_flushed(store: &Store, model: &Model, pages: &Pages, log: &Path, from: Offset) -> Finding {
    let flushed = store.flushed_offset();
    ensure!(flushed <= model.end(), "S11", "flushed {flushed}, the log ends at {}", model.end());
    let mut at = from.max(model.base).max(begin(store));
    while at < flushed {
        let start = at - at % FILE_SIZE as Offset;
        let to = flushed.min(start + FILE_SIZE as Offset);
        let on_disk =
            pages.holds(&log.join(format!("{start:020}")), (at - start) as usize, &model.damaged_bytes(at, to));
        ensure!(on_disk, "S11", "{flushed} is said to be on disk, what stands from {at} on is not");
        at = to;
    }
    Ok(())
}
