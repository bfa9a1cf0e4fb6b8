//! The files of the consume queues, which are opened when they are used. Only some of them stay open: a broker may have
//! more queues than its process may have file descriptors.
//!
//! When there are too many, the file that was opened first is closed, unless it was used since it was last looked at
//! (the clock algorithm). So the use of an open file needs no lock that all queues share.

use crate::disk::lacks_descriptor;
use crate::sync::Mutex;
use node::log_limiter::LogLimiter;
use rustix::process::{Resource, getrlimit};
use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use tracing::warn;

/// One of this many file descriptors of the process is for queues. Client connections may take seven eighths of them
/// (`node::listener`), and the commit log needs some, too.
const ONE_IN: usize = 16;
const FEWEST: usize = 8;
const MOST: usize = 4096;

static NO_DESCRIPTOR: LogLimiter = LogLimiter::new();

/// The queue files that are open.
pub(crate) struct OpenFiles {
    most: usize,
    /// Each open file is here once, in the order in which they will be looked at.
    files: Mutex<VecDeque<Weak<QueueFile>>>,
}

/// One file of a consume queue.
pub(crate) struct QueueFile {
    /// Index of its first entry.
    pub start: i64,
    pub path: PathBuf,
    file: Mutex<Option<Arc<File>>>,
    /// Whether the file was used since it was last looked at.
    is_used: AtomicBool,
    all: Arc<OpenFiles>,
}

impl OpenFiles {
    /// Keeps at most `most` files open, and those that are in use at the moment.
    pub fn new(most: usize) -> Arc<OpenFiles> {
        Arc::new(OpenFiles { most, files: Mutex::default() })
    }

    /// Keeps as many files open as the process's limit allows.
    pub fn within_limit() -> Arc<OpenFiles> {
        let limit = getrlimit(Resource::Nofile).current.and_then(|it| usize::try_from(it).ok());
        OpenFiles::new((limit.unwrap_or(usize::MAX) / ONE_IN).clamp(FEWEST, MOST))
    }

    fn add(&self, file: &Arc<QueueFile>) {
        let mut files = self.files.lock();
        files.push_back(Arc::downgrade(file));
        // In the first turn all files may have been used.
        for _ in 0..2 * files.len() {
            if files.len() <= self.most {
                break;
            }
            let Some(first) = files.pop_front() else { break };
            if first.upgrade().is_some_and(|it| it.is_used.swap(false, Ordering::Relaxed) || !it.close()) {
                files.push_back(first);
            }
        }
    }

    /// Closes all files that are not being opened, and returns whether there was any.
    pub fn close_all(&self) -> bool {
        let mut files = self.files.lock();
        let before = files.len();
        files.retain(|it| it.upgrade().is_some_and(|it| !it.close()));
        files.len() < before
    }
}

impl QueueFile {
    pub fn new(start: i64, path: PathBuf, all: &Arc<OpenFiles>) -> Arc<QueueFile> {
        let (file, is_used) = (Mutex::default(), AtomicBool::new(false));
        Arc::new(QueueFile { start, path, file, is_used, all: all.clone() })
    }

    pub fn open(self: &Arc<Self>) -> io::Result<Arc<File>> {
        self.open_with(OpenOptions::new().read(true).write(true))
    }

    /// Creates the file, or empties an existing one.
    pub fn create(self: &Arc<Self>) -> io::Result<Arc<File>> {
        self.open_with(OpenOptions::new().read(true).write(true).create(true).truncate(true))
    }

    fn open_with(self: &Arc<Self>, how: &OpenOptions) -> io::Result<Arc<File>> {
        let mut file = self.file.lock();
        if let Some(file) = &*file {
            self.is_used.store(true, Ordering::Relaxed);
            return Ok(file.clone());
        }
        let opened = match how.open(&self.path) {
            Err(error) if lacks_descriptor(&error) && self.all.close_all() => how.open(&self.path),
            opened => opened,
        };
        let opened = Arc::new(opened.inspect_err(|error| self.report(error))?);
        *file = Some(opened.clone());
        drop(file);
        self.all.add(self);
        Ok(opened)
    }

    fn report(&self, error: &io::Error) {
        if lacks_descriptor(error) {
            NO_DESCRIPTOR.log(|suppressed| {
                warn!(file = %self.path.display(), %error, suppressed, "a consume queue waits until the process has a \
                    free file descriptor; raise its limit (LimitNOFILE, ulimit -n)");
            });
        }
    }

    /// Closes the file, as soon as nobody reads or writes it. Returns false if it is just being opened.
    fn close(&self) -> bool {
        // Waiting here could end in a deadlock, because the opener may wait for the list that the caller has locked.
        self.file.try_lock().map(|mut it| it.take()).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(count: i64, dir: &std::path::Path, all: &Arc<OpenFiles>) -> Vec<Arc<QueueFile>> {
        (0..count).map(|i| QueueFile::new(i, dir.join(i.to_string()), all)).collect()
    }

    fn open(files: &[Arc<QueueFile>]) -> Vec<i64> {
        files.iter().filter(|it| it.file.lock().is_some()).map(|it| it.start).collect()
    }

    #[test]
    fn a_file_that_is_used_stays_open_and_another_is_closed_for_a_new_one() {
        let (dir, all) = (tempfile::tempdir().unwrap(), OpenFiles::new(3));
        let files = files(20, dir.path(), &all);
        for file in &files {
            file.create().unwrap();
            files[0].open().unwrap();
            assert!(open(&files).len() <= 3);
        }
        assert_eq!(open(&files), [0, 18, 19]);
        assert_eq!(all.files.lock().len(), 3);
    }

    #[test]
    fn threads_that_open_the_same_files_do_not_block_each_other_for_ever() {
        let (dir, all) = (tempfile::tempdir().unwrap(), OpenFiles::new(2));
        let files = files(8, dir.path(), &all);
        files.iter().for_each(|it| drop(it.create().unwrap()));
        std::thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..500).for_each(|i| drop(files[i % 8].open().unwrap())));
            }
        });
        files.iter().for_each(|it| drop(it.open().unwrap()));
        assert!(open(&files).len() <= 2 && all.files.lock().len() <= 2);
    }
}
