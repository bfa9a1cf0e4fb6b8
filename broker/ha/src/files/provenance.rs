//! Decides whether the epochs belong to this log and this broker set. Pure.
//!
//! `storePathEpochFile` may be outside the store, and an operator may restore only some of the folders. The files stay
//! apart, because their disagreement is what shows that.

use super::identity::Identity;
use proto::Offset;

/// What the files of a replica say at its start.
pub(crate) struct Provenance {
    pub log_end: Offset,
    pub identity: Identity,
    /// See [`super::boot_ids::log_is_newer`].
    pub is_log_newer: bool,
    pub has_epoch_file: bool,
    pub has_promise_file: bool,
    pub has_epochs: bool,
    pub has_epochs_beyond_log: bool,
    /// Cluster and set in `epochPromise.owner`, a file that RocketMQ lacks. Without it a broker of another set could
    /// take the epochs of a stopped one, which the controllers would refuse afterwards.
    pub owner: Option<String>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Misfit {
    #[error(
        "this commit log is newer than the rest of the store. It would count as an old one, and be cut. Check \
         `storePathRootDir`. If it is right, follow `Choose the log that stays` in docs/RECOVERY.md"
    )]
    LogIsNewer,
    #[error(
        "is missing or empty, although this store has run with controllers. Its log would count as the oldest one, and \
         be cut. Check `storePathEpochFile`, and whether its disk is mounted. If the file is lost, follow `Choose the \
         log that stays` in docs/RECOVERY.md"
    )]
    EpochsAreMissing,
    #[error(
        "the epochs here belong to {owner}, and this broker is of {own}: correct `brokerName`, or give this broker a \
         `storePathEpochFile` in a folder of its own. If they are this broker's, delete this file. A store that joins \
         another set loses its messages"
    )]
    OtherSet { owner: String, own: String },
    #[error(
        "it has the epochs of a commit log, but the store is new. Is storePathRootDir right, and is its disk mounted? \
         If the store is lost, follow `Choose the log that stays` in docs/RECOVERY.md"
    )]
    StoreIsNew,
}

impl Provenance {
    /// Why a broker of the cluster and set `own` must not start on these files.
    pub fn misfit(&self, own: &str) -> Option<Misfit> {
        // The promise is beside the epoch file, so a wrong path hides both.
        let has_had_epochs = self.has_promise_file || matches!(self.identity, Identity::Known(_));
        let is_new = self.identity == Identity::Unknown && self.log_end == 0;
        match self.owner.clone() {
            _ if self.is_log_newer && self.log_end > 0 => Some(Misfit::LogIsNewer),
            _ if has_had_epochs && !self.has_epoch_file && self.log_end > 0 => Some(Misfit::EpochsAreMissing),
            // Before the first epoch an operator may still correct the names.
            Some(owner) if owner != own && self.has_epochs => Some(Misfit::OtherSet { owner, own: own.to_owned() }),
            _ => (is_new && self.has_epochs_beyond_log).then_some(Misfit::StoreIsNew),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::BrokerId;

    #[test]
    fn epochs_are_used_only_with_their_own_log_and_set() {
        let intact = || Provenance {
            log_end: 9,
            identity: Identity::Known(BrokerId(1)),
            is_log_newer: false,
            has_epoch_file: true,
            has_promise_file: true,
            has_epochs: true,
            has_epochs_beyond_log: false,
            owner: Some("a".into()),
        };
        let bare = || Provenance { has_epoch_file: false, has_promise_file: false, has_epochs: false, ..intact() };
        let emptied = || Provenance { log_end: 0, has_epochs_beyond_log: true, ..intact() };
        let other_set = Misfit::OtherSet { owner: "b".into(), own: "a".into() };
        let table = [
            ("intact", intact(), None),
            ("RocketMQ's", Provenance { owner: None, ..intact() }, None),
            ("from fixed roles", Provenance { identity: Identity::Unknown, ..bare() }, None),
            ("wrong epoch path", bare(), Some(Misfit::EpochsAreMissing)),
            ("nothing to cut", Provenance { log_end: 0, is_log_newer: true, ..bare() }, None),
            ("restored root", Provenance { is_log_newer: true, ..bare() }, Some(Misfit::LogIsNewer)),
            ("another set's", Provenance { owner: Some("b".into()), ..intact() }, Some(other_set)),
            ("corrected name", Provenance { owner: Some("b".into()), has_epochs: false, ..intact() }, None),
            ("lost log", emptied(), None),
            ("wrong root", Provenance { identity: Identity::Unknown, ..emptied() }, Some(Misfit::StoreIsNew)),
        ];
        for (case, found, misfit) in table {
            assert_eq!(found.misfit("a"), misfit, "{case}");
        }
    }
}
