//! TLS for the connections that a process accepts and opens, configured by RocketMQ's `tls.*` keys.
//!
//! RocketMQ accepts settings that seem to check certificates but do not. Baton refuses them, because such a connection
//! is open to every peer.

mod authority;
mod client;
mod expiry;
mod files;
mod secret;
mod server;
mod settings;
pub(crate) mod transport;

pub use authority::{Authority, certificate_pem};
pub use client::ClientTls;
pub use expiry::{EXPIRY_KEY, expiry_warning, first_expiry, with_expiry};
pub use secret::{SecretTls, is_not_offered};
pub(crate) use server::Grpc;
pub use server::ServerTls;
pub use settings::{ClientAuth, Mode, Settings};

pub use tokio_rustls::TlsStream;

use crate::access::Secret;
use crate::remoting::{ClientOptions, Signing};
use std::sync::Arc;
use tokio_rustls::rustls;

/// A setting that cannot be used, with the cure. Found at the start, before the process listens.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsError {
    #[error("`{key}={path}`: {why}")]
    File { key: &'static str, path: String, why: String },
    #[error("`{key}` is missing: {why}")]
    Missing { key: &'static str, why: &'static str },
    #[error("{0}")]
    Refused(String),
}

impl From<rustls::Error> for TlsError {
    fn from(error: rustls::Error) -> TlsError {
        // rustls has no variant of its own for this.
        TlsError::Refused(match error.to_string() {
            why if why.contains("UnsupportedCertVersion") => {
                "TLS: a certificate has X.509 version 1: issue it again as version 3 (docs/SECURITY.md)".to_owned()
            }
            why => format!("TLS: {why}"),
        })
    }
}

/// The TLS settings of a process, ready for use.
#[derive(Clone, Debug, Default)]
pub struct Tls {
    /// `None`: the listener closes connections that begin with TLS.
    pub server: Option<Arc<ServerTls>>,
    /// `None`: the process connects without certificates.
    pub client: Option<ClientTls>,
    /// `None` without a secret.
    pub secret: Option<SecretTls>,
}

impl Tls {
    /// Reads every file that the settings name. Fails if one cannot be used, or if settings contradict each other.
    pub fn new(settings: &Settings) -> Result<Tls, TlsError> {
        let settings = settings.with_file()?;
        Ok(Tls { server: ServerTls::new(&settings)?.map(Arc::new), client: ClientTls::new(&settings)?, secret: None })
    }

    /// With a secret the process encrypts its connections to servers that have it too, and theirs to it.
    pub fn with_secret(self, secret: Option<Secret>) -> Result<Tls, TlsError> {
        let secret = secret.map(SecretTls::new).transpose()?;
        if let Some((server, secret)) = self.server.as_ref().zip(secret.clone()) {
            server.admit_peers(secret);
        }
        Ok(Tls { secret, ..self })
    }

    /// For the process's own requests to other servers.
    pub fn client_options(&self, signing: Signing) -> ClientOptions {
        ClientOptions { secret: self.secret.clone(), signing, tls: self.client.clone(), ..ClientOptions::default() }
    }
}

/// Reads the certificates of authorities from a PEM file. An error names `key` as the setting with this path.
pub fn authorities(key: &'static str, path: &str) -> Result<rustls::RootCertStore, TlsError> {
    files::ConfiguredFile { key, path }.roots()
}

#[expect(deprecated, reason = "ring lacks post-quantum key exchange, as LIMITS says; Cargo.toml says why it is used")]
pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

#[cfg(test)]
mod tests;
