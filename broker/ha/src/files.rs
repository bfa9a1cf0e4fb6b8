//! The small files of a replica: epoch history, promise, identity and boot ids. The public functions decode their text
//! without touching a disk, for the fuzz targets.

pub(crate) mod boot_ids;
pub(crate) mod durable_file;
pub(crate) mod epoch_file;
pub(crate) mod identity;
pub(crate) mod other_log_file;
pub(crate) mod promise_file;
pub(crate) mod provenance;

pub use epoch_file::{decode as epochs, encode as epochs_text};

use crate::replica::epochs::EpochHistory;
use crate::replica::role::Promise;
use crate::{HaConfig, HaError};
use identity::IdentityFile;
use proto::BrokerId;
use proto::ha::EpochEntry;

/// Writes the history and the id of a replica whose log another program has written, before its first start. So the
/// controllers know that it has a past, and compare its log with those of the others.
pub fn create_for_existing_log(config: &HaConfig, epochs: Vec<EpochEntry>) -> Result<(), HaError> {
    let history = EpochHistory::from_entries(epochs).map_err(|e| durable_file::failed(&config.epoch_file, &e))?;
    save_epochs(config, &history)?;
    let identity = IdentityFile::new(config.identity_file.clone(), &config.cluster_name, &config.broker_name);
    config.preferred_id.map_or(Ok(()), |id| identity.granted(id).map(drop))
}

/// Writes the history of a replica that does not run.
pub fn save_epochs(config: &HaConfig, history: &EpochHistory) -> Result<(), HaError> {
    durable_file::replace(&config.epoch_file, epoch_file::encode(history).as_bytes())
}

/// Decodes `epochPromise`. Returns the newest intact promise, if there is one.
pub fn promise(text: &str) -> Option<Promise> {
    promise_file::newest(text).map(|it| it.1)
}

/// Decodes `brokerIdentity`. Fails if the text names another cluster or broker set.
pub fn identity(text: &str, cluster: &str, broker_set: &str) -> Result<BrokerId, String> {
    let file = IdentityFile::new("brokerIdentity".into(), cluster, broker_set);
    file.parse_identity(text).map_err(|error| error.to_string())
}
