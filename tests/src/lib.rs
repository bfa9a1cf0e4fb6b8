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
pub mod operations;
pub mod process;
pub mod proxy;
pub mod queries;
pub mod readers;
pub mod record;
pub mod recovery;
pub mod relay;
pub mod s3;
pub mod sdk;
pub mod small_disk;
pub mod supervised;
pub mod volatile_disk;
pub mod wire;

use std::time::{Duration, Instant};

pub use cluster::{Cluster, ClusterSpec, ControllerForm};
pub use history::History;
pub use load::Load;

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

/// Says what this machine cannot run, and why. The report of `make test` lists it, and in CI it is a failure.
pub fn skipped(what: &str) {
    loudly(&format!("SKIPPED: {what}"));
}

/// Says that a foreign program has not come up, and gets another start. The report of `make test` counts these.
pub fn started_again(why: &str) {
    loudly(&format!("STARTED AGAIN: {why}"));
}

/// Prints text past the test runner's output capture.
pub fn loudly(text: &str) {
    use std::io::Write;
    let _ = writeln!(std::io::stderr(), "\n*** {text}");
}
