//! Users of brokers and their access control lists (RocketMQ's ACL 2.0).

use super::user_differences::{Listed, differences};
use super::{group_topics, old_password, passwords};
use crate::mqadmin::command::{Action, Command};
use crate::mqadmin::options::{Given, Opt, refused};
use crate::mqadmin::servers::{Outcome, Partly, Server, Servers};
use crate::mqadmin::table::{Layout, Page, cells};
use crate::mqadmin::{Context, note};
use anyhow::{Context as _, bail, ensure};
use client::Admin;
use futures_util::future::join_all;
use proto::body::{AclInfo, PolicyEntryInfo, PolicyInfo, UserInfo};
use proto::code::{request, response};
use proto::header::{AclRequest, DeleteAclRequest, ListAclsRequest, ListUsersRequest, UserRequest};
use proto::remoting::Frame;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cell::RefCell;
use std::collections::BTreeSet;

pub(super) const CREATE: Command = Command {
    name: "createUser",
    about: "Create user to cluster.",
    options: &[
        Opt::value("c", "clusterName", "create user to which cluster").one_of_group(),
        Opt::value("b", "brokerAddr", "create user to which broker").one_of_group(),
        Opt::value("u", "username", "the username of user to create.").required(),
        Opt::value("p", "password", "the password of user to create").one_of_values(),
        passwords::FILE,
        Opt::value("t", "userType", "the userType of user to create"),
        Opt::value("allow", "allow", "Baton: allow Pub and Sub on these resources, such as Topic:orders,Group:billing"),
    ],
    action: Action::of(
        &[
            request::AUTH_CREATE_USER,
            request::AUTH_GET_ACL,
            request::AUTH_CREATE_ACL,
            request::GET_SUBSCRIPTIONGROUP_CONFIG,
            request::UPDATE_AND_CREATE_SUBSCRIPTIONGROUP,
        ],
        &create_user,
    ),
};

async fn create_user(context: &Context, given: &Given) -> anyhow::Result<()> {
    let user = UserInfo { password: passwords::read(given)?, ..user(given) };
    let created = change(context, given, &[about_user(request::AUTH_CREATE_USER, &user)], "create user").await;
    // A set that fails must not keep the user of the others from working.
    let is_anywhere = created.as_ref().err().is_none_or(|it| it.is::<Partly>());
    if !given.has("allow") || !is_anywhere {
        return created;
    }
    let actions = ["Pub", "Sub"].map(str::to_owned).into();
    let entry = PolicyEntryInfo { actions, decision: Some("Allow".to_owned()), ..PolicyEntryInfo::default() };
    let acl = acl(&format!("User:{}", given.required("u")), list(given, "allow"), &entry);
    let allowed = put_acl(context, given, request::AUTH_CREATE_ACL, acl, "create acl").await;
    let declared = group_topics::declare(context, given, &list(given, "allow")).await;
    created
        .and(allowed.context("the user is there, but may lack its rights, so run this again"))
        .and(declared.context("the user is there, but its groups may miss messages, so run this again"))
}

pub(super) const UPDATE: Command = Command {
    name: "updateUser",
    about: "Update user to cluster.",
    options: &[
        Opt::value("c", "clusterName", "update user to which cluster").one_of_group(),
        Opt::value("b", "brokerAddr", "update user to which broker").one_of_group(),
        Opt::value("u", "username", "the username of user to update.").required(),
        Opt::value("p", "password", "the password of user to update").one_of_values(),
        passwords::FILE,
        old_password::KEEP,
        old_password::DROP,
        Opt::value("t", "userType", "the userType of user to update").one_of_values(),
        Opt::value("s", "userStatus", "the userStatus of user to update").one_of_values(),
        Opt::value("limitMessages", "limitMessages", "Baton: messages a second at each broker; 0 for no limit")
            .one_of_values(),
        Opt::value("limitBytes", "limitBytes", "Baton: bytes a second at each broker; 0 for no limit").one_of_values(),
    ],
    action: Action::of(&[request::AUTH_GET_USER, request::AUTH_UPDATE_USER], &update_user),
};

