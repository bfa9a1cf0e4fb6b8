//! Access control 1.0 (`aclEnable`): accounts and addresses in `plain_acl.yml` and other files.

mod address;
mod edit;
mod files;
mod migration;
mod text;

pub use edit::Edit;
pub use files::{PlainAclError, PlainAclFiles};

use crate::acl::Action;
use crate::permissions::{Call, Check, Received, permissions_of};
use crate::principal::{Principal, Proof};
use crate::resource::ResourceType;
use crate::user::has_signed;
use address::AddressPattern;
use proto::acl::{ACCESS_KEY, SigningKey};
use proto::code::request::*;
use proto::printable;
use proto::remoting::Frame;
use proto::topic::TRACE_TOPIC;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Accounts, and the addresses that need none.
#[derive(Default)]
pub struct PlainAcl {
    open_to: Vec<AddressPattern>,
    accounts: BTreeMap<String, Account>,
    /// What the files say without effect: unknown keys, and accounts whose access key an earlier one has.
    pub ignored: Vec<PlainAclError>,
}

struct Account {
    key: SigningKey,
    /// Requests from here pass without a signature.
    open_to: Option<AddressPattern>,
    kind: AccountType,
    topics: Permissions,
    groups: Permissions,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AccountType {
    /// May do everything.
    Admin,
    Client,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Permission {
    #[default]
    Deny,
    Pub,
    Sub,
    PubSub,
}

/// The permissions for topics or groups: by name, and for all others.
#[derive(Default)]
struct Permissions {
    named: BTreeMap<String, Permission>,
    others: Permission,
}

/// Why a request is refused, in RocketMQ's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlainRefusal {
    #[error("No accessKey is configured")]
    NoAccessKey,
    #[error("No acl config for {0}")]
    Unknown(String),
    #[error("Check signature failed for accessKey={0}")]
    Signature(String),
    #[error("No default permission for {0}")]
    NoDefaultPermission(String),
    #[error("No permission for {0}")]
    NoPermission(String),
    #[error("Need admin permission for request code={code}, but accessKey={access_key} is not")]
    NeedsAdmin { code: i32, access_key: String },
    #[error("parse authorization context error.")]
    Undecodable,
}

impl PlainAcl {
    pub fn accounts(&self) -> usize {
        self.accounts.len()
    }

    pub fn admit(&self, received: &Received<'_>) -> Result<Principal, PlainRefusal> {
        let (request, mut proof) = (received.command, Proof::None);
        received.sources().try_for_each(|from| self.admit_from(from, received, &mut proof))?;
        // A whitelist skips the signature. Only the audit log needs it then, so sends do not pay for the check.
        if proof == Proof::None && proto::audit::action(request).is_some() && self.is_signed(request) {
            proof = Proof::Account;
        }
        Ok(Principal::of(request, proof))
    }

    fn admit_from(&self, from: IpAddr, received: &Received<'_>, proof: &mut Proof) -> Result<(), PlainRefusal> {
        let request = received.command;
        let name = request.ext.get(ACCESS_KEY).unwrap_or("");
        let account = self.authenticate(request.code, name, from, proof, |key| has_signed(key, request))?;
        let Some(account) = account.filter(|_| !is_trace(request)) else { return Ok(()) };
        if only_for_admins(request.code) {
            return Err(PlainRefusal::NeedsAdmin { code: request.code, access_key: name.to_owned() });
        }
        let checks = permissions_of(received, "").map_err(|_| PlainRefusal::Undecodable)?;
        checks.iter().try_for_each(|it| account.check(it, request.code, name))
    }

    pub fn admit_call(&self, call: &Call<'_>) -> Result<Principal, PlainRefusal> {
        let (name, mut proof) = (&call.signature.user, Proof::None);
        let account =
            self.authenticate(call.code, name, call.from, &mut proof, |key| key.verify_call(call.signature))?;
        account.map_or(Ok(()), |account| call.checks.iter().try_for_each(|it| account.check(it, call.code, name)))?;
        Ok(Principal::new(Some(name), proof))
    }

