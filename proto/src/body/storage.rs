//! What each topic takes in a broker set, and why.

use serde::{Deserialize, Serialize};

/// Answer to BATON_TOPIC_STORAGE (31071).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Storage {
    /// The largest first.
    pub topics: Vec<TopicStorage>,
    /// Why packs cannot be written, copied or read at present.
    pub problems: Vec<String>,
    /// Packs that belong into this replica's store, and are not there.
    pub lacking_packs: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TopicStorage {
    pub topic: String,
    /// Estimated from the number of its messages, and from the sizes of some.
    pub log_bytes: u64,
    /// Of the packs on each replica's disk.
    pub local_pack_bytes: u64,
    pub archived_pack_bytes: u64,
    pub reserve_hours: Option<i64>,
    /// The groups that have yet to read messages in its packs.
    pub groups: Vec<String>,
    /// `limit.storage`
    pub limit_bytes: Option<u64>,
    /// What counts against that limit.
    pub owed_bytes: Option<u64>,
    /// Whether its sends are refused because its packs fill the disk.
    pub fills_disk: bool,
}

impl TopicStorage {
    pub fn pack_bytes(&self) -> u64 {
        self.local_pack_bytes + self.archived_pack_bytes
    }

    pub fn bytes(&self) -> u64 {
        self.log_bytes + self.pack_bytes()
    }

    pub fn is_at_limit(&self) -> bool {
        self.limit_bytes.is_some_and(|limit| self.owed_bytes.unwrap_or(self.bytes()) >= limit)
    }

    /// Why its messages stay.
    pub fn kept_for(&self) -> String {
        let groups = self.groups.iter().map(|it| format!("group {it}"));
        let reasons: Vec<_> = groups.chain(self.reserve_hours.map(|it| format!("reserve.time={it}"))).collect();
        match reasons.is_empty() {
            true if self.pack_bytes() > 0 => "dead letters, or the time in which a command can be undone".to_owned(),
            true => "fileReservedTime".to_owned(),
            false => reasons.join(", "),
        }
    }

    pub fn cure(&self) -> String {
        let topic = &self.topic;
        match (self.groups.first(), self.reserve_hours) {
            (Some(group), _) => super::unread::cure(group, topic),
            (None, Some(_)) => format!("shorten its time with `mqadmin updateTopic -t {topic} -a +reserve.time=HOURS`"),
            (None, None) => "wait until its messages expire, or delete it".to_owned(),
        }
    }
}

/// Answer to BATON_RESTORE_TOPIC (31072) and BATON_RESTORE_STATUS (31073).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct TopicRestore {
    /// Whether the set had the topic at that time.
    pub has_topic: bool,
    /// Of the archive.
    pub read_bytes: u64,
    pub total_bytes: u64,
    /// That are confirmed in the new topic.
    pub messages: u64,
    pub has_ended: bool,
    pub error: Option<String>,
}