async fn update_user(context: &Context, given: &Given) -> anyhow::Result<()> {
    let password = passwords::read(given)?;
    let user = if given.has(old_password::KEEP.short) {
        ensure!(password.is_some(), refused("--keepOldPassword needs the new password in -p or --passwordFile"));
        old_password::check_replicas(context, given).await?;
        UserInfo { baton_next_password: password, ..user(given) }
    } else {
        UserInfo { password, baton_old_password: given.has(old_password::DROP.short).then(String::new), ..user(given) }
    };
    let limit = |option| given.parse(option, "a number");
    let user =
        UserInfo { baton_limit_messages: limit("limitMessages")?, baton_limit_bytes: limit("limitBytes")?, ..user };
    change(context, given, &[about_user(request::AUTH_UPDATE_USER, &user)], "update user").await
}

pub(super) const DELETE: Command = Command {
    name: "deleteUser",
    about: "Delete user from cluster.",
    options: &[
        Opt::value("c", "clusterName", "delete acl from which cluster").one_of_group(),
        Opt::value("b", "brokerAddr", "delete user from which broker").one_of_group(),
        Opt::value("u", "username", "the username of user to delete.").required(),
    ],
    action: Action::of(&[request::AUTH_GET_USER, request::AUTH_DELETE_USER], &async |context, given| {
        let name = given.required("u");
        let (found, outcome) = ask_masters::<UserInfo>(context, given, &get_user(name)).await?;
        // Brokers also report success if there is no such user. A misspelled name would pass for deleted.
        if found.is_empty() && outcome.failed.is_empty() {
            bail!("nothing was deleted: there is no user {name}; names are case-sensitive");
        }
        let delete = Frame { code: request::AUTH_DELETE_USER, ..get_user(name) };
        change(context, given, &[delete], "delete user").await
    }),
};

pub(super) const GET: Command = Command {
    name: "getUser",
    about: "Get user from cluster.",
    options: &[
        Opt::value("b", "brokerAddr", "get user for which broker").one_of_group(),
        Opt::value("c", "clusterName", "get user for specified cluster").one_of_group(),
        Opt::value("u", "username", "the username of user to get"),
        passwords::SHOW,
        super::JSON,
    ],
    action: Action::of(&[request::AUTH_GET_USER], &async |context, given| {
        let name = given.needed("u")?;
        let show = |found: Option<(String, UserInfo)>| {
            let (_, user) = found.with_context(|| format!("there is no user {name}; names are case-sensitive"))?;
            show_users(context, given, &[user])
        };
        show_first(context, given, &get_user(name), show).await
    }),
};

pub(super) const LIST: Command = Command {
    name: "listUser",
    about: "List user from cluster.",
    options: &[
        Opt::value("b", "brokerAddr", "list user for which broker").one_of_group(),
        Opt::value("c", "clusterName", "list user for specified cluster").one_of_group(),
        Opt::value("f", "filter", "the filter to list users"),
        passwords::SHOW,
        super::JSON,
    ],
    action: Action::of(&[request::AUTH_LIST_USER], &async |context, given| {
        let show = |found: Option<(String, Vec<UserInfo>)>| {
            let (address, list) = found.unwrap_or_default();
            show_users(context, given, &list)?;
            if given.has("c") { context.show(format!("get user from {address} success.\n")) } else { Ok(()) }
        };
        show_first(context, given, &list_users(given.get("f")), show).await
    }),
};

pub(super) const COPY: Command = Command {
    name: "copyUser",
    about: "Copy user to cluster.",
    options: &[
        Opt::value("f", "fromBroker", "the source broker that the users copy from").required(),
        Opt::value("t", "toBroker", "the target broker that the users copy to").required(),
        Opt::value("u", "usernames", "the username list of user to copy."),
    ],
    action: Action::of(
        &[request::AUTH_GET_USER, request::AUTH_LIST_USER, request::AUTH_CREATE_USER, request::AUTH_UPDATE_USER],
        &copy_users,
    ),
};

pub(super) const CREATE_ACL: Command = Command {
    name: "createAcl",
    about: "Create acl to cluster.",
    options: &[
        Opt::value("c", "clusterName", "create acl to which cluster").one_of_group(),
        Opt::value("b", "brokerAddr", "create acl to which broker").one_of_group(),
        Opt::value("s", "subject", "the subject of acl to create.").required(),
        Opt::value("r", "resources", "the resources of acl to create").required(),
        Opt::value("a", "actions", "the actions of acl to create").required(),
        Opt::value("i", "sourceIp", "the sourceIps of acl to create"),
        Opt::value("d", "decision", "the decision of acl to create").required(),
    ],
    action: Action::of(&[request::AUTH_GET_ACL, request::AUTH_CREATE_ACL], &async |context, given| {
        put_acl(context, given, request::AUTH_CREATE_ACL, acl_in(given), "create acl").await
    }),
};

