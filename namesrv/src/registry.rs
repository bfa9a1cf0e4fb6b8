//! Distributes requests. Questions are answered at once from a [snapshot](crate::published). Changes go, in order, to
//! the task that owns the tables. A timer makes that task look for silent brokers.

mod owner;

use crate::metrics::Metrics;
use crate::proxies::Proxies;
use crate::published::Published;
use crate::route::{Asker, ConnectionId, Known, Member, Registration, Round};
use crate::rpc::{Nameserver, Peer, Registering};
use crate::status::Status;
use arc_swap::ArcSwap;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use node::clock::monotonic_ms;
use node::log_limiter::LogLimiter;
use node::remoting::{Connection, Handler, Reply};
pub(crate) use owner::run;
use parking_lot::RwLock;
use proto::BrokerId;
use proto::body::PROXY_REPORT;
use proto::code::{request, response};
use proto::header::CheckReplicaRequest;
use proto::remoting::Frame;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tracing::warn;

/// Changes that may wait for the tables, as many as Java's default thread pool queues. Further ones are answered
/// SYSTEM_BUSY, and peers try again.
const QUEUE: usize = 10_000;
/// A registration of more bytes, or a compressed one, is decoded on another thread, one at a time. It takes up to a
/// second and thirty times its size in memory.
const LARGE: usize = 64 * 1024;
/// How long a broker may take to answer when another one claims its name.
const SIGN_OF_LIFE: Duration = Duration::from_secs(1);
/// The same for a replica that has left its SyncStateSet. One that is only slow registers again.
const QUICK_SIGN_OF_LIFE: Duration = Duration::from_millis(250);
/// After this many attempts the registration is refused, and the broker tries again later.
const ROUNDS: usize = 3;

/// Messages to the task that owns the tables.
pub(crate) enum Input {
    Change {
        request: Frame,
        reply: oneshot::Sender<Frame>,
    },
    Register {
        from: Arc<Connection>,
        registration: Box<Registration>,
        reply: oneshot::Sender<Outcome>,
    },
    Closed(ConnectionId),
    /// Removes a broker that does not answer although its connection is open.
    Forget(ConnectionId),
    /// Asks for the connection over which a replica has registered.
    ConnectionOf(CheckReplicaRequest, oneshot::Sender<Option<Arc<Connection>>>),
    Known(oneshot::Sender<Known>),
    Reconcile(Round, Vec<Peer>),
}

/// The result of a registration, and the connection of the broker that holds the name.
type Outcome = (Registering, Option<Arc<Connection>>);

/// The side of the connections. It sends changes to the task that owns the tables.
#[derive(Clone)]
pub(crate) struct Registry {
    owner: mpsc::Sender<Input>,
    published: Arc<ArcSwap<Published>>,
    metrics: Arc<Metrics>,
    decoders: Arc<Semaphore>,
    proxies: Arc<RwLock<Proxies>>,
}

/// The side of the task that owns the tables. It receives what a [`Registry`] sends.
pub(crate) struct Inbox {
    inputs: mpsc::Receiver<Input>,
    published: Arc<ArcSwap<Published>>,
}

pub(crate) fn channel(nameserver: Nameserver) -> (Registry, Inbox) {
    let (owner, inputs) = mpsc::channel(QUEUE);
    let published = Arc::new(ArcSwap::from_pointee(Published::new(nameserver)));
    let decoders = Arc::new(Semaphore::new(1));
    let published_here = published.clone();
    let registry =
        Registry { owner, published: published_here, metrics: Arc::default(), decoders, proxies: Arc::default() };
    (registry, Inbox { inputs, published })
}

impl Registry {
    pub(crate) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub(crate) fn status(&self) -> Status {
        let now = monotonic_ms();
        Status::of(&self.published.load().nameserver, &self.proxies.read(), now)
    }

    /// How many broker sets take no message of any topic.
    pub(crate) fn read_only_sets(&self) -> usize {
        self.published.load().nameserver.table.read_only_sets()
    }

    /// The addresses of each broker set's replicas, by their ids.
    pub(crate) fn replicas(&self) -> BTreeMap<String, BTreeMap<BrokerId, String>> {
        let all = self.published.load().nameserver.table.cluster_info();
        all.broker_addr_table.into_iter().map(|(set, it)| (set, it.broker_addrs)).collect()
    }

