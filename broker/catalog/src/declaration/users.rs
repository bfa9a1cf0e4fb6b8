//! Users and policies, as a set has them and as they are declared.

use super::{Agreement, Declaration, Kind, Value};
use auth::Directory;
use proto::body::{AclInfo, UserInfo};
use std::collections::BTreeSet;

/// Stands for a password that is the shared secret, which so stays out of the declaration and may change.
const THE_SECRET: &str = "\0secret";

/// What a set's configuration says about users.
#[derive(Clone, Default)]
pub struct OwnUsers {
    /// The name and the present key of the shared secret. The user of this name is each set's own.
    pub secret: Option<(String, String)>,
    /// Each new master creates these, so a deletion long ago must not take them away.
    pub named: BTreeSet<String>,
}

impl OwnUsers {
    /// The users that the set has or that are declared.
    pub(super) fn names<'a>(&self, directory: &'a Directory, declaration: &'a Declaration) -> BTreeSet<&'a str> {
        let declared = declaration.names(Kind::User).map(|name| &**name);
        directory.users("").map(|user| user.name.as_str()).chain(declared).filter(|it| self.is_shared(it)).collect()
    }

    pub(super) fn is_shared(&self, name: &str) -> bool {
        self.secret.as_ref().is_none_or(|(own, _)| own != name)
    }

    pub(super) fn declared(&self, directory: &Directory, name: &str) -> Option<UserInfo> {
        let mut user = directory.user(name)?.info();
        if self.secret.as_ref().is_some_and(|(_, key)| user.password.as_ref() == Some(key)) {
            user.password = Some(THE_SECRET.to_owned());
        }
        Some(user)
    }

    /// Undoes [`OwnUsers::declared`]. `None` if the password is a secret that this set lacks.
    pub(super) fn local(&self, mut user: UserInfo) -> Option<UserInfo> {
        if user.password.as_deref() == Some(THE_SECRET) {
            user.password = Some(self.secret.clone()?.1);
        }
        Some(user)
    }
}

pub(super) fn policy(directory: &Directory, name: &str) -> Option<AclInfo> {
    directory.acl_info(&format!("User:{name}")).ok()?.filter(|acl| !acl.policies.is_empty())
}

impl Declaration {
    pub(super) fn user(&self, name: &str) -> Agreement<Option<UserInfo>> {
        if let Some(Value::User(user)) = self.value(Kind::User, name) { user.clone() } else { Agreement::UNKNOWN }
    }

    pub(super) fn policy(&self, name: &str) -> Agreement<Option<AclInfo>> {
        if let Some(Value::Policy(acl)) = self.value(Kind::Policy, name) { acl.clone() } else { Agreement::UNKNOWN }
    }
}