/// Brokers replace the entry that a resource has. An operator who adds an action would lose the others, or the
/// addresses, unawares.
async fn put_acl(context: &Context, given: &Given, code: i32, acl: AclInfo, what: &str) -> anyhow::Result<()> {
    let subject = acl.subject.as_deref().unwrap_or_default();
    // A user may have the right to create entries, and none to read them.
    let (before, _unread) = ask_masters::<AclInfo>(context, given, &get_acl(subject)).await?;
    change(context, given, &[with(code, &AclRequest { subject: acl.subject.clone() }, &acl)], what).await?;
    let policies = before.iter().flat_map(|it| &it.1.policies);
    let entries = policies.filter(|it| it.policy_type.as_deref() != Some("Default")).flat_map(|it| &it.entries);
    let replaced = |it: &PolicyEntryInfo| {
        let resource = it.resource.as_deref()?;
        let mut put = acl.policies.iter().flat_map(|policy| &policy.entries);
        let is_replaced = put.any(|new| new != it && new.resource.iter().any(|named| is_same(resource, named)));
        let from = if it.source_ips.is_empty() { String::new() } else { format!(" from {}", it.source_ips.join(",")) };
        let decision = it.decision.as_deref().unwrap_or("?");
        is_replaced.then(|| format!("{decision} {} on {resource}{from}", it.actions.join(",")))
    };
    for old in entries.filter_map(replaced).collect::<BTreeSet<_>>() {
        let advice =
            "name all its actions in -a of `updateAcl`, and its addresses in -i; without -i it is for every address";
        note(&format!("replaces {old}; {subject} has one entry for each resource, so {advice}"));
    }
    Ok(())
}

pub(super) const UPDATE_ACL: Command = Command {
    name: "updateAcl",
    about: "Update acl to cluster.",
    options: &[
        Opt::value("c", "clusterName", "update acl to which cluster").one_of_group(),
        Opt::value("b", "brokerAddr", "update acl to which broker").one_of_group(),
        Opt::value("s", "subject", "the subject of acl to update.").required(),
        Opt::value("r", "resources", "the resources of acl to update").required(),
        Opt::value("a", "actions", "the actions of acl to update").required(),
        Opt::value("d", "decision", "the decision of acl to update").required(),
        Opt::value("i", "sourceIp", "the sourceIps of acl to update"),
    ],
    action: Action::of(&[request::AUTH_GET_ACL, request::AUTH_UPDATE_ACL], &async |context, given| {
        put_acl(context, given, request::AUTH_UPDATE_ACL, acl_in(given), "update acl").await
    }),
};

pub(super) const DELETE_ACL: Command = Command {
    name: "deleteAcl",
    about: "Delete acl from cluster.",
    options: &[
        Opt::value("c", "clusterName", "delete acl from which cluster").one_of_group(),
        Opt::value("b", "brokerAddr", "delete acl from which broker").one_of_group(),
        Opt::value("s", "subject", "the subject of acl to delete.").required(),
        Opt::value("r", "resources", "the resources of acl to delete"),
    ],
    action: Action::of(&[request::AUTH_GET_ACL, request::AUTH_DELETE_ACL], &delete_acl),
};

/// A request removes a resource from the policy of one type. So each type that has the resource gets a request.
async fn delete_acl(context: &Context, given: &Given) -> anyhow::Result<()> {
    let subject = given.required("s");
    let resource = given.get("r").map(str::trim);
    // As from a shell variable that is not set. Brokers would delete all entries.
    if resource == Some("") {
        bail!("nothing was deleted: -r is empty; name a resource, or leave -r out to delete all entries of {subject}");
    }
    let (found, outcome) = ask_masters::<AclInfo>(context, given, &get_acl(subject)).await?;
    let fits = |it: &PolicyEntryInfo| resource.is_none_or(|wanted| it.resource.iter().any(|it| is_same(it, wanted)));
    let policies = found.iter().flat_map(|it| &it.1.policies).filter(|it| it.entries.iter().any(fits));
    let mut types: BTreeSet<&str> = policies.map(|it| it.policy_type.as_deref().unwrap_or("Custom")).collect();
    if !outcome.failed.is_empty() {
        // A master that has not answered may have the resource in either.
        types.extend(["Custom", "Default"]);
    }
    if types.is_empty() {
        let resource = resource.unwrap_or("any resource");
        bail!("nothing was deleted: {subject} has no entry for {resource}; `mqadmin getAcl` shows all");
    }
    let deletion = |policy_type: Option<&str>| {
        let [subject, policy_type, resource] = [Some(subject), policy_type, resource].map(|it| it.map(str::to_owned));
        Frame::request(request::AUTH_DELETE_ACL).with_header(&DeleteAclRequest { subject, policy_type, resource })
    };
    let requests = match resource {
        Some(_) => types.into_iter().map(Some).map(deletion).collect(),
        None => vec![deletion(None)],
    };
    change(context, given, &requests, "delete acl").await
}

