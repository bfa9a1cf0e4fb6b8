//! What a replica knows of the other replicas of its set, and of its controllers.

use crate::{LogOffset, Replica};
use ha::{Acknowledgement, EpochSpan, HaStatus, Refusal};
use proto::body::{DeclarationCursor, DeclarationPage, DeclareAction};
use proto::release::FormatVersion;
use proto::{Epoch, Millis};

impl Replica {
    /// The cluster's format version. It is 0 without Baton's controllers, and before they have answered.
    pub fn format_version(&self) -> FormatVersion {
        *self.replication.format_version().borrow()
    }

    /// Returns false if the replica stops before the cluster has this version.
    pub async fn until_format_version(&self, wanted: FormatVersion) -> bool {
        self.replication.format_version().wait_for(|version| *version >= wanted).await.is_ok()
    }

    pub fn replication_status(&self) -> HaStatus {
        self.replication.status()
    }

    /// Whether this master refuses appends because too few replicas are in sync.
    pub fn has_too_few_in_sync(&self) -> bool {
        matches!(self.replication.admit(), Err(Refusal::TooFewInSync(_)))
    }

    /// Whether the controllers may have made another replica master (S5, S10).
    pub fn may_be_deposed(&self) -> bool {
        self.replication.may_be_deposed()
    }

    /// Whether a lease proves that no other replica was master at this time of the monotonic clock.
    pub fn was_master_at(&self, time: Millis) -> bool {
        self.replication.was_master_at(time)
    }

    /// Waits until [`Replica::was_master_at`] holds.
    pub async fn until_confirmed_for(&self, time: Millis) {
        self.replication.until_confirmed_for(time).await;
    }

    /// Sends a request about the cluster's declaration to the controllers.
    pub async fn ask_controllers(
        &self,
        after: DeclarationCursor,
        action: DeclareAction,
    ) -> Result<DeclarationPage, String> {
        self.replication.declare(after, action).await
    }

    /// Where the log's epochs after `epoch` begin. `None` if there is none.
    pub fn end_of_epoch(&self, epoch: Epoch) -> Option<LogOffset> {
        self.replication
            .epochs()
            .into_iter()
            .find(|span: &EpochSpan| span.epoch > epoch)
            .map(|span| LogOffset(span.start))
    }

    /// Where the log goes on after the last election that may have lost messages. `None` once that has expired.
    pub fn fork_position(&self) -> Option<LogOffset> {
        let is_relaxed = matches!(self.config.acknowledgement(), Acknowledgement::InSyncReplicas(_));
        let (lossy, newest) = {
            let role = self.role.borrow();
            (role.lossy_epoch, role.master_epoch)
        };
        let epoch = if is_relaxed && self.config.has_controllers() { newest } else { lossy? };
        let start = self.replication.epochs().into_iter().find(|entry| entry.epoch >= epoch)?.start;
        (start > 0 && start >= self.store.min_offset()).then_some(LogOffset(start))
    }
}
