//! All users and their access control lists, and the changes that operators make.

use crate::acl::{Acl, PolicyType};
use crate::refused::{LONGEST_WORD, Refused};
use crate::resource::Resource;
use crate::user::{User, UserStatus, UserType};
use proto::body::{AclInfo, UserInfo};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Cheap to clone. A file and the slaves get it as RocketMQ's `UserInfo` and `AclInfo`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Stored", into = "Stored")]
pub struct Directory {
    users: BTreeMap<String, Arc<User>>,
    acls: BTreeMap<String, Arc<Acl>>,
    /// Accounts of access control 1.0 that have become users. An operator may have deleted these users since.
    migrated: BTreeSet<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Stored {
    users: Vec<UserInfo>,
    acls: Vec<AclInfo>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    migrated: BTreeSet<String>,
}

/// A change, as the requests 3001 to 3008 ask for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    CreateUser(UserInfo),
    UpdateUser(UserInfo),
    DeleteUser(String),
    /// Creates or updates, which have the same effect.
    PutAcl(AclInfo),
    /// Without a resource the whole list is deleted.
    DeleteAcl {
        subject: String,
        policy_type: Option<String>,
        resource: Option<String>,
    },
    /// Creates the user that an account of access control 1.0 becomes, once. A user that has the name already stays as
    /// it is.
    Migrate {
        user: UserInfo,
        acl: AclInfo,
    },
    /// Makes the shared secret the password of the user with its name, and of all that have the `former` one. Neither
    /// stays an old password.
    SetSecret {
        name: String,
        secret: String,
        former: Option<String>,
    },
    /// Gives these users exactly these values. `None` removes one. A list without its user is left out.
    Replace {
        users: Vec<(String, Option<UserInfo>)>,
        acls: Vec<(String, Option<AclInfo>)>,
    },
}

const SUBJECT: &str = "User:";

fn user_of(subject: &str) -> Result<&str, Refused> {
    let name = subject.strip_prefix(SUBJECT).filter(|it| !it.trim().is_empty());
    name.ok_or_else(|| Refused::word("subject", subject, "User: and a name"))
}

/// Only requests are checked so strictly. Stored policies must still load, and operators must be able to delete them.
fn check_request(change: &Change) -> Result<(), Refused> {
    match change {
        Change::CreateUser(info) | Change::UpdateUser(info) => {
            let words = [&info.username, &info.password, &info.baton_next_password, &info.baton_old_password];
            let mut lengths = words.into_iter().flatten().map(String::len);
            lengths.find(|it| *it > LONGEST_WORD).map_or(Ok(()), |it| Err(Refused::TooLong(it)))
        }
        Change::PutAcl(info) => {
            let entries = info.policies.iter().flat_map(|it| &it.entries);
            entries.filter_map(|it| it.resource.as_deref()).try_for_each(Resource::check_new)
        }
        Change::DeleteAcl { resource: Some(text), .. } if !text.trim().is_empty() => {
            Resource::requested(text).map(drop)
        }
        _ => Ok(()),
    }
}

impl Change {
    /// The user whose account or list an operator's request changes.
    pub fn user(&self) -> Option<&str> {
        match self {
            Change::CreateUser(info) | Change::UpdateUser(info) => named(info).ok(),
            Change::DeleteUser(name) => Some(name),
            Change::PutAcl(info) => user_of(info.subject.as_deref()?).ok(),
            Change::DeleteAcl { subject, .. } => user_of(subject).ok(),
            Change::Migrate { .. } | Change::SetSecret { .. } | Change::Replace { .. } => None,
        }
    }
}

fn named(info: &UserInfo) -> Result<&str, Refused> {
    info.username.as_deref().filter(|it| !it.trim().is_empty()).ok_or(Refused::BlankName)
}

impl Directory {
    pub fn new(users: Vec<UserInfo>, acls: Vec<AclInfo>) -> Result<Directory, Refused> {
        let mut directory = Directory::default();
        users.into_iter().try_for_each(|it| directory.apply(&Change::CreateUser(it)))?;
        acls.into_iter().try_for_each(|it| directory.apply(&Change::PutAcl(it)))?;
        Ok(directory)
    }