/// Compares resources such as `Topic:orders`. Upper and lower case matter only in the name.
fn is_same(one: &str, other: &str) -> bool {
    match (one.split_once(':'), other.split_once(':')) {
        (Some((kind, name)), Some((other_kind, other_name))) => {
            kind.eq_ignore_ascii_case(other_kind) && name == other_name
        }
        _ => one == other,
    }
}

pub(super) const GET_ACL: Command = Command {
    name: "getAcl",
    about: "Get acl from cluster.",
    options: &[
        Opt::value("b", "brokerAddr", "get acl for which broker").one_of_group(),
        Opt::value("c", "clusterName", "get acl for specified cluster").one_of_group(),
        Opt::value("s", "subject", "the subject of acl to get"),
        super::JSON,
    ],
    action: Action::of(&[request::AUTH_GET_ACL], &async |context, given| {
        let subject = given.needed("s")?;
        let show = |found: Option<(String, AclInfo)>| {
            let (_, acl) = found.with_context(|| format!("{subject} has no access control list; want User:NAME"))?;
            context.show(acls(&[acl]))
        };
        show_first(context, given, &get_acl(subject), show).await
    }),
};

pub(super) const LIST_ACLS: Command = Command {
    name: "listAcl",
    about: "List acl from cluster.",
    options: &[
        Opt::value("b", "brokerAddr", "list acl for which broker.").one_of_group(),
        Opt::value("c", "clusterName", "list acl for specified cluster.").one_of_group(),
        Opt::value("s", "subject", "the subject of acl to filter."),
        Opt::value("r", "resource", "the resource of acl to filter."),
        super::JSON,
    ],
    action: Action::of(&[request::AUTH_LIST_ACL], &async |context, given| {
        let request = list_acls(given.get("s"), given.get("r"));
        let show = |found: Option<(String, Vec<AclInfo>)>| context.show(acls(&found.unwrap_or_default().1));
        show_first(context, given, &request, show).await
    }),
};

pub(super) const COPY_ACLS: Command = Command {
    name: "copyAcl",
    about: "Copy acl to cluster.",
    options: &[
        Opt::value("f", "fromBroker", "the source broker that the acls copy from").required(),
        Opt::value("t", "toBroker", "the target broker that the acls copy to").required(),
        Opt::value("s", "subjects", "the subject list of acl to copy."),
    ],
    action: Action::of(
        &[request::AUTH_GET_ACL, request::AUTH_LIST_ACL, request::AUTH_CREATE_ACL, request::AUTH_UPDATE_ACL],
        &copy_acls,
    ),
};

/// RocketMQ's brokers keep users each for itself, so a change goes to every replica. Baton's make it once for the set.
async fn change(context: &Context, given: &Given, requests: &[Frame], what: &str) -> anyhow::Result<()> {
    let name = given.get("u").or_else(|| given.get("s")?.strip_prefix("User:"));
    let is_own = context.credentials.as_ref().is_some_and(|it| Some(it.0.as_str()) == name);
    let changed_sets = RefCell::new(BTreeSet::new());
    let change = async |Server { address, broker_set, .. }: &Server| {
        // Operators may change their own password or rights. A slave that refuses them afterwards has the change.
        let may_refuse = is_own && changed_sets.borrow().contains(broker_set);
        for request in requests {
            match context.admin.succeed(address, request.clone()).await {
                Err(error) if may_refuse && error.code() == Some(response::NO_PERMISSION) => {}
                answer => old_password::check_answer(address, request, &answer?)?,
            }
        }
        changed_sets.borrow_mut().insert(broker_set.clone());
        Ok(format!("{what} to {address} success.\n"))
    };
    Servers::Replicas.find(context, given).await?.each(change).await?.result()
}

