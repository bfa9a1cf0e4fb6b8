//! Changes topics, groups and users on the master.

use super::holds;
use crate::broker::Broker;
use crate::error::ChangeError;
use crate::mastership::Mastership;
use catalog::{Applied, CatalogError, Change, NotReplicated};
use ha::TooFewInSync;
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
        if !changes.is_empty() {
            self.check_size_of_set()?;
        }
        let mut versions = self.catalog.versions();
        if let Some(mastership) = self.own_mastership() {
            self.until_tables_are_adopted(&mastership).await;
        }
        let (readers, changes) = (holds::returning_readers(self, &changes), holds::with_holds(self, changes));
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
        holds::resume(self, readers);
        mastership.tables.publish();
        self.note_for_declaration(&mastership, &changes, applied);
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

    pub(crate) fn check_size_of_set(&self) -> Result<(), TooFewInSync> {
        self.replication.required_replicas().borrow().as_ref().map_or(Ok(()), |set| set.committed.check())
    }

    /// The role is published a moment before its mastership owns the settings.
    pub(crate) async fn until_tables_are_adopted(&self, mastership: &Mastership) {
        let mut versions = self.catalog.versions();
        let adopted = async { versions.wait_for(|version| version.master_epoch >= mastership.epoch).await.map(drop) };
        let _or_a_change_is_refused = tokio::time::timeout(TAKEOVER, adopted).await;
    }

    fn note_for_declaration(&self, mastership: &Mastership, changes: &[Change], applied: Applied) {
        if applied.touched.any() && self.has_declaration() {
            mastership.declarer.note(changes);
        }
    }

    /// Whether every possible successor knows this queue, so that it may get a message (S13). Otherwise call
    /// [`Broker::change`] first. `created` is the version of the settings that has made the queue.
    ///
    /// The last master may have passed a new topic on to this replica alone. But a queue with a message has passed this
    /// check before, so sends to it do not wait until the slaves have a new master's settings.
    pub(crate) fn is_queue_replicated(&self, topic: &str, queue_id: i32, created: u64) -> bool {
        let epoch = self.role.borrow().master_epoch;
        let has_message = || self.queues.get(topic, queue_id).bounds().is_some_and(|(min, end)| min < end);
        self.catalog.is_replicated(created) && (self.catalog.is_inheritance_replicated(epoch) || has_message())
    }

    /// Neither needs the slaves nor waits for them, unlike [`Broker::change`]. It is for changes that follow from the
    /// configuration or the declaration, which must also hold while other replicas are down. A slave changes nothing.
    pub async fn change_locally(&self, changes: Vec<Change>) -> Result<(), CatalogError> {
        let Some(mastership) = self.own_mastership().filter(|_| !changes.is_empty()) else { return Ok(()) };
        let (readers, changes) = (holds::returning_readers(self, &changes), holds::with_holds(self, changes));
        let applied = self.catalog.change(changes.clone()).await?;
        holds::resume(self, readers);
        mastership.tables.publish();
        self.note_for_declaration(&mastership, &changes, applied);
        if applied.touched.topics {
            self.register_topics();
        }
        Ok(())
    }
}
