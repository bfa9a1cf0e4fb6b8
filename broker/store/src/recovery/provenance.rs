//! Decides whether the log belongs to this store, and what the store may have lost (S7). Pure.
//!
//! The files (`log_folder`, `host_boot`) stay apart, because their disagreement is what shows a partial restore.

use crate::recovery::host_boot::LastShutdown;
use crate::{FlushDiskType, Recovery, StoreConfig};
use proto::Offset;
use serde::{Deserialize, Serialize};

/// The advice for a store that cannot start, while its log may be the best of its set.
const CHOOSE_LOG: &str = "follow `Choose the log that stays` in docs/RECOVERY.md";
const ACCEPT_LOSS: &str = "follow `The commit log is lost` in docs/RECOVERY.md";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Identity {
    pub id: String,
    pub mapped_file_size_commit_log: u64,
}

/// What the two folders contain before recovery.
pub(crate) struct Provenance {
    pub of_root: Option<Identity>,
    pub of_log: Option<Identity>,
    pub log_has_files: bool,
    pub has_checkpoint: bool,
    /// A sign in the store's folder that the log had messages.
    pub traces: Option<String>,
    /// The log is accepted as it is. Queues and checkpoint belong to another one.
    pub is_accepted: bool,
    /// The log is accepted because it was carried over from DLedger, and is confirmed up to here.
    pub carried_over: Option<Offset>,
    /// The abort file tells of a crash.
    pub unclean: bool,
    pub last: LastShutdown,
    /// How earlier messages were flushed before their acknowledgement.
    pub flush: FlushDiskType,
}

impl Provenance {
    /// The losses with which the store starts, or why it must not. Recovery adds what the log itself shows.
    pub fn decide(&self, config: &StoreConfig) -> Result<Recovery, String> {
        let (root, log) = (config.root.display(), config.commit_log.display());
        let is_used = self.log_has_files || self.of_root.is_some() || self.has_checkpoint;
        // If this were the last member of its set, the controllers would take its messages for lost, and elect a
        // replica that lacks them.
        if config.has_id && !is_used && !self.is_accepted {
            return Err(format!(
                "{root}: this store is new, but the file of storePathBrokerIdentity has an id. Is storePathRootDir \
                 right, and is its disk mounted? If the store is lost, {ACCEPT_LOSS}"
            ));
        }
        if let Some(why) = self.why_foreign().filter(|_| !self.is_accepted) {
            let advice = if self.log_has_files { CHOOSE_LOG } else { ACCEPT_LOSS };
            return Err(format!(
                "{log}: {why}; the store in {root} was written with another one. Is storePathCommitLog right, and is \
                 its disk mounted? If so, {advice}"
            ));
        }
        let host_restarted = match self.last {
            LastShutdown::LostTail | LastShutdown::LostFlushed => true,
            LastShutdown::ThisBoot => false,
            LastShutdown::Unknown | LastShutdown::OtherBoot => self.unclean,
        };
        let lost_unflushed = host_restarted && self.flush == FlushDiskType::AsyncFlush;
        let lost_flushed = self.last == LastShutdown::LostFlushed || self.is_accepted_as_lost();
        Ok(Recovery { unclean: self.unclean, host_restarted, lost_unflushed, lost_flushed, ..Recovery::default() })
    }

    /// Whether an operator has accepted that messages are lost.
    pub fn is_accepted_as_lost(&self) -> bool {
        self.is_accepted && self.carried_over.is_none()
    }

