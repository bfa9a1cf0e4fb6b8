//! Changes topics, groups and users on the master.

use super::Change;
use super::metadata::{Applied, MetadataError};
use crate::broker::Broker;
use crate::error::ChangeError;
use std::time::Duration;

/// How long a change waits until a new master owns its tables. This takes a millisecond; longer means that the broker
/// is stopping.
const TAKEOVER: Duration = Duration::from_secs(1);
/// How long a request to create a topic waits while the topic is being deleted. Slaves take up to 3 s to confirm a
/// deletion.
const DELETION: Duration = Duration::from_secs(5);

impl Broker {
    /// Applies changes of topics and groups, and waits until all required replicas have them (S13). A set that is too
    /// small to acknowledge a message refuses changes too. After [`ChangeError::NotReplicated`] the change is applied
    /// here, but may not survive a change of the master.
    pub async fn change(&self, changes: Vec<Change>) -> Result<Applied, ChangeError> {
        if let Some(set) = &*self.replication.required_replicas().borrow()
            && !changes.is_empty()
        {
            self.replication.enough(set)?;
        }
        let mut versions = self.metadata.versions();
        let deleted_by = tokio::time::Instant::now() + DELETION;
        let applied = loop {
            let known = versions.borrow_and_update().settings;
            match self.metadata.change(changes.clone()).await {
                // The role is published a moment before this mastership owns the tables.
                Err(MetadataError::NotMaster) if self.is_master() => {
                    let adopted = tokio::time::timeout(TAKEOVER, versions.changed()).await;
                    adopted.map_err(|_| MetadataError::NotMaster)?.map_err(|_| MetadataError::Stopped)?;
                }
                Err(MetadataError::BeingDeleted(topic)) => {
                    // Offsets change all the time, and end no deletion.
                    let changed = async { versions.wait_for(|it| it.settings != known).await.map(drop) };
                    let changed = tokio::time::timeout_at(deleted_by, changed).await;
                    changed.map_err(|_| MetadataError::BeingDeleted(topic))?.map_err(|_| MetadataError::Stopped)?;
                }
                applied => break applied?,
            }
        };
        self.metadata_replication.settings_changed(&self.replication, applied.version);
        if applied.touched.topics {
            self.register_topics();
        }
        // A change without effect waits too. An earlier attempt may have made it, and its replication may still be
        // under way.
        if !self.metadata.is_replicated(applied.version.settings) || applied.touched.any() {
            self.metadata_replication.wait_replicated(&self.replication, applied.version).await?;
            self.metadata.set_replicated(applied.version.settings);
        }
        Ok(applied)
    }
}
