//! One index file. The index thread writes it, and any thread may read it meanwhile.
//!
//! The file is sparse and not mapped. So a full disk is an error of a write, and a page that the disk cannot read is an
//! error of a read. Neither ends the process.
//!
//! [`IndexFile::put`] writes the entries first, then the slots, then the header. If the process ends in between, a slot
//! may name an entry that the header does not count yet. Such an entry still leads to the one before it.

use super::layout::{ENTRY_SIZE, Entry, FIRST, HEADER_SIZE, Header, IndexSize, Key, SLOT_SIZE};
use crate::disk::Disk;
use crate::sync::{Mutex, RwLock};
use proto::Offset;
use std::fs::{File, OpenOptions};
use std::io;
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// How many entries are read or cleared at once.
const STRETCH: i32 = 4096;
/// Slots that are at most so many bytes apart are read and written together. A system call costs more than the bytes
/// between them. The unique keys that a producer makes in one millisecond have neighbouring slots.
const NEAR: u64 = 4096;
/// Slots that are read together lie in one piece of this size, which limits their memory.
const PIECE: u64 = 64 << 10;

/// A new entry, and where its slot is in the file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Link {
    slot: u64,
    entry: i32,
}

/// Neighbouring slots.
#[derive(Default)]
struct Slots {
    at: u64,
    bytes: Vec<u8>,
}

impl Slots {
    fn of(&mut self, link: &Link) -> &mut [u8; SLOT_SIZE] {
        &mut self.bytes.as_chunks_mut().0[(link.slot - self.at) as usize / SLOT_SIZE]
    }
}

pub(crate) struct IndexFile {
    pub path: PathBuf,
    size: IndexSize,
    file: File,
    disk: Disk,
    /// What readers see. The file's own header is never ahead of its entries either.
    header: Mutex<Header>,
    /// Searches read this, and entries are cleared only after them. At a blank entry one would miss all older ones.
    chains: RwLock<()>,
}

impl IndexFile {
    /// Creates an empty file behind the one with the header `before`.
    pub fn create(path: &Path, size: IndexSize, before: Option<Header>, disk: &Disk) -> io::Result<IndexFile> {
        let file = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(path)?;
        let header = Header::following(before);
        let made = disk
            .set_len(&file, path, size.file_size())
            .and_then(|()| disk.write_at(&file, path, &header.encode(), 0))
            .map(|()| IndexFile::new(path, size, file, header, disk));
        if made.is_err() {
            // Otherwise the next start would have to remove a file without a header. Ignore an error, because the file
            // is empty.
            let _ = disk.remove_file(path);
        }
        made
    }

    /// Opens a file that has this size, which the caller has checked.
    pub fn open(path: &Path, size: IndexSize, disk: &Disk) -> io::Result<IndexFile> {
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let mut buf = [0; HEADER_SIZE];
        file.read_exact_at(&mut buf, 0)?;
        Ok(IndexFile::new(path, size, file, Header::decode(&buf, size.entries), disk))
    }

    fn new(path: &Path, size: IndexSize, file: File, header: Header, disk: &Disk) -> IndexFile {
        let (header, chains) = (Mutex::new(header), RwLock::default());
        IndexFile { path: path.to_owned(), size, file, disk: disk.clone(), header, chains }
    }

    pub fn header(&self) -> Header {
        *self.header.lock()
    }

    /// How many keys still fit.
    pub fn room(&self) -> usize {
        (self.size.entries - self.header().next) as usize
    }

    /// Adds keys, for which there is room, in the order of the log. `last` is the place and the store time of the last
    /// record that was looked at, with or without keys. After an error this may be repeated with the same keys.
    pub fn put(&self, keys: &[Key], last: (Offset, i64)) -> io::Result<()> {
        assert!(keys.len() <= self.room(), "{} keys in {}, room for {}", keys.len(), self.path.display(), self.room());
        let mut header = self.header();
        let first = header.next;
        let link = |(key, entry): (&Key, i32)| Link { slot: self.size.at_slot(key.hash), entry };
        let mut links: Vec<Link> = keys.iter().zip(first..).map(link).collect();
        links.sort_unstable();
        let mut entries = Vec::with_capacity(keys.len() * ENTRY_SIZE);
        for (key, previous) in keys.iter().zip(self.predecessors(&links, first)?) {
            entries.extend_from_slice(&header.add(key, previous).encode());
        }
        header.follow(last.0, last.1);
        if !entries.is_empty() {
            self.write(&entries, self.size.at_entry(first))?;
        }
        // The slots are read a second time, because those of a large round would take 20 MB.
        let mut slots = Slots::default();
        for near in neighbours(&links) {
            self.read_slots(near, &mut slots)?;
            near.iter().for_each(|link| *slots.of(link) = link.entry.to_be_bytes());
            self.write(&slots.bytes, slots.at)?;
        }
        self.set_header(header)
    }

    /// The entry before each new one in its chain. The new ones begin with `first`, and `links` is sorted.
    fn predecessors(&self, links: &[Link], first: i32) -> io::Result<Vec<i32>> {
        let (mut previous, mut slots) = (vec![0; links.len()], Slots::default());
        for near in neighbours(links) {
            self.read_slots(near, &mut slots)?;
            for chain in near.chunk_by(|one, next| one.slot == next.slot) {
                let mut newest = self.below(i32::from_be_bytes(*slots.of(&chain[0])), first)?;
                for link in chain {
                    previous[(link.entry - first) as usize] = newest;
                    newest = link.entry;
                }
            }
        }
        Ok(previous)
    }

    fn read_slots(&self, near: &[Link], slots: &mut Slots) -> io::Result<()> {
        slots.at = near[0].slot;
        slots.bytes.resize((near[near.len() - 1].slot - slots.at) as usize + SLOT_SIZE, 0);
        self.file.read_exact_at(&mut slots.bytes, slots.at)
    }