    /// `None` if this is the log of this store, or both are new.
    fn why_foreign(&self) -> Option<String> {
        let foreign = |why: &str| Some(why.to_owned());
        match (&self.of_root, &self.of_log) {
            (Some(mine), Some(its)) if mine.id != its.id => foreign("this is the commit log of another store"),
            (Some(_), None) if self.log_has_files => foreign("this is another commit log than the one written so far"),
            (Some(_), None) => foreign("the commit log is not here"),
            // If a process dies between writing the two identities, only the log has one. Then the store is new, or
            // older than identities.
            (None, Some(_)) if self.log_has_files && self.traces.is_none() => {
                foreign("this is the commit log of another store, and this store is new")
            }
            _ if self.log_has_files => None,
            _ => self.traces.as_ref().map(|traces| format!("no file of the commit log is here, but {traces}")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_store() -> Provenance {
        Provenance {
            of_root: None,
            of_log: None,
            log_has_files: false,
            has_checkpoint: false,
            traces: None,
            is_accepted: false,
            carried_over: None,
            unclean: false,
            last: LastShutdown::Unknown,
            flush: FlushDiskType::AsyncFlush,
        }
    }

    fn decide(found: Provenance, has_id: bool) -> Result<Recovery, String> {
        found.decide(&StoreConfig { has_id, ..crate::tests::config("store".as_ref()) })
    }

    #[test]
    fn the_last_end_tells_what_may_be_lost() {
        use {FlushDiskType::*, LastShutdown::*};
        // Whether unflushed messages are lost, and flushed ones.
        let table = [
            ("clean stop", false, Unknown, AsyncFlush, (false, false)),
            ("killed", true, ThisBoot, AsyncFlush, (false, false)),
            ("RocketMQ's crash", true, Unknown, AsyncFlush, (true, false)),
            ("power failure", true, OtherBoot, AsyncFlush, (true, false)),
            ("the same, all flushed", true, OtherBoot, SyncFlush, (false, false)),
            ("unreported tail", false, LostTail, AsyncFlush, (true, false)),
            ("unreported damage", false, LostFlushed, SyncFlush, (false, true)),
        ];
        for (case, unclean, last, flush, lost) in table {
            let known = decide(Provenance { unclean, last, flush, ..new_store() }, false).unwrap();
            assert_eq!((known.lost_unflushed, known.lost_flushed), lost, "{case}");
        }
    }

    #[test]
    fn a_replica_with_an_id_needs_a_used_store_or_an_accepted_log() {
        let lost = |found| decide(found, true).ok().map(|it| it.lost_flushed);
        assert_eq!(lost(new_store()), None);
        assert_eq!(lost(Provenance { has_checkpoint: true, ..new_store() }), Some(false));
        assert_eq!(lost(Provenance { is_accepted: true, ..new_store() }), Some(true));
        assert_eq!(lost(Provenance { is_accepted: true, carried_over: Some(0), ..new_store() }), Some(false));
    }

    #[test]
    fn missing_is_never_taken_for_new_while_something_says_otherwise() {
        let identity = |id: &str| Some(Identity { id: id.into(), mapped_file_size_commit_log: 1 });
        let traces = || Some("queues have entries".to_owned());
        let fits = |of_root, of_log, log_has_files, traces| {
            decide(Provenance { of_root, of_log, log_has_files, traces, ..new_store() }, false).is_ok()
        };
        assert!(fits(None, None, false, None), "a new store");
        assert!(fits(None, None, true, traces()), "Java's, or an earlier Baton's");
        assert!(fits(None, None, true, None), "the same, its queues and checkpoint removed to be built again");
        assert!(!fits(None, None, false, traces()), "its log is elsewhere");
        assert!(fits(identity("a"), identity("a"), true, traces()));
        assert!(fits(identity("a"), identity("a"), false, None), "emptied by a truncation");
        assert!(!fits(identity("a"), identity("a"), false, traces()), "its files were removed");
        assert!(!fits(identity("a"), identity("b"), true, None));
        assert!(!fits(identity("a"), None, false, None), "not mounted, before anything was flushed");
        assert!(!fits(identity("a"), None, true, None));
        assert!(fits(None, identity("a"), false, None), "died between the two notes");
        assert!(fits(None, identity("a"), true, traces()), "the same in a store older than identities");
        assert!(!fits(None, identity("a"), true, None), "a new storePathRootDir, and another broker's log");
    }
}
