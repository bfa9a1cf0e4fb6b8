//! TLS between processes that know the shared secret. It needs no certificate authority.
//!
//! ```text
//! client ◀─▶ server   TLS 1.3 with the protocol `baton-replica`, and a certificate that nobody checks
//! client  ─▶ server   HMAC-SHA256(secret; client's label, exported key)
//! client ◀─  server   HMAC-SHA256(secret; server's label, exported key)
//! ```
//! The exported key (RFC 9266) is another one for each TLS session. A relay that ends TLS in the middle has two
//! sessions, so neither signature fits the other side. The client signs first, so strangers get nothing to try secrets
//! on.

use super::client::AcceptAnyCertificate;
use super::server::self_signed;
use super::{TlsError, provider};
use crate::access::Secret;
use proto::signature::{self, SIGNATURE_SIZE, SignaturePurpose};
use std::io;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::server::ClientHello;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{ClientConfig, CommonState, ConnectionCommon, ServerConfig};
use tokio_rustls::{LazyConfigAcceptor, StartHandshake, TlsConnector, TlsStream};

const PROTOCOL: &[u8] = b"baton-replica";
const EXPORTER_LABEL: &[u8] = b"EXPORTER-Channel-Binding";
const REFUSED: &str = "the peer has another shared secret, or something between the two ends TLS";

/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct SecretTls {
    pub secret: Secret,
    client: Arc<ClientConfig>,
    server: Arc<ServerConfig>,
}

impl SecretTls {
    pub fn new(secret: Secret) -> Result<SecretTls, TlsError> {
        let client = ClientConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
        let any_certificate = Arc::new(AcceptAnyCertificate(provider()));
        let mut client = client.dangerous().with_custom_certificate_verifier(any_certificate).with_no_client_auth();
        client.alpn_protocols = vec![PROTOCOL.to_vec()];
        client.resumption = Resumption::disabled();
        let (chain, key) = self_signed()?;
        let server = ServerConfig::builder_with_provider(provider()).with_protocol_versions(&[&TLS13])?;
        let mut server = server.with_no_client_auth().with_single_cert(chain, key)?;
        server.alpn_protocols = vec![PROTOCOL.to_vec()];
        server.send_tls13_tickets = 0;
        Ok(SecretTls { secret, client: Arc::new(client), server: Arc::new(server) })
    }

    /// Fails unless the server proves that it knows the secret. The caller sets the deadline. See also
    /// [`is_not_offered`].
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> io::Result<TlsStream<S>> {
        let name = ServerName::try_from("localhost").map_err(io::Error::other)?;
        let mut stream = TlsConnector::from(self.client.clone()).connect(name, stream).await.map_err(not_offered)?;
        if !SecretTls::is_used(stream.get_ref().1) {
            return Err(not_offered("it has chosen another protocol"));
        }
        let key = exported_key(stream.get_ref().1)?;
        let secret = &self.secret.keys().current;
        stream.write_all(&signature::sign(secret, SignaturePurpose::TlsClient, &[&key])).await?;
        stream.flush().await?;
        let mut given = [0; SIGNATURE_SIZE];
        let is_read = stream.read_exact(&mut given).await.is_ok();
        if !is_read || !signature::verify(secret, SignaturePurpose::TlsServer, &[&key], &given) {
            return Err(io::Error::other(REFUSED));
        }
        Ok(stream.into())
    }