/// Without a password.
fn user(given: &Given) -> UserInfo {
    let [username, user_type, user_status] = ["u", "t", "s"].map(|it| given.get(it).map(str::to_owned));
    UserInfo { username, user_type, user_status, ..UserInfo::default() }
}

fn about_user(code: i32, user: &UserInfo) -> Frame {
    with(code, &UserRequest { username: user.username.clone() }, user)
}

fn acl_in(given: &Given) -> AclInfo {
    let decision = given.get("d").map(str::to_owned);
    let entry = PolicyEntryInfo { resource: None, actions: list(given, "a"), source_ips: list(given, "i"), decision };
    acl(given.required("s"), list(given, "r"), &entry)
}

/// Each resource gets a copy of the entry.
fn acl(subject: &str, resources: Vec<String>, entry: &PolicyEntryInfo) -> AclInfo {
    let entries = resources.into_iter().map(|it| PolicyEntryInfo { resource: Some(it), ..entry.clone() }).collect();
    AclInfo { subject: Some(subject.to_owned()), policies: vec![PolicyInfo { policy_type: None, entries }] }
}

/// Reads a list with commas.
fn list(given: &Given, option: &str) -> Vec<String> {
    given.get(option).into_iter().flat_map(|it| it.split(',')).map(|it| it.trim().to_owned()).collect()
}

fn with(code: i32, header: &impl proto::header::PackedHeader, body: &impl Serialize) -> Frame {
    Frame::request(code).with_header(header).with_body(proto::json::to_vec(body))
}

pub(super) fn get_user(name: &str) -> Frame {
    Frame::request(request::AUTH_GET_USER).with_header(&UserRequest { username: Some(name.to_owned()) })
}

fn list_users(filter: Option<&str>) -> Frame {
    Frame::request(request::AUTH_LIST_USER).with_header(&ListUsersRequest { filter: filter.map(str::to_owned) })
}

fn get_acl(subject: &str) -> Frame {
    Frame::request(request::AUTH_GET_ACL).with_header(&AclRequest { subject: Some(subject.to_owned()) })
}

fn list_acls(subject: Option<&str>, resource: Option<&str>) -> Frame {
    let [subject_filter, resource_filter] = [subject, resource].map(|it| it.map(str::to_owned));
    Frame::request(request::AUTH_LIST_ACL).with_header(&ListAclsRequest { subject_filter, resource_filter })
}

/// Returns `None` for an answer without a body: the broker does not have what was asked for.
async fn find<T: DeserializeOwned>(admin: &Admin, address: &str, request: &Frame) -> anyhow::Result<Option<T>> {
    let answer = admin.succeed(address, request.clone()).await?;
    if answer.body.is_empty() {
        return Ok(None);
    }
    proto::json::from_slice(&answer.body).map(Some).with_context(|| format!("{address}: the answer cannot be read"))
}

/// Asks all masters at once. Returns what they have, each with its address, and which of them have answered.
async fn ask_masters<T: DeserializeOwned>(
    context: &Context,
    given: &Given,
    request: &Frame,
) -> anyhow::Result<(Vec<(String, T)>, Outcome)> {
    let masters = Servers::Masters.find(context, given).await?;
    let answers = join_all(masters.servers.iter().map(|it| find(&context.admin, &it.address, request))).await;
    let (mut found, mut outcome) = (Vec::new(), Outcome { done: Vec::new(), failed: masters.missing });
    for (server, answer) in masters.servers.iter().zip(answers) {
        outcome.add(&server.address, answer.map(|it| found.extend(it.map(|it| (server.address.clone(), it)))));
    }
    Ok((found, outcome))
}

