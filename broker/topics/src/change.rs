//! Changes topics, groups and users on the master.

use crate::{Topics, holds};
use catalog::{Applied, CatalogError, Change, NotReplicated};
use config::error::ChangeError;
use queues::Mastership;
use std::time::Duration;

/// How long a change waits until a new master owns its tables. This takes a millisecond; longer means that the broker
/// is stopping.
const TAKEOVER: Duration = Duration::from_secs(1);
/// How long a request to create a topic waits while the topic is being deleted. Slaves take up to 3 s to confirm a
/// deletion.
const DELETION: Duration = Duration::from_secs(5);

impl Topics {
    /// Applies changes of topics and groups, and waits until all required replicas have them (S13). A set that is too
    /// small to acknowledge a message refuses changes too. After [`ChangeError::NotReplicated`] the change is applied
    /// here, but may not survive a change of the master.
    pub async fn change(&self, changes: Vec<Change>) -> Result<Applied, ChangeError> {
        let replica = &self.replica;
        if !changes.is_empty() {
            replica.check_size_of_set()?;
        }
        let mut versions = replica.catalog.versions();
        if let Some(mastership) = replica.own_mastership() {
            self.until_tables_are_adopted(&mastership).await;
        }
        let changes = holds::with_holds(replica, changes).await;
        let readers = holds::returning_readers(replica, &changes);
        let deleted_by = tokio::time::Instant::now() + DELETION;
        let applied = loop {
            let known = versions.borrow_and_update().settings;
            match replica.catalog.change(changes.clone()).await {
                // This replica has become the master since.
                Err(CatalogError::NotMaster) if replica.is_master() => {
                    let adopted = tokio::time::timeout(TAKEOVER, versions.changed()).await;
                    adopted.map_err(|_| CatalogError::NotMaster)?.map_err(|_| CatalogError::Stopped)?;
                }
                Err(CatalogError::BeingDeleted(topic)) => {
                    // Offsets change all the time, and end no deletion.
                    let changed = async { versions.wait_for(|version| version.settings != known).await.map(drop) };
                    let changed = tokio::time::timeout_at(deleted_by, changed).await;
                    changed.map_err(|_| CatalogError::BeingDeleted(topic))?.map_err(|_| CatalogError::Stopped)?;
                }
                applied => break applied?,
            }
        };
        let mastership = replica.mastership().ok_or(NotReplicated::Deposed)?;
        holds::resume(self, readers);
        mastership.tables.publish();
        self.note_for_declaration(&changes, applied);
        if applied.touched.topics {
            self.register_topics();
        }
        // A change without effect waits too. An earlier attempt may have made it, and its replication may still be
        // under way.
        if !replica.catalog.is_replicated(applied.version.settings) || applied.touched.any() {
            mastership.tables.replicated(applied.version).await?;
            replica.catalog.set_replicated(applied.version);
        }
        Ok(applied)
    }

    /// The role is published a moment before its mastership owns the settings.
    pub(crate) async fn until_tables_are_adopted(&self, mastership: &Mastership) {
        let mut versions = self.replica.catalog.versions();
        let adopted = async { versions.wait_for(|version| version.master_epoch >= mastership.epoch).await.map(drop) };
        let _or_a_change_is_refused = tokio::time::timeout(TAKEOVER, adopted).await;
    }

    fn note_for_declaration(&self, changes: &[Change], applied: Applied) {
        if applied.touched.any()
            && self.replica.has_declaration()
            && let Some(reconciler) = self.reconciler.get()
        {
            reconciler.note(changes);
        }
    }

    /// Whether every possible successor knows this queue, so that it may get a message (S13). Otherwise call
    /// [`Topics::change`] first. `created` is the version of the settings that has made the queue.
    ///
    /// The last master may have passed a new topic on to this replica alone. But a queue with a message has passed this
    /// check before, so sends to it do not wait until the slaves have a new master's settings.
    pub fn is_queue_replicated(&self, topic: &str, queue_id: i32, created: u64) -> bool {
        let replica = &self.replica;
        let epoch = replica.role.borrow().master_epoch;
        let has_message = || replica.queues.get(topic, queue_id).bounds().is_some_and(|(min, end)| min < end);
        replica.catalog.is_replicated(created) && (replica.catalog.is_inheritance_replicated(epoch) || has_message())
    }

    /// Neither needs the slaves nor waits for them, unlike [`Topics::change`]. This is for changes that follow from the
    /// configuration or the declaration, which must also hold while other replicas are down. A slave changes nothing.
    pub async fn change_locally(&self, changes: Vec<Change>) -> Result<(), CatalogError> {
        let replica = &self.replica;
        let (Some(mastership), false) = (replica.own_mastership(), changes.is_empty()) else { return Ok(()) };
        let changes = holds::with_holds(replica, changes).await;
        let readers = holds::returning_readers(replica, &changes);
        let applied = replica.catalog.change(changes.clone()).await?;
        holds::resume(self, readers);
        mastership.tables.publish();
        self.note_for_declaration(&changes, applied);
        if applied.touched.topics {
            self.register_topics();
        }
        Ok(())
    }
}
