//! Compares the log in memory with what the disk has. Every other read sees only the page cache, which may hide for
//! months that the disk has changed or lost a page.

use crate::log::mapped_file::{MappedFile, PAGE, pieces};
use rustix::io::Errno;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

/// Most bytes in one read.
const READ: usize = 1 << 20;

/// The parts of `range`, each within a page, for which the disk has other bytes or none. Fails if the file system does
/// not let a read pass its cache.
pub(super) fn differences(file: &MappedFile, range: Range<usize>) -> io::Result<Vec<Range<usize>>> {
    let disk = open(file)?;
    let mut room = vec![0; READ.min(range.len() + 2 * PAGE) + PAGE];
    let aligned = room.as_ptr().addr().wrapping_neg() % PAGE;
    let mut is_same = |part: &Range<usize>| {
        let begin = part.start - part.start % PAGE;
        let buffer = &mut room[aligned..][..part.end.next_multiple_of(PAGE) - begin];
        match disk.read_at(buffer, begin as u64) {
            Ok(read) => Ok(buffer[..read].get(part.start - begin..part.end - begin) == Some(file.bytes(part.clone()))),
            Err(error) if Errno::from_io_error(&error) == Some(Errno::INVAL) => Err(error),
            Err(_) => Ok(false),
        }
    };
    let mut differences = Vec::new();
    // What cannot be brought into memory is left to the next pass, which reports it as unreadable.
    for part in pieces(range, READ).filter(|part| file.populate(part.clone()).is_ok()) {
        if !is_same(&part)? {
            for page in pieces(part, PAGE) {
                if !is_same(&page)? {
                    differences.push(page);
                }
            }
        }
    }
    Ok(differences)
}

#[cfg(target_os = "linux")]
fn open(file: &MappedFile) -> io::Result<File> {
    use std::os::unix::fs::OpenOptionsExt;
    File::options().read(true).custom_flags(libc::O_DIRECT).open(&file.path)
}

#[cfg(not(target_os = "linux"))]
fn open(_: &MappedFile) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}
