//! Handles requests about users and policies: AUTH_CREATE_USER (3001) to AUTH_LIST_ACL (3010).

use super::work::declared;
use crate::forward::call_master;
use crate::server::Server;
use crate::wire::{Handled, HandledNow, body, header, json, later, refuse, success};
use auth::{Change, Principal, Refused, User, UserType};
use config::Config;
use messaging::Broker;
use node::remoting::{Connection, Reply};
use proto::body::{AclInfo, KNOWS_OLD_PASSWORDS, UserInfo};
use proto::code::{request, response};
use proto::header::{AclRequest, DeleteAclRequest, ListAclsRequest, ListUsersRequest, UserRequest};
use proto::remoting::Frame;
use std::sync::Arc;
use std::time::Duration;

/// The user that has signed the request. A request without a name comes from somebody who needs none, and who may do
/// everything. Fails if the user is gone: a slave that does not know this yet may have passed the request on.
fn caller(broker: &Broker, principal: &Principal) -> Result<Option<Arc<User>>, Frame> {
    if principal.name().is_none() {
        return Ok(None);
    }
    match principal.user_in(&broker.catalog.settings().directory).cloned() {
        None if broker.config.has_users() => Err(refused(Refused::NoUser)),
        user => Ok(user),
    }
}

pub(super) fn change(server: &Arc<Server>, _: &Arc<Connection>, principal: &Principal, command: Frame) -> Handled {
    let (broker, change) = (&server.broker, requested(&command)?);
    keep_initial_users(&broker.config, &change)?;
    let principal = principal.clone();
    let decide = move |broker: &Broker, settings: &catalog::Settings| {
        settings.directory.check(&change, caller(broker, &principal)?.as_deref()).map_err(refused)?;
        check_old_password(broker, &change)?;
        Ok(catalog::Change::Directory(change.clone()).into())
    };
    declared(broker, decide, success().with_ext(KNOWS_OLD_PASSWORDS, true))
}

/// Refuses an old password that would not stay.
fn check_old_password(broker: &Broker, change: &Change) -> Result<(), Frame> {
    let (Change::CreateUser(info) | Change::UpdateUser(info)) = change else { return Ok(()) };
    let name = info.username.as_deref().unwrap_or_default();
    let mut next = (*broker.catalog.settings().directory).clone();
    next.apply(change).map_err(refused)?;
    let Some(old) = next.user(name).and_then(|it| it.old_password()) else { return Ok(()) };
    if is_secret(&broker.config, old) {
        let remark = format!(
            "the shared secret cannot stay as an old password of {name}: give the application a user of its own"
        );
        return Err(refuse(response::NO_PERMISSION, remark));
    }
    Ok(())
}

fn is_secret(config: &Config, password: &str) -> bool {
    let secret = config.secret().unwrap_or_default().map(|it| it.keys());
    secret.iter().flat_map(|it| it.accepted()).any(|it| it == password)
}

pub(super) fn is_about_users(code: i32) -> bool {
    (request::AUTH_CREATE_USER..=request::AUTH_LIST_ACL).contains(&code)
}

/// Passes on a change that was signed with the shared secret, and signs it again. The usual connection for forwarding
/// signs nothing until this replica checks its clients.
pub(super) fn forward_signed(server: &Server, command: Frame) -> Handled {
    /// Two replicas that take each other for the master must not pass a request back and forth.
    const PASSED_ON: &str = "batonPassedOn";
    const ANSWER: Duration = Duration::from_secs(4);
    let changing = || refuse(response::SERVICE_NOT_AVAILABLE, "the master is changing: repeat the command");
    if command.ext.contains_key(PASSED_ON) {
        return Err(changing());
    }
    let (role, peers) = (server.broker.role.clone(), server.for_replicas(server.client.clone()));
    later(async move {
        match call_master(role, &peers, command.with_ext(PASSED_ON, true), ANSWER).await {
            Some(Ok(answer)) if answer.code != response::GO_AWAY => Ok(answer),
            Some(Err(why)) => Err(refuse(response::SERVICE_NOT_AVAILABLE, format!("the master: {why}"))),
            _ => Err(changing()),
        }
    })
}

/// Checks a change before this replica forwards it. Only super users change one another. A RocketMQ master would take
/// the request for this replica's own, and so for a super user's.
pub(crate) fn check_forwarded(broker: &Broker, principal: &Principal, command: &Frame) -> Result<(), Frame> {
    let changes_user =
        matches!(command.code, request::AUTH_CREATE_USER | request::AUTH_UPDATE_USER | request::AUTH_DELETE_USER);
    if !changes_user {
        return Ok(());
    }
    let change = requested(command)?;
    keep_initial_users(&broker.config, &change)?;
    match caller(broker, principal)? {
        Some(caller) if caller.kind != UserType::Super => {
            broker.catalog.settings().directory.check(&change, Some(&caller)).map_err(refused)
        }
        _ => Ok(()),
    }
}

