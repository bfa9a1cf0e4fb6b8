//! Random numbers and keyed hashes that a simulation can repeat. Keys and nonces do not come from here.

use std::cell::RefCell;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash, RandomState};
use std::sync::LazyLock;

thread_local! {
    static SIMULATED: RefCell<Option<fastrand::Rng>> = const { RefCell::new(None) };
}

/// Makes all that this thread draws from now on, here and from `fastrand`, follow from the seed.
pub fn simulate(seed: u64) {
    fastrand::seed(seed);
    SIMULATED.set(Some(fastrand::Rng::with_seed(seed)));
}

/// The simulation's next number, if this thread runs one.
pub(crate) fn simulated() -> Option<u64> {
    SIMULATED.with_borrow_mut(|rng| Some(rng.as_mut()?.u64(..)))
}

/// A number that no other process draws.
pub fn id() -> u64 {
    simulated().unwrap_or_else(rand::random)
}

/// A hash with this process's key. Peers do not know the key, so they cannot make values collide.
pub fn keyed_hash(value: impl Hash) -> u64 {
    static KEY: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    match SIMULATED.with_borrow(Option::is_some) {
        true => BuildHasherDefault::<DefaultHasher>::new().hash_one(value),
        false => KEY.hash_one(value),
    }
}