    /// Reads the lists of a broker. These lack each password that equals the shared secret, which the reader knows.
    pub fn listed(
        mut users: Vec<UserInfo>,
        acls: Vec<AclInfo>,
        secret: Option<&(String, String)>,
    ) -> Result<Directory, Refused> {
        // A reader that is no super user sees no password at all.
        let is_super = |name: &String| {
            users.iter().any(|it| it.username.as_ref() == Some(name) && it.user_type.as_deref() == Some("Super"))
        };
        let sees_others = secret.is_some_and(|it| is_super(&it.0));
        for user in users.iter_mut().filter(|it| it.password.is_none()) {
            let hidden = secret.filter(|it| sees_others || user.username.as_ref() == Some(&it.0));
            user.password = hidden.map(|it| it.1.clone());
        }
        Directory::new(users, acls)
    }

    pub fn user(&self, name: &str) -> Option<&Arc<User>> {
        self.users.get(name)
    }

    /// Keeps an old password. Does nothing if there is no such user.
    pub fn set_password(&mut self, name: &str, password: &str) {
        if let Some(user) = self.users.get_mut(name) {
            *user = Arc::new(user.with_passwords(password, user.old_password()));
        }
    }

    /// The users whose names contain `filter`.
    pub fn users(&self, filter: &str) -> impl Iterator<Item = &Arc<User>> {
        self.users.values().filter(move |it| it.name.contains(filter))
    }

    pub fn acl(&self, user: &str) -> Option<&Acl> {
        self.acls.get(user).map(|it| &**it)
    }

    /// The access control list of a subject such as `User:u`; `None` if it has none.
    pub fn acl_info(&self, subject: &str) -> Result<Option<AclInfo>, Refused> {
        let name = user_of(subject)?;
        self.user(name).ok_or(Refused::NoSubject)?;
        Ok(self.acl(name).map(|it| it.info(name, "")))
    }

    /// The access control lists of the subjects that contain `subject_filter`, with those entries whose resource
    /// contains `resource_filter`.
    pub fn acl_infos(&self, subject_filter: &str, resource_filter: &str) -> Vec<AclInfo> {
        let named = self.acls.iter().filter(|it| format!("{SUBJECT}{}", it.0).contains(subject_filter));
        named.map(|(user, acl)| acl.info(user, resource_filter)).filter(|it| !it.policies.is_empty()).collect()
    }

    pub fn has_super_user(&self) -> bool {
        self.users.values().any(|it| it.kind == UserType::Super && it.status == UserStatus::Enabled)
    }

    /// Makes a change. Nothing is changed if it is refused.
    pub fn apply(&mut self, change: &Change) -> Result<(), Refused> {
        match change {
            Change::CreateUser(info) => {
                let name = named(info)?;
                let user = User::from_info(name, info)?;
                match self.user(name) {
                    None => self.put(user),
                    // RocketMQ's tools send the same change to every replica of a set. A script that runs again does
                    // not know of an old password.
                    Some(there) if **there == user || there.with_passwords(&there.password, None) == user => {}
                    Some(_) => return Err(Refused::UserExists),
                }
            }
            Change::UpdateUser(info) => {
                let user = self.users.get(named(info)?).ok_or(Refused::NoUser)?.updated(info)?;
                self.put(user);
            }
            Change::DeleteUser(name) => {
                self.users.remove(name);
                self.acls.remove(name);
            }
            Change::PutAcl(info) => self.put_acl(info)?,
            Change::DeleteAcl { subject, policy_type, resource } => {
                self.delete_acl(subject, policy_type.as_deref(), resource.as_deref().unwrap_or_default())?;
            }
            Change::SetSecret { name, secret, former } => {
                let users = self.users("").filter(|it| it.name == *name || Some(&it.password) == former.as_ref());
                for user in users.cloned().collect::<Vec<_>>() {
                    self.set_password(&user.name, secret);
                }
                let is_secret = |old: &str| old == secret || Some(old) == former.as_deref();
                for user in self.users.values_mut().filter(|it| it.old_password().is_some_and(is_secret)) {
                    *user = Arc::new(user.with_passwords(&user.password, None));
                }
            }
            Change::Replace { users, acls } => {
                for (name, info) in users {
                    match info {
                        Some(info) => self.put(User::from_info(name, info)?),
                        None => self.apply(&Change::DeleteUser(name.clone()))?,
                    }
                }
                for (name, info) in acls {
                    self.acls.remove(name);
                    if let Some(info) = info.as_ref().filter(|_| self.users.contains_key(name)) {
                        self.put_acl(info)?;
                    }
                }
            }
            Change::Migrate { user, acl } => {
                let name = named(user)?;
                if self.migrated.insert(name.to_owned()) && self.user(name).is_none() {
                    self.put(User::from_info(name, user)?);
                    self.put_acl(acl)?;
                }
            }
        }
        Ok(())
    }

