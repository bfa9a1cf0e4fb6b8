//! Notes in a store which broker set its messages belong to.
//!
//! The store's lock keeps another broker out only while the owner runs.

use crate::background::stopped;
use messaging::config::Config;
use messaging::config::address::host_name;
use messaging::{Broker, json_file};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;

const FILE: &str = "brokerSet";
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Fails if the store has messages of another broker set.
pub fn check(config: &Config, has_messages: bool) -> anyhow::Result<()> {
    // Replication compares the names in this file, and knows the cures for a set with controllers.
    if config.has_controllers() && config.ha(config.listen_port)?.identity_file.exists() {
        return Ok(());
    }
    let (owner, own) = (owner(config), &config.broker_name);
    anyhow::ensure!(
        owner.is_empty() || owner == *own || !has_messages,
        "{}: this store was last used by {owner}, and this broker is of {own}: correct `brokerName`, or give this \
         broker a `storePathRootDir` of its own. Only if {owner} was this broker, delete this file",
        config.root().join(FILE).display()
    );
    Ok(())
}

/// Makes the store this set's, once the name has proved right: the broker leads, or its log matches its master's.
pub async fn claim_when_proved(broker: Arc<Broker>, stop: CancellationToken) {
    while !broker.is_master() && !broker.replication.log_matched_master() {
        if stopped(&stop, LOOK_AGAIN).await {
            return;
        }
    }
    let _ended = node::task::blocking(move || claim(&broker.config)).await;
}

fn claim(config: &Config) {
    // The default name is that of the host, which changes with each container.
    let is_default = host_name().as_ref() == Some(&config.broker_name);
    let own = if is_default { "" } else { &config.broker_name };
    if own != owner(config) {
        // A broker with a full disk has to start. Its next start tries again.
        let _noted = json_file::write(&config.root().join(FILE), own.as_bytes());
    }
}

/// Empty if the store names none.
fn owner(config: &Config) -> String {
    std::fs::read_to_string(config.root().join(FILE)).unwrap_or_default().trim().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_binds_a_store_with_messages_unless_it_is_that_of_the_host() {
        let root = tempfile::tempdir().expect("temp dir");
        let starts = |(name, has_messages): (&str, bool)| {
            let store_path_root_dir = Some(root.path().display().to_string());
            let config = Config { broker_name: name.into(), store_path_root_dir, ..Config::default() };
            check(&config, has_messages).map(|()| claim(&config)).is_ok()
        };
        let host = host_name().expect("a name");
        let lives = [("typo", false), (&host, false), ("a", true), ("b", true), (&host, true), ("a", true)];
        assert_eq!(lives.map(starts), [true, true, true, false, false, true]);
    }
}