/// Refuses what each start and each new master would undo, because this broker's file names the user.
fn keep_initial_users(config: &Config, change: &Change) -> Result<(), Frame> {
    let secret = config.credentials().ok().flatten();
    if let (Change::CreateUser(user) | Change::UpdateUser(user), Some((name, secret))) = (change, &secret)
        && user.username.as_ref() == Some(name)
        && [&user.password, &user.baton_next_password, &user.baton_old_password]
            .into_iter()
            .flatten()
            .any(|it| !it.is_empty() && it != secret)
    {
        let remark = format!("the password of {name} is the shared secret: change that in all servers' files");
        return Err(refuse(response::NO_PERMISSION, remark));
    }
    let Change::DeleteUser(name) = change else { return Ok(()) };
    if !config.init_users().unwrap_or_default().iter().any(|it| it.username.as_ref() == Some(name)) {
        return Ok(());
    }
    if secret.is_some_and(|it| it.0 == *name) {
        let remark =
            format!("{name} is the name of the shared secret: to lock it out, change that in all servers' files");
        return Err(refuse(response::NO_PERMISSION, remark));
    }
    let remark = format!(
        "the broker's file names {name}, so the user would return with the next master: run `mqadmin updateUser -u \
         {name} -s disable`, or first remove it from the files of all replicas and restart them"
    );
    Err(refuse(response::NO_PERMISSION, remark))
}

fn requested(command: &Frame) -> Result<Change, Frame> {
    Ok(match command.code {
        request::AUTH_CREATE_USER => Change::CreateUser(user_in(command)?),
        request::AUTH_UPDATE_USER => Change::UpdateUser(user_in(command)?),
        request::AUTH_DELETE_USER => Change::DeleteUser(name_in(command)?),
        request::AUTH_DELETE_ACL => {
            let DeleteAclRequest { subject, policy_type, resource } = header(command)?;
            Change::DeleteAcl { subject: subject.unwrap_or_default(), policy_type, resource }
        }
        _ => {
            let (acl, header): (AclInfo, AclRequest) = (body(command)?, header(command)?);
            Change::PutAcl(AclInfo { subject: acl.subject.or(header.subject), ..acl })
        }
    })
}

fn user_in(command: &Frame) -> Result<UserInfo, Frame> {
    let username = Some(name_in(command)?);
    Ok(UserInfo { username, ..body(command)? })
}

fn name_in(command: &Frame) -> Result<String, Frame> {
    let request: UserRequest = header(command)?;
    request.username.filter(|it| !it.trim().is_empty()).ok_or_else(|| refused(Refused::BlankName))
}

fn refused(why: Refused) -> Frame {
    let code = match why {
        Refused::BlankName => response::INVALID_PARAMETER,
        Refused::CreatesSuper | Refused::Word { key: "subject", .. } => response::SYSTEM_ERROR,
        _ => response::NO_PERMISSION,
    };
    refuse(code, why.to_string())
}

/// Only super users see passwords. A user who may ask for the cluster's figures could otherwise become any other one.
/// Nobody sees the shared secret, which also opens controllers and nameservers.
fn told(config: &Config, user: &User, caller: Option<&User>) -> UserInfo {
    let info = user.info();
    let sees = caller.is_none_or(|it| it.kind == UserType::Super);
    let shown = |password: Option<String>| password.filter(|it| sees && !is_secret(config, it));
    UserInfo { password: shown(info.password), baton_old_password: shown(info.baton_old_password), ..info }
}

/// `copyUser` takes an answer without a body for a user that does not exist.
pub(super) fn get(server: &Arc<Server>, _: &Arc<Connection>, principal: &Principal, command: Frame) -> Handled {
    let broker = &server.broker;
    let (name, caller) = (name_in(&command)?, caller(broker, principal)?);
    let settings = broker.catalog.settings();
    let user = settings.directory.user(&name).map(|it| told(&broker.config, it, caller.as_deref()));
    Ok(Reply::Now(user.map_or_else(success, |it| json(&it)).with_ext(KNOWS_OLD_PASSWORDS, true)))
}

pub(super) fn list(server: &Arc<Server>, _: &Arc<Connection>, principal: &Principal, command: Frame) -> Handled {
    let broker = &server.broker;
    let request: ListUsersRequest = header(&command)?;
    let (settings, caller) = (broker.catalog.settings(), caller(broker, principal)?);
    let users = settings.directory.users(request.filter.as_deref().unwrap_or_default());
    Ok(Reply::Now(json(&users.map(|it| told(&broker.config, it, caller.as_deref())).collect::<Vec<_>>())))
}

pub(super) fn get_acl(broker: &Broker, command: &Frame) -> HandledNow {
    let request: AclRequest = header(command)?;
    let subject = request.subject.unwrap_or_default();
    let acl = broker.catalog.settings().directory.acl_info(&subject).map_err(refused)?;
    Ok(acl.map_or_else(success, |it| json(&it)))
}

pub(super) fn list_acls(broker: &Broker, command: &Frame) -> HandledNow {
    let ListAclsRequest { subject_filter, resource_filter } = header(command)?;
    let (subject, resource) = (subject_filter.unwrap_or_default(), resource_filter.unwrap_or_default());
    Ok(json(&broker.catalog.settings().directory.acl_infos(&subject, &resource)))
}
