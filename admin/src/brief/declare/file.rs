//! The file of `baton apply`. What it leaves out of an entry has its default.

use anyhow::{Context, anyhow, ensure};
use client::AdminError;
use node::yaml::Mistake;
use proto::body::{AclInfo, GroupRetryPolicy, PolicyEntryInfo, PolicyInfo, SubscriptionGroupConfig, TopicConfig};
use proto::code::request;
use proto::topic::perm;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

pub(super) const MESSAGE_TYPE: &str = "message.type";
const QUEUES: i32 = 8;

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ClusterFile {
    pub topics: Vec<Topic>,
    pub groups: Vec<Group>,
    pub users: Vec<User>,
    #[serde(skip)]
    path: PathBuf,
    /// Where each entry of each list begins.
    #[serde(skip)]
    lines: BTreeMap<String, Vec<u64>>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Topic {
    pub name: String,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub message_type: Option<String>,
    /// In each set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queues: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_queues: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub perm: Option<i32>,
    /// Without this the topic is on every set, also on those that join later.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sets: Option<BTreeMap<String, Option<Queues>>>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
}

/// What one set has, where that differs from the topic's values.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Queues {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queues: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_queues: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub perm: Option<i32>,
}

/// The keys are RocketMQ's.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Group {
    pub name: String,
    /// Baton's own key: the topics whose messages the group is owed. Without it the group keeps the present ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topics: Option<BTreeSet<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consume_message_orderly: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consume_enable: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub consume_broadcast_enable: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_max_times: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group_retry_policy: Option<GroupRetryPolicy>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub attributes: BTreeMap<String, String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct User {
    pub name: String,
    /// A path from the file's folder. Without a password a user keeps the present one.
    #[serde(skip_serializing)]
    pub password_file: Option<Passwords<PathBuf>>,
    #[serde(skip_serializing)]
    pub password_env: Option<Passwords<String>>,
    #[serde(skip)]
    pub passwords: Option<Passwords<String>>,
    #[serde(default, rename = "super", skip_serializing_if = "std::ops::Not::not")]
    pub is_super: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disabled: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_messages: Option<NonZeroU64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit_bytes: Option<NonZeroU64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub policies: Vec<Policy>,
}

/// A user's passwords, or where they are.
#[derive(Deserialize)]
#[serde(untagged, expecting = "want one name, or a list of the new and the old one")]
pub(super) enum Passwords<T> {
    /// A change in which this password is the new or the old one goes on.
    One(T),
    /// All that work, the new one first.
    All(Vec<T>),
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct Policy {
    pub resource: String,
    pub actions: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deny: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub source_ips: Vec<String>,
    /// It counts only where no other policy of the user does.
    #[serde(default, rename = "default", skip_serializing_if = "std::ops::Not::not")]
    pub is_default: bool,
}

impl ClusterFile {
    pub fn read(path: &Path) -> anyhow::Result<ClusterFile> {
        let text = node::text_file::read(path).with_context(|| format!("cannot read {}", path.display()))?;
        let parsed = node::yaml::parse::<ClusterFile>(&text, &[]).map_err(|mistake| anyhow!(mistake.in_file(path)))?;
        let mut file = ClusterFile { path: path.to_owned(), lines: node::yaml::lines_of_lists(&text), ..parsed.0 };
        let count = file.topics.len() + file.groups.len() + file.users.len();
        ensure!(count > 0, "{} has no topics, groups or users; `baton export` shows the form", path.display());
        for (list, names) in file.names() {
            let mut seen = BTreeSet::new();
            if let Some(index) = names.iter().position(|name| !seen.insert(*name)) {
                return Err(file.mistake(list, index, format!("{} is listed twice", names[index])));
            }
        }
        for index in 0..file.users.len() {
            let passwords = file.users[index].read_passwords(path.parent().unwrap_or(path));
            file.users[index].passwords = passwords.map_err(|why| file.mistake("users", index, format!("{why:#}")))?;
        }
        Ok(file)
    }

