//! Decides whether this broker may start on a recovered store, and with which loss. Notes which set the store is of.
//!
//! The store's lock keeps another broker out only while the owner runs.

use crate::stop::stopped;
use catalog::missing_tables::{self, MissingTables};
use catalog::{Catalog, json_file};
use config::{Config, host_name};
use messaging::Broker;
use std::sync::Arc;
use std::time::Duration;
use store::Recovery;
use tokio_util::sync::CancellationToken;

const FILE: &str = "brokerSet";
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// What the broker's own files say of a recovered store.
pub struct Provenance {
    missing_tables: Option<MissingTables>,
    /// Replication compares the names in the identity file, and knows the cures for a set with controllers.
    has_identity: bool,
    owner: String,
}

impl Provenance {
    /// Call this after recovery: the check of the tables goes by the queues, which it may just have built anew.
    pub fn read(config: &Config, had_tables: bool) -> Provenance {
        let missing_tables = if had_tables { missing_tables::check(&config.root()).err() } else { None };
        let has_identity = config.has_controllers() && config.identity_file().exists();
        Provenance { missing_tables, has_identity, owner: owner(config) }
    }

    /// Fails if the store has lost a table, or has messages of another broker set.
    pub fn decide(self, config: &Config, has_messages: bool) -> anyhow::Result<()> {
        self.missing_tables.map_or(Ok(()), Err)?;
        let (owner, own) = (self.owner, &config.broker_name);
        anyhow::ensure!(
            self.has_identity || owner.is_empty() || owner == *own || !has_messages,
            "{}: this store was last used by {owner}, and this broker is of {own}: correct `brokerName`, or give this \
             broker a `storePathRootDir` of its own. Only if {owner} was this broker, delete this file",
            config.root().join(FILE).display()
        );
        Ok(())
    }
}

/// Fails if a broker with a fixed role is to start on the store of a replica that has controllers. It would acknowledge
/// messages that its set cuts when it returns. Call this before recovery, which would take the whole log for confirmed.
pub fn check_role(config: &Config) -> anyhow::Result<()> {
    let identity = config.identity_file();
    anyhow::ensure!(
        config.has_controllers() || !identity.exists(),
        "{}: this store is that of a replica with controllers, and this broker has a fixed role: set \
         `enableControllerMode=true`. To leave the controllers for good, follow `To go back` in docs/MIGRATION.md",
        identity.display()
    );
    Ok(())
}

/// What the start has found out about this replica's acknowledged messages and changes (S7, S13).
pub fn loss(recovery: &Recovery, catalog: &Catalog) -> ha::Loss {
    match recovery {
        Recovery { lost_flushed: true, .. } => ha::Loss::Certain,
        _ if catalog.is_lost() || catalog.is_from_backup() => ha::Loss::Tables,
        Recovery { lost_unflushed: true, .. } | Recovery { lacks_oldest_files: true, .. } => ha::Loss::Possible,
        _ => ha::Loss::None,
    }
}

/// Makes the store this set's, once the name has proved right: the broker leads, or its log matches its master's.
pub async fn claim_when_proved(broker: Arc<Broker>, stop: CancellationToken) {
    while !broker.replica.is_master() && !broker.replication.log_matched_master() {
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
            Provenance::read(&config, true).decide(&config, has_messages).map(|()| claim(&config)).is_ok()
        };
        let host = host_name().expect("a name");
        let lives = [("typo", false), (&host, false), ("a", true), ("b", true), (&host, true), ("a", true)];
        assert_eq!(lives.map(starts), [true, true, true, false, false, true]);
    }
}
