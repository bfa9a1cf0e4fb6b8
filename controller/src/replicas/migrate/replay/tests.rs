//! Logs in the forms of formats 1 and 2.

use super::*;
use proto::{BrokerId, Epoch};
use serde_json::{Value, json};

/// A log of the set `a`, as the releases have written it.
#[derive(Clone, Default)]
struct Log(Vec<Entry>);

impl Log {
    /// Adds a command in the form of this format.
    fn add(mut self, term: u64, format: u32, kind: &str, mut fields: Value) -> Log {
        (fields["broker_set"], fields["at_ms"]) = ("a".into(), 1.into());
        if format > 1 {
            fields["promised"] = 0.into();
        }
        let data = serde_json::to_vec(&json!({ kind: fields })).unwrap().into();
        self.0.push(Entry { index: self.0.len() as u64 + 1, term, data, ..Entry::default() });
        self
    }

    fn register(self, term: u64, format: u32, id: BrokerId, boot_id: &str, unclean: bool) -> Log {
        self.add(
            term,
            format,
            "Register",
            json!({ "id": id, "address": "h:1", "boot_id": boot_id, "unclean": unclean }),
        )
    }

    fn elect(self, format: u32, id: BrokerId) -> Log {
        let alive = [json!({ "id": id, "epoch": 0, "max_offset": 0, "priority": 1, "electable": true })];
        let fields = json!({
            "requester": id, "mode": "Best", "alive": alive, "unclean": "Forbidden", "cause": "noMaster",
            "detected_ms": 1,
        });
        self.add(1, format, "Elect", fields)
    }

    /// Replica 1 asks for the SyncStateSet {1, 2}. The command is the same in both formats.
    fn expand(self, term: u64, master_epoch: Epoch, set_epoch: i32) -> Log {
        let fields = json!({
            "master": 1, "master_epoch": master_epoch, "sync_state_set": [1, 2], "sync_state_set_epoch": set_epoch,
            "alive": [1, 2],
        });
        self.add(term, 1, "AlterSyncStateSet", fields)
    }

    /// Two replicas, of which the first is master and the only member.
    fn founded(format: u32) -> Log {
        let join = |log: Log, id: BrokerId| {
            let apply = json!({ "cluster": "c", "id": id, "check_code": id.to_string() });
            log.add(1, format, "ApplyBrokerId", apply).register(1, format, id, "first", false)
        };
        [1, 2].map(BrokerId).into_iter().fold(Log::default(), join).elect(format, BrokerId(1))
    }

    /// The only member restarts after a power failure, and is elected again. Format 2 takes an epoch more for that.
    fn with_incident(format: u32) -> Log {
        Log::founded(format).register(1, format, BrokerId(1), "second", true).elect(format, BrokerId(1))
    }

    fn replay(&self) -> anyhow::Result<Replicas> {
        let (mut replay, mut state) = (Replay::default(), Replicas::default());
        self.0.iter().try_for_each(|it| replay.apply(&mut state, it).map(drop))?;
        Ok(state)
    }

    /// The format version, the master's epoch and the SyncStateSet.
    fn outcome(&self) -> (u32, i32, Vec<i64>) {
        let state = self.replay().unwrap();
        let set = state.get("a").unwrap();
        (state.version(), set.master_epoch.get(), set.sync_state_set.iter().map(|id| id.get()).collect())
    }
}

#[test]
fn a_log_has_the_effect_that_its_release_gave_it() {
    assert_eq!(Log::with_incident(1).expand(2, Epoch(2), 2).outcome(), (1, 2, vec![1, 2]));
    assert_eq!(Log::with_incident(2).expand(2, Epoch(2), 2).outcome(), (2, 3, vec![1]));
}

#[test]
fn a_log_of_two_releases_is_taken_if_both_read_it_alike() {
    let log = Log::founded(1).register(2, 2, BrokerId(2), "second", false).expand(2, Epoch(1), 1);
    assert_eq!(log.outcome(), (2, 1, vec![1, 2]));
}

#[test]
fn a_log_that_two_releases_read_differently_is_refused() {
    let why = Log::with_incident(1).register(2, 2, BrokerId(2), "second", false).replay().unwrap_err().to_string();
    assert!(why.contains("differently for broker set a") && why.contains("snapshotEntries=1"), "{why}");
}

/// Format 2 may have run on the log without writing any command in its own form.
#[test]
fn a_change_that_fits_only_the_state_of_format_2_gives_that_release_away() {
    let by_format_2 = Log::with_incident(2).replay().unwrap();
    let set = by_format_2.get("a").unwrap();
    let expanded = |term| Log::with_incident(1).expand(term, set.master_epoch, set.sync_state_set_epoch).replay();
    assert!(expanded(2).is_err());
    assert!(expanded(1).is_ok(), "the leader of this term was of format 1");
}

#[test]
fn so_does_the_removal_of_a_dead_member() {
    // Both releases have elected replica 1 again, at different epochs. Each sees the expansion that fits its own.
    let by_format_2 = Log::with_incident(2).replay().unwrap();
    let (epoch, set_epoch) = by_format_2.get("a").map(|it| (it.master_epoch, it.sync_state_set_epoch)).unwrap();
    let log = Log::with_incident(1).expand(1, Epoch(2), 2).expand(1, epoch, set_epoch);
    let dead = json!({ "ids": [2], "master_epoch": epoch, "sync_state_set_epoch": set_epoch + 1 });
    assert_eq!(log.outcome(), (1, 2, vec![1, 2]));
    assert!(log.add(2, 1, "RemoveDead", dead).replay().is_err());
}

#[test]
fn only_an_entry_raises_the_version_and_only_to_a_known_one() {
    let raised = |to: u32| Log::with_incident(1).add(2, 1, "RaiseVersion", json!({ "to": to }));
    assert_eq!(raised(2).expand(2, Epoch(2), 2).outcome(), (2, 2, vec![1, 2]));
    assert_eq!(raised(3).add(2, 1, "RaiseVersion", json!({ "to": 2 })).outcome().0, 3);
    let why = format!("{:#}", raised(99).replay().unwrap_err());
    assert!(why.contains("format 99 is in use") && why.contains("formats 1 to "), "{why}");
}
