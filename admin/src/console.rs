//! The console: a page for browsers on each server's port, and the calls behind it.
//!
//! ```text
//! page ──POST──▶ origin ──▶ call ──▶ topology ──GET /status.json──▶ all servers          (needs no user)
//!                             ├────▶ trends ────GET /trends.json──▶ all brokers          (needs no user)
//!                             └────▶ topics, groups, messages, traces, changes ──remoting──▶ (signed as the user)
//! ```
//!
//! It is a client of the cluster like `mqadmin`, and signs nothing with its server's secret. It keeps no sessions: each
//! call brings its password, and has its own connections. Calls run on a thread of their own, so no send waits for
//! them.

mod assets;
mod call;
mod caller;
mod changes;
mod failure;
mod groups;
mod listing;
mod messages;
mod origin;
mod topics;
mod topology;
mod traces;
mod trends;

use crate::mqbench::http;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::post;
use axum::{Extension, Router};
use call::Request;
use caller::Caller;
use failure::Failure;
use node::fair_semaphore::FairSemaphore;
use node::listener::{ExtraRoutes, LocalAddress, PeerAddress};
use node::time_slice::BatchScheduling;
use node::tls::{ClientTls, is_not_offered};
use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::task::LocalPoolHandle;

/// Calls that run at once. Further ones wait, and addresses take turns.
const CALLS: usize = 8;
/// A call keeps its place at least so long. Other servers count its requests against the quota of this one's address.
const SHORTEST_TURN: Duration = Duration::from_millis(200);
const LARGEST_REQUEST: usize = 128 << 10;
/// For reading a request, and again for executing it.
const TIMEOUT: Duration = Duration::from_secs(20);

/// What a console offers. Each mode includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// Only what the servers' `/status.json` and `/trends.json` tell everybody.
    Overview,
    ReadOnly,
    Full,
}

#[derive(Clone, Debug)]
pub struct Options {
    pub mode: Mode,
    /// For the connections to the cluster.
    pub tls: Option<ClientTls>,
    /// Proves the server's secret, to read the other servers' pages. No browser's request goes this way.
    pub as_peer: Option<ClientTls>,
    /// Host names of this server, with or without a port.
    pub names: Vec<String>,
    /// Whether users may sign in although anybody can register a broker, which would get their signatures.
    pub signs_for_any_broker: bool,
}

impl Options {
    /// Reads another server's page.
    async fn fetch(&self, address: &str, path: &str, limit: u64) -> std::io::Result<Option<Vec<u8>>> {
        if let Some(as_peer) = &self.as_peer {
            match http::fetch(address, path, Some(as_peer), limit).await {
                Err(error) if is_not_offered(&error) => {}
                fetched => return fetched,
            }
        }
        http::fetch(address, path, self.tls.as_ref(), limit).await
    }
}

struct Console {
    options: Options,
    topology: topology::Cache,
    trends: trends::Cache,
    turns: FairSemaphore,
    thread: LocalPoolHandle,
}

thread_local! {
    static SCHEDULING: RefCell<BatchScheduling> = RefCell::default();
}

/// `/` and `/console/*`, for a server that has a `/status.json`.
pub fn routes(options: Options) -> ExtraRoutes {
    let thread = LocalPoolHandle::new(1);
    ExtraRoutes::new(move |server: Router| {
        let (topology, turns) = (topology::Cache::new(server.clone()), FairSemaphore::new(CALLS));
        let console =
            Console { options: options.clone(), topology, trends: Default::default(), turns, thread: thread.clone() };
        assets::added_to(server).route("/console/api", post(answer).with_state(Arc::new(console)))
    })
}

async fn answer(
    State(console): State<Arc<Console>>,
    Extension(LocalAddress(local)): Extension<LocalAddress>,
    Extension(PeerAddress(peer)): Extension<PeerAddress>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let body = read(body).await?;
    origin::check_site(&headers)?;
    let request: Request = serde_json::from_slice(&body)
        .map_err(|why| Failure::new(StatusCode::BAD_REQUEST, format!("The request cannot be read: {why}")))?;
    if request.call.needs() > console.options.mode {
        return Err(Failure::forbidden("BATON_CONSOLE in this server's environment has switched this off."));
    }
    if request.call.needs() > Mode::Overview {
        origin::check_host(&headers, &console.options.names)?;
    }
    let (turn, (done, answer)) = (console.turns.acquire(peer.ip()).await, oneshot::channel());
    // The task goes on if the browser hangs up, so no change escapes the audit log.
    console.thread.clone().spawn_pinned(move || async move {
        SCHEDULING.with_borrow_mut(|it| it.set(true));
        let (_turn, rest) = (turn, sleep(SHORTEST_TURN));
        let topology = console.topology.get(local, &console.options).await;
        let user = request.user.filter(|_| request.call.needs() > Mode::Overview);
        let answer =
            async { Caller::new(topology, &console.options, peer, user)?.execute(request.call, &console.trends).await };
        let _has_hung_up = done.send(answer.await);
        rest.await;
    });
    let answer = answer.await.map_err(|_| Failure::new(StatusCode::SERVICE_UNAVAILABLE, "The server is stopping."))?;
    Ok(assets::response("application/json", answer?))
}

async fn read(body: Body) -> Result<Bytes, Failure> {
    let read = timeout(TIMEOUT, axum::body::to_bytes(body, LARGEST_REQUEST)).await;
    read.ok().and_then(Result::ok).ok_or_else(|| {
        let why = format!("The console takes {} KiB at most: use `baton send`.", LARGEST_REQUEST >> 10);
        Failure::new(StatusCode::PAYLOAD_TOO_LARGE, why)
    })
}
