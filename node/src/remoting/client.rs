//! Sends requests to servers. Each address has one connection, on which many requests can wait for their answers. The
//! opaque of an answer names its request.

mod connection;
mod detached;
mod signer;
mod task;
mod window;

pub use connection::ClientConnection;
pub use detached::{Connect, Connector, DetachedEnd};

use super::pending::Pending;
use super::{Connection, OutputBudget};
use crate::proxy_header::ProxyHeader;
use crate::task::Task;
use crate::tls::{ClientTls, SecretTls};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use parking_lot::Mutex;
use proto::code::response;
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

#[derive(Clone, Debug)]
pub struct ClientOptions {
    pub connect_timeout: Duration,
    /// Access key and secret. If they are present, every request is signed.
    pub credentials: Option<(String, String)>,
    /// A server's shared secret, instead of `credentials`. Without `tls` it also encrypts, wherever the peer can.
    pub secret: Option<SecretTls>,
    pub signing: Signing,
    /// `None`: plain text, or the `secret`'s encryption.
    pub tls: Option<ClientTls>,
    /// The address of this host from which connections come. `None`: the system chooses.
    pub source: Option<IpAddr>,
    /// `None`: TCP. A simulation has its own connections.
    pub connector: Option<Connector>,
}

/// How requests are signed where there are credentials.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Signing {
    /// In RocketMQ's way ([`proto::acl`]). Its brokers with access control want this from clients.
    #[default]
    RocketMq,
    /// For one connection only ([`proto::signature`]), or in RocketMQ's way if the peer does not know that. Opening a
    /// connection takes one more round trip.
    Challenge,
    /// For one connection only. A peer that does not know that gets unsigned requests.
    ChallengeOnly,
    /// For one connection only, which fails unless the peer proves that it has the secret. Opening it takes two more
    /// round trips.
    Mutual,
    /// The peer has to prove the secret in the same way, and then gets unsigned requests.
    ProofOnly,
    /// Not at all.
    Unsigned,
}

impl Signing {
    fn needs_proof(self) -> bool {
        matches!(self, Signing::Mutual | Signing::ProofOnly)
    }
}

impl Default for ClientOptions {
    fn default() -> Self {
        ClientOptions {
            connect_timeout: Duration::from_secs(3),
            credentials: None,
            secret: None,
            signing: Signing::default(),
            tls: None,
            source: None,
            connector: None,
        }
    }
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum CallError {
    /// No process listens at the address: the kernel of that host refused the connection (S6).
    #[error("{address}: connection refused")]
    Refused { address: String },
    #[error("{address}: cannot connect: {why}")]
    Connect { address: String, why: String },
    /// The connection ended before the answer. It is unknown whether the request was executed.
    #[error("{address}: connection closed before the answer to request {code}")]
    Closed { address: String, code: i32 },
    #[error("{address}: no answer to request {code} within {timeout_ms} ms")]
    Timeout { address: String, code: i32, timeout_ms: u64 },
}

/// Handles a request that a server sends to this client. Gets the server's address, and returns the answer, if any.
pub type PeerHandler = Arc<dyn Fn(&str, Frame) -> Option<Frame> + Send + Sync>;

type Attempt = Shared<BoxFuture<'static, Result<Arc<ClientConnection>, CallError>>>;

/// A client for any number of servers. Clones are cheap and share the connections.
#[derive(Clone)]
pub struct Client {
    pool: Arc<Pool>,
}

struct Pool {
    options: ClientOptions,
    handler: Option<PeerHandler>,
    on_behalf: Option<OnBehalf>,
    slots: Mutex<BTreeMap<String, Slot>>,
    next_attempt: AtomicU64,
}

/// See [`Client::on_behalf_of`].
#[derive(Clone)]
struct OnBehalf {
    proxy_header: Option<ProxyHeader>,
    output: Arc<OutputBudget>,
}

enum Slot {
    /// The id tells this attempt from a later one for the same address.
    Connecting {
        id: u64,
        attempt: Attempt,
    },
    Open(Arc<ClientConnection>),
}

impl Client {
    pub fn new(options: ClientOptions) -> Client {
        Client { pool: Arc::new(Pool::new(options)) }
    }

    /// Lets `handler` answer the requests that servers send over the client's connections (39, 40, 220, …).
    pub fn with_handler(self, handler: PeerHandler) -> Client {
        Client { pool: Arc::new(Pool { handler: Some(handler), ..self.pool.without_connections() }) }
    }

    /// A client with the same options and its own connections. Its requests never wait behind requests of this client.
    pub fn with_own_connections(&self) -> Client {
        Client { pool: Arc::new(self.pool.without_connections()) }
    }

    /// As [`Client::with_own_connections`], which all use `tls`.
    pub fn with_tls(&self, tls: ClientTls) -> Client {
        let options = ClientOptions { tls: Some(tls), ..self.pool.options.clone() };
        Client { pool: Arc::new(Pool { options, ..self.pool.without_connections() }) }
    }

    /// For the requests of a proxy's `client`. A connection is not read while the bodies of earlier answers wait for
    /// that client, or its budget is used up. If `names_client`, it begins with a PROXY header.
    pub fn on_behalf_of(self, client: &Connection, names_client: bool) -> Client {
        let proxy_header = names_client.then_some(ProxyHeader { client: client.source, reached: client.local });
        let on_behalf = Some(OnBehalf { proxy_header, output: client.output.clone() });
        Client { pool: Arc::new(Pool { on_behalf, ..self.pool.without_connections() }) }
    }