/// Has `show` print the answer of the first master that has one, or say that none has. A master that does not answer
/// is reported afterwards, and so are masters that differ.
async fn show_first<T: DeserializeOwned + Listed>(
    context: &Context,
    given: &Given,
    request: &Frame,
    show: impl FnOnce(Option<(String, T)>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let (found, outcome) = ask_masters(context, given, request).await?;
    let differences = differences(&outcome.done, &found);
    if !found.is_empty() || outcome.failed.is_empty() {
        show(found.into_iter().next())?;
    }
    differences.iter().for_each(|it| note(it));
    outcome.result()
}

const USERS: Layout =
    Layout::new(&["#UserName", "#Password", "#UserType", "#UserStatus"], "%-16s  %-22s  %-22s  %-22s");

fn show_users(context: &Context, given: &Given, users: &[UserInfo]) -> anyhow::Result<()> {
    let row = |user: &UserInfo| {
        let password = user.password.as_deref().map(|it| passwords::shown(given, it));
        cells![user.username, password, user.user_type, user.user_status]
    };
    context.show(USERS.page(users.iter().map(row)))?;
    old_password::note_users(users);
    for user in users {
        let limits = [(user.baton_limit_messages, "messages"), (user.baton_limit_bytes, "bytes")];
        for (rate, unit) in limits.into_iter().filter_map(|(rate, unit)| Some((rate?, unit))) {
            let name = user.username.as_deref().unwrap_or_default();
            crate::mqadmin::note(&format!("{name} may send {rate} {unit} a second to each broker"));
        }
    }
    Ok(())
}

const ACLS: Layout = Layout::new(
    &["#Subject", "#PolicyType", "#Resource", "#Actions", "#SourceIp", "#Decision"],
    "%-16s  %-10s  %-22s  %-20s  %-24s  %-10s",
);

fn acls(acls: &[AclInfo]) -> Page {
    let java = |it: &[String]| if it.is_empty() { "null".to_owned() } else { format!("[{}]", it.join(", ")) };
    let mut rows = Vec::new();
    for acl in acls {
        if acl.policies.is_empty() {
            rows.push(cells![acl.subject, "", "", "", "", ""]);
        }
        for (policy, it) in acl.policies.iter().flat_map(|policy| policy.entries.iter().map(move |it| (policy, it))) {
            let (actions, sources) = (java(&it.actions), java(&it.source_ips));
            rows.push(cells![acl.subject, policy.policy_type, it.resource, actions, sources, it.decision]);
        }
    }
    let data = acls.iter().filter_map(|it| serde_json::to_value(it).ok()).collect();
    Page { data, ..ACLS.page(rows) }
}

async fn copy_users(context: &Context, given: &Given) -> anyhow::Result<()> {
    let (admin, source, target) = (&context.admin, given.required("f"), given.required("t"));
    let mut withheld = Vec::new();
    for user in wanted::<UserInfo>(admin, source, given.get("u"), get_user, list_users(None)).await? {
        let name = user.username.clone().unwrap_or_default();
        let is_there = find::<UserInfo>(admin, target, &get_user(&name)).await?.is_some();
        if user.password.is_none() && !is_there {
            withheld.push(name);
            continue;
        }
        let code = if is_there { request::AUTH_UPDATE_USER } else { request::AUTH_CREATE_USER };
        let request = about_user(code, &user);
        old_password::check_answer(target, &request, &admin.succeed(target, request.clone()).await?)?;
        context.show(format!("copy user of {name} from {source} to {target} success.\n"))?;
    }
    ensure!(
        withheld.is_empty(),
        "all users are copied except {}: {source} tells passwords only to super users, and the shared secret to \
         nobody. Use `createUser`",
        withheld.join(", ")
    );
    Ok(())
}

async fn copy_acls(context: &Context, given: &Given) -> anyhow::Result<()> {
    let (admin, source, target) = (&context.admin, given.required("f"), given.required("t"));
    for acl in wanted::<AclInfo>(admin, source, given.get("s"), get_acl, list_acls(None, None)).await? {
        let subject = acl.subject.clone().unwrap_or_default();
        let is_there = find::<AclInfo>(admin, target, &get_acl(&subject)).await?.is_some();
        let code = if is_there { request::AUTH_UPDATE_ACL } else { request::AUTH_CREATE_ACL };
        admin.succeed(target, with(code, &AclRequest { subject: Some(subject.clone()) }, &acl)).await?;
        context.show(format!("copy acl of {subject} from {source} to {target} success.\n"))?;
    }
    Ok(())
}

/// Returns what the source has of these names, which are separated by commas, or everything that it lists.
async fn wanted<T: DeserializeOwned>(
    admin: &Admin,
    source: &str,
    names: Option<&str>,
    get: fn(&str) -> Frame,
    list: Frame,
) -> anyhow::Result<Vec<T>> {
    let Some(names) = names else { return Ok(find(admin, source, &list).await?.unwrap_or_default()) };
    let mut all = Vec::new();
    for name in names.split(',').map(str::trim) {
        let found = find(admin, source, &get(name)).await?;
        all.push(found.with_context(|| format!("nothing was copied: {source} does not know {name}"))?);
    }
    Ok(all)
}
