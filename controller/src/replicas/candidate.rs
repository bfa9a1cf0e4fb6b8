//! Who may be elected, and what an election made of each candidate. [`super::elect`] decides.

use super::impairment::{Impairment, Impairments};
use proto::{BrokerId, Epoch, Offset};
use serde::{Deserialize, Serialize};

/// A live replica, as its heartbeats describe it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(Default))]
pub struct Candidate {
    pub id: BrokerId,
    /// The newest epoch in its log, −1 if there is none.
    pub epoch: Epoch,
    /// The newest epoch that it has promised (S2), if it reports that.
    #[serde(default)]
    pub promised: Option<Epoch>,
    pub max_offset: Offset,
    /// `brokerElectionPriority`. The smallest is preferred.
    pub priority: i32,
    pub min_in_sync: Option<i32>,
    /// Whether it may become master. False if this leader has not heard it yet, if it has no connection, or if its disk
    /// has stalled. It then keeps its present role.
    pub electable: bool,
    #[serde(flatten)]
    pub impairments: Impairments,
    #[serde(default)]
    pub zone: Zone,
}

impl Candidate {
    /// The greater one belongs to the newer log.
    pub(super) fn log_end(&self) -> (Epoch, Offset) {
        (self.epoch, self.max_offset)
    }
}

/// Where a candidate is, compared with the old master (`brokerZone`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Zone {
    /// The same zone, or one of the two has not reported any.
    #[default]
    Same,
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ElectMode {
    /// Keeps a live master. Otherwise the best candidate wins.
    Best,
    /// `designateElect`: only the requester can win, even over a live master.
    Designated,
}

/// `enableElectUncleanMaster` and `electMaster --unclean`: neither, one of them, or both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UncleanElection {
    Forbidden,
    /// Allowed if there is no other way to have a master.
    Allowed,
    /// An operator has named the replica and accepts the loss, even if a master is alive.
    Ordered,
}

/// Why the winner was allowed to become master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Eligibility {
    First,
    InSync,
    #[serde(rename = "eligible")]
    FormerMember,
    /// The controllers had lost its metadata, and this replica has the newest log.
    NewestLog,
    Unclean,
}

/// One replica in one election.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CandidateReport {
    pub id: BrokerId,
    /// The newest epoch in the replica's log, by its last heartbeat. `None` if the replica was not alive.
    pub epoch: Option<Epoch>,
    pub max_offset: Option<Offset>,
    #[serde(rename = "verdict")]
    pub result: CandidateResult,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CandidateResult {
    Won,
    /// It was not heard within its timeout, or is proven dead.
    NotAlive,
    /// It counts as alive, but this leader has not heard it yet, it has no connection, or its disk has stalled.
    NotElectable,
    /// An operator chose another replica.
    NotDesignated,
    /// It may lack acknowledged messages (S7).
    NotInSync,
    /// The winner's `brokerElectionPriority` is smaller.
    LowerPriority,
    /// An operator keeps mastership away from it (S10).
    Drained,
    /// An operator does so for a time.
    Frozen,
    /// The winner's log has a newer epoch.
    OlderEpoch,
    ShorterLog,
    /// The logs are equal, but the winner may have newer topics, groups or users.
    OlderTables,
    /// It is equal in everything, but the winner is not in the old master's zone.
    SameZone,
    /// It is equal in everything, but the winner's id is smaller.
    LargerId,
    /// It has this impairment, and the winner has not.
    #[serde(untagged)]
    Impaired(Impairment),
}