    /// As [`Client::with_own_connections`], but without signatures. It passes on requests that other clients have made.
    pub fn unsigned(&self) -> Client {
        let signing = if self.pool.options.signing.needs_proof() { Signing::ProofOnly } else { Signing::Unsigned };
        let options = ClientOptions { signing, ..self.pool.options.clone() };
        Client { pool: Arc::new(Pool { options, ..self.pool.without_connections() }) }
    }

    /// Sends a request and waits for its answer. Connects first if necessary. `timeout` covers both.
    ///
    /// After a GO_AWAY later requests get a new connection. Earlier ones still get their answers on the old one.
    pub async fn call(&self, address: &str, request: Frame, timeout: Duration) -> Result<Frame, CallError> {
        if let Some(connection) = self.pool.open(address) {
            return connection.start(request, timeout).await.inspect(|it| self.pool.on_answer(&connection, it));
        }
        // The box keeps the future of every other call small.
        Box::pin(self.connect_and_call(address, request, timeout)).await
    }

    async fn connect_and_call(&self, address: &str, request: Frame, timeout: Duration) -> Result<Frame, CallError> {
        let code = request.code;
        let deadline = Instant::now() + timeout;
        let timed_out =
            |_| CallError::Timeout { address: address.to_owned(), code, timeout_ms: timeout.as_millis() as u64 };
        let connection = tokio::time::timeout_at(deadline, self.connection(address)).await.map_err(timed_out)??;
        let answer = connection.start(request, timeout);
        tokio::time::timeout_at(deadline, answer)
            .await
            .map_err(timed_out)?
            .inspect(|it| self.pool.on_answer(&connection, it))
    }

    /// Sends a one-way request, to which there is no answer. Connects first if necessary.
    pub async fn notify(&self, address: &str, request: Frame) -> Result<(), CallError> {
        self.connection(address).await?.notify(request)
    }

    /// The shared connection to `address`. If there is none, it is opened, and concurrent callers share the attempt.
    pub async fn connection(&self, address: &str) -> Result<Arc<ClientConnection>, CallError> {
        let attempt = match self.pool.open(address) {
            Some(connection) => return Ok(connection),
            None => Pool::attempt(&self.pool, address),
        };
        attempt.await
    }

    /// Closes the connection to `address`. Requests that wait for an answer on it fail with [`CallError::Closed`].
    pub fn close(&self, address: &str) {
        let slot = self.pool.slots.lock().remove(address);
        if let Some(Slot::Open(connection)) = slot {
            connection.close();
        }
    }
}

impl Pool {
    fn new(options: ClientOptions) -> Pool {
        Pool { options, handler: None, on_behalf: None, slots: Mutex::default(), next_attempt: AtomicU64::new(0) }
    }

    fn without_connections(&self) -> Pool {
        Pool { handler: self.handler.clone(), on_behalf: self.on_behalf.clone(), ..Pool::new(self.options.clone()) }
    }

    fn open(&self, address: &str) -> Option<Arc<ClientConnection>> {
        match self.slots.lock().get(address) {
            Some(Slot::Open(connection)) if !connection.is_closed() => Some(Arc::clone(connection)),
            _ => None,
        }
    }

    /// Forgets a connection whose server is stopping. The connection closes with its last call.
    fn on_answer(&self, connection: &Arc<ClientConnection>, answer: &Frame) {
        if answer.code == response::GO_AWAY {
            self.slots.lock().retain(|_, slot| !matches!(slot, Slot::Open(it) if Arc::ptr_eq(it, connection)));
        }
    }

    /// The connection attempt that is under way, or a new one. It runs as a task, so it goes on when its callers stop
    /// waiting.
    fn attempt(pool: &Arc<Pool>, address: &str) -> Attempt {
        let mut slots = pool.slots.lock();
        match slots.get(address) {
            Some(Slot::Connecting { attempt, .. }) => return attempt.clone(),
            Some(Slot::Open(open)) if !open.is_closed() => {
                let open = Arc::clone(open);
                return std::future::ready(Ok(open)).boxed().shared();
            }
            _ => {}
        }
        let id = pool.next_attempt.fetch_add(1, Ordering::Relaxed);
        let task: Task<_> = crate::task::spawn(Pool::connect(Arc::clone(pool), address.to_owned(), id));
        let owned = address.to_owned();
        let ended = move |joined: Result<_, crate::task::TaskError>| {
            joined.unwrap_or_else(|e| Err(CallError::Connect { address: owned, why: e.to_string() }))
        };
        let attempt = task.map(ended).boxed().shared();
        slots.insert(address.to_owned(), Slot::Connecting { id, attempt: attempt.clone() });
        attempt
    }

    async fn connect(pool: Arc<Pool>, address: String, id: u64) -> Result<Arc<ClientConnection>, CallError> {
        let opened = match &pool.options.connector {
            None => connection::connect(&address, &pool.options, pool.handler.clone(), pool.on_behalf.as_ref()).await,
            Some(connector) => connector.0.connect(&address).await,
        };
        let opened = opened.map(Arc::new);
        let mut slots = pool.slots.lock();
        let ours = matches!(slots.get(&address), Some(Slot::Connecting { id: current, .. }) if *current == id);
        match &opened {
            Ok(connection) if ours => {
                slots.insert(address, Slot::Open(Arc::clone(connection)));
            }
            Ok(connection) => connection.close(), // closed while it was being opened
            Err(_) if ours => {
                slots.remove(&address);
            }
            Err(_) => {}
        }
        opened
    }
}
