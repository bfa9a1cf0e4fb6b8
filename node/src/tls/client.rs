//! TLS for the connections that a process opens: which servers it trusts, and which certificate it shows.

use super::files::{ConfiguredFile, identity};
use super::transport::transport;
use super::{SecretTls, Settings, TlsError, provider};
use crate::log_limiter::LogLimiter;
use crate::socket::{Rewound, Socket};
use bytes::BytesMut;
use parking_lot::Mutex;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;
use tokio::net::TcpStream;
use tokio_rustls::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use tokio_rustls::rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::{
    self, CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};
use tokio_rustls::{TlsConnector, TlsStream};
use tracing::warn;

/// Each new connection would log that renewed files do not fit each other yet.
static UNFIT: LogLimiter = LogLimiter::new();

/// How to open TLS connections. Cheap to clone. Renewed certificates count for the next connection.
#[derive(Clone, Debug)]
pub struct ClientTls(Proof);

/// How a server proves who it is.
#[derive(Clone, Debug)]
enum Proof {
    Certificate(Certificates),
    Secret(SecretTls),
}

#[derive(Clone, Debug)]
struct Certificates {
    settings: Arc<Settings>,
    /// The certificates in use, and when their files were changed.
    used: Arc<Mutex<(Stamps, Arc<ClientConfig>)>>,
}

type Stamps = [Option<SystemTime>; 3];

impl ClientTls {
    /// For a tool: uses the `tls.client` keys of a file, which may be a server's. Without a file it trusts the
    /// system's authorities. Fails if the file has mistakes, or names one that cannot be used.
    pub fn from_file(path: Option<&Path>) -> Result<Option<ClientTls>, TlsError> {
        let loaded = crate::properties::load::<Settings>(path).map_err(|it| TlsError::Refused(it.to_string()))?;
        ClientTls::new(&Settings { enable: true, ..loaded.config }.with_file()?)
    }

    /// For a tool: trusts the authorities in this PEM file.
    pub fn trusting(path: &Path) -> Result<Option<ClientTls>, TlsError> {
        ClientTls::new(&Settings { enable: true, client_trust: path.display().to_string(), ..Settings::default() })
    }

    /// For a tool that was told to accept any certificate.
    pub fn insecure() -> Result<Option<ClientTls>, TlsError> {
        ClientTls::new(&Settings { enable: true, test_mode: true, ..Settings::default() })
    }

    /// For requests that a server makes for others: it trusts the same servers, and shows no certificate. `None` if
    /// it neither connects with TLS nor demands it.
    pub fn anonymous(settings: &Settings) -> Result<Option<ClientTls>, TlsError> {
        let enable = settings.enable || settings.server_mode == super::Mode::Enforcing;
        let Settings { client_trust, test_mode, auth_server, .. } = settings.with_file()?;
        ClientTls::new(&Settings { enable, client_trust, test_mode, auth_server, ..Settings::default() })
    }

    /// False if every server's certificate is accepted.
    pub fn checks_servers(&self) -> bool {
        match &self.0 {
            Proof::Certificate(certificates) => !accepts_any(&certificates.settings),
            Proof::Secret(_) => true,
        }
    }

    /// `None` unless `tls.enable` is set. Fails if a file cannot be used or is missing.
    pub fn new(settings: &Settings) -> Result<Option<ClientTls>, TlsError> {
        if !settings.enable {
            return Ok(None);
        }
        let used = (stamps(settings), config(settings)?);
        let certificates = Certificates { settings: Arc::new(settings.clone()), used: Arc::new(Mutex::new(used)) };
        Ok(Some(ClientTls(Proof::Certificate(certificates))))
    }

    /// Does the TLS handshake. If certificates are checked, the server's must name the host of `address`.
    pub async fn connect(&self, stream: TcpStream, address: &str) -> io::Result<Socket> {
        let stream = transport(Rewound { input: BytesMut::new(), stream });
        let stream = match &self.0 {
            Proof::Certificate(certificates) => {
                let host = address.rsplit_once(':').map_or(address, |it| it.0).trim_matches(['[', ']']);
                let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
                TlsStream::Client(
                    TlsConnector::from(certificates.config()).connect(name, stream).await.map_err(with_cure)?,
                )
            }
            Proof::Secret(tls) => Box::pin(tls.connect(stream)).await?,
        };
        Ok(Socket::Tls(Box::new(stream)))
    }
}

impl From<SecretTls> for ClientTls {
    fn from(tls: SecretTls) -> ClientTls {
        ClientTls(Proof::Secret(tls))
    }
}

impl Certificates {
    /// The certificates for a new connection. Certificate and key are replaced one after the other, and until they fit
    /// each other again the old pair is used.
    fn config(&self) -> Arc<ClientConfig> {
        let (mut used, stamps) = (self.used.lock(), stamps(&self.settings));
        if stamps != used.0 {
            match config(&self.settings) {
                Ok(config) => *used = (stamps, config),
                Err(why) => {
                    UNFIT.log(|_| warn!(%why, "the renewed certificate cannot be used yet; the old one still is"))
                }
            }
        }
        Arc::clone(&used.1)
    }
}

fn certificate(settings: &Settings) -> ConfiguredFile<'_> {
    ConfiguredFile { key: "tls.client.certPath", path: &settings.client_cert }
}

fn private_key(settings: &Settings) -> ConfiguredFile<'_> {
    ConfiguredFile { key: "tls.client.keyPath", path: &settings.client_key }
}

fn trust(settings: &Settings) -> ConfiguredFile<'_> {
    ConfiguredFile { key: "tls.client.trustCertPath", path: &settings.client_trust }
}

fn stamps(settings: &Settings) -> Stamps {
    [certificate(settings), private_key(settings), trust(settings)].map(ConfiguredFile::changed_at)
}

fn accepts_any(settings: &Settings) -> bool {
    settings.test_mode && !settings.auth_server && settings.client_trust.is_empty()
}

fn with_cure(error: io::Error) -> io::Error {
    let Some(rustls::Error::InvalidCertificate(why)) = error.get_ref().and_then(|it| it.downcast_ref()) else {
        return error;
    };
    let cure = "name its authority in `tls.client.trustCertPath`, or in the profile's `trustCertPath`";
    match why {
        CertificateError::UnknownIssuer | CertificateError::Other(_) => io::Error::other(format!("{error}: {cure}")),
        _ => error,
    }
}

fn config(settings: &Settings) -> Result<Arc<ClientConfig>, TlsError> {
    let trust = trust(settings);
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    let builder = match trust.path {
        _ if accepts_any(settings) => {
            builder.dangerous().with_custom_certificate_verifier(Arc::new(AcceptAnyCertificate(provider())))
        }
        "" => {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
            builder.with_root_certificates(roots)
        }
        _ => builder.with_root_certificates(trust.roots()?),
    };
    let password = ConfiguredFile { key: "tls.client.keyPassword", path: &settings.client_key_password };
    let config = match identity(certificate(settings), private_key(settings), password)? {
        Some((chain, key)) => builder.with_client_auth_cert(chain, key)?,
        None => builder.with_no_client_auth(),
    };
    Ok(Arc::new(config))
}

/// Accepts every certificate. Signatures are still checked, so the peer has the key that belongs to its certificate.
#[derive(Debug)]
pub(super) struct AcceptAnyCertificate(pub Arc<CryptoProvider>);

impl ServerCertVerifier for AcceptAnyCertificate {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, cert, signed, &self.0.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, cert, signed, &self.0.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.signature_verification_algorithms.supported_schemes()
    }
}
