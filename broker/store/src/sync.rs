//! The locks and positions that the store's threads share. In the crate's own tests each use of one is a point at which
//! `tests/interleavings` may switch to another thread.

#[cfg(not(test))]
pub(crate) use {
    arc_swap::ArcSwap,
    parking_lot::{MappedMutexGuard, Mutex, MutexGuard, RwLock},
    std::sync::atomic::AtomicI64,
};

#[cfg(test)]
pub(crate) use crate::tests::switching::{ArcSwap, AtomicI64, MappedMutexGuard, Mutex, MutexGuard, RwLock};
