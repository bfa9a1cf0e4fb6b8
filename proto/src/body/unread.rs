//! What Baton's brokers tell an operator about messages that a group has not read.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The keys of the two lists in the answer to GET_BROKER_RUNTIME_INFO (28). Their values are JSON.
pub const LAGGING_GROUPS_KEY: &str = "batonLaggingGroups";
pub const SKIPS_KEY: &str = "batonSkips";

/// A group whose unread messages keep files of the log, or soon will.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LaggingGroup {
    pub group: String,
    pub topic: String,
    /// Of the log, from its oldest unread message on.
    pub bytes: i64,
    /// Of that message.
    pub age_ms: i64,
}

impl LaggingGroup {
    pub fn cure(&self) -> String {
        cure(&self.group, &self.topic)
    }
}

pub(super) fn cure(group: &str, topic: &str) -> String {
    format!(
        "let it consume; or give its messages up with `mqadmin skipAccumulatedMessage -g {group} -t {topic}`, or for \
         good with `mqadmin deleteConsumerOffset -g {group} -t {topic}`"
    )
}

impl fmt::Display for LaggingGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (hours, mib) = (self.age_ms / 3_600_000, self.bytes >> 20);
        write!(f, "group {} is {hours} h behind in {}, which keeps {mib} MiB of the log", self.group, self.topic)
    }
}

/// Why a group goes on behind messages that it has not got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum SkipReason {
    /// They are from before the group began, and its consumers want only new ones.
    History,
    /// An operator has moved the group.
    Reset,
    TopicDeleted,
    /// They have expired, as their topic allows.
    ExpireUnread,
    /// They have expired, although their topic does not allow it.
    Expired,
    /// No replica has an intact copy, or none can be made.
    Lost,
}

impl SkipReason {
    pub const ALL: [SkipReason; 6] = {
        use SkipReason::*;
        [History, Reset, TopicDeleted, ExpireUnread, Expired, Lost]
    };

    pub fn name(self) -> &'static str {
        match self {
            SkipReason::History => "history",
            SkipReason::Reset => "reset",
            SkipReason::TopicDeleted => "topicDeleted",
            SkipReason::ExpireUnread => "expireUnread",
            SkipReason::Expired => "expired",
            SkipReason::Lost => "lost",
        }
    }

    pub fn is_asked_for(self) -> bool {
        !matches!(self, SkipReason::Expired | SkipReason::Lost)
    }
}

/// Messages of a topic that a group has lately been moved past, although nobody has asked for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Skipped {
    pub group: String,
    pub topic: String,
    pub reason: SkipReason,
    pub messages: i64,
    /// The last time, in ms since 1970.
    pub at_ms: i64,
}
