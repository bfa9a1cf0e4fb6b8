//! The file `protected`: this store's clients have not been relying on a broker that serves everybody.

use config::Config;
use std::net::SocketAddr;

const FILE: &str = "protected";

/// Whether the store may get the file.
#[must_use]
pub enum Choice {
    Made,
    /// The store is older, and only its own host reaches the broker.
    Open,
}

/// Fails if this start would cut off clients. Call this before the store is opened.
pub async fn check(config: &Config, listening: SocketAddr) -> anyhow::Result<Choice> {
    let root = config.root();
    let has_log = config.store().commit_log.read_dir().is_ok_and(|mut files| files.next().is_some());
    let is_older = has_log && !root.join(FILE).exists();
    let named = config.nameservers().into_iter().chain(config.controllers());
    config.access.check_start(listening, named, is_older.then_some(&*root)).await?;
    Ok(if is_older && listening.ip().is_loopback() { Choice::Open } else { Choice::Made })
}

impl Choice {
    pub fn note(self, config: &Config) {
        if matches!(self, Choice::Made) {
            // A broker with a full disk has to start. Its next start tries again.
            let _noted = std::fs::write(config.root().join(FILE), "");
        }
    }
}
