//! Limits that are too high for a test to reach, with smaller values for tests.

use std::sync::atomic::{AtomicBool, Ordering};

static ARE_SMALL: AtomicBool = AtomicBool::new(cfg!(test));

pub(crate) struct Limit<T> {
    pub usual: T,
    pub small: T,
}

impl<T: Copy> Limit<T> {
    pub fn get(&self) -> T {
        if ARE_SMALL.load(Ordering::Relaxed) { self.small } else { self.usual }
    }
}

/// For the tests of a front end. A feature of the crate would also reach the servers that cargo builds with them.
pub fn use_small_limits() {
    ARE_SMALL.store(true, Ordering::Relaxed);
}
