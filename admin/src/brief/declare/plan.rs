//! Compares a file with a cluster, and lists the requests that make them equal. Pure.

use super::file::{ClusterFile, User};
use super::losses;
use super::policy_size;
use super::tables::{Cluster, Tables};
use auth::{Change, Directory};
use proto::body::{AclInfo, ON_EVERY_SET, TopicConfig, UserInfo};
use proto::code::request;
use proto::header::{AclRequest, DeleteAclRequest, DeleteSubscriptionGroupRequest, DeleteTopicRequest, UserRequest};
use proto::remoting::Frame;
use serde::Serialize;
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

/// Entries of one request, so that a broker answers it in time.
const LIST: usize = 500;

#[derive(Default)]
pub(super) struct Plan {
    pub steps: Vec<Step>,
    /// What differs, each thing once.
    pub lines: Vec<String>,
    /// What the changed entries cost. It needs a consent.
    pub losses: BTreeSet<String>,
    /// With the sets that lose them, and their masters.
    pub pruned_topics: BTreeMap<String, Vec<(String, String)>>,
    /// By master: a user who gets two passwords there.
    pub with_two_passwords: BTreeMap<String, String>,
}

pub(super) struct Step {
    pub master: String,
    pub request: Frame,
}

impl Step {
    /// A broker can check these without a change.
    pub fn is_list(&self) -> bool {
        [request::UPDATE_AND_CREATE_TOPIC_LIST, request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST]
            .contains(&self.request.code)
    }
}

pub(super) fn of(file: &ClusterFile, cluster: &Cluster, prunes: bool) -> anyhow::Result<Plan> {
    for (index, topic) in file.topics.iter().enumerate() {
        let why = match topic.sets.iter().flat_map(BTreeMap::keys).find(|set| !cluster.sets.contains_key(*set)) {
            Some(set) => format!("there is no set {set} that serves"),
            None if topic.sets.as_ref().is_some_and(BTreeMap::is_empty) => "`sets` is empty".to_owned(),
            None => continue,
        };
        let sets = Vec::from_iter(cluster.sets.keys().map(String::as_str)).join(", ");
        return Err(file.mistake("topics", index, format!("{}: {why}; the cluster has {sets}", topic.name)));
    }
    let mut plan = Plan::default();
    for (set, tables) in &cluster.sets {
        let mut planner = Planner { file, cluster, set, tables, plan: &mut plan };
        check_super_user_stays(file, tables, prunes.then_some(&cluster.summary.own_users))?;
        for (index, user) in file.users.iter().enumerate() {
            planner.user(user).map_err(|why| file.mistake("users", index, format!("{}: {why}", user.name)))?;
        }
        planner.groups();
        planner.topics();
    }
    for (set, tables) in cluster.sets.iter().chain(&cluster.retiring).filter(|_| prunes) {
        Planner { file, cluster, set, tables, plan: &mut plan }.prune();
    }
    let mut seen = BTreeSet::new();
    plan.lines.retain(|line| seen.insert(line.clone()));
    Ok(plan)
}

/// Brokers refuse the change that would take their last super user. By then a part of the file would be applied.
/// With `--prune` only the file's users and the `unpruned` ones stay.
fn check_super_user_stays(
    file: &ClusterFile,
    tables: &Tables,
    unpruned: Option<&BTreeSet<String>>,
) -> anyhow::Result<()> {
    let is_super =
        |it: &UserInfo| it.user_type.as_deref() == Some("Super") && it.user_status.as_deref() != Some("disable");
    let mut supers: BTreeSet<&String> = tables.users.iter().filter(|(_, it)| is_super(it)).map(|it| it.0).collect();
    for (index, user) in file.users.iter().enumerate() {
        if user.is_super && !user.disabled {
            supers.insert(&user.name);
        } else if supers.remove(&user.name) && supers.is_empty() {
            let why = format!("{} is the last super user: give it `super: true`, or list another one first", user.name);
            return Err(file.mistake("users", index, why));
        }
    }
    let stays = |name: &&String| {
        unpruned.is_none_or(|it| it.contains(*name)) || file.users.iter().any(|user| user.name == **name)
    };
    if let Some(name) = supers.last().filter(|_| !supers.iter().any(stays)) {
        anyhow::bail!("--prune would delete the last super user: put `{{name: {name}, super: true}}` into the file");
    }
    Ok(())
}

/// Plans for one set.
struct Planner<'a> {
    file: &'a ClusterFile,
    cluster: &'a Cluster,
    set: &'a str,
    tables: &'a Tables,
    plan: &'a mut Plan,
}

