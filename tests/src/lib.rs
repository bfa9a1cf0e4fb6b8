//! What the tests of whole processes share: real processes on free ports, a plain client, and a check of what clients
//! received. Begin with [`Cluster`], [`Load`] and [`History`].
//!
//! Everything here talks to the processes over sockets, with nothing but `proto`'s frame codec. The project's own
//! client must not check the project's own servers. For the same reason the record decoder is a separate one.

pub mod application;
pub mod cluster;
pub mod commands;
pub mod connected_client;
pub mod cpp;
pub mod debian;
pub mod every_command;
pub mod examples;
pub mod go;
pub mod history;
pub mod http;
pub mod interposed;
pub mod java;
pub mod load;
pub mod logs;
pub mod mqadmin;
pub mod netns;
pub mod process;
pub mod queries;
pub mod readers;
pub mod record;
pub mod recovery;
pub mod relay;
pub mod sdk;
pub mod small_disk;
pub mod supervised;
pub mod wire;

use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

pub use cluster::{Cluster, ClusterSpec, ControllerForm};
pub use history::History;
pub use load::Load;

/// Tests may run a cluster while they hold a slot.
static SLOTS: [Mutex<()>; 3] = [const { Mutex::new(()) }; 3];

/// Waits until no other test of this program has a cluster. Tests that measure times need this on two cores. Their
/// limits must still allow for one more busy program: `make test` runs two at a time.
pub fn one_at_a_time() -> [MutexGuard<'static, ()>; 3] {
    // A test that fails poisons the lock, which does not affect the next one.
    SLOTS.each_ref().map(|slot| slot.lock().unwrap_or_else(PoisonError::into_inner))
}

/// Waits until at most two other tests of this program have a cluster. This suits tests that measure no time.
pub fn three_at_a_time() -> MutexGuard<'static, ()> {
    loop {
        for slot in &SLOTS {
            match slot.try_lock() {
                Ok(turn) => return turn,
                Err(TryLockError::Poisoned(poisoned)) => return poisoned.into_inner(),
                Err(TryLockError::WouldBlock) => {}
            }
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Calls `ask` until it returns an answer. Returns `None` after `within`.
pub fn ask_within<T>(within: Duration, mut ask: impl FnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        let answer = ask();
        if answer.is_some() || began.elapsed() >= within {
            return answer;
        }
        // Questions take processor time from the servers. So a long wait asks less often, and lasts 5 % longer at most.
        std::thread::sleep((began.elapsed() / 20).clamp(Duration::from_millis(10), Duration::from_millis(100)));
    }
}

/// Does the same, and panics with `what` after `within`.
#[track_caller]
pub fn wait_for<T>(what: &str, within: Duration, ask: impl FnMut() -> Option<T>) -> T {
    let Some(answer) = ask_within(within, ask) else { panic!("waited {within:?} in vain: {what}") };
    answer
}

/// Whether the condition becomes true within this time.
pub fn holds_within(within: Duration, mut condition: impl FnMut() -> bool) -> bool {
    ask_within(within, || condition().then_some(())).is_some()
}

/// [`wait_for`] a condition.
#[track_caller]
pub fn wait_until(what: &str, within: Duration, mut condition: impl FnMut() -> bool) {
    wait_for(what, within, || condition().then_some(()));
}

pub const SECOND: Duration = Duration::from_secs(1);
/// For answers that take milliseconds on an idle machine. A loaded machine may take longer, and a broken system never
/// answers.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Prints text past the test runner's output capture, such as that a test was skipped.
pub fn loudly(text: &str) {
    use std::io::Write;
    let _ = writeln!(std::io::stderr(), "\n*** {text}");
}
