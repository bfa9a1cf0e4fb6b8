//! The thread of all connections to the controllers.
//!
//! Clients can keep the broker's main runtime busy for seconds. A heartbeat that waited there would be late, and the
//! controllers would replace a healthy master (S5).

use std::thread::JoinHandle;
use tokio::runtime::{Builder, Handle};
use tokio_util::sync::CancellationToken;

/// Starts the thread. Tasks that are spawned on the handle run until `end` is cancelled, and are dropped then.
#[expect(clippy::disallowed_methods, reason = "the simulation does not run this")]
pub(crate) fn start(end: CancellationToken) -> std::io::Result<(Handle, JoinHandle<()>)> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    let work = move || {
        runtime.block_on(end.cancelled());
        // The runtime's drop would wait for names that are being resolved, which may take minutes.
        runtime.shutdown_background();
    };
    Ok((handle, std::thread::Builder::new().name("heartbeats".to_owned()).spawn(work)?))
}
