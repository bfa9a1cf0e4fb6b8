//! Describes a cluster as a file, with only what differs from the defaults. Pure.

use super::file::{ClusterFile, Group, MESSAGE_TYPE, Policy, Queues, Topic, User};
use super::tables::{Cluster, Tables};
use proto::body::{AclInfo, SubscriptionGroupConfig, TopicConfig, UserInfo};
use proto::topic::perm;
use std::collections::BTreeMap;

/// Where the sets disagree, the first one's value is taken.
pub(super) fn of(cluster: &Cluster) -> ClusterFile {
    let acls = first(cluster, |set| &set.acls);
    let mut file = ClusterFile::default();
    file.topics = first(cluster, |set| &set.topics).into_values().map(|config| topic(cluster, config)).collect();
    file.groups = first(cluster, |set| &set.groups).into_values().map(group).collect();
    let users = first(cluster, |set| &set.users).into_iter().filter(|it| !cluster.summary.own_users.contains(it.0));
    file.users = users.map(|(name, info)| user(name, info, acls.get(name).copied())).collect();
    file
}

fn first<T>(cluster: &Cluster, table: fn(&Tables) -> &BTreeMap<String, T>) -> BTreeMap<&String, &T> {
    cluster.sets.values().rev().flat_map(table).collect()
}

fn unless<T: PartialEq>(value: T, usual: T) -> Option<T> {
    (value != usual).then_some(value)
}

fn topic(cluster: &Cluster, config: &TopicConfig) -> Topic {
    let queues = |config: &TopicConfig| Queues {
        queues: Some(config.write_queue_nums),
        read_queues: unless(config.read_queue_nums, config.write_queue_nums),
        perm: unless(config.perm, perm::READ | perm::WRITE),
    };
    let name = &config.topic_name;
    let mut attributes = config.attributes.clone();
    let topic =
        Topic { name: name.clone(), message_type: attributes.remove(MESSAGE_TYPE), attributes, ..Topic::default() };
    let of_set = |(set, tables): (&String, &Tables)| Some((set.clone(), Some(queues(tables.topics.get(name)?))));
    let sets: BTreeMap<_, _> = cluster.sets.iter().filter_map(of_set).collect();
    let is_even = sets.len() == cluster.sets.len() && sets.values().all(|own| *own == Some(queues(config)));
    match is_even && (cluster.summary.sets.is_empty() || cluster.summary.on_every_set.contains(name)) {
        true => {
            let Queues { queues, read_queues, perm } = queues(config);
            Topic { queues, read_queues, perm, ..topic }
        }
        false => Topic { sets: Some(sets), ..topic },
    }
}

fn group(config: &SubscriptionGroupConfig) -> Group {
    let (config, usual) = (config.clone(), SubscriptionGroupConfig::default());
    Group {
        name: config.group_name,
        topics: config.topics.map(|topics| topics.into_keys().collect()),
        consume_message_orderly: unless(config.consume_message_orderly, usual.consume_message_orderly),
        consume_enable: unless(config.consume_enable, usual.consume_enable),
        consume_broadcast_enable: unless(config.consume_broadcast_enable, usual.consume_broadcast_enable),
        retry_max_times: unless(config.retry_max_times, usual.retry_max_times),
        group_retry_policy: unless(config.group_retry_policy, usual.group_retry_policy),
        attributes: config.attributes,
    }
}

fn user(name: &str, info: &UserInfo, acl: Option<&AclInfo>) -> User {
    let is = |field: &Option<String>, word: &str| field.as_deref() == Some(word);
    let mut policies = Vec::new();
    for policy in acl.into_iter().flat_map(|acl| &acl.policies) {
        policies.extend(policy.entries.iter().map(|entry| Policy {
            resource: entry.resource.clone().unwrap_or_default(),
            actions: entry.actions.clone(),
            deny: is(&entry.decision, "Deny"),
            source_ips: entry.source_ips.clone(),
            is_default: is(&policy.policy_type, "Default"),
        }));
    }
    let (is_super, disabled) = (is(&info.user_type, "Super"), is(&info.user_status, "disable"));
    let [limit_messages, limit_bytes] =
        [info.baton_limit_messages, info.baton_limit_bytes].map(|it| it?.try_into().ok());
    User { name: name.to_owned(), is_super, disabled, limit_messages, limit_bytes, policies, ..User::default() }
}
