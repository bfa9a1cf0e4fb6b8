//! A user of access control 2.0, with the passwords prepared for checking signatures.

use crate::refused::Refused;
use proto::acl::{SigningKey, is_same_secret};
use proto::body::UserInfo;
use proto::remoting::Frame;
use std::fmt;

/// Fields that some clients send and do not sign: Go's its token, which Java's signs, Java's its zone, and Java's up to
/// 4.9.3 the mark of a query by unique key. A replica or a proxy adds the others when it passes a request on.
const UNSIGNED: [&str; 12] = [
    "SecurityToken",
    "__ZONE_NAME",
    "__ZONE_MODE",
    "_UNIQUE_KEY_QUERY",
    "batonForwardedBy",
    "batonBornHost",
    "batonMasterEpoch",
    proto::network::FOR_STRANGER,
    proto::forward::REPEAT_AGE,
    proto::forward::EARLIER_TWINS,
    proto::forward::FIRST_APPEND,
    proto::forward::POP_ID,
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
    /// Messages and bytes that it may send in a second.
    pub rates: [Option<u64>; 2],
    key: SigningKey,
    /// It signs too, while applications change to `password`. The two are never equal.
    old: Option<(String, SigningKey)>,
}

impl User {
    pub fn new(name: &str, password: &str, kind: UserType) -> User {
        let key = SigningKey::new(password);
        let (name, password) = (name.to_owned(), password.to_owned());
        User { name, password, kind, status: UserStatus::default(), rates: [None; 2], key, old: None }
    }

    pub fn old_password(&self) -> Option<&str> {
        self.old.as_ref().map(|it| it.0.as_str())
    }

    pub(crate) fn with_passwords(&self, password: &str, old: Option<&str>) -> User {
        let old = old.filter(|it| *it != password).map(|it| (it.to_owned(), SigningKey::new(it)));
        User { status: self.status, rates: self.rates, old, ..User::new(&self.name, password, self.kind) }
    }

    /// Reads a new user. Words are read without regard to case.
    pub(crate) fn from_info(name: &str, info: &UserInfo) -> Result<User, Refused> {
        let password = given(&info.password).ok_or(Refused::NoPassword)?;
        let user = User::new(name, password, UserType::default());
        user.updated(info)
    }

    /// This user with the fields that `info` has. Blank fields stay.
    pub(crate) fn updated(&self, info: &UserInfo) -> Result<User, Refused> {
        let (password, old) = self.passwords_after(info);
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
        let rate = |given: Option<u64>, present| given.or(present).filter(|it| *it > 0);
        let rates = [rate(info.baton_limit_messages, self.rates[0]), rate(info.baton_limit_bytes, self.rates[1])];
        Ok(User { kind, status, rates, ..self.with_passwords(password, old) })
    }

    /// The password and the old one.
    fn passwords_after<'a>(&'a self, info: &'a UserInfo) -> (&'a str, Option<&'a str>) {
        match (given(&info.baton_next_password), given(&info.password)) {
            // Tools send a change to each replica, and each passes it to the master.
            (Some(next), _) if next == self.password => (next, self.old_password()),
            (Some(next), _) => (next, Some(&self.password)),
            (None, Some(password)) => (password, given(&info.baton_old_password)),
            (None, None) if info.baton_old_password.is_some() => (&self.password, given(&info.baton_old_password)),
            (None, None) => (&self.password, self.old_password()),
        }
    }

    pub fn info(&self) -> UserInfo {
        let kind = if self.kind == UserType::Super { "Super" } else { "Normal" };
        let status = if self.status == UserStatus::Enabled { "enable" } else { "disable" };
        UserInfo {
            username: Some(self.name.clone()),
            password: Some(self.password.clone()),
            baton_old_password: self.old_password().map(str::to_owned),
            baton_next_password: None,
            baton_limit_messages: self.rates[0],
            baton_limit_bytes: self.rates[1],
            user_type: Some(kind.to_owned()),
            user_status: Some(status.to_owned()),
        }
    }

    /// Whether this user has signed the request, with a client in any language.
    pub fn has_signed(&self, request: &Frame) -> bool {
        self.keys().any(|key| has_signed(key, request))
    }

    pub(crate) fn has_signed_call(&self, signature: &proto::grpc::Signature) -> bool {
        self.keys().any(|key| key.verify_call(signature))
    }

    /// Whether the user is enabled, and this is one of its passwords. The time does not tell how near a guess is.
    pub fn has_password(&self, given: &str) -> bool {
        let old = self.old_password().unwrap_or(&self.password);
        (is_same_secret(&self.password, given) | is_same_secret(old, given)) && self.status == UserStatus::Enabled
    }

    fn keys(&self) -> impl Iterator<Item = &SigningKey> {
        [&self.key].into_iter().chain(self.old.as_ref().map(|it| &it.1))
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
        let parts = |it: &User| (it.kind, it.status, it.rates);
        let has_same_passwords = self.password == other.password && self.old_password() == other.old_password();
        self.name == other.name && has_same_passwords && parts(self) == parts(other)
    }
}

impl Eq for User {}

/// Leaves out the passwords, because settings end up in logs.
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
    fn both_passwords_sign_and_log_in_unless_the_user_is_disabled() {
        let user = User::new("ak", "x", UserType::Normal).with_passwords("new", Some("12345678"));
        for (password, fits) in [("new", true), ("12345678", true), ("x", false), ("", false), ("1234567", false)] {
            let mut request = Frame::request(12).with_body("body");
            sign(&mut request, "ak", password);
            assert_eq!((user.has_signed(&request), user.has_password(password)), (fits, fits), "{password}");
        }
        assert!(!User::new("ak", "pw", UserType::Normal).has_password(""));
        assert!(!User { status: UserStatus::Disabled, ..user }.has_password("new"));
    }

    #[test]
    fn nobody_reads_a_password_in_a_log() {
        let shown = format!("{:?}", User::new("u", "x", UserType::Super).with_passwords("12345678", Some("old")));
        assert_eq!(shown, "u (Super, Enabled)");
    }
}
