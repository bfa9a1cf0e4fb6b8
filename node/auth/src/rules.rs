//! Access control 2.0: whether a request is admitted.

use crate::acl::Decision;
use crate::directory::Directory;
use crate::permissions::{Call, Check, Received, USE, permissions_of};
use crate::principal::{Principal, Proof};
use crate::user::{User, UserStatus, UserType};
use proto::acl::ACCESS_KEY;
use proto::code::request::{HEART_BEAT, SEND_MESSAGE_V2};
use proto::printable;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

/// Request codes that need no check. RocketMQ also writes names of gRPC messages into the same list.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Whitelist(BTreeSet<i32>);

impl Whitelist {
    /// Reads codes that are separated by commas.
    pub fn parse(text: &str) -> Whitelist {
        Whitelist(text.split(',').filter_map(|it| it.trim().parse().ok()).collect())
    }

    fn has(&self, code: i32) -> bool {
        self.0.contains(&code)
    }
}

/// What a broker's file asks for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// `None`: authenticated users may do everything.
    pub authorization: Option<Authorization>,
    /// Codes that everybody may send, if users need no rights for them either.
    pub open: Whitelist,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authorization {
    /// Codes that every authenticated user may send.
    pub open: Whitelist,
    /// The cluster whose `Cluster:` resource stands for administration.
    pub cluster: String,
}

/// Why a request is refused, in RocketMQ's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("username cannot be null.")]
    NoName,
    #[error("User:{0} is not found.")]
    Unknown(String),
    #[error("User:{0} is disabled.")]
    Disabled(String),
    #[error("check signature failed.")]
    Signature,
    #[error("parse authorization context error.")]
    Undecodable,
    #[error("User:{user} has no permission to access {resource} from {from}, {why}.")]
    NoPermission { user: String, resource: String, from: IpAddr, why: &'static str },
}

impl Rules {
    pub fn admit(&self, directory: &Directory, received: &Received<'_>) -> Result<Principal, Refusal> {
        let request = received.command;
        let name = request.ext.get(ACCESS_KEY);
        let signer = || authenticate(directory, name.unwrap_or(""), |it| it.has_signed(request));
        self.decide(request.code, name, signer, |user, cluster| {
            let checks = permissions_of(received, cluster).map_err(|_| Refusal::Undecodable)?;
            received
                .sources()
                .try_for_each(|from| checks.iter().try_for_each(|it| authorize(directory, user, it, from)))
        })
    }

    pub fn admit_call(&self, directory: &Directory, call: &Call<'_>) -> Result<Principal, Refusal> {
        let signer = || authenticate(directory, &call.signature.user, |it| it.has_signed_call(call.signature));
        self.decide(call.code, Some(&call.signature.user), signer, |user, _| {
            call.checks.iter().try_for_each(|check| authorize(directory, user, check, call.from.to_canonical()))
        })
    }

    /// `has_rights` gets the signer and the cluster.
    fn decide<'a>(
        &self,
        code: i32,
        name: Option<&str>,
        signer: impl FnOnce() -> Result<&'a Arc<User>, Refusal>,
        has_rights: impl FnOnce(&User, &str) -> Result<(), Refusal>,
    ) -> Result<Principal, Refusal> {
        let needs_rights = self.authorization.as_ref().filter(|it| !it.open.has(code));
        if needs_rights.is_none() && self.open.has(code) {
            return Ok(Principal::new(name, Proof::None));
        }
        let user = signer()?;
        if let Some(Authorization { cluster, .. }) = needs_rights.filter(|_| user.kind != UserType::Super) {
            has_rights(user, cluster)?;
        }
        Ok(Principal::new(name, Proof::User))
    }

    /// Whether the user may write to the topic. A broker asks this before it shows a message to a producer by itself.
    pub fn may_write(&self, directory: &Directory, producer: &Principal, topic: &str, from: IpAddr) -> bool {
        let needs_no_right = |code| self.authorization.as_ref().is_none_or(|it| it.open.has(code));
        if needs_no_right(HEART_BEAT) && self.open.has(HEART_BEAT) {
            return true; // Nobody has to sign, so the name says nothing.
        }
        let user = producer.user_in(directory).filter(|user| user.status == UserStatus::Enabled);
        let (Some(user), true) = (user, producer.is_authenticated()) else { return false };
        let check = Check::publish(topic);
        needs_no_right(SEND_MESSAGE_V2)
            || user.kind == UserType::Super
            || authorize(directory, user, &check, from.to_canonical()).is_ok()
    }
}

fn authenticate<'a>(
    directory: &'a Directory,
    name: &str,
    has_signed: impl FnOnce(&User) -> bool,
) -> Result<&'a Arc<User>, Refusal> {
    if name.is_empty() {
        return Err(Refusal::NoName);
    }
    let user = directory.user(name).ok_or_else(|| Refusal::Unknown(printable(name)))?;
    match user.status {
        UserStatus::Disabled => Err(Refusal::Disabled(name.to_owned())),
        UserStatus::Enabled if has_signed(user) => Ok(user),
        UserStatus::Enabled => Err(Refusal::Signature),
    }
}

fn authorize(directory: &Directory, user: &User, check: &Check<'_>, from: IpAddr) -> Result<(), Refusal> {
    let decision = |check: &Check<'_>| directory.acl(&user.name).and_then(|it| it.decision(check, from));
    let allows = |any_of| decision(&Check { any_of, ..check.clone() }) == Some(Decision::Allow);
    let why = match decision(check) {
        Some(Decision::Allow) => return Ok(()),
        // A user that must not consume a topic needs its route to send.
        Some(Decision::Deny) if check.any_of == USE && USE.chunks(1).any(allows) => return Ok(()),
        Some(Decision::Deny) => "the decision is deny",
        None => "no matched policies",
    };
    let resource = format!("{}:{}", check.kind.name(), printable(&check.name));
    Err(Refusal::NoPermission { user: user.name.clone(), resource, from, why })
}

#[cfg(test)]
mod tests;