    pub(crate) fn cluster_of(&self, broker_set: &str) -> Option<String> {
        self.published.load().nameserver.table.cluster_of(broker_set).map(str::to_owned)
    }

    /// What the peers need not tell. `None` while the process stops.
    pub(crate) async fn known(&self) -> Option<Known> {
        let (reply, known) = oneshot::channel();
        self.owner.send(Input::Known(reply)).await.ok()?;
        known.await.ok()
    }

    pub(crate) async fn reconcile(&self, round: Round, peers: Vec<Peer>) {
        let _stopping = self.owner.send(Input::Reconcile(round, peers)).await;
    }

    /// False while the process stops.
    pub(crate) fn is_open(&self) -> bool {
        !self.owner.is_closed()
    }

    /// Queues a change now, in order of arrival, and returns a future of the answer.
    fn ask<T: Send + 'static>(&self, input: impl FnOnce(oneshot::Sender<T>) -> Input) -> Asked<T> {
        let (reply, answer) = oneshot::channel();
        match self.owner.try_send(input(reply)) {
            Ok(()) => async move { answer.await.map_err(|_| stopping()) }.boxed(),
            Err(mpsc::error::TrySendError::Full(_)) => std::future::ready(Err(overloaded())).boxed(),
            Err(mpsc::error::TrySendError::Closed(_)) => std::future::ready(Err(stopping())).boxed(),
        }
    }

    fn change(&self, request: Frame) -> BoxFuture<'static, Frame> {
        let answer = self.ask(|reply| Input::Change { request, reply });
        async move { answer.await.unwrap_or_else(|refused| refused) }.boxed()
    }

    fn register(&self, from: &Arc<Connection>, request: Frame) -> BoxFuture<'static, Frame> {
        let (registry, from) = (self.clone(), from.clone());
        let compressed = request.ext.get("compressed").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        if request.body.len() <= LARGE && !compressed {
            return match decode(&request, from.id) {
                Ok(registration) => {
                    let first = registry.submit(&from, registration);
                    async move { registry.resolve_conflict(&from, first).await }.boxed()
                }
                Err(refused) => std::future::ready(refused).boxed(),
            };
        }
        // This needs its own task: a peer that does not read would otherwise keep the decoder from others.
        let task = tokio::spawn(async move {
            let first = tokio::select! {
                biased;
                // No budget counts the request of a closed connection.
                () = from.closed() => return stopping(),
                first = registry.submit_large(&from, request) => first,
            };
            registry.resolve_conflict(&from, std::future::ready(first).boxed()).await
        });
        async move { task.await.unwrap_or_else(|_| stopping()) }.boxed()
    }

    async fn submit_large(&self, from: &Arc<Connection>, request: Frame) -> Result<Outcome, Frame> {
        let reservation = from.long_work.clone().reserve().await;
        let (turn, id) = (self.decoders.clone().acquire_owned().await.map_err(|_| stopping())?, from.id);
        // The work keeps the turn, because it goes on when the peer hangs up.
        let decoded =
            node::task::computing(move || (reservation.metered(|| decode(&request, id)), reservation, turn)).await;
        let (registration, reservation, turn) = decoded.map_err(|_| stopping())?;
        let (began, outcome) = (std::time::Instant::now(), self.submit(from, registration?));
        drop(turn);
        let outcome = outcome.await;
        reservation.charge(began.elapsed());
        outcome
    }

    fn submit(&self, from: &Arc<Connection>, registration: Box<Registration>) -> Asked<Outcome> {
        let from = from.clone();
        self.ask(|reply| Input::Register { from, registration, reply })
    }

    /// Takes a replica out of the routes if it does not answer. Its host may be lost, which closes no connection.
    fn check_replica(&self, request: &Frame) -> BoxFuture<'static, Frame> {
        let connection = request.header().map(|replica| self.ask(|reply| Input::ConnectionOf(replica, reply)));
        let owner = self.owner.clone();
        Box::pin(async move {
            let replica = match connection {
                Ok(connection) => connection.await.ok().flatten(),
                Err(error) => return Frame::error(response::SYSTEM_ERROR, error.to_string()),
            };
            if let Some(replica) = replica
                && replica.call(Frame::request(request::BROKER_HEARTBEAT), QUICK_SIGN_OF_LIFE).await.is_err()
            {
                replica.close();
                let _stopping = owner.send(Input::Forget(replica.id)).await;
            }
            Frame::response(response::SUCCESS)
        })
    }

    /// If two brokers claim one name, the one that answers keeps it. The other one is told the address of the first.
    async fn resolve_conflict(&self, from: &Arc<Connection>, first: Asked<Outcome>) -> Frame {
        let mut outcome = first.await;
        for _ in 0..ROUNDS {
            let (holder, registration, rival) = match outcome {
                Ok((Registering::Answered(answer), _)) | Err(answer) => return answer,
                Ok((Registering::Contested { holder, registration, .. }, rival)) => (holder, registration, rival),
            };
            // Any answer proves that the broker is alive. RocketMQ's brokers answer that they do not know the request.
            let is_alive = match &rival {
                Some(rival) => rival.call(Frame::request(request::BROKER_HEARTBEAT), SIGN_OF_LIFE).await.is_ok(),
                None => false,
            };
            if is_alive {
                return taken(&holder, &registration);
            }
            if let Some(rival) = rival {
                rival.close();
                // This uses the queue of the registrations, so the broker is removed before the next attempt.
                let _stopping = self.owner.send(Input::Forget(rival.id)).await;
            }
            outcome = self.submit(from, registration).await;
        }
        overloaded()
    }
}