    /// Checks a change that `caller` asks for. `None`: nobody has to sign here, so everybody may do everything. A super
    /// user is changed only by another one, and the last one stays.
    pub fn check(&self, change: &Change, caller: Option<&User>) -> Result<(), Refused> {
        check_request(change)?;
        let mut next = self.clone();
        next.apply(change)?;
        let Some(caller) = caller else { return Ok(()) };
        let (Change::CreateUser(UserInfo { username: Some(name), .. })
        | Change::UpdateUser(UserInfo { username: Some(name), .. })
        | Change::DeleteUser(name)) = change
        else {
            return Ok(());
        };
        let is_super = |it: &Directory| it.user(name).is_some_and(|it| it.kind == UserType::Super);
        match change {
            _ if self.has_super_user() && !next.has_super_user() => Err(Refused::LastSuper(name.clone())),
            _ if caller.kind == UserType::Super => Ok(()),
            Change::CreateUser(_) if is_super(&next) => Err(Refused::CreatesSuper),
            _ if is_super(self) || is_super(&next) => Err(Refused::UpdatesSuper),
            _ => Ok(()),
        }
    }

    fn put(&mut self, user: User) {
        self.users.insert(user.name.clone(), Arc::new(user));
    }

    fn put_acl(&mut self, info: &AclInfo) -> Result<(), Refused> {
        let subject = info.subject.as_deref().unwrap_or_default();
        let name = user_of(subject)?;
        self.user(name).ok_or_else(|| Refused::NoSubjectOf(subject.to_owned()))?;
        let mut acl = self.acl(name).cloned().unwrap_or_default();
        acl.put(&info.policies)?;
        self.acls.insert(name.to_owned(), Arc::new(acl));
        Ok(())
    }

    fn delete_acl(&mut self, subject: &str, policy_type: Option<&str>, resource: &str) -> Result<(), Refused> {
        let name = user_of(subject)?;
        self.user(name).ok_or(Refused::NoSubject)?;
        // Not an error, because RocketMQ's tools send the same change to every replica of a set.
        let Some(acl) = self.acls.get_mut(name) else { return Ok(()) };
        if !resource.trim().is_empty() {
            let resource = Resource::parse(resource).ok_or(Refused::NoResource)?;
            Arc::make_mut(acl).remove(PolicyType::parse(policy_type)?, &resource);
            if !acl.is_empty() {
                return Ok(());
            }
        }
        self.acls.remove(name);
        Ok(())
    }
}

impl TryFrom<Stored> for Directory {
    type Error = Refused;

    fn try_from(stored: Stored) -> Result<Directory, Refused> {
        Ok(Directory { migrated: stored.migrated, ..Directory::new(stored.users, stored.acls)? })
    }
}

impl From<Directory> for Stored {
    fn from(directory: Directory) -> Stored {
        Stored {
            users: directory.users("").map(|it| it.info()).collect(),
            acls: directory.acl_infos("", ""),
            migrated: directory.migrated,
        }
    }
}

#[cfg(test)]
mod tests;