    /// Calls `each` for the entries with this hash, from the newest to the oldest, until it breaks. `steps` limits how
    /// many entries are read, and is lowered by their number.
    pub fn find(
        &self,
        hash: i32,
        steps: &mut u32,
        each: &mut dyn FnMut(&Entry) -> ControlFlow<()>,
    ) -> io::Result<ControlFlow<()>> {
        let _searching = self.chains.read();
        let mut at = self.newest(hash, self.header().next)?;
        while at >= FIRST {
            if *steps == 0 {
                return Ok(ControlFlow::Break(()));
            }
            *steps -= 1;
            let entry = self.entry(at)?;
            if entry.hash == hash && each(&entry).is_break() {
                return Ok(ControlFlow::Break(()));
            }
            at = earlier(&entry, at);
        }
        Ok(ControlFlow::Continue(()))
    }

    /// The first entry that does not pass. Those that pass come first.
    pub fn partition(&self, passes: impl Fn(&Entry) -> bool) -> io::Result<i32> {
        let end = self.header().next;
        let (mut low, mut high) = (FIRST, end);
        while low < high {
            // Mostly all pass, so begin with the last one.
            let middle = if high == end { end - 1 } else { low + (high - low) / 2 };
            if passes(&self.entry(middle)?) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    /// Removes the entries from `next` on. This may be repeated after an error, or by the next process.
    pub fn cut(&self, next: i32) -> io::Result<()> {
        let mut header = self.header();
        header.used_slots -= self.remove_entries(next)?.min(header.used_slots);
        header.next = next;
        if next > FIRST {
            let last = self.entry(next - 1)?;
            let timestamp = header.begin_timestamp.saturating_add(i64::from(last.seconds) * 1000 + 999);
            header.follow(last.offset, timestamp.min(header.end_timestamp));
        }
        self.set_header(header)
    }

    /// Removes what an interrupted [`IndexFile::put`] has left. RocketMQ cannot follow a slot to entries before those.
    pub fn tidy(&self) -> io::Result<()> {
        self.remove_entries(self.header().next).map(|_| ())
    }

    /// Clears the entries from `next` on. Their slots name again what they named before. Returns how many of the
    /// header's `used_slots` are empty now.
    fn remove_entries(&self, next: i32) -> io::Result<i32> {
        let (counted, mut emptied) = (self.header().next, 0);
        let end = self.end_of_entries(counted)?;
        for at in (next..end).rev() {
            let entry = self.entry(at)?;
            if !entry.is_blank() {
                self.write(&entry.previous.to_be_bytes(), self.size.at_slot(entry.hash))?;
                emptied += i32::from(entry.previous == 0 && at < counted);
            }
        }
        // No new search reaches these entries any more.
        drop(self.chains.write());
        self.clear(next..end)?;
        Ok(emptied)
    }

    pub fn sync(&self) -> io::Result<()> {
        self.disk.sync(&self.file, &self.path)
    }

    /// The newest entry below `next` in the slot of this hash, or 0.
    fn newest(&self, hash: i32, next: i32) -> io::Result<i32> {
        let mut buf = [0; SLOT_SIZE];
        self.file.read_exact_at(&mut buf, self.size.at_slot(hash))?;
        self.below(i32::from_be_bytes(buf), next)
    }

    /// The first entry below `next` in the chain that begins at `at`, or 0.
    fn below(&self, mut at: i32, next: i32) -> io::Result<i32> {
        while at >= next && at < self.size.entries {
            at = earlier(&self.entry(at)?, at);
        }
        Ok(if (FIRST..next).contains(&at) { at } else { 0 })
    }

    fn entry(&self, at: i32) -> io::Result<Entry> {
        let mut buf = [0; ENTRY_SIZE];
        self.file.read_exact_at(&mut buf, self.size.at_entry(at))?;
        Ok(Entry::decode(&buf))
    }

    /// The end of everything that was written from `next` on. An interrupted [`IndexFile::put`] leaves entries there.
    fn end_of_entries(&self, next: i32) -> io::Result<i32> {
        let mut at = next;
        while at < self.size.entries {
            let count = STRETCH.min(self.size.entries - at);
            let mut buf = vec![0; count as usize * ENTRY_SIZE];
            self.file.read_exact_at(&mut buf, self.size.at_entry(at))?;
            if let Some(blank) = buf.chunks(ENTRY_SIZE).position(|it| it.iter().all(|byte| *byte == 0)) {
                return Ok(at + blank as i32);
            }
            at += count;
        }
        Ok(at)
    }

    fn clear(&self, entries: Range<i32>) -> io::Result<()> {
        // From the end: a repeated cut would point slots at entries that an interrupted one has cleared.
        for at in entries.clone().step_by(STRETCH as usize).rev() {
            let count = STRETCH.min(entries.end - at) as usize;
            self.write(&vec![0; count * ENTRY_SIZE], self.size.at_entry(at))?;
        }
        Ok(())
    }

    fn set_header(&self, header: Header) -> io::Result<()> {
        self.write(&header.encode(), 0)?;
        *self.header.lock() = header;
        Ok(())
    }

    fn write(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        self.disk.write_at(&self.file, &self.path, bytes, at)
    }
}

fn neighbours(sorted: &[Link]) -> impl Iterator<Item = &[Link]> {
    sorted.chunk_by(|one, next| next.slot - one.slot <= NEAR && one.slot / PIECE == next.slot / PIECE)
}

/// The entry before this one in its chain, or 0. A chain never leads to newer entries, so that each has an end.
fn earlier(entry: &Entry, at: i32) -> i32 {
    if entry.previous < at { entry.previous.max(0) } else { 0 }
}
