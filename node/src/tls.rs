//! TLS for the connections that a process accepts and opens, configured by RocketMQ's `tls.*` keys.
//!
//! RocketMQ accepts settings that seem to check certificates but do not. Baton refuses them, because such a connection
//! is open to every peer.

mod client;
mod files;
mod secret;
mod server;
mod settings;
pub(crate) mod transport;

pub use client::ClientTls;
pub use secret::SecretTls;
pub(crate) use server::Grpc;
pub use server::ServerTls;
pub use settings::{ClientAuth, Mode, Settings};

pub use tokio_rustls::TlsStream;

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
    /// `None`: the process connects in plain text.
    pub client: Option<ClientTls>,
}

impl Tls {
    /// Reads every file that the settings name. Fails if one cannot be used, or if settings contradict each other.
    pub fn new(settings: &Settings) -> Result<Tls, TlsError> {
        let settings = settings.with_file()?;
        Ok(Tls { server: ServerTls::new(&settings)?.map(Arc::new), client: ClientTls::new(&settings)? })
    }
}

/// Reads the certificates of authorities from a PEM file. An error names `key` as the setting with this path.
pub fn authorities(key: &'static str, path: &str) -> Result<rustls::RootCertStore, TlsError> {
    files::ConfiguredFile { key, path }.roots()
}

pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

#[cfg(test)]
mod tests;
