//! Limits that are too high for a test to reach, with smaller values for tests.

use std::sync::atomic::{AtomicBool, Ordering};

static ARE_SMALL: AtomicBool = AtomicBool::new(false);

/// `IS_TESTED` says whether the crate that has the limit is built for its own tests.
pub struct Limit<T, const IS_TESTED: bool = { cfg!(test) }> {
    pub usual: T,
    pub small: T,
}

impl<T: Copy, const IS_TESTED: bool> Limit<T, IS_TESTED> {
    pub fn get(&self) -> T {
        if IS_TESTED || ARE_SMALL.load(Ordering::Relaxed) { self.small } else { self.usual }
    }
}

/// For the tests of a front end. A feature of the crate would also reach the servers that cargo builds with them.
pub fn use_small_limits() {
    ARE_SMALL.store(true, Ordering::Relaxed);
}
