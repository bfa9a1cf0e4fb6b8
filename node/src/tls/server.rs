//! TLS for the connections that a process accepts: which certificate it shows, and which clients it lets in.

use super::files::{ConfiguredFile, Identity, identity};
use super::transport::{Transport, transport};
use super::{ClientAuth, Mode, SecretTls, Settings, TlsError, provider};
use crate::socket::Rewound;
use arc_swap::ArcSwapOption;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::server::WebPkiClientVerifier;
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::{self, ServerConfig};
use tokio_rustls::{LazyConfigAcceptor, TlsStream};
use tracing::{info, warn};

/// How often the files are checked for a renewed certificate.
const LOOK_EVERY: Duration = Duration::from_secs(2);
/// How often a server issues its certificate anew, if it has the authority.
const ISSUE_EVERY: Duration = Duration::from_secs(24 * 3600);

/// A listener's certificate, read again when its files change.
#[derive(Debug)]
pub struct ServerTls {
    settings: Settings,
    /// `None`: plain text only.
    config: ArcSwapOption<ServerConfig>,
    /// For gRPC clients while there is no certificate.
    self_signed: OnceLock<Option<Arc<ServerConfig>>>,
    peers: OnceLock<SecretTls>,
}

/// Whether a port serves the gRPC calls of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grpc {
    NotServed,
    /// A client that offers both versions of HTTP is taken for a browser, and gets HTTP/1.
    Served,
    /// Such a client is taken for a proxy, and gets HTTP/2.
    Preferred,
}

impl ServerTls {
    /// `None` if TLS is disabled.
    pub(super) fn new(settings: &Settings) -> Result<Option<ServerTls>, TlsError> {
        if settings.need_client_auth == ClientAuth::Require && settings.server_mode != Mode::Enforcing {
            let why = "clients in plain text would need no certificate. While they have to be served, set \
                       `tls.server.need.client.auth` to `optional` instead of `require`";
            return Err(TlsError::Missing { key: "tls.server.mode=enforcing", why });
        }
        if settings.server_mode == Mode::Disabled {
            return Ok(None);
        }
        let config = config(settings)?;
        if config.is_none() && settings.server_mode == Mode::Enforcing {
            let why = "`tls.server.mode=enforcing` needs a certificate and its key";
            return Err(TlsError::Missing { key: "tls.server.certPath", why });
        }
        if config.is_some() && settings.server_cert.is_empty() && settings.authority.is_empty() {
            warn!("`tls.test.mode.enable=true`: serving a certificate that nobody can check");
        }
        Ok(Some(ServerTls {
            settings: settings.clone(),
            config: ArcSwapOption::new(config),
            self_signed: OnceLock::new(),
            peers: OnceLock::new(),
        }))
    }

    /// Also serves clients that ask for [`SecretTls`]. The secret takes the place of a client's certificate.
    pub(super) fn admit_peers(&self, tls: SecretTls) {
        self.peers.get_or_init(|| tls);
    }

    /// The [retirement](crate::access::Secret::retirement) of the secret that peers may prove.
    pub(crate) fn retirement(&self) -> Option<tokio_util::sync::CancellationToken> {
        self.peers.get()?.secret.retirement()
    }

    pub(crate) fn admits_plain(&self) -> bool {
        self.settings.server_mode != Mode::Enforcing
    }

    /// Does the TLS handshake. The caller sets the deadline. Without a certificate it fails, unless the port
    /// serves gRPC and the client asks for that.
    pub(crate) async fn accept(&self, stream: Rewound<TcpStream>, grpc: Grpc) -> io::Result<TlsStream<Transport>> {
        let for_port = |mut config: Arc<ServerConfig>| {
            if grpc == Grpc::Preferred {
                Arc::make_mut(&mut config).alpn_protocols.reverse();
            }
            config
        };
        let missing = || io::Error::other("TLS without `tls.server.certPath` and `tls.server.keyPath`");
        let configured = self.config.load_full();
        if configured.is_none() && grpc == Grpc::NotServed && self.peers.get().is_none() {
            return Err(missing());
        }
        let begun = LazyConfigAcceptor::new(Default::default(), transport(stream)).await;
        let begun = begun.map_err(|error| if configured.is_some() { error } else { missing() })?;
        if SecretTls::is_wanted(&begun.client_hello()) {
            let refused = || io::Error::other("the peer has a shared secret, and this server has none");
            return self.peers.get().ok_or_else(refused)?.go_on(begun).await;
        }
        if let Some(config) = configured {
            return Ok(TlsStream::Server(begun.into_stream(for_port(config)).await?));
        }
        let wants_grpc = begun.client_hello().alpn().is_some_and(|mut offered| offered.any(|it| it == b"h2"));
        let wants_grpc = wants_grpc && grpc != Grpc::NotServed;
        let make = || config(&Settings { test_mode: true, ..self.settings.clone() }).ok().flatten();
        let config = wants_grpc.then(|| self.self_signed.get_or_init(make).clone()).flatten().ok_or_else(missing)?;
        Ok(TlsStream::Server(begun.into_stream(for_port(config)).await?))
    }

