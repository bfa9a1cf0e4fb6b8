//! Why a broker set got another master, or lost it.

use proto::body::Slowness;
use proto::{BrokerId, Offset};
use serde::{Deserialize, Serialize};

/// The age of a disk's last write if the store has failed for good, or if the replica cannot begin its epoch. No
/// heartbeat can report a greater one.
pub const FAILED_DISK_AGE: u64 = i64::MAX as u64;

/// Why the master changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Cause {
    /// The set's first master.
    First,
    /// A broker asked while there was no live master.
    Requested {
        by: BrokerId,
    },
    /// An operator chose the new master.
    Designated {
        id: BrokerId,
    },
    /// The master was proven dead (S6).
    ConnectionClosedAndRefused,
    /// The master was silent for its own timeout, or for less and its witnesses did not hear it either (S5).
    HeartbeatExpired {
        silent_ms: u64,
    },
    /// The master speaks, but its disk has taken no write for too long (S14).
    DiskStalled {
        probe_age_ms: u64,
    },
    /// A new process of the master has registered, which ends the old one's mastership (S2).
    Restarted,
    /// There was no master, and now a replica is alive that may become one.
    NoMaster,
    /// The controllers had lost the set's metadata, and its replicas have a past.
    #[serde(rename = "forgotten")]
    InSyncUnknown,
    Cleaned,
    /// A planned change: the old master has drained first (S10).
    Switchover {
        drained_to: Offset,
        #[serde(default)]
        by: MovedBy,
    },
    /// Mastership returned to the preferred replica (`enablePreferredMaster`), after the old master had drained (S10).
    Preferred {
        drained_to: Offset,
    },
    /// The old master was much slower than a member, and has drained first (S10). Since format 6.
    Slow {
        drained_to: Offset,
        slowness: Slowness,
    },
}

/// Who asked for a planned change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MovedBy {
    /// `switchover`.
    Operator,
    /// `drain`.
    Drain,
    /// The master itself, because it was told to stop.
    Stop,
    /// A version of Baton wrote this that did not record it.
    #[default]
    Unknown,
}

impl Cause {
    /// Whether the controllers or a broker wanted the change, and not an operator.
    pub(super) fn is_automatic(&self) -> bool {
        matches!(
            self,
            Cause::ConnectionClosedAndRefused
                | Cause::HeartbeatExpired { .. }
                | Cause::DiskStalled { .. }
                | Cause::NoMaster
                | Cause::Requested { .. }
        )
    }
}
