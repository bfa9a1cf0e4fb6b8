//! Changes topics, groups and users on the master.

use crate::broker::Broker;
use crate::error::ChangeError;
use catalog::{Applied, CatalogError, Change, NotReplicated};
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
            set.committed.check()?;
        }
        let mut versions = self.catalog.versions();
        if let Some(mastership) = self.own_mastership() {
            // The role is published a moment before this mastership owns the settings.
            let adopted =
                async { versions.wait_for(|version| version.master_epoch >= mastership.epoch).await.map(drop) };
            let _is_refused_below = tokio::time::timeout(TAKEOVER, adopted).await;
        }
        let deleted_by = tokio::time::Instant::now() + DELETION;
        let applied = loop {
            let known = versions.borrow_and_update().settings;
            match self.catalog.change(changes.clone()).await {
                // This replica has become the master since.
                Err(CatalogError::NotMaster) if self.is_master() => {
                    let adopted = tokio::time::timeout(TAKEOVER, versions.changed()).await;
                    adopted.map_err(|_| CatalogError::NotMaster)?.map_err(|_| CatalogError::Stopped)?;
                }
                Err(CatalogError::BeingDeleted(topic)) => {
                    // Offsets change all the time, and end no deletion.
                    let changed = async { versions.wait_for(|it| it.settings != known).await.map(drop) };
                    let changed = tokio::time::timeout_at(deleted_by, changed).await;
                    changed.map_err(|_| CatalogError::BeingDeleted(topic))?.map_err(|_| CatalogError::Stopped)?;
                }
                applied => break applied?,
            }
        };
        let mastership = self.mastership().ok_or(NotReplicated::Deposed)?;
        mastership.tables.publish();
        if applied.touched.topics {
            self.register_topics();
        }
        // A change without effect waits too. An earlier attempt may have made it, and its replication may still be
        // under way.
        if !self.catalog.is_replicated(applied.version.settings) || applied.touched.any() {
            mastership.tables.replicated(applied.version).await?;
            self.catalog.set_replicated(applied.version);
        }
        Ok(applied)
    }

    /// Whether every possible successor knows this queue, so that it may get a message (S13). Otherwise call
    /// [`Broker::change`] first. `created` is the version of the settings that has made the queue.
    ///
    /// The last master may have passed a new topic on to this replica alone. But a queue with a message has passed this
    /// check before, so sends to it do not wait until the slaves have a new master's settings.
    pub(crate) fn is_queue_replicated(&self, topic: &str, queue_id: i32, created: u64) -> bool {
        let epoch = self.role.borrow().master_epoch;
        let has_message = || self.store.queue_bounds(topic, queue_id).is_some_and(|(min, end)| min < end);
        self.catalog.is_replicated(created) && (self.catalog.is_inheritance_replicated(epoch) || has_message())
    }

    /// Neither needs the slaves nor waits for them, unlike [`Broker::change`]. It is for changes that follow from this
    /// replica's own configuration, which operators need most while other replicas are down. A slave changes nothing.
    pub async fn change_locally(&self, changes: Vec<Change>) -> Result<(), CatalogError> {
        let Some(mastership) = self.own_mastership().filter(|_| !changes.is_empty()) else { return Ok(()) };
        self.catalog.change(changes).await?;
        mastership.tables.publish();
        self.register_soon();
        Ok(())
    }
}
