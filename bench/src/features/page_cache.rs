//! Takes a broker's messages out of memory.

use anyhow::{Context, ensure};
use rustix::fs::{Advice, fadvise};
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use std::fs::{self, File};
use std::os::fd::AsRawFd;

/// Drops the pages of its commit log and consume queues.
pub fn evict(broker: u32) -> anyhow::Result<()> {
    let process = pidfd_open(Pid::from_raw(broker as i32).context("no process")?, PidfdFlags::empty())?;
    let maps = fs::read_to_string(format!("/proc/{broker}/maps"))?;
    for line in maps.lines().filter(|it| it.contains("/commitlog/") || it.contains("/consumequeue/")) {
        let (begin, end) = line.split(' ').next().and_then(|it| it.split_once('-')).context("an unreadable map")?;
        let (begin, end) = (usize::from_str_radix(begin, 16)?, usize::from_str_radix(end, 16)?);
        let file = File::open(&line[line.find('/').unwrap_or_default()..])?;
        // `posix_fadvise` spares the pages that are dirty, and those that a process has mapped.
        file.sync_data()?;
        let range = libc::iovec { iov_base: begin as *mut _, iov_len: end - begin };
        // SAFETY: the kernel only reads `range`, and this advice changes the contents of no memory.
        let advised = unsafe {
            libc::syscall(libc::SYS_process_madvise, process.as_raw_fd(), &range, 1_usize, libc::MADV_PAGEOUT, 0)
        };
        ensure!(advised >= 0, "cannot unmap the broker's pages, which needs root: {}", std::io::Error::last_os_error());
        fadvise(&file, 0, None, Advice::DontNeed)?;
    }
    Ok(())
}

/// Returns how many bytes a process has read from disks.
pub fn read_from_disk(pid: u32) -> anyhow::Result<u64> {
    let counters = fs::read_to_string(format!("/proc/{pid}/io"))?;
    Ok(counters.lines().find_map(|it| it.strip_prefix("read_bytes: ")).context("/proc has no read_bytes")?.parse()?)
}