impl Planner<'_> {
    fn send(&mut self, request: Frame) {
        self.plan.steps.push(Step { master: self.tables.master.clone(), request });
    }

    fn topics(&mut self) {
        let summary = &self.cluster.summary;
        let mut by_reach = [Vec::new(), Vec::new()];
        for topic in &self.file.topics {
            let (name, present) = (&topic.name, self.tables.topics.get(&topic.name));
            let Some(wanted) = topic.config(self.set, present) else { continue };
            let is_everywhere = topic.sets.is_none();
            let has_other_reach = !summary.sets.is_empty() && summary.on_every_set.contains(name) != is_everywhere;
            self.plan.lines.push(match present {
                None => format!("+ topic {name} on {}: {} queues", self.set, wanted.write_queue_nums),
                Some(present) if *present != wanted => {
                    format!("~ topic {name} on {}: {}", self.set, differences(present, &wanted))
                }
                Some(_) if has_other_reach => {
                    format!("~ topic {name}: a new set {}", if is_everywhere { "gets it" } else { "does not get it" })
                }
                Some(_) => continue,
            });
            self.plan.losses.extend(present.into_iter().flat_map(|present| losses::of_topic(present, &wanted)));
            let attributes = signed(present.map(|it| &it.attributes), &wanted.attributes);
            by_reach[usize::from(is_everywhere)].push(TopicConfig { attributes, ..wanted });
        }
        for (is_everywhere, topics) in [false, true].into_iter().zip(by_reach) {
            for list in topics.chunks(LIST) {
                let request =
                    Frame::request(request::UPDATE_AND_CREATE_TOPIC_LIST).with_ext(ON_EVERY_SET, is_everywhere);
                self.send(request.with_body(proto::json::to_vec(&json!({ "topicConfigList": list }))));
            }
        }
    }

    fn groups(&mut self) {
        let mut changed = Vec::new();
        for group in &self.file.groups {
            let present = self.tables.groups.get(&group.name);
            let mut wanted = group.config(present);
            self.plan.lines.push(match present {
                None => format!("+ group {}", group.name),
                Some(present) if *present != wanted => {
                    format!("~ group {}: {}", group.name, differences(present, &wanted))
                }
                Some(_) => continue,
            });
            self.plan.losses.extend(present.and_then(|present| losses::of_group(present, &wanted)));
            wanted.attributes = signed(present.map(|it| &it.attributes), &wanted.attributes);
            changed.push(wanted);
        }
        for list in changed.chunks(LIST) {
            let body = proto::json::to_vec(&json!({ "groupConfigList": list }));
            self.send(Frame::request(request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP_LIST).with_body(body));
        }
    }

    fn user(&mut self, user: &User) -> Result<(), String> {
        let (name, present) = (&user.name, self.tables.users.get(&user.name));
        let elsewhere = || self.cluster.sets.values().find_map(|tables| tables.users.get(name));
        let passwords_of = |it: &UserInfo| [it.password.clone(), it.baton_old_password.clone()];
        let passwords = user.wanted_passwords(present.or_else(elsewhere).map(passwords_of).unwrap_or_default());
        let [password, baton_old_password] = passwords.clone();
        let wanted = UserInfo {
            username: Some(name.clone()),
            password,
            baton_old_password,
            user_type: Some(if user.is_super { "Super" } else { "Normal" }.to_owned()),
            user_status: Some(if user.disabled { "disable" } else { "enable" }.to_owned()),
            // 0 removes a limit.
            baton_limit_messages: Some(user.limit_messages.map_or(0, u64::from)),
            baton_limit_bytes: Some(user.limit_bytes.map_or(0, u64::from)),
            ..UserInfo::default()
        };
        if present.is_none() && wanted.password.is_none() {
            return Err("a new user needs `passwordFile` or `passwordEnv`".to_owned());
        }
        if wanted.baton_old_password.is_some() {
            self.plan.with_two_passwords.insert(self.tables.master.clone(), name.clone());
        }
        let acl = as_brokers_keep_it(&wanted, user.acl()).map_err(|refused| refused.to_string())?;
        if !self.cluster.summary.sets.is_empty() {
            policy_size::check(self.tables.acls.get(name), acl.as_ref())?;
        }
        let header = UserRequest { username: Some(name.clone()) };
        let change =
            |code, user: &UserInfo| Frame::request(code).with_header(&header).with_body(proto::json::to_vec(user));
        match present {
            None => {
                self.plan.lines.push(format!("+ user {name}"));
                self.send(change(request::AUTH_CREATE_USER, &wanted));
            }
            Some(present) => {
                let is_changed = passwords != passwords_of(present);
                let [password, baton_old_password] = passwords.map(|it| it.filter(|_| is_changed));
                let parts = [
                    is_changed.then_some("password"),
                    (present.user_type != wanted.user_type).then_some(if user.is_super {
                        "super"
                    } else {
                        "no longer super"
                    }),
                    (present.user_status != wanted.user_status).then_some(if user.disabled {
                        "disabled"
                    } else {
                        "no longer disabled"
                    }),
                    (present.baton_limit_messages != user.limit_messages.map(u64::from)).then_some("limitMessages"),
                    (present.baton_limit_bytes != user.limit_bytes.map(u64::from)).then_some("limitBytes"),
                ];
                let parts = Vec::from_iter(parts.into_iter().flatten()).join(", ");
                if !parts.is_empty() {
                    self.plan.lines.push(format!("~ user {name}: {parts}"));
                    self.send(change(request::AUTH_UPDATE_USER, &UserInfo { password, baton_old_password, ..wanted }));
                }
            }
        }
        self.policies(name, acl);
        Ok(())
    }

    /// New ones come first, so that a user never lacks a right that both lists have.
    fn policies(&mut self, name: &str, wanted: Option<AclInfo>) {
        let (present, subject) = (rules(self.tables.acls.get(name)), Some(format!("User:{name}")));
        let wanted_rules = rules(wanted.as_ref());
        let new = wanted_rules.iter().filter(|(key, rule)| present.get(*key) != Some(rule));
        let new: Vec<_> =
            new.map(|((_, resource), rule)| format!("+ policy of {name}: {rule} on {resource}")).collect();
        if !new.is_empty() {
            let request =
                Frame::request(request::AUTH_UPDATE_ACL).with_header(&AclRequest { subject: subject.clone() });
            self.send(request.with_body(proto::json::to_vec(&wanted)));
        }
        self.plan.lines.extend(new);
        for ((policy_type, resource), rule) in present.into_iter().filter(|(key, _)| !wanted_rules.contains_key(key)) {
            self.plan.lines.push(format!("- policy of {name}: {rule} on {resource}"));
            let header = DeleteAclRequest { subject: subject.clone(), policy_type, resource: Some(resource) };
            self.send(Frame::request(request::AUTH_DELETE_ACL).with_header(&header));
        }
    }

    fn prune(&mut self) {
        let Planner { file, cluster, set, tables, .. } = *self;
        // No entry can name a set that retires, and its groups have yet to read it.
        let retires = cluster.retiring.contains_key(set);
        let placed = file.topics.iter().filter(|topic| retires || topic.config(set, None).is_some());
        let placed: BTreeSet<&String> = placed.map(|topic| &topic.name).collect();
        for topic in tables.topics.keys().filter(|name| !placed.contains(name)) {
            self.plan.pruned_topics.entry(topic.clone()).or_default().push((set.to_owned(), tables.master.clone()));
            let header = DeleteTopicRequest { topic: topic.clone() };
            self.send(Frame::request(request::DELETE_TOPIC_IN_BROKER).with_header(&header));
        }
        let groups: BTreeSet<&String> = file.groups.iter().map(|group| &group.name).collect();
        for group in tables.groups.keys().filter(|name| !groups.contains(name)) {
            self.plan.lines.push(format!("- group {group}: its unread messages expire after fileReservedTime"));
            // The offsets stay, so that the group goes on if its entry returns.
            let header = DeleteSubscriptionGroupRequest { group_name: group.clone(), clean_offset: Some(false) };
            self.send(Frame::request(request::DELETE_SUBSCRIPTIONGROUP).with_header(&header));
        }
        let users: BTreeSet<&String> =
            file.users.iter().map(|user| &user.name).chain(&cluster.summary.own_users).collect();
        for user in tables.users.keys().filter(|name| !users.contains(name)) {
            self.plan.lines.push(format!("- user {user}: its applications are locked out"));
            self.send(
                Frame::request(request::AUTH_DELETE_USER).with_header(&UserRequest { username: Some(user.clone()) }),
            );
        }
    }
}

