//! The form of `plain_acl.yml` and its like. Reading finds mistakes with their lines.

use super::address::AddressPattern;
use super::{Account, AccountType, Permission, Permissions, PlainAcl};
use node::properties::nearest;
pub(super) use node::yaml::Mistake;
use node::yaml::{self, UnknownKey};
use proto::acl::SigningKey;
use proto::body::{PlainAccessConfig, PlainAclConfig};
use serde::{Deserialize, Serialize};
use serde_saphyr::{Location, Spanned};

/// A text that knows its line.
pub(super) type Text = Spanned<String>;

/// RocketMQ wants access keys and secrets to be longer than this.
const SHORTEST: usize = 6;

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct PlainFile {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) global_white_remote_addresses: Option<Vec<Text>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) accounts: Option<Vec<AccountText>>,
    /// At most one, which counts the changes over the network.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) data_version: Option<Vec<Version>>,
    #[serde(skip)]
    pub(super) unknown: Vec<UnknownKey>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub(super) struct AccountText {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) access_key: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) secret_key: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) white_remote_address: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) admin: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) default_topic_perm: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) default_group_perm: Option<Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) topic_perms: Option<Vec<Text>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) group_perms: Option<Vec<Text>>,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Version {
    pub(super) counter: i64,
    pub(super) state_version: i64,
    pub(super) timestamp: i64,
}

pub(super) fn text(value: &str) -> Text {
    Spanned::new(value.to_owned(), Location::UNKNOWN, Location::UNKNOWN)
}

fn line(at: &Text) -> Option<u64> {
    Some(at.referenced.line()).filter(|it| *it > 0)
}

pub(super) fn mistake(at: &Text, why: String) -> Mistake {
    Mistake { line: line(at), why }
}

/// An unknown key at the left margin admits nobody, so it is only noted. But without its lists of permissions an
/// account may do what they deny.
pub(super) fn read(text: &str) -> Result<PlainFile, Mistake> {
    let (file, unknown) = yaml::parse(text, &["globalWhiteRemoteAddresses", "accounts", "dataVersion"])?;
    match unknown.iter().find(|it| names_permissions(&it.key)) {
        None => Ok(PlainFile { unknown, ..file }),
        Some(UnknownKey { key, line, .. }) => {
            let why = format!("`{key}` belongs to no account: indent it with spaces, as far as the `secretKey` of one");
            Err(Mistake { line: Some(*line), why })
        }
    }
}

fn names_permissions(key: &str) -> bool {
    let lists = ["topicPerms", "groupPerms", "topicPermissions", "groupPermissions"];
    nearest(key.trim(), lists.into_iter()).is_some()
}

pub(super) fn write(file: &PlainFile) -> Result<String, String> {
    serde_saphyr::to_string(file).map_err(|error| error.to_string())
}

impl PlainFile {
    /// Adds what this file says to `acl`. The first file that names an access key wins.
    pub(super) fn add_to(&self, acl: &mut PlainAcl) -> Result<(), Mistake> {
        for pattern in self.global_white_remote_addresses.iter().flatten() {
            acl.open_to.extend(addresses(pattern)?);
        }
        for account in self.accounts.iter().flatten() {
            let (name, account) = account.parse()?;
            acl.accounts.entry(name).or_insert(account);
        }
        Ok(())
    }

    /// Adds what this file says to the answer for administrators.
    pub(super) fn add_to_config(&self, config: &mut PlainAclConfig) {
        let plain = |it: &Text| it.value.clone();
        config.global_white_addrs.extend(self.global_white_remote_addresses.iter().flatten().map(plain));
        config.plain_access_configs.extend(self.accounts.iter().flatten().map(|it| PlainAccessConfig {
            access_key: it.access_key.as_ref().map(plain).unwrap_or_default(),
            secret_key: it.secret_key.as_ref().map(plain).unwrap_or_default(),
            white_remote_address: it.white_remote_address.as_ref().map(plain),
            admin: it.admin.unwrap_or(false),
            default_topic_perm: it.default_topic_perm.as_ref().map(plain),
            default_group_perm: it.default_group_perm.as_ref().map(plain),
            topic_perms: it.topic_perms.iter().flatten().map(plain).collect(),
            group_perms: it.group_perms.iter().flatten().map(plain).collect(),
        }));
    }
}

impl AccountText {
    pub(super) fn is(&self, access_key: &str) -> bool {
        self.access_key.as_ref().is_some_and(|it| it.value == access_key)
    }

    fn parse(&self) -> Result<(String, Account), Mistake> {
        let long = |key: &str, value: &Option<Text>| match value {
            Some(it) if it.value.contains(char::REPLACEMENT_CHARACTER) => {
                Err(mistake(it, format!("`{key}` has bytes of another encoding: save the file as UTF-8")))
            }
            Some(it) if it.value.len() > SHORTEST => Ok(it.value.clone()),
            // The secret's line, or the account's.
            _ => {
                let line = [value, &self.access_key].into_iter().flatten().find_map(line);
                Err(Mistake { line, why: format!("`{key}`: want more than {SHORTEST} characters") })
            }
        };
        let (name, secret) = (long("accessKey", &self.access_key)?, long("secretKey", &self.secret_key)?);
        let account = Account {
            key: SigningKey::new(&secret),
            open_to: self.white_remote_address.as_ref().map(addresses).transpose()?.flatten(),
            kind: if self.admin == Some(true) { AccountType::Admin } else { AccountType::Client },
            topics: permissions(&self.topic_perms, self.default_topic_perm.as_ref())?,
            groups: permissions(&self.group_perms, self.default_group_perm.as_ref())?,
        };
        Ok((name, account))
    }
}

fn addresses(text: &Text) -> Result<Option<AddressPattern>, Mistake> {
    if text.value.trim().is_empty() {
        return Ok(None);
    }
    let pattern = AddressPattern::parse(&text.value);
    let want = "want an address or a pattern such as 192.168.*.*, 192.168.1-9.*, 10.0.0.{1,2} or *";
    pattern.map(Some).ok_or_else(|| mistake(text, format!("`{}`: {want}", text.value)))
}

fn permissions(named: &Option<Vec<Text>>, others: Option<&Text>) -> Result<Permissions, Mistake> {
    let one = |it: &Text| {
        let (name, word) = it.value.split_once('=').unwrap_or((&it.value, ""));
        let (name, permission) = (name.trim(), permission(it, word)?);
        // It may look like the name of a topic, and would deny nothing.
        if permission == Permission::Deny && !name.is_ascii() {
            return Err(mistake(it, format!("`{}`: no topic or group has such characters", name.escape_default())));
        }
        Ok((name.to_owned(), permission))
    };
    Ok(Permissions {
        named: named.iter().flatten().map(one).collect::<Result<_, _>>()?,
        others: others.map(|it| permission(it, &it.value)).transpose()?.unwrap_or_default(),
    })
}

fn permission(at: &Text, word: &str) -> Result<Permission, Mistake> {
    match word.trim() {
        "DENY" => Ok(Permission::Deny),
        "PUB" => Ok(Permission::Pub),
        "SUB" => Ok(Permission::Sub),
        "PUB|SUB" | "SUB|PUB" => Ok(Permission::PubSub),
        _ => Err(mistake(at, format!("`{}`: want DENY, PUB, SUB or PUB|SUB", at.value))),
    }
}
