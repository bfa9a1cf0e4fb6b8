//! RocketMQ's TLS keys, as Baton's configuration files have them.

use super::TlsError;
use serde::{Deserialize, Serialize};
use std::path::Path;

/// What a listener does with a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mode {
    /// Plain text only.
    Disabled,
    /// Both; TLS only when there is a certificate.
    #[default]
    Permissive,
    /// TLS only.
    Enforcing,
}

/// What a listener wants to see of a client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClientAuth {
    #[default]
    None,
    Optional,
    Require,
}

/// To be flattened into a process's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    // # TLS
    /// `permissive` serves both TLS and plain text, `enforcing` only TLS. Without a certificate `permissive` serves
    /// plain text only.
    #[serde(rename = "tls.server.mode")]
    pub server_mode: Mode,
    /// The server's certificate chain, a PEM file. A renewed file is served within seconds. Default: none.
    #[serde(rename = "tls.server.certPath")]
    pub server_cert: String,
    /// The private key of that certificate, an unencrypted PEM file. Default: none.
    #[serde(rename = "tls.server.keyPath")]
    pub server_key: String,
    /// Instead of those two: a PEM file with an authority's certificate and its PKCS #8 key. The server then issues
    /// and renews its certificate itself. Default: none.
    #[serde(rename = "tls.server.authorityPath")]
    pub authority: String,
    /// The host names and addresses in that certificate, separated by `;`. Default: none.
    #[serde(rename = "tls.server.names")]
    pub names: String,
    /// The process connects to other servers with TLS and checks their certificates, even if it has the secret.
    #[serde(rename = "tls.enable")]
    pub enable: bool,
    /// The process trusts only servers whose certificate was issued by one in this PEM file. Default: the system's
    /// authorities.
    #[serde(rename = "tls.client.trustCertPath")]
    pub client_trust: String,
    /// The process checks servers' certificates even with `tls.test.mode.enable`. RocketMQ: checks none without it.
    #[serde(rename = "tls.client.authServer")]
    pub auth_server: bool,
    /// Whether clients must show a certificate. `require` needs `tls.server.authClient=true` and
    /// `tls.server.mode=enforcing`.
    #[serde(rename = "tls.server.need.client.auth")]
    pub need_client_auth: ClientAuth,
    /// Clients' certificates are checked against `tls.server.trustCertPath`.
    #[serde(rename = "tls.server.authClient")]
    pub auth_client: bool,
    /// Clients' certificates must have been issued by one in this PEM file. Default: none.
    #[serde(rename = "tls.server.trustCertPath")]
    pub server_trust: String,
    /// The certificate that this process shows to other servers, a PEM file. Default: none.
    #[serde(rename = "tls.client.certPath")]
    pub client_cert: String,
    /// The private key of that certificate, an unencrypted PEM file. Default: none.
    #[serde(rename = "tls.client.keyPath")]
    pub client_key: String,
    /// All TLS keys except `tls.server.mode` and `tls.enable` are read from this file instead. Default: none.
    #[serde(rename = "tls.config.file")]
    pub config_file: String,
    /// For trying out: the server makes a certificate when it starts, and clients accept any.
    #[serde(rename = "tls.test.mode.enable")]
    pub test_mode: bool,
    /// Must stay empty, because keys are read unencrypted. Default: none. RocketMQ: decrypts the key.
    #[serde(rename = "tls.server.keyPassword")]
    pub server_key_password: String,
    /// Must stay empty, because keys are read unencrypted. Default: none. RocketMQ: decrypts the key.
    #[serde(rename = "tls.client.keyPassword")]
    pub client_key_password: String,
}

impl Settings {
    /// These settings with those of `tls.config.file`. As in RocketMQ, that file sets neither `tls.server.mode` nor
    /// `tls.enable`.
    pub(super) fn with_file(&self) -> Result<Settings, TlsError> {
        if self.config_file.is_empty() {
            return Ok(self.clone());
        }
        let failed = |why: String| TlsError::File { key: "tls.config.file", path: self.config_file.clone(), why };
        let loaded = crate::properties::load::<Settings>(Some(Path::new(&self.config_file)));
        let loaded = loaded.map_err(|e| failed(e.to_string()))?;
        for unknown in &loaded.unknown {
            tracing::warn!("{}: unknown key `{}` is ignored", unknown.origin, unknown.key);
        }
        let asked = &loaded.config;
        if asked.server_mode == Mode::Enforcing && self.server_mode != Mode::Enforcing {
            return Err(failed("`tls.server.mode` has no effect there: write it beside `tls.config.file`".to_owned()));
        }
        if asked.enable && !self.enable {
            tracing::warn!("{}: `tls.enable` has no effect there: write it beside `tls.config.file`", self.config_file);
        }
        let own = |it: &Settings| Settings {
            server_mode: self.server_mode,
            enable: self.enable,
            config_file: self.config_file.clone(),
            ..it.clone()
        };
        if *self != own(&Settings::default()) {
            return Err(failed("other `tls` keys stand beside it: move them into that file".to_owned()));
        }
        Ok(own(&loaded.config))
    }
}
