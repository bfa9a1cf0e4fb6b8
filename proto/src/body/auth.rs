//! Users and their access control lists, as `mqadmin` and the Dashboard exchange them with brokers (`UserInfo`,
//! `AclInfo`).

use serde::{Deserialize, Serialize};
use std::fmt;

/// A field in the answers to AUTH_GET_USER and to changes. Brokers without it ignore Baton's fields of a [`UserInfo`].
pub const KNOWS_OLD_PASSWORDS: &str = "batonKnowsOldPasswords";

/// A user. Body of AUTH_CREATE_USER (3001) and AUTH_UPDATE_USER (3002), where an absent or blank field keeps its value.
/// Answer to AUTH_GET_USER (3004); AUTH_LIST_USER (3005) answers a list.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct UserInfo {
    /// Bytes of bodies that the user may send to each broker in a second. In a change, 0 removes the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baton_limit_bytes: Option<u64>,
    /// The same for messages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baton_limit_messages: Option<u64>,
    /// In a change: the new password, beside which the present one stays as the old one. It is not in `password`, so
    /// that a broker which cannot keep both changes nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baton_next_password: Option<String>,
    /// A second password that signs too. A change drops it if this is empty, or absent beside a `password`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub baton_old_password: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// `enable` or `disable`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_status: Option<String>,
    /// `Super` or `Normal`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user_type: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
}

/// What one user may do. Body of AUTH_CREATE_ACL (3006) and AUTH_UPDATE_ACL (3007). Answer to AUTH_GET_ACL (3009);
/// AUTH_LIST_ACL (3010) answers a list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AclInfo {
    pub policies: Vec<PolicyInfo>,
    /// `User:` and the user's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PolicyInfo {
    pub entries: Vec<PolicyEntryInfo>,
    /// `Custom` (if absent) or `Default`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy_type: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PolicyEntryInfo {
    /// `All`, `Pub`, `Sub`, `Create`, `Update`, `Delete`, `Get` and `List`.
    pub actions: Vec<String>,
    /// `Allow` or `Deny`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub decision: Option<String>,
    /// `*`, `Topic:T`, `Topic:abc*`, `Group:*` and so on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub resource: Option<String>,
    /// Addresses and networks such as `10.0.0.0/8`. None: every address. The Dashboard fails if the list is absent.
    pub source_ips: Vec<String>,
}

/// Answer to GET_BROKER_CLUSTER_ACL_CONFIG (54): the accounts of access control 1.0.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PlainAclConfig {
    pub global_white_addrs: Vec<String>,
    pub plain_access_configs: Vec<PlainAccessConfig>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct PlainAccessConfig {
    pub access_key: String,
    pub admin: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_group_perm: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_topic_perm: Option<String>,
    pub group_perms: Vec<String>,
    pub secret_key: String,
    pub topic_perms: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub white_remote_address: Option<String>,
}

/// Leaves out the passwords, because requests end up in logs.
impl fmt::Debug for UserInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let UserInfo { username, user_type, user_status, .. } = self;
        f.debug_struct("UserInfo")
            .field("username", username)
            .field("user_type", user_type)
            .field("user_status", user_status)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn java_writes_these_texts() {
        let user = r#"{"password":"p","userType":"Normal","username":"u"}"#;
        let read: UserInfo = crate::json::from_slice(user.as_bytes()).expect("a user");
        assert_eq!(String::from_utf8(crate::json::to_vec(&read)).expect("text"), user);
        assert!(!format!("{read:?}").contains("\"p\""), "{read:?}");
        let acl = r#"{"policies":[{"entries":[{"actions":["Pub"],"decision":"Allow","resource":"Topic:T","sourceIps":["10.0.0.0/8"]}],"policyType":"Custom"}],"subject":"User:u"}"#;
        let read: AclInfo = crate::json::from_slice(acl.as_bytes()).expect("an access control list");
        assert_eq!(String::from_utf8(crate::json::to_vec(&read)).expect("text"), acl);
        let everywhere = crate::json::to_vec(&PolicyEntryInfo::default());
        assert_eq!(String::from_utf8(everywhere).expect("text"), r#"{"actions":[],"sourceIps":[]}"#);
    }
}
