//! Connects controllers with each other, by TLS and the shared secret of the group.
//!
//! A controller that opens a stream signs a challenge of the receiver. The signature is valid for one stream to one
//! controller at one address. The challenge comes with the refusal of an unsigned call. Messages on the stream are not
//! signed, so only TLS protects them on their way.

mod challenges;

use challenges::Challenges;
use node::access::{Secret, check_destination};
use node::listener::LocalAddress;
use node::remoting::ClientOptions;
use node::tls::{ClientTls, is_not_offered};
use proto::raft_transport::JoinRequest;
use proto::raft_transport::raft_transport_client::RaftTransportClient;
use proto::signature::{self, SignaturePurpose};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
const KEY_FIELD: &str = "baton-access-key";
const CHALLENGE_FIELD: &str = "baton-challenge";
/// The Raft id of the controller that the caller wants to reach, or [`ANY`] in a request to join.
const RECEIVER_FIELD: &str = "baton-receiver";
const DIALLED_FIELD: &str = "baton-dialled";
const REACHED_FIELD: &str = "baton-reached";
const SIGNATURE_FIELD: &str = "baton-signature-bin";

/// The value of [`RECEIVER_FIELD`] that fits every controller.
pub(super) const ANY: u64 = 0;

pub(super) type Client = RaftTransportClient<InterceptedService<Channel, SigningInterceptor>>;

/// What one controller needs to connect to the others.
#[derive(Clone, Default)]
pub struct PeerConnector {
    /// The name of the group, which is part of each signature.
    pub group: String,
    /// How this controller encrypts, and with which secret it signs if the other one wants a signature.
    pub options: ClientOptions,
    /// The secret with which the others must sign. `None`: a controller is let in if it names the group.
    pub wanted: Option<Secret>,
    /// Addresses under which the others reach this controller, besides the one that a connection arrives at.
    pub names: Vec<String>,
}

impl PeerConnector {
    /// Opens a client for one call to the controller with the Raft id `receiver`, or to [`ANY`].
    pub(super) async fn open(&self, address: &str, receiver: u64) -> anyhow::Result<Client> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(Duration::from_secs(1))
            .keep_alive_timeout(Duration::from_secs(2))
            .keep_alive_while_idle(true);
        let reached = Arc::new(OnceLock::new());
        let connector = {
            let (options, address, reached) = (self.options.clone(), address.to_owned(), reached.clone());
            tower::service_fn(move |_| connect(options.clone(), address.clone(), reached.clone()))
        };
        let channel = endpoint.connect_with_connector(connector).await?;
        let challenge = match self.options.secret {
            None => None,
            Some(_) => tokio::time::timeout(CONNECT_TIMEOUT, ask_challenge(channel.clone())).await?,
        };
        let to =
            Destination { receiver, dialled: address.to_owned(), reached: reached.get().cloned().unwrap_or_default() };
        let signed = challenge.and_then(|it| self.sign(it, to));
        Ok(RaftTransportClient::with_interceptor(channel, SigningInterceptor(signed.map(Arc::new))))
    }

    fn sign(&self, challenge: String, to: Destination) -> Option<Signed> {
        let (access_key, secret) = self.options.secret.as_ref()?.secret.credentials();
        let call = Signed { access_key, challenge, to, signature: Vec::new() };
        let signature = call.with_parts(&self.group, |it| signature::sign(&secret, SignaturePurpose::Raft, it));
        Some(Signed { signature: signature.to_vec(), ..call })
    }

    fn is_good(&self, secret: &str, signed: &Signed) -> bool {
        signed.with_parts(&self.group, |it| signature::verify(secret, SignaturePurpose::Raft, it, &signed.signature))
    }
}

/// Makes a call without a signature, whose refusal has a challenge. `None` if the controller wants no signature. It
/// then refuses the call because the group has no name.
async fn ask_challenge(channel: Channel) -> Option<String> {
    let refusal = RaftTransportClient::new(channel).join(JoinRequest::default()).await.err()?;
    refusal.metadata().get(CHALLENGE_FIELD)?.to_str().ok().map(str::to_owned)
}

async fn connect(
    options: ClientOptions,
    address: String,
    reached: Arc<OnceLock<String>>,
) -> std::io::Result<hyper_util::rt::TokioIo<node::socket::Socket>> {
    let dial = async || {
        let stream = node::resolver::connect(&address).await?;
        stream.set_nodelay(true)?;
        stream.peer_addr().map(|peer| (stream, peer))
    };
    let (stream, mut peer) = dial().await?;
    let socket = match options.tls.clone().or_else(|| options.secret.clone().map(ClientTls::from)) {
        None => stream.into(),
        Some(tls) => match tls.connect(stream, &address).await {
            Err(error) if options.tls.is_none() && is_not_offered(&error) => {
                // A remoting connection opens in plain text only if the other controller really has no TLS.
                node::remoting::Client::new(options).connection(&address).await.map_err(std::io::Error::other)?;
                let plain;
                (plain, peer) = dial().await?;
                plain.into()
            }
            socket => socket?,
        },
    };
    // A channel connects again by itself, perhaps to another host. That one must not get the signature.
    reached.set(node::remoting::canonical(peer)).map_err(|_| std::io::ErrorKind::ConnectionReset)?;
    Ok(hyper_util::rt::TokioIo::new(socket))
}

