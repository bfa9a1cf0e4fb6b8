//! A user of access control 2.0, with the password prepared for checking signatures.

use crate::refused::Refused;
use proto::acl::SigningKey;
use proto::body::UserInfo;
use proto::remoting::Frame;
use std::fmt;

/// Fields that some clients send and do not sign: Go's its token, which Java's signs, Java's its zone, and Java's up to
/// 4.9.3 the mark of a query by unique key. A replica or a proxy adds the others when it passes a request on.
const UNSIGNED: [&str; 10] = [
    "SecurityToken",
    "__ZONE_NAME",
    "__ZONE_MODE",
    "_UNIQUE_KEY_QUERY",
    "batonForwardedBy",
    "batonBornHost",
    "batonMasterEpoch",
    proto::forward::REPEAT_AGE,
    proto::forward::EARLIER_TWINS,
    proto::forward::FIRST_APPEND,
];

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserType {
    /// May do everything.
    Super,
    #[default]
    Normal,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserStatus {
    #[default]
    Enabled,
    Disabled,
}

#[derive(Clone)]
pub struct User {
    pub name: String,
    pub password: String,
    pub kind: UserType,
    pub status: UserStatus,
    pub(crate) key: SigningKey,
}

impl User {
    pub fn new(name: &str, password: &str, kind: UserType) -> User {
        let key = SigningKey::new(password);
        User { name: name.to_owned(), password: password.to_owned(), kind, status: UserStatus::default(), key }
    }

    /// Reads a new user. Words are read without regard to case.
    pub(crate) fn from_info(name: &str, info: &UserInfo) -> Result<User, Refused> {
        let password = given(&info.password).ok_or(Refused::NoPassword)?;
        let user = User::new(name, password, UserType::default());
        user.updated(info)
    }

    /// This user with the fields that `info` has. Blank fields stay.
    pub(crate) fn updated(&self, info: &UserInfo) -> Result<User, Refused> {
        let password = given(&info.password).unwrap_or(&self.password);
        let kind = match given(&info.user_type) {
            None => self.kind,
            Some(it) if it.eq_ignore_ascii_case("Super") => UserType::Super,
            Some(it) if it.eq_ignore_ascii_case("Normal") => UserType::Normal,
            Some(other) => return Err(Refused::word("userType", other, "Super or Normal")),
        };
        let status = match given(&info.user_status) {
            None => self.status,
            Some(it) if it.eq_ignore_ascii_case("enable") => UserStatus::Enabled,
            Some(it) if it.eq_ignore_ascii_case("disable") => UserStatus::Disabled,
            Some(other) => return Err(Refused::word("userStatus", other, "enable or disable")),
        };
        Ok(User { status, ..User::new(&self.name, password, kind) })
    }

    pub fn info(&self) -> UserInfo {
        let kind = if self.kind == UserType::Super { "Super" } else { "Normal" };
        let status = if self.status == UserStatus::Enabled { "enable" } else { "disable" };
        UserInfo {
            username: Some(self.name.clone()),
            password: Some(self.password.clone()),
            user_type: Some(kind.to_owned()),
            user_status: Some(status.to_owned()),
        }
    }

    /// Whether this user has signed the request, with a client in any language.
    pub fn has_signed(&self, request: &Frame) -> bool {
        has_signed(&self.key, request)
    }
}

pub(crate) fn has_signed(key: &SigningKey, request: &Frame) -> bool {
    let is_there = |field: &&str| request.ext.contains_key(field);
    let fits_without = |fields: &&[&str]| fields.iter().any(is_there) && key.verify(request, fields);
    key.verify(request, &[]) || [&UNSIGNED[1..], &UNSIGNED].iter().any(fits_without)
}

fn given(field: &Option<String>) -> Option<&str> {
    field.as_deref().filter(|it| !it.trim().is_empty())
}

impl PartialEq for User {
    fn eq(&self, other: &User) -> bool {
        let parts = |it: &User| (it.kind, it.status);
        self.name == other.name && self.password == other.password && parts(self) == parts(other)
    }
}

impl Eq for User {}

/// Leaves out the password, because settings end up in logs.
impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({:?}, {:?})", self.name, self.kind, self.status)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::acl::{SIGNATURE, sign};

    fn signed_then(add: &[(&str, &str)]) -> Frame {
        let mut request = Frame::request(12).with_ext("topic", "T").with_body("body");
        sign(&mut request, "ak", "12345678");
        add.iter().fold(request, |request, (key, value)| request.with_ext(key, value))
    }

    #[test]
    fn signatures_of_all_clients_are_accepted() {
        let user = User::new("ak", "12345678", UserType::Normal);
        assert!(user.has_signed(&signed_then(&[])), "Java");
        assert!(user.has_signed(&signed_then(&[("__ZONE_NAME", "z"), ("__ZONE_MODE", "true")])), "Java with a zone");
        assert!(user.has_signed(&signed_then(&[("_UNIQUE_KEY_QUERY", "true")])), "Java up to 4.9.3");
        assert!(user.has_signed(&signed_then(&[("SecurityToken", "t")])), "Go with a token");
        assert!(!user.has_signed(&signed_then(&[("queueId", "1")])), "a changed request");
        let cpp = Frame::request(105)
            .with_ext("AccessKey", "ak")
            .with_ext("OnsChannel", "ALIYUN")
            .with_ext("topic", "T")
            .with_ext(SIGNATURE, "ZeV1EiDNXGvB2YRy4aimNqCkEqQ=")
            .with_body("body");
        // The vector was computed for `akALIYUNTbody`.
        assert!(user.has_signed(&cpp), "C++");
        assert!(!User::new("ak", "12345679", UserType::Super).has_signed(&signed_then(&[])));
    }

    #[test]
    fn nobody_reads_a_password_in_a_log() {
        let shown = format!("{:?}", User::new("u", "12345678", UserType::Super));
        assert_eq!(shown, "u (Super, Enabled)");
    }
}
