//! Wakes one background thread; cheap when it is awake already.

use std::sync::OnceLock;
use std::thread::Thread;

#[derive(Default)]
pub(crate) struct Wake {
    thread: OnceLock<Thread>,
}

impl Wake {
    /// Registers the calling thread as the one to wake. It sleeps with `std::thread::park_timeout`.
    pub fn register_thread(&self) {
        let _ = self.thread.set(std::thread::current());
    }

    pub fn wake(&self) {
        if let Some(thread) = self.thread.get() {
            thread.unpark();
        }
    }
}