/// Checks a user's policies, and spells them as a broker lists them.
fn as_brokers_keep_it(user: &UserInfo, acl: AclInfo) -> Result<Option<AclInfo>, auth::Refused> {
    let subject = acl.subject.clone().unwrap_or_default();
    let user = UserInfo { password: user.password.clone().or(Some("unchanged".to_owned())), ..user.clone() };
    let mut directory = Directory::default();
    for change in [Change::CreateUser(user), Change::PutAcl(acl)] {
        directory.check(&change, None)?;
        directory.apply(&change)?;
    }
    directory.acl_info(&subject)
}

/// By type and resource, which is how a request replaces them.
fn rules(acl: Option<&AclInfo>) -> BTreeMap<(Option<String>, String), String> {
    let mut rules = BTreeMap::<_, String>::new();
    for policy in acl.into_iter().flat_map(|acl| &acl.policies) {
        for entry in &policy.entries {
            let rule =
                rules.entry((policy.policy_type.clone(), entry.resource.clone().unwrap_or_default())).or_default();
            let (before, decision) =
                (if rule.is_empty() { "" } else { "; " }, entry.decision.as_deref().unwrap_or_default());
            *rule += &format!("{before}{decision} {}", entry.actions.join(","));
            if !entry.source_ips.is_empty() {
                *rule += &format!(" from {}", entry.source_ips.join(","));
            }
        }
    }
    rules
}

/// The changes that lead from one list of attributes to another.
fn signed(present: Option<&BTreeMap<String, String>>, wanted: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let removed = present.into_iter().flat_map(BTreeMap::keys).filter(|key| !wanted.contains_key(*key));
    let set = wanted.iter().map(|(key, value)| (format!("+{key}"), value.clone()));
    set.chain(removed.map(|key| (format!("-{key}"), String::new()))).collect()
}

fn differences<T: Serialize>(present: &T, wanted: &T) -> String {
    let (present, wanted) = (json!(present), json!(wanted));
    let changed = wanted.as_object().into_iter().flatten().filter(|(key, value)| present[*key] != **value);
    Vec::from_iter(changed.map(|(key, value)| format!("{key} {} → {value}", present[key]))).join(", ")
}
