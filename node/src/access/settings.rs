//! The keys about who gets in, the same in the files of all servers.

use super::keys::{Keys, OtherKey};
use super::secret::{JavaSignature, Secret};
use crate::properties::list;
use crate::remoting::Signing;
use proto::network::Network;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use std::fmt;

/// To be flattened into the configuration.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Settings {
    // # Who gets in
    /// Hosts at these addresses or networks, separated by `;`, are served like the process's own host. All others need
    /// the secret or a user (SECURITY.md). Default: none. RocketMQ: serves everybody, as `0.0.0.0/0` does.
    pub trusted_networks: String,
    /// A file with the cluster's secret. The process then demands it of servers and operators, is strict, and encrypts
    /// its connections to other servers. A change of the file is in force within seconds. Default: none.
    pub secret_file: String,
    /// Others reach this process at these addresses too, through a published port or a proxy. A request that was signed
    /// for any other address is refused. Default: none.
    pub published_addresses: String,
    // # A secret that RocketMQ's programs share
    /// The secret, instead of `secretFile`. It is also the password of a super user. Default: none.
    pub controller_secret_key: String,
    /// The name of the secret. Default: `operators`.
    pub controller_access_key: String,
    /// The process also accepts this secret, while one `controllerSecretKey` replaces another. Default: none.
    pub controller_other_secret_key: String,
    /// With `false` the process signs with its secret and demands none, while a running cluster gets one. Default:
    /// whether it has a secret.
    #[serde(deserialize_with = "optional_switch")]
    pub controller_acl_enable: Option<bool>,
    /// The process neither accepts nor makes RocketMQ's signature, which an attacker can repeat or change into other
    /// requests, and uses only servers that prove the secret. `secretFile` implies it.
    pub controller_acl_strict: bool,
}

impl Settings {
    /// What is wrong with these keys, in words that begin with the key.
    pub fn problems(&self) -> Vec<String> {
        let is_missing = self.demands_secret() && !self.has_secret();
        let missing = "`controllerSecretKey` is missing: `controllerAclEnable=true` needs it, or `secretFile`";
        let missing = is_missing.then(|| missing.to_owned());
        [self.trusted_networks().err(), self.secret().err(), missing].into_iter().flatten().collect()
    }

    pub fn trusted_networks(&self) -> Result<Vec<Network>, String> {
        crate::listener::networks("trustedNetworks", &self.trusted_networks)
    }

    pub fn has_secret(&self) -> bool {
        !self.secret_file.is_empty() || !self.controller_secret_key.is_empty()
    }

    /// Whether servers and operators have to sign.
    pub fn demands_secret(&self) -> bool {
        self.controller_acl_enable.unwrap_or(self.has_secret())
    }

    pub fn is_strict(&self) -> bool {
        self.controller_acl_strict || !self.secret_file.is_empty()
    }

    /// With the values that others imply, for peers and tools that read a server's settings.
    pub fn in_force(self) -> Settings {
        Settings { controller_acl_enable: Some(self.demands_secret()), controller_acl_strict: self.is_strict(), ..self }
    }

    /// The secret with which this process signs. An error begins with the key.
    pub fn secret(&self) -> Result<Option<Secret>, String> {
        let name = Some(self.controller_access_key.as_str()).filter(|it| !it.is_empty()).unwrap_or(Secret::USUAL_NAME);
        match (self.secret_file.as_str(), self.controller_secret_key.as_str()) {
            ("", "") => Ok(None),
            ("", key) => Ok(Some(self.fixed_secret(name, key))),
            (path, "") if self.controller_other_secret_key.is_empty() => {
                Secret::from_file(name, path.as_ref()).map(Some).map_err(|why| format!("`secretFile={path}`: {why}"))
            }
            _ => Err("`secretFile` replaces controllerSecretKey and controllerOtherSecretKey: remove these".to_owned()),
        }
    }

    /// A secret that stands in the configuration.
    pub fn fixed_secret(&self, name: &str, key: &str) -> Secret {
        let java = if self.is_strict() { JavaSignature::Refused } else { JavaSignature::Accepted };
        let other = Some(self.controller_other_secret_key.clone()).filter(|it| !it.is_empty());
        Secret::fixed(name, Keys { other: other.map(OtherKey::Next), ..Keys::only(key) }, java)
    }

    /// How this process signs.
    pub fn signing(&self) -> Signing {
        match (self.is_strict(), self.demands_secret()) {
            (false, _) => Signing::Challenge,
            (true, false) => Signing::ChallengeOnly,
            (true, true) => Signing::Mutual,
        }
    }

    /// The addresses in `publishedAddresses`.
    pub fn published(&self) -> impl Iterator<Item = String> + '_ {
        list(&self.published_addresses).map(str::to_owned)
    }
}

/// A flattened struct gets the value of a key without a default as text.
fn optional_switch<'de, D: Deserializer<'de>>(from: D) -> Result<Option<bool>, D::Error> {
    match Value::deserialize(from)? {
        Value::String(text) if !text.is_empty() => {
            text.to_ascii_lowercase().parse().map(Some).map_err(|_| D::Error::custom("true or false"))
        }
        other => Ok(other.as_bool()),
    }
}

/// Reads `innerClientAuthenticationCredentials`. An error does not quote it.
pub fn inner_credentials(text: &str) -> Result<Option<(String, String)>, String> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Written {
        access_key: String,
        secret_key: String,
    }
    match serde_json::from_str::<Written>(text) {
        _ if text.trim().is_empty() => Ok(None),
        Ok(it) if !it.access_key.is_empty() && !it.secret_key.is_empty() => Ok(Some((it.access_key, it.secret_key))),
        _ => Err(concat!(
            "`innerClientAuthenticationCredentials`: ",
            r#"want {"accessKey":"…","secretKey":"…"} with neither of them empty"#
        )
        .to_owned()),
    }
}

/// Leaves out the secret, because configurations end up in logs and in panics.
impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Access").field("enable", &self.demands_secret()).finish_non_exhaustive()
    }
}