type Asked<T> = BoxFuture<'static, Result<T, Frame>>;

fn decode(request: &Frame, connection: ConnectionId) -> Result<Box<Registration>, Frame> {
    let refused = |e: crate::registration::RegistrationError| Frame::error(response::SYSTEM_ERROR, e.to_string());
    Registration::decode(request, connection).map(Box::new).map_err(refused)
}

fn taken(holder: &str, registration: &Registration) -> Frame {
    let Member { cluster, address, broker_set } = &registration.member;
    let id = registration.broker_id;
    static TAKEN: LogLimiter = LogLimiter::new();
    TAKEN.log(|suppressed| {
        warn!(broker_set, id = id.get(), holder, address, suppressed, "two brokers claim one name; the first keeps it");
    });
    let remark = format!(
        "{broker_set} with id {id} is {holder}, which answers; {address} of cluster {cluster} claims the same name: \
         give it another brokerName, or another brokerId if it is to be a replica"
    );
    Frame::error(response::SYSTEM_ERROR, remark)
}

impl Handler for Registry {
    fn handle(&self, connection: &Arc<Connection>, request: Frame) -> Reply {
        let (code, began, now) = (request.code, Instant::now(), monotonic_ms());
        let asker = asker(connection);
        if let Some(report) = request.ext.get(PROXY_REPORT).filter(|_| code == request::GET_BROKER_CLUSTER_INFO) {
            self.proxies.write().on_report(now, asker, report);
        }
        let answer = match code {
            request::BATON_PROXIES => {
                Some(Frame::response(response::SUCCESS).with_body(proto::json::to_vec(&self.proxies.read().list(now))))
            }
            _ => self.published.load().answer(now, asker, &request),
        };
        if let Some(answer) = answer {
            self.metrics.answered(code, answer.code, began.elapsed());
            return Reply::Now(answer);
        }
        let answer = match code {
            request::REGISTER_BROKER => self.register(connection, request),
            request::BATON_CHECK_REPLICA => self.check_replica(&request),
            _ => self.change(request),
        };
        let metrics = self.metrics.clone();
        Reply::Later(Box::pin(async move {
            let answer = answer.await;
            metrics.answered(code, answer.code, began.elapsed());
            answer
        }))
    }

    fn closed(&self, connection: &Arc<Connection>) {
        self.proxies.write().on_closed(connection.id);
        // This input must not be lost: a dead master would stay in its route until it expires.
        if let Err(mpsc::error::TrySendError::Full(input)) = self.owner.try_send(Input::Closed(connection.id)) {
            let sender = self.owner.clone();
            tokio::spawn(async move { sender.send(input).await });
        }
    }
}

fn asker(connection: &Connection) -> Asker {
    Asker { ip: connection.peer.ip().to_canonical(), reached: connection.local.ip(), connection: connection.id }
}

fn overloaded() -> Frame {
    Frame::error(response::SYSTEM_BUSY, "[OVERLOAD]system busy, start flow control for a while")
}

fn stopping() -> Frame {
    Frame::error(response::SYSTEM_BUSY, "nameserver is stopping; ask another one")
}