    /// Uses renewed files for new connections. Never returns. Certificate and key are replaced one after the other, and
    /// until they fit each other again the old pair is served.
    pub(crate) async fn follow_files(&self) {
        let (mut served, mut since) = (self.stamps(), SystemTime::now());
        let mut failing = false;
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            let stamps = self.stamps();
            // Certificates go by the wall clock, which may also have been set back.
            let is_due = !self.settings.authority.is_empty() && !since.elapsed().is_ok_and(|age| age < ISSUE_EVERY);
            if stamps == served && !is_due {
                continue;
            }
            match config(&self.settings) {
                Ok(config) => {
                    self.config.store(config);
                    info!(path = self.settings.server_cert, "serving the renewed certificate");
                    (served, since, failing) = (stamps, SystemTime::now(), false);
                }
                Err(why) if !failing => {
                    warn!(%why, "the renewed certificate cannot be served yet; the old one still is");
                    failing = true;
                }
                Err(_) => {}
            }
        }
    }

    fn stamps(&self) -> [Option<SystemTime>; 4] {
        let it = &self.settings;
        [certificate(it), private_key(it), authority(it), trust(it)].map(ConfiguredFile::changed_at)
    }
}

fn certificate(settings: &Settings) -> ConfiguredFile<'_> {
    ConfiguredFile { key: "tls.server.certPath", path: &settings.server_cert }
}

fn private_key(settings: &Settings) -> ConfiguredFile<'_> {
    ConfiguredFile { key: "tls.server.keyPath", path: &settings.server_key }
}

fn authority(settings: &Settings) -> ConfiguredFile<'_> {
    ConfiguredFile { key: "tls.server.authorityPath", path: &settings.authority }
}

fn trust(settings: &Settings) -> ConfiguredFile<'_> {
    ConfiguredFile { key: "tls.server.trustCertPath", path: &settings.server_trust }
}

fn config(settings: &Settings) -> Result<Option<Arc<ServerConfig>>, TlsError> {
    let password = ConfiguredFile { key: "tls.server.keyPassword", path: &settings.server_key_password };
    let names: Vec<_> = crate::properties::list(&settings.names).map(str::to_owned).collect();
    if names.is_empty() != settings.authority.is_empty() {
        let key = if names.is_empty() { "tls.server.names" } else { authority(settings).key };
        return Err(TlsError::Missing { key, why: "a server issues its certificate from an authority, for names" });
    }
    let identity = match identity(certificate(settings), private_key(settings), password)? {
        Some(_) if !names.is_empty() => {
            return Err(TlsError::Refused(
                "`tls.server.authorityPath` replaces `tls.server.certPath`: remove one".into(),
            ));
        }
        Some(identity) => identity,
        None if !names.is_empty() => authority(settings).issued_identity(names)?,
        None if settings.test_mode => self_signed()?,
        None => return Ok(None),
    };
    let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    let builder = match client_verifier(settings)? {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_single_cert(identity.0, identity.1)?;
    // Browsers and gRPC clients negotiate the protocol. RocketMQ's clients do not. The first one that the client knows
    // is chosen. Only ports with gRPC serve HTTP/2, and the SDKs offer nothing else.
    config.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
    Ok(Some(Arc::new(config)))
}

/// The check of clients' certificates; `None` if clients show none. RocketMQ accepts every certificate unless
/// `authClient` is set, so requiring one without `authClient` is refused.
fn client_verifier(settings: &Settings) -> Result<Option<Arc<dyn ClientCertVerifier>>, TlsError> {
    match (settings.need_client_auth, settings.auth_client) {
        (ClientAuth::None, false) | (ClientAuth::Optional, false) => return Ok(None),
        (ClientAuth::None, true) => {
            let why = "`tls.server.authClient=true` checks nothing until this is `optional` or `require`";
            return Err(TlsError::Missing { key: "tls.server.need.client.auth", why });
        }
        (ClientAuth::Require, false) => {
            let why = "`tls.server.need.client.auth=require` without it would accept every certificate: set it to true";
            return Err(TlsError::Missing { key: "tls.server.authClient", why });
        }
        (ClientAuth::Optional | ClientAuth::Require, true) => {}
    }
    if settings.server_trust.is_empty() {
        let why = "`tls.server.authClient=true` needs the certificates that clients' ones must lead to";
        return Err(TlsError::Missing { key: "tls.server.trustCertPath", why });
    }
    let roots = Arc::new(trust(settings).roots()?);
    let builder = WebPkiClientVerifier::builder_with_provider(roots, provider());
    let builder =
        if settings.need_client_auth == ClientAuth::Optional { builder.allow_unauthenticated() } else { builder };
    builder.build().map(Some).map_err(|e| TlsError::Refused(format!("`tls.server.trustCertPath`: {e}")))
}

pub(super) fn self_signed() -> Result<Identity, TlsError> {
    let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned(), "127.0.0.1".to_owned()])?;
    let key = PrivateKeyDer::try_from(made.signing_key.serialize_der());
    let key = key.map_err(|e| rustls::Error::General(e.to_owned()))?;
    Ok((vec![made.cert.der().clone()], key))
}