    /// Fails unless the client proves that it knows the secret. The caller sets the deadline.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(&self, stream: S) -> io::Result<TlsStream<S>> {
        self.go_on(LazyConfigAcceptor::new(Default::default(), stream).await?).await
    }

    /// Once the connection is open, this shows that the peer has proved the secret.
    pub(crate) fn is_used(session: &CommonState) -> bool {
        session.alpn_protocol() == Some(PROTOCOL)
    }

    pub(super) fn is_wanted(hello: &ClientHello<'_>) -> bool {
        hello.alpn().is_some_and(|mut offered| offered.any(|protocol| protocol == PROTOCOL))
    }

    /// Like [`SecretTls::accept`], once the client's first message is read.
    pub(super) async fn go_on<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        begun: StartHandshake<S>,
    ) -> io::Result<TlsStream<S>> {
        let mut stream = begun.into_stream(self.server.clone()).await?;
        let key = exported_key(stream.get_ref().1)?;
        let mut given = [0; SIGNATURE_SIZE];
        stream.read_exact(&mut given).await?;
        let fits = |secret: &&str| signature::verify(secret, SignaturePurpose::TlsClient, &[&key], &given);
        let keys = self.secret.keys();
        let secret = keys.accepted().find(fits).ok_or_else(|| io::Error::other(REFUSED))?;
        stream.write_all(&signature::sign(secret, SignaturePurpose::TlsServer, &[&key])).await?;
        stream.flush().await?;
        Ok(stream.into())
    }
}

fn not_offered(why: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, format!("the peer offers no TLS with the shared secret ({why})"))
}

/// Whether [`SecretTls::connect`] has failed as it does at RocketMQ's servers, and at those without a secret.
pub fn is_not_offered(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::Unsupported
}

fn exported_key<Side>(session: &ConnectionCommon<Side>) -> io::Result<[u8; 32]> {
    session.export_keying_material([0; 32], EXPORTER_LABEL, None).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::{JavaSignature, Keys, OtherKey};
    use tokio::io::duplex;
    use tokio_rustls::TlsAcceptor;

    fn with(secret: &str, other: Option<&str>) -> SecretTls {
        let keys = Keys { other: other.map(|key| OtherKey::Next(key.to_owned())), ..Keys::only(secret) };
        SecretTls::new(Secret::fixed("baton", keys, JavaSignature::Refused)).unwrap()
    }

    #[tokio::test]
    async fn both_ends_have_to_know_the_secret() {
        let cases = [(with("one", None), true), (with("two", Some("one")), true), (with("two", None), false)];
        for (server, fits) in cases {
            let (near, far) = duplex(1 << 16);
            let client = with("one", None);
            let (connected, accepted) = tokio::join!(client.connect(near), server.accept(far));
            assert_eq!((connected.is_ok(), accepted.is_ok()), (fits, fits));
        }
    }

    #[tokio::test]
    async fn a_relay_that_ends_tls_and_passes_all_else_on_is_refused() {
        let (replica, relay) = (with("one", None), with("unknown", None));
        let ((client_side, relay_in), (relay_out, server_side)) = (duplex(1 << 16), duplex(1 << 16));
        let relaying = async {
            let mut from_client = TlsAcceptor::from(relay.server.clone()).accept(relay_in).await.unwrap();
            let name = ServerName::try_from("localhost").unwrap();
            let mut to_server = TlsConnector::from(relay.client.clone()).connect(name, relay_out).await.unwrap();
            let _ended = tokio::io::copy_bidirectional(&mut from_client, &mut to_server).await;
        };
        let (connected, accepted, ()) =
            tokio::join!(replica.connect(client_side), replica.accept(server_side), relaying);
        assert_eq!([connected.unwrap_err().to_string(), accepted.unwrap_err().to_string()], [REFUSED; 2]);
    }

    #[tokio::test]
    async fn a_server_that_returns_the_clients_signature_is_refused() {
        let (near, far) = duplex(1 << 16);
        let echoing = async {
            let stream = TlsAcceptor::from(with("unknown", None).server).accept(far).await.unwrap();
            let (mut reader, mut writer) = tokio::io::split(stream);
            let _ended = tokio::io::copy(&mut reader, &mut writer).await;
        };
        let client = with("one", None);
        assert_eq!(tokio::join!(client.connect(near), echoing).0.unwrap_err().to_string(), REFUSED);
    }
}