    /// The account whose permissions decide. `None` if the sender needs none. Sets `proof` if it checks a signature.
    fn authenticate(
        &self,
        code: i32,
        name: &str,
        from: IpAddr,
        proof: &mut Proof,
        has_signed: impl FnOnce(&SigningKey) -> bool,
    ) -> Result<Option<&Account>, PlainRefusal> {
        // Whoever reads or writes secrets could later get in from every address.
        let is_open = |it: &AddressPattern| it.matches(from.to_canonical()) && !only_for_admins(code);
        if self.open_to.iter().any(is_open) {
            return Ok(None);
        }
        if name.is_empty() {
            return Err(PlainRefusal::NoAccessKey);
        }
        let account = self.accounts.get(name).ok_or_else(|| PlainRefusal::Unknown(printable(name)))?;
        if account.open_to.as_ref().is_some_and(is_open) {
            return Ok(None);
        }
        if !has_signed(&account.key) {
            return Err(PlainRefusal::Signature(name.to_owned()));
        }
        *proof = Proof::Account;
        Ok(Some(account).filter(|it| it.kind != AccountType::Admin))
    }

    /// Whether the account that the request names has signed it. White lists also admit requests without a signature.
    fn is_signed(&self, request: &Frame) -> bool {
        let account = request.ext.get(ACCESS_KEY).and_then(|name| self.accounts.get(name));
        account.is_some_and(|it| has_signed(&it.key, request))
    }

    /// See [`Rules::may_write`](crate::Rules::may_write).
    pub fn may_write(&self, producer: &Principal, topic: &str, from: IpAddr) -> bool {
        let (access_key, from) = (producer.name().unwrap_or_default(), from.to_canonical());
        let check = Check::publish(topic);
        self.open_to.iter().any(|it| it.matches(from))
            || self.accounts.get(access_key).is_some_and(|it| {
                it.open_to.as_ref().is_some_and(|it| it.matches(from))
                    || producer.is_authenticated()
                        && (it.kind == AccountType::Admin || it.check(&check, SEND_MESSAGE, access_key).is_ok())
            })
    }
}

/// Every account may write message traces.
fn is_trace(request: &Frame) -> bool {
    let topic = match request.code {
        SEND_MESSAGE => "topic",
        SEND_MESSAGE_V2 | SEND_BATCH_MESSAGE => "b",
        _ => return false,
    };
    request.ext.get(topic).is_some_and(|it| it == TRACE_TOPIC)
}

/// These requests read or write secrets.
fn only_for_admins(code: i32) -> bool {
    (UPDATE_AND_CREATE_ACL_CONFIG..=GET_BROKER_CLUSTER_ACL_CONFIG).contains(&code)
        || (AUTH_CREATE_USER..=AUTH_LIST_ACL).contains(&code)
}

impl Account {
    /// There are only two permissions. Who may write or read a topic may ask for its figures, too. Everybody may ask
    /// for the cluster's.
    fn check(&self, check: &Check<'_>, code: i32, access_key: &str) -> Result<(), PlainRefusal> {
        let (kind, permissions) = match check.kind {
            ResourceType::Topic => ("topic", &self.topics),
            ResourceType::Group => ("group", &self.groups),
            _ if check.any_of == [Action::Get] => return Ok(()),
            _ => return Err(PlainRefusal::NeedsAdmin { code, access_key: access_key.to_owned() }),
        };
        let named = permissions.named.get(&*check.name);
        let has = named.copied().unwrap_or(permissions.others);
        let wants = |action| check.any_of.contains(&action);
        let may_pub = matches!(has, Permission::Pub | Permission::PubSub);
        let may_sub = matches!(has, Permission::Sub | Permission::PubSub);
        let is_met = match () {
            () if wants(Action::Pub) || wants(Action::Sub) => {
                wants(Action::Pub) && may_pub || wants(Action::Sub) && may_sub
            }
            () if wants(Action::Get) => may_pub || may_sub,
            () => return Err(PlainRefusal::NeedsAdmin { code, access_key: access_key.to_owned() }),
        };
        let what = || format!("{kind}:{}", printable(&check.name));
        match (is_met, named) {
            (true, _) => Ok(()),
            (false, Some(_)) => Err(PlainRefusal::NoPermission(what())),
            (false, None) => Err(PlainRefusal::NoDefaultPermission(what())),
        }
    }
}

#[cfg(test)]
mod tests;
