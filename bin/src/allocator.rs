//! The memory allocator of all programs.

use std::time::Duration;
use std::{io, thread};

/// The system's allocator would never return a third of the memory of large answers, and take a fifth more processor
/// time for small values that other threads free. Huge pages are off: they would cost an idle controller 10 MiB.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const PURGE_INTERVAL: Duration = Duration::from_secs(5);

/// Starts a thread that returns free memory to the kernel. mimalloc does that only in the course of later allocations,
/// so a server that falls quiet after a burst would keep its peak.
pub fn purge_periodically() -> io::Result<()> {
    let purge = || {
        // SAFETY: any thread may call this at any time. mimalloc collects nothing for a thread that it does not know.
        unsafe { libmimalloc_sys::mi_thread_init() };
        loop {
            thread::sleep(PURGE_INTERVAL);
            // SAFETY: it touches only this thread's heap, and free pages that it claims first.
            unsafe { libmimalloc_sys::mi_collect(true) };
        }
    };
    thread::Builder::new().name("purge-memory".to_owned()).spawn(purge).map(drop)
}