    fn names(&self) -> [(&'static str, Vec<&str>); 3] {
        [
            ("topics", self.topics.iter().map(|it| &*it.name).collect()),
            ("groups", self.groups.iter().map(|it| &*it.name).collect()),
            ("users", self.users.iter().map(|it| &*it.name).collect()),
        ]
    }

    pub fn has_topic(&self, name: &str) -> bool {
        self.topics.iter().any(|topic| topic.name == name)
    }

    /// An error about an entry of a list, with its line.
    pub fn mistake(&self, list: &str, index: usize, why: String) -> anyhow::Error {
        let line = self.lines.get(list).and_then(|lines| lines.get(index)).copied();
        anyhow!(Mistake { line, why }.in_file(&self.path))
    }

    /// Gives a broker's refusal of a list the line of the entry that it names.
    pub fn locate(&self, code: i32, refusal: AdminError) -> anyhow::Error {
        let [topics, groups, _] = self.names();
        let (list, names) = if code == request::UPDATE_AND_CREATE_TOPIC_LIST { topics } else { groups };
        let text = refusal.to_string();
        let why =
            |name: &&str| text.split_once(&format!("`{name}` in the list: ")).map(|it| format!("{name}: {}", it.1));
        let located = names.iter().enumerate().find_map(|(index, name)| Some(self.mistake(list, index, why(name)?)));
        located.unwrap_or_else(|| refusal.into())
    }
}

impl Topic {
    /// What a set is to have, if anything. What the file cannot say stays as it is in `present`.
    pub fn config(&self, set: &str, present: Option<&TopicConfig>) -> Option<TopicConfig> {
        let own = match &self.sets {
            Some(sets) => sets.get(set)?.unwrap_or_default(),
            None => Queues::default(),
        };
        let write_queue_nums = own.queues.or(self.queues).unwrap_or(QUEUES);
        let mut attributes = self.attributes.clone();
        attributes.extend(self.message_type.clone().map(|kind| (MESSAGE_TYPE.to_owned(), kind)));
        Some(TopicConfig {
            topic_name: self.name.clone(),
            write_queue_nums,
            read_queue_nums: own.read_queues.or(self.read_queues).unwrap_or(write_queue_nums),
            perm: own.perm.or(self.perm).unwrap_or(perm::READ | perm::WRITE),
            attributes,
            ..present.cloned().unwrap_or_default()
        })
    }
}

impl Group {
    /// See [`Topic::config`].
    pub fn config(&self, present: Option<&SubscriptionGroupConfig>) -> SubscriptionGroupConfig {
        let usual = SubscriptionGroupConfig::default();
        SubscriptionGroupConfig {
            group_name: self.name.clone(),
            consume_message_orderly: self.consume_message_orderly.unwrap_or(usual.consume_message_orderly),
            consume_enable: self.consume_enable.unwrap_or(usual.consume_enable),
            consume_broadcast_enable: self.consume_broadcast_enable.unwrap_or(usual.consume_broadcast_enable),
            retry_max_times: self.retry_max_times.unwrap_or(usual.retry_max_times),
            group_retry_policy: self.group_retry_policy.clone().unwrap_or_default(),
            attributes: self.attributes.clone(),
            topics: self.declared_topics(present.and_then(|it| it.topics.as_ref())),
            ..present.cloned().unwrap_or(usual)
        }
    }

    /// The broker sets the time of a new one. An empty list has to be sent to remove the last one.
    fn declared_topics(&self, present: Option<&BTreeMap<String, i64>>) -> Option<BTreeMap<String, i64>> {
        let Some(wanted) = &self.topics else { return present.cloned() };
        let since = |topic| present.and_then(|it| it.get(topic)).copied().unwrap_or(0);
        (!wanted.is_empty() || present.is_some()).then(|| wanted.iter().map(|it| (it.clone(), since(it))).collect())
    }
}

impl<T> Passwords<T> {
    fn read(&self, source: impl Fn(&T) -> anyhow::Result<String>) -> anyhow::Result<Passwords<String>> {
        let read = |place| {
            let password = source(place)?.trim_end_matches(['\r', '\n']).to_owned();
            ensure!(!password.trim().is_empty(), "a password is empty");
            Ok(password)
        };
        Ok(match self {
            Passwords::One(place) => Passwords::One(read(place)?),
            Passwords::All(places) => {
                ensure!(matches!(places.len(), 1 | 2), "want one or two passwords, the new one first");
                Passwords::All(places.iter().map(read).collect::<anyhow::Result<_>>()?)
            }
        })
    }
}

impl User {
    fn read_passwords(&self, folder: &Path) -> anyhow::Result<Option<Passwords<String>>> {
        let of_file =
            |file: &PathBuf| node::text_file::read(&folder.join(file)).with_context(|| file.display().to_string());
        match (&self.password_file, &self.password_env) {
            (None, None) => Ok(None),
            (Some(files), None) => files.read(of_file).map(Some),
            (None, Some(names)) => names.read(|name| std::env::var(name).with_context(|| name.clone())).map(Some),
            (Some(_), Some(_)) => anyhow::bail!("want passwordFile or passwordEnv, not both"),
        }
    }

    /// The password and the old one that the user is to have. `present` has the same two.
    pub fn wanted_passwords(&self, present: [Option<String>; 2]) -> [Option<String>; 2] {
        match &self.passwords {
            Some(Passwords::All(all)) => {
                [all.first(), all.get(1).filter(|old| **old != all[0])].map(Option::<&String>::cloned)
            }
            Some(Passwords::One(one)) if !present.iter().flatten().any(|it| it == one) => [Some(one.clone()), None],
            Some(Passwords::One(_)) | None => present,
        }
    }

    pub fn acl(&self) -> AclInfo {
        let entry = |policy: &Policy| PolicyEntryInfo {
            resource: Some(policy.resource.clone()),
            actions: policy.actions.clone(),
            decision: Some(if policy.deny { "Deny" } else { "Allow" }.to_owned()),
            source_ips: policy.source_ips.clone(),
        };
        let of_type = |(name, is_default): (&str, bool)| PolicyInfo {
            policy_type: Some(name.to_owned()),
            entries: self.policies.iter().filter(|policy| policy.is_default == is_default).map(entry).collect(),
        };
        let policies = [("Custom", false), ("Default", true)].into_iter().map(of_type);
        let policies = policies.filter(|policy| !policy.entries.is_empty()).collect();
        AclInfo { subject: Some(format!("User:{}", self.name)), policies }
    }
}
