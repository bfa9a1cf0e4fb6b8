//! What a broker set knows of the way of a message, and of a group's pace. Times are in ms since 1970.

use super::SkipReason;
use serde::{Deserialize, Serialize};

/// Answer to BATON_TRACE (31080).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Traces {
    /// The oldest first.
    pub messages: Vec<MessageTrace>,
    /// Whether older messages may have the same key.
    pub is_cut: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct MessageTrace {
    pub id: String,
    pub topic: String,
    pub broker_name: String,
    /// Where the log has the message: in its queue, or else where it has waited last.
    pub position: i64,
    pub tag: Option<String>,
    pub keys: Option<String>,
    /// From the send to the queue. The last one is the present state.
    pub steps: Vec<TraceStep>,
    pub groups: Vec<GroupTrace>,
    /// Groups beyond the limit of one answer.
    pub groups_left_out: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct GroupTrace {
    pub group: String,
    pub is_online: bool,
    /// The attempts, and what has come of those that failed.
    pub steps: Vec<TraceStep>,
    #[serde(flatten)]
    pub fate: Fate,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TraceStep {
    /// `None` if it is not known.
    pub at_ms: Option<i64>,
    #[serde(flatten)]
    pub event: TraceEvent,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum TraceEvent {
    /// `host` is what a gRPC producer calls its machine.
    Stored {
        producer: String,
        host: Option<String>,
    },
    Delayed {
        until_ms: i64,
    },
    Recalled {
        by: String,
    },
    Prepared {
        producer_group: String,
    },
    /// Its producers were asked too often, and did not know.
    GivenUp,
    Committed,
    RolledBack,
    /// Only a master that has read its log knows whether a transaction has ended.
    EndNotKnown,
    Queued {
        queue_id: i32,
        offset: i64,
    },
    /// `to` is `None` if it is not known any more.
    Delivered {
        attempt: i32,
        to: Option<Recipient>,
    },
    /// A consumer has sent it back, or has not acknowledged it in time.
    Failed {
        attempt: i32,
    },
    DeadLetter,
    /// An operator has given the group a copy of the dead letter.
    SentAgain {
        id: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Recipient {
    pub address: String,
    /// Known while the client is connected.
    pub client_id: Option<String>,
}

/// Where a message is now, for one group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "camelCase", rename_all_fields = "camelCase")]
pub enum Fate {
    /// `behind` messages of its queue come first. `held_up_by` is the id of the one that has to be finished before a
    /// group that consumes in order gets any other.
    Waiting {
        attempt: i32,
        behind: i64,
        held_up_by: Option<String>,
    },
    /// Pulled, and the group's offset is not beyond it. `behind` earlier messages are not committed either.
    Uncommitted {
        attempt: i32,
        with: Option<Recipient>,
        behind: i64,
    },
    /// Popped, and not acknowledged. It comes again at `until_ms`.
    InFlight {
        attempt: i32,
        with: Option<Recipient>,
        until_ms: i64,
    },
    Retrying {
        attempt: i32,
        due_ms: i64,
    },
    DeadLetter,
    /// `is_inferred`: the delivery is not on record. The offset is beyond a message that the group wants.
    Consumed {
        is_inferred: bool,
    },
    /// `is_inferred`: the read is not on record. The group's present filter does not want the message.
    Filtered {
        is_inferred: bool,
    },
    Skipped {
        reason: SkipReason,
    },
    /// The group's offset is beyond it, and nothing else is known.
    Passed,
    /// Each consumer keeps its own progress.
    Broadcast,
    /// The group has no offset in the topic yet, so it is open where it will begin.
    NotBegun,
}

/// Answer to BATON_GROUP_FLOW (31081): how a group has moved through a topic lately, the oldest sample first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct GroupFlow {
    pub samples: Vec<FlowSample>,
    /// The age of the oldest message that the group has not consumed.
    pub lag_ms: i64,
}

impl GroupFlow {
    /// Of several topics or broker sets together. It has the times that all have, unless they have no samples at all.
    pub fn joined(mut self, other: GroupFlow) -> GroupFlow {
        self.lag_ms = self.lag_ms.max(other.lag_ms);
        if self.samples.is_empty() || other.samples.is_empty() {
            self.samples.extend(other.samples);
            return self;
        }
        self.samples.retain_mut(|own| {
            let Some(same) = other.samples.iter().find(|it| it.at_ms == own.at_ms) else { return false };
            own.written = own.written.saturating_add(same.written);
            own.consumed = own.consumed.saturating_add(same.consumed);
            own.is_offline &= same.is_offline;
            true
        });
        self
    }
}

/// Sums over the queues of a topic in one broker set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct FlowSample {
    pub at_ms: i64,
    /// Of their ends.
    pub written: i64,
    /// Of the group's offsets.
    pub consumed: i64,
    /// Whether no consumer of the group was connected.
    pub is_offline: bool,
}

impl FlowSample {
    pub fn backlog(&self) -> i64 {
        self.written.saturating_sub(self.consumed).max(0)
    }
}
