//! Makes the next commit log file and the next pages before they are needed, so that no append waits for the kernel.

use crate::disk::Disk;
use crate::log::mapped_file::MappedFile;
use crate::sync::{AtomicI64, Mutex};
use crate::wake::Wake;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tracing::warn;

/// The kernel provides pages in steps of so many bytes.
const PREFAULT_STEP: usize = 1 << 20;

pub(crate) struct Allocator {
    pub dir: PathBuf,
    pub file_size: u64,
    pub disk: Disk,
    /// The file that was made ahead. Locked while one is being made, so that an append that needs it waits instead of
    /// making it twice.
    ready: Mutex<Option<Arc<MappedFile>>>,
    /// Start of the file that was asked for last; -1 when none.
    wanted: AtomicI64,
    /// Whether the thread has yet to try that file. It tries once, because a failed try takes the last free blocks.
    is_asked: AtomicBool,
    /// A file, and the position from which it needs pages soon.
    pages_wanted: Mutex<Option<(Weak<MappedFile>, usize)>>,
    pub wake: Wake,
}

impl Allocator {
    pub fn new(dir: PathBuf, file_size: u64, disk: Disk) -> Allocator {
        let (ready, wanted) = (Mutex::new(None), AtomicI64::new(-1));
        Allocator {
            dir,
            file_size,
            disk,
            ready,
            wanted,
            is_asked: false.into(),
            pages_wanted: Mutex::default(),
            wake: Wake::default(),
        }
    }

    /// Asks for the file at `start` in the background. Cheap when it was asked for already.
    pub fn request(&self, start: i64) {
        if self.wanted.swap(start, Ordering::AcqRel) != start {
            self.is_asked.store(true, Ordering::Release);
            self.wake.wake();
        }
    }

    /// Says that `len` bytes were written at `at`. The kernel zeroes a page when it is first used, which
    /// takes longer than the copy, and would happen under the append lock.
    pub fn request_pages(&self, file: &Arc<MappedFile>, at: usize, len: usize) {
        if at % PREFAULT_STEP + len >= PREFAULT_STEP {
            *self.pages_wanted.lock() = Some((Arc::downgrade(file), at + len));
            self.wake.wake();
        }
    }

    fn prefault(&self) {
        let Some((file, at)) = self.pages_wanted.lock().take() else { return };
        let Some(file) = file.upgrade() else { return };
        let _only_slower = node::time_slice::preemptible(|| file.populate(at..file.size().min(at + 2 * PREFAULT_STEP)));
    }

    /// The file at `start`: the one made ahead, or made now.
    pub fn take(&self, start: i64) -> io::Result<Arc<MappedFile>> {
        let mut ready = self.ready.lock();
        if let Some(file) = ready.take_if(|file| file.start == start) {
            return Ok(file);
        }
        self.remove(&mut ready)?;
        MappedFile::create(&self.dir, start, self.file_size, &self.disk).map(Arc::new)
    }

    /// Makes the file at `start` ahead, unless it is there. Returns why that fails.
    pub fn ensure(&self, start: i64) -> io::Result<()> {
        let mut ready = self.ready.lock();
        if ready.as_ref().is_some_and(|file| file.start == start) {
            return Ok(());
        }
        self.remove(&mut ready)?;
        // An allocation that fails takes the last free blocks for a moment, and small files would fail too.
        let disk = rustix::fs::statvfs(&self.dir)?;
        if disk.f_bavail * disk.f_frsize < self.file_size {
            return Err(io::ErrorKind::StorageFull.into());
        }
        *ready = Some(Arc::new(MappedFile::create(&self.dir, start, self.file_size, &self.disk)?));
        Ok(())
    }

    /// Removes the file made ahead, if no append has taken it.
    pub fn discard(&self) -> io::Result<()> {
        let mut ready = self.ready.lock();
        self.wanted.store(-1, Ordering::Release);
        self.remove(&mut ready)
    }

    /// After an error the file is still known, so that the next try removes it. Otherwise it could stay on disk, behind
    /// a gap in the log.
    fn remove(&self, ready: &mut Option<Arc<MappedFile>>) -> io::Result<()> {
        if let Some(file) = ready {
            self.disk.ensure_removed(&file.path)?;
        }
        *ready = None;
        Ok(())
    }

    /// The thread's loop.
    pub fn run(&self, stopped: &dyn Fn() -> bool) {
        self.wake.register_thread();
        while !stopped() {
            self.prefault();
            if self.is_asked.swap(false, Ordering::AcqRel) { self.preallocate() } else { std::thread::park() }
        }
    }

    /// Makes the file that was asked for last, if it is not there.
    pub fn preallocate(&self) {
        let mut ready = self.ready.lock();
        // Read the request under the lock, because a truncation cancels it.
        let start = self.wanted.load(Ordering::Acquire);
        if start < 0 || ready.is_some() || self.dir.join(crate::log::mapped_file::file_name(start)).exists() {
            return;
        }
        match MappedFile::create(&self.dir, start, self.file_size, &self.disk) {
            Ok(file) => *ready = Some(Arc::new(file)),
            Err(error) => {
                warn!(start, %error, "next commit log file not made ahead; the append that needs it tries again")
            }
        }
    }
}