/// For whom a call is meant.
#[derive(Clone, Debug)]
struct Destination {
    receiver: u64,
    /// The address as it is configured, and the IP address and port to which it has led.
    dialled: String,
    reached: String,
}

/// The signature that a call carries.
#[derive(Clone, Debug)]
struct Signed {
    access_key: String,
    challenge: String,
    to: Destination,
    signature: Vec<u8>,
}

impl Signed {
    fn with_parts<T>(&self, group: &str, make: impl FnOnce(&[&[u8]]) -> T) -> T {
        let Destination { receiver, dialled, reached } = &self.to;
        make(&[group, &self.access_key, &self.challenge, &receiver.to_string(), dialled, reached].map(str::as_bytes))
    }

    fn write(&self, out: &mut MetadataMap) -> Result<(), Status> {
        let text = |it: &str| MetadataValue::try_from(it).map_err(|e| Status::internal(e.to_string()));
        out.insert(KEY_FIELD, text(&self.access_key)?);
        out.insert(CHALLENGE_FIELD, text(&self.challenge)?);
        out.insert(RECEIVER_FIELD, self.to.receiver.into());
        out.insert(DIALLED_FIELD, text(&self.to.dialled)?);
        out.insert(REACHED_FIELD, text(&self.to.reached)?);
        out.insert_bin(SIGNATURE_FIELD, MetadataValue::from_bytes(&self.signature));
        Ok(())
    }

    fn read(from: &MetadataMap) -> Option<Signed> {
        let text = |name| from.get(name).and_then(|it| it.to_str().ok()).map(str::to_owned);
        Some(Signed {
            access_key: text(KEY_FIELD)?,
            challenge: text(CHALLENGE_FIELD)?,
            to: Destination {
                receiver: text(RECEIVER_FIELD)?.parse().ok()?,
                dialled: text(DIALLED_FIELD)?,
                reached: text(REACHED_FIELD)?,
            },
            signature: from.get_bin(SIGNATURE_FIELD)?.to_bytes().ok()?.to_vec(),
        })
    }
}

/// Adds a signature to the one call for which it is valid.
#[derive(Clone)]
pub(super) struct SigningInterceptor(Option<Arc<Signed>>);

impl Interceptor for SigningInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(signed) = &self.0 {
            signed.write(request.metadata_mut())?;
        }
        Ok(request)
    }
}

/// Refuses calls without a valid signature.
#[derive(Clone)]
pub(crate) struct VerifyingInterceptor {
    connector: PeerConnector,
    challenges: Arc<Challenges>,
}

/// The Raft id for which a request was signed. [`check_receiver`] compares it with this controller's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct MeantFor(u64);

/// The [`Secret::retirement`] of the secret with which a request was signed.
#[derive(Clone, Default)]
pub(super) struct Retirement(pub CancellationToken);

impl VerifyingInterceptor {
    pub(super) fn new(connector: PeerConnector) -> VerifyingInterceptor {
        VerifyingInterceptor { connector, challenges: Arc::default() }
    }

    fn check(&self, request: &mut Request<()>) -> Result<(), String> {
        const CURE: &str = "the shared secret and its name must be the same on all controllers";
        let Some(secret) = &self.connector.wanted else { return Ok(()) };
        let retirement = secret.retirement();
        let signed = Signed::read(request.metadata()).ok_or_else(|| format!("it is not signed: {CURE}"))?;
        if signed.access_key != secret.access_key
            || !secret.keys().accepted().any(|it| self.connector.is_good(it, &signed))
        {
            return Err(format!("its signature does not fit this group's secret: {CURE}"));
        }
        if !self.challenges.take(&signed.challenge, node::clock::monotonic_ms()) {
            return Err("its challenge is old, was used before or is not of this controller".to_owned());
        }
        let LocalAddress(here) = request.extensions().get().ok_or("it has not come through a listener")?;
        check_destination(&signed.to.dialled, &signed.to.reached, *here, &self.connector.names)?;
        request.extensions_mut().insert(MeantFor(signed.to.receiver));
        request.extensions_mut().insert(Retirement(retirement.unwrap_or_default()));
        Ok(())
    }
}

impl Interceptor for VerifyingInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let Err(why) = self.check(&mut request) else { return Ok(request) };
        tracing::debug!(why, "refused a controller");
        let mut metadata = MetadataMap::new();
        let challenge = self.challenges.make(node::clock::monotonic_ms());
        if let Ok(challenge) = MetadataValue::try_from(challenge) {
            metadata.insert(CHALLENGE_FIELD, challenge);
        }
        Err(Status::with_metadata(tonic::Code::PermissionDenied, why, metadata))
    }
}

/// Refuses a stream that was signed for another controller. [`VerifyingInterceptor`] has checked the signature itself.
pub(super) fn check_receiver<T>(request: &Request<T>, own: u64) -> Result<(), Status> {
    match request.extensions().get::<MeantFor>() {
        Some(MeantFor(other)) if *other != own => {
            Err(Status::permission_denied(format!("signed for controller {other}, but this is {own}")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests;
