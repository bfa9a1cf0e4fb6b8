//! Reads what each master of a cluster has, without what every broker has by itself.

use anyhow::{Context, bail};
use client::Admin;
use proto::MASTER_ID;
use proto::body::{AclInfo, ClusterInfo, DeclarationSummary, SetState, SubscriptionGroupConfig, TopicConfig, UserInfo};
use proto::code::{request, response};
use proto::remoting::Frame;
use proto::topic::{group_of, is_system_group, is_system_topic, reply_topic};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Cluster {
    pub name: String,
    pub summary: DeclarationSummary,
    /// By name, without those that retire.
    pub sets: BTreeMap<String, Tables>,
    /// They get nothing new, and lose what is pruned.
    pub retiring: BTreeMap<String, Tables>,
}

#[derive(Default)]
pub(super) struct Tables {
    pub master: String,
    pub topics: BTreeMap<String, TopicConfig>,
    pub groups: BTreeMap<String, SubscriptionGroupConfig>,
    pub users: BTreeMap<String, UserInfo>,
    /// By user.
    pub acls: BTreeMap<String, AclInfo>,
}

impl Cluster {
    /// Fails if a set has no master, because a file is about all of them. Only pruning is about those that retire.
    pub async fn read(admin: &Admin, info: &ClusterInfo, name: Option<&str>, prunes: bool) -> anyhow::Result<Cluster> {
        let known = Vec::from_iter(info.cluster_addr_table.keys().map(String::as_str));
        let name = match (name, &known[..]) {
            (Some(name), _) if known.contains(&name) => name,
            (None, [only]) => only,
            (_, []) => bail!("the nameservers know no broker"),
            _ => bail!("the nameservers know {}: name one with --cluster", known.join(", ")),
        };
        let declared = admin.declared_sets(info, name).await;
        let is_left_out = |set: &&String| match declared.get(*set) {
            Some(SetState::Retiring) => !prunes,
            state => state == Some(&SetState::Retired),
        };
        let mut cluster = Cluster { name: name.to_owned(), ..Cluster::default() };
        for set in info.cluster_addr_table[name].iter().chain(declared.keys()).filter(|set| !is_left_out(set)) {
            let master = info.broker_addr_table.get(set).and_then(|set| set.broker_addrs.get(&MASTER_ID));
            let master = master.with_context(|| format!("broker set {set} has no master now"))?;
            if !cluster.sets.contains_key(set) {
                cluster.add(admin, set, master).await?;
            }
        }
        let retires = |set: &String, _: &mut Tables| declared.get(set) == Some(&SetState::Retiring);
        cluster.retiring = cluster.sets.extract_if(.., retires).collect();
        Ok(cluster)
    }

    async fn add(&mut self, admin: &Admin, set: &str, master: &str) -> anyhow::Result<()> {
        match admin.body(master, Frame::request(request::BATON_DECLARATION)).await {
            Err(refusal) if refusal.code() == Some(response::REQUEST_CODE_NOT_SUPPORTED) => {}
            summary => self.summary = summary?,
        }
        let mut topics = admin.all_topic_config(master).await?.topic_config_table;
        let the_sets = [set, &self.name, &reply_topic(&self.name)];
        topics
            .retain(|name, _| !is_system_topic(name) && group_of(name).is_none() && !the_sets.contains(&name.as_str()));
        let mut groups = admin.all_group_config(master).await?.subscription_group_table;
        groups.retain(|name, _| !is_system_group(name));
        let users: Vec<UserInfo> = list(admin, master, request::AUTH_LIST_USER).await?;
        let users = users.into_iter().filter_map(|user| Some((user.username.clone()?, user))).collect();
        let acls: Vec<AclInfo> = list(admin, master, request::AUTH_LIST_ACL).await?;
        let user_of = |acl: &AclInfo| Some(acl.subject.as_ref()?.strip_prefix("User:")?.to_owned());
        let acls = acls.into_iter().filter_map(|acl| Some((user_of(&acl)?, acl))).collect();
        self.sets.insert(set.to_owned(), Tables { master: master.to_owned(), topics, groups, users, acls });
        Ok(())
    }
}

/// RocketMQ's brokers answer an empty list without a body.
async fn list<T: serde::de::DeserializeOwned>(admin: &Admin, master: &str, code: i32) -> anyhow::Result<Vec<T>> {
    let answer = admin.succeed(master, Frame::request(code)).await?;
    Ok(if answer.body.is_empty() { Vec::new() } else { proto::json::from_slice(&answer.body)? })
}
